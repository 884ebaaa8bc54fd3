//! Spares: running tenants without a customer, which new tenants take. Requires [`super::FeatureLevel::SLEEP`].

use serde::{Deserialize, Serialize};

use super::{Name, Owner};

/// The owner of all spares. No other tenant may have it.
pub const SPARE_OWNER: &str = "roadstead:spares";
/// The maximum of [`Spares::count`]: the default tenant cap of one cluster.
pub const MAX_SPARES: u32 = 1000;

/// [`SPARE_OWNER`] as an owner.
#[must_use]
pub fn spare_owner() -> Owner {
    Owner::new(SPARE_OWNER).expect("a legal name")
}

/// How many spares a class version wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spares {
    pub count: u32,
    pub per: Per,
}

/// The clusters that share one stock of spares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Per {
    #[default]
    Pool,
    Region,
}

/// Marks a tenant that is a spare, or began as one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Spare {
    /// The spare's generated name. The tenant's namespace is derived from it in every cluster.
    pub first_name: Name,
    /// Whether a caller's tenant has taken the spare.
    pub is_taken: bool,
}

#[derive(Serialize, Deserialize)]
enum Stored {
    V1 { first_name: Name, is_taken: bool },
}

impl From<Stored> for Spare {
    fn from(Stored::V1 { first_name, is_taken }: Stored) -> Self {
        Self { first_name, is_taken }
    }
}

impl From<Spare> for Stored {
    fn from(Spare { first_name, is_taken }: Spare) -> Self {
        Self::V1 { first_name, is_taken }
    }
}

/// Marks a class version that a caller has deleted while only spares used it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Retired {
    V1,
}

/// The spares of one class version in one pool or region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stock {
    pub class: Name,
    pub version: String,
    pub per: Per,
    /// The name of the pool or region.
    pub scope: String,
    pub wanted: u32,
    /// Spares that a new tenant can take now.
    pub ready: u32,
    /// Spares that do not run yet, or have a trouble.
    pub starting: u32,
}
