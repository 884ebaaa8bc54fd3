//! The storage that a cluster reaches, and the drivers whose disks its agent may reattach.

use serde::{Deserialize, Serialize};

/// The maximum number of storages that one cluster names, and of drivers that one agent reports.
pub const MAX_SHARED_STORAGES: usize = 16;
/// The longest name of a CSI driver, as in Kubernetes.
pub const MAX_DRIVER_BYTES: usize = 63;

/// A storage that several clusters reach. All volumes that the driver serves in a cluster must be in this storage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SharedStorage {
    /// Name of the CSI driver, such as `ebs.csi.aws.com`.
    pub driver: String,
    /// A DNS label that the operator chooses. Clusters with an equal driver and name reach the same disks under the same handles.
    pub name: String,
}

/// What is stored about the shared storage of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterStorage {
    /// The storages in the cluster's document, in the document's order.
    pub(crate) declared: Vec<SharedStorage>,
    /// The drivers whose disks the cluster's agent may reattach. Older agents report none.
    pub(crate) drivers: Vec<String>,
    /// The declared storages whose driver is in `drivers`, sorted.
    pub(crate) usable: Vec<SharedStorage>,
}

impl ClusterStorage {
    pub(crate) fn new(declared: &[SharedStorage], drivers: &[String]) -> Self {
        let mut usable: Vec<SharedStorage> = declared.iter().filter(|storage| drivers.contains(&storage.driver)).cloned().collect();
        usable.sort();
        Self { declared: declared.to_vec(), drivers: drivers.to_vec(), usable }
    }
}

/// Whether a text can be the name of a CSI driver.
#[must_use]
pub fn is_driver_name(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || letter == '-' || letter == '.';
    text.len() <= MAX_DRIVER_BYTES && text.starts_with(|letter: char| letter.is_ascii_alphanumeric()) && text.chars().all(is_allowed)
}
