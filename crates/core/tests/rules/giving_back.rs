//! Tests that rented capacity is given back only when it is empty, and that no cluster that costs money is forgotten.

use super::moving_fleet::{OPTIONS, advance_to, observe};
use super::plan_fleet::act;
use super::renting_fleet::*;
use crate::common::sleep::put_spares;
use crate::common::*;
use roadstead_core::decide::WorkingCopy;
use roadstead_core::decide::planning::Automatic;
use roadstead_core::model::capacity::OrderStage::{Found, Lost, Ordered, Ready, Released};
use roadstead_core::model::capacity::{
    CapacityAsk, CapacityCommand, Cloud, Forecast, Margins, Month, OrderReport, Prices, Progress, SpendingLimit,
};
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::spare::Per;
use roadstead_core::model::{
    Ask, ClusterInfo, Command, EgressPrice, Incarnation, Millicores, Millis, Observation, ObservedPhase, Outcome, PoolSpec, Rejection,
    Resources,
};
use roadstead_core::rules::capacity::{bills, month_overrun};

fn report_orphans(fleet: &mut Fleet, orphans: u32) {
    let info = Some(ClusterInfo { orphans, ..ClusterInfo::default() });
    fleet.must(Ask::Observe(Box::new(Observation { report: report("aws-1", None, Vec::new()), tenants: Vec::new(), info })));
}

fn is_release_refused(fleet: &mut Fleet) -> bool {
    pass(fleet, 1);
    pass(fleet, HOUR_S);
    fleet.command(Command::Capacity(CapacityCommand::Release { order: name("aws-1") })) == Outcome::Rejected(Rejection::Stale)
        && orders(fleet) == [("aws-1", Ready, 1)]
}

fn finish_restore(fleet: &mut Fleet) {
    fleet.working = WorkingCopy::new(&fleet.state);
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    fleet.must(Ask::WaiveFence { cluster: None });
}

#[test]
fn a_quota_of_zero_ends_an_order_that_is_not_ready() {
    let mut fleet = full_fleet(cloud());
    arrive(&mut fleet, "t", 1);
    pass(&mut fleet, 1);
    assert_eq!(orders(&fleet), [("aws-1", Ordered, 1)]);
    fleet.must(provider_report("aws-1", Progress::Creating, 1));
    fleet.must(put_cloud("aws", Some(Cloud { quota: roadstead_core::model::capacity::CloudQuota { clusters: 0, nodes: 0 }, ..cloud() })));
    pass(&mut fleet, 1);
    assert_eq!(orders(&fleet), [("aws-1", Released, 1)]);
}

/// Lets more than `shrinkAfter` pass. Returns the nodes of the only order.
fn nodes_later(fleet: &mut Fleet) -> u32 {
    pass(fleet, 1);
    pass(fleet, HOUR_S);
    orders(fleet)[0].2
}

#[test]
fn a_cluster_has_a_node_for_each_pod_that_needs_more_than_half_of_one() {
    let mut fleet = full_fleet(Cloud { node: Resources { cpu: Millicores(160), ..cloud().node }, ..cloud() });
    arrive(&mut fleet, "t", 3);
    assert_eq!(orders(&fleet), [("aws-1", Ordered, 2)]);
    deliver(&mut fleet, "aws-1");
    pass(&mut fleet, 1);
    deliver(&mut fleet, "aws-1");
    assert_eq!(nodes_later(&mut fleet), 3);
    leave(&mut fleet, "t-0");
    assert_eq!(nodes_later(&mut fleet), 2);
}

#[test]
fn a_cluster_with_orphans_keeps_all_its_nodes() {
    let mut fleet = spilled_fleet(cloud(), 4);
    report_orphans(&mut fleet, 2);
    ["t-0", "t-1"].into_iter().for_each(|tenant| leave(&mut fleet, tenant));
    assert_eq!(nodes_later(&mut fleet), 2);
    report_orphans(&mut fleet, 0);
    assert_eq!(nodes_later(&mut fleet), 1);
}

#[test]
fn unneeded_nodes_go_after_a_while_and_then_the_cluster_with_its_bill() {
    let mut fleet = spilled_fleet(cloud(), 4);
    pass(&mut fleet, HOUR_S - 602);
    ["t-0", "t-1"].into_iter().for_each(|tenant| leave(&mut fleet, tenant));
    pass(&mut fleet, 1);
    pass(&mut fleet, 599);
    assert_eq!(orders(&fleet), [("aws-1", Ready, 2)]);
    pass(&mut fleet, 1);
    assert_eq!(orders(&fleet), [("aws-1", Ready, 1)]);
    fleet.must(provider_report("aws-1", Progress::Ready, 1));
    ["t-2", "t-3"].into_iter().for_each(|tenant| leave(&mut fleet, tenant));
    pass(&mut fleet, 1);
    pass(&mut fleet, HOUR_S - 1);
    assert_eq!((orders(&fleet), fleet.state.cluster("aws-1")), (vec![("aws-1", Released, 1)], None));
    fleet.must(provider_report("aws-1", Progress::Gone, 0));
    pass(&mut fleet, HOUR_S);
    assert_eq!(orders(&fleet), []);
    let bill = bills(&fleet.state, &name("aws"), fleet.time)[0];
    assert_eq!([bill.nodes, bill.clusters, bill.saved()], [3 * EURO, EURO, EURO + 5 * EURO / 2]);
}

/// The provider reports machines for `aws-1` that are not all ready.
fn report_machines(fleet: &mut Fleet, progress: Progress, nodes: u32, ready_nodes: u32) {
    let report = OrderReport { progress, nodes, ready_nodes, message: String::new() };
    fleet.must(Ask::Capacity(CapacityAsk::Report { order: name("aws-1"), pool: name("aws"), report }));
}

#[test]
fn unneeded_nodes_go_before_they_are_ready_and_only_a_long_wait_is_learnt() {
    for (seconds, p99) in [(60, 600), (900, 901)] {
        let mut fleet = spilled_fleet(Cloud { shrink_after: Millis::from_secs(seconds), ..cloud() }, 2);
        fleet.must(Ask::Report(Box::new(report("aws-1", Some(capacity(200)), Vec::new()))));
        arrive(&mut fleet, "brief", 1);
        report_machines(&mut fleet, Progress::Ready, 2, 1);
        leave(&mut fleet, "brief-0");
        pass(&mut fleet, 1);
        assert_eq!(orders(&fleet), [("aws-1", Ready, 2)]);
        pass(&mut fleet, seconds);
        report_machines(&mut fleet, Progress::Ready, 1, 1);
        assert_eq!(orders(&fleet), [("aws-1", Ready, 1)]);
        let lead = fleet.state.account(&name("aws")).node_lead(cloud().node_lead);
        assert!(lead.p50 >= cloud().node_lead.p50 && lead.p99 == Millis::from_secs(p99), "{lead:?}");
    }
}

#[test]
fn a_node_is_not_cancelled_if_it_is_needed_because_the_others_are_smaller_than_declared() {
    let mut fleet = spilled_fleet(cloud(), 1);
    fleet.must(Ask::Report(Box::new(report("aws-1", Some(capacity(190)), Vec::new()))));
    pass(&mut fleet, 300);
    arrive(&mut fleet, "more", 1);
    report_machines(&mut fleet, Progress::Ready, 2, 1);
    for seconds in [1, 600, 600] {
        pass(&mut fleet, seconds);
        assert_eq!(orders(&fleet), [("aws-1", Ready, 2)]);
    }
}

#[test]
fn an_unneeded_cluster_on_its_way_shrinks_unless_its_machines_are_unreported_or_it_is_from_a_backup() {
    for (reported, is_restored, nodes) in [(2, false, 1), (0, false, 2), (2, true, 2)] {
        let mut fleet = full_fleet(cloud());
        arrive(&mut fleet, "brief", 3);
        if is_restored {
            finish_restore(&mut fleet);
        }
        report_machines(&mut fleet, Progress::Creating, reported, 0);
        (0..3).for_each(|number| leave(&mut fleet, &format!("brief-{number}")));
        for seconds in [1, 600, 600] {
            pass(&mut fleet, seconds);
        }
        assert_eq!(orders(&fleet), [("aws-1", Ordered, nodes)]);
    }
}

#[test]
fn apply_keeps_the_nodes_that_tenants_need() {
    let mut fleet = spilled_fleet(cloud(), 3);
    let smaller = CapacityCommand::Resize { order: name("aws-1"), nodes: 1 };
    assert_eq!(fleet.command(Command::Capacity(smaller)), Outcome::Rejected(Rejection::Stale));
}

#[test]
fn a_cluster_stays_while_it_keeps_the_volumes_of_a_deleted_tenant() {
    let mut fleet = spilled_fleet(cloud(), 1);
    fleet.release("t-0");
    fleet.observe("t-0", ObservedPhase::Stopped);
    assert!(is_release_refused(&mut fleet));
}

#[test]
fn a_cluster_stays_while_it_has_orphans_or_is_silent() {
    let mut fleet = spilled_fleet(cloud(), 1);
    leave(&mut fleet, "t-0");
    report_orphans(&mut fleet, 1);
    assert!(is_release_refused(&mut fleet));
    assert!(
        fleet
            .refused(Ask::DeleteCluster { name: name("aws-1"), forget: false })
            .to_string()
            .contains("1 orphans; save their data and delete")
    );
    report_orphans(&mut fleet, 0);
    fleet.command(Command::MarkSilent { cluster: fleet.state.cluster("aws-1").expect("rented").id });
    assert!(is_release_refused(&mut fleet));
}

#[test]
fn a_cluster_that_was_deleted_by_hand_is_not_billed_and_keeps_its_tenants_until_it_is_forgotten() {
    let mut fleet = spilled_fleet(cloud(), 1);
    fleet.must(provider_report("aws-1", Progress::Gone, 0));
    pass(&mut fleet, HOUR_S);
    assert_eq!((orders(&fleet), fleet.state.pending_count()), (vec![("aws-1", Lost, 1)], 0));
    assert_eq!(fleet.state.account(&name("aws")).rent.total(), 0);
    fleet.must(Ask::DeleteCluster { name: name("aws-1"), forget: true });
    pass(&mut fleet, 1);
    assert_eq!(orders(&fleet), [("aws-2", Ordered, 1)]);
}

#[test]
fn a_pool_keeps_its_settings_until_its_last_cluster_is_gone() {
    let mut fleet = spilled_fleet(cloud(), 1);
    leave(&mut fleet, "t-0");
    fleet.must(Ask::DeleteCluster { name: name("aws-1"), forget: false });
    assert_eq!(orders(&fleet), [("aws-1", Released, 1)]);
    for ask in [Ask::DeletePool { name: name("aws") }, put_cloud("aws", None)] {
        assert!(fleet.refused(ask).to_string().contains("still rents cluster \"aws-1\""));
    }
    fleet.must(provider_report("aws-1", Progress::Gone, 0));
    fleet.must(Ask::DeletePool { name: name("aws") });
    fleet.check();
}

#[test]
fn a_restore_into_a_running_group_keeps_newer_orders() {
    let mut restored = full_fleet(cloud());
    let newer = spilled_fleet(cloud(), 3);
    restored.state.add_clusters_created_since(&newer.state);
    restored.time = newer.time;
    finish_restore(&mut restored);
    restored.check();
    assert_eq!(orders(&restored), [("aws-1", Ready, 2)]);
    assert_eq!(restored.state.account(&name("aws")), newer.state.account(&name("aws")));
}

#[test]
fn a_cluster_that_a_backup_does_not_know_is_billed_but_neither_used_nor_deleted() {
    let mut fleet = full_fleet(cloud());
    finish_restore(&mut fleet);
    fleet.must(provider_report("aws-1", Progress::Ready, 3));
    join(&mut fleet, "aws-1");
    pass(&mut fleet, 1);
    pass(&mut fleet, 24 * HOUR_S);
    arrive(&mut fleet, "t", 1);
    assert_eq!(orders(&fleet), [("aws-1", Found, 3), ("aws-r1-1", Ordered, 1)]);
    assert_eq!(fleet.state.account(&name("aws")).rent.total(), 7 * EURO / 2);
}

#[test]
fn a_repeated_report_is_not_written_to_the_log() {
    let mut fleet = spilled_fleet(cloud(), 1);
    let entries = fleet.log.len();
    fleet.must(provider_report("aws-1", Progress::Ready, 1));
    fleet.must(provider_report("aws-7", Progress::Gone, 0));
    assert_eq!(fleet.log.len(), entries);
}

#[test]
fn tenants_may_return_only_after_own_clusters_have_had_room_without_a_break() {
    let mut fleet = spilled_fleet(cloud(), 3);
    leave(&mut fleet, "own-0");
    pass(&mut fleet, 1);
    pass(&mut fleet, 1000);
    arrive(&mut fleet, "short", 1);
    leave(&mut fleet, "short-0");
    pass(&mut fleet, 1);
    pass(&mut fleet, 1799);
    assert_eq!(fleet.state.room_at_home(), 0);
    pass(&mut fleet, 1);
    assert_eq!(fleet.state.room_at_home(), 1);
}

/// The tenant `a` runs in `aws-1`, and the own cluster has had room for it for long enough. Its 10 bytes of volumes cost `egress` to send.
fn ready_to_return(egress: u64) -> Fleet {
    let mut fleet = full_fleet(cloud());
    // The tenant's half of a node costs 7.20 in 30 days.
    let prices = Prices { node_hour: EURO / 50, cluster_hour: 0, ..cloud().prices };
    let (egress, cloud) = (EgressPrice(egress * 100_000_000), Some(Box::new(Cloud { prices, home_soak: OPTIONS.soak, ..cloud() })));
    fleet.must(Ask::Capacity(CapacityAsk::PutPool { spec: burst("aws"), egress, cloud, expected: None }));
    fleet.place("a");
    pass(&mut fleet, 1);
    deliver(&mut fleet, "aws-1");
    fleet.support_moves();
    fleet.observe("a", ObservedPhase::Running);
    assert_eq!(Automatic::default().next(&fleet.state, fleet.time), None);
    leave(&mut fleet, "own-0");
    pass(&mut fleet, 1);
    pass(&mut fleet, 1800);
    fleet
}

#[test]
fn a_plan_returns_the_tenant_and_the_cluster_goes_after_the_soak_time() {
    let mut fleet = ready_to_return(EURO);
    let plan = Automatic::default().next(&fleet.state, fleet.time).expect("a plan for the way home");
    fleet.must(Ask::Plan(plan));
    act(&mut fleet);
    advance_to(&mut fleet, Stage::Cleanup);
    assert!(is_release_refused(&mut fleet), "the cluster still has the old volumes");
    observe(&mut fleet, Side::Source, ObservedPhase::Absent);
    for seconds in [1, 1, 600] {
        pass(&mut fleet, seconds);
    }
    assert_eq!(orders(&fleet), [("aws-1", Released, 1)]);
    assert_eq!(bills(&fleet.state, &name("aws"), fleet.time)[0].egress, EURO);
}

#[test]
fn spares_yield_to_a_tenant_that_returns() {
    let mut fleet = ready_to_return(EURO);
    fleet.must(put_spares("2", 1, Per::Pool));
    (0..2).for_each(|_| fleet.tend_spares());
    assert_eq!((fleet.spares().len(), fleet.state.room_at_home()), (1, 1));
    fleet.must(Ask::Plan(Automatic::default().next(&fleet.state, fleet.time).expect("a plan for the way home")));
    (0..2).for_each(|_| fleet.tend_spares());
    act(&mut fleet);
    assert_eq!((fleet.moving(), fleet.spares().len()), (vec!["a".to_owned()], 0));
}

#[test]
fn a_silent_cluster_elsewhere_does_not_block_the_way_home() {
    let mut fleet = ready_to_return(EURO);
    fleet.add_cluster(cluster("far", 10), 1000);
    fleet.command(Command::MarkSilent { cluster: fleet.state.cluster("far").expect("declared").id });
    pass(&mut fleet, 1);
    fleet.must(Ask::Plan(Automatic::default().next(&fleet.state, fleet.time).expect("a plan for the way home")));
    act(&mut fleet);
    assert_eq!(fleet.moving(), ["a"]);
}

#[test]
fn a_tenant_stays_if_its_egress_costs_more_than_a_month_of_rent() {
    let fleet = ready_to_return(8 * EURO);
    assert_eq!((fleet.state.room_at_home(), Automatic::default().next(&fleet.state, fleet.time)), (1, None));
}

#[test]
fn a_lost_cluster_that_reappears_is_not_deleted_with_its_orphans() {
    let mut fleet = spilled_fleet(cloud(), 1);
    report_orphans(&mut fleet, 1);
    fleet.must(provider_report("aws-1", Progress::Gone, 0));
    fleet.must(provider_report("aws-1", Progress::Joining, 1));
    leave(&mut fleet, "t-0");
    pass(&mut fleet, HOUR_S);
    assert_eq!(orders(&fleet), [("aws-1", Found, 1)]);
}

#[test]
fn a_cluster_that_was_not_ready_in_a_backup_is_not_deleted_when_its_order_is_given_up() {
    let mut fleet = full_fleet(cloud());
    arrive(&mut fleet, "t", 1);
    fleet.must(provider_report("aws-1", Progress::Creating, 1));
    finish_restore(&mut fleet);
    pass(&mut fleet, HOUR_S + 1);
    assert_eq!(orders(&fleet), [("aws-1", Found, 1)]);
}

#[test]
fn a_restore_into_a_running_group_keeps_the_egress_price_of_a_newer_pool() {
    let mut restored = Fleet::with_clusters(1, 100, 200);
    let newer = ready_to_return(EURO);
    restored.state.add_clusters_created_since(&newer.state);
    assert_eq!(restored.state.egress_price(&name("aws")), EgressPrice(EURO * 100_000_000));
}

#[test]
fn a_tenant_stays_while_only_its_egress_would_cross_the_monthly_limit() {
    // The rent of January is just below 14.88, and that of February is 13.44. The egress is 1.
    let mut fleet = ready_to_return(EURO);
    for (month, returns) in [(16 * EURO, true), (10 * EURO, true), (15 * EURO, false)] {
        set_limit(&mut fleet, SpendingLimit { month: Some(month), ..SpendingLimit::default() });
        assert_eq!(Automatic::default().next(&fleet.state, fleet.time).is_some(), returns, "{month}");
    }
    assert!(Automatic::default().next(&fleet.state, Month(1).start()).is_some());
}

#[test]
fn a_plan_for_another_pool_does_not_return_tenants_whose_egress_would_cross_the_limit() {
    let mut fleet = ready_to_return(EURO);
    fleet.must(put_cloud("gcp", Some(cloud())));
    fleet.must(provider_report("gcp-9", Progress::Creating, 1));
    for (month, returns) in [(16 * EURO, true), (15 * EURO, false)] {
        set_limit(&mut fleet, SpendingLimit { month: Some(month), ..SpendingLimit::default() });
        fleet.must(Ask::PutPool { spec: PoolSpec { price_micros: EURO, ..burst("aws") }, expected: None });
        assert_eq!(Automatic::default().next(&fleet.state, fleet.time).is_some(), returns, "{month}");
    }
}

#[test]
fn a_pool_over_its_limit_gives_back_nodes_for_expected_tenants_but_none_that_are_in_use() {
    let mut fleet = spilled_fleet(cloud(), 2);
    let four_tenants = Resources { cpu: resources(400).cpu, ..Resources::default() };
    let margins = vec![Margins { region: String::new(), excess: [[four_tenants; 7]; 6] }];
    fleet.must(Ask::Capacity(CapacityAsk::PutForecast(Box::new(Forecast { made_at: fleet.time, segments: Vec::new(), margins }))));
    pass(&mut fleet, 1);
    for (hour, nodes) in [(4 * EURO, 3), (3 * EURO, 2), (0, 1)] {
        set_limit(&mut fleet, SpendingLimit { hour: Some(hour), ..SpendingLimit::default() });
        for _ in 0..3 {
            deliver(&mut fleet, "aws-1");
            pass(&mut fleet, 600);
        }
        assert_eq!(orders(&fleet), [("aws-1", Ready, nodes)], "{hour}");
    }
}

#[test]
fn tenants_that_stay_beyond_the_horizon_show_as_an_overrun_before_the_limit_is_crossed() {
    let limit = SpendingLimit { month: Some(60 * EURO), horizon: Some(Millis::from_secs(24 * HOUR_S)), hour: None };
    let fleet = spilled_fleet(Cloud { limit, ..cloud() }, 2);
    // The rent is 1.50 an hour, so the limit is reached after 40 hours.
    let overrun = |hours: u64| month_overrun(&fleet.state, &name("aws"), fleet.time.after(Millis::from_secs(hours * HOUR_S))) / EURO;
    assert_eq!([15, 18, 40].map(overrun), [0, 3, 36]);
}

#[test]
fn a_cluster_grows_to_the_fewest_nodes_that_its_pool_allows_now() {
    let mut fleet = spilled_fleet(cloud(), 1);
    assert_eq!(orders(&fleet), [("aws-1", Ready, 1)]);
    fleet.must(put_cloud("aws", Some(Cloud { min_nodes: 2, ..cloud() })));
    pass(&mut fleet, HOUR_S);
    assert_eq!(orders(&fleet), [("aws-1", Ready, 2)]);
}
