//! Moves, drains, and routes.

use roadstead_api::v1;
use roadstead_api::v1::agent_service_client::AgentServiceClient;
use roadstead_api::v1::migration_service_client::MigrationServiceClient;
use roadstead_server::metrics::Metrics;
use tonic::Code;

use crate::api::retrying::RetryingChannel;
use crate::api::world::{World, fields, next, place, put_class, put_cluster, put_pool, reason, spec};
use crate::harness::until;

/// Three clusters whose agents can move tenants, and a client for moves. Tenants `a`, `b` and `c` are in `c0`. One tenant moves at a time.
pub(crate) async fn world() -> (World, MigrationServiceClient<RetryingChannel>) {
    let mut world = World::with_clusters(1, 3).await;
    let moves = v1::MovePolicy { at_once: Some(v1::MovesAtOnce { fleet: Some(1), ..Default::default() }), ..Default::default() };
    world.tolerate_silence(Some(moves)).await;
    for name in ["a", "b", "c"] {
        let spec = v1::TenantSpec { hostnames: vec![format!("{name}.example.com")], ..crate::api::world::spec("acme") };
        let adopt = v1::AdoptTenantRequest { name: name.into(), spec: Some(spec), cluster: "c0".into(), ..Default::default() };
        world.placement.adopt_tenant(adopt).await.unwrap();
    }
    for cluster in ["c0", "c1", "c2"] {
        let mut agent = AgentServiceClient::new(world.connect("agent", cluster, &[]).await);
        let entry = Some(v1::ClusterEntry { addresses: vec![format!("{cluster}.example.com")] });
        let support = Some(v1::MoverSupport::default());
        let report = v1::ObserveRequest { uid: format!("uid-{cluster}"), mover_support: support, entry, ..Default::default() };
        agent.observe(report).await.unwrap();
    }
    let client = MigrationServiceClient::new(world.connect("operator", "o", &[]).await);
    (world, client)
}

pub(crate) fn to(name: &str, target: &str) -> v1::MoveTenantRequest {
    v1::MoveTenantRequest { name: name.into(), to: target.into(), ..Default::default() }
}

async fn list(client: &mut MigrationServiceClient<RetryingChannel>, page_size: u32) -> Vec<(String, v1::MigrationStage)> {
    let (mut found, mut page_token) = (Vec::new(), String::new());
    loop {
        let request = v1::ListMigrationsRequest { page_size, page_token, ..Default::default() };
        let answer = client.list_migrations(request).await.unwrap().into_inner();
        found.extend(answer.migrations.iter().map(|migration| (migration.tenant.clone(), migration.stage())));
        page_token = answer.next_page_token;
        if page_token.is_empty() {
            return found;
        }
    }
}

/// Adds a tenant to `c0` whose class has one volume of 2 GB with this mode. Tenant and class have the same name.
async fn place_with_volume(world: &mut World, name: &str, mode: &str) {
    let mut request = put_class(name, "1.0.0");
    let class = request.class.as_mut().unwrap();
    class.volumes = vec![v1::VolumeSpec { name: "data".into(), size_bytes: 2_000_000_000, ..Default::default() }];
    class.requests.as_mut().unwrap().total.as_mut().unwrap().storage_bytes = 2_000_000_000;
    class.template_json = format!(r#"{{"volumes": {{"data": {{"volumeMode": "{mode}"}}}}}}"#);
    world.fleet.put_class(request).await.unwrap();
    world.place_in("c0", name, v1::TenantSpec { class: name.into(), ..spec("acme") }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_with_a_block_device_does_not_move() {
    let (mut world, mut client) = world().await;
    place_with_volume(&mut world, "disk", "Block").await;
    for dry_run in [true, false] {
        let refused = client.move_tenant(v1::MoveTenantRequest { dry_run, ..to("disk", "c1") }).await.unwrap_err();
        assert!(refused.message().contains("volume data is a block device"), "{refused}");
    }
    let drain =
        client.get_drain(v1::GetDrainRequest { name: "c0".into(), ..Default::default() }).await.unwrap().into_inner().drain.unwrap();
    assert_eq!(drain.stuck_tenants.iter().map(|stuck| stuck.tenant.as_str()).collect::<Vec<_>>(), ["disk"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moves_above_the_limit_wait_with_the_reason_and_can_be_aborted() {
    use v1::MigrationStage::{Queued, Reserve};
    let (_world, mut client) = world().await;
    let first = client.move_tenant(to("a", "c1")).await.unwrap().into_inner().migration.unwrap();
    assert_eq!((first.stage(), first.target.as_str()), (Reserve, "c1"));
    for tenant in ["c", "b"] {
        assert_eq!(client.move_tenant(to(tenant, "c2")).await.unwrap().into_inner().migration.unwrap().stage(), Queued);
    }
    let expected = [("a".to_owned(), Reserve), ("c".to_owned(), Queued), ("b".to_owned(), Queued)];
    assert_eq!(list(&mut client, 0).await, expected);
    assert_eq!(list(&mut client, 1).await, expected, "pages continue where the last one ended");
    let waiting = client.get_migration(v1::GetMigrationRequest { name: "b".into() }).await.unwrap().into_inner().migration.unwrap();
    assert!(waiting.waits_for.contains("moves.atOnce.fleet"), "{}", waiting.waits_for);
    let abort = v1::control_migration_request::Action::Abort;
    let abort = v1::ControlMigrationRequest { name: "b".into(), action: abort.into(), ..Default::default() };
    assert_eq!(client.control_migration(abort).await.unwrap().into_inner().migration, None);
    let none = client.get_migration(v1::GetMigrationRequest { name: "b".into() }).await.unwrap_err();
    assert_eq!(reason(&none).1, "NOT_MOVING");
    let odd = v1::MoveOptions { window: "22:00 Mars".into(), ..Default::default() };
    let refused = client.move_tenant(v1::MoveTenantRequest { options: Some(odd), ..to("b", "c1") }).await.unwrap_err();
    assert_eq!(fields(&refused), ["options.window"]);
}

async fn assert_metric(world: &World, line: &str) {
    let metrics = Metrics::default();
    metrics.scrape(&*world.group.read(0).await, 0);
    let text = metrics.encode();
    assert!(text.contains(&format!("\nroadstead_{line}\n")), "{line} is not in:\n{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queued_move_without_a_target_is_in_trouble_in_lists_and_metrics() {
    let (mut world, mut client) = world().await;
    client.move_tenant(to("a", "c1")).await.unwrap();
    client.move_tenant(to("b", "")).await.unwrap();
    assert_metric(&world, "migrations_in_trouble 0").await;
    for cluster in ["c1", "c2"] {
        world.fleet.cordon_cluster(v1::CordonClusterRequest { name: cluster.into(), ..Default::default() }).await.unwrap();
    }
    let action = v1::control_migration_request::Action::Abort.into();
    client.control_migration(v1::ControlMigrationRequest { name: "a".into(), action, ..Default::default() }).await.unwrap();
    assert_metric(&world, "migrations_in_trouble 1").await;
    let single = client.get_migration(v1::GetMigrationRequest { name: "b".into() }).await.unwrap().into_inner().migration.unwrap();
    let listed = client.list_migrations(v1::ListMigrationsRequest::default()).await.unwrap().into_inner().migrations.pop().unwrap();
    for queued in [single, listed] {
        assert!(queued.tenant == "b" && queued.in_trouble && queued.waits_for.contains("cordoned"), "{queued:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_metrics_count_tenants_by_their_present_trouble() {
    let (mut world, _) = world().await;
    let tenant = world.get("a").await;
    let epoch = tenant.status.and_then(|status| status.binding).and_then(|binding| binding.epoch);
    let mut agent = AgentServiceClient::new(world.connect("agent", "c0", &[]).await);
    for (kind, blocked, lost) in [(Some(v1::trouble::Kind::Blocked), 1, 0), (Some(v1::trouble::Kind::VolumeLost), 0, 1), (None, 0, 0)] {
        let trouble = kind.map(|kind| v1::Trouble { kind: kind.into(), why: "why".into(), ..Default::default() });
        let tenants = vec![v1::SeenTenant { uid: tenant.uid.clone(), epoch, trouble, ..Default::default() }];
        agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), tenants, ..Default::default() }).await.unwrap();
        assert_metric(&world, &format!("tenants_in_trouble{{kind=\"blocked\"}} {blocked}")).await;
        assert_metric(&world, &format!("tenants_in_trouble{{kind=\"volume_lost\"}} {lost}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_says_what_a_move_costs_and_what_the_target_lacks() {
    let (mut world, mut client) = world().await;
    let mut priced = put_pool("home");
    priced.pool.as_mut().unwrap().spec.as_mut().unwrap().egress_price_micros = Some(90_000);
    world.fleet.put_pool(priced).await.unwrap();
    let mut far = put_cluster("c2", "home");
    far.cluster.as_mut().unwrap().spec.as_mut().unwrap().region = "us-1".into();
    world.fleet.put_cluster(far).await.unwrap();
    place_with_volume(&mut world, "files", "Filesystem").await;
    let dry = |target: &str| v1::MoveTenantRequest { dry_run: true, ..to("files", target) };
    let near = client.move_tenant(dry("c1")).await.unwrap().into_inner();
    assert_eq!(near.migration.unwrap().target, "c1");
    let near = near.forecast.unwrap();
    assert_eq!((near.bytes, near.price_micros, near.lacks.len()), (2_000_000_000, 0, 0), "traffic within a region is free");
    let far = client.move_tenant(dry("c2")).await.unwrap().into_inner().forecast.unwrap();
    assert_eq!((far.bytes, far.price_micros), (2_000_000_000, 180_000));
    world.fleet.cordon_cluster(v1::CordonClusterRequest { name: "c1".into(), ..Default::default() }).await.unwrap();
    let cordoned = client.move_tenant(dry("c1")).await.unwrap().into_inner().forecast.unwrap();
    assert_eq!(cordoned.lacks.len(), 1, "{:?}", cordoned.lacks);
    assert_eq!(client.move_tenant(dry("")).await.unwrap().into_inner().migration.unwrap().target, "c2");
    assert!(list(&mut client, 0).await.is_empty(), "nothing has changed");
    assert_eq!(client.move_tenant(dry("c9")).await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_reports_what_moves_and_what_cannot() {
    let (mut world, mut client) = world().await;
    let only = v1::Constraints { cluster: "c0".into(), ..Default::default() };
    let bound = v1::TenantSpec { constraints: Some(only), ..spec("acme") };
    world.placement.place_tenant(v1::PlaceTenantRequest { spec: Some(bound), ..place("stays", "acme") }).await.unwrap();
    let before =
        client.get_drain(v1::GetDrainRequest { name: "c0".into(), ..Default::default() }).await.unwrap().into_inner().drain.unwrap();
    assert_eq!((before.movable, before.stuck, before.start_time), (3, 1, None));
    assert_eq!(before.stuck_tenants[0].tenant, "stays");
    let drain = |stop| v1::DrainClusterRequest { name: "c0".into(), stop, ..Default::default() };
    let begun = client.drain_cluster(drain(false)).await.unwrap().into_inner().drain.unwrap();
    assert!(begun.start_time.is_some() && !begun.stopped);
    let moves = || {
        let mut client = client.clone();
        async move { (!list(&mut client, 0).await.is_empty()).then_some(()) }
    };
    until("a tenant leaves", moves).await;
    assert!(client.drain_cluster(drain(true)).await.unwrap().into_inner().drain.unwrap().stopped);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_receive_every_route_and_its_changes() {
    let (mut world, _) = world().await;
    let shown = |event: &v1::RouteEvent| {
        let route = event.route.clone().unwrap();
        (event.r#type(), format!("{} {} {}", route.hostname, route.cluster, route.addresses.join(",")))
    };
    let request = v1::WatchRoutesRequest { with_initial_state: true, after: None };
    let mut stream = world.placement.watch_routes(request).await.unwrap().into_inner();
    let (mut initial, mut position) = (Vec::new(), None);
    while position.is_none() {
        let message = next(&mut stream).await;
        initial.extend(message.events.iter().map(shown));
        position = message.revision.filter(|_| message.initial_state_complete);
    }
    let expected = ["a", "b", "c"].map(|name| (v1::route_event::Type::Initial, format!("{name}.example.com c0 c0.example.com")));
    assert_eq!(initial, expected);
    world.placement.release_tenant(v1::ReleaseTenantRequest { name: "a".into(), ..Default::default() }).await.unwrap();
    let mut agent = AgentServiceClient::new(world.connect("agent", "c0", &[]).await);
    let entry = Some(v1::ClusterEntry { addresses: vec!["192.0.2.7".into()] });
    agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), entry, ..Default::default() }).await.unwrap();
    // Another watcher that resumes after the initial state receives the same events.
    let resumed = v1::WatchRoutesRequest { after: position, with_initial_state: false };
    let resumed = world.placement.watch_routes(resumed).await.unwrap().into_inner();
    for mut stream in [stream, resumed] {
        let mut events = Vec::new();
        while events.len() < 3 {
            events.extend(next(&mut stream).await.events.iter().map(shown));
        }
        use v1::route_event::Type::{Deleted, Modified};
        let expected = [
            (Deleted, "a.example.com c0 c0.example.com".to_owned()),
            (Modified, "b.example.com c0 192.0.2.7".to_owned()),
            (Modified, "c.example.com c0 192.0.2.7".to_owned()),
        ];
        assert_eq!(events, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_obstacle_that_an_agent_finds_refuses_the_move_and_its_dry_run() {
    let (world, mut client) = world().await;
    let mut agent = AgentServiceClient::new(world.connect("agent", "c1", &[]).await);
    let mut intents = agent.watch_intent(v1::WatchIntentRequest { uid: "uid-c1".into() }).await.unwrap().into_inner();
    next(&mut intents).await;
    let answer_all = async {
        loop {
            for question in next(&mut intents).await.questions {
                assert!(question.check_move);
                let move_check = Some(v1::MoveCheck { obstacles: vec!["no StorageClass".into()], ..Default::default() });
                let answer = v1::AnswerDiffRequest { uid: "uid-c1".into(), id: question.id, move_check, ..Default::default() };
                agent.answer_diff(answer).await.unwrap();
            }
        }
    };
    let ask = async {
        let dry =
            client.move_tenant(v1::MoveTenantRequest { dry_run: true, ..to("a", "c1") }).await.unwrap().into_inner().forecast.unwrap();
        assert_eq!(dry.lacks, ["cluster c1: no StorageClass"]);
        assert_eq!(dry.unchecked, ["cluster c0: its agent is connected to no replica at the moment"]);
        let refused = client.move_tenant(to("a", "c1")).await.unwrap_err();
        assert!(refused.message().contains("cluster c1: no StorageClass"), "{refused}");
        assert!(list(&mut client, 0).await.is_empty());
    };
    tokio::select! {
        () = ask => {}
        _ = answer_all => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_is_warned_of_a_target_without_an_issuer_and_of_another_kind_of_address() {
    let (world, mut client) = world().await;
    for (cluster, address, certificates) in [("c0", "c0.example.com", true), ("c1", "192.0.2.7", false)] {
        let mut agent = AgentServiceClient::new(world.connect("agent", cluster, &[]).await);
        let entry_support = Some(v1::EntrySupport { routes: true, certificates, classes: [(spec("acme").class, certificates)].into() });
        let entry = Some(v1::ClusterEntry { addresses: vec![address.into()] });
        agent.observe(v1::ObserveRequest { uid: format!("uid-{cluster}"), entry, entry_support, ..Default::default() }).await.unwrap();
    }
    let warnings = client.move_tenant(to("a", "c1")).await.unwrap().into_inner().warnings.join("\n");
    assert!(
        warnings.contains("it would lose HTTPS in c1") && warnings.contains("c0 gives CNAME records, and that of c1 does not"),
        "{warnings}"
    );
}
