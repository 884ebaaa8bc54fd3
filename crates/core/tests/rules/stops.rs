//! Tests that a tenant whose volume is being deleted is stopped only after a confirmation.

use crate::common::*;
use roadstead_core::model::migration::{MoveOptions, MoverSupport};
use roadstead_core::model::{Ask, Command, Desired, FeatureLevel, ObservedPhase, Outcome, Rejection, TenantSpec, TroubleKind};

const WHY: &str = "volume data is being deleted, which cannot be undone";

/// A fleet in which tenant `a` runs, and its agent reports this trouble.
fn fleet_with(kind: TroubleKind) -> Fleet {
    let mut fleet = Fleet::at_newest_level();
    for cluster in ["c0", "c1"] {
        fleet.must(copy_report(cluster, Some(MoverSupport::default()), Vec::new()));
    }
    fleet.place("a");
    fleet.observe("a", ObservedPhase::Running);
    fleet.report_facts("a", &[("data", 7)], Some((kind, WHY)));
    fleet
}

fn set_desired(fleet: &Fleet, desired: Desired) -> Ask {
    Ask::UpdateTenant { spec: Box::new(TenantSpec { desired, ..fleet.tenant("a").spec }), expected: None }
}

fn delete(purge: bool) -> Ask {
    Ask::ReleaseTenant { name: name("a"), purge, expected: None }
}

/// The requests that stop tenant `a`.
fn stops(fleet: &Fleet) -> [Ask; 4] {
    let move_away = Ask::MoveTenant { name: name("a"), to: None, options: MoveOptions::default() };
    [set_desired(fleet, Desired::Hibernated), set_desired(fleet, Desired::Archived), delete(false), move_away]
}

#[test]
fn every_stop_that_loses_a_volume_needs_a_confirmation() {
    let fleet = fleet_with(TroubleKind::VolumeDeleting);
    for ask in stops(&fleet) {
        let mut fleet = fleet.clone();
        let refused = fleet.refused(ask.clone());
        assert!(matches!(refused, Rejection::InUse { .. }), "{refused:?}");
        let message = refused.to_string();
        assert!(["tenant \"a\"", WHY, "--i-know"].into_iter().all(|part| message.contains(part)), "{message}");
        fleet.must(Ask::AcceptLoss(Box::new(ask)));
        fleet.check();
    }
}

#[test]
fn requests_that_lose_nothing_need_no_confirmation() {
    let mut fleet = fleet_with(TroubleKind::VolumeDeleting);
    let larger = TenantSpec { priority: 5, ..fleet.tenant("a").spec };
    fleet.must(Ask::UpdateTenant { spec: Box::new(larger), expected: None });
    fleet.clone().must(delete(true));
    let hibernate = set_desired(&fleet, Desired::Hibernated);
    fleet.must(Ask::AcceptLoss(Box::new(hibernate)));
    fleet.must(delete(false));
    for kind in [TroubleKind::Waits, TroubleKind::Blocked, TroubleKind::SecretLost] {
        let fleet = fleet_with(kind);
        for ask in stops(&fleet) {
            fleet.clone().must(ask);
        }
    }
}

#[test]
fn a_lost_volume_of_a_running_tenant_may_still_exist() {
    let mut fleet = fleet_with(TroubleKind::VolumeLost);
    assert!(
        matches!(fleet.refused(delete(false)), Rejection::InUse { .. }),
        "older agents report a volume that is being deleted like this"
    );
    fleet.observe("a", ObservedPhase::Stopped);
    fleet.must(delete(false));
}

#[test]
fn while_the_feature_level_is_low_stops_are_not_refused() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(8) });
    fleet.place("a");
    assert!(matches!(fleet.report_facts("a", &[("data", 7)], Some((TroubleKind::VolumeDeleting, WHY))), Outcome::Done(_)));
    let trouble = fleet.state.facts_of(fleet.tenant("a").id).and_then(|facts| facts.trouble.clone()).expect("reported");
    assert_eq!(trouble.kind, TroubleKind::VolumeLost, "a kind that every replica can read");
    fleet.must(delete(false));
}
