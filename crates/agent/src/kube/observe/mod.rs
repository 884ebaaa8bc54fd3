//! Compares a tenant in the store with its intent and its rendering. Pure: sends no requests.
//!
//! The store may be out of date. Therefore a tenant, volume or secret only counts as lost, absent or stopped after the API server has
//! confirmed it. If a comparison needs such a confirmation, it returns the [`Lookup`]s instead of a result.
//!
//! Modules in reading order: `kinds` (whether all necessary kinds were listed), `namespace`, `ownership`, `lock`, `old_pods`, `quota_fit`,
//! `unescaped`, `body` (one object), `gated`, `switching`, `desired` (the desired objects), `differences`, `operators`, `hooks`, `outgoing`,
//! `given`, `repairs`, `unread`, `failed_pods`, `jobs`, `stop_blockers`, `stop_risks`, `routes`, `proof`, `comparison` (volumes), `parts`,
//! this module (the whole tenant).

pub(crate) mod kinds;
pub(crate) mod namespace;
pub(crate) mod ownership;
pub(crate) mod lock;
pub(crate) mod old_pods;
mod quota_fit;
mod unescaped;
pub(crate) mod body;
pub(crate) mod gated;
pub(crate) mod switching;
pub(crate) mod desired;
pub(crate) mod differences;
pub(crate) mod operators;
pub(crate) mod hooks;
pub(crate) mod outgoing;
pub(crate) mod given;
pub(crate) mod repairs;
pub(crate) mod unread;
pub(crate) mod failed_pods;
pub(crate) mod jobs;
pub(crate) mod stop_blockers;
pub(crate) mod stop_risks;
mod routes;
pub(super) mod proof;
mod comparison;
mod parts;

use std::collections::BTreeMap;

use roadstead_class::{Rendered, SecretPlan};
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::{Name, RISKY_STOP, Role, TenantId};
use roadstead_core::reconcile::{NamespaceSeen, Part, PartSeen, TenantSeen, VolumeSeen};

use self::comparison::Comparison;
use self::namespace::observe_namespace;
use self::repairs::rendering_hash;
use self::stop_blockers::{StopBlocker, stop_blocker};
use super::drift::Drift;
use super::object::Extra;
use super::record::{Record, core_object};
use super::store::{ClusterState, Confirmed, Lookup, NO_NAMESPACE_VALID, NamespaceState, RESULT_VALID};
use crate::given_secrets;
use crate::interpreter::DesiredTenant;

/// The name of the PersistentVolume of a tenant's volume; `None` until the volume's claim is bound.
pub(crate) fn volume_of(cluster: &ClusterState, id: TenantId, volume: &Name) -> Option<Box<str>> {
    let namespaces = cluster.by_tenant.get(&id)?.iter().filter_map(|name| cluster.namespaces.get(name));
    // A copy of a namespace contains the record of the original namespace, so check that the record has this namespace's UID.
    let is_its_own =
        |ns: &NamespaceState, record: &Record| ns.object.as_ref().is_some_and(|object| *object.live.uid == *record.namespace_uid);
    let mut recorded = namespaces.filter_map(|ns| Some((ns, ns.recorded().filter(|record| is_its_own(ns, record))?)));
    let (ns, recorded) = recorded.find_map(|(ns, record)| Some((ns, record.volumes.get(volume.as_str())?)))?;
    match &cluster.object(ns, &core_object("PersistentVolumeClaim", &recorded.claim))?.extra {
        Extra::Claim { volume, .. } if !volume.is_empty() => Some(volume.clone()),
        Extra::Claim { .. } | Extra::Nothing | Extra::Secret(_) => None,
    }
}

/// Returns what exists of a tenant that the intent does not name.
pub(crate) fn unnamed(cluster: &ClusterState, id: TenantId, namespace: &str) -> TenantSeen {
    let Some(ns) = cluster.namespaces.get(namespace) else { return TenantSeen::default() };
    let comparison = Comparison { cluster, ns, rendered: None, lookups: Vec::new(), namespace, tenant: id, drift: Drift::default() };
    let volumes = comparison.claims(&[]).into_iter();
    let volumes = volumes.filter_map(|(name, claim)| Some((name, comparison.volume(&claim, None, None, None).ok()?))).collect();
    let (receiving, handed_over) = ns.object.as_ref().map(|object| (object.receiving, object.handed_over)).unwrap_or_default();
    TenantSeen {
        namespace: observe_namespace(Some(ns), id),
        volumes,
        receiving,
        handed_over,
        stopped: stop_blocker(cluster, ns).is_none(),
        may_sleep: gated::leads_to_shared_gate(cluster, ns),
        ..TenantSeen::default()
    }
}

/// Compares a tenant with its intent.
///
/// # Errors
/// The API server must answer these lookups first.
pub(crate) fn compare(cluster: &ClusterState, desired: &DesiredTenant, namespace: &str, drift: Drift) -> Result<TenantSeen, Vec<Lookup>> {
    let rendered = desired.rendered.as_deref().ok();
    let found = cluster.namespaces.get(namespace);
    let owner = observe_namespace(found, desired.intent.id);
    let (Some(ns), NamespaceSeen::Ours(_) | NamespaceSeen::Terminating(_)) = (found, &owner) else {
        let stopped = owner == NamespaceSeen::None && is_namespace_absent(cluster, desired, namespace)?;
        return Ok(TenantSeen { namespace: owner, parts: parts_without_namespace(desired), stopped, ..TenantSeen::default() });
    };
    let mut comparison = Comparison { cluster, ns, rendered, lookups: Vec::new(), namespace, tenant: desired.intent.id, drift };
    let rendering = rendered.map(|rendered| rendering_hash(cluster, rendered));
    let operated = || operators::unstopped(cluster, ns, rendered?).map(|id| StopBlocker::Controller(&id.kind, &id.name));
    let blocker = stop_blocker(cluster, ns).or_else(operated);
    let stop_blocker = blocker.filter(|_| desired.intent.role != Role::Run).map(|blocker| blocker.to_string());
    let (receiving, handed_over) = ns.object.as_ref().map(|object| (object.receiving, object.handed_over)).unwrap_or_default();
    let stopped = blocker.is_none();
    let mut seen = TenantSeen { namespace: owner, stopped, stop_blocker, rendering, receiving, handed_over, ..TenantSeen::default() };
    seen.restarts = ns.pods.iter().filter(|(_, pod)| pod.restarts > 0).map(|(name, pod)| (format!("pod {name}"), pod.restarts)).collect();
    seen.may_crash_at_start = rendered.is_some_and(Rendered::starts_slowly)
        || ns.pods.values().any(|pod| pod.may_be_starting(jiff::Timestamp::now().as_second()));
    seen.has_gate = rendered.is_some_and(|rendered| matches!(rendered.gate, Some(Ok(_)))) && gated::has_gate(cluster, ns);
    seen.may_sleep = gated::leads_to_shared_gate(cluster, ns);
    seen.is_stop_begun = rendered.is_some_and(|rendered| differences::has_held_workload(cluster, ns, rendered))
        || ns.recorded().is_some_and(|record| !record.stopping.is_empty());
    seen.open_command = ns.record.as_ref().zip(rendered).and_then(|(record, rendered)| record.personalised.waits_for(rendered));
    seen.has_running_job = ns.pods.values().any(|pod| pod.owner.starts_with("Job/") && !pod.ended && !pod.deleting);
    seen.has_operator_claims = rendered.is_some_and(Rendered::moves_operator_claims) && operators::claims(ns).next().is_some();
    seen.class_mark = ns.object.as_ref().and_then(|object| object.class_mark.clone());
    for (name, claim) in comparison.claims(&desired.intent.volumes) {
        let known = desired.intent.volumes.iter().find(|volume| volume.name == name).and_then(|volume| volume.uid);
        let recorded = ns.record.as_ref().and_then(|record| record.volumes.get(name.as_str())).and_then(|volume| volume.uid.as_deref());
        match comparison.volume(&claim, recorded, known, Some(desired.intent.epoch)) {
            Ok(volume) => drop(seen.volumes.insert(name, volume)),
            Err(lookup) => comparison.lookups.push(lookup),
        }
    }
    comparison.compare_sizes(&desired.intent.volumes, &mut seen);
    seen.warning = rendered.and_then(|rendered| untried_change(cluster, ns, rendered));
    seen.is_version_unproven =
        seen.warning.is_some() || rendered.is_some_and(|rendered| proof::has_open_job(cluster, ns, rendered, &desired.intent));
    seen.is_scaled_to_zero = rendered.is_some_and(|rendered| proof::is_scaled_to_zero(cluster, ns, rendered));
    seen.time_to_prove = rendered.map(Rendered::time_to_prove).unwrap_or_default();
    seen.stop_obstacle = stop_risks::of_move(cluster, ns, rendered, stopped);
    seen.warning = seen.warning.take().or_else(|| rendered?.secrets.iter().find_map(|plan| differences::kept_copy(cluster, ns, plan)));
    seen.warning = seen.warning.take().or_else(|| Some(jobs::failed_runs(cluster, ns, rendered?).next()?.why));
    seen.warning = seen.warning.take().or_else(|| old_pods::scaled_down(cluster, ns, rendered?));
    seen.warning = seen.warning.take().or_else(|| jobs::long_old_run(cluster, ns, rendered?));
    let existing = |plan: &SecretPlan| given::existing(cluster, ns, plan);
    seen.warning = seen.warning.take().or_else(|| given_secrets::warning(&desired.intent, &rendered?.secrets, existing));
    seen.warning = seen.warning.take().or_else(|| unescaped::warning(cluster, ns, rendered?));
    seen.warning = seen.warning.take().or_else(|| routes::missing_https(cluster, ns, rendered?).or(rendered?.warnings.first().cloned()));
    seen.warning = seen.warning.take().or_else(|| old_pods::warning(cluster, ns, rendered?, false));
    seen.warning = seen.warning.take().or_else(|| unread::outdated_pod(cluster, ns, rendered?));
    seen.warning = seen.warning.take().or_else(|| old_pods::kept_resource(cluster, ns, rendered?));
    for part in Part::ALL {
        let part_seen = match rendered {
            Some(rendered) => comparison.part(desired, rendered, part),
            None => comparison.unrendered(desired, part),
        };
        seen.parts.insert(part, part_seen);
    }
    if let Some(PartSeen::Waits(why)) = seen.parts.get_mut(&Part::Workloads)
        && desired.intent.is_at(Side::Target, Stage::Soak)
        && let Some(obstacle) = stop_risks::of_return(cluster, ns, rendered)
    {
        *why = format!("{why}; {RISKY_STOP}: {obstacle}");
    }
    // A tenant that has lost a volume or secret is stopped even if its role is `Run`.
    let is_lost = || {
        let volumes = seen.volumes.values().any(|volume| *volume == VolumeSeen::Lost);
        volumes || seen.parts.values().any(|part| matches!(part, PartSeen::Lost(_)))
    };
    if seen.stopped && !ns.has_no_pods && (desired.intent.role != Role::Run || is_lost()) {
        comparison.lookups.push(Lookup::pods(desired.intent.id, namespace));
    }
    // Copied secrets that are no longer rendered are pruned only after the new workloads are ready, because the old pods may still use
    // them.
    let is_ready = [Part::Secrets, Part::Workloads].iter().all(|part| seen.parts.get(part) == Some(&PartSeen::Ready));
    if is_ready && desired.intent.role == Role::Run && rendered.is_some_and(|rendered| comparison.has_stale(Part::Secrets, rendered)) {
        seen.parts.insert(Part::Secrets, PartSeen::Differs);
    }
    if comparison.lookups.is_empty() { Ok(seen) } else { Err(comparison.lookups) }
}

/// Whether the API server has confirmed that a namespace does not exist. The confirmation is only requested if the absence would be
/// reported: as an absent or stopped tenant, or as lost volumes.
fn is_namespace_absent(cluster: &ClusterState, desired: &DesiredTenant, namespace: &str) -> Result<bool, Vec<Lookup>> {
    let intent = &desired.intent;
    let is_reported = match intent.role {
        Role::Absent | Role::Stopped => true,
        Role::Run if intent.restore.has_unlisted_data => true,
        Role::Run | Role::Hold | Role::Receive => intent.volumes.iter().any(|volume| volume.uid.is_some()),
    };
    if !is_reported {
        return Ok(false);
    }
    let lookup = Lookup { tenant: intent.id, namespace: String::new(), kind: "Namespace", name: namespace.to_owned() };
    // An old answer is sufficient for a stopped tenant, but not to report that a tenant is absent or its volumes are lost.
    let valid = if intent.role == Role::Stopped { NO_NAMESPACE_VALID } else { RESULT_VALID };
    match cluster.lookups.confirm(&lookup, None, valid) {
        Confirmed::AsSeen => Ok(true),
        Confirmed::Unseen | Confirmed::NotYet => Err(vec![lookup]),
    }
}

/// The parts of a tenant without a namespace. Parts without rendered objects are ready.
fn parts_without_namespace(desired: &DesiredTenant) -> BTreeMap<Part, PartSeen> {
    match &desired.rendered {
        Err(why) => BTreeMap::from([(Part::Bounds, PartSeen::Blocked(why.clone()))]),
        Ok(rendered) => {
            let is_empty = |part: &Part| match part {
                Part::Bounds | Part::Workloads => false,
                Part::Secrets => rendered.secrets.is_empty(),
                Part::Routes => desired.intent.role == Role::Run && rendered.parts.get(part).is_none_or(Vec::is_empty),
            };
            Part::ALL.into_iter().filter(is_empty).map(|part| (part, PartSeen::Ready)).collect()
        }
    }
}

/// Names a change of a template, ConfigMap or Secret with which no pod of some workload has started.
pub(crate) fn untried_change(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    old_pods::warning(cluster, ns, rendered, true).or_else(|| unread::warning(cluster, ns, rendered))
}
