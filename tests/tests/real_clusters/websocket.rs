//! A client of the WebSocket `/echo` of the tests' web program.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(crate) struct WebSocket(TcpStream);

impl WebSocket {
    /// Connects, and checks that a message comes back.
    pub(crate) async fn open(hostname: &str, address: SocketAddr) -> Result<Self> {
        let (mut stream, mut head) = (TcpStream::connect(address).await?, Vec::new());
        let upgrade =
            "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==";
        stream.write_all(format!("GET /echo HTTP/1.1\r\nHost: {hostname}\r\n{upgrade}\r\n\r\n").as_bytes()).await?;
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await?);
        }
        ensure!(head.starts_with(b"HTTP/1.1 101"), "{}", String::from_utf8_lossy(&head));
        stream.write_all(b"\x81\x82\0\0\0\0hi").await?;
        let mut echo = [0; 4];
        stream.read_exact(&mut echo).await?;
        ensure!(echo == *b"\x81\x02hi", "the echo is {echo:?}");
        Ok(Self(stream))
    }

    /// Waits for a closing frame, and returns its status.
    pub(crate) async fn closed(mut self) -> Result<u16> {
        let [kind, _length] = self.0.read_u16().await?.to_be_bytes();
        ensure!(kind == 0x88, "the frame has the kind {kind:#x}");
        Ok(self.0.read_u16().await?)
    }
}
