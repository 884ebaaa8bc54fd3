//! Commands about shared storage, and the records that migrations with reattached disks keep.

use super::applier::{Applier, CommandResult};
use crate::model::migration::{AbortCause, Moving, Side, Step};
use crate::model::shared_storage::{Choice, Chosen, ClusterStorage, Reattachment, SharedStorage, Way};
use crate::model::{Cluster, ClusterId, ClusterSpec, Rejection, Revision, Tenant, TenantId};
use crate::rules::check_fence;
use crate::rules::migration::awaits_choice;
use crate::rules::shared_storage::{
    can_reattach, check_drivers, check_storage, declared_storage, permitted_drivers, vacated_of, volume_plan,
};

impl Applier<'_> {
    pub(super) fn put_drivers(&mut self, cluster: ClusterId, drivers: &[String]) -> CommandResult {
        check_drivers(drivers)?;
        self.state.cluster_by_id(cluster).ok_or(Rejection::Stale)?;
        self.keep_storage(cluster, ClusterStorage::new(declared_storage(self.state, cluster), drivers));
        Ok(self.done())
    }

    pub(super) fn record_choices(&mut self, all: &[Chosen]) -> CommandResult {
        check_fence(self.state).map_err(|_| Rejection::Stale)?;
        all.iter().try_for_each(|chosen| self.record_choice(chosen))?;
        Ok(self.done())
    }

    pub(super) fn put_cluster_with_storage(
        &mut self,
        spec: &ClusterSpec,
        storage: &[SharedStorage],
        expected: Option<Revision>,
    ) -> CommandResult {
        check_storage(self.state, storage)?;
        let done = self.put_cluster(spec, expected)?;
        let changed = self.state.cluster(spec.name.as_str()).filter(|cluster| declared_storage(self.state, cluster.id) != storage);
        let Some(cluster) = changed.cloned() else { return Ok(done) };
        self.keep_storage(cluster.id, ClusterStorage::new(storage, permitted_drivers(self.state, cluster.id)));
        if cluster.changed != self.revision() {
            self.keep_cluster(Cluster { changed: self.revision(), ..Cluster::clone(&cluster) });
        }
        Ok(self.done())
    }

    fn keep_storage(&mut self, cluster: ClusterId, storage: ClusterStorage) {
        self.state.records.cluster_storage.set(cluster, Some(storage).filter(|storage| *storage != ClusterStorage::default()));
    }

    /// Lets a migration that begins wait for the choice of ways, if its clusters can reattach disks.
    pub(super) fn offer_reattachment(&mut self, id: TenantId, moving: &Moving, way: Way) {
        if way != Way::Copy && can_reattach(self.state, moving.source.cluster, moving.target.cluster) {
            self.state.records.reattachments.insert(id, Reattachment { way, choices: None });
        }
    }

    /// Chooses a copy for the volumes that a tenant has got since the choice of ways. The other cluster gets disks of its own for them.
    pub(super) fn copy_added_volumes(&mut self, tenant: &Tenant) {
        let Some(mut record) = self.state.records.reattachments.get(&tenant.id).cloned() else { return };
        let class = self.state.class(tenant.spec.class.as_str(), &tenant.spec.version);
        let Some((choices, class)) = record.choices.as_mut().zip(class) else { return };
        for volume in class.volumes.iter().map(|volume| volume.name_for(&tenant.spec.name)) {
            if choices.iter().all(|choice| choice.volume != volume) {
                choices.push(Choice { volume, is_reattached: false, why: "it was added after the switch".to_owned() });
            }
        }
        self.state.records.reattachments.insert(tenant.id, record);
    }

    fn record_choice(&mut self, Chosen { id, migration, choices }: &Chosen) -> Result<(), Rejection> {
        let awaited = awaits_choice(self.state, *id).filter(|(_, _, record, _)| record.id == *migration);
        let Some((tenant, moving, record, way)) = awaited else { return Ok(()) };
        match choices {
            Ok(choices) => {
                self.state.records.reattachments.insert(*id, Reattachment { way, choices: Some(choices.clone()) });
                self.touch_places(*id);
                Ok(())
            }
            Err(what) => {
                let cause = AbortCause::Obstacle { side: Side::Target, what: what.clone() };
                self.take_step(tenant, moving, record, Step::RollBack, Some(cause)).map(drop)
            }
        }
    }

    /// Records that the cluster in which a moving tenant does not run has no PersistentVolume for the tenant's disks any more. The caller
    /// has checked that this cluster has reported the tenant as absent, or is gone for good.
    pub(super) fn record_vacated(&mut self, id: TenantId, moving: &Moving) {
        let left = if moving.stage.is_switched() { moving.source } else { moving.target };
        let Some(cluster) = self.state.cluster_by_id(left.cluster).filter(|_| volume_plan(self.state, id).shares_disks()) else { return };
        let vacated = vacated_of(self.state, id).with(cluster.spec.name.clone(), self.revision());
        self.state.records.vacated.insert(id, vacated);
    }
}
