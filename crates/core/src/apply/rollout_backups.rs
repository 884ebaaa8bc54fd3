//! The backups of `rollout --backup`, and the restores of its undo. Such a restore gives the member its version, in place of a step.

use super::applier::Applier;
use crate::model::backup::{Point, RolloutWork};
use crate::model::rollout::{MemberStatus, RolledOut, Rollout, RolloutState};
use crate::model::{FeatureLevel, Tenant, TenantId};
use crate::rules::rollout::{Prepared, prepared};

impl Applier<'_> {
    pub(super) fn prepare_member(&mut self, rollout: &Rollout, id: TenantId) {
        let is_waiting = self.state.member_of(&rollout.class, id).is_some_and(|member| member.status == MemberStatus::Waiting);
        if let Some(tenant) = self.state.tenant_by_id(id).filter(|_| is_waiting && rollout.state == RolloutState::Running)
            && let Ok(Prepared::Needs(request)) = prepared(self.state, rollout, &tenant, self.time())
            && self.backup(&request).is_ok()
        {
            let work = RolloutWork { rollout: rollout.id, request: self.revision(), made: None };
            self.change_backups(id, |backups| backups.extras.rollout = Some(work));
        }
    }

    /// `before` is the tenant before its change. An undo passes over a version with which it was not ready, and needs the earlier backup.
    pub(super) fn keep_backup_for_undo(&mut self, before: &Tenant, backup: Option<Point>) {
        let has_worked = self.state.failed_version(&before.spec.class, &before.spec.version).is_none_or(|it| !it.is_unready(before.id));
        if has_worked && self.state.backups_of(before.id).is_some_and(|it| it.extras.before_rollout != backup) {
            self.change_backups(before.id, |backups| backups.extras.before_rollout = backup);
        }
    }

    /// The tenant's record after its return to `version`; `None` unless an undo has begun its restore.
    pub(super) fn undone_by_restore(&self, tenant: &Tenant, version: &str) -> Option<RolledOut> {
        let (rollout, record) = (self.state.rollout_of(tenant.spec.class.as_str())?, self.state.backups_of(tenant.id)?);
        let is_of_undo = rollout.is_undo && record.extras.rollout?.rollout == rollout.id;
        let returns = tenant.spec.version != version && record.extras.before_rollout.as_ref() == Some(&record.restoring()?.point);
        (is_of_undo && returns).then(|| RolledOut::after(self.state.rolled_out(tenant.id), rollout, &tenant.spec.version, version))
    }

    pub(super) fn await_restored_member(&mut self, tenant: &Tenant, rolled: RolledOut) {
        self.state.records.rolled_out.insert(tenant.id, rolled);
        let changing = MemberStatus::Changing { since: self.time(), was_troubled: false };
        self.update_member(&tenant.spec.class, tenant.id, |status| (*status == MemberStatus::Waiting).then_some(changing));
    }

    /// The time to become ready begins when the backup is written.
    pub(super) fn restart_time_of_member(&mut self, id: TenantId) {
        let Some(tenant) = self.state.tenant_by_id(id).filter(|_| self.state.level() >= FeatureLevel::RECOVERY) else { return };
        let since = self.time();
        self.update_member(&tenant.spec.class, id, |status| {
            let MemberStatus::Changing { was_troubled, .. } = *status else { return None };
            Some(MemberStatus::Changing { since, was_troubled })
        });
    }
}
