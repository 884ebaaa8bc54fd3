//! The leader's next steps in a roll-out.
//!
//! The leader first judges the members that it has changed. It changes further members only when there is nothing left to judge, so every
//! known failure counts before the next change.

use std::collections::BTreeMap;

use super::evidence::TIME_TO_PROVE;
use super::select::spec_with;
use super::sleepers::{Reached, held_sleepers, once_awake, stays_asleep};
use super::unstarted::{Wakes, must_start};
use super::versions::fingerprint;
use super::{
    Evidence, Prepared, Progress, evidence, is_broken, is_stopped_by_move, is_troubled, prepared, reports_readiness, silent_cluster,
};
use crate::model::migration::Stage;
use crate::model::rollout::{Member, MemberStatus, Rollout, RolloutState, RolloutStep, Skip};
use crate::model::{ClusterId, Desired, EventKind, FeatureLevel, Kind, Phase, Rejection, Tenant, TenantId, Timestamp, TroubleKind};
use crate::rules::migration::{UpdateWait, version_wait};
use crate::state::State;

/// The maximum number of members in a cluster that are changed and not ready yet. Agents have the same limit
/// ([`crate::reconcile::Limits::max_changing`]), so a member's time does not run out while it waits for the agent.
pub const MAX_CHANGING_PER_CLUSTER: usize = 20;
/// The maximum number of steps in one command: some milliseconds of work.
const MAX_STEPS: usize = 256;

/// When the leader last saw each cluster as silent. Not replicated.
pub(crate) type Silences = BTreeMap<ClusterId, Timestamp>;

/// Why a tenant cannot be changed at present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delay {
    /// The tenant's move is in the way; [`move_wait`] says why. A move can take a day, so later cohorts do not wait for the tenant.
    Moves,
    /// The agent of this cluster is silent, and could not report whether the version works. Later cohorts wait.
    Silent(ClusterId),
}

/// Why a waiting member cannot be changed at present; `None` if it can.
#[must_use]
pub fn delay(state: &State, tenant: &Tenant) -> Option<Delay> {
    if move_wait(state, tenant).is_some() {
        return Some(Delay::Moves);
    }
    silent_cluster(state, tenant).map(Delay::Silent)
}

/// Why the move of a waiting member keeps it from getting its version; `None` if no move is in the way.
#[must_use]
pub fn move_wait(state: &State, tenant: &Tenant) -> Option<UpdateWait> {
    let rollout = state.rollout_of(tenant.spec.class.as_str())?;
    let wait = version_wait(state, tenant, rollout.version_for(state, tenant)?);
    wait.or_else(|| (!rollout.is_undo && is_starting(state, tenant)).then_some(UpdateWait::Start))
}

/// Whether a move is starting a tenant, and nothing shows that the tenant needs another version for that.
fn is_starting(state: &State, tenant: &Tenant) -> bool {
    let Phase::Moving(moving) = &tenant.phase else { return false };
    let has_failed = state.migration_of(tenant.id).is_some_and(|record| record.is_rescue(moving))
        || state.trouble_of(tenant.id).is_some_and(|trouble| trouble.kind == TroubleKind::Blocked);
    moving.stage == Stage::Activate && reports_readiness(state, tenant) && !has_failed && !is_broken(state, tenant)
}

/// Whether a running roll-out would change a tenant now, if the tenant did not move.
pub(crate) fn holds_rollout_back(state: &State, tenant: &Tenant) -> bool {
    let class = &tenant.spec.class;
    let Some((rollout, member)) = state.rollout_of(class.as_str()).zip(state.member_of(class, tenant.id)) else { return false };
    let is_due = rollout.state == RolloutState::Running && member.status == MemberStatus::Waiting && member.cohort <= rollout.cohort;
    is_due && move_wait(state, tenant).is_some()
}

/// Whether a tenant is down, and the copy of its volumes keeps a roll-out from changing it. [`crate::apply`] uses this function, so its
/// results never change.
pub(crate) fn holds_repair_back(state: &State, tenant: &Tenant) -> bool {
    let is_copying = matches!(tenant.phase, Phase::Moving(moving) if moving.stage <= Stage::PreCopy);
    let trouble = state.trouble_of(tenant.id);
    let is_down = || trouble.is_some_and(|it| it.kind == TroubleKind::Blocked || it.kind == TroubleKind::Waits && is_broken(state, tenant));
    is_copying && state.level() >= FeatureLevel::UPDATES_IN_MOVES && is_down() && holds_rollout_back(state, tenant)
}

/// The next steps of a roll-out that has not ended.
pub(crate) fn next_steps(state: &State, rollout: &Rollout, progress: &Progress, silences: &Silences, now: Timestamp) -> Vec<RolloutStep> {
    let is_running = rollout.state == RolloutState::Running;
    if is_running && progress.must_stop() {
        return vec![RolloutStep::Stop];
    }
    // Every write waits while these steps are chosen, so the members that wait for later cohorts are passed over only once.
    let is_reached = |member: &Member| member.status != MemberStatus::Waiting || member.cohort <= rollout.cohort;
    let reached = &Vec::from_iter(state.members_of(&rollout.class).filter(|(_, member)| is_reached(member)));
    let verdicts = reached.iter().filter_map(|member| judge(state, rollout, *member, silences, now));
    let verdicts: Vec<RolloutStep> = verdicts.take(MAX_STEPS).collect();
    if !verdicts.is_empty() || !is_running || progress.is_in_doubt() && !rollout.is_undo {
        return verdicts;
    }
    let held = held_sleepers(state, rollout, reached);
    let (steps, moving) = change_members(state, rollout, reached, &held, now);
    // Leave moving members behind only if another member has shown that the version works.
    let left_behind = held.len() as u32 + if progress.all.ready > 0 { moving } else { 0 };
    if !steps.is_empty() || progress.begun.waiting > left_behind || !progress.is_settled(now) {
        return steps;
    }
    let starting = troubled_starts(state, rollout, reached);
    if starting.len() > progress.max_failing.saturating_sub(progress.failing) as usize {
        return starting.into_iter().take(MAX_STEPS).map(RolloutStep::Await).collect();
    }
    if usize::from(rollout.cohort) + 1 < rollout.options.cohorts.len() {
        let is_unverified = |id| state.member_of(&rollout.class, id).is_some_and(|member| member.status == MemberStatus::Unverified);
        return match evidence(state, rollout, now) {
            Evidence::Sufficient if now < progress.canaries_soaked_at => Vec::new(),
            Evidence::Sufficient => vec![RolloutStep::BeginCohort(rollout.cohort + 1)],
            Evidence::Awaited(id) if is_unverified(id) => vec![RolloutStep::Await(id)],
            Evidence::Awaited(_) => wake_one(state, rollout, reached, held, now),
            Evidence::Missing => vec![RolloutStep::Stop],
        };
    }
    match progress.all.waiting as usize {
        0 => vec![RolloutStep::Finish],
        waiting if waiting > held.len() => Vec::new(),
        _ if progress.all.ready > 0 => vec![RolloutStep::ReleaseSleepers],
        _ => wake_one(state, rollout, reached, held, now),
    }
}

/// Tries the version on one of the `held` sleepers, because no other tenant shows that it works.
fn wake_one(state: &State, rollout: &Rollout, reached: &Reached<'_>, mut held: Vec<TenantId>, now: Timestamp) -> Vec<RolloutStep> {
    let is_last = usize::from(rollout.cohort) + 1 == rollout.options.cohorts.len();
    let counts = |id| is_last || state.member_of(&rollout.class, id).is_some_and(|member| member.cohort == rollout.cohort);
    let can_start = |id| state.tenant_by_id(id).is_some_and(|tenant| delay(state, &tenant).is_none());
    let Some(chosen) = held.iter().position(|id| counts(*id) && can_start(*id)) else { return Vec::new() };
    held.remove(chosen);
    change_members(state, rollout, reached, &held, now).0
}

/// The unverified members that were woken or placed since, and are not ready. In a large class, some tenant is always starting, so the
/// roll-out waits for them only if their failure would stop it.
fn troubled_starts(state: &State, rollout: &Rollout, reached: &Reached<'_>) -> Vec<TenantId> {
    let unverified = reached.iter().copied().filter(|(_, member)| member.status == MemberStatus::Unverified);
    let troubled =
        unverified.map(|(id, _)| id).filter(|id| state.level() >= FeatureLevel::FAILED_VERSIONS && is_troubled(state.trouble_of(*id)));
    let starts = |tenant: Tenant| !tenant.phase.is_deleted() && reports_readiness(state, &tenant) && rollout.has_changed(state, &tenant);
    troubled.filter(|id| state.tenant_by_id(*id).is_some_and(starts)).collect()
}

/// The step for a changed member; `None` if it is ready, or the roll-out keeps waiting for it.
fn judge(state: &State, rollout: &Rollout, (id, member): (TenantId, &Member), silences: &Silences, now: Timestamp) -> Option<RolloutStep> {
    let since = match member.status {
        MemberStatus::Changing { since, .. } => Some(since),
        // Neither a deletion nor another version refutes a failure.
        MemberStatus::Failed { counts: true, .. } if state.tenant_by_id(id).is_some() => return None,
        MemberStatus::Failed { .. } => None,
        // Another version removes this record. Testing the record first saves reading most tenants.
        MemberStatus::Ready { .. } | MemberStatus::Unverified if state.rolled_out(id).is_none_or(|rolled| rolled.by != rollout.id) => {
            return state.tenant_by_id(id).filter(|tenant| !tenant.phase.is_deleted()).map(|_| RolloutStep::Skip(id, Skip::Edited));
        }
        MemberStatus::Waiting | MemberStatus::Ready { .. } | MemberStatus::Unverified | MemberStatus::Skipped(_) => return None,
    };
    let Some(tenant) = state.tenant_by_id(id).filter(|tenant| !tenant.phase.is_deleted()) else {
        return Some(leave_out(state, rollout, id, member));
    };
    if !rollout.has_changed(state, &tenant) {
        return Some(RolloutStep::Skip(id, Skip::Edited));
    }
    // A failure stays if the tenant stops, because nothing has refuted it.
    let since = since?;
    if let Some(restore) = state.restore_of(id).filter(|_| rollout.is_undo && rollout.options.backup) {
        return (!restore.error.is_empty()).then(|| RolloutStep::Fail(id, format!("its backup cannot be written: {}", restore.error)));
    }
    if !reports_readiness(state, &tenant) {
        // A tenant that has lost its cluster must prove the version in its next one, unless it finds none in time.
        let is_between_clusters = tenant.spec.desired == Desired::Running
            && matches!(tenant.phase, Phase::Pending { since: lost } if lost >= since && now.since(lost) < rollout.options.ready_within);
        return (!is_between_clusters).then_some(RolloutStep::Unverify(id));
    }
    let trouble = state.trouble_of(id);
    if let Some(blocked) = trouble.filter(|known| is_troubled(trouble) && known.kind != TroubleKind::Waits && known.since >= since) {
        return Some(RolloutStep::Fail(id, blocked.why.clone()));
    }
    // Silence is no failure: the member's time begins again when its agent reports again.
    let silent_until = silences.get(&tenant.phase.binding()?.cluster).copied().unwrap_or_default();
    // The same holds for a move that has stopped the tenant: the time begins again when the move starts the tenant,
    // or when the tenant gets a new place.
    let restarted = match tenant.phase {
        _ if is_stopped_by_move(&tenant) => now,
        Phase::Moving(moving) if moving.stage == Stage::Activate => state.migration_of(id).map_or(since, |migration| migration.stage_since),
        _ => state.events_of(id).0.iter().rfind(|it| matches!(it.kind, EventKind::Placed { .. })).map_or(since, |placed| placed.time),
    };
    let within = rollout.options.ready_within;
    let patience = TIME_TO_PROVE.min(state.policy().spec.silent_after);
    let limit = if trouble.is_none() && member.relapse.is_none() { within.max(patience) } else { within };
    (now.since(since.max(silent_until).max(restarted)) >= limit).then(|| {
        let cause = trouble.map_or_else(|| without_trouble(&tenant, member), |trouble| format!(": {}", trouble.why));
        let after = if member.relapse.is_some() { " of its first trouble, or not for long" } else { "" };
        RolloutStep::Fail(id, format!("not ready within {within}{after}{cause}"))
    })
}

/// The probable cause if a member runs without a trouble, but is not reported as ready.
fn without_trouble(tenant: &Tenant, member: &Member) -> String {
    let runs = matches!(tenant.phase, Phase::Bound { running: true, .. }) && member.relapse.is_none();
    if runs { "; one of its Jobs may still run, or it may be scaled to zero".to_owned() } else { String::new() }
}

/// The step for a member whose tenant was deleted. If a cohort loses all its tenants, they stay as skipped members: a cohort without members
/// would pass for one whose tenants have the version already.
fn leave_out(state: &State, rollout: &Rollout, id: TenantId, member: &Member) -> RolloutStep {
    let is_last = usize::from(member.cohort) + 1 == rollout.options.cohorts.len();
    let mut cohort = state.members_of(&rollout.class).filter(|(_, other)| other.cohort == member.cohort);
    if is_last || cohort.any(|(id, _)| state.tenant_by_id(id).is_some_and(|tenant| !tenant.phase.is_deleted())) {
        return RolloutStep::Remove(id);
    }
    let name = state.tenant_by_id(id).map_or_else(|| id.to_string(), |tenant| tenant.spec.name.to_string());
    RolloutStep::Skip(id, Skip::Refused(Rejection::InUse { kind: Kind::Tenant, name, problem: "it was deleted".to_owned() }))
}

/// The steps for waiting members of the cohorts that have begun, and the number of such members that move. `held` is sorted, and left out.
fn change_members(state: &State, rollout: &Rollout, reached: &Reached<'_>, held: &[TenantId], now: Timestamp) -> (Vec<RolloutStep>, u32) {
    let members = || reached.iter().copied();
    let mut waiting: Vec<_> = members().filter(|(_, member)| member.status == MemberStatus::Waiting).collect();
    waiting.retain(|(id, _)| held.binary_search(id).is_err());
    let changing =
        || members().filter(|(_, member)| matches!(member.status, MemberStatus::Changing { .. })).filter_map(|(_, member)| member.place);
    let mut busy = BTreeMap::<ClusterId, usize>::new();
    changing().for_each(|(cluster, _)| *busy.entry(cluster).or_default() += 1);
    let mut only_shard = None;
    if rollout.options.shard_by_shard {
        waiting.sort_by_key(|(_, member)| member.place);
        only_shard = changing().min();
    }
    let failed: Vec<_> = state.failed_versions_of(&rollout.class).map(|(_, failed)| failed).collect();
    let was_broken = |id: TenantId| failed.iter().any(|failed| failed.is_unready(id));
    waiting.sort_by_cached_key(|(id, _)| !was_broken(*id));
    // Healthy tenants wait for those that a failed version has broken, and for the canaries of a replaced roll-out.
    let is_taken_over = |member: &Member, since| member.cohort > rollout.cohort || since < rollout.started_at;
    let mut is_on_trial = members().any(|(id, member)| match member.status {
        MemberStatus::Changing { since, was_troubled } => was_broken(id) || is_taken_over(member, since) && !was_troubled,
        MemberStatus::Ready { since } => is_taken_over(member, since) && now < since.after(rollout.options.soak),
        MemberStatus::Waiting | MemberStatus::Unverified | MemberStatus::Failed { .. } | MemberStatus::Skipped(_) => false,
    });
    let (mut steps, mut moving, mut wakes) = (Vec::new(), 0, Wakes::default());
    for (id, member) in waiting {
        let has_turn = |place: Option<(ClusterId, _)>| {
            let is_free = |cluster| busy.get(&cluster).is_none_or(|busy| *busy < MAX_CHANGING_PER_CLUSTER);
            place.is_none_or(|place| is_free(place.0) && only_shard.is_none_or(|only| only == place))
        };
        // The stored place saves reading most tenants. The tenant may have moved since, so its present place is checked too.
        if steps.len() >= MAX_STEPS || !has_turn(member.place) {
            continue;
        }
        let Some(tenant) = state.tenant_by_id(id).filter(|tenant| !tenant.phase.is_deleted()) else {
            steps.push(leave_out(state, rollout, id, member));
            continue;
        };
        let place = tenant.phase.binding().map(|binding| (binding.cluster, binding.shard));
        match delay(state, &tenant) {
            Some(Delay::Moves) => moving += 1,
            None if has_turn(place) && (!is_on_trial || rollout.is_undo || was_broken(id)) => {
                is_on_trial |= was_broken(id) && !stays_asleep(state, rollout, id);
                let starts_first = must_start(state, rollout, &tenant, now);
                steps.extend(match (change(state, rollout, member, &tenant), prepared(state, rollout, &tenant, now)) {
                    (step @ RolloutStep::Skip(..), _) if state.restore_of(id).is_none() => Some(step),
                    _ if starts_first => wakes.wake(state, &tenant),
                    (step, Ok(Prepared::Yes(_))) if reports_readiness(state, &tenant) && !was_broken(id) => {
                        once_awake(state, rollout, &tenant, step)
                    }
                    (step, Ok(Prepared::Yes(_))) => Some(step),
                    (_, Ok(Prepared::Needs(_))) if rollout.is_undo => {
                        let is_busy = place.is_some_and(|place| busy.contains_key(&place.0));
                        wakes.admit_restore(state, &tenant, is_busy).then_some(RolloutStep::Backup(id))
                    }
                    (_, Ok(Prepared::Needs(_))) => Some(RolloutStep::Backup(id)),
                    (_, Ok(Prepared::Waits)) => None,
                    (_, Err(why)) => Some(RolloutStep::Skip(id, Skip::Refused(why))),
                });
                if let Some(place) =
                    place.filter(|_| starts_first || reports_readiness(state, &tenant) && !stays_asleep(state, rollout, id))
                {
                    *busy.entry(place.0).or_default() += 1;
                    only_shard = rollout.options.shard_by_shard.then_some(place);
                }
            }
            Some(Delay::Silent(_)) | None => {}
        }
    }
    (steps, moving)
}

/// Changes a member, or skips it if it cannot get its version any more.
fn change(state: &State, rollout: &Rollout, member: &Member, tenant: &Tenant) -> RolloutStep {
    let Some(version) = rollout.version_for(state, tenant).filter(|_| member.checked == fingerprint(&tenant.spec)) else {
        return RolloutStep::Skip(tenant.id, Skip::Edited);
    };
    match spec_with(state, state.ledger(), tenant, version) {
        Ok(spec) => RolloutStep::Change { id: tenant.id, expected: tenant.changed, requests: spec.requests },
        Err(rejection) => RolloutStep::Skip(tenant.id, Skip::Refused(rejection)),
    }
}
