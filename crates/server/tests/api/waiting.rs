//! `WaitTenants` for a client, and what else a provider's backend asks of its own tenants.

use roadstead_api::v1;
use roadstead_api::v1::agent_service_client::AgentServiceClient;
use roadstead_api::v1::backup_service_client::BackupServiceClient;
use roadstead_api::v1::rollout_service_client::RolloutServiceClient;
use roadstead_api::v1::secret_service_client::SecretServiceClient;
use roadstead_api::v1::verdict::{Reason, Result as Outcome};
use roadstead_api::v1::wait_tenants_request::Goal;
use tonic::Code;

use crate::api::renting::connect_at_newest_level;
use crate::api::retrying::RetryingChannel;
use crate::api::world::{Fleet, Placement, SCHEMA, World, fields, next, place, put_class, reason, spec};
use crate::harness::until;

pub(crate) type Agent = AgentServiceClient<RetryingChannel>;

pub(crate) async fn world() -> (World, Agent, Placement) {
    let mut world = World::with_clusters(1, 1).await;
    world.tolerate_silence(None).await;
    connect_at_newest_level(&world).await;
    let mut agent = Agent::new(world.connect("agent", "c0", &[]).await);
    agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), ..Default::default() }).await.unwrap();
    let client = Placement::new(world.connect("client", "shop", &["acme"]).await);
    (world, agent, client)
}

pub(crate) async fn report(agent: &mut Agent, tenant: &v1::Tenant, observed: v1::observed_tenant::Observed) {
    let epoch = tenant.status.as_ref().and_then(|status| status.binding.as_ref()?.epoch);
    let seen = v1::SeenTenant { uid: tenant.uid.clone(), epoch, observed: observed.into(), ..Default::default() };
    agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), tenants: vec![seen], ..Default::default() }).await.unwrap();
}

pub(crate) fn request(name: &str, goal: Goal, revision: Option<v1::Revision>, seconds: i64) -> v1::WaitTenantsRequest {
    let timeout = Some(prost_types::Duration { seconds, nanos: 0 });
    v1::WaitTenantsRequest { names: vec![name.into()], goal: goal.into(), revision, timeout }
}

pub(crate) async fn verdict(client: &Placement, request: v1::WaitTenantsRequest) -> (Outcome, Reason) {
    let answer = client.clone().wait_tenants(request).await.unwrap().into_inner();
    (answer.result(), answer.verdicts[0].reason())
}

async fn update(client: &mut Placement, plan: &str) -> Option<v1::Revision> {
    let spec = Some(v1::TenantSpec { values_json: format!(r#"{{"plan": "{plan}"}}"#), ..spec("acme") });
    let request = v1::UpdateTenantRequest { name: "anvils".into(), spec, ..Default::default() };
    client.update_tenant(request).await.unwrap().into_inner().tenant.unwrap().revision
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_is_reached_only_after_the_agents_answer_which_all_callers_share() {
    let (mut world, mut agent, mut client) = world().await;
    let tenant = world.place("anvils", "acme").await;
    report(&mut agent, &tenant, v1::observed_tenant::Observed::Running).await;
    let (first, second) = (update(&mut client, "small").await, update(&mut client, "large").await);
    let now = |revision| verdict(&client, request("anvils", Goal::Unspecified, revision, 0));
    assert_eq!(now(first).await, (Outcome::Failed, Reason::Superseded));
    until("the missing agent shows", || async { (now(second).await == (Outcome::Unknown, Reason::AgentSilent)).then_some(()) }).await;

    let mut intents = agent.watch_intent(v1::WatchIntentRequest { uid: "uid-c0".into() }).await.unwrap().into_inner();
    let callers = futures::future::join_all((0..200).map(|_| verdict(&client, request("anvils", Goal::Unspecified, second, 120))));
    let mut questions = 0;
    let answer_all = async {
        loop {
            for question in intents.message().await.unwrap().unwrap().questions {
                questions += 1;
                let objects =
                    Vec::from_iter((questions == 1).then(|| v1::ObjectDiff { object: "Deployment/web".into(), ..Default::default() }));
                agent
                    .answer_diff(v1::AnswerDiffRequest { uid: "uid-c0".into(), id: question.id, objects, ..Default::default() })
                    .await
                    .unwrap();
            }
        }
    };
    let verdicts = tokio::select! {
        verdicts = callers => verdicts,
        () = answer_all => unreachable!("the stream has no end"),
    };
    assert_eq!((verdicts, questions), (vec![(Outcome::Reached, Reason::Unspecified); 200], 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_is_reached_when_the_agent_has_removed_the_tenant() {
    let (mut world, mut agent, mut client) = world().await;
    let tenant = world.place("anvils", "acme").await;
    let purge = v1::ReleaseTenantRequest { name: "anvils".into(), purge: true, ..Default::default() };
    let revision = client.release_tenant(purge).await.unwrap().into_inner().revision;
    assert_ne!(verdict(&client, request("anvils", Goal::Deleted, revision, 0)).await.0, Outcome::Reached);
    let waiting = verdict(&client, request("anvils", Goal::Deleted, revision, 120));
    let (ended, ()) = tokio::join!(waiting, report(&mut agent, &tenant, v1::observed_tenant::Observed::Absent));
    assert_eq!(ended.0, Outcome::Reached);
    world.place("anvils", "acme").await;
    let placement = verdict(&client, request("anvils", Goal::Unspecified, tenant.revision, 120)).await;
    assert_eq!(placement, (Outcome::Failed, Reason::Deleted), "a new tenant with the name must not count");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_refuses_what_it_can_never_answer() {
    let (_world, _, mut client) = world().await;
    let future = Some(v1::Revision { incarnation: 0, index: 1 << 30 });
    for (field, request) in [
        ("names", v1::WaitTenantsRequest::default()),
        ("revision", request("anvils", Goal::BackedUp, None, 0)),
        ("revision", request("anvils", Goal::Unspecified, future, 0)),
        ("timeout", request("anvils", Goal::Unspecified, None, 601)),
    ] {
        assert_eq!(fields(&client.wait_tenants(request).await.unwrap_err()), [field]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_sees_no_routes_backups_or_verdicts_of_other_owners() {
    let (mut world, _, mut client) = world().await;
    let mut with_hostname = async |name: &str, owner: &str| {
        let spec = Some(v1::TenantSpec { hostnames: vec![format!("{name}.example")], ..spec(owner) });
        world.placement.place_tenant(v1::PlaceTenantRequest { spec, ..place(name, owner) }).await.unwrap();
    };
    with_hostname("bolts", "bolt").await;
    with_hostname("anvils", "acme").await;
    let mut routes = client.watch_routes(v1::WatchRoutesRequest { with_initial_state: true, after: None }).await.unwrap().into_inner();
    with_hostname("nuts", "bolt").await;
    with_hostname("hammers", "acme").await;
    let mut seen = Vec::new();
    while seen.len() < 2 {
        seen.extend(next(&mut routes).await.events.into_iter().map(|event| event.route.unwrap().tenant));
    }
    assert_eq!(seen, ["anvils", "hammers"]);

    assert_eq!(verdict(&client, request("bolts", Goal::Unspecified, None, 0)).await, (Outcome::Failed, Reason::Deleted));
    let (mut backups, tenant) = (BackupServiceClient::new(world.connect("client", "shop", &["acme"]).await), || "bolts".to_owned());
    let refusals = [
        backups.create_backup(v1::CreateBackupRequest { tenant: tenant(), ..Default::default() }).await.unwrap_err(),
        backups.list_backups(v1::ListBackupsRequest { tenant: tenant() }).await.unwrap_err(),
        backups.restore_tenant(v1::RestoreTenantRequest { tenant: tenant(), ..Default::default() }).await.unwrap_err(),
    ];
    assert_eq!(refusals.map(|status| reason(&status).1), ["NOT_FOUND"; 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_restores_only_a_listed_backup_and_never_by_force() {
    let (mut world, _, _) = world().await;
    world.place("anvils", "acme").await;
    let mut backups = BackupServiceClient::new(world.connect("client", "shop", &["acme"]).await);
    let (consistency, cause) = (v1::BackupConsistency::Live.into(), v1::BackupCause::Scheduled.into());
    let backup = Some(v1::Backup { class: "shop".into(), version: "1.0.0".into(), consistency, cause, ..Default::default() });
    let invented = v1::RestoreTenantRequest { tenant: "anvils".into(), backup, ..Default::default() };
    let forced = backups.restore_tenant(v1::RestoreTenantRequest { i_know: true, ..invented.clone() }).await.unwrap_err();
    assert_eq!(forced.code(), Code::PermissionDenied);
    assert_eq!(reason(&backups.restore_tenant(invented).await.unwrap_err()).1, "NO_BACKUP");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_placement_without_a_version_gets_no_version_that_an_unfinished_roll_out_tries() {
    let (mut world, _, mut client) = world().await;
    let mut version_of_new = async |name: &str| {
        let spec = Some(v1::TenantSpec { version: String::new(), ..spec("acme") });
        let answer = client.place_tenant(v1::PlaceTenantRequest { spec, ..place(name, "") }).await.unwrap();
        answer.into_inner().tenant.unwrap().spec.unwrap().version
    };
    world.fleet.put_class(put_class("shop", "1.1.0")).await.unwrap();
    assert_eq!(version_of_new("first").await, "1.1.0");
    world.fleet.put_class(put_class("shop", "2.0.0")).await.unwrap();
    let start = v1::StartRolloutRequest { class: "shop".into(), version: "2.0.0".into(), ..Default::default() };
    RolloutServiceClient::new(world.connect("operator", "ann", &[]).await).start_rollout(start).await.unwrap();
    assert_eq!(version_of_new("second").await, "1.1.0");

    let mut fleet = Fleet::new(world.connect("client", "shop", &["acme"]).await);
    let first = fleet.list_classes(v1::ListClassesRequest::default()).await.unwrap().into_inner().classes.remove(0);
    assert_eq!(serde_json::from_str::<serde_json::Value>(&first.values_schema_json).unwrap(), SCHEMA.parse::<serde_json::Value>().unwrap());
    assert!(first.retain.is_some());
    assert_eq!(
        v1::Class { values_schema_json: String::new(), retain: None, ..first },
        v1::Class { name: "shop".into(), version: "1.0.0".into(), ..Default::default() }
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_that_restarts_no_pod_ends_the_wait_as_unknown() {
    let (mut world, mut agent, client) = world().await;
    let mut class = put_class("shop", "2.0.0");
    let secrets = r#"[{"name": "smtp", "given": ["key"], "optional": true}, {"name": "licence", "given": ["key"], "onChange": "restart"}]"#;
    class.class.as_mut().unwrap().template_json = format!(r#"{{"secrets": {secrets}}}"#);
    world.fleet.put_class(class).await.unwrap();
    let spec = Some(v1::TenantSpec { version: "2.0.0".into(), ..spec("acme") });
    let placed = world.placement.place_tenant(v1::PlaceTenantRequest { spec, ..place("anvils", "") }).await.unwrap();
    report(&mut agent, &placed.into_inner().tenant.unwrap(), v1::observed_tenant::Observed::Running).await;
    let key = Some(v1::SecretsReport { key: roadstead_seal::ClusterKey::generate().public().0.to_vec().into(), ..Default::default() });
    agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), secrets: key, ..Default::default() }).await.unwrap();
    let mut secrets = SecretServiceClient::new(world.connect("client", "shop", &["acme"]).await);
    let mut put = async |name: &str| {
        let values = [("key".to_owned(), "value".into())].into();
        let request = v1::PutSecretRequest { tenant: "anvils".into(), name: name.into(), values, ..Default::default() };
        secrets.put_secret(request).await.unwrap().into_inner().revision
    };
    let (licence, smtp) = (put("licence").await, put("smtp").await);
    assert_eq!(verdict(&client, request("anvils", Goal::Unspecified, smtp, 600)).await, (Outcome::Unknown, Reason::NotRestarted));
    for revision in [licence, None] {
        assert_ne!(verdict(&client, request("anvils", Goal::Unspecified, revision, 0)).await.1, Reason::NotRestarted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_in_a_forgotten_cluster_fails_for_its_owner_in_later_calls() {
    let (mut world, _, mut client) = world().await;
    world.place("anvils", "acme").await;
    let purge = v1::ReleaseTenantRequest { name: "anvils".into(), purge: true, ..Default::default() };
    let revision = client.release_tenant(purge).await.unwrap().into_inner().revision;
    world.fleet.delete_cluster(v1::DeleteClusterRequest { name: "c0".into(), forget: true, ..Default::default() }).await.unwrap();
    assert_eq!(verdict(&client, request("anvils", Goal::Deleted, revision, 0)).await, (Outcome::Failed, Reason::Blocked));
    let other = Placement::new(world.connect("client", "other", &["bolt"]).await);
    assert_eq!(verdict(&other, request("anvils", Goal::Deleted, revision, 0)).await.0, Outcome::Reached);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sleeper_is_woken_only_for_an_untried_change_and_the_wait_lasts_until_then() {
    let (mut world, mut agent, mut client) = world().await;
    let tenant = world.place("anvils", "acme").await;
    report(&mut agent, &tenant, v1::observed_tenant::Observed::Running).await;
    let (epoch, activity) = (tenant.status.unwrap().binding.unwrap().epoch, v1::seen_sleep::Activity::Asleep.into());
    let sleep = vec![v1::SeenSleep { uid: tenant.uid, epoch, activity, answered: None }];
    agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), sleep, ..Default::default() }).await.unwrap();
    let mut own = client.clone();
    let mut order_after_trying = async || {
        let order = v1::SleepOrder::WakeIfChanged.into();
        own.control_sleep(v1::ControlSleepRequest { name: "anvils".into(), order, ..Default::default() }).await.unwrap();
        world.get("anvils").await.status.unwrap().sleep.unwrap().order()
    };
    assert_eq!(order_after_trying().await, v1::SleepOrder::Unspecified);
    let revision = update(&mut client, "large").await;
    assert_eq!(order_after_trying().await, v1::SleepOrder::Wake);
    let is_waking =
        || async { (verdict(&client, request("anvils", Goal::Unspecified, revision, 0)).await.1 == Reason::InProgress).then_some(()) };
    until("the verdict waits for the wake", is_waking).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_whose_events_are_no_longer_kept_is_not_reached() {
    let (mut world, mut agent, client) = world().await;
    let tenant = world.place("anvils", "acme").await;
    report(&mut agent, &tenant, v1::observed_tenant::Observed::Running).await;
    for number in 0..=roadstead_core::model::MAX_EVENTS_PER_TENANT {
        let spec = Some(v1::TenantSpec { labels: [("n".into(), number.to_string())].into(), ..spec("acme") });
        world.placement.update_tenant(v1::UpdateTenantRequest { name: "anvils".into(), spec, ..Default::default() }).await.unwrap();
    }
    assert_eq!(verdict(&client, request("anvils", Goal::Unspecified, tenant.revision, 0)).await, (Outcome::Failed, Reason::Superseded));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_without_effect_is_not_superseded_by_events_that_leave_the_tenant_as_it_is() {
    let (mut world, mut agent, mut client) = world().await;
    let mut class = put_class("shop", "2.0.0");
    class.class.as_mut().unwrap().template_json = r#"{"secrets": [{"name": "smtp", "given": ["key"], "optional": true}]}"#.to_owned();
    world.fleet.put_class(class).await.unwrap();
    let spec = Some(v1::TenantSpec { version: "2.0.0".into(), ..spec("acme") });
    let placed = world.placement.place_tenant(v1::PlaceTenantRequest { spec: spec.clone(), ..place("anvils", "") }).await.unwrap();
    report(&mut agent, &placed.into_inner().tenant.unwrap(), v1::observed_tenant::Observed::Running).await;
    let key = Some(v1::SecretsReport { key: roadstead_seal::ClusterKey::generate().public().0.to_vec().into(), ..Default::default() });
    agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), secrets: key, ..Default::default() }).await.unwrap();
    let mut secrets = SecretServiceClient::new(world.connect("client", "shop", &["acme"]).await);
    for number in 0..=roadstead_core::model::MAX_EVENTS_PER_TENANT {
        let values = [("key".to_owned(), number.to_string().into())].into();
        let request = v1::PutSecretRequest { tenant: "anvils".into(), name: "smtp".into(), values, ..Default::default() };
        secrets.put_secret(request).await.unwrap();
    }
    let same = client.update_tenant(v1::UpdateTenantRequest { name: "anvils".into(), spec, ..Default::default() }).await.unwrap();
    let revision = same.into_inner().tenant.unwrap().revision;
    assert_ne!(verdict(&client, request("anvils", Goal::Unspecified, revision, 0)).await.0, Outcome::Failed);
}
