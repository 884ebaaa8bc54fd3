//! What an agent asks of the gate in a pod, and what the gate answers. Each message is one line of JSON.
//!
//! A gate may outlive the release of its agent, so fields and variants are only added.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::usage::Sleep;

/// What a gate does with requests, and with new connections to open ports. `to` has the addresses of another cluster's entry; without any,
/// only open ports are forwarded.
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
    /// The entry of the cluster that the tenant comes from, if its HTTPS should be compared.
    #[serde(default)]
    pub source: Vec<String>,
}

/// What a gate must know for its open ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortRules {
    pub open: Vec<OpenPort>,
    /// The gate to which connections are forwarded.
    pub to: Option<Link>,
    /// The gates that forward to this one.
    pub from: Vec<Link>,
    /// The tenant's own pods. Their connections are never held, because these pods may need them to stop or to start.
    pub own: Vec<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPort {
    /// The same in all clusters, as `service:port`.
    pub name: String,
    /// The port of the gate's pod.
    pub port: u16,
    /// The clients whose connections other gates may forward. Their network policies are as old as the tenant's move.
    pub clients: Vec<IpNet>,
}

/// The way from one gate to another.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// As `host:port`.
    pub relay: String,
    /// Known only to the two gates and their agents. `Debug` leaves it out.
    pub key: [u8; 32],
}

impl fmt::Debug for Link {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Link").field("relay", &self.relay).finish_non_exhaustive()
    }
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<PortRules>,
    /// How long a gate that passes may wait for a [lull](crate::Gate::lull) before it follows an [`Order::Hold`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patience: Option<Duration>,
    /// Set for a tenant that may sleep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sleep: Option<Sleep>,
}

/// The answer to a [`Call`]. During a drain, the gate waits a moment for its end before it answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// Number of held requests.
    pub held: usize,
    /// Number of requests that have come through an entry since the gate started.
    pub entered: u64,
    /// Milliseconds since the last of these requests, other than a probe, or since the gate's start. Zero while a request is in flight. A
    /// connection to an open port counts as a request if its client sends a byte, which health checks do not.
    #[serde(default)]
    pub idle_ms: u64,
    /// When the drain of an [`Order::Hold`] is over: how many requests were still in flight.
    pub drained: Option<usize>,
    /// See [`crate::Gate::long_requests`].
    #[serde(default)]
    pub long_requests: usize,
    /// Whether the last probe has found that [`Probe::source`] serves HTTPS, and that such requests cannot be forwarded to this cluster.
    #[serde(default)]
    pub loses_https: bool,
    /// Number of connections to open ports.
    #[serde(default)]
    pub connections: usize,
    /// Whether the gate of [`PortRules::to`] has answered.
    #[serde(default)]
    pub is_linked: bool,
    /// With [`Call::sleep`]: whether the tenant is in use, or was since the last answer.
    #[serde(default)]
    pub is_used: bool,
    /// With [`Order::Pass`]: whether the application has yet to accept a connection of this gate.
    #[serde(default)]
    pub is_cut_off: bool,
}
