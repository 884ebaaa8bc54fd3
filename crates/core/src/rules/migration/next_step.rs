//! The next step of a migration, when its group, its plan, its windows and roll-outs are considered too.

use super::failed_targets::is_down_after_move;
use super::last_copy::partly_copied;
use super::late_start::{after_late_start, is_start_blocked};
use super::stop_time::predicted_shutdown;
use super::trouble::is_overdue;
use super::{
    Missing, Situation, Waits, abort_loses_data, detached_loss, doubt_about_target, has_lost_data, leaves_forwarder,
    loses_volume_if_stopped, may_return_from_soak, needs_old_volumes, next, source_awaits_start, source_waits_for_old_copy, troubles,
    why_target_is_forbidden,
};
use crate::model::migration::{Moving, Side, Stage, Step};
use crate::model::notice::{Notice, NoticeKind};
use crate::model::{EventKind, Phase, Tenant, TenantId, Timestamp};
use crate::rules::group::moved_with;
use crate::rules::maintenance::Schedule;
use crate::rules::plan::{Proof, proof_before_stop};
use crate::rules::rollout::{has_trouble, holds_repair_back, holds_rollout_back};
use crate::rules::secret::are_readable_in;
use crate::rules::shared_storage::volume_plan;
use crate::state::State;

/// The next step of a tenant's migration, or what the migration waits for; `None` if the tenant does not move.
#[must_use]
pub fn next_step(state: &State, tenant: &Tenant, now: Timestamp) -> Option<Result<Step, Waits>> {
    let step = own_step(state, tenant, now)?;
    // A member that is still starting may take its group back.
    let may_return = |other: &Tenant| matches!(other.phase, Phase::Moving(it) if !it.is_return && (it.stage == Stage::Activate || may_return_from_soak(state, other)));
    if step == Ok(Step::CleanUp)
        && !tenant.phase.is_deleted()
        && let Some(other) = moved_with(state, tenant).into_iter().find(may_return)
    {
        return Some(Err(Waits::Companion(other.spec.name)));
    }
    // The members of a group are stopped together and switched together, so they never run in different clusters.
    let Ok(common @ (Step::Quiesce | Step::Activate)) = step else { return Some(step) };
    // An intact tenant does not wait for a member that only an operator can abort.
    let is_stuck = |other: Tenant| own_step(state, &other, now) == Some(Err(Waits::OnlyCopy));
    if !abort_loses_data(state, tenant) && state.companions_of(tenant.id).any(is_stuck) {
        return Some(Ok(Step::RollBack));
    }
    let lags = |other: &Tenant| match own_step(state, other, now) {
        // A silent cluster may never answer, and this tenant is stopped.
        Some(Err(Waits::Silent(_))) if common == Step::Activate => false,
        Some(Ok(step)) if step == common => false,
        Some(_) | None => !matches!(other.phase, Phase::Moving(moving) if common == Step::Quiesce && moving.stage > Stage::PreCopy),
    };
    Some(match state.companions_of(tenant.id).find(lags) {
        Some(_) if is_late(state, tenant, now) => Ok(Step::RollBack),
        Some(other) => Err(Waits::Companion(other.spec.name)),
        None => step,
    })
}

/// Whether a tenant's stop has reached its deadline. No deadline justifies an abort that loses data.
fn is_late(state: &State, tenant: &Tenant, now: Timestamp) -> bool {
    let (Phase::Moving(moving), Some(record)) = (tenant.phase, state.migration_of(tenant.id)) else { return false };
    record.missed_deadline(&moving, tenant.spec.desired, state.move_policy(), now).is_some() && !abort_loses_data(state, tenant)
}

/// Like [`next_step()`], without regard to the tenant's group.
fn own_step(state: &State, tenant: &Tenant, now: Timestamp) -> Option<Result<Step, Waits>> {
    let Phase::Moving(moving) = tenant.phase else { return None };
    if leaves_forwarder(state, tenant) {
        return Some(Ok(Step::Finish));
    }
    let is_silent = |side: &Side| state.cluster_by_id(moving.binding(*side).cluster).is_some_and(|cluster| cluster.silent);
    let silent = [Side::Source, Side::Target].into_iter().find(is_silent);
    let (policy, loses_volume) = (state.move_policy(), loses_volume_if_stopped(state, tenant));
    let has_quiesce_failed = has_quiesce_failed(state, tenant.id, &moving);
    let needs_old_volumes = needs_old_volumes(state, tenant.id, &moving);
    let volumes = volume_plan(state, tenant.id);
    let step = next(
        &moving,
        state.migration_of(tenant.id)?,
        Situation {
            now,
            wall_clock: state.wall_clock(now),
            desired: tenant.spec.desired,
            silent,
            loses_volume,
            trouble: state.trouble_of(tenant.id).filter(|_| has_trouble(state, tenant.id)),
            is_start_blocked: is_start_blocked(state, tenant, now),
            has_quiesce_failed,
            needs_old_volumes,
            is_late: is_late(state, tenant, now),
            shutdown: predicted_shutdown(state, tenant),
            troubles: &troubles(state, tenant.id, &moving),
            volumes,
            policy,
        },
    );
    let is_soaking = matches!(step, Ok(Step::CleanUp) | Err(Waits::Evidence(Missing::SoakEnd)));
    if is_soaking && let Some(step) = after_late_start(state, tenant, now) {
        return Some(step);
    }
    if (step == Ok(Step::CleanUp) || is_soaking && is_down_after_move(state, tenant, now)) && source_awaits_start(state, tenant, now) {
        return Some(Err(Waits::FailedStart));
    }
    let step = match (step == Ok(Step::Quiesce)).then(|| proof_before_stop(state, tenant.id, now)).flatten() {
        Some(Proof::Refuted(_)) => Ok(Step::RollBack),
        Some(Proof::Awaited(canary)) => Err(Waits::Canary(canary)),
        Some(Proof::Given | Proof::Missing) | None => step,
    };
    let step = (step == Ok(Step::Quiesce))
        .then(|| doubt_about_target(state, tenant, now))
        .flatten()
        .map_or(step, |why| Err(Waits::CannotStart(why)));
    let is_forbidden = || why_target_is_forbidden(state, tenant, &moving).is_some();
    // The roll-out may bring the version with which the tenant can start, so the two must not wait for each other.
    let blocks_repair = match step {
        Err(Waits::CannotStart(_)) => holds_rollout_back(state, tenant),
        Err(Waits::Paused | Waits::Silent(_)) => false,
        Ok(_) | Err(_) => holds_repair_back(state, tenant),
    };
    if step == Ok(Step::RollBack) || blocks_repair || (!matches!(step, Err(Waits::Paused | Waits::Silent(_))) && is_forbidden()) {
        return Some(if abort_loses_data(state, tenant) { Err(Waits::OnlyCopy) } else { Ok(Step::RollBack) });
    }
    if matches!(step, Ok(Step::Quiesce) | Err(Waits::Switch))
        && let Some(why) = partly_copied(state, tenant)
    {
        return Some(Err(Waits::DetachedVolume(why)));
    }
    let step = step.and_then(|step| if step == Step::Quiesce { check_stop_allowed(state, tenant, &moving, now) } else { Ok(step) });
    // Waiting for the policy's window is in vain if the maintenance windows are never open at that time.
    let step = step.map_err(|waits| match (&waits, state.migration_of(tenant.id)) {
        (Waits::Window { .. }, Some(migration)) if migration.options.needs_maintenance_window() && !moving.is_return => {
            let schedule = Schedule::of(state, Some(tenant), &[moving.source.cluster, moving.target.cluster]);
            schedule.conflict(now).map_or(waits, Waits::Maintenance)
        }
        (Waits::LostData, _) if !has_lost_data(state, tenant.id) => detached_loss(state, tenant).map_or(waits, Waits::DetachedVolume),
        _ => waits,
    });
    if step == Ok(Step::CleanUp) && source_waits_for_old_copy(tenant) {
        let forwards = tenant.old_copies.iter().any(|copy| copy.shares_disks() && copy.only_forwards());
        return Some(Err(if forwards { Waits::Forwarder } else { Missing::OlderCopy.into() }));
    }
    let lacks_secrets = step == Ok(Step::Copy) && !are_readable_in(state, tenant.id, moving.target.cluster);
    Some(if lacks_secrets { Err(Waits::Secrets) } else { step })
}

/// Whether a tenant's migration has a trouble, is overdue, or waits for something that an operator must repair or decide. A queued move is
/// in trouble if its windows are never open together.
#[must_use]
pub fn is_migration_in_trouble(state: &State, tenant: &Tenant, now: Timestamp) -> bool {
    let queued = state.queued_move(tenant.id).filter(|queued| queued.options.needs_maintenance_window());
    let clusters = queued.zip(tenant.phase.binding()).map(|(queued, at)| [at.cluster, queued.to.unwrap_or(at.cluster)]);
    if clusters.is_some_and(|clusters| Schedule::of(state, Some(tenant), &clusters).conflict(now).is_some()) {
        return true;
    }
    let Phase::Moving(moving) = tenant.phase else { return false };
    state.migration_of(tenant.id).is_some_and(|record| is_overdue(&moving, record, now))
        || !troubles(state, tenant.id, &moving).is_empty()
        || matches!(next_step(state, tenant, now), Some(Err(waits)) if waits.needs_operator())
}

/// When the leader aborts a tenant's migration if its troubles stay; `None` if the leader keeps waiting.
#[must_use]
pub fn abort_time(state: &State, tenant: &Tenant) -> Option<Timestamp> {
    let Phase::Moving(moving) = tenant.phase else { return None };
    let (record, has_lost_data) = (state.migration_of(tenant.id)?, needs_old_volumes(state, tenant.id, &moving));
    troubles(state, tenant.id, &moving).iter().filter_map(|trouble| trouble.abort_time(&moving, record, has_lost_data)).min()
}

/// Returns the step that stops a tenant, unless a paused plan or a closed maintenance window prevents it.
fn check_stop_allowed(state: &State, tenant: &Tenant, moving: &Moving, now: Timestamp) -> Result<Step, Waits> {
    // An operator's switch and a return are urgent, so they wait for nothing.
    let Some(migration) = state.migration_of(tenant.id).filter(|migration| !migration.is_switch_requested && !moving.is_return) else {
        return Ok(Step::Quiesce);
    };
    if let Some(plan) = state.paused_plan_of(tenant.id) {
        return Err(Waits::PausedPlan(plan.clone()));
    }
    if migration.options.needs_maintenance_window() {
        Schedule::of(state, Some(tenant), &[moving.source.cluster, moving.target.cluster]).check(now).map_err(Waits::Maintenance)?;
    }
    Ok(Step::Quiesce)
}

/// Whether a tenant is being stopped for a move, and a `quiesce` step has failed during this stop. Each stop has its own epoch, so failures
/// of earlier stops do not count.
fn has_quiesce_failed(state: &State, id: TenantId, moving: &Moving) -> bool {
    let is_failure = |notice: &Notice| notice.kind == NoticeKind::QuiesceFailed && notice.epoch == moving.source.epoch;
    moving.stage == Stage::Quiesce
        && state.events_of(id).0.iter().any(|event| matches!(&event.kind, EventKind::Notice(notice) if is_failure(notice)))
}
