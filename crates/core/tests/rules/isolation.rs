//! Tests that spillover places no tenant in a cluster that does not enforce network policies.

use super::renting_fleet::*;
use crate::common::*;
use roadstead_core::model::Enforced::{No, Unknown, Yes};
use roadstead_core::model::capacity::OrderStage::{Ordered, Ready, Released};
use roadstead_core::model::capacity::{Cloud, Isolation};
use roadstead_core::rules::capacity::is_unisolated;

#[test]
fn a_new_cluster_takes_tenants_only_when_its_probe_satisfies_its_pool() {
    for (isolation, egress, stage, is_warned) in [
        (Isolation::Required, Yes, Ready, false),
        (Isolation::Required, Unknown, Ordered, false),
        (Isolation::Required, No, Released, false),
        (Isolation::Waived, No, Ready, false),
        (Isolation::Unstated, No, Ready, true),
    ] {
        let mut fleet = full_fleet(Cloud { isolation, ..cloud() });
        arrive(&mut fleet, "t", 1);
        join(&mut fleet, "aws-1");
        fleet.must(report_details("aws-1", Yes, egress));
        deliver(&mut fleet, "aws-1");
        assert_eq!((orders(&fleet), fleet.state.pending_count() == 0), (vec![("aws-1", stage, 1)], stage == Ready), "{isolation:?}");
        assert_eq!(fleet.state.orders().any(|order| is_unisolated(&fleet.state, order)), is_warned, "{isolation:?}");
    }
}

#[test]
fn a_cluster_that_loses_its_isolation_keeps_its_tenants_and_takes_no_more() {
    let mut fleet = spilled_fleet(Cloud { isolation: Isolation::Required, ..cloud() }, 1);
    fleet.must(report_details("aws-1", No, Yes));
    fleet.must(report_details("aws-1", Unknown, Unknown));
    arrive(&mut fleet, "more", 1);
    assert_eq!((orders(&fleet), fleet.state.pending_count()), (vec![("aws-1", Ready, 1), ("aws-2", Ordered, 1)], 1));
    fleet.must(report_details("aws-1", Yes, Yes));
    pass(&mut fleet, 1);
    assert_eq!(fleet.state.pending_count(), 0);
}
