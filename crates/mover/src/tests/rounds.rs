//! Tests of later rounds: which changes they find, and how little data they send.

use std::fs;
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, FallocateFlags, Timespec, Timestamps};

use super::*;
use crate::content::extents;

#[tokio::test]
async fn an_unchanged_volume_sends_nothing() {
    let mut pair = Pair::new().await;
    for number in 0..100 {
        fs::write(pair.from(&number.to_string()), vec![1; 10_000]).unwrap();
    }
    pair.check(1, false).await;
    settle().await;
    pair.check(2, false).await;
    let report = pair.check(3, false).await;
    assert_eq!((report.files_changed, report.bytes_changed, report.files), (0, 0, 101));
    assert!(report.bytes_sent < 1_000, "{report:?}");
}

#[tokio::test]
async fn other_content_with_equal_size_and_time_is_found() {
    let mut pair = Pair::new().await;
    fs::write(pair.from("file"), "old").unwrap();
    let time = fs::metadata(pair.from("file")).unwrap().modified().unwrap();
    settle().await;
    pair.check(1, false).await;
    fs::write(pair.from("file"), "new").unwrap();
    fs::File::options().write(true).open(pair.from("file")).unwrap().set_modified(time).unwrap();
    pair.check(2, true).await;
    assert_eq!(fs::read(pair.to("file")).unwrap(), b"new");
}

#[tokio::test]
async fn a_renamed_file_is_not_sent_again() {
    let mut pair = Pair::new().await;
    fs::create_dir(pair.from("a")).unwrap();
    for (name, byte) in [("a/one", 1), ("two", 2), ("three", 3)] {
        fs::write(pair.from(name), vec![byte; 3_000_000]).unwrap();
    }
    pair.check(1, false).await;
    // Three files exchange their names, and a file replaces a folder.
    fs::rename(pair.from("a/one"), pair.from("spare")).unwrap();
    fs::rename(pair.from("two"), pair.from("a/one")).unwrap();
    fs::rename(pair.from("three"), pair.from("two")).unwrap();
    fs::rename(pair.from("spare"), pair.from("three")).unwrap();
    fs::rename(pair.from("a"), pair.from("b")).unwrap();
    fs::write(pair.from("a"), "file").unwrap();
    let report = pair.check(2, true).await;
    assert!(report.bytes_sent < 10_000, "{report:?}");
}

#[tokio::test]
async fn hard_links_follow_the_source() {
    let mut pair = Pair::new().await;
    fs::write(pair.from("b"), vec![1; 100_000]).unwrap();
    fs::hard_link(pair.from("b"), pair.from("c")).unwrap();
    pair.check(1, false).await;
    // The file gets a new first name, and its name `b` becomes a separate file.
    fs::hard_link(pair.from("b"), pair.from("a")).unwrap();
    fs::remove_file(pair.from("b")).unwrap();
    fs::write(pair.from("b"), "own").unwrap();
    let report = pair.check(2, false).await;
    assert!(report.bytes_sent < 10_000, "{report:?}");
    fs::remove_file(pair.from("a")).unwrap();
    pair.check(3, true).await;
}

#[tokio::test]
async fn folders_keep_their_time_when_the_target_replaces_entries() {
    let mut pair = Pair::new().await;
    fs::create_dir(pair.from("folder")).unwrap();
    fs::write(pair.from("file"), "small").unwrap();
    fs::hard_link(pair.from("file"), pair.from("folder/same")).unwrap();
    symlink("file", pair.from("folder/link")).unwrap();
    settle().await;
    pair.check(1, false).await;
    // The source changes the file and the symbolic link in place. The target must replace both.
    fs::write(pair.from("file"), vec![1; 300_000]).unwrap();
    let time = Timespec { tv_sec: 1_000, tv_nsec: 0 };
    let times = Timestamps { last_access: time, last_modification: time };
    rustix::fs::utimensat(rustix::fs::CWD, pair.from("folder/link"), &times, AtFlags::SYMLINK_NOFOLLOW).unwrap();
    pair.check(2, true).await;
}

#[tokio::test]
async fn only_changed_blocks_of_a_large_file_are_sent() {
    let mut pair = Pair::new().await;
    let mut random = Random(1);
    let content: Vec<u8> = (0..20 << 20).map(|_| random.next() as u8).collect();
    fs::write(pair.from("database"), &content).unwrap();
    pair.check(1, false).await;
    let file = fs::File::options().write(true).open(pair.from("database")).unwrap();
    for block in [3u64, 4, 700, 1_279] {
        file.write_all_at(b"changed", block * 16_384 + 5).unwrap();
    }
    let report = pair.check(2, true).await;
    assert_eq!(report.bytes_changed, 4 * 16_384);
    assert!(report.bytes_sent < 4 * 16_384 + 2_000, "{report:?}");
}

#[tokio::test]
async fn holes_stay_holes_and_blocks_stay_blocks() {
    let mut pair = Pair::new().await;
    let file = fs::File::create(pair.from("sparse")).unwrap();
    file.set_len(1 << 30).unwrap();
    file.write_all_at(&[7; 100_000], 500 << 20).unwrap();
    file.write_all_at(&[0; 1 << 20], 600 << 20).unwrap();
    fs::write(pair.from("zeros"), vec![0; 1 << 20]).unwrap();
    file.sync_all().unwrap();
    let report = pair.check(1, false).await;
    assert!(report.bytes_sent < 110_000, "{report:?}");
    let allocated = |path: PathBuf| {
        let file = fs::File::open(path).unwrap();
        let size = file.metadata().unwrap().len();
        extents(&file, 0..size).unwrap()
    };
    assert_eq!(allocated(pair.from("sparse")), allocated(pair.to("sparse")));
    assert_eq!(allocated(pair.from("zeros")), allocated(pair.to("zeros")));
    rustix::fs::fallocate(&file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 500 << 20, 1 << 20).unwrap();
    file.write_all_at(&[8; 5], 16_384).unwrap();
    file.sync_all().unwrap();
    pair.check(2, true).await;
    assert_eq!(allocated(pair.from("sparse")), allocated(pair.to("sparse")));
}

#[tokio::test]
async fn reserved_space_stays_reserved() {
    let mut pair = Pair::new().await;
    rustix::fs::fallocate(fs::File::create(pair.from("log")).unwrap(), FallocateFlags::empty(), 0, 4 << 20).unwrap();
    let report = pair.check(1, true).await;
    assert!(report.bytes_sent < 10_000, "{report:?}");
    assert!(fs::metadata(pair.to("log")).unwrap().blocks() * 512 >= 4 << 20);
}

#[tokio::test]
async fn content_that_was_cut_off_and_written_again_arrives() {
    let mut pair = Pair::new().await;
    let file = fs::File::create(pair.from("file")).unwrap();
    file.write_all_at(&[7; 16 << 10], 13 << 20).unwrap();
    for (number, size) in [(1, 16 << 20), (2, 9 << 20), (3, 16 << 20)] {
        file.set_len(size).unwrap();
        pair.check(number, false).await;
    }
    file.write_all_at(&[7; 16 << 10], 13 << 20).unwrap();
    pair.check(4, true).await;
}

#[tokio::test]
async fn a_file_that_grows_into_another_segment_is_verified() {
    let mut pair = Pair::new().await;
    for (number, size) in [(1, 3_000_000), (2, 6_000_000)] {
        fs::write(pair.from("log"), vec![7; size]).unwrap();
        pair.check(number, false).await;
    }
}

#[tokio::test]
async fn linked_files_whose_names_rotate_in_every_round_are_not_sent_again() {
    let mut pair = Pair::new().await;
    faults::write_noise(&pair, 3, 1);
    fs::hard_link(pair.from("file-0"), pair.from("file-3")).unwrap();
    pair.check(1, false).await;
    for number in 2..7 {
        for (from, to) in [(3, 4), (2, 3), (1, 2), (0, 1), (4, 0)] {
            fs::rename(pair.from(&format!("file-{from}")), pair.from(&format!("file-{to}"))).unwrap();
        }
        assert_eq!(pair.check(number, false).await.bytes_changed, 0, "round {number}");
    }
}

/// Makes a random change below a folder. Many changes fail, for example because an entry does not exist. This is intended.
pub(super) fn change(top: &Path, random: &mut Random) {
    const NAMES: [&str; 5] = ["a", "b", "a-b", "a.b", "c"];
    let mut path = || {
        let names: Vec<_> = (0..=random.below(3)).map(|_| NAMES[random.below(NAMES.len())]).collect();
        top.join(names.join("/"))
    };
    let (one, two) = (path(), path());
    let size = [0, 10, 20_000, 70_000, 300_000][random.below(5)];
    let byte = random.next() as u8;
    let _ = match random.below(12) {
        0 | 1 => fs::create_dir(&one),
        2 | 3 => fs::write(&one, vec![byte; size]),
        4 => fs::rename(&one, &two),
        5 => fs::hard_link(&one, &two),
        6 => fs::remove_file(&one),
        7 => fs::remove_dir_all(&one),
        8 => symlink(format!("missing/{byte}"), &one),
        9 => fs::File::options().write(true).open(&one).and_then(|file| file.write_all_at(&[byte; 9], size as u64)),
        10 => fs::File::options().write(true).open(&one).and_then(|file| file.set_len(size as u64)),
        _ if one.is_symlink() => Ok(()),
        _ => fs::set_permissions(&one, fs::Permissions::from_mode(0o700 | u32::from(byte))),
    };
}

#[tokio::test]
async fn random_changes_arrive_in_each_round() {
    for seed in 0..std::env::var("ROADSTEAD_MOVER_SEEDS").map_or(8, |seeds| seeds.parse().unwrap()) {
        let mut random = Random(seed);
        let mut pair = Pair::new().await;
        fs::write(pair.from("keep"), "an empty volume is refused after the working files were lost").unwrap();
        for number in 1..8 {
            (0..random.below(200)).for_each(|_| change(&pair.from(""), &mut random));
            // Vary how the next round starts. Without the pause, that round reads all changed files again. A side that has lost its working
            // files rebuilds them from the target's volumes.
            match random.below(6) {
                0 => {}
                1 => {
                    fs::remove_dir_all(pair.folder.path().join(["from-scratch", "to-scratch"][random.below(2)])).unwrap();
                    pair = pair.restart().await;
                }
                _ => settle().await,
            }
            println!("seed {seed}, round {number}");
            pair.check(number, number % 3 == 0).await;
        }
    }
}
