//! Digests of 64 bits, equal on every machine and in every version. The digest of a collection is the wrapping sum of the digests of its
//! entries. So it does not depend on the order of the entries, and after a change only the changed entry is hashed again.
//!
//! Digests detect replicas whose states differ. They do not resist an attacker who searches for collisions.

use serde::Serialize;

use crate::codec;

/// Two odd numbers with evenly mixed bits: the fractional digits of pi.
const SEED: u64 = 0x243f_6a88_85a3_08d3;
const FOLD: u64 = 0x1319_8a2e_0370_7345;

/// The kind of data in a digest. Equal bytes of different kinds have different digests. The number of a kind never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tag {
    Tenant,
    Cluster,
    Pool,
    Class,
    Policy,
    Request,
    Generation,
    Principal,
    Scalars,
    /// An entry of a map in [`crate::state::Records`], with the map's tag.
    Record(u8),
    ClusterGrowth,
}

impl Tag {
    fn number(self) -> u64 {
        match self {
            Self::Tenant => 1,
            Self::Cluster => 2,
            Self::Pool => 3,
            Self::Class => 4,
            Self::Policy => 5,
            Self::Request => 6,
            Self::Generation => 7,
            Self::Principal => 8,
            Self::Scalars => 9,
            Self::Record(number) => number.into(),
            Self::ClusterGrowth => 15,
        }
    }
}

fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    (product as u64) ^ ((product >> 64) as u64)
}

/// The digest of some bytes.
pub(super) fn of_bytes(tag: Tag, bytes: &[u8]) -> u64 {
    let mut hash = SEED ^ tag.number();
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        hash = fold(hash ^ u64::from_le_bytes(*word), FOLD);
    }
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    hash = fold(hash ^ u64::from_le_bytes(last), FOLD ^ SEED);
    fold(hash ^ bytes.len() as u64, FOLD)
}

/// The digest of some numbers.
pub(crate) fn of_words(tag: Tag, words: &[u64]) -> u64 {
    let mut hash = SEED ^ tag.number();
    for word in words {
        hash = fold(hash ^ word, FOLD);
    }
    fold(hash ^ words.len() as u64, FOLD)
}

/// The digest of a value, as [`crate::codec`] encodes it.
pub(crate) fn of<T: Serialize>(tag: Tag, thing: &T) -> u64 {
    let mut bytes = Vec::with_capacity(512);
    codec::write(thing, &mut bytes);
    of_bytes(tag, &bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_of_different_kinds_lengths_and_positions_differ() {
        let mut seen = std::collections::BTreeSet::new();
        for tag in [Tag::Tenant, Tag::Cluster, Tag::Request] {
            for len in 0..40 {
                assert!(seen.insert(of_bytes(tag, &vec![0; len])), "{tag:?} {len}");
                for position in 0..len {
                    let mut bytes = vec![0; len];
                    bytes[position] = 1;
                    assert!(seen.insert(of_bytes(tag, &bytes)), "{tag:?} {len} {position}");
                }
            }
        }
    }
}
