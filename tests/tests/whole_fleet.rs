//! The small form of `cargo xtask bench fleet`: all features at once, with real replicas and agents, and clusters in memory.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use roadstead_tests::group::Group;
use roadstead_tests::played::fleet::{CROWDED, DRAINED, NEXT_VERSION, PlayedFleet, REPLICAS, Size};
use roadstead_tests::played::traffic::{Churn, Traffic};
use roadstead_tests::process::until;
use tokio::runtime::Handle;

const SIZE: Size = Size { tenants: 100, clusters: 6, tenant_cap: 30, idle: Duration::from_secs(2) };

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_sleeps_rolls_out_drains_and_rebalances_through_the_loss_of_all_replicas() -> Result<()> {
    let mut fleet = PlayedFleet::start(SIZE, Group::start(REPLICAS).await?, &Handle::current()).await?;
    until("every tenant has slept, and has a backup", || async {
        ensure!(fleet.unsettled() == 0);
        Ok(())
    })
    .await?;
    let traffic = Traffic::start(&fleet, Churn::SignUps).await?;
    fleet.begin_operations("25%,100%", Duration::from_secs(1)).await?;

    let (leader, killed) = (fleet.group.leader().await?, Instant::now());
    fleet.group.kill(leader)?;
    fleet.until_agents_are_back(killed).await?;
    (1..=REPLICAS).filter(|number| *number != leader).try_for_each(|number| fleet.group.kill(number))?;
    (1..=REPLICAS).try_for_each(|number| fleet.group.start_replica(number))?;
    fleet.until_agents_are_back(Instant::now()).await?;

    let client = fleet.client("viewer-test")?;
    until("the roll-out, the drain and the rebalancer have done their work", || async {
        let on_old_version = client.tenants("name : \"shop*\"", false, usize::MAX).await?.into_iter().filter_map(|tenant| tenant.spec);
        ensure!(on_old_version.filter(|spec| spec.version != NEXT_VERSION).count() == 0, "the roll-out has not reached every tenant");
        let (drained, crowded) = (fleet.clusters[DRAINED].tenants().len(), fleet.clusters[CROWDED].tenants().len());
        ensure!(drained == 0 && crowded < SIZE.tenant_cap as usize, "{drained} tenants are not drained, and {crowded} are crowded");
        Ok(())
    })
    .await?;
    traffic.stop(&fleet).await?;
    fleet.verify().await?;
    let counts = fleet.witness.counts();
    assert!(counts.wakes > 0 && counts.moves > 0 && counts.backups >= SIZE.tenants.into(), "{counts:?}");
    Ok(())
}
