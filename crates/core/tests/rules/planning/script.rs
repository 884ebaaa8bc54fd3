//! Runs the lines of a scenario against the real core.

use std::collections::BTreeMap;
use std::sync::Arc;

use roadstead_core::model::goals::{Budget, Goals, Homecoming, Rent};
use roadstead_core::model::migration::MoverSupport;
use roadstead_core::model::{
    AffinityKind, AffinityTarget, AffinityTerm, Ask, Bytes, ClassVersion, ClusterId, ClusterInfo, ClusterSpec, Command, Constraints,
    Desired, EgressPrice, Failure, Millicores, Millis, Observation, OwnerLimit, OwnerLimitScope, PodSize, PoolKind, PoolSpec, Resources,
    SUPPORTED_LEVEL, ShardId, TenantSpec, TopologyKey,
};
use roadstead_core::planner::{self, Data, Kind, Move, Proposal, Snapshot};
use roadstead_core::rules::headroom::headroom;

use super::execution;
use crate::common::*;

const GIB: u64 = 1 << 30;
const HOUR: u64 = 3_600_000;
const MICROS_PER_CENT: u64 = 10_000;

/// The words of a line, and its `key=value` settings.
struct Line<'a> {
    words: Vec<&'a str>,
    settings: BTreeMap<&'a str, &'a str>,
}

impl<'a> Line<'a> {
    fn new(text: &'a str) -> Self {
        let words = text.split_whitespace().filter(|word| !word.contains('=')).collect();
        Self { words, settings: text.split_whitespace().filter_map(|word| word.split_once('=')).collect() }
    }

    fn text(&mut self, key: &str) -> Option<&'a str> {
        self.settings.remove(key)
    }

    fn number<T: std::str::FromStr>(&mut self, key: &str) -> Option<T> {
        self.text(key).map(|value| value.parse().unwrap_or_else(|_| panic!("{key}={value} is not a number")))
    }

    fn set<T: std::str::FromStr>(&mut self, key: &str, field: &mut T) {
        if let Some(value) = self.number(key) {
            *field = value;
        }
    }
}

/// A fleet with the settings for its plans, and the last plan.
#[derive(Clone)]
pub(super) struct Script {
    pub(super) fleet: Fleet,
    pub(super) goals: Goals,
    pub(super) budget: Budget,
    pub(super) survive: Option<Failure>,
    pub(super) kind: Kind,
    pub(super) last: Proposal,
    rents: Vec<Rent>,
}

impl Script {
    /// Runs all lines of a text.
    pub(super) fn of(text: &str) -> Self {
        let mut fleet = Fleet::new();
        fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
        fleet.limit_moves(UNLIMITED_MOVES);
        let (goals, budget, last) = (Goals::DEFAULT, Budget::DEFAULT, Proposal::default());
        let mut script = Self { fleet, goals, budget, survive: None, kind: Kind::Rebalance, last, rents: Vec::new() };
        for line in text.lines() {
            script.run(line);
        }
        script
    }

    /// Runs one line, and returns its output.
    pub(super) fn run(&mut self, text: &str) -> Vec<String> {
        let mut line = Line::new(text.split('#').next().unwrap_or_default());
        let mut output = Vec::new();
        match line.words.clone()[..] {
            [] => {}
            ["pool", pool] => self.pool(pool, &mut line),
            ["class", class] => self.class(class, &mut line),
            ["cluster", cluster] => self.cluster(cluster, &mut line),
            ["tenant", tenant] => self.tenant(tenant, &mut line),
            ["tenants", prefix, count] => {
                for number in 1..=count.parse().unwrap_or(0_u32) {
                    line = Line::new(text.split('#').next().unwrap_or_default());
                    self.tenant(&format!("{prefix}-{number}"), &mut line);
                }
            }
            ["goals"] => self.set_goals(&mut line),
            ["budget"] => self.set_budget(&mut line),
            ["survive", failure] => self.survive = Some(if failure == "region" { Failure::Region } else { Failure::Cluster }),
            ["silent", cluster] => drop(self.fleet.command(Command::MarkSilent { cluster: self.id(cluster) })),
            ["wait", hours] => self.fleet.time = self.fleet.time.after(Millis(hours.parse::<u64>().expect("hours") * HOUR)),
            ["apply"] => execution::all_at_once(&mut self.fleet, &self.last),
            ["headroom"] => output = self.describe_headroom(),
            ["plan", ref words @ ..] => output = self.describe_plan(words, &mut line),
            _ => panic!("unknown line: {text}"),
        }
        assert!(line.settings.is_empty(), "unknown settings {:?} in: {text}", line.settings);
        output
    }

    /// A plan of the last kind for the present fleet.
    pub(super) fn plan(&self) -> Result<Proposal, planner::Error> {
        let snapshot = Snapshot { now: self.fleet.time, survive: self.survive, ..Snapshot::new(&self.fleet.state, self.kind.clone()) };
        planner::plan(&snapshot, &self.goals, &self.budget)
    }

    pub(super) fn id(&self, cluster: &str) -> ClusterId {
        self.fleet.state.cluster(cluster).expect("a declared cluster").id
    }

    fn pool(&mut self, text: &str, line: &mut Line<'_>) {
        let kind = if line.text("kind") == Some("burst") { PoolKind::Burst } else { PoolKind::Home };
        let [price_micros, egress] = ["price", "egress"].map(|key| line.number(key).unwrap_or(0_u64) * MICROS_PER_CENT);
        let spec = PoolSpec { kind, order: line.number("order").unwrap_or(0), price_micros, ..pool(text) };
        self.fleet.must(Ask::PutPricedPool { spec, egress: EgressPrice(egress), expected: None });
    }

    fn class(&mut self, text: &str, line: &mut Line<'_>) {
        let mut class = ClassVersion { name: name(text), ..class("1", 0) };
        let [cpu, memory, data] = ["cpu", "memory", "data"].map(|key| line.number(key).unwrap_or(1_u64));
        class.requests.total = Resources { cpu: Millicores(cpu * 1000), memory: Bytes(memory * GIB), pods: 1, ..Resources::default() };
        class.volumes[0].size = Bytes(data * GIB);
        class.volumes.retain(|_| data > 0);
        self.fleet.must(Ask::PutClass { class: Box::new(class) });
    }

    fn cluster(&mut self, text: &str, line: &mut Line<'_>) {
        let cap: u32 = line.number("cap").unwrap_or(20);
        let mut spec = ClusterSpec { uid: format!("uid-{text}"), ..cluster(text, cap) };
        line.set("mark", &mut spec.high_water);
        line.set("shard-cap", &mut spec.shard_cap);
        line.set("region", &mut spec.region);
        line.set("zone", &mut spec.zones[0]);
        line.set("pool", &mut spec.pool);
        spec.max_shards = cap.div_ceil(spec.shard_cap) as u16;
        self.fleet.must(Ask::PutCluster { spec: Box::new(spec), expected: None });
        let [cpu, memory] = ["cpu", "memory"].map(|key| line.number(key).unwrap_or(1000_u64));
        let mut capacity = capacity(0);
        capacity.allocatable =
            Resources { cpu: Millicores(cpu * 1000), memory: Bytes(memory * GIB), storage: Bytes(1 << 50), ..capacity.allocatable };
        let info = Some(ClusterInfo { version: line.text("version").unwrap_or("v1.34.4").to_owned(), ..ClusterInfo::default() });
        self.fleet.must(Ask::Observe(Box::new(Observation {
            report: report(text, Some(capacity), Vec::new()),
            tenants: Vec::new(),
            info,
        })));
        self.fleet.must(copy_report(text, Some(MoverSupport::default()), Vec::new()));
        if let Some(cents) = line.number::<u64>("rent") {
            let (cluster, cluster_micros_per_hour, node) = (self.id(text), cents * MICROS_PER_CENT, PodSize::default());
            self.rents.push(Rent { cluster, cluster_micros_per_hour, node, node_micros_per_hour: 0, storage_micros_per_gb_month: 0 });
        }
    }

    fn tenant(&mut self, text: &str, line: &mut Line<'_>) {
        let (cluster, mut constraints) = (line.text("in").map(name), Constraints::default());
        constraints.cluster = line.text("pinned").map(name);
        constraints.regions.extend(line.text("region").map(str::to_owned));
        constraints.owner_limits.extend(line.number("owner-limit").map(|max| OwnerLimit { scope: OwnerLimitScope::Cluster, max }));
        for (key, kind) in [("apart", AffinityKind::Apart), ("together", AffinityKind::Together)] {
            let target = line.text(key).map(|other| AffinityTarget::Tenant(name(other)));
            constraints.affinity.extend(target.map(|target| AffinityTerm { kind, target, topology: TopologyKey::Cluster }));
        }
        let mut spec = Box::new(TenantSpec { class: name("web"), constraints: Arc::new(constraints), ..spec(text) });
        line.set("class", &mut spec.class);
        line.set("owner", &mut spec.owner);
        line.set("priority", &mut spec.priority);
        spec.volumes.extend(line.number::<u64>("data").map(|gib| (name("data"), Bytes(gib * GIB))));
        if line.text("desired") == Some("hibernated") {
            spec.desired = Desired::Hibernated;
        }
        self.fleet.must(match cluster {
            Some(cluster) => Ask::AdoptTenant { spec, cluster, shard: None },
            None => Ask::PlaceTenant { spec, wait: true },
        });
    }

    fn set_goals(&mut self, line: &mut Line<'_>) {
        let goals = &mut self.goals;
        line.set("high-water", &mut goals.high_water);
        line.set("even", &mut goals.even);
        line.set("fewer-clusters", &mut goals.fewer_clusters);
        line.set("cheaper-pools", &mut goals.cheaper_pools_hours);
        line.set("spread-owners", &mut goals.spread_owners);
        line.set("spread-zones", &mut goals.spread_zones);
        line.set("owner-percent", &mut goals.owner_percent);
        goals.canaries.clusters.extend(line.text("canary-cluster").map(name));
        goals.canaries.owners.extend(line.text("canary-owner").map(owner));
    }

    /// Replaces the whole budget.
    fn set_budget(&mut self, line: &mut Line<'_>) {
        self.budget = Budget {
            moves: line.number("moves"),
            bytes: line.number::<u64>("gib").map(|gib| gib * GIB),
            time: line.number::<u64>("minutes").map(|minutes| Millis(minutes * 60_000)),
            money_micros: line.number::<u64>("cents").map(|cents| cents * MICROS_PER_CENT),
            ..Budget::DEFAULT
        };
        line.set("per-stop-second", &mut self.budget.bar.per_stop_second);
    }

    fn describe_plan(&mut self, words: &[&str], line: &mut Line<'_>) -> Vec<String> {
        self.kind = match *words {
            ["rebalance"] => Kind::Rebalance,
            ["drain", cluster] => Kind::Drain(self.id(cluster)),
            ["fill", cluster] => Kind::Fill(self.id(cluster)),
            ["failover", cluster] => Kind::Failover(self.id(cluster)),
            ["evacuate", cluster, shard] => Kind::Evacuate(self.id(cluster), ShardId(shard.parse().expect("a shard"))),
            ["upgrade", cluster] => Kind::Upgrade { cluster: self.id(cluster), version: line.text("to").unwrap_or_default().to_owned() },
            ["home"] => {
                let horizon = Millis(line.number("hours").unwrap_or(24_u64) * HOUR);
                Kind::Home(Homecoming { rents: self.rents.clone(), horizon, stop_micros_per_second: 0, max_share_ppm: 1_000_000 })
            }
            _ => panic!("unknown plan: {words:?}"),
        };
        let plan = self.plan();
        self.last = plan.clone().unwrap_or_default();
        plan.map_or_else(|error| vec![format!("error: {error}")], |plan| self.describe(&plan))
    }

    fn describe(&self, plan: &Proposal) -> Vec<String> {
        let cluster = |id: ClusterId| execution::name_of(&self.fleet, id);
        let mut lines = Vec::new();
        for Move { tenant, source, target, reason, gain, bar, wave, after, .. } in &plan.moves {
            let wave = if *wave > 0 { format!(", wave {wave}") } else { String::new() };
            let after: Vec<String> = after.iter().map(|earlier| format!(", after {}", plan.moves[*earlier as usize].tenant)).collect();
            let (source, target, after) = (cluster(*source), cluster(*target), after.concat());
            lines.push(format!("move {tenant} from {source} to {target}: {reason} (gain {gain}, bar {bar}{wave}{after})"));
        }
        lines.extend(plan.stays.iter().map(|stay| format!("stay {}: {}", stay.tenant, stay.why)));
        for lost in &plan.failover {
            let data = match lost.data {
                Data::None => "has no data".to_owned(),
                Data::OnlyThere => "has data only there".to_owned(),
                Data::OlderCopy(other) => format!("has an older copy in {}", cluster(other)),
            };
            let restart = lost.restart_in.map_or_else(|| format!("nowhere: {}", lost.why_not), |target| format!("in {}", cluster(target)));
            lines.push(format!("{} {data}, and could start {restart}", lost.tenant));
        }
        for planner::ClusterChange { cluster: id, before, after, .. } in &plan.clusters {
            let [before, after] = [before, after].map(|it| format!("{} tenants ({} %)", it.tenants, it.share_ppm / 10_000));
            lines.push(format!("cluster {}: from {before} to {after}", cluster(*id)));
        }
        lines.extend(plan.limited_by.map(|limit| format!("limited by {limit}")));
        lines.extend(lines.is_empty().then(|| "nothing to do".to_owned()));
        lines
    }

    fn describe_headroom(&self) -> Vec<String> {
        let losses = headroom(self.fleet.state.ledger(), self.survive.expect("a line `survive`")).losses;
        losses
            .iter()
            .map(|loss| format!("without {}: needs {}, room {}, spare {}", loss.name, loss.needs, loss.room, loss.spare()))
            .collect()
    }
}
