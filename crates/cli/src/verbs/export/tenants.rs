//! `export tenants`: prints existing tenants as the objects that the bridge reads.

use clap::Args;
use roadstead_controllers::bridge::object::{exported, mark_of};
use roadstead_core::model::Owner;
use roadstead_documents::quantity::Label;
use roadstead_documents::tenant::checked_name;
use roadstead_wire::tenant_state::is_deleted;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{ManifestFormat, print_note};

/// Arguments of `roadstead export tenants`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead export tenants --namespace shops > shops.yaml
  roadstead export tenants --namespace acme --owner acme
  roadstead export tenants anvils rockets --namespace shops

Applying the objects restarts no tenant. They name neither a version nor a desired state, so roll-outs and
`roadstead hibernate` go on working. Unless you name them, tenants that another namespace manages are left out.")]
pub struct Tenants {
    /// Names of the tenants; all tenants if omitted.
    #[arg(conflicts_with = "owner")]
    names: Vec<String>,
    /// Namespace of the objects.
    #[arg(short, long, value_parser = checked_name)]
    namespace: Label,
    /// Only the tenants of this owner.
    #[arg(long, value_parser = Owner::new)]
    owner: Option<Owner>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: ManifestFormat,
    #[command(flatten)]
    connection: Connection,
}

impl Tenants {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, namespace, mut tenants) = (self.connection.connect()?, self.namespace.0, Vec::new());
        for name in &self.names {
            tenants.push(client.tenant(name, false).await?);
        }
        if self.names.is_empty() {
            tenants =
                client.tenants(&self.owner.map(|owner| format!("owner = \"{owner}\"")).unwrap_or_default(), false, usize::MAX).await?;
        }
        let found = tenants.len();
        tenants.retain(|it| !is_deleted(it) && (!self.names.is_empty() || mark_of(it).is_none_or(|own| own == namespace)));
        if tenants.len() < found {
            print_note!(
                "note: {} of {found} tenants are left out: they are deleted, or another namespace manages them",
                found - tenants.len()
            );
        } else if found == 0 {
            print_note!("note: there is no such tenant");
        }
        crate::verbs::manifests::print(&Vec::from_iter(tenants.iter().map(|tenant| exported(tenant, &namespace))), self.output)
    }
}
