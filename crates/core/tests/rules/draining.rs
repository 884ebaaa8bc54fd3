//! All tenants leave a cluster that is being drained.

use super::plan_fleet::{fleet_with, id_of};
use crate::common::*;
use roadstead_core::decide::{WorkingCopy, forecast_drain};
use roadstead_core::model::migration::{Control, MoveOptions, Stage};
use roadstead_core::model::{
    Ask, ClusterId, ClusterSpec, Command, Constraints, FeatureLevel, Millis, MovesAtOnce, ObservedPhase, ObservedTenant, Phase, Rejection,
    SUPPORTED_LEVEL, ShardId, TenantSpec,
};

/// Tenants `t0` to `t4` are in `c0`; `t4` may run nowhere else.
fn fleet() -> Fleet {
    let mut fleet = Fleet::at_newest_level();
    fleet.support_moves();
    fleet.limit_moves(UNLIMITED_MOVES);
    for number in 0..5 {
        let constraints = Constraints { cluster: (number == 4).then(|| name("c0")), ..Constraints::default() };
        let spec = TenantSpec { constraints: constraints.into(), ..spec(&format!("t{number}")) };
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec), cluster: name("c0"), shard: None });
    }
    fleet
}

fn drain(stop: bool) -> Ask {
    Ask::DrainCluster { name: name("c0"), stop }
}

fn c0(fleet: &Fleet) -> ClusterId {
    fleet.state.cluster("c0").expect("declared").id
}

#[test]
fn a_drain_moves_every_tenant_that_can_move() {
    let mut fleet = fleet();
    let forecast = forecast_drain(&fleet.state, c0(&fleet), None, |_| None);
    assert_eq!((forecast.movable, forecast.stuck.len()), (4, 1));
    assert_eq!(forecast.stuck[0].tenant.spec.name, name("t4"));
    assert!(matches!(forecast.stuck[0].why, Rejection::Unplaceable { .. }));
    fleet.must(drain(false));
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0", "t1", "t2", "t3"]);
    let forecast = forecast_drain(&fleet.state, c0(&fleet), None, |_| None);
    assert_eq!((forecast.movable, forecast.moving, forecast.stuck.len()), (0, 4, 1));
    fleet.check();
}

#[test]
fn the_forecast_counts_the_room_that_earlier_tenants_need() {
    let mut fleet = fleet();
    fleet.must(Ask::Report(Box::new(report("c1", Some(capacity(250)), Vec::new()))));
    let forecast = forecast_drain(&fleet.state, c0(&fleet), None, |_| None);
    assert_eq!((forecast.movable, forecast.stuck.len()), (2, 3));
}

#[test]
fn a_drain_stops_and_continues_also_under_a_new_leader() {
    let mut fleet = fleet();
    fleet.limit_moves(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    assert!(matches!(fleet.refused(drain(true)), Rejection::InUse { .. }), "it has not begun");
    fleet.must(drain(false));
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0"]);
    fleet.must(drain(true));
    fleet.limit_moves(UNLIMITED_MOVES);
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0"], "no further move begins");
    assert!(matches!(
        fleet.refused(Ask::PlaceTenant { spec: Box::new(TenantSpec { constraints: only("c0"), ..spec("new") }), wait: false }),
        Rejection::Unplaceable { .. }
    ));
    fleet.must(drain(false));
    fleet.working = WorkingCopy::new(&fleet.state);
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0", "t1", "t2", "t3"]);
    fleet.check();
}

fn only(cluster: &str) -> std::sync::Arc<Constraints> {
    Constraints { cluster: Some(name(cluster)), ..Constraints::default() }.into()
}

#[test]
fn a_document_with_draining_does_the_same_and_uncordon_ends_the_drain() {
    let mut fleet = fleet();
    let put = |draining| Ask::PutCluster {
        spec: Box::new(ClusterSpec { draining, uid: "uid-c0".to_owned(), ..cluster("c0", 10) }),
        expected: None,
    };
    fleet.must(put(true));
    assert!(fleet.state.drain_of(c0(&fleet)).is_some());
    fleet.must(put(false));
    assert!(fleet.state.drain_of(c0(&fleet)).is_none());
    fleet.must(drain(false));
    assert!(fleet.state.cluster("c0").expect("declared").spec.draining);
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: false });
    assert!(!fleet.state.cluster("c0").expect("declared").spec.draining);
    fleet.act_later();
    assert!(fleet.moving().is_empty());
    fleet.check();
}

#[test]
fn a_cluster_that_was_draining_before_the_upgrade_waits_for_the_command() {
    let mut fleet = Fleet::with_clusters(2, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(8) });
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("t0")), cluster: name("c0"), shard: None });
    let draining = ClusterSpec { draining: true, uid: "uid-c0".to_owned(), ..cluster("c0", 10) };
    fleet.must(Ask::PutCluster { spec: Box::new(draining.clone()), expected: None });
    assert!(matches!(fleet.refused(drain(false)), Rejection::InUse { problem, .. } if problem.contains("upgrade")));
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet.support_moves();
    fleet.must(Ask::PutCluster { spec: Box::new(ClusterSpec { high_water: 9, ..draining }), expected: None });
    fleet.act_later();
    assert!(fleet.moving().is_empty());
    fleet.must(drain(false));
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0"]);
}

#[test]
fn an_aborted_tenant_is_left_alone_for_some_time() {
    let mut fleet = fleet();
    fleet.must(drain(false));
    fleet.act_later();
    fleet.must(Ask::ControlMigration { name: name("t0"), control: Control::Abort });
    let id = fleet.tenant("t0").id;
    let Phase::Moving(moving) = fleet.tenant("t0").phase else { panic!("it rolls back") };
    use ObservedPhase::{Absent, Running};
    for (cluster, epoch, phase) in [("c1", moving.target.epoch, Absent), ("c0", moving.source.epoch, Running)] {
        fleet.must(Ask::Report(Box::new(report(cluster, None, vec![ObservedTenant { id, epoch, phase }]))));
    }
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t1", "t2", "t3"]);
    fleet.time = fleet.time.after(Millis::from_secs(3600));
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0", "t1", "t2", "t3"]);
    fleet.check();
}

#[test]
fn an_abort_does_not_delay_a_drain_after_a_later_move_has_succeeded() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    let move_to = |cluster| Ask::MoveTenant { name: name("a"), to: Some(name(cluster)), options: MoveOptions::default() };
    fleet.must(move_to("c1"));
    carry(&mut fleet, "a", Stage::Quiesce);
    fleet.time = fleet.time.after(Millis::from_secs(300));
    fleet.settle();
    let (id, Phase::Moving(moving)) = (fleet.tenant("a").id, fleet.tenant("a").phase) else { panic!("it rolls back") };
    for (cluster, epoch, phase) in [("c1", moving.target.epoch, ObservedPhase::Absent), ("c0", moving.source.epoch, ObservedPhase::Running)]
    {
        fleet.must(Ask::Report(Box::new(report(cluster, None, vec![ObservedTenant { id, epoch, phase }]))));
    }
    fleet.act_later();
    let movable = |fleet: &Fleet, cluster| forecast_drain(&fleet.state, id_of(fleet, cluster), None, |_| None).movable;
    assert_eq!((fleet.moving().len(), movable(&fleet, "c0")), (0, 0));
    fleet.must(move_to("c2"));
    carry(&mut fleet, "a", Stage::Soak);
    assert_eq!(movable(&fleet, "c2"), 1);
}

#[test]
fn a_deleted_tenant_is_stopping_until_its_agent_reports_the_stop() {
    let mut fleet = fleet();
    fleet.must(Ask::MoveTenant { name: name("t2"), to: None, options: MoveOptions::default() });
    for (tenant, purge, report) in
        [("t0", false, ObservedPhase::Stopped), ("t1", true, ObservedPhase::Absent), ("t2", false, ObservedPhase::Stopped)]
    {
        fleet.observe(tenant, ObservedPhase::Running);
        fleet.must(Ask::ReleaseTenant { name: name(tenant), purge, expected: None });
        let stopping = |fleet: &Fleet, shard| fleet.state.stopping_count(c0(fleet), shard);
        assert_eq!((stopping(&fleet, None), stopping(&fleet, Some(ShardId(99)))), (1, 0), "{tenant}");
        fleet.observe(tenant, report);
        assert_eq!(stopping(&fleet, None), 0, "{tenant}");
    }
}
