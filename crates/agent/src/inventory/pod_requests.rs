//! The CPU and memory that a pod requests, calculated like `resourcehelper.PodRequests` of Kubernetes 1.34, which kube-scheduler uses. The
//! result is the larger of two values: the sum of all containers and sidecars, or what the pod needs while its largest init container runs.
//! Pod-level requests, if set, replace this value. The pod's overhead is added. While a pod is being resized, the larger of its old and new
//! requests counts.

use std::borrow::Cow;

use roadstead_core::model::{Bytes, MAX_QUANTITY, Millicores, PodSize};
use serde::Deserialize;

use super::quantity::Quantity;

/// CPU and memory of `requests`, `overhead` and similar fields; each may be missing.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(crate) struct WireAmounts {
    pub(super) cpu: Option<Quantity>,
    pub(super) memory: Option<Quantity>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(crate) struct WireResources {
    pub(super) requests: Option<WireAmounts>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WireContainer<'a> {
    #[serde(borrow)]
    name: Cow<'a, str>,
    #[serde(default)]
    resources: Option<WireResources>,
    #[serde(borrow, default)]
    restart_policy: Option<Cow<'a, str>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WireContainerStatus<'a> {
    #[serde(borrow)]
    name: Cow<'a, str>,
    #[serde(default)]
    allocated_resources: Option<WireAmounts>,
    #[serde(default)]
    resources: Option<WireResources>,
}

/// The fields of a pod that determine what it requests.
#[derive(Debug, Default)]
pub(crate) struct PodRequests<'a> {
    pub(crate) containers: Vec<WireContainer<'a>>,
    pub(crate) init_containers: Vec<WireContainer<'a>>,
    /// The status of all containers and init containers.
    pub(crate) statuses: Vec<WireContainerStatus<'a>>,
    /// Requests for the whole pod, which replace the sum over its containers.
    pub(crate) whole: Option<WireAmounts>,
    pub(crate) overhead: Option<WireAmounts>,
    /// Whether the node can never carry out the pod's resize. If so, the new requests do not count.
    pub(crate) resize_infeasible: bool,
}

impl PodRequests<'_> {
    /// Returns what the pod requests. No amount exceeds [`MAX_QUANTITY`].
    pub(crate) fn effective(&self) -> PodSize {
        let mut running = PodSize::default();
        for container in &self.containers {
            running = add(running, self.of(container));
        }
        let (mut sidecars, mut starting) = (PodSize::default(), PodSize::default());
        for container in &self.init_containers {
            let size = self.of(container);
            if container.restart_policy.as_deref() == Some("Always") {
                running = add(running, size);
                sidecars = add(sidecars, size);
                starting = larger(starting, sidecars);
            } else {
                starting = larger(starting, add(sidecars, size));
            }
        }
        let mut size = larger(running, starting);
        if let Some(whole) = self.whole {
            let given = read(Some(whole));
            size = PodSize {
                cpu: if whole.cpu.is_some() { given.cpu } else { size.cpu },
                memory: if whole.memory.is_some() { given.memory } else { size.memory },
            };
        }
        add(size, read(self.overhead))
    }

    fn of(&self, container: &WireContainer<'_>) -> PodSize {
        let wanted = read(container.resources.and_then(|resources| resources.requests));
        let status = self.statuses.iter().find(|status| status.name == container.name);
        let Some((status, resources)) = status.and_then(|status| Some((status, status.resources?))) else { return wanted };
        let has = larger(read(resources.requests), read(status.allocated_resources));
        if self.resize_infeasible { has } else { larger(wanted, has) }
    }
}

fn read(amounts: Option<WireAmounts>) -> PodSize {
    let amounts = amounts.unwrap_or_default();
    PodSize { cpu: Millicores(amounts.cpu.unwrap_or_default().millicores()), memory: Bytes(amounts.memory.unwrap_or_default().whole()) }
}

fn add(a: PodSize, b: PodSize) -> PodSize {
    PodSize { cpu: Millicores((a.cpu.0 + b.cpu.0).min(MAX_QUANTITY)), memory: Bytes((a.memory.0 + b.memory.0).min(MAX_QUANTITY)) }
}

fn larger(a: PodSize, b: PodSize) -> PodSize {
    PodSize { cpu: a.cpu.max(b.cpu), memory: a.memory.max(b.memory) }
}
