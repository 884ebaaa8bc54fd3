//! The passwords of tenants' backup repositories. The derivation must never change.
//!
//! A repository's name ends with the public half of a key that is used once. The password is derived from the X25519 secret between that
//! key and the recovery key. So the recovery key and the name are enough, and a cluster learns only the passwords of its own tenants.

use roadstead_core::model::secret::{PublicKey, Sealed, SecretValues};
use roadstead_core::model::{Name, TenantId};

use crate::{ClusterKey, Error, KEY_BYTES, seal};

/// The name and the only key under which a password is sealed.
const PASSWORD: &str = "backup-password";

/// A key as 64 hexadecimal digits.
#[must_use]
pub fn key_text(key: [u8; KEY_BYTES]) -> String {
    blake3::Hash::from(key).to_string()
}

/// Reads a [`key_text`].
#[must_use]
pub fn parse_key(text: &str) -> Option<[u8; KEY_BYTES]> {
    blake3::Hash::from_hex(text).ok().map(Into::into)
}

/// Returns the name and the password of a new repository; `None` if the recovery key is invalid.
#[must_use]
pub fn create(tenant: &Name, recovery: PublicKey) -> Option<(String, String)> {
    let once = ClusterKey::generate();
    Some((format!("{tenant}.{}", key_text(once.public.0)), derive(once.shared_with(recovery)?, once.public, recovery)))
}

/// The password of the repository with this name or location; `None` if it does not end with a key.
#[must_use]
pub fn recover(repository: &str, recovery: &ClusterKey) -> Option<String> {
    let once = PublicKey(parse_key(repository.trim_end_matches('/').rsplit_once('.')?.1)?);
    Some(derive(recovery.shared_with(once)?, once, recovery.public))
}

fn derive(shared: [u8; KEY_BYTES], once: PublicKey, recovery: PublicKey) -> String {
    key_text(blake3::derive_key("roadstead backup password 1", &[shared, once.0, recovery.0].concat()))
}

/// Encrypts a password for a cluster.
///
/// # Errors
/// [`Error::InvalidKey`].
pub fn seal_password(cluster: PublicKey, tenant: TenantId, password: &str) -> Result<Sealed, Error> {
    let values = SecretValues::new([(PASSWORD.to_owned(), password.into())].into()).map_err(|_| Error::InvalidKey)?;
    seal(cluster, tenant, &label(), &values)
}

#[must_use]
pub fn open_password(key: &ClusterKey, tenant: TenantId, sealed: &Sealed) -> Option<String> {
    String::from_utf8(key.open(tenant, &label(), &sealed.bytes).ok()?.expose().get(PASSWORD)?.clone()).ok()
}

fn label() -> Name {
    Name::new(PASSWORD).expect("a DNS label")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recovery_key_gets_a_password_from_the_name() {
        let recovery = ClusterKey::generate();
        let (name, password) = create(&label(), recovery.public()).unwrap();
        assert_eq!(recover(&format!("s3:s3.example/bucket/{name}/"), &recovery).as_ref(), Some(&password));
        assert_ne!(recover(&name, &ClusterKey::generate()).unwrap(), password);
        assert_ne!(create(&label(), recovery.public()).unwrap().1, password);
        assert_eq!(create(&label(), PublicKey([0; KEY_BYTES])), None);
    }
}
