//! Feature levels: which commands and rules the replicas of a group may use.

use serde::{Deserialize, Serialize};

/// Number of the newest set of commands and rules that all members support. The level rises when every member supports the next level, and
/// never falls.
///
/// Each constant is the first level at which a behaviour applies, so that replicas of different versions behave the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// A tenant's history records when the tenant becomes misplaced, and when its constraints hold again.
    pub const MISPLACED_EVENTS: Self = Self(2);

    /// An undeleted tenant goes to another shard of its cluster if its own shard is full.
    pub const UNDELETE_TO_ANY_SHARD: Self = Self(3);

    /// Agents report volumes and troubles. A deleted tenant's volumes count until the agent reports that they are gone.
    pub const OBSERVED_FACTS: Self = Self(4);

    /// Agents of new clusters exchange join tokens for certificates.
    pub const JOIN_TOKENS: Self = Self(5);

    /// Operators approve removals beyond an agent's removal limit. For tenants that wait for approval, agents report the trouble
    /// `HeldBack`.
    pub const REMOVAL_APPROVALS: Self = Self(6);

    /// Agents report details of their clusters: pressure on nodes, whether network policies are enforced, groups of nodes.
    pub const CLUSTER_DETAILS: Self = Self(7);

    /// If a cluster reports a pending tenant, the tenant is bound to that cluster only after a restore, and only until every cluster has
    /// reported.
    pub const ADOPT_ONLY_AFTER_RESTORE: Self = Self(8);

    /// Nodes that autoscaled groups may still add to a cluster count as capacity.
    pub const NODE_GROWTH: Self = Self(8);

    /// Tenants move between clusters.
    pub const MIGRATION: Self = Self(9);

    /// Class, volumes and requests of a tenant can change while it moves.
    pub const UPDATES_IN_MOVES: Self = Self(12);

    /// A tenant that is started in its soak time returns if it does not become ready.
    pub const LATE_STARTS: Self = Self(12);

    /// No tenant is switched to a target that its constraints forbid, and a moving or undeleted tenant can become misplaced.
    pub const CONSTRAINTS_IN_MOVES: Self = Self(12);

    /// A tenant can move on in its soak time, and keeps its old copies.
    pub const OLD_COPIES: Self = Self(12);

    /// Agents report the loss of a detached volume, and no step deletes the last copy of a lost volume without an operator's confirmation.
    pub const LAST_COPIES: Self = Self(12);

    /// A tenant's history records what changed in its spec, when troubles began and ended, and the names of forgotten clusters.
    pub const DETAILED_EVENTS: Self = Self(9);

    /// A tenant's deadline does not apply when the tenant waits again because its cluster was forgotten.
    pub const DEADLINE_ENDS_WITH_PLACEMENT: Self = Self(9);

    /// Stored reasons can state that a tenant waits for its owner's quota, or for tenants that come before it.
    pub const WAITING_REASONS: Self = Self(9);

    /// The message about a tenant's trouble may have [`super::MAX_TROUBLE_BYTES`].
    pub const LONG_TROUBLES: Self = Self(9);

    /// The time in a request id may be far ahead of replicated time, which stops while no replica runs.
    pub const REQUEST_IDS_AHEAD: Self = Self(9);

    /// A tenant whose volume is being deleted is stopped only if the caller accepts the loss of that volume.
    pub const SAFE_STOPS: Self = Self(9);

    /// Movers report whether their troubles last, and how their copies differ. A lasting trouble is stored as the cause of an abort.
    pub const MOVER_FINDINGS: Self = Self(12);

    /// Plans are stored and carried out, within maintenance windows.
    pub const PLANS: Self = Self(10);

    /// Admission keeps the headroom that the policy demands for the loss of a cluster or region.
    pub const HEADROOM: Self = Self(10);

    /// A plan whose last migrations wait for silent clusters lets other plans start.
    pub const STALLED_PLANS: Self = Self(11);

    /// A plan does not lift the cordon of a cluster that an operator has cordoned since the plan started.
    pub const OPERATOR_CORDONS: Self = Self(11);

    /// A plan cordons its cluster when it is applied, operators' orders end automatic plans, and a drain has a soak time and rents room.
    pub const COMPLETE_DRAINS: Self = Self(12);

    /// Tenants that must stay together move together.
    pub const GROUP_MOVES: Self = Self(12);

    /// An abort, a pause or the stop of a drain also holds against a step that the leader has already decided.
    pub const OVERTAKEN_MOVES: Self = Self(12);

    /// Tenants move to a new class version in cohorts.
    pub const ROLLOUTS: Self = Self(10);

    /// Versions that have failed are recorded and not rolled out again, and a cohort needs a ready tenant to release the next cohort.
    pub const FAILED_VERSIONS: Self = Self(12);

    /// `apply` checks that a roll-out that goes shard by shard begins no second shard.
    pub const ONE_SHARD_AT_A_TIME: Self = Self(12);

    /// A volume that both clusters can attach is handed over instead of being copied.
    pub const HAND_OVER: Self = Self(10);

    /// The currency of a pool cannot change while the pool has bills.
    pub const BILLED_CURRENCY: Self = Self(12);

    /// A rented cluster stays in the pool that rents it.
    pub const FIXED_POOLS: Self = Self(12);

    /// Pools have prices and limits, and the leader orders cloud capacity.
    pub const SPILLOVER: Self = Self(10);

    /// Nodes are given back before they are ready. A short wait that ends this way is not learnt as a lead time.
    pub const CANCELLED_ORDERS: Self = Self(11);

    /// Tenants have secrets of their own, encrypted for the agent of their cluster.
    pub const TENANT_SECRETS: Self = Self(10);

    /// `apply` rejects a hostname of another owner, and an affinity term can be limited to a tenant of one owner.
    pub const OWNERS: Self = Self(12);

    /// A pool that crosses a spending limit takes no further tenants, and `apply` checks the egress of planned moves.
    pub const SPENDING_CHECKS: Self = Self(11);

    /// After a restore, the service also waits for rented and newly declared clusters, and compares all reports before it binds a tenant.
    pub const COMPARED_REPORTS: Self = Self(11);

    /// Intents name the entry that set a tenant's class version, so that agents notice when a restore has undone that entry.
    pub const CLASS_MARKS: Self = Self(11);

    /// After a restore, a tenant that was undeleted since the backup keeps its latest data, and runs only if it is reported as running. A
    /// migration does not take over volumes that are reported too late, or whose report was waived.
    pub const RESTORED_DELETIONS: Self = Self(12);

    /// After a restore, a tenant that is bound to the cluster of a claim gets the volumes that the cluster has reported.
    pub const CLAIMED_VOLUMES: Self = Self(12);

    /// After a restore, no cluster is created for an order of the backup.
    pub const RESTORED_ORDERS: Self = Self(12);

    /// A restore stops the drains of the backup, and cancels its queued moves.
    pub const RESTORED_DRAINS: Self = Self(12);

    /// After a restore, a new tenant waits while an orphan has its name.
    pub const NAMED_ORPHANS: Self = Self(12);

    /// A restore does not hibernate a tenant whose volume is being deleted, and forgets no failure of a version.
    pub const KEPT_BY_RESTORES: Self = Self(12);

    /// The stop of a move has a deadline, and waits for gates. Its prediction and its duration are recorded for each tenant.
    /// Forwarding outlasts the soak time, and agents report what their clusters do for hostnames.
    pub const BOUNDED_STOPS: Self = Self(13);

    /// Forwarding also outlasts the soak time for a tenant without hostnames, because it may have open ports. A new relay or key of a
    /// cluster changes the intents that link to it.
    pub const FORWARDED_PORTS: Self = Self(14);

    /// The end of a predicted range follows the mean of the recent stops instead of their median.
    pub const MEAN_STOPS: Self = Self(15);

    /// Pools state how many tenants may wait, and whether their clusters must enforce network policies. Failed dry runs are recorded.
    pub const CHECKED_POOLS: Self = Self(16);

    /// Tenants keep the namespace in which they were adopted, and the names of volumes may contain their tenant's name.
    pub const ADOPTION: Self = Self(17);

    /// A tenant has data to lose if its class requests storage, as for the claims of an operator. An adopted tenant whose deletion is stuck
    /// can be given back.
    pub const OPERATED_DATA: Self = Self(18);

    /// Tenants have backups, and can be restored from them.
    pub const BACKUPS: Self = Self(19);

    /// Backups can come from snapshots, be verified, cloned and erased, and take part in roll-outs. A lost cluster that returns stops its tenants.
    pub const RECOVERY: Self = Self(20);

    /// Lost places name their clusters, and a failover that restores keeps its cluster declared. A half-written tenant can be purged after
    /// a restore of the service.
    pub const LOST_CLUSTERS: Self = Self(21);

    /// A failover restores nothing over shared disks with the tenant's latest data, and repeats a failed `Save`. A forced restore ends if its
    /// tenant does not stop. A restore is refused beside an orphan with the tenant's name, and counts as a change of the class version.
    /// A restore of the service keeps the lost places, and finds others in the reports. A failover ends the moves into its cluster.
    pub const SURVIVING_DISKS: Self = Self(22);

    /// A tenant is restored in its soak time and beside old copies. A revert pins its backups, and a repeated request ends a restore's error.
    /// A restore of the service keeps track of first backups, and of the repositories of a tenant that has returned from a purge. A request
    /// replaces a restore whose end the service has forgotten, and an undo does not repeat one. A clone has only its backup's secrets.
    /// A deleted tenant in a lost cluster does not hold its companions back in a failover.
    pub const RESTORES_AFTER_MOVES: Self = Self(23);

    /// Agents report which tenants sleep, pools count sleepers with a share, and classes have spares.
    pub const SLEEP: Self = Self(24);

    /// Moves measure how long their source takes to stop the tenant.
    pub const MEASURED_SHUTDOWNS: Self = Self(25);

    /// An adopted tenant whose purge is stuck in a move can be given back.
    pub const STUCK_PURGES: Self = Self(25);

    /// The order of backups does not depend on a cluster's clock, and only an order to shorten a backup's life shortens it.
    pub const KEPT_BACKUPS: Self = Self(25);

    /// A tenant that returns from a backup store, or is cloned, finds its data and its earlier backups.
    pub const RETURNING_TENANTS: Self = Self(25);

    /// A change that ends or lessens a tenant's share is admitted like greater requests. Roll-outs wake sleepers that would skip a version.
    pub const ADMITTED_SHARES: Self = Self(25);

    /// A mover's failed connection is a trouble of its own side, not of the other side.
    pub const TYPED_CAUSES: Self = Self(25);

    /// A notice about the orphan of a failover becomes an event of its tenant. The orphan is also stopped after its tenant was purged.
    pub const REPORTED_ORPHANS: Self = Self(25);

    /// What providers' backends need: tenants have labels, their usage is summed, the portal has tokens, and a request id may be a
    /// caller's own key.
    pub const BACKENDS: Self = Self(26);

    /// Clusters have settings for their agents, and backup stores have encrypted credentials.
    pub const SETUP: Self = Self(27);

    /// The wake of a sleeper that has all of its data in a backup is dated by the wall clock.
    pub const DATED_WAKES: Self = Self(28);
}

/// The level of the first release.
pub const FIRST_LEVEL: FeatureLevel = FeatureLevel(1);
/// The highest level that this version understands.
pub const SUPPORTED_LEVEL: FeatureLevel = FeatureLevel(28);
