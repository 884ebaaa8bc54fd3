//! Accepts TLS connections, identifies their callers, and closes connections whose certificates have expired or were revoked.
//!
//! This module does not depend on gRPC. It passes on only connections with HTTP/2 over TLS.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use roadstead_wire::identity::{Caller, IdentityError};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustls::server::Acceptor;
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;
use tracing::{info, warn};

use crate::identity::ConnectionInfo;
use crate::not_grpc;
use crate::tls::{ALPN_H2, ALPN_HTTP1, Tls, end_of, id_of, unix_now_s};

/// The most open connections of one listener; further connections wait in the kernel's queue. The target is 10,000 idle connections.
pub const MAX_CONNECTIONS: usize = 16_384;
/// The most concurrent handshakes. Each handshake costs about 1 ms of CPU time, so more handshakes at a time would only delay each other.
const MAX_HANDSHAKES: usize = 64;
/// How long a handshake may take: enough for two round trips on a bad connection, after waiting for a few hundred other handshakes.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failure to accept a connection. The usual cause is that the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The most connections without a certificate on one listener. Such connections can only exchange a token for a certificate.
const MAX_ANONYMOUS: usize = 64;
/// The time after which a connection without a certificate is closed.
const ANONYMOUS_LIFE: Duration = Duration::from_secs(20);
/// The most connections on one listener that get the answer of [`not_grpc`] at a time. Further ones are closed without an answer.
const MAX_NOT_GRPC: usize = 64;
/// The first bytes of a connection with HTTP/2. No method of HTTP/1 begins with them.
const HTTP2_START: &[u8] = b"PRI";
/// How often connections are checked for expired certificates.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The most refused handshakes that are logged per [`EXPIRY_CHECK_INTERVAL`]; further refusals are only counted.
const MAX_REFUSALS_LOGGED: u64 = 100;

/// The number of files that a replica opens in addition to clients' connections: connections to peers, the log, snapshots.
const OTHER_FILES: u64 = 512;

/// Raises the limit of open files of this process as far as the system allows. Each connection counts as an open file, and the default limit is often
/// 1,024. Logs a warning if the limit is still too low for [`MAX_CONNECTIONS`].
pub fn raise_open_files() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = MAX_CONNECTIONS as u64 + OTHER_FILES;
    let enough = |files: Option<u64>| files.is_none_or(|files| files >= wanted);
    if enough(limit.current) {
        return;
    }
    let raised = limit.maximum.map_or(wanted, |maximum| maximum.min(wanted));
    match setrlimit(Resource::Nofile, Rlimit { current: Some(raised), ..limit }) {
        Ok(()) if enough(Some(raised)) => {}
        Ok(()) => warn!(limit = raised, wanted, "the limit of open files is too low for all connections: raise it with ulimit -n"),
        Err(error) => warn!(%error, limit = limit.current, wanted, "failed to raise the limit of open files: raise it with ulimit -n"),
    }
}

/// Whether a client needs a certificate to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCertificate {
    /// Connections without a valid certificate are refused.
    Required,
    /// Like `Required`, but a caller that may speak HTTP/1, such as curl, gets the answer of `not_grpc` without a certificate.
    RequiredForCalls,
    /// Connections without a certificate are accepted too. [`MAX_ANONYMOUS`] limits their number, and [`ANONYMOUS_LIFE`] their duration.
    Optional,
}

/// Metrics of a listener.
#[derive(Debug, Default)]
pub struct ListenerCounts {
    /// The number of open connections.
    pub open: AtomicU64,
    /// The number of refused handshakes.
    pub refused: Counter,
    /// The number of connections that were closed because their certificate expired or was revoked, or because its authority was removed.
    pub closed: Counter,
}

/// A connection that has completed its handshake.
#[derive(Debug)]
pub struct Connection {
    stream: TlsStream<TcpStream>,
    info: ConnectionInfo,
    ended: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Whether other tasks have run since the last flush.
    yielded: bool,
    _guard: Guard,
}

impl Connection {
    /// Delays the first write after a flush until all other ready tasks have run.
    ///
    /// The answers to a batch of requests become ready at almost the same time. Without the delay, tokio would run the connection right after the
    /// first answer, and each answer would cost a TLS record and a system call. After the delay, all answers are written together.
    fn yield_once(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if std::mem::replace(&mut self.yielded, true) {
            return Poll::Ready(());
        }
        // A task that wakes itself runs after all other ready tasks.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// Frees the resources of a connection when dropped.
#[derive(Debug)]
struct Guard {
    number: u64,
    registry: Arc<Registry>,
    _permit: OwnedSemaphorePermit,
    _anonymous_permit: Option<OwnedSemaphorePermit>,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.registry.remove(self.number);
    }
}

/// The open connections with their certificates.
#[derive(Debug, Default)]
struct Registry {
    next_number: AtomicU64,
    open: Mutex<BTreeMap<u64, Registered>>,
    refusals_logged: AtomicU64,
    counts: Arc<ListenerCounts>,
}

#[derive(Clone, Debug)]
struct Registered {
    chain: Arc<[CertificateDer<'static>]>,
    not_after_unix_s: i64,
    /// The caller's principal, for the log.
    caller: Arc<str>,
    end: CancellationToken,
}

impl Registry {
    fn add(&self, registered: Registered) -> u64 {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        self.lock().insert(number, registered);
        self.counts.open.fetch_add(1, Ordering::Relaxed);
        number
    }

    fn remove(&self, number: u64) {
        if self.lock().remove(&number).is_some() {
            self.counts.open.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, Registered>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes every connection for which `find_problem` returns a problem.
    fn close_invalid(&self, find_problem: impl Fn(&Registered) -> Option<String>) {
        let open: Vec<Registered> = self.lock().values().cloned().collect();
        for connection in open.iter().filter(|connection| !connection.end.is_cancelled()) {
            if let Some(why) = find_problem(connection) {
                warn!(caller = %connection.caller, why, "closed a connection: its certificate is no longer valid");
                self.counts.closed.inc();
                connection.end.cancel();
            }
        }
    }
}

/// Accepts connections until `stop` is cancelled. The stream of connections then ends. The returned task owns the socket, which is closed when the
/// task ends.
pub fn listen(
    socket: TcpListener,
    name: &'static str,
    client_certificate: ClientCertificate,
    tls: Tls,
    stop: CancellationToken,
    counts: Arc<ListenerCounts>,
) -> (JoinHandle<()>, ReceiverStream<io::Result<Connection>>) {
    let (ready, connections) = mpsc::channel(MAX_HANDSHAKES);
    let registry = Arc::new(Registry { counts, ..Registry::default() });
    tokio::spawn(check_certificates(Arc::clone(&registry), tls.clone(), stop.clone()));
    let [anonymous, not_grpc] = [MAX_ANONYMOUS, MAX_NOT_GRPC].map(|permits| Arc::new(Semaphore::new(permits)));
    let handshakes = Handshakes { client_certificate, tls, registry, anonymous, not_grpc };
    let accepting = tokio::spawn(accept(socket, name, handshakes, stop, ready));
    (accepting, ReceiverStream::new(connections))
}

/// Completes handshakes.
#[derive(Clone)]
struct Handshakes {
    client_certificate: ClientCertificate,
    tls: Tls,
    registry: Arc<Registry>,
    /// Permits for connections without a certificate.
    anonymous: Arc<Semaphore>,
    /// Permits for connections that only get an HTTP error.
    not_grpc: Arc<Semaphore>,
}

async fn accept(
    socket: TcpListener,
    name: &'static str,
    handshakes: Handshakes,
    stop: CancellationToken,
    ready: mpsc::Sender<io::Result<Connection>>,
) {
    let connection_permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let handshake_permits = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    loop {
        let next = async {
            let connection = Arc::clone(&connection_permits).acquire_owned().await.expect("the semaphore is never closed");
            let handshake = Arc::clone(&handshake_permits).acquire_owned().await.expect("the semaphore is never closed");
            (socket.accept().await, connection, handshake)
        };
        let (accepted, connection_permit, handshake_permit) = tokio::select! {
            () = stop.cancelled() => return,
            next = next => next,
        };
        let (stream, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                warn!(listener = name, %error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let (handshakes, ready) = (handshakes.clone(), ready.clone());
        tokio::spawn(async move {
            let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshakes.complete(stream, remote, connection_permit)).await;
            drop(handshake_permit);
            let timed_out =
                || io::Error::new(io::ErrorKind::TimedOut, format!("no TLS handshake within {} s", HANDSHAKE_TIMEOUT.as_secs()));
            match result.unwrap_or_else(|_| Err(timed_out())) {
                // Sending fails only while the server is stopping.
                Ok(connection) => drop(ready.send(Ok(connection)).await),
                Err(error) => {
                    handshakes.registry.counts.refused.inc();
                    if handshakes.registry.refusals_logged.fetch_add(1, Ordering::Relaxed) < MAX_REFUSALS_LOGGED {
                        warn!(listener = name, %remote, %error, "connection refused");
                    }
                }
            }
        });
    }
}

impl Handshakes {
    async fn complete(&self, stream: TcpStream, remote: SocketAddr, permit: OwnedSemaphorePermit) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        let answers_http = self.client_certificate != ClientCertificate::Required;
        let mut first = [0];
        // An HTTP method begins with a capital letter, and TLS does not.
        if answers_http && stream.peek(&mut first).await? > 0 && first[0].is_ascii_uppercase() {
            return Err(self.refuse_with_http(stream, "the caller does not use TLS"));
        }
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let may_be_http1 = start.client_hello().alpn().is_none_or(|mut offered| offered.any(|protocol| ALPN_HTTP1.contains(&protocol)));
        let material = self.tls.current();
        let config = match self.client_certificate {
            ClientCertificate::RequiredForCalls if may_be_http1 => &material.server_for_anonymous,
            ClientCertificate::Required | ClientCertificate::RequiredForCalls => &material.server,
            ClientCertificate::Optional => &material.server_for_anonymous,
        };
        let mut stream = start.into_stream(Arc::clone(config)).await?;
        if answers_http && !speaks_http2(&mut stream).await? {
            return Err(self.refuse_with_http(stream, "the caller does not use HTTP/2"));
        }
        let chain: Arc<[CertificateDer<'static>]> = stream
            .get_ref()
            .1
            .peer_certificates()
            .map(|chain| chain.iter().map(|certificate| certificate.clone().into_owned()).collect())
            .unwrap_or_default();
        if chain.is_empty() && self.client_certificate != ClientCertificate::Optional {
            return Err(self.refuse_with_http(stream, "the caller has no certificate"));
        }
        let caller: Result<Arc<Caller>, IdentityError> = Caller::from_chain(&chain).map(Arc::new);
        let logged_caller: Arc<str> = match &caller {
            Ok(caller) => caller.principal.as_str().into(),
            Err(IdentityError::NoCertificate) => "none (no certificate)".into(),
            Err(error) => {
                info!(%remote, %error, "accepted a connection whose certificate names no role; its calls will be refused");
                "none (no role)".into()
            }
        };
        let end = CancellationToken::new();
        let anonymous_permit = if chain.is_empty() { Some(self.permit_anonymous(&end)?) } else { None };
        let not_after_unix_s = chain.first().map_or(i64::MAX, |leaf| end_of(leaf).unwrap_or(0));
        let registered = Registered { chain: Arc::clone(&chain), not_after_unix_s, caller: logged_caller, end: end.clone() };
        let number = self.registry.add(registered);
        let guard = Guard { number, registry: Arc::clone(&self.registry), _permit: permit, _anonymous_permit: anonymous_permit };
        let newest = self.tls.current();
        if !Arc::ptr_eq(&newest, &material) && !chain.is_empty() {
            // The certificate files have changed during the handshake. The check of open connections may have missed this connection, because it was
            // not registered yet.
            newest.check(&chain).map_err(io::Error::other)?;
        }
        let ended = Box::pin(end.cancelled_owned());
        let revocable = if caller.as_ref().is_ok_and(|caller| caller.through_portal) { chain.get(1) } else { chain.first() };
        let info = ConnectionInfo { caller, remote, not_after_unix_s, certificate: revocable.and_then(id_of) };
        Ok(Connection { stream, info, ended, yielded: false, _guard: guard })
    }

    /// Lets [`not_grpc`] answer a refused connection. Returns the error for the log.
    fn refuse_with_http(&self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, why: &'static str) -> io::Error {
        if let Ok(permit) = Arc::clone(&self.not_grpc).try_acquire_owned() {
            tokio::spawn(async move {
                not_grpc::serve(stream).await;
                drop(permit);
            });
        }
        io::Error::other(why)
    }

    /// A permit for a connection without a certificate. Cancels `end` after [`ANONYMOUS_LIFE`].
    fn permit_anonymous(&self, end: &CancellationToken) -> io::Result<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.anonymous).try_acquire_owned();
        let permit = permit.map_err(|_| io::Error::other(format!("{MAX_ANONYMOUS} connections without a certificate are open already")))?;
        let end = end.clone();
        tokio::spawn(async move {
            tokio::time::sleep(ANONYMOUS_LIFE).await;
            end.cancel();
        });
        Ok(permit)
    }
}

/// If the handshake has negotiated no protocol, as with PHP's streams, the first bytes decide.
async fn speaks_http2(stream: &mut TlsStream<TcpStream>) -> io::Result<bool> {
    if let Some(protocol) = stream.get_ref().1.alpn_protocol() {
        return Ok(protocol == ALPN_H2);
    }
    Ok(stream.fill_buf().await?.iter().zip(HTTP2_START).all(|(found, expected)| found == expected))
}

/// Closes connections whose certificates have expired. After each change of this replica's certificate files, also closes connections whose
/// certificates are no longer accepted.
async fn check_certificates(registry: Arc<Registry>, tls: Tls, stop: CancellationToken) {
    let mut changes = tls.changes();
    changes.mark_unchanged();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(EXPIRY_CHECK_INTERVAL) => {
                registry.refusals_logged.store(0, Ordering::Relaxed);
                let now = unix_now_s();
                registry.close_invalid(|connection| (connection.not_after_unix_s <= now).then(|| "it has expired".to_owned()));
            }
            changed = changes.changed() => {
                if changed.is_err() {
                    return;
                }
                let material = Arc::clone(&changes.borrow_and_update());
                let registry = Arc::clone(&registry);
                // The check takes about 100 us of CPU time for each connection, so it runs on a blocking thread.
                let checked = tokio::task::spawn_blocking(move || {
                    let has_certificate = |connection: &Registered| !connection.chain.is_empty();
                    registry.close_invalid(|connection| has_certificate(connection).then(|| material.check(&connection.chain).err()).flatten());
                });
                if checked.await.is_err() {
                    return;
                }
            }
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // The HTTP/2 library always has a pending read, so the cancellation also wakes an idle connection.
        if self.ended.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the certificate is no longer valid")));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.yield_once(cx));
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.yielded = false;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    // Vectored writes are deliberately not supported. Without vectored writes, the HTTP/2 library copies messages of up to 1 KiB into one write. With
    // vectored writes, the library would write each message above 256 bytes separately.
}
