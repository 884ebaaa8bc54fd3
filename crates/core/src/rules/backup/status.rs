//! The intent and the trouble of a tenant's backups.

use std::collections::BTreeSet;

use crate::model::backup::{BackupIntent, Backups, Consistency, Origin, Restore, RestoreStage};
use crate::model::secret::PublicKey;
use crate::model::{ClusterId, Desired, Millis, Revision, Tenant, Timestamp, Trouble, TroubleKind};
use crate::rules::conflict::{Operation, first_conflict};
use crate::state::{State, clusters_of};

/// A backup is late after two intervals and this time, in which it may wait for its turn.
const LATE_AFTER: Millis = Millis::from_secs(600);
pub(super) const LOCKED: &str = "its cluster lacks the password of its backups: run `roadstead backup unlock`";
pub(super) const ERASED: &str =
    "its backups are being erased: finish with `delete --purge --erase`, or begin new ones with `roadstead backup`";

/// `None` also while a restore of the service makes the tenant's place uncertain.
#[must_use]
pub fn intent(state: &State, tenant: &Tenant, cluster: ClusterId) -> Option<BackupIntent> {
    let mut record = state.backups_of(tenant.id).filter(|_| state.fenced_count() == 0 && !tenant.phase.is_purged())?.clone();
    let policy = state.backup_policy(&tenant.spec).filter(|_| tenant.is_served_by(cluster) && why_paused(state, tenant).is_none());
    let store = policy.map(|policy| &policy.store).or(record.repository.as_ref().map(|repository| &repository.store))?;
    let (store, revision) = (state.backup_store(store)?.spec.clone(), revision(state, tenant, &record));
    // The backup that a clone reads must not expire.
    let cloned = state.unfinished_clones(tenant.id).filter_map(|clone| state.recovery_point(clone));
    record.pinned_below =
        cloned.map(|it| Revision { index: it.revision.index.saturating_add(1), ..it.revision }).fold(record.pinned_below, Ord::max);
    record.restore.take_if(|_| !tenant.is_served_by(cluster));
    record.extras.erasure.take_if(|_| !tenant.is_served_by(cluster));
    Some(BackupIntent { record, store, policy: policy.cloned(), revision, locked_out: locked_out(state, tenant) })
}

fn revision(state: &State, tenant: &Tenant, record: &Backups) -> Revision {
    let secrets = state.secrets_of(tenant.id).into_iter().flat_map(|secrets| secrets.given.values()).map(|secret| secret.version);
    // New backups must outrank those whose revisions a restore of the service has forgotten.
    let restored = Revision { incarnation: state.incarnation(), index: 0 };
    secrets.chain([tenant.changed, record.requested, state.class_set_at(tenant.id)]).fold(restored, Ord::max)
}

/// Why no backup of a tenant is made at present.
pub(crate) fn why_paused(state: &State, tenant: &Tenant) -> Option<&'static str> {
    if state.backup_policy(&tenant.spec).is_none() {
        return Some("neither it nor its class has `backup`");
    }
    let is_erased = state.backups_of(tenant.id).is_some_and(|it| it.extras.erasure.is_some());
    first_conflict(state, tenant, Operation::BackUp).or(is_erased.then_some(ERASED))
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
    tenant.phase.binding().and_then(|binding| state.secret_key(binding.cluster)).is_some_and(|key| locked_out(state, tenant).contains(&key))
}

/// For how long a tenant may have written what no backup has; `None` if it should have no backups. `now` is the time of the wall clock.
#[must_use]
pub fn age(state: &State, tenant: &Tenant, now: Timestamp) -> Option<Millis> {
    let record = state.backups_of(tenant.id).filter(|_| tenant.phase.binding().is_some() && !tenant.phase.is_deleted())?;
    state.backup_policy(&tenant.spec)?;
    let is_complete = match &record.newest {
        Some(point) => point.consistency == Consistency::Stopped && point.revision >= tenant.changed,
        None => state.facts_of(tenant.id).is_none(),
    };
    let since = record.newest.as_ref().map_or(record.since, |point| point.time);
    Some(if is_complete && tenant.spec.desired != Desired::Running { Millis(0) } else { now.since(since) })
}

/// The highest [`age`] in the fleet, with its tenant.
#[must_use]
pub fn oldest(state: &State, now: Timestamp) -> Option<(Millis, Tenant)> {
    let tenants = state.backed_up().filter_map(|id| state.tenant_by_id(id));
    tenants.filter_map(|tenant| Some((age(state, &tenant, now)?, tenant))).max_by_key(|(age, _)| *age)
}

/// What a restore waits for, or that a backup has failed or is late.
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
    let limit = Millis(2 * state.backup_policy(&tenant.spec)?.every.0 + LATE_AFTER.0);
    let why = match &record.failure {
        _ if is_locked => LOCKED.to_owned(),
        _ if record.extras.erasure.is_some() => ERASED.to_owned(),
        Some((_, why)) => format!("its backup has failed: {why}"),
        None if let Some(failed) = record.failed_verification() => format!("the trial restore of its backup has failed: {}", failed.error),
        None if age(state, tenant, now)? <= limit => return None,
        None => format!("its backup is late: {}", why_paused(state, tenant).unwrap_or("check that its agent runs, and is up to date")),
    };
    Some(Trouble { kind: TroubleKind::Warning, why, since: record.newest.as_ref().map_or(record.since, |point| point.time) })
}
