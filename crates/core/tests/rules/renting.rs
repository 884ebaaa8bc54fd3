//! Tests that cloud capacity is bought once, from the cheapest pool that can deliver, and within the limits.

use super::renting_fleet::*;
use crate::common::*;
use roadstead_core::decide::WorkingCopy;
use roadstead_core::model::capacity::OrderStage::{Ordered, Ready, Released};
use roadstead_core::model::capacity::{CapacityCommand, Cloud, CloudQuota, Month, Obstacle, Prices, Progress, SpendingLimit};
use roadstead_core::model::{Ask, Command, Constraints, FeatureLevel, Millis, Outcome, Rejection, TenantSpec, Timestamp};
use roadstead_core::rules::capacity::bills;

fn priced(node_hour: u64, cluster_hour: u64) -> Cloud {
    Cloud { prices: Prices { node_hour, cluster_hour, ..cloud().prices }, ..cloud() }
}

fn limited(limit: SpendingLimit) -> Cloud {
    Cloud { limit, ..cloud() }
}

#[test]
fn waiting_tenants_get_one_order_even_if_the_leader_changes() {
    let mut fleet = full_fleet(cloud());
    assert_eq!(orders(&fleet), []);
    arrive(&mut fleet, "t", 3);
    assert_eq!(orders(&fleet), [("aws-1", Ordered, 2)]);
    fleet.state = copy_of(&fleet.state);
    fleet.working = WorkingCopy::new(&fleet.state);
    pass(&mut fleet, 600);
    assert_eq!(orders(&fleet), [("aws-1", Ordered, 2)]);
    let again = CapacityCommand::Buy { pool: name("aws"), number: 0, nodes: 2 };
    assert_eq!(fleet.command(Command::Capacity(again)), Outcome::Rejected(Rejection::Stale));
}

#[test]
fn a_rented_cluster_takes_tenants_only_when_it_is_ready_and_only_as_ordered() {
    let mut fleet = full_fleet(Cloud { quota: CloudQuota { clusters: 1, nodes: 1 }, ..cloud() });
    arrive(&mut fleet, "t", 3);
    join(&mut fleet, "aws-1");
    fleet.must(provider_report("aws-1", Progress::Joining, 1));
    pass(&mut fleet, 1);
    assert_eq!(fleet.state.pending_count(), 3);
    deliver(&mut fleet, "aws-1");
    assert_eq!((fleet.state.pending_count(), shortage(&fleet, "aws")), (1, Some((Obstacle::Quota, 1))));
}

#[test]
fn nothing_more_is_bought_while_the_agent_has_not_reported_new_nodes() {
    let mut fleet = full_fleet(cloud());
    arrive(&mut fleet, "t", 2);
    fleet.must(provider_report("aws-1", Progress::Ready, 1));
    pass(&mut fleet, 60);
    assert_eq!((orders(&fleet), fleet.state.pending_count()), (vec![("aws-1", Ready, 1)], 2));
}

#[test]
fn a_cluster_grows_to_its_largest_size_before_another_one_is_ordered() {
    let mut fleet = spilled_fleet(Cloud { max_nodes: 3, ..cloud() }, 2);
    arrive(&mut fleet, "more", 6);
    assert_eq!(orders(&fleet), [("aws-1", Ready, 3), ("aws-2", Ordered, 1)]);
}

#[test]
fn the_cheapest_pool_depends_on_the_amount() {
    for (tenants, expected) in [(2, ("gcp-1", Ordered, 1)), (12, ("aws-1", Ordered, 6))] {
        let mut fleet = full_fleet(priced(EURO, 3 * EURO));
        fleet.must(put_cloud("gcp", Some(priced(2 * EURO, 0))));
        arrive(&mut fleet, "t", tenants);
        assert_eq!(orders(&fleet), [expected]);
    }
}

#[test]
fn nothing_is_bought_for_a_tenant_that_the_pool_would_refuse() {
    let mut fleet = full_fleet(cloud());
    let constraints = Constraints { regions: vec!["eu-1".to_owned()], ..Constraints::default() }.into();
    fleet.must(place(TenantSpec { constraints, ..spec("regional") }));
    fleet.must(Ask::PutClass { class: Box::new(class("huge", 201)) });
    fleet.must(place(TenantSpec { version: "huge".to_owned(), ..spec("larger-than-a-node") }));
    pass(&mut fleet, 1);
    assert_eq!((orders(&fleet), shortage(&fleet, "aws")), (vec![], None));
}

#[test]
fn tenants_that_are_larger_than_any_rented_cluster_do_not_hide_the_tenants_behind_them() {
    let mut fleet = full_fleet(cloud());
    for number in 0..500 {
        let volumes = vec![(name("data"), roadstead_core::model::Bytes(10_001))];
        fleet.must(place(TenantSpec { volumes, priority: 9, ..spec(&format!("huge-{number}")) }));
    }
    arrive(&mut fleet, "t", 1);
    assert_eq!(orders(&fleet), [("aws-1", Ordered, 1)]);
}

#[test]
fn the_next_pool_is_used_when_an_order_fails_is_out_of_quota_or_is_too_slow() {
    for (progress, seconds, cause) in
        [(Progress::Failed, 1, "failed"), (Progress::OutOfQuota, 1, "quota"), (Progress::Creating, HOUR_S + 1, "not ready within 1h")]
    {
        let mut fleet = full_fleet(cloud());
        fleet.must(put_cloud("gcp", Some(priced(2 * EURO, EURO))));
        arrive(&mut fleet, "t", 2);
        fleet.must(provider_report("aws-1", progress, 0));
        pass(&mut fleet, seconds);
        pass(&mut fleet, 1);
        assert_eq!(orders(&fleet), [("aws-1", Released, 1), ("gcp-2", Ordered, 1)]);
        assert!(fleet.state.account(&name("aws")).failure.as_ref().is_some_and(|failure| failure.message.contains(cause)), "{cause}");
    }
}

#[test]
fn a_cluster_whose_growth_fails_stays_and_its_pool_is_tried_again_later() {
    let mut fleet = spilled_fleet(cloud(), 2);
    fleet.must(Ask::Report(Box::new(report("aws-1", Some(capacity(200)), Vec::new()))));
    arrive(&mut fleet, "more", 2);
    fleet.must(provider_report("aws-1", Progress::OutOfQuota, 1));
    pass(&mut fleet, 1);
    fleet.must(provider_report("aws-1", Progress::Ready, 1));
    pass(&mut fleet, 1);
    assert_eq!((orders(&fleet), shortage(&fleet, "aws")), (vec![("aws-1", Ready, 1)], Some((Obstacle::Failure, 1))));
    pass(&mut fleet, 900);
    assert_eq!((orders(&fleet), shortage(&fleet, "aws")), (vec![("aws-1", Ready, 2)], None));
}

#[test]
fn at_the_hourly_limit_tenants_queue_by_priority_and_apply_refuses_more() {
    let mut fleet = full_fleet(limited(SpendingLimit { hour: Some(2 * EURO), ..SpendingLimit::default() }));
    arrive(&mut fleet, "t", 4);
    fleet.must(place(TenantSpec { priority: 9, ..spec("urgent") }));
    deliver(&mut fleet, "aws-1");
    pass(&mut fleet, 60);
    assert_eq!((orders(&fleet), shortage(&fleet, "aws")), (vec![("aws-1", Ready, 1)], Some((Obstacle::HourLimit, 2))));
    let waiting: Vec<_> = fleet.state.pending_tenants().map(|tenant| tenant.spec.name.to_string()).collect();
    assert_eq!(waiting, ["t-1", "t-2", "t-3"]);
    for command in
        [CapacityCommand::Resize { order: name("aws-1"), nodes: 2 }, CapacityCommand::Buy { pool: name("aws"), number: 1, nodes: 1 }]
    {
        assert_eq!(fleet.command(Command::Capacity(command)), Outcome::Rejected(Rejection::Stale));
    }
}

#[test]
fn the_monthly_limit_holds_even_if_no_tenant_ever_leaves() {
    let mut fleet = full_fleet(limited(SpendingLimit { month: Some(2000 * EURO), ..SpendingLimit::default() }));
    // On the last day of a month, much more would be payable until its end.
    fleet.time = Timestamp(Month(1).start().0 - 1000 * HOUR_S);
    arrive(&mut fleet, "t", 20);
    deliver(&mut fleet, "aws-1");
    for _ in 0..100 {
        pass(&mut fleet, 24 * HOUR_S);
    }
    assert_eq!((orders(&fleet), shortage(&fleet, "aws")), (vec![("aws-1", Ready, 2)], Some((Obstacle::MonthLimit, 8))));
    let bills = bills(&fleet.state, &name("aws"), fleet.time);
    let whole_months: Vec<_> = bills[1..4].iter().map(|bill| (bill.month.to_string(), bill.total() / EURO)).collect();
    assert_eq!(whole_months, [("1970-04".to_owned(), 1800), ("1970-03".to_owned(), 1860), ("1970-02".to_owned(), 1680)]);
}

#[test]
fn a_horizon_lets_a_short_burst_use_the_monthly_limit() {
    let horizon = Some(Millis::from_secs(24 * HOUR_S));
    let mut fleet = full_fleet(limited(SpendingLimit { month: Some(150 * EURO), horizon, hour: None }));
    arrive(&mut fleet, "t", 20);
    assert_eq!(orders(&fleet), [("aws-1", Ordered, 5)]);
}

#[test]
fn a_pool_that_only_forecasts_records_what_it_would_buy() {
    let mut fleet = full_fleet(Cloud { is_forecast_only: true, ..cloud() });
    arrive(&mut fleet, "t", 3);
    assert_eq!((orders(&fleet), shortage(&fleet, "aws")), (vec![], Some((Obstacle::ForecastOnly, 2))));
}

#[test]
fn pools_that_only_forecast_divide_the_tenants_within_their_limits() {
    let mut fleet = full_fleet(Cloud { is_forecast_only: true, quota: CloudQuota { clusters: 1, nodes: 1 }, ..cloud() });
    fleet.must(put_cloud("gcp", Some(Cloud { is_forecast_only: true, ..priced(2 * EURO, 0) })));
    fleet.must(put_cloud("azure", Some(Cloud { is_forecast_only: true, ..priced(3 * EURO, 0) })));
    arrive(&mut fleet, "t", 5);
    let shortages = ["aws", "gcp", "azure"].map(|pool| shortage(&fleet, pool));
    assert_eq!(shortages, [Some((Obstacle::ForecastOnly, 1)), Some((Obstacle::ForecastOnly, 2)), None]);
}

#[test]
fn lead_times_are_learnt_from_orders() {
    let mut fleet = spilled_fleet(Cloud { quota: CloudQuota { clusters: 1, nodes: 30 }, max_nodes: 30, ..cloud() }, 2);
    for round in 0..20 {
        arrive(&mut fleet, &format!("r{round}"), 2);
        pass(&mut fleet, if round == 0 { 150 } else { 90 });
        deliver(&mut fleet, "aws-1");
        let lead = fleet.state.account(&name("aws")).node_lead(cloud().node_lead);
        assert_eq!(lead.p99, if round < 19 { cloud().node_lead.p99 } else { Millis::from_secs(150) });
    }
    assert_eq!(fleet.state.account(&name("aws")).node_lead(cloud().node_lead).p50, Millis::from_secs(90));
}

#[test]
fn a_client_that_does_not_know_cloud_settings_keeps_them() {
    let mut fleet = full_fleet(cloud());
    fleet.must(Ask::PutPool { spec: roadstead_core::model::PoolSpec { order: 20, ..burst("aws") }, expected: None });
    assert_eq!(fleet.state.cloud(&name("aws")), Some(&cloud()));
    assert!(fleet.refused(Ask::PutPool { spec: pool("aws"), expected: None }).to_string().contains("only a pool of kind burst"));
}

#[test]
fn bad_settings_are_refused_with_their_field() {
    let mut fleet = full_fleet(cloud());
    let dollars = Cloud { prices: Prices { currency: "USD".to_owned(), ..cloud().prices }, ..cloud() };
    for (cloud, message) in [
        (dollars, "spec.cloud.currency: must be EUR, as in pool \"aws\""),
        (Cloud { min_nodes: 11, ..cloud() }, "spec.cloud.min_cluster_nodes: must be from 1 to 10"),
        (Cloud { node: Default::default(), ..cloud() }, "spec.cloud.node: must have cpu, memory and pods"),
    ] {
        assert_eq!(fleet.refused(put_cloud("gcp", Some(cloud))).to_string(), message);
    }
    let mut old = Fleet::new();
    old.command(Command::RaiseLevel { level: FeatureLevel::MIGRATION });
    assert!(old.refused(put_cloud("aws", Some(cloud()))).to_string().contains("upgrade all replicas"));
}

#[test]
fn the_currency_of_a_pool_changes_only_while_it_has_no_bills() {
    let dollars = || put_cloud("aws", Some(Cloud { prices: Prices { currency: "USD".to_owned(), ..cloud().prices }, ..cloud() }));
    full_fleet(cloud()).must(dollars());
    let mut fleet = spilled_fleet(cloud(), 1);
    assert!(fleet.refused(dollars()).to_string().contains("must stay EUR"));
    leave(&mut fleet, "t-0");
    pass(&mut fleet, HOUR_S);
    fleet.command(Command::Capacity(CapacityCommand::Release { order: name("aws-1") }));
    fleet.must(provider_report("aws-1", Progress::Gone, 0));
    fleet.must(put_cloud("aws", None));
    assert!(fleet.refused(dollars()).to_string().contains("must stay EUR"), "the bills outlast the cloud settings");
    fleet.must(Ask::DeletePool { name: name("aws") });
    fleet.must(dollars());
    fleet.check();
}

#[test]
fn months_follow_the_calendar() {
    for (seconds, month) in [(0, "1970-01"), (951_868_799, "2000-02"), (951_868_800, "2000-03"), (4_107_542_400, "2100-03")] {
        assert_eq!(Month::of(Timestamp(seconds * 1000)).to_string(), month);
    }
    for month in (0..2400).map(Month) {
        assert_eq!([Month::of(month.start()), Month::of(Timestamp(month.end().0 - 1))], [month; 2]);
    }
}

#[test]
fn a_cluster_grows_for_adopted_tenants_within_the_limits() {
    for (hour, nodes) in [(None, 2), (Some(2 * EURO), 1)] {
        let mut fleet = spilled_fleet(limited(SpendingLimit { hour, ..SpendingLimit::default() }), 2);
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec("adopted")), cluster: name("aws-1"), shard: None });
        pass(&mut fleet, 1);
        assert_eq!(orders(&fleet), [("aws-1", Ready, nodes)]);
    }
}

#[test]
fn a_rented_cluster_stays_in_its_pool() {
    let mut fleet = spilled_fleet(cloud(), 1);
    let mut spec = fleet.state.cluster("aws-1").expect("rented").spec.clone();
    spec.pool = fleet.state.cluster("c0").expect("declared").spec.pool.clone();
    let refused = fleet.refused(Ask::PutCluster { spec: Box::new(spec), expected: None });
    assert!(refused.to_string().contains("which rents this cluster"), "{refused}");
}
