//! Placing through any replica, while leaders change.

use std::collections::BTreeSet;

use roadstead_core::model::{Done, Outcome};
use roadstead_core::state::State;
use roadstead_server::handle::SubmitError;
use tokio::sync::mpsc;

use crate::harness::{Group, ask, expect_done, place, until, with_id};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenant_placed_through_any_replica_is_visible_on_all() {
    let group = Group::start(3).await;
    group.make_fleet(3).await;
    for at in 0..3 {
        let name = format!("t{at}");
        assert!(matches!(expect_done(group.place(at, &name).await), Done::Placed { .. }));
        for reader in 0..3 {
            let state = group.read(reader).await;
            assert!(state.tenant(&name).is_some(), "a linearizable read at {reader} misses what {at} acknowledged");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retried_request_gets_its_first_answer_from_any_replica() {
    let group = Group::start(3).await;
    group.make_fleet(3).await;
    let request = with_id(place("once"));
    let first = expect_done(group.submit(0, request.clone()).await);
    for at in 0..3 {
        assert_eq!(expect_done(group.submit(at, request.clone()).await), first);
    }
    let state = group.read(0).await;
    assert_eq!(state.tenant_count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_placements_survive_leader_crashes_under_load() {
    let mut group = Group::start(3).await;
    group.make_fleet(3).await;
    let mut acknowledged = BTreeSet::new();
    for round in 0..3 {
        let leader = group.leader().await;
        let follower = (leader + 1) % 3;
        let handle = group.replicas[follower].server().handle().clone();
        let (done, mut answers) = mpsc::unbounded_channel();
        let names: Vec<String> = (0..200).map(|number| format!("r{round}-{number}")).collect();
        let requests: Vec<_> = names.iter().map(|name| with_id(place(name))).collect();
        let batch = requests.iter().cloned().enumerate().map(|(key, request)| (key as u64, request));
        handle.submit_batch(batch, &done).unwrap();
        group.kill(leader).await;
        for _ in &names {
            let (key, submitted) = answers.recv().await.unwrap();
            let key = usize::try_from(key).unwrap();
            match submitted {
                Ok((outcome, _)) => assert!(matches!(outcome, Outcome::Done(Done::Placed { .. })), "{}: {outcome:?}", names[key]),
                // On a busy machine, an election may take longer than a replica waits. The caller then retries with the same request id.
                Err(SubmitError::Unknown | SubmitError::Unavailable) => {
                    let again = expect_done(group.submit(follower, requests[key].clone()).await);
                    assert!(matches!(again, Done::Placed { .. }), "{}: {again:?}", names[key]);
                }
                Err(error) => panic!("{}: {error}", names[key]),
            }
            acknowledged.insert(names[key].clone());
        }
        let survivor = group.leader().await;
        let state = group.read(survivor).await;
        let lost: Vec<_> = acknowledged.iter().filter(|name| state.tenant(name).is_none()).collect();
        assert!(lost.is_empty(), "acknowledged placements were lost: {lost:?}");
        group.run(leader).await;
        group.leader().await;
    }
    assert_eq!(acknowledged.len(), 600);
    let state = group.read(0).await;
    assert_eq!(state.tenant_count(), 600, "a retried request had a second effect");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whole_group_restarts_from_its_disks() {
    let mut group = Group::start(3).await;
    group.make_fleet(1).await;
    for number in 0..50 {
        expect_done(group.place(number % 3, &format!("t{number}")).await);
    }
    let tenants = |state: &State| state.tenants_after(None).collect::<Vec<_>>();
    let state = group.read(0).await;
    let before = tenants(&state);
    for number in 0..3 {
        group.kill(number).await;
    }
    for number in 0..3 {
        group.run(number).await;
    }
    let leader = group.leader().await;
    let state = group.read(leader).await;
    assert_eq!((before.len(), tenants(&state)), (50, before));
    assert!(state.check_invariants().is_empty());
    expect_done(group.place(leader, "after").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribers_receive_every_entry_after_their_state() {
    let group = Group::start(3).await;
    group.make_fleet(1).await;
    let follower = (group.leader().await + 1) % 3;
    let mut subscription = group.replicas[follower].server().handle().subscribe().await.unwrap();
    let mut index = subscription.state.revision().index;
    let last = group.submit(follower, with_id(place("seen"))).await.unwrap().1;
    while index < last.index {
        let entry = subscription.entries.recv().await.unwrap();
        assert_eq!(entry.index, index + 1, "an entry is missing");
        index = entry.index;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_writes_fail_and_stale_reads_work() {
    let mut group = Group::start(3).await;
    group.make_fleet(1).await;
    let leader = group.leader().await;
    for number in (0..3).filter(|number| *number != leader) {
        group.kill(number).await;
    }
    let handle = group.replicas[leader].server().handle().clone();
    until("the leader steps down", || async { (!handle.raft_status().borrow().leading).then_some(()) }).await;
    let limit = std::time::Duration::from_millis(300);
    assert!(handle.submit_within(ask(place("never")), limit).await.is_err());
    assert!(handle.read(false).await.is_ok());
}
