//! Converts orders, bills and forecasts.

use std::iter::once;

use roadstead_api::v1;
use roadstead_core::model::capacity::{
    Bill, Cloud, Hour, MAX_ORDER_MESSAGE_BYTES, Order, OrderReport, OrderStage, Progress, SegmentForecast, Shortage,
};
use roadstead_core::model::{Name, Resource, Timestamp, one_line};
use roadstead_core::rules::capacity;
use roadstead_core::spill::Wanted;
use roadstead_core::state::State;

use crate::check::{At, Check};
use crate::cloud::wire_lead_time;
use crate::values::wire_timestamp;

/// A report about a rented cluster.
pub fn report(check: &mut Check, wire: Option<&v1::OrderReport>) -> Option<OrderReport> {
    let at = At::Top("report");
    let wire = check.required(at, wire)?;
    let Some(progress) = progress(check.known(at.field("progress"), wire.progress)?) else {
        return check.refuse(at.field("progress"), "must be given");
    };
    Some(OrderReport {
        progress,
        nodes: wire.nodes,
        ready_nodes: wire.ready_nodes,
        message: one_line(&wire.message, MAX_ORDER_MESSAGE_BYTES),
    })
}

fn progress(wire: v1::OrderProgress) -> Option<Progress> {
    match wire {
        v1::OrderProgress::Unspecified => None,
        v1::OrderProgress::Creating => Some(Progress::Creating),
        v1::OrderProgress::Joining => Some(Progress::Joining),
        v1::OrderProgress::Ready => Some(Progress::Ready),
        v1::OrderProgress::Failed => Some(Progress::Failed),
        v1::OrderProgress::OutOfQuota => Some(Progress::OutOfQuota),
        v1::OrderProgress::Deleting => Some(Progress::Deleting),
        v1::OrderProgress::Gone => Some(Progress::Gone),
    }
}

#[must_use]
pub fn wire_report(report: &OrderReport) -> v1::OrderReport {
    let progress = match report.progress {
        Progress::Creating => v1::OrderProgress::Creating,
        Progress::Joining => v1::OrderProgress::Joining,
        Progress::Ready => v1::OrderProgress::Ready,
        Progress::Failed => v1::OrderProgress::Failed,
        Progress::OutOfQuota => v1::OrderProgress::OutOfQuota,
        Progress::Deleting => v1::OrderProgress::Deleting,
        Progress::Gone => v1::OrderProgress::Gone,
    };
    v1::OrderReport { progress: progress.into(), nodes: report.nodes, ready_nodes: report.ready_nodes, message: report.message.clone() }
}

/// An order, with the state of its cluster.
#[must_use]
pub fn wire_order(state: &State, order: &Order) -> v1::Order {
    let stage = match order.stage {
        OrderStage::Ordered => v1::OrderStage::Ordered,
        OrderStage::Ready => v1::OrderStage::Ready,
        OrderStage::Released => v1::OrderStage::Released,
        OrderStage::Lost => v1::OrderStage::Lost,
        OrderStage::Found => v1::OrderStage::Found,
    };
    let cluster = state.cluster(order.name.as_str());
    v1::Order {
        name: order.name.to_string(),
        pool: order.pool.to_string(),
        stage: stage.into(),
        nodes: order.nodes,
        report: order.report.as_ref().map(wire_report),
        order_time: Some(wire_timestamp(order.ordered_at)),
        wait_time: order.waits_since.map(wire_timestamp),
        has_agent: cluster.is_some_and(|cluster| cluster.has_agent),
        silent: cluster.is_some_and(|cluster| cluster.silent),
        tenants: cluster.map_or(0, |cluster| u32::try_from(state.resident_count(cluster.id)).unwrap_or(u32::MAX)),
        hour_micros: state.cloud(&order.pool).map_or(0, |cloud| capacity::present_rent(state, cloud, once(order)).total()),
    }
}

/// What an order asks of a cloud; `None` if this version does not know the order's stage or progress.
#[must_use]
pub fn wanted(order: &v1::Order) -> Option<Wanted> {
    let stage = match order.stage() {
        v1::OrderStage::Unspecified => return None,
        v1::OrderStage::Ordered => OrderStage::Ordered,
        v1::OrderStage::Ready => OrderStage::Ready,
        v1::OrderStage::Released => OrderStage::Released,
        v1::OrderStage::Lost => OrderStage::Lost,
        v1::OrderStage::Found => OrderStage::Found,
    };
    let report = match &order.report {
        None => None,
        Some(report) => {
            let progress = progress(report.progress())?;
            Some(OrderReport { progress, nodes: report.nodes, ready_nodes: report.ready_nodes, message: report.message.clone() })
        }
    };
    Some(Wanted { stage, nodes: order.nodes, report, has_agent: order.has_agent && !order.silent })
}

/// What a pool has cost until `now`.
#[must_use]
pub fn wire_spend(state: &State, pool: &Name, cloud: &Cloud, now: Timestamp) -> v1::PoolSpend {
    let (account, size) = (state.account(pool), capacity::committed_size(state, pool));
    v1::PoolSpend {
        pool: pool.to_string(),
        currency: cloud.prices.currency.clone(),
        clusters: size.clusters,
        nodes: size.nodes,
        hour_micros: account.rent.total(),
        hour_limit_micros: cloud.limit.hour,
        month_limit_micros: cloud.limit.month,
        months: capacity::bills(state, pool, now).iter().map(wire_bill).collect(),
        shortage: account.shortage.map(|shortage| v1::Shortage {
            cause: shortage.obstacle.name().to_owned(),
            message: shortage_message(pool, shortage),
            nodes: shortage.nodes,
            start_time: Some(wire_timestamp(shortage.since)),
        }),
        cluster_lead_time: Some(wire_lead_time(account.cluster_lead(cloud.cluster_lead))),
        node_lead_time: Some(wire_lead_time(account.node_lead(cloud.node_lead))),
        last_failure: account.failure.as_ref().map(|failure| failure.message.clone()).unwrap_or_default(),
        warnings: pool_warnings(state, pool, now),
    }
}

fn wire_bill(bill: &Bill) -> v1::MonthBill {
    v1::MonthBill {
        month: bill.month.to_string(),
        nodes_micros: bill.nodes,
        clusters_micros: bill.clusters,
        volumes_micros: bill.volumes,
        egress_micros: bill.egress,
        total_micros: bill.total(),
        saved_micros: bill.saved(),
    }
}

/// The forecast of a segment for some hours.
#[must_use]
pub fn wire_segment(forecast: &SegmentForecast, first: Hour, hours: u64) -> v1::SegmentForecast {
    let hour = |hour| {
        let expected = forecast.at(Hour(hour));
        let growth = Resource::ALL.into_iter().map(|resource| resource.name().to_owned()).zip(expected.growth).collect();
        v1::ForecastHour { arrivals_milli: expected.arrivals_milli, growth }
    };
    v1::SegmentForecast {
        class: forecast.segment.class.as_ref().map(Name::to_string).unwrap_or_default(),
        region: forecast.segment.region.clone(),
        model: forecast.model.name().to_owned(),
        hours: (first.0..first.0 + hours).map(hour).collect(),
        compared_hours: forecast.error.hours,
        error_percent: forecast.error.percent().map(|percent| u32::try_from(percent).unwrap_or(u32::MAX)),
    }
}

fn shortage_message(pool: &Name, shortage: Shortage) -> String {
    let nodes = if shortage.nodes == 1 { "1 node".to_owned() } else { format!("{} nodes", shortage.nodes) };
    format!("pool {pool} would rent {nodes} more, but {}", shortage.obstacle.describe())
}

/// Why pools do not rent capacity that is needed, as messages for people.
pub fn shortage_messages(state: &State) -> impl Iterator<Item = String> {
    state.shortages().map(|(pool, shortage)| shortage_message(pool, shortage))
}

/// Everything about rented capacity that needs an operator, as messages for people.
#[must_use]
pub fn warnings(state: &State) -> Vec<String> {
    let warning = |Order { name, stage, .. }: &Order| match stage {
        // `forget` would wait for the report, and the cluster's tenants may have moved away since the backup.
        OrderStage::Lost if state.cluster(name.as_str()).is_some_and(|cluster| cluster.fenced) => Some(format!(
            "rented cluster {name} was deleted at its provider, so it will not report; `roadstead admin waive-fence {name} --i-know` goes on"
        )),
        OrderStage::Lost => {
            Some(format!("rented cluster {name} was deleted at its provider; `roadstead forget {name} --i-know` places its tenants again"))
        }
        OrderStage::Found => Some(format!(
            "rented cluster {name} is billed, but takes no tenants, because it may hold volumes that the service does not know; \
             save them, then `roadstead delete cluster {name}` destroys it"
        )),
        OrderStage::Ordered | OrderStage::Ready | OrderStage::Released => None,
    };
    let pools = state.clouds().flat_map(|(pool, _)| pool_warnings(state, pool, state.time()));
    shortage_messages(state).chain(pools).chain(state.orders().filter_map(warning)).collect()
}

fn pool_warnings(state: &State, pool: &Name, now: Timestamp) -> Vec<String> {
    let problem = &state.account(pool).problem;
    let problem = (!problem.is_empty()).then(|| format!("the next order of pool {pool} may fail: {problem}"));
    let unisolated = state.orders_of(pool).filter(|order| capacity::is_unisolated(state, order)).map(|Order { name, .. }| {
        format!(
            "rented cluster {name} does not enforce network policies, so its tenants can reach each other; turn enforcement on, or drain it"
        )
    });
    limit_warning(state, pool, now).into_iter().chain(problem).chain(unisolated).collect()
}

fn limit_warning(state: &State, pool: &Name, now: Timestamp) -> Option<String> {
    let problem = if capacity::month_overrun(state, pool, now) > 0 {
        "crosses its spending limit per month at its present rent; drain its clusters, or raise spendingLimit.month"
    } else if state.cloud(pool)?.limit.hour.is_some_and(|limit| state.account(pool).rent.total() > limit) {
        "pays more than its spending limit per hour; drain its clusters, or raise spendingLimit.hour"
    } else if state.room_at_home() > 0 && capacity::is_egress_unaffordable(state, pool, now) {
        "returns no tenants, because their egress could cross its spending limit per month; wait for the next month, or raise \
         spendingLimit.month"
    } else {
        return None;
    };
    Some(format!("pool {pool} {problem}"))
}
