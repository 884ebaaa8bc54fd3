//! Checks migrations: what a tenant's volumes contain when the tenant starts, and when volumes may be deleted.
//!
//! The checks compare the volumes themselves. They do not rely on the rounds that agents report, or on the stages that the service derives
//! from these rounds.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::apply::{Applied, Change};
use roadstead_core::model::migration::{Moving, Stage};
use roadstead_core::model::{Incarnation, Phase, Tenant, TenantId, Timestamp};
use roadstead_core::state::State;

use crate::cluster::{Cluster, Data, Namespace};
use crate::network::Micros;
use crate::verdict::Stats;

/// The data that the checks keep between events.
#[derive(Debug, Default)]
pub struct MoveChecks {
    /// The last write to each volume, in any cluster.
    written: BTreeMap<TenantId, Data>,
    /// What the last complete copy of each tenant contains.
    copied: BTreeMap<TenantId, Data>,
    /// Tenants that were switched because an operator confirmed that they do not run in their source. They may lose what they wrote after
    /// the last complete copy.
    confirmed: BTreeSet<TenantId>,
    /// Tenants whose data was deleted on request. A restore may place them again while their old namespace is still being deleted, or
    /// while the target of a migration still has a part of their data.
    purged: BTreeSet<TenantId>,
    /// When a restore last changed each tenant's volumes. Earlier writes in other clusters no longer count.
    restored_at: BTreeMap<TenantId, Micros>,
    /// When each tenant's soak time began.
    soaks: BTreeMap<TenantId, Timestamp>,
}

impl MoveChecks {
    /// Records a round that is complete in the target, with what the target's volumes contain.
    pub fn copied(&mut self, id: TenantId, data: &Data) {
        // After a confirmed stop, the accepted copy counts until the start. The target of a return may still have later writes.
        if !self.confirmed.contains(&id) {
            self.copied.insert(id, data.clone());
        }
    }

    /// Records what a tenant has written in all clusters.
    pub fn follow_writes(&mut self, id: TenantId, clusters: &[Cluster]) {
        let written = self.written.entry(id).or_default();
        let is_kept = |namespace: &&Namespace| (namespace.gone_at.is_none() && !namespace.receiving) || !self.purged.contains(&id);
        let data = clusters.iter().filter_map(|cluster| cluster.namespaces.get(&id)).filter(is_kept).flat_map(Namespace::data);
        let since = self.restored_at.get(&id).copied().unwrap_or_default();
        for (name, at) in data.filter(|(_, at)| *at > since) {
            let last = written.entry(name).or_default();
            *last = at.max(*last);
        }
    }

    /// Records that a restore has replaced a tenant's data.
    pub fn restored(&mut self, id: TenantId, data: Data, now: Micros) {
        self.written.insert(id, data);
        self.restored_at.insert(id, now);
        self.confirmed.remove(&id);
    }

    /// Checks the volumes with which a tenant starts.
    ///
    /// # Errors
    /// The volume that lacks a write.
    pub fn check_start(&mut self, id: TenantId, namespace: &Namespace) -> Result<(), String> {
        let data = namespace.data();
        let is_confirmed = self.confirmed.remove(&id);
        let expected = if is_confirmed { self.copied.get(&id) } else { self.written.get(&id) };
        if let Some((name, at, has)) = expected.and_then(|expected| first_loss(expected, &data)) {
            return Err(format!("it starts with a volume {name} that has the writes until {has:?}, although it wrote until {at}"));
        }
        self.written.insert(id, data);
        Ok(())
    }

    /// Records that a tenant and its data were deleted on request.
    pub fn deleted(&mut self, id: TenantId) {
        self.purged.insert(id);
        self.written.remove(&id);
        self.copied.remove(&id);
    }

    /// Checks that volumes which a migration leaves behind are deleted only while another cluster has all the data.
    ///
    /// # Errors
    /// The volume that no other cluster has.
    pub fn check_left_behind(&self, id: TenantId, number: usize, clusters: &[Cluster]) -> Result<(), String> {
        let Some(expected) = self.written.get(&id).filter(|data| !data.is_empty() && !self.confirmed.contains(&id)) else { return Ok(()) };
        let others = clusters.iter().enumerate().filter(|(other, _)| *other != number);
        // A restore can undo a return before its first round. The original volumes then stay marked as a copy until the next claim.
        let is_original = |other: &&Namespace| other.gone_at.is_none() && (!other.receiving || other.handed_over.is_some());
        let mut others = others.filter_map(|(_, cluster)| cluster.namespaces.get(&id)).filter(is_original);
        if others.any(|other| first_loss(expected, &other.data()).is_none()) {
            return Ok(());
        }
        Err("its volumes were deleted although no other cluster has all its data".to_owned())
    }

    /// Checks the steps of migrations in an entry that no replica had applied before. `state` may already contain later entries. `time` is
    /// the entry's time.
    ///
    /// # Errors
    /// The tenant whose soak time was cut short.
    pub fn applied(&mut self, state: &State, applied: &Applied, time: Timestamp, stats: &mut Stats) -> Result<(), String> {
        for change in &applied.changes {
            let Change::Tenant { before: Some(before), after: Some(after), .. } = change else { continue };
            let (id, name) = (after.id, &after.spec.name);
            self.check_old_copies(before, after, time).map_err(|what| format!("entry {}: tenant {name} {what}", applied.revision.index))?;
            stats.old_copies += u64::from(after.old_copies.len() > before.old_copies.len());
            let (Phase::Moving(was), is) = (before.phase, after.phase) else { continue };
            let Phase::Moving(is) = is else {
                stats.moves += u64::from(was.stage == Stage::Cleanup);
                stats.aborted_moves += u64::from(was.stage == Stage::RollBack);
                continue;
            };
            stats.returns += u64::from(is.is_return && !was.is_return);
            // The tenant may have begun another migration since, even in the same entry.
            let migration = state.migration_of(id).filter(|migration| migration.id < applied.revision);
            let enters = |stage| is.stage == stage && was.stage != stage;
            if enters(Stage::Activate) && migration.is_some_and(|migration| migration.is_stop_confirmed) {
                stats.confirmed_stops += 1;
                self.confirmed.insert(id);
            }
            if enters(Stage::Soak) {
                self.soaks.insert(id, time);
            }
            // A purge deletes the volumes in both clusters at once.
            if enters(Stage::Cleanup) && !is.deletion.is_some_and(|deletion| deletion.purge) {
                check_soak(was, self.soaks.remove(&id), time, migration.map(|migration| migration.soak().0))
                    .map_err(|what| format!("the old volumes of tenant {name} are deleted in entry {}: {what}", applied.revision.index))?;
            }
        }
        Ok(())
    }

    /// Checks that an old copy is deleted only after its soak time, unless the tenant is purged.
    fn check_old_copies(&mut self, before: &Tenant, after: &Tenant, time: Timestamp) -> Result<(), &'static str> {
        if !matches!(after.phase, Phase::Moving(moving) if moving.stage.is_switched()) {
            self.soaks.remove(&after.id);
        }
        let was_kept = |cluster| before.old_copy_in(cluster).is_some_and(|copy| !copy.is_being_deleted());
        let mut deleted = after.old_copies.iter().filter(|copy| copy.is_being_deleted() && was_kept(copy.binding.cluster));
        if !after.phase.is_purged() && deleted.any(|copy| time < copy.until) {
            return Err("loses an old copy before its soak time has passed");
        }
        Ok(())
    }

    /// Forgets when soak times began. Needed after a restore, which may have undone these stages.
    pub fn incarnation_begins(&mut self) {
        self.soaks.clear();
    }
}

/// Checks that a last copy begins only after the source has acted on the order to stop the tenant. `is_damaged` returns whether objects of
/// a tenant were deleted by hand. The agent may take no action for such a tenant.
///
/// # Errors
/// The tenant whose last copy begins too early.
pub fn check_last_copies(
    state: &State,
    applied: &Applied,
    clusters: &[Cluster],
    is_damaged: impl Fn(TenantId) -> bool,
) -> Result<(), String> {
    // After a restore, the source's report may come from the backup.
    for change in applied.changes.iter().filter(|_| state.incarnation() == Incarnation::default()) {
        let Change::Tenant { before: Some(before), after: Some(after), .. } = change else { continue };
        let (Phase::Moving(was), Phase::Moving(is)) = (before.phase, after.phase) else { continue };
        if (was.stage, is.stage) != (Stage::Quiesce, Stage::FinalCopy) || is_damaged(after.id) {
            continue;
        }
        let source = state.cluster_by_id(is.source.cluster).and_then(|source| clusters.iter().find(|known| known.name == source.spec.name));
        let namespace = source.and_then(|source| source.namespaces.get(&after.id));
        if namespace.is_some_and(|namespace| namespace.epoch < is.source.epoch) {
            return Err(format!("the last copy of tenant {} begins before its source has acted on the order to stop it", after.spec.name));
        }
    }
    Ok(())
}

/// The first volume that lacks a write: the volume's name, the time of that write, and the last write that the volume has.
fn first_loss(expected: &Data, data: &Data) -> Option<(String, u64, Option<u64>)> {
    let lost = expected.iter().find(|(name, at)| data.get(*name).is_none_or(|has| has < *at));
    lost.map(|(name, at)| (name.to_string(), *at, data.get(name).copied()))
}

fn check_soak(was: Moving, begun: Option<Timestamp>, time: Timestamp, soak_ms: Option<u64>) -> Result<(), String> {
    if was.stage != Stage::Soak {
        return Err(format!("the tenant comes from the stage {:?}", was.stage));
    }
    match begun.zip(soak_ms) {
        Some((begun, soak_ms)) if time.since(begun).0 < soak_ms => {
            Err(format!("only {} ms of the soak time of {soak_ms} ms have passed", time.since(begun).0))
        }
        Some(_) | None => Ok(()),
    }
}
