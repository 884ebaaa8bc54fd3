//! The requests that wait at a gate: their limits, and when each one is released.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The pause between two released requests. An application that has just started must not get all of them at once: some web servers
/// let only five connections wait, and the kernel may reset further ones.
const RELEASE_STEP: Duration = Duration::from_millis(20);
/// Many requests are released faster, so that the last one leaves within this time.
const RELEASE_WITHIN: Duration = Duration::from_secs(1);

/// What one gate holds at most. A request beyond a limit is answered with 503 and `Retry-After`, and never reaches the backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Number of held requests.
    pub requests: usize,
    /// Memory of all held requests: their heads, and the buffers that their bodies may fill.
    pub bytes: usize,
    /// How long a request is held. The time-out of an entry in front of the gate must be longer.
    pub time: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self { requests: 10_000, bytes: 128 << 20, time: Duration::from_secs(60) }
    }
}

/// Identifies a held request. Earlier requests have lower tickets.
pub(crate) type Ticket = u64;

#[derive(Debug, Default)]
pub(crate) struct Held {
    /// The memory of each request.
    sizes: BTreeMap<Ticket, usize>,
    bytes: usize,
    next: Ticket,
}

impl Held {
    pub(crate) fn len(&self) -> usize {
        self.sizes.len()
    }

    /// Returns `None` if the request would exceed a limit.
    pub(crate) fn add(&mut self, bytes: usize, limits: Limits) -> Option<Ticket> {
        (self.len() < limits.requests && self.bytes + bytes <= limits.bytes).then(|| {
            self.next += 1;
            self.bytes += bytes;
            self.sizes.insert(self.next, bytes);
            self.next
        })
    }

    pub(crate) fn remove(&mut self, ticket: Ticket) {
        self.bytes -= self.sizes.remove(&ticket).unwrap_or(0);
    }

    /// Plans the release of all requests that are held now.
    pub(crate) fn release(&self, begins: Instant) -> Release {
        let first = self.sizes.first_key_value().map_or(self.next, |(ticket, _)| *ticket);
        let takes = RELEASE_STEP.saturating_mul(u32::try_from(self.len()).unwrap_or(u32::MAX)).min(RELEASE_WITHIN);
        Release { begins, first, step: takes / u32::try_from(self.next - first + 1).unwrap_or(u32::MAX) }
    }
}

/// When held requests leave: oldest first, at equal intervals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Release {
    begins: Instant,
    first: Ticket,
    step: Duration,
}

impl Release {
    pub(crate) fn turn_of(self, ticket: Ticket) -> Instant {
        self.begins + self.step * u32::try_from(ticket.saturating_sub(self.first)).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_leave_oldest_first_and_not_at_once_however_many_they_are() {
        for (count, last) in [(1, Duration::ZERO), (11, RELEASE_STEP * 10), (10_000, RELEASE_WITHIN / 10_000 * 9_999)] {
            let (mut held, now) = (Held::default(), Instant::now());
            let gone = held.add(1, Limits::default()).unwrap();
            held.remove(gone);
            let tickets: Vec<Ticket> = (0..count).map(|_| held.add(1, Limits::default()).unwrap()).collect();
            let turns: Vec<Duration> = tickets.iter().map(|ticket| held.release(now).turn_of(*ticket) - now).collect();
            assert!(turns.is_sorted_by(|earlier, later| earlier < later), "{count}");
            assert_eq!((turns[0], turns[count - 1]), (Duration::ZERO, last));
        }
    }
}
