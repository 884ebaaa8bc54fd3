//! The bounds of an adopted tenant until an operator confines it: it keeps its own, and no traffic is cut that passed before.

use serde_json::{Value, json};

use super::gated::GATE_LABEL;
use super::renderer::{RenderedObject, Renderer};
use crate::fields::{list, selects};
use crate::rendered::Manifest;

/// What an adopted tenant gets when it is confined, for people.
pub const DEFERRED: [&str; 4] = ["network policies", "resource quota", "default requests", "disruption budgets"];

impl Renderer<'_> {
    /// `usual` has the bounds of a confined tenant.
    pub(super) fn bounds_until_confined(&self, usual: Vec<Manifest>, objects: &[RenderedObject]) -> Vec<Manifest> {
        let mut bounds: Vec<Manifest> = self.own_bounds.iter().map(|object| self.labelled(object)).collect();
        bounds.extend(usual.iter().filter_map(|policy| self.opening(policy, objects)));
        // Gates use this account.
        bounds.extend(usual.into_iter().filter(|manifest| manifest.id.kind == "ServiceAccount"));
        bounds
    }

    /// The tenant's own policies know neither its gate nor the entries of other clusters. So pods that they isolate admit both.
    /// Other pods get no policy, because any policy would isolate them.
    fn opening(&self, policy: &Manifest, objects: &[RenderedObject]) -> Option<Manifest> {
        let selector = policy.body["spec"].get("podSelector").filter(|selector| selector["matchLabels"].is_object())?;
        let selected: Vec<&Value> = objects.iter().map(|object| &object.body).filter(|body| selects(selector, pod_labels(body))).collect();
        self.own_ingress(&selected)?;
        let of_entry = list(&policy.body["spec"], "ingress").filter(|_| policy.id.name.starts_with("entry")).cloned();
        let ingress: Value = of_entry.chain([json!({"from": [{"podSelector": {"matchLabels": {GATE_LABEL: "true"}}}]})]).collect();
        let spec = json!({"podSelector": selector, "policyTypes": ["Ingress"], "ingress": ingress});
        Some(self.own(&policy.id.api_version, &policy.id.kind, &format!("roadstead-{}", policy.id.name), json!({"spec": spec})))
    }

    /// The rules of the tenant's own policies for traffic to the pods of these workloads. `None` unless the policies isolate all of them.
    pub(super) fn own_ingress(&self, workloads: &[&Value]) -> Option<Vec<Value>> {
        let policies = self.own_bounds.iter().filter(|object| object.id.kind == "NetworkPolicy").map(|policy| &policy.body["spec"]);
        let isolating: Vec<&Value> = policies.filter(|spec| spec["policyTypes"] != json!(["Egress"])).collect();
        let covers = |spec: &Value, workload: &Value| selects(&spec["podSelector"], pod_labels(workload));
        let are_isolated = !workloads.is_empty() && workloads.iter().all(|workload| isolating.iter().any(|spec| covers(spec, workload)));
        let own = isolating.iter().filter(|spec| workloads.iter().any(|workload| covers(spec, workload)));
        are_isolated.then(|| own.flat_map(|spec| list(spec, "ingress")).cloned().collect())
    }
}

fn pod_labels(workload: &Value) -> &Value {
    &workload["spec"]["template"]["metadata"]["labels"]
}
