//! Reads a tenant's addresses and generated values from its own namespace.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Service;
use kube::Api;
use roadstead_api::v1;
use roadstead_class::SecretPlan;
use roadstead_core::reconcile::NamespaceSeen;
use serde::Deserialize;

use super::actions::TenantWork;
use super::object::secrets::{digest, hashes};
use super::observe::namespace::observe_namespace;
use super::observe::ownership::generated_hash;
use super::requests::call_opt;
use crate::instance::{self, GeneratedValue, Unanswered};

impl TenantWork<'_> {
    /// Whether the namespace exists and belongs to the tenant. The agent's rights would also let it read any other namespace.
    pub(super) fn has_own_namespace(&self) -> bool {
        let seen = self.read(|cluster| observe_namespace(cluster.namespaces.get(&self.namespace), self.desired.intent.id));
        matches!(seen, NamespaceSeen::Ours(_))
    }

    pub(super) async fn addresses(&self) -> Result<v1::GetAddressesResponse, Unanswered> {
        let rendered = instance::rendered(self.desired)?;
        let (mut ports, mut notes) = (instance::ports(rendered), Vec::new());
        let services: Api<Service> = Api::namespaced(self.writer.client.clone(), &self.namespace);
        for port in ports.iter_mut().filter(|port| !port.service.is_empty()) {
            let what = format!("Service/{}", port.service);
            let service = if self.has_own_namespace() { call_opt(&what, services.get(&port.service)).await? } else { None };
            let missing = service.map_or(Some("does not exist"), |service| add_addresses(port, service));
            notes.extend(missing.map(|why| format!("{what} {why}, so port {} has no address", port.port)));
        }
        Ok(v1::GetAddressesResponse { urls: rendered.urls(&self.desired.intent.hostnames), ports, partial: false, notes })
    }

    pub(super) async fn generated_value(&self, plan: &SecretPlan, key: &str) -> Result<GeneratedValue, Unanswered> {
        let name = &plan.manifest.id.name;
        if self.read_namespace(|_, ns| Some(ns.recorded()?.is_foreign(name))) == Some(true) {
            return Ok(GeneratedValue::Foreign);
        }
        let hash = self.read_namespace(|_, ns| generated_hash(ns, name).map(str::to_owned)).filter(|_| self.has_own_namespace());
        let hash = hash.ok_or_else(|| Unanswered::not_generated_yet(name))?;
        let data = self.generated_data(plan).await?.ok_or_else(|| Unanswered::not_generated_yet(name))?;
        let hashes = hashes(&data);
        // Older agents have not recorded that a secret was a copy.
        let is_shared =
            self.read(|cluster| cluster.templates.values().flat_map(|it| it.hashes.values()).any(|it| Some(it) == hashes.get(key)));
        if is_shared {
            return Ok(GeneratedValue::Foreign);
        }
        let value = ByteString::deserialize(&data[key]).ok().and_then(|bytes| String::from_utf8(bytes.0).ok());
        Ok(value.filter(|_| digest(&hashes) == hash).map_or(GeneratedValue::Changed, GeneratedValue::Own))
    }
}

/// Adds the outside addresses of a Service to one of its ports. Returns why an address is missing that the Service should have.
fn add_addresses(port: &mut v1::OpenPort, service: Service) -> Option<&'static str> {
    let spec = service.spec.unwrap_or_default();
    let mut all = spec.ports.into_iter().flatten();
    let found = all.find(|it| u32::try_from(it.port) == Ok(port.port) && it.protocol.as_deref().unwrap_or("TCP") == port.protocol);
    let Some(found) = found else { return Some("does not have the port yet") };
    port.node_port = found.node_port.and_then(|number| u32::try_from(number).ok()).unwrap_or_default();
    let balancers = service.status.and_then(|status| status.load_balancer?.ingress).into_iter().flatten();
    let hosts = balancers.filter_map(|it| it.hostname.or(it.ip)).chain(spec.external_ips.into_iter().flatten());
    let address = |host: String| if host.contains(':') { format!("[{host}]:{}", found.port) } else { format!("{host}:{}", found.port) };
    port.addresses = hosts.map(address).collect();
    (port.addresses.is_empty() && spec.type_.as_deref() == Some("LoadBalancer")).then_some("waits for its load balancer")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_port_has_the_addresses_of_its_load_balancer_and_its_node_port() {
        let found = |ingress| {
            let ports = json!([{"port": 53, "nodePort": 30001}, {"port": 53, "protocol": "UDP", "nodePort": 30002}]);
            let service = json!({"spec": {"type": "LoadBalancer", "ports": ports}, "status": {"loadBalancer": {"ingress": ingress}}});
            let mut port = v1::OpenPort { port: 53, protocol: "UDP".to_owned(), ..Default::default() };
            let waits = add_addresses(&mut port, serde_json::from_value(service).unwrap()).is_some();
            (port.addresses.join(" "), port.node_port, waits)
        };
        assert_eq!(found(json!([])), (String::new(), 30002, true));
        assert_eq!(
            found(json!([{"ip": "2001:db8::1"}, {"hostname": "lb.example"}])),
            ("[2001:db8::1]:53 lb.example:53".to_owned(), 30002, false)
        );
    }
}
