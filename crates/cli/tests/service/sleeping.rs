//! `sleep`, `wake`, and the tables that show sleepers and spares. The tests report in the place of an agent.

use roadstead_core::model::sleep::{Activity, SeenSleep, SleepCommand};
use roadstead_core::model::{Name, ObservedPhase, ObservedTenant, Report};

use super::states::assert_metric;
use super::*;

/// Reports that a tenant of the cluster `a` runs, has this activity, and has carried out its order.
async fn report(service: &Service, name: &str, activity: Activity) {
    let handle = service.running[0].handle();
    let state = handle.read(true).await.expect("a state");
    let tenant = state.tenant(name).expect("a tenant");
    let (id, epoch) = (tenant.id, tenant.phase.binding().expect("a place").epoch);
    let answered = state.sleep_of(id).and_then(|sleep| sleep.order).map(|(given, _)| given).unwrap_or_default();
    let (cluster, uid) = (Name::new("a").expect("a name"), "model-a".to_owned());
    let tenants = vec![ObservedTenant { id, epoch, phase: ObservedPhase::Running }];
    let runs = Report { cluster: cluster.clone(), uid: uid.clone(), capacity: None, tenants, by_agent: false, complete: None };
    let sleeps = SleepCommand::Report { cluster, uid, tenants: vec![SeenSleep { id, epoch, activity, answered }] };
    for ask in [Ask::Report(Box::new(runs)), Ask::Sleep(sleeps)] {
        handle.submit(Request { principal: Principal::new("agent:a").expect("a principal"), retry: None, ask }).await.expect("reported");
    }
}

/// Runs `sleep shop --wait`, and answers its order with this activity.
async fn sleep_answered_with(service: &Service, activity: Activity) -> Ran {
    let answer = async {
        until_shown(service, &["get", "tenant", "shop", "-o", "yaml"], "order: Sleep").await;
        report(service, "shop", activity).await;
    };
    tokio::join!(service.line("sleep shop --wait"), answer).0
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_a_change_of_labels_wakes_no_sleeper() {
    let service = one_tenant().await;
    report(&service, "shop", Activity::Asleep).await;
    let document = service.line("get tenant shop -o yaml").await.out.replacen("metadata:\n", "metadata:\n  labels: {plan: pro}\n", 1);
    service.with_input("apply --wait", &document).await.exits(0).says("configured");
    let sleep = service.json("get tenant shop").await["status"]["sleep"].take();
    assert!(sleep.is_object() && sleep.get("order").is_none(), "{sleep}");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_is_put_to_sleep_shown_as_asleep_and_woken() {
    let service = one_tenant().await;
    assert_ne!(service.line("sleep shop").await.says("sleep").code, 0, "its agent has not reported that it may sleep");
    report(&service, "shop", Activity::Awake).await;
    sleep_answered_with(&service, Activity::Awake).await.exits(1).says("tenant/shop is Running: a request, a connection or a Job");
    sleep_answered_with(&service, Activity::Asleep).await.exits(0).says("tenant/shop ordered to sleep\ntenant/shop is Asleep\n");

    assert_eq!(service.line("get tenants --phase asleep -o name").await.out, "tenant/shop\n");
    assert_eq!(service.line("get tenants --phase running -o name").await.out, "");
    let pool = "apiVersion: roadstead.dev/v1\nkind: Pool\nmetadata: {name: home}\nspec: {kind: home, sleepShare: 20}\n";
    service.with_input("apply", pool).await.exits(0).says("configured");
    service.with_input("apply", pool).await.exits(0).says("unchanged");
    let sleep = service.json("get pool home").await["status"]["sleep"].take();
    assert!(sleep["asleep"] == 1 && sleep["saved"]["cpu"] != sleep["idle"]["cpu"] && sleep["saved"]["cpu"] != 0, "{sleep}");
    service.line("top pools").await.exits(0).says("CPU SAVED").says("20%");
    assert_metric(&service, "roadstead_sleepers{pool=\"home\",state=\"asleep\"} 1").await;

    assert_eq!(service.json("wake shop").await["status"]["sleep"]["order"], "Wake");
    service.line("hibernate shop").await.exits(0);
    service.line("sleep shop").await.exits(1).says("`roadstead wake shop` starts it");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_apply_that_waits_wakes_a_sleeper_only_for_an_untried_change() {
    let service = one_tenant().await;
    report(&service, "shop", Activity::Asleep).await;
    let mut shop = service.json("get tenant shop").await;
    shop = serde_json::json!({"apiVersion": shop["apiVersion"], "kind": "Tenant", "metadata": {"name": "shop"}, "spec": shop["spec"]});
    service.with_input("apply --wait", &shop.to_string()).await.exits(0).says("is Asleep");
    shop["spec"]["hostnames"] = serde_json::json!(["new.example"]);
    service.with_input("apply", &shop.to_string()).await.exits(0).says("configured");
    service.with_input("apply --wait --timeout 1s", &shop.to_string()).await.exits(5).says("unchanged");
    assert_eq!(service.json("get tenant shop").await["status"]["sleep"]["order"], "Wake");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn place_says_that_it_took_a_spare_and_the_namespace_stays() {
    let service = one_tenant().await;
    service.with_input("apply", &(class("1", "exec sleep 1000") + "  spares: 1\n")).await.exits(0);
    // The service starts spares only in clusters with an agent.
    let (cluster, uid) = (Name::new("a").expect("a name"), "model-a".to_owned());
    let ask = Ask::Report(Box::new(Report { cluster, uid, capacity: None, tenants: Vec::new(), by_agent: true, complete: None }));
    let request = Request { principal: Principal::new("agent:a").expect("a principal"), retry: None, ask };
    service.running[0].handle().submit(request).await.expect("reported");
    until_shown(&service, &["get", "spares"], "spare-").await.says("job@1 in pool home: 0 of 1 ready, 1 starting");
    let spare = service.json("get spares").await;
    report(&service, spare["metadata"]["name"].as_str().expect("a name"), Activity::CannotSleep).await;
    assert_metric(&service, "roadstead_spares{class=\"job\",scope=\"home\",state=\"ready\"} 1").await;
    assert_metric(&service, "roadstead_tenants 1").await;

    service.line("place new --owner acme --class job@1 --hostname new.example").await.exits(0).says("took a spare");
    let taken = service.json("get tenant new").await;
    assert_eq!(taken["status"]["namespace"], spare["status"]["namespace"]);
    assert_eq!(taken["spec"]["hostnames"][0], "new.example");
    service.line("events new").await.exits(0).says("spare-taken");
    service.stop().await;
}
