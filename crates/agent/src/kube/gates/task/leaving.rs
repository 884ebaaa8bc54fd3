//! Ends a gate when nothing uses it any more: no entry, no client of the old address, no session, and no other cluster.

use std::time::Duration;

use roadstead_class::GatePlan;
use roadstead_core::model::Role;
use roadstead_core::model::migration::GateState;
use roadstead_gate::{Order, Status};
use tokio::time::Instant;
use tracing::info;

use super::{CALL_EVERY, READY_WITHIN, SETTLE, TICKS, Task};
use crate::interpreter::Failed;
use crate::kube::actions::TenantWork;
use crate::kube::gates::wish::plan_of;
use crate::kube::object::forwarder::gate_deployment;

/// The longest pause between two calls to a gate that only keeps connections to open ports. A session may last for months.
const SESSIONS_EVERY: Duration = Duration::from_secs(600);

impl Task {
    /// Keeps a gate after the soak time, until no request has arrived for `quiet_time`. The namespace is then deleted. No new gate is started.
    pub(super) async fn forward_while_used(
        &mut self,
        work: &TenantWork<'_>,
        plan: &GatePlan,
        order: Order,
        quiet_time: Duration,
    ) -> Result<Duration, Failed> {
        if !work.has_gate() {
            return Ok(TICKS[2]);
        }
        let idle = |status: &Status| Duration::from_millis(status.idle_ms);
        // The gate is asked only when its last answer allows that it is quiet now.
        self.gate.answer.take_if(|(status, at)| idle(status).saturating_add(at.elapsed()) >= quiet_time);
        self.give(work, order, None).await;
        // The network policy follows the tenant to another relay.
        self.put(work, &plan.objects[..1], false).await?;
        let has_pod = work.has_gate_pod();
        self.gate.without_pod.take_if(|_| has_pod);
        let quiet_for = match &self.gate.answer {
            Some((status, _)) => idle(status),
            // A gate that does not answer may still forward.
            None if has_pod => Duration::ZERO,
            None => self.gate.without_pod.get_or_insert_with(Instant::now).elapsed(),
        };
        if quiet_for >= quiet_time {
            info!(tenant = %work.desired.intent.name, "requests no longer arrive, so the forwarding ends");
            work.remove_gate().await?;
        }
        Ok(TICKS[2])
    }

    /// Whether the gate has left the path, and may still have requests.
    pub(super) fn is_leaving(&self, work: &TenantWork<'_>) -> bool {
        self.gate.left.is_some() && self.gate.stays.is_none() && work.live(&gate_deployment()).is_some()
    }

    /// Whether a proxy of the entry may not know yet that the gate has left the path.
    fn may_still_get_requests(&mut self) -> bool {
        let left = *self.gate.left.get_or_insert_with(Instant::now);
        if let Some((status, _)) = self.gate.answer.filter(|(now, _)| self.gate.last_request.is_none_or(|(known, _)| known != now.entered))
        {
            self.gate.last_request = Some((status.entered, Instant::now()));
        }
        let quiet_since = self.gate.last_request.map_or(left, |(_, noticed)| noticed.max(left));
        quiet_since.elapsed() < SETTLE && left.elapsed() < READY_WITHIN
    }

    pub(super) async fn remove(&mut self, work: &TenantWork<'_>) -> Result<Duration, Failed> {
        let (role, runs, is_dormant) = (work.desired.intent.role, work.desired.intent.should_run(), self.sharing.is_dormant);
        self.progress.send_if_modified(|progress| std::mem::replace(&mut progress.state, GateState::Starting) != GateState::Starting);
        let receives = runs && !work.desired.intent.links.from.is_empty();
        if receives || work.live(&gate_deployment()).is_some() {
            let order = if is_dormant {
                Order::Hold
            } else if runs {
                Order::Pass
            } else {
                Order::Refuse
            };
            self.give(work, order, None).await;
        }
        // The gate ends just before its namespace.
        if role == Role::Absent {
            self.gate.left.get_or_insert_with(Instant::now);
            return Ok(TICKS[2]);
        }
        // Only a gate can wake the tenant, so this one stays until the shared gate has taken over.
        if is_dormant && (!work.gated_services().is_empty() || self.gate.answer.is_some_and(|(status, _)| status.held > 0)) {
            self.gate.left = None;
            return Ok(TICKS[1]);
        }
        for service in work.gated_services() {
            work.lead_to_tenant(&service).await?;
            self.gate.left = None;
        }
        if self.gate.stays.is_none() && self.may_still_get_requests() && runs && work.live(&gate_deployment()).is_some() {
            return Ok(TICKS[1]);
        }
        let has_sessions = self.gate.answer.map_or(work.has_gate_pod() && work.has_port_rules(), |(status, _)| status.connections > 0);
        if receives || runs && has_sessions {
            return self.stay(work, receives).await;
        }
        self.gate.stays = None;
        self.disconnect();
        let is_removed = self.progress.borrow().is_removed && work.filed_call(None).is_none() || work.remove_gate().await?;
        self.progress.send_if_modified(|progress| std::mem::replace(&mut progress.is_removed, is_removed) != is_removed);
        Ok(CALL_EVERY)
    }

    /// Keeps a gate that has left the path, while it has connections to open ports or `receives` those of other clusters.
    async fn stay(&mut self, work: &TenantWork<'_>, receives: bool) -> Result<Duration, Failed> {
        let since = *self.gate.stays.get_or_insert_with(Instant::now);
        self.progress.send_if_modified(|progress| std::mem::take(&mut progress.is_removed));
        // The connections through this gate keep a tenant awake.
        self.gate.control.take_if(|_| work.desired.sleep().is_none());
        // The shared gate uses the same origins, and finds the Services' old ports there when it leaves the path.
        if let Some(plan) = plan_of(work.desired).filter(|_| receives && work.can_have_gate() && !work.is_gate_outdated()) {
            return self.put(work, &plan.objects, true).await.map(|()| TICKS[2]);
        }
        self.file(work).await?;
        Ok(since.elapsed().clamp(CALL_EVERY, SESSIONS_EVERY))
    }
}
