//! Applies a part's objects as rendered.

use kube::ResourceExt;
use kube::api::Patch;
use roadstead_class::{Manifest, ObjectId, Rendered};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::drift::Drift;
use crate::kube::errors;
use crate::kube::object::managed_fields::{KUBECTL, MANAGER, STOP_MANAGER, has_stop_fields, shares_stopped_replicas};
use crate::kube::object::rolling_update::Replace;
use crate::kube::object::strategy::ended_rolling_update;
use crate::kube::object::{READ_BY_ANNOTATION, version};
use crate::kube::observe::differences::{apply_hash, body_to_apply, check_object, is_starting, part_hash};
use crate::kube::observe::failed_pods::pod_to_replace;
use crate::kube::observe::namespace::{namespace_body, namespace_differs};
use crate::kube::observe::ownership::is_being_finalized;
use crate::kube::observe::repairs::is_repair;
use crate::kube::observe::switching::opens;
use crate::kube::observe::unread::note_before_change;
use crate::kube::requests::{call_opt, patch_as};

impl TenantWork<'_> {
    /// Applies the objects of a part that differ from their rendering. When all objects of the part are ready, prunes the old objects.
    pub(super) async fn put(&self, part: Part) -> Result<(), Failed> {
        let rendered = self.rendered()?;
        if part == Part::Workloads {
            self.undo_stop_commands().await?;
        }
        let mut in_sync = true;
        // The namespace comes first: without its labels, admission refuses every write in the namespace.
        if part == Part::Bounds && self.read(|cluster| namespace_differs(cluster, self.desired, rendered, &self.namespace)) {
            in_sync = false;
            self.writer.apply(&rendered.namespace.id, &self.namespace, &namespace_body(self.desired, rendered), MANAGER).await?;
            self.report_if_repair(&rendered.namespace.id, Some("its labels or annotations"));
        }
        self.update_record(part == Part::Workloads).await?;
        if part == Part::Workloads {
            self.prune_early(rendered).await?;
        }
        let (mut held, hook) = (None, self.open_hook().filter(|_| part == Part::Workloads));
        for manifest in hook.iter().flat_map(|hook| &hook.resumed) {
            self.resume(manifest).await?;
        }
        in_sync &= hook.is_none();
        let order = if part == Part::Workloads && hook.is_none() { self.start_order(rendered) } else { Vec::new() };
        let in_order = rendered.part(part).filter(|it| order.iter().all(|later| later.id != it.id)).chain(order.iter().copied());
        for manifest in in_order.filter(|it| hook.as_ref().is_none_or(|hook| !hook.held.contains(&it.id))) {
            self.await_turn(rendered, &order, manifest).await;
            if let Some(why) = self.early_switch(rendered, manifest) {
                held = Some(why);
                continue;
            }
            if self.put_object(rendered, &*self.as_before_stop(rendered, manifest).await?).await? {
                in_sync = false;
                Box::pin(self.revoke_harmless(manifest)).await?;
                self.open_new_pods(rendered, manifest).await?;
            }
            self.record_ceded_of(rendered, &manifest.id).await?;
            in_sync &= !self.replace_blocking_pod(rendered, &manifest.id).await?;
            self.end_stuck_run(&manifest.id).await?;
        }
        if let Some(why) = held {
            return Err(errors::retry(why));
        }
        if part == Part::Workloads {
            self.record_ceded().await?;
        }
        let is_waiting = |manifest: &Manifest| self.live(&manifest.id).is_none_or(|live| live.not_ready.is_some());
        if in_sync && !rendered.part(part).any(is_waiting) {
            self.prune(part, rendered).await?;
        }
        if self.writer.drift == Drift::Report {
            let hash =
                self.read(|cluster| Some(part_hash(cluster, cluster.namespaces.get(&self.namespace)?, self.desired, rendered, part)));
            // An apply may leave more to do. Only a pass that finds nothing proves a match.
            self.record_match(part, hash.filter(|_| in_sync)).await?;
        }
        if part == Part::Workloads {
            self.writer.stop_timers.remove(self.desired.intent.id);
        }
        Ok(())
    }

    /// Applies the network policies that have waited for a Service. Its clients would be refused until the next comparison.
    async fn open_new_pods(&self, rendered: &Rendered, service: &Manifest) -> Result<(), Failed> {
        for policy in rendered.part(Part::Bounds).filter(|policy| service.id.kind == "Service" && opens(&policy.body, &service.body)) {
            self.put_object(rendered, policy).await?;
        }
        Ok(())
    }

    /// Ends the [`pod_to_replace`] of a workload. The pod is created again, with the same volumes. Returns whether there was one.
    async fn replace_blocking_pod(&self, rendered: &Rendered, id: &ObjectId) -> Result<bool, Failed> {
        let found = self.read_namespace(|cluster, ns| {
            let live = cluster.object(ns, id)?;
            pod_to_replace(cluster, ns, rendered, id, live)
                .map(|(name, pod, replace)| (name.to_owned(), pod.clone(), replace, live.clone()))
        });
        let Some((name, pod, replace, live)) = found else { return Ok(false) };
        match replace {
            Replace::Pod => self.delete_pod(&name, pod.uid.into()).await?,
            Replace::StatefulSet => self.delete_object(id, &live).await?,
        }
        let what = format!("{id}: a pod of an earlier version blocked the update, and was replaced ({})", pod.trouble.unwrap_or_default());
        self.writer.notices.add_repair(&self.desired.intent, &what);
        Ok(true)
    }

    /// Notes which pods have started with the data of an object that is about to change.
    pub(super) async fn note_readers(&self, rendered: &Rendered, id: &ObjectId) -> Result<(), Failed> {
        self.note(id, self.read_namespace(|cluster, ns| note_before_change(ns, rendered, id, cluster.object(ns, id)?))).await
    }

    /// Writes a note about the readers of an object, except in a repair, which restores the data that they have.
    pub(super) async fn note(&self, id: &ObjectId, note: Option<String>) -> Result<(), Failed> {
        match note.filter(|_| !self.read(|cluster| is_repair(cluster, &self.namespace, self.desired))) {
            Some(note) => self.merge(id, json!({"metadata": {"annotations": {READ_BY_ANNOTATION: note}}})).await,
            None => Ok(()),
        }
    }

    /// Changes fields of an object, if the object exists. A later apply leaves fields alone that it does not name.
    async fn merge(&self, id: &ObjectId, patch: Value) -> Result<(), Failed> {
        let (_, api) = self.writer.api(id, &self.namespace)?;
        call_opt(&id.to_string(), api.patch(&id.name, &patch_as(MANAGER), &Patch::Merge(patch))).await.map(drop)
    }

    /// Whether an agent that only reports manual changes has recorded a match. It then applies objects only for a change of the tenant.
    fn has_ever_matched(&self) -> bool {
        self.read(|cluster| cluster.namespaces.get(&self.namespace).and_then(|ns| ns.recorded()).is_some_and(|it| !it.in_step.is_empty()))
    }

    /// Applies an object if it differs from its rendering. Returns whether the object was applied.
    pub(super) async fn put_object(&self, rendered: &Rendered, manifest: &Manifest) -> Result<bool, Failed> {
        // Check this before the write. Afterwards, a comparison may find that the tenant matches its new objects, and a change would look
        // like a repair.
        let has_matched = self.read(|cluster| is_repair(cluster, &self.namespace, self.desired));
        let (body, hash, is_held, difference) = {
            let cluster = self.writer.store.read();
            let Some(ns) = cluster.namespaces.get(&self.namespace) else {
                return Err(errors::retry("the tenant's namespace no longer exists"));
            };
            let live = cluster.object(ns, &manifest.id);
            if live.is_some_and(|live| is_being_finalized(&manifest.id, live)) {
                return Ok(false);
            }
            let difference = match live.map(|live| check_object(&cluster, ns, manifest, rendered, live)) {
                Some(Ok(())) if ns.unapplied.contains(&manifest.id) => Some("its rendering".to_owned()),
                Some(Ok(())) => return Ok(false),
                Some(Err(difference)) => Some(difference),
                None => None,
            };
            let body = body_to_apply(&cluster, ns, rendered, manifest);
            (body, apply_hash(&cluster, ns, rendered, manifest), live.is_some_and(|live| live.held_stopped), difference)
        };
        if let Some(field) = self.live(&manifest.id).and_then(|live| ended_rolling_update(manifest, &live)) {
            let patch = json!({"spec": {field: {"type": body["spec"][field]["type"], "rollingUpdate": null}}});
            self.merge(&manifest.id, patch).await?;
        }
        self.note_readers(rendered, &manifest.id).await?;
        // A field that another manager has set must keep neither a stopped tenant down, nor an undo from the object.
        let starts =
            self.read(|cluster| cluster.namespaces.get(&self.namespace).is_some_and(|ns| is_starting(cluster, ns, self.desired, rendered)));
        let takes_all = starts || !self.unceded(rendered, &manifest.id).is_empty();
        let may_take = |other: &str| takes_all || self.writer.may_take(other) || other.starts_with(KUBECTL) && self.has_ever_matched();
        let mut object = self.writer.apply_taking(&manifest.id, &self.namespace, &body, MANAGER, may_take).await?;
        if is_held && has_stop_fields(object.metadata.managed_fields.as_deref().unwrap_or_default()) {
            // Whoever had scaled the workload to zero before the stop shares that field, which would therefore stay.
            if body["spec"]["replicas"].is_null() && shares_stopped_replicas(object.managed_fields()) {
                self.merge(&manifest.id, json!({"spec": {"replicas": null}})).await?;
            }
            // An empty apply releases the fields that kept the object scaled down.
            let nothing =
                json!({ "apiVersion": manifest.id.api_version, "kind": manifest.id.kind, "metadata": { "name": manifest.id.name } });
            object = self.writer.apply(&manifest.id, &self.namespace, &nothing, STOP_MANAGER).await?;
        }
        self.drop_note(&manifest.id, &object).await?;
        let version = version(object.metadata.resource_version.as_deref());
        self.writer.store.change_namespace(&self.namespace, |ns| {
            ns.unapplied.remove(&manifest.id);
            ns.applied.insert(manifest.id.to_string(), (version, hash));
        });
        if has_matched {
            self.report_if_repair(&manifest.id, difference.as_deref());
        }
        Ok(true)
    }
}
