//! Connections that were upgraded to another protocol. In a drain, a WebSocket is closed between two frames, as its server would close it.

use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tracing::debug;

use crate::flight::{Drain, Flight};

/// The opcode of a frame that closes a WebSocket (RFC 6455, 5.5.1).
const CLOSE: u8 = 0x8;
/// A frame that closes a WebSocket with the status 1012, "service restart".
pub(crate) const CLOSE_FOR_RESTART: [u8; 4] = [0x80 | CLOSE, 2, 0x03, 0xf4];
/// How long a client's last messages and its own closing frame may take to reach the application.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);
/// How much longer the application may work through a client's messages before it closes its side.
const BACKLOG_WITHIN: Duration = Duration::from_secs(10);

/// Copies bytes in both directions, until both sides have closed the connection or a drain ends it.
pub(crate) async fn join(client: OnUpgrade, backend: OnUpgrade, is_websocket: bool, flight: Flight) {
    let Ok((client, backend)) = tokio::try_join!(client, backend) else { return };
    let (mut client, mut backend) = (TokioIo::new(client), TokioIo::new(backend));
    let result = if is_websocket {
        let flight = flight.counted(None);
        tokio::select! {
            biased;
            result = websocket(client, backend, flight.clone().until(Drain::Begun)) => result,
            () = flight.until(Drain::Over) => Ok(()),
        }
    } else {
        tokio::select! {
            biased;
            result = tokio::io::copy_bidirectional(&mut client, &mut backend) => result.map(drop),
            () = flight.until_taken_for_endless() => Ok(()),
        }
    };
    if let Err(error) = result {
        debug!(%error, "an upgraded connection has failed");
    }
}

async fn websocket(client: impl AsyncRead + AsyncWrite, backend: impl AsyncRead + AsyncWrite, closing: impl Future) -> io::Result<()> {
    let ((from_client, to_client), (from_backend, mut to_backend)) = (tokio::io::split(client), tokio::io::split(backend));
    let (mut from_backend, mut to_client) = (BufReader::new(from_backend), BufWriter::new(to_client));
    let (reads, reads_before_close) = (AtomicUsize::new(0), AtomicUsize::new(0));
    // The application may never close if it only sends, or if the client does not answer the closing frame.
    let may_have_backlog = || (1..reads.load(Relaxed)).contains(&reads_before_close.load(Relaxed));
    let upwards = async {
        // If the client has failed, the application sees the end of the connection, and closes its side.
        let _client_is_gone = copy_counting(from_client, &mut to_backend, &reads).await;
        // Some servers close as soon as they see that end, although messages are left.
        if !may_have_backlog() {
            let _backend_is_gone = to_backend.shutdown().await;
        }
        std::future::pending().await
    };
    let downwards = async {
        copy_frames(&mut from_backend, &mut to_client, closing).await?;
        // No frame may follow a closing frame. The application closes its side when the client's closing frame arrives.
        reads_before_close.store(reads.load(Relaxed), Relaxed);
        let mut sink = tokio::io::sink();
        let mut closed = pin!(tokio::io::copy_buf(&mut from_backend, &mut sink));
        if tokio::time::timeout(CLOSE_WITHIN, &mut closed).await.is_err() && may_have_backlog() {
            let _slow_or_gone = tokio::time::timeout(BACKLOG_WITHIN, closed).await;
        }
        to_client.shutdown().await
    };
    tokio::select! {
        result = upwards => result,
        result = downwards => result,
    }
}

async fn copy_counting(from: impl AsyncRead + Unpin, to: &mut (impl AsyncWrite + Unpin), reads: &AtomicUsize) -> io::Result<()> {
    let mut from = BufReader::new(from);
    while let bytes @ [_, ..] = from.fill_buf().await? {
        let length = bytes.len();
        reads.fetch_add(1, Relaxed);
        to.write_all(bytes).await?;
        to.flush().await?;
        from.consume(length);
    }
    Ok(())
}

/// Copies whole frames until `from` ends or has sent a closing frame. After `closing`, writes a closing frame instead of the next frame.
pub(crate) async fn copy_frames(
    from: &mut (impl AsyncBufRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    closing: impl Future,
) -> io::Result<()> {
    let mut closing = pin!(closing);
    loop {
        tokio::select! {
            biased;
            _ = &mut closing => break,
            bytes = from.fill_buf() => if bytes?.is_empty() {
                return Ok(());
            },
        }
        let mut head = [0; 10];
        from.read_exact(&mut head[..2]).await?;
        let (length, mask_bytes) = (head[1] & 0x7f, if head[1] & 0x80 == 0 { 0 } else { 4 });
        let head = match length {
            126 => &mut head[..4],
            127 => &mut head[..10],
            _ => &mut head[..2],
        };
        from.read_exact(&mut head[2..]).await?;
        let length = if length < 126 { length.into() } else { head[2..].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)) };
        to.write_all(head).await?;
        tokio::io::copy_buf(&mut (&mut *from).take(length.saturating_add(mask_bytes)), to).await?;
        if head[0] & 0x0f == CLOSE {
            return Ok(());
        }
    }
    to.write_all(&CLOSE_FOR_RESTART).await?;
    to.flush().await
}

/// What a client gets of the bytes of a WebSocket's server, for fuzzers.
///
/// # Errors
/// The bytes end within the head of a frame.
pub async fn copy_websocket_frames(mut bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut copied = Vec::new();
    copy_frames(&mut bytes, &mut copied, std::future::pending::<()>()).await.map(|()| copied)
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_application_that_may_have_a_backlog_gets_more_time_to_close() {
        for (message, answer, more) in
            [("message", "close", BACKLOG_WITHIN), ("", "close", Duration::ZERO), ("message", "", Duration::ZERO)]
        {
            let ((mut client, front), (back, _application)) = (tokio::io::duplex(64), tokio::io::duplex(64));
            let talk = async {
                client.write_all(message.as_bytes()).await?;
                client.read_exact(&mut [0; CLOSE_FOR_RESTART.len()]).await?;
                client.write_all(answer.as_bytes()).await.map(|()| Instant::now())
            };
            let (closed_at, ()) = tokio::try_join!(talk, websocket(front, back, sleep(CLOSE_WITHIN))).unwrap();
            assert_eq!(closed_at.elapsed(), CLOSE_WITHIN + more);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_application_with_a_backlog_does_not_see_that_its_client_has_closed_first() {
        let ((mut client, front), (back, mut application)) = (tokio::io::duplex(64), tokio::io::duplex(64));
        let talk = async {
            client.write_all(b"message").await?;
            client.read_exact(&mut [0; CLOSE_FOR_RESTART.len()]).await?;
            client.write_all(b"close").await?;
            let closed_at = client.shutdown().await.map(|()| Instant::now())?;
            application.read_to_end(&mut Vec::new()).await.map(|_| closed_at.elapsed())
        };
        assert_eq!(tokio::try_join!(talk, websocket(front, back, sleep(CLOSE_WITHIN))).unwrap().0, CLOSE_WITHIN + BACKLOG_WITHIN);
    }
}
