//! `events`: the history of a tenant that the service keeps.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::{Client, send};
use roadstead_documents::document::Kind;
use roadstead_documents::tenant::timestamp_from_wire;

use super::kinds::one_of_kind;
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::{Table, colour, dash_or, out, status};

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
        let found = table(&client, &name).await.map_err(|failure| match failure.exit {
            Exit::NotFound => {
                failure.hint("a tenant's history is deleted with the tenant: `roadstead watch tenants` shows changes as they happen")
            }
            Exit::Failed | Exit::Usage | Exit::Conflict | Exit::Unavailable | Exit::Permission | Exit::Interrupted => failure,
        });
        out(found?.trim_start());
        Ok(())
    }
}

/// The events of a tenant, oldest first.
pub(super) async fn read(client: &Client, name: &str) -> Result<v1::ListTenantEventsResponse, Failure> {
    let request = v1::ListTenantEventsRequest { name: name.to_owned() };
    Ok(send!(client, &format!("events of tenant/{name}"), placement, list_tenant_events, request)?)
}

/// The events of a tenant from a revision on, oldest first.
pub(super) async fn since(client: &Client, name: &str, first: Option<v1::Revision>) -> Result<Vec<v1::TenantEvent>, Failure> {
    let position = |revision: Option<v1::Revision>| revision.map(|revision| (revision.incarnation, revision.index));
    Ok(read(client, name).await?.events.into_iter().filter(|event| position(event.revision) >= position(first)).collect())
}

/// The events of a tenant as a table, after an empty line.
pub(super) async fn table(client: &Client, name: &str) -> Result<String, Failure> {
    let answer = read(client, name).await?;
    let mut table = Table::new(&["TIME", "EVENT", "BY", "REVISION", "MESSAGE"]);
    for event in answer.events {
        let time = event.time.as_ref().map(timestamp_from_wire).unwrap_or_default();
        let revision = status::revision(event.revision.as_ref());
        table.row(vec![time, event.kind, dash_or(&event.principal).to_owned(), revision, dash_or(&event.message).to_owned()]);
    }
    let older = if answer.truncated { "older events are not kept\n" } else { "" };
    Ok(format!("\n{}{older}", table.render(colour())))
}
