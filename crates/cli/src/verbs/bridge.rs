//! `bridge`: keeps tenants equal to the Kubernetes objects of the kind `Tenant`.

use clap::Args;
use roadstead_controllers::bridge::owners::NamespaceOwners;
use roadstead_controllers::bridge::run::run;

use super::server::log_to_stderr;
use crate::connection::{Connection, Management, unattended};
use crate::failure::Failure;

/// Arguments of `roadstead bridge`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead bridge --kube-context hub --namespace 'shops=*'
  roadstead bridge --namespace team-a=acme,globex --namespace team-b=initech

The bridge creates the CustomResourceDefinition tenants.roadstead.dev, and runs until Ctrl-C. Run one bridge for a
cluster; `roadstead install --bridge` runs it beside the service. Deleting an object keeps its tenant, unless the
object has the annotation roadstead.dev/confirm-deletion with its own name.")]
pub struct Bridge {
    /// A namespace, and the owners whose tenants it may declare; repeatable. `*` stands for all owners.
    #[arg(short, long = "namespace", value_name = "NAMESPACE=OWNERS", required = true)]
    namespaces: Vec<NamespaceOwners>,
    /// Log filter, such as info or roadstead_controllers=debug.
    #[arg(long, default_value = "info", env = "ROADSTEAD_LOG")]
    log_filter: String,
    /// Log as JSON, one object per line.
    #[arg(long)]
    log_json: bool,
    #[command(flatten)]
    management: Management,
    #[command(flatten)]
    connection: Connection,
}

impl Bridge {
    /// Runs until Ctrl-C or SIGTERM.
    ///
    /// # Errors
    /// The certificate or the kubeconfig cannot be used, or the API server refuses the CustomResourceDefinition.
    pub async fn run(self) -> Result<(), Failure> {
        log_to_stderr(&self.log_filter, self.log_json)?;
        let (context, kube) = (self.connection.resolve()?, self.management.connect().await?);
        let connect = || unattended(&context, self.connection.timeout);
        tokio::select! {
            ended = run(kube, &connect, self.namespaces) => match ended? {},
            _ = tokio::signal::ctrl_c() => Ok(()),
            () = crate::signals::terminated() => Ok(()),
        }
    }
}
