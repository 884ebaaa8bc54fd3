//! Creates the data for the benchmarks, and measures how fast the disk handles this data without the mover.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;
use rustix::fs::{Mode, OFlags};
use tempfile::TempDir;

const MIB: usize = 1 << 20;
const PAGE_BYTES: u64 = 16 << 10;

/// Folders for one run, on the disk and not in memory. They are removed at the end.
pub(crate) struct Folders {
    all: TempDir,
    pub(crate) from: PathBuf,
    pub(crate) to: PathBuf,
}

impl Folders {
    pub(crate) fn new() -> Result<Self> {
        let all = tempfile::Builder::new().prefix("roadstead-copy-").tempdir_in("/var/tmp")?;
        let (from, to) = (all.path().join("from"), all.path().join("to"));
        fs::create_dir(&from)?;
        fs::create_dir(&to)?;
        Ok(Self { all, from, to })
    }

    pub(crate) fn fresh(&self, name: &str) -> Result<PathBuf> {
        let path = self.all.path().join(name);
        fs::create_dir(&path)?;
        Ok(path)
    }

    /// Makes the next copy a first one. The old copy is not deleted, because ext4 creates files slowly after many deletions.
    pub(crate) fn set_copy_aside(&self, name: &str) -> Result<()> {
        fs::rename(&self.to, self.all.path().join(name))?;
        fs::create_dir(&self.to)?;
        [&self.from, &self.to].into_iter().try_for_each(|side| fs::remove_dir_all(side.with_extension("scratch")))?;
        sync(&self.to)
    }
}

/// Bytes that do not compress. The same seed gives the same bytes.
pub(crate) struct Noise(u64);

impl Noise {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed | 1)
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    pub(crate) fn fill(&mut self, buffer: &mut [u8]) {
        for chunk in buffer.chunks_mut(8) {
            chunk.copy_from_slice(&self.next().to_le_bytes()[..chunk.len()]);
        }
    }
}

/// 118,500 files of 8.4 KiB on average, as in the dependencies of a web application.
pub(crate) fn small_files(folder: &Path, scale: f64) -> Result<u64> {
    let files = (118_500.0 * scale) as u64;
    let mut noise = Noise::new(1);
    let mut content = vec![0; 64 << 10];
    let mut bytes = 0;
    for number in 0..files {
        let parent = folder.join(format!("{}/{}", number / 2_000, number / 100 % 20));
        if number % 100 == 0 {
            fs::create_dir_all(&parent)?;
        }
        // Most files are tiny, few are large.
        let size = 200 + (noise.next() % 256).pow(2) as usize * 24 / 64;
        noise.fill(&mut content[..size]);
        fs::write(parent.join(format!("file-{number}")), &content[..size])?;
        bytes += size as u64;
    }
    sync(folder)?;
    Ok(bytes)
}

/// Four files of 256 MiB.
pub(crate) fn database(folder: &Path, scale: f64) -> Result<()> {
    for number in 0..4 {
        write_noise(&folder.join(format!("table-{number}")), (256.0 * scale) as usize, number)?;
    }
    sync(folder)
}

/// Changes 1 % of all pages at random places, and returns the total size of the changed pages.
pub(crate) fn change_pages(folder: &Path) -> Result<u64> {
    let mut noise = Noise::new(99);
    let mut changed = std::collections::BTreeSet::new();
    for number in 0..4 {
        let file = File::options().write(true).open(folder.join(format!("table-{number}")))?;
        let pages = file.metadata()?.len() / PAGE_BYTES;
        for _ in 0..pages / 100 {
            let page = noise.next() % pages;
            file.write_all_at(&noise.next().to_le_bytes(), page * PAGE_BYTES + noise.next() % (PAGE_BYTES - 8))?;
            changed.insert((number, page));
        }
    }
    Ok(changed.len() as u64 * PAGE_BYTES)
}

/// A file of 32 GiB with 1 GB of data in parts of 1 MiB.
pub(crate) fn sparse_file(folder: &Path, scale: f64) -> Result<u64> {
    let parts = (1_000.0 * scale) as u64;
    let file = File::create(folder.join("disk"))?;
    file.set_len((32.0 * scale) as u64 * 1024 * MIB as u64)?;
    let (mut noise, mut content) = (Noise::new(5), vec![0; MIB]);
    for part in 0..parts {
        noise.fill(&mut content);
        file.write_all_at(&content, part * 32 * MIB as u64)?;
    }
    sync(folder)?;
    Ok(parts * MIB as u64)
}

/// Eight files of 1 GiB.
pub(crate) fn bulk(folder: &Path, scale: f64) -> Result<u64> {
    let mib = (1024.0 * scale) as usize;
    (0..8).try_for_each(|number| write_noise(&folder.join(format!("part-{number}")), mib, number))?;
    sync(folder)?;
    Ok((8 * mib * MIB) as u64)
}

fn write_noise(path: &Path, mib: usize, seed: u64) -> Result<()> {
    let (mut file, mut noise, mut content) = (File::create(path)?, Noise::new(seed * 2 + 3), vec![0; MIB]);
    for _ in 0..mib {
        noise.fill(&mut content);
        file.write_all(&content)?;
    }
    Ok(())
}

/// Writes all data to the disk, so that a measurement does not include writes of the previous measurement.
pub(crate) fn sync(folder: &Path) -> Result<()> {
    Ok(rustix::fs::syncfs(File::open(folder)?)?)
}

/// Measures a walk that only lists all entries and reads their metadata.
pub(crate) fn stat_walk(folder: &Path) -> Result<Duration> {
    fn walk(folder: &Path) -> Result<u64> {
        let mut entries = 0;
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            entries += 1;
            if entry.metadata()?.is_dir() {
                entries += walk(&entry.path())?;
            }
        }
        Ok(entries)
    }
    let start = Instant::now();
    walk(folder)?;
    Ok(start.elapsed())
}

/// Copies the files of a folder on the same disk, and waits until they are written.
pub(crate) fn read_and_write(from: &Path, to: &Path) -> Result<Duration> {
    let start = Instant::now();
    let mut buffer = vec![0; MIB];
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (mut source, mut target) = (File::open(entry.path())?, File::create(to.join(entry.file_name()))?);
        loop {
            match source.read(&mut buffer)? {
                0 => break,
                length => target.write_all(&buffer[..length])?,
            }
        }
    }
    sync(to)?;
    Ok(start.elapsed())
}

/// Reads the files of a folder from the disk itself, all at the same time.
pub(crate) fn read_back(folder: &Path) -> Result<Duration> {
    const SECTOR_BYTES: usize = 4096;
    let read = |path: PathBuf| -> Result<()> {
        let mut file = File::from(rustix::fs::open(path, OFlags::RDONLY | OFlags::DIRECT, Mode::empty())?);
        let mut buffer = vec![0; MIB + SECTOR_BYTES];
        let aligned = buffer.as_ptr().align_offset(SECTOR_BYTES);
        while file.read(&mut buffer[aligned..aligned + MIB])? > 0 {}
        Ok(())
    };
    let start = Instant::now();
    std::thread::scope(|scope| {
        let readers = Vec::from_iter(fs::read_dir(folder)?.map(|entry| scope.spawn(move || read(entry?.path()))));
        readers.into_iter().try_for_each(|reader| reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })?;
    Ok(start.elapsed())
}

/// The disk space that the files in a folder use.
pub(crate) fn allocated(folder: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(folder)? {
        bytes += entry?.metadata()?.blocks() * 512;
    }
    Ok(bytes)
}
