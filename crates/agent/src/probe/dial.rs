//! Runs in the dialer's pod: connects to the listener's three ports until the result is certain.

use std::net::IpAddr;
use std::time::Duration;

use roadstead_core::model::NetworkPolicies;
use tokio::net::TcpStream;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::judge::{Judge, Reached};
use super::ports::{NO_EGRESS_PORT, NO_INGRESS_PORT, OPEN_PORT};

/// Timeout of a connection attempt. Most networks drop denied packets, so that the attempt gets no answer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time from the start of one round to the start of the next.
const ROUND_EVERY: Duration = Duration::from_secs(2);

/// Finds out which connections to a listener are denied. Takes at most 90 seconds.
pub async fn dial(listener: IpAddr) -> NetworkPolicies {
    let mut judge = Judge::default();
    let mut rounds = interval(ROUND_EVERY);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let reach = |port| reaches(listener, port);
        let (open, no_ingress, no_egress) = tokio::join!(reach(OPEN_PORT), reach(NO_INGRESS_PORT), reach(NO_EGRESS_PORT));
        if let Some(verdict) = judge.round(Reached { open, no_ingress, no_egress }) {
            return verdict;
        }
    }
}

async fn reaches(listener: IpAddr, port: u16) -> bool {
    matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect((listener, port))).await, Ok(Ok(_)))
}
