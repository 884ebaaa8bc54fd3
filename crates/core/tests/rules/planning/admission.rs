//! New tenants leave the room that the policy keeps for a failure.

use roadstead_core::decide::WhatIf;
use roadstead_core::model::plan::{PlanPolicy, PlanRequest};
use roadstead_core::model::{Ask, Failure, Survive, WhenShort};
use roadstead_core::rules::headroom::headroom;
use roadstead_core::schedule::describe_reason;

use super::execution::name_of;
use super::script::Script;
use crate::common::*;

/// Two home clusters with room for four tenants each, a burst cluster, and four tenants.
fn full_up_to_the_headroom(when_short: WhenShort) -> Fleet {
    let clusters =
        "cluster a cap=4 region=east\ncluster b cap=4 region=west\npool cloud kind=burst order=1\ncluster c pool=cloud region=sky";
    let mut fleet = Script::of(clusters).fleet;
    set_policy(&mut fleet, Some(Survive { failure: Failure::Cluster, when_short }));
    for tenant in ["t1", "t2", "t3", "t4"] {
        fleet.place(tenant);
    }
    assert_eq!((fleet.state.pending_count(), headroom(fleet.state.ledger(), Failure::Cluster).spare()), (0, 0));
    fleet
}

fn set_policy(fleet: &mut Fleet, survive: Option<Survive>) {
    let (spec, plans) = (Box::new(fleet.state.policy().spec.clone()), Box::new(PlanPolicy { survive, ..PlanPolicy::DEFAULT }));
    fleet.must(Ask::Plan(PlanRequest::PutPolicy { spec, moves: None, plans, expected: None }));
}

fn cluster_of(fleet: &Fleet, tenant: &str) -> Option<String> {
    fleet.tenant(tenant).phase.binding().map(|binding| name_of(fleet, binding.cluster).to_string())
}

#[test]
fn a_tenant_that_would_use_up_the_headroom_spills() {
    let mut fleet = full_up_to_the_headroom(WhenShort::Spill);
    let (explanation, _) = WhatIf::new(&fleet.state).place(spec("t5")).expect("a valid spec");
    assert_eq!(name_of(&fleet, explanation.decision.expect("a place").cluster), name("c"));
    fleet.place("t5");
    assert_eq!(cluster_of(&fleet, "t5").as_deref(), Some("c"));
    fleet.check();
}

#[test]
fn a_refused_tenant_waits_until_the_policy_changes() {
    let mut fleet = full_up_to_the_headroom(WhenShort::Refuse);
    fleet.place("t5");
    fleet.settle();
    let reason = describe_reason(&fleet.tenant("t5").reason, &|_| String::new());
    assert_eq!(reason, "none of 3 clusters fits: 3 keeping their room for a failure");
    set_policy(&mut fleet, None);
    fleet.settle();
    assert_eq!(cluster_of(&fleet, "t5").as_deref(), Some("a"));
}

#[test]
fn room_in_a_cluster_that_the_tenant_cannot_use_ends_its_wait() {
    let mut fleet = full_up_to_the_headroom(WhenShort::Refuse);
    let mut pinned = spec("t5");
    std::sync::Arc::make_mut(&mut pinned.constraints).cluster = Some(name("a"));
    fleet.must(place(pinned));
    fleet.settle();
    assert_eq!(cluster_of(&fleet, "t5"), None);
    fleet.add_cluster(cluster("d", 4), 1000);
    fleet.settle();
    assert_eq!(cluster_of(&fleet, "t5").as_deref(), Some("a"));
    fleet.check();
}

#[test]
fn the_tenants_of_a_lost_cluster_use_the_headroom() {
    let mut fleet = full_up_to_the_headroom(WhenShort::Refuse);
    fleet.act_later();
    fleet.must(Ask::DeleteCluster { name: name("a"), forget: true });
    fleet.settle();
    assert!(["t1", "t2", "t3", "t4"].iter().all(|tenant| cluster_of(&fleet, tenant).as_deref() == Some("b")));
}
