//! Checks whether any node matches a pod's selectors, tolerations, devices and volumes.

use k8s_openapi::api::core::v1::{ConfigMap, Node, Taint};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, Client, ResourceExt};
use serde_json::Value;

use super::admission::Admission;
use crate::interpreter::Failed;
use crate::inventory::AUTOSCALER_STATUS;
use crate::kube::object::labels::CORDON_TAINT;
use crate::kube::requests::{call, call_opt};

/// What a pod needs of its node.
#[derive(Debug)]
pub(crate) struct Needs<'a> {
    spec: &'a Value,
    /// Admission may add tolerations. So only a cordon counts for a pod that was not admitted.
    is_admitted: bool,
    /// The specs of the PersistentVolumes that the pod's claims are bound to.
    pub(crate) volumes: Vec<Value>,
}

impl<'a> Needs<'a> {
    pub(crate) fn of(workload: &'a Value, admission: &'a Admission) -> Self {
        match admission {
            Admission::Accepted(spec) => Self { spec, is_admitted: true, volumes: Vec::new() },
            Admission::Refused(_) | Admission::Unknown => {
                Self { spec: &workload["spec"]["template"]["spec"], is_admitted: false, volumes: Vec::new() }
            }
        }
    }

    /// Whether the pod selects nodes itself.
    pub(crate) fn selects(&self) -> bool {
        self.spec["nodeSelector"].as_object().is_some_and(|labels| !labels.is_empty())
            || self.required().is_object()
            || self.devices().next().is_some()
    }

    /// The extended resources and huge pages that the containers ask for. Kubernetes requires a limit for them.
    fn devices(&self) -> impl Iterator<Item = &String> {
        let containers = items(&self.spec["containers"]).iter().chain(items(&self.spec["initContainers"]));
        let limits = containers.filter_map(|container| container["resources"]["limits"].as_object()).flatten();
        limits
            .filter(|(name, amount)| (name.contains('/') || name.starts_with("hugepages-")) && **amount != 0 && **amount != "0")
            .map(|(name, _)| name)
    }

    /// Whether the cluster has nodes, none of which takes the pod, and no autoscaler could add such a node.
    pub(crate) async fn finds_no_node(&self, client: &Client) -> Result<bool, Failed> {
        let nodes = call("nodes", Api::<Node>::all(client.clone()).list(&ListParams::default().match_any())).await?.items;
        if nodes.is_empty() || nodes.iter().any(|node| self.fits(node)) {
            return Ok(false);
        }
        Ok(self.volumes.iter().any(|volume| volume["local"].is_object()) || !has_autoscaler(client).await?)
    }

    fn required(&self) -> &Value {
        &self.spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    }

    fn fits(&self, node: &Node) -> bool {
        let has_label = |(key, value): (&String, &Value)| node.labels().get(key).is_some_and(|own| value == own);
        let repels = |taint: &&Taint| taint.effect != "PreferNoSchedule" && (self.is_admitted || taint.key == CORDON_TAINT);
        let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten()).filter(repels);
        self.spec["nodeSelector"].as_object().into_iter().flatten().all(has_label)
            && self.devices().all(|name| {
                node.status.as_ref().and_then(|status| status.allocatable.as_ref()?.get(name)).is_some_and(|amount| amount.0 != "0")
            })
            && is_selected(node, self.required())
            && self.volumes.iter().all(|volume| is_selected(node, &volume["nodeAffinity"]["required"]))
            && taints.all(|taint| items(&self.spec["tolerations"]).iter().any(|toleration| tolerates(toleration, taint)))
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Whether a node matches a NodeSelector. Rules about fields, and comparisons of numbers, count as met.
fn is_selected(node: &Node, selector: &Value) -> bool {
    let holds = |rule: &Value| {
        let value = rule["key"].as_str().and_then(|key| node.labels().get(key));
        let is_listed = value.is_some_and(|value| items(&rule["values"]).iter().any(|listed| listed == value));
        match rule["operator"].as_str() {
            Some("In") => is_listed,
            Some("NotIn") => !is_listed,
            Some("DoesNotExist") => value.is_none(),
            Some(_) | None => value.is_some(),
        }
    };
    let terms = items(&selector["nodeSelectorTerms"]);
    terms.is_empty() || terms.iter().any(|term| items(&term["matchExpressions"]).iter().all(holds))
}

fn tolerates(toleration: &Value, taint: &Taint) -> bool {
    let text = |field: &str| toleration[field].as_str().unwrap_or_default();
    let has_value = !matches!(text("operator"), "" | "Equal") || text("value") == taint.value.as_deref().unwrap_or_default();
    has_value && ["", &taint.key].contains(&text("key")) && ["", &taint.effect].contains(&text("effect"))
}

/// Whether cluster-autoscaler or Karpenter may add nodes. The labels of a group without nodes are unknown.
async fn has_autoscaler(client: &Client) -> Result<bool, Failed> {
    let (namespace, name) = AUTOSCALER_STATUS;
    let pools = ApiResource::from_gvk(&GroupVersionKind::gvk("karpenter.sh", "v1", "NodePool"));
    let (pools, first) = (Api::<DynamicObject>::all_with(client.clone(), &pools), ListParams::default().limit(1));
    Ok(call_opt(name, Api::<ConfigMap>::namespaced(client.clone(), namespace).get_metadata(name)).await?.is_some()
        || call_opt("NodePools", pools.list_metadata(&first)).await?.is_some_and(|pools| !pools.items.is_empty()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn fits(spec: &Value, volume: Value, is_admitted: bool) -> bool {
        let taints = json!([{"key": "gpu", "value": "a", "effect": "NoSchedule"}, {"key": "old", "effect": "PreferNoSchedule"}]);
        let status = json!({"allocatable": {"example.com/fpga": "2"}});
        let node =
            serde_json::from_value(json!({"metadata": {"labels": {"zone": "a"}}, "spec": {"taints": taints}, "status": status})).unwrap();
        Needs { spec, is_admitted, volumes: vec![volume] }.fits(&node)
    }

    #[test]
    fn selectors_of_the_pod_and_its_volumes_must_all_match() {
        assert!(fits(&json!({"nodeSelector": {"zone": "a"}}), Value::Null, false));
        assert!(!fits(&json!({"nodeSelector": {"zone": "b"}}), Value::Null, false));
        for (operator, zone, expected) in [("In", "a", true), ("In", "b", false), ("NotIn", "a", false), ("DoesNotExist", "", false)] {
            let terms = json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": "zone", "operator": operator, "values": [zone]}]}]});
            let spec = json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}});
            assert_eq!(fits(&spec, Value::Null, false), expected, "{operator} {zone}");
            assert_eq!(fits(&json!({}), json!({"nodeAffinity": {"required": terms}}), false), expected, "{operator} {zone}");
        }
    }

    #[test]
    fn a_pod_needs_a_node_that_has_its_devices() {
        let asking =
            |name: &str, amount: u32| fits(&json!({"containers": [{"resources": {"limits": {name: amount}}}]}), Value::Null, false);
        assert!(asking("example.com/fpga", 1) && asking("example.com/gpu", 0) && asking("cpu", 1));
        assert!(!asking("example.com/gpu", 1));
    }

    #[test]
    fn a_taint_repels_an_admitted_pod_that_does_not_tolerate_it() {
        let tolerating = |toleration: Value| fits(&json!({"tolerations": [toleration]}), Value::Null, true);
        assert!(tolerating(json!({"key": "gpu", "value": "a"})) && tolerating(json!({"operator": "Exists"})));
        assert!(!tolerating(json!({"key": "gpu", "value": "b"})) && !tolerating(json!({"operator": "Exists", "effect": "NoExecute"})));
    }
}
