use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kube::api::DynamicObject;
use kube::client::Body;
use roadstead_class::{Exec, Manifest, Rendered};
use roadstead_core::model::Millis;
use tonic::codegen::http::{Request, Response};
use tower::BoxError;

use super::*;
use crate::interpreter::DesiredTenant;
use crate::kube::actions::stop_timers::StopTimers;
use crate::kube::actions::writer::Writer;
use crate::kube::kind::Kind;
use crate::kube::object::pods::SlimPod;
use crate::kube::record::{Record, StopCommand, core_object};
use crate::kube::store::Store;
use crate::kube::tests::stopped_tenant;
use crate::notices::Notices;

const NAMESPACE: &str = "acme";
const TIMEOUT: Millis = Millis::from_secs(60);

/// A tenant with one workload and one command to run before it stops.
fn desired() -> DesiredTenant {
    let manifest = |id: ObjectId| Manifest { id, body: json!({}) };
    let flush = Exec { target: "Deployment/web".to_owned(), run: vec!["flush".to_owned()], undo: Vec::new() };
    let rendered = Rendered {
        namespace: manifest(core_object("Namespace", NAMESPACE)),
        parts: [(Part::Workloads, vec![manifest(web())])].into(),
        stop_steps: vec![StopStep::Exec(flush)],
        stop_within: Some(TIMEOUT),
        ..Rendered::default()
    };
    DesiredTenant { intent: stopped_tenant(), rendered: Ok(Arc::new(rendered)) }
}

fn web() -> ObjectId {
    ObjectId { api_version: "apps/v1".to_owned(), kind: "Deployment".to_owned(), name: "web".to_owned() }
}

/// The workload, running or scaled to zero by the agent.
fn workload(version: &str, held_stopped: bool) -> DynamicObject {
    let fields = if held_stopped { json!([{"manager": STOP_MANAGER, "operation": "Apply", "fieldsV1": {}}]) } else { json!([]) };
    let metadata = json!({"name": "web", "namespace": NAMESPACE, "generation": 1, "resourceVersion": version, "managedFields": fields});
    serde_json::from_value(json!({"metadata": metadata, "spec": {"template": {}}, "status": {"observedGeneration": 1}})).unwrap()
}

fn pod(ended: bool) -> SlimPod {
    let (uid, node, owner) = ("u".into(), Some("far".into()), "Deployment/web".into());
    SlimPod { uid, ended, succeeded: false, deleting: !ended, node, owner, ..SlimPod::default() }
}

/// A writer whose API server never answers.
pub(in crate::kube::actions) fn writer(drift: Drift) -> Writer {
    let silent = tower::service_fn(|_: Request<Body>| std::future::pending::<Result<Response<Body>, BoxError>>());
    let store = Arc::new(Store::new("templates"));
    for kind in [core_object("Namespace", ""), web()] {
        store.add(Kind { api_version: kind.api_version, kind: kind.kind }).unwrap();
    }
    let client = kube::Client::new(silent, "default");
    Writer {
        client,
        store,
        drift,
        stop_timers: StopTimers::default(),
        commands: std::sync::Mutex::default(),
        notices: Notices::default(),
        templates: Mutex::default(),
        pull_secret: None,
    }
}

#[tokio::test]
async fn a_tenant_whose_pods_never_end_needs_no_further_work_after_the_time_limit() {
    let (desired, writer) = (desired(), writer(Drift::Repair));
    let work = TenantWork { writer: &writer, desired: &desired, namespace: NAMESPACE.to_owned() };
    let began = |ago: u64| writer.stop_timers.start(desired.intent.id, Instant::now().checked_sub(Duration::from_secs(ago)).unwrap());
    // The node of this pod is not reachable, so the pod never ends.
    writer.store.change_namespace(NAMESPACE, |ns| drop(ns.pods.insert("web-0".into(), pod(false))));
    writer.store.put(1, workload("5", true), false);
    assert!(work.has_work(&Action::Stop), "the agent has not tried any step yet");
    began(59);
    assert!(work.has_work(&Action::Stop), "the time limit has not passed yet");
    began(61);
    assert!(!work.has_work(&Action::Stop));
    // After the time limit, the agent still keeps the workload at zero replicas.
    writer.store.put(1, workload("6", false), false);
    assert!(work.has_work(&Action::Stop), "the workload was scaled up again");
    writer.store.put(1, workload("7", true), false);
    assert!(!work.has_work(&Action::Stop));
    writer.store.change_namespace(NAMESPACE, |ns| drop(ns.pods.insert("web-1".into(), pod(true))));
    assert!(work.has_work(&Action::Stop), "an ended pod must be deleted");
}

#[tokio::test]
async fn if_drift_is_only_reported_a_stop_has_work_until_the_record_contains_no_match() {
    let (desired, writer) = (desired(), writer(Drift::Report));
    let work = TenantWork { writer: &writer, desired: &desired, namespace: NAMESPACE.to_owned() };
    writer.stop_timers.start(desired.intent.id, Instant::now().checked_sub(Duration::from_secs(61)).unwrap());
    writer.store.put(1, workload("5", true), false);
    let has_work = || [Action::Unroute, Action::Stop].map(|action| work.has_work(&action));
    assert_eq!(has_work(), [true, true], "the record is unknown");
    let record = |parts: &[PartName]| {
        let in_step = parts.iter().map(|part| (*part, "hash".to_owned())).collect();
        writer.store.change_namespace(NAMESPACE, |ns| ns.record = Some(Record { in_step, ..Record::default() }));
    };
    record(&[PartName::Workloads]);
    assert_eq!(has_work(), [false, true]);
    record(&[PartName::Routes]);
    assert_eq!(has_work(), [true, false]);
    record(&[]);
    assert_eq!(has_work(), [false, false]);
}

/// Returns the notices about a stop that began this many seconds ago, while a pod of the workload still runs.
fn notices_after(seconds: u64, steps: Vec<StopStep>, stopping: Vec<StopCommand>) -> Vec<String> {
    let (mut desired, writer) = (desired(), writer(Drift::Repair));
    Arc::make_mut(desired.rendered.as_mut().unwrap()).stop_steps.extend(steps);
    let work = TenantWork { writer: &writer, desired: &desired, namespace: NAMESPACE.to_owned() };
    writer.store.put(1, workload("5", true), false);
    writer.store.change_namespace(NAMESPACE, |ns| {
        ns.pods.insert("web-0".into(), SlimPod { deleting: false, ..pod(false) });
        ns.record = Some(Record { stopping, ..Record::default() });
    });
    writer.stop_timers.start(desired.intent.id, Instant::now().checked_sub(Duration::from_secs(seconds)).unwrap());
    work.report_late_steps();
    work.report_late_steps();
    writer.notices.take().into_iter().map(|notice| notice.message).collect()
}

#[tokio::test]
async fn only_the_first_unfinished_step_is_reported_when_the_time_is_over() {
    let scale = || vec![StopStep::Scale("Deployment/web".to_owned())];
    let flushed = || {
        let (workload, pod, uid) = ("Deployment/web".to_owned(), "web-0".to_owned(), "u".to_owned());
        vec![StopCommand { workload, pod, uid, run: vec!["flush".to_owned()], undo: Vec::new(), done: true }]
    };
    assert!(notices_after(1, scale(), Vec::new()).is_empty());
    assert!(notices_after(61, Vec::new(), flushed()).is_empty());
    let command = "step 1 of 2 did not succeed within 60 s: Deployment/web: the command `flush` was not run";
    assert_eq!(notices_after(61, scale(), Vec::new()), [command]);
    assert_eq!(
        notices_after(61, scale(), flushed()),
        ["step 2 of 2 did not succeed within 60 s: the pods of Deployment/web have not ended"]
    );
}

#[tokio::test]
async fn unready_pods_of_a_stopped_stateful_set_are_ended_one_by_one_from_the_last() {
    let (mut desired, writer, set) = (desired(), writer(Drift::Repair), ObjectId { kind: "StatefulSet".to_owned(), ..web() });
    let kind = writer.store.add(Kind { api_version: set.api_version.clone(), kind: set.kind.clone() }).unwrap();
    Arc::make_mut(desired.rendered.as_mut().unwrap()).parts = [(Part::Workloads, vec![Manifest { id: set, body: json!({}) }])].into();
    let work = TenantWork { writer: &writer, desired: &desired, namespace: NAMESPACE.to_owned() };
    let put_pod = |name: &str, deleting| {
        let unready = SlimPod { owner: "StatefulSet/web".into(), trouble: Some("not ready".into()), deleting, ..pod(false) };
        writer.store.change_namespace(NAMESPACE, |ns| drop(ns.pods.insert(name.into(), unready)));
    };
    ["web-9", "web-10"].into_iter().for_each(|name| put_pod(name, false));
    writer.store.put(kind, workload("5", false), false);
    assert_eq!(work.skipped_pods(), []);
    writer.store.put(kind, workload("6", true), false);
    assert_eq!(work.skipped_pods(), [("web-10".to_owned(), "u".to_owned())]);
    put_pod("web-10", true);
    assert_eq!(work.skipped_pods(), []);
}
