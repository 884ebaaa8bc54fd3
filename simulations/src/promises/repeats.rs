//! Repeating a command never passes a stop: only a request to resume lets a stopped or paused roll-out, plan, drain or move go on.

use roadstead_core::model::drain::DrainOrder;
use roadstead_core::model::migration::{Control, Stage};
use roadstead_core::model::plan::{PlanCommand, PlanControl, PlanRequest, RunState};
use roadstead_core::model::rollout::{Rollout, RolloutCommand, RolloutControl, RolloutState};
use roadstead_core::model::{Command, Phase};
use roadstead_core::state::State;

use crate::transition::Step;

pub(super) fn check(step: &Step<'_>) -> Result<(), String> {
    check_rollouts(step)?;
    check_plans(step)?;
    check_drains(step)?;
    check_moves(step)
}

fn check_rollouts(step: &Step<'_>) -> Result<(), String> {
    let Command::Rollout(command) = &step.envelope.command else { return Ok(()) };
    for is in step.after.rollouts().filter(|is| is.state == RolloutState::Running) {
        let is_same = |was: &&Rollout| was.version == is.version && was.is_undo == is.is_undo;
        let Some(was) = step.before.rollout_of(is.class.as_str()).filter(is_same) else { continue };
        let is_passed = match was.state {
            RolloutState::Running | RolloutState::Done => false,
            RolloutState::Paused | RolloutState::Restored | RolloutState::Stopped => {
                !matches!(command, RolloutCommand::Control { control: RolloutControl::Resume, .. })
            }
            // The request for an undo aborts the previous undo itself.
            RolloutState::Aborted => !is.is_undo && was.options == is.options && !matches!(command, RolloutCommand::Retry(_)),
        };
        if is_passed {
            return Err(format!("the roll-out of {} was {:?}, and runs again", is.version, was.state));
        }
    }
    Ok(())
}

fn check_plans(step: &Step<'_>) -> Result<(), String> {
    let Command::Plan(command) = &step.envelope.command else { return Ok(()) };
    for (stored, was) in step.before.plans().filter(|(_, run)| run.state == RunState::Paused) {
        let paused = &stored.plan;
        let goes_on = step.after.plan_run(paused.name.as_str()).is_some_and(|is| matches!(is.state, RunState::Queued | RunState::Running));
        if goes_on && !matches!(command, PlanCommand::Requested(PlanRequest::Control { control: PlanControl::Resume, .. })) {
            return Err(format!("plan {} was paused, and goes on", paused.name));
        }
        let PlanCommand::BeginMove { name, .. } = command else { continue };
        let Some((other, run)) = step.before.plan(name.as_str()).zip(step.before.plan_run(name.as_str())) else { continue };
        let is_later = run.approval.as_ref().map(|it| it.revision) > was.approval.as_ref().map(|it| it.revision);
        if is_later && other.plan.purpose == paused.purpose && paused.purpose.cluster().is_some() {
            return Err(format!("plan {name} begins a move although it only repeats the paused plan {}", paused.name));
        }
    }
    Ok(())
}

fn check_drains(step: &Step<'_>) -> Result<(), String> {
    let Command::Drain(DrainOrder::V1 { name, resumes: false, .. }) = &step.envelope.command else { return Ok(()) };
    let is_stopped = |state: &State| Some(state.drain_of(state.cluster(name.as_str())?.id)?.is_stopped);
    if (is_stopped(&step.before), is_stopped(&step.after)) == (Some(true), Some(false)) {
        return Err(format!("the drain of cluster {name} was stopped, and goes on"));
    }
    Ok(())
}

fn check_moves(step: &Step<'_>) -> Result<(), String> {
    let command = &step.envelope.command;
    if matches!(command, Command::ControlMigration { control: Control::Resume | Control::ConfirmStopped, .. }) {
        return Ok(());
    }
    let stage = |state: &State, id| match state.tenant_by_id(id)?.phase {
        Phase::Moving(moving) => Some(moving.stage),
        Phase::Pending { .. } | Phase::Bound { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => None,
    };
    for (id, was) in step.before.migrations().filter(|(_, migration)| migration.is_paused) {
        let Some(is) = step.after.migration_of(id).filter(|is| is.id == was.id) else { continue };
        if !is.is_paused || (stage(&step.before, id), stage(&step.after, id)) == (Some(Stage::PreCopy), Some(Stage::Quiesce)) {
            return Err(format!("the move of tenant {id} was paused, and goes on"));
        }
    }
    Ok(())
}
