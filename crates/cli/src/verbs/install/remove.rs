//! `uninstall`: removes what `install` has created.

use clap::Args;
use roadstead_controllers::install::hub::{CLAIM, Hub, claims};
use roadstead_controllers::install::manifests::{self, NAME, PKI_SECRET, PORTAL_SECRET, RECORD};
use roadstead_controllers::objects::identity;
use serde_json::json;

use super::steps::{Steps, shown};
use crate::failure::{Exit, Failure};

/// Arguments of `roadstead uninstall`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead uninstall --kube-context hub --dry-run
  roadstead uninstall --kube-context hub
  roadstead uninstall --kube-context hub --delete-data --i-know

Tenants and agents keep running, but nothing is placed or moved. The volumes, certificates and settings of the
service stay, so `roadstead install` brings it back. Your CA and your context always stay.")]
pub struct Uninstall {
    /// Also delete the replicas' volumes, the certificates in the cluster, and the settings.
    #[arg(long, requires_all = ["i_know", "kube_context"])]
    delete_data: bool,
    /// Confirm that only a backup can bring the service's tenants, classes and clusters back.
    #[arg(long, requires = "delete_data")]
    i_know: bool,
    #[command(flatten)]
    steps: Steps,
}

impl Uninstall {
    /// Deletes the objects one after the other, and waits until each is gone.
    ///
    /// # Errors
    /// The cluster has no installation, or an object does not go in time.
    pub async fn run(self) -> Result<(), Failure> {
        let (kube, report) = (self.steps.connect().await?, self.steps.report);
        let hub = Hub(&kube);
        let Some(record) = hub.record().await? else {
            let failure = Failure::new(Exit::NotFound, "`roadstead install` has created no service in this cluster");
            return Err(failure.hint("check --kube-context; `helm uninstall` removes a service that Helm has installed"));
        };
        report.text(&format!("In the cluster `{}`:\n", self.steps.context_name()));
        let bridge = if hub.has_bridge().await? { manifests::bridge(&record) } else { Vec::new() };
        let (objects, claims) = (
            [manifests::replicas(&record), manifests::others(&record), manifests::backup(&record), bridge].concat(),
            Vec::from_iter(claims()),
        );
        // The record goes last, so that an interrupted run can be repeated.
        let stored = [
            (("v1", "Secret"), PKI_SECRET),
            (("v1", "Secret"), PORTAL_SECRET),
            (("v1", "Secret"), manifests::STORE_SECRET),
            (("v1", "ConfigMap"), RECORD.0),
        ];
        let data = claims.iter().map(|name| (CLAIM, name.as_str())).chain(stored).filter(|_| self.delete_data);
        let (mut deleted, dry) = (Vec::new(), if self.steps.dry_run { " (dry run)" } else { "" });
        for (kind, name) in objects.iter().rev().map(identity).chain(data) {
            if hub.read(kind, name).await?.is_none() {
                continue;
            }
            let object = shown((kind, name));
            if !self.steps.dry_run {
                hub.delete(kind, name).await?;
                self.steps.until_gone(&hub, kind, name).await?;
            }
            report.text(&format!("{object} deleted{dry}\n"));
            deleted.push(object);
        }
        if !self.delete_data {
            report.text(&format!(
                "\nThe volumes, certificates and settings stay in the namespace {NAME}. `roadstead install` starts the service again.\nIf the \
                 load balancers then have other addresses, run `roadstead join` for each cluster with the new --server and --copy-relay.\n"
            ));
        }
        report.document(&json!({"dryRun": self.steps.dry_run, "deleted": deleted}))
    }
}
