//! Chooses the spare that a new tenant takes, and keeps the stocks of spares.
//!
//! Once a second, the leader purges the spares that are not wanted any more, and those whose room a tenant needs. It then refills the
//! stocks, unless tenants have needed room recently.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::admission::{self, has_room};
use super::{WorkingCopy, headroom_to_keep};
use crate::ledger::{Ledger, Refusal, Residents};
use crate::model::spare::{Spare, Stock, spare_owner};
use crate::model::{
    ClusterId, Command, Desired, Millis, Name, Phase, PreferenceTerm, Requests, ShardId, Share, SpareCommand, Survive, TaintEffect, Tenant,
    TenantId, TenantSpec, Timestamp, places,
};
use crate::rules::migration::check_movable;
use crate::rules::rollout::check_no_rollout;
use crate::rules::spare::{fits_instead, is_alike, may_have_spares, ready_place, stocks_with_spares};
use crate::rules::{quota_reason, resolve};
use crate::state::State;
use crate::state::digest::{self, Tag};

const PASS_EVERY: Millis = Millis::from_secs(1);
/// The maximum number of spares that one pass creates, and that may be starting in one stock. Tenants must not queue behind them in an agent.
const MAX_STARTING: u32 = 10;
/// A spare that is not ready for this time is replaced. Creating a database can take many minutes.
const BROKEN_AFTER: Millis = Millis::from_secs(30 * 60);
/// How long no spare is created after a tenant has needed the room of spares, so that its caller can repeat a refused request.
const REFILL_PAUSE: Millis = Millis::from_secs(60);
/// The room of a spare whose purge takes longer is no longer expected, so other spares yield, or room is rented.
const PURGE_WITHIN: Millis = Millis::from_secs(120);
/// The maximum number of tenants for which one pass searches room: some milliseconds of work.
const MAX_EXAMINED: usize = 1000;
/// The maximum number of places that are checked for a new tenant. Each check copies a part of the ledger.
const MAX_CHECKED: usize = 64;

impl WorkingCopy {
    /// Chooses a spare for a new tenant, and claims it. Its cluster must be as good as `usual`, the cluster that the tenant gets otherwise,
    /// in the order of pools, in taints and in preferences.
    pub(super) fn claim_spare(&mut self, state: &State, spec: &TenantSpec, usual: Option<ClusterId>) -> Option<TenantId> {
        state.class(spec.class.as_str(), &spec.version)?.spares?;
        // Only a search weighs these preferences.
        if spec.constraints.preferences.iter().any(|preference| matches!(preference.term, PreferenceTerm::Affinity(_))) {
            return None;
        }
        let rank = |cluster| {
            let site = self.ledger.site(cluster).filter(|site| site.accepts(spec))?;
            let taints = site.untolerated(spec, TaintEffect::PreferNoSchedule).count();
            Some((site.pool.order, site.pool.price_micros, taints, Reverse(site.preference_weight(spec))))
        };
        let worst = usual.and_then(rank);
        let mut shards = BTreeSet::new();
        let unclaimed = state.spares().filter(|spare| is_alike(&spare.spec, spec) && !self.spares.claimed.contains(&spare.id));
        let ranked = unclaimed.filter_map(|spare| {
            let place = ready_place(state, &spare).filter(|place| shards.insert((place.cluster, place.shard)))?;
            Some((rank(place.cluster).filter(|rank| worst.is_none_or(|worst| *rank <= worst))?, spare))
        });
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        let residents = self.proposed.combined_with(state);
        let (_, spare) = ranked.iter().take(MAX_CHECKED).find(|(_, spare)| fits_instead(state, &self.ledger, &residents, spare, spec))?;
        self.spares.claimed.insert(spare.id);
        Some(spare.id)
    }

    /// The ledger without the spares that would yield their room to a tenant.
    pub(super) fn ledger_without_spares(&self, state: &State, now: Timestamp) -> Ledger {
        let mut ledger = self.ledger.clone();
        state.spares().filter(|spare| !is_stuck(spare, now)).for_each(|spare| ledger.remove_places(&spare.spec, &places(&spare)));
        ledger
    }

    /// The commands of the next pass, if a pass is due.
    pub(super) fn keep_spares(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        if now < self.spares.next_pass {
            return Vec::new();
        }
        self.spares.next_pass = now.after(PASS_EVERY);
        let (stocks, refused) = (stocks_with_spares(state), self.spares.refused.take());
        let mut kept: Vec<&Tenant> = stocks.iter().flat_map(|(stock, spares)| worth_keeping(state, stock, spares, now)).collect();
        if state.spares().next().is_some() || now < self.spares.next_refill {
            self.yield_room(state, refused, &mut kept, now);
        }
        let kept: BTreeSet<TenantId> = kept.iter().map(|spare| spare.id).collect();
        let reports = |spare: &Tenant| spare.phase.binding().and_then(|at| state.cluster_by_id(at.cluster)).is_some_and(|it| !it.silent);
        let unwanted = state.spares().filter(|spare| !kept.contains(&spare.id) && !spare.phase.is_deleted() && reports(spare));
        let purged = unwanted.map(|spare| spare.id).filter(|id| self.spares.claimed.insert(*id));
        let mut commands: Vec<Command> = purged.map(|id| Command::Spare(SpareCommand::Purge { id })).collect();
        if now >= self.spares.next_refill && self.spares.creating == 0 {
            commands.extend(self.refill(state, stocks.iter().map(|(stock, _)| stock).collect()));
        }
        commands.extend(delete_retired_versions(state));
        commands
    }

    /// Removes the spares from `kept` whose room other tenants need.
    fn yield_room(&mut self, state: &State, refused: Option<TenantSpec>, kept: &mut Vec<&Tenant>, now: Timestamp) {
        let mut demand: Vec<_> = refused.map(|spec| (spec, state.survive())).into_iter().chain(self.tenants_without_place(state)).collect();
        demand.truncate(MAX_EXAMINED);
        if demand.is_empty() {
            return;
        }
        let (mut without, residents) = (self.ledger_without_spares(state, now), self.proposed.combined_with(state));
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

    /// Waiting tenants, and tenants that a drain must move. Each comes with the headroom that it must leave.
    fn tenants_without_place(&self, state: &State) -> Vec<(TenantSpec, Option<Survive>)> {
        let waiting = state.pending_tenants().filter(|tenant| quota_reason(state, &self.ledger, tenant).is_none());
        let drained = state.drains().filter(|(_, drain)| !drain.is_stopped).flat_map(|(cluster, _)| {
            state.tenants_of_cluster(cluster).filter(move |tenant| check_movable(state, tenant).is_ok_and(|at| at.cluster == cluster))
        });
        let all = waiting.cloned().chain(drained.map(Arc::new)).filter(|tenant| !self.holds.contains_key(&tenant.id));
        all.take(MAX_EXAMINED).map(|tenant| (tenant.spec.clone(), headroom_to_keep(state, &tenant))).collect()
    }

    /// Creates spares, first for the stocks that have the fewest.
    fn refill(&mut self, state: &State, mut stocks: Vec<&Stock>) -> Vec<Command> {
        stocks.sort_by_key(|stock| stock.ready + stock.starting);
        let mut commands = Vec::new();
        for stock in stocks {
            let missing = stock.wanted.saturating_sub(stock.ready + stock.starting).min(MAX_STARTING.saturating_sub(stock.starting));
            for _ in 0..missing.min(MAX_STARTING - self.spares.creating) {
                let Some(command) = self.create_spare(state, stock) else { break };
                self.spares.creating += 1;
                commands.push(Command::Spare(command));
            }
        }
        commands
    }

    fn create_spare(&mut self, state: &State, stock: &Stock) -> Option<SpareCommand> {
        let mut spec = Box::new(spec_of_spare(state, stock, self.spares.creating));
        resolve(state, &mut spec).ok()?;
        let residents = InScope { state, ledger: &self.ledger, residents: &self.proposed.combined_with(state), stock };
        let mut placement = admission::place(&mut self.cache, &self.ledger, &residents, &spec, state.survive()).ok()?;
        if self.waiting_could_use(state, i32::MIN, placement.cluster, true) {
            return None;
        }
        placement.policy = state.policy().changed;
        self.reserve_new(&spec, placement.cluster, placement.shard);
        Some(SpareCommand::Create { spec, placement })
    }
}

fn is_stuck(spare: &Tenant, now: Timestamp) -> bool {
    matches!(spare.phase, Phase::Releasing { since, .. } if now.since(since) > PURGE_WITHIN)
}

/// The spares that a stock keeps, with the ready spares first.
fn worth_keeping<'a>(state: &State, stock: &Stock, spares: &'a [Tenant], now: Timestamp) -> Vec<&'a Tenant> {
    let unready_since = |spare: &Tenant| state.trouble_of(spare.id).map_or(spare.created_at, |trouble| trouble.since);
    let (mut kept, unready): (Vec<_>, Vec<_>) = spares.iter().partition(|spare| ready_place(state, spare).is_some());
    kept.extend(unready.into_iter().filter(|spare| now.since(unready_since(spare)) < BROKEN_AFTER));
    kept.truncate(stock.wanted as usize);
    kept
}

fn delete_retired_versions(state: &State) -> impl Iterator<Item = Command> {
    let retired = state.records.retired_versions.iter().map(|(key, _)| key);
    let unused = retired.filter(|(name, version)| state.class_use(name.as_str(), version) == 0 && check_no_rollout(state, name).is_ok());
    unused.cloned().map(|(name, version)| Command::DeleteClass { name, version })
}

/// `position` distinguishes the spares of one pass.
fn spec_of_spare(state: &State, stock: &Stock, position: u32) -> TenantSpec {
    let number = digest::of(Tag::Tenant, &(state.revision(), position)) >> 24;
    let name = Name::new(&format!("spare-{number:010x}")).expect("a legal name");
    TenantSpec {
        name: name.clone(),
        owner: spare_owner(),
        class: stock.class.clone(),
        version: stock.version.clone(),
        values: "{}".to_owned(),
        hostnames: Vec::new(),
        volumes: Vec::new(),
        desired: Desired::Running,
        priority: 0,
        deletion_protection: false,
        deadline: None,
        constraints: Arc::default(),
        requests: Requests::default(),
        adoption: None,
        backup: None,
        deny_egress: false,
        sleep_after: Some(Millis(0)),
        spare: Some(Spare { first_name: name, is_taken: false }),
    }
}

/// Residents that refuse a spare every cluster outside of its stock, and every cluster that has reached its high-water mark.
struct InScope<'a> {
    state: &'a State,
    ledger: &'a Ledger,
    residents: &'a dyn Residents,
    stock: &'a Stock,
}

impl Residents for InScope<'_> {
    fn for_each_shard_of(&self, tenant: &Name, visit: &mut dyn FnMut(ClusterId, ShardId)) {
        self.residents.for_each_shard_of(tenant, visit);
    }

    fn last_refusal(&self, spec: &TenantSpec, id: ClusterId) -> Option<Refusal> {
        let cluster = self.state.cluster_by_id(id)?;
        let is_own = self.stock.per.scope_of(cluster) == self.stock.scope && may_have_spares(self.state, cluster);
        if is_own && self.ledger.tenants(id) < cluster.spec.high_water {
            return self.residents.last_refusal(spec, id);
        }
        Some(Refusal::Constraint { which: "pool", detail: String::new() })
    }
}
