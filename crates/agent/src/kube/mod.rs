//! A Kubernetes cluster as an [`Interpreter`]: it observes tenants through watches, and changes them with server-side apply.
//! [`roadstead_core::reconcile`] makes the decisions. While a tenant matches its rendering, this module sends no requests for it.
//!
//! | module | job |
//! |---|---|
//! | `client`, `requests`, `errors` | build the client; send a request with a timeout; turn errors into messages |
//! | `record` | the record of what was created for a tenant, kept in its namespace |
//! | `object` | facts about one object: managed fields, readiness, type |
//! | `disks` | what is recorded and sent about disks that two clusters reach |
//! | `store` | the state of the cluster as the watches last reported it |
//! | `feed` | the watches and direct reads that fill the store |
//! | `observe` | compares a tenant in the store with its rendering; pure |
//! | `preflight` | finds out whether the cluster could start a pod, before a serving pod is ended |
//! | `fence` | stops this agent if another agent has acted on a newer intent |
//! | `secret_key` | stores the key for the secrets that callers give to tenants |
//! | `actions` | creates, changes, stops and deletes a tenant's objects |
//! | `copies` | copies the volumes of tenants that move to another cluster |
//! | `custom_kinds` | finds the custom kinds that a namespace can hold |
//! | `obstacles` | finds what prevents a move, before anything is copied |

mod client;
mod errors;
mod requests;
mod record;
mod object;
mod disks;
mod store;
mod feed;
mod observe;
mod preflight;
mod fence;
mod secret_key;
mod actions;
pub mod copies;
mod custom_kinds;
mod obstacles;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use ::kube::{Api, Client};
use roadstead_api::v1::{ObjectDiff, TenantNotice};
use roadstead_core::id::{Name, Revision, TenantId};
use roadstead_core::intent::{Role, VolumeIntent};
use roadstead_core::reconcile::{Action, TenantSeen};
use roadstead_core::shared_storage::VolumeFacts;
use roadstead_seal::ClusterKey;
use tokio::sync::watch::{self, Receiver};
use tokio::task::JoinSet;
use tracing::warn;

pub use self::custom_kinds::custom_kinds;

use self::actions::{StopTimers, TenantWork, Writer, is_stop_over};
pub use self::client::{client, client_through, retrying_client};
use self::copies::{ActiveCopies, Copies, MoveSettings, PodCopier};
pub use self::disks::marks::DISK_LABEL;
use self::feed::lookups::{self, LookupQueue};
use self::feed::{cluster_objects, pod_errors, tenant_objects};
use self::fence::Fence;
pub use self::object::ready::not_ready;
use self::observe::kinds;
use self::observe::namespace::namespace_of;
pub use self::secret_key::KEY_SECRET;
use self::store::{Lookup, Store};
use crate::copier::{CopyPart, Reach};
use crate::interpreter::{Changes, ClusterFacts, DesiredTenant, Failed, Interpreter, RecentRemovals, Uncounted};
use crate::notices::Notices;

/// Kinds that are always watched, even if no class contains them, because the agent cannot observe any tenant without them. Namespace must
/// be the first kind, because [`store::NAMESPACE`] is its index.
const REQUIRED_KINDS: [(&str, &str); 10] = [
    ("v1", "Namespace"),
    ("v1", "ConfigMap"),
    ("v1", "Secret"),
    ("v1", "PersistentVolumeClaim"),
    ("apps/v1", "Deployment"),
    ("apps/v1", "StatefulSet"),
    ("apps/v1", "DaemonSet"),
    ("batch/v1", "Job"),
    ("batch/v1", "CronJob"),
    ("autoscaling/v2", "HorizontalPodAutoscaler"),
];

/// A kind of objects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    /// Group and version, as in `apps/v1`.
    pub api_version: String,
    /// Name of the kind, as in `Deployment`.
    pub kind: String,
}

/// What the agent does about drift. An object has drifted if it matched its rendering before, and was then edited, deleted, or lost its
/// labels. Secrets and the labels of namespaces are always repaired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Drift {
    /// Repairs the objects, including fields that were changed with `kubectl`.
    #[default]
    Repair,
    /// Only reports the objects. The agent overwrites them when the class, the tenant's values or the tenant's role change.
    Report,
}

/// Called with the tenants and volumes that the placement service does not count. The resources that they use must count as used by others.
pub type OnUncounted = Box<dyn Fn(Uncounted<'_>) + Send + Sync>;

/// Settings of a [`KubeInterpreter`].
pub struct Settings {
    /// The client of the API server. The client must not retry requests itself, because the engine decides when to retry. The function
    /// [`client`] creates such a client.
    pub client: Client,
    /// Kinds to watch from the start, in addition to the required kinds. The watch of any other kind starts when a tenant first has an
    /// object of that kind.
    pub kinds: BTreeSet<Kind>,
    /// The agent's own namespace.
    pub own_namespace: String,
    /// The namespace of the secrets that tenants' secrets are copied from.
    pub template_namespace: String,
    /// What to do about drift.
    pub drift: Drift,
    /// Facts about the cluster; `None` until they are known.
    pub facts: Receiver<Option<ClusterFacts>>,
    /// See [`OnUncounted`].
    pub on_uncounted: OnUncounted,
    /// Settings for moving tenants from and to this cluster; `None` if tenants must not move.
    pub moves: Option<MoveSettings>,
}

/// A Kubernetes cluster. Cheap to clone. The watches end when the last clone is dropped.
#[derive(Clone)]
pub struct KubeInterpreter {
    writer: Arc<Writer>,
    shared: Arc<Shared>,
}

struct Shared {
    lookups: Arc<LookupQueue>,
    fence: Fence,
    own_namespace: String,
    facts: Receiver<Option<ClusterFacts>>,
    on_uncounted: OnUncounted,
    copies: Option<Arc<Copies>>,
    /// The tenants with several labelled namespaces, as last logged.
    copied: Mutex<HashMap<TenantId, BTreeSet<String>>>,
    /// The tasks for watches and lookups. They are aborted when the last clone of the interpreter is dropped.
    tasks: Mutex<JoinSet<()>>,
}

impl KubeInterpreter {
    /// Starts to watch the cluster. Must be called in a Tokio runtime.
    #[must_use]
    pub fn start(settings: Settings) -> Self {
        let Settings { client, kinds, own_namespace, template_namespace, drift, facts, on_uncounted, moves } = settings;
        let always = REQUIRED_KINDS.map(|(api_version, kind)| Kind { api_version: api_version.to_owned(), kind: kind.to_owned() });
        let store = Arc::new(Store::new(&template_namespace));
        let lookups = Arc::new(LookupQueue::default());
        let mut tasks = JoinSet::new();
        tenant_objects::watch(&store, &client, always.into_iter().chain(kinds), &mut tasks);
        cluster_objects::watch(&store, &client, &template_namespace, &mut tasks);
        tasks.spawn(lookups::run(client.clone(), store.clone(), lookups.clone()));
        tasks.spawn(pod_errors::run(client.clone(), store.clone()));
        let fence = Fence::new(client.clone(), &own_namespace);
        let writer =
            Writer { client, store, drift, stop_timers: StopTimers::default(), notices: Notices::default(), templates: Mutex::default() };
        let writer = Arc::new(writer);
        let copies = moves.map(|settings| Arc::new(Copies { settings, active: watch::Sender::default() }));
        if let Some(copies) = &copies {
            tasks.spawn(copies::keep(writer.clone(), copies.clone()));
        }
        let shared =
            Shared { lookups, fence, own_namespace, facts, on_uncounted, copies, copied: Mutex::default(), tasks: Mutex::new(tasks) };
        Self { writer, shared: Arc::new(shared) }
    }

    /// Drops all cached comparisons, so that each tenant is compared again.
    pub fn forget_comparisons(&self) {
        for ns in self.writer.store.read().namespaces.values() {
            *ns.cached.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
    }

    /// Logs the tenants of the intent that have several labelled namespaces, which happens when a namespace is copied. The agent does not
    /// change the copies.
    fn warn_of_copies(&self, by_tenant: &HashMap<TenantId, BTreeSet<String>>, is_named: impl Fn(TenantId) -> bool) {
        let copied = by_tenant.iter().filter(|(id, names)| names.len() > 1 && is_named(**id));
        let copied: HashMap<TenantId, BTreeSet<String>> = copied.map(|(id, names)| (*id, names.clone())).collect();
        let mut logged = self.shared.copied.lock().unwrap_or_else(PoisonError::into_inner);
        for (tenant, namespaces) in copied.iter().filter(|(id, names)| logged.get(id) != Some(names)) {
            warn!(
                %tenant,
                ?namespaces,
                "several namespaces are labelled as one tenant's: the agent manages only the namespace NAME-UID; delete the other namespaces by hand, or remove their label roadstead.dev/tenant"
            );
        }
        *logged = copied;
    }

    /// Compares a tenant with its intent, unless nothing has changed since the last comparison. Starts the watches and lookups that the
    /// comparison still needs.
    fn compare(&self, desired: &DesiredTenant) -> Result<TenantSeen, Failed> {
        let cluster = self.writer.store.read();
        kinds::listed(&cluster)?;
        let rendered = desired.rendered.as_deref().ok();
        let namespace = namespace_of(desired);
        let ns = cluster.namespaces.get(&namespace);
        let digest = desired.rendered.as_ref().map_or_else(String::as_str, |rendered| rendered.digest.as_str());
        let (runs, volumes) = (desired.intent.role == Role::Run, || desired.intent.volumes.iter().map(|volume| volume.uid));
        if let Some(ns) = ns
            && let Some(((known_digest, known_runs, known_volumes, changes, shared_changes), seen)) =
                &*ns.cached.lock().unwrap_or_else(PoisonError::into_inner)
            && known_digest == digest
            && known_volumes.iter().copied().eq(volumes())
            && (*known_runs, *changes, *shared_changes) == (runs, ns.changes, cluster.shared_changes)
        {
            return Ok(seen.clone());
        }
        let new = kinds::new_kinds(&cluster, ns, rendered)?;
        if !new.is_empty() {
            drop(cluster);
            let mut tasks = self.shared.tasks.lock().unwrap_or_else(PoisonError::into_inner);
            tenant_objects::watch(&self.writer.store, &self.writer.client, new, &mut tasks);
            return Err(errors::retry("starting to watch the kinds of the tenant's objects"));
        }
        if let (Some(ns), Ok(rendered)) = (ns, &desired.rendered) {
            ns.unapplied.update(rendered);
        }
        match observe::compare(&cluster, desired, &namespace, self.writer.drift) {
            Ok(seen) => {
                if let Some(ns) = ns {
                    observe::repairs::remember_match(&cluster, ns, desired, &seen);
                    let key = (digest.to_owned(), runs, volumes().collect(), ns.changes, cluster.shared_changes);
                    *ns.cached.lock().unwrap_or_else(PoisonError::into_inner) = Some((key, seen.clone()));
                }
                Ok(seen)
            }
            Err(lookups) => {
                let progress = lookups.first().map_or_else(String::new, Lookup::progress);
                self.shared.lookups.add(lookups);
                Err(errors::retry(progress))
            }
        }
    }
}

impl Interpreter for KubeInterpreter {
    type Copier = PodCopier;

    fn move_problem(&self) -> String {
        let why = "its agent may not move tenants: allow it with `roadstead join CLUSTER --moves --apply`, \
                   and wait until the agent has restarted";
        if self.shared.copies.is_some() { String::new() } else { why.to_owned() }
    }

    async fn move_obstacles(&self, desired: &DesiredTenant) -> Result<Vec<String>, Failed> {
        match &self.shared.copies {
            Some(copies) => obstacles::find(&self.writer, &copies.settings, desired).await,
            None => Ok(vec![self.move_problem()]),
        }
    }

    fn shared_drivers(&self) -> &[String] {
        self.shared.copies.as_ref().map_or(&[], |copies| &copies.settings.shared_drivers)
    }

    async fn volume_facts(&self, desired: &DesiredTenant) -> Result<Vec<VolumeFacts>, Failed> {
        self.describe_volumes(desired).await
    }

    fn reach(&self) -> Reach {
        Reach::Relay(self.shared.copies.as_ref().and_then(|copies| copies.settings.relay.clone()))
    }

    async fn start_copy(&self, desired: &DesiredTenant, part: CopyPart) -> Result<PodCopier, Failed> {
        let copies = self.shared.copies.as_ref().ok_or_else(|| Failed::Refused(self.move_problem()))?;
        PodCopier::new(self, &copies.settings, desired, part)
    }

    async fn hand_over(&self, desired: &DesiredTenant) -> Result<(), Failed> {
        self.shared.fence.allows(&Action::Stop).await?;
        TenantWork::new(&self.writer, desired).hand_over().await
    }

    fn set_copies(&self, active: ActiveCopies) {
        if let Some(copies) = &self.shared.copies {
            copies.active.send_if_modified(|known| {
                let is_new = known.as_ref() != Some(&active);
                *known = Some(active);
                is_new
            });
        }
    }

    async fn load_generation(&self) -> Result<Revision, Failed> {
        self.shared.fence.start().await
    }

    async fn store_generation(&self, generation: Revision) -> Result<(), Failed> {
        self.shared.fence.store_generation(generation).await
    }

    async fn load_secret_key(&self) -> Result<ClusterKey, Failed> {
        secret_key::load(&Api::namespaced(self.writer.client.clone(), &self.shared.own_namespace)).await
    }

    async fn load_removals(&self) -> Result<RecentRemovals, Failed> {
        self.shared.fence.load_removals().await
    }

    async fn store_removals(&self, removals: &RecentRemovals) -> Result<RecentRemovals, Failed> {
        self.shared.fence.store_removals(removals).await
    }

    fn namespaces_of(&self, id: TenantId) -> Vec<String> {
        self.writer.store.read().by_tenant.get(&id).into_iter().flatten().map(ToString::to_string).collect()
    }

    fn set_orphans(&self, orphans: &[TenantId]) {
        (self.shared.on_uncounted)(Uncounted::Tenants(orphans));
    }

    fn set_detached_volumes(&self, volumes: &BTreeSet<(TenantId, Name)>) {
        let names = {
            let cluster = self.writer.store.read();
            volumes.iter().filter_map(|(id, volume)| observe::volume_of(&cluster, *id, volume)).collect()
        };
        (self.shared.on_uncounted)(Uncounted::Volumes(names));
    }

    fn set_oversized_volumes(&self, volumes: &[(TenantId, &VolumeIntent)]) {
        let sizes = {
            let cluster = self.writer.store.read();
            volumes.iter().filter_map(|(id, volume)| Some((observe::volume_of(&cluster, *id, &volume.name)?, volume.size.0))).collect()
        };
        (self.shared.on_uncounted)(Uncounted::Oversized(sizes));
    }

    fn observe(&self, desired: &DesiredTenant) -> Result<TenantSeen, Failed> {
        let mut seen = self.compare(desired)?;
        // The cached comparison does not depend on the stage of a move.
        if let Some(why) = observe::stop_blockers::forced(&self.writer.store, desired) {
            seen.stopped = false;
            seen.stop_blocker.get_or_insert(why);
        }
        // PersistentVolumes outlive their namespace, so they are not part of its cached comparison.
        seen.disks = disks::observe(&self.writer.store.read(), desired);
        seen.warning = seen.warning.take().or_else(|| disks::warning(&self.writer.store.read(), desired));
        if is_stop_over(&desired.intent, &seen) {
            self.writer.stop_timers.remove(desired.intent.id);
        }
        Ok(seen)
    }

    fn find_orphans(&self, named: impl Fn(TenantId) -> bool) -> Result<Vec<(TenantId, TenantSeen)>, Failed> {
        let cluster = self.writer.store.read();
        kinds::listed(&cluster)?;
        self.warn_of_copies(&cluster.by_tenant, &named);
        let unnamed = cluster.by_tenant.iter().filter(|(id, _)| !named(**id));
        Ok(unnamed.filter_map(|(id, names)| names.first().map(|name| (*id, observe::unnamed(&cluster, *id, name)))).collect())
    }

    async fn execute(&self, desired: &DesiredTenant, action: &Action) -> Result<(), Failed> {
        let work = TenantWork::new(&self.writer, desired);
        if *action == Action::Stop {
            work.report_foreign_work();
            work.report_late_steps();
        }
        // Return early if the action has no work, which saves reading the fence. Do not skip only the fence check: work may appear in the
        // meantime, and would then run unchecked.
        if !work.has_work(action) {
            return Ok(());
        }
        self.shared.fence.allows(action).await?;
        work.act(action).await
    }

    async fn diff(&self, desired: &DesiredTenant) -> Result<Vec<ObjectDiff>, Failed> {
        TenantWork::new(&self.writer, desired).diff().await
    }

    async fn diff_notes(&self, desired: &DesiredTenant) -> Vec<String> {
        TenantWork::new(&self.writer, desired).check_exec_permission().await.into_iter().collect()
    }

    fn take_notices(&self) -> Vec<TenantNotice> {
        self.writer.notices.take()
    }

    async fn next_changes(&self) -> Changes {
        self.writer.store.changed().await
    }

    fn facts(&self) -> Result<ClusterFacts, Failed> {
        self.shared.facts.borrow().clone().ok_or_else(|| errors::retry("the cluster's capacity is not known yet"))
    }
}
