//! The observed state of the tenants in the cluster, and which tenants must be observed again.
//!
//! An observation compares objects in memory, so it only needs processor time. If there are many tenants, several threads share this work.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::thread;
use std::time::Duration;

use roadstead_core::model::{Revision, TenantId};
use roadstead_core::reconcile::{ClusterSeen, TenantSeen};
use tokio::runtime::Handle;
use tokio::time::Instant;
use tracing::debug;

use crate::interpreter::{DesiredTenant, Failed, Interpreter};

/// The smallest number of tenants for which several threads are used. With fewer tenants, starting a thread takes longer than the
/// observations.
const MIN_SHARED: usize = 256;
/// The largest number of threads. The number is low, because other programs run on the same machine.
const MAX_THREADS: usize = 4;
/// If the cluster cannot be observed for this long, the agent reports the failure for each tenant. An agent that has just started needs
/// some time to list all objects.
pub(super) const FAILING_AFTER: Duration = Duration::from_secs(60);

/// The last observation of each tenant.
#[derive(Debug, Default)]
pub(super) struct Observations {
    cluster: ClusterSeen,
    /// Tenants to observe again in the next round.
    outdated: BTreeSet<TenantId>,
    /// Tenants whose state is unknown, for example because a worker has changed them since the last observation. The agent neither changes
    /// nor reports these tenants.
    unknown: BTreeSet<TenantId>,
    /// See [`Self::rest`].
    resting: BTreeSet<TenantId>,
    /// Set while the cluster cannot be observed: the time of the first failure, and the last error.
    failing: Option<(Instant, Failed)>,
}

impl Observations {
    /// Schedules a new observation of the tenant for the next round.
    pub(super) fn mark_outdated(&mut self, id: TenantId) {
        self.outdated.insert(id);
        self.resting.remove(&id);
    }

    /// Marks a sleeper that needs no action, backup or report. Most tenants are such sleepers, so the searches for backups and reports pass
    /// over them. The mark ends with the tenant's next observation, so also when all tenants are observed.
    pub(super) fn rest(&mut self, id: TenantId) {
        if self.current(id).is_some() {
            self.resting.insert(id);
        }
    }

    pub(super) fn rests(&self, id: TenantId) -> bool {
        self.resting.contains(&id)
    }

    /// Sorted by id.
    pub(super) fn resting(&self) -> impl Iterator<Item = TenantId> {
        self.resting.iter().copied()
    }

    /// Ends a tenant's rest after a change that needs no new observation.
    pub(super) fn end_rest(&mut self, id: TenantId) {
        self.resting.remove(&id);
    }

    /// Discards the last observation of a tenant, because a worker may have changed the tenant in the meantime.
    pub(super) fn mark_unknown(&mut self, id: TenantId) {
        self.mark_outdated(id);
        self.unknown.insert(id);
    }

    /// Schedules new observations of all tenants whose state is unknown.
    pub(super) fn retry_unknown(&mut self) {
        self.outdated.extend(&self.unknown);
    }

    /// Whether any tenant must be observed again.
    pub(super) fn has_outdated(&self) -> bool {
        !self.outdated.is_empty()
    }

    /// Observes all new and all scheduled tenants, and finds orphans. A tenant with a worker is skipped, and observed when the worker has
    /// finished. Returns false if the cluster cannot be observed yet.
    pub(super) fn refresh<I: Interpreter>(
        &mut self,
        interpreter: &I,
        tenants: &BTreeMap<TenantId, DesiredTenant>,
        is_in_work: impl Fn(TenantId) -> bool,
    ) -> bool {
        let orphans = match interpreter.find_orphans(|id| tenants.contains_key(&id)) {
            Ok(orphans) => orphans,
            Err(error) => {
                debug!(%error, "the cluster cannot be observed yet");
                let since = self.failing.take().map_or_else(Instant::now, |(since, _)| since);
                self.failing = Some((since, error));
                self.resting.clear();
                return false;
            }
        };
        self.failing = None;
        let mut outdated = std::mem::take(&mut self.outdated);
        self.cluster.tenants.retain(|id, _| tenants.contains_key(id));
        outdated.extend(tenants.keys().filter(|id| !self.cluster.tenants.contains_key(id)));
        self.cluster.tenants.extend(orphans);
        let outdated: Vec<TenantId> = outdated.into_iter().filter(|id| !is_in_work(*id)).collect();
        for (id, observed) in observe_all(interpreter, tenants, &outdated) {
            match observed {
                Ok(seen) => {
                    self.unknown.remove(&id);
                    self.cluster.tenants.insert(id, seen);
                }
                Err(error) => {
                    debug!(tenant = %id, %error, "the tenant cannot be observed yet; the agent does not change the tenant");
                    self.unknown.insert(id);
                }
            }
        }
        self.unknown.retain(|id| tenants.contains_key(id));
        true
    }

    /// Returns all observations. `generation` is the newest generation that any agent of the cluster has acted on.
    pub(super) fn cluster(&mut self, generation: Revision) -> &ClusterSeen {
        self.cluster.generation = generation;
        &self.cluster
    }

    /// The last observation of a tenant; `None` if the tenant was never observed.
    pub(super) fn tenant(&self, id: TenantId) -> Option<&TenantSeen> {
        self.cluster.tenants.get(&id)
    }

    /// Whether the last observation of a tenant is still valid.
    pub(super) fn is_known(&self, id: TenantId) -> bool {
        !self.unknown.contains(&id)
    }

    /// The last observation of a tenant, unless something has changed since.
    pub(super) fn current(&self, id: TenantId) -> Option<&TenantSeen> {
        self.tenant(id).filter(|_| self.is_known(id) && !self.outdated.contains(&id) && self.failing.is_none())
    }

    /// Whether the last observation of every tenant is still valid.
    pub(super) fn are_complete(&self) -> bool {
        self.unknown.is_empty() && self.failing.is_none()
    }

    /// Why the cluster cannot be observed; `None` until the failure has lasted for [`FAILING_AFTER`].
    pub(super) fn failure(&self) -> Option<&Failed> {
        self.failing.as_ref().filter(|(since, _)| since.elapsed() >= FAILING_AFTER).map(|(_, why)| why)
    }
}

type Observed = Vec<(TenantId, Result<TenantSeen, Failed>)>;

/// Observes these tenants in this order. Skips tenants that are not in `desired`.
fn observe_all<I: Interpreter>(interpreter: &I, desired: &BTreeMap<TenantId, DesiredTenant>, tenants: &[TenantId]) -> Observed {
    let observe =
        |tenants: &[TenantId]| -> Observed { tenants.iter().filter_map(|id| Some((*id, interpreter.observe(desired.get(id)?)))).collect() };
    // Counting the cores reads several files.
    let threads = if tenants.len() < MIN_SHARED { 1 } else { thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS) };
    if threads == 1 {
        return observe(tenants);
    }
    // An observation may start a watch, which needs the Tokio runtime.
    let runtime = Handle::current();
    let observe_in_runtime = &|tenants: &[TenantId]| {
        let _in_runtime = runtime.enter();
        observe(tenants)
    };
    thread::scope(|scope| {
        let (own, others) = tenants.split_at(tenants.len().div_ceil(threads));
        let others: Vec<_> = others.chunks(own.len()).map(|part| scope.spawn(move || observe_in_runtime(part))).collect();
        let mut observed = observe(own);
        for other in others {
            observed.extend(other.join().expect("observing a tenant does not panic"));
        }
        observed
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use super::*;
    use crate::engine::tests::cluster::{TENANT, TestCluster, failure, tenant};

    fn refresh(observations: &mut Observations, cluster: &TestCluster, is_in_work: bool) -> bool {
        observations.refresh(cluster, &BTreeMap::from([(TENANT, tenant())]), |_| is_in_work)
    }

    #[tokio::test]
    async fn a_tenant_is_unknown_after_its_worker_has_finished_until_it_is_observed_again() {
        let (cluster, mut observations) = (TestCluster::new(0, false), Observations::default());
        assert!(refresh(&mut observations, &cluster, false) && observations.are_complete());
        observations.mark_unknown(TENANT);
        assert!(refresh(&mut observations, &cluster, true) && !observations.is_known(TENANT), "another worker has started");
        assert!(!observations.has_outdated());
        observations.retry_unknown();
        assert!(refresh(&mut observations, &cluster, false) && observations.is_known(TENANT));
    }

    #[tokio::test]
    async fn a_tenant_rests_only_while_its_observation_is_current() {
        let (cluster, mut observations) = (TestCluster::new(0, false), Observations::default());
        for end in [Observations::mark_outdated, Observations::mark_unknown, Observations::end_rest] {
            refresh(&mut observations, &cluster, false);
            observations.rest(TENANT);
            assert!(observations.rests(TENANT));
            end(&mut observations, TENANT);
            assert!(!observations.rests(TENANT));
        }
        observations.rest(TENANT);
        cluster.is_observable.store(false, Ordering::Relaxed);
        refresh(&mut observations, &cluster, false);
        observations.rest(TENANT);
        assert!(!observations.rests(TENANT));
    }

    #[tokio::test(start_paused = true)]
    async fn a_cluster_that_cannot_be_observed_counts_as_failing_after_a_while() {
        let (cluster, mut observations) = (TestCluster::new(0, false), Observations::default());
        cluster.is_observable.store(false, Ordering::Relaxed);
        assert!(!refresh(&mut observations, &cluster, false) && !observations.are_complete() && observations.failure().is_none());
        tokio::time::advance(FAILING_AFTER).await;
        assert!(!refresh(&mut observations, &cluster, false));
        assert_eq!(observations.failure(), Some(&failure()));
        cluster.is_observable.store(true, Ordering::Relaxed);
        assert!(refresh(&mut observations, &cluster, false) && observations.failure().is_none());
    }
}
