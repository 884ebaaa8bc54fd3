//! The paths and the JSON with which `roadstead login` and a portal talk. Each request is a POST.

use serde::{Deserialize, Serialize};

/// Takes a [`BrowserRequest`], and returns a [`BrowserLogin`].
pub const BROWSER_PATH: &str = "/login/browser";
/// Returns a [`PrintedCode`].
pub const CODE_PATH: &str = "/login/code";
/// Takes a [`CertificateRequest`], and returns a [`Granted`].
pub const CERTIFICATE_PATH: &str = "/login/certificate";
/// Ends the login whose secret is the bearer token or the cookie.
pub const LOGOUT_PATH: &str = "/logout";

/// The reason of the error while a printed code is not confirmed.
pub const LOGIN_PENDING: &str = "LOGIN_PENDING";
/// Like [`LOGIN_PENDING`], and the caller must lengthen its pauses.
pub const SLOW_DOWN: &str = "SLOW_DOWN";

/// Begins a login in a browser on the caller's machine.
#[derive(Serialize, Deserialize)]
pub struct BrowserRequest {
    /// The port on 127.0.0.1 to which the portal sends the browser afterwards.
    pub port: u16,
}

/// A login that waits for a browser.
#[derive(Serialize, Deserialize)]
pub struct BrowserLogin {
    /// The address that the browser must open.
    pub url: String,
    /// The value of `state` with which the browser returns.
    pub state: String,
    /// The secret without which the browser's code is useless.
    pub seed: String,
}

/// A login that waits until the person enters a code.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PrintedCode {
    pub url: String,
    pub user_code: String,
    /// The secret with which the caller polls.
    pub device_code: String,
    pub interval_s: u64,
}

/// How a caller proves who it is.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Proof {
    Browser { code: String, seed: String },
    DeviceCode(String),
    Jwt(String),
}

/// Completes a login.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateRequest {
    pub proof: Proof,
    /// PEM. The private key stays with the caller.
    pub public_key: String,
}

/// All that a context needs.
#[derive(Serialize, Deserialize)]
pub struct Granted {
    /// The certificate with its issuer (PEM).
    pub certificate: String,
    /// The authorities of the replicas (PEM).
    pub authorities: String,
    pub servers: Vec<String>,
    /// The secret of the login's token.
    pub secret: String,
}
