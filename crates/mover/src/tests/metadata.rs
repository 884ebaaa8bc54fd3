//! Tests of extended attributes, ACLs, owners, times and long paths.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::XattrFlags;

use super::*;

pub(super) const ACCESS_ACL: &str = "system.posix_acl_access";
const DEFAULT_ACL: &str = "system.posix_acl_default";

/// An ACL that lets one further user read, in the kernel's format: a version, then tag, permissions and id of each entry.
pub(super) fn acl(user: u32) -> Vec<u8> {
    let mut bytes = 2u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in [(1u16, 7u16, u32::MAX), (2, 4, user), (4, 5, u32::MAX), (0x10, 5, u32::MAX), (0x20, 0, u32::MAX)] {
        bytes.extend(tag.to_le_bytes().into_iter().chain(permissions.to_le_bytes()).chain(id.to_le_bytes()));
    }
    bytes
}

fn set(path: PathBuf, name: &str, value: &[u8]) {
    rustix::fs::setxattr(path, name, value, XattrFlags::empty()).unwrap();
}

fn get(path: PathBuf, name: &str) -> Option<Vec<u8>> {
    let mut value = [0; 4096];
    let length = rustix::fs::getxattr(path, name, &mut value[..]).ok()?;
    Some(value[..length].to_vec())
}

#[tokio::test]
async fn attributes_acls_and_owners_arrive_and_follow_changes() {
    const NAMES: [&str; 3] = ["small", "large", "folder"];
    let mut pair = Pair::new().await;
    fs::write(pair.from("small"), "x").unwrap();
    fs::write(pair.from("large"), vec![1; 100_000]).unwrap();
    fs::create_dir(pair.from("folder")).unwrap();
    for name in NAMES {
        set(pair.from(name), "user.note", &[0xff; 1_000]);
        set(pair.from(name), ACCESS_ACL, &acl(1234));
        if rustix::process::geteuid().is_root() {
            std::os::unix::fs::chown(pair.from(name), Some(54_321), Some(12_345)).unwrap();
        }
    }
    settle().await;
    pair.check(1, false).await;
    for name in NAMES {
        assert_eq!((get(pair.to(name), "user.note"), get(pair.to(name), ACCESS_ACL)), (Some(vec![0xff; 1_000]), Some(acl(1234))));
        rustix::fs::removexattr(pair.from(name), "user.note").unwrap();
        set(pair.from(name), ACCESS_ACL, &acl(99));
    }
    assert_eq!(pair.check(2, true).await.bytes_changed, 0);
    for name in NAMES {
        assert_eq!((get(pair.to(name), "user.note"), get(pair.to(name), ACCESS_ACL)), (None, Some(acl(99))));
    }
}

#[tokio::test]
async fn a_file_inherits_no_acl_that_its_original_lacks() {
    let mut pair = Pair::new().await;
    fs::create_dir(pair.from("shared")).unwrap();
    set(pair.from("shared"), DEFAULT_ACL, &acl(1234));
    pair.check(1, false).await;
    fs::write(pair.from("private"), "x").unwrap();
    fs::rename(pair.from("private"), pair.from("shared/private")).unwrap();
    pair.check(2, true).await;
    assert_eq!((get(pair.to("shared"), DEFAULT_ACL), get(pair.to("shared/private"), ACCESS_ACL)), (Some(acl(1234)), None));
}

#[tokio::test]
async fn changes_of_a_writer_with_a_wrong_clock_arrive() {
    const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
    let mut pair = Pair::new().await;
    for (number, time) in (1..).zip([SystemTime::now() + YEAR, SystemTime::now() - YEAR, UNIX_EPOCH - YEAR]) {
        fs::write(pair.from("file"), format!("round {number}")).unwrap();
        fs::File::open(pair.from("file")).unwrap().set_modified(time).unwrap();
        settle().await;
        pair.check(number, false).await;
    }
}

#[tokio::test]
async fn deep_folders_arrive_until_their_path_is_too_long() {
    let mut pair = Pair::new().await;
    let deep = "long-folder-name/".repeat(150);
    for top in ["a", "b"] {
        fs::create_dir_all(pair.from(top).join(&deep)).unwrap();
    }
    pair.check(1, false).await;
    fs::rename(pair.from("b"), pair.from("a").join(&deep).join("b")).unwrap();
    let (sent, _) = tokio::join!(pair.source.round(Round { number: 2, is_final: true }), pair.target.next_round());
    assert!(matches!(&sent, Err(Error::Volume { problem, .. }) if problem.len() < 200 && problem.contains("longer than")), "{sent:?}");
}

#[tokio::test]
async fn flags_in_an_old_copy_are_cleared_if_they_prevent_a_change() {
    use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
    let mut pair = Pair::new().await;
    fs::write(pair.from("audit"), "one, two").unwrap();
    fs::write(pair.to("audit"), "one").unwrap();
    fs::create_dir(pair.to("sealed")).unwrap();
    fs::write(pair.to("sealed/file"), "old").unwrap();
    for (path, flag) in [("audit", IFlags::APPEND), ("sealed/file", IFlags::IMMUTABLE), ("sealed", IFlags::IMMUTABLE)] {
        let entry = fs::File::open(pair.to(path)).unwrap();
        if ioctl_getflags(&entry).and_then(|flags| ioctl_setflags(&entry, flags | flag)).is_err() {
            return eprintln!("skipped: this process or file system cannot set the flags");
        }
    }
    let (sent, received) = tokio::join!(pair.source.round(Round { number: 1, is_final: true }), pair.target.next_round());
    assert!(matches!(received, Err(Error::WasProtected { .. })), "{received:?}");
    assert_eq!([sent, received].map(|result| result.unwrap_err().outlook()), [Outlook::Passing; 2]);
    pair.check(2, true).await;
}
