//! Commands that would lose data or undo a safeguard fail or warn.

mod dry_runs;
mod warnings;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn output_that_cannot_be_written_is_an_error() {
    let service = one_tenant().await;
    let folder = tempfile::tempdir().expect("folder");
    // The limit on the size of files makes writes fail as a full disk does.
    let limited = |command: &str| {
        let script = format!("trap '' XFSZ; ulimit -f 1; exec \"$0\" {command}");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, env!("CARGO_BIN_EXE_roadstead")]).current_dir(folder.path());
        Ran::new(&[command], shell.env("ROADSTEAD_CONFIG", &service.config).env_remove("ROADSTEAD_SERVER").output().expect("run"))
    };
    limited("admin backup -o fleet.backup").exits(1).says("cannot write fleet.backup");
    assert_eq!(folder.path().read_dir().expect("folder").count(), 0);
    limited("get classes -o yaml > classes.yaml").exits(1).says("cannot write to stdout");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_document_undoes_no_safeguard() {
    let service = one_tenant().await;
    let save = async |object: &str| service.run(&["get", object, "-o", "yaml"]).await.exits(0).out;
    let saved = save("cluster/a").await;
    for mark in ["highWater: 800", "highWater: 700"] {
        service.with_input("apply", &saved.replace("highWater: 900", mark)).await.exits(0).says("configured");
    }
    service.with_input("apply", &cluster("a", 100, ", cordoned: true, draining: true")).await.exits(0);
    for (command, code) in [("apply", 4), ("apply --dry-run", 4), ("diff", 1)] {
        service.with_input(command, &saved).await.exits(code).says("would lift the cordon and end the drain");
    }
    service.with_input("apply", &save("cluster/a").await.replace("cordoned: true", "cordoned: false")).await.exits(0).says("configured");

    let saved = save("tenant/shop").await;
    service.with_input("apply", &tenant("shop", "shop-small@1.0.0, deletionProtection: true")).await.exits(0);
    service.with_input("apply", &saved).await.exits(4).says("would remove the deletion protection");
    service.with_input("apply", &tenant("shop", "shop-small@1.0.0")).await.exits(0).says("configured");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_detached_volume_is_named() {
    let service = one_tenant().await;
    let documents = |version: &str, volume: &str| {
        let class = class(version, "true") + &format!("  volumes: [{{name: {volume}, size: 1Gi}}]\n");
        [class, tenant("worker", &format!("job@{version}"))].join("---\n")
    };
    assert!(!service.with_input("apply", &documents("1", "data")).await.exits(0).err.contains("detaches"));
    service.with_input("apply", &documents("2", "db")).await.exits(2).says("add Volume/data to spec.drops");
    let meant = documents("2", "db").replace("  volumes:", "  drops: [Volume/data]\n  volumes:");
    for (command, code) in [("diff", 1), ("apply --dry-run", 0), ("apply", 0)] {
        let ran = service.with_input(command, &meant).await.exits(code).says("Nothing is copied to volume `db`");
        ran.says("tenant/worker: the change from job@1 to job@2 detaches volume `data`").says("class/job@2: the change");
    }
    service.run(&["events", "worker"]).await.exits(0).says("class changed from job@1 to job@2; volume data detached");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_class_needs_no_version_and_names_the_detached_volume_once() {
    let service = one_tenant().await;
    let with_volume = class("1", "true") + "  volumes: [{name: data, size: 1Gi}]\n";
    let other = class("7", "true").replace("job", "task");
    service.with_input("apply", &[with_volume, other, tenant("worker", "job@1")].join("---\n")).await.exits(0);
    for (command, code) in [("diff", 1), ("apply --dry-run", 0), ("apply", 0)] {
        let ran = service.with_input(command, &tenant("worker", "task")).await.exits(code);
        assert_eq!(ran.err.matches("task@7 detaches volume `data`").count(), 1, "{command}: {}", ran.err);
    }
    service.with_input("apply", &tenant("worker", "task@7")).await.exits(0).says("unchanged");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_refuses_what_apply_refuses() {
    let service = one_tenant().await;
    service.with_input("apply", &policy("quotas: {acme: {tenants: 2}}")).await.exits(0);
    let no_nodes = cluster("b", 1, "").replace("allocatable:", "nodes: [{count: 0, cpu: 1, memory: 1Gi}], allocatable:");
    let two = ["one", "two"].map(|name| tenant(name, "shop-small@1.0.0")).join("---\n");
    for command in ["apply --dry-run", "apply"] {
        service.with_input(command, &no_nodes).await.exits(2).says("nodes[0].count").says("nothing was sent");
        service.with_input(command, &two).await.exits(1).says("the quota of owner").says("1 of 2 documents");
        service.with_input(command, &cluster(&"c".repeat(63), 1, "")).await.exits(0);
    }
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_waits_for_accepted_tenants_although_another_is_refused() {
    let service = one_tenant().await;
    let documents = [tenant("new", "shop-small@1.0.0"), tenant("shop", "shop-small@1.0.0").replace("acme", "globex")].join("---\n");
    let texts = ["1 of 2 documents were not applied", "1 of 1 tenants are not in their desired state yet"];
    service.time_out(&["apply", "--wait", "-f", &service.write("input.yaml", documents)], 5, &texts, &[]).await.exits(1);
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_warns_of_a_certificate_that_expires_soon() {
    let service = Service::start_with(0, |trial| {
        let mut pki = roadstead_cli::pki::Store::open(&trial.folder.join("pki")).expect("the authority");
        trial.plans[0].files = pki.ensure(&Subject::new(Role::Replica, "brief"), 10).expect("a certificate");
    })
    .await;
    let ran = service.run(&["admin", "status"]).await.exits(0).says("authority: valid until 2").says("issuer: valid until 2");
    let due: Vec<&str> = ran.out.lines().filter(|line| line.contains("RENEW IT NOW")).collect();
    assert!(matches!(due[..], [line] if line.contains("replica: valid until 2")), "{}", ran.out);
    service.stop().await;
}
