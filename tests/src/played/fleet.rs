//! Starts a placement service with played clusters, fills it with tenants, and runs an operator's commands.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use roadstead_api::v1::ClusterState;
use roadstead_client::{Client, Context};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use super::agent::PlayedAgent;
use super::cluster::PlayedCluster;
use super::ledger::Ledger;
use super::witness::{Witness, lock};
use crate::fleet::{CLASS, Placements, VERSION};
use crate::group::Group;
use crate::load::each_once;
use crate::process::{HUNG_AFTER, until, until_within};
use crate::{cli, tenants};

pub const REPLICAS: usize = 3;
/// The version that the roll-out brings.
pub const NEXT_VERSION: &str = "1.1.0";
/// The cluster that begins at its cap, so that its loss is as large as possible.
pub const FULL: usize = 0;
/// The cluster that begins at its cap and above its high-water mark, so that the rebalancer has work.
pub const CROWDED: usize = 1;
/// The cluster that [`PlayedFleet::begin_operations`] drains.
pub const DRAINED: usize = 2;
/// The beginnings of the names of the tenants that fill the first two clusters, and of the other tenants at the start.
pub(super) const FIRST: &str = "first";
pub(super) const LATER: &str = "shop";
/// The share of the tenants that customers keep awake.
pub const AWAKE_SHARE: f64 = 0.05;
/// The number of placements in progress while the fleet is filled.
const PLACED_AT_A_TIME: usize = 128;

/// The size of a played fleet.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub tenants: u32,
    pub clusters: u32,
    pub tenant_cap: u32,
    /// The time after which a tenant without requests sleeps.
    pub idle: Duration,
}

/// Dropping this value ends the agents and the replicas.
pub struct PlayedFleet {
    pub size: Size,
    pub clusters: Vec<PlayedCluster>,
    /// The agent of each cluster, by the cluster's number.
    agents: Vec<PlayedAgent>,
    engines: Handle,
    pub witness: Witness,
    pub ledger: Ledger,
    pub group: Group,
}

impl PlayedFleet {
    /// Starts the agents for a running group, and places all tenants. The agents' engines run on `engines`.
    ///
    /// # Errors
    /// If an agent does not start, or a tenant is refused.
    pub async fn start(size: Size, group: Group, engines: &Handle) -> Result<Self> {
        let witness = Witness::default();
        let clusters = PlayedCluster::several(size.clusters, &witness);
        let mut fleet = Self { size, clusters, agents: Vec::new(), engines: engines.clone(), witness, ledger: Ledger::default(), group };
        let key = fleet.group.folder().join("recovery.key").display().to_string();
        let recovery_key = cli::offline(&["backup", "key", &key])?.text;
        let recovery_key = recovery_key.lines().next().context("`backup key` prints nothing")?;
        let store = json!({"location": fleet.group.folder().join("store"), "recoveryKey": recovery_key});
        let pool = document("Pool", "home", json!({"kind": "home", "sleepShare": 20}));
        fleet.apply(&[pool, document("BackupStore", "vault", store), class(VERSION, size.idle), class(NEXT_VERSION, size.idle)]).await?;
        // The first tenants find only two clusters, and fill them.
        let first = 2 * size.tenant_cap;
        fleet.join(FULL..DRAINED).await?;
        fleet.fill(FIRST, first).await?;
        fleet.join(DRAINED..fleet.clusters.len()).await?;
        fleet.fill(LATER, size.tenants.checked_sub(first).context("the fleet must fill at least two clusters")?).await?;
        Ok(fleet)
    }

    async fn join(&mut self, numbers: std::ops::Range<usize>) -> Result<()> {
        let (cap, began) = (self.size.tenant_cap, Instant::now());
        let declared = numbers.clone().map(|number| {
            let high_water = if number == FULL { cap } else { cap / 10 * 9 };
            let spec = json!({"provider": "own", "region": "eu", "pool": "home", "tenantCap": cap, "highWater": high_water});
            document("Cluster", &self.clusters[number].name(), spec)
        });
        self.apply(&Vec::from_iter(declared)).await?;
        for number in numbers {
            self.group.pki(&["issue", "agent", &self.clusters[number].name()])?;
            self.agents.push(self.start_agent(number).await?);
        }
        self.until_agents_are_back(began).await.map(drop)
    }

    async fn start_agent(&self, number: usize) -> Result<PlayedAgent> {
        let cluster = &self.clusters[number];
        PlayedAgent::start(cluster, self.context(&format!("agent-{}", cluster.name())), &self.engines).await
    }

    /// Ends a cluster's agent, and waits until the service shows the cluster as silent.
    ///
    /// # Errors
    /// If the service does not notice.
    pub async fn silence(&mut self, number: usize) -> Result<()> {
        self.agents[number].end();
        let (client, name) = (self.client("viewer-test")?, self.clusters[number].name());
        until("the cluster is silent", || async {
            let state = client.cluster(&name, false).await?.status.unwrap_or_default().state();
            ensure!(state == ClusterState::Silent, "it is {state:?}");
            Ok(())
        })
        .await
    }

    /// Replaces a cluster's agent.
    ///
    /// # Errors
    /// If the agent does not start.
    pub async fn restart_agent(&mut self, number: usize) -> Result<()> {
        self.agents[number] = self.start_agent(number).await?;
        Ok(())
    }

    async fn fill(&self, prefix: &str, count: u32) -> Result<()> {
        let (placements, ledger) = (Placements::new(prefix), self.ledger.clone());
        let place = move |client: Client, number| {
            let (request, ledger) = (placements.request(number), ledger.clone());
            async move { ledger.place(&client, request).await.map(|()| 1) }
        };
        each_once(count.into(), PLACED_AT_A_TIME, &[self.client("client-test")?], place).await.map(drop)
    }

    /// The addresses of all replicas, and a certificate by `role-name`.
    #[must_use]
    pub fn context(&self, stem: &str) -> Context {
        let file = |name: String| self.group.folder().join("pki").join(name);
        let servers = self.group.replicas.iter().map(|replica| replica.client.to_string()).collect();
        Context { servers, ca: file("ca-bundle.crt".to_owned()), cert: file(format!("{stem}.crt")), key: file(format!("{stem}.key")) }
    }

    /// A client that repeats a call at the next replica.
    ///
    /// # Errors
    /// If no such certificate was issued.
    pub fn client(&self, stem: &str) -> Result<Client> {
        Ok(Client::new(&self.context(stem), HUNG_AFTER)?)
    }

    /// An admin's command, which knows all replicas.
    ///
    /// # Errors
    /// If the binary cannot be found.
    pub fn command(&self, arguments: &[&str]) -> Result<tokio::process::Command> {
        let mut command = tokio::process::Command::from(cli::command(&self.group, 1, arguments)?);
        command.env("ROADSTEAD_SERVER", self.context("admin-test").servers.join(",")).kill_on_drop(true);
        Ok(command)
    }

    /// Runs [`Self::command`], and returns its standard output.
    ///
    /// # Errors
    /// If the command fails.
    pub async fn run(&self, arguments: &[&str]) -> Result<String> {
        output_of(&mut self.command(arguments)?).await
    }

    async fn apply(&self, documents: &[Value]) -> Result<()> {
        let file = self.group.folder().join("documents.yaml");
        std::fs::write(&file, Vec::from_iter(documents.iter().map(Value::to_string)).join("\n---\n"))?;
        self.run(&["apply", "-f", &file.display().to_string()]).await.map(drop)
    }

    /// Waits until every agent has received an intent, and has had a report accepted, after `since`. Returns the time from `since`.
    ///
    /// # Errors
    /// If an agent stays away.
    pub async fn until_agents_are_back(&self, since: Instant) -> Result<Duration> {
        // An agent without news would report only after 20 s.
        self.clusters.iter().for_each(PlayedCluster::start_other_pod);
        until_within("all agents are back", HUNG_AFTER, || async {
            let away = self.agents.iter().filter(|agent| !agent.is_connected_since(since)).count();
            ensure!(away == 0, "{away} agents are away");
            Ok(since.elapsed())
        })
        .await
    }

    /// The number of tenants that have not run, slept and made a backup yet.
    #[must_use]
    pub fn unsettled(&self) -> u64 {
        u64::from(self.size.tenants).saturating_sub(self.witness.counts().saved)
    }

    /// Begins a roll-out in these cohorts and the drain of [`DRAINED`], and turns the rebalancer on.
    ///
    /// # Errors
    /// If a command fails.
    pub async fn begin_operations(&self, cohorts: &str, observation: Duration) -> Result<()> {
        let observation = format!("{}ms", observation.as_millis());
        self.apply(&[document("Policy", "default", json!({"plans": {"rebalancer": {"mode": "apply", "every": "10s"}}}))]).await?;
        self.run(&["rollout", &format!("{CLASS}@{NEXT_VERSION}"), "--cohort", cohorts, "--observe", &observation]).await?;
        self.run(&["drain", &self.clusters[DRAINED].name(), "--soak", &observation]).await.map(drop)
    }

    /// Checks that every replica has exactly the acknowledged tenants, that each of them has its data in one cluster, that the deleted
    /// ones have none, and that the witness has seen no violation. Nothing may be placed or deleted meanwhile.
    ///
    /// # Errors
    /// The first difference.
    pub async fn verify(&self) -> Result<()> {
        let living = self.ledger.living();
        let homes = || self.clusters.iter().flat_map(PlayedCluster::tenants).map(|(id, writes)| (id.to_string(), (id, writes)));
        until("the deleted tenants are removed", || async {
            let left = homes().find(|(uid, _)| !living.contains_key(uid));
            ensure!(left.is_none(), "a cluster has {left:?}");
            Ok(())
        })
        .await?;
        for replica in &self.group.replicas {
            let client = tenants::Placing::new(self.group.channel(replica.number, "viewer-test")?);
            let what = format!("replica {} has the acknowledged tenants", replica.number);
            until(&what, || async { self.ledger.compare(tenants::all(&mut client.clone()).await?.values()) }).await?;
        }
        // A tenant has no home between its hand-over and its start. So each tenant must be seen in one of several looks.
        let unseen = Mutex::new(living.clone());
        until("each tenant has all of its writes in exactly one cluster", || async {
            let mut found = BTreeMap::<String, Vec<bool>>::new();
            homes().for_each(|(uid, (id, writes))| found.entry(uid).or_default().push(writes == self.witness.writes_of(id)));
            let mut unseen = lock(&unseen);
            unseen.retain(|uid, _| found.get(uid).is_none_or(|complete| complete[..] != [true]));
            ensure!(unseen.is_empty(), "{} tenants have not, such as {:?}", unseen.len(), unseen.first_key_value());
            Ok(())
        })
        .await?;
        let violations = self.witness.violations();
        ensure!(violations.is_empty(), "{}", violations.join("\n"));
        Ok(())
    }
}

/// Runs a command that must succeed, and returns its standard output.
pub(super) async fn output_of(command: &mut tokio::process::Command) -> Result<String> {
    let output = command.output().await.with_context(|| format!("failed to start {command:?}"))?;
    let arguments = Vec::from_iter(command.as_std().get_args());
    ensure!(output.status.success(), "roadstead {arguments:?} failed: {}", cli::Finished::new(&output).text);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn document(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "roadstead.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn class(version: &str, idle: Duration) -> Value {
    let spec = json!({
        "version": version,
        "values": {"properties": {"note": {"type": "string"}}},
        "requests": {"cpu": "500m", "memory": "1Gi", "pods": 2, "largestPod": {"cpu": "250m", "memory": "512Mi"}},
        "volumes": [{"name": "data", "size": "5Gi"}],
        "retain": "1m",
        "sleep": {"after": format!("{}ms", idle.as_millis())},
        "backup": {"store": "vault", "every": "1h"},
        "local": {"web": {"run": ["shop", version, "{{ port }}"]}},
    });
    document("Class", CLASS, spec)
}
