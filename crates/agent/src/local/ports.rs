//! Chooses ports for processes.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use rand::RngExt;

/// Below the ports that Linux gives to connections, and to programs that ask for any port. Such a program could take a port before its
/// process has started, and would get the tenant's requests.
const PORTS: Range<u16> = 20_000..32_768;

/// A free port on loopback. Ports are used in turn, so that processes that start at the same time get different ports.
pub(super) fn free_port() -> io::Result<u16> {
    // Another `roadstead dev` begins elsewhere.
    static TURN: LazyLock<AtomicUsize> = LazyLock::new(|| rand::rng().random_range(0..PORTS.len()).into());
    let mut ports = PORTS.map(|_| PORTS.start + (TURN.fetch_add(1, Ordering::Relaxed) % PORTS.len()) as u16);
    ports.find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()).ok_or_else(|| io::Error::other("no port is free"))
}
