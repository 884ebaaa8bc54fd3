//! The programs of a testbed. They end together with the process that started them, even if that process is killed.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, channel};

use anyhow::{Context, Result, bail};

use crate::process::Process;

/// Starts a process and sends the result to the caller.
type Job = Box<dyn FnOnce() + Send>;

/// The folder with the programs: `KUBEBUILDER_ASSETS`, or else the folder into which `cargo xtask setup` builds them.
#[must_use]
pub fn programs() -> PathBuf {
    let built = || {
        let tools = std::env::var_os("ROADSTEAD_TOOLS").map(PathBuf::from);
        tools.unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("../.tools")).join("bin")
    };
    std::env::var_os("KUBEBUILDER_ASSETS").map_or_else(built, PathBuf::from)
}

/// A value for `PATH` that finds the [`programs`] first.
#[must_use]
pub fn search_path() -> String {
    format!("{}:{}", programs().display(), std::env::var("PATH").unwrap_or_default())
}

/// The path of one of the [`programs`].
///
/// # Errors
/// If the program does not exist. The message names the command that builds the program.
pub(super) fn part(name: &str) -> Result<PathBuf> {
    let path = programs().join(name);
    if !path.is_file() {
        bail!("{} is missing: `cargo xtask setup` builds it", path.display());
    }
    Ok(path)
}

/// A command for this program. The kernel kills the process when the thread that started the process ends.
pub(super) fn bound(program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    command
}

/// Like [`bound`], for a program of a node. It gets processor time before the tests do, because it has a share of its own on a real node.
pub(super) fn bound_first(program: &Path) -> Command {
    let mut command = bound(Path::new("nice"));
    command.arg("--adjustment=-10").arg(program);
    command
}

/// Like [`bound_first`], for a process that has the same mounts and network as `other`.
pub(super) fn bound_beside(other: &Process, program: &Path) -> Command {
    let mut command = bound_first(Path::new("nsenter"));
    command.args(["--mount", "--net", "--target", &other.id().to_string(), "--"]).arg(program);
    command
}

/// Starts a [`bound`] command. Its output is appended to `<folder>/<name>.log`.
///
/// # Errors
/// If the command cannot be started.
pub(super) fn start(name: &str, mut command: Command, folder: &Path) -> Result<Process> {
    // A child process is killed when the thread that started it ends, but several tests may share a child. So start all children from one
    // thread, which lives as long as the test binary.
    static STARTER: OnceLock<Sender<Job>> = OnceLock::new();
    let starter = STARTER.get_or_init(|| {
        let (sender, jobs) = channel::<Job>();
        std::thread::spawn(move || jobs.into_iter().for_each(|job| job()));
        sender
    });
    let (sender, answer) = channel();
    let (name, log) = (name.to_owned(), folder.join(format!("{name}.log")));
    let job = move || {
        // An error means that the caller's thread has ended.
        let _ = sender.send(Process::start(&name, &mut command, &log));
    };
    starter.send(Box::new(job)).ok().context("the thread that starts processes has ended")?;
    answer.recv().context("the thread that starts processes has ended")?
}
