//! Starts and stops a portal, and accepts its connections.
//!
//! The portal speaks HTTP/1.1. A connection has one call at a time, so the limit of connections also limits calls and their memory.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::warn;

use crate::config::{Config, Error, Transport};
use crate::http::Site;
use crate::login::issuers::Logins;
use crate::methods::served;
use crate::replicas::Replicas;
use crate::session::End;
use crate::tls::Tls;
use crate::tokens::Tokens;

/// The most open connections; further connections wait in the kernel's queue. The target is 10,000 callers that wait.
const MAX_CONNECTIONS: usize = 16_000;
/// The length of the kernel's queue, which must hold a burst of new connections. The kernel may choose a shorter queue.
const BACKLOG: i32 = 4096;
/// The most connections for metrics. They have a limit of their own, so that a full portal can still be observed.
const MAX_METRICS_CONNECTIONS: usize = 16;
/// How long a TLS handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection may be idle or send the headers of a request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// The most bytes in the headers of a request.
const MAX_HEADER_BYTES: usize = 32 << 10;
/// A connection is closed if its client takes no data, or does not answer the kernel's probes, for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause after a failure to accept a connection. The usual cause is that the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How often the TLS certificate's files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// How long a portal that stops lets calls finish. Then the remaining calls get an error, which may take as long again.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

/// A running portal. It stops when it is dropped.
pub struct Portal {
    site: Arc<Site>,
    stop: DropGuard,
    task: JoinHandle<()>,
}

impl Portal {
    /// Starts a portal on the caller's runtime. The replicas need not be running.
    ///
    /// # Errors
    /// A file or the address of a replica cannot be used.
    pub fn start(config: Config) -> Result<Self, Error> {
        let Config { listener, metrics, transport, servers, authorities, issuer, rate, allows, logins } = config;
        let logins = logins.map(Logins::load).transpose()?;
        let replicas = Replicas::new(servers, authorities, issuer)?;
        let tokens = Tokens::new(&replicas, rate)?;
        let site = Arc::new(Site::new(replicas, tokens, logins, served(allows), transport == Transport::BehindEntry));
        let tls = match transport {
            Transport::Tls(files) => Some(Tls::load(files)?),
            Transport::BehindEntry | Transport::Loopback => None,
        };
        let _keeps_a_short_queue = SockRef::from(&listener).listen(BACKLOG);
        let stop = CancellationToken::new();
        let task =
            tokio::spawn(run(listener, metrics, tls, Server { site: Arc::clone(&site), purpose: Purpose::Calls, stop: stop.clone() }));
        Ok(Self { site, stop: stop.drop_guard(), task })
    }

    /// Whether the portal accepts this secret now.
    pub async fn accepts(&self, secret: &str) -> bool {
        self.site.tokens.find(secret, false).await.is_ok()
    }

    /// Stops listening, and lets calls finish. Waits and streams end with `UNAVAILABLE`.
    pub async fn shutdown(self) {
        drop(self.stop);
        if let Err(error) = self.task.await {
            warn!(%error, "the portal has not stopped in an orderly way");
        }
    }
}

async fn run(listener: TcpListener, metrics: Option<TcpListener>, tls: Option<Tls>, server: Server) {
    let site = &server.site;
    let for_metrics = async {
        let server = Server { purpose: Purpose::Metrics, ..server.clone() };
        Some(server.accept(metrics?, None).await)
    };
    let serving = async {
        let (mut connections, _) = tokio::join!(server.accept(listener, tls), for_metrics);
        finish(&mut connections).await;
        connections
    };
    let following =
        async { tokio::join!(site.tokens.follow(&site.replicas), OptionFuture::from(site.logins.as_ref().map(Logins::follow))) };
    let mut connections = tokio::select! {
        connections = serving => connections,
        _ = following => return,
    };
    site.tokens.end_all(End::Stopping);
    site.logins.iter().for_each(|logins| logins.issuers().end_all(End::Stopping));
    finish(&mut connections).await;
    connections.shutdown().await;
}

async fn finish(connections: &mut JoinSet<()>) {
    let _some_remain = timeout(FINISH_TIMEOUT, async { while connections.join_next().await.is_some() {} }).await;
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Calls,
    Metrics,
}

/// Serves one listener.
#[derive(Clone)]
struct Server {
    site: Arc<Site>,
    purpose: Purpose,
    stop: CancellationToken,
}

impl Server {
    /// Accepts connections until the portal stops. Returns the connections that are still open.
    async fn accept(&self, listener: TcpListener, mut tls: Option<Tls>) -> JoinSet<()> {
        let (mut connections, mut reload) = (JoinSet::new(), tokio::time::interval(RELOAD_INTERVAL));
        let limit = match self.purpose {
            Purpose::Calls => MAX_CONNECTIONS,
            Purpose::Metrics => MAX_METRICS_CONNECTIONS,
        };
        loop {
            tokio::select! {
                () = self.stop.cancelled() => return connections,
                _ = reload.tick() => tls.iter_mut().for_each(Tls::reload),
                Some(_) = connections.join_next() => {}
                accepted = listener.accept(), if connections.len() < limit => match accepted {
                    Ok((stream, peer)) => {
                        let server = Self { stop: self.stop.child_token(), ..self.clone() };
                        connections.spawn(server.connect(stream, peer, tls.as_ref().map(|tls| tls.acceptor.clone())));
                    }
                    Err(error) => {
                        warn!(%error, "failed to accept a connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
            if self.purpose == Purpose::Calls {
                self.site.metrics.connections.set(connections.len() as i64);
            }
        }
    }

    async fn connect(self, stream: TcpStream, peer: SocketAddr, tls: Option<TlsAcceptor>) {
        let _works_without = stream.set_nodelay(true);
        let _works_without = SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(STALL_TIMEOUT / 2));
        #[cfg(target_os = "linux")]
        let _works_without = SockRef::from(&stream).set_tcp_user_timeout(Some(STALL_TIMEOUT));
        let Some(tls) = tls else { return self.serve(stream, peer).await };
        if let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
            // Boxed, so that a plain connection has no room for the buffers of TLS.
            Box::pin(self.serve(stream, peer)).await;
        }
    }

    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin, peer: SocketAddr) {
        let service = service_fn(|request| {
            let (site, purpose) = (Arc::clone(&self.site), self.purpose);
            async move {
                Ok::<_, Infallible>(match purpose {
                    Purpose::Calls => site.answer(request, peer).await,
                    Purpose::Metrics => site.answer_metrics(request.uri().path()),
                })
            }
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_header_size(MAX_HEADER_BYTES);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
        tokio::select! {
            _ended_or_failed = &mut connection => return,
            () = self.stop.cancelled() => connection.as_mut().graceful_shutdown(),
        }
        let _ended_or_failed = connection.await;
    }
}
