//! Replaces the key of a new repository with one that restic opens at once.
//!
//! restic tunes scrypt so that each of its runs takes half a second to open the key. That protects passwords which people choose. Ours
//! have 256 random bits, so no guess finds them either way. restic has no option for this, but reads scrypt's cost from the key's file.

use std::time::Duration;

use aes::cipher::{BlockCipherEncrypt, KeyInit, KeyIvInit, StreamCipher};
use aes::{Aes128, Aes256};
use k8s_openapi::ByteString;
use poly1305::Poly1305;
use roadstead_seal::repository::{key_text, parse_key};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::bucket::Folder;
use super::credentials;
use super::restic::{Error, Repository};
use crate::failed::Failed;

/// The logarithm of scrypt's `N`. Its other two parameters are 1.
const LOG_COST: u8 = 4;
/// How long a first backup waits for a store that restic reaches, but this program does not.
const REACH_WITHIN: Duration = Duration::from_secs(10);

impl Repository {
    /// After a failure at any step, the password still opens the repository: restic removes only a key with which it has not opened it.
    pub(super) async fn quicken_key(&self) -> Result<(), Failed> {
        parse_key(&self.password).ok_or_else(|| Error::of("the password may be guessed"))?;
        let (variables, _files) = credentials::variables(self.credentials.clone()).map_err(Error::from)?;
        let (location, variable) = (format!("{}/keys", self.location), |name: &str| variables.get(name).cloned());
        let keys = Folder::at(&location, &variable);
        let listed = timeout(REACH_WITHIN, keys.names()).await.map_err(Error::from)??;
        let [slow] = listed.as_slice() else { return Err(Error::of(format!("it has {} keys", listed.len())).into()) };
        let file = key_file(&self.password, self.restic().run(&["cat", "masterkey", "--no-lock"], &[]).await?)?;
        let quick = key_text(Sha256::digest(&file).into());
        keys.write(&quick, file).await?;
        self.restic().run(&["key", "remove", "--key-hint", &quick, "--", slow], &[]).await?;
        Ok(())
    }
}

/// The master key, encrypted with AES-256 in counter mode and authenticated with Poly1305-AES, as restic's design document describes it.
fn key_file(password: &str, mut master: Vec<u8>) -> Result<Vec<u8>, Error> {
    let (salt, nonce, mut derived): ([u8; 64], [u8; 16], _) = (rand::random(), rand::random(), [0; 64]);
    scrypt::scrypt(password.as_bytes(), &salt, &scrypt::Params::new(LOG_COST, 1, 1)?, &mut derived)?;
    let (for_content, for_nonce, for_hash) = (&derived[..32], &derived[32..48], &derived[48..]);
    ctr::Ctr128BE::<Aes256>::new_from_slices(for_content, &nonce)?.apply_keystream(&mut master);
    let mut pad = nonce.into();
    Aes128::new_from_slice(for_nonce)?.encrypt_block(&mut pad);
    let tag = Poly1305::new_from_slice(&[for_hash, &pad].concat())?.compute_unpadded(&master);
    let file = json!({
        "created": jiff::Timestamp::now().to_string(), "username": "roadstead", "hostname": "",
        "kdf": "scrypt", "N": 1 << LOG_COST, "r": 1, "p": 1,
        "salt": ByteString(salt.into()), "data": ByteString([&nonce, master.as_slice(), &tag].concat()),
    });
    Ok(file.to_string().into_bytes())
}
