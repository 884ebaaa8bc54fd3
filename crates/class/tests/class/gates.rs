//! Tests of the gate's objects, and of the Services that allow none.

use roadstead_class::{GatePlan, Rendered, Site, TrafficEntry, render};
use roadstead_core::model::migration::Stage;
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use crate::fixtures::{self, class_of};

const WEB: &str = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}}, template: \
                   {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web, ports: [{name: http, containerPort: 80}]}]}}}}";

/// A tenant that has left the cluster, with these fields in its Service.
fn moved(service: &str, open: &Value, site: Site) -> Rendered {
    let service = format!("{{apiVersion: v1, kind: Service, metadata: {{name: web}}, spec: {{selector: {{app: web}}, {service}}}}}");
    let settings = json!({"network": {"expose": {"service": "web", "port": 80}, "open": open}});
    let class = class_of(settings, &format!("{service}\n---\n{WEB}")).unwrap();
    let mut tenant = fixtures::tenant(&class, &json!({}));
    tenant.copy = Some(fixtures::leaving(&tenant, Stage::Soak, Some(vec!["203.0.113.7".to_owned()])));
    render(&class, &tenant, &Site { forwarder_image: Some("roadstead:1".to_owned()), ..site }).unwrap()
}

fn ingress(rendered: &Rendered) -> &Value {
    &rendered.part(Part::Routes).find(|manifest| manifest.id.kind == "Ingress").unwrap().body
}

#[test]
fn a_gate_takes_the_ports_and_clients_of_the_pods_and_the_route_keeps_its_backend() {
    let open = json!([{"service": "web", "port": 22, "from": {"cidrs": ["192.0.2.0/24"]}}]);
    let rendered = moved("ports: [{name: a, port: 80, targetPort: http}, {name: b, port: 22, targetPort: 2222}]", &open, fixtures::site());
    assert_eq!(ingress(&rendered)["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["name"], "web");
    let Some(Ok(GatePlan { objects, .. })) = &rendered.gate else { panic!("{:?}", rendered.gate) };
    let [policy, origin, deployment] = [0, 1, 2].map(|index| &objects[index].body["spec"]);
    assert_eq!(policy["ingress"][0]["ports"][0]["port"], "http");
    assert_eq!(
        policy["ingress"][1],
        json!({"from": [{"ipBlock": {"cidr": "192.0.2.0/24"}}], "ports": [{"protocol": "TCP", "port": 2222}]})
    );
    assert_eq!((&origin["selector"], &origin["ports"][0]["targetPort"]), (&json!({"app": "web"}), &json!("http")));
    let pod = &deployment["template"]["spec"];
    assert_eq!(pod["containers"][0]["args"], json!(["--port=80", "--other-port=2222"]));
    assert_eq!(pod["containers"][0]["ports"], json!([{"name": "http", "containerPort": 80}]));
    assert_eq!(pod["securityContext"]["sysctls"][0]["name"], "net.ipv4.ip_unprivileged_port_start");
}

#[test]
fn a_service_whose_clients_would_notice_a_gate_gets_a_forwarder_and_a_reason() {
    for (service, reason) in [
        ("clusterIP: None, ports: [{port: 80}]", "headless"),
        ("type: LoadBalancer, ports: [{port: 80}]", "load balancer"),
        ("ports: [{name: a, port: 80}, {name: b, port: 53, protocol: UDP}]", "UDP port 53"),
        ("ports: [{port: 80, appProtocol: https}]", "TLS"),
    ] {
        let rendered = moved(service, &json!([]), fixtures::site());
        assert!(matches!(&rendered.gate, Some(Err(why)) if why.contains(reason)), "{service}: {:?}", rendered.gate);
        assert!(rendered.part(Part::Routes).any(|manifest| manifest.id.to_string() == "Deployment/roadstead-forwarder"));
    }
}

#[test]
fn contour_passes_websockets_and_waits_longer_than_a_gate_holds() {
    let entry = TrafficEntry::Ingress { class: "contour".to_owned(), from_namespace: "contour".to_owned() };
    let rendered = moved("ports: [{port: 80}]", &json!([]), Site { entry, ..fixtures::site() });
    let annotation = |name: &str| ingress(&rendered)["metadata"]["annotations"][format!("projectcontour.io/{name}")].clone();
    assert_eq!([annotation("websocket-routes"), annotation("response-timeout")], ["/", "75s"]);
}

#[test]
fn a_gate_holds_for_as_long_as_the_entry_waits_and_uses_the_clusters_pull_secret() {
    let service = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}";
    for (timeout, flag) in [("75s", Value::Null), ("2m", json!("--hold-for=105")), ("24h", json!("--hold-for=300"))] {
        let settings = json!({"network": {"expose": {"service": "web", "port": 80, "timeout": timeout}}});
        let class = class_of(settings, &format!("{service}\n---\n{WEB}")).unwrap();
        let site = Site { forwarder_image: Some("roadstead:1".to_owned()), has_pull_secret: true, ..fixtures::site() };
        let plan = render(&class, &fixtures::tenant(&class, &json!({})), &site).unwrap().gate.unwrap().unwrap();
        let pod = &plan.objects[2].body["spec"]["template"]["spec"];
        assert_eq!((&pod["containers"][0]["args"][1], &pod["imagePullSecrets"]), (&flag, &json!([{"name": "roadstead-pull"}])));
    }
}
