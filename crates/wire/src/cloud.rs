//! Converts the settings with which a pool rents clusters. The core checks the rules that involve several fields.

use prost_types::Duration;
use roadstead_api::v1;
use roadstead_core::model::capacity::{Cloud, CloudQuota, Isolation, LeadTime, Prices, SpendingLimit, WaitingGoal};
use roadstead_core::model::{Millis, Name};

use crate::check::{At, Check};
use crate::cluster;
use crate::values::{resources, wire_duration, wire_resources};

/// The longest duration in the settings: ten years, which is enough to turn a step off.
const MAX_DURATION: Millis = Millis::from_secs(10 * 365 * 24 * 3600);

/// The settings of a pool. `Some(None)` if the request leaves them unchanged, and `Some(Some(None))` if it removes them.
pub fn cloud(check: &mut Check, pool: &Name, wire: Option<&v1::CloudSpec>) -> Option<Option<Option<Cloud>>> {
    check.optional(At::Top("pool.spec.cloud"), wire, |check, at, wire| {
        if *wire == v1::CloudSpec::default() { Some(None) } else { settings(check, at, pool, wire).map(Some) }
    })
}

/// Adds the defaults of `isolation` and `waiting`. A pool that `is_older` than these fields behaves as before, until it names its isolation.
#[must_use]
pub fn with_defaults(mut wire: v1::CloudSpec, is_older: bool) -> v1::CloudSpec {
    if wire.isolation == 0 && !is_older && wire != v1::CloudSpec::default() {
        wire.set_isolation(v1::Isolation::Required);
    }
    if wire.isolation != 0 && wire.probability_permille == 0 {
        wire.waiting.get_or_insert_default();
    }
    wire
}

fn settings(check: &mut Check, at: At<'_>, pool: &Name, wire: &v1::CloudSpec) -> Option<Cloud> {
    let pattern = check.required(at.field("cluster"), wire.cluster.as_ref())?;
    let pattern = v1::ClusterSpec { pool: pool.to_string(), uid: String::new(), cordoned: false, draining: false, ..pattern.clone() };
    let pattern = cluster::spec(check, at.field("cluster"), Some(pool.clone()), &pattern);
    let (node, prices, limit) = (resources(check, at.field("node"), wire.node.as_ref()), prices(check, at, wire), limit(check, at, wire));
    let defaults = Cloud::new(pattern?, node?, prices?, CloudQuota { clusters: wire.max_clusters, nodes: wire.max_nodes });
    let or = |value: u32, default: u32| if value == 0 { default } else { value };
    let min_nodes = or(wire.min_cluster_nodes, defaults.min_nodes);
    Some(Cloud {
        limit: limit?,
        min_nodes,
        max_nodes: or(wire.max_cluster_nodes, defaults.max_nodes.max(min_nodes)),
        cluster_lead: lead_time(check, at.field("cluster_lead_time"), wire.cluster_lead_time, defaults.cluster_lead)?,
        node_lead: lead_time(check, at.field("node_lead_time"), wire.node_lead_time, defaults.node_lead)?,
        give_up_after: duration(check, at.field("give_up_after"), wire.give_up_after, defaults.give_up_after)?,
        retry_after: duration(check, at.field("retry_after"), wire.retry_after, defaults.retry_after)?,
        probability_permille: or(wire.probability_permille, defaults.probability_permille),
        is_forecast_only: wire.forecast_only,
        home_after: duration(check, at.field("home_after"), wire.home_after, defaults.home_after)?,
        home_soak: duration(check, at.field("home_soak"), wire.home_soak, defaults.home_soak)?,
        shrink_after: duration(check, at.field("shrink_after"), wire.shrink_after, defaults.shrink_after)?,
        template: wire.template.clone(),
        waiting: check.optional(at.field("waiting"), wire.waiting, |check, at, wire| {
            let default = WaitingGoal::default();
            let longer_than = duration(check, at.field("longer_than"), wire.longer_than, default.longer_than)?;
            Some(WaitingGoal { permille: or(wire.permille, default.permille), longer_than })
        })?,
        isolation: match check.known(at.field("isolation"), wire.isolation)? {
            v1::Isolation::Unspecified => Isolation::Unstated,
            v1::Isolation::Required => Isolation::Required,
            v1::Isolation::Waived => Isolation::Waived,
        },
        ..defaults
    })
}

fn prices(check: &mut Check, at: At<'_>, wire: &v1::CloudSpec) -> Option<Prices> {
    let node_hour = check.quantity(at.field("node_hour_micros"), wire.node_hour_micros);
    let cluster_hour = check.quantity(at.field("cluster_hour_micros"), wire.cluster_hour_micros);
    let gb_month = check.quantity(at.field("gb_month_micros"), wire.gb_month_micros);
    Some(Prices { currency: wire.currency.clone(), node_hour: node_hour?, cluster_hour: cluster_hour?, gb_month: gb_month? })
}

fn limit(check: &mut Check, at: At<'_>, wire: &v1::CloudSpec) -> Option<SpendingLimit> {
    let hour = check.optional(at.field("hour_limit_micros"), wire.hour_limit_micros, Check::quantity);
    let month = check.optional(at.field("month_limit_micros"), wire.month_limit_micros, Check::quantity);
    let horizon = check.optional_duration(at.field("limit_horizon"), wire.limit_horizon.as_ref(), MAX_DURATION);
    Some(SpendingLimit { hour: hour?, month: month?, horizon: horizon? })
}

fn lead_time(check: &mut Check, at: At<'_>, wire: Option<v1::LeadTime>, default: LeadTime) -> Option<LeadTime> {
    let v1::LeadTime { p50, p99 } = wire.unwrap_or_default();
    let (p50, p99) = (duration(check, at.field("p50"), p50, default.p50), duration(check, at.field("p99"), p99, default.p99));
    Some(LeadTime { p50: p50?, p99: p99? })
}

fn duration(check: &mut Check, at: At<'_>, wire: Option<Duration>, default: Millis) -> Option<Millis> {
    wire.map_or(Some(default), |wire| check.duration(at, &wire, MAX_DURATION))
}

/// The settings of a pool, with all defaults.
#[must_use]
pub fn wire(cloud: &Cloud) -> v1::CloudSpec {
    v1::CloudSpec {
        currency: cloud.prices.currency.clone(),
        node_hour_micros: cloud.prices.node_hour,
        cluster_hour_micros: cloud.prices.cluster_hour,
        gb_month_micros: cloud.prices.gb_month,
        hour_limit_micros: cloud.limit.hour,
        month_limit_micros: cloud.limit.month,
        limit_horizon: cloud.limit.horizon.map(wire_duration),
        max_clusters: cloud.quota.clusters,
        max_nodes: cloud.quota.nodes,
        min_cluster_nodes: cloud.min_nodes,
        max_cluster_nodes: cloud.max_nodes,
        node: Some(wire_resources(&cloud.node)),
        cluster_lead_time: Some(wire_lead_time(cloud.cluster_lead)),
        node_lead_time: Some(wire_lead_time(cloud.node_lead)),
        give_up_after: Some(wire_duration(cloud.give_up_after)),
        retry_after: Some(wire_duration(cloud.retry_after)),
        probability_permille: cloud.probability_permille,
        forecast_only: cloud.is_forecast_only,
        home_after: Some(wire_duration(cloud.home_after)),
        home_soak: Some(wire_duration(cloud.home_soak)),
        shrink_after: Some(wire_duration(cloud.shrink_after)),
        cluster: Some(cluster::wire_spec(&cloud.cluster)),
        template: cloud.template.clone(),
        waiting: cloud.waiting.map(|goal| v1::WaitingGoal { permille: goal.permille, longer_than: Some(wire_duration(goal.longer_than)) }),
        isolation: i32::from(match cloud.isolation {
            Isolation::Unstated => v1::Isolation::Unspecified,
            Isolation::Required => v1::Isolation::Required,
            Isolation::Waived => v1::Isolation::Waived,
        }),
    }
}

pub(crate) fn wire_lead_time(lead: LeadTime) -> v1::LeadTime {
    v1::LeadTime { p50: Some(wire_duration(lead.p50)), p99: Some(wire_duration(lead.p99)) }
}

#[cfg(test)]
mod tests {
    use v1::Isolation::{Required, Unspecified, Waived};

    use super::*;

    #[test]
    fn an_older_pool_gets_the_newer_defaults_only_when_it_names_its_isolation() {
        for (is_older, isolation, probability_permille, expected) in [
            (true, Unspecified, 0, (Unspecified, false)),
            (true, Waived, 0, (Waived, true)),
            (false, Unspecified, 0, (Required, true)),
            (false, Unspecified, 950, (Required, false)),
        ] {
            let wire = v1::CloudSpec { max_nodes: 1, isolation: isolation.into(), probability_permille, ..Default::default() };
            let wire = with_defaults(wire, is_older);
            assert_eq!((wire.isolation(), wire.waiting.is_some()), expected);
        }
    }
}
