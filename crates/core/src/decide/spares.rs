//! Chooses the spare that a new tenant takes, and keeps the stocks of spares.
//!
//! Once a second, the leader purges the spares that are not wanted any more, and those whose room a tenant needs (see
//! [`super::spare_room`]). It then refills the
//! stocks, unless tenants have needed room recently.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::{WorkingCopy, admission};
use crate::ledger::{Ledger, Refusal, Residents};
use crate::model::spare::{Spare, Stock, spare_owner};
use crate::model::{
    ClusterId, Command, Desired, Millis, Name, Phase, PreferenceTerm, Requests, ShardId, SpareCommand, TaintEffect, Tenant, TenantId,
    TenantSpec, Timestamp, TroubleKind,
};
use crate::rules::resolve;
use crate::rules::rollout::check_no_rollout;
use crate::rules::spare::{fits_instead, is_alike, may_have_spares, ready_place, stocks_with_spares};
use crate::state::State;
use crate::state::digest::{self, Tag};

const PASS_EVERY: Millis = Millis::from_secs(1);
/// The maximum number of spares that one pass creates, and that may be starting in one stock. Tenants must not queue behind them in an agent.
const MAX_STARTING: u32 = 10;
/// A spare that is not ready for this time is replaced. Creating a database can take many minutes.
const BROKEN_AFTER: Millis = Millis::from_secs(30 * 60);
/// The same for a spare that has run and is blocked, as it is when its secrets have changed. A new spare will probably run.
const BLOCKED_AFTER: Millis = Millis::from_secs(10);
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

    /// The commands of the next pass, if a pass is due.
    pub(super) fn keep_spares(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        if now < self.spares.next_pass {
            return Vec::new();
        }
        self.spares.next_pass = now.after(PASS_EVERY);
        let (stocks, refused) = (stocks_with_spares(state), self.spares.refused.take());
        let mut kept: Vec<&Tenant> = stocks.iter().flat_map(|(stock, spares)| worth_keeping(state, stock, spares, now)).collect();
        self.keep_promises(state, &mut kept, now);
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

/// The spares that a stock keeps, with the ready spares first.
fn worth_keeping<'a>(state: &State, stock: &Stock, spares: &'a [Tenant], now: Timestamp) -> Vec<&'a Tenant> {
    let unready_since = |spare: &Tenant| state.trouble_of(spare.id).map_or(spare.created_at, |trouble| trouble.since);
    let (mut kept, unready): (Vec<_>, Vec<_>) = spares.iter().partition(|spare| ready_place(state, spare).is_some());
    let has_lost_volume = |spare: &Tenant| state.trouble_of(spare.id).is_some_and(|trouble| trouble.kind == TroubleKind::VolumeLost);
    let has_run = |spare: &Tenant| matches!(spare.phase, Phase::Bound { running: true, .. });
    let patience = |spare: &Tenant| if has_run(spare) && state.is_blocked(spare.id) { BLOCKED_AFTER } else { BROKEN_AFTER };
    kept.extend(unready.into_iter().filter(|spare| now.since(unready_since(spare)) < patience(spare) && !has_lost_volume(spare)));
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
        labels: Default::default(),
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
