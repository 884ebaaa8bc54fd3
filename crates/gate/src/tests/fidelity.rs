//! What the gate passes although nginx does not, or not in the same way.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

const UPLOAD: &str = "PUT / HTTP/1.1\r\nhost: shop.example\r\nexpect: 100-continue\r\ncontent-length: 4\r\n\r\n";

#[tokio::test]
async fn the_application_decides_whether_an_upload_is_sent() {
    let (gate, port) = start_gate(Limits::default()).await;
    let application = application(&gate).await;
    // On a busy machine, the gate may give up waiting for the application, so a few attempts are made.
    let mut answer = String::new();
    for _ in 0..20 {
        let mut client = send(port, UPLOAD).await;
        let (mut backend, _) = next_request(&application).await;
        backend.write_all(b"HTTP/1.1 413 Too Large\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        answer = read_to(&mut client, "\r\n\r\n").await;
        if answer.contains(" 413 ") {
            break;
        }
    }
    assert!(answer.contains(" 413 ") && answer.contains("connection: close"), "{answer}");

    for consent in ["HTTP/1.1 100 Continue\r\n\r\n", ""] {
        let mut client = send(port, UPLOAD).await;
        let (mut backend, _) = next_request(&application).await;
        backend.write_all(consent.as_bytes()).await.unwrap();
        assert_eq!(status_of(&mut client).await, 100);
        client.write_all(b"data").await.unwrap();
        read_to(&mut backend, "data").await;
        backend.write_all(NO_CONTENT).await.unwrap();
        assert_eq!(status_of(&mut client).await, 204);
    }
}

#[tokio::test]
async fn folded_headers_and_large_trailers_of_an_answer_arrive() {
    let (gate, port) = start_gate(Limits::default()).await;
    let (application, details) = (application(&gate).await, "d".repeat(40_000));
    let mut client = send(port, "GET / HTTP/1.1\r\nhost: shop.example\r\nte: trailers\r\nconnection: close\r\n\r\n").await;
    let (mut backend, _) = next_request(&application).await;
    let head = "HTTP/1.1 200 OK\r\nPolicy: a;\r\n b\r\ntrailer: details\r\ntransfer-encoding: chunked\r\n\r\n";
    backend.write_all(format!("{head}1\r\nx\r\n0\r\ndetails: {details}\r\n\r\n").as_bytes()).await.unwrap();
    let mut answer = String::new();
    client.read_to_string(&mut answer).await.unwrap();
    assert!(answer.contains("Policy: a; b\r\n") && answer.contains(&details), "{answer:.300}");
}

#[tokio::test]
async fn a_request_with_an_ambiguous_end_is_refused_and_nothing_follows_it() {
    let (gate, port) = start_gate(Limits::default()).await;
    let _application = application(&gate).await;
    for framing in [
        "content-length: 5\r\ntransfer-encoding: chunked",
        "transfer-encoding: chunked\r\ncontent-length: 5",
        "content-length: 5\r\ncontent-length: 6",
        "content-length: +5",
        "transfer-encoding: gzip, chunked",
        "transfer-encoding: chunked\r\ntransfer-encoding: chunked",
        "transfer-encoding : chunked",
    ] {
        let next = "GET / HTTP/1.1\r\nhost: other.example\r\n\r\n";
        let mut client = send(port, &format!("POST / HTTP/1.1\r\nhost: shop.example\r\n{framing}\r\n\r\n0\r\n\r\n{next}")).await;
        assert_eq!(status_of(&mut client).await, 400, "{framing}");
        assert!(!client.read_u8().await.is_ok_and(|byte| byte == b'H'), "{framing}");
    }
}

#[tokio::test]
async fn the_chunks_of_an_answer_decide_its_length_and_other_codings_are_refused() {
    let (gate, port) = start_gate(Limits::default()).await;
    let application = application(&gate).await;
    for (framing, status, end) in
        [("Chunked\r\ncontent-length: 2", " 200 ", "whole\r\n0\r\n\r\n"), ("gzip, chunked", " 502 ", "`chunked`.\n")]
    {
        let mut client = send(port, "GET / HTTP/1.1\r\nhost: shop.example\r\nconnection: close\r\n\r\n").await;
        let (mut backend, _) = next_request(&application).await;
        let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ntransfer-encoding: {framing}\r\n\r\n");
        backend.write_all(format!("{head}5\r\nwhole\r\n0\r\n\r\n").as_bytes()).await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.contains(status) && answer.ends_with(end), "{answer}");
    }
}
