//! Keeps a long list in a temporary file instead of in memory.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::marker::PhantomData;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A list in a temporary file. The list is written once, and can then be read several times.
pub(crate) struct Spool<T> {
    file: Direction,
    buffer: Vec<u8>,
    items: PhantomData<T>,
}

enum Direction {
    Write(BufWriter<File>),
    Read(BufReader<File>),
    /// Temporary value while the file changes from writing to reading.
    Neither,
}

impl<T: Serialize + DeserializeOwned> Spool<T> {
    /// Creates the file and removes its name at once, so that the file is deleted when the process ends.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let file = File::options().create(true).truncate(true).read(true).write(true).open(path)?;
        std::fs::remove_file(path)?;
        Ok(Self { file: Direction::Write(BufWriter::with_capacity(64 << 10, file)), buffer: Vec::new(), items: PhantomData })
    }

    pub(crate) fn write(&mut self, item: &T) -> io::Result<()> {
        let Direction::Write(file) = &mut self.file else { return Err(io::ErrorKind::Unsupported.into()) };
        postcard::to_extend(item, &mut self.buffer).map_err(io::Error::other)?;
        file.write_all(&(self.buffer.len() as u32).to_le_bytes())?;
        file.write_all(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }

    /// Returns to the first item. Afterwards nothing can be written.
    pub(crate) fn rewind(&mut self) -> io::Result<()> {
        self.file = match std::mem::replace(&mut self.file, Direction::Neither) {
            Direction::Write(file) => Direction::Read(BufReader::with_capacity(64 << 10, file.into_inner().map_err(io::Error::from)?)),
            other => other,
        };
        if let Direction::Read(file) = &mut self.file {
            file.rewind()?;
        }
        Ok(())
    }

    /// The next item; `None` after the last item.
    pub(crate) fn read(&mut self) -> io::Result<Option<T>> {
        let Direction::Read(file) = &mut self.file else { return Err(io::ErrorKind::Unsupported.into()) };
        let mut length = [0; 4];
        match file.read_exact(&mut length) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            result => result?,
        }
        self.buffer.resize(u32::from_le_bytes(length) as usize, 0);
        file.read_exact(&mut self.buffer)?;
        let item = postcard::from_bytes(&self.buffer).map_err(io::Error::other);
        self.buffer.clear();
        item.map(Some)
    }
}
