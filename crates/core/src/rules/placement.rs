//! What the state adds to the ledger's checks of a place, and which constraints a place breaks.

use super::capacity::{isolation_refusal, overrun_refusal};
use super::group;
use super::orphans::orphan_refusal;
use super::static_volumes::static_volume_refusal;
use crate::ledger::{Ledger, Neighbours, Refusal, Residents};
use crate::model::{ClusterId, Name, Owner, ShardId, Share, TenantSpec, places};
use crate::state::State;

/// See [`crate::apply::misplaced::constraints_hold`].
pub(crate) fn broken_constraints(
    ledger: &Ledger,
    residents: &dyn Residents,
    spec: &TenantSpec,
    cluster: ClusterId,
    shard: ShardId,
) -> Vec<Refusal> {
    let Some(site) = ledger.site(cluster) else { return Vec::new() };
    let neighbours = Neighbours::of(ledger, residents, spec);
    let mut refusals = Vec::new();
    site.refusals(spec, &mut refusals);
    neighbours.cluster_refusals(site, cluster, &mut refusals);
    neighbours.shard_refusals(site, cluster, shard, &mut refusals);
    refusals.retain(|refusal| matches!(refusal, Refusal::Constraint { which, .. } if *which != "taint"));
    refusals
}

impl Residents for State {
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId)) {
        let places = self.tenant(tenant.as_str()).map(|tenant| places(&tenant)).unwrap_or_default();
        for place in places.iter().filter(|place| place.share == Share::Full) {
            visit(place.binding.cluster, place.binding.shard);
        }
    }

    fn owner_of(&self, tenant: &Name) -> Option<Owner> {
        self.tenant(tenant.as_str()).map(|tenant| tenant.spec.owner)
    }

    fn last_refusal(&self, spec: &TenantSpec, cluster: ClusterId) -> Option<Refusal> {
        self.refusal_with_arrivals(spec, cluster, []).or_else(|| group::refusal_beside_moves(self, spec, cluster))
    }
}

impl State {
    /// [`Residents::last_refusal`], if the tenants in `arrivals` enter the cluster first.
    pub(crate) fn refusal_with_arrivals<'a>(
        &self,
        spec: &TenantSpec,
        cluster: ClusterId,
        arrivals: impl IntoIterator<Item = &'a TenantSpec>,
    ) -> Option<Refusal> {
        let refusal =
            orphan_refusal(self, spec).or_else(|| overrun_refusal(self, spec, cluster)).or_else(|| isolation_refusal(self, cluster));
        refusal.or_else(|| static_volume_refusal(self, spec, cluster, arrivals))
    }
}
