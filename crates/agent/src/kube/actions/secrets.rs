//! Creates a tenant's secrets: copies of secrets in the template namespace, generated secrets, and secrets with texts.

use std::sync::PoisonError;

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::GetParams;
use roadstead_class::{SecretPlan, SecretSource};
use roadstead_core::model::Role;
use serde_json::{Value, json};

use super::work::TenantWork;
use super::writer::TemplateSecret;
use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::object::secret_texts::{Generated, completed_body, generated_part};
use crate::kube::object::secrets::{self, SlimSecret};
use crate::kube::observe::differences::has_secret;
use crate::kube::observe::ownership::{generated_hash, may_delete, was_generated};
use crate::kube::requests::call_opt;

impl TenantWork<'_> {
    /// Applies the secrets that are missing or differ from their plan. Before a generated secret is written again, its data is read from
    /// the cluster, because the data exists nowhere else.
    pub(super) async fn put_secrets(&self) -> Result<(), Failed> {
        self.update_record(false).await?;
        let (rendered, mut in_sync, mut generated) = (self.rendered()?, true, Generated::new());
        for plan in &rendered.secrets {
            if self.read(|cluster| has_secret(cluster, &self.namespace, plan)) {
                continue;
            }
            let body = match &plan.source {
                SecretSource::Given(_) => {
                    in_sync &= !self.put_given(plan).await?;
                    continue;
                }
                SecretSource::Copy { from } => self.copied_body(plan, from).await?,
                SecretSource::Generate { .. } | SecretSource::Texts => {
                    self.add_generated(plan, &mut generated).await?;
                    self.note_readers(rendered, &plan.manifest.id).await?;
                    completed_body(plan, &generated).map_err(Failed::Refused)?
                }
            };
            let id = &plan.manifest.id;
            let difference = self.live(id).map(|_| "its data or labels");
            self.writer.apply(id, &self.namespace, &body, MANAGER).await?;
            self.report_if_repair(id, difference);
            in_sync = false;
        }
        self.check_given()?;
        if in_sync {
            self.prune_secrets(rendered).await?;
        }
        if self.desired.intent.role == Role::Run { Ok(()) } else { self.update_record(true).await }
    }

    /// In the target of a move: writes copied and given secrets before the start, if `is_wanted` selects their names.
    pub(crate) async fn put_early(&self, is_wanted: impl Fn(&str) -> bool) -> Result<(), Failed> {
        for plan in self.rendered()?.secrets.iter().filter(|plan| is_wanted(&plan.manifest.id.name)) {
            self.update_record(false).await?;
            match &plan.source {
                SecretSource::Given(_) => drop(self.put_given(plan).await?),
                SecretSource::Copy { from } => {
                    self.writer.apply(&plan.manifest.id, &self.namespace, &self.copied_body(plan, from).await?, MANAGER).await?;
                }
                SecretSource::Generate { .. } | SecretSource::Texts => {}
            }
        }
        Ok(())
    }

    /// The body of a copied secret. Deletes an existing secret of another type.
    async fn copied_body(&self, plan: &SecretPlan, from: &str) -> Result<Value, Failed> {
        let name = &plan.manifest.id.name;
        if self.generated_hash(name).is_some() {
            return Err(Failed::Refused(format!("the copy would overwrite the generated secret {name}: give it another name")));
        }
        let TemplateSecret { data, of_type, .. } = self.template(from, name).await?;
        self.delete_if_type_changed(plan, &of_type).await?;
        Ok(secrets::body(plan, data, Some(&of_type)))
    }

    /// Adds a secret's generated data to `generated`, and also the data of all secrets that its texts refer to. Generates the data of
    /// secrets that never existed. If the agent ends before it has written such a secret, the next agent generates it and corrects the
    /// texts. Workloads start only after all secrets were written.
    async fn add_generated(&self, plan: &SecretPlan, generated: &mut Generated) -> Result<(), Failed> {
        for other in &self.rendered()?.secrets {
            let name = &other.manifest.id.name;
            let is_needed = *name == plan.manifest.id.name || plan.generated_values().any(|value| value.secret == *name);
            if !is_needed || generated.contains_key(name) {
                continue;
            }
            // An earlier version of the class may have generated values under the name of a secret that now has only texts.
            let has_kept_values = || self.live(&other.manifest.id).is_some() && self.generated_hash(name).is_some();
            let data = match &other.source {
                SecretSource::Generate { keys } => Some(self.generated_data(other).await?.unwrap_or_else(|| secrets::generate(keys))),
                SecretSource::Texts if has_kept_values() => self.generated_data(other).await?,
                SecretSource::Texts | SecretSource::Copy { .. } | SecretSource::Given(_) => None,
            };
            data.iter().try_for_each(|data| self.check_overwrite(other, data))?;
            generated.extend(data.map(|data| (name.clone(), data)));
        }
        Ok(())
    }

    /// Refuses a text that would overwrite a value which was generated for an earlier version of the class. `data` is the secret without
    /// its texts.
    fn check_overwrite(&self, plan: &SecretPlan, data: &Value) -> Result<(), Failed> {
        let name = &plan.manifest.id.name;
        let Some(key) = plan.texts.keys().find(|key| data.get(key.as_str()).is_some()) else { return Ok(()) };
        // If the hash differs from the recorded hash, the key holds no generated value. It holds a text whose annotation was removed by
        // hand.
        let hash = secrets::digest(&secrets::hashes(data));
        if self.generated_hash(name) == Some(hash) {
            let why = format!("the text `{key}` of the secret `{name}` would overwrite a generated value: use another key in the class");
            return Err(Failed::Refused(why));
        }
        Ok(())
    }

    fn generated_hash(&self, name: &str) -> Option<String> {
        self.read_namespace(|_, ns| generated_hash(ns, name).map(str::to_owned))
    }

    /// Returns a secret of the template namespace. Reads the secret again only after the watch has reported a change.
    async fn template(&self, from: &str, copy: &str) -> Result<TemplateSecret, Failed> {
        let (namespace, seen) = self.read(|cluster| (cluster.template_namespace.clone(), cluster.templates.get(from).cloned()));
        let templates = || self.writer.templates.lock().unwrap_or_else(PoisonError::into_inner);
        let known = templates().get(from).filter(|known| Some(&known.slim) == seen.as_ref()).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let api: Api<Secret> = Api::namespaced(self.writer.client.clone(), &namespace);
        // Any version is accepted, so that the API server can answer from its cache. If the version is old, the watch reports the newer
        // version later, and the secret is copied again.
        let secret = call_opt(&format!("Secret/{from}"), api.get_with(from, &GetParams::any())).await?;
        let secret = secret.ok_or_else(|| Failed::Refused(secrets::no_template(from, copy)))?;
        let of_type = secret.type_.unwrap_or_else(|| secrets::OPAQUE.to_owned());
        if let Some(why) = secrets::not_copied(from, &of_type) {
            return Err(Failed::Refused(why));
        }
        let data = json!(secret.data.unwrap_or_default());
        let template = TemplateSecret { slim: SlimSecret::new(Some(&of_type), secrets::hashes(&data)), data, of_type };
        templates().insert(from.to_owned(), template.clone());
        Ok(template)
    }

    /// Deletes a copied secret if its type differs from the type of the original, because the type of a Secret is immutable. Keeps a secret
    /// that may have been generated. In that case, the API server refuses the following write and returns the reason.
    async fn delete_if_type_changed(&self, plan: &SecretPlan, of_type: &str) -> Result<(), Failed> {
        let id = &plan.manifest.id;
        let Some(live) = self.live(id) else { return Ok(()) };
        let has_type = live.secret().is_some_and(|slim| *slim.of_type == *of_type);
        let may_be_generated = self.read(|cluster| {
            let record = cluster.namespaces.get(&self.namespace).and_then(|ns| ns.recorded());
            record.is_none_or(|record| record.secrets.get(&id.name).is_some_and(|secret| secret.generated))
        });
        if has_type || may_be_generated || !may_delete(id, &live) {
            return Ok(());
        }
        self.delete_object(id, &live).await
    }

    /// Reads the data of a generated secret without its texts; `None` if the secret was never generated.
    ///
    /// # Errors
    /// The request has failed, or the secret or one of its keys was lost.
    pub(crate) async fn generated_data(&self, plan: &SecretPlan) -> Result<Option<Value>, Failed> {
        let name = &plan.manifest.id.name;
        let lost = |what: &str| {
            Failed::Refused(format!("the generated secret `{name}` is lost: {what} no longer exists, and is not generated again"))
        };
        let was_generated =
            self.read(|cluster| cluster.namespaces.get(&self.namespace).is_some_and(|ns| was_generated(cluster, ns, self.desired, name)));
        let Some(existing) = self.get_secret(name).await? else {
            return if was_generated { Err(lost("it")) } else { Ok(None) };
        };
        if existing.metadata.deletion_timestamp.is_some() {
            return Err(errors::retry(format!("Secret/{name} is being deleted")));
        }
        let data = generated_part(existing);
        match secrets::missing_key(plan, &secrets::hashes(&data)) {
            Some(key) => Err(lost(&format!("its key `{key}`"))),
            None => Ok(Some(data)),
        }
    }
}
