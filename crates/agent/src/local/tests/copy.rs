//! Tests of copies between two clusters.

use roadstead_core::id::Name;
use roadstead_core::intent::TenantIntent;
use roadstead_mover::{CopyKey, Identity, Round};

use super::*;
use crate::copier::Copier;

fn desired(role: Role) -> DesiredTenant {
    let intent: TenantIntent = crate::wire::intent(&tenant(role)).unwrap();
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
    let (sent, received) = tokio::try_join!(source.round(&sends, round), target.round(&receives, round)).unwrap();
    assert_eq!(sent.root, received.root);
    assert_eq!(std::fs::read_to_string(file("to")).unwrap(), "precious");
    assert_eq!(to.observe(&receives).unwrap().volumes.len(), 3, "the volume is recorded, so the next move includes it too");
    assert!(file("to").parent().unwrap().with_file_name("lost").exists());
}
