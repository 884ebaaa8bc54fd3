//! Writes to a volume as a database does: appends to a log that is synced at every commit, and overwrites random pages of a table.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};

/// With this first argument, `roadstead-bench` runs as the process of a tenant.
pub(crate) const WRITER: &str = "write-database";

const PAGE_BYTES: u64 = 8 << 10;
/// The log wraps around at this size, in the same way as databases reuse old segments.
const LOG_BYTES: u64 = 64 << 20;
/// Time between two commits.
const COMMIT_EVERY: Duration = Duration::from_millis(20);
/// Bytes that each commit adds to the log. Together with [`PAGES_PER_COMMIT`], this results in 2 MB per second.
const COMMIT_BYTES: usize = 15_616;
const PAGES_PER_COMMIT: u64 = 3;
/// File with the time of each commit: 8 bytes, in milliseconds since 1970.
const COMMITS: &str = "commits";

/// Writes until the process is killed. The arguments are the folder, and the size of the table in MiB.
pub(crate) fn write_forever(arguments: &[String]) -> Result<()> {
    let volume = Path::new(arguments.first().context("no folder")?);
    let table_pages = (arguments.get(1).context("no size")?.parse::<u64>()? << 20) / PAGE_BYTES;
    let open = |name| File::options().create(true).truncate(false).read(true).write(true).open(volume.join(name));
    let (table, log, commits) = (open("table")?, open("log")?, open("commits")?);
    let mut noise = std::process::id().into();
    if table.metadata()?.len() < table_pages * PAGE_BYTES {
        for page in 0..table_pages {
            table.write_all_at(&random_page(&mut noise), page * PAGE_BYTES)?;
        }
        table.sync_data()?;
    }
    let mut count = commits.metadata()?.len() / 8;
    let record: Vec<u8> = random_page(&mut noise).into_iter().cycle().take(COMMIT_BYTES).collect();
    let mut next_commit = Instant::now();
    loop {
        log.write_all_at(&record, count * COMMIT_BYTES as u64 % LOG_BYTES)?;
        log.sync_data()?;
        for _ in 0..PAGES_PER_COMMIT {
            let page = next(&mut noise) % table_pages;
            table.write_all_at(&random_page(&mut noise), page * PAGE_BYTES)?;
        }
        let now = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
        commits.write_all_at(&now.to_le_bytes(), count * 8)?;
        count += 1;
        next_commit += COMMIT_EVERY;
        std::thread::sleep(next_commit.saturating_duration_since(Instant::now()));
    }
}

/// The times of all commits, in milliseconds since 1970.
pub(super) fn commits(volume: &Path) -> Result<Vec<u64>> {
    let bytes = std::fs::read(volume.join(COMMITS)).context("the tenant has written nothing")?;
    Ok(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect())
}

/// The next number of a xorshift generator. The content only has to be incompressible.
fn next(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}

fn random_page(noise: &mut u64) -> Vec<u8> {
    (0..PAGE_BYTES / 8).flat_map(|_| next(noise).to_le_bytes()).collect()
}
