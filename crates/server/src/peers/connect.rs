//! Connects to other replicas over TLS, with this replica's current certificate.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use roadstead_api::internal::replica_service_client::ReplicaServiceClient;
use roadstead_wire::identity::{Caller, REPLICA_DNS_NAME, Role};
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};

use super::wire::MAX_MESSAGE_BYTES;
use crate::tls::Tls;

/// How long a connection may take, including the TLS handshake. The kernel of a suspended peer still accepts TCP connections, but the handshake never
/// completes.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long the lookup of a name may take. A resolver waits 5 s before it asks again, or asks its next server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);
/// The interval of HTTP/2 pings on a connection with open streams.
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// The time without an answer to a ping after which a connection is closed: several elections, so that the connection to a slow peer stays open.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// The HTTP/2 flow-control window in bytes, of a stream and of a connection: enough for a batch of entries within one round trip.
const WINDOW_BYTES: u32 = 4 << 20;

/// Connects to the replica at `address`.
pub(crate) async fn connect(tls: &Tls, address: &str) -> Result<ReplicaServiceClient<Channel>, String> {
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(address)).await;
    let found = found.map_err(|_| format!("no name server has answered within {} s", LOOKUP_TIMEOUT.as_secs()))?;
    let found: Vec<SocketAddr> = found.map_err(|error| error.to_string())?.collect();
    let channel = tokio::time::timeout(CONNECT_TIMEOUT, channel(tls, address, &found)).await;
    let channel = channel.map_err(|_| format!("no answer within {} ms", CONNECT_TIMEOUT.as_millis()))??;
    Ok(ReplicaServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES))
}

async fn channel(tls: &Tls, address: &str, found: &[SocketAddr]) -> Result<Channel, String> {
    // The URI begins with `http`, because `open` does the TLS handshake, not tonic.
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| format!("{address:?}: {error}"))?;
    let endpoint = endpoint
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    let stream = open(tls, found).await.map_err(|error| error.to_string())?;
    // The channel gets the connection that is open already. After this connection has broken, tonic requests another connection and gets an error,
    // and the link creates a new channel.
    let mut stream = Some(TokioIo::new(stream));
    let connector = tower::service_fn(move |_| {
        let stream = stream.take().ok_or_else(|| io::Error::new(io::ErrorKind::NotConnected, "the connection broke"));
        std::future::ready(stream)
    });
    endpoint.connect_with_connector(connector).await.map_err(|error| error.to_string())
}

async fn open(tls: &Tls, addresses: &[SocketAddr]) -> io::Result<TlsStream<TcpStream>> {
    let tcp = TcpStream::connect(addresses).await?;
    tcp.set_nodelay(true)?;
    let name = ServerName::try_from(REPLICA_DNS_NAME).expect("the constant is a valid DNS name");
    let stream = TlsConnector::from(Arc::clone(&tls.current().client)).connect(name, tcp).await?;
    match Caller::from_chain(stream.get_ref().1.peer_certificates().unwrap_or_default()) {
        Ok(caller) if caller.role == Role::Replica => Ok(stream),
        Ok(caller) => Err(io::Error::other(format!("the server at this address is {}, not a replica", caller.principal))),
        Err(error) => Err(io::Error::other(error)),
    }
}
