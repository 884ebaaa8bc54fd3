//! Reads many small files from the disk itself with one system call. The kernel then joins the requests for neighbouring files, and
//! notifies the disk only once.
//!
//! This is Linux's older interface for asynchronous reads. Container runtimes forbid `io_uring` by default.

#![allow(unsafe_code, reason = "neither the standard library nor rustix has these system calls")]

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use libc::{SYS_io_destroy, SYS_io_getevents, SYS_io_setup, SYS_io_submit, c_ulong, syscall};

use crate::jobs::SMALL_BYTES;
use crate::read_back::{SECTOR_BYTES, aligned, bypass_cache};

/// The most files in one read. They are all open at the same time.
pub(crate) const MAX_FILES: usize = 32;
/// The room for each file in the buffer.
const SLOT_BYTES: usize = SMALL_BYTES as usize;

/// The kernel's `struct iocb`. The operation 0 reads.
#[repr(C)]
#[derive(Default)]
struct Request {
    slot: u64,
    key_and_flags: u64,
    operation_and_priority: u32,
    file: i32,
    address: u64,
    length: u64,
    offset_and_unused: [u64; 3],
}

/// The kernel's `struct io_event`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Answer {
    slot: u64,
    request: u64,
    /// The number of bytes, or a negative error.
    result: i64,
    unused: i64,
}

/// The queue and the buffer of one thread. Dropping this value takes some hundredths of a second.
pub(crate) struct ReadMany {
    queue: c_ulong,
    buffer: Vec<u8>,
}

impl ReadMany {
    /// `None` if the kernel lacks the interface, or has no room for another queue.
    pub(crate) fn new() -> Option<Self> {
        let mut queue: c_ulong = 0;
        // SAFETY: the kernel writes only `queue`.
        (unsafe { syscall(SYS_io_setup, MAX_FILES, &raw mut queue) } == 0).then(|| Self { queue, buffer: Vec::new() })
    }

    /// Returns the contents of synced small files with these lengths. A file that yields `None` must be read in another way.
    pub(crate) fn read<'f>(&mut self, files: impl Iterator<Item = (&'f OwnedFd, usize)>) -> Vec<Option<&[u8]>> {
        let files = Vec::from_iter(files);
        assert!(files.len() <= MAX_FILES && files.iter().all(|(_, length)| *length <= SLOT_BYTES));
        let buffer = aligned(&mut self.buffer, MAX_FILES * SLOT_BYTES);
        let start = buffer.as_mut_ptr().expose_provenance();
        let request = |(slot, (file, length)): (usize, &(&OwnedFd, usize))| Request {
            slot: slot as u64,
            file: file.as_raw_fd(),
            address: (start + slot * SLOT_BYTES) as u64,
            length: length.next_multiple_of(SECTOR_BYTES) as u64,
            ..Request::default()
        };
        let mut requests = Vec::from_iter(files.iter().enumerate().filter(|(_, (file, _))| bypass_cache(file).is_ok()).map(request));
        let pointers = Vec::from_iter(requests.iter_mut().map(std::ptr::from_mut));
        // SAFETY: each request names its own part of `buffer`, which nothing else uses until the loop below has all answers.
        let submitted = unsafe { syscall(SYS_io_submit, self.queue, pointers.len(), pointers.as_ptr()) };
        let (mut left, mut answers, mut read) = (usize::try_from(submitted).unwrap_or(0), [Answer::default(); MAX_FILES], [-1; MAX_FILES]);
        while left > 0 {
            // SAFETY: `answers` has room for all requests. The last argument means no time limit.
            let count = unsafe { syscall(SYS_io_getevents, self.queue, left, left, answers.as_mut_ptr(), 0_usize) };
            assert!(count >= 0 || io::Error::last_os_error().kind() == io::ErrorKind::Interrupted, "the queue is valid");
            for answer in &answers[..usize::try_from(count).unwrap_or(0)] {
                (read[answer.slot as usize], left) = (answer.result, left - 1);
            }
        }
        let contents = buffer.chunks(SLOT_BYTES).zip(read).zip(files);
        contents.map(|((slot, read), (_, length))| slot.get(..usize::try_from(read).ok()?)?.get(..length)).collect()
    }
}

impl Drop for ReadMany {
    fn drop(&mut self) {
        // SAFETY: this value owns the queue. The call waits for all reads, so the buffer is freed after them.
        unsafe { syscall(SYS_io_destroy, self.queue) };
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn each_file_gets_its_own_content_and_a_short_or_unreadable_file_none() {
        let (folder, mut many) = (tempfile::tempdir_in("/var/tmp").unwrap(), ReadMany::new().unwrap());
        let content = |number: usize| Vec::from_iter((0..number * SLOT_BYTES / (MAX_FILES - 1)).map(|at| (at % 251 + number) as u8));
        let write = |number| {
            let mut file = tempfile::tempfile_in(&folder).unwrap();
            file.write_all(&content(number)).and_then(|()| file.sync_all()).unwrap();
            (OwnedFd::from(file), content(number).len())
        };
        let mut files = Vec::from_iter((0..MAX_FILES).map(write));
        let mut wanted = Vec::from_iter((0..MAX_FILES).map(|number| Some(content(number))));
        let mut read = |files: &[(OwnedFd, usize)]| {
            Vec::from_iter(many.read(files.iter().map(|(file, length)| (file, *length))).into_iter().map(|it| it.map(<[u8]>::to_vec)))
        };
        assert!(read(&files) == wanted);
        (files[3].1, wanted[3]) = (files[3].1 + 1, None);
        // The kernel refuses a file that is only open for writing, and with it all later files.
        files[20].0 = std::fs::File::create(folder.path().join("unreadable")).unwrap().into();
        wanted[20..].fill(None);
        assert!(read(&files) == wanted, "the content of the earlier read must not count");
    }
}
