//! Tests of aborted rounds, of files that change during a round, and of damaged data on the target's disk.

use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::mm::{MapFlags, ProtFlags};

use super::mounts::{Mount, or_not_run};
use super::*;

/// Writes files with incompressible content, and returns their total size.
pub(super) fn write_noise(pair: &Pair, files: usize, seed: u64) -> u64 {
    let mut noise = blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof();
    for number in 0..files {
        let mut content = vec![0; 1_000_000];
        noise.fill(&mut content);
        fs::write(pair.from(&format!("file-{number}")), content).unwrap();
    }
    files as u64 * 1_000_000
}

/// Runs a round until the target has written this much to its disk, then drops the round on both sides.
pub(super) async fn break_round(pair: &mut Pair, bytes: u64) {
    let to = pair.to("");
    let written = || fs::read_dir(&to).unwrap().map(|file| file.unwrap().metadata().unwrap().blocks() * 512).sum::<u64>();
    let is_written = async {
        while written() < bytes {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        sent = pair.source.round(Round { number: 1, is_final: false }) => panic!("the round ended before it was broken: {sent:?}"),
        received = pair.target.next_round() => panic!("the round ended before it was broken: {received:?}"),
        () = is_written => {}
    }
}

#[tokio::test]
async fn a_broken_round_is_continued() {
    let (mut pair, gate) = Pair::with_gate(20_000_000).await;
    let bytes = write_noise(&pair, 30, 1);
    break_round(&mut pair, 12_000_000).await;
    gate.open();
    let report = pair.check(2, true).await;
    assert!(report.bytes_sent < bytes * 3 / 4, "{report:?}");
}

#[tokio::test]
async fn restarted_sides_continue_a_broken_round() {
    let (mut pair, _gate) = Pair::with_gate(20_000_000).await;
    let bytes = write_noise(&pair, 30, 1);
    break_round(&mut pair, 12_000_000).await;
    // The new source connects without the gate.
    let mut pair = pair.restart().await;
    let report = pair.check(2, true).await;
    assert!(report.bytes_sent < bytes * 3 / 4, "{report:?}");
}

#[tokio::test]
async fn a_restart_after_a_complete_round_sends_only_changes() {
    let mut pair = Pair::new().await;
    write_noise(&pair, 5, 1);
    settle().await;
    pair.check(1, false).await;
    let mut pair = pair.restart().await;
    fs::write(pair.from("new"), "x").unwrap();
    let report = pair.check(2, true).await;
    assert!(report.bytes_sent < 10_000, "{report:?}");
}

#[tokio::test]
async fn lost_working_files_cost_no_data_to_send() {
    let mut pair = Pair::new().await;
    write_noise(&pair, 5, 1);
    pair.check(1, false).await;
    fs::remove_dir_all(pair.folder.path().join("from-scratch")).unwrap();
    fs::remove_dir_all(pair.folder.path().join("to-scratch")).unwrap();
    let mut pair = pair.restart().await;
    let report = pair.check(2, true).await;
    assert!(report.bytes_sent < 100_000, "{report:?}");
}

#[tokio::test]
async fn damage_on_the_targets_disk_is_found_and_repaired() {
    let mut pair = Pair::new().await;
    write_noise(&pair, 2, 1);
    pair.check(1, false).await;
    fs::File::options().write(true).open(pair.to("file-1")).unwrap().write_all_at(b"damage", 500_000).unwrap();
    let error = pair.refused(2).await;
    assert!(matches!(&error, Error::Differs(why) if why.contains("file-1")), "{error}");
    pair.check(3, true).await;
}

#[tokio::test]
async fn a_file_that_changes_or_vanishes_fails_the_final_round_only() {
    for (is_final, vanishes) in [(false, false), (false, true), (true, false), (true, true)] {
        // The gate blocks all content, so the file changes after the scan and before it is read.
        let (mut pair, gate) = Pair::with_gate(0).await;
        write_noise(&pair, 10, 1);
        let (last, round) = (pair.from("file-9"), Round { number: 1, is_final });
        let change = async {
            gate.holds().await;
            if vanishes { fs::remove_file(last) } else { fs::write(last, "changed") }.unwrap();
            gate.open();
        };
        let (sent, received, ()) = tokio::join!(pair.source.round(round), pair.target.next_round(), change);
        if is_final {
            assert!(matches!(sent, Err(Error::Changed { .. })), "{sent:?}");
            assert!(matches!(received, Err(Error::Peer(_))), "{received:?}");
        } else {
            assert!(sent.is_ok() && received.is_ok(), "{sent:?}, {received:?}");
        }
        pair.check(2, true).await;
    }
}

#[tokio::test]
async fn a_folder_that_becomes_a_link_during_a_round_does_not_lead_out_of_the_volume() {
    let (mut pair, gate) = Pair::with_gate(0).await;
    write_noise(&pair, 10, 1);
    let outside = pair.folder.path().join("outside");
    for folder in [&pair.from("folder"), &outside] {
        fs::create_dir(folder).unwrap();
    }
    fs::write(pair.from("folder/file"), "inside").unwrap();
    fs::write(outside.join("file"), "secret").unwrap();
    let (folder, away) = (pair.from("folder"), pair.from("moved"));
    let swap = async {
        gate.holds().await;
        fs::rename(&folder, away).unwrap();
        symlink(&outside, &folder).unwrap();
        gate.open();
    };
    let (sent, received, ()) = tokio::join!(pair.source.round(Round { number: 1, is_final: false }), pair.target.next_round(), swap);
    assert!(sent.is_ok() && received.is_ok(), "{sent:?}, {received:?}");
    assert!(!snapshot(&pair.to("")).values().any(|entry| entry.contains(&blake3::hash(b"secret").to_string())));
    pair.check(2, true).await;
}

#[tokio::test]
async fn a_volume_that_is_not_mounted_does_not_empty_the_copy_after_a_restart() {
    let mut pair = Pair::new().await;
    write_noise(&pair, 2, 1);
    pair.check(1, false).await;
    fs::remove_dir_all(pair.folder.path().join("from-scratch")).unwrap();
    fs::rename(pair.from(""), pair.folder.path().join("not-mounted")).unwrap();
    fs::create_dir(pair.from("")).unwrap();
    let mut pair = pair.restart().await;
    let (sent, received) = tokio::join!(pair.source.round(Round { number: 2, is_final: true }), pair.target.next_round());
    assert!(matches!(sent, Err(Error::Volume { .. })), "{sent:?}");
    assert!(matches!(received, Err(Error::Peer(_))), "{received:?}");
    assert!(pair.to("file-1").exists());
}

#[tokio::test]
async fn another_volume_is_refused_on_either_side() {
    for side in ["from", "to"] {
        let pair = Pair::new().await;
        let marker = pair.folder.path().join(side).join(".roadstead-volume");
        fs::write(&marker, "original").unwrap();
        fs::write(pair.from("file"), "x").unwrap();
        let mut pair = pair.restart().await;
        pair.round(1, false).await;
        fs::write(&marker, "another").unwrap();
        fs::rename(pair.from("file"), pair.from("other")).unwrap();
        let (sent, received) = tokio::join!(pair.source.round(Round { number: 2, is_final: true }), pair.target.next_round());
        for result in [sent, received] {
            assert!(result.as_ref().is_err_and(|error| error.to_string().contains("was replaced")), "{result:?}");
        }
        assert!(pair.to("file").exists());
    }
}

/// Renaming a folder does not change the times of the files in the folder.
#[tokio::test]
async fn folders_that_are_exchanged_for_one_round_leave_no_wrong_content() {
    let (mut pair, gate) = Pair::with_gate(0).await;
    write_noise(&pair, 10, 1);
    let (a, b) = (pair.from("a"), pair.from("b"));
    for (folder, byte) in [(&a, 1), (&b, 2)] {
        fs::create_dir(folder).unwrap();
        fs::write(folder.join("small"), [byte]).unwrap();
        fs::write(folder.join("large"), vec![byte; 100_000]).unwrap();
    }
    settle().await;
    let exchange = || rustix::fs::renameat_with(rustix::fs::CWD, &a, rustix::fs::CWD, &b, rustix::fs::RenameFlags::EXCHANGE).unwrap();
    tokio::join!(pair.round(1, false), async {
        gate.holds().await;
        exchange();
        gate.open();
    });
    exchange();
    pair.check(2, true).await;
}

#[tokio::test]
async fn a_bit_that_flips_in_transit_fails_the_round() {
    let (mut pair, gate) = Pair::with_gate(1_000_000).await;
    write_noise(&pair, 10, 1);
    let flip = async {
        gate.holds().await;
        gate.flip_a_bit();
        gate.open();
    };
    let (sent, received, ()) = tokio::join!(pair.source.round(Round { number: 1, is_final: true }), pair.target.next_round(), flip);
    for result in [sent, received] {
        assert!(result.as_ref().is_err_and(Error::is_retryable), "{result:?}");
    }
    pair.check(2, true).await;
}

#[tokio::test]
async fn the_first_connection_is_not_silent_while_content_is_sent() {
    let (mut pair, gate) = Pair::with_gate(1_000_000).await;
    // Write more data than the buffers of all connections can hold, so that the source is busy until the gate opens.
    write_noise(&pair, 80, 1);
    let progress = pair.source.progress();
    tokio::join!(pair.check(1, true), async {
        gate.holds().await;
        gate.first_connection_is_used().await;
        assert!(progress.borrow().stage == Stage::Send && progress.borrow().bytes_left > 0);
        gate.open();
    });
}

/// Writes to the same pages through `mmap` until `is_stopped` is true. Returns the number of writes.
#[allow(unsafe_code, reason = "Rust has no safe way to write through mmap")]
fn write_through_mmap(file: &fs::File, length: usize, is_stopped: &AtomicBool) -> usize {
    let (access, flags) = (ProtFlags::READ | ProtFlags::WRITE, MapFlags::SHARED);
    // SAFETY: the kernel chooses the address. Nothing else uses this memory, and the file keeps its length.
    let memory = unsafe { rustix::mm::mmap(std::ptr::null_mut(), length, access, flags, file, 0) }.unwrap();
    let mut writes = 0;
    while !is_stopped.load(Ordering::Relaxed) {
        writes += 1;
        // SAFETY: the offset is below the length.
        unsafe { memory.cast::<u8>().add(writes % 100 * 10_000 % length).write_volatile((writes % 251) as u8) };
        std::thread::yield_now();
    }
    // SAFETY: nothing uses the memory any more.
    unsafe { rustix::mm::munmap(memory, length) }.unwrap();
    writes
}

#[tokio::test]
async fn writes_through_mmap_are_found() {
    copy_while_writing_through_mmap(Pair::new().await).await;
}

#[tokio::test]
async fn writes_through_mmap_are_found_on_an_overlay_that_hides_a_tmpfs() {
    let Some((disk, _layers)) = or_not_run(Mount::tmpfs().and_then(|layers| Ok((Mount::overlay(&layers)?, layers)))) else { return };
    copy_while_writing_through_mmap(Pair::between(&disk.folder("from"), &disk.folder("to"), "").await).await;
}

async fn copy_while_writing_through_mmap(mut pair: Pair) {
    fs::write(pair.from("memory"), vec![0; 1_000_000]).unwrap();
    let file = fs::File::options().read(true).write(true).open(pair.from("memory")).unwrap();
    let is_stopped = Arc::new(AtomicBool::new(false));
    let writer = std::thread::spawn({
        let is_stopped = is_stopped.clone();
        move || write_through_mmap(&file, 1_000_000, &is_stopped)
    });
    for number in 1..6 {
        pair.round(number, false).await;
    }
    is_stopped.store(true, Ordering::Relaxed);
    assert!(writer.join().unwrap() > 0);
    pair.check(6, true).await;
}
