//! Plain HTTP requests, as Kubernetes probes and Prometheus send them.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Sends a GET request and returns the body of the answer.
///
/// # Errors
/// If there is no answer, or the answer's status is not 200.
pub async fn get(address: SocketAddr, path: &str) -> Result<String> {
    send(address, "GET", path, "").await
}

/// The value of a metric in `/metrics`. A name with labels is written as the server writes it.
///
/// # Errors
/// If there is no answer, or no such metric.
pub async fn metric(address: SocketAddr, name: &str) -> Result<f64> {
    let metrics = get(address, "/metrics").await?;
    let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok());
    value.with_context(|| format!("there is no metric {name}"))
}

/// Like [`get`], with any method and a body.
///
/// # Errors
/// If there is no answer, or the answer's status is not 200.
pub async fn send(address: SocketAddr, method: &str, path: &str, body: &str) -> Result<String> {
    send_for(&address.to_string(), address, method, path, body).await
}

/// Like [`send`], as a client whose DNS answer for `host` is `address`.
///
/// # Errors
/// If there is no answer, or the answer's status is not 200.
pub async fn send_for(host: &str, address: SocketAddr, method: &str, path: &str, body: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).await.with_context(|| format!("nothing listens on {address}"))?;
    let request = format!("{method} {path} HTTP/1.0\r\nHost: {host}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).await.context("failed to send a request")?;
    let mut answer = Vec::new();
    // After an answer of its own, Envoy waits a second before it closes the connection.
    while !is_complete(&answer) && stream.read_buf(&mut answer).await.context("failed to read an answer")? > 0 {}
    let answer = String::from_utf8(answer).context("an answer is not text")?;
    let (head, body) = answer.split_once("\r\n\r\n").context("an answer has no body")?;
    let status = head.split_whitespace().nth(1).unwrap_or_default();
    ensure!(status == "200", "{path} answers {status}: {body}");
    Ok(body.to_owned())
}

/// Whether an answer has as many bytes as its header `Content-Length` announces.
fn is_complete(answer: &[u8]) -> bool {
    let Some(end) = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n") else { return false };
    let head = String::from_utf8_lossy(&answer[..end]).to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length:")?.trim().parse::<usize>().ok());
    length.is_some_and(|length| answer.len() >= end + 4 + length)
}
