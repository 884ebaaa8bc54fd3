//! Runs in the listener's pod: accepts connections on the three ports, and closes the connections.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::ports::{NO_EGRESS_PORT, NO_INGRESS_PORT, OPEN_PORT};

/// Accepts connections until the process is ended.
///
/// # Errors
/// A port cannot be bound. If this was ignored, the dialer could not reach the port, and would consider a policy enforced.
pub async fn listen() -> io::Result<()> {
    let mut listeners = Vec::new();
    for port in [OPEN_PORT, NO_INGRESS_PORT, NO_EGRESS_PORT] {
        listeners.push(bind(port).await?);
    }
    let mut accepting = JoinSet::new();
    for listener in listeners {
        accepting.spawn(async move {
            loop {
                // The dialer only has to reach the port.
                drop(listener.accept().await?);
            }
        });
    }
    match accepting.join_next().await {
        Some(ended) => ended.map_err(io::Error::other)?,
        None => Ok(()),
    }
}

/// Binds a port on all addresses. Pods have IPv4 addresses, IPv6 addresses, or both.
pub(crate) async fn bind(port: u16) -> io::Result<TcpListener> {
    match TcpListener::bind((IpAddr::V6(Ipv6Addr::UNSPECIFIED), port)).await {
        Ok(listener) => Ok(listener),
        Err(_) => TcpListener::bind((IpAddr::V4(Ipv4Addr::UNSPECIFIED), port)).await,
    }
}
