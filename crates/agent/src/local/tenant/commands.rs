//! Runs a class's commands beside a tenant's processes.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{fs, io};

use roadstead_class::Exec;

use super::execute::io_failed;
use super::{Tenant, log};
use crate::interpreter::{DesiredTenant, Failed};
use crate::local::mark::Mark;
use crate::personalised::WAIT_FOR_COMMAND;

const CHECK_EVERY: Duration = Duration::from_millis(10);
/// The name of the log with the errors of a command of `personalise`.
const OUTPUT: &str = ".personalise";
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
            let running = match self.commands.running.take() {
                Some(running) => Some(running),
                None if self.commands.paused() == Some(next) => break,
                None => self.start_command(next).map_err(|error| io_failed(&what(next), &error))?.map(|child| (next.clone(), child)),
            };
            let (exec, failure) = match running {
                // A command for a workload without a process is left out, like the workload.
                None => (next.clone(), None),
                Some((exec, mut child)) => {
                    let Some(status) = wait_briefly(&mut child) else {
                        self.commands.running = Some((exec, child));
                        break;
                    };
                    let output = self.take_command_output();
                    let failure = (!status.success()).then(|| format!("{} has failed: {status}: {output}", what(&exec)));
                    (exec, failure)
                }
            };
            if self.commands.ended(&exec, failure).is_none() {
                done.add(&exec);
                self.record_personalised(&done).map_err(unwritten)?;
            }
        }
        Ok(())
    }

    /// A command inherits the lock on its output file, so a later agent finds out that it still runs.
    fn start_command(&self, exec: &Exec) -> io::Result<Option<Child>> {
        let Some(mut command) = self.command(exec) else { return Ok(None) };
        let output = fs::File::create(log(&self.folder, OUTPUT))?;
        output.try_lock().map_err(|_| io::Error::other("a command of an earlier agent still runs; if it hangs, restart the workload"))?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(output).spawn().map(Some)
    }

    /// Removes the file, because a daemon that the command has started may keep the lock.
    fn take_command_output(&self) -> String {
        let path = log(&self.folder, OUTPUT);
        let output = fs::read(&path).unwrap_or_default();
        let _gone_or_unlocked = fs::remove_file(path);
        String::from_utf8_lossy(&output).trim().chars().take(MAX_OUTPUT_CHARS).collect()
    }
}

fn what(exec: &Exec) -> String {
    format!("{}: the command `{}`", exec.target, exec.run.join(" "))
}

fn wait_briefly(child: &mut Child) -> Option<ExitStatus> {
    let began = Instant::now();
    while began.elapsed() < WAIT_FOR_COMMAND {
        if let Ok(Some(status)) = child.try_wait() {
            return Some(status);
        }
        std::thread::sleep(CHECK_EVERY);
    }
    None
}
