//! A rate limit that all connections of a round share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Maximum burst after a pause, as the time that sending the burst takes at the configured rate.
const BURST: Duration = Duration::from_millis(50);

/// The maximum number of bytes per second that a source sends. The limit can change while a round runs.
#[derive(Clone, Debug)]
pub struct RateLimit(pub(crate) Arc<Pace>);

impl RateLimit {
    /// Changes the limit. `None` means no limit.
    pub fn set(&self, bytes_per_second: Option<u64>) {
        self.0.bytes_per_second.store(bytes_per_second.unwrap_or(0), Ordering::Relaxed);
    }
}

#[derive(Debug)]
pub(crate) struct Pace {
    /// 0 means no limit.
    bytes_per_second: AtomicU64,
    /// When all data that was reserved so far will have been sent, at the configured rate.
    free_at: Mutex<Instant>,
}

impl Pace {
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second: AtomicU64::new(bytes_per_second.unwrap_or(0)), free_at: Mutex::new(Instant::now()) }
    }

    /// Blocks the thread until this number of bytes can be sent without exceeding the rate.
    pub(crate) fn wait(&self, bytes: usize) {
        let now = Instant::now();
        let wait = self.reserve(bytes, now);
        if !wait.is_zero() {
            std::thread::sleep(wait);
        }
    }

    fn reserve(&self, bytes: usize, now: Instant) -> Duration {
        let bytes_per_second = self.bytes_per_second.load(Ordering::Relaxed);
        if bytes_per_second == 0 {
            return Duration::ZERO;
        }
        let mut free_at = self.free_at.lock().expect("never poisoned");
        let start = now.checked_sub(BURST).map_or(*free_at, |earliest| free_at.max(earliest));
        let nanoseconds = bytes as u128 * 1_000_000_000 / u128::from(bytes_per_second);
        *free_at = start + Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX));
        free_at.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_wait_for_their_turn() {
        let now = Instant::now() + Duration::from_secs(10);
        let pace = Pace::new(Some(1_000_000));
        assert_eq!(pace.reserve(50_000, now), Duration::ZERO);
        assert_eq!(pace.reserve(100_000, now), Duration::from_millis(100));
        assert_eq!(pace.reserve(100_000, now), Duration::from_millis(200));
        assert_eq!(pace.reserve(1_000, now + Duration::from_secs(1)), Duration::ZERO);
        let limit = RateLimit(Arc::new(pace));
        limit.set(None);
        assert_eq!(limit.0.reserve(usize::MAX, now), Duration::ZERO);
    }

    #[test]
    fn a_limit_holds_from_the_first_packet_however_long_the_source_was_idle_or_unlimited() {
        let limit = RateLimit(Arc::new(Pace::new(None)));
        let now = Instant::now() + Duration::from_secs(3600);
        limit.0.reserve(1 << 30, now);
        limit.set(Some(1_000_000));
        assert_eq!(limit.0.reserve(1_000_000, now) + BURST, Duration::from_secs(1));
    }
}
