//! A test with two whole clusters, which have real nodes, pods and volumes. They run tenants of the classes in `examples/` from the
//! placement to the purge. Meanwhile, agents are killed, an API server restarts, and objects are edited by hand. The agents have the
//! permissions and the admission policy that `roadstead join` creates.

mod parts;
pub(crate) mod site;
mod notes;
mod moving;
pub(crate) mod writes;
pub(crate) mod websocket;
mod traffic;
mod holds;
mod ports;
mod wordpress;
mod upgrade;
mod certificates;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service};
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use parts::Parts;
use roadstead_tests::cli;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::process::{Process, free_address, until};
use serde_json::{Value, json};
use site::Site;

/// The namespace of the secrets that classes copy.
const TEMPLATES: &str = "roadstead-templates";

pub(crate) fn document(name: &str) -> String {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/real_clusters").join(name).display().to_string()
}

/// The classes in `examples/`. The testbed has images with the same names, whose program only writes a log.
fn classes() -> String {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../examples/classes.yaml").display().to_string()
}

fn shown(group: &Group, kind: &str, name: &str) -> Result<Value> {
    serde_json::from_str(&cli::run(group, 1, &["get", kind, name, "-o", "json"])?).context("the output is not JSON")
}

pub(crate) fn status(group: &Group, tenant: &str) -> Result<Value> {
    Ok(shown(group, "tenant", tenant)?["status"].take())
}

async fn until_phase(group: &Group, name: &str, phase: &str) -> Result<()> {
    until(&format!("{name} is {phase}"), || async {
        let status = status(group, name)?;
        ensure!(status["phase"] == phase, "{status}");
        Ok(())
    })
    .await
}

async fn until_state(group: &Group, cluster: &str, state: &str) -> Result<Value> {
    until(&format!("{cluster} is {state}"), || async {
        let status = shown(group, "cluster", cluster)?["status"].take();
        ensure!(status["state"] == state, "{status}");
        Ok(status)
    })
    .await
}

/// Applies a tenant's document with another desired state.
fn desire(group: &Group, name: &str, desired: &str) -> Result<()> {
    change_spec(group, name, "desired", json!(desired))
}

/// Applies a tenant's document with another value in one field.
fn change_spec(group: &Group, name: &str, field: &str, value: Value) -> Result<()> {
    let mut document = shown(group, "tenant", name)?;
    document["spec"][field] = value;
    document["metadata"].as_object_mut().context("the document has no metadata")?.remove("revision");
    let file = group.folder().join("desired.json");
    std::fs::write(&file, document.to_string())?;
    cli::run(group, 1, &["apply", "-f", &file.display().to_string()]).map(drop)
}

pub(crate) async fn until_reported(group: &Group, cluster: &str) -> Result<()> {
    until(&format!("the agent of {cluster} has reported its capacity"), || async {
        let status = shown(group, "cluster", cluster)?["status"].take();
        ensure!(status["info"]["readyNodes"] == 1 && !status["capacity"]["allocatable"]["cpu"].is_null(), "{status}");
        ensure!(status["info"]["version"].as_str().is_some_and(|version| version.starts_with("v1.")), "{status}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenants_run_in_the_chosen_clusters_from_placement_to_purge() -> Result<()> {
    let mut group = Group::issuing(None).await?;
    let (mut red, mut blue) = tokio::try_join!(Site::start("red", 3), Site::start("blue", 2))?;
    cli::run(&group, 1, &["apply", "-f", &document("fleet.yaml"), "-f", &classes()])?;
    notes::declare(&group)?;
    let (_relay, address) = start_relay(&group, &red)?;
    let entries = traffic::Entries::start(&group, &red, &blue).await?;
    if only_part().as_deref() == Some("certificates") {
        return certificates::issue_and_keep(&group, &mut red, &mut blue, &entries, &address).await;
    }
    red.join(&group, &address, &[entries.red.join_flag(), "--pull-secret=registry"]).await?;
    red.cluster.kubectl(&[
        "-n",
        "roadstead-system",
        "create",
        "secret",
        "docker-registry",
        "registry",
        "--docker-username=a",
        "--docker-password=b",
    ])?;
    blue.join(&group, &address, &[entries.blue.join_flag()]).await?;
    red.start_agent(&group, "one")?;
    red.start_agent(&group, "two")?;
    blue.start_agent_of(&upgrade::program_before()?, &group, "alone")?;
    // The cause comes first, because summaries show only the first lines.
    live(&mut group, &mut red, &mut blue, entries).await.map_err(|error| anyhow!("{error:#}\n{}{}", red.agent_logs(), blue.agent_logs()))
}

/// The only part of the test that should run, if the caller has chosen one.
fn only_part() -> Option<String> {
    std::env::var("REAL_CLUSTERS_ONLY").ok()
}

/// Starts a relay that the pods of both clusters reach.
pub(crate) fn start_relay(group: &Group, red: &Site) -> Result<(Process, String)> {
    let address = SocketAddr::new(red.cluster.plane().address().ip(), free_address()?.port()).to_string();
    let mut command = std::process::Command::new(binary()?);
    command.args(["relay", "--listen", &address]);
    Ok((Process::start("relay", &mut command, &group.folder().join("relay.log"))?, address))
}

async fn live(group: &mut Group, red: &mut Site, blue: &mut Site, entries: traffic::Entries) -> Result<()> {
    until_reported(group, "red").await?;
    until_reported(group, "blue").await?;
    for site in [&*red, &*blue] {
        site.cluster.kubectl(&["create", "namespace", TEMPLATES])?;
    }
    let (only, parts) = (only_part(), Parts::default());
    // Each of these parts has its own tenants, and leaves the clusters empty. The first one restarts the placement service.
    let holds = only.as_deref().is_none_or(|only| only == "holds");
    if holds && !parts.run("holds", holds::outlast_faults(group, red, &entries.red, blue).boxed_local()).await {
        parts.run("clean-up", async { remove_all_tenants(group) }).await;
    }
    let group = &*group;
    let alone = async |name: &str, part: LocalBoxFuture<'_, Result<()>>| {
        if only.as_deref().is_none_or(|only| only == name) && !parts.run(name, part).await {
            parts.run("clean-up", async { remove_all_tenants(group) }).await;
        }
    };
    alone("wordpress", wordpress::serve_a_blog(group, red, &entries.red, blue).boxed_local()).await;
    alone("traffic", entries.traffic_follows(group, red, blue).boxed_local()).await;
    alone("upgrade", upgrade::drain_upgrade_and_fill(group, red, blue).boxed_local()).await;
    // Idle entries use processor time.
    drop(entries);
    alone("ports", ports::keep_sessions(group, red, blue).boxed_local()).await;
    alone("notes", notes::keep_every_note(group, red, blue).boxed_local()).await;
    if only.is_none() && parts.run("placement", place(group, red, blue)).await {
        parts.run("killed agents", kill_agents(group, red, blue)).await;
        parts.run("manual edits", edit_by_hand(group, red)).await;
        parts.run("hibernation", hibernate(group, red)).await;
        parts.run("undeletion", delete_and_undelete(group, red)).await;
        parts.run("purge", purge_two(group, red, blue)).await;
    }
    parts.run("rights", async { red.nothing_was_refused().and(blue.nothing_was_refused()) }).await;
    parts.finish()
}

/// Removes what a failed part has left, so that the next part finds two empty clusters that take tenants.
fn remove_all_tenants(group: &Group) -> Result<()> {
    for cluster in ["red", "blue"] {
        cli::run(group, 1, &["uncordon", cluster])?;
    }
    for tenant in cli::run(group, 1, &["get", "tenants", "-o", "name"])?.lines() {
        cli::run(group, 1, &["delete", "tenant", tenant.trim_start_matches("tenant/"), "--purge", "--wait", "--timeout", "300s"])?;
    }
    Ok(())
}

/// Places tenants, and checks that they run in the expected clusters.
async fn place(group: &Group, red: &Site, blue: &Site) -> Result<()> {
    cli::run(group, 1, &["apply", "-f", &document("tenants.yaml"), "--wait", "--timeout", "300s"])?;
    red.until_pods("acme", 3).await?;
    red.until_pods("rival", 2).await?;
    blue.until_pods("overseas", 3).await?;
    ensure!(
        red.namespaces_of("overseas").await?.is_empty() && blue.namespaces_of("acme").await?.is_empty(),
        "a tenant runs in two clusters"
    );
    for (site, tenant, claim) in [(red, "acme", "data"), (red, "rival", "data"), (blue, "overseas", "state")] {
        let written = site.written_by(tenant, claim).await?;
        ensure!(
            written.starts_with("started\n") && written.matches("started").count() == 1,
            "{tenant} does not have its own volume: {written:?}"
        );
    }
    Ok(())
}

/// Purges a tenant in each cluster. The other tenants keep running.
async fn purge_two(group: &Group, red: &Site, blue: &Site) -> Result<()> {
    purge(group, "acme", red, blue).await?;
    // An ended pod does not prevent the removal of its tenant.
    until("the Job has ended", || async {
        let phases = blue.pods_of("newcomer").await?.into_iter().filter_map(|pod| pod.status?.phase);
        ensure!(phases.collect::<BTreeSet<_>>() == ["Running", "Succeeded"].map(str::to_owned).into(), "a pod of the tenant still runs");
        Ok(())
    })
    .await?;
    purge(group, "newcomer", blue, red).await?;
    red.until_pods("rival", 2).await?;
    blue.until_pods("overseas", 3).await?;
    Ok(())
}

/// Kills the active replica of the agent in `red`, whose other replica must take over. Meanwhile, `blue` is silent for some time, its API
/// server restarts, and it gets tenants that cannot run.
async fn kill_agents(group: &Group, red: &mut Site, blue: &mut Site) -> Result<()> {
    let namespace = red.namespace_of("acme").await?;
    let deployments: Api<Deployment> = Api::namespaced(red.client.clone(), &namespace);
    let services: Api<Service> = Api::namespaced(red.client.clone(), &namespace);
    let (before, pods) = (deployments.get("web").await?, red.ready_pods("acme", 3).await?);
    let killed = red.kill_active().await?;
    services.delete("web", &DeleteParams::default()).await?;

    silence_moves_nothing(group, blue).await?;
    let elsewhere = blue.namespace_of("overseas").await?;
    blue.restart_api_server(|client| async move {
        let services: Api<Service> = Api::namespaced(client, &elsewhere);
        services.delete("broker", &DeleteParams::default()).await?;
        until("the agent continues", || async { Ok(services.get("broker").await.map(drop)?) }).await
    })
    .await?;
    report_why_tenants_do_not_run(group, red, blue).await?;

    until("the other replica is active", || red.active()).await?;
    until("the Service is created again", || async { Ok(services.get("web").await.map(drop)?) }).await?;
    ensure!(
        deployments.get("web").await?.metadata.generation == before.metadata.generation,
        "the agent has written an unchanged Deployment"
    );
    ensure!(red.ready_pods("acme", 3).await? == pods, "pods restarted while no agent was active");
    until_state(group, "red", "Active").await?;
    red.start_agent(group, killed)
}

/// The fields of a tenant's status that must not change without a request.
fn binding(group: &Group, tenant: &str) -> Result<[Value; 5]> {
    let mut status = status(group, tenant)?;
    Ok(["phase", "cluster", "shard", "epoch", "volumes"].map(|field| status[field].take()))
}

fn set_silent_after(group: &Group, time: &str) -> Result<()> {
    let file = group.folder().join("policy.yaml");
    std::fs::write(
        &file,
        format!("apiVersion: roadstead.dev/v1\nkind: Policy\nmetadata: {{name: default}}\nspec: {{silentAfter: {time}}}\n"),
    )?;
    cli::run(group, 1, &["apply", "-f", &file.display().to_string()]).map(drop)
}

/// Pauses a cluster's agent for longer than `silentAfter`, and then resumes it. No tenant may move.
async fn silence_moves_nothing(group: &Group, blue: &mut Site) -> Result<()> {
    let (bound, pods, namespaces) = (binding(group, "overseas")?, blue.ready_pods("overseas", 3).await?, blue.namespaces().await?);
    ensure!(bound[0] == "Running" && bound[1] == "blue", "{bound:?}");
    blue.silence()?;
    // Lower `silentAfter` only until the cluster is silent. On a busy machine, healthy clusters would otherwise count as silent, too.
    set_silent_after(group, "6s")?;
    let silent = until_state(group, "blue", "Silent").await?;
    set_silent_after(group, "1h")?;
    ensure!(silent["tenants"] == 1 && silent["used"]["cpu"] == "1500m", "the tenants of a silent cluster must count: {silent}");
    cli::run(group, 1, &["apply", "-f", &document("newcomer.yaml")])?;
    let newcomer = status(group, "newcomer")?;
    ensure!(newcomer["phase"] == "Pending" && newcomer["cluster"].is_null(), "{newcomer}");
    ensure!(newcomer["reason"].as_str().is_some_and(|reason| reason.contains("1 silent")), "{newcomer}");
    ensure!(
        binding(group, "overseas")? == bound && blue.ready_pods("overseas", 3).await? == pods,
        "the tenant of a silent cluster has changed"
    );

    blue.end_silence()?;
    until_state(group, "blue", "Active").await?;
    until_phase(group, "newcomer", "Running").await?;
    let mut after = blue.namespaces().await?;
    after.remove(&blue.namespace_of("newcomer").await?);
    ensure!(after == namespaces, "{namespaces:?} became {after:?}");
    ensure!(
        binding(group, "overseas")? == bound && blue.ready_pods("overseas", 3).await? == pods,
        "the tenant has changed after the silence"
    );
    Ok(())
}

/// Checks that a tenant's status contains the reason why the tenant does not run.
async fn report_why_tenants_do_not_run(group: &Group, red: &Site, blue: &Site) -> Result<()> {
    cli::run(group, 1, &["apply", "-f", &document("troubled.yaml")])?;
    let expected = [
        ("unpulled", "image registry.example/none:1 cannot be pulled"),
        ("homeless", "cannot be scheduled: 0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector"),
    ];
    for (name, reason) in expected {
        until(&format!("the reason why {name} does not run is reported"), || async {
            let status = status(group, name)?;
            ensure!(status["phase"] == "Placed" && status["trouble"]["why"].as_str().is_some_and(|why| why.contains(reason)), "{status}");
            Ok(())
        })
        .await?;
        purge(group, name, blue, red).await?;
    }
    Ok(())
}

/// Removes a label, changes a workload and deletes a generated Secret by hand, and checks what the agent repairs or reports.
async fn edit_by_hand(group: &Group, red: &Site) -> Result<()> {
    let namespace = red.namespace_of("acme").await?;
    let deployments: Api<Deployment> = Api::namespaced(red.client.clone(), &namespace);
    let by_hand = PatchParams { field_manager: Some("kubectl-edit".to_owned()), ..PatchParams::default() };
    let edited = json!({"metadata": {"labels": {"roadstead.dev/tenant": null}}, "spec": {"replicas": 1}});
    deployments.patch("web", &by_hand, &Patch::Merge(&edited)).await?;
    until("the workload is repaired", || async {
        let web = deployments.get("web").await?;
        let labelled = web.metadata.labels.unwrap_or_default().contains_key("roadstead.dev/tenant");
        ensure!(labelled && web.spec.and_then(|spec| spec.replicas) == Some(2), "the label or the replicas are not restored");
        // Until Kubernetes has caught up, it may still end a pod because of the edit.
        let status = web.status.unwrap_or_default();
        ensure!(status.observed_generation == web.metadata.generation && status.ready_replicas == Some(2), "{status:?}");
        Ok(())
    })
    .await?;
    let pods = red.until_pods("acme", 3).await?;
    let secrets: Api<Secret> = Api::namespaced(red.client.clone(), &namespace);
    let secret = secrets.get("db").await?;
    secrets.delete("db", &DeleteParams::default()).await?;
    // The agent does not generate the Secret again while the tenant's volume exists. It accepts a Secret that is restored by hand.
    until("the loss is reported", || async {
        let status = status(group, "acme")?;
        let trouble = &status["trouble"];
        let why = trouble["why"].as_str().unwrap_or_default();
        ensure!(trouble["kind"] == "SecretLost" && why.starts_with("secret db, which the agent generated, is gone"), "{status}");
        Ok(())
    })
    .await?;
    ensure!(secrets.get_opt("db").await?.is_none(), "a new Secret was generated");
    ensure!(red.ready_pods("acme", 3).await? == pods, "pods restarted after the loss");
    let again =
        Secret { metadata: kube::api::ObjectMeta { resource_version: None, uid: None, ..secret.metadata.clone() }, ..secret.clone() };
    secrets.create(&PostParams::default(), &again).await?;
    until("the tenant has no trouble", || async {
        let status = status(group, "acme")?;
        ensure!(status["phase"] == "Running" && status["trouble"].is_null(), "{status}");
        Ok(())
    })
    .await?;
    ensure!(secrets.get("db").await?.data == secret.data, "the Secret has other data");
    ensure!(red.ready_pods("acme", 3).await? == pods, "pods restarted after the repair");
    Ok(())
}

/// Returns the log of a stopped tenant. The log must begin with `before` and end with `stopped`.
async fn stopped(red: &Site, tenant: &str, before: &str) -> Result<String> {
    let written = red.written_by(tenant, "data").await?;
    ensure!(written.starts_with(before) && written.ends_with("stopped\n"), "{before:?} became {written:?}");
    Ok(written)
}

/// Waits until a tenant has started again and appends to its earlier log `before`.
async fn until_continued(red: &Site, tenant: &str, before: &str) -> Result<()> {
    until(&format!("{tenant} continues its log"), || async {
        let written = red.written_by(tenant, "data").await?;
        let since = written.strip_prefix(before).with_context(|| format!("{before:?} became {written:?}"))?;
        ensure!(since.starts_with("started\nrow 1\n"), "the tenant has added {since:?}");
        Ok(())
    })
    .await
}

/// Hibernates a tenant and lets it run again. The tenant must have the same volume.
async fn hibernate(group: &Group, red: &Site) -> Result<()> {
    let before = red.written_by("rival", "data").await?;
    desire(group, "rival", "Hibernated")?;
    red.until_pods("rival", 0).await?;
    let written = stopped(red, "rival", &before).await?;
    desire(group, "rival", "Running")?;
    red.until_pods("rival", 2).await?;
    until_phase(group, "rival", "Running").await?;
    until_continued(red, "rival", &written).await
}

/// Deletes and undeletes a tenant. The tenant must run in the same cluster again, with the same data.
async fn delete_and_undelete(group: &Group, red: &Site) -> Result<()> {
    let (namespace, before) = (red.namespace_of("acme").await?, red.written_by("acme", "data").await?);
    let [.., volumes] = binding(group, "acme")?;
    ensure!(volumes["data"].is_string(), "the volume is not reported: {volumes}");
    cli::run(group, 1, &["delete", "tenant", "acme", "--wait", "--timeout", "300s"])?;
    ensure!(red.pods_of("acme").await?.is_empty(), "a deleted tenant has pods");
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(red.client.clone(), &namespace);
    ensure!(claims.get("data").await?.metadata.uid.as_deref() == volumes["data"].as_str(), "the volume was replaced");
    let written = stopped(red, "acme", &before).await?;
    cli::run(group, 1, &["undelete", "acme"])?;
    until_phase(group, "acme", "Running").await?;
    ensure!(red.namespace_of("acme").await? == namespace, "the tenant has another namespace");
    ensure!(claims.get("data").await?.metadata.uid.as_deref() == volumes["data"].as_str(), "the tenant has another volume");
    until_continued(red, "acme", &written).await
}

/// Purges a tenant, and checks that only its own namespace is removed in both clusters.
async fn purge(group: &Group, tenant: &str, from: &Site, other: &Site) -> Result<()> {
    let (mut expected, others) = (from.namespaces().await?, other.namespaces().await?);
    ensure!(expected.remove(&from.namespace_of(tenant).await?).is_some(), "{tenant} has no namespace");
    cli::run(group, 1, &["delete", "tenant", tenant, "--purge", "--wait", "--timeout", "300s"])?;
    let change = |before: &BTreeMap<String, String>, after: &BTreeMap<String, String>| format!("{before:?} became {after:?}");
    let (left, elsewhere) = (from.namespaces().await?, other.namespaces().await?);
    ensure!(left == expected, "{}", change(&expected, &left));
    ensure!(elsewhere == others, "{}", change(&others, &elsewhere));
    Ok(())
}
