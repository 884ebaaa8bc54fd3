//! Runs the commands that personalise a tenant (see [`crate::personalised`]), each in one pod of its workload.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use roadstead_class::Exec;
use roadstead_core::reconcile::TenantSeen;
use tokio::task::JoinSet;

use super::work::TenantWork;
use super::writer::RunningCommand;
use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::record::{Record, StartedCommand};
use crate::personalised::{Attempts, WAIT_FOR_COMMAND};

impl TenantWork<'_> {
    pub(super) async fn personalise(&self) -> Result<(), Failed> {
        let (rendered, mut record) = (self.rendered()?, self.read_record().await?);
        while let Some(next) = record.personalised.next(rendered) {
            if record.personalised.forget_replaced(rendered) {
                self.write_record(&record).await?;
            }
            let (command, mut running) = match self.attempts(|it| (it.running.take(), it.paused() == Some(next))) {
                (Some(running), _) => running,
                (None, true) => break,
                (None, false) => (next.clone(), self.start_command(next, &mut record).await?),
            };
            let Ok(Some(ended)) = tokio::time::timeout(WAIT_FOR_COMMAND, running.task.join_next()).await else {
                self.attempts(|it| it.running = Some((command, running)));
                break;
            };
            let end = ended.unwrap_or_else(|error| errors::retry(error.to_string()).into());
            record.personalising.take_if(|_| !end.was_interrupted);
            match self.attempts(|it| it.ended(&command, end.result.err().map(|failed| failed.to_string()))) {
                Some(pause) => self.observe_again_after(pause),
                None => record.personalised.add(&command),
            }
            self.write_record(&record).await?;
        }
        Ok(())
    }

    /// See [`Attempts::explain`].
    pub(crate) fn explain_command(&self, seen: &mut TenantSeen) {
        let Some(open) = self.read_namespace(|_, ns| ns.record.as_ref()?.personalised.next(self.rendered().ok()?)) else { return };
        self.attempts(|it| {
            it.explain(open, it.running.as_ref().is_some_and(|(_, running)| !running.has_ended.load(Ordering::Acquire)), seen)
        });
    }

    /// For a tenant that is stopped. Its command ends with its pod, and a restore may replace the data that the command has written.
    pub(super) fn forget_command(&self) {
        self.attempts(std::mem::take);
    }

    /// Another command may run on after a restart of the agent or a lost connection, and overwrite the result of `next`. Only the end of its
    /// pod ends it. That would interrupt a tenant that serves, so an operator chooses the time.
    fn check_no_abandoned_command(&self, next: &Exec, record: &Record) -> Result<(), Failed> {
        let Some(started) = record.personalising.as_ref().filter(|started| started.key != next.key()) else { return Ok(()) };
        let Some((pod, _)) = self.pods(|pod| *pod.uid == *started.pod_uid && !pod.ended).pop() else { return Ok(()) };
        Err(errors::retry(format!(
            "an outdated command of `personalise` may still run in pod {pod}; delete the pod to let the new one run"
        )))
    }

    async fn start_command(&self, command: &Exec, record: &mut Record) -> Result<RunningCommand, Failed> {
        self.check_no_abandoned_command(command, record)?;
        let no_pod = || errors::retry(format!("{} has no running pod for the command of `personalise`", command.target));
        let pods = self.pods(|pod| *pod.owner == *command.target && !pod.ended && !pod.deleting);
        let (pod, uid) = pods.first().ok_or_else(no_pod)?;
        let container = self.first_container(pod, uid).await?.ok_or_else(no_pod)?;
        record.personalising = Some(StartedCommand { key: command.key(), pod_uid: uid.clone() });
        self.write_record(record).await?;
        let (_, ended) = self.command(&command.target, pod, &container, &command.run);
        let (id, store, has_ended) = (self.desired.intent.id, self.writer.store.clone(), Arc::new(AtomicBool::new(false)));
        let mut running = RunningCommand { task: JoinSet::new(), has_ended: has_ended.clone() };
        running.task.spawn(async move {
            let result = ended.await;
            has_ended.store(true, Ordering::Release);
            store.observe_again(id);
            result
        });
        Ok(running)
    }

    fn observe_again_after(&self, pause: Duration) {
        let (id, store) = (self.desired.intent.id, self.writer.store.clone());
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            store.observe_again(id);
        });
    }

    fn attempts<T>(&self, access: impl FnOnce(&mut Attempts<RunningCommand>) -> T) -> T {
        let (id, mut all) = (self.desired.intent.id, self.writer.commands.lock().unwrap_or_else(PoisonError::into_inner));
        let mut attempts = all.remove(&id).unwrap_or_default();
        let result = access(&mut attempts);
        all.extend((!attempts.is_empty()).then_some((id, attempts)));
        result
    }
}
