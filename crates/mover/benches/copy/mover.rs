//! A source and a target that copy one folder to another over loopback.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use roadstead_mover::{
    CopyKey, Fingerprint, Identity, Limits, Link, Progress, Round, RoundReport, Settings, Source, Stage, Target, VolumePath,
};
use tokio::runtime::Runtime;

use crate::data::Folders;

pub(crate) const KEY: CopyKey = CopyKey { tenant: uuid::Uuid::from_u128(1), migration: 1, epoch: 1 };

pub(crate) fn settings(identity: &Identity, peer: Fingerprint, link: Link, path: &std::path::Path) -> Settings {
    let volumes = vec![VolumePath { name: "data".to_owned(), path: path.to_owned() }];
    Settings {
        key: KEY,
        identity: identity.clone(),
        peer,
        link,
        volumes,
        scratch: path.with_extension("scratch"),
        limits: Limits::default(),
        accepted: roadstead_mover::Accepted::default(),
    }
}

pub(crate) struct Pair {
    runtime: Runtime,
    source: Source,
    target: Target,
    rounds: u32,
}

impl Pair {
    pub(crate) fn new(folders: &Folders) -> Result<Self> {
        let runtime = Runtime::new()?;
        let (ours, theirs) = (Identity::new(&KEY)?, Identity::new(&KEY)?);
        let listen = Link::Listen { address: "127.0.0.1:0".parse()? };
        let target = runtime.block_on(Target::start(settings(&theirs, ours.fingerprint(), listen, &folders.to)))?;
        let address = target.address().map(|address| address.to_string()).unwrap_or_default();
        let source = runtime.block_on(Source::start(settings(&ours, theirs.fingerprint(), Link::Dial { address }, &folders.from)))?;
        runtime.spawn(print_stages(target.progress()));
        Ok(Self { runtime, source, target, rounds: 0 })
    }

    /// Runs a round, and checks that it proved a complete copy.
    pub(crate) fn round(&mut self) -> Result<(Duration, RoundReport)> {
        self.rounds += 1;
        let round = Round { number: self.rounds, is_final: false };
        let start = Instant::now();
        let (sent, received) = self.runtime.block_on(async { tokio::join!(self.source.round(round), self.target.next_round()) });
        let time = start.elapsed();
        let (sent, received) = (sent?, received?);
        ensure!(sent.root == received.root, "the roots differ");
        eprintln!("round {}: {time:.2?}, {} bytes sent", self.rounds, sent.bytes_sent);
        Ok((time, sent))
    }
}

/// Prints how long the target stays in each stage.
async fn print_stages(mut progress: tokio::sync::watch::Receiver<Progress>) {
    let (mut stage, mut since) = (Stage::Idle, Instant::now());
    while let Ok(next) = progress.wait_for(|now| now.stage != stage).await.map(|now| now.stage) {
        if stage != Stage::Idle {
            eprintln!("  {stage:?}: {:.2?}", since.elapsed());
        }
        (stage, since) = (next, Instant::now());
    }
}
