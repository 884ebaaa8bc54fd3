//! One tenant waits while one pool after the other fails. Two processes of `roadstead spill` run at the same time, and one of them is killed
//! twice.

use anyhow::{Context, Result, ensure};
use kube::api::DeleteParams;
use roadstead_api::v1::{OrderProgress, OrderStage};
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use serde_json::{Value, json};

use crate::spillover::fleet::{Fleet, pool};
use crate::spillover::management::{Management, condition};
use crate::spillover::writing;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_clusters_are_deleted_and_other_clusters_are_left_alone() -> Result<()> {
    let management = Management::start().await?;
    writing::example_pools_pass_a_dry_run(&management).await?;
    writing::writes_change_only_what_was_seen(&management, false).await?;
    writing::writes_change_only_what_was_seen(&management, true).await?;
    an_expired_version_is_reported_but_still_ordered(&management).await?;
    let fleet = Fleet::new(Group::start(1).await?)?;
    fail_in_every_way(&fleet, &management).await.with_context(|| fleet.log())
}

async fn an_expired_version_is_reported_but_still_ordered(management: &Management) -> Result<()> {
    let fleet = Fleet::new(Group::start(1).await?)?;
    management.add_class_with("dated", "AzureManagedControlPlaneTemplate", &json!({})).await?;
    let (mut spill, mut spec) = (fleet.start_spill(management)?, pool(1));
    spec["cloud"]["template"]["clusterClass"] = json!("dated");
    for (version, has_expired) in [("v1.20.0", true), ("v1.999.0", false), ("v1.21.0", true)] {
        spec["cloud"]["template"]["version"] = json!(version);
        fleet.put_pool("dated", &spec).await?;
        until("the service has the result of the dry run", || async {
            let spend = fleet.run(&["get", "spend"])?;
            ensure!(spend.contains("AKS does not offer") == has_expired, "{spend}{}", fleet.log());
            Ok(())
        })
        .await?;
    }
    fleet.place("acme")?;
    let name = fleet.until_order("dated", OrderProgress::Creating, "").await?.name;
    spill.kill()?;
    Ok(management.clusters().delete(&name, &DeleteParams::default()).await.map(drop)?)
}

fn cluster(name: &str, labels: Value) -> Value {
    let spec = json!({"topology": {"classRef": {"name": "played"}, "version": "v1.34.3"}});
    json!({"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Cluster", "metadata": {"name": name, "labels": labels}, "spec": spec})
}

async fn fail_in_every_way(fleet: &Fleet, management: &Management) -> Result<()> {
    for (name, rank) in [("taken", 1), ("quota", 2), ("slow", 3), ("manual", 4)] {
        fleet.put_pool(name, &pool(rank)).await?;
    }
    management.apply(cluster("taken-1", json!({"roadstead.dev/fleet": "another", "roadstead.dev/pool": "taken"}))).await?;
    let foreign = management.cluster("taken-1").await?;
    let (_steady, mut killed) = (fleet.start_spill(management)?, fleet.start_spill(management)?);
    fleet.place("acme")?;
    fleet.until_logged("cluster/taken-1: failed (nodes: 0, ready: 0): another cluster in the cloud has this name").await?;
    fleet.until_ended("taken-1").await?;

    // Kill the second process before a Cluster is deleted. If it had stalled, it would create the Cluster again by its outdated order.
    let name = fleet.until_order("quota", OrderProgress::Creating, "").await?.name;
    killed.kill()?;
    killed = fleet.start_spill(management)?;
    out_of_quota(fleet, management, &name).await?;
    let name = fleet.until_order("slow", OrderProgress::Creating, "").await?.name;
    killed.kill()?;
    never_ready(fleet, management, &name).await?;
    let deleted = deleted_by_hand_while_unreachable(fleet, management).await?;
    without_an_order(fleet, management).await?;
    ensure!(management.cluster(&deleted).await?.is_none(), "{deleted} was created again");
    ensure!(management.cluster("taken-1").await? == foreign, "the Cluster of another fleet was changed");
    after_a_restore(fleet, management).await
}

/// A restored service waits for the list of all rented clusters. The Cluster `taken-1` may be one of them: after a restore into a new group,
/// every Cluster has the label of another fleet.
async fn after_a_restore(fleet: &Fleet, management: &Management) -> Result<()> {
    let file = fleet.group.folder().join("fleet.backup").display().to_string();
    fleet.run(&["admin", "backup", "-o", &file])?;
    fleet.run(&["admin", "restore", &file, "--i-know"])?;
    fleet.until_logged("cluster/taken-1: the restored service decides nothing").await?;
    let status = fleet.run(&["admin", "status"])?;
    ensure!(status.contains("until `roadstead spill` reports all rented clusters"), "{status}");
    management.clusters().delete("taken-1", &DeleteParams::default()).await?;
    until("the list of rented clusters is confirmed", || async {
        (!fleet.orders().await?.complete_wanted).then_some(()).context("it is not")
    })
    .await
}

async fn out_of_quota(fleet: &Fleet, management: &Management, name: &str) -> Result<()> {
    management.hold(name, true).await?;
    // The Cluster shows no cause. Its name has the word `quota`, which must not count.
    let summary = format!("Machine {name}-m: 0 of 2 completed");
    management.play(name, json!({"conditions": [condition("Available", "False", &summary)]})).await?;
    fleet.until_order("quota", OrderProgress::Creating, &summary).await?;
    management.add_failed_machine(name, "failed to create instance: VcpuLimitExceeded").await?;
    fleet.until_logged("out of quota (nodes: 0, ready: 0): PlayedMachine m: failed to create instance: VcpuLimitExceeded").await?;
    let order = fleet.until_order("quota", OrderProgress::Deleting, "").await?;
    ensure!(order.stage() == OrderStage::Released, "{order:?}");
    management.hold(name, false).await?;
    fleet.until_ended(name).await?;
    ensure!(management.cluster(name).await?.is_none(), "the order has ended, but {name} exists");
    Ok(())
}

async fn never_ready(fleet: &Fleet, management: &Management, name: &str) -> Result<()> {
    let waits = [condition("Available", "False", "waiting for the control plane")];
    management
        .play(name, json!({"phase": "Provisioned", "initialization": {"infrastructureProvisioned": true}, "conditions": waits}))
        .await?;
    fleet.until_order("slow", OrderProgress::Creating, "waiting for the control plane").await?;
    let mut impatient = pool(3);
    impatient["cloud"]["giveUpAfter"] = json!("1ms");
    fleet.put_pool("slow", &impatient).await?;
    fleet.until_ended(name).await?;
    ensure!(management.cluster(name).await?.is_none(), "the order has ended, but {name} exists");
    Ok(())
}

/// Returns the name of the deleted Cluster.
async fn deleted_by_hand_while_unreachable(fleet: &Fleet, management: &Management) -> Result<String> {
    let order = fleet.until_order("manual", OrderProgress::Creating, "").await?;
    fleet.cut_off(management).await?;
    let orders = fleet.orders().await?.orders;
    ensure!(
        orders.iter().any(|one| one.name == order.name && one.stage() == OrderStage::Ordered),
        "silence has ended the order: {orders:?}"
    );
    management.clusters().delete(&order.name, &DeleteParams::default()).await?;
    management.set_reachable(true);
    fleet.until_ended(&order.name).await?;
    Ok(order.name)
}

/// After a restore of an old backup, a Cluster has the fleet's label but no order. It stays until an operator releases it.
async fn without_an_order(fleet: &Fleet, management: &Management) -> Result<()> {
    let labels = json!({"roadstead.dev/fleet": fleet.orders().await?.fleet, "roadstead.dev/pool": "quota"});
    management.apply(cluster("quota-99", labels)).await?;
    let order = fleet.until_order("quota", OrderProgress::Creating, "").await?;
    ensure!(order.stage() == OrderStage::Found && management.cluster("quota-99").await?.is_some(), "{order:?}");
    fleet.run(&["delete", "cluster", "quota-99"])?;
    fleet.until_ended("quota-99").await?;
    ensure!(management.cluster("quota-99").await?.is_none(), "the order has ended, but its Cluster exists");
    Ok(())
}
