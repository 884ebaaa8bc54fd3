//! The backup store of an installation: its document, its recovery key and its credentials.

use std::path::Path;

use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_controllers::install::manifests::{self, STORE, STORE_SECRET};
use roadstead_core::model::FeatureLevel;
use roadstead_core::model::secret::SecretValues;

use crate::failure::Failure;
use crate::output::print_note;
use crate::verbs::backup::{FILE_VARIABLES, keys};
use crate::verbs::secret::env_file;

/// The name of the recovery key in the folder of the CA.
const KEY_FILE: &str = "recovery.key";

/// Reads the bucket's variables. A variable that names a file gets the file's content.
pub(super) fn read_credentials(file: &str) -> Result<SecretValues, Failure> {
    let mut pairs = env_file(file)?;
    for (name, value) in pairs.iter_mut().filter(|(name, _)| FILE_VARIABLES.contains(&name.as_str())) {
        let named = Path::new(file).with_file_name("").join(&*String::from_utf8_lossy(value));
        *value = std::fs::read(named).map_err(|error| Failure::usage(format!("{file}: the file in {name} cannot be read: {error}")))?;
    }
    let values = SecretValues::new(pairs.into_iter().collect());
    values.and_then(|it| roadstead_wire::setup::check_credentials(&it).map(|()| it)).map_err(|why| Failure::usage(format!("{file} {why}")))
}

/// Whether an installation with this folder of the CA has had a store.
pub(super) fn has_key(pki: &Path) -> bool {
    pki.join(KEY_FILE).exists()
}

pub(super) fn secret(credentials: &SecretValues) -> serde_json::Value {
    manifests::secret(STORE_SECRET, credentials.expose().clone())
}

async fn declared(client: &Client) -> Result<Option<v1::BackupStoreSpec>, Failure> {
    Ok(client.stores(false).await?.into_iter().find(|store| store.name == STORE).and_then(|store| store.spec))
}

/// Fails if a running service cannot get its store at this location.
pub(super) async fn check(client: &Client, location: &str, is_upgraded: bool) -> Result<(), Failure> {
    if client.status().await?.feature_level < u32::from(FeatureLevel::SETUP.0) && !is_upgraded {
        return Err(Failure::usage("the service is too old for --store").hint("add --image with the image of this release"));
    }
    let uses_store = |it: &v1::Tenant| {
        it.status.as_ref().and_then(|status| status.backup.as_ref()).is_some_and(|backup| backup.store == STORE && backup.newest.is_some())
    };
    match declared(client).await? {
        Some(known) if known.location != location && !client.tenants_wanted("", false, 1, uses_store).await?.is_empty() => {
            Err(Failure::failed(format!("tenants have backups in store/{STORE}, at {}", known.location))
                .hint(format!("copy the repositories, and apply `roadstead get store {STORE} -o yaml` with the new location")))
        }
        Some(_) | None => Ok(()),
    }
}

/// Declares the store if the service lacks it. An existing store gets the location only if that `is_asked` for. Returns whether the folder
/// of the CA has the store's recovery key.
pub(super) async fn declare(client: &Client, location: &str, is_asked: bool, pki: &Path) -> Result<bool, Failure> {
    let (known, key_file) = (declared(client).await?, pki.join(KEY_FILE));
    let own_key = (known.is_none() || has_key(pki)).then(|| keys::public_key(&key_file)).transpose()?;
    let spec =
        known.clone().unwrap_or_else(|| v1::BackupStoreSpec { recovery_key: own_key.clone().unwrap_or_default(), ..Default::default() });
    let has_key = own_key.as_ref() == Some(&spec.recovery_key);
    if !has_key {
        print_note!("note: store/{STORE} has its own recovery key, which is not in {}; backups need that key", pki.display());
    }
    if known.is_none_or(|known| is_asked && known.location != location) {
        let spec = Some(v1::BackupStoreSpec { location: location.to_owned(), ..spec });
        let store = Some(v1::BackupStore { name: STORE.to_owned(), spec, ..Default::default() });
        let request = v1::PutBackupStoreRequest { request_id: request_id(), store, ..Default::default() };
        send!(client, &format!("declare store/{STORE}"), backup, put_backup_store, request)?;
    }
    Ok(has_key)
}
