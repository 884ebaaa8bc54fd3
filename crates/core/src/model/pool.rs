//! Pools: groups of clusters that share an order, a price and a policy.

use serde::{Deserialize, Serialize};

use super::sleep::FULL_SHARE;
use super::{Name, Revision};

/// Whether the machines of a pool are owned or billed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PoolKind {
    /// Owned machines.
    Home,
    /// Public cloud, billed.
    Burst,
}

/// How tenants are distributed over the clusters of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PoolPolicy {
    /// Prefer the emptiest cluster, which is the cluster with the smallest dominant share.
    Spread,
    /// Prefer the cluster where the tenant's largest pod leaves the least room unused on the nodes, if the nodes are known. Of equal
    /// clusters, prefer the fullest, which is the cluster with the greatest dominant share.
    Pack,
}

/// A pool as an operator declares it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredSpec", into = "StoredSpec")]
pub struct PoolSpec {
    pub name: Name,
    /// Owned or billed.
    pub kind: PoolKind,
    /// Pools are tried in ascending order. Pools with the same order are tried by price, then by name.
    pub order: u32,
    /// Price of one tenant-hour, in millionths of the fleet's currency.
    pub price_micros: u64,
    /// Spread or pack.
    pub policy: PoolPolicy,
    /// The percentage of their CPU, memory, pods and attachments that a cluster reserves for tenants that may sleep or are hibernated.
    /// Any other value than [`FULL_SHARE`] requires [`super::FeatureLevel::SLEEP`].
    pub sleep_share: u32,
}

/// The fields of a [`PoolSpec`] in the order of their encoding.
type StoredSpec = (Name, PoolKind, u32, u64, StoredPolicy);

/// The first two variants have the bytes of a [`PoolPolicy`].
#[derive(Serialize, Deserialize)]
enum StoredPolicy {
    Spread,
    Pack,
    V2 { policy: PoolPolicy, sleep_share: u32 },
}

impl From<StoredSpec> for PoolSpec {
    fn from((name, kind, order, price_micros, stored): StoredSpec) -> Self {
        let (policy, sleep_share) = match stored {
            StoredPolicy::Spread => (PoolPolicy::Spread, FULL_SHARE),
            StoredPolicy::Pack => (PoolPolicy::Pack, FULL_SHARE),
            StoredPolicy::V2 { policy, sleep_share } => (policy, sleep_share),
        };
        Self { name, kind, order, price_micros, policy, sleep_share }
    }
}

impl From<PoolSpec> for StoredSpec {
    fn from(PoolSpec { name, kind, order, price_micros, policy, sleep_share }: PoolSpec) -> Self {
        let stored = match (policy, sleep_share) {
            (PoolPolicy::Spread, FULL_SHARE) => StoredPolicy::Spread,
            (PoolPolicy::Pack, FULL_SHARE) => StoredPolicy::Pack,
            _ => StoredPolicy::V2 { policy, sleep_share },
        };
        (name, kind, order, price_micros, stored)
    }
}

/// Price of one GB (10^9 bytes) that leaves a region of a pool's clusters, in millionths of the fleet's currency. The price is stored separately from
/// [`PoolSpec`], because earlier versions do not know it. Requires [`super::FeatureLevel::MIGRATION`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EgressPrice(pub u64);

/// The stored record of a pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    /// What the operator declared.
    pub spec: PoolSpec,
    /// The log entry that created the pool.
    pub created: Revision,
    /// The log entry that changed the pool last.
    pub changed: Revision,
}
