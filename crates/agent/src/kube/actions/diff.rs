//! Shows what would change if a tenant's objects were applied as rendered. The API server tries each write (`dryRun=All`), so that the
//! result includes the server's defaults and the decisions of admission. Nothing is written, and the data of secrets never leaves the
//! cluster.

use kube::api::{DynamicObject, Patch, PatchParams};
use roadstead_api::v1::ObjectDiff;
use roadstead_api::v1::object_diff::Change;
use roadstead_class::{GivenContent, GivenSecret, Manifest, ObjectId, Rendered, SecretPlan};
use roadstead_core::model::Name;
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use super::work::TenantWork;
use crate::diff::yaml;
use crate::given_secrets;
use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::object::claim_size::ClaimSize;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::object::strategy::ended_rolling_update;
use crate::kube::observe::differences::{body_to_apply, check_object};
use crate::kube::observe::namespace::namespace_body;
use crate::kube::observe::{given, unread, untried_change};
use crate::kube::record::{api_group, core_object};
use crate::kube::requests::{call, in_time};

/// Replaces the values of secrets in the answer.
const MASKED: &str = "(not shown)";
/// Metadata that the API server and controllers set. The answer does not contain this metadata.
const SERVER_METADATA: [&str; 6] = ["managedFields", "resourceVersion", "generation", "uid", "creationTimestamp", "selfLink"];

impl TenantWork<'_> {
    /// Returns the changes in the order in which objects are created, followed by deletions.
    pub(crate) async fn diff(&self) -> Result<Vec<ObjectDiff>, Failed> {
        let rendered = self.rendered()?;
        let mut diffs = Vec::new();
        let namespace = core_object("Namespace", &self.namespace);
        let exists = self.get(&namespace).await?.is_some();
        let body = namespace_body(self.desired, rendered);
        // The API server can only try a write if the namespace exists.
        diffs.extend(if exists { self.dry_run(&namespace, &body).await? } else { Some(created(&namespace, &body)) });
        for part in Part::ALL {
            if part == Part::Workloads {
                for (name, claim) in &rendered.volumes {
                    diffs.extend(if exists { self.grown(name, claim).await? } else { Some(created(&claim.id, &claim.body)) });
                }
            }
            for manifest in rendered.part(part) {
                let body = self.body(rendered, manifest);
                diffs.extend(if exists { self.changed(manifest, body).await? } else { Some(created(&manifest.id, &body)) });
            }
            if part == Part::Secrets {
                for plan in rendered.secrets.iter().filter(|plan| !plan.given().is_some_and(stays_absent)) {
                    let is_known = exists && self.get(&plan.manifest.id).await?.is_some();
                    diffs.extend((!is_known).then(|| created(&plan.manifest.id, &plan.manifest.body)));
                }
                diffs.extend(rendered.secrets.iter().filter_map(|plan| self.given_change(plan)));
            }
        }
        for (id, live) in Part::ALL.into_iter().flat_map(|part| self.stale(part, rendered)) {
            if let Some(existing) = self.get(&id).await?.filter(|existing| existing.metadata.uid.as_deref() == Some(&*live.uid)) {
                let before = yaml(&value(&existing, &id)?);
                diffs.push(ObjectDiff { object: id.to_string(), change: Change::Deleted.into(), before, ..ObjectDiff::default() });
            }
        }
        if let Some(object) = self.workload_to_undo() {
            let note = "the commands of an unfinished stop must be undone".to_owned();
            diffs.push(ObjectDiff { object, change: Change::Changed.into(), note, ..ObjectDiff::default() });
        }
        let checks = [untried_change, unread::outdated_pod, unread::ending_pod];
        if let Some(note) = self.read_namespace(|cluster, ns| checks.iter().find_map(|check| check(cluster, ns, rendered))) {
            diffs.push(ObjectDiff { object: "Pods".to_owned(), change: Change::Changed.into(), note, ..ObjectDiff::default() });
        }
        Ok(diffs)
    }

    /// Why the API server would refuse workloads and routes that do not exist here yet. A RoleBinding or a custom resource may be refused only
    /// because other objects are missing too, so these are not tried.
    pub(crate) async fn refused_objects(&self) -> Result<Vec<String>, Failed> {
        let rendered = self.rendered()?;
        let is_built_in = |id: &ObjectId| !api_group(&id.api_version).contains('.');
        let all = rendered.part(Part::Workloads).filter(|manifest| is_built_in(&manifest.id)).chain(rendered.part(Part::Routes));
        let mut refusals = Vec::new();
        for manifest in all.filter(|manifest| self.live(&manifest.id).is_none()) {
            let tried = self.dry_run(&manifest.id, &self.body(rendered, manifest)).await?;
            refusals.extend(tried.filter(|diff| diff.change() == Change::Refused).map(|diff| diff.note));
        }
        Ok(refusals)
    }

    /// The change of an existing secret whose values a caller has replaced or deleted.
    fn given_change(&self, plan: &SecretPlan) -> Option<ObjectDiff> {
        let id = &plan.manifest.id;
        self.live(id)?;
        let change = self.read(|cluster| given::change(cluster, cluster.namespaces.get(&self.namespace)?, self.desired.intent.role, plan));
        let (change, note) = match change? {
            given_secrets::Change::Write(_) => (Change::Changed, "a caller has set other values"),
            given_secrets::Change::Delete => (Change::Deleted, "a caller has deleted the secret"),
        };
        Some(ObjectDiff { object: id.to_string(), change: change.into(), note: note.to_owned(), ..ObjectDiff::default() })
    }

    /// The body that `put` would apply. For a network policy, this is the body after its Service has switched.
    fn body(&self, rendered: &Rendered, manifest: &Manifest) -> Value {
        let is_policy = manifest.id.kind == "NetworkPolicy";
        let to_apply = self.read_namespace(|cluster, ns| (!is_policy).then(|| body_to_apply(cluster, ns, rendered, manifest)));
        to_apply.unwrap_or_else(|| manifest.body.clone())
    }

    /// Like [`Self::dry_run`]. A new strategy needs two writes, so the dry run leaves it out, and a note names it.
    async fn changed(&self, manifest: &Manifest, mut body: Value) -> Result<Option<ObjectDiff>, Failed> {
        let id = &manifest.id;
        let Some(field) = self.live(id).and_then(|live| ended_rolling_update(manifest, &live)) else {
            return self.dry_run(id, &body).await;
        };
        let strategy = body["spec"].as_object_mut().and_then(|spec| spec.remove(field)).unwrap_or_default();
        let only_strategy = || ObjectDiff { object: id.to_string(), change: Change::Changed.into(), ..ObjectDiff::default() };
        let mut diff = self.dry_run(id, &body).await?.unwrap_or_else(only_strategy);
        if diff.note.is_empty() {
            diff.note = format!("spec.{field} becomes {strategy}");
        }
        Ok(Some(diff))
    }

    /// Sends a write to the API server as a dry run. Returns `None` if nothing would change.
    pub(super) async fn dry_run(&self, id: &ObjectId, body: &Value) -> Result<Option<ObjectDiff>, Failed> {
        let existing = match self.get(id).await {
            Ok(existing) => existing,
            Err(Failed::Refused(why)) => return Ok(Some(refused(id, String::new(), why))),
            Err(later) => return Err(later),
        };
        let old = existing.as_ref().map(|existing| value(existing, id)).transpose()?;
        let before = old.as_ref().map(yaml).unwrap_or_default();
        let (_, api) = self.writer.api(id, &self.namespace)?;
        let mut params = PatchParams::apply(MANAGER).validation_strict();
        params.dry_run = true;
        let what = id.to_string();
        let mut tried = in_time(&what, api.patch(&id.name, &params, &Patch::Apply(body))).await?;
        if let Err(kube::Error::Api(status)) = &tried
            && status.code == 409
        {
            let others = errors::conflicts(status);
            if others.is_empty() || !others.iter().all(|(manager, _)| self.writer.may_take(manager)) {
                let why = if others.is_empty() { status.message.clone() } else { errors::owned_by_others(&what, &others) };
                return Ok(Some(refused(id, before, why)));
            }
            params.force = true;
            tried = Ok(call(&what, api.patch(&id.name, &params, &Patch::Apply(body))).await?);
        }
        let after = match tried.map_err(|error| errors::api_error(error, &what)) {
            Ok(after) => value(&after, id)?,
            Err(Failed::Refused(why)) => return Ok(Some(refused(id, before, why))),
            Err(later) => return Err(later),
        };
        let change = if existing.is_some() { Change::Changed } else { Change::Created };
        let is_same = old.is_some_and(|old| without_empty_settings(old) == without_empty_settings(after.clone()));
        Ok((!is_same).then(|| ObjectDiff { object: what, change: change.into(), before, after: yaml(&after), note: String::new() }))
    }

    /// Compares a claim. Only the size of an existing claim can change.
    async fn grown(&self, name: &Name, claim: &Manifest) -> Result<Option<ObjectDiff>, Failed> {
        let Some(existing) = self.get(&claim.id).await? else { return Ok(Some(created(&claim.id, &claim.body))) };
        let size = self.desired.intent.volumes.iter().find(|volume| volume.name == *name).map_or(0, |volume| volume.size.0);
        let sizes = self.live(&claim.id).as_ref().and_then(ClaimSize::of);
        if !sizes.ok_or_else(|| errors::retry(format!("checking whether {} exists", claim.id)))?.must_request(size) {
            return Ok(None);
        }
        let before = value(&existing, &claim.id)?;
        let mut after = before.clone();
        if let Some(place) = after.pointer_mut("/spec/resources/requests/storage") {
            *place = json!(size.to_string());
        }
        let (before, after) = (yaml(&before), yaml(&after));
        Ok(Some(ObjectDiff { object: claim.id.to_string(), change: Change::Changed.into(), before, after, note: String::new() }))
    }

    /// Whether an object exists, and an immutable field keeps it from becoming like its rendering. Only the API server knows the defaults
    /// of these fields, so a dry run decides.
    pub(super) async fn is_unchangeable(&self, manifest: &Manifest) -> Result<bool, Failed> {
        let (id, rendered) = (&manifest.id, self.rendered()?);
        let body = self.read_namespace(|cluster, ns| {
            check_object(cluster, ns, manifest, rendered, cluster.object(ns, id)?).err()?;
            Some(body_to_apply(cluster, ns, rendered, manifest))
        });
        let Some(patch) = body.map(Patch::Apply) else { return Ok(false) };
        let (what, (_, api)) = (id.to_string(), self.writer.api(id, &self.namespace)?);
        let params = PatchParams::apply(MANAGER).force().dry_run();
        match in_time(&what, api.patch(&id.name, &params, &patch)).await? {
            Ok(_) => Ok(false),
            Err(kube::Error::Api(status)) if status.code == 422 => Ok(errors::immutable_advice(&status.message, &what).is_some()),
            Err(error) => match errors::api_error(error, &what) {
                Failed::Refused(_) => Ok(false),
                later => Err(later),
            },
        }
    }
}

/// Whether the tenant runs without a given secret, and has no values for it.
fn stays_absent(given: &GivenSecret) -> bool {
    given.is_optional && !matches!(given.content, GivenContent::Values(..))
}

fn created(id: &ObjectId, body: &Value) -> ObjectDiff {
    ObjectDiff { object: id.to_string(), change: Change::Created.into(), after: yaml(&shown(body.clone(), id)), ..ObjectDiff::default() }
}

fn refused(id: &ObjectId, before: String, note: String) -> ObjectDiff {
    ObjectDiff { object: id.to_string(), change: Change::Refused.into(), before, note, ..ObjectDiff::default() }
}

fn value(object: &DynamicObject, id: &ObjectId) -> Result<Value, Failed> {
    let value = serde_json::to_value(object).map_err(|error| Failed::Refused(format!("{id}: {error}")))?;
    Ok(shown(value, id))
}

/// Removes empty maps from the pod template, except selectors, where an empty map selects everything. When an apply empties a map, such as
/// `affinity`, the API server drops the map, and the same apply would add it again. So the object would differ forever.
fn without_empty_settings(mut object: Value) -> Value {
    fn prune(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(prune),
            Value::Object(fields) => fields.retain(|name, field| {
                prune(field);
                *field != json!({}) || name.ends_with("Selector")
            }),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }
    ["/spec/template", "/spec/jobTemplate"].iter().for_each(|path| object.pointer_mut(path).into_iter().for_each(prune));
    object
}

/// Removes fields that only the server sets, and masks secrets.
fn shown(mut value: Value, id: &ObjectId) -> Value {
    if let Some(object) = value.as_object_mut() {
        object.remove("status");
        object.entry("apiVersion").or_insert_with(|| json!(id.api_version));
        object.entry("kind").or_insert_with(|| json!(id.kind));
    }
    if let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) {
        SERVER_METADATA.iter().for_each(|field| drop(metadata.remove(*field)));
    }
    if id.kind == "Secret" {
        for field in ["data", "stringData"] {
            for (_, data) in value.get_mut(field).and_then(Value::as_object_mut).into_iter().flatten() {
                *data = json!(MASKED);
            }
        }
        // `kubectl apply` keeps the whole secret in an annotation.
        if let Some(annotations) = value.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut) {
            annotations.values_mut().for_each(|annotation| *annotation = json!(MASKED));
        }
    }
    value
}
