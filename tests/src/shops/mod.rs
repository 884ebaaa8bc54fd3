//! One or two whole clusters with volumes of a CSI driver, an entry, the image of a shop and their agents, and the placement service.

mod sleep;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::group::{Group, Options, binary};
use crate::process::{Process, free_address};
use crate::testbed::{CSI_DRIVER, CSI_STORAGE_CLASS, CsiDriver, Entry, EntryKind, WholeCluster};
use crate::{cli, joined};

pub const NAMES: [&str; 2] = ["red", "blue"];
/// Paths in the image, and on this machine. Debian's `redis-tools` has the server under another name, and starts no service.
const REDIS: [(&str, &str); 2] = [("/usr/bin/redis-server", "/usr/bin/redis-check-rdb"), ("/usr/bin/redis-cli", "/usr/bin/redis-cli")];

/// Rust drops the fields in this order.
pub struct Clusters {
    _relay: Process,
    entries: Vec<Entry>,
    disks: Vec<CsiDriver>,
    pub whole: Vec<WholeCluster>,
    pub group: Group,
}

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/shops").join(name)
}

impl Clusters {
    /// Starts a cluster for each kind of entry.
    ///
    /// # Errors
    /// If a part does not start.
    pub async fn start(kinds: &[EntryKind], has_redis: bool) -> Result<Self> {
        Self::start_with(kinds, has_redis, &["--shared-storage", CSI_DRIVER]).await
    }

    /// Like [`Self::start`], with these flags of `join` instead of a shared storage.
    ///
    /// # Errors
    /// If a part does not start.
    pub async fn start_with(kinds: &[EntryKind], has_redis: bool, more: &[&str]) -> Result<Self> {
        let whole = futures::future::try_join_all(NAMES.iter().zip(kinds).map(|(name, _)| WholeCluster::start(name))).await?;
        let address = whole[0].plane().address().ip();
        let group = Group::issuing_with(1, Options { address: Some(address), ..Options::default() }).await?;
        cli::run(&group, 1, &["apply", "-f", &file("fleet.yaml").display().to_string()])?;
        let relay = SocketAddr::new(address, free_address()?.port()).to_string();
        let process =
            Process::start("relay", Command::new(binary()?).args(["relay", "--listen", &relay]), &group.folder().join("relay.log"))?;
        let (mut entries, mut disks) = (Vec::new(), Vec::new());
        for (cluster, kind) in whole.iter().zip(kinds) {
            cluster.import_python_with_postgres("registry.example/shop:1", &file("shop.py"), if has_redis { &REDIS } else { &[] })?;
            disks.push(CsiDriver::start(cluster, &group.folder().join("disks"), 64 << 20).await?);
            let entry = Entry::start(cluster, kind).await?;
            let kubelet = cluster.kubelet_folder().display().to_string();
            let flags = ["--other-storage", CSI_STORAGE_CLASS, "--kubelet-folder", &kubelet, "--copy-relay", &relay, entry.join_flag()];
            joined::join(cluster, &group, cluster.name(), &[&flags, more].concat()).await?;
            entries.push(entry);
        }
        Ok(Self { _relay: process, entries, disks, whole, group })
    }

    /// Kills the last cluster.
    pub fn lose_last(&mut self) {
        drop((self.entries.pop(), self.disks.pop(), self.whole.pop()));
    }

    /// The address at which a cluster's entry serves HTTP.
    #[must_use]
    pub fn address(&self, cluster: usize) -> SocketAddr {
        (self.entries[cluster].address(), 80).into()
    }

    /// Runs a command of `roadstead` while the clients go on.
    ///
    /// # Errors
    /// If the command fails.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        tokio::task::block_in_place(|| cli::run(&self.group, 1, arguments))
    }
}
