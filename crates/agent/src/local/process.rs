//! One process of a workload. The process has its own process group, is restarted when it ends, and keeps running if the agent restarts.
//!
//! A process is identified by its pid and its start time, because another process may get the same pid later.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use roadstead_class::LocalProcess;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde::{Deserialize, Serialize};

use super::mark::Mark;
use super::ports::free_port;
use crate::interpreter::UNPROBED_START;

/// The pause before a process that has ended is restarted. Each restart doubles the pause.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause before a process is restarted.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A process that has run for this time counts as ready, unless its port accepts no connection yet.
pub(super) const READY_AFTER: Duration = Duration::from_millis(200);
/// How often the agent checks whether a process that is being stopped has ended.
const POLL_EVERY: Duration = Duration::from_millis(20);

/// Identifies a running process in the tenant's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Identity {
    /// The process id, which is also the id of its group.
    pub(super) pid: i32,
    /// Start time in clock ticks since the machine has booted, as in `/proc/PID/stat`.
    pub(super) started: u64,
    /// The port of a program that listens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) port: Option<u16>,
}

/// A program with its arguments and environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Program {
    /// The executable and its arguments.
    pub(super) run: Vec<String>,
    /// Variables that are added to the agent's environment.
    pub(super) env: BTreeMap<String, String>,
    /// A hash of the secrets whose change must restart the process; empty if there are no such secrets.
    #[serde(default)]
    pub(super) secrets: String,
    /// Whether [`LocalProcess::PORT`] in the arguments and variables is replaced by a port.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) listens: bool,
}

/// A process that should run.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) program: Program,
    identity: Option<Identity>,
    /// `None` if an earlier agent has started the process. In that case, this agent cannot read the exit status.
    child: Option<Child>,
    /// When the process was started or has ended.
    since: Instant,
    /// Whether a check has found the process ready since its last start.
    is_ready: bool,
    /// How often the process has ended since it last ran for longer than [`LONGEST_PAUSE`].
    ended: u32,
    /// How often this agent has restarted the process.
    pub(super) restarts: u32,
    /// Why the process has ended the last time.
    cause: Option<String>,
}

/// The state of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Running,
    /// The process was started less than [`READY_AFTER`] ago, or has accepted no connection yet.
    Starting,
    /// The process has ended for this reason and will be restarted, or keeps ending and is not ready.
    Ended(String),
}

impl Process {
    fn new(program: Program, identity: Option<Identity>) -> Self {
        Self { program, identity, child: None, since: Instant::now(), is_ready: false, ended: 0, restarts: 0, cause: None }
    }

    /// Starts a process that appends its output to `log`.
    pub(super) fn start(program: Program, folder: &Path, log: &Path) -> io::Result<Self> {
        let mut process = Self::new(program, None);
        process.spawn(folder, log)?;
        Ok(process)
    }

    /// Adopts a process that an earlier agent has started, if it still runs. Otherwise kills what it has left behind.
    pub(super) fn adopt(program: Program, identity: Identity, log: &Path) -> Option<Self> {
        let is_running = start_time(identity.pid) == Some(identity.started);
        if !is_running {
            // The group is spared: the machine may have restarted since, and given its id to others.
            kill_marked(log);
        }
        is_running.then(|| Self::new(program, Some(identity)))
    }

    pub(super) fn identity(&self) -> Option<Identity> {
        self.identity
    }

    pub(super) fn port(&self) -> Option<u16> {
        self.identity?.port
    }

    pub(super) fn is_starting(&self) -> bool {
        self.identity.is_some() && !self.is_ready
    }

    /// Like [`Self::is_starting`], but a process without a port does not show when its start is over.
    pub(super) fn may_be_starting(&self) -> bool {
        self.is_starting() || self.identity.is_some() && !self.program.listens && self.since.elapsed() < UNPROBED_START
    }

    fn spawn(&mut self, folder: &Path, log: &Path) -> io::Result<()> {
        let [program, arguments @ ..] = self.program.run.as_slice() else {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the class names no program to run"));
        };
        let out = File::options().create(true).append(true).open(log)?;
        let port = self.program.listens.then(free_port).transpose()?;
        let with_port = |text: &String| port.map_or_else(|| text.clone(), |port| text.replace(LocalProcess::PORT, &port.to_string()));
        let path = self.program.env.get("PATH").map(Into::into).or_else(|| std::env::var_os("PATH"));
        let variables = self.program.env.iter().map(|(name, value)| (name.clone(), with_port(value)));
        let mut command = Mark::of(log)?.command(program, which::which_in(program, path, folder).is_ok(), variables);
        command.args(arguments.iter().map(with_port)).current_dir(folder).process_group(0);
        let child = command.stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out).spawn()?;
        let pid = i32::try_from(child.id()).map_err(|_| io::Error::other("the process id is out of range"))?;
        self.identity = start_time(pid).map(|started| Identity { pid, started, port });
        (self.child, self.since, self.is_ready) = (Some(child), Instant::now(), false);
        Ok(())
    }

    /// Checks the process, and restarts it if it has ended and its pause is over.
    pub(super) fn check(&mut self, folder: &Path, log: &Path) -> Health {
        let is_running = self.is_running();
        let accepts = |port| TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), POLL_EVERY).is_ok();
        self.is_ready = is_running && (self.is_ready || (self.since.elapsed() >= READY_AFTER && self.port().is_none_or(accepts)));
        if self.is_ready {
            if self.since.elapsed() > LONGEST_PAUSE {
                self.ended = 0;
            }
            return Health::Running;
        }
        if is_running && self.ended < 2 {
            return Health::Starting;
        }
        if let Some(ended) = self.identity.take_if(|_| !is_running) {
            kill_descendants(ended, log);
            self.ended = self.ended.saturating_add(1);
            self.since = Instant::now();
        }
        let pause = (FIRST_PAUSE * 2_u32.saturating_pow(self.ended.saturating_sub(1).min(10))).min(LONGEST_PAUSE);
        if !is_running && self.since.elapsed() >= pause {
            match self.spawn(folder, log) {
                Ok(()) => self.restarts = self.restarts.saturating_add(1),
                Err(error) => {
                    self.cause = Some(error.to_string());
                    self.since = Instant::now();
                    self.ended = self.ended.saturating_add(1);
                }
            }
        }
        let cause = self.cause.as_deref().unwrap_or("it ended");
        Health::Ended(format!("{cause}, {} times so far; its output is in {}", self.ended, log.display()))
    }

    fn is_running(&mut self) -> bool {
        if let Some(child) = &mut self.child
            && let Ok(Some(status)) = child.try_wait()
        {
            self.cause = Some(status.to_string());
            self.child = None;
            return false;
        }
        self.identity.is_some_and(|identity| start_time(identity.pid) == Some(identity.started))
    }

    /// Stops the process as Kubernetes stops a container: sends one SIGTERM to the main process only, and SIGKILL to all descendants when the
    /// main process has ended or `within` has passed. Waits until the main process has ended, and returns whether it had to be killed.
    pub(super) fn stop(&mut self, within: Duration, log: &Path) -> io::Result<bool> {
        let (began, mut is_killed) = (Instant::now(), false);
        let Some(identity) = self.identity else { return Ok(false) };
        let pid = Pid::from_raw(identity.pid).ok_or_else(|| io::Error::other("the process id is 0"))?;
        if self.is_running() {
            let _gone_already = kill_process(pid, Signal::TERM);
        }
        while self.is_running() {
            if began.elapsed() >= within {
                let _gone_already = (kill_process_group(pid, Signal::KILL), kill_process(pid, Signal::KILL));
                is_killed = true;
            }
            std::thread::sleep(POLL_EVERY);
        }
        kill_descendants(identity, log);
        self.identity = None;
        Ok(is_killed)
    }
}

/// Kills the processes that an ended main process has left behind, because they could still write to the volumes.
fn kill_descendants(ended: Identity, log: &Path) {
    // If another process has the id by now, the group is not the tenant's.
    if let Some(group) = Pid::from_raw(ended.pid).filter(|_| start_time(ended.pid).is_none()) {
        let _gone_already = kill_process_group(group, Signal::KILL);
    }
    kill_marked(log);
}

/// Kills all processes of the workload with this log, and waits until they have ended.
fn kill_marked(log: &Path) {
    let Ok(mark) = Mark::of(log) else { return };
    // A process may start another one before it is killed.
    loop {
        let all = std::fs::read_dir("/proc").into_iter().flatten().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        let marked = all.filter(|pid| mark.is_on(*pid) && start_time(*pid).is_some()).filter_map(Pid::from_raw);
        if marked.filter(|pid| kill_process(*pid, Signal::KILL).is_ok()).count() == 0 {
            return;
        }
        std::thread::sleep(POLL_EVERY);
    }
}

/// The start time of a process, as in [`Identity::started`]; `None` if the process does not exist or is a zombie.
fn start_time(pid: i32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The second field is the name in parentheses, which may contain anything. The state is the third field, the start time the 22nd.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let state = fields.next()?;
    if matches!(state, "Z" | "X") { None } else { fields.nth(18)?.parse().ok() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a shell script, and waits until it has created the file `ready`.
    fn started(folder: &Path, script: &str) -> Process {
        let run = ["sh", "-c", script].map(str::to_owned).to_vec();
        let process =
            Process::start(Program { run, env: BTreeMap::new(), secrets: String::new(), listens: false }, folder, &folder.join("log"))
                .unwrap();
        let began = Instant::now();
        while !folder.join("ready").exists() {
            assert!(began.elapsed() < LONGEST_PAUSE, "the script has not started");
            std::thread::sleep(POLL_EVERY);
        }
        process
    }

    #[test]
    fn only_the_main_process_gets_sigterm_and_only_once() {
        let folder = tempfile::tempdir().unwrap();
        let script =
            "trap 'echo TERM >>signals; stop=1' TERM; touch ready; while [ -z $stop ]; do sleep 0.01; done; sleep 0.1 && touch saved";
        assert!(!started(folder.path(), script).stop(LONGEST_PAUSE, &folder.path().join("log")).unwrap());
        assert_eq!(std::fs::read_to_string(folder.path().join("signals")).unwrap(), "TERM\n");
        assert!(folder.path().join("saved").exists());
    }

    #[test]
    fn a_child_with_a_session_and_an_environment_of_its_own_is_killed() {
        let folder = tempfile::tempdir().unwrap();
        let mut process = started(folder.path(), "setsid env -i sh -c 'echo $$ >pid; mv pid ready; exec sleep 100' & wait");
        let child = std::fs::read_to_string(folder.path().join("ready")).unwrap().trim().parse().unwrap();
        process.stop(LONGEST_PAUSE, &folder.path().join("log")).unwrap();
        assert_eq!(start_time(child), None, "the child still runs");
    }

    #[test]
    fn the_child_of_a_process_that_has_ended_without_an_agent_is_killed() {
        let folder = tempfile::tempdir().unwrap();
        let mut process = started(folder.path(), "sh -c 'echo $$ >pid; mv pid ready; exec sleep 100' & wait");
        let child = std::fs::read_to_string(folder.path().join("ready")).unwrap().trim().parse().unwrap();
        let mut main = process.child.take().unwrap();
        main.kill().and_then(|()| main.wait()).unwrap();
        assert!(start_time(child).is_some(), "the child has ended too early");
        assert!(Process::adopt(process.program, process.identity.unwrap(), &folder.path().join("log")).is_none());
        assert_eq!(start_time(child), None, "the child still runs");
    }

    #[test]
    fn a_process_that_ignores_sigterm_is_killed_after_the_grace_period() {
        let folder = tempfile::tempdir().unwrap();
        let mut process = started(folder.path(), "trap '' TERM; touch ready; exec sleep 100");
        assert!(process.stop(POLL_EVERY, &folder.path().join("log")).unwrap());
        assert!(!process.is_running() && process.cause.is_none_or(|cause| cause.contains("SIGKILL")));
    }
}
