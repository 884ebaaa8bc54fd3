//! `forward`: the program in the pod that forwards the requests of a tenant that has moved. The agent starts this program; users do not.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use clap::Args;
use roadstead_class::{FORWARDER_CERTIFICATES, FORWARDER_PORT};
use roadstead_gate::{Destination, forward};
use tokio::net::TcpListener;
use tracing::info;

use crate::failure::Failure;

/// Arguments of `roadstead forward`.
#[derive(Debug, Args)]
pub struct Forward {
    /// IP address or hostname of the other cluster's entry; repeatable.
    #[arg(long, value_name = "ADDRESS", required = true)]
    to: Vec<String>,
}

impl Forward {
    /// Forwards requests until SIGTERM.
    ///
    /// # Errors
    /// The port is in use.
    pub async fn run(self) -> Result<(), Failure> {
        super::server::log_to_stderr("info", false)?;
        let failed = |error| Failure::failed(format!("cannot forward requests from port {FORWARDER_PORT}: {error}"));
        // The first address also accepts IPv4. The second address is for nodes without IPv6.
        let addresses: [SocketAddr; 2] = [(Ipv6Addr::UNSPECIFIED, FORWARDER_PORT).into(), (Ipv4Addr::UNSPECIFIED, FORWARDER_PORT).into()];
        let listener = TcpListener::bind(&addresses[..]).await.map_err(failed)?;
        info!(to = ?self.to, "forwarding requests");
        let to = Destination { addresses: self.to, http_port: 80, https_port: 443, certificates: FORWARDER_CERTIFICATES.into() };
        forward(listener, to, super::dev::terminated()).await.map_err(failed)
    }
}
