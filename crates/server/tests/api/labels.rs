//! What a backend's own data needs: labels of tenants, filters for labels and hostnames, and its own keys as request ids.

use roadstead_api::v1;
use roadstead_api::v1::token_service_client::TokenServiceClient;
use roadstead_core::model::FeatureLevel;
use roadstead_server::config::Tuning;

use crate::api::renting::connect_at_newest_level;
use crate::api::world::{Placement, World, fields, place, reason, spec};
use crate::harness::{Group, quick};

pub(super) fn labelled(name: &str, owner: &str, plan: &str) -> v1::PlaceTenantRequest {
    let (labels, hostnames) = ([("plan".into(), plan.into())].into(), vec![format!("{name}.example")]);
    v1::PlaceTenantRequest { spec: Some(v1::TenantSpec { labels, hostnames, ..spec(owner) }), ..place(name, owner) }
}

/// A fleet with the tenants `anvils` (pro) and `axes` (free) of `acme`, and `bolts` (pro) of `bolt`.
pub(super) async fn world() -> World {
    let mut world = World::with_clusters(1, 1).await;
    world.tolerate_silence(None).await;
    connect_at_newest_level(&world).await;
    for (name, owner, plan) in [("anvils", "acme", "pro"), ("axes", "acme", "free"), ("bolts", "bolt", "pro")] {
        world.placement.place_tenant(labelled(name, owner, plan)).await.unwrap();
    }
    world
}

async fn listed(caller: &mut Placement, filter: &str) -> Vec<String> {
    let answer = caller.list_tenants(v1::ListTenantsRequest { filter: filter.into(), ..Default::default() }).await.unwrap();
    answer.into_inner().tenants.into_iter().map(|tenant| tenant.name).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filters_find_labels_and_hostnames_among_the_callers_own_tenants() {
    let mut world = world().await;
    assert_eq!(listed(&mut world.placement, "label.plan = pro").await, ["anvils", "bolts"]);
    assert_eq!(listed(&mut world.placement, r#"hostname = "Bolts.example""#).await, ["bolts"]);
    let mut client = Placement::new(world.connect("client", "portal", &["acme"]).await);
    assert_eq!(listed(&mut client, "label.plan = pro").await, ["anvils"]);
    assert!(listed(&mut client, "hostname = bolts.example").await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_update_whose_mask_names_them_removes_the_labels() {
    let mut world = world().await;
    for (name, paths, left) in [("anvils", &[][..], 1), ("anvils", &["priority"], 1), ("anvils", &["labels"], 0), ("axes", &["*"], 0)] {
        let update_mask = Some(prost_types::FieldMask { paths: paths.iter().map(ToString::to_string).collect() });
        let request = v1::UpdateTenantRequest { name: name.into(), spec: Some(spec("acme")), update_mask, ..Default::default() };
        let updated = world.placement.update_tenant(request).await.unwrap().into_inner().tenant.unwrap();
        assert_eq!(updated.spec.unwrap().labels.len(), left, "{paths:?}");
    }
    let refused = world.placement.place_tenant(labelled("nails", "acme", "=1+1")).await.unwrap_err();
    assert_eq!(fields(&refused), [r#"spec.labels["plan"]"#]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_callers_own_key_makes_a_retry_safe() {
    let mut world = world().await;
    let request = |name| v1::PlaceTenantRequest { request_id: "order 1001".into(), ..place(name, "acme") };
    let first = world.placement.place_tenant(request("nails")).await.unwrap().into_inner();
    assert_eq!(world.placement.place_tenant(request("nails")).await.unwrap().into_inner().revision, first.revision);
    let refused = world.placement.place_tenant(request("screws")).await.unwrap_err();
    assert_eq!(reason(&refused).1, "REQUEST_ID_REUSED");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn labels_keys_and_tokens_are_refused_until_all_replicas_are_upgraded() {
    let mut group = Group::empty(Tuning { supported_level: FeatureLevel(25), ..quick() });
    group.add(true).await;
    group.leader().await;
    let mut world = World::of(group).await;
    world.fleet.put_class(crate::api::world::put_class("shop", "1.0.0")).await.unwrap();
    let keyed = v1::PlaceTenantRequest { request_id: "order 1001".into(), ..place("nails", "acme") };
    for (request, field) in [(keyed, "request_id"), (labelled("nails", "acme", "pro"), "spec.labels")] {
        let refused = world.placement.place_tenant(request).await.unwrap_err();
        assert!(fields(&refused) == [field] && refused.message().contains("upgrade"), "{refused:?}");
    }
    let mut tokens = TokenServiceClient::new(world.connect("operator", "ann", &[]).await);
    let request = v1::CreateTokenRequest { name: "billing".into(), role: "viewer".into(), ..Default::default() };
    assert_eq!(fields(&tokens.create_token(request).await.unwrap_err()), ["token"]);
}
