//! `rollout` with a cluster that really runs its tenants, and `rollout --write` with files of every style.

use super::*;

/// A class whose tenants need little room.
fn small_class(version: &str, run: &str) -> String {
    class(version, run).replace("cpu: 1, memory: 1Gi", "cpu: 10m, memory: 1Mi")
}

async fn versions(service: &Service, tenants: &[&str]) -> Vec<String> {
    let mut versions = Vec::new();
    for tenant in tenants {
        versions.push(service.client.tenant(tenant, false).await.expect("a tenant").spec.expect("a spec").version);
    }
    versions
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_version_stops_at_its_canary_and_a_good_one_reaches_every_tenant() {
    let mut service = Service::start_with(0, |_| {}).await;
    let own = "apiVersion: roadstead.dev/v1\nkind: Cluster\nmetadata: {name: own}\nspec: {provider: own, region: eu-central, pool: home}\n";
    // Version 2 copies a secret that does not exist, so its tenants can never become ready.
    let broken = format!("{}  secrets: [{{name: key, copy: missing}}]\n", small_class("2", "exec sleep 1001"));
    let fleet =
        [policy("silentAfter: 1h"), own.to_owned(), small_class("1", "exec sleep 1000"), broken, small_class("3", "exec sleep 1002")]
            .join("---\n");
    service.with_input("apply", &fleet).await.exits(0);
    let mut folders = roadstead_cli::trial::local::LocalClusters::default();
    folders.follow(&mut service.trial, &service.client, &roadstead_cli::trial::agents::Capacities::default()).await.expect("an agent");
    until_reported(&service.client).await.expect("a report");
    let names = ["canary", "one", "two"];
    let documents = names.map(|name| tenant(name, "job@1")).join("---\n").replacen("acme", "staff", 1);
    let file = service.write("tenants.yaml", &documents);
    service.run(&["apply", "--wait", "-f", &file]).await.exits(0);

    let rollout = |version| ["rollout", version, "--cohort", "owner:staff,100%"];
    service.run(&[&rollout("job@2")[..], &["--dry-run"]].concat()).await.exits(0).says("would change 3 of 3 tenants").says("canary");
    let stopped = service.run(&[&rollout("job@2")[..], &["--watch"]].concat()).await.exits(1);
    stopped.says("tenant/canary failed: ").says("1 tenant failed, and at most 0 may fail").says("roadstead rollout undo job");
    service.run(&rollout("job@2")).await.exits(1).says("is Stopped").says("tenant/canary failed: ").says("has stopped");
    assert_eq!(versions(&service, &names).await, ["2", "1", "1"]);
    service.run(&["rollout", "list"]).await.exits(0).says("Stopped");
    assert_eq!(service.json("get rollout job").await["status"]["state"], "Stopped");
    service.line("describe rollout/job").await.exits(0).says("tenant/canary failed: ");
    service.line("wait rollout job").await.exits(1).says("has stopped");
    let history = service.json("rollout history job").await;
    assert_eq!((&history[0]["tenants"], &history[1]["rollout"]), (&2.into(), &"Stopped".into()), "{history}");
    service.run(&["rollout", "undo", "job", "--watch"]).await.exits(0).says("rollout/job back from 2 is Done: 1 of 1 ready");
    service.run(&["rollout", "job@2", "--cohort", "100%", "--watch"]).await.exits(1).says("roadstead rollout job@2 --retry");
    service.run(&["rollout", "job@2", "--retry", "--dry-run"]).await.exits(0).says("would change 3 of 3 tenants");
    service.with_input("apply", &tenant("late", "job@2")).await.exits(0);
    service.run(&["rollout", "undo", "job", "--watch"]).await.exits(1).says("tenant/late is skipped: it keeps version 2");
    service.run(&["delete", "tenant/late", "--purge", "--wait"]).await.exits(0);

    let done = service.run(&[&rollout("job@3")[..], &["-o", "json", "--write", &file]].concat()).await.exits(0);
    let document: serde_json::Value = serde_json::from_str(&done.out).expect("one JSON document");
    assert_eq!((&document["status"]["state"], &document["status"]["tenants"]["ready"]), (&"Done".into(), &3.into()));
    assert_eq!(std::fs::read_to_string(&file).expect("the file"), documents.replace("job@1", "job@3"));
    service.run(&["rollout", "job@3"]).await.exits(0).says("nothing to do");

    // An undo that returns a tenant to the broken version fails, also when the command is repeated.
    service.with_input("apply", &tenant("late", "job@2")).await.exits(0);
    until_shown(&service, &["describe", "tenant", "late"], "missing").await;
    service.run(&["rollout", "job@3", "--watch"]).await.exits(0);
    service.run(&["rollout", "undo", "job", "--watch"]).await.exits(1).says("tenant/late failed: ");
    service.run(&["rollout", "undo", "job"]).await.exits(1);
    folders.end().await;
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn outdated_documents_are_refused_until_they_are_written() {
    let service = Service::start_with(0, |_| {}).await;
    let block = "\u{feff}# Größe: job@1 stays in this comment\r\napiVersion: roadstead.dev/v1\r\nkind: Tenant\r\nmetadata:\r\n  name: block\r\n\
                 spec:\r\n  owner: acme\r\n  class:   'job@1'   # was job@1\r\n---\n";
    let json = "\u{feff}{\"apiVersion\":\"roadstead.dev/v1\",\"kind\":\"Tenant\",\"metadata\":{\"name\":\"json\"},\
                \"spec\":{\"owner\":\"acme\",\"class\":\"job@1\"}}";
    let escapes = "apiVersion: roadstead.dev/v1\nkind: Tenant\nmetadata: {name: escapes}\nspec: {owner: acme, class: \"job\\x401\"}\n";
    let classes = ["1", "10", "11"].map(|version| class(version, "true")).join("---\n");
    service.with_input("apply", &format!("{}---\n{classes}", cluster("a", 100, ""))).await.exits(0);
    let yaml = service.write("a.yaml", [block, &tenant("flow", "job@1"), "---\n", &tenant("edited", "job@1")].concat());
    let (json_file, escaped) = (service.write("b.json", json), service.write("c.yaml", escapes));
    service.run(&["apply", "-f", &yaml, "-f", &json_file, "-f", &escaped]).await.exits(0);
    service.run(&["rollout", "job@10", "--wait"]).await.exits(0).says("5 unverified");
    service.run(&["rollout", "job@1", "--dry-run"]).await.exits(0).says("warning: the later roll-out of job@10 has replaced job@1,");

    for command in [&["apply", "-f", &json_file][..], &["apply", "--dry-run", "-f", &json_file], &["diff", "-f", &json_file]] {
        service.run(command).await.exits(1).says("a roll-out has replaced its version 1 by 10");
    }
    let edited = tenant("edited", "job@11");
    let before = [block, &tenant("flow", "job@1"), "---\n", &edited].concat();
    service.write("a.yaml", &before);
    service.run(&["rollout", "--write", &yaml, &escaped]).await.exits(1).says("c.yaml:4: tenant/escapes").says("nothing was written");
    service.run(&["rollout", "--dry-run", "--write", &yaml]).await.exits(0).says("a.yaml:8: tenant/block from job@1 to job@10 (dry run)");
    assert_eq!(std::fs::read_to_string(&yaml).expect("the file"), before);
    service.run(&["rollout", "--write", &yaml, &json_file]).await.exits(0);
    let after = [block.replace("'job@1'", "'job@10'").as_str(), &tenant("flow", "job@10"), "---\n", &edited].concat();
    assert_eq!(std::fs::read_to_string(&yaml).expect("the file"), after, "a version that no roll-out has replaced stays");
    assert_eq!(std::fs::read_to_string(&json_file).expect("the file"), json.replace("job@1", "job@10"));
    service.run(&["apply", "-f", &json_file]).await.exits(0).says("tenant/json unchanged");
    service.run(&["apply", "--undo-rollout", "-f", &escaped]).await.exits(0).says("tenant/escapes configured");

    service.run(&["rollout", "job@11", "--cohort", "5"]).await.exits(2).says("such as 5%");
    service.run(&["rollout", "job@11", "--cohort", "50%,5%"]).await.exits(2).says("must be more than 50%");
    for mistyped in [&["rollout", "stauts"][..], &["rollout", "stauts", "job", "--watch"]] {
        service.run(mistyped).await.exits(2).says("did you mean `roadstead rollout status`?");
    }
    service.run(&["rollout", "job"]).await.exits(2).says("as in shop@3.2.0, or one of the subcommands status, list");
    service.run(&["rollout", "job@11", "status"]).await.exits(2).says("a subcommand comes first");
    service.run(&["rollout", "status", "shop-small"]).await.exits(3).says("has no roll-out");
    service.run(&["rollout", "pause", "job"]).await.exits(1).says("has ended");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_kubernetes_objects_of_the_bridge_are_written() {
    let service = Service::start_with(0, |_| {}).await;
    let fleet = [cluster("a", 100, ""), class("1", "true"), class("2", "true"), tenant("anvils", "job@1")];
    service.with_input("apply", &fleet.join("---\n")).await.exits(0);
    let objects = "apiVersion: v1\nkind: Namespace\nmetadata: {name: shops}\n---\napiVersion: roadstead.dev/v1\nkind: Tenant\n\
                   metadata: {name: anvils, namespace: shops, annotations: {roadstead.dev/take-over: 'true'}}\n\
                   spec: {owner: acme, labels: {plan: pro}, class: job@1}\n";
    let file = service.write("objects.yaml", objects);
    service.run(&["rollout", "job@2", "--write", &file]).await.exits(0);
    assert_eq!(std::fs::read_to_string(&file).expect("the file"), objects.replace("job@1", "job@2"));
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_warns_of_the_volumes_that_it_detaches_and_of_a_missing_soak_time() {
    let service = Service::start_with(0, |_| {}).await;
    let with_volume = format!("{}  volumes: [{{name: data, size: 1Mi}}]\n", class("1", "true"));
    service.with_input("apply", &[with_volume, class("2", "true"), tenant("shop", "job@1")].join("---\n")).await.exits(0);
    service
        .run(&["rollout", "job@2", "--dry-run"])
        .await
        .exits(0)
        .says("warning: job@2 detaches volume `data`")
        .says("without an observation time");
    assert!(!service.run(&["rollout", "job@2", "--dry-run", "--observe", "0s"]).await.err.contains("without an observation time"));
    service.stop().await;
}
