//! Tests of restores. After a restore, no tenant is placed, changed or removed until every cluster has reported.

use crate::common::*;
use roadstead_core::decide::Contacts;
use roadstead_core::model::{
    Ask, ClusterSpec, ClusterState, Command, Done, Epoch, FeatureLevel, Incarnation, Millis, ObservedPhase, ObservedTenant, Outcome, Phase,
    Rejection, Report, Role,
};
use roadstead_core::rules::intent::for_cluster;

#[test]
fn after_a_restore_no_tenant_is_placed_or_deleted_until_every_cluster_has_reported() {
    let mut fleet = Fleet::with_clusters(2, 5, 1000);
    fleet.place("a");
    let epoch = fleet.tenant("a").phase.binding().expect("bound").epoch;
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    assert!(matches!(fleet.refused(place(spec("b"))), Rejection::Fenced { waiting: 2 }));
    let release = Ask::ReleaseTenant { name: name("a"), purge: true, expected: None };
    assert!(matches!(fleet.refused(release.clone()), Rejection::Fenced { .. }));
    assert!(matches!(fleet.command(Command::Expire { limit: 1 }), Outcome::Rejected(Rejection::Fenced { .. })));
    // A report that was sent before the restore does not count.
    fleet.must(Ask::Report(Box::new(Report { complete: Some(Incarnation(0)), ..report("c0", None, Vec::new()) })));
    assert!(matches!(fleet.refused(release.clone()), Rejection::Fenced { waiting: 2 }));
    fleet.must(Ask::Report(Box::new(Report { complete: Some(Incarnation(1)), ..report("c0", None, Vec::new()) })));
    assert!(matches!(fleet.refused(release), Rejection::Fenced { waiting: 1 }));
    fleet.must(Ask::WaiveFence { cluster: Some(name("c1")) });
    fleet.place("b");
    assert!(fleet.tenant("b").phase.binding().expect("bound").epoch > epoch);
    assert!(fleet.tenant("b").id > fleet.tenant("a").id);
    fleet.check();
}

#[test]
fn a_waived_cluster_takes_no_tenant_until_its_agent_reports() {
    let mut fleet = Fleet::at_newest_level();
    let complete = |cluster| Ask::Report(Box::new(Report { complete: Some(Incarnation(1)), ..report(cluster, None, Vec::new()) }));
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    fleet.contacts = Contacts { term_began: fleet.time, ..Contacts::default() };
    fleet.time = fleet.time.after(Millis(1));
    fleet.settle();
    fleet.must(complete("c0"));
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: true });
    fleet.must(Ask::WaiveFence { cluster: Some(name("c1")) });
    assert!(matches!(fleet.place("a"), Done::Pending { .. }));
    fleet.must(complete("c1"));
    fleet.settle();
    assert!(fleet.tenant("a").phase.binding().is_some());
    assert!(fleet.state.clusters().all(|cluster| !cluster.silent));
    fleet.check();
}

#[test]
fn a_delayed_waiver_does_not_end_the_wait_after_a_later_restore() {
    let mut fleet = Fleet::at_newest_level();
    let waiver = |incarnation| Ask::WaiveFenceIn { cluster: None, incarnation: Incarnation(incarnation) };
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    fleet.must(waiver(1));
    fleet.command(Command::Incarnate { incarnation: Incarnation(2) });
    assert!(matches!(fleet.refused(waiver(1)), Rejection::Invalid { .. }));
    assert!(matches!(fleet.refused(place(spec("a"))), Rejection::Fenced { .. }));
    fleet.must(waiver(2));
    fleet.place("a");
}

#[test]
fn agents_remove_nothing_until_every_cluster_has_reported_after_a_restore() {
    let mut fleet = Fleet::at_newest_level();
    fleet.place("a");
    let cluster = fleet.tenant("a").phase.binding().expect("placed").cluster;
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    let roles = |fleet: &Fleet| for_cluster(&fleet.state, cluster).tenants.iter().map(|tenant| tenant.role).collect::<Vec<_>>();
    assert_eq!(roles(&fleet), [Role::Absent]);
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    assert_eq!(roles(&fleet), [Role::Stopped]);
    let generation = fleet.state.generation(cluster);
    fleet.must(Ask::WaiveFence { cluster: None });
    assert_eq!(roles(&fleet), [Role::Absent]);
    assert!(fleet.state.generation(cluster) > generation, "the agent gets a new intent");
}

#[test]
fn a_tenant_undeleted_after_the_backup_gets_an_epoch_that_its_agent_accepts() {
    let mut fleet = Fleet::at_newest_level();
    fleet.place("a");
    let (id, before) = (fleet.tenant("a").id, fleet.tenant("a").phase.binding().expect("placed"));
    let cluster = fleet.state.cluster_by_id(before.cluster).expect("declared").spec.name.to_string();
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    // The tenant was undeleted after the backup was taken.
    let later = Epoch { incarnation: Incarnation(0), index: before.epoch.index + 1000 };
    let seen = |observed| Ask::Report(Box::new(report(&cluster, None, vec![ObservedTenant { id, epoch: later, phase: observed }])));
    fleet.must(Ask::WaiveFence { cluster: None });
    fleet.must(seen(ObservedPhase::Absent));
    assert_eq!(fleet.tenant("a").phase.binding(), Some(before));
    fleet.must(seen(ObservedPhase::Running));
    let binding = fleet.tenant("a").phase.binding().expect("bound");
    assert_eq!((binding.cluster, binding.shard), (before.cluster, before.shard));
    assert!(binding.epoch > later, "its agent ignores older epochs");
    fleet.must(seen(ObservedPhase::Running));
    assert_eq!(fleet.tenant("a").phase.binding(), Some(binding), "the same report changes nothing");
    fleet.check();
}

#[test]
fn a_waiting_tenant_that_runs_in_a_cluster_is_bound_there_even_over_its_limits() {
    let mut fleet = Fleet::new();
    assert!(matches!(fleet.place("a"), Done::Pending { .. }));
    fleet.add_cluster(cluster("roomy", 5), 1000);
    fleet.add_cluster(cluster("small", 5), 1);
    let (a, small) = (fleet.tenant("a").id, fleet.state.cluster("small").expect("declared").id);
    let before = Epoch { incarnation: Incarnation(0), index: 1 };
    let seen = |observed| Ask::Report(Box::new(report("small", None, vec![ObservedTenant { id: a, epoch: before, phase: observed }])));
    fleet.must(seen(ObservedPhase::Absent));
    assert!(matches!(fleet.tenant("a").phase, Phase::Pending { .. }));
    fleet.must(seen(ObservedPhase::Running));
    let binding = fleet.tenant("a").phase.binding().expect("bound");
    assert_eq!(binding.cluster, small);
    assert!(binding.epoch > before, "older intents are outdated");
    assert_eq!(fleet.state.cluster_state(small), Some(ClusterState::Overfull));
    fleet.settle();
    assert_eq!(fleet.tenant("a").phase.binding().expect("bound").cluster, small);
    fleet.check();
}

#[test]
fn a_waiting_tenant_is_adopted_only_while_clusters_have_to_report_after_a_restore() {
    let mut fleet = Fleet::new();
    fleet.command(Command::RaiseLevel { level: FeatureLevel::ADOPT_ONLY_AFTER_RESTORE });
    ["a", "b"].into_iter().for_each(|tenant| assert!(matches!(fleet.place(tenant), Done::Pending { .. })));
    ["c0", "c1"].into_iter().for_each(|cluster| fleet.add_cluster(self::cluster(cluster, 5), 1));
    let epoch = Epoch { incarnation: Incarnation(0), index: 1 };
    let seen = |fleet: &Fleet, tenant: &str, cluster: &str, complete: Option<u16>| {
        let tenants = vec![ObservedTenant { id: fleet.tenant(tenant).id, epoch, phase: ObservedPhase::Running }];
        Ask::Report(Box::new(Report { complete: complete.map(Incarnation), ..report(cluster, None, tenants) }))
    };
    let entries = fleet.log.len();
    fleet.must(seen(&fleet, "a", "c0", None));
    assert!(matches!(fleet.tenant("a").phase, Phase::Pending { .. }), "a cluster cannot take a tenant by reporting it");
    assert_eq!(fleet.log.len(), entries);
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    fleet.must(Ask::WaiveFence { cluster: Some(name("c1")) });
    fleet.must(seen(&fleet, "a", "c0", Some(1)));
    let binding = fleet.tenant("a").phase.binding().expect("bound");
    assert_eq!(fleet.state.cluster_by_id(binding.cluster).expect("declared").spec.name, name("c0"));
    fleet.must(seen(&fleet, "b", "c1", None));
    assert!(matches!(fleet.tenant("b").phase, Phase::Pending { .. }), "all clusters have reported");
    fleet.check();
}

#[test]
fn a_restore_keeps_clusters_that_are_newer_than_the_backup_and_waits_for_them() {
    let backup = Fleet::with_clusters(1, 5, 1000).state;
    let mut now = Fleet::with_clusters(1, 5, 1000);
    now.must(Ask::PutPool { spec: pool("away"), expected: None });
    now.add_cluster(ClusterSpec { pool: name("away"), ..cluster("new", 5) }, 1000);
    let mut restored = Fleet { state: backup, ..now.clone() };
    restored.state.continue_log_after(now.state.revision().index);
    restored.state.add_clusters_created_since(&now.state);
    restored.command(Command::Incarnate { incarnation: Incarnation(1) });
    assert_eq!(restored.state.clusters().map(|cluster| cluster.spec.name.to_string()).collect::<Vec<_>>(), ["c0", "new"]);
    assert!(restored.state.pool("away").is_some());
    assert!(matches!(restored.refused(place(spec("b"))), Rejection::Fenced { waiting: 2 }));
    restored.check();
}

#[test]
fn a_restore_keeps_the_uid_of_a_cluster_that_was_built_again() {
    let mut now = Fleet::at_newest_level();
    let mut backup = now.state.clone();
    now.must(Ask::DeleteCluster { name: name("c0"), forget: false });
    now.must(Ask::PutCluster { spec: Box::new(ClusterSpec { uid: "again".to_owned(), ..cluster("c0", 5) }), expected: None });
    backup.add_clusters_created_since(&now.state);
    assert_eq!(backup.clusters().map(|cluster| cluster.spec.uid.as_str()).collect::<Vec<_>>(), ["again", "uid-c1"]);
}
