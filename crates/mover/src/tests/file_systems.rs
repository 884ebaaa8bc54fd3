//! Tests of copies between different file systems. rsync, which shares no code with this crate, compares the results.

use std::os::unix::fs::{FileExt, lchown};

use rustix::fs::XattrFlags;

use super::mounts::{Mount, or_not_run, run};
use super::*;

fn btrfs() -> Result<Mount, String> {
    Mount::image("mkfs.btrfs -q", 300)
}

/// What rsync would have to change, judged by content and all metadata.
fn rsync_differences(from: &Path, to: &Path) -> String {
    // `-A` compares ACLs. The filters hide the extended attributes in which file systems keep them.
    let rsync = "rsync -naHAXci --modify-window=-1 --numeric-ids --delete --filter=-x_system.* --filter=-x_trusted.SGI_ACL_*";
    run(rsync, &[&from.join(""), &to.join("")]).unwrap()
}

/// Creates the subvolume `live` and its snapshot. Both have files with the same inode numbers: one has changed since, and one has not.
fn add_snapshot(top: &Path) {
    let live = top.join("live");
    run("btrfs subvolume create", &[&live]).unwrap();
    for name in ["changed", "same"] {
        fs::write(live.join(name), "yesterday").unwrap();
        fs::hard_link(live.join(name), live.join(format!("{name}.link"))).unwrap();
    }
    run("btrfs subvolume snapshot -r", &[&live, &top.join("before")]).unwrap();
    fs::write(live.join("changed"), "today....").unwrap();
}

/// Changes the owner, an attribute, an ACL or the holes of an entry, if it exists.
fn change_metadata(top: &Path, random: &mut Random) {
    let path = top.join(["a", "b", "c", "a/a", "a/b"][random.below(5)]);
    let _ = match random.below(4) {
        0 => lchown(&path, Some(random.below(3) as u32), Some(random.below(3) as u32)),
        1 => rustix::fs::lsetxattr(&path, "user.note", &random.next().to_le_bytes(), XattrFlags::empty()).map_err(Into::into),
        2 => rustix::fs::lsetxattr(&path, metadata::ACCESS_ACL, &metadata::acl(random.below(9) as u32), XattrFlags::empty())
            .map_err(Into::into),
        _ => fs::File::options().write(true).open(&path).and_then(|file| file.write_all_at(b"far", 1 << (19 + random.below(5)))),
    };
}

#[tokio::test]
async fn random_changes_arrive_from_each_file_system_to_each() {
    let set_up = || {
        run("rsync --version", &[])?;
        let btrfs = btrfs()?;
        // In front of btrfs, FUSE hides the device numbers that tell subvolumes apart.
        let fuse = Mount::fuse("", Some(&btrfs.path.join("behind-fuse")))?;
        Ok([
            ("fuse", fuse),
            ("btrfs", btrfs),
            ("ext4", Mount::image("mkfs.ext4 -q -I 256", 300)?),
            ("xfs", Mount::image("mkfs.xfs -q", 300)?),
        ])
    };
    let Some(mounts) = or_not_run(set_up()) else { return };
    let first_seed: u64 = std::env::var("ROADSTEAD_MOVER_FIRST_SEED").map_or(0, |seed| seed.parse().unwrap());
    let routes = mounts.iter().flat_map(|from| mounts.iter().map(move |to| (from, to)));
    for (seed, ((from_name, from), (to_name, to))) in (first_seed..).zip(routes) {
        let (original, copy) = (format!("from-{seed}"), format!("to-{seed}"));
        let mut pair = Pair::between(&from.folder(&original), &to.folder(&copy), "").await;
        let (original, copy, mut random) = (from.backing.join(original), to.backing.join(copy), Random(seed));
        let has_subvolumes = ["fuse", "btrfs"].contains(from_name);
        if has_subvolumes {
            add_snapshot(&original);
        }
        for number in 1..4 {
            let top = pair.from(if has_subvolumes && number == 2 { "live" } else { "" });
            (0..120).for_each(|_| rounds::change(&top, &mut random));
            (0..10).for_each(|_| change_metadata(&top, &mut random));
            println!("seed {seed}, from {from_name} to {to_name}, round {number}");
            pair.round(number, number > 1).await;
            assert_eq!(rsync_differences(&original, &copy), "");
        }
    }
}

#[tokio::test]
async fn a_tenant_returns_to_a_volume_with_subvolumes() {
    let Some(disk) = or_not_run(run("rsync --version", &[]).and_then(|_| btrfs())) else { return };
    let (home, away) = (disk.folder("home"), disk.folder("away"));
    add_snapshot(&home);
    let (sent, _) = Pair::between(&home, &away, "").await.round(1, true).await;
    assert_eq!(sent.differences, [r#"volume data: subvolumes and snapshots become plain folders: "before" and 1 more"#]);
    let mut back = Pair::between(&away, &home, "").await;
    fs::write(away.join("live/new"), "x").unwrap();
    back.round(1, false).await;
    fs::rename(away.join("live/new"), away.join("renamed")).unwrap();
    back.round(2, true).await;
    assert_eq!(rsync_differences(&away, &home), "");
}

#[tokio::test]
async fn a_change_is_found_on_storage_without_change_times() {
    let Some(disk) = or_not_run(Mount::fuse("--ctime-from-mtime", None)) else { return };
    let mut pair = Pair::between(&disk.folder("from"), &disk.folder("to"), "").await;
    for (number, content) in [(1, "old"), (2, "new")] {
        fs::write(pair.from("file"), content).unwrap();
        fs::File::open(pair.from("file")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        pair.round(number, true).await;
        assert_eq!(fs::read_to_string(disk.backing.join("to/file")).unwrap(), content);
    }
}

#[tokio::test]
async fn holes_that_the_source_reports_as_data_stay_holes() {
    use std::os::unix::fs::MetadataExt;
    let Some(disk) = or_not_run(run("rsync --version", &[]).and_then(|_| Mount::fuse("", None))) else { return };
    let (from, to) = (disk.folder("from"), tempfile::tempdir().unwrap());
    let mut pair = Pair::between(&from, to.path(), "").await;
    let file = fs::File::create(from.join("sparse")).unwrap();
    file.set_len(32 << 20).unwrap();
    // The second round turns data into zeros.
    for (number, byte) in [(1, 7), (2, 0)] {
        file.write_all_at(&[byte; 100_000], 5_000_000).unwrap();
        pair.round(number, true).await;
        assert_eq!(rsync_differences(&from, to.path()), "");
        assert!(fs::metadata(to.path().join("sparse")).unwrap().blocks() * 512 < 1 << 20);
    }
}

#[tokio::test]
async fn hard_links_that_the_source_hides_are_named_in_every_round_and_never_joined() {
    let Some(disk) = or_not_run(Mount::fuse("--hide-hard-links", None)) else { return };
    let mut pair = Pair::new().await;
    pair.point(&disk.folder("from"), "from");
    for name in ["a", "b"] {
        fs::write(pair.from(name), name).unwrap();
    }
    let unknown = pair.round(1, false).await.0.differences;
    assert!(matches!(&unknown[..], [text] if text.contains("hard links, if there are any")), "{unknown:?}");
    fs::hard_link(pair.from("a"), pair.from("c")).unwrap();
    for number in [2, 3] {
        let named = pair.round(number, number == 3).await.0.differences;
        assert!(matches!(&named[..], [text] if text.contains("seem to be hard links") && text.ends_with(r#": "c""#)), "{named:?}");
        assert_eq!(["a", "b", "c"].map(|name| fs::read_to_string(pair.to(name)).unwrap()), ["a", "b", "a"]);
        assert_eq!(fs::metadata(pair.to("c")).unwrap().nlink(), 1);
    }
}

#[tokio::test]
async fn a_mount_inside_of_a_volume_is_refused_by_name() {
    let Some(outer) = or_not_run(Mount::image("mkfs.ext4 -q", 8)) else { return };
    let mut pair = Pair::new().await;
    pair.point(&outer.path, "from");
    run("mount -t tmpfs inner", &[&outer.folder("inner")]).unwrap();
    let error = pair.refused(1).await;
    assert!(error.outlook() == Outlook::NeedsOperator && error.to_string().contains(r#"is mounted at "inner""#), "{error}");
}

#[tokio::test]
async fn an_empty_volume_without_history_is_mirrored_only_if_its_file_system_is_mounted() {
    let Some(disk) = or_not_run(Mount::image("mkfs.ext4 -q", 8)) else { return };
    let (mut pair, bare) = (Pair::new().await, tempfile::tempdir().unwrap());
    fs::write(pair.to("old"), "x").unwrap();
    // Kubernetes mounts a volume of the type `local` like this, even if the node has not mounted the disk.
    run("mount --bind", &[bare.path(), &pair.from("")]).unwrap();
    let (sent, _) = tokio::join!(pair.source.round(Round { number: 1, is_final: true }), pair.target.next_round());
    run("umount -l", &[&pair.from("")]).unwrap();
    assert!(matches!(sent, Err(Error::Volume { .. })) && pair.to("old").exists(), "{sent:?}");
    pair.point(&disk.path, "from");
    pair.round(2, true).await;
    assert!(!pair.to("old").exists());
}

#[tokio::test]
async fn files_that_were_replaced_fit_into_a_volume_that_is_mostly_full() {
    let Some(disk) = or_not_run(Mount::image("mkfs.ext4 -q -m 0 -I 256", 16)) else { return };
    let mut pair = Pair::new().await;
    pair.point(&disk.path, "to");
    // The last name comes first in the walk, and its predecessor is emptied instead of deleted.
    for (number, name) in (1..).zip(["b", "c", "a"]) {
        fs::write(pair.from(name), vec![number as u8; 10 << 20]).unwrap();
        pair.round(number, true).await;
        if name == "b" { fs::remove_file(pair.from(name)) } else { fs::write(pair.from(name), "") }.unwrap();
    }
}

#[test]
fn a_trial_names_what_a_share_cannot_store_and_leaves_no_file() {
    let Some(disk) = or_not_run(Mount::fuse("--chown-ignore --chmod-ignore --xattr-none", None)) else { return };
    let volume = crate::VolumePath { name: "data".to_owned(), path: disk.folder("data") };
    let kinds = crate::unstorable_kinds(&volume).unwrap();
    assert_eq!(kinds, ["owners", "modes", "attributes"]);
    assert_eq!(fs::read_dir(&volume.path).unwrap().count(), 0);
}
