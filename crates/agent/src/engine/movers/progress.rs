//! Monitors a running round: reports the progress, and applies the intent's rate limit.

use std::time::Duration;

use roadstead_core::migration::{CopyProgress, ObservedProgress, Side};
use roadstead_mover::{Round, RoundReport, Stage};

use super::{Interpreter, Mover, Movers};
use crate::copier::{Copier, CopyError, Monitor};
use crate::interpreter::DesiredTenant;

/// How often the progress of a round is reported. Every report becomes an entry in the log of the placement service.
const REPORT_EVERY: Duration = Duration::from_secs(5);

impl Movers {
    /// The progress of every copy that this cluster sends.
    pub(in crate::engine) fn progress(&self) -> impl Iterator<Item = ObservedProgress> {
        let sending = self.tasks.iter().filter(|(_, task)| task.progress != CopyProgress::default());
        sending.map(|(id, task)| ObservedProgress { id: *id, epoch: task.tenant.borrow().intent.epoch, progress: task.progress })
    }
}

impl<I: Interpreter> Mover<I> {
    /// Runs a round. The source reports its progress.
    pub(super) async fn run_round(
        &mut self,
        copier: &mut I::Copier,
        tenant: &DesiredTenant,
        round: Round,
    ) -> Result<RoundReport, CopyError> {
        let began = tokio::time::Instant::now();
        let Monitor { progress, limit } = copier.monitor();
        let mut orders = self.tenant.clone();
        let rate_of = |tenant: &DesiredTenant| tenant.intent.copy.as_ref().and_then(|copy| copy.max_rate);
        limit(rate_of(&orders.borrow_and_update()));
        let mut report = tokio::time::interval(REPORT_EVERY);
        let sent = copier.round(tenant, round);
        tokio::pin!(sent);
        let result = loop {
            tokio::select! {
                result = &mut sent => break result,
                Ok(()) = orders.changed() => limit(rate_of(&orders.borrow_and_update())),
                _ = report.tick() => {
                    let now = *progress.borrow();
                    // Clear an earlier failure as soon as data flows again, because the end of the round may be hours away.
                    if now.bytes_per_second > 0 && began.elapsed() >= REPORT_EVERY && !self.state.trouble.is_empty() {
                        self.state.trouble.clear();
                        self.publish();
                    }
                    if self.side == Side::Target {
                        continue;
                    }
                    self.progress = CopyProgress { round: round.number, dirty_per_second: self.progress.dirty_per_second, ..CopyProgress::default() };
                    if now.stage == Stage::Send {
                        (self.progress.bytes_done, self.progress.bytes_left) = (now.bytes_done, now.bytes_left);
                        self.progress.bytes_per_second = now.bytes_per_second;
                    }
                    self.publish();
                }
            }
        };
        if let (Side::Source, Ok(report)) = (self.side, &result) {
            self.progress =
                CopyProgress { round: report.round, bytes_done: report.bytes, dirty_per_second: report.dirty_rate, ..self.progress };
            self.progress.bytes_left = 0;
        }
        result
    }
}
