//! Tests on loopback. Clients and backends of HTTP/1.1 are plain sockets, so that the tests see each byte.
#![allow(clippy::unwrap_used)] // a test that cannot continue should panic

mod holding;
mod streams;
mod fidelity;
mod reference;
mod http2;
mod forwarding;
mod pods;
mod ports;
mod sleepers;

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::{Gate, Limits};

const NO_CONTENT: &[u8] = b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";
/// A time that no test reaches.
const LONG: Duration = Duration::from_secs(3600);

async fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// A port that refuses connections until its socket listens.
fn closed_port() -> (TcpSocket, u16) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let port = socket.local_addr().unwrap().port();
    (socket, port)
}

/// A gate for `shop.example` that holds, and its port.
async fn start_gate(limits: Limits) -> (Gate, u16) {
    let (gate, (listener, port)) = (Gate::new(limits), listen().await);
    let served = gate.clone();
    tokio::spawn(crate::serve(listener, move |host| (host == "shop.example").then(|| served.clone()), std::future::pending()));
    (gate, port)
}

/// Lets a gate pass to a new application.
async fn application(gate: &Gate) -> TcpListener {
    let (listener, port) = listen().await;
    gate.pass(SocketAddr::from(([127, 0, 0, 1], port)));
    listener
}

async fn send(port: u16, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

async fn get(port: u16, path: &str) -> TcpStream {
    send(port, &format!("GET {path} HTTP/1.1\r\nhost: shop.example:80\r\n\r\n")).await
}

/// The next connection of an application, and the head of its request.
async fn next_request(application: &TcpListener) -> (TcpStream, String) {
    loop {
        let (mut stream, _) = application.accept().await.unwrap();
        // The gate's probe closes its connection without a request.
        if stream.peek(&mut [0]).await.unwrap() > 0 {
            let head = read_to(&mut stream, "\r\n\r\n").await;
            return (stream, head);
        }
    }
}

async fn read_to(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(stream.read_u8().await.unwrap().into());
    }
    text
}

async fn status_of(client: &mut TcpStream) -> u16 {
    read_to(client, "\r\n\r\n").await.split(' ').nth(1).unwrap().parse().unwrap()
}

async fn until_held(gate: &Gate, count: usize) {
    let is_reached = async {
        while gate.held() != count {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), is_reached).await.unwrap_or_else(|_| panic!("{} of {count} are held", gate.held()));
}
