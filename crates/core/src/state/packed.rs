//! The stored form of a tenant and its history: encoded bytes, as in a snapshot. There may be a million tenants, and few of them are read
//! often. Encoded tenants need only a third of the memory, and can be copied from a snapshot as they are.

use std::sync::Arc;

use super::digest::{self, Tag};
use super::facts::Facts;
use super::history::History;
use crate::codec::{self, CodecError};
use crate::model::Tenant;

const VALID: &str = "packed by this process, or checked when it was read";

/// The length of the encoded tenant (`u32` LE), then the same bytes as in a snapshot: the encoded tenant, the length of the history, and
/// the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Packed(Arc<[u8]>);

/// The number of bytes for the length of the encoded tenant.
const LENGTH: usize = 4;

impl Packed {
    /// Packs a tenant.
    pub(crate) fn new(tenant: &Tenant, history: &History) -> Self {
        let mut bytes = Vec::with_capacity(512);
        bytes.extend_from_slice(&[0; LENGTH]);
        codec::write(tenant, &mut bytes);
        let length = length(bytes.len() - LENGTH);
        codec::write(history.as_bytes(), &mut bytes);
        bytes[..LENGTH].copy_from_slice(&length);
        Self(bytes.into())
    }

    /// Reads and checks a packed tenant at the beginning of a snapshot's bytes. Returns the tenant, the parts that the indexes need, and
    /// the remaining bytes.
    ///
    /// # Errors
    /// If the bytes do not begin with a packed tenant.
    pub(super) fn read_prefix(bytes: &[u8]) -> Result<(Self, Facts<'_>, &[u8]), CodecError> {
        let (facts, after) = codec::read_prefix::<Facts<'_>>(bytes)?;
        let (history, rest) = codec::read_prefix::<&[u8]>(after)?;
        if !History::is_valid(history) {
            return Err(codec::malformed("a tenant's history"));
        }
        let length = length(bytes.len() - after.len());
        let packed = [&length, &bytes[..bytes.len() - rest.len()]].concat();
        Ok((Self(packed.into()), facts, rest))
    }

    /// The bytes for a snapshot.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0[LENGTH..]
    }

    pub(crate) fn tenant(&self) -> Tenant {
        codec::read_prefix(self.parts().0).expect(VALID).0
    }

    /// The history of the tenant.
    pub(crate) fn history(&self) -> History {
        History::from_bytes(self.parts().1).expect(VALID)
    }

    /// The digest of the tenant and its history.
    pub(crate) fn digest(&self) -> u64 {
        let (tenant, history) = self.parts();
        digest::of_bytes(Tag::Tenant, &[tenant, history].concat())
    }

    /// The bytes of the tenant, and the bytes of its history.
    fn parts(&self) -> (&[u8], &[u8]) {
        let (length, bytes) = self.0.split_first_chunk::<LENGTH>().expect(VALID);
        let (tenant, rest) = bytes.split_at(u32::from_le_bytes(*length) as usize);
        (tenant, codec::read_prefix(rest).expect(VALID).0)
    }
}

fn length(bytes: usize) -> [u8; LENGTH] {
    u32::try_from(bytes).expect("a tenant is far below 4 GiB").to_le_bytes()
}
