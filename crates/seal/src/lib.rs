//! Encrypts a tenant's own secrets for the agent of its cluster, with HPKE (RFC 9180) in base mode: X25519, HKDF-SHA256 and
//! ChaCha20-Poly1305.
//!
//! A ciphertext is the encapsulated key, followed by the sealed values. The tenant's uid and the secret's name are authenticated with the
//! values, so a ciphertext cannot be opened as another secret, or for another tenant. Ciphertexts are stored in logs and backups: their
//! format must never change.

pub mod file;
mod link;
pub mod repository;

use std::collections::BTreeMap;
use std::fmt;

use hpke::aead::ChaCha20Poly1305;
use hpke::kdf::HkdfSha256;
use hpke::kem::X25519HkdfSha256;
use hpke::{Deserializable, Kem, OpModeR, OpModeS, Serializable};
use roadstead_core::model::secret::{PublicKey, Sealed, SecretValues};
use roadstead_core::model::{Name, TenantId};

type Exchange = X25519HkdfSha256;

/// Takes the place of the tenant in the credentials of a backup store. No tenant gets this uid.
pub const OF_STORES: TenantId = TenantId(u64::MAX);
/// HPKE's `info`: separates these ciphertexts from every other use of the same key.
const INFO: &[u8] = b"roadstead tenant secret v1";
/// The length of a private, a public and an encapsulated key, in bytes.
const KEY_BYTES: usize = 32;

/// Why a secret cannot be encrypted or opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The bytes are no usable X25519 key.
    #[error("the key is not a valid X25519 key of 32 bytes")]
    InvalidKey,
    /// The ciphertext is damaged, or was made for another key, tenant or name.
    #[error("the secret is damaged, or was encrypted for another key, tenant or name")]
    Unreadable,
}

/// The private key of a cluster's agent. `Debug` shows only the public key.
#[derive(Clone)]
pub struct ClusterKey {
    private: <Exchange as Kem>::PrivateKey,
    public: PublicKey,
}

impl ClusterKey {
    /// Generates a key from the operating system's random numbers.
    #[must_use]
    pub fn generate() -> Self {
        Self::of(Exchange::gen_keypair().0)
    }

    /// Reads a key that [`Self::to_bytes`] has returned.
    ///
    /// # Errors
    /// [`Error::InvalidKey`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        Deserializable::from_bytes(bytes).map(Self::of).map_err(|_| Error::InvalidKey)
    }

    fn of(private: <Exchange as Kem>::PrivateKey) -> Self {
        let mut public = [0; KEY_BYTES];
        Exchange::sk_to_pk(&private).write_exact(&mut public);
        Self { private, public: PublicKey(public) }
    }

    /// The private key, for storing it.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.private.to_bytes().to_vec()
    }

    /// The key that the agent reports.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        self.public
    }

    fn shared_with(&self, peer: PublicKey) -> Option<[u8; KEY_BYTES]> {
        let mut private = [0; KEY_BYTES];
        self.private.write_exact(&mut private);
        // Everybody knows the result for a point of small order, which is zero (RFC 7748, 6.1).
        Some(x25519_dalek::x25519(private, peer.0)).filter(|shared| *shared != [0; KEY_BYTES])
    }

    /// Opens a secret that [`seal`] has encrypted for this key.
    ///
    /// # Errors
    /// [`Error::Unreadable`].
    pub fn open(&self, tenant: TenantId, name: &Name, sealed: &[u8]) -> Result<SecretValues, Error> {
        let values = |plain: Vec<u8>| SecretValues::new(postcard::from_bytes::<BTreeMap<String, Vec<u8>>>(&plain).ok()?).ok();
        self.open_bytes(INFO, sealed, &label(tenant, name)).and_then(values).ok_or(Error::Unreadable)
    }

    fn open_bytes(&self, info: &[u8], sealed: &[u8], label: &[u8]) -> Option<Vec<u8>> {
        let (encapsulated, ciphertext) = sealed.split_at_checked(KEY_BYTES)?;
        let encapsulated = <Exchange as Kem>::EncappedKey::from_bytes(encapsulated).ok()?;
        let open = hpke::single_shot_open::<ChaCha20Poly1305, HkdfSha256, Exchange>;
        open(&OpModeR::Base, &self.private, &encapsulated, info, ciphertext, label).ok()
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("ClusterKey").field("public", &self.public).finish_non_exhaustive()
    }
}

/// Encrypts a tenant's secret for the owner of `key`. Each call gives another ciphertext.
///
/// # Errors
/// [`Error::InvalidKey`].
pub fn seal(key: PublicKey, tenant: TenantId, name: &Name, values: &SecretValues) -> Result<Sealed, Error> {
    let plain = postcard::to_vec(values.expose()).expect("a map of bytes can be encoded");
    Ok(Sealed { key, bytes: seal_bytes(key, INFO, &plain, &label(tenant, name))? })
}

fn seal_bytes(key: PublicKey, info: &[u8], plain: &[u8], label: &[u8]) -> Result<Vec<u8>, Error> {
    let recipient = <Exchange as Kem>::PublicKey::from_bytes(&key.0).map_err(|_| Error::InvalidKey)?;
    let sealed = hpke::single_shot_seal::<ChaCha20Poly1305, HkdfSha256, Exchange>(&OpModeS::Base, &recipient, info, plain, label);
    let (encapsulated, ciphertext) = sealed.map_err(|_| Error::InvalidKey)?;
    Ok([&encapsulated.to_bytes()[..], &ciphertext[..]].concat())
}

/// The associated data. A uid has a fixed length, so two secrets never have the same label.
fn label(tenant: TenantId, name: &Name) -> Vec<u8> {
    [&tenant.0.to_be_bytes()[..], name.as_str().as_bytes()].concat()
}
