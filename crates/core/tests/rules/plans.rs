//! The leader carries out a stored plan exactly as it was approved, and skips the moves that no longer hold.

use super::plan_fleet::*;
use crate::common::*;
use roadstead_core::decide::planning::{Order, make};
use roadstead_core::decide::{WorkingCopy, forecast_move, plans_before_drain};
use roadstead_core::model::migration::{Control, MoveOptions, Stage};
use roadstead_core::model::plan::{Halt, Limits, MAX_PLANS, Plan, PlanControl, PlanPolicy, Purpose, RunState};
use roadstead_core::model::{
    AffinityKind, AffinityTarget, AffinityTerm, Ask, Bytes, ClusterSpec, Command, Constraints, EgressPrice, EventKind, FeatureLevel,
    Incarnation, Millis, MovesAtOnce, Outcome, Rejection, TenantSpec, TopologyKey,
};
use roadstead_core::rules::migration::{Waits, next_step};

const DAY: Millis = Millis::from_secs(24 * 3600);

/// Tenants `a` and `b` are in `c0`, and the plan `p` would move both to `c1`.
fn two_moves() -> (Fleet, Plan) {
    let fleet = fleet_with(&[("a", "c0"), ("b", "c0")]);
    let plan = plan_of(&fleet, "p", &[("a", "c1"), ("b", "c1")]);
    (fleet, plan)
}

fn one_at_a_time(fleet: &mut Fleet) {
    fleet.limit_moves(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
}

fn update(fleet: &mut Fleet, spec: TenantSpec) {
    fleet.must(Ask::UpdateTenant { spec: Box::new(spec), expected: None });
}

fn change_cluster(fleet: &mut Fleet, spec: ClusterSpec) {
    fleet.must(Ask::PutCluster { spec: Box::new(spec), expected: None });
}

#[test]
fn a_plan_moves_nothing_until_it_is_applied_and_then_moves_every_tenant_to_its_target() {
    let (mut fleet, plan) = two_moves();
    fleet.must(store(plan.clone()));
    act(&mut fleet);
    assert_eq!((run_of(&fleet, "p").state, fleet.moving().len()), (RunState::Proposed, 0));
    fleet.must(control("p", PlanControl::Apply));
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Moving", "Moving"]);
    assert_eq!(fleet.state.migration_of(fleet.tenant("a").id).expect("moves").options.soak, SOAK);
    for tenant in ["a", "b"] {
        carry(&mut fleet, tenant, Stage::Soak);
    }
    act(&mut fleet);
    assert_eq!((run_of(&fleet, "p").state, home_of(&fleet, "a"), home_of(&fleet, "b")), (RunState::Done, "c1".into(), "c1".into()));
    assert_eq!(fleet.state.plan("p").expect("kept").plan, plan, "the plan never changes");
    let events = fleet.state.events_of(fleet.tenant("a").id).0;
    assert!(events.iter().any(|event| matches!(&event.kind, EventKind::MovePlanned { plan, .. } if *plan == name("p"))));
}

#[test]
fn a_queued_move_that_finds_no_place_does_not_keep_a_plan_from_ending() {
    let (mut fleet, plan) = two_moves();
    one_at_a_time(&mut fleet);
    for (tenant, to) in [("b", "c1"), ("a", "c3")] {
        fleet.must(Ask::MoveTenant { name: name(tenant), to: Some(name(to)), options: MoveOptions::default() });
    }
    fleet.must(Ask::CordonCluster { name: name("c3"), cordoned: true });
    carry(&mut fleet, "b", Stage::Soak);
    apply(&mut fleet, plan);
    act(&mut fleet);
    assert_eq!((run_of(&fleet, "p").state, fleet.state.queued_moves().count()), (RunState::Done, 1));
}

#[test]
fn a_move_that_no_longer_holds_is_skipped_with_what_changed_and_the_rest_goes_on() {
    type Change = fn(&mut Fleet);
    let changes: [(Change, &str); 9] = [
        (|fleet| _ = fleet.release("a"), "the tenant was deleted"),
        (
            |fleet| _ = fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c3")), options: MoveOptions::default() }),
            "moves the tenant to c3",
        ),
        (|fleet| update(fleet, TenantSpec { volumes: vec![(name("data"), Bytes(50))], ..spec("a") }), "requests more"),
        (
            |fleet| {
                update(
                    fleet,
                    TenantSpec { constraints: Constraints { cluster: Some(name("c0")), ..Default::default() }.into(), ..spec("a") },
                )
            },
            "pinned to c0",
        ),
        (|fleet| _ = fleet.must(Ask::CordonCluster { name: name("c2"), cordoned: true }), "c2 no longer takes the tenant"),
        (|fleet| _ = fleet.must(Ask::Report(Box::new(report("c2", Some(capacity(50)), Vec::new())))), "cpu"),
        (|fleet| _ = fleet.must(Ask::DeleteCluster { name: name("c2"), forget: false }), "cluster c2 was deleted"),
        (|fleet| change_cluster(fleet, ClusterSpec { high_water: 0, ..cluster("c2", 10) }), "would exceed its high-water mark"),
        (
            |fleet| {
                fleet.must(Ask::PutPricedPool { spec: pool("home"), egress: EgressPrice(1_000_000_000_000), expected: None });
                change_cluster(fleet, ClusterSpec { region: "us-1".to_owned(), ..cluster("c2", 10) });
            },
            "price of traffic",
        ),
    ];
    for (change, expected) in changes {
        let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0")]);
        let plan = plan_of(&fleet, "p", &[("a", "c2"), ("b", "c1")]);
        change(&mut fleet);
        apply(&mut fleet, plan);
        let states = states(&fleet, "p");
        assert!(states[0].contains(expected) && states[1] == "Moving", "{expected}: {states:?}");
    }
}

#[test]
fn a_move_waits_for_a_silent_cluster() {
    let (mut fleet, plan) = two_moves();
    fleet.command(Command::MarkSilent { cluster: id_of(&fleet, "c1") });
    apply(&mut fleet, plan);
    assert_eq!(waits_for(&fleet, 0), "the agent of cluster c1 does not report");
    fleet.must(Ask::Report(Box::new(report("c1", None, Vec::new()))));
    act(&mut fleet);
    assert_eq!(fleet.moving(), ["a", "b"]);
}

/// `c1` has room for one tenant only. `b` leaves it, so that `a` can follow.
fn chain() -> Fleet {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c1")]);
    change_cluster(&mut fleet, cluster("c1", 1));
    let mut plan = plan_of(&fleet, "p", &[("b", "c2"), ("a", "c1")]);
    plan.moves[1].after = vec![0];
    apply(&mut fleet, plan);
    fleet
}

#[test]
fn a_move_waits_until_the_tenant_before_it_has_freed_its_room_after_the_soak_time() {
    let mut fleet = chain();
    assert_eq!(waits_for(&fleet, 1), "it waits for move 1");
    carry(&mut fleet, "b", Stage::Soak);
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Done", "Waiting"]);
    assert!(waits_for(&fleet, 1).contains("needs room in c1"), "{}", waits_for(&fleet, 1));
    fleet.time = fleet.time.after(SOAK);
    carry(&mut fleet, "b", Stage::RollBack);
    act(&mut fleet);
    assert_eq!((stage_of(&fleet, "b"), states(&fleet, "p")), (None, vec!["Done".to_owned(), "Moving".to_owned()]));
}

#[test]
fn a_move_waits_for_a_leaving_tenant_only_if_that_tenant_is_in_its_way() {
    for (kind, other, waits) in
        [(AffinityKind::Together, "far", false), (AffinityKind::Apart, "stays", false), (AffinityKind::Apart, "b", true)]
    {
        let mut fleet = fleet_with(&[("a", "c0"), ("b", "c1"), ("stays", "c1"), ("far", "c3")]);
        fleet.must(Ask::MoveTenant { name: name("b"), to: Some(name("c2")), options: MoveOptions { soak: DAY, ..MoveOptions::default() } });
        carry(&mut fleet, "b", Stage::Soak);
        let plan = plan_of(&fleet, "p", &[("a", "c1")]);
        let affinity = vec![AffinityTerm { kind, target: AffinityTarget::Tenant(name(other)), topology: TopologyKey::Cluster }];
        let constraints = Constraints { affinity, ..Constraints::default() }.into();
        fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { constraints, ..spec("a") }), expected: None });
        apply(&mut fleet, plan);
        let state = states(&fleet, "p").remove(0);
        assert!(state.contains(if waits { "Waiting" } else { "c1 no longer takes the tenant" }), "{other}: {state}");
        assert_eq!(plans_before_drain(&fleet.state, id_of(&fleet, "c0")).concat().contains("plan p waits to move tenant a"), waits);
    }
}

#[test]
fn a_move_is_skipped_if_the_move_that_makes_its_room_fails() {
    let mut fleet = chain();
    fleet.must(Ask::ControlMigration { name: name("b"), control: Control::Abort });
    act(&mut fleet);
    let expected = ["its migration was aborted: an operator requested this", "it depends on move 1 of tenant b, which did not happen"];
    assert_eq!((states(&fleet, "p"), run_of(&fleet, "p").state), (expected.map(String::from).to_vec(), RunState::Done));
}

#[test]
fn a_tenant_that_is_deleted_or_returns_during_its_move_counts_as_failed() {
    let (mut fleet, plan) = two_moves();
    apply(&mut fleet, plan);
    fleet.release("a");
    carry(&mut fleet, "b", Stage::Activate);
    fleet.must(Ask::ControlMigration { name: name("b"), control: Control::Back });
    assert_eq!(states(&fleet, "p"), ["the tenant was deleted", "the tenant did not become ready in the target, and returns"]);
    fleet.check();
}

#[test]
fn moves_at_once_are_limited_by_cluster_shard_and_owner() {
    let limits = [MovesAtOnce { cluster: 1, ..UNLIMITED_MOVES }, MovesAtOnce { shard: 1, ..UNLIMITED_MOVES }, UNLIMITED_MOVES];
    for (at_once, setting) in limits.into_iter().zip(["moves.atOnce.cluster", "moves.atOnce.shard", "plans.movesPerOwner"]) {
        let (mut fleet, plan) = two_moves();
        fleet.limit_moves(at_once);
        set_policy(&mut fleet, PlanPolicy { moves_per_owner: if at_once == UNLIMITED_MOVES { 1 } else { 9 }, ..PlanPolicy::DEFAULT });
        apply(&mut fleet, plan);
        assert!(waits_for(&fleet, 1).contains(setting), "{}", waits_for(&fleet, 1));
        carry(&mut fleet, "a", Stage::Soak);
        act(&mut fleet);
        assert_eq!(states(&fleet, "p"), ["Done", "Moving"], "{setting}");
    }
}

#[test]
fn no_move_begins_after_the_time_budget_is_used_up_and_pauses_do_not_count() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0"), ("c", "c0")]);
    one_at_a_time(&mut fleet);
    let limits = Limits { duration: Some(Millis::from_secs(600)), ..Limits::default() };
    let plan = Plan { limits, soak: Millis(DAY.0 * 9), ..plan_of(&fleet, "p", &[("a", "c1"), ("b", "c1"), ("c", "c1")]) };
    apply(&mut fleet, plan);
    carry(&mut fleet, "a", Stage::Quiesce);
    fleet.must(control("p", PlanControl::Pause));
    carry(&mut fleet, "a", Stage::Soak);
    fleet.time = fleet.time.after(DAY);
    fleet.must(control("p", PlanControl::Resume));
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Done", "Moving", "Waiting"]);
    fleet.time = fleet.time.after(Millis::from_secs(600));
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Done", "Moving", "the plan has used up its time budget of 10m"]);
}

#[test]
fn a_paused_plan_begins_no_move_and_stops_no_tenant() {
    let (mut fleet, plan) = two_moves();
    one_at_a_time(&mut fleet);
    apply(&mut fleet, plan);
    fleet.must(control("p", PlanControl::Pause));
    fleet.limit_moves(UNLIMITED_MOVES);
    act(&mut fleet);
    carry(&mut fleet, "a", Stage::Soak);
    assert_eq!(next_step(&fleet.state, &fleet.tenant("a"), fleet.time), Some(Err(Waits::PausedPlan(name("p")))));
    assert_eq!(fleet.moving(), ["a"]);
    fleet.must(control("p", PlanControl::Resume));
    carry(&mut fleet, "a", Stage::Soak);
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Done", "Moving"]);
}

#[test]
fn an_abort_rolls_back_the_moves_before_their_stop_and_lets_the_others_finish() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0"), ("c", "c0")]);
    fleet.limit_moves(MovesAtOnce { fleet: 2, ..UNLIMITED_MOVES });
    let plan = Plan { purpose: Purpose::Drain { cluster: name("c0") }, ..plan_of(&fleet, "p", &[("a", "c1"), ("b", "c1"), ("c", "c1")]) };
    apply(&mut fleet, plan);
    assert!(is_cordoned(&fleet, "c0"));
    carry(&mut fleet, "a", Stage::FinalCopy);
    fleet.must(control("p", PlanControl::Abort));
    carry(&mut fleet, "a", Stage::Soak);
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Done", "its migration was aborted: an operator requested this", "the plan was aborted"]);
    assert_eq!((stage_of(&fleet, "b"), stage_of(&fleet, "c"), is_cordoned(&fleet, "c0")), (Some(Stage::RollBack), None, false));
    assert!(fleet.refused(control("p", PlanControl::Resume)).to_string().ends_with("it is aborted"));
}

#[test]
fn an_abort_pauses_a_move_whose_copy_may_be_all_that_is_left() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    let plan = plan_of(&fleet, "p", &[("a", "c1")]);
    apply(&mut fleet, plan);
    fleet.must(control("p", PlanControl::Pause));
    carry(&mut fleet, "a", Stage::Quiesce);
    fleet.command(Command::MarkSilent { cluster: id_of(&fleet, "c0") });
    fleet.must(control("p", PlanControl::Abort));
    assert_eq!(stage_of(&fleet, "a"), Some(Stage::PreCopy));
    assert!(fleet.state.migration_of(fleet.tenant("a").id).is_some_and(|record| record.is_paused));
}

#[test]
fn plans_that_share_a_cluster_run_in_the_order_of_their_approval_and_others_run_at_once() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0"), ("c", "c0"), ("d", "c2")]);
    let plans = [("z", "a", "c1"), ("y", "b", "c1"), ("x", "c", "c1"), ("other", "d", "c3")];
    for (plan, tenant, target) in plans {
        let plan = plan_of(&fleet, plan, &[(tenant, target)]);
        apply(&mut fleet, plan);
    }
    assert_eq!(fleet.moving(), ["a", "d"]);
    carry(&mut fleet, "a", Stage::Soak);
    act(&mut fleet);
    assert_eq!(["z", "y", "x"].map(|plan| run_of(&fleet, plan).state), [RunState::Done, RunState::Running, RunState::Queued]);
    assert_eq!(fleet.state.plan_before("x"), Some((&name("y"), &name("c0"))));
}

#[test]
fn a_new_leader_neither_repeats_nor_forgets_a_move() {
    let (mut fleet, plan) = two_moves();
    one_at_a_time(&mut fleet);
    fleet.must(store(plan));
    fleet.must(control("p", PlanControl::Apply));
    fleet.advance();
    fleet.time = fleet.time.after(Millis::from_secs(1));
    // The old leader's proposal is lost, and the new leader begins the move. The same command cannot take effect a second time.
    let lost = fleet.working.advance(&fleet.state, &fleet.contacts, fleet.time);
    assert_eq!(lost.len(), 1, "{lost:?}");
    for tenant in ["a", "b"] {
        fleet.state = copy_of(&fleet.state);
        fleet.working = WorkingCopy::new(&fleet.state);
        act(&mut fleet);
        assert_eq!(fleet.entry(lost.clone(), false).outcomes, [Outcome::Rejected(Rejection::Stale)]);
        carry(&mut fleet, tenant, Stage::Soak);
        let events = fleet.state.events_of(fleet.tenant(tenant).id).0;
        assert_eq!(events.iter().filter(|event| matches!(event.kind, EventKind::MoveStarted { .. })).count(), 1);
    }
    assert_eq!(states(&fleet, "p"), ["Done", "Done"]);
}

#[test]
fn a_restore_pauses_active_plans() {
    let (mut fleet, plan) = two_moves();
    one_at_a_time(&mut fleet);
    apply(&mut fleet, plan.clone());
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    assert!(matches!(fleet.refused(control("p", PlanControl::Resume)), Rejection::Fenced { .. }));
    fleet.must(Ask::WaiveFence { cluster: None });
    fleet.limit_moves(UNLIMITED_MOVES);
    act(&mut fleet);
    let run = run_of(&fleet, "p");
    assert_eq!((run.state, run.halt, stage_of(&fleet, "b")), (RunState::Paused, Some(Halt::Restored), None));
    assert!(fleet.refused(store(Plan { name: name("q"), ..plan })).to_string().contains("computed before a restore"));
}

#[test]
fn old_plans_expire_and_new_plans_displace_the_oldest_idle_plan() {
    let (mut fleet, plan) = two_moves();
    apply(&mut fleet, plan.clone());
    for number in 0..MAX_PLANS {
        fleet.must(store(Plan { name: name(&format!("idle-{number}")), ..plan.clone() }));
    }
    assert_eq!(fleet.state.plans().count(), MAX_PLANS);
    assert!(fleet.state.plan("p").is_some() && fleet.state.plan("idle-0").is_none());
    fleet.must(control("idle-1", PlanControl::Abort));
    fleet.time = fleet.time.after(DAY);
    assert!(fleet.refused(control("idle-2", PlanControl::Apply)).to_string().contains("expired"));
    act(&mut fleet);
    assert_eq!(fleet.state.plans().map(|(stored, _)| stored.plan.name.as_str()).collect::<Vec<_>>(), ["idle-1", "p"]);
    fleet.time = fleet.time.after(Millis(6 * DAY.0));
    act(&mut fleet);
    assert!(fleet.state.plan("idle-1").is_none());
}

#[test]
fn plans_need_all_replicas_to_support_them() {
    let (_, plan) = two_moves();
    let mut old = Fleet::with_clusters(2, 10, 1000);
    old.command(Command::RaiseLevel { level: FeatureLevel::MIGRATION });
    assert!(old.refused(store(plan)).to_string().contains("upgrade all replicas"));
    assert!(make(&old.state, &Order::new(Purpose::Rebalance), 1).is_err());
}

#[test]
fn a_policy_from_an_older_client_keeps_the_settings_for_plans() {
    let mut fleet = fleet_with(&[]);
    set_policy(&mut fleet, PlanPolicy { moves_per_owner: 3, ..PlanPolicy::DEFAULT });
    one_at_a_time(&mut fleet);
    assert_eq!(fleet.state.plan_policy().moves_per_owner, 3);
}

#[test]
fn the_refusal_of_a_move_calls_only_cordoned_clusters_cordoned() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    for other in ["c1", "c2", "c3"] {
        change_cluster(&mut fleet, ClusterSpec { cordoned: true, ..cluster(other, 10) });
    }
    let lacks = forecast_move(&fleet.state, &name("a"), &[], None, None).expect("a forecast").lacks;
    assert_eq!(lacks, ["none of 4 clusters fits: 3 cordoned, 1 that the tenant leaves or must avoid"]);
}
