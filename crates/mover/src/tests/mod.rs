//! Tests that copy one folder to another folder, over TLS on loopback.

mod gate;
mod copy;
mod rounds;
mod faults;
mod relayed;
mod disk;
mod device;
mod metadata;
mod process;
mod hostile;
mod mounts;
mod file_systems;
mod limits;
mod audit;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use uuid::Uuid;

use crate::*;
use gate::Gate;

const KEY: CopyKey = CopyKey { tenant: Uuid::from_u128(7), migration: 3, epoch: 5 };

/// Two folders, with a source and a target that copy the first folder to the second folder.
struct Pair {
    folder: TempDir,
    source: Source,
    target: Target,
}

fn settings(folder: &Path, side: &str, identity: &Identity, peer: &Identity, link: Link) -> Settings {
    let path = folder.join(side);
    fs::create_dir_all(&path).unwrap();
    Settings {
        key: KEY,
        identity: identity.clone(),
        peer: peer.fingerprint(),
        link,
        volumes: vec![VolumePath { name: "data".to_owned(), path }],
        scratch: folder.join(format!("{side}-scratch")),
        limits: Limits::default(),
        accepted: Accepted::default(),
    }
}

impl Pair {
    async fn new() -> Self {
        Self::connected(async |target| target).await
    }

    /// Creates a pair that copies between existing folders. `accepted` names the differences that the target accepts.
    async fn between(from: &Path, to: &Path, accepted: &str) -> Self {
        let mut pair = Self::new().await;
        pair.point(from, "from");
        pair.point(to, "to");
        std::sync::Arc::make_mut(&mut pair.target.settings).accepted = accepted.parse().unwrap();
        pair
    }

    /// Replaces the empty volume of a side by another folder.
    fn point(&self, folder: &Path, side: &str) {
        let volume = self.folder.path().join(side);
        fs::remove_dir(&volume).unwrap();
        std::os::unix::fs::symlink(folder, volume).unwrap();
    }

    /// Runs a final round that the source must refuse, and returns the source's error.
    async fn refused(&mut self, number: u32) -> Error {
        let (sent, received) = tokio::join!(self.source.round(Round { number, is_final: true }), self.target.next_round());
        assert!(matches!(received, Err(Error::Peer(_))), "{sent:?}, {received:?}");
        sent.unwrap_err()
    }

    /// Creates a pair with a gate that lets this number of bytes of content pass.
    async fn with_gate(bytes: usize) -> (Self, Gate) {
        let mut gate = None;
        let pair = Self::connected(async |target| gate.insert(Gate::new(target, bytes).await).address).await;
        (pair, gate.unwrap())
    }

    /// `route` receives the target's address, and returns the address that the source should use.
    async fn connected(route: impl AsyncFnOnce(SocketAddr) -> SocketAddr) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (ours, theirs) = (Identity::new(&KEY).unwrap(), Identity::new(&KEY).unwrap());
        let listen = Link::Listen { address: "127.0.0.1:0".parse().unwrap() };
        let target = Target::start(settings(folder.path(), "to", &theirs, &ours, listen)).await.unwrap();
        let dial = Link::Dial { address: route(target.address().unwrap()).await.to_string() };
        let source = Source::start(settings(folder.path(), "from", &ours, &theirs, dial)).await.unwrap();
        Self { folder, source, target }
    }

    /// Ends both sides, and starts them again with their working files.
    async fn restart(self) -> Self {
        let Self { folder, source, target } = self;
        let (mut from, to) = ((*source.settings).clone(), (*target.settings).clone());
        // Dropping the sides closes the connections. The threads of a broken round end soon afterwards.
        drop((source, target));
        let target = started(|| Target::start(to.clone())).await;
        from.link = Link::Dial { address: target.address().unwrap().to_string() };
        let source = started(|| Source::start(from.clone())).await;
        Self { folder, source, target }
    }

    fn from(&self, path: &str) -> PathBuf {
        self.folder.path().join("from").join(path)
    }

    fn to(&self, path: &str) -> PathBuf {
        self.folder.path().join("to").join(path)
    }

    async fn round(&mut self, number: u32, is_final: bool) -> (RoundReport, RoundReport) {
        let round = Round { number, is_final };
        let (sent, received) = tokio::join!(self.source.round(round), self.target.next_round());
        (sent.unwrap(), received.unwrap())
    }
}

/// Starts a side as soon as the folder for working files is free.
async fn started<S, F: Future<Output = Result<S, Error>>>(start: impl Fn() -> F) -> S {
    loop {
        match start().await {
            Ok(side) => return side,
            Err(Error::Scratch { .. }) => tokio::time::sleep(std::time::Duration::from_millis(20)).await,
            Err(error) => panic!("{error}"),
        }
    }
}

/// Everything that a copy must preserve, read without any code of this crate.
fn snapshot(top: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    let mut links: BTreeMap<u64, PathBuf> = BTreeMap::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        let path = top.join(&folder);
        let mut names: Vec<_> = fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        for name in names {
            let relative = folder.join(name);
            let path = top.join(&relative);
            let metadata = fs::symlink_metadata(&path).unwrap();
            let content = if metadata.is_dir() {
                folders.push(relative.clone());
                "folder".to_owned()
            } else if metadata.is_symlink() {
                format!("{:?}", fs::read_link(&path).unwrap())
            } else {
                let hash = blake3::hash(&fs::read(&path).unwrap());
                format!("{hash} {} {:?}", metadata.len(), links.entry(metadata.ino()).or_insert_with(|| relative.clone()))
            };
            let (mode, seconds, nanoseconds) = (metadata.mode(), metadata.mtime(), metadata.mtime_nsec());
            found.insert(relative, format!("{mode:o} {}:{} {seconds}.{nanoseconds} {content}", metadata.uid(), metadata.gid()));
        }
    }
    found
}

impl Pair {
    /// Runs a round, and checks that both sides have the same data. Compares the roots, and also the results of `snapshot`.
    async fn check(&mut self, number: u32, is_final: bool) -> RoundReport {
        let (sent, received) = self.round(number, is_final).await;
        let (from, to) = (snapshot(&self.from("")), snapshot(&self.to("")));
        let differences: Vec<_> = from.iter().filter(|(path, entry)| to.get(*path) != Some(entry)).collect();
        assert!(from == to, "{differences:#?}, {} against {} entries", from.len(), to.len());
        assert_eq!(sent.root, received.root);
        sent
    }
}

/// Waits until the files are older than the lag of file times. Otherwise the next round would read these files again.
async fn settle() {
    tokio::time::sleep(std::time::Duration::from_millis(50)).await;
}

/// A small random number generator, so that a seed gives the same changes on every machine.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let mixed = (self.0 ^ (self.0 >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
        mixed ^ (mixed >> 33)
    }

    fn below(&mut self, limit: usize) -> usize {
        (self.next() % limit as u64) as usize
    }
}
