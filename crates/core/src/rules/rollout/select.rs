//! Chooses the members of a roll-out, and finds the tenants that cannot get the version.
//!
//! This crate does not read schemas, so the caller passes in a function that checks a tenant's values.

use super::candidates::{Candidates, Condition};
use super::evidence::matches;
use super::health::lacks_agent;
use super::restored::check_not_diverged;
use super::versions::{fingerprint, return_version};
use super::{is_broken, reports_readiness};
use crate::ledger::Ledger;
use crate::model::rollout::{BasisPoints, Chosen, Cohort, FailureLimit, Rollout, RolloutOptions, Skip, Start};
use crate::model::{
    EventKind, FeatureLevel, Kind, MAX_WHY_BYTES, Name, Rejection, SpecChange, Tenant, TenantId, TenantSpec, leader_principal, one_line,
};
use crate::rules::migration::update_wait;
use crate::rules::spare::without_spares;
use crate::rules::{check_update, find_class, resolve};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// The maximum number of members of a roll-out. They are written to the log in one entry of about 2 MB.
pub const MAX_MEMBERS: usize = 100_000;
/// The maximum number of members for which a new roll-out stores why they are skipped.
pub const MAX_LISTED: usize = 1000;

/// Chooses the members of a roll-out. `refusal` returns the reason if the class version in a spec does not accept the spec's values.
///
/// # Errors
/// The version does not exist, the options are invalid, the cohorts have too many tenants, or a cohort could never release the next.
pub fn select(
    state: &State,
    class: &Name,
    version: &str,
    options: RolloutOptions,
    refusal: impl FnMut(&TenantSpec) -> Option<String>,
) -> Result<Start, Rejection> {
    select_with_retry(state, class, version, options, false, refusal)
}

/// Like [`select()`]. A retry also changes the tenants that callers have taken back from the version.
///
/// # Errors
/// As for [`select()`].
pub fn select_with_retry(
    state: &State,
    class: &Name,
    version: &str,
    options: RolloutOptions,
    is_retry: bool,
    refusal: impl FnMut(&TenantSpec) -> Option<String>,
) -> Result<Start, Rejection> {
    options.check()?;
    find_class(state, class, version)?;
    check_named_cohorts(state, class, &options.cohorts)?;
    let Candidates { lacking: mut left, having: mut reached, canaries } = Candidates::of(state, class, version, options.shard_by_shard);
    let all = left.len() + reached;
    let last = u8::try_from(options.cohorts.len() - 1).unwrap_or(u8::MAX);
    let is_repeated = !is_retry && state.rollout_of(class.as_str()).is_some_and(|latest| latest.version == version);
    let mut selection = Selection { is_repeated, ..Selection::new(state, refusal) };
    // Whether a healthy tenant has the version, or gets it in the cohorts so far.
    let mut has_canary = !canaries.is_empty();
    for (position, cohort) in (0..).zip(&options.cohorts) {
        let (first, mut best) = (selection.members.len(), Condition::NotStarted);
        left.retain(|&(condition, id)| {
            let is_wanted = match cohort {
                Cohort::Share(share) => {
                    let adds_canary = !has_canary && position < last && condition.can_be_canary();
                    reached < share_of(all, *share) || adds_canary || condition == Condition::Broken
                }
                Cohort::Owner(_) | Cohort::Label { .. } | Cohort::TenantLabel(_) => true,
            };
            let tenant = (is_wanted && selection.members.len() <= MAX_MEMBERS).then(|| state.tenant_by_id(id)).flatten();
            let Some(tenant) = tenant.filter(|tenant| condition == Condition::Broken || matches(state, cohort, tenant)) else {
                return true;
            };
            if selection.add(&tenant, version, position) {
                reached += 1;
                best = best.min(condition);
                has_canary |= condition.can_be_canary();
            } else if is_repeated && canaries.is_empty() && was_taken_back(state, &tenant, version) {
                // No other tenant takes its place: the version may have broken this one, and runs nowhere.
                (reached, has_canary) = (reached + 1, true);
            }
            false
        });
        // A share that found no healthy tenant could not release the next cohort, and its tenants need no stage of their own.
        if best >= Condition::Troubled && has_canary && matches!(cohort, Cohort::Share(_)) {
            selection.members[first..].iter_mut().for_each(|chosen| chosen.cohort = last);
        }
    }
    if selection.members.len() > MAX_MEMBERS {
        let problem = format!("select more than {MAX_MEMBERS} tenants; roll the version out to a smaller share first, then to the rest");
        return Err(Rejection::Invalid { field: "options.cohorts".to_owned(), problem });
    }
    if state.level() >= FeatureLevel::FAILED_VERSIONS {
        check_canaries(state, &options.cohorts, &selection.members, canaries)?;
    }
    Ok(Start { class: class.clone(), version: version.to_owned(), is_undo: false, options, members: selection.members })
}

/// Chooses the tenants that return from the version of `rollout`: the first [`MAX_MEMBERS`] of those that any roll-out has changed to this
/// version, or that an earlier failed version has broken. An undo has one cohort, and does not stop for failures. `refusal` is the same as
/// for [`select()`].
pub fn select_undo(state: &State, rollout: &Rollout, refusal: impl FnMut(&TenantSpec) -> Option<String>) -> Start {
    let mut selection = Selection::new(state, refusal);
    for (previous, tenant) in returning(state, rollout).take(MAX_MEMBERS) {
        selection.add(&tenant, previous, 0);
    }
    let options = RolloutOptions {
        cohorts: vec![Cohort::Share(BasisPoints::ALL)],
        max_failing: FailureLimit::Share(BasisPoints::ALL),
        ready_within: rollout.options.ready_within,
        ..RolloutOptions::default()
    };
    Start { class: rollout.class.clone(), version: rollout.version.clone(), is_undo: true, options, members: selection.members }
}

/// The tenants that an undo of `rollout` returns, each with the version that it gets.
fn returning<'a>(state: &'a State, rollout: &'a Rollout) -> impl Iterator<Item = (&'a str, Tenant)> {
    let has_version = move |tenant: &Tenant| tenant.spec.version == rollout.version || is_broken(state, tenant);
    let changed = state.all_rolled_out().filter_map(|(id, _)| state.tenant_by_id(id));
    let own = changed.filter(move |tenant| tenant.spec.class == rollout.class && has_version(tenant) && !tenant.phase.is_deleted());
    own.filter_map(|tenant| Some((return_version(state, &tenant)?, tenant)))
}

/// The number of tenants that an undo of their class's latest roll-out would return to `version`.
#[must_use]
pub fn returning_to(state: &State, class: &Name, version: &str) -> usize {
    state.rollout_of(class.as_str()).map_or(0, |latest| returning(state, latest).filter(|(previous, _)| *previous == version).count())
}

/// Rejects an owner or a label that no tenant of the class has. After such a typing error, the next cohort would begin without canaries.
fn check_named_cohorts(state: &State, class: &Name, cohorts: &[Cohort]) -> Result<(), Rejection> {
    let tenants = || state.tenants_without_spares().filter(|tenant| tenant.spec.class == *class && !tenant.phase.is_deleted());
    let is_empty = |cohort: &Cohort| !matches!(cohort, Cohort::Share(_)) && !tenants().any(|tenant| matches(state, cohort, &tenant));
    let Some(position) = cohorts.iter().position(is_empty) else { return Ok(()) };
    let problem = format!("{} selects no tenant of class {class}; correct it, or leave it out", cohorts[position]);
    Err(Rejection::Invalid { field: format!("options.cohorts[{position}]"), problem })
}

/// Rejects a cohort that could never release the next, because no agent will report one of its tenants as ready. `canaries` are the tenants
/// that have the version already and may show that it works.
fn check_canaries(state: &State, cohorts: &[Cohort], members: &[Chosen], mut canaries: Vec<TenantId>) -> Result<(), Rejection> {
    let changed = || members.iter().filter(|chosen| chosen.skip.is_none());
    let is = |id: TenantId, holds: &dyn Fn(&Tenant) -> bool| state.tenant_by_id(id).is_some_and(|tenant| holds(&tenant));
    if members.iter().all(|chosen| is(chosen.id, &|tenant| lacks_agent(state, tenant))) {
        return Ok(());
    }
    for (position, cohort) in (0..changed().map(|chosen| chosen.cohort).max().unwrap_or(0)).zip(cohorts) {
        let known = canaries.len();
        let own = changed().filter(|chosen| chosen.cohort == position).map(|chosen| chosen.id);
        canaries.extend(own.filter(|id| is(*id, &|tenant| reports_readiness(state, tenant))));
        let has_canary = if members.iter().any(|chosen| chosen.cohort == position) {
            canaries.len() > known
        } else {
            canaries.iter().any(|id| is(*id, &|tenant| matches(state, cohort, tenant)))
        };
        if !has_canary {
            let problem = format!(
                "{cohort} has no tenant that could show that the version works: each is hibernated, pending, without an agent, skipped, or \
                 not ready with this version; start one of them or choose other cohorts (the single cohort 100% changes all tenants untried)"
            );
            return Err(Rejection::Invalid { field: format!("options.cohorts[{position}]"), problem });
        }
    }
    Ok(())
}

/// A share of a number of tenants, rounded up.
fn share_of(tenants: usize, share: BasisPoints) -> usize {
    (tenants * usize::from(share.0)).div_ceil(usize::from(BasisPoints::ALL.0))
}

/// A tenant's spec with another version. While a move is in the way, it cannot be checked whether the tenant fits.
pub(crate) fn spec_with(state: &State, ledger: &Ledger, tenant: &Tenant, version: &str) -> Result<TenantSpec, Rejection> {
    check_not_diverged(state, tenant, version)?;
    let mut spec = TenantSpec { version: version.to_owned(), ..tenant.spec.clone() };
    resolve(state, &mut spec)?;
    if update_wait(state, ledger, tenant, &spec).is_none() {
        check_update(state, ledger, tenant, &spec)?;
    }
    Ok(spec)
}

/// Whether a roll-out gave `version` to a tenant that lacks it now, and only callers have changed the tenant's version since.
fn was_taken_back(state: &State, tenant: &Tenant, version: &str) -> bool {
    let mut changes = state.events_of(tenant.id).0.into_iter().filter_map(|event| {
        let EventKind::SpecChanged(changes) = event.kind else { return None };
        let is_rollout = event.principal == leader_principal();
        changes.into_iter().find_map(|change| if let SpecChange::Class { to, .. } = change { is_rollout.then_some(to) } else { None })
    });
    changes.next_back() == Some(format!("{}@{version}", tenant.spec.class))
}

/// The members so far, and a ledger that counts them with their new requests.
struct Selection<'a, F> {
    state: &'a State,
    ledger: Ledger,
    refusal: F,
    members: Vec<Chosen>,
    skipped: usize,
    /// Whether the roll-out repeats the latest one, and so must not pass a caller's decision against its version.
    is_repeated: bool,
}

impl<'a, F: FnMut(&TenantSpec) -> Option<String>> Selection<'a, F> {
    fn new(state: &'a State, refusal: F) -> Self {
        Self {
            state,
            ledger: without_spares(state, state.ledger(), state.time()),
            refusal,
            members: Vec::new(),
            skipped: 0,
            is_repeated: false,
        }
    }

    /// Adds a member. Returns whether it can get the version.
    fn add(&mut self, tenant: &Tenant, version: &str, cohort: u8) -> bool {
        let skip = self.reserve(tenant, version).err();
        let fits = skip.is_none();
        self.skipped += usize::from(!fits);
        let skip = skip.map(|skip| if self.skipped > MAX_LISTED { Skip::Unlisted } else { skip });
        self.members.push(Chosen { id: tenant.id, cohort, checked: fingerprint(&tenant.spec), skip });
        fits
    }

    fn reserve(&mut self, tenant: &Tenant, version: &str) -> Result<(), Skip> {
        if self.is_repeated && was_taken_back(self.state, tenant, version) {
            let problem = format!("a caller has taken it back from version {version}; --retry gives it this version again");
            return Err(Skip::Refused(Rejection::InUse { kind: Kind::Tenant, name: tenant.spec.name.to_string(), problem }));
        }
        let spec = spec_with(self.state, &self.ledger, tenant, version).map_err(Skip::Refused)?;
        if let Some(why) = (self.refusal)(&spec) {
            return Err(Skip::Values(one_line(&why, MAX_WHY_BYTES)));
        }
        let after = Tenant { spec, ..tenant.clone() };
        if !sabotage::has(Fault::ForgetGrowthInDryRun) {
            self.ledger.recount(Some(tenant), Some(&after));
            self.state.recount_share(&mut self.ledger, tenant, &after);
        }
        Ok(())
    }
}
