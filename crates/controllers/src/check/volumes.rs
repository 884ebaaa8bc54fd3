//! Chooses the volumes that a check creates: one for each StorageClass that tenants can get. No I/O.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PersistentVolume;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use roadstead_api::v1;
use roadstead_class::Site;

use super::finding::Finding;

/// Size of a volume of a kind that no class uses. Several kinds of cloud disks cannot be smaller.
const UNUSED_KIND_BYTES: u64 = 4 << 30;
const STATIC: &str = "kubernetes.io/no-provisioner";
const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";

pub(super) struct Volume {
    /// Name of the claim, and of the Deployment that mounts it.
    pub(super) name: String,
    /// A kind of storage that leads to `class`.
    pub(super) kind: String,
    pub(super) bytes: u64,
    pub(super) class: StorageClass,
}

/// Returns the volumes, and a finding for each storage that cannot be tried.
pub(super) fn choose(
    site: &Site,
    used: &[v1::Class],
    classes: &[StorageClass],
    existing: &[PersistentVolume],
    tries_unused: bool,
) -> (Vec<Volume>, Vec<Finding>) {
    let mut kinds: Vec<(u64, &str)> = used.iter().flat_map(|class| &class.volumes).map(|it| (it.size_bytes, it.storage.as_str())).collect();
    kinds.sort_unstable();
    kinds.extend(site.storage.keys().filter(|_| tries_unused).map(|kind| (UNUSED_KIND_BYTES, kind.as_str())));
    if tries_unused && (kinds.is_empty() || site.other_storage.is_some()) {
        kinds.push((UNUSED_KIND_BYTES, ""));
    }
    let default = classes.iter().filter(|class| class.annotations().get(IS_DEFAULT).is_some_and(|value| value == "true"));
    let default = default.max_by_key(|class| class.creation_timestamp()).map(ResourceExt::name_any);
    let (mut volumes, mut untried) = (Vec::<Volume>::new(), BTreeMap::new());
    for (bytes, kind) in kinds {
        let finding = match site.storage.get(kind).or(site.other_storage.as_ref()).or(default.as_ref().filter(|_| kind.is_empty())) {
            None if kind.is_empty() => {
                Finding::warning("storage", "the cluster has no default StorageClass", "join --other-storage STORAGECLASS")
            }
            None => {
                let remedy = format!("join --storage {kind}=STORAGECLASS");
                Finding::warning(&format!("storage/{kind}"), "a class uses this kind of storage, which has no StorageClass here", &remedy)
            }
            Some(name) if volumes.iter().any(|volume| volume.class.name_any() == *name) => continue,
            Some(name) => match usable(name, classes, existing) {
                Ok(class) => {
                    volumes.push(Volume { name: format!("volume-{}", volumes.len()), kind: kind.to_owned(), bytes, class: class.clone() });
                    continue;
                }
                Err(finding) => finding,
            },
        };
        untried.insert((finding.check.clone(), finding.detail.clone()), finding);
    }
    (volumes, untried.into_values().collect())
}

/// A claim must not bind an existing volume: the volume may contain data, and no tenant could use it afterwards.
fn usable<'a>(name: &str, classes: &'a [StorageClass], existing: &[PersistentVolume]) -> Result<&'a StorageClass, Finding> {
    let (check, specs) = (format!("storage/{name}"), existing.iter().filter_map(|volume| volume.spec.as_ref()));
    let free = specs.filter(|spec| spec.storage_class_name.as_deref() == Some(name) && spec.claim_ref.is_none()).count();
    match classes.iter().find(|class| class.name_any() == name) {
        _ if free > 0 => Err(Finding::skipped(&check, format!("a trial would use up a free PersistentVolume, of which there are {free}"))),
        None => Err(Finding::failed(&check, "the StorageClass does not exist", "create it, or name another one: join --storage")),
        Some(class) if class.provisioner == STATIC => {
            Err(Finding::failed(&check, "it has no provisioner and no free PersistentVolume", "create PersistentVolumes of this class"))
        }
        Some(class) => Ok(class),
    }
}
