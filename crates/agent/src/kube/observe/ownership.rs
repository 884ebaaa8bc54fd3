//! Decides which objects belong to a tenant: volumes and generated secrets, whose data exists nowhere else, and objects that the agent may
//! delete.

use roadstead_class::ObjectId;
use roadstead_core::model::{Epoch, TenantId, VolumeUid};

use crate::interpreter::DesiredTenant;
use crate::kube::object::{Extra, LiveObject};
use crate::kube::record::Record;
use crate::kube::store::{ClusterState, NamespaceState};

/// The hash that a generated secret had when it was created.
pub(crate) fn generated_hash<'a>(ns: &'a NamespaceState, name: &str) -> Option<&'a str> {
    let secret = ns.recorded()?.secrets.get(name)?;
    secret.hash.as_deref().filter(|_| secret.generated)
}

/// Whether a missing secret was generated before. If so, the secret is lost. Also returns true if the record is incomplete and the tenant
/// has volumes, because the secret may protect the data in these volumes.
pub(crate) fn was_generated(cluster: &ClusterState, ns: &NamespaceState, desired: &DesiredTenant, name: &str) -> bool {
    let is_complete = ns.is_new || ns.record.as_ref().is_some_and(Record::is_complete);
    generated_hash(ns, name).is_some() || (!is_complete && has_volumes(cluster, ns, desired))
}

/// Whether the tenant has a volume: its intent names the volume's UID, or a claim exists.
pub(crate) fn has_volumes(cluster: &ClusterState, ns: &NamespaceState, desired: &DesiredTenant) -> bool {
    let volumes = &desired.intent.volumes;
    let kind = cluster.kind_of("v1", "PersistentVolumeClaim");
    let mut claims = kind.and_then(|kind| ns.objects.get(&kind)).into_iter().flatten();
    let is_known = volumes.iter().any(|volume| volume.uid.is_some());
    is_known
        || claims.any(|(name, live)| match &live.extra {
            Extra::Claim { tenant: Some(tenant), .. } if *tenant == desired.intent.id => true,
            Extra::Claim { .. } | Extra::Nothing | Extra::Secret(_) => volumes.iter().any(|volume| *volume.name.as_str() == **name),
        })
}

/// Whether a claim was created for this tenant in this epoch, according to its labels. A volume without a recorded UID may only use such a
/// claim, because a claim of an older epoch may contain other data.
pub(crate) fn was_created_for(claim: &LiveObject, id: TenantId, now: Epoch) -> bool {
    match &claim.extra {
        Extra::Claim { tenant, epoch, .. } => (*tenant, *epoch) == (Some(id), Some(now)),
        Extra::Nothing | Extra::Secret(_) => false,
    }
}

/// Whether a claim belongs to a volume that has no UID in the record yet. Compares the UID in the intent if there is one, and otherwise the
/// claim's labels.
pub(crate) fn is_tenant_volume(desired: &DesiredTenant, name: &str, claim: &LiveObject) -> bool {
    match desired.intent.volumes.iter().find(|volume| volume.name.as_str() == name).and_then(|volume| volume.uid) {
        Some(uid) => claim.uid.parse::<VolumeUid>().is_ok_and(|claimed| claimed == uid),
        None => was_created_for(claim, desired.intent.id, desired.intent.epoch),
    }
}

/// Whether the deletion of a resource might delete something outside of the cluster. An operator with claims keeps its data in the cluster.
pub(crate) fn may_delete_outside(ns: &NamespaceState, id: &ObjectId, live: &LiveObject) -> bool {
    (live.has_unknown_finalizer || owns_outside(ns, live)) && ns.recorded().is_none_or(|record| !record.operated.contains(&id.to_string()))
}

/// Whether an object is known to own a resource with an unknown finalizer.
pub(crate) fn owns_outside(ns: &NamespaceState, live: &LiveObject) -> bool {
    ns.owners_of_outside.contains(&live.uid) && !live.is_declared_harmless
}

/// Whether a controller has yet to act on the deletion of a resource. A change could take away the setting that makes it keep a database.
pub(crate) fn is_being_finalized(id: &ObjectId, live: &LiveObject) -> bool {
    live.deleting && roadstead_class::may_reach_outside(&id.api_version, &id.kind)
}

/// Whether the agent may delete an object that it has created. Claims are only deleted with their namespace.
pub(crate) fn may_delete(id: &ObjectId, live: &LiveObject) -> bool {
    id.kind != "PersistentVolumeClaim" && !live.controlled && !live.deleting && !live.managed.is_empty()
}
