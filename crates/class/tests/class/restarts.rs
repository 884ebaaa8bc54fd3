//! Tests of ConfigMaps whose changes restart pods.

use roadstead_class::{check_change, render, warnings};
use serde_json::{Value, json};

use crate::fixtures::{class_of, site, tenant, workload};
use crate::import::{imported, objects};
use crate::refusals::{problems, roomy, with};

const RESTART: &str = "{roadstead.dev/on-change: restart}";

fn config_map(name: &str, annotations: &str, theme: &str) -> String {
    format!(
        "---\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}, annotations: {annotations}}}, data: {{theme: '{theme}'}}}}\n"
    )
}

/// A workload that uses the ConfigMap `settings`.
fn reader(kind: &str) -> String {
    workload(kind, "") + "        envFrom: [{configMapRef: {name: settings}}]\n"
}

/// Whether the pod template differs between tenants with two themes.
fn restarts(kind: &str, map: &str, annotations: &str) -> bool {
    let spec = with("values", json!({"properties": {"theme": {"type": "string", "default": "plain"}}}));
    let class = class_of(spec, &(reader(kind) + &config_map(map, annotations, "{{ values.theme }}"))).unwrap();
    let template = |theme: &str| -> Value {
        let rendered = render(&class, &tenant(&class, &json!({"theme": theme})), &site()).unwrap();
        rendered.manifests().find(|manifest| manifest.id.kind == kind).unwrap().body["spec"]["template"].clone()
    };
    template("plain") != template("dark")
}

#[test]
fn only_a_used_config_map_with_the_annotation_restarts_pods() {
    assert!(restarts("Deployment", "settings", RESTART) && restarts("StatefulSet", "settings", RESTART));
    assert!(!restarts("Deployment", "settings", "{}") && !restarts("Deployment", "other", RESTART));
    assert!(!restarts("Job", "settings", RESTART), "the pods of a Job cannot change");
}

#[test]
fn a_config_map_in_the_environment_without_the_annotation_gets_a_warning() {
    let is_named = |annotations: &str| {
        let class = class_of(roomy(), &(reader("Deployment") + &config_map("settings", annotations, "plain"))).unwrap();
        warnings(&class).iter().any(|finding| finding.problem.contains("reads ConfigMap/settings only when it starts"))
    };
    assert!(is_named("{}") && !is_named(RESTART));
}

#[test]
fn a_version_that_changes_only_mounted_files_must_say_whether_pods_restart() {
    let mounting = |volume: &str| workload("Deployment", "") + &format!("      volumes: [{{name: files, {volume}}}]\n");
    let of_map = |annotations: &str, theme: &str| mounting("configMap: {name: settings}") + &config_map("settings", annotations, theme);
    let found = |new: &str| check_change(&class_of(roomy(), &of_map("{}", "plain")).unwrap(), &class_of(roomy(), new).unwrap());
    assert!(found(&of_map("{}", "dark"))[0].problem.starts_with("ConfigMap/settings would change, but no pod of Deployment/web"));
    let ignored = of_map("{roadstead.dev/on-change: ignore}", "dark");
    for accepted in [of_map("{}", "plain"), of_map(RESTART, "dark"), ignored, of_map("{}", "dark").replace("web:1", "web:2")] {
        assert_eq!(found(&accepted), []);
    }
    let of_secret = |secret: Value| class_of(with("secrets", json!([secret])), &mounting("secret: {secretName: app}")).unwrap();
    let found = |new: Value| check_change(&of_secret(json!({"name": "app", "data": {"url": "a"}})), &of_secret(new));
    assert!(found(json!({"name": "app", "data": {"url": "b"}}))[0].problem.starts_with("Secret/app would change"));
    assert_eq!(found(json!({"name": "app", "data": {"url": "b"}, "onChange": "ignore"})), []);
}

#[test]
fn a_version_that_gives_the_environment_another_origin_must_replace_its_pods() {
    let without = class_of(roomy(), &reader("Deployment")).unwrap();
    let with_map = |annotations| class_of(roomy(), &(reader("Deployment") + &config_map("settings", annotations, "plain"))).unwrap();
    for found in [check_change(&without, &with_map("{}")), check_change(&with_map("{}"), &without)] {
        assert!(found[0].problem.starts_with("ConfigMap/settings would change"));
    }
    assert_eq!(check_change(&without, &with_map(RESTART)), []);
    let of_copy = |from, on_change| {
        let secrets = json!([{"name": "settings", "copy": from, "onChange": on_change}]);
        class_of(with("secrets", secrets), &reader("Deployment").replace("configMapRef", "secretRef")).unwrap()
    };
    assert!(check_change(&of_copy("a", "ignore"), &of_copy("b", "ignore"))[0].problem.starts_with("Secret/settings would change"));
    assert_eq!(check_change(&of_copy("a", "restart"), &of_copy("b", "restart")), []);
}

#[test]
fn a_version_that_lowers_the_default_memory_limit_must_replace_its_pods() {
    let large = class_of(roomy(), &workload("Deployment", "")).unwrap();
    let mut small = large.clone();
    small.requests.largest_pod.memory.0 /= 2;
    assert!(check_change(&large, &small)[0].problem.starts_with("the default memory limit of container"));
    assert_eq!(check_change(&small, &large), []);
}

#[test]
fn a_misplaced_annotation_is_refused() {
    let misspelt = config_map("settings", "{roadstead.dev/on-change: reload}", "plain");
    assert!(problems(roomy(), &misspelt).concat().contains("write `restart`"));
    let service = format!("{{apiVersion: v1, kind: Service, metadata: {{name: web, annotations: {RESTART}}}}}");
    assert!(problems(roomy(), &service).concat().contains("only for ConfigMaps"));
}

#[test]
fn an_imported_class_restarts_its_pods_when_a_config_map_changes() {
    let template = |theme: &str| {
        let class = imported(reader("Deployment") + &config_map("settings", "{}", theme)).unwrap();
        objects(&class).remove("Deployment/web").unwrap()["spec"]["template"].take()
    };
    assert_ne!(template("plain"), template("dark"));
}

#[test]
fn a_version_cannot_change_only_a_ceded_image() {
    let ceding = || with("cede", json!(["Deployment/web:spec.template.spec.containers[*].image"]));
    let (first, second) = (workload("Deployment", ""), workload("Deployment", "").replace("web:1", "web:2"));
    let found = |spec, new: &str| check_change(&class_of(ceding(), &first).unwrap(), &class_of(spec, new).unwrap());
    assert!(found(ceding(), &second)[0].problem.starts_with("Deployment/web: only ceded fields"));
    assert_eq!([found(roomy(), &second), found(ceding(), &first)], [[], []]);
}

#[test]
fn a_version_that_changes_only_the_config_map_of_a_job_must_rename_the_job() {
    let job = reader("Job") + "      restartPolicy: Never\n";
    let class = |job: &str, theme: &str| class_of(roomy(), &format!("{job}{}", config_map("settings", "{}", theme))).unwrap();
    let found = check_change(&class(&job, "plain"), &class(&job, "dark"));
    assert!(found[0].problem.starts_with("ConfigMap/settings would change, but Job/web would not run again"), "{found:?}");
    assert_eq!(check_change(&class(&job, "plain"), &class(&job.replace("name: web", "name: next"), "dark")), []);
    let shared = format!("{job}---\n{}", reader("Deployment"));
    assert_eq!(check_change(&class(&shared, "plain"), &class(&shared, "dark")), []);
}
