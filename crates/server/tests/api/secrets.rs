//! Secrets that callers give to tenants. The tests play the agent, with a real key.

use std::path::Path;

use roadstead_api::v1;
use roadstead_api::v1::agent_service_client::AgentServiceClient;
use roadstead_api::v1::secret::{State, Use};
use roadstead_api::v1::secret_service_client::SecretServiceClient;
use roadstead_core::model::{Name, TenantId};
use roadstead_seal::{ClusterKey, Error};
use tonic::Code;

use crate::api::retrying::RetryingChannel;
use crate::api::world::{World, fields, new_id, next, place, put_class, reason, spec};
use crate::harness::until;

type Secrets = SecretServiceClient<RetryingChannel>;

const PASSWORD: &str = "correct horse battery staple";

fn put(name: &str, keys: &[&str]) -> v1::PutSecretRequest {
    let values = keys.iter().map(|key| ((*key).to_owned(), PASSWORD.into())).collect();
    v1::PutSecretRequest { request_id: new_id(), tenant: "anvils".into(), name: name.into(), values, dry_run: false }
}

/// The tenant `anvils` in the cluster `c0`, and a client of its owner. The class asks for `smtp`, and optionally for `licence`.
async fn world(replicas: usize) -> (World, Secrets) {
    let mut world = World::with_clusters(replicas, 1).await;
    let mut request = put_class("mailer", "1.0.0");
    let secrets = r#"[{"name": "smtp", "given": ["password"]}, {"name": "licence", "given": ["key"], "optional": true}]"#;
    request.class.as_mut().unwrap().template_json = format!(r#"{{"secrets": {secrets}}}"#);
    world.fleet.put_class(request).await.unwrap();
    let spec = Some(v1::TenantSpec { class: "mailer".into(), ..spec("acme") });
    world.placement.place_tenant(v1::PlaceTenantRequest { spec, ..place("anvils", "acme") }).await.unwrap();
    let client = Secrets::new(world.connect("client", "portal", &["acme"]).await);
    (world, client)
}

/// Reports a new key as the agent of `c0`, until the feature level lets the service record it.
async fn report_key(world: &World, client: &Secrets) -> ClusterKey {
    let (key, agent) = (ClusterKey::generate(), AgentServiceClient::new(world.connect("agent", "c0", &[]).await));
    let secrets = Some(v1::SecretsReport { key: key.public().0.to_vec().into(), ..Default::default() });
    let report = v1::ObserveRequest { uid: "uid-c0".into(), secrets, ..Default::default() };
    until("the key is recorded", || async {
        agent.clone().observe(report.clone()).await.ok()?;
        client.clone().put_secret(v1::PutSecretRequest { dry_run: true, ..put("smtp", &["password"]) }).await.ok()
    })
    .await;
    key
}

async fn list(client: &mut Secrets) -> Vec<(String, State, Use)> {
    let answer = client.list_secrets(v1::ListSecretsRequest { tenant: "anvils".into(), ..Default::default() }).await.unwrap().into_inner();
    assert!(!format!("{answer:?}").contains(PASSWORD));
    answer.secrets.iter().map(|secret| (secret.name.clone(), secret.state(), secret.class_use())).collect()
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

/// Whether any file below a path contains a text.
fn is_stored(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| is_stored(&entry.path(), text)),
        Err(_) => std::fs::read(path).is_ok_and(|bytes| contains(&bytes, text)),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_agent_can_open_a_secret_and_no_replica_stores_its_plain_text() {
    let (mut world, mut client) = world(3).await;
    let key = report_key(&world, &client).await;
    client.put_secret(put("smtp", &["password", "a-key-is-not-encrypted"])).await.unwrap();

    let mut agent = AgentServiceClient::new(world.connect("agent", "c0", &[]).await);
    let mut intents = agent.watch_intent(v1::WatchIntentRequest { uid: "uid-c0".into() }).await.unwrap().into_inner();
    let tenant = next(&mut intents).await.tenants.remove(0);
    let (id, sealed) = (TenantId(u64::from_str_radix(&tenant.uid, 16).unwrap()), tenant.secrets.unwrap().given.remove(0).sealed);
    let (smtp, licence) = (Name::new("smtp").unwrap(), Name::new("licence").unwrap());
    let values = key.open(id, &smtp, &sealed).unwrap();
    assert_eq!(values.expose()["password"], PASSWORD.as_bytes());
    assert_eq!(format!("{values:?}"), r#"{"a-key-is-not-encrypted", "password"}"#);
    assert_eq!(ClusterKey::from_bytes(&key.to_bytes()).unwrap().open(id, &smtp, &sealed), Ok(values));
    assert_eq!(ClusterKey::generate().open(id, &smtp, &sealed), Err(Error::Unreadable));
    assert_eq!(key.open(TenantId(id.0 + 1), &smtp, &sealed), Err(Error::Unreadable));
    assert_eq!(key.open(id, &licence, &sealed), Err(Error::Unreadable));
    assert_eq!(key.open(id, &smtp, &sealed[..sealed.len() - 1]), Err(Error::Unreadable));

    for replica in &world.group.replicas {
        until("the replica has stored the secret", || async { is_stored(&replica.data, "a-key-is-not-encrypted").then_some(()) }).await;
        assert!(!is_stored(&replica.data, PASSWORD));
    }
    // Snapshots and backups are compressed, so search the state that they contain.
    let state = world.group.read(0).await;
    let stored = postcard::to_vec(state.secrets_of(id).unwrap()).unwrap();
    assert!(contains(&stored, "a-key-is-not-encrypted") && !contains(&stored, PASSWORD));
    let events = v1::ListTenantEventsRequest { name: "anvils".into() };
    let events = format!("{:?}", world.placement.list_tenant_events(events).await.unwrap());
    assert!(events.contains("the secret smtp was set") && events.contains("client:portal") && !events.contains(PASSWORD), "{events}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_agents_can_open_the_credentials_of_a_store_and_no_replica_stores_their_plain_text() {
    let (world, client) = world(3).await;
    let (key, mut agent) = (report_key(&world, &client).await, AgentServiceClient::new(world.connect("agent", "c0", &[]).await));
    let operator = v1::backup_service_client::BackupServiceClient::new(world.connect("operator", "ann", &[]).await);
    let recovery_key = roadstead_seal::repository::key_text(key.public().0);
    let spec = Some(v1::BackupStoreSpec { location: "s3:s3.example/bucket".into(), recovery_key, ..Default::default() });
    let store = Some(v1::BackupStore { name: "vault".into(), spec, ..Default::default() });
    operator.clone().put_backup_store(v1::PutBackupStoreRequest { store, ..Default::default() }).await.unwrap();
    agent
        .observe(v1::ObserveRequest {
            uid: "uid-c0".into(),
            mover_support: Some(Default::default()),
            settings_json: "{}".into(),
            ..Default::default()
        })
        .await
        .unwrap();
    let give = async |keys: &[&str], remove| {
        let request = v1::PutStoreCredentialsRequest { name: "vault".into(), values: put("", keys).values, remove, ..Default::default() };
        operator.clone().put_store_credentials(request).await
    };
    let pair = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    for (keys, remove) in [(&pair[..1], false), (&[], false), (&[PASSWORD], false), (&pair, true)] {
        let refused = give(keys, remove).await.unwrap_err();
        assert!(fields(&refused) == ["values"] && !format!("{refused:?}").contains(PASSWORD), "{refused:?}");
    }
    give(&pair, false).await.unwrap();

    let mut intents = agent.watch_intent(v1::WatchIntentRequest { uid: "uid-c0".into() }).await.unwrap().into_inner();
    let sealed = next(&mut intents).await.stores.unwrap().credentials.remove(0).sealed;
    assert_eq!(key.open(roadstead_seal::OF_STORES, &Name::new("vault").unwrap(), &sealed).unwrap().expose()[pair[1]], PASSWORD.as_bytes());
    for replica in &world.group.replicas {
        until("the replica has stored the credentials", || async { is_stored(&replica.data, pair[1]).then_some(()) }).await;
        assert!(!is_stored(&replica.data, PASSWORD));
    }
    give(&[], true).await.unwrap();
    while next(&mut intents).await.stores.is_none_or(|stores| !stores.credentials.is_empty()) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_shows_what_the_class_asks_for_and_what_the_tenant_has() {
    let (world, mut client) = world(1).await;
    let row = |name: &str, state, class_use| (name.to_owned(), state, class_use);
    let missing = [row("licence", State::Missing, Use::Optional), row("smtp", State::Missing, Use::Required)];
    report_key(&world, &client).await;
    assert_eq!(list(&mut client).await, missing, "a dry run sets nothing");
    client.put_secret(put("smtp", &["password"])).await.unwrap();
    client.put_secret(put("spare", &["key"])).await.unwrap();
    assert_eq!(list(&mut client).await[1..], [row("smtp", State::Set, Use::Required), row("spare", State::Set, Use::None)]);
    report_key(&world, &client).await;
    assert_eq!(list(&mut client).await[1], row("smtp", State::Unreadable, Use::Required));

    let delete = |name: &str| v1::DeleteSecretRequest { request_id: new_id(), tenant: "anvils".into(), name: name.into(), dry_run: false };
    let first = delete("smtp");
    let answer = client.delete_secret(first.clone()).await.unwrap().into_inner();
    assert_eq!(client.delete_secret(first).await.unwrap().into_inner(), answer, "a retry gets the first answer");
    assert_eq!(client.delete_secret(delete("smtp")).await.unwrap_err().code(), Code::NotFound);
    client.delete_secret(delete("spare")).await.unwrap();
    assert_eq!(list(&mut client).await, missing);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_are_refused_without_repeating_a_value() {
    let (world, mut client) = world(1).await;
    report_key(&world, &client).await;
    let large = v1::PutSecretRequest { values: [("password".into(), vec![0; 70_000].into())].into(), ..put("smtp", &[]) };
    for request in [put("smtp", &[]), put("smtp", &["user"]), put("smtp", &["password", "../x"]), put("smtp", &[PASSWORD]), large] {
        let refused = client.put_secret(request).await.unwrap_err();
        assert_eq!(fields(&refused), ["values"]);
        assert!(!refused.message().contains(PASSWORD), "{refused}");
    }
    let mut stranger = Secrets::new(world.connect("client", "other", &["bolt"]).await);
    assert_eq!(reason(&stranger.put_secret(put("smtp", &["password"])).await.unwrap_err()).1, "NOT_FOUND");

    // The fingerprint in the log does not depend on the values, so a request with other values counts as a retry.
    let first = put("smtp", &["password"]);
    let other_values = v1::PutSecretRequest { values: [("password".into(), "other".into())].into(), ..first.clone() };
    let answer = client.put_secret(first).await.unwrap().into_inner();
    assert_eq!(client.put_secret(other_values).await.unwrap().into_inner(), answer);
}

/// The ciphertext comes from a second implementation of RFC 9180. Never change it: logs and backups contain this format.
#[test]
fn a_stored_ciphertext_can_be_opened() {
    let hex = "fce07d96c998558bdc02d6efce420a2f5be724fc0aeb3bfd388745708e037c462c7314b3895d8358f4c47cd76119cf1ccd215f87cf";
    let sealed: Vec<u8> = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    let values = ClusterKey::from_bytes(&[7; 32]).unwrap().open(TenantId(5), &Name::new("smtp").unwrap(), &sealed).unwrap();
    assert_eq!(values.expose()["k"], b"v");
}
