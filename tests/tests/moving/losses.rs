//! Tests of migrations in which a part of the fleet is lost, cut off or outdated, or in which the copy cannot be completed.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use roadstead_api::v1::admin_service_client::AdminServiceClient;
use roadstead_api::v1::{self, MigrationStage as Stage};
use roadstead_tests::process::until;
use rustix::process::Signal;

use crate::moving::fleet::{Fleet, RELAY, SOURCE, TARGET};

/// The policy's `silentAfter` while a test waits for a silent cluster.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// Waits until the placement service has noticed that a cluster is silent. Lowers `silentAfter` only for this wait, because on a busy
/// machine the healthy cluster would often count as silent, too.
async fn until_silent(fleet: &Fleet, cluster: &str) -> Result<()> {
    fleet.set_policy(&format!("{{silentAfter: {}s}}", SILENT_AFTER.as_secs()))?;
    fleet.until_cluster(cluster, "Silent").await?;
    fleet.set_policy("{silentAfter: 1h}")
}

/// Waits until a cluster is silent. Returns the stage of the migration at that time.
async fn stage_when_silent(fleet: &Fleet, cluster: &str) -> Result<Stage> {
    until_silent(fleet, cluster).await?;
    Ok(fleet.until_migration("the tenant moves", |_| true).await?.stage())
}

/// Begins a move that waits for its switch, and waits for a complete copy. Returns writes that this copy must contain.
async fn copy_and_hold(fleet: &Fleet) -> Result<Vec<String>> {
    fleet.runs_in(SOURCE).await?;
    let writes = fleet.acknowledged();
    fleet.run(&["move", "acme", "--hold", "--soak", "1ms"])?;
    fleet.until_migration("a round is verified", |migration| migration.verified_round.is_some()).await?;
    Ok(writes)
}

#[tokio::test]
async fn a_partition_during_the_stop_delays_the_switch() -> Result<()> {
    let mut fleet = Fleet::start(1).await?;
    fleet.move_until(Stage::Quiesce, "1ms").await?;
    let mut relay = fleet.take(RELAY)?;
    relay.signal(Signal::STOP)?;
    fleet.cut_off(SOURCE)?;
    fleet.release()?;
    // The stop ends if only the target is silent. So the source's last report must be overdue before `silentAfter` is lowered: then the
    // source counts as silent no later than the target. A longer delay on a busy machine does no harm.
    tokio::time::sleep(SILENT_AFTER * 3).await;
    assert_eq!(stage_when_silent(&fleet, SOURCE).await?, Stage::Quiesce);
    // The short `silentAfter` may have made the target count as silent, too. Wait for its next report, because a silent target ends the
    // stop.
    fleet.set_policy("{silentAfter: 10m}")?;
    until("the target reports", async || {
        let clusters = fleet.run(&["get", "clusters"])?;
        ensure!(!clusters.lines().any(|line| line.trim_start().starts_with(TARGET) && line.contains("Silent")), "{clusters}");
        Ok(())
    })
    .await?;
    fleet.reconnect(SOURCE)?;
    fleet.until_stage(Stage::FinalCopy).await?;
    // All writes so far were made in the source.
    fleet.has_writes(SOURCE, &fleet.acknowledged())?;
    relay.signal(Signal::CONT)?;
    fleet.ends_in(TARGET, SOURCE).await
}

#[tokio::test]
async fn a_source_that_is_lost_before_the_switch_needs_a_confirmation() -> Result<()> {
    let mut fleet = Fleet::start(1).await?;
    let copied = copy_and_hold(&fleet).await?;
    fleet.lose(SOURCE).await?;
    // The restarted agent remembers no round of copying, but the complete copy still exists.
    fleet.restart(TARGET)?;
    assert_eq!(stage_when_silent(&fleet, SOURCE).await?, Stage::PreCopy);
    fleet.run(&["migration", "confirm-stopped", "acme", "--i-know"])?;
    fleet.runs_in(TARGET).await?;
    fleet.has_writes(TARGET, &copied)?;
    fleet.restart(SOURCE)?;
    until("the source has deleted its volume", async || {
        ensure!(fleet.volume(SOURCE).is_err());
        Ok(())
    })
    .await?;
    fleet.runs_in(TARGET).await.map(drop)
}

#[tokio::test]
async fn a_source_that_is_lost_after_the_switch_does_not_disturb_the_tenant() -> Result<()> {
    let mut fleet = Fleet::start(1).await?;
    fleet.move_until(Stage::Activate, "1ms").await?;
    fleet.take(SOURCE)?.kill()?;
    fs::remove_dir_all(fleet.path(SOURCE))?;
    fleet.release()?;
    fleet.is_intact_in(TARGET).await?;
    stage_when_silent(&fleet, SOURCE).await?;
    fleet.run(&["forget", SOURCE, "--i-know"])?;
    fleet.ends_in(TARGET, SOURCE).await
}

#[tokio::test]
async fn after_the_loss_of_the_target_the_source_runs_again_only_if_the_target_is_forgotten() -> Result<()> {
    let mut fleet = Fleet::start(1).await?;
    fleet.move_until(Stage::Activate, "1ms").await?;
    let log = fleet.volume(SOURCE)?.join("log");
    let at_switch = fs::read_to_string(&log)?;
    fleet.lose(TARGET).await?;
    fleet.release()?;
    assert_eq!(stage_when_silent(&fleet, TARGET).await?, Stage::Activate);
    assert_eq!(fs::read_to_string(&log)?, at_switch);
    fleet.run(&["forget", TARGET, "--i-know"])?;
    fleet.runs_in(SOURCE).await?;
    assert!(fs::read_to_string(&log)?.starts_with(&at_switch));
    Ok(())
}

#[tokio::test]
async fn a_duplicate_agent_that_missed_the_move_does_not_start_the_tenant_again() -> Result<()> {
    /// These writes take longer than the delay after which an agent restarts a process.
    const WRITES: usize = 50;
    let mut fleet = Fleet::start(1).await?;
    let mut duplicate = fleet.take(SOURCE)?;
    // The agent must not be paused while it has locked its cluster's folder.
    let folder = fs::File::open(fleet.path(SOURCE))?;
    folder.lock()?;
    duplicate.signal(Signal::STOP)?;
    folder.unlock()?;
    fleet.restart(SOURCE)?;
    fleet.move_until(Stage::Soak, "1h").await?;
    fleet.release()?;
    fleet.cut_off(SOURCE)?;
    duplicate.signal(Signal::CONT)?;
    for _ in 0..WRITES {
        fleet.runs_in(TARGET).await?;
    }
    fleet.take(SOURCE)?.kill()?;
    fleet.reconnect(SOURCE)?;
    fleet.run(&["migration", "back", "acme"])?;
    fleet.is_intact_in(SOURCE).await
}

#[tokio::test]
async fn a_stale_leader_does_not_switch_a_migration_that_was_aborted() -> Result<()> {
    let mut fleet = Fleet::start(3).await?;
    fleet.move_until(Stage::FinalCopy, "1ms").await?;
    let stale = fleet.group.leader().await?;
    fleet.group.pause(stale)?;
    fleet.replica = stale % 3 + 1;
    fleet.until_stage(Stage::FinalCopy).await?;
    fleet.run(&["migration", "abort", "acme"])?;
    // The old leader resumes during the last copy, while the agents send their reports for that stage.
    fleet.release()?;
    fleet.group.resume(stale)?;
    fleet.replica = stale;
    fleet.ends_in(SOURCE, TARGET).await
}

#[tokio::test]
async fn a_target_with_a_revoked_certificate_does_not_get_the_tenant() -> Result<()> {
    let fleet = Fleet::start(1).await?;
    let writer = fleet.runs_in(SOURCE).await?;
    copy_and_hold(&fleet).await?;
    fleet.group.pki(&["revoke", &format!("agent-{TARGET}")])?;
    until("the certificate is refused", async || {
        let mut client = AdminServiceClient::new(fleet.group.channel(1, &format!("agent-{TARGET}"))?);
        let answer = client.get_status(v1::GetStatusRequest {}).await;
        ensure!(answer.is_err_and(|status| status.code() != tonic::Code::PermissionDenied));
        Ok(())
    })
    .await?;
    until_silent(&fleet, TARGET).await?;
    fleet.run(&["migration", "switch", "acme"])?;
    fleet.until_migration("the target is awaited", |migration| migration.waits_for.contains("target does not report")).await?;
    assert_eq!(fleet.runs_in(SOURCE).await?, writer);
    fleet.group.pki(&["issue", "agent", TARGET])?;
    fleet.ends_in(TARGET, SOURCE).await
}

#[tokio::test]
async fn a_writer_that_never_converges_is_not_stopped() -> Result<()> {
    let fleet = Fleet::start(1).await?;
    let writer = fleet.runs_in(SOURCE).await?;
    // At this rate, every round of copying takes longer than the allowed stop of the tenant.
    fleet.set_policy("{moves: {bandwidth: {link: 1M}, maxRounds: 3, ifTooLong: abort}}")?;
    fleet.write_noise(300_000)?;
    fleet.run(&["move", "acme", "--max-stop", "1ms"])?;
    let write = async {
        loop {
            fleet.write_noise(300_000)?;
            fleet.runs_in(SOURCE).await?;
        }
    };
    tokio::select! {
        ended = fleet.ends_in(SOURCE, TARGET) => ended?,
        failed = write => return failed,
    }
    assert_eq!(fleet.runs_in(SOURCE).await?, writer);
    Ok(())
}

#[tokio::test]
async fn a_wrong_volume_in_the_source_is_not_mirrored() -> Result<()> {
    let fleet = Fleet::start(1).await?;
    let copied = copy_and_hold(&fleet).await?;
    let (volume, wrong) = (fleet.volume(SOURCE)?, fleet.path("wrong"));
    fs::create_dir(&wrong)?;
    fs::write(wrong.join("foreign"), "data of another tenant")?;
    rustix::fs::renameat_with(rustix::fs::CWD, &volume, rustix::fs::CWD, &wrong, rustix::fs::RenameFlags::EXCHANGE)?;
    fleet.until_migration("the volume is refused", |migration| migration.source_trouble.contains("was replaced")).await?;
    assert!(!fleet.volume(TARGET)?.join("foreign").exists());
    fleet.has_writes(TARGET, &copied)
}
