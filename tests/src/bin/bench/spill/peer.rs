//! The bill of a planner that knows the future and lets no tenant wait.
//!
//! That planner may split tenants over clusters, moves them at once and for free, and gives nodes back in the second in which they are not
//! needed. Like the service, it rents whole nodes and pays for them from the order on.
//!
//! With the provider's mean lead time, the result is what that planner can expect to pay. With the shortest one, it is a lower bound.

use roadstead_core::model::PodSize;

use super::provider::{NODE, hourly_rent};
use super::{HOUR_S, LENGTH_S};
use crate::trace::data::Load;

/// The bill if each order takes `lead_s` seconds, in units of the currency.
pub(super) fn bill_with_foresight(load: &Load, own: PodSize, lead_s: u64) -> f64 {
    // For each number of nodes: the second until which that node has been paid.
    let mut paid_until: Vec<i64> = Vec::new();
    let (mut cpu, mut memory, mut bill) = (0, 0, 0.0);
    for (index, event) in load.events.iter().enumerate() {
        let size = load.sizes[event.tenant];
        (cpu, memory) = if event.arrives { (cpu + size.cpu.0, memory + size.memory.0) } else { (cpu - size.cpu.0, memory - size.memory.0) };
        let until = load.events.get(index + 1).map_or(LENGTH_S as i64, |next| next.second);
        if until <= event.second {
            continue;
        }
        let nodes = cpu.saturating_sub(own.cpu.0).div_ceil(NODE.cpu.0).max(memory.saturating_sub(own.memory.0).div_ceil(NODE.memory.0));
        paid_until.resize(paid_until.len().max(nodes as usize), 0);
        for (node, paid) in (0..nodes as u32).zip(&mut paid_until) {
            let price = hourly_rent(1, node + 1) - hourly_rent(node.min(1), node);
            let seconds = (until - (event.second - lead_s as i64).max(*paid)).max(0);
            bill += price * seconds as f64 / HOUR_S as f64;
            *paid = until.max(*paid);
        }
    }
    bill
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::data::{Pod, Trace};

    #[test]
    fn a_node_is_paid_from_its_order_on_and_kept_through_a_short_gap() {
        let pod = |start, end| Pod { size: NODE, start, end };
        let pods = vec![pod(0, LENGTH_S), pod(10_000, 11_000), pod(11_100, 13_000)];
        let bill = bill_with_foresight(&Trace { pods, nodes: Vec::new() }.shifted([0]), NODE, 600);
        assert!((bill - hourly_rent(1, 1)).abs() < 1e-9, "{bill}");
    }
}
