//! CloudNativePG for a whole cluster, from the manifests of its release and with its webhooks.

use std::path::Path;

use anyhow::Result;
use serde_json::json;

use super::parts::part;
use super::postgres::newest_version;
use super::whole::WholeCluster;

const IMAGE: &str = "testbed.local/cloudnative-pg:1";
const DEPLOYMENT: &str = "deployment/cnpg-controller-manager";

impl WholeCluster {
    /// Starts the operator.
    ///
    /// # Errors
    /// If the program is missing, or does not become ready.
    pub fn start_database_operator(&self) -> Result<()> {
        let (program, postgres) =
            (part("cloudnative-pg")?, format!("testbed.local/postgres:{}", newest_version()?.file_name().unwrap_or_default().display()));
        let copy = format!("/operator/manager_{}", if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" });
        self.import_files(IMAGE, &[("/manager".to_owned(), program.clone()), (copy, program)], Path::new("/"))?;
        self.import_postgres_with(&postgres, Vec::new())?;
        // The operator starts only when it has its image.
        let manifests = std::fs::read_to_string(part("cloudnative-pg.yaml")?)?.replace("\n  replicas: 1\n", "\n  replicas: 0\n");
        let file = self.folder().join("cloudnative-pg.yaml");
        std::fs::write(&file, manifests)?;
        self.create_from(&file)?;
        let images = [("OPERATOR_IMAGE_NAME", IMAGE), ("POSTGRES_IMAGE_NAME", &postgres)];
        let env = images.map(|(name, value)| json!({"name": name, "value": value}));
        let container = json!({
            "name": "manager", "image": IMAGE, "imagePullPolicy": "Never", "env": env, "resources": null, "livenessProbe": null, "startupProbe": null,
        });
        let kubectl = |arguments: &[&str]| self.kubectl(&[&["-n", "cnpg-system"], arguments].concat());
        kubectl(&[
            "patch",
            DEPLOYMENT,
            "-p",
            &json!({"spec": {"replicas": 1, "template": {"spec": {"containers": [container]}}}}).to_string(),
        ])?;
        kubectl(&["rollout", "status", DEPLOYMENT, "--timeout=300s"]).map(drop)
    }
}
