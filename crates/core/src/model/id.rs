//! Names and numbers that identify tenants, clusters, requests and log entries.
//!
//! People use names; the log and dense arrays use numbers. Tenants' uids and revisions contain the incarnation, so that no uid and no
//! revision is reused after a restore.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::text::Text;

/// The maximum length of a name of a tenant, cluster, pool or class: the length of a DNS label (RFC 1123).
pub const MAX_NAME_LEN: usize = 63;
/// The maximum length of the name of an owner or a principal.
pub const MAX_OWNER_LEN: usize = 253;

const LABEL_RULE: &str = "use a-z, 0-9 and '-', beginning and ending with a letter or digit";
const OWNER_RULE: &str = "use letters, digits and any of - _ . @ : /";

/// A DNS label (RFC 1123): 1 to 63 characters of `a-z`, `0-9` and `-`. The first and the last character are letters or digits.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Name(Text);

/// An organisation, or the identity in a certificate: 1 to 253 characters of `a-z A-Z 0-9 - _ . @ : /`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Owner(Text);

/// Why a name is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("must not be empty")]
    Empty,
    #[error("has {len} characters, at most {max} are allowed")]
    TooLong {
        /// Number of characters.
        len: usize,
        /// The maximum number of characters.
        max: usize,
    },
    /// The name has a character that is not allowed.
    #[error("{found:?} at position {position} is not allowed: {allowed}")]
    Character {
        /// The first character that is not allowed.
        found: char,
        /// Position of the character, from 0.
        position: usize,
        /// The rule for allowed characters.
        allowed: &'static str,
    },
}

impl Name {
    /// Checks a name.
    ///
    /// # Errors
    /// A [`NameError`] with the invalid character or length.
    pub fn new(text: &str) -> Result<Self, NameError> {
        check_length(text, MAX_NAME_LEN)?;
        let last = text.len() - 1;
        for (position, found) in text.char_indices() {
            let inner = position != 0 && position != last;
            let legal = found.is_ascii_lowercase() || found.is_ascii_digit() || (inner && found == '-');
            if !legal {
                return Err(NameError::Character { found, position, allowed: LABEL_RULE });
            }
        }
        Ok(Self(Text::from(text)))
    }
}

impl Owner {
    /// Checks an owner.
    ///
    /// # Errors
    /// A [`NameError`] with the invalid character or length.
    pub fn new(text: &str) -> Result<Self, NameError> {
        check_length(text, MAX_OWNER_LEN)?;
        for (position, found) in text.char_indices() {
            if !(found.is_ascii_alphanumeric() || "-_.@:/".contains(found)) {
                return Err(NameError::Character { found, position, allowed: OWNER_RULE });
            }
        }
        Ok(Self(Text::from(text)))
    }
}

fn check_length(text: &str, max: usize) -> Result<(), NameError> {
    match text.len() {
        0 => Err(NameError::Empty),
        len if len > max => Err(NameError::TooLong { len, max }),
        _ => Ok(()),
    }
}

macro_rules! text_like {
    ($type:ty) => {
        impl $type {
            /// The value as text.
            #[must_use]
            pub fn as_str(&self) -> &str {
                self.0.as_str()
            }

            pub(crate) fn as_bytes(&self) -> &[u8] {
                self.0.as_bytes()
            }
        }
        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self.as_str(), f)
            }
        }
        impl std::borrow::Borrow<str> for $type {
            fn borrow(&self) -> &str {
                self.as_str()
            }
        }
        impl std::str::FromStr for $type {
            type Err = NameError;
            fn from_str(text: &str) -> Result<Self, NameError> {
                Self::new(text)
            }
        }
    };
}

text_like!(Name);
text_like!(Owner);

/// How often the state was restored from a backup or recovered. Revisions, generations and epochs are compared by incarnation first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation(pub u16);

/// A tenant's uid, which is never reused: the incarnation in the upper 16 bits, a counter in the lower 48 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TenantId(pub u64);

impl TenantId {
    /// The uid with this incarnation and counter. The counter must be below 2^48.
    #[must_use]
    pub fn new(incarnation: Incarnation, count: u64) -> Self {
        debug_assert!(count < 1 << 48, "2^48 tenants are more than a log can hold");
        Self(u64::from(incarnation.0) << 48 | count)
    }
}

impl fmt::Display for TenantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The UID of a volume claim in its cluster: a UUID that is never reused. A claim with the same name and another UID is another volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct VolumeUid(pub u128);

impl VolumeUid {
    /// Replaces the UID of a detached volume that is gone, or is being deleted. No claim has this UID.
    pub const LOST: Self = Self(u128::MAX);
    /// Stands for all claims of an operator, which replaces them as it likes. No claim has this UID.
    pub const OPERATED: Self = Self(u128::MAX - 1);
}

impl std::str::FromStr for VolumeUid {
    type Err = NotAUid;

    /// Reads the 32 hexadecimal digits of a UUID, with or without hyphens.
    fn from_str(text: &str) -> Result<Self, NotAUid> {
        let digits: String = text.chars().filter(|c| *c != '-').collect();
        if digits.len() != 32 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(NotAUid);
        }
        u128::from_str_radix(&digits, 16).map(Self).map_err(|_| NotAUid)
    }
}

impl fmt::Display for VolumeUid {
    /// Writes the UID like a UUID: groups of 8-4-4-4-12 digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let uid = self.0;
        let group = |from: u32, bits: u32| uid >> from & ((1 << bits) - 1);
        write!(f, "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}", group(96, 32), group(80, 16), group(64, 16), group(48, 16), group(0, 48))
    }
}

/// A text is not a UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("is not a UUID: 32 hexadecimal digits")]
pub struct NotAUid;

/// A cluster's number. It is also the cluster's index in dense arrays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId(pub u32);

impl ClusterId {
    /// The cluster's index in dense arrays.
    #[must_use]
    pub fn row(self) -> usize {
        self.0 as usize
    }
}

/// A shard's number within its cluster, from 0. Shards are opened when they are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardId(pub u16);

/// A position in the log. Revisions are ordered by incarnation, then by index. Reads and watches name the revision of the state that they
/// return.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Revision {
    /// The incarnation in which the entry was written.
    pub incarnation: Incarnation,
    /// The Raft log index.
    pub index: u64,
}

/// The revision of the entry that bound a tenant. Agents ignore intents with an older epoch, and the leader ignores reports with an older
/// epoch.
pub type Epoch = Revision;

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.incarnation.0, self.index)
    }
}

/// A caller's id for one request: a UUIDv7, whose upper 48 bits are milliseconds since 1970, or the hash of a caller's own key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub u128);

impl RequestId {
    /// The upper bits of every key. In a UUIDv7, they would be a time after the year 10000, which no release has accepted.
    const KEY: u128 = 0xffff << 112;

    /// The id for a caller's own key, from a hash of the key. Requires [`super::FeatureLevel::BACKENDS`].
    #[must_use]
    pub fn of_key(hash: u128) -> Self {
        Self(hash | Self::KEY)
    }

    /// Whether the id stands for a caller's own key, and so contains no time.
    #[must_use]
    pub fn is_key(self) -> bool {
        self.0 >= Self::KEY
    }

    /// When the caller created the id, in milliseconds since 1970.
    #[must_use]
    pub fn unix_ms(self) -> u64 {
        (self.0 >> 80) as u64
    }
}

/// The principal of commands that the leader proposes without a request.
#[must_use]
pub fn leader_principal() -> Principal {
    Owner::new("replica:leader").expect("a legal name")
}

/// The caller, as its certificate names it: `admin:alice`, `client:shop-portal`, `agent:eu-1`.
pub type Principal = Owner;
