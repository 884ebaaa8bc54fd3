//! Converts the policy of the fleet.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_api::v1::move_policy::IfTooLong as WireIfTooLong;
use roadstead_core::model::plan::PlanPolicy;
use roadstead_core::model::usage::MAX_MONTHS;
use roadstead_core::model::{
    IfTooLong, Millis, MoveBandwidth, MovePolicy, MovesAtOnce, Policy, PolicySpec, Quota, RESOURCE_COUNT, Resource,
};
use roadstead_core::state::State;

use crate::check::{At, Check};
use crate::movers::MAX_STOP;
use crate::values::{wire_duration, wire_revision};
use crate::{plan_policy, window};

/// The most owners with their own quota.
const MAX_QUOTAS: usize = 100_000;
/// The upper limit for `max_pending`: each pending tenant costs memory on every replica.
const MAX_PENDING: u32 = 1_000_000;
/// The upper limit for `pending_tries_per_batch`: each attempt delays the answers of the batch by some microseconds.
const MAX_TRIES: u32 = 65_536;
/// The upper limit for `silent_after`.
const MAX_SILENCE: Millis = Millis::from_secs(24 * 3600);
/// The upper limit for `request_window`.
pub(crate) const MAX_WINDOW: Millis = Millis::from_secs(24 * 3600);
/// The upper limit for `max_rounds`.
const MAX_ROUNDS: u32 = 10_000;
/// The upper limit for moves at once: each move costs a query and some messages a second.
const MAX_AT_ONCE: u32 = 10_000;
/// The upper limit for `max_requests`: each recorded request id costs about 100 bytes on every replica.
const MAX_REQUESTS: u32 = 20_000_000;

/// The policy. Missing fields get their defaults.
pub fn policy(check: &mut Check, wire: Option<&v1::Policy>) -> Option<PolicySpec> {
    let top = At::Top("policy");
    let wire = check.required(top, wire)?;
    let at = top.field("spec");
    let spec = check.required(at, wire.spec.as_ref())?;
    let default = PolicySpec::default();
    let default_quota = check.optional(at.field("default_quota"), spec.default_quota.as_ref(), quota);
    let quotas = quotas(check, at.field("quotas"), &spec.quotas);
    let max_pending = check.within(at.field("max_pending"), spec.max_pending.unwrap_or(default.max_pending), 0, MAX_PENDING);
    let tries = spec.pending_tries_per_batch.unwrap_or(default.pending_tries_per_batch);
    let tries = check.within(at.field("pending_tries_per_batch"), tries, 1, MAX_TRIES);
    let silent_after = check.optional_duration(at.field("silent_after"), spec.silent_after.as_ref(), MAX_SILENCE);
    let request_window = check.optional_duration(at.field("request_window"), spec.request_window.as_ref(), MAX_WINDOW);
    let max_requests = check.within(at.field("max_requests"), spec.max_requests.unwrap_or(default.max_requests), 1, MAX_REQUESTS);
    let usage_months = check.optional(at.field("usage_months"), spec.usage_months, |check, at, months| {
        u16::try_from(check.within(at, months, 1, MAX_MONTHS.into())?).ok()
    });
    let (silent_after, request_window) = (silent_after?.unwrap_or(default.silent_after), request_window?.unwrap_or(default.request_window));
    if silent_after < Millis::from_secs(1) {
        return check.refuse(at.field("silent_after"), "must be at least 1 s, because clusters would become silent between two reports");
    }
    if request_window < Millis::from_secs(1) {
        return check.refuse(at.field("request_window"), "must be at least 1 s, because retries would not be recognised");
    }
    Some(PolicySpec {
        default_quota: default_quota?.unwrap_or_default(),
        quotas: quotas?,
        max_pending: max_pending?,
        pending_tries_per_batch: tries?,
        silent_after,
        request_window,
        max_requests: max_requests?,
        usage_months: usage_months?,
    })
}

/// The part of the policy for moves; `Some(None)` if the request leaves it unchanged.
pub fn moves(check: &mut Check, wire: Option<&v1::Policy>) -> Option<Option<MovePolicy>> {
    let Some(wire) = wire.and_then(|wire| wire.spec.as_ref()?.moves.as_ref()) else { return Some(None) };
    let spec = At::Top("policy").field("spec");
    let top = spec.field("moves");
    let bandwidth = bandwidth(check, top.field("bandwidth"), wire.bandwidth.unwrap_or_default());
    let at = top.field("at_once");
    let (default, given) = (MovePolicy::DEFAULT.at_once, wire.at_once.unwrap_or_default());
    let mut limit = |name, given: Option<u32>, default| check.within(at.field(name), given.unwrap_or(default), 1, MAX_AT_ONCE);
    let fleet = limit("fleet", given.fleet, default.fleet);
    let cluster = limit("cluster", given.cluster, default.cluster);
    let shard = limit("shard", given.shard, default.shard);
    let link = limit("link", given.link, default.link);
    let at_once = MovesAtOnce { fleet: fleet?, cluster: cluster?, shard: shard?, link: link? };
    let max_stop = check.optional_duration(top.field("max_stop"), wire.max_stop.as_ref(), MAX_STOP);
    let deadline = crate::migration::deadline(check, top.field("deadline"), wire.deadline.as_ref());
    let rounds = wire.max_rounds.unwrap_or(MovePolicy::DEFAULT.max_rounds);
    let max_rounds = check.within(top.field("max_rounds"), rounds, 1, MAX_ROUNDS);
    let window = window::window(check, top.field("window"), &wire.window);
    let if_too_long = match check.known::<WireIfTooLong>(top.field("if_too_long"), wire.if_too_long)? {
        WireIfTooLong::GoOn => IfTooLong::GoOn,
        WireIfTooLong::Unspecified | WireIfTooLong::Wait => IfTooLong::Wait,
        WireIfTooLong::Abort => IfTooLong::Abort,
    };
    Some(Some(MovePolicy {
        at_once,
        bandwidth: bandwidth?,
        max_stop: max_stop?.unwrap_or(MovePolicy::DEFAULT.max_stop),
        max_rounds: max_rounds?,
        if_too_long,
        window: window?,
        deadline: deadline?,
        needs_gate: wire.needs_gate,
    }))
}

fn bandwidth(check: &mut Check, at: At<'_>, given: v1::MoveBandwidth) -> Option<MoveBandwidth> {
    let default = MovePolicy::DEFAULT.bandwidth;
    let mut limit = |name, given: Option<u64>, default| match given {
        None => Some(default),
        Some(0) => Some(None),
        Some(rate) => check.quantity(at.field(name), rate).map(Some),
    };
    let (fleet, link) = (limit("fleet", given.fleet, default.fleet), limit("link", given.link, default.link));
    Some(MoveBandwidth { fleet: fleet?, link: link? })
}

fn quotas(check: &mut Check, at: At<'_>, wire: &BTreeMap<String, v1::Quota>) -> Option<BTreeMap<roadstead_core::model::Owner, Quota>> {
    check.at_most(at, wire.len(), MAX_QUOTAS, "entries")?;
    check.entries(at, wire, |check, at, owner, wire| check.owner(at, owner).zip(quota(check, at, wire)))
}

fn quota(check: &mut Check, at: At<'_>, wire: &v1::Quota) -> Option<Quota> {
    let amounts: Vec<(Resource, u64)> = check.entries(at.field("resources"), &wire.resources, |check, at, name, amount| {
        crate::cluster::resource(check, at, name).zip(check.quantity(at, *amount))
    })?;
    let mut resources = [None; RESOURCE_COUNT];
    for (resource, amount) in amounts {
        resources[resource as usize] = Some(amount);
    }
    Some(Quota { tenants: wire.tenants, resources })
}

/// The policy with its revision.
#[must_use]
pub fn wire(policy: &Policy, moves: &MovePolicy, plans: &PlanPolicy) -> v1::Policy {
    let spec = &policy.spec;
    let spec = v1::PolicySpec {
        default_quota: (spec.default_quota != Quota::default()).then(|| wire_quota(&spec.default_quota)),
        quotas: spec.quotas.iter().map(|(owner, quota)| (owner.to_string(), wire_quota(quota))).collect(),
        max_pending: Some(spec.max_pending),
        pending_tries_per_batch: Some(spec.pending_tries_per_batch),
        silent_after: Some(wire_duration(spec.silent_after)),
        request_window: Some(wire_duration(spec.request_window)),
        max_requests: Some(spec.max_requests),
        usage_months: spec.usage_months.map(u32::from),
        moves: Some(wire_moves(moves)),
        plans: Some(plan_policy::wire(plans)),
    };
    v1::Policy { spec: Some(spec), revision: Some(wire_revision(policy.changed)) }
}

/// Like [`wire`], for the policy in a state.
#[must_use]
pub fn wire_in(state: &State) -> v1::Policy {
    wire(state.policy(), state.move_policy(), state.plan_policy())
}

fn wire_moves(policy: &MovePolicy) -> v1::MovePolicy {
    let MovesAtOnce { fleet, cluster, shard, link } = policy.at_once;
    let MoveBandwidth { fleet: fleet_rate, link: link_rate } = policy.bandwidth;
    v1::MovePolicy {
        at_once: Some(v1::MovesAtOnce { fleet: Some(fleet), cluster: Some(cluster), shard: Some(shard), link: Some(link) }),
        bandwidth: Some(v1::MoveBandwidth { fleet: Some(fleet_rate.unwrap_or(0)), link: Some(link_rate.unwrap_or(0)) }),
        max_stop: Some(wire_duration(policy.max_stop)),
        max_rounds: Some(policy.max_rounds),
        if_too_long: match policy.if_too_long {
            IfTooLong::GoOn => WireIfTooLong::GoOn,
            IfTooLong::Wait => WireIfTooLong::Wait,
            IfTooLong::Abort => WireIfTooLong::Abort,
        }
        .into(),
        window: policy.window.as_ref().map(ToString::to_string).unwrap_or_default(),
        deadline: policy.deadline.map(wire_duration),
        needs_gate: policy.needs_gate,
    }
}

fn wire_quota(quota: &Quota) -> v1::Quota {
    let resources = Resource::ALL.into_iter().zip(quota.resources);
    v1::Quota {
        tenants: quota.tenants,
        resources: resources.filter_map(|(resource, amount)| Some((resource.name().to_owned(), amount?))).collect(),
    }
}
