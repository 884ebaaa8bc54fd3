//! The command with which operators control a migration: switch, pause, abort, return and so on.

use super::migration::migration_of;
use super::{Applier, CommandResult, check_abort, find_tenant, in_use};
use crate::command::{FeatureLevel, Kind, Rejection};
use crate::history::EventKind;
use crate::id::{Name, TenantId};
use crate::migration::{AbortCause, Control, Migration, Moving, SoakEnd, Stage, Step, detached_loss, has_lost_data, lost_detached};
use crate::observed::TenantFacts;
use crate::request::ObservedPhase;
use crate::shared_storage::volume_plan;
use crate::state::State;
use crate::tenant::{Phase, Tenant};

/// The refusal to finish a soak time when the tenant and its old volumes have both lost a volume. They may have lost different ones.
const BOTH_DAMAGED: &str =
    "its old volumes are damaged too, but may still have the data that it has lost; save that data, then confirm with --i-know";

impl Applier<'_> {
    pub(super) fn control_migration(&mut self, name: &Name, control: Control, accepts_loss: bool) -> CommandResult {
        let mut tenant = find_tenant(self.state, name)?;
        if check_queue_control(self.state, &tenant, control)? {
            self.state.remove_queued_move(tenant.id);
            self.keep_tenant(tenant, Some(EventKind::MoveCancelled));
            return Ok(self.done());
        }
        if finishes_only_old_copies(self.state, &tenant, control, accepts_loss)? {
            tenant.old_copies.iter_mut().for_each(|copy| give_up_detached(self.state, tenant.id, &mut copy.facts));
            self.end_soak_of_old_copies(tenant);
            return Ok(self.done());
        }
        let (moving, mut record) = check_control(self.state, &tenant, control, accepts_loss)?;
        // A return resets the accepted loss, because the operator accepted it for the volumes in the other cluster.
        record.is_loss_accepted = accepts_loss || (record.is_loss_accepted && control != Control::Back);
        let revision = self.revision();
        match control {
            Control::Abort => return self.take_step(tenant, moving, record, Step::RollBack, Some(AbortCause::Requested)),
            // After an aborted return, the tenant may still have the pods that it had before. So the copy begins without a stop again.
            Control::Back if record.returns > 0 && self.state.level() >= FeatureLevel::OVERTAKEN_MOVES => {
                return self.take_step(tenant, Moving { stage: Stage::Soak, ..moving }, record, Step::Return, None);
            }
            Control::Back => return self.take_step(tenant, moving, record, Step::Return, None),
            Control::Switch => self.keep_migration(tenant.id, Migration { is_switch_requested: true, ..record }),
            Control::Pause | Control::Resume => {
                self.keep_migration(tenant.id, Migration { is_paused: control == Control::Pause, ..record })
            }
            // Switch in this same log entry, because the operator's confirmation is valid only while the source is silent or broken.
            Control::ConfirmStopped => {
                let record = Migration { is_stop_confirmed: true, is_paused: false, ..record };
                let mut after = moving.switched_at_once(revision);
                if self.state.level() >= FeatureLevel::COMPARED_REPORTS {
                    // The source has no record of a handover. After a restore, only this epoch shows that the target's data is newer.
                    (after.target.epoch, after.target_seen) = (revision, None);
                }
                self.switch_without_copy(tenant, moving, after, record);
            }
            Control::Revert => {
                let after = Moving { is_return: true, ..moving.switched_back(revision) };
                self.switch_without_copy(tenant, moving, after, record.reversed(true, self.state));
            }
            Control::EndSoak => {
                if accepts_loss {
                    tenant.old_copies.iter_mut().for_each(|copy| give_up_detached(self.state, tenant.id, &mut copy.facts));
                    give_up_detached(self.state, tenant.id, &mut record.other_facts);
                }
                let tenant = self.end_soak_of_old_copies(tenant);
                record.soak_end = SoakEnd::Early;
                if moving.stage == Stage::Activate {
                    return self.take_step(tenant, moving, record, Step::Soak, None);
                }
                self.keep_migration(tenant.id, record);
                // Report the tenant as changed, because the leader updates its index of soak times only when a tenant changes.
                self.touch_places(tenant.id);
            }
        }
        Ok(self.done())
    }

    fn switch_without_copy(&mut self, tenant: Tenant, before: Moving, after: Moving, record: Migration) {
        let event = EventKind::Switched { from: after.source.cluster, to: after.target.cluster };
        self.keep_moving(tenant, before, after, record, Some(event));
    }
}

/// Forgets that a copy has the detached volumes that the tenant has lost, so that they no longer keep the copy.
fn give_up_detached(state: &State, id: TenantId, copy: &mut TenantFacts) {
    copy.volumes.retain(|(name, _)| lost_detached(state, id).all(|lost| lost != name));
}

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
