//! A cluster in memory, behind the agent's interface for every kind of cluster.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use roadstead_agent::backup::{Ending, Repository, TenantData};
use roadstead_agent::copier::{CopyPart, Reach};
use roadstead_agent::interpreter::{Changes, ClusterFacts, DesiredTenant, Failed, Interpreter, RecentRemovals};
use roadstead_api::v1::ObjectDiff;
use roadstead_class::Rendered;
use roadstead_core::model::migration::GateState;
use roadstead_core::model::{Bytes, Capacity, ClusterEntry, Millicores, Millis, Resources, Revision, TenantId};
use roadstead_core::reconcile::{Action, TenantSeen};
use roadstead_seal::ClusterKey;
use roadstead_wire::clone::DeletionMark;
use tokio::sync::{Notify, watch};

use super::backup::PlayedData;
use super::copy::{Links, Namespaces, PlayedCopier};
use super::witness::{Witness, lock};
use crate::fleet::cluster_name;

/// The number of nodes. It decides how many backups run at a time.
const NODES: u32 = 32;
/// The resources of each cluster. They suffice for 2,000 tenants, so only the tenant cap limits a cluster.
const ALLOCATABLE: Resources =
    Resources { cpu: Millicores(1_000_000), memory: Bytes(2 << 40), pods: 8_000, storage: Bytes(32 << 40), attachments: 4_000 };

/// Clones are the same cluster.
#[derive(Clone)]
pub struct PlayedCluster(Arc<Inner>);

struct Inner {
    number: u32,
    key: ClusterKey,
    namespaces: Namespaces,
    stored: Mutex<Stored>,
    has_changes: Notify,
    requests: watch::Sender<()>,
    witness: Witness,
    links: Links,
}

#[derive(Default)]
struct Stored {
    generation: Revision,
    removals: RecentRemovals,
    /// The tenants whose change the agent has not taken yet.
    changed: Vec<TenantId>,
    /// The number of pods that belong to no tenant.
    other_pods: u64,
}

impl PlayedCluster {
    /// Empty clusters, numbered from 0, between which tenants can move.
    #[must_use]
    pub fn several(count: u32, witness: &Witness) -> Vec<Self> {
        let links = Links::default();
        let cluster = |number| {
            let (namespaces, stored, has_changes, requests) = Default::default();
            let (key, witness, links) = (ClusterKey::generate(), witness.clone(), links.clone());
            Self(Arc::new(Inner { number, key, namespaces, stored, has_changes, requests, witness, links }))
        };
        (0..count).map(cluster).collect()
    }

    #[must_use]
    pub fn name(&self) -> String {
        cluster_name(self.0.number)
    }

    #[must_use]
    pub fn uid(&self) -> String {
        format!("played-{}", self.0.number)
    }

    /// Sends a request to one of the sleeping tenants, chosen by `lot`.
    pub fn request(&self, lot: usize) {
        let mut namespaces = lock(&self.0.namespaces);
        let mut sleeping = Vec::from_iter(namespaces.values_mut().filter(|it| it.sleeps() && !it.is_used));
        if let Some(index) = lot.checked_rem(sleeping.len()) {
            sleeping[index].is_used = true;
            self.0.requests.send_replace(());
        }
    }

    /// Starts a pod that belongs to no tenant, which the agent reports at once.
    pub fn start_other_pod(&self) {
        lock(&self.0.stored).other_pods += 1;
        self.0.has_changes.notify_one();
    }

    /// The tenants whose own data is here, each with the number of writes in its volume.
    #[must_use]
    pub fn tenants(&self) -> Vec<(TenantId, u64)> {
        lock(&self.0.namespaces).iter().filter(|(_, it)| it.is_home()).map(|(id, it)| (*id, it.writes)).collect()
    }
}

/// The capacity of a cluster with this number of pods that belong to no tenant.
pub(super) fn capacity(other_pods: u64) -> Capacity {
    Capacity { allocatable: ALLOCATABLE, used_by_others: Resources { pods: other_pods, ..Resources::default() }, nodes: Vec::new() }
}

fn outdated() -> Failed {
    Failed::Refused("its namespace is gone, or has a newer epoch".to_owned())
}

impl Interpreter for PlayedCluster {
    const SETTLE_TIME: Duration = Duration::ZERO;
    type Copier = PlayedCopier;

    async fn load_generation(&self) -> Result<Revision, Failed> {
        Ok(lock(&self.0.stored).generation)
    }

    async fn store_generation(&self, generation: Revision) -> Result<(), Failed> {
        let mut stored = lock(&self.0.stored);
        stored.generation = stored.generation.max(generation);
        Ok(())
    }

    async fn load_removals(&self) -> Result<RecentRemovals, Failed> {
        Ok(lock(&self.0.stored).removals.clone())
    }

    async fn store_removals(&self, removals: &RecentRemovals) -> Result<RecentRemovals, Failed> {
        lock(&self.0.stored).removals.clone_from(removals);
        Ok(removals.clone())
    }

    async fn load_secret_key(&self) -> Result<ClusterKey, Failed> {
        Ok(self.0.key.clone())
    }

    fn observe(&self, tenant: &DesiredTenant) -> Result<TenantSeen, Failed> {
        let seen = lock(&self.0.namespaces).get(&tenant.intent.id).map(|namespace| namespace.observe(Some(tenant)));
        Ok(seen.unwrap_or_else(|| TenantSeen { stopped: true, ..TenantSeen::default() }))
    }

    fn find_orphans(&self, is_named: impl Fn(TenantId) -> bool) -> Result<Vec<(TenantId, TenantSeen)>, Failed> {
        Ok(lock(&self.0.namespaces).iter().filter(|(id, _)| !is_named(**id)).map(|(id, it)| (*id, it.observe(None))).collect())
    }

    async fn execute(&self, tenant: &DesiredTenant, action: &Action) -> Result<(), Failed> {
        let (id, mut namespaces) = (tenant.intent.id, lock(&self.0.namespaces));
        if *action == Action::Claim {
            namespaces.entry(id).or_default();
        }
        let namespace = namespaces.get_mut(&id).filter(|it| it.epoch <= tenant.intent.epoch).ok_or_else(outdated)?;
        let has_run = namespace.runs();
        namespace.carry_out(tenant, action);
        match (has_run, namespace.runs()) {
            (false, true) => self.0.witness.started(id, self.0.number, namespace.writes),
            (true, false) => self.0.witness.stopped(id, namespace.writes),
            (false, false) | (true, true) => {}
        }
        if *action == Action::Delete {
            namespaces.remove(&id);
        }
        Ok(())
    }

    async fn diff(&self, _tenant: &DesiredTenant) -> Result<Vec<ObjectDiff>, Failed> {
        Err(Failed::Refused("a played cluster has no objects to compare".to_owned()))
    }

    fn open_data(&self, tenant: &DesiredTenant) -> Result<Box<dyn TenantData>, Failed> {
        Ok(Box::new(PlayedData(self.0.witness.clone(), tenant.intent.id)))
    }

    async fn mark_repository(&self, _repository: Repository, _mark: &DeletionMark, _ending: Option<&Ending>) -> Result<(), Failed> {
        Ok(())
    }

    fn move_problem(&self) -> String {
        String::new()
    }

    fn reach(&self) -> Reach {
        Reach::Relay(Some("relay.invalid:7430".to_owned()))
    }

    async fn start_copy(&self, _tenant: &DesiredTenant, part: CopyPart) -> Result<PlayedCopier, Failed> {
        Ok(self.0.links.join(&part, Arc::clone(&self.0.namespaces)))
    }

    async fn hand_over(&self, tenant: &DesiredTenant) -> Result<(), Failed> {
        let (id, epoch, mut namespaces) = (tenant.intent.id, tenant.intent.epoch, lock(&self.0.namespaces));
        let namespace = namespaces.get_mut(&id).filter(|it| it.epoch == epoch).ok_or_else(outdated)?;
        if namespace.handed_over.replace(epoch) != Some(epoch) {
            self.0.witness.count(|counts| counts.moves += 1);
            lock(&self.0.stored).changed.push(id);
            self.0.has_changes.notify_one();
        }
        Ok(())
    }

    fn take_use(&self, tenant: &DesiredTenant) -> (bool, GateState) {
        (lock(&self.0.namespaces).get_mut(&tenant.intent.id).is_some_and(|it| std::mem::take(&mut it.is_used)), GateState::Ready)
    }

    fn requests(&self) -> watch::Receiver<()> {
        self.0.requests.subscribe()
    }

    fn time_to_prove(_rendered: &Rendered) -> Millis {
        Millis(0)
    }

    async fn next_changes(&self) -> Changes {
        self.0.has_changes.notified().await;
        Changes { tenants: std::mem::take(&mut lock(&self.0.stored).changed), cluster: true }
    }

    fn ready_nodes(&self) -> u32 {
        NODES
    }

    fn facts(&self) -> Result<ClusterFacts, Failed> {
        Ok(ClusterFacts {
            uid: self.uid(),
            capacity: capacity(lock(&self.0.stored).other_pods),
            version: "played".to_owned(),
            ready_nodes: NODES,
            nodes: NODES,
            entry: ClusterEntry { addresses: vec![format!("192.0.2.{}", self.0.number % 256)], support: None },
            ..ClusterFacts::default()
        })
    }
}
