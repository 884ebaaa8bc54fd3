//! The configuration of a replica, Raft's heartbeat and election times, and the defaults in [`Tuning`], such as the snapshot interval.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use roadstead_core::model::{FeatureLevel, SUPPORTED_LEVEL};

use crate::issuer::IssuerFiles;
use crate::tls::TlsFiles;

/// The length of a Raft tick in milliseconds. On a busy machine, a thread may run about five ticks late.
pub const TICK_MS: u64 = 10;
/// The number of ticks between two heartbeats (30 ms). A replica starts an election only after at least four missed heartbeats.
pub const HEARTBEAT_TICKS: usize = 3;
/// The shortest election time-out in ticks. Each replica draws a new random time-out of 130 to 260 ms for each election, so that two replicas rarely
/// start an election at the same time. A new leader is elected within the target of 500 ms, including pre-vote and vote.
pub const ELECTION_TICKS: usize = 13;

/// An address to listen on, or a socket that is bound already (for tests and `roadstead dev`).
#[derive(Debug)]
pub enum Listen {
    /// An address to bind; port 0 selects a free port.
    Address(SocketAddr),
    /// A bound socket.
    Bound(TcpListener),
}

/// The configuration of a replica. [`crate::lifecycle::init`] or [`crate::lifecycle::join`] must have created the data folder.
#[derive(Debug)]
pub struct ServerConfig {
    /// The data folder.
    pub data: PathBuf,
    /// The files with certificate, key and trusted authorities.
    pub tls: TlsFiles,
    /// The listener for clients.
    pub client: Listen,
    /// The listener for other replicas.
    pub peer: Listen,
    /// The plain HTTP listener for /metrics, /healthz and /readyz, if any.
    pub probes: Option<Listen>,
    /// The issuer of agents' certificates. Without an issuer, every client and agent needs a certificate to connect.
    pub issuer: Option<IssuerFiles>,
    pub tuning: Tuning,
}

/// Settings whose defaults suit production. Tests change them, and flags set some.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// The highest feature level to support.
    pub supported_level: FeatureLevel,
    /// The number of log entries after which a snapshot is written.
    pub snapshot_every_entries: u64,
    /// The size of the log in bytes after which a snapshot is written.
    pub snapshot_every_bytes: u64,
    /// How often certificate files are checked for changes.
    pub reload_every: Duration,
    /// The most unanswered requests; further requests are refused.
    pub max_waiting: usize,
    /// The file of the audit log, or `-` for the standard output. `None` means `audit.log` in the data folder.
    pub audit_log: Option<PathBuf>,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            supported_level: SUPPORTED_LEVEL,
            // A restart replays at most this number of entries, which should take less than 2 s.
            snapshot_every_entries: 100_000,
            snapshot_every_bytes: 256 << 20,
            reload_every: Duration::from_secs(5),
            max_waiting: crate::handle::MAX_WAITING,
            audit_log: None,
        }
    }
}

/// The first port for tests and `roadstead dev`.
const FIRST_TEST_PORT: u32 = 10_000;
/// The number of ports for tests and `roadstead dev`. Linux gives outgoing connections ports from 32,768 on, so such a connection cannot occupy one
/// of these ports.
const TEST_PORTS: u32 = 20_000;

/// A loopback address with a free port. Each call returns another address.
///
/// # Errors
/// If all ports are in use.
pub fn free_loopback_address() -> std::io::Result<SocketAddr> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    for _ in 0..TEST_PORTS {
        // Processes that run at the same time begin with different ports.
        let number = std::process::id().wrapping_mul(211).wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed));
        let port = u16::try_from(FIRST_TEST_PORT + number % TEST_PORTS).map_err(std::io::Error::other)?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if TcpListener::bind(address).is_ok() {
            return Ok(address);
        }
    }
    Err(std::io::ErrorKind::AddrInUse.into())
}
