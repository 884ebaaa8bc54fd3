//! One command brings the tenants of a lost fleet back from its store.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use roadstead_tests::process::until;
use serde_json::json;

use crate::moving::commands::says;
use crate::moving::world::World;

const CLASS: &str = r#"
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: named}
spec:
  version: 1.0.0
  requests: {cpu: 10m, memory: 16Mi, pods: 1, largestPod: {cpu: 10m, memory: 16Mi}}
  volumes: [{name: data, size: 1Gi}]
  backup: {store: vault, every: 24h}
  local:
    main: {run: [sh, -c, 'cd {{ volumes.data }}; mkdir -p {{ tenant.uid }}; ln -sfn {{ tenant.uid }} in-use; exec sleep 1000000']}
"#;

fn document(kind: &str, name: &str, spec: &serde_json::Value) -> String {
    json!({"apiVersion": "roadstead.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}).to_string()
}

fn orders(world: &World, tenant: &str) -> Result<PathBuf> {
    Ok(world.volume(tenant)?.context("no volume")?.join("in-use/orders"))
}

fn refusal(world: &World, arguments: &[&str]) -> Result<String> {
    Ok(world.watch(arguments).err().with_context(|| format!("{arguments:?} has succeeded"))?.to_string())
}

async fn newest_backup(world: &World, tenant: &str) -> Result<String> {
    let time = async || Ok(world.get("tenant", tenant)?["status"]["backup"]["newest"]["time"].as_str().context("no backup")?.to_owned());
    until("the tenant has a backup", time).await
}

#[tokio::test]
async fn a_lost_fleet_returns_with_its_data_and_its_earlier_backups_but_without_its_deleted_tenants() -> Result<()> {
    let mut lost = World::start().await?;
    let [bucket, key, service] = ["bucket", "fleet/recovery.key", "service"].map(|name| lost.path(name).display().to_string());
    let public_key = until("the key exists", async || Ok(lost.get("store", "local")?["spec"]["recoveryKey"].take())).await?;
    lost.apply(&document("BackupStore", "vault", &json!({"location": bucket, "recoveryKey": public_key})))?;
    lost.apply(&document("Cluster", "old", &json!({"pool": "home", "provider": "own", "region": "eu-central"})))?;
    lost.apply(CLASS)?;
    for (name, constraints) in [("deleted", json!({})), ("anvils", json!({})), ("pinned", json!({"cluster": "old"}))] {
        lost.apply(&document("Tenant", name, &json!({"owner": "acme", "class": "named@1.0.0", "constraints": constraints})))?;
    }
    newest_backup(&lost, "anvils").await?;
    let mut times = Vec::new();
    for text in ["earlier", "latest"] {
        fs::write(orders(&lost, "anvils")?, text)?;
        lost.watch(&["backup", "anvils", "--watch"])?;
        times.push(newest_backup(&lost, "anvils").await?);
    }
    newest_backup(&lost, "pinned").await?;
    newest_backup(&lost, "deleted").await?;
    lost.watch(&["delete", "tenant", "deleted", "--purge", "--watch"])?;
    says(&lost.run(&["status"])?, &["2 tenants have a Live newest backup"])?;
    lost.run(&["admin", "backup", "-o", &service])?;
    assert_eq!(fs::metadata(&service)?.permissions().mode() & 0o777, 0o600);
    // No agent can mark the repository of the purged tenant from here on.
    lost.stop().await?;
    // An agent that ends while it creates a repository leaves such a folder.
    fs::create_dir_all(format!("{bucket}/anvils.{}/snapshots", "0".repeat(64)))?;

    let (world, recover) = (World::start().await?, ["restore", "--from", &bucket, "--recovery-key", &key]);
    let foreseen =
        ["is left out: its tenant was deleted", "tenant/pinned can get no place", "store/vault created", "tenant/anvils of acme"];
    until("the dry run has all findings", async || says(&refusal(&world, &[&recover[..], &["--dry-run"]].concat())?, &foreseen)).await?;
    says(&refusal(&world, &recover)?, &["tenant/pinned waits"])?;
    assert_eq!(fs::read_to_string(orders(&world, "anvils")?)?, "latest");
    ensure!(world.get("tenant", "deleted").is_err());
    says(&world.watch(&["delete", "tenant", "pinned", "--purge", "--dry-run"])?, &["`restore --from` would bring it back"])?;

    world.watch(&["restore", "anvils", "--at", &times[0], "--accept-loss", "--watch"])?;
    assert_eq!(fs::read_to_string(orders(&world, "anvils")?)?, "earlier");

    world.apply(&document(
        "Tenant",
        "deleted",
        &json!({"owner": "rival", "class": "named@1.0.0", "constraints": {"regions": ["nowhere"]}}),
    ))?;
    says(&refusal(&world, &["restore", "deleted", "--recovery-key", &key])?, &["now belongs to rival", "--as NAME"])?;
    says(&world.watch(&["restore", "deleted", "--as", "regretted", "--recovery-key", &key])?, &["tenant/regretted of acme created"])?;

    world.watch(&["backup", "anvils", "--watch"])?;
    world.watch(&["restore", "anvils", "--as", "copy", "--recovery-key", &key])?;
    world.watch(&["backup", "anvils", "--watch"])?;
    let listed = world.run(&["get", "backups", "copy", "-o", "json"])?;
    ensure!(listed.contains(&times[1]) && !listed.contains(&newest_backup(&world, "anvils").await?), "{listed}");
    says(&world.watch(&["delete", "tenant", "copy", "--purge", "--erase", "--dry-run"])?, &["it has the backups of tenant/anvils"])?;

    let (next, mut anvils) = (world.path("next").display().to_string(), world.get("tenant", "anvils")?);
    world.apply(&document("BackupStore", "next", &json!({"location": next, "recoveryKey": public_key})))?;
    anvils["spec"]["backup"] = json!({"store": "next", "every": "24h"});
    world.apply(&document("Tenant", "anvils", &anvils["spec"]))?;
    let again = ["restore", "anvils", "--as", "again", "--from", &next, "--recovery-key", &key, "--dry-run"];
    until("its first backup in another store can return", async || says(&world.watch(&again)?, &["tenant/again of acme created"])).await?;

    // Here the tenant's store is another one, so it never writes a backup beside those from which it returns.
    let third = World::start().await?;
    for store in ["vault", "next"] {
        third.apply(&document("BackupStore", store, &json!({"location": third.path(store), "recoveryKey": public_key})))?;
    }
    third.watch(&["restore", "--from", &next, "--recovery-key", &key])?;
    let stale = ["restore", "anvils", "--as", "stale", "--from", &next, "--recovery-key", &key, "--dry-run"];
    until("the old store names the new one", async || says(&refusal(&third, &stale)?, &["has later backups in store/next"])).await
}

#[tokio::test]
async fn a_store_that_was_unreachable_when_its_tenant_left_is_a_warning_and_brings_no_stale_data() -> Result<()> {
    let mut lost = World::start().await?;
    let [old, away, next, key] = ["old", "away", "next", "fleet/recovery.key"].map(|name| lost.path(name).display().to_string());
    let public_key = until("the key exists", async || Ok(lost.get("store", "local")?["spec"]["recoveryKey"].take())).await?;
    let store = |name, location| document("BackupStore", name, &json!({"location": location, "recoveryKey": public_key}));
    let tenant = |backup| document("Tenant", "anvils", &json!({"owner": "acme", "class": "named@1.0.0", "backup": backup}));
    for document in [store("vault", &old), store("next", &next), CLASS.to_owned(), tenant(json!(null))] {
        lost.apply(&document)?;
    }
    newest_backup(&lost, "anvils").await?;
    fs::rename(&old, &away)?;
    lost.apply(&tenant(json!({"store": "next", "every": "24h"})))?;
    until("the missing mark is a warning", async || says(&lost.run(&["describe", "tenant", "anvils"])?, &["would bring stale data"]))
        .await?;
    lost.stop().await?;

    let world = World::start().await?;
    world.apply(&store("next", &next))?;
    says(&refusal(&world, &["restore", "--from", &away, "--recovery-key", &key])?, &["is outdated: store/next has"])
}
