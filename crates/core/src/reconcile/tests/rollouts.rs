//! Tests of the limit on tenants that are changed at a time, of delays after failures, and of deadlines.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::{epoch, wanted};
use crate::model::intent::{ClusterIntent, TenantIntent};
use crate::model::{Millis, Role, ShardId, TenantId, Timestamp};
use crate::reconcile::{ClusterSeen, Condition, Limits, Memory, NamespaceSeen, Part, PartSeen, Round, TenantSeen, reconcile};

/// Tenants with actions, in the order of the round.
fn acting(round: &Round) -> Vec<u64> {
    round.steps.iter().filter(|(_, step)| !step.actions.is_empty()).map(|(id, _)| id.0).collect()
}

/// A hundred running tenants whose workloads have to be changed, in ten shards: tenant 17 is in shard 7.
fn rollout() -> (ClusterIntent, ClusterSeen) {
    let tenants = (0..100).map(|id| TenantIntent { shard: ShardId(id as u16 % 10), volumes: Vec::new(), ..wanted(id, 1, Role::Run) });
    let parts: BTreeMap<_, _> = Part::ALL.into_iter().map(|part| (part, PartSeen::Ready)).collect();
    let mut seen = TenantSeen { namespace: NamespaceSeen::Ours(epoch(1)), parts, ..TenantSeen::default() };
    seen.parts.insert(Part::Workloads, PartSeen::Differs);
    let seen = (0..100).map(|id| (TenantId(id), seen.clone())).collect();
    (ClusterIntent { generation: epoch(1), tenants: tenants.collect() }, ClusterSeen { generation: epoch(1), tenants: seen })
}

/// Sets the observed state of a tenant's workloads.
fn set(seen: &mut ClusterSeen, id: u64, part: PartSeen) {
    seen.tenants.get_mut(&TenantId(id)).unwrap().parts.insert(Part::Workloads, part);
}

#[test]
fn a_limited_number_of_running_tenants_is_changed_at_a_time_shard_by_shard() {
    let (intent, mut seen) = rollout();
    let (limits, mut memory) = (Limits::default(), Memory::default());
    let mut round = |seen: &ClusterSeen, now| acting(&reconcile(&intent, seen, &limits, &mut memory, Timestamp(now)));
    let first: Vec<u64> = (0..20).map(|turn| turn % 10 * 10 + turn / 10).collect();
    assert_eq!(round(&seen, 0), first, "all of shard 0, then all of shard 1");
    first.iter().for_each(|id| set(&mut seen, *id, PartSeen::Waits("a pod".to_owned())));
    assert_eq!(round(&seen, 1), [] as [u64; 0], "no changed tenant is ready yet");
    set(&mut seen, 10, PartSeen::Ready);
    assert_eq!(round(&seen, 2), [2], "one tenant is ready, so the next tenant is changed");
    set(&mut seen, 20, PartSeen::Blocked("no such image".to_owned()));
    assert_eq!(round(&seen, 3), [2, 12], "a blocked tenant does not count, so the next tenant is changed");
    assert_eq!(round(&seen, 600_001).len(), 18 + 2, "tenants that take too long do not count either");
}

#[test]
fn a_restarted_agent_counts_tenants_that_are_being_changed() {
    let (intent, mut seen) = rollout();
    let limits = Limits::default();
    let first = acting(&reconcile(&intent, &seen, &limits, &mut Memory::default(), Timestamp(0)));
    first.iter().for_each(|id| set(&mut seen, *id, PartSeen::Waits("a pod".to_owned())));
    // One of these tenants is only partly changed. The agent has not observed tenant 99 yet.
    seen.tenants.get_mut(&TenantId(first[7])).unwrap().parts.insert(Part::Routes, PartSeen::Differs);
    let unknown = seen.tenants.remove(&TenantId(99)).unwrap();
    let mut memory = Memory::default();
    let mut round = |seen: &ClusterSeen, now| acting(&reconcile(&intent, seen, &limits, &mut memory, Timestamp(now)));
    assert_eq!(round(&seen, 1), [first[7], 99], "the agent completes the change that was begun, and changes no other running tenant");
    seen.tenants.insert(TenantId(99), unknown);
    assert_eq!(round(&seen, 2), [first[7]]);
    set(&mut seen, first[0], PartSeen::Ready);
    assert_eq!(round(&seen, 3), [first[7], 2], "one tenant is ready, so the next tenant is changed");
    // A tenant that was ready after its change, and is not ready any more, does not count as being changed.
    set(&mut seen, first[0], PartSeen::Waits("its pod has ended".to_owned()));
    set(&mut seen, first[1], PartSeen::Ready);
    assert_eq!(round(&seen, 4), [first[7], 2, 12]);
    assert_eq!(round(&seen, 600_004).len(), 20, "all of them have taken too long");
}

#[test]
fn a_broken_version_holds_back_neither_another_class_nor_a_tenant_that_is_down() {
    let (mut intent, mut seen) = rollout();
    let (limits, mut memory) = (Limits::default(), Memory::default());
    [98, 99].into_iter().for_each(|id| set(&mut seen, id, PartSeen::Ready));
    let first = acting(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(0)));
    first.iter().chain(&[99]).for_each(|id| set(&mut seen, *id, PartSeen::Waits("a pod keeps exiting".to_owned())));
    reconcile(&intent, &seen, &limits, &mut memory, Timestamp(1));
    intent.tenants[97].class = super::name("other");
    [98, 99].into_iter().for_each(|id| set(&mut seen, id, PartSeen::Differs));
    let round = reconcile(&intent, &seen, &limits, &mut memory, Timestamp(2));
    assert_eq!(acting(&round), [97, 99]);
    let (_, waiting) = round.steps.iter().find(|(id, _)| id.0 == 98).unwrap();
    assert!(matches!(&waiting.condition, Condition::Progressing(why) if why.contains("other changed tenants")), "{waiting:?}");
}

#[test]
fn repairs_do_not_count_for_the_rollout_limit() {
    let (intent, mut seen) = rollout();
    let (limits, mut memory) = (Limits::default(), Memory::default());
    let mut round = |seen: &ClusterSeen| acting(&reconcile(&intent, seen, &limits, &mut memory, Timestamp(0))).len();
    let all = |seen: &mut ClusterSeen, rendering, part: PartSeen| {
        (0..100).for_each(|id| set(seen, id, part.clone()));
        seen.tenants.values_mut().for_each(|seen| seen.rendering = rendering);
    };
    all(&mut seen, Some(1), PartSeen::Ready);
    assert_eq!(round(&seen), 0);
    all(&mut seen, Some(1), PartSeen::Differs);
    assert_eq!(round(&seen), 100, "all tenants were damaged, but the intent is the same");
    all(&mut seen, Some(2), PartSeen::Differs);
    assert_eq!(round(&seen), 20, "the intent has changed");
    all(&mut seen, None, PartSeen::Differs);
    assert_eq!(round(&seen), 20, "without a known rendering, a change does not count as a repair");
}

#[test]
fn new_tenants_do_not_wait_for_each_other() {
    let tenants = (0..100).map(|id| wanted(id, 1, Role::Run)).collect();
    let intent = ClusterIntent { generation: epoch(1), tenants };
    let round = reconcile(&intent, &ClusterSeen::default(), &Limits::default(), &mut Memory::default(), Timestamp(0));
    assert_eq!(acting(&round).len(), 100);
}

#[test]
fn a_failed_tenant_waits_longer_each_time_and_gives_its_place_to_the_next() {
    let (intent, seen) = rollout();
    let (limits, mut memory) = (Limits { max_changing: 1, ..Limits::default() }, Memory::default());
    assert_eq!(acting(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(0))), [0]);
    memory.record_failure(TenantId(0), Timestamp(0), None);
    assert_eq!(acting(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(1))), [10]);
    let mut delays = Vec::new();
    let mut now = Timestamp(0);
    for _ in 0..12 {
        memory.record_failure(TenantId(0), now, None);
        let until = memory.next_retry().unwrap();
        delays.push(until.0 - now.0);
        now = until;
    }
    assert!(delays.is_sorted() && delays[0] >= 1000 && delays[11] == 300_000, "{delays:?}");
    memory.record_failure(TenantId(0), now, Some(Millis(900_000)));
    assert_eq!(memory.next_retry(), Some(now.after(Millis(900_000))), "the delay that the API server asked for");
    memory.retry_now(TenantId(0));
    assert!(memory.backoff.is_waiting(TenantId(0), now), "a change does not shorten that delay");
    assert!(!memory.backoff.is_waiting(TenantId(0), now.after(Millis(900_000))));
    memory.record_failure(TenantId(0), now, None);
    memory.retry_now(TenantId(0));
    assert!(!memory.backoff.is_waiting(TenantId(0), now), "a change ends the delay after a failure");
}

proptest! {
    /// When the API server asks for a delay, the tenants of that shard wait, even if they change during the delay. All other tenants
    /// continue. The delay does not count as a failure.
    #[test]
    fn only_paused_shards_wait(
        pauses in proptest::collection::vec((0..100_u64, 1..20_000_u64), 1..6),
        changes in proptest::collection::vec(0..100_u64, 0..20),
        at in 0..40_000_u64,
    ) {
        let (intent, seen) = rollout();
        let shard = |id: u64| intent.tenants[id as usize].shard;
        // All tenants may be changed at the same time, so that the roll-out limit has no effect.
        let (limits, mut memory) = (Limits { max_changing: 100, ..Limits::default() }, Memory::default());
        prop_assert_eq!(acting(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(0))).len(), 100);
        pauses.iter().for_each(|(id, after)| memory.pause_shard(shard(*id), Timestamp(0), Millis(*after)));
        changes.iter().for_each(|id| memory.retry_now(TenantId(*id)));
        let is_paused = |id: &u64| pauses.iter().any(|(of, after)| shard(*of) == shard(*id) && *after > at);
        let first = pauses.iter().map(|(of, _)| pauses.iter().filter(|(id, _)| shard(*id) == shard(*of)).map(|(_, after)| *after).max()).min().flatten();
        prop_assert_eq!(memory.next_retry(), first.map(Timestamp));
        let mut continues = acting(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(at)));
        continues.sort_unstable();
        prop_assert_eq!(continues, (0..100).filter(|id| !is_paused(id)).collect::<Vec<_>>());
        prop_assert!((0..100).all(|id| memory.failure_count(TenantId(id)) == 0));
        prop_assert_eq!(acting(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(20_000))).len(), 100);
    }
}

#[test]
fn tenants_of_a_paused_shard_keep_their_places_in_a_rollout() {
    let (intent, seen) = rollout();
    let (limits, mut memory) = (Limits { max_changing: 1, ..Limits::default() }, Memory::default());
    assert_eq!(acting(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(0))), [0]);
    memory.pause_shard(ShardId(0), Timestamp(0), Millis(5_000));
    memory.pause_shard(ShardId(0), Timestamp(0), Millis(1_000));
    assert_eq!(acting(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(4_999))), [] as [u64; 0], "no other tenant begins");
    assert_eq!(acting(&reconcile(&intent, &seen, &limits, &mut memory, Timestamp(5_000))), [0], "the longer delay counts");
    assert_eq!(memory.next_retry(), None);
    memory.pause_shard(ShardId(0), Timestamp(5_000), Millis(u64::MAX));
    assert_eq!(memory.next_retry(), Some(Timestamp(305_000)), "delays are limited");
}

#[test]
fn a_tenant_that_is_not_ready_in_time_is_late_until_it_is_ready() {
    let (mut intent, mut seen) = rollout();
    intent.tenants.truncate(2);
    intent.tenants[1].role = Role::Stopped;
    let (limits, mut memory) = (Limits::default(), Memory::default());
    let within = Millis::from_secs(300);
    let mut at = |seen: &ClusterSeen, now: u64| {
        let now = Timestamp(now);
        let round = reconcile(&intent, seen, &limits, &mut memory, now);
        round.steps.into_iter().map(|(id, step)| memory.with_deadline(id, step.condition, within, now)).collect::<Vec<_>>()
    };
    let progressing = |why: &str| Condition::Progressing(why.to_owned());
    assert_eq!(at(&seen, 1000)[0], progressing("its objects are being created"));
    set(&mut seen, 0, PartSeen::Waits("pod web-0 cannot be scheduled".to_owned()));
    assert_eq!(at(&seen, 300_999)[0], progressing("pod web-0 cannot be scheduled"));
    let late = at(&seen, 301_000);
    assert_eq!(late[0], Condition::Late("not ready within 5m: pod web-0 cannot be scheduled".to_owned()), "counted from the beginning");
    assert_eq!(at(&seen, 900_000)[1], progressing("it is being stopped"), "a tenant that should be stopped is never late");
    set(&mut seen, 0, PartSeen::Ready);
    assert_eq!(at(&seen, 900_001)[0], Condition::Running);
    set(&mut seen, 0, PartSeen::Waits("its pod has ended".to_owned()));
    assert_eq!(at(&seen, 901_000)[0], progressing("its pod has ended"), "the time begins again");
    assert_eq!(at(&seen, 1_201_000)[0], Condition::Late("not ready within 5m: its pod has ended".to_owned()));
    seen.tenants.values_mut().for_each(|tenant| tenant.rendering = Some(2));
    assert_eq!(at(&seen, 1_202_000)[0], progressing("its pod has ended"), "another version gets the whole time");
}
