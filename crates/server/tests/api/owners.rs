//! A client cannot affect tenants of other owners by hostnames or affinity rules.

use roadstead_api::v1;
use roadstead_api::v1::agent_service_client::AgentServiceClient;

use crate::api::renting::connect_at_newest_level;
use crate::api::world::{Placement, World, fields, new_id, place, reason, spec};

/// A fleet with one cluster, and a client of the owner `acme`.
async fn world() -> (World, Placement) {
    let mut world = World::with_clusters(1, 1).await;
    world.tolerate_silence(None).await;
    connect_at_newest_level(&world).await;
    let client = Placement::new(world.connect("client", "portal", &["acme"]).await);
    (world, client)
}

fn with_hostname(name: &str, owner: &str, hostname: &str) -> v1::PlaceTenantRequest {
    v1::PlaceTenantRequest { spec: Some(v1::TenantSpec { hostnames: vec![hostname.into()], ..spec(owner) }), ..place(name, owner) }
}

fn apart(name: &str, owner: &str, from: &str) -> v1::PlaceTenantRequest {
    let company = Some(v1::company_term::Company::Tenant(from.into()));
    let term = v1::CompanyTerm { kind: v1::company_term::Kind::Apart.into(), company, topology_key: "cluster".into() };
    let constraints = Some(v1::Constraints { company: vec![term], ..Default::default() });
    v1::PlaceTenantRequest { spec: Some(v1::TenantSpec { constraints, ..spec(owner) }), ..place(name, owner) }
}

fn as_update(request: v1::PlaceTenantRequest) -> v1::UpdateTenantRequest {
    v1::UpdateTenantRequest { name: request.name, spec: request.spec, ..Default::default() }
}

async fn explained(caller: &mut Placement, name: &str) -> String {
    let answer = caller.explain_tenant(v1::ExplainTenantRequest { name: name.into(), ..Default::default() }).await.unwrap();
    answer.into_inner().now.unwrap().refusals.into_iter().map(|refusal| refusal.message).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_operators_learn_which_tenant_has_a_hostname() {
    let (mut world, mut client) = world().await;
    world.placement.place_tenant(with_hostname("bolts", "bolt", "shop.example")).await.unwrap();
    let refused = client.place_tenant(with_hostname("anvils", "acme", "shop.example")).await.unwrap_err();
    assert!(refused.message().contains("another owner") && !format!("{:?}", reason(&refused)).contains("bolt"), "{refused:?}");
    assert!(!refused.message().contains("bolt"));
    let refused = world.placement.place_tenant(with_hostname("anvils", "acme", "shop.example")).await.unwrap_err();
    assert!(refused.message().ends_with("(tenant bolts of owner bolt)"), "{refused:?}");
    for spelling in ["Shop.example", "shop.example."] {
        let refused = client.place_tenant(with_hostname("anvils", "acme", spelling)).await.unwrap_err();
        assert_eq!(fields(&refused), ["spec.hostnames[0]"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_keeps_a_wildcard_but_cannot_add_one() {
    let (mut world, mut client) = world().await;
    let wild = |hostname| with_hostname("anvils", "acme", hostname);
    assert_eq!(reason(&client.place_tenant(wild("*.acme.example")).await.unwrap_err()).1, "WILDCARD_NOT_ALLOWED");
    world.placement.place_tenant(wild("*.acme.example")).await.unwrap();
    client.update_tenant(as_update(wild("*.acme.example"))).await.unwrap();
    let mut unlimited = Placement::new(world.connect("client", "shop", &[]).await);
    for caller in [&mut client, &mut unlimited] {
        assert_eq!(reason(&caller.update_tenant(as_update(wild("*.example"))).await.unwrap_err()).1, "WILDCARD_NOT_ALLOWED");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_of_a_limited_client_holds_for_its_own_tenants_only() {
    let (mut world, mut client) = world().await;
    client.place_tenant(apart("one", "acme", "theirs")).await.unwrap();
    client.place_tenant(apart("two", "acme", "ours")).await.unwrap();
    assert_eq!(world.place("theirs", "bolt").await.status.unwrap().phase(), v1::Phase::Placed);
    client.update_tenant(as_update(apart("one", "acme", "later"))).await.unwrap();
    assert_eq!(world.place("later", "bolt").await.status.unwrap().phase(), v1::Phase::Placed);
    // This tenant comes last, because new tenants queue behind a waiting tenant while that tenant is retried.
    assert_eq!(world.place("ours", "acme").await.status.unwrap().phase(), v1::Phase::Pending);
    assert!(explained(&mut client, "ours").await.ends_with("tenant two"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_of_an_operator_holds_for_all_owners_and_is_not_named_to_them() {
    let (mut world, mut client) = world().await;
    world.placement.place_tenant(apart("bolts", "bolt", "anvils")).await.unwrap();
    assert_eq!(world.place("anvils", "acme").await.status.unwrap().phase(), v1::Phase::Pending);
    assert!(explained(&mut world.placement, "anvils").await.ends_with("tenant bolts"));
    let hidden = explained(&mut client, "anvils").await;
    assert!(hidden.contains("apart") && !hidden.contains("bolt"), "{hidden}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adoption_is_refused_once_the_cluster_has_an_agent_but_a_retry_is_answered() {
    let (mut world, _) = world().await;
    let adopt = |name: &str| {
        let (request_id, spec) = (new_id(), Some(spec("acme")));
        v1::AdoptTenantRequest { request_id, name: name.into(), spec, cluster: "c0".into(), shard: None }
    };
    let early = adopt("early");
    world.placement.adopt_tenant(early.clone()).await.unwrap();
    let mut agent = AgentServiceClient::new(world.connect("agent", "c0", &[]).await);
    agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), ..Default::default() }).await.unwrap();
    assert_eq!(reason(&world.placement.adopt_tenant(adopt("late")).await.unwrap_err()).1, "HAS_AGENT");
    world.placement.adopt_tenant(early).await.unwrap();
}
