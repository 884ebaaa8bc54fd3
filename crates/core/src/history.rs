//! The history of a tenant: its last events, with time and principal.
//!
//! The history is stored as encoded bytes to save memory, because a fleet may have a million tenants.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::codec;
use crate::id::{ClusterId, Name, Revision, ShardId};
use crate::migration::AbortCause;
use crate::notice::{Notice, NoticeKind};
use crate::observed::{Trouble, TroubleKind};
use crate::request::Principal;
use crate::spec_change::SpecChange;
use crate::time::Timestamp;

/// The maximum number of events that are stored for a tenant.
pub const MAX_EVENTS_PER_TENANT: usize = 32;
/// The maximum number of recurring events in a history, so that a pod in a crash loop does not displace the change that caused the loop.
pub const MAX_RECURRING_EVENTS: usize = 16;

/// An event in the history of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantEvent {
    /// Replicated time of the log entry.
    pub time: Timestamp,
    /// Revision of the log entry.
    pub revision: Revision,
    /// The caller that requested the change.
    pub principal: Principal,
    /// What happened.
    pub kind: EventKind,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// The tenant was placed.
    Placed {
        /// Cluster.
        cluster: ClusterId,
        /// Shard of the cluster.
        shard: ShardId,
    },
    /// The tenant was created and is pending.
    Pending,
    /// The agent reported that the tenant runs.
    Running,
    /// The tenant's spec was replaced. Newer feature levels record [`Self::SpecChanged`] instead.
    Updated,
    /// The tenant's deletion was requested.
    Released {
        /// Whether the volumes are deleted without retention.
        purge: bool,
    },
    /// The tenant is deleted and stopped, and its volumes are kept.
    Retained {
        /// When the retention ends.
        until: Timestamp,
    },
    /// The tenant was undeleted.
    Undeleted,
    /// The tenant already existed in this cluster. An operator added it to the fleet, or the cluster's agent reported it after a restore.
    Adopted {
        /// Cluster.
        cluster: ClusterId,
        /// Shard of the cluster.
        shard: ShardId,
    },
    /// The tenant's cluster was removed with `forget`. Newer feature levels record [`Self::ClusterForgotten`] instead.
    Forgotten {
        /// Cluster.
        cluster: ClusterId,
    },
    /// The tenant became misplaced, or its constraints hold again. Requires [`crate::command::FeatureLevel::MISPLACED_EVENTS`].
    Misplaced {
        /// Whether the tenant is misplaced now.
        misplaced: bool,
    },
    /// An operator approved the tenant's removal. Requires [`crate::command::FeatureLevel::REMOVAL_APPROVALS`].
    RemovalAllowed {
        /// When the approval ends.
        until: Timestamp,
    },
    /// The tenant began to move to another cluster. This variant and the following variants require [`crate::command::FeatureLevel::MIGRATION`].
    MoveStarted {
        /// The source cluster.
        from: ClusterId,
        /// The target cluster.
        to: ClusterId,
    },
    /// The copy of the tenant's volumes was verified, and the tenant now belongs to the target cluster.
    Switched {
        /// The source cluster.
        from: ClusterId,
        /// The target cluster.
        to: ClusterId,
    },
    /// The migration was aborted, and the tenant runs in the source cluster.
    RolledBack {
        /// The source cluster, in which the tenant stays.
        from: ClusterId,
        /// The target cluster of the aborted migration.
        to: ClusterId,
        /// Why the migration was aborted.
        cause: AbortCause,
    },
    /// The migration ended, and the tenant has a place in only one cluster again.
    MoveEnded {
        /// The tenant's cluster.
        cluster: ClusterId,
    },
    /// The tenant's move was requested and waits in the queue.
    MoveQueued,
    /// The tenant's move was taken out of the queue.
    MoveCancelled,
    /// The agent of the tenant's cluster reported a notice.
    Notice(Notice),
    /// The tenant's spec was replaced. This variant and the following variants require [`crate::command::FeatureLevel::DETAILED_EVENTS`].
    SpecChanged(Vec<SpecChange>),
    /// The agent reported a trouble, and the tenant had no trouble of this kind.
    TroubleBegan {
        /// Kind.
        kind: TroubleKind,
        /// The first message about the trouble.
        why: String,
    },
    /// The agent no longer reports a trouble. Contains the last message, which often names the cause better than the first message.
    TroubleEnded(Trouble),
    /// The tenant's cluster was removed with `forget`.
    ClusterForgotten {
        /// Cluster.
        cluster: ClusterId,
        /// The name of the cluster, which the state no longer contains.
        name: Name,
    },
    /// A caller set the secret with this name. Requires [`crate::command::FeatureLevel::TENANT_SECRETS`].
    SecretSet(Name),
    /// A caller deleted the secret with this name. Requires [`crate::command::FeatureLevel::TENANT_SECRETS`].
    SecretDeleted(Name),
    /// The tenant's migration carries out a move of a plan. This variant and the next require [`crate::command::FeatureLevel::PLANS`].
    MovePlanned {
        /// Name of the plan.
        plan: Name,
        /// Why the plan moves the tenant.
        why: String,
    },
    /// The tenant's cluster will be upgraded while the tenant runs there.
    UpgradeAnnounced {
        /// Cluster.
        cluster: ClusterId,
        /// The wanted version of Kubernetes.
        version: String,
    },
    /// The copy to which the tenant was switched differs from the original. Requires [`crate::command::FeatureLevel::MOVER_FINDINGS`].
    CopyDiffers {
        /// The cluster that has the original.
        from: ClusterId,
        /// The cluster that has the copy.
        to: ClusterId,
        /// What the movers have reported.
        differences: Vec<String>,
    },
    /// Something happened to an old copy. Requires [`crate::command::FeatureLevel::OLD_COPIES`].
    OldCopy {
        /// The cluster of the copy.
        cluster: ClusterId,
        /// What happened.
        event: crate::migration::OldCopyEvent,
    },
}

impl EventKind {
    /// Whether a cluster can cause this event again and again without any request.
    fn is_recurring(&self) -> bool {
        matches!(self, Self::TroubleBegan { .. } | Self::TroubleEnded(_) | Self::Notice(Notice { kind: NoticeKind::Repaired, .. }))
    }
}

/// The number that the state assigns to a principal. Events store this number instead of the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct PrincipalNumber(pub(crate) u32);

/// The stored form of a [`TenantEvent`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeptEvent {
    pub(crate) time: Timestamp,
    pub(crate) revision: Revision,
    pub(crate) principal: PrincipalNumber,
    pub(crate) kind: EventKind,
}

/// The encoded events of one tenant, oldest first: `dropped: u8, count: u8, events`. `dropped` is 1 if older events were dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History(Option<Arc<[u8]>>);

const HEADER: usize = 2;

impl History {
    /// Whether these bytes are an encoded history.
    pub(crate) fn is_valid(bytes: &[u8]) -> bool {
        walk(bytes, |_| ()).is_some()
    }

    /// A history from its encoded bytes; `None` if they are invalid.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::is_valid(bytes).then(|| Self((!bytes.is_empty()).then(|| bytes.into())))
    }

    /// The encoded bytes.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Adds an event. If the history already has [`MAX_EVENTS_PER_TENANT`] events, the oldest event is dropped.
    pub(crate) fn push(&mut self, event: &KeptEvent) {
        if event.kind.is_recurring() {
            self.make_room_for_recurring();
        }
        let old = self.as_bytes();
        let (dropped, count, events) = match old {
            [dropped, count, events @ ..] => (*dropped, *count, events),
            _ => (0, 0, [].as_slice()),
        };
        let full = usize::from(count) >= MAX_EVENTS_PER_TENANT;
        let kept = if full { codec::read_prefix::<KeptEvent>(events).map_or(events, |(_, rest)| rest) } else { events };
        let mut bytes = Vec::with_capacity(HEADER + kept.len() + 32);
        bytes.extend([dropped | u8::from(full), if full { count } else { count + 1 }]);
        bytes.extend_from_slice(kept);
        codec::write(event, &mut bytes);
        self.0 = Some(bytes.into());
    }

    /// Drops the oldest recurring event if the history has [`MAX_RECURRING_EVENTS`] of them.
    fn make_room_for_recurring(&mut self) {
        let Some((mut events, _)) = self.read() else { return };
        let recurring: Vec<usize> = (0..events.len()).filter(|index| events[*index].kind.is_recurring()).collect();
        if recurring.len() < MAX_RECURRING_EVENTS {
            return;
        }
        events.remove(recurring[0]);
        let mut bytes = vec![1, u8::try_from(events.len()).expect("the count was read from one byte")];
        events.iter().for_each(|event| codec::write(event, &mut bytes));
        self.0 = Some(bytes.into());
    }

    /// The events, oldest first, and whether older events were dropped. `None` if the bytes are invalid.
    pub(crate) fn read(&self) -> Option<(Vec<KeptEvent>, bool)> {
        let mut events = Vec::new();
        let dropped = walk(self.as_bytes(), |event| events.push(event))?;
        Some((events, dropped))
    }
}

/// Calls `each` for every event, oldest first. Returns whether older events were dropped; `None` if the bytes are invalid.
fn walk(bytes: &[u8], mut each: impl FnMut(KeptEvent)) -> Option<bool> {
    let [dropped, count, events @ ..] = bytes else {
        return bytes.is_empty().then_some(false);
    };
    if *dropped > 1 || usize::from(*count) > MAX_EVENTS_PER_TENANT {
        return None;
    }
    let mut rest = events;
    for _ in 0..*count {
        let (event, after) = codec::read_prefix::<KeptEvent>(rest).ok()?;
        each(event);
        rest = after;
    }
    rest.is_empty().then_some(*dropped == 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Incarnation;

    fn event(number: u64) -> KeptEvent {
        let revision = Revision { incarnation: Incarnation(0), index: number };
        KeptEvent { time: Timestamp(number), revision, principal: PrincipalNumber(7), kind: EventKind::Running }
    }

    #[test]
    fn history_keeps_the_newest_events_in_order() {
        let mut history = History::default();
        for number in 0..100 {
            history.push(&event(number));
            let (events, dropped) = history.read().expect("whole");
            let first = (number + 1).saturating_sub(MAX_EVENTS_PER_TENANT as u64);
            assert_eq!(events, (first..=number).map(event).collect::<Vec<_>>());
            assert_eq!(dropped, number >= MAX_EVENTS_PER_TENANT as u64);
        }
    }

    #[test]
    fn invalid_bytes_are_no_history() {
        let mut history = History::default();
        history.push(&event(1));
        let bytes = history.as_bytes().to_vec();
        assert!(History::from_bytes(&bytes).is_some());
        assert!(History::from_bytes(&bytes[..bytes.len() - 1]).is_none());
        assert!(History::from_bytes(&[bytes, vec![0]].concat()).is_none());
    }
}
