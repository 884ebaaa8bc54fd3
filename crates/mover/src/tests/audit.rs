//! Tests that the last check finds records which do not match the volume, whatever the scanner has concluded.

use super::*;
use crate::folder::Volume;
use crate::manifest::Manifest;
use crate::storable::Storable;

/// Copies a volume, lets `falsify` change the volume behind the records, and returns the path that the check refuses.
async fn refused_path(falsify: impl FnOnce(&Path)) -> Option<String> {
    let mut pair = Pair::new().await;
    fs::create_dir(pair.from("folder")).unwrap();
    fs::write(pair.from("folder/a"), "one").unwrap();
    fs::hard_link(pair.from("folder/a"), pair.from("folder/b")).unwrap();
    pair.check(1, true).await;
    let (Pair { folder, source, .. }, top) = (&pair, pair.from(""));
    let settings = source.settings.clone();
    // The source holds the lock of its own working files.
    let copy = folder.path().join("records");
    mounts::run("cp -r", &[&settings.scratch, &copy]).unwrap();
    let time = fs::metadata(top.join("folder")).unwrap().modified().unwrap();
    falsify(&top.join("folder"));
    fs::File::open(top.join("folder")).unwrap().set_modified(time).unwrap();
    let mut volume = Volume::open(&settings.volumes[0]).unwrap();
    volume.storable = Storable::ALL;
    let records = Manifest::open(&copy, KEY, vec!["data".to_owned()]).unwrap().records(0).unwrap();
    match crate::audit::audit(&volume, records, &false.into()) {
        Ok(()) => None,
        Err(Error::Changed { path, .. }) => Some(path),
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test]
async fn a_name_without_a_record_is_found() {
    assert_eq!(refused_path(|_| {}).await, None);
    assert_eq!(refused_path(|folder| fs::write(folder.join("skipped"), "").unwrap()).await.as_deref(), Some("folder"));
}

#[tokio::test]
async fn an_outdated_record_is_found() {
    assert_eq!(refused_path(|folder| fs::write(folder.join("a"), "longer").unwrap()).await.as_deref(), Some("folder/a"));
}

#[tokio::test]
async fn two_files_that_are_recorded_as_one_are_found() {
    let split = |folder: &Path| fs::remove_file(folder.join("b")).and_then(|()| fs::write(folder.join("b"), "other")).unwrap();
    assert_eq!(refused_path(split).await.as_deref(), Some("folder/b"));
}
