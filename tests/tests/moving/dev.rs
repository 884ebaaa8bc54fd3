//! Tenants move between two clusters of `roadstead dev`, with real processes and files.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use roadstead_tests::disk::{SmallDisk, not_run};
use roadstead_tests::process::{Process, until};

use crate::moving::world::World;

fn content(volume: &Path, file: &str) -> Option<String> {
    std::fs::read_to_string(volume.join(file)).ok()
}

#[tokio::test]
async fn a_tenant_moves_with_its_files_and_returns_with_what_it_wrote_since() -> Result<()> {
    let world = World::start().await?;
    let old = world.place("acme").await?;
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
async fn after_a_restore_a_move_into_an_old_copy_does_not_pass_for_a_return() -> Result<()> {
    let world = World::start().await?;
    let cluster = || anyhow::Ok(world.get("tenant", "acme")?["status"]["cluster"].as_str().unwrap_or_default().to_owned());
    world.place("acme").await?;
    let (first, backup) = (cluster()?, world.path("backup").display().to_string());
    world.run(&["move", "acme", "--max-stop", "1h", "--wait"])?;
    world.run(&["admin", "backup", "-o", &backup])?;
    world.run(&["move", "acme", "--to", &first, "--max-stop", "1h", "--wait"])?;
    world.run(&["admin", "restore", &backup, "--i-know"])?;
    until("the service has followed the reports", async || {
        ensure!(cluster()? == first, "it has not");
        Ok(())
    })
    .await?;
    let refusal = world.run(&["migration", "back", "acme"]).expect_err("the tenant was not sent back");
    assert!(format!("{refusal:#}").contains("whether that was a return"), "{refusal:#}");
    Ok(())
}

#[tokio::test]
async fn the_old_volumes_are_deleted_after_the_soak_time() -> Result<()> {
    let world = World::start().await?;
    let old = world.place("acme").await?;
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

#[tokio::test]
async fn a_tenant_leaves_a_full_disk_or_runs_again_if_its_handover_cannot_be_recorded() -> Result<()> {
    if let Err(why) = SmallDisk::possible()? {
        return not_run("a move from a full disk", &why);
    }
    let world = World::start().await?;
    world.apply(
        "apiVersion: roadstead.dev/v1\nkind: Class\nmetadata: {name: idle}\nspec:\n  version: 1.0.0\n  \
         requests: {cpu: 10m, memory: 1Mi, pods: 1, largestPod: {cpu: 10m, memory: 1Mi}}\n  volumes: [{name: data, size: 1Mi}]\n  \
         local: {app: {run: [sleep, '3600']}}\n",
    )?;
    let disk = SmallDisk::mount(&world.path("fleet/clusters/own-fra-1/tenants"), 1)?;
    world.run(&["cordon", "own-fra-2"])?;
    world.run(&["place", "acme", "--owner", "acme", "--class", "idle@1.0.0", "--wait"])?;
    world.run(&["uncordon", "own-fra-2"])?;
    let old = world.volume("acme")?.context("the tenant has no volume")?;
    std::fs::write(old.join("kept"), "data")?;

    std::fs::remove_file(old.join("../../tenant.spare"))?;
    disk.fill()?;
    world.watch(&["move", "acme", "--max-stop", "1h", "--watch"]).expect_err("the source has recorded the handover");
    let events = world.run(&["events", "acme"])?;
    ensure!(events.lines().any(|line| line.contains("rolled-back") && line.contains("No space left")), "{events}");

    disk.free()?;
    world.run(&["hibernate", "acme", "--wait"])?;
    world.run(&["wake", "acme", "--wait"])?;
    disk.fill()?;
    world.run(&["move", "acme", "--max-stop", "1h", "--wait"])?;
    let new = world.volume("acme")?.context("the tenant has no volume after the move")?;
    ensure!(new != old && content(&new, "kept").as_deref() == Some("data"), "the tenant is in {}", new.display());
    Ok(())
}

#[tokio::test]
async fn a_restore_waits_until_a_move_has_started_its_tenant_again() -> Result<()> {
    let world = World::start().await?;
    let (backup, log) = (world.path("backup").display().to_string(), world.path("restore.log"));
    // The process ends only when its volume has no file `busy`.
    world.apply(
        "apiVersion: roadstead.dev/v1\nkind: Class\nmetadata: {name: slow}\nspec:\n  version: 1.0.0\n  \
         requests: {cpu: 10m, memory: 1Mi, pods: 1, largestPod: {cpu: 10m, memory: 1Mi}}\n  volumes: [{name: data, size: 1Mi}]\n  \
         quiesce: {within: 5m, steps: []}\n  local: {app: {run: [sh, -c, 'end() { while test -e \"$0/busy\"; do sleep 0.1; done; exit; }; \
         trap end TERM; touch \"$0/up\"; while :; do sleep 0.1; done', '{{ volumes.data }}']}}\n",
    )?;
    world.run(&["place", "acme", "--owner", "acme", "--class", "slow@1.0.0", "--wait"])?;
    let old = world.volume("acme")?.context("the tenant has no volume")?;
    until("the process handles SIGTERM", async || content(&old, "up").context("it has not started")).await?;
    std::fs::write(old.join("busy"), "")?;
    world.run(&["admin", "backup", "-o", &backup])?;
    world.run(&["move", "acme", "--max-stop", "1h"])?;
    let contains = |text: String, part: &str| text.contains(part).then_some(()).context(text);
    until("the stop has begun", async || contains(world.run(&["get", "migrations"])?, "Quiesce")).await?;
    let mut restore = Process::start("restore", &mut world.command(&["admin", "restore", &backup, "--i-know"])?, &log)?;
    until("the restore waits", async || contains(std::fs::read_to_string(&log)?, "have stopped these tenants: acme")).await?;
    std::fs::remove_file(old.join("busy"))?;
    ensure!(restore.wait()?.success(), "{}", restore.log_tail());
    until("the tenant runs in the move's target", async || {
        ensure!(world.get("tenant", "acme")?["status"]["phase"] == "Running" && world.volume("acme")?.is_some_and(|new| new != old));
        Ok(())
    })
    .await
}

#[tokio::test]
async fn the_wait_for_a_new_tenant_outlasts_a_crash_just_after_its_start() -> Result<()> {
    let world = World::start().await?;
    world.apply(
        "apiVersion: roadstead.dev/v1\nkind: Class\nmetadata: {name: brief}\nspec:\n  version: 1.0.0\n  \
         requests: {cpu: 10m, memory: 1Mi, pods: 1, largestPod: {cpu: 10m, memory: 1Mi}}\n  volumes: [{name: data, size: 1Mi}]\n  \
         local: {app: {run: [sh, -c, 'cd \"$0\"; test -e crashed && exec sleep 999; sleep 2; : > crashed', '{{ volumes.data }}']}}\n",
    )?;
    world.run(&["place", "acme", "--owner", "acme", "--class", "brief@1.0.0", "--wait"])?;
    ensure!(world.volume("acme")?.is_some_and(|volume| volume.join("crashed").exists()), "the wait has ended before the crash");
    Ok(())
}
