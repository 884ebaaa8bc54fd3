//! Plans, their policy, maintenance windows and headroom.

use roadstead_api::v1;
use roadstead_api::v1::control_plan_request::Action;
use roadstead_api::v1::plan_service_client::PlanServiceClient;
use roadstead_core::model::maintenance::ClockLag;
use roadstead_core::model::plan::PlanRequest;
use roadstead_core::model::{Ask, Timestamp};
use roadstead_server::metrics::Metrics;
use tonic::Code;

use crate::api::retrying::RetryingChannel;
use crate::api::world::{World, fields, new_id, put_cluster, reason};
use crate::harness::{expect_done, until, with_id};

type Plans = PlanServiceClient<RetryingChannel>;

/// The fleet of [`crate::api::moving::world`]: tenants `a`, `b` and `c` in `c0`, and one move at a time. No agent copies, so a move never ends.
async fn world() -> (World, Plans) {
    let (mut world, _) = crate::api::moving::world().await;
    put_policy(&mut world, None).await.unwrap();
    let client = Plans::new(world.connect("operator", "o", &[]).await);
    (world, client)
}

/// Replaces the policy by one in which no cluster becomes silent during a test.
async fn put_policy(world: &mut World, plans: Option<v1::PlanPolicy>) -> Result<v1::PlanPolicy, tonic::Status> {
    let silent_after = Some(prost_types::Duration { seconds: 3600, nanos: 0 });
    let policy = Some(v1::Policy { spec: Some(v1::PolicySpec { plans, silent_after, ..Default::default() }), revision: None });
    let answer = world.fleet.put_policy(v1::PutPolicyRequest { policy, ..Default::default() }).await?;
    Ok(answer.into_inner().policy.unwrap().spec.unwrap().plans.unwrap())
}

fn create(kind: v1::PlanKind, cluster: &str) -> v1::CreatePlanRequest {
    let spec = Some(v1::PlanSpec { kind: kind.into(), cluster: cluster.into(), ..Default::default() });
    v1::CreatePlanRequest { request_id: new_id(), spec, dry_run: false }
}

fn control(name: &str, action: Action) -> v1::ControlPlanRequest {
    v1::ControlPlanRequest { name: name.into(), action: action.into(), ..Default::default() }
}

async fn list(client: &Plans) -> Vec<v1::Plan> {
    client.clone().list_plans(v1::ListPlansRequest::default()).await.unwrap().into_inner().plans
}

async fn until_plan(client: &Plans, name: &str, is_wanted: impl Fn(&v1::PlanStatus) -> bool) -> v1::Plan {
    let read = || async {
        let request = v1::GetPlanRequest { name: name.into(), ..Default::default() };
        client.clone().get_plan(request).await.unwrap().into_inner().plan.filter(|plan| is_wanted(plan.status.as_ref().unwrap()))
    };
    until("the plan has the wanted status", read).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_is_stored_once_applied_and_aborted() {
    let (world, mut client) = world().await;
    let request = create(v1::PlanKind::Drain, "c0");
    let tried = client.create_plan(v1::CreatePlanRequest { dry_run: true, ..request.clone() }).await.unwrap().into_inner().plan.unwrap();
    assert_eq!((tried.moves.len(), tried.status, list(&client).await.len()), (3, None, 0));
    let plan = client.create_plan(request.clone()).await.unwrap().into_inner().plan.unwrap();
    assert_eq!((plan.author.as_str(), plan.status.as_ref().unwrap().state()), ("operator:o", v1::PlanState::Proposed));
    assert_eq!(
        plan.clusters.first().map(|cluster| (cluster.name.as_str(), cluster.tenants_before, cluster.tenants_after)),
        Some(("c0", 3, 0))
    );

    client.control_plan(control(&plan.name, Action::Apply)).await.unwrap();
    let running = until_plan(&client, &plan.name, |status| status.moving == 1).await;
    assert!(running.moves[1].detail.contains("moves.atOnce.fleet"), "{:?}", running.moves);
    let metrics = Metrics::default();
    metrics.scrape(&*world.group.read(0).await, 0);
    for line in ["roadstead_plans{state=\"running\"} 1", "roadstead_plan_moves{state=\"waiting\"} 2", "roadstead_headroom_tenants{"] {
        assert!(metrics.encode().contains(line), "{line}");
    }
    let retried = client.create_plan(request).await.unwrap().into_inner().plan.unwrap();
    assert_eq!((retried.name, retried.revision, list(&client).await.len()), (plan.name.clone(), plan.revision, 1));

    let second = client.create_plan(create(v1::PlanKind::Drain, "c0")).await.unwrap().into_inner().plan.unwrap();
    let queued = client.control_plan(control(&second.name, Action::Apply)).await.unwrap().into_inner().plan.unwrap().status.unwrap();
    assert_eq!(queued.detail, format!("it waits for plan {}, which also uses cluster c0", plan.name));

    let aborted = client.control_plan(control(&plan.name, Action::Abort)).await.unwrap().into_inner().plan.unwrap().status.unwrap();
    assert_eq!((aborted.state(), aborted.failed, aborted.skipped), (v1::PlanState::Aborted, 1, 2));
    assert_eq!(reason(&client.control_plan(control(&plan.name, Action::Resume)).await.unwrap_err()).1, "IN_USE");
    until_plan(&client, &second.name, |status| status.start_time.is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_about_plans_name_their_fields() {
    let (mut world, mut client) = world().await;
    let in_place = v1::PlanSpec { kind: v1::PlanKind::Upgrade.into(), cluster: "c0".into(), in_place: true, ..Default::default() };
    let too_many = v1::PlanSpec { budget: Some(v1::PlanBudget { moves: Some(9999), ..Default::default() }), kind: 1, ..Default::default() };
    let requests = [
        (create(v1::PlanKind::Unspecified, ""), "spec.kind"),
        (create(v1::PlanKind::Home, ""), "spec.kind"),
        (create(v1::PlanKind::Drain, ""), "spec.cluster"),
        (create(v1::PlanKind::Rebalance, "c0"), "spec.cluster"),
        (v1::CreatePlanRequest { spec: Some(in_place), ..Default::default() }, "spec.version"),
        (v1::CreatePlanRequest { spec: Some(too_many), ..Default::default() }, "spec.budget.moves"),
    ];
    for (request, field) in requests {
        assert_eq!(fields(&client.create_plan(request).await.unwrap_err()), [field]);
    }
    assert_eq!(client.create_plan(create(v1::PlanKind::Fill, "nowhere")).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(client.control_plan(control("nothing", Action::Apply)).await.unwrap_err().code(), Code::NotFound);
    let unconfirmed = v1::ControlPlanRequest { accept_loss: true, ..control("nothing", Action::Apply) };
    assert_eq!(fields(&client.control_plan(unconfirmed).await.unwrap_err()), ["accept_loss"]);

    let goals = Some(v1::PlanGoals { owner_percent: Some(0), ..Default::default() });
    let refused = put_policy(&mut world, Some(v1::PlanPolicy { goals, moves_per_owner: Some(0), ..Default::default() })).await.unwrap_err();
    assert_eq!(fields(&refused), ["policy.spec.plans.goals.owner_percent", "policy.spec.plans.moves_per_owner"]);

    let times = ["Sat-Mon,wed 22:00-04:00 Europe/Berlin", "Caturday 22:00-04:00 UTC", "22:00-04:00 Mars/Base"].map(String::from).to_vec();
    let spec = Some(v1::MaintenanceWindowSpec { times, tenants: vec!["Bad Name".into()], ..Default::default() });
    let window = Some(v1::MaintenanceWindow { name: "nights".into(), spec, ..Default::default() });
    let refused = world.fleet.put_maintenance_window(v1::PutMaintenanceWindowRequest { window, ..Default::default() }).await.unwrap_err();
    assert_eq!(fields(&refused), ["window.spec.times[1]", "window.spec.times[2]", "window.spec.tenants[0]"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_rebalances_and_keeps_headroom_as_the_policy_says() {
    let (mut world, mut client) = world().await;
    let mut crowded = put_cluster("c0", "home");
    crowded.cluster.as_mut().unwrap().spec.as_mut().unwrap().high_water = 2;
    world.fleet.put_cluster(crowded).await.unwrap();
    let rebalancer = Some(v1::Rebalancer { mode: v1::rebalancer::Mode::Apply.into(), every: None });
    let plans = v1::PlanPolicy { rebalancer, survive: v1::FailureToSurvive::Cluster.into(), ..Default::default() };
    let stored = put_policy(&mut world, Some(plans)).await.unwrap();
    assert_eq!(put_policy(&mut world, None).await.unwrap(), stored, "a client that does not know the settings keeps them");

    let plan = until("the leader makes a plan", || async { list(&client).await.pop() }).await;
    assert_eq!((plan.author.as_str(), plan.spec.unwrap().kind()), ("replica:leader", v1::PlanKind::Rebalance));
    until_plan(&client, &plan.name, |status| status.moving == 1).await;

    let headroom = client.get_headroom(v1::GetHeadroomRequest::default()).await.unwrap().into_inner();
    assert!(headroom.enforced && headroom.headrooms.len() == 3 && headroom.headrooms.iter().all(|loss| loss.survives), "{headroom:?}");
    let of_regions = v1::GetHeadroomRequest { survive: v1::FailureToSurvive::Region.into(), ..Default::default() };
    let headroom = client.get_headroom(of_regions).await.unwrap().into_inner();
    assert!(!headroom.enforced && !headroom.headrooms[0].survives, "all clusters are in one region: {headroom:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_corrects_a_wrong_lag_of_replicated_time_while_windows_exist() {
    const DAY_MS: u64 = 24 * 3600 * 1000;
    let (mut world, _) = world().await;
    let wrong = Ask::Plan(PlanRequest::RecordLag(ClockLag(DAY_MS.cast_signed())));
    expect_done(world.group.submit(0, with_id(wrong)).await);
    let spec = Some(v1::MaintenanceWindowSpec { times: vec!["22:00-04:00 UTC".into()], tenants: vec!["a".into()], ..Default::default() });
    let window = Some(v1::MaintenanceWindow { name: "nights".into(), spec, ..Default::default() });
    world.fleet.put_maintenance_window(v1::PutMaintenanceWindowRequest { window, ..Default::default() }).await.unwrap();
    let is_corrected = || async { (world.group.read(0).await.wall_clock(Timestamp(0)).0 < DAY_MS / 2).then_some(()) };
    until("the lag is corrected", is_corrected).await;
}
