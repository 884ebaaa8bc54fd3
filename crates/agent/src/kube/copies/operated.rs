//! Estimates which pod of an operator uses which claims, and where that pod may run. Pure: sends no requests.
//!
//! Such pods have no template in the class, and do not exist in a target or during a stop. But operators name claims after their custom
//! resource, and take Kubernetes' scheduling fields somewhere in its `spec`.

use std::collections::BTreeMap;

use roadstead_class::{Manifest, is_custom_resource};
use serde_json::{Value, json};

use super::layout::Group;

/// Gives the holders of operators' claims the rules of their resources. A source's claims are bound already, so its holders only need to
/// tolerate their nodes. In a target, the claims of one pod also get one holder, which creates them in one zone.
pub(super) fn place(groups: Vec<Group>, workloads: &[Manifest], is_source: bool) -> Vec<Group> {
    let (mut placed, mut by_pod) = (Vec::new(), BTreeMap::<String, Group>::new());
    for mut group in groups {
        let claim = group.volumes.first().filter(|volume| volume.marks.is_some() && group.template.is_null()).map(|it| it.name.clone());
        let Some((resource, claim)) = claim.and_then(|claim| Some((resource_of(&claim, workloads)?, claim))) else {
            placed.push(group);
            continue;
        };
        group.template = template_of(&resource.body["spec"], is_source);
        match pod_of(&claim, &resource.id.name).filter(|_| !is_source) {
            Some(pod) => by_pod.entry(pod).or_insert_with(|| Group { volumes: Vec::new(), ..group.clone() }).volumes.extend(group.volumes),
            None => placed.push(group),
        }
    }
    placed.into_iter().chain(by_pod.into_values()).collect()
}

/// The custom resource with the longest name that the claim's name contains.
fn resource_of<'a>(claim: &str, workloads: &'a [Manifest]) -> Option<&'a Manifest> {
    let is_named = |it: &&Manifest| is_custom_resource(&it.id.api_version) && format!("-{claim}-").contains(&format!("-{}-", it.id.name));
    workloads.iter().filter(is_named).max_by_key(|it| (it.id.name.len(), it.body["spec"].to_string().len()))
}

/// From the resource's name up to the next number: `db-1` for both `db-1-wal` and `data-db-1`.
fn pod_of(claim: &str, resource: &str) -> Option<String> {
    let padded = format!("-{claim}");
    let words = Vec::from_iter(padded.rsplit_once(&format!("-{resource}-"))?.1.split('-'));
    let number = words.iter().position(|word| word.parse::<u32>().is_ok())?;
    Some(format!("{resource}-{}", words[..=number].join("-")))
}

/// A resource may describe several kinds of pods, so a rule that selects nodes counts only if there is no other one.
fn template_of(spec: &Value, is_source: bool) -> Value {
    let tolerations: Value = fields(spec, "tolerations").into_iter().filter_map(Value::as_array).flatten().cloned().collect();
    let only = |name| {
        let all = fields(spec, name);
        all.first().copied().filter(|first| !is_source && first.is_object() && all.iter().all(|other| other == first))
    };
    json!({"spec": {"tolerations": tolerations, "nodeSelector": only("nodeSelector"), "affinity": {"nodeAffinity": only("nodeAffinity")}}})
}

/// The values of all fields with this name, at any depth.
fn fields<'a>(value: &'a Value, name: &str) -> Vec<&'a Value> {
    let below = value.as_object().into_iter().flat_map(|object| object.values()).chain(value.as_array().into_iter().flatten());
    value.get(name).into_iter().chain(below.flat_map(|inner| fields(inner, name))).collect()
}
