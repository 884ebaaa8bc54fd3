//! Small maps of the state: reported facts, join tokens, approvals.
//!
//! To add a map, add one line to `records!`. The macro also adds the map to the state's digest, to snapshots and to the checks.

use std::sync::Arc;

use super::digest::{self, Tag};
use super::digest_map::{DigestMap, Digested};
use crate::codec::{self, CodecError};
use crate::model::approval::RemovalApproval;
use crate::model::capacity::{
    Account, BilledCurrency, Cloud, DemandHour, FillHistory, Forecast, Hour, Order, OrderNumber, RoomAtHome, Segment,
};
use crate::model::drain::DrainSettings;
use crate::model::group::MoveGroup;
use crate::model::join::JoinToken;
use crate::model::maintenance::{ClockLag, MaintenanceWindow};
use crate::model::migration::{CopyProgress, FailedStarts, Migration, MoverSupport, QueuedMove, Restarts, StoredFindings};
use crate::model::notice::ShortVolumes;
use crate::model::orphans::Orphans;
use crate::model::plan::{PlanPolicy, PlannedMove, Run, StoredPlan};
use crate::model::rollout::{FailedVersion, Member, RolledOut, Rollout, UntriedVersion};
use crate::model::secret::{PublicKey, TenantSecrets};
use crate::model::shared_storage::{ClusterStorage, Reattachment, Vacated, Way};
use crate::model::static_volumes::StaticVolumes;
use crate::model::{
    AwaitedOrders, ClaimedVolumes, ClusterEntry, ClusterId, ClusterInfo, DataClaim, Drain, EgressPrice, Incarnation, KnownDetails,
    MovePolicy, Name, Revision, Sighting, TenantFacts, TenantId,
};

macro_rules! records {
    ($($(#[$doc:meta])* $map:ident: $key:ty => $value:ty, tag $tag:literal, section $section:literal;)*) => {
        /// The maps. A clone shares all entries.
        #[derive(Clone, Debug, Default)]
        pub(crate) struct Records {
            $($(#[$doc])* pub(crate) $map: DigestMap<$key, Arc<$value>>,)*
        }

        $(impl Digested<$key> for $value {
            fn digest(&self, key: &$key) -> u64 {
                digest::of(Tag::Record($tag), &(key, self))
            }
        })*

        impl Records {
            /// The sections of a snapshot that contain these maps, in the order of the maps.
            pub(crate) const SECTIONS: &'static [u8] = &[$($section),*];

            /// The sum of the maps' digests.
            pub(crate) fn digest(&self) -> u64 {
                [$(self.$map.digest()),*].into_iter().fold(0, u64::wrapping_add)
            }

            /// The maps whose digest is wrong.
            pub(crate) fn wrong_digests(&self) -> Vec<&'static str> {
                let maps = [$((stringify!($map), self.$map.has_right_digest())),*];
                maps.into_iter().filter(|(_, right)| !right).map(|(map, _)| map).collect()
            }

            /// Every entry in the form in which snapshots store it, with its section.
            pub(crate) fn encoded(&self) -> impl Iterator<Item = (u8, Vec<u8>)> + Send + '_ {
                std::iter::empty()$(.chain(self.$map.iter().map(|entry| ($section, encode(&entry)))))*
            }

            /// Reads the first entry in a section's bytes and adds it to the section's map. Returns the remaining bytes.
            ///
            /// # Errors
            /// If the bytes do not begin with an entry, or there is no such section.
            pub(crate) fn read<'a>(&mut self, section: u8, bytes: &'a [u8]) -> Result<&'a [u8], CodecError> {
                match section {
                    $($section => {
                        let ((key, value), rest) = codec::read_prefix::<($key, $value)>(bytes)?;
                        self.$map.insert(key, Arc::new(value));
                        Ok(rest)
                    })*
                    _ => Err(codec::malformed(format!("unknown section {section}"))),
                }
            }
        }
    };
}

// Tags and sections are part of stored data. Never change or reuse a number.
records! {
    /// Volumes and troubles of tenants, as agents reported them. Tenants without volumes and troubles have no entry.
    tenant_facts: TenantId => TenantFacts, tag 10, section 9;
    /// Versions and numbers of nodes of clusters, as their agents reported them last.
    cluster_infos: ClusterId => ClusterInfo, tag 11, section 10;
    /// Join tokens, at most one for each cluster.
    join_tokens: ClusterId => JoinToken, tag 12, section 11;
    /// Approved removals.
    removal_approvals: TenantId => RemovalApproval, tag 13, section 12;
    /// Details of clusters, as their agents reported them last.
    cluster_details: ClusterId => KnownDetails, tag 14, section 13;
    /// Migrations of the tenants that move.
    migrations: TenantId => Migration, tag 17, section 15;
    /// Whether tenants can move from and to clusters, as their agents reported it last.
    mover_supports: ClusterId => MoverSupport, tag 16, section 16;
    /// How long recent moves stopped tenants, by the names of their classes.
    restarts: Name => Restarts, tag 40, section 40;
    /// Requested moves that have not begun.
    queued_moves: TenantId => QueuedMove, tag 18, section 17;
    /// The storage that clusters share with other clusters.
    cluster_storage: ClusterId => ClusterStorage, tag 70, section 70;
    /// Migrations between clusters that can reattach disks.
    reattachments: TenantId => Reattachment, tag 71, section 71;
    /// Clusters that no longer name the disks of a tenant.
    vacated: TenantId => Vacated, tag 72, section 72;
    /// The ways that the requests of queued moves named for their volumes.
    queued_ways: TenantId => Way, tag 73, section 73;
    /// The ways that the requests of drains named for their volumes.
    drain_ways: ClusterId => Way, tag 74, section 74;
    /// Clusters that are being drained.
    drains: ClusterId => Drain, tag 20, section 19;
    /// The settings that the requests of drains named.
    drain_settings: ClusterId => DrainSettings, tag 135, section 135;
    /// The groups of tenants that move together, for each member from its request until its switch.
    move_groups: TenantId => MoveGroup, tag 136, section 136;
    /// The progress of each moving tenant's copy.
    copy_progress: TenantId => CopyProgress, tag 21, section 20;
    /// Volumes of placed tenants that have not reached their size.
    short_volumes: TenantId => ShortVolumes, tag 30, section 30;
    /// Secrets that callers have given to tenants, as ciphertext.
    tenant_secrets: TenantId => TenantSecrets, tag 85, section 85;
    /// The keys for which these secrets are encrypted, as the agents of clusters reported them last.
    secret_keys: ClusterId => PublicKey, tag 86, section 86;
    /// Where traffic enters clusters.
    cluster_entries: ClusterId => ClusterEntry, tag 23, section 22;
    /// The latest roll-out of each class.
    rollouts: Name => Rollout, tag 65, section 65;
    /// The members of these roll-outs, by class.
    rollout_members: (Name, TenantId) => Member, tag 66, section 66;
    /// Tenants that have their version from a roll-out.
    rolled_out: TenantId => RolledOut, tag 67, section 67;
    /// Versions that have failed, by class and version.
    failed_versions: (Name, String) => FailedVersion, tag 130, section 130;
    /// Static volumes of clusters in which tenants use such volumes.
    static_volumes: ClusterId => StaticVolumes, tag 31, section 31;
    /// Prices of outgoing traffic, by pool name. Pools with free traffic have no entry.
    egress_prices: Name => EgressPrice, tag 22, section 21;
    /// How pools rent clusters.
    clouds: Name => Cloud, tag 75, section 75;
    /// The orders of rented clusters, by the names of the clusters.
    orders: Name => Order, tag 76, section 76;
    /// How many clusters were ordered so far.
    order_count: () => OrderNumber, tag 77, section 77;
    /// Bills, lead times and failures of the pools that rent clusters.
    accounts: Name => Account, tag 78, section 78;
    /// The currencies of pools that have bills and no longer have cloud settings.
    billed_currencies: Name => BilledCurrency, tag 131, section 131;
    /// How many tenants may return from rented clusters.
    room_at_home: () => RoomAtHome, tag 79, section 79;
    /// Arrivals and growth in the last four weeks.
    demand: (Hour, Segment) => DemandHour, tag 80, section 80;
    /// The segments in `demand`, each with its last hour.
    segments: Segment => Hour, tag 81, section 81;
    /// How full clusters were in the last four weeks.
    fills: ClusterId => FillHistory, tag 82, section 82;
    /// The last forecast.
    forecast: () => Forecast, tag 83, section 83;
    /// The policy for moves, once an operator has declared it.
    move_policy: () => MovePolicy, tag 19, section 18;
    /// What clusters have reported since a restore about tenants whose migration the restore may have undone. Empty unless a cluster is
    /// fenced.
    sightings: TenantId => Sighting, tag 41, section 41;
    /// The last incarnation in which an operator waived the report of a cluster.
    waived_in: () => Incarnation, tag 42, section 42;
    /// For each tenant, the strongest claim of a cluster that has reported since a restore. Empty unless the service waits for reports.
    data_claims: TenantId => DataClaim, tag 100, section 100;
    /// Present while the service waits for the list of all rented clusters after a restore.
    awaited_orders: () => AwaitedOrders, tag 101, section 101;
    /// The entries that last changed the class or version of tenants. Tenants that have their first version have no entry.
    class_changes: TenantId => Revision, tag 102, section 102;
    /// The policy for plans, once an operator has declared it.
    plan_policy: () => PlanPolicy, tag 55, section 55;
    /// Plans, by their names.
    plans: Name => StoredPlan, tag 56, section 56;
    /// The progress of each plan.
    plan_runs: Name => Run, tag 57, section 57;
    /// The moves of plans that are in progress.
    planned_moves: TenantId => PlannedMove, tag 58, section 58;
    /// Maintenance windows, by their names.
    maintenance_windows: Name => MaintenanceWindow, tag 59, section 59;
    /// The lag of replicated time behind the leader's wall clock, for windows.
    clock_lag: () => ClockLag, tag 60, section 60;
    /// What the movers of moving tenants have found.
    findings: TenantId => StoredFindings, tag 120, section 120;
    /// The volumes of the claims in `data_claims`.
    claimed_volumes: TenantId => ClaimedVolumes, tag 121, section 121;
    /// Tenants that have not been ready with their present version.
    untried_versions: TenantId => UntriedVersion, tag 122, section 122;
    /// Moved tenants that did not start in a cluster, by cluster and class.
    failed_starts: (ClusterId, Name) => FailedStarts, tag 123, section 123;
    /// The orphans that a restore has removed from the state, as the agents of clusters reported them last.
    orphans: ClusterId => Orphans, tag 124, section 124;
}

fn encode(entry: &impl serde::Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::write(entry, &mut bytes);
    bytes
}
