//! Tests that classes are refused if Kubernetes would not accept their objects, or could not change the objects later.

use serde_json::{Value, json};

use crate::fixtures::workload;
use crate::refusals::{problems, refused, roomy, with};

#[test]
fn fractional_replicas_are_refused() {
    let what = "spec.manifests: Deployment/web: ";
    let web = json!({"properties": {"web": {"type": "integer", "default": 3}}});
    refused(
        with("values", web),
        &workload("Deployment", "replicas: \"{{ values.web / 2 }}\""),
        &format!("{what}spec.replicas is 1.5, must be a whole number"),
    );
    refused(roomy(), &workload("Deployment", "replicas: '2'"), &format!("{what}spec.replicas is \"2\", must be a whole number"));
    refused(
        roomy(),
        &workload("Deployment", "strategy: {rollingUpdate: {maxSurge: half}}"),
        &format!("{what}spec.strategy.rollingUpdate.maxSurge is \"half\", must be a whole number or a percentage"),
    );
    let scaler = "---\n{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: s}, spec: {maxReplicas: -1, \
                  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}}";
    refused(
        roomy(),
        &(workload("Deployment", "") + scaler),
        "spec.manifests: HorizontalPodAutoscaler/s: spec.maxReplicas is -1, must be a whole number",
    );
    let job = |fields: &str| workload("Job", fields).replace("containers:", "restartPolicy: Never\n      containers:");
    refused(roomy(), &job("parallelism: 0.5"), "spec.manifests: Job/web: spec.parallelism is 0.5, must be a whole number");
    assert!(problems(roomy(), &workload("Deployment", "replicas: null\n  strategy: {rollingUpdate: {maxSurge: 30%}}")).is_empty());
}

#[test]
fn a_class_that_needs_hostnames_is_refused() {
    let config = |text: &str| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: x}}, data: {{a: {text:?}}}}}");
    refused(
        roomy(),
        &config("{{ hostnames[0] }}"),
        "spec.manifests: shop.yaml: ConfigMap/x: data.a: {{ hostnames[0] }}: is not defined (for a tenant without hostnames)",
    );
    assert!(problems(roomy(), &config("{{ hostnames[0] | default('none') }}")).is_empty());
}

/// The YAML of a Job. Its container has the argument `command`, which may be an expression.
fn job(name: &str, command: &str) -> String {
    workload("Job", "")
        .replace("metadata: {name: web}", &format!("metadata: {{name: {name:?}}}"))
        .replace("containers:", "restartPolicy: Never\n      containers:")
        .replace("image:", &format!("args: [{command:?}]\n        image:"))
}

fn plans() -> Value {
    with("values", json!({"properties": {"plan": {"enum": ["small", "large"], "default": "small"}}}))
}

#[test]
fn immutable_fields_must_not_depend_on_values_hostnames_or_the_epoch() {
    refused(
        plans(),
        &job("migrate", "{{ values.plan }}"),
        "spec.manifests: Job/migrate: spec.template is immutable in Kubernetes but depends on values. Put the same values \
         into the object's name, so that a change creates a new object",
    );
    refused(
        plans(),
        &job("migrate", "{{ hostnames | length | string }}"),
        "spec.manifests: Job/migrate: spec.template is immutable in Kubernetes but depends on hostnames. Put the same \
         hostnames into the object's name, so that a change creates a new object",
    );
    refused(
        plans(),
        &job("migrate", "{{ tenant.epoch }}"),
        "spec.manifests: Job/migrate: spec.template is immutable in Kubernetes but depends on tenant.epoch. Put the same \
         tenant.epoch into the object's name, so that a change creates a new object",
    );
    assert_eq!(problems(plans(), &job("migrate-{{ values.plan }}", "{{ values.plan }}")), Vec::<String>::new());
    let deployment = workload("Deployment", "").replace("image:", "args: [\"{{ values.plan }}\"]\n        image:");
    assert_eq!(problems(plans(), &deployment), Vec::<String>::new(), "the template of a Deployment may change");
}

#[test]
fn a_selector_that_does_not_match_its_pods_is_refused() {
    let labelled =
        |selector: &str| workload("Deployment", "").replace("selector: {matchLabels: {app: web}}", &format!("selector: {selector}"));
    let message =
        "spec.manifests: Deployment/web: spec.selector does not match the labels of the pod template: use the same labels in both";
    for wrong in [
        "{matchLabels: {app: shop}}",
        "{matchLabels: {app: web, tier: front}}",
        "{matchExpressions: [{key: app, operator: In, values: [shop]}]}",
        "{matchExpressions: [{key: app, operator: NotIn, values: [web]}]}",
        "{matchExpressions: [{key: app, operator: DoesNotExist}]}",
        "{matchExpressions: [{key: tier, operator: Exists}]}",
    ] {
        refused(roomy(), &labelled(wrong), message);
    }
    let right =
        "{matchLabels: {app: web}, matchExpressions: [{key: app, operator: In, values: [shop, web]}, {key: tier, operator: DoesNotExist}]}";
    assert_eq!(problems(roomy(), &labelled(right)), Vec::<String>::new());
}

#[test]
fn a_job_without_a_valid_restart_policy_is_refused() {
    let message = |kind: &str| {
        format!("spec.manifests: {kind}/web: the pods of a Job must not restart endlessly: set restartPolicy to Never or OnFailure")
    };
    refused(roomy(), &workload("Job", ""), &message("Job"));
    let with_policy = |policy: &str| workload("Job", "").replace("containers:", &format!("restartPolicy: {policy}\n      containers:"));
    refused(roomy(), &with_policy("Always"), &message("Job"));
    let night = "{apiVersion: batch/v1, kind: CronJob, metadata: {name: web}, spec: {concurrencyPolicy: Forbid, jobTemplate: {spec: {template: \
                 {spec: {containers: [{name: web, resources: {limits: {cpu: 1, memory: 1Gi}}}]}}}}}}";
    refused(with("podSecurity", json!("privileged")), night, &message("CronJob"));
    for policy in ["Never", "OnFailure"] {
        assert_eq!(problems(roomy(), &with_policy(policy)), Vec::<String>::new());
    }
}

#[test]
fn numbers_and_booleans_instead_of_strings_are_refused() {
    let text = "must be a string: put it in quotes, or end its expression with `| string`";
    let environment =
        |value: &str| workload("Deployment", "").replace("image:", &format!("env: [{{name: A, value: {value}}}]\n        image:"));
    refused(roomy(), &environment("'{{ 5 }}'"), &format!("spec.manifests: Deployment/web: container web: env A is 5, {text}"));
    assert_eq!(problems(roomy(), &environment("'{{ 5 | string }}'")), Vec::<String>::new());
    let config = "{apiVersion: v1, kind: ConfigMap, metadata: {name: x}, data: {a: true}}";
    refused(roomy(), config, &format!("spec.manifests: ConfigMap/x: data.a is true, {text}"));
}

#[test]
fn a_binding_to_a_missing_role_is_refused() {
    let rbac = "rbac.authorization.k8s.io";
    let binding = format!(
        "{{apiVersion: {rbac}/v1, kind: RoleBinding, metadata: {{name: b}}, roleRef: {{apiGroup: {rbac}, kind: Role, name: r}}, \
         subjects: [{{kind: ServiceAccount, name: tenant}}]}}"
    );
    refused(roomy(), &binding, "spec.manifests: RoleBinding/b: binds Role/r, which does not exist in the manifests: add the Role");
}
