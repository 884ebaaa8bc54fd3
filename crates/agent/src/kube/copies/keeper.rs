//! Removes the pods and outdated snapshots of copies that have ended, and the room that these copies added to the tenant's quota.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use roadstead_core::model::TenantId;
use tokio::time::Instant;
use tracing::{debug, info};

use super::manifests::MOVER_NAMESPACE;
use super::pods::{CopyPods, POLL_INTERVAL};
use super::room::ROOM_ANNOTATION;
use super::{ActiveCopies, Copies};
use crate::interpreter::Failed;
use crate::kube::actions::Writer;
use crate::kube::object::labels::{MOVES_LABEL, parse_tenant};
use crate::kube::requests::call;
use crate::kube::store::NamespaceState;

/// How often the pods are checked even if no copy has ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after a failure, while a tenant's start may wait for the end of its holders.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// How long the pods of a copy outlast it. Ending them keeps kubelets and API servers busy, which would slow the tenant's start down.
const START_FIRST: Duration = Duration::from_secs(8);

/// Runs until it is aborted. Removes nothing before the first intent has arrived.
pub(crate) async fn keep(writer: Arc<Writer>, copies: Arc<Copies>) {
    let (mut active, mut before, mut ended) = (copies.active.subscribe(), ActiveCopies::new(), BTreeMap::new());
    loop {
        let now = active.borrow_and_update().clone();
        let is_active = |tenant: &TenantId| now.as_ref().is_some_and(|now| now.contains_key(tenant));
        ended.retain(|tenant, until| !is_active(tenant) && *until > Instant::now());
        ended.extend(before.keys().filter(|tenant| !is_active(tenant)).map(|tenant| (*tenant, Instant::now() + START_FIRST)));
        before = now.clone().unwrap_or_default();
        let check = async {
            if let Some(now) = now
                && let Err(error) = remove_ended(&writer, |tenant| !now.contains_key(tenant), &ended).await
            {
                debug!(%error, "the pods of ended copies cannot be removed; trying again");
                if !ended.is_empty() {
                    return tokio::time::sleep(RETRY_AFTER).await;
                }
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        };
        tokio::select! {
            biased;
            // A change cancels the check, because a tenant whose pods are being removed may have begun its next copy. The sender is in
            // `copies`, so the channel is never closed.
            _ = active.changed() => {}
            () = check => {}
        }
    }
}

/// `stay_until` has the copies that have just ended.
async fn remove_ended(
    writer: &Arc<Writer>,
    has_ended: impl Fn(&TenantId) -> bool,
    stay_until: &BTreeMap<TenantId, Instant>,
) -> Result<(), Failed> {
    let movers: Api<Pod> = Api::namespaced(writer.client.clone(), MOVER_NAMESPACE);
    let movers = call("pods of movers", movers.list_metadata(&ListParams::default().labels(MOVES_LABEL))).await?;
    let tenants = movers.iter().filter_map(|pod| parse_tenant(pod.labels().get(MOVES_LABEL)?));
    let mut found: BTreeMap<TenantId, Option<String>> = tenants.map(|tenant| (tenant, None)).collect();
    found.extend(writer.store.read().namespaces.iter().filter_map(|(name, ns)| {
        let object = ns.object.as_ref().filter(|object| object.room.is_some() || ns.pods.values().any(|pod| pod.is_named_holder))?;
        Some((object.tenant?, Some(name.clone())))
    }));
    found.retain(|tenant, _| has_ended(tenant));
    // Remove the pods of all tenants in parallel, because a tenant with a `ReadWriteOncePod` volume starts only after its holder has ended.
    let removals: FuturesUnordered<_> =
        found.into_iter().map(|(tenant, namespace)| remove(writer.clone(), tenant, namespace, stay_until.get(&tenant).copied())).collect();
    removals.collect::<Vec<_>>().await.into_iter().collect()
}

/// Removes the pods of one tenant's copy. Movers end first, so that the kubelet can unmount the holders' volumes.
async fn remove(writer: Arc<Writer>, tenant: TenantId, namespace: Option<String>, stay_until: Option<Instant>) -> Result<(), Failed> {
    if let Some((namespace, until)) = namespace.as_ref().zip(stay_until) {
        let claims = Api::<PersistentVolumeClaim>::namespaced(writer.client.clone(), namespace);
        let claims = call("the tenant's claims", claims.list(&ListParams::default())).await?;
        let is_exclusive =
            claims.iter().filter_map(|it| it.spec.as_ref()?.access_modes.as_ref()).flatten().any(|it| it == "ReadWriteOncePod");
        while !is_exclusive && Instant::now() < until && !writer.store.read().namespaces.get(namespace).is_none_or(may_block_start) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    info!(%tenant, namespace, "removing the pods of a copy that has ended");
    let pods = CopyPods { writer, tenant, namespace: namespace.clone().unwrap_or_default() };
    pods.end(&pods.movers().await?).await?;
    if namespace.is_some() {
        pods.end(&pods.list(&pods.namespace).await?).await?;
        super::snapshots::remove_all_but_newest(&pods).await?;
        pods.annotate(ROOM_ANNOTATION, None).await?;
    }
    Ok(())
}

/// Whether a pod of the tenant may be waiting for the end or the room of a holder, or for a disk that a holder keeps attached to another node.
fn may_block_start(ns: &NamespaceState) -> bool {
    let (holders, own): (Vec<_>, Vec<_>) = ns.pods.values().partition(|pod| pod.is_named_holder);
    ns.awaits_holders
        || own.iter().any(|pod| {
            let mut sharing = holders.iter().filter(|holder| holder.claims.iter().any(|claim| pod.claims.contains(claim)));
            pod.cannot_start || pod.node.is_some() && sharing.any(|holder| holder.node != pod.node)
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube::object::pods::SlimPod;

    #[test]
    fn a_holder_blocks_a_pod_that_has_no_room_or_needs_its_disk_on_another_node() {
        let on = |node: Option<&str>| SlimPod { node: node.map(Box::from), claims: ["data".into()].into(), ..SlimPod::default() };
        let blocks = |pod: SlimPod| {
            let mut ns = NamespaceState::default();
            ns.pods.extend([("holder".into(), SlimPod { is_named_holder: true, ..on(Some("a")) }), ("db".into(), pod)]);
            may_block_start(&ns)
        };
        let unschedulable = SlimPod { cannot_start: true, ..on(None) };
        assert_eq!([on(None), on(Some("a")), on(Some("b")), unschedulable].map(blocks), [false, false, true, true]);
        assert!(may_block_start(&NamespaceState { awaits_holders: true, ..NamespaceState::default() }));
    }
}
