//! Keeps the room that a pool's `sleepShare` counts on. A node autoscaler would remove it, and a waking tenant would wait minutes for a
//! node. Placeholders take that room, and tenants' pods preempt them.

use std::sync::Arc;
use std::time::Duration;

use roadstead_class::{GATE_NAMESPACE, scales};
use roadstead_core::model::sleep::FULL_SHARE;
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};
use tokio::sync::watch;
use tracing::warn;

use super::shared::{apply, delete};
use super::wish::plan_of;
use crate::interpreter::DesiredTenant;
use crate::kube::actions::Writer;
use crate::kube::copies::manifests::placeholder;
use crate::kube::object::pods_of;

/// The name of the placeholders' Deployment.
pub(crate) const MARGIN: &str = "roadstead-margin";
/// Their requests are multiples of these millicores and bytes, so that a new tenant rarely replaces them.
const STEPS: (u64, u64) = (25, 32 << 20);
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The Deployment with one pod of the average size for each pod that the share counts on, and that does not run. `null` if no room is kept.
pub(crate) fn deployment<'a>(tenants: impl Iterator<Item = &'a DesiredTenant>, share: u32) -> Value {
    let (mut pods, mut awake, mut cpu, mut memory, mut example) = (0, 0, 0, 0, None);
    for tenant in tenants.filter(|it| share < FULL_SHARE && it.sleep().is_some()) {
        let (Ok(rendered), Some(plan)) = (&tenant.rendered, plan_of(tenant).filter(|plan| plan.shared.is_ok())) else { continue };
        for workload in rendered.part(Part::Workloads).filter(|it| scales(&it.id.kind)) {
            let (replicas, size) = pods_of(&workload.body);
            (pods, cpu, memory) = (pods + replicas, cpu + replicas * size.cpu.0, memory + replicas * size.memory.0);
            awake += if tenant.intent.sleeps() { 0 } else { replicas };
            example =
                example.or(plan.objects.last().map(|gate| (&gate.body["spec"]["template"]["spec"], &workload.body["spec"]["template"])));
        }
    }
    let Some((gate, template)) = example.filter(|_| pods > 0) else { return Value::Null };
    let requests = ((cpu / pods).next_multiple_of(STEPS.0), (memory / pods).next_multiple_of(STEPS.1));
    let mut pod = placeholder(gate["containers"][0]["image"].as_str().unwrap_or_default(), template, requests);
    let selector = json!({"matchLabels": {"app.kubernetes.io/name": MARGIN}});
    // A sleeper wakes only in the zone of its disks.
    let zones = json!({"topologyKey": "topology.kubernetes.io/zone", "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": selector});
    (pod["topologySpreadConstraints"], pod["securityContext"]) = (json!([zones]), gate["securityContext"].clone());
    pod["securityContext"].as_object_mut().map(|context| context.remove("sysctls"));
    pod["imagePullSecrets"] = gate["imagePullSecrets"].clone();
    with_spec(&json!({
        "replicas": (pods * u64::from(share)).div_ceil(FULL_SHARE.into()).saturating_sub(awake),
        "strategy": {"rollingUpdate": {"maxSurge": 0}},
        "selector": selector,
        "template": {"metadata": {"labels": selector["matchLabels"]}, "spec": pod},
    }))
}

fn with_spec(spec: &Value) -> Value {
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": MARGIN, "namespace": GATE_NAMESPACE}, "spec": spec})
}

/// Runs until it is aborted. Changes nothing before the first [`deployment`] has arrived.
pub(crate) async fn keep(writer: Arc<Writer>, mut wanted: watch::Receiver<Option<Value>>) {
    while wanted.changed().await.is_ok() {
        let Some(body) = wanted.borrow_and_update().clone() else { continue };
        if body.is_null() {
            // The `join` of an earlier release has granted no right in this namespace, so nothing is there.
            drop(delete(&writer.client, &with_spec(&body)).await);
        } else if let Err(error) = apply(&writer.client, &body).await {
            warn!(%error, "no room is kept for sleeping tenants; trying again");
            tokio::time::sleep(RETRY_AFTER).await;
            wanted.mark_changed();
        }
    }
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::Role;
    use roadstead_core::model::sleep::Decided;

    use super::*;
    use crate::kube::tests::web_tenant;

    #[test]
    fn placeholders_stand_for_the_pods_that_the_share_counts_on_and_that_do_not_run() {
        let awake = web_tenant("edge", Role::Run, None);
        let mut asleep = awake.clone();
        asleep.intent.decide(Decided::Asleep);
        let margin = |running, share| deployment([vec![&awake; running], vec![&asleep; 100 - running]].concat().into_iter(), share);
        assert_eq!([0, 5, 20, 50].map(|running| margin(running, 20)["spec"]["replicas"].take()), [40, 30, 0, 0]);
        let pod = &margin(5, 20)["spec"]["template"]["spec"];
        assert_eq!(pod["containers"][0]["resources"]["requests"], json!({"cpu": "125m", "memory": (128 << 20).to_string()}));
        assert_eq!((&pod["nodeSelector"]["pool"], &pod["priorityClassName"]), (&json!("tenants"), &json!("roadstead-holder")));
        assert_eq!(margin(5, FULL_SHARE), Value::Null);
    }
}
