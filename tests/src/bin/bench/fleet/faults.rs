//! What floods, killed replicas and a lost cluster cost the other callers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use roadstead_tests::played::fleet::{FULL, PlayedFleet, REPLICAS};
use roadstead_tests::played::flood::{Flood, Kind};
use roadstead_tests::played::traffic::{Call, Traffic};
use roadstead_tests::process::HUNG_AFTER;
use serde::Serialize;
use tokio::runtime::Handle;

use super::costs::Delays;
use crate::report::Check;

/// The calls of a provider's own program.
const CALLS: [Call; 2] = [Call::Place, Call::Get];
/// Delays are normal from the moment after which no call is slow for this time.
const CALM: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize)]
pub(super) struct Flooded {
    kind: String,
    /// The flood's own calls that have succeeded.
    answered_per_second: f64,
    /// The delays of other callers, without any flood and during this one.
    without: Delays,
    during: Delays,
}

impl Flooded {
    pub(super) fn check(&self) -> Check {
        let name = format!("others' p99 in a flood of {}, divided by that without", self.kind);
        Check::at_most(&name, self.during.p99_ms / self.without.p99_ms, 2.0)
    }
}

#[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
pub(super) async fn floods(
    fleet: &PlayedFleet,
    traffic: &Traffic,
    kinds: &[Kind],
    each: Duration,
    runtime: &Handle,
) -> Result<Vec<Flooded>> {
    let (mut all, mut without) = (Vec::new(), None);
    for kind in kinds {
        let without = match without {
            Some(known) => known,
            None => *without.insert(Delays::of(traffic, &CALLS, &Delays::period(each).await)),
        };
        let flood = Flood::start(fleet, *kind, runtime)?;
        let period = Delays::period(each).await;
        let answered_per_second = flood.answered() as f64 / period.start.elapsed().as_secs_f64();
        drop(flood);
        // The calls that the flood has delayed must count.
        tokio::time::sleep(CALM).await;
        let during = Delays::of(traffic, &CALLS, &period);
        let flooded = Flooded { kind: format!("{kind:?}").to_lowercase(), answered_per_second, without, during };
        eprintln!("{}", serde_json::to_string(&flooded)?);
        if answered_per_second == 0.0 {
            bail!("the service answers no call of the flood of {}", flooded.kind);
        }
        all.push(flooded);
    }
    Ok(all)
}

#[derive(Debug, Serialize)]
pub(super) struct Outage {
    what: &'static str,
    agents_back_s: f64,
    delays_normal_s: f64,
    limit_s: f64,
}

impl Outage {
    pub(super) fn checks(&self) -> [Check; 2] {
        [("all agents are back", self.agents_back_s), ("delays are normal", self.delays_normal_s)]
            .map(|(what, seconds)| Check::at_most(&format!("seconds until {what} after {}", self.what), seconds, self.limit_s))
    }

    /// Follows an outage that has begun at `since`. A call is slow if it takes longer than `slowest`.
    async fn follow(
        what: &'static str,
        limit_s: f64,
        fleet: &PlayedFleet,
        traffic: &Traffic,
        since: Instant,
        slowest: Duration,
    ) -> Result<Self> {
        let agents_back_s = fleet.until_agents_are_back(since).await?.as_secs_f64();
        let mut calm_from = since;
        loop {
            // Twice the time, so that the calls of the first half are answered.
            tokio::time::sleep_until((calm_from + 2 * CALM).into()).await;
            let calls = Vec::from_iter(CALLS.iter().flat_map(|kind| traffic.delays(*kind, &(calm_from..calm_from + CALM))));
            let last_slow = calls.iter().filter(|(_, took)| *took > slowest).map(|(began, took)| *began + *took).max();
            match last_slow {
                _ if since.elapsed() > HUNG_AFTER => bail!("delays are not normal after {what}"),
                Some(ended) => calm_from = ended,
                None if calls.is_empty() => calm_from += CALM,
                None => break,
            }
        }
        let outage = Self { what, agents_back_s, delays_normal_s: (calm_from - since).as_secs_f64(), limit_s };
        eprintln!("{}", serde_json::to_string(&outage)?);
        Ok(outage)
    }
}

/// Kills the leader, and then all replicas, which start again at once. `slowest` is the longest delay without a fault.
pub(super) async fn outages(fleet: &mut PlayedFleet, traffic: &Traffic, slowest: Duration) -> Result<[Outage; 2]> {
    let (leader, killed) = (fleet.group.leader().await?, Instant::now());
    fleet.group.kill(leader)?;
    let first = Outage::follow("the leader is killed", 10.0, fleet, traffic, killed, slowest).await?;
    (1..=REPLICAS).filter(|number| *number != leader).try_for_each(|number| fleet.group.kill(number))?;
    let killed = Instant::now();
    (1..=REPLICAS).try_for_each(|number| fleet.group.start_replica(number))?;
    Ok([first, Outage::follow("all replicas are killed", 30.0, fleet, traffic, killed, slowest).await?])
}

#[derive(Debug, Serialize)]
pub(super) struct Loss {
    tenants: u32,
    /// The time of `roadstead plan failover`, from its start to its end.
    plan_s: f64,
}

impl Loss {
    pub(super) fn checks(&self) -> [Check; 2] {
        [
            Check::at_least("tenants of the lost cluster", self.tenants.into(), 1_000.0),
            Check::below("seconds for its plan", self.plan_s, 1.0),
        ]
    }
}

/// Loses the fullest cluster, and plans its failover. The cluster then returns, because its backups have no data to restore.
pub(super) async fn plan_loss(fleet: &mut PlayedFleet) -> Result<Loss> {
    fleet.silence(FULL).await?;
    let began = Instant::now();
    let plan = fleet.run(&["plan", "failover", &fleet.clusters[FULL].name(), "-o", "name"]).await?;
    let plan_s = began.elapsed().as_secs_f64();
    let name = plan.trim().strip_prefix("plan/").with_context(|| format!("`plan failover` prints {plan:?}"))?;
    let totals = fleet.client("admin-test")?.plan(name).await?.totals.context("the plan has no totals")?;
    let loss = Loss { tenants: totals.moves, plan_s };
    eprintln!("{}", serde_json::to_string(&loss)?);
    fleet.restart_agent(FULL).await?;
    fleet.until_agents_are_back(Instant::now()).await?;
    Ok(loss)
}
