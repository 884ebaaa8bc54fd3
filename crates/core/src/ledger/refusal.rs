//! Why a cluster refuses a tenant.

use crate::model::{ClusterState, PodSize, Resource, ShardId};

/// A hard limit that would be exceeded, or a constraint that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Refusal {
    /// The cluster is not `Active`.
    State(ClusterState),
    /// The cluster's agent has not reported since a restore.
    Fenced,
    /// The cluster's tenant cap is reached.
    TenantCap {
        /// The cap.
        limit: u32,
    },
    /// Every shard is full, and no more shards may be opened.
    Shards {
        /// The maximum number of shards.
        limit: u32,
    },
    /// The requested shard is full, or its number is too high.
    Shard {
        shard: ShardId,
        /// The maximum number of tenants in the shard.
        limit: u32,
    },
    /// Too little of a resource is free.
    Resource {
        resource: Resource,
        /// What the tenant requests.
        wanted: u64,
        /// The unused part of the limit.
        free: u64,
        /// The cluster's limit with overcommit, and without the credit for sleepers.
        limit: u64,
    },
    /// The tenant's largest pod would not fit even on an empty node.
    LargestPod {
        wanted: PodSize,
        /// The size of the node that comes closest.
        largest: PodSize,
    },
    /// A constraint of the tenant or of the cluster does not hold.
    Constraint {
        /// The kind of constraint: `region`, `taint`, `apart` and so on. [`crate::schedule::Cause`] depends on these words.
        which: &'static str,
        /// What is required, and what the cluster has.
        detail: String,
    },
}
