//! The command with which operators control a migration: switch, pause, abort, return and so on.

use super::applier::{Applier, CommandResult};
use crate::model::migration::{AbortCause, Control, Migration, Moving, SoakEnd, Stage, Step};
use crate::model::{EventKind, FeatureLevel, Name, Tenant, TenantFacts, TenantId};
use crate::rules::find_tenant;
use crate::rules::migration::{check_control, check_queue_control, finishes_only_old_copies, lost_detached};
use crate::state::State;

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
                if self.state.level() >= FeatureLevel::RESTORES_AFTER_MOVES {
                    self.pin_backups(tenant.id);
                }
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
