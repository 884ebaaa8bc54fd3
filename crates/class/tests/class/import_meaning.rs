//! An imported application means what its input meant.

use base64::prelude::{BASE64_STANDARD, Engine};
use roadstead_class::import::{CHART_NAMESPACE, Chart, Imported, Options, Previous, Source, Topic};
use roadstead_class::{Site, TrafficEntry, render};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use crate::fixtures::{site, tenant, workload};
use crate::import::{application, class_in, environment, imported, imported_with, objects, options, to_do};

pub(crate) fn case(name: &str) -> String {
    application(&format!("../cases/{name}"))
}

#[test]
fn settings_in_a_secret_keep_their_emptiness_and_follow_the_tenant() {
    let web = |name| environment(&imported(case(name)).unwrap(), "Deployment/web");
    let (empty, settings) = (web("empty-password-becomes-random"), web("settings-in-a-secret-are-shared"));
    assert_eq!([&empty["CACHE_PASSWORD"], &empty["COOKIE_SECRET"]], ["", "web.COOKIE_SECRET"]);
    let expected = ["https://shop.acme.example", "cache.acme-0000000000000007.svc.cluster.local", "info"];
    assert_eq!([&settings["PUBLIC_URL"], &settings["CACHE_HOST"], &settings["LOG_LEVEL"]], expected);
}

#[test]
fn only_passwords_for_servers_outside_of_the_tenant_are_copied() {
    assert!(!imported(case("inner-passwords-are-shared")).unwrap().document.contains("copy:"));
    let outer = case("external-database-gets-random-password");
    assert!(!imported(outer.as_str()).unwrap().document.contains("generate:"));
    assert!(imported(outer.replace("pg.databases.example.net", "db")).unwrap().document.contains("generate:"));
}

#[test]
fn tasks_that_break_the_application_come_first() {
    for (name, task) in [
        ("pod-cannot-reach-api-server", "use the API server"),
        ("guessed-memory-becomes-limit", "Deployment/db, Deployment/web: containers without a memory limit are killed above 512Mi"),
        ("external-database-gets-random-password", "is for pg.databases.example.net"),
        ("role-is-dropped-without-to-do", r#"["create"] on ["events"]"#),
    ] {
        let notes = imported(case(name)).unwrap().notes;
        assert!(notes.iter().take_while(|note| note.topic == Topic::First).any(|note| note.text.contains(task)), "{notes:?}");
    }
}

#[test]
fn a_role_keeps_the_allowed_part_of_its_rules() {
    let class =
        imported(case("role-is-dropped-without-to-do").replace("[endpoints], verbs: [get]", "[endpoints, secrets], verbs: [get, patch]"));
    assert_eq!(
        objects(&class.unwrap())["Role/find-peers"]["rules"],
        json!([{"apiGroups": [""], "resources": ["endpoints"], "verbs": ["get"]}])
    );
}

#[test]
fn a_later_source_of_variables_still_wins() {
    let objects = "        envFrom: [{configMapRef: {name: first}}, {secretRef: {name: split}}, {configMapRef: {name: last}}]
---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: first}, data: {DB_PASSWORD: hidden-default}}
---\n{apiVersion: v1, kind: Secret, metadata: {name: split}, stringData: {DB_PASSWORD: hidden-real, MODE: hidden-mode}}
---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: last}, data: {MODE: fast}}";
    let web = environment(&imported(workload("Deployment", "") + objects).unwrap(), "Deployment/web");
    assert_eq!([&web["DB_PASSWORD"], &web["MODE"]], ["split.DB_PASSWORD", "fast"]);
}

#[test]
fn paths_and_hostnames_lead_to_their_services_behind_both_kinds_of_entry() {
    let second = "  - {host: api.vendor.example, http: {paths: [{path: /, backend: {service: {name: api, port: {number: 8080}}}}]}}\n";
    let input = case("paths-to-several-services") + second;
    assert!(to_do(input.clone()).contains("in this order: 1. notes.vendor.example, 2. api.vendor.example"));
    let class = class_in(&imported(input).unwrap().document);
    let mut acme = tenant(&class, &json!({}));
    acme.hostnames.push("api.acme.example".to_owned());
    let routes = |site: Site| render(&class, &acme, &site).unwrap().part(Part::Routes).map(|it| it.body["spec"].clone()).collect::<Value>();
    let rules = &routes(site())[0]["rules"];
    assert_eq!([&rules[0]["http"]["paths"][0]["path"], &rules[1]["host"]], ["/api", "api.acme.example"]);
    let entry = TrafficEntry::Gateway { name: "edge".to_owned(), namespace: "edge".to_owned() };
    let api = &routes(Site { entry, ingress_controller: Some("projectcontour.io/gateway".to_owned()), ..site() })[1];
    let found = [&api["hostnames"][0], &api["rules"][0]["backendRefs"][0]["name"], &api["rules"][0]["timeouts"]["request"]];
    assert_eq!(found, ["api.acme.example", "api", "75s"]);
}

/// Imports the renderings of a chart. `data` makes its Secret from the number of the rendering.
fn of_chart(values: &str, data: impl Fn(u8) -> Value) -> Imported {
    next_of_chart(None, values, data)
}

fn next_of_chart(old: Option<&Imported>, values: &str, data: impl Fn(u8) -> Value) -> Imported {
    let previous = old.map(|old| Previous::read(&old.document, class_in(&old.document)).unwrap());
    let source = |text: String| Source { file: "chart".to_owned(), bytes: text.into_bytes() };
    let rendering = |number| {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "app"}, "stringData": data(number)});
        format!("{}        envFrom: [{{secretRef: {{name: app}}}}]\n---\n{secret}", workload("Deployment", ""))
    };
    let chart = Chart { repeats: (1..5).map(rendering).map(source).collect(), values: vec![source(values.to_owned())], ..Chart::default() };
    imported_with(rendering(0), &Options { chart: Some(chart), previous, ..options() }).unwrap()
}

fn random(rendering: u8, purpose: u8, length: usize) -> String {
    blake3::hash(&[rendering, purpose]).as_bytes()[..length].iter().map(|byte| char::from(b'A' + byte % 26)).collect()
}

#[test]
fn what_a_chart_draws_at_random_is_generated_with_its_length_and_relations() {
    let class = of_chart("{}", |number| {
        let password = random(number, 0, 12);
        let hash = bcrypt::hash_with_salt(&password, 4, [number; 16]).unwrap();
        json!({
            "client": password, "users": format!("admin:{hash}"), "cipher": BASE64_STANDARD.encode(random(number, 1, 32)),
            "file": format!("realm {CHART_NAMESPACE}-realm\nrequirepass {password}\n"),
        })
    });
    let web = environment(&class, "Deployment/web");
    assert!(class.document.contains("generate: {client: 12}") && class.document.contains("generate: {cipher: 32}"), "{}", class.document);
    assert!(bcrypt::verify("app.client", web["users"].strip_prefix("admin:").unwrap()).unwrap());
    assert_eq!([&web["file"], &web["cipher"]], ["realm acme-0000000000000007-realm\nrequirepass app.client\n", "Z2VuZXJhdGVkLmNpcGhlcg=="]);
}

#[test]
fn only_inputs_of_a_chart_are_shared_and_none_is_shown() {
    let class = of_chart("{mail: {password: hidden-mail}, hook: 'https://chat.example/hidden'}", |number| {
        let certificate = format!("-----BEGIN CERTIFICATE-----\n{}\n", random(number, 0, 32));
        json!({"SMTP_PASSWORD": "hidden-mail", "HOOK": "https://chat.example/hidden", "CERT": certificate, "CLIENT_SECRET": "hidden-default"})
    });
    let expected = ["given: [CERT]", "web-app-shared with HOOK, SMTP_PASSWORD", "generate: {CLIENT_SECRET: 32}"];
    assert!(expected.iter().all(|it| class.document.contains(it)) && !class.document.contains("hidden"), "{}", class.document);
}

#[test]
fn the_values_of_a_file_stay_with_their_names_when_its_lines_change() {
    let file = |names: &'static [&str]| move |number| json!({"file": names.iter().zip(0..).map(|(name, at)| format!("{name} = {}\n", random(number, at, 20))).collect::<String>()});
    let new = next_of_chart(Some(&of_chart("{}", file(&["cipher", "cookie"]))), "{}", file(&["cookie", "added", "cipher"]));
    assert_eq!(
        environment(&new, "Deployment/web")["file"],
        "cookie = generated.file-2\nadded = generated-2.file\ncipher = generated.file\n"
    );
}

#[test]
fn a_value_that_cannot_be_followed_is_not_replaced_in_silence() {
    let with = |key: &'static str| move |number| json!({key: random(number, 0, 20)});
    assert!(next_of_chart(Some(&of_chart("{}", with("OLD"))), "{}", with("NEW")).document.contains("add Secret/app.OLD to spec.drops"));
}

#[test]
fn a_value_that_one_version_lacks_returns_or_is_asked_for() {
    for (key, text, result) in [("KEY", "", "generate: {KEY: 20}"), ("file", "cipher = ", "add Secret/generated.file to spec.drops")] {
        let with = |number| json!({key: format!("{text}{}", random(number, 0, 20))});
        let without = next_of_chart(Some(&of_chart("{}", with)), "{}", |_| json!({"MODE": "on"}));
        let again = next_of_chart(Some(&without), "{}", with).document;
        assert!(again.contains(result), "{again}");
    }
}

#[test]
fn an_escaped_or_encoded_password_is_neither_shown_nor_separated_from_its_copy() {
    let class = of_chart("{pw: 'hidden&hidden'}", |_| json!({"PASSWORD": "hidden&hidden", "file": r#"{"p":"hidden\u0026hidden"}"#}));
    assert_eq!(environment(&class, "Deployment/web")["file"], r#"{"p":"app.PASSWORD"}"#);
    for user in ["a", "abc"] {
        let data = |number| json!({"A": random(number, 0, 20), "B": BASE64_STANDARD.encode(format!("{user}:{}", random(number, 0, 20)))});
        assert!(of_chart("{}", data).document.contains("given: [A, B]"), "{user}");
    }
}

#[test]
fn a_password_of_the_author_is_kept_for_an_outside_host_and_never_replaced_in_silence() {
    let with = |values| of_chart(values, |_| json!({"db_password": "hidden-database"})).document;
    assert!(with("{db: {host: pg.corp.example, password: hidden-database}}").contains("copy: web-app"));
    assert!(with("{db: {password: hidden-database}}").contains("db.password: each tenant gets a random value in place of yours"));
}

#[test]
fn a_job_that_cleans_up_after_a_deletion_is_left_out() {
    for hook in ["helm.sh/hook: post-delete", "argocd.argoproj.io/hook: PostDelete"] {
        let input = case("migration-job-blocks-new-version").replace(r#"helm.sh/hook: "post-install,post-upgrade""#, hook);
        assert!(!imported(input).unwrap().document.contains("kind: Job"), "{hook}");
    }
}

#[test]
fn a_store_that_tenants_would_share_is_a_task_even_without_a_password() {
    let class = of_chart("{valkey: {host: kv.corp.example}, db: {host: db}}", |_| json!({"S3_BUCKET": "files"})).document;
    assert!(class.contains("- S3_BUCKET, valkey.host: all tenants get the same store"), "{class}");
}

#[test]
fn the_token_of_a_header_is_copied_and_not_shown() {
    let input = case("new-version-changes-database-password").replace("DB_HOST, value: db}", "HEADER, value: Bearer hidden-token}");
    let class = imported(input).unwrap().document;
    assert!(class.contains("copy:") && !class.contains("hidden"), "{class}");
}

#[test]
fn a_sign_that_a_chart_draws_often_does_not_split_a_password() {
    let class = of_chart("{}", |number| {
        let mut key = format!("@{}@{}", random(number, 0, 19), random(number, 1, 18));
        key.insert(usize::from(number) + 2, '@');
        json!({"key": key})
    });
    assert!(class.document.contains("generate: {key: 40}"), "{}", class.document);
}

#[test]
fn a_job_of_installations_and_a_job_of_upgrades_both_become_hooks() {
    let rendering = |name: &str| {
        let pod = json!({"restartPolicy": "Never", "containers": [{"name": "job", "image": "app:1", "args": [name]}]});
        let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": {"template": {"spec": pod}}});
        format!("{}---\n{job}", workload("Deployment", ""))
    };
    let chart = Chart { upgrade: Some(Source { file: "chart".to_owned(), bytes: rendering("migrate").into_bytes() }), ..Chart::default() };
    let class = imported_with(rendering("load"), &Options { chart: Some(chart), ..options() }).unwrap().document;
    assert!(class.contains("hook: post-install\n") && class.contains("hook: post-upgrade\n"), "{class}");
}

#[test]
fn a_reference_to_an_overridden_variable_keeps_its_value() {
    let all = [("A", "1"), ("B", "$(A)"), ("A", "$(A)2"), ("C", "unused"), ("C", "$(A)")]
        .map(|(name, value)| json!({"name": name, "value": value}));
    let web = environment(&imported(format!("{}        env: {}\n", workload("Deployment", ""), json!(all))).unwrap(), "Deployment/web");
    assert_eq!([&web["A"], &web["B"], &web["C"]], ["12", "1", "12"]);
    assert!(!web.contains_key("OVERRIDDEN_0_C"));
}

#[test]
fn the_encoded_form_of_a_given_password_stays_out_of_the_class() {
    let header = BASE64_STANDARD.encode("app:dbpass123456");
    let class = of_chart("{}", |_| json!({"DB_PASSWORD": "dbpass123456", "AUTH": header})).document;
    assert!(class.contains("given: [AUTH, DB_PASSWORD]") && !class.contains(&header), "{class}");
}

#[test]
fn switches_and_references_are_not_passwords() {
    let class = of_chart("{}", |_| json!({"REQUIRE_PASSWORD": "always"}));
    assert_eq!(environment(&class, "Deployment/web")["REQUIRE_PASSWORD"], "always");
    let input = workload("Deployment", "") + "        args: ['login $SOURCE_PASSWORD']";
    assert!(imported_with(input, &with_values("password: $SOURCE_PASSWORD")).unwrap().document.contains("login $SOURCE_PASSWORD"));
}

fn with_values(values: &str) -> Options {
    Options {
        chart: Some(Chart { values: vec![Source { file: "values".to_owned(), bytes: values.into() }], ..Chart::default() }),
        ..options()
    }
}

#[test]
fn the_last_of_a_charts_repeated_keys_counts() {
    let input = workload("Deployment", "") + "        env: [{name: MODE, value: first, value: last}]";
    let class = imported_with(input, &with_values("{}")).unwrap();
    assert_eq!(environment(&class, "Deployment/web")["MODE"], "last");
}

#[test]
fn an_application_and_its_database_agree_on_a_password_that_the_input_lacks() {
    let from = |name: &str, secret: &str| json!({"name": name, "valueFrom": {"secretKeyRef": {"name": secret, "key": name}}});
    let input = |names: &[&str]| {
        let server = workload("Deployment", "").replace("web", "db");
        let service = "{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {selector: {app: db}, ports: [{port: 3306}]}}";
        let client = json!([{"name": "DB_HOST", "value": "db"}, from("DB_PASSWORD", "client")]);
        let own: Value = names.iter().map(|name| from(name, "server")).collect();
        format!("{}        env: {client}\n---\n{server}        env: {own}\n---\n{service}", workload("Deployment", ""))
    };
    for renamed in ["", "DB_PASSWORD", "MYSQL_PASSWORD"] {
        let input = input(&["MYSQL_PASSWORD", "MYSQL_ROOT_PASSWORD"]).replace(&format!(r#""key":"{renamed}""#), r#""key":"pw""#);
        let class = imported(input).unwrap();
        let [web, db] = ["Deployment/web", "Deployment/db"].map(|it| environment(&class, it));
        assert!(web["DB_PASSWORD"] == db["MYSQL_PASSWORD"] && web["DB_PASSWORD"] != db["MYSQL_ROOT_PASSWORD"], "{web:?} {db:?}");
    }
    assert!(to_do(input(&["MYSQL_ROOT_PASSWORD"])).contains("must equal a password of db"));
}

#[test]
fn a_key_that_tenants_may_already_use_is_not_generated_in_the_next_version() {
    let new = |_| json!({"SECRET_KEY": "Abcdefghijklmnopq"});
    for (old, values, source) in [("Abcdefghijklmnopq", "{}", "given: [SECRET_KEY]"), ("other", "{key: Abcdefghijklmnopq}", "copy:")] {
        let class = next_of_chart(Some(&of_chart("{}", |_| json!({"CIPHER": old}))), values, new).document;
        assert!(class.contains(source) && !class.contains("generate: {"), "{class}");
    }
}

#[test]
fn data_on_no_volume_is_a_task() {
    let mounted = |path: &str| {
        to_do(format!("{}        volumeMounts: [{{name: a, mountPath: {path}}}]\n      volumes: [{{name: a}}]", workload("Deployment", "")))
    };
    assert!(mounted("/var/lib/app").contains("loses the files in /var/lib/app"));
    assert!(!mounted("/app/tmp").contains("loses") && mounted("/app/tmp").contains("spec.volumes: there are none"));
    assert!(to_do(workload("Deployment", "").replace("web:1", "postgres:17")).contains("loses its database"));
    assert!(to_do(workload("Deployment", "") + "        env: [{name: STORAGE, value: local}]").contains("STORAGE seems to keep files"));
}

#[test]
fn a_word_in_a_charts_values_separates_tenants_and_an_expression_is_refused() {
    let (bucket, url) = (format!("files_{CHART_NAMESPACE}"), format!("postgres://app:hidden-12@db.example/{CHART_NAMESPACE}"));
    let class = of_chart(&format!("bucket: {bucket}"), |_| json!({"BUCKET": bucket}));
    assert_eq!(environment(&class, "Deployment/web")["BUCKET"], "files_acme-0000000000000007");
    assert!(!class.document.contains("same store"));
    assert!(of_chart(&format!("url: {url}"), |_| json!({"DB_URL": url})).document.contains("given: [DB_URL]"));
    let input = workload("Deployment", "") + "        env: [{name: S3_PREFIX, value: '{{ namespace }}/'}]";
    assert!(to_do(input.clone()).contains("S3_PREFIX: an expression"));
    let refusal = imported_with(input, &with_values("prefix: '{{ namespace }}/'")).unwrap_err();
    assert!(format!("{refusal:?}").contains("prefix: an expression"));
}

#[test]
fn another_prefix_in_a_store_is_a_task() {
    for (key, value) in [("S3_PREFIX", "new"), ("LOCATION", CHART_NAMESPACE)] {
        let class = next_of_chart(Some(&of_chart("{}", |_| json!({key: "old"}))), "{}", |_| json!({key: value}));
        assert!(class.notes.iter().any(|note| note.text.contains(key) && note.text.contains("does not follow")), "{:?}", class.notes);
    }
}

#[test]
fn the_values_of_a_charts_existing_secret_are_not_guessed() {
    let variables = ["HTPASSWD", "PASSWD"].map(|key| json!({"name": key, "valueFrom": {"secretKeyRef": {"name": "own", "key": key}}}));
    let class = imported_with(format!("{}        env: {}", workload("Deployment", ""), json!(variables)), &with_values("{}")).unwrap();
    assert!(class.document.contains("{name: own, given: [HTPASSWD, PASSWD]}"), "{}", class.document);
}

#[test]
fn a_copy_does_not_replace_generated_variables_in_silence() {
    let old = of_chart("{}", |number| json!({"CIPHER": random(number, 0, 20)})).document;
    let previous = Previous::read(&old, class_in(&old)).ok();
    let input = workload("Deployment", "") + "        envFrom: [{secretRef: {name: own}}]";
    let class = imported_with(input, &Options { previous, ..with_values("{}") }).unwrap().document;
    assert!(class.contains("add Secret/app.CIPHER to spec.drops"), "{class}");
}

#[test]
fn a_credential_among_the_settings_of_one_variable_is_a_task() {
    let input = workload("Deployment", "") + r#"        env: [{name: SESSION, value: '{"secret":"Cookie123x","name":"a"}'}]"#;
    assert!(to_do(input).contains("SESSION seems to contain a credential in secret"));
}

#[test]
fn a_second_hostname_reaches_a_second_service_of_the_only_workload() {
    let served = |name: &str| {
        let spec = json!({"selector": {"app": "web"}, "ports": [{"port": 80}]});
        let paths = json!([{"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}}]);
        let rules = json!({"rules": [{"host": format!("{name}.vendor.example"), "http": {"paths": paths}}]});
        let object = |version, kind, spec| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec});
        format!("\n---\n{}\n---\n{}", object("v1", "Service", spec), object("networking.k8s.io/v1", "Ingress", rules))
    };
    let class = imported(workload("Deployment", "") + &served("proxy") + &served("admin")).unwrap().document;
    assert!(class.contains("hostnames[1]") && class.matches("kind: Service\n").count() == 2, "{class}");
}

#[test]
fn a_bucket_is_a_task_under_other_names_and_in_files() {
    for (name, value, subject) in [
        ("SWIFT_CONTAINER_NAME", "files", "SWIFT_CONTAINER_NAME"),
        ("FILE", "<?php\n$CONFIG = array('arguments' => array('bucket' => 'files'));", "bucket"),
        ("FILE", "[s3]\nbucket = files\n", "bucket"),
    ] {
        let tasks = to_do(format!("{}        env: [{}]", workload("Deployment", ""), json!({"name": name, "value": value})));
        assert!(tasks.contains(&format!("{subject}: all tenants get the same store")), "{tasks}");
    }
}

#[test]
fn a_new_value_of_each_tenant_stays_out_of_an_earlier_copy() {
    let (bucket, values) = (format!("files-{CHART_NAMESPACE}"), "smtp: Hidden123456\n");
    let mut class = of_chart(values, |_| json!({"SMTP_PASSWORD": "Hidden123456"}));
    for _ in 0..2 {
        class =
            next_of_chart(Some(&class), &format!("{values}store: {bucket}"), |_| json!({"SMTP_PASSWORD": "Hidden123456", "STORE": bucket}));
        let is_own = ["given: [STORE]", "files-{{ namespace }}"].iter().any(|it| class.document.contains(it));
        assert!(is_own && class.document.contains("copy: "), "{}", class.document);
    }
}
