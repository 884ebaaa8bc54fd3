//! Tests of secrets, volumes, kinds and hostnames. The product renders the objects from a class, and an agent applies them to real API
//! servers.

use crate::interpreter::rendered::{Shop, namespace};
use crate::interpreter::world::{World, name};
use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, ResourceQuota, Secret, Service};
use kube::Api;
use kube::api::{DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use roadstead_agent::interpreter::{DesiredTenant, Interpreter};
use roadstead_class::{Site, TrafficEntry, certificate_name};
use roadstead_core::model::Role;
use roadstead_core::reconcile::{Action, Condition, NamespaceSeen, Part};
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;
use serde_json::{Value, json};

async fn secret(world: &World, namespace: &str, name: &str) -> Result<Option<Secret>> {
    Ok(Api::<Secret>::namespaced(world.client(), namespace).get_opt(name).await?)
}

async fn template(world: &World, body: Value) -> Result<()> {
    let templates: Api<Secret> = Api::namespaced(world.client(), "templates");
    let body: Secret = serde_json::from_value(body)?;
    let name = body.metadata.name.clone().context("the Secret has no name")?;
    if templates.get_opt(&name).await?.is_some() {
        templates.delete(&name, &DeleteParams::default()).await?;
    }
    templates.create(&PostParams::default(), &body).await?;
    Ok(())
}

#[tokio::test]
async fn a_copied_secret_has_the_type_of_its_original() -> Result<()> {
    const PULL: &str = "kubernetes.io/dockerconfigjson";
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let config = r#"{"auths":{"registry.example":{"auth":"YTpi"}}}"#;
    template(&world, json!({"metadata": {"name": "registry"}, "type": PULL, "stringData": {".dockerconfigjson": config}})).await?;
    let job = Shop { secrets: json!([{"name": "pull", "copy": "registry"}]), ..Shop::default() }.tenant(1)?;
    world.until_condition(&job, &Condition::Running).await?;
    let copy = secret(&world, &namespace(1), "pull").await?.context("the copy does not exist")?;
    assert_eq!(copy.type_.as_deref(), Some(PULL));
    assert_eq!(copy.data.unwrap_or_default()[".dockerconfigjson"].0, config.as_bytes());
    let before = world.requests();
    world.kube.forget_comparisons();
    assert_eq!(world.step(&job).await?, Condition::Running);
    assert_eq!(world.requests(), before, "a request was sent although nothing has changed");

    // The type of a Secret is immutable, so the copy is replaced.
    template(&world, json!({"metadata": {"name": "registry"}, "stringData": {"password": "plain"}})).await?;
    let is_new = || async {
        let now = secret(&world, &namespace(1), "pull").await?;
        Ok(now.is_some_and(|now| now.type_.as_deref() == Some("Opaque") && now.data.unwrap_or_default().contains_key("password")))
    };
    world.step_until("the copy is replaced", &job, is_new).await?;
    assert_ne!(secret(&world, &namespace(1), "pull").await?.and_then(|now| now.metadata.uid), copy.metadata.uid);
    world.until_condition(&job, &Condition::Running).await?;

    // A service account's token is not copied.
    let token = json!({"metadata": {"name": "registry", "annotations": {"kubernetes.io/service-account.name": "default"}},
        "type": "kubernetes.io/service-account-token"});
    template(&world, token).await?;
    let is_warned = || async {
        Ok(world.kube.observe(&job)?.warning.is_some_and(|why| why.contains("the secret `registry` is a service account token")))
    };
    world.step_until("the tenant has a warning", &job, is_warned).await?;
    world.until_condition(&job, &Condition::Running).await?;
    assert_eq!(secret(&world, &namespace(1), "pull").await?.and_then(|now| now.type_).as_deref(), Some("Opaque"));
    Ok(())
}

/// Deletes all ConfigMaps and Secrets, as an operator could do by mistake.
async fn delete_all_maps_and_secrets(world: &World, namespace: &str) -> Result<()> {
    let (all, how) = (ListParams::default(), DeleteParams::default());
    Api::<ConfigMap>::namespaced(world.client(), namespace).delete_collection(&how, &all).await?;
    Api::<Secret>::namespaced(world.client(), namespace).delete_collection(&how, &all).await?;
    Ok(())
}

#[tokio::test]
async fn a_lost_secret_is_not_generated_again_while_volumes_exist() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let db = json!({"name": "db", "generate": {"password": 24}});
    let mut job = Shop { secrets: json!([db]), volumes: &["data"], ..Shop::default() }.tenant(1)?;
    world.until_condition(&job, &Condition::Running).await?;
    let secrets: Api<Secret> = Api::namespaced(world.client(), &namespace(1));
    let made = secrets.get("db").await?;
    let password = made.data.clone().context("the Secret has no data")?["password"].clone();

    // Changed data is reported. The tenant keeps running and can still be stopped.
    let by_hand = PatchParams { field_manager: Some("kubectl-edit".to_owned()), ..PatchParams::default() };
    secrets.patch("db", &by_hand, &Patch::Merge(json!({"stringData": {"password": "another one"}}))).await?;
    world.until_reason(&job, "the secret `db` is not the one that was generated").await?;
    job.intent.role = Role::Stopped;
    world.until_condition(&job, &Condition::Stopped).await?;
    job.intent.role = Role::Run;
    world.until_reason(&job, "the secret `db` is not the one that was generated").await?;
    assert_eq!(secrets.get("db").await?.data.context("the Secret has no data")?["password"].0, b"another one");
    secrets.patch("db", &by_hand, &Patch::Merge(json!({"data": {"password": password}}))).await?;
    world.until_condition(&job, &Condition::Running).await?;

    // The Secret and the record are deleted. This agent and a new agent still report the loss, also after a new record is written.
    delete_all_maps_and_secrets(&world, &namespace(1)).await?;
    world.until_condition(&job, &Condition::SecretLost(name("db"))).await?;
    let restarted = world.another_agent().await?;
    restarted.until_condition(&job, &Condition::SecretLost(name("db"))).await?;
    let quotas: Api<ResourceQuota> = Api::namespaced(world.client(), &namespace(1));
    quotas.delete("tenant", &DeleteParams::default()).await?;
    let maps: Api<ConfigMap> = Api::namespaced(world.client(), &namespace(1));
    restarted.step_until("a new record is written", &job, || async { Ok(maps.get_opt("roadstead-record").await?.is_some()) }).await?;
    restarted.until_condition(&job, &Condition::SecretLost(name("db"))).await?;
    world.until_condition(&job, &Condition::SecretLost(name("db"))).await?;
    assert!(secrets.get_opt("db").await?.is_none());

    // A Secret that is restored with the same data is accepted. A later version of the class may add other Secrets.
    let back = json!({"metadata": {"name": "db", "labels": {"roadstead.dev/tenant": "0000000000000001"}}, "data": {"password": password}});
    secrets.create(&PostParams::default(), &serde_json::from_value(back)?).await?;
    restarted.until_condition(&job, &Condition::Running).await?;
    let cache = json!({"name": "cache", "generate": {"password": 24}});
    let job = Shop { secrets: json!([db, cache]), volumes: &["data"], ..Shop::default() }.tenant(1)?;
    restarted.until_condition(&job, &Condition::Running).await?;
    assert_eq!(secrets.get("db").await?.data.context("the Secret has no data")?["password"], password);
    assert!(secrets.get_opt("cache").await?.is_some());
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client(), &namespace(1));
    assert_eq!(claims.list(&ListParams::default()).await?.items.len(), 1);

    // Without volumes, no data depends on the Secret, so it is generated again.
    let job = Shop { secrets: json!([db]), ..Shop::default() }.tenant(2)?;
    world.until_condition(&job, &Condition::Running).await?;
    delete_all_maps_and_secrets(&world, &namespace(2)).await?;
    let is_back = || async { Ok(secret(&world, &namespace(2), "db").await?.is_some()) };
    world.step_until("the Secret is generated again", &job, is_back).await?;
    Ok(())
}

#[tokio::test]
async fn a_class_may_drop_a_volume_and_add_another() -> Result<()> {
    let world = World::start(Options::default()).await?;
    let before = Shop { volumes: &["data", "old"], ..Shop::default() }.tenant(1)?;
    world.until_condition(&before, &Condition::Running).await?;
    let after = Shop { volumes: &["data", "new"], ..Shop::default() }.tenant(1)?;
    world.until_condition(&after, &Condition::Running).await?;
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client(), &namespace(1));
    let claims = claims.list(&ListParams::default()).await?.items;
    let names: Vec<&str> = claims.iter().filter_map(|claim| claim.metadata.name.as_deref()).collect();
    assert_eq!(names, ["data", "new", "old"]);
    let quotas: Api<ResourceQuota> = Api::namespaced(world.client(), &namespace(1));
    let hard = quotas.get("tenant").await?.spec.and_then(|spec| spec.hard).context("the quota has no limits")?;
    assert_eq!((&*hard["persistentvolumeclaims"].0, &*hard["requests.storage"].0), ("3", "3221225472"));
    // Once a dropped claim is bound, it is reported by the name of its PersistentVolume.
    let all: Api<PersistentVolumeClaim> = Api::namespaced(world.client(), &namespace(1));
    let bound = Patch::Merge(json!({"spec": {"volumeName": "pv-old"}}));
    all.patch("old", &PatchParams::default(), &bound).await?;
    let old = (after.intent.id, name("old"));
    until("the dropped volume is reported", || async {
        world.kube.set_detached_volumes(&[old.clone(), (old.0, name("new"))].into());
        ensure!(world.detached() == ["pv-old".into()].into(), "{:?}", world.detached());
        Ok(())
    })
    .await?;
    world.until_condition(&after, &Condition::Running).await?;
    // Neither this agent nor a new agent has anything left to write.
    let requests = world.requests();
    world.kube.forget_comparisons();
    assert_eq!(world.step(&after).await?, Condition::Running);
    assert_eq!(world.requests(), requests);
    let restarted = world.another_agent().await?;
    restarted.until_condition(&after, &Condition::Running).await?;
    assert_eq!((restarted.writes(), restarted.kube.diff(&after).await?), (0, Vec::new()));
    // The old version of the class uses the kept claim again.
    world.until_condition(&before, &Condition::Running).await?;
    Ok(())
}

#[tokio::test]
async fn only_a_known_claim_or_one_of_the_same_epoch_becomes_the_volume() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let shop = Shop { volumes: &["data"], ..Shop::default() };
    let claims = |id: u64| Api::<PersistentVolumeClaim>::namespaced(world.client(), &namespace(id));
    let begin = async |job: &DesiredTenant| -> Result<()> {
        let seen = until("the tenant can be observed", || async { Ok(world.kube.observe(job)?) }).await?;
        assert_eq!(seen.namespace, NamespaceSeen::None);
        world.kube.execute(job, &Action::Claim).await?;
        world.kube.execute(job, &Action::Put(Part::Bounds)).await?;
        Ok(())
    };

    // The agent ends after it has created the claim, but before it has recorded the claim. The next agent uses this claim.
    let job = shop.tenant(1)?;
    begin(&job).await?;
    world.kube.execute(&job, &Action::MakeVolume(name("data"))).await?;
    let made = claims(1).get("data").await?.metadata;
    assert_eq!(made.labels.context("the claim has no labels")?["roadstead.dev/epoch"], "0.3");
    world.another_agent().await?.until_condition(&job, &Condition::Running).await?;
    assert_eq!(claims(1).get("data").await?.metadata.uid, made.uid);
    // A recorded claim stays the volume in later epochs.
    world.until_condition(&shop.tenant_in(1, 4)?, &Condition::Running).await?;
    assert_eq!(claims(1).get("data").await?.metadata.uid, made.uid);

    // Other claims with the volume's name are refused until they are deleted.
    for (id, labels, why) in [
        (2, json!({"roadstead.dev/tenant": "0000000000000002", "roadstead.dev/epoch": "0.2"}), "from epoch 0.2 and not from epoch 0.3"),
        (3, json!({"roadstead.dev/tenant": "0000000000000003"}), "from an unknown epoch and not from epoch 0.3"),
        (4, json!({"roadstead.dev/tenant": "0000000000000001", "roadstead.dev/epoch": "0.3"}), "does not belong to this tenant"),
    ] {
        let mut job = shop.tenant(id)?;
        begin(&job).await?;
        let mut claim = job.rendered.as_ref().expect("the tenant is rendered").volumes[&name("data")].body.clone();
        claim["metadata"]["labels"] = labels;
        let left = claims(id).create(&PostParams::default(), &serde_json::from_value(claim)?).await?;
        world.until_refused(&job, why).await?;
        assert_eq!(claims(id).get("data").await?.metadata.uid, left.metadata.uid);
        if id == 3 {
            // The placement service knows this claim, which was created before claims had an epoch.
            job.intent.volumes[0].uid = left.metadata.uid.as_deref().and_then(|uid| uid.parse().ok());
            world.until_condition(&job, &Condition::Running).await?;
            assert_eq!(claims(id).get("data").await?.metadata.uid, left.metadata.uid);
        } else {
            claims(id).delete("data", &DeleteParams::default()).await?;
            claims(id).patch("data", &PatchParams::default(), &Patch::Merge(json!({"metadata": {"finalizers": null}}))).await?;
            world.until_condition(&job, &Condition::Running).await?;
            assert_ne!(claims(id).get("data").await?.metadata.uid, left.metadata.uid);
        }
    }
    Ok(())
}

/// Creates a CustomResourceDefinition for a kind.
async fn define(world: &World, group: &str, kind: &str, scope: &str) -> Result<()> {
    let plural = format!("{}s", kind.to_lowercase());
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}")},
        "spec": {"group": group, "scope": scope, "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}});
    world.create("apiextensions.k8s.io", "v1", "CustomResourceDefinition", &definition).await
}

#[tokio::test]
async fn a_class_with_a_cluster_scoped_kind_is_refused_and_other_tenants_run() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    define(&world, "cert-manager.io", "ClusterIssuer", "Cluster").await?;
    define(&world, "example.com", "ConfigMap", "Cluster").await?;
    for (id, manifests) in [
        (1, "{apiVersion: cert-manager.io/v1, kind: ClusterIssuer, metadata: {name: letters}, spec: {acme: {}}}"),
        (2, "{apiVersion: example.com/v1, kind: ConfigMap, metadata: {name: letters}, spec: {acme: {}}}"),
    ] {
        let job = Shop { manifests, ..Shop::default() }.tenant(id)?;
        world.until_reason(&job, "objects have no namespace, so they cannot belong to a tenant").await?;
        // The agent does not try to create the object.
        assert!(matches!(world.step(&job).await?, Condition::Blocked(_)));
        let diffs = world.kube.diff(&job).await?;
        ensure!(diffs.iter().any(|diff| diff.note.contains("objects have no namespace")), "{diffs:?}");
    }
    world.until_condition(&Shop::default().tenant(3)?, &Condition::Running).await?;
    Ok(())
}

#[tokio::test]
async fn hostnames_become_http_routes_of_at_most_16_names() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let definition: Value = serde_saphyr::from_str(include_str!("httproutes.yaml"))?;
    world.create("apiextensions.k8s.io", "v1", "CustomResourceDefinition", &definition).await?;
    let manifests = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}";
    let entry = TrafficEntry::Gateway { name: "public".to_owned(), namespace: "gateways".to_owned() };
    let network = json!({"expose": {"service": "web", "port": 80}});
    let site = Site { entry, ..Shop::default().site };
    let shop = Shop { manifests, network, site, ..Shop::default() };
    let hostnames: Vec<String> = (0..20).map(|number| format!("shop-{number}.acme.example")).collect();
    let mut job = shop.tenant_with_hostnames(1, &hostnames)?;
    world.until_condition(&job, &Condition::Running).await?;
    let resource = kube::api::ApiResource::from_gvk(&GroupVersionKind::gvk("gateway.networking.k8s.io", "v1", "HTTPRoute"));
    let routes: Api<DynamicObject> = Api::namespaced_with(world.client(), &namespace(1), &resource);
    let made = routes.get("tenant").await?.data["spec"].clone();
    assert_eq!(made["parentRefs"][0]["kind"], "Gateway", "the API server has not set the defaults: {made}");
    assert_eq!(made["rules"][0]["backendRefs"][0]["weight"], 1, "{made}");
    assert_eq!(routes.get("tenant-2").await?.data["spec"]["hostnames"], json!(hostnames[16..]));
    // Neither this agent nor a new agent has anything left to write.
    let requests = world.requests();
    world.kube.forget_comparisons();
    assert_eq!(world.step(&job).await?, Condition::Running);
    assert_eq!(world.requests(), requests);
    let restarted = world.another_agent().await?;
    restarted.until_condition(&job, &Condition::Running).await?;
    assert_eq!(restarted.writes(), 0);

    // Manual edits are repaired, and a gateway's refusal is reported.
    let by_hand = PatchParams { field_manager: Some("kubectl-edit".to_owned()), ..PatchParams::default() };
    routes.patch("tenant", &by_hand, &Patch::Merge(json!({"spec": {"hostnames": ["other.example"]}}))).await?;
    let is_back = || async { Ok(routes.get("tenant").await?.data["spec"]["hostnames"] == json!(hostnames[..16])) };
    world.step_until("the hostnames are restored", &job, is_back).await?;
    let refused = json!({"type": "Accepted", "status": "False", "reason": "NotAllowedByListeners", "message": "no listener allows it",
        "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let parent = json!({"controllerName": "example.com/gateway", "parentRef": {"name": "public"}, "conditions": [refused]});
    routes.patch_status("tenant", &PatchParams::default(), &Patch::Merge(json!({"status": {"parents": [parent]}}))).await?;
    world.until_reason(&job, "HTTPRoute/tenant: was refused by its gateway: no listener allows it").await?;

    // Fewer hostnames need fewer routes, and a stopped tenant has none.
    routes.patch_status("tenant", &PatchParams::default(), &Patch::Merge(json!({"status": {"parents": []}}))).await?;
    job = shop.tenant_with_hostnames(1, &hostnames[..2])?;
    world.step_until("the second route is deleted", &job, || async { Ok(routes.get_opt("tenant-2").await?.is_none()) }).await?;
    world.until_condition(&job, &Condition::Running).await?;
    job.intent.role = Role::Stopped;
    world.until_condition(&job, &Condition::Stopped).await?;
    assert!(routes.list(&ListParams::default()).await?.items.is_empty());
    Ok(())
}

#[tokio::test]
async fn texts_follow_the_class_while_generated_values_stay_equal() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let version = |scheme: &str, data: Value| {
        let url = json!({"url": format!("{scheme}://shop:{{{{ secrets.db.password | urlencode }}}}@db")});
        let secrets = json!([{"name": "app", "data": url}, {"name": "db", "generate": {"password": 24}, "data": data}]);
        Shop { secrets, volumes: &["data"], ..Shop::default() }.tenant(1)
    };
    let secrets: Api<Secret> = Api::namespaced(world.client(), &namespace(1));
    let read = async |name: &str| -> Result<Value> {
        let data = secrets.get(name).await?.data.unwrap_or_default();
        Ok(data.into_iter().map(|(key, value)| (key, String::from_utf8_lossy(&value.0).into_owned())).collect())
    };
    let job = version("sql", json!({"user": "shop"}))?;
    world.until_condition(&job, &Condition::Running).await?;
    let password = read("db").await?["password"].as_str().context("no password was generated")?.to_owned();
    let url = |scheme: &str| json!({"url": format!("{scheme}://shop:{password}@db")});
    assert_eq!([read("db").await?, read("app").await?], [json!({"user": "shop", "password": password}), url("sql")]);
    let restarted = world.another_agent().await?;
    restarted.until_condition(&job, &Condition::Running).await?;
    assert_eq!(restarted.writes(), 0);

    // A changed text and a deleted secret without generated keys are repaired.
    let by_hand = PatchParams { field_manager: Some("kubectl-edit".to_owned()), ..PatchParams::default() };
    secrets.patch("db", &by_hand, &Patch::Merge(json!({"stringData": {"user": "other"}}))).await?;
    secrets.delete("app", &DeleteParams::default()).await?;
    world
        .step_until("the texts are repaired", &job, || async {
            Ok(read("app").await? == url("sql") && read("db").await?["user"] == "shop")
        })
        .await?;
    world.until_condition(&job, &Condition::Running).await?;

    // A new version changes, adds and removes texts.
    let job = version("sqls", json!({"again": "{{ secrets.db.password }}"}))?;
    world.step_until("the texts are changed", &job, || async { Ok(read("app").await? == url("sqls")) }).await?;
    world.until_condition(&job, &Condition::Running).await?;
    assert_eq!(read("db").await?, json!({"again": password, "password": password}));

    // A version that no longer generates the password keeps it, and must not overwrite it.
    let only_texts = |data: Value| Shop { secrets: json!([{"name": "db", "data": data}]), volumes: &["data"], ..Shop::default() }.tenant(1);
    world.until_refused(&only_texts(json!({"password": "fixed"}))?, "would overwrite a generated value").await?;
    world
        .step_until("the text is added", &only_texts(json!({"user": "new"}))?, || async { Ok(read("db").await?["user"] == "new") })
        .await?;
    assert_eq!(read("db").await?, json!({"user": "new", "password": password}));
    world.until_condition(&job, &Condition::Running).await?;

    // A lost password is not generated again for a text that needs it.
    secrets.delete("db", &DeleteParams::default()).await?;
    secrets.delete("app", &DeleteParams::default()).await?;
    world.until_condition(&job, &Condition::SecretLost(name("db"))).await?;
    assert_eq!(secret(&world, &namespace(1), "db").await?, None);
    Ok(())
}

#[tokio::test]
async fn a_tenant_runs_with_a_warning_until_its_certificate_is_issued() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = json!({"metadata": {"name": "certificates.cert-manager.io"}, "spec": {
        "group": "cert-manager.io", "scope": "Namespaced", "names": {"kind": "Certificate", "plural": "certificates"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema, "subresources": {"status": {}}}],
    }});
    world.create("apiextensions.k8s.io", "v1", "CustomResourceDefinition", &definition).await?;
    let manifests = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, \
                     ports: [{name: http, port: 80}, {name: ssh, port: 22}]}}";
    let entry = TrafficEntry::Ingress { class: "contour".to_owned(), from_namespace: "entry".to_owned() };
    let network = json!({"expose": {"service": "web", "port": 80, "maxBodySize": "1Gi"}, "open": [{"service": "web", "port": 22, "from": "anywhere"}]});
    let site = Site { entry, issuer: Some("acme".to_owned()), ..Shop::default().site };
    let mut job = Shop { manifests, network, site, ..Shop::default() }.tenant_with_hostnames(1, &["shop.acme.example".to_owned()])?;
    world.until_condition(&job, &Condition::Running).await?;
    let resource = kube::api::ApiResource::from_gvk(&GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate"));
    let certificates: Api<DynamicObject> = Api::namespaced_with(world.client(), &namespace(1), &resource);
    let certificate = certificate_name("shop.acme.example");
    for (ready, warning) in [("False", "shop.acme.example has no valid certificate yet"), ("True", "maxBodySize has no effect")] {
        let status = json!({"status": {"conditions": [{"type": "Ready", "status": ready}]}});
        certificates.patch_status(&certificate, &PatchParams::default(), &Patch::Merge(status)).await?;
        // Start a new agent, because the running agent may not have seen the status yet.
        let restarted = world.another_agent().await?;
        restarted.until_condition(&job, &Condition::Running).await?;
        let found = restarted.kube.observe(&job)?.warning.unwrap_or_default();
        assert!(found.contains(warning) && restarted.writes() == 0, "{found}");
    }
    let (services, outside) = (Api::<Service>::namespaced(world.client(), &namespace(1)), json!({"spec": {"externalIPs": ["192.0.2.7"]}}));
    services.patch("web", &PatchParams::default(), &Patch::Merge(outside)).await?;
    let addresses = world.kube.addresses(&job).await?;
    assert_eq!([&addresses.urls, &addresses.ports[0].addresses], [&["https://shop.acme.example"], &["192.0.2.7:22"]]);
    job.intent.role = Role::Stopped;
    world.until_condition(&job, &Condition::Stopped).await?;
    assert!(certificates.get_opt(&certificate).await?.is_none(), "a stopped tenant must not start solvers");
    Ok(())
}
