//! Failures of a command: an exit code, a message for people, and hints about the next step.

use std::fmt;
use std::time::Duration;

use tonic::{Code, Status};
use tonic_types::{FieldViolation, StatusExt};

use crate::document::api_fields::in_document;
use crate::document::files::BadInput;

/// Exit codes, as docs/reference/cli.md lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// The service refused the command, or an error occurred.
    Failed = 1,
    /// Wrong usage or a bad document; nothing was changed.
    Usage = 2,
    /// The object does not exist.
    NotFound = 3,
    /// The object exists already, or has changed since the command read it.
    Conflict = 4,
    /// No replica answered in time.
    Unavailable = 5,
    /// The certificate does not allow the command.
    Permission = 6,
    /// The user interrupted the command, and the command cleaned up. Shells use this code for SIGINT.
    Interrupted = 130,
}

/// Why a command failed.
#[derive(Debug)]
pub struct Failure {
    /// Exit code of the process.
    pub exit: Exit,
    /// What failed and why. Empty if the command has already printed the message.
    pub message: String,
    /// Next steps, each a sentence or a command.
    pub hints: Vec<String>,
}

impl Failure {
    /// A failure without hints.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), hints: Vec::new() }
    }

    /// A failure with [`Exit::Usage`].
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// A failure with [`Exit::Failed`].
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// Adds a next step.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hints.push(hint.into());
        self
    }

    /// Puts the file and line of the input, as in `fleet.yaml:3`, before the message.
    #[must_use]
    pub fn at(mut self, place: &str) -> Self {
        self.message = format!("{place}: {}", self.message);
        self
    }

    /// Replaces [`Exit::Usage`] by [`Exit::Failed`]. Use this after a command has changed something, because `Usage` means that nothing was
    /// changed.
    #[must_use]
    pub fn after_changes(mut self) -> Self {
        if self.exit == Exit::Usage {
            self.exit = Exit::Failed;
        }
        self
    }

    /// Decodes a server's status; `what` begins the message and names the call.
    #[must_use]
    pub fn from_status(what: &str, status: &Status) -> Self {
        let details = status.get_error_details();
        // Servers other than Roadstead's may send no message.
        let message = if status.message().is_empty() { status.code().description() } else { status.message() };
        let violations = details.bad_request().map(|bad| bad.field_violations.as_slice()).unwrap_or_default();
        // The message contains the first violation.
        let message = match violations.first() {
            Some(first) => message.replacen(&format!("{}: ", first.field), &field_prefix(first), 1),
            None => message.to_owned(),
        };
        let mut failure = Self::new(exit_of(status.code()), format!("{what}: {message}"));
        if let [one] = violations
            && status.message().contains(&one.description)
        {
            // The message contains the description already.
        } else {
            for violation in violations {
                failure.message.push_str(&format!("\n  {}{}", field_prefix(violation), violation.description));
            }
        }
        let info = details.error_info();
        let reason = info.map(|info| info.reason.as_str()).unwrap_or_default();
        let kind = info.and_then(|info| info.metadata.get("kind")).map(String::as_str).unwrap_or_default();
        failure.hints.extend(next_step(status.code(), reason, kind).map(str::to_owned));
        failure
    }
}

/// The text before the description of a violation: its field as documents name it. Descriptions of a class's problems begin with the field.
fn field_prefix(violation: &FieldViolation) -> String {
    if violation.field.starts_with("class.") && violation.description.starts_with("spec") {
        return String::new();
    }
    format!("{}: ", in_document(&violation.field).as_ref().unwrap_or(&violation.field))
}

/// Merges two failures. Keeps both messages, and the exit code and hints of the first failure.
#[must_use]
pub fn joined(mut first: Failure, next: Failure) -> Failure {
    first.message = if first.message.is_empty() { next.message } else { format!("{}\n{}", first.message, next.message) };
    first
}

/// The result of a batch of independent items: a refused item does not stop the other items.
#[derive(Debug, Default)]
pub struct BatchResult {
    done: usize,
    failed: Option<Failure>,
}

impl BatchResult {
    /// Adds the result of one item.
    ///
    /// # Errors
    /// No replica answers, so the remaining items would fail too. Contains all failures so far.
    pub fn add(&mut self, result: Result<(), Failure>) -> Result<(), Failure> {
        let Err(failure) = result else {
            self.done += 1;
            return Ok(());
        };
        let hopeless = failure.exit == Exit::Unavailable;
        self.failed = Some(match self.failed.take() {
            Some(first) => joined(first, failure),
            None => failure,
        });
        if hopeless { self.finish() } else { Ok(()) }
    }

    /// Ends the batch.
    ///
    /// # Errors
    /// All failures, with the exit code of the first.
    pub fn finish(&mut self) -> Result<(), Failure> {
        match self.failed.take() {
            Some(failure) if self.done > 0 => Err(failure.after_changes()),
            Some(failure) => Err(failure),
            None => Ok(()),
        }
    }
}

/// How long the client should wait before a retry, according to the server. `None` if the server does not ask for a retry.
#[must_use]
pub fn retry_delay(status: &Status) -> Option<Duration> {
    status.get_error_details().retry_info().and_then(|info| info.retry_delay)
}

fn exit_of(code: Code) -> Exit {
    match code {
        Code::NotFound => Exit::NotFound,
        Code::AlreadyExists | Code::Aborted => Exit::Conflict,
        Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled => Exit::Unavailable,
        Code::PermissionDenied | Code::Unauthenticated => Exit::Permission,
        Code::InvalidArgument | Code::OutOfRange => Exit::Usage,
        Code::Ok | Code::ResourceExhausted | Code::FailedPrecondition | Code::Unimplemented | Code::Internal | Code::DataLoss => {
            Exit::Failed
        }
    }
}

/// Next step if a class does not exist.
pub const LISTS_CLASSES: &str = "`roadstead get classes` lists the classes";
/// Next step if a cluster does not exist.
const LISTS_CLUSTERS: &str = "`roadstead get clusters` lists the clusters";
/// Next step if a tenant does not exist.
const LISTS_TENANTS: &str = "`roadstead get tenants` lists the tenants";

/// Next step if a pool does not exist.
const DECLARES_POOLS: &str = "`roadstead get pools` lists the pools; to create one, add a document with `kind: Pool` to the input";

fn next_step(code: Code, reason: &str, kind: &str) -> Option<&'static str> {
    match (code, reason) {
        (_, "NOT_FOUND") => match kind {
            "class" => Some(LISTS_CLASSES),
            "cluster" => Some(LISTS_CLUSTERS),
            "tenant" => Some(LISTS_TENANTS),
            _ => None,
        },
        (_, "REVISION_CONFLICT") => {
            Some("the object has changed since you read it: read it again with `roadstead get`, then repeat the command")
        }
        (_, "UNPLACEABLE") => {
            Some("`roadstead simulate -f FILE` lists why each cluster refuses; `roadstead top` shows how full the clusters are")
        }
        (_, "QUOTA_EXCEEDED") => Some("`roadstead get policy -o yaml` shows the quotas"),
        (_, "PENDING_FULL") => Some("add clusters, or raise `maxPending` in the policy: too many tenants wait for room"),
        (_, "FENCED") => {
            Some("wait until every cluster's agent has reported after the restore: `roadstead admin status` lists the missing clusters")
        }
        (_, "REQUEST_ID_EXPIRED") => Some("run the command again: it uses a new request id"),
        (Code::PermissionDenied, _) => {
            Some("use a context whose certificate has the required role: `roadstead config get-contexts` lists the contexts")
        }
        (Code::Unauthenticated, _) => Some("check --ca, --cert and --key: `roadstead pki show --file CERT` shows a certificate"),
        (Code::Unavailable | Code::DeadlineExceeded, _) => {
            Some("check that the replicas run, or name another replica with --server: `roadstead admin status --every-replica`")
        }
        (Code::Cancelled, _) => Some(
            "check the certificate with `roadstead pki show --file CERT`: the replica closed the connection, so the certificate may be \
             revoked or from another authority; the log of the replica has the reason",
        ),
        (Code::Unimplemented, _) => Some(
            "check the version with `roadstead admin status` and the address: the server is older than this command, or this is not its \
             client address",
        ),
        _ => None,
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        for hint in &self.hints {
            write!(f, "\nnext: {hint}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Failure {}

impl From<BadInput> for Failure {
    fn from(bad: BadInput) -> Self {
        let failure = Self::new(Exit::Usage, bad.to_string());
        if bad.names_unknown_pool() { failure.hint(DECLARES_POOLS) } else { failure }
    }
}

impl From<crate::pki::Error> for Failure {
    fn from(error: crate::pki::Error) -> Self {
        use crate::pki::Error;
        let exit = match &error {
            Error::BadName { .. } | Error::OwnersWithoutClient(_) => Exit::Usage,
            Error::Exists(_) | Error::Rotation(_) => Exit::Conflict,
            Error::NotInitialised(_) | Error::NotIssued(_) => Exit::NotFound,
            Error::File { .. } | Error::Damaged { .. } | Error::Crypto(_) => Exit::Failed,
        };
        Self::new(exit, error.to_string())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::failed(error.to_string())
    }
}
