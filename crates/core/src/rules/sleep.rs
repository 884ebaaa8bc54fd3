//! Which reports and orders about sleep count, and which share a pool should have.

use super::conflict::{Operation, check_free};
use super::find_tenant;
use super::level::check_level;
use super::rollout::is_kept_awake;
use crate::model::sleep::{Activity, FULL_SHARE, MAX_REPORTED, Order, SeenSleep, ShareAdvice, SleepIntent};
use crate::model::{ClusterId, FeatureLevel, Kind, Name, Rejection, Resource, Role, Tenant, amount, in_use, invalid, place_in};
use crate::state::State;

/// The recommended share lies this many standard deviations above the peak. Even at the peak, a cluster then lacks room about once in 700
/// times.
const DEVIATIONS: u64 = 3;
/// The lowest peak that a recommendation assumes, in thousandths. Without any wake, the margin would be zero.
const MIN_PEAK_PERMILLE: u32 = 10;

pub(crate) fn check_report(tenants: &[SeenSleep]) -> Result<(), Rejection> {
    if tenants.len() > MAX_REPORTED { Err(invalid("sleep", format!("may have at most {MAX_REPORTED} items"))) } else { Ok(()) }
}

/// The tenant whose record a report changes. Only the cluster that runs a tenant may report, and only in the present epoch.
pub(crate) fn tenant_with_news(state: &State, cluster: ClusterId, seen: &SeenSleep) -> Option<Tenant> {
    let is_news = match state.sleep_of(seen.id) {
        None => seen.activity != Activity::CannotSleep,
        Some(known) => {
            let activity = if known.is_asleep { Activity::Asleep } else { Activity::Awake };
            seen.activity != activity || is_answered(state, seen)
        }
    };
    let tenant = is_news.then(|| state.tenant_by_id(seen.id))??;
    let runs_here = place_in(&tenant, cluster).is_some_and(|place| place.role == Role::Run && place.binding.epoch == seen.epoch);
    (runs_here && !tenant.spec.is_spare() && state.restore_of(tenant.id).is_none() && !has_lost_idle_time(state, &tenant)).then_some(tenant)
}

/// Whether a report ends the tenant's open order.
pub(crate) fn is_answered(state: &State, seen: &SeenSleep) -> bool {
    let order = state.sleep_of(seen.id).and_then(|sleep| sleep.order);
    order.is_some_and(|(given, _)| given <= seen.answered) && !is_kept_awake(state, seen.id)
}

/// Whether a change has ended a tenant's share. Its agent reports it as a sleeper until it has woken, which must not bring the share back.
fn has_lost_idle_time(state: &State, tenant: &Tenant) -> bool {
    let is_recent = tenant.spec.sleep_after.is_some() || state.has_untried_version(tenant.id);
    let is_lost = state.sleep_of(tenant.id).is_none() && is_recent && state.allows_sleep(&tenant.spec) == Some(false);
    is_lost && state.level() >= FeatureLevel::ADMITTED_SHARES
}

/// Checks an order, and returns its tenant. A tenant without a record is awake, so an order to wake it has no effect.
pub(crate) fn check_order(state: &State, name: &Name, order: Order) -> Result<Tenant, Rejection> {
    check_level(state, FeatureLevel::SLEEP, "sleep", true)?;
    let tenant = find_tenant(state, name)?;
    check_free(state, &tenant, Operation::Wake)?;
    if order == Order::Wake || state.sleep_of(tenant.id).is_some() {
        return Ok(tenant);
    }
    check_free(state, &tenant, Operation::Sleep)?;
    let problem = "its agent has not reported that it may sleep; set `sleep: {after: 15m}` in the tenant or its class, and wait until the tenant runs";
    Err(in_use(Kind::Tenant, name.as_str(), problem))
}

pub(super) fn intent(state: &State, tenant: &Tenant) -> SleepIntent {
    let order = state.sleep_of(tenant.id).and_then(|sleep| sleep.order);
    SleepIntent { after: tenant.spec.sleep_after, is_asleep: state.is_asleep(tenant.id), order, ..SleepIntent::default() }
}

/// Why a cluster is overfull, if the cause is that more sleepers are awake than its pool's share reserves.
#[must_use]
pub fn too_many_awake(state: &State, cluster: ClusterId) -> Option<String> {
    let (ledger, sleepers, share) = (state.ledger(), state.counted_sleepers(cluster), state.sleep_share(cluster));
    let (excess, reserved) = (ledger.used(cluster).saturating_sub(ledger.limit(cluster)), sleepers.reserved(share));
    let beyond_reserve = sleepers.awake.resources.saturating_sub(reserved);
    let resource = Resource::ALL.into_iter().find(|it| excess.get(*it) > 0 && beyond_reserve.get(*it) > 0)?;
    Some(format!(
        "{} of its {} sleepers are awake, the pool's sleepShare is {share} %, and it lacks {} of {resource}",
        sleepers.awake.tenants,
        sleepers.all().tenants,
        amount(resource, excess.get(resource))
    ))
}

/// The peak of a pool, and the share that follows from it; `None` if no tenant of the pool may sleep.
#[must_use]
pub fn share_advice(state: &State, pool: &Name) -> Option<ShareAdvice> {
    let sleepers = state.sleepers_of_pool(pool);
    let peaks = state.records.peaks.get(pool).filter(|_| sleepers.awake.tenants + sleepers.asleep.tenants > 0)?;
    let peak_permille = peaks.highest(state.time()).max(sleepers.awake_permille());
    let share = peaks.is_meaningful(state.time()).then(|| share_for(peak_permille, room_for_awake(state, pool)));
    Some(ShareAdvice { peak_permille, share })
}

/// How many sleepers of the average size can be awake in the average cluster of a pool, beside its other tenants.
fn room_for_awake(state: &State, pool: &Name) -> u64 {
    let ledger = state.ledger();
    let rooms = state.clusters().filter(|cluster| cluster.spec.pool == *pool).filter_map(|cluster| {
        let all = state.counted_sleepers(cluster.id).all();
        let others = ledger.used(cluster.id).saturating_sub(all.resources);
        let room = ledger.limit(cluster.id).saturating_sub(ledger.credit(cluster.id)).saturating_sub(others);
        let fitting = |it: Resource| room.get(it).saturating_mul(all.tenants.into()).checked_div(all.resources.get(it));
        Resource::ALL.into_iter().filter_map(fitting).min().map(|count| count.min(cluster.spec.tenant_cap.into()))
    });
    let (sum, clusters) = rooms.fold((0, 0), |(sum, clusters), room| (sum + room, clusters + 1));
    sum.checked_div(clusters).unwrap_or(0)
}

/// The lowest share that covers the peak and its random variation in a full cluster. With the share `s`, a cluster with room for `awake`
/// tenants holds `n = awake / s` sleepers. If they wake independently, the awake part has the variance `peak * (1 - peak) / n`.
fn share_for(peak_permille: u32, awake: u64) -> u32 {
    let peak = u64::from(peak_permille.max(MIN_PEAK_PERMILLE));
    let covers = |share: &u32| {
        let (margin, sleepers) = ((u64::from(*share) * 10).saturating_sub(peak), awake * u64::from(FULL_SHARE) / u64::from(*share));
        margin > 0 && margin * margin * sleepers >= DEVIATIONS * DEVIATIONS * peak * (1000 - peak)
    };
    (1..FULL_SHARE).find(covers).unwrap_or(FULL_SHARE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smaller_clusters_need_a_greater_margin() {
        assert_eq!([10_000, 160, 20, 0].map(|awake| share_for(120, awake)), [13, 15, 23, 100]);
        assert_eq!([0, 1000].map(|peak| share_for(peak, 160)), [2, 100]);
    }
}
