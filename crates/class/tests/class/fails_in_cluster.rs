//! Tests of manifests that can be rendered, but would fail in a cluster, and of manifests that other tools have written.

use roadstead_class::{check, is_unreachable, notes, render, warnings};
use serde_json::{Value, json};

use crate::fixtures::{class_of, site, tenant, workload};
use crate::refusals::{problems, refused, roomy, with};

const SETTINGS: &str = "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {theme: plain, readOnly: yes}}\n";
const DATABASE: &str = "---\n{apiVersion: db.example.com/v1, kind: Database, metadata: {name: books}, spec: {backup: 'on', args: [1]}}\n";

fn spec() -> Value {
    let mut spec = with("secrets", json!([{"name": "db", "generate": {"password": 32}}, {"name": "smtp", "copy": "smtp"}]));
    spec["podSecurity"] = json!("baseline");
    spec["values"] = json!({"properties": {"port": {"type": "integer", "default": 30080}}});
    spec
}

fn pod_with(field: &str) -> String {
    workload("Deployment", "").replace("      containers:", &format!("      {field}\n      containers:")) + SETTINGS
}

fn container_with(field: &str) -> String {
    format!("{}        {field}\n{SETTINGS}", workload("Deployment", ""))
}

fn service(spec: &str) -> String {
    format!("{{apiVersion: v1, kind: Service, metadata: {{name: web}}, spec: {spec}}}")
}

#[track_caller]
fn accepted(manifests: &str) {
    assert_eq!(problems(spec(), manifests), Vec::<String>::new());
}

/// Checks that a new version is refused for one reason, and that a stored version can still be rendered.
#[track_caller]
fn refused_if_new(manifests: &str, reason: &str) {
    let class = class_of(spec(), manifests).unwrap();
    render(&class, &tenant(&class, &json!({})), &site()).unwrap();
    let found = check(&class);
    assert!(matches!(&found[..], [only] if only.problem.contains(reason)), "{found:?}");
}

fn rendered(manifests: &str) -> Vec<Value> {
    let class = class_of(spec(), manifests).unwrap();
    render(&class, &tenant(&class, &json!({})), &site()).unwrap().manifests().map(|manifest| manifest.body.clone()).collect()
}

#[test]
fn baseline_refuses_hosts_in_probes_and_unconfined_profiles() {
    refused_if_new(&container_with("livenessProbe: {httpGet: {host: db.example, port: 80}}"), "livenessProbe.httpGet.host is not allowed");
    refused_if_new(&container_with("lifecycle: {preStop: {tcpSocket: {host: db.example, port: 80}}}"), "lifecycle.preStop.tcpSocket.host");
    accepted(&container_with("livenessProbe: {httpGet: {host: '', port: 80}}"));
    refused_if_new(&pod_with("").replace("RuntimeDefault", "Unconfined"), "seccompProfile.type Unconfined is not allowed");
}

#[test]
fn restricted_allows_image_volumes() {
    assert_eq!(problems(roomy(), &pod_with("volumes: [{name: model, image: {reference: model}}]")), Vec::<String>::new());
}

#[test]
fn defaults_for_containers_must_fit_into_the_resources_of_their_pod() {
    let limited = pod_with("resources: {limits: {memory: 256Mi}}");
    refused_if_new(&limited, "container web gets the default memory limit of 2Gi, which exceeds the pod's limit of 256Mi");
    accepted(&limited.replace("128Mi}", "128Mi}, limits: {memory: 256Mi}"));
    let small = pod_with("resources: {requests: {memory: 16Mi}}").replace(", memory: 128Mi", "");
    refused_if_new(&small, "the containers request more memory than the pod, with the default of 32Mi");
    accepted(&small.replace("16Mi", "32Mi"));
}

#[test]
fn ports_and_addresses_that_a_cluster_has_once_must_differ_between_tenants() {
    let node_port = |port: &str| {
        let mut spec = spec();
        spec["network"] = json!({"open": [{"service": "web", "port": 80, "from": "anywhere"}]});
        problems(spec, &service(&format!("{{type: NodePort, selector: {{app: web}}, ports: [{{port: 80, nodePort: {port}}}]}}"))).concat()
    };
    assert!(node_port("30222").contains("spec.ports[0].nodePort is fixed"));
    assert_eq!([node_port("'{{ values.port }}'"), node_port("null")], ["", ""]);
    refused_if_new(&service("{type: LoadBalancer, healthCheckNodePort: 30222}"), "spec.healthCheckNodePort is fixed");
    refused_if_new(&service("{clusterIP: 10.0.0.7}"), "spec.clusterIP is fixed");
}

#[test]
fn an_empty_target_port_is_refused() {
    for empty in ["null", "''", "0"] {
        refused_if_new(&service(&format!("{{ports: [{{port: 80, targetPort: {empty}}}]}}")), "spec.ports[0].targetPort is empty");
    }
}

#[test]
fn keys_that_do_not_exist_are_refused() {
    let env = |source: &str| container_with(&format!("env: [{{name: A, valueFrom: {{{source}}}}}]"));
    refused_if_new(&env("secretKeyRef: {name: db, key: user}"), "uses key user, which Secret/db does not have");
    refused_if_new(&env("configMapKeyRef: {name: settings, key: colour}"), "uses key colour, which ConfigMap/settings does not have");
    refused_if_new(&pod_with("volumes: [{name: a, secret: {secretName: db, items: [{key: user, path: a}]}}]"), "uses key user");
    accepted(&env("secretKeyRef: {name: db, key: password}"));
    accepted(&env("secretKeyRef: {name: db, key: user, optional: true}"));
    accepted(&env("secretKeyRef: {name: smtp, key: user}"));
    accepted(&env("configMapKeyRef: {name: kube-root-ca.crt, key: ca.crt}"));
}

#[test]
fn objects_that_do_not_exist_are_refused_unless_an_operator_may_create_them() {
    for (manifests, reason) in [
        (container_with("envFrom: [{configMapRef: {name: setings}}]"), "did you mean settings?"),
        (pod_with("volumes: [{name: a, projected: {sources: [{configMap: {name: other}}]}}]"), "uses ConfigMap/other"),
        (pod_with("volumes: [{name: a, secret: {secretName: tls}}]"), "uses Secret/tls, which does not exist in spec.secrets"),
        (pod_with("serviceAccountName: web"), "uses ServiceAccount/web, which does not exist in the manifests"),
    ] {
        refused_if_new(&manifests, reason);
        let class = class_of(spec(), &(manifests + DATABASE)).unwrap();
        assert_eq!(check(&class), []);
        assert!(warnings(&class)[0].problem.contains(reason));
    }
}

#[test]
fn a_probe_needs_its_port_in_its_own_container() {
    let probe = |port: &str| {
        container_with(&format!("ports: [{{name: http, containerPort: 80}}]\n        readinessProbe: {{httpGet: {{port: {port}}}}}"))
    };
    refused_if_new(&probe("web"), "has no port with the name \"web\" for its readinessProbe");
    refused_if_new(&probe("'80'"), "write a number without quotes");
    accepted(&probe("http"));
    accepted(&probe("8080"));
}

#[test]
fn settings_without_an_effect_get_only_a_warning() {
    let warns = |manifests: &str, text: &str| {
        accepted(manifests);
        warnings(&class_of(spec(), manifests).unwrap()).iter().any(|warning| warning.problem.contains(text))
    };
    assert!(warns(&container_with("livenessProbe: {tcpSocket: {port: web}}"), "for its livenessProbe"));
    assert!(warns(&pod_with("serviceAccount: default"), "write serviceAccountName"));
    assert!(!warns(&pod_with("serviceAccount: default\n      serviceAccountName: default"), "write serviceAccountName"));
}

#[test]
fn a_request_above_its_limit_is_refused() {
    let limited = |limits: &str| pod_with("").replace("128Mi}", &format!("128Mi}}, limits: {limits}"));
    refused_if_new(&limited("{memory: 128M}"), "requests more memory than its limit");
    refused_if_new(&limited("{cpu: 0.05}"), "requests more cpu than its limit");
    accepted(&limited("{cpu: 0.1, memory: 128Mi}"));
}

#[test]
fn an_autoscaler_without_its_workload_gives_a_warning() {
    let scaler = "{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: web}, \
                  spec: {maxReplicas: 2, scaleTargetRef: {kind: Deployment, name: web}}}\n---\n";
    let found = |kind: &str| warnings(&class_of(spec(), &format!("{scaler}{}", workload(kind, ""))).unwrap());
    assert!(found("StatefulSet")[0].problem.contains("scales Deployment/web, which does not exist"));
    assert_eq!(found("Deployment"), []);
}

#[test]
fn a_certificate_must_write_the_secret_that_names_it() {
    let certificate = "{apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: api}, spec: {secretName: api-tls}}";
    let found = |name: &str| problems(with("secrets", json!([{"name": name, "createdBy": "Certificate/api"}])), certificate).concat();
    assert!(found("api").contains("Certificate/api creates the secret api-tls instead"));
    assert_eq!(found("api-tls"), "");
}

#[test]
fn a_service_that_leads_to_no_pod_gives_a_warning() {
    let found = |selector: &str, target: &str| {
        let service = service(&format!("{{selector: {selector}, ports: [{{port: 80, targetPort: {target}}}]}}"));
        let class = class_of(spec(), &format!("{}---\n{service}", container_with("ports: [{name: http, containerPort: 80}]"))).unwrap();
        warnings(&class).into_iter().filter(|warning| warning.field == "spec.manifests").map(|warning| warning.problem).collect::<String>()
    };
    assert!(found("{app: wep}", "http").starts_with("Service/web: its selector matches no pod"));
    assert!(found("{app: web}", "web").starts_with("Service/web: its pods have no port with the name web"));
    let one_replica = "{app: web, statefulset.kubernetes.io/pod-name: web-0}";
    assert_eq!([found("{app: web}", "http"), found("{app: web}", "80"), found(one_replica, "http")], ["", "", ""]);
    assert!(found("{app: web}", "8080").starts_with("Service/web: it leads to port 8080, which its pods do not declare"));
}

#[test]
fn an_exposed_service_that_leads_to_no_pod_is_refused() {
    let manifests = format!("{}---\n{}", workload("Deployment", ""), service("{selector: {app: wep}, ports: [{port: 80}]}"));
    let exposed = with("network", json!({"expose": {"service": "web", "port": 80}}));
    assert!(problems(exposed, &manifests).concat().contains("Service/web: its selector matches no pod"));
}

#[test]
fn a_job_that_deletes_itself_is_refused() {
    let job = workload("Job", "ttlSecondsAfterFinished: 0") + "      restartPolicy: Never\n";
    refused_if_new(&job, "spec.ttlSecondsAfterFinished deletes the finished Job");
}

#[test]
fn a_file_without_objects_is_refused() {
    for content in ["\n", "# Source: web.yaml\n", "---\n---\n"] {
        refused_if_new(content, "shop.yaml: contains no object");
    }
}

#[test]
fn numbers_are_refused_where_kubernetes_expects_text() {
    refused_if_new(&container_with("command: [sleep, 5]"), "containers[0].command[1] is 5, must be a string");
    refused_if_new(&container_with("args: ['{{ values.port }}']"), "args[0] is 30080, must be a string");
    refused_if_new(&SETTINGS.replace("settings", "a, labels: {version: 1.5}"), "metadata.labels.version is 1.5");
    refused_if_new(&DATABASE.replace("books", "a, annotations: {scrape: true}"), "metadata.annotations.scrape is true");
    refused_if_new(&service("{selector: {shard: 1}}"), "spec.selector.shard is 1");
    refused_if_new(&pod_with("tolerations: [{key: spot, value: true}]"), "tolerations[0].value is true");
    refused_if_new(&pod_with("dnsConfig: {options: [{name: ndots, value: 2}]}"), "options[0].value is 2");
}

#[test]
fn yes_and_no_are_refused_where_kubernetes_may_expect_a_boolean() {
    for word in ["yes", "no", "on", "Off", "'true'"] {
        refused_if_new(&container_with(&format!("tty: {word}")), "must be a boolean: write true or false");
    }
    refused_if_new(
        &DATABASE.replace("'on'", "on"),
        "Database/books: kubectl reads on at spec.backup as a boolean, Roadstead as text: write true",
    );
    accepted(&container_with("args: [--appendonly, yes]"));
}

#[test]
fn fields_without_meaning_are_dropped_with_a_note() {
    let written = SETTINGS.replace("settings}", "settings, namespace: kube-system, creationTimestamp: null}, status: {}");
    accepted(&written);
    assert_eq!(rendered(&written), rendered(SETTINGS));
    assert!(
        notes(&class_of(spec(), &written).unwrap())[0].problem.contains("dropped metadata.namespace, metadata.creationTimestamp, status")
    );
    assert!(class_of(spec(), &written.replace("status: {}", "status: {replicas: 2}")).is_err());
}

#[test]
fn a_helm_template_is_refused_with_the_way_out() {
    let message = "spec.manifests: shop.yaml: is a Helm template: give the output of `helm template` to `roadstead class import`";
    refused(roomy(), &workload("Deployment", "replicas: {{ .Values.replicas }}"), message);
    refused(roomy(), &workload("Deployment", "replicas: '{{.Values.replicas}}'"), message);
    refused(roomy(), &format!("{{{{- if .Values.enabled }}}}\n{}{{{{- end }}}}\n", workload("Deployment", "")), message);
}

#[test]
fn a_verbatim_object_keeps_its_braces() {
    let verbatim = SETTINGS.replace("settings", "settings, annotations: {roadstead.dev/verbatim: 'true'}");
    assert_eq!(rendered(&verbatim), rendered(SETTINGS));
    let text = "{{cluster}} {{ $labels.pod }} {% if %}";
    assert!(rendered(&verbatim.replace("plain", &format!("'{text}'"))).iter().any(|object| object["data"]["theme"] == text));
    assert!(class_of(spec(), &verbatim.replace("'true'", "data")).is_err());
}

#[test]
fn hostnames_need_an_exposed_or_public_service() {
    let exposed = with("network", json!({"expose": {"service": "web", "port": 80}}));
    assert!(is_unreachable(&class_of(roomy(), &service("{}")).unwrap()));
    assert!(!is_unreachable(&class_of(exposed, &service("{}")).unwrap()));
    assert!(is_unreachable(&class_of(roomy(), &service("{type: LoadBalancer}")).unwrap()));
    let open = with("network", json!({"open": [{"service": "web", "port": 80, "from": "anywhere"}]}));
    assert!(!is_unreachable(&class_of(open, &service("{type: LoadBalancer}")).unwrap()));
}

#[test]
fn a_placeholder_of_a_dashboard_gives_a_warning() {
    let found = |text| warnings(&class_of(spec(), &SETTINGS.replace("plain", text)).unwrap());
    assert!(found("'{{cluster}}'")[0].problem.contains("Roadstead replaces {{cluster}}: to keep it, add the annotation"));
    assert_eq!(found("'{{ cluster }}'"), []);
}
