//! A tenant that is hibernated or deleted reaches the stage `Soak` without a start in its target. If it is started later, the same rules
//! hold as in the stage `Activate`: the source keeps its volumes, and the tenant returns if it does not become ready.
//!
//! A tenant that was ready in its target, and fails there soon afterwards, returns in the same way.
//!
//! A tenant that is stopped, or moves on, while its start fails cannot return by itself. Its old volumes then stay until it has been ready.

use super::{Missing, Waits, was_changed_in};
use crate::model::migration::{Migration, Moving, SoakEnd, Stage, Step};
use crate::model::{ClusterId, Desired, EventKind, FeatureLevel, Millis, Phase, Tenant, Timestamp, Trouble, TroubleKind};
use crate::state::State;

/// Long enough for an agent to repeat a refused action a few times.
const BLOCKED_FOR: Millis = Millis::from_secs(15);
/// A failure this soon after a move is put down to the target.
const TRIAL: Millis = Millis::from_secs(600);

/// The migration of a tenant that is switched, and has a source to return to.
fn with_way_back<'a>(state: &'a State, tenant: &Tenant) -> Option<(Moving, &'a Migration)> {
    let (Phase::Moving(moving), Some(record)) = (tenant.phase, state.migration_of(tenant.id)) else { return None };
    let has_source = matches!(moving.stage, Stage::Activate | Stage::Soak);
    let has_way_back = record.is_planned_return(&moving) || (!moving.is_return && !record.is_stop_confirmed);
    let can_return = has_way_back && record.soak_end != SoakEnd::Early && !record.has_lost_copy();
    (has_source && can_return && state.level() >= FeatureLevel::LATE_STARTS).then_some((moving, record))
}

/// Like [`with_way_back`], for a tenant that should run and is not ready yet.
fn starting<'a>(state: &'a State, tenant: &Tenant) -> Option<(Moving, &'a Migration)> {
    let should_run = !tenant.phase.is_deleted() && tenant.spec.desired == Desired::Running;
    let trouble = state.trouble_of(tenant.id);
    // The source would start the tenant with the version of the backup.
    let has_later_version = trouble.is_some_and(|trouble| trouble.undone_class_change().is_some());
    // After a restore, a tenant may serve although its agent reports a trouble instead of a phase.
    let may_serve = |record: &Migration| record.id.incarnation != state.incarnation() && !trouble.is_some_and(is_outage);
    with_way_back(state, tenant).filter(|(moving, record)| should_run && !has_later_version && !moving.is_running() && !may_serve(record))
}

/// Like [`with_way_back`], for a tenant that was ready, and whose pods have failed within [`TRIAL`] without a change.
fn failing<'a>(state: &'a State, tenant: &Tenant) -> Option<(Moving, &'a Migration)> {
    let trouble = state.trouble_of(tenant.id).filter(|trouble| is_outage(trouble))?;
    let (moving, record) = with_way_back(state, tenant)?;
    // A wait becomes a new trouble when the time to start has passed.
    let waited = if trouble.kind == TroubleKind::Blocked { record.time_to_start() } else { Millis(0) };
    let events = state.events_of(tenant.id).0;
    let since_move = || events.iter().filter(|event| event.revision > record.id);
    // The only change of the spec that leaves the way back open is that of the desired state.
    let woken = since_move()
        .filter(|event| matches!(event.kind, EventKind::SpecChanged(_) | EventKind::Undeleted | EventKind::Woke))
        .map(|event| event.time);
    let is_early = trouble.since < woken.fold(record.stage_since, Timestamp::max).after(TRIAL).after(waited);
    let has_other_secrets = since_move().any(|event| matches!(event.kind, EventKind::SecretSet(_) | EventKind::SecretDeleted(_)));
    let is_unchanged = || !has_other_secrets && !was_changed_in(state, tenant, record);
    let should_run = !tenant.phase.is_deleted() && tenant.spec.desired == Desired::Running;
    (moving.stage == Stage::Soak && is_early && should_run && record.may_return_by_itself() && is_unchanged()).then_some((moving, record))
}

/// Whether a tenant's pods fail, and none still serves that a stop would end for good.
fn is_outage(trouble: &Trouble) -> bool {
    trouble.is_about_serving_pods() && !trouble.makes_stop_risky()
}

/// Whether a tenant in its soak time returns unless it becomes ready: it was stopped and should run again, or has failed soon after its move.
pub(crate) fn may_return_from_soak(state: &State, tenant: &Tenant) -> bool {
    starting(state, tenant).or_else(|| failing(state, tenant)).is_some_and(|(moving, _)| moving.stage == Stage::Soak)
}

/// Whether a tenant should run in its target, and has a trouble instead of being ready.
pub(crate) fn has_failed_start(state: &State, tenant: &Tenant) -> bool {
    is_unready(state, tenant) && starting(state, tenant).is_some()
}

/// Whether a switched tenant should run, is not ready, and could still return to its source.
#[must_use]
pub fn needs_way_back(state: &State, tenant: &Tenant) -> bool {
    tenant.spec.desired == Desired::Running && is_unready(state, tenant) && with_way_back(state, tenant).is_some()
}

/// Whether a tenant has been `Blocked` for [`BLOCKED_FOR`] since its switch. Only an operator would end that, so it need not use up its time to
/// become ready.
pub(super) fn is_start_blocked(state: &State, tenant: &Tenant, now: Timestamp) -> bool {
    let blocked = state.trouble_of(tenant.id).filter(|trouble| trouble.kind == TroubleKind::Blocked);
    blocked
        .zip(starting(state, tenant))
        .is_some_and(|(trouble, (_, record))| now.since(trouble.since.max(record.stage_since)) >= BLOCKED_FOR)
}

fn is_unready(state: &State, tenant: &Tenant) -> bool {
    state.trouble_of(tenant.id).is_some_and(|trouble| matches!(trouble.kind, TroubleKind::Waits | TroubleKind::Blocked))
}

/// Whether old volumes stay beyond their soak time: the tenant is not ready now, or its last start has failed.
pub(super) fn awaits_start(state: &State, tenant: &Tenant, soak_end: SoakEnd, now: Timestamp) -> bool {
    // The retention of a deleted tenant begins only when its migration has ended, so this wait needs its own limit.
    let deletion = if let Phase::Moving(moving) = tenant.phase { moving.deletion } else { None };
    let is_given_up = deletion.is_some_and(|deletion| deletion.purge || now >= deletion.since.after(state.retention(tenant)));
    match soak_end {
        SoakEnd::OnTime => is_unready(state, tenant) && !is_given_up,
        SoakEnd::AfterStart => !is_given_up,
        SoakEnd::Early => false,
    }
}

/// [`awaits_start`] for the source of a tenant's migration. A hibernated or sleeping tenant also waits while its class fails in the target.
pub(crate) fn source_awaits_start(state: &State, tenant: &Tenant, now: Timestamp) -> bool {
    with_way_back(state, tenant).is_some_and(|(moving, record)| {
        let is_due = record.soak_end == SoakEnd::OnTime && now >= record.stage_since.after(record.soak());
        let is_untried = !state.is_awake(tenant) && !tenant.phase.is_deleted();
        awaits_start(state, tenant, record.soak_end, now) || (is_due && is_untried && class_fails_in(state, tenant, moving.target.cluster))
    })
}

/// Whether another tenant of a tenant's class has moved into a cluster, and may return because it does not run there.
fn class_fails_in(state: &State, tenant: &Tenant, cluster: ClusterId) -> bool {
    let troubled = state.migrations().filter(|(id, _)| state.trouble_of(*id).is_some()).filter_map(|(id, _)| state.tenant_by_id(id));
    troubled
        .filter(|other| other.spec.class == tenant.spec.class && is_unready(state, other))
        .any(|other| starting(state, &other).or_else(|| failing(state, &other)).is_some_and(|(moving, _)| moving.target.cluster == cluster))
}

/// The next step of a tenant that [`may_return_from_soak`]; `None` if the usual rules of the soak time apply.
pub(super) fn after_late_start(state: &State, tenant: &Tenant, now: Timestamp) -> Option<Result<Step, Waits>> {
    let (moving, record) = starting(state, tenant).or_else(|| failing(state, tenant)).filter(|(moving, _)| moving.stage == Stage::Soak)?;
    // Agents report a tenant that has waited for too long as blocked, unless it runs briefly in between.
    let is_overdue = state.trouble_of(tenant.id).is_some_and(|trouble| {
        trouble.kind == TroubleKind::Blocked || (trouble.kind == TroubleKind::Waits && now.since(trouble.since) > record.time_to_start())
    });
    // A cordon does not hold the return back, not even after a drain: the old volumes are kept for this case.
    if is_overdue { Some(Ok(Step::Return)) } else { (!moving.is_running()).then(|| Err(Missing::Running.into())) }
}
