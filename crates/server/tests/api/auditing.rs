//! The audit log of a real replica.

use std::collections::BTreeSet;

use roadstead_api::v1;
use roadstead_server::audit::is_recorded;
use roadstead_server::auth::TABLE;
use roadstead_wire::identity::CALLER_ADDRESS;
use serde_json::{Value, json};
use tonic::Request;

use crate::api::authorisation::check_role;
use crate::api::world::{Placement, World, place, spec};
use crate::harness::until;

/// All lines, once one of them is wanted.
async fn lines(world: &World, is_wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
    let read = || {
        let text = std::fs::read_to_string(world.group.replicas[0].data.join("audit.log")).ok().filter(|it| it.ends_with('\n'))?;
        Some(Vec::from_iter(text.lines().map(|line| serde_json::from_str(line).unwrap())))
    };
    until("the audit log has the line", || std::future::ready(read().filter(|all: &Vec<Value>| all.iter().any(&is_wanted)))).await
}

fn pick(line: &Value, fields: &str) -> Value {
    fields.split(' ').map(|field| line[field].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_change_sensitive_read_and_refusal_has_a_line() {
    let world = World::empty(1).await;
    let (admin, issuer) = (world.connect("admin", "walker", &[]).await, world.connect("issuer", "refused", &[]).await);
    let short = |rpc: &str| rpc.rsplit('/').next().unwrap().to_owned();
    let public = || TABLE.iter().map(|(rpc, _)| *rpc).filter(|rpc| rpc.starts_with("roadstead"));
    let mut expected = BTreeSet::new();
    for rpc in public() {
        let (service, name) = rpc.trim_start_matches("roadstead.v1.").split_once('/').unwrap();
        let is_change = roadstead_wire::json::method(service, name).unwrap().input().get_field_by_name("request_id").is_some();
        assert!(is_recorded(rpc) || !is_change && !["GetOutputs", "GetLogs", "Backup"].contains(&name), "{rpc}");
        check_role(&issuer, rpc).await.unwrap_err();
        if check_role(&admin, rpc).await.is_err() || is_recorded(rpc) {
            expected.insert(short(rpc));
        }
    }
    let ended = |all: &[Value], caller: &str| -> BTreeSet<String> {
        let own = all.iter().filter(|line| line["caller"] == caller && line["event"] == "end");
        own.map(|line| line["method"].as_str().unwrap().to_owned()).collect()
    };
    let wanted = [expected, public().map(short).collect()];
    until("each call has its last line", || async {
        let all = lines(&world, |_| true).await;
        ([ended(&all, "admin:walker"), ended(&all, "issuer:refused")] == wanted).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_names_its_caller_and_the_caller_cannot_choose_its_address() {
    let mut world = World::with_clusters(1, 1).await;
    let spec = Some(v1::TenantSpec { values_json: r#"{"plan": "large"}"#.into(), ..spec("acme") });
    world.placement.place_tenant(v1::PlaceTenantRequest { spec, ..place("anvils", "") }).await.unwrap();
    let message =
        v1::ReleaseTenantRequest { name: "anvils".into(), purge: true, request_id: place("", "").request_id, ..Default::default() };
    let mut request = Request::new(message.clone());
    request.metadata_mut().insert(CALLER_ADDRESS, "192.0.2.1".parse().unwrap());
    let mut alice = Placement::new(world.connect("operator", "alice", &[]).await);
    let revision = alice.release_tenant(request).await.unwrap().into_inner().revision.unwrap();

    let all = lines(&world, |line| line["caller"] == "operator:alice" && line["event"] == "end").await;
    let own = Vec::from_iter(all.iter().filter(|line| line["caller"] == "operator:alice"));
    let shown = Vec::from_iter(own.iter().map(|line| pick(line, "event method name purge requestId result revision")));
    let line =
        |event, result: Value, revision: Value| json!([event, "ReleaseTenant", "anvils", true, message.request_id, result, revision]);
    assert_eq!(shown, [line("begin", Value::Null, Value::Null), line("end", "OK".into(), format!("0.{}", revision.index).into())]);
    assert!(own[0]["address"].as_str().unwrap().starts_with("127.0.0.1:") && own[0]["call"] == own[1]["call"]);
    assert!(!json!(all).to_string().contains("large"), "a line shows values");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_placement_of_a_stream_has_its_own_lines() {
    let world = World::with_clusters(1, 1).await;
    let requests =
        [(1, "acme"), (2, "bolt")].map(|(sequence, owner)| v1::PlaceTenantsRequest { sequence, place: Some(place(owner, owner)) });
    let mut client = Placement::new(world.connect("client", "shop", &["acme"]).await);
    let mut answers = client.place_tenants(futures::stream::iter(requests)).await.unwrap().into_inner();
    while answers.message().await.unwrap().is_some() {}

    let all = lines(&world, |line| line["caller"] == "client:shop" && line["event"] == "end" && line["sequence"].is_null()).await;
    let mut shown = Vec::from_iter(all.iter().filter(|line| line["sequence"].is_number()).map(|it| pick(it, "sequence event name reason")));
    shown.sort_by_key(Value::to_string);
    let expected =
        json!([[1, "begin", "acme", null], [1, "end", null, null], [2, "begin", "bolt", null], [2, "end", null, "OWNER_NOT_ALLOWED"]]);
    assert_eq!(json!(shown), expected);
}
