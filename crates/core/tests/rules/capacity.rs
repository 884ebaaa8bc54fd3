//! Tests of the limits of clusters and the quotas of owners.

use crate::common::*;
use roadstead_core::decide::WhatIf;
use roadstead_core::model::{Ask, ClusterState, Command, Done, ObservedPhase, Outcome, Rejection, TenantSpec, Timestamp};
use roadstead_core::schedule::describe_reason;

#[test]
fn an_update_that_does_not_fit_changes_nothing_and_says_by_how_much() {
    let mut fleet = Fleet::with_clusters(1, 10, 250);
    fleet.must(Ask::PutClass { class: Box::new(class("2", 200)) });
    fleet.place("a");
    fleet.place("b");
    let before = fleet.tenant("a");
    let wanted = TenantSpec { version: "2".to_owned(), ..spec("a") };
    let Rejection::Unplaceable { reason } = fleet.refused(Ask::UpdateTenant { spec: Box::new(wanted), expected: None }) else {
        panic!("rejected for another reason");
    };
    let text = describe_reason(&reason, &|id| format!("c{}", id.0));
    assert!(text.contains("200") && text.contains("150"), "{text}");
    assert_eq!(fleet.tenant("a"), before);
    fleet.check();
}

#[test]
fn an_update_in_flight_reserves_the_greater_of_both_sizes() {
    let mut fleet = Fleet::with_clusters(1, 10, 500);
    fleet.must(Ask::PutClass { class: Box::new(class("2", 400)) });
    fleet.place("a");
    let grown = Ask::UpdateTenant { spec: Box::new(TenantSpec { version: "2".to_owned(), ..spec("a") }), expected: None };
    let requests = [grown, place(spec("b")), place(spec("c"))].map(|ask| fleet.request(ask)).to_vec();
    let outcomes = fleet.batch(requests);
    assert!(matches!(outcomes[0], Outcome::Done(Done::Changed { .. })));
    assert!(matches!(outcomes[1], Outcome::Done(Done::Placed { .. })));
    assert!(matches!(outcomes[2], Outcome::Done(Done::Pending { .. })));
    fleet.check();
}

#[test]
fn a_reservation_is_released_correctly_if_another_entry_changed_the_tenant() {
    // The tenant's retention ends while the command that undeletes the tenant is in flight.
    let mut fleet = Fleet::with_clusters(1, 5, 1000);
    fleet.place("a");
    fleet.release("a");
    fleet.observe("a", ObservedPhase::Stopped);
    let undelete = fleet.proposed(Ask::UndeleteTenant { name: name("a") });
    fleet.time = Timestamp(fleet.time.0 + 1000);
    assert!(matches!(fleet.command(Command::Expire { limit: 10 }), Outcome::Done(_)));
    assert!(matches!(fleet.entry(vec![undelete], true).outcomes[..], [Outcome::Rejected(_)]));
    fleet.check();
    // The tenant is deleted while an update that increases its requests is in flight.
    fleet.place("b");
    fleet.must(Ask::PutClass { class: Box::new(class("2", 300)) });
    let grow = fleet.proposed(Ask::UpdateTenant { spec: Box::new(TenantSpec { version: "2".to_owned(), ..spec("b") }), expected: None });
    fleet.release("b");
    fleet.observe("b", ObservedPhase::Stopped);
    assert!(matches!(fleet.entry(vec![grow], true).outcomes[..], [Outcome::Rejected(_)]));
    fleet.check();
}

#[test]
fn a_quota_also_counts_tenants_that_wait() {
    let mut fleet = Fleet::with_clusters(1, 1, 1000);
    let mut policy = fleet.state.policy().spec.clone();
    policy.default_quota.tenants = Some(2);
    fleet.must(Ask::PutPolicy { spec: Box::new(policy), expected: None });
    fleet.place("a");
    assert!(matches!(fleet.place("b"), Done::Pending { .. }));
    assert!(matches!(fleet.refused(place(spec("c"))), Rejection::QuotaExceeded { limit: 2, wanted: 3, .. }));
}

#[test]
fn what_if_counts_earlier_tenants_and_checks_quotas() {
    let mut fleet = Fleet::with_clusters(1, 3, 1000);
    let mut policy = fleet.state.policy().spec.clone();
    policy.default_quota.tenants = Some(2);
    fleet.must(Ask::PutPolicy { spec: Box::new(policy), expected: None });
    let mut what_if = WhatIf::new(&fleet.state);
    let mut place = |spec: TenantSpec| {
        let (explanation, quota) = what_if.place(spec).expect("a sound spec");
        (explanation.decision.is_ok(), matches!(quota, Some(Rejection::QuotaExceeded { .. })))
    };
    assert_eq!(["a", "b", "c"].map(|name| place(spec(name))), [(true, false), (true, false), (true, true)]);
    let of_others = |name| TenantSpec { owner: owner("others"), ..spec(name) };
    assert_eq!(["d", "e"].map(|name| place(of_others(name))), [(true, false), (false, false)], "the cluster has room for three tenants");
    fleet.check();
}

#[test]
fn adopted_tenants_may_overfill_a_cluster_and_move_no_other_tenant() {
    let mut fleet = Fleet::with_clusters(1, 2, 1000);
    for tenant in ["a", "b", "c"] {
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec(tenant)), cluster: name("c0"), shard: None });
    }
    let id = fleet.state.cluster("c0").expect("declared").id;
    assert_eq!(fleet.state.cluster_state(id), Some(ClusterState::Overfull));
    assert_eq!(fleet.state.tenants_of_cluster(id).count(), 3);
    assert!(matches!(fleet.place("d"), Done::Pending { .. }));
    fleet.check();
}
