//! Shops of the class in `sleep.yaml`. Each has the hostname `NAME.example`.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{Clusters, file};
use crate::http;
use crate::process::until;

impl Clusters {
    /// Applies the class in this version, after `adjust` has changed its text.
    ///
    /// # Errors
    /// If it is refused.
    pub fn apply_sleepy(&self, version: &str, adjust: impl Fn(String) -> String) -> Result<()> {
        let folder = self.group.folder().join(format!("sleepy-{version}"));
        std::fs::create_dir_all(folder.join("manifests"))?;
        for name in ["sleep.yaml", "manifests/postgres.yaml", "manifests/service.yaml", "manifests/web.yaml"] {
            std::fs::write(folder.join(name), adjust(std::fs::read_to_string(file(name))?.replace("1.0.0", version)))?;
        }
        self.run(&["apply", "-f", &folder.join("sleep.yaml").display().to_string()]).map(drop)
    }

    /// Places a shop without waiting for it. Returns the output of `place`.
    ///
    /// # Errors
    /// If it is refused.
    pub fn place_sleepy(&self, name: &str, version: &str) -> Result<String> {
        self.run(&["place", name, "--owner", name, "--class", &format!("sleepy@{version}"), "--hostname", &format!("{name}.example")])
    }

    /// Sends a request to a shop through a cluster's entry.
    ///
    /// # Errors
    /// If the status is not 200.
    pub async fn ask(&self, cluster: usize, name: &str, (method, path): (&str, &str), body: &str) -> Result<String> {
        http::send_for(&format!("{name}.example"), self.address(cluster), method, path, body).await
    }

    /// The status of a tenant.
    ///
    /// # Errors
    /// If it does not exist.
    pub fn status(&self, name: &str) -> Result<Value> {
        Ok(serde_json::from_str::<Value>(&self.run(&["get", "tenant", name, "-o", "json"])?)?["status"].take())
    }

    /// Puts shops to sleep as soon as they can sleep.
    ///
    /// # Errors
    /// If one of them stays awake.
    pub async fn put_to_sleep(&self, names: &[&str]) -> Result<()> {
        until("the shops sleep", || async { self.run(&[&["sleep", "--wait", "--timeout", "100s"], names].concat()) }).await.map(drop)
    }

    /// Runs kubectl in the namespace of a tenant.
    ///
    /// # Errors
    /// If the tenant has no namespace, or the command fails.
    pub fn kubectl_in(&self, cluster: usize, name: &str, arguments: &[&str]) -> Result<String> {
        let kubectl = |arguments: &[&str]| tokio::task::block_in_place(|| self.whole[cluster].kubectl(arguments));
        let found = kubectl(&["get", "namespaces", "--output=name", &format!("--selector=roadstead.dev/name={name}")])?;
        let namespace = found.trim().strip_prefix("namespace/").context("the tenant has no namespace")?;
        ensure!(!namespace.contains('\n'), "the tenant has several namespaces");
        kubectl(&[&["--namespace", namespace], arguments].concat())
    }
}
