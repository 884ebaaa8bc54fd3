//! Tests of how the Kubernetes interpreter stops and deletes tenants: which objects it leaves alone, and which reason it reports if a stop
//! is delayed.

use std::time::{Duration, Instant};

use crate::interpreter::faults::Fault;
use crate::interpreter::move_obstacles::on_side;
use crate::interpreter::rendered::{Shop, namespace};
use crate::interpreter::world::{World, deployment, manifest, ready, tenant};
use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Node, PersistentVolumeClaim, Pod, Secret, ServiceAccount};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use kube::Api;
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use roadstead_agent::interpreter::{DesiredTenant, Failed, Interpreter};
use roadstead_class::{Exec, Manifest, StopStep};
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::{Millis, Role, TenantId};
use roadstead_core::reconcile::{Action, Condition, Part, PartSeen};
use roadstead_tests::process::until;
use roadstead_tests::testbed::{ControlPlane, Options};
use serde_json::{Value, json};

/// A control plane without controllers, so that only the test and the agent change objects.
fn without_controllers() -> Options {
    Options { controllers: false, ..Options::default() }
}

/// A tenant with these workloads and without bounds, because only controllers set the status of a quota.
fn of(world: &World, id: u64, namespace: &str, workloads: Vec<Manifest>) -> DesiredTenant {
    let mut job = tenant(id, namespace, Role::Run);
    world.change(&mut job, |rendered| {
        rendered.parts.insert(Part::Bounds, Vec::new());
        rendered.parts.insert(Part::Workloads, workloads);
    });
    job
}

fn config(namespace: &str, id: u64, name: &str) -> Manifest {
    manifest(namespace, id, "v1", "ConfigMap", name, json!({"data": {"theme": "plain"}}))
}

/// The agent's record in a tenant's namespace.
async fn record(world: &World, namespace: &str) -> Result<String> {
    let maps: Api<ConfigMap> = Api::namespaced(world.client(), namespace);
    maps.get("roadstead-record").await?.data.unwrap_or_default().remove("record").context("the ConfigMap has no record")
}

/// Creates a pod that belongs to no workload. No kubelet starts it.
async fn make_pod(world: &World, namespace: &str, name: &str, node: Option<&str>) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(world.client(), namespace);
    let container = json!({"name": "shell", "image": "shell:1", "resources": {"requests": {"cpu": "10m", "memory": "8Mi"}, "limits": {"memory": "8Mi"}}});
    let spec = json!({"automountServiceAccountToken": false, "nodeName": node, "containers": [container]});
    let pod: Pod = serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec}))?;
    // The namespace's service account is created after the namespace.
    until("the pod is created", || async { Ok(pods.create(&PostParams::default(), &pod).await.map(drop)?) }).await
}

#[tokio::test]
async fn a_copy_of_a_tenants_namespace_is_not_deleted_with_the_tenant() -> Result<()> {
    let world = World::start(Options::default()).await?;
    let mut job = Shop { volumes: &["data"], ..Shop::default() }.tenant(1)?;
    world.until_condition(&job, &Condition::Running).await?;
    let namespaces: Api<Namespace> = Api::all(world.client());
    let mut labels = namespaces.get(&namespace(1)).await?.metadata.labels.unwrap_or_default();
    labels.remove("kubernetes.io/metadata.name");
    // Create a copy, as a restore under another name does. The copy's name sorts before the original name, so that the copy would be found
    // first.
    let copy: Namespace = serde_json::from_value(json!({"metadata": {"name": "a-copy", "labels": labels}}))?;
    namespaces.create(&PostParams::default(), &copy).await?;
    until("the agent sees both namespaces", || async {
        let homes = world.kube.namespaces_of(job.intent.id);
        ensure!(homes == ["a-copy".to_owned(), namespace(1)], "{homes:?}");
        Ok(())
    })
    .await?;

    job.rendered = Err("class shop@1 cannot be rendered: values.plan is undefined".to_owned());
    job.intent.role = Role::Absent;
    world.until_condition(&job, &Condition::Absent).await?;
    assert!(namespaces.get_opt(&namespace(1)).await?.is_none());
    assert_eq!(namespaces.get("a-copy").await?.metadata.deletion_timestamp, None);
    // When no intent names the tenant any more, the copy is reported as an orphan.
    let left: Vec<TenantId> = world.kube.find_orphans(|_| false)?.into_iter().map(|(id, _)| id).collect();
    assert_eq!(left, [job.intent.id]);
    Ok(())
}

#[tokio::test]
async fn objects_that_the_agent_cannot_see_are_pruned_later() -> Result<()> {
    const HOME: &str = "unseen";
    let world = World::start(without_controllers()).await?;
    let client = world.client();
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "gadgets.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Gadget", "plural": "gadgets"},
            "versions": [{"name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}});
    world.create("apiextensions.k8s.io", "v1", "CustomResourceDefinition", &definition).await?;
    let kind = GroupVersionKind::gvk("example.com", "v1", "Gadget");
    until("the kind is served", || async { Ok(kube::discovery::pinned_kind(&client, &kind).await.map(drop)?) }).await?;
    let gadgets: Api<DynamicObject> = Api::namespaced_with(client.clone(), HOME, &ApiResource::from_gvk_with_plural(&kind, "gadgets"));
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), HOME);
    let gadget = manifest(HOME, 2, "example.com/v1", "Gadget", "g", json!({"spec": {"size": 1}}));
    let mut job = of(&world, 2, HOME, vec![config(HOME, 2, "old"), gadget.clone()]);
    world.until_condition(&job, &Condition::Running).await?;

    // Remove an object's tenant label. Then the class drops the object.
    let by_hand = PatchParams { field_manager: Some("kubectl-label".to_owned()), ..PatchParams::default() };
    maps.patch("old", &by_hand, &Patch::Merge(json!({"metadata": {"labels": {"roadstead.dev/tenant": null}}}))).await?;
    until("the agent no longer sees the ConfigMap", || async {
        let part = world.kube.observe(&job)?.parts.remove(&Part::Workloads);
        ensure!(part == Some(PartSeen::Differs), "{part:?}");
        Ok(())
    })
    .await?;
    world.change(&mut job, |rendered| drop(rendered.parts.insert(Part::Workloads, vec![config(HOME, 2, "new"), gadget])));
    world.step_until("the old ConfigMap is deleted", &job, || async { Ok(maps.get_opt("old").await?.is_none()) }).await?;
    world.until_condition(&job, &Condition::Running).await?;

    // The class drops an object while a new agent cannot list the object's kind, as when a conversion webhook is down.
    let blind = world.another_agent().await?;
    let why = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "code": 500, "message": "conversion webhook failed"});
    let is_list = |request: &tonic::codegen::http::request::Parts| request.uri.path().ends_with("/gadgets");
    blind.faults.add(is_list, Fault::Answer(500, Vec::new(), why.to_string()));
    world.change(&mut job, |rendered| drop(rendered.parts.insert(Part::Workloads, vec![config(HOME, 2, "newer")])));
    blind
        .step_until("the ConfigMap of the previous version is deleted", &job, || async { Ok(maps.get_opt("new").await?.is_none()) })
        .await?;
    blind.until_condition(&job, &Condition::Running).await?;
    assert!(record(&world, HOME).await?.contains("Gadget"));
    blind.faults.clear();
    blind
        .step_until("the Gadget is deleted once the agent can list it", &job, || async { Ok(gadgets.get_opt("g").await?.is_none()) })
        .await?;
    blind.until_condition(&job, &Condition::Running).await?;

    // The record names an object until the agent knows that the object is deleted.
    world.change(&mut job, |rendered| drop(rendered.parts.insert(Part::Workloads, vec![config(HOME, 2, "newest")])));
    blind.until_condition(&job, &Condition::Running).await?;
    let record = record(&world, HOME).await?;
    assert!(!record.contains("Gadget") && !record.contains("\"old\"") && record.contains("newest"), "{record}");
    Ok(())
}

#[tokio::test]
async fn an_unused_copied_secret_is_deleted_and_a_generated_one_stays() -> Result<()> {
    const HOME: &str = "secrets";
    let world = World::start(without_controllers()).await?;
    let mut job = of(&world, 3, HOME, vec![deployment(HOME, 3)]);
    let deployments: Api<Deployment> = Api::namespaced(world.client(), HOME);
    let secrets: Api<Secret> = Api::namespaced(world.client(), HOME);
    world.until_reason(&job, "Deployment/web: has not been processed by its controller yet").await?;
    ready(&deployments, "web", 2).await?;
    world.until_condition(&job, &Condition::Running).await?;
    let theirs = json!({"metadata": {"name": "theirs", "labels": {"roadstead.dev/tenant": "0000000000000003"}}});
    secrets.create(&PostParams::default(), &serde_json::from_value(theirs)?).await?;
    let password = secrets.get("db").await?.data;

    // The next version uses no secrets. Running pods may need them until the new version is ready.
    world.change(&mut job, |rendered| {
        rendered.secrets.clear();
        let mut next = deployment(HOME, 3);
        next.body["spec"]["template"]["spec"]["containers"][0]["envFrom"] = json!([]);
        rendered.parts.insert(Part::Workloads, vec![next]);
    });
    world.until_reason(&job, "Deployment/web: has not been processed by its controller yet").await?;
    world.kube.execute(&job, &Action::Put(Part::Secrets)).await?;
    assert_eq!(secrets.get("smtp").await?.metadata.deletion_timestamp, None);
    ready(&deployments, "web", 2).await?;
    world.step_until("the copied Secret is deleted", &job, || async { Ok(secrets.get_opt("smtp").await?.is_none()) }).await?;
    world.until_condition(&job, &Condition::Running).await?;
    assert_eq!(secrets.get("db").await?.data, password);
    secrets.get("theirs").await?;
    let before = world.requests();
    world.kube.forget_comparisons();
    assert_eq!(world.step(&job).await?, Condition::Running);
    assert_eq!(world.requests(), before, "a request was sent although nothing has changed");
    Ok(())
}

#[tokio::test]
async fn the_reason_names_the_object_that_delays_a_stop() -> Result<()> {
    const HOME: &str = "held";
    let world = World::start(Options::default()).await?;
    let mut job = of(&world, 4, HOME, vec![config(HOME, 4, "settings")]);
    world.until_condition(&job, &Condition::Running).await?;
    let pods: Api<Pod> = Api::namespaced(world.client(), HOME);

    // A pod that an operator has created by hand delays the stop and is not deleted.
    make_pod(&world, HOME, "shell", None).await?;
    job.intent.role = Role::Stopped;
    world.until_reason(&job, "it is being stopped: pod shell still runs, and no controller will end it; delete it").await?;
    world.kube.execute(&job, &Action::Stop).await?;
    assert_eq!(pods.get("shell").await?.metadata.deletion_timestamp, None);
    pods.delete("shell", &DeleteParams::default()).await?;
    world.until_condition(&job, &Condition::Stopped).await?;

    // An attached volume delays the stop.
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"}, "spec": {
        "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "fast", "hostPath": {"path": "/nowhere"}}});
    world.create("", "v1", "PersistentVolume", &volume).await?;
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client(), HOME);
    until("the claim is bound", || async {
        let phase = claims.get("data").await?.status.and_then(|status| status.phase);
        ensure!(phase.as_deref() == Some("Bound"), "the phase is {phase:?}");
        Ok(())
    })
    .await?;
    let attachment = json!({"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment", "metadata": {"name": "attached"},
        "spec": {"attacher": "none.example.com", "nodeName": "node", "source": {"persistentVolumeName": "v"}}});
    world.create("storage.k8s.io", "v1", "VolumeAttachment", &attachment).await?;
    world.until_reason(&job, "it is being stopped: volume data is still attached to a node (VolumeAttachment/attached)").await?;
    assert!(!world.kube.observe(&job)?.stopped);
    Api::<VolumeAttachment>::all(world.client()).delete("attached", &DeleteParams::default()).await?;
    world.until_condition(&job, &Condition::Stopped).await?;

    // When the tenant is deleted, a pod that was created by hand is deleted, too.
    make_pod(&world, HOME, "shell", None).await?;
    job.intent.role = Role::Absent;
    world.until_condition(&job, &Condition::Absent).await?;
    Ok(())
}

/// Sets the condition `Ready` of a node.
async fn set_node_ready(world: &ControlPlane, name: &str, ready: bool) -> Result<()> {
    let nodes: Api<Node> = Api::all(world.client().await?);
    let status = if ready { "True" } else { "False" };
    let conditions = json!([{"type": "Ready", "status": status}]);
    nodes.patch_status(name, &PatchParams::default(), &Patch::Merge(json!({"status": {"conditions": conditions}}))).await?;
    Ok(())
}

#[tokio::test]
async fn a_pod_deleted_while_its_node_was_not_ready_still_counts_as_running() -> Result<()> {
    const HOME: &str = "vanished";
    let plane = ControlPlane::start(without_controllers()).await?;
    let nodes: Api<Node> = Api::all(plane.client().await?);
    nodes.create(&PostParams::default(), &serde_json::from_value(json!({"metadata": {"name": "far"}}))?).await?;
    set_node_ready(&plane, "far", false).await?;
    let world = World::in_cluster(&plane).await?;
    let mut job = of(&world, 5, HOME, vec![config(HOME, 5, "settings")]);
    world.until_condition(&job, &Condition::Running).await?;
    let accounts: Api<ServiceAccount> = Api::namespaced(world.client(), HOME);
    accounts.create(&PostParams::default(), &serde_json::from_value(json!({"metadata": {"name": "default"}}))?).await?;
    let pods: Api<Pod> = Api::namespaced(world.client(), HOME);
    let force = DeleteParams { grace_period_seconds: Some(0), ..DeleteParams::default() };

    // The first pod is deleted while the tenant runs.
    make_pod(&world, HOME, "db-0", Some("far")).await?;
    pods.delete("db-0", &force).await?;
    world.step_until("the agent records the deleted pod", &job, || async { Ok(record(&world, HOME).await?.contains("db-0")) }).await?;
    world.until_condition(&job, &Condition::Running).await?;
    // A new agent knows the first pod from the record. The second pod is deleted during the stop.
    let next = world.another_agent().await?;
    job.intent.role = Role::Stopped;
    next.until_reason(&job, "it is being stopped: pod db-0 was deleted while its node far was not ready").await?;
    make_pod(&world, HOME, "db-1", Some("far")).await?;
    pods.delete("db-1", &force).await?;
    next.step_until("the agent records the deleted pod", &job, || async { Ok(record(&world, HOME).await?.contains("db-1")) }).await?;
    let last = world.another_agent().await?;
    for agent in [&world, &next, &last] {
        agent.until_reason(&job, "and may still run there; start the node again, or delete the Node once its machine is off").await?;
        assert!(!agent.kube.observe(&job)?.stopped);
    }

    // When the node is ready again, its deleted pods have ended. The agent updates the record before it reports the stop.
    set_node_ready(&plane, "far", true).await?;
    for agent in [&last, &next, &world] {
        agent.until_condition(&job, &Condition::Stopped).await?;
        let record = record(&world, HOME).await?;
        assert!(!record.contains("vanished"), "{record}");
    }
    Ok(())
}

#[tokio::test]
async fn the_stop_of_a_move_waits_for_the_grace_period_of_a_pod_that_was_deleted_by_force() -> Result<()> {
    const HOME: &str = "forced";
    let world = World::start(without_controllers()).await?;
    let mut job = of(&world, 5, HOME, vec![config(HOME, 5, "settings")]);
    world.until_condition(&job, &Condition::Running).await?;
    let accounts: Api<ServiceAccount> = Api::namespaced(world.client(), HOME);
    accounts.create(&PostParams::default(), &serde_json::from_value(json!({"metadata": {"name": "default"}}))?).await?;
    job.intent.role = Role::Stopped;
    let mut leaving = on_side(job.clone(), Side::Source, "", &[]);
    leaving.intent.copy.as_mut().context("the tenant moves")?.stage = Stage::Quiesce;
    let pods: Api<Pod> = Api::namespaced(world.client(), HOME);
    let run_and_force = async |name: &str, grace: u32| -> Result<()> {
        let container = json!({"name": "db", "image": "db:1"});
        let pod = json!({"metadata": {"name": name}, "spec": {"containers": [container], "terminationGracePeriodSeconds": grace}});
        pods.create(&PostParams::default(), &serde_json::from_value(pod)?).await?;
        let running = json!({"name": "db", "image": "db:1", "imageID": "", "ready": true, "restartCount": 0, "state": {"running": {}}});
        pods.patch_status(name, &PatchParams::default(), &Patch::Merge(json!({"status": {"containerStatuses": [running]}}))).await?;
        world.until_reason(&leaving, name).await?;
        Ok(pods.delete(name, &DeleteParams::default().grace_period(0)).await.map(drop)?)
    };
    run_and_force("quick", 0).await?;
    world.until_condition(&leaving, &Condition::Stopped).await?;
    run_and_force("slow", 3600).await?;
    world.until_reason(&leaving, "pod slow was deleted by force").await?;
    world.until_condition(&job, &Condition::Stopped).await
}

#[tokio::test]
async fn a_stop_deletes_autoscalers_and_suspends_cron_jobs_and_ends_their_runs() -> Result<()> {
    const HOME: &str = "clocks";
    let world = World::start(without_controllers()).await?;
    let container = json!({"name": "job", "image": "shop:1"});
    let template = json!({"spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [container]}}}});
    let night = json!({"spec": {"schedule": "0 3 * * *", "jobTemplate": template}});
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    let workloads = || {
        vec![
            manifest(HOME, 6, "batch/v1", "CronJob", "night", night.clone()),
            manifest(
                HOME,
                6,
                "autoscaling/v2",
                "HorizontalPodAutoscaler",
                "web",
                json!({"spec": {"maxReplicas": 3, "scaleTargetRef": target}}),
            ),
        ]
    };
    let mut job = of(&world, 6, HOME, workloads());
    world.until_condition(&job, &Condition::Running).await?;
    let scalers: Api<HorizontalPodAutoscaler> = Api::namespaced(world.client(), HOME);
    let crons: Api<CronJob> = Api::namespaced(world.client(), HOME);
    let suspended = || async { Ok::<_, anyhow::Error>(crons.get("night").await?.spec.and_then(|spec| spec.suspend).unwrap_or_default()) };
    assert!(!suspended().await?);
    assert!(!world.kube.observe(&job)?.stopped);
    let run = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "night-1"}, "spec": template["spec"]});
    let runs: Api<Job> = Api::namespaced(world.client(), HOME);
    runs.create(&PostParams::default(), &serde_json::from_value(run)?).await?;
    let set_active = async |active: Value| {
        crons.patch_status("night", &PatchParams::default(), &Patch::Merge(json!({"status": {"active": active}}))).await
    };
    set_active(json!([{"kind": "Job", "name": "night-1"}])).await?;
    job.intent.role = Role::Stopped;
    world.step_until("the run is ended", &job, || async { Ok(runs.get_opt("night-1").await?.is_none()) }).await?;
    set_active(Value::Null).await?;
    world.until_condition(&job, &Condition::Stopped).await?;
    assert!(suspended().await?);
    assert!(scalers.get_opt("web").await?.is_none());
    job.intent.role = Role::Run;
    world.until_condition(&job, &Condition::Running).await?;
    assert!(!suspended().await?);
    scalers.get("web").await?;

    // A CronJob that an operator has suspended stays so after a stop, if the class cedes the field.
    let path = ["spec", "suspend"].map(str::to_owned).into();
    world.change(&mut job, |rendered| rendered.ceded = vec![roadstead_class::CededField { object: "CronJob/night".to_owned(), path }]);
    crons.patch("night", &PatchParams::default(), &Patch::Merge(json!({"spec": {"suspend": true}}))).await?;
    for (role, condition) in [(Role::Stopped, Condition::Stopped), (Role::Run, Condition::Running)] {
        job.intent.role = role;
        world.until_condition(&job, &condition).await?;
    }
    assert!(suspended().await?);
    assert_eq!(crons.get("night").await?.metadata.annotations, None, "a later stop must not find the note of this one");
    Ok(())
}

#[tokio::test]
async fn a_job_that_completed_in_another_cluster_runs_again_only_after_it_has_left_the_class() -> Result<()> {
    const HOME: &str = "seeded";
    let world = World::start(without_controllers()).await?;
    let without = of(&world, 16, HOME, vec![config(HOME, 16, "settings")]);
    let mut with = without.clone();
    world.change(&mut with, |rendered| {
        rendered.parts.entry(Part::Workloads).or_default().push(crate::interpreter::world::job(HOME, 16, "seed"))
    });
    world.until_condition(&without, &Condition::Running).await?;
    assert!(!world.kube.observe(&without)?.is_version_unproven);
    let mut stored: Value = serde_json::from_str(&record(&world, HOME).await?)?;
    stored["skippedJobs"] = json!(["seed"]);
    let maps = Api::<ConfigMap>::namespaced(world.client(), HOME);
    let known = maps.get("roadstead-record").await?.metadata;
    let manager = known.managed_fields.iter().flatten().find_map(|entry| entry.manager.as_deref()).context("the record has no manager")?;
    let metadata = json!({"name": known.name, "labels": known.labels});
    let body = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"record": stored.to_string()}});
    maps.patch("roadstead-record", &PatchParams::apply(manager), &Patch::Apply(body)).await?;

    let (agent, jobs) = (world.another_agent().await?, Api::<Job>::namespaced(world.client(), HOME));
    for completions in [0, 1] {
        agent.until_condition(&with, &Condition::Running).await?;
        assert_eq!(jobs.get("seed").await?.spec.and_then(|spec| spec.completions), Some(completions));
        assert!(agent.kube.observe(&with)?.is_version_unproven, "no controller has ended the Job");
        // The Job stays as it is if the record is deleted.
        maps.delete("roadstead-record", &kube::api::DeleteParams::default()).await?;
        agent.step_until("the record is written again", &with, || async { Ok(maps.get_opt("roadstead-record").await?.is_some()) }).await?;
        agent.until_condition(&with, &Condition::Running).await?;
        assert_eq!(jobs.get("seed").await?.spec.and_then(|spec| spec.completions), Some(completions));
        agent.step_until("the Job is pruned", &without, || async { Ok(jobs.get_opt("seed").await?.is_none()) }).await?;
        agent.until_condition(&without, &Condition::Running).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_completed_job_runs_again_in_a_later_version_but_not_after_an_undo() -> Result<()> {
    const HOME: &str = "undone";
    let world = World::start(without_controllers()).await?;
    let jobs = Api::<Job>::namespaced(world.client(), HOME);
    let version = |version: &str, workloads| {
        let mut tenant = of(&world, 17, HOME, workloads);
        version.clone_into(&mut tenant.intent.version);
        world.change(&mut tenant, |rendered| rendered.digest.push_str(version));
        tenant
    };
    let without = version("2", vec![config(HOME, 17, "settings")]);
    for (number, completions) in [("1", 1), ("1", 0), ("3", 1)] {
        let with = version(number, vec![config(HOME, 17, "settings"), crate::interpreter::world::job(HOME, 17, "seed")]);
        world.until_condition(&with, &Condition::Running).await?;
        assert_eq!(jobs.get("seed").await?.spec.and_then(|spec| spec.completions), Some(completions), "version {number}");
        let conditions = ["SuccessCriteriaMet", "Complete"].map(|kind| json!({"type": kind, "status": "True"}));
        let time = "2026-01-01T00:00:00Z";
        let status = json!({"status": {"conditions": conditions, "startTime": time, "completionTime": time}});
        jobs.patch_status("seed", &PatchParams::default(), &Patch::Merge(status)).await?;
        world.step_until("the Job has completed", &with, || async { Ok(!world.kube.observe(&with)?.is_version_unproven) }).await?;
        world.step_until("the Job is pruned", &without, || async { Ok(jobs.get_opt("seed").await?.is_none()) }).await?;
        world.until_condition(&without, &Condition::Running).await?;
        // An operator accepts a changed secret.
        let maps = Api::<ConfigMap>::namespaced(world.client(), HOME);
        maps.delete("roadstead-record", &kube::api::DeleteParams::default()).await?;
        world.step_until("the record is back", &without, || async { Ok(maps.get_opt("roadstead-record").await?.is_some()) }).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_cancelled_stop_does_not_shorten_the_time_of_the_next_stop() -> Result<()> {
    for seconds in [20, 80] {
        if let Some(replicas) = stop_after_a_cancelled_stop(Duration::from_secs(seconds)).await? {
            assert_eq!(replicas, (Some(0), Some(2)), "the second step did not wait for the first");
            return Ok(());
        }
    }
    anyhow::bail!("the stop always took longer than its time limit")
}

/// Cancels a stop, waits until its time limit has passed, and stops the tenant again. Returns the replicas of the first and the second
/// workload; `None` if the machine was so busy that the second stop also reached the time limit.
async fn stop_after_a_cancelled_stop(within: Duration) -> Result<Option<(Option<i32>, Option<i32>)>> {
    const HOME: &str = "called-off";
    let world = World::start(without_controllers()).await?;
    let mut db = deployment(HOME, 7);
    db.id.name = "db".to_owned();
    db.body["metadata"]["name"] = json!("db");
    let mut job = of(&world, 7, HOME, vec![deployment(HOME, 7), db]);
    let scale = |name: &str| StopStep::Scale(format!("Deployment/{name}"));
    let exec = Exec { target: "Deployment/web".to_owned(), run: vec!["flush".to_owned()], undo: Vec::new() };
    world.change(&mut job, |rendered| {
        rendered.stop_steps = vec![StopStep::Exec(exec), scale("web"), scale("db")];
        rendered.stop_within = Some(Millis::from_secs(within.as_secs()));
    });
    let runs = "Deployment/web: has not been processed by its controller yet";
    world.until_reason(&job, runs).await?;

    // The first step fails, and no workload is scaled.
    let is_web =
        |request: &tonic::codegen::http::request::Parts| request.method == "PATCH" && request.uri.path().ends_with("/deployments/web");
    let down: Value = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "code": 503, "message": "down"});
    world.faults.add(is_web, Fault::Answer(503, Vec::new(), down.to_string()));
    job.intent.role = Role::Stopped;
    world.until_seen(&job).await?;
    let (began, stopped) = (Instant::now(), world.kube.execute(&job, &Action::Stop).await);
    assert!(matches!(&stopped, Err(Failed::Transient { .. })), "{stopped:?}");
    world.faults.clear();
    let writes = world.writes();
    job.intent.role = Role::Run;
    world.until_reason(&job, runs).await?;
    assert_eq!(world.writes(), writes + 1, "the agent only unlocks the namespace, and undoes no step that was never carried out");
    until("the time limit of the cancelled stop has passed", || async {
        ensure!(began.elapsed() > within, "{:?} have passed", began.elapsed());
        Ok(())
    })
    .await?;

    job.intent.role = Role::Stopped;
    world.until_seen(&job).await?;
    let began = Instant::now();
    world.kube.execute(&job, &Action::Stop).await?;
    if began.elapsed() >= within {
        return Ok(None);
    }
    let deployments: Api<Deployment> = Api::namespaced(world.client(), HOME);
    let replicas = async |name: &str| Ok::<_, anyhow::Error>(deployments.get(name).await?.spec.context("the object has no spec")?.replicas);
    Ok(Some((replicas("web").await?, replicas("db").await?)))
}
