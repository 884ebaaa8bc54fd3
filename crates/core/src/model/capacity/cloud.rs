//! The settings of a pool that rents clusters, with their defaults and bounds. Money is in millionths of the fleet's currency.

use serde::{Deserialize, Serialize};

use crate::model::grown::Grown;
use crate::model::{ClusterSpec, Millis, Name, PoolKind, PoolSpec, Rejection, Resources};

/// The largest quota of nodes: the number that Kubernetes supports in one cluster.
pub const MAX_CLOUD_NODES: u32 = 5000;
/// The maximum length of a pool's template, in bytes.
pub const MAX_CLOUD_TEMPLATE_BYTES: usize = 256 << 10;
/// The largest quota of clusters. The leader examines every rented cluster once a second.
const MAX_CLOUD_CLUSTERS: u32 = 100;
/// The longest name of a pool that rents clusters. It begins the clusters' names, and some providers allow only 40 characters.
const MAX_POOL_NAME_LEN: usize = 24;

/// What a provider charges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prices {
    /// Code of the currency, as in `USD`.
    pub currency: String,
    /// One node for an hour.
    pub node_hour: u64,
    /// One cluster for an hour, without its nodes.
    pub cluster_hour: u64,
    /// One GB (10^9 bytes) of volumes for 730 hours.
    pub gb_month: u64,
}

/// The most money that a pool may spend. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpendingLimit {
    /// Rent per hour.
    pub hour: Option<u64>,
    /// Rent and egress per calendar month.
    pub month: Option<u64>,
    /// How long a purchase must be payable within `month`. `None` means for ever, because tenants are never evicted to save money.
    pub horizon: Option<Millis>,
}

/// The most capacity that a pool rents at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloudQuota {
    pub clusters: u32,
    /// Nodes of all clusters together.
    pub nodes: u32,
}

/// The time from an order until its capacity can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeadTime {
    /// The median.
    pub p50: Millis,
    /// The 99th percentile.
    pub p99: Millis,
}

/// How many new tenants may wait for capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingGoal {
    /// Their share of all new tenants, in thousandths.
    pub permille: u32,
    /// Shorter waits do not count.
    pub longer_than: Millis,
}

impl Default for WaitingGoal {
    fn default() -> Self {
        Self { permille: 10, longer_than: Millis::from_secs(60) }
    }
}

/// What follows if a rented cluster does not enforce network policies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Isolation {
    /// A warning. Only pools that were stored below [`crate::model::FeatureLevel::CHECKED_POOLS`] have this value.
    #[default]
    Unstated,
    /// The cluster takes no tenants.
    Required,
    /// Nothing.
    Waived,
}

/// How a pool rents clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredCloud", into = "StoredCloud")]
pub struct Cloud {
    pub prices: Prices,
    pub limit: SpendingLimit,
    /// Limits on clusters and nodes.
    pub quota: CloudQuota,
    /// The fewest nodes of one cluster.
    pub min_nodes: u32,
    /// The most nodes of one cluster.
    pub max_nodes: u32,
    /// Allocatable resources of one node. `storage` is the size of the volumes that tenants may have for each node.
    pub node: Resources,
    /// Declared lead time of a new cluster.
    pub cluster_lead: LeadTime,
    /// Declared lead time of more nodes.
    pub node_lead: LeadTime,
    /// How long the leader waits for a cluster or for more nodes.
    pub give_up_after: Millis,
    /// How long nothing is ordered after a failure.
    pub retry_after: Millis,
    /// Probability that capacity is there when it is needed, in thousandths.
    pub probability_permille: u32,
    /// Whether the leader only records what it would buy.
    pub is_forecast_only: bool,
    /// How long own clusters must have had room before tenants return.
    pub home_after: Millis,
    /// How long a rented cluster keeps the volumes of a tenant that has returned.
    pub home_soak: Millis,
    /// How long nodes must have been unneeded before they are given back.
    pub shrink_after: Millis,
    /// The pattern for the specs of rented clusters; see [`Self::cluster_spec`].
    pub cluster: ClusterSpec,
    /// Text for the program that creates the clusters. This crate does not read it.
    pub template: String,
    /// Replaces `probability_permille` once the history has enough arrivals. This field and the next require
    /// [`crate::model::FeatureLevel::CHECKED_POOLS`].
    pub waiting: Option<WaitingGoal>,
    pub isolation: Isolation,
}

type StoredCloud = (
    (Prices, Option<u64>, Option<u64>, Grown<Millis, (Option<WaitingGoal>, Isolation)>),
    (CloudQuota, u32, u32, Resources, LeadTime, LeadTime, Millis, Millis),
    (u32, bool, Millis, Millis, Millis, ClusterSpec, String),
);

impl From<Cloud> for StoredCloud {
    fn from(it: Cloud) -> Self {
        (
            (it.prices, it.limit.hour, it.limit.month, Grown::of(it.limit.horizon, (it.waiting, it.isolation))),
            (it.quota, it.min_nodes, it.max_nodes, it.node, it.cluster_lead, it.node_lead, it.give_up_after, it.retry_after),
            (it.probability_permille, it.is_forecast_only, it.home_after, it.home_soak, it.shrink_after, it.cluster, it.template),
        )
    }
}

impl From<StoredCloud> for Cloud {
    fn from(((prices, hour, month, grown), orders, rest): StoredCloud) -> Self {
        let (horizon, (waiting, isolation)) = grown.split();
        let (quota, min_nodes, max_nodes, node, cluster_lead, node_lead, give_up_after, retry_after) = orders;
        let (probability_permille, is_forecast_only, home_after, home_soak, shrink_after, cluster, template) = rest;
        Self {
            prices,
            limit: SpendingLimit { hour, month, horizon },
            quota,
            min_nodes,
            max_nodes,
            node,
            cluster_lead,
            node_lead,
            give_up_after,
            retry_after,
            probability_permille,
            is_forecast_only,
            home_after,
            home_soak,
            shrink_after,
            cluster,
            template,
            waiting,
            isolation,
        }
    }
}

impl Cloud {
    /// Settings without a spending limit, and with the default that every feature level has for everything that is not an argument.
    #[must_use]
    pub fn new(cluster: ClusterSpec, node: Resources, prices: Prices, quota: CloudQuota) -> Self {
        let minutes = |minutes: u64| Millis::from_secs(60 * minutes);
        Self {
            prices,
            limit: SpendingLimit::default(),
            quota,
            min_nodes: 1,
            max_nodes: quota.nodes.max(1),
            node,
            cluster_lead: LeadTime { p50: minutes(15), p99: minutes(35) },
            node_lead: LeadTime { p50: minutes(4), p99: minutes(10) },
            give_up_after: minutes(60),
            retry_after: minutes(15),
            probability_permille: 990,
            is_forecast_only: false,
            home_after: minutes(30),
            home_soak: minutes(60),
            shrink_after: minutes(10),
            cluster,
            template: String::new(),
            waiting: None,
            isolation: Isolation::Unstated,
        }
    }

    /// The spec of a new rented cluster.
    #[must_use]
    pub fn cluster_spec(&self, name: Name, pool: Name) -> ClusterSpec {
        ClusterSpec { name, pool, uid: String::new(), cordoned: false, draining: false, ..self.cluster.clone() }
    }

    /// The resources of this number of nodes.
    #[must_use]
    pub fn resources_of(&self, nodes: u32) -> Resources {
        Resources::from_array(self.node.to_array().map(|amount| amount.saturating_mul(nodes.into())))
    }

    /// Checks the settings. These checks do not need the state.
    pub(crate) fn check(&self, pool: &PoolSpec) -> Result<(), Rejection> {
        let currency = &self.prices.currency;
        let rules = [
            (pool.kind == PoolKind::Burst, "", "only a pool of kind burst can rent clusters".to_owned()),
            (pool.name.as_str().len() <= MAX_POOL_NAME_LEN, "", format!("the pool's name may have at most {MAX_POOL_NAME_LEN} characters")),
            (
                currency.len() == 3 && currency.bytes().all(|letter| letter.is_ascii_uppercase()),
                ".currency",
                "must be three capital letters, as in USD".to_owned(),
            ),
            (self.quota.clusters <= MAX_CLOUD_CLUSTERS, ".max_clusters", format!("must be at most {MAX_CLOUD_CLUSTERS}")),
            (self.quota.nodes <= MAX_CLOUD_NODES, ".max_nodes", format!("must be at most {MAX_CLOUD_NODES}")),
            (self.max_nodes <= MAX_CLOUD_NODES, ".max_cluster_nodes", format!("must be at most {MAX_CLOUD_NODES}")),
            ((1..=self.max_nodes).contains(&self.min_nodes), ".min_cluster_nodes", format!("must be from 1 to {}", self.max_nodes)),
            (self.node.cpu.0 > 0 && self.node.memory.0 > 0 && self.node.pods > 0, ".node", "must have cpu, memory and pods".to_owned()),
            (self.cluster_lead.p50 <= self.cluster_lead.p99, ".cluster_lead_time", "p50 must not be above p99".to_owned()),
            (self.node_lead.p50 <= self.node_lead.p99, ".node_lead_time", "p50 must not be above p99".to_owned()),
            (self.give_up_after.0 > 0, ".give_up_after", "must be more than 0".to_owned()),
            ((500..=999).contains(&self.probability_permille), ".probability_permille", "must be from 500 to 999".to_owned()),
            (self.waiting.is_none_or(|goal| (1..=500).contains(&goal.permille)), ".waiting.permille", "must be from 1 to 500".to_owned()),
            (self.template.len() <= MAX_CLOUD_TEMPLATE_BYTES, ".template", format!("may have at most {MAX_CLOUD_TEMPLATE_BYTES} bytes")),
        ];
        match rules.into_iter().find(|(holds, ..)| !holds) {
            Some((_, field, problem)) => Err(Rejection::Invalid { field: format!("spec.cloud{field}"), problem }),
            None => Ok(()),
        }
    }
}
