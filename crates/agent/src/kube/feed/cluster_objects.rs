//! Watches pods, nodes and volume attachments, which show whether anything may still write to a tenant's volumes. Also watches the secrets
//! of the template namespace, and the PersistentVolumes of shared disks.

use std::collections::{BTreeSet, HashMap};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::core::v1::{Node, PersistentVolume, Pod, Secret};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use kube::runtime::watcher;
use kube::{Api, Client, Resource, ResourceExt};
use roadstead_class::scales;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tracing::debug;

use super::LONGEST_PAUSE;
use crate::kube::disks::marks::{DISK_LABEL, MarkedDisk, tenant_of};
use crate::kube::object::forwarder;
use crate::kube::object::pods::SlimPod;
use crate::kube::object::secrets::{self, SlimSecret};
use crate::kube::observe::jobs::follow_run;
use crate::kube::record::VanishedPod;
use crate::kube::store::{Attachment, ClusterState, NamespaceState, Store};
use crate::watch_stream;

/// Names of these watches, in messages and in `ClusterState::listed`.
pub(crate) const LISTS: [&str; 5] = ["pods", "nodes", "volume attachments", "secrets to copy", "shared disks"];
/// What a node may need beyond a grace period: to learn of the deletion, to end a late `preStop` hook, and to kill the containers.
const TIME_TO_KILL: Duration = Duration::from_secs(5);

/// Starts the watches in `tasks`.
pub(crate) fn watch(store: &Arc<Store>, client: &Client, template_namespace: &str, tasks: &mut JoinSet<()>) {
    let all = watcher::Config::default;
    let (for_changes, for_deletions) = (store.clone(), store.clone());
    let pod_changed = move |_: &Store, pod: Pod| pod_changed(&for_changes, &pod);
    let pod_deleted = move |_: &Store, place: &Place| pod_deleted(&for_deletions, place);
    tasks.spawn(follow(store.clone(), Api::all(client.clone()), all(), LISTS[0], pod_changed, pod_deleted, known_pods));
    tasks.spawn(follow(store.clone(), Api::all(client.clone()), all(), LISTS[1], node_changed, node_deleted, known_nodes));
    let attachments = Api::all(client.clone());
    tasks.spawn(follow(store.clone(), attachments, all(), LISTS[2], attachment_changed, attachment_deleted, known_attachments));
    let templates = Api::namespaced(client.clone(), template_namespace);
    tasks.spawn(follow(store.clone(), templates, all(), LISTS[3], template_changed, template_deleted, known_templates));
    let volumes = Api::all(client.clone());
    tasks.spawn(follow(store.clone(), volumes, all().labels(DISK_LABEL), LISTS[4], disk_changed, disk_deleted, known_disks));
}

/// Namespace and name.
type Place = (String, String);

fn place<K: Resource>(object: &K) -> Place {
    (object.namespace().unwrap_or_default(), object.name_any())
}

/// Watches one kind of object. Updates the store after each event, even before a list is complete. At the end of a list, deletes the known
/// objects that the list did not contain.
async fn follow<K>(
    store: Arc<Store>,
    api: Api<K>,
    selected: watcher::Config,
    list: &'static str,
    changed: impl Fn(&Store, K) + Send,
    deleted: impl Fn(&Store, &Place) + Send,
    known: impl Fn(&ClusterState) -> Vec<Place> + Send,
) where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let mut listed = BTreeSet::new();
    let mut stream = watch_stream::events(api, selected, LONGEST_PAUSE).boxed();
    while let Some(event) = stream.next().await {
        match event {
            Ok(watcher::Event::Init) => listed.clear(),
            Ok(watcher::Event::InitApply(object)) => {
                listed.insert(place(&object));
                changed(&store, object);
            }
            Ok(watcher::Event::InitDone) => {
                let before = known(&store.read());
                before.iter().filter(|place| !listed.contains(*place)).for_each(|place| deleted(&store, place));
                listed = BTreeSet::new();
                if !store.read().listed.contains(list) {
                    store.change_shared(|cluster| {
                        cluster.listed.insert(list);
                    });
                }
            }
            Ok(watcher::Event::Apply(object)) => changed(&store, object),
            Ok(watcher::Event::Delete(object)) => deleted(&store, &place(&object)),
            Err(error) => debug!(%list, %error, "a watch failed and continues"),
        }
    }
}

fn pod_changed(store: &Arc<Store>, pod: &Pod) {
    if forwarder::is_pod(pod) {
        return;
    }
    let (namespace, name) = place(pod);
    let slim = SlimPod::of(pod);
    let is_known = store.read().namespaces.get(&namespace).and_then(|ns| ns.pods.get(name.as_str())).is_some_and(|known| *known == slim);
    if is_known {
        return;
    }
    store.change_namespaces(|cluster| {
        let ClusterState { namespaces, nodes, .. } = cluster;
        let (ns, uid) = (namespaces.entry(namespace.clone()).or_default(), slim.uid.clone());
        ns.has_no_pods = false;
        if slim.killed && !slim.claims.is_empty() && scales(slim.owner.split('/').next().unwrap_or_default()) {
            ns.killed.insert(slim.owner.clone());
        }
        // Another pod has the same name now, so the watch has missed the deletion of the earlier pod.
        if let Some(before) = ns.pods.insert(name.as_str().into(), slim).filter(|before| before.uid != uid) {
            keep_if_forced(store, &namespace, ns, &name, &before);
            keep_if_vanished(nodes, ns, &name, before);
        }
        follow_run(ns, &name);
        vec![namespace]
    });
}

/// Called for a pod that is no longer in the API. If its node is not ready, the pod was deleted by force, and its containers may still run
/// there. A pod that has succeeded has certainly ended, because only the pod's node reports a success.
pub(crate) fn keep_if_vanished(nodes: &HashMap<String, bool>, ns: &mut NamespaceState, name: &str, pod: SlimPod) {
    if pod.succeeded {
        return;
    }
    if let Some(node) = pod.node.filter(|node| nodes.get(&**node) == Some(&false)) {
        ns.vanished.insert(pod.uid.into(), VanishedPod { pod: name.to_owned(), node: node.into() });
    }
}

/// Called for a pod that is no longer in the API. A node reports the end of all containers before it removes a pod. Without this report, the
/// pod was deleted by force, and its containers may use their whole grace period.
fn keep_if_forced(store: &Arc<Store>, namespace: &str, ns: &mut NamespaceState, name: &str, pod: &SlimPod) {
    let is_of_tenant = ns.object.as_ref().is_some_and(|object| object.tenant.is_some()) && !pod.is_named_holder;
    let Some(seconds) = pod.grace_seconds.filter(|_| is_of_tenant) else { return };
    ns.forced.insert(pod.uid.clone(), name.to_owned());
    let (store, namespace, uid) = (store.clone(), namespace.to_owned(), pod.uid.clone());
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(seconds.into()) + TIME_TO_KILL).await;
        store.change_namespace(&namespace, |ns| drop(ns.forced.remove(&uid)));
    });
}

fn pod_deleted(store: &Arc<Store>, (namespace, name): &Place) {
    store.change_namespaces(|cluster| {
        let ClusterState { namespaces, nodes, .. } = cluster;
        let Some(ns) = namespaces.get_mut(namespace) else { return Vec::new() };
        if let Some(pod) = ns.pods.remove(name.as_str()) {
            keep_if_forced(store, namespace, ns, name, &pod);
            keep_if_vanished(nodes, ns, name, pod);
        }
        vec![namespace.clone()]
    });
}

fn known_pods(cluster: &ClusterState) -> Vec<Place> {
    let names =
        |(namespace, ns): (&String, &NamespaceState)| ns.pods.keys().map(|name| (namespace.clone(), name.to_string())).collect::<Vec<_>>();
    cluster.namespaces.iter().flat_map(names).collect()
}

fn node_changed(store: &Store, node: Node) {
    let conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let ready = conditions.into_iter().any(|condition| condition.type_ == "Ready" && condition.status == "True");
    set_node(store, &node.name_any(), Some(ready));
    let taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten()).filter(|taint| taint.effect != "PreferNoSchedule");
    store.set_taints(&node.name_any(), taints.map(|taint| taint.key.clone()).collect());
}

fn node_deleted(store: &Store, (_, name): &Place) {
    set_node(store, name, None);
    store.set_taints(name, Vec::new());
}

/// Stores whether a node is ready. `ready` is `None` if the node was deleted. If the node is ready or deleted, its vanished pods count as
/// ended. The kubelet of a ready node ends such pods, and operators may delete a Node only when its machine is off.
fn set_node(store: &Store, name: &str, ready: Option<bool>) {
    store.change_namespaces(|cluster| {
        let before = match ready {
            Some(ready) => cluster.nodes.insert(name.to_owned(), ready),
            None => cluster.nodes.remove(name),
        };
        if before == ready || ready == Some(false) {
            return Vec::new();
        }
        let recorded =
            |ns: &NamespaceState| ns.record.as_ref().is_some_and(|record| record.vanished.values().any(|vanished| vanished.node == name));
        let had_pods = |ns: &NamespaceState| recorded(ns) || ns.vanished.values().any(|vanished| vanished.node == name);
        let namespaces = cluster.namespaces.iter_mut().filter(|(_, ns)| had_pods(ns));
        namespaces.map(|(namespace, ns)| (namespace.clone(), ns.vanished.retain(|_, vanished| vanished.node != name)).0).collect()
    });
}

fn known_nodes(cluster: &ClusterState) -> Vec<Place> {
    cluster.nodes.keys().map(|name| (String::new(), name.clone())).collect()
}

fn attachment_changed(store: &Store, attachment: VolumeAttachment) {
    let Some(volume) = attachment.spec.source.persistent_volume_name.clone() else { return };
    let (name, attachment) = (attachment.name_any(), Attachment { volume, node: attachment.spec.node_name });
    if store.read().attachments.get(&name) != Some(&attachment) {
        store.change_namespaces(|cluster| {
            cluster.attachments.insert(name, attachment.clone());
            cluster.namespaces_using_volume(&attachment.volume)
        });
    }
}

fn attachment_deleted(store: &Store, (_, name): &Place) {
    store.change_namespaces(|cluster| {
        cluster.attachments.remove(name).map(|attached| cluster.namespaces_using_volume(&attached.volume)).unwrap_or_default()
    });
}

fn known_attachments(cluster: &ClusterState) -> Vec<Place> {
    cluster.attachments.keys().map(|name| (String::new(), name.clone())).collect()
}

fn template_changed(store: &Store, secret: Secret) {
    let data = serde_json::to_value(secret.data.clone().unwrap_or_default()).unwrap_or_default();
    let (name, slim) = (secret.name_any(), SlimSecret::new(secret.type_.as_deref(), secrets::hashes(&data)));
    if store.read().templates.get(&name) != Some(&slim) {
        store.change_shared(|cluster| drop(cluster.templates.insert(name, slim)));
    }
}

fn template_deleted(store: &Store, (_, name): &Place) {
    store.change_shared(|cluster| drop(cluster.templates.remove(name)));
}

fn known_templates(cluster: &ClusterState) -> Vec<Place> {
    cluster.templates.keys().map(|name| (cluster.template_namespace.clone(), name.clone())).collect()
}

fn disk_changed(store: &Store, volume: PersistentVolume) {
    store.set_disk(&volume.name_any(), tenant_of(&volume).map(|tenant| (tenant, MarkedDisk::of(&volume))));
}

fn disk_deleted(store: &Store, (_, name): &Place) {
    store.set_disk(name, None);
}

fn known_disks(cluster: &ClusterState) -> Vec<Place> {
    cluster.disks.values().flat_map(|disks| disks.keys()).map(|name| (String::new(), name.clone())).collect()
}
