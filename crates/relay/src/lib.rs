//! A relay joins the connections of two sides that cannot reach each other: both sides connect to the relay and name the same meeting.
//!
//! The sides authenticate each other by TLS through the relay, so the relay can neither read nor change the data. Movers meet for a copy,
//! and gates for a tenant's open ports.
//!
//! A connection begins with [`GREETING`], one byte for the side and 32 bytes for the meeting. The relay answers with the byte [`JOINED`] when the
//! other side is connected. After this byte, the relay forwards all bytes.

mod tcp;

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional_with_sizes};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, oneshot};
use tracing::debug;

pub use crate::tcp::configure;

/// The first bytes of each connection.
const GREETING: &[u8; 8] = b"RSRELAY1";
/// The relay's answer when the other side is connected.
const JOINED: u8 = b'J';
/// Longest time to connect and to send the greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection waits for the other side. Afterwards, the side connects again. The limit removes connections whose machine is gone.
const WAIT: Duration = Duration::from_secs(300);
/// Maximum number of open connections. Each joined connection uses two buffers. Gates keep two places for days, and must leave room for copies.
const MAX_CONNECTIONS: usize = 65_536;
/// The size of a buffer for one direction of a joined connection.
const BUFFER_BYTES: usize = 128 << 10;
/// Pause after a connection could not be accepted, for example because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// The name under which two sides meet. It is a hash that strangers cannot guess.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Meeting(pub [u8; 32]);

/// Connects to a relay, and waits until the other side is connected, too.
///
/// # Errors
/// The relay cannot be reached, or the other side has not come within five minutes.
pub async fn meet(address: &str, meeting: Meeting, is_source: bool) -> io::Result<TcpStream> {
    let greet = async {
        let mut tcp = TcpStream::connect(address).await?;
        configure(&tcp)?;
        tcp.write_all(&[GREETING.as_slice(), &[u8::from(is_source)], &meeting.0].concat()).await?;
        Ok::<_, io::Error>(tcp)
    };
    let mut tcp = tokio::time::timeout(GREETING_TIMEOUT, greet).await??;
    match tokio::time::timeout(WAIT + GREETING_TIMEOUT, tcp.read_u8()).await?? {
        JOINED => Ok(tcp),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, format!("{address} is not a relay for copies"))),
    }
}

/// Connections of one side that wait for the other side. Each waiting connection has a task, which receives the other side's connection
/// through its channel.
type Queue = Vec<oneshot::Sender<TcpStream>>;

/// The queues, by meeting and by the side that has connected.
#[derive(Default)]
struct Waiting(Mutex<HashMap<(Meeting, bool), Queue>>);

/// What happens to a new connection.
enum Met {
    /// The other side was already waiting, and its task has received the new connection.
    Given,
    /// The other side is not connected yet. Its next connection will arrive through this channel.
    Waits(TcpStream, oneshot::Receiver<TcpStream>),
}

impl Waiting {
    fn arrive(&self, meeting: Meeting, is_source: bool, mut tcp: TcpStream) -> Met {
        let mut waiting = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.retain(|_, senders| {
            senders.retain(|sender| !sender.is_closed());
            !senders.is_empty()
        });
        while let Some(other) = waiting.get_mut(&(meeting, !is_source)).and_then(Vec::pop) {
            match other.send(tcp) {
                Ok(()) => return Met::Given,
                // The other side has just left.
                Err(returned) => tcp = returned,
            }
        }
        let (sender, receiver) = oneshot::channel();
        waiting.entry((meeting, is_source)).or_default().push(sender);
        Met::Waits(tcp, receiver)
    }
}

/// Runs a relay until the future is dropped.
pub async fn serve_relay(listener: TcpListener) {
    let (waiting, room) = (Arc::new(Waiting::default()), Arc::new(Semaphore::new(MAX_CONNECTIONS)));
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let permit = room.clone().acquire_owned().await;
        match listener.accept().await {
            Ok((tcp, _)) => {
                let waiting = waiting.clone();
                connections.spawn(async move {
                    if let Err(error) = serve(tcp, &waiting).await {
                        debug!(%error, "a connection ended");
                    }
                    drop(permit);
                });
            }
            Err(error) => {
                debug!(%error, "no connection could be accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn serve(mut tcp: TcpStream, waiting: &Waiting) -> io::Result<()> {
    configure(&tcp)?;
    let mut greeting = [0; GREETING.len() + 1 + 32];
    tokio::time::timeout(GREETING_TIMEOUT, tcp.read_exact(&mut greeting)).await??;
    let (head, rest) = greeting.split_at(GREETING.len());
    if head != GREETING || rest[0] > 1 {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the peer is neither a mover nor a gate"));
    }
    let meeting = Meeting(rest[1..].try_into().map_err(io::Error::other)?);
    let Met::Waits(mut tcp, receiver) = waiting.arrive(meeting, rest[0] == 1, tcp) else { return Ok(()) };
    let mut unexpected = [0];
    let mut other = tokio::select! {
        biased;
        other = receiver => other.map_err(io::Error::other)?,
        // Until the sides are joined, a side sends nothing. So if `peek` returns at all, the side has disconnected.
        left = tcp.peek(&mut unexpected) => return left.map(drop),
        () = tokio::time::sleep(WAIT) => return Err(io::ErrorKind::TimedOut.into()),
    };
    tcp.write_u8(JOINED).await?;
    other.write_u8(JOINED).await?;
    copy_bidirectional_with_sizes(&mut tcp, &mut other, BUFFER_BYTES, BUFFER_BYTES).await.map(drop)
}
