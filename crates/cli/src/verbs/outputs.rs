//! `outputs`: prints the generated values that a tenant's class lets its owner read.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::send;

use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::flags::Report;
use crate::output::{Table, colour, out, print_note};

/// Arguments of `roadstead outputs`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead outputs acme
  roadstead outputs acme password    # only the value, for scripts
  roadstead outputs acme -o json

The tenant's class declares them in `outputs`. The values come from the tenant's cluster, and each read is audited.")]
pub struct Outputs {
    /// Name of the tenant.
    tenant: String,
    /// Name of one output; all if omitted.
    name: Option<String>,
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    connection: Connection,
}

impl Outputs {
    /// # Errors
    /// The tenant or the output does not exist, a value is withheld, or the call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let (client, tenant) = (self.connection.connect()?, &self.tenant);
        let request = v1::GetOutputsRequest { name: tenant.clone() };
        let v1::GetOutputsResponse { mut outputs, mut withheld } =
            send!(client, &format!("read the outputs of tenant/{tenant}"), instance, get_outputs, request)?;
        if let Some(name) = &self.name {
            let known = Vec::from_iter(outputs.keys().chain(withheld.keys()).cloned());
            if !known.contains(name) {
                let hint = if known.is_empty() { "its class declares none".to_owned() } else { format!("it has {}", known.join(", ")) };
                return Err(Failure::new(Exit::NotFound, format!("tenant/{tenant} has no output {name}")).hint(hint));
            }
            outputs.retain(|other, _| other == name);
            withheld.retain(|other, _| other == name);
        }
        out(&self.output.format.render(&outputs, || {
            if self.name.is_some() || outputs.is_empty() {
                return outputs.values().map(|value| format!("{value}\n")).collect();
            }
            let mut table = Table::new(&["NAME", "VALUE"]);
            for (name, value) in &outputs {
                table.row(vec![name.clone(), value.clone()]);
            }
            table.render(colour())
        })?);
        if !withheld.is_empty() {
            let reasons = Vec::from_iter(withheld.iter().map(|(name, why)| format!("output {name} of tenant/{tenant} is withheld: {why}")));
            return Err(Failure::failed(reasons.join("\n")).hint("an administrator of the tenant's cluster can read the secret there"));
        }
        if outputs.is_empty() {
            print_note!("note: the class of tenant/{tenant} declares no `outputs`");
        }
        Ok(())
    }
}
