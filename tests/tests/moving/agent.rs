//! The agent of a local cluster in a process of its own, so that a test can kill it together with its mover. The process is this test
//! program with the real engine, session and mover.
//!
//! Only the delays of the network are simulated: files in the fleet's folder hold back messages between the engine and its session.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use anyhow::Result;
use roadstead_agent::engine::{CHANNEL_CAPACITY, Engine, ServiceEvent, Settings};
use roadstead_agent::local::LocalInterpreter;
use roadstead_agent::session::Session;
use roadstead_api::v1;
use roadstead_class::Site;
use roadstead_tests::process::Process;
use roadstead_wire::inventory::capacity_unchecked;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::moving::fleet::{Fleet, SOURCE, TARGET};

/// The environment variable with the [`Agent`] that a child process runs.
const AGENT: &str = "ROADSTEAD_TEST_AGENT";
/// The file with the number of a stage. Agents act in this stage, but their reports wait, so that the stage does not end.
pub(crate) const HELD_STAGE: &str = "held-stage";
/// Pause between two checks whether a message may pass.
const POLL: Duration = Duration::from_millis(20);

/// The file that cuts a cluster's agent off from the placement service.
pub(crate) fn partition_file(cluster: &str) -> String {
    format!("{cluster}.partition")
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Agent {
    pub(crate) folder: PathBuf,
    pub(crate) cluster: String,
    pub(crate) servers: Vec<String>,
    pub(crate) relay: SocketAddr,
}

impl Agent {
    pub(crate) fn start(&self) -> Result<Process> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--exact", "moving::agent::a_tenant_moves_between_agents_in_processes_of_their_own", "--nocapture"]);
        // A test can put wrappers of programs into the fleet's folder.
        command.env("PATH", format!("{}:{}", self.folder.display(), roadstead_tests::testbed::search_path()));
        Process::start(&self.cluster, command.env(AGENT, serde_json::to_string(self)?), &self.folder.join(format!("{}.log", self.cluster)))
    }

    fn session(&self) -> Session {
        let Self { folder, cluster, servers, .. } = self.clone();
        let replicas = move || {
            let read = |name: &str| std::fs::read_to_string(folder.join("pki").join(name)).map_err(|error| error.to_string());
            let (certificate, key) = (read(&format!("agent-{cluster}.crt"))?, read(&format!("agent-{cluster}.key"))?);
            roadstead_client::endpoints::endpoints_by(&servers, &read("ca-bundle.crt")?, Some((&certificate, &key)))
                .map_err(|error| error.to_string())
        };
        Session { uid: self.cluster.clone(), replicas: Arc::new(replicas) }
    }

    async fn engine(&self) -> Result<Engine<LocalInterpreter>> {
        let all = v1::Resources { cpu_millicores: 64_000, memory_bytes: 1 << 38, pods: 100, storage_bytes: 1 << 40, attachments: 100 };
        let capacity = capacity_unchecked(&v1::Capacity { allocatable: Some(all), ..v1::Capacity::default() });
        let local = LocalInterpreter::open(&self.folder.join(&self.cluster), &self.cluster, capacity)?;
        let site = Site { cluster: self.cluster.clone(), other_storage: Some("folder".to_owned()), ..Site::default() };
        Ok(Engine::new(local.with_relay(self.relay.to_string()), Settings { site, ..Settings::default() }).await?)
    }

    /// Runs until the test's process has ended.
    async fn run(self) -> Result<()> {
        let (from_service, mut events) = mpsc::channel(CHANNEL_CAPACITY);
        let (to_engine, delayed_events) = mpsc::channel(CHANNEL_CAPACITY);
        let (from_engine, mut reports) = mpsc::channel(CHANNEL_CAPACITY);
        let (to_service, delayed_reports) = mpsc::channel(CHANNEL_CAPACITY);
        let (mut engine, stage, parent) = (self.engine().await?, AtomicI32::new(0), std::os::unix::process::parent_id());
        let is_cut_off = || self.folder.join(partition_file(&self.cluster)).exists();
        let is_held =
            || std::fs::read_to_string(self.folder.join(HELD_STAGE)).is_ok_and(|held| held == stage.load(Ordering::Relaxed).to_string());
        let pass_events = async {
            while let Some(event) = events.recv().await {
                wait_while(is_cut_off).await;
                if let ServiceEvent::Intent(intent) = &event
                    && let Some(tenant) = intent.tenants.first()
                {
                    stage.store(tenant.copy.as_ref().map_or(0, |copy| copy.stage), Ordering::Relaxed);
                }
                let _ended = to_engine.send(event).await;
            }
        };
        let pass_reports = async {
            while let Some(report) = reports.recv().await {
                wait_while(|| is_cut_off() || is_held()).await;
                let _ended = to_service.send(report).await;
            }
        };
        tokio::select! {
            () = engine.run(delayed_events, from_engine) => {}
            () = self.session().run(from_service, delayed_reports) => {}
            () = pass_events => {}
            () = pass_reports => {}
            () = wait_while(|| std::os::unix::process::parent_id() == parent) => {}
        }
        Ok(())
    }
}

async fn wait_while(condition: impl Fn() -> bool) {
    while condition() {
        tokio::time::sleep(POLL).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_moves_between_agents_in_processes_of_their_own() -> Result<()> {
    if let Ok(agent) = std::env::var(AGENT) {
        return serde_json::from_str::<Agent>(&agent)?.run().await;
    }
    let fleet = Fleet::start(1).await?;
    fleet.run(&["move", "acme", "--soak", "1ms"])?;
    fleet.ends_in(TARGET, SOURCE).await
}
