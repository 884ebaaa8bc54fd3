//! Tests of the fleet's history, of the forecast that is computed from it, and of purchases before tenants wait.

use std::collections::VecDeque;

use super::renting_fleet::*;
use crate::common::*;
use roadstead_core::model::capacity::{
    CapacityAsk, Cloud, CloudQuota, ExpectedHour, Forecast, ForecastError, HISTORY_HOURS, Hour, LeadTime, MARGIN_PERMILLES, MARGIN_STEPS,
    MAX_SEGMENTS, Margins, Model, OrderStage, Prices, Segment, SegmentForecast,
};
use roadstead_core::model::{
    Ask, ClassVersion, Command, Constraints, Millicores, Millis, Resources, SUPPORTED_LEVEL, TenantSpec, Timestamp,
};
use roadstead_core::rules::capacity::{Pattern, transient_permille};

const DAY: u64 = 24;
const WEEK: u64 = 7 * DAY;

/// A fleet with one cluster for this number of tenants.
fn fleet_for(tenants: u64) -> Fleet {
    let mut fleet = Fleet::with_clusters(1, 10_000, 100 * tenants);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet
}

/// In the middle of each hour, tenants arrive or leave until their number is `level(hour)`.
fn live(fleet: &mut Fleet, hours: std::ops::Range<u64>, level: impl Fn(u64) -> usize) {
    let mut present: VecDeque<String> = fleet.state.tenants_after(None).map(|tenant| tenant.spec.name.to_string()).collect();
    for hour in hours.clone() {
        fleet.time = Hour(hour).start().after(Millis::from_secs(1800));
        while present.len() < level(hour) {
            let name = format!("t-{hour}-{}", present.len());
            fleet.place(&name);
            present.push_back(name);
        }
        present.drain(..present.len() - level(hour)).for_each(|name| leave(fleet, &name));
    }
    fleet.time = Hour(hours.end).start();
}

/// Two tenants at night, and eight from 9 to 17 o'clock.
fn office_hours(hour: u64) -> usize {
    if (9..17).contains(&(hour % DAY)) { 8 } else { 2 }
}

fn update_forecast(fleet: &mut Fleet) -> Forecast {
    let forecast = roadstead_forecast::next(&fleet.state, fleet.time).expect("a forecast is due");
    fleet.must(Ask::Capacity(CapacityAsk::PutForecast(Box::new(forecast.clone()))));
    forecast
}

/// Whole tenants that are expected to arrive in an hour.
fn arrivals(forecast: &Forecast, hour: u64) -> u64 {
    (forecast.segments[0].at(Hour(hour)).arrivals_milli + 500) / 1000
}

#[test]
fn the_history_has_arrivals_and_growth_by_class_and_required_region() {
    let mut fleet = fleet_for(2);
    let constraints = Constraints { regions: vec!["eu-1".to_owned()], ..Constraints::default() }.into();
    fleet.must(place(TenantSpec { constraints, ..spec("regional") }));
    arrive(&mut fleet, "t", 2);
    pass(&mut fleet, 600);
    leave(&mut fleet, "t-0");
    let history = fleet.state.demand_history();
    let cpu: Vec<_> = history.map(|(_, segment, hour)| (&*segment.region, hour.arrivals, hour.growth.map(|step| step[0]))).collect();
    assert_eq!(cpu, [("", 2, [0, 200, -100, 0, 0, 0]), ("eu-1", 1, [0, 100, 0, 0, 0, 0])]);
}

#[test]
fn the_history_is_bounded_in_segments_and_in_time() {
    let mut fleet = fleet_for(100);
    for number in 0..MAX_SEGMENTS + 5 {
        let class = ClassVersion { name: name(&format!("class-{number}")), ..class("1", 100) };
        fleet.must(Ask::PutClass { class: Box::new(class.clone()) });
        fleet.must(place(TenantSpec { class: class.name, ..spec(&format!("t-{number}")) }));
    }
    let others = fleet.state.demand_history().find(|(_, segment, _)| **segment == Segment::default()).map(|(.., hour)| hour.arrivals);
    assert_eq!((fleet.state.demand_history().count(), others), (MAX_SEGMENTS + 1, Some(5)));
    pass(&mut fleet, (HISTORY_HOURS + 1) * HOUR_S);
    fleet.place("late");
    assert_eq!(fleet.state.demand_history().map(|(_, segment, _)| segment.class.clone()).collect::<Vec<_>>(), [Some(name("shop"))]);
    assert_eq!(copy_of(&fleet.state).digest(), fleet.state.digest());
}

#[test]
fn a_cluster_has_its_peak_of_each_hour_and_a_time_when_it_is_full() {
    let mut fleet = fleet_for(100);
    let fill = |fleet: &Fleet| fleet.state.fill_history(fleet.state.cluster("c0").expect("declared").id).expect("recorded").clone();
    live(&mut fleet, 0..2, |hour| [7, 2][hour as usize]);
    assert_eq!(fill(&fleet).until(Hour(3)).peaks, [7, 7, 2, 2]);
    assert_eq!(roadstead_forecast::full_at(&fill(&fleet), Hour(30).start()), None);
    live(&mut fleet, 2..50, |hour| hour as usize + 1);
    let full = roadstead_forecast::full_at(&fill(&fleet), fleet.time).map(Hour::of);
    assert!(full.is_some_and(|hour| (99..=103).contains(&hour.0)), "{full:?}");
}

#[test]
fn a_forecast_needs_a_day_and_is_not_repeated_at_once() {
    let mut fleet = fleet_for(100);
    live(&mut fleet, 0..DAY - 1, |hour| 2 * hour as usize + 2);
    assert_eq!(roadstead_forecast::next(&fleet.state, fleet.time), None);
    live(&mut fleet, DAY - 1..DAY, |hour| 2 * hour as usize + 2);
    let forecast = update_forecast(&mut fleet);
    let (trend, next) = (&forecast.segments[0], forecast.segments[0].at(Hour(DAY)));
    assert_eq!((trend.model, next.arrivals_milli, next.growth[0]), (Model::Mean, 2000, 200));
    assert_eq!(roadstead_forecast::next(&fleet.state, fleet.time), None);
}

#[test]
fn the_forecast_finds_the_day_and_the_week_and_measures_its_error() {
    let on_workdays = |hour: u64| if hour % WEEK < 5 * DAY { office_hours(hour) } else { 2 };
    let mut fleet = fleet_for(10);
    live(&mut fleet, 0..4 * WEEK, on_workdays);
    let forecast = update_forecast(&mut fleet);
    assert_eq!(forecast.segments[0].model, Model::Week);
    // The model stays in use for as long as no newer one arrives.
    for week in [4 * WEEK, 9 * WEEK] {
        assert_eq!([DAY + 9, DAY + 12, 5 * DAY + 9].map(|hour| arrivals(&forecast, week + hour)), [6, 0, 0]);
    }
    live(&mut fleet, 4 * WEEK..4 * WEEK + DAY, |hour| if office_hours(hour) > 2 { 5 } else { 2 });
    let error = update_forecast(&mut fleet).segments[0].error;
    assert!((error.hours, error.arrivals) == (24, 3) && error.percent().is_some_and(|percent| (90..140).contains(&percent)), "{error:?}");
}

#[test]
fn one_import_of_many_tenants_is_not_expected_again() {
    let mut fleet = fleet_for(100);
    live(&mut fleet, 0..DAY, |hour| if hour < 20 { 1 } else { 90 });
    let forecast = update_forecast(&mut fleet);
    assert!(cpu_rise(&fleet, &forecast) < 200, "more than one tenant is expected");
}

/// The millicores by which the fleet may grow within the next half hour.
fn cpu_rise(fleet: &Fleet, forecast: &Forecast) -> u64 {
    let outlook = Pattern::new(forecast, "", transient_permille(&fleet.state, forecast)).present(&fleet.state, fleet.time);
    forecast.rise(&forecast.margins[0], &outlook, fleet.time, Millis::from_secs(1800), 990).cpu.0
}

/// For two days, four tenants arrive every five hours. They leave after 20 minutes, or stay.
fn fleet_with_bursts(stay: bool) -> Fleet {
    let mut fleet = fleet_for(100);
    for hour in (0..2 * DAY).step_by(5) {
        fleet.time = Hour(hour).start().after(Millis::from_secs(1800));
        arrive(&mut fleet, &format!("h{hour}"), 4);
        pass(&mut fleet, 1200);
        (0..4).filter(|_| !stay).for_each(|number| leave(&mut fleet, &format!("h{hour}-{number}")));
    }
    fleet.time = Hour(2 * DAY).start();
    fleet
}

#[test]
fn a_burst_uses_up_half_of_the_margin_only_if_earlier_bursts_have_left_again() {
    for (stay, percent) in [(false, 50..=50), (true, 80..=100)] {
        let mut fleet = fleet_with_bursts(stay);
        let forecast = update_forecast(&mut fleet);
        let before = cpu_rise(&fleet, &forecast);
        arrive(&mut fleet, "burst", 4);
        let during = cpu_rise(&fleet, &forecast);
        assert!(before >= 300 && percent.contains(&(100 * during / before)), "stay: {stay}; {before}, then {during}");
        pass(&mut fleet, HOUR_S);
        assert_eq!(cpu_rise(&fleet, &forecast), before, "the burst has stayed, so the whole margin is needed again");
    }
}

#[test]
fn the_margin_follows_the_expected_arrivals_within_bounds() {
    let mut fleet = fleet_for(1);
    let arrivals = |hour: u64| ExpectedHour { arrivals_milli: [0, 1000, 2000, 9000][(hour % DAY / 6) as usize], ..ExpectedHour::default() };
    let week = (0..WEEK).map(arrivals).collect();
    let segment = SegmentForecast { segment: Segment::default(), model: Model::Day, week, error: ForecastError::default() };
    let forecast = Forecast { segments: vec![segment], ..growing_by(|_| resources(1000)) };
    let margins = [0, 12, 18].map(|hour| {
        fleet.time = Hour(hour).start();
        cpu_rise(&fleet, &forecast)
    });
    assert_eq!(margins, [577, 816, 1414]);
}

/// A forecast that only has margins: `growth(minutes)` at every probability.
fn growing_by(growth: impl Fn(u64) -> Resources) -> Forecast {
    let excess = MARGIN_STEPS.map(|steps| [growth(10 * steps); MARGIN_PERMILLES.len()]);
    Forecast { made_at: Timestamp(0), segments: Vec::new(), margins: vec![Margins { region: String::new(), excess }] }
}

fn expect(fleet: &mut Fleet, growth: impl Fn(u64) -> Resources) {
    fleet.must(Ask::Capacity(CapacityAsk::PutForecast(Box::new(growing_by(growth)))));
    pass(fleet, 1);
}

/// The growth of one tenant, or half a node, every ten minutes.
fn steadily(minutes: u64) -> Resources {
    Resources { cpu: Millicores(10 * minutes), ..Resources::default() }
}

#[test]
fn many_small_tenants_are_not_expected_to_be_of_average_size() {
    let mut fleet = full_fleet(cloud());
    expect(&mut fleet, |_| Resources { cpu: Millicores(200), pods: 40, ..Resources::default() });
    assert_eq!(orders(&fleet), [("aws-1", OrderStage::Ordered, 1)]);
}

#[test]
fn capacity_is_bought_ahead_for_a_fleet_that_has_no_tenant_at_present() {
    let mut fleet = full_fleet(cloud());
    ["own-0", "own-1"].into_iter().for_each(|tenant| leave(&mut fleet, tenant));
    expect(&mut fleet, |_| Resources { cpu: Millicores(400), pods: 4, ..Resources::default() });
    assert_eq!(orders(&fleet), [("aws-1", OrderStage::Ordered, 1)]);
}

#[test]
fn the_lead_time_of_a_cluster_applies_if_the_present_clusters_cannot_grow_enough() {
    // Nodes take 10 minutes and clusters 35, in which two more nodes are needed.
    let expected =
        [(3, vec![("aws-1", OrderStage::Ready, 2)]), (2, vec![("aws-1", OrderStage::Ready, 2), ("aws-2", OrderStage::Ordered, 1)])];
    for (max_nodes, expected) in expected {
        let mut fleet = spilled_fleet(Cloud { max_nodes, ..cloud() }, 2);
        expect(&mut fleet, steadily);
        assert_eq!(orders(&fleet), expected);
    }
}

#[test]
fn the_lead_time_of_the_next_pool_applies_if_the_cheapest_pool_cannot_buy() {
    let no_quota = Cloud { quota: CloudQuota { clusters: 0, nodes: 0 }, ..cloud() };
    for cheapest in [no_quota, Cloud { is_forecast_only: true, ..cloud() }] {
        let mut fleet = full_fleet(cheapest);
        let (prices, two_hours) = (Prices { node_hour: 2 * EURO, ..cloud().prices }, Millis::from_secs(2 * HOUR_S));
        fleet.must(put_cloud("gcp", Some(Cloud { prices, cluster_lead: LeadTime { p50: two_hours, p99: two_hours }, ..cloud() })));
        expect(&mut fleet, steadily);
        assert_eq!(orders(&fleet), [("gcp-1", OrderStage::Ordered, 6)]);
    }
}

#[test]
fn capacity_is_bought_before_a_daily_rise_and_kept_through_an_expected_decline() {
    let mut fleet = fleet_for(8);
    live(&mut fleet, 0..WEEK, office_hours);
    update_forecast(&mut fleet);
    // From now on, own machines hold four tenants.
    fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(400)), Vec::new()))));
    fleet.must(put_cloud("aws", Some(cloud())));
    let at = |fleet: &mut Fleet, hour: u64, minute: u64| {
        fleet.time = Timestamp(Hour(WEEK + hour).start().0 + minute * 60_000);
        pass(fleet, 0);
    };
    at(&mut fleet, 8, 55);
    assert!(matches!(orders(&fleet)[..], [("aws-1", OrderStage::Ordered, 2..)]), "{:?}", orders(&fleet));
    at(&mut fleet, 9, 25);
    let ordered = orders(&fleet)[0].2;
    deliver(&mut fleet, "aws-1");
    (0..6).for_each(|number| _ = fleet.place(&format!("morning-{number}")));
    assert_eq!(fleet.state.pending_count(), 0, "{ordered} nodes were ordered");
    for (hour, minute) in [(16, 0), (16, 55), (17, 20)] {
        at(&mut fleet, hour, minute);
        assert!(matches!(orders(&fleet)[..], [("aws-1", OrderStage::Ready, 2..)]), "{:?}", orders(&fleet));
    }
}

#[test]
fn returning_tenants_leave_room_for_the_median_growth_but_not_for_the_whole_margin() {
    let mut fleet = spilled_fleet(cloud(), 2);
    let mut forecast = growing_by(|_| resources(400));
    forecast.margins[0].excess.iter_mut().for_each(|by_probability| by_probability[0] = steadily(10));
    fleet.must(Ask::Capacity(CapacityAsk::PutForecast(Box::new(forecast))));
    ["own-0", "own-1"].into_iter().for_each(|tenant| leave(&mut fleet, tenant));
    pass(&mut fleet, 1);
    pass(&mut fleet, 1800);
    assert_eq!(fleet.state.room_at_home(), 1);
}
