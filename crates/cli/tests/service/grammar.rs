//! The commands and flags that are the same for every kind: `get`, `describe`, `-o`, `wait`, and the commands that people know from kubectl.

use std::process::Stdio;

use axum::extract::{Path as UrlPath, RawQuery};
use axum::routing::get;
use roadstead_cli::verbs::kinds::Readable;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use super::*;

pub(super) async fn every_kind_is_a_document_in_json_and_yaml(service: &Service) {
    // Candidates come from a management cluster.
    let each = Readable::plurals().filter(|kind| *kind != "candidates").map(async |kind| {
        let what = if ["secrets", "backups"].contains(&kind) { format!("{kind} acme") } else { kind.to_owned() };
        assert!(!service.json(&format!("get {what}")).await.is_null(), "{kind}");
        service.line(&format!("get {what} -o yaml")).await.exits(0);
    });
    futures::future::join_all(each).await;
    assert_eq!(service.json("describe tenant acme").await["metadata"]["name"], "acme");
    service.line("describe headroom").await.exits(0).says("IF LOST");
    service.line("describe order nosuch").await.exits(3).says("order `nosuch` does not exist");
    service.line("get pools,plans").await.exits(0).says("home").says("plans: none");
    service.line("get pools,plans -o json").await.exits(2).says("one JSON document");
    service.line("delete plan/a").await.exits(2).says("does not accept plans");
    assert_eq!(service.json("drain own-fra-1 --dry-run").await["status"]["state"], "NotBegun");
    assert_eq!(service.json("rebalance --dry-run").await["dryRun"], true);
}

pub(super) async fn the_version_is_printed_even_if_the_service_does_not_answer(service: &Service) {
    assert_eq!(service.json("version").await["service"]["version"], env!("CARGO_PKG_VERSION"));
    let (_socket, closed) = refusing_socket();
    service.line(&format!("version --server {closed} --timeout 100ms")).await.exits(0).says("Client ").says("of the service is unknown");
}

pub(super) async fn status_and_wait_show_what_does_not_come_true(service: &Service) {
    service.line("place homeless --owner me --class shop-small@1.0.0 --region nowhere").await.exits(0);
    service
        .line("status")
        .await
        .exits(0)
        .says("Replicas    1: 1 Leader")
        .says("tenants that wait for room")
        .says("next: roadstead explain ");
    assert_eq!(service.json("status").await["healthy"], false);
    service.line("logs homeless").await.exits(1).says("is in no cluster");
    service.line("wait tenant/homeless --timeout 0s").await.exits(5).says("homeless is Pending");
    service.time_out(&["wait", "tenant/homeless"], 1, &["homeless is Pending"], &[]).await.exits(5);
    service.line("wait tenant homeless --for stopped").await.exits(1).says("is set to run");
    service.line("wait tenant homeless --for delete").await.exits(1).says("not deleted");
    service.line("wait tenant homeless --for done").await.exits(2).says("ready, stopped, deleted");
    let stale = "{apiVersion: roadstead.dev/v1, kind: Tenant, metadata: {name: homeless}, spec: {owner: other, class: shop-small@1.0.0}}";
    service.with_input("delete", stale).await.exits(1).says("belongs to me, but its document names other");
    let earlier = stale.replace("other", "me").replace("homeless", "homeless, uid: '00000000000000ff'");
    service.with_input("delete", &earlier).await.exits(1).says("but its document names 00000000000000ff");
    service.line("delete tenant homeless").await.exits(0);
    service.line("wait tenant homeless --for deleted").await.exits(0).says("tenant/homeless is deleted");
    service.line("wait tenant homeless").await.exits(3);
    service.line("wait cluster own-fra-1").await.exits(0).says("cluster/own-fra-1 is Active");
    service.line("cordon own-fra-1").await.exits(0);
    service.line("wait cluster own-fra-1").await.exits(0).says("takes no new tenants");
    service.line("uncordon own-fra-1").await.exits(0);
    service.line("wait drain own-fra-1").await.exits(3).says("is not being drained");
}

pub(super) async fn files_are_deleted_in_reverse_order_and_watchers_see_it(service: &Service) {
    let documents = [class("1", "true"), tenant("brief", "job@1, constraints: {regions: [nowhere]}")].join("---\n");
    let watch = |arguments: &[&str]| {
        let mut command = tokio::process::Command::from(service.command(arguments));
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn().expect("a process");
        (BufReader::new(child.stdout.take().expect("a pipe")).lines(), child)
    };
    // The service streams classes. A list with `--phase` is read again and again.
    let mut watches = [watch(&["get", "classes", "-w"]), watch(&["get", "tenants", "--phase", "pending", "-w"])];
    let mut until_line = async |index: usize, start: &str| {
        let read = async { while !watches[index].0.next_line().await.expect("UTF-8").expect("a line").starts_with(start) {} };
        tokio::time::timeout(HUNG_AFTER, read).await.expect("the line appears");
    };
    until_line(0, "NAME ").await;
    service.with_input("apply", &documents).await.exits(0);
    until_line(0, "job ").await;
    until_line(1, "brief ").await;
    let deleted =
        service.with_input("delete --wait", &format!("{documents}---\n{}", policy(""))).await.exits(0).says("policy cannot be deleted");
    assert!(deleted.out.ends_with("tenant/brief is deleted\nclass/job@1 deleted\n"), "{}", deleted.out);
    service.with_input("delete", &documents).await.exits(3);
    service.with_input("delete --ignore-not-found", &documents).await.exits(0);
}

pub(super) async fn logs_come_from_the_context_that_leads_to_the_tenants_cluster(service: &Service) {
    let status = service.json("get tenant acme").await["status"].clone();
    let (cluster, namespace) = (status["cluster"].as_str().expect("a cluster"), status["namespace"].as_str().expect("a namespace"));
    let uid = service.client.cluster(cluster, false).await.expect("a cluster").spec.expect("a spec").uid;
    let container = |name| json!({ "name": name, "image": "", "imageID": "", "ready": true, "restartCount": 0 });
    let pod = json!({ "metadata": { "name": "web-0" }, "status": { "containerStatuses": [container("web"), container("cache")] } });
    // Two API servers, below /right and /wrong.
    let identity = async move |UrlPath(server): UrlPath<String>| {
        json!({ "metadata": { "uid": if server == "right" { uid } else { server } } }).to_string()
    };
    let pods = format!("/right/api/v1/namespaces/{namespace}/pods");
    let api = axum::Router::new()
        .route("/{server}/api/v1/namespaces/kube-system", get(identity))
        .route(&pods, get(async move || json!({ "metadata": {}, "items": [pod] }).to_string()))
        .route(&format!("{pods}/web-0/log"), get(async |RawQuery(query): RawQuery| query.unwrap_or_default() + "\n"));
    let socket = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = socket.local_addr().expect("an address");
    let server = tokio::spawn(async move { axum::serve(socket, api).await });
    let logs = async |contexts: &[(&str, &str)], flags: &str| {
        let clusters = ["right", "wrong"].map(|name| json!({ "name": name, "cluster": { "server": format!("http://{address}/{name}") } }));
        let contexts: Vec<Value> =
            contexts.iter().map(|(name, server)| json!({ "name": name, "context": { "cluster": server } })).collect();
        let file = service.write("kubeconfig", json!({ "clusters": clusters, "contexts": contexts }).to_string());
        service.line(&format!("logs acme --kubeconfig {file} {flags}")).await
    };
    let both = [(cluster, "wrong"), (&format!("admin@{cluster}"), "right")];
    logs(&both, "--tail 3").await.exits(0).says("[web-0/web] ").says("container=cache").says("tailLines=3");
    logs(&both[..1], "").await.exits(1).says("leads to another cluster");
    logs(&[("other", "right")], "").await.exits(1).says("--kube-context").says(namespace);
    let one = logs(&[("other", "right")], "--kube-context other -c web -f").await.exits(0).says("follow=true");
    assert!(one.out.lines().count() == 1 && !one.out.starts_with('['), "{}", one.out);
    server.abort();
}
