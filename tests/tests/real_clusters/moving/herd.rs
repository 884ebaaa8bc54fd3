//! A tenant moves from one node to two nodes and back. It has a `ReadWriteOncePod` volume for each of its two replicas, a `ReadWriteMany` volume,
//! a volume and two secrets that its class has dropped, and a Job that has completed.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret, Service};
use kube::Api;
use kube::api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, PostParams};
use roadstead_class::RECORD_CONFIG_MAP;
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use serde_json::json;

use super::Cloud;
use super::stages::Stages;
use crate::real_clusters::change_spec;

const TENANT: &str = "herd";
const VOLUMES: [&str; 4] = ["old", "own-store-0", "own-store-1", "shared"];

pub(super) async fn move_and_return(group: &Group, home: &Cloud, away: &Cloud) -> Result<()> {
    let stages = Stages::of(group, TENANT)?;
    change_spec(group, TENANT, "class", "herd@2.0.0".into())?;
    until_job_has_run(home).await?;

    let services = Api::<Service>::namespaced(home.site.client.clone(), &home.site.namespace_of(TENANT).await?);
    let foreign = json!({"metadata": {"name": "by-hand"}, "spec": {"ports": [{"port": 80}]}});
    services.create(&PostParams::default(), &serde_json::from_value(foreign)?).await?;
    let secrets = Api::<Secret>::namespaced(home.site.client.clone(), &home.site.namespace_of(TENANT).await?);
    secrets.delete("lost-key", &DeleteParams::default()).await?;
    cli::run(group, 1, &["move", TENANT, "--to", away.site.name, "--hold", "--max-stop", "1h"])?;
    stages.until_new_round().await?;
    stages.until("the foreign Service is named", |now| now.differences.iter().any(|note| note.contains("Service/by-hand"))).await?;
    services.delete("by-hand", &DeleteParams::default()).await?;
    let held = nodes_by_claim(&home.holders(TENANT).await?);
    ensure!(held.keys().eq(["old", "shared"]), "the source holds other volumes than those that a second pod may mount: {held:?}");
    let held = nodes_by_claim(&away.holders(TENANT).await?);
    ensure!(
        held.keys().eq(VOLUMES) && held["own-store-0"] != held["own-store-1"],
        "the holders are not spread like the replicas: {held:?}"
    );
    for volume in VOLUMES {
        // The class asks for 32Mi, but the source's storage has no volumes that small.
        let requested = json!(away.claim(TENANT, volume).await?)["spec"]["resources"]["requests"]["storage"].take();
        ensure!(requested == (64 << 20).to_string().as_str() || requested == "64Mi", "the target's claim {volume} requests {requested}");
    }
    secrets.create(&PostParams::default(), &serde_json::from_value(json!({"metadata": {"name": "late"}}))?).await?;
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("vault.example", "v1", "Key"));
    let keys = Api::<DynamicObject>::namespaced_with(home.site.client.clone(), &home.site.namespace_of(TENANT).await?, &kind);
    keys.create(&PostParams::default(), &DynamicObject::new("late", &kind)).await?;
    cli::run(group, 1, &["migration", "switch", TENANT])?;
    arrives(&stages, home, away).await?;
    let events = cli::run(group, 1, &["events", TENANT])?;
    ensure!(events.contains("copied: Key/late, Secret/late"), "objects that were created just before the stop are not named: {events}");
    secrets.delete("late", &DeleteParams::default()).await?;
    until_job_has(away, 0).await?;
    let nodes: BTreeSet<String> = nodes_by_claim(&away.site.pods_of(TENANT).await?).into_values().collect();
    ensure!(nodes.len() == 2, "the tenant runs on {nodes:?}");
    let record: ConfigMap =
        Api::namespaced(away.site.client.clone(), &away.site.namespace_of(TENANT).await?).get(RECORD_CONFIG_MAP).await?;
    let is_recorded = away.claim(TENANT, "old").await?.metadata.uid.is_some_and(|uid| json!(record.data).to_string().contains(&uid));
    ensure!(is_recorded, "the dropped volume is not recorded, so it would not move again");
    let mut keys = Vec::new();
    for Cloud { site, .. } in [home, away] {
        keys.push(Api::<Secret>::namespaced(site.client.clone(), &site.namespace_of(TENANT).await?).get("old-key").await?.data);
    }
    ensure!(keys[0] == keys[1] && json!(record.data).to_string().contains("old-key"), "the dropped secret differs, or is not recorded");
    ensure!(json!(record.data).to_string().contains("lost-key"), "an undo would generate the lost secret again");

    // Moving back must work, although the old volumes are smaller than the new volumes and cannot grow.
    let cron_jobs = Api::<CronJob>::namespaced(home.site.client.clone(), &home.site.namespace_of(TENANT).await?);
    let left = cron_jobs.get("leap-day").await?.metadata.uid;
    cli::run(group, 1, &["migration", "back", TENANT])?;
    arrives(&stages, away, home).await?;
    ensure!(cron_jobs.get("leap-day").await?.metadata.uid != left, "the old CronJob would catch up on the other cluster's runs");
    job_runs_again_in_an_old_copy(group, &stages, home, away).await
}

/// The old copy in `away` remembers the Job as completed, but receives data on which the Job must still run.
async fn job_runs_again_in_an_old_copy(group: &Group, stages: &Stages, home: &Cloud, away: &Cloud) -> Result<()> {
    cli::run(group, 1, &["hibernate", TENANT, "--wait", "--timeout", "300s"])?;
    let jobs = Api::<Job>::namespaced(home.site.client.clone(), &home.site.namespace_of(TENANT).await?);
    jobs.delete("once", &DeleteParams::background()).await?;
    cli::run(group, 1, &["move", TENANT, "--to", away.site.name, "--i-know"])?;
    stages.until_arrival(away.site.name).await?;
    cli::run(group, 1, &["wake", TENANT])?;
    until_job_has_run(away).await?;
    cli::run(group, 1, &["move", TENANT, "--to", home.site.name, "--i-know"])?;
    arrives(stages, away, home).await
}

/// Waits until the tenant's Job has run, and deletes its pod.
async fn until_job_has_run(cloud: &Cloud) -> Result<()> {
    until_job_has(cloud, 1).await?;
    let pods = Api::<Pod>::namespaced(cloud.site.client.clone(), &cloud.site.namespace_of(TENANT).await?);
    pods.delete_collection(&DeleteParams::default(), &ListParams::default().labels("job-name=once")).await?;
    cloud.site.until_pods(TENANT, 2).await.map(drop)
}

/// Waits until the tenant's Job is complete, and this number of its pods has succeeded.
async fn until_job_has(cloud: &Cloud, succeeded: u64) -> Result<()> {
    let jobs = Api::<Job>::namespaced(cloud.site.client.clone(), &cloud.site.namespace_of(TENANT).await?);
    until("the Job is complete", || async {
        let status = json!(jobs.get("once").await?.status);
        ensure!(status["completionTime"].is_string() && status["succeeded"].as_u64().unwrap_or(0) == succeeded, "{status}");
        Ok(())
    })
    .await
}

/// Waits until the tenant runs in the target. Each log there must continue the source's log, including the line that was written at the stop.
async fn arrives(stages: &Stages, source: &Cloud, target: &Cloud) -> Result<()> {
    let stop = stages.until_arrival(target.site.name).await?;
    println!("{TENANT} to {}: stopped for {}", target.site.name, stop.describe(stop.span()?));
    tokio::try_join!(target.until_only_own_pods(TENANT, 2), source.until_only_own_pods(TENANT, 0))?;
    for volume in VOLUMES {
        let sent = source.disks.read(&source.volume(TENANT, volume).await?, "log")?;
        let received = target.disks.read(&target.volume(TENANT, volume).await?, "log")?;
        ensure!(sent.ends_with("stopped\n") && received.starts_with(&sent), "volume {volume} had {sent:?}, and has {received:?}");
    }
    Ok(())
}

fn nodes_by_claim(pods: &[Pod]) -> BTreeMap<String, String> {
    let mut nodes = BTreeMap::new();
    for spec in pods.iter().filter_map(|pod| pod.spec.as_ref()) {
        for claim in spec.volumes.iter().flatten().filter_map(|volume| volume.persistent_volume_claim.as_ref()) {
            nodes.insert(claim.claim_name.clone(), spec.node_name.clone().unwrap_or_default());
        }
    }
    nodes
}
