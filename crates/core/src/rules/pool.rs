//! Whether a pool may be declared with its prices and its cloud settings.

use super::capacity::billed_currency;
use super::cluster::{check_cluster_limits, check_share};
use crate::model::capacity::Cloud;
use crate::model::sleep::FULL_SHARE;
use crate::model::{EgressPrice, FeatureLevel, Kind, MAX_QUANTITY, Name, PoolSpec, PutPool, Rejection, in_use, invalid};
use crate::state::State;

/// Checks that a pool may have these cloud settings, or none.
fn check_cloud(state: &State, spec: &PoolSpec, cloud: Option<&Cloud>) -> Result<(), Rejection> {
    let Some(cloud) = cloud else { return check_no_orders(state, &spec.name) };
    cloud.check(spec)?;
    check_cluster_limits(&cloud.cluster)?;
    let billed = billed_currency(state, &spec.name, state.time()).filter(|_| state.level() >= FeatureLevel::BILLED_CURRENCY);
    if let Some(billed) = billed.filter(|billed| *billed != cloud.prices.currency) {
        let problem = format!(
            "must stay {billed}, because the pool has bills in {billed}; convert the prices to {billed}, or save the output of `roadstead \
             get spend -o json`, delete the pool with its bills, and declare it again"
        );
        return Err(invalid("spec.cloud.currency", problem));
    }
    // A restore can bring back a pool with an earlier currency. The other settings of such pools must stay changeable.
    let is_kept = state.cloud(&spec.name).is_some_and(|known| known.prices.currency == cloud.prices.currency);
    if is_kept && state.level() >= FeatureLevel::BILLED_CURRENCY {
        return Ok(());
    }
    match state.clouds().find(|(pool, other)| **pool != spec.name && other.prices.currency != cloud.prices.currency) {
        Some((pool, other)) => {
            Err(invalid("spec.cloud.currency", format!("must be {}, as in pool {:?}", other.prices.currency, pool.as_str())))
        }
        None => Ok(()),
    }
}

/// Rejects a change that would leave an order without the settings of its pool.
pub(crate) fn check_no_orders(state: &State, pool: &Name) -> Result<(), Rejection> {
    let Some(order) = state.orders_of(pool).next() else { return Ok(()) };
    let problem = format!("it still rents cluster {:?}; set its quota to 0, and wait until its orders have ended", order.name.as_str());
    Err(in_use(Kind::Pool, pool.as_str(), problem))
}

/// Checks the fields that the request names.
pub(crate) fn check_pool(state: &State, PutPool { spec, egress, cloud, .. }: PutPool<'_>) -> Result<(), Rejection> {
    if spec.price_micros > MAX_QUANTITY {
        return Err(invalid("spec.price_micros", format!("must be at most {MAX_QUANTITY}")));
    }
    if !(1..=FULL_SHARE).contains(&spec.sleep_share) {
        return Err(invalid("spec.sleep_share", format!("must be from 1 to {FULL_SHARE}")));
    }
    super::level::check_level(state, FeatureLevel::SLEEP, "spec.sleep_share", spec.sleep_share != FULL_SHARE)?;
    for cluster in state.clusters().filter(|cluster| cluster.spec.pool == spec.name) {
        check_share(state, cluster, spec.sleep_share, "spec.sleep_share")?;
    }
    cloud.map_or(Ok(()), |cloud| check_cloud(state, spec, cloud))?;
    egress.map_or(Ok(()), |egress| check_egress(state, egress))
}

/// Rejects a price for traffic if it is too high, or if the feature level does not support such prices yet.
fn check_egress(state: &State, egress: EgressPrice) -> Result<(), Rejection> {
    if state.level() < FeatureLevel::MIGRATION {
        return Err(invalid("spec.egress_price_micros", "not every replica can move tenants yet; upgrade all replicas first"));
    }
    if egress.0 > MAX_QUANTITY {
        return Err(invalid("spec.egress_price_micros", format!("must be at most {MAX_QUANTITY}")));
    }
    Ok(())
}
