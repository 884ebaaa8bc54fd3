//! `export`: writes parts of the fleet in forms that other programs can read.

mod profiles;
mod dns;
mod tenants;

use clap::Subcommand;

use crate::failure::Failure;

/// Exports of the fleet.
#[derive(Debug, Subcommand)]
pub enum Export {
    /// Write a ClusterProfile for each cluster of the fleet to a management cluster, and keep them up to date.
    ClusterProfiles(profiles::ClusterProfiles),
    /// Write the DNS records of all tenants as objects for external-dns, and keep them up to date.
    Dns(dns::Dns),
    /// Print existing tenants as Kubernetes objects for `roadstead bridge`.
    Tenants(tenants::Tenants),
}

impl Export {
    /// Runs the command.
    ///
    /// # Errors
    /// The command fails.
    pub async fn run(self) -> Result<(), Failure> {
        match self {
            Self::ClusterProfiles(verb) => verb.run().await,
            Self::Dns(verb) => verb.run().await,
            Self::Tenants(verb) => verb.run().await,
        }
    }
}
