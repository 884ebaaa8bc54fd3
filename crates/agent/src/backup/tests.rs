//! Tests with real restic.
#![allow(clippy::unwrap_used)] // a test that cannot continue should panic

use std::io::Write;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use futures::FutureExt;
use roadstead_mover::Accepted;

use super::{Call, Credentials, Job, Repository, Survey};

fn runs(command: &mut Command) -> bool {
    command.output().is_ok_and(|it| it.status.success())
}

fn has_restic() -> bool {
    runs(Command::new("restic").arg("version"))
}

fn not_run(what: &str) {
    writeln!(std::io::stdout(), "\nnot run: {what}").unwrap();
}

/// A second view of a folder, with a device number of its own.
struct View(PathBuf);

impl View {
    fn of(folder: &Path, at: PathBuf, options: &[&str]) -> Option<Self> {
        std::fs::create_dir_all(&at).unwrap();
        runs(Command::new("bindfs").args(options).args([folder, &at])).then(|| Self(at))
    }
}

impl Drop for View {
    fn drop(&mut self) {
        runs(Command::new("umount").arg(&self.0));
    }
}

fn repository_in(folder: &Path) -> Repository {
    Repository { location: folder.display().to_string(), password: "5a".repeat(32), credentials: Credentials::new() }
}

fn save() -> Job {
    Job::Save { volume: "data".to_owned(), tag: "tag".to_owned(), is_in_use: false, holds_writes: false, previous: None }
}

/// A volume with the file `note`.
fn volume_in(folder: &Path) -> PathBuf {
    let volume = folder.join("source");
    std::fs::create_dir(&volume).unwrap();
    std::fs::write(volume.join("note"), "saved").unwrap();
    volume
}

#[tokio::test]
async fn a_restore_into_storage_that_refuses_owners_ends_only_if_that_is_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let (source, backing) = (volume_in(folder.path()), folder.path().join("backing"));
    std::fs::create_dir(&backing).unwrap();
    let is_given_away = [source.join("note"), source.clone()].iter().all(|it| chown(it, Some(1234), None).is_ok());
    let Some(target) = View::of(&backing, folder.path().join("target"), &["--chown-deny"]).filter(|_| is_given_away && has_restic()) else {
        return not_run("restores that refuse owners: needs root, restic and bindfs");
    };

    let repository = repository_in(&folder.path().join("store"));
    repository.create().await.unwrap();
    let saved = Call::new(repository.clone(), save()).run(Some(&source), None).await.unwrap();
    let strict = Call::new(repository, Job::Fill(serde_json::from_value(saved).unwrap()));
    let refused = strict.run(Some(&target.0), None).await;
    assert!(refused.as_ref().is_err_and(|why| why.to_string().contains("add `owners`")), "{refused:?}");
    let lenient = Call { accepted: Accepted { owners: true, ..Accepted::default() }, ..strict };
    lenient.run(Some(&target.0), None).await.unwrap();
    assert_eq!(std::fs::read_to_string(backing.join("note")).unwrap(), "saved");
}

#[tokio::test]
async fn a_mover_uploads_no_folder_again_for_a_disk_with_another_device_number() {
    let folder = tempfile::tempdir().unwrap();
    let source = volume_in(folder.path());
    let Some(view) = View::of(&source, folder.path().join("view"), &[]).filter(|_| has_restic()) else {
        return not_run("device numbers: needs restic and bindfs");
    };
    assert_ne!(source.metadata().unwrap().dev(), view.0.metadata().unwrap().dev());
    let repository = repository_in(&folder.path().join("store"));
    repository.create().await.unwrap();
    for volume in [&source, &view.0] {
        Call::new(repository.clone(), save()).run(Some(volume), Some(folder.path())).await.unwrap();
    }
    let snapshots = Call::new(repository, Job::List { may_create: false }).run(None, None).await.unwrap();
    assert!(snapshots[0]["tree"].is_string() && snapshots[0]["tree"] == snapshots[1]["tree"], "{snapshots}");
}

#[tokio::test]
async fn expiry_fails_in_a_store_that_refuses_deletions() {
    let folder = tempfile::tempdir().unwrap();
    let (source, store) = (volume_in(folder.path()), folder.path().join("store"));
    std::fs::create_dir_all(store.join("snapshots")).unwrap();
    let Some(_locked) = View::of(&store.join("snapshots"), store.join("snapshots"), &["--delete-deny"]).filter(|_| has_restic()) else {
        return not_run("stores that refuse deletions: needs restic and bindfs");
    };
    let repository = repository_in(&store);
    repository.create().await.unwrap();
    let saved = Call::new(repository.clone(), save()).run(Some(&source), None).await.unwrap();
    let forgotten = Call::new(repository, Job::Forget(vec![saved["snapshot"].as_str().unwrap().to_owned()])).run(None, None).await;
    assert!(forgotten.as_ref().is_err_and(|why| why.to_string().contains("the store refuses to delete")), "{forgotten:?}");
}

#[tokio::test]
async fn a_cancelled_creation_completes_the_repository_once() {
    if !has_restic() {
        return not_run("a cancelled creation: needs restic");
    }
    let folder = tempfile::tempdir().unwrap();
    let repository = repository_in(folder.path());
    assert!(repository.create().now_or_never().is_none());
    // The first creation takes its turn, and the second one follows it.
    tokio::task::yield_now().await;
    repository.create().await.unwrap();
    assert_eq!(folder.path().join("keys").read_dir().unwrap().count(), 1);
    Call::new(repository, Job::List { may_create: false }).run(None, None).await.unwrap();
}

#[tokio::test]
async fn marks_are_removed_only_after_a_cancelled_creation_has_ended() {
    if !has_restic() {
        return not_run("a cancelled creation: needs restic");
    }
    let folder = tempfile::tempdir().unwrap();
    let repository = repository_in(folder.path());
    assert!(repository.create().now_or_never().is_none());
    tokio::task::yield_now().await;
    repository.remove_deletion_marks().await.unwrap();
}

/// scrypt's `N` in each key of a repository.
fn costs_of_keys(repository: &Path) -> Vec<u64> {
    let read = |file: PathBuf| serde_json::from_slice::<serde_json::Value>(&std::fs::read(file).unwrap()).unwrap();
    Vec::from_iter(repository.join("keys").read_dir().unwrap().map(|file| read(file.unwrap().path())["N"].as_u64().unwrap()))
}

#[tokio::test]
async fn only_a_random_password_gets_a_quick_key() {
    if !has_restic() {
        return not_run("quick keys: needs restic");
    }
    let folder = tempfile::tempdir().unwrap();
    let (source, quick, slow) = (volume_in(folder.path()), folder.path().join("quick"), folder.path().join("slow"));
    for repository in [repository_in(&quick), Repository { password: "chosen".to_owned(), ..repository_in(&slow) }] {
        repository.create().await.unwrap();
        Call::new(repository.clone(), save()).run(Some(&source), None).await.unwrap();
        repository.restic().run(&["check", "--read-data"], &[]).await.unwrap();
    }
    assert_eq!(costs_of_keys(&quick), [16]);
    assert!(matches!(costs_of_keys(&slow)[..], [cost] if cost > 16));
    let stranger = Repository { password: "a5".repeat(32), ..repository_in(&quick) };
    assert!(matches!(stranger.survey().await.unwrap(), Survey::Erased));
}

#[tokio::test]
async fn a_store_that_refuses_all_deletions_takes_a_first_backup() {
    let folder = tempfile::tempdir().unwrap();
    let (source, backing) = (volume_in(folder.path()), folder.path().join("backing"));
    std::fs::create_dir(&backing).unwrap();
    let Some(store) = View::of(&backing, folder.path().join("store"), &["--delete-deny"]).filter(|_| has_restic()) else {
        return not_run("stores that refuse all deletions: needs restic and bindfs");
    };
    let repository = repository_in(&store.0);
    repository.create().await.unwrap();
    assert_eq!((costs_of_keys(&backing).len(), backing.join("locks").read_dir().unwrap().count()), (2, 0));
    Call::new(repository, save()).run(Some(&source), None).await.unwrap();
}

#[tokio::test]
async fn a_repository_that_has_kept_both_keys_works_and_is_erased_whole() {
    if !has_restic() {
        return not_run("two keys: needs restic");
    }
    let folder = tempfile::tempdir().unwrap();
    let (source, store) = (volume_in(folder.path()), folder.path().join("store"));
    let repository = repository_in(&store);
    repository.restic().run(&["init"], &[]).await.unwrap();
    let slow = store.join("keys").read_dir().unwrap().next().unwrap().unwrap().path();
    let content = std::fs::read(&slow).unwrap();
    repository.quicken_key().await.unwrap();
    std::fs::write(&slow, content).unwrap();
    assert_eq!(costs_of_keys(&store).len(), 2);

    Call::new(repository.clone(), save()).run(Some(&source), None).await.unwrap();
    Call::new(repository.clone(), Job::Erase { must_exist: true }).run(None, None).await.unwrap();
    assert!(matches!(repository.survey().await.unwrap(), Survey::Erased));
}
