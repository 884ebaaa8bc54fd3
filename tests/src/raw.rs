//! TLS connections without gRPC, to send bytes that no gRPC client would send.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto::ring};

use crate::client::Credentials;

/// The first bytes that an HTTP/2 client sends: the preface and empty settings.
pub const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// The TLS configuration for these credentials.
///
/// # Errors
/// If the credentials cannot be used.
#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
pub fn config(credentials: &Credentials) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(credentials.authorities.as_bytes()) {
        roots.add(authority.context("an authority is not PEM")?).context("an authority is not a certificate")?;
    }
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(credentials.certificate.as_bytes()).collect();
    let key = PrivateKeyDer::from_pem_slice(credentials.key.as_bytes()).context("a key is not PEM")?;
    let mut config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .context("ring does not support the default TLS versions")?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain.context("a certificate is not PEM")?, key)
        .context("the certificate cannot be used")?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// Opens a TLS connection. Only the server's first answer shows whether the server accepts the certificate.
///
/// # Errors
/// If nothing listens on the address, or the server's certificate is not trusted.
pub async fn connect(address: SocketAddr, config: &Arc<ClientConfig>, server_name: &str) -> Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address).await.with_context(|| format!("nothing listens on {address}"))?;
    let name = ServerName::try_from(server_name.to_owned()).context("the server name is not valid")?;
    TlsConnector::from(config.clone()).connect(name, stream).await.context("the handshake failed")
}

/// Opens a TLS connection and waits for the server's first answer.
///
/// # Errors
/// The reason why the server refuses the connection.
pub async fn greet(address: SocketAddr, credentials: &Credentials) -> Result<TlsStream<TcpStream>> {
    let mut stream = connect(address, &config(credentials)?, &credentials.server_name).await?;
    stream.write_all(GREETING).await.context("the greeting was refused")?;
    stream.read_exact(&mut [0; 9]).await.context("the greeting was not answered")?;
    Ok(stream)
}

/// Keeps a connection open without requests until the server closes it. Answers pings, because servers close connections with unanswered pings.
/// `header` is the header of the server's first frame.
pub async fn stay_idle(mut stream: TlsStream<TcpStream>, mut header: [u8; 9]) {
    const PING: u8 = 6;
    const ACK: u8 = 1;
    loop {
        let [a, b, c, kind, flags, ..] = header;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        if stream.read_exact(&mut payload).await.is_err() {
            return;
        }
        if kind == PING && flags & ACK == 0 {
            let answer = [&[0, 0, 8, PING, ACK, 0, 0, 0, 0], payload.as_slice()].concat();
            if stream.write_all(&answer).await.is_err() {
                return;
            }
        }
        if stream.read_exact(&mut header).await.is_err() {
            return;
        }
    }
}
