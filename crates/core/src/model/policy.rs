//! The policy of the whole fleet: quotas, limits and timeouts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};

use super::grown::Grown;
use super::{Millis, Owner, RESOURCE_COUNT, Resources, Revision, Shape, Window};

/// Limits for the tenants of one owner. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Number of tenants, including pending tenants.
    pub tenants: Option<u32>,
    /// Resources of placed tenants, in the order of [`super::Resource::ALL`].
    pub resources: [Option<u64>; RESOURCE_COUNT],
}

impl Quota {
    /// Whether this use is within the quota.
    #[must_use]
    pub fn allows(&self, tenants: u32, used: Resources) -> bool {
        self.tenants.is_none_or(|max| tenants <= max)
            && self.resources.iter().zip(used.to_array()).all(|(max, used)| max.is_none_or(|max| used <= max))
    }
}

/// The policy as an operator declares it: one document, named `default`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "StoredPolicy")]
pub struct PolicySpec {
    /// The quota of owners without an entry in `quotas`.
    pub default_quota: Quota,
    pub quotas: BTreeMap<Owner, Quota>,
    /// The maximum number of pending tenants. When it is reached, new tenants for which no cluster has room are rejected.
    pub max_pending: u32,
    /// The maximum number of waiting tenants that the leader tries to place for one log entry.
    pub pending_tries_per_batch: u32,
    /// How long an agent may be without contact before its cluster counts as silent, and takes no more tenants.
    pub silent_after: Millis,
    /// How long request ids are remembered. Requests with older ids are rejected.
    pub request_window: Millis,
    /// The maximum number of request ids that are remembered.
    pub max_requests: u32,
    /// For how many months after its end the usage of a month is kept. `None` in a request keeps the present number, which is
    /// [`super::usage::DEFAULT_MONTHS`] at first. Requires [`super::FeatureLevel::BACKENDS`].
    pub usage_months: Option<u16>,
}

/// The fields of a [`PolicySpec`] in the order of their encoding. The default quota's number of tenants carries the later fields.
type StoredPolicy =
    (Grown<u32, Option<(Shape, u16)>>, [Option<u64>; RESOURCE_COUNT], BTreeMap<Owner, Quota>, u32, u32, Millis, Millis, u32);

impl From<StoredPolicy> for PolicySpec {
    fn from(stored: StoredPolicy) -> Self {
        let (grown, resources, quotas, max_pending, pending_tries_per_batch, silent_after, request_window, max_requests) = stored;
        let (tenants, later) = grown.split();
        let (default_quota, usage_months) = (Quota { tenants, resources }, later.map(|(Shape::V1, months)| months));
        Self { default_quota, quotas, max_pending, pending_tries_per_batch, silent_after, request_window, max_requests, usage_months }
    }
}

impl Serialize for PolicySpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { default_quota, quotas, max_pending, pending_tries_per_batch, silent_after, request_window, max_requests, usage_months } =
            self;
        let grown = Grown::of(default_quota.tenants, usage_months.map(|months| (Shape::V1, months)));
        (grown, default_quota.resources, quotas, max_pending, pending_tries_per_batch, silent_after, request_window, max_requests)
            .serialize(serializer)
    }
}

impl Default for PolicySpec {
    fn default() -> Self {
        Self {
            default_quota: Quota::default(),
            quotas: BTreeMap::new(),
            max_pending: 100_000,
            pending_tries_per_batch: 256,
            silent_after: Millis::from_secs(60),
            request_window: Millis::from_secs(3600),
            max_requests: 4_000_000,
            usage_months: None,
        }
    }
}

/// How many tenants may move at once. [`super::migration::Stage::is_counted`] defines which stages of a migration count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovesAtOnce {
    /// In the whole fleet.
    pub fleet: u32,
    /// Out of and into one cluster, together.
    pub cluster: u32,
    /// Out of one shard.
    pub shard: u32,
    /// Between the same two regions, in both directions together, or between clusters of the same region.
    pub link: u32,
}

/// How many bytes per second may be copied, over all moves together. `None` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveBandwidth {
    /// In the whole fleet.
    pub fleet: Option<u64>,
    /// Between the same two regions, in both directions together, or between clusters of the same region.
    pub link: Option<u64>,
}

/// What happens to a move when more rounds of copying do not make the last copy short enough.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum IfTooLong {
    /// Stop the tenant nevertheless.
    GoOn,
    /// Keep the copy current, and stop the tenant when the window opens. Without a window, an operator must request the switch.
    #[default]
    Wait,
    /// End the migration. The tenant stays where it is.
    Abort,
}

/// The policy's settings for moves. They are stored separately from [`PolicySpec`], because earlier versions do not know these settings. Requires
/// [`super::FeatureLevel::MIGRATION`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredMovePolicy", into = "StoredMovePolicy")]
pub struct MovePolicy {
    /// How many tenants may move at once. Further moves wait in a queue.
    pub at_once: MovesAtOnce,
    /// How fast the volumes of moving tenants may be copied.
    pub bandwidth: MoveBandwidth,
    /// See [`super::migration::MoveOptions::max_stop`].
    pub max_stop: Millis,
    /// The number of rounds after which `if_too_long` applies.
    pub max_rounds: u32,
    /// What happens when the last copy would take too long.
    pub if_too_long: IfTooLong,
    /// When tenants may be stopped, unless the request says otherwise. `None` means at any time.
    pub window: Option<Window>,
    /// See [`super::migration::MoveOptions::deadline`]. This field and the next require [`super::FeatureLevel::BOUNDED_STOPS`].
    pub deadline: Option<Millis>,
    /// Whether a tenant keeps running while one of its gates has failed. Otherwise it is stopped, and its requests fail meanwhile.
    pub needs_gate: bool,
}

type StoredMovePolicy = (MovesAtOnce, MoveBandwidth, Millis, u32, IfTooLong, Grown<Window, (Option<Millis>, bool)>);

impl From<MovePolicy> for StoredMovePolicy {
    fn from(MovePolicy { at_once, bandwidth, max_stop, max_rounds, if_too_long, window, deadline, needs_gate }: MovePolicy) -> Self {
        (at_once, bandwidth, max_stop, max_rounds, if_too_long, Grown::of(window, (deadline, needs_gate)))
    }
}

impl From<StoredMovePolicy> for MovePolicy {
    fn from((at_once, bandwidth, max_stop, max_rounds, if_too_long, grown): StoredMovePolicy) -> Self {
        let (window, (deadline, needs_gate)) = grown.split();
        Self { at_once, bandwidth, max_stop, max_rounds, if_too_long, window, deadline, needs_gate }
    }
}

impl MovePolicy {
    /// The default policy, which suits fleets of 20,000 tenants in clusters of 1,000 and shards of 100: 100 tenants move at a time, most
    /// tenants of every shard stay untouched, and copies use a fifth of a link with 10 Gbit/s.
    pub const DEFAULT: Self = Self {
        at_once: MovesAtOnce { fleet: 100, cluster: 10, shard: 5, link: 30 },
        bandwidth: MoveBandwidth { fleet: Some(1_000_000_000), link: Some(250_000_000) },
        max_stop: Millis::from_secs(30),
        max_rounds: 20,
        if_too_long: IfTooLong::Wait,
        window: None,
        deadline: None,
        needs_gate: false,
    };
}

impl Default for MovePolicy {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// The stored policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// What the operator declared.
    pub spec: PolicySpec,
    /// The log entry that changed the policy last. Each placement records the revision of the policy that it was based on.
    pub changed: Revision,
}

/// The policy for headroom. It is stored, so its fields must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survive {
    /// The failure that the fleet must survive.
    pub failure: Failure,
    /// What happens to a new tenant that would use up the headroom.
    pub when_short: WhenShort,
}

/// What may fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// Any one cluster.
    Cluster,
    /// All clusters in any one region of a provider.
    Region,
}

/// What happens to a new tenant that would use up the headroom.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum WhenShort {
    /// The tenant waits, or is rejected if it cannot wait.
    Refuse,
    /// The tenant goes to a burst pool. If no cluster there takes the tenant, it is refused.
    #[default]
    Spill,
}
