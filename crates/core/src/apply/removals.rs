//! Commands about approvals of removals.

use super::applier::{Applier, CommandResult};
use crate::model::approval::{APPROVAL_LIFETIME, RemovalApproval};
use crate::model::{ClusterId, Epoch, EventKind, Name, Rejection, Role, Tenant, TenantId, place_in};
use crate::rules::named_cluster;
use crate::state::State;

impl Applier<'_> {
    /// Approves the removal of tenants. Tenants that should no longer be removed are skipped, and so are tenants whose epoch has changed
    /// since the operator saw them.
    pub(super) fn allow_removals(&mut self, cluster: &Name, tenants: &[(TenantId, Epoch)]) -> CommandResult {
        let cluster = named_cluster(self.state, cluster)?.id;
        let approved: Vec<(Tenant, Epoch)> =
            tenants.iter().filter_map(|(id, epoch)| Some((to_be_removed(self.state, cluster, *id, *epoch)?, *epoch))).collect();
        if approved.is_empty() {
            return Err(Rejection::Stale);
        }
        let (until, given) = (self.time().after(APPROVAL_LIFETIME), self.revision());
        for (tenant, epoch) in approved {
            self.state.records.removal_approvals.insert(tenant.id, RemovalApproval { epoch, until, given });
            self.keep_tenant(tenant, Some(EventKind::RemovalAllowed { until }));
        }
        Ok(self.done())
    }

    /// Removes expired approvals. Tenants that are not removed yet wait for an approval again.
    pub(super) fn remove_expired_approvals(&mut self, limit: usize) {
        let expired: Vec<TenantId> = self.state.expired_approvals(self.time()).take(limit).collect();
        for id in expired {
            self.state.records.removal_approvals.remove(&id);
            if let Some(tenant) = self.state.tenant_by_id(id) {
                self.keep_tenant(tenant, None);
            }
        }
    }
}

fn to_be_removed(state: &State, cluster: ClusterId, id: TenantId, epoch: Epoch) -> Option<Tenant> {
    let tenant = state.tenant_by_id(id)?;
    let place = place_in(&tenant, cluster)?;
    (place.binding.epoch == epoch && place.role == Role::Absent).then_some(tenant)
}
