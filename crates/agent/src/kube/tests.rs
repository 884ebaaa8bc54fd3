//! Tests the store and comparisons with objects in the form in which watches report them.

#![allow(clippy::unwrap_used)] // a test that cannot continue should panic

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use kube::api::DynamicObject;
use roadstead_class::{
    Class, EPOCH_LABEL, Manifest, ObjectId, Rendered, SecretPlan, SecretSource, Site, TENANT_LABEL, TrafficEntry, render,
};
use roadstead_core::model::intent::{CopyIntent, TenantIntent};
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::{ClassVersion, Millis, Requests, Role};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use super::feed::cluster_objects::keep_if_vanished;
use super::object::managed_fields::MANAGER;
use super::object::pods::SlimPod;
use super::observe::differences::has_secret;
use super::observe::stop_blockers::{StopBlocker, foreign_work, is_vanished_recorded, stop_blocker, vanished};
use super::observe::unread;
use super::record::{Record, VanishedPod, core_object};
use super::store::{
    Attachment, ClusterState, Confirmed, KindId, Lookup, NAMESPACE, NO_NAMESPACE_VALID, NamespaceState, RESULT_VALID, Served, Store,
};
use super::*;

/// The name of the namespace.
const NAME: &str = "acme";
const SECRET: KindId = 1;
const CLAIM: KindId = 2;
const DEPLOYMENT: KindId = 3;

/// An empty store with some kinds.
fn store() -> Store {
    let store = Store::new("templates");
    for (api_version, kind) in [("v1", "Namespace"), ("v1", "Secret"), ("v1", "PersistentVolumeClaim"), ("apps/v1", "Deployment")] {
        let kind = store.add(Kind { api_version: api_version.to_owned(), kind: kind.to_owned() }).unwrap();
        store.set_served(kind, Served::Listed);
    }
    store
}

fn put(store: &Store, kind: KindId, object: Value) {
    let object: DynamicObject = serde_json::from_value(object).unwrap();
    store.put(kind, object, false);
}

fn pod(owner: &str, node: &str, deleting: bool) -> SlimPod {
    let uid = format!("uid-of-a-pod-of-{owner}").into();
    SlimPod { uid, ended: false, succeeded: false, deleting, node: Some(node.into()), owner: owner.into(), ..SlimPod::default() }
}

#[test]
fn a_write_is_in_the_store_after_its_answer_even_while_its_watch_event_is_parsed() {
    let (store, both) = (store(), std::sync::Barrier::new(2));
    for version in 1..200 {
        let object = json!({"metadata": {"name": "web", "namespace": NAME, "resourceVersion": version.to_string()}, "spec": vec![0; 1000]});
        let put = |is_answer| {
            let object = serde_json::from_value(object.clone()).unwrap();
            both.wait();
            store.put(DEPLOYMENT, object, is_answer);
            assert_eq!(store.read().namespaces[NAME].objects[&DEPLOYMENT]["web"].version, version);
        };
        std::thread::scope(|scope| [false, true].map(|is_answer| drop(scope.spawn(move || put(is_answer)))));
    }
}

#[test]
fn a_secret_that_is_being_deleted_must_be_created_again() {
    let store = store();
    let metadata = json!({"name": "db", "namespace": NAME, "labels": {TENANT_LABEL: "0000000000000001"}});
    let body = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "Opaque"});
    let source = SecretSource::Generate { keys: BTreeMap::from([("password".to_owned(), 8)]) };
    let plan = SecretPlan {
        manifest: Manifest { id: core_object("Secret", "db"), body: body.clone() },
        source,
        texts: BTreeMap::new(),
        restart_on_change: false,
    };
    let fields = json!({"f:data": {"f:password": {}}, "f:type": {}, "f:metadata": {"f:labels": {format!("f:{TENANT_LABEL}"): {}}}});
    let managed = json!([{"manager": MANAGER, "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": fields}]);
    let mut live = body;
    live["data"] = json!({"password": "c2VjcmV0"});
    live["metadata"]["managedFields"] = managed;
    live["metadata"]["resourceVersion"] = json!("7");
    put(&store, SECRET, live.clone());
    assert!(has_secret(&store.read(), NAME, &plan));
    live["metadata"]["resourceVersion"] = json!("8");
    live["metadata"]["deletionTimestamp"] = json!("2026-03-01T12:00:00Z");
    put(&store, SECRET, live);
    assert!(!has_secret(&store.read(), NAME, &plan));
}

#[tokio::test(start_paused = true)]
async fn the_absence_of_a_namespace_is_known_until_something_appears_under_its_name() {
    let store = store();
    let lookup = |kind: &'static str, namespace: &str, name: &str| {
        let (namespace, name) = (namespace.to_owned(), name.to_owned());
        Lookup { tenant: TenantId(1), namespace, kind, name }
    };
    let (namespace, secret) = (lookup("Namespace", "", NAME), lookup("Secret", NAME, "db"));
    let find_nothing = || {
        store.looked_up(&namespace, NAMESPACE, None);
        store.looked_up(&secret, SECRET, None);
    };
    let confirm = |lookup: &Lookup, valid| store.read().lookups.confirm(lookup, None, valid);
    let confirmed = || (confirm(&namespace, NO_NAMESPACE_VALID), confirm(&secret, RESULT_VALID));
    find_nothing();
    assert_eq!(confirmed(), (Confirmed::AsSeen, Confirmed::AsSeen));
    // The agent observes all tenants every 30 seconds. This must not cause a request for each tenant without a namespace.
    tokio::time::advance(Duration::from_secs(120)).await;
    assert_eq!(confirmed(), (Confirmed::AsSeen, Confirmed::NotYet));
    assert_eq!(confirm(&namespace, RESULT_VALID), Confirmed::NotYet, "a recent answer is needed to report the tenant as gone");
    store.change_namespace("other", |ns| drop(ns.pods.insert("web-0".into(), pod("", "node", false))));
    assert_eq!(confirmed().0, Confirmed::AsSeen);
    store.change_namespace(NAME, |ns| drop(ns.pods.insert("web-0".into(), pod("", "node", false))));
    assert_eq!(confirmed().0, Confirmed::NotYet);
    find_nothing();
    store.forget_namespace(NAME);
    assert_eq!(confirmed().0, Confirmed::NotYet, "the agent is creating the namespace");
    find_nothing();
    put(&store, NAMESPACE, json!({"metadata": {"name": NAME, "resourceVersion": "7"}}));
    assert_eq!(confirmed().0, Confirmed::NotYet);
    find_nothing();
    tokio::time::advance(Duration::from_secs(600)).await;
    assert_eq!(confirmed().0, Confirmed::NotYet);
}

/// Returns the message that explains why the tenant does not count as stopped.
fn blocker(store: &Store) -> Option<String> {
    let cluster = store.read();
    stop_blocker(&cluster, &cluster.namespaces[NAME]).map(|blocker| blocker.to_string())
}

#[test]
fn reasons_that_need_an_operator_come_first() {
    let store = store();
    let metadata = |name: &str| json!({"name": name, "namespace": NAME, "generation": 1, "resourceVersion": "7"});
    let zero = json!({"replicas": 0, "template": {}});
    put(&store, DEPLOYMENT, json!({"metadata": metadata("web"), "spec": zero, "status": {"observedGeneration": 1}}));
    put(&store, CLAIM, json!({"metadata": metadata("data"), "spec": {"volumeName": "v"}}));
    assert_eq!(blocker(&store), None);
    store.change_shared(|cluster| {
        drop(cluster.attachments.insert("attached".to_owned(), Attachment { volume: "v".to_owned(), node: "n".to_owned() }))
    });
    assert_eq!(blocker(&store).unwrap(), "volume data is still attached to a node (VolumeAttachment/attached)");
    let mut runs = metadata("web");
    runs["resourceVersion"] = json!("8");
    put(&store, DEPLOYMENT, json!({"metadata": runs, "spec": {"replicas": 1, "template": {}}, "status": {"observedGeneration": 1}}));
    assert_eq!(blocker(&store).unwrap(), "Deployment/web may still start pods");
    let add = |name: &str, pod: SlimPod| store.change_namespace(NAME, |ns| drop(ns.pods.insert(name.into(), pod)));
    add("a", pod("Deployment/web", "node", true));
    assert_eq!(blocker(&store).unwrap(), "pod a is ending");
    add("b", pod("Deployment/web", "node", false));
    assert_eq!(blocker(&store).unwrap(), "pod b of Deployment/web has not ended");
    add("c", pod("Deployment/unknown", "node", false));
    assert_eq!(blocker(&store).unwrap(), "pod c of Deployment/unknown has not ended");
    store.change_namespace(NAME, |ns| drop(ns.pods.remove("c")));
    add("d", pod("", "node", false));
    assert_eq!(blocker(&store).unwrap(), "pod d still runs, and no controller will end it; delete it");
}

#[test]
fn only_pods_of_workloads_that_were_created_by_hand_are_foreign() {
    let is_foreign = |owner: &str, more: (&str, &str)| {
        let object = |(version, kind), name| json!({"part": "workloads", "apiVersion": version, "kind": kind, "name": name});
        let objects = [object(("apps/v1", "Deployment"), "web"), object(("batch/v1", "CronJob"), "night"), object(more, "db")];
        let store = store();
        store.change_namespace(NAME, |ns| {
            ns.record = Some(serde_json::from_value(json!({"objects": objects})).unwrap());
            ns.pods.insert("a".into(), pod(owner, "node", false));
        });
        let cluster = store.read();
        foreign_work(&cluster, &cluster.namespaces[NAME]).is_some()
    };
    let (built_in, custom) = (("apps/v1", "StatefulSet"), ("db.example/v1", "Database"));
    for owner in ["Deployment/web", "Job/night-29971714", "Challenge/solver"] {
        assert!(!is_foreign(owner, built_in), "{owner}");
    }
    for owner in ["", "Deployment/debug", "Job/night-manual"] {
        assert!(is_foreign(owner, built_in), "{owner}");
    }
    assert!(!is_foreign("StatefulSet/db-main", custom), "an operator may have created it");
}

#[test]
fn a_job_that_was_created_by_hand_is_foreign_between_its_pods_too() {
    let foreign = |name: &str, status: Value| {
        let store = store();
        let jobs = store.add(Kind { api_version: "batch/v1".to_owned(), kind: "Job".to_owned() }).unwrap();
        put(&store, jobs, json!({"metadata": {"name": name, "namespace": NAME, "resourceVersion": "1"}, "spec": {}, "status": status}));
        let objects = json!([{"part": "workloads", "apiVersion": "batch/v1", "kind": "CronJob", "name": "night"}]);
        store.change_namespace(NAME, |ns| ns.record = Some(serde_json::from_value(json!({"objects": objects})).unwrap()));
        let cluster = store.read();
        foreign_work(&cluster, &cluster.namespaces[NAME]).map(|found| found.to_string())
    };
    assert!(foreign("manual", json!({"failed": 3})).unwrap().starts_with("Job/manual may still start pods"));
    assert_eq!(foreign("manual", json!({"conditions": [{"type": "Failed", "status": "True"}]})), None);
    assert_eq!(foreign("night-29971714", json!({"failed": 3})), None);
}

#[test]
fn a_version_is_tried_only_if_a_workload_that_it_has_changed_has_pods() {
    // The version came in minute 5. Each workload is a name, its replicas, and the minute of its last change.
    let is_untried = |workloads: [(&str, u32, u32); 2]| {
        let store = store();
        let metadata = |name: &str, minute: u32| {
            let managed = json!([{"manager": MANAGER, "operation": "Apply", "time": format!("2026-03-01T12:0{minute}:00Z")}]);
            json!({"name": name, "namespace": NAME, "resourceVersion": "1", "managedFields": managed})
        };
        put(&store, NAMESPACE, json!({"metadata": metadata(NAME, 5)}));
        let manifests = workloads.map(|(name, replicas, minute)| {
            put(&store, DEPLOYMENT, json!({"metadata": metadata(name, minute), "spec": {"replicas": replicas}}));
            Manifest {
                id: ObjectId { api_version: "apps/v1".to_owned(), kind: "Deployment".to_owned(), name: name.to_owned() },
                body: json!({}),
            }
        });
        let (cluster, rendered) = (store.read(), Rendered { parts: [(Part::Workloads, manifests.into())].into(), ..Rendered::default() });
        observe::proof::is_scaled_to_zero(&cluster, &cluster.namespaces[NAME], &rendered)
    };
    assert!(is_untried([("db", 1, 0), ("web", 0, 5)]) && is_untried([("db", 0, 0), ("web", 0, 0)]));
    assert!(!is_untried([("db", 1, 5), ("web", 0, 5)]) && !is_untried([("db", 1, 0), ("web", 0, 0)]));
}

#[test]
fn suspended_jobs_and_idle_readers_prove_no_version() {
    // Each object is a kind, its spec, and the minute of its last change. The version came in minute 5.
    let judge = |objects: &[(&str, Value, u32)]| {
        let store = store();
        let metadata = |name: &str, minute: u32| {
            let managed = json!([{"manager": MANAGER, "operation": "Apply", "time": format!("2026-03-01T12:0{minute}:00Z")}]);
            json!({"name": name, "namespace": NAME, "resourceVersion": "1", "managedFields": managed})
        };
        put(&store, NAMESPACE, json!({"metadata": metadata(NAME, 5)}));
        let manifests = objects.iter().enumerate().map(|(number, (kind, spec, minute))| {
            let (name, api_version) = (
                format!("o{number}"),
                if kind.ends_with("Job") {
                    "batch/v1"
                } else if *kind == "ConfigMap" {
                    "v1"
                } else {
                    "apps/v1"
                },
            );
            let id = ObjectId { api_version: api_version.to_owned(), kind: (*kind).to_owned(), name: name.clone() };
            let watched = store.add(Kind { api_version: id.api_version.clone(), kind: id.kind.clone() }).unwrap_or(DEPLOYMENT);
            put(&store, watched, json!({"metadata": metadata(&name, *minute), "spec": spec}));
            Manifest { id, body: json!({"spec": spec}) }
        });
        let parts = [(Part::Workloads, manifests.collect())].into();
        let ceded = vec![roadstead_class::CededField { object: "Job/o1".to_owned(), path: ["spec", "suspend"].map(str::to_owned).into() }];
        let (cluster, rendered) = (store.read(), Rendered { parts, ceded, ..Rendered::default() });
        let ns = &cluster.namespaces[NAME];
        observe::proof::is_scaled_to_zero(&cluster, ns, &rendered)
            || observe::proof::has_open_job(&cluster, ns, &rendered, &stopped_tenant())
    };
    let (web, suspended) = (("Deployment", json!({"replicas": 1}), 0), json!({"suspend": true}));
    for kind in ["Job", "CronJob"] {
        assert_eq!([0, 5].map(|minute| judge(&[web.clone(), (kind, suspended.clone(), minute)])), [false, true], "{kind}");
    }
    let reader = |replicas: u32| json!({"replicas": replicas, "template": {"spec": {"containers": [{"envFrom": [{"configMapRef": {"name": "o1"}}]}]}}});
    let with_reader = |replicas| judge(&[web.clone(), ("ConfigMap", json!({}), 5), ("Deployment", reader(replicas), 0)]);
    assert_eq!([0, 1].map(with_reader), [true, false]);
}

/// A tenant whose role is `Stopped`.
pub(super) fn stopped_tenant() -> TenantIntent {
    let intent = roadstead_api::v1::TenantIntent {
        uid: "0000000000000001".to_owned(),
        epoch: Some(roadstead_api::v1::Revision { incarnation: 0, index: 3 }),
        role: roadstead_api::v1::tenant_intent::Role::Stopped.into(),
        name: "acme".to_owned(),
        owner: "acme-gmbh".to_owned(),
        class: "shop".to_owned(),
        version: "1".to_owned(),
        ..Default::default()
    };
    roadstead_wire::intent::intent(&intent).unwrap()
}

/// The part of a source's intent that describes its migration.
pub(super) fn leaving(stage: Stage) -> CopyIntent {
    CopyIntent {
        migration: Revision::default(),
        side: Side::Source,
        stage,
        peer: None,
        peer_address: String::new(),
        max_rate: None,
        leave: Vec::new(),
        forward_to: (Stage::Quiesce..=Stage::Soak).contains(&stage).then(Vec::new),
        quiet_time: None,
        is_purged: false,
        reattach: None,
    }
}

#[test]
fn a_tenant_counts_as_stopped_only_after_the_api_server_has_confirmed_that_it_has_no_pods() {
    let (store, desired) = (store(), DesiredTenant { intent: stopped_tenant(), rendered: Err("the class is unknown".to_owned()) });
    let labels = json!({TENANT_LABEL: "0000000000000001", EPOCH_LABEL: "0.3"});
    put(&store, NAMESPACE, json!({"metadata": {"name": NAME, "uid": "u", "resourceVersion": "5", "labels": labels}}));
    let deployment = |version: &str, replicas: u32| {
        let metadata = json!({"name": "web", "namespace": NAME, "generation": 1, "resourceVersion": version});
        json!({"metadata": metadata, "spec": {"replicas": replicas, "template": {}}, "status": {"observedGeneration": 1}})
    };
    put(&store, DEPLOYMENT, deployment("6", 0));
    let is_stopped = || observe::compare(&store.read(), &desired, NAME, Drift::Repair).map(|seen| seen.stopped);
    let lookup = Lookup::pods(TenantId(1), NAME);
    assert_eq!(is_stopped(), Err(vec![lookup.clone()]));
    let before = store.changes(NAME);
    put(&store, DEPLOYMENT, deployment("6", 0));
    put(&store, CLAIM, json!({"metadata": {"name": "data", "namespace": NAME, "resourceVersion": "6"}}));
    store.has_no_pods(&lookup, before);
    assert_eq!(is_stopped(), Err(vec![lookup.clone()]), "the answer may be older than the last change");
    store.has_no_pods(&lookup, store.changes(NAME));
    assert_eq!(is_stopped(), Ok(true));
    // The workload was scaled up and down again, so it may have pods that the watch has not shown.
    put(&store, DEPLOYMENT, deployment("7", 1));
    assert_eq!(is_stopped(), Ok(false));
    put(&store, DEPLOYMENT, deployment("8", 0));
    assert_eq!(is_stopped(), Err(vec![lookup.clone()]));
    store.has_no_pods(&lookup, store.changes(NAME));
    // The namespace was deleted, and another namespace has the same name.
    put(&store, NAMESPACE, json!({"metadata": {"name": NAME, "uid": "v", "resourceVersion": "9", "labels": labels}}));
    assert_eq!(is_stopped(), Err(vec![lookup]));
}

#[test]
fn a_late_deletion_never_removes_the_next_object_of_the_same_name() {
    let store = store();
    let object = |version: &str| json!({"metadata": {"name": "web", "namespace": NAME, "uid": "u", "resourceVersion": version}});
    let namespace = |version: &str| json!({"metadata": {"name": NAME, "uid": "u", "resourceVersion": version}});
    let exist = || {
        let cluster = store.read();
        let ns = cluster.namespaces.get(NAME);
        (ns.is_some_and(|ns| ns.object.is_some()), ns.is_some_and(|ns| ns.objects[&DEPLOYMENT].contains_key("web")))
    };
    put(&store, NAMESPACE, namespace("9"));
    put(&store, DEPLOYMENT, object("9"));
    store.remove(DEPLOYMENT, Some(NAME), "web", 8);
    store.remove(NAMESPACE, None, NAME, 8);
    assert_eq!(exist(), (true, true));
    store.remove(DEPLOYMENT, Some(NAME), "web", 10);
    store.remove(NAMESPACE, None, NAME, 10);
    assert_eq!(exist(), (false, false));
}

#[test]
fn a_deleted_pod_has_vanished_unless_its_node_is_ready_or_has_reported_its_success() {
    let nodes = HashMap::from([("node".to_owned(), false), ("other".to_owned(), true)]);
    let count = |pod: SlimPod| {
        let mut ns = NamespaceState::default();
        keep_if_vanished(&nodes, &mut ns, "job-0", pod);
        ns.vanished.len()
    };
    assert_eq!(count(pod("Job/job", "node", false)), 1);
    // Other components besides the node can report that a pod has failed, so the containers of a failed pod may still run.
    assert_eq!(count(SlimPod { ended: true, ..pod("Job/job", "node", false) }), 1);
    assert_eq!(count(SlimPod { ended: true, succeeded: true, ..pod("Job/job", "node", false) }), 0);
    assert_eq!(count(pod("Job/job", "other", false)), 0);
}

#[test]
fn a_pod_on_a_cordoned_node_holds_a_stop_back_if_it_has_volumes_or_no_other_node() {
    let is_held = |claims: &[&str], cordoned: &[&str]| {
        let (mut cluster, mut ns) = (ClusterState::default(), NamespaceState::default());
        cluster.nodes.extend(["node", "other"].map(|node| (node.to_owned(), true)));
        cluster.taints.extend(cordoned.iter().map(|node| ((*node).to_owned(), vec!["node.kubernetes.io/unschedulable".to_owned()])));
        let claims = claims.iter().map(|claim| Box::from(*claim)).collect();
        ns.pods.insert("db-0".into(), SlimPod { started: true, claims, ..pod("StatefulSet/db", "node", false) });
        super::observe::stop_risks::on_cordoned_node(&cluster, &ns).is_some()
    };
    assert!(is_held(&["data"], &["node"]) && is_held(&[], &["node", "other"]));
    assert!(!is_held(&["data"], &["other"]) && !is_held(&[], &["node"]));
}

#[test]
fn a_taint_holds_a_stop_back_unless_the_pod_tolerates_it_or_the_node_is_ailing() {
    let is_held = |taint: &str, tolerated: &str| {
        let (mut cluster, mut ns) = (ClusterState::default(), NamespaceState::default());
        cluster.taints.insert("node".to_owned(), vec![taint.to_owned()]);
        ns.pods
            .insert("db-0".into(), SlimPod { started: true, tolerated: [tolerated.into()].into(), ..pod("StatefulSet/db", "node", false) });
        super::observe::stop_risks::on_cordoned_node(&cluster, &ns).is_some()
    };
    assert!(is_held("repair", "gpu"));
    assert!(!is_held("repair", "repair") && !is_held("repair", "") && !is_held("node.kubernetes.io/disk-pressure", "gpu"));
}

#[test]
fn a_workload_that_is_not_ready_serves_while_one_of_its_pods_is() {
    let kind = Kind { api_version: "apps/v1".to_owned(), kind: "Deployment".to_owned() };
    let object = serde_json::from_value(json!({"metadata": {"name": "web"}, "spec": {"replicas": 2}})).unwrap();
    let live = super::object::LiveObject::of(&kind, object, &store().names);
    let id = roadstead_class::ObjectId { api_version: kind.api_version, kind: kind.kind, name: "web".to_owned() };
    let serves = |owner: &str, trouble: Option<&str>| {
        let mut ns = NamespaceState::default();
        ns.pods.insert("web-1".into(), SlimPod { started: true, trouble: trouble.map(Box::from), ..pod(owner, "node", false) });
        super::observe::old_pods::is_serving(&ns, &id, &live)
    };
    assert!(serves("Deployment/web", None));
    assert!(!serves("Deployment/web", Some("it is not ready")) && !serves("Deployment/other", None));
}

#[test]
fn a_finalizer_holds_a_stop_back_if_the_next_pod_needs_the_same_name() {
    let obstacle = |kind: &str| {
        let owners = json!([{"apiVersion": "apps/v1", "kind": kind, "name": "db", "uid": "u", "controller": true}]);
        let pod = json!({"metadata": {"ownerReferences": owners, "finalizers": ["example.com/hold"]}, "status": {"phase": "Running"}});
        let mut ns = NamespaceState::default();
        ns.pods.insert("db-0".into(), SlimPod::of(&serde_json::from_value(pod).unwrap()));
        super::observe::stop_risks::with_finalizer(&ns)
    };
    assert!(obstacle("StatefulSet").unwrap().starts_with("pod db-0 has the finalizer example.com/hold"));
    assert_eq!(obstacle("ReplicaSet"), None);
}

#[test]
fn a_vanished_pod_blocks_the_stop_until_its_node_is_back_or_deleted_and_the_record_is_updated() {
    let (mut cluster, mut ns) = (ClusterState::default(), NamespaceState::default());
    let pod = VanishedPod { pod: "db-0".to_owned(), node: "far".to_owned() };
    let record = |pods: &[&VanishedPod]| {
        let vanished = pods.iter().map(|pod| (format!("uid-of-{}", pod.pod), (*pod).clone())).collect();
        Some(Record { vanished, ..Record::default() })
    };
    cluster.nodes.insert("far".to_owned(), false);
    assert_eq!((stop_blocker(&cluster, &ns), is_vanished_recorded(&cluster, &ns)), (None, true));
    ns.vanished.insert("uid-of-db-0".to_owned(), pod.clone());
    assert_eq!((stop_blocker(&cluster, &ns), is_vanished_recorded(&cluster, &ns)), (Some(StopBlocker::Vanished(&pod)), false));
    ns.record = record(&[]);
    assert!(!is_vanished_recorded(&cluster, &ns));
    // A restarted agent knows only the vanished pods in the record.
    (ns.record, ns.vanished) = (record(&[&pod]), BTreeMap::new());
    assert_eq!((stop_blocker(&cluster, &ns), is_vanished_recorded(&cluster, &ns)), (Some(StopBlocker::Vanished(&pod)), true));
    let text = serde_json::to_string(&ns.record).unwrap();
    assert_eq!(serde_json::from_str::<Option<Record>>(&text).unwrap(), ns.record);

    // The node is ready again, or was deleted.
    for ready in [Some(true), None] {
        cluster.nodes.clear();
        cluster.nodes.extend(ready.map(|ready| ("far".to_owned(), ready)));
        assert_eq!((stop_blocker(&cluster, &ns), is_vanished_recorded(&cluster, &ns)), (Some(StopBlocker::RecordOutdated), false));
        assert!(vanished(&cluster, &ns).is_empty());
    }
    ns.record = record(&[]);
    assert_eq!((stop_blocker(&cluster, &ns), is_vanished_recorded(&cluster, &ns)), (None, true));
    assert!(!serde_json::to_string(&ns.record).unwrap().contains("vanished"));
}

#[test]
fn a_changed_config_map_is_unread_until_each_workload_starts_a_pod_or_the_change_is_undone() {
    let store = store();
    let maps = store.add(Kind { api_version: "v1".to_owned(), kind: "ConfigMap".to_owned() }).unwrap();
    let map =
        |mode: &str, page: &str| Manifest { id: core_object("ConfigMap", "settings"), body: json!({"data": {"MODE": mode, "page": page}}) };
    let variable = json!({"name": "MODE", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "MODE"}}});
    let reader = |name: &str| Manifest {
        id: ObjectId { api_version: "apps/v1".to_owned(), kind: "Deployment".to_owned(), name: name.to_owned() },
        body: json!({"spec": {"template": {"spec": {"containers": [{"env": [variable]}]}}}}),
    };
    let rendered = |map: &Manifest| Rendered {
        parts: [(Part::Workloads, vec![map.clone(), reader("web"), reader("worker")])].into(),
        ..Rendered::default()
    };
    let store_map = |version: &str, map: &Manifest, note: Option<String>| {
        let managed = json!([{"manager": MANAGER, "operation": "Apply", "fieldsV1": {"f:data": {"f:MODE": {}, "f:page": {}}}}]);
        let mut metadata = json!({"name": "settings", "namespace": NAME, "resourceVersion": version, "managedFields": managed});
        metadata["annotations"] = json!(note.map(|note| json!({object::READ_BY_ANNOTATION: note})));
        put(&store, maps, json!({"metadata": metadata, "data": map.body["data"]}));
    };
    let note = |map: &Manifest| {
        let cluster = store.read();
        let ns = &cluster.namespaces[NAME];
        unread::note_before_change(ns, &rendered(map), &map.id, cluster.object(ns, &map.id).unwrap())
    };
    let is_unread = |map: &Manifest| {
        let cluster = store.read();
        unread::warning(&cluster, &cluster.namespaces[NAME], &rendered(map)).is_some()
    };
    let start = |workload: &str, uid: &str| {
        let running = SlimPod { uid: uid.into(), started: true, ..pod(workload, "node", false) };
        store.change_namespace(NAME, |ns| drop(ns.pods.insert(uid.into(), running)));
    };

    let (good, bad) = (map("good", "1"), map("bad", "1"));
    store_map("1", &good, None);
    start("Deployment/web", "web-1");
    start("Deployment/worker", "worker-1");
    let first = note(&good);
    store_map("2", &map("good", "2"), first.clone());
    assert!(!is_unread(&good), "no pod reads this key at its start");
    store_map("3", &bad, first.clone());
    assert_eq!((is_unread(&bad), note(&bad)), (true, None));
    store_map("4", &good, first.clone());
    assert!(!is_unread(&good), "the pod has the data of the undo");
    store_map("5", &bad, first);
    start("Deployment/web", "web-2");
    assert!(is_unread(&bad), "one workload proves nothing about another");
    store_map("6", &bad, note(&bad));
    assert!(is_unread(&bad), "a further change keeps what the worker has read");
    start("Deployment/worker", "worker-2");
    assert!(!is_unread(&bad));

    let outdated = unread::outdated_pod(&store.read(), &store.read().namespaces[NAME], &rendered(&bad));
    assert!(outdated.is_some_and(|warning| warning.starts_with("pod worker-1 ")), "the first worker still runs with the old data");

    let absence = unread::note_of_absence(&store.read().namespaces[NAME], &rendered(&good), &good.id, &good.body);
    store_map("9", &good, absence);
    assert!(is_unread(&good), "the pods have started without the object");
}

#[test]
fn of_mounted_files_only_those_with_a_sub_path_or_of_an_init_container_are_read_at_the_start_alone() {
    let reads = |list: &str, mount: Value| {
        let pod = json!({list: [{"volumeMounts": [mount]}], "volumes": [{"name": "files", "secret": {"secretName": "db"}}]});
        let id = ObjectId { api_version: "apps/v1".to_owned(), kind: "StatefulSet".to_owned(), name: "db".to_owned() };
        roadstead_class::reads_at_start(
            &Manifest { id, body: json!({"spec": {"template": {"spec": pod}}}) },
            &core_object("Secret", "db"),
            "url",
        )
    };
    assert!(reads("containers", json!({"name": "files", "subPath": "url"})) && !reads("containers", json!({"name": "files"})));
    assert!(reads("initContainers", json!({"name": "files"})) && !reads("initContainers", json!({"name": "other"})));
}

#[test]
fn an_unfinished_job_of_a_dropped_version_is_deleted_before_the_new_pods_are_ready() {
    let store = store();
    let jobs = store.add(Kind { api_version: "batch/v1".to_owned(), kind: "Job".to_owned() }).unwrap();
    let managed = json!([{"manager": MANAGER, "operation": "Apply", "fieldsV1": {"f:spec": {"f:backoffLimit": {}}}}]);
    let objects = [("runs", "False"), ("done", "True")].map(|(name, is_complete)| {
        let metadata = json!({"name": name, "namespace": NAME, "resourceVersion": "1", "managedFields": managed});
        let status = json!({"conditions": [{"type": "Complete", "status": is_complete}]});
        put(&store, jobs, json!({"metadata": metadata, "spec": {"backoffLimit": 1}, "status": status}));
        json!({"part": "workloads", "apiVersion": "batch/v1", "kind": "Job", "name": name})
    });
    store.change_namespace(NAME, |ns| ns.record = Some(serde_json::from_value(json!({"objects": objects})).unwrap()));
    let cluster = store.read();
    let found = observe::old_pods::in_the_way(&cluster, &cluster.namespaces[NAME], &Rendered::default());
    assert_eq!(found.iter().map(|(id, _)| id.to_string()).collect::<Vec<_>>(), ["Job/runs"]);
}

/// A tenant with two web pods that may sleep. It leaves the cluster if it has a stage.
pub(super) fn web_tenant(ingress_class: &str, role: Role, stage: Option<Stage>) -> DesiredTenant {
    let (copy, hostnames) = (stage.map(leaving), vec!["acme.example".to_owned()]);
    let intent = TenantIntent { role, copy, values: "{}".to_owned(), hostnames, ..stopped_tenant() };
    let manifests = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 2, selector: {matchLabels: {app: web}}, template: {
  metadata: {labels: {app: web}},
  spec: {nodeSelector: {pool: tenants}, containers: [{name: web, image: 'web:1', resources: {requests: {cpu: 110m, memory: 100Mi}}}]}}}}";
    let template = json!({
        "manifests": [{"file": "web.yaml", "content": manifests}],
        "network": {"expose": {"service": "web", "port": 80}},
        "sleep": {"after": "1h"},
    });
    let version = ClassVersion {
        name: intent.class.clone(),
        version: intent.version.clone(),
        requests: Requests::default(),
        volumes: Vec::new(),
        retain: Millis(0),
        values_schema: String::new(),
        backup: None,
        spares: None,
        template: template.to_string(),
        created: Revision::default(),
    };
    let entry = TrafficEntry::Ingress { class: ingress_class.to_owned(), from_namespace: "edge".to_owned() };
    let site = Site { entry, forwarder_image: Some("roadstead:1".to_owned()), ..Site::default() };
    let rendered = render(&Class::parse(&version).expect("the class is valid"), &intent, &site).expect("the tenant is valid");
    DesiredTenant { intent, rendered: Ok(Arc::new(rendered)) }
}
