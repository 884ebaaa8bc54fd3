//! All tenants, and the indexes over them: by uid, name, cluster, owner and hostname, the queue of waiting tenants, expiries.
//!
//! Every index is derived from `by_id`.

use std::cmp::Reverse;
use std::ops::Bound;
use std::sync::Arc;

use arrayvec::ArrayVec;
use imbl::{OrdMap, OrdSet};

use super::Packed;
use super::by_hostname::{ByHostname, HostnameHash, OwnerNumber};
use super::facts::Facts;
use super::history::History;
use super::sorted::Sorted;
use crate::model::{ClusterId, MAX_PLACES, Name, Owner, Phase, Places, Tenant, TenantId, Timestamp, places};

/// The order of waiting tenants: greater priority first, then arrival. When the leader places waiting tenants, it also prefers owners with
/// few tenants. This preference is not part of the key, because it changes with every placement.
pub(crate) type PendingKey = (Reverse<i32>, Timestamp, TenantId);

/// Counts of an owner that the ledger does not have.
#[derive(Clone, Debug, PartialEq)]
struct OwnerEntry {
    number: OwnerNumber,
    tenants: u32,
    pending: u32,
}

/// A tenant of a snapshot that is not in the indexes yet.
#[derive(Debug)]
pub(crate) struct Loaded {
    named: Named,
    kept: Kept,
}

/// The data for the indexes by name, owner and hostname.
#[derive(Debug)]
struct Named {
    name: Name,
    owner: Owner,
    id: TenantId,
    pending: bool,
    hostnames: Vec<HostnameHash>,
}

/// The data for the other indexes.
#[derive(Debug)]
struct Kept {
    id: TenantId,
    packed: Packed,
    digest: u64,
    clusters: Clusters,
    expiry: Option<Timestamp>,
    misplaced: bool,
    has_old_copies: bool,
    /// The tenant, if it waits.
    pending: Option<Arc<Tenant>>,
}

impl Loaded {
    pub(super) fn new(facts: &Facts<'_>, places: &Places, packed: Packed) -> Self {
        let (id, spec, phase) = (facts.id, &facts.spec, &facts.phase);
        let pending = matches!(phase, Phase::Pending { .. }).then(|| Arc::new(packed.tenant()));
        let hostnames = spec.hostnames.iter().map(|hostname| HostnameHash::of(hostname)).collect();
        let named = Named { name: spec.name.clone(), owner: spec.owner.clone(), id, pending: pending.is_some(), hostnames };
        let digest = packed.digest();
        Self {
            named,
            kept: Kept {
                id,
                packed,
                digest,
                clusters: clusters_of(places),
                expiry: expiry(phase, spec.deadline.clone().split().0),
                misplaced: facts.extras.is_misplaced(),
                has_old_copies: !facts.extras.old_copies().is_empty(),
                pending,
            },
        }
    }

    pub(super) fn id(&self) -> TenantId {
        self.named.id
    }

    pub(super) fn name(&self) -> &Name {
        &self.named.name
    }

    pub(crate) fn owner(&self) -> &Owner {
        &self.named.owner
    }
}

/// The tenants of a snapshot, in the order of their names.
#[derive(Debug, Default)]
pub(crate) struct Collected {
    named: Vec<Named>,
    kept: Vec<Kept>,
}

impl Collected {
    pub(crate) fn push(&mut self, Loaded { named, kept }: Loaded) {
        self.named.push(named);
        self.kept.push(kept);
    }

    /// Builds all indexes. Each index is built at once from sorted entries, which is several times faster than adding tenants one by one.
    /// `both` must run two jobs to their end.
    ///
    /// # Errors
    /// If names or numbers are not unique, or names are not in ascending order.
    pub(crate) fn finish(self, both: impl FnOnce(Job<'_>, Job<'_>)) -> Result<Tenants, String> {
        let (mut named, mut all, mut kept) = (Ok(Tenants::default()), Tenants::default(), Ok(()));
        both(Box::new(|| named = index_names(self.named)), Box::new(|| kept = all.keep_all(self.kept)));
        kept?;
        let Tenants { by_name, by_owner, by_hostname, owners, next_owner, .. } = named?;
        Ok(Tenants { by_name, by_owner, by_hostname, owners, next_owner, ..all })
    }
}

/// Builds an index whose keys contain the uid.
fn build<K: Ord + Clone, V: Clone>(mut entries: Vec<(K, V)>) -> Result<Sorted<K, V>, String> {
    entries.sort_unstable_by(|one, other| one.0.cmp(&other.0));
    Sorted::build(entries).map_err(|_| "a tenant's number comes twice".to_owned())
}

/// The tenants of one group, which is a cluster or an owner, sorted by uid.
fn ids_of<G: Ord + Copy>(index: &Sorted<(G, TenantId), ()>, group: G) -> impl Iterator<Item = TenantId> + use<'_, G> {
    let from = index.from(Bound::Included(&(group, TenantId(0))));
    from.take_while(move |((of, _), ())| *of == group).map(|((_, id), ())| *id)
}

/// A job that may run on any thread.
pub type Job<'a> = Box<dyn FnOnce() + Send + 'a>;

/// Builds the indexes by name, owner and hostname only.
fn index_names(named: Vec<Named>) -> Result<Tenants, String> {
    let mut all = Tenants::default();
    let by_owner: Vec<_> = named.iter().map(|named| ((all.enter_owner(&named.owner, named.pending), named.id), ())).collect();
    let hostnames =
        named.iter().zip(&by_owner).flat_map(|(named, ((owner, id), ()))| named.hostnames.iter().map(|hash| (*hash, *owner, *id)));
    all.by_hostname = ByHostname::build(hostnames.collect());
    all.by_owner = build(by_owner)?;
    let by_name = named.into_iter().map(|named| (named.name, named.id)).collect();
    all.by_name = Sorted::build(by_name).map_err(|name| format!("tenant {name} comes twice or out of order"))?;
    Ok(all)
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Tenants {
    by_id: Sorted<TenantId, Packed>,
    by_name: Sorted<Name, TenantId>,
    by_cluster: Sorted<(ClusterId, TenantId), ()>,
    by_owner: Sorted<(OwnerNumber, TenantId), ()>,
    by_hostname: ByHostname,
    owners: OrdMap<Owner, OwnerEntry>,
    next_owner: OwnerNumber,
    /// Waiting tenants. They are not packed, because they are read often.
    pending: OrdMap<PendingKey, Arc<Tenant>>,
    expiries: OrdSet<(Timestamp, TenantId)>,
    with_old_copies: OrdSet<TenantId>,
    /// The number of misplaced tenants.
    pub(super) misplaced: usize,
    digest: u64,
}

pub(crate) fn pending_key(tenant: &Tenant) -> Option<PendingKey> {
    match tenant.phase {
        Phase::Pending { since } => Some((Reverse(tenant.spec.priority), since, tenant.id)),
        Phase::Bound { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } | Phase::Moving(_) => None,
    }
}

fn expiry(phase: &Phase, deadline: Option<Timestamp>) -> Option<Timestamp> {
    match *phase {
        Phase::Pending { .. } => deadline,
        Phase::Retained { until, .. } => Some(until),
        Phase::Bound { .. } | Phase::Releasing { .. } | Phase::Purging { .. } | Phase::Moving(_) => None,
    }
}

fn expiry_of(tenant: &Tenant) -> Option<Timestamp> {
    expiry(&tenant.phase, tenant.spec.deadline)
}

/// The clusters that a tenant has places in.
type Clusters = ArrayVec<ClusterId, MAX_PLACES>;

fn clusters_of(places: &Places) -> Clusters {
    places.iter().map(|place| place.binding.cluster).collect()
}

impl Tenants {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn get(&self, id: TenantId) -> Option<&Packed> {
        self.by_id.get(&id)
    }

    pub(crate) fn tenant(&self, id: TenantId) -> Option<Tenant> {
        self.get(id).map(Packed::tenant)
    }

    pub(crate) fn id_of(&self, name: &str) -> Option<TenantId> {
        self.by_name.get(&Name::new(name).ok()?).copied()
    }

    /// All tenants, sorted by uid.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Packed> {
        self.by_id.iter().map(|(_, packed)| packed)
    }

    /// The uids from `first` on, in ascending order.
    pub(super) fn ids_from(&self, first: TenantId) -> impl Iterator<Item = TenantId> {
        self.by_id.from::<TenantId>(Bound::Included(&first)).map(|(id, _)| *id)
    }

    /// All tenants in the order of their names, beginning after the name `after`.
    pub(crate) fn names_after<'a>(&'a self, after: Option<&str>) -> impl Iterator<Item = &'a Packed> + use<'a> {
        self.by_name.from::<str>(after.map_or(Bound::Unbounded, Bound::Excluded)).filter_map(|(_, id)| self.by_id.get(id))
    }

    pub(crate) fn of_cluster(&self, cluster: ClusterId) -> impl Iterator<Item = TenantId> {
        ids_of(&self.by_cluster, cluster)
    }

    pub(crate) fn of_owner<'a>(&'a self, owner: &Owner) -> impl Iterator<Item = TenantId> + use<'a> {
        self.owners.get(owner).into_iter().flat_map(|entry| ids_of(&self.by_owner, entry.number))
    }

    /// The tenants that list a hostname, and do not belong to the owner `except`.
    pub(crate) fn with_hostname<'a>(&'a self, hostname: &'a str, except: Option<&Owner>) -> impl Iterator<Item = Tenant> + use<'a> {
        let except = except.and_then(|owner| self.owners.get(owner)).map(|entry| entry.number);
        let candidates = self.by_hostname.candidates(hostname, except).filter_map(|id| self.tenant(id));
        candidates.filter(move |tenant| tenant.spec.hostnames.iter().any(|listed| listed == hostname))
    }

    /// Waiting tenants, in the order of [`PendingKey`].
    pub(crate) fn pending(&self) -> &OrdMap<PendingKey, Arc<Tenant>> {
        &self.pending
    }

    pub(crate) fn pending_of_owner(&self, owner: &Owner) -> u32 {
        self.owners.get(owner).map_or(0, |entry| entry.pending)
    }

    /// The times when retentions and deadlines end, in ascending order, each with its tenant.
    pub(crate) fn expiries(&self) -> &OrdSet<(Timestamp, TenantId)> {
        &self.expiries
    }

    /// The tenants that have old copies.
    pub(crate) fn with_old_copies(&self) -> &OrdSet<TenantId> {
        &self.with_old_copies
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// Adds a tenant, or replaces the record `before`.
    pub(crate) fn put(&mut self, before: Option<&Tenant>, after: &Arc<Tenant>, history: &History) {
        let packed = Packed::new(after, history);
        self.misplaced = self.misplaced + usize::from(after.misplaced) - usize::from(before.is_some_and(|before| before.misplaced));
        self.digest = self.digest.wrapping_add(packed.digest());
        if let Some(old) = self.by_id.insert(after.id, packed) {
            self.digest = self.digest.wrapping_sub(old.digest());
        }
        if !after.old_copies.is_empty() {
            self.with_old_copies.insert(after.id);
        } else if before.is_some_and(|before| !before.old_copies.is_empty()) {
            self.with_old_copies.remove(&after.id);
        }
        match before {
            None => self.index(after),
            Some(before) => self.reindex(before, after),
        }
    }

    /// Removes a tenant and its history.
    pub(crate) fn remove(&mut self, id: TenantId) -> Option<Tenant> {
        let old = self.by_id.remove(&id)?;
        self.digest = self.digest.wrapping_sub(old.digest());
        let before = old.tenant();
        self.misplaced -= usize::from(before.misplaced);
        self.with_old_copies.remove(&id);
        self.unindex(&before);
        Some(before)
    }

    fn index(&mut self, tenant: &Arc<Tenant>) {
        self.by_name.insert(tenant.spec.name.clone(), tenant.id);
        let number = self.enter_owner(&tenant.spec.owner, pending_key(tenant).is_some());
        self.by_owner.insert((number, tenant.id), ());
        self.by_hostname.add(&tenant.spec.hostnames, number, tenant.id);
        self.index_phase(tenant);
    }

    fn unindex(&mut self, tenant: &Tenant) {
        self.by_name.remove(&tenant.spec.name);
        self.unindex_phase(tenant);
        let owner = &tenant.spec.owner;
        let Some(entry) = self.owners.get_mut(owner) else { return };
        entry.tenants -= 1;
        entry.pending -= u32::from(pending_key(tenant).is_some());
        let (number, left) = (entry.number, entry.tenants);
        self.by_owner.remove(&(number, tenant.id));
        self.by_hostname.remove(&tenant.spec.hostnames, number, tenant.id);
        if left == 0 {
            self.owners.remove(owner);
        }
    }

    /// Updates the indexes after a change. Usually a tenant's name, owner and hostnames stay the same.
    fn reindex(&mut self, before: &Tenant, after: &Arc<Tenant>) {
        if before.spec.name != after.spec.name || before.spec.owner != after.spec.owner || before.spec.hostnames != after.spec.hostnames {
            self.unindex(before);
            self.index(after);
            return;
        }
        let pending = pending_key(after);
        let same = pending_key(before) == pending
            && expiry_of(before) == expiry_of(after)
            && clusters_of(&places(before)) == clusters_of(&places(after));
        if same {
            if let Some(key) = pending {
                self.pending.insert(key, Arc::clone(after));
            }
            return;
        }
        self.unindex_phase(before);
        self.index_phase(after);
        if let Some(entry) = self.owners.get_mut(&after.spec.owner) {
            entry.pending += u32::from(pending_key(after).is_some());
            entry.pending -= u32::from(pending_key(before).is_some());
        }
    }

    fn index_phase(&mut self, tenant: &Arc<Tenant>) {
        for place in places(tenant) {
            self.by_cluster.insert((place.binding.cluster, tenant.id), ());
        }
        if let Some(key) = pending_key(tenant) {
            self.pending.insert(key, Arc::clone(tenant));
        }
        if let Some(time) = expiry_of(tenant) {
            self.expiries.insert((time, tenant.id));
        }
    }

    fn unindex_phase(&mut self, tenant: &Tenant) {
        for place in places(tenant) {
            self.by_cluster.remove(&(place.binding.cluster, tenant.id));
        }
        if let Some(key) = pending_key(tenant) {
            self.pending.remove(&key);
        }
        if let Some(time) = expiry_of(tenant) {
            self.expiries.remove(&(time, tenant.id));
        }
    }

    fn enter_owner(&mut self, owner: &Owner, pending: bool) -> OwnerNumber {
        if let Some(entry) = self.owners.get_mut(owner) {
            entry.tenants += 1;
            entry.pending += u32::from(pending);
            return entry.number;
        }
        let number = self.next_owner;
        self.next_owner += 1;
        self.owners.insert(owner.clone(), OwnerEntry { number, tenants: 1, pending: u32::from(pending) });
        number
    }

    /// Builds all indexes except for the indexes by name, owner and hostname.
    fn keep_all(&mut self, kept: Vec<Kept>) -> Result<(), String> {
        let by_cluster = kept.iter().flat_map(|kept| kept.clusters.iter().map(|cluster| ((*cluster, kept.id), ())));
        self.by_cluster = build(by_cluster.collect())?;
        let mut by_id = Vec::with_capacity(kept.len());
        for Kept { id, packed, digest, expiry, misplaced, has_old_copies, pending, .. } in kept {
            self.with_old_copies.extend(has_old_copies.then_some(id));
            self.misplaced += usize::from(misplaced);
            self.digest = self.digest.wrapping_add(digest);
            self.expiries.extend(expiry.map(|time| (time, id)));
            self.pending.extend(pending.and_then(|tenant| Some((pending_key(&tenant)?, tenant))));
            by_id.push((id, packed));
        }
        self.by_id = build(by_id)?;
        Ok(())
    }

    /// Computes every index again from `by_id`, and compares it with the stored index.
    pub(crate) fn check(&self, problems: &mut Vec<String>) {
        let mut fresh = Self { next_owner: self.next_owner, ..Self::default() };
        for packed in self.iter() {
            fresh.put(None, &Arc::new(packed.tenant()), &packed.history());
        }
        let mut same = |name: &str, same: bool| {
            if !same {
                problems.push(format!("index of tenants {name}"));
            }
        };
        let found = self.by_name.iter().all(|(name, id)| self.by_name.get(name) == Some(id))
            && self.by_id.iter().all(|(id, _)| self.get(*id).is_some());
        same("by name", fresh.by_name == self.by_name && self.by_name.len() == self.by_id.len() && found);
        same("by cluster", fresh.by_cluster == self.by_cluster);
        same("that wait", fresh.pending == self.pending);
        same("that expire", fresh.expiries == self.expiries);
        same("by hostname", fresh.by_hostname.len() == self.by_hostname.len());
        same("with old copies", fresh.with_old_copies == self.with_old_copies);
        same("digest", fresh.digest == self.digest);
        same("by owner", fresh.by_owner.len() == self.by_owner.len() && fresh.owners.len() == self.owners.len());
        for (owner, entry) in &self.owners {
            let mine: Vec<_> = self.of_owner(owner).filter_map(|id| self.tenant(id)).collect();
            let counted = mine.len() == entry.tenants as usize && mine.iter().all(|tenant| tenant.spec.owner == *owner);
            let pending = mine.iter().filter(|tenant| pending_key(tenant).is_some()).count();
            let is_indexed = |tenant: &Tenant| self.by_hostname.contains(&tenant.spec.hostnames, entry.number, tenant.id);
            same("by hostname, of an owner", mine.iter().all(is_indexed));
            same("of an owner", counted && pending == entry.pending as usize);
        }
    }
}
