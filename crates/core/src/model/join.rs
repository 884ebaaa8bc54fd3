//! Join tokens: an operator gives a token to a new cluster, and the cluster's agent exchanges the token once for a certificate.
//!
//! The state contains a digest of the token, never the token itself. [`crate::apply`] decides whether a token may be exchanged, and the
//! server issues the certificate. Requires [`super::FeatureLevel::JOIN_TOKENS`].

use serde::{Deserialize, Serialize};

use super::{Millis, Name, Timestamp};

/// The maximum lifetime of a token. A long-lived token is more likely to leak.
pub const MAX_TOKEN_LIFE: Millis = Millis::from_secs(7 * 24 * 3600);
/// The maximum length of a cluster's UID, in bytes. UIDs in Kubernetes have 36 bytes.
pub const MAX_UID_BYTES: usize = 64;

/// The digest of a secret, or of a public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Digest(pub [u8; 32]);

/// The join token of a cluster. Each cluster has at most one token: a new token replaces the previous token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    pub digest: Digest,
    /// UID of the cluster that may exchange the token. Empty if this UID is not known yet: the first cluster that uses the token may then
    /// exchange it.
    pub uid: String,
    /// The token is valid before this time.
    pub until: Timestamp,
    /// The cluster and key that have exchanged the token; `None` while the token is unused.
    pub used_by: Option<TokenUser>,
}

/// The cluster and key that exchanged a token. The same cluster and key may exchange the token again, because the first answer may have
/// been lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenUser {
    /// UID of the cluster.
    pub uid: String,
    /// Digest of the public key that the certificate is for.
    pub key: Digest,
}

/// A request to exchange a token for a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenExchange {
    /// The cluster that the certificate will name.
    pub cluster: Name,
    pub token: Digest,
    /// The cluster and key that exchange the token.
    pub by: TokenUser,
}
