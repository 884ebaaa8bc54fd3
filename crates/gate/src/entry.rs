//! The entry of another cluster as a backend, for a tenant that has moved there.
//!
//! Requests are encrypted between the clusters, except when the client used plain HTTP. `trust` decides which certificates the other entry
//! may have.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Empty;
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{HOST, HeaderValue};
use hyper::http::uri::{Authority, PathAndQuery, Scheme};
use hyper::{Request, StatusCode, Uri, Version};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioIo;
use rustls::CertificateError;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower::ServiceExt;
use tracing::warn;

use crate::trust;

/// The header that counts how often a request was forwarded.
pub(crate) const FORWARDED: &str = "roadstead-forwarded";
/// How often a request is forwarded at most. In a return, a request may go from an old copy to the source, and on to the target.
pub(crate) const MAX_HOPS: u8 = 4;
/// A gate answers a request for this path itself, with the header [`PROBED`].
pub(crate) const PROBE_PATH: &str = "/.well-known/roadstead-gate";
pub(crate) const PROBED: &str = "roadstead-gate";
const PROBE_WITHIN: Duration = Duration::from_secs(2);
/// Time limit for connecting to any of a backend's addresses, and again for the handshake of TLS. Answers have no time limit here: a request
/// ends when its client gives up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// An answer that the gate gives itself.
pub(crate) type OwnAnswer = (StatusCode, &'static str);

/// The entry to which requests are forwarded.
#[derive(Clone, Debug)]
pub struct Destination {
    /// IP addresses or hostnames, in the order in which they are tried.
    pub addresses: Vec<String>,
    /// The port for unencrypted requests.
    pub http_port: u16,
    /// The port for all other requests.
    pub https_port: u16,
    /// The folder with `tls.crt` and `ca.crt` of the tenant. Both files are optional.
    pub certificates: PathBuf,
}

/// Which requests go to an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Takes {
    All,
    /// Those that no other gate has forwarded.
    Direct,
    /// All, as soon as a gate behind the entry has answered for this hostname.
    AfterProbe(String),
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) takes: Takes,
    to: Arc<Destination>,
    http1: Arc<rustls::ClientConfig>,
    http2: Arc<rustls::ClientConfig>,
}

impl Entry {
    pub(crate) fn new(to: Destination) -> Result<Self, rustls::Error> {
        let http1 = trust::client_config(to.certificates.clone())?;
        let mut http2 = http1.clone();
        http2.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self { takes: Takes::All, to: Arc::new(to), http1: Arc::new(http1), http2: Arc::new(http2) })
    }

    /// Another entry with the same ports and certificates.
    pub(crate) fn at(&self, addresses: Vec<String>, takes: Takes) -> Self {
        let to = Arc::new(Destination { addresses, ..Destination::clone(&self.to) });
        Self { takes, to, http1: self.http1.clone(), http2: self.http2.clone() }
    }

    /// Whether the entry leads a hostname to a gate. The entry may serve only one of its two ports, or redirect one to the other.
    pub(crate) async fn reaches_gate(&self, hostname: &str) -> bool {
        let plain = async { is_gate(self.connect_plain().await.ok()?, hostname).await };
        let encrypted = async {
            let name = ServerName::try_from(hostname.to_owned()).ok()?;
            is_gate(self.connect_encrypted(name, false).await.ok()?, hostname).await
        };
        let either = async {
            tokio::select! {
                Some(()) = plain => true,
                Some(()) = encrypted => true,
                else => false,
            }
        };
        tokio::time::timeout(PROBE_WITHIN, either).await.unwrap_or(false)
    }

    /// Whether the entry's certificate for a hostname is trusted; `None` if it has none.
    pub(crate) async fn certificate_of(&self, hostname: &str) -> Option<bool> {
        let connected =
            tokio::time::timeout(PROBE_WITHIN, self.connect_encrypted(hostname.to_owned().try_into().ok()?, false)).await.ok()?;
        let Err(error) = connected else { return Some(true) };
        let rustls::Error::InvalidCertificate(why) = error.get_ref()?.downcast_ref()? else { return None };
        (!matches!(why, CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. })).then_some(false)
    }

    pub(crate) async fn connect_plain(&self) -> io::Result<TcpStream> {
        self.connect(self.to.http_port).await
    }

    pub(crate) async fn connect_encrypted(&self, name: ServerName<'static>, is_http2: bool) -> io::Result<TlsStream<TcpStream>> {
        let tls = TlsConnector::from(if is_http2 { &self.http2 } else { &self.http1 }.clone());
        tokio::time::timeout(CONNECT_TIMEOUT, tls.connect(name, self.connect(self.to.https_port).await?)).await?
    }

    async fn connect(&self, port: u16) -> io::Result<TcpStream> {
        // The connector shares the time limit among the addresses, and tries IPv6 and IPv4 side by side.
        let to = self.to.clone();
        let mut tcp = HttpConnector::new_with_resolver(tower::service_fn(move |_: Name| resolve(to.clone())));
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let uri = Uri::try_from(format!("http://entry:{port}")).map_err(io::Error::other)?;
        Ok(tcp.oneshot(uri).await.map_err(io::Error::other)?.into_inner())
    }
}

/// Whether an entry leads a hostname to a gate. An entry whose certificate is not trusted must serve plain HTTP too.
pub async fn reaches_gate(entry: Destination, hostname: &str) -> bool {
    match Entry::new(entry) {
        Ok(entry) => entry.reaches_gate(hostname).await,
        Err(_) => false,
    }
}

async fn is_gate(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, hostname: &str) -> Option<()> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
    tokio::spawn(connection);
    let request = Request::get(PROBE_PATH).header(HOST, hostname).body(Empty::<Bytes>::new()).ok()?;
    sender.send_request(request).await.ok()?.headers().contains_key(PROBED).then_some(())
}

/// How often a request has been forwarded.
pub(crate) fn hops<B>(request: &Request<B>) -> u8 {
    request.headers().get(FORWARDED).map_or(0, |hops| hops.to_str().ok().and_then(|hops| hops.parse().ok()).unwrap_or(MAX_HOPS))
}

async fn resolve(to: Arc<Destination>) -> io::Result<std::vec::IntoIter<SocketAddr>> {
    let mut all = Vec::new();
    for address in &to.addresses {
        match lookup_host((address.as_str(), 0)).await {
            Ok(found) => all.extend(found),
            Err(error) => warn!(address, %error, "the address of the other cluster's entry cannot be resolved"),
        }
    }
    Ok(all.into_iter())
}

/// Prepares a request for the other entry. Returns the name that the entry's certificate must have; `None` if the request is not encrypted.
/// A request's hostname never decides where the connection goes.
pub(crate) fn prepare<B>(request: &mut Request<B>, hops: u8) -> Result<Option<ServerName<'static>>, OwnAnswer> {
    const NO_HOST: OwnAnswer = (StatusCode::BAD_REQUEST, "The request has no valid Host header.\n");
    // Prevent a forwarding loop. When a tenant moves back and one agent is faster than the other, both clusters forward for a moment.
    if hops >= MAX_HOPS {
        return Err((StatusCode::SERVICE_UNAVAILABLE, "This site is moving. Try again.\n"));
    }
    request.headers_mut().insert(FORWARDED, HeaderValue::from(u16::from(hops + 1)));
    let header = request.headers().get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let host = header.or_else(|| request.uri().authority().cloned()).ok_or(NO_HOST)?;
    // The entry sends only requests for the tenant's hostnames, so a request for an IP address is a load balancer's health check.
    if host.host().starts_with('[') || host.host().parse::<IpAddr>().is_ok() {
        return Err((StatusCode::OK, "The forwarder is running.\n"));
    }
    let is_plain = request.headers().get("x-forwarded-proto").is_some_and(|scheme| scheme == "http" || scheme == "ws");
    let name = if is_plain { None } else { Some(ServerName::try_from(host.host().to_owned()).map_err(|_| NO_HOST)?) };
    let mut uri = Uri::builder().path_and_query(request.uri().path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/")));
    if request.version() == Version::HTTP_2 {
        uri = uri.scheme(if is_plain { Scheme::HTTP } else { Scheme::HTTPS }).authority(host);
    }
    *request.uri_mut() = uri.build().map_err(|_| (StatusCode::BAD_REQUEST, "The request has no valid path.\n"))?;
    Ok(name)
}
