//! Tests that a tenant's old cluster forwards requests for the tenant's hostnames after a move.

use roadstead_core::model::intent::{ClusterIntent, TenantIntent};
use roadstead_core::reconcile::{self, Action, ClusterSeen, Condition, Limits, Memory, NamespaceSeen, Part, PartSeen, TenantSeen};

use super::*;

fn fleet_with_hostname() -> Fleet {
    fleet_with(vec!["a.example".to_owned()])
}

fn fleet_with(hostnames: Vec<String>) -> Fleet {
    let mut fleet = fleet_with_movers();
    for cluster in ["c0", "c1"] {
        fleet.must(report_entry(cluster, &format!("{cluster}.example")));
    }
    let spec = TenantSpec { hostnames, ..spec("a") };
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec), cluster: name("c0"), shard: None });
    fleet.observe("a", Running);
    fleet.must(Ask::MoveTenant { name: name("a"), to: None, options: OPTIONS });
    fleet
}

/// Advances to a stage, and checks where source and target forward to.
fn expect_at(fleet: &mut Fleet, stage: Stage, expected: [Option<&str>; 2]) {
    advance_to(fleet, stage);
    let found = [Side::Source, Side::Target].map(|side| intent(fleet, side).forward_to().map(|addresses| addresses.join(",")));
    assert_eq!(found.each_ref().map(Option::as_deref), expected, "{stage:?}");
}

/// The next step of an agent whose roll-out limit is reached.
fn step_of(fleet: &Fleet, side: Side, stopped: bool, routes: PartSeen) -> reconcile::Step {
    let wanted = TenantIntent { volumes: Vec::new(), ..intent(fleet, side) };
    let (receiving, handed_over) = reconcile::recorded_by_claim(&wanted, (false, None));
    let parts = [(Part::Bounds, PartSeen::Ready), (Part::Secrets, PartSeen::Ready), (Part::Routes, routes)].into();
    let seen = TenantSeen { namespace: NamespaceSeen::Ours(wanted.epoch), parts, stopped, receiving, handed_over, ..TenantSeen::default() };
    step_for(fleet, wanted, seen)
}

fn step_for(fleet: &Fleet, wanted: TenantIntent, seen: TenantSeen) -> reconcile::Step {
    let seen = ClusterSeen { tenants: [(wanted.id, seen)].into(), ..ClusterSeen::default() };
    let intent = ClusterIntent { tenants: vec![wanted], ..ClusterIntent::default() };
    let limits = Limits { max_changing: 0, ..Limits::default() };
    reconcile::reconcile(&intent, &seen, &limits, &mut Memory::default(), fleet.time).steps.remove(0).1
}

#[test]
fn only_the_cluster_without_the_tenant_forwards() {
    let mut fleet = fleet_with_hostname();
    expect_at(&mut fleet, Stage::PreCopy, [None, Some("c0.example")]);
    expect_at(&mut fleet, Stage::Quiesce, [Some(""), Some("c0.example")]);
    expect_at(&mut fleet, Stage::Activate, [Some("c1.example"), None]);
    expect_at(&mut fleet, Stage::Soak, [Some("c1.example"), None]);
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Back });
    expect_at(&mut fleet, Stage::PreCopy, [None, Some("c1.example")]);
    expect_at(&mut fleet, Stage::FinalCopy, [Some(""), Some("c1.example")]);
    expect_at(&mut fleet, Stage::Activate, [Some("c0.example"), None]);
    expect_at(&mut fleet, Stage::Cleanup, [Some("c0.example"), None]);
}

#[test]
fn requests_are_held_only_between_the_stop_and_the_start() {
    use reconcile::GateJob::{Enter, Expect, Follow, Forward, Hold, Release};
    let (mut fleet, c0, c1) = (fleet_with_hostname(), ["c0.example".to_owned()], ["c1.example".to_owned()]);
    for (stage, expected) in [
        (Stage::PreCopy, [Some(Enter), Some(Expect(&c0))]),
        (Stage::FinalCopy, [Some(Hold), Some(Expect(&c0))]),
        (Stage::Activate, [Some(Follow(&c1)), Some(Release)]),
        (Stage::Soak, [Some(Forward(&c1)), None]),
        (Stage::Cleanup, [Some(Forward(&c1)), None]),
    ] {
        advance_to(&mut fleet, stage);
        let intents = [Side::Source, Side::Target].map(|side| intent(&fleet, side));
        assert_eq!(intents.each_ref().map(reconcile::gate_job), expected, "{stage:?}");
    }
}

#[test]
fn clusters_are_linked_for_as_long_as_one_forwards_to_the_other_also_without_hostnames() {
    use reconcile::GateJob::{Enter, Follow, Forward, Hold};
    use roadstead_core::model::migration::MoverSupport;
    use roadstead_core::model::secret::{PublicKey, SecretCommand, SecretsReport};
    let mut fleet = fleet_with(Vec::new());
    for (cluster, key, relay) in [("c0", 0, ""), ("c1", 1, "relay.example:7440")] {
        let report =
            SecretsReport { cluster: name(cluster), uid: format!("uid-{cluster}"), key: PublicKey([key; 32]), resealed: Vec::new() };
        fleet.must(Ask::Secret(SecretCommand::Report(report)));
        fleet.must(copy_report(cluster, Some(MoverSupport { relay: relay.to_owned(), ..MoverSupport::default() }), Vec::new()));
    }
    for (stage, job, is_linked_back) in [
        (Stage::PreCopy, Enter, true),
        (Stage::FinalCopy, Hold, true),
        (Stage::Activate, Follow(&[]), false),
        (Stage::Cleanup, Forward(&[]), false),
    ] {
        advance_to(&mut fleet, stage);
        let [source, target] = [Side::Source, Side::Target].map(|side| intent(&fleet, side));
        let (to, from) = (source.links.to.as_ref().unwrap(), &target.links.from[0]);
        assert_eq!((to.peer.0[0], from.peer.0[0], &to.relay[..], &from.relay[..]), (1, 0, "relay.example:7440", "relay.example:7440"));
        assert_eq!((target.links.to.is_some(), source.links.from.len() == 1), (is_linked_back, is_linked_back), "{stage:?}");
        assert_eq!((reconcile::gate_job(&source), source.forward_to()), (Some(job), None));
        assert_eq!(source.quiet_time().is_some(), stage == Stage::Cleanup);
    }
    fleet.release("a");
    assert_eq!(intent(&fleet, Side::Source).links, Default::default());
}

#[test]
fn a_new_address_of_the_target_gives_the_source_a_new_intent() {
    let mut fleet = fleet_with_hostname();
    advance_to(&mut fleet, Stage::Soak);
    let source = moving(&fleet).source.cluster;
    let before = fleet.state.generation(source);
    fleet.must(report_entry("c1", "203.0.113.7"));
    assert!(fleet.state.generation(source) > before);
    expect_at(&mut fleet, Stage::Soak, [Some("203.0.113.7"), None]);
}

#[test]
fn only_a_tenant_that_is_hibernated_in_its_stop_keeps_its_routes_until_the_switch() {
    for (stage, expected) in [(Stage::PreCopy, [None, None]), (Stage::Quiesce, [Some(""), Some("c0.example")])] {
        let mut fleet = fleet_with_hostname();
        advance_to(&mut fleet, stage);
        let spec = Box::new(TenantSpec { desired: Desired::Hibernated, ..fleet.tenant("a").spec });
        fleet.must(Ask::UpdateTenant { spec, expected: None });
        fleet.time = fleet.time.after(Millis(1));
        expect_at(&mut fleet, Stage::FinalCopy, expected);
        expect_at(&mut fleet, Stage::Activate, [None, None]);
    }
}

#[test]
fn a_target_that_has_routes_keeps_them_when_the_move_begins() {
    assert_eq!(step_of(&fleet_with_hostname(), Side::Target, true, PartSeen::Ready).actions, []);
}

#[test]
fn a_move_neither_claims_nor_deletes_an_orphan_that_forwards_after_its_volumes_were_deleted() {
    let mut fleet = fleet_with_hostname();
    let orphan = TenantSeen { namespace: NamespaceSeen::Ours(Default::default()), stopped: true, has_gate: true, ..TenantSeen::default() };
    let step = step_for(&fleet, intent(&fleet, Side::Target), orphan.clone());
    assert_eq!((step.actions, step.condition), (vec![], Condition::Blocked(reconcile::ORPHAN_IN_TARGET.to_owned())));
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Abort });
    assert_eq!(step_for(&fleet, intent(&fleet, Side::Target), orphan).actions, []);
}

#[test]
fn a_deleted_tenant_is_not_forwarded() {
    let mut fleet = fleet_with_hostname();
    advance_to(&mut fleet, Stage::Soak);
    fleet.release("a");
    assert_eq!(intent(&fleet, Side::Source).forward_to(), None);
}

#[test]
fn routes_change_before_a_planned_stop_but_never_delay_a_stop_after_the_switch() {
    let mut fleet = fleet_with_hostname();
    advance_to(&mut fleet, Stage::Quiesce);
    assert_eq!(step_of(&fleet, Side::Source, false, PartSeen::Differs).actions, [Action::Put(Part::Routes), Action::Stop]);
    advance_to(&mut fleet, Stage::Soak);
    assert_eq!(step_of(&fleet, Side::Source, false, PartSeen::Differs).actions, [Action::Stop, Action::Put(Part::Routes)]);
}

#[test]
fn a_forwarder_that_does_not_start_is_reported_and_does_not_block_a_return() {
    let (mut fleet, waits) = (fleet_with_hostname(), PartSeen::Waits("no pod".to_owned()));
    advance_to(&mut fleet, Stage::Soak);
    let reported = Condition::Progressing("its hostnames are not forwarded yet: no pod".to_owned());
    assert_eq!(step_of(&fleet, Side::Source, true, waits.clone()).condition, reported);
    fleet.must(Ask::ControlMigration { name: name("a"), control: Control::Back });
    assert_eq!(step_of(&fleet, Side::Target, true, waits).condition, Condition::Stopped);
}

#[test]
fn after_the_soak_the_volumes_are_deleted_at_once_and_the_namespace_when_its_gate_has_ended() {
    use reconcile::VolumeSeen::{Deleting, Lost, Present};
    let (mut fleet, uid) = (fleet_with_hostname(), roadstead_core::model::VolumeUid(1));
    advance_to(&mut fleet, Stage::Cleanup);
    let step = |has_gate, volume| {
        let wanted = intent(&fleet, Side::Source);
        let (parts, volumes) = ([(Part::Routes, PartSeen::Ready)].into(), [(name("data"), volume)].into());
        let seen =
            TenantSeen { namespace: NamespaceSeen::Ours(wanted.epoch), parts, volumes, stopped: true, has_gate, ..TenantSeen::default() };
        let step = step_for(&fleet, wanted, seen);
        (step.actions, step.condition == Condition::Progressing(roadstead_core::model::STILL_FORWARDS.to_owned()))
    };
    assert_eq!(step(true, Present { bytes: 1, uid }), (vec![Action::DeleteVolumes], false));
    assert_eq!(step(true, Deleting { uid }), (Vec::new(), false));
    assert_eq!(step(true, Lost), (Vec::new(), true));
    assert_eq!(step(false, Lost), (vec![Action::Unroute, Action::Delete], false));
}
