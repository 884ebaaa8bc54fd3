//! Snapshots and group snapshots of the CSI driver's disks, with Kubernetes' real controller and sidecar.

use anyhow::Result;
use serde_json::json;

use super::parts::{bound, part, start};
use super::{CSI_DRIVER, CSI_STORAGE_CLASS, WholeCluster};
use crate::process::Process;

const DEFINITIONS: &str = "snapshot-crds.yaml";
/// The API group and the kind of each class.
const CLASSES: [(&str, &str); 2] = [("snapshot", "VolumeSnapshotClass"), ("groupsnapshot", "VolumeGroupSnapshotClass")];

/// The controller and the sidecar in one cluster. They end when this value is dropped.
#[derive(Debug)]
pub struct Snapshotter {
    _processes: [Process; 2],
}

impl Snapshotter {
    /// Whether `cargo xtask setup` has installed the programs.
    #[must_use]
    pub fn is_installed() -> bool {
        part(DEFINITIONS).is_ok()
    }

    /// Starts the programs for a cluster's [`super::CsiDriver`]. Creates default classes, which have the name of the storage class.
    ///
    /// # Errors
    /// If a program is missing, or an object cannot be created.
    pub fn start(cluster: &WholeCluster) -> Result<Self> {
        cluster.create_definitions(&[DEFINITIONS])?;
        cluster.create_objects(&CLASSES.map(|(group, kind)| {
            json!({
                "apiVersion": format!("{group}.storage.k8s.io/v1"), "kind": kind, "driver": CSI_DRIVER, "deletionPolicy": "Delete",
                "metadata": {"name": CSI_STORAGE_CLASS, "annotations": {format!("{group}.storage.kubernetes.io/is-default-class"): "true"}},
            })
        }))?;
        let run = |program: &str, flags: &[&str]| {
            let mut command = bound(&part(program)?);
            command.args(flags).args(["--feature-gates=CSIVolumeGroupSnapshot=true", "--kubeconfig"]).arg(cluster.plane().kubeconfig());
            // With the default limit of 5 requests a second, a group snapshot takes seconds.
            command.args(["--kube-api-qps=100", "--kube-api-burst=100"]);
            start(program, command, &cluster.folder())
        };
        let socket = format!("--csi-address={}", super::csi::socket(cluster).display());
        Ok(Self { _processes: [run("snapshot-controller", &[])?, run("csi-snapshotter", &[&socket])?] })
    }
}
