//! A cluster of `roadstead dev` is lost, and a failover starts its tenants in the other cluster.
//!
//! The tenant `web` has no volume. The tenant `shop` has one, and appends to the file `log` in it while it runs.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use roadstead_tests::cli;
use roadstead_tests::process::until;

use crate::moving::world::World;

pub(super) const LOST: &str = "own-fra-1";
pub(super) const SURVIVOR: &str = "own-fra-2";
/// The file in which `web` records its starts.
const STARTS: &str = "starts";

fn set_silent_after(world: &World, time: &str) -> Result<()> {
    world.apply(&format!("{{apiVersion: roadstead.dev/v1, kind: Policy, metadata: {{name: default}}, spec: {{silentAfter: {time}}}}}"))
}

async fn until_silence_is(world: &World, cluster: &str, is_silent: bool) -> Result<()> {
    until(&format!("the silence of {cluster} is {is_silent}"), async || {
        let document = world.get("cluster", cluster)?;
        ensure!((document["status"]["silent"] == true) == is_silent, "{document}");
        Ok(())
    })
    .await
}

/// Restarts `dev` without the lost cluster, and waits until only that cluster is silent. Lowers `silentAfter` only for this wait, because
/// on a busy machine the survivor would often count as silent, too.
pub(super) async fn lose_cluster(world: &mut World) -> Result<()> {
    world.stop().await?;
    world.resume(&["--down", LOST])?;
    set_silent_after(world, "2s")?;
    until_silence_is(world, LOST, true).await?;
    set_silent_after(world, "1h")?;
    until_silence_is(world, SURVIVOR, false).await
}

/// Makes a failover that starts `tenant` in the survivor. Returns the plan's name.
pub(super) async fn make_failover(world: &World, tenant: &str) -> Result<String> {
    until(&format!("a failover has a place for {tenant}"), async || {
        let name = world.run(&["plan", "failover", LOST, "-o", "name"])?.trim().to_owned();
        let plan: serde_json::Value = serde_json::from_str(&world.run(&["plan", "show", &name, "-o", "json"])?)?;
        let mut moves = plan["moves"].as_array().into_iter().flatten();
        ensure!(moves.any(|planned| planned["tenant"] == tenant && planned["target"] == SURVIVOR), "{plan}");
        Ok(name)
    })
    .await
}

/// How often `web` has started in a cluster.
fn starts_of_web(world: &World, cluster: &str) -> Result<usize> {
    Ok(fs::read_to_string(world.path(STARTS))?.matches(&format!("/clusters/{cluster}/")).count())
}

async fn until_web_starts_in(world: &World, cluster: &str) -> Result<()> {
    until(&format!("web starts in {cluster}"), async || {
        ensure!(starts_of_web(world, cluster)? > 0);
        Ok(())
    })
    .await
}

fn log_bytes(volume: &Path) -> u64 {
    fs::metadata(volume.join("log")).map_or(0, |file| file.len())
}

async fn until_shop_writes_to(volume: &Path) -> Result<()> {
    let before = log_bytes(volume);
    until(&format!("shop writes to {}", volume.display()), async || {
        ensure!(log_bytes(volume) > before);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_confirmed_failover_starts_tenants_elsewhere_and_the_returning_agent_does_not_start_them_again() -> Result<()> {
    let mut world = World::start().await?;
    set_silent_after(&world, "1h")?;
    world.apply(&include_str!("failover.yaml").replace("'STARTS'", &format!("'{}'", world.path(STARTS).display())))?;
    until_silence_is(&world, LOST, false).await?;
    world.run(&["cordon", SURVIVOR])?;
    world.run(&["place", "web", "--owner", "acme", "--class", "stateless@1.0.0", "--wait"])?;
    let old = world.place("shop").await?;
    fs::write(old.join("before"), "written before the loss")?;
    world.run(&["uncordon", SURVIVOR])?;
    until_web_starts_in(&world, LOST).await?;

    lose_cluster(&mut world).await?;
    let starts_before_loss = starts_of_web(&world, LOST)?;
    let plan = make_failover(&world, "web").await?;
    let shown = world.run(&["plan", "show", &plan])?;
    assert!(shown.lines().any(|line| line.contains("shop") && line.contains("its data is only there")), "{shown}");
    assert!(shown.contains("web loses its secrets"), "{shown}");
    let refusal = world.run(&["plan", "apply", &plan]).err().context("the failover was applied without a confirmation")?;
    assert!(refusal.to_string().contains("confirm with --confirm-stopped"), "{refusal}");
    assert_eq!(world.get("tenant", "web")?["status"]["cluster"], LOST);
    world.watch(&["plan", "apply", &plan, "--confirm-stopped", "--watch"])?;
    until_web_starts_in(&world, SURVIVOR).await?;
    assert_eq!(world.volume("shop")?.as_ref(), Some(&old), "a tenant with data stays unless the loss is accepted");

    // The agent returns, and finds the folders of both tenants.
    world.stop().await?;
    world.resume(&[])?;
    until_silence_is(&world, LOST, false).await?;
    until_shop_writes_to(&old).await?;

    lose_cluster(&mut world).await?;
    assert_eq!(starts_of_web(&world, LOST)?, starts_before_loss, "the returning agent has started web again");
    let plan = make_failover(&world, "shop").await?;
    world.watch(&["plan", "apply", &plan, "--confirm-stopped", "--accept-loss", "--watch"])?;
    let new = until("shop has a new volume", async || world.volume("shop")?.filter(|new| *new != old).context("no new volume")).await?;
    until_shop_writes_to(&new).await?;
    assert!(old.join("before").exists() && !new.join("before").exists(), "the new volume starts empty");
    assert!(!world.run(&["get", "clusters"])?.contains(LOST), "the lost cluster is forgotten");
    Ok(())
}

#[test]
fn only_a_cluster_of_an_earlier_start_can_be_down() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("fleet");
    let refused = cli::offline(&["dev", "--down", LOST, "--data", &data.display().to_string()])?;
    assert!(refused.code == 2 && refused.text.contains("has never run in"), "{refused:?}");
    assert!(!data.exists());
    Ok(())
}
