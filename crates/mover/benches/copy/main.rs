//! `cargo xtask bench copy-NAME`: measures one figure of the mover and compares it with rsync and tar, which copy the same data through the
//! same kind of encryption in the same run.
//!
//! The last line on stdout is JSON. `value` is the measured figure. `ratio` is `value` divided by the other tool's figure, or by the bound.
//! `checks` lists the required limits. If a check fails, the program exits with a non-zero status. `--scale 0.1` uses a tenth of the data.

mod data;
mod memory;
mod mover;
mod peers;
mod report;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;

use data::Folders;
use mover::Pair;
use report::{Check, Report};

const MIB: f64 = 1_048_576.0;
/// How often the mover and rsync copy the small files, in turn.
const SMALL_ROUNDS: usize = 3;

fn main() -> ExitCode {
    // `cargo bench` adds `--bench`.
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    match run(&arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> Result<bool> {
    let name = arguments.first().map_or("list", String::as_str);
    if name == peers::SHELL {
        return peers::shell(&arguments[1..]).map(|()| true);
    }
    if name == memory::SIDE {
        return memory::side(&arguments[1..]).map(|()| true);
    }
    let scale = match arguments.iter().position(|argument| argument == "--scale") {
        Some(at) => arguments.get(at + 1).context("--scale needs a number")?.parse()?,
        None => 1.0,
    };
    let folders = || Folders::new();
    match name {
        "copy-small" => small(&folders()?, scale)?.print(),
        "copy-noop" => noop(&folders()?, scale)?.print(),
        "copy-pages" => pages(&folders()?, scale)?.print(),
        "copy-sparse" => sparse(&folders()?, scale)?.print(),
        "copy-bulk" => bulk(&folders()?, scale)?.print(),
        "copy-million" => memory::million(&folders()?, scale)?.print(),
        "list" => {
            println!("copy-small   time to copy 118,500 small files, against rsync and tar");
            println!("copy-noop    time of a round in which nothing changed, against a bare stat walk");
            println!("copy-pages   bytes sent after 1 % of a database's pages changed");
            println!("copy-sparse  bytes sent and time for a file of 32 GiB with 1 GB of data, against rsync");
            println!("copy-bulk    rate for 8 GiB, against a disk copy with its read-back");
            println!("copy-million memory of each side for a folder with 1,000,000 files");
            Ok(true)
        }
        other => anyhow::bail!("no benchmark is called {other}; `cargo xtask bench list` names them"),
    }
}

fn small(folders: &Folders, scale: f64) -> Result<Report> {
    let bytes = data::small_files(&folders.from, scale)?;
    let (mut all_ours, mut all_rsync) = (Vec::new(), Vec::new());
    for round in 0..SMALL_ROUNDS {
        all_ours.push(Pair::new(folders)?.round()?.0);
        folders.set_copy_aside(&format!("ours-{round}"))?;
        all_rsync.push(peers::rsync(&folders.from, &folders.fresh(&format!("rsync-{round}"))?, &[])?.time);
    }
    let (ours, rsync) = (median(all_ours), median(all_rsync));
    let tar = peers::tar(&folders.from, &folders.fresh("tar")?)?;
    Ok(Report {
        bench: "copy-small",
        unit: "s",
        value: ours.as_secs_f64(),
        ratio: ratio(rsync, ours),
        checks: vec![
            Check::at_least("times as fast as rsync", ratio(rsync, ours), 1.5),
            Check::at_most("time over tar's", ratio(ours, tar), 1.0),
        ],
        details: json!({ "bytes": bytes, "tar_s": tar.as_secs_f64(), "rsync_s": rsync.as_secs_f64() }),
    })
}

fn noop(folders: &Folders, scale: f64) -> Result<Report> {
    data::small_files(&folders.from, scale)?;
    let mut pair = Pair::new(folders)?;
    pair.round()?;
    // This round is not measured, because it rereads the files that were written just before the first round.
    pair.round()?;
    let mut ours = Vec::new();
    let mut walks = Vec::new();
    for _ in 0..5 {
        ours.push(pair.round()?.0);
        walks.push(data::stat_walk(&folders.from)?);
    }
    let (ours, walk) = (median(ours), median(walks));
    Ok(Report {
        bench: "copy-noop",
        unit: "s",
        value: ours.as_secs_f64(),
        ratio: ratio(ours, walk),
        checks: vec![Check::at_most("time over a bare stat walk's", ratio(ours, walk), 1.5)],
        details: json!({ "stat_walk_s": walk.as_secs_f64() }),
    })
}

fn pages(folders: &Folders, scale: f64) -> Result<Report> {
    data::database(&folders.from, scale)?;
    let mut pair = Pair::new(folders)?;
    pair.round()?;
    let peer = folders.fresh("rsync")?;
    peers::rsync(&folders.from, &peer, &[])?;
    let changed = data::change_pages(&folders.from)? as f64;
    let (time, report) = pair.round()?;
    let rsync = peers::rsync(&folders.from, &peer, &["--inplace", "--no-whole-file"])?;
    let sent = report.bytes_sent as f64 / changed;
    Ok(Report {
        bench: "copy-pages",
        unit: "sent/changed",
        value: sent,
        ratio: sent / (rsync.sent as f64 / changed),
        checks: vec![Check::at_most("bytes sent over bytes changed", sent, 1.15)],
        details: json!({
            "changed_bytes": changed,
            "time_s": time.as_secs_f64(),
            "rsync_sent_over_changed": rsync.sent as f64 / changed,
            "rsync_s": rsync.time.as_secs_f64(),
        }),
    })
}

fn sparse(folders: &Folders, scale: f64) -> Result<Report> {
    let data = data::sparse_file(&folders.from, scale)? as f64;
    let mut pair = Pair::new(folders)?;
    let (ours, report) = pair.round()?;
    let rsync = peers::rsync(&folders.from, &folders.fresh("rsync")?, &["--sparse"])?;
    let allocated = |folder| data::allocated(folder).map(|bytes| bytes as f64);
    let sent = report.bytes_sent as f64 / data;
    Ok(Report {
        bench: "copy-sparse",
        unit: "sent/data",
        value: sent,
        ratio: ratio(ours, rsync.time),
        checks: vec![
            Check::at_most("bytes sent over data", sent, 1.05),
            Check::at_most("time over rsync's", ratio(ours, rsync.time), 0.1),
            Check::at_most("difference of allocated sizes", (allocated(&folders.from)? - allocated(&folders.to)?).abs(), 0.0),
        ],
        details: json!({ "time_s": ours.as_secs_f64(), "rsync_s": rsync.time.as_secs_f64(), "rsync_sent_over_data": rsync.sent as f64 / data }),
    })
}

fn bulk(folders: &Folders, scale: f64) -> Result<Report> {
    let bytes = data::bulk(&folders.from, scale)? as f64;
    let plain_copy = || -> Result<(Duration, Duration)> {
        let plain = folders.fresh("disk")?;
        let times = (data::read_and_write(&folders.from, &plain)?, data::read_back(&plain)?);
        // Every copy must have the same free memory and disk space.
        std::fs::remove_dir_all(plain)?;
        data::sync(&folders.from).map(|()| times)
    };
    // In a virtual machine, the first use of memory is slow. That would flatter the mover, so the faster of two plain copies counts.
    let (copied, read_back) = std::cmp::min_by_key(plain_copy()?, plain_copy()?, |(copied, read_back)| *copied + *read_back);
    let mut pair = Pair::new(folders)?;
    let (ours, _) = pair.round()?;
    let tls = peers::tls_alone(bytes as u64)?;
    let disk = copied + read_back;
    Ok(Report {
        bench: "copy-bulk",
        unit: "MiB/s",
        value: bytes / MIB / ours.as_secs_f64(),
        ratio: ratio(disk, ours),
        checks: vec![Check::at_least("rate over that of a disk copy with its read-back", ratio(disk, ours), 0.85)],
        details: json!({ "disk_mib_s": bytes / MIB / disk.as_secs_f64(), "copy_s": copied.as_secs_f64(), "read_back_s": read_back.as_secs_f64(), "tls_mib_s": bytes / MIB / tls.as_secs_f64() }),
    })
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

fn ratio(a: Duration, b: Duration) -> f64 {
    a.as_secs_f64() / b.as_secs_f64()
}
