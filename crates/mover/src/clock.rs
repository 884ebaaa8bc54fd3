//! Decides which files may have changed although their change time is the same.
//!
//! The first write through `mmap` to a clean page updates the file's change time. Further writes to this page do not update it until the
//! page was written to disk. Therefore each round begins with `syncfs`. A file that changed after the start of a round is read again in the
//! next round, because the file may have changed again without a new change time.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Safety margin for local file systems. Change times lag behind the clock by up to one timer tick: 10 ms on kernels with 100 ticks per
/// second.
const LAG_NS: i64 = 20_000_000;
/// Safety margin for file systems whose times come from another machine's clock.
const REMOTE_LAG_NS: i64 = 60_000_000_000;

/// Types of file systems, as `statfs` reports them.
const BCACHEFS: u64 = 0xCA45_1A4E;
pub(crate) const FUSE: u64 = 0x6573_5546;

/// Where a file system's times come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileTimes {
    /// This machine's clock.
    Local,
    /// A server's clock.
    Remote,
    /// Writes through `mmap` may never update the change time.
    Unreliable,
}

impl FileTimes {
    /// Determines the source of file times from the file system type that `statfs` reports.
    pub(crate) fn of(file_system: u64) -> Self {
        const TMPFS: u64 = 0x0102_1994;
        const RAMFS: u64 = 0x8584_58F6;
        const HUGETLBFS: u64 = 0x9584_58F6;
        // An overlay hides whether its upper layer is a tmpfs, and a volatile overlay ignores `syncfs`.
        const OVERLAY: u64 = 0x794C_7630;
        const LOCAL: [u64; 6] = [
            0xEF53,      // ext2, ext3, ext4
            0x5846_5342, // xfs
            0x9123_683E, // btrfs
            0xF2F5_2010, // f2fs
            0x2FC1_2FC1, // zfs
            BCACHEFS,
        ];
        match file_system {
            TMPFS | RAMFS | HUGETLBFS | OVERLAY => Self::Unreliable,
            known if LOCAL.contains(&known) => Self::Local,
            _ => Self::Remote,
        }
    }
}

/// Whether device and inode number identify a file on a file system of this type. Subvolumes of bcachefs share both numbers, and file
/// servers can export such storage.
pub(crate) fn has_unique_inodes(file_system: u64) -> bool {
    FileTimes::of(file_system) != FileTimes::Remote && file_system != BCACHEFS
}

/// Records when a round began, and by how much the system clock was set back since then.
#[derive(Debug)]
pub(crate) struct RoundClock {
    start: Instant,
    start_ns: i64,
    /// The furthest that the system clock has been set back since the round began, in nanoseconds.
    set_back_ns: i64,
}

impl RoundClock {
    pub(crate) fn start() -> Self {
        Self { start: Instant::now(), start_ns: now_ns(), set_back_ns: 0 }
    }

    /// Compares the system clock with the monotonic clock, to detect whether the system clock was set back.
    pub(crate) fn observe(&mut self) {
        self.observe_at(i64::try_from(self.start.elapsed().as_nanos()).unwrap_or(i64::MAX), now_ns());
    }

    fn observe_at(&mut self, elapsed_ns: i64, now_ns: i64) {
        self.set_back_ns = self.set_back_ns.max(self.start_ns.saturating_add(elapsed_ns).saturating_sub(now_ns));
    }

    /// Files that changed at this time or later must be read again in the next round.
    pub(crate) fn settled_ns(&self, times: FileTimes) -> i64 {
        let lag = match times {
            FileTimes::Local => LAG_NS,
            FileTimes::Remote => REMOTE_LAG_NS,
            FileTimes::Unreliable => return i64::MIN,
        };
        self.start_ns.saturating_sub(lag).saturating_sub(self.set_back_ns)
    }
}

/// Whether a file's last change was certainly before `settled_ns`. Some file systems round times down to one or two whole seconds.
pub(crate) fn is_settled(changed_ns: i64, settled_ns: i64) -> bool {
    const SECOND_NS: i64 = 1_000_000_000;
    let rounding_ns = if changed_ns % SECOND_NS == 0 { 2 * SECOND_NS } else { 0 };
    changed_ns.saturating_add(rounding_ns) < settled_ns
}

fn now_ns() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_set_back_moves_the_limit_back() {
        let mut clock = RoundClock { start: Instant::now(), start_ns: 1_000_000_000_000, set_back_ns: 0 };
        let before = clock.settled_ns(FileTimes::Local);
        clock.observe_at(1_000, 1_000_000_001_000);
        assert_eq!(clock.settled_ns(FileTimes::Local), before);
        clock.observe_at(2_000, 999_000_002_000);
        clock.observe_at(3_000, 1_000_000_003_000);
        assert_eq!(clock.settled_ns(FileTimes::Local), before - 1_000_000_000);
    }

    #[test]
    fn a_time_in_whole_seconds_settles_later() {
        assert!(is_settled(10_000_000_001, 10_500_000_000));
        assert!(!is_settled(10_000_000_000, 10_500_000_000));
        assert!(is_settled(10_000_000_000, 12_500_000_000));
    }

    #[test]
    fn a_write_during_the_round_is_not_settled_if_the_file_servers_clock_is_skewed() {
        const NFS: u64 = 0x6969;
        let clock = RoundClock::start();
        for skew_s in [-59, 0, 3_600] {
            assert!(!is_settled(clock.start_ns + skew_s * 1_000_000_000, clock.settled_ns(FileTimes::of(NFS))), "{skew_s}");
        }
    }

    #[test]
    fn tmpfs_is_never_settled() {
        assert_eq!(RoundClock::start().settled_ns(FileTimes::of(0x0102_1994)), i64::MIN);
    }
}
