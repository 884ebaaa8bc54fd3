//! Builds a state, with its indexes and its ledger, from the parts of a snapshot.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::requests::LoadedRequests;
use super::sleeper_sums::group_of;
use super::tenants::{Collected, Loaded};
use super::{Job, Packed, State};
use crate::codec::CodecError;
use crate::ledger::Claim;
use crate::model::sleep::Tally;
use crate::model::{
    AffinityTerm, Cluster, ClusterEntry, ClusterId, Desired, FeatureLevel, GrowthRoom, Name, Phase, Place, Places, Policy, Resources,
    Revision, Timestamp, places_in_phase, with_old_copies,
};

/// An unfinished state. Clusters, classes and other objects must be added before the tenants that refer to them.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    pub(super) state: State,
    tenants: Collected,
    requests: LoadedRequests,
}

/// Some tenants of a snapshot, with all derived data that can be computed without the rest of the state.
#[derive(Debug, Default)]
pub(crate) struct LoadedTenants {
    tenants: Vec<LoadedTenant>,
    /// The class versions of these tenants, and how many of them use each version.
    classes: Vec<(Name, String, u32)>,
}

#[derive(Debug)]
struct LoadedTenant {
    indexed: Loaded,
    places: Places,
    total: Resources,
    affinity: Vec<AffinityTerm>,
    desired: Desired,
    phase: Phase,
}

impl LoadedTenants {
    /// Reads a sequence of packed tenants.
    ///
    /// # Errors
    /// If the bytes are not packed tenants.
    pub(crate) fn read(mut bytes: &[u8]) -> Result<Self, CodecError> {
        let mut all = Self::default();
        while !bytes.is_empty() {
            let (packed, facts, rest) = Packed::read_prefix(bytes)?;
            let places = with_old_copies(places_in_phase(&facts.phase, facts.spec.desired), facts.extras.old_copies());
            let indexed = Loaded::new(&facts, &places, packed);
            let spec = facts.spec;
            match all.classes.iter_mut().find(|(class, version, _)| *class == spec.class && *version == spec.version) {
                Some((_, _, tenants)) => *tenants += 1,
                None => all.classes.push((spec.class, spec.version.to_owned(), 1)),
            }
            let (total, affinity) = (spec.requests.total, spec.constraints.affinity);
            all.tenants.push(LoadedTenant { indexed, places, total, affinity, desired: spec.desired, phase: facts.phase });
            bytes = rest;
        }
        Ok(all)
    }

    pub(crate) fn len(&self) -> usize {
        self.tenants.len()
    }
}

impl Builder {
    pub(crate) fn scalars(&mut self, scalars: Scalars) {
        let state = &mut self.state;
        state.revision = scalars.revision;
        state.time = scalars.time;
        state.level = scalars.level;
        state.next_tenant = scalars.next_tenant;
        state.next_cluster = scalars.next_cluster;
        state.requests.set_floor_ms(scalars.requests_floor_ms);
        state.policy = Arc::new(scalars.policy);
    }

    /// Adds tenants, in the order of their names.
    ///
    /// # Errors
    /// If a tenant is bound to a shard that does not exist, or uses a class version that does not exist.
    pub(crate) fn tenants(&mut self, loaded: LoadedTenants) -> Result<(), String> {
        for (class, version, tenants) in loaded.classes {
            if self.state.class(class.as_str(), &version).is_none() {
                return Err(format!("{tenants} tenants are of class {class}@{version}, which does not exist"));
            }
            self.state.classes.add_tenants(&class, &version, tenants);
        }
        for LoadedTenant { indexed, places, total, affinity, desired, phase } in loaded.tenants {
            let exists = |Place { binding, .. }: &Place| {
                self.state.cluster_by_id(binding.cluster).is_some_and(|cluster| binding.shard.0 < cluster.shards)
            };
            if !places.iter().all(exists) {
                return Err(format!("tenant {} is bound to a shard that does not exist", indexed.id()));
            }
            let claim = Claim { name: indexed.name(), owner: indexed.owner(), total, affinity: &affinity };
            self.state.ledger_mut().add_without_refresh(claim, &places);
            if let Some(group) = group_of(desired, None) {
                self.state.sleepers.count(group, &phase, &places, total, Tally::plus);
            }
            self.tenants.push(indexed);
        }
        Ok(())
    }

    /// Sets how much a cluster can still grow.
    ///
    /// # Errors
    /// If the cluster does not exist.
    pub(crate) fn cluster_growth(&mut self, id: ClusterId, growth: GrowthRoom) -> Result<(), String> {
        let cluster = self.state.cluster_by_id(id).ok_or_else(|| format!("growth of cluster {}, which does not exist", id.0))?;
        let cluster = Cluster { growth, ..Cluster::clone(cluster) };
        self.state.put_cluster(Arc::new(cluster));
        Ok(())
    }

    /// Adds request ids, in ascending order.
    pub(crate) fn requests(&mut self, loaded: LoadedRequests) {
        self.requests.append(loaded);
    }

    /// Finishes the state. `both` runs two jobs, if possible in parallel.
    ///
    /// # Errors
    /// If a tenant or a request occurs twice, or out of order.
    pub(crate) fn finish(mut self, both: impl FnOnce(Job<'_>, Job<'_>)) -> Result<State, String> {
        let entries: Vec<_> = self.state.records.cluster_entries.iter().map(|(id, entry)| (*id, ClusterEntry::clone(entry))).collect();
        for (id, entry) in entries {
            let cluster = self.state.cluster_by_id(id).ok_or_else(|| format!("entry of cluster {}, which does not exist", id.0))?;
            let cluster = Cluster { entry, ..Cluster::clone(cluster) };
            self.state.put_cluster(Arc::new(cluster));
        }
        self.state.copy_rented_resources();
        self.state.ledger_mut().refresh_all();
        self.state.requests.fill(self.requests)?;
        self.state.tenants = self.tenants.finish(both)?;
        self.state.count_sleep_records();
        Ok(self.state)
    }
}

/// The fields of the state that are neither maps nor derived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Scalars {
    pub(crate) revision: Revision,
    pub(crate) time: Timestamp,
    pub(crate) level: FeatureLevel,
    pub(crate) next_tenant: u64,
    pub(crate) next_cluster: u32,
    pub(crate) requests_floor_ms: u64,
    pub(crate) policy: Policy,
}
