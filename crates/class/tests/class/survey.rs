//! Tests that a survey groups like namespaces, that each tenant renders to what runs, and what stands in the way.

use proptest::prelude::*;
use roadstead_class::survey::{Found, Options, Survey, Topic, changed_field, mismatches, survey};
use roadstead_class::{Rendered, Site, TrafficEntry, render};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

const CONTAINER: &str = "/spec/template/spec/containers/0";

fn site() -> Site {
    let entry = TrafficEntry::Ingress { class: "edge".to_owned(), from_namespace: "edge".to_owned() };
    Site { entry, forwarder_image: Some("roadstead:1".to_owned()), ..Site::default() }
}

/// The first object is the StatefulSet.
fn shop(name: &str, title: &str) -> Found {
    let object = |version: &str, kind: &str, name: &str, field: &str, content: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, field: content});
    let (web, labels, host) = (format!("{name}-web"), json!({"release": name}), format!("{name}.example"));
    let container =
        json!({"name": "web", "image": "shop:1", "env": [{"name": "TITLE", "value": title}], "envFrom": [{"secretRef": {"name": web}}]});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    let set = json!({"selector": {"matchLabels": labels}, "template": template, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]});
    let paths = json!([{"path": "/", "pathType": "Prefix", "backend": {"service": {"name": web, "port": {"number": 80}}}}]);
    let objects = vec![
        object("apps/v1", "StatefulSet", &web, "spec", set),
        object("v1", "Service", &web, "spec", json!({"selector": labels, "ports": [{"port": 80}]})),
        object("v1", "ConfigMap", &web, "data", json!({"file": format!("url = http://{host}/\ndb = db.{name}.svc\nmotto = {title}\n")})),
        object("v1", "ConfigMap", "menu", "data", json!({"page": "{{ other }}"})),
        object("v1", "PersistentVolumeClaim", &format!("data-{web}-0"), "spec", json!({"resources": {"requests": {"storage": "1Gi"}}})),
        object(
            "networking.k8s.io/v1",
            "Ingress",
            name,
            "spec",
            json!({"ingressClassName": "edge", "rules": [{"host": host, "http": {"paths": paths}}]}),
        ),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": web}, "type": "Opaque", "data": {"password": "aHVudGVyMmh1bnRlcjI="}}),
    ];
    Found { namespace: json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}), objects }
}

fn changed(mut found: Found, pointer: &str, field: &str, value: Value) -> Found {
    found.objects[0].pointer_mut(pointer).expect("a field")[field] = value;
    found
}

fn surveyed(all: &[Found]) -> Survey {
    survey(all, &Options { site: &site(), taken: &[], allows_credentials: false })
}

fn rendered(survey: &Survey, name: &str) -> Rendered {
    let intent = &survey.tenants.iter().find(|it| it.name == name).unwrap_or_else(|| panic!("{:?}", survey.remarks)).intent;
    let class = survey.classes.iter().find(|it| it.name == intent.class.as_str() && it.version == intent.version).expect("its class");
    render(&class.class, intent, &site()).expect("it renders")
}

fn assert_renders_as_found(survey: &Survey, found: &Found) {
    let rendered = rendered(survey, found.name());
    assert_eq!(mismatches(found, &rendered), [""; 0]);
    for manifest in rendered.part(Part::Workloads).chain(rendered.part(Part::Routes)) {
        let (live, mut body) = (found.get(&manifest.id).expect("it exists"), manifest.body.clone());
        if manifest.id.kind == "StatefulSet" {
            body["spec"]["volumeClaimTemplates"] = live["spec"]["volumeClaimTemplates"].clone();
        }
        assert_eq!(changed_field(live, &body), None, "{body}");
    }
}

#[test]
fn like_namespaces_share_a_class_and_other_images_make_another_version() {
    let all = [shop("acme", "Shop"), shop("bolt-2", "Shop"), changed(shop("zeta", "Tea"), CONTAINER, "image", json!("shop:2"))];
    let survey = surveyed(&all);
    let tenants: Vec<String> = survey.tenants.iter().map(|it| format!("{} {}", it.intent.class_version(), it.intent.values)).collect();
    assert_eq!(tenants, ["app@1.0.0 {}", "app@1.0.0 {}", r#"app@1.0.1 {"motto":"Tea","title":"Tea"}"#], "{:?}", survey.remarks);
    all.iter().for_each(|found| assert_renders_as_found(&survey, found));
}

#[test]
fn a_tenant_that_is_not_confined_warns_of_its_deny_egress() {
    let survey = surveyed(&[shop("acme", "Shop")]);
    let warns = |deny_egress| {
        let intent = roadstead_core::model::intent::TenantIntent { deny_egress, ..survey.tenants[0].intent.clone() };
        render(&survey.classes[0].class, &intent, &site()).unwrap().warnings.iter().any(|it| it.contains("denyEgress"))
    };
    assert_eq!([false, true].map(warns), [false, true]);
}

#[test]
fn a_much_larger_namespace_does_not_raise_the_requests_of_the_others() {
    let large = changed(shop("zeta", "Shop"), "/spec", "replicas", json!(1));
    let with = |found, memory| changed(found, CONTAINER, "resources", json!({"requests": {"memory": memory}}));
    let survey = surveyed(&[with(changed(shop("acme", "Shop"), "/spec", "replicas", json!(1)), "1Gi"), with(large, "8Gi")]);
    assert_eq!(survey.classes.iter().map(|it| it.class.requests.total.memory.0 >> 30).collect::<Vec<_>>(), [1, 8]);
}

#[test]
fn other_controllers_and_plain_credentials_stand_in_the_way() {
    let with = |pointer, field, value| changed(shop("acme", "Shop"), pointer, field, value);
    for (found, expected) in [
        (with("/metadata", "annotations", json!({"argocd.argoproj.io/tracking-id": "a"})), "Argo CD may still"),
        (with("/metadata", "labels", json!({"helm.toolkit.fluxcd.io/name": "a"})), "Flux may still"),
        (with("/metadata", "managedFields", json!([{"manager": "shopd", "fieldsV1": {"f:spec": {}}}])), "shopd may still"),
        (with("/metadata", "ownerReferences", json!([{"kind": "Shop", "name": "a"}])), "would be deleted with Shop/a"),
        (with(CONTAINER, "env", json!([{"name": "DB_PASSWORD", "value": "hunter2"}])), "seems to contain a credential"),
        (shop("acme", "array('dbpassword' => 'hunter2');"), "seems to contain a credential"),
        (with(CONTAINER, "env", json!([{"name": "TZ"}, {"name": "TZ"}])), "sets the variable TZ twice"),
        (shop("acme", "hunter2hunter2"), "seems to contain a credential"),
    ] {
        let survey = surveyed(&[found]);
        assert!(survey.remarks.keys().any(|it| it.topic == Topic::Obstacle && it.text.contains(expected)), "{:?}", survey.remarks);
        assert!(survey.tenants.is_empty() && !format!("{survey:?}").contains("hunter2"));
    }
}

#[test]
fn what_a_namespace_has_gained_since_the_survey_is_a_mismatch() {
    let rendered = rendered(&surveyed(&[shop("acme", "Shop")]), "acme");
    let mut found = changed(shop("acme", "Shop"), CONTAINER, "args", json!(["-v"]));
    found.objects.push(json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "more"}}));
    found.objects.push(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "late"}}));
    let all = mismatches(&found, &rendered).join("\n");
    assert!(all.contains("ConfigMap/late is not in the class"), "{all}");
    assert!(all.contains("containers[0].args, which the class lacks") && all.contains("more is no volume"), "{all}");
}

#[test]
fn an_adoption_isolates_no_pod_and_opens_isolated_pods_for_the_gate() {
    let bounds = |found: &Found| {
        rendered(&surveyed(std::slice::from_ref(found)), "acme").part(Part::Bounds).map(|it| it.id.to_string()).collect::<Vec<_>>()
    };
    let mut found = shop("acme", "Shop");
    assert_eq!(bounds(&found), ["ServiceAccount/tenant"]);
    found.objects.push(
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "own"}, "spec": {"podSelector": {}}}),
    );
    assert_eq!(bounds(&found), ["NetworkPolicy/own", "NetworkPolicy/roadstead-entry", "ServiceAccount/tenant"]);
}

#[test]
fn the_own_policies_of_an_adopted_tenant_apply_to_its_gate_too() {
    let (web, ports) = (json!({"matchLabels": {"release": "acme"}}), json!([{"name": "http", "containerPort": 80}]));
    let mut found = changed(shop("acme", "Shop"), CONTAINER, "ports", ports);
    let from_office = json!({"from": [{"ipBlock": {"cidr": "192.0.2.0/24"}}], "ports": [{"protocol": "TCP", "port": "http"}]});
    let spec = json!({"podSelector": {}, "policyTypes": ["Ingress", "Egress"], "ingress": [from_office], "egress": [{"to": [{"podSelector": web}]}]});
    found.objects.push(json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "own"}, "spec": spec}));
    let rendered = rendered(&surveyed(&[found]), "acme");
    let way = &rendered.part(Part::Bounds).find(|it| it.id.name == "roadstead-to-gate-own").unwrap().body["spec"];
    assert_eq!(way["egress"], json!([{"to": [{"podSelector": {"matchLabels": {roadstead_class::GATE_LABEL: "true"}}}]}]));
    let rules = rendered.gate.unwrap().unwrap().objects[0].body["spec"]["ingress"].clone();
    let office = rules.as_array().unwrap().iter().find(|rule| rule["from"] == from_office["from"]).unwrap();
    assert_eq!(office["ports"][0]["port"], 80, "the gate's pod has no port with that name");
}

#[test]
fn a_dns_target_follows_the_tenant_only_in_routes_of_the_entry() {
    const TARGET: &str = "external-dns.alpha.kubernetes.io/target";
    let at = |address: &str| Site { entry_addresses: vec![address.to_owned()], ..site() };
    let after_move = |controller: &str, annotations: Value| {
        let mut found = shop("acme", "Shop");
        (found.objects[5]["spec"]["ingressClassName"], found.objects[5]["metadata"]["annotations"]) = (json!(controller), annotations);
        let survey = survey(&[found], &Options { site: &at("192.0.2.1"), taken: &[], allows_credentials: false });
        let rendered = render(&survey.classes[0].class, &survey.tenants[0].intent, &at("192.0.2.2")).expect("it renders");
        rendered.part(Part::Routes).map(|route| route.body["metadata"]["annotations"][TARGET].clone()).collect::<Vec<_>>()
    };
    assert_eq!(after_move("edge", json!({TARGET: "192.0.2.1"})), ["192.0.2.2"]);
    assert_eq!(after_move("edge", json!({TARGET: "cdn.example"})), ["cdn.example"]);
    assert_eq!(after_move("internal", json!({})), [Value::Null]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_text_renders_as_it_was_found(titles in prop::array::uniform2(r"(acme|bolt|\.example|\.svc|[{}%#$(ü =\n1-]){0,8}")) {
        let all = [shop("acme", &titles[0]), shop("bolt", &titles[1])];
        let survey = surveyed(&all);
        all.iter().for_each(|found| assert_renders_as_found(&survey, found));
    }
}

#[test]
fn a_survey_names_data_on_no_volume_and_claims_that_a_move_enlarges() {
    let found = changed(shop("acme", "a"), CONTAINER, "volumeMounts", json!([{"name": "files", "mountPath": "/uploads"}]));
    let mut found = changed(found, "/spec/template/spec", "volumes", json!([{"name": "files", "emptyDir": {}}]));
    found.objects[4]["status"] = json!({"capacity": {"storage": "200Gi"}});
    let remarks = format!("{:?}", surveyed(&[found]));
    assert!(remarks.contains("loses the files in /uploads") && remarks.contains("has a volume of 200Gi"), "{remarks}");
}

#[test]
fn a_database_with_a_claim_for_each_replica_loses_nothing() {
    let remarks = format!("{:?}", surveyed(&[changed(shop("acme", "a"), CONTAINER, "image", json!("postgres:17"))]));
    assert!(remarks.contains("postgres:17") && !remarks.contains("loses"), "{remarks}");
}
