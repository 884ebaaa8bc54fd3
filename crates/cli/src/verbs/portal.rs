//! `portal`: serves the API as HTTP and JSON until SIGTERM.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::Args;
use roadstead_portal::{Config, DEFAULT_RATE, KeyFiles, LoginConfig, Transport};
use roadstead_server::auth;
use roadstead_server::config::Listen;
use roadstead_server::listener::raise_open_files;
use roadstead_server::server::bind;
use roadstead_wire::identity::{Caller, Role};

use super::server::{log_to_stderr, start_failure};
use crate::failure::Failure;

/// Arguments of `roadstead portal`.
#[derive(Debug, Args)]
// The chart's `extraArgs` may repeat a flag that the chart sets.
#[command(
    args_override_self = true,
    after_help = "Examples:
  roadstead pki issue issuer portal --portal --dir pki
  roadstead portal --server r1.example.com:7420,r2.example.com:7420 \\
      --ca pki/ca-bundle.crt \\
      --issuer-cert pki/issuer-portal.crt --issuer-key pki/issuer-portal.key \\
      --tls-cert api.example.com.crt --tls-key api.example.com.key

Callers send `POST /v1/METHOD` with a secret of `roadstead token create`; /openapi.json describes all methods. The portal stores
nothing, so several can run side by side. Changed files are loaded without a restart. docs/guides/logins.md shows the file of --logins."
)]
pub struct Portal {
    /// Address to listen on for callers.
    #[arg(long, default_value = "0.0.0.0:7423")]
    listen: SocketAddr,
    /// Address of /metrics over plain HTTP; no metrics if omitted.
    #[arg(long)]
    listen_metrics: Option<SocketAddr>,
    /// Address of a replica (host:port); repeatable. If a replica does not answer, the next one is tried.
    #[arg(long = "server", value_name = "HOST:PORT", env = "ROADSTEAD_SERVER", value_delimiter = ',', required = true)]
    servers: Vec<String>,
    /// Authorities of the replicas' certificates (PEM).
    #[arg(long, value_name = "FILE", env = "ROADSTEAD_CA")]
    ca: PathBuf,
    /// Certificate that signs for callers (PEM), from `roadstead pki issue issuer NAME --portal`.
    #[arg(long, value_name = "FILE")]
    issuer_cert: PathBuf,
    /// Private key of the issuer certificate (PEM).
    #[arg(long, value_name = "FILE")]
    issuer_key: PathBuf,
    /// Certificate for the portal's hostname (PEM), from an authority that callers trust.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of the TLS certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Serve plain HTTP, because an entry in front of the portal ends TLS. Only that entry may be able to connect.
    #[arg(long, conflicts_with_all = ["tls_cert", "tls_key"])]
    behind_entry: bool,
    /// File with providers of logins, and rules that give roles (YAML). With it, the portal also serves the page.
    #[arg(long, value_name = "FILE", env = "ROADSTEAD_LOGINS")]
    logins: Option<PathBuf>,
    /// Calls per second of each token.
    #[arg(long, default_value_t = DEFAULT_RATE)]
    rate: NonZeroU32,
    /// Log filter, such as info or roadstead_portal=debug.
    #[arg(long, default_value = "info", env = "ROADSTEAD_LOG")]
    log_filter: String,
    /// Log as JSON, one object per line.
    #[arg(long)]
    log_json: bool,
}

impl Portal {
    /// Serves until Ctrl-C or SIGTERM.
    ///
    /// # Errors
    /// A file or an address cannot be used.
    pub async fn run(self) -> Result<(), Failure> {
        let transport = match self.tls_cert.zip(self.tls_key) {
            Some((certificate, key)) => Transport::Tls(KeyFiles { certificate, key }),
            None if self.behind_entry => Transport::BehindEntry,
            None => {
                let failure = Failure::usage("the portal needs TLS, because every call contains a token's secret");
                return Err(failure.hint("add --tls-cert and --tls-key, or --behind-entry if an entry in front of the portal ends TLS"));
            }
        };
        log_to_stderr(&self.log_filter, self.log_json)?;
        raise_open_files();
        let listen = |address| bind(Listen::Address(address)).map_err(|error| start_failure(&error));
        let (listener, metrics) = (listen(self.listen)?, self.listen_metrics.map(listen).transpose()?);
        let (address, termination) = (listener.local_addr()?, crate::signals::terminated());
        let issuer = KeyFiles { certificate: self.issuer_cert, key: self.issuer_key };
        let logins = self.logins.map(|file| LoginConfig { file, fetch: crate::https::fetch, page: crate::ui::assets::find });
        let (servers, authorities, rate) = (self.servers, self.ca, self.rate);
        let portal = start(Config { listener, metrics, transport, servers, authorities, issuer, rate, allows, logins })?;
        tracing::info!(%address, "portal started");
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            () = termination => {}
        }
        portal.shutdown().await;
        tracing::info!("portal stopped");
        Ok(())
    }
}

pub(crate) fn start(config: Config) -> Result<roadstead_portal::Portal, Failure> {
    roadstead_portal::Portal::start(config).map_err(|error| match error {
        roadstead_portal::Error::Client(error) => error.into(),
        roadstead_portal::Error::File { .. } | roadstead_portal::Error::Name(_) => Failure::failed(error.to_string()),
    })
}

/// Whether the service lets a role call an RPC. The RPC that needs no certificate is open to every role, but is for agents.
pub(crate) fn allows(role: Role, rpc: &str) -> bool {
    rpc != auth::WITHOUT_CERTIFICATE && Caller::new(role, "any", Vec::new()).is_ok_and(|caller| auth::may_call(&caller, rpc).is_ok())
}
