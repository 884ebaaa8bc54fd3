//! Failures of a command: an exit code, a message for people, and hints about the next step.

use std::fmt;

use roadstead_client::ErrorKind;
use roadstead_client::error::describe;
use roadstead_documents::api_fields::in_document;
use roadstead_documents::files::BadInput;
use tonic::{Code, Status};
use tonic_types::{FieldViolation, StatusExt};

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
        let message = format!("{what}: {}", describe(status, field_prefix));
        Self { exit: ErrorKind::from(status.code()).into(), message, hints: Vec::from_iter(next_step(status).map(str::to_owned)) }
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

/// Next step if a class does not exist.
pub const LISTS_CLASSES: &str = "`roadstead get classes` lists the classes";
/// Next step if a cluster does not exist.
const LISTS_CLUSTERS: &str = "`roadstead get clusters` lists the clusters";
/// Next step if a tenant does not exist.
const LISTS_TENANTS: &str = "`roadstead get tenants` lists the tenants";

/// Next step if a pool does not exist.
const DECLARES_POOLS: &str = "`roadstead get pools` lists the pools; to create one, add a document with `kind: Pool` to the input";

/// Next step if there is no leader.
const START_MAJORITY: &str = "start enough replicas for a majority: `roadstead admin status --every-replica` shows which ones answer";

fn next_step(status: &Status) -> Option<&'static str> {
    let details = status.get_error_details();
    let info = details.error_info();
    let reason = info.map(|info| info.reason.as_str()).unwrap_or_default();
    let kind = info.and_then(|info| info.metadata.get("kind")).map(String::as_str).unwrap_or_default();
    match (status.code(), reason) {
        (_, "NOT_FOUND") => match kind {
            "class" => Some(LISTS_CLASSES),
            "cluster" => Some(LISTS_CLUSTERS),
            "tenant" => Some(LISTS_TENANTS),
            "plan" => Some("`roadstead plan list` lists the plans; old plans expire"),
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
        (_, "LOGIN_ENDED") => Some("`roadstead login` logs in again"),
        (_, "REQUEST_ID_EXPIRED") => Some("run the command again: it uses a new request id"),
        (Code::PermissionDenied, _) => Some(
            "use a context whose certificate has the required role: `roadstead whoami` shows your role, and `roadstead config get-contexts` the contexts",
        ),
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

impl From<ErrorKind> for Exit {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Failed => Self::Failed,
            ErrorKind::Invalid => Self::Usage,
            ErrorKind::NotFound => Self::NotFound,
            ErrorKind::Conflict => Self::Conflict,
            ErrorKind::Unavailable => Self::Unavailable,
            ErrorKind::Permission => Self::Permission,
        }
    }
}

impl From<roadstead_client::Error> for Failure {
    fn from(error: roadstead_client::Error) -> Self {
        Self::from(&error)
    }
}

impl From<&roadstead_client::Error> for Failure {
    fn from(error: &roadstead_client::Error) -> Self {
        use roadstead_client::Error;
        let failure = Self::new(error.kind().into(), error.to_string());
        match error {
            Error::NoServers => failure.hint("add --server HOST:PORT"),
            Error::NotTls { host, .. } => Self::usage(format!("--server {error}"))
                .hint(format!("write {host} or https://{host}, with the client port of the replica")),
            Error::BadAddress(_) => Self::usage(format!("--server {error}")),
            Error::Endpoint { .. } | Error::NotListed { .. } => failure,
            Error::Unreadable { .. } => failure
                .hint("`roadstead pki issue admin NAME` issues a certificate; `roadstead config get-contexts` shows which one is used")
                .hint("after a logout, `roadstead login` logs in again"),
            Error::NotYetValid { .. } => failure.hint("check the clocks of this machine and of the machine that issued the certificate"),
            Error::Expired { .. } => failure
                .hint("renew it with `roadstead pki renew NAME --dir DIR`, or use another context: `roadstead config get-contexts`")
                .hint("if it is from a login, `roadstead login` logs in again"),
            Error::Call { what, status, attempts } => {
                let refusal = Self::from_status(what, status);
                Self { message: refusal.message + &attempts.lines(), ..refusal }
            }
            Error::Unreachable { what, status, .. } | Error::NoAnswer { what, status, .. } => {
                Self { hints: Self::from_status(what, status).hints, ..failure }
            }
            Error::CallWithoutLeader { .. } | Error::NoLeader(_) => failure.hint(START_MAJORITY),
            Error::Compacted(status) => Self { exit: failure.exit, ..Self::from_status("watch", status) }
                .hint("start again; `roadstead watch` needs --initial for the present state"),
        }
    }
}

impl From<roadstead_controllers::error::Error> for Failure {
    fn from(error: roadstead_controllers::error::Error) -> Self {
        Self::from(&error)
    }
}

impl From<&roadstead_controllers::error::Error> for Failure {
    fn from(error: &roadstead_controllers::error::Error) -> Self {
        match error.service.as_deref() {
            Some(cause) => cause.into(),
            None => Self { exit: error.kind.into(), message: error.message.clone(), hints: error.hints.clone() },
        }
    }
}

impl From<crate::pki::Error> for Failure {
    fn from(error: crate::pki::Error) -> Self {
        use crate::pki::Error;
        let exit = match &error {
            Error::BadName { .. } | Error::OwnersWithoutClient(_) | Error::PortalWithoutIssuer(_) => Exit::Usage,
            Error::Exists(_) | Error::Rotation(_) => Exit::Conflict,
            Error::NotInitialised(_) | Error::NotIssued(_) => Exit::NotFound,
            Error::File { .. } | Error::Damaged { .. } | Error::Crypto(_) => Exit::Failed,
        };
        Self::new(exit, error.to_string())
    }
}

impl From<roadstead_agent::interpreter::Failed> for Failure {
    fn from(failed: roadstead_agent::interpreter::Failed) -> Self {
        Self::failed(failed.to_string())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::failed(error.to_string())
    }
}
