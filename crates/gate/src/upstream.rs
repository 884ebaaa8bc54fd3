//! The connections to one backend. The pool is our own, because a request that could not be sent must come back whole, to be held.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::entry::{Entry, Takes};
use crate::link::Sender as LinkSender;
use crate::targets::{Unescaping, is_escaped};
use crate::upload::Upload;

/// The most header lines of a request or an answer in HTTP/1.1.
pub(crate) const MAX_HEADERS: usize = 1000;
/// The largest head of an answer, and the largest trailers.
const MAX_ANSWER_HEAD_BYTES: u32 = 400 << 10;
/// Some networks drop a connection to a Service without ready pods, instead of refusing it. The next attempt begins after this time.
const APPLICATION_CONNECT: Duration = Duration::from_secs(1);
/// Maximum number of unused connections.
const MAX_IDLE: usize = 256;
/// How long an unused connection to an application is used again. A request fails if the backend closes its connection at that moment, and
/// some web servers do so within a second. A busy connection is used again much sooner.
const APPLICATION_IDLE: Duration = Duration::from_millis(100);
/// The same for an entry. Load balancers close unused connections after a minute.
const ENTRY_IDLE: Duration = Duration::from_secs(30);

/// Where requests go.
#[derive(Debug)]
pub(crate) enum Backend {
    /// As `host:port`.
    Application(String),
    Entry(Entry),
    /// The gate of another cluster, for an open port.
    Link(LinkSender, Takes),
}

/// Requests with equal keys can share a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Key {
    /// The name in the backend's certificate; `None` without TLS.
    name: Option<ServerName<'static>>,
    is_http2: bool,
    /// Such a connection carries only one request.
    is_escaped: bool,
}

#[derive(Debug)]
enum Sender {
    Http1(http1::SendRequest<Upload>),
    Http2(http2::SendRequest<Upload>),
}

#[derive(Debug)]
struct Idle {
    key: Key,
    sender: Sender,
    since: Instant,
}

impl Idle {
    fn is_usable(&self, now: Instant, limit: Duration) -> bool {
        let is_closed = match &self.sender {
            Sender::Http1(sender) => sender.is_closed(),
            Sender::Http2(sender) => sender.is_closed(),
        };
        !is_closed && now.saturating_duration_since(self.since) < limit
    }
}

/// Why a request has no answer.
pub(crate) enum Failure {
    /// No byte of the request was sent.
    Unsent(Box<Request<Upload>>, io::Error),
    /// The backend may have acted on the request.
    Unanswered(hyper::Error),
}

/// A backend with its unused connections, the newest last. The connections close when this value is dropped.
#[derive(Debug)]
pub(crate) struct Upstream {
    pub(crate) backend: Backend,
    idle: Mutex<Vec<Idle>>,
    /// The address at which an application has accepted the last connection, which spares a DNS query.
    resolved: Mutex<Option<SocketAddr>>,
}

/// A connection that carries an answer. It returns to the pool when this value is dropped.
pub(crate) struct Lease(Option<(Arc<Upstream>, Key, Sender)>);

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some((upstream, key, sender)) = self.0.take() {
            upstream.put(key, sender);
        }
    }
}

impl Upstream {
    pub(crate) fn new(backend: Backend) -> Arc<Self> {
        Arc::new(Self { backend, idle: Mutex::default(), resolved: Mutex::default() })
    }

    pub(crate) fn takes(&self, is_forwarded: bool) -> bool {
        !(is_forwarded && matches!(&self.backend, Backend::Entry(Entry { takes: Takes::Direct, .. }) | Backend::Link(_, Takes::Direct)))
    }

    /// Whether held requests can go to this backend.
    pub(crate) async fn answers(&self) -> bool {
        match &self.backend {
            Backend::Entry(entry @ Entry { takes: Takes::AfterProbe(hostname), .. }) => entry.reaches_gate(hostname).await,
            Backend::Entry(_) | Backend::Application(_) => self.dial().await.is_ok(),
            Backend::Link(sender, _) => sender.is_connected(),
        }
    }

    /// Sends a request, encrypted if the backend's certificate has a `name` to check.
    pub(crate) async fn send(
        self: &Arc<Self>,
        mut request: Request<Upload>,
        name: Option<ServerName<'static>>,
    ) -> Result<(Response<Incoming>, Lease), Failure> {
        let key = Key { name, is_http2: request.version() == Version::HTTP_2, is_escaped: is_escaped(&request) };
        loop {
            let (mut sender, is_new) = match self.take(&key) {
                Some(sender) => (sender, false),
                // Boxed, because every held request would otherwise have room for a handshake.
                None => match Box::pin(self.connect(&key)).await {
                    Ok(sender) => (sender, true),
                    Err(error) => return Err(Failure::Unsent(Box::new(request), error)),
                },
            };
            let result = match &mut sender {
                Sender::Http1(sender) => sender.try_send_request(request).await,
                Sender::Http2(sender) => sender.try_send_request(request).await,
            };
            let mut error = match result {
                Ok(response) => return Ok((response, Lease((!key.is_http2 && !key.is_escaped).then(|| (self.clone(), key, sender))))),
                Err(error) => error,
            };
            request = match error.take_message() {
                Some(unsent) if is_new => return Err(Failure::Unsent(Box::new(unsent), io::Error::other(error.into_error()))),
                Some(unsent) => unsent,
                None => return Err(Failure::Unanswered(error.into_error())),
            };
        }
    }

    /// Connects without TLS.
    pub(crate) async fn dial(&self) -> io::Result<TcpStream> {
        match &self.backend {
            Backend::Application(address) => {
                let resolved = || self.resolved.lock().unwrap_or_else(PoisonError::into_inner);
                let known = *resolved();
                // A name server may need longer than a connection, and the resolver has its own time limit.
                let addresses: Vec<SocketAddr> = match known {
                    Some(known) => vec![known],
                    None => tokio::net::lookup_host(address).await?.collect(),
                };
                let connect = tokio::time::timeout(APPLICATION_CONNECT, TcpStream::connect(&addresses[..]));
                let stream = connect.await.unwrap_or_else(|late| Err(late.into()));
                *resolved() = stream.as_ref().ok().and_then(|stream| stream.peer_addr().ok());
                stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream))
            }
            Backend::Entry(entry) => entry.connect_plain().await,
            Backend::Link(..) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    async fn connect(&self, key: &Key) -> io::Result<Sender> {
        let sender = match (&self.backend, &key.name) {
            (Backend::Entry(entry), Some(name)) => handshake(entry.connect_encrypted(name.clone(), key.is_http2).await?, key).await,
            (Backend::Entry(_), None) | (Backend::Application(_) | Backend::Link(..), _) => handshake(self.dial().await?, key).await,
        };
        let sender = sender.map_err(io::Error::other)?;
        if let Sender::Http2(shared) = &sender {
            self.put(key.clone(), Sender::Http2(shared.clone()));
        }
        Ok(sender)
    }

    /// A connection of HTTP/2 stays in the pool, because it carries many requests at a time.
    fn take(&self, key: &Key) -> Option<Sender> {
        let (mut idle, now) = (self.idle(), Instant::now());
        // A connection of HTTP/1.1 is not ready while the upload of an answered request goes on.
        let is_ready = |sender: &Sender| if let Sender::Http1(sender) = sender { sender.is_ready() } else { true };
        let found = idle.iter().rposition(|it| it.key == *key && is_ready(&it.sender) && it.is_usable(now, self.idle_limit()));
        let Some(found) = found else {
            idle.retain(|it| it.is_usable(now, self.idle_limit()));
            return None;
        };
        if let Idle { sender: Sender::Http2(shared), since, .. } = &mut idle[found] {
            *since = now;
            return Some(Sender::Http2(shared.clone()));
        }
        Some(idle.remove(found).sender)
    }

    fn put(&self, key: Key, sender: Sender) {
        let mut idle = self.idle();
        if idle.len() == MAX_IDLE {
            idle.remove(0);
        }
        idle.push(Idle { key, sender, since: Instant::now() });
    }

    fn idle_limit(&self) -> Duration {
        match self.backend {
            Backend::Application(_) => APPLICATION_IDLE,
            Backend::Entry(_) | Backend::Link(..) => ENTRY_IDLE,
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Idle>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The task of the connection ends when its senders are dropped and its answers have ended. Its errors reach the requests.
async fn handshake(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, key: &Key) -> hyper::Result<Sender> {
    if key.is_http2 {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        let (sender, connection) = builder.max_header_list_size(MAX_ANSWER_HEAD_BYTES).handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Sender::Http2(sender))
    } else if key.is_escaped {
        handshake_http1(Unescaping::new(stream)).await
    } else {
        handshake_http1(stream).await
    }
}

async fn handshake_http1(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> hyper::Result<Sender> {
    let mut builder = http1::Builder::new();
    builder.max_headers(MAX_HEADERS).max_header_size(MAX_ANSWER_HEAD_BYTES as usize).preserve_header_case(true);
    builder.allow_obsolete_multiline_headers_in_responses(true).allow_spaces_after_header_name_in_responses(true);
    let (sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    Ok(Sender::Http1(sender))
}
