//! Sends the lookups that comparisons need. Each lookup is sent once, and is retried if it fails.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client};
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{debug, warn};

use crate::interpreter::Failed;
use crate::kube::object::forwarder;
use crate::kube::object::pods::SlimPod;
use crate::kube::record::core_object;
use crate::kube::requests::{api, call, call_opt};
use crate::kube::store::{Lookup, POD, Store};

/// The pause before a failed lookup is retried.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// After this number of failures, a warning about the lookup is logged.
const WARN_AFTER: u32 = 5;
/// How many lookups are sent at a time.
const CONCURRENT: usize = 8;

/// Lookups that are waiting or being sent.
#[derive(Debug, Default)]
pub(crate) struct LookupQueue {
    pending: Mutex<BTreeMap<Lookup, Pending>>,
    wake: Notify,
}

/// A lookup without a result.
#[derive(Debug)]
struct Pending {
    /// When the lookup may be sent; `None` while it is being sent.
    at: Option<Instant>,
    failures: u32,
}

impl LookupQueue {
    /// Adds lookups. A lookup that is already in the queue stays unchanged.
    pub(crate) fn add(&self, lookups: Vec<Lookup>) {
        let now = Instant::now();
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        for lookup in lookups {
            pending.entry(lookup).or_insert(Pending { at: Some(now), failures: 0 });
        }
        drop(pending);
        self.wake.notify_one();
    }

    /// Waits until a lookup is due. If several lookups are due, returns the lookup that has been due for the longest time. Therefore a
    /// lookup that keeps failing never delays other lookups.
    async fn next(&self) -> Lookup {
        loop {
            let Some((lookup, at)) = self.first() else {
                self.wake.notified().await;
                continue;
            };
            if at > Instant::now() {
                let _another_may_be_due = tokio::time::timeout_at(at, self.wake.notified()).await;
            } else if self.start(&lookup) {
                // Wakes the next worker, because more lookups may be due.
                self.wake.notify_one();
                return lookup;
            }
        }
    }

    fn first(&self) -> Option<(Lookup, Instant)> {
        let pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        let waiting = pending.iter().filter_map(|(lookup, pending)| Some((lookup, pending.at?)));
        waiting.min_by_key(|(_, at)| *at).map(|(lookup, at)| (lookup.clone(), at))
    }

    /// Marks a lookup as being sent. Returns false if another worker already sends it.
    fn start(&self, lookup: &Lookup) -> bool {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        pending.get_mut(lookup).is_some_and(|pending| pending.at.take().is_some())
    }

    fn finish(&self, lookup: &Lookup) {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner).remove(lookup);
    }

    /// Schedules the retry of a failed lookup.
    fn retry(&self, lookup: &Lookup, error: &Failed) {
        if let Some(pending) = self.pending.lock().unwrap_or_else(PoisonError::into_inner).get_mut(lookup) {
            (pending.at, pending.failures) = (Some(Instant::now() + RETRY_AFTER), pending.failures.saturating_add(1));
            if pending.failures == WARN_AFTER {
                let Lookup { tenant, namespace, kind, name } = lookup;
                warn!(%tenant, namespace, kind, name, %error, "cannot read an object: its tenant's state is not reported until this works");
            }
        }
        self.wake.notify_one();
    }
}

/// Sends the lookups in the queue, [`CONCURRENT`] at a time. Runs until it is aborted.
pub(crate) async fn run(client: Client, store: Arc<Store>, queue: Arc<LookupQueue>) {
    futures::future::join_all((0..CONCURRENT).map(|_| send_one_by_one(&client, &store, &queue))).await;
}

async fn send_one_by_one(client: &Client, store: &Store, queue: &LookupQueue) {
    loop {
        let lookup = queue.next().await;
        if let Err(error) = send(client, store, queue, &lookup).await {
            debug!(%error, "a lookup failed and is retried");
            queue.retry(&lookup, &error);
        }
    }
}

/// Sends a lookup. The lookup must leave the queue before its result is stored. Storing the result triggers the tenant's next comparison,
/// which may add the lookup again.
async fn send(client: &Client, store: &Store, queue: &LookupQueue, lookup: &Lookup) -> Result<(), Failed> {
    if lookup.kind == POD {
        let before = store.changes(&lookup.namespace);
        let has_pods = has_pods(client, store, &lookup.namespace).await?;
        queue.finish(lookup);
        // If the namespace has pods, the watch has not reported them yet. The next comparison adds the lookup again if necessary.
        if !has_pods {
            store.has_no_pods(lookup, before);
        }
        return Ok(());
    }
    let id = core_object(lookup.kind, &lookup.name);
    let (kind, api) = api(client, store, &id, &lookup.namespace)?;
    let object = call_opt(&id.to_string(), api.get(&lookup.name)).await?;
    queue.finish(lookup);
    store.looked_up(lookup, kind, object);
    Ok(())
}

/// Whether a namespace has pods, apart from the forwarder, lingering pods, and the pods that keep volumes mounted while they are copied.
async fn has_pods(client: &Client, store: &Store, namespace: &str) -> Result<bool, Failed> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let listed = call("pods", pods.list(&ListParams::default())).await?;
    let cluster = store.read();
    let is_holder = |uid: &str| cluster.namespaces.get(namespace).is_some_and(|ns| ns.is_holder(uid));
    Ok(listed
        .items
        .iter()
        .filter(|pod| !forwarder::is_pod(pod) && !SlimPod::of(pod).lingers)
        .any(|pod| !pod.metadata.uid.as_deref().is_some_and(is_holder)))
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::TenantId;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lookup_that_keeps_failing_never_delays_others() {
        let lookup = |name: &str| Lookup { tenant: TenantId(1), namespace: "acme".to_owned(), kind: "Secret", name: name.to_owned() };
        let (queue, began) = (LookupQueue::default(), Instant::now());
        queue.add(vec![lookup("a"), lookup("b")]);
        assert_eq!(queue.next().await, lookup("a"));
        queue.retry(&lookup("a"), &Failed::Refused("not now".to_owned()));
        // Every comparison adds the lookup again, which does not change the time of its retry.
        queue.add(vec![lookup("a")]);
        assert_eq!(queue.next().await, lookup("b"));
        queue.finish(&lookup("b"));
        assert_eq!(began.elapsed(), Duration::ZERO);
        assert_eq!(queue.next().await, lookup("a"));
        assert_eq!(began.elapsed(), RETRY_AFTER);
        queue.finish(&lookup("a"));
        queue.add(vec![lookup("c")]);
        assert_eq!(queue.next().await, lookup("c"));
    }
}
