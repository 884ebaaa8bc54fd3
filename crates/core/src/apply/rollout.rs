//! Commands about roll-outs that callers and agents cause, and what other commands mean for roll-outs.

use super::applier::{Applier, CommandResult};
use crate::model::rollout::{
    IdleReport, Member, MemberStatus, ReadyReport, Relapse, Rollout, RolloutCommand, RolloutControl, RolloutRetry, RolloutState,
};
use crate::model::sleep::Order;
use crate::model::{ClusterId, Desired, Done, FeatureLevel, Name, Tenant, TenantId, Trouble, TroubleKind};
use crate::rules::reporting_cluster;
use crate::rules::rollout::{
    Evidence, Progress, check_rollout_control, evidence, is_stopped_by_move, is_troubled, keeps_awake, member_becoming_idle,
    member_becoming_ready, proves_version, reports_readiness, silent_cluster, soaking_members,
};
use crate::state::State;

impl Applier<'_> {
    pub(super) fn rollout(&mut self, command: &RolloutCommand) -> CommandResult {
        match command {
            RolloutCommand::Start(start) => self.start_rollout(start, false),
            RolloutCommand::Retry(RolloutRetry::V1(start)) => self.start_rollout(start, true),
            RolloutCommand::Control { class, control } => self.control_rollout(class, *control),
            RolloutCommand::Ready(report) => self.report_ready(report),
            RolloutCommand::Idle(IdleReport::V1(report)) => self.report_idle(report),
            RolloutCommand::Override { spec, expected } => self.update_tenant(spec, *expected),
            RolloutCommand::Step { class, rollout, steps } => self.step_rollout(class, *rollout, steps),
        }
    }

    fn control_rollout(&mut self, class: &Name, control: RolloutControl) -> CommandResult {
        let (rollout, mut next) = check_rollout_control(self.state, class, control)?;
        if next == rollout.state {
            return Ok(Done::Changed { revision: rollout.id });
        }
        let mut rollout = rollout.clone();
        // Only a stop shows the failures to the operator, so the end of a pause accepts none.
        let ends_pause = rollout.state != RolloutState::Stopped && self.state.level() >= FeatureLevel::FAILED_VERSIONS;
        if next == RolloutState::Running && ends_pause {
            if Progress::of(self.state, &rollout).has_too_many_failures() {
                next = RolloutState::Stopped;
            }
        } else if next == RolloutState::Running {
            self.accept_failures(&rollout);
            rollout.cohort = cohort_to_resume(self.state, &rollout);
        } else if next == RolloutState::Aborted {
            self.record_failure(&rollout, false);
        }
        self.set_rollout_state(rollout, next);
        Ok(self.done())
    }

    /// Lets the members that have failed so far no longer count against the limit. A member that keeps crashing may be ready at the moment.
    fn accept_failures(&mut self, rollout: &Rollout) {
        let (class, now) = (&rollout.class, self.time());
        let accepted = self.state.members_of(class).filter_map(|(id, member)| {
            let mut accepted = member.clone();
            if let MemberStatus::Failed { counts, .. } = &mut accepted.status {
                *counts = false;
            }
            if let Some(relapse) = accepted.relapse.as_mut().filter(|relapse| now.since(relapse.since) >= rollout.options.ready_within) {
                relapse.is_accepted = true;
                if let MemberStatus::Changing { was_troubled, .. } = &mut accepted.status {
                    *was_troubled = true;
                }
            }
            (accepted != *member).then_some((id, accepted))
        });
        for (id, member) in accepted.collect::<Vec<_>>() {
            self.state.put_member(class, id, member);
        }
    }

    fn report_ready(&mut self, report: &ReadyReport) -> CommandResult {
        let cluster = reporting_cluster(self.state, &report.cluster, &report.uid)?.clone();
        for seen in &report.tenants {
            if proves_version(self.state, cluster.id, seen) {
                self.state.records.untried_versions.remove(&seen.id);
            }
            if let Some((class, member)) = member_becoming_ready(self.state, cluster.id, seen) {
                self.state.put_member(&class, seen.id, Member { status: MemberStatus::Ready { since: self.time() }, ..member });
                self.keep_awake(&class, seen.id);
            }
        }
        Ok(self.done())
    }

    /// Keeps a ready member awake for its soak time, unless an operator wants it to sleep.
    fn keep_awake(&mut self, class: &Name, id: TenantId) {
        let is_free = self.state.sleep_of(id).is_some_and(|sleep| !matches!(sleep.order, Some((_, Order::Sleep))));
        if let Some(by) = self.state.rollout_of(class.as_str()).filter(|it| is_free && keeps_awake(self.state, it)).map(|it| it.id) {
            self.set_order(id, Some((by, Order::Wake)));
        }
    }

    /// Ends the orders of [`Self::keep_awake`].
    pub(super) fn let_members_sleep(&mut self, rollout: &Rollout) {
        let state = &*self.state;
        let is_kept = |id: &TenantId| state.sleep_of(*id).is_some_and(|sleep| sleep.order == Some((rollout.id, Order::Wake)));
        let changed = state.members_of(&rollout.class).filter(|(_, member)| member.status != MemberStatus::Waiting);
        let kept: Vec<TenantId> = changed.map(|(id, _)| id).filter(is_kept).collect();
        if state.level() >= FeatureLevel::ADMITTED_SHARES {
            kept.into_iter().for_each(|id| self.set_order(id, None));
        }
    }

    fn report_idle(&mut self, report: &ReadyReport) -> CommandResult {
        let cluster = reporting_cluster(self.state, &report.cluster, &report.uid)?.clone();
        for seen in &report.tenants {
            if let Some((class, member)) = member_becoming_idle(self.state, cluster.id, seen) {
                self.state.put_member(&class, seen.id, Member { status: MemberStatus::Unverified, ..member });
            }
        }
        Ok(self.done())
    }

    /// Lets a roll-out wait again for a ready member whose cluster reports a trouble: a version may fail some time after its start.
    pub(super) fn doubt_readiness(&mut self, cluster: ClusterId, tenant: &Tenant, trouble: Option<&Trouble>) {
        let class = &tenant.spec.class;
        let Some((rollout, member)) = watched_member(self.state, tenant) else { return };
        let Some(binding) = tenant.phase.binding().filter(|binding| binding.cluster == cluster && is_troubled(trouble)) else { return };
        if matches!(member.status, MemberStatus::Ready { .. }) {
            let relapse = member.open_relapse(&rollout.options, self.time()).unwrap_or(Relapse { since: self.time(), is_accepted: false });
            let status = MemberStatus::Changing { since: relapse.since, was_troubled: relapse.is_accepted };
            let relapse = (self.state.level() >= FeatureLevel::FAILED_VERSIONS).then_some(relapse);
            let member = Member { status, place: Some((cluster, binding.shard)), relapse, ..member.clone() };
            self.state.put_member(class, tenant.id, member);
            // The trouble may be a slow stop, and only a start ends the doubt.
            self.give_order(tenant.id, Order::Wake);
        } else if member.status == MemberStatus::Unverified && self.is_blocked_at_start(tenant, trouble) {
            let status = MemberStatus::Changing { since: self.time(), was_troubled: false };
            let member = Member { status, place: None, ..member.clone() };
            self.state.put_member(class, tenant.id, member);
        }
    }

    /// Whether a tenant that was woken or placed after its change cannot run. A mere wait does not count: in a large class, some tenant is
    /// always starting, and the cohort would never end.
    fn is_blocked_at_start(&self, tenant: &Tenant, trouble: Option<&Trouble>) -> bool {
        let is_blocked = trouble.is_some_and(|trouble| trouble.kind == TroubleKind::Blocked && trouble.since == self.time());
        is_blocked && reports_readiness(self.state, tenant) && self.state.level() >= FeatureLevel::FAILED_VERSIONS
    }

    /// Takes back the readiness of a member that stops running before its soak time is over. The time begins again with its next report.
    /// A member that stops in trouble fails, because its stop must not hide a broken version.
    pub(super) fn interrupt_soak(&mut self, before: Option<&Tenant>, tenant: &Tenant) {
        let class = &tenant.spec.class;
        let Some((rollout, member)) = watched_member(self.state, tenant) else { return };
        if self.state.level() < FeatureLevel::FAILED_VERSIONS || (!tenant.phase.is_deleted() && reports_readiness(self.state, tenant)) {
            return;
        }
        let trouble = self.state.trouble_of(tenant.id).filter(|it| is_troubled(Some(it)));
        let status = match (&member.status, trouble) {
            (MemberStatus::Ready { .. }, _) if self.is_soaking(rollout, member, before) => MemberStatus::Unverified,
            (MemberStatus::Changing { was_troubled: false, .. }, Some(trouble)) => {
                MemberStatus::Failed { why: format!("stopped before it was ready: {}", trouble.why), counts: true }
            }
            _ => return,
        };
        let member = Member { status, relapse: None, ..member.clone() };
        self.state.put_member(class, tenant.id, member);
    }

    /// Fails a member that a caller gives another version during a trouble. Its rescue must not hide a broken version.
    pub(super) fn fail_rescued_member(&mut self, before: Option<&Tenant>, tenant: &Tenant) {
        let is_replaced = before.is_some_and(|before| before.spec.version != tenant.spec.version);
        let Some((rollout, member)) = watched_member(self.state, tenant).filter(|_| is_replaced) else { return };
        let is_awaited = matches!(member.status, MemberStatus::Changing { was_troubled: false, .. }) && !rollout.is_undo;
        let trouble = self.state.trouble_of(tenant.id).filter(|it| is_awaited && is_troubled(Some(it)));
        if let Some(trouble) = trouble.filter(|_| self.state.level() >= FeatureLevel::FAILED_VERSIONS) {
            let status = MemberStatus::Failed { why: format!("got another version before it was ready: {}", trouble.why), counts: true };
            self.state.put_member(&tenant.spec.class, tenant.id, Member { status, relapse: None, ..member.clone() });
        }
    }

    /// Waits again for a changed tenant that is woken or undeleted, if the roll-out has left it out or it has failed.
    pub(super) fn await_started_member(&mut self, before: Option<&Tenant>, tenant: &Tenant) {
        let (state, class) = (&*self.state, &tenant.spec.class);
        let is_stopped = |tenant: &Tenant| tenant.phase.is_deleted() || tenant.spec.desired != Desired::Running;
        let is_started = before.is_some_and(is_stopped) && !is_stopped(tenant) && state.level() >= FeatureLevel::FAILED_VERSIONS;
        let rollout = state.rollout_of(class.as_str()).filter(|_| is_started);
        let Some(rollout) = rollout.filter(|rollout| !rollout.state.has_ended() && rollout.has_changed(state, tenant)) else { return };
        let known = state.member_of(class, tenant.id);
        let was_troubled = match known.map(|member| &member.status) {
            None | Some(MemberStatus::Skipped(_)) => false,
            Some(MemberStatus::Failed { counts, .. }) => !counts,
            Some(MemberStatus::Waiting | MemberStatus::Changing { .. } | MemberStatus::Ready { .. } | MemberStatus::Unverified) => return,
        };
        let cohort = known.map_or(rollout.cohort, |member| member.cohort);
        let status = MemberStatus::Changing { since: self.time(), was_troubled };
        self.state.put_member(class, tenant.id, Member { cohort, place: None, checked: 0, status, relapse: None });
    }

    /// Waits again for a member that a move stops or starts. Both its soak time and its time to become ready begin again.
    pub(super) fn await_moved_member(&mut self, before: Option<&Tenant>, tenant: &Tenant) {
        let class = &tenant.spec.class;
        let Some((rollout, member)) = watched_member(self.state, tenant) else { return };
        let run = |tenant: &Tenant| (is_stopped_by_move(tenant), tenant.phase.binding().map(|binding| binding.cluster));
        if self.state.level() < FeatureLevel::FAILED_VERSIONS || before.is_none_or(|before| run(before) == run(tenant)) {
            return;
        }
        let (place, was_troubled) = match member.status {
            // The roll-out does not change this member any more, so the member takes no turn from the tenants of a shard.
            MemberStatus::Ready { .. } if self.is_soaking(rollout, member, before) => (None, false),
            MemberStatus::Changing { was_troubled, .. } => (member.place, was_troubled),
            MemberStatus::Waiting
            | MemberStatus::Ready { .. }
            | MemberStatus::Unverified
            | MemberStatus::Failed { .. }
            | MemberStatus::Skipped(_) => return,
        };
        let member = Member { status: MemberStatus::Changing { since: self.time(), was_troubled }, place, relapse: None, ..member.clone() };
        self.state.put_member(class, tenant.id, member);
    }

    /// Begins the soak time of a member again after a change of its values or secrets, which may restart its pods. If a member that was
    /// left alone tries the version, this happens only once, so that no owner can hold a roll-out up.
    pub(super) fn restart_soak_of_edited(&mut self, tenant: &Tenant) {
        let Some((rollout, member)) = watched_member(self.state, tenant) else { return };
        let is_left_alone = |other: &Member| other.place.is_some() && matches!(other.status, MemberStatus::Ready { .. });
        let counts = || member.place.is_some() || !self.state.members_of(&rollout.class).any(|(_, other)| is_left_alone(other));
        if self.state.level() >= FeatureLevel::FAILED_VERSIONS && self.is_soaking(rollout, member, None) && counts() {
            let member = Member { status: MemberStatus::Ready { since: self.time() }, place: None, ..member.clone() };
            self.state.put_member(&tenant.spec.class, tenant.id, member);
        }
    }

    /// Whether a ready member has not finished its soak time. In the present cohort, the time does not end while the cluster in which the
    /// tenant ran `before` this change is silent.
    fn is_soaking(&self, rollout: &Rollout, member: &Member, before: Option<&Tenant>) -> bool {
        let was_silent = member.cohort >= rollout.cohort && before.is_some_and(|before| silent_cluster(self.state, before).is_some());
        matches!(member.status, MemberStatus::Ready { since } if was_silent || since.after(rollout.options.soak) > self.time())
    }

    /// Begins the soak time of a cluster's members again when its silence ends: nothing shows that they have run meanwhile.
    pub(super) fn restart_soak(&mut self, cluster: ClusterId) {
        let (state, status) = (&*self.state, MemberStatus::Ready { since: self.time() });
        let mut restarted = Vec::new();
        for rollout in state.rollouts() {
            for (tenant, member) in soaking_members(state, rollout) {
                if tenant.is_served_by(cluster) {
                    restarted.push((rollout.class.clone(), tenant.id, Member { status: status.clone(), ..member.clone() }));
                }
            }
        }
        for (class, id, member) in restarted {
            self.state.put_member(&class, id, member);
        }
    }

    /// Pauses all running roll-outs after a restore.
    pub(super) fn pause_restored_rollouts(&mut self) {
        let running: Vec<Rollout> = self.state.rollouts().filter(|rollout| rollout.state == RolloutState::Running).cloned().collect();
        for rollout in running {
            self.set_rollout_state(rollout, RolloutState::Restored);
        }
    }

    pub(super) fn set_rollout_state(&mut self, rollout: Rollout, state: RolloutState) {
        self.keep_rollout(Rollout { state, state_since: self.time(), ..rollout });
    }

    /// Stores a roll-out whose cohort or state has changed.
    pub(super) fn keep_rollout(&mut self, rollout: Rollout) {
        self.let_members_sleep(&rollout);
        self.state.records.rollouts.insert(rollout.class.clone(), rollout);
    }
}

/// A tenant as a member of a roll-out that still follows whether its members are ready.
fn watched_member<'a>(state: &'a State, tenant: &Tenant) -> Option<(&'a Rollout, &'a Member)> {
    // The members of an aborted roll-out show whether its version may be rolled out again.
    let is_aborted = |rollout: &Rollout| rollout.state == RolloutState::Aborted && state.level() >= FeatureLevel::FAILED_VERSIONS;
    let rollout = state.rollout_of(tenant.spec.class.as_str()).filter(|rollout| !rollout.state.has_ended() || is_aborted(rollout))?;
    Some((rollout, state.member_of(&rollout.class, tenant.id)?))
}

/// The cohort with which a roll-out goes on. If it has stopped without a ready tenant, it would stop again in the same cohort, so the
/// operator's order releases the next cohort that has tenants.
fn cohort_to_resume(state: &State, rollout: &Rollout) -> u8 {
    let is_blocked = rollout.state == RolloutState::Stopped
        && Progress::of(state, rollout).all.changing == 0
        && evidence(state, rollout, state.time()) == Evidence::Missing;
    let waiting = state.members_of(&rollout.class).filter(|(_, member)| is_blocked && member.status == MemberStatus::Waiting);
    waiting.map(|(_, member)| member.cohort).filter(|cohort| *cohort > rollout.cohort).min().unwrap_or(rollout.cohort)
}
