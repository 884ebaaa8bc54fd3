//! A fast hash of short texts and numbers, equal on every machine.
//!
//! It is used for maps that are never iterated, and for the ledger's digest. No decision depends on it, and it does not resist an attacker
//! who searches for collisions.

use std::hash::{BuildHasherDefault, Hasher};

use crate::model::{Name, Owner};

/// Two odd numbers with evenly mixed bits: the binary digits of pi and of e.
const SEED: u64 = 0x243f_6a88_85a3_08d3;
const MULTIPLIER: u64 = 0xb7e1_5162_8aed_2a6b;

/// Multiplies two numbers to 128 bits, and combines the two halves with XOR.
fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    (product as u64) ^ ((product >> 64) as u64)
}

/// Adds a word to a hash.
pub(crate) fn mix(hash: u64, word: u64) -> u64 {
    fold(hash ^ word, MULTIPLIER)
}

/// The hash of some bytes.
fn of_bytes(bytes: &[u8]) -> u64 {
    let mut hasher = FoldHasher::default();
    hasher.write(bytes);
    hasher.finish()
}

/// The hash of a tenant's name.
pub(super) fn of_name(name: &Name) -> u64 {
    of_bytes(name.as_bytes())
}

/// The hash of an owner.
pub(super) fn of_owner(owner: &Owner) -> u64 {
    of_bytes(owner.as_bytes())
}

/// The hasher's state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FoldHasher(u64);

impl Default for FoldHasher {
    fn default() -> Self {
        Self(SEED)
    }
}

impl Hasher for FoldHasher {
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.0 = mix(self.0, u64::from_le_bytes(*word));
        }
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        self.0 = mix(self.0, u64::from_le_bytes(last) ^ ((bytes.len() as u64) << 56));
    }

    fn write_u8(&mut self, value: u8) {
        self.write_u64(u64::from(value));
    }

    fn write_u32(&mut self, value: u32) {
        self.write_u64(u64::from(value));
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = mix(self.0, value);
    }

    fn write_usize(&mut self, value: usize) {
        self.write_u64(value as u64);
    }

    fn finish(&self) -> u64 {
        // Mix once more, because maps use the low bits first.
        fold(self.0, SEED | 1)
    }
}

/// Makes [`FoldHasher`]s.
pub(crate) type BuildFold = BuildHasherDefault<FoldHasher>;
