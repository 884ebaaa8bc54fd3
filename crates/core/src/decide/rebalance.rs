//! The moves of `roadstead rebalance`, out of clusters with more tenants than their high-water mark. [`crate::planner`] chooses them.
//!
//! The plan only names tenants and targets. Each move is checked again when it begins, and waits in the queue like any other move.

use std::collections::BTreeMap;

use crate::model::sleep::Tally;
use crate::model::{ClusterId, Name, ShardId, Share, TenantId};
use crate::planner::{self, Move};
use crate::state::State;

/// The maximum number of moves in one plan. Further moves need another plan.
pub const MAX_PLANNED: usize = 1000;

/// One move of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    pub id: TenantId,
    pub tenant: Name,
    /// The cluster that the tenant leaves.
    pub source: ClusterId,
    /// Number of tenants in the source when this move is planned, not counting tenants that are leaving.
    pub tenants: u32,
    /// High-water mark of the source.
    pub high_water: u32,
    /// The cluster that the tenant goes to.
    pub target: ClusterId,
    /// The largest used share of any limit of the target before the move, in millionths.
    pub target_share_ppm: u32,
    /// Size of the tenant's volumes, in bytes.
    pub bytes: u64,
    /// Price of the copy, in millionths of the fleet's currency.
    pub price_micros: u64,
}

/// Plans moves until no cluster is above its high-water mark, or no tenant finds a better place. The tenants with the least data move first.
#[must_use]
pub fn plan_rebalance(state: &State) -> Vec<PlannedMove> {
    let proposal = planner::relieve_directly(state, MAX_PLANNED as u32);
    let mut sources: BTreeMap<_, _> = proposal.clusters.iter().map(|it| (it.cluster, (it.before.tenants, it.high_water))).collect();
    let mut ledger = state.ledger().clone();
    let describe = |Move { id, tenant, source, target, bytes, money_micros: price_micros, .. }| {
        let (remaining, high_water) = sources.get_mut(&source)?;
        let (tenants, target_share_ppm) = (*remaining, ledger.dominant_share_ppm(target));
        *remaining -= 1;
        let moved = state.tenant_by_id(id)?;
        // The share does not depend on the shard.
        ledger.add(&moved.spec, Share::Full, target, ShardId(0));
        state.shift_share(&mut ledger, &moved, target, Tally::plus);
        Some(PlannedMove { id, tenant, source, tenants, high_water: *high_water, target, target_share_ppm, bytes, price_micros })
    };
    proposal.moves.into_iter().filter_map(describe).collect()
}
