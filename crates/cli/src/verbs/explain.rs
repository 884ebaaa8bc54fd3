//! `explain`: why a tenant is where it is, or why it waits.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::send;
use roadstead_documents::document::Kind;

use super::kinds::one_of_kind;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::explanation::explained;
use crate::output::{colour, out};

/// Arguments of `roadstead explain`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead explain acme
  roadstead explain acme --every-cluster

If several clusters fit, these criteria are compared in this order: the order of the clusters' pools,
taints that the tenant does not tolerate (PreferNoSchedule), the weight of the tenant's preferences that
are met, room for the tenant's largest pod on a node, and how full the clusters are. The first difference
decides.")]
#[command(override_usage = "roadstead explain [OPTIONS] [tenant] <NAME>")]
pub struct Explain {
    /// Tenant: NAME, tenant NAME or tenant/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "NAME")]
    name: Vec<String>,
    /// List each cluster separately instead of grouping equal refusals.
    #[arg(long)]
    every_cluster: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Explain {
    /// Prints why a tenant is where it is, and how it would be placed now.
    ///
    /// # Errors
    /// The call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let name = one_of_kind(Kind::Tenant, &self.name)?;
        let client = self.connection.connect()?;
        let request = v1::ExplainTenantRequest { name: name.clone(), every_cluster: self.every_cluster };
        let answer = send!(client, &format!("explain tenant/{name}"), placement, explain_tenant, request)?;
        out(&explained(&name, &answer, colour()));
        Ok(())
    }
}
