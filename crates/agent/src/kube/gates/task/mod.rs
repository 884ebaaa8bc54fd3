//! The task that looks after one tenant's gate: starts it, leads the Service to it, gives it orders, and removes it.
//!
//! The task keeps nothing that a restarted agent would need. While the tenant runs, the Service leads to the gate only as long as the gate
//! answers. `readiness` says whether the tenant may be stopped, and `leaving` decides when the gate ends. `partly_started` limits
//! the wait for other workloads. `sharing` gives the place of this gate to the shared gate while the tenant may sleep.

mod leaving;
mod partly_started;
mod readiness;
mod sharing;

use std::sync::Arc;
use std::time::Duration;

use roadstead_class::{GatePlan, Manifest, ObjectId, Rendered};
use roadstead_core::model::Role;
use roadstead_core::reconcile::GateJob;
use roadstead_gate::{Call, Order, PortRules, Probe, Sleep, Status};
use roadstead_seal::ClusterKey;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use self::partly_started::{PartlyStarted, SPREADS_WITHIN};
use super::control::Control;
use super::objects::Start;
use super::shared::SharedGate;
use super::wish::{Progress, Restart, Wish};
use crate::interpreter::{ClusterFacts, Failed};
use crate::kube::actions::{TenantWork, Writer};
use crate::kube::errors;
use crate::kube::object::forwarder::gate_deployment;
use crate::long_requests::LongRequests;

/// How often the store is read while requests are held, at other times, and while the gate only forwards. Reading sends no request.
const TICKS: [Duration; 3] = [Duration::from_millis(20), Duration::from_millis(200), Duration::from_secs(5)];
/// How often a connected gate is called, and how often a failed request is repeated.
const CALL_EVERY: Duration = Duration::from_secs(1);
/// How long a change of the Service is given to reach all proxies of the entry, and requests on the old path to end.
const SETTLE: Duration = Duration::from_secs(5);
/// A gate that is not ready after this time has failed. It may have to pull its image.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// The same once an error shows why it is not ready, or once it is in the path, and only lacks a request through the entry.
const ERROR_LASTS: Duration = Duration::from_secs(15);
/// How long requests wait for the tenant's other workloads when a pod behind the exposed Service is ready.
const OTHERS_WITHIN: Duration = Duration::from_secs(10);
/// The same if routes lead to further Services, whose requests would fail.
const ROUTED_WITHIN: Duration = Duration::from_secs(40);
/// A gate that has ended this often in the path of a running tenant stays out, because each end fails the requests in flight.
const MAX_ENDS: u32 = 3;
const CUT_OFF: &str = "it cannot connect to the tenant's ready pods: check that they listen, and the cluster's own network policies";

pub(super) struct Task {
    writer: Arc<Writer>,
    shared: Arc<SharedGate>,
    facts: watch::Receiver<Option<ClusterFacts>>,
    key: watch::Receiver<Option<ClusterKey>>,
    wish: watch::Sender<Wish>,
    progress: watch::Sender<Progress>,
    gate: Known,
    sharing: Sharing,
}

/// What the task knows of the present gate.
#[derive(Default)]
struct Known {
    /// The objects as they were last applied.
    applied: Vec<Manifest>,
    /// The present order, and when it was first given.
    call: Option<Call>,
    control: Option<Control>,
    /// The gate's last answer to the present order, and when it came.
    answer: Option<(Status, Instant)>,
    /// When the gate was last found unable to take orders, and why.
    unreached: Option<(Instant, String)>,
    /// When the gate entered the path, and how many requests had come through the entry before.
    entered: Option<(Instant, u64)>,
    /// Since when the gate has not been ready, and since when an error has shown why.
    unready: Option<Instant>,
    failing: Option<Instant>,
    /// Since when a gate that only forwards has had no pod.
    without_pod: Option<Instant>,
    /// When the gate left the path for good.
    left: Option<Instant>,
    /// How many requests had come through the entry when the last one was noticed after that.
    last_request: Option<(u64, Instant)>,
    /// Since when the gate has stayed outside of the path, for its open ports.
    stays: Option<Instant>,
    long_requests: LongRequests,
    /// How many requests have outlasted the drain.
    outlasting: usize,
    /// Whether the gate's pod has ended while it should hold requests.
    has_left_hold: bool,
    partly_started: PartlyStarted,
    /// The UID and the restarts of the pod that was last connected, and how often that has changed.
    pod: Option<(Box<str>, u32)>,
    ends: u32,
}

/// What the task knows of the tenant's way through the shared gate.
#[derive(Default)]
struct Sharing {
    /// Whether the tenant sleeps, or has not started since.
    is_dormant: bool,
    partly_started: PartlyStarted,
    /// The rendering for which the policies and origins exist, and since when.
    prepared: Option<(Arc<Rendered>, Instant)>,
    /// The UID of the gate at the last step.
    gate_uid: String,
    /// Since when the slices have waited for a request through the entry, and when they were last withdrawn for lack of one.
    unproved: Option<Instant>,
    refuted: Option<Instant>,
    probed: Option<Instant>,
    /// Since when all Services lead to the gate, and since when none does.
    entered: Option<Instant>,
    left: Option<Instant>,
    /// Since when the gate should see the tenant's clients, and does not.
    unready: Option<Instant>,
}

impl Task {
    pub(super) fn new(
        writer: Arc<Writer>,
        shared: Arc<SharedGate>,
        facts: watch::Receiver<Option<ClusterFacts>>,
        key: watch::Receiver<Option<ClusterKey>>,
        wish: watch::Sender<Wish>,
        progress: watch::Sender<Progress>,
    ) -> Self {
        Self { writer, shared, facts, key, wish, progress, gate: Known::default(), sharing: Sharing::default() }
    }

    /// Runs until it is aborted.
    pub(super) async fn run(mut self) {
        let (mut wishes, writer) = (self.wish.subscribe(), self.writer.clone());
        loop {
            let wish = wishes.borrow_and_update().clone();
            let work = TenantWork::new(&writer, &wish.tenant);
            self.follow_start(&work, &wish);
            let mut pause = self.step(&work, &wish).await.unwrap_or_else(|error| {
                debug!(tenant = %wish.tenant.intent.name, %error, "a change of the gate has failed; trying again");
                self.judge(&work, Some(error.to_string()));
                CALL_EVERY
            });
            if !work.awaits_services() && !work.is_intent_outdated() {
                pause = pause.min(self.share(&work, &wish).await);
            }
            let ended = async {
                match &mut self.gate.control {
                    Some(control) => control.ended().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                _ = wishes.changed() => {}
                () = ended => self.disconnect(),
            }
        }
    }

    /// Returns the pause before the next step.
    async fn step(&mut self, work: &TenantWork<'_>, wish: &Wish) -> Result<Duration, Failed> {
        if work.awaits_services() {
            return Ok(TICKS[1]);
        }
        if work.is_intent_outdated() || wish.job().is_none() && work.may_serve_orphan() {
            self.disconnect();
            return Ok(CALL_EVERY);
        }
        let (job, due, gated) = (wish.job(), wish.services(), work.gated_services());
        if let Some(((job, plan), quiet_time)) =
            job.zip(work.desired.intent.quiet_time()).filter(|_| work.desired.intent.role == Role::Absent)
        {
            let order = self.order_for(work, job, plan);
            return self.forward_while_used(work, plan, order, Duration::from_millis(quiet_time.0)).await;
        }
        let is_in_path = job.is_some() && due.iter().all(|id| gated.contains(id));
        let is_alone = !self.shared.read(|gate| gate.has_slices(work.desired.intent.id));
        let holds = job.is_some_and(|(job, _)| job == GateJob::Hold);
        if !holds || !is_in_path {
            self.allow_stop(work, holds);
        }
        let passes =
            |job| job == GateJob::Enter || job == GateJob::Release && self.gate.call.as_ref().is_some_and(|it| it.order == Order::Pass);
        // A gate that has left may lack a certificate that has arrived since its start. It is used again only to keep its connections.
        let is_leaving = self.is_leaving(work) || job.is_some_and(|(job, _)| passes(job)) && work.is_gate_outdated();
        let Some((job, plan)) = job.filter(|(job, _)| !is_leaving && (is_in_path || *job != GateJob::Release)) else {
            self.end_restart();
            return self.remove(work).await;
        };
        // The shared gate needs the old ports of the origins for its last requests.
        if wish.intercepts() && self.sharing.left.is_some_and(|since| since.elapsed() < SPREADS_WITHIN + SETTLE) {
            return Ok(TICKS[1]);
        }
        if self.gate.left.is_some() {
            self.gate = Known::default();
        }
        self.progress.send_if_modified(|progress| std::mem::take(&mut progress.is_removed));
        // The order comes first, because requests wait for it.
        let order = self.order_for(work, job, plan);
        let probe = self.probe(work, job, plan).filter(|_| is_in_path && is_alone && !holds);
        self.give(work, order, probe).await;
        if holds {
            self.allow_stop(work, !is_in_path || self.is_drain_over(work));
        }
        if work.can_have_gate() {
            // A changed Deployment replaces the pod, so it waits while requests may be held.
            self.put(work, &plan.objects, matches!(job, GateJob::Enter | GateJob::Expect(_) | GateJob::Forward(_))).await?;
            if job == GateJob::Release && work.keeps_gate_ports() {
                work.follow_with_origins(plan).await?;
            }
            self.lead(work, (job, plan), &due, is_in_path && is_alone).await?;
        }
        self.judge(work, self.gate.unreached.as_ref().map(|(_, why)| why.clone()).filter(|why| !why.is_empty()));
        Ok(match self.gate.call.as_ref().map(|call| &call.order) {
            Some(Order::Hold) if !work.desired.intent.sleeps() => TICKS[0],
            Some(Order::Forward { .. }) if is_in_path && self.gate.answer.is_some() => TICKS[2],
            _ => TICKS[1],
        })
    }

    fn order_for(&mut self, work: &TenantWork<'_>, job: GateJob<'_>, plan: &GatePlan) -> Order {
        let has_link = work.desired.intent.links.to.is_some();
        let known = |addresses: &[String]| Some(plan.usable(addresses)).filter(|usable| has_link || !usable.is_empty());
        match job {
            GateJob::Enter if self.sharing.is_dormant || self.wish.borrow().intercepts() => Order::Hold,
            GateJob::Enter => Order::Pass,
            GateJob::Hold => Order::Hold,
            GateJob::Release if self.has_started(work, plan) => {
                self.end_restart();
                Order::Pass
            }
            GateJob::Release => Order::Hold,
            GateJob::Expect(to) => known(to).map_or(Order::Hold, |to| Order::Expect { to }),
            GateJob::Follow(to) => {
                known(to).map_or(Order::Hold, |to| Order::Follow { to, hostname: plan.hostname.clone().unwrap_or_default() })
            }
            GateJob::Forward(to) => known(to).map_or(Order::Refuse, |to| Order::Forward { to }),
        }
    }

    fn has_started(&mut self, work: &TenantWork<'_>, plan: &GatePlan) -> bool {
        let start = if self.wish.borrow().is_stopping() { Start::NotBegun } else { work.start(plan) };
        if self.gate.call.as_ref().is_some_and(|call| call.order == Order::Pass) {
            self.gate.partly_started = PartlyStarted::default();
            return start != Start::NotBegun;
        }
        let patience = if plan.holds_further_services() { ROUTED_WITHIN } else { OTHERS_WITHIN };
        self.gate.partly_started.is_over(start, work.awaits_pod_end(), patience, Instant::now())
    }

    /// Ends a restart whose requests are released, or were never held.
    fn end_restart(&self) {
        self.wish.send_if_modified(|wish| wish.restart.take_if(|(step, _)| *step == Restart::Release).is_some());
    }

    fn has_request_from_entry(&self) -> bool {
        self.gate.answer.zip(self.gate.entered).is_some_and(|((status, _), (_, before))| status.entered > before)
    }

    fn probe(&self, work: &TenantWork<'_>, job: GateJob<'_>, plan: &GatePlan) -> Option<Probe> {
        let addresses = plan.usable(&self.facts.borrow().as_ref()?.entry.addresses);
        // Requests of clients prove the path, but not the certificates.
        let is_new = matches!(job, GateJob::Expect(_)) && self.gate.entered.is_some_and(|(since, _)| since.elapsed() < SETTLE);
        let is_due = is_new || !self.has_request_from_entry() || self.gate.answer.is_some_and(|(status, _)| status.loses_https);
        let hostname = plan.hostname.clone().filter(|_| is_due && !addresses.is_empty())?;
        // A tenant's own certificates move with it. Otherwise HTTPS depends on a certificate of each entry.
        let source = match job {
            GateJob::Expect(source) if work.rendered().ok()?.certificates.is_empty() => plan.usable(source),
            _ => Vec::new(),
        };
        Some(Probe { addresses, hostname, source })
    }

    /// Gives the gate an order if it is new, or if a call is due.
    async fn give(&mut self, work: &TenantWork<'_>, order: Order, probe: Option<Probe>) {
        let ports = work.port_rules(self.key.borrow().as_ref(), self.gate.left.is_none());
        let given_at_ms = match self.gate.call.take() {
            Some(call) if call.order == order && call.ports == ports => call.given_at_ms,
            Some(call) if call.order == order => {
                self.gate.answer = None;
                jiff::Timestamp::now().as_millisecond()
            }
            earlier => {
                info!(tenant = %work.desired.intent.name, ?order, "the tenant's gate gets an order");
                // Nothing was checked while the gate had no connection, and its pod may be another one.
                if earlier.is_some_and(|call| is_final(&call.order)) {
                    (self.gate.entered, self.gate.unready, self.gate.failing, self.gate.unreached) = (None, None, None, None);
                }
                self.gate.answer = None;
                jiff::Timestamp::now().as_millisecond()
            }
        };
        let sleep = work.desired.sleep_at_gate().map(|sleep| Sleep { is_asleep: self.sharing.is_dormant, ..sleep });
        let call = self.gate.call.insert(Call { order, given_at_ms, probe, ports, patience: self.patience(), sleep }).clone();
        let is_final = is_final(&call.order)
            || self.gate.stays.is_some() && !work.desired.intent.links.from.is_empty() && work.desired.sleep().is_none();
        let drains = |status: Status| call.order == Order::Hold && status.drained.is_none();
        if self.gate.answer.is_some_and(|(status, at)| is_final || !drains(status) && at.elapsed() < CALL_EVERY) {
            return;
        }
        // A broken connection is replaced at once, and a failed attempt is repeated after a pause. A gate may fail for a whole soak.
        let pause = |why: &str| match self.gate.unready {
            Some(since) if since.elapsed() >= READY_WITHIN && call.order != Order::Hold => ERROR_LASTS,
            _ if why.is_empty() => TICKS[1],
            _ => CALL_EVERY,
        };
        let may_connect = self.gate.unreached.as_ref().is_none_or(|(at, why)| at.elapsed() >= pause(why));
        let mut answer = match &mut self.gate.control {
            Some(control) => control.call(&call).await.map(Some),
            None if may_connect => Ok(None),
            None => return,
        };
        if !matches!(answer, Ok(Some(_))) {
            answer = self.connect(work, &call).await;
        }
        if matches!(answer, Ok(Some(status)) if status.is_used) && work.desired.sleep().is_some() {
            self.shared.note_use(work.desired.intent.id, work.desired.intent.sleeps());
        }
        match answer {
            Ok(Some(status)) => (self.gate.answer, self.gate.unreached) = (Some((status, Instant::now())), None),
            failed => {
                self.disconnect();
                self.gate.unreached = Some((Instant::now(), failed.err().map(|why| why.to_string()).unwrap_or_default()));
            }
        }
        self.gate.control.take_if(|_| is_final);
    }

    /// `None` while the gate's pod starts without an error.
    async fn connect(&mut self, work: &TenantWork<'_>, call: &Call) -> Result<Option<Status>, Failed> {
        if work.live(&gate_deployment()).is_none() {
            return Ok(None);
        }
        let pods = work.gate_pods().await?.into_iter().filter(|(_, pod)| !pod.deleting && !pod.ended);
        match pods.max_by_key(|(_, pod)| pod.created_at) {
            Some((name, pod)) if pod.trouble.is_none() => {
                let before = self.gate.pod.replace((pod.uid, pod.restarts));
                // Earlier errors, such as a full quota, are over. The new pod may refuse the first connection.
                self.gate.failing.take_if(|_| before.is_none());
                self.gate.ends += u32::from(before.is_some() && before != self.gate.pod);
                self.gate.control.insert(Control::connect(&work.pods_api(), &name).await?).call(call).await.map(Some)
            }
            Some((_, pod)) if pod.cannot_start => Err(errors::retry(pod.trouble.unwrap_or_default())),
            Some(_) | None => Ok(None),
        }
    }

    fn disconnect(&mut self) {
        (self.gate.control, self.gate.answer) = (None, None);
    }

    /// Writes the present order to the gate's file.
    async fn file(&self, work: &TenantWork<'_>) -> Result<(), Failed> {
        let call = self.gate.call.as_ref().expect("the order is given first");
        let ports = call.ports.clone().map(|rules| PortRules { own: Vec::new(), ..rules });
        let call = Call { order: call.order.unattended(), given_at_ms: call.given_at_ms, probe: None, ports, patience: None, sleep: None };
        let filed = work.filed_call(call.ports.as_ref());
        if filed.as_ref().is_none_or(|(filed, has_rules)| filed.order != call.order || !has_rules) {
            work.file_call(&call).await?;
            // The kubelet may take a minute to update the file of a running pod.
            if filed.is_some() && matches!(call.order, Order::Forward { .. }) && self.gate.failing.is_some() {
                for (name, pod) in work.gate_pods().await? {
                    work.delete_pod(&name, pod.uid.into()).await?;
                }
            }
        }
        Ok(())
    }

    /// Applies the objects that are missing or have changed. The Deployment changes only if it `may_change`.
    async fn put(&mut self, work: &TenantWork<'_>, objects: &[Manifest], may_change: bool) -> Result<(), Failed> {
        self.file(work).await?;
        let objects = if work.keeps_gate_ports() { &work.with_old_ports(objects) } else { objects };
        let is_due = |manifest: &&Manifest| {
            work.live(&manifest.id).is_none() || !self.gate.applied.contains(manifest) && (may_change || manifest.id.kind != "Deployment")
        };
        let due: Vec<Manifest> = objects.iter().filter(is_due).cloned().collect();
        work.put_gate(due.iter()).await?;
        self.gate.applied.retain(|applied| due.iter().all(|new| new.id != applied.id));
        self.gate.applied.extend(due);
        Ok(())
    }

    /// Leads the `due` Services to the gate, or, while the tenant should run, away from a gate that has failed.
    async fn lead(
        &mut self,
        work: &TenantWork<'_>,
        (job, plan): (GateJob<'_>, &GatePlan),
        due: &[&ObjectId],
        is_in_path: bool,
    ) -> Result<(), Failed> {
        let (tenant, runs) = (&work.desired.intent.name, work.desired.intent.should_run());
        let has_pod = work.has_gate_pod();
        // A sleeper has no pods to go back to.
        let (gated, waits) = (work.gated_services(), self.sharing.is_dormant && has_pod);
        // Until the network knows the gate's pod, the gate would hold all requests, and the tenant's own pods would be refused.
        let is_cut_off = |status: Status| status.is_cut_off && gated.is_empty() && work.start(plan) > Start::Begun;
        let works = has_pod && (!runs || self.gate.answer.is_some_and(|(status, _)| !is_cut_off(status)) && self.gate.ends < MAX_ENDS);
        for service in gated.iter().filter(|id| !due.contains(id) || runs && !works && !waits) {
            warn!(%tenant, %service, "the gate cannot serve; requests go to the tenant's pods again");
            work.lead_to_tenant(service).await?;
        }
        if !works {
            self.gate.entered = None;
            if job == GateJob::Enter && self.gate.control.is_some() && !has_pod {
                self.disconnect();
            }
            return Ok(());
        }
        let intercepts = self.gate.call.as_ref().is_some_and(|call| call.order == Order::Hold) && self.wish.borrow().intercepts();
        for service in due.iter().filter(|id| !gated.contains(id)) {
            work.lead_to_gate(service, intercepts).await?;
            info!(%tenant, %service, "requests pass through the tenant's gate");
        }
        if !is_in_path || self.gate.entered.is_none() {
            self.gate.entered = Some((Instant::now(), self.gate.answer.map_or(0, |(status, _)| status.entered)));
        }
        Ok(())
    }

    fn allow_stop(&self, work: &TenantWork<'_>, is_allowed: bool) {
        let epoch = is_allowed.then_some(work.desired.intent.epoch);
        self.progress.send_if_modified(|progress| std::mem::replace(&mut progress.may_stop_in, epoch) != epoch);
    }
}

/// Whether the gate needs no connection once it has this order. Thousands of gates may forward for a day.
fn is_final(order: &Order) -> bool {
    matches!(order, Order::Forward { .. } | Order::Refuse)
}
