//! After a restore, a tenant runs once although a cluster has lost it without a handover, or the backup lacks its cluster.

use roadstead_core::model::ObservedPhase::{HandedOver, Receiving, Running, Stopped};
use roadstead_core::model::migration::{Control, Stage};
use roadstead_core::model::plan::{PlanControl, Purpose};
use roadstead_core::model::{Ask, Command, Epoch, FeatureLevel, ObservedPhase, ObservedTenant, Rejection, Role, VolumeUid};
use roadstead_core::reconcile::{Action, NamespaceSeen, Part, TenantSeen, VolumeSeen, presence};

use super::moving_fleet::{OPTIONS, advance_to, control, moving};
use super::plan_fleet::{self, act, home_of, id_of};
use super::restore_fleet::*;
use crate::common::*;

/// A cluster, with the epoch and phase that it reports for tenant `a`.
type Seen<'a> = (&'a str, Epoch, ObservedPhase);

/// Tenant `a` runs in `c0` with a recorded volume. The other cluster is `c1`.
fn running(mut fleet: Fleet) -> Fleet {
    fleet.support_moves();
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    fleet.observe("a", Running);
    fleet.report_facts("a", &[("data", 7)], None);
    fleet
}

fn begin_move(fleet: &mut Fleet, to: &str) {
    fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name(to)), options: OPTIONS });
}

/// The source stops the tenant and falls silent, and an operator confirms the stop. Returns what source and target report afterwards.
fn confirm_stop<'a>(fleet: &mut Fleet, source: &'a str, target: &'a str) -> [Seen<'a>; 2] {
    advance_to(fleet, Stage::Quiesce);
    let stopped_in = moving(fleet).source.epoch;
    fleet.command(Command::MarkSilent { cluster: id_of(fleet, source) });
    fleet.must(control(Control::ConfirmStopped));
    [(source, stopped_in, Stopped), (target, moving(fleet).target.epoch, Running)]
}

/// The clusters whose intent is to run the tenant after these complete reports.
fn homes_after(backup: &Fleet, reports: [Seen<'_>; 2]) -> Vec<&'static str> {
    let mut fleet = restore(backup);
    for (cluster, epoch, phase) in reports {
        report_all(&mut fleet, cluster, &[("a", epoch, phase)]);
    }
    fleet.check();
    ["c0", "c1"].into_iter().filter(|cluster| wanted_in(&fleet, cluster).is_some_and(|wanted| wanted.role == Role::Run)).collect()
}

#[track_caller]
fn assert_home_in_any_order(backup: &Fleet, [one, other]: [Seen<'_>; 2], home: &str) {
    assert_eq!([homes_after(backup, [one, other]), homes_after(backup, [other, one])], [[home], [home]]);
}

/// The namespace of a tenant that an operator has stopped.
fn stopped_by_hand(epoch: Epoch) -> TenantSeen {
    let volumes = [(name("data"), VolumeSeen::Present { bytes: 10, uid: VolumeUid(7) })].into();
    TenantSeen { namespace: NamespaceSeen::Ours(epoch), stopped: true, volumes, ..TenantSeen::default() }
}

#[test]
fn no_tenant_is_started_until_every_cluster_has_reported() {
    let backup = running(Fleet::at_newest_level());
    let (mut fleet, seen) = (restore(&backup), stopped_by_hand(epoch_of(&backup, "a")));
    for cluster in ["c0", "c1"] {
        assert_eq!(step_of(&wanted_in(&fleet, "c0").expect("named"), &seen).actions, [], "the tenant may run in c1");
        report_all(&mut fleet, cluster, &[]);
    }
    assert!(step_of(&wanted_in(&fleet, "c0").expect("named"), &seen).actions.contains(&Action::Put(Part::Workloads)));
}

#[test]
fn a_confirmed_stop_stands_whether_the_tenant_runs_in_its_target_or_is_hibernated() {
    let mut fleet = running(Fleet::at_newest_level());
    let before = fleet.clone();
    begin_move(&mut fleet, "c1");
    advance_to(&mut fleet, Stage::PreCopy);
    let during = fleet.clone();
    let [source, (target, epoch, _)] = confirm_stop(&mut fleet, "c0", "c1");
    for backup in [before, during] {
        for phase in [Running, Stopped] {
            assert_home_in_any_order(&backup, [source, (target, epoch, phase)], "c1");
        }
    }
}

#[test]
fn a_confirmed_stop_during_a_return_stands() {
    let mut fleet = running(Fleet::at_newest_level());
    begin_move(&mut fleet, "c1");
    advance_to(&mut fleet, Stage::PreCopy);
    let copying = fleet.clone();
    advance_to(&mut fleet, Stage::Soak);
    let soaking = fleet.clone();
    fleet.must(control(Control::Back));
    let reports = confirm_stop(&mut fleet, "c1", "c0");
    assert_home_in_any_order(&copying, reports, "c0");
    assert_home_in_any_order(&soaking, reports, "c0");
}

#[test]
fn below_its_feature_level_the_first_report_wins_and_above_it_the_running_tenant() {
    let mut fleet = Fleet::with_clusters(2, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel::PLANS });
    let mut backup = running(fleet);
    let mut fleet = backup.clone();
    begin_move(&mut fleet, "c1");
    let reports = confirm_stop(&mut fleet, "c0", "c1");
    assert_eq!(homes_after(&backup, reports), ["c0"]);
    backup.command(Command::RaiseLevel { level: FeatureLevel::COMPARED_REPORTS });
    assert_home_in_any_order(&backup, reports, "c1");
}

#[test]
fn a_failover_stands_whether_the_lost_cluster_reports_or_is_waived() {
    let mut fleet = running(Fleet::at_newest_level());
    let backup = fleet.clone();
    fleet.must(plan_fleet::store(plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c0") })));
    fleet.command(Command::MarkSilent { cluster: id_of(&fleet, "c0") });
    fleet.must(plan_fleet::control("p", PlanControl::FailOver { accepts_loss: true }));
    act(&mut fleet);
    let restarted = epoch_of(&fleet, "a");
    assert_home_in_any_order(&backup, [("c0", epoch_of(&backup, "a"), Stopped), ("c1", restarted, Running)], "c1");
    let mut waived = restore(&backup);
    report_all(&mut waived, "c1", &[("a", restarted, Running)]);
    waived.must(Ask::WaiveFence { cluster: Some(name("c0")) });
    assert_eq!(home_of(&waived, "a"), "c1");
}

#[test]
fn a_report_from_before_the_restore_claims_no_tenant() {
    let mut fleet = running(Fleet::at_newest_level());
    let mut restored = restore(&fleet);
    begin_move(&mut fleet, "c1");
    advance_to(&mut fleet, Stage::Soak);
    let (source, target) = (moving(&fleet).source.epoch, moving(&fleet).target.epoch);
    let late = ObservedTenant { id: fleet.tenant("a").id, epoch: source, phase: Stopped };
    restored.must(Ask::Report(Box::new(report("c0", None, vec![late]))));
    report_all(&mut restored, "c0", &[("a", source, HandedOver)]);
    report_all(&mut restored, "c1", &[("a", target, Stopped)]);
    assert_eq!(home_of(&restored, "a"), "c1");
}

#[test]
fn a_copy_with_pods_is_not_reported_as_the_running_tenant() {
    let epoch = Epoch::default();
    let with_pods = TenantSeen { namespace: NamespaceSeen::Ours(epoch), ..TenantSeen::default() };
    let copies = [TenantSeen { receiving: true, ..with_pods.clone() }, TenantSeen { handed_over: Some(epoch), ..with_pods.clone() }];
    assert_eq!((presence(&with_pods), copies.each_ref().map(presence)), (Running, [Receiving, HandedOver]));
}

/// A backup, and the epoch in which the tenant has moved to the cluster `new` since. The backup lacks that cluster.
fn moved_to_a_newer_cluster() -> (Fleet, Epoch) {
    let mut fleet = running(Fleet::at_newest_level());
    let backup = fleet.clone();
    fleet.add_cluster(cluster("new", 10), 1000);
    fleet.support_moves();
    begin_move(&mut fleet, "new");
    advance_to(&mut fleet, Stage::Soak);
    (backup, epoch_of(&fleet, "a"))
}

#[test]
fn a_cluster_that_is_declared_again_during_the_wait_is_awaited_and_keeps_its_tenants() {
    let (backup, epoch) = moved_to_a_newer_cluster();
    let mut fleet = restore(&backup);
    fleet.add_cluster(cluster("new", 10), 1000);
    ["c0", "c1"].into_iter().for_each(|cluster| report_all(&mut fleet, cluster, &[]));
    assert_eq!(fleet.refused(place(spec("b"))), Rejection::Fenced { waiting: 1 });
    report_all(&mut fleet, "new", &[("a", epoch, Running)]);
    assert_eq!(home_of(&fleet, "a"), "new");
    fleet.check();
}

#[test]
fn a_cluster_that_is_declared_too_late_gets_its_tenants_from_another_restore() {
    let (backup, epoch) = moved_to_a_newer_cluster();
    let mut fleet = restore(&backup);
    report_rest(&mut fleet);
    fleet.add_cluster(cluster("new", 10), 1000);
    report_all(&mut fleet, "new", &[("a", epoch, Running)]);
    assert_eq!((fleet.state.fenced_count(), home_of(&fleet, "a")), (0, "c0".to_owned()), "a new cluster cannot take a tenant");
    let emptied = TenantSeen { stopped: true, ..TenantSeen::default() };
    assert_eq!(step_of(&wanted_in(&fleet, "c0").expect("named"), &emptied).actions, [], "the tenant gets no empty volume");
    let mut fleet = restore(&fleet);
    report_all(&mut fleet, "new", &[("a", epoch, Running)]);
    report_rest(&mut fleet);
    assert_eq!(home_of(&fleet, "a"), "new");
}
