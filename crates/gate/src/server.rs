//! Accepts connections of HTTP/1.1 and HTTP/2 without TLS, and gives each request to its gate.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::HOST;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tracing::warn;

use crate::early;
use crate::entry::{Destination, Entry, OwnAnswer};
use crate::flight::{Drain, Flight, Flights};
use crate::gate::Gate;
use crate::held::Limits;
use crate::proxy::{BUFFER_BYTES, proxy, refuse};
use crate::targets::Escaping;
use crate::upstream::MAX_HEADERS;

/// Maximum number of requests at a time on one connection of HTTP/2.
const MAX_STREAMS: u32 = 256;
/// The pause after a connection could not be accepted, which usually means that too many files are open.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long a forwarder that stops waits for the clients of WebSockets. Shorter than the grace period of its pod.
const LAST_DRAIN: Duration = Duration::from_secs(2);

const UNKNOWN_HOST: OwnAnswer = (StatusCode::NOT_FOUND, "No site has this hostname.\n");

struct Server<F> {
    builder: Builder<TokioExecutor>,
    gate_of: F,
}

/// Serves until `stop` completes and all open requests are answered. `gate_of` gets a request's hostname without the port, as the client
/// wrote it.
///
/// Idle connections have no time limit. An entry in front of the gate closes them; a request could fail if the gate closed them too.
pub async fn serve(listener: TcpListener, gate_of: impl Fn(&str) -> Option<Gate> + Send + Sync + 'static, stop: impl Future<Output = ()>) {
    serve_clients(listener, move |_, host| gate_of(host), stop).await;
}

/// Like [`serve`], but `gate_of` also gets the client's address.
pub(crate) async fn serve_clients(
    listener: TcpListener,
    gate_of: impl Fn(IpAddr, &str) -> Option<Gate> + Send + Sync + 'static,
    stop: impl Future<Output = ()>,
) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().max_buf_size(BUFFER_BYTES).max_headers(MAX_HEADERS).preserve_header_case(true);
    // The connection's window has room for all streams. Otherwise the bodies of held requests would block an upload in flight.
    let window = BUFFER_BYTES as u32;
    let mut http2 = builder.http2();
    http2.max_concurrent_streams(MAX_STREAMS).max_header_list_size(window);
    http2.initial_stream_window_size(window).initial_connection_window_size(MAX_STREAMS * window);
    let (server, connections, mut stop) = (Arc::new(Server { builder, gate_of }), Flights::default(), pin!(stop));
    loop {
        tokio::select! {
            () = &mut stop => break,
            accepted = listener.accept() => match accepted {
                Ok((stream, client)) => drop(tokio::spawn(serve_connection((stream, client.ip().to_canonical()), server.clone(), connections.begin()))),
                Err(error) => {
                    warn!(%error, "a connection cannot be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    connections.announce(Drain::Begun);
    connections.ended().await;
}

async fn serve_connection<F: Fn(IpAddr, &str) -> Option<Gate>>(
    (stream, client): (TcpStream, IpAddr),
    server: Arc<Server<F>>,
    flight: Flight,
) -> io::Result<()> {
    let _works_without = stream.set_nodelay(true);
    let first = tokio::select! {
        biased;
        first = early::first_bytes(&stream) => first?,
        () = flight.clone().until(Drain::Begun) => return Ok(()),
    };
    // The gate of a sleeper must read a request to know whether it wakes the tenant.
    let deadline = match early::host(&first).and_then(|host| (server.gate_of)(client, without_port(host))).filter(|gate| !gate.may_sleep())
    {
        Some(gate) => early::hold(&stream, &gate, first.len()).await?,
        None => None,
    };
    // Boxed, so that a connection that is held early has no room for this future.
    Box::pin(serve_requests(first, (stream, client), deadline, &server, &flight)).await;
    Ok(())
}

/// `first` was read from `stream` already, and `deadline` belongs to the first request.
async fn serve_requests<F>(
    first: Vec<u8>,
    (stream, client): (TcpStream, IpAddr),
    deadline: Option<Instant>,
    server: &Server<F>,
    flight: &Flight,
) where
    F: Fn(IpAddr, &str) -> Option<Gate>,
{
    let is_first = AtomicBool::new(true);
    let service = service_fn(|request: Request<Incoming>| {
        let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).map(without_port).or(request.uri().host());
        let (gate, deadline) = ((server.gate_of)(client, host.unwrap_or("")), deadline.filter(|_| is_first.swap(false, Ordering::Relaxed)));
        async move {
            let Some(gate) = gate else { return Ok::<_, Infallible>(refuse(request, UNKNOWN_HOST).await) };
            Ok(proxy(gate, request, deadline).await)
        }
    });
    let (from_client, to_client) = stream.into_split();
    let stream = TokioIo::new(tokio::io::join(Escaping::new(io::Cursor::new(first).chain(from_client)), to_client));
    let mut connection = pin!(server.builder.serve_connection_with_upgrades(stream, service));
    tokio::select! {
        biased;
        _ended_or_failed = &mut connection => return,
        () = flight.clone().until(Drain::Begun) => connection.as_mut().graceful_shutdown(),
    }
    let _ended_or_failed = connection.await;
}

fn without_port(host: &str) -> &str {
    host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit())).map_or(host, |(name, _)| name)
}

/// Forwards all requests to the entry of another cluster, until `stop` completes and all open requests are answered.
///
/// # Errors
/// TLS cannot be set up.
pub async fn forward(listener: TcpListener, to: Destination, stop: impl Future<Output = ()>) -> io::Result<()> {
    let gate = Gate::new(Limits::default());
    gate.forward(Entry::new(to).map_err(io::Error::other)?);
    let for_all = gate.clone();
    serve(listener, move |_| Some(for_all.clone()), stop).await;
    gate.drain(LAST_DRAIN).await;
    Ok(())
}
