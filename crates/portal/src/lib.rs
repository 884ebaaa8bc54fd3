//! Serves the API as HTTP and JSON for callers with a token or a login, and the page for people who have logged in.
//!
//! The portal stores nothing and authorises nothing. It maps a token or a login to a name, a role and owners, signs a certificate for them,
//! and calls the placement service with that certificate. Methods, JSON and the OpenAPI description follow from the API's descriptors.
//!
//! In reading order: `config`, `methods` (which methods are served), `mapping` (JSON), `errors`, `openapi`, `replicas` (connections and
//! retries), `session` (one token), `tokens` (all valid tokens), `calls` (one call), `metrics`, `exchange` (headers and bodies), `cookies`,
//! `login` (OpenID Connect), `http` (paths), `tls`, `server` (connections of callers, start and stop).

mod config;
mod methods;
mod mapping;
mod errors;
mod openapi;
mod replicas;
mod session;
mod tokens;
mod calls;
mod metrics;
mod exchange;
mod cookies;
mod login;
mod http;
mod tls;
mod server;

pub use config::{Config, DEFAULT_RATE, Error, Fetch, KeyFiles, LoginConfig, Transport};
pub use exchange::{MAX_BODY_BYTES, PAGE_HEADERS};
pub use login::messages as login_messages;
pub use login::people::refusal_of_provider;
pub use login::rules::name_of_person;
pub use login::settings::origin;
pub use server::Portal;
