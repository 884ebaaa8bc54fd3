//! Converts the findings of movers, and the troubles of migrations.

use roadstead_api::v1;
use roadstead_core::history::EventKind;
use roadstead_core::id::TenantId;
use roadstead_core::migration::{AbortCause, CopyReport, Findings, MoveTrouble, ObservedFindings, Outlook, bounded_differences};
use roadstead_core::observed::{MAX_TROUBLE_BYTES, one_line};
use roadstead_core::state::State;

use super::wire_timestamp;

/// The findings of the movers in `wire`, from which `copies` was made. Values beyond the limits are shortened, so that one tenant cannot
/// make a whole report invalid.
#[must_use]
pub fn findings(copies: &CopyReport, wire: &[v1::SeenMover]) -> Vec<ObservedFindings> {
    let convert = |wire: &v1::SeenMover| {
        let outlook = match wire.outlook() {
            v1::TroubleOutlook::Unspecified => Outlook::MayPass,
            v1::TroubleOutlook::NeedsOperator => Outlook::NeedsOperator,
            v1::TroubleOutlook::Lasts => Outlook::Lasts,
        };
        let why = one_line(&wire.trouble, MAX_TROUBLE_BYTES);
        Findings { trouble: (!why.is_empty()).then_some((why, outlook)), differences: bounded_differences(&wire.differences) }
    };
    copies
        .movers
        .iter()
        .zip(wire)
        .map(|(seen, wire)| ObservedFindings { id: seen.id, epoch: seen.epoch, findings: convert(wire) })
        .collect()
}

/// Converts a trouble whose cause is in `cluster`.
pub(super) fn wire_trouble(trouble: &MoveTrouble, cluster: String) -> v1::MigrationTrouble {
    let outlook = match trouble.outlook {
        Outlook::MayPass => v1::TroubleOutlook::Unspecified,
        Outlook::NeedsOperator => v1::TroubleOutlook::NeedsOperator,
        Outlook::Lasts => v1::TroubleOutlook::Lasts,
    };
    v1::MigrationTrouble { cluster, why: trouble.why.clone(), since: Some(wire_timestamp(trouble.since)), outlook: outlook.into() }
}

/// Adds the obstacle that aborted a tenant's last move to the reason why the tenant cannot move, unless the reason contains it.
#[must_use]
pub fn with_last_obstacle(state: &State, id: TenantId, why: String) -> String {
    let ends_move = |kind: &EventKind| matches!(kind, EventKind::Switched { .. } | EventKind::RolledBack { .. });
    match state.events_of(id).0.into_iter().map(|event| event.kind).rfind(ends_move) {
        Some(EventKind::RolledBack { cause: AbortCause::Obstacle { what, .. }, .. }) if !why.contains(&what) => {
            format!("{why} (the last attempt failed: {what})")
        }
        Some(_) | None => why,
    }
}
