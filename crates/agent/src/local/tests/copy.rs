//! Tests of copies between two clusters.

use std::collections::BTreeMap;

use roadstead_class::{Manifest, ObjectId, Rendered, SecretPlan, SecretSource};
use roadstead_core::model::Name;
use roadstead_core::model::intent::TenantIntent;
use roadstead_mover::{CopyKey, Identity, Round};

use super::*;
use crate::copier::Copier;

fn desired(role: Role) -> DesiredTenant {
    let intent: TenantIntent = roadstead_wire::intent::intent(&tenant(role)).unwrap();
    DesiredTenant { intent, rendered: Err("the test needs no class".to_owned()) }
}

async fn create(cluster: &LocalInterpreter, desired: &DesiredTenant, volumes: &[&str]) {
    cluster.execute(desired, &Action::Claim).await.unwrap();
    for name in volumes {
        cluster.execute(desired, &Action::MakeVolume(Name::new(name).unwrap())).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_waits_for_the_volumes_of_the_class_and_includes_a_detached_volume() {
    let folder = tempfile::tempdir().unwrap();
    let [from, to] = ["from", "to"].map(|name| LocalInterpreter::open(&folder.path().join(name), name, Capacity::default()).unwrap());
    let file = |cluster: &str| folder.path().join(cluster).join("tenants/acme-0000000000000007/volumes/extra/file");
    let (sends, receives) = (desired(Role::Stopped), desired(Role::Receive));
    create(&from, &sends, &["data", "extra"]).await;
    std::fs::write(file("from"), "precious").unwrap();
    // The source has lost another detached volume, which only the target still has.
    create(&from, &sends, &["lost"]).await;
    std::fs::remove_dir_all(file("from").parent().unwrap().with_file_name("lost")).unwrap();

    let key = CopyKey { tenant: uuid::Uuid::from_u128(7), migration: 1, epoch: 0 };
    let (ours, theirs) = (Identity::new(&key).unwrap(), Identity::new(&key).unwrap());
    let part = CopyPart { side: Side::Target, key, identity: theirs.clone(), peer: ours.fingerprint(), peer_address: String::new() };
    let (target, ()) = tokio::join!(to.start_copy(&receives, part), create(&to, &receives, &["lost", "data"]));
    let mut target = target.unwrap();
    let part = CopyPart { side: Side::Source, key, identity: ours, peer: theirs.fingerprint(), peer_address: target.address().unwrap() };
    let mut source = from.start_copy(&sends, part).await.unwrap();

    let round = Round { number: 1, is_final: true };
    lock(&from.tenant(&sends)).killed.push("process db".to_owned());
    let (sent, received) = tokio::try_join!(source.round(&sends, round), target.round(&receives, round)).unwrap();
    assert_eq!(sent.root, received.root);
    assert!(sent.differences.concat().contains("the stop has killed process db"));
    assert_eq!(std::fs::read_to_string(file("to")).unwrap(), "precious");
    assert_eq!(to.observe(&receives).unwrap().volumes.len(), 3, "the volume is recorded, so the next move includes it too");
    assert!(file("to").parent().unwrap().with_file_name("lost").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_has_lost_a_generated_secret_sends_no_round() {
    let folder = tempfile::tempdir().unwrap();
    let from = LocalInterpreter::open(folder.path(), "from", Capacity::default()).unwrap();
    let id = ObjectId { api_version: "v1".to_owned(), kind: "Secret".to_owned(), name: "db".to_owned() };
    let (manifest, source) =
        (Manifest { id, body: serde_json::json!({}) }, SecretSource::Generate { keys: [("password".to_owned(), 16)].into() });
    let secrets = vec![SecretPlan { manifest, source, texts: BTreeMap::new(), restart_on_change: false }];
    let sends = DesiredTenant { rendered: Ok(Arc::new(Rendered { secrets, ..Rendered::default() })), ..desired(Role::Run) };
    create(&from, &sends, &["data"]).await;
    from.execute(&sends, &Action::Put(Part::Secrets)).await.unwrap();

    let key = CopyKey { tenant: uuid::Uuid::from_u128(7), migration: 1, epoch: 0 };
    let (identity, peer) = (Identity::new(&key).unwrap(), Identity::new(&key).unwrap().fingerprint());
    let part = CopyPart { side: Side::Source, key, identity, peer, peer_address: "127.0.0.1:0".to_owned() };
    let mut source = from.start_copy(&sends, part).await.unwrap();
    let secret = folder.path().join("tenants/acme-0000000000000007/secrets/db");
    for path in [secret.join("password"), secret] {
        std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path)).unwrap();
        let error = source.round(&sends, Round { number: 1, is_final: false }).await.unwrap_err();
        assert!(format!("{error:?}").contains("the generated secret db is lost"), "{error:?}");
    }
}
