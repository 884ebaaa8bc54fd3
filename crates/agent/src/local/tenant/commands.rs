//! Runs a class's commands beside a tenant's processes.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, io};

use roadstead_class::Exec;

use super::execute::io_failed;
use super::{Tenant, log};
use crate::interpreter::{DesiredTenant, Failed};
use crate::local::mark::Mark;
use crate::personalised::WAIT_FOR_COMMAND;

const CHECK_EVERY: Duration = Duration::from_millis(10);
/// The longest part of a command's output in an error message.
const MAX_OUTPUT_CHARS: usize = 300;

impl Tenant {
    /// A command with the folder and the variables of the process that has the name of its workload; `None` without that process.
    pub(super) fn command(&self, exec: &Exec) -> Option<Command> {
        let (name, process) = self.processes.get_key_value(exec.target.split_once('/')?.1)?;
        // As in a pod, the command survives a dead agent, and ends with the workload.
        let mut command = Command::new("sh");
        command.args(["-c", r#"trap "" PIPE; exec "$@""#, "hook"]).args(&exec.run).envs(&process.program.env).current_dir(&self.folder);
        Mark::of(&log(&self.folder, name)).ok()?.put_on(command.process_group(0));
        Some(command)
    }

    /// See [`crate::personalised`].
    pub(in crate::local) fn personalise(&mut self, desired: &DesiredTenant) -> Result<(), Failed> {
        self.check_owner(&desired.intent)?;
        let (rendered, mut done) = (desired.rendered.as_ref().map_err(|why| Failed::Refused(why.clone()))?, self.personalised());
        let unwritten = |error| io_failed("the record of its commands cannot be written", &error);
        while let Some(next) = done.next(rendered) {
            if done.forget_replaced(rendered) {
                self.record_personalised(&done).map_err(unwritten)?;
            }
            let exec = self.running_command.as_ref().map_or(next, |(exec, _)| exec).clone();
            let failed = |error| io_failed(&format!("{}: the command `{}` has failed", exec.target, exec.run.join(" ")), &error);
            if !self.run(&exec).map_err(failed)? {
                return Ok(());
            }
            done.add(&exec);
            self.record_personalised(&done).map_err(unwritten)?;
        }
        Ok(())
    }

    /// Starts a command unless it runs, and returns whether it has ended. A command for a workload without a process is left out, like the
    /// workload.
    fn run(&mut self, exec: &Exec) -> io::Result<bool> {
        let errors = log(&self.folder, ".personalise");
        let mut child = match (self.running_command.take(), self.command(exec)) {
            (Some((_, child)), _) => child,
            (None, Some(mut command)) => command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(fs::File::create(&errors)?).spawn()?,
            (None, None) => return Ok(true),
        };
        let began = Instant::now();
        while began.elapsed() < WAIT_FOR_COMMAND {
            match child.try_wait()? {
                Some(status) if status.success() => return Ok(true),
                Some(status) => {
                    let output: String = String::from_utf8_lossy(&fs::read(errors)?).trim().chars().take(MAX_OUTPUT_CHARS).collect();
                    return Err(io::Error::other(format!("{status}: {output}")));
                }
                None => std::thread::sleep(CHECK_EVERY),
            }
        }
        self.running_command = Some((exec.clone(), child));
        Ok(false)
    }
}
