//! The encoding of log entries, requests and snapshots. It has a version and a checksum, and does not depend on the API's protocol buffers.
//!
//! Every record is `version: u16 LE, crc32: u32 LE over the body, body: postcard`. New enum variants are added only at the end. The fields
//! of a struct never change: a struct with other fields becomes a new variant of its enum (docs/decisions/0002-postcard-formats.md).

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::model::{Ask, Batch, MAX_REASON_BYTES, Outcome, Request, approval};

/// The maximum size of a snapshot's chunk, in bytes. The log and the network accept chunks of this size.
pub const MAX_CHUNK_BYTES: usize = 96 << 10;

/// The newest format that this version writes and reads.
const VERSION: u16 = 1;
/// Number of bytes before the body: version and checksum.
pub(crate) const HEADER: usize = 6;

/// Why bytes could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The checksum does not match: the bytes are damaged.
    #[error("damaged: checksum {found:08x}, expected {expected:08x}")]
    Checksum {
        /// The checksum of the bytes.
        found: u32,
        /// The checksum in the record.
        expected: u32,
    },
    /// The bytes were written by a newer version.
    #[error("written in format {found}; this build reads up to {supported}: upgrade it")]
    Version {
        /// Format of the bytes.
        found: u16,
        /// The newest supported format.
        supported: u16,
    },
    /// Any other problem.
    #[error("damaged: {what}")]
    Malformed {
        /// The problem.
        what: String,
    },
}

pub(crate) fn malformed(what: impl Into<String>) -> CodecError {
    CodecError::Malformed { what: what.into() }
}

/// Encodes the content of a log entry.
#[must_use]
pub fn encode_batch(batch: &Batch) -> Vec<u8> {
    record(batch, 64 + batch.commands.len() * 320)
}

/// Decodes the content of a log entry.
///
/// # Errors
/// If the bytes were not written by [`encode_batch`] of this or an older version.
pub fn decode_batch(bytes: &[u8]) -> Result<Batch, CodecError> {
    read_record(bytes)
}

/// Encodes a request, to forward it to the leader.
#[must_use]
pub fn encode_request(request: &Request) -> Vec<u8> {
    record(request, 512)
}

/// Decodes a request.
///
/// # Errors
/// If the bytes were not written by [`encode_request`] of this or an older version.
pub fn decode_request(bytes: &[u8]) -> Result<Request, CodecError> {
    read_record(bytes)
}

/// About how many bytes a request takes in a log entry, when the leader has made a command of it.
#[must_use]
pub fn bytes_in_entry(request: &Request) -> usize {
    let decided = match request.ask {
        // The command lists the tenants, each with its epoch.
        Ask::AllowRemovals { count, .. } => 16 * (count as usize).min(approval::MAX_TENANTS),
        _ => MAX_REASON_BYTES,
    };
    decided + postcard::serialized_size(request).expect("our own types always encode")
}

/// Encodes an outcome, to answer a forwarded request.
#[must_use]
pub fn encode_outcome(outcome: &Outcome) -> Vec<u8> {
    record(outcome, 64)
}

/// Decodes an outcome.
///
/// # Errors
/// If the bytes were not written by [`encode_outcome`] of this or an older version.
pub fn decode_outcome(bytes: &[u8]) -> Result<Outcome, CodecError> {
    read_record(bytes)
}

/// Encodes a value as a record.
fn record<T: Serialize>(thing: &T, capacity: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER + capacity);
    bytes.extend_from_slice(&[0; HEADER]);
    write(thing, &mut bytes);
    seal(&mut bytes);
    bytes
}

/// Writes the header of a record whose body is complete.
pub(crate) fn seal(bytes: &mut [u8]) {
    let checksum = crc32fast::hash(&bytes[HEADER..]);
    bytes[..2].copy_from_slice(&VERSION.to_le_bytes());
    bytes[2..HEADER].copy_from_slice(&checksum.to_le_bytes());
}

/// Checks the header of a record, and returns its body.
pub(crate) fn open(bytes: &[u8]) -> Result<&[u8], CodecError> {
    let [v0, v1, c0, c1, c2, c3, body @ ..] = bytes else {
        return Err(malformed(format!("{} bytes are too few for a record", bytes.len())));
    };
    let version = u16::from_le_bytes([*v0, *v1]);
    if version > VERSION {
        return Err(CodecError::Version { found: version, supported: VERSION });
    }
    if version == 0 {
        return Err(malformed("format 0 was never written"));
    }
    let expected = u32::from_le_bytes([*c0, *c1, *c2, *c3]);
    let found = crc32fast::hash(body);
    if found != expected {
        return Err(CodecError::Checksum { found, expected });
    }
    Ok(body)
}

fn read_record<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    let (thing, rest) = read_prefix(open(bytes)?)?;
    if rest.is_empty() { Ok(thing) } else { Err(malformed(format!("{} bytes too many", rest.len()))) }
}

/// Encodes a value with postcard, and appends it to the bytes.
pub(crate) fn write<T: Serialize + ?Sized>(thing: &T, bytes: &mut Vec<u8>) {
    postcard::to_extend(thing, bytes).expect("our own types always encode");
}

/// Reads a postcard value at the beginning of the bytes. Returns the value and the remaining bytes.
pub(crate) fn read_prefix<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), CodecError> {
    postcard::take_from_bytes(bytes).map_err(|error| malformed(error.to_string()))
}
