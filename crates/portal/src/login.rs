//! Logins with OpenID Connect: people log in at their provider, and programs show a JWT of their own issuer.
//!
//! In reading order: `jwt` (signatures and standard claims), `rules` (claims to a caller), `settings` (the file), `provider` (discovery and
//! keys), `messages` (for `roadstead login`), `people` (the flows of OAuth 2.0), `grants` (a login's token and certificate), `issuers` (the
//! present settings), `paths` (HTTP).

mod jwt;
pub(crate) mod rules;
pub(crate) mod settings;
mod provider;
pub mod messages;
pub(crate) mod people;
pub(crate) mod grants;
pub(crate) mod issuers;
pub(crate) mod paths;
