//! Keeps the shared gate in the path of a tenant that may sleep, except while the tenant's own gate is there for a move or an update.
//!
//! A Service gets its new endpoints before it loses the old ones, and both work meanwhile. An awake tenant leaves a gate that has no pods.

use std::sync::Arc;
use std::time::Duration;

use roadstead_class::{GATE_LABEL, GATE_ORIGIN, GatePlan, SHARED_GATE, SharedPort};
use roadstead_core::model::migration::GateState;
use roadstead_core::model::{Role, TenantId};
use roadstead_core::reconcile::GateJob;
use roadstead_gate::{Destination, Sleep, reaches_gate};
use serde_json::json;
use tokio::time::Instant;

use super::partly_started::SPREADS_WITHIN;
use super::{CALL_EVERY, CUT_OFF, OTHERS_WITHIN, READY_WITHIN, SETTLE, TICKS, Task};
use crate::interpreter::Failed;
use crate::kube::actions::TenantWork;
use crate::kube::errors;
use crate::kube::gates::objects::Start;
use crate::kube::gates::shared::{Proof, apply, delete, gate_policies, tenant_policy};
use crate::kube::gates::wish::{Wish, plan_of};
use crate::kube::object::forwarder::shared_gate_policy;
use crate::kube::object::managed_fields::MANAGER;

/// How long the entry may need to send a request to the gate, and the pause before another attempt.
const PROOF: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(1800));
/// The annotation of the tenant's policy with a digest of all objects that the gate needs, and then the gate's UID. It is written last.
const PREPARED: &str = "roadstead.dev/prepared";

impl Task {
    pub(super) fn follow_start(&mut self, work: &TenantWork<'_>, wish: &Wish) {
        let (intent, sharing) = (&work.desired.intent, &mut self.sharing);
        // A new agent may wake a tenant before this task has seen it sleep.
        let may_be_starting = sharing.is_dormant && intent.role == Role::Run || intent.wakes();
        let start = plan_of(work.desired)
            .filter(|_| may_be_starting)
            .map(|plan| if wish.is_stopping() { Start::NotBegun } else { work.start(plan) });
        let has_started = sharing.partly_started.is_over(start.unwrap_or(Start::NotBegun), false, OTHERS_WITHIN, Instant::now());
        let is_starting = start.is_some() && !has_started;
        sharing.is_dormant = intent.sleeps() || is_starting;
        if self.shared.read(|gate| gate.knows(intent.id)) {
            let sleep = Sleep { is_asleep: sharing.is_dormant, ..work.desired.sleep_at_gate().unwrap_or_default() };
            let (hold_s, own) = (plan_of(work.desired).map_or(READY_WITHIN.as_secs(), |plan| plan.hold_s), work.own_addresses());
            self.shared.change(|gate| gate.set_site(intent.id, sleep, hold_s, own));
        }
    }

    /// Returns the pause before the next step.
    pub(super) async fn share(&mut self, work: &TenantWork<'_>, wish: &Wish) -> Duration {
        let (intent, is_wanted) = (&work.desired.intent, work.desired.sleep().is_some() || self.sharing.is_dormant);
        let plan = match work.desired.rendered.as_ref().map(|rendered| rendered.gate.as_ref()) {
            // Without a rendering, everything stays as it is.
            Err(_) if intent.should_run() => return CALL_EVERY,
            Ok(Some(Ok(plan))) => plan.shared.as_deref().map(|ports| (plan, ports)).map_err(Clone::clone),
            Ok(Some(Err(why))) => Err(why.clone()),
            Ok(None) | Err(_) => Err("it has neither a hostname nor a public open port, or its cluster has no entry".to_owned()),
        };
        let (result, mut why_not) = match plan {
            Ok((plan, ports)) if is_wanted => (Box::pin(self.stay_shared(work, wish, plan, ports)).await, None),
            // The gate holds its requests until it has woken.
            other if self.sharing.is_dormant => (self.stop_isolating(work).await.map(|()| false), other.err()),
            other => (Box::pin(self.end_sharing(work)).await.map(|()| false), other.err()),
        };
        let is_ready = result == Ok(true) && self.sharing.refuted.is_none();
        let is_due = is_wanted && wish.job().is_none() && plan_of(work.desired).is_some_and(|plan| !is_ready && self.may_enter(work, plan));
        self.sharing.unready = is_due.then(|| self.sharing.unready.unwrap_or_else(Instant::now));
        if self.sharing.refuted.is_some() {
            why_not = why_not.or(Some("no request through the entry has reached the shared gate: check `join --entry-address`".to_owned()));
        } else if self.sharing.unready.is_some_and(|since| since.elapsed() >= READY_WITHIN) {
            let why = result.as_ref().err().map(ToString::to_string).or_else(|| self.shared.read(|gate| gate.problem_of(intent.id)));
            why_not = why_not.or(Some(format!("the shared gate is not ready: {}", why.as_deref().unwrap_or("it has no pod"))));
        }
        let is_late = why_not.is_some();
        let sight = if is_ready { GateState::Ready } else { why_not.map_or(GateState::Starting, GateState::Failed) };
        let (is_dormant, may_fall_asleep) = (self.sharing.is_dormant, intent.sleeps() && self.shared.read(|gate| gate.is_quiet(intent.id)));
        let is_shared = work.has_shared_gate() || self.shared.read(|gate| gate.knows(intent.id));
        self.progress.send_if_modified(|progress| {
            let before = progress.clone();
            (progress.sight, progress.is_dormant, progress.may_fall_asleep, progress.is_shared) =
                (sight, is_dormant, may_fall_asleep, is_shared);
            *progress != before
        });
        match () {
            () if !is_wanted && !is_shared => Duration::MAX,
            () if intent.wakes() && is_dormant || intent.sleeps() && is_ready && !may_fall_asleep => TICKS[0],
            () if result.is_ok() && !is_late && (!is_ready || is_dormant && !intent.sleeps()) => TICKS[1],
            () => CALL_EVERY,
        }
    }

    /// A gate enters the path only when the tenant's Services and pods are as rendered.
    fn may_enter(&self, work: &TenantWork<'_>, plan: &GatePlan) -> bool {
        let is_current = || plan.services.iter().all(|service| work.is_service_current(&service.id));
        self.sharing.is_dormant || self.sharing.entered.is_some() || work.start(plan) == Start::Complete && is_current()
    }

    /// Returns whether a gate sees all clients of the tenant.
    async fn stay_shared(&mut self, work: &TenantWork<'_>, wish: &Wish, plan: &GatePlan, ports: &[SharedPort]) -> Result<bool, Failed> {
        let (id, is_dormant, led) = (work.desired.intent.id, self.sharing.is_dormant, work.shared_services());
        self.shared.provide(plan);
        if !work.can_have_gate() || !self.shared.read(|gate| gate.is_listed()) {
            return Ok(false);
        }
        let rendered = work.desired.rendered.as_ref().map_err(errors::retry)?;
        let has_objects =
            work.has_shared_gate() && plan.objects.iter().all(|it| !it.id.name.starts_with(GATE_ORIGIN) || work.live(&it.id).is_some());
        let is_other_gate =
            std::mem::replace(&mut self.sharing.gate_uid, self.shared.read(|gate| gate.uid.clone())) != self.sharing.gate_uid;
        self.sharing.prepared.take_if(|(known, _)| !Arc::ptr_eq(known, rendered) || !has_objects || is_other_gate);
        self.sharing.refuted.take_if(|at| at.elapsed() >= PROOF.1);
        let has_other_ports = || plan.services.iter().any(|it| led.contains(&it.id) && !work.is_service_current(&it.id));
        let is_outdated = (self.sharing.prepared.is_none() || self.sharing.entered.is_none())
            && (work.is_gate_outdated() || has_other_ports() || self.shared.read(|it| it.has_slices(id) && it.changes_ports(id, ports)));
        if let Proof::Refuted(at) = self.shared.read(|gate| gate.proof)
            && at.elapsed() < PROOF.1
            && (led.is_empty() || self.sharing.unproved.is_some())
        {
            self.sharing.refuted = Some(at);
        }
        if !is_dormant && (is_outdated || self.sharing.refuted.is_some() || !self.shared.read(|gate| gate.has_pods())) {
            return self.leave_path(work).await.map(|_| false);
        }
        let own = work.gated_services();
        if wish.job().is_some_and(|(job, _)| job != GateJob::Release || !own.is_empty()) {
            if led.is_empty() {
                self.leave_path(work).await?;
            }
            let has_own = !own.is_empty() && self.gate.answer.is_some();
            return Ok(is_dormant && (has_own || !led.is_empty() && self.shared.read(|gate| gate.listens_for(id))));
        }
        if led.is_empty() && !self.may_enter(work, plan) {
            return self.leave_path(work).await.map(|_| false);
        }
        let prepared_at = match &self.sharing.prepared {
            Some((_, at)) => *at,
            // The tenant's own gate may need the old ports of the origins for its last requests.
            None if !is_dormant && led.is_empty() && self.is_leaving(work) => return Ok(false),
            None => {
                self.prepare(work, plan, ports).await?;
                self.follow_start(work, wish);
                self.sharing.prepared.insert((rendered.clone(), Instant::now())).1
            }
        };
        let listens = self.shared.read(|gate| gate.listens_for(id));
        // The network has the gate's other policies about when it has the one for this connection.
        if !is_dormant && led.is_empty() && self.sharing.unproved.is_none() && self.shared.read(|gate| gate.is_cut_off(id)) {
            self.sharing.prepared = Some((rendered.clone(), Instant::now()));
            return Err(errors::retry(CUT_OFF));
        }
        if led.len() != plan.services.len() || plan.services.iter().any(|service| !led.contains(&service.id)) || is_outdated {
            self.sharing.entered = None;
            if listens && prepared_at.elapsed() >= SPREADS_WITHIN || is_outdated {
                self.enter_path(work, plan).await?;
            }
            return Ok(is_dormant && !own.is_empty() && self.gate.answer.is_some());
        }
        self.shared.change(|gate| gate.publish(id, true));
        self.sharing.left = None;
        // A sleeper has entered the path without a proof, because its own gate would have answered.
        if self.sharing.unproved.is_some() && own.is_empty() {
            self.prove(work, plan).await;
        }
        let is_settled = self.sharing.entered.get_or_insert_with(Instant::now).elapsed() >= SETTLE;
        Ok(listens && (is_settled || is_dormant) && self.shared.read(|gate| gate.is_in_slices(id)))
    }

    async fn prepare(&self, work: &TenantWork<'_>, plan: &GatePlan, ports: &[SharedPort]) -> Result<(), Failed> {
        let (id, marker) = (work.desired.intent.id, shared_gate_policy());
        let routes =
            self.shared.change(|gate| gate.route(id, &work.namespace, ports)).ok_or_else(|| errors::retry("it has no free port"))?;
        let uid = work.namespace_uid().ok_or_else(|| errors::retry("the tenant's namespace is gone"))?;
        let origins = || plan.objects.iter().filter(|it| it.id.name.starts_with(GATE_ORIGIN));
        let of_gate = gate_policies((&work.namespace, &uid), ports, &routes);
        let mut of_tenant = tenant_policy((&work.namespace, &id.to_string()), ports, &routes);
        let all = json!([of_gate[0], of_tenant, Vec::from_iter(origins().map(|it| &it.body).chain(&of_gate[1..]))]).to_string();
        let (digest, known) = (format!("{}{}", blake3::hash(all.as_bytes()).to_hex(), self.sharing.gate_uid), work.live(&marker));
        // Otherwise a new agent would write the objects of all sleepers at once.
        if known.is_some_and(|live| {
            live.managed.to_value()["metadata"]["annotations"][PREPARED].as_str().is_some_and(|it| it.starts_with(&digest))
        }) && origins().all(|it| work.live(&it.id).is_some())
        {
            return Ok(());
        }
        work.writer.apply(&marker, &work.namespace, &of_tenant, MANAGER).await?;
        for policy in &of_gate {
            apply(self.shared.client(), policy).await?;
        }
        work.put_gate(origins()).await?;
        of_tenant["metadata"]["annotations"] = json!({PREPARED: digest});
        work.writer.apply(&marker, &work.namespace, &of_tenant, MANAGER).await.map(drop)
    }

    /// Adds the gate to the endpoints. When a request has come that way, removes the other endpoints.
    async fn enter_path(&mut self, work: &TenantWork<'_>, plan: &GatePlan) -> Result<(), Failed> {
        let (id, is_dormant, has_entered) = (work.desired.intent.id, self.sharing.is_dormant, !work.shared_services().is_empty());
        if !is_dormant && !has_entered && plan.hostname.is_some() && !self.shared.change(|gate| take_turn(&mut gate.proof, id)) {
            return Ok(());
        }
        self.sharing.left = None;
        self.shared.change(|gate| gate.publish(id, true));
        if !has_entered {
            if !self.shared.read(|gate| gate.is_in_slices(id)) {
                return Ok(());
            }
            let has_spread = self.sharing.unproved.get_or_insert_with(Instant::now).elapsed() >= SPREADS_WITHIN;
            let can_prove = !is_dormant && plan.hostname.is_some() && work.gated_services().is_empty();
            if !(if can_prove { self.prove(work, plan).await } else { has_spread }) {
                return Ok(());
            }
            // The time for a later proof begins now.
            self.sharing.unproved = self.sharing.unproved.filter(|_| plan.hostname.is_some()).map(|_| Instant::now());
        }
        for service in &plan.services {
            work.lead_to_shared_gate(&service.id).await?;
        }
        for service in work.shared_services().iter().filter(|id| plan.services.iter().all(|it| it.id != **id)) {
            work.lead_to_tenant(service).await?;
        }
        Ok(())
    }

    /// Whether a request through the entry has reached the gate.
    async fn prove(&mut self, work: &TenantWork<'_>, plan: &GatePlan) -> bool {
        let id = work.desired.intent.id;
        let mut is_proved = self.shared.read(|gate| gate.was_used(id));
        if let Some(hostname) =
            plan.hostname.as_ref().filter(|_| !is_proved && self.sharing.probed.is_none_or(|at| at.elapsed() >= CALL_EVERY))
        {
            (self.sharing.probed, is_proved) = (Some(Instant::now()), reaches_gate(self.entry(plan), hostname).await);
        }
        if is_proved {
            self.sharing.unproved = None;
            self.shared.change(|gate| gate.proof = Proof::Given);
        } else if self.sharing.unproved.take_if(|since| since.elapsed() >= PROOF.0).is_some() {
            self.sharing.refuted = Some(Instant::now());
            self.shared.change(|gate| gate.proof = if gate.proof == Proof::Given { Proof::Given } else { Proof::Refuted(Instant::now()) });
        }
        is_proved
    }

    fn entry(&self, plan: &GatePlan) -> Destination {
        let addresses = self.facts.borrow().as_ref().map(|facts| plan.usable(&facts.entry.addresses)).unwrap_or_default();
        Destination { addresses, http_port: 80, https_port: 443, certificates: roadstead_class::FORWARDER_CERTIFICATES.into() }
    }

    /// Returns for how long no Service has led to the gate.
    async fn leave_path(&mut self, work: &TenantWork<'_>) -> Result<Duration, Failed> {
        (self.sharing.entered, self.sharing.unproved) = (None, None);
        for service in work.shared_services() {
            work.lead_to_tenant(&service).await?;
            self.sharing.left = None;
        }
        let left_for = self.sharing.left.get_or_insert_with(Instant::now).elapsed();
        if left_for >= SPREADS_WITHIN {
            self.shared.change(|gate| gate.publish(work.desired.intent.id, false));
        }
        Ok(left_for)
    }

    /// A tenant that is no longer confined loses its other policies. The one for the gate would then deny all other traffic.
    async fn stop_isolating(&self, work: &TenantWork<'_>) -> Result<(), Failed> {
        let (policy, is_free) = (shared_gate_policy(), work.desired.intent.adoption.as_ref().is_some_and(|it| !it.is_confined));
        let selects_all = || work.live(&policy).is_some_and(|live| live.managed.to_value()["spec"]["podSelector"]["matchLabels"].is_null());
        if is_free && selects_all() {
            let mut body = tenant_policy((&work.namespace, &work.desired.intent.id.to_string()), &[], &[]);
            body["spec"] = json!({"podSelector": {"matchLabels": {GATE_LABEL: SHARED_GATE}}});
            work.writer.apply(&policy, &work.namespace, &body, MANAGER).await?;
        }
        Ok(())
    }

    /// Removes everything that the tenant has for the shared gate. Its policy goes last, because a new agent finds the rest by it.
    async fn end_sharing(&mut self, work: &TenantWork<'_>) -> Result<(), Failed> {
        let id = work.desired.intent.id;
        if !work.has_shared_gate() && !self.shared.read(|gate| gate.knows(id)) {
            return Ok(());
        }
        self.shared.start();
        self.sharing.prepared = None;
        self.stop_isolating(work).await?;
        // The rest goes with the namespace.
        if work.desired.intent.role == Role::Absent {
            self.shared.change(|gate| gate.publish(id, false));
            return Ok(());
        }
        if self.leave_path(work).await? < SPREADS_WITHIN + SETTLE || self.shared.read(|gate| !gate.is_listed() || gate.has_slices(id)) {
            return Ok(());
        }
        delete(self.shared.client(), &gate_policies((&work.namespace, ""), &[], &[])[0]).await?;
        work.remove_shared_gate().await?;
        self.shared.change(|gate| gate.let_go(id));
        Ok(())
    }
}

/// Whether a tenant may try the way through the gate now.
fn take_turn(proof: &mut Proof, id: TenantId) -> bool {
    match *proof {
        Proof::Given => true,
        Proof::TriedBy(other, since) if since.elapsed() < READY_WITHIN / 2 => other == id,
        Proof::Refuted(at) if at.elapsed() < PROOF.1 => false,
        Proof::Unknown | Proof::TriedBy(..) | Proof::Refuted(_) => {
            *proof = Proof::TriedBy(id, Instant::now());
            true
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        let id = self.wish.borrow().tenant.intent.id;
        self.shared.change(|gate| gate.let_go(id));
    }
}
