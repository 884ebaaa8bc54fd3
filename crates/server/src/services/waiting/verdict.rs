//! Decides whether a change of a tenant is carried out. It has no I/O, and takes the time as an argument.

use std::time::Instant;

use roadstead_api::v1::trouble::{Cause, Kind};
use roadstead_api::v1::verdict::{Reason, Result as Outcome};
use roadstead_api::v1::wait_tenants_request::Goal;
use roadstead_api::v1::{self, TenantState};
use roadstead_core::model::{Name, Revision, TenantEvent};
use roadstead_wire::tenant_state::{SETTLE_TIME, has_desired_state, is_deleted, state_of};
use roadstead_wire::values::revision;

use super::proof::{Answer, Proof};
use super::superseded::{Overturned, loss, next_restore, overturned};

/// The cause of a result, and a message for people.
pub(super) type Finding = (Reason, String);

/// The change that a caller waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Awaited {
    pub(super) goal: Goal,
    pub(super) revision: Revision,
    /// False if the caller has named no revision, and waits for the tenants as they are.
    pub(super) is_named: bool,
}

/// What the service knows about a tenant that existed at the awaited change.
#[derive(Debug)]
pub(super) struct Seen<'a> {
    pub(super) tenant: &'a v1::Tenant,
    pub(super) events: &'a [TenantEvent],
    /// Whether the agent of the tenant's cluster has reported to the present leader.
    pub(super) is_heard: bool,
    /// See [`roadstead_class::Class::is_proved_by_readiness`].
    pub(super) is_proved_by_readiness: bool,
    /// The awaited secret, if running pods may lack its change.
    pub(super) unread_secret: Option<&'a Name>,
    /// See [`roadstead_core::rules::backup::why_request_waits`].
    pub(super) backup_delay: Option<(&'static str, bool)>,
    /// The target of the awaited restore, unless the tenant is there, and whether a move is queued or under way.
    pub(super) missed_target: Option<(&'a str, bool)>,
}

pub(super) fn outcome(reason: Reason) -> Outcome {
    match reason {
        Reason::Unspecified => Outcome::Reached,
        Reason::Pending | Reason::InProgress | Reason::Settling => Outcome::Waiting,
        Reason::AgentSilent | Reason::ServiceRestored | Reason::NotRestarted => Outcome::Unknown,
        Reason::NotReady | Reason::Blocked | Reason::VolumeLost | Reason::Deleted | Reason::Superseded | Reason::BackupFailed => {
            Outcome::Failed
        }
    }
}

pub(super) fn finding(reason: Reason, message: impl Into<String>) -> Finding {
    (reason, message.into())
}

pub(super) fn service_restored() -> Finding {
    finding(Reason::ServiceRestored, "the placement service was restored, and some clusters have not reported yet")
}

impl Seen<'_> {
    fn status(&self) -> &v1::TenantStatus {
        self.tenant.status.as_ref().expect("the service gives every tenant a status")
    }

    pub(super) fn has_warning(&self) -> bool {
        self.status().trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::Warning)
    }

    pub(super) fn judge(&self, awaited: Awaited, proof: &mut Proof, now: Instant) -> Finding {
        let (status, is_deleted) = (self.status(), is_deleted(self.tenant));
        let stopped = [TenantState::Asleep, TenantState::Stopping, TenantState::Hibernated, TenantState::Archived];
        proof.set_stopped(stopped.contains(&state_of(self.tenant)), now);
        proof.follow_troubles(self.events);
        proof.observe(self.is_heard && has_desired_state(self.tenant) && self.open_restore().is_none(), now);
        match awaited.goal {
            _ if status.restoring => service_restored(),
            Goal::BackedUp if let Some(ended) = self.backup(awaited.revision) => ended,
            Goal::Deleted if !is_deleted => finding(Reason::Superseded, "it is not deleted"),
            Goal::Unspecified | Goal::BackedUp if is_deleted => finding(Reason::Deleted, "it is deleted"),
            Goal::Unspecified if let Some(how) = overturned(self.events, awaited.revision, self.epoch()) => match how {
                Overturned::ChangedAgain => finding(Reason::Superseded, "a later change has replaced this one"),
                Overturned::Restored => finding(Reason::Superseded, "a later restore replaces its data"),
                Overturned::Aborted(why) => finding(Reason::BackupFailed, format!("its restore was aborted: {why}")),
                Overturned::Lost => finding(Reason::VolumeLost, "its cluster was given up after the restore, with the restored data"),
            },
            Goal::Deleted if status.phase() == v1::Phase::Retained => finding(Reason::Unspecified, "it is stopped; its volumes are kept"),
            _ if status.cluster_silent || !self.is_heard => finding(Reason::AgentSilent, "the agent of its cluster does not report"),
            Goal::Deleted => finding(Reason::InProgress, self.trouble_or("it is being stopped or removed")),
            Goal::BackedUp => match self.backup_delay {
                None => finding(Reason::InProgress, "the backup is not complete"),
                Some((why, true)) => finding(Reason::InProgress, format!("the backup is not complete: {why}")),
                Some((why, false)) => finding(Reason::Blocked, why),
            },
            Goal::Unspecified => self.desired_state(proof, now),
        }
    }

    fn epoch(&self) -> Option<Revision> {
        revision(self.status().binding.as_ref()?.epoch.as_ref()?)
    }

    fn trouble_or<'a>(&'a self, otherwise: &'a str) -> &'a str {
        self.status().trouble.as_ref().filter(|trouble| trouble.kind() != Kind::Warning).map_or(otherwise, |trouble| &trouble.why)
    }

    fn open_restore(&self) -> Option<&v1::Restore> {
        let restore = self.status().backup.as_ref()?.restore.as_ref();
        restore.filter(|it| matches!(it.stage(), v1::RestoreStage::Check | v1::RestoreStage::Save | v1::RestoreStage::Write))
    }

    /// How a backup that was requested at this revision has ended.
    fn backup(&self, requested: Revision) -> Option<Finding> {
        let backup = self.status().backup.as_ref()?;
        let answers = |at: Option<v1::Revision>| at.as_ref().and_then(revision) >= Some(requested);
        let made =
            backup.newest.as_ref().map(|newest| newest.revision).filter(|made| answers(*made)).map(|it| it.as_ref().and_then(revision));
        if loss(self.events, requested, self.epoch()).is_some_and(|lost| made.is_none_or(|made| made >= Some(lost))) {
            return Some(finding(Reason::BackupFailed, "its cluster was given up; only an earlier backup has its data"));
        }
        if let Some(made) = made {
            let is_too_late = next_restore(self.events, requested).is_some_and(|restore| made >= Some(restore));
            let late = || finding(Reason::Superseded, "a restore began first; the data that it has replaced is in a backup of its own");
            return Some(if is_too_late { late() } else { finding(Reason::Unspecified, "the backup is complete") });
        }
        answers(backup.error_revision).then(|| finding(Reason::BackupFailed, &backup.error))
    }

    fn desired_state(&self, proof: &Proof, now: Instant) -> Finding {
        let (status, state) = (self.status(), state_of(self.tenant));
        if state == TenantState::Pending {
            return finding(Reason::Pending, &status.reason);
        }
        match self.open_restore() {
            Some(restore) if !restore.error.is_empty() => return finding(Reason::BackupFailed, &restore.error),
            Some(_) => return finding(Reason::InProgress, self.trouble_or("it is being restored")),
            None => {}
        }
        if let Some(failure) = self.failure(proof, now) {
            return failure;
        }
        match self.missed_target {
            Some((target, true)) => return finding(Reason::InProgress, format!("it is restored, but has not moved to {target} yet")),
            Some((target, false)) => return finding(Reason::Blocked, format!("it is restored, but is not in {target}; see its events")),
            None => {}
        }
        let runs = state == TenantState::Running;
        if let Some(secret) = self.unread_secret.filter(|_| runs && has_desired_state(self.tenant)) {
            let next = "hibernate and resume the tenant, or give the secret `onChange: restart` in the class";
            return finding(Reason::NotRestarted, format!("the secret {secret} restarts no pod, so the pods may lack its change: {next}"));
        }
        if state == TenantState::Asleep && status.sleep.is_some_and(|sleep| sleep.order() == v1::SleepOrder::Wake) {
            return finding(Reason::InProgress, self.trouble_or("its agent has not woken it yet"));
        }
        if runs && status.sleep.is_some_and(|sleep| sleep.order() == v1::SleepOrder::Sleep) {
            return finding(Reason::InProgress, "its agent has not answered the order to sleep yet");
        }
        let needs_time = match (proof.change, state) {
            (None, _) => runs && !self.is_proved_by_readiness,
            // A sleeper may have woken just now, and run its old pods.
            (Some(_), TenantState::Running | TenantState::Asleep) => true,
            // A tenant that is stopped while it starts has the phase of a stopped tenant at once. Only a later change of its record is a report.
            (Some(change), _) => self.tenant.revision.as_ref().and_then(revision) <= Some(change),
        };
        match proof.answer() {
            None => finding(Reason::InProgress, "its agent has not confirmed the change yet"),
            Some(Answer::Silent(why)) => finding(Reason::AgentSilent, why),
            Some(Answer::Differs(why)) => finding(Reason::InProgress, self.trouble_or(why)),
            Some(Answer::Same) if !has_desired_state(self.tenant) => {
                finding(Reason::InProgress, self.trouble_or("its agent has not reported the desired state yet"))
            }
            Some(Answer::Same) if needs_time && !proof.is_settled(runs && self.has_warning(), now) => {
                finding(Reason::Settling, format!("it must keep its state for {} s", SETTLE_TIME.as_secs()))
            }
            Some(Answer::Same) if state == TenantState::Asleep => finding(Reason::Unspecified, "it sleeps, and starts at the next request"),
            Some(Answer::Same) => finding(Reason::Unspecified, if runs { "it runs" } else { "it is stopped" }),
        }
    }

    fn failure(&self, proof: &Proof, now: Instant) -> Option<Finding> {
        let status = self.status();
        let trouble = status.trouble.as_ref().filter(|_| !has_desired_state(self.tenant) && proof.has_fresh_trouble(now))?;
        let reason = match (trouble.kind(), trouble.cause()) {
            // A move may bring old volumes back, unless it has already started the tenant in its target.
            (Kind::VolumeLost, _) => {
                let has_arrived = |it: &v1::TenantMove| matches!(it.stage(), v1::MigrationStage::Soak | v1::MigrationStage::Cleanup);
                status.r#move.as_ref().is_none_or(has_arrived).then_some(Reason::VolumeLost)?
            }
            // Until the objects are up to date, the trouble is that of the old pods.
            (Kind::Blocked, Cause::NotReadyInTime) => (proof.answer() == Some(&Answer::Same)).then_some(Reason::NotReady)?,
            (Kind::Blocked | Kind::SecretLost, _) => Reason::Blocked,
            (Kind::Unspecified | Kind::Waits | Kind::HeldBack | Kind::Warning, _) => return None,
        };
        Some(finding(reason, &trouble.why))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use roadstead_core::model::{EventKind, Incarnation, Principal, Timestamp};

    use super::*;

    const CHANGE: Revision = Revision { incarnation: Incarnation(0), index: 10 };

    fn tenant(phase: v1::Phase, trouble: Option<(Kind, Cause)>) -> v1::Tenant {
        let trouble = trouble.map(|(kind, cause)| v1::Trouble { kind: kind.into(), cause: cause.into(), ..Default::default() });
        let status = Some(v1::TenantStatus { phase: phase.into(), trouble, ..Default::default() });
        v1::Tenant { spec: Some(v1::TenantSpec::default()), status, ..Default::default() }
    }

    /// The reasons at once and after 8 s, for a tenant whose agent gives this answer. The first event has the awaited revision.
    fn reasons(tenant: &v1::Tenant, goal: Goal, answer: Answer, events: &[EventKind]) -> [Reason; 2] {
        let event = |(index, kind): (u64, &EventKind)| {
            let (revision, principal) = (Revision { index, ..CHANGE }, Principal::new("client:shop").unwrap());
            TenantEvent { time: Timestamp::default(), revision, principal, kind: kind.clone() }
        };
        let (events, start) = (Vec::from_iter((CHANGE.index..).zip(events).map(event)), Instant::now());
        let mut proof = Proof::new(Some(CHANGE), start);
        proof.record(answer, start);
        let seen = Seen {
            tenant,
            events: &events,
            is_heard: true,
            is_proved_by_readiness: true,
            unread_secret: None,
            backup_delay: None,
            missed_target: None,
        };
        [Duration::ZERO, SETTLE_TIME]
            .map(|after| seen.judge(Awaited { goal, revision: CHANGE, is_named: true }, &mut proof, start + after).0)
    }

    #[test]
    fn a_running_tenant_has_reached_a_change_only_when_its_objects_are_up_to_date() {
        let with = |answer| reasons(&tenant(v1::Phase::Running, None), Goal::Unspecified, answer, &[]);
        assert_eq!(with(Answer::Differs(String::new())), [Reason::InProgress; 2]);
        assert_eq!(with(Answer::Silent(String::new())), [Reason::AgentSilent; 2]);
        assert_eq!(with(Answer::Same), [Reason::Settling, Reason::Unspecified]);
    }

    #[test]
    fn a_stopped_tenant_has_reached_a_change_although_its_agent_would_start_its_processes() {
        let in_state = |state: TenantState| {
            let mut tenant = tenant(v1::Phase::Placed, None);
            tenant.status.get_or_insert_default().set_state(state);
            reasons(&tenant, Goal::Unspecified, Answer::Differs(String::new()), &[])[1]
        };
        let states = [TenantState::Stopping, TenantState::Hibernated, TenantState::Asleep];
        assert_eq!(states.map(in_state), [Reason::InProgress, Reason::Unspecified, Reason::Unspecified]);
    }

    #[test]
    fn a_lost_volume_is_a_failure_unless_a_move_has_yet_to_start_the_tenant() {
        let in_stage = |stage: v1::MigrationStage| {
            let mut tenant = tenant(v1::Phase::Placed, Some((Kind::VolumeLost, Cause::Unspecified)));
            tenant.status.get_or_insert_default().r#move = Some(v1::TenantMove { stage: stage.into(), ..Default::default() });
            reasons(&tenant, Goal::Unspecified, Answer::Same, &[])[1]
        };
        assert_eq!([v1::MigrationStage::Activate, v1::MigrationStage::Soak].map(in_stage), [Reason::InProgress, Reason::VolumeLost]);
    }

    #[test]
    fn a_changed_sleeper_must_stay_asleep_until_a_wake_would_have_been_reported() {
        let mut sleeper = tenant(v1::Phase::Running, None);
        sleeper.status.get_or_insert_default().set_state(TenantState::Asleep);
        assert_eq!(reasons(&sleeper, Goal::Unspecified, Answer::Same, &[]), [Reason::Settling, Reason::Unspecified]);
    }

    #[test]
    fn a_trouble_from_before_the_change_does_not_fail_it() {
        let late = tenant(v1::Phase::Running, Some((Kind::Blocked, Cause::NotReadyInTime)));
        assert_eq!(reasons(&late, Goal::Unspecified, Answer::Differs(String::new()), &[]), [Reason::InProgress; 2]);
        assert_eq!(reasons(&late, Goal::Unspecified, Answer::Same, &[]), [Reason::InProgress, Reason::NotReady]);
    }

    #[test]
    fn a_backup_that_began_after_a_later_restore_is_not_the_requested_one() {
        let made_at = |index| {
            let newest = Some(v1::Backup { revision: Some(v1::Revision { incarnation: 0, index }), ..Default::default() });
            let mut tenant = tenant(v1::Phase::Running, None);
            tenant.status.get_or_insert_default().backup = Some(v1::BackupStatus { newest, ..Default::default() });
            reasons(&tenant, Goal::BackedUp, Answer::Same, &[EventKind::Running, EventKind::RestoreBegan(Timestamp::default())])[0]
        };
        assert_eq!([9, 10, 11].map(made_at), [Reason::InProgress, Reason::Unspecified, Reason::Superseded]);
    }

    #[test]
    fn a_deletion_is_reached_when_the_tenant_is_stopped() {
        let phases = [v1::Phase::Running, v1::Phase::Releasing, v1::Phase::Retained, v1::Phase::Purging];
        let found = phases.map(|phase| reasons(&tenant(phase, None), Goal::Deleted, Answer::Same, &[])[0]);
        assert_eq!(found, [Reason::Superseded, Reason::InProgress, Reason::Unspecified, Reason::InProgress]);
    }
}
