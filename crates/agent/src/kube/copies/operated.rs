//! Estimates which pod of an operator uses which claims, and where that pod may run. Pure: sends no requests.
//!
//! Such pods have no template in the class, and do not exist in a target or during a stop. But operators name claims after their custom
//! resource, and take Kubernetes' scheduling fields somewhere in its `spec`.

use std::collections::BTreeMap;

use roadstead_class::{Manifest, is_custom_resource};
use serde_json::{Value, json};

use super::layout::Group;

/// Gives the holders of operators' claims the rules of their resources. The holder of a bound claim only needs to tolerate its nodes. In a
/// target, the claims of one pod also get one holder, which creates them in one zone.
pub(super) fn place(groups: Vec<Group>, workloads: &[Manifest], is_source: bool, is_bound: impl Fn(&Group) -> bool) -> Vec<Group> {
    let claims = Vec::from_iter(groups.iter().flat_map(|group| &group.volumes).map(|volume| volume.name.clone()));
    let (mut placed, mut by_pod) = (Vec::new(), BTreeMap::<String, Group>::new());
    for mut group in groups {
        let claim = group.volumes.first().filter(|volume| volume.marks.is_some() && group.template.is_null()).map(|it| it.name.clone());
        let Some((resource, claim)) = claim.and_then(|claim| Some((resource_of(&claim, workloads)?, claim))) else {
            placed.push(group);
            continue;
        };
        group.template = template_of(&resource.body["spec"], is_source || is_bound(&group));
        match pod_of(&claim, &resource.id.name, &claims).filter(|_| !is_source) {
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

/// The pod `db-1` has the claim `data-db-1` of a StatefulSet, and also `db-1-wal` if it has a claim `db-1`.
fn pod_of(claim: &str, resource: &str, claims: &[String]) -> Option<String> {
    let is_numbered = |name: &str| name.rsplit_once('-').is_some_and(|(_, number)| number.parse::<u32>().is_ok());
    let first = claims.iter().find(|other| is_numbered(other) && claim.starts_with(&format!("{other}-"))).map_or(claim, String::as_str);
    let padded = format!("-{first}");
    padded.rsplit_once(&format!("-{resource}-")).filter(|_| is_numbered(first)).map(|(_, rest)| format!("{resource}-{rest}"))
}

/// A resource may describe several kinds of pods, so a rule that selects nodes counts only if there is no other one.
fn template_of(spec: &Value, is_bound: bool) -> Value {
    let tolerations: Value = fields(spec, "tolerations").into_iter().filter_map(Value::as_array).flatten().cloned().collect();
    let only = |name| {
        let all = fields(spec, name);
        all.first().copied().filter(|first| !is_bound && first.is_object() && all.iter().all(|other| other == first))
    };
    json!({"spec": {"tolerations": tolerations, "nodeSelector": only("nodeSelector"), "affinity": {"nodeAffinity": only("nodeAffinity")}}})
}

/// The values of all fields with this name, at any depth.
fn fields<'a>(value: &'a Value, name: &str) -> Vec<&'a Value> {
    let below = value.as_object().into_iter().flat_map(|object| object.values()).chain(value.as_array().into_iter().flatten());
    value.get(name).into_iter().chain(below.flat_map(|inner| fields(inner, name))).collect()
}
