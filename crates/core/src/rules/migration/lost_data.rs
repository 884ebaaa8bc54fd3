//! Whether a tenant has data, and whether it has lost some.

use crate::model::migration::{Moving, SoakEnd};
use crate::model::{ClusterId, FeatureLevel, Name, Tenant, TenantFacts, TenantId, TroubleKind, VolumeUid};
use crate::state::State;

/// Whether the source must keep its volumes beyond the soak time, because the tenant has lost data in its target.
pub(crate) fn needs_old_volumes(state: &State, id: TenantId, moving: &Moving) -> bool {
    // If both clusters have lost data, only the operator can decide that the remaining old volumes are useless.
    let is_given_up = state.migration_of(id).is_some_and(|record| record.soak_end == SoakEnd::Early && record.has_lost_copy());
    let has_detached = state.migration_of(id).is_some_and(|record| rescued_by(state, id, &record.other_facts).is_some());
    (has_detached || (has_lost_data(state, id) && !is_given_up)) && !moving.deletion.is_some_and(|deletion| deletion.purge)
}

/// Whether a tenant has lost a volume or secret in the cluster where it should run, or is about to.
pub(crate) fn has_lost_data(state: &State, id: TenantId) -> bool {
    state.trouble_of(id).is_some_and(|trouble| match trouble.kind {
        TroubleKind::VolumeLost | TroubleKind::VolumeDeleting | TroubleKind::SecretLost => true,
        TroubleKind::Waits | TroubleKind::Blocked | TroubleKind::HeldBack | TroubleKind::Warning => false,
    })
}

/// The detached volumes that a tenant has lost in the cluster where it should run.
pub(crate) fn lost_detached(state: &State, id: TenantId) -> impl Iterator<Item = &Name> {
    let facts = state.facts_of(id).filter(|_| state.level() >= FeatureLevel::LAST_COPIES);
    facts.into_iter().flat_map(|facts| &facts.volumes).filter(|(_, uid)| *uid == VolumeUid::LOST).map(|(name, _)| name)
}

/// A detached volume that the tenant has lost, and that the cluster with the facts `copy` still has.
pub(super) fn rescued_by<'a>(state: &'a State, id: TenantId, copy: &TenantFacts) -> Option<&'a Name> {
    lost_detached(state, id).find(|name| copy.volume(name).is_some_and(|uid| uid != VolumeUid::LOST))
}

/// Whether a tenant may have data in a cluster: its class has volumes or requests storage, or the agent has reported a volume.
pub(crate) fn has_data(state: &State, tenant: &Tenant, cluster: ClusterId) -> bool {
    let class = state.class(tenant.spec.class.as_str(), &tenant.spec.version);
    let counts_storage = state.level() >= FeatureLevel::OPERATED_DATA;
    let has_storage = class.is_none_or(|class| !class.volumes.is_empty() || counts_storage && class.requests.total.storage.0 > 0);
    !tenant.spec.is_spare() && (has_storage || !state.volumes_in(tenant, cluster).is_empty())
}
