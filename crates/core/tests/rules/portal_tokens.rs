//! Tests of the tokens of the portal.

use roadstead_core::model::token::{MAX_TOKENS_OF_CLIENT, Rights, TokenAction, TokenCaller};
use roadstead_core::model::{Command, FeatureLevel, Outcome, Rejection, Timestamp};

use super::restore_fleet::restore_into;
use crate::common::backends::*;
use crate::common::*;

fn operator() -> TokenCaller {
    with_certificate("operator:ann", Rights::Operator)
}

fn valid(fleet: &Fleet, now: u64) -> Vec<&str> {
    fleet.state.tokens(Timestamp(now)).map(|(name, _)| name.as_str()).collect()
}

/// The tokens `a`, `b` and `c` of the owner `acme`, each created with the one before.
fn family() -> Fleet {
    let (mut fleet, acme) = (Fleet::at_newest_level(), client_of(&["acme"]));
    fleet.must(create_token(&operator(), "a", acme.clone(), 0));
    fleet.must(create_token(&with_token("a", acme.clone()), "b", acme.clone(), 500));
    fleet.must(create_token(&with_token("b", acme.clone()), "c", acme, 600));
    fleet
}

#[test]
fn a_token_never_has_greater_rights_than_its_creator() {
    let all = [Rights::Operator, Rights::Viewer, Rights::ClientOfAll, client_of(&["a", "b"]), client_of(&["a"]), client_of(&[])];
    for (own, allowed) in [(0, "111110"), (2, "001110"), (3, "000110"), (4, "000010")] {
        let by = with_certificate("caller", all[own].clone());
        let is_done = |rights: &Rights| matches!(Fleet::at_newest_level().ask(create_token(&by, "t", rights.clone(), 0)), Outcome::Done(_));
        assert_eq!(all.iter().map(|rights| if is_done(rights) { '1' } else { '0' }).collect::<String>(), allowed, "{:?}", by.rights);
    }
}

#[test]
fn a_token_expires_with_its_parent_and_frees_its_name() {
    let mut fleet = family();
    assert_eq!([valid(&fleet, 999), valid(&fleet, 1000)], [vec!["a", "b", "c"], Vec::new()]);
    assert!(matches!(fleet.refused(create_token(&operator(), "a", Rights::Viewer, 999)), Rejection::AlreadyExists { .. }));
    fleet.must(create_token(&operator(), "a", Rights::Viewer, 1000));
    assert_eq!(valid(&fleet, 0), ["a"]);
}

#[test]
fn a_revocation_ends_all_descendants_and_the_token_creates_no_more() {
    let (mut fleet, acme) = (family(), client_of(&["acme"]));
    let late = fleet.proposed(create_token(&with_token("c", acme.clone()), "d", acme.clone(), 700));
    fleet.must(change_token(&with_token("a", acme.clone()), "b", TokenAction::Revoke, 700));
    fleet.entry(vec![late], true);
    assert_eq!(valid(&fleet, 700), ["a"]);
    fleet.must(create_token(&operator(), "c", client_of(&["bolt"]), 700));
    fleet.refused(create_token(&with_token("c", acme.clone()), "d", acme, 700));
}

#[test]
fn a_client_revokes_only_what_it_has_created() {
    let mut fleet = family();
    let portal = |owner| with_certificate("client:portal", client_of(&[owner]));
    fleet.must(create_token(&portal("acme"), "own", client_of(&["acme"]), 0));
    let namesake = with_certificate("client:token.a", client_of(&["acme"]));
    for (by, token) in [(portal("acme"), "a"), (portal("bolt"), "own"), (namesake, "b"), (portal("acme"), "missing")] {
        assert!(matches!(fleet.refused(change_token(&by, token, TokenAction::Revoke, 0)), Rejection::NotFound { .. }), "{token}");
    }
    fleet.must(change_token(&portal("acme"), "own", TokenAction::Revoke, 0));
}

#[test]
fn a_client_and_its_tokens_share_one_limit() {
    let (mut fleet, acme) = (family(), client_of(&["acme"]));
    for number in 2..MAX_TOKENS_OF_CLIENT {
        fleet.must(create_token(&with_token("b", acme.clone()), &format!("t{number}"), acme.clone(), 0));
    }
    for by in ["a", "b", "t7"] {
        assert!(matches!(fleet.refused(create_token(&with_token(by, acme.clone()), "more", acme.clone(), 0)), Rejection::InUse { .. }));
    }
    fleet.must(create_token(&with_certificate("client:other", acme.clone()), "more", acme, 0));
}

#[test]
fn a_restore_revives_no_token() {
    let backup = family();
    let mut fleet = backup.clone();
    fleet.must(change_token(&operator(), "a", TokenAction::Revoke, 0));
    assert!(valid(&restore_into(&fleet, &backup), 0).is_empty());
}

#[test]
fn tokens_are_refused_until_all_replicas_know_them() {
    let mut fleet = Fleet::new();
    fleet.command(Command::RaiseLevel { level: FeatureLevel(25) });
    assert!(matches!(fleet.refused(create_token(&operator(), "a", Rights::Viewer, 0)), Rejection::Invalid { .. }));
}
