//! What an agent asks of the gate that all sleepers of a cluster share, and what this gate answers. Each message is one line of JSON.
//!
//! A gate may outlive the release of its agent, so fields and variants are only added.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::usage::Sleep;

/// One tenant. Each of its ports has a port of the gate to itself, so network policies decide who reaches it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Site {
    pub ports: BTreeMap<u16, SitePort>,
    /// While the tenant is asleep, its requests and connections are held.
    pub sleep: Sleep,
    /// How long they are held at most, in seconds.
    pub hold_s: u64,
    /// The tenant's own pods. Their traffic is neither held nor counted.
    pub own: Vec<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SitePort {
    /// The application, as `host:port`.
    pub to: String,
    pub carries: Traffic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Traffic {
    Requests,
    /// Connections of clients, in any protocol.
    Connections,
    /// Connections that are neither held nor counted, such as those for metrics.
    Other,
}

/// A message of the agent. The first one on a connection has all sites, and later ones have the changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub number: u64,
    /// `None` removes a site.
    pub sites: BTreeMap<String, Option<Site>>,
}

/// A message of the gate: after each [`Update`], and when a sleeping tenant gets a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The last update, which was in force before `used` was read.
    pub number: u64,
    /// The sites that are in use, or were since the last message.
    pub used: Vec<String>,
    /// The sites with a port on which the gate cannot listen.
    pub deaf: Vec<String>,
    /// The awake sites whose application has yet to accept a connection of this gate.
    #[serde(default)]
    pub cut_off: Vec<String>,
}
