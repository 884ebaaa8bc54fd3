//! The recovery key, which never leaves this process: `backup key`, `backup password` and `backup unlock`.

use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_core::model::secret::PublicKey;
use roadstead_seal::ClusterKey;
use roadstead_seal::repository::{key_text, parse_key, recover, seal_password};
use roadstead_wire::backup::wire_password;

use super::tenant::status_of;
use crate::connection::Connection;
use crate::failure::{BatchResult, Failure};
use crate::output::{out, print_note};
use crate::verbs::settling::read_tenants;

/// Keeps the private key from being mistaken for the public one.
const PREFIX: &str = "roadstead-recovery-key:";
const MAX_FILE_BYTES: u64 = 1024;

#[derive(Debug, Subcommand)]
pub(super) enum KeyVerb {
    /// Create a recovery key unless the file exists, and print the value for a store's `recoveryKey`.
    #[command(after_help = "Examples:\n  roadstead backup key recovery.key")]
    Key {
        /// The file with the private key. Keep it outside of the fleet.
        file: PathBuf,
    },
    /// Print the password of a repository, for plain restic. Needs no service.
    #[command(after_help = "Examples:\n  roadstead backup password $RESTIC_REPOSITORY --recovery-key recovery.key")]
    Password {
        /// The name or the location of the repository.
        repository: String,
        /// The file from `roadstead backup key`.
        #[arg(long, value_name = "FILE")]
        recovery_key: PathBuf,
    },
    /// Give clusters the passwords that they lack for their tenants' backups, as after a failover.
    #[command(after_help = "Examples:\n  roadstead backup unlock --recovery-key recovery.key")]
    Unlock {
        #[command(flatten)]
        files: KeyFiles,
        #[command(flatten)]
        connection: Box<Connection>,
    },
}

impl KeyVerb {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let line = match self {
            Self::Key { file } => public_key(&file)?,
            Self::Password { repository, recovery_key } => recover(&repository, &read(&recovery_key)?).ok_or_else(|| {
                Failure::usage("this is no repository of a tenant").hint("its name is the tenant's name, a dot and 64 digits")
            })?,
            Self::Unlock { files, connection } => {
                let (client, mut all) = (connection.connect()?, BatchResult::default());
                let keys = files.open(&client).await?;
                let locked = client.tenants_wanted("", false, usize::MAX, |it: &v1::Tenant| !status_of(it).locked_out.is_empty()).await?;
                for tenant in &locked {
                    all.add(keys.unlock(&client, tenant).await)?;
                }
                all.finish()?;
                format!("tenants whose backups were unlocked: {}", locked.len())
            }
        };
        out(&format!("{line}\n"));
        Ok(())
    }
}

/// The public half of the key in a file. Creates a missing file, and never replaces one.
pub(crate) fn public_key(file: &Path) -> Result<String, Failure> {
    let write = |mut new: File| {
        let digits: String = ClusterKey::generate().to_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        new.write_all(format!("{PREFIX}{digits}\n").as_bytes()).and_then(|()| new.sync_all())
    };
    match File::options().write(true).create_new(true).mode(0o600).open(file).and_then(write) {
        Ok(()) => print_note!("{} is a new recovery key: without it, the backups of a lost cluster are unreadable", file.display()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(Failure::failed(format!("cannot write {}: {error}", file.display()))),
    }
    Ok(key_text(read(file)?.public().0))
}

pub(super) fn read(file: &Path) -> Result<ClusterKey, Failure> {
    let mut text = String::new();
    let read = File::open(file).and_then(|it| it.take(MAX_FILE_BYTES).read_to_string(&mut text));
    read.map_err(|error| Failure::usage(format!("cannot read {}: {error}", file.display())))?;
    let key = text.split_once(PREFIX).and_then(|(_, digits)| ClusterKey::from_bytes(&parse_key(digits.trim())?).ok());
    key.ok_or_else(|| {
        Failure::usage(format!("{} is no recovery key", file.display())).hint("give the file that `roadstead backup key` has written")
    })
}

#[derive(Debug, Args)]
pub(in crate::verbs) struct KeyFiles {
    /// The file from `roadstead backup key`. Repeatable, for stores with different keys.
    #[arg(long, value_name = "FILE")]
    recovery_key: Vec<PathBuf>,
}

impl KeyFiles {
    pub(super) fn is_empty(&self) -> bool {
        self.recovery_key.is_empty()
    }

    pub(super) async fn open(&self, client: &Client) -> Result<Keys, Failure> {
        let keys = self.recovery_key.iter().map(|file| read(file)).collect::<Result<_, _>>()?;
        Ok(Keys { keys, stores: client.stores(false).await?, hidden: Vec::new() })
    }
}

#[derive(Clone)]
pub(super) struct Keys {
    keys: Vec<ClusterKey>,
    stores: Vec<v1::BackupStore>,
    /// The stores that [`Self::limit_to`] has left out.
    hidden: Vec<v1::BackupStore>,
}

impl Keys {
    /// Keeps only the store at this location. If the fleet has none there, it gets one without a name, for the only key.
    pub(super) fn limit_to(&mut self, location: &str) -> Result<(), Failure> {
        // Stores with other keys may have the same location.
        let there = self.stores().filter(|(_, spec, _)| spec.location.trim_end_matches('/') == location.trim_end_matches('/'));
        let names = Vec::from_iter(there.map(|(name, ..)| name.to_owned()));
        let is_there = |store: &v1::BackupStore| names.contains(&store.name);
        (self.stores, self.hidden) = std::mem::take(&mut self.stores).into_iter().partition(is_there);
        if self.stores.is_empty() {
            let [key] = &self.keys[..] else { return Err(Failure::usage("--from needs the one recovery key of its store")) };
            let spec = v1::BackupStoreSpec { location: location.to_owned(), recovery_key: key_text(key.public().0), ..Default::default() };
            self.stores.push(v1::BackupStore { spec: Some(spec), ..Default::default() });
        }
        Ok(())
    }

    /// The same keys, for the stores that [`Self::limit_to`] has left out.
    pub(super) fn of_hidden(&self) -> Self {
        Self { keys: self.keys.clone(), stores: self.hidden.clone(), hidden: Vec::new() }
    }

    /// The store without a name, with the name, credentials and residency that a backup has recorded. It replaces no other store.
    pub(super) fn undeclared_like(&self, saved: v1::BackupStore) -> Option<v1::BackupStore> {
        let v1::BackupStoreSpec { location, recovery_key, .. } = self.stores.iter().find(|store| store.name.is_empty())?.spec.clone()?;
        let mut names = std::iter::once(saved.name.clone()).chain((2..).map(|number: u32| format!("{}-{number}", saved.name)));
        let name = names.find(|name| self.hidden.iter().all(|store| store.name != *name))?;
        Some(v1::BackupStore {
            name,
            spec: Some(v1::BackupStoreSpec { location, recovery_key, ..saved.spec.unwrap_or_default() }),
            ..Default::default()
        })
    }

    pub(super) async fn read_stores(&mut self, client: &Client) -> Result<(), Failure> {
        self.stores = client.stores(false).await?;
        Ok(())
    }

    /// The stores that these keys open, each with its name and its key.
    pub(super) fn stores(&self) -> impl Iterator<Item = (&str, &v1::BackupStoreSpec, &ClusterKey)> {
        self.stores.iter().filter_map(|store| {
            let spec = store.spec.as_ref()?;
            Some((&*store.name, spec, self.keys.iter().find(|key| Some(key.public().0) == parse_key(&spec.recovery_key))?))
        })
    }

    pub(super) fn password(&self, tenant: &v1::Tenant) -> Result<String, Failure> {
        let v1::BackupStatus { store, repository, .. } = status_of(tenant);
        self.stores().find(|(name, ..)| *name == store).and_then(|(.., key)| recover(&repository, key)).ok_or_else(|| {
            Failure::usage(format!("tenant/{} needs the recovery key of store/{store}", tenant.name)).hint(if self.keys.is_empty() {
                "give its file with --recovery-key"
            } else {
                "the file of --recovery-key has another key"
            })
        })
    }

    /// Encrypts the password for each cluster of the tenant that lacks it.
    pub(super) async fn unlock(&self, client: &Client, tenant: &v1::Tenant) -> Result<(), Failure> {
        for cluster in status_of(tenant).locked_out {
            let (password, what) = (self.password(tenant)?, format!("unlock the backups of tenant/{}", tenant.name));
            let ids = cluster[..].try_into().ok().map(PublicKey).zip(roadstead_wire::values::tenant_id(&tenant.uid));
            let password = ids.and_then(|(key, id)| seal_password(key, id, &password).ok()).as_ref().map(wire_password);
            let request = v1::UnlockBackupsRequest { request_id: request_id(), tenant: tenant.name.clone(), password };
            // The cluster may have got the password meanwhile, from another agent or for a clone.
            if let Err(refusal) = send!(client, &what, backup, unlock_backups, request) {
                let now = read_tenants(client, &[tenant.name.clone()].into()).await?;
                if now.iter().flat_map(|(_, tenant)| tenant).any(|tenant| status_of(tenant).locked_out.contains(&cluster)) {
                    return Err(refusal.into());
                }
            }
        }
        Ok(())
    }
}
