//! The bill of a planner that knows the future and lets no tenant wait.
//!
//! That planner may split tenants over clusters, moves them at once and for free, and gives nodes back in the second in which they are not
//! needed. Like the service, it rents whole nodes, and pays for them for the mean lead time before it needs them. It needs only one cluster.

use roadstead_core::model::PodSize;

use super::fleet::{CLUSTER_HOUR, HOUR_S, History, MEAN_LEAD_S, NODE, NODE_HOUR};

/// The bill in units of the currency.
pub(super) fn bill_with_foresight(history: &History, own: PodSize) -> f64 {
    // For each number of nodes: the second until which that node has been paid.
    let (mut paid_until, mut bill, levels) = (Vec::<i64>::new(), 0.0, history.levels());
    for (index, (second, used)) in levels.iter().enumerate() {
        let until = levels.get(index + 1).map_or(history.end(), |next| next.0);
        if until <= *second {
            continue;
        }
        let nodes = used
            .cpu
            .0
            .saturating_sub(own.cpu.0)
            .div_ceil(NODE.cpu.0)
            .max(used.memory.0.saturating_sub(own.memory.0).div_ceil(NODE.memory.0));
        paid_until.resize(paid_until.len().max(nodes as usize), 0);
        for (node, paid) in (0..nodes).zip(&mut paid_until) {
            let price = if node == 0 { NODE_HOUR + CLUSTER_HOUR } else { NODE_HOUR };
            bill += price * (until - (second - MEAN_LEAD_S).max(*paid)).max(0) as f64 / HOUR_S as f64;
            *paid = until.max(*paid);
        }
    }
    bill
}

#[cfg(test)]
mod tests {
    use super::super::fleet::Row;
    use super::*;

    #[test]
    fn a_node_is_paid_from_its_order_on_and_kept_through_a_short_gap() {
        let row = |created, deleted| Row { size: NODE, created, deleted };
        let rows = vec![row(None, None), row(Some(10_000), Some(11_000)), row(Some(11_100), Some(10_000 - MEAN_LEAD_S + HOUR_S))];
        let bill = bill_with_foresight(&History(rows), NODE);
        assert!((bill - NODE_HOUR - CLUSTER_HOUR).abs() < 1e-9, "{bill}");
    }
}
