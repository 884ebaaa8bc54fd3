//! Tests of `network.open`, and of Services that nothing can reach.

use roadstead_class::{RenderError, render, warnings};
use serde_json::{Value, json};

use crate::fixtures::{class_of, site, tenant, workload};
use crate::refusals::{problems, with};

/// A Deployment, and a Service `front` with these additional fields.
fn manifests(fields: &str) -> String {
    let ports = "ports: [{port: 22, targetPort: ssh}, {port: 53, protocol: UDP}]";
    let service =
        format!("{{apiVersion: v1, kind: Service, metadata: {{name: front}}, spec: {{selector: {{app: web}}, {ports}, {fields}}}}}");
    format!("{service}\n---\n{}        ports: [{{name: ssh, containerPort: 2222}}]\n", workload("Deployment", ""))
}

fn opening(open: Value) -> Value {
    with("network", json!({"open": open}))
}

/// The pods and rules of the policies for open ports.
fn policies(open: Value, values: &Value) -> Result<Value, RenderError> {
    let class = class_of(json!({"network": {"open": open}, "values": {"properties": {"clients": {}}}}), &manifests("")).unwrap();
    let rendered = render(&class, &tenant(&class, values), &site())?;
    let specs = rendered.manifests().filter(|manifest| manifest.id.name.starts_with("open-")).map(|manifest| &manifest.body["spec"]);
    Ok(specs.map(|spec| json!([spec["podSelector"]["matchLabels"], spec["policyTypes"], spec["ingress"]])).collect())
}

#[track_caller]
fn refused(spec: Value, manifests: &str, reason: &str) {
    let found = problems(spec, manifests);
    assert!(matches!(&found[..], [only] if only.contains(reason)), "{found:?}");
}

#[test]
fn exactly_the_named_ports_are_open_for_the_named_sources() {
    let open = json!([
        {"service": "front", "port": 22, "from": "anywhere"},
        {"service": "front", "port": 53, "protocol": "UDP", "from": {"cidrs": ["192.0.2.0/24"]}},
        {"pods": {"db.example.com/cluster": "books"}, "port": 8000, "from": {"namespaces": ["operators"]}},
    ]);
    let operators = json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "operators"}}});
    let expected = json!([
        [{"app": "web"}, ["Ingress"], [{"ports": [{"protocol": "TCP", "port": "ssh"}]}]],
        [{"app": "web"}, ["Ingress"], [{"ports": [{"protocol": "UDP", "port": 53}], "from": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]}]],
        [{"db.example.com/cluster": "books"}, ["Ingress"], [{"ports": [{"protocol": "TCP", "port": 8000}], "from": [operators]}]],
    ]);
    assert_eq!(policies(open, &json!({})), Ok(expected));
}

#[test]
fn a_tenant_may_name_its_clients_and_an_empty_list_opens_nothing() {
    let of = |clients: Value| {
        policies(json!([{"service": "front", "port": 22, "from": {"cidrs": "{{ values.clients }}"}}]), &json!({"clients": clients}))
    };
    let blocks = json!([{"ipBlock": {"cidr": "192.0.2.7/32"}}, {"ipBlock": {"cidr": "2001:db8::/32"}}]);
    assert_eq!(of(json!(["192.0.2.7/32", "2001:db8::/32"])).unwrap()[0][2][0]["from"], blocks);
    assert_eq!(of(json!([])), Ok(json!([])));
    for wrong in [json!(["192.0.2.7"]), json!(""), json!(null), json!([[]])] {
        assert!(of(wrong).unwrap_err().to_string().contains("must be a block of addresses"));
    }
    assert!(of(json!(vec!["192.0.2.7/32"; 257])).unwrap_err().to_string().contains("more than 256 sources"));
}

#[test]
fn malformed_entries_are_refused_with_the_way_out() {
    for (entry, reason) in [
        (json!({"service": "front", "port": 22}), "open[0].from: must be `anywhere`, or name the sources"),
        (json!({"service": "front", "port": 22, "from": {"cidrs": []}}), "must be `anywhere`"),
        (json!({"service": "front", "port": 22, "from": ["192.0.2.0/24"]}), "must be `anywhere`"),
        (json!({"service": "front", "port": 22, "from": {"cidr": "192.0.2.0/24"}}), "unknown field `cidr`"),
        (json!({"service": "front", "port": 22, "from": {"cidrs": ["192.0.2.1/24"]}}), "has address bits beyond its prefix"),
        (json!({"service": "front", "port": 22, "from": {"namespaces": ["*"]}}), "is not the name of a namespace"),
        (json!({"service": "front", "port": 53, "from": "anywhere"}), "Service front has no such TCP port"),
        (json!({"service": "back", "port": 22, "from": "anywhere"}), "the manifests contain no Service back"),
        (json!({"pods": {}, "port": 22, "from": "anywhere"}), "must contain either `service`"),
        (json!({"pods": {"app": "{{ values.app }}"}, "port": 22, "from": "anywhere"}), "is not a valid label"),
        (json!({"pods": {"app": "web"}, "port": 0, "from": "anywhere"}), "must be between 1 and 65535"),
    ] {
        refused(opening(json!([entry])), &manifests(""), reason);
    }
}

#[test]
fn each_port_of_a_public_service_must_be_open_for_clients_outside() {
    let (ssh, dns) = (
        json!({"service": "front", "port": 22, "from": "anywhere"}),
        json!({"service": "front", "port": 53, "protocol": "UDP", "from": "anywhere"}),
    );
    let internal = json!({"service": "front", "port": 22, "from": {"namespaces": ["monitoring"]}});
    for kind in ["type: NodePort", "type: LoadBalancer"] {
        refused(opening(json!([ssh])), &manifests(kind), "add {service: front, port: 53, protocol: UDP, from: anywhere} to `open`");
        refused(opening(json!([internal, dns])), &manifests(kind), "on port 22 of Service/front");
        assert_eq!(problems(opening(json!([ssh, dns])), &manifests(kind)), Vec::<String>::new());
    }
    let exposed = with("network", json!({"expose": {"service": "front", "port": 22}, "open": [dns]}));
    assert_eq!(problems(exposed.clone(), &manifests("type: NodePort")), Vec::<String>::new());
    refused(exposed, &manifests("type: LoadBalancer"), "on port 22 of Service/front");
}

#[test]
fn a_service_without_a_possible_client_is_refused() {
    refused(opening(json!([])), &manifests(""), "nothing can reach Service/front");
    let with_client = format!("{}---\n{}", manifests(""), workload("Deployment", "").replace("web", "worker"));
    let calls_itself = manifests("") + "        args: [--peer=front:22]\n";
    for manifests in [with_client, calls_itself, manifests("clusterIP: None")] {
        assert_eq!(problems(opening(json!([])), &manifests), Vec::<String>::new());
        assert!(warnings(&class_of(opening(json!([])), &manifests).unwrap())[0].problem.contains("neither `expose` nor `open`"));
    }
}

#[test]
fn addresses_of_clients_need_a_local_traffic_policy() {
    let open = opening(json!([{"service": "front", "port": 22, "from": {"cidrs": ["192.0.2.0/24"]}}]));
    let found = |fields| warnings(&class_of(open.clone(), &manifests(fields)).unwrap());
    assert!(found("type: LoadBalancer")[0].problem.contains("set externalTrafficPolicy: Local"));
    assert_eq!(found("type: LoadBalancer, externalTrafficPolicy: Local"), []);
}

#[test]
fn a_port_without_tcp_cannot_be_exposed() {
    refused(with("network", json!({"expose": {"service": "front", "port": 53}})), &manifests(""), "does not use TCP: name it under `open`");
}
