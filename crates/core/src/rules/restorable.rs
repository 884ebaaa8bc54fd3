//! Prefers clusters that can write a tenant's backup into its volumes. In any other cluster, the tenant would stay stopped until an
//! administrator allows moves there.

use crate::ledger::{Refusal, Residents};
use crate::model::{ClusterId, Name, Owner, Placement, ShardId, Tenant, TenantSpec};
use crate::schedule::Unplaceable;
use crate::state::State;

/// Calls `place` for an unplaced tenant. If the tenant has a backup, clusters without movers are only the last resort.
pub(crate) fn where_restorable(
    state: &State,
    tenant: &Tenant,
    residents: &dyn Residents,
    mut place: impl FnMut(&dyn Residents) -> Result<Placement, Unplaceable>,
) -> Result<Placement, Unplaceable> {
    let best = place(residents)?;
    if state.recovery_point(tenant.id).is_none() || state.move_obstacle(best.cluster).is_none() {
        return Ok(best);
    }
    Ok(place(&WithMovers(state, residents)).unwrap_or(best))
}

struct WithMovers<'a>(&'a State, &'a dyn Residents);

impl Residents for WithMovers<'_> {
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId)) {
        self.1.for_each_shard_of(tenant, visit);
    }

    fn owner_of(&self, tenant: &Name) -> Option<Owner> {
        self.1.owner_of(tenant)
    }

    fn last_refusal(&self, spec: &TenantSpec, cluster: ClusterId) -> Option<Refusal> {
        let refusal = |problem: &str| Refusal::Constraint { which: "cluster", detail: problem.to_owned() };
        self.0.move_obstacle(cluster).map(refusal).or_else(|| self.1.last_refusal(spec, cluster))
    }
}
