//! A placement service with two local clusters, in a temporary folder on the disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_api::v1;
use roadstead_api::v1::migration_service_client::MigrationServiceClient;
use roadstead_api::v1::placement_service_client::PlacementServiceClient;
use roadstead_tests::client::Credentials;
use roadstead_tests::group::{SERVER_NAME, binary};
use roadstead_tests::process::{Process, until};
use serde::Deserialize;
use tonic::transport::Channel;

/// The parent of the temporary folder. It must be on a disk, and `/tmp` may be in memory.
const PARENT: &str = "/var/tmp";
/// Time limit of a command: long enough for commands that wait for many tenants.
const TIMEOUT: &str = "30m";

/// The parts of the config file that a connection needs.
#[derive(Deserialize)]
struct Config {
    contexts: BTreeMap<String, ServiceAccess>,
}

#[derive(Deserialize)]
struct ServiceAccess {
    servers: Vec<String>,
    ca: PathBuf,
    cert: PathBuf,
    key: PathBuf,
}

/// The fleet. Dropping this value ends the processes and deletes the files.
pub(super) struct LocalFleet {
    dev: Process,
    folder: tempfile::TempDir,
}

fn start_dev(folder: &Path, flags: &[&str]) -> Result<Process> {
    let mut dev = Command::new(binary()?);
    dev.args(["dev", "--clusters", "2", "--replicas", "1", "--data"]).arg(folder.join("fleet")).args(flags);
    Process::start("dev", dev.env("PATH", roadstead_tests::testbed::search_path()), &folder.join("dev.log"))
}

impl LocalFleet {
    /// Starts the fleet, and declares a class `cell` whose only process runs `command`. `{{ volumes.data }}` stands for the tenant's volume.
    pub(super) async fn start(command: &[&str], volume_gib: u32) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("roadstead-moving-").tempdir_in(PARENT)?;
        let fleet = Self { dev: start_dev(folder.path(), &[])?, folder };
        until("two clusters are active", async || {
            let clusters = fleet.run(&["get", "clusters"])?;
            ensure!(clusters.matches("Active").count() == 2, "{clusters}");
            Ok(())
        })
        .await?;
        let class = serde_json::json!({
            "apiVersion": "roadstead.dev/v1", "kind": "Class", "metadata": {"name": "cell"},
            "spec": {
                "version": "1.0.0", "requests": {"cpu": "10m", "memory": "16Mi", "pods": 1, "largestPod": {"cpu": "10m", "memory": "16Mi"}},
                "volumes": [{"name": "data", "size": format!("{volume_gib}Gi")}], "manifests": ["cell.yaml"], "local": {"cell": {"run": command}},
            },
        });
        let manifest = serde_json::json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "cell"}, "data": {}});
        std::fs::write(fleet.folder.path().join("cell.yaml"), manifest.to_string())?;
        fleet.apply(&[class])?;
        Ok(fleet)
    }

    /// Deletes the files of a cluster's tenants, and restarts the fleet without that cluster.
    pub(super) fn lose(&mut self, cluster: &str) -> Result<()> {
        self.dev.terminate()?;
        std::fs::remove_dir_all(self.path("fleet/clusters").join(cluster).join("tenants"))?;
        self.dev = start_dev(self.folder.path(), &["--down", cluster])?;
        Ok(())
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Applies documents, and waits until their tenants run.
    pub(super) fn apply(&self, documents: &[serde_json::Value]) -> Result<()> {
        self.apply_with(documents, &["--wait"])
    }

    pub(super) fn apply_with(&self, documents: &[serde_json::Value], flags: &[&str]) -> Result<()> {
        let file = self.folder.path().join("documents.yaml");
        let texts: Vec<String> = documents.iter().map(ToString::to_string).collect();
        std::fs::write(&file, texts.join("\n---\n"))?;
        self.run(&[&["apply", "--timeout", TIMEOUT, "-f", &file.display().to_string()], flags].concat()).map(drop)
    }

    pub(super) fn command(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(binary()?);
        command.args(arguments).env("NO_COLOR", "1").env("ROADSTEAD_CONFIG", self.folder.path().join("fleet/config.yaml"));
        Ok(command)
    }

    /// Runs a command of `roadstead`. Returns what it prints.
    pub(super) fn run(&self, arguments: &[&str]) -> Result<String> {
        let mut command = self.command(arguments)?;
        let output = command.output().with_context(|| format!("failed to start {command:?}"))?;
        let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        ensure!(output.status.success(), "`roadstead {}` ended with {}:\n{text}", arguments.join(" "), output.status);
        Ok(text)
    }

    pub(super) fn migrations(&self) -> Result<MigrationServiceClient<Channel>> {
        self.channel().map(MigrationServiceClient::new)
    }

    pub(super) fn channel(&self) -> Result<Channel> {
        let config = std::fs::read_to_string(self.folder.path().join("fleet/config.yaml"))?;
        let config: Config = serde_saphyr::from_str(&config).context("the config file cannot be read")?;
        let access = config.contexts.into_values().next().context("the config file has no context")?;
        let server = access.servers.first().context("the context has no server")?;
        let fleet = self.folder.path().join("fleet");
        let file = |path: &Path| fleet.join(path);
        let credentials = Credentials::read(&file(&access.cert), &file(&access.key), &file(&access.ca), SERVER_NAME)?;
        credentials.channel(server.parse()?)
    }

    /// The folders with the volumes of all tenants of a cluster.
    pub(super) fn volumes(&self, cluster: &str) -> Result<Vec<PathBuf>> {
        let tenants = self.folder.path().join("fleet/clusters").join(cluster).join("tenants");
        let tenants = std::fs::read_dir(&tenants).with_context(|| format!("failed to read {}", tenants.display()))?;
        Ok(tenants.flatten().map(|tenant| tenant.path().join("volumes/data")).collect())
    }

    /// An empty folder on the same disk.
    pub(super) fn scratch(&self, name: &str) -> Result<PathBuf> {
        let path = self.folder.path().join(name);
        std::fs::create_dir(&path)?;
        Ok(path)
    }
}

/// Ends `dev` with SIGTERM. After SIGKILL, the tenants' processes would keep running.
impl Drop for LocalFleet {
    fn drop(&mut self) {
        let _ended_already = self.dev.terminate();
    }
}

/// A tenant of the class `cell`.
pub(super) fn tenant(name: &str) -> serde_json::Value {
    serde_json::json!({
        "apiVersion": "roadstead.dev/v1", "kind": "Tenant", "metadata": {"name": name},
        "spec": {"owner": "bench", "class": "cell@1.0.0"},
    })
}

/// Like [`tenant`], with a schedule of backups.
pub(super) fn saved_tenant(name: &str, every: &str) -> serde_json::Value {
    let mut document = tenant(name);
    document["spec"]["backup"] = serde_json::json!({"store": "local", "every": every});
    document
}

/// The status of each tenant. Fails if a backup has failed, or if the tenants need more than one page.
pub(super) async fn statuses(channel: &Channel) -> Result<Vec<v1::TenantStatus>> {
    let request = v1::ListTenantsRequest { page_size: 1_000, ..v1::ListTenantsRequest::default() };
    let page = PlacementServiceClient::new(channel.clone()).list_tenants(request).await?.into_inner();
    ensure!(page.next_page_token.is_empty(), "there are too many tenants");
    let all: Vec<_> = page.tenants.into_iter().filter_map(|tenant| tenant.status).collect();
    for backup in all.iter().flat_map(|status| &status.backup) {
        ensure!(backup.error.is_empty(), "a backup has failed: {}", backup.error);
    }
    Ok(all)
}

/// The migration of a tenant; `None` if the migration has ended.
pub(super) async fn migration(client: &mut MigrationServiceClient<Channel>, name: &str) -> Result<Option<v1::Migration>> {
    match client.get_migration(v1::GetMigrationRequest { name: name.to_owned() }).await {
        Ok(answer) => Ok(answer.into_inner().migration),
        Err(status) if status.code() == tonic::Code::NotFound => Ok(None),
        Err(status) => Err(status).context("the migration cannot be read"),
    }
}
