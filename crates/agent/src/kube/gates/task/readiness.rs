//! Judges whether a gate is ready for the tenant's stop, or why it has failed.

use std::time::Duration;

use roadstead_core::model::migration::GateState;
use roadstead_core::reconcile::GateJob;
use roadstead_wire::observation::truncate_why;
use tokio::time::Instant;
use tracing::warn;

use super::{CUT_OFF, ERROR_LASTS, MAX_ENDS, READY_WITHIN, SETTLE, Task};
use crate::kube::actions::TenantWork;
use crate::kube::gates::wish::{Restart, plan_of};
use crate::kube::object::forwarder::gate_deployment;
use crate::long_requests::outlasted;

impl Task {
    /// Whether the tenant's requests are drained, or will never be. A gate that has missed a call may still have requests in flight.
    pub(super) fn is_drain_over(&self, work: &TenantWork<'_>) -> bool {
        let has_failed = || matches!(self.progress.borrow().state, GateState::Failed(_));
        self.gate.answer.map_or_else(|| !work.has_gate_pod() || has_failed(), |(status, _)| status.drained.is_some())
    }

    /// See [`roadstead_gate::Call::patience`]. `None` unless the tenant is about to be stopped.
    pub(super) fn patience(&self) -> Option<Duration> {
        let wish = self.wish.borrow();
        wish.job()
            .filter(|(job, _)| *job == GateJob::Hold)
            .map(|_| self.gate.long_requests.rest(wish.patience(), Instant::now().into_std()))
    }

    /// Publishes whether the gate could hold requests. `error` says why it cannot.
    pub(super) fn judge(&mut self, work: &TenantWork<'_>, error: Option<String>) {
        let is_bypassed = self.wish.borrow().is_bypassed();
        let is_reached = match is_bypassed || plan_of(work.desired).is_some_and(|plan| plan.hostname.is_none()) {
            true => self.gate.answer.is_some() && self.gate.entered.is_some(),
            false => self.has_request_from_entry(),
        };
        let gate = &mut self.gate;
        let missing_link = work.desired.intent.links.to.as_ref().filter(|_| gate.answer.is_some_and(|(status, _)| !status.is_linked));
        let in_path_for = gate.entered.map(|(since, _)| since.elapsed());
        let loses_https = gate.answer.is_some_and(|(status, _)| status.loses_https);
        // Only a tenant that runs has requests on the old path.
        let is_ready =
            is_reached && missing_link.is_none() && !loses_https && (!work.desired.intent.should_run() || in_path_for >= Some(SETTLE));
        gate.unready.take_if(|_| is_ready);
        gate.failing.take_if(|_| gate.answer.is_some() && error.is_none());
        let lasts = |since: &mut Option<Instant>, limit| since.get_or_insert_with(Instant::now).elapsed() >= limit;
        let (wish, status) = (self.wish.borrow().clone(), gate.answer.map(|(status, _)| status).unwrap_or_default());
        let job = wish.job().map(|(job, _)| job);
        // The target may have forwarded requests that are older than the source's gate.
        let long_requests = if matches!(job, Some(GateJob::Enter | GateJob::Expect(_))) { status.long_requests } else { 0 };
        let is_delayed =
            job != Some(GateJob::Hold) && gate.long_requests.delay_stop(long_requests, wish.patience(), Instant::now().into_std());
        // Requests that the gate has forwarded to the other cluster are long too, but no drain waits for them, and no stop cuts them.
        let outlasting = status.drained.map_or(0, |left| left.min(status.long_requests));
        gate.outlasting = if job == Some(GateJob::Hold) { gate.outlasting.max(outlasting) } else { 0 };
        gate.has_left_hold = job == Some(GateJob::Hold) && (gate.has_left_hold || gate.pod.is_some() && !work.has_gate_pod());
        if gate.outlasting > 0 && !matches!(self.progress.borrow().state, GateState::Failed(_)) {
            warn!(tenant = %work.desired.intent.name, requests = gate.outlasting, "the tenant is stopped although requests are still in flight");
        }
        let state = match error {
            _ if gate.outlasting > 0 => outlasted(gate.outlasting),
            _ if gate.has_left_hold => GateState::Failed("its pod was not ready during the stop, so requests may have failed".to_owned()),
            _ if is_ready && is_bypassed => {
                GateState::Failed("the entry is a cloud's load balancer, which cannot change to a gate without failing requests".to_owned())
            }
            _ if is_ready && is_delayed => GateState::Starting,
            _ if is_ready => GateState::Ready,
            _ if gate.ends >= MAX_ENDS => GateState::Failed("the gate's pod keeps ending".to_owned()),
            Some(why) if lasts(&mut gate.failing, ERROR_LASTS) => GateState::Failed(truncate_why(&why)),
            _ if in_path_for >= Some(ERROR_LASTS) && gate.answer.is_some() && !is_reached => {
                GateState::Failed("no request through the entry has reached the gate: check `join --entry-address`".to_owned())
            }
            _ if in_path_for >= Some(ERROR_LASTS) && loses_https => GateState::Failed(
                "requests with HTTPS will fail: the source's entry has a certificate for the hostname, and this one has no trusted one"
                    .to_owned(),
            ),
            _ if lasts(&mut gate.unready, READY_WITHIN) => {
                let why = match (missing_link, work.live(&gate_deployment()).and_then(|live| live.not_ready)) {
                    (Some(link), _) => format!("it does not reach the other cluster's gate through {}: check the relay", link.relay).into(),
                    (None, _) if status.is_cut_off && in_path_for.is_none() => CUT_OFF.into(),
                    (None, why) => why.unwrap_or_else(|| "it does not answer".into()),
                };
                GateState::Failed(truncate_why(&format!("{}: {why}", gate_deployment())))
            }
            _ => GateState::Starting,
        };
        let delays_update = wish.restart().is_some_and(|step| step != Restart::Release) && status.long_requests > 0;
        self.progress.send_if_modified(|progress| {
            progress.delays_update = delays_update;
            std::mem::replace(&mut progress.state, state.clone()) != state
        });
    }
}
