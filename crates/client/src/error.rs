//! Why a client cannot be created, or why a call has failed.

use std::path::PathBuf;
use std::time::Duration;

use tonic::{Code, Status};
use tonic_types::{FieldViolation, StatusExt};

use crate::attempts::Attempts;

/// An error of the client. `what` names the call, as in `get tenant/acme`.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The context has no address.
    #[error("no address of a replica is given")]
    NoServers,
    /// An address is a URL with another scheme than `https`.
    #[error("{address}: replicas accept TLS only, not {scheme}")]
    NotTls { address: String, scheme: String, host: String },
    /// An address is empty, or has a path.
    #[error("{0} is not an address: write HOST:PORT or https://HOST:PORT")]
    BadAddress(String),
    /// The transport refuses an address, a certificate or a key.
    #[error("{server} with {}: {cause}", certificate.display())]
    Endpoint { server: String, certificate: PathBuf, cause: String },
    /// A file of the context cannot be read.
    #[error("cannot read the {what} {}: {error}", path.display())]
    Unreadable { what: &'static str, path: PathBuf, error: std::io::Error },
    /// The client's certificate is not valid yet, by this machine's clock.
    #[error("the certificate {} is not valid until {start}", certificate.display())]
    NotYetValid { certificate: PathBuf, start: jiff::Timestamp },
    /// The client's certificate has expired, by this machine's clock.
    #[error("the certificate {} expired at {end}", certificate.display())]
    Expired { certificate: PathBuf, end: String },
    /// A call has ended with `status`. `attempts` is empty, unless the client has given up after it tried several replicas.
    #[error("{what}: {}{}", describe(status, |violation| format!("{}: ", violation.field)), attempts.lines())]
    Call { what: String, status: Box<Status>, attempts: Attempts },
    /// The connection of a call has failed. `attempts` is as in [`Self::Call`].
    #[error("{what}: no replica answered ({}): {cause}{}", servers.join(", "), attempts.lines())]
    Unreachable { what: String, servers: Vec<String>, cause: String, status: Box<Status>, attempts: Attempts },
    /// No replica has answered within the time limit. `status` is the result of the last attempt.
    #[error("{what}: no replica answered within {} s{}", timeout.as_secs_f64(), attempts.lines())]
    NoAnswer { what: String, timeout: Duration, status: Box<Status>, attempts: Attempts },
    /// A call has reached its time limit, and the replicas that answer know no leader.
    #[error("{what}: no leader{}", attempts.lines())]
    CallWithoutLeader { what: String, attempts: Attempts },
    /// The leader was not found, for this reason.
    #[error("no leader: {0}")]
    NoLeader(String),
    /// The service no longer has the events after the position of a watch. Watch again, with the initial state.
    #[error("watch: {}", describe(.0, |violation| format!("{}: ", violation.field)))]
    Compacted(Box<Status>),
    /// A list of the service does not contain an object.
    #[error("{kind} `{name}` does not exist")]
    NotListed { kind: &'static str, name: String },
}

/// The classes of errors that callers usually treat alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request was refused, or something else has failed.
    Failed,
    /// The request or a setting is not valid; nothing was changed.
    Invalid,
    /// The object does not exist.
    NotFound,
    /// The object exists already, or has changed since it was read.
    Conflict,
    /// No answer came in time. A write may have taken effect nevertheless.
    Unavailable,
    /// The credentials do not allow the request.
    Permission,
}

impl From<Code> for ErrorKind {
    fn from(code: Code) -> Self {
        match code {
            Code::NotFound => Self::NotFound,
            Code::AlreadyExists | Code::Aborted => Self::Conflict,
            Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled => Self::Unavailable,
            Code::PermissionDenied | Code::Unauthenticated => Self::Permission,
            Code::InvalidArgument | Code::OutOfRange => Self::Invalid,
            Code::Ok | Code::ResourceExhausted | Code::FailedPrecondition | Code::Unimplemented | Code::Internal | Code::DataLoss => {
                Self::Failed
            }
        }
    }
}

impl Error {
    /// The class of this error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NoServers | Self::NotTls { .. } | Self::BadAddress(_) | Self::Endpoint { .. } => ErrorKind::Invalid,
            Self::Unreadable { .. } | Self::Compacted(_) => ErrorKind::Failed,
            Self::NotYetValid { .. } | Self::Expired { .. } => ErrorKind::Permission,
            Self::Call { status, .. } | Self::Unreachable { status, .. } | Self::NoAnswer { status, .. } => status.code().into(),
            Self::CallWithoutLeader { .. } | Self::NoLeader(_) => ErrorKind::Unavailable,
            Self::NotListed { .. } => ErrorKind::NotFound,
        }
    }

    /// A value in the metadata of the service's refusal.
    #[must_use]
    pub fn metadata(&self, key: &str) -> Option<String> {
        let Self::Call { status, .. } = self else { return None };
        status.get_details_error_info()?.metadata.remove(key)
    }
}

/// The message of a status, followed by its invalid fields. `field` returns the text before the description of a violation.
pub fn describe(status: &Status, field: impl Fn(&FieldViolation) -> String) -> String {
    let details = status.get_error_details();
    // Servers other than Roadstead's may send no message.
    let message = if status.message().is_empty() { status.code().description() } else { status.message() };
    let violations = details.bad_request().map(|bad| bad.field_violations.as_slice()).unwrap_or_default();
    // The message contains the first violation.
    let mut text = match violations.first() {
        Some(first) => message.replacen(&format!("{}: ", first.field), &field(first), 1),
        None => message.to_owned(),
    };
    if !matches!(violations, [only] if status.message().contains(&only.description)) {
        text.extend(violations.iter().map(|violation| format!("\n  {}{}", field(violation), violation.description)));
    }
    text
}

/// How long the client should wait before a retry, according to the server. `None` if the server does not ask for a retry.
pub(crate) fn retry_delay(status: &Status) -> Option<Duration> {
    status.get_error_details().retry_info().and_then(|info| info.retry_delay)
}

/// Why an attempt failed, and whether this is the replica's answer (`true`) or an error of the connection (`false`).
#[must_use]
pub fn reason_of(status: &Status) -> (String, bool) {
    match std::error::Error::source(status) {
        Some(source) => (with_causes(source), false),
        None if status.message().is_empty() => (status.code().description().to_owned(), true),
        None => (status.message().to_owned(), true),
    }
}

/// The messages of an error and of its causes, without repetitions.
pub(crate) fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        let cause = error.to_string();
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
        source = error.source();
    }
    // TLS uses the same alert for a certificate that has expired and for a certificate that is not valid yet.
    text.replace("alert: CertificateExpired", "alert: by the replica's clock, the client's certificate is not valid yet or has expired")
}
