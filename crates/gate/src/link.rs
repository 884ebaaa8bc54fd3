//! Carries the connections of open ports to the tenant's gate in another cluster. Both gates connect to a relay, and prove by TLS that they
//! have the link's key. Each connection is then a `CONNECT` stream of HTTP/2, so a link takes one place at the relay for all of them.

use std::convert::Infallible;
use std::error::Error;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Empty;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http2::SendRequest;
use hyper::service::service_fn;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use roadstead_relay::{Meeting, meet};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tracing::{debug, warn};

use crate::entry::FORWARDED;
use crate::flight::{Drain, Flight};
use crate::order::Link;

/// The name in the certificate of both gates.
const NAME: &str = "gate";
/// The header with the address of the connection's client.
const CLIENT: &str = "roadstead-client";
/// What comes before the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410, 7).
const KEY_PREFIX: [u8; 16] = [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// The pause before a gate connects to the relay again.
const PAUSE: Duration = Duration::from_millis(500);
/// How often the sender checks that the receiver is alive.
const PING_EVERY: Duration = Duration::from_secs(10);
/// How many bytes may be under way, of one connection and of all. The second limit keeps stalled connections within the memory of a gate's pod.
const WINDOWS: (u32, u32) = (128 << 10, 96 << 20);
/// Maximum number of connections in a link. As many clients may give up at once, which must not end the link.
const MAX_STREAMS: u16 = 10_000;

type Failure = Box<dyn Error + Send + Sync>;

/// A connection that another gate forwards.
#[derive(Clone, Debug)]
pub(crate) struct Arrival {
    /// See [`crate::OpenPort::name`].
    pub(crate) port: String,
    pub(crate) client: IpAddr,
    /// How often the connection has been forwarded.
    pub(crate) hops: u8,
}

impl Arrival {
    fn of(request: &Request<Incoming>) -> Option<Self> {
        let client = request.headers().get(CLIENT)?.to_str().ok()?.parse().ok()?;
        Some(Self { port: request.uri().authority()?.to_string(), client, hops: crate::entry::hops(request) })
    }
}

/// Why a connection was not forwarded. None of its bytes was sent.
pub(crate) enum Unsent {
    Refused,
    Disconnected,
}

/// The sending end of a link.
#[derive(Clone, Debug)]
pub(crate) struct Sender(watch::Receiver<Option<SendRequest<Empty<Bytes>>>>);

impl Sender {
    /// Also returns the future that keeps the link connected. Open connections outlast it.
    pub(crate) fn new(link: Link) -> (Self, impl Future<Output = ()>) {
        let (present, receiver) = watch::channel(None);
        let connect = async move {
            let mut has_warned = false;
            loop {
                match send(&link, &present).await {
                    Err(error) if !std::mem::replace(&mut has_warned, true) => {
                        warn!(?link, error, "the other cluster's gate is not reached")
                    }
                    result => has_warned = result.is_err(),
                }
                present.send_replace(None);
                tokio::time::sleep(PAUSE).await;
            }
        };
        (Self(receiver), connect)
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.0.borrow().as_ref().is_some_and(|sender| !sender.is_closed())
    }

    /// Completes when the other gate has connected to the application. That gate may hold the connection first.
    pub(crate) async fn open(&self, Arrival { port, client, hops }: Arrival) -> Result<TokioIo<Upgraded>, Unsent> {
        let mut sender = self.0.borrow().clone().ok_or(Unsent::Disconnected)?;
        let request = Request::connect(port).header(CLIENT, client.to_string()).header(FORWARDED, u16::from(hops)).body(Empty::new());
        let response = sender.send_request(request.map_err(|_| Unsent::Refused)?).await.map_err(|_| Unsent::Disconnected)?;
        match response.status() {
            StatusCode::OK => hyper::upgrade::on(response).await.map(TokioIo::new).map_err(|_| Unsent::Disconnected),
            StatusCode::GONE => Err(Unsent::Disconnected),
            _ => Err(Unsent::Refused),
        }
    }
}

/// Connects once, and returns when the link has ended.
async fn send(link: &Link, present: &watch::Sender<Option<SendRequest<Empty<Bytes>>>>) -> Result<(), Failure> {
    let (certificate, key, roots) = identity(link)?;
    let tls = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?.with_root_certificates(roots);
    let tls = TlsConnector::from(Arc::new(tls.with_client_auth_cert(vec![certificate], key)?));
    let tcp = meet(&link.relay, meeting(link), true).await?;
    let stream = timeout(HANDSHAKE_WITHIN, tls.connect(NAME.try_into()?, tcp)).await??;
    let mut http = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new()).keep_alive_interval(PING_EVERY).keep_alive_while_idle(true);
    http.initial_stream_window_size(WINDOWS.0).initial_connection_window_size(WINDOWS.1).max_local_error_reset_streams(None);
    let (sender, connection) = http.handshake(TokioIo::new(stream)).await?;
    present.send_replace(Some(sender));
    Ok(tokio::spawn(connection).await??)
}

/// Starts the task that copies the bytes of a forwarded connection.
pub(crate) type Join = Box<dyn FnOnce(OnUpgrade) + Send>;

/// Accepts the link's sender until this future is dropped. A connected sender may open connections until `stop` is abandoned.
/// `connect` returns `None` to refuse a connection.
pub(crate) async fn receive<F>(link: Link, stop: Flight, connect: impl Fn(Arrival) -> F + Clone + Send + Sync + 'static)
where
    F: Future<Output = Option<Join>> + Send + 'static,
{
    loop {
        // The next sender is awaited at once, because a new pod starts before the old one has ended.
        let tcp = match meet(&link.relay, meeting(&link), false).await {
            Ok(tcp) => tcp,
            Err(error) => {
                debug!(?link, %error, "no other gate has come");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        };
        let (link, stop, connect) = (link.clone(), stop.clone(), connect.clone());
        let accepted = stop.clone();
        let answer = move |request: Request<Incoming>| {
            let is_gone = accepted.is_abandoned();
            let connected = Arrival::of(&request).filter(|_| !is_gone).map(&connect);
            async move {
                let mut response = Response::new(Empty::new());
                match if let Some(connected) = connected { connected.await } else { None } {
                    Some(join) => join(hyper::upgrade::on(request)),
                    None => *response.status_mut() = if is_gone { StatusCode::GONE } else { StatusCode::SERVICE_UNAVAILABLE },
                }
                Ok(response)
            }
        };
        tokio::spawn(async move { serve(&link, tcp, stop, answer).await.unwrap_or_else(|error| warn!(?link, error, "a link has failed")) });
    }
}

async fn serve<F>(link: &Link, tcp: TcpStream, stop: Flight, answer: impl Fn(Request<Incoming>) -> F) -> Result<(), Failure>
where
    F: Future<Output = Result<Response<Empty<Bytes>>, Infallible>> + Send + 'static,
{
    let (certificate, key, roots) = identity(link)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider()).build()?;
    let tls = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?.with_client_cert_verifier(verifier);
    let tls = TlsAcceptor::from(Arc::new(tls.with_single_cert(vec![certificate], key)?));
    let stream = timeout(HANDSHAKE_WITHIN, tls.accept(tcp)).await??;
    let mut http = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    http.initial_stream_window_size(WINDOWS.0).initial_connection_window_size(WINDOWS.1).max_local_error_reset_streams(None);
    http.max_concurrent_streams(u32::from(MAX_STREAMS)).max_pending_accept_reset_streams(usize::from(MAX_STREAMS));
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service_fn(answer)));
    tokio::select! {
        ended = &mut connection => return Ok(ended?),
        () = stop.until(Drain::Begun) => connection.as_mut().graceful_shutdown(),
    }
    Ok(connection.await?)
}

#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub(crate) fn meeting(link: &Link) -> Meeting {
    Meeting(blake3::derive_key("roadstead gate meeting 1", &link.key))
}

/// Both gates derive the same private key, and trust only what it has signed. Each direction has another link, so no gate can be played back
/// to itself.
fn identity(link: &Link) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>, Arc<RootCertStore>), Failure> {
    let key = PrivatePkcs8KeyDer::from([&KEY_PREFIX[..], &blake3::derive_key("roadstead gate identity 1", &link.key)].concat());
    let mut params = rcgen::CertificateParams::new([NAME.to_owned()])?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(rcgen::DnType::CommonName, NAME);
    let certificate = params.self_signed(&rcgen::KeyPair::from_pkcs8_der_and_sign_algo(&key, &rcgen::PKCS_ED25519)?)?.der().clone();
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone())?;
    Ok((certificate, key.into(), Arc::new(roots)))
}
