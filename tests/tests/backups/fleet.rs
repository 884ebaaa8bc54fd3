//! Two whole clusters with snapshots and with agents in pods, their placement service, and a backup store in an S3 server.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::group::{Group, Options, binary};
use roadstead_tests::process::{Process, free_address, until};
use roadstead_tests::testbed::{CSI_DRIVER, CSI_STORAGE_CLASS, CsiDriver, S3Server, STORAGE_CLASS, Snapshotter, WholeCluster, search_path};
use roadstead_tests::{cli, joined};
use serde_json::{Value, json};

use super::output;
use crate::real_clusters::until_reported;

/// Dropping this value kills the cluster, and removes its disks.
pub(super) struct Site {
    _storage: (Snapshotter, CsiDriver),
    pub(super) cluster: WholeCluster,
}

impl Site {
    async fn join(cluster: WholeCluster, group: &Group, relay: &str, shares_disks: bool) -> Result<Self> {
        let folder = if shares_disks { group.folder().to_owned() } else { cluster.folder() };
        let driver = CsiDriver::start(&cluster, &folder.join("disks"), 0).await?;
        let snapshotter = Snapshotter::start(&cluster)?;
        cluster.import_postgres()?;
        let kubelet = cluster.kubelet_folder().display().to_string();
        let mut flags = vec!["--kubelet-folder", &kubelet, "--copy-relay", relay, "--other-storage", CSI_STORAGE_CLASS];
        let local = format!("local={STORAGE_CLASS}");
        if shares_disks {
            flags.extend(["--shared-storage", CSI_DRIVER, "--storage", &local]);
        }
        joined::join(&cluster, group, cluster.name(), &flags).await?;
        until_reported(group, cluster.name()).await?;
        Ok(Self { _storage: (snapshotter, driver), cluster })
    }

    /// Splits `line` at spaces.
    pub(super) fn kubectl(&self, line: &str) -> Result<String> {
        self.cluster.kubectl(&line.split(' ').collect::<Vec<_>>())
    }

    pub(super) fn stop_agent(&self) -> Result<()> {
        self.scale_agent(0)?;
        self.kubectl(&format!("-n {} delete pods -l app.kubernetes.io/name={}", joined::SYSTEM, joined::AGENT)).map(drop)
    }

    pub(super) fn scale_agent(&self, replicas: u32) -> Result<()> {
        self.kubectl(&format!("-n {} scale deployment {} --replicas {replicas}", joined::SYSTEM, joined::AGENT)).map(drop)
    }

    /// What explains a failed test.
    pub(super) fn state(&self) -> String {
        let logs = format!("-n {} logs --tail 40 -l app.kubernetes.io/name={}", joined::SYSTEM, joined::AGENT);
        ["get -A pods,pvc,volumesnapshots,volumegroupsnapshots", &logs].map(|line| self.kubectl(line).unwrap_or_default()).concat()
    }
}

/// Everything outside of the clusters. The store's key is the file `recovery.key` in the folder in which commands run.
pub(super) struct Fleet {
    _relay: Process,
    pub(super) s3: S3Server,
    pub(super) group: Group,
}

impl Fleet {
    /// Also returns the clusters `source` and `target`.
    pub(super) async fn start() -> Result<(Self, [Site; 2])> {
        Self::start_with(false).await
    }

    /// Shared disks outlast a cluster.
    pub(super) async fn start_with(shares_disks: bool) -> Result<(Self, [Site; 2])> {
        let (source, target, s3) = tokio::try_join!(WholeCluster::start("source"), WholeCluster::start("target"), S3Server::start())?;
        // The source's address disappears with the source.
        let address = target.plane().address().ip();
        let group = Group::issuing_with(1, Options { address: Some(address), ..Options::default() }).await?;
        let relay = SocketAddr::new(address, free_address()?.port()).to_string();
        let process =
            Process::start("relay", Command::new(binary()?).args(["relay", "--listen", &relay]), &group.folder().join("relay.log"))?;
        let fleet = Self { _relay: process, s3, group };
        let store = json!({"location": fleet.s3.location(), "recoveryKey": fleet.run("backup key recovery.key")?});
        until("the service accepts stores", || async { fleet.apply("BackupStore", "vault", &store) }).await?;
        cli::run(&fleet.group, 1, &["apply", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/backups/fleet.yaml")])?;
        // A join blocks its task while it imports images. Meanwhile, the API server would close the other join's new connection.
        let source = Site::join(source, &fleet.group, &relay, shares_disks).await?;
        // The target joins later, so it gets the credentials from the source's agent.
        let pairs = S3Server::CREDENTIALS.map(|(key, value)| format!("{key}={value}\n"));
        std::fs::write(fleet.group.folder().join("bucket.env"), pairs.concat())?;
        until("the source takes credentials", || async { fleet.run("secret set store/vault --from-env-file bucket.env") }).await?;
        std::fs::write(fleet.group.folder().join("wrong.env"), pairs.concat().replace("testbed-secret", "wrong"))?;
        let refused = fleet.run("secret set store/vault --from-env-file wrong.env").err().map(|error| format!("{error:#}"));
        ensure!(refused.as_ref().is_some_and(|text| text.contains("refuses these credentials")), "{refused:?}");
        let target = Site::join(target, &fleet.group, &relay, shares_disks).await?;
        Ok((fleet, [source, target]))
    }

    /// Runs `roadstead`, and returns its standard output. Splits `line` at spaces.
    pub(super) fn run(&self, line: &str) -> Result<String> {
        let mut command = cli::command(&self.group, 1, &line.split(' ').collect::<Vec<_>>())?;
        output(command.current_dir(self.group.folder()).envs(S3Server::CREDENTIALS).env("PATH", search_path()))
    }

    pub(super) fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{line} -o json"))?)?)
    }

    pub(super) fn namespace(&self, tenant: &str) -> Result<String> {
        Ok(self.json(&format!("get tenant {tenant}"))?["status"]["namespace"].as_str().context("no namespace")?.to_owned())
    }

    pub(super) fn apply(&self, kind: &str, name: &str, spec: &Value) -> Result<()> {
        let document = json!({"apiVersion": "roadstead.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        std::fs::write(self.group.folder().join("document.json"), document.to_string())?;
        self.run("apply -f document.json").map(drop)
    }
}
