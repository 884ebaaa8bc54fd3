//! What a backup takes over from the state that it replaces, so that a restore does no harm that the group knows how to avoid.

use std::sync::Arc;

use crate::model::backup::{Backups, Kept};
use crate::model::{Desired, FeatureLevel, Revision, Tenant, TenantSpec};
use crate::rules::migration::loses_volume_if_stopped;
use crate::rules::rollout::failed_versions;
use crate::state::State;

/// Changes a backup before it replaces the state of a group.
pub fn take_over(backup: &mut State, replaced: &State) {
    backup.add_clusters_created_since(replaced);
    if replaced.level() >= FeatureLevel::KEPT_BY_RESTORES {
        keep_endangered_tenants_running(backup, replaced);
        keep_failed_versions(backup, replaced);
    }
    if replaced.level().min(backup.level()) >= FeatureLevel::RECOVERY {
        keep_repositories(backup, replaced);
    }
    if replaced.level().min(backup.level()) >= FeatureLevel::SURVIVING_DISKS {
        keep_lost_places(backup, replaced);
    }
    if replaced.level().min(backup.level()) >= FeatureLevel::RESTORES_AFTER_MOVES {
        keep_first_backups(backup, replaced);
        keep_repositories_of_successors(backup, replaced);
    }
    if replaced.level().min(backup.level()) >= FeatureLevel::KEPT_BACKUPS {
        hold_backups(backup, replaced);
        keep_families(backup, replaced);
    }
}

/// A clone or a restored copy that the backup lacks runs on as an orphan, and may use its original's outside resources.
fn keep_families(backup: &mut State, replaced: &State) {
    for id in replaced.backed_up().filter(|id| replaced.may_share_outside(*id)) {
        if backup.tenant_by_id(id).is_some() {
            backup.join_family(id, id);
        }
    }
}

/// Keeps the policies of the backup from shortening the lives of tenants' backups.
fn hold_backups(backup: &mut State, replaced: &State) {
    for now in replaced.backed_up().filter_map(|id| replaced.tenant_by_id(id)) {
        let Some(before) = backup.tenant_by_id(now.id).filter(|it| it.spec.name == now.spec.name) else { continue };
        let weakened = replaced.backup_policy(&now.spec).filter(|it| it.is_weakened_by(backup.backup_policy(&before.spec)));
        let mut kept = Kept { hold: replaced.backup_hold(now.id), ..backup.kept_backups(now.id).cloned().unwrap_or_default() };
        if let Some(policy) = weakened {
            let next = Revision { index: replaced.revision().index + 1, ..replaced.revision() };
            kept.hold(policy, next, replaced.time().max(backup.time()));
        }
        if kept.hold.is_some() {
            backup.records.kept_backups.insert(now.id, kept);
        }
    }
}

/// Keeps what only the agent of a lost cluster could report again. A failover restores no tenant without a known backup.
fn keep_first_backups(backup: &mut State, replaced: &State) {
    let name = |record: &Backups| record.repository.as_ref().map(|it| it.name.clone());
    for (id, now) in replaced.records.backups.iter() {
        if let Some(record) = backup.backups_of(*id).filter(|it| it.newest.is_none() && name(it) == name(now)) {
            backup.records.backups.insert(*id, Backups { newest: now.newest.clone(), ..record.clone() });
        }
    }
}

/// Lets an erasure name the repositories that a tenant has begun under another UID, after its return from a purge.
fn keep_repositories_of_successors(backup: &mut State, replaced: &State) {
    let location = |state: &State, record: &Backups| {
        record.repository.as_ref().and_then(|it| Some(state.backup_store(&it.store)?.spec.location_of(&it.name)))
    };
    for (id, now) in replaced.records.backups.iter().filter(|(_, now)| now.extras.origin.is_none()) {
        if let Some(later) = replaced.tenant_by_id(*id)
            && let Some(before) = backup.tenant(later.spec.name.as_str()).filter(|it| it.id != *id && it.spec.owner == later.spec.owner)
            && let Some(mut record) = backup.backups_of(before.id).cloned()
        {
            let known = Vec::from_iter(location(backup, &record).into_iter().chain(record.extras.earlier.clone()));
            let found = location(replaced, now).into_iter().chain(now.extras.earlier.clone());
            record.extras.earlier.splice(0..0, found.filter(|it| !known.contains(it)));
            backup.records.backups.insert(before.id, record);
        }
    }
}

/// Keeps track of the orphans of failovers, which have writes that exist nowhere else.
fn keep_lost_places(backup: &mut State, replaced: &State) {
    for (id, lost) in replaced.records.lost_places.iter() {
        let name = |state: &State| state.tenant_by_id(*id).map(|tenant| tenant.spec.name);
        if name(backup) == name(replaced) {
            backup.records.lost_places.insert(*id, lost.clone());
        }
    }
}

/// Keeps track of the repositories that tenants have begun or erased since the backup. Otherwise a failover would not find their newest
/// data, and an erasure would leave it readable.
fn keep_repositories(backup: &mut State, replaced: &State) {
    for (id, now) in replaced.records.backups.iter().filter(|(_, now)| now.extras.origin.is_none()) {
        let name = |state: &State| state.tenant_by_id(*id).map(|tenant| tenant.spec.name);
        let mut record = backup.backups_of(*id).cloned().unwrap_or_default();
        let [old, new] = [&record, now].map(|it| it.repository.as_ref());
        if name(backup) != name(replaced)
            || old.map(|it| &it.name) == new.map(|it| &it.name)
            || new.is_none() && now.extras.erasure.is_none()
        {
            continue;
        }
        if let Some(new) = new.filter(|new| backup.backup_store(&new.store).is_none()) {
            record.extras.earlier.extend(replaced.backup_store(&new.store).map(|store| store.spec.location_of(&new.name)));
        } else {
            // The repository changes only between restores, so the recorded one has ended.
            (record.repository, record.newest, record.restore) = (new.cloned(), now.newest.clone(), None);
            (record.extras.origin, record.extras.earlier) = (None, now.extras.earlier.clone());
        }
        backup.records.backups.insert(*id, record);
    }
}

/// Lets a tenant run on that the backup has as hibernated, if a stop would destroy one of its volumes.
fn keep_endangered_tenants_running(backup: &mut State, replaced: &State) {
    let troubled = replaced.records.tenant_facts.iter().filter(|(_, facts)| facts.trouble.is_some());
    for now in troubled.filter_map(|(id, _)| replaced.tenant_by_id(*id)).filter(|now| loses_volume_if_stopped(replaced, now)) {
        let Some((before, history)) = backup.tenants.get(now.id).map(|packed| (packed.tenant(), packed.history())) else { continue };
        if before.spec.name == now.spec.name && before.spec.desired != Desired::Running {
            let spec = TenantSpec { desired: Desired::Running, ..before.spec.clone() };
            backup.put_tenant(Some(&before), &Arc::new(Tenant { spec, ..before.clone() }), &history);
        }
    }
}

/// Keeps a repeated roll-out from giving a failed version to further tenants. A roll-out that the backup has in progress is paused instead.
fn keep_failed_versions(backup: &mut State, replaced: &State) {
    for class in
        replaced.rollouts().map(|latest| &latest.class).filter(|_| backup.level() >= FeatureLevel::FAILED_VERSIONS).collect::<Vec<_>>()
    {
        for (version, failed) in failed_versions(replaced, class) {
            let is_in_progress = backup.rollout_of(class.as_str()).is_some_and(|it| it.version == version && !it.state.has_ended());
            if backup.class(class.as_str(), &version).is_some() && !is_in_progress {
                backup.records.failed_versions.insert((class.clone(), version), failed);
            }
        }
    }
}
