//! The record of a tenant: a file in the tenant's folder that identifies the tenant and lists what was created.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use roadstead_core::model::{Epoch, Incarnation, Name, TenantId};
use roadstead_core::reconcile::ClassMark;
use serde::{Deserialize, Serialize};

use super::process::{Identity, Process, Program};

/// Name of the file.
pub(super) const FILE: &str = "tenant.json";
/// Enough for a record with long command lines.
const SPARE_BYTES: usize = 16 << 10;

/// A volume that was created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Volume {
    /// Identifies the volume. A file in the volume's folder contains the same text.
    pub(super) uid: String,
    /// Nominal size in bytes. Nothing enforces this size.
    pub(super) bytes: u64,
}

/// A process that was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Started {
    #[serde(flatten)]
    pub(super) program: Program,
    /// The running process.
    pub(super) identity: Option<Identity>,
}

impl Started {
    pub(super) fn of(process: &Process) -> Self {
        Self { program: process.program.clone(), identity: process.identity() }
    }
}

/// Everything that was created for a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// The processes in the order in which they end when the agent itself ends, each with its grace period.
    pub(super) stop_order: Vec<(String, std::time::Duration)>,
    /// The tenant's id in 16 hexadecimal digits.
    pub(super) tenant: String,
    /// Incarnation and index of the epoch in which the tenant was acted on last.
    pub(super) epoch: (u16, u64),
    /// Whether the volumes receive data from another cluster, and the tenant never ran with them.
    pub(super) receiving: bool,
    /// Incarnation and index of the epoch in which the tenant was handed over to another cluster.
    pub(super) handed_over: Option<(u16, u64)>,
    /// The tenant's [`ClassMark`], as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) class_mark: Option<String>,
    /// Digest of the bounds that were applied.
    pub(super) bounds: Option<String>,
    /// The hostnames that were applied, separated by spaces.
    pub(super) routes: Option<String>,
    /// The name of a tenant that has taken a spare. The name of its folder does not show it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) later_name: Option<Name>,
    /// Names of the secrets that were created.
    pub(super) secrets: Vec<String>,
    /// Volumes that were created, by name.
    pub(super) volumes: BTreeMap<String, Volume>,
    /// Processes that were started, by workload; `None` while the tenant is stopped.
    pub(super) workloads: Option<BTreeMap<String, Started>>,
}

impl Record {
    pub(super) fn id(&self) -> Option<TenantId> {
        u64::from_str_radix(&self.tenant, 16).ok().map(TenantId)
    }

    pub(super) fn epoch(&self) -> Epoch {
        Epoch { incarnation: Incarnation(self.epoch.0), index: self.epoch.1 }
    }

    /// The epoch in which the tenant was handed over to another cluster.
    pub(super) fn handed_over(&self) -> Option<Epoch> {
        self.handed_over.map(|(incarnation, index)| Epoch { incarnation: Incarnation(incarnation), index })
    }

    pub(super) fn class_mark(&self) -> Option<ClassMark> {
        self.class_mark.as_deref().and_then(ClassMark::parse)
    }

    pub(super) fn read(folder: &Path) -> io::Result<Self> {
        serde_json::from_slice(&std::fs::read(folder.join(FILE))?).map_err(io::Error::other)
    }

    pub(super) fn write(&self, folder: &Path) -> io::Result<()> {
        write_with_spare(&folder.join(FILE), &serde_json::to_vec_pretty(self).map_err(io::Error::other)?)
    }
}

/// Like [`write_whole`]. A second file holds space for the next write, so that tenants can still be stopped, handed over and deleted when
/// their disk is full.
pub(super) fn write_with_spare(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let spare = path.with_extension("spare");
    match write_whole(path, bytes) {
        Err(error) if is_full(&error) && std::fs::remove_file(&spare).is_ok() => write_whole(path, bytes)?,
        result => result?,
    }
    if !spare.metadata().is_ok_and(|found| found.len() == SPARE_BYTES as u64) {
        let _as_much_as_fits = std::fs::write(spare, vec![b' '; SPARE_BYTES]);
    }
    Ok(())
}

/// Whether a write has failed for lack of space.
pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The temporary file of a tenant's record. It remains if an agent ends while it writes the record.
pub(super) fn partial_file(folder: &Path) -> PathBuf {
    temporary(&folder.join(FILE))
}

/// The path at which the new version of a file is written before it replaces the old one.
fn temporary(path: &Path) -> PathBuf {
    path.with_extension("new")
}

/// Replaces a file atomically: after a power loss, the file has either the old contents or the new contents.
pub(super) fn write_whole(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = temporary(path);
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_data()?;
    std::fs::rename(&temporary, path)
}
