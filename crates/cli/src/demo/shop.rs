//! A web program for the demo's tenant, and clients that send it numbered orders. The program writes each number to a file, so the file shows
//! whether an order was lost or done twice.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use clap::Args;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::checks::Check;
use crate::failure::Failure;

/// Number of clients.
const CLIENTS: usize = 4;
/// How long the program takes for an order after it has written the number. Some orders are therefore in flight at any time.
const ORDER_TAKES: Duration = Duration::from_millis(20);

/// Arguments of `roadstead demo-shop`.
#[derive(Debug, Args)]
pub struct Shop {
    /// Port on 127.0.0.1.
    port: u16,
    /// The file to which the body of each request is appended, as a line.
    file: PathBuf,
}

impl Shop {
    /// Serves until a signal ends the program, which does not wait for open requests.
    ///
    /// # Errors
    /// The port is taken, or the file cannot be opened.
    pub async fn run(self) -> Result<(), Failure> {
        let file = Arc::new(std::fs::File::options().create(true).append(true).open(&self.file)?);
        let order = async move |number: String| {
            let written = (&*file).write_all(format!("{number}\n").as_bytes());
            tokio::time::sleep(ORDER_TAKES).await;
            written.map_or(StatusCode::INTERNAL_SERVER_ERROR, |()| StatusCode::NO_CONTENT)
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port)).await?;
        Ok(axum::serve(listener, axum::Router::new().fallback(order)).await?)
    }
}

/// Sends one order to a port on loopback, and returns the first line of the answer.
///
/// # Errors
/// The connection fails.
pub async fn order((host, port): &(String, u16), number: u64) -> io::Result<String> {
    let (mut stream, mut answer) = (TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).await?, String::new());
    let request = format!("POST / HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\ncontent-length: 20\r\n\r\n{number:020}");
    stream.write_all(request.as_bytes()).await?;
    stream.read_to_string(&mut answer).await?;
    Ok(answer.lines().next().unwrap_or_default().to_owned())
}

/// One order, as its client saw it.
struct Sent {
    number: u64,
    took: Duration,
    failure: Option<String>,
}

/// Clients that send one order after the other, and never repeat one.
pub struct Customers {
    clients: JoinSet<Vec<Sent>>,
    stop: DropGuard,
}

impl Customers {
    #[must_use]
    pub fn start(authority: &(String, u16)) -> Self {
        let (stop, next) = (CancellationToken::new(), Arc::new(AtomicU64::new(1)));
        let client = async |authority: (String, u16), stop: CancellationToken, next: Arc<AtomicU64>| {
            let mut sent = Vec::new();
            while !stop.is_cancelled() {
                let (number, began) = (next.fetch_add(1, Ordering::Relaxed), Instant::now());
                let answer = order(&authority, number).await.unwrap_or_else(|error| error.to_string());
                let failure = Some(answer).filter(|answer| !answer.starts_with("HTTP/1.1 204"));
                if failure.is_some() {
                    tokio::time::sleep(ORDER_TAKES).await;
                }
                sent.push(Sent { number, took: began.elapsed(), failure });
            }
            sent
        };
        let clients = (0..CLIENTS).map(|_| client(authority.clone(), stop.clone(), next.clone())).collect();
        Self { clients, stop: stop.drop_guard() }
    }

    /// Waits for the last answers, and checks that no order has failed, and that the program's file has each order once.
    ///
    /// # Errors
    /// The file cannot be read.
    pub async fn check(self, file: &Path) -> io::Result<Check> {
        drop(self.stop);
        let sent: Vec<Sent> = self.clients.join_all().await.into_iter().flatten().collect();
        let mut done = BTreeMap::<u64, usize>::new();
        for number in std::fs::read_to_string(file)?.lines().filter_map(|line| line.parse().ok()) {
            *done.entry(number).or_default() += 1;
        }
        let contradiction = |Sent { number, failure, .. }: &Sent| match (failure, done.get(number).copied().unwrap_or(0)) {
            (Some(failure), _) => Some(format!("request {number} failed: {failure}")),
            (None, 1) => None,
            (None, times) => Some(format!("request {number} was done {times} times")),
        };
        let mut contradictions: Vec<String> = sent.iter().filter_map(contradiction).collect();
        contradictions.extend(sent.is_empty().then(|| "no request was sent".to_owned()));
        let longest = sent.iter().map(|it| it.took).max().unwrap_or_default().as_millis();
        let claim = format!("all {} HTTP requests during the move succeeded, each once; the longest waited {longest} ms", sent.len());
        Ok(Check { claim, contradictions })
    }
}
