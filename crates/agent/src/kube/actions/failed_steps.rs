//! Follows the steps of a class's `quiesce`, and reports those that fail or are late. The tenant stops without these steps, so only the
//! notice shows the failure. Each stop causes at most one notice.

use std::time::Duration;

use k8s_openapi::api::authorization::v1::ResourceAttributes;
use roadstead_class::{Exec, ObjectId, StopStep};
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::reconcile::Part;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::object::LiveObject;
use crate::kube::observe::stop_blockers::{foreign_work, has_only_lingering_pods};
use crate::kube::preflight::rights::is_allowed;

/// The note of `roadstead diff`, and the obstacle of a move, for an agent without the permission for `pods/exec`.
const NOT_PERMITTED: &str = "the agent may not run the commands of `quiesce`, so the tenant would stop without them and could not move; run \
                             `roadstead join` again with all classes";

impl TenantWork<'_> {
    fn steps(&self) -> &[StopStep] {
        self.desired.rendered.as_ref().map_or(&[], |rendered| &rendered.stop_steps)
    }

    /// Handles a failed attempt to run a command. A refusal is reported at once. Other failures are reported if the command still fails at
    /// the time limit.
    pub(super) fn command_failed(&self, failed: &Failed) {
        self.writer.stop_timers.set_failure(self.desired.intent.id, Some(failed.to_string()));
        match failed {
            Failed::Refused(why) => self.report_once(why),
            Failed::Throttled { .. } | Failed::Transient { .. } => self.report_late_steps(),
        }
    }

    /// Reports the first unfinished step if the time limit has passed. Sends no requests.
    pub(crate) fn report_late_steps(&self) {
        if !self.is_time_over() {
            return;
        }
        let (steps, seconds) = (self.steps(), self.desired.steps_timeout().as_secs());
        if let Some((number, why)) = (1..).zip(steps).find_map(|(number, step)| Some((number, self.why_unfinished(step)?))) {
            self.report_once(&format!("step {number} of {} did not succeed within {seconds} s: {why}", steps.len()));
        }
    }

    /// Reports a pod or workload that keeps the source of a move from stopping, so that the move is aborted at once.
    pub(crate) fn report_foreign_work(&self) {
        let is_stopped_by_move = self.desired.intent.is_at(Side::Source, Stage::Quiesce);
        let why = self.read_namespace(|cluster, ns| Some(foreign_work(cluster, ns)?.to_string()));
        if let Some(why) = why.filter(|_| is_stopped_by_move) {
            // This starts the timer of the stop, which remembers the report.
            self.time_left();
            self.report_once(&why);
        }
    }

    pub(super) fn report_once(&self, why: &str) {
        if self.writer.stop_timers.mark_reported(self.desired.intent.id) {
            self.writer.notices.add_failed_step(&self.desired.intent, why);
        }
    }

    fn why_unfinished(&self, step: &StopStep) -> Option<String> {
        match step {
            StopStep::Scale(target) => {
                let runs = self.existing(Part::Workloads).iter().any(|(id, live)| id.to_string() == *target && !self.has_ended(id, live));
                runs.then(|| format!("the pods of {target} have not ended"))
            }
            StopStep::Patch(patch) => {
                let (id, live) = self.unstopped(patch)?;
                let failure = self.writer.stop_timers.failure(self.desired.intent.id).filter(|_| !live.held_stopped);
                Some(failure.unwrap_or_else(|| format!("the operator of {id} has not stopped it")))
            }
            StopStep::Exec(exec) if self.has_succeeded(exec) => None,
            StopStep::Exec(Exec { target, run, .. }) => {
                let failure = self.writer.stop_timers.failure(self.desired.intent.id);
                Some(failure.unwrap_or_else(|| format!("{target}: the command `{}` was not run", run.join(" "))))
            }
        }
    }

    /// Whether a command has succeeded in all pods that still run.
    fn has_succeeded(&self, exec: &Exec) -> bool {
        let recorded = self.stop_commands();
        let is_done = |uid: &str| recorded.iter().any(|command| command.done && command.uid == uid && command.run == exec.run);
        self.running_pods(&exec.target).iter().all(|(_, uid)| is_done(uid))
    }

    /// Returns a message if the class has commands that the agent may not run.
    pub(crate) async fn check_exec_permission(&self) -> Option<String> {
        let refusal = self.exec_refusal().await;
        refusal.unwrap_or_else(|failed| Some(format!("cannot check whether the agent may run the commands of `quiesce`: {failed}")))
    }

    /// Like [`Self::check_exec_permission`], but a check that fails is an error.
    pub(crate) async fn exec_refusal(&self) -> Result<Option<String>, Failed> {
        if !self.steps().iter().any(|step| matches!(step, StopStep::Exec(_))) {
            return Ok(None);
        }
        // Check both verbs: a WebSocket begins with a GET request, and newer API servers also require the permission `create`.
        for verb in ["get", "create"] {
            let [namespace, verb, resource, subresource] =
                [self.namespace.as_str(), verb, "pods", "exec"].map(|text: &str| Some(text.to_owned()));
            if !is_allowed(&self.writer.client, ResourceAttributes { namespace, verb, resource, subresource, ..Default::default() }).await?
            {
                return Ok(Some(NOT_PERMITTED.to_owned()));
            }
        }
        Ok(None)
    }

    /// Whether a workload is scaled to zero and has no pods left.
    pub(super) fn has_ended(&self, id: &ObjectId, live: &LiveObject) -> bool {
        let workload = id.to_string();
        self.read(|cluster| match cluster.namespaces.get(&self.namespace) {
            Some(ns) if ns.pods.values().any(|pod| *pod.owner == *workload) => has_only_lingering_pods(ns, &id.kind, &id.name, live),
            Some(_) | None => live.stopped,
        })
    }

    /// The time that is left for the class's steps. The time limit starts with the first call of this method.
    pub(super) fn time_left(&self) -> Duration {
        self.writer.stop_timers.time_left(self.desired.intent.id, self.desired.steps_timeout())
    }

    /// Whether the time for the class's steps has passed. False before the first step.
    pub(super) fn is_time_over(&self) -> bool {
        self.writer.stop_timers.is_over(self.desired.intent.id, self.desired.steps_timeout())
    }

    /// Names and UIDs of a workload's pods that have not ended and are not being deleted.
    pub(super) fn running_pods(&self, workload: &str) -> Vec<(String, String)> {
        self.pods(|pod| *pod.owner == *workload && !pod.ended && !pod.deleting)
    }
}
