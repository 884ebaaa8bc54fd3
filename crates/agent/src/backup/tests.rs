//! Tests with real restic.
#![allow(clippy::unwrap_used)] // a test that cannot continue should panic

use std::os::unix::fs::chown;
use std::process::Command;

use futures::FutureExt;
use roadstead_mover::Accepted;

use super::{Call, Credentials, Job, Repository};

#[tokio::test]
async fn a_restore_into_storage_that_refuses_owners_ends_only_if_that_is_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let [source, backing, target] = ["source", "backing", "target"].map(|name| folder.path().join(name));
    [&source, &backing, &target].iter().for_each(|it| std::fs::create_dir(it).unwrap());
    std::fs::write(source.join("note"), "saved").unwrap();
    let runs = |command: &mut Command| command.output().is_ok_and(|it| it.status.success());
    let is_given_away = [source.join("note"), source.clone()].iter().all(|it| chown(it, Some(1234), None).is_ok());
    if !(is_given_away
        && runs(Command::new("restic").arg("version"))
        && runs(Command::new("bindfs").arg("--chown-deny").args([&backing, &target])))
    {
        return std::io::Write::write_all(
            &mut std::io::stdout(),
            b"\nnot run: restores that refuse owners: needs root, restic and bindfs\n",
        )
        .unwrap();
    }

    let location = folder.path().join("store").display().to_string();
    let repository = Repository { location, password: "password".to_owned(), credentials: Credentials::new() };
    let restores = async {
        Call::new(repository.clone(), Job::List { may_create: true }).run(None, None).await?;
        let save = Job::Save { volume: "data".to_owned(), tag: "tag".to_owned(), is_in_use: false, holds_writes: false, previous: None };
        let fill = Job::Fill(serde_json::from_value(Call::new(repository.clone(), save).run(Some(&source), None).await?).unwrap());
        let strict = Call::new(repository.clone(), fill);
        let lenient = Call { accepted: Accepted { owners: true, ..Accepted::default() }, ..strict.clone() };
        Ok::<_, crate::failed::Failed>([strict.run(Some(&target), None).await, lenient.run(Some(&target), None).await])
    };
    let results = restores.await;
    assert!(runs(Command::new("umount").arg(&target)));
    let [strict, lenient] = results.unwrap();
    assert!(strict.as_ref().is_err_and(|why| why.to_string().contains("add `owners`")), "{strict:?}");
    assert_eq!((lenient, std::fs::read_to_string(backing.join("note")).unwrap().as_str()), (Ok(serde_json::Value::Null), "saved"));
}

#[tokio::test]
async fn a_cancelled_creation_completes_the_repository_once() {
    if !Command::new("restic").arg("version").output().is_ok_and(|it| it.status.success()) {
        return std::io::Write::write_all(&mut std::io::stdout(), b"\nnot run: a cancelled creation: needs restic\n").unwrap();
    }
    let folder = tempfile::tempdir().unwrap();
    let location = folder.path().display().to_string();
    let repository = Repository { location, password: "password".to_owned(), credentials: Credentials::new() };
    assert!(repository.create().now_or_never().is_none());
    // The first creation takes its turn, and the second one follows it.
    tokio::task::yield_now().await;
    repository.create().await.unwrap();
    assert_eq!(folder.path().join("keys").read_dir().unwrap().count(), 1);
    Call::new(repository, Job::List { may_create: false }).run(None, None).await.unwrap();
}
