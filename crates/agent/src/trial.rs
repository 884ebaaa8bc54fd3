//! What the pods of `roadstead check` try. A pod prints the [`Outcome`] of each attempt as one line of JSON.
//!
//! The command and the image may be of different releases, so the JSON of trials and outcomes must stay compatible.

use std::error::Error;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kube::client::Body;
use roadstead_core::model::ENTRY_ANSWERS;
use roadstead_mover::{Meeting, VolumePath, meet, unstorable_kinds};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tonic::codegen::http::Request;
use x509_parser::pem::Pem;

use crate::mover_pod::volumes::mount_point;

pub use roadstead_mover::ACCEPT_ANNOTATION;

/// The port on which [`serve`] answers.
pub const PORT: u16 = 8080;
/// The header that tells an answer of [`serve`] from an answer of the entry itself.
const HEADER: &str = "roadstead-check";
/// Time limit of one attempt, and of one request to [`serve`].
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);
/// Some network plugins allow everything in the first seconds of a pod.
const POLICIES_APPLY_AFTER: Duration = Duration::from_secs(4);
/// The most bytes of a request that are read.
const MAX_REQUEST_BYTES: u64 = 64 << 10;

/// What an attempt has found, or why it has failed.
pub type Outcome = Result<String, String>;
type Failure = Box<dyn Error + Send + Sync>;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "try", rename_all = "camelCase")]
pub enum Trial {
    /// Succeeds as soon as the program runs.
    Start,
    /// Looks up a name.
    Resolve { name: String },
    /// Appends a word to a file in each folder. Finds the words of these files, which must be equal.
    Append { folders: Vec<PathBuf>, word: String },
    /// Finds the kinds of differences that a copy into a PersistentVolume of another pod would have.
    Store { pod: PathBuf, volume: String },
    /// Connects to a relay as both sides, and passes a byte through it.
    Relay { address: String },
    /// Reaches [`serve`] through an entry, with HTTP or with HTTPS and any certificate.
    Enter { address: String, hostname: String },
    /// Reaches [`serve`] with HTTPS. The certificate must be from `authority` (PEM), or without it from an authority of this machine.
    Verify { address: String, hostname: String, authority: Option<String> },
}

impl Trial {
    /// Makes one attempt.
    ///
    /// # Errors
    /// Why the attempt has failed.
    pub async fn attempt(&self) -> Outcome {
        self.attempt_within(ATTEMPT_TIMEOUT).await
    }

    /// Like [`Self::attempt`], for a request that a gate may hold.
    ///
    /// # Errors
    /// Why the attempt has failed.
    pub async fn attempt_within(&self, limit: Duration) -> Outcome {
        let tried = timeout(limit, self.clone().run()).await;
        tried.map_err(|_| format!("no answer within {} s", limit.as_secs()))?.map_err(|error| error.to_string())
    }

    async fn run(self) -> Result<String, Failure> {
        match self {
            Self::Start => {}
            Self::Resolve { name } => {
                tokio::time::sleep(POLICIES_APPLY_AFTER).await;
                drop(lookup_host((name, PORT)).await?);
            }
            Self::Append { folders, word } => return spawn_blocking(move || append(&folders, &word)).await?,
            Self::Store { pod, volume } => {
                let volume = VolumePath { path: mount_point(&pod, &volume)?, name: volume };
                return Ok(spawn_blocking(move || unstorable_kinds(&volume)).await??.join(","));
            }
            Self::Relay { address } => {
                let meeting = Meeting(rand::random());
                let (mut source, mut target) = tokio::try_join!(meet(&address, meeting, true), meet(&address, meeting, false))?;
                source.write_u8(1).await?;
                target.read_u8().await?;
            }
            Self::Enter { address, hostname } => {
                let any = |scheme| request(scheme, &address, &hostname, Some(Vec::new()), true);
                if let (Err(plain), Err(encrypted)) = tokio::join!(any("http"), any("https")) {
                    return Err(format!("HTTP: {plain}; HTTPS: {encrypted}").into());
                }
            }
            Self::Verify { address, hostname, authority } => {
                let roots =
                    authority.map(|text| Pem::iter_from_buffer(text.as_bytes()).map_while(Result::ok).map(|pem| pem.contents).collect());
                request("https", &address, &hostname, roots, false).await?;
            }
        }
        Ok(String::new())
    }
}

fn append(folders: &[PathBuf], word: &str) -> Result<String, Failure> {
    let add = |path: &Path| {
        let mut file = std::fs::File::options().create(true).append(true).open(path)?;
        write!(file, "{word} ")?;
        file.sync_all()?;
        std::fs::read_to_string(path)
    };
    let mut texts = folders.iter().map(|folder| add(&folder.join("words"))).collect::<io::Result<Vec<String>>>()?;
    texts.dedup();
    if texts.len() > 1 { Err(format!("the volumes differ: {texts:?}").into()) } else { Ok(texts.concat()) }
}

/// Uses kube's client, because it is an HTTP client that can send a hostname to another address.
async fn request(scheme: &str, address: &str, hostname: &str, roots: Option<Vec<Vec<u8>>>, trusts_all: bool) -> Result<(), Failure> {
    let host = if address.contains(':') { format!("[{address}]") } else { address.to_owned() };
    let mut config = kube::Config::new(format!("{scheme}://{host}").parse()?);
    (config.root_cert, config.accept_invalid_certs, config.tls_server_name) = (roots, trusts_all, Some(hostname.to_owned()));
    (config.connect_timeout, config.default_retry) = (Some(ATTEMPT_TIMEOUT / 3), false);
    let (client, request) = (kube::Client::try_from(config)?, Request::get("/").header("host", hostname).body(Body::empty())?);
    let answer = client.send(request).await.map_err(|error| first_cause(&error))?;
    if answer.headers().contains_key(HEADER) { Ok(()) } else { Err(format!("{ENTRY_ANSWERS} {}", answer.status()).into()) }
}

fn first_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), first_cause)
}

/// Answers every HTTP request until the process is ended.
///
/// # Errors
/// The port cannot be bound.
pub async fn serve() -> io::Result<()> {
    let (listener, mut requests) = (crate::probe::bind(PORT).await?, JoinSet::new());
    loop {
        requests.spawn(timeout(ATTEMPT_TIMEOUT, answer(listener.accept().await?.0)));
        while requests.try_join_next().is_some() {}
    }
}

async fn answer(mut connection: TcpStream) -> io::Result<()> {
    let mut lines = BufReader::new((&mut connection).take(MAX_REQUEST_BYTES)).lines();
    while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
    connection.write_all(format!("HTTP/1.1 200 OK\r\n{HEADER}: 1\r\ncontent-length: 0\r\nconnection: close\r\n\r\n").as_bytes()).await
}
