//! PostgreSQL, with its data and its WAL on two volumes, is backed up from snapshots while pgbench writes. Then its cluster is lost.
//!
//! In reading order: [`fleet`] (clusters and store), [`bank`] (load and checks), [`repository`] (plain restic), [`adopted`],
//! [`mid_move`] and [`operated`] (other tenants).

mod fleet;
mod bank;
mod repository;
mod adopted;
mod mid_move;
mod operated;

use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::cli::Finished;
use roadstead_tests::process::until;
use serde_json::json;

use self::bank::{Bank, Writes};
use self::fleet::{Fleet, Site};
use self::repository::Repository;

const BACKUPS: usize = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_backup_of_a_busy_database_is_intact_and_the_last_one_survives_the_cluster() -> Result<()> {
    let (fleet, [source, target]) = Fleet::start().await?;
    let repository = place(&fleet).await.with_context(|| source.state())?;
    let acknowledged = back_up_under_load(&fleet, &source).with_context(|| source.state())?;

    let tags = repository.tags("Requested")?;
    ensure!(tags.len() == BACKUPS, "the repository has the requested backups {tags:?}");
    for (tag, writes) in tags.iter().zip(&acknowledged) {
        bank::check_files(repository.fetch(tag, &["data", "wal"])?.path(), writes).await.with_context(|| format!("in {tag}"))?;
    }
    try_clone_and_erase(&fleet, &source, &target, &acknowledged[BACKUPS - 1]).with_context(|| source.state() + &target.state())?;
    until("only the tenant's own claims and its last snapshots remain", || async {
        let left = source.kubectl("get -A pvc,volumesnapshots,volumegroupsnapshots -o jsonpath={.items[*].kind}")?;
        ensure!(left == "PersistentVolumeClaim ".repeat(3) + "VolumeSnapshot VolumeSnapshot VolumeGroupSnapshot", "{left}");
        Ok(())
    })
    .await?;
    let phases = source.kubectl("get -A pvc -o jsonpath={.items[*].status.phase}")?;
    ensure!(phases == "Bound Pending Bound", "a backup has bound a claim: {phases}");

    drop(source);
    fail_over(&fleet).await.with_context(|| target.state())?;
    bank_in(&target)?.check(&acknowledged[BACKUPS - 1]).context("after the failover")?;

    fleet.run("delete tenant acme --purge")?;
    until("the agent's pod has marked the repository", async || repository.check_marked()).await
}

/// Places the tenant in the source, and waits for its scheduled backup.
async fn place(fleet: &Fleet) -> Result<Repository> {
    fleet.run("cordon target")?;
    fleet.run("place acme --owner acme --class bank@1.0.0 --wait")?;
    fleet.run("uncordon target")?;
    until_backed_up(fleet, "acme").await
}

async fn until_backed_up(fleet: &Fleet, tenant: &str) -> Result<Repository> {
    let name = until("the tenant has its first backup", || async {
        let status = fleet.json(&format!("get tenant {tenant}"))?["status"]["backup"].take();
        ensure!(status["newest"].is_object(), "{status}");
        status["repository"].as_str().map(str::to_owned).context("the tenant has no repository")
    })
    .await?;
    let password = fleet.run(&format!("backup password {name} --recovery-key recovery.key"))?;
    let repository = Repository { location: format!("{}/{name}", fleet.s3.location()), password };
    repository.check_key_is_replaced().map(|()| repository)
}

/// Returns the writes that were acknowledged before each backup.
fn back_up_under_load(fleet: &Fleet, source: &Site) -> Result<Vec<Writes>> {
    let bank = bank_in(source)?;
    bank.create_tables()?;
    let (load, mut acknowledged) = (bank.start_load()?, Vec::new());
    for number in 1..=BACKUPS {
        let writes = bank.writes()?;
        ensure!(acknowledged.last() != Some(&writes), "pgbench wrote nothing during a backup");
        let backup = fleet.json("backup acme --watch")?;
        println!("backup {number}, after {} writes: {backup}", writes.len());
        ensure!(backup["consistency"] == "Snapshot", "backup {number} is not from a snapshot: {backup}");
        acknowledged.push(writes);
    }
    println!("the longest transaction of pgbench took {:?}", load.finish()?);
    Ok(acknowledged)
}

fn try_clone_and_erase(fleet: &Fleet, source: &Site, target: &Site, acknowledged: &Writes) -> Result<()> {
    for command in ["backup verify acme --wait", "cordon source", "clone acme twin --wait", "uncordon source"] {
        println!("{}", fleet.run(command)?);
    }
    bank_in(target)?.check(acknowledged).context("in the clone")?;
    fleet.run("backup twin --wait")?;
    println!("{}", fleet.run("delete tenant twin --purge --erase --wait")?);
    let listed = fleet.run(&format!("restore --from {} --recovery-key recovery.key --dry-run", fleet.s3.location()))?;
    ensure!(listed.contains("is left out: its tenant exists") && listed.contains("is left out: it was erased"), "{listed}");
    bank_in(source)?.check(acknowledged).context("in the original")
}

async fn fail_over(fleet: &Fleet) -> Result<()> {
    fleet.apply("Policy", "default", &json!({"silentAfter": "30s"}))?;
    let plan = until("a failover has a place for the tenant", || async {
        ensure!(fleet.json("get cluster source")?["status"]["silent"] == true, "the source is not silent yet");
        let name = fleet.run("plan failover source -o name")?;
        let plan = fleet.json(&format!("plan show {name}"))?;
        ensure!(plan["moves"][0]["target"] == "target", "{plan}");
        Ok(name)
    })
    .await?;
    fleet.run(&format!("plan apply {plan} --confirm-stopped --restore --recovery-key recovery.key --watch")).map(drop)
}

fn bank_in(site: &Site) -> Result<Bank> {
    let host = site.kubectl("get pods -A -l app=db -o jsonpath={.items[0].status.podIP}")?;
    ensure!(!host.is_empty(), "the database has no address");
    Ok(Bank { host })
}

/// The trimmed standard output of a command that must succeed.
fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("failed to start {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed:\n{}", Finished::new(&output).text);
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
