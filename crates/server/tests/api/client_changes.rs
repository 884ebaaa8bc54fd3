//! The changes of a tenant that a client may make, and what they do to routes.

use roadstead_api::v1;
use roadstead_api::v1::route_event::Type::{Added, Deleted};
use serde_json::json;

use crate::api::labels::world;
use crate::api::world::{Placement, fields, next, put_class, reason, spec};

fn update(name: &str, paths: &[&str], spec: v1::TenantSpec) -> v1::UpdateTenantRequest {
    let update_mask = Some(prost_types::FieldMask { paths: paths.iter().map(ToString::to_string).collect() });
    v1::UpdateTenantRequest { name: name.into(), spec: Some(spec), update_mask, ..Default::default() }
}

/// Gives `anvils` the first version of a class.
fn to(class: &str) -> v1::UpdateTenantRequest {
    update("anvils", &["class"], v1::TenantSpec { class: class.into(), ..spec("acme") })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_cannot_attach_a_detached_volume_with_a_smaller_size() {
    let mut world = world().await;
    for (name, size_bytes) in [("large", 1 << 20), ("small", 1 << 10)] {
        let mut request = put_class(name, "1.0.0");
        request.class.as_mut().unwrap().volumes = vec![v1::VolumeSpec { name: "media".into(), size_bytes, ..Default::default() }];
        world.fleet.put_class(request).await.unwrap();
    }
    let mut client = Placement::new(world.connect("client", "shop", &["acme"]).await);
    client.update_tenant(to("large")).await.unwrap();
    client.update_tenant(to("shop")).await.unwrap();
    assert_eq!(reason(&client.update_tenant(to("small")).await.unwrap_err()).1, "CLASS_NOT_ALLOWED");
    client.update_tenant(to("large")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_without_a_version_keeps_the_version_or_takes_the_current_one_of_another_class() {
    let mut world = world().await;
    for (class, version) in [("shop", "2.0.0"), ("blog", "3.0.0"), ("blog", "4.0.0"), ("wiki", "5.0.0")] {
        world.fleet.put_class(put_class(class, version)).await.unwrap();
    }
    let unversioned =
        |class: &str, paths| update("anvils", paths, v1::TenantSpec { class: class.into(), version: String::new(), ..spec("acme") });
    for (class, paths, version) in [("shop", &[][..], "1.0.0"), ("blog", &[], "4.0.0"), ("wiki", &["class", "version"], "5.0.0")] {
        let answer = world.placement.update_tenant(unversioned(class, paths)).await.unwrap().into_inner();
        assert_eq!((answer.tenant.unwrap().spec.unwrap().version.as_str(), answer.warnings), (version, Vec::new()));
    }
    assert_eq!(reason(&world.placement.update_tenant(unversioned("none", &[])).await.unwrap_err()).1, "NOT_FOUND");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_class_warns_of_detached_volumes_and_of_a_way_back_that_is_closed_to_clients() {
    let mut world = world().await;
    let mut request = put_class("logs", "1.0.0");
    let class = request.class.as_mut().unwrap();
    class.template_json = json!({"clientLogs": true}).to_string();
    class.volumes = vec![v1::VolumeSpec { name: "media".into(), size_bytes: 1 << 20, ..Default::default() }];
    world.fleet.put_class(request).await.unwrap();
    assert_eq!(world.placement.update_tenant(to("logs")).await.unwrap().into_inner().warnings, [""; 0]);
    let mut client = Placement::new(world.connect("client", "shop", &["acme"]).await);
    let warnings = client.update_tenant(to("shop")).await.unwrap().into_inner().warnings.join("\n");
    assert!(warnings.contains("detaches volume `media`") && warnings.contains("cannot change back to logs@1.0.0"), "{warnings}");
    assert_eq!(reason(&client.update_tenant(to("logs")).await.unwrap_err()).1, "CLASS_NOT_ALLOWED");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_retry_of_an_update_without_effect_undoes_no_later_change() {
    let mut world = world().await;
    let desire = |desired: v1::Desired| update("anvils", &["desired"], v1::TenantSpec { desired: desired.into(), ..spec("acme") });
    let resume = v1::UpdateTenantRequest { request_id: "resume-1".into(), ..desire(v1::Desired::Running) };
    let first = world.placement.update_tenant(resume.clone()).await.unwrap().into_inner().tenant.unwrap();
    world.placement.update_tenant(desire(v1::Desired::Hibernated)).await.unwrap();
    let again = world.placement.update_tenant(resume).await.unwrap().into_inner().tenant.unwrap();
    assert_eq!((again.revision, world.get("anvils").await.spec.unwrap().desired()), (first.revision, v1::Desired::Hibernated));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_operator_gives_a_tenant_a_class_that_reveals_more() {
    let mut world = world().await;
    let secrets = json!([{"name": "admin", "generate": {"password": 16}}]);
    let outputs = json!({"secrets": secrets, "outputs": {"password": {"secret": "admin", "key": "password"}}});
    for (class, template) in [("plain", json!({"secrets": secrets})), ("logs", json!({"clientLogs": true})), ("outputs", outputs)] {
        let mut request = put_class(class, "1.0.0");
        request.class.as_mut().unwrap().template_json = template.to_string();
        world.fleet.put_class(request).await.unwrap();
    }
    world.fleet.put_class(put_class("later-logs", "1.0.0")).await.unwrap();
    let mut request = put_class("later-logs", "2.0.0");
    request.class.as_mut().unwrap().template_json = json!({"clientLogs": true}).to_string();
    world.fleet.put_class(request).await.unwrap();
    for owners in [&["acme"][..], &[]] {
        let mut client = Placement::new(world.connect("client", "shop", owners).await);
        client.update_tenant(to("plain")).await.unwrap();
        for class in ["logs", "later-logs", "outputs"] {
            assert_eq!(reason(&client.update_tenant(to(class)).await.unwrap_err()).1, "CLASS_NOT_ALLOWED", "{class}");
        }
    }
    world.placement.update_tenant(to("outputs")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operators_rule_about_another_owner_does_not_block_a_clients_update() {
    let mut world = world().await;
    let apart = |owner: &str| {
        let (kind, company) = (v1::company_term::Kind::Apart.into(), Some(v1::company_term::Company::Owner(owner.into())));
        let term = v1::CompanyTerm { kind, company, topology_key: "cluster".into() };
        let constraints = Some(v1::Constraints { company: vec![term], ..Default::default() });
        update("anvils", &["constraints"], v1::TenantSpec { constraints, ..spec("acme") })
    };
    world.placement.update_tenant(apart("bolt")).await.unwrap();
    let mut client = Placement::new(world.connect("client", "shop", &["acme"]).await);
    client.update_tenant(update("anvils", &["labels"], spec("acme"))).await.unwrap();
    assert_eq!(reason(&client.update_tenant(apart("nuts")).await.unwrap_err()).1, "OWNER_NOT_ALLOWED");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_with_nul_is_refused() {
    let mut world = world().await;
    let mut request = put_class("shop", "2.0.0");
    request.class.as_mut().unwrap().values_schema_json = json!({"properties": {"title": {"type": "string"}}}).to_string();
    world.fleet.put_class(request).await.unwrap();
    let titled = |title: &str| {
        let spec = v1::TenantSpec { version: "2.0.0".into(), values_json: json!({"title": title}).to_string(), ..spec("acme") };
        update("anvils", &[], spec)
    };
    assert_eq!(fields(&world.placement.update_tenant(titled("a\\\0")).await.unwrap_err()), ["spec.values"]);
    world.placement.update_tenant(titled(r"C:\u0000")).await.unwrap();
    let listed = world.fleet.list_classes(v1::ListClassesRequest::default()).await.unwrap().into_inner();
    assert_eq!(listed.current_versions["shop"], "2.0.0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_event_of_a_hostname_that_was_handed_over_names_its_new_tenant() {
    let mut world = world().await;
    let listing = |name, hostname: &str| update(name, &["hostnames"], v1::TenantSpec { hostnames: vec![hostname.into()], ..spec("acme") });
    let after = world.placement.update_tenant(listing("axes", "anvils.example")).await.unwrap().into_inner().tenant.unwrap().revision;
    let mut routes = world.placement.watch_routes(v1::WatchRoutesRequest { after, with_initial_state: false }).await.unwrap().into_inner();
    world.placement.release_tenant(v1::ReleaseTenantRequest { name: "anvils".into(), ..Default::default() }).await.unwrap();
    let mut events = Vec::new();
    while events.is_empty() {
        events.extend(next(&mut routes).await.events.into_iter().map(|event| (event.r#type(), event.route.unwrap().tenant)));
    }
    assert_eq!(events, [(Deleted, "anvils".to_owned()), (Added, "axes".to_owned())]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_retry_of_a_purge_that_found_no_tenant_spares_a_later_tenant() {
    let mut world = world().await;
    for (name, owners) in [("nails", &["acme"][..]), ("screws", &[])] {
        let mut client = Placement::new(world.connect("client", "shop", owners).await);
        let purge = v1::ReleaseTenantRequest { request_id: format!("cancel-{name}"), name: name.into(), purge: true, ..Default::default() };
        assert_eq!(reason(&client.release_tenant(purge.clone()).await.unwrap_err()).1, "NOT_FOUND");
        world.place(name, "acme").await;
        assert_eq!(reason(&client.release_tenant(purge).await.unwrap_err()).1, "NOT_FOUND", "{name}");
    }
}
