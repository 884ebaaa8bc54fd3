//! One side of a copy between two folders. Only the source knows which volumes the tenant has kept from earlier versions of its class. The
//! target learns their names when the sides greet each other, and creates these volumes.

use std::time::{Duration, Instant};

use roadstead_core::id::Name;
use roadstead_mover::{Error, Round, RoundReport, VolumePath};

use super::tenant::VOLUME_PREFIX;
use super::{LocalInterpreter, lock};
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
                lock(&self.cluster.tenant(tenant)).check_generated_secrets(tenant)?;
                let mut report = match source.round(round).await {
                    // The target now knows this side's volumes.
                    Err(Error::OtherVolumes { .. }) => source.round(round).await?,
                    result => result?,
                };
                let killed = lock(&self.cluster.tenant(tenant)).killed.join(", ");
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

impl LocalInterpreter {
    /// The folders that a side starts with. A copy may start before the actions that create them have ended.
    pub(super) async fn folders_to_copy(&self, desired: &DesiredTenant) -> Result<Vec<VolumePath>, Failed> {
        let began = Instant::now();
        loop {
            // Asked first, so that an error is final only if it comes from a tenant that was prepared already.
            let is_prepared = lock(&self.tenant(desired)).is_prepared(&desired.intent);
            let folders = lock(&self.tenant(desired)).data_folders(&desired.intent);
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
