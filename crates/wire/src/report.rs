//! Converts reports on a cluster's capacity and tenants, as operators and model clusters send them.

use roadstead_api::v1;
use roadstead_api::v1::observed_tenant::Observed;
use roadstead_core::model::{ObservedPhase, ObservedTenant, Report};

use crate::check::{At, Check};
use crate::cluster::{MAX_TENANT_CAP, MAX_UID_LEN};
use crate::inventory;

/// The most tenants in one report: twice the largest tenant cap, because the report also contains tenants that are leaving.
pub(crate) const MAX_OBSERVED: usize = 2 * MAX_TENANT_CAP as usize;

/// A report on the capacity and the tenants of a cluster.
pub fn report(check: &mut Check, wire: &v1::ReportCapacityRequest, by_agent: bool) -> Option<Report> {
    let cluster = check.name(At::Top("cluster"), &wire.cluster);
    let uid = check.nonempty_text(At::Top("uid"), &wire.uid, MAX_UID_LEN);
    let capacity = check.optional(At::Top("capacity"), wire.capacity.as_ref(), inventory::capacity);
    let tenants = observed(check, At::Top("tenants"), &wire.tenants);
    let complete = check.optional_revision(At::Top("complete_at"), wire.complete_at.as_ref());
    let complete = complete.map(|at| at.map(|at| at.incarnation));
    Some(Report { cluster: cluster?, uid: uid?, capacity: capacity?, tenants: tenants?, by_agent, complete: complete? })
}

fn observed(check: &mut Check, at: At<'_>, wire: &[v1::ObservedTenant]) -> Option<Vec<ObservedTenant>> {
    check.at_most(at, wire.len(), MAX_OBSERVED, "items")?;
    let all: Vec<_> = wire.iter().enumerate().filter_map(|(index, tenant)| observed_one(check, at.item(index), tenant)).collect();
    (all.len() == wire.len()).then_some(all)
}

fn observed_one(check: &mut Check, at: At<'_>, wire: &v1::ObservedTenant) -> Option<ObservedTenant> {
    let tenant = check.tenant_and_epoch(at, &wire.uid, wire.epoch.as_ref());
    let Some(phase) = observed_phase(check.known(at.field("observed"), wire.observed)?) else {
        return check.refuse(at.field("observed"), "must be RUNNING, STOPPED or ABSENT");
    };
    let (id, epoch) = tenant?;
    Some(ObservedTenant { id, epoch, phase })
}

pub(crate) fn observed_phase(wire: Observed) -> Option<ObservedPhase> {
    match wire {
        Observed::Unspecified => None,
        Observed::Running => Some(ObservedPhase::Running),
        Observed::Stopped => Some(ObservedPhase::Stopped),
        Observed::Absent => Some(ObservedPhase::Absent),
        Observed::Receiving => Some(ObservedPhase::Receiving),
        Observed::HandedOver => Some(ObservedPhase::HandedOver),
    }
}

pub(crate) fn wire_observed_phase(phase: Option<ObservedPhase>) -> Observed {
    match phase {
        None => Observed::Unspecified,
        Some(ObservedPhase::Running) => Observed::Running,
        Some(ObservedPhase::Stopped) => Observed::Stopped,
        Some(ObservedPhase::Absent) => Observed::Absent,
        Some(ObservedPhase::Receiving) => Observed::Receiving,
        Some(ObservedPhase::HandedOver) => Observed::HandedOver,
    }
}
