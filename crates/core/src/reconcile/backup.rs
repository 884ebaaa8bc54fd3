//! Decides when an agent backs a tenant up or restores it, and which backups expire.

use std::collections::{BTreeMap, BTreeSet};

use super::step::with_stop_blocker;
use super::{Condition, NamespaceSeen, Step, TenantSeen, undone_class_change};
use crate::model::backup::{BackupIntent, Backups, Cause, Consistency, DID_NOT_STOP, Keep, News, Point, RestoreStage};
use crate::model::intent::TenantIntent;
use crate::model::{MAX_TROUBLE_BYTES, Millis, Revision, Role, Timestamp, one_line};

/// How many restores run at a time in a cluster.
pub const RESTORES_AT_ONCE: usize = 8;
/// How much longer than its class allows a tenant may need to stop for a restore. Clouds take minutes to detach a disk.
const STOP_MARGIN: Millis = Millis::from_secs(300);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// `Live` stands for every backup of a tenant that may write.
    BackUp(Cause, Consistency),
    /// A stage of the restore with this id.
    Restore(Revision, RestoreStage),
    /// A trial restore of the newest backup.
    Verify(Cause),
    /// The erasure with this request.
    Erase(Revision),
}

impl Work {
    /// Whether work that has begun in the tenant's present epoch, at the revision `began` of its backups, may go on.
    #[must_use]
    pub fn is_wanted(self, began: Revision, tenant: &TenantIntent, backup: &BackupIntent) -> bool {
        match self {
            // The backup would name the earlier class version, but have data that the later one has migrated.
            Self::BackUp(..) | Self::Verify(_) if tenant.restore.class_set_at > began => false,
            Self::BackUp(_, consistency) => backup.policy.is_some() && (consistency == Consistency::Live || tenant.role == Role::Stopped),
            Self::Restore(id, stage) => backup.record.restoring().is_some_and(|it| (it.id, it.stage) == (id, stage)),
            Self::Verify(_) => backup.policy.is_some(),
            Self::Erase(request) => backup.record.erasing() == Some(request),
        }
    }
}

/// What may begin now. `newest` may be a backup that the placement service has not recorded yet. `has_woken` is
/// whether the agent has woken the tenant since that backup.
#[must_use]
pub fn next(
    tenant: &TenantIntent,
    backup: &BackupIntent,
    (newest, has_woken): (Option<&Point>, bool),
    (seen, step): (&TenantSeen, &Step),
    now: Timestamp,
) -> Option<Work> {
    let is_claimed = seen.namespace == NamespaceSeen::Ours(tenant.epoch);
    if let Some(restore) = backup.record.restoring() {
        let may_begin = match restore.stage {
            RestoreStage::Check => true,
            RestoreStage::Save => seen.stopped,
            RestoreStage::Write => is_claimed && (!seen.receiving || seen.stopped && step.actions.is_empty()),
            RestoreStage::Done | RestoreStage::Aborted => false,
        };
        return may_begin.then_some(Work::Restore(restore.id, restore.stage));
    }
    if let Some(request) = backup.record.erasing() {
        return Some(Work::Erase(request));
    }
    let policy = backup.policy.as_ref()?;
    let is_stopped = tenant.role == Role::Stopped;
    let consistency = if is_stopped && seen.stopped { Consistency::Stopped } else { Consistency::Live };
    let is_settled = matches!(step.condition, Condition::Running | Condition::Stopped);
    let is_intact = is_claimed && !seen.receiving && undone_class_change(tenant, seen).is_none();
    let verify = due_verification(&backup.record, policy.verify, now).filter(|_| is_claimed && newest.is_some()).map(Work::Verify);
    // A requested backup is repeated until it succeeds, so it must not hold a requested verification up.
    if verify != Some(Work::Verify(Cause::Requested)) && backup.record.requested > newest.map(|point| point.revision).unwrap_or_default() {
        // A tenant without data, or with that of another version, fails, which answers the request.
        return (is_claimed && !seen.receiving || seen.namespace == NamespaceSeen::None && step.actions.is_empty())
            .then_some(Work::BackUp(Cause::Requested, consistency));
    }
    let is_due = match newest {
        None => is_settled,
        // The start and the stop of a sleeper delay a backup.
        Some(_) if tenant.wakes() || tenant.sleeps() && !seen.stopped => false,
        Some(point) if is_stopped => {
            let may_have_written = has_woken || point.consistency != Consistency::Stopped || point.revision < backup.revision;
            (is_settled || tenant.sleeps()) && may_have_written
        }
        // A restored service may have forgotten later backups.
        Some(point) if is_settled && point.revision.incarnation < backup.revision.incarnation => true,
        // The tenant would return from the backup of its hibernation as a hibernated one.
        Some(point) if is_settled && point.consistency == Consistency::Stopped && !has_woken => true,
        // The difference also covers a clock that was set back.
        Some(point) => now.0.abs_diff(point.time.0) >= policy.every.0 || is_settled && is_outdated(point, tenant),
    };
    // The verification goes first, because backups that take longer than their interval are always due.
    verify.or((is_intact && is_due).then_some(Work::BackUp(Cause::Scheduled, consistency)))
}

/// Ends a restore whose tenant does not stop, so that the tenant serves again. `overdue` is the time beyond its longest stop.
#[must_use]
pub fn failed_stop(record: &Backups, seen: &TenantSeen, overdue: Millis) -> Option<News> {
    let restore = record.restoring().filter(|it| it.stage == RestoreStage::Save)?;
    let why = || one_line(&with_stop_blocker(DID_NOT_STOP, seen), MAX_TROUBLE_BYTES);
    (!seen.stopped && overdue >= STOP_MARGIN).then(|| News::Stage(restore.id, restore.stage, Err(why())))
}

/// A failed verification is repeated each hour, so that its trouble ends after a repair.
fn due_verification(record: &Backups, every: Option<Millis>, now: Timestamp) -> Option<Cause> {
    let (answered, last) = record.extras.verified.as_ref().map(|it| (it.request, it.time)).unwrap_or_default();
    if record.extras.verify_requested > answered {
        return Some(Cause::Requested);
    }
    let every = every.into_iter().chain(record.failed_verification().map(|_| Keep::HOUR)).min()?;
    (now.since(last) >= every).then_some(Cause::Scheduled)
}

/// Whether a failover to this backup would undo a roll-out or a restore, or lack a secret.
fn is_outdated(point: &Point, tenant: &TenantIntent) -> bool {
    let secrets = tenant.secrets.given.iter().map(|secret| secret.version);
    secrets.chain([tenant.epoch, tenant.restore.class_set_at]).any(|change| change > point.revision)
}

/// The backups that may be deleted after `newest` was made. A backup with a doubtful date takes the place of no other backup. It stays
/// while `keep` reaches back to it, and for a week.
#[must_use]
pub fn expired<'a>(all: &'a [Point], newest: &Point, keep: Keep, pinned_below: Revision) -> Vec<&'a Point> {
    let earlier: BTreeSet<&Point> = all.iter().filter(|point| *point <= newest).collect();
    let doubtful = doubtful_dates(&earlier, newest);
    let regular: Vec<&Point> = earlier.iter().copied().filter(|point| point.cause != Cause::Replaced).collect();
    // A live backup may be unusable, so the last consistent one stays.
    let mut kept = BTreeSet::from_iter(regular.iter().copied().rfind(|point| point.consistency != Consistency::Live));
    for (period, count) in keep.periods() {
        let mut periods = BTreeSet::new();
        for point in regular.iter().copied().rev() {
            if periods.len() < count as usize && (doubtful.contains_key(point) || periods.insert(point.time.0 / period.0)) {
                kept.insert(point);
            }
        }
    }
    let is_old = |point: &Point| match doubtful.get(point) {
        Some(latest) => newest.time.since(*latest) > Keep::WEEK,
        None => newest.time.since(point.time) > if point.cause == Cause::Scheduled { Keep::HOUR } else { Keep::WEEK },
    };
    all.iter().filter(|point| *point < newest && point.revision >= pinned_below && is_old(point) && !kept.contains(point)).collect()
}

/// The backups whose dates contradict their order, each with the next date that does not. Of two backups that contradict each other,
/// either may be wrong. A date after that of `newest` casts no doubt on others, because it may stay ahead for years.
fn doubtful_dates<'a>(ordered: &BTreeSet<&'a Point>, newest: &Point) -> BTreeMap<&'a Point, Timestamp> {
    let (mut highest, mut behind) = (Timestamp::default(), BTreeSet::new());
    for point in ordered.iter().copied().filter(|point| point.time <= newest.time) {
        if point.time < highest {
            behind.insert(point);
        }
        highest = highest.max(point.time);
    }
    let (mut lowest, mut next_sound, mut doubtful) = (newest.time, newest.time, BTreeMap::new());
    for point in ordered.iter().copied().rev() {
        if point.time > lowest || behind.contains(point) {
            doubtful.insert(point, next_sound);
        } else {
            next_sound = point.time;
        }
        lowest = lowest.min(point.time);
    }
    doubtful
}
