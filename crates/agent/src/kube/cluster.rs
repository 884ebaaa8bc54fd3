//! The running [`KubeInterpreter`]: its settings, its tasks, and the cache of its comparisons.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use kube::Client;
use roadstead_core::model::{Role, TenantId};
use roadstead_core::reconcile::TenantSeen;
use tokio::sync::watch::{self, Receiver};
use tokio::task::JoinSet;
use tracing::warn;

use super::actions::{StopTimers, Writer};
use super::copies::{self, Copies, MoveSettings};
use super::drift::Drift;
use super::errors;
use super::feed::lookups::{self, LookupQueue};
use super::feed::{cluster_objects, pod_errors, tenant_objects};
use super::fence::Fence;
use super::gates::{Gates, margin};
use super::kind::{Kind, REQUIRED_KINDS};
use super::observe::namespace::namespace_of;
use super::observe::{self, kinds};
use super::store::{Lookup, Store};
use crate::interpreter::{ClusterFacts, DesiredTenant, Failed, Uncounted};
use crate::notices::Notices;

/// Called with the tenants and volumes that the placement service does not count. The resources that they use must count as used by others.
pub type OnUncounted = Box<dyn Fn(Uncounted<'_>) + Send + Sync>;

/// Settings of a [`KubeInterpreter`].
pub struct Settings {
    /// The client of the API server. The client must not retry requests itself, because the engine decides when to retry. The function
    /// [`client`](crate::kube::client()) creates such a client.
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
    /// The Secret in the agent's own namespace with which nodes pull the image of gates, holders and movers.
    pub pull_secret: Option<String>,
    /// Whether callers may read the logs of tenants through this agent.
    pub allows_logs: bool,
}

/// A Kubernetes cluster. Cheap to clone. The watches end when the last clone is dropped.
#[derive(Clone)]
pub struct KubeInterpreter {
    pub(super) writer: Arc<Writer>,
    pub(super) shared: Arc<Shared>,
}

pub(super) struct Shared {
    lookups: Arc<LookupQueue>,
    pub(super) fence: Fence,
    pub(super) own_namespace: String,
    pub(super) allows_logs: bool,
    pub(super) facts: Receiver<Option<ClusterFacts>>,
    pub(super) on_uncounted: OnUncounted,
    pub(super) copies: Option<Arc<Copies>>,
    pub(super) gates: Gates,
    /// See [`margin::keep`].
    pub(super) margin: watch::Sender<Option<serde_json::Value>>,
    /// The tenants with several labelled namespaces, as last logged.
    copied: Mutex<HashMap<TenantId, BTreeSet<String>>>,
    /// The tasks for watches and lookups. They are aborted when the last clone of the interpreter is dropped.
    tasks: Mutex<JoinSet<()>>,
}

impl KubeInterpreter {
    /// Starts to watch the cluster. Must be called in a Tokio runtime.
    #[must_use]
    pub fn start(settings: Settings) -> Self {
        let Settings { client, kinds, own_namespace, template_namespace, drift, facts, on_uncounted, moves, pull_secret, allows_logs } =
            settings;
        let pull_secret = pull_secret.map(|name| (own_namespace.clone(), name));
        let always = REQUIRED_KINDS.map(|(api_version, kind)| Kind { api_version: api_version.to_owned(), kind: kind.to_owned() });
        let store = Arc::new(Store::new(&template_namespace));
        let lookups = Arc::new(LookupQueue::default());
        let mut tasks = JoinSet::new();
        tenant_objects::watch(&store, &client, always.into_iter().chain(kinds), &mut tasks);
        cluster_objects::watch(&store, &client, &template_namespace, &mut tasks);
        tasks.spawn(lookups::run(client.clone(), store.clone(), lookups.clone()));
        tasks.spawn(pod_errors::run(client.clone(), store.clone()));
        let fence = Fence::new(client.clone(), &own_namespace);
        let writer = Writer {
            client,
            store,
            drift,
            stop_timers: StopTimers::default(),
            commands: std::sync::Mutex::default(),
            notices: Notices::default(),
            templates: Mutex::default(),
            pull_secret,
        };
        let writer = Arc::new(writer);
        let copies = moves.map(|settings| Arc::new(Copies { settings, active: watch::Sender::default() }));
        if let Some(copies) = &copies {
            tasks.spawn(copies::keep(writer.clone(), copies.clone()));
            tasks.spawn(copies::expire_snapshots(writer.client.clone()));
        }
        let margin = watch::Sender::default();
        tasks.spawn(margin::keep(writer.clone(), margin.subscribe()));
        let gates = Gates::new(writer.clone(), facts.clone());
        let shared = Shared {
            lookups,
            fence,
            own_namespace,
            allows_logs,
            facts,
            on_uncounted,
            copies,
            gates,
            margin,
            copied: Mutex::default(),
            tasks: Mutex::new(tasks),
        };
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
    pub(super) fn warn_of_copies(&self, by_tenant: &HashMap<TenantId, BTreeSet<String>>, is_named: impl Fn(TenantId) -> bool) {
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
    pub(super) fn compare(&self, desired: &DesiredTenant) -> Result<TenantSeen, Failed> {
        let cluster = self.writer.store.read();
        kinds::listed(&cluster)?;
        let rendered = desired.rendered.as_deref().ok();
        let namespace = namespace_of(desired);
        let ns = cluster.namespaces.get(&namespace);
        let digest = desired.rendered.as_ref().map_or_else(String::as_str, |rendered| rendered.digest.as_str());
        let (runs, volumes) =
            ((desired.intent.role == Role::Run, desired.intent.sleeps()), || desired.intent.volumes.iter().map(|volume| volume.uid));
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

    /// Fails if this agent may not move tenants.
    pub(super) fn move_settings(&self) -> Result<&MoveSettings, Failed> {
        let why = "its agent may not move tenants: allow it with `roadstead join CLUSTER --moves --apply`, \
                   and wait until the agent has restarted";
        self.shared.copies.as_ref().map(|copies| &copies.settings).ok_or_else(|| Failed::Refused(why.to_owned()))
    }
}
