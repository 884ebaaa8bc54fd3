//! Checks what commands do to sleepers and spares.

use std::collections::BTreeSet;

use roadstead_core::model::rollout::{MemberStatus, RolloutCommand};
use roadstead_core::model::{ClusterId, Command, FeatureLevel, Phase, Tenant, TenantId};
use roadstead_core::state::State;

use crate::focus::FocusStats;
use crate::transition::Step;

#[derive(Debug, Default)]
pub struct SleepChecks {
    /// The spares that were taken, in any incarnation.
    taken: BTreeSet<TenantId>,
}

impl SleepChecks {
    /// Checks one command.
    ///
    /// # Errors
    /// The violated rule.
    pub fn check(&mut self, step: &Step<'_>, stats: &mut FocusStats) -> Result<(), String> {
        if let Some(used) = step.after.spares().find(|spare| self.taken.contains(&spare.id)) {
            return Err(format!("{} is a spare although a caller has taken it", used.spec.name));
        }
        if matches!(step.envelope.command, Command::PutPool { .. }) {
            step.after.clusters().try_for_each(|cluster| check_room(step, cluster.id))?;
        }
        for (before, after) in step.changed_tenants() {
            let Some(before) = before else { continue };
            if let (Command::UpdateTenant { .. } | Command::UndeleteTenant { .. } | Command::Rollout(_), Phase::Bound { binding, .. }) =
                (&step.envelope.command, after.phase)
            {
                check_room(step, binding.cluster)?;
            }
            if before.spec.is_spare() && !after.spec.is_spare() {
                stats.taken_spares += 1;
                if !self.taken.insert(after.id) || !matches!(before.phase, Phase::Bound { running: true, .. }) {
                    return Err(format!("spare {} was given out twice, or while it did not run", before.spec.name));
                }
            }
            if step.before.is_asleep(before.id) {
                check_sleeper(step, &before, &after, stats).map_err(|what| format!("sleeper {} {what}", after.spec.name))?;
            }
        }
        Ok(())
    }
}

/// Checks that a change of a share takes no room that a cluster lacks.
fn check_room(step: &Step<'_>, cluster: ClusterId) -> Result<(), String> {
    let excess = |state: &State| state.ledger().used(cluster).saturating_sub(state.ledger().limit(cluster));
    if step.before.level() >= FeatureLevel::ADMITTED_SHARES && excess(&step.after).exceeds(excess(&step.before)) {
        return Err(format!("a change has taken cluster {} over its limits by {:?}", cluster.0, excess(&step.after)));
    }
    Ok(())
}

fn check_sleeper(step: &Step<'_>, before: &Tenant, after: &Tenant, stats: &mut FocusStats) -> Result<(), &'static str> {
    let order = |state: &State| state.sleep_of(after.id).and_then(|sleep| sleep.order);
    let is_left_asleep = step.after.is_asleep(after.id) && order(&step.before) == order(&step.after);
    match &step.envelope.command {
        Command::StepMigration { .. } | Command::MoveTenant { .. } if !after.phase.is_deleted() => {
            stats.moved_sleepers += u64::from(before.phase.binding().map(|at| at.cluster) != after.phase.binding().map(|at| at.cluster));
            if is_left_asleep { Ok(()) } else { Err("was woken by its move") }
        }
        Command::Rollout(RolloutCommand::Step { class, .. }) if before.spec.version != after.spec.version => {
            let Some(rollout) = step.after.rollout_of(class.as_str()) else { return Ok(()) };
            let is_unverified = step.after.member_of(class, after.id).is_some_and(|member| member.status == MemberStatus::Unverified);
            let is_last = usize::from(rollout.cohort) + 1 == rollout.options.cohorts.len();
            stats.updated_sleepers += u64::from(is_unverified);
            match (is_unverified, order(&step.after)) {
                (true, _) if !is_last => Err("got its version untried before the last cohort"),
                (false, None) => Err("must prove its version, but is not woken"),
                _ => Ok(()),
            }
        }
        _ => Ok(()),
    }
}
