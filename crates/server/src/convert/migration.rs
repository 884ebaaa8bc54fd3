//! Converts migrations: requests of operators, reports of movers, and the status of a migration.

use roadstead_api::v1;
use roadstead_api::v1::control_migration_request::Action;
use roadstead_api::v1::copy_intent::Side as WireSide;
use roadstead_core::decide::{self, PlannedMove};
use roadstead_core::id::{ClusterId, Name};
use roadstead_core::intent::CopyIntent;
use roadstead_core::join::Digest;
use roadstead_core::migration::{
    Control, CopyProgress, CopyReport, MAX_ADDRESS_BYTES, MAX_LEFT_CLAIMS, MAX_OBSTACLES, Migration, MoveCheck, MoveOptions, MoverState,
    MoverSupport, Moving, ObservedMover, ObservedProgress, ProgressReport, Round, Side, Stage, Step, differences, predicted_stop, troubles,
};
use roadstead_core::observed::{MAX_WHY_BYTES, TroubleKind, one_line};
use roadstead_core::shared_storage::{Way, choices_of, queued_way, volume_plan, way_of_migration};
use roadstead_core::state::State;
use roadstead_core::tenant::{Desired, Phase, Tenant};
use roadstead_core::time::{Millis, Timestamp};

use super::check::{At, Check};
use super::move_troubles::wire_trouble;
use super::shared_storage::{wire_choices, wire_reattach, wire_way};
use super::{report, window, wire_duration, wire_revision, wire_timestamp};

/// The longest stop that a caller may allow: a longer stop is a mistake.
pub const MAX_STOP: Millis = Millis::from_secs(24 * 3600);
/// The longest time that a source may keep its volumes.
const MAX_SOAK: Millis = Millis::from_secs(365 * 24 * 3600);
/// The longest name of a claim in Kubernetes.
const MAX_CLAIM_BYTES: usize = 253;

/// How a tenant should move.
pub fn options(check: &mut Check, at: At<'_>, wire: Option<&v1::MoveOptions>) -> Option<MoveOptions> {
    let defaults = MoveOptions::default();
    let Some(wire) = wire else { return Some(defaults) };
    let max_stop = check.optional(at.field("max_stop"), wire.max_stop.as_ref(), |check, at, length| check.duration(at, length, MAX_STOP));
    let soak = check.optional(at.field("soak"), wire.soak.as_ref(), |check, at, length| check.duration(at, length, MAX_SOAK));
    let window = window::window(check, at.field("window"), &wire.window);
    let leave = check.texts(at.field("leave"), &wire.leave, MAX_LEFT_CLAIMS, MAX_CLAIM_BYTES);
    let (max_stop, soak) = (max_stop?, soak?.unwrap_or(defaults.soak));
    Some(MoveOptions { max_stop, hold: wire.hold, soak, window: window?, accepts_loss: false, leave: leave? })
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

/// The report of movers in an agent's observation; `Some(None)` if the observation contains none.
pub fn copies(check: &mut Check, own: &Name, wire: &v1::ObserveRequest) -> Option<Option<CopyReport>> {
    if wire.mover_support.is_none() && wire.movers.is_empty() {
        return Some(None);
    }
    let support = wire.mover_support.as_ref().map(|support| MoverSupport {
        problem: one_line(&support.problem, MAX_WHY_BYTES),
        relay: one_line(&support.relay, MAX_ADDRESS_BYTES),
    });
    let movers = check.list(At::Top("movers"), &wire.movers, report::MAX_OBSERVED, mover)?;
    Some(Some(CopyReport { cluster: own.clone(), uid: wire.uid.clone(), support, movers }))
}

/// The progress of copies in an agent's observation; `Some(None)` if the observation contains none.
pub fn progress(check: &mut Check, own: &Name, wire: &v1::ObserveRequest) -> Option<Option<ProgressReport>> {
    let copies = check.list(At::Top("copies"), &wire.copies, report::MAX_OBSERVED, |check, at, copy: &v1::SeenCopy| {
        let id = report::tenant_uid(check, at.field("uid"), &copy.uid);
        let epoch = match check.required(at.field("epoch"), copy.epoch.as_ref()) {
            Some(epoch) => check.revision(at.field("epoch"), epoch),
            None => None,
        };
        let v1::CopyProgress { round, bytes_done, bytes_left, bytes_per_second, dirty_per_second } = copy.progress.unwrap_or_default();
        let progress = CopyProgress { round, bytes_done, bytes_left, bytes_per_second, dirty_per_second };
        Some(ObservedProgress { id: id?, epoch: epoch?, progress })
    })?;
    Some((!copies.is_empty()).then(|| ProgressReport { cluster: own.clone(), uid: wire.uid.clone(), copies }))
}

fn mover(check: &mut Check, at: At<'_>, wire: &v1::SeenMover) -> Option<ObservedMover> {
    let id = report::tenant_uid(check, at.field("uid"), &wire.uid);
    let epoch = match check.required(at.field("epoch"), wire.epoch.as_ref()) {
        Some(epoch) => check.revision(at.field("epoch"), epoch),
        None => None,
    };
    let fingerprint =
        if wire.fingerprint.is_empty() { Some(None) } else { digest(check, at.field("fingerprint"), &wire.fingerprint).map(Some) };
    let address = check.text(at.field("address"), &wire.address, MAX_ADDRESS_BYTES);
    let round = check.optional(at.field("round"), wire.round.as_ref(), round);
    let trouble = one_line(&wire.trouble, MAX_WHY_BYTES);
    let state = MoverState {
        fingerprint: fingerprint?,
        address: address?,
        round: round?,
        trouble,
        check: wire.check.as_ref().map(move_check).unwrap_or_default(),
    };
    Some(ObservedMover { id: id?, epoch: epoch?, state })
}

/// The result of an agent's check of a move. Values beyond the limits are shortened, so that one tenant cannot make a whole report invalid.
#[must_use]
pub fn move_check(wire: &v1::MoveCheck) -> MoveCheck {
    let length = |wire: Option<prost_types::Duration>| {
        let length = std::time::Duration::try_from(wire?).ok()?;
        Some(Millis(u64::try_from(length.as_millis()).ok()?).min(MAX_STOP))
    };
    let obstacles = wire.obstacles.iter().take(MAX_OBSTACLES).map(|obstacle| one_line(obstacle, MAX_WHY_BYTES)).collect();
    MoveCheck { obstacles, max_stop: length(wire.max_stop), ready_within: length(wire.ready_within), stop_within: length(wire.stop_within) }
}

fn round(check: &mut Check, at: At<'_>, wire: &v1::CopyRound) -> Option<Round> {
    let root = digest(check, at.field("root"), &wire.root);
    let duration = check.optional(at.field("duration"), wire.duration.as_ref(), |check, at, length| check.duration(at, length, MAX_SOAK));
    Some(Round {
        number: wire.number,
        is_final: wire.last,
        root: root?,
        files: wire.files,
        bytes: wire.bytes,
        sent: wire.sent_bytes,
        duration: duration?.unwrap_or_default(),
    })
}

fn digest(check: &mut Check, at: At<'_>, bytes: &[u8]) -> Option<Digest> {
    match bytes.try_into() {
        Ok(digest) => Some(Digest(digest)),
        Err(_) => check.refuse(at, format_args!("has {} bytes; a digest has 32", bytes.len())),
    }
}

/// Converts the intent of a volume copy, for the agent of the source or the target.
#[must_use]
pub fn wire_copy(copy: &CopyIntent) -> v1::CopyIntent {
    let side = match (copy.side, &copy.reattach) {
        (Side::Source, None) => WireSide::Source,
        (Side::Target, None) => WireSide::Target,
        // Older agents would ignore `reattach`, and treat the disks like copies. They do not act on a side that they do not know.
        (Side::Source, Some(_)) => WireSide::ReattachingSource,
        (Side::Target, Some(_)) => WireSide::ReattachingTarget,
    };
    v1::CopyIntent {
        migration: Some(wire_revision(copy.migration)),
        side: side.into(),
        stage: wire_stage(copy.stage).into(),
        peer_fingerprint: copy.peer.map(|digest| digest.0.to_vec().into()).unwrap_or_default(),
        peer_address: copy.peer_address.clone(),
        max_rate: copy.max_rate.unwrap_or(0),
        leave: copy.leave.clone(),
        forward_to: copy.forward_to.clone().map(|addresses| v1::ClusterEntry { addresses }),
        reattach: copy.reattach.as_ref().map(wire_reattach),
    }
}

/// Converts a stage.
#[must_use]
pub fn wire_stage(stage: Stage) -> v1::MigrationStage {
    match stage {
        Stage::Reserve => v1::MigrationStage::Reserve,
        Stage::PreCopy => v1::MigrationStage::PreCopy,
        Stage::Quiesce => v1::MigrationStage::Quiesce,
        Stage::FinalCopy => v1::MigrationStage::FinalCopy,
        Stage::Activate => v1::MigrationStage::Activate,
        Stage::Soak => v1::MigrationStage::Soak,
        Stage::Cleanup => v1::MigrationStage::Cleanup,
        Stage::RollBack => v1::MigrationStage::RollBack,
    }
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
    let waits_for = match decide::next_step(state, tenant, now) {
        Some(Err(waits)) => waits.message(volume_plan(state, tenant.id), tenant.spec.desired),
        Some(Ok(Step::CleanUp)) => "the target reports once more before the old volumes are deleted".to_owned(),
        Some(Ok(_)) | None => String::new(),
    };
    let is_copied = matches!(moving.stage, Stage::PreCopy | Stage::FinalCopy);
    let progress = state.copy_progress(tenant.id).filter(|_| is_copied);
    let (stop, max_stop) = (predicted_stop(state, tenant), Some(record.max_stop(state.move_policy())));
    let troubles = troubles(state, tenant.id, &moving);
    let waits_since = troubles.iter().map(|trouble| trouble.since).min().unwrap_or(record.stage_since);
    Some(v1::Migration {
        tenant: tenant.spec.name.to_string(),
        id: Some(wire_revision(record.id)),
        source: cluster_name(moving.source.cluster),
        target: cluster_name(moving.target.cluster),
        stage: wire_stage(moving.stage).into(),
        options: Some(wire_options(
            &MoveOptions { max_stop, soak: record.soak(), ..record.options.clone() },
            way_of_migration(state, tenant.id),
        )),
        volumes: wire_choices(choices_of(state, tenant.id)),
        start_time: Some(wire_timestamp(record.started)),
        stage_time: Some(wire_timestamp(record.stage_since)),
        waits_for,
        old_copies: super::old_copy::wire_all(state, tenant),
        paused: record.is_paused,
        reverse: moving.is_return,
        reverses_return: record.reverses_return(&moving),
        verified_round: record.verified_round().map(|round| wire_round(&round)),
        predicted_stop: stop.map(wire_duration),
        measured_stop: record.measured_stop(&moving).map(wire_duration),
        copied_until: record.copied_until.map(wire_timestamp),
        predicted_copy: record.predicted_copy().map(wire_duration),
        source_trouble: if moving.stage.is_switched() { trouble_of_old_place(record) } else { record.source.trouble.clone() },
        target_trouble: if moving.stage.is_switched() { String::new() } else { record.target.trouble.clone() },
        troubles: troubles.iter().map(|trouble| wire_trouble(trouble, cluster_name(moving.binding(trouble.side).cluster))).collect(),
        in_trouble: decide::is_migration_in_trouble(state, tenant, now),
        waited: Some(wire_duration(now.since(waits_since))),
        aborts_in: decide::abort_time(state, tenant).map(|time| wire_duration(time.since(now))),
        differences: differences(state, tenant.id),
        unready: tenant.spec.desired == Desired::Running && !moving.is_running(),
        hibernated: tenant.spec.desired != Desired::Running,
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
fn trouble_of_old_place(record: &Migration) -> String {
    let Some(trouble) = &record.other_facts.trouble else { return String::new() };
    match trouble.kind {
        TroubleKind::VolumeLost | TroubleKind::VolumeDeleting | TroubleKind::SecretLost => {
            "in the old cluster: a volume or secret is lost, so the tenant cannot return".to_owned()
        }
        TroubleKind::Waits | TroubleKind::Blocked | TroubleKind::HeldBack | TroubleKind::Warning => {
            format!("in the old cluster: {}", trouble.why)
        }
    }
}

fn wire_progress(progress: CopyProgress) -> v1::CopyProgress {
    let CopyProgress { round, bytes_done, bytes_left, bytes_per_second, dirty_per_second } = progress;
    v1::CopyProgress { round, bytes_done, bytes_left, bytes_per_second, dirty_per_second }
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
        old_copies: super::old_copy::wire_all(state, tenant),
        waits_for,
        in_trouble: decide::is_migration_in_trouble(state, tenant, now),
        ..v1::Migration::default()
    })
}

/// How a tenant should move.
#[must_use]
pub fn wire_options(options: &MoveOptions, way: Option<Way>) -> v1::MoveOptions {
    let MoveOptions { max_stop, hold, soak, window, accepts_loss: _, leave } = options;
    let window = window.as_ref().map(ToString::to_string).unwrap_or_default();
    v1::MoveOptions {
        max_stop: max_stop.map(wire_duration),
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

fn wire_round(round: &Round) -> v1::CopyRound {
    v1::CopyRound {
        number: round.number,
        last: round.is_final,
        root: round.root.0.to_vec().into(),
        files: round.files,
        bytes: round.bytes,
        sent_bytes: round.sent,
        duration: Some(wire_duration(round.duration)),
    }
}
