//! The version of a class from which an import continues.

use std::collections::BTreeMap;

use serde_json::Value;

use super::draft::{Notes, Object, Topic, remove};
use super::edits::{Fingerprints, Merge};
use super::input::FILE_LIMITS;
use super::jobs;
use crate::class::Class;
use crate::fields::{containers, list, text};
use crate::manifest_text::{self, Booleans};

/// A class as its author has left it.
#[derive(Clone, Debug)]
pub struct Previous {
    pub(super) class: Class,
    /// The document's `spec`, with objects as its `manifests`.
    pub(super) spec: Value,
    written: Option<Fingerprints>,
}

impl Previous {
    /// `class` is the only class in `document`.
    ///
    /// # Errors
    /// The document or its fingerprints cannot be read.
    pub fn read(document: &str, class: Class) -> Result<Self, String> {
        let read = |content: &str| manifest_text::read(content.trim_start_matches('\u{feff}'), Booleans::Strict, FILE_LIMITS);
        let mut spec =
            read(document)?.into_iter().find(|it| it["kind"] == "Class" && it["spec"].is_object()).ok_or("has no class")?["spec"].take();
        let files = class.template.files.iter().map(|file| read(&file.content)).collect::<Result<Vec<_>, _>>()?;
        spec["manifests"] = files.into_iter().flatten().filter(Value::is_object).collect();
        Ok(Self { class, spec, written: Fingerprints::read(document)? })
    }

    /// The name of the Helm release. Names and selectors contain it, so it must stay.
    #[must_use]
    pub fn release(&self) -> &str {
        let labelled =
            |label| list(&self.spec, "manifests").find_map(|it| it["metadata"]["labels"][label].as_str().filter(|it| !it.contains("{{")));
        let adopted =
            self.class.with_tenant_name.as_ref().filter(|_| self.class.template.is_adopted).map(|_| roadstead_core::model::TENANT_NAME);
        labelled("app.kubernetes.io/instance").or(labelled("release")).or(adopted).unwrap_or(self.class.name.as_str())
    }

    /// Repeats the author's edits in the `spec` of the next version. Returns the result of [`jobs::remove_hashes`].
    pub(super) fn carry_edits(&self, spec: &mut Value, notes: &mut Notes) -> BTreeMap<String, String> {
        let mut old = self.spec.clone();
        let jobs = jobs::remove_hashes(&mut old, spec);
        remove(&mut old, "/requests");
        old["version"] = spec["version"].clone();
        if self.written.is_none() {
            let note = "does not show which manifests you have edited, because it has no lines with #=: read the list under Changed";
            notes.add(Topic::First, "--from", note);
        }
        *spec = Merge { written: self.written.as_ref(), notes }.field("spec", Some(&old), Some(spec)).unwrap_or_default();
        // Tenants may have set a value that the input no longer needs.
        for (name, schema) in old["values"]["properties"].as_object().into_iter().flatten() {
            if spec["values"]["properties"][name].is_null() {
                spec["values"]["properties"][name] = schema.clone();
            }
        }
        jobs
    }

    /// The exposed Service and port.
    pub(super) fn exposed(&self) -> Option<(String, u16)> {
        self.class.template.expose.as_ref().map(|expose| (expose.service.clone(), expose.port))
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = Object> {
        list(&self.spec, "manifests").cloned().map(Object::of)
    }

    /// The claim or the per-replica volume that a workload had where its pods now mount the volume `name`.
    pub(super) fn mounted_like(&self, workload: &Object, name: &str) -> Option<String> {
        fn mounts(pod: &Value) -> impl Iterator<Item = &Value> {
            containers(pod).flat_map(|(_, container)| list(container, "volumeMounts"))
        }
        let before = self.objects().find(|it| it.kind == workload.kind && it.name == workload.name)?;
        let (was, is) = (before.pod()?, workload.pod()?);
        let old = mounts(was).find(|old| mounts(is).any(|new| new["name"] == name && new["mountPath"] == old["mountPath"]))?;
        let declared = list(was, "volumes").find(|volume| volume["name"] == old["name"]);
        Some(declared.map_or(text(old, "/name"), |it| text(it, "/persistentVolumeClaim/claimName")).to_owned())
    }
}
