//! Removes the pods of copies that have ended, and the room that these copies added to the tenant's quota.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use roadstead_core::model::TenantId;
use tracing::{debug, info};

use super::Copies;
use super::manifests::MOVER_NAMESPACE;
use super::pods::CopyPods;
use super::room::ROOM_ANNOTATION;
use crate::interpreter::Failed;
use crate::kube::actions::Writer;
use crate::kube::object::labels::{MOVES_LABEL, parse_tenant};
use crate::kube::requests::call;

/// How often the pods are checked even if no copy has ended, for example because a pod could not be deleted.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Runs until it is aborted. Removes nothing before the first intent has arrived.
pub(crate) async fn keep(writer: Arc<Writer>, copies: Arc<Copies>) {
    let mut active = copies.active.subscribe();
    loop {
        let now = active.borrow_and_update().clone();
        let check = async {
            if let Some(now) = now
                && let Err(error) = remove_ended(&writer, |tenant| !now.contains_key(tenant)).await
            {
                debug!(%error, "the pods of ended copies cannot be removed; trying again");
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

async fn remove_ended(writer: &Arc<Writer>, has_ended: impl Fn(&TenantId) -> bool) -> Result<(), Failed> {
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
    let removals: FuturesUnordered<_> = found.into_iter().map(|(tenant, namespace)| remove(writer.clone(), tenant, namespace)).collect();
    removals.collect::<Vec<_>>().await.into_iter().collect()
}

/// Removes the pods of one tenant's copy. Movers end first, so that the kubelet can unmount the holders' volumes.
async fn remove(writer: Arc<Writer>, tenant: TenantId, namespace: Option<String>) -> Result<(), Failed> {
    info!(%tenant, namespace, "removing the pods of a copy that has ended");
    let pods = CopyPods { writer, tenant, namespace: namespace.clone().unwrap_or_default() };
    pods.end(&pods.movers().await?).await?;
    if namespace.is_some() {
        pods.end(&pods.holders().await?).await?;
        pods.annotate(ROOM_ANNOTATION, None).await?;
    }
    Ok(())
}
