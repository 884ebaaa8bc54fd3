//! Copies the volumes of tenants that move to another cluster, with one task for each tenant. The task creates a certificate, copies in rounds
//! while the tenant runs, and copies a final round after the tenant was stopped. Reports contain the state of each task. The placement service
//! decides when each stage begins.

mod progress;
mod failures;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use roadstead_core::id::{Revision, TenantId};
use roadstead_core::intent::CopyIntent;
use roadstead_core::join::Digest;
use roadstead_core::migration::{CopyProgress, MoverState, ObservedMover, Outlook, Round, Side, Stage};
use roadstead_core::reconcile::TenantSeen;
use roadstead_core::shared_storage::VolumeFacts;
use roadstead_core::time::Millis;
use roadstead_mover::{CopyKey, Fingerprint, Identity, RoundReport};
use roadstead_wire::observation::truncate_why;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tracing::{info, warn};
use uuid::Uuid;

use self::failures::Failures;
use super::move_check;
use crate::copier::{Copier, CopyError, CopyPart, Reach};
use crate::interpreter::{DesiredTenant, Failed, Interpreter};

/// Pause between two rounds, and before the next attempt after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// Pause after a target's first attempt, which usually fails because its volumes are still being created. Later pauses grow to [`PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);

/// The tasks of all tenants whose volumes are copied.
#[derive(Debug)]
pub(super) struct Movers {
    tasks: BTreeMap<TenantId, Task>,
    updates: mpsc::UnboundedReceiver<Update>,
    sender: mpsc::UnboundedSender<Update>,
}

/// The task that copies the volumes of one tenant. Dropping this value aborts the task.
#[derive(Debug)]
struct Task {
    migration: Revision,
    side: Side,
    tenant: watch::Sender<DesiredTenant>,
    handle: JoinHandle<()>,
    state: MoverState,
    findings: Findings,
    volumes: Option<Vec<VolumeFacts>>,
    progress: CopyProgress,
}

impl Drop for Task {
    fn drop(&mut self) {
        self.handle.abort();
    }
}

/// What is reported about a tenant's mover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MoverReport {
    pub(super) mover: ObservedMover,
    /// Whether the mover's trouble will pass. Any other outlook than `MayPass` ends a stop at once. Before the stop, `Lasts` aborts a move
    /// that has copied nothing, while `NeedsOperator` (a full volume, a refused pod) leaves time for a repair.
    pub(super) outlook: Outlook,
    /// How the copy differs from the original, and what it leaves out. Must be set no later than the round that has these differences.
    /// Reports shorten the list and its texts.
    pub(super) differences: Vec<String>,
    /// The tenant's volumes, while the placement service waits for them to choose their ways.
    pub(super) volumes: Option<Vec<VolumeFacts>>,
}

/// The fields of a [`MoverReport`] with the same names.
#[derive(Clone, Debug, Default)]
struct Findings {
    outlook: Outlook,
    differences: Vec<String>,
}

/// A new state of a tenant's mover.
#[derive(Debug)]
struct Update {
    id: TenantId,
    migration: Revision,
    state: MoverState,
    findings: Findings,
    volumes: Option<Vec<VolumeFacts>>,
    progress: CopyProgress,
}

impl Movers {
    pub(super) fn new() -> Self {
        let (sender, updates) = mpsc::unbounded_channel();
        Self { tasks: BTreeMap::new(), updates, sender }
    }

    /// Starts, updates and aborts tasks, so that each tenant whose volumes must be copied has one task.
    pub(super) fn follow<I: Interpreter>(&mut self, interpreter: &I, tenants: &BTreeMap<TenantId, DesiredTenant>) {
        let copy_of = |id: &TenantId| tenants.get(id)?.intent.copy.as_ref().filter(|copy| needs_mover(copy.stage));
        self.tasks.retain(|id, task| copy_of(id).is_some_and(|copy| (copy.migration, copy.side) == (task.migration, task.side)));
        for (id, tenant) in tenants {
            let Some(copy) = copy_of(id) else { continue };
            if let Some(task) = self.tasks.get(id) {
                task.tenant.send_replace(tenant.clone());
                continue;
            }
            let (orders, receiver) = watch::channel(tenant.clone());
            let mover = Mover {
                interpreter: interpreter.clone(),
                tenant: receiver,
                state: MoverState::default(),
                findings: Findings::default(),
                failures: Failures::default(),
                checked: None,
                volumes: None,
                progress: CopyProgress::default(),
                sender: self.sender.clone(),
                id: *id,
                migration: copy.migration,
                side: copy.side,
            };
            let (migration, side) = (copy.migration, copy.side);
            info!(tenant = %tenant.intent.name, %migration, ?side, "starting to copy the tenant's volumes");
            let handle = tokio::spawn(mover.run());
            let (state, findings, progress) = Default::default();
            self.tasks.insert(*id, Task { migration, side, tenant: orders, handle, state, findings, volumes: None, progress });
        }
        interpreter.set_copies(self.tasks.iter().map(|(id, task)| (*id, task.migration)).collect());
    }

    /// Waits for a new state of any mover.
    pub(super) async fn changed(&mut self) {
        // `self` holds a sender, so the channel is never closed.
        let Some(Update { id, migration, state, findings, volumes, progress }) = self.updates.recv().await else { return };
        if let Some(task) = self.tasks.get_mut(&id).filter(|task| task.migration == migration) {
            (task.state, task.findings, task.volumes, task.progress) = (state, findings, volumes, progress);
        }
    }

    /// The state of every mover, with the epoch in the tenant's current intent. `seen` returns a tenant's observation for this intent.
    ///
    /// A source's report permits the stop, so it is left out while the tenant has no such observation.
    pub(super) fn states<'a>(&self, seen: impl Fn(TenantId) -> Option<&'a TenantSeen>) -> impl Iterator<Item = MoverReport> {
        self.tasks.iter().filter_map(move |(id, task)| {
            let tenant = task.tenant.borrow();
            let intent = &tenant.intent;
            let mut mover = ObservedMover { id: *id, epoch: intent.epoch, state: task.state.clone() };
            if task.side == Side::Source && intent.copy.as_ref().is_some_and(|copy| copy.stage == Stage::PreCopy) {
                mover.state.check.obstacles = Vec::from_iter(move_check::source_obstacle(&tenant, seen(*id)?));
            }
            Some(MoverReport {
                mover,
                outlook: if task.state.trouble.is_empty() { Outlook::MayPass } else { task.findings.outlook },
                differences: task.findings.differences.clone(),
                volumes: task.volumes.as_ref().filter(|_| intent.awaits_choice()).cloned(),
            })
        })
    }
}

/// Whether volumes are copied in this stage, or will be copied in the next stage.
fn needs_mover(stage: Stage) -> bool {
    match stage {
        Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy => true,
        Stage::Activate | Stage::Soak | Stage::Cleanup | Stage::RollBack => false,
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

struct Mover<I> {
    interpreter: I,
    id: TenantId,
    migration: Revision,
    side: Side,
    tenant: watch::Receiver<DesiredTenant>,
    state: MoverState,
    findings: Findings,
    volumes: Option<Vec<VolumeFacts>>,
    progress: CopyProgress,
    failures: Failures,
    /// The digest of the last rendering for which the target has found no obstacle, and when.
    checked: Option<(String, tokio::time::Instant)>,
    sender: mpsc::UnboundedSender<Update>,
}

impl<I: Interpreter> Mover<I> {
    /// Runs rounds until the engine aborts or forgets the task.
    async fn run(mut self) {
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
        self.state.trouble.clear();
        self.failures = Failures::default();
    }

    async fn check_once(&mut self) -> Result<(), Failed> {
        let tenant = self.tenant.borrow().clone();
        let check = move_check::check(&self.interpreter, &tenant).await?;
        self.volumes = move_check::volumes(&self.interpreter, &tenant, &check).await?;
        self.state.check = check;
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
        self.state.fingerprint = Some(Digest(identity.fingerprint().0));
        if let Reach::Relay(Some(address)) = reach {
            self.state.address.clone_from(address);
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
                    self.state.address = address;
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
        if self.side == Side::Target && self.state.trouble.is_empty() {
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
        self.state.trouble = String::new();
        self.failures = Failures::default();
        self.findings.differences.clone_from(&report.differences);
        self.state.round = Some(Round {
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
            self.state.check.obstacles = Vec::from_iter(found);
        }
        Ok(())
    }

    /// Reports why the copy cannot continue. The caller tries again.
    fn fail(&mut self, error: impl Into<CopyError>) {
        let CopyError { why, outlook, .. } = error.into();
        let (why, outlook) = (truncate_why(&why), self.failures.add(outlook, Instant::now()));
        if (&self.state.trouble, self.findings.outlook) != (&why, outlook) {
            warn!(tenant = %self.tenant.borrow().intent.name, why, "the tenant's volumes cannot be copied; trying again");
            (self.state.trouble, self.findings.outlook) = (why, outlook);
            self.publish();
        }
    }

    fn publish(&self) {
        // `send` fails only if the engine has ended, so the error is ignored.
        let _ = self.sender.send(Update {
            id: self.id,
            migration: self.migration,
            state: self.state.clone(),
            findings: self.findings.clone(),
            volumes: self.volumes.clone(),
            progress: self.progress,
        });
    }
}

/// The stage and the other side of a tenant's copy; `None` while no round can run.
fn peer_of(tenant: &DesiredTenant, reach: &Reach) -> Option<(Stage, Peer)> {
    let copy = tenant.intent.copy.as_ref().filter(|copy| has_rounds(copy.stage))?;
    Some((copy.stage, Peer::of(copy, reach)?))
}
