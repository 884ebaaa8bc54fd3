//! Watches the kinds of objects that tenants consist of: the required kinds, and the kinds that classes contain.
//!
//! A watch that has fallen too far behind, or has lost its API server, lists its objects again. After any other error, it continues from
//! the last event. The pause grows with each error. During the pause, the store keeps the last known state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use kube::api::{ApiResource, DynamicObject};
use kube::core::GroupVersionKind;
use kube::discovery::Scope;
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt};
use roadstead_class::TENANT_LABEL;
use tokio::task::JoinSet;
use tracing::{debug, warn};

use super::LONGEST_PAUSE;
use crate::kube::errors;
use crate::kube::kind::Kind;
use crate::kube::object::version;
use crate::kube::store::{KindId, NAMESPACE, Served, Store};
use crate::watch_stream;

/// Pause before the agent checks again whether the cluster serves a kind.
const DISCOVER_EVERY: Duration = Duration::from_secs(15);

/// Starts to watch these kinds, except those that are watched already.
pub(crate) fn watch(store: &Arc<Store>, client: &Client, kinds: impl IntoIterator<Item = Kind>, tasks: &mut JoinSet<()>) {
    for kind in kinds {
        if let Some(kind) = store.add(kind) {
            tasks.spawn(watch_while_served(store.clone(), client.clone(), kind));
        }
    }
}

/// How the cluster serves a kind.
enum Discovered {
    NotServed,
    Namespaced(ApiResource),
    /// Objects without a namespace cannot belong to a tenant.
    ClusterScoped,
}

async fn discover(client: &Client, store: &Store, kind: KindId) -> Result<Discovered, kube::Error> {
    let wanted = store.read().kinds[kind].kind.clone();
    let (group, version) = wanted.api_version.split_once('/').unwrap_or(("", &wanted.api_version));
    let found = kube::discovery::pinned_kind(client, &GroupVersionKind::gvk(group, version, &wanted.kind)).await;
    match found {
        Ok((_, capabilities)) if kind != NAMESPACE && capabilities.scope == Scope::Cluster => Ok(Discovered::ClusterScoped),
        Ok((resource, _)) => Ok(Discovered::Namespaced(resource)),
        Err(kube::Error::Discovery(_)) => Ok(Discovered::NotServed),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(Discovered::NotServed),
        Err(error) => Err(error),
    }
}

/// Watches a kind whenever the cluster serves it. Runs until it is aborted.
async fn watch_while_served(store: Arc<Store>, client: Client, kind: KindId) {
    loop {
        match discover(&client, &store, kind).await {
            Ok(Discovered::Namespaced(resource)) => {
                store.change_shared(|cluster| cluster.kinds[kind].resource = Some(resource.clone()));
                if let Err(error) = watch_kind(&store, &client, kind, &resource).await {
                    debug!(kind = %resource.kind, %error, "the cluster no longer serves a kind");
                }
            }
            Ok(Discovered::NotServed) => not_listed(&store, kind, Served::Missing),
            Ok(Discovered::ClusterScoped) => {
                let Kind { api_version, kind: what } = store.read().kinds[kind].kind.clone();
                let why = format!(
                    "{what} ({api_version}) objects have no namespace, so they cannot belong to a tenant; let the cluster's operators create them"
                );
                not_listed(&store, kind, Served::Broken(why));
            }
            Err(error) => {
                let what = store.read().kinds[kind].kind.kind.clone();
                if store.read().kinds[kind].served != Served::Listed {
                    not_listed(&store, kind, Served::Broken(errors::api_error(error, &what).to_string()));
                }
            }
        }
        tokio::time::sleep(DISCOVER_EVERY).await;
    }
}

fn not_listed(store: &Store, kind: KindId, served: Served) {
    if store.read().kinds[kind].served == served {
        return;
    }
    if served == Served::Missing {
        store.list_done(kind, &BTreeSet::new());
    }
    store.set_served(kind, served);
}

/// Watches a kind until the cluster no longer serves it.
async fn watch_kind(store: &Store, client: &Client, kind: KindId, resource: &ApiResource) -> Result<(), watcher::Error> {
    let api: Api<DynamicObject> = Api::all_with(client.clone(), resource);
    // For these kinds, objects without a tenant's label matter, too. A namespace without the label may have the name that a tenant's
    // namespace needs. The label of a claim may have been removed by hand.
    let all = matches!(resource.kind.as_str(), "Namespace" | "PersistentVolumeClaim");
    let config = if all { watcher::Config::default() } else { watcher::Config::default().labels(TENANT_LABEL) };
    let mut listed = BTreeSet::new();
    let mut stream = watch_stream::events(api, config, LONGEST_PAUSE).boxed();
    loop {
        match stream.try_next().await {
            Ok(Some(watcher::Event::Init)) => {
                listed.clear();
                store.list_began(kind);
            }
            Ok(Some(watcher::Event::InitApply(object))) => {
                listed.insert((object.namespace().unwrap_or_default(), object.name_any()));
                store.put(kind, object, false);
            }
            Ok(Some(watcher::Event::InitDone)) => store.list_done(kind, &std::mem::take(&mut listed)),
            Ok(Some(watcher::Event::Apply(object))) => store.put(kind, object, false),
            Ok(Some(watcher::Event::Delete(object))) => {
                let version = version(object.metadata.resource_version.as_deref());
                store.remove(kind, object.metadata.namespace.as_deref(), object.name_any().as_str(), version);
            }
            Ok(None) => return Ok(()),
            Err(error) => {
                let status = match &error {
                    watcher::Error::InitialListFailed(kube::Error::Api(status))
                    | watcher::Error::WatchStartFailed(kube::Error::Api(status)) => Some(status.clone()),
                    watcher::Error::InitialListFailed(_)
                    | watcher::Error::WatchStartFailed(_)
                    | watcher::Error::WatchError(_)
                    | watcher::Error::WatchFailed(_)
                    | watcher::Error::NoResourceVersion => None,
                };
                if status.as_ref().is_some_and(|status| status.code == 404) {
                    return Err(error);
                }
                if store.read().kinds[kind].served != Served::Listed {
                    let objects = format!("{} objects", resource.kind);
                    let why = match status {
                        Some(status) => errors::api_error(kube::Error::Api(status), &objects).to_string(),
                        None => format!("{objects} cannot be listed: {error}"),
                    };
                    // Only the first failure is logged, because each retry may fail with another message.
                    if !matches!(store.read().kinds[kind].served, Served::Broken(_)) {
                        warn!(kind = %resource.kind, why, "a kind cannot be listed");
                    }
                    not_listed(store, kind, Served::Broken(why));
                }
            }
        }
    }
}
