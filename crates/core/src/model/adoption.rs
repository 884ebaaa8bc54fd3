//! Tenants whose namespace existed before Roadstead took it over. Requires [`super::FeatureLevel::ADOPTION`].

use serde::{Deserialize, Serialize};

use super::Name;

/// What distinguishes an adopted tenant from one that Roadstead has created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Adoption {
    /// The name of the tenant's namespace in every cluster. It never changes, because the application's settings may contain it.
    pub namespace: Name,
    /// Whether the tenant has Roadstead's network policies, quota and limits. They may cut traffic, so only an operator applies them.
    pub is_confined: bool,
}

#[derive(Serialize, Deserialize)]
enum Stored {
    V1 { namespace: Name, is_confined: bool },
}

impl From<Stored> for Adoption {
    fn from(Stored::V1 { namespace, is_confined }: Stored) -> Self {
        Self { namespace, is_confined }
    }
}

impl From<Adoption> for Stored {
    fn from(Adoption { namespace, is_confined }: Adoption) -> Self {
        Self::V1 { namespace, is_confined }
    }
}

/// An operator's command about an adopted tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdoptionControl {
    /// Set [`Adoption::is_confined`].
    Confine(bool),
    /// Drop the tenant's record. Its objects stay in its cluster.
    GiveBack,
}
