//! Gives capacity back: lets tenants return to own clusters, removes nodes, and releases empty clusters.
//!
//! Each of these steps needs room that has really been free for some time. The forecast can delay a step, but never cause one.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::draft::Draft;
use super::expected::{Expected, average_tenant, room_for, tenants_in};
use super::packing::KnownPods;
use crate::ledger::Ledger;
use crate::model::capacity::{CapacityCommand, OrderStage};
use crate::model::{Cluster, Millis, Name, PoolKind, Timestamp};
use crate::rules::capacity::is_over_limit;
use crate::state::State;

/// The maximum number of tenants in one plan for the way home. Further tenants return with the next plan.
const MAX_RETURNING: u64 = 1000;

/// Since when each unit of a surplus has existed without a break, the oldest first.
#[derive(Clone, Debug, Default)]
struct Surplus(Vec<Timestamp>);

impl Surplus {
    /// Records the present amount. Returns the amount that has existed for at least `length`.
    fn lasting(&mut self, amount: u32, length: Millis, now: Timestamp) -> u32 {
        self.0.resize(amount as usize, now);
        self.0.partition_point(|since| now.since(*since) >= length) as u32
    }

    fn give_back(&mut self, amount: u32) {
        self.0.drain(..amount as usize);
    }
}

/// The room that is not needed.
#[derive(Clone, Debug, Default)]
pub(super) struct Surpluses {
    /// Nodes of rented clusters, by the name of the order.
    nodes: BTreeMap<Name, Surplus>,
    /// Room for tenants in own clusters.
    at_home: Surplus,
}

impl Surpluses {
    /// Removes nodes and releases clusters that the draft has not needed for long enough. With `keeps_one`, the first cluster stays.
    ///
    /// A pool that is over a spending limit also gives back nodes that only expected tenants need. `without_forecast` is the draft before
    /// these tenants were added.
    pub(super) fn give_back(
        &mut self,
        draft: &Draft<'_>,
        without_forecast: &Draft<'_>,
        pods: &KnownPods,
        keeps_one: bool,
        now: Timestamp,
    ) -> Vec<CapacityCommand> {
        let (state, mut known, mut commands) = (draft.state, std::mem::take(&mut self.nodes), Vec::new());
        for (index, rented) in draft.rented.iter().enumerate() {
            let Some((order, needed)) = rented.order.zip(draft.needed_nodes(rented, pods)) else { continue };
            let (name, cloud) = (order.name.clone(), rented.cloud);
            let is_open = state.cluster(name.as_str()).is_some_and(|cluster| !cluster.spec.is_closed());
            let mut needed = needed.max(u32::from(keeps_one && index == 0 && is_open));
            if is_over_limit(state, &order.pool, cloud, now)
                && let Some(in_use) = without_forecast.rented.get(index).and_then(|rented| without_forecast.needed_nodes(rented, pods))
            {
                // One node at a time, so that the pool stops at its limit and does not buy the nodes again.
                let next_smaller = if order.nodes > cloud.min_nodes { order.nodes - 1 } else { 0 };
                needed = needed.min(next_smaller).max(in_use);
            }
            let mut surplus = known.remove(&name).unwrap_or_default();
            let kept = order.nodes - surplus.lasting(order.nodes.saturating_sub(needed), cloud.shrink_after, now);
            let nodes = kept.max(cloud.min_nodes);
            // A quota of zero turns renting off, also for a cluster that is not ready yet.
            let is_turned_off = order.stage == OrderStage::Ordered && cloud.quota.clusters == 0 && state.is_vacant(order);
            if kept == 0 || is_turned_off {
                commands.push(CapacityCommand::Release { order: name.clone() });
            } else if nodes < order.nodes {
                surplus.give_back(order.nodes - nodes);
                commands.push(CapacityCommand::Resize { order: name.clone(), nodes });
            }
            self.nodes.insert(name, surplus);
        }
        commands
    }

    /// Records how many tenants may return, if that number has changed. Room for the median growth stays free, or new tenants would
    /// soon take the place of the returned ones. The whole margin would keep tenants abroad for as long as own machines are nearly full.
    pub(super) fn open_way_home(&mut self, state: &State, ledger: &Ledger, expected: &Expected, now: Timestamp) -> Option<CapacityCommand> {
        let rented = || state.orders().filter_map(|order| state.cluster(order.name.as_str()));
        let is_own = |cluster: &&Arc<Cluster>| state.pool(cluster.spec.pool.as_str()).is_some_and(|pool| pool.spec.kind == PoolKind::Home);
        let room = average_tenant(ledger, rented()).zip(average_tenant(ledger, state.clusters())).map_or(0, |(abroad, all)| {
            let size = abroad.least(all);
            room_for(ledger, state.clusters().filter(is_own), size).saturating_sub(tenants_in(expected.median_rise, size))
        });
        let after = state.orders().filter_map(|order| state.cloud(&order.pool)).map(|cloud| cloud.home_after).max().unwrap_or_default();
        let lasting = self.at_home.lasting(room.min(MAX_RETURNING) as u32, after, now);
        let tenants = lasting.min(rented().map(|cluster| ledger.tenants(cluster.id)).sum());
        (tenants != state.room_at_home()).then_some(CapacityCommand::PutRoomAtHome { tenants })
    }
}
