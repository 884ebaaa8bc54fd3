//! The placement service in virtual time: a leader without followers, which decides and applies each request at once.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use roadstead_core::apply::{Change, apply};
use roadstead_core::decide::planning::Automatic;
use roadstead_core::decide::{Contacts, Decision, WorkingCopy};
use roadstead_core::model::capacity::{CapacityAsk, Cloud, CloudQuota, LeadTime, Prices, SpendingLimit};
use roadstead_core::model::{
    Ask, Batch, Bytes, ClassVersion, ClusterSpec, Command, Desired, EgressPrice, Envelope, Millis, Name, Owner, Phase, PodSize, PoolKind,
    PoolPolicy, PoolSpec, Request, Requests, Resources, Revision, SUPPORTED_LEVEL, TenantSpec, Timestamp, leader_principal,
};
use roadstead_core::rules::capacity::bills;
use roadstead_core::state::State;

use super::parts::Parts;
use super::provider::{CLUSTER_HOUR, LEAD_S, MEAN_LEAD_S, NODE, NODE_HOUR, Provider};
use super::{DAY_S, HOUR_S, LENGTH_S, agents};
use crate::trace::data::{Event, Load};

/// The replay begins on 1 January 2024.
const START: Timestamp = Timestamp(1_704_067_200_000);
/// The provider and the agents report at this interval, so each stage of a move takes this time.
const TICK_S: u64 = 60;
/// A tenant counts as having waited after this time.
const PATIENCE: Millis = Millis::from_secs(60);
/// The limit per hour pays for this share of the peak, in percent: twice what own machines lack.
const LIMIT_PERCENT: u64 = 40;
/// The limit per month pays for this number of hours at the limit per hour.
const LIMIT_HOURS: u64 = 400;
const CLOUD: &str = "cloud";

/// What a replay has measured. Money is in units of the currency.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) waited: u64,
    pub(super) moves: u64,
    pub(super) clusters: u32,
    /// The provider's bill.
    pub(super) bill: f64,
    pub(super) parts: Parts,
    /// The bill that the service has recorded.
    pub(super) recorded_bill: f64,
    /// The highest share of the limit per hour or per month that the provider has billed.
    pub(super) limit_share: f64,
    pub(super) hours_until_home: f64,
    pub(super) forecast_error_percent: Option<u64>,
    pub(super) forecast_model: Option<&'static str>,
}

/// The service, and the world around it.
pub(super) struct Fleet {
    state: State,
    working: WorkingCopy,
    plans: Automatic,
    now: Timestamp,
    provider: Provider,
    own: PodSize,
    cloud: Cloud,
    /// The ready nodes that each cluster's agent has reported.
    reported_nodes: BTreeMap<Name, u32>,
    outcome: Outcome,
}

impl Fleet {
    /// A fleet with one own cluster, one pool that rents clusters, and one class with a version for each size of a tenant.
    pub(super) fn new(load: &Load, own: PodSize, probability_permille: u32, seed: u64) -> Result<Self> {
        let (state, cloud) = (State::default(), cloud(load.peak, probability_permille)?);
        let mut fleet = Self {
            working: WorkingCopy::new(&state),
            state,
            plans: Automatic::default(),
            now: START,
            provider: Provider::new(seed, START),
            own,
            cloud: cloud.clone(),
            reported_nodes: BTreeMap::new(),
            outcome: Outcome::default(),
        };
        fleet.apply(vec![Envelope {
            principal: leader_principal(),
            retry: None,
            command: Command::RaiseLevel { level: SUPPORTED_LEVEL },
        }])?;
        let home = PoolSpec { name: Name::new("own")?, kind: PoolKind::Home, order: 0, price_micros: 0, policy: PoolPolicy::Pack };
        let spec = PoolSpec { name: Name::new(CLOUD)?, kind: PoolKind::Burst, order: 1, ..home.clone() };
        fleet.ask(Ask::Capacity(CapacityAsk::PutPool { spec, egress: EgressPrice(0), cloud: Some(Box::new(cloud)), expected: None }))?;
        fleet.ask(Ask::PutPool { spec: home.clone(), expected: None })?;
        fleet.ask(Ask::PutCluster { spec: Box::new(cluster("own")?), expected: None })?;
        fleet.ask_all(agents::report_cluster(&home.name, resources(own, u32::MAX.into())))?;
        for size in load.sizes.iter().collect::<BTreeSet<_>>() {
            fleet.ask(Ask::PutClass { class: Box::new(class(*size)?) })?;
        }
        Ok(fleet)
    }

    /// Replays a load to its end.
    pub(super) fn replay(mut self, load: &Load) -> Result<Outcome> {
        let (peak, mut home_again) = (time_of_peak(load), None);
        let mut events = load.events.iter().peekable();
        for second in (0..LENGTH_S).step_by(TICK_S as usize) {
            while let Some(event) = events.next_if(|event| event.second <= second as i64) {
                self.now = time(event.second);
                self.follow(event, load.sizes[event.tenant])?;
                self.lead()?;
            }
            self.now = time(second as i64);
            self.tick()?;
            self.outcome.parts.add(&self.state, self.own, TICK_S as f64 / HOUR_S as f64);
            if home_again.is_none() && self.now >= peak && self.is_everyone_home() {
                home_again = Some(self.now);
            }
        }
        let problems = self.state.check_invariants();
        ensure!(problems.is_empty(), "{problems:?}");
        // If tenants are still abroad at the end, the figure misses every limit.
        let until_home = home_again.map_or(Millis::from_secs(LENGTH_S), |at| at.since(peak));
        self.outcome.hours_until_home = until_home.0 as f64 / (1000 * HOUR_S) as f64;
        self.finish()
    }

    fn finish(mut self) -> Result<Outcome> {
        self.provider.bill(self.now);
        let share = |spent: f64, limit: Option<u64>| limit.map_or(0.0, |limit| spent * 1e6 / limit as f64);
        let months = self.provider.bills.values().map(|bill| share(*bill, self.cloud.limit.month));
        let forecast = self.state.forecast().and_then(|forecast| forecast.segments.first());
        Ok(Outcome {
            waited: self.outcome.waited + self.state.pending_count() as u64,
            clusters: self.provider.created,
            bill: self.provider.bills.values().sum(),
            recorded_bill: bills(&self.state, &Name::new(CLOUD)?, self.now).iter().map(|bill| bill.total() as f64 / 1e6).sum(),
            limit_share: months.fold(share(self.provider.highest_rent, self.cloud.limit.hour), f64::max),
            forecast_error_percent: forecast.and_then(|forecast| forecast.error.percent()),
            forecast_model: forecast.map(|forecast| forecast.model.name()),
            ..self.outcome
        })
    }

    fn is_everyone_home(&self) -> bool {
        let mut rented = self.state.clusters().filter(|cluster| cluster.rented.is_some());
        self.state.pending_count() == 0 && rented.all(|cluster| self.state.resident_count(cluster.id) == 0)
    }

    fn follow(&mut self, event: &Event, size: PodSize) -> Result<()> {
        let name = Name::new(&format!("t{}", event.tenant))?;
        if event.arrives {
            return self.ask(Ask::PlaceTenant { spec: Box::new(tenant(name, size)?), wait: true });
        }
        self.ask(Ask::ReleaseTenant { name: name.clone(), purge: true, expected: None })?;
        let reports = self.state.tenant(name.as_str()).map(|tenant| agents::report_tenant(&self.state, &tenant));
        self.ask_all(reports.unwrap_or_default())
    }

    /// What happens once a minute: agents report their moves, and the leader's background tasks run.
    fn tick(&mut self) -> Result<()> {
        let moving = self.state.migrations().filter_map(|(id, _)| self.state.tenant_by_id(id));
        let reports: Vec<Ask> = moving.flat_map(|tenant| agents::report_tenant(&self.state, &tenant)).collect();
        self.ask_all(reports)?;
        if self.now.0.is_multiple_of(1000 * HOUR_S)
            && let Some(forecast) = roadstead_forecast::next(&self.state, self.now)
        {
            self.ask(Ask::Capacity(CapacityAsk::PutForecast(Box::new(forecast))))?;
        }
        if let Some(request) = self.plans.next(&self.state, self.now) {
            self.ask(Ask::Plan(request))?;
        }
        self.lead()
    }

    /// Lets the leader and the provider act until neither has anything left to do.
    fn lead(&mut self) -> Result<()> {
        let contacts = Contacts { term_began: Timestamp(u64::MAX), ..Contacts::default() };
        loop {
            self.follow_orders()?;
            let commands = self.working.advance(&self.state, &contacts, self.now);
            if commands.is_empty() {
                return Ok(());
            }
            self.apply(commands)?;
        }
    }

    fn follow_orders(&mut self) -> Result<()> {
        self.provider.bill(self.now);
        for order in self.state.orders().cloned().collect::<Vec<_>>() {
            let report = self.provider.follow(&order, self.now);
            if report.ready_nodes > 0 && self.reported_nodes.insert(order.name.clone(), report.ready_nodes) != Some(report.ready_nodes) {
                self.ask_all(agents::report_cluster(&order.name, self.cloud.resources_of(report.ready_nodes)))?;
            }
            self.ask(Ask::Capacity(CapacityAsk::Report { order: order.name, pool: order.pool, report }))?;
        }
        Ok(())
    }

    fn ask_all(&mut self, asks: impl IntoIterator<Item = Ask>) -> Result<()> {
        asks.into_iter().try_for_each(|ask| self.ask(ask))
    }

    fn ask(&mut self, ask: Ask) -> Result<()> {
        let request = Request { principal: leader_principal(), retry: None, ask };
        match self.working.decide(&self.state, &request, self.now) {
            Ok(Decision::Propose(command)) => self.apply(vec![Envelope { principal: request.principal, retry: None, command }]),
            Ok(Decision::Answer(_)) => Ok(()),
            Err(rejection) => bail!("{:?} was rejected: {rejection}", request.ask),
        }
    }

    fn apply(&mut self, commands: Vec<Envelope>) -> Result<()> {
        let (batch, index) = (Batch { level: self.state.level(), time: self.now, commands }, self.state.revision().index + 1);
        let applied = apply(&mut self.state, index, &batch);
        ensure!(applied.alarms.is_empty(), "{:?}", applied.alarms);
        self.working.applied(&self.state, &batch, &applied, true);
        for change in &applied.changes {
            let Change::Tenant { before: Some(before), after, .. } = change else { continue };
            match (before.phase, after.as_ref().map(|tenant| tenant.phase)) {
                (Phase::Pending { .. }, Some(Phase::Pending { .. })) => {}
                (Phase::Pending { since }, _) => self.outcome.waited += u64::from(self.now.since(since) > PATIENCE),
                (Phase::Bound { .. }, Some(Phase::Moving(_))) => self.outcome.moves += 1,
                _ => {}
            }
        }
        Ok(())
    }
}

fn time(second: i64) -> Timestamp {
    START.after(Millis::from_secs(second.max(0).unsigned_abs()))
}

/// When the tenants request the most CPU.
fn time_of_peak(load: &Load) -> Timestamp {
    let mut cpu = 0;
    let at_peak = load.events.iter().find(|event| {
        let size = load.sizes[event.tenant].cpu.0;
        cpu = if event.arrives { cpu + size } else { cpu - size };
        cpu == load.peak.cpu.0
    });
    time(at_peak.map_or(0, |event| event.second))
}

fn resources(size: PodSize, pods: u64) -> Resources {
    Resources { cpu: size.cpu, memory: size.memory, pods, storage: Bytes(0), attachments: 0 }
}

fn cloud(peak: PodSize, probability_permille: u32) -> Result<Cloud> {
    let prices = Prices { currency: "USD".to_owned(), node_hour: NODE_HOUR, cluster_hour: CLUSTER_HOUR, gb_month: 0 };
    let hour = CLUSTER_HOUR + NODE_HOUR * (peak.cpu.0 * LIMIT_PERCENT / 100).div_ceil(NODE.cpu.0);
    let lead = LeadTime { p50: Millis::from_secs(MEAN_LEAD_S), p99: Millis::from_secs(LEAD_S.end) };
    Ok(Cloud {
        limit: SpendingLimit { hour: Some(hour), month: Some(LIMIT_HOURS * hour), horizon: Some(Millis::from_secs(DAY_S)) },
        cluster_lead: lead,
        node_lead: lead,
        probability_permille,
        home_after: Millis::from_secs(600),
        home_soak: Millis(0),
        ..Cloud::new(cluster(CLOUD)?, resources(NODE, 110), prices, CloudQuota { clusters: 2, nodes: 1000 })
    })
}

/// A cluster whose name is also that of its pool, provider and region.
fn cluster(name: &str) -> Result<ClusterSpec> {
    Ok(ClusterSpec {
        name: Name::new(name)?,
        uid: String::new(),
        provider: name.to_owned(),
        region: name.to_owned(),
        zones: Vec::new(),
        residency: String::new(),
        labels: BTreeMap::new(),
        taints: Vec::new(),
        pool: Name::new(name)?,
        dedicated_to: Vec::new(),
        tenant_cap: 10_000,
        high_water: 10_000,
        shard_cap: 100,
        max_shards: 100,
        overcommit_percent: [100; 5],
        cordoned: false,
        draining: false,
    })
}

fn version(size: PodSize) -> String {
    format!("{}-{}", size.cpu.0, size.memory.0 >> 20)
}

/// The class version of a size. Its largest pod is empty, so only the sums count, as they do for the peer.
fn class(size: PodSize) -> Result<ClassVersion> {
    Ok(ClassVersion {
        name: Name::new("pod")?,
        version: version(size),
        requests: Requests { total: resources(size, 1), largest_pod: PodSize::default() },
        volumes: Vec::new(),
        retain: Millis(0),
        values_schema: String::new(),
        template: String::new(),
        created: Revision::default(),
    })
}

fn tenant(name: Name, size: PodSize) -> Result<TenantSpec> {
    Ok(TenantSpec {
        owner: Owner::new(name.as_str())?,
        name,
        class: Name::new("pod")?,
        version: version(size),
        values: "{}".to_owned(),
        hostnames: Vec::new(),
        volumes: Vec::new(),
        desired: Desired::Running,
        priority: 0,
        deletion_protection: false,
        deadline: None,
        constraints: Default::default(),
        requests: Requests::default(),
    })
}
