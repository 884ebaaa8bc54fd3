//! A cluster is drained into another cluster that reaches the same storage. The tenants take their disks along, while the placement service
//! and both agents are killed in every stage.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Secret};
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use roadstead_api::v1::placement_service_client::PlacementServiceClient;
use roadstead_api::v1::{ListTenantsRequest, MigrationStage, Phase, VolumeWay};
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::{until, until_none_left};
use serde_json::{Value, json};

use super::Cloud;
use super::kills::Victims;
use super::stages::{Stages, until_all_in};
use crate::real_clusters::document;

/// The variable with the number of tenants. If it is set, the moves with a copy are left out.
pub(super) const COUNT_VARIABLE: &str = "SHARED_DISK_TENANTS";
/// The number of tenants without that variable: one that is held in every stage, one that returns, and one that just moves.
const DEFAULT_COUNT: usize = 3;
/// A tenant of the earlier tests with many kinds of volumes. It moves with the drain too.
const HERD: &str = "herd";

/// The number of tenants that this test places.
pub(super) fn count() -> Result<usize> {
    let count = std::env::var(COUNT_VARIABLE).map_or(Ok(DEFAULT_COUNT), |count| count.parse()).context(COUNT_VARIABLE)?;
    Ok(count.max(DEFAULT_COUNT))
}

/// What a tenant has in one cluster.
#[derive(Debug)]
struct Belongings {
    /// Handle and reclaim policy of each claim's disk.
    disks: BTreeMap<String, (String, String)>,
    /// The log on each disk.
    logs: BTreeMap<String, String>,
    secrets: BTreeMap<String, Value>,
}

pub(super) async fn drain_without_copying(group: &mut Group, old: &mut Cloud, new: &mut Cloud) -> Result<()> {
    let began = Instant::now();
    let flock = place(group, new).await?;
    let tenants: Vec<&str> = flock.iter().map(String::as_str).chain([HERD]).collect();
    let mut before = BTreeMap::new();
    for tenant in &tenants {
        before.insert(*tenant, until("the tenant has written its logs", || belongings(old, tenant)).await?);
    }
    let (all_disks, conflicts) = (old.disks.all()?, old.disks.conflicts()? + new.disks.conflicts()?);
    check_dry_runs(group, &flock[0], old).await?;
    println!("{} tenants run after {:.0?}", tenants.len(), began.elapsed());

    let began = Instant::now();
    let held = Victims { group, source: old, target: new }.drain_with_kills("flock").await?;
    let migrations = until_all_in(group, &tenants, Some(MigrationStage::Soak)).await?;
    println!("the drain took {:.0?}, including the kills", began.elapsed());
    ensure!(new.disks.all()?.is_subset(&all_disks), "a disk was created during the drain");
    for tenant in &tenants {
        let migration = migrations.get(*tenant).with_context(|| format!("{tenant} does not move"))?;
        let handed_over = migration.volumes.iter().filter(|volume| volume.way() == VolumeWay::HandOver).count();
        ensure!(handed_over == before[tenant].disks.len(), "not all volumes were handed over: {migration:?}");
        for cloud in [&*old, &*new] {
            until("the tenant has its data", || check_same(cloud, tenant, &before[tenant], "Retain", 1)).await?;
        }
    }
    cli::run(group, 1, &["drain", old.site.name, "--stop"])?;

    let returning = flock.iter().find(|tenant| **tenant != held).context("there is only one tenant")?.as_str();
    let written = belongings(new, returning).await?;
    cli::run(group, 1, &["migration", "back", returning])?;
    Stages::of(group, returning)?.until_arrival(old.site.name).await?;
    until("the tenant has returned with its data", || check_same(old, returning, &written, "Retain", 2)).await?;

    let began = Instant::now();
    for tenant in tenants.iter().filter(|tenant| **tenant != held) {
        cli::run(group, 1, &["migration", "finish", tenant])?;
    }
    Victims { group, source: old, target: new }.finish_with_kills(&held).await?;
    until_all_in(group, &tenants, None).await?;
    println!("the cleanup took {:.0?}", began.elapsed());
    let (named_in_old, named_in_new) = (handles(old).await?, handles(new).await?);
    for tenant in &tenants {
        let (home, left) = if *tenant == returning { (&*old, &named_in_new) } else { (&*new, &named_in_old) };
        ensure!(before[tenant].disks.values().all(|(handle, _)| !left.contains(handle)), "two clusters name a disk of {tenant}");
        until("the disks have their reclaim policy again", || check_same(home, tenant, &before[tenant], "Delete", 1)).await?;
    }
    ensure!(old.disks.conflicts()? + new.disks.conflicts()? == conflicts, "a driver was asked to attach or delete a disk that was in use");
    println!("{} tenants kept their disks", tenants.len());
    purge(group, new, &held, &before[held.as_str()]).await
}

/// Declares the shared storage, and places the tenants in the other cluster than `new`. Returns their names.
async fn place(group: &Group, new: &Cloud) -> Result<Vec<String>> {
    let herd = Stages::of(group, HERD)?;
    if herd.now().await?.is_some() {
        cli::run(group, 1, &["migration", "finish", HERD])?;
    }
    cli::run(group, 1, &["apply", "-f", &document("moving/shared.yaml")])?;
    cli::run(group, 1, &["cordon", new.site.name])?;
    let flock: Vec<String> = (0..count()?).map(|number| format!("flock-{number}")).collect();
    for tenant in &flock {
        cli::run(group, 1, &["place", tenant, "--owner", "rival-ag", "--class", "flock@1.0.0"])?;
    }
    let client = PlacementServiceClient::new(group.channel(1, "admin-test")?);
    until_none_left("all tenants run", || async {
        let all = client.clone().list_tenants(ListTenantsRequest { page_size: 1000, ..Default::default() }).await?.into_inner().tenants;
        let own = all.iter().filter(|tenant| flock.contains(&tenant.name));
        let waiting = own.filter(|tenant| tenant.status.as_ref().is_none_or(|status| status.phase() != Phase::Running));
        Ok(waiting.map(|tenant| format!("{}: {:?}", tenant.name, tenant.status)).collect())
    })
    .await?;
    cli::run(group, 1, &["uncordon", new.site.name])?;
    herd.until_end().await?;
    Ok(flock)
}

async fn check_dry_runs(group: &Group, tenant: &str, old: &Cloud) -> Result<()> {
    for (arguments, expected) in [
        (&["move", tenant, "--dry-run"][..], "volume data is handed over: both clusters reach storage cellar"),
        (&["move", tenant, "--dry-run", "--max-stop", "5s"], "volume data is copied: the longest stop is 5s"),
        (&["move", tenant, "--dry-run", "--volumes", "copy"], "volume data is copied: a copy was requested"),
        (&["drain", old.site.name, "--dry-run", "--volumes", "hand-over"], "hand their volumes over"),
    ] {
        // A dry run has no choices if an agent answers too late.
        until("the dry run names the way", || async {
            let output = cli::run(group, 1, arguments)?;
            ensure!(output.contains(expected), "{arguments:?} prints: {output}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn belongings(cloud: &Cloud, tenant: &str) -> Result<Belongings> {
    let (client, namespace, all) = (&cloud.site.client, cloud.site.namespace_of(tenant).await?, ListParams::default());
    let (mut disks, mut logs) = (BTreeMap::new(), BTreeMap::new());
    for claim in Api::<PersistentVolumeClaim>::namespaced(client.clone(), &namespace).list(&all).await? {
        let name = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_ref()).context("a claim is not bound")?;
        let spec = Api::<PersistentVolume>::all(client.clone()).get(name).await?.spec.unwrap_or_default();
        let handle = spec.csi.context("a volume has no driver")?.volume_handle;
        let log = cloud.disks.read(&handle, "log")?;
        ensure!(log.starts_with("started\n"), "the log in {} is {log:?}", claim.name_any());
        logs.insert(claim.name_any(), log);
        disks.insert(claim.name_any(), (handle, spec.persistent_volume_reclaim_policy.unwrap_or_default()));
    }
    let secrets = Api::<Secret>::namespaced(client.clone(), &namespace).list(&all).await?;
    Ok(Belongings { disks, logs, secrets: secrets.into_iter().map(|secret| (secret.name_any(), json!(secret.data))).collect() })
}

/// Checks that a cluster has the tenant's earlier disks with this reclaim policy, and its earlier secrets. Each log must continue the
/// earlier log. The log of the volume `data` must show at least `moves` clean stops, each followed by a start.
async fn check_same(cloud: &Cloud, tenant: &str, before: &Belongings, policy: &str, moves: usize) -> Result<()> {
    let now = belongings(cloud, tenant).await?;
    let expected: BTreeMap<_, _> =
        before.disks.iter().map(|(claim, (handle, _))| (claim.clone(), (handle.clone(), policy.to_owned()))).collect();
    ensure!(now.disks == expected, "{tenant} had {:?}, and has {:?} in {}", before.disks, now.disks, cloud.site.name);
    ensure!(now.secrets == before.secrets, "{tenant} has other secrets in {}", cloud.site.name);
    for (claim, log) in &now.logs {
        let has_moved = claim != "data" || log.matches("stopped\nstarted\n").count() >= moves;
        ensure!(
            log.starts_with(&before.logs[claim]) && has_moved,
            "volume {claim} of {tenant} had {:?}, and has {log:?}",
            before.logs[claim]
        );
    }
    Ok(())
}

/// The handles of all disks that a cluster names.
async fn handles(cloud: &Cloud) -> Result<Vec<String>> {
    let volumes = Api::<PersistentVolume>::all(cloud.site.client.clone()).list(&ListParams::default()).await?;
    Ok(volumes.into_iter().filter_map(|volume| Some(volume.spec?.csi?.volume_handle)).collect())
}

/// The driver of the new cluster must delete a disk that the driver of the old cluster has created.
async fn purge(group: &Group, home: &Cloud, tenant: &str, had: &Belongings) -> Result<()> {
    cli::run(group, 1, &["delete", "tenant", tenant, "--purge"])?;
    until("the disk of the purged tenant is deleted", || async {
        ensure!(had.disks.values().all(|(handle, _)| !home.disks.has(handle)), "the disk exists");
        Ok(())
    })
    .await
}
