//! `ui`: serves a page that shows and operates the fleet, on loopback only. The page calls the public API through this process, which holds the
//! caller's certificate. The placement service decides what the certificate may do.
//!
//! In reading order: this module (the command), `access` (which browsers may call), `gateway` (JSON to gRPC),
//! `assets` (the files in `page/`), `http` (paths, checks and headers).

mod access;
mod gateway;
pub(crate) mod assets;
mod http;

use std::net::Ipv4Addr;

use clap::Args;
use tokio::net::TcpListener;

use self::gateway::Gateway;
use self::http::Site;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::identity::Identity;
use crate::output::print_line;

/// Arguments of `roadstead ui`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead ui                         # prints a link; open it in a browser
  roadstead ui --context production
  roadstead ui --port 7480             # for ssh -L 7480:127.0.0.1:7480 HOST

The page has the rights of your certificate, and is served on 127.0.0.1 only. The link works once. To sign in with another browser,
open the address without the token there, and ask for a new link.")]
pub struct Ui {
    /// Port on 127.0.0.1; a free port if omitted.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    #[command(flatten)]
    connection: Connection,
}

impl Ui {
    /// Serves the page until Ctrl-C or SIGTERM.
    ///
    /// # Errors
    /// The certificate cannot be used, no replica answers, or the port is in use.
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.connect()?;
        let identity = Identity::of(&self.connection.resolve()?)?;
        let socket = listen(self.port.unwrap_or(0)).await?;
        // Every role that can use the page may list tenants. A wrong address or certificate then fails here, not in the browser.
        client.tenants("", true, 1).await?;
        print_line!("serving the fleet at {} as {} {}; Ctrl-C stops", identity.servers.join(", "), identity.role, identity.name);
        let site = Site::new(socket.local_addr()?, identity, Gateway::new(client));
        site.print_link();
        tokio::select! {
            served = axum::serve(socket, site.router()).into_future() => Ok(served?),
            _ = tokio::signal::ctrl_c() => Ok(()),
            () = crate::signals::terminated() => Ok(()),
        }
    }
}

async fn listen(port: u16) -> Result<TcpListener, Failure> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(|error| {
        Failure::failed(format!("cannot listen on 127.0.0.1:{port}: {error}")).hint("leave out --port, so that a free port is chosen")
    })
}
