//! Tests of the phases of a tenant: it runs, is deleted, keeps its volumes for the retention time, and may be undeleted.

use crate::common::*;
use roadstead_core::model::{
    Ask, Bytes, Command, Desired, Done, FeatureLevel, ObservedPhase, ObservedTenant, Phase, Rejection, Report, Resources, Role, TenantSpec,
    Timestamp,
};
use roadstead_core::rules::intent::for_cluster;

#[test]
fn a_tenant_runs_is_deleted_and_undeleted() {
    let mut fleet = Fleet::with_clusters(2, 10, 1000);
    assert!(matches!(fleet.place("a"), Done::Placed { .. }));
    fleet.observe("a", ObservedPhase::Running);
    assert!(matches!(fleet.tenant("a").phase, Phase::Bound { running: true, .. }));
    fleet.release("a");
    fleet.observe("a", ObservedPhase::Stopped);
    assert!(matches!(fleet.tenant("a").phase, Phase::Retained { .. }));
    fleet.check();
    fleet.must(Ask::UndeleteTenant { name: name("a") });
    assert!(matches!(fleet.tenant("a").phase, Phase::Bound { running: false, .. }));
    fleet.check();
    let (events, dropped) = fleet.state.events_of(fleet.tenant("a").id);
    assert_eq!((events.len(), dropped), (5, false));
}

#[test]
fn a_tenant_past_its_retention_counts_until_its_agent_has_removed_it() {
    let mut fleet = Fleet::at_newest_level();
    fleet.place("a");
    let cluster = fleet.tenant("a").phase.binding().expect("placed").cluster;
    fleet.release("a");
    fleet.observe("a", ObservedPhase::Stopped);
    let generation = fleet.state.generation(cluster);
    fleet.time = Timestamp(fleet.time.0 + 5000);
    fleet.command(Command::Expire { limit: 10 });
    assert!(matches!(fleet.tenant("a").phase, Phase::Purging { .. }), "its retention has passed");
    assert!(fleet.state.generation(cluster) > generation, "the agent gets a new intent");
    let wanted = for_cluster(&fleet.state, cluster);
    assert_eq!(wanted.tenants.iter().map(|tenant| tenant.role).collect::<Vec<_>>(), [Role::Absent]);
    let refused = fleet.refused(Ask::UndeleteTenant { name: name("a") });
    assert!(refused.to_string().contains("it cannot come back"), "{refused}");
    fleet.observe("a", ObservedPhase::Stopped);
    assert!(fleet.state.tenant("a").is_some());
    fleet.check();
    fleet.observe("a", ObservedPhase::Absent);
    assert!(fleet.state.tenant("a").is_none());
    fleet.check();
}

#[test]
fn a_retained_tenant_is_purged_by_its_agent_or_at_once_if_there_is_no_agent() {
    for has_agent in [true, false] {
        let mut fleet = Fleet::at_newest_level();
        fleet.must(Ask::PutCluster { spec: Box::new(cluster("c9", 5)), expected: None });
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c9"), shard: None });
        let binding = fleet.tenant("a").phase.binding().expect("placed");
        fleet.release("a");
        let seen = ObservedTenant { id: fleet.tenant("a").id, epoch: binding.epoch, phase: ObservedPhase::Stopped };
        fleet.ask(Ask::Report(Box::new(Report { by_agent: has_agent, ..report("c9", None, vec![seen]) })));
        fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
        let left = fleet.state.tenant("a").map(|tenant| tenant.phase);
        assert_eq!(matches!(left, Some(Phase::Purging { .. })), has_agent, "{left:?}");
        fleet.check();
    }
}

#[test]
fn a_purged_tenant_is_dropped_only_when_its_agent_reports_it_as_absent() {
    let mut fleet = Fleet::with_clusters(1, 1, 1000);
    fleet.place("a");
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    fleet.observe("a", ObservedPhase::Stopped);
    assert!(matches!(fleet.tenant("a").phase, Phase::Releasing { purge: true, .. }));
    assert!(matches!(fleet.refused(Ask::UndeleteTenant { name: name("a") }), Rejection::InUse { .. }));
    fleet.observe("a", ObservedPhase::Absent);
    assert!(fleet.state.tenant("a").is_none());
    fleet.check();
}

#[test]
fn a_protected_tenant_is_not_released() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    fleet.must(place(TenantSpec { deletion_protection: true, ..spec("a") }));
    let release = Ask::ReleaseTenant { name: name("a"), purge: false, expected: None };
    assert!(matches!(fleet.refused(release), Rejection::InUse { .. }));
}

#[test]
fn a_retained_tenant_counts_only_its_storage_and_needs_room_to_come_back() {
    let mut fleet = Fleet::with_clusters(1, 1, 1000);
    fleet.place("a");
    fleet.release("a");
    fleet.observe("a", ObservedPhase::Stopped);
    let id = fleet.state.cluster("c0").expect("declared").id;
    assert_eq!(fleet.state.ledger().used(id), Resources { storage: Bytes(10), ..Resources::default() });
    fleet.settle();
    fleet.place("b");
    assert!(matches!(fleet.refused(Ask::UndeleteTenant { name: name("a") }), Rejection::Unplaceable { .. }));
    fleet.time = Timestamp(fleet.time.0 + 1000);
    fleet.settle();
    assert!(fleet.state.tenant("a").is_none(), "its retention has passed");
    fleet.check();
}

#[test]
fn a_tenant_comes_back_to_another_shard_if_its_own_is_full() {
    // The cluster has two shards, and each shard takes one tenant.
    let mut fleet = Fleet::with_clusters(1, 2, 1000);
    fleet.place("a");
    fleet.release("a");
    fleet.observe("a", ObservedPhase::Stopped);
    fleet.place("b");
    let mut older = fleet.clone();
    assert!(matches!(older.refused(Ask::UndeleteTenant { name: name("a") }), Rejection::Unplaceable { .. }), "before its feature level");
    fleet.command(Command::RaiseLevel { level: FeatureLevel::UNDELETE_TO_ANY_SHARD });
    fleet.must(Ask::UndeleteTenant { name: name("a") });
    let shard = |name: &str| fleet.tenant(name).phase.binding().expect("bound").shard.0;
    assert_eq!((shard("a"), shard("b")), (1, 0));
    fleet.check();
    older.check();
}

#[test]
fn agents_stop_archived_tenants_like_hibernated_tenants() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    for (tenant, desired) in [("a", Desired::Running), ("b", Desired::Hibernated), ("c", Desired::Archived)] {
        assert!(matches!(fleet.must(place(TenantSpec { desired, ..spec(tenant) })), Done::Placed { .. }));
    }
    let cluster = fleet.state.cluster("c0").expect("declared").id;
    let roles: Vec<Role> = for_cluster(&fleet.state, cluster).tenants.iter().map(|wanted| wanted.role).collect();
    assert_eq!(roles, [Role::Run, Role::Stopped, Role::Stopped]);
}
