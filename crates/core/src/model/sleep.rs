//! Tenants that sleep while they are idle. Requires [`super::FeatureLevel::SLEEP`].
//!
//! The agent puts a tenant to sleep and wakes it, and reports it afterwards. A sleeping tenant keeps the role `Run`, and counts as running.

use serde::{Deserialize, Serialize};

use super::{Bytes, Epoch, Millis, Name, Resources, Revision, Shape, TenantEvent, TenantId, Timestamp};

/// The share with which sleepers count like running tenants, in percent. It is the default of a pool.
pub const FULL_SHARE: u32 = 100;
/// The maximum number of tenants in one report. A cluster rarely has more than 1,000.
pub const MAX_REPORTED: usize = 10_000;
/// How many days a pool's peaks are kept: four weeks include the end of a month.
pub const PEAK_DAYS: u64 = 28;

/// What an operator or a roll-out wants from an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Act as if the idle time were over.
    Sleep,
    /// Act as if a request had arrived.
    Wake,
}

/// The part of a tenant's intent that concerns sleep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SleepIntent {
    /// See [`super::TenantSpec::sleep_after`].
    pub after: Option<Millis>,
    /// Whether the tenant was last reported as asleep. An agent reads it only when it becomes responsible for a stopped tenant.
    pub is_asleep: bool,
    /// The order that no report has answered yet, with the entry that gave it.
    pub order: Option<(Revision, Order)>,
    /// Only the agent sets this field. It is neither stored nor sent.
    pub decided: Decided,
}

/// What an agent has decided about a tenant that should run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Decided {
    #[default]
    Awake,
    Asleep,
    Waking,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Activity {
    /// The tenant has no idle time, or its cluster has no gate for sleepers.
    CannotSleep,
    Awake,
    Asleep,
}

/// What an agent reports about one tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenSleep {
    pub id: TenantId,
    pub epoch: Epoch,
    pub activity: Activity,
    /// The last order that the agent has acted on.
    pub answered: Revision,
}

/// A request about sleep, and its command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SleepCommand {
    /// Record an agent's report. Below the feature level it is dropped, and the agent repeats it.
    Report { cluster: Name, uid: String, tenants: Vec<SeenSleep> },
    /// Give an order, which replaces an open one.
    Order { name: Name, order: Order },
}

/// The stored record of a tenant that may sleep.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sleep {
    pub shape: Shape,
    pub is_asleep: bool,
    /// When `is_asleep` got its value.
    pub since: Timestamp,
    /// See [`SleepIntent::order`].
    pub order: Option<(Revision, Order)>,
    /// The last time that the tenant fell asleep and the last time that it woke. In the tenant's history they would displace other events.
    pub events: Vec<TenantEvent>,
}

/// Some tenants, and the sum of their requests without storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub tenants: u32,
    pub resources: Resources,
}

impl Tally {
    pub(crate) fn of(total: Resources) -> Self {
        Self { tenants: 1, resources: Resources { storage: Bytes(0), ..total } }
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self { tenants: self.tenants + other.tenants, resources: self.resources.saturating_add(other.resources) }
    }
}

/// The tenants of a cluster or pool to which the pool's share applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sleepers {
    /// Tenants that may sleep and are awake.
    pub awake: Tally,
    pub asleep: Tally,
    pub hibernated: Tally,
}

impl Sleepers {
    /// The tenants without pods. Their resources are what sleep and hibernation save now.
    #[must_use]
    pub fn stopped(&self) -> Tally {
        self.asleep.plus(self.hibernated)
    }

    #[must_use]
    pub fn all(&self) -> Tally {
        self.stopped().plus(self.awake)
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            awake: self.awake.plus(other.awake),
            asleep: self.asleep.plus(other.asleep),
            hibernated: self.hibernated.plus(other.hibernated),
        }
    }

    /// The room that a cluster gains. Its tenants count in full, so these tenants then use `share` percent of their requests, or the
    /// requests of the awake tenants if that is more.
    #[must_use]
    pub fn credit(&self, share: u32) -> Resources {
        let unreserved = |amount: u64| (u128::from(amount) * u128::from(FULL_SHARE.saturating_sub(share)) / u128::from(FULL_SHARE)) as u64;
        self.stopped().resources.least(Resources::from_array(self.all().resources.to_array().map(unreserved)))
    }
}

/// The share that a pool's peaks suggest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareAdvice {
    /// The greatest part of the sleepers' CPU or memory that was awake in the last [`PEAK_DAYS`], in thousandths.
    pub peak_permille: u32,
    /// The recommended share in percent; `None` until the pool has been observed for a whole day.
    pub share: Option<u32>,
}
