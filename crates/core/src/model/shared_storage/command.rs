//! Requests and commands about shared storage.

use serde::{Deserialize, Serialize};

use super::{Choice, SharedStorage, VolumeFacts, Way};
use crate::model::migration::{MoveOptions, RequestedMove};
use crate::model::{ClusterId, ClusterSpec, Epoch, Name, Placement, Revision, TenantId};

/// A request about shared storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageAsk {
    /// Create a cluster, or replace its spec and its shared storage. [`crate::model::Ask::PutCluster`] leaves the storage unchanged.
    PutCluster {
        spec: Box<ClusterSpec>,
        /// The storages that the cluster shares.
        storage: Vec<SharedStorage>,
        /// Reject the request if the cluster changed since this revision.
        expected: Option<Revision>,
    },
    /// Move a tenant, with a way for its volumes.
    MoveTenant {
        /// Name of the tenant.
        name: Name,
        /// Name of the target cluster. If it is `None`, the leader chooses a cluster.
        to: Option<Name>,
        options: Box<MoveOptions>,
        way: Way,
    },
    /// Begin or continue the drain of a cluster, with a way for all moves out of the cluster that name no way of their own.
    DrainCluster {
        /// Name of the cluster.
        name: Name,
        way: Way,
    },
    /// Report the drivers whose disks an agent may reattach.
    ReportDrivers {
        cluster: Name,
        /// UID of the cluster. A report with a different UID comes from a copy of the cluster, and is rejected.
        uid: String,
        drivers: Vec<String>,
    },
    /// Report the volumes of tenants that begin to move out of a cluster.
    ReportVolumes {
        cluster: Name,
        /// UID of the cluster. A report with a different UID comes from a copy of the cluster, and is rejected.
        uid: String,
        tenants: Vec<ObservedVolumes>,
    },
}

/// The volumes of one tenant in the source of its move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedVolumes {
    pub id: TenantId,
    /// The epoch that the agent acts on. The report is ignored if the tenant's place has another epoch.
    pub epoch: Epoch,
    /// The volumes. At most [`crate::model::MAX_VOLUMES`].
    pub volumes: Vec<VolumeFacts>,
}

/// A command about shared storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageCommand {
    /// Create a cluster, or replace its spec and its shared storage.
    PutCluster {
        spec: Box<ClusterSpec>,
        /// The storages that the cluster shares.
        storage: Vec<SharedStorage>,
        /// Reject the command if the cluster changed since this revision.
        expected: Option<Revision>,
    },
    /// Begin to move a tenant, with a way for its volumes.
    MoveTenant {
        id: TenantId,
        /// The tenant's place in the target cluster.
        placement: Placement,
        options: Box<MoveOptions>,
        way: Way,
    },
    /// Add a tenant to the queue of moves, with a way for its volumes.
    QueueMove { requested: Box<RequestedMove>, way: Way },
    /// Begin or continue the drain of a cluster, with a way for its moves.
    DrainCluster {
        /// Name of the cluster.
        name: Name,
        way: Way,
    },
    /// Record the drivers whose disks a cluster's agent may reattach.
    PutDrivers { cluster: ClusterId, drivers: Vec<String> },
    /// Record the ways of the volumes of migrations. Migrations that do not wait for this choice are skipped.
    Choose(Vec<Chosen>),
}

/// The leader's choice for one migration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chosen {
    pub id: TenantId,
    /// Identifies the migration.
    pub migration: Revision,
    /// The way of each volume, or the obstacle that aborts the migration.
    pub choices: Result<Vec<Choice>, String>,
}
