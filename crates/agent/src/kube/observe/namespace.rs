//! A tenant's namespace: its name, its labels, and whether it belongs to the tenant.

use roadstead_class::{EPOCH_LABEL, Rendered, SHARD_LABEL, TENANT_LABEL, namespace_for};
use roadstead_core::model::{Epoch, TenantId};
use roadstead_core::reconcile::NamespaceSeen;
use serde_json::{Value, json};

use crate::interpreter::DesiredTenant;
use crate::kube::object::compare::{Ceded, matches_rendering};
use crate::kube::object::labels::{CLASS_MARK, HANDED_OVER, RECEIVING};
use crate::kube::record::PLAN;
use crate::kube::store::{ClusterState, NamespaceState};

/// The label that the API server adds to every namespace.
const NAME_OF_NAMESPACE: &str = "kubernetes.io/metadata.name";

/// The name of a tenant's namespace. The name depends only on the tenant and not on labels, because a copy of a namespace has the same
/// labels.
pub(crate) fn namespace_of(desired: &DesiredTenant) -> String {
    match &desired.rendered {
        Ok(rendered) => rendered.namespace.id.name.clone(),
        Err(_) => namespace_for(&desired.intent),
    }
}

/// Returns the desired namespace, including the labels for tenant, epoch and shard.
pub(crate) fn namespace_body(desired: &DesiredTenant, rendered: &Rendered) -> Value {
    let mut body = rendered.namespace.body.clone();
    let labels = &mut body["metadata"]["labels"];
    if !labels.is_object() {
        *labels = json!({});
    }
    labels[TENANT_LABEL] = desired.intent.id.to_string().into();
    labels[EPOCH_LABEL] = desired.intent.epoch.to_string().into();
    labels[SHARD_LABEL] = desired.intent.shard.0.to_string().into();
    // The API server adds this label when the agent creates the namespace, and makes the agent the label's field manager. Therefore every
    // later write must contain the label.
    labels[NAME_OF_NAMESPACE] = rendered.namespace.id.name.as_str().into();
    body
}

/// Returns whether a namespace exists, and whether it belongs to a tenant.
pub(crate) fn observe_namespace(ns: Option<&NamespaceState>, id: TenantId) -> NamespaceSeen {
    let Some((ns, object)) = ns.and_then(|ns| Some((ns, ns.object.as_ref()?))) else { return NamespaceSeen::None };
    let is_recorded = || ns.recorded().is_some_and(|record| record.tenant == id.to_string() && *record.namespace_uid == *object.live.uid);
    match (object.tenant, &object.label) {
        (Some(tenant), _) if tenant == id => {}
        // The label was removed by hand, but the record still names the tenant.
        // In an adopted namespace, the label is the administrator's consent.
        (None, None) if is_recorded() && !ns.recorded().is_some_and(|record| record.adopted) => {}
        (Some(tenant), _) => return NamespaceSeen::Foreign(format!("a namespace of tenant {tenant}")),
        (None, Some(label)) => return NamespaceSeen::Foreign(format!("a namespace that is labelled {TENANT_LABEL}={label}")),
        (None, None) => return NamespaceSeen::Foreign("a namespace that belongs to no tenant".to_owned()),
    }
    if object.live.deleting {
        return NamespaceSeen::Terminating(object.stuck.as_deref().map(str::to_owned));
    }
    NamespaceSeen::Ours(if object.tenant.is_some() { object.epoch } else { Epoch::default() })
}

/// Whether the namespace's labels or annotations differ from the desired labels and annotations. The epoch is not compared here, because
/// [`observe_namespace`] returns the epoch.
pub(crate) fn namespace_differs(cluster: &ClusterState, desired: &DesiredTenant, rendered: &Rendered, namespace: &str) -> bool {
    let body = namespace_body(desired, rendered);
    // Skip the annotations that the agent adds itself. If the class has no annotations, skip all annotations.
    let epoch = ["metadata", "labels", EPOCH_LABEL].map(str::to_owned);
    let [plan, receiving, handed_over, class] =
        [PLAN, RECEIVING, HANDED_OVER, CLASS_MARK].map(|name| ["metadata", "annotations", name].map(str::to_owned));
    let length = if body["metadata"]["annotations"].is_object() { 3 } else { 2 };
    let object = cluster.namespaces.get(namespace).and_then(|ns| ns.object.as_ref());
    object.is_none_or(|object| {
        matches_rendering(
            &body,
            &object.live.managed,
            Ceded::new(&[&epoch, &plan[..length], &receiving[..length], &handed_over[..length], &class[..length]]),
        )
        .is_err()
    })
}
