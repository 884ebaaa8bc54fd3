//! Copies the values of ceded fields (fields that the class leaves to other managers) to the target of a move. Otherwise a tenant that an
//! autoscaler has scaled up would start there with the number of replicas that its class sets.
//!
//! Both sides store the values in a Secret, which survives a restart of the agent. The source needs the Secret because stopping the tenant
//! overwrites some of the fields. The target needs the Secret until the workloads are created. Values never appear in errors, because the
//! placement service stores errors.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use roadstead_class::{CededField, Manifest, Rendered, TENANT_LABEL, cede};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};
use tracing::warn;

use super::before_stop::spec_before_stop;
use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::copies::MOVE_MANAGER;
use crate::kube::object::managed_fields::{has_stop_fields, is_kept_by_stop};
use crate::kube::observe::body::awaits_first_value;
use crate::kube::record::core_object;
use crate::kube::requests::call;

/// Name of the Secret that stores the values. The Secret has only one key at a time.
const SECRET: &str = "roadstead-ceded";
/// The key for values that were received and are not applied yet.
const RECEIVED: &str = "received";

/// The objects that have ceded fields, by kind and name. Each object has only its `spec`.
type Values = BTreeMap<String, Value>;

impl TenantWork<'_> {
    /// The values that the ceded fields had when the tenant last ran, as JSON; `None` if no field is ceded.
    pub(super) async fn fields_to_send(&self) -> Result<Option<String>, Failed> {
        let rendered = self.rendered()?;
        let Some(copy) = self.desired.intent.copy.as_ref().filter(|_| !rendered.ceded.is_empty()) else { return Ok(None) };
        let mut stored = self.stored_fields().await?;
        if let Some(received) = stored.get(RECEIVED) {
            // The tenant has not run since it arrived here, so the received values are still current.
            return Ok(Some(json!(received).to_string()));
        }
        let key = format!("sent-{}", copy.migration);
        let before = stored.remove(&key).unwrap_or_default();
        let mut values = before.clone();
        for manifest in rendered.part(Part::Workloads).filter(|manifest| rendered.ceded_of(&manifest.id).next().is_some()) {
            let Manifest { id, body } = manifest;
            let Some(object) = self.get(id).await? else { continue };
            let managed = object.metadata.managed_fields.as_deref().unwrap_or_default();
            let is_kept = |field: &CededField| field.path.get(1).is_some_and(|name| is_kept_by_stop(managed, name));
            let mut found = json!({"spec": object.data["spec"]});
            let noted = spec_before_stop(&object);
            for field in rendered.ceded_of(id).filter(|field| has_stop_fields(managed) && is_set_by_stop(field) && !is_kept(field)) {
                cede(
                    &mut found,
                    &field.path,
                    noted.as_ref().filter(|_| field.path.len() == 2).or(before.get(&id.to_string())).unwrap_or(body),
                );
            }
            // A stopped tenant may have got a version that is not applied yet.
            self.read_namespace(|cluster, ns| {
                let live = cluster.object(ns, id)?;
                let fields = rendered.ceded_of(id).filter(|field| awaits_first_value(ns, manifest, field, live));
                fields.for_each(|field| cede(&mut found, &field.path, body));
                Some(())
            });
            values.insert(id.to_string(), found);
        }
        let text = json!(values).to_string();
        if values != before {
            self.store_fields(&key, &text).await?;
        }
        Ok(Some(text))
    }

    /// Stores what [`Self::fields_to_send`] has returned in the other cluster.
    pub(super) async fn store_received_fields(&self, text: &str) -> Result<(), Failed> {
        self.store_fields(RECEIVED, text).await
    }

    /// Applies the workloads with the received values, then deletes the Secret with these values. If this cluster refuses a value, the
    /// object gets the values from the tenant's class.
    pub(super) async fn start_with_received_fields(&self) -> Result<(), Failed> {
        let id = core_object("Secret", SECRET);
        let Some(secret) = self.live(&id) else { return Ok(()) };
        let Some(values) = self.stored_fields().await?.remove(RECEIVED) else { return Ok(()) };
        let rendered = self.rendered()?;
        self.update_record(true).await?;
        self.record_ceded().await?;
        for manifest in rendered.part(Part::Workloads).filter(|it| it.id.kind != "Job" || !rendered.hooks.contains_key(&it.id)) {
            match self.put_with(rendered, manifest, &values).await {
                Err(Failed::Refused(_)) => {
                    self.put_object(rendered, manifest).await?;
                    warn!(tenant = %self.desired.intent.name, object = %manifest.id, "this cluster refuses the values that ceded fields had in the other cluster; using the values of the class");
                }
                result => result?,
            }
        }
        self.writer.delete(&id, &self.namespace, &secret).await
    }

    async fn put_with(&self, rendered: &Rendered, manifest: &Manifest, values: &Values) -> Result<(), Failed> {
        let id = &manifest.id;
        let Some(received) = values.get(&id.to_string()) else { return self.put_object(rendered, manifest).await.map(drop) };
        // A tenant that moves back still has its objects here. Patch the ceded fields: other managers own these fields, so an apply would
        // not change them.
        if let Some(live) = self.live(id) {
            let (_, api) = self.writer.api(id, &self.namespace)?;
            let mut object = call(&id.to_string(), api.get(&id.name)).await?;
            for field in rendered.ceded_of(id).filter(|field| !(live.held_stopped && is_set_by_stop(field))) {
                cede(&mut object.data, &field.path, received);
            }
            let patch = json!({"metadata": {"resourceVersion": object.metadata.resource_version}, "spec": object.data["spec"]});
            self.writer.merge(id, &self.namespace, patch, MOVE_MANAGER).await?;
        }
        let mut manifest = manifest.clone();
        for field in rendered.ceded_of(id) {
            cede(&mut manifest.body, &field.path, received);
        }
        self.put_object(rendered, &manifest).await.map(drop)
    }

    /// Returns the values in the Secret, by key. Skips values that cannot be parsed.
    async fn stored_fields(&self) -> Result<BTreeMap<String, Values>, Failed> {
        let data = self.get_secret(SECRET).await?.and_then(|secret| secret.data);
        Ok(data.into_iter().flatten().filter_map(|(key, text)| Some((key, serde_json::from_slice(&text.0).ok()?))).collect())
    }

    async fn store_fields(&self, key: &str, text: &str) -> Result<(), Failed> {
        let metadata = json!({"name": SECRET, "labels": {TENANT_LABEL: self.desired.intent.id.to_string()}});
        let body = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {key: ByteString(text.into())}});
        self.writer.apply(&core_object("Secret", SECRET), &self.namespace, &body, MOVE_MANAGER).await.map(drop)
    }
}

/// Whether the agent overwrites the field, or a part of it, to stop a workload.
fn is_set_by_stop(field: &CededField) -> bool {
    field.path.get(1).is_none_or(|name| name == "replicas" || name == "suspend")
}
