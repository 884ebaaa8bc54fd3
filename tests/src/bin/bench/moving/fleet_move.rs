//! `fleet-move`: measures how long it takes to empty a cluster with many small tenants, compared with a single copy of the same files.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use roadstead_api::v1;
use roadstead_mover::{CopyKey, Identity, Limits, Link, Round, Settings as Side, Source, Target, VolumePath};
use serde_json::json;

use super::local_fleet::{LocalFleet, tenant};
use crate::report::{Check, Report};

/// Files in each volume.
const FILES: usize = 40;
/// Number of documents in one `apply`.
pub(super) const BATCH: usize = 100;
/// Pause between two checks of the fleet.
const POLL: Duration = Duration::from_millis(200);

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench fleet-move", disable_help_subcommand = true)]
struct Settings {
    /// Number of tenants.
    #[arg(long, default_value_t = 500)]
    tenants: usize,
    /// Size of each tenant's volume in MiB.
    #[arg(long, default_value_t = 8)]
    mib: usize,
    /// Number of tenants that move at once.
    #[arg(long, default_value_t = 10)]
    at_once: usize,
}

/// Runs the benchmark.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("fleet-move").chain(arguments.iter().map(String::as_str)));
    ensure!((1..=5_000).contains(&settings.tenants), "--tenants must be from 1 to 5000");
    let fleet = LocalFleet::start(&["sleep", "1000000"], 1).await?;
    let at_once = settings.at_once;
    fleet.apply(&[json!({
        "apiVersion": "roadstead.dev/v1", "kind": "Policy", "metadata": {"name": "default"},
        "spec": {"moves": {"atOnce": {"fleet": at_once, "cluster": at_once, "shard": at_once, "link": at_once}}},
    })])?;
    let clusters = clusters(&fleet)?;
    let (from, to) = (&clusters[0], &clusters[1]);
    fleet.run(&["cordon", to])?;
    let names: Vec<String> = (0..settings.tenants).map(|number| format!("t{number}")).collect();
    for batch in names.chunks(BATCH) {
        fleet.apply(&batch.iter().map(|name| tenant(name)).collect::<Vec<_>>())?;
    }
    let volumes = fleet.volumes(from)?;
    ensure!(volumes.len() == settings.tenants, "{from} has {} tenants", volumes.len());
    let mut seed = 1;
    volumes.iter().try_for_each(|volume| fill(volume, settings.mib << 20, &mut seed))?;
    rustix::fs::sync();
    fleet.run(&["uncordon", to])?;

    let tenants = volumes[0].ancestors().nth(3).context("a volume has no tenant")?;
    let alone = copy(tenants, &fleet.scratch("copy")?).await?;
    eprintln!("one copy of all files: {:.1} s", alone.as_secs_f64());
    let begun = Instant::now();
    fleet.run(&["drain", from])?;
    let moved = until_moved(&fleet, settings.tenants).await?;
    let took = moved.duration_since(begun);
    drop(fleet);
    let ratio = took.as_secs_f64() / alone.as_secs_f64();
    Ok(Report {
        bench: "fleet-move",
        unit: "s",
        value: took.as_secs_f64(),
        ratio,
        checks: vec![Check::at_most("time over that of one copy", ratio, 3.0)],
        details: json!({ "one_copy_s": alone.as_secs_f64(), "tenants": settings.tenants, "bytes": settings.tenants * (settings.mib << 20) }),
    })
}

pub(super) fn clusters(fleet: &LocalFleet) -> Result<Vec<String>> {
    let clusters: serde_json::Value = serde_json::from_str(&fleet.run(&["get", "clusters", "-o", "json"])?)?;
    let items = clusters["items"].as_array().or_else(|| clusters.as_array()).context("no list of clusters")?;
    let names: Vec<String> = items.iter().filter_map(|cluster| cluster["metadata"]["name"].as_str()).map(str::to_owned).collect();
    ensure!(names.len() == 2, "there are {} clusters", names.len());
    Ok(names)
}

/// Waits until all tenants run in another cluster.
async fn until_moved(fleet: &LocalFleet, tenants: usize) -> Result<Instant> {
    let mut client = fleet.migrations()?;
    let mut last = usize::MAX;
    loop {
        let request = v1::ListMigrationsRequest { page_size: u32::try_from(tenants)?, ..v1::ListMigrationsRequest::default() };
        let migrations = client.list_migrations(request).await?.into_inner().migrations;
        let left = tenants - migrations.iter().filter(|migration| migration.stage() == v1::MigrationStage::Soak).count();
        if left == 0 {
            return Ok(Instant::now());
        }
        if left.abs_diff(last) >= 50 {
            eprintln!("{} of {tenants} tenants have moved", tenants - left);
            last = left;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Fills a volume with files that cannot be compressed.
pub(super) fn fill(volume: &Path, bytes: usize, seed: &mut u64) -> Result<()> {
    let mut content = vec![0; bytes / FILES];
    for number in 0..FILES {
        for chunk in content.as_chunks_mut().0 {
            *seed ^= *seed << 13;
            *seed ^= *seed >> 7;
            *seed ^= *seed << 17;
            *chunk = seed.to_le_bytes();
        }
        std::fs::write(volume.join(format!("file-{number}")), &content)?;
    }
    Ok(())
}

/// Copies one folder with one mover on each side, and verifies the copy.
async fn copy(from: &Path, to: &Path) -> Result<Duration> {
    let key = CopyKey { tenant: uuid::Uuid::from_u128(1), migration: 1, epoch: 1 };
    let (ours, theirs) = (Identity::new(&key)?, Identity::new(&key)?);
    let side = |identity: &Identity, peer: &Identity, link, path: &Path, scratch: &str| Side {
        key,
        identity: identity.clone(),
        peer: peer.fingerprint(),
        link,
        volumes: vec![VolumePath { name: "all".to_owned(), path: path.to_owned() }],
        scratch: to.with_extension(scratch),
        limits: Limits::default(),
        accepted: roadstead_mover::Accepted::default(),
    };
    let begun = Instant::now();
    let mut target = Target::start(side(&theirs, &ours, Link::Listen { address: "127.0.0.1:0".parse()? }, to, "target")).await?;
    let address = target.address().context("the target has no address")?.to_string();
    let mut source = Source::start(side(&ours, &theirs, Link::Dial { address }, from, "source")).await?;
    let (sent, received) = tokio::try_join!(source.round(Round { number: 1, is_final: true }), target.next_round())?;
    ensure!(sent.root == received.root, "the copy differs");
    Ok(begun.elapsed())
}
