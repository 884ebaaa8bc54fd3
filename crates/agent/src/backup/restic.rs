//! Runs `restic` on one repository.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roadstead_mover::{ACCEPT_ANNOTATION, Accepted};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::timeout;

use super::credentials::{self, Credentials};
use super::progress::Progress;
use crate::failed::Failed;

const INSTALL: &str = "install version 0.18 or newer, from https://restic.net or conda-forge";
const OLDEST: (u32, u32) = (0, 18);
/// restic's exit codes from version 0.17 on.
const INCOMPLETE: i32 = 3;
pub(super) const NO_REPOSITORY: i32 = 10;
pub(super) const LOCKED: i32 = 11;
pub(super) const WRONG_PASSWORD: i32 = 12;
/// The error for that last code.
const NO_KEY: &str = "wrong password: the repository was erased, or its key is damaged";
/// The ends of errors after which a snapshot still has every file that exists.
const HARMLESS: [&str; 2] = ["no such file or directory", "storing the file again"];
/// How restic reports a snapshot's file that it cannot read. No command of restic removes such a file.
const DAMAGED_SNAPSHOT: &str = "failed to load snapshot";
/// Lets `dump` only read.
pub(super) const DISCARD: &str = "--target=/dev/null";
/// How restic reports a file that the store does not delete. It may then still end with 0.
const NOT_REMOVED: &str = "unable to remove ";
/// The only variables of this process that restic gets, apart from its workload identity.
const INHERITED: [&str; 4] = ["PATH", "HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"];
/// The only folder in which the agent's container can write. restic needs a temporary file even for the few bytes of a mark.
const IN_MEMORY: &str = "/dev/shm";
/// The limit for the first line of output. restic itself retries an unreachable store for a quarter of an hour.
const QUICK: Duration = Duration::from_secs(120);
/// How restic reports that it repeats its first request.
const RETRIES_FIRST: &str = "Stat(<config/>) returned error, retrying";
/// This many of those reports end any command. restic doubles its pauses, which begin at a second.
const MAX_FIRST_RETRIES: usize = 4;
/// How restic reports that it repeats a write after a minute or more. The write has then failed for about two minutes.
const RETRIES_WRITE: (&str, &str) = ("Save(<", ") returned error, retrying after 1m");
/// Each thread of restic has buffers of its own.
const MAX_THREADS: usize = 4;
/// How much of restic's output and of its errors is kept.
const MAX_OUTPUT_BYTES: (usize, usize) = (64 << 20, 2048);

/// Everything that opens a repository. `Debug` shows only the location.
#[derive(Clone, Serialize, Deserialize)]
pub struct Repository {
    pub location: String,
    pub password: String,
    pub credentials: Credentials,
}

impl Repository {
    /// With the credentials in this process's variables.
    #[must_use]
    pub fn of_environment(location: String, password: String) -> Self {
        Self { location, password, credentials: credentials::of_environment() }
    }
}

impl std::fmt::Debug for Repository {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.location)
    }
}

#[derive(Debug)]
pub(super) struct Error {
    pub(super) code: Option<i32>,
    /// The output of a backup whose errors were all [`HARMLESS`].
    pub(super) usable: Option<Vec<u8>>,
    why: String,
}

impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Self {
        Self::of(error.to_string())
    }
}

impl Error {
    pub(super) fn of(why: impl Into<String>) -> Self {
        Self { code: None, usable: None, why: why.into() }
    }

    /// Whether restic has failed on an earlier snapshot, which a backup or a restore can do without.
    pub(super) fn is_of_other_snapshot(&self) -> bool {
        [DAMAGED_SNAPSHOT, "is not known; the repository could be damaged"].iter().any(|text| self.why.contains(text))
    }

    pub(super) fn lacks_room(&self) -> bool {
        ["no space left on device", "disk quota exceeded"].iter().any(|text| self.why.contains(text))
    }
}

impl From<Error> for Failed {
    fn from(error: Error) -> Self {
        Self::Refused(error.why)
    }
}

pub(super) struct Restic<'a> {
    pub(super) repository: &'a Repository,
    /// The working folder.
    pub(super) folder: &'a Path,
    /// For temporary files and the cache. Without it, restic keeps no cache.
    pub(super) scratch: Option<&'a Path>,
    /// What a restore may leave as the storage has it.
    pub(super) accepted: Accepted,
    /// How long a command may run without progress.
    pub(super) patience: Duration,
}

/// Sends a signal to a process that has not ended when this value is dropped.
struct Running(Child, Signal);

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _ended_already = kill_process(pid, self.1);
        }
    }
}

impl Restic<'_> {
    /// Returns the output without the lines about progress.
    pub(super) async fn run(&self, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>, Error> {
        Ok(self.run_noting_damage(arguments, input).await?.0)
    }

    /// Also returns whether restic has passed over a snapshot that it cannot read.
    pub(super) async fn run_noting_damage(&self, arguments: &[&str], input: &[u8]) -> Result<(Vec<u8>, bool), Error> {
        let (verb, (mut command, _files)) = (arguments[0], self.command()?);
        let child = command.args(arguments).spawn().map_err(|error| Error::of(format!("restic cannot be started: {error}; {INSTALL}")))?;
        // After SIGINT, restic removes its lock. A restore has none, and must not write on.
        let mut running = Running(child, if verb == "restore" { Signal::KILL } else { Signal::INT });
        let (child, mut output, mut errors) = (&mut running.0, Vec::new(), Vec::new());
        let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let write = async move { stdin?.write_all(input).await.ok() };
        // These commands show no progress.
        let is_at_work = AtomicBool::new(matches!(verb, "forget" | "prune") || arguments.contains(&DISCARD));
        let (retries, write_error) = (watch::Sender::new(0), watch::Sender::new(None));
        let mut write_errors = write_error.subscribe();
        let (has_gaps, is_kept, refused) = (AtomicBool::new(false), AtomicBool::new(false), OnceLock::new());
        let on_error = |line: &[u8]| {
            retries.send_modify(|it| *it += usize::from(String::from_utf8_lossy(line).contains(RETRIES_FIRST)));
            if let Some(why) = lasting_write_error(line) {
                write_error.send_replace(Some(why));
            }
            let difference = difference(line, self.accepted).filter(|_| verb == "restore");
            if let Some((kind, false)) = difference {
                refused.get_or_init(|| kind);
            }
            has_gaps.fetch_or(!is_harmless(line, verb) && difference.is_none_or(|(_, is_accepted)| !is_accepted), Ordering::Relaxed);
            is_kept.fetch_or(line.starts_with(NOT_REMOVED.as_bytes()), Ordering::Relaxed);
        };
        let silence = async {
            let is_unreachable = timeout(QUICK, retries.subscribe().wait_for(|it| *it >= MAX_FIRST_RETRIES)).await.is_ok();
            is_unreachable || !is_at_work.load(Ordering::Relaxed)
        };
        let progress = Progress::default();
        let on_output = |line: &[u8]| {
            is_at_work.store(true, Ordering::Relaxed);
            progress.note(line);
        };
        let all = async {
            tokio::join!(
                child.wait(),
                write,
                collect(stdout, &mut output, MAX_OUTPUT_BYTES.0, on_output),
                collect(stderr, &mut errors, MAX_OUTPUT_BYTES.1, on_error)
            )
            .0
        };
        let status = tokio::select! {
            status = all => Some(status?),
            true = silence => None,
            Ok(()) = write_errors.changed() => {
                return Err(Error::of(format!("the store takes no data: {}", write_error.borrow().clone().unwrap_or_default())));
            }
            () = progress.stalls_for(self.patience) => {
                return Err(Error::of("the store has stopped taking data while `quiesce.backup` held the tenant's writes back"));
            }
        };
        let ignored = credentials::ignored(&self.repository.credentials);
        let status = status.ok_or_else(|| Error::of(format!("the store cannot be reached: {}{ignored}", messages(&errors))))?;
        let why = match status.code() {
            _ if is_kept.into_inner() => format!("the store refuses to delete, which backups need: {}", messages(&errors)),
            Some(1) if let Some(kind) = refused.get() => format!(
                "its storage cannot hold the files' {kind}; to accept that, add `{kind}` to the StorageClass's annotation \
                 {ACCEPT_ANNOTATION}: {}",
                messages(&errors)
            ),
            Some(1) if verb == "restore" && !errors.is_empty() && !has_gaps.load(Ordering::Relaxed) => return Ok((output, false)),
            Some(0) => return Ok((output, String::from_utf8_lossy(&errors).contains(DAMAGED_SNAPSHOT))),
            Some(WRONG_PASSWORD) => NO_KEY.to_owned(),
            Some(NO_REPOSITORY) => {
                "its repository is gone: put it back; for new backups, you can also give the tenant another store".to_owned()
            }
            Some(LOCKED) => format!("a lock is in the way until 30 minutes after its process has ended: {}", messages(&errors)),
            _ if [DAMAGED_SNAPSHOT, "invalid data"].iter().all(|text| messages(&errors).contains(text)) => {
                format!("a file in the repository's folder `snapshots` is damaged; delete it: {}", messages(&errors))
            }
            _ if self.is_too_old().await => format!("restic is too old; {INSTALL}"),
            _ => format!("restic {verb} ({status}): {}{ignored}", messages(&errors)),
        };
        let usable = (status.code() == Some(INCOMPLETE) && !has_gaps.load(Ordering::Relaxed)).then_some(output);
        Err(Error { code: status.code(), usable, why })
    }

    async fn is_too_old(&self) -> bool {
        let printed = Command::new("restic").arg("version").current_dir(self.folder).kill_on_drop(true).output().await;
        printed.is_ok_and(|printed| version_in(&String::from_utf8_lossy(&printed.stdout)).is_some_and(|version| version < OLDEST))
    }

    /// Passes the output on unchanged, for a command without a lock.
    pub(super) async fn run_into(&self, arguments: &[&str], output: io::PipeWriter) -> Result<(), Error> {
        let (mut command, _files) = self.command()?;
        let ended = command.args(arguments).stdout(output).kill_on_drop(true).spawn()?.wait_with_output().await?;
        if ended.status.success() {
            Ok(())
        } else {
            Err(Error::of(format!("restic {} ({}): {}", arguments[0], ended.status, messages(&ended.stderr))))
        }
    }

    /// Like [`Self::run`], for a command that takes a lock. `unlock` removes only locks that their processes have stopped renewing.
    pub(super) async fn run_locking(&self, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>, Error> {
        match self.run(arguments, input).await {
            Err(error) if error.code == Some(LOCKED) => self.run(&["unlock"], &[]).await?,
            result => return result,
        };
        self.run(arguments, input).await
    }

    /// The files must stay open while the command runs.
    fn command(&self) -> io::Result<(Command, Vec<File>)> {
        // To search a changed `PATH`, the standard library would fork, which takes longer the more memory the agent has.
        let mut command = Command::new(which::which("restic").unwrap_or_else(|_| "restic".into()));
        command.env_clear().envs(INHERITED.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        let (variables, files) = credentials::variables(self.repository.credentials.clone())?;
        command.envs(variables).env("RESTIC_REPOSITORY", &self.repository.location).env("RESTIC_PASSWORD", &self.repository.password);
        // If the agent is killed, the next line about progress ends restic. The other two values fit it into a mover's memory.
        command.envs([("RESTIC_PROGRESS_FPS", "1"), ("GOMEMLIMIT", "300MiB")]);
        command.env("GOMAXPROCS", std::thread::available_parallelism().map_or(1, |cores| cores.get().min(MAX_THREADS)).to_string());
        match self.scratch {
            Some(scratch) => command.env("TMPDIR", scratch).env("RESTIC_CACHE_DIR", scratch.join("restic")),
            None => command.envs(Path::new(IN_MEMORY).is_dir().then_some(("TMPDIR", IN_MEMORY))).arg("--no-cache"),
        };
        // Each temporary disk of a mover may have another device number, for which restic would upload all folders again.
        command.envs(self.scratch.map(|_| ("RESTIC_FEATURES", "device-id-for-hardlinks")));
        command.arg("--json").current_dir(self.folder).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Ok((command, files))
    }
}

/// The first two numbers in the output of `restic version`.
fn version_in(printed: &str) -> Option<(u32, u32)> {
    let mut numbers = printed.strip_prefix("restic ")?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

async fn collect(pipe: Option<impl AsyncRead + Unpin>, into: &mut Vec<u8>, max_bytes: usize, on_line: impl Fn(&[u8])) -> Option<()> {
    let mut lines = BufReader::new(pipe?).split(b'\n');
    loop {
        let line = lines.next_segment().await.ok()??;
        on_line(&line);
        if into.len() < max_bytes && !line.starts_with(br#"{"message_type":"status""#) {
            into.extend(line.iter().chain(b"\n"));
        }
    }
}

/// The cause of a write that fails again and again. restic itself would give up only after a quarter of an hour.
fn lasting_write_error(line: &[u8]) -> Option<String> {
    let line = String::from_utf8_lossy(line);
    let (seconds, why) = line.strip_prefix(RETRIES_WRITE.0)?.split_once(RETRIES_WRITE.1)?.1.split_once(": ")?;
    // "1ms" is a millisecond.
    (seconds != "s").then(|| why.to_owned())
}

fn is_harmless(line: &[u8], verb: &str) -> bool {
    let json: serde_json::Value = serde_json::from_slice(line).unwrap_or_default();
    if verb == "restore" {
        // This line only counts the earlier ones.
        return json["message"].as_str().is_some_and(|it| it.starts_with("Fatal: There were "));
    }
    json["code"] == INCOMPLETE || json["error"]["message"].as_str().is_some_and(|it| HARMLESS.iter().any(|end| it.ends_with(end)))
}

/// If the storage has refused a file's metadata: the name of that difference, and whether it is accepted.
fn difference(line: &[u8], accepted: Accepted) -> Option<(&'static str, bool)> {
    let kinds = [
        ("lchown ", "owners", accepted.owners),
        ("chmod ", "modes", accepted.modes),
        ("failed to restore timestamp ", "times", accepted.times),
        ("xattr.", "attributes", accepted.attributes),
    ];
    let json: serde_json::Value = serde_json::from_slice(line).ok()?;
    let refusals = ["operation not permitted", "permission denied", "operation not supported", "invalid argument"];
    let message = json["error"]["message"].as_str().filter(|it| refusals.iter().any(|end| it.ends_with(end)))?;
    kinds.into_iter().find(|(start, ..)| message.starts_with(start)).map(|(_, kind, is_accepted)| (kind, is_accepted))
}

/// restic prints some errors as JSON, and others as text.
fn messages(errors: &[u8]) -> String {
    let message = |line: &str| {
        let json: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
        json["message"].as_str().or(json["error"]["message"].as_str()).unwrap_or(line).to_owned()
    };
    // The pause differs with each attempt, and would make the same error a new one.
    let without_pause =
        |line: String| line.strip_prefix(RETRIES_FIRST).and_then(|rest| Some(rest.split_once(": ")?.1.to_owned())).unwrap_or(line);
    let mut all: Vec<_> = String::from_utf8_lossy(errors).lines().map(message).map(without_pause).collect();
    all.dedup();
    all.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_read_from_the_line_that_restic_prints() {
        let lines = ["restic 0.14.0 compiled with go1.19.8 on linux/amd64", "restic 0.18.1-dev (compiled manually)", "restic 1.0.0", ""];
        assert_eq!(lines.map(|line| version_in(line).map(|version| version < OLDEST)), [Some(true), Some(false), Some(false), None]);
    }

    #[test]
    fn only_a_write_that_restic_repeats_after_a_minute_is_a_lasting_error() {
        let after = |pause| lasting_write_error(format!("Save(<data/0a85>) returned error, retrying after {pause}: open: no").as_bytes());
        assert_eq!(["1ms", "1.41s", "42.2s", "1m20.8s"].map(after), [None, None, None, Some("open: no".to_owned())]);
    }
}
