//! Local clusters for `dev`. Each cluster is a folder with a real agent, which connects to the replicas with an agent's certificate.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use roadstead_agent::engine::Settings;
use roadstead_agent::local::{Gates, LocalInterpreter};
use roadstead_agent::session::Session;
use roadstead_api::v1;
use roadstead_class::Site;
use roadstead_client::Client;
use roadstead_client::endpoints::endpoints;
use roadstead_controllers::spill::round::list_orders;
use roadstead_documents::change::model_uid;
use roadstead_wire::inventory::capacity_unchecked;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::Trial;
use super::agents::{Capacities, default_capacity};
use crate::apply::put::uid_of;
use crate::failure::Failure;
use crate::pki::{Role, Subject};

/// The folder of all clusters, in the folder of a [`Trial`].
const CLUSTERS_FOLDER: &str = "clusters";

/// Agents and folders of the local clusters.
#[derive(Default)]
pub struct LocalClusters {
    clusters: BTreeMap<String, LocalCluster>,
    /// Clusters whose agents are not started.
    down: BTreeSet<String>,
    gates: Gates,
}

/// A cluster whose agent runs.
struct LocalCluster {
    local: LocalInterpreter,
    stop: CancellationToken,
    agent: JoinHandle<()>,
}

impl LocalClusters {
    /// A fleet that never starts the clusters in `down`. `trial_folder` is the folder of the [`Trial`].
    ///
    /// # Errors
    /// A cluster in `down` has never run in this folder.
    pub fn without(trial_folder: &Path, down: &[String]) -> Result<Self, Failure> {
        let folder = trial_folder.join(CLUSTERS_FOLDER);
        let entries = std::fs::read_dir(&folder).into_iter().flatten().flatten();
        let known: BTreeSet<String> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        if let Some(unknown) = down.iter().find(|name| !known.contains(*name)) {
            let hint = format!("start once without --down; {} then has a folder for each cluster", folder.display());
            return Err(Failure::usage(format!("cluster {unknown:?} has never run in {}", trial_folder.display())).hint(hint));
        }
        Ok(Self { down: down.iter().cloned().collect(), ..Self::default() })
    }

    /// The gates of the tenants of all clusters.
    #[must_use]
    pub fn gates(&self) -> Gates {
        self.gates.clone()
    }

    /// Stops the workloads that a killed `dev` has left running in the clusters that are down.
    ///
    /// # Errors
    /// The folder of such a cluster cannot be read.
    pub fn stop_leftovers(&self, trial: &Trial) -> Result<(), Failure> {
        for name in &self.down {
            LocalInterpreter::open(&folder_of(trial, name), &model_uid(name), capacity_unchecked(&default_capacity()))
                .map_err(|error| Failure::failed(format!("cannot stop the tenants of cluster {name}: {error}")))?
                .stop_all();
        }
        Ok(())
    }

    /// Starts an agent for each cluster that has no agent yet. Leaves out rented clusters, which exist only when the model cloud has
    /// created them.
    ///
    /// # Errors
    /// A certificate or a folder cannot be written, or the clusters cannot be listed.
    pub async fn follow(&mut self, trial: &mut Trial, client: &Client, facts: &Capacities) -> Result<(), Failure> {
        let mut new = client.clusters(true).await?;
        new.retain(|cluster| !self.clusters.contains_key(&cluster.name) && !self.down.contains(&cluster.name));
        if new.is_empty() {
            return Ok(());
        }
        let orders = list_orders(client).await?.orders;
        for cluster in new.iter().filter(|cluster| orders.iter().all(|order| order.name != cluster.name)) {
            let capacity = facts.get(&cluster.name).cloned().unwrap_or_else(default_capacity);
            self.start(trial, &cluster.name, &uid_of(cluster), &capacity)?;
        }
        Ok(())
    }

    /// Starts the agent of a cluster of the model cloud, or changes the cluster's capacity.
    ///
    /// # Errors
    /// A certificate or a folder cannot be written.
    pub fn run_rented(&mut self, trial: &mut Trial, name: &str, capacity: &v1::Capacity) -> Result<(), Failure> {
        if self.down.contains(name) {
            return Ok(());
        }
        let Some(cluster) = self.clusters.get(name) else { return self.start(trial, name, &model_uid(name), capacity) };
        cluster.local.set_capacity(capacity_unchecked(capacity));
        Ok(())
    }

    fn start(&mut self, trial: &mut Trial, name: &str, uid: &str, capacity: &v1::Capacity) -> Result<(), Failure> {
        let folder = folder_of(trial, name);
        let local = LocalInterpreter::open(&folder, uid, capacity_unchecked(capacity))
            .map_err(|error| Failure::failed(format!("cannot open {} as a cluster: {error}", folder.display())))?
            .with_gates(self.gates());
        let context = trial.context(&Subject::new(Role::Agent, name))?;
        let replicas = Arc::new(move || endpoints(&context).map_err(|error| Failure::from(error).to_string()));
        let site = Site { cluster: name.to_owned(), other_storage: Some("folder".to_owned()), ..Site::default() };
        let (settings, session) = (Settings { site, ..Settings::default() }, Session { uid: local.uid(), replicas });
        let (stop, cluster) = (CancellationToken::new(), name.to_owned());
        let running = roadstead_agent::run(local.clone(), settings, session, stop.clone());
        let agent = tokio::spawn(async move {
            if let Err(error) = running.await {
                tracing::error!(cluster, %error, "the agent of a local cluster stopped");
            }
        });
        self.clusters.insert(name.to_owned(), LocalCluster { local, stop, agent });
        Ok(())
    }

    /// Stops a cluster, and deletes its folder.
    ///
    /// # Errors
    /// The folder cannot be deleted.
    pub async fn remove(&mut self, trial: &Trial, name: &str) -> Result<(), Failure> {
        end(self.clusters.remove(name).into_iter().collect(), async {}).await;
        let folder = folder_of(trial, name);
        match roadstead_agent::local::remove_folder(&folder) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(Failure::failed(format!("cannot delete {}: {error}", folder.display())))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Number of running clusters.
    #[must_use]
    pub fn len(&self) -> usize {
        self.clusters.len()
    }

    /// Whether there are no clusters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.clusters.is_empty()
    }

    /// Stops the agents, drains the gates, and stops all workloads. When `dev` starts again, its agents start the workloads again.
    pub async fn end(self) {
        end(self.clusters.into_values().collect(), self.gates.close()).await;
    }
}

async fn end(mut clusters: Vec<LocalCluster>, before_workloads: impl Future<Output = ()>) {
    clusters.iter().for_each(|cluster| cluster.stop.cancel());
    for cluster in &mut clusters {
        // An agent that has panicked has printed the reason.
        let _ = (&mut cluster.agent).await;
    }
    before_workloads.await;
    if let Err(error) = tokio::task::spawn_blocking(move || drop(clusters)).await {
        tracing::error!(%error, "failed to stop all workloads");
    }
}

/// Stops the workloads, also if the command was interrupted.
impl Drop for LocalCluster {
    fn drop(&mut self) {
        self.stop.cancel();
        self.agent.abort();
        self.local.stop_all();
    }
}

fn folder_of(trial: &Trial, cluster: &str) -> PathBuf {
    trial.folder.join(CLUSTERS_FOLDER).join(cluster)
}
