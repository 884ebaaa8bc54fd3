//! Checks roll-outs: which tenants they change and when, and whether a tenant that counts as ready really has the new version.

use std::collections::BTreeSet;

use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::migration::Stage;
use roadstead_core::model::rollout::{FailureLimit, MemberStatus, Rollout, RolloutCommand, RolloutState};
use roadstead_core::model::{Command, Phase, Revision, Tenant, TenantId};
use roadstead_core::state::State;

use crate::fleet;
use crate::focus::FocusStats;
use crate::transition::Transition;

/// The data that the checks keep between entries.
#[derive(Debug, Default)]
pub struct RolloutChecks {
    /// Each version with which a tenant's workloads were ever applied in a cluster.
    applied: BTreeSet<(TenantId, String)>,
    /// The tenants that each roll-out has changed since the last restore.
    changed: BTreeSet<(Revision, TenantId)>,
}

impl RolloutChecks {
    /// Records that a cluster has applied a tenant's workloads.
    pub fn workloads_applied(&mut self, intent: &TenantIntent) {
        self.applied.insert((intent.id, intent.version.clone()));
    }

    /// Forgets which tenants were changed: a restore may undo the changes.
    pub fn incarnation_begins(&mut self) {
        self.changed.clear();
    }

    /// Checks an entry.
    ///
    /// # Errors
    /// The violated rule.
    pub fn check(&mut self, entry: &Transition<'_>, stats: &mut FocusStats) -> Result<(), String> {
        let has = |matches: fn(&RolloutCommand) -> bool| {
            entry.batch.commands.iter().any(|envelope| matches!(&envelope.command, Command::Rollout(command) if matches(command)))
        };
        let changes_version = |(was, is): &(&Tenant, &Tenant)| was.spec.class == is.spec.class && was.spec.version != is.spec.version;
        for (was, is) in entry.changed_tenants().filter(changes_version) {
            if has(|command| matches!(command, RolloutCommand::Step { .. })) {
                self.check_change(entry, was, is, stats).map_err(|rule| format!("a roll-out changed tenant {} {rule}", is.spec.name))?;
            } else if !has(|command| matches!(command, RolloutCommand::Override { .. })) {
                check_update(entry, was, is)?;
            }
        }
        for rollout in entry.after.rollouts() {
            let Some(was) = entry.before.rollout_of(rollout.class.as_str()).filter(|was| was.id == rollout.id) else { continue };
            self.check_readiness(entry, rollout)?;
            check_progress(&entry.after, was, rollout, stats)?;
        }
        Ok(())
    }

    fn check_change(&mut self, entry: &Transition<'_>, was: &Tenant, is: &Tenant, stats: &mut FocusStats) -> Result<(), String> {
        let (before, class) = (&entry.before, &is.spec.class);
        let (rollout, member) = before.rollout_of(class.as_str()).zip(before.member_of(class, is.id)).ok_or("which is no member")?;
        let shards = entry.after.members_of(class).filter(|(_, member)| matches!(member.status, MemberStatus::Changing { .. }));
        let shards: BTreeSet<_> = shards.filter_map(|(_, member)| member.place).collect();
        let shards_before = before.members_of(class).filter(|(_, member)| matches!(member.status, MemberStatus::Changing { .. }));
        let allowed_shards = shards_before.filter_map(|(_, member)| member.place).collect::<BTreeSet<_>>().len().max(1);
        let rules = [
            (rollout.state != RolloutState::Running, "although it does not run"),
            (member.cohort > rollout.cohort, "before its cohort"),
            (!self.changed.insert((rollout.id, is.id)), "a second time"),
            (!rollout.is_undo && is.spec.version != rollout.version, "to another version than its own"),
            (was.spec.values != is.spec.values || was.spec.desired != is.spec.desired, "and overwrote an update"),
            (fleet::refusal_of_values(&is.spec).is_some(), "to a version that refuses its values"),
            (
                matches!(was.phase, Phase::Moving(moving) if matches!(moving.stage, Stage::Quiesce | Stage::FinalCopy)),
                "during its last copy",
            ),
            (has_too_many_failures(before, rollout), "although too many tenants have failed"),
            (rollout.options.shard_by_shard && shards.len() > allowed_shards, "while it waits for another shard"),
        ];
        *(if rollout.is_undo { &mut stats.undone } else { &mut stats.rolled_out }) += 1;
        rules.into_iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, rule)| Err(rule.to_owned()))
    }

    fn check_readiness(&self, entry: &Transition<'_>, rollout: &Rollout) -> Result<(), String> {
        let is_ready =
            |state: &State, id| state.member_of(&rollout.class, id).is_some_and(|found| matches!(found.status, MemberStatus::Ready { .. }));
        let new = entry.after.members_of(&rollout.class).filter(|(id, _)| is_ready(&entry.after, *id) && !is_ready(&entry.before, *id));
        match new
            .filter_map(|(id, _)| entry.before.tenant_by_id(id))
            .find(|tenant| !self.applied.contains(&(tenant.id, tenant.spec.version.clone())))
        {
            Some(Tenant { spec, .. }) => {
                Err(format!("tenant {} counts as ready with {}, which no cluster has started", spec.name, spec.version))
            }
            None => Ok(()),
        }
    }
}

/// Checks that an ordinary update does not bring back a replaced version.
fn check_update(entry: &Transition<'_>, was: &Tenant, is: &Tenant) -> Result<(), String> {
    let is_first_change = entry.before.tenant_by_id(is.id).is_some_and(|known| known.spec == was.spec);
    if is_first_change && entry.before.rolled_out(is.id).is_some_and(|rolled| rolled.replaced.contains(&is.spec.version)) {
        return Err(format!("an update returned tenant {} to {}, which a roll-out had replaced", is.spec.name, is.spec.version));
    }
    Ok(())
}

/// Checks that a roll-out begins a cohort or ends only when no tenant is open and few enough have failed.
fn check_progress(state: &State, was: &Rollout, is: &Rollout, stats: &mut FocusStats) -> Result<(), String> {
    let enters = |next: RolloutState| was.state != next && is.state == next;
    stats.done_rollouts += u64::from(enters(RolloutState::Done));
    stats.stopped_rollouts += u64::from(enters(RolloutState::Stopped));
    if is.cohort == was.cohort && !enters(RolloutState::Done) {
        return Ok(());
    }
    let is_open = |status: &MemberStatus| {
        matches!(status, MemberStatus::Changing { .. }) || (*status == MemberStatus::Waiting && is.state == RolloutState::Done)
    };
    if let Some((id, member)) = state.members_of(&is.class).find(|(_, member)| is_open(&member.status)) {
        return Err(format!("the roll-out {} went on although tenant {id} is {:?}", is.id, member.status));
    }
    if has_too_many_failures(state, was) {
        return Err(format!("the roll-out {} went on although too many tenants have failed", is.id));
    }
    Ok(())
}

fn has_too_many_failures(state: &State, rollout: &Rollout) -> bool {
    let begun = state.members_of(&rollout.class).map(|(_, member)| member).filter(|member| member.cohort <= rollout.cohort);
    let statuses: Vec<_> = begun.map(|member| &member.status).filter(|status| !matches!(status, MemberStatus::Skipped(_))).collect();
    let failed = statuses.iter().filter(|status| matches!(status, MemberStatus::Failed { counts: true, .. })).count();
    match rollout.options.max_failing {
        FailureLimit::Share(share) => failed * 10_000 > usize::from(share.0) * statuses.len(),
        FailureLimit::Tenants(most) => failed > most as usize,
    }
}

/// A roll-out that still runs although it waits for no migration.
#[must_use]
pub fn unsettled(state: &State) -> Option<String> {
    let rollout = state.rollouts().find(|rollout| rollout.state == RolloutState::Running)?;
    let members = || state.members_of(&rollout.class);
    let waits_for_move = members().any(|(id, member)| member.status == MemberStatus::Waiting && state.migration_of(id).is_some());
    (!waits_for_move).then(|| format!("the roll-out does not end: {rollout:?}, {:?}", members().collect::<Vec<_>>()))
}
