//! Checks of class versions and of the policy.

use super::level::check_level;
use crate::model::usage::MAX_MONTHS;
use crate::model::{
    ClassVersion, FeatureLevel, MAX_QUANTITY, MAX_TEMPLATE_BYTES, MAX_VERSION_LEN, Millis, MovePolicy, MovesAtOnce, PodSize, PutPolicy,
    Rejection, invalid,
};
use crate::state::State;

/// The shortest allowed `request_window`. With a shorter window, a retry after a fail-over would be refused.
const MIN_REQUEST_WINDOW: Millis = Millis::from_secs(60);
/// The smallest allowed `max_requests`.
const MIN_REQUESTS: u32 = 1000;

/// Rejects policy values that would break the service.
pub(crate) fn check_policy(state: &State, PutPolicy { spec, moves, plans, .. }: PutPolicy<'_>) -> Result<(), Rejection> {
    if spec.request_window < MIN_REQUEST_WINDOW {
        return Err(invalid("spec.request_window", format!("must be at least {} s", MIN_REQUEST_WINDOW.0 / 1000)));
    }
    if spec.max_requests < MIN_REQUESTS {
        return Err(invalid("spec.max_requests", format!("must be at least {MIN_REQUESTS}")));
    }
    if spec.silent_after.0 == 0 {
        return Err(invalid("spec.silent_after", "must be more than 0"));
    }
    if spec.pending_tries_per_batch == 0 {
        return Err(invalid("spec.pending_tries_per_batch", "must be at least 1"));
    }
    check_level(state, FeatureLevel::BACKENDS, "spec.usage_months", spec.usage_months.is_some())?;
    if spec.usage_months.is_some_and(|months| !(1..=MAX_MONTHS).contains(&months)) {
        return Err(invalid("spec.usage_months", format!("must be from 1 to {MAX_MONTHS}")));
    }
    moves.map_or(Ok(()), |moves| check_move_policy(state, moves))?;
    if plans.is_some_and(|plans| plans.moves_per_owner == 0) {
        return Err(invalid("spec.plans.moves_per_owner", "must be at least 1"));
    }
    Ok(())
}

/// Rejects limits that would let no tenant move.
fn check_move_policy(state: &State, policy: &MovePolicy) -> Result<(), Rejection> {
    if state.level() < FeatureLevel::MIGRATION {
        return Err(invalid("spec.moves", "not every replica can move tenants yet; upgrade all replicas first"));
    }
    let MovesAtOnce { fleet, cluster, shard, link } = policy.at_once;
    match [("fleet", fleet), ("cluster", cluster), ("shard", shard), ("link", link)].into_iter().find(|(_, limit)| *limit == 0) {
        Some((name, _)) => Err(invalid(&format!("spec.moves.at_once.{name}"), "must be at least 1")),
        None => Ok(()),
    }
}

/// Checks a class version. These checks do not need the state.
pub(crate) fn check_class_version(class: &ClassVersion) -> Result<(), Rejection> {
    if class.version.is_empty() || class.version.len() > MAX_VERSION_LEN {
        return Err(invalid("spec.version", format!("must have 1 to {MAX_VERSION_LEN} characters")));
    }
    let bytes = class.template.len() + class.values_schema.len();
    if bytes > MAX_TEMPLATE_BYTES {
        return Err(invalid("spec", format!("template and schema have {bytes} bytes, at most {MAX_TEMPLATE_BYTES} are allowed")));
    }
    if class.requests.total.to_array().iter().any(|amount| *amount > MAX_QUANTITY) {
        return Err(invalid("spec.requests", format!("no amount may be more than {MAX_QUANTITY}")));
    }
    if !class.requests.largest_pod.fits(PodSize { cpu: class.requests.total.cpu, memory: class.requests.total.memory }) {
        return Err(invalid("spec.requests.largestPod", "cannot be larger than the sum over all pods"));
    }
    for (position, volume) in class.volumes.iter().enumerate() {
        if class.volumes[..position].iter().any(|other| other.name == volume.name) {
            return Err(invalid(&format!("spec.volumes[{position}].name"), format!("{:?} is named twice", volume.name.as_str())));
        }
        if volume.size.0 > MAX_QUANTITY {
            return Err(invalid(&format!("spec.volumes[{position}].size"), format!("must be at most {MAX_QUANTITY} bytes")));
        }
    }
    Ok(())
}
