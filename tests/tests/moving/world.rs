//! `roadstead dev` with two clusters, and commands against it.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use roadstead_tests::cli::{Finished, TIMEOUT};
use roadstead_tests::group::binary;
use roadstead_tests::process::{Process, until};

/// A service with two clusters in a temporary folder.
pub(crate) struct World {
    dev: Process,
    folder: tempfile::TempDir,
}

/// Ends `dev` with SIGTERM. After SIGKILL, the tenants' processes would keep running.
impl Drop for World {
    fn drop(&mut self) {
        let _ended_already = self.dev.terminate();
    }
}

fn start_dev(folder: &Path, flags: &[&str]) -> Result<Process> {
    let mut command = Command::new(binary()?);
    command.args(["dev", "--clusters", "2", "--replicas", "1", "--data"]).arg(folder.join("fleet")).args(flags);
    command.env("PATH", roadstead_tests::testbed::search_path());
    Process::start("dev", &mut command, &folder.join("dev.log"))
}

impl World {
    pub(crate) async fn start() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let dev = start_dev(folder.path(), &[])?;
        let world = Self { dev, folder };
        until("two clusters are active", async || {
            let clusters = world.run(&["get", "clusters"])?;
            ensure!(clusters.matches("Active").count() == 2, "{clusters}");
            Ok(())
        })
        .await?;
        Ok(world)
    }

    /// Ends `dev` and the tenants' processes.
    pub(crate) async fn stop(&mut self) -> Result<()> {
        until("`dev` handles signals", async || {
            ensure!(std::fs::read_to_string(self.path("dev.log"))?.contains("Ctrl-C stops everything"), "{}", self.dev.log_tail());
            Ok(())
        })
        .await?;
        let status = self.dev.terminate()?;
        ensure!(status.success(), "`dev` ended with {status}:\n{}", self.dev.log_tail());
        Ok(())
    }

    /// Starts `dev` again after [`Self::stop`], with more flags. Commands wait until it answers.
    pub(crate) fn resume(&mut self, flags: &[&str]) -> Result<()> {
        std::fs::remove_file(self.path("dev.log"))?;
        self.dev = start_dev(self.folder.path(), flags)?;
        Ok(())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(binary()?);
        command
            .args(arguments)
            .env("NO_COLOR", "1")
            .env("PATH", roadstead_tests::testbed::search_path())
            .env("ROADSTEAD_CONFIG", self.path("fleet/config.yaml"))
            .env("ROADSTEAD_TIMEOUT", TIMEOUT);
        Ok(command)
    }

    /// Like [`Self::run`], for a command without a time limit of its own. Fails if the command hangs.
    pub(crate) fn watch(&self, arguments: &[&str]) -> Result<String> {
        let log = tempfile::NamedTempFile::new()?;
        let status = Process::start(arguments[0], &mut self.command(arguments)?, log.path())?.wait()?;
        let text = std::fs::read_to_string(log.path())?;
        ensure!(status.success(), "`roadstead {}` ended with {status}:\n{text}", arguments.join(" "));
        Ok(text)
    }

    pub(crate) fn apply(&self, documents: &str) -> Result<()> {
        let file = self.path("documents.yaml");
        std::fs::write(&file, documents)?;
        self.run(&["apply", "-f", &file.display().to_string()]).map(drop)
    }

    /// The document of an object.
    pub(crate) fn get(&self, kind: &str, name: &str) -> Result<serde_json::Value> {
        Ok(serde_json::from_str(&self.run(&["get", kind, name, "-o", "json"])?)?)
    }

    /// Runs a command that must succeed. Returns its standard output, followed by its standard error.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<String> {
        self.run_with_input(arguments, "")
    }

    /// Like [`Self::run`], with a text on the command's standard input.
    pub(crate) fn run_with_input(&self, arguments: &[&str], input: &str) -> Result<String> {
        let (reader, mut writer) = std::io::pipe()?;
        writer.write_all(input.as_bytes())?;
        drop(writer);
        let mut command = self.command(arguments)?;
        let output = command.stdin(reader).output().with_context(|| format!("failed to start {command:?}"))?;
        let text = Finished::new(&output).text;
        ensure!(output.status.success(), "`roadstead {}` ended with {}:\n{text}", arguments.join(" "), output.status);
        Ok(text)
    }

    /// Places a tenant, and returns its volume as soon as it runs. `--wait` would watch it for some seconds more.
    pub(crate) async fn place(&self, name: &str) -> Result<PathBuf> {
        self.run(&["place", name, "--owner", "acme", "--class", "shop-small@1.0.0"])?;
        until("the tenant runs", async || {
            ensure!(self.get("tenant", name)?["status"]["phase"] == "Running");
            Ok(())
        })
        .await?;
        self.volume(name)?.context("the tenant has no volume")
    }

    /// The volume of a tenant in the cluster in which the tenant runs.
    pub(crate) fn volume(&self, name: &str) -> Result<Option<PathBuf>> {
        let tenant = self.get("tenant", name)?;
        let Some(cluster) = tenant["status"]["cluster"].as_str() else { bail!("no cluster in {tenant}") };
        let tenants = self.folder.path().join("fleet/clusters").join(cluster).join("tenants");
        let folders = std::fs::read_dir(tenants)?.flatten().map(|entry| entry.path());
        let start = format!("{}-", tenant["status"]["spare"]["firstName"].as_str().unwrap_or(name));
        let mut own = folders.filter(|path| path.file_name().is_some_and(|file| file.to_string_lossy().starts_with(&start)));
        Ok(own.next().map(|folder| folder.join("volumes/data")))
    }
}
