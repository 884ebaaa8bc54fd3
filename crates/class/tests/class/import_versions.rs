//! The next version of an imported class keeps tenants with their data, and keeps the author's edits.

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use roadstead_class::check_change;
use roadstead_class::import::{Imported, Options, Previous, Topic};
use serde_json::{Value, json};

use crate::import::{APPLICATIONS, application, class_in, environment, imported, imported_with, objects, options};
use crate::import_meaning::case;

const PASSWORD: &str = "new-version-changes-database-password";
const VOLUME: &str = "new-statefulset-renames-volume";
const JOB: &str = "migration-job-blocks-new-version";

fn first(name: &str) -> String {
    imported(case(name)).unwrap().document
}

fn refusals(old: &str, new: &str) -> String {
    check_change(&class_in(old), &class_in(new)).iter().map(|finding| format!("{finding}\n")).collect()
}

fn next(old: &str, input: String) -> Imported {
    let (previous, version) = (Previous::read(old, class_in(old)).unwrap(), class_in(old).version + "1");
    let new = imported_with(input, &Options { previous: Some(previous), version, ..options() }).unwrap();
    assert_eq!(refusals(old, &new.document), "");
    new
}

#[test]
fn the_same_input_changes_no_object_except_hooks() {
    for name in APPLICATIONS {
        let old = imported(application(name)).unwrap();
        let [old, new] = [&old, &next(&old.document, application(name))]
            .map(|it| Vec::from_iter(objects(it).into_values().filter(|it| it["kind"] != "Job")));
        assert_eq!(old, new, "{name}");
    }
}

#[test]
fn a_database_keeps_its_password_when_secrets_are_added_or_renamed() {
    let renamed = case(PASSWORD).replace("{name: db}\nstringData", "{name: auth}\nstringData").replace("name: db, key", "name: auth, key");
    for input in [case(&format!("{PASSWORD}.next")), renamed] {
        assert!(refusals(&first(PASSWORD), &imported(input.as_str()).unwrap().document).contains("add Secret/db.PASSWORD to spec.drops"));
        let third = next(&next(&first(PASSWORD), input.clone()).document, input);
        assert!(["StatefulSet/db", "Deployment/web"].iter().all(|it| environment(&third, it)["DB_PASSWORD"] == "db.PASSWORD"));
    }
}

#[test]
fn a_new_key_of_an_old_secret_is_generated_in_a_new_secret() {
    let name = "empty-password-becomes-random";
    let web = environment(&next(&first(name), case(name).replace("ADMIN_TOKEN: \"\"", "ADMIN_TOKEN: hidden-token")), "Deployment/web");
    assert_eq!([&web["COOKIE_SECRET"], &web["ADMIN_TOKEN"]], ["web.COOKIE_SECRET", "generated.admin-token"]);
}

#[test]
fn a_volume_keeps_its_claim_when_others_are_added_or_it_is_renamed() {
    for input in [case(&format!("{VOLUME}.next")), case(VOLUME).replace("name: data", "name: store")] {
        assert!(objects(&next(&first(VOLUME), input)).contains_key("PersistentVolumeClaim/data-postgres-0"));
    }
}

#[test]
fn a_volume_is_detached_only_if_the_class_says_so() {
    let unmounted = case(VOLUME).replace("volumeMounts: [{name: data, mountPath: /data}]", "");
    for input in [case(VOLUME).replace("postgres", "sql"), unmounted, case(VOLUME).replace("/data}", "/data, subPath: new}")] {
        let new = imported(input).unwrap().document;
        assert!(refusals(&first(VOLUME), &new).contains("add Volume/data-postgres-0 to spec.drops"));
        assert_eq!(refusals(&first(VOLUME), &new.replace("  retain:", "  drops: [Volume/data-postgres-0]\n  retain:")), "");
    }
}

#[test]
fn a_program_must_find_its_data_where_its_variable_points() {
    let with = |mount: &str, folder: &str| {
        let fields = format!("env: [{{name: PGDATA, value: {folder}}}]\n        volumeMounts: [{{name: data, mountPath: {mount}}}]");
        case(VOLUME).replace("volumeMounts: [{name: data, mountPath: /data}]", &fields)
    };
    let old = imported(with("/data", "/data/pg")).unwrap().document;
    for input in [with("/other", "/data/pg"), with("/data", "/data/18")] {
        assert!(refusals(&old, &imported(input).unwrap().document).contains("add Volume/data-postgres-0 to spec.drops"));
    }
    assert!(next(&old, with("/other", "/other/pg/")).document.contains("no longer finds its files of volume data-postgres-0 at /data"));
}

#[test]
fn a_new_major_version_over_a_volume_is_a_task() {
    let old = imported(case(VOLUME).replace(":1.0", ":1.0-pg15")).unwrap().document;
    let is_noted = |tag| next(&old, case(VOLUME).replace(":1.0", tag)).document.contains("may not read the files of postgres:1.0-pg15");
    assert_eq!([":1.1-pg15", ":2.0-pg15", ":1.0-pg17", ":latest"].map(is_noted), [false, true, true, true]);
}

fn with_setting(setting: &str) -> String {
    case(VOLUME).replace("volumeMounts:", &format!("{setting}\n        volumeMounts:"))
}

#[test]
fn a_setting_that_leads_away_from_existing_data_is_a_task() {
    for (setting, new, note) in [
        ("args: [--dir=/data/OLD]", "new", "no longer name /data/OLD"),
        ("env: [{name: URL, value: 'sqlite://OLD'}]", "/tmp/a.db", "now name /tmp/a.db"),
        ("env: [{name: POSTGRES_DB, value: OLD}]", "new", "POSTGRES_DB: changes, but data"),
        ("env: [{name: APP_POSTGRESQL__NAME, value: OLD}]", "new", "__NAME: changes, but data"),
        (r#"env: [{name: INI, value: "[database]\npath = OLD"}]"#, "new", "INI.value: changes, but data"),
        ("env: [{name: STORAGE_SERVICE, value: OLD}]", "new", "STORAGE_SERVICE: changes, but data"),
        ("env: [{name: POSTGRES_USER, value: OLD}]", "new", "changes POSTGRES_USER"),
        ("env: [{name: OLD, value: 'postgres://db/shop'}]", "DATABASE_URL", "DATABASE_URL: changes, but data"),
    ] {
        let old = imported(with_setting(setting)).unwrap().document;
        assert_eq!(["OLD", new].map(|it| next(&old, with_setting(&setting.replace("OLD", it))).document.contains(note)), [false, true]);
    }
}

#[test]
fn postgresql_does_not_leave_or_enter_its_default_folder() {
    let [unset, same, below] = ["", "env: [{name: PGDATA, value: /data}]", "env: [{name: PGDATA, value: /data/pg}]"]
        .map(|setting| imported(with_setting(setting).replace("/data", "/var/lib/postgresql/data")).unwrap().document);
    let refused = [(&unset, &same), (&unset, &below), (&below, &unset)].map(|(old, new)| refusals(old, new).contains("spec.drops"));
    assert_eq!(refused, [false, true, true]);
}

#[test]
fn a_claim_is_followed_into_a_workload_of_another_kind_or_name() {
    let with = |kind: &str, name: &str, folder: &str| {
        let container =
            json!({"name": name, "image": "app:1", "volumeMounts": [{"name": "data", "mountPath": "/data", "subPath": folder}]});
        let pod = json!({"containers": [container], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "files"}}]});
        let mut spec =
            json!({"selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": {"app": name}}, "spec": pod}});
        if kind == "StatefulSet" {
            spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": {"resources": {"requests": {"storage": "1Gi"}}}}]);
        }
        imported(json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}).to_string()).unwrap().document
    };
    let all = [with("Deployment", "b", "x"), with("Deployment", "b", "y"), with("StatefulSet", "a", "x")];
    assert_eq!(
        all.map(|new| refusals(&with("Deployment", "a", "x"), &new).contains("add Volume/files to spec.drops")),
        [false, true, true]
    );
}

#[test]
fn a_job_runs_again_if_it_has_changed_or_is_a_hook_for_upgrades() {
    let job = |class: &Imported| objects(class).into_keys().find(|id| id.starts_with("Job/migrate-")).unwrap();
    for (events, suffix, runs_again) in [("post-install", "", false), ("post-install", ".next", true), ("pre-upgrade", "", true)] {
        let input = |suffix| case(&format!("{JOB}{suffix}")).replace("post-install,post-upgrade", events);
        let old = imported(input("")).unwrap();
        assert_eq!(job(&next(&old.document, input(suffix))) != job(&old), runs_again, "{events} {suffix}");
    }
}

#[test]
fn edits_outlast_several_versions_and_a_conflict_is_a_first_task() {
    let edited = first(JOB).replace("256Mi", "300Mi").replace("retain: 7d", "retain: 30d").replace('\n', "\r\n");
    let second = next(&edited, case(&format!("{JOB}.next")));
    let third = next(&second.document, case(&format!("{JOB}.next")).replace("256Mi", "400Mi"));
    for (class, conflicts) in [(second, 0), (third, 2)] {
        assert_eq!(["300Mi", "web:1.1", "retain: 30d"].map(|it| class.document.matches(it).count()), [2, 2, 1], "{}", class.document);
        let tasks = class.notes.iter().filter(|note| note.topic == Topic::First);
        let (of_edits, others): (Vec<_>, Vec<_>) = tasks.partition(|note| note.text.contains("your edit"));
        assert_eq!(of_edits.len(), conflicts);
        assert!(matches!(others[..], [only] if only.text.starts_with("spec.volumes")), "{others:?}");
    }
}

#[test]
fn a_class_without_fingerprints_keeps_its_settings_and_a_given_secret() {
    let old = first(PASSWORD).split_once("#=").unwrap().0.replace("generate: {PASSWORD: 17}", "given: [PASSWORD]").replace("7d", "30d");
    let new = next(&old, case(PASSWORD).replace(":1.0", ":1.1")).document;
    assert!(["{name: db, given: [PASSWORD]}", "retain: 30d", "web:1.1"].iter().all(|it| new.contains(it)), "{new}");
}

#[test]
fn a_renamed_workload_loses_neither_its_object_nor_a_value_of_its_tenant_in_silence() {
    let old = first(PASSWORD).split_once("#=").unwrap().0.replace("value: db", "value: '{{ tenant.name }}'");
    let new = next(&old, case(PASSWORD).replace("Deployment\nmetadata: {name: web}", "Deployment\nmetadata: {name: site}")).document;
    assert!(["Deployment/web: is not in the input", "Deployment/site: DB_HOST is the same"].iter().all(|it| new.contains(it)), "{new}");
}

#[test]
fn a_given_secret_gets_new_keys_beside_it_but_no_random_value_for_a_renamed_key() {
    let old = first(PASSWORD).replace("generate: {PASSWORD: 17}", "given: [PASSWORD]");
    let variable = "{name: TOKEN, valueFrom: {secretKeyRef: {name: db, key: TOKEN}}}";
    let input = case(PASSWORD).replace("stringData:", "stringData:\n  TOKEN: hidden").replace("{name: DB_HOST, value: db}", variable);
    let web = environment(&next(&next(&old, input.clone()).document, input), "Deployment/web");
    assert_eq!([&web["DB_PASSWORD"], &web["TOKEN"]], ["from outside", "generated.token"]);
    let renamed = imported(case(PASSWORD).replace(" PASSWORD", " NEW_PASSWORD")).unwrap();
    assert!(refusals(&old, &renamed.document).contains("add Secret/db.PASSWORD to spec.drops"));
}

#[test]
fn a_new_hostname_comes_after_those_that_tenants_have() {
    let host = |name: &str| {
        format!(
            "  - {{host: {name}.vendor.example, http: {{paths: [{{path: /{name}, backend: {{service: {{name: web, port: {{number: 80}}}}}}}}]}}}}\n"
        )
    };
    let old = imported(case(JOB) + &host("admin")).unwrap().document;
    assert!(next(&old, case(JOB) + &host("api") + &host("admin")).document.contains("2. admin.vendor.example, 3. api.vendor.example"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn fingerprints_that_are_cut_short_are_refused(at in any::<Index>()) {
        let whole = first(JOB);
        let start = whole.find("#= ").unwrap() + 4;
        prop_assert!(Previous::read(&whole[..start + at.index(whole.trim_end().len() - start)], class_in(&whole)).is_err());
    }
}

/// An application whose pods have these fields, and read the Secret `app` with a password and a key that another party issues.
fn with_secret(mut container: Value, volumes: Value) -> String {
    (container["name"], container["image"]) = (json!("web"), json!("web:1"));
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container], "volumes": volumes}});
    let spec = json!({"selector": {"matchLabels": {"app": "web"}}, "template": template});
    let web = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec});
    format!(
        "{web}\n---\n{{apiVersion: v1, kind: Secret, metadata: {{name: app}}, stringData: {{password: hidden-one, smtp_password: hidden-two}}}}"
    )
}

#[test]
fn a_mounted_value_is_replaced_only_if_the_class_says_so() {
    let input = with_secret(
        json!({"volumeMounts": [{"name": "keys", "mountPath": "/keys"}]}),
        json!([{"name": "keys", "secret": {"secretName": "app"}}]),
    );
    let old = imported(input).unwrap().document;
    let generated = old.replace("copy: web-app-shared", "generate: {smtp_password: 32}");
    assert!(refusals(&old, &generated).contains("would be replaced in /keys/smtp_password"), "{old}");
    let swapped = old.replace("path: password", "path: other").replace("path: smtp_password", "path: password");
    assert!(refusals(&old, &swapped).contains("add Secret/app.password to spec.drops"));
}

#[test]
fn both_parts_of_a_split_secret_stay_when_both_are_copies() {
    let input = with_secret(json!({"envFrom": [{"secretRef": {"name": "app"}}]}), json!([]));
    let old = imported(input.clone()).unwrap().document.replace("generate: {password: 32}", "copy: own");
    let new = next(&old, input).document;
    assert!(new.contains("copy: own") && new.contains("update own yourself") && new.matches("name: app-shared").count() == 2, "{new}");
}

#[test]
fn a_reference_to_a_renamed_job_is_a_task() {
    let is_noted = |arguments: &str| {
        let waiting = with_secret(json!({"command": arguments.split(' ').collect::<Vec<_>>()}), json!([])).replace("web", "waiting");
        imported(format!("{}\n---\n{waiting}", case(JOB))).unwrap().document.contains("seems to refer to Job/migrate")
    };
    assert_eq!(["wait job/migrate", "job migrate", "manage migrate"].map(is_noted), [true, true, false]);
}

#[test]
fn a_class_without_fingerprints_keeps_the_tenants_name_in_its_settings_and_names_other_changes() {
    let with = |value: &str| with_setting(&format!("env: [{{name: DIR, value: {value}}}]"));
    let adopted = |value| imported(with(value)).unwrap().document.split("# Keep the next").next().unwrap().to_owned();
    for input in [with("main"), with("main").replace("- name: postgres", "- name: server")] {
        let new = next(&adopted("tenant--name"), input).document;
        assert_eq!(["value: tenant--name", "value: main"].map(|it| new.matches(it).count()), [1, 0], "{new}");
    }
    let changed = next(&adopted("old"), with("main"));
    assert!(changed.notes.iter().any(|note| note.topic == Topic::First && note.text.contains("env.DIR.value: is changed")));
}

#[test]
fn a_setting_that_loses_the_tenants_hostname_and_a_route_that_loses_https_are_tasks() {
    let input = with_setting("env: [{name: DOMAIN, value: notes.vendor.example}]");
    let old = imported(input.replace("  rules:", "  tls: [{}]\n  rules:")).unwrap().document;
    let new = next(&old, input.replace("host: notes.", "host: www.")).document;
    assert!(new.contains("env.DOMAIN.value: had the tenant's name or address") && new.contains("expose.https: is gone"), "{new}");
}

#[test]
fn hostnames_keep_their_positions_when_their_services_are_renamed() {
    let second = "  - {host: api.vendor.example, http: {paths: [{path: /, backend: {service: {name: api, port: {number: 8080}}}}]}}\n";
    let input = case("paths-to-several-services") + second;
    let renamed =
        input.replace("Service\nmetadata: {name: ", "Service\nmetadata: {name: new-").replace("service: {name: ", "service: {name: new-");
    let new = next(&imported(input).unwrap().document, renamed).document;
    assert!(new.contains("name: new-api") && new.contains("1. notes.vendor.example, 2. api.vendor.example"), "{new}");
}

#[test]
fn a_new_container_gets_the_edit_that_separates_tenants() {
    let input = crate::fixtures::workload("Deployment", "") + "        env: [{name: S3_PREFIX, value: files}]\n";
    let edited = imported(input.clone()).unwrap().document.replace("value: files", "value: files-{{ namespace }}");
    let class = next(&edited, input + "      - {name: cron, image: 'cron:1', env: [{name: S3_PREFIX, value: files}]}").document;
    assert_eq!(class.matches("files-{{ namespace }}").count(), 2, "{class}");
}
