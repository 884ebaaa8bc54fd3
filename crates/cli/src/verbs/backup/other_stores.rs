//! Keeps `restore --from` from taking stale data if another store of the fleet has later backups.
//!
//! A store that was unreachable when its tenants left it has no marks that say so.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_wire::backup::tenant_of_repository;

use super::bucket;
use super::found::{Found, Read};
use super::keys::Keys;
use super::restoring::began;
use crate::failure::Failure;
use crate::output::backups::phrase;
use crate::output::print_note;

pub(super) struct OtherStores {
    keys: Keys,
    /// By tenant.
    repositories: BTreeMap<String, BTreeSet<String>>,
}

impl OtherStores {
    /// Lists the stores that the keys open, apart from that of `--from`.
    pub(super) async fn list(keys: &Keys) -> Self {
        let (keys, mut repositories) = (keys.of_hidden(), BTreeMap::<_, BTreeSet<_>>::new());
        for (name, store, _) in keys.stores() {
            match bucket::entries(&store.location).await {
                Ok(folders) => {
                    for (tenant, folder) in folders.iter().filter_map(|folder| Some((tenant_of_repository(folder)?, folder))) {
                        repositories.entry(tenant.to_owned()).or_default().insert(folder.clone());
                    }
                }
                Err(failure) => print_note!("note: it is unknown whether store/{name} has later backups: {}", failure.message),
            }
        }
        Self { keys, repositories }
    }

    /// Fails if another store has a later backup of the same data.
    pub(super) async fn check_latest(&self, found: &Found) -> Result<(), Failure> {
        let Some(names) = tenant_of_repository(&found.repository).and_then(|tenant| self.repositories.get(tenant)) else { return Ok(()) };
        let read = Read::of(&self.keys, names, None).await?;
        let is_later = |it: &&Found| it.saved.data_uid == found.saved.data_uid && began(&it.backup) > began(&found.backup);
        let Some(later) = read.found.iter().find(is_later) else { return Ok(()) };
        Err(Failure::failed(format!("{} is outdated: store/{} has {}", found.repository, later.store, phrase(&later.backup)))
            .hint(format!("recover from store/{}; to take the earlier backup all the same, give its time with --at", later.store)))
    }
}
