//! Volumes that are created, attached and mounted as in a cloud: by Kubernetes' real CSI sidecars, and a driver for tests that stands in for the
//! cloud's disks (see xtask/tools/plugins).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::storage::v1::{CSIDriver, CSINode, StorageClass};
use kube::Api;
use kube::api::{ListParams, PostParams};
use serde_json::{Value, from_value, json};

use super::WholeCluster;
use super::parts::{bound, bound_beside, part, start};
use crate::process::{Process, until};

/// The storage class of the driver's volumes.
pub const CSI_STORAGE_CLASS: &str = "testbed-csi";
/// The name of the driver.
pub const CSI_DRIVER: &str = "csi.testbed";
const REGISTRAR: &str = "csi-node-driver-registrar";
const REGISTRAR_IMAGE: &str = "testbed.local/registrar:1";

/// The driver and its sidecars in one cluster. They end when this value is dropped.
#[derive(Debug)]
pub struct CsiDriver {
    storage: PathBuf,
    /// The logs of the driver on each node. They contain the failed requests.
    logs: Vec<PathBuf>,
    _processes: Vec<Process>,
}

impl CsiDriver {
    /// Starts the driver on all present nodes, and waits until the kubelets know it. The volumes are in the folder `storage`, which several
    /// clusters may share. No volume is smaller than `minimum_bytes`.
    ///
    /// # Errors
    /// If a program is missing, or the driver is not registered.
    pub async fn start(cluster: &WholeCluster, storage: &Path, minimum_bytes: u64) -> Result<Self> {
        let (client, folder, params) = (cluster.plane().client().await?, cluster.folder(), PostParams::default());
        let socket = socket(cluster);
        let mut processes = Vec::new();
        for (node, containerd) in cluster.runtimes() {
            let mut command = bound_beside(containerd, &part("testbed-csi")?);
            command.arg(storage).arg(node).arg(&socket);
            processes.push(start(&format!("testbed-csi-{node}"), command, &folder)?);
        }
        for sidecar in ["csi-provisioner", "csi-attacher"] {
            let mut command = bound(&part(sidecar)?);
            command.arg("--csi-address").arg(&socket).arg("--kubeconfig").arg(cluster.plane().kubeconfig());
            processes.push(start(sidecar, command, &folder)?);
        }
        let driver = json!({"metadata": {"name": CSI_DRIVER}, "spec": {"attachRequired": true, "fsGroupPolicy": "File"}});
        Api::<CSIDriver>::all(client.clone()).create(&params, &from_value(driver)?).await?;
        let class = json!({
            "metadata": {"name": CSI_STORAGE_CLASS}, "provisioner": CSI_DRIVER, "volumeBindingMode": "WaitForFirstConsumer",
            "parameters": {"minimumBytes": minimum_bytes.to_string()},
        });
        Api::<StorageClass>::all(client.clone()).create(&params, &from_value(class)?).await?;
        cluster.import_program(REGISTRAR_IMAGE, &part(REGISTRAR)?)?;
        let registrars = from_value(registrars(&cluster.kubelet_folder(), &socket))?;
        Api::<DaemonSet>::namespaced(client.clone(), "kube-system").create(&params, &registrars).await?;
        until("the CSI driver is registered on every node", || async {
            let nodes = Api::<CSINode>::all(client.clone()).list(&ListParams::default()).await?;
            let registered = nodes.iter().filter(|node| !node.spec.drivers.is_empty()).count();
            ensure!(registered == cluster.runtimes().count(), "it is registered on {registered} nodes");
            Ok(())
        })
        .await?;
        let logs = cluster.runtimes().map(|(node, _)| folder.join(format!("testbed-csi-{node}.log"))).collect();
        Ok(Self { storage: storage.to_owned(), logs, _processes: processes })
    }

    /// Whether the storage has the data of a PersistentVolume.
    #[must_use]
    pub fn has(&self, volume: &str) -> bool {
        self.storage.join(volume).exists()
    }

    /// The handles of all volumes in the storage.
    ///
    /// # Errors
    /// If the storage cannot be read.
    pub fn all(&self) -> Result<BTreeSet<String>> {
        std::fs::read_dir(&self.storage)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    /// How often this cluster has tried to attach or delete a disk that was attached to another node.
    ///
    /// # Errors
    /// If a log cannot be read.
    pub fn conflicts(&self) -> Result<usize> {
        self.logs.iter().map(|log| Ok(std::fs::read_to_string(log)?.matches("the volume is attached to").count())).sum()
    }

    /// Reads a file of a PersistentVolume, whether or not a pod uses the volume.
    ///
    /// # Errors
    /// If the volume or the file does not exist.
    pub fn read(&self, volume: &str, file: &str) -> Result<String> {
        // `mount` reuses an existing loop device of the disk, so the script sees the same file system as the pods.
        let script = r#"if [ -e "$0/disk" ]; then mount -o loop "$0/disk" "$0" && cat "$0/$1"; else cat "$0/share/$1"; fi"#;
        let mut command = Command::new("flock");
        command.arg(&self.storage).args(["unshare", "--mount", "sh", "-c", script]).arg(self.storage.join(volume)).arg(file);
        let output = command.output().context("failed to start flock")?;
        ensure!(output.status.success(), "failed to read {file} of {volume}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }
}

/// The driver's socket, which has the same path on each node.
pub(super) fn socket(cluster: &WholeCluster) -> PathBuf {
    cluster.kubelet_folder().join("plugins/csi.sock")
}

/// The DaemonSet that registers the driver with each kubelet.
fn registrars(kubelet: &Path, socket: &Path) -> Value {
    let labels = json!({"app": REGISTRAR});
    json!({"metadata": {"name": REGISTRAR}, "spec": {"selector": {"matchLabels": labels}, "template": {
        "metadata": {"labels": labels},
        "spec": {
            "automountServiceAccountToken": false,
            "containers": [{
                "name": "registrar", "image": REGISTRAR_IMAGE,
                "command": [REGISTRAR, "--csi-address", "/plugins/csi.sock", "--kubelet-registration-path", socket],
                "volumeMounts": [{"name": "plugins", "mountPath": "/plugins"}, {"name": "registry", "mountPath": "/registration"}],
            }],
            "volumes": [
                {"name": "plugins", "hostPath": {"path": kubelet.join("plugins")}},
                {"name": "registry", "hostPath": {"path": kubelet.join("plugins_registry")}},
            ],
        },
    }}})
}
