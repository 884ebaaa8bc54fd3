//! Tests of join tokens. The agent of one cluster can exchange a token once, until the token expires.

use crate::common::*;
use roadstead_core::model::join::Digest;
use roadstead_core::model::{Ask, Command, FeatureLevel, Incarnation, Outcome, Rejection, SUPPORTED_LEVEL, Timestamp};

/// A fleet at the newest feature level, with the clusters `c0` (with the UID `uid-c0`) and `new` (without a known UID).
fn joining() -> Fleet {
    let mut fleet = Fleet::with_clusters(1, 5, 1000);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    fleet.must(Ask::PutCluster { spec: Box::new(cluster("new", 5)), expected: None });
    fleet
}

/// The field that a rejection is about, and its text.
fn field(rejection: Rejection) -> (String, String) {
    match rejection {
        Rejection::Invalid { field, problem } => (field, problem),
        other => panic!("{other:?}"),
    }
}

const TOKEN: Digest = Digest([7; 32]);

#[test]
fn a_token_is_exchanged_once_and_may_be_repeated_with_the_same_key() {
    let mut fleet = joining();
    fleet.must(put_token("new", TOKEN, ""));
    fleet.must(exchange_token("new", TOKEN, "uid-new", 1));
    let uid = |fleet: &Fleet| fleet.state.cluster("new").expect("declared").spec.uid.clone();
    assert_eq!(uid(&fleet), "uid-new", "the first cluster that uses the token gets the name");
    let revision = fleet.state.revision();
    fleet.must(exchange_token("new", TOKEN, "uid-new", 1));
    assert_eq!(fleet.state.revision(), revision, "a lost answer is repeated without an entry");
    for (uid, key) in [("uid-new", 2), ("uid-other", 1)] {
        let (about, problem) = field(fleet.refused(exchange_token("new", TOKEN, uid, key)));
        assert_eq!(about, "token");
        assert!(problem.contains("was used already") && problem.contains("roadstead join new"), "{problem}");
    }
    // A retry of the request that created the token does not make the token usable again.
    fleet.must(put_token("new", TOKEN, ""));
    assert_eq!(field(fleet.refused(exchange_token("new", TOKEN, "uid-new", 2))).0, "token");
    fleet.check();
}

#[test]
fn of_two_exchanges_in_flight_one_wins_on_every_replica() {
    let mut fleet = joining();
    fleet.must(put_token("new", TOKEN, ""));
    let both = vec![fleet.proposed(exchange_token("new", TOKEN, "uid-a", 1)), fleet.proposed(exchange_token("new", TOKEN, "uid-b", 2))];
    let outcomes = fleet.entry(both, true).outcomes;
    assert!(matches!(outcomes[0], Outcome::Done(_)), "{outcomes:?}");
    let Outcome::Rejected(refused) = outcomes[1].clone() else { panic!("both were accepted") };
    assert_eq!(field(refused).0, "token");
    assert_eq!(fleet.state.cluster("new").expect("declared").spec.uid, "uid-a");
    fleet.check();
}

#[test]
fn a_token_ends_when_it_expires_or_is_replaced_and_with_a_restore() {
    let mut fleet = joining();
    fleet.must(put_token("new", TOKEN, ""));
    fleet.time = Timestamp(fleet.time.0 + 9_999);
    let in_time = fleet.proposed(exchange_token("new", TOKEN, "uid-new", 1));
    fleet.time = Timestamp(fleet.time.0 + 1);
    assert!(field(fleet.refused(exchange_token("new", TOKEN, "uid-new", 1))).1.contains("has expired"));
    let outcome = fleet.entry(vec![in_time], true).outcomes.remove(0);
    assert!(matches!(outcome, Outcome::Rejected(_)), "the time of the entry counts");

    fleet.must(put_token("new", TOKEN, ""));
    assert!(
        field(fleet.refused(exchange_token("new", TOKEN, "uid-new", 1))).1.contains("has expired"),
        "writing the same token again does not renew it"
    );
    let newer = Digest([8; 32]);
    fleet.must(put_token("new", newer, ""));
    assert!(field(fleet.refused(exchange_token("new", TOKEN, "uid-new", 1))).1.contains("newer one"));
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    assert_eq!(field(fleet.refused(exchange_token("new", newer, "uid-new", 1))).0, "token");
    fleet.check();
}

#[test]
fn a_token_is_for_one_cluster_and_a_known_cluster_keeps_its_uid() {
    let mut fleet = joining();
    fleet.must(put_token("c0", TOKEN, ""));
    assert_eq!(field(fleet.refused(exchange_token("new", TOKEN, "uid-new", 1))).0, "token", "a token of another cluster");
    assert_eq!(
        field(fleet.refused(exchange_token("none", TOKEN, "uid-new", 1))).0,
        "token",
        "an unknown cluster gets the same answer as a cluster without a token"
    );
    let (about, problem) = field(fleet.refused(exchange_token("c0", TOKEN, "uid-of-a-copy", 1)));
    assert_eq!(about, "uid");
    assert!(problem.contains("takes another name") && problem.contains("roadstead forget c0"), "{problem}");
    assert_eq!(field(fleet.refused(exchange_token("c0", TOKEN, "", 1))).0, "uid");
    fleet.must(exchange_token("c0", TOKEN, "uid-c0", 1));
    assert_eq!(field(fleet.refused(put_token("c0", Digest([9; 32]), "uid-of-a-copy"))).0, "uid");
    let (about, problem) = field(fleet.refused(put_token("new", TOKEN, "uid-c0")));
    assert_eq!(about, "uid");
    assert!(problem.contains("\"c0\""), "{problem}");
    fleet.must(put_token("new", Digest([9; 32]), "uid-new"));
    assert_eq!(field(fleet.refused(exchange_token("new", Digest([9; 32]), "uid-other", 1))).0, "uid");
    fleet.must(exchange_token("new", Digest([9; 32]), "uid-new", 1));
    fleet.must(Ask::DeleteCluster { name: name("new"), forget: false });
    fleet.check();
}

#[test]
fn below_their_feature_level_tokens_are_refused() {
    let mut fleet = Fleet::with_clusters(1, 5, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(FeatureLevel::JOIN_TOKENS.0 - 1) });
    assert!(field(fleet.refused(put_token("c0", TOKEN, ""))).1.contains("upgrade all of them"));
}
