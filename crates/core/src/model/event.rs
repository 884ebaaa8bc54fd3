//! The events in the history of a tenant, and how many events a tenant keeps.

use serde::{Deserialize, Serialize};

use super::migration::{AbortCause, OldCopyEvent};
use super::notice::{Notice, NoticeKind};
use super::{ClusterId, Name, Principal, Revision, ShardId, SpecChange, Timestamp, Trouble, TroubleKind};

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
        cluster: ClusterId,
        /// Shard of the cluster.
        shard: ShardId,
    },
    /// The tenant's cluster was removed with `forget`. Newer feature levels record [`Self::ClusterForgotten`] instead.
    Forgotten {
        cluster: ClusterId,
    },
    /// The tenant became misplaced, or its constraints hold again. Requires [`super::FeatureLevel::MISPLACED_EVENTS`].
    Misplaced {
        /// Whether the tenant is misplaced now.
        misplaced: bool,
    },
    /// An operator approved the tenant's removal. Requires [`super::FeatureLevel::REMOVAL_APPROVALS`].
    RemovalAllowed {
        /// When the approval ends.
        until: Timestamp,
    },
    /// The tenant began to move to another cluster. This variant and the following variants require [`super::FeatureLevel::MIGRATION`].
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
    /// The tenant's spec was replaced. This variant and the following variants require [`super::FeatureLevel::DETAILED_EVENTS`].
    SpecChanged(Vec<SpecChange>),
    /// The agent reported a trouble, and the tenant had no trouble of this kind.
    TroubleBegan {
        kind: TroubleKind,
        /// The first message about the trouble.
        why: String,
    },
    /// The agent no longer reports a trouble. Contains the last message, which often names the cause better than the first message.
    TroubleEnded(Trouble),
    /// The tenant's cluster was removed with `forget`.
    ClusterForgotten {
        cluster: ClusterId,
        /// The name of the cluster, which the state no longer contains.
        name: Name,
    },
    /// A caller set the secret with this name. Requires [`super::FeatureLevel::TENANT_SECRETS`].
    SecretSet(Name),
    /// A caller deleted the secret with this name. Requires [`super::FeatureLevel::TENANT_SECRETS`].
    SecretDeleted(Name),
    /// The tenant's migration carries out a move of a plan. This variant and the next require [`super::FeatureLevel::PLANS`].
    MovePlanned {
        plan: Name,
        /// Why the plan moves the tenant.
        why: String,
    },
    /// The tenant's cluster will be upgraded while the tenant runs there.
    UpgradeAnnounced {
        cluster: ClusterId,
        /// The wanted version of Kubernetes.
        version: String,
    },
    /// The copy to which the tenant was switched differs from the original. Requires [`super::FeatureLevel::MOVER_FINDINGS`].
    CopyDiffers {
        /// The cluster that has the original.
        from: ClusterId,
        /// The cluster that has the copy.
        to: ClusterId,
        /// What the movers have reported.
        differences: Vec<String>,
    },
    /// Something happened to an old copy. Requires [`super::FeatureLevel::OLD_COPIES`].
    OldCopy {
        /// The cluster of the copy.
        cluster: ClusterId,
        /// What happened.
        event: OldCopyEvent,
    },
    /// The tenant runs in its target. Requires [`super::FeatureLevel::BOUNDED_STOPS`].
    StopMeasured {
        /// How long the tenant was stopped.
        stop: super::Millis,
        /// What was predicted when the stop began.
        predicted: super::migration::Prediction,
    },
    /// The tenant gets the backup of this time. This variant and the next require [`super::FeatureLevel::BACKUPS`].
    RestoreBegan(Timestamp),
    /// The error says why the restore was aborted.
    RestoreEnded(Result<(), String>),
    /// This variant and the next two require [`super::FeatureLevel::SLEEP`].
    FellAsleep,
    Woke,
    /// The tenant began as the spare with this name.
    SpareTaken(Name),
}

impl EventKind {
    /// Whether a cluster can cause this event again and again without any request.
    pub(crate) fn is_recurring(&self) -> bool {
        matches!(self, Self::TroubleBegan { .. } | Self::TroubleEnded(_) | Self::Notice(Notice { kind: NoticeKind::Repaired, .. }))
    }
}
