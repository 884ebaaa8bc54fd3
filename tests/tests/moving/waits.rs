//! Waits that must not succeed: the service has no more work, but the purpose of the command does not hold.

use anyhow::{Context, Result, ensure};
use roadstead_tests::cli::Finished;
use roadstead_tests::process::{Process, until};
use rustix::process::Signal;

use crate::moving::commands::says;
use crate::moving::world::World;

fn fails(world: &World, line: &str, code: i32, text: &str) -> Result<()> {
    let finished = Finished::new(&world.command(&Vec::from_iter(line.split(' ')))?.output()?);
    ensure!(finished.code == code, "`{line}` ended with {}: {}", finished.code, finished.text);
    says(&finished.text, &[text])
}

/// Restarts `dev` without the agent and the processes of a tenant's cluster. Returns the cluster.
async fn cut_off(world: &mut World, tenant: &str) -> Result<String> {
    let cluster = world.get("tenant", tenant)?["status"]["cluster"].as_str().context("the tenant has no cluster")?.to_owned();
    world.stop().await?;
    world.resume(&["--down", &cluster])?;
    Ok(cluster)
}

#[tokio::test]
async fn a_tenant_that_a_restored_backup_lacks_does_not_count_as_deleted() -> Result<()> {
    let mut world = World::start().await?;
    let backup = world.path("backup").display().to_string();
    world.run(&["admin", "backup", "-o", &backup])?;
    world.place("later").await?;
    cut_off(&mut world, "later").await?;
    world.run(&["admin", "restore", &backup, "--i-know"])?;
    until("the wait names the missing reports", async || {
        fails(&world, "wait tenant later --for deleted --timeout 2s", 5, "until all clusters have reported")
    })
    .await?;

    world.stop().await?;
    world.resume(&[])?;
    fails(&world, "wait tenant later --for deleted", 1, "may still run as the orphan later-")?;
    fails(&world, "delete tenant later --ignore-not-found", 1, "may still run as the orphan later-")?;
    fails(&world, "get tenant later", 3, "orphan")?;
    says(&world.run(&["wait", "tenant", "never", "--for", "deleted"])?, &["tenant/never is deleted"])
}

#[tokio::test]
async fn a_move_whose_source_is_forgotten_has_not_succeeded() -> Result<()> {
    let mut world = World::start().await?;
    world.place("acme").await?;
    let source = cut_off(&mut world, "acme").await?;
    until("the move begins", async || world.run(&["move", "acme"])).await?;
    let log = world.path("wait.log");
    let mut wait = Process::start("wait", &mut world.command(&["wait", "migration", "acme", "--watch"])?, &log)?;
    until("the wait follows the move", async || says(&std::fs::read_to_string(&log)?, &["tenant/acme"])).await?;
    world.run(&["forget", &source, "--i-know"])?;
    ensure!(wait.wait()?.code() == Some(1), "{}", wait.log_tail());
    says(&wait.log_tail(), &["roadstead events acme"])
}

#[tokio::test]
async fn a_roll_out_that_has_ended_does_not_hold_while_its_tenant_is_unreported_or_crashes() -> Result<()> {
    let mut world = World::start().await?;
    let crash = world.path("crash");
    for version in [1, 2] {
        world.apply(&format!(
            "apiVersion: roadstead.dev/v1\nkind: Class\nmetadata: {{name: job}}\nspec:\n  version: '{version}'\n  \
             requests: {{cpu: 10m, memory: 1Mi, pods: 1, largestPod: {{cpu: 10m, memory: 1Mi}}}}\n  \
             local: {{app: {{run: [sh, -c, 'until test -e \"$0\"; do sleep 0.{version}; done; exit 1', '{}']}}}}\n",
            crash.display()
        ))?;
    }
    world.run(&["place", "acme", "--owner", "acme", "--class", "job@1", "--wait"])?;
    world.run(&["rollout", "job@2", "--wait"])?;
    world.run(&["wait", "rollout", "job"])?;
    cut_off(&mut world, "acme").await?;
    for line in ["wait rollout job --timeout 2s", "rollout job@2 --wait --timeout 2s"] {
        until("the wait names the missing report", async || fails(&world, line, 5, "acme may not run")).await?;
    }
    world.stop().await?;
    std::fs::write(crash, "")?;
    world.resume(&[])?;
    for line in ["wait rollout job", "rollout status job --wait"] {
        until("the wait fails", async || fails(&world, line, 1, "tenant/acme is in trouble now")).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_wait_does_not_succeed_for_a_later_tenant_with_the_same_name() -> Result<()> {
    let world = World::start().await?;
    world.run(&["cordon", "own-fra-1", "own-fra-2"])?;
    world.run(&["place", "acme", "--owner", "acme", "--class", "shop-small@1.0.0"])?;
    let log = world.path("wait.log");
    let mut wait = Process::start("wait", &mut world.command(&["wait", "tenant", "acme", "--watch"])?, &log)?;
    until("the wait has read the tenant", async || says(&std::fs::read_to_string(&log)?, &["is Pending"])).await?;
    wait.signal(Signal::STOP)?;
    world.run(&["delete", "tenant", "acme"])?;
    world.run(&["uncordon", "own-fra-1", "own-fra-2"])?;
    world.place("acme").await?;
    wait.signal(Signal::CONT)?;
    ensure!(wait.wait()?.code() == Some(1), "{}", wait.log_tail());
    Ok(())
}
