//! Protects generated values, and writes the secrets that callers give to a tenant.
//!
//! A file in the folder of secrets lists the generated keys, so the list moves with the tenant. A later version of the class may drop a
//! generated key, but neither a text nor a given secret overwrites its value. Other files there list the commands that have personalised
//! the tenant, and the secrets that give no outputs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::{fs, io};

use roadstead_class::{SecretPlan, SecretSource};
use roadstead_core::model::Role;
use roadstead_core::model::secret::SecretValues;

use super::Tenant;
use crate::given_secrets::{self, Change, Existing};
use crate::instance::{GeneratedValue, Unanswered};
use crate::interpreter::{DesiredTenant, Failed};
use crate::local::record::write_whole;
use crate::local::secrets::{self, has_keys};
use crate::personalised::Personalised;

/// The generated keys, by the name of their secret.
type GeneratedKeys = BTreeMap<String, BTreeSet<String>>;

/// The file with the [`GeneratedKeys`]. No secret can have this name.
const FILE: &str = ".generated";
/// The file with the tenant's [`Personalised`]. It moves with the folder of secrets, and no secret can have this name.
pub(super) const PERSONALISED: &str = ".personalised";
/// The file with the names of the secrets that count as generated, although their values were not generated for this tenant's owner.
pub(super) const FOREIGN: &str = ".foreign";

impl Tenant {
    pub(super) fn foreign_secrets(&self) -> BTreeSet<String> {
        fs::read(self.secret(FOREIGN)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    pub(super) fn add_foreign_secrets(&self, names: &BTreeSet<String>) -> io::Result<()> {
        if names.is_empty() { Ok(()) } else { write_whole(&self.secret(FOREIGN), &serde_json::to_vec(&(&self.foreign_secrets() | names))?) }
    }

    /// Reads only files, so it needs no lock on the tenant.
    pub(in crate::local) fn generated_value(&self, name: &str, key: &str) -> Result<GeneratedValue, Unanswered> {
        if !self.generated_keys().get(name).is_some_and(|keys| keys.contains(key)) {
            return Err(Unanswered::not_generated_yet(name));
        }
        if self.foreign_secrets().contains(name) {
            return Ok(GeneratedValue::Foreign);
        }
        fs::read_to_string(self.secret(name).join(key)).map(GeneratedValue::Own).map_err(|_| Unanswered::not_generated_yet(name))
    }

    pub(super) fn personalised(&self) -> Personalised {
        fs::read(self.secret(PERSONALISED)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    pub(super) fn record_personalised(&self, personalised: &Personalised) -> io::Result<()> {
        write_whole(&self.secret(PERSONALISED), &serde_json::to_vec(personalised)?)
    }

    pub(super) fn generated_file(&self) -> PathBuf {
        self.secret(FILE)
    }

    pub(super) fn generated_keys(&self) -> GeneratedKeys {
        fs::read(self.generated_file()).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// The list of generated keys with the keys of these plans; `None` if the file contains them all.
    pub(super) fn with_new_generated_keys(&self, plans: &[SecretPlan]) -> Option<GeneratedKeys> {
        let known = self.generated_keys();
        let mut all = known.clone();
        for plan in plans {
            if let SecretSource::Generate { keys } = &plan.source {
                all.entry(plan.manifest.id.name.clone()).or_default().extend(keys.keys().cloned());
            }
        }
        (all != known).then_some(all)
    }

    pub(super) fn record_generated_keys(&self, plans: &[SecretPlan]) -> io::Result<()> {
        let Some(all) = self.with_new_generated_keys(plans) else { return Ok(()) };
        // A copied or given secret keeps its values when a later version generates it.
        let known = self.generated_keys();
        self.add_foreign_secrets(&all.keys().filter(|name| !known.contains_key(*name) && self.secret(name).is_dir()).cloned().collect())?;
        write_whole(&self.generated_file(), &serde_json::to_vec(&all).map_err(io::Error::other)?)
    }

    /// Adds the generated secrets that a copy has brought to the record, also those that the class has dropped. They are never generated again.
    pub(super) fn record_received_secrets(&mut self) {
        for name in self.generated_keys().into_keys() {
            if self.secret(&name).is_dir() && !self.record.secrets.contains(&name) {
                self.record.secrets.push(name);
            }
        }
    }

    /// Refuses to send the secrets while a generated secret is lost. The round would delete that secret in the target, which may have the last
    /// copy.
    pub(in crate::local) fn check_generated_secrets(&self, desired: &DesiredTenant) -> Result<(), Failed> {
        let plans = desired.rendered.as_ref().map_or(&[][..], |rendered| &rendered.secrets);
        let generated = self.with_new_generated_keys(plans).unwrap_or_else(|| self.generated_keys());
        let lacks_key = |name: &String| {
            let mut own = plans.iter().filter(|plan| plan.manifest.id.name == *name);
            own.any(|plan| matches!(&plan.source, SecretSource::Generate { keys } if !has_keys(&self.secret(name), keys)))
        };
        let is_lost = |name: &&String| self.record.secrets.contains(name) && (!self.secret(name).is_dir() || lacks_key(name));
        let Some(name) = generated.keys().find(is_lost) else {
            return Ok(());
        };
        let is_dropped = plans.iter().all(|plan| plan.manifest.id.name != *name);
        let or_give_up = if is_dropped { ", or give it up by creating its folder empty" } else { "" };
        Err(Failed::Refused(format!("the generated secret {name} is lost; put it back{or_give_up}")))
    }

    /// A message if a text would overwrite a generated value.
    pub(super) fn overwritten_value(&self, plans: &[SecretPlan]) -> Option<String> {
        plans.iter().filter(|plan| !plan.texts.is_empty()).find_map(|plan| {
            let name = &plan.manifest.id.name;
            let generated = self.generated_keys().remove(name)?;
            let key = plan.texts.keys().find(|key| generated.contains(*key) && self.secret(name).join(key).exists())?;
            Some(format!("the text `{key}` of the secret `{name}` would overwrite a generated value: use another key in the class"))
        })
    }

    /// What the tenant's folder has under the name of a secret.
    pub(super) fn existing(&self, plan: &SecretPlan) -> Existing {
        let name = &plan.manifest.id.name;
        if !self.secret(name).is_dir() {
            Existing::Nothing
        } else if self.generated_keys().contains_key(name) {
            Existing::Generated
        } else {
            Existing::Secret
        }
    }

    /// The change that a secret needs; `None` also if callers do not give this secret.
    pub(super) fn change_of_given<'a>(&self, role: Role, plan: &'a SecretPlan) -> Option<Change<'a>> {
        let folder = self.secret(&plan.manifest.id.name);
        let is_written = |values: &SecretValues| secrets::read(&folder).is_ok_and(|contents| contents == *values.expose());
        given_secrets::change(role, plan.given()?, self.existing(plan), is_written)
    }

    /// Writes or deletes a given secret if necessary.
    pub(super) fn put_given(&self, role: Role, plan: &SecretPlan) -> io::Result<()> {
        let folder = self.secret(&plan.manifest.id.name);
        match self.change_of_given(role, plan) {
            Some(Change::Write(values)) => secrets::write(&folder, values.expose()),
            Some(Change::Delete) => fs::remove_dir_all(folder),
            None => Ok(()),
        }
    }
}
