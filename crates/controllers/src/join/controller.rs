//! Finds the controller of a cluster's Ingress or Gateway, and names the settings that it needs and that Roadstead does not write.

use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind};
use roadstead_class::{GATE_NAMESPACE, TENANT_LABEL};
use serde_json::{Value, json};

use super::cluster::KubeCluster;
use super::site::SiteSettings;

/// API group of Gateways.
const GATEWAYS: &str = "gateway.networking.k8s.io";
/// The controllers of IngressClasses for AWS's Application Load Balancer.
const ALB: [&str; 2] = ["ingress.k8s.aws/alb", "eks.amazonaws.com/alb"];
const CILIUM: [&str; 2] = ["cilium.io/ingress-controller", "io.cilium/gateway-controller"];

/// The IngressClass or GatewayClass of a cluster's entry.
#[derive(Debug, Default)]
pub(super) struct EntryClass {
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// Empty if the class does not exist.
    pub(super) controller: String,
    has_parameters: bool,
    /// Whether a Gateway accepts no route of another namespace.
    excludes_tenants: bool,
}

impl EntryClass {
    /// `None` if the cluster has no entry, or its Gateway does not exist.
    ///
    /// # Errors
    /// Why an object cannot be read.
    pub(super) async fn read(kube: &KubeCluster, site: &SiteSettings) -> Result<Option<Self>, String> {
        let (api_version, field, found) = match (&site.ingress, &site.gateway) {
            (Some((class, _)), _) => {
                ("networking.k8s.io/v1".to_owned(), "controller", Self { kind: "IngressClass", name: class.clone(), ..Self::default() })
            }
            (None, Some((namespace, name))) => {
                let Some(spec) = gateway_spec(kube, namespace, name).await? else { return Ok(None) };
                let name = spec["gatewayClassName"].as_str().unwrap_or_default().to_owned();
                let found = Self { kind: "GatewayClass", name, excludes_tenants: excludes_tenants(&spec), ..Self::default() };
                (format!("{GATEWAYS}/v1"), "controllerName", found)
            }
            (None, None) => return Ok(None),
        };
        let object = kube.read(&api_version, found.kind, &found.name).await.map_err(|failure| failure.message)?.unwrap_or_default();
        let controller = object["spec"][field].as_str().unwrap_or_default().to_owned();
        Ok(Some(Self { controller, has_parameters: object["spec"]["parameters"].is_object(), ..found }))
    }

    /// What the user must still do, so that tenants' hostnames answer.
    fn notes(&self, site: &SiteSettings) -> Vec<String> {
        let (name, is_alb) = (&self.name, ALB.contains(&self.controller.as_str()));
        let notes = [
            (is_alb && !self.has_parameters).then(|| {
                format!(
                    "IngressClass {name} has no parameters, so each tenant gets an internal load balancer: give it IngressClassParams with \
                     a scheme, a group, IP targets and certificates"
                )
            }),
            (is_alb && site.cluster_issuer.is_some())
                .then(|| format!("IngressClass {name} serves only certificates of ACM, and never those of --cluster-issuer")),
            self.excludes_tenants.then(|| {
                "no listener of the Gateway accepts routes of other namespaces: set allowedRoutes.namespaces.from to All or Selector"
                    .to_owned()
            }),
            CILIUM.contains(&self.controller.as_str()).then(|| {
                format!(
                    "no NetworkPolicy can allow the traffic of Cilium's entry; allow it with: echo '{}' | kubectl apply -f -",
                    cilium_policy()
                )
            }),
        ];
        notes.into_iter().flatten().collect()
    }
}

/// Stores the entry's controller as `--ingress-controller`, unless this setting already has a value. Returns notes for the user.
pub async fn detect(kube: &KubeCluster, site: &mut SiteSettings) -> Vec<String> {
    // A missing class is reported together with the other missing objects.
    let Ok(Some(class)) = EntryClass::read(kube, site).await else { return Vec::new() };
    if site.ingress_controller.is_none() && !class.controller.is_empty() {
        site.ingress_controller = Some(class.controller.clone());
    }
    class.notes(site)
}

async fn gateway_spec(kube: &KubeCluster, namespace: &str, name: &str) -> Result<Option<Value>, String> {
    let resource = ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(GATEWAYS, "v1", "Gateway"), "gateways");
    match Api::<DynamicObject>::namespaced_with(kube.client.clone(), namespace, &resource).get(name).await {
        Ok(mut gateway) => Ok(Some(gateway.data["spec"].take())),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(error) => Err(format!("cannot read Gateway {namespace}/{name} ({error})")),
    }
}

fn excludes_tenants(gateway: &Value) -> bool {
    let mut listeners = gateway["listeners"].as_array().into_iter().flatten();
    !listeners.any(|listener| listener["allowedRoutes"]["namespaces"]["from"].as_str().is_some_and(|from| from != "Same"))
}

/// Lets Cilium's entry reach the pods of tenants and of the shared gate. Its traffic has the identity `ingress`, which belongs to no
/// namespace and no CIDR. The rules isolate no pod, because an adopted tenant may have no other policy.
fn cilium_policy() -> Value {
    let of_tenant = json!({"key": format!("io.cilium.k8s.namespace.labels.{TENANT_LABEL}"), "operator": "Exists"});
    let of_gate = json!({"key": "io.kubernetes.pod.namespace", "operator": "In", "values": [GATE_NAMESPACE]});
    let rules = [of_tenant, of_gate].map(|pods| {
        json!({"endpointSelector": {"matchExpressions": [pods]}, "enableDefaultDeny": {"ingress": false}, "ingress": [{"fromEntities": ["ingress"]}]})
    });
    json!({"apiVersion": "cilium.io/v2", "kind": "CiliumClusterwideNetworkPolicy", "metadata": {"name": "roadstead-entry"}, "specs": rules})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_name_what_a_controller_needs() {
        let with_issuer = SiteSettings { cluster_issuer: Some("acme".to_owned()), ..SiteSettings::default() };
        for (controller, has_parameters, expected) in [
            (ALB[0], false, &["has no parameters", "certificates of ACM"][..]),
            (ALB[1], true, &["certificates of ACM"]),
            (CILIUM[0], false, &[r#"{"fromEntities":["ingress"]}"#]),
            ("k8s.io/ingress-nginx", false, &[]),
        ] {
            let notes = EntryClass { controller: controller.to_owned(), has_parameters, ..EntryClass::default() }.notes(&with_issuer);
            assert!(notes.len() == expected.len() && notes.iter().zip(expected).all(|(note, text)| note.contains(text)), "{notes:?}");
        }
    }

    #[test]
    fn the_policy_for_cilium_isolates_no_pod_and_includes_the_shared_gate() {
        let rules = cilium_policy()["specs"].take();
        assert_eq!([0, 1].map(|index| &rules[index]["enableDefaultDeny"]), [&json!({"ingress": false}); 2]);
        assert_eq!(rules[1]["endpointSelector"]["matchExpressions"][0]["values"], json!(["roadstead-gates"]));
    }

    #[test]
    fn a_gateway_excludes_tenants_unless_a_listener_accepts_other_namespaces() {
        let from = |from: &str| json!({"allowedRoutes": {"namespaces": {"from": from}}});
        assert!(excludes_tenants(&json!({"listeners": [{}, from("Same")]})));
        assert!(!excludes_tenants(&json!({"listeners": [{}, from("Selector")]})));
    }
}
