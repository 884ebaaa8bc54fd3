//! The way home: the plan that returns tenants from rented clusters, once the leader has recorded lasting room in own clusters.

use super::Wish;
use crate::model::capacity::Cloud;
use crate::model::goals::{Homecoming, Points, Rent};
use crate::model::plan::{Limits, Purpose};
use crate::model::{Millis, PodSize, Timestamp};
use crate::rules::capacity::is_egress_unaffordable;
use crate::state::State;

/// A tenant returns if the rent that this saves within a month exceeds the price of its copy and of its stop.
const PAYBACK_TIME: Millis = Millis::from_secs(30 * 24 * 3600);
/// The longest pause between two plans while tenants may return.
const MAX_PAUSE: Millis = Millis::from_secs(300);

/// The plan that the leader should make and apply; `None` while no tenant may return.
pub(super) fn home_wish(state: &State, now: Timestamp) -> Option<Wish> {
    let moves = Some(state.room_at_home()).filter(|tenants| *tenants > 0)?;
    let pools: Vec<_> = state.clouds().filter(|(pool, _)| !is_egress_unaffordable(state, pool, now)).collect();
    let clouds = || pools.iter().flat_map(|&(pool, cloud)| state.orders_of(pool).map(move |order| (order, cloud)));
    let longest = |setting: fn(&Cloud) -> Millis| clouds().map(|(_, cloud)| setting(cloud)).max();
    let rents = clouds().filter_map(|(order, cloud)| {
        Some(Rent {
            cluster: state.cluster(order.name.as_str())?.id,
            cluster_micros_per_hour: cloud.prices.cluster_hour,
            node: PodSize { cpu: cloud.node.cpu, memory: cloud.node.memory },
            node_micros_per_hour: cloud.prices.node_hour,
            storage_micros_per_gb_month: cloud.prices.gb_month,
        })
    });
    let stop_micros_per_second = Points::whole(state.plan_policy().budget.bar.per_stop_second).0.unsigned_abs();
    let homecoming = Homecoming { rents: rents.collect(), horizon: PAYBACK_TIME, stop_micros_per_second, max_share_ppm: 1_000_000 };
    let moves = moves.min(state.plan_policy().budget.moves.unwrap_or(u32::MAX));
    let limits = Limits { moves: Some(moves), ..Limits::default() };
    let order = super::Order { purpose: Purpose::Home(homecoming), limits, soak: longest(|cloud| cloud.home_soak) };
    Some(Wish { order, every: longest(|cloud| cloud.home_after)?.min(MAX_PAUSE), apply: true })
}
