//! Plans from the planner, carried out: drains, upgrades, failovers, and the automatic rebalancer.

use super::plan_fleet::*;
use crate::common::*;
use roadstead_core::decide::planning::{Automatic, Order, make};
use roadstead_core::model::goals::Goals;
use roadstead_core::model::migration::{Control, MoveOptions, Stage};
use roadstead_core::model::plan::{
    Halt, Limits, PlanCommand, PlanControl, PlanPolicy, PlanRequest, Purpose, Rebalancer, RebalancerMode, RunState,
};
use roadstead_core::model::{
    Ask, ClassVersion, ClusterSpec, Command, EventKind, Millis, MovesAtOnce, ObservedPhase, ShardId, TenantSpec, TroubleKind,
};
use roadstead_core::rules::plan::{LeftByFailover, explain_upgrade, left_by_failover};

const HOUR: Millis = Millis::from_secs(3600);

fn upgrade(cluster: &str, in_place: bool) -> Purpose {
    Purpose::Upgrade { cluster: name(cluster), version: "v1.35".to_owned(), in_place }
}

#[test]
fn a_drain_cordons_its_cluster_and_empties_it() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0"), ("c", "c0")]);
    let plan = made(&fleet, Purpose::Drain { cluster: name("c0") });
    let before_and_after = plan.subject().map(|cluster| (cluster.tenants_before, cluster.tenants_after));
    assert_eq!((plan.moves.len(), plan.bytes(), before_and_after), (3, 30, Some((3, 0))));
    apply(&mut fleet, plan.clone());
    for planned in &plan.moves {
        carry(&mut fleet, planned.tenant.as_str(), Stage::Soak);
        assert_eq!(home_of(&fleet, planned.tenant.as_str()), plan.cluster_name(planned.target));
    }
    act(&mut fleet);
    assert_eq!((run_of(&fleet, "p").state, is_cordoned(&fleet, "c0")), (RunState::Done, true));
}

#[test]
fn a_fill_right_after_a_drain_says_that_the_tenants_rest() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0")]);
    let plan = plan_of(&fleet, "p", &[("a", "c1"), ("b", "c1")]);
    apply(&mut fleet, plan);
    for tenant in ["a", "b"] {
        carry(&mut fleet, tenant, Stage::Soak);
    }
    let fill = made(&fleet, Purpose::Fill { cluster: name("c0") });
    assert_eq!(fill.notes, ["tenants that move, or rest after a move (plans.rest: 24h) stay: 2"]);
}

#[test]
fn a_plan_stays_within_the_limits_of_its_request_and_of_the_policy() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0"), ("c", "c0")]);
    let mut policy = PlanPolicy::DEFAULT;
    policy.budget.bytes = Some(25);
    set_policy(&mut fleet, policy);
    let drain = |limits| make(&fleet.state, &Order { limits, ..Order::new(Purpose::Drain { cluster: name("c0") }) }, 1).expect("a plan");
    let plan = drain(Limits::default());
    assert_eq!((plan.moves.len(), plan.staying[0].why.as_str()), (2, "the budget for bytes is used up"));
    assert_eq!(drain(Limits { moves: Some(1), ..Limits::default() }).moves.len(), 1);
    assert_eq!(drain(Limits { bytes: Some(30), ..Limits::default() }).moves.len(), 3);
}

/// `c0` has two tenants in each of its two shards, and only `c2` has the wanted version. The plan `p` empties `c0`.
fn emptying_for_an_upgrade() -> Fleet {
    let mut fleet = fleet_with(&[]);
    for (tenant, shard) in [("a", 0), ("b", 0), ("c", 1), ("d", 1)] {
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec(tenant)), cluster: name("c0"), shard: Some(ShardId(shard)) });
    }
    for (cluster, version) in [("c0", "v1.34.4"), ("c1", "v1.34.4"), ("c2", "v1.35.1"), ("c3", "v1.3.5")] {
        report_version(&mut fleet, cluster, version);
    }
    let plan = made(&fleet, upgrade("c0", false));
    apply(&mut fleet, plan);
    fleet
}

#[test]
fn an_upgrade_moves_the_canary_first_and_then_one_shard_after_the_other() {
    let mut fleet = emptying_for_an_upgrade();
    let plan = fleet.state.plan("p").expect("stored").plan.clone();
    let mut waves = Vec::new();
    while run_of(&fleet, "p").state == RunState::Running && waves.len() < 9 {
        let moving: Vec<_> = plan.moves.iter().filter(|planned| fleet.state.planned_move(planned.id).is_some()).collect();
        assert!(moving.iter().all(|planned| planned.source_shard == moving[0].source_shard));
        waves.push((moving.len(), moving.iter().any(|planned| planned.is_canary)));
        moving.iter().for_each(|planned| carry(&mut fleet, planned.tenant.as_str(), Stage::Soak));
        act(&mut fleet);
    }
    assert_eq!((waves.len(), waves[0]), (3, (1, true)), "{waves:?}");
    assert_eq!(["a", "b", "c", "d"].map(|tenant| home_of(&fleet, tenant)), ["c2"; 4]);
}

#[test]
fn an_upgrade_moves_no_tenant_to_a_cluster_that_has_lost_the_version() {
    let mut fleet = emptying_for_an_upgrade();
    report_version(&mut fleet, "c2", "v1.34.4");
    let canary = fleet.moving().remove(0);
    carry(&mut fleet, &canary, Stage::Soak);
    act(&mut fleet);
    assert_eq!(states(&fleet, "p")[1..], ["c2 no longer has version v1.35"; 3]);
}

#[test]
fn an_upgrade_goes_on_only_while_its_canary_runs_in_the_target() {
    use roadstead_core::model::TroubleKind;
    let mut moved = emptying_for_an_upgrade();
    let canary = moved.moving().remove(0);
    carry(&mut moved, &canary, Stage::Soak);
    let (mut blocked, mut returned) = (moved.clone(), moved.clone());
    let report = |fleet: &mut Fleet, trouble| {
        fleet.report_facts(&canary, &[], trouble);
        report_version(fleet, "c2", "v1.35.1");
    };

    report(&mut moved, Some((TroubleKind::Waits, "it restarts")));
    act(&mut moved);
    assert_eq!(states(&moved, "p")[1..], ["Waiting"; 3]);
    report(&mut moved, None);
    act(&mut moved);
    assert!(states(&moved, "p").contains(&"Moving".to_owned()));

    report(&mut blocked, Some((TroubleKind::Blocked, "it crashes")));
    returned.must(Ask::ControlMigration { name: name(&canary), control: Control::Back });
    for mut fleet in [blocked, returned] {
        act(&mut fleet);
        assert!(
            states(&fleet, "p")[1..].iter().all(|why| why.contains("has failed in its target or has returned")),
            "{:?}",
            states(&fleet, "p")
        );
    }
}

#[test]
fn a_canary_that_fails_during_the_other_copies_keeps_their_tenants_from_being_stopped() {
    for (kind, stage) in [(TroubleKind::Waits, Stage::PreCopy), (TroubleKind::Blocked, Stage::RollBack)] {
        let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0")]);
        let mut plan = plan_of(&fleet, "p", &[("a", "c1"), ("b", "c1")]);
        (plan.moves[0].is_canary, plan.moves[1].wave) = (true, 1);
        apply(&mut fleet, plan);
        carry(&mut fleet, "a", Stage::Soak);
        act(&mut fleet);
        carry(&mut fleet, "b", Stage::PreCopy);
        fleet.report_facts("a", &[], Some((kind, "it crashes")));
        carry(&mut fleet, "b", Stage::Quiesce);
        assert_eq!(stage_of(&fleet, "b"), Some(stage));
        assert_eq!(states(&fleet, "p")[1].contains("tenant a moved before it"), stage == Stage::RollBack);
    }
}

/// The canary `a` of the plan `p` has moved to `c1`, and `b` and `c` follow it.
fn after_canary() -> Fleet {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0"), ("c", "c0")]);
    let mut plan = plan_of(&fleet, "p", &[("a", "c1"), ("b", "c1"), ("c", "c1")]);
    plan.moves[0].is_canary = true;
    plan.moves[1..].iter_mut().for_each(|planned| planned.wave = 1);
    apply(&mut fleet, plan);
    carry(&mut fleet, "a", Stage::Soak);
    fleet
}

#[test]
fn copies_that_lose_their_canary_stop_their_tenants_one_at_a_time() {
    let mut fleet = after_canary();
    act(&mut fleet);
    fleet.report_facts("a", &[], Some((TroubleKind::Waits, "it crashes")));
    for tenant in ["b", "c"] {
        carry(&mut fleet, tenant, Stage::Quiesce);
        assert_eq!(stage_of(&fleet, tenant), Some(Stage::PreCopy));
    }
    let spec = Box::new(TenantSpec { desired: roadstead_core::model::Desired::Hibernated, ..spec("a") });
    fleet.must(Ask::UpdateTenant { spec, expected: None });
    act(&mut fleet);
    assert_eq!(["b", "c"].map(|tenant| stage_of(&fleet, tenant)), [Some(Stage::Quiesce), Some(Stage::PreCopy)]);
}

#[test]
fn no_other_tenant_is_stopped_in_the_first_minute_of_a_canary() {
    for (seconds, stage) in [(50, Stage::PreCopy), (61, Stage::Quiesce)] {
        let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0")]);
        let mut plan = plan_of(&fleet, "p", &[("a", "c1"), ("b", "c1")]);
        (plan.moves[0].is_canary, plan.moves[1].wave) = (true, 1);
        apply(&mut fleet, plan);
        carry(&mut fleet, "a", Stage::Soak);
        super::renting_fleet::pass(&mut fleet, seconds);
        carry(&mut fleet, "b", Stage::Quiesce);
        assert_eq!(stage_of(&fleet, "b"), Some(stage));
        assert!(!roadstead_core::rules::migration::is_migration_in_trouble(&fleet.state, &fleet.tenant("b"), fleet.time));
    }
}

#[test]
fn after_a_hibernated_canary_one_running_tenant_tries_the_target() {
    let mut fleet = after_canary();
    let spec = Box::new(TenantSpec { desired: roadstead_core::model::Desired::Hibernated, ..spec("a") });
    fleet.must(Ask::UpdateTenant { spec, expected: None });
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Done", "Moving", "Waiting"]);
    carry(&mut fleet, "b", Stage::Soak);
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Done", "Done", "Moving"]);
}

#[test]
fn an_upgrade_is_aborted_if_its_canary_fails() {
    let mut fleet = emptying_for_an_upgrade();
    let canary = name(&fleet.moving()[0]);
    fleet.must(Ask::ControlMigration { name: canary.clone(), control: Control::Abort });
    act(&mut fleet);
    let run = run_of(&fleet, "p");
    assert_eq!((run.state, run.halt, fleet.moving().len()), (RunState::Aborted, Some(Halt::Canary(canary)), 1));
}

#[test]
fn an_upgrade_in_place_warns_the_tenants_and_pauses_placement_until_the_cluster_has_the_version() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0")]);
    let (plan, other) = (made(&fleet, upgrade("c0", true)), plan_of(&fleet, "other", &[("b", "c1")]));
    apply(&mut fleet, plan);
    apply(&mut fleet, other);
    report_version(&mut fleet, "c0", "v1.350.0");
    act(&mut fleet);
    assert_eq!((run_of(&fleet, "p").state, is_cordoned(&fleet, "c0"), fleet.moving().len()), (RunState::Running, true, 0));
    let warning = EventKind::UpgradeAnnounced { cluster: id_of(&fleet, "c0"), version: "v1.35".to_owned() };
    assert!(fleet.state.events_of(fleet.tenant("a").id).0.iter().any(|event| event.kind == warning));
    report_version(&mut fleet, "c0", "v1.35.2");
    act(&mut fleet);
    assert_eq!((run_of(&fleet, "p").state, is_cordoned(&fleet, "c0"), fleet.moving()), (RunState::Done, false, vec!["b".to_owned()]));
}

#[test]
fn a_plan_does_not_lift_a_cordon_that_an_operator_has_set_meanwhile() {
    let cordon = |cordoned| Ask::CordonCluster { name: name("c0"), cordoned };
    let declare = |cordoned| Ask::PutCluster { spec: Box::new(ClusterSpec { cordoned, ..cluster("c0", 10) }), expected: None };
    for requests in [vec![cordon(true)], vec![cordon(false), cordon(true)], vec![declare(false), declare(true)]] {
        let mut done = fleet_with(&[("a", "c0")]);
        let plan = made(&done, upgrade("c0", true));
        apply(&mut done, plan);
        for request in requests {
            done.must(request);
        }
        let mut aborted = done.clone();
        aborted.must(control("p", PlanControl::Abort));
        report_version(&mut done, "c0", "v1.35.2");
        act(&mut done);
        for (fleet, state) in [(&done, RunState::Done), (&aborted, RunState::Aborted)] {
            assert_eq!((run_of(fleet, "p").state, is_cordoned(fleet, "c0")), (state, true));
        }
    }
}

#[test]
fn an_upgrade_in_place_refuses_a_mistyped_version_and_warns_of_an_unusual_one() {
    let mut fleet = fleet_with(&[]);
    report_version(&mut fleet, "c0", "v1.34.4-gke.100");
    let notes = |version: &str| {
        let purpose = Purpose::Upgrade { cluster: name("c0"), version: version.to_owned(), in_place: true };
        make(&fleet.state, &Order::new(purpose), 1).map(|plan| plan.notes[1..].concat()).map_err(|why| why.to_string())
    };
    let (malformed, far) = ("write a version of Kubernetes", "more than 9 minor versions away");
    let wrong = [("latest", malformed), ("1,35", malformed), ("v1.35.x", malformed), ("v1.3", far), ("v1.53", far), ("v2.34", far)];
    for (version, expected) in wrong {
        assert!(notes(version).is_err_and(|why| why.contains(expected)), "{version}: {:?}", notes(version));
    }
    for (version, expected) in [("v1.33", "is older"), ("v1.34.1", "is older"), ("v1.38.0+k3s1", "is 4 minor versions ahead")] {
        assert!(notes(version).is_ok_and(|note| note.contains(expected)), "{version}: {:?}", notes(version));
    }
    for version in ["1.35", "v1.34.5", "v1.34.4-gke.200"] {
        assert_eq!(notes(version), Ok(String::new()), "{version}");
    }
}

#[test]
fn a_waiting_upgrade_in_place_names_both_versions_and_the_way_out() {
    let mut fleet = fleet_with(&[]);
    let plan = made(&fleet, upgrade("c0", true));
    apply(&mut fleet, plan.clone());
    report_version(&mut fleet, "c0", "v1.36.1");
    let expected = "upgrade cluster c0 now; the plan waits until it reports v1.35, and it last reported v1.36.1; if v1.35 is wrong, \
                    `roadstead plan abort p` ends the plan and lifts its cordon";
    assert_eq!(explain_upgrade(&fleet.state, &plan, &run_of(&fleet, "p")).as_deref(), Some(expected));
}

#[test]
fn a_version_matches_by_whole_parts() {
    let mut fleet = fleet_with(&[]);
    for (reported, matches) in [("v1.35", true), ("1.35.2", true), ("v1.35+k3s1", true), ("v1.350.0", false), ("v1.35rc", false)] {
        report_version(&mut fleet, "c0", reported);
        assert_eq!(fleet.state.has_version(id_of(&fleet, "c0"), "v1.35"), matches, "{reported}");
    }
}

#[test]
fn canary_clusters_are_upgraded_before_the_others() {
    let mut fleet = fleet_with(&[]);
    let mut policy = PlanPolicy::DEFAULT;
    policy.goals.canaries.clusters = vec![name("c1")];
    set_policy(&mut fleet, policy);
    let in_place = |fleet: &Fleet, cluster| make(&fleet.state, &Order::new(upgrade(cluster, true)), 1).map_err(|why| why.to_string());
    assert!(in_place(&fleet, "c0").is_err_and(|why| why.contains("the canary cluster c1")) && in_place(&fleet, "c1").is_ok());
    report_version(&mut fleet, "c1", "v1.35.0");
    assert!(in_place(&fleet, "c0").is_ok() && in_place(&fleet, "c1").is_err_and(|why| why.contains("already")));
}

/// `c0` has the tenant `data` with a volume, and `plain` without one. The failover `p` is stored.
fn before_a_failover() -> Fleet {
    let mut fleet = fleet_with(&[("data", "c0")]);
    fleet.must(Ask::PutClass { class: Box::new(ClassVersion { name: name("web"), volumes: Vec::new(), ..class("1", 100) }) });
    fleet.must(Ask::AdoptTenant { spec: Box::new(TenantSpec { class: name("web"), ..spec("plain") }), cluster: name("c0"), shard: None });
    let plan = made(&fleet, Purpose::Failover { cluster: name("c0") });
    assert_eq!(plan.staying.iter().map(|stays| (stays.tenant.as_str(), stays.bytes)).collect::<Vec<_>>(), [("data", 10)]);
    fleet.must(store(plan));
    fleet
}

fn fail_over(accepts_loss: bool) -> Ask {
    control("p", PlanControl::FailOver { accepts_loss })
}

fn lose_c0(fleet: &mut Fleet) {
    silence(fleet, "c0");
}

#[test]
fn a_failover_needs_a_silent_cluster_and_a_confirmation() {
    let mut fleet = before_a_failover();
    assert!(fleet.state.plan("p").expect("stored").plan.notes[0].starts_with("the agent of c0 reports"));
    assert!(fleet.refused(fail_over(true)).to_string().contains("the agent of cluster c0 reports"));
    lose_c0(&mut fleet);
    assert!(fleet.refused(control("p", PlanControl::Apply)).to_string().contains("--confirm-stopped"));
    let mut plan = fleet.state.plan("p").expect("stored").plan.clone();
    plan.name = name("automatic");
    assert!(fleet.refused(Ask::Plan(PlanRequest::Store { plan: Box::new(plan), apply: true })).to_string().contains("--confirm-stopped"));
    act(&mut fleet);
    assert_eq!([home_of(&fleet, "data"), home_of(&fleet, "plain")], ["c0", "c0"]);
}

#[test]
fn a_failover_leaves_a_tenant_whose_only_claims_are_those_of_an_operator() {
    let (mut fleet, mut operated) = (fleet_with(&[]), ClassVersion { name: name("sql"), volumes: Vec::new(), ..class("1", 100) });
    operated.requests.total.storage.0 = 10;
    fleet.must(Ask::PutClass { class: Box::new(operated) });
    fleet.must(Ask::AdoptTenant { spec: Box::new(TenantSpec { class: name("sql"), ..spec("a") }), cluster: name("c0"), shard: None });
    fleet.must(store(made(&fleet, Purpose::Failover { cluster: name("c0") })));
    lose_c0(&mut fleet);
    fleet.must(fail_over(false));
    act(&mut fleet);
    assert_eq!(home_of(&fleet, "a"), "c0");
}

#[test]
fn a_failover_leaves_tenants_with_data_unless_their_loss_is_accepted() {
    for accepts_loss in [false, true] {
        let mut fleet = before_a_failover();
        let plan = fleet.state.plan("p").expect("stored").plan.clone();
        let target = |index: usize| plan.cluster_name(plan.moves[index].target);
        lose_c0(&mut fleet);
        fleet.must(fail_over(accepts_loss));
        act(&mut fleet);
        assert_eq!(run_of(&fleet, "p").state, RunState::Done);
        assert_eq!([home_of(&fleet, "data"), home_of(&fleet, "plain")], [if accepts_loss { target(0) } else { "c0" }, target(1)]);
        assert_eq!(fleet.state.cluster("c0").is_none(), accepts_loss, "the cluster is forgotten only with its data");
    }
}

#[test]
fn a_failover_gives_scarce_room_to_tenants_without_data() {
    let mut fleet = before_a_failover();
    for closed in ["c2", "c3"] {
        fleet.must(Ask::CordonCluster { name: name(closed), cordoned: true });
    }
    fleet.add_cluster(cluster("c1", 1), 1000);
    let plan = made(&fleet, Purpose::Failover { cluster: name("c0") });
    assert_eq!(plan.moves.iter().map(|planned| planned.tenant.as_str()).collect::<Vec<_>>(), ["plain"]);
}

#[test]
fn a_failover_counts_tenants_that_cannot_start_in_their_new_cluster() {
    let mut fleet = before_a_failover();
    lose_c0(&mut fleet);
    fleet.must(fail_over(true));
    act(&mut fleet);
    let left = |fleet: &Fleet| left_by_failover(&fleet.state, &fleet.state.plan("p").expect("stored").plan, &run_of(fleet, "p"));
    assert_eq!(left(&fleet), Some(LeftByFailover { down: 0, failed: 0, starting: 2 }));
    fleet.observe("plain", ObservedPhase::Running);
    fleet.report_facts("data", &[], Some((TroubleKind::Blocked, "its volumes here are an unfinished copy")));
    assert_eq!(left(&fleet), Some(LeftByFailover { down: 1, failed: 1, starting: 0 }));
    fleet.report_facts("plain", &[], Some((TroubleKind::Waits, "process web has ended")));
    assert_eq!(left(&fleet), Some(LeftByFailover { down: 1, failed: 1, starting: 1 }));
}

#[test]
fn a_failover_does_not_wait_for_room_that_only_its_own_end_frees() {
    let mut fleet = fleet_with(&[("data", "c0"), ("mover", "c0")]);
    for closed in ["c2", "c3"] {
        fleet.must(Ask::CordonCluster { name: name(closed), cordoned: true });
    }
    fleet.must(Ask::MoveTenant { name: name("mover"), to: Some(name("c1")), options: MoveOptions::default() });
    fleet.must(Ask::ControlMigration { name: name("mover"), control: Control::Abort });
    let plan = made(&fleet, Purpose::Failover { cluster: name("c0") });
    assert_eq!(plan.moves.iter().map(|planned| plan.cluster_name(planned.target)).collect::<Vec<_>>(), ["c1"]);
    fleet.must(store(plan));
    // The aborted move keeps the last room in `c1` until the lost cluster reports, or is forgotten.
    fleet.must(Ask::PutCluster { spec: Box::new(cluster("c1", 1)), expected: None });
    lose_c0(&mut fleet);
    fleet.must(fail_over(true));
    act(&mut fleet);
    assert_eq!(run_of(&fleet, "p").state, RunState::Done);
}

#[test]
fn a_failover_does_not_wait_for_an_abort_that_needs_the_lost_cluster() {
    let mut fleet = before_a_failover();
    fleet.must(Ask::MoveTenant { name: name("plain"), to: Some(name("c1")), options: MoveOptions::default() });
    fleet.must(Ask::ControlMigration { name: name("plain"), control: Control::Abort });
    lose_c0(&mut fleet);
    fleet.must(fail_over(true));
    act(&mut fleet);
    assert_eq!(run_of(&fleet, "p").state, RunState::Done);
    assert!(fleet.tenant("plain").phase.binding().is_some() && fleet.state.cluster("c0").is_none());
}

#[test]
fn a_failover_never_gives_up_data_that_it_does_not_list() {
    let mut fleet = before_a_failover();
    lose_c0(&mut fleet);
    let mut approved = fleet.clone();
    approved.must(fail_over(true));
    for fleet in [&mut fleet, &mut approved] {
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec("late")), cluster: name("c0"), shard: None });
    }
    assert!(fleet.refused(fail_over(true)).to_string().contains("tenant late has data in the cluster"));
    act(&mut approved);
    assert_eq!((run_of(&approved, "p").halt, home_of(&approved, "late")), (Some(Halt::UnlistedData(name("late"))), "c0".to_owned()));
}

#[test]
fn a_failover_that_lists_only_a_copy_does_not_give_up_later_writes() {
    let mut fleet = fleet_with(&[("late", "c1")]);
    fleet.must(Ask::MoveTenant { name: name("late"), to: Some(name("c0")), options: Default::default() });
    carry(&mut fleet, "late", Stage::PreCopy);
    let plan = made(&fleet, Purpose::Failover { cluster: name("c0") });
    assert_eq!(plan.staying.len(), 1);
    fleet.must(store(plan));
    carry(&mut fleet, "late", Stage::Soak);
    lose_c0(&mut fleet);
    assert!(fleet.refused(fail_over(true)).to_string().contains("tenant late has data in the cluster"));
}

#[test]
fn a_failover_is_aborted_when_its_cluster_reports_again() {
    let mut fleet = before_a_failover();
    lose_c0(&mut fleet);
    fleet.must(fail_over(true));
    assert!(fleet.refused(control("p", PlanControl::Pause)).to_string().contains("cannot be paused"));
    fleet.must(Ask::Report(Box::new(report("c0", None, Vec::new()))));
    act(&mut fleet);
    assert_eq!((run_of(&fleet, "p").halt, home_of(&fleet, "plain")), (Some(Halt::ClusterReports), "c0".to_owned()));
}

#[test]
fn no_earlier_plan_lifts_the_cordon_of_a_failover() {
    let mut fleet = before_a_failover();
    let mut plan = made(&fleet, upgrade("c0", true));
    plan.name = name("upgrade");
    apply(&mut fleet, plan);
    lose_c0(&mut fleet);
    fleet.must(fail_over(false));
    act(&mut fleet);
    let mut aborted = fleet.clone();
    aborted.must(control("upgrade", PlanControl::Abort));
    report_version(&mut fleet, "c0", "v1.35.2");
    act(&mut fleet);
    for (fleet, state) in [(&fleet, RunState::Done), (&aborted, RunState::Aborted)] {
        assert_eq!((run_of(fleet, "upgrade").state, is_cordoned(fleet, "c0")), (state, true));
    }
}

/// `c0` has four tenants, and a high-water mark of two.
fn crowded(mode: RebalancerMode) -> Fleet {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0"), ("c", "c0"), ("d", "c0")]);
    fleet.must(Ask::PutCluster { spec: Box::new(ClusterSpec { high_water: 2, ..cluster("c0", 10) }), expected: None });
    set_policy(&mut fleet, PlanPolicy { rebalancer: Rebalancer { mode, every: HOUR }, ..PlanPolicy::DEFAULT });
    fleet
}

/// Lets a new leader make its automatic plan, if one is due. Returns whether it did.
fn rebalance(fleet: &mut Fleet) -> bool {
    let request = Automatic::default().next(&fleet.state, fleet.time);
    let has_plan = request.map(|request| fleet.command(Command::Plan(PlanCommand::Requested(request)))).is_some();
    act(fleet);
    has_plan
}

#[test]
fn a_rebalance_moves_no_more_tenants_than_the_high_water_mark_still_demands() {
    let mut fleet = crowded(RebalancerMode::Off);
    set_policy(&mut fleet, PlanPolicy { goals: Goals { high_water: 1000, ..Goals::NONE }, ..PlanPolicy::DEFAULT });
    let plan = made(&fleet, Purpose::Rebalance);
    fleet.must(Ask::PutCluster { spec: Box::new(ClusterSpec { high_water: 3, ..cluster("c0", 10) }), expected: None });
    apply(&mut fleet, plan);
    assert_eq!(states(&fleet, "p"), ["Moving", "c0 is no longer above its high-water mark"]);
}

#[test]
fn the_rebalancer_is_off_by_default() {
    assert!(!rebalance(&mut crowded(PlanPolicy::DEFAULT.rebalancer.mode)));
}

#[test]
fn the_rebalancer_proposes_the_same_moves_only_once() {
    let mut fleet = crowded(RebalancerMode::Propose);
    assert!(rebalance(&mut fleet) && fleet.moving().is_empty());
    fleet.time = fleet.time.after(HOUR);
    assert!(!rebalance(&mut fleet));
}

#[test]
fn the_rebalancer_applies_one_plan_at_a_time_and_pauses_after_an_abort() {
    let mut fleet = crowded(RebalancerMode::Apply);
    assert!(rebalance(&mut fleet) && fleet.moving().len() >= 2);
    for tenant in ["e", "f", "g"] {
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec(tenant)), cluster: name("c0"), shard: None });
    }
    fleet.time = fleet.time.after(HOUR);
    assert!(!rebalance(&mut fleet), "the first plan still runs");
    let first = fleet.state.plans().next().expect("stored").0.plan.name.to_string();
    fleet.must(control(&first, PlanControl::Abort));
    assert!(!rebalance(&mut fleet));
    fleet.time = fleet.time.after(HOUR);
    assert!(rebalance(&mut fleet));
}

fn silence(fleet: &mut Fleet, cluster: &str) {
    fleet.command(Command::MarkSilent { cluster: id_of(fleet, cluster) });
}

#[test]
fn the_rebalancer_moves_no_tenant_of_a_silent_cluster() {
    let mut fleet = crowded(RebalancerMode::Apply);
    silence(&mut fleet, "c0");
    assert!(!rebalance(&mut fleet));
}

#[test]
fn the_rebalancer_goes_on_with_the_clusters_that_report() {
    let mut fleet = crowded(RebalancerMode::Apply);
    silence(&mut fleet, "c1");
    assert!(rebalance(&mut fleet) && fleet.moving().len() >= 2);
    assert_eq!(fleet.state.plans().next().expect("stored").0.plan.cluster(id_of(&fleet, "c1")), None);
}

#[test]
fn a_cluster_that_falls_silent_during_an_automatic_plan_does_not_block_the_next_plan() {
    let mut fleet = crowded(RebalancerMode::Apply);
    fleet.limit_moves(MovesAtOnce { fleet: 1, cluster: 1, shard: 1, link: 1 });
    let policy = PlanPolicy { moves_per_owner: 1, ..fleet.state.plan_policy().clone() };
    set_policy(&mut fleet, policy);
    let plan = Box::new(plan_of(&fleet, "p", &[("a", "c1"), ("b", "c2")]));
    fleet.command(Command::Plan(PlanCommand::Requested(PlanRequest::Store { plan, apply: true })));
    act(&mut fleet);
    silence(&mut fleet, "c1");
    act(&mut fleet);
    assert_eq!(states(&fleet, "p"), ["Moving", "the agent of cluster c1 does not report; the next plan leaves this cluster out"]);
    fleet.time = fleet.time.after(HOUR);
    assert!(rebalance(&mut fleet));
    assert_eq!((states(&fleet, "p")[0].as_str(), fleet.moving().len()), ("Moving", 2));
}
