//! Chooses the spares that yield their room to other tenants.
//!
//! The leader finds out by itself which tenants wait for a place. A move or an update asks for its room with [`WorkingCopy::make_room`].

use std::sync::Arc;

use super::admission::{self, has_room};
use super::capacity::surplus_sleepers;
use super::{WorkingCopy, headroom_to_keep};
use crate::ledger::Ledger;
use crate::model::{ClusterId, Kind, Millis, Rejection, Share, Survive, Tenant, TenantId, TenantSpec, Timestamp, in_use, places};
use crate::rules::migration::check_movable;
use crate::rules::quota_reason;
use crate::rules::spare::{ready_place, without_spares, yielding_spares};
use crate::state::State;

/// How long no spare is created after a tenant has needed the room of spares, so that its caller can repeat a refused request.
const REFILL_PAUSE: Millis = Millis::from_secs(60);
/// The maximum number of tenants for which one pass searches room: some milliseconds of work.
const MAX_EXAMINED: usize = 1000;

impl WorkingCopy {
    /// A working copy for forecasts of moves, to which spares would yield.
    pub(super) fn without_spares(state: &State) -> Self {
        Self { ledger: without_spares(state, state.ledger(), state.time()), ..Self::new(state) }
    }

    /// Runs a search as if all spares had yielded.
    pub(super) fn ignoring_spares<T>(&mut self, state: &State, now: Timestamp, find: impl FnOnce(&Self) -> T) -> T {
        let without = without_spares(state, &self.ledger, now);
        let present = std::mem::replace(&mut self.ledger, without);
        let found = find(self);
        self.ledger = present;
        found
    }

    /// Promises a tenant the room of as many spares as it needs. The next pass purges them. `find` returns the cluster in which the tenant
    /// has room. Returns false if the tenant has no room without spares either.
    pub(super) fn make_room(&mut self, state: &State, id: TenantId, now: Timestamp, find: impl Fn(&Self) -> Option<ClusterId>) -> bool {
        let mut spares = Vec::from_iter(yielding_spares(state, now));
        if spares.is_empty() {
            return false;
        }
        let Some(cluster) = self.ignoring_spares(state, now, &find) else { return false };
        let present = self.ledger.clone();
        // Each tenant gets other spares, so that the moves of a plan do not wait for one purge after the other.
        spares.retain(|spare| self.spares.promised.get(&spare.id).is_none_or(|to| *to == id));
        // Spares in other clusters matter only if the tenant lacks headroom.
        spares.sort_by_key(|it| (!it.is_served_by(cluster), !self.spares.promised.contains_key(&it.id), ready_place(state, it).is_some()));
        let needed = spares.iter().position(|spare| {
            self.ledger.remove_places(&spare.spec, &places(spare));
            find(self).is_some()
        });
        self.spares.promised.extend(spares.iter().take(needed.map_or(0, |last| last + 1)).map(|spare| (spare.id, id)));
        (self.ledger, self.spares.next_refill) = (present, now.after(REFILL_PAUSE));
        true
    }

    /// Runs a check of a tenant that needs more room in its own cluster. If only spares are in the way, they yield.
    pub(super) fn check_beside_spares<T>(
        &mut self,
        state: &State,
        tenant: &Tenant,
        now: Timestamp,
        check: impl Fn(&Ledger) -> Result<T, Rejection>,
    ) -> Result<T, Rejection> {
        let cluster = tenant.phase.binding().map(|binding| binding.cluster);
        match check(&self.ledger) {
            Err(Rejection::Unplaceable { .. }) if self.make_room(state, tenant.id, now, |it| check(&it.ledger).ok().and(cluster)) => {
                let problem = "spares have the room that it needs, and are being purged now; repeat the request in a minute";
                Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), problem))
            }
            checked => checked,
        }
    }

    /// Removes the spares from `kept` whose room is promised.
    pub(super) fn keep_promises(&mut self, state: &State, kept: &mut Vec<&Tenant>, now: Timestamp) {
        if self.spares.promised.is_empty() {
            return;
        }
        let promised = |spare: Tenant| Some((spare.id, *self.spares.promised.get(&spare.id)?));
        self.spares.promised = yielding_spares(state, now).filter_map(promised).collect();
        self.spares.next_refill = now.after(REFILL_PAUSE);
        kept.retain(|spare| !self.spares.promised.contains_key(&spare.id));
    }

    /// Removes the spares from `kept` whose room other tenants need.
    pub(super) fn yield_room(&mut self, state: &State, refused: Option<TenantSpec>, kept: &mut Vec<&Tenant>, now: Timestamp) {
        let mut demand: Vec<_> = refused.map(|spec| (spec, state.survive())).into_iter().chain(self.tenants_without_place(state)).collect();
        demand.truncate(MAX_EXAMINED);
        if demand.is_empty() {
            return;
        }
        let (mut without, residents) = (without_spares(state, &self.ledger, now), self.proposed.combined_with(state));
        // `left` has only the spares that stay, and `present` has all spares.
        let (mut left, mut present) = (without.clone(), self.ledger.clone());
        kept.iter().for_each(|spare| left.add_places(&spare.spec, &places(spare)));
        for (spec, survive) in demand {
            let mut search = |ledger: &Ledger| admission::place(&mut self.cache, ledger, &residents, &spec, survive).ok();
            let Some(best) = search(&without) else { continue };
            // A drain may wait for hours, and new spares would take its room again.
            if now < self.spares.next_refill {
                self.spares.next_refill = now.after(REFILL_PAUSE);
            }
            // A spare must not push a tenant into rented room.
            let pool = |cluster| self.ledger.site(cluster).map(|site| &site.pool);
            let found = match search(&present).filter(|found| pool(found.cluster) <= pool(best.cluster)) {
                Some(found) => {
                    present.add(&spec, Share::Full, found.cluster, found.shard);
                    found
                }
                None => {
                    self.spares.next_refill = now.after(REFILL_PAUSE);
                    loop {
                        if let Some(found) = search(&left).filter(|found| pool(found.cluster) <= pool(best.cluster)) {
                            break found;
                        }
                        // If the cluster has room, the tenant lacks headroom, to which every spare adds.
                        let lacks_headroom = has_room(&left, &residents, &spec, best.cluster);
                        let Some(last) = kept.iter().rposition(|spare| lacks_headroom || spare.is_served_by(best.cluster)) else {
                            break best;
                        };
                        let spare = kept.remove(last);
                        left.remove_places(&spare.spec, &places(spare));
                    }
                }
            };
            [&mut without, &mut left].into_iter().for_each(|ledger| ledger.add(&spec, Share::Full, found.cluster, found.shard));
        }
    }

    /// Waiting tenants, tenants that a drain must move, and sleepers that must leave an overfull cluster. Each comes with the headroom that
    /// it must leave.
    fn tenants_without_place(&self, state: &State) -> Vec<(TenantSpec, Option<Survive>)> {
        let waiting = state.pending_tenants().filter(|tenant| quota_reason(state, &self.ledger, tenant).is_none());
        let drained = state.drains().filter(|(_, drain)| !drain.is_stopped).flat_map(|(cluster, _)| {
            state.tenants_of_cluster(cluster).filter(move |tenant| check_movable(state, tenant).is_ok_and(|at| at.cluster == cluster))
        });
        let all = waiting
            .cloned()
            .chain(drained.chain(surplus_sleepers(state)).map(Arc::new))
            .filter(|tenant| !self.holds.contains_key(&tenant.id));
        all.take(MAX_EXAMINED).map(|tenant| (tenant.spec.clone(), headroom_to_keep(state, &tenant))).collect()
    }
}
