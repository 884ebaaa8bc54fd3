//! A site is what the ledger knows about one cluster, apart from the sums. This module also finds the refusals that depend only on the
//! site.
//!
//! A site changes only with the spec, the capacity, the pool, the sleepers or the state of its cluster, not when a tenant is added.

use super::Refusal;
use super::fit::Gauge;
use crate::model::sleep::Sleepers;
use crate::model::{
    Cluster, ClusterSpec, ClusterState, Name, NodeSize, Operator, PodSize, Pool, PoolKind, PoolPolicy, PreferenceTerm, RESOURCE_COUNT,
    Requirement, Resource, Resources, Revision, Taint, TaintEffect, TenantSpec,
};

/// The position of a pool among all pools: by order, then price, then name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PoolRank {
    /// Declared order. An unknown pool comes last.
    pub(crate) order: u32,
    /// Price of a tenant-hour.
    pub(crate) price_micros: u64,
    pub(crate) name: Name,
}

/// The facts of one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Site {
    pub(crate) spec: ClusterSpec,
    /// The entry that changed the spec last.
    pub(crate) changed: Revision,
    /// Whether the leader has no contact with the cluster's agent.
    pub(crate) silent: bool,
    /// Whether the cluster's agent has not reported since a restore.
    pub(crate) fenced: bool,
    /// The limit of each resource: the allocatable amount including growth and overcommit, minus `used_by_others`.
    pub(crate) limit: [u64; RESOURCE_COUNT],
    /// The room that the cluster gains because its sleepers count with a share. It is included in `limit`.
    pub(crate) credit: Resources,
    /// The tenants that earn the credit. A forecast changes them in its copy of the ledger.
    pub(crate) sleepers: Sleepers,
    /// Sizes of existing nodes. If empty, the sizes are unknown.
    pub(crate) nodes: Vec<NodeSize>,
    /// Sizes of nodes that may still be added. They count for the largest pod that the cluster can take, but not for free room now.
    pub(crate) addable: Vec<NodeSize>,
    /// How unused room on the nodes is measured.
    pub(crate) gauge: Gauge,
    /// Rank of the cluster's pool.
    pub(crate) pool: PoolRank,
    /// How the pool distributes tenants over its clusters.
    pub(crate) policy: PoolPolicy,
    /// Whether the pool's machines are owned or billed.
    pub(crate) pool_kind: PoolKind,
}

impl Site {
    /// If `pool` is `None`, the cluster is ranked after all other clusters, and the policy is `Spread`.
    pub(crate) fn new(cluster: &Cluster, pool: Option<&Pool>) -> Self {
        let (order, price_micros, policy) =
            pool.map_or((u32::MAX, u64::MAX, PoolPolicy::Spread), |pool| (pool.spec.order, pool.spec.price_micros, pool.spec.policy));
        let nodes: Vec<_> = cluster.capacity.nodes.iter().filter(|node| node.count > 0).copied().collect();
        Self {
            changed: cluster.changed,
            silent: cluster.silent,
            fenced: cluster.fenced,
            limit: limits(cluster),
            credit: Resources::default(),
            sleepers: Sleepers::default(),
            gauge: Gauge::of(&nodes),
            nodes,
            addable: cluster.growth.nodes.iter().filter(|node| node.count > 0).copied().collect(),
            pool: PoolRank { order, price_micros, name: cluster.spec.pool.clone() },
            policy,
            pool_kind: pool.map_or(PoolKind::Home, |pool| pool.spec.kind),
            spec: cluster.spec.clone(),
        }
    }

    pub(crate) fn with_credit(self, credit: Resources) -> Self {
        let limit = Resources::from_array(self.limit).saturating_sub(self.credit).saturating_add(credit).to_array();
        Self { limit, credit, ..self }
    }

    /// The limit that refusals show. The credit is left out, because no machine has that room.
    pub(crate) fn limit_without_credit(&self, resource: Resource) -> u64 {
        self.limit[resource as usize].saturating_sub(self.credit.get(resource))
    }

    /// The state of the cluster without the ledger's sums. It is never `Overfull`, because only the sums show this state.
    pub(crate) fn state(&self) -> ClusterState {
        if self.spec.draining {
            ClusterState::Draining
        } else if self.spec.cordoned {
            ClusterState::Cordoned
        } else if self.silent {
            ClusterState::Silent
        } else {
            ClusterState::Active
        }
    }

    /// Whether the constraints of a tenant and the size of its pods allow the cluster.
    pub(crate) fn accepts(&self, spec: &TenantSpec) -> bool {
        self.first_refusal(spec).is_none() && self.takes_pod(spec.requests.largest_pod)
    }

    /// Whether a pod of this size would fit on an empty node of the cluster. True if the nodes are unknown.
    pub(crate) fn takes_pod(&self, pod: PodSize) -> bool {
        self.nodes.is_empty() || self.all_nodes().any(|node| pod.fits(node.allocatable))
    }

    /// Existing nodes, and nodes that may still be added.
    fn all_nodes(&self) -> impl Iterator<Item = &NodeSize> {
        self.nodes.iter().chain(&self.addable)
    }

    /// Whether a pod of this size fits on some node now. True if the nodes are unknown.
    pub(crate) fn has_room_for_pod(&self, pod: PodSize) -> bool {
        self.nodes.is_empty() || self.nodes.iter().any(|node| pod.fits(node.largest_free))
    }

    /// The taints with this effect that a tenant does not tolerate.
    pub(crate) fn untolerated<'a>(&'a self, spec: &'a TenantSpec, effect: TaintEffect) -> impl Iterator<Item = &'a Taint> {
        let tolerations = &spec.constraints.tolerations;
        self.spec
            .taints
            .iter()
            .filter(move |taint| taint.effect == effect && !tolerations.iter().any(|toleration| toleration.tolerates(taint)))
    }

    /// Adds to `refusals` every refusal that does not depend on other tenants, in a fixed order.
    pub(crate) fn refusals(&self, spec: &TenantSpec, refusals: &mut Vec<Refusal>) {
        self.each_refusal(spec, &mut |which, detail| refusals.push(Refusal::Constraint { which, detail: detail() }));
        let pod = spec.requests.largest_pod;
        if !self.takes_pod(pod) {
            refusals.push(Refusal::LargestPod { wanted: pod, largest: self.largest_node(pod) });
        }
    }

    /// The kind of the first constraint that does not hold.
    pub(crate) fn first_refusal(&self, spec: &TenantSpec) -> Option<&'static str> {
        let mut first = None;
        self.each_refusal(spec, &mut |which, _| first = first.or(Some(which)));
        first
    }

    /// The size of the node that comes closest to fitting a pod: this node lacks the smallest fraction of what the pod needs.
    pub(crate) fn largest_node(&self, pod: PodSize) -> PodSize {
        let missing = |node: &NodeSize| {
            let share = |wanted: u64, has: u64| u128::from(wanted.saturating_sub(has)) * 1_000_000 / u128::from(wanted.max(1));
            share(pod.cpu.0, node.allocatable.cpu.0).max(share(pod.memory.0, node.allocatable.memory.0))
        };
        self.all_nodes().min_by_key(|node| missing(node)).map(|node| node.allocatable).unwrap_or_default()
    }

    fn each_refusal(&self, spec: &TenantSpec, refuse: &mut dyn FnMut(&'static str, &dyn Fn() -> String)) {
        let (cluster, constraints) = (&self.spec, &spec.constraints);
        if !cluster.dedicated_to.is_empty() && !cluster.dedicated_to.contains(&spec.owner) {
            refuse("dedicated", &|| format!("the cluster is dedicated to other owners than {}", spec.owner));
        }
        if constraints.dedicated && cluster.dedicated_to.is_empty() {
            refuse("dedicated", &|| format!("the cluster is not dedicated to {}", spec.owner));
        }
        if constraints.cluster.as_ref().is_some_and(|pinned| *pinned != cluster.name) {
            refuse("cluster", &|| format!("pinned to {}", constraints.cluster.as_ref().map_or("", Name::as_str)));
        }
        if constraints.pool.as_ref().is_some_and(|pool| *pool != cluster.pool) {
            refuse("pool", &|| {
                format!("requires pool {}, the cluster is in {}", constraints.pool.as_ref().map_or("", Name::as_str), cluster.pool)
            });
        }
        for (which, wanted, is) in
            [("provider", &constraints.providers, &cluster.provider), ("region", &constraints.regions, &cluster.region)]
        {
            if !wanted.is_empty() && !wanted.contains(is) {
                refuse(which, &|| format!("requires {}, the cluster is in {is:?}", listed(wanted)));
            }
        }
        if !constraints.zones.is_empty() && !constraints.zones.iter().any(|zone| cluster.zones.contains(zone)) {
            refuse("zone", &|| format!("requires {}, the cluster has {}", listed(&constraints.zones), listed(&cluster.zones)));
        }
        if let Some(residency) = &constraints.residency
            && (cluster.residency != *residency || residency.is_empty())
        {
            refuse("residency", &|| format!("requires {residency:?}, the cluster's is {:?}", cluster.residency));
        }
        for requirement in &constraints.labels {
            if !self.satisfies(requirement) {
                refuse("label", &|| {
                    let value = cluster.labels.get(&requirement.key).map_or("absent".to_owned(), |value| format!("{value:?}"));
                    format!("requires {}, the label is {value}", expression(requirement))
                });
            }
        }
        for taint in self.untolerated(spec, TaintEffect::NoSchedule) {
            refuse("taint", &|| format!("does not tolerate {}", taint_text(taint)));
        }
    }

    /// Whether a condition on a label holds, exactly as in Kubernetes.
    pub(crate) fn satisfies(&self, requirement: &Requirement) -> bool {
        let value = self.spec.labels.get(&requirement.key);
        let integers = || {
            let operand = requirement.values.first()?.parse::<i64>().ok()?;
            Some((value?.parse::<i64>().ok()?, operand))
        };
        match requirement.operator {
            Operator::In => value.is_some_and(|value| requirement.values.contains(value)),
            Operator::NotIn => value.is_none_or(|value| !requirement.values.contains(value)),
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
            Operator::Gt => integers().is_some_and(|(is, than)| is > than),
            Operator::Lt => integers().is_some_and(|(is, than)| is < than),
        }
    }

    /// The sum of the weights of the preferences that hold in this cluster, without affinity preferences.
    pub(crate) fn preference_weight(&self, spec: &TenantSpec) -> u32 {
        let holds = |term: &PreferenceTerm| match term {
            PreferenceTerm::Label(requirement) => self.satisfies(requirement),
            PreferenceTerm::Region(region) => self.spec.region == *region,
            PreferenceTerm::Zone(zone) => self.spec.zones.contains(zone),
            PreferenceTerm::Provider(provider) => self.spec.provider == *provider,
            PreferenceTerm::Affinity(_) => false,
        };
        spec.constraints.preferences.iter().filter(|preference| holds(&preference.term)).map(|preference| preference.weight).sum()
    }
}

/// The limit of each resource. A rented cluster is limited to what its order pays for, and overcommit adds no volumes to that.
fn limits(cluster: &Cluster) -> [u64; RESOURCE_COUNT] {
    let reported = cluster.capacity.allocatable.saturating_add(cluster.growth.total);
    let allocatable = cluster.rented.map_or(reported, |rented| reported.least(rented)).to_array();
    let others = cluster.capacity.used_by_others.to_array();
    let mut limits: [u64; RESOURCE_COUNT] = std::array::from_fn(|resource| {
        let promised = u128::from(allocatable[resource]) * u128::from(cluster.spec.overcommit_percent[resource]) / 100;
        u64::try_from(promised).unwrap_or(u64::MAX).saturating_sub(others[resource])
    });
    if let Some(rented) = cluster.rented {
        let storage = &mut limits[Resource::Storage as usize];
        *storage = rented.storage.0.min(*storage);
    }
    limits
}

/// A taint in the notation of kubectl.
pub(crate) fn taint_text(taint: &Taint) -> String {
    let effect = match taint.effect {
        TaintEffect::NoSchedule => "NoSchedule",
        TaintEffect::PreferNoSchedule => "PreferNoSchedule",
    };
    if taint.value.is_empty() { format!("{}:{effect}", taint.key) } else { format!("{}={}:{effect}", taint.key, taint.value) }
}

/// A condition on a label in the notation of kubectl.
fn expression(requirement: &Requirement) -> String {
    let (key, values) = (&requirement.key, requirement.values.join(", "));
    match requirement.operator {
        Operator::In => format!("{key} in ({values})"),
        Operator::NotIn => format!("{key} notin ({values})"),
        Operator::Exists => format!("{key} to exist"),
        Operator::DoesNotExist => format!("{key} not to exist"),
        Operator::Gt => format!("{key} > {values}"),
        Operator::Lt => format!("{key} < {values}"),
    }
}

/// The maximum number of values that a refusal lists. Further values are only counted.
const MAX_LISTED: usize = 4;

fn listed(texts: &[String]) -> String {
    let shown = texts.iter().take(MAX_LISTED).map(|text| format!("{text:?}")).collect::<Vec<_>>().join(", ");
    match texts.len() {
        0 => "none".to_owned(),
        count if count > MAX_LISTED => format!("one of {shown} and {} more", count - MAX_LISTED),
        1 => shown,
        _ => format!("one of {shown}"),
    }
}
