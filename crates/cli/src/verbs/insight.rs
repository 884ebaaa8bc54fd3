//! `explain`, `simulate`, `top` and `events`: commands that explain placements, and show the use of clusters and the history of tenants.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::send;
use roadstead_documents::document::{Kind, Spec};

use super::apply::Input;
use super::kinds::one_of_kind;
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::explanation::{explained, explanation};
use crate::output::{colour, out, status, usage};

/// Maximum length of a tenant's name, which is a DNS label.
const MAX_NAME_LEN: usize = 63;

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

/// Arguments of `roadstead simulate`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead simulate -f new-tenants.yaml         # where would they be placed?
  roadstead simulate -f shop.yaml --count 200    # do 200 such tenants fit?")]
pub struct Simulate {
    #[command(flatten)]
    input: Input,
    /// Place each tenant this many times.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    count: u32,
    /// List each cluster separately instead of grouping equal refusals.
    #[arg(long)]
    every_cluster: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Simulate {
    /// Prints where the tenants in the input would be placed. Changes nothing.
    ///
    /// # Errors
    /// A document is not valid, or the call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let loaded = self.input.load()?;
        let client = self.connection.connect()?;
        let mut tenants = Vec::new();
        for item in &loaded {
            let Spec::Tenant(spec) = &item.document.spec else { continue };
            for copy in 0..self.count {
                let name = if copy == 0 { item.document.name.clone() } else { numbered(&item.document.name, copy) };
                tenants.push(v1::PlaceTenantRequest { name, spec: Some((&**spec).into()), ..v1::PlaceTenantRequest::default() });
            }
        }
        if tenants.is_empty() {
            return Err(Failure::usage("the input has no document of kind Tenant, so there is nothing to place"));
        }
        let names: Vec<String> = tenants.iter().map(|tenant| tenant.name.clone()).collect();
        let request = v1::SimulatePlacementRequest { tenants, every_cluster: self.every_cluster };
        let answer = send!(client, "simulate", placement, simulate_placement, request)?;
        let mut fitting = 0;
        for (name, found) in names.iter().zip(&answer.explanations) {
            fitting += usize::from(found.would_bind.is_some());
            match &found.would_bind {
                Some(binding) if names.len() > 1 => out(&format!("{name} would go to {} shard {}\n", binding.cluster, binding.shard)),
                _ => out(&format!("{name}: {}", explanation(found, colour()))),
            }
        }
        out(&format!("{fitting} of {} would fit, as of revision {}\n", names.len(), status::revision(answer.revision.as_ref())));
        Ok(())
    }
}

/// Appends a number to a name. Shortens the name if the result would be too long for a DNS label.
fn numbered(name: &str, number: u32) -> String {
    let tail = format!("-{number}");
    let head: String = name.chars().take(MAX_NAME_LEN - tail.len()).collect();
    head + &tail
}

/// Arguments of `roadstead top`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead top\n  roadstead top pools")]
pub struct Top {
    /// clusters or pools.
    #[arg(default_value = "clusters", value_parser = ["clusters", "pools"])]
    what: String,
    #[command(flatten)]
    connection: Connection,
}

impl Top {
    /// Prints how full clusters or pools are.
    ///
    /// # Errors
    /// The call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.connect()?;
        let clusters = client.clusters(false).await?;
        out(&if self.what == "pools" { usage::pools(&clusters, colour()) } else { usage::clusters(&clusters, colour()) });
        Ok(())
    }
}

/// Arguments of `roadstead events`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead events acme")]
#[command(override_usage = "roadstead events [OPTIONS] [tenant] <NAME>")]
pub struct Events {
    /// Tenant: NAME, tenant NAME or tenant/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "NAME")]
    name: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Events {
    /// Prints a tenant's history.
    ///
    /// # Errors
    /// The call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let name = one_of_kind(Kind::Tenant, &self.name)?;
        let client = self.connection.connect()?;
        let found = super::describe::events_of(&client, &name).await.map_err(|failure| match failure.exit {
            Exit::NotFound => {
                failure.hint("a tenant's history is deleted with the tenant: `roadstead watch tenants` shows changes as they happen")
            }
            Exit::Failed | Exit::Usage | Exit::Conflict | Exit::Unavailable | Exit::Permission | Exit::Interrupted => failure,
        });
        out(found?.trim_start());
        Ok(())
    }
}
