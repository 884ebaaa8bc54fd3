//! Keeps tenants out of rented clusters that do not enforce network policies. No person has chosen such a cluster for them.

use crate::ledger::Refusal;
use crate::model::capacity::{Isolation, Order, OrderReport, OrderStage, Progress};
use crate::model::{ClusterDetails, ClusterId, Enforced};
use crate::state::State;

const NOT_ENFORCED: &str = "it does not enforce network policies; turn enforcement on, or give its pool `isolation: waived`";

/// Whether the probe of a rented cluster has found that policies have no effect, and its pool has not waived them.
#[must_use]
pub fn is_unisolated(state: &State, order: &Order) -> bool {
    let ignores = |details: &ClusterDetails| [details.policies.ingress, details.policies.egress].contains(&Enforced::No);
    isolation(state, order) != Isolation::Waived && details(state, order).is_some_and(ignores)
}

/// Refuses tenants in a cluster that has lost its isolation since it became ready, or whose pool has required isolation since.
pub(crate) fn isolation_refusal(state: &State, cluster: ClusterId) -> Option<Refusal> {
    let order = state.order(state.cluster_by_id(cluster).filter(|cluster| cluster.rented.is_some())?.spec.name.as_str())?;
    let is_closed = order.stage == OrderStage::Ready && isolation(state, order) == Isolation::Required && is_unisolated(state, order);
    is_closed.then(|| Refusal::Constraint { which: "isolation", detail: NOT_ENFORCED.to_owned() })
}

/// What is recorded in place of the report that a new cluster is ready, until its probe has shown that policies are enforced.
pub(crate) fn held_report(state: &State, order: &Order, report: &OrderReport) -> Option<OrderReport> {
    let is_due = (order.stage, report.progress, isolation(state, order)) == (OrderStage::Ordered, Progress::Ready, Isolation::Required);
    // Only clusters of Kubernetes have details, and a network to probe.
    let policies = &details(state, order).filter(|details| is_due && **details != ClusterDetails::default())?.policies;
    let (progress, message) = match (policies.ingress, policies.egress) {
        (Enforced::Yes, Enforced::Yes) => return None,
        (Enforced::No, _) | (_, Enforced::No) => (Progress::Failed, NOT_ENFORCED.to_owned()),
        _ if policies.why.is_empty() => (Progress::Joining, "its agent tests whether network policies are enforced".to_owned()),
        _ => (Progress::Joining, format!("it is unknown whether network policies are enforced: {}", policies.why)),
    };
    Some(OrderReport { progress, message, ..*report })
}

fn isolation(state: &State, order: &Order) -> Isolation {
    state.cloud(&order.pool).map(|cloud| cloud.isolation).unwrap_or_default()
}

fn details<'a>(state: &'a State, order: &Order) -> Option<&'a ClusterDetails> {
    Some(&state.details_of(state.cluster(order.name.as_str())?.id)?.details)
}
