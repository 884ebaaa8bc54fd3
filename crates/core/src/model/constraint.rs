//! Where a tenant may be placed: constraints, tolerations, affinity to other tenants, preferences.

use serde::{Deserialize, Serialize};

use super::{Name, Owner};

/// Limits on the sizes of constraints, so that one tenant cannot make every placement slow.
pub mod limits {
    /// The maximum length of a list, for example of regions, or of values in a requirement.
    pub const MAX_VALUES: usize = 64;
    /// The maximum number of label requirements of one tenant. The same maximum applies to its tolerations, affinity terms, owner limits
    /// and preferences.
    pub const MAX_TERMS: usize = 32;
    /// The maximum length of a label's key or value, in bytes.
    pub const MAX_LABEL_LEN: usize = 317;
    /// The greatest weight of a preference, as in Kubernetes.
    pub const MAX_WEIGHT: u32 = 100;
}

/// How a label is compared, as in Kubernetes' node affinity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Operator {
    /// The value is listed.
    In,
    /// The label is missing, or its value is not listed.
    NotIn,
    /// The label exists.
    Exists,
    /// The label is missing.
    DoesNotExist,
    /// The value is an integer, and greater than the listed value.
    Gt,
    /// The value is an integer, and less than the listed value.
    Lt,
}

/// A condition on one label of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Requirement {
    /// Label key.
    pub key: String,
    /// Comparison.
    pub operator: Operator,
    /// Operands: one or more for `In` and `NotIn`, none for `Exists` and `DoesNotExist`, one integer for `Gt` and `Lt`.
    pub values: Vec<String>,
}

/// The effect of a taint on tenants that do not tolerate it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TaintEffect {
    /// Such tenants are not placed in the cluster.
    NoSchedule,
    /// Such tenants are placed in the cluster only if no other cluster fits.
    PreferNoSchedule,
}

/// A taint of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Taint {
    pub key: String,
    /// Value; may be empty.
    pub value: String,
    pub effect: TaintEffect,
}

/// A taint that a tenant tolerates. A missing key matches every taint, a missing value every value, a missing effect both effects.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Toleration {
    /// Taint key.
    pub key: Option<String>,
    /// Taint value.
    pub value: Option<String>,
    pub effect: Option<TaintEffect>,
}

impl Toleration {
    /// Whether the toleration matches a taint.
    #[must_use]
    pub fn tolerates(&self, taint: &Taint) -> bool {
        self.key.as_ref().is_none_or(|key| *key == taint.key)
            && self.value.as_ref().is_none_or(|value| *value == taint.value)
            && self.effect.is_none_or(|effect| effect == taint.effect)
    }
}

/// How the fleet is divided into domains for affinity.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TopologyKey {
    /// Each shard is a domain.
    Shard,
    /// Each cluster is a domain.
    Cluster,
    /// All clusters in the same region of the same provider are a domain.
    Region,
    /// All clusters of the same provider are a domain.
    Provider,
    /// All clusters with the same value of this label are a domain. A cluster without the label is a separate domain.
    Label(String),
}

/// The tenants that an [`AffinityTerm`] refers to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AffinityTarget {
    /// One tenant.
    Tenant(Name),
    /// Every tenant of an owner.
    Owner(Owner),
    /// The tenant with this name, but only if it belongs to this owner. Clients that are limited to owners get this target instead of
    /// [`Self::Tenant`], and the API shows only the name. Requires [`super::FeatureLevel::OWNERS`].
    TenantOf(Name, Owner),
}

impl AffinityTarget {
    /// The name that the target must have.
    #[must_use]
    pub fn tenant(&self) -> Option<&Name> {
        match self {
            Self::Tenant(name) | Self::TenantOf(name, _) => Some(name),
            Self::Owner(_) => None,
        }
    }

    /// The owner that the target must have.
    #[must_use]
    pub fn owner(&self) -> Option<&Owner> {
        match self {
            Self::Owner(owner) | Self::TenantOf(_, owner) => Some(owner),
            Self::Tenant(_) => None,
        }
    }
}

/// Affinity or anti-affinity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AffinityKind {
    /// Affinity: the tenant must be in the same domain as the target. If the target has no place yet, the tenant may be placed anywhere,
    /// and the target must then be placed in the tenant's domain.
    Together,
    /// Anti-affinity: the tenant must not be in the same domain as the target.
    Apart,
}

/// Affinity or anti-affinity to other tenants, as in Kubernetes' pod affinity. A term works in both directions: if the target is placed
/// later than the tenant, the term restricts the target.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AffinityTerm {
    /// Affinity or anti-affinity.
    pub kind: AffinityKind,
    /// The other tenants.
    pub target: AffinityTarget,
    /// How the fleet is divided into domains.
    pub topology: TopologyKey,
}

/// A limit on how many tenants of the same owner are in one shard or cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OwnerLimit {
    /// Shard or cluster.
    pub scope: OwnerLimitScope,
    /// The maximum number of tenants, including this tenant. At least 1.
    pub max: u32,
}

/// Where an [`OwnerLimit`] counts tenants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum OwnerLimitScope {
    /// One shard.
    Shard,
    /// One cluster.
    Cluster,
}

/// A soft constraint: clusters that satisfy it gain `weight` in the score.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Preference {
    /// 1 to 100.
    pub weight: u32,
    /// What is preferred.
    pub term: PreferenceTerm,
}

/// The property that preferred clusters have.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PreferenceTerm {
    Label(Requirement),
    Region(String),
    Zone(String),
    Provider(String),
    /// Affinity or anti-affinity to other tenants.
    Affinity(AffinityTerm),
}

/// Where a tenant may be placed. A cluster must satisfy every field. An empty list allows every cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Constraints {
    /// The provider must be one of these.
    pub providers: Vec<String>,
    /// The region must be one of these.
    pub regions: Vec<String>,
    /// The cluster must have one of these zones.
    pub zones: Vec<String>,
    /// The cluster must have this residency.
    pub residency: Option<String>,
    /// Only clusters of this pool.
    pub pool: Option<Name>,
    /// Only this cluster.
    pub cluster: Option<Name>,
    /// Conditions on the cluster's labels.
    pub labels: Vec<Requirement>,
    /// Taints that the tenant tolerates.
    pub tolerations: Vec<Toleration>,
    /// Only clusters that are dedicated to this tenant's owner.
    pub dedicated: bool,
    /// Affinity and anti-affinity to other tenants.
    pub affinity: Vec<AffinityTerm>,
    /// Limits on tenants of the same owner.
    pub owner_limits: Vec<OwnerLimit>,
    /// Soft constraints, which rank the clusters that satisfy all other fields.
    pub preferences: Vec<Preference>,
}

impl Constraints {
    /// All affinity terms: the terms that must hold, then the preferred terms.
    pub fn terms(&self) -> impl Iterator<Item = &AffinityTerm> {
        let preferred = self.preferences.iter().filter_map(|preference| match &preference.term {
            PreferenceTerm::Affinity(term) => Some(term),
            PreferenceTerm::Label(_) | PreferenceTerm::Region(_) | PreferenceTerm::Zone(_) | PreferenceTerm::Provider(_) => None,
        });
        self.affinity.iter().chain(preferred)
    }

    /// Like [`Self::terms`], for changes.
    pub fn terms_mut(&mut self) -> impl Iterator<Item = &mut AffinityTerm> {
        let preferred = self.preferences.iter_mut().filter_map(|preference| match &mut preference.term {
            PreferenceTerm::Affinity(term) => Some(term),
            PreferenceTerm::Label(_) | PreferenceTerm::Region(_) | PreferenceTerm::Zone(_) | PreferenceTerm::Provider(_) => None,
        });
        self.affinity.iter_mut().chain(preferred)
    }

    /// Gives each term that `stored` has too its stored target. The API does not show whether a tenant's name is limited to an owner, so
    /// an update by another caller must neither add nor remove this limit.
    pub(crate) fn keep_targets_of(&mut self, stored: &Self) {
        let required = self.affinity.len();
        for (position, term) in self.terms_mut().enumerate().filter(|(_, term)| term.target.tenant().is_some()) {
            // A term that must hold never gets the target of a preference.
            let candidates = if position < required { stored.affinity.len() } else { usize::MAX };
            let wanted = (term.kind, &term.topology, term.target.tenant());
            let same = stored.terms().take(candidates).filter(|old| (old.kind, &old.topology, old.target.tenant()) == wanted);
            // Preferences come last, so a preference gets its own target if a required term has the same name.
            if let Some(target) = same.last().map(|old| old.target.clone()) {
                term.target = target;
            }
        }
    }
}
