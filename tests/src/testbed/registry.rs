//! A private registry for the images of a whole cluster.

use anyhow::Result;

use super::parts::{part, start};
use super::whole::WholeCluster;
use crate::process::Process;

/// containerd pulls without TLS only from loopback, so each cluster has its own registry at this address.
pub const REGISTRY: &str = "127.0.0.1:5000";

impl WholeCluster {
    /// Starts a registry on the first node, which serves the image `sidecar:1` to `user`.
    ///
    /// # Errors
    /// If the program does not start.
    pub fn start_registry(&self, password: &str) -> Result<Process> {
        let mut command = self.network().command(&part("testbed-guest")?);
        command.args(["registry", REGISTRY, password]);
        start("registry", command, &self.folder())
    }
}
