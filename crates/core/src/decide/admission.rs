//! Keeps new tenants from using up the room that the policy reserves for a failure (see [`crate::rules::headroom`]).
//!
//! Only the leader checks the headroom. [`crate::apply`] does not: headroom is no hard limit, and moves and adoptions may use it.

use crate::ledger::{Ledger, Refusal, Residents};
use crate::model::{ClusterId, Name, Owner, Placement, PoolKind, ShardId, Survive, Tenant, TenantSpec, WhenShort};
use crate::rules::headroom::{is_used_up_by, protected};
use crate::schedule::{self, Cause, Explanation, PlacementCache, Unplaceable};
use crate::state::State;

/// The headroom that a waiting tenant must leave. A tenant that has lost its cluster may use the headroom: it is kept for such tenants.
#[must_use]
pub fn headroom_to_keep(state: &State, tenant: &Tenant) -> Option<Survive> {
    state.survive().filter(|_| !tenant.waits_again() && tenant.phase.binding().is_none())
}

/// Like [`crate::schedule::place()`], but keeps the headroom for `survive`.
pub(super) fn place(
    cache: &mut PlacementCache,
    ledger: &Ledger,
    residents: &dyn Residents,
    spec: &TenantSpec,
    survive: Option<Survive>,
) -> Result<Placement, Unplaceable> {
    let placement = schedule::place(cache, ledger, residents, spec)?;
    match ShortFleet::after(&placement, ledger, residents, spec, survive) {
        None => Ok(placement),
        Some(short) => schedule::place(cache, ledger, &short, spec),
    }
}

/// Like [`crate::schedule::explain`], but keeps the headroom for `survive`.
#[must_use]
pub fn explain_admission(ledger: &Ledger, residents: &dyn Residents, spec: &TenantSpec, survive: Option<Survive>) -> Explanation {
    let explanation = schedule::explain(ledger, residents, spec);
    let short = explanation.decision.as_ref().ok().and_then(|placement| ShortFleet::after(placement, ledger, residents, spec, survive));
    short.map_or(explanation, |short| schedule::explain(ledger, &short, spec))
}

/// The residents of a fleet that has no headroom to spare for a tenant.
struct ShortFleet<'a> {
    ledger: &'a Ledger,
    residents: &'a dyn Residents,
    /// Whether clusters in burst pools still take the tenant.
    spills: bool,
}

impl<'a> ShortFleet<'a> {
    /// Returns `None` if the fleet keeps its headroom with this placement.
    fn after(
        placement: &Placement,
        ledger: &'a Ledger,
        residents: &'a dyn Residents,
        spec: &TenantSpec,
        survive: Option<Survive>,
    ) -> Option<Self> {
        let (Survive { failure, when_short }, site) = (survive?, ledger.site(placement.cluster)?);
        let is_short = protected(ledger)(site) && is_used_up_by(ledger, failure, spec.requests.total, placement.cluster);
        // If a burst cluster is protected, all clusters are, and there is nowhere to spill to.
        is_short.then_some(Self { ledger, residents, spills: when_short == WhenShort::Spill && site.pool_kind == PoolKind::Home })
    }
}

impl Residents for ShortFleet<'_> {
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId)) {
        self.residents.for_each_shard_of(tenant, visit);
    }

    fn owner_of(&self, tenant: &Name) -> Option<Owner> {
        self.residents.owner_of(tenant)
    }

    fn last_refusal(&self, spec: &TenantSpec, cluster: ClusterId) -> Option<Refusal> {
        if self.spills && self.ledger.site(cluster).is_some_and(|site| site.pool_kind == PoolKind::Burst) {
            return self.residents.last_refusal(spec, cluster);
        }
        let detail = "the remaining room is kept for a failure; see `roadstead get headroom`".to_owned();
        Some(Refusal::Constraint { which: "headroom", detail })
    }
}

/// Whether a cluster would take a tenant now. Resources come first, because they are cheap to check.
pub(super) fn has_room(ledger: &Ledger, residents: &dyn Residents, spec: &TenantSpec, cluster: ClusterId) -> bool {
    ledger.site(cluster).is_some_and(|site| ledger.has_room(spec.requests.total.to_array(), cluster, site))
        && check_cluster(ledger, residents, spec, cluster).is_ok()
}

/// Whether a cluster would take a tenant now, in its first shard with room.
///
/// # Errors
/// The first cause for which the cluster refuses the tenant.
pub(super) fn check_cluster(ledger: &Ledger, residents: &dyn Residents, spec: &TenantSpec, cluster: ClusterId) -> Result<(), Cause> {
    let shard = ledger.site(cluster).and_then(|site| ledger.first_shard_with_room(cluster, site.spec.max_shards));
    // If no shard has room, check shard 0 anyway: the cluster may refuse the tenant for a cause that comes before `Cause::Shards`.
    ledger.check(residents, spec, cluster, shard.unwrap_or(ShardId(0))).map_err(|refusal| Cause::of(&refusal))?;
    shard.map(|_| ()).ok_or(Cause::Shards)
}
