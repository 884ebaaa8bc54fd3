//! `describe`: prints objects with related information and next steps.

use std::time::Duration;

use clap::Args;
use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_documents::document::Kind;
use roadstead_documents::object::Object;

use super::get::Query;
use super::kinds::{Readable, Target, Word, targets};
use super::{events, moves, plans, rollout};
use crate::connection::{Connection, Management};
use crate::failure::{Exit, Failure};
use crate::lookup;
use crate::output::flags::Report;
use crate::output::{Format, Table, colour, next_steps, objects, out, print_note, yaml};

/// How long the addresses of a tenant may delay its description. The service gives up on a silent agent a little earlier.
const ADDRESSES_WITHIN: Duration = Duration::from_secs(2);

/// Arguments of `roadstead describe`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead describe tenant acme     # with its URLs and history
  roadstead describe cluster/eu-1    # with its tenants by class
  roadstead describe migration acme
  roadstead describe rollout shop

Every kind of `roadstead get` can be described. With -o json or -o yaml, both commands print the same.")]
pub struct Describe {
    /// Kind and names, or KIND/NAME.
    #[arg(required = true, value_name = "KIND NAME", value_parser = Word::Readable, hide_possible_values = true)]
    what: Vec<String>,
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    management: Management,
    #[command(flatten)]
    connection: Connection,
}

impl Describe {
    /// # Errors
    /// A kind is unknown, an object does not exist, or a call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let targets = targets(&self.what)?;
        for target in targets
            .iter()
            .filter(|target| !matches!(target.kind, Readable::Headroom | Readable::Forecast | Readable::Spend | Readable::Usage))
        {
            target.required_name()?;
        }
        let query = Query::of(self.output.format, &self.management);
        let groups = query.groups(&targets)?;
        let client = self.connection.connect()?;
        if !self.output.format.is_for_people() {
            return query.print(&client, &groups).await;
        }
        for target in &targets {
            self.one(&client, target).await?;
        }
        Ok(())
    }

    async fn one(&self, client: &Client, target: &Target) -> Result<(), Failure> {
        let get = async |format| Query::of(format, &self.management).print(client, &[std::slice::from_ref(target)]).await;
        out(&match target.kind {
            Readable::Document(kind) => return describe_document(client, kind, target.required_name()?).await,
            Readable::Spare => return describe_document(client, Kind::Tenant, target.required_name()?).await,
            Readable::Migration => moves::read::described(client, target.required_name()?).await?,
            Readable::Drain => moves::drains::described(client, target.required_name()?).await?,
            Readable::Plan => plans::show(&client.plan(target.required_name()?).await?),
            Readable::Rollout => rollout::read::described(client, target.required_name()?).await?,
            Readable::Order | Readable::Route | Readable::Candidate => return get(Format::Yaml).await,
            Readable::Backup | Readable::Secret | Readable::Headroom | Readable::Forecast | Readable::Spend | Readable::Usage => {
                return get(Format::Wide).await;
            }
        });
        Ok(())
    }
}

/// If the certificate may read the object, but not the related information, this prints a note instead.
async fn describe_document(client: &Client, kind: Kind, name: &str) -> Result<(), Failure> {
    let object = lookup::object(client, kind, name, false).await?;
    out(&yaml(&[objects::document(&object, true)])?);
    if let Object::Tenant(tenant) = &object {
        print_addresses(client, &tenant.name).await;
    }
    out(&next_steps::after(&object));
    let (what, more) = match &object {
        Object::Tenant(tenant) => ("history", events::table(client, &tenant.name).await),
        Object::Cluster(cluster) => ("tenants by class", tenants_of(client, &cluster.name).await),
        Object::Policy(_) | Object::Pool(_) | Object::Window(_) | Object::Store(_) | Object::Class(_) => return Ok(()),
    };
    match more {
        Ok(text) => out(&text),
        Err(failure) if failure.exit == Exit::Permission => print_note!("note: no permission to read the {what}: {}", failure.message),
        Err(failure) => return Err(failure),
    }
    Ok(())
}

/// Prints a tenant's URLs and open ports. The call is not repeated, and its failure is only a note.
async fn print_addresses(client: &Client, name: &str) {
    let (mut service, request) = (client.services().instance(), v1::GetAddressesRequest { name: name.to_owned() });
    let addresses = match tokio::time::timeout(ADDRESSES_WITHIN, service.get_addresses(request)).await {
        Ok(Ok(response)) => response.into_inner(),
        Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => return,
        Ok(Err(status)) => return print_note!("note: the addresses are unknown: {}", status.message()),
        Err(_) => return print_note!("note: the addresses are unknown: no answer in time"),
    };
    let mut lines = Vec::from_iter(addresses.urls.iter().map(|url| format!("URL: {url}\n")));
    for v1::OpenPort { service, port, protocol, mut addresses, node_port } in addresses.ports {
        addresses.extend((node_port > 0).then(|| format!("node port {node_port}")));
        let of = if service.is_empty() { String::new() } else { format!(" of Service/{service}") };
        let at = if addresses.is_empty() { "no outside address".to_owned() } else { addresses.join(", ") };
        lines.push(format!("open port {port}/{protocol}{of}: {at}\n"));
    }
    if !lines.is_empty() {
        out(&format!("\n{}", lines.concat()));
    }
    for note in addresses.notes {
        print_note!("note: {note}");
    }
}

/// Number of tenants of each class in a cluster.
async fn tenants_of(client: &Client, cluster: &str) -> Result<String, Failure> {
    let tenants = client.tenants(&format!("cluster = \"{cluster}\""), false, usize::MAX).await?;
    let mut counts = std::collections::BTreeMap::<String, usize>::new();
    for spec in tenants.iter().filter_map(|tenant| tenant.spec.as_ref()) {
        *counts.entry(format!("{}@{}", spec.class, spec.version)).or_default() += 1;
    }
    let mut table = Table::new(&["CLASS", "TENANTS"]);
    for (class, count) in counts {
        table.row(vec![class, count.to_string()]);
    }
    Ok(format!("\n{}", table.render(colour())))
}
