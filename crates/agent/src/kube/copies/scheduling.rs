//! Gives a holder the scheduling rules of the tenant's pod, so that the target creates each volume where this pod can run.
//!
//! A holder cannot have the labels of the tenant's pod: Services would send traffic to the holder, and ReplicaSets would adopt it. Therefore the
//! holder gets these labels under other keys, and rules between the tenant's pods become rules between their holders.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt};
use serde_json::{Map, Value, json};

use crate::kube::object::labels::{CORDON_TAINT, holder_key, holder_labels};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// Copies the rules that select nodes from a pod template to a holder.
pub(super) fn copy_node_rules(template: &Value, holder: &mut Value) {
    for field in ["nodeSelector", "tolerations", "schedulerName"] {
        holder["spec"][field] = template["spec"][field].clone();
    }
    holder["spec"]["affinity"]["nodeAffinity"] = template["spec"]["affinity"]["nodeAffinity"].clone();
}

/// A pod template without its requests, and without its labels and rules about other pods.
pub(super) fn only_node_rules(template: &Value) -> Value {
    let spec = &template["spec"];
    let container = json!({"securityContext": spec["containers"][0]["securityContext"]});
    let mut reduced = json!({"spec": {"securityContext": spec["securityContext"], "containers": [container]}});
    copy_node_rules(template, &mut reduced);
    reduced
}

/// Lets a pod of a copy start on a cordoned node. Otherwise no data could leave that node.
pub(super) fn tolerate_cordon(pod: &mut Value) {
    let cordon = json!({"key": CORDON_TAINT, "operator": "Exists"});
    pod["spec"]["tolerations"] = entries(&pod["spec"]["tolerations"]).cloned().chain([cordon]).collect();
}

/// Whether a pod may tolerate taints with these keys. Values are not compared.
pub(super) fn tolerates(pod: &Pod, keys: &[String]) -> bool {
    let tolerated = || pod.spec.iter().flat_map(|spec| spec.tolerations.iter().flatten()).map(|one| one.key.as_deref().unwrap_or_default());
    keys.iter().all(|key| tolerated().any(|tolerated| tolerated.is_empty() || tolerated == key))
}

/// Limits a holder to the nodes that also match one of these node selector terms. `terms` must not be empty.
pub(super) fn require_nodes(terms: &[Value], holder: &mut Value) {
    let required = &mut holder["spec"]["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"];
    // A node must match all rules of any one term, so each existing term is combined with each new term.
    let combined: Vec<Value> = entries(required).flat_map(|own| terms.iter().map(move |term| both_terms(own, term))).collect();
    *required = if combined.is_empty() { terms.into() } else { combined.into() };
}

/// The node selector term with the rules of two terms.
fn both_terms(first: &Value, second: &Value) -> Value {
    let rules = |field: &str| (field.to_owned(), entries(&first[field]).chain(entries(&second[field])).cloned().collect::<Value>());
    Map::from_iter(["matchExpressions", "matchFields"].map(rules)).into()
}

/// Copies the rules about other pods from a pod template to a holder. `held` contains the templates of all pods that have a holder.
pub(super) fn copy_pod_rules(template: &Value, held: &[&Value], holder: &mut Value) {
    for (key, value) in holder_labels(&template["metadata"]["labels"]) {
        holder["metadata"]["labels"][key] = value;
    }
    let (from, to) = (&template["spec"], &mut holder["spec"]);
    to["topologySpreadConstraints"] = entries(&from["topologySpreadConstraints"]).map(translated).collect();
    for kind in ["podAffinity", "podAntiAffinity"] {
        // Skip rules about pods without volumes. These pods have no holder, so a holder with an affinity to them would never be scheduled.
        let applies = |term: &&Value| names_namespaces(term) || held.iter().any(|template| selects(term, template));
        to["affinity"][kind][REQUIRED] = entries(&from["affinity"][kind][REQUIRED]).filter(applies).map(translated).collect();
        let weighted = |entry: &Value| json!({"weight": entry["weight"], "podAffinityTerm": translated(&entry["podAffinityTerm"])});
        to["affinity"][kind][PREFERRED] = entries(&from["affinity"][kind][PREFERRED]).map(weighted).collect();
    }
}

fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn names_namespaces(term: &Value) -> bool {
    entries(&term["namespaces"]).next().is_some() || term["namespaceSelector"].is_object()
}

fn selects(term: &Value, template: &Value) -> bool {
    let labels = serde_json::from_value(template["metadata"]["labels"].clone()).unwrap_or_default();
    let selector = serde_json::from_value::<LabelSelector>(term["labelSelector"].clone()).ok();
    selector.and_then(|selector| Selector::try_from(selector).ok()).is_some_and(|selector| selector.matches(&labels))
}

/// A term or constraint that selects holders instead of the tenant's pods. A term about other namespaces stays as it is.
fn translated(term: &Value) -> Value {
    let mut term = term.clone();
    if names_namespaces(&term) {
        return term;
    }
    if let Some(labels) = term.pointer_mut("/labelSelector/matchLabels") {
        *labels = holder_labels(labels).into();
    }
    for (list, key) in [("/labelSelector/matchExpressions", "/key"), ("/matchLabelKeys", ""), ("/mismatchLabelKeys", "")] {
        for key in term.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten().filter_map(|entry| entry.pointer_mut(key)) {
            *key = holder_key(key.as_str().unwrap_or_default()).into();
        }
    }
    term
}
