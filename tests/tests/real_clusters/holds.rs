//! Faults around the hold of a tenant's requests and of its open port: its gate ends, its stop misses the deadline, and its agent and the leader
//! are killed. The source's node is full, and the clients keep the source's address beyond the soak time. Another tenant is
//! updated while it has a gate.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod, Secret, Service};
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, ResourceExt};
use roadstead_class::{GATE, GATE_LABEL, PULL_SECRET, pod_size};
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use roadstead_tests::testbed::Entry;
use roadstead_tests::{cli, http};
use serde_json::json;

use super::site::Site;
use super::websocket::WebSocket;
use super::writes::Writes;
use super::{change_spec, document, status};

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
    let address = (entry.address(), 80).into();
    let send = async |method: &str, body: &str| http::send_for("slow.example", address, method, "/", body).await;
    let port = red.cluster.node_port(&red.namespace_of(TENANT).await?, "direct", 81).await?;
    let write = async |line: &str| tokio::try_join!(send("POST", line), http::send(port, "POST", "/", line)).map(|both| both.0);
    let writes = Writes::default();

    fill_node(red).await?;
    cli::run(group, 1, &["move", TENANT, "--to", blue.name, "--hold", "--deadline", "2s"])?;
    serve_without_gate(red, async || send("GET", "").await).await?;
    writes.during(write, miss_deadline(group, red)).await.context("in an abort")?;
    red.cluster.kubectl(&["delete", "pod", "filler"])?;

    writes.during(write, move_with_kills(group, red, address, blue)).await.context("in a move with kills")?;
    drop(WebSocket::open("slow.example", address).await.context("through both entries")?);
    writes.during(write, until_only_forwarded(group, red)).await.context("after the soak time")?;
    writes.check(&send("GET", "").await?)?;
    writes.check(&http::get(port, "/").await?).context("at the open port")?;

    update_behind_gate(group, red, entry, blue).await.context("in an update")?;
    until("the forwarding has ended", || async {
        let (left, status) = (red.namespaces_of(TENANT).await?, status(group, TENANT)?);
        ensure!(left.is_empty() && status["oldCopies"].as_array().is_none_or(Vec::is_empty), "{left:?} exists: {status}");
        Ok(())
    })
    .await?;
    cli::run(group, 1, &["delete", "tenant", TENANT, "plain", "--purge", "--wait", "--timeout", "300s"]).map(drop)
}

/// Starts a pod that requests all CPU that is left.
async fn fill_node(site: &Site) -> Result<()> {
    let node = Api::<Node>::all(site.client.clone()).get(site.name).await?;
    let all = json!({"containers": [{"resources": {"requests": {"cpu": json!(node.status)["allocatable"]["cpu"]}}}]});
    let cpu = |pod: &serde_json::Value| pod_size(pod, &mut |_| {}).cpu.0;
    let running = ListParams::default().fields("status.phase!=Succeeded,status.phase!=Failed");
    let used: u64 = Api::<Pod>::all(site.client.clone()).list(&running).await?.iter().map(|pod| cpu(&json!(pod.spec))).sum();
    let resources = json!({"requests": {"cpu": format!("{}m", cpu(&all) - used)}});
    let container = json!({"name": "filler", "image": "testbed.local/pause:1", "resources": resources});
    let filler = serde_json::from_value(json!({"metadata": {"name": "filler"}, "spec": {"containers": [container]}}))?;
    Api::<Pod>::namespaced(site.client.clone(), "default").create(&PostParams::default(), &filler).await?;
    site.cluster.kubectl(&["wait", "--for=condition=Ready", "--timeout=300s", "pod/filler"]).map(drop)
}

async fn until_gated(site: &Site, tenant: &str, is_gated: bool) -> Result<()> {
    until(&format!("the Service of {tenant} leads to the gate: {is_gated}"), || async {
        let services: Api<Service> = Api::namespaced(site.client.clone(), &site.namespace_of(tenant).await?);
        let selector = services.get("web").await?.spec.and_then(|spec| spec.selector).unwrap_or_default();
        ensure!(selector.contains_key(GATE_LABEL) == is_gated, "{selector:?}");
        Ok(())
    })
    .await
}

/// Ends a gate that is in the path, while no other gate can start. The tenant must answer again, and later through a new gate.
async fn serve_without_gate(site: &Site, read: impl AsyncFn() -> Result<String>) -> Result<()> {
    until_gated(site, TENANT, true).await?;
    site.cluster.let_pods_start(false).await?;
    let gate = site.pods_of(TENANT).await?.into_iter().find(|pod| pod.name_any().starts_with(GATE)).context("no gate runs")?;
    let pods: Api<Pod> = Api::namespaced(site.client.clone(), &site.namespace_of(TENANT).await?);
    ensure!(json!(gate.spec)["imagePullSecrets"][0]["name"] == PULL_SECRET, "the gate has no pull secret");
    Api::<Secret>::namespaced(site.client.clone(), &site.namespace_of(TENANT).await?).get(PULL_SECRET).await?;
    pods.delete(&gate.name_any(), &DeleteParams::default().grace_period(0)).await?;
    until_gated(site, TENANT, false).await?;
    until("the tenant answers without its gate", || read()).await?;
    site.cluster.let_pods_start(true).await?;
    until_gated(site, TENANT, true).await?;
    until("the tenant answers", || read()).await.map(drop)
}

/// Lets a move miss its deadline, and replaces the agent before the tenant has started again.
async fn miss_deadline(group: &Group, site: &mut Site) -> Result<()> {
    cli::run(group, 1, &["migration", "switch", TENANT])?;
    until("the move is aborted", || async {
        let events = cli::run(group, 1, &["events", TENANT])?;
        ensure!(events.contains("its stop has reached the deadline of 2s"), "{events}");
        Ok(())
    })
    .await?;
    let killed = site.kill_active().await?;
    site.start_agent(group, killed)?;
    until("the migration has ended", || async {
        let (events, status) = (cli::run(group, 1, &["events", TENANT])?, status(group, TENANT)?);
        ensure!(events.contains("move-ended"), "{events}");
        ensure!(status["cluster"] == site.name && status["phase"] == "Running", "{status}");
        Ok(())
    })
    .await
}

async fn move_with_kills(group: &mut Group, source: &mut Site, entry: SocketAddr, target: &Site) -> Result<()> {
    until_gated(source, TENANT, false).await?;
    cli::run(group, 1, &["move", TENANT, "--to", target.name, "--hold", "--soak", "20s"])?;
    until_gated(source, TENANT, true).await?;
    until("the entry leads to the gate", || async {
        let answer = http::send_for("slow.example", entry, "GET", "/.well-known/roadstead-gate", "").await?;
        ensure!(!answer.starts_with("started"), "the tenant answers");
        Ok(())
    })
    .await?;
    let closed = tokio::spawn(WebSocket::open("slow.example", entry).await?.closed());
    cli::run(group, 1, &["migration", "switch", TENANT])?;
    until("the tenant is being stopped", || async {
        let mut own = source.pods_of(TENANT).await?.into_iter().filter(|pod| pod.labels().contains_key("app"));
        ensure!(own.all(|pod| pod.metadata.deletion_timestamp.is_some()), "its pod runs");
        Ok(())
    })
    .await?;
    let killed = source.kill_active().await?;
    ensure!(closed.await?? == 1012, "the WebSocket was closed with another status");
    group.kill(1)?;
    group.start_replica(1)?;
    group.wait_until_it_answers(1).await?;
    // Under its old name, the agent need not wait for its lease to expire.
    source.start_agent(group, killed)?;
    until("the tenant runs in the target", || async {
        let status = status(group, TENANT)?;
        ensure!(status["cluster"] == target.name && status["phase"] == "Running", "{status}");
        Ok(())
    })
    .await?;
    until_gated(target, TENANT, false).await
}

async fn until_only_forwarded(group: &Group, source: &Site) -> Result<()> {
    until("the migration has ended, and its source still forwards", || async {
        let (routes, migrations) = (cli::run(group, 1, &["get", "routes", "slow.example"])?, cli::run(group, 1, &["get", "migrations"])?);
        ensure!(routes.trim_end().ends_with(source.name) && !migrations.contains(TENANT), "{routes}{migrations}");
        Ok(())
    })
    .await?;
    let claims = Api::<PersistentVolumeClaim>::namespaced(source.client.clone(), &source.namespace_of(TENANT).await?);
    ensure!(claims.list(&ListParams::default()).await?.items.is_empty(), "the source has kept a volume");
    Ok(())
}

/// Changes the port of a tenant whose gate is in the path. The new pod never becomes ready, so the old pod must go on serving.
async fn update_behind_gate(group: &Group, site: &Site, entry: &Entry, target: &Site) -> Result<()> {
    let write = async |line: &str| http::send_for("plain.example", (entry.address(), 80).into(), "POST", "/", line).await;
    cli::run(group, 1, &["move", "plain", "--to", target.name, "--hold"])?;
    let update = async {
        until_gated(site, "plain", true).await?;
        change_spec(group, "plain", "values", json!({"port": 8081}))?;
        until_gated(site, "plain", false).await?;
        until("the new pod runs", || async {
            let is_running = |pod: &Pod| pod.labels().contains_key("app") && json!(pod.status)["phase"] == "Running";
            ensure!(site.pods_of("plain").await?.iter().filter(|pod| is_running(pod)).count() == 2, "it does not");
            Ok(())
        })
        .await
    };
    Writes::default().during(write, update).await
}
