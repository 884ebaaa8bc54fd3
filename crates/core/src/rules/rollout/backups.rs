//! The backup before a member's change, and its restore in an undo. The member waits until either has happened.

use super::MAX_LISTED;
use super::versions::return_version;
use crate::model::backup::{BackupCommand, Point, RolloutWork};
use crate::model::rollout::{MemberStatus, Rollout, Skip, Start};
use crate::model::{Desired, FeatureLevel, Kind, Millis, Rejection, Tenant, TenantId, TenantSpec, Timestamp, in_use};
use crate::rules::backup::{check_backup, why_paused};
use crate::state::State;

/// A member that is not changed within this time after its backup, as in a pause, gets another one.
const FRESH_FOR: Millis = Millis::from_secs(60);

pub(crate) enum Prepared {
    /// The member may be changed. The backup is for its undo.
    Yes(Option<Point>),
    Needs(BackupCommand),
    Waits,
}

/// # Errors
/// The member must be skipped.
pub(crate) fn prepared(state: &State, rollout: &Rollout, tenant: &Tenant, now: Timestamp) -> Result<Prepared, Rejection> {
    if !rollout.options.backup || has_never_run(state, tenant) {
        return Ok(Prepared::Yes(None));
    }
    if state.restore_of(tenant.id).is_some() {
        return Ok(Prepared::Waits);
    }
    let request = request_for(state, tenant, rollout.is_undo)?;
    let Some((record, work)) = state.backups_of(tenant.id).zip(work_of(state, rollout, tenant.id)) else {
        return Ok(Prepared::Needs(request));
    };
    match (work.made, record.failure.as_ref().filter(|(at, _)| *at >= work.request)) {
        _ if rollout.is_undo => {
            Err(refusal(tenant, &format!("its restore was aborted: {}", record.restore.as_ref().map_or("", |it| &it.error))))
        }
        (_, Some((_, why))) => Err(refusal(tenant, &format!("its backup has failed: {why}"))),
        (Some(made), None) if now.since(made) > FRESH_FOR => Ok(Prepared::Needs(request)),
        (Some(_), None) => Ok(Prepared::Yes(record.newest.clone())),
        (None, None) => Ok(Prepared::Waits),
    }
}

fn work_of(state: &State, rollout: &Rollout, id: TenantId) -> Option<RolloutWork> {
    state.backups_of(id)?.extras.rollout.filter(|work| work.rollout == rollout.id)
}

fn has_never_run(state: &State, tenant: &Tenant) -> bool {
    let is_stopped =
        tenant.phase.binding().is_none() || tenant.spec.desired != Desired::Running && state.backup_policy(&tenant.spec).is_some();
    is_stopped && state.facts_of(tenant.id).is_none() && state.recovery_point(tenant.id).is_none()
}

fn refusal(tenant: &Tenant, problem: &str) -> Rejection {
    in_use(Kind::Tenant, tenant.spec.name.as_str(), problem)
}

fn request_for(state: &State, tenant: &Tenant, is_undo: bool) -> Result<BackupCommand, Rejection> {
    let request = if is_undo {
        // A restored service may have forgotten that this undo has happened.
        let diverged = state.trouble_of(tenant.id).filter(|it| it.undone_class_change().is_some());
        if let Some(trouble) = diverged.filter(|_| state.level() >= FeatureLevel::RESTORES_AFTER_MOVES) {
            return Err(refusal(tenant, &trouble.why));
        }
        let saved = state.backups_of(tenant.id).and_then(|it| it.extras.before_rollout.clone());
        let point = saved.filter(|point| Some(point.class.1.as_str()) == return_version(state, tenant));
        let lack = || refusal(tenant, "no `rollout --backup` has saved it; use `roadstead restore --at`, or undo without --restore");
        BackupCommand::Restore(tenant.spec.name.clone(), point.ok_or_else(lack)?)
    } else if let Some(why) = why_paused(state, tenant) {
        return Err(refusal(tenant, why));
    } else {
        BackupCommand::Request(tenant.spec.name.clone())
    };
    check_backup(state, &request).map(|()| request)
}

fn changes_store(state: &State, tenant: &Tenant, version: &str) -> bool {
    let next = TenantSpec { version: version.to_owned(), ..tenant.spec.clone() };
    state.backup_policy(&tenant.spec).zip(state.backup_policy(&next)).is_some_and(|(present, next)| present.store != next.store)
}

/// Skips the members for which it is clear from the start that they get no backup or no restore, so that a dry run shows them.
pub fn skip_without_backups(state: &State, start: &mut Start) {
    let mut listed = 0;
    for chosen in start.members.iter_mut().filter(|chosen| start.options.backup && chosen.skip.is_none()) {
        let is_lasting = |it: &Tenant| !has_never_run(state, it) && (start.is_undo || state.backup_policy(&it.spec).is_none());
        let Some(tenant) = state.tenant_by_id(chosen.id) else { continue };
        let leaves_store = (!start.is_undo && changes_store(state, &tenant, &start.version)).then(|| {
            refusal(
                &tenant,
                "this version has another store, so no undo could restore its backup; change the store in a roll-out of its own",
            )
        });
        if let Some(why) = leaves_store.or_else(|| is_lasting(&tenant).then(|| request_for(state, &tenant, start.is_undo).err())?) {
            listed += 1;
            chosen.skip = Some(if listed > MAX_LISTED { Skip::Unlisted } else { Skip::Refused(why) });
        }
    }
}

/// A member for whose backup or restore a roll-out waits.
#[must_use]
pub fn awaited_backup(state: &State, rollout: &Rollout) -> Option<Tenant> {
    let mut members = state.members_of(&rollout.class);
    state.tenant_by_id(members.find(|(id, member)| member.status == MemberStatus::Waiting && work_of(state, rollout, *id).is_some())?.0)
}

/// A sleeper whose restore waits for room, if no other step of the undo is due.
#[must_use]
pub fn awaited_room(state: &State, rollout: &Rollout) -> Option<Tenant> {
    let mut members = state.members_of(&rollout.class).take_while(|_| rollout.is_undo && rollout.options.backup);
    state.tenant_by_id(members.find(|(id, member)| member.status == MemberStatus::Waiting && state.is_asleep(*id))?.0)
}
