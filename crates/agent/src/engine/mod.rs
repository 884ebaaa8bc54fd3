//! The agent's main loop: receives the intent, observes the cluster, asks [`roadstead_core::reconcile`] for the next actions, lets workers
//! carry out these actions, and sends reports.
//!
//! One task owns the engine; each worker carries out the actions for one tenant. The engine makes no decisions about tenants.
//!
//! Modules in reading order:
//! - [`clock`]: wall time and wake-ups;
//! - [`secret_key`]: opens the secrets that callers give to tenants; [`given_credentials`]: those of backup stores;
//! - [`intent`]: the desired state of the cluster;
//! - [`fence`]: prevents actions for an intent that is too old;
//! - [`observations`]: the observed state of the cluster;
//! - [`planner`]: the next actions;
//! - [`orphans`]: tenants and volumes that are not in the intent, and [`superseded`]: those that run elsewhere now;
//! - [`removals`]: recent removals, which all agents of the cluster share;
//! - [`slots`] and [`workers`]: the tasks that carry out actions, and limits for their number;
//! - [`move_check`] and [`movers`]: checks and copies of volumes for tenants that move to another cluster;
//! - [`backups`]: backups and restores; [`deletion_marks`]: the repositories of deleted tenants;
//! - [`sleepers`]: idle tenants; [`kept_intent`] and [`forgotten`]: waking them without the placement service, and after its restore;
//! - [`status`] and [`report`]: reports to the placement service;
//! - [`questions`]: answers to `roadstead diff` and `roadstead move --dry-run`; [`instance_questions`]: addresses, outputs and logs;
//! - this module: the main loop.

mod clock;
mod secret_key;
mod given_credentials;
mod served;
mod intent;
mod fence;
mod observations;
mod planner;
mod orphans;
mod superseded;
mod removals;
mod slots;
mod workers;
mod move_check;
mod movers;
mod backups;
mod deletion_marks;
mod sleepers;
mod kept_intent;
mod forgotten;
mod status;
mod report;
mod questions;
mod instance_questions;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roadstead_api::v1;
use roadstead_class::Site;
use roadstead_core::model::migration::Stage;
use roadstead_core::model::{Revision, TenantId};
use roadstead_core::reconcile::Limits;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{debug, warn};

use crate::interpreter::{Changes, Failed, Interpreter};
use backups::Backups;
use clock::{Clock, WakeUp};
use deletion_marks::DeletionMarks;
use fence::Fence;
use instance_questions::InstanceQuestions;
use intent::{Received, ReceivedIntent};
use kept_intent::KeptIntent;
use movers::Movers;
use observations::Observations;
use orphans::{Orphans, detached_volumes, oversized_volumes};
use planner::Planner;
use questions::Questions;
use removals::StoredRemovals;
use report::{Closed, Reporter};
use secret_key::KeyLoader;
use sleepers::{Facts, Sleepers};
use slots::SlotLimits;
use superseded::Superseded;
use workers::{Ended, Finished, Workers};

/// The largest number of tenants that the agent works on at a time. Each tenant has at most one request in progress. A new tenant needs
/// about twelve requests.
const MAX_TENANTS: usize = 128;
/// The largest number of tenants whose running objects are changed or repaired at a time. The number is low, because the API server has
/// other clients, too.
const MAX_CHANGES: usize = 8;
/// The shortest time between two rounds (see `Engine::run_round`), so that one round handles many changes while many tenants start.
const MIN_ROUND_INTERVAL: Duration = Duration::from_millis(50);
/// How often the main loop checks for tenants to retry or to observe again. Also the pause after a failure to store a generation or
/// removals.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How often all tenants are observed even if nothing has changed.
const OBSERVE_ALL_EVERY: Duration = Duration::from_secs(30);
/// Capacity of the channels between the engine and its session.
pub const CHANNEL_CAPACITY: usize = 64;

/// An event from the placement service.
#[derive(Clone, Debug)]
pub enum ServiceEvent {
    /// A new stream of intents has begun. Its first intent names all tenants.
    StreamStarted,
    /// A part of the intent.
    Intent(Box<v1::WatchIntentResponse>),
    /// The last report was accepted.
    ReportAccepted(v1::ObserveResponse),
    /// The last report, or the answer to it, was lost.
    ReportFailed,
    /// A question of `roadstead diff`: what would change in the cluster if the tenant had these values and this class? The answer is sent
    /// to the channel.
    DiffRequested(Box<v1::DiffQuestion>, mpsc::Sender<v1::AnswerDiffRequest>),
}

/// Settings of an agent.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Facts about the cluster that classes are rendered with.
    pub site: Site,
    /// The settings that the agent reports, in the form of `ClusterSpec.agent_json`.
    pub reported: String,
    /// Limits on changes and removals.
    pub limits: Limits,
    /// The largest number of tenants that the agent works on at a time. At most half of these tenants belong to the same shard.
    pub max_tenants: usize,
    /// The largest number of tenants whose running objects are changed or repaired at a time. At most half of these tenants belong to the
    /// same shard.
    pub max_changes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            site: Site::default(),
            reported: roadstead_wire::setup::NO_SETTINGS.to_owned(),
            limits: Limits::default(),
            max_tenants: MAX_TENANTS,
            max_changes: MAX_CHANGES,
        }
    }
}

/// The agent of one cluster.
pub struct Engine<I: Interpreter> {
    interpreter: I,
    clock: Clock,
    intent: ReceivedIntent,
    key_loader: KeyLoader,
    /// See [`Settings::reported`].
    reported: String,
    fence: Fence,
    observations: Observations,
    planner: Planner,
    orphans: Orphans,
    superseded: Superseded,
    removals: StoredRemovals,
    workers: Workers,
    movers: Movers,
    backups: Backups,
    deletion_marks: DeletionMarks,
    sleepers: Sleepers,
    kept_intent: KeptIntent,
    forgotten: JoinSet<()>,
    reporter: Reporter,
    /// Each kind of question has its own slots, so that clients' waits and listings cannot keep a move from being checked.
    diffs: Questions,
    move_checks: Questions,
    listings: Questions,
    instance_questions: InstanceQuestions,
    wake_up: WakeUp,
    next_round: NextRound,
}

/// When the next round may begin, and whether a round is needed even if the intent and the cluster are unchanged.
#[derive(Debug)]
struct NextRound {
    not_before: Instant,
    /// True at the start, after a worker has finished, and after removals were postponed because they could not be stored.
    is_needed: bool,
    observe_all_at: Instant,
}

impl<I: Interpreter> Engine<I> {
    /// Creates an agent that has received no intent and observed nothing yet.
    ///
    /// # Errors
    /// The cluster's stored generation or recent removals cannot be read. The agent must not act.
    pub async fn new(interpreter: I, settings: Settings) -> Result<Self, Failed> {
        let fence = Fence::load(&interpreter).await?;
        let removals = interpreter.load_removals().await?;
        let clock = Clock::start();
        let planner = Planner::new(settings.limits, removals, clock.now());
        let slots = SlotLimits { tenants: settings.max_tenants.max(2), changes: settings.max_changes.max(1) };
        let now = Instant::now();
        Ok(Self {
            interpreter,
            clock,
            intent: ReceivedIntent::new(settings.site),
            key_loader: KeyLoader::new(),
            reported: settings.reported,
            fence,
            observations: Observations::default(),
            removals: StoredRemovals::new(planner.removals().clone()),
            planner,
            orphans: Orphans::default(),
            superseded: Superseded::new(),
            workers: Workers::new(slots),
            movers: Movers::new(),
            backups: Backups::new(),
            deletion_marks: DeletionMarks::new(),
            sleepers: Sleepers::default(),
            kept_intent: KeptIntent::new(),
            forgotten: JoinSet::new(),
            reporter: Reporter::new(),
            diffs: Questions::default(),
            move_checks: Questions::default(),
            listings: Questions::default(),
            instance_questions: InstanceQuestions::new(),
            wake_up: WakeUp::default(),
            next_round: NextRound { not_before: now, is_needed: true, observe_all_at: now + OBSERVE_ALL_EVERY },
        })
    }

    /// Runs until the channel of events or the channel of reports is closed, then waits for all workers.
    pub async fn run(&mut self, mut events: mpsc::Receiver<ServiceEvent>, reports: mpsc::Sender<v1::ObserveRequest>) {
        let mut check = tokio::time::interval(CHECK_EVERY);
        check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let (interpreter, mut requests) = (self.interpreter.clone(), self.interpreter.requests());
        loop {
            if let Some(key) = self.key_loader.load(&interpreter).await {
                let changed = self.intent.set_key(key);
                self.tenants_changed(changed);
                self.deletion_marks.follow(&self.interpreter, &self.intent);
            }
            self.keep_intent().await;
            tokio::select! {
                event = events.recv() => match event {
                    Some(event) => self.receive(event),
                    None => break,
                },
                changes = interpreter.next_changes() => self.cluster_changed(changes),
                Some(finished) = self.workers.next_finished() => self.worker_finished(finished),
                () = self.movers.changed() => {}
                () = self.backups.changed() => {}
                Ok(()) = requests.changed() => self.follow_sleepers(true),
                _ = check.tick() => {
                    self.follow_sleepers(true);
                    self.check();
                }
                () = self.wake_up.wait() => {}
            }
            while let Ok(event) = events.try_recv() {
                self.receive(event);
            }
            self.follow_settled_moves();
            if self.is_round_due() {
                self.run_round().await;
            }
            self.begin_backups();
            if self.report(&reports).is_err() {
                break;
            }
            self.reporter.follow_trials(&mut self.wake_up);
        }
        (self.backups, self.superseded) = (Backups::new(), Superseded::new());
        self.workers.finish().await;
    }

    fn receive(&mut self, event: ServiceEvent) {
        match event {
            ServiceEvent::StreamStarted => {
                self.intent.restart();
                self.reporter.restart();
            }
            ServiceEvent::Intent(message) => self.receive_intent(&message),
            ServiceEvent::ReportAccepted(answer) => {
                self.reporter.accepted(&answer);
                answer.superseded.iter().for_each(|named| self.superseded.begin(&self.interpreter, &self.intent, named));
            }
            ServiceEvent::ReportFailed => self.reporter.failed(),
            ServiceEvent::DiffRequested(question, answers) if question.instance.is_some() => {
                let v1::InstanceQuestion { uid, call } = question.instance.unwrap_or_default();
                let tenant = roadstead_wire::values::tenant_id(&uid).and_then(|id| self.intent.tenants().get(&id)).cloned();
                self.instance_questions.answer(&self.interpreter, question.id, tenant, call, answers);
            }
            ServiceEvent::DiffRequested(question, answers) if question.list_backups => {
                let listed = backups::list(
                    self.interpreter.clone(),
                    self.intent.key().cloned(),
                    self.intent.credentials.clone(),
                    question.tenant.clone().unwrap_or_default(),
                );
                self.listings.spawn(&self.interpreter, question.id, listed, answers);
            }
            ServiceEvent::DiffRequested(question, answers) => {
                let tenant = self.intent.render_question(&question);
                let questions = if question.check_move { &mut self.move_checks } else { &mut self.diffs };
                questions.answer(&self.interpreter, *question, tenant, answers);
            }
        }
    }

    fn receive_intent(&mut self, message: &v1::WatchIntentResponse) {
        let awaits_reports = |intent: &ReceivedIntent| intent.cluster().tenants.iter().any(|tenant| tenant.restore.awaits_reports);
        let (before, was_restoring) = (self.intent.generation(), awaits_reports(&self.intent));
        let Some(Received { named, changed }) = self.intent.receive(message) else { return };
        named.iter().for_each(|id| self.observations.end_rest(*id));
        // Reports are repeated if their meaning for the placement service may have changed: after a change that does not affect the
        // cluster, and after the wait of a restore, during which the service drops the troubles of newer epochs. Each backup is such a
        // change, so only the tenants of the message are reported again if it has any.
        let is_new = self.intent.generation() != before;
        if is_new && changed.is_empty() && named.is_empty() || was_restoring && !awaits_reports(&self.intent) {
            self.reporter.repeat();
        } else if is_new {
            self.reporter.repeat_tenants(named.into_iter().filter(|id| !changed.contains(id)));
        }
        self.superseded.follow(&self.intent);
        self.deletion_marks.follow(&self.interpreter, &self.intent);
        if !self.intent.forgotten.is_empty() {
            self.forgotten.spawn(forgotten::wake(self.interpreter.clone(), std::mem::take(&mut self.intent.forgotten)));
        }
        self.follow_intent(changed);
    }

    fn follow_intent(&mut self, changed: BTreeSet<TenantId>) {
        self.backups.note_wakings(self.intent.tenants());
        if !self.intent.is_kept() {
            self.backups.follow(&self.intent);
            self.movers.follow(&self.interpreter, self.intent.tenants());
            self.set_copies();
        }
        self.tenants_changed(changed);
    }

    async fn keep_intent(&mut self) {
        if self.intent.generation() == Revision::default() {
            if let Some(kept) = self.kept_intent.read(&self.interpreter, self.fence.generation()).await {
                warn!(tenants = kept.tenants.len(), "no intent has arrived; until then, this agent looks after sleepers only");
                let changed = self.intent.receive_kept(&kept);
                self.tenants_changed(changed);
            }
        } else if !self.sleepers.is_empty() && !self.intent.is_kept() && self.fence.generation() == self.intent.generation() {
            self.kept_intent.write(&self.interpreter, &self.intent);
        }
    }

    /// Lets tenants fall asleep and wake. The steps of the last round count, and resting tenants are asked for requests, only if they `are_current`.
    fn follow_sleepers(&mut self, are_current: bool) {
        let is_judged = are_current && !self.sleepers.is_empty() && self.planner.has_decided(self.intent.generation());
        let steps = self.planner.steps().iter().filter(|_| is_judged);
        let conditions: BTreeMap<_, _> = steps.map(|(id, step)| (*id, &step.condition)).collect();
        let facts_of = |id| Facts {
            seen: self.observations.current(id).filter(|_| !self.workers.has(id)),
            condition: conditions.get(&id).copied(),
            is_backed_up: self.backups.is_active(id),
        };
        let is_skipped = |id| !are_current && self.observations.rests(id);
        let changed = self.sleepers.follow(&self.interpreter, self.intent.tenants(), facts_of, is_skipped, self.clock.now());
        changed.iter().for_each(|(id, decided)| self.intent.decide(*id, *decided));
        if !changed.is_empty() {
            self.follow_intent(changed.into_iter().map(|(id, _)| id).collect());
        }
    }

    fn set_copies(&self) {
        self.interpreter.set_copies(self.backups.active().chain(self.movers.active()).collect());
    }

    fn begin_backups(&mut self) {
        let generation = self.intent.generation();
        if self.fence.covers(generation) && self.planner.has_decided(generation) && self.backups.take_turn() {
            let settled = self
                .planner
                .steps()
                .iter()
                .filter(|(id, _)| !self.observations.rests(*id) && self.observations.is_known(*id) && !self.workers.has(*id));
            let tenants = settled.filter_map(|(id, step)| Some((*id, self.observations.tenant(*id)?, step)));
            self.backups.begin(&self.interpreter, &self.intent, tenants, roadstead_wire::backup::wall_time());
        }
        if self.backups.take_changed() {
            self.set_copies();
        }
    }

    /// Handles changes of the desired state of these tenants.
    fn tenants_changed(&mut self, changed: BTreeSet<TenantId>) {
        for id in changed {
            self.planner.intent_changed(id);
            self.workers.intent_changed(id, self.intent.tenants().get(&id).map(|tenant| tenant.intent.role));
            self.observations.mark_outdated(id);
        }
    }

    fn cluster_changed(&mut self, changes: Changes) {
        for id in changes.tenants {
            self.planner.cluster_changed(id);
            self.observations.mark_outdated(id);
        }
    }

    fn worker_finished(&mut self, (id, result): Finished) {
        let shard = self.workers.free(id, Instant::now() + I::SETTLE_TIME);
        self.observations.mark_unknown(id);
        self.next_round.is_needed = true;
        match result {
            Ok(Ended::Complete) => self.planner.succeeded(id),
            Ok(Ended::Outdated) => {}
            Err(failed) => self.planner.failed(id, shard, failed, self.clock.now()),
        }
    }

    /// Schedules observations of tenants whose settle time has passed, and of tenants that could not be observed. No event triggers these
    /// observations. Also notes the updates that wait for requests.
    fn check(&mut self) {
        for id in self.workers.take_settled() {
            self.observations.mark_outdated(id);
        }
        self.backups.give_turn();
        self.observations.retry_unknown();
        self.planner.set_delayed(self.interpreter.delayed_updates(), self.clock.now());
    }

    /// Clients wait for the steps of a stop and a start, so these steps do not wait for the next [`Self::check`].
    fn follow_settled_moves(&mut self) {
        let tenants = self.intent.tenants();
        let stage_of = |id| Some(tenants.get(&id)?.intent.copy.as_ref()?.stage);
        let wakes = |id| tenants.get(&id).is_some_and(|tenant| tenant.intent.wakes());
        let is_awaited = |id| wakes(id) || matches!(stage_of(id), Some(Stage::Quiesce | Stage::Activate | Stage::RollBack));
        if self.workers.next_settled(is_awaited).is_some_and(|at| self.wake_up.check_or_schedule(at)) {
            self.check();
        }
    }

    /// Whether a round is necessary and may begin: the intent or the cluster has changed, a worker has finished, or a tenant can be
    /// retried.
    fn is_round_due(&mut self) -> bool {
        let now = Instant::now();
        if now >= self.next_round.observe_all_at {
            self.next_round.observe_all_at = now + OBSERVE_ALL_EVERY;
            self.observe_all();
            if let Some(share) = self.intent.sleep_share.filter(|_| self.fence.generation() == self.intent.generation()) {
                self.interpreter.keep_room(self.intent.tenants(), share);
            }
        }
        let is_new_intent = self.intent.generation() != self.planner.last_generation();
        if self.observations.has_outdated() || is_new_intent || self.next_round.is_needed {
            return self.wake_up.check_or_schedule(self.next_round.not_before);
        }
        // Retries need no wake-up of their own, because `check` runs every `CHECK_EVERY`.
        now >= self.next_round.not_before && self.planner.has_retries(self.clock.now())
    }

    fn observe_all(&mut self) {
        for id in self.intent.tenants().keys() {
            self.observations.mark_outdated(*id);
        }
    }

    /// Observes changed tenants, decides the next actions, and starts workers that carry out these actions.
    async fn run_round(&mut self) {
        self.next_round.is_needed = false;
        self.next_round.not_before = Instant::now() + MIN_ROUND_INTERVAL;
        if let Err(error) = self.fence.raise(&self.interpreter, self.intent.generation()).await {
            self.next_round.not_before = Instant::now() + CHECK_EVERY;
            return warn!(%error, "the intent's generation cannot be stored in the cluster; no tenant is changed until this succeeds");
        }
        if !self.observe() {
            return;
        }
        // A sleeper that is new to this agent must not be started.
        self.follow_sleepers(false);
        if self.observations.has_outdated() && !self.observe() {
            return;
        }
        let (tenants, workers) = (self.intent.tenants(), &mut self.workers);
        workers.retain_logged(|id| tenants.contains_key(&id));
        let intent = self.intent.cluster();
        if !self.planner.decide(intent, self.observations.cluster(self.fence.generation()), self.clock.now()) {
            return;
        }
        self.backups.give_turn();
        self.interpreter.follow_intents(tenants);
        self.interpreter.set_oversized_volumes(&oversized_volumes(&intent.tenants, &self.observations));
        if !self.intent.is_kept() {
            self.orphans.update(&self.interpreter, self.planner.orphans(), &detached_volumes(&intent.tenants, &self.observations));
        }
        self.store_removals().await;
        self.workers.begin(&self.interpreter, self.planner.steps(), self.intent.tenants(), &self.observations);
    }

    /// Returns false if the cluster cannot be observed.
    fn observe(&mut self) -> bool {
        self.observations.refresh(&self.interpreter, self.intent.tenants(), |id| self.workers.has(id))
    }

    /// Stores new removals in the cluster before they begin. Removals that cannot be stored are postponed.
    async fn store_removals(&mut self) {
        let Some(withheld) = self.removals.store(&self.interpreter, self.planner.removals()).await else { return };
        self.planner.withhold_removals(&withheld, self.removals.get().clone(), self.clock.now());
        self.next_round.is_needed = true;
        self.next_round.not_before = Instant::now() + CHECK_EVERY;
    }

    /// Sends a report if one is due.
    fn report(&mut self, reports: &mpsc::Sender<v1::ObserveRequest>) -> Result<(), Closed> {
        // Nothing is reported for an intent before the intent's generation is stored. Until then, another agent that replaces this agent
        // might act on an older intent.
        if !self.fence.covers(self.intent.generation()) || self.intent.is_kept() || !self.reporter.is_due(&mut self.wake_up) {
            return Ok(());
        }
        let facts = match self.interpreter.facts() {
            Ok(facts) => facts,
            Err(error) => {
                debug!(%error, "nothing is reported until the facts about the cluster are known");
                return Ok(());
            }
        };
        let omitted = self.reporter.prepare(self.observations.resting());
        let sources = status::Sources {
            generation: self.fence.generation(),
            intent: &self.intent,
            observations: &self.observations,
            omitted: &omitted,
            planner: &self.planner,
            orphans: &self.orphans,
            workers: &self.workers,
            movers: &self.movers,
            backups: &self.backups,
            deletion_marks: &self.deletion_marks,
            sleepers: &self.sleepers,
            mover_support: move_check::support(&self.interpreter),
            shared_drivers: self.interpreter.shared_drivers(),
            settings: &self.reported,
            time: self.clock.now(),
        };
        self.reporter.add_notices(self.interpreter.take_notices());
        self.reporter.add_notices(self.superseded.notices.take());
        let name_of = |id| self.intent.tenants().get(&id).map(|tenant| &tenant.intent.name);
        self.reporter.send(&sources.collect(&facts, |tenant| self.interpreter.gate_state(tenant)), name_of, reports)?;
        // Without the key, the search for backups has not run.
        let is_idle = |id: &&TenantId| self.intent.key().is_some() && self.backups.is_idle(**id) && !self.workers.has(**id);
        self.reporter.quiet().iter().filter(is_idle).for_each(|id| self.observations.rest(*id));
        Ok(())
    }

    /// Observes all tenants and runs a round at once. Returns how many tenants need no action. Only used by benchmarks.
    pub async fn sync(&mut self) -> usize {
        self.observe_all();
        self.run_round().await;
        self.planner.steps().iter().filter(|(id, step)| step.actions.is_empty() && self.observations.is_known(*id)).count()
    }
}
