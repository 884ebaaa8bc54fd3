//! The reason of a placement decision. It is stored with the tenant, in at most [`MAX_REASON_BYTES`](crate::model::MAX_REASON_BYTES)
//! bytes.
//!
//! The first byte is the version, the rest is postcard. For a reason with an unknown version, [`describe_reason`] returns a message that
//! says so.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::score::{Candidate, Score, TERM_COUNT};
use crate::ledger::Refusal;
use crate::model::{ClusterId, ClusterState, RESOURCE_COUNT, Resource, amount};

/// The version of the format.
const VERSION: u8 = 1;

/// Why a cluster refuses a tenant, without numbers. Variants are stored in reasons, so new variants are added only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Cause {
    /// The cluster is dedicated to other owners, or the tenant requires a dedicated cluster.
    Dedicated,
    /// The tenant requires another cluster.
    Cluster,
    /// The tenant requires another pool.
    Pool,
    /// The tenant requires another provider.
    Provider,
    /// The tenant requires another region.
    Region,
    /// The tenant requires another zone.
    Zone,
    /// The tenant requires another residency.
    Residency,
    /// A condition on the cluster's labels does not hold.
    Label,
    /// The tenant does not tolerate a taint.
    Taint,
    /// A constraint of a kind that this version does not know.
    OtherConstraint,
    /// No node is large enough for the largest pod.
    LargestPod,
    /// The cluster's agent has not reported since a restore.
    Fenced,
    /// The cluster is cordoned.
    Cordoned,
    /// The cluster is being drained.
    Draining,
    /// The leader has no contact with the cluster's agent.
    Silent,
    /// A hard limit is exceeded.
    Overfull,
    /// An affinity term requires another place.
    Together,
    /// An anti-affinity term does not allow this place.
    Apart,
    /// The limit on tenants of the same owner is reached.
    OwnerLimit,
    /// The tenant cap is reached.
    TenantCap,
    /// No shard has room.
    Shards,
    /// Too little CPU is free.
    Cpu,
    /// Too little memory is free.
    Memory,
    /// The cluster has room for too few pods.
    Pods,
    /// Too little storage is free.
    Storage,
    /// Too few volume attachments are free.
    Attachments,
    /// No static volume that is large enough is left. Requires [`crate::model::FeatureLevel::MIGRATION`].
    Volumes,
    /// The tenant would use up the room that is kept for a failure. Requires [`crate::model::FeatureLevel::PLANS`].
    Headroom,
    /// The cluster is rented, and its pool crosses a spending limit. Requires [`crate::model::FeatureLevel::SPENDING_CHECKS`].
    SpendingLimit,
    /// A moving tenant is in the cluster, or must avoid it. Requires [`crate::model::FeatureLevel::CONSTRAINTS_IN_MOVES`].
    Avoided,
    /// An orphan has the tenant's name. Requires [`crate::model::FeatureLevel::NAMED_ORPHANS`].
    Orphan,
}

/// The cause for the lack of each resource, in the order of [`Resource::ALL`].
pub(super) const RESOURCE_CAUSES: [Cause; RESOURCE_COUNT] = [Cause::Cpu, Cause::Memory, Cause::Pods, Cause::Storage, Cause::Attachments];

impl Cause {
    /// The cause of a refusal.
    #[must_use]
    pub fn of(refusal: &Refusal) -> Self {
        match refusal {
            Refusal::State(ClusterState::Cordoned) => Self::Cordoned,
            Refusal::State(ClusterState::Draining) => Self::Draining,
            Refusal::State(ClusterState::Silent) => Self::Silent,
            Refusal::State(ClusterState::Overfull | ClusterState::Active) => Self::Overfull,
            Refusal::Fenced => Self::Fenced,
            Refusal::TenantCap { .. } => Self::TenantCap,
            Refusal::Shards { .. } | Refusal::Shard { .. } => Self::Shards,
            Refusal::Resource { resource, .. } => RESOURCE_CAUSES[*resource as usize],
            Refusal::LargestPod { .. } => Self::LargestPod,
            Refusal::Constraint { which, .. } => Self::of_constraint(which),
        }
    }

    /// Whether a cluster may take the tenant when any other tenants have left it.
    pub(crate) fn is_lack_of_room(self) -> bool {
        let is_resource = matches!(self, Self::Cpu | Self::Memory | Self::Pods | Self::Storage | Self::Attachments | Self::Volumes);
        is_resource || matches!(self, Self::Overfull | Self::TenantCap | Self::Shards | Self::Headroom)
    }

    /// The causes in an encoded [`Reason::Unplaceable`]; empty for any other reason.
    pub(crate) fn all_in(reason: &[u8]) -> Vec<Self> {
        let Some(Reason::Unplaceable { causes, .. }) = Reason::decode(reason) else { return Vec::new() };
        causes.into_iter().map(|(cause, _)| cause).collect()
    }

    /// The cause for a kind of constraint, which is the field `which` of [`Refusal::Constraint`].
    pub(crate) fn of_constraint(which: &str) -> Self {
        match which {
            "dedicated" => Self::Dedicated,
            "cluster" => Self::Cluster,
            "pool" => Self::Pool,
            "provider" => Self::Provider,
            "region" => Self::Region,
            "zone" => Self::Zone,
            "residency" => Self::Residency,
            "label" => Self::Label,
            "taint" => Self::Taint,
            "together" => Self::Together,
            "apart" => Self::Apart,
            "owner limit" => Self::OwnerLimit,
            "volumes" => Self::Volumes,
            "headroom" => Self::Headroom,
            "spending limit" => Self::SpendingLimit,
            "orphan" => Self::Orphan,
            _ => Self::OtherConstraint,
        }
    }

    /// The cause as a message for people. Callers put a number of clusters before the message, as in "3 cordoned".
    #[must_use]
    pub fn describe(self) -> &'static str {
        match self {
            Self::Dedicated => "dedicated to other owners, or to none",
            Self::Cluster => "not the cluster that it is pinned or sent to",
            Self::Pool => "in another pool",
            Self::Provider => "of another provider",
            Self::Region => "in another region",
            Self::Zone => "without a required zone",
            Self::Residency => "with another residency",
            Self::Label => "without the required labels",
            Self::Taint => "with a taint that is not tolerated",
            Self::OtherConstraint => "against a constraint",
            Self::LargestPod => "without a node large enough for the largest pod",
            Self::Fenced => "without a report since the restore",
            Self::Cordoned => "cordoned",
            Self::Draining => "draining",
            Self::Silent => "silent",
            Self::Overfull => "overfull",
            Self::Together => "without the tenants that it must be together with",
            Self::Apart => "with tenants that it must be apart from",
            Self::OwnerLimit => "at the limit for this owner",
            Self::TenantCap => "at the tenant cap",
            Self::Shards => "without room in a shard",
            Self::Cpu => "short of cpu",
            Self::Memory => "short of memory",
            Self::Pods => "short of pods",
            Self::Storage => "short of storage",
            Self::Attachments => "short of volume attachments",
            Self::Volumes => "without a free volume that is large enough",
            Self::Headroom => "keeping their room for a failure",
            Self::SpendingLimit => "in a pool that crosses its spending limit",
            Self::Avoided => "that the tenant leaves or must avoid",
            Self::Orphan => "that would start an empty copy of an orphan with this name (see `roadstead explain`)",
        }
    }
}

/// The stored reason of a decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// The tenant was placed.
    Placed {
        /// Number of clusters in the fleet.
        clusters: u32,
        /// The terms of the chosen cluster, in the order of the score.
        terms: [i64; TERM_COUNT],
        /// The second best cluster and its terms; `None` if no other cluster fits.
        runner_up: Option<(ClusterId, [i64; TERM_COUNT])>,
    },
    /// No cluster fitted.
    Unplaceable {
        /// Number of clusters in the fleet.
        clusters: u32,
        /// How many clusters refused the tenant for each cause. Only a cluster's first failed check counts. The order of the checks is:
        /// constraints, state, affinity, caps, resources.
        causes: Vec<(Cause, u32)>,
        /// Among the clusters that are short of only one resource: the cluster with the smallest shortfall, relative to the tenant's
        /// request.
        closest: Option<Shortfall>,
    },
    /// A cluster fits, but the owner's quota does not allow the tenant. This variant and the next variant require
    /// [`crate::model::FeatureLevel::WAITING_REASONS`].
    Quota {
        /// The resource whose quota would be exceeded.
        resource: Resource,
        /// The quota.
        limit: u64,
        /// How much the owner would use with this tenant.
        wanted: u64,
    },
    /// A cluster fits, but waiting tenants of equal or higher priority may need its room.
    Yields {
        /// The cluster that fits.
        cluster: ClusterId,
    },
}

/// How much a cluster lacks of one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortfall {
    pub cluster: ClusterId,
    pub resource: Resource,
    /// What the tenant requests.
    pub wanted: u64,
    /// What is free.
    pub free: u64,
    /// The cluster's limit.
    pub limit: u64,
}

impl Shortfall {
    /// The missing part of the request in millionths, and the cluster. The cluster with the smallest key is the closest.
    fn key(&self) -> (u64, ClusterId) {
        let (missing, wanted) = (self.wanted.saturating_sub(self.free), self.wanted.max(1));
        let part = match missing.checked_mul(1_000_000) {
            Some(millionfold) => millionfold / wanted,
            None => (u128::from(missing) * 1_000_000 / u128::from(wanted)) as u64,
        };
        (part, self.cluster)
    }
}

/// Counts refused clusters by cause, and finds the closest cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    clusters: u32,
    causes: BTreeMap<Cause, u32>,
    closest: Option<Shortfall>,
}

impl Tally {
    /// Adds clusters with the same first cause.
    pub(crate) fn add(&mut self, cause: Cause, clusters: u32) {
        if clusters > 0 {
            self.clusters += clusters;
            *self.causes.entry(cause).or_default() += clusters;
        }
    }

    /// Adds one cluster, with all of its refusals.
    pub(crate) fn add_cluster(&mut self, cluster: ClusterId, refusals: &[Refusal]) {
        if let Some(first) = refusals.first() {
            self.add(Cause::of(first), 1);
        }
        if let [Refusal::Resource { resource, wanted, free, limit }] = *refusals {
            self.near(Shortfall { cluster, resource, wanted, free, limit });
        }
    }

    /// Stores a cluster that lacks only one resource, if this cluster is the closest so far.
    pub(crate) fn near(&mut self, shortfall: Shortfall) {
        if self.is_closer(&shortfall) {
            self.closest = Some(shortfall);
        }
    }

    /// Whether the cluster with this `shortfall` is closer to fitting the tenant than every cluster so far.
    pub(crate) fn is_closer(&self, shortfall: &Shortfall) -> bool {
        self.closest.is_none_or(|than| shortfall.key() < than.key())
    }

    /// The counts as a reason.
    pub(crate) fn into_reason(self) -> Reason {
        Reason::Unplaceable { clusters: self.clusters, causes: self.causes.into_iter().collect(), closest: self.closest }
    }
}

impl Reason {
    /// The reason for a placement.
    pub(crate) fn placed(clusters: u32, winner: &Candidate, runner_up: Option<&Candidate>) -> Self {
        Self::Placed { clusters, terms: winner.score.0, runner_up: runner_up.map(|next| (next.cluster, next.score.0)) }
    }

    /// Encodes the reason, to store it.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(64);
        bytes.push(VERSION);
        postcard::to_extend(self, &mut bytes).expect("numbers and enums always encode");
        bytes
    }

    /// Decodes a stored reason; `None` if this version cannot read it.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first() {
            Some((&VERSION, body)) => postcard::from_bytes(body).ok(),
            _ => None,
        }
    }

    /// The reason as a message for people.
    #[must_use]
    pub fn describe(&self, cluster_name: &dyn Fn(ClusterId) -> String) -> String {
        match self {
            Self::Placed { clusters, terms, runner_up } => describe_placed(*clusters, *terms, *runner_up, cluster_name),
            Self::Unplaceable { clusters, causes, closest } => describe_unplaceable(*clusters, causes, *closest, cluster_name),
            Self::Quota { resource, limit, wanted } => {
                let [limit, wanted] = [limit, wanted].map(|value| amount(*resource, *value));
                format!("the quota of its owner for {resource} is {limit}; {wanted} would be used")
            }
            Self::Yields { cluster } => {
                format!("{} has room, but waiting tenants of equal or higher priority come first", cluster_name(*cluster))
            }
        }
    }
}

/// An encoded reason as a message for people. `cluster_name` returns the name for a cluster's number. If the bytes cannot be decoded, the
/// message says so.
#[must_use]
pub fn describe_reason(reason: &[u8], cluster_name: &dyn Fn(ClusterId) -> String) -> String {
    match (Reason::decode(reason), reason.first()) {
        (Some(reason), _) => reason.describe(cluster_name),
        (None, None) => "no reason is stored".to_owned(),
        (None, Some(&VERSION)) => format!("the stored reason ({} bytes) is damaged", reason.len()),
        (None, Some(version)) => {
            format!("the stored reason has format {version}; this build reads format {VERSION}")
        }
    }
}

fn describe_placed(
    clusters: u32,
    terms: [i64; TERM_COUNT],
    runner_up: Option<(ClusterId, [i64; TERM_COUNT])>,
    cluster_name: &dyn Fn(ClusterId) -> String,
) -> String {
    let Some((cluster, other)) = runner_up else { return format!("the only one of {clusters} clusters that fits") };
    let next = cluster_name(cluster);
    // The first term that differs decided the choice.
    let decided = Score::NAMES.into_iter().zip(terms.into_iter().zip(other)).find(|(_, (own, other))| own != other);
    let why = match decided {
        None => format!("equal to {next}, but declared earlier"),
        Some(("pool", _)) => format!("its pool comes before the pool of {next}"),
        Some(("taints", _)) => format!("has fewer taints that the tenant does not tolerate than {next}"),
        Some(("preferences", _)) => format!("meets more preferences of the tenant than {next}"),
        Some(("node", _)) => format!("the largest pod fits better on its nodes than in {next}"),
        Some((_, (own, _))) if own > 0 => format!("fuller than {next}, and its pool packs"),
        Some(_) => format!("less full than {next}"),
    };
    format!("best of {clusters} clusters: {why}")
}

fn describe_unplaceable(
    clusters: u32,
    causes: &[(Cause, u32)],
    closest: Option<Shortfall>,
    cluster_name: &dyn Fn(ClusterId) -> String,
) -> String {
    if clusters == 0 {
        return "there are no clusters".to_owned();
    }
    let mut causes = causes.to_vec();
    causes.sort_by_key(|(cause, count)| (std::cmp::Reverse(*count), *cause));
    let listed = causes.iter().map(|(cause, count)| format!("{count} {}", cause.describe())).collect::<Vec<_>>().join(", ");
    let mut text = format!("none of {clusters} clusters fits: {listed}");
    if let Some(Shortfall { cluster, resource, wanted, free, limit }) = closest {
        let name = cluster_name(cluster);
        let _ = write!(
            text,
            "; the closest fit is {name}: the tenant needs {} of {resource}, but only {} of {} is free",
            amount(resource, wanted),
            amount(resource, free),
            amount(resource, limit)
        );
    }
    text
}
