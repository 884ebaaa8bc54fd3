//! Connects source and target over mutual TLS.
//!
//! Connections are opened asynchronously, so that this can be cancelled at any time. Afterwards a round uses its connections from blocking
//! threads, because reading and writing files blocks.

use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use roadstead_relay::{Meeting, configure, meet};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, ServerConnection, StreamOwned};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tracing::debug;
use uuid::Uuid;

use crate::frames::{self, Message, REVISION, UNSTORABLE, VERSION};
use crate::pace::Pace;
use crate::pack::{Packer, Unpacker};
use crate::{Error, Link, Settings};

/// Time limit for opening a TCP and TLS connection, and also for the first message of the other side.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for opening all additional connections of a round.
const LANES_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for each read and write during a round. The target may write gigabytes to a slow disk before it answers.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(600);
/// How often a side that has nothing to send reports that it is still busy.
const WORKING_INTERVAL: Duration = Duration::from_secs(2);
/// Pause between two attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Frames are collected in packets of about this size.
const BUFFER_BYTES: usize = 128 << 10;
/// Number of bytes after which the sender checks whether the other side has reported a failure.
const CHECK_BYTES: u64 = 4 << 20;

/// Accepts or opens connections, depending on the settings.
pub(crate) struct Endpoint {
    route: Route,
    party: Party,
    /// The highest revision of the protocol that this side offers.
    pub(crate) revision: u8,
}

/// How TCP connections to the other side begin.
enum Route {
    Listen(TcpListener),
    Dial(String),
    Relay(String, Meeting),
}

/// This side's part in a TLS handshake.
enum Party {
    Server(TlsAcceptor),
    Client(TlsConnector, ServerName<'static>),
}

impl Endpoint {
    pub(crate) async fn new(settings: &Settings, is_source: bool) -> Result<Self, Error> {
        let Settings { key, identity, peer, link, .. } = settings;
        let server = || Ok::<_, Error>(Party::Server(Arc::new(identity.server(*peer)?).into()));
        let client = || {
            let name = ServerName::try_from(key.server_name()).map_err(|error| Error::Identity(error.to_string()))?;
            Ok::<_, Error>(Party::Client(Arc::new(identity.client(*peer)?).into(), name))
        };
        let (party, route) = match link {
            Link::Listen { address } => (server()?, Route::Listen(TcpListener::bind(address).await?)),
            Link::Dial { address } => (client()?, Route::Dial(address.clone())),
            Link::Relay { address } => {
                let (own, peer) = (identity.fingerprint(), *peer);
                let (source, target) = if is_source { (own, peer) } else { (peer, own) };
                let mut hasher = blake3::Hasher::new_derive_key("roadstead relay 1");
                hasher.update(key.server_name().as_bytes()).update(&source.0).update(&target.0);
                (if is_source { client()? } else { server()? }, Route::Relay(address.clone(), Meeting(hasher.finalize().into())))
            }
        };
        Ok(Self { route, party, revision: REVISION })
    }

    pub(crate) fn address(&self) -> Option<SocketAddr> {
        match &self.route {
            Route::Listen(listener) => listener.local_addr().ok(),
            Route::Dial(_) | Route::Relay(..) => None,
        }
    }

    /// Waits until the other side is connected. Failed attempts are logged and repeated, without a time limit.
    pub(crate) async fn connect(&self, cuts: &Cuts) -> Connection {
        loop {
            match self.attempt(cuts).await {
                Ok(connection) => return connection,
                Err(error) => debug!(%error, "connection failed"),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn attempt(&self, cuts: &Cuts) -> io::Result<Connection> {
        let tcp = match &self.route {
            Route::Listen(listener) => listener.accept().await?.0,
            Route::Dial(address) => tokio::time::timeout(HANDSHAKE_TIMEOUT, tokio::net::TcpStream::connect(address)).await??,
            Route::Relay(address, meeting) => meet(address, *meeting, matches!(self.party, Party::Client(..))).await?,
        };
        configure(&tcp)?;
        let handshake = async {
            Ok::<_, io::Error>(match &self.party {
                Party::Server(tls) => {
                    let (tcp, tls) = tls.accept(tcp).await?.into_inner();
                    (tcp, Tls::Server(tls))
                }
                Party::Client(tls, name) => {
                    let (tcp, tls) = tls.connect(name.clone(), tcp).await?.into_inner();
                    (tcp, Tls::Client(tls))
                }
            })
        };
        let (tcp, tls) = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await??;
        let tcp = tcp.into_std()?;
        tcp.set_nonblocking(false)?;
        cuts.add(tcp.try_clone()?);
        Connection::new(tcp, tls, self.revision)
    }
}

/// Closes all connections of a round when the round ends or is dropped, so that the threads which use them end too.
#[derive(Debug, Default)]
pub(crate) struct Cuts {
    connections: Mutex<Vec<TcpStream>>,
    /// Changes only while `connections` is locked.
    is_closed: watch::Sender<bool>,
}

impl Cuts {
    fn add(&self, tcp: TcpStream) {
        let mut connections = self.connections.lock().expect("never poisoned");
        if *self.is_closed.borrow() {
            let _ = tcp.shutdown(Shutdown::Both);
        } else {
            connections.push(tcp);
        }
    }

    fn close(&self) {
        let mut connections = self.connections.lock().expect("never poisoned");
        self.is_closed.send_replace(true);
        for tcp in connections.drain(..) {
            let _ = tcp.shutdown(Shutdown::Both);
        }
    }

    /// Waits until the round has ended.
    async fn closed(&self) {
        let _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
    }
}

/// Closes all connections of a round when this value is dropped.
pub(crate) struct CutOnDrop(pub(crate) Arc<Cuts>);

impl Drop for CutOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Opens the additional connections of a round.
pub(crate) struct Lanes {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) cuts: Arc<Cuts>,
    pub(crate) runtime: Handle,
    /// Rate limit for the data that this side sends.
    pub(crate) pace: Option<Arc<Pace>>,
}

impl Lanes {
    /// Opens `count` additional connections, and blocks the thread until they are open. Both sides must call this method at the same time.
    pub(crate) fn open(&self, settings: &Settings, is_source: bool, session: Uuid, count: u8) -> Result<Vec<Connection>, Error> {
        let deadline = tokio::time::Instant::now() + LANES_TIMEOUT;
        let mut connections = Vec::new();
        while connections.len() < count.into() {
            let mut connection = self.runtime.block_on(async {
                tokio::select! {
                    biased;
                    // If the round has ended, stop here. Otherwise this thread would accept the first connection of the next round.
                    () = self.cuts.closed() => Err(Error::Connection(io::ErrorKind::ConnectionAborted.into())),
                    connected = tokio::time::timeout_at(deadline, self.endpoint.connect(&self.cuts)) => {
                        connected.map_err(|_| Error::Unreachable(LANES_TIMEOUT.as_secs()))
                    }
                }
            })?;
            match connection.greet(settings, is_source, Some(session)) {
                Ok(_) => {
                    connection.set_pace(self.pace.clone());
                    connections.push(connection);
                }
                // This connection belongs to another round and has arrived late.
                Err(error) => debug!(%error, "connection does not belong to this round"),
            }
        }
        Ok(connections)
    }
}

enum Tls {
    Client(ClientConnection),
    Server(ServerConnection),
}

/// An authenticated connection for blocking use.
pub(crate) struct Connection {
    stream: Unpacker<Stream>,
    packer: Packer,
    /// Frames that are not sent yet, because they do not fill a packet.
    unsent: Vec<u8>,
    sent: u64,
    /// Rate limit for this connection; several connections can share a limit.
    pace: Option<Arc<Pace>>,
    /// Value of `sent` at which the next check for a failure of the other side is due.
    next_check: u64,
    /// When the last packet was sent.
    sent_at: Instant,
    /// The [revision](REVISION) that both sides use, after [`greet`](Self::greet).
    pub(crate) revision: u8,
}

impl Connection {
    fn new(tcp: TcpStream, tls: Tls, revision: u8) -> io::Result<Self> {
        let stream = match tls {
            Tls::Client(tls) => Stream::Client(StreamOwned::new(tls, tcp)),
            Tls::Server(tls) => Stream::Server(StreamOwned::new(tls, tcp)),
        };
        let stream = Unpacker::new(stream)?;
        Ok(Self {
            stream,
            packer: Packer::new()?,
            unsent: Vec::new(),
            sent: 0,
            pace: None,
            next_check: CHECK_BYTES,
            sent_at: Instant::now(),
            revision,
        })
    }

    /// Checks that both sides take part in the same copy. `lane_of` is the session of the round if this is an additional connection.
    /// Returns the session that the source has chosen.
    pub(crate) fn greet(&mut self, settings: &Settings, is_source: bool, lane_of: Option<Uuid>) -> Result<Uuid, Error> {
        let own = Uuid::new_v4();
        let mut volumes: Vec<_> = settings.volumes.iter().map(|volume| volume.name.clone()).collect();
        volumes.sort();
        self.set_timeout(Some(HANDSHAKE_TIMEOUT))?;
        let (session, is_lane) = (lane_of.unwrap_or(own), lane_of.is_some());
        let hello = Message::Hello { version: VERSION, key: settings.key, is_source, session, is_lane, volumes: volumes.clone() };
        self.send(&hello, &[self.revision])?;
        self.flush()?;
        let mut revision = Vec::new();
        let Message::Hello { version, key, is_source: other_is_source, session: other, is_lane: other_is_lane, volumes: other_volumes } =
            self.receive(&mut revision)?
        else {
            return Err(unexpected());
        };
        self.revision = self.revision.min(revision.first().copied().unwrap_or(0));
        let mismatch = |problem: String| Err(Error::Mismatch(problem));
        if version != VERSION {
            return mismatch(format!("it has version {version} of the protocol, this side has {VERSION}"));
        }
        if key != settings.key {
            return mismatch(format!("it copies {key:?}, this side {:?}", settings.key));
        }
        if is_source == other_is_source {
            return mismatch("both sides are sources, or both are targets".to_owned());
        }
        if volumes != other_volumes {
            return Err(Error::OtherVolumes { other: other_volumes, own: volumes });
        }
        if is_lane != other_is_lane || (is_lane && session != other) {
            return Err(io::Error::other("the connection belongs to another round").into());
        }
        self.set_timeout(Some(SILENCE_TIMEOUT))?;
        Ok(if is_source { session } else { other })
    }

    fn tcp(&self) -> &TcpStream {
        match &self.stream.stream {
            Stream::Client(stream) => &stream.sock,
            Stream::Server(stream) => &stream.sock,
        }
    }

    /// Sets the time limit for each read and write. `None` means no limit.
    pub(crate) fn set_timeout(&mut self, timeout: Option<Duration>) -> Result<(), Error> {
        self.tcp().set_read_timeout(timeout)?;
        Ok(self.tcp().set_write_timeout(timeout)?)
    }

    /// Sends a message, with `data` as the data of its frame. The message may stay in a buffer until [`flush`](Self::flush).
    pub(crate) fn send(&mut self, message: &Message, data: &[u8]) -> Result<(), Error> {
        frames::write(&mut self.unsent, message, data)?;
        if self.unsent.len() >= BUFFER_BYTES {
            self.send_buffer().map_err(|error| self.reason(error))?;
        }
        if self.sent >= self.next_check {
            self.next_check = self.sent + CHECK_BYTES;
            if self.has_incoming()? {
                self.receive(&mut Vec::new())?;
            }
        }
        Ok(())
    }

    /// Sends a message without data, and flushes the buffer.
    pub(crate) fn send_now(&mut self, message: &Message) -> Result<(), Error> {
        self.send(message, &[])?;
        self.flush()
    }

    /// Sends [`Message::Working`] if nothing was sent for a while, so that the other side does not time out.
    pub(crate) fn keep_alive(&mut self) -> Result<(), Error> {
        if self.sent_at.elapsed() < WORKING_INTERVAL {
            return Ok(());
        }
        self.send_now(&Message::Working)
    }

    /// Runs `work`, which may take any time, and keeps the connection alive meanwhile. `work` receives a function that returns an error
    /// after the connection has failed.
    pub(crate) fn while_busy<T>(&mut self, work: impl FnOnce(&dyn Fn() -> Result<(), Error>) -> Result<T, Error>) -> Result<T, Error> {
        std::thread::scope(|scope| {
            let (done, is_done) = mpsc::channel::<()>();
            let reporter = scope.spawn(move || {
                while is_done.recv_timeout(WORKING_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                    self.keep_alive()?;
                }
                Ok(())
            });
            let aborted = || Error::Connection(io::ErrorKind::ConnectionAborted.into());
            let result = work(&|| if reporter.is_finished() { Err(aborted()) } else { Ok(()) });
            drop(done);
            reporter.join().unwrap_or_else(|_| Err(aborted())).and(result)
        })
    }

    /// Whether the other side sent something, or closed the connection.
    fn has_incoming(&self) -> io::Result<bool> {
        self.tcp().set_nonblocking(true)?;
        let peeked = self.tcp().peek(&mut [0]);
        self.tcp().set_nonblocking(false)?;
        match peeked {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// The reason that the other side reported before it closed the connection. If there is no such report, returns `error`.
    fn reason(&mut self, error: io::Error) -> Error {
        match self.receive(&mut Vec::new()) {
            Err(reason @ Error::Peer(_)) => reason,
            _ => error.into(),
        }
    }

    pub(crate) fn flush(&mut self) -> Result<(), Error> {
        self.send_buffer().and_then(|()| self.stream.stream.flush()).map_err(|error| self.reason(error))
    }

    fn send_buffer(&mut self) -> io::Result<()> {
        if !self.unsent.is_empty() {
            self.sent += self.packer.send(&self.unsent, &mut self.stream.stream, self.pace.as_deref())? as u64;
            self.unsent.clear();
            self.sent_at = Instant::now();
        }
        Ok(())
    }

    /// Receives the next message. If the other side reports a failure, returns this failure as an error.
    pub(crate) fn receive(&mut self, data: &mut Vec<u8>) -> Result<Message, Error> {
        match frames::read(&mut self.stream, data)? {
            Message::Failed { reason } if data.as_slice() == UNSTORABLE => Err(Error::Unstorable(reason)),
            Message::Failed { reason } => Err(Error::Peer(reason)),
            message => Ok(message),
        }
    }

    /// Receives the next message that is not [`Message::Working`].
    pub(crate) fn receive_result(&mut self) -> Result<Message, Error> {
        loop {
            match self.receive(&mut Vec::new())? {
                Message::Working => {}
                message => return Ok(message),
            }
        }
    }

    /// Sets the rate limit, which several connections can share.
    pub(crate) fn set_pace(&mut self, pace: Option<Arc<Pace>>) {
        self.pace = pace;
    }

    /// Number of bytes sent so far, without the overhead of TLS.
    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    /// Adds the bytes that other connections of the round have sent.
    pub(crate) fn add_sent(&mut self, bytes: u64) {
        self.sent += bytes;
    }

    /// Number of bytes received so far, without the overhead of TLS.
    pub(crate) fn received(&self) -> u64 {
        self.stream.received()
    }

    /// Reports a failure of this side, and then reads until the other side closes the connection. Closing the connection at once could
    /// discard the report. Does nothing if the connection has failed, or if the other side has reported a failure first. If both sides fail
    /// at the same time, each side stops reading when it receives the other side's report.
    pub(crate) fn fail(&mut self, error: &Error) {
        if matches!(error, Error::Peer(_) | Error::Connection(_)) {
            return;
        }
        self.unsent.clear();
        let mark = if matches!(error, Error::Unstorable(_)) { UNSTORABLE } else { &[] };
        let reported = frames::write(&mut self.unsent, &Message::Failed { reason: error.to_string() }, mark);
        let reported = reported.and_then(|_| self.send_buffer()).and_then(|()| self.stream.stream.flush());
        let mut data = Vec::new();
        while reported.is_ok() && !matches!(frames::read(&mut self.stream, &mut data), Err(_) | Ok(Message::Failed { .. })) {}
    }
}

/// Closes the connection explicitly. Otherwise it would stay open, because [`Cuts`] contains a copy of the socket.
impl Drop for Connection {
    fn drop(&mut self) {
        let _ = self.tcp().shutdown(Shutdown::Both);
    }
}

/// Error for a message that the protocol does not allow at this point.
pub(crate) fn unexpected() -> Error {
    Error::Connection(io::Error::new(io::ErrorKind::InvalidData, "unexpected message"))
}

enum Stream {
    Client(StreamOwned<ClientConnection, TcpStream>),
    Server(StreamOwned<ServerConnection, TcpStream>),
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Client(stream) => stream.read(buffer),
            Self::Server(stream) => stream.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        match self {
            Self::Client(stream) => stream.write(buffer),
            Self::Server(stream) => stream.write(buffer),
        }
    }

    fn write_vectored(&mut self, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Client(stream) => rustls::Stream::new(&mut stream.conn, &mut stream.sock).write_vectored(buffers),
            Self::Server(stream) => rustls::Stream::new(&mut stream.conn, &mut stream.sock).write_vectored(buffers),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Client(stream) => stream.flush(),
            Self::Server(stream) => stream.flush(),
        }
    }
}
