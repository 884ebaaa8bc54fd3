//! Tests of single rounds, and of sides that must refuse each other's connections.

use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use super::*;

#[tokio::test]
async fn a_copy_has_the_same_root_and_content() {
    let mut pair = Pair::new().await;
    fs::create_dir_all(pair.from("a/b")).unwrap();
    fs::write(pair.from("a/b/large"), vec![7; 1_000_001]).unwrap();
    fs::write(pair.from("a/empty"), "").unwrap();
    fs::write(pair.from("a-b"), "x").unwrap();
    let (sent, received) = pair.round(1, true).await;
    assert_eq!(sent.root, received.root);
    assert_eq!((sent.files, sent.bytes), (6, 1_000_002));
    assert_eq!(sent.bytes_sent, received.bytes_sent);
    assert_eq!(fs::read(pair.to("a/b/large")).unwrap(), vec![7; 1_000_001]);
}

#[tokio::test]
async fn types_modes_times_and_odd_names_arrive() {
    let mut pair = Pair::new().await;
    let odd = pair.from("").join(std::ffi::OsStr::from_bytes(b"new\nline \xff"));
    fs::write(&odd, "x").unwrap();
    fs::set_permissions(&odd, fs::Permissions::from_mode(0o4750)).unwrap();
    fs::File::open(&odd).unwrap().set_modified(std::time::UNIX_EPOCH + std::time::Duration::new(1_000, 42)).unwrap();
    fs::hard_link(&odd, pair.from("same")).unwrap();
    fs::write(pair.from(&"ü".repeat(127)), "long").unwrap();
    fs::write(pair.from(&"x".repeat(255)), "longest").unwrap();
    symlink("../../outside", pair.from("link")).unwrap();
    let _socket = std::os::unix::net::UnixListener::bind(pair.from("socket")).unwrap();
    fs::create_dir(pair.from("closed")).unwrap();
    fs::write(pair.from("closed/file"), "y").unwrap();
    fs::set_permissions(pair.from("closed"), fs::Permissions::from_mode(0o500)).unwrap();
    let (sent, received) = pair.round(1, true).await;
    assert_eq!(sent.root, received.root);
    let copied = fs::metadata(pair.to("same")).unwrap();
    assert_eq!((copied.mode() & 0o7777, copied.mtime(), copied.mtime_nsec(), copied.nlink()), (0o4750, 1_000, 42, 2));
    assert_eq!(fs::read_link(pair.to("link")).unwrap(), Path::new("../../outside"));
    assert!(fs::metadata(pair.to("socket")).unwrap().file_type().is_socket());
}

#[tokio::test]
async fn a_later_round_replaces_and_deletes() {
    let mut pair = Pair::new().await;
    fs::write(pair.from("file"), "old").unwrap();
    fs::create_dir(pair.from("folder")).unwrap();
    fs::write(pair.from("folder/inside"), "x").unwrap();
    let (first, _) = pair.round(1, false).await;
    fs::remove_dir_all(pair.from("folder")).unwrap();
    fs::write(pair.from("folder"), "now a file").unwrap();
    fs::remove_file(pair.from("file")).unwrap();
    fs::create_dir(pair.from("file")).unwrap();
    let (sent, received) = pair.round(2, true).await;
    assert_ne!(first.root, sent.root);
    assert_eq!(sent.root, received.root);
    assert_eq!(fs::read(pair.to("folder")).unwrap(), b"now a file");
}

#[tokio::test]
async fn marker_files_stay_where_they_are() {
    let mut pair = Pair::new().await;
    fs::write(pair.from(".roadstead-volume"), "source").unwrap();
    fs::write(pair.to(".roadstead-volume"), "target").unwrap();
    fs::create_dir(pair.to("lost+found")).unwrap();
    fs::write(pair.from("file"), "x").unwrap();
    let (sent, received) = pair.round(1, true).await;
    assert_eq!(sent.root, received.root);
    assert_eq!(fs::read(pair.to(".roadstead-volume")).unwrap(), b"target");
    assert!(pair.to("lost+found").exists());
}

#[tokio::test]
async fn a_volume_that_its_tenant_empties_is_mirrored() {
    let mut pair = Pair::new().await;
    fs::write(pair.from("file"), "x").unwrap();
    pair.round(1, false).await;
    fs::remove_file(pair.from("file")).unwrap();
    pair.restart().await.check(2, true).await;
}

#[tokio::test]
async fn a_volume_that_was_emptied_before_the_copy_replaces_old_files_only_after_a_confirmation() {
    let pair = Pair::new().await;
    fs::write(pair.from(".roadstead-volume"), "mounted").unwrap();
    fs::write(pair.to("old"), "x").unwrap();
    let mut pair = pair.restart().await;
    for number in 1..3 {
        let (sent, _) = tokio::join!(pair.source.round(Round { number, is_final: false }), pair.target.next_round());
        assert!(matches!(sent, Err(Error::Volume { .. })) && pair.to("old").exists(), "{sent:?}");
    }
    fs::write(pair.from("new"), "x").unwrap();
    pair.round(3, false).await;
    assert!(!pair.to("old").exists());
}

#[tokio::test]
async fn an_empty_folder_in_place_of_the_volume_is_refused() {
    let mut pair = Pair::new().await;
    fs::write(pair.from("file"), "x").unwrap();
    pair.round(1, false).await;
    fs::rename(pair.from(""), pair.folder.path().join("not-mounted")).unwrap();
    fs::create_dir(pair.from("")).unwrap();
    for number in 2..4 {
        assert!(matches!(pair.refused(number).await, Error::Volume { .. }));
    }
    assert!(pair.to("file").exists());
}

#[tokio::test]
async fn a_volume_that_is_missing_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let identity = Identity::new(&KEY).unwrap();
    let mut settings = settings(folder.path(), "from", &identity, &identity, Link::Dial { address: "127.0.0.1:1".to_owned() });
    settings.volumes[0].path = folder.path().join("missing");
    assert!(matches!(Source::start(settings).await, Err(Error::Volume { .. })));
}

#[tokio::test]
async fn a_source_can_listen() {
    let folder = tempfile::tempdir().unwrap();
    let (ours, theirs) = (Identity::new(&KEY).unwrap(), Identity::new(&KEY).unwrap());
    let listen = Link::Listen { address: "127.0.0.1:0".parse().unwrap() };
    let source = Source::start(settings(folder.path(), "from", &ours, &theirs, listen)).await.unwrap();
    let dial = Link::Dial { address: source.address().unwrap().to_string() };
    let target = Target::start(settings(folder.path(), "to", &theirs, &ours, dial)).await.unwrap();
    let mut pair = Pair { folder, source, target };
    // The file is so large that the round opens additional connections.
    fs::write(pair.from("file"), vec![1; 20_000_000]).unwrap();
    pair.check(1, false).await;
    fs::write(pair.from("file"), vec![2; 20_000_000]).unwrap();
    pair.check(2, true).await;
}

#[tokio::test]
async fn another_certificate_is_refused() {
    let mut pair = Pair::new().await;
    fs::write(pair.from("file"), "x").unwrap();
    let address = pair.target.address().unwrap().to_string();
    let (stranger, target) = (Identity::new(&KEY).unwrap(), pair.target.settings.identity.clone());
    let mut settings = settings(pair.folder.path(), "from", &stranger, &target, Link::Dial { address });
    settings.scratch = pair.folder.path().join("stranger");
    settings.limits.connect_timeout = std::time::Duration::from_millis(500);
    let mut source = Source::start(settings).await.unwrap();
    let round = Round { number: 1, is_final: true };
    tokio::select! {
        sent = source.round(round) => assert!(matches!(sent, Err(Error::Unreachable(_) | Error::Connection(_))), "{sent:?}"),
        received = pair.target.next_round() => panic!("the target accepted a connection: {received:?}"),
    }
    assert!(!pair.to("file").exists());
}

#[tokio::test]
async fn a_copy_with_another_epoch_is_refused() {
    let mut pair = Pair::new().await;
    std::sync::Arc::make_mut(&mut pair.source.settings).key.epoch += 1;
    let round = Round { number: 1, is_final: true };
    let (sent, received) = tokio::join!(pair.source.round(round), pair.target.next_round());
    assert!(matches!(sent, Err(Error::Mismatch(_) | Error::Peer(_))), "{sent:?}");
    assert!(matches!(received, Err(Error::Mismatch(_) | Error::Peer(_))), "{received:?}");
}

#[test]
fn an_identity_survives_pem() {
    let identity = Identity::new(&KEY).unwrap();
    let read = Identity::from_pem(identity.to_pem()).unwrap();
    assert_eq!(read.fingerprint(), identity.fingerprint());
    assert_eq!(identity.fingerprint().to_string().parse::<Fingerprint>().unwrap(), identity.fingerprint());
}
