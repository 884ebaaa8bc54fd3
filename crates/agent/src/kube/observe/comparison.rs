//! The comparison of one tenant, and the state of its volumes.

use std::collections::BTreeMap;

use roadstead_class::Rendered;
use roadstead_core::model::intent::VolumeIntent;
use roadstead_core::model::{Epoch, Name, TenantId, VolumeUid};
use roadstead_core::reconcile::{TenantSeen, VolumeSeen};

use super::ownership::was_created_for;
use crate::kube::drift::Drift;
use crate::kube::object::claim_size::ClaimSize;
use crate::kube::object::{Extra, LiveObject};
use crate::kube::store::{ClusterState, Confirmed, Lookup, NamespaceState, RESULT_VALID};

/// The comparison of one tenant.
pub(super) struct Comparison<'a> {
    pub(super) cluster: &'a ClusterState,
    pub(super) ns: &'a NamespaceState,
    pub(super) rendered: Option<&'a Rendered>,
    /// Lookups that the API server must answer first.
    pub(super) lookups: Vec<Lookup>,
    pub(super) namespace: &'a str,
    pub(super) tenant: TenantId,
    pub(super) drift: Drift,
}

impl Comparison<'_> {
    /// Returns the names of the tenant's volumes with the names of their claims: volumes with a UID in the intent, rendered volumes and
    /// recorded volumes.
    pub(super) fn claims(&self, known: &[VolumeIntent]) -> BTreeMap<Name, String> {
        let known = known.iter().filter(|volume| volume.uid.is_some()).map(|volume| (volume.name.clone(), volume.name.to_string()));
        let recorded = self.ns.recorded().into_iter().flat_map(|record| &record.volumes);
        let recorded = recorded.filter_map(|(name, volume)| Some((Name::new(name).ok()?, volume.claim.clone())));
        let rendered = self.rendered.iter().flat_map(|rendered| &rendered.volumes);
        known.chain(rendered.map(|(name, claim)| (name.clone(), claim.id.name.clone()))).chain(recorded).collect()
    }

    pub(super) fn claim(&self, name: &str) -> Option<&LiveObject> {
        let kind = self.cluster.kind_of("v1", "PersistentVolumeClaim")?;
        self.ns.objects.get(&kind)?.get(name)
    }

    /// The sizes of a rendered volume's claim.
    pub(super) fn claim_size(&self, volume: &Name) -> Option<ClaimSize> {
        ClaimSize::of(self.claim(&self.rendered?.volumes.get(volume)?.id.name)?)
    }

    /// Finds volumes that are smaller than their size in the intent. If a claim must request another size, `seen` gets the volume's real
    /// size, so that the core orders the change.
    pub(super) fn compare_sizes(&self, volumes: &[VolumeIntent], seen: &mut TenantSeen) {
        for VolumeIntent { name, size, .. } in volumes {
            let (Some(claim), Some(VolumeSeen::Present { bytes, .. })) = (self.claim_size(name), seen.volumes.get_mut(name)) else {
                continue;
            };
            if claim.must_request(size.0) {
                *bytes = claim.bytes;
            }
            if claim.reached() < size.0 {
                seen.short_volumes.push((name.clone(), claim.reached()));
            }
        }
    }

    /// Compares a volume. `recorded` is the volume's UID in the record, and `known` its UID in the intent. If both are `None`, the claim
    /// only belongs to the volume if it was created for the tenant in `epoch`.
    pub(super) fn volume(
        &self,
        claim: &str,
        recorded: Option<&str>,
        known: Option<VolumeUid>,
        epoch: Option<Epoch>,
    ) -> Result<VolumeSeen, Lookup> {
        let live = self.claim(claim);
        let was_created = |live: &LiveObject| epoch.is_none_or(|epoch| was_created_for(live, self.tenant, epoch));
        if recorded.is_none() && known.is_none() && !live.is_some_and(was_created) {
            return Ok(VolumeSeen::NeverCreated);
        }
        match live.map(|live| (&live.extra, live.uid.parse::<VolumeUid>(), &*live.uid)) {
            Some((Extra::Claim { bytes, requested, lost: false, .. }, Ok(uid), text))
                if recorded.is_none_or(|recorded| recorded == text) && known.is_none_or(|known| known == uid) =>
            {
                if live.is_some_and(|live| live.deleting) {
                    return Ok(VolumeSeen::Deleting { uid });
                }
                // While the volume grows, return the size in the claim's request, so that the core does not order the growth again.
                return Ok(VolumeSeen::Present { bytes: *bytes.max(requested), uid });
            }
            None | Some(_) => {}
        }
        let lookup = self.lookup("PersistentVolumeClaim", claim);
        match self.cluster.lookups.confirm(&lookup, live, RESULT_VALID) {
            Confirmed::AsSeen => Ok(VolumeSeen::Lost),
            Confirmed::Unseen | Confirmed::NotYet => Err(lookup),
        }
    }

    pub(super) fn lookup(&self, kind: &'static str, name: &str) -> Lookup {
        Lookup { tenant: self.tenant, namespace: self.namespace.to_owned(), kind, name: name.to_owned() }
    }
}
