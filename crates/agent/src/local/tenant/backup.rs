//! What a backup takes from a tenant's folder, and how a restore puts it back.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::ByteString;
use roadstead_core::model::Name;
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::secret::is_key;
use serde_json::json;
use tokio::process::Command;

use super::Tenant;
use super::execute::io_failed;
use super::kept_values::{FOREIGN, PERSONALISED};
use crate::backup::{Contents, Original};
use crate::interpreter::{DesiredTenant, Failed};
use crate::local::record::write_whole;
use crate::local::secrets;

/// The generated values, by secret and key.
type Generated = BTreeMap<Name, BTreeMap<String, ByteString>>;

impl Tenant {
    pub(in crate::local) fn contents(&self, desired: &DesiredTenant, may_be_damaged: bool) -> Result<Contents, Failed> {
        let intact = self.data_folders(&desired.intent).and(self.check_generated_secrets(desired));
        let mut contents = Contents { is_damaged: intact.is_err() || self.record.receiving, ..Contents::default() };
        if !may_be_damaged {
            intact?;
        }
        // A restore also overwrites a folder that has taken the place of a volume.
        let present = self.record.volumes.iter().filter(|(name, _)| self.volume(name).is_dir());
        contents.volumes = present.map(|(name, volume)| (name.clone(), json!({"bytes": volume.bytes}))).collect();
        contents.secrets = json!({});
        for (name, keys) in self.generated_keys().into_iter().filter(|(name, _)| self.secret(name).is_dir()) {
            let values = secrets::read(&self.secret(&name)).map_err(|error| io_failed("a secret cannot be read", &error))?;
            contents.secrets[name] =
                values.into_iter().filter(|(key, _)| keys.contains(key)).map(|(key, value)| (key, json!(ByteString(value)))).collect();
        }
        if !self.personalised().is_empty() {
            contents.secrets[PERSONALISED] = json!(self.personalised());
        }
        if !self.foreign_secrets().is_empty() {
            contents.secrets[FOREIGN] = json!(self.foreign_secrets());
        }
        Ok(contents)
    }

    /// The class's hook; `None` if its workload has no process.
    pub(in crate::local) fn backup_hook(&self, desired: &DesiredTenant) -> Option<Command> {
        self.command(desired.rendered.as_ref().ok()?.backup_hook.as_ref()?).map(Command::from)
    }

    pub(in crate::local) fn receive(
        &mut self,
        intent: &TenantIntent,
        contents: &Contents,
        original: Option<&Original>,
    ) -> Result<Vec<String>, Failed> {
        self.check_owner(intent)?;
        if !self.record.receiving || !self.processes.is_empty() {
            return Err(Failed::Refused("refusing to overwrite volumes that the tenant may have used".to_owned()));
        }
        let foreign = || Failed::Refused("this is no backup of a local cluster".to_owned());
        let mut all = contents.secrets.clone();
        let personalised = all.as_object_mut().and_then(|all| all.remove(PERSONALISED)).map(serde_json::from_value);
        let personalised = personalised.transpose().map_err(|_| foreign())?.unwrap_or_default();
        let withheld = all.as_object_mut().and_then(|all| all.remove(FOREIGN)).map(serde_json::from_value);
        let mut withheld: BTreeSet<String> = withheld.transpose().map_err(|_| foreign())?.unwrap_or_default();
        let generated: Generated = serde_json::from_value(all).map_err(|_| foreign())?;
        if original.is_some_and(|original| original.owner != intent.owner.as_str()) {
            withheld.extend(generated.keys().map(ToString::to_string));
        }
        for name in contents.volumes.keys() {
            if self.record.volumes.get(name).is_some_and(|volume| !self.has_volume(name, volume)) {
                self.record.volumes.remove(name);
            }
            self.make_volume(intent, &Name::new(name).map_err(|_| foreign())?)?;
        }
        let (mut keys, unwritten) = (self.generated_keys(), |error| io_failed("a secret cannot be written", &error));
        self.add_foreign_secrets(&withheld).map_err(unwritten)?;
        for (name, values) in generated {
            let values: secrets::Contents = values.into_iter().filter(|(key, _)| is_key(key)).map(|(key, value)| (key, value.0)).collect();
            keys.insert(name.to_string(), values.keys().cloned().collect::<BTreeSet<_>>());
            secrets::write(&self.secret(name.as_str()), &values).map_err(unwritten)?;
        }
        write_whole(&self.generated_file(), json!(keys).to_string().as_bytes()).map_err(unwritten)?;
        if personalised != self.personalised() {
            self.record_personalised(&personalised).map_err(unwritten)?;
        }
        self.record_received_secrets();
        self.save()?;
        let later =
            self.record.volumes.iter().filter(|(name, volume)| !contents.volumes.contains_key(*name) && self.has_volume(name, volume));
        Ok(later.map(|(name, _)| name.clone()).collect())
    }
}
