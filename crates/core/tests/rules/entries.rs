//! Tests of targets in which a tenant's hostnames would lose their routes or their certificates.

use super::plan_fleet::*;
use crate::common::*;
use roadstead_core::decide::forecast_drain;
use roadstead_core::model::migration::{Control, MoveOptions, MoverSupport, Stage};
use roadstead_core::model::plan::Purpose;
use roadstead_core::model::{Ask, ObservedPhase, Served, TenantSpec};

/// Tenant `a` has a hostname, and gets `used` in `c0`. The clusters `c1`, `c2` and `c3` offer `offered`.
fn fleet(used: Served, offered: [Served; 3]) -> Fleet {
    let mut fleet = fleet_with(&[]);
    let spec = TenantSpec { hostnames: vec!["a.example".to_owned()], ..spec("a") };
    fleet.must(report_support("c0", Served::Certificates, &[(spec.class.clone(), used)]));
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec), cluster: name("c0"), shard: None });
    fleet.observe("a", ObservedPhase::Running);
    for (cluster, best) in ["c1", "c2", "c3"].into_iter().zip(offered) {
        fleet.must(report_support(cluster, best, &[]));
    }
    fleet
}

fn move_to(cluster: Option<&str>) -> Ask {
    Ask::MoveTenant { name: name("a"), to: cluster.map(name), options: MoveOptions::default() }
}

#[test]
fn moves_drains_and_plans_choose_a_target_that_does_as_much_for_the_hostnames() {
    use Served::{Certificates, Nothing, Routes};
    for (used, offered) in [(Certificates, [Routes, Nothing, Certificates]), (Routes, [Nothing, Nothing, Routes])] {
        let mut fleet = fleet(used, offered);
        let best = id_of(&fleet, "c3");
        assert_eq!(made(&fleet, Purpose::Drain { cluster: name("c0") }).moves[0].target, best);
        assert_eq!(forecast_drain(&fleet.state, id_of(&fleet, "c0"), None, |_| None).targets[0].1, best);
        fleet.must(move_to(None));
        assert_eq!(super::moving_fleet::moving(&fleet).target.cluster, best);
    }
}

#[test]
fn only_an_operator_moves_a_tenant_to_a_cluster_without_an_issuer() {
    let mut fleet = fleet(Served::Certificates, [Served::Routes; 3]);
    let why = forecast_drain(&fleet.state, id_of(&fleet, "c0"), None, |_| None).stuck[0].why.to_string();
    assert!(why.contains("it would lose HTTPS in c1, which has joined without --cluster-issuer"), "{why}");
    fleet.refused(move_to(None));
    let earlier = plan_of(&fleet, "p", &[("a", "c1")]);
    apply(&mut fleet, earlier);
    assert_eq!(stage_of(&fleet, "a"), None);
    fleet.must(move_to(Some("c1")));
    assert_eq!(stage_of(&fleet, "a"), Some(Stage::Reserve));
}

#[test]
fn a_cluster_whose_agent_reports_nothing_about_its_entry_stays_a_target() {
    let mut fleet = fleet(Served::Certificates, [Served::Routes; 3]);
    fleet.must(report_entry("c2", "c2.example"));
    fleet.must(move_to(None));
    assert_eq!(super::moving_fleet::moving(&fleet).target.cluster, id_of(&fleet, "c2"));
}

#[test]
fn a_new_relay_changes_the_intents_that_link_to_it() {
    let mut fleet = Fleet::at_newest_level();
    fleet.add_cluster(cluster("c2", 10), 1000);
    fleet.support_moves();
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    for target in ["c1", "c2"] {
        fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name(target)), options: MoveOptions::default() });
        carry(&mut fleet, "a", Stage::Soak);
    }
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::EndSoak });
    carry(&mut fleet, "a", Stage::RollBack);
    // The first cluster has only an old copy, whose gate links to the tenant's cluster.
    let generation = |fleet: &Fleet| fleet.state.generation(fleet.state.cluster("c0").expect("declared").id);
    let before = generation(&fleet);
    fleet.must(copy_report("c2", Some(MoverSupport { relay: "relay:7000".to_owned(), ..MoverSupport::default() }), Vec::new()));
    assert!(generation(&fleet) > before);
}
