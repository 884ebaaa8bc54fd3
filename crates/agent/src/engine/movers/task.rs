//! The task that copies one tenant's volumes: runs rounds, applies the intent's rate limit, and publishes its state and progress.

use std::time::{Duration, Instant};

use roadstead_core::model::intent::CopyIntent;
use roadstead_core::model::join::Digest;
use roadstead_core::model::migration::{CopyProgress, MoverState, Outlook, Round, Side, Stage};
use roadstead_core::model::shared_storage::VolumeFacts;
use roadstead_core::model::{Millis, Revision, TenantId};
use roadstead_mover::{CopyKey, Fingerprint, Identity, RoundReport};
use roadstead_wire::observation::truncate_why;
use tokio::sync::{mpsc, watch};
use tracing::warn;
use uuid::Uuid;

use super::failures::Failures;
use crate::copier::{Copier, CopyError, CopyPart, Monitor, Reach};
use crate::engine::move_check;
use crate::interpreter::{DesiredTenant, Failed, Interpreter};

/// Pause between two rounds, and before the next attempt after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// Pause after a target's first attempt, which usually fails because its volumes are still being created. Later pauses grow to [`PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// How often the progress of a round is reported. Every report becomes an entry in the log of the placement service.
pub(super) const REPORT_EVERY: Duration = Duration::from_secs(5);

/// What a mover has found and done so far. [`super::MoverReport`] describes the fields with the same names.
#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    pub(super) state: MoverState,
    pub(super) outlook: Outlook,
    pub(super) differences: Vec<String>,
    pub(super) volumes: Option<Vec<VolumeFacts>>,
    pub(super) progress: CopyProgress,
}

/// A new status of the mover of a tenant and migration.
pub(super) type Update = (TenantId, Revision, Status);

/// The other side of a copy, as the intent describes it. If these values change, this side must restart.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Peer {
    fingerprint: Digest,
    address: String,
}

impl Peer {
    /// `None` until the other side is ready.
    fn of(copy: &CopyIntent, reach: &Reach) -> Option<Self> {
        let is_ready = match (reach, copy.side) {
            (Reach::Relay(_), _) | (Reach::Direct, Side::Target) => true,
            (Reach::Direct, Side::Source) => !copy.peer_address.is_empty(),
        };
        let address = if *reach == Reach::Direct && copy.side == Side::Target { "" } else { &copy.peer_address };
        copy.peer.filter(|_| is_ready).map(|fingerprint| Self { fingerprint, address: address.to_owned() })
    }
}

pub(super) struct Mover<I> {
    pub(super) interpreter: I,
    pub(super) id: TenantId,
    pub(super) migration: Revision,
    pub(super) side: Side,
    pub(super) tenant: watch::Receiver<DesiredTenant>,
    pub(super) status: Status,
    pub(super) failures: Failures,
    /// The digest of the last rendering for which the target has found no obstacle, and when.
    pub(super) checked: Option<(String, tokio::time::Instant)>,
    pub(super) sender: mpsc::UnboundedSender<Update>,
}

impl<I: Interpreter> Mover<I> {
    /// Runs rounds until the engine aborts or forgets the task.
    pub(super) async fn run(mut self) {
        let reach = self.interpreter.reach();
        self.check().await;
        let identity = self.create_identity(&reach).await;
        let mut running: Option<(Peer, I::Copier)> = None;
        for number in 1.. {
            let is_ready = |tenant: &DesiredTenant| peer_of(tenant, &reach).is_some();
            let Ok(tenant) = self.tenant.wait_for(is_ready).await.map(|tenant| tenant.clone()) else { return };
            let Some((stage, peer)) = peer_of(&tenant, &reach) else { continue };
            if running.as_ref().is_none_or(|(known, _)| *known != peer) {
                // Drop the earlier copier first, because it holds the lock on the working files.
                drop(running.take());
                running = self.start(&tenant, &identity, &peer).await.map(|copier| (peer.clone(), copier));
            }
            let round = roadstead_mover::Round { number, is_final: stage == Stage::FinalCopy };
            if let Some((_, copier)) = &mut running {
                let mut watched = self.tenant.clone();
                let is_other = |tenant: &DesiredTenant| peer_of(tenant, &reach).is_some_and(|(_, now)| now != peer);
                let result = tokio::select! {
                    result = self.run_round(copier, &tenant, round) => result,
                    _ = watched.wait_for(is_other) => continue,
                };
                match result {
                    Ok(report) => self.complete(&tenant, &report).await,
                    Err(error) => {
                        if !error.is_retryable {
                            running = None;
                        }
                        self.fail(error);
                    }
                }
            }
            self.pause(round).await;
        }
    }

    /// Checks the move. The result is reported together with the certificate.
    async fn check(&mut self) {
        if self.side == Side::Target {
            // The target needs storage only for the volumes that are copied. The wait fails only if the engine has dropped this task.
            let _ended = self.tenant.wait_for(|tenant| !tenant.intent.awaits_choice()).await.map(drop);
        }
        while let Err(error) = self.check_once().await {
            self.fail(error);
            tokio::time::sleep(PAUSE).await;
        }
        self.status.state.trouble.clear();
        self.failures = Failures::default();
    }

    async fn check_once(&mut self) -> Result<(), Failed> {
        let tenant = self.tenant.borrow().clone();
        let check = move_check::check(&self.interpreter, &tenant).await?;
        self.status.volumes = move_check::volumes(&self.interpreter, &tenant, &check).await?;
        self.status.state.check = check;
        Ok(())
    }

    /// Creates the certificate of this side, and reports it with the address of this cluster's relay.
    async fn create_identity(&mut self, reach: &Reach) -> Identity {
        let identity = loop {
            match Identity::new(&copy_key(self.id, self.migration)) {
                Ok(identity) => break identity,
                Err(error) => self.fail(error),
            }
            tokio::time::sleep(PAUSE).await;
        };
        self.status.state.fingerprint = Some(Digest(identity.fingerprint().0));
        if let Reach::Relay(Some(address)) = reach {
            self.status.state.address.clone_from(address);
        }
        self.publish();
        identity
    }

    async fn start(&mut self, tenant: &DesiredTenant, identity: &Identity, peer: &Peer) -> Option<I::Copier> {
        let part = CopyPart {
            side: self.side,
            key: copy_key(self.id, self.migration),
            identity: identity.clone(),
            peer: Fingerprint(peer.fingerprint.0),
            peer_address: peer.address.clone(),
        };
        match self.interpreter.start_copy(tenant, part).await {
            Ok(copier) => {
                if let Some(address) = copier.address() {
                    self.status.state.address = address;
                    self.publish();
                }
                Some(copier)
            }
            Err(error) => {
                self.fail(error);
                None
            }
        }
    }

    /// Waits before the next round. A target is ready for the next round at once. A source begins the final round as soon as the tenant is
    /// stopped.
    async fn pause(&mut self, last: roadstead_mover::Round) {
        if self.side == Side::Target && self.status.state.trouble.is_empty() {
            return;
        }
        let begins_final =
            |tenant: &DesiredTenant| !last.is_final && tenant.intent.copy.as_ref().is_some_and(|copy| copy.stage == Stage::FinalCopy);
        let pause = if self.side == Side::Target { PAUSE.min(FIRST_PAUSE * last.number) } else { PAUSE };
        let _waited = tokio::time::timeout(pause, self.tenant.wait_for(begins_final)).await.map(drop);
    }

    /// Stores the result of a round. After its final round, the source first records that the tenant was handed over. The tenant then
    /// cannot start here again in its present epoch.
    async fn complete(&mut self, tenant: &DesiredTenant, report: &RoundReport) {
        if report.is_final
            && self.side == Side::Source
            && let Err(error) = self.interpreter.hand_over(tenant).await
        {
            return self.fail(error);
        }
        if !report.is_final
            && self.side == Side::Target
            && let Err(error) = self.check_target().await
        {
            return self.fail(error);
        }
        self.status.state.trouble = String::new();
        self.failures = Failures::default();
        self.status.differences.clone_from(&report.differences);
        self.status.state.round = Some(Round {
            number: report.round,
            is_final: report.is_final,
            root: Digest(report.root.0),
            files: report.files,
            bytes: report.bytes,
            sent: report.bytes_sent,
            duration: Millis(u64::try_from(report.duration.as_millis()).unwrap_or(u64::MAX)),
        });
        self.publish();
    }

    /// Checks whether the target could start the tenant. Both the tenant and the cluster may change during the copy.
    async fn check_target(&mut self) -> Result<(), Failed> {
        const VALID_FOR: std::time::Duration = std::time::Duration::from_secs(4);
        let tenant = self.tenant.borrow().clone();
        let digest = tenant.rendered.as_ref().ok().map(|rendered| rendered.digest.clone());
        if self.checked.as_ref().is_none_or(|(checked, at)| digest.as_ref() != Some(checked) || at.elapsed() > VALID_FOR) {
            let found = move_check::target_obstacle(&self.interpreter, &tenant).await?;
            self.checked = digest.filter(|_| found.is_none()).map(|digest| (digest, tokio::time::Instant::now()));
            self.status.state.check.obstacles = Vec::from_iter(found);
        }
        Ok(())
    }

    /// Reports why the copy cannot continue. The caller tries again.
    fn fail(&mut self, error: impl Into<CopyError>) {
        let CopyError { why, outlook, .. } = error.into();
        let (why, outlook) = (truncate_why(&why), self.failures.add(outlook, Instant::now()));
        if (&self.status.state.trouble, self.status.outlook) != (&why, outlook) {
            warn!(tenant = %self.tenant.borrow().intent.name, why, "the tenant's volumes cannot be copied; trying again");
            (self.status.state.trouble, self.status.outlook) = (why, outlook);
            self.publish();
        }
    }

    fn publish(&self) {
        // `send` fails only if the engine has ended, so the error is ignored.
        let _ = self.sender.send((self.id, self.migration, self.status.clone()));
    }

    /// Runs a round. The source reports its progress.
    async fn run_round(
        &mut self,
        copier: &mut I::Copier,
        tenant: &DesiredTenant,
        round: roadstead_mover::Round,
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
                    if now.bytes_per_second > 0 && began.elapsed() >= REPORT_EVERY && !self.status.state.trouble.is_empty() {
                        self.status.state.trouble.clear();
                        self.publish();
                    }
                    if self.side == Side::Target {
                        continue;
                    }
                    let shown = &mut self.status.progress;
                    *shown = CopyProgress { round: round.number, dirty_per_second: shown.dirty_per_second, ..CopyProgress::default() };
                    if now.stage == roadstead_mover::Stage::Send {
                        (shown.bytes_done, shown.bytes_left) = (now.bytes_done, now.bytes_left);
                        shown.bytes_per_second = now.bytes_per_second;
                    }
                    self.publish();
                }
            }
        };
        if let (Side::Source, Ok(report)) = (self.side, &result) {
            let shown = &mut self.status.progress;
            *shown = CopyProgress { round: report.round, bytes_done: report.bytes, dirty_per_second: report.dirty_rate, ..*shown };
            shown.bytes_left = 0;
        }
        result
    }
}

/// Whether rounds run in a stage.
fn has_rounds(stage: Stage) -> bool {
    matches!(stage, Stage::PreCopy | Stage::FinalCopy)
}

/// The key of the copy. Both sides derive the same key from the migration.
fn copy_key(id: TenantId, migration: Revision) -> CopyKey {
    CopyKey { tenant: Uuid::from_u128(id.0.into()), migration: migration.index, epoch: migration.incarnation.0.into() }
}

/// The stage and the other side of a tenant's copy; `None` while no round can run.
fn peer_of(tenant: &DesiredTenant, reach: &Reach) -> Option<(Stage, Peer)> {
    let copy = tenant.intent.copy.as_ref().filter(|copy| has_rounds(copy.stage))?;
    Some((copy.stage, Peer::of(copy, reach)?))
}
