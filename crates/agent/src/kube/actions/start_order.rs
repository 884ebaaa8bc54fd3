//! Starts the workloads of a tenant that wakes in the reverse order of its stop. An application that starts before its database may crash,
//! and Kubernetes would then wait ten seconds before it tries again.

use std::time::{Duration, Instant};

use roadstead_class::{Manifest, Rendered, StopStep};
use roadstead_core::reconcile::Part;

use super::work::TenantWork;
use crate::kube::observe::operators;

/// How long a workload waits for those before it. They may need it to become ready.
const WAIT_WITHIN: Duration = Duration::from_secs(20);
/// How often the store is read meanwhile. This sends no request.
const POLL_EVERY: Duration = Duration::from_millis(10);

impl TenantWork<'_> {
    /// The objects that the steps of `quiesce` name, last step first; empty unless the tenant wakes.
    pub(super) fn start_order<'r>(&self, rendered: &'r Rendered) -> Vec<&'r Manifest> {
        let mut order: Vec<&Manifest> = Vec::new();
        for step in rendered.stop_steps.iter().rev().filter(|_| self.desired.intent.wakes()) {
            let target = match step {
                StopStep::Scale(target) => target,
                StopStep::Exec(exec) => &exec.target,
                StopStep::Patch(patch) => &patch.target,
            };
            let found = rendered.part(Part::Workloads).find(|it| it.id.to_string() == *target);
            order.extend(found.filter(|it| order.iter().all(|known| known.id != it.id)));
        }
        order
    }

    /// Waits until the objects before a stopped one in `order` are ready.
    pub(super) async fn await_turn(&self, rendered: &Rendered, order: &[&Manifest], manifest: &Manifest) {
        let Some(place) = order.iter().position(|it| it.id == manifest.id) else { return };
        let waits = || {
            self.read_namespace(|cluster, ns| {
                let is_unready = |it: &&Manifest| {
                    let is_operated = || rendered.operated.contains(&it.id) && operators::unstarted(cluster, ns, rendered).is_some();
                    cluster.object(ns, &it.id).is_some_and(|live| live.not_ready.is_some()) || is_operated()
                };
                Some(cluster.object(ns, &manifest.id).is_none_or(|live| live.held_stopped) && order[..place].iter().any(is_unready))
            })
        };
        let began = Instant::now();
        while waits() == Some(true) && began.elapsed() < WAIT_WITHIN {
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
}
