//! A drain rents room in a full fleet, and does not keep a rented cluster longer than the way home would.

use super::plan_fleet::{act, home_of, id_of, made, run_of};
use super::renting_fleet::*;
use crate::common::*;
use roadstead_core::decide::planning::Automatic;
use roadstead_core::decide::{DrainForecast, forecast_drain};
use roadstead_core::model::capacity::{Cloud, CloudQuota, Obstacle, OrderStage, Prices};
use roadstead_core::model::migration::Stage;
use roadstead_core::model::plan::{Halt, PlanCommand, PlanRequest, Purpose};
use roadstead_core::model::{
    AffinityKind, AffinityTarget, AffinityTerm, Ask, ClusterSpec, Command, Constraints, Millis, TenantSpec, TopologyKey, TroubleKind,
};

fn drain(fleet: &mut Fleet, cluster: &str, stop: bool) {
    fleet.must(Ask::DrainCluster { name: name(cluster), stop });
}

fn movable_fleet(cloud: Cloud) -> Fleet {
    let mut fleet = full_fleet(cloud);
    fleet.support_moves();
    fleet
}

fn forecast(fleet: &Fleet) -> DrainForecast {
    forecast_drain(&fleet.state, id_of(fleet, "c0"), None, |_| None)
}

#[test]
fn a_drain_of_a_full_fleet_rents_room_as_its_forecast_and_a_plan_say() {
    let mut alone = movable_fleet(cloud());
    let mut together = alone.clone();
    let term = AffinityTerm { kind: AffinityKind::Together, target: AffinityTarget::Tenant(name("own-0")), topology: TopologyKey::Cluster };
    let constraints = Constraints { affinity: vec![term], ..Constraints::default() }.into();
    together.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { constraints, ..spec("own-1") }), expected: None });
    for fleet in [&mut alone, &mut together] {
        let note = "room for 2 tenants is rented in pool aws (new nodes: 1, new clusters: 1)";
        assert_eq!((forecast(fleet).movable, forecast(fleet).awaiting_room, forecast(fleet).renting), (2, 2, vec![note.to_owned()]));
        assert!(made(fleet, Purpose::Drain { cluster: name("c0") }).notes.iter().any(|text| text.ends_with(note)));
        drain(fleet, "c0", false);
        act(fleet);
        assert_eq!((orders(fleet), forecast(fleet).awaiting_room), (vec![("aws-1", OrderStage::Ordered, 1)], 2));
        join(fleet, "aws-1");
        fleet.support_moves();
        deliver(fleet, "aws-1");
        pass(fleet, 1);
        assert_eq!((fleet.moving().len(), orders(fleet)), (2, vec![("aws-1", OrderStage::Ready, 1)]));
    }
}

#[test]
fn a_drain_rents_nothing_beyond_a_quota_and_says_so() {
    let mut fleet = movable_fleet(Cloud { quota: CloudQuota { clusters: 0, nodes: 0 }, ..cloud() });
    drain(&mut fleet, "c0", false);
    act(&mut fleet);
    assert_eq!((orders(&fleet), shortage(&fleet, "aws")), (Vec::new(), Some((Obstacle::Quota, 1))));
    assert!(forecast(&fleet).stuck.len() == 2 && forecast(&fleet).renting[0].contains("has reached its quota"));
}

#[test]
fn a_drain_rents_nothing_while_it_is_stopped_or_own_clusters_have_room() {
    let mut stopped = movable_fleet(cloud());
    let mut roomy = stopped.clone();
    roomy.add_cluster(cluster("c1", 100), 200);
    roomy.support_moves();
    drain(&mut roomy, "c0", false);
    drain(&mut stopped, "c0", false);
    drain(&mut stopped, "c0", true);
    for fleet in [&mut stopped, &mut roomy] {
        act(fleet);
        assert_eq!(orders(fleet), []);
    }
}

#[test]
fn a_drain_rents_nothing_for_tenants_that_have_lost_a_volume() {
    let mut fleet = movable_fleet(cloud());
    for tenant in ["own-0", "own-1"] {
        fleet.report_facts(tenant, &[], Some((TroubleKind::VolumeLost, "volume data is gone")));
    }
    drain(&mut fleet, "c0", false);
    act(&mut fleet);
    assert_eq!(orders(&fleet), []);
}

/// The tenant `t-0` runs in `aws-1`, and `c1` has room for it.
fn with_room_at_home() -> Fleet {
    let mut fleet = spilled_fleet(cloud(), 1);
    fleet.add_cluster(cluster("c1", 100), 1000);
    fleet.support_moves();
    fleet
}

#[test]
fn tenants_leave_a_drained_rented_cluster_with_the_soak_time_of_its_pool() {
    let mut fleet = with_room_at_home();
    assert_ne!(cloud().home_soak, Millis::from_secs(24 * HOUR_S));
    assert_eq!(made(&fleet, Purpose::Drain { cluster: name("aws-1") }).soak, cloud().home_soak);
    drain(&mut fleet, "aws-1", false);
    act(&mut fleet);
    assert_eq!(fleet.state.migration_of(fleet.tenant("t-0").id).map(|migration| migration.options.soak), Some(cloud().home_soak));
}

#[test]
fn a_longer_wait_before_the_way_home_ends_the_plan_that_is_under_way() {
    let mut fleet = with_room_at_home();
    pass(&mut fleet, 1);
    pass(&mut fleet, cloud().home_after.0 / 1000 + 1);
    let request = Automatic::default().next(&fleet.state, fleet.time).expect("the way home");
    fleet.command(Command::Plan(PlanCommand::Requested(request)));
    fleet.must(put_cloud("aws", Some(Cloud { home_after: Millis::from_secs(24 * HOUR_S), ..cloud() })));
    let plan = fleet.state.plans().next().expect("stored").0.plan.name.to_string();
    assert_eq!(run_of(&fleet, &plan).halt, Some(Halt::TurnedOff));
}

#[test]
fn the_forecast_for_a_rented_cluster_does_not_count_on_the_room_in_that_cluster() {
    let mut fleet = spilled_fleet(cloud(), 1);
    fleet.support_moves();
    let renting = |fleet: &Fleet| forecast_drain(&fleet.state, id_of(fleet, "aws-1"), None, |_| None).renting;
    let before = renting(&fleet);
    assert_eq!(before, ["room for 1 tenant is rented in pool aws (new nodes: 1, new clusters: 1)"]);
    drain(&mut fleet, "aws-1", false);
    assert_eq!(renting(&fleet), before);
}

/// The group of `t-0` and `t-1` runs in `aws-1` together with `t-2`, and `c1` has had room for long. Returns the plan for the way home.
fn group_abroad(prices: Prices, high_water: u32) -> (Fleet, Option<PlanRequest>) {
    let mut fleet = spilled_fleet(Cloud { prices, ..cloud() }, 3);
    let term = AffinityTerm { kind: AffinityKind::Together, target: AffinityTarget::Tenant(name("t-0")), topology: TopologyKey::Cluster };
    let constraints = Constraints { affinity: vec![term], ..Constraints::default() }.into();
    fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { constraints, ..spec("t-1") }), expected: None });
    fleet.add_cluster(cluster("c1", 100), 2000);
    fleet.support_moves();
    fleet.limit_moves(UNLIMITED_MOVES);
    pass(&mut fleet, 1);
    pass(&mut fleet, cloud().home_after.0 / 1000 + 1);
    fleet.must(Ask::PutCluster { spec: Box::new(ClusterSpec { high_water, ..cluster("c1", 100) }), expected: None });
    let request = Automatic::default().next(&fleet.state, fleet.time);
    (fleet, request)
}

#[test]
fn a_group_goes_home_if_its_own_rent_or_that_of_the_emptied_cluster_pays_for_it() {
    for prices in [Prices { cluster_hour: 0, ..cloud().prices }, Prices { node_hour: 0, ..cloud().prices }] {
        let (mut fleet, request) = group_abroad(prices, 100);
        fleet.command(Command::Plan(PlanCommand::Requested(request.expect("the way home"))));
        let tenants = ["t-0", "t-1", "t-2"];
        for _wave in 0..2 {
            act(&mut fleet);
            tenants.into_iter().cycle().take(9).for_each(|tenant| carry(&mut fleet, tenant, Stage::Soak));
        }
        assert_eq!(tenants.map(|tenant| home_of(&fleet, tenant)), ["c1"; 3], "{:?}", fleet.state.plans().next());
    }
}

#[test]
fn a_group_stays_abroad_if_its_move_does_not_pay_or_would_cross_a_mark() {
    assert!(group_abroad(Prices { cluster_hour: 0, node_hour: 1, ..cloud().prices }, 100).1.is_none());
    let (_, Some(PlanRequest::Store { plan, .. })) = group_abroad(cloud().prices, 2) else { panic!("no plan") };
    assert!(plan.moves.len() <= 2, "{:?}", plan.moves);
}
