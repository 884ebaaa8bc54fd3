//! Workers carry out actions. Each worker is a task for one tenant, and carries out the tenant's actions one after the other. Workers
//! decide nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use roadstead_core::model::sleep::Decided;
use roadstead_core::model::{Role, ShardId, TenantId};
use roadstead_core::reconcile::{Action, Part, PartSeen, Step, TenantSeen};
use tokio::task::{self, JoinError, JoinSet};
use tokio::time::Instant;
use tracing::{debug, error, info};

use super::observations::Observations;
use super::slots::{Slot, SlotLimits, Slots};
use crate::interpreter::{DesiredTenant, Failed, Interpreter};

/// How long a stop may go on when its tenant should run again. Quick commands of a class end in this time, so their pods need no restart.
const STOP_GRACE: Duration = Duration::from_secs(2);
/// Most workers end within this time, and their tenants are reported afterwards.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// How a worker ended when none of its actions failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// All actions were carried out.
    Complete,
    /// The tenant's intent has changed, so the remaining actions were not started.
    Outdated,
}

/// A tenant, and how its worker ended.
pub(super) type Finished = (TenantId, Result<Ended, Failed>);

/// The worker of a tenant.
#[derive(Debug)]
struct Worker {
    slot: Slot,
    task: task::Id,
    began: Instant,
}

/// All workers, and the tenants that must wait before they get another worker.
#[derive(Debug)]
pub(super) struct Workers {
    limits: SlotLimits,
    tasks: JoinSet<Finished>,
    in_work: BTreeMap<TenantId, Worker>,
    /// Tenants whose worker has finished, and when each tenant may get another worker. The tenants wait because the watches need some time
    /// to show the result.
    settling: BTreeMap<TenantId, Instant>,
    started: StartedActions,
}

impl Workers {
    pub(super) fn new(limits: SlotLimits) -> Self {
        let (tasks, in_work, settling) = Default::default();
        Self { limits, tasks, in_work, settling, started: StartedActions::default() }
    }

    pub(super) fn are_idle(&self) -> bool {
        self.in_work.is_empty()
    }

    pub(super) fn has(&self, id: TenantId) -> bool {
        self.in_work.contains_key(&id)
    }

    /// Whether the tenant's worker has been busy for [`SLOW_AFTER`].
    pub(super) fn is_slow(&self, id: TenantId) -> bool {
        self.in_work.get(&id).is_some_and(|worker| worker.began.elapsed() >= SLOW_AFTER)
    }

    /// Starts workers for the steps, in this order, as long as slots are free.
    pub(super) fn begin<I: Interpreter>(
        &mut self,
        interpreter: &I,
        steps: &[(TenantId, Step)],
        desired: &BTreeMap<TenantId, DesiredTenant>,
        observations: &Observations,
    ) {
        let now = Instant::now();
        let mut slots = Slots::new(self.limits, self.in_work.values().map(|worker| &worker.slot));
        for (id, step) in steps {
            if step.actions.is_empty() {
                self.started.forget(*id);
                continue;
            }
            let is_settling = self.settling.get(id).is_some_and(|until| *until > now);
            if self.has(*id) || is_settling || !observations.is_known(*id) {
                continue;
            }
            if slots.are_full() {
                break;
            }
            let Some(tenant) = desired.get(id) else { continue };
            // Clients wait for a tenant that wakes, and these tenants have a limit of their own.
            let is_change = !tenant.intent.wakes() && observations.tenant(*id).is_some_and(|seen| changes_running_objects(seen, step));
            let Some(slot) = slots.take(tenant.intent.shard, is_change) else { continue };
            let is_new = self.started.is_new(*id, &step.actions) && tenant.intent.sleep.decided == Decided::Awake;
            let work = carry_out(interpreter.clone(), tenant.clone(), step.actions.clone(), slot.clone(), is_new);
            let task = self.tasks.spawn(work).id();
            self.in_work.insert(*id, Worker { slot, task, began: now });
        }
    }

    /// Waits for the next worker to finish. Returns `None` if no worker runs. A panic counts as a failed action.
    pub(super) async fn next_finished(&mut self) -> Option<Finished> {
        let finished = self.tasks.join_next().await?;
        Some(finished.unwrap_or_else(|error| self.panicked(&error)))
    }

    /// Returns the result of a worker that has panicked.
    fn panicked(&self, error: &JoinError) -> Finished {
        let worker = self.in_work.iter().find(|(_, worker)| worker.task == error.id());
        let (id, _) = worker.expect("a tenant is freed only after its worker has finished");
        error!(tenant = %id, %error, "a worker panicked; the agent retries its tenant");
        let why =
            "the agent panicked while it worked on this tenant, and retries the tenant; report this bug with the agent's log".to_owned();
        (*id, Err(Failed::Transient { why, retry_after: None }))
    }

    /// Frees the slot of a tenant whose worker has finished. The tenant gets no other worker before `settled_at`. Returns the tenant's
    /// shard.
    pub(super) fn free(&mut self, id: TenantId, settled_at: Instant) -> Option<ShardId> {
        self.settling.insert(id, settled_at);
        self.in_work.remove(&id).map(|worker| worker.slot.shard)
    }

    /// When the next waiting time of one of these tenants is over.
    pub(super) fn next_settled(&self, is_selected: impl Fn(TenantId) -> bool) -> Option<Instant> {
        self.settling.iter().filter(|(id, _)| is_selected(**id)).map(|(_, until)| *until).min()
    }

    /// Removes and returns the tenants whose waiting time is over.
    pub(super) fn take_settled(&mut self) -> Vec<TenantId> {
        let now = Instant::now();
        self.settling.extract_if(.., |_, until| *until <= now).map(|(id, _)| id).collect()
    }

    /// Handles a changed intent: the tenant's worker starts no further action for the old intent. If the tenant should run now, the worker
    /// also gives up its stop, because a command of the class may take minutes.
    pub(super) fn intent_changed(&mut self, id: TenantId, role: Option<Role>) {
        self.started.forget(id);
        if let Some(worker) = self.in_work.get(&id) {
            worker.slot.outdate();
            if role == Some(Role::Run) {
                worker.slot.stop.cancel();
            }
        }
    }

    /// Forgets the logged actions of tenants that the intent no longer names.
    pub(super) fn retain_logged(&mut self, is_named: impl Fn(TenantId) -> bool) {
        self.started.0.retain(|id, _| is_named(*id));
    }

    /// Waits until all workers have finished their actions.
    pub(super) async fn finish(&mut self) {
        while self.tasks.join_next().await.is_some() {}
    }
}

/// Whether a step changes or repairs objects of a tenant that already has workloads. A stop does not count, because the class's commands
/// may take long and would occupy a slot for changes.
fn changes_running_objects(seen: &TenantSeen, step: &Step) -> bool {
    let exists = !matches!(seen.parts.get(&Part::Workloads), None | Some(PartSeen::Missing));
    exists && !step.actions.contains(&Action::Stop) && step.actions.iter().any(|action| matches!(action, Action::Put(_)))
}

/// Carries out actions, one after the other, until the tenant's intent changes or an action fails. New actions are logged at level INFO,
/// repeated actions and those for sleep at level DEBUG.
async fn carry_out<I: Interpreter>(interpreter: I, tenant: DesiredTenant, actions: Vec<Action>, slot: Slot, is_new: bool) -> Finished {
    let id = tenant.intent.id;
    for action in actions {
        if slot.is_outdated() {
            return (id, Ok(Ended::Outdated));
        }
        if is_new {
            info!(tenant = %tenant.intent.name, %id, ?action, "carrying out an action");
        } else {
            debug!(tenant = %tenant.intent.name, %id, ?action, "repeating an action");
        }
        // A tenant that should run is stopped only because it has lost data.
        let can_interrupt = I::CAN_INTERRUPT_STOP && action == Action::Stop && tenant.intent.role != Role::Run;
        let interrupted = async {
            slot.stop.cancelled().await;
            tokio::time::sleep(STOP_GRACE).await;
        };
        tokio::select! {
            result = interpreter.execute(&tenant, &action) => if let Err(failed) = result {
                return (id, Err(failed));
            },
            () = interrupted, if can_interrupt => return (id, Ok(Ended::Outdated)),
        }
    }
    (id, Ok(Ended::Complete))
}

/// The last actions of each tenant, to find out whether an action is new or repeated. The agent repeats `Unroute` and `Stop` until the
/// tenant has stopped, so only the first attempt is new. All other actions are always new.
#[derive(Debug, Default)]
struct StartedActions(BTreeMap<TenantId, Vec<Action>>);

impl StartedActions {
    /// Records the actions that start now. Returns whether they are new.
    fn is_new(&mut self, id: TenantId, actions: &[Action]) -> bool {
        let are_stops = actions.iter().all(|action| matches!(action, Action::Unroute | Action::Stop));
        let before = self.0.insert(id, actions.to_vec());
        !are_stops || before.is_none_or(|before| before != actions)
    }

    /// Makes the tenant's next actions count as new.
    fn forget(&mut self, id: TenantId) {
        self.0.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_stop_is_new_only_the_first_time() {
        let (id, mut started) = (TenantId(7), StartedActions::default());
        let (ends, stops, puts) = ([Action::Unroute, Action::Stop], [Action::Stop], [Action::Put(Part::Workloads)]);
        let mut are_new = |actions: &[Action]| started.is_new(id, actions);
        assert_eq!([are_new(&ends), are_new(&stops), are_new(&stops), are_new(&stops)], [true, true, false, false]);
        assert_eq!([are_new(&puts), are_new(&puts), are_new(&stops)], [true, true, true], "each repair is new");
        started.forget(id);
        assert!(started.is_new(id, &stops) && !started.is_new(id, &stops) && started.is_new(TenantId(8), &stops));
    }

    #[test]
    fn the_actions_of_a_tenant_that_the_intent_no_longer_names_are_forgotten() {
        let mut workers = Workers::new(SlotLimits { tenants: 1, changes: 1 });
        for id in [TenantId(7), TenantId(8)] {
            assert!(workers.started.is_new(id, &[Action::Stop]));
        }
        workers.retain_logged(|id| id != TenantId(7));
        assert!(workers.started.is_new(TenantId(7), &[Action::Stop]) && !workers.started.is_new(TenantId(8), &[Action::Stop]));
    }
}
