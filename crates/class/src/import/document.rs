//! Adds up the requests of an imported class, checks the class, and writes its document.

use std::collections::BTreeMap;

use roadstead_core::model::{Bytes, ClassVersion, Millis, Name, Requests, Revision, VolumeSpec};
use serde_json::{Map, Value, json};

use super::draft::{Draft, Note, Topic, valid_name};
use super::volumes::Volume;
use crate::check::{check, warnings};
use crate::class::Class;
use crate::finding::{Finding, Findings};
use crate::operator_volumes::{OperatorVolume, totals};
use crate::pod_requests::total_requests;
use crate::samples::{rendered, samples};
use crate::template::PodSecurity;
use crate::units::bytes_text;
use crate::yaml_text::{manifests, one_line, yaml};

/// How long the volumes of a deleted tenant are kept. Without this field, they would be deleted at once.
pub(crate) const RETAIN: &str = "7d";
/// The headings of the comments.
const HEADINGS: [(Topic, &str); 3] = [(Topic::ToDo, "To do"), (Topic::LeftOut, "Left out"), (Topic::Changed, "Changed")];

/// The fields of the class, except its manifests and requests.
pub(super) struct Settings {
    pub(super) name: Name,
    pub(super) version: String,
    pub(super) values: BTreeMap<String, Value>,
    pub(super) volumes: Vec<Volume>,
    pub(super) operator_volumes: Vec<OperatorVolume>,
    pub(super) secrets: Vec<Value>,
    pub(super) network: Map<String, Value>,
    pub(super) pod_security: PodSecurity,
}

/// Checks the class and writes it.
pub(super) fn finish(settings: &Settings, mut draft: Draft) -> Result<Imported, Vec<String>> {
    let messages = |found: Vec<Finding>| -> Vec<String> {
        found.into_iter().map(|finding| if finding.field == "spec.manifests" { finding.problem } else { finding.to_string() }).collect()
    };
    let files: Vec<(String, String)> =
        draft.objects.iter().map(|object| (format!("{}.yaml", valid_name(&object.to_string())), yaml(&object.body))).collect();
    let mut class = Class::parse(&version(settings, &files)).map_err(messages)?;
    // The last sample has the largest values. If it cannot be rendered, the check reports the reason.
    let largest = samples(&class, &mut Findings::default()).pop().and_then(|sample| rendered(&class, &sample.values).ok());
    class.requests = largest.as_ref().map(total_requests).unwrap_or_default();
    // The placement service adds the volumes of the class itself.
    (class.requests.total.attachments, class.requests.total.storage.0) = totals(&settings.operator_volumes);
    let refusals = check(&class);
    if !refusals.is_empty() {
        return Err(messages(refusals));
    }
    warnings(&class).into_iter().for_each(|warning| draft.notes.add(Topic::ToDo, warning.field, warning.problem));
    let notes: Vec<Note> = draft.notes.0.into_iter().collect();
    let lines = [comments(&notes), fields(settings, class.requests), manifests(&files)].concat();
    Ok(Imported { name: settings.name.clone(), document: lines.join("\n") + "\n", notes })
}

fn operator_volumes(settings: &Settings) -> Vec<Value> {
    let entry =
        |volume: &OperatorVolume| json!({"createdBy": volume.created_by, "size": bytes_text(volume.size_bytes), "count": volume.count});
    settings.operator_volumes.iter().map(entry).collect()
}

/// The class as the placement service would store it, without requests.
fn version(settings: &Settings, files: &[(String, String)]) -> ClassVersion {
    let volume_settings: Map<String, Value> = settings.volumes.iter().map(|volume| (volume.name.clone(), json!(volume.settings))).collect();
    let manifests: Value = files.iter().map(|(file, content)| json!({"file": file, "content": content})).collect();
    let template = json!({
        "volumes": volume_settings, "secrets": settings.secrets, "network": settings.network, "podSecurity": settings.pod_security.name(),
        "operatorVolumes": operator_volumes(settings), "manifests": manifests,
    });
    let claims = settings.volumes.iter().flat_map(|volume| volume.claims.iter().map(|claim| (claim.clone(), Bytes(volume.size_bytes))));
    ClassVersion {
        name: settings.name.clone(),
        version: settings.version.clone(),
        requests: Requests::default(),
        volumes: claims.map(|(name, size)| VolumeSpec { name, size, storage: String::new(), grow: true }).collect(),
        retain: Millis(0),
        values_schema: json!({"properties": settings.values}).to_string(),
        template: template.to_string(),
        created: Revision::default(),
    }
}

fn comments(notes: &[Note]) -> Vec<String> {
    let mut lines = vec!["# Written by `roadstead class import`.".to_owned()];
    for (topic, heading) in HEADINGS.into_iter().filter(|(topic, _)| notes.iter().any(|note| note.topic == *topic)) {
        lines.push(format!("#\n# {heading}:"));
        lines.extend(notes.iter().filter(|note| note.topic == topic).map(|note| format!("# - {}", note.text)));
    }
    lines
}

fn fields(settings: &Settings, Requests { total, largest_pod }: Requests) -> Vec<String> {
    let mut lines = vec![
        format!("apiVersion: roadstead.dev/v1\nkind: Class\nmetadata: {}", one_line(&json!({"name": settings.name.as_str()}))),
        format!("spec:\n  version: {}", json!(settings.version)),
    ];
    if !settings.values.is_empty() {
        lines.push("  values:\n    additionalProperties: false\n    properties:".to_owned());
        lines.extend(settings.values.iter().map(|(name, schema)| format!("      {name}: {}", one_line(schema))));
    }
    let of_operators = match total.attachments {
        0 => String::new(),
        attachments => format!("storage: {}, attachments: {attachments}, ", bytes_text(total.storage.0)),
    };
    lines.push(format!(
        "  requests: {{cpu: {}m, memory: {}, pods: {}, {of_operators}largestPod: {{cpu: {}m, memory: {}}}}}",
        total.cpu.0,
        bytes_text(total.memory.0),
        total.pods,
        largest_pod.cpu.0,
        bytes_text(largest_pod.memory.0)
    ));
    let volume = |volume: &Volume| {
        let mut entry = json!(volume.settings);
        (entry["name"], entry["size"], entry["grow"]) = (json!(volume.name), json!(bytes_text(volume.size_bytes)), json!(true));
        entry
    };
    let volumes: Vec<Value> = settings.volumes.iter().map(volume).collect();
    for (field, entries) in [("volumes", &volumes), ("operatorVolumes", &operator_volumes(settings)), ("secrets", &settings.secrets)] {
        lines.extend(entries.first().map(|_| format!("  {field}:")));
        lines.extend(entries.iter().map(|entry| format!("  - {}", one_line(entry))));
    }
    lines.extend((!settings.network.is_empty()).then(|| format!("  network: {}", one_line(&json!(settings.network)))));
    lines.push(format!("  podSecurity: {}\n  retain: {RETAIN}", settings.pod_security.name()));
    lines
}

/// An imported class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// Name of the class.
    pub name: Name,
    /// The class as YAML, with the notes as comments.
    pub document: String,
    /// The notes, sorted by topic.
    pub notes: Vec<Note>,
}
