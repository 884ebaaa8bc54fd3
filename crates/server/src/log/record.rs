//! The format of a log in a storage engine: runs of entries and one head. Each value has a checksum.
//!
//! The entries of one write form a *run*. A run is encoded as a whole, and then split into values that are small enough for the storage engine. Each
//! write also replaces the *head*, which contains the hard state, the first and last index, and a sum over the checksums of all values. The sum
//! reveals missing, outdated and surplus values.

use roadstead_consensus::interface::{HardState, LogEntry};

use super::store::{Key, MAX_VALUE_BYTES};

/// The version of the format.
const FORMAT: u8 = 1;
/// The key of the head, which is before all runs.
pub(super) const HEAD_KEY: &[u8] = b"h";
/// The first byte of the keys of runs.
const RUN_PREFIX: u8 = b'r';
/// The size of a part's header in bytes: checksum, format, sequence, number of parts.
const PART_HEADER_BYTES: usize = 4 + 1 + 8 + 4;
/// The size of an encoded head in bytes.
const HEAD_BYTES: usize = 4 + 1 + 8 * 9;

/// The hard state, and the expected content of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Head {
    /// The number of the change that wrote this head. All values of one change contain the same number.
    pub(super) sequence: u64,
    /// Raft's hard state.
    pub(super) hard_state: HardState,
    /// The index of the last deleted entry. Values may still contain entries up to this index, which are ignored.
    pub(super) compacted: u64,
    /// The term of the entry at `compacted`; 0 if unknown.
    pub(super) compacted_term: u64,
    /// The index of the last entry; equal to `compacted` if there are no entries.
    pub(super) last: u64,
    /// The number of values, not counting the head.
    pub(super) values: u64,
    /// The exclusive or of [`fingerprint`] over all values without the head.
    pub(super) sum: u64,
}

impl Head {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(HEAD_BYTES);
        body.extend_from_slice(&[0; 4]);
        body.push(FORMAT);
        let HardState { term, vote, commit } = self.hard_state;
        for number in [self.sequence, term, vote, commit, self.compacted, self.compacted_term, self.last, self.values, self.sum] {
            body.extend_from_slice(&number.to_le_bytes());
        }
        seal(HEAD_KEY, &mut body);
        body
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, String> {
        let body = unseal(HEAD_KEY, value)?;
        if body.len() != HEAD_BYTES - 5 {
            return Err("the head has the wrong length".to_owned());
        }
        let mut numbers = body.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        let mut next = || numbers.next().expect("the length was checked");
        Ok(Self {
            sequence: next(),
            hard_state: HardState { term: next(), vote: next(), commit: next() },
            compacted: next(),
            compacted_term: next(),
            last: next(),
            values: next(),
            sum: next(),
        })
    }
}

/// One decoded value of a run.
pub(super) struct Part<'a> {
    /// The number of the change that wrote this value.
    pub(super) sequence: u64,
    /// The number of values of the run.
    pub(super) parts: u32,
    /// This part of the encoded entries.
    pub(super) payload: &'a [u8],
}

/// Encodes a run as values with their keys.
pub(super) fn encode_run(sequence: u64, entries: &[LogEntry]) -> Vec<(Key, Vec<u8>)> {
    let size: usize = entries.iter().map(|entry| entry.bytes.len() + 12).sum();
    let mut payload = Vec::with_capacity(size);
    for entry in entries {
        let len = u32::try_from(entry.bytes.len()).expect("entries are smaller than 4 GiB");
        payload.extend_from_slice(&entry.term.to_le_bytes());
        payload.extend_from_slice(&len.to_le_bytes());
        payload.extend_from_slice(&entry.bytes);
    }
    let first = entries.first().map_or(0, |entry| entry.index);
    let chunks = payload.chunks(MAX_VALUE_BYTES - PART_HEADER_BYTES);
    let parts = u32::try_from(chunks.len()).expect("a run has fewer than 2^32 parts");
    let mut values = Vec::with_capacity(chunks.len());
    for (part, chunk) in (0..).zip(chunks) {
        let key = run_key(first, part);
        let mut value = Vec::with_capacity(PART_HEADER_BYTES + chunk.len());
        value.extend_from_slice(&[0; 4]);
        value.push(FORMAT);
        value.extend_from_slice(&sequence.to_le_bytes());
        value.extend_from_slice(&parts.to_le_bytes());
        value.extend_from_slice(chunk);
        seal(&key, &mut value);
        values.push((key, value));
    }
    values
}

/// Decodes one value of a run.
pub(super) fn decode_part<'a>(key: &[u8], value: &'a [u8]) -> Result<Part<'a>, String> {
    let body = unseal(key, value)?;
    let (sequence, rest) = body.split_first_chunk::<8>().ok_or("a value is too short")?;
    let (parts, payload) = rest.split_first_chunk::<4>().ok_or("a value is too short")?;
    Ok(Part { sequence: u64::from_le_bytes(*sequence), parts: u32::from_le_bytes(*parts), payload })
}

/// Decodes the entries of a run that begins at index `first`.
pub(super) fn decode_run(first: u64, mut payload: &[u8]) -> Result<Vec<LogEntry>, String> {
    let mut entries = Vec::new();
    let mut index = first;
    while !payload.is_empty() {
        let (term, rest) = payload.split_first_chunk::<8>().ok_or("a run ends within an entry")?;
        let (len, rest) = rest.split_first_chunk::<4>().ok_or("a run ends within an entry")?;
        let len = u32::from_le_bytes(*len) as usize;
        if rest.len() < len {
            return Err("a run ends within an entry".to_owned());
        }
        let (bytes, rest) = rest.split_at(len);
        entries.push(LogEntry { index, term: u64::from_le_bytes(*term), bytes: bytes.to_vec() });
        index += 1;
        payload = rest;
    }
    Ok(entries)
}

pub(super) fn run_key(first: u64, part: u32) -> Key {
    let mut key = Vec::with_capacity(13);
    key.push(RUN_PREFIX);
    key.extend_from_slice(&first.to_be_bytes());
    key.extend_from_slice(&part.to_be_bytes());
    key
}

/// The first index and the number of the part that a key contains.
pub(super) fn parse_run_key(key: &[u8]) -> Result<(u64, u32), String> {
    let [RUN_PREFIX, rest @ ..] = key else { return Err("it contains a value of an unknown kind".to_owned()) };
    let (first, rest) = rest.split_first_chunk::<8>().ok_or("a key is too short")?;
    let part = <[u8; 4]>::try_from(rest).map_err(|_| "a key has the wrong length")?;
    Ok((u64::from_be_bytes(*first), u32::from_be_bytes(part)))
}

/// A hash of a value's key and checksum, for the head's sum. The last steps are the finaliser of splitmix64.
pub(super) fn fingerprint(key: &[u8], value: &[u8]) -> u64 {
    let checksum = value.first_chunk::<4>().map_or(0, |bytes| u32::from_le_bytes(*bytes));
    let mut mixed = u64::from(checksum) << 32 | u64::from(crc32fast::hash(key));
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

fn checksum(key: &[u8], body: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(body);
    hasher.finalize().to_le_bytes()
}

/// Sets the checksum at the start of a value, over its key and the rest of the value.
fn seal(key: &[u8], value: &mut [u8]) {
    let sum = checksum(key, &value[4..]);
    value[..4].copy_from_slice(&sum);
}

/// Checks the checksum and the format of a value, and returns the rest.
fn unseal<'a>(key: &[u8], value: &'a [u8]) -> Result<&'a [u8], String> {
    let (found, rest) = value.split_first_chunk::<4>().ok_or("a value is too short")?;
    if checksum(key, rest) != *found {
        return Err("the checksum of a value does not match".to_owned());
    }
    match rest.split_first() {
        Some((&FORMAT, body)) => Ok(body),
        Some((format, _)) => Err(format!("it has format {format}, but this version supports format {FORMAT} only: upgrade this replica")),
        None => Err("a value is too short".to_owned()),
    }
}
