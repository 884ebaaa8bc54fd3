//! Runs the commands that personalise a tenant (see [`crate::personalised`]), each in one pod of its workload.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard, PoisonError};

use roadstead_class::Exec;
use roadstead_core::model::TenantId;
use tokio::task::JoinSet;

use super::work::TenantWork;
use super::writer::RunningCommand;
use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::record::{Record, StartedCommand};
use crate::personalised::WAIT_FOR_COMMAND;

impl TenantWork<'_> {
    pub(super) async fn personalise(&self) -> Result<(), Failed> {
        let (id, rendered, mut record) = (self.desired.intent.id, self.rendered()?, self.read_record().await?);
        while let Some(next) = record.personalised.next(rendered) {
            if record.personalised.forget_replaced(rendered) {
                self.write_record(&record).await?;
            }
            let running = self.running_commands().remove(&id);
            let mut running = if let Some(running) = running { running } else { self.start_command(next, &mut record).await? };
            let Ok(Some(ended)) = tokio::time::timeout(WAIT_FOR_COMMAND, running.task.join_next()).await else {
                self.running_commands().insert(id, running);
                return Ok(());
            };
            let result = ended.unwrap_or_else(|error| Err(errors::retry(error.to_string())));
            record.personalising = None;
            if result.is_ok() {
                record.personalised.add(&running.command);
            }
            self.write_record(&record).await.and(result)?;
        }
        Ok(())
    }

    pub(crate) fn command_runs(&self) -> bool {
        self.running_commands().get(&self.desired.intent.id).is_some_and(|running| !running.has_ended.load(Ordering::Acquire))
    }

    /// For a tenant that is stopped. Its command ends with its pod, and a restore may replace the data that the command has written.
    pub(super) fn forget_command(&self) {
        self.running_commands().remove(&self.desired.intent.id);
    }

    /// An earlier agent may have left another command running, which could overwrite the result of `next`. Only the end of its pod ends it.
    async fn end_abandoned_command(&self, next: &Exec, record: &Record) -> Result<(), Failed> {
        let Some(started) = record.personalising.as_ref().filter(|started| started.key != next.key()) else { return Ok(()) };
        let Some((pod, uid)) = self.pods(|pod| *pod.uid == *started.pod_uid && !pod.ended).pop() else { return Ok(()) };
        self.delete_pod(&pod, uid).await?;
        let what = format!("pod {pod} is replaced, because an outdated command of `personalise` may still run in it");
        self.writer.notices.add_repair(&self.desired.intent, &what);
        Err(errors::retry(what))
    }

    async fn start_command(&self, command: &Exec, record: &mut Record) -> Result<RunningCommand, Failed> {
        self.end_abandoned_command(command, record).await?;
        let no_pod = || errors::retry(format!("{} has no running pod for the command of `personalise`", command.target));
        let pods = self.pods(|pod| *pod.owner == *command.target && !pod.ended && !pod.deleting);
        let (pod, uid) = pods.first().ok_or_else(no_pod)?;
        let container = self.first_container(pod, uid).await?.ok_or_else(no_pod)?;
        record.personalising = Some(StartedCommand { key: command.key(), pod_uid: uid.clone() });
        self.write_record(record).await?;
        let (_, ended) = self.command(&command.target, pod, &container, &command.run);
        let (id, store, has_ended) = (self.desired.intent.id, self.writer.store.clone(), Arc::new(AtomicBool::new(false)));
        let mut running = RunningCommand { command: command.clone(), task: JoinSet::new(), has_ended: has_ended.clone() };
        running.task.spawn(async move {
            let result = ended.await;
            has_ended.store(true, Ordering::Release);
            store.observe_again(id);
            result
        });
        Ok(running)
    }

    fn running_commands(&self) -> MutexGuard<'_, HashMap<TenantId, RunningCommand>> {
        self.writer.commands.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
