//! Refuses risky requests that the caller has not confirmed, or warns of them. [`crate::apply`] does not repeat these checks, so they need
//! no feature level, and their texts may change.

use crate::model::migration::{Control, Stage};
use crate::model::{Kind, Phase, Rejection, Tenant, TroubleKind, in_use};
use crate::rules::migration::{needs_way_back, return_warnings};
use crate::state::State;

/// The risks of a request about a migration that need no confirmation, as messages for people.
#[must_use]
pub fn control_warnings(state: &State, tenant: &Tenant, control: Control) -> Vec<String> {
    match control {
        Control::Back | Control::Revert => return_warnings(state, tenant, control == Control::Back),
        Control::Switch => {
            let trouble = state.trouble_of(tenant.id).filter(|trouble| trouble.kind != TroubleKind::Warning);
            Vec::from_iter(trouble.map(|trouble| format!("it has a trouble, and may not start in its target: {}", trouble.why)))
        }
        Control::Pause | Control::Resume | Control::Abort | Control::ConfirmStopped | Control::EndSoak => Vec::new(),
    }
}

/// Checks a request about a migration that comes without a confirmation.
pub(super) fn check_unconfirmed(state: &State, tenant: &Tenant, control: Control) -> Result<(), Rejection> {
    let problem = if control == Control::EndSoak && needs_way_back(state, tenant) {
        "it is not ready in its target, and cannot return without its old volumes; wait until it is ready, return it with `roadstead \
         migration back`, or confirm with --i-know"
    } else if control == Control::Abort && rescues_volume(state, tenant) {
        "one of its volumes is being deleted, and ending its move loses what was not copied yet; let the move go on, or confirm with --i-know"
    } else {
        return Ok(());
    };
    Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), problem))
}

/// Whether a migration copies a volume that is being deleted into old volumes. These outlast an abort, but are outdated or half-written.
fn rescues_volume(state: &State, tenant: &Tenant) -> bool {
    let Phase::Moving(moving) = tenant.phase else { return false };
    let has_old_volumes = moving.is_return || tenant.old_copies.iter().any(|copy| copy.binding.cluster == moving.target.cluster);
    let is_deleting = state.trouble_of(tenant.id).is_some_and(|trouble| trouble.kind == TroubleKind::VolumeDeleting);
    moving.stage <= Stage::FinalCopy && has_old_volumes && is_deleting
}
