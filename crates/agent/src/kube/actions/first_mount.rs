//! Lets new pods mount their volumes before the holders of a copy do.
//!
//! The kubelet gives a `local` volume to a pod's `fsGroup` only if no other pod has mounted the volume.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use roadstead_class::Manifest;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::{Role, TenantId};
use roadstead_core::reconcile::Part;
use serde_json::Value;

use super::work::TenantWork;
use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::errors;
use crate::kube::observe::namespace::namespace_of;
use crate::kube::store::Store;

/// How long a change waits for the holders to end.
const WAIT_FOR_HOLDERS: Duration = Duration::from_secs(20);
/// How often the store is read meanwhile. This sends no request.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl TenantWork<'_> {
    /// Waits for the holders to end if the rendered workloads may need a volume with a new group. A copy in progress pauses for that.
    pub(super) async fn clear_way_for_first_mount(&self) -> Result<(), Failed> {
        let is_copied = self.desired.intent.is_at(Side::Source, Stage::PreCopy);
        let needs_group =
            |manifest: &Manifest| needs_new_group(&manifest.body, self.live(&manifest.id).map(|live| live.managed.to_value()));
        // The agent does not know with which group, if any, the volumes of a stopped workload were mounted last.
        let starts = |manifest: &Manifest| group(&manifest.body).is_some() && self.live(&manifest.id).is_none_or(|live| live.held_stopped);
        let rendered = self.rendered()?;
        let is_changed = is_copied && rendered.part(Part::Workloads).any(needs_group);
        // The holders of a backup are in the way, too.
        let regroups = rendered.part(Part::Workloads).any(|manifest| needs_group(manifest) && !starts(manifest));
        if !(is_changed || (regroups || rendered.part(Part::Workloads).any(starts)) && self.holds_local_volume().await?) {
            return Ok(());
        }
        let began = Instant::now();
        if is_copied || regroups {
            self.writer.store.change_namespace(&self.namespace, |ns| ns.first_mount = Some(began));
        }
        let has_holders = || self.read(|cluster| cluster.namespaces.get(&self.namespace).is_some_and(|ns| ns.holders().next().is_some()));
        self.writer.store.change_namespace(&self.namespace, |ns| ns.awaits_holders = true);
        while has_holders() && began.elapsed() < WAIT_FOR_HOLDERS {
            if self.read_namespace(|_, ns| Some(ns.awaits_holders)) != Some(true) {
                return Err(errors::retry("it should no longer start in this cluster"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.writer.store.change_namespace(&self.namespace, |ns| ns.awaits_holders = false);
        Ok(())
    }

    /// Whether a holder mounts a `local` volume. Other volumes should stay attached, so their holders are not awaited.
    async fn holds_local_volume(&self) -> Result<bool, Failed> {
        let held: Vec<String> = self.read(|cluster| {
            let Some(ns) = cluster.namespaces.get(&self.namespace) else { return Vec::new() };
            ns.holders().flat_map(|holder| &holder.claims).filter_map(|claim| ns.bound_volume(claim)).map(str::to_owned).collect()
        });
        for name in held {
            if self.read_volume(&name).await?.and_then(|volume| volume.spec?.local).is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Ends the waits of tenants that should no longer run. A return keeps their holders for its own copy, and their stop would wait in vain.
pub(crate) fn end_waits_for_holders(store: &Store, tenants: &BTreeMap<TenantId, DesiredTenant>) {
    let leaving = tenants.values().filter(|tenant| tenant.intent.role != Role::Run && tenant.intent.copy.is_some());
    for namespace in leaving.map(namespace_of) {
        let waits = store.read().namespaces.get(&namespace).is_some_and(|ns| ns.awaits_holders);
        if waits {
            store.change_namespace(&namespace, |ns| ns.awaits_holders = false);
        }
    }
}

fn group(workload: &Value) -> Option<u64> {
    workload.pointer("/spec/template/spec/securityContext/fsGroup").and_then(Value::as_u64)
}

/// Whether a workload gets another `fsGroup`, or a replica whose volumes may never have been mounted.
fn needs_new_group(wanted: &Value, existing: Option<Value>) -> bool {
    let replicas = |body: &Value| body["spec"]["replicas"].as_u64().unwrap_or(1);
    let grows = |existing: &Value| wanted["spec"]["volumeClaimTemplates"].is_array() && replicas(wanted) > replicas(existing);
    group(wanted).is_some() && existing.is_none_or(|existing| group(&existing) != group(wanted) || grows(&existing))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use roadstead_class::{ObjectId, Rendered};
    use roadstead_core::model::intent::TenantIntent;
    use serde_json::json;

    use super::*;
    use crate::kube::Drift;
    use crate::kube::actions::stop::tests::writer;
    use crate::kube::object::labels::HOLDER_ANNOTATION;
    use crate::kube::object::pods::SlimPod;
    use crate::kube::record::core_object;
    use crate::kube::store::NAMESPACE;
    use crate::kube::tests::{leaving, stopped_tenant};

    #[tokio::test]
    async fn the_wait_for_holders_ends_without_a_start_when_the_tenant_should_stop() {
        let id = ObjectId { api_version: "apps/v1".to_owned(), kind: "Deployment".to_owned(), name: "web".to_owned() };
        let web = Manifest { id, body: json!({"spec": {"template": {"spec": {"securityContext": {"fsGroup": 1}}}}}) };
        let namespace = Manifest { id: core_object("Namespace", "acme"), body: json!({}) };
        let rendered = Arc::new(Rendered { namespace, parts: [(Part::Workloads, vec![web])].into(), ..Rendered::default() });
        let at = |role, stage| DesiredTenant {
            intent: TenantIntent { role, copy: Some(leaving(stage)), ..stopped_tenant() },
            rendered: Ok(rendered.clone()),
        };
        let (writer, starting) = (writer(Drift::Repair), at(Role::Run, Stage::PreCopy));
        let name = namespace_of(&starting);
        let object = json!({"metadata": {"name": name, "resourceVersion": "1", "annotations": {HOLDER_ANNOTATION: "u"}}});
        writer.store.put(NAMESPACE, serde_json::from_value(object).expect("it is an object"), false);
        writer.store.change_namespace(&name, |ns| drop(ns.pods.insert("holder".into(), SlimPod { uid: "u".into(), ..SlimPod::default() })));

        let work = TenantWork::new(&writer, &starting);
        let mut wait = std::pin::pin!(work.clear_way_for_first_mount());
        assert!(futures::poll!(&mut wait).is_pending(), "the holder has not ended");
        end_waits_for_holders(&writer.store, &[(starting.intent.id, at(Role::Stopped, Stage::Quiesce))].into());
        assert!(wait.await.is_err());
    }

    #[test]
    fn only_another_group_or_a_further_replica_needs_a_first_mount() {
        let set = |group: Option<u32>, replicas: u32| json!({"spec": {"replicas": replicas, "volumeClaimTemplates": [], "template": {"spec": {"securityContext": {"fsGroup": group}}}}});
        let needs = |wanted: Value| needs_new_group(&wanted, Some(set(Some(1), 2)));
        assert!(needs(set(Some(2), 2)) && needs(set(Some(1), 3)) && needs_new_group(&set(Some(1), 1), None));
        assert!(!needs(set(Some(1), 1)) && !needs(set(None, 3)));
    }
}
