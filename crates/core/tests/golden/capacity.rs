//! Adds the commands about rented capacity to a log. Requires level 10.

use roadstead_core::model::capacity::{
    CapacityAsk, CapacityCommand, Cloud, CloudQuota, ExpectedHour, Forecast, ForecastError, Isolation, Margins, Model, Obstacle,
    OrderReport, PoolReport, Prices, Progress, Segment, SegmentForecast, WEEK_HOURS,
};
use roadstead_core::model::{Ask, Command, EgressPrice, FeatureLevel, Millis, Outcome, PoolKind, PoolSpec};

use crate::common::*;

/// Orders three clusters: one stays, one is released, and one fails.
pub(super) fn rent_clusters(fleet: &mut Fleet) {
    let prices = Prices { currency: "EUR".to_owned(), node_hour: 700_000, cluster_hour: 100_000, gb_month: 80_000 };
    let cloud = Cloud::new(cluster("pattern", 10), resources(200), prices, CloudQuota { clusters: 3, nodes: 9 });
    let is_checked = fleet.state.level() >= FeatureLevel::CHECKED_POOLS;
    let cloud = if is_checked { Cloud { waiting: Some(Default::default()), isolation: Isolation::Required, ..cloud } } else { cloud };
    let spec = PoolSpec { kind: PoolKind::Burst, order: 9, ..pool("rented") };
    fleet.must(Ask::Capacity(CapacityAsk::PutPool { spec, egress: EgressPrice(9), cloud: Some(Box::new(cloud)), expected: None }));
    for (number, progress) in [(0, Progress::Ready), (1, Progress::Ready), (2, Progress::OutOfQuota)] {
        decide(fleet, CapacityCommand::Buy { pool: name("rented"), number, nodes: 1 });
        fleet.time = fleet.time.after(Millis::from_secs(10));
        report_order(fleet, &format!("rented-{}", number + 1), progress);
    }
    decide(fleet, CapacityCommand::Resize { order: name("rented-1"), nodes: 2 });
    decide(fleet, CapacityCommand::Release { order: name("rented-2") });
    report_order(fleet, "rented-2", Progress::Gone);
    decide(fleet, CapacityCommand::GiveUp { order: name("rented-3") });
    decide(fleet, CapacityCommand::PutShortage { pool: name("rented"), missing: Some((Obstacle::Failure, 1)) });
    decide(fleet, CapacityCommand::PutRoomAtHome { tenants: 1 });
    fleet.must(Ask::Capacity(CapacityAsk::ReportPool(PoolReport::V1 { pool: name("rented"), problem: "no class".to_owned() })));
    let week = vec![ExpectedHour { arrivals_milli: 1, growth: [-1, 2, 0, 0, 0] }; WEEK_HOURS];
    let segments = vec![SegmentForecast { segment: Segment::default(), model: Model::Day, week, error: ForecastError::default() }];
    let margins = vec![Margins { region: String::new(), excess: Default::default() }];
    fleet.must(Ask::Capacity(CapacityAsk::PutForecast(Box::new(Forecast { made_at: fleet.time, segments, margins }))));
}

fn decide(fleet: &mut Fleet, command: CapacityCommand) {
    let outcome = fleet.command(Command::Capacity(command));
    assert!(matches!(outcome, Outcome::Done(_)), "{outcome:?}");
}

fn report_order(fleet: &mut Fleet, order: &str, progress: Progress) {
    let report = OrderReport { progress, nodes: 1, ready_nodes: 1, message: "details".to_owned() };
    fleet.must(Ask::Capacity(CapacityAsk::Report { order: name(order), pool: name("rented"), report }));
}
