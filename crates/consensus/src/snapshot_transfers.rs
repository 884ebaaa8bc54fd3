//! Snapshots in progress: taken by this replica, fetched from the leader, and offered to peers.
//!
//! Raft's snapshot message is only an offer: it describes the snapshot, and the driver fetches the bytes separately. The message is passed
//! to raft-rs only after the bytes are on disk, so raft-rs never waits for a snapshot that cannot be fetched.

use std::collections::BTreeMap;

use raft::eraftpb::Message;
use roadstead_core::state::State;

use crate::interface::Monotonic;
use crate::member::MemberId;
use crate::messages::SnapshotInfo;

/// Milliseconds after which an offer counts as lost if the peer has not reported that it is fetching.
pub(crate) const OFFER_TIMEOUT_MS: u64 = 5_000;
/// Milliseconds between two reports that this replica is still fetching.
const REPORT_EVERY_MS: u64 = 1_000;
/// Maximum memory for log entries that are kept although the newest snapshot contains them, in bytes.
pub(crate) const KEPT_BYTES: u64 = 64 << 20;

/// A snapshot that the driver is fetching.
#[derive(Debug)]
struct Fetching {
    info: SnapshotInfo,
    /// The leader's message that offers the snapshot. This message is passed to raft-rs after the snapshot was fetched.
    message: Message,
}

/// A fetched snapshot that raft-rs has not yet installed.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) info: SnapshotInfo,
    pub(crate) state: Box<State>,
}

/// A peer that was offered a snapshot.
#[derive(Debug)]
struct OfferedTo {
    /// When the peer last reported that it is fetching, or when it got the offer.
    since: Monotonic,
    /// Whether the peer has answered the offer.
    answered: bool,
}

/// How to react to an offer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Offer {
    /// Fetch the snapshot.
    Fetch,
    /// The snapshot is already fetched: pass the offer to raft-rs.
    Fetched,
    /// This snapshot or another snapshot is being fetched.
    Busy,
}

/// All snapshots in progress.
#[derive(Debug, Default)]
pub(crate) struct SnapshotTransfers {
    /// The snapshot of this replica's state that the driver is writing.
    pub(crate) taking: Option<SnapshotInfo>,
    /// Size of the entries that were applied since the newest snapshot, in bytes.
    pub(crate) bytes_since: u64,
    /// Number of objects that these entries have changed.
    pub(crate) changes_since: u64,
    fetching: Option<Fetching>,
    fetched: Option<Fetched>,
    offered: BTreeMap<MemberId, OfferedTo>,
    /// When this replica last reported that it is fetching.
    reported: Monotonic,
}

impl SnapshotTransfers {
    /// Records that a peer offers a snapshot. Returns how to react.
    pub(crate) fn receive_offer(&mut self, info: SnapshotInfo, message: &Message) -> Offer {
        if self.fetched.as_ref().is_some_and(|fetched| fetched.info == info) {
            return Offer::Fetched;
        }
        if let Some(fetching) = &mut self.fetching {
            if fetching.info == info {
                fetching.message = message.clone();
            }
            return Offer::Busy;
        }
        self.fetching = Some(Fetching { info, message: message.clone() });
        Offer::Fetch
    }

    /// Records that the driver has fetched a snapshot. Returns the snapshot's offer, which the caller must pass to raft-rs.
    ///
    /// # Errors
    /// A message if this snapshot was not requested, or differs from its offer.
    pub(crate) fn fetched(&mut self, info: SnapshotInfo, state: Box<State>) -> Result<Message, String> {
        let fetching = self.fetching.take_if(|fetching| (fetching.info.term, fetching.info.index) == (info.term, info.index));
        let fetching = fetching.ok_or_else(|| format!("snapshot {} of term {} was fetched without a request", info.index, info.term))?;
        let revision = state.revision();
        if fetching.info != info || revision.index != info.index {
            return Err(format!("snapshot {} of term {} differs from its offer: its state ends at {revision}", info.index, info.term));
        }
        self.fetched = Some(Fetched { info, state });
        Ok(fetching.message)
    }

    /// Records that the driver could not fetch a snapshot. Returns whether this snapshot was requested.
    pub(crate) fn fetch_failed(&mut self, term: u64, index: u64) -> bool {
        self.fetching.take_if(|fetching| (fetching.info.term, fetching.info.index) == (term, index)).is_some()
    }

    /// Removes and returns a fetched snapshot, which raft-rs installs now.
    pub(crate) fn take_fetched(&mut self, term: u64, index: u64) -> Option<Fetched> {
        self.fetched.take_if(|fetched| (fetched.info.term, fetched.info.index) == (term, index))
    }

    /// Records that the entries up to `index` are applied. Drops a fetched snapshot that ends at or before `index`.
    pub(crate) fn applied(&mut self, index: u64) {
        self.fetched.take_if(|fetched| fetched.info.index <= index);
    }

    /// Records that this replica has offered a snapshot to a peer.
    pub(crate) fn offered(&mut self, to: MemberId, now: Monotonic) {
        self.offered.insert(to, OfferedTo { since: now, answered: false });
    }

    /// Records that a peer is fetching or installing the offered snapshot.
    pub(crate) fn peer_is_fetching(&mut self, peer: MemberId, now: Monotonic) {
        if let Some(offered) = self.offered.get_mut(&peer) {
            *offered = OfferedTo { since: now, answered: true };
        }
    }

    /// Whether a peer was offered a snapshot and has not answered since.
    pub(crate) fn is_unanswered(&self, peer: MemberId) -> bool {
        self.offered.get(&peer).is_some_and(|offered| !offered.answered)
    }

    /// Whether this replica is fetching a snapshot and should report this to the leader now. The result `true` also starts the interval
    /// until the next report.
    pub(crate) fn fetch_report_is_due(&mut self, now: Monotonic) -> bool {
        let due = self.fetching.is_some() && self.reported.0 + REPORT_EVERY_MS <= now.0;
        if due {
            self.reported = now;
        }
        due
    }

    /// Drops the offer to a peer, because the transfer has ended, successfully or not.
    pub(crate) fn forget_peer(&mut self, to: MemberId) {
        self.offered.remove(&to);
    }

    /// Removes and returns the peers whose offers have timed out.
    pub(crate) fn take_silent_peers(&mut self, now: Monotonic) -> Vec<MemberId> {
        self.offered.extract_if(.., |_, offered| offered.since.0 + OFFER_TIMEOUT_MS <= now.0).map(|(to, _)| to).collect()
    }

    /// Drops all offers, because this replica no longer leads.
    pub(crate) fn forget_all_peers(&mut self) {
        self.offered.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(index: u64) -> SnapshotInfo {
        SnapshotInfo { term: 2, index, ..SnapshotInfo::default() }
    }

    #[test]
    fn one_snapshot_is_fetched_at_a_time() {
        let mut snapshots = SnapshotTransfers::default();
        assert_eq!(snapshots.receive_offer(info(5), &Message::default()), Offer::Fetch);
        assert_eq!(snapshots.receive_offer(info(5), &Message::default()), Offer::Busy);
        assert_eq!(snapshots.receive_offer(info(9), &Message::default()), Offer::Busy);
        snapshots.fetch_failed(2, 5);
        assert_eq!(snapshots.receive_offer(info(9), &Message::default()), Offer::Fetch);
    }

    #[test]
    fn an_offer_to_a_silent_peer_times_out_once() {
        let mut snapshots = SnapshotTransfers::default();
        let peer = MemberId(2);
        snapshots.offered(peer, Monotonic(0));
        snapshots.peer_is_fetching(peer, Monotonic(1_000));
        assert!(snapshots.take_silent_peers(Monotonic(OFFER_TIMEOUT_MS)).is_empty());
        assert_eq!(snapshots.take_silent_peers(Monotonic(1_000 + OFFER_TIMEOUT_MS)), [peer]);
        assert!(snapshots.take_silent_peers(Monotonic(9_000 + OFFER_TIMEOUT_MS)).is_empty());
    }
}
