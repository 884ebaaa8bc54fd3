//! Whether a tenant's pods fit its quota with the present values of ceded fields. The quota follows the class, but a ceded field does not.

use roadstead_class::{Manifest, Rendered};
use roadstead_core::model::PodSize;
use roadstead_core::reconcile::Part;
use serde_json::Value;

use crate::kube::object::compare::nano;
use crate::kube::object::{LiveObject, pods_of};
use crate::kube::store::{ClusterState, NamespaceState};

/// A limit of a quota, with the billionths of it that one pod uses.
type Limit = (&'static str, fn(PodSize) -> i128);

const LIMITS: [Limit; 3] = [
    ("pods", |_| 1_000_000_000),
    ("requests.cpu", |pod| i128::from(pod.cpu.0) * 1_000_000),
    ("requests.memory", |pod| i128::from(pod.memory.0) * 1_000_000_000),
];

/// Whether a workload must get the `resources` of its class back, because the quota would refuse its next pod. A ready workload whose
/// quota is too small already stays as it is, because the change would restart it.
pub(super) fn must_shrink(
    cluster: &ClusterState,
    ns: &NamespaceState,
    rendered: &Rendered,
    workload: &Manifest,
    live: &LiveObject,
) -> bool {
    let (Some((_, size)), Some(quota)) = (live.pods, quota_of(rendered)) else { return false };
    let exceeds = |quota: &Value, limit: &Limit| {
        is_above(quota, limit, workloads(cluster, ns, rendered).map(|((replicas, _), (_, size))| (replicas, size)))
    };
    let is_ready = live.not_ready.is_none() && !live.held_stopped;
    let stays = |limit: &Limit| is_ready && cluster.object(ns, &quota.id).is_some_and(|now| exceeds(&now.managed.to_value(), limit));
    let (_, of_class) = pods_of(&workload.body);
    LIMITS.iter().any(|limit @ (_, amount)| amount(size) > amount(of_class) && exceeds(&quota.body, limit) && !stays(limit))
}

/// Whether the present replicas of the workloads need more than the rendered quota.
pub(super) fn is_scaled_beyond(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> bool {
    let now = || workloads(cluster, ns, rendered).map(|(_, live)| live);
    quota_of(rendered).is_some_and(|quota| LIMITS.iter().any(|limit| is_above(&quota.body, limit, now())))
}

fn quota_of(rendered: &Rendered) -> Option<&Manifest> {
    rendered.part(Part::Bounds).find(|manifest| manifest.id.kind == "ResourceQuota")
}

/// The replicas and the pod size of each existing workload: as rendered, and as they are.
fn workloads(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> impl Iterator<Item = ((u64, PodSize), (u64, PodSize))> {
    let live = |manifest: &Manifest| cluster.object(ns, &manifest.id)?.pods;
    rendered.part(Part::Workloads).filter_map(move |manifest| live(manifest).map(|live| (pods_of(&manifest.body), live)))
}

fn is_above(quota: &Value, (name, amount): &Limit, pods: impl Iterator<Item = (u64, PodSize)>) -> bool {
    let sum = pods.map(|(replicas, size)| amount(size).saturating_mul(replicas.into())).fold(0, i128::saturating_add);
    nano(&quota["spec"]["hard"][*name]).is_some_and(|hard| sum > hard)
}
