//! Lets backups and restores reach the folders of a local tenant.

use roadstead_core::model::backup::StoreSpec;
use serde_json::Value;

use super::cluster::{LocalInterpreter, lock};
use super::secrets;
use crate::backup::{Call, Contents, Credentials, TenantData};
use crate::interpreter::{DesiredTenant, Failed};

pub(super) struct Folders {
    pub(super) cluster: LocalInterpreter,
    pub(super) desired: DesiredTenant,
}

#[tonic::async_trait]
impl TenantData for Folders {
    async fn read(&mut self, may_be_damaged: bool) -> Result<Contents, Failed> {
        self.cluster.read_tenant(&self.desired, |tenant| tenant.contents(&self.desired, may_be_damaged)).await
    }

    async fn receive(&mut self, contents: &Contents) -> Result<(), Failed> {
        self.cluster.check_generation()?;
        lock(&self.cluster.tenant(&self.desired)).receive(&self.desired.intent, contents)?;
        lock(&self.cluster.checks).changed.insert(self.desired.intent.id);
        Ok(())
    }

    async fn run(&mut self, volume: Option<&str>, call: Call) -> Result<Value, Failed> {
        let folder = self.cluster.read_tenant(&self.desired, |tenant| volume.map(|name| tenant.volume(name))).await;
        call.run(folder.as_deref(), None).await
    }
}

impl LocalInterpreter {
    pub(super) fn read_credentials(&self, store: &StoreSpec) -> Result<Credentials, Failed> {
        let Some(folder) = store.credentials.as_ref().map(|name| self.folder.join("credentials").join(name.as_str())) else {
            return Ok(Credentials::new());
        };
        let files = secrets::read(&folder)
            .map_err(|error| Failed::Refused(format!("{} must have a file for each variable: {error}", folder.display())))?;
        Ok(files.into_iter().map(|(name, value)| (name, String::from_utf8_lossy(&value).into_owned())).collect())
    }
}
