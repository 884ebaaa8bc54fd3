//! Runs commands in a tenant's pods: the class's commands for stopping the tenant, and the commands that undo their effect when the tenant
//! runs again.
//!
//! A command is recorded with its pod before it starts. Therefore a restarted agent does not repeat a finished command, and can undo a
//! command even if the class has changed since. An interrupted command may run twice.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Status;
use kube::Api;
use kube::api::AttachParams;
use roadstead_class::Exec;
use roadstead_core::model::Role;
use tokio::io::{AsyncRead, AsyncReadExt, copy, sink};
use tracing::info;

use super::work::TenantWork;
use super::writer::CommandEnd;
use crate::backup::Hook;
use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::record::StopCommand;
use crate::kube::requests::{call, call_opt};

/// Time limit for an undo. The tenant is down meanwhile, and a new pod is the alternative.
const UNDO_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest part of a command's output in an error message, in bytes.
const MAX_OUTPUT_BYTES: u64 = 300;

impl TenantWork<'_> {
    /// Runs a step's command in all running pods of the step's workload, one pod after the other. Skips pods in which the command has
    /// already succeeded. The command must end within the time that is left for all steps.
    pub(super) async fn exec(&self, step: &Exec) -> Result<(), Failed> {
        let is_of_step = |command: &StopCommand| command.workload == step.target && command.run == step.run;
        let mut record = self.read_record().await?;
        for (pod, uid) in self.running_pods(&step.target) {
            let known = record.stopping.iter().position(|command| is_of_step(command) && command.uid == uid);
            if known.is_some_and(|index| record.stopping[index].done) {
                continue;
            }
            let Some(container) = self.first_container(&pod, &uid).await? else { continue };
            let index = known.unwrap_or(record.stopping.len());
            if known.is_none() {
                let (workload, run, undo) = (step.target.clone(), step.run.clone(), step.undo.clone());
                record.stopping.push(StopCommand { workload, pod: pod.clone(), uid, run, undo, done: false });
                self.write_record(&record).await?;
            }
            self.run(&step.target, &pod, &container, &step.run, self.time_left()).await?;
            self.writer.stop_timers.set_failure(self.desired.intent.id, None);
            record.stopping[index].done = true;
            self.write_record(&record).await?;
        }
        if let Some(command) = record.stopping.iter().find(|command| is_of_step(command) && !command.done) {
            self.report_once(&format!(
                "{}: pod {} has ended before the command `{}` succeeded",
                step.target,
                command.pod,
                step.run.join(" ")
            ));
        }
        Ok(())
    }

    /// Undoes the recorded commands in reverse order.
    pub(super) async fn undo_stop_commands(&self) -> Result<(), Failed> {
        if self.stop_commands().is_empty() {
            return Ok(());
        }
        let mut record = self.read_record().await?;
        while let Some(command) = record.stopping.pop() {
            if self.needs_undo(&command) {
                self.undo(command).await?;
                self.write_record(&record).await?;
            }
        }
        self.write_record(&record).await
    }

    fn needs_undo(&self, command: &StopCommand) -> bool {
        !command.undo.is_empty() && self.running_pods(&command.workload).iter().any(|(_, uid)| *uid == command.uid)
    }

    /// A workload in which a command must be undone before the tenant runs again.
    pub(super) fn workload_to_undo(&self) -> Option<String> {
        let found = self.stop_commands().into_iter().find(|command| self.desired.intent.role == Role::Run && self.needs_undo(command));
        found.map(|command| command.workload)
    }

    /// Undoes a command, or replaces its pod if the pod's state stays unknown: retrying could keep the tenant down forever, and a new pod
    /// needs no undo.
    async fn undo(&self, command: StopCommand) -> Result<(), Failed> {
        let Some(container) = self.first_container(&command.pod, &command.uid).await? else { return Ok(()) };
        let because = match self.run(&command.workload, &command.pod, &container, &command.undo, UNDO_TIMEOUT).await {
            Ok(()) if command.done => return Ok(()),
            // Closing the connection does not end a command, so it could take effect after its undo.
            Ok(()) => format!("the command `{}` had not succeeded, and may still have been running", command.run.join(" ")),
            // The cluster permits no commands, so the original command was refused, too.
            Err(Failed::Refused(why)) if !command.done => {
                info!(tenant = %self.desired.intent.name, why, "a quiesce command could not be undone");
                return Ok(());
            }
            Err(Failed::Refused(why) | Failed::Transient { why, .. }) => format!("a command could not be undone: {why}"),
            Err(throttled @ Failed::Throttled { .. }) => return Err(throttled),
        };
        self.delete_pod(&command.pod, command.uid).await?;
        self.writer.notices.add_repair(&self.desired.intent, &format!("pod {} was replaced, because {because}", command.pod));
        Ok(())
    }

    /// Runs the class's hook for backups in each pod of its workload. Returns the commands that hold writes back, and whether the hook has
    /// run in all pods. A pod that starts or ends meanwhile writes without it.
    pub(crate) async fn begin_backup_hooks(&self) -> Result<(Vec<Hook>, bool), Failed> {
        let Some(hook) = self.rendered().ok().and_then(|rendered| rendered.backup_hook.as_ref()) else { return Ok((Vec::new(), false)) };
        let (pods, mut holding, mut reached) =
            (Api::<Pod>::namespaced(self.writer.client.clone(), &self.namespace), Vec::new(), Vec::new());
        for (pod, uid) in self.running_pods(&hook.target) {
            let Some(container) = self.first_container(&pod, &uid).await? else { continue };
            let what = format!("the command of `quiesce.backup` in pod {pod}");
            let mut process = call(&what, pods.exec(&pod, &hook.run, &AttachParams::default().container(container).stdin(true))).await?;
            let pipes = process.stdin().zip(process.stdout());
            let ended = async move {
                let (errors, status) = (process.stderr(), process.take_status());
                let (errors, status) = tokio::join!(first_bytes(errors), async { status?.await });
                result(&what, status.as_ref(), &errors)
            };
            holding.extend(Hook::begin(pipes, ended).await?);
            reached.push((pod, uid));
        }
        let is_complete = !reached.is_empty() && reached == self.pods(|pod| *pod.owner == *hook.target && !pod.ended);
        Ok((holding, is_complete))
    }

    /// The name of a pod's first container; `None` if the pod does not run.
    pub(super) async fn first_container(&self, name: &str, uid: &str) -> Result<Option<String>, Failed> {
        let pods: Api<Pod> = Api::namespaced(self.writer.client.clone(), &self.namespace);
        let Some(pod) = call_opt(&format!("Pod/{name}"), pods.get(name)).await? else { return Ok(None) };
        let is_running = pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Running");
        let spec = pod.spec.filter(|_| is_running && pod.metadata.uid.as_deref() == Some(uid));
        Ok(spec.and_then(|spec| spec.containers.into_iter().next()).map(|container| container.name))
    }

    async fn run(&self, workload: &str, name: &str, container: &str, command: &[String], timeout: Duration) -> Result<(), Failed> {
        let (what, ended) = self.command(workload, name, container, command);
        let late = |_| Err(errors::retry(format!("{what} did not end within {} s", timeout.as_secs())));
        tokio::time::timeout(timeout, ended).await.map_or_else(late, |end| end.result)
    }

    /// Returns the name of a command for messages, and the future that runs it.
    pub(super) fn command(
        &self,
        workload: &str,
        name: &str,
        container: &str,
        command: &[String],
    ) -> (String, impl Future<Output = CommandEnd> + use<>) {
        let pods: Api<Pod> = Api::namespaced(self.writer.client.clone(), &self.namespace);
        let shown = command.join(" ");
        info!(tenant = %self.desired.intent.name, pod = name, command = shown, "running a command of the class");
        let what = format!("{workload}: the command `{shown}` in pod {name}");
        let (name, command, params) = (name.to_owned(), command.to_vec(), AttachParams::default().container(container));
        (what.clone(), async move {
            let mut process = match pods.exec(&name, command, &params).await {
                Ok(process) => process,
                Err(error) => return CommandEnd::from(errors::api_error(error, &what)),
            };
            let (errors, output, status) = (process.stderr(), process.stdout(), process.take_status());
            let status = async { if let Some(status) = status { status.await } else { None } };
            let (errors, _, status) = tokio::join!(first_bytes(errors), first_bytes(output), status);
            CommandEnd { result: result(&what, status.as_ref(), &errors), was_interrupted: status.is_none() }
        })
    }
}

/// Returns the first [`MAX_OUTPUT_BYTES`] of the output. Also reads and drops the rest of the output, because the command would block
/// otherwise.
async fn first_bytes(reader: Option<impl AsyncRead + Unpin>) -> String {
    let Some(mut reader) = reader else { return String::new() };
    let mut output = Vec::new();
    // Errors are ignored, because the output is only a hint for people.
    let _ = (&mut reader).take(MAX_OUTPUT_BYTES).read_to_end(&mut output).await;
    let _ = copy(&mut reader, &mut sink()).await;
    String::from_utf8_lossy(&output).trim().to_owned()
}

/// Turns the status of a command that has ended into a result.
fn result(what: &str, status: Option<&Status>, output: &str) -> Result<(), Failed> {
    let Some(status) = status else { return Err(errors::retry(format!("{what} was interrupted"))) };
    if status.status.as_deref() == Some("Success") {
        return Ok(());
    }
    let causes = status.details.iter().flat_map(|details| details.causes.iter().flatten());
    let code = causes.into_iter().find(|cause| cause.reason.as_deref() == Some("ExitCode")).and_then(|cause| cause.message.clone());
    let how = match code {
        Some(code) => format!("failed with exit code {code}"),
        None => format!("could not be run: {}", status.message.as_deref().unwrap_or("no reason given")),
    };
    let output = if output.is_empty() { String::new() } else { format!(": {output}") };
    Err(errors::retry(format!("{what} {how}{output}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_error_of_a_failed_command_has_its_exit_code_and_output() {
        let status = |text: serde_json::Value| serde_json::from_value::<Status>(text).unwrap();
        assert_eq!(result("c", Some(&status(json!({"status": "Success"}))), ""), Ok(()));
        let failed =
            status(json!({"status": "Failure", "reason": "NonZeroExitCode", "message": "command terminated with non-zero exit code",
            "details": {"causes": [{"reason": "ExitCode", "message": "3"}]}}));
        assert_eq!(result("c", Some(&failed), "no lock"), Err(errors::retry("c failed with exit code 3: no lock")));
        let unknown = status(json!({"status": "Failure", "message": "executable file not found"}));
        assert_eq!(result("c", Some(&unknown), ""), Err(errors::retry("c could not be run: executable file not found")));
        assert_eq!(result("c", None, ""), Err(errors::retry("c was interrupted")));
    }
}
