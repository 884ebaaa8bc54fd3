//! `apply` and `diff`: what they accept, what they refuse, and what a client may apply and read.

use super::*;

pub(super) async fn applying_twice_changes_nothing(service: &Service) {
    let folder = service.example("");
    service.run(&["apply", "-f", &folder, "--dry-run"]).await.exits(0).says("tenant/acme created");
    service.run(&["get", "tenant", "acme"]).await.exits(3);
    service.run(&["apply", "-f", &folder, "--wait"]).await.exits(0).says("tenant/acme created on ");
    let again = service.run(&["apply", "-f", &folder]).await.exits(0);
    assert!(again.out.lines().all(|line| line.ends_with(" unchanged")), "{}", again.out);
    service.run(&["diff", "-f", &folder]).await.exits(0);
}

pub(super) async fn documents_from_get_can_be_applied(service: &Service) {
    let got = service.run(&["get", "policy,pools,classes,clusters,tenants", "-o", "yaml"]).await.exits(0);
    assert_eq!(got.out.matches("apiVersion: roadstead.dev/v1").count(), 37);
    let listed = service.run(&["get", "policy,pools,classes,clusters,tenants", "-o", "json"]).await.exits(0).says("\"kind\": \"List\"");
    for (name, text) in [("got.yaml", got.out), ("got.json", listed.out)] {
        let file = service.write(name, text);
        let again = service.run(&["apply", "-f", &file]).await.exits(0);
        assert_eq!(again.out.lines().filter(|line| line.ends_with(" unchanged")).count(), 37, "{}", again.out);
    }
}

pub(super) async fn nothing_of_a_bad_input_is_applied(service: &Service) {
    let good = tenant("bystander", "shop-small@1.0.0");
    let bad = [
        ("unknown field", tenant("bad", "shop-small@1.0.0, prio: 3").into_bytes(), ":9:"),
        ("unknown class", tenant("bad", "shop-tiny@1.0.0").into_bytes(), "spec.class"),
        ("duplicate", tenant("bystander", "shop-small@1.0.0").into_bytes(), "metadata.name"),
        ("not UTF-8", b"apiVersion: \xff\n".to_vec(), "not UTF-8"),
    ];
    for (what, text, says) in bad {
        let file = service.write("bad.yaml", [good.as_bytes(), b"---\n", &text].concat());
        service.run(&["apply", "-f", &file]).await.exits(2).says(says).says("nothing was sent");
        service.run(&["get", "tenant", "bystander"]).await.exits(3).says("does not exist");
        assert!(!what.is_empty());
    }
}

pub(super) async fn a_partly_applied_input_has_exit_code_1(service: &Service) {
    let good = tenant("good-half", "shop-small@1.0.0");
    // A client may not read classes, so only the server can compare the value with the class's schema.
    let bad = tenant("bad-half", "shop-large@1.0.0, values: {web: 1000}");
    let (cert, key) = client_of_acme(service);
    let alone = service.write("bad-half.yaml", &bad);
    service
        .run(&["apply", "-f", &alone, "--cert", &cert, "--key", &key])
        .await
        .exits(2)
        .says("tenant/bad-half failed")
        .says("bad-half.yaml:3: ")
        .says("spec.values.web: is 1000");
    let both = service.write("halves.yaml", format!("{good}---\n{bad}"));
    service
        .run(&["apply", "-f", &both, "--cert", &cert, "--key", &key])
        .await
        .exits(1)
        .says("tenant/good-half created")
        .says("halves.yaml:8: ")
        .says("1 of 2 documents were not applied");
}

/// Certificate and key of a client for tenants of `acme` only.
pub(super) fn client_of_acme(service: &Service) -> (String, String) {
    let mut pki = roadstead_cli::pki::Store::open(&service.trial.folder.join("pki")).expect("the authority");
    let subject = Subject { owners: vec!["acme".to_owned()], ..Subject::new(Role::Client, "portal") };
    let client = pki.ensure(&subject, 30).expect("a certificate");
    (client.certificate.to_string_lossy().into_owned(), client.key.to_string_lossy().into_owned())
}

pub(super) async fn a_bad_value_refuses_the_whole_input(service: &Service) {
    let good = tenant("before-bad", "shop-small@1.0.0");
    let bad = tenant("with-bad", "shop-large@1.0.0, values: {web: 1000}");
    let file = service.write("values.yaml", format!("{good}---\n{bad}"));
    for verb in ["apply", "diff"] {
        service.run(&[verb, "-f", &file]).await.exits(2).says("values.yaml:9:").says("spec.values.web: is 1000").says("nothing was sent");
    }
    service.run(&["get", "tenant", "before-bad"]).await.exits(3);
}

pub(super) async fn a_client_sees_what_it_may_read(service: &Service) {
    let (cert, key) = client_of_acme(service);
    let as_client = |words: &[&str]| [words, &["--cert", &cert, "--key", &key]].concat().iter().map(|word| (*word).to_owned()).collect();
    let run = async |words: &[&str]| {
        let words: Vec<String> = as_client(words);
        service.run(&words.iter().map(String::as_str).collect::<Vec<_>>()).await
    };
    let shown = run(&["describe", "tenant", "own"]).await.exits(0).says("owner: acme").says("client:");
    assert_eq!(shown.err, "", "a client may read its tenant's history");
    // `acme-orders` belongs to another owner, and `acme-nobody` does not exist. The client gets the same answer for both.
    let theirs = run(&["get", "tenant", "acme-orders"]).await.exits(3);
    let nobodys = run(&["get", "tenant", "acme-nobody"]).await.exits(3);
    assert_eq!(theirs.err, nobodys.err.replace("acme-nobody", "acme-orders"));
}

pub(super) async fn a_client_applies_its_own_tenants(service: &Service) {
    let (cert, key) = client_of_acme(service);
    let own = service.write("own.yaml", tenant("own", "shop-small@1.0.0"));
    service.run(&["apply", "-f", &own, "--dry-run", "--cert", &cert, "--key", &key]).await.exits(0).says("tenant/own created");
    service.run(&["apply", "-f", &own, "--cert", &cert, "--key", &key]).await.exits(0).says("tenant/own created on ");
    let unknown = service.write("unknown.yaml", tenant("unknown", "shop-small@9.9.9"));
    service
        .run(&["apply", "-f", &unknown, "--cert", &cert, "--key", &key])
        .await
        .exits(3)
        .says("unknown.yaml:3: ")
        .says("shop-small@9.9.9");
    let pools = service.example("pools.yaml");
    service.run(&["apply", "-f", &pools, "--cert", &cert, "--key", &key]).await.exits(6).says("client");
}

pub(super) async fn a_stored_class_that_would_be_refused_now_gives_a_warning(service: &Service) {
    let pods = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: shelf}\nspec:\n  replicas: 2\n  selector: {matchLabels: {app: shelf}}\n  template:\n    metadata: {labels: {app: shelf}}\n    spec: {containers: [{name: shelf, resources: {requests: {cpu: 1, memory: 1Gi}}, volumeMounts: [{name: books, mountPath: /books}]}]}\n";
    service.write("shelf-pods.yaml", pods);
    let class = |version: &str| {
        let requests = "{cpu: 2, memory: 2Gi, pods: 2, largestPod: {cpu: 1, memory: 1Gi}}";
        let spec = format!(
            "{{version: {version}, requests: {requests}, podSecurity: privileged, volumes: [{{name: books, size: 1Gi}}], manifests: [shelf-pods.yaml]}}"
        );
        service.write("shelf.yaml", format!("apiVersion: roadstead.dev/v1\nkind: Class\nmetadata: {{name: library}}\nspec: {spec}\n"))
    };
    let problem = "several pods would share volume books";
    let file = class("1.0.0");
    service.run(&["apply", "-f", &file]).await.exits(2).says(problem).says("nothing was sent");

    // Store the version like an earlier release, which did not have this rule.
    let loaded = load(&[PathBuf::from(&file)]).expect("a document").remove(0).document;
    let Spec::Class(spec) = loaded.spec else { panic!("a class") };
    let version = Check::all(|check| roadstead_wire::class::class(check, Some(&spec.to_wire("library")))).expect("valid fields");
    let principal = Principal::new("admin:earlier").expect("a principal");
    let request = Request { principal, retry: None, ask: Ask::PutClass { class: Box::new(version) } };
    service.running[0].handle().submit(request).await.expect("stored");
    service.run(&["apply", "-f", &file]).await.exits(0).says("class/library@1.0.0 unchanged").says("warning: ").says(problem);
    let library = service.write("library.yaml", tenant("library", "library@1.0.0"));
    service.run(&["render", "-f", &library]).await.exits(0).says("replicas: 2");
    service.run(&["render", "-f", &library, "--class", &file]).await.exits(0).says("replicas: 2").says(problem);
    service.run(&["apply", "-f", &class("1.0.1")]).await.exits(2).says(problem);
    service.run(&["delete", "class/library@1.0.0"]).await.exits(0);
}

pub(super) async fn hostnames_without_an_exposed_service_are_reported(service: &Service) {
    let stored = service.write("stored.yaml", tenant("closed", "sqldb@1.1.0, hostnames: [closed.example]"));
    service.run(&["apply", "-f", &stored, "--dry-run"]).await.exits(0).says("get no route, because class sqldb@1.1.0 exposes no Service");
    let class = service.run(&["get", "class", "sqldb@1.1.0", "-o", "yaml"]).await.exits(0).out.replace("name: sqldb", "name: closed");
    let new = service.write("new.yaml", format!("{class}---\n{}", tenant("closed", "closed@1.1.0, hostnames: [closed.example]")));
    service.run(&["apply", "-f", &new]).await.exits(2).says("get no route, because class closed@1.1.0 exposes no Service");
}
