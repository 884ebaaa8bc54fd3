//! Whether a roll-out may begin, pause, go on or end, and which changes would undo it.

use super::{MAX_MEMBERS, has_failed, troubled_canary};
use crate::model::rollout::{Rollout, RolloutControl, RolloutState, Start};
use crate::model::{FeatureLevel, Kind, Name, Rejection, Tenant, TenantSpec, in_use, invalid};
use crate::rules::find_class;
use crate::sabotage::{self, Fault};
use crate::state::State;

/// The roll-out of a class, and its state after an operator's change.
pub(crate) fn check_rollout_control<'a>(
    state: &'a State,
    class: &Name,
    control: RolloutControl,
) -> Result<(&'a Rollout, RolloutState), Rejection> {
    let rollout = state.rollout_of(class.as_str()).ok_or_else(|| in_use(Kind::Class, class.as_str(), "it has no roll-out"))?;
    let next = match (control, rollout.state.has_ended()) {
        (RolloutControl::Abort, true) => rollout.state,
        (RolloutControl::Abort, false) => RolloutState::Aborted,
        (RolloutControl::Pause | RolloutControl::Resume, true) => {
            return Err(in_use(Kind::Class, class.as_str(), "its roll-out has ended; begin a new roll-out"));
        }
        (RolloutControl::Pause, false) if rollout.state == RolloutState::Running => RolloutState::Paused,
        (RolloutControl::Pause, false) => rollout.state,
        (RolloutControl::Resume, false) => RolloutState::Running,
    };
    Ok((rollout, next))
}

/// Rejects the deletion of a class version that a roll-out or its undo may still need.
pub(crate) fn check_no_rollout(state: &State, class: &Name) -> Result<(), Rejection> {
    match state.rollout_of(class.as_str()) {
        Some(known) if !known.state.has_ended() => Err(rollout_in_progress(class.as_str())),
        Some(_) | None => Ok(()),
    }
}

fn rollout_in_progress(class: &str) -> Rejection {
    in_use(Kind::Class, class, format!("its roll-out has not ended; wait for it, or end it with `roadstead rollout abort {class}`"))
}

/// Rejects a spec that brings back a version that a roll-out has replaced. Such a spec usually comes from an outdated document.
pub(crate) fn check_keeps_rollout(state: &State, spec: &TenantSpec) -> Result<(), Rejection> {
    let rolled = state.tenants.id_of(spec.name.as_str()).and_then(|id| state.rolled_out(id));
    let is_replaced = rolled.is_some_and(|rolled| rolled.replaced.contains(&spec.version)) && !sabotage::has(Fault::ApplyUndoesRollout);
    let tenant = is_replaced.then(|| state.tenant(spec.name.as_str())).flatten();
    let Some(tenant) = tenant.filter(|tenant| tenant.spec.class == spec.class) else { return Ok(()) };
    let problem = format!(
        "a roll-out has replaced its version {} by {}; `roadstead rollout --write FILES` updates the documents, and `roadstead apply \
         --undo-rollout` applies the replaced version",
        spec.version, tenant.spec.version
    );
    Err(in_use(Kind::Tenant, spec.name.as_str(), problem))
}

/// Rejects a roll-out that would pass a stop: a failure of its version, or an operator's abort of the same roll-out.
///
/// A retry passes both, but does not replace a stopped roll-out of its version. Otherwise a pipeline that always retries would reach further
/// tenants with each run.
pub(crate) fn check_rollout_stop(state: &State, start: &Start, is_retry: bool) -> Result<(), Rejection> {
    let Start { class, version, .. } = start;
    let refused = |problem: String| Err(in_use(Kind::Class, class.as_str(), problem));
    let retry = format!("`roadstead rollout {class}@{version} --retry`");
    match state.rollout_of(class.as_str()).filter(|latest| latest.version == *version && !latest.is_undo) {
        _ if start.is_undo => Ok(()),
        Some(latest) if latest.state == RolloutState::Stopped && !sabotage::has(Fault::RestartStoppedRollout) => refused(format!(
            "its roll-out of version {version} has stopped; roll out a corrected version, return with `roadstead rollout undo {class}`, \
             or go on with `roadstead rollout resume {class}`"
        )),
        Some(latest) if !latest.state.has_ended() => Ok(()),
        _ if is_retry => Ok(()),
        _ if has_failed(state, class, version) => refused(format!(
            "a roll-out of version {version} has stopped or was undone, or has left tenants that were not ready; roll out a corrected version, or \
             try this version again with {retry}"
        )),
        Some(latest) if latest.state == RolloutState::Aborted && latest.options == start.options => {
            refused(format!("an operator has aborted this roll-out of version {version}; {retry} begins it again"))
        }
        _ if state.level() < FeatureLevel::FAILED_VERSIONS || start.members.is_empty() => Ok(()),
        Some(_) | None => troubled_canary(state, class, version).map_or(Ok(()), |Tenant { spec, .. }| {
            let name = spec.name;
            refused(format!(
                "tenant {name} has or had a trouble with version {version}, and no tenant runs well with it; see `roadstead events {name}`, or try \
                 this version on further tenants with {retry}"
            ))
        }),
    }
}

/// Checks that a roll-out is valid, and that no other roll-out of its class is in progress.
pub(crate) fn check_rollout_start(state: &State, start: &Start) -> Result<(), Rejection> {
    let class = start.class.as_str();
    if state.level() < FeatureLevel::ROLLOUTS {
        return Err(in_use(Kind::Class, class, "not every replica supports roll-outs yet; upgrade all replicas first"));
    }
    start.options.check()?;
    crate::rules::check_recovery_supported(state, "options.backup", start.options.backup)?;
    let has_tenant_label = start.options.cohorts.iter().any(|cohort| matches!(cohort, crate::model::rollout::Cohort::TenantLabel(_)));
    crate::rules::check_level(state, FeatureLevel::BACKENDS, "options.cohorts", has_tenant_label)?;
    if start.members.len() > MAX_MEMBERS || start.members.iter().any(|chosen| usize::from(chosen.cohort) >= start.options.cohorts.len()) {
        return Err(invalid("members", format!("must be at most {MAX_MEMBERS}, each in one of the cohorts")));
    }
    find_class(state, &start.class, &start.version)?;
    match state.rollout_of(class) {
        Some(known) if !known.state.may_be_replaced() => Err(rollout_in_progress(class)),
        Some(_) | None => Ok(()),
    }
}

impl Start {
    /// Checks whether the roll-out may begin, as [`crate::model::RolloutAsk::Retry`] if `is_retry`.
    ///
    /// # Errors
    /// The feature level is too low, the roll-out is invalid, the previous roll-out of the class is in progress, or the roll-out would
    /// pass a stop.
    pub fn check(&self, state: &State, is_retry: bool) -> Result<(), Rejection> {
        check_rollout_stop(state, self, is_retry)?;
        check_rollout_start(state, self)
    }
}
