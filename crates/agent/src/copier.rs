//! One side of a copy of a tenant's volumes, as the engine controls it. The copy runs in this process ([`LocalCopier`]) or in a pod
//! (`kube::copies`).

use std::future::Future;

use roadstead_core::model::migration::Side;
use roadstead_mover::{CopyKey, Error, Fingerprint, Identity, Outlook, Progress, Round, RoundReport, Source, Target};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::desired::DesiredTenant;
use crate::failed::Failed;

/// How the two sides of a copy reach each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The target accepts connections. Its address is known when its side has started.
    Direct,
    /// Both sides connect to a relay. The value is the address of this cluster's relay; with `None`, the other cluster's relay is used.
    Relay(Option<String>),
}

/// What a side of a copy must know about the copy and the other side.
#[derive(Clone, Debug)]
pub struct CopyPart {
    /// Whether this side is the source or the target.
    pub side: Side,
    /// Identifies the copy. Both sides have the same key.
    pub key: CopyKey,
    /// This side's certificate.
    pub identity: Identity,
    /// Fingerprint of the other side's certificate.
    pub peer: Fingerprint,
    /// Address that the other cluster has reported; empty if it has reported none.
    pub peer_address: String,
}

/// Why a round failed. The text is for operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{why}")]
pub struct CopyError {
    /// The reason.
    pub why: String,
    /// Whether the next round may succeed without restarting this side.
    pub is_retryable: bool,
    /// Whether the error passes by itself.
    #[serde(default)]
    pub outlook: Outlook,
}

impl From<Error> for CopyError {
    fn from(error: Error) -> Self {
        Self { is_retryable: error.is_retryable(), outlook: error.outlook(), why: error.to_string() }
    }
}

impl From<Failed> for CopyError {
    fn from(failed: Failed) -> Self {
        // Kubernetes needs a moment to enforce a raised quota, so even a refusal may pass.
        let outlook = if matches!(failed, Failed::Refused(_)) { Outlook::PassingOnce } else { Outlook::Passing };
        Self { why: failed.to_string(), is_retryable: false, outlook }
    }
}

/// Reports the progress of a running round, and limits its rate.
pub struct Monitor {
    /// The progress of the round.
    pub progress: watch::Receiver<Progress>,
    /// Changes the bytes per second that a source may send; `None` means no limit.
    pub limit: Box<dyn Fn(Option<u64>) + Send + Sync>,
}

/// One side of a copy. The copy ends when this value is dropped.
pub trait Copier: Send + 'static {
    /// Address at which this side accepts connections, if it does.
    fn address(&self) -> Option<String> {
        None
    }

    /// The monitor for all rounds of this side.
    fn monitor(&self) -> Monitor;

    /// Runs a round. A target waits for the next round of its source and ignores `round`.
    ///
    /// # Errors
    /// The round failed. What was copied is kept for the next round.
    fn round(&mut self, tenant: &DesiredTenant, round: Round) -> impl Future<Output = Result<RoundReport, CopyError>> + Send;
}

/// A copy in this process.
pub enum LocalCopier {
    /// The side that sends the data.
    Source(Source),
    /// The side that receives the data.
    Target(Target),
}

impl LocalCopier {
    /// See [`Copier::round`].
    ///
    /// # Errors
    /// See [`Copier::round`].
    pub async fn run(&mut self, round: Round) -> Result<RoundReport, CopyError> {
        Ok(match self {
            Self::Source(source) => source.round(round).await?,
            Self::Target(target) => target.next_round().await?,
        })
    }
}

impl Copier for LocalCopier {
    fn address(&self) -> Option<String> {
        match self {
            Self::Source(_) => None,
            Self::Target(target) => target.address().map(|address| address.to_string()),
        }
    }

    fn monitor(&self) -> Monitor {
        match self {
            Self::Source(source) => {
                let limit = source.rate_limit();
                Monitor { progress: source.progress(), limit: Box::new(move |rate| limit.set(rate)) }
            }
            Self::Target(target) => Monitor { progress: target.progress(), limit: Box::new(|_| {}) },
        }
    }

    async fn round(&mut self, _tenant: &DesiredTenant, round: Round) -> Result<RoundReport, CopyError> {
        self.run(round).await
    }
}

/// The difference of a last copy whose stop has killed these workloads.
pub(crate) fn killed_note(workloads: &str) -> String {
    format!("the stop has killed {workloads} after the grace period, so the data is as after a crash; let `quiesce` end it in time")
}
