//! Tenants move between two whole clusters whose volumes come from a CSI driver. The cluster `red` has two nodes, and `blue` has one.
//! Both drivers serve one storage, but the placement service learns this only for the last part.
//!
//! Modules in reading order: `stages` (follows a migration), `runs` (when pods ran), `database` (a client), `nomad` (a tenant with PostgreSQL),
//! `herd` (a tenant with all other kinds of volumes), `kills` (in every stage), `flock` (tenants that hand their disks over).

mod stages;
mod runs;
mod database;
mod nomad;
mod herd;
mod kills;
mod flock;

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use roadstead_agent::kube::copies::manifests::{HOLDER, MOVER_NAMESPACE};
use roadstead_tests::cli;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::joined::IMAGE;
use roadstead_tests::process::{Process, free_address, until};
use roadstead_tests::testbed::{CSI_DRIVER, CSI_STORAGE_CLASS, CsiDriver};

use super::{document, parts::Parts, site::Site, until_phase, until_state};

/// The name of the only replica of each agent.
const AGENT_REPLICA: &str = "alone";
/// How many tenants of `flock` fit on a node. The driver attaches 25 volumes to a node, and the other tenants need some of them.
const FLOCK_PER_NODE: usize = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenants_move_with_all_their_data_and_run_in_one_cluster_at_a_time() -> Result<()> {
    let mut group = Group::issuing(None).await?;
    cli::run(&group, 1, &["apply", "-f", &document("moving/fleet.yaml")])?;
    let (disks, nodes) = (group.folder().join("disks"), flock::count()?.div_ceil(FLOCK_PER_NODE));
    let (red, blue) = tokio::try_join!(start_site("red", nodes.max(2)), start_site("blue", nodes))?;
    // An import blocks this task. No request may be under way then, or its API server closes the connection.
    for site in [&red, &blue] {
        site.cluster.import_program(IMAGE, &binary()?)?;
        site.cluster.import_postgres()?;
    }
    let (mut red, mut blue) = tokio::try_join!(Cloud::start(red, &disks, 96 << 20), Cloud::start(blue, &disks, 64 << 20))?;
    blue.site.cluster.kubectl(&["create", "-f", &document("moving/keys.yaml")])?;
    blue.site.cluster.kubectl(&["wait", "--for=condition=Established", "--timeout=300s", "crd/keys.vault.example"])?;
    let mut relay = Relay::start(&group, SocketAddr::new(red.site.cluster.plane().address().ip(), free_address()?.port()))?;
    for Cloud { site, .. } in [&mut red, &mut blue] {
        // `join` must find the kubelets' folder by itself.
        let admin = format!("--kubeconfig={}", site.cluster.plane().kubeconfig().display());
        let (storage, relay) = (format!("--storage=fast={CSI_STORAGE_CLASS}"), format!("--copy-relay={}", relay.address));
        let flags = [admin.as_str(), &storage, &relay, "--shared-storage", CSI_DRIVER, "--image", IMAGE];
        site.join_with(&group, &[&["join", site.name, "--from-service", "--apply"][..], &flags].concat()).await?;
        site.start_agent(&group, AGENT_REPLICA)?;
        until_state(&group, site.name, "Active").await?;
    }
    let moves = async {
        cli::run(&group, 1, &["cordon", "red"])?;
        cli::run(&group, 1, &["apply", "-f", &document("moving/tenants.yaml")])?;
        tokio::try_join!(until_phase(&group, "nomad", "Running"), until_phase(&group, "herd", "Running"))?;
        cli::run(&group, 1, &["uncordon", "red"])?;
        let parts = Parts::default();
        if std::env::var_os(flock::COUNT_VARIABLE).is_none() {
            let nomad = parts.run("nomad", Box::pin(nomad::move_three_times(&group, &blue, &red, &mut relay)));
            tokio::join!(nomad, parts.run("herd", Box::pin(herd::move_and_return(&group, &blue, &red))));
        }
        parts.run("flock", Box::pin(flock::drain_without_copying(&mut group, &mut blue, &mut red))).await;
        parts.run("rights", async { red.site.nothing_was_refused().and(blue.site.nothing_was_refused()) }).await;
        parts.finish()
    };
    moves.await.map_err(|error| anyhow::anyhow!("{error:#}\n{}{}", red.site.agent_logs(), blue.site.agent_logs()))
}

async fn start_site(name: &'static str, nodes: usize) -> Result<Site> {
    let mut site = Site::start(name, 0).await?;
    for number in 2..=nodes {
        site.cluster.add_node(&format!("{name}-{number}")).await?;
    }
    Ok(site)
}

/// A relay that the pods of both clusters reach.
struct Relay {
    address: SocketAddr,
    process: Process,
}

impl Relay {
    fn start(group: &Group, address: SocketAddr) -> Result<Self> {
        let mut command = std::process::Command::new(binary()?);
        command.args(["relay", "--listen", &address.to_string()]);
        Ok(Self { address, process: Process::start("relay", &mut command, &group.folder().join("relay.log"))? })
    }
}

/// A cluster with the CSI driver.
struct Cloud {
    disks: CsiDriver,
    site: Site,
}

impl Cloud {
    async fn start(site: Site, storage: &Path, minimum_bytes: u64) -> Result<Self> {
        let disks = CsiDriver::start(&site.cluster, storage, minimum_bytes).await?;
        Ok(Self { disks, site })
    }

    async fn claim(&self, tenant: &str, name: &str) -> Result<PersistentVolumeClaim> {
        Ok(Api::namespaced(self.site.client.clone(), &self.site.namespace_of(tenant).await?).get(name).await?)
    }

    /// The name of a claim's PersistentVolume.
    async fn volume(&self, tenant: &str, claim: &str) -> Result<String> {
        self.claim(tenant, claim).await?.spec.and_then(|spec| spec.volume_name).context("the claim is not bound")
    }

    async fn holders(&self, tenant: &str) -> Result<Vec<Pod>> {
        Ok(self.site.pods_of(tenant).await?.into_iter().filter(|pod| pod.name_any().starts_with(HOLDER)).collect())
    }

    /// The tenant's pods in the namespace of movers.
    async fn movers(&self, tenant: &str) -> Result<Vec<Pod>> {
        let namespace = self.site.namespace_of(tenant).await?;
        let own = ListParams::default().labels(&format!("roadstead.dev/moves={}", namespace.rsplit('-').next().unwrap_or_default()));
        Ok(Api::namespaced(self.site.client.clone(), MOVER_NAMESPACE).list(&own).await?.items)
    }

    /// Waits until the pods of the copy are gone, and the tenant has this number of pods.
    async fn until_only_own_pods(&self, tenant: &str, count: usize) -> Result<()> {
        until("only the tenant's own pods are left", || async {
            ensure!(self.movers(tenant).await?.is_empty() && self.holders(tenant).await?.is_empty(), "pods of the copy are left");
            self.site.ready_pods(tenant, count).await.map(drop)
        })
        .await
    }
}
