//! Secrets that callers give to a tenant. The state contains only ciphertext.
//!
//! Each cluster's agent reports a public key. A secret has one encrypted copy for each cluster in which the tenant has a place. When a
//! tenant begins to move, the source's agent encrypts each secret for the target, and the migration waits for these copies. A secret that is
//! set later is encrypted for both clusters at once, so the tenant can return at any time. This crate encrypts nothing: `roadstead-seal` does.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Name, Revision, TenantId, Timestamp};

/// The maximum number of secrets of a tenant. The state also remembers the names of this many deleted secrets.
pub const MAX_SECRETS: usize = 16;
/// The maximum number of keys in a secret.
pub const MAX_KEYS: usize = 64;
/// The longest key, in characters. This is the limit of Kubernetes.
pub const MAX_KEY_CHARS: usize = 253;
/// The maximum size of all keys and values of a secret, in bytes: enough for a chain of certificates. Every replica keeps secrets in memory.
pub const MAX_SECRET_BYTES: usize = 64 << 10;
/// The maximum size of an encrypted secret, in bytes. The encoding and the encryption add less than 1 KiB.
pub const MAX_SEALED_BYTES: usize = MAX_SECRET_BYTES + 1024;

/// The plain text of a secret. It is never part of a command, and `Debug` shows only its keys.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretValues(BTreeMap<String, Vec<u8>>);

impl SecretValues {
    /// Checks values by their keys.
    ///
    /// # Errors
    /// The problem, as a message for people. The message quotes neither keys nor values, because a caller may have swapped them.
    pub fn new(values: BTreeMap<String, Vec<u8>>) -> Result<Self, String> {
        if !(1..=MAX_KEYS).contains(&values.len()) {
            return Err(format!("must have 1 to {MAX_KEYS} keys"));
        }
        if !values.keys().all(|key| is_key(key)) {
            return Err(format!("has a key that is not valid: use 1 to {MAX_KEY_CHARS} letters, digits and any of - _ ."));
        }
        if values.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() > MAX_SECRET_BYTES {
            return Err(format!("has more than {} KiB: use several secrets", MAX_SECRET_BYTES >> 10));
        }
        Ok(Self(values))
    }

    /// The keys, in ascending order.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    /// The values by their keys.
    #[must_use]
    pub fn expose(&self) -> &BTreeMap<String, Vec<u8>> {
        &self.0
    }
}

impl fmt::Debug for SecretValues {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_set().entries(self.0.keys()).finish()
    }
}

/// Whether Kubernetes accepts a key in a Secret. Such a key is also safe as the name of a file.
#[must_use]
pub fn is_key(key: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    (1..=MAX_KEY_CHARS).contains(&key.len()) && key.chars().all(is_allowed) && key != "." && !key.starts_with("..")
}

/// The public key of a cluster's agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKey(pub [u8; 32]);

/// A secret that is encrypted for one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The key for which the secret is encrypted.
    pub key: PublicKey,
    /// The ciphertext. At most [`MAX_SEALED_BYTES`].
    pub bytes: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSecret {
    /// The log entry that set the values.
    pub version: Revision,
    /// When the values were set.
    pub time: Timestamp,
    /// The keys of the values, in ascending order. They are not encrypted.
    pub keys: Vec<String>,
    /// One copy for each cluster of the tenant.
    pub copies: Vec<Sealed>,
}

impl StoredSecret {
    /// The copy that the owner of a key can open.
    #[must_use]
    pub fn copy_for(&self, key: Option<PublicKey>) -> Option<&Sealed> {
        self.copies.iter().find(|copy| Some(copy.key) == key)
    }
}

/// The secrets of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantSecrets {
    pub given: BTreeMap<Name, StoredSecret>,
    /// Names of deleted secrets, oldest first. Agents delete only these secrets: a secret that the state does not mention may have been set
    /// after a backup that was restored.
    pub deleted: Vec<Name>,
}

/// A request about secrets, which is also its command. Requires [`super::FeatureLevel::TENANT_SECRETS`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecretCommand {
    /// Create a secret, or replace all its values.
    Put {
        tenant: TenantId,
        name: Name,
        /// See [`StoredSecret::keys`].
        keys: Vec<String>,
        /// One copy for each of the [`crate::rules::secret::recipients`], in their order.
        copies: Vec<Sealed>,
    },
    Delete {
        tenant: TenantId,
        name: Name,
    },
    /// Record an agent's key, and the copies that it has made for other clusters.
    Report(SecretsReport),
}

impl SecretCommand {
    /// Whether the command changes a tenant, and must therefore wait for all clusters after a restore.
    pub(crate) fn changes_tenant(&self) -> bool {
        match self {
            Self::Put { .. } | Self::Delete { .. } => true,
            Self::Report(_) => false,
        }
    }
}

/// What an agent reports about secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretsReport {
    pub cluster: Name,
    /// UID of the cluster. The report is rejected if the recorded UID is different, because the report then comes from another cluster.
    pub uid: String,
    /// The agent's key.
    pub key: PublicKey,
    /// Copies for the other clusters of tenants that move.
    pub resealed: Vec<Resealed>,
}

/// A copy that an agent has made for the other cluster of a moving tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resealed {
    pub tenant: TenantId,
    /// Name of the secret.
    pub name: Name,
    /// The version that was copied. The copy is ignored if the secret has changed since.
    pub version: Revision,
    pub copy: Sealed,
}

/// The secrets of a tenant in the intent of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretsIntent {
    /// The secrets, sorted by name.
    pub given: Vec<SecretIntent>,
    /// See [`TenantSecrets::deleted`].
    pub deleted: Vec<Name>,
    /// The key of the tenant's other cluster; `None` if the tenant does not move, or if that cluster's agent has reported no key.
    pub peer: Option<PublicKey>,
}

/// One secret in the intent of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretIntent {
    pub name: Name,
    /// See [`StoredSecret::version`].
    pub version: Revision,
    /// The ciphertext for this cluster; `None` if no copy is encrypted for the cluster's present key.
    pub sealed: Option<Vec<u8>>,
    /// Whether the tenant's other cluster lacks a copy.
    pub peer_needs_copy: bool,
}
