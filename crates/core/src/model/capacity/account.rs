//! What the service knows about a pool's provider: the bill, the lead times that it has seen, the last failure, and what is missing.
//!
//! The bill is computed from the declared prices and the reported machines, in millionths of the fleet's currency. It is stored only when
//! the rent changes; [`crate::rules::capacity::bills()`] adds the time since then.

use serde::{Deserialize, Serialize};

use super::{Arrival, HOUR, LeadTime, Month};
use crate::model::grown::Grown;
use crate::model::{Millis, Timestamp};

/// The number of monthly bills that are kept: a year, and the present month.
const MAX_BILLS: usize = 13;
/// The number of recent lead times that are kept, for clusters and for nodes each.
const MAX_LEAD_SAMPLES: usize = 100;
/// The declared p99 counts until this number of lead times was seen. Fewer samples say little about slow orders.
const TRUSTED_LEAD_SAMPLES: usize = 20;
/// Prices are per GB of 10^9 bytes, as providers charge them.
const BYTES_PER_GB: u128 = 1_000_000_000;

/// Rent per hour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rent {
    pub nodes: u64,
    pub clusters: u64,
    pub volumes: u64,
}

impl Rent {
    /// The sum.
    #[must_use]
    pub fn total(self) -> u64 {
        self.nodes.saturating_add(self.clusters).saturating_add(self.volumes)
    }
}

/// The bill of one month.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bill {
    pub month: Month,
    /// Rent of nodes.
    pub nodes: u64,
    /// Rent of clusters.
    pub clusters: u64,
    /// Rent of volumes.
    pub volumes: u64,
    /// Price of the volumes that moved to another region, at their declared sizes.
    pub egress: u64,
    /// The highest rent per hour so far.
    pub peak_rent: u64,
    /// What it would have cost in addition to keep paying `peak_rent`.
    pub avoided: u64,
}

impl Bill {
    fn new(month: Month) -> Self {
        Self { month, nodes: 0, clusters: 0, volumes: 0, egress: 0, peak_rent: 0, avoided: 0 }
    }

    /// Everything that was spent.
    #[must_use]
    pub fn total(&self) -> u64 {
        [self.nodes, self.clusters, self.volumes, self.egress].into_iter().fold(0, u64::saturating_add)
    }

    /// The avoided rent, minus the egress that was paid to avoid it.
    #[must_use]
    pub fn saved(&self) -> u64 {
        self.avoided.saturating_sub(self.egress)
    }

    fn add(&mut self, rent: Rent, length: Millis) {
        self.peak_rent = self.peak_rent.max(rent.total());
        let below_peak = self.peak_rent - rent.total();
        let parts = [&mut self.nodes, &mut self.clusters, &mut self.volumes, &mut self.avoided];
        for (sum, per_hour) in parts.into_iter().zip([rent.nodes, rent.clusters, rent.volumes, below_peak]) {
            *sum = sum.saturating_add(cost(per_hour, length));
        }
    }
}

/// The currency of the bills of a pool that no longer has cloud settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BilledCurrency {
    /// The code of the currency.
    V1(String),
}

/// An order that was given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// When the order was given up.
    pub at: Timestamp,
    /// The cause, for people.
    pub message: String,
}

/// Capacity that is needed and not bought.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortage {
    /// Why the capacity is not bought.
    pub obstacle: Obstacle,
    /// Nodes that the pool would rent otherwise.
    pub nodes: u32,
    /// When the shortage began.
    pub since: Timestamp,
}

/// The account of one pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredAccount", into = "StoredAccount")]
pub struct Account {
    /// Bills until `settled`, the newest first.
    bills: Vec<Bill>,
    settled: Timestamp,
    /// The rent since `settled`.
    pub rent: Rent,
    /// Recent lead times of clusters, the oldest first.
    cluster_leads: Vec<Millis>,
    /// Recent lead times of nodes, the oldest first.
    node_leads: Vec<Millis>,
    /// The last order that was given up.
    pub failure: Option<Failure>,
    /// What the pool does not rent although it is needed.
    pub shortage: Option<Shortage>,
    /// Why an order would fail, by the last dry run; empty if it would not. Requires [`crate::model::FeatureLevel::CHECKED_POOLS`].
    pub problem: String,
}

type StoredAccount = (Vec<Bill>, Timestamp, Rent, Vec<Millis>, Vec<Millis>, Option<Failure>, Grown<Shortage, String>);

impl From<Account> for StoredAccount {
    fn from(Account { bills, settled, rent, cluster_leads, node_leads, failure, shortage, problem }: Account) -> Self {
        (bills, settled, rent, cluster_leads, node_leads, failure, Grown::of(shortage, problem))
    }
}

impl From<StoredAccount> for Account {
    fn from((bills, settled, rent, cluster_leads, node_leads, failure, grown): StoredAccount) -> Self {
        let (shortage, problem) = grown.split();
        Self { bills, settled, rent, cluster_leads, node_leads, failure, shortage, problem }
    }
}

impl Account {
    /// The lead time of a new cluster, from the declared time and the times that were seen.
    #[must_use]
    pub fn cluster_lead(&self, declared: LeadTime) -> LeadTime {
        learnt(declared, &self.cluster_leads)
    }

    /// The lead time of more nodes, from the declared time and the times that were seen.
    #[must_use]
    pub fn node_lead(&self, declared: LeadTime) -> LeadTime {
        learnt(declared, &self.node_leads)
    }

    pub(crate) fn learn(&mut self, arrival: Arrival) {
        let (samples, lead) = match arrival {
            Arrival::Cluster(lead) => (&mut self.cluster_leads, lead),
            Arrival::Nodes(lead) => (&mut self.node_leads, lead),
        };
        if samples.len() >= MAX_LEAD_SAMPLES {
            samples.remove(0);
        }
        samples.push(lead);
    }

    /// Bills the rent until `now`, and `egress`. From now on, `rent` is billed.
    pub(crate) fn settle(&mut self, now: Timestamp, rent: Rent, egress: u64) {
        self.bills = self.bills_until(now);
        if let Some(bill) = self.bills.first_mut() {
            bill.egress = bill.egress.saturating_add(egress);
        }
        (self.settled, self.rent) = (now.max(self.settled), rent);
    }

    pub(crate) fn bills_until(&self, now: Timestamp) -> Vec<Bill> {
        let (mut bills, now) = (self.bills.clone(), now.max(self.settled));
        let last = Month::of(now).0;
        let first = bills.first().map_or(last, |bill| bill.month.0).max(last.saturating_sub(MAX_BILLS as u64));
        for month in (first..=last).map(Month) {
            if bills.first().is_none_or(|bill| bill.month != month) {
                bills.insert(0, Bill::new(month));
            }
            bills[0].add(self.rent, now.min(month.end()).since(self.settled.max(month.start())));
        }
        bills.truncate(MAX_BILLS);
        bills
    }
}

/// The cost of paying a rent for some time.
pub(crate) fn cost(per_hour: u64, length: Millis) -> u64 {
    u64::try_from(u128::from(per_hour) * u128::from(length.0) / u128::from(HOUR.0)).unwrap_or(u64::MAX)
}

/// The price of some bytes.
pub(crate) fn gb_price(per_gb: u64, bytes: u64) -> u64 {
    u64::try_from(u128::from(per_gb) * u128::from(bytes) / BYTES_PER_GB).unwrap_or(u64::MAX)
}

fn learnt(declared: LeadTime, samples: &[Millis]) -> LeadTime {
    let mut sorted = samples.to_vec();
    if sorted.len() < TRUSTED_LEAD_SAMPLES {
        sorted.extend([declared.p50, declared.p99]);
    }
    sorted.sort_unstable();
    let percentile = |percent: usize| sorted[(sorted.len() * percent).div_ceil(100) - 1];
    LeadTime { p50: percentile(50), p99: percentile(99) }
}

/// Why a pool buys nothing more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// The spending limit per hour.
    HourLimit,
    /// The spending limit per month.
    MonthLimit,
    /// The quota of clusters or nodes.
    Quota,
    /// An order has failed recently.
    Failure,
    /// The pool only shows what it would buy.
    ForecastOnly,
}

impl Obstacle {
    /// Every obstacle.
    pub const ALL: [Self; 5] = [Self::HourLimit, Self::MonthLimit, Self::Quota, Self::Failure, Self::ForecastOnly];

    /// The name in answers and metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::HourLimit => "hour_limit",
            Self::MonthLimit => "month_limit",
            Self::Quota => "quota",
            Self::Failure => "failure",
            Self::ForecastOnly => "forecast_only",
        }
    }

    /// The obstacle and the next step, as a message for people. Callers put the pool before the message.
    #[must_use]
    pub fn describe(self) -> &'static str {
        match self {
            Self::HourLimit => "has reached its spending limit per hour; raise spendingLimit.hour, or add own machines",
            Self::MonthLimit => "has reached its spending limit per month; raise spendingLimit.month, or add own machines",
            Self::Quota => "has reached its quota of clusters or nodes; raise its quota, or add another pool",
            Self::Failure => "pauses after a failed order; `roadstead get spend` shows the failure",
            Self::ForecastOnly => "only forecasts; remove forecastOnly to let it buy",
        }
    }
}
