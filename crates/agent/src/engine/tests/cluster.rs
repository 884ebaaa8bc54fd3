//! A cluster in memory with at most one tenant. Tests control which operations succeed, and when.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use roadstead_api::v1::ObjectDiff;
use roadstead_core::model::{Epoch, Incarnation, Name, Revision, TenantId};
use roadstead_core::reconcile::{Action, NamespaceSeen, TenantSeen};
use tokio::sync::Semaphore;

use crate::backup::TenantData;
use crate::copier::{CopyPart, LocalCopier, Reach};
use crate::interpreter::{Changes, ClusterFacts, DesiredTenant, Failed, Interpreter, RecentRemovals};

/// The only tenant that can exist in the cluster.
pub(in crate::engine) const TENANT: TenantId = TenantId(1);

#[derive(Clone, Debug)]
pub(in crate::engine) struct TestCluster {
    /// Whether tenants can be observed.
    pub(in crate::engine) is_observable: Arc<AtomicBool>,
    pub(in crate::engine) exists: Arc<AtomicBool>,
    /// Each permit allows one action to end. After [`Semaphore::close`] every action fails.
    pub(in crate::engine) permits: Arc<Semaphore>,
    pub(in crate::engine) log: Arc<Mutex<Log>>,
    pub(in crate::engine) ready_nodes: u32,
    pub(in crate::engine) data: Option<fn() -> Box<dyn TenantData>>,
}

/// What the cluster stores, and which calls it has received.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct Log {
    /// Whether all attempts to store something fail.
    pub(in crate::engine) is_read_only: bool,
    /// Whether the next action panics.
    pub(in crate::engine) next_action_panics: bool,
    pub(in crate::engine) stop_blocker: Option<String>,
    pub(in crate::engine) generation: Revision,
    pub(in crate::engine) removals: RecentRemovals,
    pub(in crate::engine) begun: Vec<Action>,
    /// Actions that have ended.
    pub(in crate::engine) actions: Vec<Action>,
    /// The arguments of all calls of `set_orphans`.
    pub(in crate::engine) orphans: Vec<Vec<TenantId>>,
    /// The number of calls of `set_detached_volumes`.
    pub(in crate::engine) detached_volumes: usize,
}

pub(in crate::engine) fn revision(index: u64) -> Revision {
    Revision { incarnation: Incarnation(0), index }
}

pub(in crate::engine) fn failure() -> Failed {
    Failed::Transient { why: "pods have not been listed yet".to_owned(), retry_after: None }
}

/// The desired state of the tenant: the tenant should run, but its class is unknown.
pub(in crate::engine) fn tenant() -> DesiredTenant {
    let intent = roadstead_wire::intent::intent(&super::tenant()).unwrap();
    DesiredTenant { intent, rendered: Err("the class is unknown".to_owned()) }
}

impl TestCluster {
    /// Creates an observable cluster. `generation` is the newest generation that an agent has acted on.
    pub(in crate::engine) fn new(generation: u64, exists: bool) -> Self {
        let log = Log { generation: revision(generation), ..Log::default() };
        Self {
            is_observable: Arc::new(AtomicBool::new(true)),
            exists: Arc::new(AtomicBool::new(exists)),
            permits: Arc::new(Semaphore::new(0)),
            log: Arc::new(Mutex::new(log)),
            ready_nodes: 0,
            data: None,
        }
    }

    pub(in crate::engine) fn exists(&self) -> bool {
        self.exists.load(Ordering::Relaxed)
    }

    pub(in crate::engine) fn log<T>(&self, use_it: impl FnOnce(&mut Log) -> T) -> T {
        use_it(&mut self.log.lock().unwrap())
    }

    fn store(&self, change: impl FnOnce(&mut Log)) -> Result<(), Failed> {
        self.log(|log| {
            if log.is_read_only {
                return Err(failure());
            }
            change(log);
            Ok(())
        })
    }

    fn tenant(&self) -> Result<TenantSeen, Failed> {
        if !self.is_observable.load(Ordering::Relaxed) {
            return Err(failure());
        }
        let epoch = Epoch { incarnation: Incarnation(0), index: 3 };
        Ok(TenantSeen { namespace: if self.exists() { NamespaceSeen::Ours(epoch) } else { NamespaceSeen::None }, ..TenantSeen::default() })
    }
}

impl Interpreter for TestCluster {
    type Copier = LocalCopier;

    fn move_problem(&self) -> String {
        "a cluster in memory has no volumes".to_owned()
    }

    fn reach(&self) -> Reach {
        Reach::Direct
    }

    async fn start_copy(&self, _tenant: &DesiredTenant, _part: CopyPart) -> Result<LocalCopier, Failed> {
        Err(failure())
    }

    async fn hand_over(&self, _tenant: &DesiredTenant) -> Result<(), Failed> {
        Err(failure())
    }

    async fn load_generation(&self) -> Result<Revision, Failed> {
        Ok(self.log(|log| log.generation))
    }

    async fn store_generation(&self, generation: Revision) -> Result<(), Failed> {
        self.store(|log| log.generation = generation)
    }

    async fn load_secret_key(&self) -> Result<roadstead_seal::ClusterKey, Failed> {
        Ok(roadstead_seal::ClusterKey::generate())
    }

    async fn load_removals(&self) -> Result<RecentRemovals, Failed> {
        Ok(self.log(|log| log.removals.clone()))
    }

    async fn store_removals(&self, removals: &RecentRemovals) -> Result<RecentRemovals, Failed> {
        self.store(|log| log.removals = removals.clone())?;
        Ok(removals.clone())
    }

    fn observe(&self, _tenant: &DesiredTenant) -> Result<TenantSeen, Failed> {
        Ok(TenantSeen { stop_blocker: self.log(|log| log.stop_blocker.clone()), ..self.tenant()? })
    }

    fn observe_orphan(&self, _id: TenantId) -> Option<TenantSeen> {
        self.tenant().ok()
    }

    fn find_orphans(&self, is_named: impl Fn(TenantId) -> bool) -> Result<Vec<(TenantId, TenantSeen)>, Failed> {
        let seen = self.tenant()?;
        let is_orphan = self.exists() && !is_named(TENANT);
        Ok(is_orphan.then_some((TENANT, seen)).into_iter().collect())
    }

    async fn execute(&self, _tenant: &DesiredTenant, action: &Action) -> Result<(), Failed> {
        self.log(|log| log.begun.push(action.clone()));
        self.permits.acquire().await.map_err(|_| failure())?.forget();
        let panics = self.log(|log| std::mem::take(&mut log.next_action_panics));
        assert!(!panics, "the test makes this action panic");
        self.log(|log| log.actions.push(action.clone()));
        if *action == Action::Claim {
            self.exists.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn diff(&self, _tenant: &DesiredTenant) -> Result<Vec<ObjectDiff>, Failed> {
        Err(failure())
    }

    async fn next_changes(&self) -> Changes {
        std::future::pending().await
    }

    fn set_orphans(&self, orphans: &[TenantId]) {
        self.log(|log| log.orphans.push(orphans.to_vec()));
    }

    fn set_detached_volumes(&self, _volumes: &BTreeSet<(TenantId, Name)>) {
        self.log(|log| log.detached_volumes += 1);
    }

    fn open_data(&self, _tenant: &DesiredTenant) -> Result<Box<dyn TenantData>, Failed> {
        self.data.map(|open| open()).ok_or_else(failure)
    }

    fn ready_nodes(&self) -> u32 {
        self.ready_nodes
    }

    fn facts(&self) -> Result<ClusterFacts, Failed> {
        Ok(ClusterFacts::default())
    }
}
