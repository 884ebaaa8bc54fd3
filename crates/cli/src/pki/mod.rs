//! Certificates for tests and small installations: one folder with an authority, its certificates, and its revocation list.
//!
//! A certificate contains the role and the name of its holder in a URI, `roadstead://{role}/{name}`. A client's certificate can also
//! contain owners, `roadstead://owner/{owner}`; the client may then manage only tenants of these owners. Every replica's certificate has
//! the DNS name `replica.roadstead`, which clients and peers verify instead of the address.
//!
//! In reading order: this module (subjects and errors), [`authority`] (keys and signatures), [`store`] (the folder), [`show`] (the content
//! of a certificate), [`verbs`] (the commands).

pub mod authority;
pub mod store;
pub mod show;
pub mod verbs;

use std::fmt;

use roadstead_core::model::{Name, Owner};
use roadstead_wire::identity::{OWNER_HOST, PORTAL_URI, SCHEME};
pub use roadstead_wire::identity::{REPLICA_DNS_NAME, Role};
use serde::{Deserialize, Serialize};

pub use store::Store;

/// The holder of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    /// Role, which decides what the holder may do.
    pub role: Role,
    /// Name of the holder; for an agent, the name of its cluster.
    pub name: String,
    /// Owners that a client is restricted to; empty for all owners.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub owners: Vec<String>,
    /// Further DNS names and addresses of a replica.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<String>,
    /// Whether an issuer signs for a portal instead of for agents.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub portal: bool,
}

/// Errors of certificates and their folder.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A name that is not allowed in certificates.
    #[error("{what} `{text}` {reason}")]
    BadName {
        /// `the name` or `the owner`.
        what: &'static str,
        /// The name that is not allowed.
        text: String,
        /// What is wrong with the name.
        reason: String,
    },
    /// Owners were given for a role other than client.
    #[error("--owner is allowed for role client only, not for role {0}")]
    OwnersWithoutClient(Role),
    /// A role other than issuer was marked for a portal.
    #[error("--portal is allowed for role issuer only, not for role {0}")]
    PortalWithoutIssuer(Role),
    /// The folder already has an authority.
    #[error("{0} already has an authority; replace it with `roadstead pki rotate-ca`")]
    Exists(String),
    /// The folder has no authority.
    #[error("{0} has no authority; create one with `roadstead pki init --dir {0}`")]
    NotInitialised(String),
    /// The folder has no such certificate.
    #[error("certificate {0} does not exist in this folder; `roadstead pki show` lists the certificates")]
    NotIssued(String),
    /// The state of the authority does not allow the operation.
    #[error("{0}")]
    Rotation(&'static str),
    /// A file cannot be accessed.
    #[error("cannot {verb} {path}: {source}")]
    File {
        /// What failed, as in `read` or `write`.
        verb: &'static str,
        /// Path of the file.
        path: String,
        /// The system's error.
        source: std::io::Error,
    },
    /// The content of a file is not valid.
    #[error("{path} is damaged: {reason}")]
    Damaged {
        /// Path of the file.
        path: String,
        /// What is wrong.
        reason: String,
    },
    /// An error of the cryptography library.
    #[error("cannot create the certificate: {0}")]
    Crypto(#[from] rcgen::Error),
}

impl Subject {
    /// A subject without owners and hosts.
    #[must_use]
    pub fn new(role: Role, name: &str) -> Self {
        Self { role, name: name.to_owned(), owners: Vec::new(), hosts: Vec::new(), portal: false }
    }

    /// The issuer of a portal.
    #[must_use]
    pub fn portal(name: &str) -> Self {
        Self { portal: true, ..Self::new(Role::Issuer, name) }
    }

    /// Checks the names.
    ///
    /// # Errors
    /// [`Error::BadName`], [`Error::OwnersWithoutClient`], [`Error::PortalWithoutIssuer`].
    pub fn check(&self) -> Result<(), Error> {
        let bad = |what, text: &str, reason: String| Error::BadName { what, text: roadstead_documents::read::shortened(text), reason };
        // The name must be valid in a URI, in a file name, and as the name of a cluster, because an agent has its cluster's name.
        Name::new(&self.name).map_err(|error| bad("the name", &self.name, error.to_string()))?;
        for owner in &self.owners {
            Owner::new(owner).map_err(|error| bad("the owner", owner, error.to_string()))?;
        }
        if !self.owners.is_empty() && self.role != Role::Client {
            return Err(Error::OwnersWithoutClient(self.role));
        }
        if self.portal && self.role != Role::Issuer {
            return Err(Error::PortalWithoutIssuer(self.role));
        }
        Ok(())
    }

    /// Role and name, as in `admin-alice`. The names of the subject's files begin with this text.
    #[must_use]
    pub fn file_stem(&self) -> String {
        format!("{}-{}", self.role, self.name)
    }

    /// The URIs in the subject's certificate.
    #[must_use]
    pub fn uris(&self) -> Vec<String> {
        let owners = self.owners.iter().map(|owner| format!("{SCHEME}{OWNER_HOST}/{owner}"));
        let portal = self.portal.then(|| PORTAL_URI.to_owned());
        std::iter::once(format!("{SCHEME}{}/{}", self.role, self.name)).chain(owners).chain(portal).collect()
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.role, self.name)
    }
}
