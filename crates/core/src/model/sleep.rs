//! Tenants that sleep while they are idle. Requires [`super::FeatureLevel::SLEEP`].
//!
//! The agent puts a tenant to sleep and wakes it, and reports it afterwards. A sleeping tenant keeps the role `Run`, and counts as running.

use serde::{Deserialize, Serialize};

use super::{Bytes, Epoch, Millis, Name, Resource, Resources, Revision, Shape, TenantEvent, TenantId, Timestamp};

/// The share with which sleepers count like running tenants, in percent. It is the default of a pool.
pub const FULL_SHARE: u32 = 100;
/// The maximum number of tenants in one report. A cluster rarely has more than 1,000.
pub const MAX_REPORTED: usize = 10_000;
/// How many days a pool's peaks are kept: four weeks include the end of a month.
pub const PEAK_DAYS: u64 = 28;
const DAY: Millis = Millis::from_secs(24 * 3600);

/// What admission and roll-outs need of a class version's `sleep`. Stored versions have it only in their templates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClassSleep {
    /// Whether the class has an idle time; `None` without a template, because another system then runs the tenants.
    pub is_allowed: Option<bool>,
    /// Whether a tenant may get this version although it has never started its present version.
    pub skips_versions: bool,
}

impl ClassSleep {
    /// [`crate::apply`] uses this function, so its results never change.
    #[must_use]
    pub fn of(template: &str) -> Self {
        let field = |name| json_member(json_member(template, "sleep")?, name);
        let has_idle_time = field("after").is_some_and(|after| !after.starts_with("\"never\""));
        let skips_versions = field("skipVersions").is_some_and(|value| value.starts_with("true"));
        Self { is_allowed: (!template.is_empty()).then_some(has_idle_time), skips_versions }
    }
}

/// The rest of a JSON text from the value of a member on; `None` unless the text begins with an object that has this member. A library
/// could read a text differently in its next release, and replicas would then disagree.
fn json_member<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (mut depth, mut rest) = (0, text.trim_start().strip_prefix('{')?);
    loop {
        let (sign, after) = rest[rest.find(['"', '{', '[', '}', ']'])?..].split_at(1);
        rest = after;
        match sign {
            "{" | "[" => depth += 1,
            "}" | "]" if depth == 0 => return None,
            "}" | "]" => depth -= 1,
            _ => {
                let mut is_escaped = false;
                let end = after.bytes().position(|byte| {
                    let is_end = byte == b'"' && !is_escaped;
                    is_escaped = byte == b'\\' && !is_escaped;
                    is_end
                })?;
                rest = &after[end + 1..];
                if let Some(value) = rest.trim_start().strip_prefix(':').filter(|_| depth == 0 && after[..end] == *name) {
                    return Some(value.trim_start());
                }
            }
        }
    }
}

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

    pub(crate) fn minus(self, other: Self) -> Self {
        Self { tenants: self.tenants.saturating_sub(other.tenants), resources: self.resources.saturating_sub(other.resources) }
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
        self.stopped().resources.least(self.all().resources.saturating_sub(self.reserved(share)))
    }

    /// `share` percent of the requests, rounded up.
    pub(crate) fn reserved(&self, share: u32) -> Resources {
        let part = |amount: u64| (u128::from(amount) * u128::from(share.min(FULL_SHARE))).div_ceil(FULL_SHARE.into()) as u64;
        Resources::from_array(self.all().resources.to_array().map(part))
    }

    /// The awake part of the CPU or of the memory, whichever is greater, in thousandths.
    pub(crate) fn awake_permille(&self) -> u32 {
        let part = |it| (u128::from(self.awake.resources.get(it)) * 1000).checked_div(self.all().resources.get(it).into()).unwrap_or(0);
        part(Resource::Cpu).max(part(Resource::Memory)) as u32
    }
}

/// The stored record of how much of a pool's sleepers was awake. Days begin with the pool's first report. The first day is replaced by the
/// second, because every tenant is awake when it begins to be able to sleep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peaks {
    shape: Shape,
    since: Timestamp,
    /// For each day with a report: its number, and the greatest [`Sleepers::awake_permille`].
    days: Vec<(u64, u32)>,
}

impl Peaks {
    pub(crate) fn new(since: Timestamp) -> Self {
        Self { shape: Shape::V1, since, days: Vec::new() }
    }

    fn day(&self, now: Timestamp) -> u64 {
        now.since(self.since).0 / DAY.0
    }

    fn recent(&self, now: Timestamp) -> impl Iterator<Item = (u64, u32)> {
        let today = self.day(now);
        self.days.iter().copied().filter(move |(day, _)| (*day > 0 || today == 0) && day + PEAK_DAYS > today)
    }

    pub(crate) fn with(self, now: Timestamp, permille: u32) -> Self {
        let (today, mut days) = (self.day(now), Vec::from_iter(self.recent(now)));
        let earlier = days.pop_if(|(day, _)| *day == today).map_or(0, |(_, peak)| peak);
        days.push((today, permille.max(earlier)));
        Self { days, ..self }
    }

    pub(crate) fn highest(&self, now: Timestamp) -> u32 {
        self.recent(now).map(|(_, peak)| peak).max().unwrap_or(0)
    }

    /// Whether a whole day has passed since the end of the first day.
    pub(crate) fn is_meaningful(&self, now: Timestamp) -> bool {
        self.day(now) >= 2
    }
}

/// The share that a pool's peaks suggest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareAdvice {
    /// The greatest part of the sleepers' CPU or memory that was awake in the last [`PEAK_DAYS`], in thousandths.
    pub peak_permille: u32,
    /// The recommended share in percent; `None` in the first two days after the pool's first report.
    pub share: Option<u32>,
}
