//! Reads the files to which a tenant's processes write. A position is an offset in bytes.
//!
//! The files have no times, and hold all runs of a process. So `since` selects whole files, and `previous` has no effect.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use roadstead_api::v1;
use roadstead_api::v1::instance_answer::Refusal;

use crate::instance::Unanswered;
use crate::instance::logs::{self, Chunk, Container, Line, MAX_LINE_BYTES, MAX_READ_BYTES, Position};

/// How long a process may take to finish a line. Afterwards, the unfinished line is sent.
const LINE_WITHIN: Duration = Duration::from_secs(1);

/// Reads the logs in a tenant's `folder`.
pub(super) async fn answer(folder: &Path, request: &v1::GetLogsRequest) -> Result<v1::GetLogsResponse, Unanswered> {
    let container = |entry: std::fs::DirEntry| {
        let name = entry.file_name().to_str()?.strip_suffix(".log")?.to_owned();
        let is_selected = request.pod.is_empty() && (request.container.is_empty() || request.container == name);
        // After a move, the same name belongs to another file.
        let key = format!("{name}@{}", entry.metadata().ok()?.ino());
        is_selected.then(|| (Container { key, source: v1::LogSource { container: name, ..Default::default() } }, entry.path()))
    };
    let mut found = Vec::from_iter(std::fs::read_dir(folder.join("logs")).into_iter().flatten().flatten().filter_map(container));
    found.sort_by(|one, other| one.1.cmp(&other.1));
    let (containers, paths): (Vec<_>, Vec<PathBuf>) = found.into_iter().unzip();
    let (tail, since) = (request.tail, request.since.and_then(|since| Duration::try_from(since).ok()));
    let read = |index: usize, from: Option<Position>| {
        let path = paths[index].clone();
        async move {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let chunk = tokio::task::spawn_blocking(move || read_file(&path, from, tail, since)).await;
            chunk.unwrap_or_else(|error| Err(error.into())).map_err(|error| Unanswered::new(Refusal::Failed, format!("{name}: {error}")))
        }
    };
    logs::answer(request, containers, read).await
}

fn read_file(path: &Path, from: Option<Position>, tail: Option<u32>, since: Option<Duration>) -> io::Result<Chunk> {
    let file = File::open(path)?;
    let status = file.metadata()?;
    let (length, age) = (status.len(), status.modified()?.elapsed().unwrap_or_default());
    let begin = match (from, tail) {
        // The file was emptied.
        (Some(from), _) if from > length => 0,
        (Some(from), _) => from,
        (None, _) if since.is_some_and(|since| age > since) => length,
        (None, Some(tail)) => start_of_tail(&file, length, tail)?,
        (None, None) => 0,
    };
    let bytes = read_between(&file, begin, length.min(begin + MAX_READ_BYTES as u64))?;
    let (mut chunk, mut end) = (Chunk { begin, more: begin + (bytes.len() as u64) < length, ..Chunk::default() }, begin);
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        if line.ends_with(b"\n") || line.len() > MAX_LINE_BYTES || !chunk.more && age > LINE_WITHIN {
            end += line.len() as u64;
            chunk.lines.push(Line { end, time: None, text: logs::text(line) });
        }
    }
    Ok(chunk)
}

/// The offset at which the last `tail` lines begin.
fn start_of_tail(file: &File, length: u64, mut tail: u32) -> io::Result<u64> {
    if tail == 0 {
        return Ok(length);
    }
    // The last byte begins no further line.
    let mut end = length.saturating_sub(1);
    while end > 0 {
        let begin = end.saturating_sub(MAX_READ_BYTES as u64);
        for (index, _) in read_between(file, begin, end)?.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            tail -= 1;
            if tail == 0 {
                return Ok(begin + index as u64 + 1);
            }
        }
        end = begin;
    }
    Ok(0)
}

fn read_between(file: &File, begin: u64, end: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(end - begin).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, begin)?;
    Ok(bytes)
}
