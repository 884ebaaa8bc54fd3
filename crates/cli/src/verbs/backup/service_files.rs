//! The backups of the placement service in a store: their names, and which of them stay.
//!
//! Each backup is one file that is encrypted for the store's recovery key. So the writer of backups cannot read earlier ones.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;

use roadstead_agent::backup::{Folder, Variables};
use roadstead_api::v1;
use roadstead_client::{Client, send};
use roadstead_core::model::secret::PublicKey;
use roadstead_seal::file::{decrypt, encrypt};
use roadstead_seal::repository::parse_key;

use super::bucket::of_environment;
use crate::failure::{Exit, Failure};
use crate::output::{print_note, status};

/// The folder in the store. The name of a tenant's repository has a dot, so it never has this name.
const FOLDER: &str = "roadstead-service";
const ENDING: &str = ".backup";
/// The lengths of the starts of names that give the second, the hour and the day, each with how many of them keep their last backup. Periods
/// without a backup do not count, so no clock can make all backups expire.
const KEPT: [(usize, usize); 3] = [("20270105T120000".len(), 24), ("20270105T12".len(), 24), ("20270105".len(), 14)];

fn folder_of(store: &str) -> String {
    format!("{}/{FOLDER}", store.trim_end_matches('/'))
}

/// How the names of a service's backups end.
async fn own_ending(client: &Client) -> Result<String, Failure> {
    Ok(format!("-{}{ENDING}", client.status().await?.group_id))
}

/// Passes a backup on in chunks. Returns its revision and size, for people.
pub(in crate::verbs) async fn download(client: &Client, mut append: impl FnMut(&[u8]) -> Result<(), Failure>) -> Result<String, Failure> {
    let mut stream = send!(client, "backup", admin, backup, v1::BackupRequest {})?;
    let (mut bytes, mut revision) = (0, None);
    while let Some(message) = stream.message().await.map_err(|error| client.error("backup", error))? {
        revision = revision.or(message.revision);
        bytes += message.chunk.len();
        append(&message.chunk)?;
    }
    Ok(format!("revision {} ({bytes} bytes)", status::revision(revision.as_ref())))
}

/// Writes a backup into a store, and deletes the expired ones. Returns a line that describes it.
pub(in crate::verbs) async fn save(client: &Client, store: &v1::BackupStoreSpec, variables: Variables<'_>) -> Result<String, Failure> {
    let ending = own_ending(client).await?;
    let mut plain = Vec::new();
    let content = download(client, |chunk| Ok(plain.write_all(chunk)?)).await?;
    let file = parse_key(&store.recovery_key).and_then(|key| encrypt(PublicKey(key), &plain).ok());
    let file = file.ok_or_else(|| Failure::failed("the store's `recoveryKey` is not a valid key"))?;
    let (location, name) = (folder_of(&store.location), format!("{}{ending}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ")));
    let folder = Folder::at(&location, variables).patient();
    folder.write(&name, file).await?;
    if let Err(failure) = expire(&folder, &name, &ending).await {
        print_note!("warning: old backups stay: {failure}");
    }
    Ok(format!("{location}/{name} holds {content}\n"))
}

/// Files with another `ending` may be all that is left of a lost service. Files from after the `newest` one had a wrong clock.
async fn expire(folder: &Folder<'_>, newest: &str, ending: &str) -> Result<(), Failure> {
    let is_own = |name: &String| name.ends_with(ending) && name.len() == newest.len() && name.as_str() <= newest;
    for old in expired(&folder.names().await?.into_iter().filter(is_own).collect()) {
        folder.delete(old).await?;
    }
    Ok(())
}

fn expired(names: &BTreeSet<String>) -> impl Iterator<Item = &String> {
    let mut periods = KEPT.map(|(length, count)| (length, count, BTreeSet::new()));
    names.iter().rev().filter(move |name| {
        let is_kept = periods.each_mut().map(|(length, count, seen)| seen.len() < *count && seen.insert(name.get(..*length)));
        !is_kept.contains(&true)
    })
}

/// Reads and decrypts a backup. For the location of a store, the error lists its backups.
pub(in crate::verbs) async fn read(client: &Client, location: &str, key_file: &Path) -> Result<Vec<u8>, Failure> {
    let key = super::keys::read(key_file)?;
    let file = match location.rsplit_once('/') {
        _ if Path::new(location).is_file() => std::fs::read(location)?,
        Some((folder, name)) if name.ends_with(ENDING) => Folder::at(folder, &of_environment).patient().read(name).await?,
        _ => return Err(choose_from(&folder_of(location), &own_ending(client).await?).await),
    };
    decrypt(&key, &file).ok_or_else(|| Failure::usage(format!("{location} is damaged, or is not encrypted for {}", key_file.display())))
}

async fn choose_from(folder: &str, own_ending: &str) -> Failure {
    let names = match Folder::at(folder, &of_environment).names().await {
        Ok(names) => BTreeSet::from_iter(names.into_iter().filter(|name| name.ends_with(ENDING))),
        Err(failed) => return failed.into(),
    };
    if names.is_empty() {
        return Failure::new(Exit::NotFound, format!("{folder} has no backups of the service"));
    }
    let (own, others): (Vec<_>, Vec<_>) = names.iter().partition(|name| name.ends_with(own_ending));
    let list = |(title, names): (&str, Vec<&String>)| {
        (!names.is_empty()).then(|| format!("\n{title}:{}", String::from_iter(names.iter().map(|name| format!("\n  {folder}/{name}")))))
    };
    let lists = [("written by the running service", own), ("written by other services, such as a lost one", others)].map(list);
    Failure::usage(format!("name one of the store's backups{}", String::from_iter(lists.into_iter().flatten())))
        .hint("each list ends with its newest backup; a name has the time in UTC and the id of the service")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_24_backups_and_the_last_ones_of_24_hours_and_14_days_stay() {
        let hours = (1..=20).flat_map(|day| (0..24).map(move |hour| format!("202701{day:02}T{hour:02}")));
        let names: BTreeSet<String> = hours.flat_map(|hour| ["00", "30"].map(|minute| format!("{hour}{minute}00Z-1{ENDING}"))).collect();
        let gone: BTreeSet<&String> = expired(&names).collect();
        let kept = names.iter().filter(|name| !gone.contains(name)).map(|name| &name[6..13]);
        let newest = (12..24).flat_map(|hour| ["00", "30"].map(|minute| format!("20T{hour}{minute}")));
        let expected = (7..20).map(|day| format!("{day:02}T2330")).chain((0..12).map(|hour| format!("20T{hour:02}30"))).chain(newest);
        assert_eq!(Vec::from_iter(kept), Vec::from_iter(expected));
    }
}
