//! A secret is a folder with one file for each key. Copied secrets have their originals in the cluster's `templates` folder.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rand::RngExt;
use rand::distr::Alphanumeric;
use roadstead_seal::ClusterKey;

use super::record::write_whole;

/// The values of a secret, by key.
pub(super) type Contents = BTreeMap<String, Vec<u8>>;

/// Bytes that are kept of a hash: enough to detect a change. The hash can confirm a guess of a weak value.
const HASH_BYTES: usize = 8;

/// The file in the cluster's folder with the key for the secrets that callers give to tenants.
pub(super) const KEY_FILE: &str = "secrets.key";

/// Reads the cluster's key, or creates it. The lock on the folder keeps two agents from creating different keys.
pub(super) fn key_of_cluster(folder: &Path) -> io::Result<Vec<u8>> {
    let lock = fs::File::open(folder)?;
    lock.lock()?;
    if !folder.join(KEY_FILE).exists() {
        write_key(folder, KEY_FILE, &ClusterKey::generate().to_bytes())?;
    }
    fs::read(folder.join(KEY_FILE))
}

pub(super) fn read(folder: &Path) -> io::Result<Contents> {
    let value = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        Ok((entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?))
    };
    fs::read_dir(folder)?.map(value).collect()
}

/// The reason why a secret cannot be copied.
pub(super) fn missing_original(from: &str, copy: &str, templates: &Path, error: &io::Error) -> String {
    format!("the secret `{from}`, which `{copy}` is copied from, is not in {}: {error}", templates.display())
}

/// Generates a random text for each key. `keys` contains the lengths in characters.
pub(super) fn generate(keys: &BTreeMap<String, u32>) -> Contents {
    let text = |length: u32| rand::rng().sample_iter(Alphanumeric).take(length as usize).collect();
    keys.iter().map(|(key, length)| (key.clone(), text(*length))).collect()
}

/// Returns one hash for several secrets, some of which may be missing. Returns an empty text if `secrets` is empty.
pub(super) fn digest<'a>(secrets: impl Iterator<Item = (&'a str, Option<Contents>)>) -> String {
    let all: Vec<(&str, Option<Contents>)> = secrets.collect();
    if all.is_empty() {
        return String::new();
    }
    let hash = blake3::hash(serde_json::to_string(&all).unwrap_or_default().as_bytes());
    hash.as_bytes()[..HASH_BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Creates a secret atomically, with all of its keys. If the secret exists, each key is replaced atomically.
pub(super) fn write(folder: &Path, contents: &Contents) -> io::Result<()> {
    if folder.is_dir() {
        for (key, value) in contents {
            write_key(folder, key, value)?;
        }
        for key in read(folder)?.keys().filter(|key| !contents.contains_key(*key)) {
            fs::remove_file(folder.join(key))?;
        }
        return Ok(());
    }
    let temporary = folder.with_extension("new");
    if temporary.exists() {
        fs::remove_dir_all(&temporary)?;
    }
    fs::create_dir_all(&temporary)?;
    fs::set_permissions(&temporary, fs::Permissions::from_mode(0o700))?;
    for (key, value) in contents {
        write_key(&temporary, key, value)?;
    }
    fs::rename(&temporary, folder)
}

fn write_key(folder: &Path, key: &str, value: &[u8]) -> io::Result<()> {
    let path = folder.join(key);
    write_whole(&path, value)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600))
}

/// Whether a secret has all keys that are generated for it.
pub(super) fn has_keys(folder: &Path, keys: &BTreeMap<String, u32>) -> bool {
    read(folder).is_ok_and(|contents| keys.keys().all(|key| contents.contains_key(key)))
}
