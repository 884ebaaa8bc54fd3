//! Tests of the log, of snapshots, and of answers to repeated requests.

use crate::common::*;
use roadstead_core::apply::supported;
use roadstead_core::codec::{decode_batch, encode_batch};
use roadstead_core::decide::Decision;
use roadstead_core::model::{Batch, Command, Done, Envelope, FeatureLevel, Millis, Outcome, Rejection, SUPPORTED_LEVEL, Timestamp};

#[test]
fn a_snapshot_contains_the_whole_state() {
    let mut fleet = Fleet::with_clusters(2, 10, 1000);
    for number in 0..30 {
        let mut request = fleet.request(place(spec(&format!("t{number}"))));
        request.retry = Some(retry(number, fleet.time));
        fleet.batch(vec![request]);
    }
    fleet.release("t1");
    let copy = copy_of(&fleet.state);
    assert_eq!(copy.digest(), fleet.state.digest());
    assert!(copy.check_invariants().is_empty());
    assert_eq!(copy.pending_count(), 10);
}

#[test]
fn entries_are_read_as_they_were_written() {
    let mut fleet = Fleet::with_clusters(1, 2, 1000);
    fleet.place("a");
    for (_, batch) in &fleet.log {
        assert_eq!(decode_batch(&encode_batch(batch)).as_ref(), Ok(batch));
    }
}

#[test]
fn a_repeated_request_gets_the_first_answer_and_has_no_second_effect() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    let mut request = fleet.request(place(spec("a")));
    request.retry = Some(retry(1, fleet.time));
    // First, one log entry contains the request twice, and `apply` finds the repetition. Later, the leader finds a third repetition before
    // it writes an entry.
    let outcomes = fleet.batch(vec![request.clone(), request.clone()]);
    assert_eq!(outcomes[0], outcomes[1]);
    fleet.check();
    assert_eq!(fleet.batch(vec![request.clone()])[0], outcomes[0]);
    assert_eq!(fleet.state.tenant_count(), 1);
    let mut other = request.clone();
    other.retry = Some(roadstead_core::model::Retry { fingerprint: 99, ..other.retry.expect("set") });
    assert_eq!(fleet.batch(vec![other])[0], Outcome::Rejected(Rejection::RequestIdReused));
    fleet.time = Timestamp(fleet.time.0 + 3_600_001);
    let mut old = fleet.request(place(spec("b")));
    old.retry = Some(retry(2, Timestamp(1000)));
    assert!(matches!(fleet.batch(vec![old])[0], Outcome::Rejected(Rejection::RequestIdExpired { .. })));
    fleet.check();
}

#[test]
fn a_stale_decision_is_rejected_and_may_be_repeated() {
    let mut fleet = Fleet::with_clusters(1, 5, 1000);
    let mut request = fleet.request(place(spec("a")));
    request.retry = Some(retry(1, fleet.time));
    let Ok(Decision::Propose(command)) = fleet.working.decide(&fleet.state, &request, fleet.time) else { panic!("not proposed") };
    fleet.command(Command::CordonCluster { name: name("c0"), cordoned: true });
    let envelope = Envelope { principal: request.principal.clone(), retry: request.retry, command };
    let outcome = fleet.entry(vec![envelope], true).outcomes.remove(0);
    assert_eq!(outcome, Outcome::Rejected(Rejection::Stale));
    fleet.check();
    assert!(matches!(fleet.batch(vec![request])[0], Outcome::Done(Done::Pending { .. })));
}

#[test]
fn the_feature_level_is_never_lowered_and_newer_batches_are_recognised() {
    let mut fleet = Fleet::new();
    fleet.command(Command::RaiseLevel { level: FeatureLevel(2) });
    fleet.command(Command::RaiseLevel { level: FeatureLevel(1) });
    assert_eq!(fleet.state.level(), FeatureLevel(2));
    let batch = |level| Batch { level, time: Timestamp(0), commands: Vec::new() };
    assert!(supported(&batch(SUPPORTED_LEVEL)));
    assert!(!supported(&batch(FeatureLevel(SUPPORTED_LEVEL.0 + 1))));
}

#[test]
fn a_request_after_hours_without_changes_is_new() {
    let mut fleet = Fleet::with_clusters(1, 2, 1000);
    fleet.time = fleet.time.after(Millis::from_secs(3 * 3600));
    let (id, mut request) = (retry(1, fleet.time), fleet.request(place(spec("late"))));
    request.retry = Some(id);
    assert_eq!(fleet.state.answered(&request.principal, &id), None, "only the leader knows the present time");
    assert!(matches!(fleet.batch(vec![request]).remove(0), Outcome::Done(_)));
}

#[test]
fn requests_are_accepted_after_all_replicas_were_stopped_for_days() {
    let mut fleet = Fleet::at_newest_level();
    let mut request = fleet.request(place(spec("back")));
    request.retry = Some(retry(1, fleet.time.after(Millis::from_secs(3 * 24 * 3600))));
    let first = fleet.batch(vec![request.clone()]).remove(0);
    assert!(matches!(first, Outcome::Done(_)), "{first:?}");
    assert_eq!(fleet.batch(vec![request]).remove(0), first, "a retry gets the first answer");
}
