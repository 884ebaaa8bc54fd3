//! Tests that no serving pod is ended, by an update or by a move, for a pod that the cluster could not start.

use anyhow::{Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Node, Pod, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use roadstead_agent::interpreter::{DesiredTenant, Interpreter};
use roadstead_core::model::Role;
use roadstead_core::model::intent::VolumeIntent;
use roadstead_core::reconcile::{Action, Condition, Part};
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;
use serde_json::{Value, from_value, json};

use crate::interpreter::world::{World, deployment, manifest, name, ready, tenant};

const HOME: &str = "serving";

/// The tenant with a version whose pods have these further fields.
fn with_pod(world: &World, base: &DesiredTenant, fields: &Value) -> DesiredTenant {
    let mut changed = base.clone();
    world.change(&mut changed, |rendered| {
        rendered.digest.push_str(&fields.to_string());
        let pod = &mut rendered.parts.get_mut(&Part::Workloads).expect("it has workloads")[0].body["spec"]["template"]["spec"];
        pod.as_object_mut().expect("it is a spec").extend(fields.as_object().cloned().unwrap_or_default());
    });
    changed
}

/// Checks that the agent gives this reason for not applying the workloads, and that the Deployment is as it was created.
async fn keeps_pods(world: &World, tenant: &DesiredTenant, reason: &str) -> Result<()> {
    until("the agent keeps the old pods", || async {
        let result = world.kube.execute(tenant, &Action::Put(Part::Workloads)).await;
        ensure!(result.as_ref().is_err_and(|error| error.to_string().contains(reason)), "{result:?} does not say `{reason}`");
        Ok(())
    })
    .await?;
    ensure!(Api::<Deployment>::namespaced(world.client(), HOME).get("web").await?.metadata.generation == Some(1));
    Ok(())
}

#[tokio::test]
async fn serving_pods_stay_until_their_successors_could_start() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    world.create("", "v1", "Node", &json!({"metadata": {"name": "only", "labels": {"pool": "web"}}})).await?;
    let nodes: Api<Node> = Api::all(world.client());
    let set_taints =
        async |taints: Value| nodes.patch("only", &PatchParams::default(), &Patch::Merge(json!({"spec": {"taints": taints}}))).await;
    let (mut base, mut web) = (tenant(1, HOME, Role::Run), deployment(HOME, 1));
    web.body["spec"]["strategy"] = json!({"type": "Recreate"});
    world.change(&mut base, |rendered| rendered.parts = [(Part::Workloads, vec![web])].into());
    let deployments: Api<Deployment> = Api::namespaced(world.client(), HOME);
    world.step_until("the Deployment exists", &base, || async { Ok(deployments.get_opt("web").await?.is_some()) }).await?;
    let account = from_value(json!({"metadata": {"name": "default"}}))?;
    Api::<ServiceAccount>::namespaced(world.client(), HOME).create(&PostParams::default(), &account).await?;
    set_taints(json!([{"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}])).await?;
    ready(&deployments, "web", 2).await?;
    world.until_condition(&base, &Condition::Running).await?;
    let selective = with_pod(&world, &base, &json!({"nodeSelector": {"pool": "web"}}));
    keeps_pods(&world, &selective, "no node would take the new ones").await?;
    keeps_pods(&world, &with_pod(&world, &base, &json!({"priorityClassName": "gold"})), "no PriorityClass with name gold").await?;

    let mut adopted = with_pod(&world, &base, &json!({"volumes": [{"name": "key", "secret": {"secretName": "licence"}}]}));
    world.change(&mut adopted, |rendered| rendered.is_adopted = true);
    keeps_pods(&world, &adopted, "would lack Secret/licence").await?;

    let mut larger = with_pod(&world, &base, &json!({"volumes": [{"name": "more", "persistentVolumeClaim": {"claimName": "more"}}]}));
    larger.intent.volumes.push(VolumeIntent { name: name("more"), ..base.intent.volumes[0].clone() });
    world.change(&mut larger, |rendered| {
        let mut claim = rendered.volumes[&name("data")].clone();
        (claim.id.name, claim.body["metadata"]["name"]) = ("more".to_owned(), "more".into());
        rendered.volumes.insert(name("more"), claim);
    });
    keeps_pods(&world, &larger, "would lack volume more: StorageClass fast does not exist").await?;

    set_taints(Value::Null).await?;
    let is_applied = || async { Ok(deployments.get("web").await?.metadata.generation == Some(2)) };
    world.step_until("the change is applied", &selective, is_applied).await?;

    // The status still counts the ending pods as ready.
    let mut idle = selective.clone();
    world.change(&mut idle, |rendered| {
        rendered.parts.get_mut(&Part::Workloads).expect("it has workloads")[0].body["spec"]["replicas"] = 0.into()
    });
    ensure!(!world.kube.observe(&selective)?.is_scaled_to_zero);
    world.step_until("it counts as scaled to zero", &idle, || async { Ok(world.kube.observe(&idle)?.is_scaled_to_zero) }).await
}

/// A tenant whose Deployment has this name, and whose Service and network policy lead to pods with these labels and this port.
fn served_by(world: &World, workload: &str, labels: &Value, port: u16) -> DesiredTenant {
    let (mut tenant, mut pods) = (tenant(2, HOME, Role::Run), deployment(HOME, 2));
    (pods.id.name, pods.body["metadata"]["name"]) = (workload.to_owned(), workload.into());
    pods.body["spec"]["selector"]["matchLabels"] = json!({"app": workload});
    pods.body["spec"]["template"]["metadata"]["labels"] = labels.clone();
    pods.body["spec"]["template"]["spec"]["containers"][0]["args"] = json!([port.to_string()]);
    let ports = if port == 80 { json!([{"port": 80}]) } else { json!([{"port": 80, "targetPort": port}]) };
    let service = json!({"spec": {"selector": labels, "ports": ports}});
    let ingress = json!([{"ports": [{"protocol": "TCP", "port": port}]}]);
    let policy = json!({"spec": {"podSelector": {"matchLabels": labels}, "policyTypes": ["Ingress"], "ingress": ingress}});
    world.change(&mut tenant, |rendered| {
        rendered.digest.push_str(&service.to_string());
        rendered.parts = [
            (Part::Bounds, vec![manifest(HOME, 2, "networking.k8s.io/v1", "NetworkPolicy", "open-1", policy)]),
            (Part::Workloads, vec![manifest(HOME, 2, "v1", "Service", "web", service), pods]),
        ]
        .into();
    });
    tenant
}

#[tokio::test]
async fn a_service_and_its_network_policy_leave_the_old_pods_only_when_the_new_ones_are_ready() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let (deployments, services) = (Api::<Deployment>::namespaced(world.client(), HOME), Api::<Service>::namespaced(world.client(), HOME));
    let policies = Api::<NetworkPolicy>::namespaced(world.client(), HOME);
    let leads_to = async |(labels, port): &(Value, u16)| {
        let (service, policy) = (json!(services.get("web").await?.spec), json!(policies.get("open-1").await?.spec));
        let found = json!([
            [service["selector"], service["ports"][0]["targetPort"]],
            [policy["podSelector"]["matchLabels"], policy["ingress"][0]["ports"][0]["port"]]
        ]);
        ensure!(found == json!([[labels, port], [labels, port]]), "{found} does not lead to {labels} and {port}");
        Ok(())
    };
    // The first version, another name, a further label, another port, and one label fewer, which the old pods match too.
    let (renamed, labelled) = (json!({"app": "next"}), json!({"app": "next", "release": "two"}));
    let versions = [
        ("web", 1, (json!({"app": "web"}), 80), false),
        ("next", 1, (renamed.clone(), 80), true),
        ("next", 2, (labelled.clone(), 80), true),
        ("next", 3, (labelled, 9090), true),
        ("next", 4, (renamed, 9090), false),
    ];
    let mut old = versions[0].2.clone();
    for (workload, generation, new, waits) in versions {
        let version = served_by(&world, workload, &new.0, new.1);
        let is_applied = || async { Ok(deployments.get_opt(workload).await?.is_some_and(|it| it.metadata.generation == Some(generation))) };
        world.step_until("the Deployment is applied", &version, is_applied).await?;
        world.step(&version).await.ok();
        leads_to(if waits { &old } else { &new }).await?;
        ready(&deployments, workload, 2).await?;
        world.until_condition(&version, &Condition::Running).await?;
        leads_to(&new).await?;
        old = new;
    }
    a_route_leaves_a_renamed_service_only_when_the_new_pods_are_ready(&world).await
}

async fn a_route_leaves_a_renamed_service_only_when_the_new_pods_are_ready(world: &World) -> Result<()> {
    let (deployments, routes) = (Api::<Deployment>::namespaced(world.client(), HOME), Api::<Ingress>::namespaced(world.client(), HOME));
    let backend =
        async || anyhow::Ok(json!(routes.get("tenant").await?.spec)["rules"][0]["http"]["paths"][0]["backend"]["service"]["name"].take());
    let opened = async || {
        let policy = Api::<NetworkPolicy>::namespaced(world.client(), HOME).get("open-1").await?;
        anyhow::Ok(json!(policy.spec)["podSelector"]["matchLabels"]["app"].take())
    };
    for (before, name) in [(None, "first"), (Some("first"), "second")] {
        let mut version = served_by(world, name, &json!({"app": name}), 80);
        let paths = json!([{"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}}]);
        let route = json!({"spec": {"rules": [{"host": "shop.example", "http": {"paths": paths}}]}});
        world.change(&mut version, |rendered| {
            let service = &mut rendered.parts.entry(Part::Workloads).or_default()[0];
            (service.id.name, service.body["metadata"]["name"]) = (name.to_owned(), name.into());
            rendered.parts.insert(Part::Routes, vec![manifest(HOME, 2, "networking.k8s.io/v1", "Ingress", "tenant", route)]);
        });
        world.step_until("the Deployment is applied", &version, || async { Ok(deployments.get_opt(name).await?.is_some()) }).await?;
        world.step(&version).await?;
        if let Some(before) = before {
            assert_eq!([backend().await?, opened().await?], [before; 2]);
        }
        ready(&deployments, name, 2).await?;
        world.until_condition(&version, &Condition::Running).await?;
        assert_eq!([backend().await?, opened().await?], [name; 2]);
    }
    Ok(())
}

#[tokio::test]
async fn a_change_differs_until_a_pod_has_started_with_it() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let with_mode = |mode: &str| {
        let (mut job, mut web) = (tenant(1, HOME, Role::Run), deployment(HOME, 1));
        web.body["spec"]["template"]["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "settings"}}]);
        let settings = manifest(HOME, 1, "v1", "ConfigMap", "settings", json!({"data": {"MODE": mode}}));
        world.change(&mut job, |rendered| {
            rendered.digest.push_str(mode);
            rendered.parts = [(Part::Workloads, vec![settings, web])].into();
        });
        job
    };
    let (old, new) = (with_mode("old"), with_mode("new"));
    world.until_reason(&old, "Deployment/web: has not been processed by its controller yet").await?;

    // The test stands in for the controllers and the kubelet.
    let account = from_value(json!({"metadata": {"name": "default"}}))?;
    Api::<ServiceAccount>::namespaced(world.client(), HOME).create(&PostParams::default(), &account).await?;
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-a1", "uid": "a1", "controller": true});
    let labels = json!({"pod-template-hash": "a1", "roadstead.dev/tenant": format!("{:016x}", 1)});
    let spec = json!({"automountServiceAccountToken": false, "containers": [{"name": "web", "image": "shop:1"}]});
    let pod = json!({"metadata": {"name": "web-a1-x", "labels": labels, "ownerReferences": [owner]}, "spec": spec});
    let pods: Api<Pod> = Api::namespaced(world.client(), HOME);
    pods.create(&PostParams::default(), &from_value(pod)?).await?;
    let container = json!({"name": "web", "image": "shop:1", "imageID": "", "ready": true, "restartCount": 1, "state": {"running": {}}});
    let status = json!({"status": {"phase": "Running", "containerStatuses": [container]}});
    pods.patch_status("web-a1-x", &PatchParams::default(), &Patch::Merge(status)).await?;
    world.step_until("the agent sees that the pod runs", &old, || async { Ok(!world.kube.observe(&old)?.restarts.is_empty()) }).await?;

    let differs = async |is_expected: bool| {
        let diffs = world.kube.diff(&new).await?;
        Ok(diffs.iter().any(|diff| diff.note.contains("no pod of Deployment/web has started with it")) == is_expected)
    };
    world.step_until("the unread change differs", &new, || differs(true)).await?;
    pods.delete("web-a1-x", &DeleteParams::default()).await?;
    world.step_until("the change no longer differs", &new, || differs(false)).await
}
