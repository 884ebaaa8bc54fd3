//! Starts a fleet of the chosen size, and waits until it has settled.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use roadstead_tests::group::Group;
use roadstead_tests::played::fleet::{AWAKE_SHARE, PlayedFleet, Size};
use roadstead_tests::played::traffic::{Churn, Traffic};
use roadstead_tests::process::HUNG_AFTER;
use tokio::runtime::Handle;

/// The mean number of tenants in a cluster. It gives 150 clusters for 100,000 tenants.
const TENANTS_PER_CLUSTER: u32 = 667;
const TENANT_CAP: u32 = 1_000;
/// A smaller fleet has smaller clusters: two are full, one is drained, and the others need room for those tenants.
const FEWEST_CLUSTERS: u32 = 10;
/// One roll-out takes at most 100,000 tenants, and sign-ups have added to the fleet.
pub(super) const COHORTS: &str = "5%,25%,95%";
/// How long the tenants of a cohort must stay ready, and how long a move's old volumes stay.
pub(super) const OBSERVATION: Duration = Duration::from_secs(10);
/// The pause between two lines of progress while the fleet settles.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct Scale {
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1_000..))]
    pub(super) tenants: u32,
    /// Seconds after which an idle tenant sleeps. With 100, 5 % of 100,000 tenants are awake at 50 wakes a second.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(2..))]
    pub(super) idle: u64,
}

impl Scale {
    /// Starts a fleet with its traffic, and waits until the tenants with which it was filled have fallen asleep and made their backups.
    pub(super) async fn settled(self, group: Group, churn: Churn, engines: &Handle) -> Result<(PlayedFleet, Traffic)> {
        let (tenants, idle, began) = (self.tenants, Duration::from_secs(self.idle), Instant::now());
        let clusters = tenants.div_ceil(TENANTS_PER_CLUSTER).max(FEWEST_CLUSTERS);
        let size = Size { tenants, clusters, tenant_cap: TENANT_CAP.min(2 * tenants / clusters), idle };
        let fleet = PlayedFleet::start(size, group, engines).await?;
        let (mut fewest, mut fell_at) = (u64::MAX, Instant::now());
        eprintln!("{tenants} tenants are placed in {clusters} clusters; the replicas' logs are in {}", fleet.group.folder().display());
        while fewest > 0 {
            tokio::time::sleep(PROGRESS_EVERY).await;
            let left = fleet.unsettled();
            eprintln!(
                "{:>4} s: {left} tenants have yet to sleep and make a backup; {:?}",
                began.elapsed().as_secs(),
                fleet.witness.counts()
            );
            if left < fewest {
                (fewest, fell_at) = (left, Instant::now());
            }
            ensure!(fell_at.elapsed() < idle + HUNG_AFTER, "the fleet does not settle");
        }
        let traffic = Traffic::start(&fleet, churn).await?;
        eprintln!("customers arrive; after {} s, {} % of the tenants are awake", idle.as_secs(), AWAKE_SHARE * 100.0);
        tokio::time::sleep(idle).await;
        Ok((fleet, traffic))
    }
}
