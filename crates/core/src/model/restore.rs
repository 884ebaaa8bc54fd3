//! What is recorded between a restore and the reports of all clusters.

use serde::{Deserialize, Serialize};

use super::{ClusterId, Epoch, Incarnation, Name, ObservedPhase, ObservedTenant, VolumeUid};

/// What the complete reports after a restore show about a tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sighting {
    /// The latest handover since the backup, and the cluster that reported it.
    pub(crate) handover: Option<(Epoch, ClusterId)>,
    /// Whether a cluster has received a copy of the tenant's volumes, and has never run the tenant with that copy.
    pub(crate) has_receiver: bool,
    /// Whether the tenant is in the cluster where it should run.
    pub(crate) is_served: bool,
}

/// A cluster's report after a restore that it has a tenant's latest data, although the backup does not say so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DataClaim {
    pub(crate) cluster: ClusterId,
    pub(crate) seen: ObservedTenant,
}

/// The volumes that the cluster of a tenant's [`DataClaim`] has reported. They replace the volumes of the backup when the claim is followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClaimedVolumes {
    V1 { cluster: ClusterId, volumes: Vec<(Name, VolumeUid)> },
}

impl DataClaim {
    /// Whether this claim wins against the claim of another cluster. A running tenant wins against a stopped one, because the loser is not
    /// stopped. Otherwise the newer epoch wins.
    pub(crate) fn beats(&self, other: &Self) -> bool {
        let rank = |claim: &Self| (claim.seen.phase == ObservedPhase::Running, claim.seen.epoch);
        rank(self) > rank(other)
    }
}

/// The incarnation in which the service waits for the list of all rented clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AwaitedOrders(pub(crate) Incarnation);
