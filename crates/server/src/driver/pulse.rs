//! Repeats the last heartbeats while the driver works on one long step, such as the first entry of a large roll-out.
//!
//! Without heartbeats, the followers would elect another leader, which has the same work to do. Without their answers, a leader would step
//! down. Raft allows a network to deliver any message twice, so a repeated heartbeat changes nothing else.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::config::{HEARTBEAT_TICKS, TICK_MS};

const INTERVAL: Duration = Duration::from_millis(TICK_MS * HEARTBEAT_TICKS as u64);
/// A driver that is silent for longer may hang, and its replica must no longer lead. Each heartbeat of the driver itself earns one repeat
/// back, so a driver whose rounds are all slow is replaced too.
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
        if has_beaten {
            missed = missed.saturating_sub(1);
        } else if missed < MAX_REPEATS {
            missed += 1;
            repeat();
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    fn counted() -> (Pulse, impl Fn() -> u32) {
        let repeats = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&repeats);
        (Pulse::start(move || _ = counted.fetch_add(1, Ordering::Relaxed)), move || repeats.load(Ordering::Relaxed))
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_are_repeated_only_while_the_driver_is_busy_and_not_for_ever() {
        let (pulse, repeats) = counted();
        for stalls in 0..2 {
            for _ in 0..4 * MAX_REPEATS {
                pulse.beat();
                tokio::time::sleep(INTERVAL / 2).await;
            }
            assert_eq!(repeats(), stalls * MAX_REPEATS);
            tokio::time::sleep(INTERVAL * MAX_REPEATS * 2).await;
        }
        assert_eq!(repeats(), 2 * MAX_REPEATS);
    }

    #[tokio::test(start_paused = true)]
    async fn a_driver_whose_rounds_are_all_slow_runs_out_of_repeats() {
        let ((pulse, repeats), rounds) = (counted(), 10);
        for _ in 0..rounds {
            pulse.beat();
            tokio::time::sleep(INTERVAL * MAX_REPEATS / 2).await;
        }
        assert!((MAX_REPEATS..MAX_REPEATS + rounds).contains(&repeats()), "{}", repeats());
    }
}
