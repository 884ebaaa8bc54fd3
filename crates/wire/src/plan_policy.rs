//! Converts the policy's settings for plans. Absent values in a request become the defaults.

use roadstead_api::v1;
use roadstead_api::v1::plan_policy::WhenShort as WireWhenShort;
use roadstead_api::v1::rebalancer::Mode;
use roadstead_core::model::goals::{Bar, Budget, Canaries, Goals, MAX_CANARIES, MAX_WEIGHT};
use roadstead_core::model::plan::{Limits, MAX_MOVES, PlanPolicy, Rebalancer, RebalancerMode};
use roadstead_core::model::{Failure, Millis, Survive, WhenShort};

use crate::check::{At, Check};
use crate::values::wire_duration;

/// The upper limit for every length of time in these settings.
const YEAR: Millis = Millis::from_secs(365 * 24 * 3600);
/// The upper limit for `moves_per_owner`, like that for the other limits on concurrent moves.
const MAX_PER_OWNER: u32 = 10_000;
/// The shortest time between two automatic plans. Computing a plan may keep a processor busy for a second.
const MIN_INTERVAL: Millis = Millis::from_secs(10);

/// The settings for plans; `Some(None)` if the request leaves them unchanged.
pub fn plans(check: &mut Check, wire: Option<&v1::Policy>) -> Option<Option<PlanPolicy>> {
    let Some(wire) = wire.and_then(|wire| wire.spec.as_ref()?.plans.as_ref()) else { return Some(None) };
    let policy = At::Top("policy");
    let spec = policy.field("spec");
    let (at, default) = (spec.field("plans"), PlanPolicy::DEFAULT);
    let canaries = canaries(check, at.field("canaries"), &wire.canaries.clone().unwrap_or_default());
    let goals = goals(check, at.field("goals"), wire.goals.unwrap_or_default());
    let limits = limits(check, at.field("budget"), wire.budget.as_ref());
    let bar = bar(check, at.field("bar"), wire.bar.unwrap_or_default());
    let (rest, soak) = (length(check, at.field("rest"), wire.rest.as_ref()), length(check, at.field("soak"), wire.soak.as_ref()));
    let per_owner = check.within(at.field("moves_per_owner"), wire.moves_per_owner.unwrap_or(default.moves_per_owner), 1, MAX_PER_OWNER);
    let failure = failure(check, at.field("survive"), wire.survive);
    let when_short = check.known(at.field("when_short"), wire.when_short).map(|when_short| match when_short {
        WireWhenShort::Unspecified | WireWhenShort::Spill => WhenShort::Spill,
        WireWhenShort::Refuse => WhenShort::Refuse,
    });
    let rebalancer = rebalancer(check, at.field("rebalancer"), wire.rebalancer.unwrap_or_default());
    let (Limits { moves, bytes, duration, price_micros }, when_short) = (limits?, when_short?);
    let (rest, soak) = (rest?.unwrap_or(default.budget.rest), soak?.unwrap_or(default.budget.soak));
    Some(Some(PlanPolicy {
        goals: Goals { canaries: canaries?, ..goals? },
        budget: Budget { moves, bytes, time: duration, money_micros: price_micros, rest, soak, bar: bar? },
        moves_per_owner: per_owner?,
        survive: failure?.map(|failure| Survive { failure, when_short }),
        rebalancer: rebalancer?,
    }))
}

/// A length of time that may be left out.
pub fn length(check: &mut Check, at: At<'_>, wire: Option<&prost_types::Duration>) -> Option<Option<Millis>> {
    check.optional_duration(at, wire, YEAR)
}

/// The limits of a plan.
pub fn limits(check: &mut Check, at: At<'_>, wire: Option<&v1::PlanBudget>) -> Option<Limits> {
    let Some(wire) = wire else { return Some(Limits::default()) };
    let moves = check.optional(at.field("moves"), wire.moves, |check, at, moves| check.within(at, moves, 0, MAX_MOVES as u32));
    let bytes = check.optional(at.field("bytes"), wire.bytes, Check::quantity);
    let duration = length(check, at.field("duration"), wire.duration.as_ref());
    let price_micros = check.optional(at.field("price_micros"), wire.price_micros, Check::quantity);
    Some(Limits { moves: moves?, bytes: bytes?, duration: duration?, price_micros: price_micros? })
}

/// A failure to survive; `Some(None)` if none is named.
pub fn failure(check: &mut Check, at: At<'_>, number: i32) -> Option<Option<Failure>> {
    Some(match check.known(at, number)? {
        v1::FailureToSurvive::Unspecified | v1::FailureToSurvive::Nothing => None,
        v1::FailureToSurvive::Cluster => Some(Failure::Cluster),
        v1::FailureToSurvive::Region => Some(Failure::Region),
    })
}

fn goals(check: &mut Check, at: At<'_>, wire: v1::PlanGoals) -> Option<Goals> {
    let default = Goals::DEFAULT;
    let owner_percent = check.within(at.field("owner_percent"), wire.owner_percent.unwrap_or(default.owner_percent), 1, 100);
    let mut weight = |name, given: Option<u32>, default| check.within(at.field(name), given.unwrap_or(default), 0, MAX_WEIGHT);
    let overfull = weight("overfull", wire.overfull, default.overfull);
    let high_water = weight("high_water", wire.high_water, default.high_water);
    let even = weight("even", wire.even, default.even);
    let fewer_clusters = weight("fewer_clusters", wire.fewer_clusters, default.fewer_clusters);
    let cheaper_pools_hours = weight("cheaper_pools_hours", wire.cheaper_pools_hours, default.cheaper_pools_hours);
    let spread_owners = weight("spread_owners", wire.spread_owners, default.spread_owners);
    let spread_zones = weight("spread_zones", wire.spread_zones, default.spread_zones);
    let headroom = weight("headroom", wire.headroom, default.headroom);
    Some(Goals {
        overfull: overfull?,
        high_water: high_water?,
        even: even?,
        fewer_clusters: fewer_clusters?,
        cheaper_pools_hours: cheaper_pools_hours?,
        spread_owners: spread_owners?,
        spread_zones: spread_zones?,
        owner_percent: owner_percent?,
        headroom: headroom?,
        canaries: default.canaries,
    })
}

fn canaries(check: &mut Check, at: At<'_>, wire: &v1::PlanCanaries) -> Option<Canaries> {
    let clusters = check.list(at.field("clusters"), &wire.clusters, MAX_CANARIES, |check, at, name| check.name(at, name));
    let owners = check.list(at.field("owners"), &wire.owners, MAX_CANARIES, |check, at, owner| check.owner(at, owner));
    let tenants = check.within(at.field("tenants"), wire.tenants.unwrap_or(Goals::DEFAULT.canaries.tenants), 0, MAX_MOVES as u32);
    Some(Canaries { clusters: clusters?, owners: owners?, tenants: tenants? })
}

fn bar(check: &mut Check, at: At<'_>, wire: v1::MoveBar) -> Option<Bar> {
    let default = Budget::DEFAULT.bar;
    let large_bytes = check.quantity(at.field("large_bytes"), wire.large_bytes.unwrap_or(default.large_bytes));
    let mut weight = |name, given: Option<u32>, default| check.within(at.field(name), given.unwrap_or(default), 0, MAX_WEIGHT);
    let per_move = weight("per_move", wire.per_move, default.per_move);
    let per_gib = weight("per_gib", wire.per_gib, default.per_gib);
    let per_stop_second = weight("per_stop_second", wire.per_stop_second, default.per_stop_second);
    Some(Bar { per_move: per_move?, per_gib: per_gib?, large_bytes: large_bytes?, per_stop_second: per_stop_second? })
}

fn rebalancer(check: &mut Check, at: At<'_>, wire: v1::Rebalancer) -> Option<Rebalancer> {
    let mode = check.known(at.field("mode"), wire.mode).map(|mode| match mode {
        Mode::Unspecified | Mode::Off => RebalancerMode::Off,
        Mode::Propose => RebalancerMode::Propose,
        Mode::Apply => RebalancerMode::Apply,
    });
    let every = length(check, at.field("every"), wire.every.as_ref())?.unwrap_or(PlanPolicy::DEFAULT.rebalancer.every);
    if every < MIN_INTERVAL {
        return check.refuse(at.field("every"), format_args!("must be at least {MIN_INTERVAL}"));
    }
    Some(Rebalancer { mode: mode?, every })
}

/// The settings for plans, with all defaults.
#[must_use]
pub fn wire(policy: &PlanPolicy) -> v1::PlanPolicy {
    let (goals, Budget { moves, bytes, time, money_micros, rest, soak, bar }) = (&policy.goals, policy.budget);
    let when_short = match policy.survive.map(|survive| survive.when_short) {
        None | Some(WhenShort::Spill) => WireWhenShort::Spill,
        Some(WhenShort::Refuse) => WireWhenShort::Refuse,
    };
    let mode = match policy.rebalancer.mode {
        RebalancerMode::Off => Mode::Off,
        RebalancerMode::Propose => Mode::Propose,
        RebalancerMode::Apply => Mode::Apply,
    };
    v1::PlanPolicy {
        goals: Some(v1::PlanGoals {
            overfull: Some(goals.overfull),
            high_water: Some(goals.high_water),
            even: Some(goals.even),
            fewer_clusters: Some(goals.fewer_clusters),
            cheaper_pools_hours: Some(goals.cheaper_pools_hours),
            spread_owners: Some(goals.spread_owners),
            spread_zones: Some(goals.spread_zones),
            owner_percent: Some(goals.owner_percent),
            headroom: Some(goals.headroom),
        }),
        canaries: Some(v1::PlanCanaries {
            clusters: goals.canaries.clusters.iter().map(ToString::to_string).collect(),
            owners: goals.canaries.owners.iter().map(ToString::to_string).collect(),
            tenants: Some(goals.canaries.tenants),
        }),
        budget: Some(wire_limits(Limits { moves, bytes, duration: time, price_micros: money_micros })),
        bar: Some(v1::MoveBar {
            per_move: Some(bar.per_move),
            per_gib: Some(bar.per_gib),
            large_bytes: Some(bar.large_bytes),
            per_stop_second: Some(bar.per_stop_second),
        }),
        rest: Some(wire_duration(rest)),
        soak: Some(wire_duration(soak)),
        moves_per_owner: Some(policy.moves_per_owner),
        survive: wire_failure(policy.survive.map(|survive| survive.failure)).into(),
        when_short: when_short.into(),
        rebalancer: Some(v1::Rebalancer { mode: mode.into(), every: Some(wire_duration(policy.rebalancer.every)) }),
    }
}

/// Converts the limits of a plan.
#[must_use]
pub fn wire_limits(Limits { moves, bytes, duration, price_micros }: Limits) -> v1::PlanBudget {
    v1::PlanBudget { moves, bytes, duration: duration.map(wire_duration), price_micros }
}

/// Converts a failure to survive.
#[must_use]
pub fn wire_failure(failure: Option<Failure>) -> v1::FailureToSurvive {
    match failure {
        None => v1::FailureToSurvive::Nothing,
        Some(Failure::Cluster) => v1::FailureToSurvive::Cluster,
        Some(Failure::Region) => v1::FailureToSurvive::Region,
    }
}
