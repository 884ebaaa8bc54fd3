//! What an agent expects in a namespace that an administrator gives to it, and which Secrets move with such a namespace.

use kube::api::ObjectMeta;
use roadstead_class::survey::Found;
use roadstead_class::{ADOPTION_SECRET, Rendered};
use roadstead_core::model::TenantId;
use serde_json::Value;

use super::record::{Record, core_object};

/// The ConfigMap that the agent would have written if it had created the tenant's objects. With it, a claim that vanishes counts as lost.
#[must_use]
pub fn adopted_record(tenant: TenantId, rendered: &Rendered, found: &Found) -> Value {
    let uid = |object: &Value| object["metadata"]["uid"].as_str().map(str::to_owned);
    let mut record = Record { whole: true, ..Record::default() }.with(tenant, &uid(&found.namespace).unwrap_or_default(), rendered);
    for volume in record.volumes.values_mut() {
        volume.uid = found.get(&core_object("PersistentVolumeClaim", &volume.claim)).and_then(uid);
    }
    record.body(found.name())
}

/// Whether a Secret of an adopted tenant moves. Tokens are valid only in their cluster, and Helm's history would lengthen the stop.
pub(crate) fn moves_with_namespace(secret: &ObjectMeta) -> bool {
    let name = secret.name.as_deref().unwrap_or_default();
    let is_token = secret.annotations.iter().flatten().any(|(key, _)| key.ends_with("service-account.name"));
    let is_history = name.starts_with("sh.helm.release.") && secret.labels.iter().flatten().any(|(_, value)| value == "superseded");
    (name == ADOPTION_SECRET || !name.starts_with("roadstead-")) && !is_token && !is_history
}
