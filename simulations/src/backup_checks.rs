//! Checks restores of tenants, and the order and expiry of backups. The checks compare the volumes with the store, and rely neither on the
//! stages that agents report nor on their clocks.

use roadstead_core::model::backup::{BackupIntent, Cause, Point, RestoreStage};
use roadstead_core::model::{Millis, Timestamp};
use roadstead_core::reconcile::backup::expired;
use roadstead_core::state::State;

use crate::backup::Store;
use crate::cluster::{Data, HALF_WRITTEN, Namespace, Pods};
use crate::focus::FocusStats;
use crate::transition::Transition;

const HOUR: Millis = Millis::from_secs(3600);
const WEEK: Millis = Millis(7 * 24 * HOUR.0);

/// Checks the order of a tenant's backups, and marks those that an agent with this intent deletes. Returns their number. No operator of
/// a simulation shortens a policy, so each backup must live as long as the policy of its start says. `now` is the right date.
///
/// # Errors
/// A backup that outranks a later one, or expires too early.
pub fn check_expiry(intent: &BackupIntent, store: &mut Store, now: Timestamp) -> Result<u64, String> {
    let (Some(repository), Some(newest), Some(policy)) = (&intent.record.repository, &intent.record.newest, &intent.policy) else {
        return Ok(0);
    };
    let Some(all) = store.get_mut(&repository.name).filter(|_| intent.has_counters) else { return Ok(0) };
    let mut pairs = all.iter().zip(all.iter().skip(1));
    if let Some(((low, _), (high, _))) = pairs.find(|(low, high)| low.0.revision == high.0.revision && low.1.number > high.1.number) {
        return Err(format!("in repository {}, {high:?} outranks the later backup {low:?}", repository.name));
    }
    let living: Vec<Point> = all.iter().filter(|(_, backup)| !backup.is_expired).map(|(point, _)| point.clone()).collect();
    let deleted = expired(&living, newest, policy.keep, intent.record.pinned_below);
    if !deleted.is_empty() && all.get(newest).is_some_and(|backup| newest.time > backup.began) {
        return Err(format!("in repository {}, the wrong date of {newest:?} expires {deleted:?}", repository.name));
    }
    for point in deleted.iter().copied() {
        let backup = &all[point];
        let later: Vec<Timestamp> = all.range(point..).skip(1).map(|(_, later)| later.began).collect();
        let is_last_of_hour = later.iter().all(|began| began.0 / HOUR.0 != backup.began.0 / HOUR.0);
        let shortest = if point.cause == Cause::Scheduled { HOUR } else { WEEK };
        if now.since(backup.began) <= shortest || is_last_of_hour && later.len() < backup.hourly as usize {
            return Err(format!(
                "in repository {}, {point:?} expires early, with {} later backups at {now:?}",
                repository.name,
                later.len()
            ));
        }
        all.entry(point.clone()).and_modify(|backup| backup.is_expired = true);
    }
    Ok(deleted.len() as u64)
}

/// Checks a tenant's volumes before and after a step of a restore. Returns how many volumes with data were overwritten.
///
/// # Errors
/// The volume whose earlier data is in none of the tenant's backups.
pub fn check_overwrite(tenant: &str, before: &Data, after: &Data, store: &Store) -> Result<u64, String> {
    let mut count = 0;
    for (name, written) in before.iter().filter(|(name, written)| **written > HALF_WRITTEN && after.get(*name) != Some(written)) {
        let repositories = store.iter().filter(|(repository, _)| repository.split('.').next() == Some(tenant));
        if !repositories.flat_map(|(_, backups)| backups.values()).any(|backup| backup.data.get(name) == Some(written)) {
            return Err(format!("a restore overwrites volume {name} of tenant {tenant}, but no backup has its writes until {written}"));
        }
        count += 1;
    }
    Ok(count)
}

/// Must be called right after the action that may have started the pods, because their first write replaces the mark.
#[must_use]
pub fn runs_half_written(namespace: &Namespace) -> bool {
    namespace.pods != Pods::None && namespace.volumes.values().any(|volume| volume.written == HALF_WRITTEN)
}

/// Counts the restores that an entry has ended.
pub fn count_restores(entry: &Transition<'_>, stats: &mut FocusStats) {
    let open = entry.before.backed_up().filter(|id| entry.before.restore_of(*id).is_some());
    for restore in open.filter_map(|id| entry.after.backups_of(id)?.restore.as_ref()) {
        match restore.stage {
            RestoreStage::Done if restore.saved_in.is_some() => stats.restored_in_place += 1,
            RestoreStage::Done => stats.restored_elsewhere += 1,
            RestoreStage::Aborted => stats.aborted_restores += 1,
            RestoreStage::Check | RestoreStage::Save | RestoreStage::Write => {}
        }
    }
}

/// A restore that has not ended although its tenant has a cluster.
#[must_use]
pub fn unsettled(state: &State) -> Option<String> {
    let mut placed = state.backed_up().filter(|id| state.tenant_by_id(*id).is_some_and(|tenant| tenant.phase.binding().is_some()));
    placed.find_map(|id| Some(format!("the restore of tenant {id} does not end: {:?}, {:?}", state.restore_of(id)?, state.trouble_of(id))))
}
