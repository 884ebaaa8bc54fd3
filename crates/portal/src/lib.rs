//! Serves the API as HTTP and JSON, for callers with a token.
//!
//! The portal stores nothing and authorises nothing. It maps a token to a name, a role and owners, signs a certificate for them, and calls
//! the placement service with that certificate. Methods, JSON and the OpenAPI description follow from the API's descriptors.
//!
//! In reading order: `config`, `methods` (which methods are served), `mapping` (JSON), `errors`, `openapi`, `replicas` (connections and
//! retries), `session` (one token), `tokens` (all valid tokens), `calls` (one call), `metrics`, `http` (paths, headers and bodies), `tls`,
//! `server` (connections of callers, start and stop).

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
mod http;
mod tls;
mod server;

pub use config::{Config, DEFAULT_RATE, Error, KeyFiles, Transport};
pub use http::MAX_BODY_BYTES;
pub use server::Portal;
