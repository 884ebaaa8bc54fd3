//! Holds the first request of a connection before the connection gets its buffers, which take about 30 KiB. Most held requests are first ones:
//! while a gate holds, an entry opens a new connection for each request.
//!
//! This is only a cheaper place to wait. The request is parsed afterwards, and passes its gate like any other.

use std::io;

use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::entry::PROBE_PATH;
use crate::gate::Gate;

/// A request waits here only if it has at most this size, with its body.
const MAX_BYTES: usize = 8 << 10;
/// The memory of a connection that waits here, without its request.
const CONNECTION_BYTES: usize = 2 << 10;

/// The first bytes of a connection; empty if it has ended.
pub(crate) async fn first_bytes(stream: &TcpStream) -> io::Result<Vec<u8>> {
    loop {
        stream.readable().await?;
        let mut buffer = [0; MAX_BYTES];
        match stream.try_read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            result => return Ok(buffer[..result?].to_vec()),
        }
    }
}

/// The header `Host` of HTTP/1.1, if these bytes seem to have one. `None` for a probe, which is never held.
pub(crate) fn host(bytes: &[u8]) -> Option<&str> {
    if bytes.strip_prefix(b"GET ").is_some_and(|target| target.starts_with(PROBE_PATH.as_bytes())) {
        return None;
    }
    let mut lines = bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).take_while(|line| !line.is_empty());
    let value = lines.find_map(|line| line.split_at_checked(5).filter(|(name, _)| name.eq_ignore_ascii_case(b"host:")))?.1;
    std::str::from_utf8(value.trim_ascii()).ok()
}

/// Waits while the gate holds, and no further byte arrives. Returns when the request's hold must end, if it was held.
///
/// # Errors
/// The client has given up.
pub(crate) async fn hold(stream: &TcpStream, gate: &Gate, bytes: usize) -> io::Result<Option<Instant>> {
    let (mut deadline, mut next, _use) = (None, [0], gate.begin_use());
    tokio::select! {
        biased;
        _asked_again_later = gate.admit(false, || CONNECTION_BYTES + bytes, &mut deadline) => {}
        further = stream.peek(&mut next) => if further? == 0 {
            return Err(io::ErrorKind::ConnectionAborted.into());
        },
    }
    Ok(deadline)
}
