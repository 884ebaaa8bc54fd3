//! Whether a cluster has a [static volume](crate::model::static_volumes) for each claim of a tenant.

use std::collections::BTreeMap;

use crate::ledger::Refusal;
use crate::model::static_volumes::StaticVolumes;
use crate::model::{Bytes, ClusterId, Phase, Resource, TenantSpec, VolumeSpec, amount, place_in};
use crate::state::State;

impl StaticVolumes {
    fn class_of(&self, volume: &VolumeSpec) -> &str {
        self.kinds.get(&volume.storage).unwrap_or(&self.other_kinds)
    }
}

/// The static volumes that are still free. Each matched claim removes one volume.
#[derive(Clone)]
struct Remaining<'a> {
    reported: &'a StaticVolumes,
    pub(crate) free: BTreeMap<&'a str, BTreeMap<Bytes, u32>>,
}

impl<'a> Remaining<'a> {
    fn new(reported: &'a StaticVolumes) -> Self {
        Self { reported, free: reported.free.iter().map(|(class, sizes)| (class.as_str(), sizes.clone())).collect() }
    }

    /// Takes the smallest free volume that is large enough, as Kubernetes does. Returns false if the volume's StorageClass has static
    /// volumes, and no such volume is left.
    fn take(&mut self, spec: &TenantSpec, volume: &VolumeSpec) -> bool {
        let Some(sizes) = self.free.get_mut(self.reported.class_of(volume)) else { return true };
        let Some((_, count)) = sizes.range_mut(spec.size_of(volume)..).find(|(_, count)| **count > 0) else { return false };
        *count -= 1;
        true
    }

    /// The first volume of a tenant for which no free volume is left.
    fn first_missing<'v>(mut self, spec: &TenantSpec, volumes: &'v [VolumeSpec]) -> Option<&'v VolumeSpec> {
        volumes.iter().find(|volume| !self.take(spec, volume))
    }
}

/// The refusal if a new tenant would not find all its volumes in a cluster. Unbound claims of tenants that are already placed in the
/// cluster take their volumes first, and so do the `expected` tenants, which the state does not have in the cluster yet.
pub(super) fn static_volume_refusal<'a>(
    state: &State,
    spec: &TenantSpec,
    cluster: ClusterId,
    expected: impl IntoIterator<Item = &'a TenantSpec>,
) -> Option<Refusal> {
    let reported = state.static_volumes(cluster)?;
    let volumes_of = |spec: &TenantSpec| state.class(spec.class.as_str(), &spec.version).map_or(&[][..], |class| &class.volumes[..]);
    let volumes = volumes_of(spec);
    let is_static = volumes.iter().any(|volume| reported.free.contains_key(reported.class_of(volume)));
    if !is_static || state.tenant(spec.name.as_str()).is_some_and(|tenant| place_in(&tenant, cluster).is_some()) {
        return None;
    }
    let mut remaining = Remaining::new(reported);
    // The first check is cheap, because it reads no other tenant.
    let missing = remaining.clone().first_missing(spec, volumes).or_else(|| {
        for other in state.tenants_of_cluster(cluster).filter(|other| matches!(other.phase, Phase::Bound { .. } | Phase::Moving(_))) {
            // The report contains how many claims are bound, but not which ones. Small claims are bound more easily, so assume that the
            // largest claims are still unbound.
            let mut unbound: Vec<&VolumeSpec> = volumes_of(&other.spec).iter().collect();
            unbound.sort_by_key(|volume| other.spec.size_of(volume));
            for volume in unbound.into_iter().skip(reported.bound.get(&other.id).map_or(0, |bound| *bound as usize)) {
                remaining.take(&other.spec, volume);
            }
        }
        for other in expected {
            for volume in volumes_of(other) {
                remaining.take(other, volume);
            }
        }
        remaining.first_missing(spec, volumes)
    })?;
    let (class, size) = (reported.class_of(missing), amount(Resource::Storage, spec.size_of(missing).0));
    let detail = format!("StorageClass {class} has no PersistentVolume of at least {size} left for volume {}", missing.name);
    Some(Refusal::Constraint { which: "volumes", detail })
}
