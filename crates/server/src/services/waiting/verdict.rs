//! Decides whether a change of a tenant is carried out. It has no I/O, and takes the time as an argument.

use std::time::Instant;

use roadstead_api::v1::trouble::{Cause, Kind};
use roadstead_api::v1::verdict::{Reason, Result as Outcome};
use roadstead_api::v1::wait_tenants_request::Goal;
use roadstead_api::v1::{self, TenantState};
use roadstead_core::model::{EventKind, Revision, SpecChange, TenantEvent};
use roadstead_wire::tenant_state::{has_desired_state, state_of};
use roadstead_wire::values::revision;

use super::proof::{Answer, Proof, SETTLE_TIME};

/// The cause of a result, and a message for people.
pub(super) type Finding = (Reason, String);

/// The change that a caller waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Awaited {
    pub(super) goal: Goal,
    pub(super) revision: Revision,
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
}

pub(super) fn outcome(reason: Reason) -> Outcome {
    match reason {
        Reason::Unspecified => Outcome::Reached,
        Reason::Pending | Reason::InProgress | Reason::Settling => Outcome::Waiting,
        Reason::AgentSilent | Reason::ServiceRestored => Outcome::Unknown,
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
        let (status, is_deleted) = (self.status(), self.is_deleted());
        let stopped = [TenantState::Asleep, TenantState::Stopping, TenantState::Hibernated, TenantState::Archived];
        proof.set_stopped(stopped.contains(&state_of(self.tenant)), now);
        proof.observe(self.is_heard && has_desired_state(self.tenant) && self.open_restore().is_none(), now);
        match awaited.goal {
            _ if status.restoring => service_restored(),
            Goal::BackedUp if let Some(ended) = self.backup(awaited.revision) => ended,
            Goal::Deleted if !is_deleted => finding(Reason::Superseded, "it is not deleted"),
            Goal::Unspecified | Goal::BackedUp if is_deleted => finding(Reason::Deleted, "it is deleted"),
            Goal::Unspecified if let Some(ended) = self.overturned(awaited.revision) => ended,
            _ if status.cluster_silent || !self.is_heard => finding(Reason::AgentSilent, "the agent of its cluster does not report"),
            Goal::Deleted if status.phase() == v1::Phase::Retained => finding(Reason::Unspecified, "it is stopped; its volumes are kept"),
            Goal::Deleted => finding(Reason::InProgress, self.trouble_or("it is being stopped or removed")),
            Goal::BackedUp => finding(Reason::InProgress, "the backup is not complete"),
            Goal::Unspecified => self.desired_state(proof, now),
        }
    }

    fn is_deleted(&self) -> bool {
        matches!(self.status().phase(), v1::Phase::Releasing | v1::Phase::Retained | v1::Phase::Purging)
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
        if backup.newest.as_ref().is_some_and(|newest| answers(newest.revision)) {
            return Some(finding(Reason::Unspecified, "the backup is complete"));
        }
        answers(backup.error_revision).then(|| finding(Reason::BackupFailed, &backup.error))
    }

    /// The later event that keeps the change at this revision from being carried out.
    fn overturned(&self, change: Revision) -> Option<Finding> {
        let later = || self.events.iter().filter(move |event| event.revision > change).map(|event| &event.kind);
        // A restore gives the tenant the backup's version.
        let restores = self.open_restore().is_some() || later().any(|kind| matches!(kind, EventKind::RestoreEnded(_)));
        let replaces = |it: &SpecChange| {
            matches!(it, SpecChange::Desired(_) | SpecChange::Values) || !restores && matches!(it, SpecChange::Class { .. })
        };
        later().find_map(|kind| match kind {
            EventKind::RestoreEnded(Err(why)) => Some(finding(Reason::BackupFailed, format!("its restore was aborted: {why}"))),
            EventKind::RestoreBegan(_) => Some(finding(Reason::Superseded, "a later restore replaces its data")),
            EventKind::SpecChanged(changes) if changes.iter().any(replaces) => {
                Some(finding(Reason::Superseded, "its version, values or desired state were changed again"))
            }
            _ => None,
        })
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
        let runs = state == TenantState::Running;
        // A tenant that is stopped while it starts has the phase of a stopped tenant at once. Only a later change of its record is a report.
        let needs_time = match (proof.change, runs) {
            (None, true) => !self.is_proved_by_readiness,
            (None, false) => false,
            (Some(_), true) => true,
            (Some(change), false) => state != TenantState::Asleep && self.tenant.revision.as_ref().and_then(revision) <= Some(change),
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
            // A move may bring old volumes back.
            (Kind::VolumeLost, _) => status.r#move.is_none().then_some(Reason::VolumeLost)?,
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

    use roadstead_core::model::{Incarnation, Principal, Timestamp};

    use super::*;

    const CHANGE: Revision = Revision { incarnation: Incarnation(0), index: 10 };

    fn tenant(phase: v1::Phase, trouble: Option<(Kind, Cause)>) -> v1::Tenant {
        let trouble = trouble.map(|(kind, cause)| v1::Trouble { kind: kind.into(), cause: cause.into(), ..Default::default() });
        let status = Some(v1::TenantStatus { phase: phase.into(), trouble, ..Default::default() });
        v1::Tenant { spec: Some(v1::TenantSpec::default()), status, ..Default::default() }
    }

    /// The reasons at once and after 8 s, for a tenant whose agent gives this answer.
    fn reasons(tenant: &v1::Tenant, goal: Goal, answer: Answer, later: &[EventKind]) -> [Reason; 2] {
        let (revision, principal) = (Revision { index: 11, ..CHANGE }, Principal::new("client:shop").unwrap());
        let event =
            |kind: &EventKind| TenantEvent { time: Timestamp::default(), revision, principal: principal.clone(), kind: kind.clone() };
        let (events, start) = (Vec::from_iter(later.iter().map(event)), Instant::now());
        let mut proof = Proof::new(Some(CHANGE), start);
        proof.record(answer, start);
        let seen = Seen { tenant, events: &events, is_heard: true, is_proved_by_readiness: true };
        [Duration::ZERO, SETTLE_TIME].map(|after| seen.judge(Awaited { goal, revision: CHANGE }, &mut proof, start + after).0)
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
    fn a_trouble_from_before_the_change_does_not_fail_it() {
        let late = tenant(v1::Phase::Running, Some((Kind::Blocked, Cause::NotReadyInTime)));
        assert_eq!(reasons(&late, Goal::Unspecified, Answer::Differs(String::new()), &[]), [Reason::InProgress; 2]);
        assert_eq!(reasons(&late, Goal::Unspecified, Answer::Same, &[]), [Reason::InProgress, Reason::NotReady]);
    }

    #[test]
    fn a_later_change_fails_the_wait_unless_it_belongs_to_the_awaited_restore() {
        let after = |later: &[EventKind]| reasons(&tenant(v1::Phase::Running, None), Goal::Unspecified, Answer::Same, later)[1];
        let version = EventKind::SpecChanged(vec![SpecChange::Class { from: "a@2".to_owned(), to: "a@1".to_owned() }]);
        assert_eq!(after(std::slice::from_ref(&version)), Reason::Superseded);
        assert_eq!(after(&[version, EventKind::RestoreEnded(Ok(()))]), Reason::Unspecified);
        assert_eq!(after(&[EventKind::RestoreEnded(Err(String::new()))]), Reason::BackupFailed);
        assert_eq!(after(&[EventKind::SpecChanged(vec![SpecChange::Priority(1)])]), Reason::Unspecified);
    }

    #[test]
    fn a_deletion_is_reached_when_the_tenant_is_stopped() {
        let phases = [v1::Phase::Running, v1::Phase::Releasing, v1::Phase::Retained, v1::Phase::Purging];
        let found = phases.map(|phase| reasons(&tenant(phase, None), Goal::Deleted, Answer::Same, &[])[0]);
        assert_eq!(found, [Reason::Superseded, Reason::InProgress, Reason::Unspecified, Reason::InProgress]);
    }
}
