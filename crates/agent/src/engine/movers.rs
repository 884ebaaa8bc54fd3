//! Copies the volumes of tenants that move to another cluster, with one task for each tenant. The task creates a certificate, copies in rounds
//! while the tenant runs, and copies a final round after the tenant was stopped. Reports contain the state of each task. The placement service
//! decides when each stage begins.

mod failures;
mod task;

use std::collections::BTreeMap;

use roadstead_core::model::migration::{CopyProgress, GateState, ObservedMover, ObservedProgress, Outlook, Side, Stage};
use roadstead_core::model::shared_storage::VolumeFacts;
use roadstead_core::model::{Revision, TenantId};
use roadstead_core::reconcile::TenantSeen;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tracing::info;

use self::failures::Failures;
use self::task::{Mover, Status, Update};
use super::move_check;
use crate::interpreter::{DesiredTenant, Interpreter};

/// The tasks of all tenants whose volumes are copied.
#[derive(Debug)]
pub(super) struct Movers {
    tasks: BTreeMap<TenantId, Task>,
    updates: mpsc::UnboundedReceiver<Update>,
    sender: mpsc::UnboundedSender<Update>,
}

/// The task that copies the volumes of one tenant. Dropping this value aborts the task.
#[derive(Debug)]
struct Task {
    migration: Revision,
    side: Side,
    tenant: watch::Sender<DesiredTenant>,
    handle: JoinHandle<()>,
    status: Status,
}

impl Drop for Task {
    fn drop(&mut self) {
        self.handle.abort();
    }
}

/// What is reported about a tenant's mover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MoverReport {
    pub(super) mover: ObservedMover,
    /// Whether the mover's trouble will pass. Any other outlook than `MayPass` ends a stop at once. Before the stop, `Lasts` aborts a move
    /// that has copied nothing, while `NeedsOperator` (a full volume, a refused pod) leaves time for a repair.
    pub(super) outlook: Outlook,
    /// How the copy differs from the original, and what it leaves out. Must be set no later than the round that has these differences.
    /// Reports shorten the list and its texts.
    pub(super) differences: Vec<String>,
    /// The tenant's volumes, while the placement service waits for them to choose their ways.
    pub(super) volumes: Option<Vec<VolumeFacts>>,
}

impl Movers {
    pub(super) fn new() -> Self {
        let (sender, updates) = mpsc::unbounded_channel();
        Self { tasks: BTreeMap::new(), updates, sender }
    }

    /// Starts, updates and aborts tasks, so that each tenant whose volumes must be copied has one task.
    pub(super) fn follow<I: Interpreter>(&mut self, interpreter: &I, tenants: &BTreeMap<TenantId, DesiredTenant>) {
        let copy_of = |id: &TenantId| tenants.get(id)?.intent.copy.as_ref().filter(|copy| needs_mover(copy.stage));
        self.tasks.retain(|id, task| copy_of(id).is_some_and(|copy| (copy.migration, copy.side) == (task.migration, task.side)));
        for (id, tenant) in tenants {
            let Some(copy) = copy_of(id) else { continue };
            if let Some(task) = self.tasks.get(id) {
                task.tenant.send_replace(tenant.clone());
                continue;
            }
            let (orders, receiver) = watch::channel(tenant.clone());
            let mover = Mover {
                interpreter: interpreter.clone(),
                tenant: receiver,
                status: Status::default(),
                failures: Failures::default(),
                checked: None,
                sender: self.sender.clone(),
                id: *id,
                migration: copy.migration,
                side: copy.side,
            };
            let (migration, side) = (copy.migration, copy.side);
            info!(tenant = %tenant.intent.name, %migration, ?side, "starting to copy the tenant's volumes");
            let handle = tokio::spawn(mover.run());
            self.tasks.insert(*id, Task { migration, side, tenant: orders, handle, status: Status::default() });
        }
    }

    /// The tenants that have a task, with their migrations.
    pub(super) fn active(&self) -> impl Iterator<Item = (TenantId, Revision)> {
        self.tasks.iter().map(|(id, task)| (*id, task.migration))
    }

    /// Waits for a new state of any mover.
    pub(super) async fn changed(&mut self) {
        // `self` holds a sender, so the channel is never closed.
        let Some((id, migration, status)) = self.updates.recv().await else { return };
        if let Some(task) = self.tasks.get_mut(&id).filter(|task| task.migration == migration) {
            task.status = status;
        }
    }

    /// The state of every mover, with the epoch in the tenant's current intent. `seen` returns a tenant's observation for this intent.
    ///
    /// A source's report permits the stop, so it is left out while the tenant has no such observation.
    pub(super) fn states<'a>(
        &self,
        seen: impl Fn(TenantId) -> Option<&'a TenantSeen>,
        gate: impl Fn(&DesiredTenant) -> GateState,
    ) -> impl Iterator<Item = MoverReport> {
        self.tasks.iter().filter_map(move |(id, task)| {
            let tenant = task.tenant.borrow();
            let intent = &tenant.intent;
            let mut mover = ObservedMover { id: *id, epoch: intent.epoch, state: task.status.state.clone() };
            mover.state.check.gate = gate(&tenant);
            if task.side == Side::Source && intent.copy.as_ref().is_some_and(|copy| copy.stage == Stage::PreCopy) {
                mover.state.check.obstacles = Vec::from_iter(move_check::source_obstacle(&tenant, seen(*id)?));
            }
            Some(MoverReport {
                mover,
                outlook: if task.status.state.trouble.is_empty() { Outlook::MayPass } else { task.status.outlook },
                differences: task.status.differences.clone(),
                volumes: task.status.volumes.as_ref().filter(|_| intent.awaits_choice()).cloned(),
            })
        })
    }

    /// The progress of every copy that this cluster sends.
    pub(super) fn progress(&self) -> impl Iterator<Item = ObservedProgress> {
        let sending = self.tasks.iter().filter(|(_, task)| task.status.progress != CopyProgress::default());
        sending.map(|(id, task)| ObservedProgress { id: *id, epoch: task.tenant.borrow().intent.epoch, progress: task.status.progress })
    }
}

/// Whether volumes are copied in this stage, or will be copied in the next stage.
fn needs_mover(stage: Stage) -> bool {
    match stage {
        Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy => true,
        Stage::Activate | Stage::Soak | Stage::Cleanup | Stage::RollBack => false,
    }
}
