//! Replicas, a relay and the agents of two local clusters, each in a process of its own. One tenant, `acme`, writes all the time.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Read;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_api::v1::migration_service_client::MigrationServiceClient;
use roadstead_api::v1::{self, MigrationStage as Stage};
use roadstead_tests::cli;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::process::{Process, free_address, until};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::moving::agent::{Agent, HELD_STAGE, partition_file};

/// The cluster in which the tenant runs at first.
pub(crate) const SOURCE: &str = "red";
pub(crate) const TARGET: &str = "blue";
pub(crate) const RELAY: &str = "relay";

/// The running fleet. Dropping this value ends all processes.
pub(crate) struct Fleet {
    /// The relay, and the agents by the names of their clusters.
    parts: BTreeMap<&'static str, Process>,
    pub(crate) group: Group,
    /// The replica that receives the test's requests.
    pub(crate) replica: usize,
    relay: SocketAddr,
}

impl Fleet {
    pub(crate) async fn start(replicas: usize) -> Result<Self> {
        let mut fleet = Self { parts: BTreeMap::new(), group: Group::start(replicas).await?, replica: 1, relay: free_address()? };
        fs::write(fleet.path("writer.sh"), include_str!("writer.sh"))?;
        fs::write(fleet.path("probed.yaml"), include_str!("probed.yaml"))?;
        fleet.apply(&include_str!("fleet.yaml").replace("FOLDER", &fleet.group.folder().display().to_string()))?;
        [SOURCE, TARGET].into_iter().try_for_each(|cluster| fleet.group.pki(&["issue", "agent", cluster]))?;
        fleet.restart(RELAY)?;
        fleet.restart(SOURCE)?;
        fleet.until_cluster(SOURCE, "Active").await?;
        fleet.run(&["place", "acme", "--owner", "acme", "--class", "writer@1.0.0", "--wait", "--timeout", "300s"])?;
        fleet.restart(TARGET)?;
        fleet.until_cluster(TARGET, "Active").await?;
        // Wait, because a cluster's support for moves is recorded later than its capacity.
        until("both clusters can move tenants", || async { fleet.run(&["move", "acme", "--dry-run"]) }).await?;
        Ok(fleet)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.group.folder().join(name)
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Result<String> {
        cli::run(&self.group, self.replica, arguments)
    }

    pub(crate) fn apply(&self, documents: &str) -> Result<()> {
        fs::write(self.path("documents.yaml"), documents)?;
        self.run(&["apply", "-f", &self.path("documents.yaml").display().to_string()]).map(drop)
    }

    pub(crate) fn set_policy(&self, spec: &str) -> Result<()> {
        self.apply(&format!("apiVersion: roadstead.dev/v1\nkind: Policy\nmetadata: {{name: default}}\nspec: {spec}\n"))
    }

    /// Takes the process of an agent or the relay out of the fleet. Dropping the process kills it.
    pub(crate) fn take(&mut self, part: &str) -> Result<Process> {
        self.parts.remove(part).with_context(|| format!("{part} does not run"))
    }

    /// Starts an agent or the relay. Kills the previous process first, if that process still runs.
    pub(crate) fn restart(&mut self, part: &'static str) -> Result<()> {
        drop(self.parts.remove(part));
        let process = if part == RELAY {
            Process::start(part, Command::new(binary()?).args(["relay", "--listen", &self.relay.to_string()]), &self.path("relay.log"))?
        } else {
            let servers = self.group.replicas.iter().map(|replica| replica.client.to_string()).collect();
            Agent { folder: self.group.folder().to_owned(), cluster: part.to_owned(), servers, relay: self.relay }.start()?
        };
        self.parts.insert(part, process);
        Ok(())
    }

    /// Simulates the loss of the cluster in which the tenant runs: kills the cluster's agent and the tenant's process.
    pub(crate) async fn lose(&mut self, cluster: &str) -> Result<()> {
        let writer = self.runs_in(cluster).await?;
        self.take(cluster)?.kill()?;
        Ok(kill_process_group(writer, Signal::KILL)?)
    }

    pub(crate) fn cut_off(&self, cluster: &str) -> Result<()> {
        Ok(fs::write(self.path(&partition_file(cluster)), "")?)
    }

    pub(crate) fn reconnect(&self, cluster: &str) -> Result<()> {
        Ok(fs::remove_file(self.path(&partition_file(cluster)))?)
    }

    /// Holds a migration in this stage. The stage that was held before may now end.
    pub(crate) fn hold(&self, stage: Stage) -> Result<()> {
        fs::write(self.path("next-stage"), i32::from(stage).to_string())?;
        Ok(fs::rename(self.path("next-stage"), self.path(HELD_STAGE))?)
    }

    pub(crate) fn release(&self) -> Result<()> {
        Ok(fs::remove_file(self.path(HELD_STAGE))?)
    }

    /// Begins a move, and holds it in a stage.
    pub(crate) async fn move_until(&self, stage: Stage, soak: &str) -> Result<()> {
        self.hold(stage)?;
        self.run(&["move", "acme", "--max-stop", "1h", "--soak", soak])?;
        self.until_stage(stage).await
    }

    async fn migration(&self) -> Result<Option<v1::Migration>> {
        let mut client = MigrationServiceClient::new(self.group.channel(self.replica, "admin-test")?);
        Ok(client.list_migrations(v1::ListMigrationsRequest::default()).await?.into_inner().migrations.pop())
    }

    pub(crate) async fn until_migration(&self, what: &str, is_wanted: impl Fn(&v1::Migration) -> bool) -> Result<v1::Migration> {
        until(what, async || {
            let migration = self.migration().await?.context("the tenant does not move")?;
            ensure!(is_wanted(&migration), "{migration:?}");
            Ok(migration)
        })
        .await
    }

    pub(crate) async fn until_stage(&self, stage: Stage) -> Result<()> {
        self.until_migration(&format!("the stage is {stage:?}"), |migration| migration.stage() == stage).await.map(drop)
    }

    pub(crate) async fn until_cluster(&self, cluster: &str, state: &str) -> Result<()> {
        until(&format!("{cluster} is {state}"), async || {
            let clusters = self.run(&["get", "clusters"])?;
            ensure!(clusters.lines().any(|line| line.trim_start().starts_with(cluster) && line.contains(state)), "{clusters}");
            Ok(())
        })
        .await
    }

    /// The tenant's volume in a cluster. Fails if the cluster has no folder for the tenant.
    pub(crate) fn volume(&self, cluster: &str) -> Result<PathBuf> {
        let tenant = fs::read_dir(self.path(cluster).join("tenants"))?.next().with_context(|| format!("{cluster} has no tenant"))??;
        Ok(tenant.path().join("volumes/data"))
    }

    /// Replaces the file `noise` in the source's volume with data that cannot be compressed, and returns the data.
    pub(crate) fn write_noise(&self, bytes: usize) -> Result<Vec<u8>> {
        let mut noise = vec![0; bytes];
        fs::File::open("/dev/urandom")?.read_exact(&mut noise)?;
        fs::write(self.path("noise"), &noise)?;
        fs::rename(self.path("noise"), self.volume(SOURCE)?.join("noise"))?;
        Ok(noise)
    }

    /// One line for each write that the tenant has acknowledged: process id, number and volume.
    pub(crate) fn acknowledged(&self) -> Vec<String> {
        let text = fs::read_to_string(self.path("acknowledged")).unwrap_or_default();
        text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(str::to_owned).collect()
    }

    /// Waits until the tenant writes in a cluster and the agent has recorded the tenant's process. Fails if two instances of the tenant have ever run
    /// at the same time.
    pub(crate) async fn runs_in(&self, cluster: &str) -> Result<Pid> {
        let before = self.acknowledged().len();
        let writer = until(&format!("the tenant writes in {cluster}"), async || {
            let (volume, last) = (self.volume(cluster)?, self.acknowledged().split_off(before).pop().context("no new write")?);
            ensure!(last.ends_with(&*volume.to_string_lossy()), "the last write is {last}");
            let pid = last.split(' ').next().unwrap_or_default();
            ensure!(fs::read_to_string(volume.join("../../tenant.json"))?.contains(&format!("\"pid\": {pid},")), "{pid} is not recorded");
            Pid::from_raw(pid.parse()?).context("the process id is 0")
        })
        .await?;
        ensure!(!self.path("twice").exists(), "the tenant ran twice at the same time");
        Ok(writer)
    }

    pub(crate) fn has_writes(&self, cluster: &str, writes: &[String]) -> Result<()> {
        let log = fs::read_to_string(self.volume(cluster)?.join("log"))?;
        let log: BTreeSet<_> = log.lines().collect();
        let missing: Vec<_> = writes.iter().filter(|write| !log.contains(write.as_str())).collect();
        ensure!(!writes.is_empty() && missing.is_empty(), "{cluster} lacks these of {} writes: {missing:?}", writes.len());
        Ok(())
    }

    /// Waits until the tenant runs in a cluster, and checks that no acknowledged write is missing there.
    pub(crate) async fn is_intact_in(&self, cluster: &str) -> Result<()> {
        self.runs_in(cluster).await?;
        self.has_writes(cluster, &self.acknowledged())
    }

    /// Waits for the end of the migration. The tenant must be intact in `cluster`, and gone from `other`.
    pub(crate) async fn ends_in(&self, cluster: &str, other: &str) -> Result<()> {
        until("the migration has ended", async || {
            let migration = self.migration().await?;
            ensure!(migration.is_none(), "{migration:?}");
            Ok(())
        })
        .await?;
        ensure!(self.volume(other).is_err(), "{other} still has the tenant");
        self.is_intact_in(cluster).await
    }
}
