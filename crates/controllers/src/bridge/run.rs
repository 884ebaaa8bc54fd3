//! The bridge's loop: starts the next step of each changed object, and notes the results.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use kube::api::DynamicObject;
use roadstead_api::v1;
use roadstead_api::v1::wait_tenants_request::Goal;
use roadstead_client::{Client, ErrorKind};
use roadstead_wire::tenant_state::{MAX_AWAITED_NAMES, has_desired_state};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::calls::{Calls, verdicts};
use super::decide::{Facts, Step};
use super::known::Known;
use super::object::{Key, TenantObject, mark_of};
use super::owners::NamespaceOwners;
use super::queues::{Lane, Queue, Queues};
use super::status::{Readiness, Reason};
use super::watches::{Input, define, follow_fleet, follow_objects};
use crate::error::Error;

/// Inputs that wait for the loop. The watches pause when there are more.
const MAX_INPUTS: usize = 1024;
/// Decisions between two looks at the inputs, so that a change is not delayed by a pass over all objects.
const DECISIONS_IN_A_ROW: usize = 100;
/// How long the bridge decides nothing after it has sent changes. The changes of this time then share an entry of the service's log, which
/// costs far less than an entry for each. Few statuses are written meanwhile, so the API server has time for the objects' authors.
const GATHER: Duration = Duration::from_millis(100);
/// The pause after an update or a conflict. It limits the load if another program keeps undoing the bridge's changes.
const PAUSE: Duration = Duration::from_secs(1);
/// Verdicts that are needed within this time share a call.
const VERDICTS_EVERY: Duration = Duration::from_millis(500);
/// A call is repeated after an eighth of the time that the object has waited, within these limits.
const REPEAT_AFTER: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// Runs the bridge. `connect` is called again after each failure of the placement service.
///
/// # Errors
/// The API server refuses the CustomResourceDefinition. All later failures are logged and retried.
pub async fn run(
    kube: kube::Client,
    connect: &dyn Fn() -> Result<Client, roadstead_client::Error>,
    owners: Vec<NamespaceOwners>,
) -> Result<Infallible, Error> {
    let (client, (sender, inputs)) = (connect()?, mpsc::channel(MAX_INPUTS));
    define(&kube).await?;
    let bridge = Bridge { kube: kube.clone(), client, owners, known: Known::new(), work: Work::default() };
    tokio::select! {
        never = follow_objects(&kube, &sender) => match never {},
        never = follow_fleet(connect, &sender) => match never {},
        never = bridge.run(inputs) => match never {},
    }
}

#[derive(Default)]
struct Work {
    queues: Queues,
    /// The objects with a call in progress.
    busy: HashSet<Key>,
    calls: JoinSet<Done>,
    /// The objects whose changes the client may still repeat. Dropping the sender ends the call.
    changing: HashMap<Key, (Arc<TenantObject>, oneshot::Sender<Infallible>)>,
    timers: BTreeSet<(Instant, Key)>,
    unjudged: Queue,
    judging: Judging,
    /// Whether a change was sent since the bridge last ran out of decisions.
    has_sent: bool,
    /// The end of the present [`GATHER`].
    gathers_until: Option<Instant>,
}

/// The next call for verdicts.
#[derive(Clone, Copy, Default)]
enum Judging {
    #[default]
    Idle,
    At(Instant),
    InProgress,
}

enum Done {
    /// A step of the lane [`Lane::Service`], with the time at which it began.
    Changed(Calls, Box<Step>, Instant, Result<(), Error>),
    Written(Calls, Result<Box<DynamicObject>, Error>),
    Judged(Vec<Key>, Instant, Result<Vec<v1::Verdict>, roadstead_client::Error>),
}

struct Bridge {
    kube: kube::Client,
    client: Client,
    owners: Vec<NamespaceOwners>,
    known: Known,
    work: Work,
}

impl Bridge {
    async fn run(mut self, mut inputs: mpsc::Receiver<Input>) -> Infallible {
        loop {
            let may_decide = !self.known.is_listing() && self.work.gathers_until.is_none();
            let has_more = may_decide && (0..DECISIONS_IN_A_ROW).all(|_| self.decide_next());
            if !has_more && std::mem::take(&mut self.work.has_sent) {
                self.work.gathers_until = Some(Instant::now() + GATHER);
            }
            if matches!(self.work.judging, Judging::Idle) && !self.work.unjudged.is_empty() {
                self.work.judging = Judging::At(Instant::now() + VERDICTS_EVERY);
            }
            let judging = if let Judging::At(time) = self.work.judging { Some(time) } else { None };
            let (timer, gathered) = (self.work.timers.first().map(|(time, _)| *time), self.work.gathers_until);
            tokio::select! {
                Some(input) = inputs.recv() => {
                    if let Input::Connected(client) = &input {
                        self.client = client.clone();
                    }
                    let is_object = matches!(input, Input::Object(_));
                    self.known.take(input);
                    if is_object {
                        self.work.changing.retain(|_, (object, _)| self.known.still_asks(object));
                    }
                }
                Some(done) = self.work.calls.join_next() => self.finish(done.expect("no call panics or is aborted")),
                () = sleep_until(judging.unwrap_or_else(Instant::now)), if judging.is_some() => self.judge(),
                () = sleep_until(timer.unwrap_or_else(Instant::now)), if timer.is_some() => {
                    self.work.timers.pop_first().iter().for_each(|(_, key)| self.known.changed.push(key));
                }
                () = sleep_until(gathered.unwrap_or_else(Instant::now)), if gathered.is_some() => self.work.gathers_until = None,
                () = tokio::task::yield_now(), if has_more => {}
                else => std::future::pending().await,
            }
        }
    }

    fn next_step(&mut self, key: &Key) -> Option<Step> {
        let (now, entry) = (Instant::now(), self.known.entries.get_mut(key)?);
        if self.work.busy.contains(key) || entry.paused_until.is_some_and(|end| now < end) {
            return None;
        }
        if entry.answer_ends.take_if(|end| *end <= now).is_some() {
            entry.results.answer = None;
        }
        let (known, tenant) = (&self.known, self.known.tenant(&key.name));
        let (entry, tenant) = (&known.entries[key], tenant.as_ref());
        let holder = tenant.and_then(mark_of).map(|namespace| Key { name: key.name.clone(), namespace: namespace.to_owned() });
        let binding = tenant.and_then(|tenant| tenant.status.as_ref()?.binding.as_ref());
        let facts = Facts {
            object: &entry.object,
            owners: &NamespaceOwners::of(&key.namespace, &self.owners),
            service: &known.service,
            tenant,
            has_holder: holder.is_some_and(|holder| holder != *key && known.entries.contains_key(&holder)),
            is_cluster_silent: binding.is_some_and(|binding| known.silent_clusters.contains(&binding.cluster)),
            clashes: &known.clashes(&entry.object, tenant, &self.owners),
            results: &entry.results,
            is_released: entry.is_released,
            now: jiff::Timestamp::now(),
        };
        facts.next_step().filter(|step| !entry.is_gone || *step == Step::Delete)
    }

    /// Starts the step of one object. Returns false if no object waits for a decision.
    fn decide_next(&mut self) -> bool {
        let Some(key) = self.work.queues.pop().or_else(|| self.known.changed.pop()) else { return false };
        let Some(step) = self.next_step(&key) else { return true };
        match Lane::of(&step) {
            None => self.work.unjudged.push(&key),
            Some(lane) if self.work.queues.begin(lane, &key) => {
                let (object, owners) = (Arc::clone(&self.known.entries[&key].object), NamespaceOwners::of(&key.namespace, &self.owners));
                let (wanted, withdrawn) = oneshot::channel();
                if let Lane::Service = lane {
                    self.work.changing.insert(key.clone(), (Arc::clone(&object), wanted));
                    self.work.has_sent = true;
                }
                let calls =
                    Calls { kube: self.kube.clone(), object, owners, is_deletion_found: self.known.entries[&key].is_deletion_found };
                self.work.calls.spawn(carry_out(calls, self.client.clone(), step, Instant::now(), withdrawn));
                self.work.busy.insert(key);
            }
            Some(_) => {}
        }
        true
    }

    fn judge(&mut self) {
        let waiting = Vec::from_iter(std::iter::from_fn(|| self.work.unjudged.pop()).take(MAX_AWAITED_NAMES));
        let keys = Vec::from_iter(waiting.into_iter().filter(|key| self.next_step(key) == Some(Step::Judge)));
        self.work.judging = if keys.is_empty() { Judging::Idle } else { Judging::InProgress };
        if !keys.is_empty() {
            let (client, began) = (self.client.clone(), Instant::now());
            self.work.calls.spawn(async move {
                let found = verdicts(&client, keys.iter().map(|key| key.name.clone()).collect(), Goal::Unspecified).await;
                Done::Judged(keys, began, found)
            });
        }
    }

    fn finish(&mut self, done: Done) {
        match done {
            Done::Changed(calls, step, began, result) => {
                self.end(Lane::Service, &calls.object.key);
                self.note_change(&calls, &step, began, result);
            }
            Done::Written(Calls { object, .. }, result) => {
                self.end(Lane::ApiServer, &object.key);
                let is_current = self.known.entries.get(&object.key).is_some_and(|entry| Arc::ptr_eq(&entry.object, &object));
                match result {
                    // Otherwise the watch has already reported this version, or a later one.
                    Ok(written) if is_current => self.known.put(TenantObject::read(*written)),
                    Err(error) if is_current => {
                        if !matches!(error.kind, ErrorKind::Conflict | ErrorKind::NotFound) {
                            warn!(tenant = object.key.name, namespace = object.key.namespace, %error, "object not written");
                        }
                        self.pause(&object.key);
                    }
                    Ok(_) | Err(_) => {}
                }
            }
            Done::Judged(keys, began, found) => {
                self.work.judging = Judging::Idle;
                for (index, key) in keys.iter().enumerate() {
                    let sees_all = NamespaceOwners::of(&key.namespace, &self.owners).allows_all();
                    let readiness = match &found {
                        Ok(all) => Readiness::of_verdict(all.get(index).unwrap_or(&v1::Verdict::default()), sees_all),
                        Err(error) => Readiness::new(Reason::ServiceUnavailable, error.to_string()),
                    };
                    let repeats = self.known.tenant(&key.name).is_some_and(|tenant| changes_unseen(&tenant, readiness.reason));
                    self.note_answer(key, began, readiness, repeats);
                }
            }
        }
    }

    fn end(&mut self, lane: Lane, key: &Key) {
        self.work.queues.end(lane);
        self.work.busy.remove(key);
        self.work.changing.remove(key);
        self.known.changed.push(key);
    }

    fn note_change(&mut self, calls: &Calls, step: &Step, began: Instant, result: Result<(), Error>) {
        let key = &calls.object.key;
        let is_wanted = self.known.still_asks(&calls.object);
        let Some(entry) = self.known.entries.get_mut(key).filter(|_| is_wanted) else { return };
        match (result.map_err(|error| calls.readiness_after(&error)), step) {
            (Ok(()), Step::Delete) if entry.is_gone => self.known.remove(key),
            (Ok(()), Step::Delete | Step::Keep) => entry.is_released = true,
            (Ok(()), _) => {
                entry.results.is_accepted = entry.since <= began;
                self.pause(key);
            }
            (Err(None), _) => self.pause(key),
            // No object is left that could show the refusal, or withdraw the confirmation.
            (Err(Some(refusal)), _) if entry.is_gone && refusal.reason.is_stalled() => {
                warn!(tenant = key.name, namespace = key.namespace, why = refusal.message, "tenant kept");
                self.known.remove(key);
            }
            (Err(Some(refusal)), _) => self.note_answer(key, began, refusal, true),
        }
    }

    fn note_answer(&mut self, key: &Key, began: Instant, answer: Readiness, repeats: bool) {
        let Some(entry) = self.known.entries.get_mut(key).filter(|entry| entry.since <= began) else { return };
        entry.results.answer = Some(answer);
        entry.answer_ends = repeats.then(|| Instant::now() + (entry.since.elapsed() / 8).clamp(REPEAT_AFTER.0, REPEAT_AFTER.1));
        self.work.timers.extend(entry.answer_ends.map(|end| (end, key.clone())));
        self.known.changed.push(key);
    }

    /// A new request of the object ends the pause.
    fn pause(&mut self, key: &Key) {
        let end = Instant::now() + PAUSE;
        self.known.entries.entry(key.clone()).and_modify(|entry| entry.paused_until = Some(end));
        self.work.timers.insert((end, key.clone()));
    }
}

/// Whether a verdict can change although the watch reports nothing, as when a tenant has run for long enough.
fn changes_unseen(tenant: &v1::Tenant, reason: Reason) -> bool {
    let has_trouble = tenant.status.as_ref().is_some_and(|status| status.trouble.is_some());
    match reason {
        Reason::Running | Reason::Asleep | Reason::Hibernated | Reason::Pending => false,
        Reason::InProgress => has_desired_state(tenant) || has_trouble,
        Reason::Failed => has_desired_state(tenant),
        _ => true,
    }
}

/// During an outage, the client repeats a change for many seconds. It must not arrive after the object has asked for something else.
async fn unless(withdrawn: oneshot::Receiver<Infallible>, change: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    tokio::select! {
        biased;
        _ = withdrawn => Err(Error::new(ErrorKind::Conflict, "the object has changed")),
        result = change => result,
    }
}

async fn carry_out(calls: Calls, service: Client, step: Step, began: Instant, withdrawn: oneshot::Receiver<Infallible>) -> Done {
    let changed = match step.clone() {
        Step::Place(spec) => unless(withdrawn, calls.place(&service, spec)).await,
        Step::Update(spec, revision) => unless(withdrawn, calls.update(&service, spec, revision)).await,
        Step::Delete => unless(withdrawn, calls.delete(&service)).await,
        Step::Keep => unless(withdrawn, calls.keep(&service)).await,
        Step::Judge => unreachable!("verdicts have no lane"),
        Step::SetFinalizer(is_wanted) => {
            let written = calls.set_finalizer(is_wanted).await;
            return Done::Written(calls, written.map(Box::new));
        }
        Step::WriteStatus(status) => {
            let written = calls.write_status(status).await;
            return Done::Written(calls, written.map(Box::new));
        }
    };
    Done::Changed(calls, Box::new(step), began, changed)
}
