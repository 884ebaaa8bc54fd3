//! Reports and orders about sleep, what sleep saves, and spares.

use roadstead_api::v1;
use roadstead_api::v1::SleepOrder;
use roadstead_api::v1::agent_service_client::AgentServiceClient;
use roadstead_api::v1::seen_sleep::Activity;
use roadstead_api::v1::watch_event::{Object, Type};
use tonic::{Code, Streaming};

use crate::api::renting::connect_at_newest_level;
use crate::api::retrying::RetryingChannel;
use crate::api::world::{Placement, World, fields, new_id, next, place, put_class, put_pool, spec};
use crate::harness::until;

/// The agent of the cluster `c0`.
struct Agent(AgentServiceClient<RetryingChannel>);

impl Agent {
    async fn observe(&mut self, message: v1::ObserveRequest) {
        self.0.observe(v1::ObserveRequest { uid: "uid-c0".into(), ..message }).await.unwrap();
    }

    async fn report_running(&mut self, tenant: &v1::Tenant) {
        let observed = v1::observed_tenant::Observed::Running.into();
        let seen = v1::SeenTenant { uid: tenant.uid.clone(), epoch: epoch(tenant), observed, ..Default::default() };
        self.observe(v1::ObserveRequest { tenants: vec![seen], ..Default::default() }).await;
    }

    async fn report_sleep(&mut self, tenant: &v1::Tenant, activity: Activity, answered: Option<v1::Revision>) {
        let seen = v1::SeenSleep { uid: tenant.uid.clone(), epoch: epoch(tenant), activity: activity.into(), answered };
        self.observe(v1::ObserveRequest { sleep: vec![seen], ..Default::default() }).await;
    }

    /// The first intent for which `is_wanted` holds.
    async fn intent(&mut self, is_wanted: impl Fn(&v1::TenantIntent) -> bool) -> v1::TenantIntent {
        let mut stream = self.0.watch_intent(v1::WatchIntentRequest { uid: "uid-c0".into() }).await.unwrap().into_inner();
        loop {
            if let Some(found) = next(&mut stream).await.tenants.into_iter().find(&is_wanted) {
                return found;
            }
        }
    }
}

fn epoch(tenant: &v1::Tenant) -> Option<v1::Revision> {
    tenant.status.as_ref()?.binding.as_ref()?.epoch
}

async fn world() -> (World, Agent) {
    let mut world = World::with_clusters(1, 1).await;
    world.tolerate_silence(None).await;
    connect_at_newest_level(&world).await;
    let mut agent = Agent(AgentServiceClient::new(world.connect("agent", "c0", &[]).await));
    agent.observe(v1::ObserveRequest::default()).await;
    (world, agent)
}

async fn running(world: &mut World, agent: &mut Agent, name: &str, activity: Activity) -> v1::Tenant {
    let tenant = world.place(name, "acme").await;
    agent.report_running(&tenant).await;
    agent.report_sleep(&tenant, activity, None).await;
    tenant
}

async fn listed(world: &World, filter: &str) -> Vec<v1::Tenant> {
    let request = v1::ListTenantsRequest { filter: filter.into(), ..Default::default() };
    world.placement.clone().list_tenants(request).await.unwrap().into_inner().tenants
}

async fn watch_tenants(world: &mut World) -> Streaming<v1::WatchResponse> {
    let request = v1::WatchRequest { kinds: vec![v1::WatchKind::Tenant.into()], with_initial_state: true, ..Default::default() };
    world.placement.watch(request).await.unwrap().into_inner()
}

async fn next_tenant(watch: &mut Streaming<v1::WatchResponse>) -> (Type, v1::Tenant) {
    loop {
        if let Some(event) = next(watch).await.events.into_iter().next() {
            let Some(Object::Tenant(tenant)) = event.object.clone() else { panic!("not a tenant: {event:?}") };
            return (event.r#type(), tenant);
        }
    }
}

fn order(name: &str, order: SleepOrder) -> v1::ControlSleepRequest {
    v1::ControlSleepRequest { request_id: new_id(), name: name.into(), order: order.into(), dry_run: false }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sleeper_stays_running_and_shows_in_lists_watches_and_events() {
    let (mut world, mut agent) = world().await;
    let anvils = running(&mut world, &mut agent, "anvils", Activity::Awake).await;
    let mut watch = watch_tenants(&mut world).await;
    let is_asleep = |(_, tenant): (Type, v1::Tenant)| tenant.status.unwrap().sleep.map(|sleep| sleep.asleep);
    assert_eq!(is_asleep(next_tenant(&mut watch).await), Some(false));
    assert!(listed(&world, "asleep = true").await.is_empty());

    agent.report_sleep(&anvils, Activity::Asleep, None).await;
    assert_eq!(is_asleep(next_tenant(&mut watch).await), Some(true));
    assert_eq!(listed(&world, "asleep = true AND phase = RUNNING").await.len(), 1);
    let events = world.placement.list_tenant_events(v1::ListTenantEventsRequest { name: "anvils".into() }).await.unwrap();
    assert_eq!(events.into_inner().events.last().unwrap().kind, "fell-asleep");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_of_the_tenants_owner_stays_in_the_intent_until_it_is_answered() {
    let (mut world, mut agent) = world().await;
    let anvils = running(&mut world, &mut agent, "anvils", Activity::Awake).await;
    let mut other = Placement::new(world.connect("client", "other", &["bolt"]).await);
    assert_eq!(other.control_sleep(order("anvils", SleepOrder::Sleep)).await.unwrap_err().code(), Code::NotFound);
    let mut own = Placement::new(world.connect("client", "portal", &["acme"]).await);
    assert_eq!(fields(&own.control_sleep(order("anvils", SleepOrder::Unspecified)).await.unwrap_err()), ["order"]);

    let request = order("anvils", SleepOrder::Sleep);
    let given = own.control_sleep(request.clone()).await.unwrap().into_inner().revision;
    let intent = agent.intent(|intent| intent.sleep.is_some()).await.sleep.unwrap();
    assert_eq!((intent.order(), intent.order_revision), (SleepOrder::Sleep, given));
    agent.report_sleep(&anvils, Activity::Asleep, given).await;
    assert_eq!(own.control_sleep(request).await.unwrap().into_inner().revision, given, "a retry gives no second order");
    let sleep = world.get("anvils").await.status.unwrap().sleep.unwrap();
    assert_eq!((sleep.asleep, sleep.order()), (true, SleepOrder::Unspecified));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pools_share_saves_room_and_stays_unless_a_request_names_it() {
    let (mut world, mut agent) = world().await;
    running(&mut world, &mut agent, "anvils", Activity::Asleep).await;
    running(&mut world, &mut agent, "bolts", Activity::Awake).await;
    for (sleep_share, stored, saved_millicores) in
        [(Some(75), Some(75), 100), (None, Some(75), 100), (Some(10), Some(10), 200), (Some(100), None, 0)]
    {
        let mut request = put_pool("home");
        request.pool.as_mut().unwrap().spec.as_mut().unwrap().sleep_share = sleep_share;
        world.fleet.put_pool(request).await.unwrap();
        let pool = world.fleet.list_pools(v1::ListPoolsRequest::default()).await.unwrap().into_inner().pools.remove(0);
        let sleep = pool.status.unwrap().sleep.unwrap();
        assert_eq!((pool.spec.unwrap().sleep_share, sleep.saved.unwrap().cpu_millicores), (stored, saved_millicores));
        assert_eq!((sleep.may_sleep, sleep.asleep, sleep.idle.unwrap().cpu_millicores), (2, 1, 200));
        let cluster = world.fleet.get_cluster(v1::GetClusterRequest { name: "c0".into(), ..Default::default() }).await.unwrap();
        assert_eq!(cluster.into_inner().cluster.unwrap().status.unwrap().sleep, Some(sleep));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenants_idle_time_is_checked_and_reaches_its_agent() {
    let (mut world, mut agent) = world().await;
    world.place("anvils", "acme").await;
    let update = |seconds, nanos| v1::UpdateTenantRequest {
        name: "anvils".into(),
        spec: Some(v1::TenantSpec { sleep_after: Some(prost_types::Duration { seconds, nanos }), ..Default::default() }),
        update_mask: Some(prost_types::FieldMask { paths: vec!["sleep_after".into()] }),
        ..Default::default()
    };
    for wrong in [update(0, 1), update(-1, 0), update(400 * 24 * 3600, 0)] {
        assert_eq!(fields(&world.placement.update_tenant(wrong).await.unwrap_err()), ["spec.sleep_after"]);
    }
    world.placement.update_tenant(update(900, 0)).await.unwrap();
    assert_eq!(agent.intent(|intent| intent.sleep.is_some()).await.sleep.unwrap().after.unwrap().seconds, 900);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_spare_is_hidden_until_it_is_taken_and_then_appears_as_a_new_tenant() {
    let (mut world, mut agent) = world().await;
    let mut request = put_class("trial", "1.0.0");
    request.class.as_mut().unwrap().spares = Some(v1::Spares { count: 1, ..Default::default() });
    world.fleet.put_class(request).await.unwrap();
    let spare = until("a spare", || async { listed(&world, "spare = true").await.pop() }).await;
    assert_eq!(agent.intent(|intent| intent.spare.is_some()).await.uid, spare.uid);
    let mut watch = watch_tenants(&mut world).await;
    let routes = v1::WatchRoutesRequest { with_initial_state: true, after: None };
    let mut routes = world.placement.watch_routes(routes).await.unwrap().into_inner();
    agent.report_running(&spare).await;
    assert!(listed(&world, "").await.is_empty() && listed(&world, "cluster = c0").await.is_empty());
    assert_eq!(world.admin.get_status(v1::GetStatusRequest::default()).await.unwrap().into_inner().tenants, 0);
    let class = v1::GetClassRequest { name: "trial".into(), version: "1.0.0".into(), ..Default::default() };
    let stocks = world.fleet.get_class(class).await.unwrap().into_inner().class.unwrap().stocks;
    assert_eq!(stocks, [v1::SpareStock { scope: "home".into(), wanted: 1, ready: 1, starting: 0 }]);

    let spec = Some(v1::TenantSpec { class: "trial".into(), hostnames: vec!["anvils.example".into()], ..spec("acme") });
    let request = v1::PlaceTenantRequest { spec, ..place("anvils", "acme") };
    let answer = world.placement.place_tenant(request.clone()).await.unwrap().into_inner();
    let taken = answer.tenant.clone().unwrap();
    assert_eq!((taken.uid, taken.status.unwrap().spare), (spare.uid, Some(v1::Spare { first_name: spare.name, taken: true })));
    assert_eq!(world.placement.place_tenant(request).await.unwrap().into_inner(), answer);
    let (kind, seen) = next_tenant(&mut watch).await;
    assert_eq!((kind, seen.name.as_str()), (Type::Added, "anvils"));
    let route = loop {
        if let Some(event) = next(&mut routes).await.events.pop() {
            break event;
        }
    };
    assert_eq!((route.r#type(), route.route.unwrap().tenant.as_str()), (v1::route_event::Type::Added, "anvils"));
}
