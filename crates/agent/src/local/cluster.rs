//! The cluster's folder: its record, its tenants, and the actions and checks that reach them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use roadstead_class::{first_name, namespace_of};
use roadstead_core::model::{Capacity, TenantId, Timestamp};
use roadstead_core::reconcile::{Action, Part, TenantSeen};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::drains::Drains;
use super::gates::Gates;
use super::process::READY_AFTER;
use super::record::{self, write_whole};
use super::tenant::{Findings, Tenant};
use crate::folders::remove_folder;
use crate::interpreter::{DesiredTenant, Failed, RecentRemovals};
use crate::notices::Notices;

/// The file in the cluster's folder that describes the cluster.
const CLUSTER_FILE: &str = "cluster.json";

/// The contents of [`CLUSTER_FILE`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClusterRecord {
    pub(super) uid: String,
    pub(super) generation: (u16, u64),
    /// Recent removals: the tenant's id in 16 hexadecimal digits, and the start in milliseconds since 1970.
    #[serde(default)]
    pub(super) removals: BTreeMap<String, u64>,
}

impl ClusterRecord {
    pub(super) fn removals(&self) -> RecentRemovals {
        let parse = |(id, begun): (&String, &u64)| Some((TenantId(u64::from_str_radix(id, 16).ok()?), Timestamp(*begun)));
        self.removals.iter().filter_map(parse).collect()
    }
}

/// A cluster in a folder. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LocalInterpreter {
    pub(super) folder: Arc<PathBuf>,
    pub(super) capacity: Arc<Mutex<Capacity>>,
    pub(super) cluster: Arc<Mutex<ClusterRecord>>,
    pub(super) tenants: Arc<Mutex<BTreeMap<TenantId, Arc<Mutex<Tenant>>>>>,
    pub(super) checks: Arc<Mutex<Checks>>,
    pub(super) notices: Arc<Notices>,
    pub(super) relay: Option<String>,
    pub(super) gates: Gates,
    pub(super) drains: Drains,
}

/// The results of the last check.
#[derive(Debug)]
pub(super) struct Checks {
    tenants: BTreeMap<TenantId, Findings>,
    /// Changed tenants that [`crate::interpreter::Interpreter::next_changes`] has not returned yet.
    pub(super) changed: BTreeSet<TenantId>,
    /// Tenants whose processes were just started, each with the time at which the processes count as ready; earliest first.
    pub(super) starting: VecDeque<(Instant, TenantId)>,
    pub(super) next_at: Instant,
    /// The orphans as they were last observed. This stands in while another thread has the lock of one.
    pub(super) orphans: BTreeMap<TenantId, TenantSeen>,
}

impl Checks {
    fn new() -> Self {
        Self {
            tenants: BTreeMap::new(),
            changed: BTreeSet::new(),
            starting: VecDeque::new(),
            next_at: Instant::now(),
            orphans: BTreeMap::new(),
        }
    }

    /// Removes and returns the tenants that have changed, or whose processes may have become ready.
    pub(super) fn take_changed(&mut self) -> BTreeSet<TenantId> {
        let ready = self.starting.partition_point(|(at, _)| *at <= Instant::now());
        self.changed.extend(self.starting.drain(..ready).map(|(_, id)| id));
        std::mem::take(&mut self.changed)
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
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
            gates: Gates::default(),
            drains: Drains::default(),
        })
    }

    /// Copies volumes through the relay at this address. The other cluster must use the same relay.
    #[must_use]
    pub fn with_relay(self, address: String) -> Self {
        Self { relay: Some(address), ..self }
    }

    /// Shares the gates of tenants with other clusters.
    #[must_use]
    pub fn with_gates(self, gates: Gates) -> Self {
        Self { gates, ..self }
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
        let tenants: Vec<_> = lock(&self.tenants).clone().into_iter().collect();
        let stop = |(id, tenant): &(TenantId, Arc<Mutex<Tenant>>)| {
            let mut tenant = lock(tenant);
            self.drains.abort(*id);
            tenant.end_processes();
        };
        // Each tenant may use up its grace period.
        std::thread::scope(|scope| {
            for some in tenants.chunks(tenants.len().div_ceil(STOPPING_THREADS).max(1)) {
                scope.spawn(move || some.iter().for_each(stop));
            }
        });
    }

    pub(super) fn tenant(&self, desired: &DesiredTenant) -> Arc<Mutex<Tenant>> {
        let mut tenants = lock(&self.tenants);
        Arc::clone(tenants.entry(desired.intent.id).or_insert_with(|| Arc::new(Mutex::new(self.new_tenant(desired)))))
    }

    /// A tenant without a record and processes, which is not added to the known tenants.
    pub(super) fn new_tenant(&self, desired: &DesiredTenant) -> Tenant {
        let folder = self.folder.join("tenants").join(namespace_of(first_name(&desired.intent), desired.intent.id));
        Tenant::new(folder, self.folder.join("templates"))
    }

    /// The differences that copies into this cluster may have.
    pub(super) fn accepted_differences(&self) -> Result<roadstead_mover::Accepted, Failed> {
        let path = self.folder.join(roadstead_mover::ACCEPT_FILE);
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            result => result.map_err(|error| error.to_string()),
        };
        text.and_then(|text| text.parse()).map_err(|why| Failed::Refused(format!("{}: {why}", path.display())))
    }

    /// The folder for the working files of a tenant's copy.
    pub(super) fn scratch(&self, id: TenantId) -> PathBuf {
        self.folder.join("copies").join(id.to_string())
    }

    /// Reads the cluster's file, which another agent for the same folder may have changed.
    pub(super) fn read(&self) -> Result<ClusterRecord, Failed> {
        let read = || -> io::Result<ClusterRecord> {
            serde_json::from_slice(&std::fs::read(self.folder.join(CLUSTER_FILE))?).map_err(io::Error::other)
        };
        read().map_err(|error| Failed::Transient { why: format!("{CLUSTER_FILE} cannot be read: {error}"), retry_after: None })
    }

    /// Changes the cluster's file under an exclusive lock. `change` gets the stored record and this agent's copy of it.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut ClusterRecord, &mut ClusterRecord) -> Result<T, Failed>) -> Result<T, Failed> {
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
    pub(super) fn check_generation(&self) -> Result<(), Failed> {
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

    /// Locks a tenant for an action, after a drain if the action ends a process. `None` if the drain was given up. The next observation tells the
    /// gate how to go on.
    fn lock_drained<'t>(&self, tenant: &'t Mutex<Tenant>, desired: &DesiredTenant, action: &Action) -> Option<MutexGuard<'t, Tenant>> {
        let locked = lock(tenant);
        if !locked.is_interrupted_by(desired, action) {
            return Some(locked);
        }
        let (folder, aborted) = (locked.folder().to_owned(), self.drains.begin(desired));
        // Tasks that wait for this lock block the threads on which the gate finishes its requests.
        drop(locked);
        let is_drained = self.gates.drain(&desired.intent, &folder, aborted.cancelled());
        let locked = lock(tenant);
        self.drains.end(desired.intent.id);
        (is_drained && !aborted.is_cancelled()).then_some(locked)
    }

    pub(super) fn carry_out(&self, desired: &DesiredTenant, action: &Action) -> Result<(), Failed> {
        self.check_generation()?;
        let tenant = self.tenant(desired);
        let Some(mut tenant) = self.lock_drained(&tenant, desired, action) else { return Ok(()) };
        match action {
            Action::Claim => tenant.claim(&desired.intent),
            Action::Put(part) => {
                tenant.put(desired, *part)?;
                if *part == Part::Workloads && desired.intent.wakes() {
                    // A sleeper that a restored service has forgotten is not observed again, and has lost its gate.
                    self.gates.wish(desired.intent.name.as_str(), tenant.folder(), tenant.wish(desired));
                }
                if *part == Part::Workloads {
                    lock(&self.checks).starting.push_back((Instant::now() + READY_AFTER, desired.intent.id));
                }
                Ok(())
            }
            Action::MakeVolume(name) => tenant.make_volume(&desired.intent, name),
            Action::GrowVolume(name) => tenant.grow_volume(&desired.intent, name),
            // Folders are never shared with other clusters, and a tenant's gate belongs to no cluster.
            Action::SettleDisks | Action::DeleteVolumes => Ok(()),
            Action::Personalise => {
                // The next check may not see the command run, and must report its end all the same.
                lock(&self.checks).tenants.remove(&desired.intent.id);
                tenant.personalise(desired)
            }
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
    pub(super) fn check(&self) {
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
