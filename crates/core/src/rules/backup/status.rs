//! The intent and the trouble of a tenant's backups.

use std::collections::BTreeSet;

use crate::model::backup::{BackupIntent, Backups, Consistency, Origin, Point, Restore, RestoreStage};
use crate::model::secret::PublicKey;
use crate::model::{ClusterId, Desired, EventKind, FeatureLevel, Millis, Revision, Tenant, Timestamp, Trouble, TroubleKind};
use crate::rules::conflict::{Operation, first_conflict};
use crate::state::{State, clusters_of};

/// A backup is late after two intervals and this time, in which it may wait for its turn.
const LATE_AFTER: Millis = Millis::from_secs(600);
/// For how long a client's change of the policy is a warning: it outlasts a weekend.
const WARN_OF_CLIENT: Millis = Millis::from_secs(3 * 24 * 3600);
pub(super) const LOCKED: &str = "its cluster lacks the password of its backups: run `roadstead backup unlock`";
const ERASED: &str = "its backups are being erased: finish with `delete --purge --erase`, or begin new ones with `roadstead backup`";

/// `None` also while a restore of the service makes the tenant's place uncertain.
#[must_use]
pub fn intent(state: &State, tenant: &Tenant, cluster: ClusterId) -> Option<BackupIntent> {
    let intent = unchecked_intent(state, tenant, cluster)?;
    let misdated_at = intent.record.newest.as_ref().and_then(|point| state.misdated_at(tenant.id, point));
    Some(misdated_at.into_iter().fold(intent, BackupIntent::checked_at))
}

/// Like [`intent`], but a backup with a wrong date does not stop the expiry of other backups.
#[must_use]
pub fn unchecked_intent(state: &State, tenant: &Tenant, cluster: ClusterId) -> Option<BackupIntent> {
    let mut record = state.backups_of(tenant.id).filter(|_| state.fenced_count() == 0 && !tenant.phase.is_purged())?.clone();
    let policy = state.backup_policy(&tenant.spec).filter(|_| tenant.is_served_by(cluster) && why_paused(state, tenant).is_none());
    let store = policy.map(|policy| &policy.store).or(record.repository.as_ref().map(|repository| &repository.store))?;
    let (store, revision) = (state.backup_store(store)?.spec.clone(), revision(state, tenant, &record));
    // The backup that a clone reads must not expire.
    let cloned = state.unfinished_clones(tenant.id).filter_map(|clone| state.recovery_point(clone));
    let held = state.backup_hold(tenant.id).map(|hold| hold.below);
    record.pinned_below = cloned.map(Point::next_revision).chain(held).fold(record.pinned_below, Ord::max);
    record.restore.take_if(|_| !tenant.is_served_by(cluster));
    record.extras.erasure.take_if(|_| !tenant.is_served_by(cluster));
    let has_counters = state.level() >= FeatureLevel::KEPT_BACKUPS;
    Some(BackupIntent { record, store, policy: policy.cloned(), revision, locked_out: locked_out(state, tenant), has_counters })
}

fn revision(state: &State, tenant: &Tenant, record: &Backups) -> Revision {
    let secrets = state.secrets_of(tenant.id).into_iter().flat_map(|secrets| secrets.given.values()).map(|secret| secret.version);
    // New backups must outrank those whose revisions a restore of the service has forgotten.
    let restored = Revision { incarnation: state.incarnation(), index: 0 };
    // A waking makes a sleeper's backup outdated. The record of sleep can end, but the revision must not fall below that of a backup.
    let woke = last_wake(state, tenant);
    let others = woke.into_iter().chain(record.newest.as_ref().map(|it| it.revision));
    secrets.chain(others).chain([tenant.changed, record.requested, state.class_set_at(tenant.id)]).fold(restored, Ord::max)
}

fn last_wake(state: &State, tenant: &Tenant) -> Option<Revision> {
    state.sleep_of(tenant.id)?.events.iter().find(|event| event.kind == EventKind::Woke).map(|event| event.revision)
}

/// Whether the newest backup was made while the tenant was stopped, after its last change and wake. [`crate::apply`] uses this function,
/// so its results never change.
pub(crate) fn is_saved_while_stopped(state: &State, tenant: &Tenant) -> bool {
    let newest = state.backups_of(tenant.id).and_then(|record| record.newest.as_ref());
    let last_start = last_wake(state, tenant).into_iter().fold(tenant.changed, Ord::max);
    newest.is_some_and(|point| point.consistency == Consistency::Stopped && point.revision >= last_start)
}

/// Why no backup of a tenant is made at present.
pub(crate) fn why_paused(state: &State, tenant: &Tenant) -> Option<&'static str> {
    let is_erased = state.backups_of(tenant.id).is_some_and(|it| it.extras.erasure.is_some());
    why_not_requested(state, tenant).or(is_erased.then_some(ERASED))
}

/// Why a requested backup does not begin, and whether that passes without an intervention.
#[must_use]
pub fn why_request_waits(state: &State, tenant: &Tenant) -> Option<(&'static str, bool)> {
    let passes = state.backup_policy(&tenant.spec).is_some() && first_conflict(state, tenant, Operation::BackUp).is_some();
    why_paused(state, tenant).or(is_locked(state, tenant).then_some(LOCKED)).map(|why| (why, passes))
}

/// Why a backup cannot be requested. An erasure is no reason, because a request ends its pause.
pub(super) fn why_not_requested(state: &State, tenant: &Tenant) -> Option<&'static str> {
    if state.backup_policy(&tenant.spec).is_none() {
        return Some("neither it nor its class has `backup`");
    }
    first_conflict(state, tenant, Operation::BackUp)
}

/// The keys of the clusters that need the password of a tenant's repository: its own, and those of its unfinished clones.
pub(crate) fn key_holders(state: &State, tenant: &Tenant) -> Vec<PublicKey> {
    let own = clusters_of(tenant).filter(|cluster| tenant.old_copy_in(*cluster).is_none());
    let of_clones = state.unfinished_clones(tenant.id).filter_map(|id| Some(state.tenant_by_id(id)?.phase.binding()?.cluster));
    own.chain(of_clones).filter_map(|cluster| state.secret_key(cluster)).collect()
}

/// The keys of the clusters that need the password of a tenant's repository, and lack it.
#[must_use]
pub fn locked_out(state: &State, tenant: &Tenant) -> Vec<PublicKey> {
    let Some(repository) = state.backups_of(tenant.id).and_then(|backups| backups.repository.as_ref()) else { return Vec::new() };
    let mut listed = BTreeSet::new();
    key_holders(state, tenant).into_iter().filter(|key| repository.copy_for(*key).is_none() && listed.insert(key.0)).collect()
}

pub(super) fn is_locked(state: &State, tenant: &Tenant) -> bool {
    let key = tenant.phase.binding().and_then(|binding| state.secret_key(binding.cluster));
    let repository = state.backups_of(tenant.id).and_then(|backups| backups.repository.as_ref());
    key.zip(repository).is_some_and(|(key, repository)| repository.copy_for(key).is_none() && key_holders(state, tenant).contains(&key))
}

/// For how long a tenant may have written what no backup has; `None` if it should have no backups. `now` is the time of the wall clock.
#[must_use]
pub fn age(state: &State, tenant: &Tenant, now: Timestamp) -> Option<Millis> {
    let record = state.backups_of(tenant.id).filter(|_| tenant.phase.binding().is_some() && !tenant.phase.is_deleted())?;
    state.policy_of(tenant)?;
    let is_complete = is_saved_while_stopped(state, tenant) || record.newest.is_none() && state.facts_of(tenant.id).is_none();
    if is_complete && (tenant.spec.desired != Desired::Running || state.is_asleep(tenant.id)) {
        return Some(Millis(0));
    }
    // A date in the future proves nothing.
    let made = record.newest.as_ref().filter(|point| !state.is_misdated(tenant.id, point, now)).map_or(record.since, |point| point.time);
    let writes_since = last_wake(state, tenant).map(|_| record.since);
    Some(now.since(made.max(writes_since.unwrap_or_default())))
}

/// What a restore waits for, or what is wrong with a tenant's backups.
#[must_use]
pub fn trouble(state: &State, tenant: &Tenant, now: Timestamp) -> Option<Trouble> {
    let record = state.backups_of(tenant.id).filter(|_| tenant.phase.binding().is_some() && !tenant.phase.is_deleted())?;
    let is_locked = is_locked(state, tenant);
    if let Some(Restore { stage, error, began, .. }) = record.restoring() {
        let (kind, why) = match stage {
            _ if is_locked && matches!(record.extras.origin, Some(Origin::CloneOf(_))) => {
                (TroubleKind::Waits, "its cluster waits for the password from the original's agent, or from `roadstead backup unlock`")
            }
            _ if is_locked => (TroubleKind::Waits, LOCKED),
            _ if !error.is_empty() => (TroubleKind::Blocked, error.as_str()),
            RestoreStage::Check => (TroubleKind::Waits, "the backup is being checked"),
            RestoreStage::Save => (TroubleKind::Waits, "its present data is being saved"),
            RestoreStage::Write | RestoreStage::Done | RestoreStage::Aborted => (TroubleKind::Waits, "the backup is being written"),
        };
        return Some(Trouble { kind, why: format!("it is being restored: {why}"), since: *began });
    }
    let of_backups = state.policy_of(tenant).and_then(|policy| {
        let why = warning(state, tenant, record, policy.every, now)?;
        Some((why, record.newest.as_ref().map_or(record.since, |point| point.time.min(now))))
    });
    let (why, since) = of_backups.or_else(|| weakened_by_client(state, tenant))?;
    Some(Trouble { kind: TroubleKind::Warning, why, since })
}

fn warning(state: &State, tenant: &Tenant, record: &Backups, every: Millis, now: Timestamp) -> Option<String> {
    let newest = record.newest.as_ref();
    let shrunk = newest.zip(state.kept_backups(tenant.id).and_then(|kept| kept.shrunk_from));
    Some(match &record.failure {
        _ if is_locked(state, tenant) => LOCKED.to_owned(),
        _ if record.extras.erasure.is_some() => ERASED.to_owned(),
        Some((_, why)) => format!("its backup has failed: {why}"),
        None if let Some(failed) = record.failed_verification() => format!("the trial restore of its backup has failed: {}", failed.error),
        None if newest.is_some_and(|point| state.is_misdated(tenant.id, point, now)) => {
            "its newest backup is dated in the future, so no backup expires: correct the clock of its cluster, and run `roadstead backup`"
                .to_owned()
        }
        None if age(state, tenant, now)? > Millis(2 * every.0 + LATE_AFTER.0) => {
            let next = "check that its agent runs and is up to date, and that its cluster's clock is right";
            format!("its backup is late: {}", why_paused(state, tenant).unwrap_or(next))
        }
        None => {
            let (point, usual) = shrunk.filter(|(point, usual)| point.is_almost_empty(*usual))?;
            let next = "if data is lost, run `roadstead restore --at` before the earlier backups expire; otherwise run `roadstead backup`";
            format!("its backup is almost empty, with {} bytes after {usual}: {next}", point.bytes)
        }
    })
}

fn weakened_by_client(state: &State, tenant: &Tenant) -> Option<(String, Timestamp)> {
    let (client, since) = state.kept_backups(tenant.id)?.weakened_by.as_ref().filter(|it| state.time().since(it.1) < WARN_OF_CLIENT)?;
    let why = format!("{client} has weakened its backups with another `backup` or class; the earlier backups do not expire sooner");
    Some((why, *since))
}
