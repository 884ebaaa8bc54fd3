//! Clusters: what operators declare, what agents report, and the state that follows from both.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ClusterEntry, ClusterId, Name, Owner, PodSize, RESOURCE_COUNT, Resources, Revision, Taint, Timestamp};

/// The default tenant cap. Kubernetes clusters stop scaling beyond 750 to 1000 tenants.
pub const DEFAULT_TENANT_CAP: u32 = 1000;
/// The default high-water mark.
pub const DEFAULT_HIGH_WATER: u32 = 900;
/// The default maximum number of tenants in a shard.
pub const DEFAULT_SHARD_CAP: u32 = 100;
/// The maximum number of [`NodeSize`] entries in one report.
pub const MAX_NODE_SIZES: usize = 256;

/// A cluster as an operator declares it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSpec {
    /// Name, unique in the fleet.
    pub name: Name,
    /// UID of the namespace `kube-system`. Empty until an agent has joined. Afterwards, the UID cannot be changed.
    pub uid: String,
    /// Provider: `aws`, `gcp`, `azure`, `own` or any other word.
    pub provider: String,
    /// Region of the provider.
    pub region: String,
    /// Zones of the nodes.
    pub zones: Vec<String>,
    /// Jurisdiction in which the volumes stay, for example `eu`. If empty, the jurisdiction is unknown, and no residency constraint is
    /// satisfied.
    pub residency: String,
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<Taint>,
    pub pool: Name,
    /// Only tenants of these owners may be placed here. Empty means tenants of every owner.
    pub dedicated_to: Vec<Owner>,
    /// Hard limit on the number of tenants.
    pub tenant_cap: u32,
    /// Soft limit on the number of tenants, at most `tenant_cap`.
    pub high_water: u32,
    /// Hard limit on the number of tenants in one shard.
    pub shard_cap: u32,
    /// Hard limit on the number of shards. `shard_cap * max_shards` must be at least `tenant_cap`.
    pub max_shards: u16,
    /// How much of each resource tenants may request, in percent of the allocatable amount. 100 means no overcommit.
    pub overcommit_percent: [u32; RESOURCE_COUNT],
    /// Whether the cluster takes no new tenants.
    pub cordoned: bool,
    /// Whether all tenants should leave the cluster. The cluster takes no new tenants either.
    pub draining: bool,
}

impl ClusterSpec {
    /// Whether the cluster takes no new tenants, because it is cordoned or being drained.
    pub(crate) fn is_closed(&self) -> bool {
        self.cordoned || self.draining
    }
}

/// An order to move all tenants out of a cluster. The cluster's spec has `draining` as long as this record exists. Requires
/// [`super::FeatureLevel::MIGRATION`]. Clusters that were marked as draining at a lower level have no such record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// When the drain began.
    pub since: Timestamp,
    /// Whether an operator has stopped the drain. If so, no further tenant begins to move.
    pub is_stopped: bool,
}

/// A group of nodes of equal size.
///
/// Nodes of equal size with different free room may be in different groups. Pools with the policy `pack` need this to find the fullest node
/// that still has room for a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSize {
    /// CPU and memory that one of these nodes can allocate to pods.
    pub allocatable: PodSize,
    /// The largest pod that fits into one of these nodes now.
    pub largest_free: PodSize,
    /// How many of these nodes are ready and schedulable.
    pub count: u32,
}

/// The capacity of a cluster, reported by its agent or by an operator. Free capacity is not reported but computed: `allocatable`, minus
/// `used_by_others`, minus what the ledger counts for tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capacity {
    /// The total that all ready and schedulable nodes, and the storage, can allocate.
    pub allocatable: Resources,
    /// The resources of all pods and volumes that belong to no tenant in the ledger.
    pub used_by_others: Resources,
    /// Node sizes. If empty, the sizes are unknown, and no pod counts as too large.
    pub nodes: Vec<NodeSize>,
}

/// Nodes that autoscaled groups may still add to a cluster.
///
/// These nodes count as capacity. Otherwise, a cluster that has removed its idle nodes would never get a new tenant, and without a new
/// tenant it would never add nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrowthRoom {
    /// The total that these nodes can allocate.
    pub total: Resources,
    /// The sizes of these nodes.
    pub nodes: Vec<NodeSize>,
}

impl GrowthRoom {
    /// Whether no node can be added.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether this growth must be recorded before the capacity from the same report. Growth that exceeds `known` is recorded after the
    /// capacity, and any other growth before it. This order ensures that a node that was just added or removed never counts as both growth
    /// and capacity.
    #[must_use]
    pub fn precedes_capacity(&self, known: &Self) -> bool {
        !self.total.exceeds(known.total)
    }
}

/// The state of a cluster. It is computed from the cluster's record and never set directly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ClusterState {
    /// The cluster takes new tenants.
    Active,
    /// An operator has cordoned the cluster. It takes no new tenants.
    Cordoned,
    /// All tenants should leave the cluster. It takes no new tenants.
    Draining,
    /// The leader has no contact with the cluster's agent. The cluster's tenants still count, and no tenant is moved.
    Silent,
    /// A hard limit is exceeded. The cluster takes no new tenants, and evicts no tenant.
    Overfull,
}

/// The stored record of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// Number of the cluster.
    pub id: ClusterId,
    /// What the operator declared.
    pub spec: ClusterSpec,
    /// The capacity that was reported last; zero before the first report.
    pub capacity: Capacity,
    /// Nodes that autoscaled groups may still add, from the agent's last report. Empty below [`super::FeatureLevel::NODE_GROWTH`].
    /// Snapshots store the growth in a separate section, because earlier versions do not know this field.
    #[serde(skip)]
    pub growth: GrowthRoom,
    /// Where traffic enters the cluster. This field is a copy of a record in [`crate::state`]. Snapshots store only that record.
    #[serde(skip)]
    pub entry: ClusterEntry,
    /// For a rented cluster: the most that tenants may use, whatever the agent reports. It is zero until the cluster is ready. This field is
    /// computed from the cluster's order, and snapshots store only that order.
    #[serde(skip)]
    pub rented: Option<Resources>,
    /// When `capacity` was reported last.
    pub reported_at: Option<Timestamp>,
    /// Whether an agent has ever reported. A cluster without an agent never counts as silent, because an operator's report is valid until
    /// the next report.
    pub has_agent: bool,
    /// Whether the leader has lost contact with the cluster's agent. The agent's next report clears this flag.
    pub silent: bool,
    /// Whether the cluster's agent has not reported since a restore from a backup. Until all agents have reported, no tenant is placed.
    pub fenced: bool,
    /// How many shards are open. Their numbers are `0..shards`.
    pub shards: u16,
    /// The log entry that created the cluster.
    pub created: Revision,
    /// The log entry that changed the spec last. The caller's `expected_revision` is compared with this revision. Reports do not change it.
    /// For the last change of the cluster's intent, see [`crate::state::State::generation`].
    pub changed: Revision,
}

impl Cluster {
    /// A cluster that the entry `revision` creates, before its first report.
    pub(crate) fn new(id: ClusterId, spec: ClusterSpec, revision: Revision) -> Self {
        Self {
            id,
            spec,
            capacity: Capacity::default(),
            reported_at: None,
            growth: GrowthRoom::default(),
            entry: ClusterEntry::default(),
            rented: None,
            has_agent: false,
            silent: false,
            fenced: false,
            shards: 0,
            created: revision,
            changed: revision,
        }
    }
}
