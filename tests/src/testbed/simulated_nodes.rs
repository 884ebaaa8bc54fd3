//! Simulated nodes without processes. A pod that is bound to such a node gets the phase `Running` at once, or `Succeeded` if the pod
//! belongs to a Job.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::{ContainerState, ContainerStateTerminated, Node, Pod, Taint};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use tokio::sync::oneshot;

use super::control_plane::ControlPlane;
use super::identity::Identities;
use crate::process::until;

/// The first pod's address. The next 4 million addresses are outside of all Service ranges.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 128, 0, 1);
/// Number of requests that are sent at the same time.
const AT_ONCE: usize = 16;
/// The label that marks nodes that were created together.
const POOL: &str = "testbed/pool";
/// Interval of the nodes' heartbeats. Without them, kube-controller-manager regards a node as lost after 50 s.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// Simulated nodes. Dropping this value ends the simulation: the nodes send no more heartbeats, and new pods do not run.
pub struct SimulatedNodes {
    client: Client,
    names: Names,
    /// Dropping this sender ends the simulation.
    _running: oneshot::Sender<()>,
}

/// The names of the simulated nodes. Other nodes of the cluster are real.
type Names = Arc<Mutex<BTreeSet<String>>>;

/// The properties of a node.
#[derive(Clone, Debug, Default)]
pub struct NodeShape {
    /// Allocatable resources, such as `cpu: "4"`, `memory: 16Gi`, `pods: "110"`. The capacity is the same.
    pub allocatable: BTreeMap<String, Quantity>,
    /// Labels besides `kubernetes.io/hostname`.
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<Taint>,
}

impl NodeShape {
    /// A node for 110 pods with these cores and GiB of memory.
    #[must_use]
    pub fn of(cores: u32, gibibytes: u32) -> Self {
        let allocatable = [("cpu", cores.to_string()), ("memory", format!("{gibibytes}Gi")), ("pods", "110".to_owned())];
        Self { allocatable: allocatable.map(|(name, text)| (name.to_owned(), Quantity(text))).into(), ..Self::default() }
    }
}

impl SimulatedNodes {
    /// Starts the simulation for a control plane, without nodes.
    ///
    /// # Errors
    /// If no client can be created.
    pub async fn start(plane: &ControlPlane) -> Result<Self> {
        let names = Names::default();
        let (running, dropped) = oneshot::channel();
        let (kubeconfig, simulated) = (plane.kubeconfig().to_owned(), names.clone());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("failed to make a runtime")?;
        // Run the simulation on a separate thread, because a test may block the thread of its runtime.
        std::thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    _ = dropped => {}
                    result = simulate(&kubeconfig, &simulated) => eprintln!("the simulation of nodes has ended: {result:?}"),
                }
            });
        });
        Ok(Self { client: plane.client().await?, names, _running: running })
    }

    /// Creates nodes of one shape, named `<prefix>-0`, `<prefix>-1`..., and waits until pods can be bound to all of them.
    ///
    /// # Errors
    /// If a node cannot be created or does not become ready.
    pub async fn add_nodes(&self, prefix: &str, count: usize, shape: &NodeShape) -> Result<()> {
        self.add_each(prefix, &vec![shape.clone(); count]).await
    }

    /// Creates a node of each shape, named `<prefix>-0`, `<prefix>-1`..., and waits until pods can be bound to all of them.
    ///
    /// # Errors
    /// If a node cannot be created or does not become ready.
    pub async fn add_each(&self, prefix: &str, shapes: &[NodeShape]) -> Result<()> {
        let (nodes, count): (Api<Node>, _) = (Api::all(self.client.clone()), shapes.len());
        let names = shapes.iter().enumerate().map(|(number, _)| format!("{prefix}-{number}"));
        self.names.lock().unwrap_or_else(PoisonError::into_inner).extend(names);
        let made = futures::stream::iter(shapes.iter().enumerate()).map(|(number, shape)| {
            let (nodes, node) = (nodes.clone(), node(&format!("{prefix}-{number}"), prefix, shape));
            async move { nodes.create(&PostParams::default(), &node?).await.context("failed to create a node") }
        });
        made.buffer_unordered(AT_ONCE).try_for_each(|_| async { Ok(()) }).await?;
        let own = ListParams::default().labels(&format!("{POOL}={prefix}"));
        until("the nodes are ready", || async {
            let ready = nodes.list(&own).await?.iter().filter(|node| is_ready(node) && !is_new(node)).count();
            ensure!(ready == count, "{ready} of {count} nodes are ready");
            Ok(())
        })
        .await
    }
}

fn node(name: &str, pool: &str, shape: &NodeShape) -> Result<Node> {
    let mut labels = shape.labels.clone();
    labels.extend([("kubernetes.io/hostname", name), (POOL, pool)].map(|(label, value)| (label.to_owned(), value.to_owned())));
    serde_json::from_value(json!({
        "metadata": {"name": name, "labels": labels},
        "spec": {"taints": shape.taints},
        "status": {"allocatable": shape.allocatable, "capacity": shape.allocatable, "conditions": [ready()]},
    }))
    .context("a node is malformed")
}

/// The condition `Ready` with a new heartbeat.
fn ready() -> serde_json::Value {
    json!({"type": "Ready", "status": "True", "lastHeartbeatTime": Timestamp::now().to_string()})
}

/// Whether a node has the condition `Ready`.
pub(super) fn is_ready(node: &Node) -> bool {
    let conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.filter(|condition| condition.type_ == "Ready").any(|condition| condition.status == "True")
}

/// Whether a node still has the taint of new nodes, which kube-controller-manager removes.
fn is_new(node: &Node) -> bool {
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    taints.any(|taint| taint.key == "node.kubernetes.io/not-ready")
}

/// Runs pods and sends heartbeats, until the watch ends.
async fn simulate(kubeconfig: &Path, names: &Names) -> Result<()> {
    let client = Identities::client(kubeconfig).await?;
    let heartbeats = async {
        loop {
            tokio::time::sleep(HEARTBEAT).await;
            let all = names.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let nodes: Api<Node> = Api::all(client.clone());
            let beats = futures::stream::iter(all).for_each_concurrent(AT_ONCE, |name| {
                let (nodes, patch) = (nodes.clone(), Patch::Strategic(json!({"status": {"conditions": [ready()]}})));
                // An error means that the node was deleted or the API server does not answer. The next heartbeat follows soon.
                async move { drop(nodes.patch_status(&name, &PatchParams::default(), &patch).await) }
            });
            beats.await;
        }
    };
    let bound = watcher::Config::default().fields("spec.nodeName!=");
    let pods = watcher(Api::<Pod>::all(client.clone()), bound).default_backoff().touched_objects();
    let addresses = AtomicU32::new(FIRST_ADDRESS.into());
    let run = pods.for_each_concurrent(AT_ONCE, |pod| async {
        // The watch continues after an error.
        let Ok(pod) = pod else { return };
        let node = pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default();
        if names.lock().unwrap_or_else(PoisonError::into_inner).contains(&node) {
            let api = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
            // An error means that the pod was deleted in the meantime.
            drop(advance(&api, &pod, &addresses).await);
        }
    });
    tokio::select! {
        () = heartbeats => {}
        () = run => {}
    }
    Ok(())
}

/// Moves a pod to its next state, as a kubelet would: starts it, ends it, or does nothing.
async fn advance(pods: &Api<Pod>, pod: &Pod, addresses: &AtomicU32) -> kube::Result<()> {
    let name = pod.name_any();
    if pod.metadata.deletion_timestamp.is_some() {
        // A kubelet reports the end of the containers before it removes a pod.
        let mut containers = pod.status.iter().flat_map(|status| status.container_statuses.clone()).flatten().collect::<Vec<_>>();
        let ended = ContainerState { terminated: Some(ContainerStateTerminated::default()), ..ContainerState::default() };
        containers.iter_mut().for_each(|container| (container.state, container.ready) = (Some(ended.clone()), false));
        pods.patch_status(&name, &PatchParams::default(), &Patch::Merge(json!({"status": {"containerStatuses": containers}}))).await?;
        return pods.delete(&name, &DeleteParams::default().grace_period(0)).await.map(drop);
    }
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    if phase.is_some_and(|phase| phase != "Pending") {
        return Ok(());
    }
    let now = Timestamp::now().to_string();
    let has_ended = pod.owner_references().iter().any(|owner| owner.kind == "Job");
    let (phase, is_ready, state) = if has_ended {
        ("Succeeded", "False", json!({"terminated": {"exitCode": 0, "reason": "Completed", "startedAt": now, "finishedAt": now}}))
    } else {
        ("Running", "True", json!({"running": {"startedAt": now}}))
    };
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers).map(|container| {
        json!({
            "name": container.name, "image": container.image, "imageID": "", "ready": !has_ended, "started": !has_ended, "restartCount": 0, "state": state,
        })
    });
    let conditions = [("Initialized", "True"), ("Ready", is_ready), ("ContainersReady", is_ready)]
        .map(|(kind, status)| json!({"type": kind, "status": status, "lastTransitionTime": now}));
    let address = Ipv4Addr::from(addresses.fetch_add(1, Ordering::Relaxed)).to_string();
    let status = json!({
        "phase": phase, "startTime": now, "podIP": address, "podIPs": [{"ip": address}], "conditions": conditions,
        "containerStatuses": containers.collect::<Vec<_>>(),
    });
    pods.patch_status(&name, &PatchParams::default(), &Patch::Strategic(json!({"status": status}))).await.map(drop)
}
