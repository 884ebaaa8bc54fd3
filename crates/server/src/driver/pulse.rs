//! Repeats the last heartbeats while the driver works on one long step, such as the first entry of a large roll-out.
//!
//! Without heartbeats, the followers would elect another leader, which has the same work to do. Without their answers, a leader would step
//! down. Raft allows a network to deliver any message twice, so a repeated heartbeat changes nothing else.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::config::{HEARTBEAT_TICKS, TICK_MS};

const INTERVAL: Duration = Duration::from_millis(TICK_MS * HEARTBEAT_TICKS as u64);
/// A driver that is silent for longer may hang, and its replica must no longer lead.
const MAX_REPEATS: u32 = 100;

/// Dropping this value ends the repeats.
#[derive(Debug)]
pub(super) struct Pulse(Arc<AtomicBool>);

impl Pulse {
    /// Calls `repeat` on the present runtime for each heartbeat that the driver misses.
    pub(super) fn start(repeat: impl Fn() + Send + 'static) -> Self {
        let has_beaten = Arc::new(AtomicBool::new(true));
        tokio::spawn(follow(Arc::downgrade(&has_beaten), repeat));
        Self(has_beaten)
    }

    /// The driver calls this after each round, and so at least once in a tick.
    pub(super) fn beat(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

async fn follow(has_beaten: Weak<AtomicBool>, repeat: impl Fn()) {
    let mut missed = 0_u32;
    while let Some(has_beaten) = has_beaten.upgrade().map(|flag| flag.swap(false, Ordering::Relaxed)) {
        missed = if has_beaten { 0 } else { missed.saturating_add(1) };
        if (1..=MAX_REPEATS).contains(&missed) {
            repeat();
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn heartbeats_are_repeated_only_while_the_driver_is_busy_and_not_for_ever() {
        let repeats = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&repeats);
        let pulse = Pulse::start(move || _ = counted.fetch_add(1, Ordering::Relaxed));
        for stalls in 0..2 {
            for _ in 0..20 {
                pulse.beat();
                tokio::time::sleep(Duration::from_millis(TICK_MS)).await;
            }
            assert_eq!(repeats.load(Ordering::Relaxed), stalls * MAX_REPEATS);
            tokio::time::sleep(INTERVAL * MAX_REPEATS * 2).await;
        }
        assert_eq!(repeats.load(Ordering::Relaxed), 2 * MAX_REPEATS);
    }
}
