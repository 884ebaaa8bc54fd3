//! Faults around the hold of a tenant's requests: its gate ends, its stop misses the deadline, and its agent and the leader are killed.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::DeleteParams;
use kube::{Api, ResourceExt};
use roadstead_class::{GATE, GATE_LABEL};
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use roadstead_tests::testbed::Entry;
use roadstead_tests::{cli, http};

use super::site::Site;
use super::writes::Writes;
use super::{document, shown, status};

const TENANT: &str = "slow";

/// Moves a tenant from `red`, whose agent has two replicas and whose entry is `entry`, to `blue`, and purges it.
pub(super) async fn outlast_faults(group: &mut Group, red: &mut Site, entry: &Entry, blue: &Site) -> Result<()> {
    // A volume of the test bed is used once.
    for (site, volume) in [(&*red, "slow"), (blue, "slow-aborted"), (blue, "slow")] {
        site.cluster.add_volume(volume, 64).await?;
    }
    cli::run(group, 1, &["cordon", blue.name])?;
    cli::run(group, 1, &["apply", "-f", &document("holds.yaml"), "--wait", "--timeout", "300s"])?;
    cli::run(group, 1, &["uncordon", blue.name])?;
    let send = async |method: &str, body: &str| http::send_for("slow.example", (entry.address(), 80).into(), method, "/", body).await;
    let (writes, write) = (Writes::default(), async |line: &str| send("POST", line).await);

    cli::run(group, 1, &["move", TENANT, "--to", blue.name, "--hold", "--deadline", "2s"])?;
    serve_without_gate(red, async || send("GET", "").await).await?;
    writes.during(write, miss_deadline(group, red)).await.context("in an abort")?;
    writes.during(write, move_with_kills(group, red, blue)).await.context("in a move with kills")?;
    writes.check(&send("GET", "").await?)?;
    cli::run(group, 1, &["delete", "tenant", TENANT, "--purge", "--wait", "--timeout", "300s"]).map(drop)
}

async fn until_gated(site: &Site, is_gated: bool) -> Result<()> {
    let services: Api<Service> = Api::namespaced(site.client.clone(), &site.namespace_of(TENANT).await?);
    until(&format!("the Service leads to the gate: {is_gated}"), || async {
        let selector = services.get("web").await?.spec.and_then(|spec| spec.selector).unwrap_or_default();
        ensure!(selector.contains_key(GATE_LABEL) == is_gated, "{selector:?}");
        Ok(())
    })
    .await
}

/// Ends a gate that is in the path, while no other gate can start. The tenant must answer again, and later through a new gate.
async fn serve_without_gate(site: &Site, read: impl AsyncFn() -> Result<String>) -> Result<()> {
    until_gated(site, true).await?;
    site.cluster.let_pods_start(false).await?;
    let gate = site.pods_of(TENANT).await?.into_iter().find(|pod| pod.name_any().starts_with(GATE)).context("no gate runs")?;
    let pods: Api<Pod> = Api::namespaced(site.client.clone(), &site.namespace_of(TENANT).await?);
    pods.delete(&gate.name_any(), &DeleteParams::default().grace_period(0)).await?;
    until_gated(site, false).await?;
    until("the tenant answers without its gate", || read()).await?;
    site.cluster.let_pods_start(true).await?;
    until_gated(site, true).await?;
    until("the tenant answers", || read()).await.map(drop)
}

async fn miss_deadline(group: &Group, site: &Site) -> Result<()> {
    cli::run(group, 1, &["migration", "switch", TENANT])?;
    until("the move is aborted, and has ended", || async {
        let (events, status) = (cli::run(group, 1, &["events", TENANT])?, status(group, TENANT)?);
        ensure!(events.contains("its stop has reached the deadline of 2s") && events.contains("move-ended"), "{events}");
        ensure!(status["cluster"] == site.name && status["phase"] == "Running", "{status}");
        Ok(())
    })
    .await
}

async fn move_with_kills(group: &mut Group, source: &mut Site, target: &Site) -> Result<()> {
    cli::run(group, 1, &["move", TENANT, "--to", target.name, "--max-stop", "1h"])?;
    until("the tenant is being stopped", || async {
        let mut own = source.pods_of(TENANT).await?.into_iter().filter(|pod| pod.labels().contains_key("app"));
        ensure!(own.all(|pod| pod.metadata.deletion_timestamp.is_some()), "its pod runs");
        Ok(())
    })
    .await?;
    let killed = source.kill_active().await?;
    group.kill(1)?;
    group.start_replica(1)?;
    group.wait_until_it_answers(1).await?;
    // Under its old name, the agent need not wait for its lease to expire.
    source.start_agent(group, killed)?;
    until("the tenant runs in the target", || async {
        let migration = shown(group, "migration", TENANT)?["status"].take();
        ensure!(migration["stage"] == "Soak" && migration["gateProblem"].is_null(), "{migration}");
        Ok(())
    })
    .await?;
    until_gated(target, false).await
}
