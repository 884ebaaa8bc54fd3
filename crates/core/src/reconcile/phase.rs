//! The phase that an agent reports for a tenant.

use super::{Condition, NamespaceSeen, TenantSeen, restore_guard};
use crate::model::intent::TenantIntent;
use crate::model::migration::Side;
use crate::model::{ObservedPhase, Role};

/// The phase that an agent reports for a tenant; `None` while the tenant is neither running nor stopped nor gone.
#[must_use]
pub fn observed_phase(wanted: &TenantIntent, seen: &TenantSeen, condition: &Condition) -> Option<ObservedPhase> {
    match phase_for_role(wanted, seen, condition) {
        // A sleeper serves its clients, unless it could not wake.
        Some(ObservedPhase::Stopped) if wanted.sleeps() && !matches!(condition, Condition::VolumeLost(_) | Condition::SecretLost(_)) => {
            (*condition == Condition::Stopped).then_some(ObservedPhase::Running)
        }
        phase => phase,
    }
}

fn phase_for_role(wanted: &TenantIntent, seen: &TenantSeen, condition: &Condition) -> Option<ObservedPhase> {
    // After a restore, a phase other than `Receiving` proves that the tenant was switched to this cluster. If the target has no namespace
    // for the tenant, the switch cannot have happened, so report `Receiving`.
    let is_expected = wanted.copy.as_ref().is_some_and(|copy| copy.side == Side::Target && !copy.stage.is_switched());
    if is_expected && seen.namespace == NamespaceSeen::None && *condition != Condition::Absent {
        return Some(ObservedPhase::Receiving);
    }
    // A restore may have undone the switch to this cluster. The report is the only proof that the tenant has run here after that switch.
    if wanted.role.is_receiver() && seen.namespace == NamespaceSeen::Ours(wanted.epoch) && !seen.receiving {
        return Some(if seen.stopped { stopped_phase(seen) } else { ObservedPhase::Running });
    }
    // A tenant that is left as it is after a restore keeps running. Without this report, a migration would take the tenant for failed.
    if seen.namespace == NamespaceSeen::Ours(wanted.epoch)
        && presence(seen) == ObservedPhase::Running
        && restore_guard::held(wanted, seen).as_ref() == Some(condition)
    {
        return Some(ObservedPhase::Running);
    }
    // A stopped tenant may still lack some objects, for example its quota. Report the tenant as stopped without waiting for these objects.
    let is_stopped = || wanted.role == Role::Stopped && seen.stopped && seen.namespace == NamespaceSeen::Ours(wanted.epoch);
    match condition {
        Condition::Running => Some(ObservedPhase::Running),
        Condition::Stopped => Some(stopped_phase(seen)),
        Condition::Absent => Some(ObservedPhase::Absent),
        Condition::VolumeLost(_) | Condition::SecretLost(_) => seen.stopped.then(|| stopped_phase(seen)),
        Condition::Blocked(_) | Condition::Progressing(_) | Condition::Late(_) => is_stopped().then(|| stopped_phase(seen)),
        Condition::HeldBack => None,
    }
}

/// The phase to report for a namespace that the intent does not name, or names with an older epoch. An incomplete or outdated copy never
/// counts as running, even if it has pods: after a restore, the service would bind the tenant to that copy.
#[must_use]
pub fn presence(seen: &TenantSeen) -> ObservedPhase {
    match stopped_phase(seen) {
        ObservedPhase::Stopped if !seen.stopped || seen.may_sleep => ObservedPhase::Running,
        phase => phase,
    }
}

/// The phase to report for a stopped tenant. The phase shows whether this cluster has the tenant's latest data, which only one cluster has.
#[must_use]
pub fn stopped_phase(seen: &TenantSeen) -> ObservedPhase {
    match seen.namespace {
        _ if seen.receiving => ObservedPhase::Receiving,
        NamespaceSeen::Ours(epoch) if seen.handed_over == Some(epoch) => ObservedPhase::HandedOver,
        NamespaceSeen::Ours(_) | NamespaceSeen::None | NamespaceSeen::Terminating(_) | NamespaceSeen::Foreign(_) => ObservedPhase::Stopped,
    }
}
