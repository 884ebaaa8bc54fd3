//! One side of a copy between two folders. Only the source knows which volumes the tenant has kept from earlier versions of its class. The
//! target learns their names when the sides greet each other, and creates these volumes.

use std::fs;
use std::path::Path;
use std::sync::TryLockError;
use std::time::{Duration, Instant};

use roadstead_core::model::Name;
use roadstead_mover::{Error, Round, RoundReport, VolumePath};

use super::cluster::{LocalInterpreter, lock};
use super::tenant::{Tenant, VOLUME_PREFIX};
use crate::copier::{Copier, CopyError, LocalCopier, Monitor, killed_note};
use crate::interpreter::{DesiredTenant, Failed};

/// How long a side waits for its agent to create the tenant's folder and volumes before it reports a trouble.
const CREATION_WAIT: Duration = Duration::from_secs(5);
/// How often the tenant is checked during [`CREATION_WAIT`].
const POLL_EVERY: Duration = Duration::from_millis(20);

/// One side of a copy of a tenant's folders.
pub struct FolderCopier {
    pub(super) cluster: LocalInterpreter,
    pub(super) side: LocalCopier,
    /// The result of [`link_into`], once the source has looked.
    pub(super) own_link: Option<Option<String>>,
}

impl Copier for FolderCopier {
    fn address(&self) -> Option<String> {
        self.side.address()
    }

    fn monitor(&self) -> Monitor {
        self.side.monitor()
    }

    async fn round(&mut self, tenant: &DesiredTenant, round: Round) -> Result<RoundReport, CopyError> {
        Ok(match &mut self.side {
            LocalCopier::Source(source) => {
                let sending = self.cluster.read_tenant(tenant, |it| it.check_generated_secrets(tenant).map(|()| it.volumes_folder()));
                let volumes = sending.await?;
                if self.own_link.is_none() {
                    self.own_link = tokio::task::spawn_blocking(move || link_into(&volumes)).await.ok();
                }
                let mut report = match source.round(round).await {
                    // The target now knows this side's volumes.
                    Err(Error::OtherVolumes { .. }) => source.round(round).await?,
                    result => result?,
                };
                let killed = self.cluster.read_tenant(tenant, |it| it.killed.join(", ")).await;
                report.differences.extend(self.own_link.clone().flatten());
                report.differences.extend((!killed.is_empty()).then(|| killed_note(&killed)));
                report
            }
            LocalCopier::Target(target) => match target.next_round().await {
                Err(Error::OtherVolumes { other, .. }) => {
                    target.set_volumes(self.cluster.folders_for(tenant, &other)?).await?;
                    target.next_round().await?
                }
                result => result?,
            },
        })
    }
}

/// Names a symbolic link in a tenant's volumes that leads into them by their path. That path differs from cluster to cluster.
fn link_into(volumes: &Path) -> Option<String> {
    let mut folders = vec![volumes.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let (path, kind) = (entry.path(), entry.file_type().ok()?);
            if kind.is_dir() {
                folders.push(path);
            } else if kind.is_symlink() && fs::read_link(&path).is_ok_and(|target| target.starts_with(volumes)) {
                let link = path.strip_prefix(volumes).ok()?;
                return Some(format!("the link {link:?} has the path of the old volume, and will lead there; make it relative"));
            }
        }
    }
    None
}

impl LocalInterpreter {
    /// Reads a tenant without blocking the thread: a stop keeps the tenant locked for the grace periods of its processes.
    pub(super) async fn read_tenant<T>(&self, desired: &DesiredTenant, read: impl Fn(&Tenant) -> T) -> T {
        let tenant = self.tenant(desired);
        loop {
            match tenant.try_lock() {
                Ok(tenant) => return read(&tenant),
                Err(TryLockError::Poisoned(tenant)) => return read(tenant.get_ref()),
                Err(TryLockError::WouldBlock) => {}
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    /// The folders that a side starts with. A copy may start before the actions that create them have ended.
    pub(super) async fn folders_to_copy(&self, desired: &DesiredTenant) -> Result<Vec<VolumePath>, Failed> {
        let began = Instant::now();
        loop {
            let (is_prepared, folders) =
                self.read_tenant(desired, |it| (it.is_prepared(&desired.intent), it.data_folders(&desired.intent))).await;
            if folders.is_ok() || is_prepared || began.elapsed() >= CREATION_WAIT {
                return folders;
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    /// In the target: creates the volumes among the source's folders, and returns the folders that receive data.
    fn folders_for(&self, desired: &DesiredTenant, of_source: &[String]) -> Result<Vec<VolumePath>, Failed> {
        self.check_generation()?;
        let tenant = self.tenant(desired);
        let mut tenant = lock(&tenant);
        // This fails if the tenant's volumes must not receive data.
        tenant.data_folders(&desired.intent)?;
        for name in of_source.iter().filter_map(|folder| Name::new(folder.strip_prefix(VOLUME_PREFIX)?).ok()) {
            tenant.make_volume(&desired.intent, &name)?;
        }
        // A volume that the source has lost stays as it is.
        Ok(tenant.data_folders(&desired.intent)?.into_iter().filter(|folder| of_source.contains(&folder.name)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_link_with_the_path_of_the_volumes_is_named() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("data")).unwrap();
        let link = |name: &str, target: &Path| std::os::unix::fs::symlink(target, root.path().join("data").join(name)).unwrap();
        link("relative", Path::new("one"));
        link("outside", Path::new("/usr"));
        assert_eq!(link_into(root.path()), None);
        link("current", &root.path().join("data/one"));
        assert!(link_into(root.path()).is_some_and(|note| note.contains("data/current")));
    }
}
