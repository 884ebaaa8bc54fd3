//! Commands name a cause or a danger that the operator may not know of.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn forget_warns_if_the_agent_is_still_in_contact() {
    let service = Service::start_with(1, |_| {}).await;
    let alive = service.client.clusters(false).await.expect("clusters").remove(0).name;
    service.with_input("apply", &cluster("without-agent", 1, "")).await.exits(0);
    assert!(!service.run(&["forget", "without-agent", "--i-know"]).await.exits(0).err.contains("warning"));
    service.run(&["forget", &alive, "--i-know", "--dry-run"]).await.exits(0).says("is not silent").says("run in two clusters");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_cannot_join_with_the_certificate_of_another_role() {
    let service = Service::start_with(0, |_| {}).await;
    let mut pki = roadstead_cli::pki::Store::open(&service.trial.folder.join("pki")).expect("the authority");
    let files = pki.ensure(&Subject::new(Role::Admin, "me"), 30).expect("a certificate");
    let (data, via) = (service.folder.path().join("new"), &service.trial.plans[0].info.peer_address);
    let [(_one, client), (_other, peer)] = [refusing_socket(), refusing_socket()];
    let [folder, cert, key, ca] = [&data, &files.certificate, &files.key, &files.ca_bundle].map(|path| path.display());
    let command = format!(
        "server join --data {folder} --via {via} --client-address {client} --peer-address {peer} --cert {cert} --key {key} --ca {ca}"
    );
    service.run(&command.split(' ').collect::<Vec<_>>()).await.exits(1).says("admin");
    assert!(!data.exists(), "the certificate is checked before the first attempt");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_warns_of_volumes_without_retention_and_names_fields_as_documents_do() {
    let service = Service::start_with(0, |_| {}).await;
    let class = |more: &str| {
        let requests = "{cpu: 1, memory: 1Gi, pods: 1, largestPod: {cpu: 1, memory: 1Gi}}";
        let spec = format!("{{version: 1.0.0, requests: {requests}, volumes: [{{name: data, size: 1Gi}}]{more}}}");
        format!("apiVersion: roadstead.dev/v1\nkind: Class\nmetadata: {{name: brief}}\nspec: {spec}\n")
    };
    service.with_input("apply", &class("")).await.exits(0).says("deletes its data at once");
    assert!(!service.with_input("apply", &class(", retain: 0s")).await.exits(0).err.contains("warning"));
    let policy = "apiVersion: roadstead.dev/v1\nkind: Policy\nmetadata: {name: default}\nspec: {silentAfter: 10ms}\n";
    service.with_input("apply", policy).await.exits(2).says(": spec.silentAfter: must be at least 1 s");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_versions_in_one_input_are_compared_with_each_other() {
    let service = Service::start_with(0, |_| {}).await;
    let with_size = |version, size| format!("{}  volumes: [{{name: data, size: {size}}}]\n", class(version, "true"));
    let input = [with_size("1", "2Mi"), with_size("2", "1Mi")].join("---\n");
    service.with_input("apply", &input).await.exits(0).says("(compared with job@1)");
    service.with_input("apply", &with_size("3", "1Mi")).await.exits(0);
    service.stop().await;
}
