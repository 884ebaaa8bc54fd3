//! Tests of the placement of tenants by a group: proposals that are not yet applied, limits, and stale decisions.

use crate::test_group::requests::{cluster, fleet, place};
use crate::test_group::{TestGroup, small_config};
use roadstead_consensus::config::Config;
use roadstead_consensus::interface::{Answer, Input, Ticket};
use roadstead_core::model::{Ask, Done, Outcome};

/// A group of three voters with a fleet of `clusters` clusters.
fn with_fleet(clusters: u32, cap: u32, config: Config) -> TestGroup {
    let mut group = TestGroup::with_voters(3, config);
    let leader = group.leader().unwrap();
    for request in fleet(clusters, cap) {
        let (outcome, _) = group.done(leader, request);
        assert!(matches!(outcome, Outcome::Done(_)), "{outcome:?}");
    }
    group
}

fn send(group: &mut TestGroup, numbers: std::ops::Range<u64>) -> Vec<Ticket> {
    let leader = group.leader().unwrap();
    let requests: Vec<_> = numbers.map(|number| (group.ticket(), place(number, false))).collect();
    let tickets = requests.iter().map(|(ticket, _)| *ticket).collect();
    group.input(leader, Input::Requests(requests));
    tickets
}

fn placed(answer: &Answer) -> bool {
    matches!(answer, Answer::Outcome { outcome: Outcome::Done(Done::Placed { .. }), .. })
}

#[test]
fn placements_in_flight_never_exceed_a_tenant_cap() {
    let mut group = with_fleet(3, 40, Config { max_batch: 7, ..small_config() });
    group.eager_disks = false;
    let mut tickets = Vec::new();
    for round in 0..20 {
        tickets.extend(send(&mut group, round * 10..round * 10 + 10));
    }
    group.eager_disks = true;
    for id in group.running() {
        while group.sync_one(id) {}
    }
    group.until("all requests are answered", |group| tickets.iter().all(|ticket| group.answers.contains_key(ticket)));
    assert_eq!(tickets.iter().filter(|ticket| placed(&group.answers[ticket])).count(), 120, "each of three clusters takes 40 tenants");
    for id in group.running() {
        assert_eq!(group.replica(id).state().check_invariants(), Vec::<String>::new());
    }
}

#[test]
fn a_stale_decision_is_repeated_without_an_error_to_the_client() {
    let mut group = with_fleet(2, 1_000, small_config());
    group.eager_disks = false;
    let leader = group.leader().unwrap();
    // One entry changes the clusters, and the next entry contains placements that were decided for the old clusters.
    for region in ["eu-2", "eu-3"] {
        for number in 0..2 {
            let mut spec = cluster(number, 1_000);
            spec.region = region.to_owned();
            let request = roadstead_core::model::Request {
                ask: Ask::PutCluster { spec: Box::new(spec), expected: None },
                retry: None,
                ..place(0, false)
            };
            group.request(leader, request);
        }
    }
    let tickets = send(&mut group, 0..50);
    group.eager_disks = true;
    for id in group.running() {
        while group.sync_one(id) {}
    }
    group.until("all requests are answered", |group| tickets.iter().all(|ticket| group.answers.contains_key(ticket)));
    assert!(tickets.iter().all(|ticket| placed(&group.answers[ticket])), "{:?}", group.answers[&tickets[0]]);
    assert_eq!(group.replica(leader).state().tenant_count(), 50);
}

#[test]
fn an_isolated_leader_refuses_no_request() {
    let mut group = with_fleet(1, 10, small_config());
    send(&mut group, 0..10);
    let leader = group.leader().unwrap();
    group.deliver_all();
    group.isolate(leader);
    let ticket = send(&mut group, 10..11)[0];
    group.deliver_all();
    assert_eq!(group.answers.get(&ticket), None, "a leader that may have been deposed refuses no request");
    group.until("the leader gives up", |group| group.answers.contains_key(&ticket));
    assert!(matches!(group.answers[&ticket], Answer::NotLeader { .. } | Answer::Unknown), "{:?}", group.answers[&ticket]);
}

#[test]
fn requests_take_effect_exactly_once_wherever_the_leader_crashes() {
    for cut in 0..60 {
        let mut group = with_fleet(2, 1_000, small_config());
        group.eager_disks = false;
        let first = group.leader().unwrap();
        let tickets = send(&mut group, 0..3);
        let mut steps = 0;
        while steps < cut {
            if let Some(packet) = group.network.pop_front() {
                group.deliver(packet);
            } else if !group.running().into_iter().any(|id| group.sync_one(id)) {
                break;
            }
            steps += 1;
        }
        group.crash(first, cut % 2);
        group.eager_disks = true;
        for id in group.running() {
            while group.sync_one(id) {}
        }
        group.until("another member leads", |group| group.leader().is_some_and(|leader| leader != first));
        group.start(first);
        let second = group.leader().unwrap();
        for (number, ticket) in tickets.iter().enumerate() {
            let before = group.answers.get(ticket).cloned();
            let (outcome, _) = group.done(second, place(number as u64, false));
            if let Some(Answer::Outcome { outcome: known, .. }) = before {
                assert_eq!(outcome, known, "step {cut}: an acknowledged placement changed");
            }
        }
        assert_eq!(group.replica(second).state().tenant_count(), 3, "step {cut}");
    }
}
