//! Changes of a tenant's class version, volumes and requests while it moves.

use roadstead_core::model::ObservedPhase::{Receiving, Running};
use roadstead_core::model::migration::{Control, Side, Stage};
use roadstead_core::model::rollout::RolloutOptions;
use roadstead_core::model::{
    Ask, Bytes, Command, FeatureLevel, Incarnation, Rejection, Role, RolloutAsk, TenantSpec, TroubleKind, VolumeSpec,
};
use roadstead_core::rules::rollout::select;

use super::moving_fleet::*;
use crate::common::*;

/// Declares a version of `shop`. Returns the request that gives it to tenant `a`.
pub(super) fn new_version(fleet: &mut Fleet, version: &str, cpu: u64, has_cache: bool) -> Ask {
    let mut class = class(version, cpu);
    class.volumes.extend(has_cache.then(|| VolumeSpec { name: name("cache"), size: Bytes(5), storage: "fast".to_owned(), grow: false }));
    fleet.must(Ask::PutClass { class: Box::new(class) });
    update(TenantSpec { version: version.to_owned(), ..fleet.tenant("a").spec })
}

pub(super) fn update(spec: TenantSpec) -> Ask {
    Ask::UpdateTenant { spec: Box::new(spec), expected: None }
}

fn versions(fleet: &Fleet) -> [String; 2] {
    [Side::Source, Side::Target].map(|side| intent(fleet, side).version)
}

fn shrink(fleet: &mut Fleet, cluster: &str, cpu: u64) {
    fleet.must(Ask::Report(Box::new(report(cluster, Some(capacity(cpu)), Vec::new()))));
}

#[test]
fn a_new_version_reaches_both_clusters_and_counts_in_both() {
    for stage in [Stage::Reserve, Stage::PreCopy, Stage::Activate, Stage::Soak, Stage::Cleanup] {
        let mut fleet = at_stage(stage);
        let (ask, before) = (new_version(&mut fleet, "2", 200, false), roles(&fleet));
        fleet.must(ask);
        assert_eq!((versions(&fleet), moving(&fleet).stage, roles(&fleet)), (["2", "2"].map(String::from), stage, before));
        for side in [Side::Source, Side::Target] {
            assert_eq!(fleet.state.ledger().used(moving(&fleet).binding(side).cluster).cpu.0, 200, "{stage:?}");
        }
        advance_to(&mut fleet, Stage::Cleanup);
        fleet.check();
    }
}

#[test]
fn only_values_can_change_during_the_last_copy() {
    for stage in [Stage::Quiesce, Stage::FinalCopy] {
        let mut fleet = at_stage(stage);
        let ask = new_version(&mut fleet, "2", 100, false);
        assert!(fleet.refused(ask).to_string().contains("stopped for the last copy"));
        fleet.must(update(TenantSpec { values: r#"{"a":1}"#.to_owned(), ..spec("a") }));
        assert_eq!(intent(&fleet, Side::Target).values, r#"{"a":1}"#);
    }
}

#[test]
fn volumes_are_added_and_grown_only_after_the_switch() {
    for stage in [Stage::Reserve, Stage::PreCopy, Stage::Activate, Stage::Soak] {
        let mut fleet = at_stage(stage);
        let added = new_version(&mut fleet, "2", 100, true);
        for ask in [added, update(TenantSpec { volumes: vec![(name("data"), Bytes(20))], ..spec("a") })] {
            if stage.is_switched() {
                fleet.must(ask);
                assert_eq!(
                    intent(&fleet, Side::Source).volumes,
                    intent(&fleet, Side::Target).volumes,
                    "the way back needs the same volumes"
                );
            } else {
                assert!(fleet.refused(ask).to_string().contains("cannot change while they are copied"));
            }
        }
        fleet.check();
    }
}

#[test]
fn new_requests_exceed_the_limits_of_neither_cluster() {
    for (stage, other, own) in [(Stage::PreCopy, "c1", "c0"), (Stage::Activate, "c0", "c1")] {
        let mut fleet = at_stage(stage);
        let ask = new_version(&mut fleet, "2", 200, false);
        shrink(&mut fleet, other, 150);
        assert!(fleet.refused(ask.clone()).to_string().contains(&format!("it also counts in cluster {other}")));
        shrink(&mut fleet, other, 200);
        shrink(&mut fleet, own, 150);
        assert!(matches!(fleet.refused(ask), Rejection::Unplaceable { .. }));
        fleet.check();
    }
}

#[test]
fn a_corrected_version_gets_the_full_time_to_start() {
    let mut fleet = at_stage(Stage::Activate);
    assert_eq!(stage_after(&mut fleet, 590), Stage::Activate);
    let ask = new_version(&mut fleet, "2", 100, false);
    fleet.must(ask);
    assert_eq!(stage_after(&mut fleet, 590), Stage::Activate);
    let further = new_version(&mut fleet, "3", 100, false);
    fleet.must(further);
    assert_eq!(stage_after(&mut fleet, 20), Stage::Quiesce, "it returns, because a further change adds no time");
}

#[test]
fn a_new_version_neither_shortens_nor_extends_the_soak_time() {
    let mut fleet = at_stage(Stage::Soak);
    stage_after(&mut fleet, 30);
    let ask = new_version(&mut fleet, "2", 100, false);
    fleet.must(ask);
    assert_eq!([stage_after(&mut fleet, 29), stage_after(&mut fleet, 1)], [Stage::Soak, Stage::Cleanup]);
}

#[test]
fn a_tenant_returns_with_its_new_version() {
    let mut fleet = at_stage(Stage::Soak);
    let ask = new_version(&mut fleet, "2", 100, true);
    fleet.must(ask);
    fleet.must(control(Control::Back));
    advance_to(&mut fleet, Stage::Soak);
    let home = intent(&fleet, Side::Target);
    assert_eq!(
        (cluster_of(&fleet, Side::Target).as_str(), home.role, home.version.as_str(), home.volumes.len()),
        ("c0", Role::Run, "2", 2)
    );
}

#[test]
fn a_rollout_changes_a_tenant_that_does_not_start_in_its_target_or_soaks() {
    for stage in [Stage::FinalCopy, Stage::Activate, Stage::Soak] {
        let mut fleet = at_stage(stage);
        new_version(&mut fleet, "2", 100, false);
        let start = select(&fleet.state, &name("shop"), "2", RolloutOptions::default(), |_| None).expect("a selection");
        fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
        stage_after(&mut fleet, 1);
        if stage == Stage::FinalCopy {
            assert_eq!(fleet.tenant("a").spec.version, "1");
            advance_to(&mut fleet, Stage::Activate);
        }
        if stage != Stage::Soak {
            fleet.report_facts("a", &[], Some((TroubleKind::Waits, "a pod starts")));
            stage_after(&mut fleet, 1);
            assert_eq!(fleet.tenant("a").spec.version, "1", "no old pod would serve if the version failed");
            fleet.report_facts("a", &[], Some((TroubleKind::Blocked, "no such image")));
            stage_after(&mut fleet, 1);
        }
        assert_eq!(versions(&fleet), ["2", "2"], "{stage:?}");
        fleet.check();
    }
}

#[test]
fn a_restore_that_undoes_a_new_version_aborts_the_copy() {
    let mut fleet = at_stage(Stage::PreCopy);
    let mut restored = fleet.clone();
    let ask = new_version(&mut fleet, "2", 100, false);
    fleet.must(ask);
    restored.must(Ask::PutClass { class: Box::new(class("2", 100)) });
    restored.command(Command::Incarnate { incarnation: Incarnation(1) });
    report_after_restore(&mut restored, "c0", Some((moving(&fleet).source.epoch, Running)));
    report_after_restore(&mut restored, "c1", Some((moving(&fleet).target.epoch, Receiving)));
    assert_eq!(moving(&restored).stage, Stage::RollBack);
}

#[test]
fn a_moving_tenant_keeps_its_version_until_all_replicas_are_upgraded() {
    let mut fleet = Fleet::with_clusters(2, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(FeatureLevel::UPDATES_IN_MOVES.0 - 1) });
    fleet.support_moves();
    fleet.place("a");
    fleet.must(Ask::MoveTenant { name: name("a"), to: None, options: OPTIONS });
    advance_to(&mut fleet, Stage::Soak);
    let ask = new_version(&mut fleet, "2", 100, false);
    assert!(fleet.refused(ask).to_string().contains("cannot change while it moves"));
}
