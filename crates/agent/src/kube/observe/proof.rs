//! Finds the tenants that are ready without having tried their class version. A roll-out must not take them as proof.

use roadstead_class::{Manifest, Rendered, reads, scales};
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::reconcile::Part;

use crate::kube::object::LiveObject;
use crate::kube::store::{ClusterState, NamespaceState};

/// Whether an object has changed with the tenant's version. The agent marks each new version in the namespace before it changes an object.
fn is_of_version(ns: &NamespaceState, live: &LiveObject) -> bool {
    live.changed_at >= ns.object.as_ref().map_or(0, |object| object.live.changed_at)
}

/// Whether one of a tenant's Jobs has yet to complete. A Job that the class suspends counts only if others may release it, and have done so
/// or the tenant's version has brought it. A move creates all Jobs again, so their age proves nothing then.
pub(in crate::kube) fn has_open_job(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered, intent: &TenantIntent) -> bool {
    rendered.part(Part::Workloads).filter(|job| job.id.kind == "Job").any(|job| {
        let Some(live) = cluster.object(ns, &job.id).filter(|live| !live.is_complete()) else { return false };
        job.body["spec"]["suspend"] != true
            || (rendered.cedes(&job.id, "suspend") && (!live.stopped || (is_of_version(ns, live) && intent.copy.is_none())))
    })
}

/// Whether no pod tries the tenant's version. The workloads that have changed with it decide; without such workloads, those that read an
/// object that has changed, or else all.
pub(in crate::kube) fn is_scaled_to_zero(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> bool {
    let manifests = rendered.part(Part::Workloads).chain(rendered.secrets.iter().map(|plan| &plan.manifest));
    let all: Vec<(&Manifest, &LiveObject)> = manifests.filter_map(|it| Some((it, cluster.object(ns, &it.id)?))).collect();
    let changed = || all.iter().filter(|(_, live)| is_of_version(ns, live));
    let are_idle = |is_tried: &dyn Fn(&Manifest, &LiveObject) -> bool| {
        let tried = all.iter().filter(|(it, live)| scales(&it.id.kind) && is_tried(it, live));
        tried.map(|(_, live)| !live.wants_pods).reduce(|all, one| all && one)
    };
    let has_new_job = changed().any(|(it, live)| it.id.kind == "Job" && live.is_complete());
    let is_suspended = changed().map(|(it, live)| it.id.kind == "CronJob" && live.stopped).reduce(|all, one| all && one) == Some(true);
    are_idle(&|_, live| is_of_version(ns, live))
        .or_else(|| are_idle(&|workload, _| !has_new_job && changed().any(|(object, _)| reads(workload, &object.id))))
        .unwrap_or_else(|| is_suspended || are_idle(&|_, _| true) == Some(true))
}
