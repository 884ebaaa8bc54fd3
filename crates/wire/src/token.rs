//! Converts the tokens of the portal, and generates their secrets.

use roadstead_api::v1;
use roadstead_core::model::token::{DEFAULT_VALIDITY, MAX_OWNERS, MAX_VALIDITY, Rights, Token};
use roadstead_core::model::{Millis, Name};
use uuid::Uuid;

use crate::check::{At, Check, excerpt};
use crate::identity::Role;
use crate::values::wire_timestamp;

/// The beginning of every secret. Scanners of leaked secrets can search for it.
const PREFIX: &str = "rst_";
/// The number of hexadecimal digits after the prefix.
const DIGITS: usize = 64;

/// A new secret from the operating system's random numbers.
#[must_use]
pub fn new_secret() -> String {
    // Each of the UUIDs has 122 random bits.
    let random = [Uuid::new_v4(), Uuid::new_v4(), Uuid::new_v4()].map(Uuid::into_bytes);
    format!("{PREFIX}{}", blake3::hash(random.as_flattened()).to_hex())
}

/// Whether a text has the form that [`new_secret`] gives.
#[must_use]
pub fn is_secret(text: &str) -> bool {
    text.strip_prefix(PREFIX).is_some_and(|digits| digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// The caller's secret, or a new one if the caller has sent none. Errors do not repeat the text.
pub fn secret(check: &mut Check, text: &str) -> Option<String> {
    match text {
        "" => Some(new_secret()),
        text if is_secret(text) => Some(text.to_owned()),
        _ => check.refuse(At::Top("secret"), format_args!("must be {PREFIX} and {DIGITS} random hexadecimal digits, or empty")),
    }
}

/// The rights of a new token. A client gets all owners only if the request says so.
pub fn rights(check: &mut Check, wire: &v1::CreateTokenRequest) -> Option<Rights> {
    let at = At::Top("owners");
    let owners = check.list(at, &wire.owners, MAX_OWNERS, |check, at, owner| check.owner(at, owner))?;
    match (wire.role.parse::<Role>(), owners.is_empty(), wire.all_owners) {
        (Ok(Role::Client), false, false) => Some(Rights::ClientOf(owners)),
        (Ok(Role::Client), true, true) => Some(Rights::ClientOfAll),
        (Ok(Role::Client), ..) => check.refuse(at, "a client needs either `owners` or `all_owners`"),
        (Ok(Role::Viewer), true, _) => Some(Rights::Viewer),
        (Ok(Role::Operator), true, _) => Some(Rights::Operator),
        (Ok(role @ (Role::Viewer | Role::Operator)), false, _) => {
            check.refuse(at, format_args!("only a client can be limited to owners; the role {role} has access to all tenants"))
        }
        (Ok(Role::Replica | Role::Admin | Role::Agent | Role::Issuer) | Err(_), ..) => {
            check.refuse(At::Top("role"), format_args!("is {:?}; it must be client, viewer or operator", excerpt(&wire.role)))
        }
    }
}

/// How long a new token is valid.
pub fn validity(check: &mut Check, wire: &v1::CreateTokenRequest) -> Option<Millis> {
    let at = At::Top("valid_for");
    match check.optional_duration(at, wire.valid_for.as_ref(), MAX_VALIDITY)? {
        Some(Millis(0)) => check.refuse(at, "must be more than 0"),
        given => Some(given.unwrap_or(DEFAULT_VALIDITY)),
    }
}

/// A token without its digest.
#[must_use]
pub fn wire(name: &Name, token: &Token) -> v1::Token {
    let (role, owners) = match &token.rights {
        Rights::Operator => (Role::Operator, Vec::new()),
        Rights::Viewer => (Role::Viewer, Vec::new()),
        Rights::ClientOfAll => (Role::Client, Vec::new()),
        Rights::ClientOf(owners) => (Role::Client, owners.iter().map(ToString::to_string).collect()),
    };
    let (expire_time, creator) = (Some(wire_timestamp(token.until)), token.creator.to_string());
    v1::Token { name: name.to_string(), role: role.to_string(), owners, expire_time, creator, ..v1::Token::default() }
}

/// A text that changes with a list of tokens. A stored token never changes, so its name, revision and digest identify it.
pub fn fingerprint<'a>(tokens: impl Iterator<Item = (&'a Name, &'a Token)>) -> String {
    let mut bytes = Vec::new();
    for (name, token) in tokens {
        bytes.extend(name.as_str().bytes().chain([0]));
        bytes.extend(token.created.incarnation.0.to_le_bytes());
        bytes.extend(token.created.index.to_le_bytes());
        bytes.extend(token.digest.0);
    }
    blake3::hash(&bytes).to_hex().to_string()
}
