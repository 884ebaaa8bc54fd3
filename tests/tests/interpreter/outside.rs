//! Tests with other controllers: no removal of a copy deletes something outside, and no controller starts the pods of a stopped copy.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{Namespace, Pod, ServiceAccount};
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::{Api, ResourceExt};
use roadstead_agent::interpreter::{DesiredTenant, Interpreter};
use roadstead_agent::kube::copies::MoveSettings;
use roadstead_agent::kube::copies::manifests::MOVER_NAMESPACE;
use roadstead_agent::kube::{MOVES_LABEL, OUTSIDE_ANNOTATION, STOPPED_LABEL};
use roadstead_class::{
    FORWARDER_LABEL, GATE_LABEL, HARMLESS_DELETION, Manifest, ObjectId, SCALER_PAUSE, SOLVER_LABEL, StopPatch, StopStep,
};
use roadstead_controllers::join::stopped::{self, BY_HAND_LABEL};
use roadstead_core::model::Role;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::spare::Spare;
use roadstead_core::reconcile::{Condition, Part};
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;
use serde_json::{Value, from_value, json};

use crate::interpreter::move_obstacles::on_side;
use crate::interpreter::world::{AgentOptions, World, deployment, manifest, tenant};

/// API group and kind.
type Custom<'a> = (&'a str, &'a str);
const DATABASE: Custom<'_> = ("rds.services.k8s.aws", "DBInstance");
const SCALER: Custom<'_> = ("keda.sh", "ScaledObject");

/// A cluster that serves both custom kinds.
async fn cluster(controllers: bool) -> Result<World> {
    let world = World::start(Options { controllers, ..Options::default() }).await?;
    for (group, kind) in [DATABASE, SCALER] {
        let (plural, schema) = (kind.to_lowercase() + "s", json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
        let versions = json!([{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}]);
        let spec = json!({"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions});
        let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}")}, "spec": spec});
        world.create("apiextensions.k8s.io", "v1", "CustomResourceDefinition", &definition).await?;
        until("the kind is served", || async {
            ensure!(roadstead_agent::kube::custom_kinds(&world.client()).await?.iter().any(|it| it.kind == kind), "{kind} is missing");
            Ok(kube::discovery::pinned_kind(&world.client(), &GroupVersionKind::gvk(group, "v1", kind)).await.map(drop)?)
        })
        .await?;
    }
    Ok(world)
}

async fn install_policies(world: &World) -> Result<()> {
    for policy in stopped::manifests() {
        world.create("admissionregistration.k8s.io", "v1", policy["kind"].as_str().context("a manifest has a kind")?, &policy).await?;
    }
    Ok(())
}

fn resources(world: &World, namespace: &str, (group, kind): Custom<'_>) -> Api<DynamicObject> {
    Api::namespaced_with(world.client(), namespace, &ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind)))
}

fn resource(namespace: &str, id: u64, (group, kind): Custom<'_>) -> Manifest {
    manifest(namespace, id, &format!("{group}/v1"), kind, "main", json!({"spec": {"size": 1}}))
}

fn with_workloads(world: &World, id: u64, namespace: &str, workloads: Vec<Manifest>) -> DesiredTenant {
    let mut job = tenant(id, namespace, Role::Run);
    world.change(&mut job, |rendered| rendered.parts.extend([(Part::Bounds, Vec::new()), (Part::Workloads, workloads)]));
    job
}

fn copy_of(job: &DesiredTenant, role: Role, side: Side, stage: Stage) -> DesiredTenant {
    let mut job = on_side(job.clone(), side, "", &[]);
    job.intent.role = role;
    job.intent.copy.iter_mut().for_each(|copy| copy.stage = stage);
    job
}

async fn set_metadata(api: &Api<DynamicObject>, name: &str, metadata: Value) -> Result<DynamicObject> {
    Ok(api.patch(name, &PatchParams::default(), &Patch::Merge(json!({"metadata": metadata}))).await?)
}

fn namespaces(world: &World) -> Api<DynamicObject> {
    Api::all_with(world.client(), &ApiResource::erase::<Namespace>(&()))
}

async fn is_deleted(world: &World, namespace: &str) -> Result<bool> {
    Ok(namespaces(world).get(namespace).await?.metadata.deletion_timestamp.is_some())
}

/// A running tenant with a database and a scaler. Their controllers have added finalizers.
async fn with_database(world: &World, id: u64, namespace: &str) -> Result<DesiredTenant> {
    let job = with_workloads(world, id, namespace, vec![resource(namespace, id, DATABASE), resource(namespace, id, SCALER)]);
    world.until_condition(&job, &Condition::Running).await?;
    for kind in [SCALER, DATABASE] {
        set_metadata(&resources(world, namespace, kind), "main", json!({"finalizers": ["example.com/finalizer"]})).await?;
    }
    Ok(job)
}

async fn add_account(world: &World, namespace: &str) -> Result<()> {
    let accounts: Api<ServiceAccount> = Api::namespaced(world.client(), namespace);
    Ok(accounts.create(&PostParams::default(), &from_value(json!({"metadata": {"name": "default"}}))?).await.map(drop)?)
}

fn pod(label: &str, has_claim: bool) -> Result<Pod> {
    let volumes = Vec::from_iter(has_claim.then(|| json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}})));
    let spec = json!({"nodeName": "node-1", "containers": [{"name": "main", "image": "shop:1"}], "volumes": volumes});
    Ok(from_value(json!({"metadata": {"generateName": "late-", "labels": {label: "true"}}, "spec": spec}))?)
}

#[tokio::test]
async fn only_a_purge_deletes_a_resource_with_an_unknown_finalizer() -> Result<()> {
    let world = cluster(false).await?;
    install_policies(&world).await?;
    let moves = MoveSettings { image: "roadstead:1".to_owned(), kubelet_folder: "/var/lib/kubelet".to_owned(), ..MoveSettings::default() };
    let world = world.another_agent_with(&AgentOptions { moves: Some(moves), ..AgentOptions::default() }).await?;
    world.create("", "v1", "Namespace", &json!({"metadata": {"name": MOVER_NAMESPACE}})).await?;
    add_account(&world, MOVER_NAMESPACE).await?;
    let (job, databases) = (with_database(&world, 1, "moved").await?, resources(&world, "moved", DATABASE));

    let relay = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let planned = on_side(job.clone(), Side::Source, &relay.local_addr()?.to_string(), &[]);
    let obstacles = world.kube.move_obstacles(&planned).await?;
    ensure!(matches!(&obstacles[..], [only] if only.starts_with("DBInstance/main has a finalizer")), "{obstacles:?}");
    a_workload_made_by_hand_is_an_obstacle_beside_custom_resources(&world, &relay.local_addr()?.to_string()).await?;

    // The orphan of a failover is stopped like this, and an operator deletes it by hand.
    world.until_condition(&copy_of(&job, Role::Stopped, Side::Source, Stage::Soak), &Condition::Stopped).await?;
    let all = namespaces(&world);
    until("the API server protects the stopped copy", || async {
        let refusal = all.delete("moved", &DeleteParams::default().dry_run()).await.err().context("the deletion is admitted")?;
        ensure!(refusal.to_string().contains(OUTSIDE_ANNOTATION), "{refusal}");
        Ok(())
    })
    .await?;
    // The policy does not apply to a real agent, but the agent of this test is an administrator.
    set_metadata(&all, "moved", json!({"annotations": {OUTSIDE_ANNOTATION: null}})).await?;

    let left = copy_of(&job, Role::Absent, Side::Source, Stage::Cleanup);
    for removed in [&copy_of(&job, Role::Absent, Side::Target, Stage::RollBack), &left] {
        world.until_refused(removed, "DBInstance/main is kept").await?;
    }
    // The annotation also covers what the resource owns, but not what a person has added.
    let owner = set_metadata(&databases, "main", json!({"annotations": {HARMLESS_DELETION.0: HARMLESS_DELETION.1}})).await?;
    let owners = json!([{"apiVersion": "rds.services.k8s.aws/v1", "kind": "DBInstance", "name": "main", "uid": owner.uid()}]);
    for (name, owners) in [("child", owners), ("manual", json!([]))] {
        let metadata = json!({"name": name, "finalizers": ["example.com/finalizer"], "ownerReferences": owners});
        let body = json!({"apiVersion": "rds.services.k8s.aws/v1", "kind": "DBInstance", "metadata": metadata});
        databases.create(&PostParams::default(), &from_value(body)?).await?;
    }
    world.until_refused(&left, "DBInstance/manual is kept").await?;
    assert!(!is_deleted(&world, "moved").await?);
    set_metadata(&databases, "manual", json!({"finalizers": null})).await?;
    world.step_until("the old copy is deleted", &left, || is_deleted(&world, "moved")).await?;

    a_dropped_resource_stays_until_it_is_declared_harmless(&world).await?;
    a_dropped_object_stays_for_the_finalizer_of_a_resource_that_it_owns(&world, resource("owning", 5, DATABASE), 5).await?;
    let settings = manifest("built-in", 8, "v1", "ConfigMap", "main", json!({"data": {"a": "b"}}));
    a_dropped_object_stays_for_the_finalizer_of_a_resource_that_it_owns(&world, settings, 8).await?;
    a_purge_waits_for_a_resource_that_a_protecting_version_has_renamed(&world).await?;
    an_update_revokes_an_annotation_that_was_added_by_hand(&world).await?;
    an_orphan_is_guarded_for_a_resource_that_its_class_lacks(&world).await?;

    // A removal deletes a resource that has a `patch` step ahead of the namespace.
    let mut job = with_database(&world, 2, "purged").await?;
    let patch = StopPatch { target: "DBInstance/main".to_owned(), with: json!({"spec": {"size": 0}}), until: None };
    world.change(&mut job, |rendered| rendered.stop_steps = vec![StopStep::Patch(patch)]);
    let mut left = copy_of(&job, Role::Absent, Side::Source, Stage::Cleanup);
    world.until_refused(&left, "DBInstance/main is kept").await?;
    assert_eq!(resources(&world, "purged", DATABASE).get("main").await?.metadata.deletion_timestamp, None);
    set_metadata(&all, "purged", json!({"annotations": {OUTSIDE_ANNOTATION: null}})).await?;
    left.intent.copy.iter_mut().for_each(|copy| copy.is_purged = true);
    left.intent.restore.shares_outside = true;
    world.until_refused(&left, "original, clone, restored copy").await?;
    left.intent.restore.shares_outside = false;
    let mut spare = left.clone();
    spare.intent.spare = Some(Spare { first_name: spare.intent.name.clone(), is_taken: false });
    world.until_refused(&spare, "taken spare").await?;
    let (mut unstarted, mut declared) = (left.clone(), resource("purged", 2, DATABASE));
    declared.body["metadata"]["annotations"][HARMLESS_DELETION.0] = json!(HARMLESS_DELETION.1);
    world.change(&mut unstarted, |rendered| rendered.parts.extend([(Part::Workloads, vec![declared])]));
    world.until_refused(&unstarted, "has not started with its version").await?;
    world.step_until("a purge deletes the old copy", &left, || is_deleted(&world, "purged")).await
}

async fn a_workload_made_by_hand_is_an_obstacle_beside_custom_resources(world: &World, relay: &str) -> Result<()> {
    let job = with_workloads(world, 6, "side", vec![resource("side", 6, SCALER)]);
    world.until_condition(&job, &Condition::Running).await?;
    add_account(world, "side").await?;
    let set = from_value(json!({"metadata": {"name": "side"}, "spec": deployment("side", 6).body["spec"]}))?;
    let set = Api::<StatefulSet>::namespaced(world.client(), "side").create(&PostParams::default(), &set).await?;
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "side", "uid": set.uid(), "controller": true});
    let metadata = from_value(json!({"name": "side-0", "ownerReferences": [owner]}))?;
    Api::<Pod>::namespaced(world.client(), "side").create(&PostParams::default(), &Pod { metadata, ..pod("app", false)? }).await?;
    let planned = on_side(job, Side::Source, relay, &[]);
    until("the workload is an obstacle", || async {
        let obstacles = world.kube.move_obstacles(&planned).await?;
        ensure!(obstacles.iter().any(|it| it.contains("StatefulSet/side is not in the class")), "{obstacles:?}");
        Ok(())
    })
    .await
}

async fn an_update_revokes_an_annotation_that_was_added_by_hand(world: &World) -> Result<()> {
    let (mut job, databases) = (with_database(world, 7, "edited").await?, resources(world, "edited", DATABASE));
    set_metadata(&databases, "main", json!({"annotations": {HARMLESS_DELETION.0: HARMLESS_DELETION.1}})).await?;
    let mut changed = resource("edited", 7, DATABASE);
    changed.body["spec"]["deletionPolicy"] = json!("Delete");
    world.change(&mut job, |rendered| rendered.parts.extend([(Part::Workloads, vec![changed, resource("edited", 7, SCALER)])]));
    let is_revoked = || async { Ok(!databases.get("main").await?.annotations().contains_key(HARMLESS_DELETION.0)) };
    world.step_until("the annotation is gone", &job, is_revoked).await
}

async fn an_orphan_is_guarded_for_a_resource_that_its_class_lacks(world: &World) -> Result<()> {
    let mut job = with_workloads(world, 4, "orphan", vec![resource("orphan", 4, SCALER)]);
    world.until_condition(&job, &Condition::Running).await?;
    let metadata = json!({"name": "manual", "finalizers": ["example.com/finalizer"]});
    let body = json!({"apiVersion": "rds.services.k8s.aws/v1", "kind": "DBInstance", "metadata": metadata});
    resources(world, "orphan", DATABASE).create(&PostParams::default(), &from_value(body)?).await?;
    job.intent.role = Role::Stopped;
    let is_guarded = || async { Ok(namespaces(world).get("orphan").await?.annotations().contains_key(OUTSIDE_ANNOTATION)) };
    world.step_until("the namespace is guarded", &job, is_guarded).await?;

    // A copy that was stopped before it got the resource has no guard until it becomes an orphan.
    set_metadata(&namespaces(world), "orphan", json!({"annotations": {OUTSIDE_ANNOTATION: null}})).await?;
    until("the stopped orphan is guarded", || async {
        world.kube.guard_orphan(job.intent.id).await?;
        ensure!(namespaces(world).get("orphan").await?.annotations().contains_key(OUTSIDE_ANNOTATION));
        Ok(())
    })
    .await
}

/// A ConfigMap stands between the owner and the database. Returns the API of the owner's kind.
async fn add_owned_database(world: &World, namespace: &str, ObjectId { api_version, kind, name }: &ObjectId) -> Result<Api<DynamicObject>> {
    let owners = resources(world, namespace, (api_version.split_once('/').map_or("", |(group, _)| group), kind));
    let reference = json!({"apiVersion": api_version, "kind": kind, "name": name, "uid": owners.get(name).await?.uid()});
    let between = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "between", "ownerReferences": [reference]}});
    let between = resources(world, namespace, ("", "ConfigMap")).create(&PostParams::default(), &from_value(between)?).await?;
    let reference = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "between", "uid": between.uid()});
    let metadata = json!({"name": "child", "finalizers": ["example.com/finalizer"], "ownerReferences": [reference]});
    let child = json!({"apiVersion": "rds.services.k8s.aws/v1", "kind": "DBInstance", "metadata": metadata});
    resources(world, namespace, DATABASE).create(&PostParams::default(), &from_value(child)?).await?;
    Ok(owners)
}

async fn a_stop_deletes_a_route_but_not_the_database_that_it_owns(world: &World) -> Result<()> {
    let backend = json!({"spec": {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}});
    let (mut job, route) =
        (with_workloads(world, 2, "routed", Vec::new()), manifest("routed", 2, "networking.k8s.io/v1", "Ingress", "main", backend));
    world.change(&mut job, |rendered| rendered.parts.extend([(Part::Routes, vec![route.clone()])]));
    world.until_condition(&job, &Condition::Running).await?;
    let routes = add_owned_database(world, "routed", &route.id).await?;
    job.intent.role = Role::Stopped;
    world.step_until("the route is gone", &job, || async { Ok(routes.get_opt("main").await?.is_none()) }).await?;
    let between = resources(world, "routed", ("", "ConfigMap")).get("between").await?;
    ensure!(between.owner_references().is_empty() && between.metadata.deletion_timestamp.is_none(), "{between:?}");
    Ok(())
}

async fn a_dropped_object_stays_for_the_finalizer_of_a_resource_that_it_owns(world: &World, owner: Manifest, id: u64) -> Result<()> {
    let namespace = owner.body["metadata"]["namespace"].as_str().context("no namespace")?;
    let mut job = with_workloads(world, id, namespace, vec![owner.clone(), resource(namespace, id, SCALER)]);
    world.until_condition(&job, &Condition::Running).await?;
    let (owners, kind) = (add_owned_database(world, namespace, &owner.id).await?, &owner.id.kind);
    world.change(&mut job, |rendered| rendered.parts.extend([(Part::Workloads, vec![resource(namespace, id, SCALER)])]));
    world.until_condition(&job, &Condition::Running).await?;
    assert!(world.kube.observe(&job)?.warning.is_some_and(|it| it.starts_with(&format!("{kind}/main is kept"))));
    set_metadata(&owners, "main", json!({"annotations": {HARMLESS_DELETION.0: HARMLESS_DELETION.1}})).await?;
    world.step_until("the object is pruned", &job, || async { Ok(owners.get_opt("main").await?.is_none()) }).await
}

async fn a_purge_waits_for_a_resource_that_a_protecting_version_has_renamed(world: &World) -> Result<()> {
    let mut job = with_database(world, 9, "renamed").await?;
    let mut renamed = manifest("renamed", 9, "rds.services.k8s.aws/v1", "DBInstance", "next", json!({"spec": {"size": 1}}));
    renamed.body["metadata"]["annotations"][HARMLESS_DELETION.0] = json!(HARMLESS_DELETION.1);
    world.change(&mut job, |rendered| rendered.parts.extend([(Part::Workloads, vec![renamed, resource("renamed", 9, SCALER)])]));
    until("the old resource is kept", || async { world.kube.observe(&job)?.warning.context("no warning") }).await?;
    world.until_condition(&job, &Condition::Running).await?;
    job.intent.role = Role::Absent;
    world.until_refused(&job, "DBInstance/main is kept, because it is from an earlier version").await?;
    let databases = resources(world, "renamed", DATABASE);
    set_metadata(&databases, "main", json!({"annotations": {HARMLESS_DELETION.0: HARMLESS_DELETION.1}})).await?;
    // The policy does not apply to a real agent, but the agent of this test is an administrator.
    set_metadata(&namespaces(world), "renamed", json!({"annotations": {OUTSIDE_ANNOTATION: null}})).await?;
    world.step_until("the tenant is purged", &job, || is_deleted(world, "renamed")).await
}

async fn a_dropped_resource_stays_until_it_is_declared_harmless(world: &World) -> Result<()> {
    let (mut job, databases) = (with_database(world, 3, "updated").await?, resources(world, "updated", DATABASE));
    world.change(&mut job, |rendered| rendered.parts.extend([(Part::Workloads, vec![resource("updated", 3, SCALER)])]));
    until("a warning names the resource", || async {
        let warning = world.kube.observe(&job)?.warning.unwrap_or_default();
        ensure!(warning.starts_with("DBInstance/main is kept"), "{warning}");
        Ok(())
    })
    .await?;
    world.until_condition(&job, &Condition::Running).await?;
    let is_pruned = || async { anyhow::Ok(databases.get("main").await?.metadata.deletion_timestamp.is_some()) };
    assert!(!is_pruned().await?);
    set_metadata(&databases, "main", json!({"annotations": {HARMLESS_DELETION.0: HARMLESS_DELETION.1}})).await?;
    world.step_until("the resource is pruned", &job, is_pruned).await?;

    // The next version has the resource again, while its controller has not acted on the deletion.
    let mut again = resource("updated", 3, DATABASE);
    again.body["spec"]["deletionPolicy"] = json!("Delete");
    world.change(&mut job, |rendered| rendered.parts.extend([(Part::Workloads, vec![again, resource("updated", 3, SCALER)])]));
    world.until_reason(&job, "is being deleted").await?;
    assert_eq!(databases.get("main").await?.data["spec"], json!({"size": 1}));
    Ok(())
}

#[tokio::test]
async fn no_scaler_starts_a_stopped_copy_even_without_the_agent() -> Result<()> {
    let world = cluster(true).await?;
    install_policies(&world).await?;
    let job = with_workloads(&world, 1, "scaled", vec![resource("scaled", 1, SCALER), deployment("scaled", 1)]);
    let (pods, deployments) = (Api::<Pod>::namespaced(world.client(), "scaled"), Api::<Deployment>::namespaced(world.client(), "scaled"));
    let count_pods = || async { anyhow::Ok(pods.list(&ListParams::default()).await?.items.len()) };
    let is_paused =
        || async { anyhow::Ok(resources(&world, "scaled", SCALER).get("main").await?.annotations().contains_key(SCALER_PAUSE.0)) };
    world.step_until("the tenant has pods", &job, || async { Ok(count_pods().await? == 2) }).await?;

    let old_copy = copy_of(&job, Role::Stopped, Side::Source, Stage::Soak);
    world.until_condition(&old_copy, &Condition::Stopped).await?;
    assert!(is_paused().await?);
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    until("the API server refuses pods", || async {
        let refusal = pods.create(&dry_run, &pod("app", false)?).await.err().context("the pod is admitted")?;
        ensure!(refusal.to_string().contains(BY_HAND_LABEL), "{refusal}");
        Ok(())
    })
    .await?;
    for (label, may_mount) in
        [(GATE_LABEL, false), (FORWARDER_LABEL, false), (SOLVER_LABEL, false), (MOVES_LABEL, true), (BY_HAND_LABEL, true)]
    {
        pods.create(&dry_run, &pod(label, false)?).await.context(label)?;
        assert_eq!(pods.create(&dry_run, &pod(label, true)?).await.is_ok(), may_mount, "{label}");
    }

    // The agent runs no round while an unknown scaler asks for a pod.
    let as_scaler = PatchParams { field_manager: Some("other-scaler".to_owned()), ..PatchParams::default() };
    deployments.patch_scale("web", &as_scaler, &Patch::Merge(json!({"spec": {"replicas": 1}}))).await?;
    until("Kubernetes has failed to create the pod", || async {
        let status = json!(deployments.get("web").await?.status);
        ensure!(status.to_string().contains("This copy of the tenant is stopped"), "{status}");
        Ok(())
    })
    .await?;
    assert_eq!(count_pods().await?, 0);
    let is_scaled_down = || async { Ok(json!(deployments.get("web").await?.spec)["replicas"] == 0) };
    world.step_until("the workload is scaled down again", &old_copy, is_scaled_down).await?;
    let notices = world.kube.take_notices();
    ensure!(notices.iter().any(|notice| notice.message.contains("other-scaler has scaled it up")), "{notices:?}");

    let mut returned = job.clone();
    returned.intent.epoch.index += 1;
    world.step_until("the tenant has pods again", &returned, || async { Ok(count_pods().await? == 2) }).await?;
    assert!(!is_paused().await?);
    a_stop_deletes_a_route_but_not_the_database_that_it_owns(&world).await
}

#[tokio::test]
async fn without_the_policy_a_pod_in_an_old_copy_is_reported_and_keeps_the_volumes() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let job = with_workloads(&world, 1, "old", vec![manifest("old", 1, "v1", "ConfigMap", "settings", json!({"data": {"a": "b"}}))]);
    world.until_condition(&job, &Condition::Running).await?;
    add_account(&world, "old").await?;
    let (old_copy, all) = (copy_of(&job, Role::Stopped, Side::Source, Stage::Soak), namespaces(&world));
    // The tenant needs no stop, like one that an earlier agent has stopped.
    world.until_condition(&old_copy, &Condition::Stopped).await?;
    assert!(all.get("old").await?.labels().contains_key(STOPPED_LABEL));

    // Kubernetes records times in seconds, so a pod of the same second does not count as started after the lock.
    let pods = Api::<Pod>::namespaced(world.client(), "old");
    until("a pod is reported", || async {
        pods.create(&PostParams::default(), &pod("app", true)?).await?;
        let intrusion = world.kube.observe(&old_copy)?.intrusion.unwrap_or_default();
        ensure!(intrusion.contains("was started although the tenant is stopped"), "{intrusion}");
        Ok(())
    })
    .await?;
    world.step(&old_copy).await?;
    pods.delete_collection(&DeleteParams::default().grace_period(0), &ListParams::default()).await?;
    world.until_condition(&old_copy, &Condition::Stopped).await?;

    let (next, changed) = (world.another_agent().await?, "may have changed since the switch");
    let left = copy_of(&job, Role::Absent, Side::Source, Stage::Cleanup);
    next.until_refused(&left, changed).await?;
    assert!(next.kube.observe(&old_copy)?.intrusion.is_some_and(|why| why.contains(changed)));
    set_metadata(&all, "old", json!({"annotations": {"roadstead.dev/changed-by": null}})).await?;
    next.step_until("the old copy is deleted", &left, || is_deleted(&world, "old")).await
}

#[tokio::test]
async fn an_evicted_pod_is_not_blamed_on_a_change() -> Result<()> {
    let world = &World::start(Options { controllers: false, ..Options::default() }).await?;
    let spec = deployment("evicted", 2).body["spec"].take();
    let job = with_workloads(world, 2, "evicted", vec![manifest("evicted", 2, "apps/v1", "StatefulSet", "db", json!({"spec": spec}))]);
    world.until_reason(&job, "StatefulSet/db").await?;
    add_account(world, "evicted").await?;
    let (sets, pods) = (Api::<StatefulSet>::namespaced(world.client(), "evicted"), Api::<Pod>::namespaced(world.client(), "evicted"));
    let set = sets.get("db").await?;
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": set.uid(), "controller": true});
    let metadata = from_value(json!({"name": "db-0", "labels": {"controller-revision-hash": "db-1"}, "ownerReferences": [owner]}))?;
    pods.create(&PostParams::default(), &Pod { metadata, ..pod("app", false)? }).await?;
    pods.delete("db-0", &DeleteParams::default()).await?;
    let status = json!({"observedGeneration": set.metadata.generation, "replicas": 2, "readyReplicas": 1, "updatedReplicas": 1,
        "currentRevision": "db-1", "updateRevision": "db-1"});
    sets.patch_status("db", &PatchParams::default(), &Patch::Merge(json!({"status": status}))).await?;
    until("the obstacle names the ending pod", || async {
        let obstacle = world.kube.observe(&job)?.stop_obstacle.unwrap_or_default();
        ensure!(obstacle.starts_with("pod db-0 of StatefulSet/db is ending"), "{obstacle}");
        Ok(())
    })
    .await
}
