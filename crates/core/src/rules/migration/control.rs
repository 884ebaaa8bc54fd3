//! Whether an operator may switch, pause, abort, finish or reverse a migration.

use super::{check_abort, detached_loss, has_lost_data, migration_of};
use crate::model::migration::{Control, Migration, Moving, OldCopy, Stage};
use crate::model::{FeatureLevel, Kind, ObservedPhase, Phase, Rejection, Tenant, in_use};
use crate::rules::routes::quiet_time;
use crate::rules::shared_storage::volume_plan;
use crate::state::State;

/// The refusal to finish a soak time when the tenant and its old volumes have both lost a volume. They may have lost different ones.
const BOTH_DAMAGED: &str =
    "its old volumes are damaged too, but may still have the data that it has lost; save that data, then confirm with --i-know";

/// Returns whether the request takes a move out of the queue.
///
/// # Errors
/// If the move is still in the queue and the request is not an abort.
pub(crate) fn check_queue_control(state: &State, tenant: &Tenant, control: Control) -> Result<bool, Rejection> {
    let is_queued = state.queued_move(tenant.id).is_some();
    if control == Control::EndSoak && (matches!(tenant.phase, Phase::Moving(_)) || !tenant.old_copies.is_empty()) {
        return Ok(false);
    }
    if is_queued && control != Control::Abort {
        return Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), "its move waits in the queue; it can only be aborted"));
    }
    Ok(is_queued)
}

/// Returns whether the request ends the soak times of old copies, and leaves the present migration, if any, as it is.
///
/// # Errors
/// If the tenant needs an old copy, or if a detached volume would be lost and the caller has not accepted this.
pub(crate) fn finishes_only_old_copies(state: &State, tenant: &Tenant, control: Control, accepts_loss: bool) -> Result<bool, Rejection> {
    if let Some(problem) = detached_loss(state, tenant).filter(|_| control == Control::EndSoak && !accepts_loss) {
        return Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), problem));
    }
    if control != Control::EndSoak || tenant.old_copies.is_empty() || check_control(state, tenant, control, accepts_loss).is_ok() {
        return Ok(false);
    }
    if has_lost_data(state, tenant.id) && tenant.old_copies.iter().any(|copy| copy.is_usable()) {
        let problem = "its old copies have data that it has lost, or is about to lose; `roadstead describe tenant` shows them";
        return Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), problem));
    }
    if has_lost_data(state, tenant.id) && !accepts_loss {
        return Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), BOTH_DAMAGED));
    }
    Ok(true)
}

/// The refusal for a tenant without a migration. A return to an old copy is an ordinary move, because the tenant has no room reserved there.
fn does_not_move(state: &State, tenant: &Tenant) -> String {
    let last = tenant.old_copies.iter().rfind(|copy| copy.is_usable()).and_then(|copy| state.cluster_by_id(copy.binding.cluster));
    let hint = last.map(|cluster| format!("; `roadstead move {} --to {}` returns it to its old copy", tenant.spec.name, cluster.spec.name));
    format!("it does not move{}", hint.unwrap_or_default())
}

/// Checks that the present stage allows an operator's request. Returns the migration.
pub(crate) fn check_control(
    state: &State,
    tenant: &Tenant,
    control: Control,
    accepts_loss: bool,
) -> Result<(Moving, Migration), Rejection> {
    let refused = |problem: &str| in_use(Kind::Tenant, tenant.spec.name.as_str(), problem);
    let (moving, record) = migration_of(state, tenant).ok_or_else(|| refused(&does_not_move(state, tenant)))?;
    let stage = moving.stage;
    if moving.deletion.is_some() {
        return Err(refused("it has been deleted; undelete it first"));
    }
    if control == Control::Abort && !accepts_loss {
        check_abort(state, tenant)?;
    }
    let may_return = record.may_return_by_itself() && !(record.has_lost_copy() && state.level() >= FeatureLevel::LAST_COPIES);
    let forwards = quiet_time(state, tenant, moving.source.cluster).is_some();
    let problem = match control {
        Control::Switch | Control::Pause | Control::Resume if stage > Stage::PreCopy => Some("it is past the copy in rounds"),
        Control::Abort if stage.is_switched() => Some("it was switched already; `roadstead migration back` returns it"),
        Control::Abort if stage == Stage::RollBack => Some("it is being aborted already"),
        Control::Revert if moving.is_return && !stage.is_switched() => Some("it is being copied back; abort that return first"),
        Control::Back | Control::Revert if !matches!(stage, Stage::Activate | Stage::Soak) => {
            Some("only a tenant that was switched, and whose old volumes are kept, can go back")
        }
        Control::Back | Control::Revert if record.has_lost_copy() => {
            Some("one of its old volumes is lost; finish this migration, then move the tenant again")
        }
        Control::Back if state.has_lost_volume(tenant.id) && state.level() >= FeatureLevel::OLD_COPIES => Some(
            "it has lost a volume in its target, so its data cannot be copied back; `roadstead migration revert` starts it with its old volumes",
        ),
        Control::Revert if !state.has_lost_volume(tenant.id) => {
            Some("it has not lost a volume in its target; `roadstead migration back` returns it with everything that it wrote")
        }
        Control::Revert if moving.target_seen != Some(ObservedPhase::Stopped) => {
            Some("the agent of its target has not reported that it is stopped; try again later")
        }
        Control::Revert if !accepts_loss => Some(
            "it would start with the volumes that it left at the switch, and lose everything that it wrote since, in all volumes; confirm with --i-know",
        ),
        Control::EndSoak if forwards && (!has_lost_data(state, tenant.id) || tenant.old_copies.iter().all(OldCopy::is_being_deleted)) => {
            None
        }
        Control::EndSoak if stage != Stage::Soak && (stage != Stage::Activate || may_return) => {
            Some("only a migration in the stage Soak can be finished, or in the stage Activate if the tenant will not return by itself")
        }
        Control::EndSoak if has_lost_data(state, tenant.id) && !record.has_lost_copy() => Some(
            "its old volumes have data that it has lost in its target, or is about to lose; `roadstead describe migration` shows the next step",
        ),
        Control::EndSoak if has_lost_data(state, tenant.id) && !accepts_loss && state.level() >= FeatureLevel::LAST_COPIES => {
            Some(BOTH_DAMAGED)
        }
        Control::ConfirmStopped if stage.is_switched() || stage == Stage::RollBack => {
            Some("it was switched already, or stays in its source")
        }
        Control::ConfirmStopped if may_source_go_on(state, tenant, &moving) => {
            Some("the agent of its source reports; its report is awaited")
        }
        Control::ConfirmStopped if !record.has_complete_copy() || record.has_lost_copy() => Some("no complete copy of its data exists"),
        Control::Switch
        | Control::Pause
        | Control::Resume
        | Control::Abort
        | Control::Back
        | Control::ConfirmStopped
        | Control::EndSoak
        | Control::Revert => None,
    };
    problem.map_or(Ok((moving, record)), |problem| Err(refused(problem)))
}

/// Whether a migration's source may still send a last copy: its agent reports, and has not stopped the tenant for the loss of a volume. A
/// disk that is handed over needs the source's agent to give it up.
fn may_source_go_on(state: &State, tenant: &Tenant, moving: &Moving) -> bool {
    let is_broken = state.has_lost_volume(tenant.id) && moving.is_stopped() && !volume_plan(state, tenant.id).shares_disks();
    let is_given_up = is_broken && state.level() >= FeatureLevel::LAST_COPIES;
    !is_given_up && state.cluster_by_id(moving.source.cluster).is_some_and(|cluster| !cluster.silent)
}
