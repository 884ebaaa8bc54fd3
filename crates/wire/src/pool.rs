//! Converts pools.

use roadstead_api::v1::{self, pool_spec};
use roadstead_core::model::capacity::Cloud;
use roadstead_core::model::{EgressPrice, Pool, PoolKind, PoolPolicy, PoolSpec, Resources};
use roadstead_core::rules::sleep::share_advice;
use roadstead_core::state::State;

use crate::check::{At, Check};
use crate::sleep::{self, FULL_SHARE};
use crate::values::wire_revision;

/// The spec of a pool. Without a share for sleepers, it has the share that `state` has for the pool.
pub fn pool(check: &mut Check, wire: Option<&v1::Pool>, state: &State) -> Option<PoolSpec> {
    let top = At::Top("pool");
    let wire = check.required(top, wire)?;
    let name = check.name(top.field("name"), &wire.name);
    let at = top.field("spec");
    let spec = check.required(at, wire.spec.as_ref())?;
    let kind = match check.known::<pool_spec::Kind>(at.field("kind"), spec.kind)? {
        pool_spec::Kind::Unspecified | pool_spec::Kind::Home => PoolKind::Home,
        pool_spec::Kind::Burst => PoolKind::Burst,
    };
    let policy = match check.known::<pool_spec::Policy>(at.field("policy"), spec.policy)? {
        pool_spec::Policy::Unspecified | pool_spec::Policy::Spread => PoolPolicy::Spread,
        pool_spec::Policy::Pack => PoolPolicy::Pack,
    };
    let price_micros = check.quantity(at.field("price_micros"), spec.price_micros);
    let stored = state.pool(&wire.name).map_or(FULL_SHARE, |pool| pool.spec.sleep_share);
    let sleep_share = check.within(at.field("sleep_share"), spec.sleep_share.unwrap_or(stored), 1, FULL_SHARE)?;
    if sleep_share != FULL_SHARE {
        sleep::check_level(check, at.field("sleep_share"), state.level())?;
    }
    Some(PoolSpec { name: name?, kind, order: spec.order, price_micros: price_micros?, policy, sleep_share })
}

/// The price of traffic out of the pool's regions; `Some(None)` if the request leaves it unchanged.
pub fn egress(check: &mut Check, wire: Option<&v1::Pool>) -> Option<Option<EgressPrice>> {
    let (pool, price) = (At::Top("pool"), wire.and_then(|wire| wire.spec.as_ref()?.egress_price_micros));
    check.optional(pool.field("spec").field("egress_price_micros"), price, |check, at, price| check.quantity(at, price).map(EgressPrice))
}

/// A pool with its revision.
#[must_use]
pub fn wire(pool: &Pool, egress: EgressPrice, cloud: Option<&Cloud>) -> v1::Pool {
    let spec = &pool.spec;
    let kind = match spec.kind {
        PoolKind::Home => pool_spec::Kind::Home,
        PoolKind::Burst => pool_spec::Kind::Burst,
    };
    let policy = match spec.policy {
        PoolPolicy::Spread => pool_spec::Policy::Spread,
        PoolPolicy::Pack => pool_spec::Policy::Pack,
    };
    v1::Pool {
        name: spec.name.to_string(),
        spec: Some(v1::PoolSpec {
            kind: kind.into(),
            order: spec.order,
            price_micros: spec.price_micros,
            policy: policy.into(),
            egress_price_micros: Some(egress.0),
            cloud: cloud.map(crate::cloud::wire),
            sleep_share: Some(spec.sleep_share).filter(|share| *share != FULL_SHARE),
        }),
        revision: Some(wire_revision(pool.changed)),
        status: None,
    }
}

/// Like [`wire`], with the settings that the state has for the pool.
#[must_use]
pub fn wire_in(state: &State, pool: &Pool) -> v1::Pool {
    wire(pool, state.egress_price(&pool.spec.name), state.cloud(&pool.spec.name))
}

/// Like [`wire_in`], with the pool's status.
#[must_use]
pub fn wire_with_status(state: &State, pool: &Pool) -> v1::Pool {
    let name = &pool.spec.name;
    let clusters = state.clusters().filter(|cluster| cluster.spec.pool == *name);
    let credit = clusters.map(|cluster| state.sleep_credit(cluster.id)).fold(Resources::default(), Resources::saturating_add);
    let advice = share_advice(state, name);
    let status = v1::PoolStatus {
        sleep: sleep::wire_savings(&state.sleepers_of_pool(name), &credit),
        peak_awake_permille: advice.map(|advice| advice.peak_permille),
        recommended_sleep_share: advice.and_then(|advice| advice.share),
    };
    v1::Pool { status: Some(status), ..wire_in(state, pool) }
}
