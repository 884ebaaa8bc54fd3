//! What an agent asks of the gate in a pod, and what the gate answers. Each message is one line of JSON.
//!
//! A gate may outlive the release of its agent, so fields and variants are only added.

use serde::{Deserialize, Serialize};

/// What a gate does with requests. `to` has the addresses of another cluster's entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Order {
    /// Pass them to the application, or hold them while it accepts no connection.
    Pass,
    /// Hold them, and drain those in flight. The gate passes again if no agent is connected for long, because the tenant may never be stopped.
    Hold,
    /// Answer them with 503.
    Refuse,
    /// Forward them, but hold those that another gate has forwarded.
    Expect { to: Vec<String> },
    /// Hold them until a gate answers for `hostname` in the other cluster, and then forward them.
    Follow { to: Vec<String>, hostname: String },
    /// Forward them.
    Forward { to: Vec<String> },
}

impl Order {
    /// The order for a gate that no agent looks after. It waits for no further order.
    #[must_use]
    pub fn unattended(&self) -> Self {
        match self {
            Self::Hold => Self::Pass,
            Self::Follow { to, .. } => Self::Forward { to: to.clone() },
            Self::Pass | Self::Refuse | Self::Expect { .. } | Self::Forward { .. } => self.clone(),
        }
    }
}

/// A request through the entry of the gate's own cluster, which shows whether the gate is in the path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub addresses: Vec<String>,
    pub hostname: String,
}

/// A message of the agent, and the content of the file that a gate reads while no agent is connected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Call {
    pub order: Order,
    /// When the order was given, in Unix milliseconds. The file lags behind, so it counts only if it is newer than the last message.
    pub given_at_ms: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Probe>,
}

/// The answer to a [`Call`]. During a drain, the gate waits a moment for its end before it answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// Number of held requests.
    pub held: usize,
    /// Number of requests that have come through an entry since the gate started.
    pub entered: u64,
    /// Milliseconds since the last of these requests, other than a probe, or since the gate's start. Zero while a request is in flight.
    #[serde(default)]
    pub idle_ms: u64,
    /// When the drain of an [`Order::Hold`] is over: how many requests were still in flight.
    pub drained: Option<usize>,
}
