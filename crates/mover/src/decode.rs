//! Feeds arbitrary bytes to the decoders of the protocol, for property tests and fuzzers.

use std::io::Read;

use crate::entry::is_valid_path;
use crate::frames::{self, Message};
use crate::pack::Unpacker;

/// Decodes `bytes` in three ways: as packets, as frames, and as the message of one frame. Returns the number of messages that were decoded.
///
/// # Panics
/// A decoder has a bug: it panics, or a message changes when it is encoded and decoded again.
#[doc(hidden)]
pub fn decode_frames(bytes: &[u8]) -> usize {
    let framed = [&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes()[..], &[0; 4], bytes].concat();
    Unpacker::new(bytes).map_or(0, read_all) + read_all(bytes) + read_all(&framed[..])
}

fn read_all(mut stream: impl Read) -> usize {
    let (mut count, mut data, mut data_again) = (0, Vec::new(), Vec::new());
    while let Ok(message) = frames::read(&mut stream, &mut data) {
        let mut encoded = Vec::new();
        frames::write(&mut encoded, &message, &data).expect("a message that was read fits into a frame");
        let again = frames::read(&mut &encoded[..], &mut data_again).expect("a frame that was written can be read");
        assert!(again == message && data_again == data, "{message:?} became {again:?}");
        match message {
            Message::Remove { path, .. } if is_valid_path(&path) => {
                assert!(!path.starts_with(b"/") && path.split(|byte| *byte == b'/').all(|name| name != b".."), "{path:?}");
            }
            // The source computes with the limits that the target reports.
            Message::Storage { volumes } => {
                for (offer, modified_s) in volumes.iter().zip([i64::MIN, -1, i64::MAX].into_iter().cycle()) {
                    let (kind, mut metadata) = (crate::entry::Kind::Folder, crate::entry::Metadata { modified_s, ..Default::default() });
                    offer.storable.reduce(b"a", &kind, &mut metadata);
                    let _refusal = offer.storable.check(b"a", &kind, &metadata);
                }
            }
            _ => {}
        }
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::entry::{Entry, Kind, Metadata};
    use crate::frames::{Base, Fill, Offer, Piece};
    use crate::pack::Packer;
    use crate::storable::Storable;

    /// Valid frames, and the same frames in a compressed packet.
    fn valid() -> [Vec<u8>; 2] {
        let (path, mut frames, mut packet) = (b"a/b".to_vec(), Vec::new(), Vec::new());
        let metadata = Metadata { attributes: vec![(b"user.a".to_vec(), vec![7; 200])], ..Metadata::default() };
        let entry = Entry { path: path.clone(), kind: Kind::HardLink { of: b"a".to_vec() }, metadata: metadata.clone() };
        for message in [
            Message::Storage { volumes: vec![Offer { storable: Storable::ALL, can_stash: true, is_marked: false }] },
            Message::Inventory { volume: 0, entry, links: 2, hash: [1; 32], has_blocks: true },
            Message::File { volume: 1, path: path.clone(), base: Base::Stashed(9), metadata, has_content: true },
            Message::Patch { volume: 0, path: path.clone(), pieces: vec![Piece { offset: 1 << 40, length: 4, fill: Fill::Data }] },
            Message::Remove { volume: 0, path },
        ] {
            frames::write(&mut frames, &message, b"data").unwrap();
        }
        assert!(Packer::new().unwrap().send(&frames, &mut packet, None).unwrap() < frames.len());
        [frames, packet]
    }

    #[test]
    fn valid_frames_and_packets_are_decoded() {
        assert_eq!(valid().map(|bytes| decode_frames(&bytes)), [5, 5]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes in vec(any::<u8>(), 0..400)) {
            decode_frames(&bytes);
        }

        #[test]
        fn mutated_frames_and_packets_cause_no_panic(changes in vec(any::<(prop::sample::Index, u8)>(), 1..6)) {
            for mut bytes in valid() {
                for (at, byte) in &changes {
                    *at.get_mut(&mut bytes) = *byte;
                }
                decode_frames(&bytes);
            }
        }
    }
}
