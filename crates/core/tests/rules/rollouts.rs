//! Tests of roll-outs: cohorts, readiness, failures, and operators' controls.

mod changes;
mod evidence;
mod failures;
mod sleepers;
mod undoing;
mod with_backups;

use crate::common::*;
use roadstead_core::model::rollout::{
    BasisPoints, Cohort, FailureLimit, MemberStatus, ReadyReport, ReadyTenant, RolloutCommand, RolloutControl, RolloutOptions,
    RolloutState, RolloutStep,
};
use roadstead_core::model::{Ask, Command, Incarnation, Millis, ObservedPhase, Outcome, Rejection, RolloutAsk, TenantSpec, TroubleKind};
use roadstead_core::rules::rollout::{Counts, MAX_CHANGING_PER_CLUSTER, Progress, select, select_undo};

/// A fleet with the versions 1 to 3 of `shop`, and running tenants `t0`, `t1`... that alternate between the clusters `c0` and `c1`.
fn fleet_of(tenants: usize) -> Fleet {
    let mut fleet = Fleet::with_clusters(2, 100, 10_000);
    fleet.command(Command::RaiseLevel { level: roadstead_core::model::SUPPORTED_LEVEL });
    for version in ["2", "3"] {
        fleet.must(Ask::PutClass { class: Box::new(class(version, 100)) });
    }
    for number in 0..tenants {
        add(&mut fleet, spec(&format!("t{number}")), &format!("c{}", number % 2));
    }
    fleet
}

fn add(fleet: &mut Fleet, spec: TenantSpec, cluster: &str) {
    let tenant = spec.name.to_string();
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec), cluster: name(cluster), shard: None });
    fleet.observe(&tenant, ObservedPhase::Running);
}

fn cohorts(text: &str) -> RolloutOptions {
    RolloutOptions { cohorts: text.split(',').map(|cohort| cohort.parse().expect("a cohort")).collect(), ..RolloutOptions::default() }
}

/// The request for a roll-out of a version whose schema refuses the values `{"old":1}`.
fn start_request(fleet: &Fleet, version: &str, options: RolloutOptions) -> Ask {
    let refusal = |spec: &TenantSpec| spec.values.contains("old").then(|| "`old` is unknown".to_owned());
    Ask::Rollout(RolloutAsk::Start(Box::new(select(&fleet.state, &name("shop"), version, options, refusal).expect("a selection"))))
}

fn start(fleet: &mut Fleet, version: &str, options: RolloutOptions) {
    fleet.must(start_request(fleet, version, options));
    pass(fleet, 1);
}

fn control(control: RolloutControl) -> Ask {
    Ask::Rollout(RolloutAsk::Control { class: name("shop"), control })
}

fn undo(fleet: &mut Fleet) {
    fleet.must(control(RolloutControl::Abort));
    let start = select_undo(&fleet.state, fleet.state.rollout_of("shop").expect("a roll-out"), |_| None);
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
    pass(fleet, 1);
}

/// Lets time pass, and then lets the leader act until it has nothing left to do.
fn pass(fleet: &mut Fleet, seconds: u64) {
    fleet.time = fleet.time.after(Millis::from_secs(seconds));
    while !fleet.advance().is_empty() {
        fleet.time = fleet.time.after(Millis(10));
    }
    fleet.check();
}

/// A tenant's agent reports the tenant as ready with a version.
fn report_ready(fleet: &mut Fleet, tenant: &str, version: &str) {
    let found = fleet.tenant(tenant);
    let binding = found.phase.binding().expect("bound");
    let cluster = fleet.state.cluster_by_id(binding.cluster).expect("declared").spec.name.clone();
    let tenants = vec![ReadyTenant { id: found.id, epoch: binding.epoch, version: version.to_owned() }];
    fleet.must(Ask::Rollout(RolloutAsk::Ready(Box::new(ReadyReport { uid: format!("uid-{cluster}"), cluster, tenants }))));
}

/// The agents report every tenant that has a version as ready, and the leader acts.
fn all_ready(fleet: &mut Fleet, version: &str) {
    for tenant in having(fleet, version) {
        report_ready(fleet, &tenant, version);
    }
    pass(fleet, 1);
}

fn block(fleet: &mut Fleet, tenant: &str) {
    fleet.report_facts(tenant, &[], Some((TroubleKind::Blocked, "the image does not exist")));
    pass(fleet, 1);
}

fn edit(fleet: &Fleet, tenant: &str, change: impl FnOnce(&mut TenantSpec)) -> Ask {
    let mut spec = fleet.tenant(tenant).spec;
    change(&mut spec);
    Ask::UpdateTenant { spec: Box::new(spec), expected: None }
}

/// The names of the tenants that have a version.
fn having(fleet: &Fleet, version: &str) -> Vec<String> {
    fleet.state.tenants_after(None).filter(|tenant| tenant.spec.version == version).map(|tenant| tenant.spec.name.to_string()).collect()
}

fn state(fleet: &Fleet) -> RolloutState {
    fleet.state.rollout_of("shop").expect("a roll-out").state
}

fn counts(fleet: &Fleet) -> Counts {
    Progress::of(&fleet.state, fleet.state.rollout_of("shop").expect("a roll-out")).all
}

fn status(fleet: &Fleet, tenant: &str) -> MemberStatus {
    fleet.state.member_of(&name("shop"), fleet.tenant(tenant).id).expect("a member").status.clone()
}

#[test]
fn each_cohort_begins_when_the_previous_one_is_ready() {
    let mut fleet = fleet_of(20);
    start(&mut fleet, "2", RolloutOptions::default());
    for changed in [1, 5, 20] {
        pass(&mut fleet, 60);
        assert_eq!((having(&fleet, "2").len(), state(&fleet)), (changed, RolloutState::Running));
        all_ready(&mut fleet, "2");
    }
    assert_eq!((state(&fleet), counts(&fleet).ready), (RolloutState::Done, 20));
}

#[test]
fn a_report_about_the_old_version_is_no_readiness() {
    let mut fleet = fleet_of(2);
    start(&mut fleet, "2", cohorts("50%,100%"));
    let canary = having(&fleet, "2").remove(0);
    fleet.observe(&canary, ObservedPhase::Running);
    report_ready(&mut fleet, &canary, "1");
    pass(&mut fleet, 1);
    assert_eq!((having(&fleet, "2").len(), counts(&fleet).ready), (1, 0));
}

#[test]
fn only_the_tenants_own_cluster_can_report_it_as_ready() {
    let mut fleet = fleet_of(1);
    start(&mut fleet, "2", cohorts("100%"));
    let tenant = fleet.tenant("t0");
    let tenants = vec![ReadyTenant { id: tenant.id, epoch: tenant.phase.binding().expect("bound").epoch, version: "2".to_owned() }];
    fleet.must(Ask::Rollout(RolloutAsk::Ready(Box::new(ReadyReport { cluster: name("c1"), uid: "uid-c1".to_owned(), tenants }))));
    assert_eq!(counts(&fleet).ready, 0);
}

#[test]
fn cohorts_by_owner_and_label_leave_the_other_tenants_alone() {
    let mut fleet = fleet_of(4);
    let mut canary = cluster("c1", 100);
    canary.labels.insert("tier".to_owned(), "canary".to_owned());
    fleet.add_cluster(canary, 10_000);
    add(&mut fleet, TenantSpec { owner: owner("staff"), ..spec("own") }, "c0");
    start(&mut fleet, "2", cohorts("owner:staff,label:tier=canary"));
    assert_eq!(having(&fleet, "2"), ["own"]);
    all_ready(&mut fleet, "2");
    all_ready(&mut fleet, "2");
    assert_eq!(having(&fleet, "2"), ["own", "t1", "t3"]);
    assert_eq!(state(&fleet), RolloutState::Done);
}

#[test]
fn a_share_includes_the_tenants_that_have_the_version_already() {
    let mut fleet = fleet_of(10);
    for (share, reached) in [("20%", 2), ("20%", 2), ("50%", 5)] {
        start(&mut fleet, "2", cohorts(share));
        all_ready(&mut fleet, "2");
        assert_eq!((having(&fleet, "2").len(), state(&fleet)), (reached, RolloutState::Done), "{share}");
    }
}

#[test]
fn shard_by_shard_waits_for_each_shard() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", RolloutOptions { shard_by_shard: true, ..cohorts("100%") });
    assert_eq!(having(&fleet, "2"), ["t0", "t2"]);
    report_ready(&mut fleet, "t0", "2");
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "2"), ["t0", "t2"]);
    all_ready(&mut fleet, "2");
    assert_eq!(having(&fleet, "2").len(), 4);
}

#[test]
fn a_step_that_was_decided_earlier_begins_no_second_shard() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", RolloutOptions { shard_by_shard: true, ..cohorts("100%") });
    let (rollout, other) = (fleet.state.rollout_of("shop").expect("started").id, fleet.tenant("t1"));
    let steps = vec![RolloutStep::Change { id: other.id, expected: other.changed, requests: other.spec.requests }];
    fleet.command(Command::Rollout(RolloutCommand::Step { class: name("shop"), rollout, steps }));
    assert_eq!(having(&fleet, "2"), ["t0", "t2"]);
}

#[test]
fn a_cluster_gets_no_more_changes_at_once_than_its_agent_carries_out() {
    assert_eq!(MAX_CHANGING_PER_CLUSTER, roadstead_core::reconcile::Limits::default().max_changing);
    let mut fleet = fleet_of(60);
    start(&mut fleet, "2", cohorts("100%"));
    assert_eq!(having(&fleet, "2").len(), 2 * MAX_CHANGING_PER_CLUSTER);
    report_ready(&mut fleet, "t0", "2");
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "2").len(), 2 * MAX_CHANGING_PER_CLUSTER + 1);
}

#[test]
fn a_rollout_stops_above_the_limit_and_resumes_with_the_failures_accepted() {
    let mut fleet = fleet_of(20);
    start(&mut fleet, "2", RolloutOptions { max_failing: FailureLimit::Share(BasisPoints(1000)), ..cohorts("50%,100%") });
    let changed = having(&fleet, "2");
    block(&mut fleet, &changed[0]);
    assert_eq!(state(&fleet), RolloutState::Running, "1 of 10 may fail");
    block(&mut fleet, &changed[1]);
    assert_eq!(state(&fleet), RolloutState::Stopped);
    changed[2..].iter().for_each(|tenant| report_ready(&mut fleet, tenant, "2"));
    pass(&mut fleet, 3600);
    assert_eq!(having(&fleet, "2"), changed);
    fleet.must(control(RolloutControl::Resume));
    pass(&mut fleet, 1);
    assert_eq!((having(&fleet, "2").len(), counts(&fleet).failed, state(&fleet)), (20, 2, RolloutState::Running));
}

#[test]
fn a_tenant_fails_if_it_is_not_ready_in_time_and_may_recover() {
    let mut fleet = fleet_of(1);
    start(&mut fleet, "2", cohorts("100%"));
    fleet.report_facts("t0", &[], Some((TroubleKind::Waits, "a pod is not ready")));
    pass(&mut fleet, 590);
    assert_eq!(state(&fleet), RolloutState::Running);
    pass(&mut fleet, 10);
    assert_eq!(status(&fleet, "t0"), MemberStatus::Failed { why: "not ready within 10m: a pod is not ready".to_owned(), counts: true });
    all_ready(&mut fleet, "2");
    assert_eq!((counts(&fleet).ready, state(&fleet)), (1, RolloutState::Stopped), "only an operator resumes");
}

#[test]
fn a_tenant_that_was_broken_before_comes_last_and_does_not_stop_the_rollout() {
    let mut fleet = fleet_of(2);
    block(&mut fleet, "t0");
    start(&mut fleet, "2", cohorts("50%,100%"));
    assert_eq!(having(&fleet, "2"), ["t1"]);
    all_ready(&mut fleet, "2");
    pass(&mut fleet, 600);
    assert_eq!((counts(&fleet).failed, state(&fleet)), (1, RolloutState::Done));
}

#[test]
fn a_failure_in_the_soak_time_keeps_the_next_cohort_back() {
    let mut fleet = fleet_of(2);
    start(&mut fleet, "2", RolloutOptions { soak: Millis::from_secs(300), ..cohorts("50%,100%") });
    all_ready(&mut fleet, "2");
    pass(&mut fleet, 290);
    let mut healthy = fleet.clone();
    let canary = having(&fleet, "2").remove(0);
    block(&mut fleet, &canary);
    [&mut fleet, &mut healthy].into_iter().for_each(|fleet| pass(fleet, 10));
    assert_eq!((having(&fleet, "2").len(), state(&fleet)), (1, RolloutState::Stopped));
    assert_eq!(having(&healthy, "2").len(), 2);
}

#[test]
fn silence_is_neither_failure_nor_success() {
    let mut fleet = fleet_of(2);
    let silence = |fleet: &mut Fleet, cluster: &str| {
        let cluster = fleet.state.cluster(cluster).expect("declared").id;
        fleet.command(Command::MarkSilent { cluster });
    };
    silence(&mut fleet, "c1");
    start(&mut fleet, "2", cohorts("100%"));
    silence(&mut fleet, "c0");
    pass(&mut fleet, 3600);
    fleet.observe("t0", ObservedPhase::Running);
    pass(&mut fleet, 590);
    assert_eq!(counts(&fleet), Counts { waiting: 1, changing: 1, ..Counts::default() });
    fleet.observe("t1", ObservedPhase::Running);
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "2"), ["t0", "t1"]);
}

#[test]
fn a_pause_also_holds_back_changes_that_were_decided_before() {
    let mut fleet = fleet_of(2);
    fleet.must(start_request(&fleet, "2", cohorts("100%")));
    let in_flight = fleet.working.advance(&fleet.state, &fleet.contacts, fleet.time);
    assert_eq!(in_flight.len(), 1);
    fleet.must(control(RolloutControl::Pause));
    fleet.entry(in_flight, true);
    pass(&mut fleet, 60);
    assert!(having(&fleet, "2").is_empty());
    fleet.must(control(RolloutControl::Resume));
    pass(&mut fleet, 1);
    assert_eq!(having(&fleet, "2").len(), 2);
}

#[test]
fn an_aborted_rollout_keeps_its_changes_and_cannot_be_resumed() {
    let mut fleet = fleet_of(2);
    start(&mut fleet, "2", cohorts("50%,100%"));
    fleet.must(control(RolloutControl::Abort));
    all_ready(&mut fleet, "2");
    assert_eq!(having(&fleet, "2").len(), 1);
    assert!(fleet.refused(control(RolloutControl::Resume)).to_string().contains("has ended"));
}

#[test]
fn a_rollout_in_progress_keeps_other_rollouts_and_the_deletion_of_versions_out() {
    let mut fleet = fleet_of(1);
    start(&mut fleet, "2", cohorts("100%"));
    let delete = Ask::DeleteClass { name: name("shop"), version: "1".to_owned() };
    for ask in [start_request(&fleet, "3", cohorts("100%")), delete] {
        assert!(fleet.refused(ask).to_string().contains("roadstead rollout abort shop"));
    }
    block(&mut fleet, "t0");
    start(&mut fleet, "3", cohorts("100%"));
    assert_eq!(having(&fleet, "3"), ["t0"], "a corrected version replaces a roll-out that has stopped");
}

#[test]
fn a_new_leader_continues_from_a_snapshot() {
    let mut fleet = fleet_of(4);
    start(&mut fleet, "2", cohorts("50%,100%"));
    fleet.state = copy_of(&fleet.state);
    fleet.working = roadstead_core::decide::WorkingCopy::new(&fleet.state);
    all_ready(&mut fleet, "2");
    all_ready(&mut fleet, "2");
    assert_eq!((counts(&fleet).ready, state(&fleet)), (4, RolloutState::Done));
}

#[test]
fn a_restored_rollout_waits_for_an_operator() {
    let mut fleet = fleet_of(2);
    fleet.must(start_request(&fleet, "2", cohorts("100%")));
    assert!(matches!(fleet.command(Command::Incarnate { incarnation: Incarnation(1) }), Outcome::Done(_)));
    fleet.must(Ask::WaiveFence { cluster: None });
    pass(&mut fleet, 60);
    assert_eq!((having(&fleet, "2").len(), state(&fleet)), (0, RolloutState::Restored));
}

#[test]
fn rollouts_need_their_feature_level() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    assert!(fleet.refused(start_request(&fleet, "1", cohorts("100%"))).to_string().contains("upgrade all replicas"));
}

#[test]
fn a_mistyped_canary_cohort_is_refused() {
    for mistyped in ["owner:acne,100%", "label:tier=canary,100%"] {
        let refused = select(&fleet_of(2).state, &name("shop"), "2", cohorts(mistyped), |_| None).expect_err("a refusal");
        assert!(refused.to_string().contains("selects no tenant of class shop"), "{refused}");
    }
}

#[test]
fn shares_must_grow() {
    let refused = select(&fleet_of(0).state, &name("shop"), "2", cohorts("25%,5%"), |_| None).expect_err("a refusal");
    assert!(matches!(refused, Rejection::Invalid { field, .. } if field == "options.cohorts[1]"));
}

#[test]
fn cohorts_and_limits_are_read_as_they_are_written() {
    for text in ["5%", "0.25%", "12.5%", "100%", "owner:acme", "label:example.com/tier=a=b", "label:empty="] {
        assert_eq!(text.parse::<Cohort>().expect(text).to_string(), text);
    }
    for text in ["5", "101%", "100.01%", "0.001%", "-5%", "+5%", ".5%", "5.%", "%", "999%", "owner:", "label:tier", "label:=a", "zone:a"] {
        assert!(text.parse::<Cohort>().is_err(), "{text}");
    }
    assert_eq!(["0%", "3"].map(|text| text.parse::<FailureLimit>().expect(text).to_string()), ["0%", "3"]);
}
