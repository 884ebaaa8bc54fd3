//! After a restore, a tenant runs exactly once, in the cluster that has its latest data.

use roadstead_core::model::ObservedPhase::{HandedOver, Receiving, Running, Stopped};
use roadstead_core::model::intent::ClusterIntent;
use roadstead_core::model::migration::{Control, Moving, Side, Stage};
use roadstead_core::model::{
    Ask, Command, Epoch, Incarnation, Millis, Observation, ObservedFacts, ObservedPhase, ObservedTenant, Phase, Report, Role, Timestamp,
    TroubleKind, UNFINISHED_COPY, VolumeUid,
};
use roadstead_core::reconcile::{
    Action, ClusterSeen, Condition, Limits, Memory, NamespaceSeen, ORPHAN_IN_TARGET, TenantSeen, VolumeSeen, observed_phase, reconcile,
    recorded_by_claim,
};
use roadstead_core::rules::intent::for_cluster;

use super::moving_fleet::*;
use crate::common::*;

/// What the clusters `c0`, `c1` and `c2` report about the tenant.
type Reports = [Option<(Epoch, ObservedPhase)>; 3];

const CLUSTERS: [&str; 3] = ["c0", "c1", "c2"];

/// An epoch that was given after the backup.
fn later(number: u64) -> Epoch {
    Epoch { incarnation: Incarnation(0), index: 1000 + number }
}

/// A backup with three clusters, in which the tenant runs in `c0` or moves from there to `c1`.
fn backup(stage: Option<Stage>) -> Fleet {
    let mut fleet = fleet_with_movers();
    fleet.add_cluster(cluster("c2", 10), 1000);
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    fleet.observe("a", Running);
    fleet.report_facts("a", &[("data", 7)], None);
    if let Some(stage) = stage {
        fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c1")), options: OPTIONS });
        advance_to(&mut fleet, stage);
    }
    fleet
}

fn restored(backup: &Fleet) -> Fleet {
    let mut fleet = backup.clone();
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    fleet
}

/// The fleets after a restore, one for each order of the reports.
fn in_every_order(backup: &Fleet, reports: Reports) -> [Fleet; 6] {
    [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]].map(|order| {
        let mut fleet = restored(backup);
        order.into_iter().for_each(|number| report_after_restore(&mut fleet, CLUSTERS[number], reports[number]));
        fleet.settle();
        fleet.check();
        fleet
    })
}

/// The clusters whose agents would run the tenant: their role is `Run`, and their namespace has neither a newer epoch nor other volumes.
fn running_in(fleet: &Fleet, reports: Reports) -> Vec<&'static str> {
    let runs = |(cluster, seen): &(&str, Option<(Epoch, ObservedPhase)>)| {
        let intent = for_cluster(&fleet.state, fleet.state.cluster(cluster).expect("declared").id);
        intent.tenants.iter().any(|wanted| {
            let is_renewed = wanted.epoch.incarnation == Incarnation(1) && wanted.volumes.iter().all(|volume| volume.uid.is_none());
            wanted.role == Role::Run && (is_renewed || *seen == Some((wanted.epoch, Running)))
        })
    };
    CLUSTERS.into_iter().zip(reports).filter(runs).map(|(cluster, _)| cluster).collect()
}

#[track_caller]
fn assert_runs_in(backup: &Fleet, reports: Reports, cluster: &str) {
    for fleet in in_every_order(backup, reports) {
        assert_eq!(running_in(&fleet, reports), [cluster], "{:?}", fleet.tenant("a").phase);
    }
}

const STAGES: [Option<Stage>; 7] = [
    None,
    Some(Stage::Reserve),
    Some(Stage::PreCopy),
    Some(Stage::Quiesce),
    Some(Stage::FinalCopy),
    Some(Stage::Activate),
    Some(Stage::Soak),
];

#[test]
fn a_tenant_that_has_moved_to_a_third_cluster_runs_only_there() {
    for stage in STAGES {
        assert_runs_in(&backup(stage), [Some((later(2), HandedOver)), None, Some((later(1), Running))], "c2");
        assert_runs_in(&backup(stage), [None, Some((later(2), HandedOver)), Some((later(1), Running))], "c2");
    }
}

#[test]
fn a_tenant_that_has_come_back_runs_with_its_new_volumes() {
    for stage in STAGES {
        assert_runs_in(&backup(stage), [Some((later(1), Running)), None, Some((later(2), HandedOver))], "c0");
    }
}

#[test]
fn a_volume_that_is_lost_after_its_cluster_has_reported_is_not_created_again() {
    for stage in STAGES {
        let mut fleet = restored(&backup(stage));
        let (id, epoch, volumes) = (fleet.tenant("a").id, later(1), vec![(name("data"), VolumeUid(8))]);
        let report = Report { complete: Some(Incarnation(1)), ..report("c0", None, vec![ObservedTenant { id, epoch, phase: Running }]) };
        fleet.must(Ask::Observe(Box::new(Observation {
            report,
            tenants: vec![ObservedFacts { id, epoch, volumes, trouble: None }],
            info: None,
        })));
        fleet.state = copy_of(&fleet.state);
        report_after_restore(&mut fleet, "c1", None);
        report_after_restore(&mut fleet, "c2", None);
        let intent = for_cluster(&fleet.state, fleet.state.cluster("c0").expect("declared").id);
        assert_eq!(intent.tenants[0].volumes[0].uid, Some(VolumeUid(8)), "{stage:?}");
    }
}

#[test]
fn a_tenant_that_was_handed_over_and_has_not_started_runs_where_it_ran_last() {
    for stage in STAGES {
        assert_runs_in(&backup(stage), [Some((later(2), HandedOver)), Some((later(1), Receiving)), None], "c0");
        assert_runs_in(&backup(stage), [Some((later(1), HandedOver)), Some((later(2), Receiving)), Some((later(3), HandedOver))], "c2");
    }
}

#[test]
fn a_handed_over_tenant_stays_stopped_while_a_report_is_missing_or_was_waived() {
    let reports = [Some((later(2), HandedOver)), None, Some((later(1), Receiving))];
    let mut fleet = restored(&backup(None));
    report_after_restore(&mut fleet, "c0", reports[0]);
    assert!(running_in(&fleet, reports).is_empty());
    fleet.must(Ask::WaiveFence { cluster: Some(name("c1")) });
    report_after_restore(&mut fleet, "c2", reports[2]);
    assert!(running_in(&fleet, reports).is_empty(), "the tenant may run in c1");
    fleet.check();
}

#[test]
fn a_tenant_that_was_handed_over_to_an_unknown_cluster_does_not_start_again() {
    let reports = [Some((later(2), HandedOver)), None, None];
    assert!(in_every_order(&backup(None), reports).iter().all(|fleet| running_in(fleet, reports).is_empty()));
}

#[test]
fn a_switch_stands_although_the_target_has_not_started_the_tenant_yet() {
    let backup = backup(Some(Stage::PreCopy));
    let target = moving(&backup).target;
    for fleet in in_every_order(&backup, [Some((later(2), HandedOver)), Some((target.epoch, Stopped)), Some((later(1), Receiving))]) {
        assert_eq!((moving(&fleet).serving().cluster, roles(&fleet)), (target.cluster, (Role::Stopped, Role::Run)));
    }
}

#[test]
fn a_tenant_that_waits_in_the_backup_and_was_handed_over_since_runs_with_its_volumes() {
    let mut backup = fleet_with_movers();
    backup.add_cluster(cluster("c2", 10), 1000);
    for cluster in CLUSTERS {
        backup.must(Ask::CordonCluster { name: name(cluster), cordoned: true });
    }
    backup.place("a");
    assert_runs_in(&backup, [Some((later(1), Receiving)), None, Some((later(2), HandedOver))], "c2");
}

#[test]
fn a_cluster_that_has_lost_a_volume_records_that_the_tenant_has_left() {
    let wanted = intent(&backup(Some(Stage::Activate)), Side::Source);
    let intent = ClusterIntent { tenants: vec![wanted.clone()], ..ClusterIntent::default() };
    for (handed_over, expected) in [(None, vec![Action::Claim]), (Some(wanted.epoch), Vec::new())] {
        let seen = TenantSeen { namespace: NamespaceSeen::Ours(wanted.epoch), stopped: true, handed_over, ..TenantSeen::default() };
        let seen = ClusterSeen { tenants: [(wanted.id, seen)].into(), ..ClusterSeen::default() };
        let step = reconcile(&intent, &seen, &Limits::default(), &mut Memory::default(), Timestamp(0)).steps.remove(0).1;
        assert_eq!((step.actions, step.condition), (expected, Condition::VolumeLost(name("data"))));
    }
}

#[test]
fn the_old_volumes_of_an_aborted_return_are_not_taken_for_the_latest_data() {
    let mut fleet = backup(Some(Stage::Soak));
    assert_runs_in(&fleet, [Some((later(1), HandedOver)), Some((moving(&fleet).target.epoch, Running)), None], "c1");
    fleet.must(control(Control::Back));
    fleet.must(control(Control::Abort));
    assert!(recorded_by_claim(&intent(&fleet, Side::Source), (true, None)).0, "the return may have overwritten a part of the volumes");
}

#[test]
fn a_tenant_without_recorded_volumes_is_not_created_again_before_all_clusters_have_reported() {
    let mut fleet = fleet_with_movers();
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    let (mut fleet, source) = (restored(&fleet), fleet.state.cluster("c0").expect("declared").id);
    for cluster in ["c0", "c1"] {
        assert!(for_cluster(&fleet.state, source).tenants.is_empty(), "the tenant may have moved away");
        report_after_restore(&mut fleet, cluster, None);
    }
    assert_eq!(for_cluster(&fleet.state, source).tenants[0].role, Role::Run);
}

#[test]
fn after_a_restore_from_before_the_move_the_tenant_stays_where_it_went() {
    for source_first in [true, false] {
        let mut fleet = fleet_with_movers();
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
        let mut restored = fleet.clone();
        fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c1")), options: OPTIONS });
        advance_to(&mut fleet, Stage::Soak);
        let (source, target) = (moving(&fleet).source, moving(&fleet).target);
        restored.command(Command::Incarnate { incarnation: Incarnation(1) });
        let mut reports = [("c0", (source.epoch, HandedOver)), ("c1", (target.epoch, Running))];
        if !source_first {
            reports.reverse();
        }
        for (cluster, seen) in reports {
            report_after_restore(&mut restored, cluster, Some(seen));
        }
        restored.settle();
        assert_eq!(restored.tenant("a").phase.binding().expect("bound").cluster, target.cluster);
        assert_eq!(for_cluster(&restored.state, source.cluster).tenants[0].role, Role::Stopped);
        restored.check();
    }
}

/// The fleet after a restore, when the tenant has moved from `c0` to `c1` since the backup.
fn moved_since() -> Fleet {
    let [fleet, ..] = in_every_order(&backup(None), [Some((later(2), HandedOver)), Some((later(1), Running)), None]);
    fleet
}

fn report_trouble(fleet: &mut Fleet, kind: TroubleKind, why: &str) {
    let seen = ObservedFacts {
        id: fleet.tenant("a").id,
        epoch: moving(fleet).target.epoch,
        volumes: Vec::new(),
        trouble: Some((kind, why.to_owned())),
    };
    fleet.must(Ask::Observe(Box::new(Observation { report: report("c1", None, Vec::new()), tenants: vec![seen], info: None })));
}

#[test]
fn a_tenant_that_fails_after_a_restore_returns_whether_or_not_the_backup_has_its_move() {
    let backup = backup(Some(Stage::Soak));
    let (source, target) = (moving(&backup).source, moving(&backup).target);
    let [soaking, ..] = in_every_order(&backup, [Some((source.epoch, HandedOver)), Some((target.epoch, Running)), None]);
    for mut fleet in [moved_since(), soaking] {
        fleet.time = fleet.time.max(backup.time);
        report_trouble(&mut fleet, TroubleKind::Blocked, "not ready within 30s: a pod is not ready");
        assert_eq!(stage_after(&mut fleet, 1), Stage::Quiesce);
        assert_eq!(moving(&fleet).target.cluster, source.cluster);
    }
}

#[test]
fn a_tenant_with_a_version_from_after_the_backup_does_not_return_to_the_older_version() {
    let mut fleet = moved_since();
    report_trouble(&mut fleet, TroubleKind::Blocked, "it got shop@2 after the restored backup, which has shop@1: it stays stopped");
    assert_eq!(stage_after(&mut fleet, 3600), Stage::Soak);
}

#[test]
fn the_age_of_a_backup_does_not_count_as_a_tenants_time_to_start() {
    let mut backup = backup(Some(Stage::Activate));
    backup.time = backup.time.after(Millis::from_secs(3600));
    let Moving { source, target, .. } = moving(&backup);
    for mut fleet in in_every_order(&backup, [Some((source.epoch, HandedOver)), Some((target.epoch, Stopped)), None]) {
        assert_eq!((stage_after(&mut fleet, 1), stage_after(&mut fleet, 3600)), (Stage::Activate, Stage::Quiesce));
    }
}

#[test]
fn a_tenant_that_may_serve_after_a_restore_is_not_stopped_for_a_return() {
    let mut fleet = moved_since();
    report_trouble(&mut fleet, TroubleKind::Blocked, "Job/migrate has failed");
    assert_eq!(stage_after(&mut fleet, 3600), Stage::Soak);
}

#[test]
fn no_automatic_return_overwrites_the_source_of_a_stop_that_was_confirmed_since_the_backup() {
    for mut fleet in in_every_order(&backup(None), [Some((later(1), HandedOver)), Some((later(1), Running)), None]) {
        report_trouble(&mut fleet, TroubleKind::Blocked, "not ready within 30s: a pod is not ready");
        assert_eq!(stage_after(&mut fleet, 48 * 3600), Stage::Activate);
    }
}

#[test]
fn old_volumes_stay_an_orphan_if_the_tenant_may_have_started_without_their_data() {
    for fleet in in_every_order(&backup(None), [Some((later(1), HandedOver)), Some((later(2), Running)), None]) {
        assert!(matches!(fleet.tenant("a").phase, Phase::Bound { .. }));
    }
}

#[test]
fn a_return_since_the_backup_stays_a_return() {
    for fleet in in_every_order(&backup(None), [Some((later(1), Running)), Some((later(2), HandedOver)), None]) {
        assert!(moving(&fleet).is_return && moving(&fleet).stage == Stage::Soak);
    }
}

#[test]
fn after_a_restore_from_during_the_copy_a_finished_switch_stands() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::PreCopy);
    let mut restored = fleet.clone();
    advance_to(&mut fleet, Stage::Soak);
    let (source, target) = (moving(&fleet).source, moving(&fleet).target);
    restored.command(Command::Incarnate { incarnation: Incarnation(1) });
    report_after_restore(&mut restored, "c0", Some((source.epoch, HandedOver)));
    assert_ne!(moving(&restored).source.epoch.incarnation, Incarnation(1), "the source gets no epoch in which it would run");
    report_after_restore(&mut restored, "c1", Some((target.epoch, Running)));
    restored.settle();
    assert_eq!(moving(&restored).serving().cluster, target.cluster);
    assert_eq!(roles(&restored), (Role::Stopped, Role::Run));
    restored.check();
}

#[test]
fn after_a_restore_from_during_the_copy_the_target_reports_a_tenant_that_runs_there() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::PreCopy);
    let (wanted, blocked) = (intent(&fleet, Side::Target), Condition::Blocked(String::new()));
    for (stopped, expected) in [(false, Running), (true, Stopped)] {
        let activated = TenantSeen { namespace: NamespaceSeen::Ours(wanted.epoch), stopped, ..TenantSeen::default() };
        assert_eq!(observed_phase(&wanted, &activated, &blocked), Some(expected));
    }
}

#[test]
fn after_a_restore_from_before_the_last_copy_the_migration_goes_on() {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, Stage::Quiesce);
    let mut restored = fleet.clone();
    advance_to(&mut fleet, Stage::FinalCopy);
    restored.command(Command::Incarnate { incarnation: Incarnation(1) });
    report_after_restore(&mut restored, "c0", Some((moving(&fleet).source.epoch, HandedOver)));
    report_after_restore(&mut restored, "c1", Some((moving(&fleet).target.epoch, Receiving)));
    restored.settle();
    assert_eq!(moving(&restored).stage, Stage::FinalCopy);
}

#[test]
fn after_a_restore_an_aborted_copy_of_which_nothing_is_left_does_not_count_as_switched() {
    for is_aborting in [false, true] {
        let mut fleet = moving_fleet(OPTIONS);
        advance_to(&mut fleet, Stage::PreCopy);
        if is_aborting {
            fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Abort });
        }
        fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
        let (source, target) = (moving(&fleet).source, moving(&fleet).target);
        let nothing = TenantSeen { stopped: true, ..TenantSeen::default() };
        for condition in [Condition::Stopped, Condition::VolumeLost(name("data"))] {
            let observed = observed_phase(&intent(&fleet, Side::Target), &nothing, &condition);
            report_after_restore(&mut fleet, "c1", observed.map(|observed| (target.epoch, observed)));
        }
        report_after_restore(&mut fleet, "c0", Some((source.epoch, Running)));
        fleet.settle();
        assert_eq!(moving(&fleet).serving().cluster, source.cluster);
        fleet.check();
    }
}

#[test]
fn a_waiver_ends_a_copy_to_its_cluster_and_leaves_the_volumes_there_alone() {
    for stage in [Stage::Reserve, Stage::PreCopy, Stage::Quiesce, Stage::FinalCopy] {
        let backup = backup(Some(stage));
        let (source, target) = (moving(&backup).source, moving(&backup).target);
        let mut fleet = restored(&backup);
        report_after_restore(&mut fleet, "c0", Some((later(1), HandedOver)));
        fleet.must(Ask::WaiveFence { cluster: None });
        report_after_restore(&mut fleet, "c1", Some((target.epoch, Running)));
        fleet.settle();
        assert!(fleet.state.migration_of(fleet.tenant("a").id).is_none(), "an abort would delete the volumes in the target");
        assert!(for_cluster(&fleet.state, target.cluster).tenants.is_empty());
        assert_eq!(fleet.tenant("a").phase.binding(), Some(source), "with a new epoch, the source would run its outdated data");
        fleet.check();
    }
}

#[test]
fn after_a_waiver_a_source_whose_target_never_started_keeps_the_only_complete_copy() {
    let reports = [Some((later(2), HandedOver)), Some((later(1), Receiving)), None];
    let mut fleet = restored(&backup(Some(Stage::Soak)));
    report_after_restore(&mut fleet, "c1", reports[1]);
    fleet.must(Ask::WaiveFence { cluster: None });
    report_after_restore(&mut fleet, "c0", reports[0]);
    assert!(super::restore_fleet::wanted_in(&fleet, "c0").is_none(), "agents leave an orphan alone");

    fleet.command(Command::Incarnate { incarnation: Incarnation(2) });
    CLUSTERS.into_iter().zip(reports).for_each(|(cluster, seen)| report_after_restore(&mut fleet, cluster, seen));
    assert_eq!(super::plan_fleet::home_of(&fleet, "a"), "c0");
}

#[test]
fn after_a_waiver_of_the_source_a_tenant_that_has_returned_there_shows_its_trouble_and_cannot_be_sent_back() {
    let mut fleet = restored(&backup(Some(Stage::Soak)));
    report_after_restore(&mut fleet, "c1", Some((later(2), HandedOver)));
    fleet.must(Ask::WaiveFence { cluster: None });
    assert!(matches!(fleet.tenant("a").phase, Phase::Bound { running: false, .. }), "its cluster has handed it over");
    fleet.refused(control(Control::Back));
    let (id, trouble) = (fleet.tenant("a").id, Some((TroubleKind::Blocked, "its namespace has a newer epoch".to_owned())));
    let seen = ObservedFacts { id, epoch: later(2), volumes: Vec::new(), trouble };
    fleet.must(Ask::Observe(Box::new(Observation { report: report("c1", None, Vec::new()), tenants: vec![seen], info: None })));
    assert!(fleet.state.facts_of(id).is_some_and(|facts| facts.trouble.is_some()));
    fleet.check();
}

#[test]
fn a_tenant_that_was_undeleted_is_not_stuck_in_a_purge_that_began_while_its_cluster_was_waived() {
    let mut backup = backup(None);
    backup.release("a");
    backup.observe("a", Stopped);
    let mut fleet = restored(&backup);
    fleet.must(Ask::WaiveFence { cluster: None });
    fleet.time = fleet.time.after(Millis::from_secs(365 * 86_400));
    fleet.settle();
    assert!(fleet.tenant("a").phase.is_purged());
    report_after_restore(&mut fleet, "c0", Some((later(1), Running)));
    assert_eq!(super::restore_fleet::wanted_in(&fleet, "c0").map(|wanted| wanted.role), Some(Role::Run));
    fleet.check();
}

#[test]
fn a_move_neither_overwrites_nor_deletes_an_orphan_in_its_target() {
    let mut fleet = backup(Some(Stage::Reserve));
    let volumes = [(name("data"), VolumeSeen::Present { uid: VolumeUid(9), bytes: 10 })].into();
    let orphan = TenantSeen { namespace: NamespaceSeen::Ours(Epoch::default()), stopped: true, volumes, ..TenantSeen::default() };
    let incomplete = TenantSeen { receiving: true, ..orphan.clone() };
    let step = |fleet: &Fleet, seen| super::restore_fleet::step_of(&intent(fleet, Side::Target), seen);
    assert_eq!(
        (step(&fleet, &orphan).actions, step(&fleet, &orphan).condition),
        (Vec::new(), Condition::Blocked(ORPHAN_IN_TARGET.to_owned()))
    );
    let operated = TenantSeen { volumes: [].into(), has_operator_claims: true, ..orphan.clone() };
    assert_eq!(step(&fleet, &operated).condition, Condition::Blocked(ORPHAN_IN_TARGET.to_owned()));
    assert!(step(&fleet, &incomplete).actions.contains(&Action::Claim));
    fleet.must(control(Control::Abort));
    assert_eq!((step(&fleet, &orphan).actions, step(&fleet, &orphan).condition), (Vec::new(), Condition::Absent));
}

#[test]
fn an_unfinished_copy_is_neither_moved_nor_reported_as_ready_for_the_last_round() {
    let mut fleet = backup(None);
    fleet.report_facts("a", &[], Some((TroubleKind::Blocked, UNFINISHED_COPY)));
    let refused = fleet.refused(Ask::MoveTenant { name: name("a"), to: Some(name("c1")), options: OPTIONS }).to_string();
    assert!(refused.contains("unfinished copy"), "{refused}");

    let volumes = [(name("data"), VolumeSeen::Present { uid: VolumeUid(9), bytes: 10 })].into();
    let seen =
        TenantSeen { namespace: NamespaceSeen::Ours(Epoch::default()), stopped: true, receiving: true, volumes, ..TenantSeen::default() };
    for stage in [Stage::Reserve, Stage::PreCopy, Stage::Quiesce, Stage::FinalCopy] {
        let mut wanted = intent(&backup(Some(stage)), Side::Source);
        wanted.volumes.iter_mut().for_each(|volume| volume.uid = None);
        let step = super::restore_fleet::step_of(&wanted, &seen);
        assert_eq!(observed_phase(&wanted, &seen, &step.condition), None, "{stage:?}");
        assert_eq!((step.actions, step.condition), (Vec::new(), Condition::Blocked(UNFINISHED_COPY.to_owned())), "{stage:?}");
    }
}
