//! Tests of targets that cannot store everything, and of what a copy names because it leaves it out.

use std::os::unix::fs::{FileExt, PermissionsExt, chown};
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{FallocateFlags, IFlags, XattrFlags};

use super::mounts::{Mount, or_not_run};
use super::*;

/// Checks that a file which `prepare` has changed is refused before anything is copied, and is copied when `kind` is accepted.
async fn refused_unless_accepted(target: Result<Mount, String>, kind: &str, prepare: impl Fn(&Path)) {
    let Some(target) = or_not_run(target) else { return };
    let (from, to) = (tempfile::tempdir().unwrap(), target.folder("to"));
    fs::write(from.path().join("odd"), "content").unwrap();
    prepare(&from.path().join("odd"));
    let mut pair = Pair::between(from.path(), &to, "").await;
    let (sent, received) = tokio::join!(pair.source.round(Round { number: 1, is_final: false }), pair.target.next_round());
    assert!(matches!(sent, Err(Error::Peer(_))), "{sent:?}");
    let error = received.unwrap_err();
    let is_named = matches!(&error, Error::Unstorable(why) if why.contains("cannot store") && why.contains(&format!("`{kind}`")));
    assert!(is_named && error.outlook() == Outlook::Lasting, "{error}");
    assert_eq!(fs::read_dir(&to).unwrap().count(), 0);

    let mut pair = Pair::between(from.path(), &to, kind).await;
    settle().await;
    // The second round finds no change, and must still name the difference.
    for number in 1..3 {
        let (sent, received) = pair.round(number, number == 2).await;
        assert_eq!(sent.root, received.root);
        assert!(sent.differences.iter().any(|text| text.contains("operator has accepted")), "{sent:?}");
    }
    assert_eq!(fs::read(to.join("odd")).unwrap(), b"content");
}

#[tokio::test]
async fn owners_that_the_target_refuses_or_ignores_need_consent() {
    for options in ["--chown-deny --chgrp-deny", "--chown-ignore --chgrp-ignore"] {
        refused_unless_accepted(Mount::fuse(options, None), "owners", |path| chown(path, Some(1000), Some(1000)).unwrap()).await;
    }
}

#[tokio::test]
async fn modes_that_the_target_refuses_or_ignores_need_consent() {
    for options in ["--chmod-deny", "--chmod-ignore --perms=0777"] {
        let prepare = |path: &Path| fs::set_permissions(path, fs::Permissions::from_mode(0o640)).unwrap();
        refused_unless_accepted(Mount::fuse(options, None), "modes", prepare).await;
    }
}

#[tokio::test]
async fn a_time_after_2038_needs_consent_if_the_target_ends_there() {
    let prepare = |path: &Path| fs::File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::new(1 << 32, 5)).unwrap();
    refused_unless_accepted(Mount::image("mkfs.xfs -q -m bigtime=0", 300), "times", prepare).await;
}

#[tokio::test]
async fn attributes_that_the_target_cannot_hold_need_consent() {
    let prepare = |path: &Path| rustix::fs::setxattr(path, "user.large", &[1; 2_000], XattrFlags::empty()).unwrap();
    for target in [Mount::fuse("--xattr-none", None), Mount::image("mkfs.ext4 -q -b 1024 -I 256", 8)] {
        refused_unless_accepted(target, "attributes", prepare).await;
    }
}

#[tokio::test]
async fn hard_links_need_consent_if_the_target_has_none() {
    let prepare = |path: &Path| fs::hard_link(path, path.with_extension("link")).unwrap();
    refused_unless_accepted(Mount::fuse("--hide-hard-links", None), "hard-links", prepare).await;
}

#[tokio::test]
async fn whole_seconds_are_stated_and_hide_no_change() {
    let Some(disk) = or_not_run(Mount::image("mkfs.ext4 -q -I 128", 8)) else { return };
    let mut pair = Pair::new().await;
    pair.point(&disk.path, "to");
    for (number, content) in [(1, "old"), (2, "new")] {
        fs::write(pair.from("file"), content).unwrap();
        fs::File::open(pair.from("file")).unwrap().set_modified(UNIX_EPOCH + Duration::new(1_000, number)).unwrap();
        let (sent, _) = pair.round(number, true).await;
        assert!(matches!(&sent.differences[..], [text] if text.contains("rounded down")), "{sent:?}");
        assert_eq!(fs::read_to_string(pair.to("file")).unwrap(), content);
    }
}

#[tokio::test]
async fn a_limit_that_the_trial_misses_is_reported_with_the_first_path() {
    // This storage drops only the bits that make a file executable for its group.
    let Some(disk) = or_not_run(Mount::fuse("--chmod-filter=g-x", None)) else { return };
    let mut pair = Pair::new().await;
    pair.point(&disk.path, "to");
    fs::write(pair.from("tool"), "x").unwrap();
    for (path, mode) in [("", 0o700), ("tool", 0o750)] {
        fs::set_permissions(pair.from(path), fs::Permissions::from_mode(mode)).unwrap();
    }
    let error = pair.refused(1).await;
    assert_eq!(error.to_string(), r#"the copy differs from the original: volume data: "tool" has another mode in the target"#);
    assert_eq!(error.outlook(), Outlook::PassingOnce);
}

#[tokio::test]
async fn what_is_not_copied_is_named_in_every_round() {
    let mut pair = Pair::new().await;
    let file = |name: &str| fs::File::create(pair.from(name)).unwrap();
    let flagged = file("flagged");
    let flags = rustix::fs::ioctl_getflags(&flagged).and_then(|flags| rustix::fs::ioctl_setflags(&flagged, flags | IFlags::NODUMP));
    let Some(()) = or_not_run(flags.map_err(|errno| format!("the temporary folder has no file flags: {errno}"))) else { return };
    rustix::fs::fallocate(file("log"), FallocateFlags::KEEP_SIZE, 0, 4 << 20).unwrap();
    file("shared");
    fs::hard_link(pair.from("shared"), pair.folder.path().join("outside")).unwrap();
    fs::create_dir(pair.from(".roadstead-mover")).unwrap();
    settle().await;
    for number in 1..3 {
        let (sent, _) = pair.round(number, number == 2).await;
        let expected = [("reserved", ".roadstead-mover"), ("other names", "shared"), ("flags", "flagged"), ("reserved space", "log")];
        let is_named = |(text, (what, path)): (&String, (&str, &str))| text.contains(what) && text.ends_with(&format!("{path:?}"));
        assert!(sent.differences.len() == expected.len() && sent.differences.iter().zip(expected).all(is_named), "{sent:?}");
    }
}

#[tokio::test]
async fn lost_and_found_is_copied_when_it_gets_content() {
    let mut pair = Pair::new().await;
    fs::create_dir(pair.from("lost+found")).unwrap();
    settle().await;
    pair.round(1, false).await;
    assert!(!pair.to("lost+found").exists());
    fs::write(pair.from("lost+found/#12"), "recovered").unwrap();
    assert_eq!(pair.check(2, true).await.differences, [""; 0]);
}

#[tokio::test]
async fn holes_need_no_working_space() {
    const SIZE: u64 = 4 << 40;
    let mut pair = Pair::new().await;
    let file = fs::File::create(pair.from("lastlog")).unwrap();
    // Visiting each segment of the hole would take minutes.
    for number in 1..4 {
        file.write_all_at(b"login", SIZE + u64::from(number) * 20_000).unwrap();
        if number == 3 {
            fs::remove_dir_all(pair.folder.path().join("from-scratch")).unwrap();
            pair = pair.restart().await;
        }
        pair.round(number, true).await;
    }
    let mut content = [0; 5];
    fs::File::open(pair.to("lastlog")).unwrap().read_exact_at(&mut content, SIZE + 60_000).unwrap();
    assert_eq!(&content, b"login");
    for side in ["from-scratch", "to-scratch"] {
        let used = fs::metadata(pair.folder.path().join(side).join("blocks-0")).unwrap().blocks() * 512;
        assert!(used < 1 << 20, "{side}: {used}");
    }
}

/// A pair in which one side offers only revision 0 of the protocol.
async fn with_revision_0() -> Pair {
    let mut pair = Pair::new().await;
    std::sync::Arc::get_mut(&mut pair.target.endpoint).unwrap().revision = 0;
    pair
}

#[tokio::test]
async fn with_revision_0_files_are_copied_and_lost_and_found_is_named() {
    let mut pair = with_revision_0().await;
    fs::create_dir(pair.from("lost+found")).unwrap();
    for path in ["file", "lost+found/#12"] {
        fs::write(pair.from(path), "x").unwrap();
    }
    let (sent, received) = pair.round(1, true).await;
    assert!(sent.root == received.root && pair.to("file").exists());
    assert!(matches!(&sent.differences[..], [text] if text.contains("lost+found")), "{sent:?}");
    assert!(matches!(&received.differences[..], [text] if text.contains("too old")), "{received:?}");
}

#[tokio::test]
async fn a_hard_link_from_a_source_of_revision_0_is_refused() {
    let mut pair = with_revision_0().await;
    fs::write(pair.from("file"), "x").unwrap();
    fs::hard_link(pair.from("file"), pair.from("link")).unwrap();
    let (_, received) = tokio::join!(pair.source.round(Round { number: 1, is_final: false }), pair.target.next_round());
    assert!(received.is_err_and(|error| error.outlook() == Outlook::NeedsOperator && error.to_string().contains("upgrade")));
}

#[test]
fn a_stash_is_cleared_although_fuse_still_hides_a_file_in_it() {
    let Some(share) = or_not_run(Mount::fuse("", None)) else { return };
    let stash = share.folder(".roadstead-mover");
    let open = fs::File::create(stash.join("file")).unwrap();
    let top = rustix::fs::open(&share.path, rustix::fs::OFlags::RDONLY, rustix::fs::Mode::empty()).unwrap();
    fs::remove_file(stash.join("file")).unwrap();
    assert!(fs::remove_dir(&stash).is_err(), "the open file keeps the folder from being removed");
    drop(open);
    crate::writer::remove_emptied_folder(&top, b".roadstead-mover").unwrap();
}
