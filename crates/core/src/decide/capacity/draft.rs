//! A draft of the rented clusters: a copy of the ledger in which everything that was ordered exists already.
//!
//! Tenants are tried in the draft with the checks of a real placement. So nothing is bought for a tenant that would be refused anyway, and
//! nothing is bought again while the provider still works on an order.

use super::packing::KnownPods;
use crate::decide::admission::has_room;
use crate::ledger::{Ledger, Residents, Site};
use crate::model::capacity::{CapacityCommand, Cloud, Obstacle, Order, OrderStage};
use crate::model::{
    Capacity, Cluster, ClusterId, FeatureLevel, GrowthRoom, Millis, Name, NodeSize, PodSize, Resources, Revision, ShardId, Share,
    TenantSpec, Timestamp,
};
use crate::rules::capacity::{Size, obstacle, obstacle_to_buying};
use crate::state::State;

/// For this time after nodes became ready, their declared size counts. Afterwards, the agent has had time to report their real size.
pub(super) const REPORT_DELAY: Millis = Millis::from_secs(300);

/// A rented cluster in the draft.
#[derive(Clone, Debug)]
pub(super) struct Rented<'a> {
    /// The order; `None` for a cluster that the draft would buy.
    pub(super) order: Option<&'a Order>,
    pub(super) cloud: &'a Cloud,
    /// The number of nodes in the draft.
    pub(super) nodes: u32,
    pool: &'a Name,
    /// The cluster with the capacity of the ordered nodes.
    cluster: Cluster,
    /// What the ready nodes lack of their declared size, while `cluster` counts all nodes as declared.
    shortfall: Resources,
    /// The part of [`Site::credit`] that saves nodes. Each sleeper arrives only if there is room for its whole requests, so with the whole
    /// credit, a node would be given back that an arrival needs.
    credit: Resources,
}

impl<'a> Rented<'a> {
    fn ordered(order: &'a Order, cloud: &'a Cloud, cluster: &Cluster, credit: Resources, now: Timestamp) -> Self {
        let (mut cluster, declared) = (cluster.clone(), cloud.resources_of(order.nodes));
        let reported = cluster.capacity.allocatable.saturating_add(std::mem::take(&mut cluster.growth).total);
        let is_on_its_way = order.waits_since.is_some() || now.since(order.arrived_at) < REPORT_DELAY;
        cluster.capacity.allocatable = if is_on_its_way { declared } else { reported.least(declared) };
        let counted_as_declared = if is_on_its_way && order.stage == OrderStage::Ready { order.ready_nodes().min(order.nodes) } else { 0 };
        let shortfall = cloud.resources_of(counted_as_declared).saturating_sub(reported);
        Self { order: Some(order), cloud, nodes: order.nodes, pool: &order.pool, cluster, shortfall, credit }
    }

    fn new(pool: &'a Name, cloud: &'a Cloud, id: ClusterId) -> Self {
        let cluster = Cluster::new(id, cloud.cluster_spec(pool.clone(), pool.clone()), Revision::default());
        Self { order: None, cloud, nodes: 0, pool, cluster, shortfall: Resources::default(), credit: Resources::default() }
    }

    /// The cluster with a number of nodes.
    fn with_nodes(&self, nodes: u32) -> Cluster {
        let (ordered, wanted) = (self.cloud.resources_of(self.order.map_or(0, |order| order.nodes)), self.cloud.resources_of(nodes));
        let allocatable = self.cluster.capacity.allocatable.saturating_add(wanted).saturating_sub(ordered);
        let size = PodSize { cpu: self.cloud.node.cpu, memory: self.cloud.node.memory };
        let nodes = vec![NodeSize { allocatable: size, largest_free: size, count: nodes }];
        let capacity = Capacity { allocatable, used_by_others: self.cluster.capacity.used_by_others, nodes };
        Cluster { capacity, growth: GrowthRoom::default(), rented: Some(wanted), ..self.cluster.clone() }
    }

    /// Whether the nodes hold this amount, from which the credit is already subtracted.
    fn holds(&self, nodes: u32, used: Resources) -> bool {
        !used.exceeds(Resources::from_array(Site::new(&self.with_nodes(nodes), None).limit))
    }

    /// The limit if the nodes have their declared size. Nodes that are down for a while do not change the result.
    fn limit_as_declared(&self, nodes: u32) -> Resources {
        let mut cluster = self.with_nodes(nodes);
        cluster.capacity.allocatable = self.cloud.resources_of(nodes);
        self.limit_of(&cluster)
    }

    /// The limit if the ready nodes have their reported size. With their declared size, a node could be cancelled that was ordered because
    /// the others are smaller than declared.
    fn limit_as_reported(&self, nodes: u32) -> Resources {
        let mut cluster = self.with_nodes(nodes);
        cluster.capacity.allocatable = cluster.capacity.allocatable.saturating_sub(self.shortfall);
        self.limit_of(&cluster)
    }

    /// What the draft adds to the pool's committed capacity.
    fn added(&self) -> Size {
        let committed = self.order.and_then(Order::committed_nodes);
        Size { clusters: u32::from(committed.is_none()), nodes: self.nodes.saturating_sub(committed.unwrap_or(0)) }
    }

    fn limit_of(&self, cluster: &Cluster) -> Resources {
        Resources::from_array(Site::new(cluster, None).with_credit(self.credit).limit)
    }
}

/// The facts of the largest cluster that a pool could rent.
pub(super) fn pattern(pool: &Name, cloud: &Cloud) -> Site {
    Site::new(&Rented::new(pool, cloud, ClusterId(0)).with_nodes(cloud.max_nodes), None)
}

/// Whether one of these [patterns](pattern) could take a tenant if the cluster were empty.
pub(super) fn could_take(patterns: &[Site], spec: &TenantSpec) -> bool {
    patterns.iter().any(|site| site.accepts(spec) && !spec.requests.total.exceeds(Resources::from_array(site.limit)))
}

/// Whether quotas, spending limits and pauses restrict what a draft rents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limits {
    Apply,
    /// To find out what pools that only forecast would rent. Their quotas and limits apply.
    AsIfBuying,
    /// To find out what a pool would rent without its obstacles.
    Ignore,
}

/// The rented clusters as they would be after the purchases of this pass.
#[derive(Clone)]
pub(super) struct Draft<'a> {
    pub(super) state: &'a State,
    /// The rented clusters in the order in which they are filled: by pool, then by age.
    pub(super) rented: Vec<Rented<'a>>,
    pub(super) residents: &'a dyn Residents,
    now: Timestamp,
    ledger: Ledger,
}

impl<'a> Draft<'a> {
    pub(super) fn new(state: &'a State, ledger: &Ledger, residents: &'a dyn Residents, now: Timestamp) -> Self {
        let rented = |order: &'a Order| {
            let cluster = state.cluster(order.name.as_str())?;
            Some(Rented::ordered(order, state.cloud(&order.pool)?, cluster, ledger.credit(cluster.id), now))
        };
        let mut rented: Vec<Rented<'a>> = state.orders().filter(|order| order.is_active()).filter_map(rented).collect();
        let rank = |pool: &Name| state.pool(pool.as_str()).map(|pool| (pool.spec.order, pool.spec.price_micros));
        rented.sort_by_key(|rented| (rank(rented.pool), rented.cluster.id));
        let mut draft = Self { state, rented, residents, now, ledger: ledger.clone() };
        (0..draft.rented.len()).for_each(|index| draft.resize(index, draft.rented[index].nodes));
        draft
    }

    /// Grows each ready cluster whose tenants need more than its ordered nodes, if the pool may buy them. Large pods cause this, and so does
    /// a restore: the order has the size from the backup, and the tenants that arrived later are adopted. A cluster also grows
    /// to its pool's fewest nodes.
    pub(super) fn grow_overfull_clusters(&mut self, pods: &KnownPods) {
        for index in 0..self.rented.len() {
            let rented = &self.rented[index];
            let (pool, cloud, before) = (rented.pool, rented.cloud, rented.nodes);
            let holds = |nodes| nodes >= cloud.min_nodes && self.holds_tenants(rented, nodes, rented.limit_as_declared(nodes), pods);
            let is_ready = rented.order.is_some_and(|order| order.stage == OrderStage::Ready);
            if !is_ready || holds(before) || !holds(cloud.max_nodes) {
                continue;
            }
            let nodes = (before..=cloud.max_nodes).find(|nodes| holds(*nodes)).unwrap_or(before);
            self.resize(index, nodes);
            if obstacle(self.state, pool, cloud, self.added(pool), self.now).is_some() {
                self.resize(index, before);
            }
        }
    }

    /// Whether a cluster with this number of nodes and this limit holds its tenants: the sums of their requests, and each of their pods.
    fn holds_tenants(&self, rented: &Rented<'_>, nodes: u32, limit: Resources, pods: &KnownPods) -> bool {
        !self.ledger.used(rented.cluster.id).exceeds(limit) && pods.fit(rented.cluster.id, nodes, limit)
    }

    /// Lets a rented cluster take no tenants, as a drain does.
    pub(super) fn cordon(&mut self, id: ClusterId) {
        if let Some(index) = self.rented.iter().position(|rented| rented.cluster.id == id) {
            self.rented[index].cluster.spec.cordoned = true;
            self.resize(index, self.rented[index].nodes);
        }
    }

    /// Puts a tenant into the first rented cluster that has room. Returns false if no cluster has.
    pub(super) fn take(&mut self, spec: &TenantSpec) -> bool {
        let found = self.rented.iter_mut().find(|rented| has_room(&self.ledger, self.residents, spec, rented.cluster.id));
        let Some((site, rented)) = found.and_then(|rented| Some((self.ledger.site(rented.cluster.id)?, rented))) else { return false };
        let id = rented.cluster.id;
        rented.credit = rented.credit.saturating_add(spec.requests.total).least(site.credit);
        let shard = self.ledger.first_shard_with_room(id, site.spec.max_shards).unwrap_or(ShardId(0));
        self.ledger.add(spec, Share::Full, id, shard);
        self.state.add_share_in_pool(&mut self.ledger, spec, id, rented.pool);
        true
    }

    /// Makes room for a tenant in a pool: grows a cluster if possible, because that is faster and adds no price for a cluster.
    ///
    /// # Errors
    /// The obstacle, or `None` if more capacity of this pool would not help the tenant.
    pub(super) fn rent(&mut self, pool: &'a Name, cloud: &'a Cloud, spec: &TenantSpec, limits: Limits) -> Result<(), Option<Obstacle>> {
        let mut first_obstacle = None;
        for index in 0..self.rented.len() {
            if self.rented[index].pool == pool {
                let Err(obstacle) = self.grow(index, spec, limits) else { return Ok(()) };
                first_obstacle = first_obstacle.or(obstacle);
            }
        }
        let id = ClusterId(self.state.next_cluster + self.rented.iter().filter(|rented| rented.order.is_none()).count() as u32);
        self.rented.push(Rented::new(pool, cloud, id));
        self.grow(self.rented.len() - 1, spec, limits).map_err(|obstacle| {
            self.rented.pop();
            self.ledger.remove_cluster(id);
            first_obstacle.or(obstacle)
        })
    }

    /// Adds the fewest nodes with which a cluster takes a tenant. Changes nothing if that fails.
    fn grow(&mut self, index: usize, spec: &TenantSpec, limits: Limits) -> Result<(), Option<Obstacle>> {
        let rented = &self.rented[index];
        let (id, pool, cloud, before) = (rented.cluster.id, rented.pool, rented.cloud, rented.nodes);
        let used = self.ledger.used(id).saturating_add(spec.requests.total).saturating_sub(self.ledger.credit(id));
        if !rented.holds(cloud.max_nodes, used) {
            return Err(None);
        }
        let nodes = (cloud.min_nodes.max(before + 1)..=cloud.max_nodes).find(|nodes| rented.holds(*nodes, used)).ok_or(None)?;
        self.resize(index, nodes);
        let refusal = match limits {
            _ if !has_room(&self.ledger, self.residents, spec, id) => Some(None),
            Limits::Apply => obstacle(self.state, pool, cloud, self.added(pool), self.now).map(Some),
            Limits::AsIfBuying => obstacle_to_buying(self.state, pool, cloud, self.added(pool), self.now).map(Some),
            Limits::Ignore => None,
        };
        let Some(refusal) = refusal else { return Ok(()) };
        self.resize(index, before);
        Err(refusal)
    }

    fn resize(&mut self, index: usize, nodes: u32) {
        let rented = &mut self.rented[index];
        rented.nodes = nodes;
        self.ledger.put_cluster(&rented.with_nodes(nodes), self.state.pool(rented.pool.as_str()).map(|pool| &**pool));
    }

    /// What the draft adds to a pool's committed capacity.
    pub(super) fn added(&self, pool: &Name) -> Size {
        self.rented.iter().filter(|rented| rented.pool == pool).map(Rented::added).fold(Size::default(), Size::plus)
    }

    /// The commands that buy what the draft has added.
    pub(super) fn purchases(&self) -> Vec<CapacityCommand> {
        let (mut commands, mut number) = (Vec::new(), self.state.order_count());
        for Rented { order, nodes, pool, .. } in &self.rented {
            match order {
                Some(order) if *nodes > order.nodes => commands.push(CapacityCommand::Resize { order: order.name.clone(), nodes: *nodes }),
                Some(_) => {}
                None => {
                    commands.push(CapacityCommand::Buy { pool: Name::clone(pool), number, nodes: *nodes });
                    number += 1;
                }
            }
        }
        commands
    }

    /// The fewest nodes that hold the tenants of a cluster in the draft; 0 if the cluster could be given back. `None` if the draft grows the
    /// cluster, its agent is silent, it has orphans, whose needs are unknown, or it waits for capacity that cannot be cancelled.
    pub(super) fn needed_nodes(&self, rented: &Rented<'_>, pods: &KnownPods) -> Option<u32> {
        let is_known = !rented.cluster.silent && self.state.orphan_count(rented.cluster.id) == 0;
        let order = rented.order.filter(|order| order.nodes == rented.nodes && is_known)?;
        if (order.stage != OrderStage::Ready || order.waits_since.is_some()) && !self.can_cancel(order, &rented.cluster) {
            return None;
        }
        // A cluster on its way keeps its fewest nodes. Otherwise tenants that come and go could order clusters that never become ready.
        if order.stage == OrderStage::Ready && self.ledger.tenants(rented.cluster.id) == 0 && self.state.is_vacant(order) {
            return Some(0);
        }
        let holds = |nodes: &u32| self.holds_tenants(rented, *nodes, rented.limit_as_reported(*nodes), pods);
        let smaller = (rented.cloud.min_nodes..order.nodes).rev().take_while(holds);
        Some(smaller.last().unwrap_or(order.nodes))
    }

    /// Whether nodes that are not ready yet may be given back. Their machines must have been reported, so that they count against limits until
    /// they are gone. After a restore, a cluster that seems to be on its way may be ready and run tenants.
    fn can_cancel(&self, order: &Order, cluster: &Cluster) -> bool {
        let may_run_tenants = order.stage == OrderStage::Ordered && cluster.created.incarnation < self.state.incarnation();
        self.state.level() >= FeatureLevel::CANCELLED_ORDERS && order.billed_nodes() >= Some(order.nodes) && !may_run_tenants
    }
}
