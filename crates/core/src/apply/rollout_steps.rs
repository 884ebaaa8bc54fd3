//! The steps of a roll-out that the leader has decided. Other entries may have been applied since the decision, so each step is checked
//! again. A step that no longer holds is left out, and the leader decides again.

use std::collections::BTreeSet;

use super::applier::{Applier, CommandResult};
use crate::model::rollout::{Member, MemberStatus, ReleasedSleepers, RolledOut, Rollout, RolloutState, RolloutStep};
use crate::model::sleep::Order;
use crate::model::{ClusterId, FeatureLevel, Name, Rejection, Requests, Revision, ShardId, TenantId, TenantSpec};
use crate::rules::rollout::{Evidence, Prepared, Progress, evidence, has_trouble, is_broken, prepared, reports_readiness, stays_asleep};

type Shards = BTreeSet<(ClusterId, ShardId)>;

impl Applier<'_> {
    pub(super) fn step_rollout(&mut self, class: &Name, id: Revision, steps: &[RolloutStep]) -> CommandResult {
        let rollout = self.state.rollout_of(class.as_str()).filter(|rollout| rollout.id == id).ok_or(Rejection::Stale)?.clone();
        let mut shards = self.changing_shards(&rollout);
        for step in steps {
            match step {
                RolloutStep::Change { id, expected, requests } => _ = self.change_member(&rollout, *id, *expected, *requests, &mut shards),
                RolloutStep::Skip(id, why) => self.update_member(class, *id, |_| Some(MemberStatus::Skipped(why.clone()))),
                RolloutStep::Fail(id, why) => self.update_member(class, *id, |status| {
                    let MemberStatus::Changing { was_troubled, .. } = status else { return None };
                    Some(MemberStatus::Failed { why: why.clone(), counts: !was_troubled })
                }),
                RolloutStep::Unverify(id) => self.update_member(class, *id, |status| {
                    matches!(status, MemberStatus::Changing { .. } | MemberStatus::Failed { .. }).then_some(MemberStatus::Unverified)
                }),
                RolloutStep::Await(id) => {
                    let changing = MemberStatus::Changing { since: self.time(), was_troubled: false };
                    self.update_member(class, *id, |status| (*status == MemberStatus::Unverified).then_some(changing));
                    self.give_order(*id, Order::Wake);
                }
                RolloutStep::Backup(id) => self.prepare_member(&rollout, *id),
                RolloutStep::Remove(id) => _ = self.state.records.rollout_members.remove(&(class.clone(), *id)),
                RolloutStep::Stop | RolloutStep::BeginCohort(_) | RolloutStep::ReleaseSleepers | RolloutStep::Finish => {
                    self.advance_rollout(&rollout, step)
                }
            }
        }
        Ok(self.done())
    }

    /// The shards in which members are changing; `None` if the roll-out may change several shards at once.
    fn changing_shards(&self, rollout: &Rollout) -> Option<Shards> {
        (rollout.options.shard_by_shard && self.state.level() >= FeatureLevel::ONE_SHARD_AT_A_TIME).then(|| {
            let changing =
                self.state.members_of(&rollout.class).filter(|(_, member)| matches!(member.status, MemberStatus::Changing { .. }));
            changing.filter_map(|(_, member)| member.place).collect()
        })
    }

    /// Gives a waiting member its version, and adds its shard to `shards`. Returns `None` if the step no longer holds.
    fn change_member(
        &mut self,
        rollout: &Rollout,
        id: TenantId,
        expected: Revision,
        requests: Requests,
        shards: &mut Option<Shards>,
    ) -> Option<()> {
        let is_due = |member: &&Member| member.status == MemberStatus::Waiting && member.cohort <= rollout.cohort;
        let member = self.state.member_of(&rollout.class, id).filter(is_due).filter(|_| rollout.state == RolloutState::Running)?.clone();
        let tenant = self.state.tenant_by_id(id)?;
        let place = tenant.phase.binding().map(|binding| (binding.cluster, binding.shard));
        let starts = reports_readiness(self.state, &tenant) && !stays_asleep(self.state, rollout, id);
        let limited = shards.as_mut().zip(place).filter(|_| starts);
        if limited.as_ref().is_some_and(|(shards, place)| !shards.is_empty() && !shards.contains(place)) {
            return None;
        }
        let Ok(Prepared::Yes(backup)) = prepared(self.state, rollout, &tenant, self.time()) else { return None };
        let version = rollout.version_for(self.state, &tenant)?.to_owned();
        let rolled = RolledOut::after(self.state.rolled_out(id), rollout, &tenant.spec.version, &version);
        self.update_tenant(&TenantSpec { version, requests, ..tenant.spec.clone() }, Some(expected)).ok()?;
        self.state.records.rolled_out.insert(id, rolled);
        self.keep_backup_for_undo(&tenant, backup);
        // A corrected version has to repair the tenants that the failed version broke, so their failures count.
        let was_troubled = has_trouble(self.state, id) && !is_broken(self.state, &tenant);
        let changing = MemberStatus::Changing { since: self.time(), was_troubled };
        let status = if starts { changing } else { MemberStatus::Unverified };
        // Also a tenant that is recorded as awake may have fallen asleep since its last report.
        if starts {
            self.give_order(id, Order::Wake);
        }
        if let Some((shards, place)) = limited {
            shards.insert(place);
        }
        self.state.put_member(&rollout.class, id, Member { place, status, ..member });
        Some(())
    }

    /// Gives a member the status that `next` returns for its present status, if any.
    pub(super) fn update_member(&mut self, class: &Name, id: TenantId, next: impl FnOnce(&MemberStatus) -> Option<MemberStatus>) {
        if let Some(member) = self.state.member_of(class, id)
            && let Some(status) = next(&member.status)
        {
            let member = Member { status, ..member.clone() };
            self.state.put_member(class, id, member);
        }
    }

    /// Takes a step that concerns the whole roll-out.
    fn advance_rollout(&mut self, rollout: &Rollout, step: &RolloutStep) {
        if rollout.state != RolloutState::Running {
            return;
        }
        let progress = Progress::of(self.state, rollout);
        let is_settled = progress.is_settled(self.time());
        let is_settled_with = |shown: Evidence| is_settled && evidence(self.state, rollout, self.time()) == shown;
        if *step == RolloutStep::Stop && (progress.must_stop() || is_settled_with(Evidence::Missing)) {
            self.set_rollout_state(rollout.clone(), RolloutState::Stopped);
        } else if *step == RolloutStep::BeginCohort(rollout.cohort + 1) && is_settled_with(Evidence::Sufficient) {
            let state_since = if self.state.level() >= FeatureLevel::SLEEP { self.time() } else { rollout.state_since };
            self.keep_rollout(Rollout { cohort: rollout.cohort + 1, state_since, ..rollout.clone() });
        } else if *step == RolloutStep::ReleaseSleepers && is_settled && progress.all.ready > 0 {
            self.state.records.released_sleepers.insert(rollout.class.clone(), ReleasedSleepers::V1);
            self.let_members_sleep(rollout);
        } else if *step == RolloutStep::Finish && is_settled && progress.all.waiting == 0 {
            self.set_rollout_state(rollout.clone(), RolloutState::Done);
        }
    }
}
