//! Tests of a target whose disk is full. The tests need root to mount a small disk.

use std::fs;
use std::io::Write;
use std::process::Command;

use super::*;

/// A small file system at a path. Dropping this value unmounts it.
struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a file system in memory with these options. `None` if this machine does not allow that: then the test is reported as not run.
    fn mount(at: PathBuf, options: &str, test: &str) -> Option<Self> {
        let output = Command::new("mount").args(["-t", "tmpfs", "-o", options, "roadstead-test"]).arg(&at).output().unwrap();
        if output.status.success() {
            return Some(Self(at));
        }
        // `println!` would go to the test harness, which hides the output of tests that pass.
        let why = String::from_utf8_lossy(&output.stderr);
        writeln!(std::io::stdout(), "\nnot run: {test}: a small disk cannot be mounted: {}", why.trim()).unwrap();
        None
    }

    fn change(&self, options: &str) {
        let status = Command::new("mount").args(["-o", &format!("remount,{options}")]).arg(&self.0).status();
        assert!(status.unwrap().success());
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because source and target still have the folder open.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// Copies files to a disk on which they do not fit, then enlarges the disk.
async fn outgrow(test: &str, small: &str, large: &str, files: usize, bytes: usize) {
    let folder = tempfile::tempdir().unwrap();
    let (ours, theirs) = (Identity::new(&KEY).unwrap(), Identity::new(&KEY).unwrap());
    let to = settings(folder.path(), "to", &theirs, &ours, Link::Listen { address: "127.0.0.1:0".parse().unwrap() });
    let Some(disk) = SmallDisk::mount(to.volumes[0].path.clone(), small, test) else { return };
    let target = Target::start(to).await.unwrap();
    let dial = Link::Dial { address: target.address().unwrap().to_string() };
    let source = Source::start(settings(folder.path(), "from", &ours, &theirs, dial)).await.unwrap();
    let mut pair = Pair { folder, source, target };
    let mut random = Random(1);
    for number in 0..files {
        let content: Vec<u8> = (0..bytes).map(|_| random.next() as u8).collect();
        fs::write(pair.from(&number.to_string()), content).unwrap();
    }
    for number in 1..3 {
        let round = Round { number, is_final: true };
        let (sent, received) = tokio::join!(pair.source.round(round), pair.target.next_round());
        let is_full = |error: &Error| matches!(error, Error::File { cause, .. } if cause.kind() == std::io::ErrorKind::StorageFull);
        assert!(received.as_ref().is_err_and(|error| is_full(error) && error.outlook() == Outlook::NeedsOperator), "{received:?}");
        assert!(matches!(&sent, Err(Error::Peer(why)) if why.contains("No space left")), "{sent:?}");
    }
    disk.change(large);
    pair.check(3, true).await;
}

#[tokio::test]
async fn a_target_without_space_fails_the_round_and_continues_later() {
    outgrow("a_target_without_space_fails_the_round_and_continues_later", "size=4m", "size=40m", 20, 1_000_000).await;
}

#[tokio::test]
async fn a_target_without_inodes_fails_the_round_and_continues_later() {
    outgrow("a_target_without_inodes_fails_the_round_and_continues_later", "nr_inodes=100", "nr_inodes=4000", 2_000, 10).await;
}

#[tokio::test]
async fn a_target_that_fails_before_the_content_ends_the_round_on_both_sides() {
    let mut pair = Pair::new().await;
    let test = "a_target_that_fails_before_the_content_ends_the_round_on_both_sides";
    let Some(_disk) = SmallDisk::mount(pair.to(""), "nr_inodes=100", test) else { return };
    // So many entries that the source wants additional connections.
    (0..1_000).for_each(|number| fs::create_dir(pair.from(&number.to_string())).unwrap());
    let (sent, _) = tokio::join!(pair.source.round(Round { number: 1, is_final: true }), pair.target.next_round());
    assert!(matches!(&sent, Err(Error::Peer(why)) if why.contains("No space left")), "{sent:?}");
}
