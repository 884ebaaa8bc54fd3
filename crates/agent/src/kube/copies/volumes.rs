//! The list of volumes that move. Only the source knows the volumes' real sizes, and which volumes the tenant has kept from earlier
//! versions of its class. The source sends the list together with the secrets, and the target creates its claims from the list.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use roadstead_class::{AccessMode, VolumeMode};
use roadstead_core::model::intent::VolumeIntent;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::disks::{COPY_OF_ANNOTATION, Disk};
use crate::kube::errors;
use crate::kube::object::compare::nano;
use crate::kube::object::labels::DISK_ANNOTATION;
use crate::kube::record::Record;
use crate::mover_pod::protocol::SecretData;

/// Name of the stream with the secrets. No volume can have this name.
pub(super) const SECRETS: &str = "_secrets";
/// The entry among the secrets that contains the list. No Secret can have this name.
const ENTRY: &str = "_volumes";
/// The only key of [`ENTRY`].
const KEY: &str = "list";
/// A restore puts a claim's own UID here when it begins to save a claim that the record does not list.
pub(super) const SAVED_ANNOTATION: &str = "roadstead.dev/saved";

/// A volume that moves. Agents of different versions exchange this type, so new fields need defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MovingVolume {
    /// Name of the volume and of its claim.
    pub(crate) name: String,
    /// Real size in the source, which may be larger than the size in the class.
    pub(crate) bytes: u64,
    pub(crate) access_modes: Vec<String>,
    /// The StorageClass in the source.
    pub(crate) storage_class: String,
    /// The kinds of storage for which the source uses this StorageClass.
    pub(crate) kinds: Vec<String>,
    /// The volume's disk, if it is reattached instead of being copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) disk: Option<Disk>,
    /// The UID of the source's claim, if the volume is copied although another cluster may name its disk. The target records the UID in
    /// [`COPY_OF_ANNOTATION`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shared_claim: Option<String>,
    /// The value of [`COPY_OF_ANNOTATION`] on the source's claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) copy_of: Option<String>,
    /// Only the claims of operators have marks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) marks: Option<Marks>,
}

/// The labels and annotations of a claim that hold in every cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Marks {
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) annotations: BTreeMap<String, String>,
}

impl Marks {
    pub(crate) fn of(claim: &PersistentVolumeClaim) -> Self {
        let is_of_cluster = |key: &str| key.starts_with("roadstead.dev/") || key.contains("kubernetes.io/") && !key.starts_with("app.");
        let portable = |all: &BTreeMap<String, String>| all.clone().into_iter().filter(|(key, _)| !is_of_cluster(key)).collect();
        Self { labels: portable(claim.labels()), annotations: portable(claim.annotations()) }
    }
}

impl MovingVolume {
    pub(super) fn has_mode(&self, mode: AccessMode) -> bool {
        self.access_modes.iter().any(|name| name == mode.name())
    }

    /// Asks for no more than the class does, unless the files of a backup need it. A static volume can be much larger than its claim, and
    /// the new cluster may have none of that size. Half of the volume is left for the file system and for growth.
    pub(super) fn fit(&mut self, of_class: &[VolumeIntent], file_bytes: u64) {
        if let Some(wanted) = of_class.iter().find(|it| it.name.as_str() == self.name) {
            self.bytes = self.bytes.min(wanted.size.0.max(file_bytes.saturating_mul(2)));
        }
    }
}

/// Lists the source's volumes: the volumes of the class, and the volumes that the tenant has kept. Claims that the agent did not create are
/// never listed. `storage` maps kinds of storage to StorageClasses.
///
/// # Errors
/// A volume of the class is missing, a claim was replaced, or a volume is a block device.
pub(crate) fn list(
    record: &Record,
    of_class: &[VolumeIntent],
    claims: &[PersistentVolumeClaim],
    storage: &BTreeMap<String, String>,
) -> Result<Vec<MovingVolume>, Failed> {
    let mut volumes = Vec::new();
    for (name, recorded) in &record.volumes {
        let Some(claim) = claims.iter().find(|claim| claim.name_any() == recorded.claim) else { continue };
        if claim.metadata.deletion_timestamp.is_some() && of_class.iter().all(|volume| volume.name.as_str() != name) {
            continue;
        }
        if is_replacement(record, claim) {
            let why = format!("claim {name} has replaced the tenant's volume, and is not copied: check its data, and delete the claim");
            return Err(Failed::Refused(why));
        }
        volumes.push(describe(name, claim, storage)?);
    }
    match of_class.iter().find(|wanted| volumes.iter().all(|volume| volume.name != wanted.name.as_str())) {
        Some(missing) => Err(errors::retry(format!("volume {} does not exist", missing.name))),
        None => Ok(volumes),
    }
}

/// Whether a claim has the name of a recorded volume, but another UID.
pub(super) fn is_replacement(record: &Record, claim: &PersistentVolumeClaim) -> bool {
    record.volumes.values().any(|volume| volume.claim == claim.name_any() && volume.uid.is_some() && volume.uid != claim.uid())
}

pub(super) fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.as_ref().is_some_and(|spec| spec.volume_name.is_some()) && !awaits_disk(claim)
}

pub(super) fn may_have_data(claim: &PersistentVolumeClaim) -> bool {
    is_bound(claim) || awaits_disk(claim)
}

/// Whether a move has reserved this claim for a disk that has not arrived.
fn awaits_disk(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(DISK_ANNOTATION) && claim.status.as_ref().and_then(|it| it.phase.as_deref()) == Some("Pending")
}

/// Whether a restore needs a new claim with this name.
pub(super) fn is_in_the_way(record: &Record, claim: &PersistentVolumeClaim) -> bool {
    is_replacement(record, claim) || awaits_disk(claim)
}

/// Keeps a restore from deleting data that has appeared after its stage `Save`.
pub(crate) fn check_saved(claim: &PersistentVolumeClaim) -> Result<(), Failed> {
    if is_bound(claim) && claim.annotations().get(SAVED_ANNOTATION) != claim.metadata.uid.as_ref() {
        return Err(Failed::Refused(format!("claim {} is in the way, and was not saved: check its data, and delete it", claim.name_any())));
    }
    Ok(())
}

fn describe(name: &str, claim: &PersistentVolumeClaim, storage: &BTreeMap<String, String>) -> Result<MovingVolume, Failed> {
    let spec = claim.spec.clone().unwrap_or_default();
    if spec.volume_mode.as_deref() == Some(VolumeMode::Block.name()) {
        let why = format!("volume {name} is a block device, and only files are copied: delete its claim if its data is not needed");
        return Err(Failed::Refused(why));
    }
    let requested = bytes_of(spec.resources.as_ref().and_then(|resources| resources.requests.as_ref()));
    let real = bytes_of(claim.status.as_ref().and_then(|status| status.capacity.as_ref()));
    let storage_class = spec.storage_class_name.unwrap_or_default();
    Ok(MovingVolume {
        name: name.to_owned(),
        // A bound claim may request a size that its volume never reached.
        bytes: if real > 0 { real } else { requested },
        access_modes: spec.access_modes.unwrap_or_default(),
        kinds: storage.iter().filter(|(_, class)| **class == storage_class).map(|(kind, _)| kind.clone()).collect(),
        storage_class,
        disk: None,
        shared_claim: None,
        copy_of: claim.annotations().get(COPY_OF_ANNOTATION).cloned(),
        marks: None,
    })
}

/// Divides the [`foreign`] claims into those that move for operators, and the names of the others. Not every operator owns its claims, so
/// either all of them move or none.
pub(crate) fn of_operators(
    desired: &DesiredTenant,
    record: &Record,
    claims: &[PersistentVolumeClaim],
    storage: &BTreeMap<String, String>,
) -> Result<(Vec<MovingVolume>, Vec<String>), Failed> {
    let names = foreign(record, claims, desired.intent.copy.as_ref().map_or(&[], |copy| &copy.leave));
    let Some(rendered) = desired.rendered.as_ref().ok().filter(|it| it.moves_operator_claims()) else { return Ok((Vec::new(), names)) };
    let had_claims = rendered.operated.iter().find(|id| record.operated.contains(&id.to_string()));
    if let Some(id) = had_claims.filter(|_| foreign(record, claims, &[]).is_empty()) {
        return Err(Failed::Refused(format!(
            "the claims of {id} no longer exist, so it would start empty: run `roadstead restore`, or after a move `migration revert`"
        )));
    }
    let moving = claims.iter().filter(|claim| names.contains(&claim.name_any()));
    let moving = moving.map(|claim| Ok(MovingVolume { marks: Some(Marks::of(claim)), ..describe(&claim.name_any(), claim, storage)? }));
    Ok((moving.collect::<Result<_, Failed>>()?, Vec::new()))
}

/// The volumes whose data is copied.
pub(super) fn copied(volumes: &[MovingVolume]) -> Vec<MovingVolume> {
    volumes.iter().filter(|volume| volume.disk.is_none()).cloned().collect()
}

/// Names of the claims that the agent did not create, apart from those in `leave`. They are deleted with the namespace.
pub(crate) fn foreign(record: &Record, claims: &[PersistentVolumeClaim], leave: &[String]) -> Vec<String> {
    // The claim of an ephemeral volume ends with its pod in any case.
    let lasting = claims.iter().filter(|claim| claim.owner_references().iter().all(|owner| owner.kind != "Pod"));
    let is_foreign = |name: &String| !leave.contains(name) && record.volumes.values().all(|volume| volume.claim != *name);
    lasting.map(ResourceExt::name_any).filter(is_foreign).collect()
}

fn bytes_of(resources: Option<&BTreeMap<String, Quantity>>) -> u64 {
    resources.and_then(|resources| u64::try_from(nano(&json!(resources.get("storage")?))? / 1_000_000_000).ok()).unwrap_or(0)
}

/// Adds the list to the secrets that the source sends.
pub(super) fn add_list(secrets: &mut SecretData, volumes: &[MovingVolume]) {
    secrets.insert(ENTRY.to_owned(), BTreeMap::from([(KEY.to_owned(), json!(volumes).to_string())]));
}

/// Removes the list from the secrets that the target has received.
pub(super) fn take_list(secrets: &mut SecretData) -> Result<Vec<MovingVolume>, Failed> {
    let list = secrets.remove(ENTRY).and_then(|entry| serde_json::from_str(entry.get(KEY)?).ok());
    list.ok_or_else(|| Failed::Refused("the source's list of volumes is not readable: give both agents the same version".to_owned()))
}
