//! Only some tenants move at once; the others wait in a queue.

use crate::common::*;
use roadstead_core::decide::{LimitReached, QueueReport, QueuedBecause, WorkingCopy};
use roadstead_core::model::migration::{Control, MoveOptions, Stage};
use roadstead_core::model::{Ask, ClusterSpec, Millis, MoveBandwidth, MovePolicy, MovesAtOnce, Rejection, TroubleKind};

/// Clusters `c0` to `c2` with movers. Tenants `t0` to `t5` are in `c0`, three in each of its shards.
fn fleet(at_once: MovesAtOnce) -> Fleet {
    let mut fleet = Fleet::at_newest_level();
    fleet.add_cluster(ClusterSpec { region: "us-1".to_owned(), ..cluster("c2", 10) }, 1000);
    fleet.support_moves();
    for number in 0..6u16 {
        let shard = Some(roadstead_core::model::ShardId(number % 2));
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec(&format!("t{number}"))), cluster: name("c0"), shard });
    }
    fleet.limit_moves(at_once);
    fleet
}

fn move_all(fleet: &mut Fleet, to: Option<&str>) {
    for number in 0..6 {
        let options = MoveOptions::default();
        fleet.must(Ask::MoveTenant { name: name(&format!("t{number}")), to: to.map(name), options });
    }
}

fn abort(fleet: &mut Fleet, tenant: &str) {
    fleet.must(Ask::ControlMigration { name: name(tenant), control: Control::Abort });
}

#[test]
fn moves_above_the_limit_wait_and_begin_in_their_order() {
    let mut fleet = fleet(MovesAtOnce { fleet: 2, ..UNLIMITED_MOVES });
    move_all(&mut fleet, Some("c1"));
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0", "t1"]);
    fleet.check();
    // An aborted migration no longer counts.
    abort(&mut fleet, "t0");
    abort(&mut fleet, "t1");
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0", "t1", "t2", "t3"]);
    assert_eq!(fleet.state.queued_moves().count(), 2);
    fleet.check();
}

#[test]
fn a_blocked_tenant_passes_the_queue_if_only_paused_moves_use_the_limits_up() {
    let mut fleet = fleet(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    let request = |tenant: &str| Ask::MoveTenant { name: name(tenant), to: None, options: MoveOptions::default() };
    for tenant in ["t2", "t3"] {
        fleet.report_facts(tenant, &[], Some((TroubleKind::Blocked, "a pod crashes")));
    }
    fleet.must(request("t0"));
    carry(&mut fleet, "t0", Stage::PreCopy);
    fleet.must(Ask::ControlMigration { name: name("t0"), control: Control::Pause });
    for tenant in ["t1", "t2", "t3"] {
        fleet.must(request(tenant));
    }
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0", "t2"]);
}

#[test]
fn the_next_move_begins_soon_after_a_move_has_ended() {
    let mut fleet = fleet(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    move_all(&mut fleet, Some("c1"));
    fleet.act_later();
    abort(&mut fleet, "t0");
    fleet.time = fleet.time.after(Millis(100));
    fleet.settle();
    assert_eq!(fleet.moving(), ["t0", "t1"]);
}

#[test]
fn a_new_leader_continues_the_queue() {
    let mut fleet = fleet(MovesAtOnce { fleet: 2, ..UNLIMITED_MOVES });
    move_all(&mut fleet, Some("c1"));
    fleet.working = WorkingCopy::new(&fleet.state);
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0", "t1"], "it counts the moves that its predecessor began");
    fleet.limit_moves(UNLIMITED_MOVES);
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0", "t1", "t2", "t3", "t4", "t5"]);
    fleet.check();
}

#[test]
fn every_limit_holds_and_names_itself() {
    let reached = |at_once, to: &str| {
        let mut fleet = fleet(at_once);
        move_all(&mut fleet, Some(to));
        fleet.act_later();
        let waiting = fleet.tenant("t5");
        let QueuedBecause::Limit(limit) = QueueReport::new(&fleet.state).because(&waiting) else { panic!("no limit") };
        (fleet.moving().len(), limit)
    };
    let c0 = || name("c0");
    assert_eq!(reached(MovesAtOnce { fleet: 3, ..UNLIMITED_MOVES }, "c1"), (3, LimitReached::Fleet(3)));
    let cluster = LimitReached::Cluster { cluster: c0(), limit: 3 };
    assert_eq!(reached(MovesAtOnce { cluster: 3, ..UNLIMITED_MOVES }, "c1"), (3, cluster));
    let shard = LimitReached::Shard { cluster: c0(), shard: 1, limit: 1 };
    assert_eq!(reached(MovesAtOnce { shard: 1, ..UNLIMITED_MOVES }, "c1"), (2, shard));
    let link = LimitReached::Link { from: "own/eu-1".to_owned(), to: "own/us-1".to_owned(), limit: 2 };
    assert_eq!(reached(MovesAtOnce { link: 2, ..UNLIMITED_MOVES }, "c2"), (2, link));
}

#[test]
fn a_move_that_cannot_begin_does_not_hold_up_the_next_ones() {
    let mut fleet = fleet(MovesAtOnce { shard: 1, ..UNLIMITED_MOVES });
    for tenant in ["t0", "t2", "t4", "t1"] {
        fleet.must(Ask::MoveTenant { name: name(tenant), to: None, options: MoveOptions::default() });
    }
    fleet.act_later();
    assert_eq!(fleet.moving(), ["t0", "t1"], "t2 and t4 wait for t0, which is in the same shard");
}

#[test]
fn a_tenant_in_the_queue_can_be_changed_and_deleted_and_its_move_be_aborted() {
    let mut fleet = fleet(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    move_all(&mut fleet, None);
    let again = Ask::MoveTenant { name: name("t1"), to: None, options: MoveOptions::default() };
    assert!(matches!(fleet.refused(again.clone()), Rejection::InUse { problem, .. } if problem.contains("queue")));
    assert!(matches!(fleet.refused(Ask::ControlMigration { name: name("t1"), control: Control::Switch }), Rejection::InUse { .. }));
    abort(&mut fleet, "t1");
    assert!(fleet.state.queued_move(fleet.tenant("t1").id).is_none());
    fleet.must(again);
    fleet.release("t2");
    assert!(fleet.state.queued_move(fleet.tenant("t2").id).is_none());
    fleet.must(Ask::DeleteCluster { name: name("c0"), forget: true });
    assert_eq!(fleet.state.queued_moves().count(), 0);
    fleet.settle();
    fleet.check();
}

#[test]
fn moves_to_a_deleted_cluster_leave_the_queue() {
    let mut fleet = fleet(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    move_all(&mut fleet, Some("c2"));
    abort(&mut fleet, "t0");
    fleet.must(Ask::DeleteCluster { name: name("c2"), forget: true });
    assert_eq!(fleet.state.queued_moves().count(), 0);
    fleet.act_later();
    assert!(fleet.moving().is_empty());
    fleet.check();
}

#[test]
fn copies_share_the_bandwidth_of_their_link() {
    let mut fleet = fleet(UNLIMITED_MOVES);
    let bandwidth = MoveBandwidth { fleet: None, link: Some(64 << 20) };
    let moves = Box::new(MovePolicy { bandwidth, at_once: UNLIMITED_MOVES, ..MovePolicy::DEFAULT });
    fleet.must(Ask::PutWholePolicy { spec: Box::new(fleet.state.policy().spec.clone()), moves, expected: None });
    let rates =
        |fleet: &Fleet| fleet.state.migrations().map(|(_, migration)| migration.max_rate.map(|rate| rate >> 20)).collect::<Vec<_>>();
    let move_to = |fleet: &mut Fleet, tenant: &str, to: &str| {
        fleet.must(Ask::MoveTenant { name: name(tenant), to: Some(name(to)), options: MoveOptions::default() });
        fleet.act_later();
    };
    move_to(&mut fleet, "t0", "c1");
    assert_eq!(rates(&fleet), [Some(64)]);
    move_to(&mut fleet, "t1", "c2");
    assert_eq!(rates(&fleet), [Some(64), Some(64)], "c2 is in another region");
    for tenant in ["t2", "t3"] {
        move_to(&mut fleet, tenant, "c1");
    }
    assert_eq!(rates(&fleet), [Some(16), Some(64), Some(16), Some(16)]);
    fleet.check();
}

#[test]
fn a_copy_has_its_share_of_the_bandwidth_before_it_may_send() {
    let mut fleet = fleet(UNLIMITED_MOVES);
    let bandwidth = MoveBandwidth { fleet: Some(64 << 20), link: None };
    let moves = Box::new(MovePolicy { bandwidth, at_once: UNLIMITED_MOVES, ..MovePolicy::DEFAULT });
    fleet.must(Ask::PutWholePolicy { spec: Box::new(fleet.state.policy().spec.clone()), moves, expected: None });
    // No time passes, so the second move begins between two passes of the leader.
    for (tenant, share) in [("t0", 64 << 20), ("t1", 32 << 20)] {
        fleet.must(Ask::MoveTenant { name: name(tenant), to: Some(name("c1")), options: MoveOptions::default() });
        fleet.advance();
        assert_eq!(fleet.state.migration_of(fleet.tenant(tenant).id).expect("it moves").max_rate, Some(share));
    }
}

#[test]
fn copies_on_all_links_share_the_bandwidth_of_the_fleet() {
    let mut fleet = fleet(UNLIMITED_MOVES);
    let bandwidth = MoveBandwidth { fleet: Some(64 << 20), link: Some(48 << 20) };
    let moves = Box::new(MovePolicy { bandwidth, at_once: UNLIMITED_MOVES, ..MovePolicy::DEFAULT });
    fleet.must(Ask::PutWholePolicy { spec: Box::new(fleet.state.policy().spec.clone()), moves, expected: None });
    for (tenant, to, expected) in [("t0", "c1", &[48 << 20][..]), ("t1", "c2", &[32 << 20, 32 << 20])] {
        fleet.must(Ask::MoveTenant { name: name(tenant), to: Some(name(to)), options: MoveOptions::default() });
        fleet.act_later();
        assert_eq!(fleet.state.migrations().filter_map(|(_, migration)| migration.max_rate).collect::<Vec<_>>(), expected);
    }
}
