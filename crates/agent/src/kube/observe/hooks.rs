//! Decides which objects wait for a hook. The Jobs of hooks run one after the other; those that come before the workloads hold these back.

use std::collections::BTreeSet;

use roadstead_class::{Manifest, ObjectId, Rendered, When, is_custom_resource, reads, scales};
use roadstead_core::reconcile::Part;
use serde_json::Value;

use super::body::{is_skipped, turn_of};
use super::differences::check_object;
use super::operators;
use super::switching::{backend_pointers, selects};
use crate::kube::object::LiveObject;
use crate::kube::store::{ClusterState, NamespaceState};

/// How long a hook waits for workloads that were just started, in seconds. It may need them, but they may also be waiting for the hook.
const START_WAIT_S: i64 = 60;

/// The first hook that has not completed.
pub(crate) struct OpenHook<'a> {
    pub(crate) job: &'a Manifest,
    pub(crate) when: When,
    /// The objects that must not be applied yet.
    pub(crate) held: BTreeSet<&'a ObjectId>,
    /// The stopped ones among them that start with their old version, because the hook may need them.
    pub(crate) resumed: Vec<&'a Manifest>,
}

/// What [`crate::kube::record::Record::completed_hooks`] should contain.
pub(crate) fn completed(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> BTreeSet<String> {
    let is_recorded = |id: &ObjectId| ns.recorded().is_some_and(|record| record.completed_hooks.contains(&id.name));
    let jobs = rendered.hooks.keys().filter(|id| id.kind == "Job");
    jobs.filter(|id| is_recorded(id) || cluster.object(ns, id).is_some_and(LiveObject::is_complete)).map(|id| id.name.clone()).collect()
}

pub(crate) fn open<'a>(cluster: &ClusterState, ns: &NamespaceState, rendered: &'a Rendered) -> Option<OpenHook<'a>> {
    let (all, live) = (|| rendered.part(Part::Workloads), |it: &Manifest| cluster.object(ns, &it.id));
    let is_open = |it: &Manifest| {
        it.id.kind == "Job"
            && rendered.hooks.contains_key(&it.id)
            && !live(it).is_some_and(LiveObject::is_complete)
            && !is_skipped(cluster, ns, rendered, it)
    };
    let turns = all().filter(|it| is_open(it)).filter_map(|it| Some((turn_of(ns, rendered, &it.id)?, it)));
    let (when, job) = turns.min_by_key(|(when, _)| *when)?;
    let is_early = |it: &Manifest| turn_of(ns, rendered, &it.id) == Some(When::Before);
    let workloads = || all().filter(|it| scales(&it.id.kind) || is_custom_resource(&it.id.api_version));
    // A tenant that has moved while it was stopped has no old workloads, so the hook needs the new database. A renamed one must wait.
    let may_add_backends = ns.recorded().is_some_and(|record| {
        record.is_upgraded() && record.stale(Part::Workloads, rendered).all(|id| !scales(&id.kind) || cluster.object(ns, &id).is_none())
    });
    let holds_others = when == When::Before;
    let waits = |it: &Manifest| match it.id.kind.as_str() {
        "Job" if rendered.hooks.contains_key(&it.id) => is_open(it) && it.id != job.id,
        "ServiceAccount" | "Role" | "RoleBinding" => false,
        "ConfigMap" | "Service" => holds_others && !is_early(it) && live(it).is_some() && !reads(job, &it.id),
        _ => holds_others && !(is_early(it) || may_add_backends && live(it).is_none() && is_backend(rendered, job, it)),
    };
    let mut held: BTreeSet<&ObjectId> = all().filter(|it| waits(it)).map(|it| &it.id).collect();
    let resumed: Vec<&Manifest> =
        workloads().filter(|it| held.contains(&it.id) && live(it).is_some_and(|live| live.held_stopped)).collect();
    let is_due =
        |it: &Manifest| !held.contains(&it.id) && live(it).is_none_or(|live| check_object(cluster, ns, it, rendered, live).is_err());
    let is_starting = |live: &LiveObject| {
        live.changed_at + START_WAIT_S > jiff::Timestamp::now().as_second()
            && (live.not_ready.is_some() || operators::unstarted(cluster, ns, rendered).is_some())
    };
    let has_begun = live(job).is_some_and(|live| !live.held_stopped);
    if !has_begun && (!resumed.is_empty() || workloads().any(|it| is_due(it) || live(it).is_some_and(is_starting))) {
        held.insert(&job.id);
    }
    Some(OpenHook { job, when, held, resumed })
}

/// Whether a hook may need an object: a custom resource, or a workload with a Service, unless that is the application itself. The application
/// has a route and the hook's image, and the hook's variables do not name it.
fn is_backend(rendered: &Rendered, hook: &Manifest, it: &Manifest) -> bool {
    let is_routed = |service: &Manifest| {
        let mut backends = rendered
            .part(Part::Routes)
            .flat_map(|route| backend_pointers(&route.body).into_iter().filter_map(|at| route.body.pointer(&at)));
        backends.any(|backend| backend["name"] == service.id.name)
    };
    let is_named = |service: &&Manifest| {
        let values = containers(hook).filter_map(|it| it["env"].as_array()).flatten().filter_map(|env| env["value"].as_str());
        let mut hosts = values.flat_map(|value| value.split(['/', ':', '@']));
        hosts.any(|host| host == service.id.name || host.contains(".svc") && host.split('.').next() == Some(&service.id.name))
    };
    let services: Vec<&Manifest> =
        rendered.part(Part::Workloads).filter(|service| service.id.kind == "Service" && selects(&service.body, &it.body)).collect();
    let has_image = containers(it).any(|own| containers(hook).any(|other| other["image"] == own["image"]));
    let is_application = has_image && services.iter().copied().any(is_routed) && !services.iter().any(is_named);
    is_custom_resource(&it.id.api_version) || scales(&it.id.kind) && !services.is_empty() && !is_application
}

fn containers(workload: &Manifest) -> impl Iterator<Item = &Value> {
    workload.body["spec"]["template"]["spec"]["containers"].as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use roadstead_class::survey::id_of;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_hook_may_need_every_served_workload_but_the_application() {
        let object = |api_version: &str, kind: &str, name: &str, spec: Value| {
            let body = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec});
            Manifest { id: id_of(&body), body }
        };
        let pods = |app: &str, url: &str| json!({"template": {"metadata": {"labels": {"app": app}}, "spec": {"containers": [{"image": "shop", "env": [{"value": url}]}]}}});
        let services = ["web", "db"].map(|app| object("v1", "Service", app, json!({"selector": {"app": app}})));
        let route = object("gateway.networking.k8s.io/v1", "HTTPRoute", "shop", json!({"rules": [{"backendRefs": [{"name": "web"}]}]}));
        let rendered = Rendered { parts: [(Part::Workloads, services.into()), (Part::Routes, vec![route])].into(), ..Rendered::default() };
        let needed = |url| {
            let hook = object("batch/v1", "Job", "migrate", pods("migrate", url));
            ["db", "web", "worker"].map(|app| is_backend(&rendered, &hook, &object("apps/v1", "Deployment", app, pods(app, ""))))
        };
        assert_eq!([needed(""), needed("http://web:80/")], [[true, false, false], [true, true, false]]);
    }
}
