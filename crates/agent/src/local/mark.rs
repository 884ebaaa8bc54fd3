//! Finds the descendants of a workload's process without root, also those that have left its process group.
//!
//! Daemons such as Redis and PostgreSQL overwrite their environment to change their title. So the mark is also a value of the limit on file
//! locks, which every descendant inherits, and which Linux does not enforce. Processes of earlier releases have only the variable.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf, absolute};
use std::process::Command;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The variable with the absolute path of the workload's log.
const VARIABLE: &str = "ROADSTEAD_LOG_FILE";
/// Sets limits, and becomes another program. It is a part of util-linux.
const PRLIMIT: &str = "/usr/bin/prlimit";
/// How the line with the limit begins in `/proc/PID/limits`.
const LIMIT_LINE: &str = "Max file locks";

/// What identifies the processes of one workload.
pub(super) struct Mark {
    log: PathBuf,
    /// A hash of `log`, which is far above any limit that a person would set.
    limit: u64,
}

impl Mark {
    pub(super) fn of(log: &Path) -> io::Result<Self> {
        let (log, mut hash) = (absolute(log)?, [0; 8]);
        blake3::Hasher::new().update(log.as_os_str().as_encoded_bytes()).finalize_xof().fill(&mut hash);
        Ok(Self { log, limit: u64::from_le_bytes(hash) >> 2 | 1 << 62 })
    }

    /// A command that starts a marked process. [`Self::put_on`] needs `fork`, whose time grows with the agent's memory, so this prefers
    /// `prlimit`. If the program cannot be executed, `prlimit` ends with 126 or 127, and says why in its output.
    pub(super) fn command(&self, program: &str, is_found: bool, variables: impl Iterator<Item = (String, String)>) -> Command {
        let uses_prlimit = is_found && getrlimit(Resource::Locks).maximum.is_none() && Path::new(PRLIMIT).is_file();
        let mut command = Command::new(if uses_prlimit { PRLIMIT } else { program });
        command.envs(variables);
        if uses_prlimit {
            command.args([&format!("--locks={}:", self.limit), "--", program]).env(VARIABLE, &self.log);
        } else {
            self.put_on(&mut command);
        }
        command
    }

    /// Marks the process that a command starts. If the agent's own hard limit is lower, the process gets only the variable.
    pub(super) fn put_on(&self, command: &mut Command) {
        let limit = Rlimit { current: Some(self.limit), ..getrlimit(Resource::Locks) };
        let set_limit = move || setrlimit(Resource::Locks, limit).or(Ok(()));
        #[allow(unsafe_code, reason = "a limit that is set after the start would miss the first children")]
        // SAFETY: the closure makes one system call, and neither allocates nor locks.
        unsafe {
            command.env(VARIABLE, &self.log).pre_exec(set_limit);
        }
    }

    pub(super) fn is_on(&self, pid: i32) -> bool {
        let limits = std::fs::read_to_string(format!("/proc/{pid}/limits")).unwrap_or_default();
        let soft_limit: Option<u64> =
            limits.lines().find_map(|line| line.strip_prefix(LIMIT_LINE)?.split_whitespace().next()?.parse().ok());
        let has_variable = |all: Vec<u8>| {
            let wanted = [VARIABLE.as_bytes(), b"=", self.log.as_os_str().as_encoded_bytes()].concat();
            all.split(|byte| *byte == 0).any(|found| found == wanted)
        };
        match soft_limit {
            Some(limit) if limit >> 62 == 1 => limit == self.limit,
            _ => std::fs::read(format!("/proc/{pid}/environ")).is_ok_and(has_variable),
        }
    }
}
