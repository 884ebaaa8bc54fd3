//! Keeps a tenant's volumes mounted in movers, with one mover on each node that has volumes. The task also runs between rounds, because a holder
//! on the wrong node keeps the tenant's own pod from starting.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use kube::{Api, ResourceExt};
use roadstead_class::uses_claim;
use serde_json::Value;
use tokio::sync::watch;

use super::MoveSettings;
use super::layout::{Access, Follower, Group};
use super::manifests::{self, Mounts};
use super::pods::{CopyPods, POLL_INTERVAL, has_ended, name_of, node_of, uid_of};
use super::scheduling::tolerates;
use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::errors;
use crate::kube::object::labels::HOLDER_ANNOTATION;
use crate::kube::requests::call;
use crate::kube::store::NamespaceState;
use crate::mover_pod::protocol::MountedVolume;
use crate::mover_pod::volumes::CSI;

/// Pause before the next attempt after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long the volumes are left to the tenant's new pods: at least, and at most while these pods are not ready.
const FIRST_MOUNT: (Duration, Duration) = (Duration::from_secs(25), Duration::from_secs(300));

/// For each volume: the name of the mover that mounts the volume, and where the mover finds the volume.
pub(super) type Places = BTreeMap<String, (String, MountedVolume)>;
/// The result of the last attempt to mount the volumes; `None` while pods are replaced.
pub(super) type Mounted = Option<Result<Places, Failed>>;

/// The task that keeps one list of volumes mounted.
pub(super) struct Mounter {
    pub(super) pods: CopyPods,
    pub(super) settings: MoveSettings,
    pub(super) groups: Vec<Group>,
    pub(super) is_source: bool,
    /// The tenant, until the nodes of its volumes have pulled its images. A later mount may happen during the stop, and must not wait.
    pub(super) pulls_for: watch::Sender<Option<DesiredTenant>>,
}

/// The volumes on one node.
#[derive(Default)]
struct NodeVolumes {
    volumes: Vec<MountedVolume>,
    mounts: Mounts,
    has_exclusive: bool,
}

impl Mounter {
    /// Runs until it is aborted.
    pub(super) async fn run(self, mounted: watch::Sender<Mounted>) {
        let mut follower = Follower::default();
        loop {
            let access = self.access(&mut follower);
            let changes = async {
                while self.access(&mut follower) == access {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            };
            tokio::select! {
                () = changes => {}
                () = self.keep_mounted(&access, &mounted) => {}
            }
            mounted.send_modify(|mounted| *mounted = None);
        }
    }

    /// How each group must be reached now.
    fn access(&self, follower: &mut Follower) -> Vec<Access> {
        let cluster = self.pods.writer.store.read();
        let ns = cluster.namespaces.get(&self.pods.namespace).filter(|_| self.is_source);
        if ns.is_some_and(awaits_first_mount) {
            return vec![Access::Unavailable; self.groups.len()];
        }
        self.groups.iter().map(|group| ns.map_or(Access::Holder(None), |ns| follower.access(&cluster, ns, group))).collect()
    }

    /// Mounts the volumes, and returns when one of the pods ends.
    async fn keep_mounted(&self, access: &[Access], mounted: &watch::Sender<Mounted>) {
        let (places, pods) = loop {
            match self.mount(access).await {
                Ok(done) => break done,
                Err(failed) => mounted.send_modify(|mounted| *mounted = Some(Err(failed))),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        };
        mounted.send_modify(|mounted| *mounted = Some(Ok(places)));
        while pods.iter().all(|pod| self.pods.runs(pod) && !self.is_misplaced(pod)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether the node of a holder in the target has got a taint that would keep the tenant's pod off, as a cordon does. A new holder then
    /// finds another node, or shows before the stop that the tenant has none.
    fn is_misplaced(&self, pod: &Pod) -> bool {
        let Some(node) = self.pods.seen(pod).and_then(|seen| seen.node).filter(|_| !self.is_source) else { return false };
        self.pods.writer.store.read().taints.get(&*node).is_some_and(|keys| !tolerates(pod, keys))
    }

    /// Returns the places of the volumes, and all pods that must keep running.
    async fn mount(&self, access: &[Access]) -> Result<(Places, Vec<Pod>), Failed> {
        let holder = |group: &Group, node: Option<&str>| {
            manifests::holder(&self.settings, self.pods.tenant, group, &self.groups, self.is_source, node)
        };
        let manifest = |(group, access): (&Group, &Access)| match access {
            Access::Holder(node) => Some(holder(group, node.as_deref())),
            Access::ScheduledHolder(node) => Some(manifests::through_scheduler(holder(group, Some(node)))),
            Access::TenantPod { .. } | Access::Unavailable => None,
        };
        let wanted: Vec<Option<Value>> = self.groups.iter().zip(access).map(manifest).collect();
        let mut pods = self.replace_holders(&wanted, access).await?;
        let mut nodes: BTreeMap<String, NodeVolumes> = BTreeMap::new();
        for ((group, access), manifest) in self.groups.iter().zip(access).zip(&wanted) {
            let holder = manifest.as_ref().and_then(|manifest| pods.iter().find(|pod| pod.name_any() == name_of(manifest)));
            let (uid, node) = match (access, holder) {
                (Access::TenantPod { uid, node }, _) => (uid.clone(), node.clone()),
                (Access::Holder(_) | Access::ScheduledHolder(_), Some(holder)) => {
                    (uid_of(holder).to_owned(), self.pods.until_running(holder).await?)
                }
                (Access::Holder(_) | Access::ScheduledHolder(_) | Access::Unavailable, _) => {
                    let name = &group.volumes[0].name;
                    return Err(errors::retry(format!(
                        "the tenant's own pod needs volume {name} first; waiting until this pod runs or has ended"
                    )));
                }
            };
            let on_node = nodes.entry(node).or_default();
            on_node.has_exclusive |= group.is_exclusive();
            for (number, volume) in group.volumes.iter().enumerate() {
                let stand_in =
                    holder.filter(|_| !group.stand_ins.is_empty()).map(|holder| format!("{}-volume-{number}", holder.name_any()));
                let (persistent_volume, below) = self.folder_of(stand_in.as_ref().unwrap_or(&volume.name)).await?;
                on_node.mounts.volumes.push((uid.clone(), below));
                on_node.volumes.push(MountedVolume { name: volume.name.clone(), pod: uid.clone(), persistent_volume });
            }
        }
        let mut places = Places::new();
        let started = try_join_all(nodes.iter().map(|(node, volumes)| self.start_mover(node, volumes))).await?;
        join_all(nodes.iter().map(|(node, volumes)| self.pull_images(node, volumes))).await;
        self.pulls_for.send_replace(None);
        for ((mover, scratch), on_node) in started.into_iter().zip(nodes.into_values()) {
            places.extend(on_node.volumes.into_iter().map(|volume| (volume.name.clone(), (mover.name_any(), volume))));
            pods.extend(scratch.into_iter().chain([mover]));
        }
        Ok((places, pods))
    }

    /// Pulls the images of the pods that will use a node's volumes. The first round waits for this, so the stop does too.
    async fn pull_images(&self, node: &str, on_node: &NodeVolumes) {
        let desired = self.pulls_for.borrow().clone();
        if let Some(desired) = &desired {
            self.pods.pull_images(desired, Some(node), |workload| on_node.volumes.iter().any(|it| uses_claim(workload, &it.name))).await;
        }
    }

    /// Ends the holders that are not wanted, and creates the missing holders. Movers end before the pods whose volumes they mount, so that the
    /// kubelet can unmount these volumes.
    async fn replace_holders(&self, wanted: &[Option<Value>], access: &[Access]) -> Result<Vec<Pod>, Failed> {
        let fits = |pod: &Pod, manifest: &Value| {
            pod.name_any() == name_of(manifest) && manifest["spec"]["nodeName"].as_str().is_none_or(|node| node_of(pod) == Some(node))
        };
        let is_usable = |pod: &Pod| !has_ended(pod) && self.pods.is_recorded(pod) && !self.is_misplaced(pod);
        let stays = |pod: &Pod| is_usable(pod) && wanted.iter().flatten().any(|manifest| fits(pod, manifest));
        let (mut holders, outdated): (Vec<Pod>, Vec<Pod>) = self.pods.holders().await?.into_iter().partition(stays);
        let is_used = |mounted: &str| {
            holders.iter().any(|holder| uid_of(holder) == mounted)
                || access.iter().any(|access| matches!(access, Access::TenantPod { uid, .. } if uid == mounted))
        };
        self.end_movers(|_, mounted| !mounted.split(',').all(is_used)).await?;
        self.pods.end(&outdated).await?;
        for manifest in wanted.iter().flatten() {
            if !holders.iter().any(|holder| fits(holder, manifest)) {
                let created = self.pods.create_holder(manifest, &holders).await?;
                holders.push(created);
            }
        }
        Ok(holders)
    }

    /// Ends movers of volumes. `is_outdated` receives a mover, and the UIDs of the pods whose volumes it mounts.
    async fn end_movers(&self, is_outdated: impl Fn(&Pod, &str) -> bool) -> Result<(), Failed> {
        let mut movers = self.pods.movers().await?;
        movers.retain(|mover| mover.annotations().get(HOLDER_ANNOTATION).is_some_and(|mounted| is_outdated(mover, mounted)));
        self.pods.end(&movers).await
    }

    /// Starts the node's mover. Returns the mover and, if needed, the holder that keeps the mover's working files.
    async fn start_mover(&self, node: &str, volumes: &NodeVolumes) -> Result<(Pod, Option<Pod>), Failed> {
        // The mover of a `ReadWriteOncePod` volume is replaced while the tenant is stopped, so a holder must keep the working files.
        let scratch = match self.is_source && volumes.has_exclusive {
            true => Some(self.pods.start_mover(&manifests::scratch_holder(&self.settings, self.pods.tenant, node)).await?),
            false => None,
        };
        let is_read_only = self.is_source && self.groups.iter().any(|group| group.stand_ins.is_empty());
        let mounts = Mounts { scratch: scratch.as_ref().and_then(Pod::uid), is_read_only, ..volumes.mounts.clone() };
        let manifest = manifests::node_mover(&self.settings, self.pods.tenant, &mounts, node);
        self.end_movers(|mover, _| node_of(mover) == Some(node) && mover.name_any() != name_of(&manifest)).await?;
        Ok((self.pods.start_mover(&manifest).await?, scratch))
    }

    /// Returns the name of a mounted claim's PersistentVolume, and the subfolder of the pod's volumes in which this volume is mounted. The
    /// subfolder is empty if it is not known.
    async fn folder_of(&self, claim: &str) -> Result<(String, String), Failed> {
        let client = &self.pods.writer.client;
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &self.pods.namespace);
        let name = call(&format!("PersistentVolumeClaim/{claim}"), claims.get(claim)).await?.spec.and_then(|spec| spec.volume_name);
        let name = name.ok_or_else(|| errors::retry(format!("the claim {claim} is not bound yet")))?;
        let volume = call(&format!("PersistentVolume/{name}"), Api::<PersistentVolume>::all(client.clone()).get(&name)).await?;
        let spec = volume.spec.unwrap_or_default();
        if spec.host_path.is_some() {
            return Err(Failed::Refused(format!(
                "volume {claim} is a hostPath volume, which movers may not mount: abort the migration, and use `local` or CSI volumes"
            )));
        }
        let below = if spec.csi.is_some() { format!("/{CSI}/{name}") } else { String::new() };
        Ok((name, below))
    }
}

fn awaits_first_mount(ns: &NamespaceState) -> bool {
    let is_starting = || ns.objects.values().flat_map(BTreeMap::values).any(|live| live.not_ready.is_some());
    ns.first_mount.map(|since| since.elapsed()).is_some_and(|waited| waited < FIRST_MOUNT.0 || waited < FIRST_MOUNT.1 && is_starting())
}
