//! Checks requests about rented capacity.

use crate::model::capacity::{CapacityAsk, MAX_CLOUD_NODES, MAX_ORDER_MESSAGE_BYTES, OrderReport, PoolReport, Progress};
use crate::model::{FeatureLevel, Kind, Name, PutPool, Rejection, in_use, invalid, not_found};
use crate::rules::check_pool;
use crate::state::State;

pub(crate) fn is_leaving(report: &OrderReport) -> bool {
    matches!(report.progress, Progress::Deleting | Progress::Gone)
}

/// Whether a report would change the state.
pub(crate) fn is_new_order_report(state: &State, name: &Name, report: &OrderReport) -> bool {
    state.order(name.as_str()).map_or(!is_leaving(report), |order| order.after_report(report, state.time()).0 != *order)
}

/// Checks a request about rented capacity.
pub(crate) fn check_capacity_ask(state: &State, ask: &CapacityAsk) -> Result<(), Rejection> {
    if state.level() < FeatureLevel::SPILLOVER {
        return Err(invalid("spec.cloud", "not every replica can rent clusters yet; upgrade all replicas first"));
    }
    match ask {
        CapacityAsk::PutPool { spec, egress, cloud, expected } => {
            check_pool(state, PutPool { spec, egress: Some(*egress), cloud: Some(cloud.as_deref()), expected: *expected })
        }
        CapacityAsk::Report { order, pool, report } => check_order_report(state, order, pool, report),
        CapacityAsk::PutForecast(forecast) => forecast.check(),
        CapacityAsk::ConfirmOrders { .. } => Ok(()),
        CapacityAsk::ReportPool(PoolReport::V1 { problem, .. }) if problem.len() > MAX_ORDER_MESSAGE_BYTES => {
            Err(invalid("problem", "is too long"))
        }
        CapacityAsk::ReportPool(PoolReport::V1 { pool, .. }) => {
            state.cloud(pool).map(drop).ok_or_else(|| not_found(Kind::Pool, pool.as_str()))
        }
    }
}

fn check_order_report(state: &State, name: &Name, pool: &Name, report: &OrderReport) -> Result<(), Rejection> {
    if report.message.len() > MAX_ORDER_MESSAGE_BYTES || report.nodes.max(report.ready_nodes) > 2 * MAX_CLOUD_NODES {
        return Err(invalid("report", "its message is too long, or it has more nodes than a cluster can have"));
    }
    if state.order(name.as_str()).is_some() || is_leaving(report) {
        return Ok(());
    }
    if state.cluster(name.as_str()).is_some() {
        return Err(in_use(Kind::Cluster, name.as_str(), "the service did not order it"));
    }
    state.cloud(pool).map(|_| ()).ok_or_else(|| not_found(Kind::Pool, pool.as_str()))
}
