//! Commands: the leader's decisions, as written to the log, and their outcomes.
//!
//! [`crate::codec`] encodes commands, and its documentation has the rules for changing their types. A replica refuses a log entry above its
//! own [`FeatureLevel`], so every change needs a new level.

use serde::{Deserialize, Serialize};

use crate::capacity::CapacityCommand;
use crate::class::ClassVersion;
use crate::cluster::ClusterSpec;
use crate::drain::DrainOrder;
use crate::group::GroupCommand;
use crate::id::{ClusterId, Epoch, Incarnation, Name, Revision, ShardId, TenantId};
use crate::join::{JoinToken, TokenExchange};
use crate::migration::{Control, CopyReport, FindingsReport, MoveOptions, ProgressReport, RequestedMove, Step};
use crate::notice::NoticeReport;
use crate::orphans::OrphansReport;
use crate::plan::PlanCommand;
use crate::policy::{MovePolicy, PolicySpec};
use crate::pool::{EgressPrice, PoolSpec};
use crate::request::{DetailsReport, EntryReport, GrowthReport, Observation, Principal, Report, Retry};
use crate::resources::{Resource, amount};
use crate::rollout::RolloutCommand;
use crate::secret::SecretCommand;
use crate::shared_storage::StorageCommand;
use crate::static_volumes::VolumesReport;
use crate::tenant::TenantSpec;
use crate::time::Timestamp;

pub use crate::level::{FIRST_LEVEL, FeatureLevel, SUPPORTED_LEVEL};

/// The content of one Raft entry: commands that were decided together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The feature level when the batch was written.
    pub level: FeatureLevel,
    /// Replicated time of the entry. It is never earlier than the time of the previous entry.
    pub time: Timestamp,
    /// The commands, which are applied in this order. If a command is rejected, the others are still applied.
    pub commands: Vec<Envelope>,
}

/// A command with its principal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The caller. For commands that the leader proposes by itself, [`crate::decide::leader_principal`].
    pub principal: Principal,
    /// Identifies retries of the request; `None` if the request has no id.
    pub retry: Option<Retry>,
    /// The command.
    pub command: Command,
}

/// The place that was chosen for a tenant, and the revisions that the decision was based on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Cluster.
    pub cluster: ClusterId,
    /// Shard. The number after the last open shard opens a new shard.
    pub shard: ShardId,
    /// Encoded [`crate::schedule::Reason`], at most [`crate::tenant::MAX_REASON_BYTES`].
    pub reason: Vec<u8>,
    /// The policy's `changed` revision at the time of the decision. If the policy has changed since the decision, the command is rejected
    /// as `Stale`.
    pub policy: Revision,
    /// The cluster's `changed` revision at the time of the decision. If the cluster's spec has changed since the decision, the command is
    /// rejected as `Stale`.
    pub cluster_changed: Revision,
}

/// A command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Create a tenant. The tenant is bound if `placement` has a place; otherwise it is pending.
    CreateTenant {
        /// Spec, with resolved requests.
        spec: Box<TenantSpec>,
        /// The tenant's place, or the encoded reason why it has none.
        placement: Result<Placement, Vec<u8>>,
    },
    /// Bind a waiting tenant.
    BindTenant {
        /// The tenant.
        id: TenantId,
        /// The tenant's place.
        placement: Placement,
    },
    /// Store why a tenant still waits. Proposed only if the reason changed.
    UpdatePendingReason {
        /// The tenant.
        id: TenantId,
        /// Encoded reason.
        reason: Vec<u8>,
    },
    /// Replace a tenant's spec. The tenant stays where it is.
    UpdateTenant {
        /// New spec, with resolved requests.
        spec: Box<TenantSpec>,
        /// Reject the command if the tenant changed since this revision.
        expected: Option<Revision>,
    },
    /// Delete a tenant.
    ReleaseTenant {
        /// Name of the tenant.
        name: Name,
        /// Whether the tenant's volumes are deleted without retention.
        purge: bool,
        /// Reject the command if the tenant changed since this revision.
        expected: Option<Revision>,
    },
    /// Undelete a tenant. It returns to the cluster that has its volumes.
    UndeleteTenant {
        /// Name of the tenant.
        name: Name,
    },
    /// Add a tenant that already runs in a cluster.
    AdoptTenant {
        /// Spec, with resolved requests.
        spec: Box<TenantSpec>,
        /// Cluster.
        cluster: ClusterId,
        /// Shard.
        shard: ShardId,
    },
    /// Create a cluster, or replace its spec.
    PutCluster {
        /// Spec.
        spec: Box<ClusterSpec>,
        /// Reject the command if the cluster changed since this revision.
        expected: Option<Revision>,
    },
    /// Cordon or uncordon a cluster.
    CordonCluster {
        /// Name of the cluster.
        name: Name,
        /// Whether the cluster takes no new tenants.
        cordoned: bool,
    },
    /// Delete a cluster.
    DeleteCluster {
        /// Name of the cluster.
        name: Name,
        /// Whether the cluster is deleted although it has tenants. Its deleted tenants are dropped, and its other tenants wait for a new
        /// place.
        forget: bool,
    },
    /// Record a report of capacity and phases. Reported facts are accepted even if they exceed a limit.
    Report(Box<Report>),
    /// Mark a cluster as silent: the leader had no contact with its agent for the time in the policy.
    MarkSilent {
        /// Cluster.
        cluster: ClusterId,
    },
    /// Create or replace a pool.
    PutPool {
        /// Spec.
        spec: PoolSpec,
        /// Reject the command if the pool changed since this revision.
        expected: Option<Revision>,
    },
    /// Delete a pool.
    DeletePool {
        /// Name of the pool.
        name: Name,
    },
    /// Create a class version.
    PutClass {
        /// The version.
        class: Box<ClassVersion>,
    },
    /// Delete a class version.
    DeleteClass {
        /// Name of the class.
        name: Name,
        /// Version.
        version: String,
    },
    /// Replace the policy.
    PutPolicy {
        /// Spec.
        spec: Box<PolicySpec>,
        /// Reject the command if the policy changed since this revision.
        expected: Option<Revision>,
    },
    /// Handle retentions, deadlines and approvals that have expired by replicated time.
    Expire {
        /// The maximum number of tenants to handle.
        limit: u32,
    },
    /// Raise the feature level.
    RaiseLevel {
        /// The new level.
        level: FeatureLevel,
    },
    /// Begin a new incarnation, after a restore or a recovery. No tenant is placed, changed or deleted until the agent of every cluster has
    /// reported.
    Incarnate {
        /// The new incarnation, greater than all earlier incarnations.
        incarnation: Incarnation,
    },
    /// Stop waiting for reports after a restore.
    WaiveFence {
        /// Name of the cluster; `None` for all clusters.
        cluster: Option<Name>,
    },
    /// Record a report that includes volumes and troubles. Requires [`FeatureLevel::OBSERVED_FACTS`].
    Observe(Box<Observation>),
    /// Give a cluster a join token, which replaces its previous token. Requires [`FeatureLevel::JOIN_TOKENS`].
    PutToken {
        /// Name of the cluster.
        cluster: Name,
        /// The token. `used_by` is `None`.
        token: Box<JoinToken>,
    },
    /// Exchange a join token for a certificate. Requires [`FeatureLevel::JOIN_TOKENS`].
    ExchangeToken(Box<TokenExchange>),
    /// Approve removals of tenants from a cluster. Requires [`FeatureLevel::REMOVAL_APPROVALS`].
    AllowRemovals {
        /// Name of the cluster.
        cluster: Name,
        /// The tenants, each with the epoch of its binding when the request was decided.
        tenants: Vec<(TenantId, Epoch)>,
    },
    /// Record a report of a cluster's details. Requires [`FeatureLevel::CLUSTER_DETAILS`].
    ReportDetails(Box<DetailsReport>),
    /// Record a report of the nodes that may still be added to a cluster. Requires [`FeatureLevel::NODE_GROWTH`].
    ReportGrowth(Box<GrowthReport>),
    /// Begin to move a tenant to another cluster. This command and the following commands require [`FeatureLevel::MIGRATION`].
    MoveTenant {
        /// The tenant.
        id: TenantId,
        /// The tenant's place in the target cluster.
        placement: Placement,
        /// Options of the move.
        options: MoveOptions,
    },
    /// Take the next step of a migration.
    StepMigration {
        /// The tenant.
        id: TenantId,
        /// Identifies the migration for which the step was decided: the present one, or one that has left an old copy.
        migration: Revision,
        /// The step.
        step: Step,
    },
    /// Change a migration.
    ControlMigration {
        /// Name of the tenant.
        name: Name,
        /// What to change.
        control: Control,
        /// Whether the caller accepts the loss of a volume that is being deleted.
        accepts_loss: bool,
    },
    /// Record an agent's report about the movers in its cluster.
    ReportCopies(Box<CopyReport>),
    /// Add tenants to the queue of moves. Tenants that cannot move any more are skipped.
    QueueMoves {
        /// The tenants.
        moves: Vec<RequestedMove>,
    },
    /// Change how fast the volumes of moving tenants may be copied.
    LimitCopies {
        /// The tenants, each with its maximum rate in bytes per second; `None` means no limit.
        rates: Vec<(TenantId, Option<u64>)>,
    },
    /// Record the progress of copies.
    ReportProgress(Box<ProgressReport>),
    /// Record where traffic enters a cluster.
    ReportEntry(Box<EntryReport>),
    /// Begin, continue or stop the drain of a cluster.
    DrainCluster {
        /// Name of the cluster.
        name: Name,
        /// Whether to stop the drain, so that no further tenant begins to move.
        stop: bool,
    },
    /// Create or replace a pool with its price for traffic.
    PutPricedPool {
        /// Spec.
        spec: PoolSpec,
        /// Price of traffic that leaves the pool's regions.
        egress: EgressPrice,
        /// Reject the command if the pool changed since this revision.
        expected: Option<Revision>,
    },
    /// Replace the policy, including the policy for moves.
    PutWholePolicy {
        /// Spec.
        spec: Box<PolicySpec>,
        /// The policy's settings for moves.
        moves: Box<MovePolicy>,
        /// Reject the command if the policy changed since this revision.
        expected: Option<Revision>,
    },
    /// Record the notices of an agent.
    ReportNotices(Box<NoticeReport>),
    /// Record the static volumes of a cluster.
    ReportVolumes(Box<VolumesReport>),
    /// Change the secrets that callers give to tenants. Requires [`FeatureLevel::TENANT_SECRETS`].
    Secret(SecretCommand),
    /// Begin, change or continue a roll-out. Requires [`FeatureLevel::ROLLOUTS`].
    Rollout(RolloutCommand),
    /// A command about shared storage. Requires [`FeatureLevel::HAND_OVER`].
    Storage(StorageCommand),
    /// Change rented capacity. Requires [`FeatureLevel::SPILLOVER`].
    Capacity(CapacityCommand),
    /// Store, control or carry out a plan, or change what governs plans. Requires [`FeatureLevel::PLANS`].
    Plan(PlanCommand),
    /// Record what the movers in a cluster have found. Requires [`FeatureLevel::MOVER_FINDINGS`].
    ReportFindings(Box<FindingsReport>),
    /// Begin a drain, or change its settings. Requires [`FeatureLevel::COMPLETE_DRAINS`].
    Drain(DrainOrder),
    /// Queue or begin the moves of tenants that must stay together. Requires [`FeatureLevel::GROUP_MOVES`].
    Group(GroupCommand),
    /// Record the orphans of a cluster. Requires [`FeatureLevel::NAMED_ORPHANS`].
    ReportOrphans(Box<OrphansReport>),
}

impl Command {
    /// The report of capacity and phases, if the command contains one.
    #[must_use]
    pub fn report(&self) -> Option<&Report> {
        if let Self::Observe(observation) = self {
            return Some(&observation.report);
        }
        if let Self::Report(report) = self { Some(report) } else { None }
    }
}

/// The outcome of a command. It is the same on every replica and for every retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command was applied.
    Done(Done),
    /// The command was rejected and changed nothing.
    Rejected(Rejection),
}

/// The result of a command that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// The tenant is bound.
    Placed {
        /// Uid of the tenant.
        id: TenantId,
        /// Cluster.
        cluster: ClusterId,
        /// Shard.
        shard: ShardId,
        /// Epoch.
        epoch: Epoch,
    },
    /// The tenant is pending.
    Pending {
        /// Uid of the tenant.
        id: TenantId,
    },
    /// The object was changed, or already was as requested.
    Changed {
        /// The revision at which the object was last changed.
        revision: Revision,
    },
}

/// Why a command was rejected. Rejections are part of the state, so the texts in their fields never change. The `#[error]` messages are not
/// stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The state changed since the decision. The leader then decides the request again, so clients never receive this rejection.
    #[error("another change has made the decision outdated")]
    Stale,
    /// The object does not exist.
    #[error("{kind} {name:?} does not exist")]
    NotFound {
        /// Kind of object.
        kind: Kind,
        /// Name.
        name: String,
    },
    /// An object with this name exists.
    #[error("{kind} {name:?} exists already")]
    AlreadyExists {
        /// Kind of object.
        kind: Kind,
        /// Name.
        name: String,
    },
    /// The object is not at the expected revision.
    #[error("{kind} {name:?} was changed at revision {actual}, expected {expected}")]
    Conflict {
        /// Kind of object.
        kind: Kind,
        /// Name.
        name: String,
        /// The revision that the caller expected.
        expected: Revision,
        /// The object's revision.
        actual: Revision,
    },
    /// The request id was used for another request.
    #[error("the request id was used before for a different request; use a new id for each request")]
    RequestIdReused,
    /// The request id is older than the time for which request ids are remembered.
    #[error("the request id is older than the {window_secs} s for which ids are remembered; make a new one after reading the state")]
    RequestIdExpired {
        /// How long request ids are remembered.
        window_secs: u64,
    },
    /// No cluster has room and the caller does not want the tenant to wait, or a changed tenant no longer fits into its cluster.
    #[error("no cluster has room")]
    Unplaceable {
        /// Encoded [`crate::schedule::Reason`].
        reason: Vec<u8>,
    },
    /// The maximum number of pending tenants is reached.
    #[error("{max} tenants wait for room already, which is the limit of the policy (maxPending)")]
    PendingFull {
        /// The maximum number of pending tenants.
        max: u32,
    },
    /// The request would exceed the owner's quota.
    #[error("the quota of owner {owner:?} for {what} is {}; {} would be used", quota(.what, *.limit), quota(.what, round_up(.what, *.wanted)))]
    QuotaExceeded {
        /// Owner.
        owner: String,
        /// `tenants`, or the name of a resource.
        what: String,
        /// The limit.
        limit: u64,
        /// How much the owner would use after the request.
        wanted: u64,
    },
    /// A field has a value that is not allowed.
    #[error("{field}: {problem}")]
    Invalid {
        /// Path of the field.
        field: String,
        /// What is wrong and what is allowed.
        problem: String,
    },
    /// The object is in use, or protected.
    #[error("{kind} {name:?} cannot be changed this way: {problem}")]
    InUse {
        /// Kind of object.
        kind: Kind,
        /// Name.
        name: String,
        /// The cause, and what to do.
        problem: String,
    },
    /// Some agents have not reported since a restore.
    #[error("{waiting} clusters have not reported since the restore; wait for their agents, or waive their reports")]
    Fenced {
        /// Number of clusters that have not reported yet.
        waiting: u32,
    },
    /// The command would have broken an invariant. Every replica logs this as an error.
    #[error("broken invariant: {what}")]
    Broken {
        /// The invariant.
        what: String,
    },
}

/// A value of a quota in the notation of Kubernetes: `64Gi` of memory, `1500m` of cpu, 3 tenants.
fn quota(what: &str, value: u64) -> String {
    let resource = Resource::ALL.into_iter().find(|resource| resource.name() == what);
    resource.map_or_else(|| value.to_string(), |resource| amount(resource, value))
}

/// Rounds a number of bytes up to whole mebibytes. [`amount`] rounds down, so without this a value just above a limit would look equal to
/// the limit.
fn round_up(what: &str, value: u64) -> u64 {
    let bytes = [Resource::Memory, Resource::Storage].iter().any(|resource| resource.name() == what);
    if bytes && value >> 30 > 0 { value.checked_next_multiple_of(1 << 20).unwrap_or(value) } else { value }
}

/// Kinds of objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// A tenant.
    Tenant,
    /// A cluster.
    Cluster,
    /// A pool.
    Pool,
    /// A class version.
    Class,
    /// The policy.
    Policy,
    /// A secret that a caller has given to a tenant.
    Secret,
    /// A plan.
    Plan,
    /// A maintenance window.
    Window,
}

impl std::fmt::Display for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Tenant => "tenant",
            Self::Cluster => "cluster",
            Self::Pool => "pool",
            Self::Class => "class",
            Self::Secret => "secret",
            Self::Policy => "policy",
            Self::Plan => "plan",
            Self::Window => "maintenance window",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_messages_use_the_notation_of_kubernetes() {
        let message = |what: &str, limit, wanted| {
            Rejection::QuotaExceeded { owner: "acme".to_owned(), what: what.to_owned(), limit, wanted }.to_string()
        };
        assert_eq!(message("cpu", 64_000, 65_500), "the quota of owner \"acme\" for cpu is 64; 65500m would be used");
        assert_eq!(message("memory", 64 << 30, 65 << 30), "the quota of owner \"acme\" for memory is 64Gi; 65Gi would be used");
        assert_eq!(message("storage", 2 << 40, (2 << 40) + 1), "the quota of owner \"acme\" for storage is 2Ti; 2097153Mi would be used");
        assert_eq!(message("pods", 1 << 31, 1 << 32), "the quota of owner \"acme\" for pods is 2147483648; 4294967296 would be used");
        assert_eq!(message("tenants", 2, 3), "the quota of owner \"acme\" for tenants is 2; 3 would be used");
    }
}
