//! Encrypts a backup of the placement service for a recovery key. The format must never change: [`MAGIC`], the encapsulated key, and the
//! ciphertext.

use roadstead_core::model::secret::PublicKey;

use crate::{ClusterKey, Error, seal_bytes};

/// The first bytes of an encrypted file. They are also HPKE's `info`.
pub const MAGIC: &[u8] = b"roadstead encrypted backup 1\n";

/// # Errors
/// [`Error::InvalidKey`].
pub fn encrypt(key: PublicKey, plain: &[u8]) -> Result<Vec<u8>, Error> {
    Ok([MAGIC, &seal_bytes(key, MAGIC, plain, &[])?].concat())
}

/// `None` if the file is damaged, or was encrypted for another key.
#[must_use]
pub fn decrypt(key: &ClusterKey, file: &[u8]) -> Option<Vec<u8>> {
    key.open_bytes(MAGIC, file.strip_prefix(MAGIC)?, &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_file_opens_and_only_with_its_key() {
        let key = ClusterKey::generate();
        let file = encrypt(key.public(), b"state").unwrap();
        assert_eq!(decrypt(&key, &file).unwrap(), b"state");
        assert_eq!(decrypt(&ClusterKey::generate(), &file), None);
        assert!((0..file.len()).all(|length| decrypt(&key, &file[..length]).is_none()));
    }
}
