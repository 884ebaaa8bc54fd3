//! Workloads that an earlier release has created without escaping a tenant's values.
//!
//! Escaping changes the pod template, and an upgrade of the agent must restart no pod. So such a workload keeps its texts until it is
//! stopped, or until its pod template changes for another reason.

use roadstead_class::{ESCAPED_ANNOTATION, Manifest, Rendered, adjusted_paths};
use roadstead_core::reconcile::Part;
use serde_json::Value;

use crate::kube::object::compare::{Ceded, matches_rendering};
use crate::kube::object::secrets::{self, with_restarts};
use crate::kube::store::{ClusterState, NamespaceState};

/// The body without escapes, if the existing object must keep it.
pub(super) fn kept_body<'a>(cluster: &ClusterState, ns: &NamespaceState, rendered: &'a Rendered, manifest: &Manifest) -> Option<&'a Value> {
    let (unescaped, kind) = (rendered.unescaped.get(&manifest.id)?, manifest.id.kind.as_str());
    let live = cluster.object(ns, &manifest.id)?;
    let managed = live.managed.to_value();
    // A change of a CronJob restarts nothing. The pod template of a Job is immutable, even while the Job is suspended.
    let may_change = kind == "CronJob" || (live.held_stopped && kind != "Job");
    if may_change || managed["metadata"]["annotations"].get(ESCAPED_ANNOTATION).is_some() {
        return None;
    }
    let object = manifest.id.to_string();
    let mut ignored = adjusted_paths(manifest);
    ignored.extend(rendered.ceded.iter().filter(|ceded| ceded.object == object).map(|ceded| ceded.path.clone()));
    ignored.push(vec!["metadata".to_owned()]);
    // Without a pod template, any field of a custom resource may restart pods.
    if unescaped["spec"].get("template").is_some() {
        let fields = [unescaped, &managed].into_iter().filter_map(|body| body["spec"].as_object()).flat_map(|spec| spec.keys());
        ignored.extend(fields.filter(|field| *field != "template").map(|field| vec!["spec".to_owned(), field.clone()]));
    }
    let ignored: Vec<&[String]> = ignored.iter().map(Vec::as_slice).collect();
    let body = with_restarts(unescaped, rendered, &|name| secret_hashes(cluster, ns, name));
    matches_rendering(&body, &live.managed, Ceded::new(&ignored)).is_ok().then_some(unescaped)
}

/// A warning if pods get a value that Kubernetes has expanded. Jobs get none, because they run once and cannot be corrected.
pub(super) fn warning(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    let mut workloads = rendered.parts.get(&Part::Workloads)?.iter().filter(|manifest| manifest.id.kind != "Job");
    let id = &workloads.find(|manifest| kept_body(cluster, ns, rendered, manifest).is_some())?.id;
    Some(format!(
        "{id}: Kubernetes expands `$(NAME)` or `$$` in a value of the tenant, which may reveal a secret; the next change of the pods \
         corrects this, and so does hibernating and waking the tenant"
    ))
}

/// The hashes of the values of an existing secret.
pub(super) fn secret_hashes(cluster: &ClusterState, ns: &NamespaceState, name: &str) -> Option<secrets::Hashes> {
    let kind = cluster.kind_of("v1", "Secret")?;
    Some(ns.objects.get(&kind)?.get(name)?.secret()?.hashes.clone())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // a test that cannot continue should panic
mod tests {

    use roadstead_class::ObjectId;
    use serde_json::json;

    use super::*;
    use crate::kube::Kind;
    use crate::kube::object::managed_fields::{MANAGER, STOP_MANAGER};
    use crate::kube::observe::differences::body_to_apply;
    use crate::kube::store::{Served, Store};

    const RAW: &str = "$(password)";
    const ESCAPED: &str = "$$(password)";

    fn body(image: &str, replicas: u32, arg: &str) -> Value {
        let template = json!({"spec": {"containers": [{"name": "web", "image": image, "args": [arg]}]}});
        json!({"metadata": {"name": "web", "namespace": "acme"}, "spec": {"replicas": replicas, "template": template}})
    }

    /// The argument that the agent applies to a workload that runs with the image `1`, one replica and [`RAW`], and whether it warns.
    fn applied(kind: &str, (image, replicas): (&str, u32), change_live: impl FnOnce(&mut Value)) -> (String, bool) {
        let store = Store::new("templates");
        store.add(Kind { api_version: "v1".to_owned(), kind: "Namespace".to_owned() }).unwrap();
        let served = store.add(Kind { api_version: "apps/v1".to_owned(), kind: kind.to_owned() }).unwrap();
        store.set_served(served, Served::Listed);
        let mut live = body("1", 1, RAW);
        let fields = json!({"f:metadata": {"f:annotations": {}}, "f:spec": {"f:replicas": {}, "f:template": {}}});
        live["metadata"]["managedFields"] = json!([{"manager": MANAGER, "operation": "Apply", "fieldsV1": fields}]);
        live["metadata"]["resourceVersion"] = json!("7");
        change_live(&mut live);
        store.put(served, serde_json::from_value(live).unwrap(), false);
        let id = ObjectId { api_version: "apps/v1".to_owned(), kind: kind.to_owned(), name: "web".to_owned() };
        let manifest = Manifest { id: id.clone(), body: body(image, replicas, ESCAPED) };
        let rendered = Rendered {
            namespace: manifest.clone(),
            parts: [(Part::Workloads, vec![manifest.clone()])].into(),
            unescaped: [(id, body(image, replicas, RAW))].into(),
            ..Rendered::default()
        };
        let cluster = store.read();
        let ns = &cluster.namespaces["acme"];
        let body = body_to_apply(&cluster, ns, &rendered, &manifest);
        let arg = body["spec"]["template"]["spec"]["containers"][0]["args"][0].as_str().unwrap();
        (arg.to_owned(), warning(&cluster, ns, &rendered).is_some())
    }

    fn stop(live: &mut Value) {
        let entry = json!({"manager": STOP_MANAGER, "operation": "Apply", "fieldsV1": {}});
        live["metadata"]["managedFields"].as_array_mut().unwrap().push(entry);
    }

    #[test]
    fn running_pods_keep_an_unescaped_value_with_a_warning_even_if_they_are_scaled() {
        for replicas in [1, 3] {
            assert_eq!(applied("Deployment", ("1", replicas), |_| {}), (RAW.to_owned(), true));
        }
    }

    #[test]
    fn the_value_is_escaped_when_the_pods_restart_anyway() {
        assert_eq!(applied("Deployment", ("2", 1), |_| {}), (ESCAPED.to_owned(), false));
        assert_eq!(applied("Deployment", ("1", 1), stop), (ESCAPED.to_owned(), false));
    }

    #[test]
    fn the_template_of_a_job_never_changes() {
        assert_eq!(applied("Job", ("1", 1), stop), (RAW.to_owned(), false));
    }

    #[test]
    fn an_escaped_workload_is_not_taken_for_an_unescaped_one() {
        let mark = |live: &mut Value| live["metadata"]["annotations"] = json!({ESCAPED_ANNOTATION: "true"});
        assert_eq!(applied("Deployment", ("1", 1), mark), (ESCAPED.to_owned(), false));
    }
}
