//! Tests of the agent's inventory of a cluster, with a real API server. The tests create nodes and pods only as objects; no pod runs.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Node, PersistentVolume, Pod};
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding};
use k8s_openapi::api::storage::v1::{CSINode, StorageClass, VolumeAttachment};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::{Api, Client};
use roadstead_agent::interpreter::Uncounted;
use roadstead_agent::inventory::{Inventory, Options, Totals, UNLIMITED_ATTACHMENTS};
use roadstead_core::model::{Bytes, GrowthGroup, Millicores, PodSize, Pressure, TenantId};
use roadstead_tests::process::{HUNG_AFTER, until};
use roadstead_tests::testbed::{ControlPlane, Options as PlaneOptions};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const GIB: u64 = 1 << 30;
/// Namespaces of two tenants. The tests later treat the second namespace as an orphan.
const SHOP: &str = "shop-00000000000000a1";
const ORPHAN: &str = "lost-00000000000000a2";

/// An API server without two admission plugins that need controllers: one plugin adds taints to new nodes, the other plugin adds service
/// accounts to pods.
async fn plane() -> Result<ControlPlane> {
    let flags = vec!["--disable-admission-plugins=ServiceAccount,TaintNodesByCondition".to_owned()];
    ControlPlane::start(PlaneOptions { controllers: false, api_server_flags: flags, ..PlaneOptions::default() }).await
}

async fn create<K>(api: Api<K>, object: Value) -> Result<()>
where
    K: Clone + Serialize + DeserializeOwned + std::fmt::Debug,
{
    let object = serde_json::from_value(object).context("an object is malformed")?;
    api.create(&PostParams::default(), &object).await.with_context(|| format!("failed to create {object:?}"))?;
    Ok(())
}

fn condition(ready: bool) -> Value {
    json!({"conditions": [{"type": "Ready", "status": if ready { "True" } else { "False" }}]})
}

/// A node with 4 cores, 16 GiB and 110 pods.
async fn node(client: &Client, name: &str, ready: bool, spec: Value) -> Result<()> {
    let mut status = condition(ready);
    status["allocatable"] = json!({"cpu": "4", "memory": "16Gi", "pods": "110"});
    let labels = json!({"topology.kubernetes.io/zone": "zone-a"});
    create::<Node>(Api::all(client.clone()), json!({"metadata": {"name": name, "labels": labels}, "spec": spec, "status": status})).await
}

/// A pod that requests `amount` millicores of CPU and `amount` MiB of memory. If `node` is given, the pod is bound to this node.
async fn pod(client: &Client, namespace: &str, name: &str, node: Option<&str>, amount: u64) -> Result<()> {
    let requests = json!({"cpu": format!("{amount}m"), "memory": format!("{amount}Mi")});
    let mut spec = json!({"containers": [{"name": "main", "image": "any", "resources": {"requests": requests}}]});
    if let Some(node) = node {
        spec["nodeName"] = node.into();
    }
    create::<Pod>(Api::namespaced(client.clone(), namespace), json!({"metadata": {"name": name}, "spec": spec})).await
}

async fn namespace(client: &Client, name: &str, tenant: Option<&str>) -> Result<()> {
    let labels = tenant.map(|tenant| json!({"roadstead.dev/tenant": tenant}));
    create::<Namespace>(Api::all(client.clone()), json!({"metadata": {"name": name, "labels": labels}})).await
}

async fn patch_node(client: &Client, name: &str, subresource: Option<&str>, patch: Value) -> Result<()> {
    let nodes = Api::<Node>::all(client.clone());
    let (how, patch) = (PatchParams::default(), Patch::Strategic(patch));
    match subresource {
        Some(_) => nodes.patch_status(name, &how, &patch).await,
        None => nodes.patch(name, &how, &patch).await,
    }
    .with_context(|| format!("failed to patch {name}"))?;
    Ok(())
}

/// Waits until the inventory is as expected, and returns it.
async fn until_totals(inventory: &Inventory, what: &str, expected: impl Fn(&Totals) -> bool) -> Result<Arc<Totals>> {
    let mut changes = inventory.totals();
    let found = tokio::time::timeout(HUNG_AFTER, changes.wait_for(|totals| totals.as_ref().is_some_and(|totals| expected(totals)))).await;
    match found {
        Ok(totals) => totals.context("the inventory has ended")?.clone().context("the inventory has no totals"),
        Err(_) => anyhow::bail!("{what}: not within {HUNG_AFTER:?}; the last totals: {:#?}", inventory.totals().borrow()),
    }
}

fn others(totals: &Totals) -> (u64, u64) {
    (totals.facts.capacity.used_by_others.cpu.0, totals.facts.capacity.used_by_others.pods)
}

#[tokio::test]
async fn capacity_and_use_by_others_follow_nodes_pods_and_namespaces() -> Result<()> {
    let plane = plane().await?;
    let client = plane.client().await?;
    let taint = |effect: &str| json!({"taints": [{"key": "reserved", "value": "x", "effect": effect}]});
    node(&client, "open-1", true, json!({})).await?;
    node(&client, "open-2", true, taint("PreferNoSchedule")).await?;
    node(&client, "unready", false, json!({})).await?;
    node(&client, "cordoned", true, json!({"unschedulable": true})).await?;
    node(&client, "tainted", true, taint("NoSchedule")).await?;
    namespace(&client, SHOP, Some("00000000000000a1")).await?;
    namespace(&client, ORPHAN, Some("00000000000000a2")).await?;
    namespace(&client, "copy-of-shop", Some("00000000000000a1")).await?;
    for name in ["open-1", "open-2", "unready", "cordoned", "tainted"] {
        pod(&client, "kube-system", &format!("daemon-{name}"), Some(name), 100).await?;
    }
    pod(&client, SHOP, "web", Some("open-1"), 1_000).await?;
    pod(&client, ORPHAN, "web", Some("open-2"), 500).await?;
    pod(&client, "copy-of-shop", "web", Some("open-1"), 50).await?;
    pod(&client, "default", "unbound", None, 3_000).await?;
    pod(&client, "default", "ended", Some("open-1"), 2_000).await?;
    let ended = Patch::Strategic(json!({"status": {"phase": "Succeeded"}}));
    Api::<Pod>::namespaced(client.clone(), "default").patch_status("ended", &PatchParams::default(), &ended).await?;

    let inventory = Inventory::start(client.clone(), Options::default());
    let first = until_totals(&inventory, "the first totals", |_| true).await?;
    let uid = Api::<Namespace>::all(client.clone()).get("kube-system").await?.metadata.uid;
    assert_eq!(Some(&first.facts.uid), uid.as_ref());
    assert!(first.facts.version.starts_with("v1."), "{}", first.facts.version);
    assert_eq!((first.facts.nodes, first.facts.ready_nodes, first.census.open), (5, 4, 2));
    let allocatable = first.facts.capacity.allocatable;
    assert_eq!((allocatable.cpu, allocatable.memory, allocatable.pods), (Millicores(8_000), Bytes(32 * GIB), 220));
    assert_eq!(allocatable.attachments, 2 * UNLIMITED_ATTACHMENTS);
    assert_eq!(others(&first), (250, 3), "the DaemonSet's pods on open nodes, and that of a copy of a tenant's namespace");
    assert_eq!(first.census.zones.get("zone-a"), Some(&2));
    assert_eq!(first.census.taints.len(), 2, "{:?}", first.census.taints);
    // Free resources are rounded down to sixteenths of a node. So 2,850m of 4,000m are reported as 11 sixteenths, which are 2,750m.
    let room = first.facts.capacity.nodes.iter().map(|size| size.largest_free.cpu).min();
    assert_eq!(room, Some(Millicores(2_750)));

    inventory.count_as_others(Uncounted::Tenants(&[TenantId(0xa2)]));
    until_totals(&inventory, "an orphan counts as others", |totals| others(totals) == (750, 4)).await?;
    patch_node(&client, "unready", Some("status"), json!({"status": condition(true)})).await?;
    let more = until_totals(&inventory, "a node becomes ready", |totals| totals.census.open == 3).await?;
    assert_eq!((more.facts.capacity.allocatable.cpu, others(&more)), (Millicores(12_000), (850, 5)));
    patch_node(&client, "open-2", None, json!({"spec": {"unschedulable": true}})).await?;
    let less = until_totals(&inventory, "a node is cordoned", |totals| totals.census.open == 2).await?;
    assert_eq!((less.facts.capacity.allocatable.cpu, others(&less)), (Millicores(8_000), (250, 3)));
    patch_node(&client, "tainted", None, json!({"spec": {"taints": null}})).await?;
    until_totals(&inventory, "a taint is removed", |totals| totals.census.open == 3 && others(totals) == (350, 4)).await?;
    Api::<Node>::all(client.clone()).delete("open-1", &DeleteParams::default()).await?;
    until_totals(&inventory, "a node is deleted", |totals| totals.facts.nodes == 4 && others(totals) == (200, 2)).await?;
    let unlabelled = Patch::Merge(json!({"metadata": {"labels": {"roadstead.dev/tenant": null}}}));
    Api::<Namespace>::all(client.clone()).patch(SHOP, &PatchParams::default(), &unlabelled).await?;
    pod(&client, SHOP, "more", Some("unready"), 700).await?;
    until_totals(&inventory, "a namespace has lost its tenant", |totals| others(totals) == (900, 3)).await?;
    Ok(())
}

#[tokio::test]
async fn storage_is_reported_by_class_and_attachments_by_claim() -> Result<()> {
    let plane = plane().await?;
    let client = plane.client().await?;
    node(&client, "open", true, json!({})).await?;
    namespace(&client, SHOP, Some("00000000000000a1")).await?;
    let drivers = json!([{"name": "disk.example", "nodeID": "open", "topologyKeys": [], "allocatable": {"count": 25}}]);
    create::<CSINode>(Api::all(client.clone()), json!({"metadata": {"name": "open"}, "spec": {"drivers": drivers}})).await?;
    let class = |name: &str, provisioner: &str| json!({"metadata": {"name": name}, "provisioner": provisioner});
    create::<StorageClass>(Api::all(client.clone()), class("disk", "disk.example")).await?;
    create::<StorageClass>(Api::all(client.clone()), class("local", "kubernetes.io/no-provisioner")).await?;
    let volumes = Api::<PersistentVolume>::all(client.clone());
    for (name, class, size, claimed_in) in
        [("v1", "disk", "10Gi", Some(SHOP)), ("v2", "disk", "20Gi", Some("default")), ("v3", "local", "40Gi", None)]
    {
        let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["open"]}]});
        let volume = json!({
            "metadata": {"name": name},
            "spec": {
                "capacity": {"storage": size}, "storageClassName": class, "accessModes": ["ReadWriteOnce"], "local": {"path": "/any"},
                "claimRef": claimed_in.map(|namespace| json!({"namespace": namespace, "name": "any"})),
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            },
        });
        create(volumes.clone(), volume).await?;
        if claimed_in.is_some() {
            let spec = json!({"attacher": "disk.example", "nodeName": "open", "source": {"persistentVolumeName": name}});
            create::<VolumeAttachment>(Api::all(client.clone()), json!({"metadata": {"name": format!("a-{name}")}, "spec": spec})).await?;
        }
    }
    let declared = Options { storage: [("disk".to_owned(), 1_000 * GIB)].into(), ..Options::default() };
    let inventory = Inventory::start(client.clone(), declared);
    let first = until_totals(&inventory, "the first totals", |_| true).await?;
    let (allocatable, used) = (first.facts.capacity.allocatable, first.facts.capacity.used_by_others);
    assert_eq!((allocatable.storage, used.storage), (Bytes(1_040 * GIB), Bytes(20 * GIB)));
    assert_eq!((allocatable.attachments, used.attachments), (25, 1));
    // Volumes that belong to a tenant, but that the tenant no longer uses, count as used by others.
    inventory.count_as_others(Uncounted::Volumes(["v1".into()].into()));
    let used = until_totals(&inventory, "a volume is detached", |totals| totals.facts.capacity.used_by_others.attachments == 2).await?;
    assert_eq!(used.facts.capacity.used_by_others.storage, Bytes(30 * GIB));
    inventory.count_as_others(Uncounted::Volumes([].into()));
    until_totals(&inventory, "the volume is used again", |totals| totals.facts.capacity.used_by_others.attachments == 1).await?;
    patch_node(&client, "open", None, json!({"spec": {"unschedulable": true}})).await?;
    let closed = until_totals(&inventory, "the node is cordoned", |totals| totals.census.open == 0).await?;
    assert_eq!(closed.facts.capacity.allocatable.storage, Bytes(1_000 * GIB));
    assert_eq!((closed.facts.capacity.allocatable.attachments, closed.facts.capacity.used_by_others.attachments), (0, 0));
    Ok(())
}

/// The ConfigMap in which cluster-autoscaler reports its status. `most` is the largest number of nodes of the first group.
fn autoscaler(most: u32) -> Value {
    let status = format!(
        "time: 2026-01-05 10:11:12.131415161 +0000 UTC
autoscalerStatus: Running
clusterWide:
  health: {{status: Healthy}}
nodeGroups:
- name: eu-apps-7
  health:
    status: Healthy
    nodeCounts: {{registered: {{total: 2, ready: 2, notStarted: 0}}}}
    cloudProviderTarget: 2
    minSize: 1
    maxSize: {most}
  scaleUp: {{status: NoActivity}}
- name: eu-gpu-1
  health: {{status: Healthy, cloudProviderTarget: 0, minSize: 0, maxSize: 2}}
  scaleUp: {{status: Backoff}}
"
    );
    json!({"metadata": {"name": "cluster-autoscaler-status"}, "data": {"status": status}})
}

/// A node pool of Karpenter that already has some nodes.
async fn node_pool(client: &Client, name: &str) -> Result<()> {
    let definition = json!({"metadata": {"name": "nodepools.karpenter.sh"}, "spec": {
        "group": "karpenter.sh", "scope": "Cluster", "names": {"kind": "NodePool", "plural": "nodepools"},
        "versions": [{"name": "v1", "served": true, "storage": true,
            "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}});
    create::<CustomResourceDefinition>(Api::all(client.clone()), definition).await?;
    let kind = ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk("karpenter.sh", "v1", "NodePool"), "nodepools");
    let pools: Api<DynamicObject> = Api::all_with(client.clone(), &kind);
    let pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": name},
        "spec": {"limits": {"cpu": "100", "memory": "400Gi"}}, "status": {"resources": {"cpu": "12", "memory": "48Gi", "nodes": "3"}}});
    until("the pool is created", || async { create(pools.clone(), pool.clone()).await }).await
}

#[tokio::test]
async fn nodes_and_possible_growth_of_a_cluster_are_reported() -> Result<()> {
    let plane = plane().await?;
    let client = plane.client().await?;
    let taint = |effect: &str| json!({"taints": [{"key": "reserved", "value": "x", "effect": effect}]});
    node(&client, "apps-1", true, json!({})).await?;
    node(&client, "apps-2", true, taint("PreferNoSchedule")).await?;
    node(&client, "tainted", true, taint("NoSchedule")).await?;
    let label = |name: &str, value: &str| json!({"metadata": {"labels": {name: value}}});
    for name in ["apps-1", "apps-2"] {
        patch_node(&client, name, None, label("node.cluster.x-k8s.io/node-pool", "apps")).await?;
    }
    patch_node(&client, "apps-2", None, label("topology.kubernetes.io/zone", "zone-b")).await?;
    let short = |kind: &str, is_short: &str| json!({"status": {"conditions": [{"type": kind, "status": is_short}]}});
    patch_node(&client, "apps-1", Some("status"), short("MemoryPressure", "True")).await?;
    patch_node(&client, "tainted", Some("status"), short("DiskPressure", "True")).await?;
    // The smallest node of a group determines the expected size of new nodes.
    patch_node(&client, "apps-2", Some("status"), json!({"status": {"allocatable": {"cpu": "2", "memory": "8Gi"}}})).await?;
    let maps = Api::<ConfigMap>::namespaced(client.clone(), "kube-system");
    create(maps.clone(), autoscaler(5)).await?;
    node_pool(&client, "spot").await?;

    let inventory = Inventory::start(client.clone(), Options::default());
    let facts = until_totals(&inventory, "the first totals", |_| true).await?.facts.clone();
    let counted: Vec<(PodSize, u32)> = facts.growth.nodes.iter().map(|node| (node.allocatable, node.count)).collect();
    assert_eq!(counted, [(PodSize { cpu: Millicores(2_000), memory: Bytes(8 * GIB) }, 3)], "two of the five possible nodes exist already");
    let details = facts.details;
    assert_eq!(details.open_nodes, 2);
    assert_eq!(details.zones, [("zone-a".to_owned(), 1), ("zone-b".to_owned(), 1)]);
    assert_eq!(details.taints, [("reserved=x:PreferNoSchedule".to_owned(), 1), ("reserved=x:NoSchedule".to_owned(), 1)]);
    assert_eq!(details.pressure, Pressure { memory: 1, disk: 1, pids: 0 });
    let size = |cpu: u64, gib: u64| PodSize { cpu: Millicores(cpu), memory: Bytes(gib * GIB) };
    let group = |name: &str, nodes, room, held_back| GrowthGroup { name: name.to_owned(), nodes, room, held_back };
    let groups = |nodes: u32, room: PodSize| {
        let gpu = group("eu-gpu-1", Some(2), None, true);
        [group("eu-apps-7", Some(nodes), Some(room), false), gpu, group("spot", None, Some(size(88_000, 352)), false)]
    };
    assert_eq!(details.growth.groups, groups(3, size(6_000, 24)));
    assert_eq!(details.growth.room, size(94_000, 376));

    // Even changes that influence no decision are reported.
    patch_node(&client, "apps-1", Some("status"), short("MemoryPressure", "False")).await?;
    until_totals(&inventory, "the pressure has ended", |totals| {
        totals.facts.details.pressure == Pressure { disk: 1, ..Pressure::default() }
    })
    .await?;
    maps.patch("cluster-autoscaler-status", &PatchParams::default(), &Patch::Merge(autoscaler(3))).await?;
    let less = until_totals(&inventory, "a group may grow less", |totals| totals.facts.details.growth.room == size(90_000, 360)).await?;
    assert_eq!(less.facts.details.growth.groups, groups(1, size(2_000, 8)));
    assert_eq!(less.facts.growth.nodes.iter().map(|node| node.count).sum::<u32>(), 1);
    maps.delete("cluster-autoscaler-status", &DeleteParams::default()).await?;
    let left = until_totals(&inventory, "the autoscaler is removed", |totals| totals.facts.details.growth.groups.len() == 1).await?;
    assert_eq!(left.facts.details.growth.room, size(88_000, 352));
    Ok(())
}

#[tokio::test]
async fn an_expired_watch_lists_again_and_misses_no_change() -> Result<()> {
    let mut plane = plane().await?;
    let client = plane.client().await?;
    node(&client, "open", true, json!({})).await?;
    for number in 0..1_200 {
        // Create so many pods that a list has more than two pages.
        pod(&client, "default", &format!("pod-{number}"), Some("open"), 1).await?;
    }
    let inventory = Inventory::start(client.clone(), Options::default());
    let first = until_totals(&inventory, "the first totals", |_| true).await?;
    assert_eq!((others(&first), inventory.pod_lists()), ((1_200, 1_200), 1));
    // A restarted API server forgets earlier events. One more write before the restart ensures that the watches on pods expire.
    let map = json!({"metadata": {"name": "later"}});
    create::<ConfigMap>(Api::namespaced(client.clone(), "default"), map).await?;
    plane.restart_api_server().await?;
    let pods = Api::<Pod>::namespaced(client.clone(), "default");
    for number in 0..100 {
        pods.delete(&format!("pod-{number}"), &DeleteParams::default().grace_period(0)).await?;
    }
    pod(&client, "default", "late", Some("open"), 500).await?;
    until_totals(&inventory, "the changes are counted", |totals| others(totals) == (1_600, 1_101)).await?;
    until("pods are listed again", || async {
        ensure!(inventory.pod_lists() > 1, "pods were listed once");
        Ok(())
    })
    .await?;
    pods.delete("late", &DeleteParams::default().grace_period(0)).await?;
    until_totals(&inventory, "the new watch reports changes", |totals| others(totals) == (1_100, 1_100)).await?;
    Ok(())
}

#[tokio::test]
async fn the_inventory_works_without_kinds_that_it_may_not_read() -> Result<()> {
    let plane = plane().await?;
    let client = plane.client().await?;
    node(&client, "open", true, json!({})).await?;
    let verbs = json!(["list", "watch"]);
    let rules = json!([{"apiGroups": [""], "resources": ["namespaces", "nodes", "pods", "persistentvolumes"], "verbs": verbs}]);
    create::<ClusterRole>(Api::all(client.clone()), json!({"metadata": {"name": "least"}, "rules": rules})).await?;
    let to = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "least"});
    let subject = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "looker"});
    let binding = json!({"metadata": {"name": "least"}, "roleRef": to, "subjects": [subject]});
    create::<ClusterRoleBinding>(Api::all(client.clone()), binding).await?;
    let inventory = Inventory::start(plane.client_as("looker", &[]).await?, Options::default());
    let first = until_totals(&inventory, "the first totals", |_| true).await?;
    let size = PodSize { cpu: Millicores(4_000), memory: Bytes(16 * GIB) };
    let sizes: Vec<_> = first.facts.capacity.nodes.iter().map(|node| (node.allocatable, node.largest_free, node.count)).collect();
    assert_eq!(sizes, [(size, size, 1)]);
    Ok(())
}
