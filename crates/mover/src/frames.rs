//! The messages between source and target, and how they are framed.
//!
//! A frame consists of the length of the message, the length of the data (4 bytes each, big endian), the message, and the data. The lengths
//! are checked before memory is allocated.

use std::io::{self, Read, Write};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::entry::{Entry, Metadata};
use crate::storable::Storable;
use crate::{CopyKey, Root, Round};

/// Version of the protocol. Source and target must have the same version.
pub(crate) const VERSION: u32 = 1;
/// Revision of this version, which adds to the protocol without changing it. The revision is the data of the frame with `Hello`; a mover of
/// revision 0 sends no data and ignores it. Both sides use the lower revision. Revision 1 adds `Storage`, `Confirm`, and the answer to `Done`.
pub(crate) const REVISION: u8 = 1;
/// Marks a failure as [`Error::Unstorable`](crate::Error::Unstorable).
pub(crate) const UNSTORABLE: &[u8] = &[1];
/// Maximum size of a message. Most of this size is for the extended attributes of a file.
const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// Maximum size of the data in one frame.
pub(crate) const MAX_DATA_BYTES: usize = 256 << 10;

/// A message between source and target. `volume` is the position of the volume in the list of all volumes, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Message {
    /// The first message on each connection, sent by both sides. `session` identifies the round; the source chooses it. A lane is an
    /// additional connection of a round, which carries only file content.
    Hello { version: u32, key: CopyKey, is_source: bool, session: Uuid, is_lane: bool, volumes: Vec<String> },
    /// Either side: the round has failed for this reason. The frame's data is [`UNSTORABLE`] or empty.
    Failed { reason: String },

    /// Source: a round begins.
    Begin { round: Round },
    /// Target: the root of its volumes before the round.
    State { root: Root },
    /// Source: requests the records of all entries that the target has.
    SendInventory,
    /// Target: the record of an entry. If `has_blocks` is true, `Hashes` messages with the hashes of the entry's blocks follow.
    Inventory { volume: u16, entry: Entry, links: u64, hash: [u8; 32], has_blocks: bool },
    /// Target: hashes of blocks, 32 bytes each, in the frame's data. Blocks without a hash are holes.
    Hashes { first_block: u64 },
    /// Target: end of the records.
    InventoryEnd,

    /// Source: the number of additional connections, and the number of entries and bytes that may have to be sent.
    Plan { lanes: u8, files: u64, bytes: u64 },
    /// Source: keep the file in the stash under the number `slot`, because its name changes.
    Stash { volume: u16, path: Vec<u8>, slot: u64 },
    /// Source: create a folder. A `Metadata` message for the folder follows later.
    Folder { volume: u16, path: Vec<u8> },
    /// Source: create a symbolic link, pipe, socket or device.
    Node { volume: u16, entry: Entry },
    /// Source: create or resize a large file. `Patch` and `Metadata` messages for the file follow.
    Prepare { volume: u16, path: Vec<u8>, base: Base, size: u64 },
    /// Source: create or change a small file. If `has_content` is true, the frame's data is the whole content. Otherwise `base` already has
    /// the right content.
    File { volume: u16, path: Vec<u8>, base: Base, metadata: Metadata, has_content: bool },
    /// Source: change parts of a large file. The frame's data contains the content of all pieces with `Fill::Data`, in order.
    Patch { volume: u16, path: Vec<u8>, pieces: Vec<Piece> },
    /// Source: create a hard link to the file `of`.
    Link { volume: u16, path: Vec<u8>, of: Vec<u8> },
    /// Source: delete the entry, with everything below it.
    Remove { volume: u16, path: Vec<u8> },
    /// Source: set the metadata of a folder or a large file.
    Metadata { volume: u16, path: Vec<u8>, metadata: Metadata },
    /// Source: asks the target to open the additional connections and to answer with `Working`. The answer confirms that the target has
    /// processed all earlier messages on this connection.
    Sync,
    /// Source: last message on an additional connection.
    LaneEnd,
    /// Source: wait until all additional connections have ended.
    Join,
    /// Source: everything was sent. Verify the volumes.
    Finish,

    /// Either side: still working. Sent regularly, so that the other side does not time out. Also the target's answer to `Sync`.
    Working,
    /// Target: the round is complete. `root` is the root of the data on the target's disk.
    /// The source answers with `Finish` if its own root is the same. Otherwise it requests the inventory, and reports the first difference.
    Done { root: Root },
    /// Target: what each volume can store. Precedes `State`.
    Storage { volumes: Vec<Offer> },
    /// Source: asks the target to answer with `Working` when it has processed all earlier messages.
    Confirm,
}

/// What the target reports about one of its volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) storable: Storable,
    /// Whether every file can be hard-linked into the stash. A hard link cannot leave its subvolume.
    pub(crate) can_stash: bool,
    /// Whether the volume has a marker file of its own.
    pub(crate) is_marked: bool,
}

/// The file on the target that the new content is written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Base {
    /// The file that has this path at present.
    Current,
    /// The file that was stashed under this number.
    Stashed(u64),
    /// A new, empty file.
    New,
}

/// A part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Piece {
    pub(crate) offset: u64,
    pub(crate) length: u32,
    pub(crate) fill: Fill,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Fill {
    Data,
    /// Zeros that are allocated on the disk.
    Zeros,
    Hole,
}

/// Writes a frame.
pub(crate) fn write(to: &mut impl Write, message: &Message, data: &[u8]) -> io::Result<()> {
    let encoded = postcard::to_vec(message).map_err(io::Error::other)?;
    if encoded.len() > MAX_MESSAGE_BYTES || data.len() > MAX_DATA_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "an entry's metadata is larger than a message may be"));
    }
    let length = |part: &[u8]| u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes();
    to.write_all(&length(&encoded))?;
    to.write_all(&length(data))?;
    to.write_all(&encoded)?;
    to.write_all(data)
}

/// Reads a frame, and returns its message. The frame's data replaces the content of `data`.
pub(crate) fn read(from: &mut impl Read, data: &mut Vec<u8>) -> io::Result<Message> {
    let invalid = |problem: &'static str| io::Error::new(io::ErrorKind::InvalidData, problem);
    let mut length = || -> io::Result<usize> {
        let mut bytes = [0; 4];
        from.read_exact(&mut bytes)?;
        Ok(u32::from_be_bytes(bytes) as usize)
    };
    let (message_bytes, data_bytes) = (length()?, length()?);
    if message_bytes > MAX_MESSAGE_BYTES || data_bytes > MAX_DATA_BYTES {
        return Err(invalid("a frame is larger than allowed"));
    }
    data.resize(message_bytes, 0);
    from.read_exact(data)?;
    let (message, rest) = postcard::take_from_bytes(data).map_err(|_| invalid("a message cannot be decoded"))?;
    if !rest.is_empty() {
        return Err(invalid("a message is longer than its content"));
    }
    data.resize(data_bytes, 0);
    from.read_exact(data)?;
    Ok(message)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_frame_survives_the_way() {
        let message = Message::Remove { volume: 3, path: b"a\xff".to_vec() };
        let mut bytes = Vec::new();
        write(&mut bytes, &message, b"data").unwrap();
        let mut data = Vec::new();
        assert_eq!(read(&mut &bytes[..], &mut data).unwrap(), message);
        assert_eq!(data, b"data");
    }

    #[test]
    fn a_frame_that_is_too_large_is_refused_before_it_is_read() {
        let lengths = [(MAX_MESSAGE_BYTES as u32 + 1).to_be_bytes(), 0u32.to_be_bytes()].concat();
        assert_eq!(read(&mut &lengths[..], &mut Vec::new()).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    proptest! {
        /// The length prefixes are correct, so that the decoder receives the random bytes.
        #[test]
        fn noise_is_no_message_or_a_harmless_one(noise in proptest::collection::vec(any::<u8>(), 0..200)) {
            let bytes = [&(noise.len() as u32).to_be_bytes()[..], &[0; 4], &noise].concat();
            if let Ok(message) = read(&mut &bytes[..], &mut Vec::new()) {
                let mut again = Vec::new();
                write(&mut again, &message, &[]).unwrap();
                prop_assert_eq!(read(&mut &again[..], &mut Vec::new()).unwrap(), message);
            }
        }
    }
}
