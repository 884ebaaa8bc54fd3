//! Tests of the gate's objects, and of the Services that allow none.

use roadstead_class::{GatePlan, Rendered, Site, TrafficEntry, origin_of, render};
use roadstead_core::model::intent::Link;
use roadstead_core::model::migration::Stage;
use roadstead_core::model::secret::PublicKey;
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

fn gke() -> Site {
    Site { entry: TrafficEntry::Ingress { class: "gce".to_owned(), from_namespace: "gce".to_owned() }, ..fixtures::site() }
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
    let [policy, origin, deployment] = [0, 1, 3].map(|index| &objects[index].body["spec"]);
    assert_eq!(policy["ingress"][0]["ports"][0]["port"], "http");
    assert_eq!(
        policy["ingress"][1],
        json!({"from": [{"ipBlock": {"cidr": "192.0.2.0/24"}}], "ports": [{"protocol": "TCP", "port": 2222}]})
    );
    assert_eq!((&origin["selector"], &origin["ports"][0]["targetPort"]), (&json!({"app": "web"}), &json!("http")));
    let pod = &deployment["template"]["spec"];
    assert_eq!(pod["containers"][0]["args"], json!(["--port=80", "--open-port=2222"]));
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
fn the_load_balancer_of_a_cloud_follows_a_gate_slowly() {
    let [alb, azure] = ["ingress.k8s.aws/alb", "azure/application-gateway"]
        .map(|controller| Site { ingress_controller: Some(controller.to_owned()), ..fixtures::site() });
    for (site, is_slow) in [(alb, true), (azure, true), (gke(), true), (fixtures::site(), false)] {
        let rendered = moved("ports: [{port: 80}]", &json!([]), site);
        assert!(matches!(&rendered.gate, Some(Ok(plan)) if plan.services[0].follows_slowly == is_slow), "{:?}", rendered.gate);
    }
}

#[test]
fn the_ingress_of_gke_gets_its_class_and_endpoint_groups_from_annotations() {
    let rendered = moved("clusterIP: None, ports: [{port: 80}]", &json!([]), gke());
    assert_eq!(ingress(&rendered)["metadata"]["annotations"]["kubernetes.io/ingress.class"], "gce");
    let forwarder = &rendered.part(Part::Routes).find(|manifest| manifest.id.to_string() == "Service/roadstead-forwarder").unwrap().body;
    assert_eq!(forwarder["metadata"]["annotations"]["cloud.google.com/neg"], r#"{"ingress": true}"#);
}

#[test]
fn in_openshift_a_gate_has_no_fixed_user_and_dns_has_a_second_port() {
    for is_openshift in [false, true] {
        let rendered = moved("ports: [{port: 80}]", &json!([]), Site { is_openshift, ..fixtures::site() });
        let Some(Ok(GatePlan { objects, .. })) = &rendered.gate else { panic!("{:?}", rendered.gate) };
        let context = &objects[2].body["spec"]["template"]["spec"]["securityContext"];
        assert_eq!((context["runAsUser"].is_null(), &context["runAsNonRoot"]), (is_openshift, &json!(true)));
        let dns = &rendered.part(Part::Bounds).find(|manifest| manifest.id.to_string() == "NetworkPolicy/dns").unwrap().body;
        assert_eq!(dns["spec"]["egress"][1]["ports"][0]["port"] == 5353, is_openshift);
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

/// The gate of a tenant without hostnames. Each Service has a name, further fields, and the clients of its port 22.
fn gate_for_ports(services: &[(&str, &str, Value)]) -> Option<GatePlan> {
    let service = |(name, fields, _): &(&str, &str, Value)| {
        format!("{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{{fields}}}}}")
    };
    let manifests: Vec<String> = services.iter().map(service).chain([WEB.to_owned()]).collect();
    let open: Value = services.iter().map(|(name, _, from)| json!({"service": name, "port": 22, "from": from})).collect();
    let class = class_of(json!({"network": {"open": open}}), &manifests.join("\n---\n")).unwrap();
    let mut tenant = fixtures::tenant(&class, &json!({}));
    tenant.hostnames.clear();
    tenant.links.to = Some(Link { peer: PublicKey([1; 32]), relay: "203.0.113.9:7440".to_owned() });
    render(&class, &tenant, &Site { forwarder_image: Some("roadstead:1".to_owned()), ..fixtures::site() }).unwrap().gate.map(Result::unwrap)
}

#[test]
fn the_gate_of_an_open_port_runs_beside_the_pod_and_reaches_only_the_relay() {
    let local = "type: LoadBalancer, externalTrafficPolicy: Local, selector: {app: web}, ports: [{port: 22, targetPort: 2222}]";
    let plan = gate_for_ports(&[("ssh", local, json!({"cidrs": ["192.0.2.0/24"], "namespaces": ["ops"]}))]).unwrap();
    let (port, pod) = (&plan.open_ports[0], &plan.objects[3].body["spec"]["template"]["spec"]);
    assert_eq!((&plan.hostname, plan.services[0].follows_slowly), (&None, false));
    assert_eq!((port.name.as_str(), port.port, &port.clients[..]), ("ssh:22", 2222, &["192.0.2.0/24".to_owned()][..]));
    assert_eq!(pod["containers"][0]["args"], json!([format!("--open-port=2222@{}", origin_of("ssh"))]));
    assert!(pod["affinity"].to_string().contains(r#"{"app":"web"}"#) && pod["volumes"][0]["secret"].is_object(), "{pod}");
    let relay = json!([{"to": [{"ipBlock": {"cidr": "203.0.113.9/32"}}], "ports": [{"protocol": "TCP", "port": 7440}]}]);
    assert_eq!(plan.objects[0].body["spec"]["egress"], relay);
    let for_sessions = &plan.objects[2].body["spec"];
    assert_eq!(for_sessions["selector"], plan.objects[3].body["spec"]["selector"]["matchLabels"]);
    assert_eq!(for_sessions["ports"], json!([{"name": "port-2222", "port": 2222}]));
}

#[test]
fn a_gate_takes_only_public_ports_and_one_set_of_pods_for_each_port() {
    let (web, anywhere) = ("type: NodePort, selector: {app: web}, ports: [{port: 22}]", json!("anywhere"));
    assert_eq!(gate_for_ports(&[("a", web, json!({"namespaces": ["ops"]}))]), None);
    assert_eq!(gate_for_ports(&[("a", "clusterIP: None, selector: {app: web}, ports: [{port: 22}]", anywhere.clone())]), None);
    let direct = "type: LoadBalancer, allocateLoadBalancerNodePorts: false, selector: {app: web}, ports: [{port: 22}]";
    let other_pods = "type: NodePort, selector: {app: other}, ports: [{port: 22}]";
    let plan = gate_for_ports(&[("a", web, anywhere.clone()), ("b", other_pods, anywhere.clone()), ("c", direct, anywhere)]).unwrap();
    let taken: Vec<_> = plan.services.iter().map(|it| (it.id.name.as_str(), it.follows_slowly)).collect();
    assert_eq!(taken, [("a", false), ("c", true)]);
    assert!(plan.open_ports.iter().all(|port| port.clients.contains(&"::/0".to_owned())));
}

fn gate_objects(rendered: Rendered) -> Vec<Value> {
    rendered.gate.unwrap().unwrap().objects.into_iter().map(|object| object.body).collect()
}

#[test]
fn a_gate_may_call_the_pods_of_its_own_entry_on_any_port_and_is_not_evicted() {
    let objects = gate_objects(moved("ports: [{port: 80}]", &json!([]), fixtures::site()));
    let (policy, pod) = (&objects[0]["spec"], &objects[2]["spec"]["template"]);
    assert!(policy["egress"].as_array().unwrap().contains(&json!({"to": policy["ingress"][0]["from"]})), "{policy:#}");
    assert_eq!(pod["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"], "true");
}

#[test]
fn a_gate_admits_the_clients_of_a_port_that_is_open_by_other_labels_of_its_pods() {
    let service = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, \
                   ports: [{name: a, port: 80}, {name: b, port: 9100}]}}";
    let open = json!([{"pods": {"tier": "front"}, "port": 9100, "from": {"namespaces": ["monitoring"]}}]);
    let manifests = format!("{service}\n---\n{}", WEB.replace("{labels: {app: web}}", "{labels: {app: web, tier: front}}"));
    let class = class_of(json!({"network": {"expose": {"service": "web", "port": 80}, "open": open}}), &manifests).unwrap();
    let site = Site { forwarder_image: Some("roadstead:1".to_owned()), ..fixtures::site() };
    let rules = gate_objects(render(&class, &fixtures::tenant(&class, &json!({})), &site).unwrap())[0]["spec"]["ingress"].to_string();
    assert!(rules.contains("monitoring") && rules.contains("9100"), "{rules}");
}
