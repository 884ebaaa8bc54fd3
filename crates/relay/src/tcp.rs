//! Options of long TCP connections, at both sides and at the relay.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// Time between two probes of an idle connection. The probes also keep the connection open in firewalls and address translators.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// Number of unanswered probes after which the other machine counts as gone.
const PROBES: u32 = 3;

/// Configures a connection to send short messages at once, and to end if the other machine vanishes without closing the connection.
///
/// # Errors
/// The connection has ended.
pub fn configure(tcp: &TcpStream) -> io::Result<()> {
    tcp.set_nodelay(true)?;
    SockRef::from(tcp).set_tcp_keepalive(&TcpKeepalive::new().with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL).with_retries(PROBES))
}
