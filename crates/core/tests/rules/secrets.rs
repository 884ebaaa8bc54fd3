//! Secrets that callers give to tenants. The core does not look into ciphertexts, so the tests use one byte for each.

use roadstead_core::model::migration::{Control, Side, Stage, Step};
use roadstead_core::model::secret::{MAX_SECRETS, PublicKey, Resealed, Sealed, SecretCommand, SecretsIntent, SecretsReport};
use roadstead_core::model::{Ask, Command, FeatureLevel, Incarnation, ObservedPhase, Outcome, Rejection};
use roadstead_core::rules::intent::for_cluster;
use roadstead_core::rules::migration::{Waits, next_step};

use super::moving_fleet::*;
use crate::common::*;

/// The keys of `c0` and `c1`.
const HOME: u8 = 10;
const AWAY: u8 = 11;

fn sealed(key: u8, content: u8) -> Sealed {
    Sealed { key: PublicKey([key; 32]), bytes: vec![content] }
}

fn report_secrets(cluster: &str, key: u8, resealed: Vec<Resealed>) -> Ask {
    let report = SecretsReport { cluster: name(cluster), uid: format!("uid-{cluster}"), key: PublicKey([key; 32]), resealed };
    Ask::Secret(SecretCommand::Report(report))
}

/// Sets a secret of tenant `a`, encrypted for these keys.
fn put(fleet: &Fleet, secret: &str, keys: &[u8], content: u8) -> Ask {
    let copies = keys.iter().map(|key| sealed(*key, content)).collect();
    Ask::Secret(SecretCommand::Put { tenant: fleet.tenant("a").id, name: name(secret), keys: vec!["password".to_owned()], copies })
}

fn delete(fleet: &Fleet, secret: &str) -> Ask {
    Ask::Secret(SecretCommand::Delete { tenant: fleet.tenant("a").id, name: name(secret) })
}

/// The copy of `smtp` that an agent makes for `c1`.
fn resealed(fleet: &Fleet, content: u8) -> Resealed {
    let version = secrets_in(fleet, "c0").given[0].version;
    Resealed { tenant: fleet.tenant("a").id, name: name("smtp"), version, copy: sealed(AWAY, content) }
}

fn secrets_in(fleet: &Fleet, cluster: &str) -> SecretsIntent {
    for_cluster(&fleet.state, fleet.state.cluster(cluster).expect("declared").id).tenants.remove(0).secrets
}

/// The ciphertext of the first secret in the intent of a cluster.
fn content_in(fleet: &Fleet, cluster: &str) -> Option<u8> {
    secrets_in(fleet, cluster).given[0].sealed.as_ref().map(|bytes| bytes[0])
}

/// Tenant `a` runs in `c0`, and has the secret `smtp` with the content 1.
fn fleet_with_secret() -> Fleet {
    let mut fleet = fleet_with_movers();
    fleet.must(report_secrets("c0", HOME, Vec::new()));
    fleet.must(report_secrets("c1", AWAY, Vec::new()));
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    fleet.observe("a", ObservedPhase::Running);
    fleet.must(put(&fleet, "smtp", &[HOME], 1));
    fleet
}

/// As [`fleet_with_secret`]. The tenant moves, and only its secret keeps it in the stage `Reserve`.
fn fleet_in_reserve() -> Fleet {
    let mut fleet = fleet_with_secret();
    fleet.must(Ask::MoveTenant { name: name("a"), to: None, options: OPTIONS });
    report_mover(&mut fleet, Side::Source, None);
    report_mover(&mut fleet, Side::Target, None);
    observe(&mut fleet, Side::Target, ObservedPhase::Receiving);
    fleet.settle();
    fleet
}

fn refusal(fleet: &mut Fleet, ask: impl Fn(&Fleet) -> Ask) -> String {
    let ask = ask(fleet);
    fleet.refused(ask).to_string()
}

#[test]
fn a_secret_needs_a_cluster_whose_agent_has_a_key() {
    let mut fleet = fleet_with_movers();
    for cluster in ["c0", "c1"] {
        fleet.must(Ask::CordonCluster { name: name(cluster), cordoned: true });
    }
    fleet.place("a");
    assert!(refusal(&mut fleet, |fleet| put(fleet, "smtp", &[], 1)).contains("it has no cluster yet"));
    fleet.must(Ask::CordonCluster { name: name("c0"), cordoned: false });
    fleet.settle();
    assert!(refusal(&mut fleet, |fleet| put(fleet, "smtp", &[HOME], 1)).contains("cluster c0 has reported no key"));
    fleet.must(report_secrets("c0", HOME, Vec::new()));
    assert!(refusal(&mut fleet, |fleet| put(fleet, "smtp", &[AWAY], 1)).contains("their keys have changed"));
    fleet.must(put(&fleet, "smtp", &[HOME], 1));
    assert_eq!(content_in(&fleet, "c0"), Some(1));
    assert_eq!(copy_of(&fleet.state).digest(), fleet.state.digest(), "a snapshot has the secret and the key");
    fleet.release("a");
    assert!(refusal(&mut fleet, |fleet| put(fleet, "smtp", &[HOME], 2)).contains("it is deleted"));
}

#[test]
fn secrets_wait_for_the_feature_level_and_for_the_reports_after_a_restore() {
    let mut fleet = Fleet::with_clusters(1, 2, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel::MIGRATION });
    fleet.place("a");
    assert!(refusal(&mut fleet, |fleet| put(fleet, "smtp", &[HOME], 1)).contains("upgrade all of them first"));
    let mut fleet = fleet_with_secret();
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    assert!(matches!(fleet.refused(delete(&fleet, "smtp")), Rejection::Fenced { .. }));
    fleet.must(report_secrets("c0", HOME, Vec::new()));
}

#[test]
fn the_intent_names_deleted_secrets_and_both_lists_are_limited() {
    let mut fleet = fleet_with_secret();
    let generation = fleet.state.generation(fleet.state.cluster("c0").expect("declared").id);
    fleet.must(delete(&fleet, "smtp"));
    assert_eq!(secrets_in(&fleet, "c0"), SecretsIntent { deleted: vec![name("smtp")], ..SecretsIntent::default() });
    assert!(fleet.state.generation(fleet.state.cluster("c0").expect("declared").id) > generation);
    assert_eq!(refusal(&mut fleet, |fleet| delete(fleet, "smtp")), "secret \"a/smtp\" does not exist");
    let names: Vec<String> = (0..MAX_SECRETS).map(|number| format!("s{number}")).collect();
    for secret in &names {
        fleet.must(put(&fleet, secret, &[HOME], 1));
    }
    assert!(refusal(&mut fleet, |fleet| put(fleet, "more", &[HOME], 1)).contains("which is the limit"));
    fleet.must(put(&fleet, "s0", &[HOME], 2));
    for secret in &names {
        fleet.must(delete(&fleet, secret));
    }
    fleet.must(put(&fleet, "s0", &[HOME], 3));
    assert_eq!(secrets_in(&fleet, "c0").deleted, names[1..].iter().map(|secret| name(secret)).collect::<Vec<_>>());
}

#[test]
fn a_move_copies_nothing_until_the_target_can_open_the_secrets() {
    let mut fleet = fleet_in_reserve();
    assert_eq!(next_step(&fleet.state, &fleet.tenant("a"), fleet.time), Some(Err(Waits::Secrets)));
    let id = fleet.tenant("a").id;
    let step = Command::StepMigration { id, migration: fleet.state.migration_of(id).expect("moves").id, step: Step::Copy };
    assert_eq!(fleet.command(step), Outcome::Rejected(Rejection::Stale));
    let source = secrets_in(&fleet, "c0");
    assert_eq!((source.peer, source.given[0].peer_needs_copy, content_in(&fleet, "c1")), (Some(PublicKey([AWAY; 32])), true, None));
    fleet.must(report_secrets("c0", HOME, vec![resealed(&fleet, 2)]));
    fleet.settle();
    assert_eq!((moving(&fleet).stage, content_in(&fleet, "c0"), content_in(&fleet, "c1")), (Stage::PreCopy, Some(1), Some(2)));
}

#[test]
fn only_the_cluster_that_has_a_secret_can_copy_it_and_only_its_present_version() {
    let mut fleet = fleet_in_reserve();
    fleet.add_cluster(cluster("c2", 2), 1000);
    fleet.must(report_secrets("c2", HOME, vec![resealed(&fleet, 7)]));
    fleet.must(report_secrets("c1", AWAY, vec![resealed(&fleet, 8)]));
    assert_eq!(content_in(&fleet, "c1"), None);
    let (late, entries) = (resealed(&fleet, 9), fleet.log.len());
    fleet.must(put(&fleet, "smtp", &[HOME, AWAY], 3));
    fleet.must(report_secrets("c0", HOME, vec![late, resealed(&fleet, 9)]));
    assert_eq!((content_in(&fleet, "c1"), fleet.log.len()), (Some(3), entries + 1));
}

#[test]
fn a_secret_that_changes_after_the_switch_returns_with_the_tenant() {
    let mut fleet = fleet_in_reserve();
    fleet.must(report_secrets("c0", HOME, vec![resealed(&fleet, 2)]));
    advance_to(&mut fleet, Stage::Soak);
    assert!(refusal(&mut fleet, |fleet| put(fleet, "smtp", &[AWAY], 3)).contains("set the secret again"));
    fleet.must(put(&fleet, "smtp", &[HOME, AWAY], 3));
    fleet.must(control(Control::Back));
    advance_to(&mut fleet, Stage::Cleanup);
    observe(&mut fleet, Side::Source, ObservedPhase::Absent);
    fleet.settle();
    let secrets = fleet.state.secrets_of(fleet.tenant("a").id).expect("has secrets");
    assert_eq!(secrets.given[&name("smtp")].copies, [sealed(HOME, 3)], "the copy for the other cluster is dropped");
    fleet.check();
}

#[test]
fn an_old_copy_keeps_its_secrets_and_takes_no_part_in_the_next_move() {
    let mut fleet = fleet_in_reserve();
    fleet.must(report_secrets("c0", HOME, vec![resealed(&fleet, 2)]));
    advance_to(&mut fleet, Stage::Soak);
    fleet.add_cluster(cluster("c2", 10), 1000);
    fleet.support_moves();
    fleet.must(report_secrets("c2", 12, Vec::new()));
    fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c2")), options: OPTIONS });
    assert_eq!(["c0", "c1"].map(|cluster| secrets_in(&fleet, cluster).peer), [None, Some(PublicKey([12; 32]))]);
    fleet.must(put(&fleet, "smtp", &[AWAY, 12, HOME], 3));
    assert_eq!(content_in(&fleet, "c0"), Some(3));
    fleet.must(Ask::DeleteCluster { name: name("c0"), forget: true });
    assert_eq!(fleet.state.secrets_of(fleet.tenant("a").id).expect("has secrets").given[&name("smtp")].copies.len(), 2);
}

#[test]
fn a_cluster_that_gets_its_key_back_can_open_its_secrets_again() {
    let mut fleet = fleet_with_secret();
    fleet.must(report_secrets("c0", 12, Vec::new()));
    assert_eq!(content_in(&fleet, "c0"), None);
    fleet.must(report_secrets("c0", HOME, Vec::new()));
    assert_eq!(content_in(&fleet, "c0"), Some(1));
}

#[test]
fn secrets_and_keys_end_with_their_tenants_and_clusters() {
    let mut fleet = fleet_with_secret();
    let (tenant, cluster) = (fleet.tenant("a").id, fleet.state.cluster("c0").expect("declared").id);
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    assert_eq!(secrets_in(&fleet, "c0"), SecretsIntent::default());
    fleet.observe("a", ObservedPhase::Absent);
    fleet.must(Ask::DeleteCluster { name: name("c0"), forget: false });
    assert_eq!((fleet.state.secrets_of(tenant), fleet.state.secret_key(cluster)), (None, None));
    fleet.check();
}
