//! Plain restic with its default settings, as the peer of backups and restores.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::testbed::programs;

pub(super) struct Restic {
    pub(super) repository: PathBuf,
    pub(super) password: String,
    pub(super) cache: PathBuf,
}

impl Restic {
    pub(super) fn run(&self, working_folder: &Path, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new(programs().join("restic"));
        command.env("RESTIC_REPOSITORY", &self.repository).env("RESTIC_PASSWORD", &self.password).env("RESTIC_CACHE_DIR", &self.cache);
        let output = command.current_dir(working_folder).args(arguments).output().context("failed to start restic")?;
        ensure!(output.status.success(), "restic {arguments:?} has failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}
