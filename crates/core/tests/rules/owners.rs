//! One owner cannot affect another by hostnames or affinity rules.

use std::sync::Arc;

use roadstead_core::model::{
    AffinityKind, AffinityTarget, AffinityTerm, Ask, Command, Constraints, Done, ObservedPhase, Outcome, Rejection, SUPPORTED_LEVEL,
    TenantSpec, TopologyKey,
};
use roadstead_core::rules::hostnames::duplicates;
use roadstead_core::rules::name_refusing_rules;
use roadstead_core::schedule::{Verdict, describe_refusal, explain};

use crate::common::{Fleet, copy_of, name, owner, place, spec};

const SHOP: &str = "shop.example";

fn hosted(tenant: &str, of: &str, hostname: &str) -> TenantSpec {
    TenantSpec { owner: owner(of), hostnames: vec![hostname.to_owned()], ..spec(tenant) }
}

fn update(spec: TenantSpec) -> Ask {
    Ask::UpdateTenant { spec: Box::new(spec), expected: None }
}

fn is_taken(rejection: &Rejection) -> bool {
    matches!(rejection, Rejection::Invalid { field, .. } if field == "spec.hostnames[0]")
}

#[test]
fn no_request_takes_a_hostname_of_another_owner() {
    let mut fleet = Fleet::at_newest_level();
    fleet.must(place(hosted("early", "early", "early.example")));
    fleet.must(place(hosted("first", "acme", SHOP)));
    fleet.must(place(hosted("second", "acme", SHOP)));
    fleet.must(place(hosted("late", "late", "late.example")));
    for (tenant, of) in [("early", "early"), ("late", "late")] {
        let adopt = Ask::AdoptTenant { spec: Box::new(hosted("new", of, SHOP)), cluster: name("c0"), shard: None };
        for ask in [place(hosted("new", of, SHOP)), update(hosted(tenant, of, SHOP)), adopt] {
            assert!(is_taken(&fleet.refused(ask)));
        }
    }
    fleet.must(update(hosted("first", "acme", "other.example")));
    assert!(is_taken(&fleet.refused(update(hosted("late", "late", SHOP)))), "the second tenant still has it");
    fleet.must(update(hosted("second", "acme", "other.example")));
    fleet.must(update(hosted("late", "late", SHOP)));
    fleet.check();
    let loaded = copy_of(&fleet.state);
    assert_eq!(loaded.check_invariants(), [""; 0]);
    assert_eq!(loaded.tenant_with_hostname(SHOP, None).map(|tenant| tenant.spec.name), Some(name("late")));
}

#[test]
fn waiting_and_deleted_tenants_keep_their_hostnames_until_they_are_dropped() {
    let mut fleet = Fleet::with_clusters(1, 1, 1000);
    fleet.must(place(hosted("deleted", "acme", SHOP)));
    assert!(matches!(fleet.must(place(hosted("waits", "acme", "waits.example"))), Done::Pending { .. }));
    fleet.release("deleted");
    fleet.observe("deleted", ObservedPhase::Stopped);
    for hostname in [SHOP, "waits.example"] {
        assert!(is_taken(&fleet.refused(place(hosted("new", "bolt", hostname)))));
    }
    fleet.must(Ask::ReleaseTenant { name: name("deleted"), purge: true, expected: None });
    fleet.must(place(hosted("new", "bolt", SHOP)));
    fleet.check();
}

#[test]
fn a_wildcard_reserves_itself_but_no_exact_name() {
    let mut fleet = Fleet::at_newest_level();
    fleet.must(place(hosted("all", "acme", "*.example")));
    fleet.must(place(hosted("exact", "bolt", SHOP)));
    assert!(is_taken(&fleet.refused(place(hosted("more", "bolt", "*.example")))));
}

/// Two owners ask for a hostname in one log entry.
fn race(fleet: &mut Fleet) -> Vec<Outcome> {
    let requests = [("one", "acme"), ("two", "bolt")].map(|(tenant, of)| fleet.request(place(hosted(tenant, of, SHOP))));
    fleet.batch(requests.into())
}

#[test]
fn of_two_concurrent_requests_only_the_first_gets_a_hostname() {
    let mut fleet = Fleet::at_newest_level();
    assert!(matches!(&race(&mut fleet)[..], [Outcome::Done(_), Outcome::Rejected(second)] if is_taken(second)));
    fleet.check();
}

#[test]
fn stored_duplicates_are_found_and_can_still_be_changed() {
    let mut fleet = Fleet::with_clusters(2, 10, 1000);
    race(&mut fleet);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    let other = |fleet: &Fleet, tenant: &str| duplicates(&fleet.state, &fleet.tenant(tenant).spec).next().map(|(_, other)| other.spec.name);
    assert_eq!((other(&fleet, "one"), other(&fleet, "two")), (Some(name("two")), Some(name("one"))));
    fleet.must(update(TenantSpec { priority: 1, ..hosted("two", "bolt", SHOP) }));
    fleet.must(update(hosted("two", "bolt", "bolt.example")));
    assert_eq!(other(&fleet, "one"), None);
}

#[test]
fn an_undeleted_tenant_loses_a_stored_duplicate() {
    let mut fleet = Fleet::with_clusters(2, 10, 1000);
    race(&mut fleet);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet.release("one");
    fleet.release("two");
    for tenant in ["one", "two"] {
        fleet.must(Ask::UndeleteTenant { name: name(tenant) });
    }
    assert_eq!(["one", "two"].map(|tenant| fleet.tenant(tenant).spec.hostnames.len()), [1, 0]);
    fleet.check();
}

fn apart(tenant: &str, target: AffinityTarget) -> TenantSpec {
    let affinity = vec![AffinityTerm { kind: AffinityKind::Apart, target, topology: TopologyKey::Region }];
    TenantSpec { constraints: Arc::new(Constraints { affinity, ..Constraints::default() }), ..spec(tenant) }
}

fn own(tenant: &str) -> AffinityTarget {
    AffinityTarget::TenantOf(name(tenant), owner("acme"))
}

#[test]
fn a_rule_for_a_tenant_of_one_owner_ignores_other_owners_in_both_directions() {
    for (of, is_placed) in [("acme", false), ("bolt", true)] {
        let (ruler, target) = (apart("ruler", own("target")), TenantSpec { owner: owner(of), ..spec("target") });
        for [first, second] in [[&ruler, &target], [&target, &ruler]] {
            let mut fleet = Fleet::at_newest_level();
            fleet.must(place(first.clone()));
            assert_eq!(matches!(fleet.must(place(second.clone())), Done::Placed { .. }), is_placed, "{} of {of}", second.name);
            fleet.check();
        }
    }
}

#[test]
fn an_update_neither_widens_nor_narrows_a_stored_rule() {
    let (limited, open) = (own("target"), AffinityTarget::Tenant(name("target")));
    for (stored, sent) in [(&limited, &open), (&open, &limited)] {
        let mut fleet = Fleet::at_newest_level();
        fleet.must(place(apart("ruler", stored.clone())));
        fleet.must(update(TenantSpec { priority: 1, ..apart("ruler", sent.clone()) }));
        assert_eq!(fleet.tenant("ruler").spec.constraints.affinity[0].target, *stored);
    }
}

#[test]
fn an_explanation_names_the_tenant_whose_rule_refuses() {
    let mut fleet = Fleet::at_newest_level();
    fleet.must(place(apart("ruler", own("target"))));
    fleet.must(place(apart("bystander", own("other"))));
    let mut explanation = explain(fleet.state.ledger(), &fleet.state, &spec("target"));
    name_refusing_rules(&fleet.state, &spec("target"), &mut explanation, &|_| true);
    assert_eq!(explanation.clusters.len(), 2);
    for (_, verdict) in &explanation.clusters {
        let Verdict::Refuses(refusals) = verdict else { panic!("both clusters are in the region of the rule") };
        assert!(describe_refusal(&refusals[0]).ends_with("constraints of tenant ruler"), "{refusals:?}");
    }
}
