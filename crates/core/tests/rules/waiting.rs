//! Tests of tenants that wait for room.

use std::sync::Arc;

use crate::common::*;
use roadstead_core::model::{
    Ask, ClusterSpec, Command, Constraints, Done, Envelope, ObservedPhase, Phase, Rejection, Resource, SUPPORTED_LEVEL, TenantSpec,
    Timestamp,
};
use roadstead_core::schedule::describe_reason;

#[test]
fn a_waiting_tenant_is_placed_as_soon_as_there_is_room() {
    let mut fleet = Fleet::with_clusters(1, 2, 1000);
    fleet.place("a");
    fleet.place("b");
    assert!(matches!(fleet.place("c"), Done::Pending { .. }));
    fleet.settle();
    fleet.release("a");
    fleet.settle();
    assert!(matches!(fleet.tenant("c").phase, Phase::Pending { .. }), "a tenant counts until it has stopped");
    fleet.observe("a", ObservedPhase::Stopped);
    fleet.settle();
    assert!(matches!(fleet.tenant("c").phase, Phase::Bound { .. }));
    fleet.check();
}

#[test]
fn a_tenant_that_waits_past_its_deadline_is_dropped() {
    let mut fleet = Fleet::new();
    fleet.must(place(TenantSpec { deadline: Some(Timestamp(fleet.time.0 + 10)), ..spec("a") }));
    fleet.settle();
    assert_eq!(fleet.state.pending_count(), 1);
    fleet.time = Timestamp(fleet.time.0 + 10);
    fleet.settle();
    assert!(fleet.state.tenant("a").is_none());
    fleet.check();
}

#[test]
fn the_number_of_waiting_tenants_is_limited_and_a_caller_can_refuse_to_wait() {
    let mut fleet = Fleet::new();
    let mut policy = fleet.state.policy().spec.clone();
    policy.max_pending = 1;
    fleet.must(Ask::PutPolicy { spec: Box::new(policy), expected: None });
    assert!(matches!(fleet.refused(Ask::PlaceTenant { spec: Box::new(spec("a")), wait: false }), Rejection::Unplaceable { .. }));
    fleet.place("a");
    assert!(matches!(fleet.refused(place(spec("b"))), Rejection::PendingFull { max: 1 }));
}

#[test]
fn a_new_tenant_takes_no_room_that_a_waiting_tenant_of_equal_or_higher_priority_can_use() {
    let mut fleet = Fleet::with_clusters(1, 1, 1000);
    fleet.place("a");
    fleet.must(place(TenantSpec { priority: 5, ..spec("first") }));
    fleet.settle();
    fleet.release("a");
    fleet.observe("a", ObservedPhase::Stopped);
    assert!(matches!(fleet.must(place(TenantSpec { priority: 5, ..spec("later") })), Done::Pending { .. }));
    assert!(matches!(fleet.must(place(TenantSpec { priority: 6, ..spec("urgent") })), Done::Placed { .. }));
    fleet.settle();
    assert!(matches!(fleet.tenant("first").phase, Phase::Pending { .. }));
    fleet.release("urgent");
    fleet.observe("urgent", ObservedPhase::Stopped);
    fleet.settle();
    assert!(matches!(fleet.tenant("first").phase, Phase::Bound { .. }));
    assert!(matches!(fleet.tenant("later").phase, Phase::Pending { .. }));
    fleet.check();
}

fn in_region(region: &str) -> Arc<Constraints> {
    Arc::new(Constraints { regions: vec![region.to_owned()], ..Constraints::default() })
}

#[test]
fn a_waiting_tenant_is_retried_although_the_reason_for_its_wait_has_changed() {
    // First the cluster is cordoned and full, then it is only full, and finally it has room.
    let mut fleet = Fleet::with_clusters(1, 1, 1000);
    fleet.place("a");
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: true });
    fleet.place("waits");
    fleet.settle();
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: false });
    fleet.settle();
    assert!(matches!(fleet.tenant("waits").phase, Phase::Pending { .. }));
    fleet.release("a");
    fleet.observe("a", ObservedPhase::Stopped);
    fleet.settle();
    assert!(matches!(fleet.tenant("waits").phase, Phase::Bound { .. }));
    // First no cluster is in the region, then there is a cluster without room, and finally this cluster has room.
    fleet.must(place(TenantSpec { constraints: in_region("north"), ..spec("northerly") }));
    fleet.settle();
    let spec = ClusterSpec { region: "north".to_owned(), uid: "uid-n".to_owned(), ..cluster("n", 5) };
    fleet.must(Ask::PutCluster { spec: Box::new(spec), expected: None });
    fleet.settle();
    assert!(matches!(fleet.tenant("northerly").phase, Phase::Pending { .. }));
    fleet.must(Ask::Report(Box::new(report("n", Some(capacity(1000)), Vec::new()))));
    fleet.settle();
    assert!(matches!(fleet.tenant("northerly").phase, Phase::Bound { .. }));
    fleet.check();
}

#[test]
fn a_waiting_tenant_is_retried_if_it_was_updated_while_its_reason_was_written() {
    let mut fleet = Fleet::with_clusters(1, 1, 1000);
    fleet.place("a");
    fleet.must(place(TenantSpec { constraints: in_region("nowhere"), ..spec("waits") }));
    fleet.settle();
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: true });
    let id = fleet.tenant("waits").id;
    let update = fleet.proposed(Ask::UpdateTenant { spec: Box::new(spec("waits")), expected: None });
    fleet.entry(vec![update], true);
    // The leader tried to place the tenant before the update, and writes the outdated reason after the update.
    let outdated = Command::UpdatePendingReason { id, reason: vec![1, 2, 3] };
    fleet.entry(vec![Envelope { principal: roadstead_core::model::leader_principal(), retry: None, command: outdated }], true);
    fleet.release("a");
    fleet.observe("a", ObservedPhase::Stopped);
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: false });
    fleet.settle();
    assert!(matches!(fleet.tenant("waits").phase, Phase::Bound { .. }));
    fleet.check();
}

/// A fleet at the newest feature level with one cluster, `c0`.
fn one_cluster(cap: u32, cpu: u64) -> Fleet {
    let mut fleet = Fleet::with_clusters(1, cap, cpu);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet
}

#[test]
fn a_deadline_ends_with_the_first_placement() {
    let mut fleet = one_cluster(2, 1000);
    let document = TenantSpec { deadline: Some(Timestamp(fleet.time.0 + 10)), ..spec("a") };
    fleet.must(place(document.clone()));
    fleet.act_later();
    fleet.must(Ask::DeleteCluster { name: name("c0"), forget: true });
    fleet.act_later();
    fleet.must(Ask::UpdateTenant { spec: Box::new(document), expected: None });
    fleet.act_later();
    fleet.add_cluster(cluster("c1", 2), 1000);
    fleet.settle();
    assert!(matches!(fleet.tenant("a").phase, Phase::Bound { .. }));
    fleet.check();
}

#[test]
fn an_update_with_a_past_deadline_does_not_drop_a_waiting_tenant() {
    let mut fleet = Fleet::new();
    fleet.place("a");
    let spec = Box::new(TenantSpec { deadline: Some(Timestamp(1)), ..spec("a") });
    assert_eq!(fleet.refused(Ask::UpdateTenant { spec, expected: None }).to_string(), "spec.deadline: has passed already");
}

fn cpu_quota(fleet: &Fleet, millicores: Option<u64>) -> Ask {
    let mut policy = fleet.state.policy().spec.clone();
    policy.default_quota.resources[Resource::Cpu as usize] = millicores;
    Ask::PutPolicy { spec: Box::new(policy), expected: None }
}

/// A fleet in which 40 tenants waited for room. Now there is room, but their owner's quota does not allow them. The leader has not tried
/// them again yet.
fn with_room_but_without_quota() -> Fleet {
    let mut fleet = one_cluster(100, 100);
    for number in 0..=40 {
        fleet.place(&format!("t{number}"));
    }
    fleet.must(cpu_quota(&fleet, Some(150)));
    fleet.settle();
    fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(10_000)), Vec::new()))));
    fleet
}

#[test]
fn every_tenant_that_waits_for_a_quota_has_this_reason() {
    let mut fleet = with_room_but_without_quota();
    fleet.settle();
    let reasons: Vec<String> = fleet.state.pending_tenants().map(|tenant| describe_reason(&tenant.reason, &|_| String::new())).collect();
    assert_eq!(reasons, ["the quota of its owner for cpu is 150m; 200m would be used"; 40]);
    fleet.check();
}

#[test]
fn a_tenant_is_placed_if_its_quota_is_raised_while_its_reason_is_in_flight() {
    let mut fleet = with_room_but_without_quota();
    let raise = fleet.proposed(cpu_quota(&fleet, None));
    let reasons = fleet.working.advance(&fleet.state, &fleet.contacts, fleet.time);
    fleet.entry(vec![raise], true);
    let bindings = fleet.working.advance(&fleet.state, &fleet.contacts, fleet.time);
    fleet.entry([reasons, bindings].concat(), true);
    fleet.settle();
    assert_eq!(fleet.state.pending_count(), 0);
    fleet.check();
}

#[test]
fn a_new_tenant_is_not_refused_for_waiting_tenants_that_cannot_use_the_room() {
    let mut fleet = with_room_but_without_quota();
    let spec = Box::new(TenantSpec { owner: owner("globex"), ..spec("new") });
    assert!(matches!(fleet.must(Ask::PlaceTenant { spec, wait: false }), Done::Placed { .. }));
}

#[test]
fn a_new_tenant_that_yields_to_waiting_tenants_gets_this_reason() {
    let mut fleet = with_room_but_without_quota();
    fleet.must(cpu_quota(&fleet, None));
    let refused = fleet.refused(Ask::PlaceTenant { spec: Box::new(spec("new")), wait: false });
    let Rejection::Unplaceable { reason } = refused else { panic!("{refused:?}") };
    assert_eq!(describe_reason(&reason, &|_| "c0".to_owned()), "c0 has room, but waiting tenants of equal or higher priority come first");
}
