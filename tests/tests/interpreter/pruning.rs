//! Tests of pruning: when the interpreter deletes objects that a class no longer renders, and how it reacts when the cluster no longer
//! serves a kind.

use crate::interpreter::move_obstacles::on_side;
use crate::interpreter::world::{World, deployment, manifest, ready, tenant};
use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, ServiceAccount};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::{Api, Client};
use roadstead_agent::interpreter::{DesiredTenant, Interpreter};
use roadstead_api::v1::object_diff::Change;
use roadstead_class::CededField;
use roadstead_core::model::Role;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::reconcile::{Action, Condition, Part};
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;
use serde_json::{Value, json};

/// A tenant without objects that need controllers.
fn plain(world: &World, id: u64, namespace: &str) -> DesiredTenant {
    let mut job = tenant(id, namespace, Role::Run);
    world.change(&mut job, |rendered| {
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads").retain(|manifest| manifest.id.kind != "Deployment");
    });
    job
}

#[tokio::test]
async fn an_object_with_a_controlling_owner_is_not_pruned() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let mut job = plain(&world, 70, "owned");
    world.until_condition(&job, &Condition::Running).await?;
    let maps: Api<ConfigMap> = Api::namespaced(world.client(), "owned");
    // A controller becomes the owner of the ConfigMap. When the agent has repaired the data, it has also seen the new owner.
    let by_hand = PatchParams { field_manager: Some("kubectl-edit".to_owned()), ..PatchParams::default() };
    let owner = json!({"apiVersion": "example.com/v1", "kind": "Shop", "name": "s", "uid": "0c9ee5b2-52b8-4d7c-9a5e-2f3a1b0c4d5e", "controller": true});
    let adopted = json!({"metadata": {"ownerReferences": [owner]}, "data": {"requests": "9"}});
    maps.patch("settings", &by_hand, &Patch::Merge(adopted)).await?;
    world
        .step_until("the data is restored", &job, || async {
            Ok(maps.get("settings").await?.data.unwrap_or_default()["requests"] == "1000m")
        })
        .await?;

    world.change(&mut job, |rendered| {
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads").retain(|manifest| manifest.id.kind != "ConfigMap");
    });
    world.until_condition(&job, &Condition::Running).await?;
    // Applying the part again does not delete the object, and neither does a new agent.
    world.kube.execute(&job, &Action::Put(Part::Workloads)).await?;
    world.another_agent().await?.until_condition(&job, &Condition::Running).await?;
    let found = maps.get("settings").await?.metadata;
    assert_eq!(found.labels.unwrap_or_default()["roadstead.dev/tenant"], format!("{:016x}", 70));
    assert_eq!(found.deletion_timestamp, None);
    let record = maps.get("roadstead-record").await?.data.unwrap_or_default();
    assert!(record["record"].contains("settings"), "{record:?}");

    // Without an owner, the object is pruned.
    maps.patch("settings", &by_hand, &Patch::Merge(json!({"metadata": {"ownerReferences": null}}))).await?;
    world.step_until("the ConfigMap is deleted", &job, || async { Ok(maps.get_opt("settings").await?.is_none()) }).await?;
    world.until_condition(&job, &Condition::Running).await?;
    Ok(())
}

#[tokio::test]
async fn an_old_workload_is_deleted_only_when_its_replacement_is_ready() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let mut job = tenant(71, "successor", Role::Run);
    let deployments: Api<Deployment> = Api::namespaced(world.client(), "successor");
    world.until_reason(&job, "Deployment/web: has not been processed by its controller yet").await?;
    ready(&deployments, "web", 2).await?;
    world.until_condition(&job, &Condition::Running).await?;
    let before = deployments.get("web").await?.metadata;

    world.change(&mut job, |rendered| {
        let workloads = rendered.parts.get_mut(&Part::Workloads).expect("there are workloads");
        workloads.retain(|manifest| manifest.id.kind != "Deployment");
        let mut next = deployment("successor", 71);
        next.id.name = "next".to_owned();
        next.body["metadata"]["name"] = json!("next");
        for labels in ["/spec/selector/matchLabels", "/spec/template/metadata/labels"] {
            next.body.pointer_mut(labels).expect("a Deployment has labels")["app"] = json!("next");
        }
        workloads.push(next);
    });
    world.until_reason(&job, "Deployment/next: has not been processed by its controller yet").await?;
    ready(&deployments, "next", 1).await?;
    world.until_reason(&job, "Deployment/next: 1 of 2 pods are ready").await?;
    // Applying the part again does not delete the old workload either.
    for agent in [&world, &world.another_agent().await?] {
        agent.until_reason(&job, "Deployment/next: 1 of 2 pods are ready").await?;
        agent.kube.execute(&job, &Action::Put(Part::Workloads)).await?;
        agent.until_reason(&job, "Deployment/next: 1 of 2 pods are ready").await?;
    }
    assert!(world.kube.observe(&job)?.stop_obstacle.is_some_and(|why| why.starts_with("Deployment/web still serves it")));
    let found = deployments.get("web").await?.metadata;
    assert_eq!((found.uid, found.generation, found.deletion_timestamp), (before.uid, before.generation, None));

    // The old workload gives way if its pods use up the quota.
    let refused = json!({"status": {"conditions": [{"type": "ReplicaFailure", "status": "True", "message": "exceeded quota: bounds"}]}});
    deployments.patch_status("next", &PatchParams::default(), &Patch::Merge(refused)).await?;
    let is_stopped = || async { Ok(deployments.get("web").await?.spec.and_then(|spec| spec.replicas) == Some(0)) };
    world.step_until("the old Deployment is scaled down", &job, is_stopped).await?;

    ready(&deployments, "next", 2).await?;
    world.step_until("the old Deployment is deleted", &job, || async { Ok(deployments.get_opt("web").await?.is_none()) }).await?;
    world.until_condition(&job, &Condition::Running).await?;
    deployments.get("next").await?;
    Ok(())
}

#[tokio::test]
async fn a_renamed_workload_gets_its_volume_only_when_the_old_pod_has_ended() -> Result<()> {
    const HOME: &str = "renamed";
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    let rename = |job: &mut DesiredTenant, name: &str| {
        let mut workload = deployment(HOME, 74);
        (workload.id.name, workload.body["metadata"]["name"]) = (name.to_owned(), json!(name));
        workload.body["spec"]["template"]["spec"]["volumes"] = volumes.clone();
        world.change(job, |rendered| rendered.parts.extend([(Part::Bounds, Vec::new()), (Part::Workloads, vec![workload])]));
    };
    let mut job = tenant(74, HOME, Role::Run);
    rename(&mut job, "web");
    world.until_reason(&job, "Deployment/web: has not been processed by its controller yet").await?;

    // The test stands in for the controllers.
    let account = serde_json::from_value(json!({"metadata": {"name": "default"}}))?;
    Api::<ServiceAccount>::namespaced(world.client(), HOME).create(&PostParams::default(), &account).await?;
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-a1", "uid": "a1", "controller": true});
    let labels = json!({"pod-template-hash": "a1", "roadstead.dev/tenant": format!("{:016x}", 74)});
    let spec = json!({"automountServiceAccountToken": false, "volumes": volumes, "containers": [{"name": "web", "image": "shop:1"}]});
    let pod = json!({"metadata": {"name": "web-a1-x", "labels": labels, "ownerReferences": [owner]}, "spec": spec});
    let pods: Api<Pod> = Api::namespaced(world.client(), HOME);
    pods.create(&PostParams::default(), &serde_json::from_value(pod.clone())?).await?;
    world.until_reason(&job, "pod web-a1-x").await?;

    // A repair of the replicas waits for the pod that the manual change ends.
    let deployments: Api<Deployment> = Api::namespaced(world.client(), HOME);
    let by_hand = PatchParams { field_manager: Some("kubectl-scale".to_owned()), ..PatchParams::default() };
    deployments.patch("web", &by_hand, &Patch::Merge(json!({"spec": {"replicas": 0}}))).await?;
    world.until_reason(&job, "the old pod of Deployment/web must end before a new pod gets its volume").await?;

    // The old workload does not get a second pod either, if the change is undone.
    for name in ["next", "web", "next"] {
        rename(&mut job, name);
        world.until_reason(&job, "the old pod of Deployment/web must end before a new pod gets its volume").await?;
        world.kube.execute(&job, &Action::Put(Part::Workloads)).await?;
        assert_eq!(deployments.get("web").await?.spec.and_then(|spec| spec.replicas), Some(0));
        assert!(deployments.get_opt("next").await?.is_none());
    }
    pods.delete("web-a1-x", &DeleteParams::default()).await?;
    world.until_reason(&job, "Deployment/next: has not been processed by its controller yet").await?;
    ready(&deployments, "next", 2).await?;
    world.step_until("the old Deployment is deleted", &job, || async { Ok(deployments.get_opt("web").await?.is_none()) }).await?;

    // Nor does a change while the pod of an update ends: `Recreate` would not wait for a pod that has the new template.
    let mut ending: Value = serde_json::from_str(&pod.to_string().replace("web-a1", "next-a1"))?;
    ending["spec"]["nodeName"] = "absent".into();
    pods.create(&PostParams::default(), &serde_json::from_value(ending)?).await?;
    pods.delete("next-a1-x", &DeleteParams::default()).await?;
    ready(&deployments, "next", 0).await?;
    world.until_reason(&job, "pod next-a1-x is ending").await?;
    world.change(&mut job, |rendered| {
        rendered.digest.push_str("undone");
        rendered.parts.get_mut(&Part::Workloads).expect("it has workloads")[0].body["spec"]["strategy"] = json!({"type": "Recreate"});
    });
    world.until_reason(&job, "the old pod of Deployment/next must end before a new pod gets its volume").await
}

/// The CustomResourceDefinition of the kind Gadget. The version v2 is always served.
fn gadgets(serves_v1: bool) -> Value {
    let version = |name: &str, served: bool, storage: bool| {
        json!({"name": name, "served": served, "storage": storage,
            "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}})
    };
    json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "gadgets.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Gadget", "plural": "gadgets"},
            "versions": [version("v1", serves_v1, true), version("v2", true, false)]}})
}

/// Waits until the cluster serves a version of Gadget, or no longer serves it.
async fn until_served(client: &Client, version: &str, is_served: bool) -> Result<()> {
    until("the API server serves the expected versions", || async {
        let found = kube::discovery::pinned_kind(client, &GroupVersionKind::gvk("example.com", version, "Gadget")).await;
        ensure!(found.is_ok() == is_served, "{found:?}");
        Ok(())
    })
    .await
}

/// The UIDs of a tenant's ConfigMap, claim and Secret, and the generated password.
async fn kept(client: &Client, namespace: &str) -> Result<(Vec<Option<String>>, Vec<u8>)> {
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let secret = secrets.get("db").await?;
    let of = [maps.get("settings").await?.metadata, claims.get("data").await?.metadata, secret.metadata];
    ensure!(of.iter().all(|metadata| metadata.deletion_timestamp.is_none()), "{of:?}");
    Ok((of.map(|metadata| metadata.uid).into(), secret.data.unwrap_or_default()["password"].0.clone()))
}

const NOT_SERVED: &str = "the cluster serves no Gadget (example.com/v1); its CRD is missing or broken";

#[tokio::test]
async fn a_kind_that_is_no_longer_served_is_reported_and_affects_no_other_object() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let client = world.client();
    world.create("apiextensions.k8s.io", "v1", "CustomResourceDefinition", &gadgets(true)).await?;
    until_served(&client, "v1", true).await?;
    let (mut job, other) = (plain(&world, 72, "gadgets"), plain(&world, 73, "other"));
    world.change(&mut job, |rendered| {
        let gadget = manifest("gadgets", 72, "example.com/v1", "Gadget", "g", json!({"spec": {"size": 1}}));
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads").push(gadget);
    });
    for job in [&job, &other] {
        world.until_condition(job, &Condition::Running).await?;
    }
    let before = kept(&client, "gadgets").await?;
    let api = |version: &str| -> Api<DynamicObject> {
        let kind = GroupVersionKind::gvk("example.com", version, "Gadget");
        Api::namespaced_with(client.clone(), "gadgets", &ApiResource::from_gvk_with_plural(&kind, "gadgets"))
    };
    let gadget = api("v1").get("g").await?.metadata.uid.context("the object has no UID")?;
    let definitions: Api<CustomResourceDefinition> = Api::all(client.clone());
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), "other");
    let others_are_unaffected = || async {
        world.until_reason(&job, NOT_SERVED).await?;
        ensure!(kept(&client, "gadgets").await? == before, "another object was deleted or replaced");
        // Other tenants are still repaired.
        maps.delete("settings", &DeleteParams::default()).await?;
        world.step_until("the ConfigMap is created again", &other, || async { Ok(maps.get_opt("settings").await?.is_some()) }).await?;
        world.until_condition(&other, &Condition::Running).await
    };

    // The cluster no longer serves v1. The object still exists, and can be read as v2.
    definitions.patch("gadgets.example.com", &PatchParams::default(), &Patch::Merge(gadgets(false))).await?;
    until_served(&client, "v1", false).await?;
    others_are_unaffected().await?;
    assert_eq!(api("v2").get("g").await?.metadata.uid.as_ref(), Some(&gadget));
    // A class that uses v2 keeps the same object.
    let mut moved = job.clone();
    world.change(&mut moved, |rendered| {
        let workloads = rendered.parts.get_mut(&Part::Workloads).expect("there are workloads");
        workloads.retain(|manifest| manifest.id.kind != "Gadget");
        workloads.push(manifest("gadgets", 72, "example.com/v2", "Gadget", "g", json!({"spec": {"size": 2}})));
    });
    world.until_condition(&moved, &Condition::Running).await?;
    let found = api("v2").get("g").await?;
    assert_eq!((found.metadata.uid.as_ref(), &found.data["spec"]["size"]), (Some(&gadget), &json!(2)));
    definitions.patch("gadgets.example.com", &PatchParams::default(), &Patch::Merge(gadgets(true))).await?;
    world.until_condition(&job, &Condition::Running).await?;
    assert_eq!(api("v1").get("g").await?.metadata.uid.as_ref(), Some(&gadget));

    // The kind is deleted with all its objects. When the kind exists again, the agent creates the object again.
    definitions.delete("gadgets.example.com", &DeleteParams::default()).await?;
    until_served(&client, "v1", false).await?;
    others_are_unaffected().await?;
    job.intent.role = Role::Stopped;
    world.until_condition(&job, &Condition::Stopped).await?;
    job.intent.role = Role::Run;
    world.until_reason(&job, NOT_SERVED).await?;
    world.create("apiextensions.k8s.io", "v1", "CustomResourceDefinition", &gadgets(true)).await?;
    world.until_condition(&job, &Condition::Running).await?;
    assert_ne!(api("v1").get("g").await?.metadata.uid, Some(gadget));
    assert_eq!(kept(&client, "gadgets").await?, before);
    Ok(())
}

#[tokio::test]
async fn a_stopped_object_whose_name_returns_with_other_immutable_fields_is_replaced() -> Result<()> {
    const HOME: &str = "returned";
    let world = World::start(Options::default()).await?;
    let set_version = |job: &mut DesiredTenant, version: &str| {
        let mut web = deployment(HOME, 75);
        for labels in ["/spec/selector/matchLabels", "/spec/template/metadata/labels"] {
            web.body.pointer_mut(labels).expect("a Deployment has labels")["app"] = json!(version);
        }
        let settings = manifest(HOME, 75, "v1", "ConfigMap", "settings", json!({"immutable": true, "data": {"version": version}}));
        world.change(job, |rendered| rendered.parts.extend([(Part::Bounds, Vec::new()), (Part::Workloads, vec![web, settings])]));
    };
    let mut job = tenant(75, HOME, Role::Run);
    set_version(&mut job, "one");
    world.until_reason(&job, "pod web-").await?;
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client(), HOME);
    let claim = claims.get("data").await?.metadata.uid;

    set_version(&mut job, "three");
    world.until_refused(&job, "Deployment/web cannot be changed as the class wants").await?;
    job.intent.role = Role::Stopped;
    world.until_condition(&job, &Condition::Stopped).await?;
    job.intent.role = Role::Run;
    world.until_reason(&job, "Deployment/web: 0 of 2 pods are ready").await?;
    let web = json!(Api::<Deployment>::namespaced(world.client(), HOME).get("web").await?);
    let settings = json!(Api::<ConfigMap>::namespaced(world.client(), HOME).get("settings").await?);
    assert_eq!([&web["spec"]["selector"]["matchLabels"]["app"], &settings["data"]["version"]], ["three"; 2]);
    assert_eq!(claims.get("data").await?.metadata.uid, claim);

    // An immutable ConfigMap is replaced while the tenant runs, as an undo needs it.
    world.change(&mut job, |rendered| rendered.parts.entry(Part::Workloads).or_default()[1].body["immutable"] = false.into());
    let maps = Api::<ConfigMap>::namespaced(world.client(), HOME);
    let is_mutable = || async { Ok(maps.get_opt("settings").await?.is_some_and(|map| map.immutable != Some(true))) };
    world.step_until("the ConfigMap is replaced", &job, is_mutable).await?;
    world.until_reason(&job, "Deployment/web: 0 of 2 pods are ready").await?;

    // A new strategy needs no new object, although the API server refuses it in a plain apply.
    let deployments = Api::<Deployment>::namespaced(world.client(), HOME);
    for strategy in [Some("Recreate"), Some("RollingUpdate"), Some("Recreate"), None] {
        world.change(&mut job, |rendered| {
            let spec = &mut rendered.parts.entry(Part::Workloads).or_default()[0].body["spec"];
            match strategy {
                Some(strategy) => spec["strategy"] = json!({"type": strategy}),
                None => _ = spec.as_object_mut().map(|spec| spec.remove("strategy")),
            }
        });
        let strategy = strategy.unwrap_or("RollingUpdate");
        let diffs = world.kube.diff(&job).await?;
        ensure!(diffs.len() == 1 && diffs[0].change() == Change::Changed, "{diffs:?}");
        let has_strategy = || async { Ok(json!(deployments.get("web").await?)["spec"]["strategy"]["type"] == strategy) };
        world.step_until("the strategy is changed", &job, has_strategy).await?;
        world.until_reason(&job, "Deployment/web: 0 of 2 pods are ready").await?;
    }
    assert_eq!(json!(deployments.get("web").await?.metadata.uid), web["metadata"]["uid"]);
    Ok(())
}

#[tokio::test]
async fn a_tenant_that_returns_to_a_paused_deployment_starts_its_present_version() -> Result<()> {
    const HOME: &str = "paused";
    let world = World::start(Options::default()).await?;
    let set_image = |job: &mut DesiredTenant, image: &str| {
        let mut web = deployment(HOME, 76);
        web.body["spec"]["template"]["spec"]["containers"][0]["image"] = json!(image);
        world.change(job, |rendered| rendered.parts.extend([(Part::Bounds, Vec::new()), (Part::Workloads, vec![web])]));
    };
    let mut job = tenant(76, HOME, Role::Run);
    set_image(&mut job, "shop:1");
    world.until_reason(&job, "pod web-").await?;
    for (stage, image) in [(Stage::Activate, "shop:2"), (Stage::Soak, "shop:3")] {
        let pause = kube::api::Patch::Merge(json!({"spec": {"paused": true}}));
        Api::<Deployment>::namespaced(world.client(), HOME).patch("web", &kube::api::PatchParams::default(), &pause).await?;
        (job.intent.role, job.intent.copy) = (Role::Stopped, None);
        world.until_condition(&job, &Condition::Stopped).await?;

        set_image(&mut job, image);
        job.intent.role = Role::Run;
        job = on_side(job, Side::Target, "", &[]);
        job.intent.copy.as_mut().expect("the tenant moves").stage = stage;
        world.until_reason(&job, "pod web-").await?;
        let pods =
            Api::<k8s_openapi::api::core::v1::Pod>::namespaced(world.client(), HOME).list(&kube::api::ListParams::default()).await?.items;
        assert!(!pods.is_empty() && pods.iter().all(|pod| json!(pod)["spec"]["containers"][0]["image"] == image), "{pods:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_quota_shrinks_only_when_the_new_pods_are_ready() -> Result<()> {
    const HOME: &str = "smaller";
    let world = World::start(Options::default()).await?;
    let set_version = |job: &mut DesiredTenant, pods: &str, replicas: u32| {
        let quota = manifest(HOME, 77, "v1", "ResourceQuota", "bounds", json!({"spec": {"hard": {"pods": pods}}}));
        let mut web = deployment(HOME, 77);
        web.body["spec"]["replicas"] = json!(replicas);
        web.body["spec"]["template"]["spec"]["containers"][0]["image"] = json!(format!("shop:{pods}"));
        world.change(job, |rendered| rendered.parts.extend([(Part::Bounds, vec![quota]), (Part::Workloads, vec![web])]));
    };
    let quotas: Api<k8s_openapi::api::core::v1::ResourceQuota> = Api::namespaced(world.client(), HOME);
    let limit = async || anyhow::Ok(json!(quotas.get("bounds").await?)["spec"]["hard"]["pods"].take());
    let mut job = tenant(77, HOME, Role::Run);
    set_version(&mut job, "4", 2);
    world.until_reason(&job, "pod web-").await?;

    // No node runs the pods, so they never become ready.
    set_version(&mut job, "2", 1);
    world.until_reason(&job, "0 of 1 pods are ready").await?;
    assert_eq!(limit().await?, "4");
    set_version(&mut job, "2", 0);
    world.step_until("the quota is smaller", &job, || async { Ok(limit().await? == "2") }).await
}

#[tokio::test]
async fn ceded_resources_that_outgrow_the_quota_are_replaced_before_it_shrinks() -> Result<()> {
    const HOME: &str = "ceded";
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let mut job = tenant(78, HOME, Role::Run);
    let path = ["spec", "template", "spec", "containers", "[*]", "resources"].map(str::to_owned).into();
    world.change(&mut job, |rendered| rendered.ceded = vec![CededField { object: "Deployment/web".to_owned(), path }]);
    let deployments: Api<Deployment> = Api::namespaced(world.client(), HOME);
    for (limit, of_class, expected) in [("900m", "200m", "200m"), ("400m", "20m", "200m"), ("80m", "10m", "10m")] {
        let quota = manifest(HOME, 78, "v1", "ResourceQuota", "bounds", json!({"spec": {"hard": {"requests.cpu": limit}}}));
        let mut web = deployment(HOME, 78);
        web.body["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["cpu"] = json!(of_class);
        world.change(&mut job, |rendered| rendered.parts.extend([(Part::Bounds, vec![quota]), (Part::Workloads, vec![web])]));
        if of_class == expected {
            world.until_reason(&job, "Deployment/web: ").await?;
            ready(&deployments, "web", 2).await?;
        }
        world.until_condition(&job, &Condition::Running).await?;
        let web = json!(deployments.get("web").await?);
        assert_eq!(web["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["cpu"], expected, "quota {limit}");
    }
    Ok(())
}

#[tokio::test]
async fn an_undo_restores_the_ceded_fields_that_the_undone_version_has_set() -> Result<()> {
    const HOME: &str = "undone";
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let mut job = tenant(80, HOME, Role::Run);
    let paths = [&["spec", "replicas"][..], &["spec", "template", "spec", "containers", "[*]", "image"]];
    let fields = paths.map(|path| CededField { object: "Deployment/web".to_owned(), path: path.iter().map(ToString::to_string).collect() });
    let deployments: Api<Deployment> = Api::namespaced(world.client(), HOME);
    let versions = [
        (true, ("one", 2), ("one", 2)),
        (false, ("two", 1), ("two", 1)),
        (true, ("one", 2), ("one", 2)),
        (true, ("three", 3), ("one", 2)),
        (false, ("four", 4), ("four", 4)),
        (true, ("one", 2), ("one", 4)),
    ];
    for (cedes, (image, replicas), expected) in versions {
        let mut web = deployment(HOME, 80);
        web.body["spec"]["template"]["spec"]["containers"][0]["image"] = json!(image);
        web.body["spec"]["replicas"] = json!(replicas);
        world.change(&mut job, |rendered| {
            rendered.ceded = if cedes { fields.to_vec() } else { Vec::new() };
            rendered.parts.insert(Part::Workloads, vec![web]);
        });
        world.until_reason(&job, "Deployment/web: ").await?;
        let spec = json!(deployments.get("web").await?)["spec"].take();
        assert_eq!(json!([spec["template"]["spec"]["containers"][0]["image"], spec["replicas"]]), json!(expected), "after {image}");
        if image == "three" {
            let scaler = PatchParams { field_manager: Some("scaler".to_owned()), ..PatchParams::default() };
            deployments.patch("web", &scaler, &Patch::Merge(json!({"spec": {"replicas": 7}}))).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_pod_below_a_partition_keeps_its_config_map() -> Result<()> {
    const HOME: &str = "partition";
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let (sets, maps) = (Api::<StatefulSet>::namespaced(world.client(), HOME), Api::<ConfigMap>::namespaced(world.client(), HOME));
    let mut job = tenant(79, HOME, Role::Run);
    world.change(&mut job, |rendered| rendered.parts.clear());
    for (config, partition, has_first) in [("conf-1", 0, true), ("conf-2", 1, true), ("conf-2", 0, false)] {
        let mut set = manifest(HOME, 79, "apps/v1", "StatefulSet", "web", deployment(HOME, 79).body);
        set.body["spec"]["updateStrategy"] = json!({"rollingUpdate": {"partition": partition}});
        set.body["spec"]["template"]["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": config}}]);
        let config = manifest(HOME, 79, "v1", "ConfigMap", config, json!({}));
        world.change(&mut job, |rendered| drop(rendered.parts.insert(Part::Workloads, vec![config, set])));
        world.until_reason(&job, "StatefulSet/web: ").await?;
        let generation = sets.get("web").await?.metadata.generation;
        let status = json!({"observedGeneration": generation, "replicas": 2, "readyReplicas": 2, "availableReplicas": 2, "updatedReplicas": 2 - partition});
        sets.patch_status("web", &PatchParams::default(), &Patch::Merge(json!({"status": status}))).await?;
        world.until_condition(&job, &Condition::Running).await?;
        assert_eq!(maps.get_opt("conf-1").await?.is_some(), has_first, "partition {partition}");
    }
    Ok(())
}
