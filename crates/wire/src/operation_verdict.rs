//! Decides whether the purpose of a drain, plan or roll-out holds. The service sends the verdict, and clients of older services compute it here.
//!
//! The functions read only messages of the API. Callers measure all durations.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roadstead_api::v1::operation_verdict::Reason;
use roadstead_api::v1::rollout::State as RolloutState;
use roadstead_api::v1::verdict::Result as Outcome;
use roadstead_api::v1::{self, MigrationStage, OperationVerdict, Phase, PlanMoveState, PlanState, TenantState};

use crate::cluster::orphan_warning;
use crate::rollout::tenants;
use crate::tenant_state::{SETTLE_TIME, state_of};

/// How long a moved tenant may take to become ready again. The leader counts it as down after 20 s.
pub const TIME_TO_RECOVER: Duration = Duration::from_secs(25);
/// The most tenants that a verdict lists.
const MAX_LISTED: usize = 1000;
/// The most tenants in a message, and the most warnings of one kind.
const MAX_LINES: usize = 10;

/// A tenant as it is now.
#[derive(Clone, Debug)]
pub struct Seen {
    pub tenant: v1::Tenant,
    /// How long the tenant has had its trouble, or else how long it has run without one.
    pub unchanged_for: Duration,
    /// Whether the agent of the tenant's cluster has reported to the present leader. Only roll-outs need this.
    pub is_heard: bool,
    /// Whether the tenant has reached its present cluster before the plan ended. Only plans need this.
    pub has_arrived_in_time: bool,
}

impl Seen {
    fn name(&self) -> &String {
        &self.tenant.name
    }

    fn migration(&self) -> Option<&v1::TenantMove> {
        self.tenant.status.as_ref()?.r#move.as_ref()
    }

    fn cluster(&self) -> Option<&String> {
        Some(&self.tenant.status.as_ref()?.binding.as_ref()?.cluster)
    }

    fn is_silent(&self) -> bool {
        self.tenant.status.as_ref().is_some_and(|status| status.cluster_silent)
    }

    fn is_troubled(&self) -> bool {
        trouble_of(&self.tenant).is_some()
    }
}

/// A tenant's trouble, unless it is only a warning.
#[must_use]
pub fn trouble_of(tenant: &v1::Tenant) -> Option<&v1::Trouble> {
    tenant.status.as_ref()?.trouble.as_ref().filter(|trouble| trouble.kind() != v1::trouble::Kind::Warning)
}

fn is_deleted(tenant: &v1::Tenant) -> bool {
    matches!(tenant.status.as_ref().map(v1::TenantStatus::phase), Some(Phase::Releasing | Phase::Retained | Phase::Purging))
}

fn outcome(reason: Reason) -> Outcome {
    match reason {
        Reason::Unspecified => Outcome::Reached,
        Reason::InProgress | Reason::Paused | Reason::Recovering | Reason::Settling => Outcome::Waiting,
        Reason::AgentSilent | Reason::ServiceRestored => Outcome::Unknown,
        Reason::NotBegun
        | Reason::Stopped
        | Reason::Aborted
        | Reason::TenantsLeft
        | Reason::OrphansLeft
        | Reason::TenantsFailed
        | Reason::TenantsSkipped
        | Reason::TenantsReturned
        | Reason::NotReady => Outcome::Failed,
    }
}

fn verdict<'a>(reason: Reason, message: String, tenants: impl IntoIterator<Item = &'a String>) -> OperationVerdict {
    let tenants = tenants.into_iter().take(MAX_LISTED).cloned().collect();
    OperationVerdict { result: outcome(reason).into(), reason: reason.into(), message, tenants, warnings: Vec::new() }
}

/// A verdict whose message names the first of these tenants; `None` if there is no tenant.
fn about<'a>(reason: Reason, tenants: impl Iterator<Item = &'a Seen>, message: impl FnOnce(&Seen) -> String) -> Option<OperationVerdict> {
    let mut tenants = tenants.peekable();
    let message = message(tenants.peek()?);
    Some(verdict(reason, message, tenants.map(Seen::name)))
}

fn service_restored() -> OperationVerdict {
    verdict(Reason::ServiceRestored, "after a restore, nothing is certain until all clusters have reported".to_owned(), [])
}

/// `None` if all these moved tenants run. Otherwise one of them may need its old volumes.
fn check_moved(moved: &[&Seen]) -> Option<OperationVerdict> {
    let message = |it: &Seen| format!("tenant/{} is not ready after its move", it.name());
    let troubled = || moved.iter().copied().filter(|it| it.is_troubled() && !it.is_silent());
    about(Reason::NotReady, troubled().filter(|it| it.unchanged_for >= TIME_TO_RECOVER), message)
        .or_else(|| about(Reason::AgentSilent, moved.iter().copied().filter(|it| it.is_silent()), message))
        .or_else(|| about(Reason::Recovering, troubled(), message))
}

/// How many things a drain still waits for.
#[must_use]
pub fn awaited(drain: &v1::Drain) -> u32 {
    drain.movable + drain.moving + drain.stopping + u32::from(drain.restoring)
}

/// Whether no known tenant runs in the cluster. Only then does [`of_drain`] read the moved tenants.
#[must_use]
pub fn is_emptied(drain: &v1::Drain) -> bool {
    awaited(drain) + drain.stuck == 0
}

/// `seen` must contain the tenants that have left the cluster and are in their soak time. Other tenants are ignored.
#[must_use]
pub fn of_drain(drain: &v1::Drain, seen: &[Seen]) -> OperationVerdict {
    let name = &drain.cluster;
    if !is_emptied(drain) {
        let reason = match awaited(drain) {
            _ if drain.stopped => Reason::Stopped,
            _ if drain.start_time.is_none() => Reason::NotBegun,
            _ if drain.restoring => return service_restored(),
            0 => Reason::TenantsLeft,
            _ => return verdict(Reason::InProgress, format!("cluster/{name} is being drained"), []),
        };
        return verdict(reason, format!("tenants still run in cluster/{name}"), drain.stuck_tenants.iter().map(|it| &it.tenant));
    }
    let has_left = |it: &&Seen| it.migration().is_some_and(|it| it.source == *name && it.stage() == MigrationStage::Soak);
    check_moved(&Vec::from_iter(seen.iter().filter(has_left)))
        .or_else(|| orphan_warning(name, drain.orphans).map(|warning| verdict(Reason::OrphansLeft, warning, [])))
        .unwrap_or_else(|| verdict(Reason::Unspecified, format!("cluster/{name} is drained"), []))
}

/// The names of the tenants that [`of_plan`] reads: none until the plan has ended.
#[must_use]
pub fn tenants_of_plan(plan: &v1::Plan) -> BTreeSet<String> {
    if !matches!(plan.status.as_ref().map(v1::PlanStatus::state), Some(PlanState::Done | PlanState::Aborted)) {
        return BTreeSet::new();
    }
    plan.moves.iter().map(|it| it.tenant.clone()).chain(plan.staying.iter().map(|it| it.tenant.clone())).collect()
}

/// `seen` has those of the [`tenants_of_plan`] that exist. `is_restoring`: the service waits for reports after a restore.
#[must_use]
pub fn of_plan(plan: &v1::Plan, seen: &[Seen], require_empty: bool, is_restoring: bool) -> OperationVerdict {
    let (name, status) = (&plan.name, plan.status.clone().unwrap_or_default());
    match status.state() {
        _ if is_restoring => service_restored(),
        PlanState::Proposed => verdict(Reason::NotBegun, format!("plan/{name} is not applied"), []),
        PlanState::Paused => verdict(Reason::Paused, format!("plan/{name} is paused: {}", status.detail), []),
        PlanState::Unspecified | PlanState::Queued | PlanState::Running => {
            verdict(Reason::InProgress, format!("plan/{name} has not ended yet"), [])
        }
        PlanState::Done | PlanState::Aborted => {
            let by_name: BTreeMap<&String, &Seen> = seen.iter().map(|it| (it.name(), it)).collect();
            let done = plan.moves.iter().filter(|planned| planned.state() == PlanMoveState::Done);
            let moved = done.filter_map(|planned| Some((planned, *by_name.get(&planned.tenant)?))).collect();
            let ended = EndedPlan { plan, spec: plan.spec.clone().unwrap_or_default(), status, by_name, moved, require_empty };
            OperationVerdict { warnings: ended.warnings(), ..ended.judge() }
        }
    }
}

struct EndedPlan<'a> {
    plan: &'a v1::Plan,
    spec: v1::PlanSpec,
    status: v1::PlanStatus,
    by_name: BTreeMap<&'a String, &'a Seen>,
    /// The moves that are done, with their tenants.
    moved: Vec<(&'a v1::PlanMove, &'a Seen)>,
    require_empty: bool,
}

impl EndedPlan<'_> {
    fn is_failover(&self) -> bool {
        self.spec.kind() == v1::PlanKind::Failover
    }

    fn moved_tenants(&self) -> impl Iterator<Item = &Seen> {
        self.moved.iter().map(|(_, seen)| *seen)
    }

    fn judge(&self) -> OperationVerdict {
        let name = &self.plan.name;
        if self.status.state() == PlanState::Aborted {
            return verdict(
                Reason::Aborted,
                format!("plan/{name} was aborted: {}", self.status.detail),
                self.missed().map(|it| &it.tenant),
            );
        }
        // A tenant without old volumes does not need its old cluster, so its trouble is only a warning.
        let returnable = Vec::from_iter(self.moved_tenants().filter(|it| it.migration().is_some()));
        self.check_returns()
            .or_else(|| self.check_reports())
            .or_else(|| self.check_moves())
            .or_else(|| self.check_emptiness())
            .or_else(|| check_moved(&returnable))
            .or_else(|| self.check_settled())
            .unwrap_or_else(|| verdict(Reason::Unspecified, format!("plan/{name} is done"), []))
    }

    /// For a plan that empties a place, a tenant that returns counts as a tenant that stays.
    fn check_returns(&self) -> Option<OperationVerdict> {
        let has_returned = |(planned, seen): &&(&v1::PlanMove, &Seen)| {
            place_of(planned, seen) == Some(&planned.source) && (seen.has_arrived_in_time || is_returning(planned, seen))
        };
        let returned = Vec::from_iter(self.moved.iter().filter(has_returned).map(|(planned, _)| *planned));
        let v1::PlanMove { tenant, source, .. } = returned.first().filter(|_| self.status.remaining.is_none())?;
        Some(verdict(Reason::TenantsReturned, format!("tenant/{tenant} returns to {source}"), returned.iter().map(|it| &it.tenant)))
    }

    /// Deleted tenants are not awaited if other tenants stay anyway.
    fn check_reports(&self) -> Option<OperationVerdict> {
        let wait = match self.status {
            v1::PlanStatus { starting: starting @ 1.., .. } => format!("tenants that are not ready yet: {starting}"),
            v1::PlanStatus { stopping: stopping @ 1.., remaining: Some(0), .. } if self.require_empty => {
                format!("deleted tenants that are not reported as stopped yet: {stopping}")
            }
            _ => return None,
        };
        Some(verdict(Reason::InProgress, format!("plan/{} is done; {wait}", self.plan.name), []))
    }

    /// A failover may skip moves, because tenants with data stay on purpose.
    fn missed(&self) -> impl Iterator<Item = &v1::PlanMove> {
        let meant_to_stay = BTreeSet::from_iter(self.plan.staying.iter().filter(|_| self.is_failover()).map(|it| &it.tenant));
        self.plan.moves.iter().filter(move |it| it.state() != PlanMoveState::Done && !meant_to_stay.contains(&it.tenant))
    }

    fn check_moves(&self) -> Option<OperationVerdict> {
        let missed = Some(Vec::from_iter(self.missed())).filter(|missed| !missed.is_empty())?;
        let reason =
            if missed.iter().any(|it| it.state() == PlanMoveState::Failed) { Reason::TenantsFailed } else { Reason::TenantsSkipped };
        let message = format!("{} of the {} moves of plan/{} did not happen", missed.len(), self.plan.moves.len(), self.plan.name);
        Some(verdict(reason, message, missed.iter().map(|it| &it.tenant)))
    }

    /// How many tenants the plan leaves, for people; `None` if it leaves none.
    fn leaves(&self) -> Option<String> {
        let (left, cluster) = (self.status.remaining.filter(|left| *left > 0)?, &self.spec.cluster);
        let place = if self.is_failover() { format!("of {cluster} stopped") } else { format!("in {cluster}") };
        Some(format!("plan/{} leaves {} {place}", self.plan.name, tenants(left)))
    }

    fn may_leave_tenants(&self) -> bool {
        self.status.unforeseen == 0 && !self.require_empty
    }

    fn may_leave_orphans(&self) -> bool {
        !self.require_empty || self.status.remaining != Some(0)
    }

    fn check_emptiness(&self) -> Option<OperationVerdict> {
        if self.require_empty && self.status.remaining.is_none() {
            return Some(verdict(
                Reason::TenantsLeft,
                format!("the service does not report which tenants plan/{} has left", self.plan.name),
                [],
            ));
        }
        if let Some(warning) = orphan_warning(&self.spec.cluster, self.status.orphans).filter(|_| !self.may_leave_orphans()) {
            return Some(verdict(Reason::OrphansLeft, warning, []));
        }
        let message = self.leaves().filter(|_| !self.may_leave_tenants())?;
        let living = self.by_name.values().copied().filter(|it| !is_deleted(&it.tenant));
        // The list of a failover also names the tenants that it has started.
        if self.is_failover() {
            let is_down = |it: &&Seen| it.cluster().is_none_or(|at| *at == self.spec.cluster) || it.is_troubled() || it.is_silent();
            return Some(verdict(Reason::TenantsLeft, message, living.filter(is_down).map(Seen::name)));
        }
        let (staying, living) = (&self.plan.staying, BTreeSet::from_iter(living.map(Seen::name)));
        let unforeseen =
            if self.status.unforeseen > 0 { format!(", {} of them unforeseen", self.status.unforeseen) } else { String::new() };
        let listed: String = staying.iter().take(MAX_LINES).map(|stays| format!("\n  tenant/{}: {}", stays.tenant, stays.why)).collect();
        let names = staying.iter().map(|stays| &stays.tenant).filter(|name| living.contains(name));
        Some(verdict(Reason::TenantsLeft, format!("{message}{unforeseen}:{listed}"), names))
    }

    /// A tenant may crash just after its start.
    fn check_settled(&self) -> Option<OperationVerdict> {
        let is_new = |it: &&Seen| state_of(&it.tenant) == TenantState::Running && !it.is_troubled() && it.unchanged_for < SETTLE_TIME;
        let started = self.by_name.values().copied().filter(|_| self.is_failover()).filter(is_new);
        about(Reason::Settling, started, |it| format!("tenant/{} has run for less than {} s", it.name(), SETTLE_TIME.as_secs()))
    }

    fn warnings(&self) -> Vec<String> {
        let departed = self.moved.iter().filter_map(|(planned, seen)| {
            let cluster = place_of(planned, seen).filter(|cluster| **cluster != planned.target)?;
            Some(format!("tenant/{} does not stay in {}: its place is {cluster} now", planned.tenant, planned.target))
        });
        let unready = self.moved.iter().filter(|(planned, _)| !planned.detail.is_empty()).map(|(planned, _)| {
            let v1::PlanMove { tenant, target, detail, .. } = planned;
            format!("tenant/{tenant} is not ready in {target}: {detail}; `roadstead describe migration {tenant}` shows what to do")
        });
        let mut warnings = Vec::from_iter(departed.take(MAX_LINES).chain(unready.take(MAX_LINES)));
        let troubled = Vec::from_iter(self.moved_tenants().filter(|it| it.migration().is_none() && (it.is_troubled() || it.is_silent())));
        warnings.extend(troubled.first().map(|first| {
            format!(
                "moved tenants in trouble: {}, such as {}; `roadstead get tenants --in-trouble` lists them",
                troubled.len(),
                first.name()
            )
        }));
        warnings.extend(orphan_warning(&self.spec.cluster, self.status.orphans).filter(|_| self.may_leave_orphans()));
        let foreseen = self.leaves().filter(|_| self.may_leave_tenants());
        warnings.extend(foreseen.map(|message| format!("{message}; with --require-empty, this ends with exit code 1")));
        warnings
    }
}

fn is_returning(planned: &v1::PlanMove, seen: &Seen) -> bool {
    seen.migration().is_some_and(|it| it.target == planned.source && it.stage() != MigrationStage::RollBack)
}

/// The cluster of a moved tenant. A tenant on its way back counts as being in its source.
fn place_of<'a>(planned: &'a v1::PlanMove, seen: &'a Seen) -> Option<&'a String> {
    if is_returning(planned, seen) { Some(&planned.source) } else { seen.cluster() }
}

/// What the tenants have that a roll-out leaves behind.
#[must_use]
pub fn left_with(rollout: &v1::Rollout) -> &'static str {
    if rollout.undo { "a failed version" } else { "another version" }
}

/// The version whose tenants a roll-out vouches for. `None` for an undo, which returns tenants to any version of the class.
#[must_use]
pub fn version_of(rollout: &v1::Rollout) -> Option<&str> {
    (!rollout.undo).then_some(rollout.version.as_str())
}

/// Whether a tenant should run, and has this version. `None` stands for any version.
#[must_use]
pub fn should_run_with(tenant: &v1::Tenant, version: Option<&str>) -> bool {
    let should_run = |spec: &v1::TenantSpec| !matches!(spec.desired(), v1::Desired::Hibernated | v1::Desired::Archived);
    !is_deleted(tenant)
        && tenant.spec.as_ref().is_some_and(|spec| should_run(spec) && version.is_none_or(|version| spec.version == version))
}

/// `seen` has the tenants of the class whose present state should count. It may leave out tenants that are reported without trouble, and
/// is read only if the roll-out itself has succeeded. `is_restoring`: the service waits for reports after a restore.
#[must_use]
pub fn of_rollout(rollout: &v1::Rollout, seen: impl IntoIterator<Item = Seen>, is_restoring: bool) -> OperationVerdict {
    let (class, why, v1::RolloutCounts { failed, skipped, unverified, .. }) =
        (&rollout.class, &rollout.why, rollout.counts.unwrap_or_default());
    let (reason, message) = match rollout.state() {
        _ if is_restoring => return service_restored(),
        RolloutState::Running => return verdict(Reason::InProgress, format!("rollout/{class} has not ended yet"), []),
        RolloutState::Paused => return verdict(Reason::Paused, format!("rollout/{class} is paused: {why}"), []),
        RolloutState::Unspecified | RolloutState::Stopped => (Reason::Stopped, format!("rollout/{class} has stopped: {why}")),
        RolloutState::Aborted => (Reason::Aborted, format!("rollout/{class} was aborted")),
        RolloutState::Done if failed + skipped > 0 => (
            if failed > 0 { Reason::TenantsFailed } else { Reason::TenantsSkipped },
            format!("rollout/{class} is done, but tenants have problems: {failed} failed, {skipped} skipped"),
        ),
        RolloutState::Done if rollout.left_behind > 0 => {
            (Reason::TenantsLeft, format!("rollout/{class} is done, but tenants keep {}: {}", left_with(rollout), rollout.left_behind))
        }
        RolloutState::Done => {
            let warning = (unverified > 0).then(|| format!("tenants that have the version, but have not run with it: {unverified}"));
            return OperationVerdict { warnings: Vec::from_iter(warning), ..check_version_holds(rollout, seen) };
        }
    };
    verdict(reason, message, rollout.problems.iter().map(|problem| &problem.tenant))
}

fn check_version_holds(rollout: &v1::Rollout, seen: impl IntoIterator<Item = Seen>) -> OperationVerdict {
    let (class, is_unknown) = (&rollout.class, |it: &Seen| it.is_silent() || !it.is_heard);
    let is_doubtful = |it: &Seen| should_run_with(&it.tenant, version_of(rollout)) && (is_unknown(it) || it.is_troubled());
    let mut doubtful = Vec::from_iter(seen.into_iter().filter(is_doubtful).take(MAX_LISTED));
    doubtful.sort_by(|a, b| a.name().cmp(b.name()));
    let unknown = doubtful.iter().filter(|it| is_unknown(it));
    let in_trouble = |it: &Seen| format!("rollout/{class} has ended, but tenant/{} is in trouble now", it.name());
    about(Reason::AgentSilent, unknown, |it| format!("tenant/{} may not run: the agent of its cluster does not report", it.name()))
        .or_else(|| about(Reason::NotReady, doubtful.iter(), in_trouble))
        .unwrap_or_else(|| verdict(Reason::Unspecified, format!("rollout/{class} is done"), []))
}

#[cfg(test)]
mod tests;
