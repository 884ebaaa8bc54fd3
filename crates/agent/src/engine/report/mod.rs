//! Sends reports to the placement service.
//!
//! A report contains only what has changed since the last accepted report; once a minute, everything is reported again. A report is sent
//! only after the previous report was answered or lost. Modules in reading order: [`crash_loops`], [`tenant`] (the report of one tenant), [`sleep`],
//! [`builder`] (a whole report), [`trouble_log`] (log messages about troubles), this module (when to send a report).

mod crash_loops;
mod tenant;
mod sleep;
mod builder;
mod trouble_log;

use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_api::v1;
use roadstead_core::model::{Name, TenantId};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::clock::WakeUp;
use super::status::ClusterStatus;
use builder::ReportBuilder;
use trouble_log::TroubleLog;

/// The shortest time between two reports, and between two searches for changes.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// How often everything is reported again. After the intent has changed, the same report can have another meaning. For example, if a
/// hibernated tenant is deleted, `Stopped` confirms the first step of the deletion.
pub(super) const REPEAT_EVERY: Duration = Duration::from_secs(60);
/// How often a report is sent although nothing has changed, until the placement service sets another interval.
const DEFAULT_ALIVE_EVERY: Duration = Duration::from_secs(10);

/// The channel of reports is closed: the agent must end.
#[derive(Debug)]
pub(super) struct Closed;

/// Decides when to send a report, and sends it.
#[derive(Debug)]
pub(super) struct Reporter {
    builder: ReportBuilder,
    troubles: TroubleLog,
    /// No report is sent before this time.
    next_at: Instant,
    /// At this time a report is sent even if nothing has changed.
    alive_at: Instant,
    alive_every: Duration,
    /// Everything is reported again at this time.
    repeat_at: Instant,
    /// These tenants are reported again with the next report.
    to_repeat: BTreeSet<TenantId>,
}

impl Reporter {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            builder: ReportBuilder::default(),
            troubles: TroubleLog::default(),
            next_at: now,
            alive_at: now + DEFAULT_ALIVE_EVERY,
            alive_every: DEFAULT_ALIVE_EVERY,
            repeat_at: now + REPEAT_EVERY,
            to_repeat: BTreeSet::new(),
        }
    }

    /// Handles a new connection. Everything is reported again, because another agent may have reported other values in the meantime.
    pub(super) fn restart(&mut self) {
        self.builder.restart();
    }

    /// Adds notices to every report, until a report is accepted.
    pub(super) fn add_notices(&mut self, notices: Vec<v1::TenantNotice>) {
        self.builder.notices.extend(notices);
    }

    /// Reports everything again as soon as possible.
    pub(super) fn repeat(&mut self) {
        self.repeat_at = Instant::now();
    }

    /// Reports these tenants again as soon as possible.
    pub(super) fn repeat_tenants(&mut self, tenants: impl Iterator<Item = TenantId>) {
        self.to_repeat.extend(tenants);
    }

    pub(super) fn accepted(&mut self, answer: &v1::ObserveResponse) {
        self.builder.accepted(answer);
        self.alive_every = answer.tell_within.and_then(|within| Duration::try_from(within).ok()).unwrap_or(DEFAULT_ALIVE_EVERY);
        self.next_at = Instant::now() + MIN_INTERVAL;
        self.alive_at = self.next_at + self.alive_every;
    }

    /// Handles a lost report or a lost answer: the contents of the report are reported again.
    pub(super) fn failed(&mut self) {
        self.builder.failed();
    }

    /// Whether a report may be sent now. If so, the next report must wait for [`MIN_INTERVAL`].
    pub(super) fn is_due(&mut self, wake_up: &mut WakeUp) -> bool {
        let is_due = !self.builder.is_waiting() && wake_up.check_or_schedule(self.next_at);
        if is_due {
            self.next_at = Instant::now() + MIN_INTERVAL;
        }
        is_due
    }

    /// No event shows the end of a tenant's trial, and a late report would count towards its measured stop.
    pub(super) fn follow_trials(&self, wake_up: &mut WakeUp) {
        if self.builder.has_trial() {
            wake_up.check_or_schedule(self.next_at);
        }
    }

    /// Must precede [`Self::send`]. Returns those of the `resting` tenants that its status should omit.
    pub(super) fn prepare(&mut self, resting: impl Iterator<Item = TenantId>) -> Vec<TenantId> {
        // The builder is reset here, while no report waits for an answer. If [`Self::repeat`] reset the builder, a later answer could mark
        // the old contents as accepted again.
        if Instant::now() >= self.repeat_at {
            self.builder.repeat();
            self.repeat_at = Instant::now() + REPEAT_EVERY;
        }
        std::mem::take(&mut self.to_repeat).into_iter().for_each(|id| self.builder.repeat_tenant(id));
        resting.filter(|id| self.builder.may_omit(*id)).collect()
    }

    /// The sleepers whose present state the placement service knows, as of the last [`Self::send`].
    pub(super) fn quiet(&self) -> &[TenantId] {
        &self.builder.quiet
    }

    /// Sends a report if something has changed, or if no report was sent for `alive_every`. Logs the troubles in the report. `name_of`
    /// returns the name of a tenant in the intent.
    ///
    /// # Errors
    /// The channel of reports is closed.
    pub(super) fn send<'a>(
        &mut self,
        status: &ClusterStatus<'_>,
        name_of: impl Fn(TenantId) -> Option<&'a Name>,
        reports: &mpsc::Sender<v1::ObserveRequest>,
    ) -> Result<(), Closed> {
        let now = Instant::now();
        let Some(report) = self.builder.build(status, now >= self.alive_at) else { return Ok(()) };
        self.troubles.update(self.builder.troubles(), name_of);
        self.alive_at = now + self.alive_every;
        match reports.try_send(report) {
            Ok(()) => Ok(()),
            Err(mpsc::error::TrySendError::Full(_)) => {
                self.builder.failed();
                Ok(())
            }
            Err(mpsc::error::TrySendError::Closed(_)) => Err(Closed),
        }
    }
}
