//! The configuration of a portal, and why it cannot be used.

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures::future::BoxFuture;
use hyper::{Request, Response};
use roadstead_wire::identity::{IdentityError, Role};
use tokio::net::TcpListener;

/// The default of [`Config::rate`]: far more than sign-ups need, and a small part of what the service can answer.
pub const DEFAULT_RATE: NonZeroU32 = NonZeroU32::new(200).expect("the rate is not zero");

/// The configuration of a portal.
#[derive(Debug)]
pub struct Config {
    /// The listener for callers.
    pub listener: TcpListener,
    /// The plain HTTP listener for /metrics, if any.
    pub metrics: Option<TcpListener>,
    pub transport: Transport,
    /// Addresses (`host:port`) of the replicas.
    pub servers: Vec<String>,
    /// The file with the authorities of the replicas' certificates (PEM).
    pub authorities: PathBuf,
    /// The issuer that signs the certificates of callers.
    pub issuer: KeyFiles,
    /// Calls per second of each token.
    pub rate: NonZeroU32,
    /// Whether the service lets a role call an RPC such as `roadstead.v1.FleetService/GetCluster`. This selects and describes the portal's
    /// methods. The replicas check each call themselves.
    pub allows: fn(Role, &str) -> bool,
    /// Without logins, the portal accepts only tokens.
    pub logins: Option<LoginConfig>,
}

/// Sends a request over HTTPS, and returns an answer of limited size or the cause of the failure. It trusts the given authorities (DER), or
/// those of the system if there are none.
pub type Fetch = fn(Request<Vec<u8>>, Vec<Vec<u8>>) -> BoxFuture<'static, Result<Response<Bytes>, String>>;

/// What a portal needs for logins.
#[derive(Debug)]
pub struct LoginConfig {
    /// The file with issuers and rules. Changes are used without a restart.
    pub file: PathBuf,
    /// Reaches the providers.
    pub fetch: Fetch,
    /// The media type and the content of the page's file at a path.
    pub page: fn(&str) -> Option<(&'static str, &'static str)>,
}

/// How callers reach the portal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transport {
    /// TLS with this certificate.
    Tls(KeyFiles),
    /// Plain HTTP from an entry that ends TLS. The last address in `X-Forwarded-For` is the caller's.
    BehindEntry,
    /// Plain HTTP from this machine, for `roadstead dev`.
    Loopback,
}

/// A certificate and its key (PEM).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// Why the portal cannot start, or cannot open a new connection.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read, or its content is wrong.
    #[error("{} cannot be used: {what}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The problem.
        what: String,
    },
    /// The issuer's name is too long for the portal's own certificate.
    #[error(transparent)]
    Name(#[from] IdentityError),
    /// The address of a replica is not valid.
    #[error(transparent)]
    Client(#[from] roadstead_client::Error),
}

impl Error {
    pub(crate) fn file(path: &Path, what: impl ToString) -> Self {
        Self::File { path: path.to_owned(), what: what.to_string() }
    }
}

pub(crate) fn read(path: &Path) -> Result<String, Error> {
    std::fs::read_to_string(path).map_err(|error| Error::file(path, error))
}
