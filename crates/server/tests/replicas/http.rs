//! Requests that are not gRPC, at the client address of a replica without an issuer.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use hyper_util::rt::{TokioExecutor, TokioIo};
use roadstead_wire::identity::REPLICA_DNS_NAME;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::harness::Group;

const JSON: &str = "application/json";
const GRPC: &str = "application/grpc";

/// Calls `GetStatus`. Returns the HTTP status, and whether the answer names the portal; `None` if the connection is refused.
async fn post(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, is_http2: bool, media_type: &str) -> Option<(u16, bool)> {
    let request = Request::post("https://replica.roadstead/roadstead.v1.AdminService/GetStatus").header("content-type", media_type);
    let request = request.body(Body::from(if media_type == GRPC { "\0\0\0\0\0" } else { "{}" })).unwrap();
    let response = if is_http2 {
        let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.ok()?;
        tokio::spawn(connection);
        sender.send_request(request).await.ok()?
    } else {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.ok()?;
        tokio::spawn(connection);
        sender.send_request(request).await.ok()?
    };
    let (head, body) = response.into_parts();
    let body = to_bytes(Body::new(body), usize::MAX).await.unwrap();
    Some((head.status.as_u16(), String::from_utf8_lossy(&body).contains("`roadstead portal`")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
async fn only_grpc_with_a_certificate_is_served_and_other_requests_learn_of_the_portal() {
    let group = Group::start(1).await;
    let (address, (certificate, key)) = (group.replicas[0].client.to_string(), group.authority.issue("admin", "alice", 1, true));
    let (refused, served) = (Some((415, true)), Some((200, false)));
    for (offered, has_certificate, is_http2, media_type, expected) in [
        ("http/1.1", true, false, JSON, refused),
        ("http/1.1", true, false, GRPC, refused),
        ("http/1.1", false, false, JSON, refused),
        ("", false, false, JSON, refused),
        ("h2 http/1.1", true, true, JSON, refused),
        ("h2 http/1.1", false, true, JSON, refused),
        ("h2 http/1.1", false, true, GRPC, refused),
        ("", false, true, GRPC, refused),
        ("h2", false, true, GRPC, None),
        ("h2 http/1.1", true, true, GRPC, served),
        ("", true, true, GRPC, served),
    ] {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(group.authority.pem().as_bytes()).unwrap()).unwrap();
        let builder = ClientConfig::builder().with_root_certificates(roots);
        let mut config = if has_certificate {
            let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
            builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap()).unwrap()
        } else {
            builder.with_no_client_auth()
        };
        config.alpn_protocols = offered.split_whitespace().map(Vec::from).collect();
        let tcp = TcpStream::connect(&address).await.unwrap();
        let stream = TlsConnector::from(Arc::new(config)).connect(REPLICA_DNS_NAME.try_into().unwrap(), tcp).await.unwrap();
        assert_eq!(post(stream, is_http2, media_type).await, expected, "{offered:?}, {has_certificate}, {is_http2}, {media_type}");
    }
    assert_eq!(post(TcpStream::connect(&address).await.unwrap(), false, JSON).await, refused, "without TLS");
}
