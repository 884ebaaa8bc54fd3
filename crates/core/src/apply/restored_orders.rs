//! After a restore, waits for the list of all rented clusters. Requires [`FeatureLevel::COMPARED_REPORTS`].
//!
//! The backup lacks the clusters that were rented later, and the nodes that were added later. The program that rents clusters reports each
//! cluster, which declares and fences the unknown ones. It then confirms that it has reported all of them.

use super::applier::Applier;
use crate::model::capacity::Order;
use crate::model::{AwaitedOrders, FeatureLevel, Incarnation};
use crate::rules::ends_wait_for_orders;

impl Applier<'_> {
    /// Begins to wait for the list, if any pool may have rented a cluster.
    pub(super) fn await_rented_clusters(&mut self) {
        let may_have_rented = self.state.clouds().any(|(_, cloud)| !cloud.is_forecast_only) || self.state.orders().next().is_some();
        if may_have_rented && self.state.level() >= FeatureLevel::COMPARED_REPORTS {
            self.state.records.awaited_orders.insert((), AwaitedOrders(self.state.incarnation()));
        }
    }

    pub(super) fn confirm_orders(&mut self, incarnation: Incarnation) {
        if ends_wait_for_orders(self.state, incarnation) {
            self.release_unreported_orders();
            self.end_wait_for_orders();
            self.follow_reports();
            self.resume_removals();
        }
    }

    /// An order that is not in the list has no cluster. It was checked against the limits of its time, without the clusters that were rented
    /// since, so the leader decides again what to buy.
    fn release_unreported_orders(&mut self) {
        let unreported = self.state.orders().filter(|order| order.report.is_none() && self.state.level() >= FeatureLevel::RESTORED_ORDERS);
        for name in unreported.map(|order| order.name.clone()).collect::<Vec<_>>() {
            // An order that has ended already is refused.
            _ = self.release_order(&name);
        }
    }

    /// Each order keeps the nodes that were reported, because tenants that the backup does not place there may use them. The leader gives
    /// unneeded nodes back later.
    pub(super) fn end_wait_for_orders(&mut self) {
        let grown = |order: &Order| {
            let nodes = order.billed_nodes().filter(|nodes| order.is_active() && *nodes > order.nodes)?;
            Some(order.resized(nodes, self.time()))
        };
        for order in self.state.orders().filter_map(grown).collect::<Vec<_>>() {
            self.keep_order(order);
        }
        self.state.records.awaited_orders.remove(&());
    }
}
