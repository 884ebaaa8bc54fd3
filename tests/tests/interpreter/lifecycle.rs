//! Tests of the Kubernetes interpreter with real API servers: which objects it creates, repairs and leaves alone, and which reasons it
//! reports.

use crate::interpreter::world::{AgentOptions, World, deployment, job, manifest, tenant};
use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Secret};
use kube::Api;
use kube::api::{DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use roadstead_agent::interpreter::{Failed, Interpreter};
use roadstead_agent::kube::Drift;
use roadstead_api::v1::ObjectDiff;
use roadstead_api::v1::object_diff::Change;
use roadstead_class::{CededField, ReadyCondition, StopStep};
use roadstead_core::model::Role;
use roadstead_core::reconcile::{Action, Condition, NamespaceSeen, Part, PartSeen};
use roadstead_tests::testbed::{NodeShape, Options, SimulatedNodes};
use serde_json::json;

#[tokio::test]
async fn a_tenant_runs_is_repaired_stops_and_is_deleted() -> Result<()> {
    let world = World::start(Options { scheduler: true, ..Options::default() }).await?;
    let nodes = SimulatedNodes::start(world.plane()).await?;
    nodes.add_nodes("node", 1, &NodeShape::of(8, 32)).await?;
    let namespace = "acme";
    let mut job = tenant(1, namespace, Role::Run);
    world.until_condition(&job, &Condition::Running).await?;

    // Nothing has changed: the interpreter sends no request, with or without its remembered comparisons.
    let before = world.requests();
    for _ in 0..3 {
        assert_eq!(world.step(&job).await?, Condition::Running);
        world.kube.forget_comparisons();
    }
    assert_eq!(world.requests(), before);

    // Manual edits are repaired: a changed field, a deleted object, a removed label.
    let client = world.client();
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), namespace);
    let by_hand = PatchParams { field_manager: Some("kubectl-edit".to_owned()), ..PatchParams::default() };
    deployments.patch("web", &by_hand, &Patch::Merge(json!({"spec": {"replicas": 3}}))).await?;
    world
        .step_until("the replicas are restored", &job, || async {
            Ok(deployments.get("web").await?.spec.context("a Deployment has no spec")?.replicas == Some(2))
        })
        .await?;
    deployments.delete("web", &DeleteParams::default()).await?;
    world.step_until("the Deployment is created again", &job, || async { Ok(deployments.get_opt("web").await?.is_some()) }).await?;
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    maps.patch("settings", &by_hand, &Patch::Merge(json!({"metadata": {"labels": {"roadstead.dev/tenant": null}}}))).await?;
    world
        .step_until("the label is restored", &job, || async {
            Ok(maps.get("settings").await?.metadata.labels.unwrap_or_default().contains_key("roadstead.dev/tenant"))
        })
        .await?;
    // If a namespace has lost its tenant label, the agent recognises the tenant by the objects in the namespace.
    let namespaces: Api<Namespace> = Api::all(client.clone());
    let unlabelled = json!({"metadata": {"labels": {"roadstead.dev/tenant": null, "pod-security.kubernetes.io/enforce": null}}});
    namespaces.patch(namespace, &by_hand, &Patch::Merge(unlabelled)).await?;
    world
        .step_until("the labels of the namespace are restored", &job, || async {
            let labels = namespaces.get(namespace).await?.metadata.labels.unwrap_or_default();
            Ok(labels.get("roadstead.dev/tenant").map(String::as_str) == Some("0000000000000001")
                && labels.contains_key("pod-security.kubernetes.io/enforce"))
        })
        .await?;
    // A change of the original Secret reaches its copy, and pods that use the copy restart.
    let annotation = || async {
        let template = deployments.get("web").await?.spec.context("a Deployment has no spec")?.template;
        Ok::<_, anyhow::Error>(
            template.metadata.and_then(|meta| meta.annotations).unwrap_or_default().get("roadstead.dev/secrets").cloned(),
        )
    };
    world.until_condition(&job, &Condition::Running).await?;
    let first = annotation().await?.context("a Deployment that uses a Secret has no annotation with its digest")?;
    let templates: Api<Secret> = Api::namespaced(client.clone(), "templates");
    templates.patch("shared-smtp", &by_hand, &Patch::Merge(json!({"stringData": {"password": "new"}}))).await?;
    world.step_until("the annotation changes", &job, || async { Ok(annotation().await?.is_some_and(|now| now != first)) }).await?;
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    assert_eq!(secrets.get("smtp").await?.data.unwrap_or_default()["password"].0, b"new");
    world.until_condition(&job, &Condition::Running).await?;

    // Objects that are no longer rendered are deleted. Objects that others created in the namespace stay.
    let theirs = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "theirs", "labels": {"roadstead.dev/tenant": "0000000000000001"}}});
    maps.create(&PostParams::default(), &serde_json::from_value(theirs)?).await?;
    world.change(&mut job, |rendered| {
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads").retain(|manifest| manifest.id.name != "settings");
    });
    world.step_until("the ConfigMap is pruned", &job, || async { Ok(maps.get_opt("settings").await?.is_none()) }).await?;
    world.until_condition(&job, &Condition::Running).await?;
    assert!(maps.get_opt("theirs").await?.is_some());

    // A stopped tenant has no pods. When the tenant runs again, it has the replicas that the class defines.
    job.intent.role = Role::Stopped;
    world.until_condition(&job, &Condition::Stopped).await?;
    assert_eq!(deployments.get("web").await?.spec.context("a Deployment has no spec")?.replicas, Some(0));
    let pods: Api<k8s_openapi::api::core::v1::Pod> = Api::namespaced(client.clone(), namespace);
    assert!(pods.list(&ListParams::default()).await?.items.is_empty());
    let before = world.requests();
    assert_eq!(world.step(&job).await?, Condition::Stopped);
    assert_eq!(world.requests(), before);
    job.intent.role = Role::Run;
    world.until_condition(&job, &Condition::Running).await?;
    assert_eq!(deployments.get("web").await?.spec.context("a Deployment has no spec")?.replicas, Some(2));

    // Another agent finds nothing to write.
    let other = world.another_agent().await?;
    other.until_condition(&job, &Condition::Running).await?;
    assert_eq!(other.writes(), 0);

    // After an intent with a newer epoch, an intent with an older epoch can no longer change or delete the tenant.
    job.intent.epoch.index += 1;
    world.until_condition(&job, &Condition::Running).await?;
    let mut old = job.clone();
    old.intent.epoch.index -= 1;
    old.intent.role = Role::Absent;
    assert!(matches!(world.step(&old).await?, Condition::Blocked(why) if why.contains("newer")));
    assert!(
        matches!(world.kube.execute(&old, &Action::Delete).await, Err(Failed::Refused(why)) if why.contains("is not claimed for tenant"))
    );
    job.intent.role = Role::Absent;
    world.until_condition(&job, &Condition::Absent).await?;
    assert!(namespaces.get_opt(namespace).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn reasons_name_the_object_and_the_cause() -> Result<()> {
    let world = World::start(Options::default()).await?;
    let client = world.client();
    let namespaces: Api<Namespace> = Api::all(client.clone());

    // The namespace belongs to no tenant.
    let foreign = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "foreign"}});
    namespaces.create(&PostParams::default(), &serde_json::from_value(foreign)?).await?;
    let job = tenant(2, "foreign", Role::Run);
    world.until_reason(&job, "the name of its namespace is taken by a namespace that belongs to no tenant").await?;
    assert!(matches!(world.kube.execute(&job, &Action::Claim).await, Err(Failed::Refused(why)) if why.contains("belongs to no tenant")));

    // The cluster does not serve a kind.
    let mut job = tenant(3, "widgets", Role::Run);
    world.change(&mut job, |rendered| {
        let widget = manifest("widgets", 3, "example.com/v1", "Widget", "w", json!({"spec": {"size": 1}}));
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads").push(widget);
    });
    world.until_reason(&job, "the cluster serves no Widget (example.com/v1); its CRD is missing or broken").await?;

    // The quota does not allow the pods. A Deployment shows this in a condition, a StatefulSet only in events.
    let mut job = tenant(4, "quota", Role::Run);
    world.change(&mut job, |rendered| {
        let quota = &mut rendered.parts.get_mut(&Part::Bounds).expect("there are bounds")[0];
        quota.body["spec"]["hard"]["pods"] = json!("0");
        rendered.parts.insert(Part::Workloads, vec![deployment("quota", 4)]);
    });
    world.until_reason(&job, "Deployment/web: 0 of 2 pods are ready: pods ").await?;
    world.until_reason(&job, "exceeded quota: bounds").await?;
    world.change(&mut job, |rendered| {
        let set = json!({"spec": {"serviceName": "db", "replicas": 1, "selector": {"matchLabels": {"app": "db"}},
            "template": {"metadata": {"labels": {"app": "db"}}, "spec": {"containers": [{"name": "db", "image": "db:1",
                "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "64Mi"}}}]}}}});
        rendered.parts.insert(Part::Workloads, vec![manifest("quota", 4, "apps/v1", "StatefulSet", "db", set)]);
    });
    world.until_reason(&job, "StatefulSet/db: 0 of 1 pods are ready; create Pod db-0").await?;

    // The class changes an immutable field.
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), "quota");
    sets.get("db").await?;
    world.change(&mut job, |rendered| {
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads")[0].body["spec"]["serviceName"] = json!("other");
    });
    world
        .until_refused(&job, "StatefulSet/db cannot be changed as the class wants: delete it with `kubectl delete --cascade=orphan`")
        .await?;

    // Another field manager owns a field. The reason names the manager and the field. If the class cedes the field, the tenant runs.
    let mut job = tenant(5, "fields", Role::Run);
    world.change(&mut job, |rendered| drop(rendered.parts.insert(Part::Workloads, vec![deployment("fields", 5)])));
    world.until_reason(&job, "Deployment/web: 0 of 2 pods are ready").await?;
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), "fields");
    let scaler = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {"replicas": 4}});
    deployments.patch("web", &PatchParams::apply("scaler").force(), &Patch::Apply(scaler)).await?;
    world.until_refused(&job, "Deployment/web: spec.replicas is owned by `scaler`; cede the field in the class").await?;
    world.change(&mut job, |rendered| {
        rendered.ceded = vec![CededField { object: "Deployment/web".to_owned(), path: vec!["spec".to_owned(), "replicas".to_owned()] }];
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads")[0].body["spec"]["minReadySeconds"] = json!(1);
    });
    world.until_reason(&job, "Deployment/web: 0 of 4 pods are ready").await?;
    let spec = deployments.get("web").await?.spec.context("a Deployment has no spec")?;
    assert_eq!((spec.replicas, spec.min_ready_seconds), (Some(4), Some(1)));
    // The ceded value outlasts a stop.
    job.intent.role = Role::Stopped;
    world.kube.execute(&job, &Action::Stop).await?;
    assert_eq!(deployments.get("web").await?.spec.and_then(|spec| spec.replicas), Some(0));
    job.intent.role = Role::Run;
    world.kube.execute(&job, &Action::Put(Part::Workloads)).await?;
    assert_eq!(deployments.get("web").await?.spec.and_then(|spec| spec.replicas), Some(4));

    // The API does not know a field.
    world.change(&mut job, |rendered| {
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads")[0].body["spec"]["replcas"] = json!(1)
    });
    world.until_refused(&job, "Deployment/web: the API server rejects it").await?;

    // An admission policy refuses an object.
    let policy = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicy", "metadata": {"name": "no-settings"},
        "spec": {"failurePolicy": "Fail", "matchConstraints": {"resourceRules": [
            {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}]},
            "validations": [{"expression": "object.metadata.name != 'settings'", "message": "settings are not welcome"}]}});
    let binding = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicyBinding", "metadata": {"name": "no-settings"},
        "spec": {"policyName": "no-settings", "validationActions": ["Deny"]}});
    world.create("admissionregistration.k8s.io", "v1", "ValidatingAdmissionPolicy", &policy).await?;
    world.create("admissionregistration.k8s.io", "v1", "ValidatingAdmissionPolicyBinding", &binding).await?;
    let probe: Api<ConfigMap> = Api::namespaced(client.clone(), "default");
    let refused = json!({"metadata": {"name": "settings"}});
    roadstead_tests::process::until("the policy is in force", || async {
        let made = probe.create(&PostParams { dry_run: true, ..PostParams::default() }, &serde_json::from_value(refused.clone())?).await;
        ensure!(made.is_err(), "the ConfigMap is accepted");
        Ok(())
    })
    .await?;
    let job = tenant(6, "policy", Role::Run);
    let refused = "ConfigMap/settings: admission refused it: configmaps \"settings\" is forbidden: \
                   ValidatingAdmissionPolicy 'no-settings' with binding 'no-settings' denied request: settings are not welcome";
    world.until_refused(&job, refused).await?;

    // The namespace is being deleted, and a finalizer delays the deletion. The agent creates nothing in the namespace, and does not remove
    // the finalizer.
    let mut job = tenant(7, "stuck", Role::Run);
    world.change(&mut job, |rendered| drop(rendered.parts.insert(Part::Workloads, vec![deployment("stuck", 7)])));
    world.until_reason(&job, "Deployment/web: 0 of 2 pods are ready").await?;
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), "stuck");
    let kept = json!({"metadata": {"name": "kept", "finalizers": ["example.com/keep"]}});
    maps.create(&PostParams::default(), &serde_json::from_value(kept)?).await?;
    namespaces.delete("stuck", &DeleteParams::default()).await?;
    world.until_reason(&job, "its namespace is being deleted, and nothing can be created in it").await?;
    // The reason names the finalizer, also if the tenant should be deleted.
    world.until_reason(&job, "nothing can be created in it: ").await?;
    world.until_reason(&job, "example.com/keep in 1 resource instances").await?;
    job.intent.role = Role::Absent;
    world.until_reason(&job, "example.com/keep in 1 resource instances").await?;
    assert!(maps.get_opt("kept").await?.is_some());
    maps.patch("kept", &PatchParams::default(), &Patch::Merge(json!({"metadata": {"finalizers": null}}))).await?;
    Ok(())
}

#[tokio::test]
async fn defaults_and_normalized_values_of_the_api_server_are_no_difference() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let mut odd = tenant(9, "odd", Role::Run);
    let container = |order: [&str; 2]| {
        json!({"name": "web", "image": "shop:1", "command": ["web"], "args": [],
            "ports": [{"containerPort": 80}, {"name": "dns", "containerPort": 53, "protocol": "UDP"}, {"name": "dns-tcp", "containerPort": 53, "protocol": "TCP"}],
            "env": [{"name": order[0], "value": ""}, {"name": order[1], "value": "1"}, {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu", "divisor": "1000m"}}}],
            "resources": {"requests": {"cpu": "1000m", "memory": "1024Mi"}, "limits": {"memory": "1.5Gi"}},
            "livenessProbe": {"httpGet": {"path": "/", "port": "dns", "httpHeaders": []}, "initialDelaySeconds": 0},
            "securityContext": {"privileged": false, "capabilities": {"drop": ["ALL"]}},
            "volumeMounts": [{"name": "scratch", "mountPath": "/tmp", "readOnly": false}]})
    };
    let spec = |order: [&str; 2]| {
        json!({"spec": {"replicas": 0, "selector": {"matchLabels": {"app": "web"}}, "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": "25%"}},
            "template": {"metadata": {"labels": {"app": "web"}, "annotations": {}}, "spec": {
                "hostNetwork": false, "nodeSelector": {}, "tolerations": [{"key": "a", "operator": "Exists"}], "terminationGracePeriodSeconds": 0,
                "initContainers": [{"name": order[0].to_lowercase(), "image": "i:1"},
                    {"name": order[1].to_lowercase(), "image": "i:1", "env": [], "ports": [], "volumeMounts": []}],
                "imagePullSecrets": [],
                "containers": [container(order)],
                "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {"matchLabels": {"app": "web"}}}],
                "volumes": [{"name": "scratch", "emptyDir": {"sizeLimit": "1024Mi"}}, {"name": "more", "configMap": {"name": "settings", "optional": false}}]}}}})
    };
    let all = |order: [&str; 2]| {
        vec![
            manifest("odd", 9, "apps/v1", "Deployment", "web", spec(order)),
            manifest(
                "odd",
                9,
                "v1",
                "Service",
                "web",
                json!({"spec": {"selector": {"app": "web"}, "ports": [{"name": "http", "port": 80, "targetPort": 80}, {"name": "dns", "port": 53, "protocol": "UDP"}]}}),
            ),
            manifest(
                "odd",
                9,
                "networking.k8s.io/v1",
                "NetworkPolicy",
                "deny",
                json!({"spec": {"podSelector": {}, "policyTypes": ["Ingress", "Egress"],
                "egress": [{"ports": [{"port": 53}], "to": [{"namespaceSelector": {}}]}]}}),
            ),
            manifest(
                "odd",
                9,
                "v1",
                "LimitRange",
                "limits",
                json!({"spec": {"limits": [{"type": "Container", "default": {"memory": "1024Mi"}, "max": {"cpu": "2000m"}}]}}),
            ),
            manifest(
                "odd",
                9,
                "batch/v1",
                "CronJob",
                "night",
                json!({"spec": {"schedule": "0 3 * * *", "suspend": false, "jobTemplate": {"spec": {"template": {"spec": {
                "restartPolicy": "Never", "containers": [{"name": "n", "image": "n:1"}]}}}}}}),
            ),
            manifest(
                "odd",
                9,
                "rbac.authorization.k8s.io/v1",
                "Role",
                "r",
                json!({"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]}),
            ),
            manifest(
                "odd",
                9,
                "policy/v1",
                "PodDisruptionBudget",
                "web",
                json!({"spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}}),
            ),
            manifest(
                "odd",
                9,
                "autoscaling/v2",
                "HorizontalPodAutoscaler",
                "web",
                json!({"spec": {"maxReplicas": 3, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
                "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": {"type": "AverageValue", "averageValue": "1000m"}}}]}}),
            ),
            manifest(
                "odd",
                9,
                "networking.k8s.io/v1",
                "Ingress",
                "odd",
                json!({"spec": {"ingressClassName": "x", "rules": [{"host": "a.example", "http": {"paths": [
                {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}}]}}]}}),
            ),
        ]
    };
    for order in [["A", "B"], ["B", "A"]] {
        world.change(&mut odd, |rendered| drop(rendered.parts.insert(Part::Workloads, all(order))));
        // No controller runs, so the Deployment never becomes ready. This reason also means that the Deployment does not differ from its
        // rendering.
        world.until_reason(&odd, "Deployment/web: has not been processed by its controller yet").await?;
        let before = world.requests();
        world.kube.forget_comparisons();
        let seen = world.kube.observe(&odd)?;
        assert!(matches!(&seen.parts[&Part::Workloads], PartSeen::Waits(_)), "{order:?}: {:?}", seen.parts);
        assert_eq!(world.requests(), before);
    }
    assert_eq!(world.kube.observe(&odd)?.namespace, NamespaceSeen::Ours(odd.intent.epoch));
    Ok(())
}

#[tokio::test]
async fn a_tenant_stops_in_the_order_of_its_class() -> Result<()> {
    let world = World::start(Options { scheduler: true, ..Options::default() }).await?;
    let nodes = SimulatedNodes::start(world.plane()).await?;
    nodes.add_nodes("node", 1, &NodeShape::of(8, 32)).await?;
    let mut ordered = tenant(10, "ordered", Role::Run);
    world.change(&mut ordered, |rendered| {
        let mut db = deployment("ordered", 10);
        db.id.name = "db".to_owned();
        db.body["metadata"]["name"] = json!("db");
        // Without `replicas` a Deployment has one pod.
        db.body["spec"].as_object_mut().expect("a Deployment has a spec").remove("replicas");
        // The Job starts no pod yet. Otherwise it might complete before the Deployments are ready.
        let mut job = job("ordered", 10, "migrate");
        job.body["spec"]["parallelism"] = json!(0);
        rendered.parts.insert(Part::Workloads, vec![deployment("ordered", 10), db, job]);
        rendered.stop_steps = vec![StopStep::Scale("Deployment/web".to_owned()), StopStep::Scale("Deployment/db".to_owned())];
        rendered.ready_conditions = vec![ReadyCondition { object: "Job/migrate".to_owned(), condition: "Complete".to_owned() }];
    });
    world.until_reason(&ordered, "Job/migrate is not Complete yet").await?;
    world.change(&mut ordered, |rendered| rendered.parts.entry(Part::Workloads).or_default()[2].body["spec"]["parallelism"] = json!(1));
    world.until_condition(&ordered, &Condition::Running).await?;
    ordered.intent.role = Role::Stopped;
    let deployments: Api<Deployment> = Api::namespaced(world.client(), "ordered");
    let pods: Api<k8s_openapi::api::core::v1::Pod> = Api::namespaced(world.client(), "ordered");
    world
        .step_until("the database is stopped", &ordered, || async {
            let stopped = deployments.get("db").await?.spec.context("a Deployment has no spec")?.replicas == Some(0);
            let web = pods.list(&ListParams::default().labels("app=web")).await?.items;
            let web = web.iter().filter(|pod| pod.metadata.name.as_deref().unwrap_or_default().starts_with("web")).count();
            ensure!(!stopped || web == 0, "the database is stopped while {web} pods that use it exist");
            Ok(stopped)
        })
        .await?;
    world.until_condition(&ordered, &Condition::Stopped).await?;
    ordered.intent.role = Role::Run;
    world.until_condition(&ordered, &Condition::Running).await?;
    let replicas = |deployment: Deployment| deployment.spec.and_then(|spec| spec.replicas);
    assert_eq!((replicas(deployments.get("web").await?), replicas(deployments.get("db").await?)), (Some(2), Some(1)));
    Ok(())
}

#[tokio::test]
async fn a_new_kind_is_watched_and_a_missing_permission_is_reported() -> Result<()> {
    let world = World::start(Options::default()).await?;
    let group = |name: &str| json!({"apiGroups": [name], "resources": ["*"], "verbs": ["*"]});
    let groups = ["", "apps", "batch", "autoscaling", "networking.k8s.io", "policy", "storage.k8s.io"].map(group);
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "usual"}, "rules": groups});
    let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "usual"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "usual"},
        "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "usual"}]});
    world.create("rbac.authorization.k8s.io", "v1", "ClusterRole", &role).await?;
    world.create("rbac.authorization.k8s.io", "v1", "ClusterRoleBinding", &binding).await?;
    let usual = world.another_agent_with(&AgentOptions { user: Some("usual".to_owned()), ..AgentOptions::default() }).await?;
    let plain = |id, namespace| {
        let mut job = tenant(id, namespace, Role::Run);
        world.change(&mut job, |rendered| drop(rendered.parts.remove(&Part::Workloads)));
        job
    };
    let mut other = plain(40, "plain");
    roadstead_tests::process::until("the agent has its permissions", || async { usual.kube.observe(&other).map(drop).map_err(Into::into) })
        .await?;
    usual.until_condition(&other, &Condition::Running).await?;

    // A new class uses a kind that did not exist when the agent started.
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "gadgets.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Gadget", "plural": "gadgets"},
            "versions": [{"name": "v1", "served": true, "storage": true,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}});
    world.create("apiextensions.k8s.io", "v1", "CustomResourceDefinition", &definition).await?;
    let mut job = plain(41, "gadgets");
    world.change(&mut job, |rendered| {
        let gadget = manifest("gadgets", 41, "example.com/v1", "Gadget", "g", json!({"spec": {"size": 1}}));
        rendered.parts.insert(Part::Workloads, vec![gadget]);
    });
    usual.until_reason(&job, "Gadget objects: the agent lacks the permission; run `roadstead join` again with all classes").await?;
    usual.until_reason(&job, "cannot list resource \"gadgets\" in API group \"example.com\"").await?;
    // Other tenants are not affected.
    other.intent.role = Role::Stopped;
    usual.until_condition(&other, &Condition::Stopped).await?;
    other.intent.role = Role::Absent;
    usual.until_condition(&other, &Condition::Absent).await?;

    // With the permission, the agent continues without a restart and watches the new kind.
    let rules: Vec<_> = groups.iter().cloned().chain([group("example.com")]).collect();
    let roles: Api<k8s_openapi::api::rbac::v1::ClusterRole> = Api::all(world.client());
    roles.patch("usual", &PatchParams::default(), &Patch::Merge(json!({"rules": rules}))).await?;
    usual.until_condition(&job, &Condition::Running).await?;
    let (resource, _) = kube::discovery::pinned_kind(&world.client(), &GroupVersionKind::gvk("example.com", "v1", "Gadget")).await?;
    let gadgets: Api<DynamicObject> = Api::namespaced_with(world.client(), "gadgets", &resource);
    gadgets.delete("g", &DeleteParams::default()).await?;
    usual.step_until("the Gadget is created again", &job, || async { Ok(gadgets.get_opt("g").await?.is_some()) }).await?;
    // No class uses the kind any more. A new agent still finds the kind in the tenant's record, and deletes the object.
    world.change(&mut job, |rendered| drop(rendered.parts.remove(&Part::Workloads)));
    let restarted = world.another_agent().await?;
    restarted.step_until("the Gadget is deleted", &job, || async { Ok(gadgets.get_opt("g").await?.is_none()) }).await?;
    Ok(())
}

#[tokio::test]
async fn with_drift_report_manual_edits_are_reported_and_not_repaired() -> Result<()> {
    let world = World::start(Options::default()).await?;
    let mut job = tenant(60, "reported", Role::Run);
    world.change(&mut job, |rendered| {
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads").retain(|manifest| manifest.id.kind != "Deployment");
    });
    // The first agent repairs differences, and creates the tenant. The second agent only reports differences, and finds none.
    world.until_condition(&job, &Condition::Running).await?;
    let reporting = world.another_agent_with(&AgentOptions { drift: Drift::Report, ..AgentOptions::default() }).await?;
    reporting.until_condition(&job, &Condition::Running).await?;
    let (requests, writes) = (reporting.requests(), reporting.writes());
    reporting.kube.forget_comparisons();
    reporting.until_condition(&job, &Condition::Running).await?;
    assert_eq!(reporting.requests(), requests, "a request was sent although nothing has changed");

    let by_hand = PatchParams { field_manager: Some("kubectl-edit".to_owned()), ..PatchParams::default() };
    let left = |what: &str| format!("changed by hand, and not repaired (--on-drift report): {what}");
    let client = world.client();
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), "reported");
    let quotas: Api<k8s_openapi::api::core::v1::ResourceQuota> = Api::namespaced(client.clone(), "reported");
    let services: Api<k8s_openapi::api::core::v1::Service> = Api::namespaced(client.clone(), "reported");
    let routes: Api<k8s_openapi::api::networking::v1::Ingress> = Api::namespaced(client.clone(), "reported");
    routes.delete("web", &DeleteParams::default()).await?;
    reporting.until_reason(&job, &left("Ingress/web does not exist")).await?;
    services.delete("web", &DeleteParams::default()).await?;
    reporting.until_reason(&job, &left("Service/web does not exist")).await?;
    maps.patch("settings", &by_hand, &Patch::Merge(json!({"data": {"requests": "9"}}))).await?;
    reporting.until_reason(&job, &left("ConfigMap/settings: data")).await?;
    quotas.patch("bounds", &by_hand, &Patch::Merge(json!({"spec": {"hard": {"pods": "99"}}}))).await?;
    reporting.until_reason(&job, &left("ResourceQuota/bounds: spec.hard.pods")).await?;
    // A new agent also reports the manual edits.
    let restarted = world.another_agent_with(&AgentOptions { drift: Drift::Report, ..AgentOptions::default() }).await?;
    restarted.until_reason(&job, &left("ResourceQuota/bounds: spec.hard.pods")).await?;
    assert_eq!((reporting.writes(), restarted.writes()), (writes, 0));
    assert!(services.get_opt("web").await?.is_none() && routes.get_opt("web").await?.is_none());
    assert_eq!(maps.get("settings").await?.data.unwrap_or_default()["requests"], "9");

    // The first agent repairs the manual edits. A stop and a start are not reported as manual edits.
    world.until_condition(&job, &Condition::Running).await?;
    assert_eq!(maps.get("settings").await?.data.unwrap_or_default()["requests"], "1000m");
    reporting.until_condition(&job, &Condition::Running).await?;
    job.intent.role = Role::Stopped;
    reporting.until_condition(&job, &Condition::Stopped).await?;
    job.intent.role = Role::Run;
    reporting.until_condition(&job, &Condition::Running).await?;
    // An agent that only reports still applies a new version of the class, which also repairs manual edits.
    services.delete("web", &DeleteParams::default()).await?;
    reporting.until_reason(&job, &left("Service/web does not exist")).await?;
    maps.patch("settings", &by_hand, &Patch::Merge(json!({"data": {"requests": "7"}}))).await?;
    world.change(&mut job, |rendered| {
        rendered.parts.get_mut(&Part::Workloads).expect("there are workloads")[0].body["data"]["requests"] = json!("2");
    });
    reporting.until_condition(&job, &Condition::Running).await?;
    services.get("web").await?;
    Ok(())
}

#[tokio::test]
async fn a_diff_shows_changes_as_the_api_server_would_make_them_and_writes_nothing() -> Result<()> {
    let world = World::start(Options { scheduler: true, ..Options::default() }).await?;
    let nodes = SimulatedNodes::start(world.plane()).await?;
    nodes.add_nodes("node", 1, &NodeShape::of(8, 32)).await?;
    let namespace = "acme";
    let mut job = tenant(1, namespace, Role::Run);
    let changes = |diffs: &[ObjectDiff]| diffs.iter().map(|diff| (diff.object.clone(), diff.change())).collect::<Vec<_>>();
    let first = world.kube.diff(&job).await?;
    assert!(!first.is_empty() && first.iter().all(|diff| diff.change() == Change::Created && diff.before.is_empty()), "{first:?}");
    let namespaces: Api<Namespace> = Api::all(world.client());
    assert!(namespaces.get_opt(namespace).await?.is_none(), "the diff has created the namespace");

    world.until_condition(&job, &Condition::Running).await?;
    let in_step = world.kube.diff(&job).await?;
    assert!(in_step.is_empty(), "{in_step:?}");

    let secrets: Api<Secret> = Api::namespaced(world.client(), namespace);
    let data: Vec<String> = secrets
        .list(&ListParams::default())
        .await?
        .items
        .into_iter()
        .flat_map(|secret| secret.data.unwrap_or_default())
        .filter_map(|(_, value)| String::from_utf8(value.0).ok())
        .collect();
    assert!(!data.is_empty());
    let deployments: Api<Deployment> = Api::namespaced(world.client(), namespace);
    let before = deployments.get("web").await?;
    world.change(&mut job, |rendered| {
        let workloads = rendered.parts.get_mut(&Part::Workloads).expect("there are workloads");
        workloads.retain(|manifest| manifest.id.name != "settings");
        let web = workloads.iter_mut().find(|manifest| manifest.id.to_string() == "Deployment/web").expect("the Deployment is rendered");
        web.body["spec"]["template"]["spec"]["containers"][0]["image"] = json!("web:other");
    });
    let diffs = world.kube.diff(&job).await?;
    assert_eq!(
        changes(&diffs),
        [("Deployment/web".to_owned(), Change::Changed), ("ConfigMap/settings".to_owned(), Change::Deleted)],
        "{diffs:?}"
    );
    assert!(diffs[0].after.contains("web:other") && !diffs[0].before.contains("web:other"), "{diffs:?}");
    assert!(diffs[0].after.contains("terminationGracePeriodSeconds"), "defaults of the API server are missing: {diffs:?}");
    assert!(diffs[0].after.lines().count() < 200 && !diffs[0].after.contains("managedFields"));
    let shown = format!("{diffs:?}{first:?}");
    assert!(data.iter().all(|value| !shown.contains(value.as_str())), "a diff shows the data of a Secret");
    let after = deployments.get("web").await?;
    assert_eq!(after.metadata.resource_version, before.metadata.resource_version, "the diff has written the Deployment");

    // A refusal contains the API server's message.
    world.change(&mut job, |rendered| {
        let workloads = rendered.parts.get_mut(&Part::Workloads).expect("there are workloads");
        let web = workloads.iter_mut().find(|manifest| manifest.id.to_string() == "Deployment/web").expect("the Deployment is rendered");
        web.body["spec"]["selector"]["matchLabels"]["app"] = json!("another");
    });
    let diffs = world.kube.diff(&job).await?;
    let web = diffs.iter().find(|diff| diff.object == "Deployment/web").context("the diff does not contain the Deployment")?;
    assert_eq!(web.change(), Change::Refused);
    assert!(web.note.contains("selector"), "{web:?}");
    Ok(())
}
