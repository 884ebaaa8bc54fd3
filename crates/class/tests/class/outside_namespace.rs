//! Tests that classes are refused if they have effects outside of the tenant's namespace, or contain objects that Roadstead creates itself.

use roadstead_class::{check, render, warnings};
use serde_json::json;

use crate::fixtures::{self, class_of, workload};
use crate::refusals::{problems, refused, roomy, with};

#[test]
fn custom_resources_with_effects_outside_the_namespace_are_refused() {
    let found: Vec<String> = [
        ("projectcalico.org/v3", "NetworkPolicy"),
        ("crd.projectcalico.org/v1", "NetworkSet"),
        ("cilium.io/v2", "CiliumNetworkPolicy"),
        ("policies.example.com/v1", "NetworkPolicy"),
        ("policies.example.com/v1", "FQDNNetworkPolicy"),
        ("traefik.io/v1alpha1", "IngressRoute"),
        ("networking.istio.io/v1", "VirtualService"),
        ("networking.istio.io/v1", "Gateway"),
        ("route.openshift.io/v1", "Route"),
        ("routes.example.com/v1", "Ingress"),
        ("helm.cattle.io/v1", "HelmChart"),
        ("kustomize.toolkit.fluxcd.io/v1", "Kustomization"),
        ("helm.toolkit.fluxcd.io/v2", "HelmRelease"),
        ("argoproj.io/v1alpha1", "Application"),
    ]
    .into_iter()
    .flat_map(|(api, kind)| {
        let found = problems(roomy(), &format!("{{apiVersion: {api}, kind: {kind}, metadata: {{name: x}}}}"));
        assert_eq!(found.len(), 1, "{api} {kind}");
        found
    })
    .collect();
    insta::assert_snapshot!(found.join("\n"));
}

#[test]
fn a_class_in_use_is_rendered_although_a_new_one_would_be_refused() {
    let manifests = "{apiVersion: traefik.io/v1alpha1, kind: IngressRoute, metadata: {name: x}}\n---\n\
                     {apiVersion: v1, kind: Service, metadata: {name: x}, spec: {type: ExternalName, externalIPs: [10.0.0.1]}}";
    let class = class_of(with("network", json!({"egress": [{"cidr": "::ffff:10.0.0.0/104"}]})), manifests).unwrap();
    assert_eq!(check(&class).len(), 4);
    assert!(render(&class, &fixtures::tenant(&class, &json!({})), &fixtures::site()).is_ok());
}

#[test]
fn other_custom_resources_are_allowed() {
    for (api, kind) in [
        ("postgresql.cnpg.io/v1", "Cluster"),
        ("monitoring.coreos.com/v1", "ServiceMonitor"),
        ("argoproj.io/v1alpha1", "Rollout"),
        ("notcilium.io/v1", "Cache"),
        ("rds.services.k8s.aws/v1alpha1", "DBInstance"),
    ] {
        assert_eq!(problems(roomy(), &format!("{{apiVersion: {api}, kind: {kind}, metadata: {{name: x}}}}")), Vec::<String>::new());
    }
}

#[test]
fn resources_that_may_delete_something_outside_and_unknown_scalers_are_named() {
    let named = |api: &str, kind: &str, annotations: &str, spec: &str| {
        let manifest =
            format!("{{apiVersion: {api}, kind: {kind}, metadata: {{name: x, annotations: {{{annotations}}}}}, spec: {{{spec}}}}}");
        let class = class_of(roomy(), &manifest).unwrap();
        assert_eq!(check(&class), []);
        let text = warnings(&class).iter().map(ToString::to_string).collect::<Vec<_>>().concat();
        assert_eq!(class.undeclared_resource().is_some(), text.contains("finalizer"));
        text
    };
    let (harmless, scales) = ("moves.roadstead.dev/deletion: harmless", "scaleTargetRef: {name: web}");
    assert!(named("rds.services.k8s.aws/v1alpha1", "DBInstance", "", "").contains("DBInstance/x: a move deletes its old copy"));
    assert!(named("external-secrets.io/v1", "PushSecret", "", "").contains(harmless));
    assert!(named("scalers.example.com/v1", "Scaler", harmless, scales).starts_with("spec.quiesce.steps: nothing pauses Scaler/x"));
    assert_eq!(named("rds.services.k8s.aws/v1alpha1", "DBInstance", harmless, ""), "");
    assert_eq!(named("keda.sh/v1alpha1", "ScaledObject", "", scales), "");
    assert_eq!(named("postgresql.cnpg.io/v1", "Pooler", "", ""), "");
}

#[test]
fn a_clone_may_share_a_resource_and_a_returned_tenant_may_miss_it() {
    let classes = ["namespace", "{{ tenant.owner }}", "db-{{ tenant.uid }}", "{{ namespace }}"].map(|identifier| {
        let manifest =
            format!("{{apiVersion: rds.example.com/v1, kind: DBInstance, metadata: {{name: db}}, spec: {{id: '{identifier}'}}}}");
        class_of(roomy(), &manifest).unwrap()
    });
    assert_eq!(classes.each_ref().map(|it| it.shared_with_clones().collect::<String>()), ["DBInstance/db", "DBInstance/db", "", ""]);
    assert_eq!(classes.each_ref().map(|it| it.named_by_namespace().collect::<String>()), ["", "", "", "DBInstance/db"]);
}

#[test]
fn a_version_without_the_annotation_loses_the_protection_of_the_present_one() {
    let [bare, declared] = ["", "moves.roadstead.dev/deletion: harmless"].map(|annotation| {
        let manifest =
            format!("{{apiVersion: rds.example.com/v1, kind: DBInstance, metadata: {{name: db, annotations: {{{annotation}}}}}}}");
        class_of(roomy(), &manifest).unwrap()
    });
    let lost = [(&bare, &declared), (&bare, &bare), (&declared, &bare)].map(|(earlier, present)| earlier.unprotected_after(present));
    assert_eq!(lost, [Some("DBInstance/db".to_owned()), None, None]);
}

#[test]
fn services_with_external_addresses_or_names_are_refused() {
    let service = |spec: &str| format!("{{apiVersion: v1, kind: Service, metadata: {{name: web}}, spec: {spec}}}");
    let what = "spec.manifests: Service/web: ";
    let addresses =
        "spec.externalIPs is not allowed, because the tenant would receive traffic that others send to these addresses: remove it";
    let address = "spec.loadBalancerIP is not allowed, because the cluster assigns addresses: remove it";
    let elsewhere =
        "spec.type ExternalName is not allowed, because controllers would connect to that name from their own namespaces: use another type";
    refused(roomy(), &service("{externalIPs: [10.0.0.1], ports: [{port: 80}]}"), &format!("{what}{addresses}"));
    refused(roomy(), &service("{type: LoadBalancer, loadBalancerIP: 10.0.0.1}"), &format!("{what}{address}"));
    refused(roomy(), &service("{type: ExternalName, externalName: kubernetes.default.svc}"), &format!("{what}{elsewhere}"));
    assert!(problems(roomy(), &service("{type: NodePort, externalIPs: [], loadBalancerIP: ''}")).is_empty());
    let values = json!({"properties": {"type": {"enum": ["ClusterIP", "ExternalName"], "default": "ClusterIP"}}});
    refused(with("values", values), &service("{type: \"{{ values.type }}\", ports: [{port: 80}]}"), &format!("{what}{elsewhere}"));
}

#[test]
fn the_agents_record_cannot_be_part_of_a_class() {
    let config = |name: &str| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name:?}}}}}");
    let message = "ConfigMap/roadstead-record: the agent uses a ConfigMap with this name: use another name";
    refused(roomy(), &config("roadstead-record"), &format!("spec.manifests: shop.yaml: {message}"));
    refused(roomy(), &config("{{ 'roadstead-' ~ 'record' }}"), &format!("spec.manifests: shop.yaml: {message}"));
    let class = class_of(json!({"values": {}}), &config("{{ values.name }}")).unwrap();
    let tenant = fixtures::tenant(&class, &json!({"name": "roadstead-record"}));
    assert_eq!(render(&class, &tenant, &fixtures::site()).unwrap_err().to_string(), format!("shop.yaml: {message}"));
}

#[test]
fn names_of_generated_objects_are_refused() {
    let own =
        "{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: deployment-web}, spec: {selector: {matchLabels: {app: x}}}}";
    let all = [workload("Deployment", "replicas: 2"), workload("StatefulSet", "replicas: 2"), own.to_owned()].join("---\n");
    refused(
        roomy(),
        &all,
        "spec.manifests: PodDisruptionBudget/deployment-web: Roadstead creates an object with this name for every tenant: use another name",
    );
}

#[test]
fn pods_that_bypass_the_scheduler_or_evict_others_are_refused() {
    let pod = |field: &str| workload("Deployment", "").replace("containers:", &format!("{field}\n      containers:"));
    let what = "spec.manifests: Deployment/web: ";
    refused(
        roomy(),
        &pod("nodeName: node-1"),
        &format!("{what}nodeName bypasses the scheduler, so that capacity and taints would be ignored: remove it"),
    );
    refused(
        roomy(),
        &pod("priorityClassName: system-node-critical"),
        &format!(
            "{what}priorityClassName system-node-critical is reserved for a cluster's own components, and could evict other tenants' pods: use another one"
        ),
    );
    let every = format!("{what}a toleration without a key tolerates every taint: add the keys of the taints");
    refused(roomy(), &pod("tolerations: [{operator: Exists}]"), &every);
    refused(roomy(), &pod("tolerations: [{key: '', operator: Exists, effect: NoExecute}]"), &every);
    assert!(problems(roomy(), &pod("tolerations: [{key: gpu, operator: Exists}]\n      priorityClassName: shops")).is_empty());
}

#[test]
fn egress_to_ipv4_mapped_addresses_is_refused() {
    let egress = |cidr: &str| with("network", json!({"egress": [{"cidr": "::/0"}, {"cidr": cidr}]}));
    refused(
        egress("::ffff:169.254.169.254/128"),
        "",
        "spec.network.egress[1].cidr: ::ffff:169.254.169.254/128 is an IPv4 block in IPv6 notation: write 169.254.169.254/32",
    );
    assert!(problems(egress("2001:db8::/32"), "").is_empty());
}
