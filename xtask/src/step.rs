//! One step of a run: its commands, its log file and its outcome.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::command::{shown, target};

/// The result of a step.
pub(crate) enum Outcome {
    /// The number of checks or tests that passed, and a note for the summary.
    Passed { count: usize, note: String },
    /// Some checks or tests failed. `output` is the shortened output of the failed tests.
    Failed { passed: usize, failed: usize, why: String, output: Vec<String> },
    /// The step cannot run on this machine: a tool or a right is missing. Counts as a failure if `CI=true`.
    Missing(String),
    /// The step is left out on purpose.
    ByDesign(String),
}

impl Outcome {
    pub(crate) fn ok(note: impl Into<String>) -> Self {
        Self::Passed { count: 1, note: note.into() }
    }

    pub(crate) fn failed(why: impl Into<String>) -> Self {
        Self::Failed { passed: 0, failed: 1, why: why.into(), output: Vec::new() }
    }
}

/// A running step. Several threads may use it.
pub(crate) struct Step {
    name: String,
    log: Mutex<File>,
    log_path: PathBuf,
    verbose: bool,
    /// Whether commands use only processor time that other processes leave.
    in_background: AtomicBool,
    missing: Mutex<Vec<String>>,
    durations: Mutex<Vec<(Duration, String)>>,
}

impl Step {
    pub(crate) fn open(name: &str, verbose: bool) -> Result<Self> {
        let folder = target().join("xtask");
        std::fs::create_dir_all(&folder).with_context(|| format!("failed to create {}", folder.display()))?;
        let log_path = folder.join(format!("{name}.log"));
        let log = File::create(&log_path).with_context(|| format!("failed to create {}", log_path.display()))?;
        Ok(Self {
            name: name.to_owned(),
            log: Mutex::new(log),
            log_path,
            verbose,
            in_background: AtomicBool::new(false),
            missing: Mutex::default(),
            durations: Mutex::default(),
        })
    }

    pub(crate) fn log_path(&self) -> &Path {
        &self.log_path
    }

    /// Writes lines to the step's log, without lines of other threads in between.
    pub(crate) fn log(&self, lines: &str) -> Result<()> {
        let mut log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(log, "{lines}").context("failed to write a step's log")?;
        if self.verbose {
            lines.lines().for_each(|line| println!("{} | {line}", self.name));
        }
        Ok(())
    }

    pub(crate) fn add_durations(&self, tests: Vec<(Duration, String)>) {
        self.durations.lock().unwrap_or_else(PoisonError::into_inner).extend(tests);
    }

    /// How long each test of this step has taken.
    pub(crate) fn durations(&self) -> Vec<(Duration, String)> {
        self.durations.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Notes that a part of this step cannot run on this machine, for the same reasons as [`Outcome::Missing`].
    pub(crate) fn part_missing(&self, what: String) {
        self.missing.lock().unwrap_or_else(PoisonError::into_inner).push(what);
    }

    /// The parts that could not run.
    pub(crate) fn missing_parts(self) -> Vec<String> {
        self.missing.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a command and writes its output to the log. Returns `false` if the command fails.
    pub(crate) fn run(&self, command: &mut Command) -> Result<bool> {
        self.run_lines(command, |line| self.log(line))
    }

    /// Lets the step's commands run at a lower priority from now on.
    pub(crate) fn run_in_background(&self) {
        self.in_background.store(true, Ordering::Relaxed);
    }

    /// Runs a command and passes each line of output to `each` as soon as the line is written. Returns `false` if the command fails.
    pub(crate) fn run_lines(&self, command: &mut Command, each: impl FnMut(&str) -> Result<()>) -> Result<bool> {
        if self.in_background.load(Ordering::Relaxed) { self.run_with(&mut niced(command), each) } else { self.run_with(command, each) }
    }

    fn run_with(&self, command: &mut Command, mut each: impl FnMut(&str) -> Result<()>) -> Result<bool> {
        let started = Instant::now();
        let (reader, writer) = std::io::pipe().context("failed to make a pipe")?;
        self.log(&format!("$ {}", shown(command)))?;
        let error = writer.try_clone().context("failed to clone a pipe")?;
        let mut child =
            command.stdout(writer).stderr(error).spawn().with_context(|| format!("failed to start {}", command.get_program().display()))?;
        // The command object holds the writing ends of the pipe. The reader sees the end of the output only after these writing ends are
        // closed.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut reader = BufReader::new(reader);
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line).context("failed to read a command's output")? > 0 {
            each(String::from_utf8_lossy(&line).trim_end())?;
            line.clear();
        }
        let status = child.wait().context("failed to wait for a command")?;
        self.log(&format!("-> {status} after {:.1} s", started.elapsed().as_secs_f64()))?;
        Ok(status.success())
    }

    /// Runs commands one after the other. The step passes if all of them succeed.
    pub(crate) fn all(&self, commands: &mut [Command]) -> Result<Outcome> {
        for command in commands {
            if !self.run(command)? {
                return Ok(Outcome::failed(format!("`{}` failed", shown(command))));
            }
        }
        Ok(Outcome::ok(""))
    }
}

/// The same command at a lower priority.
fn niced(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.arg("--adjustment=19").arg(command.get_program()).args(command.get_args()).stdin(Stdio::null());
    if let Some(folder) = command.get_current_dir() {
        nice.current_dir(folder);
    }
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    nice
}
