//! Requests are forwarded to the entry of another cluster. The tests play the entries of both clusters.

use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::{Destination, forward};

const PLAIN: &str = "host: shop.example\r\nx-forwarded-proto: http";

fn start_on(listener: TcpListener, port: u16, certificates: &Path) {
    let to = Destination { addresses: vec!["localhost".to_owned()], http_port: port, https_port: port, certificates: certificates.into() };
    tokio::spawn(forward(listener, to, std::future::pending()));
}

/// Returns the port of a new forwarder, and its destination.
async fn start(certificates: &Path) -> (u16, TcpListener) {
    let ((own, port), (entry, entry_port)) = (listen().await, listen().await);
    start_on(own, entry_port, certificates);
    (port, entry)
}

/// The TLS of an entry for `shop.example`, and its certificate.
#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
fn self_signed(protocols: Vec<Vec<u8>>) -> (TlsAcceptor, String) {
    let own = rcgen::generate_simple_self_signed(["shop.example".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into()).with_safe_default_protocol_versions();
    let mut config = config.unwrap().with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    config.alpn_protocols = protocols;
    (TlsAcceptor::from(Arc::new(config)), own.cert.pem())
}

async fn status(port: u16, headers: &str) -> u16 {
    status_of(&mut send(port, &format!("GET / HTTP/1.1\r\n{headers}\r\n\r\n")).await).await
}

#[tokio::test]
async fn a_request_arrives_with_its_hostname_path_and_body() {
    let (port, entry) = start(Path::new("none")).await;
    let mut client =
        send(port, &format!("POST /a%20b?c HTTP/1.1\r\n{PLAIN}\r\nconnection: hop\r\nhop: 1\r\ncontent-length: 4\r\n\r\nbody")).await;
    let (mut stream, _) = entry.accept().await.unwrap();
    let request = read_to(&mut stream, "\r\n\r\nbody").await;
    assert!(request.starts_with("POST /a%20b?c HTTP/1.1\r\n") && request.contains("host: shop.example\r\n"), "{request}");
    assert!(!request.contains("hop:") && !request.contains("connection:"), "{request}");
    stream.write_all(b"HTTP/1.1 201 Created\r\ncontent-length: 4\r\n\r\ndone").await.unwrap();
    assert!(read_to(&mut client, "done").await.starts_with("HTTP/1.1 201"));
}

#[tokio::test]
async fn two_forwarders_that_name_each_other_do_not_loop() {
    let ((one, one_port), (other, other_port)) = (listen().await, listen().await);
    start_on(one, other_port, Path::new("none"));
    start_on(other, one_port, Path::new("none"));
    assert_eq!(status(one_port, PLAIN).await, 503);
}

#[tokio::test]
async fn requests_without_a_hostname_are_answered_and_not_forwarded() {
    let (port, _entry) = start(Path::new("none")).await;
    assert_eq!(status(port, "host: 127.0.0.1:8080").await, 200);
    assert_eq!(status(port, "host: two words").await, 400);
}

#[tokio::test]
async fn a_websocket_carries_bytes_in_both_directions() {
    let (port, entry) = start(Path::new("none")).await;
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\n\r\n";
    let mut client = send(port, &format!("GET / HTTP/1.1\r\n{PLAIN}\r\n{upgrade}")).await;
    let (mut stream, _) = entry.accept().await.unwrap();
    assert!(read_to(&mut stream, "\r\n\r\n").await.contains("upgrade: websocket"));
    stream.write_all(format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}\x01\x04ping").as_bytes()).await.unwrap();
    assert!(read_to(&mut client, "ping").await.starts_with("HTTP/1.1 101"));
    client.write_all(b"pong").await.unwrap();
    assert_eq!(read_to(&mut stream, "pong").await, "pong");
}

#[tokio::test]
async fn encrypted_requests_reach_only_an_entry_with_a_trusted_certificate_for_the_hostname() {
    let folder = tempfile::tempdir().unwrap();
    let (port, entry) = start(folder.path()).await;
    let entry_port = entry.local_addr().unwrap().port();
    let (acceptor, own) = self_signed(Vec::new());
    tokio::spawn(async move {
        loop {
            let Ok(mut stream) = acceptor.accept(entry.accept().await.unwrap().0).await else { continue };
            read_to(&mut stream, "\r\n\r\n").await;
            stream.write_all(NO_CONTENT).await.unwrap();
            stream.flush().await.unwrap();
        }
    });
    assert_eq!(status(port, "host: shop.example").await, 502);
    std::fs::write(folder.path().join("tls.crt"), own).unwrap();
    assert_eq!(status(port, "host: shop.example").await, 204);
    assert_eq!(status(port, "host: other.example").await, 502);
    // With a certificate for each hostname, the files have the names of their Secrets.
    let other = rcgen::generate_simple_self_signed(["other.example".to_owned()]).unwrap();
    std::fs::write(folder.path().join("tls-other.tls.crt"), other.cert.pem()).unwrap();
    std::fs::rename(folder.path().join("tls.crt"), folder.path().join("tls-shop.tls.crt")).unwrap();
    // A new forwarder cannot reuse a connection or a session.
    let (own_listener, new_port) = listen().await;
    start_on(own_listener, entry_port, folder.path());
    assert_eq!(status(new_port, "host: shop.example").await, 204);
}

#[tokio::test]
async fn a_request_waits_for_an_entry_that_does_not_have_the_certificate_yet() {
    let (folder, (acceptor, certificate)) = (tempfile::tempdir().unwrap(), self_signed(Vec::new()));
    std::fs::write(folder.path().join("tls.crt"), certificate).unwrap();
    let (port, entry) = start(folder.path()).await;
    tokio::spawn(async move {
        // Envoy closes a connection for a hostname that it does not know.
        drop(entry.accept().await.unwrap());
        let mut stream = acceptor.accept(entry.accept().await.unwrap().0).await.unwrap();
        read_to(&mut stream, "\r\n\r\n").await;
        stream.write_all(NO_CONTENT).await.unwrap();
        stream.flush().await.unwrap();
    });
    assert_eq!(status(port, "host: shop.example").await, 204);
}

#[tokio::test]
async fn a_request_that_waits_for_an_entry_counts_as_held() {
    let ((gate, port), (_socket, closed)) =
        (super::start_gate(crate::Limits { requests: 0, ..crate::Limits::default() }).await, super::closed_port());
    let to = Destination { addresses: vec!["127.0.0.1".to_owned()], http_port: closed, https_port: closed, certificates: "none".into() };
    gate.forward(crate::entry::Entry::new(to).unwrap());
    assert_eq!(status(port, "host: shop.example").await, 503, "after the time for retries, the answer would be 502");
}

#[tokio::test]
async fn a_call_of_grpc_is_forwarded_with_tls_and_its_trailers() {
    let (folder, (acceptor, certificate)) = (tempfile::tempdir().unwrap(), self_signed(vec![b"h2".to_vec()]));
    std::fs::write(folder.path().join("tls.crt"), certificate).unwrap();
    let (port, entry) = start(folder.path()).await;
    tokio::spawn(async move {
        let stream = acceptor.accept(entry.accept().await.unwrap().0).await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        http2::echo(stream).await;
    });
    let response = http2::call(http2::connect(port).await, "/unary", b"message".to_vec()).await;
    assert_eq!(http2::outcome(response).await, (b"message".to_vec(), "0".to_owned()));
}
