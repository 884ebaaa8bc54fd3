//! How callers prove who they are: the role, name and owners in a certificate, and the digest of a join token.
//!
//! This module only reads names. TLS verifies certificates, and the placement service decides what a role may do.

use std::fmt;
use std::str::FromStr;

use roadstead_core::model::{Name, Owner, Principal};
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// The DNS name in the certificate of every replica, independent of its address.
pub const REPLICA_DNS_NAME: &str = "replica.roadstead";
/// The scheme of the URI names that contain a role: `roadstead://ROLE/NAME`.
pub const SCHEME: &str = "roadstead://";
/// The URI host that restricts a client to an owner: `roadstead://owner/OWNER`.
pub const OWNER_HOST: &str = "owner";
/// The further URI name that makes an issuer the issuer of a portal.
///
/// It must not have the scheme [`SCHEME`]. Replicas of earlier releases would not recognise such a certificate as an issuer, and would
/// accept every role from it.
pub const PORTAL_URI: &str = "urn:roadstead:portal";
/// The name of a token's caller is this prefix and the token's name. Names from `roadstead pki` have no dot.
pub const TOKEN_PREFIX: &str = "token.";
/// For its own calls, a portal is a viewer. The viewer's name is this prefix and the name of the portal's issuer.
pub const PORTAL_PREFIX: &str = "portal.";
/// The name of a person or program that a provider of logins vouches for begins with this prefix.
pub const LOGIN_PREFIX: &str = "login.";
/// The URI host that binds a certificate to the token of its login: `roadstead://login/TOKEN`.
const LOGIN_HOST: &str = "login";
/// The gRPC metadata in which a portal sends the address of its caller. Only believe it if the caller is [`Caller::through_portal`].
pub const CALLER_ADDRESS: &str = "roadstead-caller-address";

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
    /// Signs the certificates of agents, or of a portal's callers; may call nothing.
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
    /// The issuer of a portal has signed a certificate that is not for a token, a login or the portal itself.
    #[error(
        "the certificate names {principal}, but a portal's issuer signed it, which may sign only for tokens and logins of clients, viewers and operators"
    )]
    ByPortal {
        /// The caller in the certificate.
        principal: Principal,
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
    /// Whether a portal makes the call: its issuer has signed the certificate, and the certificate has no `login`.
    pub through_portal: bool,
    /// Set in a certificate that a portal has handed out: the name of the token without which the certificate is refused.
    pub login: Option<Name>,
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
        Ok(Self { role, name: name.to_owned(), owners, principal, through_portal: false, login: None })
    }

    /// The name of the token with which the caller has come through a portal. `None` for a portal's own calls, and for all other callers.
    #[must_use]
    pub fn token(&self) -> Option<&str> {
        self.name.strip_prefix(TOKEN_PREFIX).filter(|_| self.through_portal)
    }

    /// Whether this is a portal that calls for itself.
    #[must_use]
    pub fn is_portal(&self) -> bool {
        self.through_portal && self.name.starts_with(PORTAL_PREFIX)
    }

    /// The caller as which a portal creates and revokes the tokens of this caller's logins: `operator:portal.login.NAME`. The service
    /// records it as the token's creator, so the token names its holder in a way that only a portal can write.
    ///
    /// # Errors
    /// [`IdentityError::Name`] if the name gets too long.
    pub fn login_creator(&self) -> Result<Self, IdentityError> {
        Self::new(Role::Operator, &format!("{PORTAL_PREFIX}{}", self.name), Vec::new())
    }

    /// The URI names of a certificate for this caller.
    #[must_use]
    pub fn uris(&self) -> Vec<String> {
        let owners = self.owners.iter().map(|owner| format!("{SCHEME}{OWNER_HOST}/{owner}"));
        let login = self.login.iter().map(|token| format!("{SCHEME}{LOGIN_HOST}/{token}"));
        std::iter::once(format!("{SCHEME}{}/{}", self.role, self.name)).chain(owners).chain(login).collect()
    }

    /// Reads the caller from the URI names of a certificate.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn from_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        Self::from_uris(uris_of(der)?.into_iter().filter_map(|uri| uri.strip_prefix(SCHEME)))
    }

    /// Reads the caller from the first certificate of a chain that TLS has verified, and applies the limits of each issuer in the chain.
    ///
    /// A caller can add any certificate to its chain, also a forged one, because TLS ignores the certificates that it does not need. So an
    /// issuer in the chain only ever adds limits, and a portal's caller is recognised by its name, which is signed.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn from_chain<C: AsRef<[u8]>>(chain: &[C]) -> Result<Self, IdentityError> {
        let (leaf, above) = chain.split_first().ok_or(IdentityError::NoCertificate)?;
        let mut caller = Self::from_certificate(leaf.as_ref())?;
        for issuer in above.iter().map(AsRef::as_ref).filter(|certificate| is_issuer(certificate)) {
            if is_portal_issuer(issuer) {
                if !caller.may_come_through_portal() {
                    return Err(IdentityError::ByPortal { principal: caller.principal });
                }
                caller.through_portal = caller.login.is_none();
            } else if caller.role != Role::Agent {
                return Err(IdentityError::ByIssuer { role: caller.role });
            }
        }
        Ok(caller)
    }

    fn may_come_through_portal(&self) -> bool {
        let is_for_caller = self.name.starts_with(TOKEN_PREFIX) || self.name.starts_with(LOGIN_PREFIX);
        match self.role {
            Role::Client => is_for_caller,
            Role::Operator => is_for_caller || login_of_creator(self.principal.as_str()).is_some(),
            Role::Viewer => is_for_caller || self.name.starts_with(PORTAL_PREFIX),
            Role::Replica | Role::Admin | Role::Agent | Role::Issuer => false,
        }
    }

    fn from_uris<'a>(uris: impl Iterator<Item = &'a str>) -> Result<Self, IdentityError> {
        let mut named: Option<(Role, &str)> = None;
        let (mut owners, mut login) = (Vec::new(), None);
        for uri in uris {
            let (host, name) = uri.split_once('/').ok_or(IdentityError::NoRole)?;
            if host == OWNER_HOST {
                let owner = Owner::new(name).map_err(|why| IdentityError::Name { found: name.to_owned(), why: why.to_string() })?;
                owners.push(owner);
            } else if host == LOGIN_HOST {
                login = Some(Name::new(name).map_err(|why| IdentityError::Name { found: name.to_owned(), why: why.to_string() })?);
            } else if named.replace((host.parse()?, name)).is_some() {
                return Err(IdentityError::ManyRoles);
            }
        }
        let (role, name) = named.ok_or(IdentityError::NoRole)?;
        Ok(Self { login, ..Self::new(role, name, owners)? })
    }
}

/// The name of a login's caller, if a token's creator is a [`Caller::login_creator`].
#[must_use]
pub fn login_of_creator(creator: &str) -> Option<&str> {
    creator.strip_prefix("operator:")?.strip_prefix(PORTAL_PREFIX).filter(|name| name.starts_with(LOGIN_PREFIX))
}

fn uris_of(der: &[u8]) -> Result<Vec<&str>, IdentityError> {
    let unreadable = |what: String| IdentityError::Unreadable { what };
    let (_, certificate) = X509Certificate::from_der(der).map_err(|error| unreadable(error.to_string()))?;
    let names = certificate.subject_alternative_name().map_err(|error| unreadable(error.to_string()))?;
    let uris = names.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    Ok(uris.collect())
}

/// Whether a certificate has the role issuer.
#[must_use]
pub fn is_issuer(der: &[u8]) -> bool {
    Caller::from_certificate(der).is_ok_and(|caller| caller.role == Role::Issuer)
}

/// Whether a certificate has the role issuer and the name [`PORTAL_URI`].
#[must_use]
pub fn is_portal_issuer(der: &[u8]) -> bool {
    is_issuer(der) && uris_of(der).is_ok_and(|uris| uris.contains(&PORTAL_URI))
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

    fn certificate(uris: &[&str]) -> Vec<u8> {
        let mut params = rcgen::CertificateParams::default();
        params.subject_alt_names = uris.iter().map(|uri| rcgen::SanType::URI((*uri).try_into().unwrap())).collect();
        params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    const PORTAL: &[&str] = &["roadstead://issuer/web", PORTAL_URI];
    const ISSUER: &[&str] = &["roadstead://issuer/r1"];

    fn below(issuers: &[&[&str]], caller: &str) -> Result<Caller, IdentityError> {
        let leaf = certificate(&[&format!("{SCHEME}{caller}")]);
        Caller::from_chain(&std::iter::once(leaf).chain(issuers.iter().map(|uris| certificate(uris))).collect::<Vec<_>>())
    }

    #[test]
    fn a_portal_signs_only_for_tokens_and_for_itself() {
        for role in Role::ALL {
            let token = below(&[PORTAL], &format!("{role}/token.shop")).ok().and_then(|caller| caller.token().map(str::to_owned));
            assert_eq!(token.as_deref(), [Role::Client, Role::Viewer, Role::Operator].contains(&role).then_some("shop"), "{role}");
            assert_eq!(below(&[PORTAL], &format!("{role}/portal.web")).is_ok(), role == Role::Viewer, "{role}");
            assert!(matches!(below(&[PORTAL], &format!("{role}/alice")), Err(IdentityError::ByPortal { .. })), "{role}");
        }
        let own = below(&[PORTAL], "viewer/portal.web").unwrap();
        assert_eq!((own.through_portal, own.token()), (true, None));
        assert_eq!(below(&[], "client/token.shop").unwrap().token(), None);
    }

    #[test]
    fn a_portal_signs_for_logins_but_never_for_an_admin() {
        for role in Role::ALL {
            let login = below(&[PORTAL], &format!("{role}/login.ada@example.com"));
            assert_eq!(login.is_ok(), [Role::Client, Role::Viewer, Role::Operator].contains(&role), "{role}");
            assert!(!login.is_ok_and(|login| login.is_portal()), "a login would get the digests of all tokens");
        }
        let creator = below(&[PORTAL], "viewer/login.ada").unwrap().login_creator().unwrap();
        assert!(below(&[PORTAL], &format!("operator/{}", creator.name)).is_ok());
        assert_eq!([creator.principal.as_str(), "operator:login.ada"].map(login_of_creator), [Some("login.ada"), None]);
    }

    #[test]
    fn the_holder_of_a_logins_certificate_is_no_portal() {
        let chain = [certificate(&["roadstead://operator/login.ada", "roadstead://login/login-1"]), certificate(PORTAL)];
        let caller = Caller::from_chain(&chain).unwrap();
        assert_eq!((caller.through_portal, caller.login.as_ref().map(Name::as_str)), (false, Some("login-1")));
    }

    #[test]
    fn a_second_issuer_in_the_chain_lifts_no_limit() {
        for issuers in [[PORTAL, ISSUER], [ISSUER, PORTAL]] {
            assert!(below(&issuers, "operator/token.shop").is_err() && below(&issuers, "agent/eu-1").is_err());
        }
    }

    #[test]
    fn a_portals_issuer_is_an_ordinary_issuer_for_a_reader_of_role_names() {
        assert!(!PORTAL_URI.starts_with(SCHEME));
        assert_eq!(Caller::from_certificate(&certificate(PORTAL)).unwrap().role, Role::Issuer);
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
