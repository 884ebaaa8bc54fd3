//! A cluster without Kubernetes, for `roadstead dev`. The cluster is a folder. It contains a folder for each tenant, and each tenant's
//! folder contains a folder for each volume. A workload is a process that runs a `local` command of the class.
//!
//! Processes are not limited: there are no quotas, network policies or memory limits. Bounds and routes are recorded and have no effect.
//! Modules in reading order: [`folders`], [`mark`], [`process`], [`record`] (the file that describes a tenant), [`secrets`], [`tenant`] (one
//! tenant's folder), this module (the cluster), [`copy`] (moves).

mod copy;
mod folders;
mod mark;
mod process;
mod record;
mod secrets;
mod tenant;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use roadstead_api::v1::{ObjectDiff, TenantNotice};
use roadstead_class::namespace_of;
use roadstead_core::cluster::{Capacity, ClusterEntry, GrowthRoom};
use roadstead_core::id::{Incarnation, Revision, TenantId};
use roadstead_core::migration::Side;
use roadstead_core::observed::ClusterDetails;
use roadstead_core::reconcile::{Action, Part, TenantSeen};
use roadstead_core::static_volumes::StaticVolumes;
use roadstead_core::time::Timestamp;
use roadstead_mover::{Link, Source, Target};
use roadstead_seal::ClusterKey;
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::copier::{CopyPart, LocalCopier, Reach};
use crate::interpreter::{Changes, ClusterFacts, DesiredTenant, Failed, Interpreter, RecentRemovals};
use crate::notices::Notices;
use process::READY_AFTER;
use record::write_whole;
use secrets::KEY_FILE;
use tenant::{Findings, Tenant};

pub use copy::FolderCopier;
pub use folders::remove_folder;

/// How often folders and processes are checked for changes.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Where targets of copies accept connections. Port 0 chooses a free port.
const COPY_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// The file in the cluster's folder that describes the cluster.
const CLUSTER_FILE: &str = "cluster.json";

/// The contents of [`CLUSTER_FILE`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ClusterRecord {
    uid: String,
    generation: (u16, u64),
    /// Recent removals: the tenant's id in 16 hexadecimal digits, and the start in milliseconds since 1970.
    #[serde(default)]
    removals: BTreeMap<String, u64>,
}

impl ClusterRecord {
    fn removals(&self) -> RecentRemovals {
        let parse = |(id, begun): (&String, &u64)| Some((TenantId(u64::from_str_radix(id, 16).ok()?), Timestamp(*begun)));
        self.removals.iter().filter_map(parse).collect()
    }
}

/// A cluster in a folder. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LocalInterpreter {
    folder: Arc<PathBuf>,
    capacity: Arc<Mutex<Capacity>>,
    cluster: Arc<Mutex<ClusterRecord>>,
    tenants: Arc<Mutex<BTreeMap<TenantId, Arc<Mutex<Tenant>>>>>,
    checks: Arc<Mutex<Checks>>,
    notices: Arc<Notices>,
    relay: Option<String>,
}

/// The results of the last check.
#[derive(Debug)]
struct Checks {
    tenants: BTreeMap<TenantId, Findings>,
    /// Changed tenants that [`Interpreter::next_changes`] has not returned yet.
    changed: BTreeSet<TenantId>,
    /// Tenants whose processes were just started, each with the time at which the processes count as ready; earliest first.
    starting: VecDeque<(Instant, TenantId)>,
    next_at: Instant,
}

impl Checks {
    fn new() -> Self {
        Self { tenants: BTreeMap::new(), changed: BTreeSet::new(), starting: VecDeque::new(), next_at: Instant::now() }
    }

    /// Removes and returns the tenants that have changed, or whose processes may have become ready.
    fn take_changed(&mut self) -> BTreeSet<TenantId> {
        let ready = self.starting.partition_point(|(at, _)| *at <= Instant::now());
        self.changed.extend(self.starting.drain(..ready).map(|(_, id)| id));
        std::mem::take(&mut self.changed)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LocalInterpreter {
    /// Opens the cluster in a folder, or creates a new cluster if the folder contains none. Adopts processes that an earlier agent has
    /// started and that still run.
    ///
    /// # Errors
    /// The folder cannot be created, or its cluster file cannot be read.
    pub fn open(folder: &Path, uid: &str, capacity: Capacity) -> io::Result<Self> {
        std::fs::create_dir_all(folder.join("tenants"))?;
        let file = folder.join(CLUSTER_FILE);
        let cluster = if file.exists() {
            serde_json::from_slice(&std::fs::read(&file)?).map_err(io::Error::other)?
        } else {
            let cluster = ClusterRecord { uid: uid.to_owned(), generation: (0, 0), removals: BTreeMap::new() };
            write_whole(&file, &serde_json::to_vec_pretty(&cluster).map_err(io::Error::other)?)?;
            cluster
        };
        let mut tenants = BTreeMap::new();
        for entry in std::fs::read_dir(folder.join("tenants"))? {
            let path = entry?.path();
            // A deletion that was interrupted after the record has left an empty folder. A folder with contents is not removed.
            if std::fs::remove_dir(&path).is_ok() {
                continue;
            }
            match Tenant::load(path.clone(), folder.join("templates")) {
                Ok(tenant) => {
                    if let Some(id) = tenant.record().id() {
                        tenants.insert(id, Arc::new(Mutex::new(tenant)));
                    }
                }
                Err(error) => warn!(folder = %path.display(), %error, "the folder has no valid tenant record; it is left as it is"),
            }
        }
        Ok(Self {
            folder: Arc::new(folder.to_owned()),
            capacity: Arc::new(Mutex::new(capacity)),
            cluster: Arc::new(Mutex::new(cluster)),
            tenants: Arc::new(Mutex::new(tenants)),
            checks: Arc::new(Mutex::new(Checks::new())),
            notices: Arc::default(),
            relay: None,
        })
    }

    /// Copies volumes through the relay at this address. The other cluster must use the same relay.
    #[must_use]
    pub fn with_relay(self, address: String) -> Self {
        Self { relay: Some(address), ..self }
    }

    /// Identifies the cluster, like the UID of `kube-system` in Kubernetes. The text is set when the folder is created and never changes.
    #[must_use]
    pub fn uid(&self) -> String {
        lock(&self.cluster).uid.clone()
    }

    /// Sets the cluster's capacity, which is declared and not measured.
    pub fn set_capacity(&self, capacity: Capacity) {
        *lock(&self.capacity) = capacity;
    }

    /// Ends all processes of all tenants. The next agent starts them again.
    pub fn stop_all(&self) {
        const STOPPING_THREADS: usize = 64;
        let tenants: Vec<_> = lock(&self.tenants).values().cloned().collect();
        // Each tenant may use up its grace period.
        std::thread::scope(|scope| {
            for some in tenants.chunks(tenants.len().div_ceil(STOPPING_THREADS).max(1)) {
                scope.spawn(move || some.iter().for_each(|tenant| lock(tenant).end_processes()));
            }
        });
    }

    fn tenant(&self, desired: &DesiredTenant) -> Arc<Mutex<Tenant>> {
        let mut tenants = lock(&self.tenants);
        Arc::clone(tenants.entry(desired.intent.id).or_insert_with(|| Arc::new(Mutex::new(self.new_tenant(desired)))))
    }

    /// A tenant without a record and processes, which is not added to the known tenants.
    fn new_tenant(&self, desired: &DesiredTenant) -> Tenant {
        let folder = self.folder.join("tenants").join(namespace_of(&desired.intent.name, desired.intent.id));
        Tenant::new(folder, self.folder.join("templates"))
    }

    /// The differences that copies into this cluster may have.
    fn accepted_differences(&self) -> Result<roadstead_mover::Accepted, Failed> {
        let path = self.folder.join(roadstead_mover::ACCEPT_FILE);
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            result => result.map_err(|error| error.to_string()),
        };
        text.and_then(|text| text.parse()).map_err(|why| Failed::Refused(format!("{}: {why}", path.display())))
    }

    /// The folder for the working files of a tenant's copy.
    fn scratch(&self, id: TenantId) -> PathBuf {
        self.folder.join("copies").join(id.to_string())
    }

    /// Reads the cluster's file, which another agent for the same folder may have changed.
    fn read(&self) -> Result<ClusterRecord, Failed> {
        let read = || -> io::Result<ClusterRecord> {
            serde_json::from_slice(&std::fs::read(self.folder.join(CLUSTER_FILE))?).map_err(io::Error::other)
        };
        read().map_err(|error| Failed::Transient { why: format!("{CLUSTER_FILE} cannot be read: {error}"), retry_after: None })
    }

    /// Changes the cluster's file under an exclusive lock. `change` gets the stored record and this agent's copy of it.
    fn update<T>(&self, change: impl FnOnce(&mut ClusterRecord, &mut ClusterRecord) -> Result<T, Failed>) -> Result<T, Failed> {
        let failed = |error: io::Error| Failed::Transient { why: format!("{CLUSTER_FILE} cannot be written: {error}"), retry_after: None };
        let mut cluster = lock(&self.cluster);
        let folder = File::open(&*self.folder).map_err(failed)?;
        folder.lock().map_err(failed)?;
        let before = self.read()?;
        let (mut next, mut known) = (before.clone(), cluster.clone());
        let changed = change(&mut next, &mut known)?;
        if next != before {
            let bytes = serde_json::to_vec_pretty(&next).map_err(|error| Failed::Refused(error.to_string()))?;
            record::write_with_spare(&self.folder.join(CLUSTER_FILE), &bytes).map_err(failed)?;
        }
        *cluster = known;
        Ok(changed)
    }

    /// Fails if another agent for the same folder has acted on a newer generation than this agent.
    fn check_generation(&self) -> Result<(), Failed> {
        let ((incarnation, index), mine) = (self.read()?.generation, lock(&self.cluster).generation);
        if (incarnation, index) <= mine {
            return Ok(());
        }
        let why = format!(
            "another agent of this cluster has acted on generation {incarnation}.{index}, but this agent has received only {}.{}: it waits for the newer generation",
            mine.0, mine.1
        );
        Err(Failed::Transient { why, retry_after: None })
    }

    fn carry_out(&self, desired: &DesiredTenant, action: &Action) -> Result<(), Failed> {
        self.check_generation()?;
        let tenant = self.tenant(desired);
        let mut tenant = lock(&tenant);
        match action {
            Action::Claim => tenant.claim(&desired.intent),
            Action::Put(part) => {
                tenant.put(desired, *part)?;
                if *part == Part::Workloads {
                    lock(&self.checks).starting.push_back((Instant::now() + READY_AFTER, desired.intent.id));
                }
                Ok(())
            }
            Action::MakeVolume(name) => tenant.make_volume(&desired.intent, name),
            Action::GrowVolume(name) => tenant.grow_volume(&desired.intent, name),
            // Folders are never shared with other clusters.
            Action::SettleDisks => Ok(()),
            Action::Unroute => tenant.unroute(&desired.intent),
            Action::Stop => {
                if let Some(why) = tenant.stop(desired)? {
                    self.notices.add_failed_step(&desired.intent, &why);
                }
                Ok(())
            }
            Action::Delete => {
                tenant.delete(&desired.intent)?;
                let _never_copied = remove_folder(&self.scratch(desired.intent.id));
                lock(&self.tenants).remove(&desired.intent.id);
                lock(&self.checks).tenants.remove(&desired.intent.id);
                Ok(())
            }
        }
    }

    /// Finds tenants whose folder or processes have changed since the last check.
    fn check(&self) {
        let tenants: Vec<_> = lock(&self.tenants).iter().map(|(id, tenant)| (*id, Arc::clone(tenant))).collect();
        for (id, tenant) in tenants {
            // A worker holds the lock of a tenant while it changes the tenant. Such a tenant is skipped here, and checked after the worker
            // has finished.
            let Ok(mut tenant) = tenant.try_lock() else { continue };
            let findings = tenant.check();
            let mut checks = lock(&self.checks);
            if checks.tenants.get(&id) != Some(&findings) {
                checks.tenants.insert(id, findings);
                checks.changed.insert(id);
            }
        }
    }
}

impl Interpreter for LocalInterpreter {
    const SETTLE_TIME: Duration = Duration::ZERO;
    // A thread carries the stop out, and holds the tenant's lock until the processes have ended.
    const CAN_INTERRUPT_STOP: bool = false;

    async fn load_generation(&self) -> Result<Revision, Failed> {
        let (incarnation, index) = self.read()?.generation;
        lock(&self.cluster).generation = (incarnation, index);
        Ok(Revision { incarnation: Incarnation(incarnation), index })
    }

    async fn load_secret_key(&self) -> Result<ClusterKey, Failed> {
        let bytes = secrets::key_of_cluster(&self.folder);
        let bytes = bytes.map_err(|error| Failed::Transient { why: format!("{KEY_FILE} cannot be read: {error}"), retry_after: None })?;
        ClusterKey::from_bytes(&bytes).map_err(|error| Failed::Refused(format!("{KEY_FILE}: {error}")))
    }

    async fn load_removals(&self) -> Result<RecentRemovals, Failed> {
        let stored = self.read()?;
        lock(&self.cluster).removals.clone_from(&stored.removals);
        Ok(stored.removals())
    }

    async fn store_removals(&self, removals: &RecentRemovals) -> Result<RecentRemovals, Failed> {
        self.update(|stored, known| {
            if stored.removals == known.removals {
                stored.removals = removals.iter().map(|(id, begun)| (id.to_string(), begun.0)).collect();
            }
            known.removals.clone_from(&stored.removals);
            Ok(stored.removals())
        })
    }

    async fn store_generation(&self, generation: Revision) -> Result<(), Failed> {
        self.update(|stored, known| {
            let (incarnation, index) = stored.generation;
            if (incarnation, index) > (generation.incarnation.0, generation.index) {
                return Err(Failed::Refused(format!(
                    "an agent of this cluster has already acted on generation {incarnation}.{index}, which is newer than the received generation {generation}"
                )));
            }
            stored.generation = (generation.incarnation.0, generation.index);
            known.generation = stored.generation;
            Ok(())
        })
    }

    fn observe(&self, desired: &DesiredTenant) -> Result<TenantSeen, Failed> {
        Ok(lock(&self.tenant(desired)).observe(Some(desired)))
    }

    fn namespaces_of(&self, id: TenantId) -> Vec<String> {
        let tenant = lock(&self.tenants).get(&id).cloned();
        tenant.map(|tenant| lock(&tenant).folder_name()).into_iter().collect()
    }

    fn find_orphans(&self, is_named: impl Fn(TenantId) -> bool) -> Result<Vec<(TenantId, TenantSeen)>, Failed> {
        let tenants: Vec<_> =
            lock(&self.tenants).iter().filter(|(id, _)| !is_named(**id)).map(|(id, tenant)| (*id, Arc::clone(tenant))).collect();
        let orphans = tenants.into_iter().filter_map(|(id, tenant)| {
            let mut tenant = tenant.try_lock().ok()?;
            tenant.record().id()?;
            Some((id, tenant.observe(None)))
        });
        Ok(orphans.collect())
    }

    async fn execute(&self, desired: &DesiredTenant, action: &Action) -> Result<(), Failed> {
        let (local, desired, action) = (self.clone(), desired.clone(), action.clone());
        let done = tokio::task::spawn_blocking(move || local.carry_out(&desired, &action)).await;
        done.unwrap_or_else(|error| Err(Failed::Transient { why: error.to_string(), retry_after: None }))
    }

    async fn diff(&self, desired: &DesiredTenant) -> Result<Vec<ObjectDiff>, Failed> {
        let (local, desired) = (self.clone(), desired.clone());
        let done = tokio::task::spawn_blocking(move || {
            // A tenant without a folder must not be added to the known tenants.
            let known = lock(&local.tenants).get(&desired.intent.id).cloned();
            match known {
                Some(tenant) => lock(&tenant).diff(&desired),
                None => local.new_tenant(&desired).diff(&desired),
            }
        });
        done.await.unwrap_or_else(|error| Err(Failed::Transient { why: error.to_string(), retry_after: None }))
    }

    fn take_notices(&self) -> Vec<TenantNotice> {
        self.notices.take()
    }

    type Copier = FolderCopier;

    fn move_problem(&self) -> String {
        String::new()
    }

    async fn move_obstacles(&self, desired: &DesiredTenant) -> Result<Vec<String>, Failed> {
        let (Some(Side::Target), Ok(rendered)) = (desired.intent.copy.as_ref().map(|copy| copy.side), &desired.rendered) else {
            return Ok(Vec::new());
        };
        let tenant = self.new_tenant(desired);
        Ok(rendered.secrets.iter().filter_map(|plan| tenant.missing_template(plan)).collect())
    }

    fn reach(&self) -> Reach {
        if self.relay.is_some() { Reach::Relay(self.relay.clone()) } else { Reach::Direct }
    }

    async fn start_copy(&self, desired: &DesiredTenant, part: CopyPart) -> Result<FolderCopier, Failed> {
        let CopyPart { side, key, identity, peer, peer_address } = part;
        let link = match (self.relay.clone(), side) {
            (Some(address), _) => Link::Relay { address },
            (None, Side::Source) => Link::Dial { address: peer_address },
            (None, Side::Target) => Link::Listen { address: COPY_ADDRESS },
        };
        let volumes = self.folders_to_copy(desired).await?;
        let scratch = self.scratch(desired.intent.id);
        let (limits, accepted) = (roadstead_mover::Limits::default(), self.accepted_differences()?);
        let settings = roadstead_mover::Settings { key, identity, peer, link, volumes, scratch, limits, accepted };
        let started = match side {
            Side::Source => Source::start(settings).await.map(LocalCopier::Source),
            Side::Target => Target::start(settings).await.map(LocalCopier::Target),
        };
        started.map(|side| FolderCopier { own_link: None, cluster: self.clone(), side }).map_err(|error| match error.outlook() {
            roadstead_mover::Outlook::Passing => Failed::Transient { why: error.to_string(), retry_after: None },
            _ => Failed::Refused(error.to_string()),
        })
    }

    async fn hand_over(&self, desired: &DesiredTenant) -> Result<(), Failed> {
        self.check_generation()?;
        lock(&self.tenant(desired)).hand_over(&desired.intent)?;
        // The tenant stays stopped until the engine has observed and reported this change.
        lock(&self.checks).changed.insert(desired.intent.id);
        Ok(())
    }

    async fn next_changes(&self) -> Changes {
        loop {
            // The caller may drop this future at any `await`. Changes that were not returned are kept for the next call.
            let changed = lock(&self.checks).take_changed();
            if !changed.is_empty() {
                return Changes { tenants: changed.into_iter().collect(), cluster: false };
            }
            let (ready_at, next_at) = {
                let checks = lock(&self.checks);
                (checks.starting.front().map(|(at, _)| *at), checks.next_at)
            };
            if let Some(ready_at) = ready_at.filter(|ready_at| *ready_at < next_at) {
                tokio::time::sleep_until(ready_at.into()).await;
                continue;
            }
            tokio::time::sleep_until(next_at.into()).await;
            lock(&self.checks).next_at = Instant::now() + CHECK_EVERY;
            let local = self.clone();
            if let Err(error) = tokio::task::spawn_blocking(move || local.check()).await {
                warn!(%error, "folders and processes could not be checked");
            }
        }
    }

    fn facts(&self) -> Result<ClusterFacts, Failed> {
        let capacity = lock(&self.capacity).clone();
        let nodes = capacity.nodes.iter().map(|node| node.count).sum();
        let uid = lock(&self.cluster).uid.clone();
        Ok(ClusterFacts {
            uid,
            capacity,
            growth: GrowthRoom::default(),
            version: "local".to_owned(),
            ready_nodes: nodes,
            nodes,
            details: ClusterDetails::default(),
            static_volumes: StaticVolumes::default(),
            // Processes listen on this machine.
            entry: ClusterEntry { addresses: vec!["127.0.0.1".to_owned()] },
        })
    }
}
