//! Checks whether the cluster can provide each volume: its StorageClass, its size and its access mode.
//!
//! Kubernetes does not publish which access modes a driver supports. For static storage, the check reads the modes of the existing volumes.
//! For other storage, the check uses a list of common disk drivers.

use k8s_openapi::api::core::v1::PersistentVolume;
use k8s_openapi::api::storage::v1::{CSIStorageCapacity, StorageClass};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use roadstead_class::Rendered;
use roadstead_core::model::intent::VolumeIntent;
use serde_json::Value;

use crate::interpreter::Failed;
use crate::inventory::quantity::Quantity;
use crate::kube::requests::call;

/// The provisioner of StorageClasses whose volumes an administrator creates.
const STATIC: &str = "kubernetes.io/no-provisioner";
/// The annotation that marks the default StorageClass, which claims without a StorageClass use.
const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";
/// Drivers of disks. Only one node can mount the file system on a disk.
const DISK_DRIVERS: [&str; 4] = ["ebs.csi.aws.com", "pd.csi.storage.gke.io", "disk.csi.azure.com", "rbd.csi.ceph.com"];

/// A volume that the tenant needs.
struct Wanted<'a> {
    volume: &'a VolumeIntent,
    claim: &'a Value,
}

impl Wanted<'_> {
    fn mode(&self) -> &str {
        self.claim["spec"]["accessModes"][0].as_str().unwrap_or_default()
    }

    fn size(&self) -> &str {
        self.claim["spec"]["resources"]["requests"]["storage"].as_str().unwrap_or_default()
    }

    /// The size of a static volume that this claim can be bound to, or is bound to.
    fn size_if_usable(&self, class: &str, volume: &PersistentVolume) -> Option<u64> {
        let (spec, own) = (volume.spec.as_ref()?, &self.claim["metadata"]);
        let is_free = spec.claim_ref.as_ref().is_none_or(|claim| {
            let is_released = volume.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Released"));
            !is_released && claim.namespace.as_deref() == own["namespace"].as_str() && claim.name.as_deref() == own["name"].as_str()
        });
        let has_mode = spec.access_modes.iter().flatten().any(|mode| mode == self.mode());
        let size = Quantity::parse(&spec.capacity.as_ref()?.get("storage")?.0)?.whole();
        (is_free && has_mode && spec.storage_class_name.as_deref().unwrap_or_default() == class && size >= self.volume.size.0)
            .then_some(size)
    }
}

/// Returns a message for each volume that the cluster cannot provide.
pub(crate) async fn check(client: &Client, volumes: &[VolumeIntent], rendered: &Rendered) -> Result<Vec<String>, Failed> {
    let wanted = volumes.iter().filter_map(|volume| Some(Wanted { volume, claim: &rendered.volumes.get(&volume.name)?.body }));
    let wanted: Vec<Wanted<'_>> = wanted.collect();
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let all = ListParams::default();
    let classes = call("StorageClasses", Api::<StorageClass>::all(client.clone()).list(&all)).await?.items;
    let capacities = call("CSIStorageCapacities", Api::<CSIStorageCapacity>::all(client.clone()).list(&all)).await?.items;
    let default = classes.iter().find(|class| class.annotations().get(IS_DEFAULT).is_some_and(|value| value == "true"));
    let default = default.map(ResourceExt::name_any).unwrap_or_default();
    // A cluster may have thousands of volumes, so they are listed only for static storage.
    let (mut existing, mut obstacles) = (None, Vec::new());
    for wanted in wanted {
        let name = wanted.claim["spec"]["storageClassName"].as_str().unwrap_or(&default);
        let problem = match classes.iter().find(|class| class.name_any() == name) {
            Some(class) if class.provisioner != STATIC => driver_problem(&wanted, class, &capacities),
            class => {
                if existing.is_none() {
                    existing = Some(call("PersistentVolumes", Api::<PersistentVolume>::all(client.clone()).list(&all)).await?.items);
                }
                take_static(&wanted, name, class.is_some(), existing.get_or_insert_default()).err()
            }
        };
        obstacles.extend(problem.map(|problem| format!("volume {}: {problem}", wanted.volume.name)));
    }
    Ok(obstacles)
}

/// Removes the smallest usable volume from `existing`. Static volumes may name a class for which no StorageClass exists.
fn take_static(wanted: &Wanted<'_>, class: &str, has_class: bool, existing: &mut Vec<PersistentVolume>) -> Result<(), String> {
    let usable = existing.iter().enumerate().filter_map(|(index, volume)| Some((wanted.size_if_usable(class, volume)?, index)));
    let (_, index) = usable.min().ok_or_else(|| match class {
        "" => "the cluster has no default StorageClass: choose one with `roadstead join --storage`".to_owned(),
        _ if !has_class => format!("StorageClass {class} does not exist: create it, or choose another with `roadstead join --storage`"),
        _ => format!("StorageClass {class} has no free PersistentVolume of {} with {}: create one", wanted.size(), wanted.mode()),
    })?;
    existing.swap_remove(index);
    Ok(())
}

fn driver_problem(wanted: &Wanted<'_>, class: &StorageClass, capacities: &[CSIStorageCapacity]) -> Option<String> {
    let name = class.name_any();
    if wanted.mode() == "ReadWriteMany" && DISK_DRIVERS.iter().any(|driver| class.provisioner.ends_with(driver)) {
        return Some(format!(
            "the disks of StorageClass {name} do not support ReadWriteMany: choose another with `roadstead join --storage`"
        ));
    }
    // Compare only the maximum size of a volume. The placement service counts the free capacity, and this volume may already have reduced
    // that capacity.
    let limit = |capacity: &CSIStorageCapacity| {
        capacity.maximum_volume_size.as_ref().and_then(|size| Quantity::parse(&size.0)).map(Quantity::whole)
    };
    let own = capacities.iter().filter(|capacity| capacity.storage_class_name == name);
    let largest = own.map(|capacity| limit(capacity).unwrap_or(u64::MAX)).max()?;
    (largest < wanted.volume.size.0)
        .then(|| format!("StorageClass {name} cannot create a volume of {}: add storage, or choose another cluster", wanted.size()))
}
