//! Creates and shows objects of a whole cluster with kubectl, which needs no Rust types for custom resources.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::parts::part;
use super::whole::WholeCluster;

impl WholeCluster {
    /// Runs kubectl as the cluster's admin, and returns its output.
    ///
    /// # Errors
    /// If kubectl fails.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(part("kubectl")?);
        command.arg("--kubeconfig").arg(self.plane().kubeconfig()).arg("--cache-dir").arg(self.folder().join("kubectl"));
        let output = command.args(arguments).output().context("failed to start kubectl")?;
        ensure!(output.status.success(), "`kubectl {}` failed: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim());
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Creates the CustomResourceDefinitions in these files of the folder of the programs, and waits until their kinds are served.
    pub(super) fn create_definitions(&self, files: &[&str]) -> Result<()> {
        for file in files {
            self.create_from(&part(file)?)?;
        }
        self.kubectl(&["wait", "--for=condition=Established", "--timeout=300s", "--all", "customresourcedefinitions"]).map(drop)
    }

    /// Creates objects in this order.
    ///
    /// # Errors
    /// If kubectl fails.
    pub fn create_objects(&self, objects: &[Value]) -> Result<()> {
        let (file, list) = (self.folder().join("objects.json"), json!({"apiVersion": "v1", "kind": "List", "items": objects}));
        std::fs::write(&file, list.to_string()).with_context(|| format!("failed to write {}", file.display()))?;
        self.create_from(&file)
    }

    pub(super) fn create_from(&self, file: &Path) -> Result<()> {
        self.kubectl(&["create", "--validate=false", "-f", &file.display().to_string()]).map(drop)
    }
}
