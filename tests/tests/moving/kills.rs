//! Each part of the fleet is killed in every stage of a migration. No acknowledged write is lost, and the tenant never runs twice at the same time.

use std::fs;
use std::os::unix::fs::MetadataExt;

use anyhow::{Result, ensure};
use roadstead_api::v1::MigrationStage as Stage;
use roadstead_tests::process::until;

use crate::moving::fleet::{Fleet, RELAY, SOURCE, TARGET};

/// Calls `kill` in every stage, with the source and the target of the migration.
async fn in_every_stage(replicas: usize, kill: impl AsyncFn(&mut Fleet, &'static str, &'static str) -> Result<()>) -> Result<()> {
    let mut fleet = Fleet::start(replicas).await?;
    // Limit the bandwidth, so that the first round lasts long enough to be interrupted.
    fleet.set_policy("{moves: {bandwidth: {link: 4M}}}")?;
    let noise = fleet.write_noise(3_000_000)?;
    fleet.move_until(Stage::Reserve, "1ms").await?;
    for stage in [Stage::Reserve, Stage::PreCopy, Stage::Quiesce, Stage::FinalCopy, Stage::Activate, Stage::Cleanup] {
        fleet.hold(stage)?;
        fleet.until_stage(stage).await?;
        if stage == Stage::PreCopy {
            until("data arrives", async || {
                ensure!(fs::metadata(fleet.volume(TARGET)?.join("noise"))?.blocks() > 0);
                Ok(())
            })
            .await?;
        } else if stage == Stage::Activate {
            fleet.runs_in(TARGET).await?;
        }
        kill(&mut fleet, SOURCE, TARGET).await?;
    }
    fleet.release()?;
    fleet.ends_in(TARGET, SOURCE).await?;
    ensure!(fs::read(fleet.volume(TARGET)?.join("noise"))? == noise, "the interrupted file differs");
    fs::remove_file(fleet.volume(TARGET)?.join("noise"))?;

    fleet.run(&["move", "acme", "--hold"])?;
    fleet.until_stage(Stage::PreCopy).await?;
    fleet.hold(Stage::RollBack)?;
    fleet.run(&["migration", "abort", "acme"])?;
    fleet.until_stage(Stage::RollBack).await?;
    kill(&mut fleet, TARGET, SOURCE).await?;
    fleet.release()?;
    fleet.ends_in(TARGET, SOURCE).await?;

    fleet.move_until(Stage::Soak, "1h").await?;
    kill(&mut fleet, TARGET, SOURCE).await?;
    fleet.release()?;
    fleet.is_intact_in(SOURCE).await?;
    fleet.run(&["migration", "back", "acme"])?;
    fleet.is_intact_in(TARGET).await
}

#[tokio::test]
async fn a_move_survives_a_kill_of_the_sources_agent_and_mover_in_every_stage() -> Result<()> {
    in_every_stage(1, async |fleet, source, _| fleet.restart(source)).await
}

#[tokio::test]
async fn a_move_survives_a_kill_of_the_targets_agent_and_mover_in_every_stage() -> Result<()> {
    in_every_stage(1, async |fleet, _, target| fleet.restart(target)).await
}

#[tokio::test]
async fn a_move_survives_a_kill_of_the_relay_in_every_stage() -> Result<()> {
    in_every_stage(1, async |fleet, _, _| fleet.restart(RELAY)).await
}

#[tokio::test]
async fn a_move_survives_a_kill_of_the_leader_in_every_stage() -> Result<()> {
    in_every_stage(3, async |fleet, _, _| {
        let leader = fleet.group.leader().await?;
        fleet.group.kill(leader)?;
        fleet.replica = fleet.group.leader().await?;
        fleet.group.start_replica(leader)?;
        fleet.group.wait_until_it_answers(leader).await
    })
    .await
}
