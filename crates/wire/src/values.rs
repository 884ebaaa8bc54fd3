//! Converts the values that most messages contain: revisions, times and amounts of resources.
//!
//! Functions whose names end in `_unchecked` read messages of the placement service, which has checked them already.

use prost_types::{Duration, Timestamp as WireTimestamp};
use roadstead_api::v1;
use roadstead_core::model::{
    Bytes, ClusterId, Incarnation, Millicores, Millis, PodSize, Rejection, Requests, Resources, Revision, TenantId, Timestamp,
};
use roadstead_core::state::State;

use crate::check::{At, Check};
use crate::errors::{ApiError, rejection_error};

/// Returns a function that finds the name of a cluster by id. The name of a deleted cluster is its id, as in `#7`.
pub fn cluster_names(state: &State) -> impl Fn(ClusterId) -> String + '_ {
    |id| state.cluster_by_id(id).map_or_else(|| format!("#{}", id.0), |cluster| cluster.spec.name.to_string())
}

/// Converts a rejection of the core, with the names that clusters have in `state`.
#[must_use]
pub fn refused(state: &State, rejection: &Rejection) -> ApiError {
    rejection_error(rejection, &cluster_names(state))
}

/// The cause of a rejection, for a message that names the object already.
#[must_use]
pub fn explain_rejection(state: &State, rejection: &Rejection) -> String {
    match rejection {
        Rejection::InUse { problem, .. } => problem.clone(),
        rejection => refused(state, rejection).message().to_owned(),
    }
}

/// The id in the uid of a tenant; `None` if the text is not a uid.
#[must_use]
pub fn tenant_id(text: &str) -> Option<TenantId> {
    u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16).map(TenantId)
}

/// Amounts of all resources.
pub fn resources(check: &mut Check, at: At<'_>, wire: Option<&v1::Resources>) -> Option<Resources> {
    let Some(wire) = wire else { return Some(Resources::default()) };
    let cpu = check.quantity(at.field("cpu_millicores"), wire.cpu_millicores);
    let memory = check.quantity(at.field("memory_bytes"), wire.memory_bytes);
    let pods = check.quantity(at.field("pods"), wire.pods);
    let storage = check.quantity(at.field("storage_bytes"), wire.storage_bytes);
    let attachments = check.quantity(at.field("attachments"), wire.attachments);
    Some(Resources { cpu: Millicores(cpu?), memory: Bytes(memory?), pods: pods?, storage: Bytes(storage?), attachments: attachments? })
}

pub(crate) fn resources_unchecked(wire: &v1::Resources) -> Resources {
    Resources {
        cpu: Millicores(wire.cpu_millicores),
        memory: Bytes(wire.memory_bytes),
        pods: wire.pods,
        storage: Bytes(wire.storage_bytes),
        attachments: wire.attachments,
    }
}

#[must_use]
pub fn wire_resources(resources: &Resources) -> v1::Resources {
    v1::Resources {
        cpu_millicores: resources.cpu.0,
        memory_bytes: resources.memory.0,
        pods: resources.pods,
        storage_bytes: resources.storage.0,
        attachments: resources.attachments,
    }
}

/// The size of one pod or node.
pub fn pod_size(check: &mut Check, at: At<'_>, wire: Option<&v1::PodSize>) -> Option<PodSize> {
    let Some(wire) = wire else { return Some(PodSize::default()) };
    let cpu = check.quantity(at.field("cpu_millicores"), wire.cpu_millicores);
    let memory = check.quantity(at.field("memory_bytes"), wire.memory_bytes);
    Some(PodSize { cpu: Millicores(cpu?), memory: Bytes(memory?) })
}

pub(crate) fn pod_size_unchecked(wire: Option<&v1::PodSize>) -> PodSize {
    wire.map_or_else(PodSize::default, |wire| PodSize { cpu: Millicores(wire.cpu_millicores), memory: Bytes(wire.memory_bytes) })
}

#[must_use]
pub fn wire_pod_size(size: &PodSize) -> v1::PodSize {
    v1::PodSize { cpu_millicores: size.cpu.0, memory_bytes: size.memory.0 }
}

/// The resource requests of one tenant.
pub fn requests(check: &mut Check, at: At<'_>, wire: Option<&v1::Requests>) -> Option<Requests> {
    let Some(wire) = wire else { return Some(Requests::default()) };
    let total = resources(check, at.field("total"), wire.total.as_ref());
    let largest_pod = pod_size(check, at.field("largest_pod"), wire.largest_pod.as_ref());
    let (total, largest_pod) = (total?, largest_pod?);
    if !largest_pod.fits(PodSize { cpu: total.cpu, memory: total.memory }) {
        return check.refuse(at.field("largest_pod"), "must not be larger than the total of all pods");
    }
    Some(Requests { total, largest_pod })
}

pub(crate) fn requests_unchecked(wire: Option<&v1::Requests>) -> Requests {
    let Some(wire) = wire else { return Requests::default() };
    Requests {
        total: wire.total.as_ref().map(resources_unchecked).unwrap_or_default(),
        largest_pod: pod_size_unchecked(wire.largest_pod.as_ref()),
    }
}

#[must_use]
pub fn wire_requests(requests: &Requests) -> v1::Requests {
    v1::Requests { total: Some(wire_resources(&requests.total)), largest_pod: Some(wire_pod_size(&requests.largest_pod)) }
}

/// A revision; `None` if its incarnation is out of range.
#[must_use]
pub fn revision(wire: &v1::Revision) -> Option<Revision> {
    Some(Revision { incarnation: Incarnation(u16::try_from(wire.incarnation).ok()?), index: wire.index })
}

#[must_use]
pub fn wire_revision(revision: Revision) -> v1::Revision {
    v1::Revision { incarnation: u32::from(revision.incarnation.0), index: revision.index }
}

#[must_use]
pub fn wire_timestamp(time: Timestamp) -> WireTimestamp {
    let (seconds, nanos) = split(time.0);
    WireTimestamp { seconds, nanos }
}

#[must_use]
pub fn wire_duration(length: Millis) -> Duration {
    let (seconds, nanos) = split(length.0);
    Duration { seconds, nanos }
}

fn split(ms: u64) -> (i64, i32) {
    let nanos = i32::try_from(ms % 1000 * 1_000_000).expect("less than 10^9 nanoseconds fit into an i32");
    (i64::try_from(ms / 1000).expect("a u64 divided by 1000 fits into an i64"), nanos)
}
