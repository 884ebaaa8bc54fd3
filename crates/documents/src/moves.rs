//! The policy's settings for moves, and their conversion to and from the API's messages.

use roadstead_api::v1;
use roadstead_api::v1::move_policy::IfTooLong as WireIfTooLong;
use roadstead_core::model::MovePolicy as CorePolicy;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::is_default;
use crate::quantity::{Bytes, Span, duration_from_wire, duration_to_wire};

/// How tenants move between clusters. Omitted settings have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct MovePolicy {
    /// How many tenants may move at once. Further moves wait in a queue.
    #[serde(skip_serializing_if = "is_default")]
    pub at_once: MovesAtOnce,
    /// How fast volumes may be copied, over all moves together.
    #[serde(skip_serializing_if = "is_default")]
    pub bandwidth: MoveBandwidth,
    /// A tenant is stopped only if the last copy is predicted to take no longer than this, unless its class or `roadstead move` says otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_stop: Option<Span>,
    /// A move is aborted if its tenant has been stopped for this long before the switch, unless its class or `roadstead move` says otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline: Option<Span>,
    /// Whether a tenant keeps running while one of its gates has failed. Otherwise it is stopped, and its requests fail meanwhile.
    #[serde(skip_serializing_if = "is_default")]
    pub needs_gate: bool,
    /// Maximum number of rounds of copying that should make the last copy shorter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_rounds: Option<u32>,
    /// What happens if the last copy would nevertheless take longer than allowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_too_long: Option<IfTooLong>,
    /// When tenants may be stopped, as in `22:00-04:00 Europe/Berlin`; at any time if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
}

/// What happens to a move when the last copy would take too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum IfTooLong {
    /// Stop the tenant nevertheless.
    GoOn,
    /// Keep the copy current, and stop the tenant when the window opens, or when an operator requests it.
    Wait,
    /// End the migration. The tenant stays where it is.
    Abort,
}

/// Bytes per second, as in `250M`. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct MoveBandwidth {
    /// In the whole fleet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fleet: Option<Bytes>,
    /// Between the same two regions, or between clusters of the same region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<Bytes>,
}

/// Maximum numbers of tenants that move at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct MovesAtOnce {
    /// In the whole fleet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fleet: Option<u32>,
    /// From and to one cluster, together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<u32>,
    /// Out of one shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<u32>,
    /// Between the same two regions, or between clusters of the same region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<u32>,
}

impl MovePolicy {
    /// The API's message, with the defaults of omitted settings.
    #[must_use]
    pub fn whole(&self) -> v1::MovePolicy {
        let (given, defaults) = (self.at_once, CorePolicy::DEFAULT.at_once);
        let rate = |given: Option<Bytes>, default: Option<u64>| Some(given.map_or(default.unwrap_or(0), |bytes| bytes.0));
        let (bandwidth, default_rates) = (self.bandwidth, CorePolicy::DEFAULT.bandwidth);
        v1::MovePolicy {
            bandwidth: Some(v1::MoveBandwidth {
                fleet: rate(bandwidth.fleet, default_rates.fleet),
                link: rate(bandwidth.link, default_rates.link),
            }),
            at_once: Some(v1::MovesAtOnce {
                fleet: given.fleet.or(Some(defaults.fleet)),
                cluster: given.cluster.or(Some(defaults.cluster)),
                shard: given.shard.or(Some(defaults.shard)),
                link: given.link.or(Some(defaults.link)),
            }),
            max_stop: Some(duration_to_wire(self.max_stop.unwrap_or(Span(CorePolicy::DEFAULT.max_stop.0)))),
            deadline: self.deadline.map(duration_to_wire),
            needs_gate: self.needs_gate,
            max_rounds: Some(self.max_rounds.unwrap_or(CorePolicy::DEFAULT.max_rounds)),
            if_too_long: match self.if_too_long {
                Some(IfTooLong::GoOn) => WireIfTooLong::GoOn,
                None | Some(IfTooLong::Wait) => WireIfTooLong::Wait,
                Some(IfTooLong::Abort) => WireIfTooLong::Abort,
            }
            .into(),
            window: self.window.clone().unwrap_or_default(),
        }
    }
}

impl From<&v1::MovePolicy> for MovePolicy {
    fn from(wire: &v1::MovePolicy) -> Self {
        let v1::MovesAtOnce { fleet, cluster, shard, link } = wire.at_once.unwrap_or_default();
        let bandwidth = wire.bandwidth.unwrap_or_default();
        let bandwidth = MoveBandwidth { fleet: bandwidth.fleet.map(Bytes), link: bandwidth.link.map(Bytes) };
        Self {
            at_once: MovesAtOnce { fleet, cluster, shard, link },
            bandwidth,
            max_stop: wire.max_stop.as_ref().map(duration_from_wire),
            deadline: wire.deadline.as_ref().map(duration_from_wire),
            needs_gate: wire.needs_gate,
            max_rounds: wire.max_rounds,
            if_too_long: match wire.if_too_long() {
                WireIfTooLong::Unspecified => None,
                WireIfTooLong::GoOn => Some(IfTooLong::GoOn),
                WireIfTooLong::Wait => Some(IfTooLong::Wait),
                WireIfTooLong::Abort => Some(IfTooLong::Abort),
            },
            window: Some(wire.window.clone()).filter(|window| !window.is_empty()),
        }
    }
}
