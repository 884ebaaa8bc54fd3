//! The flags that select an administrator's kubeconfig.

use std::path::PathBuf;

use clap::Args;
use roadstead_client::Client;
use roadstead_controllers::adopt::Cluster;
use roadstead_controllers::kube_api;

use crate::failure::Failure;

#[derive(Debug, Args)]
pub(super) struct Kubeconfig {
    /// Kubeconfig file; the one that kubectl uses if omitted.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig; the current one if omitted.
    #[arg(long, value_name = "CONTEXT")]
    kube_context: Option<String>,
}

impl Kubeconfig {
    pub(super) async fn connect(&self, service: &Client, cluster: Option<&str>) -> Result<Cluster, Failure> {
        let kube = kube_api::connect(self.kubeconfig.as_deref(), self.kube_context.as_deref()).await?;
        Ok(Cluster::connect(service.clone(), kube, cluster).await?)
    }
}
