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
use serde_json::{Value, json};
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
    /// After a failure at any step, the password still opens the repository: a key goes only when restic has opened it with the other one.
    /// `restic key remove` would take an exclusive lock, which a crash or a store that refuses deletions leaves behind.
    pub(super) async fn quicken_key(&self) -> Result<(), Failed> {
        parse_key(&self.password).ok_or_else(|| Error::of("the password may be guessed"))?;
        let (mut variables, _files) = credentials::variables(self.credentials.clone()).map_err(Error::from)?;
        // This token is a part of each URL, which the client logs at the level `debug`.
        variables.remove("AZURE_ACCOUNT_SAS");
        let (location, variable) = (format!("{}/keys", self.location), |name: &str| variables.get(name).cloned());
        let keys = Folder::at(&location, &variable);
        let listed = timeout(REACH_WITHIN, keys.names()).await.map_err(Error::from)??;
        let [slow] = listed.as_slice() else { return Err(Error::of(format!("it has {} keys", listed.len())).into()) };
        let file = key_file(&self.password, self.restic().run(&["cat", "masterkey", "--no-lock"], &[]).await?)?;
        let quick = key_text(Sha256::digest(&file).into());
        keys.write(&quick, file).await?;
        let proof = self.check_opens_with(&quick).await;
        keys.delete(if proof.is_ok() { slow } else { &quick }).await?;
        Ok(proof?)
    }

    /// If the hinted key fails, restic tries the others.
    async fn check_opens_with(&self, key: &str) -> Result<(), Error> {
        let all: Vec<Value> = serde_json::from_slice(&self.restic().run(&["key", "list", "--no-lock", "--key-hint", key], &[]).await?)?;
        let is_used = all.iter().any(|it| it["id"] == key && it["current"] == true);
        if is_used { Ok(()) } else { Err(Error::of("restic does not accept the new key")) }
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
