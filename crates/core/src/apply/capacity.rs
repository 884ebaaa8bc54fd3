//! Commands about rented capacity. Every purchase is checked against the pool's limits again, and every release against the cluster's tenants.

use std::sync::Arc;

use super::Change;
use super::applier::{Applier, CommandResult};
use crate::ledger::Site;
use crate::model::capacity::{
    Account, Arrival, BilledCurrency, CapacityAsk, CapacityCommand, Cloud, Failure, Obstacle, Order, OrderNumber, OrderReport, OrderStage,
    PoolReport, Progress, RoomAtHome, Shortage,
};
use crate::model::{Cluster, FeatureLevel, Millis, Name, PutPool, Rejection};
use crate::rules::capacity::{Size, billed_currency, check_capacity_ask, is_leaving, obstacle};
use crate::state::State;

impl Applier<'_> {
    pub(super) fn capacity(&mut self, command: &CapacityCommand) -> CommandResult {
        match command {
            CapacityCommand::Request(ask) => return self.capacity_request(ask),
            CapacityCommand::Buy { pool, number, nodes } => self.buy(pool, *number, *nodes)?,
            CapacityCommand::Resize { order, nodes } => self.resize(order, *nodes)?,
            CapacityCommand::GiveUp { order } => self.give_up(order)?,
            CapacityCommand::Release { order } => self.release_order(order)?,
            CapacityCommand::PutShortage { pool, missing } => self.put_shortage(pool, *missing)?,
            CapacityCommand::PutRoomAtHome { tenants } => self.state.records.room_at_home.insert((), RoomAtHome(*tenants)),
        }
        Ok(self.done())
    }

    fn capacity_request(&mut self, ask: &CapacityAsk) -> CommandResult {
        check_capacity_ask(self.state, ask)?;
        match ask {
            CapacityAsk::PutPool { spec, egress, cloud, expected } => {
                return self.put_pool(PutPool { spec, egress: Some(*egress), cloud: Some(cloud.as_deref()), expected: *expected });
            }
            CapacityAsk::Report { order, pool, report } => self.report_order(order, pool, report),
            CapacityAsk::PutForecast(forecast) => self.state.records.forecast.insert((), forecast.clone()),
            CapacityAsk::ConfirmOrders { incarnation } => self.confirm_orders(*incarnation),
            CapacityAsk::ReportPool(PoolReport::V1 { pool, problem }) => {
                self.change_account(pool, |account| account.problem.clone_from(problem))
            }
        }
        Ok(self.done())
    }

    /// Replaces the cloud settings of a pool. Its clusters follow the new size of a node.
    pub(super) fn keep_cloud(&mut self, pool: &Name, cloud: Option<Arc<Cloud>>) {
        let billed = billed_currency(self.state, pool, self.time()).map(|code| BilledCurrency::V1(code.to_owned()));
        let billed = billed.filter(|_| cloud.is_none() && self.state.level() >= FeatureLevel::BILLED_CURRENCY);
        self.state.records.billed_currencies.set(pool.clone(), billed);
        let before = self.state.records.clouds.shared(pool);
        self.state.records.clouds.set(pool.clone(), cloud);
        // The room at home must now last longer, so the plan that rests on the shorter time ends.
        if before.as_ref().zip(self.state.cloud(pool)).is_some_and(|(before, after)| after.home_after > before.home_after) {
            self.end_way_home_from(pool);
        }
        // During the wait after a restore, an operator may declare a pool that began to rent after the backup.
        let rents = |cloud: Option<&Cloud>| cloud.is_some_and(|cloud| !cloud.is_forecast_only);
        if self.state.fenced_count() > 0 && rents(self.state.cloud(pool)) && !rents(before.as_deref()) {
            self.await_rented_clusters();
        }
        for order in self.state.orders_of(pool).cloned().collect::<Vec<_>>() {
            self.keep_order(order);
        }
    }

    fn buy(&mut self, pool: &Name, number: u64, nodes: u32) -> Result<(), Rejection> {
        let cloud = self.state.records.clouds.shared(pool).ok_or(Rejection::Stale)?;
        let is_allowed = obstacle(self.state, pool, &cloud, Size { clusters: 1, nodes }, self.time()).is_none();
        if number != self.state.order_count() || !(cloud.min_nodes..=cloud.max_nodes).contains(&nodes) || !is_allowed {
            return Err(Rejection::Stale);
        }
        let (name, count) = next_order_name(self.state, pool)?;
        self.state.records.order_count.insert((), OrderNumber(count));
        self.add_order(Order::new(name, pool.clone(), nodes, self.time()), &cloud);
        Ok(())
    }

    fn add_order(&mut self, order: Order, cloud: &Cloud) {
        let spec = cloud.cluster_spec(order.name.clone(), order.pool.clone());
        self.state.records.orders.insert(order.name.clone(), order);
        self.create_cluster(&spec);
    }

    fn resize(&mut self, name: &Name, nodes: u32) -> Result<(), Rejection> {
        let (order, cloud) = active_order(self.state, name)?;
        let is_allowed = if nodes > order.nodes {
            let more = Size { clusters: 0, nodes: nodes.saturating_sub(order.committed_nodes().unwrap_or(0)) };
            nodes <= cloud.max_nodes && obstacle(self.state, &order.pool, &cloud, more, self.time()).is_none()
        } else {
            nodes >= cloud.min_nodes && holds_its_tenants(self.state, &order, &cloud, nodes)
        };
        if !is_allowed {
            return Err(Rejection::Stale);
        }
        let after = order.resized(nodes, self.time());
        let is_cancelled = order.stage == OrderStage::Ready && nodes < order.nodes && nodes <= order.ready_nodes();
        match order.waits_since.filter(|_| is_cancelled && self.state.level() >= FeatureLevel::CANCELLED_ORDERS) {
            Some(since) => self.cancel_wait(&after, &cloud, self.time().since(since)),
            None => self.keep_order(after),
        }
        Ok(())
    }

    /// Ends the wait for nodes that are no longer ordered. A short wait says nothing about their lead time. A long wait is learnt, because slow
    /// orders are cancelled more often than fast ones.
    fn cancel_wait(&mut self, order: &Order, cloud: &Cloud, waited: Millis) {
        if waited > self.state.account(&order.pool).node_lead(cloud.node_lead).p50 {
            self.change_account(&order.pool, |account| account.learn(Arrival::Nodes(waited)));
        }
        self.keep_order(order.ended_in(OrderStage::Ready));
    }

    fn give_up(&mut self, name: &Name) -> Result<(), Rejection> {
        let (order, cloud) = active_order(self.state, name)?;
        let message = order.failure(cloud.give_up_after, self.time()).ok_or(Rejection::Stale)?;
        let failure = Failure { at: self.time(), message };
        self.change_account(&order.pool, |account| account.failure = Some(failure));
        if order.stage == OrderStage::Ready {
            let mut smaller = order.ready_nodes().max(cloud.min_nodes)..order.nodes;
            let nodes = smaller.find(|nodes| holds_its_tenants(self.state, &order, &cloud, *nodes)).unwrap_or(order.nodes);
            self.keep_order(order.resized(nodes, self.time()).ended_in(OrderStage::Ready));
        } else if self.state.is_vacant(&order) && !was_restored(self.state, name) {
            self.release_order(name)?;
        } else {
            // The cluster holds adopted tenants or orphans, or it may have become ready and taken tenants after the backup was made.
            self.keep_order(order.ended_in(OrderStage::Found));
        }
        Ok(())
    }

    pub(super) fn release_order(&mut self, name: &Name) -> Result<(), Rejection> {
        let order = self.state.order(name.as_str()).ok_or(Rejection::Stale)?;
        if !(order.is_active() || order.stage == OrderStage::Lost) || !self.state.is_vacant(order) {
            return Err(Rejection::Stale);
        }
        if let Some(cluster) = self.state.cluster(name.as_str()).cloned() {
            self.state.remove_cluster(cluster.id);
            self.changes.push(Change::Cluster { before: Some(cluster), after: None });
        }
        self.end_order_of(name);
        Ok(())
    }

    /// Updates the order of a cluster that has left the fleet, if the cluster was rented.
    pub(super) fn end_order_of(&mut self, cluster: &Name) {
        let Some(order) = self.state.order(cluster.as_str()) else { return };
        if order.report.as_ref().is_some_and(|report| report.progress == Progress::Gone) {
            self.state.records.orders.remove(cluster);
        } else {
            self.keep_order(order.ended_in(OrderStage::Released));
        }
    }

    fn report_order(&mut self, name: &Name, pool: &Name, report: &OrderReport) {
        let Some(order) = self.state.order(name.as_str()) else {
            if let Some(cloud) = self.state.records.clouds.shared(pool).filter(|_| !is_leaving(report)) {
                let found = Order { report: Some(report.clone()), ..Order::new(name.clone(), pool.clone(), report.nodes, self.time()) };
                self.add_order(found.ended_in(OrderStage::Found), &cloud);
            }
            return;
        };
        let (after, arrival) = order.after_report(report, self.time());
        if let Some(arrival) = arrival {
            self.change_account(&after.pool, |account| account.learn(arrival));
        }
        match (report.progress, self.state.cluster(name.as_str())) {
            (Progress::Gone, None) => _ = self.state.records.orders.remove(name),
            // This includes a released cluster that a restore has brought back into the fleet.
            (Progress::Gone, Some(_)) => self.keep_order(after.ended_in(OrderStage::Lost)),
            _ => self.keep_order(after),
        }
    }

    fn put_shortage(&mut self, pool: &Name, missing: Option<(Obstacle, u32)>) -> Result<(), Rejection> {
        self.state.cloud(pool).ok_or(Rejection::Stale)?;
        let since = self.state.account(pool).shortage.map_or(self.time(), |shortage| shortage.since);
        self.change_account(pool, |account| account.shortage = missing.map(|(obstacle, nodes)| Shortage { obstacle, nodes, since }));
        Ok(())
    }

    /// Stores an order, and lets the limits of its cluster follow.
    pub(super) fn keep_order(&mut self, order: Order) {
        let name = order.name.clone();
        self.state.records.orders.insert(name.clone(), order);
        let rented = self.state.rented_resources(&name);
        if let Some(cluster) = self.state.cluster(name.as_str()).filter(|cluster| cluster.rented != rented) {
            self.keep_cluster(Cluster { rented, ..Cluster::clone(cluster) });
        }
    }

    pub(super) fn change_account(&mut self, pool: &Name, change: impl FnOnce(&mut Account)) {
        let mut account = self.state.account(pool).clone();
        change(&mut account);
        self.state.records.accounts.insert(pool.clone(), account);
    }
}

fn active_order(state: &State, name: &Name) -> Result<(Order, Arc<Cloud>), Rejection> {
    let order = state.order(name.as_str()).filter(|order| order.is_active()).ok_or(Rejection::Stale)?;
    Ok((order.clone(), state.records.clouds.shared(&order.pool).ok_or(Rejection::Stale)?))
}

/// Whether a cluster was created before the last restore.
fn was_restored(state: &State, cluster: &Name) -> bool {
    state.cluster(cluster.as_str()).is_some_and(|cluster| cluster.created.incarnation < state.incarnation())
}

/// An unused name for a new order, and the number in that name. Names contain the incarnation, so that a restore never reuses one.
fn next_order_name(state: &State, pool: &Name) -> Result<(Name, u64), Rejection> {
    let restores = if state.incarnation().0 == 0 { String::new() } else { format!("r{}-", state.incarnation().0) };
    let mut count = state.order_count();
    loop {
        count += 1;
        let name = Name::new(&format!("{pool}-{restores}{count}")).map_err(|_| Rejection::Stale)?;
        if state.cluster(name.as_str()).is_none() && state.order(name.as_str()).is_none() {
            return Ok((name, count));
        }
    }
}

/// Whether a rented cluster would stay within its limits with this number of nodes.
fn holds_its_tenants(state: &State, order: &Order, cloud: &Cloud, nodes: u32) -> bool {
    state.cluster(order.name.as_str()).is_none_or(|cluster| {
        let smaller = Cluster { rented: Some(cloud.resources_of(nodes)), ..Cluster::clone(cluster) };
        let used = state.ledger().used(cluster.id).to_array();
        used.into_iter().zip(Site::new(&smaller, None).with_credit(state.sleep_credit(cluster.id)).limit).all(|(used, limit)| used <= limit)
    })
}
