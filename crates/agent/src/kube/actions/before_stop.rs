//! Keeps the value of a ceded field that a stop overwrites. Otherwise a workload that an autoscaler has scaled up would have the number of
//! replicas of its class after hibernation or an aborted move.

use std::borrow::Cow;

use kube::ResourceExt;
use kube::api::{DynamicObject, Patch};
use roadstead_class::{Manifest, ObjectId, Rendered, cede};
use serde_json::{Value, json};

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::copies::MOVE_MANAGER;
use crate::kube::object::managed_fields::has_stop_fields;
use crate::kube::requests::{call, patch_as};

/// Has the overwritten field as JSON, as in `{"spec":{"replicas":4}}`. Counts only while the object is stopped.
const ANNOTATION: &str = "roadstead.dev/before-stop";

impl TenantWork<'_> {
    /// Notes the value of the field of `spec` that a stop is about to overwrite, if the class cedes the field.
    pub(super) async fn note_before_stop(&self, id: &ObjectId, field: &str) -> Result<(), Failed> {
        if !self.desired.rendered.as_ref().is_ok_and(|rendered| rendered.cedes(id, field)) {
            return Ok(());
        }
        let is_running = |object: &DynamicObject| !has_stop_fields(object.managed_fields());
        let Some(object) = self.get(id).await?.filter(is_running) else { return Ok(()) };
        self.set_note(id, Some(json!({"spec": {field: object.data["spec"][field]}}).to_string())).await
    }

    /// Removes the note from an object that runs again. A later stop may write none, if its class version cedes nothing.
    pub(super) async fn drop_note(&self, id: &ObjectId, object: &DynamicObject) -> Result<(), Failed> {
        if object.annotations().contains_key(ANNOTATION) { self.set_note(id, None).await } else { Ok(()) }
    }

    pub(super) async fn drop_note_of_zero(&self, id: &ObjectId) -> Result<(), Failed> {
        let noted = self.get(id).await?.as_ref().and_then(spec_before_stop);
        if noted.is_some_and(|noted| noted["spec"]["replicas"] == 0) { self.set_note(id, None).await } else { Ok(()) }
    }

    async fn set_note(&self, id: &ObjectId, note: Option<String>) -> Result<(), Failed> {
        let (_, api) = self.writer.api(id, &self.namespace)?;
        let patch = Patch::Merge(json!({"metadata": {"annotations": {ANNOTATION: note}}}));
        call(&id.to_string(), api.patch(&id.name, &patch_as(MOVE_MANAGER), &patch)).await.map(drop)
    }

    /// The manifest with which an object runs again. Without a stop or a noted value, this is the rendered manifest.
    pub(super) async fn as_before_stop<'m>(&self, rendered: &Rendered, manifest: &'m Manifest) -> Result<Cow<'m, Manifest>, Failed> {
        let (id, mut resumed) = (&manifest.id, Cow::Borrowed(manifest));
        let is_stopped = || self.live(id).is_some_and(|live| live.held_stopped);
        if let Some(field) = ["replicas", "suspend"].into_iter().find(|field| rendered.cedes(id, field)).filter(|_| is_stopped())
            && let Some(noted) = self.get(id).await?.as_ref().and_then(spec_before_stop)
        {
            cede(&mut resumed.to_mut().body, &["spec", field].map(str::to_owned), &noted);
        }
        Ok(resumed)
    }
}

/// The part of a stopped object that its stop has overwritten, if it was noted.
pub(super) fn spec_before_stop(object: &DynamicObject) -> Option<Value> {
    serde_json::from_str(object.annotations().get(ANNOTATION)?).ok()
}
