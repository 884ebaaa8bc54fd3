//! Adds tenants to the sums of their clusters, shards and owners, and removes them again.

use std::sync::Arc;

use super::counts::ShardLimits;
use super::owners::{OwnerUse, ResidentTerms};
use super::tables::Map;
use super::{Ledger, hash, mix};
use crate::model::{
    AffinityTarget, AffinityTerm, ClusterId, Name, Owner, Place, RESOURCE_COUNT, Resources, ShardId, Share, Tenant, TenantSpec, places,
    quota_place,
};

const ADDED: &str = "only a tenant that was added before, in the same shard, is removed";

/// The parts of a tenant that the ledger counts.
#[derive(Clone, Copy)]
pub(crate) struct Claim<'a> {
    pub(crate) name: &'a Name,
    pub(crate) owner: &'a Owner,
    pub(crate) total: Resources,
    pub(crate) affinity: &'a [AffinityTerm],
}

impl<'a> From<&'a TenantSpec> for Claim<'a> {
    fn from(spec: &'a TenantSpec) -> Self {
        Self { name: &spec.name, owner: &spec.owner, total: spec.requests.total, affinity: &spec.constraints.affinity }
    }
}

/// One place of a tenant: the shard, which share of the tenant's requests counts there, and whether the owner's quota counts this place.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Entry {
    share: Share,
    cluster: ClusterId,
    shard: ShardId,
    quota: bool,
}

impl Entry {
    /// The entries for a tenant's places. The owner's quota counts only one of these places.
    fn of(places: &[Place]) -> impl Iterator<Item = Self> {
        let quota = quota_place(places);
        places.iter().map(move |place| {
            let (share, binding) = (place.share, place.binding);
            Self { share, cluster: binding.cluster, shard: binding.shard, quota: quota == Some(place) }
        })
    }

    fn fingerprint(self, claim: Claim<'_>) -> u64 {
        let place = u64::from(self.cluster.0) << 32 | u64::from(self.shard.0) << 8 | u64::from(self.share == Share::Full);
        let tenant = mix(hash::of_name(claim.name), hash::of_owner(claim.owner));
        self.share.of(claim.total).to_array().into_iter().fold(mix(tenant, place), mix)
    }
}

impl Ledger {
    /// Counts a tenant in one shard. Limits are not checked, because reported facts are always accepted.
    pub fn add(&mut self, spec: &TenantSpec, share: Share, cluster: ClusterId, shard: ShardId) {
        self.add_entry(spec.into(), Entry { share, cluster, shard, quota: true });
        self.refresh(cluster);
    }

    /// The exact inverse of [`Self::add`].
    ///
    /// # Panics
    /// If the tenant was not added with the same arguments. Otherwise all later sums would be wrong.
    pub fn remove(&mut self, spec: &TenantSpec, share: Share, cluster: ClusterId, shard: ShardId) {
        self.remove_entry(spec.into(), Entry { share, cluster, shard, quota: true });
        self.refresh(cluster);
    }

    /// Counts a tenant in all of its places.
    pub fn add_places(&mut self, spec: &TenantSpec, places: &[Place]) {
        for entry in Entry::of(places) {
            self.add_entry(spec.into(), entry);
            self.refresh(entry.cluster);
        }
    }

    /// The exact inverse of [`Self::add_places`].
    ///
    /// # Panics
    /// In the same cases as [`Self::remove`].
    pub fn remove_places(&mut self, spec: &TenantSpec, places: &[Place]) {
        for entry in Entry::of(places) {
            self.remove_entry(spec.into(), entry);
            self.refresh(entry.cluster);
        }
    }

    /// Updates the sums after a tenant's record changed. `before` is `None` for a new tenant, and `after` is `None` for a dropped tenant.
    /// Returns whether the ledger changed.
    pub(crate) fn recount(&mut self, before: Option<&Tenant>, after: Option<&Tenant>) -> bool {
        let places_of = |tenant: Option<&Tenant>| tenant.map(places).unwrap_or_default();
        let (was, is) = (places_of(before), places_of(after));
        if let (Some(before), Some(after)) = (before, after)
            && Entry::of(&was).eq(Entry::of(&is))
        {
            let (old, new) = (&before.spec, &after.spec);
            if old.requests == new.requests && old.owner == new.owner && old.constraints == new.constraints {
                return false;
            }
        }
        if let Some(before) = before {
            self.remove_places(&before.spec, &was);
        }
        if let Some(after) = after {
            self.add_places(&after.spec, &is);
        }
        true
    }

    /// Counts a tenant in all of its places, but does not update `columns`. Call [`Self::refresh_all`] after the last tenant.
    pub(crate) fn add_without_refresh(&mut self, claim: Claim<'_>, places: &[Place]) {
        Entry::of(places).for_each(|entry| self.add_entry(claim, entry));
    }

    /// Updates the `columns` of all clusters.
    pub(crate) fn refresh_all(&mut self) {
        (0..self.sites.len() as u32).for_each(|row| self.refresh(ClusterId(row)));
    }

    fn add_entry(&mut self, claim: Claim<'_>, entry: Entry) {
        let Entry { share, cluster, shard, quota } = entry;
        let (amounts, limits, full) = (share.of(claim.total).to_array(), self.shard_limits(cluster), share == Share::Full);
        let counts = Arc::make_mut(&mut self.counts);
        add(&mut counts.row_mut(cluster).used, amounts);
        if full {
            counts.enter(cluster, shard, limits);
        }
        if full || quota {
            with_owner(&mut self.owners, claim.owner, |owner| {
                if quota {
                    add(&mut owner.resources, amounts);
                    owner.counted += 1;
                    owner.tenants += u32::from(full);
                }
                if full {
                    owner.shards.add(cluster, shard);
                }
            });
        }
        if full {
            for term in claim.affinity {
                let add = |terms: &mut ResidentTerms| terms.add(term, cluster, shard);
                match &term.target {
                    AffinityTarget::Tenant(name) | AffinityTarget::TenantOf(name, _) => {
                        add(self.terms_by_tenant.entry(name.clone()).or_default())
                    }
                    AffinityTarget::Owner(owner) => with_owner(&mut self.owners, owner, |owner| add(&mut owner.terms)),
                }
            }
        }
        self.fingerprints = self.fingerprints.wrapping_add(entry.fingerprint(claim));
    }

    fn remove_entry(&mut self, claim: Claim<'_>, entry: Entry) {
        let Entry { share, cluster, shard, quota } = entry;
        let (amounts, limits, full) = (share.of(claim.total).to_array(), self.shard_limits(cluster), share == Share::Full);
        let counts = Arc::make_mut(&mut self.counts);
        subtract(&mut counts.row_mut(cluster).used, amounts);
        if full {
            counts.leave(cluster, shard, limits);
        }
        if full || quota {
            let owner = self.owners.get_mut(claim.owner).expect(ADDED);
            if quota {
                subtract(&mut owner.resources, amounts);
                owner.counted = owner.counted.checked_sub(1).expect(ADDED);
                owner.tenants = owner.tenants.checked_sub(u32::from(full)).expect(ADDED);
            }
            if full {
                owner.shards.remove(cluster, shard);
            }
            if owner.is_empty() {
                self.owners.remove(claim.owner);
            }
        }
        if full {
            claim.affinity.iter().for_each(|term| self.remove_term(term, cluster, shard));
        }
        self.fingerprints = self.fingerprints.wrapping_sub(entry.fingerprint(claim));
    }

    fn remove_term(&mut self, term: &AffinityTerm, cluster: ClusterId, shard: ShardId) {
        match &term.target {
            AffinityTarget::Tenant(name) | AffinityTarget::TenantOf(name, _) => {
                let terms = self.terms_by_tenant.get_mut(name).expect(ADDED);
                terms.remove(term, cluster, shard);
                if terms.is_empty() {
                    self.terms_by_tenant.remove(name);
                }
            }
            AffinityTarget::Owner(name) => {
                let owner = self.owners.get_mut(name).expect(ADDED);
                owner.terms.remove(term, cluster, shard);
                if owner.is_empty() {
                    self.owners.remove(name);
                }
            }
        }
    }

    fn shard_limits(&self, cluster: ClusterId) -> ShardLimits {
        self.site(cluster).map_or_else(ShardLimits::default, |site| ShardLimits::of(&site.spec))
    }
}

fn add(sums: &mut [u128; RESOURCE_COUNT], amounts: [u64; RESOURCE_COUNT]) {
    for (sum, amount) in sums.iter_mut().zip(amounts) {
        *sum += u128::from(amount);
    }
}

fn subtract(sums: &mut [u128; RESOURCE_COUNT], amounts: [u64; RESOURCE_COUNT]) {
    for (sum, amount) in sums.iter_mut().zip(amounts) {
        *sum = sum.checked_sub(u128::from(amount)).expect(ADDED);
    }
}

/// Changes the sums of an owner. The sums of a new owner begin at zero.
fn with_owner(owners: &mut Map<Owner, OwnerUse>, owner: &Owner, change: impl FnOnce(&mut OwnerUse)) {
    if let Some(known) = owners.get_mut(owner) {
        return change(known);
    }
    let mut new = OwnerUse::default();
    change(&mut new);
    owners.insert(owner.clone(), new);
}
