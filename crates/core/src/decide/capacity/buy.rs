//! Chooses the pools that serve a list of tenants.
//!
//! Each pool makes an offer for as many of the tenants as it may serve. The offer with the lowest rent per tenant wins, and the other pools
//! make new offers for the remaining tenants. This is the greedy method for set cover.

use std::collections::BTreeMap;

use super::draft::{Draft, Limits};
use crate::model::capacity::{Cloud, Obstacle};
use crate::model::{Name, TenantSpec};
use crate::rules::capacity::Size;
use crate::state::State;

/// What one pool would do for some tenants.
struct Offer<'a, 't> {
    draft: Draft<'a>,
    /// The capacity that the pool would add.
    added: Size,
    unserved: Vec<&'t TenantSpec>,
    obstacle: Option<Obstacle>,
}

/// Adds capacity to the draft until it holds the tenants, which come in the order of their priority. Returns the tenants that remain.
pub(super) fn serve<'t>(draft: &mut Draft<'_>, mut wanted: Vec<&'t TenantSpec>, limits: Limits) -> Vec<&'t TenantSpec> {
    wanted.retain(|spec| !draft.take(spec));
    let state = draft.state;
    while !wanted.is_empty() {
        let priced = pools(state).filter_map(|(pool, cloud)| {
            let offer = offer(draft, pool, cloud, &wanted, limits);
            let served = (wanted.len() - offer.unserved.len()) as u128;
            Some(((u128::from(offer.added.highest_rent(cloud)) << 32).checked_div(served)?, offer))
        });
        let Some((_, best)) = priced.min_by_key(|(price, _)| *price) else { break };
        (*draft, wanted) = (best.draft, best.unserved);
    }
    wanted
}

/// The pools that could serve tenants for which nothing was bought, each with its obstacle and the nodes that it would rent otherwise.
/// Pools that only forecast divide the tenants as they would if they bought.
pub(super) fn shortages(draft: &Draft<'_>, unserved: &[&TenantSpec]) -> BTreeMap<Name, (Obstacle, u32)> {
    if unserved.is_empty() {
        return BTreeMap::new();
    }
    let mut trial = draft.clone();
    let beyond_trial = serve(&mut trial, unserved.to_vec(), Limits::AsIfBuying);
    let shortage = |(pool, cloud): (&Name, &Cloud)| {
        let in_trial = trial.added(pool).nodes - draft.added(pool).nodes;
        let found = match cloud.is_forecast_only {
            true if in_trial > 0 => Some((Obstacle::ForecastOnly, in_trial)),
            true => lacking(&trial, pool, cloud, &beyond_trial),
            false => lacking(draft, pool, cloud, unserved),
        };
        Some((pool.clone(), found?))
    };
    pools(draft.state).filter_map(shortage).collect()
}

/// Why a pool does not serve some tenants, and the nodes that it would rent for them.
fn lacking<'a>(draft: &Draft<'a>, pool: &'a Name, cloud: &'a Cloud, wanted: &[&TenantSpec]) -> Option<(Obstacle, u32)> {
    let obstacle = offer(draft, pool, cloud, wanted, Limits::AsIfBuying).obstacle?;
    Some((obstacle, offer(draft, pool, cloud, wanted, Limits::Ignore).added.nodes))
}

/// The pools that rent clusters.
fn pools(state: &State) -> impl Iterator<Item = (&Name, &Cloud)> {
    state.pools().filter_map(|pool| Some((&pool.spec.name, state.cloud(&pool.spec.name)?)))
}

fn offer<'a, 't>(before: &Draft<'a>, pool: &'a Name, cloud: &'a Cloud, wanted: &[&'t TenantSpec], limits: Limits) -> Offer<'a, 't> {
    let (mut draft, mut unserved, mut obstacle) = (before.clone(), Vec::new(), None);
    for &spec in wanted {
        if draft.take(spec) {
            continue;
        }
        // After an obstacle nothing more is rented, so that less important tenants do not use up what is left of a limit.
        let rented = if obstacle.is_none() { draft.rent(pool, cloud, spec, limits) } else { Err(obstacle) };
        if let Err(refusal) = rented {
            obstacle = refusal;
        }
        if rented.is_err() || !draft.take(spec) {
            unserved.push(spec);
        }
    }
    let (earlier, all) = (before.added(pool), draft.added(pool));
    Offer { draft, added: Size { clusters: all.clusters - earlier.clusters, nodes: all.nodes - earlier.nodes }, unserved, obstacle }
}
