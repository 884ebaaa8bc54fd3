//! Tests that a shared disk is never deleted too early, and is deleted in the end. [`World`] checks every deletion.

use proptest::prelude::*;
use roadstead_core::model::migration::{Control, Stage};

use super::world::World;
use crate::rules::moving_fleet::control;

const STAGES: [Stage; 7] = [Stage::Reserve, Stage::PreCopy, Stage::Quiesce, Stage::FinalCopy, Stage::Activate, Stage::Soak, Stage::Cleanup];

/// The tenant moves from `c0` to `c1`, and has reached a stage.
fn at(stage: Stage) -> World {
    let mut world = World::new();
    world.move_to(1);
    world.run_until(stage.min(Stage::Soak));
    if stage == Stage::Cleanup {
        world.fleet.must(control(Control::EndSoak));
        world.run_until(stage);
    }
    world
}

fn finish(world: &mut World) {
    world.settle();
    world.fleet.ask(control(Control::EndSoak));
    world.settle();
}

/// Checks that the tenant runs with its first disk, which only this cluster names and which has its original reclaim policy.
#[track_caller]
fn assert_owned_by(world: &World, cluster: usize) {
    assert_eq!((world.stage(), world.running(), world.disks.len()), (None, Some((cluster, 0)), 1));
    let volumes: Vec<_> = world.sites.iter().filter_map(|site| site.volume.as_ref()).collect();
    assert!(volumes.len() == 1 && volumes[0].marks.is_none(), "{volumes:?}");
}

#[test]
fn a_tenant_takes_its_disk_from_cluster_to_cluster() {
    let mut world = World::new();
    for cluster in [1, 2, 0] {
        world.move_to(cluster);
        finish(&mut world);
        assert_owned_by(&world, cluster);
    }
}

#[test]
fn a_tenant_takes_its_disk_along_when_it_moves_on_or_back_in_its_soak_time() {
    for clusters in [&[2][..], &[0], &[2, 1], &[0, 2]] {
        let mut world = at(Stage::Soak);
        for cluster in clusters {
            world.move_to(*cluster);
            world.settle();
            assert_eq!(world.running(), Some((*cluster, 0)));
        }
        finish(&mut world);
        assert_owned_by(&world, clusters[clusters.len() - 1]);
    }
}

#[test]
fn a_tenant_returns_to_an_earlier_cluster_of_its_disk_only_after_the_old_copy_is_gone() {
    let mut world = at(Stage::Soak);
    world.move_to(2);
    world.settle();
    world.move_to(0);
    assert_eq!(world.stage(), Some(Stage::Soak));
    finish(&mut world);
    world.move_to(0);
    finish(&mut world);
    assert_owned_by(&world, 0);
}

#[test]
fn an_abort_in_any_stage_leaves_the_disk_as_it_was() {
    for stage in STAGES.into_iter().filter(|stage| !stage.is_switched()) {
        let mut world = at(stage);
        world.run_mover(0);
        world.run_mover(1);
        world.fleet.must(control(Control::Abort));
        world.settle();
        assert_owned_by(&world, 0);
    }
}

#[test]
fn a_return_uses_the_same_disk() {
    for stage in [Stage::Activate, Stage::Soak] {
        let mut world = at(stage);
        world.fleet.must(control(Control::Back));
        finish(&mut world);
        assert_owned_by(&world, 0);
    }
}

#[test]
fn a_purge_in_any_stage_deletes_the_disk_after_the_other_cluster_has_given_it_up() {
    for stage in STAGES {
        let mut world = at(stage);
        world.purge();
        world.settle();
        assert!(world.fleet.state.tenant("a").is_none() && world.disks.is_empty(), "{stage:?}: {:#?}", world.sites);
    }
}

#[test]
fn a_tenant_whose_source_is_forgotten_runs_with_its_disk_which_stays_protected() {
    let mut world = at(Stage::Quiesce);
    world.forget(0);
    world.settle();
    assert_eq!((world.running(), world.disks.len()), (Some((1, 0)), 1));
    world.purge();
    world.settle();
    assert!(world.fleet.state.tenant("a").is_none() && world.disks.contains(&0), "the tenant may still run in the forgotten cluster");
}

#[test]
fn forgetting_the_cluster_that_a_tenant_has_left_does_not_leak_its_disk() {
    let mut world = at(Stage::Soak);
    world.forget(0);
    world.settle();
    assert_eq!(world.running(), Some((1, 0)));
    world.purge();
    world.settle();
    assert!(world.disks.is_empty());
}

#[test]
fn a_disk_that_a_restore_left_in_two_clusters_outlives_a_purge() {
    let mut world = World::new();
    let backup = world.fleet.clone();
    world.move_to(1);
    world.run_until(Stage::Soak);
    world.restore(&backup);
    world.settle();
    assert_eq!(world.running(), Some((1, 0)));
    world.purge();
    world.settle();
    assert!(world.fleet.state.tenant("a").is_none() && world.sites[0].volume.is_some() && world.disks.contains(&0));
}

#[test]
fn a_hand_over_to_the_other_cluster_releases_a_disk_that_a_restore_left_in_two_clusters() {
    let mut world = World::new();
    let backup = world.fleet.clone();
    world.move_to(1);
    world.run_until(Stage::Soak);
    world.restore(&backup);
    world.settle();
    world.move_to(0);
    finish(&mut world);
    assert_owned_by(&world, 0);
}

#[test]
fn a_move_to_a_cluster_with_a_forgotten_persistent_volume_does_not_delete_the_disk() {
    let mut world = World::new();
    let backup = world.fleet.clone();
    world.move_to(1);
    world.run_until(Stage::Soak);
    world.restore(&backup);
    world.settle();
    world.move_to(2);
    finish(&mut world);
    // The PersistentVolume in c0 lists only c1, which has given the disk up. It does not know that the disk has moved on to c2.
    world.move_to(0);
    (0..5).for_each(|_| world.run_agent(0));
    world.fleet.must(control(Control::Abort));
    world.settle();
    assert_eq!((world.running(), world.disks.len()), (Some((2, 0)), 1));
}

#[test]
fn no_backup_from_any_stage_loses_the_disk_in_any_later_stage() {
    for (earlier, backed_up) in STAGES.into_iter().enumerate() {
        for restored in STAGES.into_iter().skip(earlier) {
            // Both worlds take the same steps, so the first world's state is a backup of the second world.
            let mut world = at(restored);
            world.restore(&at(backed_up).fleet);
            finish(&mut world);
            assert_eq!(world.running().map(|(_, disk)| disk), Some(0), "{backed_up:?} in {restored:?}: {:#?}", world.sites);
        }
    }
}

#[derive(Clone, Debug)]
enum Event {
    Agent(usize),
    Mover(usize),
    Leader,
    Turns(u8),
    Move(usize),
    Control(Control),
    Purge,
    BackUp,
    Restore,
    Forget(usize),
}

fn event(with_disasters: bool) -> impl Strategy<Value = Event> {
    let controls = prop::sample::select(vec![Control::Abort, Control::Back, Control::EndSoak, Control::EndSoak]);
    let disasters = prop_oneof![5 => Just(Event::BackUp), 4 => Just(Event::Restore), 1 => (0..3usize).prop_map(Event::Forget)];
    prop_oneof![
        20 => (0..3usize).prop_map(Event::Agent),
        10 => (0..3usize).prop_map(Event::Mover),
        8 => Just(Event::Leader),
        30 => (1..8u8).prop_map(Event::Turns),
        12 => (0..3usize).prop_map(Event::Move),
        12 => controls.prop_map(Event::Control),
        1 => Just(Event::Purge),
        8 => disasters.prop_map(move |event| if with_disasters { event } else { Event::Leader }),
    ]
}

/// Runs the events, and then purges the tenant.
fn run(events: &[Event]) -> World {
    let mut world = World::new();
    let mut backup = world.fleet.clone();
    for event in events {
        match *event {
            Event::Agent(cluster) => world.run_agent(cluster),
            Event::Mover(cluster) => world.run_mover(cluster),
            Event::Leader => drop(world.fleet.advance()),
            Event::Turns(turns) => (0..turns).for_each(|_| world.turn()),
            Event::Move(cluster) => world.move_to(cluster),
            Event::Control(wanted) => drop(world.fleet.ask(control(wanted))),
            Event::Purge => world.purge(),
            Event::BackUp => backup = world.fleet.clone(),
            Event::Restore => world.restore(&backup),
            Event::Forget(cluster) => world.forget(cluster),
        }
    }
    world.settle();
    world.purge();
    world.settle();
    world
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn after_any_moves_aborts_and_returns_a_purge_leaves_no_disk(events in prop::collection::vec(event(false), 1..120)) {
        let world = run(&events);
        prop_assert!(world.disks.is_empty() && world.sites.iter().all(|site| site.volume.is_none()), "{:#?}", world.sites);
    }

    #[test]
    fn no_restore_and_no_forgotten_cluster_deletes_a_disk_too_early(events in prop::collection::vec(event(true), 1..120)) {
        run(&events);
    }
}
