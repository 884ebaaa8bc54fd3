//! Requests of callers, before the leader decides them.
//!
//! [`crate::decide`] turns a request into a [`crate::command::Command`], on the leader only. The answer is an [`crate::command::Outcome`],
//! and a retry with the same request id gets the same answer.

use serde::{Deserialize, Serialize};

use crate::capacity::CapacityAsk;
use crate::class::ClassVersion;
use crate::cluster::{Capacity, ClusterEntry, ClusterSpec, GrowthRoom};
use crate::command::FeatureLevel;
use crate::drain::DrainOrder;
use crate::group::GroupRequest;
use crate::id::{ClusterId, Epoch, Incarnation, Name, Owner, RequestId, Revision, ShardId, TenantId};
use crate::join::{Digest, TokenExchange};
use crate::migration::{Control, CopyReport, FindingsReport, MoveOptions, ProgressReport};
use crate::notice::NoticeReport;
use crate::observed::{ClusterDetails, ClusterInfo, MAX_WHY_BYTES, ObservedFacts, TroubleKind, without_middle};
use crate::orphans::OrphansReport;
use crate::plan::PlanRequest;
use crate::policy::{MovePolicy, PolicySpec};
use crate::pool::{EgressPrice, PoolSpec};
use crate::rollout::RolloutAsk;
use crate::secret::SecretCommand;
use crate::shared_storage::StorageAsk;
use crate::static_volumes::VolumesReport;
use crate::tenant::TenantSpec;
use crate::time::Millis;

/// The caller, as its certificate names it: `admin:alice`, `client:shop-portal`, `agent:eu-1`.
pub type Principal = Owner;

/// A request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The caller.
    pub principal: Principal,
    /// Identifies retries of the request; `None` for requests that can be repeated without harm.
    pub retry: Option<Retry>,
    /// What is requested.
    pub ask: Ask,
}

/// The data that identifies retries of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Retry {
    /// The caller's id for the request.
    pub id: RequestId,
    /// The first 8 bytes of a hash of the request's body. A request with the same id and another fingerprint is rejected.
    pub fingerprint: u64,
}

/// What is requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ask {
    /// Place a new tenant.
    PlaceTenant {
        /// The tenant. Its `requests` are computed from the class when the leader decides the request.
        spec: Box<TenantSpec>,
        /// Whether the tenant may wait for room. Otherwise the request is rejected if the tenant does not fit now.
        wait: bool,
    },
    /// Replace a tenant's spec. Rejected if the tenant would not fit into its cluster any more.
    UpdateTenant {
        /// The new spec. Its name identifies the tenant.
        spec: Box<TenantSpec>,
        /// Reject the request if the tenant changed since this revision.
        expected: Option<Revision>,
    },
    /// Delete a tenant.
    ReleaseTenant {
        /// Name of the tenant.
        name: Name,
        /// Whether the tenant's volumes are deleted without retention.
        purge: bool,
        /// Reject the request if the tenant changed since this revision.
        expected: Option<Revision>,
    },
    /// Undelete a tenant whose volumes are still kept.
    UndeleteTenant {
        /// Name of the tenant.
        name: Name,
    },
    /// Add a tenant that already runs in a cluster. This may exceed the cluster's limits.
    AdoptTenant {
        /// The tenant.
        spec: Box<TenantSpec>,
        /// Name of the cluster.
        cluster: Name,
        /// The tenant's shard. If it is `None`, the leader chooses a shard.
        shard: Option<ShardId>,
    },
    /// Create a cluster, or replace its spec.
    PutCluster {
        /// The spec.
        spec: Box<ClusterSpec>,
        /// Reject the request if the cluster changed since this revision.
        expected: Option<Revision>,
    },
    /// Cordon or uncordon a cluster.
    CordonCluster {
        /// Name of the cluster.
        name: Name,
        /// Whether the cluster takes no new tenants.
        cordoned: bool,
    },
    /// Delete a cluster that has no tenants, or that no longer exists.
    DeleteCluster {
        /// Name of the cluster.
        name: Name,
        /// Whether the cluster no longer exists. Its tenants then wait for a new place, and its deleted tenants are dropped.
        forget: bool,
    },
    /// Report capacity and phases of tenants.
    Report(Box<Report>),
    /// Create or replace a pool.
    PutPool {
        /// The spec.
        spec: PoolSpec,
        /// Reject the request if the pool changed since this revision.
        expected: Option<Revision>,
    },
    /// Delete a pool without clusters.
    DeletePool {
        /// Name of the pool.
        name: Name,
    },
    /// Create a class version. If the version exists with the same content, nothing changes. If it exists with other content, the request
    /// is rejected.
    PutClass {
        /// The version.
        class: Box<ClassVersion>,
    },
    /// Delete a class version that no tenant uses.
    DeleteClass {
        /// Name of the class.
        name: Name,
        /// Version.
        version: String,
    },
    /// Replace the policy.
    PutPolicy {
        /// The spec.
        spec: Box<PolicySpec>,
        /// Reject the request if the policy changed since this revision.
        expected: Option<Revision>,
    },
    /// Accept requests again although some agents have not reported since a restore.
    WaiveFence {
        /// Name of the cluster whose report is no longer required; `None` for all clusters.
        cluster: Option<Name>,
    },
    /// Report everything that an agent observed: capacity, phases, volumes, troubles.
    Observe(Box<Observation>),
    /// Give a cluster a join token. Repeating the request with the same token changes nothing.
    PutToken {
        /// Name of the cluster.
        cluster: Name,
        /// Digest of the token.
        digest: Digest,
        /// UID of the cluster that may exchange the token. Empty if this UID is not known yet: the first cluster that uses the token may
        /// then exchange it.
        uid: String,
        /// How long the token is valid.
        life: Millis,
    },
    /// Exchange a join token for a certificate. A caller with the same key may repeat the request while the token is valid.
    ExchangeToken(Box<TokenExchange>),
    /// Approve removals that exceed an agent's limit.
    AllowRemovals {
        /// Name of the cluster.
        cluster: Name,
        /// The maximum number of removals to approve. They are approved in the order in which the agent removes tenants.
        count: u32,
    },
    /// Report details of a cluster for operators, such as its zones and taints. They do not affect placement.
    ReportDetails(Box<DetailsReport>),
    /// Report the nodes that autoscaled groups may still add to a cluster.
    ReportGrowth(Box<GrowthReport>),
    /// Move a tenant to another cluster.
    MoveTenant {
        /// Name of the tenant.
        name: Name,
        /// Name of the target cluster. If it is `None`, the leader chooses a cluster.
        to: Option<Name>,
        /// Options of the move.
        options: MoveOptions,
    },
    /// Change a migration.
    ControlMigration {
        /// Name of the tenant.
        name: Name,
        /// What to change.
        control: Control,
    },
    /// Report the movers in a cluster.
    ReportCopies(Box<CopyReport>),
    /// Carry out the request even if it stops a tenant whose volume is being deleted: the caller accepts the loss of that volume. Requires
    /// [`crate::command::FeatureLevel::SAFE_STOPS`].
    AcceptLoss(Box<Self>),
    /// Add tenants to the queue of moves. Tenants that cannot move any more are skipped.
    QueueMoves {
        /// The tenants, each with its target.
        moves: Vec<(TenantId, ClusterId)>,
    },
    /// Report the progress of copies.
    ReportProgress(Box<ProgressReport>),
    /// Report where traffic enters a cluster.
    ReportEntry(Box<EntryReport>),
    /// Begin, continue or stop the drain of a cluster.
    DrainCluster {
        /// Name of the cluster.
        name: Name,
        /// Whether to stop the drain, so that no further tenant begins to move.
        stop: bool,
    },
    /// Create or replace a pool with its price for traffic. [`Ask::PutPool`] leaves that price unchanged.
    PutPricedPool {
        /// The spec.
        spec: PoolSpec,
        /// Price of traffic that leaves the pool's regions.
        egress: EgressPrice,
        /// Reject the request if the pool changed since this revision.
        expected: Option<Revision>,
    },
    /// Replace the policy, including its settings for moves. [`Ask::PutPolicy`] leaves these settings unchanged.
    PutWholePolicy {
        /// The spec.
        spec: Box<PolicySpec>,
        /// The policy's settings for moves.
        moves: Box<MovePolicy>,
        /// Reject the request if the policy changed since this revision.
        expected: Option<Revision>,
    },
    /// Report the notices of an agent.
    ReportNotices(Box<NoticeReport>),
    /// Report the static volumes of a cluster.
    ReportVolumes(Box<VolumesReport>),
    /// Change the secrets that callers give to tenants.
    Secret(SecretCommand),
    /// Begin or change a roll-out, or report on its tenants.
    Rollout(RolloutAsk),
    /// A request about shared storage.
    Storage(StorageAsk),
    /// Change the settings for rented capacity, or report about it.
    Capacity(CapacityAsk),
    /// Store or control a plan, or change what governs plans.
    Plan(PlanRequest),
    /// Like [`Ask::WaiveFence`], but only for one restore, so that a delayed request does not end the wait after a later restore. Requires
    /// [`FeatureLevel::COMPARED_REPORTS`].
    WaiveFenceIn {
        /// Name of the cluster whose report is no longer required; `None` for all clusters.
        cluster: Option<Name>,
        /// The incarnation in which the operator saw that the report is missing.
        incarnation: Incarnation,
    },
    /// Report what the movers in a cluster have found.
    ReportFindings(Box<FindingsReport>),
    /// Begin a drain, or change its settings. Requires [`FeatureLevel::COMPLETE_DRAINS`].
    Drain(DrainOrder),
    /// Move a tenant with those of the named tenants that must stay together with it. Requires [`FeatureLevel::GROUP_MOVES`].
    MoveGroup(Box<GroupRequest>),
    /// Report the orphans of a cluster. Requires [`FeatureLevel::NAMED_ORPHANS`].
    ReportOrphans(Box<OrphansReport>),
}

/// The nodes that autoscaled groups may still add to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrowthReport {
    /// Name of the cluster.
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    /// The nodes that may be added.
    pub room: GrowthRoom,
}

/// Where traffic enters a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryReport {
    /// Name of the cluster.
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    /// The entry.
    pub entry: ClusterEntry,
}

/// Details of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetailsReport {
    /// Name of the cluster.
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    /// The details.
    pub details: ClusterDetails,
}

/// Capacity of a cluster, and phases of its tenants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Name of the cluster.
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    /// Capacity; `None` if it has hardly changed since the last report.
    pub capacity: Option<Capacity>,
    /// Tenants, each with the epoch in which it was observed.
    pub tenants: Vec<ObservedTenant>,
    /// Whether the cluster's agent sends the report, and not an operator.
    pub by_agent: bool,
    /// The incarnation of the intent that the agent acts on. `None` if `tenants` does not contain every tenant of the cluster.
    ///
    /// Only a complete report with the current incarnation ends the wait after a restore. Other reports may have been sent before the
    /// restore.
    pub complete: Option<Incarnation>,
}

/// Everything that an agent reports in one message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// Capacity and phases.
    pub report: Report,
    /// Volumes and troubles of the tenants whose facts changed.
    pub tenants: Vec<ObservedFacts>,
    /// Versions and numbers of nodes, if they changed.
    pub info: Option<ClusterInfo>,
}

impl Observation {
    /// Replaces each kind of trouble that this feature level does not support by an older kind, which every replica can read.
    #[must_use]
    pub fn with_kinds_of(mut self, level: FeatureLevel) -> Self {
        for (kind, _) in self.tenants.iter_mut().filter_map(|seen| seen.trouble.as_mut()) {
            match *kind {
                TroubleKind::HeldBack if level < FeatureLevel::REMOVAL_APPROVALS => *kind = TroubleKind::Blocked,
                TroubleKind::VolumeDeleting if level < FeatureLevel::SAFE_STOPS => *kind = TroubleKind::VolumeLost,
                TroubleKind::Warning if level < FeatureLevel::MIGRATION => *kind = TroubleKind::Blocked,
                _ => {}
            }
        }
        self
    }

    /// Shortens the messages about troubles to the length that every replica accepts at this feature level.
    #[must_use]
    pub fn shortened_for(mut self, level: FeatureLevel) -> Self {
        if level < FeatureLevel::LONG_TROUBLES {
            for (_, why) in self.tenants.iter_mut().filter_map(|seen| seen.trouble.as_mut()) {
                *why = without_middle(why, MAX_WHY_BYTES);
            }
        }
        self
    }
}

/// The phase of one tenant, as its cluster's agent observed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedTenant {
    /// The tenant.
    pub id: TenantId,
    /// The epoch that the agent acts on. The report is ignored if the tenant's binding has another epoch.
    pub epoch: Epoch,
    /// What the agent observed.
    pub phase: ObservedPhase,
}

/// What exists of a tenant in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObservedPhase {
    /// All objects of the tenant are ready.
    Running,
    /// No pod and no volume attachment is left; the volumes still exist.
    Stopped,
    /// No object and no volume of the tenant is left.
    Absent,
    /// Volumes may exist, but are incomplete: they receive data from another cluster. The tenant never ran with them. This variant and the next
    /// variant require [`crate::command::FeatureLevel::MIGRATION`].
    Receiving,
    /// The tenant is stopped, and its namespace records a handover to another cluster. The tenant does not restart here automatically.
    HandedOver,
}

impl ObservedPhase {
    /// Whether the reporting cluster regards its volumes as the tenant's latest data: they are complete, and were not handed over.
    #[must_use]
    pub fn has_latest_data(self) -> bool {
        match self {
            Self::Running | Self::Stopped => true,
            Self::Absent | Self::Receiving | Self::HandedOver => false,
        }
    }
}
