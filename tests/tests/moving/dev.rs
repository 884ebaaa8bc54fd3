//! Tenants move between two clusters of `roadstead dev`, with real processes and files.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use roadstead_tests::process::until;

use crate::world::World;

fn content(volume: &Path, file: &str) -> Option<String> {
    std::fs::read_to_string(volume.join(file)).ok()
}

#[tokio::test]
async fn a_tenant_moves_with_its_files_and_returns_with_what_it_wrote_since() -> Result<()> {
    let world = World::start().await?;
    let old = world.place("acme")?;
    std::fs::write(old.join("before"), "written before the move")?;
    world.run(&["move", "acme", "--max-stop", "1h", "--wait"])?;
    let target = world.get("tenant", "acme")?["status"]["cluster"].as_str().context("the tenant has no cluster")?.to_owned();
    let new = world.volume("acme")?.context("the tenant has no volume after the move")?;
    ensure!(old != new, "the tenant is still in {}", old.display());
    assert_eq!(content(&new, "before").as_deref(), Some("written before the move"));
    let identity = |volume: &Path| content(volume, ".roadstead-volume");
    assert_ne!(identity(&old), identity(&new), "each volume keeps its own identity");

    std::fs::write(new.join("since"), "written since the move")?;
    world.run(&["migration", "back", "acme", "--wait"])?;
    assert!(world.run(&["migration", "back", "acme", "--wait"])?.contains("was sent back already"));
    let repeated = world.run(&["move", "acme", "--to", &target, "--wait"]).expect_err("a repeated move does not reverse the return");
    assert!(format!("{repeated:#}").contains("was sent back from"), "{repeated:#}");
    assert_eq!(world.volume("acme")?.as_ref(), Some(&old));
    assert_eq!(content(&old, "since").as_deref(), Some("written since the move"));
    Ok(())
}

#[tokio::test]
async fn the_old_volumes_are_deleted_after_the_soak_time() -> Result<()> {
    let world = World::start().await?;
    let old = world.place("acme")?;
    world.run(&["move", "acme", "--max-stop", "1h", "--soak", "1ms", "--wait"])?;
    until("the migration has ended", async || {
        let migrations = world.run(&["migration", "list"])?;
        ensure!(!migrations.contains("acme"), "{migrations}");
        Ok(())
    })
    .await?;
    ensure!(!old.exists(), "{} still exists", old.display());
    ensure!(world.volume("acme")?.is_some_and(|volume| volume.exists()), "the new volume is gone");
    Ok(())
}

#[tokio::test]
async fn a_repeated_move_fails_while_its_tenant_is_down() -> Result<()> {
    let world = World::start().await?;
    world.apply(
        "apiVersion: roadstead.dev/v1\nkind: Class\nmetadata: {name: frail}\nspec:\n  version: 1.0.0\n  \
         requests: {cpu: 10m, memory: 1Mi, pods: 1, largestPod: {cpu: 10m, memory: 1Mi}}\n  volumes: [{name: data, size: 1Mi}]\n  \
         local: {app: {run: [sh, -c, 'while test ! -e \"$0/crash\"; do sleep 1; done; exit 1', '{{ volumes.data }}']}}\n",
    )?;
    world.run(&["place", "acme", "--owner", "acme", "--class", "frail@1.0.0", "--wait"])?;
    world.run(&["move", "acme", "--max-stop", "1h", "--wait"])?;
    let target = world.get("tenant", "acme")?["status"]["cluster"].as_str().context("the tenant has no cluster")?.to_owned();
    let repeat = || world.watch(&["move", "acme", "--to", &target, "--watch"]);
    until("the repeated move succeeds", async || repeat()).await?;
    world.watch(&["move", "acme", "--to", &target, "--hold", "--watch"]).expect_err("the earlier move was not held");
    std::fs::write(world.volume("acme")?.context("the tenant has no volume")?.join("crash"), "")?;
    until("the repeated move fails", async || {
        let answer = repeat().map_err(|error| format!("{error:#}"));
        ensure!(answer.as_ref().is_err_and(|error| error.contains("not in their desired state")), "{answer:?}");
        Ok(())
    })
    .await
}
