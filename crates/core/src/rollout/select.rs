//! Chooses the members of a roll-out, and finds the tenants that cannot get the version.
//!
//! This crate does not read schemas, so the caller passes in a function that checks a tenant's values.

use super::{BasisPoints, Chosen, Cohort, FailureLimit, Rollout, RolloutOptions, Skip, Start, fingerprint, is_troubled, reports_readiness};
use crate::apply::check_update;
use crate::command::{Kind, Rejection};
use crate::decide::resolve;
use crate::digest::{self, Tag};
use crate::id::{Name, TenantId};
use crate::ledger::Ledger;
use crate::migration::update_wait;
use crate::observed::{MAX_WHY_BYTES, one_line};
use crate::state::State;
use crate::tenant::{Phase, Tenant, TenantSpec};

/// The maximum number of members of a roll-out. They are written to the log in one entry of about 2 MB.
pub const MAX_MEMBERS: usize = 100_000;
/// The maximum number of members for which a new roll-out stores why they are skipped.
pub const MAX_LISTED: usize = 1000;

/// Chooses the members of a roll-out. `refusal` returns the reason if the class version in a spec does not accept the spec's values.
///
/// # Errors
/// The version does not exist, the options are invalid, or the cohorts have too many tenants.
pub fn select(
    state: &State,
    class: &Name,
    version: &str,
    options: RolloutOptions,
    refusal: impl FnMut(&TenantSpec) -> Option<String>,
) -> Result<Start, Rejection> {
    options.check()?;
    if state.class(class.as_str(), version).is_none() {
        return Err(Rejection::NotFound { kind: Kind::Class, name: format!("{class}@{version}") });
    }
    check_named_cohorts(state, class, &options.cohorts)?;
    let (mut left, mut reached) = candidates(state, class, version, options.shard_by_shard);
    let all = left.len() + reached;
    let mut selection = Selection::new(state, refusal);
    for (position, cohort) in (0..).zip(&options.cohorts) {
        left.retain(|id| {
            let is_full = matches!(cohort, Cohort::Share(share) if reached >= share_of(all, *share));
            let tenant = (!is_full && selection.members.len() <= MAX_MEMBERS).then(|| state.tenant_by_id(*id)).flatten();
            let Some(tenant) = tenant.filter(|tenant| matches(state, cohort, tenant)) else { return true };
            reached += usize::from(selection.add(&tenant, version, position));
            false
        });
    }
    if selection.members.len() > MAX_MEMBERS {
        let problem = format!("select more than {MAX_MEMBERS} tenants; roll the version out to a smaller share first, then to the rest");
        return Err(Rejection::Invalid { field: "options.cohorts".to_owned(), problem });
    }
    Ok(Start { class: class.clone(), version: version.to_owned(), is_undo: false, options, members: selection.members })
}

/// Chooses the tenants that return from the version of `rollout`: the first [`MAX_MEMBERS`] of those that any roll-out has changed to this
/// version. An undo has one cohort, and does not stop for failures. `refusal` is the same as for [`select`].
pub fn select_undo(state: &State, rollout: &Rollout, refusal: impl FnMut(&TenantSpec) -> Option<String>) -> Start {
    let returning = state.all_rolled_out().filter_map(|(id, rolled)| Some((rolled.previous()?, state.tenant_by_id(id)?)));
    let has_version = |tenant: &Tenant| tenant.spec.class == rollout.class && tenant.spec.version == rollout.version && !is_deleted(tenant);
    let mut selection = Selection::new(state, refusal);
    for (previous, tenant) in returning.filter(|(_, tenant)| has_version(tenant)).take(MAX_MEMBERS) {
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

/// Rejects an owner or a label that no tenant of the class has. After such a typing error, the next cohort would begin without canaries.
fn check_named_cohorts(state: &State, class: &Name, cohorts: &[Cohort]) -> Result<(), Rejection> {
    let tenants = || state.tenants_after(None).filter(|tenant| tenant.spec.class == *class && !is_deleted(tenant));
    let is_empty = |cohort: &Cohort| !matches!(cohort, Cohort::Share(_)) && !tenants().any(|tenant| matches(state, cohort, &tenant));
    let Some(position) = cohorts.iter().position(is_empty) else { return Ok(()) };
    let problem = format!("{} selects no tenant of class {class}; correct it, or leave it out", cohorts[position]);
    Err(Rejection::Invalid { field: format!("options.cohorts[{position}]"), problem })
}

/// The tenants of a class that lack a version, in the order in which shares take them, and the number of tenants that have the version.
///
/// Healthy running tenants come first, because only they show whether the version works. A hash of the uid spreads a share over clusters
/// and owners, and gives the same order in every roll-out.
fn candidates(state: &State, class: &Name, version: &str, shard_by_shard: bool) -> (Vec<TenantId>, usize) {
    let (mut lacking, mut having) = (Vec::new(), 0);
    for tenant in state.tenants_after(None).filter(|tenant| tenant.spec.class == *class && !is_deleted(tenant)) {
        if tenant.spec.version == version {
            having += 1;
            continue;
        }
        let trouble = state.facts_of(tenant.id).and_then(|facts| facts.trouble.as_ref());
        let is_telling = reports_readiness(state, &tenant) && !is_troubled(trouble) && super::delay(state, &tenant).is_none();
        let shard = tenant.phase.binding().filter(|_| shard_by_shard).map(|binding| (binding.cluster, binding.shard));
        lacking.push((!is_telling, shard, digest::of_words(Tag::Tenant, &[tenant.id.0]), tenant.id));
    }
    lacking.sort_unstable();
    (lacking.into_iter().map(|(.., id)| id).collect(), having)
}

/// A share of a number of tenants, rounded up.
fn share_of(tenants: usize, share: BasisPoints) -> usize {
    (tenants * usize::from(share.0)).div_ceil(usize::from(BasisPoints::ALL.0))
}

fn matches(state: &State, cohort: &Cohort, tenant: &Tenant) -> bool {
    match cohort {
        Cohort::Share(_) => true,
        Cohort::Owner(owner) => tenant.spec.owner == *owner,
        Cohort::Label { key, value } => {
            let cluster = tenant.phase.binding().and_then(|binding| state.cluster_by_id(binding.cluster));
            cluster.is_some_and(|cluster| cluster.spec.labels.get(key) == Some(value))
        }
    }
}

pub(super) fn is_deleted(tenant: &Tenant) -> bool {
    match tenant.phase {
        Phase::Pending { .. } | Phase::Bound { .. } => false,
        Phase::Moving(moving) => moving.deletion.is_some(),
        Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => true,
    }
}

/// A tenant's spec with another version. While a move is in the way, it cannot be checked whether the tenant fits.
pub(super) fn spec_with(state: &State, ledger: &Ledger, tenant: &Tenant, version: &str) -> Result<TenantSpec, Rejection> {
    let mut spec = TenantSpec { version: version.to_owned(), ..tenant.spec.clone() };
    resolve(state, &mut spec)?;
    if update_wait(state, ledger, tenant, &spec).is_none() {
        check_update(state, ledger, tenant, &spec)?;
    }
    Ok(spec)
}

/// The members so far, and a ledger that counts them with their new requests.
struct Selection<'a, F> {
    state: &'a State,
    ledger: Ledger,
    refusal: F,
    members: Vec<Chosen>,
    skipped: usize,
}

impl<'a, F: FnMut(&TenantSpec) -> Option<String>> Selection<'a, F> {
    fn new(state: &'a State, refusal: F) -> Self {
        Self { state, ledger: state.ledger().clone(), refusal, members: Vec::new(), skipped: 0 }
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
        let spec = spec_with(self.state, &self.ledger, tenant, version).map_err(Skip::Refused)?;
        if let Some(why) = (self.refusal)(&spec) {
            return Err(Skip::Values(one_line(&why, MAX_WHY_BYTES)));
        }
        self.ledger.recount(Some(tenant), Some(&Tenant { spec, ..tenant.clone() }));
        Ok(())
    }
}
