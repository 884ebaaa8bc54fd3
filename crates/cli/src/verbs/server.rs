//! `server`: creates and runs one replica of the placement service.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use roadstead_consensus::member::MemberInfo;
use roadstead_server::config::{Listen, ServerConfig, Tuning};
use roadstead_server::driver::ReplicaExit;
use roadstead_server::issuer::{AGENT_LIFE, IssuerFiles};
use roadstead_server::lifecycle::{self, Identity, LifecycleError};
use roadstead_server::listener::raise_open_files;
use roadstead_server::log::Backend;
use roadstead_server::server::{Server, StartError};
use roadstead_server::tls::{Tls, TlsFiles};
use tokio::net::TcpStream;

use crate::failure::{Exit, Failure};
use crate::output::out;

/// Time limit for joining. The command retries until then, because the member that receives the request may not know the leader yet.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for joining in `prepare`. It is long, because the founder may still wait for its volume or its image.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(300);
/// Time limit for a connection that shows whether another replica runs.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two attempts to join: about the time of an election.
const JOIN_PAUSE: Duration = Duration::from_millis(500);
/// Default address on which `run` listens for clients.
const LISTEN_CLIENT: &str = "0.0.0.0:7420";
/// Default address on which `run` listens for the other replicas.
const LISTEN_PEER: &str = "0.0.0.0:7421";

/// Commands for one replica of the placement service.
#[derive(Debug, Subcommand)]
pub enum ServerVerb {
    /// Run the replica of a data folder until SIGTERM.
    #[command(after_help = "Examples:
  roadstead server run --data /var/lib/roadstead/r1 \\
      --listen-client 0.0.0.0:7420 --listen-peer 0.0.0.0:7421 \\
      --cert pki/replica-r1.crt --key pki/replica-r1.key \\
      --ca pki/ca-bundle.crt --crl pki/crl.pem \\
      --issuer-cert pki/issuer-r1.crt --issuer-key pki/issuer-r1.key

With --issuer-cert and --issuer-key (`roadstead pki issue issuer r1`), the replica issues certificates to agents that present a token
of `roadstead join`. Changed certificate files are loaded without a restart. At SIGTERM the replica transfers leadership and finishes
running requests.")]
    Run(Run),
    /// Create the first replica of a new group.
    #[command(after_help = "Examples:
  roadstead server init --data /var/lib/roadstead/r1 \\
      --client-address r1.example.com:7420 --peer-address r1.example.com:7421")]
    Init(Folder),
    /// Create a further replica. It joins through a member, and becomes a voter once it is up to date.
    #[command(after_help = "Examples:
  roadstead server join --data /var/lib/roadstead/r2 --via r1.example.com:7421 \\
      --client-address r2.example.com:7420 --peer-address r2.example.com:7421 \\
      --cert pki/replica-r2.crt --key pki/replica-r2.key --ca pki/ca-bundle.crt

You can repeat the command until it succeeds. A replica whose disk was wiped joins as a new member; remove the old member first.
To replace a replica that still works, join the new one first, then remove the old one.")]
    Join(Join),
    /// Create a replica as `init` or `join` would, unless its folder exists. All replicas can run this command before every start.
    #[command(after_help = "Examples:
  roadstead server prepare --data /var/lib/roadstead/r2 \\
      --client-address r2.example.com:7420 --peer-address r2.example.com:7421 \\
      --via r1.example.com:7421,r2.example.com:7421,r3.example.com:7421 \\
      --founder r1.example.com:7421 \\
      --cert pki/replica-r2.crt --key pki/replica-r2.key --ca pki/ca-bundle.crt

The replica joins through another replica of --via, and waits up to 5 minutes for one. The founder creates a new group instead if no
other replica accepts connections. Omit --founder once the group exists: otherwise a founder that loses its disk while all other
replicas are down creates a second, empty group.")]
    Prepare(Prepare),
    /// Create a new group from the data of one member, after the majority is lost for good.
    #[command(after_help = "Examples:
  roadstead server recover --i-know \\
      --data /var/lib/roadstead/r2 --into /var/lib/roadstead/r2-new \\
      --client-address r2.example.com:7420 --peer-address r2.example.com:7421

Use the most up-to-date member, and stop its process first. All its data is kept, including entries that may never have been committed.
A new incarnation begins, and no decision is made until the clusters' agents have reported. Delete the folders of the other members, and
join them as new replicas. The old folder does not change; never start a replica from it again.")]
    Recover(Recover),
}

/// Data folder and addresses of a new replica.
#[derive(Debug, Args)]
pub struct Folder {
    /// Data folder.
    #[arg(long)]
    data: PathBuf,
    /// Address for clients (host:port).
    #[arg(long, value_name = "HOST:PORT")]
    client_address: String,
    /// Address for the other replicas (host:port).
    #[arg(long, value_name = "HOST:PORT")]
    peer_address: String,
    /// Storage engine of the Raft log: sled or redb.
    #[arg(long, default_value = "sled", value_parser = backend)]
    log: Backend,
}

/// Certificates of a replica.
#[derive(Debug, Args)]
pub struct Certificates {
    /// Certificate of the replica (PEM), with role replica.
    #[arg(long, value_name = "FILE")]
    cert: PathBuf,
    /// Private key of the certificate (PEM).
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Trusted certificate authorities (PEM).
    #[arg(long, value_name = "FILE")]
    ca: PathBuf,
    /// Revocation lists (PEM).
    #[arg(long, value_name = "FILE")]
    crl: Option<PathBuf>,
}

impl Certificates {
    fn files(self) -> TlsFiles {
        TlsFiles { certificate: self.cert, key: self.key, authorities: self.ca, revocations: self.crl }
    }
}

/// Certificate with which a replica signs agents' certificates.
#[derive(Debug, Args)]
#[command(next_help_heading = "Agents")]
pub struct IssuerFlags {
    /// Certificate that signs agents' certificates (PEM), with role issuer. Agents can then join with tokens.
    #[arg(long, value_name = "FILE", requires = "issuer_key")]
    issuer_cert: Option<PathBuf>,
    /// Private key of the issuer certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "issuer_cert")]
    issuer_key: Option<PathBuf>,
    /// Validity of agents' certificates; 30d if omitted. Agents renew them after two thirds of this time.
    #[arg(long, value_name = "TIME", requires = "issuer_cert", value_parser = crate::connection::parse_span)]
    agent_certificates: Option<Duration>,
}

impl IssuerFlags {
    fn files(self) -> Option<IssuerFiles> {
        let (certificate, key) = self.issuer_cert.zip(self.issuer_key)?;
        Some(IssuerFiles { certificate, key, life: self.agent_certificates.unwrap_or(AGENT_LIFE) })
    }
}

/// Arguments of `roadstead server run`.
#[derive(Debug, Args)]
// The chart's `extraArgs` may repeat a flag that the chart sets.
#[command(args_override_self = true)]
pub struct Run {
    /// Data folder, created by `init` or `join`.
    #[arg(long)]
    data: PathBuf,
    /// Address to listen on for clients.
    #[arg(long, default_value = LISTEN_CLIENT)]
    listen_client: SocketAddr,
    /// Address to listen on for the other replicas.
    #[arg(long, default_value = LISTEN_PEER)]
    listen_peer: SocketAddr,
    /// Address of /metrics, /healthz and /readyz over plain HTTP.
    #[arg(long, default_value = "127.0.0.1:7422")]
    listen_probes: SocketAddr,
    /// Serve no metrics and health checks.
    #[arg(long, conflicts_with = "listen_probes")]
    no_probes: bool,
    #[command(flatten)]
    certificates: Certificates,
    #[command(flatten)]
    issuer: IssuerFlags,
    /// Log entries between two snapshots.
    #[arg(long, default_value_t = Tuning::default().snapshot_every_entries)]
    snapshot_every: u64,
    /// File of the audit log, or - for the standard output. Default: audit.log in the data folder.
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,
    /// Stop when stdin is closed, so that the replica does not outlive its parent process.
    #[arg(long, hide = true)]
    with_parent: bool,
    /// Log filter, such as info or roadstead_server=debug.
    #[arg(long, default_value = "info", env = "ROADSTEAD_LOG")]
    log_filter: String,
    /// Log as JSON, one object per line.
    #[arg(long)]
    log_json: bool,
}

/// Arguments of `roadstead server join`.
#[derive(Debug, Args)]
pub struct Join {
    #[command(flatten)]
    folder: Folder,
    /// Peer address of any member, not its client address.
    #[arg(long, value_name = "HOST:PORT")]
    via: String,
    #[command(flatten)]
    certificates: Certificates,
}

/// Arguments of `roadstead server prepare`.
#[derive(Debug, Args)]
pub struct Prepare {
    #[command(flatten)]
    folder: Folder,
    /// Peer addresses of the replicas; repeatable. This replica's own address is ignored.
    #[arg(long, value_name = "HOST:PORT", required = true, value_delimiter = ',')]
    via: Vec<String>,
    /// Peer address of the one replica that may create a new group.
    #[arg(long, value_name = "HOST:PORT")]
    founder: Option<String>,
    #[command(flatten)]
    certificates: Certificates,
}

/// Arguments of `roadstead server recover`.
#[derive(Debug, Args)]
pub struct Recover {
    /// Data folder of the most up-to-date member.
    #[arg(long)]
    data: PathBuf,
    /// New folder for the first replica of the new group.
    #[arg(long)]
    into: PathBuf,
    /// Address for clients (host:port).
    #[arg(long, value_name = "HOST:PORT")]
    client_address: String,
    /// Address for the other replicas (host:port).
    #[arg(long, value_name = "HOST:PORT")]
    peer_address: String,
    /// Confirm that the majority is lost for good.
    #[arg(long, required = true)]
    i_know: bool,
}

impl Recover {
    fn run(self) -> Result<(), Failure> {
        let info = member_info(&self.client_address, &self.peer_address)?;
        let identity = lifecycle::recover(&self.data, &self.into, info).map_err(|error| lifecycle_failure(&error))?;
        out(&format!("member {} is the new group {}\n", identity.member, identity.group.as_deref().unwrap_or_default()));
        out(&run_command(&self.into, &identity, None));
        out(&format!("\nwarning: never start a replica from {} again: it belongs to the old group\n", self.data.display()));
        Ok(())
    }
}

fn backend(text: &str) -> Result<Backend, String> {
    match text {
        "sled" => Ok(Backend::Sled),
        "redb" => Ok(Backend::Redb),
        _ => Err("use sled or redb".to_owned()),
    }
}

/// The command that starts a replica from its folder, with the certificate files if they are known.
fn run_command(data: &Path, identity: &Identity, files: Option<&TlsFiles>) -> String {
    let own = |flag: &str, address: &str, usual: &str| {
        let port = |address: &str| address.rsplit_once(':').map(|(_, port)| port.to_owned());
        let port = port(address).filter(|own| port(usual).as_ref() != Some(own));
        let loopback = address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
        port.map(|port| format!(" --{flag} {}", if loopback { address.to_owned() } else { format!("0.0.0.0:{port}") })).unwrap_or_default()
    };
    let client = own("listen-client", &identity.client_address, LISTEN_CLIENT);
    let listen = client + &own("listen-peer", &identity.peer_address, LISTEN_PEER);
    let certificates = match files {
        None => "--cert ... --key ... --ca ... --crl ...".to_owned(),
        Some(TlsFiles { certificate, key, authorities, revocations }) => {
            let crl = revocations.as_ref().map(|crl| format!(" --crl {}", crl.display())).unwrap_or_default();
            format!("--cert {} --key {} --ca {}{crl}", certificate.display(), key.display(), authorities.display())
        }
    };
    format!(
        "\nNext: roadstead server run --data {}{listen} \\\n        {certificates} \\\n        --issuer-cert ... --issuer-key ...    # to \
         let agents join: roadstead pki issue issuer NAME\n",
        data.display()
    )
}

impl Folder {
    fn info(&self) -> Result<MemberInfo, Failure> {
        member_info(&self.client_address, &self.peer_address)
    }

    /// Creates the first replica of a new group, and prints its identity.
    fn init(&self) -> Result<Identity, Failure> {
        let identity = lifecycle::init(&self.data, self.info()?, self.log).map_err(|error| lifecycle_failure(&error))?;
        out(&format!("member {} of the new group {}\n", identity.member, identity.group.as_deref().unwrap_or_default()));
        Ok(identity)
    }

    /// Joins a group through one of the peer addresses `via`. Retries until `timeout` while all of them refuse.
    async fn join(&self, via: &[&String], files: TlsFiles, timeout: Duration) -> Result<Identity, Failure> {
        let info = self.info()?;
        let tls = Tls::load(files).map_err(|error| Failure::failed(error.to_string()))?;
        // Check the certificate first. A member would refuse a wrong certificate without giving a reason, and this function would retry
        // until its time limit.
        tls.current().check_replica().map_err(|error| Failure::failed(error.to_string()))?;
        let begun = std::time::Instant::now();
        loop {
            let mut refusals = Vec::new();
            for address in via {
                match lifecycle::join(&self.data, info.clone(), self.log, address, &tls).await {
                    Err(error @ LifecycleError::Refused { .. }) => refusals.push(error.to_string()),
                    ended => return ended.map_err(|error| lifecycle_failure(&error)),
                }
            }
            if begun.elapsed() >= timeout {
                return Err(Failure::failed(refusals.join("; ")));
            }
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }
}

fn member_info(client: &str, peer: &str) -> Result<MemberInfo, Failure> {
    for (flag, address) in [("--client-address", client), ("--peer-address", peer)] {
        let port = address.rsplit_once(':').and_then(|(host, port)| port.parse::<u16>().ok().filter(|_| !host.is_empty()));
        if port.is_none_or(|port| port == 0) {
            return Err(Failure::usage(format!("{flag} {address}: write HOST:PORT, as other machines reach this replica")));
        }
    }
    Ok(MemberInfo { peer_address: peer.to_owned(), client_address: client.to_owned() })
}

impl ServerVerb {
    /// Runs the command.
    ///
    /// # Errors
    /// The command fails.
    pub async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Run(run) => run.run().await,
            Self::Init(folder) => folder.init().map(|identity| out(&run_command(&folder.data, &identity, None))),
            Self::Join(join) => join.run().await,
            Self::Prepare(prepare) => prepare.run().await,
            Self::Recover(recover) => recover.run(),
        }
    }
}

impl Join {
    async fn run(self) -> Result<(), Failure> {
        let files = self.certificates.files();
        let identity = self.folder.join(&[&self.via], files.clone(), JOIN_TIMEOUT).await?;
        out(&format!("member {} of the group {}\n", identity.member, identity.group.as_deref().unwrap_or_default()));
        out(&run_command(&self.folder.data, &identity, Some(&files)));
        Ok(())
    }
}

impl Prepare {
    /// Creates the data folder unless it belongs to a member of a group. Init containers run this command, because the image has no shell.
    async fn run(self) -> Result<(), Failure> {
        let (data, info) = (&self.folder.data, self.folder.info()?);
        let has_begun_to_join = match lifecycle::identity(data) {
            Ok(identity) if identity.group.is_some() => {
                out(&format!("{} holds member {} already\n", data.display(), identity.member));
                return Ok(());
            }
            Ok(_) => true,
            Err(LifecycleError::Absent { .. }) => false,
            Err(error) => return Err(lifecycle_failure(&error)),
        };
        let others: Vec<&String> = self.via.iter().filter(|address| **address != info.peer_address).collect();
        let may_found = !has_begun_to_join && self.founder.as_ref() == Some(&info.peer_address);
        if may_found && !any_listens(&others).await {
            return self.folder.init().map(drop);
        }
        if others.is_empty() {
            let failure = Failure::usage("--via names no other replica, so this replica cannot join a group");
            return Err(failure.hint(format!("to create a new group, use an empty folder and add --founder {}", info.peer_address)));
        }
        let identity = self.folder.join(&others, self.certificates.files(), PREPARE_TIMEOUT).await?;
        out(&format!("member {} of the group {}\n", identity.member, identity.group.unwrap_or_default()));
        Ok(())
    }
}

/// Whether one of these addresses accepts a connection. A replica listens only after it has become a member of a group.
async fn any_listens(addresses: &[&String]) -> bool {
    let connections = addresses.iter().map(|address| tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address.as_str())));
    futures::future::join_all(connections).await.iter().any(|connection| matches!(connection, Ok(Ok(_))))
}

impl Run {
    async fn run(self) -> Result<(), Failure> {
        log_to_stderr(&self.log_filter, self.log_json)?;
        raise_open_files();
        let probes = (!self.no_probes).then_some(Listen::Address(self.listen_probes));
        let config = ServerConfig {
            data: self.data,
            tls: self.certificates.files(),
            client: Listen::Address(self.listen_client),
            peer: Listen::Address(self.listen_peer),
            probes,
            issuer: self.issuer.files(),
            tuning: Tuning { snapshot_every_entries: self.snapshot_every.max(1), audit_log: self.audit_log, ..Tuning::default() },
        };
        let running = Server::start(config).await.map_err(|error| start_failure(&error))?;
        let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        let ended = tokio::select! {
            ended = running.exited() => ended,
            _ = terminate.recv() => { tracing::info!("stopping after SIGTERM"); running.shutdown().await }
            () = parent_ended(self.with_parent) => { tracing::info!("stopping because the parent process has ended"); running.shutdown().await }
            _ = tokio::signal::ctrl_c() => { tracing::info!("stopping after an interrupt"); running.shutdown().await }
        };
        tracing::info!(?ended, "replica stopped");
        match ended {
            ReplicaExit::Stopped => Ok(()),
            ReplicaExit::Failed(why) => Err(Failure::failed(why)),
        }
    }
}

/// Returns when stdin is closed. Never returns without `--with-parent`.
async fn parent_ended(stops_with_parent: bool) {
    if !stops_with_parent {
        return std::future::pending().await;
    }
    // Read stdin in a separate thread, because tokio's stdin would delay the end of the runtime.
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        let _ = sender.send(());
    });
    let _ = receiver.await;
}

/// Sends logs to stderr.
///
/// # Errors
/// The filter is not valid.
pub fn log_to_stderr(filter: &str, json: bool) -> Result<(), Failure> {
    let filter =
        tracing_subscriber::EnvFilter::try_new(filter).map_err(|error| Failure::usage(format!("--log-filter {filter}: {error}")))?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(false);
    let started = if json { builder.json().try_init() } else { builder.try_init() };
    started.map_err(|error| Failure::failed(error.to_string()))
}

/// The failure of a replica that did not start.
pub(crate) fn start_failure(error: &StartError) -> Failure {
    match error {
        StartError::Lifecycle(error) => lifecycle_failure(error),
        other => Failure::failed(other.to_string()),
    }
}

/// The failure of a data folder that cannot be used.
pub(crate) fn lifecycle_failure(error: &LifecycleError) -> Failure {
    match error {
        LifecycleError::Exists { .. } => Failure::new(Exit::Conflict, error.to_string()),
        LifecycleError::Absent { .. } => Failure::new(Exit::NotFound, error.to_string()),
        LifecycleError::ClientAddress { via } => {
            Failure::usage(format!("--via needs the peer address of a replica (port 7421 by default), and {via} is a client address"))
        }
        other => Failure::failed(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(client: &str, peer: &str) -> Identity {
        Identity {
            format: 1,
            group: None,
            member: "1".to_owned(),
            peer_address: peer.to_owned(),
            client_address: client.to_owned(),
            log_backend: Backend::default(),
        }
    }

    #[test]
    fn a_new_replica_comes_with_the_command_that_starts_it_with_an_issuer() {
        let usual = run_command(Path::new("r1"), &identity("r1.example.com:7420", "r1.example.com:7421"), None);
        let lines: Vec<&str> = usual.trim().lines().map(str::trim).collect();
        assert_eq!(lines[..2], ["Next: roadstead server run --data r1 \\", "--cert ... --key ... --ca ... --crl ... \\"]);
        assert!(lines[2].starts_with("--issuer-cert ... --issuer-key ...") && lines[2].contains("roadstead pki issue issuer"), "{usual}");

        let file = |name: &str| PathBuf::from(name);
        let files = TlsFiles { certificate: file("a.crt"), key: file("a.key"), authorities: file("ca.crt"), revocations: None };
        let other = run_command(Path::new("r2"), &identity("127.0.0.1:7430", "10.0.0.1:7431"), Some(&files));
        assert!(other.contains(" --data r2 --listen-client 127.0.0.1:7430 --listen-peer 0.0.0.0:7431 \\\n"), "{other}");
        assert!(other.contains(" --cert a.crt --key a.key --ca ca.crt \\\n"), "{other}");
    }
}
