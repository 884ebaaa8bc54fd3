//! `plan` with clusters that really run and move their tenants, maintenance windows, and the policy's settings for plans.

use roadstead_cli::trial::agents::Capacities;
use roadstead_cli::trial::local::LocalClusters;
use serde_json::Value;

use super::*;

fn window(name: &str, spec: &str) -> String {
    format!("apiVersion: roadstead.dev/v1\nkind: MaintenanceWindow\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

/// Runs a command whose words are separated by spaces.
async fn run(service: &Service, command: &str) -> Ran {
    service.run(&command.split(' ').collect::<Vec<_>>()).await
}

async fn json(service: &Service, command: &str) -> Value {
    serde_json::from_str(&run(service, &format!("{command} -o json")).await.exits(0).out).expect("one JSON document")
}

/// Makes a plan, and returns `plan/NAME`.
async fn make(service: &Service, command: &str) -> String {
    run(service, &format!("plan {command} -o name")).await.exits(0).out.trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_is_read_compared_held_by_a_window_and_carried_out() {
    let mut service = Service::start_with(0, |_| {}).await;
    let own = |name| {
        format!(
            "apiVersion: roadstead.dev/v1\nkind: Cluster\nmetadata: {{name: {name}}}\nspec: {{provider: own, region: north, pool: home}}\n"
        )
    };
    let small_class = |version| {
        class(version, "exec sleep 1000").replace("cpu: 1, memory: 1Gi", "cpu: 10m, memory: 1Mi")
            + "  volumes: [{name: data, size: 1Mi, storage: fast}]\n"
    };
    let patient = policy("silentAfter: 1h, moves: {maxStop: 1h}");
    service.with_input("apply", &[own("old"), own("new"), small_class("1"), patient].join("---\n")).await.exits(0);
    let mut folders = LocalClusters::default();
    folders.follow(&mut service.trial, &service.client, &Capacities::default()).await.expect("agents");
    until_reported(&service.client).await.expect("reports");
    run(&service, "cordon new").await.exits(0);
    let tenants =
        [tenant("one", "job@1"), tenant("two", "job@1"), tenant("gone", "job@1"), tenant("pinned", "job@1, constraints: {cluster: old}")];
    service.with_input("apply --wait", &tenants.join("---\n")).await.exits(0);
    run(&service, "uncordon new").await.exits(0);
    // An agent reports that it can move tenants a moment after its first report.
    until_shown(&service, &["plan", "drain", "old", "--dry-run"], "old -> new: 3 tenants").await;

    let (small, drain) = (make(&service, "drain old --max-moves 1").await, make(&service, "drain old").await);
    let shown = run(&service, &format!("plan show {drain}")).await.exits(0).says("old -> new: 3 tenants, 3Mi").says("4 -> 1");
    shown
        .says("the source is drained")
        .says("it is pinned to its cluster")
        .says("Next: roadstead plan apply drain-")
        .says("leaves 1 tenant in old");
    run(&service, &format!("plan diff {small} {drain}")).await.exits(0).says("moves: 1 equal, 2 different").says("stays");
    assert_eq!(json(&service, "plan list").await["items"].as_array().map(Vec::len), Some(2));

    // These two windows are closed while the test runs, and are never open together.
    let hour = std::time::UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs() / 3600;
    let [early, late] = [6, 8].map(|ahead| format!("{0:02}:00-{0:02}:30 UTC", (hour + ahead) % 24));
    let windows = [
        window("early", &format!("times: ['{early}'], clusters: [old]")),
        window("late", &format!("times: ['Mon-Sun {late}'], classes: [job]")),
    ];
    service.with_input("apply", &windows.join("---\n")).await.exits(0).says("window/early created");
    run(&service, &format!("plan apply {drain}")).await.exits(1).says("never open together: early");
    run(&service, "delete window late").await.exits(0);
    run(&service, &format!("plan apply {drain}")).await.exits(0);
    service.with_input("apply", &windows[1]).await.exits(0);
    until_shown(&service, &["plan", "show", &drain], "State       Running").await;
    run(&service, &format!("plan show {drain}")).await.exits(0).says(&format!("never open together: early ({early}) and late"));
    run(&service, "uncordon old").await.exits(0).says(&format!("warning: {drain} still moves tenants out of old"));
    run(&service, "cordon old").await.exits(0);
    run(&service, "move one --dry-run").await.exits(1).says("its maintenance windows are never open together");
    run(&service, "drain old --dry-run").await.exits(0).says("4 cannot move").says("never open together: early");
    run(&service, &format!("describe {drain}")).await.exits(0).says("Applied by  admin:me");
    run(&service, &format!("plan pause {drain}")).await.exits(0).says("is paused: requested by admin:me");
    run(&service, "delete tenant gone").await.exits(0);
    run(&service, "delete windows early late").await.exits(0);
    run(&service, &format!("plan resume {drain}")).await.exits(0).says("is running");

    let watched = run(&service, &format!("plan apply {drain} --watch")).await.exits(1);
    watched.says("tenant/one is in new").says("tenant/gone is skipped: the tenant was deleted").says("1 of the 3 moves");
    run(&service, &format!("plan apply {drain} --watch")).await.exits(1).says("tenant/one is in new").says("1 of the 3 moves");
    let leftovers = "Done: it leaves 1 tenant in old; the sources keep the room and the old volumes of 2 tenants";
    run(&service, &format!("plan show {drain}")).await.exits(0).says(leftovers);
    run(&service, "plan failover old --dry-run").await.exits(0).says("gives up only their copies: 2 tenants");
    service.with_input("apply", &small_class("2")).await.exits(0);
    run(&service, "rollout job@2 --dry-run").await.exits(0).says("would change 3 of 3 tenants (dry run)\n");
    run(&service, "describe migration one").await.exits(0).says(" in old, kept until ");
    run(&service, "describe tenant one").await.exits(0).says("oldCopies:");
    run(&service, "migration finish one two").await.exits(0).says("tenant/one: the soak time has ended").says("tenant/two: the soak");
    run(&service, "get tenants --cluster new -o name").await.exits(0).says("tenant/one\ntenant/two\n");
    run(&service, "events two").await.exits(0).says("moves as part of plan drain-");
    assert_eq!(json(&service, &format!("plan abort {small}")).await["status"]["state"], "Aborted");
    folders.end().await;
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exit_codes_tell_an_empty_cluster_from_one_with_tenants_and_a_repeated_drain_passes_no_stop() {
    let mut service = Service::start_with(0, |_| {}).await;
    let own = |name| {
        format!(
            "apiVersion: roadstead.dev/v1\nkind: Cluster\nmetadata: {{name: {name}}}\nspec: {{provider: own, region: north, pool: home}}\n"
        )
    };
    let small = class("1", "exec sleep 1000").replace("cpu: 1, memory: 1Gi", "cpu: 10m, memory: 1Mi");
    let patient = policy("silentAfter: 1h, moves: {maxStop: 1h}");
    service.with_input("apply", &[own("old"), own("new"), small, patient].join("---\n")).await.exits(0);
    let mut folders = LocalClusters::default();
    folders.follow(&mut service.trial, &service.client, &Capacities::default()).await.expect("agents");
    until_reported(&service.client).await.expect("reports");
    run(&service, "cordon new").await.exits(0);
    let tied = "job@1, constraints: {together: [{tenant: app, topologyKey: cluster}]}";
    let tenants = [tenant("app", "job@1"), tenant("db", tied), tenant("pinned", "job@1, constraints: {cluster: old}")];
    service.with_input("apply --wait", &tenants.join("---\n")).await.exits(0);
    run(&service, "uncordon new").await.exits(0);
    until_shown(&service, &["plan", "drain", "old", "--dry-run"], "old -> new: 2 tenants").await;

    run(&service, "move app").await.exits(1).says("`roadstead move app db` moves them all");
    run(&service, "move app db --dry-run").await.exits(0);
    run(&service, "move app db --watch").await.exits(0).says("tenant/db moves from old to new");

    let plan = make(&service, "drain old").await;
    service.with_input("apply", &tenant("late", "job@1, constraints: {cluster: old}")).await.exits(0);
    run(&service, &format!("plan apply {plan} --watch")).await.exits(1).says("1 of them unforeseen").says("tenant/late: it has arrived");
    assert_eq!(json(&service, &format!("plan show {plan}")).await["totals"]["staying"], 2);
    run(&service, "delete tenant late").await.exits(0);
    run(&service, &format!("plan apply {plan} --wait")).await.exits(0).says("with --require-empty");
    run(&service, &format!("plan apply {plan} --wait --require-empty")).await.exits(1).says("tenant/pinned: it is pinned");

    run(&service, "drain old --wait").await.exits(1).says("tenants still run");
    run(&service, "drain old --stop").await.exits(0);
    run(&service, "drain old --keep-stopped").await.exits(1).says("continue it with `roadstead drain old`");
    run(&service, "delete tenant pinned").await.exits(0);
    run(&service, "drain old --wait").await.exits(0).says("--keep-stopped");
    run(&service, &format!("plan apply {plan} --wait --require-empty")).await.exits(0);
    folders.end().await;
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_are_applied_and_a_lost_cluster_fails_over_only_with_confirmations() {
    let service = one_tenant().await;
    let settings = "plans: {goals: {even: 400, spreadOwners: 50}, budget: {bytes: 1Ti, time: 4h, price: 12.5}, survive: cluster, soak: 1h}";
    let documents =
        [cluster("b", 100, ""), policy(settings), window("nights", "times: ['Sat,Sun 22:00-04:00 Europe/Berlin'], tenants: [z, a]")];
    service.with_input("apply --dry-run", &documents.join("---\n")).await.exits(0).says("window/nights created");
    service.with_input("apply", &documents.join("---\n")).await.exits(0);
    service.with_input("apply", &documents.join("---\n")).await.exits(0).says("policy/default unchanged").says("window/nights unchanged");
    assert_eq!(json(&service, "get policy").await["spec"]["plans"]["budget"]["price"], "12.5");
    run(&service, "get windows").await.exits(0).says("Sat,Sun 22:00-04:00 Europe/Berlin");
    service
        .with_input("apply", &window("odd", "times: ['Sunday 22:00-04:00 UTC'], tenants: [a]"))
        .await
        .exits(2)
        .says("spec.times[0]")
        .says("is no day");
    let mistyped = window("typo", "times: ['Sat, Sun 22:00-04:00 UTC'], clusters: [a, own-9], classes: [jop], tenants: [shop, nobody]");
    let warned = service.with_input("apply --dry-run", &mistyped).await.exits(0).says("`own-9` does not exist");
    let warned = warned.says("`jop` does not exist").says("`nobody` does not exist");
    assert_eq!(warned.err.matches("warning").count(), 3, "{}", warned.err);
    service.with_input("apply", &window("odd", "times: ['22:00-24:00 UTC'], tenants: [a]")).await.exits(2).says("is no time from 00:00");
    run(&service, "get headroom").await.exits(0).says("The fleet survives the loss of any one cluster");
    assert_eq!(json(&service, "get headroom region").await["losses"][0]["survives"], false);

    run(&service, "plan evacuate a").await.exits(2).says("as in eu-1/3");
    run(&service, "plan show drain-000000").await.exits(3).says("roadstead plan list");
    run(&service, "plan failover a --dry-run").await.exits(0).says("its data is only there");
    let failover = make(&service, "failover a").await;
    run(&service, &format!("plan apply {failover}")).await.exits(1).says("--confirm-stopped");
    run(&service, &format!("plan apply {failover} --confirm-stopped --watch")).await.exits(0).says("the loss was not accepted");
    run(&service, &format!("plan apply {failover} --confirm-stopped --wait --require-empty")).await.exits(1).says("of a stopped");
    run(&service, &format!("plan apply {failover} --confirm-stopped --accept-loss --watch")).await.exits(1).says("make a new plan");
    let failover = make(&service, "failover a").await;
    run(&service, &format!("plan apply {failover} --confirm-stopped --accept-loss --watch")).await.exits(0).says("tenant/shop is in b");
    run(&service, "get cluster a").await.exits(3);
    service.stop().await;
}
