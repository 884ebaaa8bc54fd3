//! Tenants that must stay together move together.

use super::plan_fleet::*;
use crate::common::*;
use roadstead_core::decide::planning::{Order, make};
use roadstead_core::decide::{WorkingCopy, forecast_drain};
use roadstead_core::ledger::Residents;
use roadstead_core::model::group::GroupRequest;
use roadstead_core::model::migration::{AbortCause, Control, MoveOptions, Stage};
use roadstead_core::model::plan::{Limits, Purpose, RunState};
use roadstead_core::model::{
    AffinityKind, AffinityTarget, AffinityTerm, Ask, ClassVersion, ClusterSpec, Command, Constraints, EventKind, Incarnation, MovesAtOnce,
    ObservedPhase, Outcome, Phase, Rejection, ShardId, TenantSpec, TopologyKey, TroubleKind,
};
use roadstead_core::rules::migration::{Waits, next_step, return_warnings};

/// `app` and `db` run in `c0`, and a term of `db` ties them together.
pub(super) fn tied_by(target: AffinityTarget, topology: TopologyKey) -> Fleet {
    let mut fleet = fleet_with(&[("app", "c0")]);
    let constraints =
        Constraints { affinity: vec![AffinityTerm { kind: AffinityKind::Together, target, topology }], ..Constraints::default() };
    let db = TenantSpec { owner: owner("databases"), constraints: constraints.into(), ..spec("db") };
    fleet.must(Ask::AdoptTenant { spec: Box::new(db), cluster: name("c0"), shard: None });
    fleet.observe("db", ObservedPhase::Running);
    fleet
}

pub(super) fn pair() -> Fleet {
    tied_by(AffinityTarget::Tenant(name("app")), TopologyKey::Cluster)
}

pub(super) fn move_both(to: Option<&str>) -> Ask {
    let (with, options) = (vec![name("app")], MoveOptions::default());
    Ask::MoveGroup(Box::new(GroupRequest { name: name("db"), with, to: to.map(name), options, way: None }))
}

fn abort(tenant: &str) -> Ask {
    Ask::ControlMigration { name: name(tenant), control: Control::Abort }
}

fn stages(fleet: &Fleet) -> [Option<Stage>; 2] {
    ["app", "db"].map(|tenant| stage_of(fleet, tenant))
}

/// The one target of both tenants, and their shards there.
fn target(fleet: &Fleet) -> (String, [ShardId; 2]) {
    let [app, db] = ["app", "db"].map(|tenant| match fleet.tenant(tenant).phase {
        Phase::Moving(moving) => moving.target,
        phase => panic!("{tenant}: {phase:?}"),
    });
    assert_eq!(app.cluster, db.cluster);
    (fleet.state.cluster_by_id(app.cluster).expect("declared").spec.name.to_string(), [app.shard, db.shard])
}

fn carry_both(fleet: &mut Fleet, stage: Stage) {
    for tenant in ["app", "db", "app", "db", "app"] {
        carry(fleet, tenant, stage);
    }
}

fn set_cap(fleet: &mut Fleet, clusters: &[&str], cap: u32) {
    for name in clusters {
        fleet.must(Ask::PutCluster { spec: Box::new(cluster(name, cap)), expected: None });
    }
}

#[test]
fn a_move_of_one_member_is_refused_with_the_command_that_moves_all() {
    let alone = Ask::MoveTenant { name: name("app"), to: Some(name("c1")), options: MoveOptions::default() };
    let refusal = pair().refused(alone).to_string();
    assert!(refusal.ends_with("it must stay together with db; `roadstead move app db --to c1` moves them all"), "{refusal}");
}

#[test]
fn members_are_stopped_together_and_switched_together() {
    for mut fleet in [pair(), tied_by(AffinityTarget::Owner(spec("app").owner), TopologyKey::Cluster)] {
        fleet.must(move_both(Some("c1")));
        carry(&mut fleet, "app", Stage::Soak);
        assert_eq!(next_step(&fleet.state, &fleet.tenant("app"), fleet.time), Some(Err(Waits::Companion(name("db")))));
        assert_eq!(stages(&fleet), [Some(Stage::PreCopy), Some(Stage::Reserve)]);
        fleet.working = WorkingCopy::new(&fleet.state);
        carry(&mut fleet, "db", Stage::Soak);
        assert_eq!(stages(&fleet), [Some(Stage::Quiesce), Some(Stage::FinalCopy)]);
        carry(&mut fleet, "app", Stage::Soak);
        assert_eq!([home_of(&fleet, "app"), home_of(&fleet, "db")], ["c1"; 2]);
        fleet.check();
    }
}

#[test]
fn no_member_begins_unless_one_cluster_takes_all() {
    let mut fleet = pair();
    set_cap(&mut fleet, &["c1", "c2", "c3"], 1);
    assert!(fleet.refused(move_both(None)).to_string().contains("no cluster takes them all"));
    set_cap(&mut fleet, &["c3"], 2);
    let decided = fleet.proposed(move_both(None));
    let mut overtaken = fleet.clone();
    fleet.entry(vec![decided.clone()], true);
    assert_eq!(target(&fleet).0, "c3");
    overtaken.must(Ask::AdoptTenant { spec: Box::new(spec("other")), cluster: name("c3"), shard: None });
    assert_eq!(overtaken.entry(vec![decided], true).outcomes, [Outcome::Rejected(Rejection::Stale)]);
    assert_eq!(stages(&overtaken), [None; 2]);
    overtaken.check();
}

#[test]
fn members_that_share_a_shard_get_a_shard_with_room_for_all() {
    let mut fleet = tied_by(AffinityTarget::Tenant(name("app")), TopologyKey::Shard);
    fleet.must(Ask::PutCluster { spec: Box::new(ClusterSpec { shard_cap: 2, max_shards: 5, ..cluster("c1", 10) }), expected: None });
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("other")), cluster: name("c1"), shard: None });
    fleet.must(move_both(Some("c1")));
    assert_eq!(target(&fleet).1, [ShardId(1); 2]);
    fleet.check();
}

#[test]
fn the_abort_of_one_member_aborts_the_others_up_to_the_switch() {
    for stage in [Stage::Reserve, Stage::FinalCopy] {
        let mut fleet = pair();
        fleet.must(move_both(None));
        carry_both(&mut fleet, stage);
        assert_eq!(stages(&fleet), [Some(stage); 2]);
        fleet.must(abort("db"));
        assert_eq!(stages(&fleet), [Some(Stage::RollBack); 2]);
        let last = fleet.state.events_of(fleet.tenant("app").id).0.pop().expect("an event").kind;
        assert!(matches!(last, EventKind::RolledBack { cause: AbortCause::Companion(other), .. } if other == name("db")));
        fleet.check();
    }
}

#[test]
fn neither_a_deleted_member_nor_an_abort_after_a_restore_ends_the_moves_of_the_others() {
    let mut deleted = pair();
    deleted.must(move_both(None));
    let mut restored = deleted.clone();
    deleted.release("db");
    restored.command(Command::Incarnate { incarnation: Incarnation(1) });
    super::restore_fleet::report_rest(&mut restored);
    restored.must(abort("db"));
    for fleet in [deleted, restored] {
        assert_eq!(stages(&fleet), [Some(Stage::Reserve), Some(Stage::RollBack)]);
    }
}

#[test]
fn a_group_waits_in_the_queue_as_a_whole_and_may_exceed_a_limit_that_is_too_small_for_it() {
    let mut fleet = pair();
    fleet.limit_moves(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("first")), cluster: name("c2"), shard: None });
    fleet.must(Ask::MoveTenant { name: name("first"), to: None, options: MoveOptions::default() });
    fleet.must(move_both(Some("c1")));
    act(&mut fleet);
    assert_eq!((fleet.state.queued_moves().count(), stages(&fleet)), (2, [None; 2]));
    let mut cancelled = fleet.clone();
    cancelled.must(abort("app"));
    assert_eq!(cancelled.state.queued_moves().count(), 0);
    carry(&mut fleet, "first", Stage::Soak);
    act(&mut fleet);
    assert_eq!(target(&fleet).0, "c1");
}

#[test]
fn a_drain_moves_a_group() {
    let mut fleet = pair();
    let forecast = forecast_drain(&fleet.state, id_of(&fleet, "c0"), None, |_| None);
    assert_eq!((forecast.movable, forecast.stuck.len()), (2, 0));
    fleet.must(Ask::DrainCluster { name: name("c0"), stop: false });
    act(&mut fleet);
    assert_ne!(target(&fleet).0, "c0");
}

#[test]
fn plans_that_empty_a_cluster_move_a_group() {
    let upgrade = Purpose::Upgrade { cluster: name("c0"), version: "v1.35".to_owned(), in_place: false };
    for purpose in [Purpose::Drain { cluster: name("c0") }, upgrade] {
        let mut fleet = pair();
        set_cap(&mut fleet, &["c1", "c3"], 1);
        report_version(&mut fleet, "c2", "v1.35.0");
        let plan = made(&fleet, purpose);
        assert_eq!((plan.moves.len(), plan.staying_count), (2, 0));
        apply(&mut fleet, plan);
        assert_eq!(target(&fleet).0, "c2");
        carry_both(&mut fleet, Stage::Soak);
        act(&mut fleet);
        assert_eq!((run_of(&fleet, "p").state, states(&fleet, "p")), (RunState::Done, vec!["Done".to_owned(); 2]));
    }
}

#[test]
fn a_plan_leaves_the_whole_group_if_budget_or_room_suffice_for_one_member_only() {
    let mut fleet = pair();
    let whys = |fleet: &Fleet, moves| {
        let order = Order { limits: Limits { moves, ..Limits::default() }, ..Order::new(Purpose::Drain { cluster: name("c0") }) };
        make(&fleet.state, &order, 1).expect("a plan").staying.into_iter().map(|staying| staying.why).collect::<Vec<_>>()
    };
    assert_eq!(whys(&fleet, Some(1)), ["the budget for moves is used up"; 2]);
    set_cap(&mut fleet, &["c1", "c2", "c3"], 1);
    assert_eq!(whys(&fleet, None)[0], "no cluster takes it: it must move together with db, and none takes them all");
}

#[test]
fn a_group_in_its_soak_time_goes_back_only_as_a_whole() {
    let mut fleet = pair();
    fleet.must(move_both(Some("c1")));
    carry_both(&mut fleet, Stage::Soak);
    let alone = Ask::MoveTenant { name: name("app"), to: Some(name("c0")), options: MoveOptions::default() };
    assert!(fleet.refused(alone).to_string().contains("`roadstead move app db --to c0` moves them all"));
    fleet.must(move_both(Some("c0")));
    assert_eq!(target(&fleet).0, "c0");
    fleet.must(abort("app"));
    assert!(stages(&fleet).iter().all(|stage| stage.is_none_or(|stage| stage > Stage::FinalCopy)));
    fleet.check();
}

fn misplaced(fleet: &Fleet) -> [bool; 2] {
    ["app", "db"].map(|tenant| fleet.tenant(tenant).misplaced)
}

#[test]
fn a_split_shows_on_each_member_until_they_are_together_again_or_one_is_deleted() {
    for (deleted, moved) in [("app", "db"), ("db", "app")] {
        let mut fleet = pair();
        fleet.release(deleted);
        fleet.observe(deleted, ObservedPhase::Stopped);
        fleet.must(Ask::MoveTenant { name: name(moved), to: Some(name("c1")), options: MoveOptions::default() });
        carry(&mut fleet, moved, Stage::Soak);
        fleet.must(Ask::UndeleteTenant { name: name(deleted) });
        set_cap(&mut fleet, &["c0", "c1"], 9);
        assert_eq!(misplaced(&fleet), [true; 2], "also in the soak time");
        let mut alone = fleet.clone();
        alone.release(deleted);
        alone.observe(deleted, ObservedPhase::Stopped);
        assert!(!alone.tenant(moved).misplaced);
        fleet.must(Ask::MoveTenant { name: name(deleted), to: Some(name("c1")), options: MoveOptions::default() });
        carry(&mut fleet, deleted, Stage::Soak);
        assert_eq!(misplaced(&fleet), [false; 2]);
        fleet.check();
    }
}

#[test]
fn a_group_is_never_misplaced_while_it_moves_but_is_when_one_member_returns() {
    let mut fleet = pair();
    fleet.must(move_both(Some("c1")));
    carry_both(&mut fleet, Stage::Soak);
    let mut events = ["app", "db"].into_iter().flat_map(|tenant| fleet.state.events_of(fleet.tenant(tenant).id).0);
    assert!(!events.any(|event| matches!(event.kind, EventKind::Misplaced { .. })));
    fleet.must(Ask::ControlMigration { name: name("app"), control: Control::Back });
    carry(&mut fleet, "app", Stage::Soak);
    assert_eq!((home_of(&fleet, "app").as_str(), misplaced(&fleet)), ("c0", [true; 2]));
}

#[test]
fn a_member_that_is_undeleted_away_from_its_group_is_misplaced() {
    let mut fleet = pair();
    fleet.release("app");
    fleet.observe("app", ObservedPhase::Stopped);
    fleet.must(Ask::MoveTenant { name: name("db"), to: Some(name("c1")), options: MoveOptions::default() });
    carry(&mut fleet, "db", Stage::Soak);
    fleet.must(Ask::ControlMigration { name: name("db"), control: Control::EndSoak });
    carry(&mut fleet, "db", Stage::RollBack);
    fleet.must(Ask::UndeleteTenant { name: name("app") });
    assert_eq!(misplaced(&fleet), [true; 2]);
    fleet.check();
}

#[test]
fn a_planned_group_waits_for_room_but_not_for_a_target_that_its_rules_forbid() {
    let mut full = pair();
    set_cap(&mut full, &["c2", "c3"], 1);
    let plan = made(&full, Purpose::Drain { cluster: name("c0") });
    for (tenant, cluster) in [("leaves", "c1"), ("far", "c3")] {
        full.must(Ask::AdoptTenant { spec: Box::new(spec(tenant)), cluster: name(cluster), shard: None });
    }
    full.must(Ask::MoveTenant { name: name("leaves"), to: Some(name("c2")), options: MoveOptions::default() });
    let mut forbidden = full.clone();
    set_cap(&mut full, &["c1"], 2);
    apply(&mut full, plan.clone());
    assert!(waits_for(&full, 0).contains("needs room in c1"), "{}", waits_for(&full, 0));

    let mut db = forbidden.tenant("db").spec;
    let mut constraints = (*db.constraints).clone();
    let target = AffinityTarget::Tenant(name("far"));
    constraints.affinity.push(AffinityTerm { kind: AffinityKind::Together, target, topology: TopologyKey::Cluster });
    db.constraints = constraints.into();
    forbidden.must(Ask::UpdateTenant { spec: Box::new(db), expected: None });
    apply(&mut forbidden, plan);
    assert_eq!((run_of(&forbidden, "p").state, stages(&forbidden)), (RunState::Done, [None; 2]));
}

#[test]
fn a_rebalance_says_that_it_moves_no_groups() {
    let mut fleet = pair();
    fleet.must(Ask::PutCluster { spec: Box::new(ClusterSpec { high_water: 1, ..cluster("c0", 10) }), expected: None });
    let notes = made(&fleet, Purpose::Rebalance).notes;
    assert!(notes.iter().any(|note| note.contains("moves no tenants that must stay together")), "{notes:?}");
}

#[test]
fn a_plan_moves_tenants_in_their_soak_time_back_into_the_room_that_they_still_hold() {
    let (mut singles, mut group) = (fleet_with(&[("app", "c0"), ("db", "c0")]), pair());
    for tenant in ["app", "db"] {
        singles.must(Ask::MoveTenant { name: name(tenant), to: Some(name("c1")), options: MoveOptions::default() });
    }
    group.must(move_both(Some("c1")));
    for mut fleet in [singles, group] {
        carry_both(&mut fleet, Stage::Soak);
        fleet.must(Ask::PutCluster { spec: Box::new(ClusterSpec { shard_cap: 2, ..cluster("c0", 2) }), expected: None });
        for cluster in ["c2", "c3"] {
            fleet.must(Ask::CordonCluster { name: name(cluster), cordoned: true });
        }
        let plan = made(&fleet, Purpose::Drain { cluster: name("c1") });
        assert_eq!((plan.moves.len(), plan.staying_count), (2, 0));
        apply(&mut fleet, plan);
        assert_eq!(target(&fleet).0, "c0");
    }
}

#[test]
fn an_upgrade_blames_the_version_and_not_the_group_if_no_cluster_has_the_version() {
    let plan = made(&pair(), Purpose::Upgrade { cluster: name("c0"), version: "v1.35".to_owned(), in_place: false });
    assert_eq!(plan.staying[0].why, "no cluster takes it: 3 with another version");
}

#[test]
fn a_member_whose_target_has_the_only_copy_is_not_aborted_with_its_group() {
    let mut fleet = pair();
    fleet.must(move_both(None));
    carry_both(&mut fleet, Stage::Quiesce);
    fleet.report_facts("db", &[], Some((TroubleKind::VolumeLost, "data")));
    fleet.must(abort("app"));
    assert_eq!(stages(&fleet), [Some(Stage::RollBack), Some(Stage::Quiesce)]);
    fleet.check();
}

#[test]
fn a_failover_starts_the_members_of_a_group_in_one_cluster() {
    let mut fleet = pair();
    fleet.command(Command::MarkSilent { cluster: id_of(&fleet, "c0") });
    let plan = made(&fleet, Purpose::Failover { cluster: name("c0") });
    fleet.must(store(plan));
    fleet.must(control("p", roadstead_core::model::plan::PlanControl::FailOver { accepts_loss: true }));
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Done", "Done"]);
    assert_eq!(home_of(&fleet, "app"), home_of(&fleet, "db"));
    assert!(!fleet.tenant("app").misplaced && !fleet.tenant("db").misplaced);
}

#[test]
fn a_failover_names_a_tenant_that_would_start_without_its_group() {
    let mut fleet = pair();
    let notes = |fleet: &Fleet| made(fleet, Purpose::Failover { cluster: name("c0") }).notes.join("\n");
    assert!(!notes(&fleet).contains("together"), "members with volumes start together, or not at all");
    fleet.must(Ask::PutClass { class: Box::new(ClassVersion { name: name("web"), volumes: Vec::new(), ..class("1", 100) }) });
    let web = Box::new(TenantSpec { name: name("web"), class: name("web"), ..fleet.tenant("db").spec });
    fleet.must(Ask::AdoptTenant { spec: web, cluster: name("c0"), shard: None });
    assert!(notes(&fleet).contains("web must stay together with app, but starts without it"), "{}", notes(&fleet));
}

#[test]
fn a_group_that_has_grown_during_its_copy_stays() {
    let mut fleet = pair();
    fleet.must(move_both(None));
    carry_both(&mut fleet, Stage::PreCopy);
    let late = Box::new(TenantSpec { name: name("late"), ..fleet.tenant("db").spec });
    fleet.must(Ask::AdoptTenant { spec: late, cluster: name("c0"), shard: None });
    fleet.settle();
    assert_eq!(stages(&fleet), [Some(Stage::RollBack); 2]);
    fleet.check();
}

#[test]
fn a_new_member_is_not_placed_beside_the_old_volumes_of_its_group() {
    for mut fleet in [pair(), tied_by(AffinityTarget::Owner(spec("app").owner), TopologyKey::Cluster)] {
        fleet.must(move_both(Some("c1")));
        carry_both(&mut fleet, Stage::Soak);
        let late = TenantSpec { name: name("late"), ..fleet.tenant("db").spec };
        let refuses = |cluster| fleet.state.last_refusal(&late, id_of(&fleet, cluster)).is_some();
        assert_eq!(["c0", "c1"].map(refuses), [true, false]);
    }
}

#[test]
fn a_member_that_does_not_start_takes_its_group_back() {
    let mut fleet = pair();
    fleet.must(move_both(Some("c1")));
    carry_both(&mut fleet, Stage::Activate);
    carry(&mut fleet, "app", Stage::Soak);
    fleet.must(Ask::ControlMigration { name: name("app"), control: Control::EndSoak });
    assert_eq!(next_step(&fleet.state, &fleet.tenant("app"), fleet.time), Some(Err(Waits::Companion(name("db")))));
    fleet.time = fleet.time.after(roadstead_core::model::Millis::from_secs(601));
    act(&mut fleet);
    carry_both(&mut fleet, Stage::Soak);
    assert_eq!([home_of(&fleet, "app"), home_of(&fleet, "db")], ["c0"; 2]);
    fleet.check();
}

#[test]
fn a_failover_and_a_return_name_the_rule_that_a_tenant_would_break_beside_its_older_copy() {
    let mut fleet = fleet_with(&[("app", "c0")]);
    fleet.must(Ask::MoveTenant { name: name("app"), to: Some(name("c1")), options: MoveOptions::default() });
    carry(&mut fleet, "app", Stage::Soak);
    let term = AffinityTerm { kind: AffinityKind::Apart, target: AffinityTarget::Tenant(name("bank")), topology: TopologyKey::Cluster };
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("bank")), cluster: name("c0"), shard: None });
    let apart =
        TenantSpec { constraints: Constraints { affinity: vec![term], ..Constraints::default() }.into(), ..fleet.tenant("app").spec };
    fleet.must(Ask::UpdateTenant { spec: Box::new(apart), expected: None });
    let why = made(&fleet, Purpose::Failover { cluster: name("c1") }).staying.remove(0).why;
    assert!(why.contains("older copy, and is misplaced there") && why.contains("apart from tenant bank"), "{why}");
    let warnings = return_warnings(&fleet.state, &fleet.tenant("app"), true).concat();
    assert!(warnings.starts_with("it will be misplaced in c0") && warnings.contains("apart from tenant bank"), "{warnings}");
}

#[test]
fn only_the_first_member_that_is_sent_back_gets_a_warning_about_its_group() {
    let mut fleet = pair();
    fleet.must(move_both(Some("c1")));
    carry_both(&mut fleet, Stage::Soak);
    assert!(return_warnings(&fleet.state, &fleet.tenant("app"), true).concat().contains("`roadstead migration back db`"));
    fleet.must(Ask::ControlMigration { name: name("app"), control: Control::Back });
    assert_eq!(return_warnings(&fleet.state, &fleet.tenant("db"), true), [""; 0]);
}
