//! Decides requests about roll-outs, and proposes the next steps of roll-outs in progress.

use super::working_copy::{Decided, Rollouts};
use super::{Contacts, Decision, WorkingCopy};
use crate::model::rollout::{IdleReport, ReadyReport, ReadyTenant, Rollout, RolloutCommand, RolloutRetry, RolloutState, RolloutStep, Skip};
use crate::model::{ClusterId, Command, FeatureLevel, Kind, Millis, Rejection, RolloutAsk, Timestamp};
use crate::rules::rollout::{
    Progress, check_rollout_control, member_becoming_idle, member_becoming_ready, next_steps, proves_version, spec_with,
};
use crate::rules::{self, find_cluster};
use crate::state::State;

/// To find its next steps, the leader reads every member of a roll-out. It then pauses for a millisecond per this number of members, so that
/// a large roll-out takes only a few percent of the leader's time.
const MEMBERS_PER_MS: u32 = 50;

impl WorkingCopy {
    pub(super) fn decide_rollout(&mut self, state: &State, ask: &RolloutAsk, now: Timestamp) -> Decided {
        let command = match ask {
            RolloutAsk::Start(start) => {
                rules::check_fence(state)?;
                start.check(state, false)?;
                RolloutCommand::Start(start.clone())
            }
            RolloutAsk::Retry(start) => {
                rules::check_fence(state)?;
                start.check(state, true)?;
                if state.level() >= FeatureLevel::FAILED_VERSIONS {
                    RolloutCommand::Retry(RolloutRetry::V1(start.clone()))
                } else {
                    RolloutCommand::Start(start.clone())
                }
            }
            RolloutAsk::Control { class, control } => {
                let (rollout, next) = check_rollout_control(state, class, *control)?;
                if next == RolloutState::Running && matches!(rollout.state, RolloutState::Paused | RolloutState::Restored) {
                    check_pause_may_end(state, rollout)?;
                }
                RolloutCommand::Control { class: class.clone(), control: *control }
            }
            RolloutAsk::Ready(report) => {
                let is_news =
                    |cluster, seen: &_| proves_version(state, cluster, seen) || member_becoming_ready(state, cluster, seen).is_some();
                return propose_news(state, report, is_news, RolloutCommand::Ready);
            }
            RolloutAsk::Idle(report) => {
                let is_news = |cluster, seen: &_| member_becoming_idle(state, cluster, seen).is_some();
                return propose_news(state, report, is_news, |report| RolloutCommand::Idle(IdleReport::V1(report)));
            }
            RolloutAsk::Override(ask) => match self.decide_new(state, ask, now)? {
                Decision::Propose(Command::UpdateTenant { spec, expected }) if state.level() >= FeatureLevel::ROLLOUTS => {
                    RolloutCommand::Override { spec, expected }
                }
                decision @ (Decision::Propose(_) | Decision::Answer(_)) => return Ok(decision),
            },
        };
        Ok(Decision::Propose(Command::Rollout(command)))
    }

    /// The next steps of all roll-outs. They reserve no room: `apply` leaves out a change that no longer fits.
    pub(super) fn step_rollouts(&mut self, state: &State, contacts: &Contacts, now: Timestamp) -> Vec<Command> {
        self.rollouts.due.retain(|_, due| *due > now);
        let mut commands = Vec::new();
        for rollout in state.rollouts().filter(|rollout| !rollout.state.has_ended()) {
            let Rollouts { due, silences, .. } = &mut self.rollouts;
            if due.contains_key(&rollout.class) {
                continue;
            }
            silences.extend(state.clusters().filter(|cluster| cluster.silent).map(|cluster| (cluster.id, now)));
            let progress = Progress::of(state, rollout);
            due.insert(rollout.class.clone(), now.after(Millis((progress.all.total() / MEMBERS_PER_MS).into())));
            let mut steps = next_steps(state, rollout, &progress, silences, now);
            steps.retain(|step| !self.awaits_room_of_spares(state, rollout, step, now));
            let ends_cohort = matches!(steps[..], [RolloutStep::BeginCohort(_) | RolloutStep::ReleaseSleepers | RolloutStep::Finish]);
            if !steps.is_empty() && (!ends_cohort || self.rollouts.soak_reports.confirm(state, rollout, &progress, contacts)) {
                commands.push(Command::Rollout(RolloutCommand::Step { class: rollout.class.clone(), rollout: rollout.id, steps }));
            }
        }
        commands
    }

    /// Whether a step would skip a member for lack of room, although spares yield that room.
    fn awaits_room_of_spares(&mut self, state: &State, rollout: &Rollout, step: &RolloutStep, now: Timestamp) -> bool {
        let RolloutStep::Skip(id, Skip::Refused(Rejection::Unplaceable { .. })) = step else { return false };
        let Some(tenant) = state.tenant_by_id(*id) else { return false };
        self.make_room(state, *id, now, |working| {
            spec_with(state, &working.ledger, &tenant, rollout.version_for(state, &tenant)?).ok()?;
            tenant.phase.binding().map(|binding| binding.cluster)
        })
    }
}

/// Proposes the part of a report that changes something.
fn propose_news(
    state: &State,
    report: &ReadyReport,
    is_news: impl Fn(ClusterId, &ReadyTenant) -> bool,
    command: fn(Box<ReadyReport>) -> RolloutCommand,
) -> Decided {
    let cluster = find_cluster(state, &report.cluster)?;
    let mut report = report.clone();
    report.tenants.retain(|seen| is_news(cluster, seen));
    if report.tenants.is_empty() {
        return Ok(Decision::unchanged(state.revision()));
    }
    Ok(Decision::Propose(Command::Rollout(command(Box::new(report)))))
}

/// Rejects the end of a pause in which too many tenants have failed. The roll-out would stop, and a repeated `resume` would pass that stop.
fn check_pause_may_end(state: &State, rollout: &Rollout) -> Result<(), Rejection> {
    let (progress, Rollout { class, version, .. }) = (Progress::of(state, rollout), rollout);
    if !progress.has_too_many_failures() {
        return Ok(());
    }
    let problem = format!(
        "its roll-out stays paused, because too many tenants have failed: {} (at most {} may); resume when they are ready, or run `roadstead \
         rollout undo {class}`. To go on despite them: `roadstead rollout abort {class}`, then `roadstead rollout {class}@{version} --retry`",
        progress.failing, progress.max_failing
    );
    Err(Rejection::InUse { kind: Kind::Class, name: class.to_string(), problem })
}
