//! Hands a tenant over to another cluster. The source collects the tenant's secrets, certificates, ceded fields and completed Jobs, and
//! the target creates them. The source also records that the tenant was handed over.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use roadstead_class::{EPOCH_LABEL, RECORD_CONFIG_MAP, SecretSource, TENANT_LABEL};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::created_secrets::replace_in_values;
use super::work::TenantWork;
use crate::backup::Original;
use crate::interpreter::Failed;
use crate::kube::copies::MOVE_MANAGER;
use crate::kube::errors;
use crate::kube::object::labels::{HANDED_OVER, HOLDER_ANNOTATION};
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::object::pods::SlimPod;
use crate::kube::object::secret_texts::{Generated, completed_body};
use crate::kube::object::{forwarder, secrets};
use crate::kube::observe::stop_blockers::stop_blocker;
use crate::kube::record::{Record, core_object};
use crate::kube::requests::call;
use crate::mover_pod::protocol::SecretData;

/// The entry of [`SecretData`] with everything that is not a generated secret. No Secret can have this name.
const OTHERS: &str = "_others";
/// The keys of [`OTHERS`] for the ceded fields, the names of completed Jobs, the earlier versions, and the lost secrets. Every other key
/// names a Secret that a controller has created. The values are JSON texts.
const CEDED: &str = "ceded";
const COMPLETED_JOBS: &str = "completed-jobs";
const EARLIER_VERSIONS: &str = "earlier-versions";
const LOST_SECRETS: &str = "lost-secrets";
/// The key for [`Record::upgraded`] and [`Record::ran_elsewhere`].
const STARTS: &str = "starts";
/// The key for [`Record::personalised`]. Most tenants have none.
const PERSONALISED: &str = "personalised";
/// The key for [`Record::foreign_secrets`]. Most tenants have none.
const FOREIGN_SECRETS: &str = "foreign-secrets";

impl TenantWork<'_> {
    /// The data of the tenant's generated secrets, together with the created secrets that move and the values of its ceded fields.
    ///
    /// # Errors
    /// A secret cannot be read, or was lost or changed.
    pub(crate) async fn generated_secrets(&self) -> Result<SecretData, Failed> {
        let mut all = SecretData::new();
        for plan in self.rendered()?.secrets.iter().filter(|plan| matches!(plan.source, SecretSource::Generate { .. })) {
            if let Some(data) = self.generated_data(plan).await? {
                let texts = data.as_object().into_iter().flatten();
                let data = texts.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect();
                all.insert(plan.manifest.id.name.clone(), data);
            }
        }
        all.extend(self.kept_secrets().await?);
        check_unchanged(&all, &self.read_record().await?)?;
        let mut others = self.created_secrets_to_send().await?;
        others.extend(self.fields_to_send().await?.map(|fields| (CEDED.to_owned(), fields)));
        self.record_version().await?;
        others.insert(COMPLETED_JOBS.to_owned(), json!(self.completed_jobs().await?).to_string());
        let record = self.read_record().await?;
        others.insert(EARLIER_VERSIONS.to_owned(), json!(record.earlier).to_string());
        others.insert(STARTS.to_owned(), json!([record.upgraded, self.has_run(&record)]).to_string());
        others.extend((!record.personalised.is_empty()).then(|| (PERSONALISED.to_owned(), json!(record.personalised).to_string())));
        // The clone of an adopted tenant is not adopted.
        let is_adopted = self.desired.intent.adoption.is_some();
        let foreign: BTreeSet<&String> = all.keys().filter(|name| is_adopted || record.is_foreign(name)).collect();
        others.extend((!foreign.is_empty()).then(|| (FOREIGN_SECRETS.to_owned(), json!(foreign).to_string())));
        others.insert(LOST_SECRETS.to_owned(), json!(self.lost_secrets(&all).await?).to_string());
        all.insert(OTHERS.to_owned(), others);
        Ok(all)
    }

    /// Adapts the secrets of a backup that may be another tenant's.
    pub(crate) fn adapt_received(&self, received: &mut SecretData, original: &Original) -> Result<(), Failed> {
        if original.owner != self.desired.intent.owner.as_str() {
            let names = json!(Vec::from_iter(received.keys().filter(|name| *name != OTHERS))).to_string();
            received.entry(OTHERS.to_owned()).or_default().insert(FOREIGN_SECRETS.to_owned(), names);
        }
        let Some(others) = received.get_mut(OTHERS) else { return Ok(()) };
        // Operators write addresses into their Secrets. With the old namespace in them, a clone would use the original's database.
        replace_in_values(others, &original.namespace, &self.namespace);
        if original.name == self.desired.intent.name.as_str() { Ok(()) } else { forget_jobs(others, &self.rendered()?.personal_jobs) }
    }

    /// Writes only the received Secrets that the agent has not generated.
    pub(crate) async fn put_other_secrets(&self, received: &SecretData) -> Result<(), Failed> {
        self.put_created_secrets(&received.get(OTHERS).cloned().unwrap_or_default()).await
    }

    /// Creates the generated secrets with the data that another cluster has sent, and records them. The agent never generates these secrets
    /// again. Also stores the created secrets and the values of ceded fields.
    ///
    /// # Errors
    /// The data lacks a key of the class, or a secret cannot be written.
    pub(crate) async fn put_received_secrets(&self, received: &SecretData) -> Result<(), Failed> {
        self.update_record(false).await?;
        let others = received.get(OTHERS).cloned().unwrap_or_default();
        if let Some(foreign) = parsed::<BTreeSet<String>>(&others, FOREIGN_SECRETS)? {
            let known = self.read_record().await?;
            if !foreign.is_subset(&known.foreign_secrets) {
                self.write_record(&Record { foreign_secrets: &known.foreign_secrets | &foreign, ..known }).await?;
            }
        }
        let generated: Generated = received.iter().map(|(name, data)| (name.clone(), json!(data))).collect();
        for plan in &self.rendered()?.secrets {
            let name = &plan.manifest.id.name;
            match plan.source {
                SecretSource::Generate { .. } => {}
                // The secret still contains values that were generated for an earlier version of the class.
                SecretSource::Texts if generated.contains_key(name) => {}
                SecretSource::Texts | SecretSource::Copy { .. } | SecretSource::Given(_) => continue,
            }
            let data = generated.get(name).ok_or_else(|| Failed::Refused(format!("the generated secret `{name}` has not arrived")))?;
            if let Some(key) = secrets::missing_key(plan, &secrets::hashes(data)) {
                return Err(Failed::Refused(format!("the generated secret `{name}` has arrived without its key `{key}`")));
            }
            let body = completed_body(plan, &generated).map_err(Failed::Refused)?;
            self.writer.apply(&plan.manifest.id, &self.namespace, &body, MANAGER).await?;
        }
        self.put_kept_secrets(received).await?;
        self.put_created_secrets(&others).await?;
        if let Some(fields) = others.get(CEDED) {
            self.store_received_fields(fields).await?;
        }
        self.drop_old_cron_jobs().await?;
        if let Some(names) = parsed(&others, COMPLETED_JOBS)? {
            self.skip_jobs(&names).await?;
        }
        if let Some(lost) = parsed(&others, LOST_SECRETS)? {
            self.record_lost_secrets(lost).await?;
        }
        if let Some(earlier) = parsed::<Vec<_>>(&others, EARLIER_VERSIONS)? {
            let known = self.read_record().await?;
            let (upgraded, ran_elsewhere) = parsed(&others, STARTS)?.unwrap_or((!earlier.is_empty(), true));
            if (&known.earlier, known.upgraded, known.ran_elsewhere) != (&earlier, upgraded, ran_elsewhere) {
                self.write_record(&Record { earlier, upgraded, ran_elsewhere, class: self.desired.intent.class_version(), ..known })
                    .await?;
            }
        }
        let (known, personalised) = (self.read_record().await?, parsed(&others, PERSONALISED)?.unwrap_or_default());
        if known.personalised != personalised {
            self.write_record(&Record { personalised, ..known }).await?;
        }
        self.update_record(true).await
    }

    /// Records in an annotation of the namespace that the tenant was handed over in its present epoch.
    ///
    /// # Errors
    /// The tenant has not stopped completely, or another agent has claimed the namespace.
    pub(crate) async fn hand_over(&self) -> Result<(), Failed> {
        let blocker = self.read_namespace(|cluster, ns| stop_blocker(cluster, ns).map(|blocker| blocker.to_string()));
        if let Some(blocker) = blocker {
            return Err(errors::retry(format!("the tenant is not stopped: {blocker}")));
        }
        let id = core_object("Namespace", &self.namespace);
        let (_, api) = self.writer.api(&id, "")?;
        let what = id.to_string();
        let namespace = call(&what, api.get(&self.namespace)).await?;
        let (tenant, epoch) = (self.desired.intent.id.to_string(), self.desired.intent.epoch.to_string());
        if namespace.labels().get(TENANT_LABEL) != Some(&tenant) || namespace.labels().get(EPOCH_LABEL) != Some(&epoch) {
            return Err(errors::retry(format!("{what} is not claimed for tenant {tenant} in epoch {epoch}")));
        }
        // The watch may be behind, so the API server must confirm that only holders, gates and lingering pods exist.
        let holders = namespace.annotations().get(HOLDER_ANNOTATION);
        let pods: Api<Pod> = Api::namespaced(self.writer.client.clone(), &self.namespace);
        let pods = call("pods", pods.list(&ListParams::default())).await?;
        if let Some(pod) = pods
            .items
            .iter()
            .filter(|pod| !SlimPod::of(pod).lingers && !forwarder::is_pod(pod))
            .find(|pod| !holders.is_some_and(|holders| holders.split(',').any(|uid| pod.metadata.uid.as_deref() == Some(uid))))
        {
            return Err(errors::retry(format!("the tenant is not stopped: pod {} exists", pod.name_any())));
        }
        let annotations = json!({ HANDED_OVER: epoch });
        // The resource version makes the write fail if another agent has claimed the namespace in the meantime.
        let patch: Value = json!({"metadata": {"resourceVersion": namespace.metadata.resource_version, "annotations": annotations}});
        self.writer.merge(&id, "", patch, MOVE_MANAGER).await
    }
}

/// The value of a key of [`OTHERS`]; `None` if the source's agent does not send this key.
fn parsed<T: DeserializeOwned>(others: &BTreeMap<String, String>, key: &str) -> Result<Option<T>, Failed> {
    let unreadable = |error| Failed::Refused(format!("the list `{key}` has arrived unreadable: {error}"));
    others.get(key).map(|text| serde_json::from_str(text).map_err(unreadable)).transpose()
}

/// Removes Jobs from the received list of completed Jobs, so that they run again.
fn forget_jobs(others: &mut BTreeMap<String, String>, names: &[String]) -> Result<(), Failed> {
    let Some(mut completed) = parsed::<Vec<String>>(others, COMPLETED_JOBS)? else { return Ok(()) };
    completed.retain(|name| !names.contains(name));
    others.insert(COMPLETED_JOBS.to_owned(), json!(completed).to_string());
    Ok(())
}

/// Refuses to send a generated secret that was changed by hand. The tenant might not start with it, and it would overwrite the last correct
/// value in an old copy.
fn check_unchanged(generated: &SecretData, record: &Record) -> Result<(), Failed> {
    for (name, data) in generated {
        let recorded = record.secrets.get(name).and_then(|secret| secret.hash.as_ref());
        if recorded.is_some_and(|hash| *hash != secrets::digest(&secrets::hashes(&json!(data)))) {
            return Err(Failed::Refused(format!(
                "the secret `{name}` is not the one that was generated: restore its data, or accept the change by deleting \
                 ConfigMap/{RECORD_CONFIG_MAP}"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clone_skips_only_the_jobs_that_do_not_personalise_it() {
        let mut others = BTreeMap::from([(COMPLETED_JOBS.to_owned(), json!(["migrate", "welcome"]).to_string())]);
        forget_jobs(&mut others, &["welcome".to_owned()]).unwrap();
        assert_eq!(parsed(&others, COMPLETED_JOBS), Ok(Some(vec!["migrate".to_owned()])));
    }

    #[test]
    fn a_generated_secret_that_was_changed_by_hand_is_not_sent() {
        let hash = secrets::digest(&secrets::hashes(&json!({"password": "b2xk"})));
        let record = serde_json::from_value(json!({"secrets": {"db": {"generated": true, "hash": hash}}})).unwrap();
        let check = |password| check_unchanged(&serde_json::from_value(json!({"db": {"password": password}})).unwrap(), &record);
        assert!(check("b2xk").is_ok() && check("bmV3").is_err());
    }
}
