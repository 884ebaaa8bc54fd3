//! `apply`: the only code that changes the state. It is deterministic, checks every hard limit again, and may reject a command.
//!
//! Each command makes all its checks before it changes the state, so no command is applied in part. No command panics. `apply` does not
//! schedule: replicas of different versions would choose different clusters, and their states would differ. The texts of rejections are
//! part of the state, so they never change.
//!
//! There is one file for each kind of command. In reading order:
//!
//! - Tenants: `tenant`, `misplaced` (constraints that no longer hold), `events` (their histories).
//! - Reports of agents: `report`, `restored` and `restored_orders` (after a restore), `observed`, `notices`.
//! - Moves: `stops` (stops that destroy a volume), `migration`, `old_copies`, `failed_starts`, `control` (what operators change about
//!   migrations), `shared_storage`, `group` (tenants that move together).
//! - Roll-outs and plans: `rollout`, `rollout_start`, `rollout_steps`, `plan`, `planned_move`, `plan_settings`, `plan_cordon`, `precedence`
//!   (operators' orders end automatic work).
//! - The fleet: `join` (tokens), `secret`, `cluster`, `fleet` (pools, classes, policy), `capacity` (rented clusters), `bookkeeping` (history
//!   and bills, after each entry).
//! - The service: `admin` (expiry, levels, incarnations), `removals` (approvals).

mod tenant;
mod misplaced;
mod events;
mod report;
mod replaced;
mod restored;
mod restored_orders;
mod observed;
mod notices;
mod stops;
mod migration;
mod findings;
mod old_copies;
mod failed_starts;
mod control;
mod group;
mod shared_storage;
mod rollout;
mod rollout_start;
mod rollout_steps;
mod plan;
mod planned_move;
mod plan_settings;
mod plan_cordon;
mod precedence;
mod join;
mod secret;
mod cluster;
mod fleet;
mod capacity;
mod bookkeeping;
mod admin;
mod removals;

use std::sync::Arc;

use crate::capacity::{CapacityCommand, Cloud};
use crate::class::ClassVersion;
use crate::cluster::Cluster;
use crate::command::{Batch, Command, Done, Envelope, FeatureLevel, Kind, Outcome, Rejection, SUPPORTED_LEVEL};
use crate::history::{EventKind, KeptEvent};
use crate::id::{Revision, TenantId};
use crate::observed::TenantFacts;
use crate::plan::PlanPolicy;
use crate::policy::{MovePolicy, Policy};
use crate::pool::{EgressPrice, Pool};
use crate::request::Principal;
use crate::rollout::RolloutCommand;
use crate::state::{Packed, State, Verdict};
use crate::tenant::{Binding, Phase, Tenant};
use crate::time::Timestamp;

pub(crate) use capacity::{check_capacity_ask, is_new_order_report};
pub(crate) use cluster::{check_cluster_spec, check_delete, check_drain, check_drain_order};
pub(crate) use control::{check_control, check_queue_control, finishes_only_old_copies};
pub(crate) use findings::{check_findings, side_with_news};
pub(crate) use fleet::{check_class_version, check_egress, check_move_policy, check_policy, check_pool};
pub(crate) use join::{check_exchange, check_token};
pub(crate) use migration::{check_copies, is_new_progress, place_without, record_after};
pub(crate) use misplaced::{broken_constraints, why_target_is_forbidden};
pub(crate) use notices::{changes_short_volumes, check_notices};
pub(crate) use observed::{check_details, check_entry, check_growth, check_observation, check_volumes, facts_after};
pub(crate) use old_copies::{check_room_beside_copies, old_copy_ending};
pub(crate) use plan::check_plans_supported;
pub use replaced::take_over;
pub(crate) use report::{check_uid, has_later_epoch, is_restoring, may_be_adopted};
pub(crate) use restored::{has_moved, moving_after};
pub(crate) use restored_orders::ends_wait_for_orders;
pub(crate) use rollout::{check_rollout_control, member_becoming_idle, member_becoming_ready, proves_version};
pub(crate) use rollout_start::{check_rollout_start, check_rollout_stop};
pub(crate) use secret::{check_secret, has_news_about_secrets};
pub(crate) use shared_storage::awaits_choice;
pub(crate) use stops::{check_abort, check_stop, loses_volume_if_stopped};
pub(crate) use tenant::{check_adopt, check_quota_with, check_undelete, check_update, find_tenant};

/// The result of applying one log entry.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// The state's revision after the entry.
    pub revision: Revision,
    /// One outcome for each command, in order.
    pub outcomes: Vec<Outcome>,
    /// Every change, in order. Watchers receive these changes. A change's ordinal is its position in this list, counted from 1.
    pub changes: Vec<Change>,
    /// Messages about invariants that a command would have broken. The caller logs them as errors.
    pub alarms: Vec<String>,
}

/// One change, with the records before and after.
#[derive(Clone, Debug)]
pub enum Change {
    /// A tenant.
    Tenant {
        /// `None` if the object is new.
        before: Option<Arc<Tenant>>,
        /// `None` if the object was deleted.
        after: Option<Arc<Tenant>>,
        /// What agents have reported about the tenant.
        facts: Option<Arc<TenantFacts>>,
    },
    /// A cluster.
    Cluster {
        /// `None` if the object is new.
        before: Option<Arc<Cluster>>,
        /// `None` if the object was deleted.
        after: Option<Arc<Cluster>>,
    },
    /// A pool.
    Pool {
        /// `None` if the object is new.
        before: Option<Arc<Pool>>,
        /// `None` if the object was deleted.
        after: Option<Arc<Pool>>,
        /// Price of traffic that leaves the pool's regions.
        egress: EgressPrice,
        /// How the pool rents clusters.
        cloud: Option<Arc<Cloud>>,
    },
    /// A class version.
    Class {
        /// `None` if the object is new.
        before: Option<Arc<ClassVersion>>,
        /// `None` if the object was deleted.
        after: Option<Arc<ClassVersion>>,
    },
    /// The policy.
    Policy {
        /// The new policy.
        after: Arc<Policy>,
        /// The policy for moves.
        moves: Arc<MovePolicy>,
        /// The policy for plans.
        plans: Arc<PlanPolicy>,
    },
}

/// Whether this version can apply a batch. A replica stops at a batch above its own feature level, and must be upgraded.
#[must_use]
pub fn supported(batch: &Batch) -> bool {
    batch.level <= SUPPORTED_LEVEL
}

/// Applies the log entry at `index`. The batch may be empty: a new leader starts with an entry without commands.
pub fn apply(state: &mut State, index: u64, batch: &Batch) -> Applied {
    let mut alarms = Vec::new();
    if index <= state.revision.index {
        alarms.push(format!("entry {index} was applied after {}; it is ignored", state.revision));
        let what = "entries are applied in ascending order".to_owned();
        let outcomes = batch.commands.iter().map(|_| Outcome::Rejected(Rejection::Broken { what: what.clone() })).collect();
        return Applied { revision: state.revision, outcomes, changes: Vec::new(), alarms };
    }
    state.revision.index = index;
    state.time = state.time.max(batch.time);
    let mut applier = Applier { state, principal: None, changes: Vec::with_capacity(batch.commands.len()), alarms };
    let outcomes = batch.commands.iter().map(|envelope| applier.envelope(envelope)).collect();
    if applier.state.level() >= FeatureLevel::SPILLOVER {
        applier.keep_books();
    }
    let Applier { changes, alarms, .. } = applier;
    let policy = state.policy().clone();
    state.requests.trim(batch.commands.len(), state.time, policy.spec.request_window, policy.spec.max_requests);
    Applied { revision: state.revision, outcomes, changes, alarms }
}

/// What a command did, or why it was rejected.
type CommandResult = Result<Done, Rejection>;

/// Applies the commands of one entry.
struct Applier<'a> {
    state: &'a mut State,
    /// The principal of the command that is being applied.
    principal: Option<&'a Principal>,
    changes: Vec<Change>,
    alarms: Vec<String>,
}

impl<'a> Applier<'a> {
    fn revision(&self) -> Revision {
        self.state.revision
    }

    fn time(&self) -> Timestamp {
        self.state.time
    }

    /// Applies a command. If its request id is already known, returns the first outcome instead.
    fn envelope(&mut self, envelope: &'a Envelope) -> Outcome {
        self.principal = Some(&envelope.principal);
        let Some(retry) = &envelope.retry else {
            return self.outcome(&envelope.command);
        };
        match self.state.check_request(&envelope.principal, retry, self.time()) {
            Verdict::New => {}
            verdict => return verdict.outcome(self.state.policy().spec.request_window),
        }
        let outcome = self.outcome(&envelope.command);
        if !matches!(outcome, Outcome::Rejected(Rejection::Stale)) {
            let number = self.state.principals.enter(&envelope.principal);
            self.state.requests.remember(retry, number, &outcome);
        }
        outcome
    }

    fn outcome(&mut self, command: &'a Command) -> Outcome {
        let earlier_changes = self.changes.len();
        let result = self.command(command);
        self.follow_groups(earlier_changes);
        self.follow_ties(earlier_changes);
        match result {
            Ok(done) => Outcome::Done(done),
            Err(rejection) => {
                if let Rejection::Broken { what } = &rejection {
                    self.alarms.push(format!("broken invariant at {}: {what}", self.revision()));
                }
                Outcome::Rejected(rejection)
            }
        }
    }

    fn command(&mut self, command: &'a Command) -> CommandResult {
        if needs_reports_of_all_clusters(command) {
            check_fence(self.state)?;
        }
        match command {
            Command::CreateTenant { spec, placement } => self.create_tenant(spec, placement),
            Command::BindTenant { id, placement } => self.bind_tenant(*id, placement),
            Command::UpdatePendingReason { id, reason } => self.update_pending_reason(*id, reason),
            Command::UpdateTenant { spec, expected } => {
                rollout::check_keeps_rollout(self.state, spec)?;
                self.update_tenant(spec, *expected)
            }
            Command::Rollout(command) => self.rollout(command),
            Command::ReleaseTenant { name, purge, expected } => self.release_tenant(name, *purge, *expected),
            Command::UndeleteTenant { name } => self.undelete_tenant(name),
            Command::AdoptTenant { spec, cluster, shard } => self.adopt_tenant(spec, *cluster, *shard),
            Command::PutCluster { spec, expected } => self.put_cluster(spec, *expected),
            Command::CordonCluster { name, cordoned } => self.cordon_cluster(name, *cordoned),
            Command::DeleteCluster { name, forget } => self.delete_cluster(name, *forget),
            Command::Report(report) => self.report(report, &[]),
            Command::Observe(observation) => self.observe(observation),
            Command::MarkSilent { cluster } => self.mark_silent(*cluster),
            Command::PutPool { spec, expected } => self.put_pool(spec, *expected),
            Command::DeletePool { name } => self.delete_pool(name),
            Command::PutClass { class } => self.put_class(class),
            Command::DeleteClass { name, version } => self.delete_class(name, version),
            Command::PutPolicy { spec, expected } => self.put_policy(spec, *expected),
            Command::Expire { limit } => self.expire(*limit),
            Command::RaiseLevel { level } => self.raise_level(*level),
            Command::Incarnate { incarnation } => self.incarnate(*incarnation),
            Command::WaiveFence { cluster } => self.waive_fence(cluster.as_ref()),
            Command::PutToken { cluster, token } => self.put_token(cluster, token),
            Command::ExchangeToken(exchange) => self.exchange_token(exchange),
            Command::Secret(command) => self.secret(command),
            Command::AllowRemovals { cluster, tenants } => self.allow_removals(cluster, tenants),
            Command::ReportDetails(found) => self.report_details(found),
            Command::ReportGrowth(found) => self.report_growth(found),
            Command::MoveTenant { id, placement, options } => {
                self.check_still_wanted([*id].into_iter(), placement.cluster)?;
                self.move_tenant(*id, placement, options)
            }
            Command::StepMigration { id, migration, step } => self.step_migration(*id, *migration, *step),
            Command::ControlMigration { name, control, accepts_loss } => self.control_migration(name, *control, *accepts_loss),
            Command::ReportCopies(found) => self.report_copies(found),
            Command::ReportFindings(found) => self.report_findings(found),
            Command::ReportOrphans(found) => self.report_orphans(found),
            Command::QueueMoves { moves } => self.queue_moves(moves),
            Command::Plan(command) => self.plan_command(command),
            Command::LimitCopies { rates } => self.limit_copies(rates),
            Command::ReportNotices(found) => self.report_notices(found),
            Command::ReportProgress(found) => self.report_progress(found),
            Command::ReportEntry(found) => self.report_entry(found),
            Command::Storage(command) => self.storage_command(command),
            Command::ReportVolumes(found) => self.report_volumes(found),
            Command::DrainCluster { name, stop } => self.drain_cluster(name, *stop),
            Command::Drain(order) => self.order_drain(order),
            Command::Group(command) => self.group_command(command),
            Command::Capacity(command) => self.capacity(command),
            Command::PutPricedPool { spec, egress, expected } => self.put_priced_pool(spec, *egress, *expected),
            Command::PutWholePolicy { spec, moves, expected } => self.put_whole_policy(spec, moves, *expected),
        }
    }

    fn event(&mut self, kind: EventKind) -> KeptEvent {
        let principal = self.principal.expect("set before a command is applied");
        let principal = self.state.principals.enter(principal);
        KeptEvent { time: self.time(), revision: self.revision(), principal, kind }
    }

    /// Adds or replaces a tenant, and adds events to the tenant's history.
    fn keep_tenant(&mut self, mut tenant: Tenant, events: impl IntoIterator<Item = EventKind>) {
        tenant.changed = self.revision();
        self.forget_failed_start(&mut tenant);
        let packed = self.state.tenants.get(tenant.id);
        let before = packed.map(|packed| Arc::new(packed.tenant()));
        let mut history = packed.map(Packed::history).unwrap_or_default();
        let misplaced = self.follow_place(before.as_deref(), &mut tenant);
        for kind in events.into_iter().chain(misplaced).chain(self.late_announcement(before.as_deref(), &tenant)) {
            history.push(&self.event(kind));
        }
        let after = Arc::new(tenant);
        self.state.put_tenant(before.as_deref(), &after, &history);
        self.follow_planned_move(after.id, Some(&after));
        self.record_interrupted_start(before.as_deref(), &after);
        self.interrupt_soak(before.as_deref(), &after);
        self.fail_rescued_member(before.as_deref(), &after);
        self.await_started_member(before.as_deref(), &after);
        self.await_moved_member(before.as_deref(), &after);
        let facts = self.state.records.tenant_facts.get(&after.id).cloned();
        self.changes.push(Change::Tenant { before, after: Some(after), facts });
    }

    fn drop_tenant(&mut self, id: TenantId) {
        let before = self.state.remove_tenant(id).map(Arc::new);
        self.follow_planned_move(id, None);
        self.changes.push(Change::Tenant { before, after: None, facts: None });
    }

    /// Purges a deleted tenant. The tenant counts against limits until its agent reports that all its objects are gone. In a cluster
    /// without an agent, the tenant is dropped at once.
    fn purge_tenant(&mut self, tenant: Tenant, binding: Binding) {
        let has_agent = self.state.cluster_by_id(binding.cluster).is_some_and(|cluster| cluster.has_agent);
        if self.state.level() < FeatureLevel::OBSERVED_FACTS || !has_agent {
            return self.drop_tenant(tenant.id);
        }
        let phase = Phase::Purging { binding, since: self.time() };
        self.keep_tenant(Tenant { phase, ..tenant }, Some(EventKind::Released { purge: true }));
    }

    fn keep_cluster(&mut self, cluster: Cluster) {
        let before = self.state.cluster_by_id(cluster.id).cloned();
        let after = Arc::new(cluster);
        self.state.put_cluster(after.clone());
        self.changes.push(Change::Cluster { before, after: Some(after) });
    }

    fn done(&self) -> Done {
        Done::Changed { revision: self.revision() }
    }
}

/// Whether a command is rejected after a restore until every cluster has reported. This applies to commands that place or change tenants,
/// and to commands that delete or remove something.
fn needs_reports_of_all_clusters(command: &Command) -> bool {
    match command {
        Command::CreateTenant { .. }
        | Command::BindTenant { .. }
        | Command::UpdateTenant { .. }
        | Command::ReleaseTenant { .. }
        | Command::UndeleteTenant { .. }
        | Command::DeleteCluster { .. }
        | Command::DeletePool { .. }
        | Command::DeleteClass { .. }
        | Command::Expire { .. }
        | Command::AllowRemovals { .. }
        | Command::MoveTenant { .. }
        | Command::StepMigration { .. }
        | Command::ControlMigration { .. }
        | Command::Group(_)
        | Command::QueueMoves { .. } => true,
        Command::Plan(command) => command.needs_reports_of_all_clusters(),
        Command::Secret(command) => command.changes_tenant(),
        Command::Rollout(command) => {
            !matches!(command, RolloutCommand::Control { .. } | RolloutCommand::Ready(_) | RolloutCommand::Idle(_))
        }
        // These commands check the fence themselves.
        Command::Storage(_) => false,
        Command::Capacity(command) => !matches!(command, CapacityCommand::Request(_)),
        Command::UpdatePendingReason { .. }
        | Command::AdoptTenant { .. }
        | Command::PutCluster { .. }
        | Command::CordonCluster { .. }
        | Command::Report(_)
        | Command::Observe(_)
        | Command::MarkSilent { .. }
        | Command::PutPool { .. }
        | Command::PutClass { .. }
        | Command::PutPolicy { .. }
        | Command::RaiseLevel { .. }
        | Command::Incarnate { .. }
        | Command::WaiveFence { .. }
        | Command::PutToken { .. }
        | Command::ExchangeToken(_)
        | Command::ReportDetails(_)
        | Command::ReportGrowth(_)
        | Command::ReportCopies(_)
        | Command::LimitCopies { .. }
        | Command::ReportNotices(_)
        | Command::ReportFindings(_)
        | Command::ReportOrphans(_)
        | Command::ReportProgress(_)
        | Command::ReportEntry(_)
        | Command::ReportVolumes(_)
        | Command::DrainCluster { .. }
        | Command::Drain(_)
        | Command::PutPricedPool { .. }
        | Command::PutWholePolicy { .. } => false,
    }
}

/// Rejects a command while any cluster has not reported since a restore.
pub(crate) fn check_fence(state: &State) -> Result<(), Rejection> {
    match state.fenced_count() {
        0 => Ok(()),
        waiting => Err(Rejection::Fenced { waiting }),
    }
}

/// Rejects a command if the object's revision is not the revision that the caller expected.
pub(crate) fn expect(expected: Option<Revision>, actual: Revision, kind: Kind, name: &str) -> Result<(), Rejection> {
    match expected {
        Some(expected) if expected != actual => Err(Rejection::Conflict { kind, name: name.to_owned(), expected, actual }),
        _ => Ok(()),
    }
}

fn not_found(kind: Kind, name: &str) -> Rejection {
    Rejection::NotFound { kind, name: name.to_owned() }
}

fn invalid(field: &str, problem: impl Into<String>) -> Rejection {
    Rejection::Invalid { field: field.to_owned(), problem: problem.into() }
}

fn in_use(kind: Kind, name: &str, problem: impl Into<String>) -> Rejection {
    Rejection::InUse { kind, name: name.to_owned(), problem: problem.into() }
}
