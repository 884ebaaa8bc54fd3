//! A proxy before a replica's address for peers. While it is cut, the replica receives nothing from its peers, and can still send.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Result;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Dropping this value closes all connections.
#[derive(Debug)]
pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    is_cut: watch::Sender<bool>,
    _task: JoinSet<()>,
}

impl Proxy {
    pub(super) async fn start(to: SocketAddr) -> Result<Self> {
        let (listener, (is_cut, cut)) = (TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?, watch::channel(false));
        let (address, mut task) = (listener.local_addr()?, JoinSet::new());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((peer, _)) = listener.accept().await {
                connections.spawn(join(peer, to, cut.clone()));
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self { address, is_cut, _task: task })
    }

    /// A cut holds all bytes back, and closes no connection, as a network that drops packets does.
    pub(super) fn set_cut(&self, is_cut: bool) {
        self.is_cut.send_replace(is_cut);
    }
}

async fn join(mut peer: TcpStream, to: SocketAddr, cut: watch::Receiver<bool>) -> Result<()> {
    let mut replica = TcpStream::connect(to).await?;
    [&peer, &replica].into_iter().try_for_each(|stream| stream.set_nodelay(true))?;
    let ((from_peer, to_peer), (from_replica, to_replica)) = (peer.split(), replica.split());
    tokio::select! {
        ended = pass(from_peer, to_replica, cut.clone()) => ended,
        ended = pass(from_replica, to_peer, cut) => ended,
    }
}

async fn pass(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, mut cut: watch::Receiver<bool>) -> Result<()> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let length = from.read(&mut buffer).await?;
        cut.wait_for(|is_cut| !is_cut).await?;
        if length == 0 {
            return Ok(());
        }
        to.write_all(&buffer[..length]).await?;
    }
}
