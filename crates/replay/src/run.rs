//! Advances the time from event to event: arrivals, deletions, deliveries, reports of agents, and the leader's regular work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roadstead_core::apply::Change;
use roadstead_core::decide::planning::{Automatic, ClassObstacle};
use roadstead_core::model::capacity::{CapacityAsk, HISTORY_HOURS, HOUR, Hour, Order, STEP};
use roadstead_core::model::{
    Ask, Capacity, Constraints, Desired, Millis, Name, NodeSize, Owner, PodSize, Rejection, Requests, TenantId, TenantSpec, Timestamp,
};

use crate::agents;
use crate::outcome::{Meter, Outcome};
use crate::provider::Provider;
use crate::service::{Error, Service};

/// Existing tenants are placed this long before the start, so that the forecast does not take them for arrivals.
const PREHISTORY: Millis = Millis((HISTORY_HOURS + 2) * HOUR.0);
/// How long capacity is rented for them.
const SETTLING: Millis = Millis(24 * HOUR.0);
/// Without an event, the leader acts about this often in a replay: at most once a minute, and at least once in a step of the history.
const IDLE_PASSES: u64 = 50_000;
const MINUTE: Millis = Millis::from_secs(60);
/// The most samples of a replay.
const SAMPLES: u64 = 400;
/// The most log entries that the leader proposes at one time. It repeats commands that stay stale until the time has advanced.
const ENTRIES_AT_ONCE: usize = 1000;

/// A tenant of the history.
#[derive(Clone, Debug)]
pub struct Life {
    /// `None` if the tenant exists at the start.
    pub created: Option<Timestamp>,
    /// Not before `created`.
    pub deleted: Option<Timestamp>,
    pub class: (Name, String),
    pub constraints: Arc<Constraints>,
}

/// What is replayed.
pub struct Scenario<'a> {
    pub tenants: &'a [Life],
    /// The first and the last time of the replay.
    pub period: (Timestamp, Timestamp),
    /// When each set of documents is applied. A time before the period declares the fleet.
    pub changes: &'a [Timestamp],
    /// Applies the documents with an index of `changes`.
    pub declare: &'a dyn Fn(usize, &mut Service) -> Result<(), Error>,
    pub obstacle: ClassObstacle,
    /// Chooses the lead times.
    pub seed: u64,
}

/// In the sequence in which events of the same time happen. Deletions make room for arrivals, except for their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Declare(usize),
    Leave(usize),
    Arrive(usize),
    Report(TenantId),
}

struct Run<'a> {
    scenario: &'a Scenario<'a>,
    service: Service,
    plans: Automatic,
    provider: Provider,
    meter: Meter,
    events: BTreeSet<(Timestamp, Event)>,
    /// When the agents of each tenant report next.
    reports: BTreeMap<TenantId, Timestamp>,
}

/// Replays a scenario, and calls `progress` with the virtual time. The same scenario gives the same outcome.
///
/// # Errors
/// A document or a tenant is not valid, or an invariant is broken.
pub fn replay(scenario: &Scenario<'_>, progress: &dyn Fn(Timestamp)) -> Result<Outcome, Error> {
    let (start, end) = scenario.period;
    let first = Timestamp(start.0.saturating_sub(PREHISTORY.0));
    let mut run = Run {
        scenario,
        service: Service::new(first),
        plans: Automatic::new(scenario.obstacle),
        provider: Provider::new(scenario.seed),
        meter: Meter::new(start),
        events: events(scenario, first),
        reports: BTreeMap::new(),
    };
    run.until(first.after(SETTLING), MINUTE)?;
    run.service.now = start;
    run.meter.begin(&run.service.state);
    let length = end.since(start).0;
    let pause = Millis(length / IDLE_PASSES / MINUTE.0 * MINUTE.0).clamp(MINUTE, STEP);
    for at in (start.0..end.0).step_by((length / SAMPLES + 1).next_multiple_of(HOUR.0) as usize).map(Timestamp) {
        run.until(at, pause)?;
        run.meter.sample(&run.service.state, at);
        progress(at);
    }
    run.until(end, pause)?;
    match run.service.alarms.into_iter().chain(run.service.state.check_invariants()).next() {
        Some(problem) => Err(Error::Broken(problem)),
        None => Ok(run.meter.finish(&run.service.state, end)),
    }
}

fn events(scenario: &Scenario<'_>, first: Timestamp) -> BTreeSet<(Timestamp, Event)> {
    let changes = scenario.changes.iter().map(|at| if *at < scenario.period.0 { first } else { *at }).zip((0..).map(Event::Declare));
    let lives = scenario.tenants.iter().enumerate().flat_map(|(index, life)| {
        let created = life.created.unwrap_or(first);
        [Some((created, Event::Arrive(index))), life.deleted.map(|at| (at.max(created.after(Millis(1))), Event::Leave(index)))]
    });
    changes.chain(lives.flatten()).collect()
}

impl Run<'_> {
    /// Runs everything up to and including `end`. The leader acts at least after each `pause`.
    fn until(&mut self, end: Timestamp, pause: Millis) -> Result<(), Error> {
        loop {
            self.settle()?;
            let now = self.service.now;
            if now >= end {
                return Ok(());
            }
            let due = [self.events.first().map(|(at, _)| *at), self.provider.next_delivery(now)];
            let next = due.into_iter().flatten().fold(end.min(now.after(pause)), Timestamp::min).max(now.after(Millis(1)));
            self.service.now = next;
            // Only pools that rent use the forecast.
            let is_due = Hour::of(next) != Hour::of(now) && next >= self.scenario.period.0 && self.service.state.clouds().next().is_some();
            if let Some(forecast) = is_due.then(|| roadstead_forecast::next(&self.service.state, next)).flatten() {
                self.service.ask(Ask::Capacity(CapacityAsk::PutForecast(Box::new(forecast))))?;
            }
            if let Some(request) = self.plans.next(&self.service.state, next) {
                let _made_again_later = self.service.ask(Ask::Plan(request));
            }
        }
    }

    /// Lets the world and the leader act until none of them has anything left to do at the present time.
    fn settle(&mut self) -> Result<(), Error> {
        for _ in 0..ENTRIES_AT_ONCE {
            self.follow_orders()?;
            self.follow_changes();
            while let Some((_, event)) = self.events.first().filter(|(at, _)| *at <= self.service.now).copied() {
                self.events.pop_first();
                self.happen(event)?;
                self.follow_changes();
            }
            if !self.service.lead() {
                break;
            }
        }
        self.meter.follow_pools(&self.service.state);
        Ok(())
    }

    fn happen(&mut self, event: Event) -> Result<(), Error> {
        match event {
            Event::Declare(index) => (self.scenario.declare)(index, &mut self.service)?,
            Event::Arrive(index) => {
                let life = &self.scenario.tenants[index];
                let spec = Box::new(TenantSpec { constraints: life.constraints.clone(), ..spec(index, life.class.clone()) });
                let placed = self.service.ask(Ask::PlaceTenant { spec, wait: true });
                match placed {
                    Err(rejection @ Rejection::NotFound { .. }) => {
                        return Err(Error::Refused(format!("{rejection} yet when its first tenant arrives: declare it earlier")));
                    }
                    Err(rejection @ Rejection::Invalid { .. }) => return Err(rejection.into()),
                    _ => {}
                }
                self.follow_changes();
                self.meter.count_arrival(placed.is_err(), self.service.now);
            }
            Event::Leave(index) => match self.service.ask(Ask::ReleaseTenant { name: name(index), purge: false, expected: None }) {
                // The tenant was refused.
                Ok(()) | Err(Rejection::NotFound { .. }) => {}
                Err(rejection) => return Err(rejection.into()),
            },
            Event::Report(id) => {
                self.reports.remove(&id);
                let Some(tenant) = self.service.state.tenant_by_id(id) else { return Ok(()) };
                agents::report_tenant(&self.service.state, &tenant).into_iter().try_for_each(|report| self.service.ask(report))?;
                if let Some(pause) = agents::next_round(&tenant) {
                    self.report_after(id, pause);
                }
            }
        }
        Ok(())
    }

    fn follow_changes(&mut self) {
        for change in std::mem::take(&mut self.service.changes) {
            self.meter.follow(&self.service.state, &change, self.service.now);
            if let Change::Tenant { before, after: Some(after), .. } = &change
                && (!self.reports.contains_key(&after.id) || before.as_deref().and_then(agents::stage) != agents::stage(after))
            {
                self.report_after(after.id, agents::delay(after));
            }
        }
    }

    fn report_after(&mut self, id: TenantId, delay: Millis) {
        let at = self.service.now.after(delay);
        if let Some(earlier) = self.reports.insert(id, at) {
            self.events.remove(&(earlier, Event::Report(id)));
        }
        self.events.insert((at, Event::Report(id)));
    }

    fn follow_orders(&mut self) -> Result<(), Error> {
        let is_met =
            |it: &Order| it.is_active() && it.waits_since.is_none() && it.ready_nodes() == it.nodes && it.billed_nodes() == Some(it.nodes);
        for order in self.service.state.orders().filter(|order| !is_met(order)).cloned().collect::<Vec<_>>() {
            let Some(cloud) = self.service.state.cloud(&order.pool) else { continue };
            let report = self.provider.follow(&order, cloud, self.service.now);
            if report.ready_nodes != order.ready_nodes() {
                let size = PodSize { cpu: cloud.node.cpu, memory: cloud.node.memory };
                let nodes = vec![NodeSize { allocatable: size, largest_free: size, count: report.ready_nodes }];
                let capacity = Capacity { allocatable: cloud.resources_of(report.ready_nodes), nodes, ..Capacity::default() };
                self.service.report(order.name.as_str(), capacity)?;
            }
            self.service.ask(Ask::Capacity(CapacityAsk::Report { order: order.name, pool: order.pool, report }))?;
        }
        Ok(())
    }
}

/// The names in a history need not be valid names of tenants.
pub(crate) fn name(index: usize) -> Name {
    Name::new(&format!("t{index}")).expect("a letter and digits are a name")
}

pub(crate) fn spec(index: usize, (class, version): (Name, String)) -> TenantSpec {
    let name = name(index);
    TenantSpec {
        owner: Owner::new(name.as_str()).expect("a name is an owner"),
        name,
        class,
        version,
        values: "{}".to_owned(),
        hostnames: Vec::new(),
        volumes: Vec::new(),
        desired: Desired::Running,
        priority: 0,
        deletion_protection: false,
        deny_egress: false,
        sleep_after: None,
        labels: Default::default(),
        spare: None,
        adoption: None,
        backup: None,
        deadline: None,
        constraints: Arc::default(),
        requests: Requests::default(),
    }
}
