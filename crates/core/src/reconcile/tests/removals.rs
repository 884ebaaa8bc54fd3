//! Tests of the limit on removals without an approval.

use std::collections::{BTreeMap, BTreeSet};

use super::{epoch, stopped, wanted};
use crate::model::intent::{ClusterIntent, TenantIntent};
use crate::model::{Role, TenantId, Timestamp};
use crate::reconcile::step::step;
use crate::reconcile::{Action, ClusterSeen, Condition, Limits, Memory, Round, TenantSeen, reconcile};

fn deletions(round: &Round) -> usize {
    round.steps.iter().filter(|(_, step)| step.actions.contains(&Action::Delete)).count()
}

#[test]
fn many_removals_at_once_wait_for_an_approval() {
    let tenants = (0..100).map(|id| wanted(id, 1, Role::Absent)).collect();
    let mut intent = ClusterIntent { generation: epoch(1), tenants };
    let seen = ClusterSeen { generation: epoch(1), tenants: (0..100).map(|id| (TenantId(id), stopped(1))).collect() };
    let (limits, mut memory) = (Limits::default(), Memory::default());
    let first = reconcile(&intent, &seen, &limits, &mut memory, Timestamp(0));
    assert_eq!((deletions(&first), first.held_back.len()), (5, 95));
    let again = reconcile(&intent, &seen, &limits, &mut memory, Timestamp(1000));
    assert_eq!(deletions(&again), 5, "removals that have begun continue, and no others begin");
    let later = reconcile(&intent, &seen, &limits, &mut memory, Timestamp(600_000));
    assert_eq!(deletions(&later), 5, "the window has passed");
    let condition = |round: &Round, id: u64| round.steps.iter().find(|(step, _)| step.0 == id).unwrap().1.condition.clone();
    assert_eq!(condition(&later, 50), Condition::HeldBack);

    for tenant in &mut intent.tenants[50..70] {
        tenant.removal_approved = true;
    }
    for _ in 0..2 {
        let round = reconcile(&intent, &seen, &limits, &mut memory, Timestamp(600_001));
        assert_eq!((deletions(&round), round.held_back.len()), (25, 75), "exactly the approved removals continue, also after a restart");
        assert!((50..70).all(|id| matches!(condition(&round, id), Condition::Progressing(_))));
        memory = Memory::default();
    }
}

#[test]
fn a_restarted_agent_counts_removals_that_were_begun_before() {
    let tenants = (0..100).map(|id| wanted(id, 1, Role::Absent)).collect();
    let intent = ClusterIntent { generation: epoch(1), tenants };
    let mut seen = ClusterSeen { generation: epoch(1), tenants: (0..100).map(|id| (TenantId(id), stopped(1))).collect() };
    let limits = Limits::default();
    let mut stored = BTreeMap::new();
    let mut gone = BTreeSet::new();
    // The agent restarts every minute, after it has carried out its actions.
    for minute in 0..20 {
        let (mut memory, now) = (Memory::default(), Timestamp(1_000_000 + minute * 60_000));
        memory.restore_removals(stored, now);
        let round = reconcile(&intent, &seen, &limits, &mut memory, now);
        stored = memory.recent_removals().clone();
        for (id, _) in round.steps.iter().filter(|(_, step)| step.actions.contains(&Action::Delete)) {
            gone.insert(*id);
            seen.tenants.insert(*id, TenantSeen::default());
        }
        assert_eq!(gone.len(), if minute < 10 { 5 } else { 10 }, "minute {minute}");
    }
    // If the clock was set back, the stored removals count for ten minutes from now, and not longer.
    let (mut memory, now) = (Memory::default(), Timestamp(0));
    memory.restore_removals(stored, now);
    assert_eq!(deletions(&reconcile(&intent, &seen, &limits, &mut memory, now)), 0);
    assert_eq!(deletions(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(600_000))), 5);
}

#[test]
fn a_tenant_that_is_being_stopped_says_whether_its_removal_will_need_an_approval() {
    let intent = ClusterIntent { generation: epoch(1), tenants: (0..6).map(|id| wanted(id, 1, Role::Absent)).collect() };
    let runs = |id| (TenantId(id), TenantSeen { stopped: id < 5, ..stopped(1) });
    let mut seen = ClusterSeen { generation: epoch(1), tenants: (0..6).map(runs).collect() };
    let (limits, mut memory) = (Limits::default(), Memory::default());
    let progress = |round: &Round| match &round.steps.last().unwrap().1.condition {
        Condition::Progressing(why) => why.clone(),
        other => panic!("{other:?}"),
    };
    let full = reconcile(&intent, &seen, &limits, &mut memory, Timestamp(0));
    assert_eq!((deletions(&full), full.held_back.len()), (5, 0));
    assert!(progress(&full).contains("its removal waits for an operator"), "{}", progress(&full));
    assert_eq!(full.steps.last().unwrap().1.actions, [Action::Stop]);
    let room = reconcile(&intent, &seen, &limits, &mut memory, Timestamp(600_000));
    assert_eq!(deletions(&room), 5);

    seen.tenants.retain(|id, _| id.0 == 5);
    let alone = ClusterIntent { generation: epoch(1), tenants: intent.tenants[5..].to_vec() };
    let room = reconcile(&alone, &seen, &limits, &mut Memory::default(), Timestamp(0));
    assert_eq!(progress(&room), "it is being stopped, and then removed");
    let approved = ClusterIntent { tenants: vec![TenantIntent { removal_approved: true, ..intent.tenants[5].clone() }], ..alone };
    let approved = reconcile(&approved, &seen, &limits, &mut memory, Timestamp(600_001));
    assert_eq!(progress(&approved), "it is being stopped, and then removed");
}

#[test]
fn the_condition_says_why_a_tenant_is_not_stopped_yet() {
    let stop_blocker = Some("pod shell still runs".to_owned());
    let seen = TenantSeen { stopped: false, stop_blocker, ..stopped(1) };
    let progress = |role| match step(&wanted(1, 1, role), &seen).condition {
        Condition::Progressing(why) => why,
        other => panic!("{other:?}"),
    };
    assert_eq!(progress(Role::Stopped), "it is being stopped: pod shell still runs");
    assert_eq!(progress(Role::Absent), "it is being stopped, and then removed: pod shell still runs");
    let intent = ClusterIntent { generation: epoch(1), tenants: vec![wanted(1, 1, Role::Absent)] };
    let seen = ClusterSeen { generation: epoch(1), tenants: BTreeMap::from([(TenantId(1), seen)]) };
    let limits = Limits { removals: 0, removals_per_mille: 0, ..Limits::default() };
    let round = reconcile(&intent, &seen, &limits, &mut Memory::default(), Timestamp(0));
    let waits = &round.steps[0].1.condition;
    assert!(matches!(waits, Condition::Progressing(why) if why.ends_with("limit is reached: pod shell still runs")), "{waits:?}");
}
