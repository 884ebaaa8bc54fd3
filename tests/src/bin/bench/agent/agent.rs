//! The measured agent, and a simulated placement service. The simulated service sends complete intents, records the UIDs of volumes, drops
//! removed tenants, and answers at once.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client};
use roadstead_agent::engine::{CHANNEL_CAPACITY, Engine, ServiceEvent, Settings as EngineSettings};
use roadstead_agent::interpreter::Interpreter;
use roadstead_agent::inventory::{Inventory, Options};
use roadstead_agent::kube::{Drift, Kind, KubeInterpreter, Settings};
use roadstead_api::v1;
use roadstead_api::v1::observed_tenant::Observed;
use roadstead_api::v1::tenant_intent::Role;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::cluster::{Cluster, OWN};
use super::counts::Counts;
use super::size::{InFlight, Size};
use super::tenants::{self, GENERATION, TEMPLATE};

/// Kinds that every agent watches in addition to the kinds of its tenants' objects.
const KINDS: [(&str, &str); 9] = [
    ("v1", "Service"),
    ("v1", "ServiceAccount"),
    ("v1", "ResourceQuota"),
    ("v1", "LimitRange"),
    ("networking.k8s.io/v1", "NetworkPolicy"),
    ("networking.k8s.io/v1", "Ingress"),
    ("policy/v1", "PodDisruptionBudget"),
    ("rbac.authorization.k8s.io/v1", "Role"),
    ("rbac.authorization.k8s.io/v1", "RoleBinding"),
];

/// How often the progress is printed.
const PRINT_EVERY: Duration = Duration::from_secs(10);

/// The intents of all tenants, by UID. They are kept when an agent is replaced.
type Intents = Arc<Mutex<BTreeMap<String, v1::TenantIntent>>>;

/// The same parts as in the process of `roadstead agent`, except the Lease and the connection to the placement service.
pub(crate) struct Parts {
    pub(crate) inventory: Arc<Inventory>,
    pub(crate) interpreter: KubeInterpreter,
    pub(crate) engine: Engine<KubeInterpreter>,
    /// Passes the inventory's facts to the interpreter. This task ends when the inventory is dropped.
    forward: JoinHandle<()>,
}

impl Parts {
    /// Starts the inventory and the interpreter. The inventory has its own client, so that its requests are counted separately.
    pub(crate) async fn start(client: Client, inventory_client: Client, in_flight: InFlight) -> Result<Self> {
        let inventory = Arc::new(Inventory::start(inventory_client, Options::default()));
        let mut totals = inventory.totals();
        let (sender, facts) = watch::channel(None);
        let forward = tokio::spawn(async move {
            loop {
                sender.send_replace(totals.borrow_and_update().as_ref().map(|totals| totals.facts.clone()));
                if totals.changed().await.is_err() {
                    return;
                }
            }
        });
        let kind = |(api_version, kind): (&str, &str)| Kind { api_version: api_version.to_owned(), kind: kind.to_owned() };
        let counts = inventory.clone();
        let interpreter = KubeInterpreter::start(Settings {
            client,
            kinds: KINDS.map(kind).into(),
            own_namespace: OWN.0.to_owned(),
            template_namespace: TEMPLATE.0.to_owned(),
            drift: Drift::Repair,
            allows_logs: false,
            facts,
            on_uncounted: Box::new(move |others| counts.count_as_others(others)),
            moves: None,
            pull_secret: None,
        });
        let shipped = EngineSettings::default();
        let InFlight { parallel, changes } = in_flight;
        let (parallel, changes) = (parallel.unwrap_or(shipped.max_tenants), changes.unwrap_or(shipped.max_changes));
        let settings = EngineSettings { site: tenants::site(), max_tenants: parallel, max_changes: changes, ..shipped };
        let engine = Engine::new(interpreter.clone(), settings).await.context("the agent does not start")?;
        Ok(Self { inventory, interpreter, engine, forward })
    }
}

/// The agent's reports so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Reports {
    /// By tenant UID: the last report, and when the kind of its trouble last changed.
    pub(super) tenants: BTreeMap<String, (v1::SeenTenant, Instant)>,
}

impl Reports {
    /// Keeps only the reports of tenants that have an intent.
    fn add(&mut self, reported: Vec<v1::SeenTenant>, intents: &BTreeMap<String, v1::TenantIntent>) {
        let (now, kind) = (Instant::now(), |seen: &v1::SeenTenant| seen.trouble.as_ref().map(v1::Trouble::kind));
        for seen in reported {
            let before = self.tenants.remove(&seen.uid);
            let since = before.filter(|(before, _)| kind(before) == kind(&seen)).map_or(now, |(_, since)| since);
            if intents.contains_key(&seen.uid) {
                self.tenants.insert(seen.uid.clone(), (seen, since));
            }
        }
    }

    /// Number of tenants that are reported as running.
    fn running(&self) -> usize {
        self.tenants.values().filter(|(seen, _)| seen.observed() == Observed::Running).count()
    }
}

/// One agent.
pub(super) struct Agent {
    /// Requests of the agent's loop and interpreter, without those of the inventory.
    pub(super) counts: Arc<Counts>,
    pub(super) interpreter: KubeInterpreter,
    pub(super) started: Instant,
    intents: Intents,
    /// Tells the simulated service which intents are new or changed.
    changes: mpsc::UnboundedSender<Vec<v1::TenantIntent>>,
    in_flight: InFlight,
    reports: watch::Receiver<Reports>,
    engine: JoinHandle<Engine<KubeInterpreter>>,
    service: JoinHandle<Option<Infallible>>,
    forward: JoinHandle<()>,
}

impl Agent {
    /// Starts the first agent of a cluster. The first intent contains all tenants.
    pub(super) async fn start(cluster: &Cluster, size: Size) -> Result<Self> {
        let intents = (0..size.tenants).map(|number| tenants::intent(number, size.shard)).map(|intent| (intent.uid.clone(), intent));
        Self::with(cluster, Arc::new(Mutex::new(intents.collect())), size.in_flight).await
    }

    /// Stops this agent and starts another agent for the same cluster.
    pub(super) async fn restart(self, cluster: &Cluster) -> Result<Self> {
        let (intents, in_flight) = (self.intents.clone(), self.in_flight);
        drop(self.stop().await?);
        Self::with(cluster, intents, in_flight).await
    }

    async fn with(cluster: &Cluster, intents: Intents, in_flight: InFlight) -> Result<Self> {
        let (counts, others) = (Arc::default(), Arc::default());
        let (client, counting) = (cluster.agents_client(&counts).await?, cluster.agents_client(&others).await?);
        let started = Instant::now();
        let namespaces: Api<Namespace> = Api::all(client.clone());
        namespaces.get("kube-system").await.context("the cluster's identity cannot be read")?;
        let Parts { interpreter, mut engine, forward, .. } = Parts::start(client, counting, in_flight).await?;
        let ((events, inbox), (outbox, messages)) = (mpsc::channel(CHANNEL_CAPACITY), mpsc::channel(CHANNEL_CAPACITY));
        let (updates, reports) = watch::channel(Reports::default());
        let (changes, changed) = mpsc::unbounded_channel();
        let service = tokio::spawn(serve(intents.clone(), tenants::class()?, changed, events, messages, updates));
        let engine = tokio::spawn(async move {
            engine.run(inbox, outbox).await;
            engine
        });
        Ok(Self { counts, interpreter, started, intents, changes, in_flight, reports, engine, service, forward })
    }

    /// Edits the intents of these tenants, in one generation. A tenant that does not exist yet is added.
    pub(super) fn change(&self, numbers: Range<u32>, shard: u32, edit: impl Fn(&mut v1::TenantIntent)) -> Result<()> {
        let mut intents = self.intents.lock().unwrap_or_else(PoisonError::into_inner);
        let edited = numbers.map(|number| {
            let intent = intents.entry(tenants::uid(number)).or_insert_with(|| tenants::intent(number, shard));
            edit(intent);
            intent.clone()
        });
        self.changes.send(edited.collect()).context("the agent has ended")
    }

    /// Waits until every tenant that should run is reported as running, and all others have gone.
    pub(super) async fn until_all_run(&mut self, within: Duration) -> Result<()> {
        let uid_if_runs = |intent: &v1::TenantIntent| (intent.role() == Role::Run).then(|| intent.uid.clone());
        let uids = Vec::from_iter(self.intents.lock().unwrap_or_else(PoisonError::into_inner).values().filter_map(uid_if_runs));
        let (wanted, is_done) = (uids.len(), |reports: &Reports| reports.running() == uids.len() && reports.tenants.keys().eq(&uids));
        let end = Instant::now() + within;
        loop {
            let all = tokio::time::timeout(PRINT_EVERY, self.reports.wait_for(is_done)).await;
            if let Ok(all) = all.map(|all| all.map(drop)) {
                return all.context("the agent has ended");
            }
            let reports = self.reports.borrow();
            let (running, count) = (reports.running(), reports.tenants.len());
            let why = reports.tenants.values().find_map(|(seen, _)| seen.trouble.as_ref()).map(|trouble| trouble.why.as_str());
            let facts = self.interpreter.facts().map(|facts| facts.ready_nodes);
            let progress =
                format!("{running} of {wanted} tenants run, {count} are reported; the first trouble: {why:?}; ready nodes: {facts:?}");
            ensure!(Instant::now() < end, "{progress}");
            eprintln!("{progress}");
        }
    }

    /// A receiver of the reports, which also notifies about changes.
    pub(super) fn reports(&self) -> watch::Receiver<Reports> {
        self.reports.clone()
    }

    /// `Some` if the agent's loop has ended.
    pub(super) fn ended(&self) -> Option<()> {
        self.engine.is_finished().then_some(())
    }

    /// Closes the connection, which ends the agent's loop. Returns the loop with its state.
    pub(super) async fn stop(self) -> Result<Engine<KubeInterpreter>> {
        ensure!(self.ended().is_none(), "the agent had ended already");
        self.service.abort();
        let engine = self.engine.await.context("the agent has panicked")?;
        self.forward.abort();
        Ok(engine)
    }
}

/// Simulates the placement service until the agent has ended.
async fn serve(
    intents: Intents,
    class: v1::Class,
    mut changes: mpsc::UnboundedReceiver<Vec<v1::TenantIntent>>,
    events: mpsc::Sender<ServiceEvent>,
    mut messages: mpsc::Receiver<v1::ObserveRequest>,
    updates: watch::Sender<Reports>,
) -> Option<Infallible> {
    let mut generation = v1::Revision { incarnation: 0, index: GENERATION };
    let all = intents.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
    let mut next = v1::WatchIntentResponse { classes: vec![class], tenants: all, ..Default::default() };
    events.send(ServiceEvent::StreamStarted).await.ok()?;
    loop {
        if next != v1::WatchIntentResponse::default() {
            let message = v1::WatchIntentResponse { generation: Some(generation), ..std::mem::take(&mut next) };
            events.send(ServiceEvent::Intent(Box::new(message))).await.ok()?;
        }
        tokio::select! {
            changed = changes.recv() => {
                next.tenants = changed?;
                generation.index += 1;
            }
            message = messages.recv() => {
                let seen = message?.tenants;
                (next.tenants, next.gone) = (learn(&intents, &seen), drop_removed(&intents, &seen));
                generation.index += u64::from(!next.gone.is_empty());
                updates.send_modify(|reports| reports.add(seen, &intents.lock().unwrap_or_else(PoisonError::into_inner)));
                let answer = v1::ObserveResponse { revision: Some(generation), ..Default::default() };
                events.send(ServiceEvent::ReportAccepted(answer)).await.ok()?;
            }
        }
    }
}

/// Drops the intents of the deleted tenants that the agent has removed. Returns their UIDs.
fn drop_removed(intents: &Intents, seen: &[v1::SeenTenant]) -> Vec<String> {
    let mut intents = intents.lock().unwrap_or_else(PoisonError::into_inner);
    let is_deleted = |uid: &String| intents.get(uid).is_some_and(|intent| intent.role() == Role::Absent);
    let absent = seen.iter().filter(|seen| seen.observed() == Observed::Absent);
    let gone = Vec::from_iter(absent.map(|seen| seen.uid.clone()).filter(is_deleted));
    intents.retain(|uid, _| !gone.contains(uid));
    gone
}

/// Records the UIDs of new volumes in the intents. Returns the changed intents.
fn learn(intents: &Intents, seen: &[v1::SeenTenant]) -> Vec<v1::TenantIntent> {
    let mut intents = intents.lock().unwrap_or_else(PoisonError::into_inner);
    let mut changed = Vec::new();
    for seen in seen {
        let Some(intent) = intents.get_mut(&seen.uid) else { continue };
        let before = intent.volumes.clone();
        for wanted in intent.volumes.iter_mut().filter(|wanted| wanted.uid.is_empty()) {
            if let Some(found) = seen.volumes.iter().find(|volume| volume.name == wanted.name) {
                wanted.uid.clone_from(&found.uid);
            }
        }
        if intent.volumes != before {
            changed.push(intent.clone());
        }
    }
    changed
}
