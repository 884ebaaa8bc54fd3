//! The folder of an authority: its keys, the certificates that it issued, and the files for replicas and clients.
//!
//! ```text
//! ca.crt, ca.key          the authority that signs
//! previous.crt, .key      the previous authority, during a rotation
//! ca-bundle.crt           trusted authorities, for all replicas, agents and clients
//! crl.pem                 revocation lists, one for each authority
//! index.json              issued certificates
//! {role}-{name}.crt, .key
//! ```
//! Files are replaced by renaming, so that a reader never sees a partial file.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::authority::{self, Authority, Pair, Revoked};
use super::{Error, Subject};

/// File mode of private keys: only the user that owns the file may read it.
const KEY_MODE: u32 = 0o600;
const PUBLIC_MODE: u32 = 0o644;

/// An issued certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// Holder of the certificate.
    #[serde(flatten)]
    pub subject: Subject,
    /// Serial number in hexadecimal.
    pub serial: String,
    /// Serial number of the authority that signed the certificate.
    pub authority: String,
    /// Expiry in seconds since 1970.
    pub not_after: u64,
    /// Validity in days. A renewal uses the same number.
    pub days: u64,
    /// Time of the revocation in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked: Option<u64>,
}

#[derive(Default, Serialize, Deserialize)]
struct Index {
    authority: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    previous: Option<String>,
    crl_number: u64,
    issued: Vec<Issued>,
}

/// The files that a program needs to use a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    pub certificate: PathBuf,
    /// Private key.
    pub key: PathBuf,
    /// Trusted authorities.
    pub ca_bundle: PathBuf,
    /// Revocation lists.
    pub crl: PathBuf,
}

/// The folder of an authority.
pub struct Store {
    folder: PathBuf,
    index: Index,
}

impl Store {
    /// Creates an authority in a folder that has no authority.
    ///
    /// # Errors
    /// [`Error::Exists`], [`Error::File`] or [`Error::Crypto`].
    pub fn init(folder: &Path) -> Result<Self, Error> {
        if folder.join("ca.key").exists() {
            return Err(Error::Exists(folder.display().to_string()));
        }
        fs::create_dir_all(folder).map_err(|source| file_error("create", folder, source))?;
        let pair = authority::new_authority()?;
        let mut store = Self { folder: folder.to_owned(), index: Index { authority: pair.serial.clone(), ..Index::default() } };
        store.write_pair("ca", &pair)?;
        store.write_trust()?;
        Ok(store)
    }

    /// Opens a folder that has an authority.
    ///
    /// # Errors
    /// [`Error::NotInitialised`], [`Error::File`] or [`Error::Damaged`].
    pub fn open(folder: &Path) -> Result<Self, Error> {
        let path = folder.join("index.json");
        if !path.exists() {
            return Err(Error::NotInitialised(folder.display().to_string()));
        }
        let text = read(&path)?;
        let index =
            serde_json::from_str(&text).map_err(|error| Error::Damaged { path: path.display().to_string(), reason: error.to_string() })?;
        Ok(Self { folder: folder.to_owned(), index })
    }

    /// Opens a folder. Creates an authority if the folder has no authority.
    ///
    /// # Errors
    /// The errors of [`Self::open`] and [`Self::init`].
    pub fn open_or_init(folder: &Path) -> Result<Self, Error> {
        match Self::open(folder) {
            Err(Error::NotInitialised(_)) => Self::init(folder),
            other => other,
        }
    }

    /// All certificates in the index, including replaced certificates that have not expired.
    #[must_use]
    pub fn issued(&self) -> &[Issued] {
        &self.index.issued
    }

    /// Whether a rotation is in progress.
    #[must_use]
    pub fn rotating(&self) -> bool {
        self.index.previous.is_some()
    }

    /// Whether the previous authority issued the certificate `issued`.
    #[must_use]
    pub fn is_by_previous(&self, issued: &Issued) -> bool {
        issued.authority != self.index.authority
    }

    /// Paths of a subject's files.
    #[must_use]
    pub fn files(&self, subject: &Subject) -> Files {
        let stem = subject.file_stem();
        Files {
            certificate: self.folder.join(format!("{stem}.crt")),
            key: self.folder.join(format!("{stem}.key")),
            ca_bundle: self.ca_bundle(),
            crl: self.folder.join("crl.pem"),
        }
    }

    /// Path of the bundle of trusted authorities.
    #[must_use]
    pub fn ca_bundle(&self) -> PathBuf {
        self.folder.join("ca-bundle.crt")
    }

    /// Issues a certificate with a new key. Replaces the files of an earlier certificate for the same role and name. The earlier
    /// certificate stays valid until it expires or is revoked.
    ///
    /// # Errors
    /// The errors of [`Subject::check`], [`Error::File`] or [`Error::Crypto`].
    pub fn issue(&mut self, subject: &Subject, days: u64) -> Result<Files, Error> {
        let pair = self.authority("ca")?.issue(subject, days, None)?;
        self.keep(subject, days, &pair)
    }

    /// Issues a certificate unless the subject already has a valid certificate.
    ///
    /// # Errors
    /// The errors of [`Self::issue`].
    pub fn ensure(&mut self, subject: &Subject, days: u64) -> Result<Files, Error> {
        let files = self.files(subject);
        let valid = |issued: &Issued| issued.subject == *subject && issued.revoked.is_none() && issued.not_after > authority::now();
        if self.index.issued.iter().any(valid) && files.certificate.exists() && files.key.exists() {
            return Ok(files);
        }
        self.issue(subject, days)
    }

    /// Issues a new certificate for a subject that already has a certificate. The present authority signs the new certificate. The private
    /// key stays the same unless `new_key` is true.
    ///
    /// # Errors
    /// [`Error::NotIssued`], [`Error::File`] or [`Error::Crypto`].
    pub fn renew(&mut self, stem: &str, days: Option<u64>, new_key: bool) -> Result<Issued, Error> {
        let old = self.find(stem)?.clone();
        let key = if new_key { None } else { Some(read(&self.files(&old.subject).key)?) };
        let days = days.unwrap_or(old.days);
        let pair = self.authority("ca")?.issue(&old.subject, days, key.as_deref())?;
        self.keep(&old.subject, days, &pair)?;
        Ok(self.find(stem)?.clone())
    }

    /// Revokes a subject's certificates, and writes the revocation list.
    ///
    /// # Errors
    /// [`Error::NotIssued`], [`Error::File`] or [`Error::Crypto`].
    pub fn revoke(&mut self, stem: &str) -> Result<Vec<Issued>, Error> {
        self.find(stem)?;
        let now = authority::now();
        let mut revoked = Vec::new();
        // Revoke the subject's earlier certificates, too: they may still be valid.
        for issued in &mut self.index.issued {
            if issued.subject.file_stem() == stem && issued.revoked.is_none() {
                issued.revoked = Some(now);
                revoked.push(issued.clone());
            }
        }
        self.write_trust()?;
        Ok(revoked)
    }

    /// Creates a new authority, which signs all certificates from now on. Both authorities are trusted until [`Self::finish_rotation`].
    ///
    /// # Errors
    /// [`Error::Rotation`] if a rotation is in progress, [`Error::File`] or [`Error::Crypto`].
    pub fn begin_rotation(&mut self) -> Result<(), Error> {
        if self.rotating() {
            return Err(Error::Rotation(
                "a rotation is in progress: renew the certificates with `roadstead pki renew --all`, then run `roadstead pki rotate-ca \
                 --finish`",
            ));
        }
        let pair = authority::new_authority()?;
        for end in ["crt", "key"] {
            let text = read(&self.folder.join(format!("ca.{end}")))?;
            write(&self.folder.join(format!("previous.{end}")), &text, if end == "key" { KEY_MODE } else { PUBLIC_MODE })?;
        }
        self.index.previous = Some(std::mem::replace(&mut self.index.authority, pair.serial.clone()));
        self.write_pair("ca", &pair)?;
        self.write_trust()
    }

    /// Ends the trust in the previous authority. With `force`, does so even if valid certificates depend on that authority.
    ///
    /// # Errors
    /// [`Error::Rotation`] if no rotation is in progress, or if valid certificates depend on the previous authority.
    pub fn finish_rotation(&mut self, force: bool) -> Result<(), Error> {
        if !self.rotating() {
            return Err(Error::Rotation("no rotation is in progress; start one with `roadstead pki rotate-ca`"));
        }
        let now = authority::now();
        let current = self.current();
        let depends = current.iter().any(|issued| self.is_by_previous(issued) && issued.revoked.is_none() && issued.not_after > now);
        if depends && !force {
            return Err(Error::Rotation(
                "certificates of the previous authority are still valid: run `roadstead pki renew --all` first, or add --force",
            ));
        }
        let authority = self.index.authority.clone();
        self.index.issued.retain(|issued| issued.authority == authority);
        self.index.previous = None;
        self.write_trust()?;
        for end in ["crt", "key"] {
            let path = self.folder.join(format!("previous.{end}"));
            fs::remove_file(&path).map_err(|source| file_error("remove", &path, source))?;
        }
        Ok(())
    }

    /// The newest certificate of each subject.
    #[must_use]
    pub fn current(&self) -> Vec<Issued> {
        let newest: BTreeMap<_, _> = self.index.issued.iter().map(|issued| (issued.subject.file_stem(), issued)).collect();
        newest.into_values().cloned().collect()
    }

    fn find(&self, stem: &str) -> Result<&Issued, Error> {
        let found = self.index.issued.iter().rev().find(|issued| issued.subject.file_stem() == stem);
        found.ok_or_else(|| Error::NotIssued(stem.to_owned()))
    }

    fn authority(&self, stem: &str) -> Result<Authority, Error> {
        let certificate = read(&self.folder.join(format!("{stem}.crt")))?;
        Authority::load(&certificate, &read(&self.folder.join(format!("{stem}.key")))?)
    }

    fn keep(&mut self, subject: &Subject, days: u64, pair: &Pair) -> Result<Files, Error> {
        self.write_pair(&subject.file_stem(), pair)?;
        let now = authority::now();
        self.index.issued.retain(|issued| issued.not_after > now || issued.subject.file_stem() != subject.file_stem());
        self.index.issued.push(Issued {
            subject: subject.clone(),
            serial: pair.serial.clone(),
            authority: self.index.authority.clone(),
            not_after: pair.not_after,
            days,
            revoked: None,
        });
        self.write_index()?;
        Ok(self.files(subject))
    }

    fn write_pair(&self, stem: &str, pair: &Pair) -> Result<(), Error> {
        write(&self.folder.join(format!("{stem}.key")), &pair.key, KEY_MODE)?;
        write(&self.folder.join(format!("{stem}.crt")), &pair.certificate, PUBLIC_MODE)
    }

    /// Writes the bundle, the revocation lists and the index.
    fn write_trust(&mut self) -> Result<(), Error> {
        self.index.crl_number += 1;
        let mut authorities = vec![("ca", self.index.authority.clone())];
        authorities.extend(self.index.previous.clone().map(|serial| ("previous", serial)));
        let (mut bundle, mut lists) = (String::new(), String::new());
        for (stem, serial) in authorities {
            bundle.push_str(&read(&self.folder.join(format!("{stem}.crt")))?);
            let issued = self.index.issued.iter().filter(|issued| issued.authority == serial);
            let revoked: Vec<Revoked> = issued.filter_map(|i| Some(Revoked { serial: i.serial.clone(), at: i.revoked? })).collect();
            lists.push_str(&self.authority(stem)?.revocations(&revoked, self.index.crl_number)?);
        }
        write(&self.ca_bundle(), &bundle, PUBLIC_MODE)?;
        write(&self.folder.join("crl.pem"), &lists, PUBLIC_MODE)?;
        self.write_index()
    }

    fn write_index(&self) -> Result<(), Error> {
        let text = serde_json::to_string_pretty(&self.index).expect("the index has text keys and finite numbers");
        write(&self.folder.join("index.json"), &text, PUBLIC_MODE)
    }
}

pub(super) fn file_error(verb: &'static str, path: &Path, source: std::io::Error) -> Error {
    Error::File { verb, path: path.display().to_string(), source }
}

fn read(path: &Path) -> Result<String, Error> {
    fs::read_to_string(path).map_err(|source| file_error("read", path, source))
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    roadstead_agent::whole_file::replace(path, text.as_bytes(), mode).map_err(|source| file_error("write", path, source))
}
