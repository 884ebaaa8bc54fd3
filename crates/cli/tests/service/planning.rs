//! `plan` with clusters that really run and move their tenants, maintenance windows, and the policy's settings for plans.

use roadstead_cli::trial::agents::Capacities;
use roadstead_cli::trial::local::LocalClusters;

use super::*;

fn window(name: &str, spec: &str) -> String {
    format!("apiVersion: roadstead.dev/v1\nkind: MaintenanceWindow\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

/// Makes a plan, and returns `plan/NAME`.
async fn make(service: &Service, command: &str) -> String {
    service.line(&format!("plan {command} -o name")).await.exits(0).out.trim().to_owned()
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
    service.line("cordon new").await.exits(0);
    let tenants =
        [tenant("one", "job@1"), tenant("two", "job@1"), tenant("gone", "job@1"), tenant("pinned", "job@1, constraints: {cluster: old}")];
    service.with_input("apply --wait", &tenants.join("---\n")).await.exits(0);
    service.line("uncordon new").await.exits(0);
    // An agent reports that it can move tenants a moment after its first report.
    until_shown(&service, &["plan", "drain", "old", "--dry-run"], "old -> new: 3 tenants").await;

    let (small, drain) = (make(&service, "drain old --max-moves 1").await, make(&service, "drain old").await);
    let shown = service.line(&format!("plan status {drain}")).await.exits(0).says("old -> new: 3 tenants, 3Mi").says("4 -> 1");
    shown
        .says("the source is drained")
        .says("it is pinned to its cluster")
        .says("Next: roadstead plan apply drain-")
        .says("leaves 1 tenant in old");
    service.line(&format!("plan diff {small} {drain}")).await.exits(0).says("moves: 1 equal, 2 different").says("stays");
    assert_eq!(service.json("plan list").await["items"].as_array().map(Vec::len), Some(2));

    // These two windows are closed while the test runs, and are never open together.
    let hour = std::time::UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs() / 3600;
    let [early, late] = [6, 8].map(|ahead| format!("{0:02}:00-{0:02}:30 UTC", (hour + ahead) % 24));
    let windows = [
        window("early", &format!("times: ['{early}'], clusters: [old]")),
        window("late", &format!("times: ['Mon-Sun {late}'], classes: [job]")),
    ];
    service.with_input("apply", &windows.join("---\n")).await.exits(0).says("window/early created");
    service.line(&format!("plan apply {drain}")).await.exits(1).says("never open together: early");
    service.line("delete window late").await.exits(0);
    service.line(&format!("plan apply {drain}")).await.exits(0);
    service.with_input("apply", &windows[1]).await.exits(0);
    until_shown(&service, &["plan", "show", &drain], "State       Running").await;
    service.line(&format!("plan status {drain}")).await.exits(0).says(&format!("never open together: early ({early}) and late"));
    service.line("uncordon old").await.exits(0).says(&format!("warning: {drain} still moves tenants out of old"));
    service.line("cordon old").await.exits(0);
    service.line("move one --dry-run").await.exits(1).says("its maintenance windows are never open together");
    service.line("drain old --dry-run").await.exits(0).says("4 cannot move").says("never open together: early");
    service.line(&format!("describe {drain}")).await.exits(0).says("Applied by  admin:me");
    service.line(&format!("plan pause {drain}")).await.exits(0).says("is paused: requested by admin:me");
    service.line("delete tenant gone").await.exits(0);
    service.line("delete windows early late").await.exits(0);
    service.line(&format!("plan resume {drain}")).await.exits(0).says("is running");

    let watched = service.line(&format!("plan apply {drain} --watch")).await.exits(1);
    watched.says("tenant/one is in new").says("tenant/gone is skipped: the tenant was deleted").says("1 of the 3 moves");
    service.line(&format!("plan apply {drain} --watch")).await.exits(1).says("tenant/one is in new").says("1 of the 3 moves");
    let leftovers = "Done: it leaves 1 tenant in old; the sources keep the room and the old volumes of 2 tenants";
    service.line(&format!("plan status {drain}")).await.exits(0).says(leftovers);
    service.line("plan failover old --dry-run").await.exits(0).says("gives up only their copies: 2 tenants");
    service.with_input("apply", &small_class("2")).await.exits(0);
    service.line("rollout job@2 --dry-run").await.exits(0).says("would change 3 of 3 tenants (dry run)\n");
    service.line("describe migration one").await.exits(0).says(" in old, kept until ");
    service.line("describe tenant one").await.exits(0).says("oldCopies:");
    service
        .line("migration finish one two --wait")
        .await
        .exits(0)
        .says("tenant/two: the soak time has ended")
        .says("one has no old volumes");
    service.line("get tenants --cluster new -o name").await.exits(0).says("tenant/one\ntenant/two\n");
    service.line("events two").await.exits(0).says("moves as part of plan drain-");
    assert_eq!(service.json(&format!("plan abort {small} --wait")).await["status"]["state"], "Aborted");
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
    service.line("cordon new").await.exits(0);
    let tied = "job@1, constraints: {together: [{tenant: app, topologyKey: cluster}]}";
    let tenants = [tenant("app", "job@1"), tenant("db", tied), tenant("pinned", "job@1, constraints: {cluster: old}")];
    service.with_input("apply --wait", &tenants.join("---\n")).await.exits(0);
    service.line("uncordon new").await.exits(0);
    until_shown(&service, &["plan", "drain", "old", "--dry-run"], "old -> new: 2 tenants").await;

    service.line("move app").await.exits(1).says("`roadstead move app db` moves them all");
    service.line("move app db --dry-run").await.exits(0);
    service.line("move app db --hold").await.exits(0);
    service.line("wait migration app db --for ready").await.exits(0).says("tenant/db is ready for `roadstead migration switch db`");
    assert_eq!(service.json("migration status migration/app").await["spec"]["hold"], true);
    service.line("migration abort app db --wait").await.exits(0).says("tenant/app is Running\ntenant/db is Running\n");
    service.line("move app db --watch").await.exits(0).says("tenant/db moves from old to new");
    service.line("wait migration app db").await.exits(0).says("tenant/db runs in new");

    let plan = make(&service, "drain old").await;
    service.line(&format!("wait {plan}")).await.exits(1).says("is not applied");
    service.with_input("apply", &tenant("late", "job@1, constraints: {cluster: old}")).await.exits(0);
    service.line(&format!("plan apply {plan} --watch")).await.exits(1).says("1 of them unforeseen").says("tenant/late: it has arrived");
    assert_eq!(service.json(&format!("plan status {plan}")).await["totals"]["staying"], 2);
    service.line("delete tenant late").await.exits(0);
    service.line(&format!("plan apply {plan} --wait")).await.exits(0).says("with --require-empty");
    service.line(&format!("plan apply {plan} --wait --require-empty")).await.exits(1).says("tenant/pinned: it is pinned");

    service.line("drain old --wait").await.exits(1).says("tenants still run");
    service.line("drain old --stop").await.exits(0);
    service.line("get drains").await.exits(0).says("Stopped");
    service.line("drain old --keep-stopped").await.exits(1).says("continue it with `roadstead drain old`");
    service.line("delete tenant pinned").await.exits(0);
    service.line("drain old --wait").await.exits(0).says("--keep-stopped").says("cluster/old is drained");
    service.line(&format!("wait drain/old {plan}")).await.exits(0);
    service.line("rebalance --wait").await.exits(0).says("no cluster stays above");
    service.line(&format!("plan apply {plan} --wait --require-empty")).await.exits(0);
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
    assert_eq!(service.json("get policy").await["spec"]["plans"]["budget"]["price"], "12.5");
    service.line("get windows").await.exits(0).says("Sat,Sun 22:00-04:00 Europe/Berlin");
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
    service.line("get headroom").await.exits(0).says("The fleet survives the loss of any one cluster");
    assert_eq!(service.json("get headroom region").await["losses"][0]["survives"], false);

    service.line("plan evacuate a").await.exits(2).says("as in eu-1/3");
    service.line("plan show drain-000000").await.exits(3).says("roadstead plan list");
    service.line("plan failover a --dry-run").await.exits(0).says("its data is only there");
    let failover = make(&service, "failover a").await;
    service.line(&format!("plan apply {failover}")).await.exits(1).says("--confirm-stopped");
    service.line(&format!("plan apply {failover} --confirm-stopped --watch")).await.exits(0).says("the loss was not accepted");
    service.line(&format!("plan apply {failover} --confirm-stopped --wait --require-empty")).await.exits(1).says("of a stopped");
    service.line(&format!("plan apply {failover} --confirm-stopped --accept-loss --watch")).await.exits(1).says("make a new plan");
    let failover = make(&service, "failover a").await;
    service.line(&format!("plan apply {failover} --confirm-stopped --accept-loss --watch")).await.exits(0).says("tenant/shop is in b");
    service.line("get cluster a").await.exits(3);
    service.stop().await;
}
