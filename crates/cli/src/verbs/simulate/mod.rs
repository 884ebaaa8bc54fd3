//! `simulate`: where new tenants would be placed, or with `--trace`, what a fleet would have done with a history of tenants.
//!
//! Modules for `--trace`, in reading order: `fleet` (the documents), `variants` (`--vary`), `tenants` (the rows of the trace), `report`
//! (tables and JSON), `page` (HTML), `replay` (the flags). `--density` has the module `density`.

mod fleet;
mod variants;
mod tenants;
mod report;
mod page;
mod replay;
mod density;

use clap::Args;
use roadstead_api::v1;
use roadstead_client::send;
use roadstead_documents::document::Spec;

use super::apply::Input;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::explanation::explanation;
use crate::output::{colour, out, status};

/// Maximum length of a tenant's name, which is a DNS label.
const MAX_NAME_LEN: usize = 63;

/// Arguments of `roadstead simulate`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead simulate -f new-tenants.yaml         # where would they be placed?
  roadstead simulate -f shop.yaml --count 200    # do 200 such tenants fit?
  # replay a history: who waits, when are clusters full, what does it cost?
  roadstead simulate --trace in.csv -f fleet.yaml --html report.html
  roadstead simulate --trace in.csv -f fleet.yaml --vary waiting.percent=1,5
  roadstead simulate --trace in.csv -f fleet.yaml --then 2031-03-01=racks.yaml
  # how much room do tenants need that sleep most of the time?
  roadstead simulate --density
  roadstead simulate --density 2000 --awake 10,25

--trace and --density need no server. examples/history has files for --trace; see docs/guides/simulate.md.")]
#[command(mut_arg("files", |files| files.required(false).required_unless_present("density")))]
pub struct Simulate {
    #[command(flatten)]
    input: Input,
    /// Place each tenant this many times.
    #[arg(long, conflicts_with = "trace", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    count: u32,
    /// List each cluster separately instead of grouping equal refusals.
    #[arg(long, conflicts_with = "trace")]
    every_cluster: bool,
    #[command(flatten)]
    replay: replay::Replay,
    #[command(flatten)]
    density: density::Density,
    #[command(flatten)]
    connection: Connection,
}

impl Simulate {
    /// Prints where the tenants in the input would be placed. Changes nothing.
    ///
    /// # Errors
    /// A document is not valid, or the call fails.
    pub async fn run(self) -> Result<(), Failure> {
        if let Some(tenants) = self.density.density {
            return self.density.run(tenants, self.replay.seed, self.replay.report);
        }
        let loaded = self.input.load()?;
        if let Some(trace) = &self.replay.trace {
            return self.replay.run(trace, loaded);
        }
        if !self.replay.report.format.is_for_people() {
            return Err(Failure::usage("--output needs --trace or --density"));
        }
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
