//! Sees every start and stop in all played clusters. It knows nothing of the placement service, so it checks that service independently.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use roadstead_core::model::TenantId;

/// How often something has happened in all clusters.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Starts of tenants that have run before.
    pub wakes: u64,
    pub backups: u64,
    /// Tenants that have run, stopped and made a backup.
    pub saved: u64,
    /// Tenants that a cluster has handed over to another one.
    pub moves: u64,
    /// Tenants that run now.
    pub running: u64,
}

/// Clones share their records.
#[derive(Clone, Debug, Default)]
pub struct Witness(Arc<Mutex<Records>>);

#[derive(Debug, Default)]
struct Records {
    tenants: HashMap<TenantId, Known>,
    counts: Counts,
    violations: Vec<String>,
}

#[derive(Debug, Default)]
struct Known {
    /// The number of the cluster in which the tenant runs.
    runs_in: Option<u32>,
    /// The number of writes that the tenant has made, in whichever cluster.
    writes: u64,
    /// Whether a backup was made after the tenant's first write.
    is_saved: bool,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Witness {
    /// Records that a tenant starts with a volume that has this number of writes.
    pub(super) fn started(&self, id: TenantId, cluster: u32, writes: u64) {
        let Records { tenants, counts, violations } = &mut *lock(&self.0);
        let known = tenants.entry(id).or_default();
        if let Some(other) = known.runs_in.replace(cluster) {
            violations.push(format!("{id} starts in cluster {cluster} while it runs in cluster {other}"));
        }
        if writes != known.writes {
            violations.push(format!("{id} starts in cluster {cluster} with {writes} of its {} writes", known.writes));
        }
        counts.running += 1;
        counts.wakes += u64::from(writes > 0);
    }

    /// Records that a tenant has stopped, and that its volume now has this number of writes.
    pub(super) fn stopped(&self, id: TenantId, writes: u64) {
        let mut records = lock(&self.0);
        let known = records.tenants.entry(id).or_default();
        (known.runs_in, known.writes) = (None, writes);
        records.counts.running -= 1;
    }

    pub(super) fn backed_up(&self, id: TenantId) {
        let Records { tenants, counts, .. } = &mut *lock(&self.0);
        let known = tenants.entry(id).or_default();
        counts.backups += 1;
        counts.saved += u64::from(known.writes > 0 && !std::mem::replace(&mut known.is_saved, true));
    }

    pub(super) fn count(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut lock(&self.0).counts);
    }

    #[must_use]
    pub fn counts(&self) -> Counts {
        lock(&self.0).counts
    }

    /// The number of writes that a tenant has made.
    #[must_use]
    pub fn writes_of(&self, id: TenantId) -> u64 {
        lock(&self.0).tenants.get(&id).map_or(0, |known| known.writes)
    }

    /// Each start of a tenant that ran elsewhere, or whose volume lacked a write.
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        lock(&self.0).violations.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TENANT: TenantId = TenantId(7);

    #[test]
    fn a_start_in_a_second_cluster_is_a_violation() {
        let witness = Witness::default();
        witness.started(TENANT, 1, 0);
        assert!(witness.violations().is_empty());
        witness.started(TENANT, 2, 0);
        assert_eq!(witness.violations().len(), 1);
    }

    #[test]
    fn a_start_without_the_last_write_is_a_violation() {
        for (writes, violations) in [(1, 0), (0, 1)] {
            let witness = Witness::default();
            witness.started(TENANT, 1, 0);
            witness.stopped(TENANT, 1);
            witness.started(TENANT, 2, writes);
            assert_eq!(witness.violations().len(), violations);
        }
    }
}
