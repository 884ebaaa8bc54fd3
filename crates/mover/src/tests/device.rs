//! Faults below the target's file system: power loss, and a disk that stores wrong data. The disk is an image file. Mounting it needs root.

use std::io::Write;
use std::os::unix::fs::FileExt;
use std::process::Command;

use super::faults::{break_round, write_noise};
use super::*;
use crate::verify::MANY_FILES;

/// An ext4 image at the target's volume. Dropping this value unmounts the image.
struct Device {
    image: PathBuf,
    at: PathBuf,
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()) }
}

impl Device {
    /// `None` if this machine cannot mount images. Then the test is reported as not run.
    fn new(pair: &Pair, test: &str) -> Option<Self> {
        let device = Self { image: pair.folder.path().join("image"), at: pair.to("") };
        let made = run(Command::new("mkfs.ext4").args(["-q", "-b", "4096", "-I", "256"]).arg(&device.image).arg("64M"));
        if let Err(why) = made.and_then(|()| device.mount()) {
            // `println!` would go to the test harness, which hides the output of tests that pass.
            writeln!(std::io::stdout(), "\nnot run: {test}: an image cannot be mounted: {why}").unwrap();
            return None;
        }
        fs::remove_dir(pair.to("lost+found")).unwrap();
        Some(device)
    }

    /// The journal is committed only on request, so that the image does not change while it is copied.
    fn mount(&self) -> Result<(), String> {
        run(Command::new("mount").args(["-o", "loop,commit=3600"]).arg(&self.image).arg(&self.at))
    }

    fn unmount(&self) -> Result<(), String> {
        run(Command::new("umount").arg("-l").arg(&self.at))
    }

    /// Simulates a power loss: only the data that has reached the disk remains.
    fn lose_power(&self) {
        let copy = self.image.with_extension("copy");
        fs::copy(&self.image, &copy).unwrap();
        self.unmount().unwrap();
        fs::rename(copy, &self.image).unwrap();
        self.mount().unwrap();
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        let _ = self.unmount();
    }
}

#[tokio::test]
async fn a_complete_round_survives_power_loss_at_the_target() {
    let mut pair = Pair::new().await;
    let Some(device) = Device::new(&pair, "a_complete_round_survives_power_loss_at_the_target") else { return };
    write_noise(&pair, 3, 1);
    fs::write(pair.from("small"), "x").unwrap();
    pair.round(1, true).await;
    device.lose_power();
    assert_eq!(snapshot(&pair.from("")), snapshot(&pair.to("")));
}

#[tokio::test]
async fn power_loss_at_the_target_during_a_round_loses_no_verified_block() {
    let (mut pair, _gate) = Pair::with_gate(10_000_000).await;
    let Some(device) = Device::new(&pair, "power_loss_at_the_target_during_a_round_loses_no_verified_block") else { return };
    let verified = write_noise(&pair, 5, 1);
    pair.check(1, false).await;
    let all = write_noise(&pair, 25, 1);
    break_round(&mut pair, verified + 2_000_000).await;
    // The restart ends the threads of the broken round. Syncing the folder then writes the files' names and sizes to the disk, but not their content.
    let mut pair = pair.restart().await;
    fs::File::open(pair.to("")).unwrap().sync_all().unwrap();
    device.lose_power();
    let report = pair.check(2, true).await;
    assert!(report.bytes_changed <= all - verified, "{report:?}");
}

/// Damages the first file on the disk during a round. Returns the bytes that the next round sends.
async fn flip_a_bit(test: &str, first: &str, small_files: usize) -> Option<u64> {
    let (mut pair, gate) = Pair::with_gate(5_000_000).await;
    let device = Device::new(&pair, test)?;
    std::sync::Arc::make_mut(&mut pair.source.settings).limits.streams = 1;
    write_noise(&pair, 10, 1);
    for number in 0..small_files {
        fs::write(pair.from(&format!("a-{number}")), format!("{number:4096}")).unwrap();
    }
    let (content, copy) = (fs::read(pair.from(first)).unwrap(), pair.to(first));
    let flip = async {
        while !fs::read(&copy).is_ok_and(|copy| copy == content) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        fs::File::open(&copy).unwrap().sync_all().unwrap();
        let block = fs::read(&device.image).unwrap().chunks(4096).position(|block| *block == content[..4096]).unwrap();
        fs::File::options().write(true).open(&device.image).unwrap().write_all_at(&[content[0] ^ 1], block as u64 * 4096).unwrap();
        gate.open();
    };
    let (error, ()) = tokio::join!(pair.refused(1), flip);
    assert!(matches!(&error, Error::Differs(why) if why.contains(&format!("{first:?} has other content"))), "{error}");
    Some(pair.check(2, true).await.bytes_changed)
}

#[tokio::test]
async fn a_bit_that_flips_on_the_disk_is_found_although_the_cache_is_right() {
    let Some(sent) = flip_a_bit("a_bit_that_flips_on_the_disk_is_found_although_the_cache_is_right", "file-0", 0).await else { return };
    assert_eq!(sent, 16 << 10);
}

#[tokio::test]
async fn a_bit_that_flips_in_one_of_many_small_files_is_found() {
    let Some(sent) = flip_a_bit("a_bit_that_flips_in_one_of_many_small_files_is_found", "a-0", MANY_FILES).await else { return };
    assert_eq!(sent, 4096);
}
