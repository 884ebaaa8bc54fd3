//! Converts migrations: requests of operators, and the status of a migration.

use roadstead_api::v1;
use roadstead_api::v1::control_migration_request::Action;
use roadstead_core::decide::PlannedMove;
use roadstead_core::model::migration::{
    Control, CopyProgress, GateState, MAX_LEFT_CLAIMS, Migration, MoveOptions, Moving, Prediction, Stage, Step, StopLimits,
};
use roadstead_core::model::shared_storage::Way;
use roadstead_core::model::{ClusterId, Desired, Millis, Phase, Tenant, Timestamp, TroubleKind};
use roadstead_core::rules::migration::{abort_time, differences, is_migration_in_trouble, next_step, predicted_stop, troubles};
use roadstead_core::rules::shared_storage::{choices_of, queued_way, volume_plan, way_of_migration};
use roadstead_core::state::State;

use crate::check::{At, Check};
use crate::intent::wire_stage;
use crate::move_troubles::wire_trouble;
use crate::movers::{MAX_SOAK, MAX_STOP, wire_progress, wire_round};
use crate::shared_storage::{wire_choices, wire_way};
use crate::values::{wire_duration, wire_revision, wire_timestamp};
use crate::window;

/// The longest name of a claim in Kubernetes.
const MAX_CLAIM_BYTES: usize = 253;

/// How a tenant should move.
pub fn options(check: &mut Check, at: At<'_>, wire: Option<&v1::MoveOptions>) -> Option<MoveOptions> {
    let defaults = MoveOptions::default();
    let Some(wire) = wire else { return Some(defaults) };
    let max_stop = check.optional_duration(at.field("max_stop"), wire.max_stop.as_ref(), MAX_STOP);
    let deadline = deadline(check, at.field("deadline"), wire.deadline.as_ref());
    let soak = check.optional_duration(at.field("soak"), wire.soak.as_ref(), MAX_SOAK);
    let window = window::window(check, at.field("window"), &wire.window);
    let leave = check.texts(at.field("leave"), &wire.leave, MAX_LEFT_CLAIMS, MAX_CLAIM_BYTES);
    let (max_stop, soak) = (max_stop?, soak?.unwrap_or(defaults.soak));
    Some(MoveOptions { max_stop, deadline: deadline?, hold: wire.hold, soak, window: window?, accepts_loss: false, leave: leave? })
}

/// The deadline of a stop; `Some(None)` if there is none.
pub(crate) fn deadline(check: &mut Check, at: At<'_>, wire: Option<&prost_types::Duration>) -> Option<Option<Millis>> {
    match check.optional_duration(at, wire, MAX_STOP)? {
        Some(Millis(0)) => check.refuse(at, "must be more than 0; leave it out for no deadline"),
        deadline => Some(deadline),
    }
}

/// What an operator changes about a migration.
pub fn control(check: &mut Check, at: At<'_>, number: i32) -> Option<Control> {
    Some(match check.known::<Action>(at, number)? {
        Action::Unspecified => return check.refuse(at, "must be SWITCH, PAUSE, RESUME, ABORT, BACK, CONFIRM_STOPPED, FINISH or REVERT"),
        Action::Switch => Control::Switch,
        Action::Pause => Control::Pause,
        Action::Resume => Control::Resume,
        Action::Abort => Control::Abort,
        Action::Back => Control::Back,
        Action::ConfirmStopped => Control::ConfirmStopped,
        Action::Finish => Control::EndSoak,
        Action::Revert => Control::Revert,
    })
}

/// The clusters of a tenant that moves, for its status.
#[must_use]
pub fn wire_move(moving: &Moving, cluster_name: &dyn Fn(ClusterId) -> String) -> v1::TenantMove {
    let (source, target) = (cluster_name(moving.source.cluster), cluster_name(moving.target.cluster));
    v1::TenantMove { source, target, stage: wire_stage(moving.stage).into() }
}

/// The migration of a tenant; `None` if the tenant does not move.
#[must_use]
pub fn wire(state: &State, tenant: &Tenant, now: Timestamp, cluster_name: &dyn Fn(ClusterId) -> String) -> Option<v1::Migration> {
    let Phase::Moving(moving) = tenant.phase else { return None };
    let record = state.migration_of(tenant.id)?;
    let waits_for = match next_step(state, tenant, now) {
        Some(Err(waits)) => waits.message(volume_plan(state, tenant.id), tenant.spec.desired),
        Some(Ok(Step::CleanUp)) => "the target reports once more before the old volumes are deleted".to_owned(),
        Some(Ok(_)) | None => String::new(),
    };
    let waits_for = match state.trouble_of(tenant.id).filter(|it| moving.stage == Stage::Activate && it.kind == TroubleKind::Waits) {
        Some(trouble) if !moving.is_return => format!("{waits_for} ({}); `roadstead migration back` returns it", trouble.why),
        Some(_) | None => waits_for,
    };
    let is_copied = matches!(moving.stage, Stage::PreCopy | Stage::FinalCopy);
    let progress = state.copy_progress(tenant.id).filter(|_| is_copied);
    let (predicted, StopLimits { max_stop, deadline }) = (predicted_stop(state, tenant), record.limits(state.move_policy()));
    let (stop, deadline) = (predicted.map(|predicted| predicted.expected), deadline.filter(|_| !moving.is_return));
    let gate_problem = [(&record.source, moving.source), (&record.target, moving.target)].into_iter().find_map(|(mover, place)| {
        let GateState::Failed(why) = &mover.check.gate else { return None };
        Some(format!("in {}: {why}", cluster_name(place.cluster)))
    });
    let troubles = troubles(state, tenant.id, &moving);
    let waits_since = troubles.iter().map(|trouble| trouble.since).min().unwrap_or(record.stage_since);
    Some(v1::Migration {
        tenant: tenant.spec.name.to_string(),
        id: Some(wire_revision(record.id)),
        source: cluster_name(moving.source.cluster),
        target: cluster_name(moving.target.cluster),
        stage: wire_stage(moving.stage).into(),
        options: Some(wire_options(
            &MoveOptions { max_stop: Some(max_stop), deadline, soak: record.soak(), ..record.options.clone() },
            way_of_migration(state, tenant.id),
        )),
        volumes: wire_choices(choices_of(state, tenant.id)),
        start_time: Some(wire_timestamp(record.started)),
        stage_time: Some(wire_timestamp(record.stage_since)),
        waits_for,
        old_copies: crate::old_copy::wire_all(state, tenant),
        paused: record.is_paused,
        reverse: moving.is_return,
        reverses_return: record.reverses_return(&moving),
        verified_round: record.verified_round().map(|round| wire_round(&round)),
        predicted_stop: stop.map(wire_duration),
        predicted_range: predicted.map(|Prediction { least, most, is_guess, .. }| v1::StopRange {
            least: Some(wire_duration(least)),
            most: Some(wire_duration(most)),
            guess: is_guess,
        }),
        gate_problem: gate_problem.unwrap_or_default(),
        measured_stop: record.measured_stop(&moving).map(wire_duration),
        old_volume_lost: moving.stage.is_switched()
            && record.other_facts.trouble.as_ref().is_some_and(|it| it.kind == TroubleKind::VolumeLost),
        copied_until: record.copied_until.map(wire_timestamp),
        predicted_copy: record.predicted_copy().map(wire_duration),
        source_trouble: if moving.stage.is_switched() { trouble_of_old_place(record, &moving) } else { record.source.trouble.clone() },
        target_trouble: if moving.stage.is_switched() { String::new() } else { record.target.trouble.clone() },
        troubles: troubles.iter().map(|trouble| wire_trouble(trouble, cluster_name(moving.binding(trouble.side).cluster))).collect(),
        in_trouble: is_migration_in_trouble(state, tenant, now),
        waited: Some(wire_duration(now.since(waits_since))),
        aborts_in: abort_time(state, tenant).map(|time| wire_duration(time.since(now))),
        differences: differences(state, tenant.id),
        unready: tenant.spec.desired == Desired::Running && !moving.is_running(),
        hibernated: tenant.spec.desired != Desired::Running,
        asleep: state.is_asleep(tenant.id),
        progress: progress.map(wire_progress),
        max_rate: record.max_rate.unwrap_or(0),
        predicted_end: progress.and_then(|progress| predicted_end(record, &progress, stop, state.time())).map(wire_timestamp),
    })
}

/// Predicts when the tenant will run in the target. Assumes that the tenant is stopped after the current round of copying.
fn predicted_end(record: &Migration, progress: &CopyProgress, stop: Option<Millis>, now: Timestamp) -> Option<Timestamp> {
    let waits = record.is_paused || record.options.hold && !record.is_switch_requested;
    let left = progress.bytes_left.saturating_mul(1000).checked_div(progress.bytes_per_second).filter(|_| !waits)?;
    Some(now.after(Millis(left)).after(stop.unwrap_or_default()))
}

/// The trouble in the cluster that a tenant has left. The agent's advice about lost data is replaced, because it assumes that the tenant
/// should still run in that cluster.
fn trouble_of_old_place(record: &Migration, moving: &Moving) -> String {
    let Some(trouble) = &record.other_facts.trouble else { return String::new() };
    match trouble.kind {
        // The loss is usually the reason for the return, and nothing is left to do about it.
        TroubleKind::VolumeLost if moving.is_return => String::new(),
        TroubleKind::VolumeLost | TroubleKind::VolumeDeleting | TroubleKind::SecretLost => {
            "in the old cluster: a volume or secret is lost, so the tenant cannot return".to_owned()
        }
        TroubleKind::Waits | TroubleKind::Blocked | TroubleKind::HeldBack | TroubleKind::Warning => {
            format!("in the old cluster: {}", trouble.why)
        }
    }
}

/// The queued move of a tenant; `None` if the tenant is not in the queue.
#[must_use]
pub fn wire_queued(
    state: &State,
    tenant: &Tenant,
    waits_for: String,
    now: Timestamp,
    cluster_name: &dyn Fn(ClusterId) -> String,
) -> Option<v1::Migration> {
    let queued = state.queued_move(tenant.id)?;
    Some(v1::Migration {
        tenant: tenant.spec.name.to_string(),
        id: Some(wire_revision(queued.turn.revision)),
        source: tenant.phase.binding().map(|binding| cluster_name(binding.cluster)).unwrap_or_default(),
        target: queued.to.map(cluster_name).unwrap_or_default(),
        stage: v1::MigrationStage::Queued.into(),
        options: Some(wire_options(&queued.options, queued_way(state, tenant.id))),
        start_time: Some(wire_timestamp(queued.since)),
        stage_time: Some(wire_timestamp(queued.since)),
        waited: Some(wire_duration(now.since(queued.since))),
        hibernated: tenant.spec.desired != Desired::Running,
        asleep: state.is_asleep(tenant.id),
        old_copies: crate::old_copy::wire_all(state, tenant),
        waits_for,
        in_trouble: is_migration_in_trouble(state, tenant, now),
        ..v1::Migration::default()
    })
}

/// How a tenant should move.
#[must_use]
pub fn wire_options(options: &MoveOptions, way: Option<Way>) -> v1::MoveOptions {
    let MoveOptions { max_stop, deadline, hold, soak, window, accepts_loss: _, leave } = options;
    let window = window.as_ref().map(ToString::to_string).unwrap_or_default();
    v1::MoveOptions {
        max_stop: max_stop.map(wire_duration),
        deadline: deadline.map(wire_duration),
        hold: *hold,
        soak: Some(wire_duration(*soak)),
        window,
        leave: leave.clone(),
        volumes: wire_way(way),
    }
}

/// One move of a plan, with a human-readable reason.
#[must_use]
pub fn wire_planned(planned: &PlannedMove, cluster_name: &dyn Fn(ClusterId) -> String) -> v1::PlannedMove {
    let PlannedMove { id: _, tenant, source, tenants, high_water, target, target_share_ppm, bytes, price_micros } = planned;
    let (source, target) = (cluster_name(*source), cluster_name(*target));
    let used = target_share_ppm / 10_000;
    let why = format!(
        "{source} has {tenants} tenants, more than its high-water mark of {high_water}; {target} has most room of the clusters that fit ({used}% used)"
    );
    v1::PlannedMove { tenant: tenant.to_string(), source, target, why, bytes: *bytes, price_micros: *price_micros }
}
