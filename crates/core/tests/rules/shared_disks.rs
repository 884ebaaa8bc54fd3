//! Tests of moves between clusters that reach the same storage: which way each volume takes, and what agents are told.

mod world;
mod safety;
mod failover;

use roadstead_core::decide::forecast_drain;
use roadstead_core::model::ObservedPhase::{Receiving, Running};
use roadstead_core::model::migration::{MoveOptions, Side, Stage};
use roadstead_core::model::shared_storage::*;
use roadstead_core::model::{Ask, ClusterId, Command, FeatureLevel, Millis, MovePolicy, MovesAtOnce, SUPPORTED_LEVEL};
use roadstead_core::rules::migration::next_step;
use roadstead_core::rules::shared_storage::*;

use super::moving_fleet::*;
use crate::common::*;

const DRIVER: &str = "disks.example.com";

fn storage(name: &str) -> SharedStorage {
    SharedStorage { driver: DRIVER.to_owned(), name: name.to_owned() }
}

fn declare(name: &str, storage: Vec<SharedStorage>) -> Ask {
    Ask::Storage(StorageAsk::PutCluster { spec: Box::new(cluster(name, 10)), storage, expected: None })
}

fn report_drivers(cluster: &str, drivers: &[&str]) -> Ask {
    let drivers = drivers.iter().map(ToString::to_string).collect();
    Ask::Storage(StorageAsk::ReportDrivers { cluster: name(cluster), uid: format!("uid-{cluster}"), drivers })
}

/// Clusters in zone `a` that share the storage `cellar`, and whose agents may reattach its disks.
fn sharing_fleet(clusters: usize) -> Fleet {
    let mut fleet = Fleet::with_clusters(clusters, 10, 1000);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet.support_moves();
    for cluster in (0..clusters).map(|number| format!("c{number}")) {
        fleet.must(declare(&cluster, vec![storage("cellar")]));
        fleet.must(report_drivers(&cluster, &[DRIVER]));
    }
    fleet
}

/// Like [`sharing_fleet`], with tenant `a` in `c0`.
fn fleet_with_tenant(clusters: usize) -> Fleet {
    let mut fleet = sharing_fleet(clusters);
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    fleet.observe("a", Running);
    fleet
}

fn volume(volume: &str, driver: &str, reach: DiskReach) -> VolumeFacts {
    VolumeFacts { name: name(volume), bytes: 10 << 30, backing: Backing::Disk { driver: driver.to_owned(), reach, cluster_tie: None } }
}

/// A volume that every cluster can attach.
fn disk(name: &str) -> VolumeFacts {
    volume(name, DRIVER, DiskReach::Zones(vec!["a".to_owned()]))
}

fn move_by(tenant: &str, to: Option<&str>, way: Way) -> Ask {
    Ask::Storage(StorageAsk::MoveTenant { name: name(tenant), to: to.map(name), options: Box::default(), way })
}

/// One side of the migration reports the volumes of tenant `a`.
fn report_volumes_of(fleet: &mut Fleet, side: Side, volumes: Vec<VolumeFacts>) {
    let (cluster, epoch) = (cluster_of(fleet, side), moving(fleet).binding(side).epoch);
    let tenants = vec![ObservedVolumes { id: fleet.tenant("a").id, epoch, volumes }];
    fleet.must(Ask::Storage(StorageAsk::ReportVolumes { cluster: name(&cluster), uid: format!("uid-{cluster}"), tenants }));
}

fn pair(fleet: &Fleet) -> (ClusterId, ClusterId) {
    let id = |name| fleet.state.cluster(name).expect("declared").id;
    (id("c0"), id("c1"))
}

#[test]
fn each_volume_takes_its_own_way_and_has_a_reason() {
    let fleet = sharing_fleet(2);
    let other = |backing| VolumeFacts { backing, ..disk("data") };
    for (facts, max_stop, is_reattached, why) in [
        (disk("data"), 30, true, "both clusters reach storage cellar, which saves a copy of 10Gi"),
        (volume("data", DRIVER, DiskReach::Anywhere), 15, true, "both clusters reach storage cellar"),
        (disk("data"), 5, false, "the longest stop is 5s, and attaching a disk in another cluster may take 15s"),
        (volume("data", DRIVER, DiskReach::Zones(vec!["b".to_owned()])), 30, false, "its disk is in zone b, where c1 has no node"),
        (volume("data", DRIVER, DiskReach::Selected("rack".to_owned())), 30, false, "selects nodes by the label rack"),
        (volume("data", "other", DiskReach::Anywhere), 30, false, "name no common `sharedStorage` with driver other"),
        (other(Backing::NotCsi), 30, false, "no CSI driver serves it"),
        (other(Backing::Unbound), 30, false, "it has no disk yet"),
    ] {
        let choices = choose(&fleet.state, pair(&fleet), Way::Auto, Millis::from_secs(max_stop), &[facts]).expect("nothing is demanded");
        assert!(choices[0].is_reattached == is_reattached && choices[0].why.contains(why), "{choices:?} instead of {why}");
    }
}

#[test]
fn a_disk_that_is_deleted_with_its_cluster_is_reattached_only_on_request() {
    let (fleet, cluster_tie) = (sharing_fleet(2), Some("AKS deletes it".to_owned()));
    let facts =
        [VolumeFacts { backing: Backing::Disk { driver: DRIVER.to_owned(), reach: DiskReach::Anywhere, cluster_tie }, ..disk("data") }];
    for (way, is_reattached) in [(Way::Auto, false), (Way::Reattach, true)] {
        let choices = choose(&fleet.state, pair(&fleet), way, Millis::from_secs(30), &facts).expect("the target reaches the disk");
        assert!(choices[0].is_reattached == is_reattached && choices[0].why.contains("AKS deletes it"), "{choices:?}");
    }
}

#[test]
fn a_migration_waits_for_the_choice_which_only_its_source_causes_and_only_once() {
    let mut fleet = fleet_with_tenant(2);
    fleet.must(Ask::MoveTenant { name: name("a"), to: None, options: MoveOptions::default() });
    report_mover(&mut fleet, Side::Source, None);
    report_mover(&mut fleet, Side::Target, None);
    observe(&mut fleet, Side::Target, Receiving);
    report_volumes_of(&mut fleet, Side::Target, vec![disk("data")]);
    assert!(stage_after(&mut fleet, 1) == Stage::Reserve && intent(&fleet, Side::Target).awaits_choice());

    report_volumes_of(&mut fleet, Side::Source, vec![disk("data"), volume("logs", "other", DiskReach::Anywhere)]);
    report_volumes_of(&mut fleet, Side::Source, vec![disk("logs")]);
    assert_eq!(stage_after(&mut fleet, 1), Stage::PreCopy);
    for (side, peer) in [(Side::Source, "c1"), (Side::Target, "c0")] {
        assert_eq!(intent(&fleet, side).reattach(), Some(&ReattachIntent { peer: name(peer), volumes: Some(vec![name("data")]) }));
    }
    fleet.check();
}

#[test]
fn a_move_without_a_copy_needs_no_further_rounds() {
    let mut fleet = fleet_with_tenant(2);
    fleet.must(move_by("a", None, Way::Auto));
    report_volumes_of(&mut fleet, Side::Source, vec![disk("data")]);
    advance_to(&mut fleet, Stage::PreCopy);
    let waits = next_step(&fleet.state, &fleet.tenant("a"), fleet.time).expect("it moves").expect_err("no round is verified");
    let message = |volumes| waits.message(volumes, fleet.tenant("a").spec.desired);
    assert!(!message(VolumePlan::AllReattached).contains("copying") && message(VolumePlan::Mixed).contains("copying"));
    for side in [Side::Source, Side::Target] {
        report_mover(&mut fleet, side, round(1, false, 7, 100_000));
    }
    assert_eq!(stage_after(&mut fleet, 1), Stage::Quiesce);
}

#[test]
fn an_agent_that_reports_no_driver_gets_only_copies() {
    let mut fleet = fleet_with_tenant(2);
    let (source, target) = pair(&fleet);
    assert!(needs_no_copy(&fleet.state, source, target));
    fleet.must(report_drivers("c1", &[]));
    assert!(!needs_no_copy(&fleet.state, source, target));
    let refusal = fleet.refused(move_by("a", Some("c1"), Way::Reattach)).to_string();
    assert!(refusal.contains("roadstead join c1 --shared-storage disks.example.com"), "{refusal}");
    fleet.must(move_by("a", None, Way::Auto));
    assert!([Side::Source, Side::Target].into_iter().all(|side| intent(&fleet, side).reattach().is_none()));
}

#[test]
fn a_demanded_hand_over_is_aborted_rather_than_copied() {
    let mut fleet = fleet_with_tenant(2);
    fleet.must(move_by("a", None, Way::Reattach));
    report_volumes_of(&mut fleet, Side::Source, vec![disk("data"), VolumeFacts { backing: Backing::NotCsi, ..disk("logs") }]);
    assert!(moving(&fleet).stage == Stage::RollBack && intent(&fleet, Side::Target).reattach().is_none());
    let events = format!("{:?}", fleet.state.events_of(fleet.tenant("a").id));
    assert!(events.contains("volume logs cannot be handed over: no CSI driver serves it"), "{events}");
    fleet.check();
}

#[test]
fn a_queued_move_keeps_its_way() {
    let mut fleet = fleet_with_tenant(2);
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("b")), cluster: name("c0"), shard: None });
    fleet.limit_moves(MovesAtOnce { fleet: 1, ..MovePolicy::DEFAULT.at_once });
    fleet.must(move_by("b", None, Way::Auto));
    fleet.must(move_by("a", None, Way::Copy));
    assert_eq!(queued_way(&fleet.state, fleet.tenant("a").id), Some(Way::Copy));
    fleet.limit_moves(UNLIMITED_MOVES);
    fleet.act_later();
    assert_eq!(["a", "b"].map(|tenant| volume_plan(&fleet.state, fleet.tenant(tenant).id)), [VolumePlan::AllCopied, VolumePlan::Undecided]);
    assert_eq!(fleet.moving(), ["a", "b"]);
    fleet.check();
}

#[test]
fn a_drain_that_hands_over_uses_only_clusters_with_the_same_storage() {
    for (elsewhere, expected) in [("c1", "c2"), ("c2", "c1")] {
        let mut fleet = fleet_with_tenant(3);
        fleet.must(declare(elsewhere, vec![storage("attic")]));
        let forecast = |way| forecast_drain(&fleet.state, pair(&fleet).0, Some(way), |_| None).without_copy;
        assert_eq!([Way::Reattach, Way::Copy].map(forecast), [1, 0]);
        fleet.must(Ask::Storage(StorageAsk::DrainCluster { name: name("c0"), way: Way::Reattach }));
        fleet.act_later();
        assert_eq!(cluster_of(&fleet, Side::Target), expected);
        assert_eq!(way_of_migration(&fleet.state, fleet.tenant("a").id), Some(Way::Reattach));
        fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: false });
        assert_eq!(drain_way(&fleet.state, pair(&fleet).0), None);
        fleet.check();
    }
}

#[test]
fn only_a_request_that_names_the_storage_changes_it() {
    let mut fleet = sharing_fleet(2);
    let id = pair(&fleet).0;
    fleet.must(Ask::PutCluster { spec: Box::new(cluster("c0", 10)), expected: None });
    assert_eq!(declared_storage(&fleet.state, id), [storage("cellar")]);
    let before = fleet.state.cluster("c0").expect("declared").changed;
    fleet.must(declare("c0", Vec::new()));
    assert!(declared_storage(&fleet.state, id).is_empty() && fleet.state.cluster("c0").expect("declared").changed > before);
}

#[test]
fn invalid_storage_is_refused_and_so_is_any_storage_before_the_upgrade() {
    let mut fleet = sharing_fleet(2);
    for (storage, problem) in [
        (vec![storage("cellar"), storage("attic")], "occurs twice"),
        (vec![storage("No Label")], "must be a DNS label"),
        (vec![SharedStorage { driver: "a/b".to_owned(), ..storage("cellar") }], "must be the name of a CSI driver"),
    ] {
        assert!(fleet.refused(declare("c0", storage)).to_string().contains(problem), "{problem}");
    }
    let mut old = Fleet::with_clusters(2, 10, 1000);
    old.command(Command::RaiseLevel { level: FeatureLevel::MIGRATION });
    assert!(old.refused(declare("c0", vec![storage("cellar")])).to_string().contains("upgrade all replicas"));
    let entries = old.log.len();
    old.must(report_drivers("c0", &[DRIVER]));
    assert_eq!(old.log.len(), entries, "a replica of the older version could not read the command");
}
