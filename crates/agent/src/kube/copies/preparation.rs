//! Prepares the quota and the claims with which holders can mount a list of volumes.

use roadstead_core::reconcile::{Action, Part};
use serde_json::json;

use super::layout::{self, Group};
use super::manifests::holder_requests;
use super::operated;
use super::pods::CopyPods;
use super::room::{ROOM_ANNOTATION, Room};
use super::scheduling::only_node_rules;
use super::stand_ins::StandIns;
use super::volumes::{self, MovingVolume};
use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::actions::TenantWork;
use crate::kube::cluster::KubeInterpreter;

impl KubeInterpreter {
    /// Returns the volumes of each holder.
    pub(super) async fn prepare_mounts(
        &self,
        pods: &CopyPods,
        desired: &DesiredTenant,
        volumes: &[MovingVolume],
        stand_ins: &StandIns,
        is_source: bool,
    ) -> Result<Vec<Group>, Failed> {
        let rendered = desired.rendered.as_ref().map_err(|why| Failed::Refused(why.clone()))?;
        let (replaced, copied): (Vec<_>, _) = volumes::copied(volumes).into_iter().partition(|it| stand_ins.contains_key(&it.name));
        let workloads = rendered.parts.get(&Part::Workloads).map_or(&[][..], Vec::as_slice);
        let mut groups =
            if is_source { layout::split_exclusive(layout::groups(workloads, &copied)) } else { layout::groups(workloads, volumes) };
        groups.extend(layout::groups(workloads, &replaced).into_iter().map(|group| with_stand_ins(group, stand_ins)));
        let is_bound = |group: &Group| {
            let cluster = pods.writer.store.read();
            let ns = cluster.namespaces.get(&pods.namespace);
            group.volumes.iter().all(|volume| ns.is_some_and(|ns| ns.bound_volume(&volume.name).is_some()))
        };
        let mut groups = operated::place(groups, workloads, is_source, is_bound);
        if !is_source && desired.intent.refill.is_some() {
            // The tenant is stopped until all holders run, so they ask only for what decides where a running pod's volumes are created.
            let is_scaled_by_others = rendered.ceded.iter().any(|ceded| ceded.path == ["spec", "replicas"]);
            let idle = groups.iter_mut().filter(|group| is_bound(group) || group.workload.is_none() && !is_scaled_by_others);
            idle.for_each(|group| group.template = only_node_rules(&group.template));
        }

        let (work, put_quota) = (TenantWork::new(&pods.writer, desired), Action::Put(Part::Bounds));
        self.shared.fence.allows(&put_quota).await?;
        pods.annotate(ROOM_ANNOTATION, Some(json!(room(desired, &groups, volumes, is_source)).to_string())).await?;
        work.act(&put_quota).await?;
        if !is_source {
            self.receive_volumes(desired, volumes).await?;
        }
        Ok(groups)
    }
}

fn with_stand_ins(mut group: Group, all: &StandIns) -> Group {
    // The holder's name depends on this value, so no earlier holder passes for it.
    let metadata = json!({"annotations": {"roadstead.dev/stand-in": rand::random::<u32>().to_string()}});
    for stand_in in group.volumes.iter().map(|volume| &all[&volume.name]) {
        group.stand_ins.push(json!({"metadata": metadata, "spec": stand_in.spec}));
        group.disk_terms.extend(Some(stand_in.node_terms.clone()).filter(|terms| !terms.is_empty()));
    }
    group
}

/// What a side needs beyond the tenant's own quota.
fn room(desired: &DesiredTenant, groups: &[Group], volumes: &[MovingVolume], is_source: bool) -> Room {
    let mut room = Room::default();
    for group in groups {
        let (millicores, memory_bytes) = holder_requests(group, is_source);
        room.pods += 1;
        room.claims += group.stand_ins.len() as u64;
        room.storage_bytes += group.volumes.iter().take(group.stand_ins.len()).map(|volume| volume.bytes).sum::<u64>();
        room.millicores += millicores;
        room.memory_bytes += memory_bytes;
    }
    for volume in volumes.iter().filter(|_| !is_source) {
        let of_class = desired.intent.volumes.iter().find(|of_class| of_class.name.as_str() == volume.name);
        let more_bytes = volume.bytes.saturating_sub(of_class.map_or(0, |of_class| of_class.size.0));
        room.claims += u64::from(of_class.is_none());
        room.storage_bytes = room.storage_bytes.saturating_add(more_bytes);
    }
    room
}
