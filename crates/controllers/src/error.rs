//! Why a step of a controller has failed.

use roadstead_client::ErrorKind;

/// An error of a Kubernetes cluster, of the placement service, or in the settings. It is displayed without its hints.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// Decides whether a caller retries.
    pub kind: ErrorKind,
    /// What failed and why.
    pub message: String,
    /// Next steps for people, each a sentence or a command.
    pub hints: Vec<String>,
    /// The error of the placement service's client, if it is the cause.
    pub service: Option<Box<roadstead_client::Error>>,
}

impl Error {
    /// An error without hints.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), hints: Vec::new(), service: None }
    }

    /// An error of the kind [`ErrorKind::Failed`].
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Failed, message)
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hints.push(hint.into());
        self
    }
}

impl From<roadstead_client::Error> for Error {
    fn from(error: roadstead_client::Error) -> Self {
        Self { kind: error.kind(), message: error.to_string(), hints: Vec::new(), service: Some(Box::new(error)) }
    }
}
