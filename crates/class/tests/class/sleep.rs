//! Settings for sleep, the ports of the shared gate, and the checks of classes with spares.

use roadstead_class::{Carries, Class, Rendered, Site, check, render};
use roadstead_core::model::spare::{Per, Spare, Spares};
use roadstead_core::model::{Millis, Name};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use crate::fixtures::{self, class_of};

const SERVICE: &str = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [PORTS]}}";
const WEB: &str = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}}, template: \
                   {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web, FIELDS}]}}}}";
const JOB: &str = "{apiVersion: batch/v1, kind: Job, metadata: {name: greet}, spec: {template: {spec: {restartPolicy: Never, \
                   containers: [{name: greet, image: web, args: ['{{ tenant.name }}']}]}}}}";
const MAP: &str = "{apiVersion: v1, kind: ConfigMap, metadata: {name: site, annotations: {roadstead.dev/on-change: ignore}}, \
                   data: {hosts: \"{{ hostnames | join(',') }} \"}}";

fn with_ports(ports: &str, open: &Value) -> Rendered {
    let settings = json!({"network": {"expose": {"service": "web", "port": 80}, "open": open}, "sleep": {"after": "15m"}});
    let class = class_of(settings, &format!("{}\n---\n{}", SERVICE.replace("PORTS", ports), WEB.replace("FIELDS", ""))).unwrap();
    render(&class, &fixtures::tenant(&class, &json!({})), &Site { forwarder_image: Some("roadstead:1".to_owned()), ..fixtures::site() })
        .unwrap()
}

fn with_spares(personalise: impl serde::Serialize, manifests: &[&str]) -> Class {
    let mut version =
        fixtures::version("shop", &json!({"personalise": personalise}), vec![("all.yaml".to_owned(), manifests.join("\n---\n"))]);
    version.spares = Some(Spares { count: 1, per: Per::Pool });
    Class::parse(&version).unwrap()
}

fn refusals(class: &Class) -> String {
    let own = check(class).into_iter().filter(|it| it.field == "spec.spares" || it.field.starts_with("spec.personalise"));
    own.map(|finding| finding.problem + "\n").collect()
}

#[test]
fn malformed_settings_for_sleep_are_refused_with_their_field() {
    for (sleep, field) in [
        (json!("15m"), "spec.sleep"),
        (json!({"after": 15}), "spec.sleep.after"),
        (json!({"page": true}), "spec.sleep.after"),
        (json!({"after": "1m", "ignore": ["/healthz"]}), "spec.sleep.ignore[0]"),
        (json!({"after": "1m", "ignore": [{"path": "/*"}]}), "spec.sleep.ignore[0]"),
        (json!({"after": "1m", "ignore": [{"path": "/a?b"}]}), "spec.sleep.ignore[0].path"),
        (json!({"after": "1m", "ignore": [{"userAgent": "*bot"}]}), "spec.sleep.ignore[0].userAgent"),
        (json!({"after": "1m", "ignore": [{"path": "/a", "status": 302}]}), "spec.sleep.ignore[0].status"),
    ] {
        let findings = class_of(json!({"sleep": sleep}), "").map(drop).unwrap_err();
        assert_eq!(Vec::from_iter(findings.iter().map(|it| it.field.as_str())), [field], "{sleep}");
    }
}

#[test]
fn the_idle_time_of_a_tenant_replaces_that_of_its_class_and_changes_no_object() {
    let class = class_of(json!({"sleep": {"after": "15m"}}), &WEB.replace("FIELDS", "")).unwrap();
    let [of_class, own, never] = [None, Some(Millis(5000)), Some(Millis(0))].map(|after| {
        let mut tenant = fixtures::tenant(&class, &json!({}));
        tenant.sleep.after = after;
        render(&class, &tenant, &fixtures::site()).unwrap()
    });
    assert_eq!([&own.digest, &never.digest], [&of_class.digest; 2]);
    assert_eq!([of_class, own, never].map(|it| it.sleep.map(|sleep| sleep.after.0)), [Some(900_000), Some(5000), None]);
}

#[test]
fn each_port_of_the_shared_gate_admits_only_its_own_clients() {
    let open = json!([{"service": "web", "port": 25, "from": {"cidrs": ["198.51.100.0/24"]}}]);
    let rendered = with_ports("{name: web, port: 80}, {name: mail, port: 25}, {name: metrics, port: 9100}", &open);
    let ports = rendered.gate.unwrap().unwrap().shared.unwrap();
    assert_eq!(Vec::from_iter(ports.iter().map(|port| port.carries)), [Carries::Requests, Carries::Connections, Carries::Other]);
    let own = json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": rendered.namespace.id.name}}});
    assert_eq!(ports[1].clients, json!([{"ipBlock": {"cidr": "198.51.100.0/24"}}, own]));
    assert_eq!(ports[2].clients, json!([own]));
}

#[test]
fn a_tenant_with_clients_that_no_gate_sees_cannot_sleep() {
    let service =
        "{apiVersion: v1, kind: Service, metadata: {name: dns}, spec: {selector: {app: web}, ports: [{port: 53, protocol: UDP}]}}";
    let open = json!([{"service": "dns", "port": 53, "protocol": "UDP", "from": "anywhere"}]);
    let ports = format!("{{port: 80}}]}}}}\n---\n{}", service.trim_end_matches("]}}"));
    assert_eq!(
        with_ports(&ports, &open).gate.unwrap().unwrap().shared.unwrap_err(),
        "no gate can hold the connections to its open port 53"
    );
}

#[test]
fn spares_are_refused_unless_each_pod_that_knows_its_tenant_is_personalised() {
    let named = WEB.replace("FIELDS", "args: ['{{ tenant.uid }}', '--for={{ tenant.owner }}']");
    assert!(refusals(&with_spares([""; 0], &[&named])).starts_with("the owner would reach Deployment/web: add it to `personalise`"));
    assert!(refusals(&with_spares(["Deployment/web"], &[&named, JOB])).starts_with("the name would reach Job/greet"));
    assert_eq!(refusals(&with_spares(["Deployment/web", "Job/greet"], &[&named, JOB])), "");
    assert_eq!(refusals(&with_spares(["Job/other"], &[&WEB.replace("FIELDS", "")])), "Job/other does not exist in the manifests\n");
}

#[test]
fn spares_are_refused_if_a_pod_would_keep_the_settings_of_the_spare() {
    let reader = WEB.replace("FIELDS", "envFrom: [{configMapRef: {name: site}}]");
    assert!(refusals(&with_spares(["Deployment/web"], &[MAP, &reader])).contains("would not notice that the hostnames"));
    assert_eq!(refusals(&with_spares(["Deployment/web"], &[&MAP.replace("ignore", "restart"), &reader])), "");
}

#[test]
fn taking_a_spare_adds_its_job_and_changes_no_other_workload() {
    let class = with_spares(["Job/greet"], &[&WEB.replace("FIELDS", ""), JOB]);
    let [spare, taken] = [("spare-1", false), ("acme", true)].map(|(name, is_taken)| {
        let mut tenant = fixtures::tenant(&class, &json!({}));
        (tenant.name, tenant.spare) = (Name::new(name).unwrap(), Some(Spare { first_name: Name::new("spare-1").unwrap(), is_taken }));
        render(&class, &tenant, &fixtures::site()).unwrap()
    });
    let added: Vec<String> =
        taken.part(Part::Workloads).filter(|it| spare.part(Part::Workloads).all(|old| old != *it)).map(|it| it.id.to_string()).collect();
    assert_eq!((added, &taken.namespace.id), (vec!["Job/greet".to_owned()], &spare.namespace.id));
    assert_eq!((spare.ready_conditions.len(), taken.ready_conditions.len()), (0, 1));
}

#[test]
fn a_command_gets_the_values_of_a_customer_and_never_runs_for_a_spare() {
    let with_command = |target: &str| {
        let command = json!({"exec": {"in": target, "run": ["rename", "{{ tenant.name }}", "{{ hostnames | length }}"]}});
        with_spares([command], &[&WEB.replace("FIELDS", "")])
    };
    assert_eq!(refusals(&with_command("Deployment/other")), "Deployment/other does not exist in the manifests\n");
    let class = with_command("Deployment/web");
    let mut tenant = fixtures::tenant(&class, &json!({}));
    (tenant.name, tenant.hostnames) = (Name::new("acme").unwrap(), Vec::new());
    let command = render(&class, &tenant, &fixtures::site()).unwrap().personal_commands.remove(0);
    assert_eq!(
        (refusals(&class), command.run.join(" "), command.key()),
        (String::new(), "rename acme 0".into(), "e1643f84f1cc4314".into())
    );
    tenant.spare = Some(Spare { first_name: tenant.name.clone(), is_taken: false });
    assert_eq!(render(&class, &tenant, &fixtures::site()).unwrap().personal_commands, []);
}

#[test]
fn a_monitor_of_a_service_that_leads_to_the_shared_gate_is_a_warning() {
    let service = SERVICE.replace("PORTS", "{port: 80}").replace("{name: web}", "{name: web, labels: {app: web}}");
    let monitor =
        "{apiVersion: monitoring.coreos.com/v1, kind: ServiceMonitor, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}}}}";
    let is_warned = [json!({"after": "15m"}), Value::Null].map(|sleep| {
        let settings = json!({"network": {"expose": {"service": "web", "port": 80}}, "sleep": sleep});
        let class = class_of(settings, &[&service, &WEB.replace("FIELDS", ""), monitor].join("\n---\n")).unwrap();
        roadstead_class::warnings(&class).iter().any(|it| it.problem.contains("PodMonitor"))
    });
    assert_eq!(is_warned, [true, false]);
}
