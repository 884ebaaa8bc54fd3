//! Affinity, anti-affinity and owner limits: how other tenants restrict the placement of a new tenant.
//!
//! A resident is a tenant that already has a place. An affinity term works in both directions: a term of a resident also restricts new
//! tenants that it targets. A new tenant may be placed in a shard if all these rules hold:
//!
//! - its own `Apart` terms: no target is in the shard's domain;
//! - its own `Together` terms: a target is in the shard's domain, or the target is placed nowhere;
//! - `Apart` terms of residents that target the new tenant: none of these residents is in the shard's domain;
//! - `Together` terms of residents that target the new tenant: if some of these residents are in domains without a target, the shard is in
//!   one of these domains. One domain is enough, since a tenant cannot be in several domains.
//!
//! An owner limit restricts only the tenant whose spec contains the limit, and only when this tenant is placed. It does not restrict later
//! tenants of the same owner.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::owners::ResidentTerms;
use super::shard_counts::ShardCounts;
use super::{Ledger, Refusal, Residents, Site};
use crate::model::{
    AffinityKind, AffinityTarget, AffinityTerm, ClusterId, Owner, OwnerLimit, OwnerLimitScope, PreferenceTerm, ShardId, TenantSpec,
    TopologyKey,
};

impl Ledger {
    /// The clusters with residents whose terms target a tenant.
    pub(crate) fn clusters_with_terms_for(&self, spec: &TenantSpec) -> BTreeSet<ClusterId> {
        let terms = self.terms_for_tenant(&spec.name).into_iter().chain(self.terms_for_owner(&spec.owner).map(|(terms, _)| terms));
        let shards = terms.flat_map(|terms| terms.for_owner(&spec.owner)).flat_map(|(_, _, shards)| shards.iter());
        shards.map(|(cluster, ..)| cluster).collect()
    }

    /// The clusters with residents whose `Together` terms name a tenant.
    pub(crate) fn clusters_tied_to(&self, spec: &TenantSpec) -> BTreeSet<ClusterId> {
        let terms = self.terms_for_tenant(&spec.name).into_iter().flat_map(|terms| terms.for_owner(&spec.owner));
        let shards = terms.filter(|(kind, ..)| *kind == AffinityKind::Together).flat_map(|(_, _, shards)| shards.iter());
        shards.map(|(cluster, ..)| cluster).collect()
    }

    /// Whether two clusters have shards in the same domain.
    pub(crate) fn share_a_domain(&self, topology: &TopologyKey, one: ClusterId, other: ClusterId) -> bool {
        domain(topology, self.site(one), one, ShardId(0)) == domain(topology, self.site(other), other, ShardId(0))
    }
}

/// One of the parts into which a topology key divides the fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Domain<'a> {
    Shard(ClusterId, ShardId),
    Cluster(ClusterId),
    Region(&'a str, &'a str),
    Provider(&'a str),
    Label(&'a str),
}

/// The domain that a shard belongs to.
fn domain<'a>(topology: &TopologyKey, site: Option<&'a Site>, cluster: ClusterId, shard: ShardId) -> Domain<'a> {
    let of_site = site.and_then(|site| match topology {
        TopologyKey::Shard | TopologyKey::Cluster => None,
        TopologyKey::Region => Some(Domain::Region(&site.spec.provider, &site.spec.region)),
        TopologyKey::Provider => Some(Domain::Provider(&site.spec.provider)),
        TopologyKey::Label(key) => site.spec.labels.get(key).map(|value| Domain::Label(value)),
    });
    match (of_site, topology) {
        (Some(domain), _) => domain,
        (None, TopologyKey::Shard) => Domain::Shard(cluster, shard),
        (None, _) => Domain::Cluster(cluster),
    }
}

/// The domains in which a group of tenants is.
#[derive(Debug)]
struct Domains<'a> {
    pub(super) topology: &'a TopologyKey,
    ledger: &'a Ledger,
    /// The tenants' shards.
    shards: Cow<'a, ShardCounts>,
    /// The domains, computed only when `shards` alone is not enough for an answer.
    computed: OnceCell<BTreeSet<Domain<'a>>>,
}

impl<'a> Domains<'a> {
    fn of(ledger: &'a Ledger, topology: &'a TopologyKey, shards: Cow<'a, ShardCounts>) -> Self {
        Self { topology, ledger, shards, computed: OnceCell::new() }
    }

    /// These domains, without the domains in `other`.
    fn without(self, other: &Self) -> Self {
        let mut domains = self.domains().clone();
        domains.retain(|domain| !other.domains().contains(domain));
        Self { computed: OnceCell::from(domains), ..self }
    }

    fn domains(&self) -> &BTreeSet<Domain<'a>> {
        self.computed.get_or_init(|| {
            let domains = self.shards.iter().map(|(cluster, shard, _)| domain(self.topology, self.ledger.site(cluster), cluster, shard));
            domains.collect()
        })
    }

    fn contains(&self, site: &Site, cluster: ClusterId, shard: ShardId) -> bool {
        match (self.computed.get(), self.topology) {
            (None, TopologyKey::Shard) => self.shards.in_shard(cluster, shard) > 0,
            (None, TopologyKey::Cluster) => self.ledger.sum_in_cluster(&self.shards, cluster) > 0,
            (_, topology) => self.domains().contains(&domain(topology, Some(site), cluster, shard)),
        }
    }
}

/// One affinity term, as a condition on the shard of a new tenant.
#[derive(Debug)]
struct Condition<'a> {
    pub(super) kind: AffinityKind,
    domains: Domains<'a>,
    stated_by: StatedBy<'a>,
    /// The weight of a preference; zero for a term that must hold.
    weight: u32,
}

/// The tenants whose specs contain a term.
#[derive(Clone, Copy, Debug)]
enum StatedBy<'a> {
    /// The new tenant. The term targets this tenant or owner.
    NewTenant(&'a AffinityTarget),
    /// Residents. The term targets the new tenant or its owner.
    Residents,
}

impl Condition<'_> {
    fn holds(&self, site: &Site, cluster: ClusterId, shard: ShardId) -> bool {
        match self.kind {
            AffinityKind::Together => self.domains.contains(site, cluster, shard),
            AffinityKind::Apart => !self.domains.contains(site, cluster, shard),
        }
    }

    fn is_of_shard(&self) -> bool {
        *self.domains.topology == TopologyKey::Shard
    }

    fn refusal(&self) -> Refusal {
        let (with, topology) = words(self.kind, self.domains.topology);
        let name = |target: &AffinityTarget| match target {
            AffinityTarget::Tenant(name) | AffinityTarget::TenantOf(name, _) => format!("tenant {name}"),
            AffinityTarget::Owner(owner) => format!("owner {owner}"),
        };
        let detail = match self.stated_by {
            StatedBy::NewTenant(target) => format!("the tenant must be {with} {} (by {topology})", name(target)),
            StatedBy::Residents => resident_detail(self.kind, self.domains.topology),
        };
        Refusal::Constraint { which: self.which(), detail }
    }

    fn which(&self) -> &'static str {
        match self.kind {
            AffinityKind::Together => "together",
            AffinityKind::Apart => "apart",
        }
    }
}

/// The kind and the topology key of a term, for messages.
fn words(kind: AffinityKind, topology: &TopologyKey) -> (&'static str, String) {
    let with = match kind {
        AffinityKind::Together => "together with",
        AffinityKind::Apart => "apart from",
    };
    let topology = match topology {
        TopologyKey::Shard => "shard".to_owned(),
        TopologyKey::Cluster => "cluster".to_owned(),
        TopologyKey::Region => "region".to_owned(),
        TopologyKey::Provider => "provider".to_owned(),
        TopologyKey::Label(key) => format!("label {key}"),
    };
    (with, topology)
}

/// The detail of a refusal that a term of residents causes.
pub(crate) fn resident_detail(kind: AffinityKind, topology: &TopologyKey) -> String {
    let (with, topology) = words(kind, topology);
    format!("tenants that are placed already must be {with} this tenant or its owner (by {topology})")
}

/// The value of `Refusal::Constraint::which` for an owner limit.
const OWNER_LIMIT: &str = "owner limit";

/// The data about other tenants that affects the placement of one tenant. It is collected once for each decision.
#[derive(Debug)]
pub(crate) struct Neighbours<'a> {
    ledger: &'a Ledger,
    /// Terms that must hold.
    conditions: Vec<Condition<'a>>,
    /// Terms that add to the score.
    preferences: Vec<Condition<'a>>,
    limits: &'a [OwnerLimit],
    /// The shards with tenants of the same owner.
    owner: Option<&'a ShardCounts>,
}

impl<'a> Neighbours<'a> {
    /// Collects the data from the ledger and the residents. Terms that target the tenant itself are ignored.
    pub(crate) fn of(ledger: &'a Ledger, residents: &dyn Residents, spec: &'a TenantSpec) -> Self {
        let limits = &spec.constraints.owner_limits;
        let mut found = Self { ledger, conditions: Vec::new(), preferences: Vec::new(), limits, owner: None };
        for term in &spec.constraints.affinity {
            found.conditions.extend(own_condition(ledger, residents, spec, term, 0));
        }
        for preference in &spec.constraints.preferences {
            if let PreferenceTerm::Affinity(term) = &preference.term {
                found.preferences.extend(own_condition(ledger, residents, spec, term, preference.weight));
            }
        }
        if let Some(terms) = ledger.terms_for_tenant(&spec.name) {
            found.add_resident_terms(terms, &spec.owner, None);
        }
        if let Some((terms, shards)) = ledger.terms_for_owner(&spec.owner) {
            found.owner = shards;
            found.add_resident_terms(terms, &spec.owner, shards);
        }
        found
    }

    /// Adds terms of residents. `targets` are the shards that already contain a target of these terms.
    fn add_resident_terms(&mut self, terms: &'a ResidentTerms, owner: &Owner, targets: Option<&'a ShardCounts>) {
        let ledger = self.ledger;
        for (kind, topology, shards) in terms.for_owner(owner) {
            let mut domains = Domains::of(ledger, topology, Cow::Borrowed(shards));
            if kind == AffinityKind::Together {
                if let Some(targets) = targets {
                    domains = domains.without(&Domains::of(ledger, topology, Cow::Borrowed(targets)));
                }
                if domains.domains().is_empty() {
                    continue;
                }
            }
            self.conditions.push(Condition { kind, domains, stated_by: StatedBy::Residents, weight: 0 });
        }
    }

    /// Whether the tenant has affinity preferences. Its score then depends on where other tenants are.
    pub(crate) fn has_affinity_preferences(&self) -> bool {
        !self.preferences.is_empty()
    }

    /// Whether a condition or limit can refuse a whole cluster.
    pub(crate) fn restrict_clusters(&self) -> bool {
        self.conditions.iter().any(|condition| !condition.is_of_shard())
            || self.limits.iter().any(|limit| limit.scope == OwnerLimitScope::Cluster)
    }

    /// The first kind of constraint that refuses the whole cluster.
    pub(crate) fn first_cluster_refusal(&self, site: &Site, cluster: ClusterId) -> Option<&'static str> {
        let refuses = |condition: &&Condition<'_>| !condition.is_of_shard() && !condition.holds(site, cluster, ShardId(0));
        let limited = || {
            let over = |limit: &OwnerLimit| limit.scope == OwnerLimitScope::Cluster && self.owner_in_cluster(cluster) >= limit.max;
            self.limits.iter().any(over).then_some(OWNER_LIMIT)
        };
        self.conditions.iter().find(refuses).map(Condition::which).or_else(limited)
    }

    /// Whether no condition and no limit refuses the whole cluster.
    pub(crate) fn admits_cluster(&self, site: &Site, cluster: ClusterId) -> bool {
        self.first_cluster_refusal(site, cluster).is_none()
    }

    /// Whether no condition and no limit refuses this shard. Does not repeat the checks of [`Self::admits_cluster`].
    pub(crate) fn admits_shard(&self, site: &Site, cluster: ClusterId, shard: ShardId) -> bool {
        self.conditions.iter().all(|condition| !condition.is_of_shard() || condition.holds(site, cluster, shard))
            && self.limits.iter().all(|limit| limit.scope != OwnerLimitScope::Shard || self.owner_in_shard(cluster, shard) < limit.max)
    }

    /// The sum of the weights of the affinity preferences that hold in this shard.
    pub(crate) fn preference_weight(&self, site: &Site, cluster: ClusterId, shard: ShardId) -> u32 {
        self.preferences.iter().filter(|term| term.holds(site, cluster, shard)).map(|term| term.weight).sum()
    }

    /// Adds all refusals of the whole cluster to `refusals`, in a fixed order.
    pub(crate) fn cluster_refusals(&self, site: &Site, cluster: ClusterId, refusals: &mut Vec<Refusal>) {
        for condition in &self.conditions {
            if !condition.is_of_shard() && !condition.holds(site, cluster, ShardId(0)) {
                refusals.push(condition.refusal());
            }
        }
        for limit in self.limits {
            let count = self.owner_in_cluster(cluster);
            if limit.scope == OwnerLimitScope::Cluster && count >= limit.max {
                refusals.push(owner_limit("cluster", count, limit.max));
            }
        }
    }

    /// Adds all refusals of this shard to `refusals`, in a fixed order.
    pub(crate) fn shard_refusals(&self, site: &Site, cluster: ClusterId, shard: ShardId, refusals: &mut Vec<Refusal>) {
        for condition in &self.conditions {
            if condition.is_of_shard() && !condition.holds(site, cluster, shard) {
                refusals.push(condition.refusal());
            }
        }
        for limit in self.limits {
            let count = self.owner_in_shard(cluster, shard);
            if limit.scope == OwnerLimitScope::Shard && count >= limit.max {
                refusals.push(owner_limit("shard", count, limit.max));
            }
        }
    }

    fn owner_in_cluster(&self, cluster: ClusterId) -> u32 {
        self.owner.map_or(0, |shards| self.ledger.sum_in_cluster(shards, cluster))
    }

    fn owner_in_shard(&self, cluster: ClusterId, shard: ShardId) -> u32 {
        self.owner.map_or(0, |shards| shards.in_shard(cluster, shard))
    }
}

/// The condition for a term in the tenant's own spec; `None` if the term's target has no place.
fn own_condition<'a>(
    ledger: &'a Ledger,
    residents: &dyn Residents,
    spec: &TenantSpec,
    term: &'a AffinityTerm,
    weight: u32,
) -> Option<Condition<'a>> {
    let shards = match &term.target {
        AffinityTarget::Owner(owner) => Cow::Borrowed(ledger.shards_of_owner(owner)?),
        AffinityTarget::Tenant(name) | AffinityTarget::TenantOf(name, _) if *name == spec.name => return None,
        AffinityTarget::TenantOf(name, owner) if residents.owner_of(name).is_some_and(|other| other != *owner) => return None,
        AffinityTarget::Tenant(name) | AffinityTarget::TenantOf(name, _) => {
            let mut shards = ShardCounts::default();
            residents.for_each_shard_of(name, &mut |cluster, shard| shards.add(cluster, shard));
            (!shards.is_empty()).then_some(Cow::Owned(shards))?
        }
    };
    let domains = Domains::of(ledger, &term.topology, shards);
    Some(Condition { kind: term.kind, domains, stated_by: StatedBy::NewTenant(&term.target), weight })
}

fn owner_limit(place: &str, count: u32, max: u32) -> Refusal {
    let detail = format!("at most {max} tenants of the owner may be in one {place}, and {count} are there");
    Refusal::Constraint { which: OWNER_LIMIT, detail }
}
