//! How callers prove who they are: the role, name and owners in a certificate, and the digest of a join token.
//!
//! This module only reads names. TLS verifies certificates, and the placement service decides what a role may do.

use std::fmt;
use std::str::FromStr;

use roadstead_core::model::{Owner, Principal};
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// The DNS name in the certificate of every replica, independent of its address.
pub const REPLICA_DNS_NAME: &str = "replica.roadstead";
/// The scheme of the URI names that contain a role: `roadstead://ROLE/NAME`.
pub const SCHEME: &str = "roadstead://";
/// The URI host that restricts a client to an owner: `roadstead://owner/OWNER`.
pub const OWNER_HOST: &str = "owner";

/// The role that a certificate gives its holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A replica of the placement service.
    Replica,
    /// Administers the placement service and the fleet. May call all RPCs except those for agents only.
    Admin,
    /// Operates the fleet.
    Operator,
    /// Reads the fleet.
    Viewer,
    /// Places tenants. The certificate may restrict the client to certain owners.
    Client,
    /// The agent of one cluster.
    Agent,
    /// Signs agents' certificates; may call nothing.
    Issuer,
}

impl Role {
    pub const ALL: [Self; 7] = [Self::Replica, Self::Admin, Self::Operator, Self::Viewer, Self::Client, Self::Agent, Self::Issuer];

    /// The role as written in certificates and principals.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Replica => "replica",
            Self::Admin => "admin",
            Self::Operator => "operator",
            Self::Viewer => "viewer",
            Self::Client => "client",
            Self::Agent => "agent",
            Self::Issuer => "issuer",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Role {
    type Err = IdentityError;
    fn from_str(text: &str) -> Result<Self, IdentityError> {
        Self::ALL.into_iter().find(|role| role.as_str() == text).ok_or_else(|| IdentityError::Role { found: text.to_owned() })
    }
}

/// Why a certificate names no caller.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The certificate cannot be parsed.
    #[error("the certificate cannot be parsed: {what}")]
    Unreadable {
        /// The problem.
        what: String,
    },
    /// The certificate has no URI name with a role.
    #[error("the certificate names no role: it needs a URI name roadstead://ROLE/NAME")]
    NoRole,
    /// The certificate has several URI names with a role.
    #[error("the certificate names more than one role")]
    ManyRoles,
    /// The role is unknown.
    #[error("the certificate names the unknown role {found:?}; the roles are replica, admin, operator, viewer, client, agent and issuer")]
    Role {
        /// The role in the certificate.
        found: String,
    },
    /// The connection has no certificate. Only replicas that issue certificates accept such connections.
    #[error("this connection has no client certificate")]
    NoCertificate,
    /// An issuer has signed a certificate of another role than agent.
    #[error("the certificate names the role {role}, but an issuer signed it, and issuers may sign certificates of agents only")]
    ByIssuer {
        /// The role in the certificate.
        role: Role,
    },
    /// The name or owner is not allowed.
    #[error("the certificate contains the name {found:?}, which is not allowed: {why}")]
    Name {
        /// The name in the certificate.
        found: String,
        /// The reason.
        why: String,
    },
}

/// A caller, as its certificate names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub role: Role,
    /// The name; for an agent, the name of its cluster.
    pub name: String,
    /// The owners that a client is restricted to; empty means all owners.
    pub owners: Vec<Owner>,
    /// `{role}:{name}`, as recorded in log entries and events.
    pub principal: Principal,
}

impl Caller {
    /// Builds a caller from its parts.
    ///
    /// # Errors
    /// [`IdentityError::Name`] if the name is not allowed in a principal.
    pub fn new(role: Role, name: &str, owners: Vec<Owner>) -> Result<Self, IdentityError> {
        let bad = |why: String| IdentityError::Name { found: name.to_owned(), why };
        if name.is_empty() {
            return Err(bad("must not be empty".to_owned()));
        }
        let principal = Principal::new(&format!("{role}:{name}")).map_err(|error| bad(error.to_string()))?;
        Ok(Self { role, name: name.to_owned(), owners, principal })
    }

    /// Reads the caller from the URI names of a certificate.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn from_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        let unreadable = |what: String| IdentityError::Unreadable { what };
        let (_, certificate) = X509Certificate::from_der(der).map_err(|error| unreadable(error.to_string()))?;
        let names = certificate.subject_alternative_name().map_err(|error| unreadable(error.to_string()))?;
        let uris = names.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match name {
            GeneralName::URI(uri) => uri.strip_prefix(SCHEME),
            _ => None,
        });
        Self::from_uris(uris)
    }

    /// Reads the caller from the first certificate of a chain, in which each certificate is signed by the next certificate. If the chain contains an
    /// issuer, only the role agent is accepted.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn from_chain<C: AsRef<[u8]>>(chain: &[C]) -> Result<Self, IdentityError> {
        let (leaf, above) = chain.split_first().ok_or(IdentityError::NoCertificate)?;
        let caller = Self::from_certificate(leaf.as_ref())?;
        let by_issuer = above.iter().any(|certificate| is_issuer(certificate.as_ref()));
        if by_issuer && caller.role != Role::Agent { Err(IdentityError::ByIssuer { role: caller.role }) } else { Ok(caller) }
    }

    fn from_uris<'a>(uris: impl Iterator<Item = &'a str>) -> Result<Self, IdentityError> {
        let mut named: Option<(Role, &str)> = None;
        let mut owners = Vec::new();
        for uri in uris {
            let (host, name) = uri.split_once('/').ok_or(IdentityError::NoRole)?;
            if host == OWNER_HOST {
                let owner = Owner::new(name).map_err(|why| IdentityError::Name { found: name.to_owned(), why: why.to_string() })?;
                owners.push(owner);
            } else if named.replace((host.parse()?, name)).is_some() {
                return Err(IdentityError::ManyRoles);
            }
        }
        let (role, name) = named.ok_or(IdentityError::NoRole)?;
        Self::new(role, name, owners)
    }
}

/// Whether a certificate has the role issuer.
#[must_use]
pub fn is_issuer(der: &[u8]) -> bool {
    Caller::from_certificate(der).is_ok_and(|caller| caller.role == Role::Issuer)
}

/// The digest of a token. The service stores the digest only.
#[must_use]
pub fn token_digest(token: &str) -> [u8; 32] {
    *blake3::hash(token.as_bytes()).as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(uris: &[&str]) -> Result<Caller, IdentityError> {
        Caller::from_uris(uris.iter().copied())
    }

    #[test]
    fn certificate_names_a_role_and_owners() {
        let caller = read(&["client/shop-portal", "owner/acme-gmbh", "owner/bolt"]).unwrap();
        assert_eq!(caller.principal.as_str(), "client:shop-portal");
        assert_eq!(caller.owners.iter().map(Owner::as_str).collect::<Vec<_>>(), ["acme-gmbh", "bolt"]);
    }

    #[test]
    fn certificate_must_name_exactly_one_role() {
        assert_eq!(read(&[]), Err(IdentityError::NoRole));
        assert_eq!(read(&["owner/acme"]), Err(IdentityError::NoRole));
        assert_eq!(read(&["admin/a", "viewer/a"]), Err(IdentityError::ManyRoles));
        assert!(matches!(read(&["root/a"]), Err(IdentityError::Role { .. })));
        assert!(matches!(read(&["admin/"]), Err(IdentityError::Name { .. })));
        assert!(matches!(read(&["admin/a b"]), Err(IdentityError::Name { .. })));
    }
}
