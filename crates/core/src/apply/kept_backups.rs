//! Lets only an operator's order shorten the life of a tenant's backups, and notices backups that are suddenly almost empty.

use super::applier::Applier;
use crate::model::backup::{Cause, Keep, Kept, Misdated, Point};
use crate::model::{FeatureLevel, Millis, Revision, Shape, Tenant, TenantId, TenantSpec, Timestamp};
use crate::sabotage::{self, Fault};

/// The start of the principals with the role `client`, which may not erase backups.
const CLIENT: &str = "client:";
/// A backup that is dated this long before its report counts as one from a wrong clock. A large backup takes hours.
const REPORTED_WITHIN: Millis = Millis::from_secs(6 * 3600);
/// A new leader records the lag of replicated time within this time.
const LAG_RECORDED_WITHIN: Millis = Millis::from_secs(60);

impl Applier<'_> {
    /// Must see every change of a tenant's spec.
    pub(super) fn protect_backups(&mut self, before: Option<&Tenant>, after: &Tenant) {
        let Some(before) = before.map(|it| &it.spec).filter(|it| it.backup != after.spec.backup || !has_same_version(it, &after.spec))
        else {
            return;
        };
        if self.state.level() < FeatureLevel::KEPT_BACKUPS || self.state.backups_of(after.id).is_none() {
            return;
        }
        let (id, spec, caller) = (after.id, &after.spec, self.caller());
        let (old, is_undo) = (self.state.backup_policy(before).cloned(), !has_same_version(before, spec) && self.is_in_undo(after));
        let restored = self.state.restore_of(id).map(|it| it.point.class.clone());
        // An undo takes a version back as a whole, because the version's policy may be what has failed.
        let restored = restored.filter(|(class, version)| !is_undo && (class, version) == (&spec.class, &spec.version));
        let is_carried = spec.backup.is_none() && before.backup.is_none();
        self.change_kept(id, |kept| {
            // A kept policy rests while the tenant has another version, so that an undo brings it back.
            let earlier = kept.policy.take().filter(|((class, version), _)| is_undo || (class, version) != (&spec.class, &spec.version));
            kept.policy = restored.zip(old.clone()).or(earlier).filter(|_| is_carried);
        });

        let (new, is_client) = (self.state.backup_policy(spec), caller.as_str().starts_with(CLIENT));
        let states_keep = spec.backup.as_ref().is_some_and(|own| before.backup.as_ref().map(|it| it.keep) != Some(own.keep));
        // Without a policy nothing expires, so the end of a policy is no order to shorten anything.
        let is_order = !is_client && !is_undo && new.is_some() || sabotage::has(Fault::ShortenWithoutOrder);
        let (weakened, revision, now) = (old.filter(|old| old.is_weakened_by(new)), self.revision(), self.time());
        self.change_kept(id, |kept| match weakened {
            _ if is_order && states_keep => (kept.hold, kept.weakened_by) = (None, None),
            Some(old) if !is_order => {
                kept.hold(&old, revision, now);
                if is_client {
                    kept.weakened_by = Some((caller, now));
                }
            }
            Some(_) | None => {}
        });
    }

    fn is_in_undo(&self, tenant: &Tenant) -> bool {
        let rollout = self.state.rollout_of(tenant.spec.class.as_str());
        rollout.is_some_and(|it| it.is_undo && !it.state.has_ended() && self.state.member_of(&it.class, tenant.id).is_some())
    }

    /// Compares the date of a reported backup with the leader's clock.
    pub(super) fn check_date(&mut self, id: TenantId, point: &Point) {
        let reported = self.state.wall_clock(self.time());
        // The backups from a clock that is behind would expire as soon as the clock is corrected. Dates decide for a week at most: after
        // that, `keep` counts periods.
        if reported.since(point.time) > REPORTED_WITHIN {
            self.hold_for_a_week(id, point.next_revision());
        }
        if point.is_ahead_of(reported) && self.state.level() >= FeatureLevel::KEPT_BACKUPS {
            self.state.records.misdated_backups.insert(id, Misdated { shape: Shape::default(), dated: point.time, reported });
        }
    }

    /// Must follow a change of the lag. `stale` is the time of the wall clock by the earlier lag.
    pub(super) fn follow_wall_clock(&mut self, stale: Timestamp) {
        let reported = self.state.wall_clock(self.time());
        // A long outage looks like a leader whose clock is ahead, and its clusters may have the same wrong time.
        if reported.since(stale) > REPORTED_WITHIN {
            self.hold_all(self.revision());
        }
        // After an outage, agents report their backups before the leader has recorded the lag.
        let recent = self.state.records.misdated_backups.iter().filter(|(_, it)| it.reported.0.abs_diff(stale.0) < LAG_RECORDED_WITHIN.0);
        for (id, known) in Vec::from_iter(recent.map(|(id, known)| (*id, *known))) {
            self.state.records.misdated_backups.insert(id, Misdated { reported, ..known });
        }
    }

    /// A restored service may have forgotten a longer `keep`. The hold gives operators time to apply it again.
    pub(super) fn hold_after_restore(&mut self) {
        self.hold_all(Revision { incarnation: self.state.incarnation(), index: 0 });
    }

    fn hold_all(&mut self, below: Revision) {
        Vec::from_iter(self.state.backed_up()).into_iter().for_each(|id| self.hold_for_a_week(id, below));
    }

    fn hold_for_a_week(&mut self, id: TenantId, below: Revision) {
        if self.state.level() >= FeatureLevel::KEPT_BACKUPS {
            let until = self.time().after(Keep::WEEK);
            self.change_kept(id, |kept| kept.hold_until(below, until));
        }
    }

    /// Must be called before `point` becomes the newest backup. A requested backup confirms the size of the previous one.
    pub(super) fn compare_backup_size(&mut self, id: TenantId, point: &Point) {
        let newest = self.state.backups_of(id).and_then(|it| it.newest.as_ref());
        let Some(previous) = newest.map(|it| it.bytes).filter(|_| self.state.level() >= FeatureLevel::KEPT_BACKUPS) else { return };
        self.change_kept(id, |kept| {
            let usual = kept.shrunk_from.filter(|_| point.cause != Cause::Requested).unwrap_or_default().max(previous);
            kept.shrunk_from = point.is_almost_empty(usual).then_some(usual);
        });
    }

    fn change_kept(&mut self, id: TenantId, change: impl FnOnce(&mut Kept)) {
        let mut kept = self.state.kept_backups(id).cloned().unwrap_or_default();
        change(&mut kept);
        if kept == Kept::default() {
            self.state.records.kept_backups.remove(&id);
        } else {
            self.state.records.kept_backups.insert(id, kept);
        }
    }
}

fn has_same_version(one: &TenantSpec, other: &TenantSpec) -> bool {
    (&one.class, &one.version) == (&other.class, &other.version)
}
