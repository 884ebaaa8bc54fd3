//! Cloud settings of pools, orders, reports about them, and the bill.

use roadstead_api::v1;
use roadstead_api::v1::agent_service_client::AgentServiceClient;
use roadstead_api::v1::spill_service_client::SpillServiceClient;
use roadstead_core::model::SUPPORTED_LEVEL;
use tonic::Code;

use crate::api::moving;
use crate::api::retrying::RetryingChannel;
use crate::api::world::{World, fields, put_cluster, put_pool, report, spec};
use crate::harness::until;

type Spill = SpillServiceClient<RetryingChannel>;

/// Settings whose limit pays for one node, which holds one tenant.
fn cloud() -> v1::CloudSpec {
    v1::CloudSpec {
        currency: "EUR".into(),
        node_hour_micros: 1_000_000,
        hour_limit_micros: Some(1_500_000),
        max_clusters: 1,
        max_nodes: 5,
        node: Some(v1::Resources { cpu_millicores: 200, memory_bytes: 1 << 30, pods: 10, storage_bytes: 1 << 30, attachments: 5 }),
        cluster: put_cluster("pattern", "").cluster.unwrap().spec,
        template: r#"{"any":"text"}"#.into(),
        ..Default::default()
    }
}

fn put_burst(cloud: Option<v1::CloudSpec>) -> v1::PutPoolRequest {
    let mut request = put_pool("aws");
    request.pool.as_mut().unwrap().spec = Some(v1::PoolSpec { kind: v1::pool_spec::Kind::Burst.into(), cloud, ..Default::default() });
    request
}

/// A fleet without clusters, at the newest feature level.
async fn world() -> (World, Spill) {
    let world = World::with_clusters(1, 0).await;
    let spill = connect_at_newest_level(&world).await;
    (world, spill)
}

pub(crate) async fn connect_at_newest_level(world: &World) -> Spill {
    until("the newest feature level", || async {
        let status = world.admin.clone().get_status(v1::GetStatusRequest::default()).await.unwrap().into_inner();
        (status.feature_level == u32::from(SUPPORTED_LEVEL.0)).then_some(())
    })
    .await;
    Spill::new(world.connect("operator", "spill", &[]).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cloud_settings_stay_unless_a_request_replaces_or_removes_them() {
    let (mut world, _) = world().await;
    let mut put =
        async |cloud| world.fleet.put_pool(put_burst(cloud)).await.map(|answer| answer.into_inner().pool.unwrap().spec.unwrap().cloud);
    let stored = put(Some(cloud())).await.unwrap().unwrap();
    assert_eq!((stored.probability_permille, stored.max_cluster_nodes, &stored.template), (990, 5, &cloud().template));
    assert_eq!((stored.isolation(), stored.waiting.map(|goal| goal.permille)), (v1::Isolation::Required, Some(10)));
    assert_eq!(put(None).await.unwrap(), Some(stored));
    let error = put(Some(v1::CloudSpec { node_hour_micros: u64::MAX, ..cloud() })).await.unwrap_err();
    assert_eq!(fields(&error), ["pool.spec.cloud.node_hour_micros"]);
    assert_eq!(put(Some(v1::CloudSpec::default())).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_tenants_cause_an_order_and_a_reached_limit_shows_everywhere() {
    let (mut world, mut spill) = world().await;
    world.tolerate_silence(None).await;
    world.place("first", "acme").await;
    world.place("second", "acme").await;
    world.fleet.put_pool(put_burst(Some(cloud()))).await.unwrap();
    let listed = until("an order", || async {
        let listed = spill.clone().list_orders(v1::ListOrdersRequest::default()).await.unwrap().into_inner();
        (!listed.orders.is_empty()).then_some(listed)
    })
    .await;
    assert_eq!((&*listed.orders[0].name, listed.orders[0].nodes, &listed.templates["aws"]), ("aws-1", 1, &cloud().template));

    world.fleet.report_capacity(report("aws-1")).await.unwrap();
    let ready = v1::OrderReport { progress: v1::OrderProgress::Ready.into(), nodes: 1, ready_nodes: 1, message: "a\nb".repeat(500) };
    let request = v1::ReportOrderRequest { name: "aws-1".into(), pool: "aws".into(), report: Some(ready) };
    let order = spill.report_order(request.clone()).await.unwrap().into_inner().order.unwrap();
    assert_eq!((order.stage(), order.hour_micros), (v1::OrderStage::Ready, 1_000_000));
    let unspecified = v1::ReportOrderRequest { report: Some(v1::OrderReport::default()), ..request };
    assert_eq!(fields(&spill.report_order(unspecified).await.unwrap_err()), ["report.progress"]);
    let fill = |cluster: &str| v1::GetFillHistoryRequest { cluster: cluster.into(), ..Default::default() };
    until("the rented cluster is full", || async {
        let history = spill.clone().get_fill_history(fill("aws-1")).await.unwrap().into_inner().clusters.remove(0);
        (history.peak_percent.last() == Some(&100) && history.full_time.is_some()).then_some(())
    })
    .await;
    assert_eq!(spill.get_fill_history(fill("unknown")).await.unwrap_err().code(), Code::NotFound);

    let spend = spill.get_spend(v1::GetSpendRequest::default()).await.unwrap().into_inner().pools.remove(0);
    let shortage = spend.shortage.unwrap();
    assert_eq!((spend.nodes, spend.hour_micros, &*shortage.cause), (1, 1_000_000, "hour_limit"));
    assert!(world.get("second").await.status.unwrap().reason.ends_with(&shortage.message));
    let status = world.admin.get_status(v1::GetStatusRequest::default()).await.unwrap().into_inner();
    assert_eq!(status.capacity_warnings, [shortage.message]);

    for (problem, expected) in [("no\nclass", &["the next order of pool aws may fail: no class"][..]), ("", &[])] {
        spill.report_pool(v1::ReportPoolRequest { pool: "aws".into(), problem: problem.into() }).await.unwrap();
        assert_eq!(spill.get_spend(v1::GetSpendRequest::default()).await.unwrap().into_inner().pools[0].warnings, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_and_a_drain_warn_of_egress_beyond_the_monthly_limit() {
    let (mut world, mut moves) = moving::world().await;
    let mut spill = connect_at_newest_level(&world).await;
    let mut cloud = v1::CloudSpec { month_limit_micros: Some(1), ..cloud() };
    cloud.cluster.as_mut().unwrap().region = "far".into();
    let mut pool = put_burst(Some(cloud));
    pool.pool.as_mut().unwrap().spec.as_mut().unwrap().egress_price_micros = Some(1_000_000);
    world.fleet.put_pool(pool).await.unwrap();
    let found = v1::OrderReport { progress: v1::OrderProgress::Joining.into(), nodes: 1, ..Default::default() };
    spill.report_order(v1::ReportOrderRequest { name: "aws-1".into(), pool: "aws".into(), report: Some(found) }).await.unwrap();
    let adopt = v1::AdoptTenantRequest { name: "far".into(), spec: Some(spec("acme")), cluster: "aws-1".into(), ..Default::default() };
    world.placement.adopt_tenant(adopt).await.unwrap();
    let support = v1::ObserveRequest { uid: "uid-aws-1".into(), mover_support: Some(v1::MoverSupport::default()), ..Default::default() };
    AgentServiceClient::new(world.connect("agent", "aws-1", &[]).await).observe(support).await.unwrap();

    let expected = ["the egress costs 0.01 EUR, but spendingLimit.month of pool aws leaves only 0.00 EUR after rent and other moves"];
    let drain = moves.get_drain(v1::GetDrainRequest { name: "aws-1".into(), ..Default::default() }).await.unwrap().into_inner().drain;
    assert_eq!(drain.unwrap().warnings, expected);
    // Only dry runs are compared: a real move that is retried finds its tenant moving, and gets no warning.
    let dry_run = |tenant| v1::MoveTenantRequest { dry_run: true, ..moving::to(tenant, "c1") };
    assert_eq!(moves.move_tenant(dry_run("far")).await.unwrap().into_inner().warnings, expected);
    let spend = spill.get_spend(v1::GetSpendRequest::default()).await.unwrap().into_inner().pools.remove(0);
    assert!(spend.warnings.concat().contains("crosses its spending limit per month"), "{spend:?}");
    assert!(moves.move_tenant(dry_run("a")).await.unwrap().into_inner().warnings.is_empty());
}
