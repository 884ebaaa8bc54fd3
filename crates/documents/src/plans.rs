//! The policy's settings for plans, and their conversion to and from the API's messages.
//!
//! The service fills in the defaults. A document made from its answer omits every value that equals its default.

use roadstead_api::v1;
use roadstead_api::v1::plan_policy::WhenShort as WireWhenShort;
use roadstead_api::v1::rebalancer::Mode as WireMode;
use roadstead_core::model::plan::PlanPolicy as CorePolicy;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::is_default;
use crate::quantity::{Bytes, Label, OwnerName, Price, Span, duration_from_wire, duration_to_wire};

/// What plans try to achieve, and what they may spend. Omitted settings have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct PlanPolicy {
    /// What makes the fleet worse, in points. One point is worth a hundredth of the fleet's currency. 0 turns a goal off.
    #[serde(skip_serializing_if = "is_default")]
    pub goals: Goals,
    /// Clusters and tenants that go first.
    #[serde(skip_serializing_if = "is_default")]
    pub canaries: Canaries,
    /// Limits of each plan.
    #[serde(skip_serializing_if = "is_default")]
    pub budget: Budget,
    /// What a move must gain, in points.
    #[serde(skip_serializing_if = "is_default")]
    pub bar: Bar,
    /// How long a tenant stays after a move, unless its cluster or shard must be emptied; 24h if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rest: Option<Span>,
    /// How long a source keeps the volumes and the room of a moved tenant; 24h if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub soak: Option<Span>,
    /// How many tenants of one owner may move at once; 10 if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moves_per_owner: Option<u32>,
    /// The failure for which the fleet keeps room.
    #[serde(skip_serializing_if = "is_default")]
    pub survive: Survive,
    /// What happens to a new tenant that would use up this room.
    #[serde(skip_serializing_if = "is_default")]
    pub when_short: WhenShort,
    /// The automatic rebalancer.
    #[serde(skip_serializing_if = "is_default")]
    pub rebalancer: Rebalancer,
}

/// Weights of the goals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Goals {
    /// For each average tenant by which a cluster exceeds a hard limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overfull: Option<u32>,
    /// For each tenant above a cluster's high-water mark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub high_water: Option<u32>,
    /// For an average tenant in a full cluster, and proportionally less in an emptier cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub even: Option<u32>,
    /// For each cluster that has tenants.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fewer_clusters: Option<u32>,
    /// The number of hours for which the price of a tenant's pool counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cheaper_pools_hours: Option<u32>,
    /// For each tenant by which an owner exceeds `ownerPercent` in one cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spread_owners: Option<u32>,
    /// For each tenant by which an owner exceeds `ownerPercent` in the clusters that have the same zones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spread_zones: Option<u32>,
    /// The part of an owner's tenants that may be in one cluster or zone without cost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner_percent: Option<u32>,
    /// For each average tenant that would find no room after the failure to survive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headroom: Option<u32>,
}

/// Clusters and tenants that go first, so that a problem shows before it reaches the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Canaries {
    /// Other clusters are upgraded only when these clusters have the wanted version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<Label>,
    /// Tenants of these owners move first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub owners: Vec<OwnerName>,
    /// How many tenants move first in an upgrade of a cluster without tenants of `owners`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenants: Option<u32>,
}

/// Limits of one plan. An omitted limit means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Budget {
    /// Number of moves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moves: Option<u32>,
    /// Declared size of the volumes that are copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Bytes>,
    /// The time during which moves of the plan are in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Span>,
    /// Price of the copies, in the fleet's currency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub price: Option<Price>,
}

/// What a move must gain, in points. The price of the copy is added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Bar {
    /// For each move of a running tenant. A hibernated tenant needs half as much.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_move: Option<u32>,
    /// For each GiB of volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_gib: Option<u32>,
    /// Data above this size counts four times.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub large_bytes: Option<Bytes>,
    /// For each second of the expected stop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_stop_second: Option<u32>,
}

/// A failure after which the other clusters must have room for all tenants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Survive {
    /// No room is kept.
    #[default]
    Nothing,
    /// The loss of any one cluster.
    Cluster,
    /// The loss of any one region.
    Region,
}

/// What happens to a new tenant that would use up the room for a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum WhenShort {
    /// The tenant goes to a burst pool. If no cluster there takes it, it is refused.
    #[default]
    Spill,
    /// The tenant waits, or is rejected if it cannot wait.
    Refuse,
}

/// The automatic rebalancer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Rebalancer {
    /// What the rebalancer does.
    #[serde(skip_serializing_if = "is_default")]
    pub mode: Mode,
    /// The shortest time between the end of one plan and the next plan; 1h if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<Span>,
}

/// What the automatic rebalancer does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Mode {
    /// Nothing.
    #[default]
    Off,
    /// It stores plans, and an operator applies them.
    Propose,
    /// It stores plans and applies them.
    Apply,
}

impl From<Budget> for v1::PlanBudget {
    fn from(doc: Budget) -> Self {
        let (bytes, price_micros) = (doc.bytes.map(|bytes| bytes.0), doc.price.map(|price| price.0));
        Self { moves: doc.moves, bytes, duration: doc.time.map(duration_to_wire), price_micros }
    }
}

impl From<v1::PlanBudget> for Budget {
    fn from(wire: v1::PlanBudget) -> Self {
        let time = wire.duration.as_ref().map(duration_from_wire);
        Self { moves: wire.moves, bytes: wire.bytes.map(Bytes), time, price: wire.price_micros.map(Price) }
    }
}

impl From<&PlanPolicy> for v1::PlanPolicy {
    fn from(doc: &PlanPolicy) -> Self {
        let Goals { overfull, high_water, even, fewer_clusters, cheaper_pools_hours, spread_owners, spread_zones, owner_percent, headroom } =
            doc.goals;
        let goals = v1::PlanGoals {
            overfull,
            high_water,
            even,
            fewer_clusters,
            cheaper_pools_hours,
            spread_owners,
            spread_zones,
            owner_percent,
            headroom,
        };
        let canaries = v1::PlanCanaries {
            clusters: doc.canaries.clusters.iter().map(|name| name.0.clone()).collect(),
            owners: doc.canaries.owners.iter().map(|owner| owner.0.clone()).collect(),
            tenants: doc.canaries.tenants,
        };
        let Bar { per_move, per_gib, large_bytes, per_stop_second } = doc.bar;
        let survive = match doc.survive {
            Survive::Nothing => v1::FailureToSurvive::Nothing,
            Survive::Cluster => v1::FailureToSurvive::Cluster,
            Survive::Region => v1::FailureToSurvive::Region,
        };
        let when_short = match doc.when_short {
            WhenShort::Spill => WireWhenShort::Spill,
            WhenShort::Refuse => WireWhenShort::Refuse,
        };
        let mode = match doc.rebalancer.mode {
            Mode::Off => WireMode::Off,
            Mode::Propose => WireMode::Propose,
            Mode::Apply => WireMode::Apply,
        };
        Self {
            goals: Some(goals),
            canaries: Some(canaries),
            budget: Some(doc.budget.into()),
            bar: Some(v1::MoveBar { per_move, per_gib, large_bytes: large_bytes.map(|bytes| bytes.0), per_stop_second }),
            rest: doc.rest.map(duration_to_wire),
            soak: doc.soak.map(duration_to_wire),
            moves_per_owner: doc.moves_per_owner,
            survive: survive.into(),
            when_short: when_short.into(),
            rebalancer: Some(v1::Rebalancer { mode: mode.into(), every: doc.rebalancer.every.map(duration_to_wire) }),
        }
    }
}

/// The value, unless it equals the default.
fn unless<T: PartialEq>(value: Option<T>, default: T) -> Option<T> {
    value.filter(|value| *value != default)
}

impl From<&v1::PlanPolicy> for PlanPolicy {
    fn from(wire: &v1::PlanPolicy) -> Self {
        let CorePolicy { goals: usual, budget, moves_per_owner, rebalancer: usual_rebalancer, .. } = CorePolicy::DEFAULT;
        let (goals, bar, rebalancer) = (wire.goals.unwrap_or_default(), wire.bar.unwrap_or_default(), wire.rebalancer.unwrap_or_default());
        let canaries = wire.canaries.clone().unwrap_or_default();
        let span = |length: Option<prost_types::Duration>, default: u64| unless(length.as_ref().map(duration_from_wire), Span(default));
        let survive = match wire.survive() {
            v1::FailureToSurvive::Unspecified | v1::FailureToSurvive::Nothing => Survive::Nothing,
            v1::FailureToSurvive::Cluster => Survive::Cluster,
            v1::FailureToSurvive::Region => Survive::Region,
        };
        let refuses = survive != Survive::Nothing && wire.when_short() == WireWhenShort::Refuse;
        let mode = match rebalancer.mode() {
            WireMode::Unspecified | WireMode::Off => Mode::Off,
            WireMode::Propose => Mode::Propose,
            WireMode::Apply => Mode::Apply,
        };
        Self {
            goals: Goals {
                overfull: unless(goals.overfull, usual.overfull),
                high_water: unless(goals.high_water, usual.high_water),
                even: unless(goals.even, usual.even),
                fewer_clusters: unless(goals.fewer_clusters, usual.fewer_clusters),
                cheaper_pools_hours: unless(goals.cheaper_pools_hours, usual.cheaper_pools_hours),
                spread_owners: unless(goals.spread_owners, usual.spread_owners),
                spread_zones: unless(goals.spread_zones, usual.spread_zones),
                owner_percent: unless(goals.owner_percent, usual.owner_percent),
                headroom: unless(goals.headroom, usual.headroom),
            },
            canaries: Canaries {
                clusters: canaries.clusters.into_iter().map(Label).collect(),
                owners: canaries.owners.into_iter().map(OwnerName).collect(),
                tenants: unless(canaries.tenants, usual.canaries.tenants),
            },
            budget: wire.budget.unwrap_or_default().into(),
            bar: Bar {
                per_move: unless(bar.per_move, budget.bar.per_move),
                per_gib: unless(bar.per_gib, budget.bar.per_gib),
                large_bytes: unless(bar.large_bytes, budget.bar.large_bytes).map(Bytes),
                per_stop_second: unless(bar.per_stop_second, budget.bar.per_stop_second),
            },
            rest: span(wire.rest, budget.rest.0),
            soak: span(wire.soak, budget.soak.0),
            moves_per_owner: unless(wire.moves_per_owner, moves_per_owner),
            survive,
            when_short: if refuses { WhenShort::Refuse } else { WhenShort::Spill },
            rebalancer: Rebalancer { mode, every: span(rebalancer.every, usual_rebalancer.every.0) },
        }
    }
}
