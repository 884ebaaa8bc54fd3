//! Converts the troubles of migrations.

use roadstead_api::v1;
use roadstead_core::model::migration::AbortCause;
use roadstead_core::model::{EventKind, TenantId};
use roadstead_core::rules::migration::MoveTrouble;
use roadstead_core::state::State;

use crate::movers::wire_outlook;
use crate::values::wire_timestamp;

/// Converts a trouble whose cause is in `cluster`.
pub(crate) fn wire_trouble(trouble: &MoveTrouble, cluster: String) -> v1::MigrationTrouble {
    v1::MigrationTrouble {
        cluster,
        why: trouble.why.clone(),
        since: Some(wire_timestamp(trouble.since)),
        outlook: wire_outlook(trouble.outlook).into(),
    }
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
