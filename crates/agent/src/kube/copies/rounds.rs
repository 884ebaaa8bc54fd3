//! One side of a copy: runs rounds over all streams of a tenant.
//!
//! The source begins a round in all streams at once. In the target, each stream waits for its next round independently. The reason is that
//! the source may begin a new round when only some streams have completed the previous round. A round is complete when all streams report
//! the same round.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use roadstead_class::{Manifest, uses_claim};
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::reconcile::{Action, Part};
use roadstead_mover::{Accepted, Limits, Round, RoundReport};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::manifests::hidden_attributes;
use super::mounter::Mounter;
use super::pods::{CopyPods, POLL_INTERVAL};
use super::stream::{Outcome, Shared, Stream};
use super::totals::{Meter, combine};
use super::volumes::{self, MovingVolume, SECRETS};
use super::{MoveSettings, choose_relay, guard, left_behind};
use crate::copier::{Copier, CopyError, CopyPart, Monitor};
use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::actions::TenantWork;
use crate::kube::cluster::KubeInterpreter;
use crate::kube::errors;
use crate::kube::observe::namespace::namespace_of;
use crate::mover_pod::protocol::{SecretData, Start};

/// How long a target collects further failures after a stream has failed. All streams of a mover fail together, and should continue together.
const FAILURE_WAIT: Duration = Duration::from_millis(100);
/// Kubernetes needs a moment to enforce a raised quota, and the agent to confirm that a claim is new. So a failure to create claims is reported
/// only if it occurs again after each of these pauses.
const CLAIM_PAUSES: [Duration; 3] = [Duration::from_millis(300), Duration::from_secs(1), Duration::from_secs(1)];
/// How long a target waits for its agent to claim the namespace before it reports a trouble. The namespace may be unclaimed when a tenant
/// moves back, because such a move skips the stage `Reserve`.
const CLAIM_WAIT: Duration = Duration::from_secs(10);
/// After this number of failures, a target waits for a new list of volumes. An operator may have removed the cause in the source.
const ATTEMPTS_PER_LIST: u32 = 10;

/// One side of a copy, which runs in pods.
pub struct PodCopier {
    interpreter: KubeInterpreter,
    shared: Arc<Shared>,
    /// The volumes that move. Each volume that is copied has a stream. `None` until the list is known.
    volumes: Option<Vec<MovingVolume>>,
    /// The [`Mounter`] of these volumes.
    mounter: JoinSet<()>,
    /// Streams that are in no round.
    idle: Vec<Stream>,
    /// A target's streams that are waiting for a round or receiving data.
    receiving: JoinSet<(Stream, Outcome)>,
    /// A target's reports that were not combined yet, by stream.
    reports: BTreeMap<String, RoundReport>,
    /// The secrets and the list of volumes that a target has last received.
    received: Option<(SecretData, Vec<MovingVolume>)>,
    /// What a target has last written to its cluster.
    stored: Option<(SecretData, Vec<MovingVolume>)>,
    /// What a source has last found that the move leaves behind.
    left_behind: Vec<String>,
    earlier: left_behind::Earlier,
    /// How often in a row a target has failed to prepare these volumes.
    failures: u32,
    has_pulled: bool,
}

impl PodCopier {
    /// Prepares a side. The first round starts the pods.
    pub(crate) fn new(
        interpreter: &KubeInterpreter,
        settings: &MoveSettings,
        desired: &DesiredTenant,
        part: CopyPart,
    ) -> Result<Self, Failed> {
        let CopyPart { side, key, identity, peer, peer_address } = part;
        let (relay, identity) = (choose_relay(settings.relay.clone(), peer_address, side)?, identity.to_pem().to_owned());
        let shared = Arc::new(Shared {
            pods: CopyPods { writer: interpreter.writer.clone(), tenant: desired.intent.id, namespace: namespace_of(desired) },
            settings: settings.clone(),
            start: Start {
                is_source: side == Side::Source,
                key,
                identity,
                peer,
                relay,
                volume: None,
                limits: Limits::default(),
                accepted: Accepted::default(),
            },
            meter: Meter::default(),
        });
        let (idle, (volumes, mounter, receiving, reports, received)) = (vec![Stream::of_secrets(shared.clone())], Default::default());
        Ok(Self {
            interpreter: interpreter.clone(),
            shared,
            volumes,
            mounter,
            idle,
            receiving,
            reports,
            received,
            stored: None,
            left_behind: Vec::new(),
            earlier: left_behind::Earlier::default(),
            failures: 0,
            has_pulled: false,
        })
    }

    async fn send(&mut self, desired: &DesiredTenant, round: Round) -> Result<RoundReport, CopyError> {
        let writer = self.interpreter.writer.clone();
        let work = TenantWork::new(&writer, desired);
        let offered = join(work.generated_secrets(), self.interpreter.offer_volumes(desired, round.is_final));
        let ((secrets, volumes), left) = join(offered, left_behind::find(&work, &mut self.earlier, round.is_final)).await;
        let (mut secrets, volumes) = (secrets?, volumes?);
        // A failed list must not keep the tenant stopped. The notes of the round before then stay.
        if left.is_ok() || !round.is_final {
            self.left_behind = left?;
        }
        volumes::add_list(&mut secrets, &volumes);
        let copies_files = !volumes::copied(&volumes).is_empty();
        self.use_volumes(desired, volumes).await?;
        let mut rounds = Vec::new();
        for stream in &mut self.idle {
            let secrets = if stream.name == SECRETS { std::mem::take(&mut secrets) } else { SecretData::new() };
            rounds.push(async move { stream.round(round, secrets).await.map(|(report, _)| (stream.name.clone(), report)) });
        }
        let mut results = join_all(rounds).await;
        // If several streams have failed, report the error that is least likely to pass.
        results.sort_by_key(|result| std::cmp::Reverse(result.as_ref().err().map(|error| error.outlook)));
        let reports = results.into_iter().collect::<Result<_, _>>()?;
        let mut report = combine(&reports).ok_or_else(|| errors::retry("the movers have reported different rounds"))?;
        report.differences.extend(desired.rendered.as_deref().ok().filter(|_| copies_files).and_then(hidden_attributes));
        report.differences.extend(self.left_behind.clone());
        Ok(report)
    }

    /// Receives a round. Ends all streams as soon as the volumes must not receive data.
    async fn receive_if_allowed(&mut self, desired: &DesiredTenant, round: Round) -> Result<RoundReport, CopyError> {
        let CopyPods { writer, tenant, namespace } = self.shared.pods.clone();
        let refusal = || guard::refusal(&writer.store.read(), &namespace, tenant, desired.intent.epoch);
        let patience = tokio::time::Instant::now() + CLAIM_WAIT;
        while self.receiving.is_empty() && refusal().is_some() && tokio::time::Instant::now() < patience {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let refused = async {
            loop {
                match refusal() {
                    Some(why) => break why,
                    None => tokio::time::sleep(POLL_INTERVAL).await,
                }
            }
        };
        let why = tokio::select! {
            biased;
            why = refused => why,
            result = self.receive(desired, round) => return result,
        };
        self.receiving.shutdown().await;
        self.mounter.shutdown().await;
        (self.volumes, self.idle, self.reports) = (None, vec![Stream::of_secrets(self.shared.clone())], BTreeMap::new());
        Err(errors::retry(format!("the volumes receive no data: {why}")).into())
    }

    /// Pulls the images of pods that get no holder, whose node would pull them. An adopted tenant's pull secrets must arrive first.
    async fn pull_once(&mut self, desired: &DesiredTenant) -> Result<(), CopyError> {
        let intent = &desired.intent;
        if self.has_pulled || !intent.is_at(Side::Target, Stage::PreCopy) {
            return Ok(());
        }
        if intent.adoption.is_some() {
            let Some((secrets, _)) = &self.received else { return Ok(()) };
            self.interpreter.shared.fence.allows(&Action::Put(Part::Secrets)).await?;
            TenantWork::new(&self.interpreter.writer, desired).put_other_secrets(secrets).await?;
        }
        let is_free =
            |it: &Manifest| intent.reattach().is_some() || intent.volumes.iter().all(|volume| !uses_claim(it, volume.name.as_str()));
        self.shared.pods.pull_images(desired, None, is_free).await;
        self.has_pulled = true;
        Ok(())
    }

    async fn receive(&mut self, desired: &DesiredTenant, round: Round) -> Result<RoundReport, CopyError> {
        let report = loop {
            self.pull_once(desired).await?;
            self.use_received_volumes(desired).await?;
            let has_all = self.volumes.as_ref().is_some_and(|volumes| self.reports.len() == volumes::copied(volumes).len() + 1);
            if let Some(report) = combine(&self.reports).filter(|_| has_all) {
                break report;
            }
            for mut stream in self.idle.drain(..) {
                self.receiving.spawn(async move {
                    let outcome = stream.round(round, SecretData::new()).await;
                    (stream, outcome)
                });
            }
            if let Err(mut error) = self.next_outcome().await {
                while !self.receiving.is_empty()
                    && let Ok(outcome) = tokio::time::timeout(FAILURE_WAIT, self.next_outcome()).await
                {
                    error = outcome.err().filter(|other| other.outlook > error.outlook).unwrap_or(error);
                }
                return Err(error);
            }
        };
        self.reports.clear();
        if let Some((secrets, volumes)) = self.received.as_ref().filter(|_| report.is_final || self.received != self.stored) {
            // Store the secrets before the round is reported. If the source is lost, the tenant may start with this round's data, and then
            // needs the matching secrets.
            self.interpreter.shared.fence.allows(&Action::Put(Part::Secrets)).await?;
            let work = TenantWork::new(&self.interpreter.writer, desired);
            work.record_kept(volumes).await?;
            work.put_received_secrets(secrets).await?;
            self.stored.clone_from(&self.received);
            // The source sends a final round only when it has detached the disks.
            if report.is_final {
                self.interpreter.bind_disks(desired, volumes).await?;
            }
        }
        Ok(report)
    }

    async fn use_received_volumes(&mut self, desired: &DesiredTenant) -> Result<(), Failed> {
        let Some(volumes) = self.received.as_ref().map(|(_, volumes)| volumes.clone()) else { return Ok(()) };
        let mut result = self.use_volumes(desired, volumes.clone()).await;
        for pause in CLAIM_PAUSES {
            if result.is_err() && self.failures == 0 {
                tokio::time::sleep(pause).await;
                result = self.use_volumes(desired, volumes.clone()).await;
            }
        }
        self.failures = if result.is_ok() { 0 } else { self.failures + 1 };
        if self.failures == ATTEMPTS_PER_LIST {
            (self.received, self.failures) = (None, 0);
            self.reports.remove(SECRETS);
        }
        result
    }

    /// Waits until a target's stream has ended a round, and stores the result.
    async fn next_outcome(&mut self) -> Result<(), CopyError> {
        let ended = self.receiving.join_next().await.and_then(Result::ok);
        let (stream, outcome) =
            ended.ok_or_else(|| errors::retry("a task of the copy has panicked; report this bug with the agent's log"))?;
        let name = stream.name.clone();
        self.idle.push(stream);
        self.reports.remove(&name);
        let (report, mut secrets) = outcome?;
        if name == SECRETS {
            let volumes = volumes::take_list(&mut secrets)?;
            self.received = Some((secrets, volumes));
        }
        self.reports.insert(name, report);
        Ok(())
    }

    /// Prepares quota, claims, pods and streams for a list of volumes, unless the list is unchanged.
    async fn use_volumes(&mut self, desired: &DesiredTenant, volumes: Vec<MovingVolume>) -> Result<(), Failed> {
        if self.volumes.as_ref() == Some(&volumes) {
            return Ok(());
        }
        let Shared { pods, settings, start: Start { is_source, .. }, .. } = &*self.shared;
        let (groups, copied) =
            (self.interpreter.prepare_mounts(pods, desired, &volumes, &Default::default(), *is_source).await?, volumes::copied(&volumes));

        // If only sizes have changed, the running streams continue.
        let has_same_names = |known: &Vec<MovingVolume>| known.iter().map(|one| &one.name).eq(volumes.iter().map(|one| &one.name));
        if !self.volumes.as_ref().is_some_and(has_same_names) {
            // This does not abort the stream with the secrets: that stream has delivered the list of volumes, and is idle now.
            self.receiving.shutdown().await;
            self.mounter.shutdown().await;
            self.idle.retain(|stream| stream.name == SECRETS);
            self.reports.retain(|name, _| name == SECRETS);
            let (sender, mounted) = watch::channel(None);
            let pulls_for = watch::Sender::new(desired.intent.is_at(Side::Target, Stage::PreCopy).then(|| desired.clone()));
            self.mounter
                .spawn(Mounter { pods: pods.clone(), settings: settings.clone(), groups, is_source: *is_source, pulls_for }.run(sender));
            self.idle.extend(copied.iter().map(|volume| Stream::of_volume(self.shared.clone(), &volume.name, mounted.clone())));
        }
        self.volumes = Some(volumes);
        Ok(())
    }
}

impl Copier for PodCopier {
    fn monitor(&self) -> Monitor {
        let shared = self.shared.clone();
        Monitor { progress: shared.meter.total.subscribe(), limit: Box::new(move |rate| shared.meter.limit(rate)) }
    }

    async fn round(&mut self, desired: &DesiredTenant, round: Round) -> Result<RoundReport, CopyError> {
        let result =
            if self.shared.start.is_source { self.send(desired, round).await } else { self.receive_if_allowed(desired, round).await };
        // Every error is retryable, because a failed stream reconnects by itself.
        result.map_err(|error| CopyError { is_retryable: true, ..error })
    }
}
