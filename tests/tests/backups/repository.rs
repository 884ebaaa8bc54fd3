//! Reads a tenant's backups with plain restic.

use std::process::Command;

use anyhow::{Result, ensure};
use roadstead_tests::testbed::{S3Server, programs};
use serde_json::Value;
use tempfile::TempDir;

use super::output;

pub(super) struct Repository {
    pub(super) location: String,
    pub(super) password: String,
}

impl Repository {
    fn restic(&self) -> Command {
        let mut restic = Command::new(programs().join("restic"));
        restic.env_clear().envs(S3Server::CREDENTIALS).env("RESTIC_PASSWORD", &self.password);
        restic.args(["--no-cache", "--no-lock", "--repo", &self.location]);
        restic
    }

    /// The tag of each backup with this cause, oldest first.
    pub(super) fn tags(&self, cause: &str) -> Result<Vec<String>> {
        let listed = output(self.restic().args(["snapshots", "--json", "--host", "tenant.json", "--tag", &format!("cause={cause}")]))?;
        let snapshots: Vec<Value> = serde_json::from_str(&listed)?;
        let tags = snapshots.iter().filter_map(|snapshot| snapshot["tags"].as_array()).flatten().filter_map(Value::as_str);
        Ok(tags.filter(|tag| tag.starts_with("backup=")).map(str::to_owned).collect())
    }

    /// The key that restic makes has the name of a host.
    pub(super) fn check_key_is_replaced(&self) -> Result<()> {
        let keys: Vec<Value> = serde_json::from_str(&output(self.restic().args(["key", "list", "--json"]))?)?;
        ensure!(matches!(&keys[..], [key] if key["userName"] == "roadstead" && key["hostName"] == ""), "{keys:?}");
        Ok(())
    }

    pub(super) fn check_marked(&self) -> Result<()> {
        ensure!(output(self.restic().args(["snapshots", "--json", "--host", "tenant.deleted"]))? != "[]", "it has no mark");
        Ok(())
    }

    /// Returns a folder with these volumes of a backup.
    pub(super) fn fetch(&self, tag: &str, volumes: &[&str]) -> Result<TempDir> {
        let folder = tempfile::tempdir()?;
        for volume in volumes {
            output(self.restic().args(["restore", "latest", "--host", volume, "--tag", tag, "--target"]).arg(folder.path().join(volume)))?;
        }
        Ok(folder)
    }
}
