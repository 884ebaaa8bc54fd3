//! Creates, claims and deletes a tenant's namespace, and deletes its claims ahead of it.

use kube::ResourceExt;
use kube::api::{DeleteParams, DynamicObject, ListParams, PostParams, Preconditions};
use roadstead_class::{EPOCH_LABEL, TENANT_LABEL};
use roadstead_core::reconcile::{ClassMark, recorded_by_claim};
use serde_json::json;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::object::labels::{CHANGED_BY, CLASS_MARK, HANDED_OVER, RECEIVING, parse_epoch};
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::observe::lock::changed_volumes;
use crate::kube::observe::namespace::namespace_body;
use crate::kube::record::{self, Record, core_object};
use crate::kube::requests::{call, call_opt};

impl TenantWork<'_> {
    /// Creates the namespace, or sets its epoch to the epoch in the intent.
    pub(super) async fn claim(&self) -> Result<(), Failed> {
        let id = core_object("Namespace", &self.namespace);
        let (kind, api) = self.writer.api(&id, "")?;
        let what = id.to_string();
        // If the watch has not reported the namespace, the namespace most likely does not exist. In this case, it is not read, to save a
        // request.
        let is_seen = self.read(|cluster| cluster.namespaces.get(&self.namespace).is_some_and(|ns| ns.object.is_some()));
        let existing = if is_seen { call_opt(&what, api.get(&self.namespace)).await? } else { None };
        let Some(existing) = existing else {
            // Forget any lookup that found the namespace absent. The following request may create the namespace even if its answer is lost.
            self.writer.store.forget_namespace(&self.namespace);
            // The namespace is created and not applied, so that the request fails if the namespace exists already. In that case, the next
            // comparison finds out who owns the namespace.
            let mut body = namespace_body(self.desired, self.rendered()?);
            if let Some(plan) = Record::plan(self.desired.intent.id, self.rendered()?) {
                body["metadata"]["annotations"][record::PLAN] = plan.into();
            }
            if self.desired.intent.role.is_receiver() {
                body["metadata"]["annotations"][RECEIVING] = "true".into();
            }
            if let Some(mark) = ClassMark::after_claim(&self.desired.intent, None) {
                body["metadata"]["annotations"][CLASS_MARK] = mark.to_string().into();
            }
            let object = serde_json::from_value(body).map_err(|error| Failed::Refused(format!("{what}: {error}")))?;
            let params = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
            let created = call(&what, api.create(&params, &object)).await?;
            self.writer.store.put(kind, created, true);
            self.writer.store.change_namespace(&self.namespace, |ns| ns.is_new = true);
            return Ok(());
        };
        self.check_ownership(&existing).await?;
        let epoch = existing.labels().get(EPOCH_LABEL).and_then(|label| parse_epoch(label)).unwrap_or_default();
        if epoch > self.desired.intent.epoch {
            return Err(Failed::Refused(format!(
                "{what} has epoch {epoch}, which is newer than epoch {} of the intent",
                self.desired.intent.epoch
            )));
        }
        let labels = json!({ TENANT_LABEL: self.desired.intent.id.to_string(), EPOCH_LABEL: self.desired.intent.epoch.to_string() });
        let annotation = |name: &str| existing.annotations().get(name);
        let known = (annotation(RECEIVING).is_some(), annotation(HANDED_OVER).map(String::as_str).and_then(parse_epoch));
        let (receiving, handed_over) = recorded_by_claim(&self.desired.intent, known);
        let mark = annotation(CLASS_MARK).and_then(|text| ClassMark::parse(text));
        let mark = ClassMark::after_claim(&self.desired.intent, mark.as_ref()).map(|mark| mark.to_string());
        // Null removes an annotation.
        let annotations =
            json!({ RECEIVING: receiving.then_some("true"), HANDED_OVER: handed_over.map(|epoch| epoch.to_string()), CLASS_MARK: mark });
        let patch =
            json!({ "metadata": { "resourceVersion": existing.metadata.resource_version, "labels": labels, "annotations": annotations } });
        self.writer.merge(&id, "", patch, MANAGER).await
    }

    /// Checks that an existing namespace belongs to this tenant and is not being deleted.
    async fn check_ownership(&self, existing: &DynamicObject) -> Result<(), Failed> {
        if existing.metadata.deletion_timestamp.is_some() {
            return Err(errors::retry(format!("namespace {} is being deleted", self.namespace)));
        }
        let tenant = self.desired.intent.id.to_string();
        let label = existing.labels().get(TENANT_LABEL).cloned();
        let is_ours = match &label {
            Some(label) => *label == tenant,
            None => {
                let record = self.get(&core_object("ConfigMap", record::NAME)).await?;
                let record = record.and_then(|object| Record::of(&object.data)).or_else(|| Record::planned(&existing.metadata));
                record.is_some_and(|record| record.tenant == tenant && existing.metadata.uid.as_deref() == Some(&record.namespace_uid))
            }
        };
        if is_ours {
            return Ok(());
        }
        let owner = label.map_or_else(|| "belongs to no tenant".to_owned(), |label| format!("is labelled {TENANT_LABEL}={label}"));
        Err(Failed::Refused(format!("namespace {} exists already and {owner}", self.namespace)))
    }

    /// Deletes the namespace with everything in it, if it is claimed for the tenant in this epoch.
    pub(super) async fn delete_namespace(&self) -> Result<(), Failed> {
        let Some(existing) = self.prepare_deletion().await? else { return Ok(()) };
        if let Err(failed) = Box::pin(self.check_outside()).await {
            // The copy may stay for long, and an earlier agent may have stopped it.
            return self.lock().await.and(Err(failed));
        }
        let id = core_object("Namespace", &self.namespace);
        // The resource version makes the deletion fail if another agent has claimed the namespace since this agent read it.
        let same = Preconditions { uid: existing.metadata.uid, resource_version: existing.metadata.resource_version };
        let params = DeleteParams { preconditions: Some(same), ..DeleteParams::background() };
        call_opt(&id.to_string(), self.writer.api(&id, "")?.1.delete(&self.namespace, &params)).await.map(drop)
    }

    /// Deletes the claims that [`Self::delete_namespace`] would delete, except those of reattached disks.
    pub(super) async fn delete_claims(&self) -> Result<(), Failed> {
        // The list comes first, so that it has no claim that was created in a later epoch.
        let claims = call("the tenant's claims", self.claims().list(&ListParams::default())).await?;
        if self.prepare_deletion().await?.is_none() {
            return Ok(());
        }
        // After a failover to this cluster, the tenant gets new volumes. Every other intent names the old ones, and so finds them lost.
        let mut record = self.read_record().await?;
        record.volumes.retain(|name, _| self.desired.intent.reattaches(name));
        record.operated.clear();
        self.delete_operated().await?;
        self.write_record(&record).await?;
        for claim in claims.iter().filter(|claim| !self.desired.intent.reattaches(&claim.name_any())) {
            let (name, same) = (claim.name_any(), Preconditions { uid: claim.uid(), resource_version: None });
            let params = DeleteParams { preconditions: Some(same), ..DeleteParams::background() };
            call_opt(&format!("PersistentVolumeClaim/{name}"), self.claims().delete(&name, &params)).await?;
        }
        Ok(())
    }

    /// Reads the namespace, checks its claim, and protects changed volumes and shared disks. `None` if the namespace is gone,
    /// or is being deleted.
    async fn prepare_deletion(&self) -> Result<Option<DynamicObject>, Failed> {
        let id = core_object("Namespace", &self.namespace);
        let existing = call_opt(&id.to_string(), self.writer.api(&id, "")?.1.get(&self.namespace)).await?;
        let Some(existing) = existing.filter(|existing| existing.metadata.deletion_timestamp.is_none()) else { return Ok(None) };
        let label = |name: &str| existing.labels().get(name).cloned();
        let (tenant, epoch) = (label(TENANT_LABEL), label(EPOCH_LABEL).as_deref().and_then(parse_epoch));
        if tenant != Some(self.desired.intent.id.to_string()) || epoch != Some(self.desired.intent.epoch) {
            return Err(Failed::Refused(format!(
                "namespace {} is not claimed for tenant {} in epoch {}",
                self.namespace, self.desired.intent.id, self.desired.intent.epoch
            )));
        }
        if let Some(pod) = existing.annotations().get(CHANGED_BY).filter(|_| self.desired.intent.lives_on()) {
            return Err(Failed::Refused(changed_volumes(&self.namespace, pod)));
        }
        self.settle_disks_for_deletion().await?;
        Ok(Some(existing))
    }
}
