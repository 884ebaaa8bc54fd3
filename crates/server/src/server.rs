//! Starts and stops a replica: its data folder, threads and listeners.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use roadstead_consensus::config::Config;
use roadstead_consensus::interface::RaftStatus;
use roadstead_consensus::member::MemberId;
use roadstead_consensus::replica::Replica;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server as TonicServer;
use tracing::{info, warn};

use crate::agent_questions::AgentQuestions;
use crate::audit::AuditLog;
use crate::config::{ELECTION_TICKS, HEARTBEAT_TICKS, Listen, ServerConfig, TICK_MS, Tuning};
use crate::driver::message::ToDriver;
use crate::driver::{self, DiskParts, Parts, ReplicaExit};
use crate::expiry::Certificates;
use crate::forecaster;
use crate::group_id;
use crate::handle::{Handle, Inner};
use crate::issuer::{IssueError, Issuer};
use crate::lifecycle::{self, Identity, LifecycleError, Opened};
use crate::listener::{self, ClientCertificate, ListenerCounts};
use crate::metrics::Metrics;
use crate::peers::service::PeerService;
use crate::peers::{LocalMember, Peers};
use crate::probes::{self, Probed};
use crate::services::{self, Services};
use crate::tls::{self, Tls, TlsError};

/// The most requests in one log entry.
const MAX_BATCH: usize = 1024;
/// A log entry that has reached this size in bytes takes no more requests. The log thread can sync several such entries together.
const MAX_ENTRY_BYTES: usize = 1 << 20;
/// The number of entries between two comparisons of the replicas' state digests.
const DIGEST_EVERY: u64 = 10_000;
/// See [`Config::snapshot_every_changes`]. A restart repeats this number of changes in a few seconds.
const SNAPSHOT_EVERY_CHANGES: u64 = 100_000;
/// How long the transfer of leadership may take during a shutdown: a few elections.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a shutdown waits for calls in progress.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval of HTTP/2 pings to clients, and the time that a client has to answer: a dead connection is closed within twice this time.
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// The most concurrent calls on one connection.
const MAX_STREAMS: u32 = 1024;
/// The HTTP/2 flow-control window in bytes, of a stream and of a connection.
const WINDOW_BYTES: u32 = 1 << 20;
/// The name of the audit log in the data folder.
const AUDIT_LOG: &str = "audit.log";

/// Why a replica did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data folder cannot be used.
    #[error(transparent)]
    Lifecycle(#[from] LifecycleError),
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The issuer of agents' certificates cannot be used.
    #[error(transparent)]
    Issuer(#[from] IssueError),
    /// The server cannot listen on an address.
    #[error("failed to listen on {address}: {source}")]
    Listen {
        address: String,
        /// The cause.
        source: std::io::Error,
    },
    /// Log and snapshot contradict each other.
    #[error("the data folder cannot be used: {what}; remove it, and join this replica again as a new member")]
    Inconsistent {
        /// The contradiction.
        what: String,
    },
    /// The operating system refused to start a thread.
    #[error("failed to start a thread: {source}")]
    Thread {
        /// The cause.
        source: std::io::Error,
    },
}

/// Starts replicas.
#[derive(Clone, Copy, Debug)]
pub struct Server;

/// A running replica.
#[derive(Debug)]
pub struct RunningServer {
    pub client_address: SocketAddr,
    /// The address for other replicas.
    pub peer_address: SocketAddr,
    /// The address of /metrics, /healthz and /readyz.
    pub probes_address: Option<SocketAddr>,
    /// The identity in the replica's data folder.
    pub identity: Identity,
    handle: Handle,
    tls: Tls,
    exit: watch::Receiver<Option<ReplicaExit>>,
    tasks: Tasks,
}

#[derive(Debug)]
struct Tasks {
    /// When cancelled, endless streams end with `UNAVAILABLE`.
    stopping: CancellationToken,
    /// When cancelled, the client listener closes after its calls have ended.
    close_client: CancellationToken,
    /// When cancelled, all other tasks end.
    stop: CancellationToken,
    client: JoinHandle<()>,
    /// The tasks that own the listening sockets for clients and peers.
    accepting: [JoinHandle<()>; 2],
    others: Vec<JoinHandle<()>>,
    driver: std::thread::JoinHandle<()>,
    audit: (AuditLog, std::thread::JoinHandle<()>),
}

impl Server {
    /// Starts the replica of a data folder that [`lifecycle::init`] or [`lifecycle::join`] has created, on the caller's runtime.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(config: ServerConfig) -> Result<RunningServer, StartError> {
        tls::install_provider();
        let ServerConfig { data, tls, client, peer, probes, issuer, tuning } = config;
        let tls = Tls::load(tls)?;
        tls.current().check_replica()?;
        let issuer = issuer.map(|files| Issuer::load(files, tls.clone())).transpose()?;
        let audit_log = tuning.audit_log.clone().unwrap_or_else(|| data.join(AUDIT_LOG));
        let opened = tokio::task::spawn_blocking(move || lifecycle::open(&data)).await;
        let opened = opened.map_err(|error| StartError::Inconsistent { what: error.to_string() })??;
        let sockets = Sockets { client: bind(client)?, peer: bind(peer)?, probes: probes.map(bind).transpose()? };
        start_opened(opened, tls, issuer, sockets, audit_log, &tuning)
    }
}

struct Sockets {
    client: TcpListener,
    peer: TcpListener,
    probes: Option<TcpListener>,
}

/// Opens a listener on the caller's runtime.
///
/// # Errors
/// [`StartError::Listen`].
pub fn bind(listen: Listen) -> Result<TcpListener, StartError> {
    let bound = match listen {
        Listen::Address(address) => {
            // `[::]` takes both families of addresses, and must also work in a kernel without IPv6.
            let only_ipv4 = (address.ip() == Ipv6Addr::UNSPECIFIED).then(|| SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port())));
            let bound = std::net::TcpListener::bind(address).or_else(|error| match only_ipv4 {
                Some(address) if error.kind() != std::io::ErrorKind::AddrInUse => std::net::TcpListener::bind(address),
                Some(_) | None => Err(error),
            });
            bound.map_err(|source| StartError::Listen { address: address.to_string(), source })?
        }
        Listen::Bound(socket) => socket,
    };
    let failed = |source| StartError::Listen { address: "a socket".to_owned(), source };
    bound.set_nonblocking(true).map_err(failed)?;
    TcpListener::from_std(bound).map_err(failed)
}

fn local_address(socket: &TcpListener) -> Result<SocketAddr, StartError> {
    socket.local_addr().map_err(|source| StartError::Listen { address: "a socket".to_owned(), source })
}

fn start_opened(
    opened: Opened,
    tls: Tls,
    issuer: Option<Issuer>,
    sockets: Sockets,
    audit_log: PathBuf,
    tuning: &Tuning,
) -> Result<RunningServer, StartError> {
    let Opened { identity, group, id, restored, log, snapshots, scratch } = opened;
    let (client_address, peer_address) = (local_address(&sockets.client)?, local_address(&sockets.peer)?);
    let probes_address = sockets.probes.as_ref().map(local_address).transpose()?;
    let replica = Replica::new(replica_config(tuning), restored).map_err(|what| StartError::Inconsistent { what })?;

    let metrics = Arc::new(Metrics::default());
    let audit = AuditLog::start(audit_log, metrics.audit_lines_dropped.clone()).map_err(|source| StartError::Thread { source })?;
    let (stopping, close_client, stop) = (CancellationToken::new(), CancellationToken::new(), CancellationToken::new());
    let (sender, inbox) = std::sync::mpsc::channel();
    let waiting = Arc::new(AtomicUsize::new(0));
    let first_status = RaftStatus { membership: replica.membership().clone(), ..RaftStatus::default() };
    let raft_status = watch::Sender::new(first_status.clone());
    let handle = Handle {
        inner: Arc::new(Inner {
            driver: sender.clone(),
            waiting: Arc::clone(&waiting),
            raft_status: raft_status.subscribe(),
            stopping: stopping.clone(),
            group,
            id,
            scratch,
            questions: AgentQuestions::default(),
        }),
    };
    let this = LocalMember { group: group_id::format(group), id, address: identity.peer_address.clone(), level: tuning.supported_level };
    let peers = Peers::new(this.clone(), tls.clone(), sender.clone(), snapshots.clone(), stop.clone());
    peers.set_members(&first_status.membership);

    let disk = DiskParts { log, snapshots: snapshot_writer(&snapshots) };
    let log_backend = identity.log_backend.name();
    let parts = Parts {
        replica,
        group,
        log_backend,
        inbox,
        disk,
        peers: Arc::clone(&peers),
        raft_status,
        waiting,
        metrics: Arc::clone(&metrics),
        sender,
    };
    let (exited, driver_exit) = oneshot::channel();
    let driver = driver::spawn(parts, exited).map_err(|source| StartError::Thread { source })?;
    let exit = watch_exit(driver_exit);

    let peer_service = PeerService { this, peers, handle: handle.clone(), snapshots };
    let peer_routes = Routes::new(peer_service.into_server());
    let (peer, accepting_peers) =
        spawn_grpc("peer", ClientCertificate::Required, sockets.peer, &tls, peer_routes, &stop, Arc::clone(&metrics.listeners.peer));
    let mut others = vec![tokio::spawn(tls.clone().watch_files(tuning.reload_every)), peer];
    // Agents without a certificate exchange their token for a certificate on this listener.
    let client_certificate = if issuer.is_some() { ClientCertificate::Optional } else { ClientCertificate::RequiredForCalls };
    let certificates = Certificates { tls: tls.clone(), issuer };
    others.push(tokio::spawn(certificates.clone().remind()));
    others.push(tokio::spawn(forecaster::run(handle.clone(), forecaster::CHECK_INTERVAL, roadstead_forecast::next)));
    let Services { routes, history, tasks } = services::router(&handle, &certificates, audit.0.clone());
    others.extend(tasks);
    let (client, accepting_clients) =
        spawn_grpc("client", client_certificate, sockets.client, &tls, routes, &close_client, Arc::clone(&metrics.listeners.client));
    if let Some(socket) = sockets.probes {
        let served = probes::serve(socket, Probed { handle: handle.clone(), metrics, history, certificates }, stop.clone());
        others.push(tokio::spawn(async move {
            if let Err(error) = served.await {
                warn!(%error, "metrics and health checks are no longer served: restart the replica");
            }
        }));
    }
    info!(member = %id, group = %group_id::format(group), %client_address, %peer_address, "replica started");
    let accepting = [accepting_clients, accepting_peers];
    let tasks = Tasks { stopping, close_client, stop, client, accepting, others, driver, audit };
    Ok(RunningServer { client_address, peer_address, probes_address, identity, handle, tls, exit, tasks })
}

// In builds for simulations, `Config` has one more field, for injected faults.
#[allow(clippy::needless_update)]
fn replica_config(tuning: &Tuning) -> Config {
    Config {
        tick_ms: TICK_MS,
        heartbeat_ticks: HEARTBEAT_TICKS,
        election_ticks: ELECTION_TICKS,
        max_waiting: tuning.max_waiting,
        max_batch: MAX_BATCH,
        max_entry_bytes: MAX_ENTRY_BYTES,
        snapshot_every_entries: tuning.snapshot_every_entries,
        snapshot_every_bytes: tuning.snapshot_every_bytes,
        snapshot_every_changes: tuning.snapshot_every_entries.max(SNAPSHOT_EVERY_CHANGES),
        supported_level: tuning.supported_level,
        digest_every: DIGEST_EVERY,
        nonce: rand::random(),
        ..Config::default()
    }
}

fn snapshot_writer(snapshots: &crate::snapshots::Snapshots) -> driver::disk::SnapshotWriter {
    let snapshots = snapshots.clone();
    Box::new(move |term, index, membership, state| {
        let id = crate::snapshots::SnapshotId { index, term };
        snapshots.write(term, index, membership, state).map_err(|error| error.to_string())?;
        snapshots.serve(id).map(|file| file.total_bytes()).map_err(|error| error.to_string())
    })
}

/// Returns the driver's exit as a value that several callers can wait for. `driver_exit` itself can be received only once.
fn watch_exit(driver_exit: oneshot::Receiver<ReplicaExit>) -> watch::Receiver<Option<ReplicaExit>> {
    let (sender, exit) = watch::channel(None);
    tokio::spawn(async move {
        let exit = driver_exit.await.unwrap_or_else(|_| ReplicaExit::Failed("the driver thread has panicked".to_owned()));
        sender.send_replace(Some(exit));
    });
    exit
}

/// Serves gRPC on a socket. Returns the task that answers calls, and the task that owns the socket.
fn spawn_grpc(
    name: &'static str,
    client_certificate: ClientCertificate,
    socket: TcpListener,
    tls: &Tls,
    routes: Routes,
    stop: &CancellationToken,
    counts: Arc<ListenerCounts>,
) -> (JoinHandle<()>, JoinHandle<()>) {
    let (accepting, connections) = listener::listen(socket, name, client_certificate, tls.clone(), stop.clone(), counts);
    let mut server = TonicServer::builder()
        .max_concurrent_streams(MAX_STREAMS)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_INTERVAL));
    let served = server.add_routes(routes).serve_with_incoming_shutdown(connections, stop.clone().cancelled_owned());
    let serving = tokio::spawn(async move {
        if let Err(error) = served.await {
            warn!(listener = name, %error, "calls to this listener are no longer answered: restart the replica");
        }
    });
    (serving, accepting)
}

impl RunningServer {
    /// The interface to the replica.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// This member.
    #[must_use]
    pub fn id(&self) -> MemberId {
        self.handle.id()
    }

    /// The certificates in use.
    #[must_use]
    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// Waits until the replica has stopped by itself (because of a full disk, a damaged state, or its removal), and returns the reason.
    pub async fn exited(&self) -> ReplicaExit {
        let mut exit = self.exit.clone();
        match exit.wait_for(Option::is_some).await {
            Ok(exit) => exit.clone().expect("the value was waited for"),
            Err(_) => ReplicaExit::Stopped,
        }
    }

    /// Transfers leadership, waits for calls in progress, and stops. [`TRANSFER_TIMEOUT`] and [`DRAIN_TIMEOUT`] limit the time.
    pub async fn shutdown(self) -> ReplicaExit {
        info!("replica is stopping");
        let Self { handle, exit, tasks, .. } = self;
        tasks.stopping.cancel();
        transfer_leadership(&handle).await;
        tasks.close_client.cancel();
        if tokio::time::timeout(DRAIN_TIMEOUT, tasks.client).await.is_err() {
            warn!(timeout_s = DRAIN_TIMEOUT.as_secs(), "calls did not end in time; their connections are closed");
        }
        // The driver may have stopped already.
        let _ = handle.inner.driver.send(ToDriver::Stop);
        let joined = tokio::task::spawn_blocking(move || tasks.driver.join()).await;
        tasks.stop.cancel();
        for task in tasks.others {
            task.abort();
        }
        wait_for_sockets(tasks.accepting).await;
        finish_audit(tasks.audit).await;
        if !matches!(joined, Ok(Ok(()))) {
            return ReplicaExit::Failed("the driver thread has panicked".to_owned());
        }
        let exit = exit.borrow().clone();
        exit.unwrap_or(ReplicaExit::Stopped)
    }

    /// Stops at once like a crash, without a transfer of leadership. For tests.
    pub async fn kill(self) {
        let Self { handle, tasks, .. } = self;
        tasks.stopping.cancel();
        tasks.close_client.cancel();
        tasks.stop.cancel();
        tasks.client.abort();
        for task in tasks.others {
            task.abort();
        }
        let _ = handle.inner.driver.send(ToDriver::Stop);
        let _ = tokio::task::spawn_blocking(move || tasks.driver.join()).await;
        wait_for_sockets(tasks.accepting).await;
        finish_audit(tasks.audit).await;
    }
}

/// Waits until the last lines of the audit log are written.
async fn finish_audit((log, thread): (AuditLog, std::thread::JoinHandle<()>)) {
    let finished = tokio::task::spawn_blocking(move || {
        log.close();
        thread.join()
    });
    if tokio::time::timeout(DRAIN_TIMEOUT, finished).await.is_err() {
        warn!(timeout_s = DRAIN_TIMEOUT.as_secs(), "the last lines of the audit log were not written in time");
    }
}

/// Waits until the listening sockets are closed, so that their addresses can be used again.
async fn wait_for_sockets(accepting: [JoinHandle<()>; 2]) {
    for task in accepting {
        // A panic closes the socket too.
        let _ = task.await;
    }
}

/// Transfers leadership to another voter if this replica leads and there is another voter.
async fn transfer_leadership(handle: &Handle) {
    let mut raft_status = handle.raft_status();
    let leads_others = {
        let raft_status = raft_status.borrow();
        raft_status.leading && raft_status.membership.voters.len() > 1
    };
    if !leads_others {
        return;
    }
    let transferred = async {
        if let Err(error) = handle.transfer(None).await {
            warn!(%error, "failed to transfer leadership; the other replicas will elect a leader");
            return;
        }
        // Waiting fails only if the driver has stopped.
        let _ = raft_status.wait_for(|raft_status| !raft_status.leading && raft_status.leader.is_some()).await;
    };
    if tokio::time::timeout(TRANSFER_TIMEOUT, transferred).await.is_err() {
        warn!(
            timeout_s = TRANSFER_TIMEOUT.as_secs(),
            "the transfer of leadership did not end in time; the other replicas will elect a leader"
        );
    }
}
