//! A child process with its log file. The process ends with the test that started it.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use roadstead_server::config::free_loopback_address;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

/// A test fails if it waits longer than this for a condition. The limit only detects hangs: on an idle machine, conditions hold within
/// seconds.
pub const HUNG_AFTER: Duration = Duration::from_secs(300);
/// The shortest pause between two checks of a condition.
const POLL: Duration = Duration::from_millis(5);
/// The pause after a check is this multiple of the check's duration, so that waiting tests use little processor time.
const POLL_FACTOR: u32 = 4;
/// The longest pause between two checks.
const LONGEST_POLL: Duration = Duration::from_millis(500);
/// Number of times that [`retried`] runs a scenario at most.
const ATTEMPTS: u32 = 4;
/// Unit of the processor times in `/proc/PID/stat`. It is the same on every Linux platform that Roadstead supports.
const TICK_MS: u64 = 10;
/// Number of lines that an error shows from the end of a process's log.
const SHOWN_LINES: usize = 40;

/// A child process. Dropping this value kills the process.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
    ended: Option<ExitStatus>,
}

impl Process {
    /// Starts a command with its output appended to a log file.
    ///
    /// # Errors
    /// If the command cannot be started.
    pub fn start(name: &str, command: &mut Command, log: &Path) -> Result<Self> {
        let out = File::options().create(true).append(true).open(log).with_context(|| format!("failed to open {}", log.display()))?;
        let error = out.try_clone().context("failed to clone a file handle")?;
        let child = command.stdin(Stdio::null()).stdout(out).stderr(error).spawn();
        let child = child.with_context(|| format!("failed to start {}", command.get_program().display()))?;
        Ok(Self { name: name.to_owned(), child, log: log.to_owned(), ended: None })
    }

    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The exit status, if the process has ended.
    ///
    /// # Errors
    /// If the status cannot be read.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        if self.ended.is_none() {
            self.ended = self.child.try_wait().with_context(|| format!("failed to wait for {}", self.name))?;
        }
        Ok(self.ended)
    }

    /// Sends a signal. After SIGSTOP, waits until every thread has stopped: the threads run on until one of them handles the signal.
    ///
    /// # Errors
    /// If the process has already ended.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if let Some(status) = self.ended()? {
            bail!("{} has already ended ({status}):\n{}", self.name, self.log_tail());
        }
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw).context("the process id is not valid")?;
        kill_process(pid, signal).with_context(|| format!("failed to signal {}", self.name))?;
        if signal == Signal::STOP {
            let stopped_or_ended = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(pid), stopped_or_ended).with_context(|| format!("failed to wait until {} has stopped", self.name))?;
        }
        Ok(())
    }

    /// Sends SIGKILL and waits until the process has ended.
    ///
    /// # Errors
    /// If the process has already ended.
    pub fn kill(&mut self) -> Result<()> {
        self.signal(Signal::KILL)?;
        self.ended = Some(self.child.wait().with_context(|| format!("failed to wait for {}", self.name))?);
        Ok(())
    }

    /// Sends SIGTERM and waits until the process has ended.
    ///
    /// # Errors
    /// If the process has not ended after [`HUNG_AFTER`].
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait()
    }

    /// Waits until the process has ended.
    ///
    /// # Errors
    /// If the process has not ended after [`HUNG_AFTER`].
    pub fn wait(&mut self) -> Result<ExitStatus> {
        let start = Instant::now();
        loop {
            if let Some(status) = self.ended()? {
                return Ok(status);
            }
            if start.elapsed() > HUNG_AFTER {
                bail!("{} has not ended after {HUNG_AFTER:?}:\n{}", self.name, self.log_tail());
            }
            std::thread::sleep(POLL);
        }
    }

    /// The last lines of the log.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let bytes = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n")
    }

    /// Processor time that the process has used so far, in user mode and in the kernel.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn processor_time(&self) -> Result<Duration> {
        let path = format!("/proc/{}/stat", self.id());
        let stat = std::fs::read_to_string(&path).with_context(|| format!("failed to read {path}"))?;
        // The second field, a name in parentheses, may contain spaces. `utime` and `stime` are the 14th and 15th field.
        let fields = stat.rsplit_once(") ").map(|(_, rest)| rest.split(' ').skip(11).take(2)).into_iter().flatten();
        let ticks: Option<Vec<u64>> = fields.map(|field| field.parse().ok()).collect();
        let ticks = ticks.filter(|ticks| ticks.len() == 2).with_context(|| format!("{path} has no processor times"))?;
        Ok(Duration::from_millis(ticks.iter().sum::<u64>() * TICK_MS))
    }

    /// The value in bytes of a line of `/proc/PID/status`, such as `VmRSS` or `VmHWM`.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn memory(&self, line: &str) -> Result<u64> {
        memory(self.id(), line)
    }
}

/// Like [`Process::memory`], for any process.
///
/// # Errors
/// If the process has ended.
pub fn memory(id: u32, line: &str) -> Result<u64> {
    let path = format!("/proc/{id}/status");
    let status = std::fs::read_to_string(&path).with_context(|| format!("failed to read {path}"))?;
    let value = status.lines().find_map(|text| text.strip_prefix(line)?.strip_prefix(':'));
    let kib = value.and_then(|value| value.trim().strip_suffix(" kB")).and_then(|value| value.parse::<u64>().ok());
    Ok(kib.with_context(|| format!("{path} has no line {line}"))? * 1024)
}

impl Drop for Process {
    fn drop(&mut self) {
        // SIGKILL also ends a paused process. An error means that the process has just ended.
        if matches!(self.ended(), Ok(None)) {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
        if std::thread::panicking() {
            eprintln!("--- the end of {}'s log ({}):\n{}", self.name, self.log.display(), self.log_tail());
        }
    }
}

/// A free loopback address.
///
/// # Errors
/// If every port is in use.
pub fn free_address() -> Result<SocketAddr> {
    free_loopback_address().context("failed to find a free port")
}

/// Waits until a condition holds and returns its value.
///
/// # Errors
/// The last error, if the condition does not hold after [`HUNG_AFTER`].
pub async fn until<T, F>(what: &str, condition: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    poll(what, HUNG_AFTER, |check| (check * POLL_FACTOR).clamp(POLL, LONGEST_POLL), condition).await
}

/// Waits until no work is left. `left` returns a description of each unfinished item. The wait may last any time, as long as the number of
/// these items keeps falling.
///
/// # Errors
/// The unfinished items, if their number has not fallen for [`HUNG_AFTER`].
pub async fn until_none_left<F>(what: &str, left: impl Fn() -> F) -> Result<()>
where
    F: Future<Output = Result<Vec<String>>>,
{
    let mut fewest = usize::MAX;
    while fewest > 0 {
        let fewer = until(what, || async {
            let left = left().await?;
            ensure!(left.len() < fewest, "{} are left:\n{}", left.len(), left.join("\n"));
            Ok(left.len())
        });
        fewest = fewer.await?;
    }
    Ok(())
}

/// Runs a scenario again if it fails. Use this function only for behaviour that the product does not guarantee while a process is stalled,
/// such as keeping a lease. The scenario gets the number of the attempt, from 0.
///
/// # Errors
/// The last error, if every attempt fails.
pub async fn retried<T>(what: &str, mut scenario: impl AsyncFnMut(u32) -> Result<T>) -> Result<T> {
    for attempt in 0..ATTEMPTS - 1 {
        match scenario(attempt).await {
            Ok(value) => return Ok(value),
            Err(error) => println!("{what}: attempt {attempt} failed: {error:#}"),
        }
    }
    scenario(ATTEMPTS - 1).await.with_context(|| format!("{what}: in none of {ATTEMPTS} attempts"))
}

/// Like [`until`], with another time limit and the shortest pauses. Benchmarks use this function to measure the time until a condition
/// holds.
///
/// # Errors
/// The last error, if the condition does not hold in time.
pub async fn until_within<T, F>(what: &str, within: Duration, condition: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    poll(what, within, |_| POLL, condition).await
}

/// Checks a condition until it holds. `pause` gets the duration of the previous check, and returns how long to wait.
async fn poll<T, F>(what: &str, within: Duration, pause: impl Fn(Duration) -> Duration, mut condition: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let start = Instant::now();
    loop {
        let check = Instant::now();
        match condition().await {
            Ok(value) => return Ok(value),
            Err(error) if start.elapsed() > within => return Err(error.context(format!("{what}: not within {within:?}"))),
            Err(_) => tokio::time::sleep(pause(check.elapsed())).await,
        }
    }
}
