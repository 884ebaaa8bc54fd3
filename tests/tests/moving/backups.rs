//! A tenant of `roadstead dev` is backed up with restic, and gets its data back after a mistake and after the loss of its cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::process::until;
use roadstead_tests::testbed::programs;
use serde_json::json;

use crate::moving::commands::{files_with, says};
use crate::moving::failover::{LOST, SURVIVOR, lose_cluster, make_failover};
use crate::moving::world::World;

const RESTORE: [&str; 4] = ["restore", "anvils", "--accept-loss", "--watch"];
const SAVED: &str = "the orders at the time of the backup";
const LATER: &str = "the orders after a mistake";

fn orders(world: &World) -> Result<PathBuf> {
    Ok(world.volume("anvils")?.context("no volume")?.join("orders"))
}

fn secrets(world: &World) -> Result<[Vec<u8>; 2]> {
    let folder = world.volume("anvils")?.context("no volume")?.join("../../secrets");
    Ok([fs::read(folder.join("key/value"))?, fs::read(folder.join("smtp/password"))?])
}

fn refusal(world: &World, arguments: &[&str]) -> Result<String> {
    Ok(world.watch(arguments).err().with_context(|| format!("{arguments:?} has succeeded"))?.to_string())
}

/// Flips a bit in each file with data. A second call repairs them.
fn flip_bits(repository: &Path) -> Result<()> {
    for folder in fs::read_dir(repository.join("data"))? {
        for file in fs::read_dir(folder?.path())?.collect::<Result<Vec<_>, _>>()? {
            let mut bytes = fs::read(file.path())?;
            bytes[20] ^= 1;
            fs::remove_file(file.path())?;
            fs::write(file.path(), bytes)?;
        }
    }
    Ok(())
}

/// The last saved orders, as plain restic reads them.
fn read_with_restic(world: &World, repository: &Path, key: &str) -> Result<String> {
    let password = world.run(&["backup", "password", &repository.display().to_string(), "--recovery-key", key])?;
    let mut restic = Command::new(programs().join("restic"));
    restic.env("RESTIC_REPOSITORY", repository).env("RESTIC_PASSWORD", password.trim());
    let output = restic.args(["dump", "--no-cache", "--no-lock", "--host", "data", "latest", "orders"]).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test]
async fn a_backup_brings_files_and_secrets_back_after_a_mistake_and_after_the_loss_of_the_cluster() -> Result<()> {
    ensure!(programs().join("restic").is_file(), "restic is missing: `cargo xtask setup` installs it");
    let mut world = World::start().await?;
    let [key, other_key] = ["fleet/recovery.key", "other.key"].map(|file| world.path(file).display().to_string());
    until("the store exists", async || world.apply(include_str!("backups.yaml"))).await?;
    world.run(&["cordon", SURVIVOR])?;
    world.run(&["place", "anvils", "--owner", "acme", "--class", "saved@1.0.0"])?;
    let set = ["secret", "set", "anvils", "smtp", "--from-file", "password=-"];
    until("the agent has reported its key", async || world.run_with_input(&set, "given")).await?;
    let first_secrets = until("the secrets exist", async || secrets(&world)).await?;
    world.run(&["uncordon", SURVIVOR])?;
    until("the schedule has begun", async || says(&world.run(&["get", "backups", "anvils"])?, &["Live", "Scheduled"])).await?;
    fs::write(orders(&world)?, SAVED)?;
    world.watch(&["backup", "anvils", "--watch"])?;
    let saved_at = world.get("tenant", "anvils")?["status"]["backup"]["newest"]["time"].take();
    fs::write(orders(&world)?, LATER)?;
    fs::write(orders(&world)?.with_extension("new"), "")?;
    let repository = fs::read_dir(world.path("fleet/backups"))?.next().context("no repository")??.path();
    assert!(files_with(&repository, SAVED.as_bytes()).is_empty());

    says(&refusal(&world, &RESTORE[..2])?, &["nothing was changed", "--accept-loss"])?;
    flip_bits(&repository)?;
    says(&refusal(&world, &["backup", "verify"])?, &["tenant/anvils", "cannot be restored"])?;
    says(&refusal(&world, &RESTORE)?, &["its data is unchanged"])?;
    assert_eq!(fs::read_to_string(orders(&world)?)?, LATER);
    flip_bits(&repository)?;
    assert_eq!(read_with_restic(&world, &repository, &key)?, SAVED);
    says(&world.watch(&["backup", "verify", "anvils"])?, &["is intact"])?;

    let added = add_volume(&world).await?;
    let mut tenant = world.get("tenant", "anvils")?;
    (tenant["metadata"], tenant["spec"]["values"]) = (json!({"name": "anvils"}), json!({"later": 1}));
    world.apply(&tenant.to_string())?;
    says(&refusal(&world, &[&RESTORE[..], &["--at", saved_at.as_str().context("no time")?]].concat())?, &["saved@1.0.0 refuses", "later"])?;
    tenant["spec"]["values"] = json!({});
    world.apply(&tenant.to_string())?;
    world.watch(&[&RESTORE[..], &["--at", saved_at.as_str().context("no time")?]].concat())?;
    assert!(!added.exists(), "a volume that the backup lacks has kept later data");
    assert_eq!(fs::read_to_string(orders(&world)?)?, SAVED);
    assert!(!orders(&world)?.with_extension("new").exists());
    says(&world.run(&["get", "backups", "anvils"])?, &["Stopped", "Replaced"])?;

    says(&world.run(&["events", "anvils"])?, &["restore-aborted", "restore-ended"])?;

    let service = world.path("service").display().to_string();
    world.run(&["admin", "backup", "-o", &service])?;
    lose_cluster(&mut world).await?;
    fs::remove_dir_all(world.path("fleet/clusters").join(LOST))?;
    let plan = make_failover(&world, "anvils").await?;
    // This clone needs the same password in the same cluster.
    world.run(&["clone", "anvils", "early"])?;
    let apply = |key| ["plan", "apply", &plan, "--confirm-stopped", "--restore", "--recovery-key", key, "--watch"];
    says(&refusal(&world, &apply(&key).map(|word| if word == "--restore" { "--accept-loss" } else { word }))?, &["--restore"])?;
    world.run(&["backup", "key", &other_key])?;
    says(&refusal(&world, &apply(&other_key))?, &["needs the recovery key of store/local"])?;
    assert_eq!(world.get("tenant", "anvils")?["status"]["cluster"], LOST);
    world.watch(&apply(&key))?;
    assert_eq!(fs::read_to_string(orders(&world)?)?, SAVED);
    assert_eq!(until("the secrets are back", async || secrets(&world)).await?, first_secrets);

    world.watch(&["backup", "anvils", "--watch"])?;
    fs::rename(&repository, world.path("elsewhere"))?;
    says(&refusal(&world, &["backup", "anvils", "--watch"])?, &["its repository is gone"])?;
    fs::rename(world.path("elsewhere"), &repository)?;
    forget_the_failover(&world, &service, &key).await?;
    change_the_store(&world)?;
    let old = repository.parent().context("no store")?.display().to_string();
    let recovery = ["restore", "anvils", "--from", &old, "--recovery-key", &key, "--dry-run"];
    until("the old repository is marked", async || says(&world.watch(&recovery)?, &["has later backups in store/next"])).await
}

#[tokio::test]
async fn a_failover_names_a_pinned_tenant_and_restores_it_when_it_is_unpinned() -> Result<()> {
    let mut world = World::start().await?;
    let key = world.path("fleet/recovery.key").display().to_string();
    until("the store exists", async || world.apply(&include_str!("backups.yaml").replace(", {name: smtp, given: [password]}", ""))).await?;
    world.watch(&["place", "anvils", "--owner", "acme", "--class", "saved@1.0.0", "--cluster", LOST, "--watch"])?;
    until("the schedule has begun", async || says(&world.run(&["get", "backups", "anvils"])?, &["Scheduled"])).await?;
    fs::write(orders(&world)?, SAVED)?;
    world.watch(&["backup", "anvils", "--watch"])?;
    lose_cluster(&mut world).await?;
    fs::remove_dir_all(world.path("fleet/clusters").join(LOST))?;

    let plan = world.run(&["plan", "failover", LOST, "-o", "name"])?;
    let apply = ["plan", "apply", plan.trim(), "--confirm-stopped", "--restore", "--recovery-key", &key, "--watch"];
    says(&refusal(&world, &apply)?, &["tenant/anvils waits", "other constraints"])?;
    let mut tenant = world.get("tenant", "anvils")?;
    (tenant["metadata"], tenant["spec"]["constraints"]) = (json!({"name": "anvils"}), json!({}));
    world.apply(&tenant.to_string())?;
    world.watch(&apply)?;
    assert_eq!(fs::read_to_string(orders(&world)?)?, SAVED);
    Ok(())
}

/// The restored service has the given secret only for the lost cluster, but later backups still have it.
async fn forget_the_failover(world: &World, service: &str, key: &str) -> Result<()> {
    world.run(&["admin", "restore", service, "--i-know"])?;
    world.run(&["admin", "waive-fence", LOST, "--i-know"])?;
    until("the tenant is unlocked", async || says(&world.run(&["backup", "unlock", "--recovery-key", key])?, &["unlocked: 1"])).await?;
    says(&world.run(&["secret", "list", "anvils"])?, &["Unreadable"])?;
    world.watch(&["backup", "anvils", "--watch"])?;
    world.run(&["cordon", LOST])?;
    world.watch(&["clone", "anvils", "twin", "--watch"])?;
    assert_eq!(data_of(world, "twin")?, data_of(world, "anvils")?);
    world.run_with_input(&["secret", "set", "anvils", "smtp", "--from-file", "password=-"], "given").map(drop)
}

fn with_further_volume() -> String {
    include_str!("backups.yaml")
        .replace("1.0.0", "2.0.0")
        .replace("volumes: [", "values: {properties: {later: {type: integer, default: 0}}}\n  volumes: [{name: more, size: 1Gi}, ")
}

/// Gives the tenant a class version with another volume, and returns a new file in that volume.
async fn add_volume(world: &World) -> Result<PathBuf> {
    world.apply(&with_further_volume())?;
    world.apply(&world.get("tenant", "anvils")?.to_string().replace("1.0.0", "2.0.0"))?;
    let file = world.volume("anvils")?.context("no volume")?.with_file_name("more").join("orders");
    until("the volume exists", async || Ok(fs::write(&file, LATER)?)).await?;
    Ok(file)
}

/// The old backups stay in use until the new store has one.
fn change_the_store(world: &World) -> Result<()> {
    let (mut store, mut tenant) = (world.get("store", "local")?, world.get("tenant", "anvils")?);
    (store["metadata"], store["spec"]["location"]) = (json!({"name": "next"}), json!(world.path("next")));
    tenant["spec"]["backup"] = json!({"store": "next", "every": "24h"});
    for (credentials, in_use) in [(json!("missing"), "local"), (json!(null), "next")] {
        store["spec"]["credentials"] = credentials;
        world.apply(&format!("---\n{store}\n---\n{tenant}"))?;
        let result = world.watch(&["backup", "anvils", "--watch"]);
        assert_eq!(result.is_ok(), in_use == "next", "{result:?}");
        assert_eq!(world.get("tenant", "anvils")?["status"]["backup"]["store"], in_use);
    }
    Ok(())
}

/// The orders and the secrets.
fn data_of(world: &World, tenant: &str) -> Result<Vec<String>> {
    let volume = world.volume(tenant)?.context("no volume")?;
    ["orders", "../../secrets/key/value", "../../secrets/smtp/password"]
        .iter()
        .map(|file| Ok(fs::read_to_string(volume.join(file))?))
        .collect()
}

#[tokio::test]
async fn a_backup_with_a_hook_gives_a_clone_and_a_new_fleet_the_data_until_it_is_erased() -> Result<()> {
    let (world, other) = (World::start().await?, World::start().await?);
    let hook = "  quiesce: {backup: {exec: {in: Deployment/main, run: [sh, -c, 'cd volumes/data; echo ready; read _; sleep 600 & echo > released']}}}\n";
    until("the store exists", async || world.apply(&format!("{}{hook}", include_str!("backups.yaml")))).await?;
    let spec = json!({"owner": "acme", "class": "saved@1.0.0", "hostnames": ["anvils.example"]});
    world.apply(&json!({"apiVersion": "roadstead.dev/v1", "kind": "Tenant", "metadata": {"name": "anvils"}, "spec": spec}).to_string())?;
    let set = ["secret", "set", "anvils", "smtp", "--from-file", "password=-"];
    until("the agent has reported its key", async || world.run_with_input(&set, "given")).await?;
    until("the schedule has begun", async || says(&world.run(&["get", "backups", "anvils"])?, &["Hook"])).await?;
    fs::write(orders(&world)?, SAVED)?;
    world.watch(&["backup", "anvils", "--watch"])?;
    assert!(orders(&world)?.with_file_name("released").exists());
    let saved = [SAVED.to_owned(), String::from_utf8(secrets(&world)?[0].clone())?, "given".to_owned()];

    world.run(&["cordon", world.get("tenant", "anvils")?["status"]["cluster"].as_str().context("no cluster")?])?;
    world.watch(&["clone", "anvils", "twin", "--watch"])?;
    let spec = world.get("tenant", "twin")?["spec"].take();
    assert_eq!((data_of(&world, "twin")?, &spec["denyEgress"], spec.get("hostnames")), (saved.to_vec(), &json!(true), None));

    let (mut store, key) = (world.get("store", "local")?, world.path("fleet/recovery.key").display().to_string());
    store["metadata"] = json!({"name": "found"});
    other.apply(&store.to_string())?;
    // Tenants could not change from this version to that of the backup.
    other.apply(&with_further_volume())?;
    other.run(&["place", "later", "--owner", "acme", "--class", "saved@2.0.0"])?;
    for outcome in ["created", "unchanged"] {
        says(&other.watch(&["restore", "anvils", "--recovery-key", &key])?, &[outcome])?;
    }
    assert_eq!(data_of(&other, "anvils")?, saved);

    other.watch(&["delete", "tenant", "anvils", "--purge", "--watch"])?;
    let rehearse = ["restore", "anvils", "--recovery-key", &key, "--dry-run"];
    other.watch(&rehearse)?;
    other.watch(&["delete", "tenant", "later", "--purge", "--watch"])?;
    other.run(&["delete", "class", "saved@1.0.0", "saved@2.0.0"])?;
    other.apply(include_str!("backups.yaml"))?;
    says(&refusal(&other, &rehearse)?, &["the class of its backup"])?;

    world.watch(&["delete", "tenant", "anvils", "--purge", "--erase", "--watch"])?;
    says(&refusal(&world, &["restore", "anvils", "--recovery-key", &key])?, &["wrong password"])
}
