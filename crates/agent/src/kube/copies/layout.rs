//! Decides through which pod each volume is reached. Pure: sends no requests.
//!
//! The volumes of one pod of the tenant form a group, and one holder mounts the group. In the target, the holder is the first user of the
//! claims, so the holder's node determines the zone of the volumes. In the source, the holder follows the tenant's pod from node to node.
//!
//! No holder mounts a disk that is reattached. But the tenant's pod needs that disk together with its copied volumes, so the disk limits the
//! nodes of the pod's holder.

use std::collections::{BTreeMap, HashSet};

use roadstead_class::{AccessMode, MAX_REPLICA_VOLUMES, Manifest, ObjectId, replica_volume};
use serde_json::Value;

use super::volumes::MovingVolume;
use crate::kube::disks::Disk;
use crate::kube::object::pods::SlimPod;
use crate::kube::store::{ClusterState, NamespaceState};

/// Volumes that one holder mounts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) volumes: Vec<MovingVolume>,
    /// Template of the pod that uses the volumes; null if no workload of the class uses them.
    pub(super) template: Value,
    /// The workload that always has a pod with these volumes while the tenant runs.
    pub(super) workload: Option<ObjectId>,
    /// The node selector terms of the reattached disks that the group's pods use.
    pub(super) disk_terms: HashSet<Vec<Value>>,
    /// For all volumes or none: the template of the temporary claim that the holder mounts instead.
    pub(super) stand_ins: Vec<Value>,
}

impl Group {
    /// Whether only one pod at a time can mount the group.
    pub(super) fn is_exclusive(&self) -> bool {
        self.stand_ins.is_empty() && self.volumes.iter().any(|volume| volume.has_mode(AccessMode::ReadWriteOncePod))
    }

    /// Whether a pod with this claim must run on the node on which the group is mounted.
    fn needs_same_node(&self, claim: &str) -> bool {
        self.volumes.iter().any(|volume| volume.name == claim && !volume.has_mode(AccessMode::ReadWriteMany))
    }

    /// Adds the group of another pod that needs the same node. The first pod with a copied volume determines the template and the workload.
    fn merge(&mut self, pod: Self) {
        if self.volumes.iter().all(|volume| volume.disk.is_some()) {
            (self.template, self.workload) = (pod.template, pod.workload);
        }
        self.volumes.extend(pod.volumes);
        self.disk_terms.extend(pod.disk_terms);
    }
}

/// Divides the volumes into groups. Each volume that is copied is in exactly one group.
pub(super) fn groups(workloads: &[Manifest], all: &[MovingVolume]) -> Vec<Group> {
    let (mut groups, mut left): (Vec<Group>, _) = (Vec::new(), all.to_vec());
    for workload in workloads {
        let spec = &workload.body["spec"];
        let template = spec.pointer("/jobTemplate/spec/template").unwrap_or(&spec["template"]);
        let has_replicas = matches!(workload.id.kind.as_str(), "Deployment" | "StatefulSet");
        for replica in 0..MAX_REPLICA_VOLUMES {
            let own = texts(&spec["volumeClaimTemplates"], "/metadata/name").map(|name| replica_volume(name, &workload.id.name, replica));
            let common = texts(&template["spec"]["volumes"], "/persistentVolumeClaim/claimName").map(str::to_owned);
            let claims: Vec<String> = own.chain(common).collect();
            let volumes: Vec<MovingVolume> = left.extract_if(.., |volume| claims.contains(&volume.name)).collect();
            let disks = all.iter().filter(|volume| claims.contains(&volume.name)).filter_map(|volume| volume.disk.as_ref());
            let runs = has_replicas && u64::from(replica) < spec["replicas"].as_u64().unwrap_or(1);
            let pod = Group {
                volumes,
                template: template.clone(),
                stand_ins: Vec::new(),
                workload: runs.then(|| workload.id.clone()),
                disk_terms: disks.map(Disk::node_terms).filter(|terms| !terms.is_empty()).map(<[Value]>::to_vec).collect(),
            };
            match groups.iter_mut().find(|group| claims.iter().any(|claim| group.needs_same_node(claim))) {
                Some(group) => group.merge(pod),
                None if !pod.volumes.is_empty() => groups.push(pod),
                None => {}
            }
        }
    }
    // The other volumes may be in different zones, so each gets its own holder.
    groups.extend(left.into_iter().map(|volume| Group { volumes: vec![volume], ..Group::default() }));
    // Reattached disks are removed last, because two pods that share such a disk need the same node too.
    groups.iter_mut().for_each(|group| group.volumes.retain(|volume| volume.disk.is_none()));
    groups.retain(|group| !group.volumes.is_empty());
    groups
}

/// The text at `pointer` in each entry of a list.
fn texts<'a>(list: &'a Value, pointer: &'a str) -> impl Iterator<Item = &'a str> {
    list.as_array().into_iter().flatten().filter_map(move |entry| entry.pointer(pointer)?.as_str())
}

/// Gives each `ReadWriteOncePod` volume its own group, so that the source can hold the pod's other volumes while the tenant runs.
pub(super) fn split_exclusive(mut groups: Vec<Group>) -> Vec<Group> {
    let mut single = Vec::new();
    for group in &mut groups {
        let exclusive: Vec<_> = group.volumes.extract_if(.., |volume| volume.has_mode(AccessMode::ReadWriteOncePod)).collect();
        single.extend(exclusive.into_iter().map(|volume| Group { volumes: vec![volume], ..group.clone() }));
    }
    groups.into_iter().filter(|group| !group.volumes.is_empty()).chain(single).collect()
}

/// How a mover reaches the volumes of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Through a holder on this node. Without a node, the scheduler chooses the node.
    Holder(Option<String>),
    /// Through a holder that the scheduler puts on this node. A claim of the group is unbound, and only the scheduler may be able to bind it.
    ScheduledHolder(String),
    /// Through the tenant's own pod, because no second pod can mount the volume.
    TenantPod { uid: String, node: String },
    /// The volume cannot be reached now: the only pod that may mount the volume is starting or ending.
    Unavailable,
}

/// Follows the tenant's pods in the source.
#[derive(Debug, Default)]
pub(super) struct Follower {
    /// The node on which the tenant last used each group, by the group's first volume. The volumes may still be attached to this node.
    nodes: BTreeMap<String, String>,
}

impl Follower {
    pub(super) fn access(&mut self, cluster: &ClusterState, ns: &NamespaceState, group: &Group) -> Access {
        if !group.stand_ins.is_empty() {
            return Access::Holder(None);
        }
        let key = group.volumes.first().map(|volume| volume.name.clone()).unwrap_or_default();
        let is_user = |pod: &&SlimPod| !pod.ended && !pod.is_named_holder && pod.claims.iter().any(|claim| group.needs_same_node(claim));
        let user = ns.pods.values().filter(is_user).min_by_key(|pod| (pod.deleting, !pod.started, pod.node.is_none()));
        if let Some(node) = user.and_then(|pod| pod.node.as_deref()) {
            self.nodes.insert(key.clone(), node.to_owned());
        }
        let node = self.nodes.get(&key).filter(|node| cluster.nodes.get(*node) == Some(&true)).cloned();
        if !group.is_exclusive() {
            return match node {
                Some(node) if !group.volumes.iter().all(|volume| ns.bound_volume(&volume.name).is_some()) => Access::ScheduledHolder(node),
                node => Access::Holder(node),
            };
        }
        let gets_pod = group.workload.as_ref().and_then(|id| cluster.object(ns, id)).is_some_and(|live| !live.stopped);
        match (user, node) {
            (Some(pod), Some(node)) if pod.started && !pod.deleting => Access::TenantPod { uid: pod.uid.to_string(), node },
            (None, node) if !gets_pod => Access::Holder(node),
            (Some(_) | None, _) => Access::Unavailable,
        }
    }
}
