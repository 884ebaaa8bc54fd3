//! A detached volume that the tenant has lost keeps the copies that still have it.

use super::*;

/// The agent of a cluster reports the volume `aux`, which the class does not have.
fn report_aux(fleet: &mut Fleet, cluster: &str, uid: VolumeUid) {
    let wanted = intent_in(fleet, cluster).expect("the tenant is there");
    let seen = ObservedFacts { id: wanted.id, epoch: wanted.epoch, volumes: vec![(name("aux"), uid)], trouble: None };
    fleet.must(Ask::Observe(Box::new(Observation { report: report(cluster, None, Vec::new()), tenants: vec![seen], info: None })));
}

fn lose_aux(fleet: &mut Fleet) {
    report_aux(fleet, "c0", VolumeUid(2));
    report_aux(fleet, "c1", VolumeUid(3));
    report_aux(fleet, "c1", VolumeUid::LOST);
}

fn role_after_soak(fleet: &mut Fleet, cluster: &str) -> Option<Role> {
    pass(fleet, 2 * FIRST_SOAK);
    role_in(fleet, cluster)
}

#[test]
fn the_last_copy_of_a_detached_volume_stays_until_an_operator_gives_it_up() {
    for (mut fleet, moves_on) in [(soaking(), false), (placed_with_old_copy(), false), (soaking(), true)] {
        lose_aux(&mut fleet);
        if moves_on {
            move_on(&mut fleet, "c2", 10, Stage::Soak);
        }
        assert_eq!(role_after_soak(&mut fleet, "c0"), Some(Role::Stopped));
        let why = fleet.refused(control(Control::EndSoak)).to_string();
        assert!(why.contains("detached volume aux is gone") && why.contains("move a --to c0"), "{why}");
        fleet.must(Ask::AcceptLoss(Box::new(control(Control::EndSoak))));
        assert_eq!(role_after_soak(&mut fleet, "c0"), Some(Role::Absent));
        fleet.check();
    }
}

#[test]
fn a_move_to_the_last_copy_gets_a_detached_volume_back() {
    let mut fleet = soaking();
    lose_aux(&mut fleet);
    move_on(&mut fleet, "c0", 10, Stage::Soak);
    assert_eq!(role_after_soak(&mut fleet, "c1"), Some(Role::Absent));
}

#[test]
fn a_detached_volume_that_is_back_or_is_lost_everywhere_keeps_nothing() {
    for (cluster, uid) in [("c1", VolumeUid(3)), ("c0", VolumeUid::LOST)] {
        let mut fleet = soaking();
        lose_aux(&mut fleet);
        report_aux(&mut fleet, cluster, uid);
        assert_eq!(role_after_soak(&mut fleet, "c0"), Some(Role::Absent));
    }
}
