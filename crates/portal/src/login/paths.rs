//! Answers the requests with which browsers and `roadstead login` log in and out.
//!
//! The provider knows one address of the portal, [`CALLBACK`]. If the login belongs to `roadstead login`, its state names a port, and the
//! portal sends the browser on to that port of 127.0.0.1. The code is useless there without the seed, which only the command has.

use std::collections::HashMap;

use axum::body::Body;
use hyper::header::SET_COOKIE;
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use rcgen::SubjectPublicKeyInfo;
use roadstead_client::request_id;
use roadstead_wire::errors::ApiError;
use roadstead_wire::token::{is_secret, new_secret};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Code;
use tracing::info;

use super::grants::{Grants, PERSON_LIFE, PROGRAM_LIFE};
use super::issuers::Issuers;
use super::messages::{
    BROWSER_PATH, BrowserLogin, BrowserRequest, CERTIFICATE_PATH, CODE_PATH, CertificateRequest, Granted, LOGOUT_PATH, Proof,
};
use super::people::{self, CALLBACK, refusal_of_provider};
use super::provider::refused;
use crate::cookies::{LAST_SESSION, SEED, SESSION, session_secret};
use crate::errors::Problem;
use crate::exchange::{JSON, TEXT, bearer, redirect, respond};
use crate::session::End;

/// The path at which a browser begins to log in.
pub(crate) const LOGIN_PATH: &str = "/login";
/// The beginning of a state that names the port of `roadstead login`.
const PORT_STATE: &str = "port.";
/// Makes the provider ask for an account, although the browser is logged in there.
const ASK_AGAIN: &str = "prompt=login";

/// One step of a login.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Begin,
    Callback,
    Browser,
    Code,
    Certificate,
    Logout,
}

impl Step {
    pub(crate) fn of(head: &Parts) -> Option<Self> {
        match (&head.method, head.uri.path()) {
            (&Method::GET, LOGIN_PATH) => Some(Self::Begin),
            (&Method::GET, CALLBACK) => Some(Self::Callback),
            (&Method::POST, BROWSER_PATH) => Some(Self::Browser),
            (&Method::POST, CODE_PATH) => Some(Self::Code),
            (&Method::POST, CERTIFICATE_PATH) => Some(Self::Certificate),
            (&Method::POST, LOGOUT_PATH) => Some(Self::Logout),
            _ => None,
        }
    }
}

/// A request for a step.
pub(crate) struct LoginRequest<'a> {
    pub(crate) issuers: &'a Issuers,
    pub(crate) grants: Grants<'a>,
    pub(crate) head: &'a Parts,
    pub(crate) body: &'a [u8],
}

impl LoginRequest<'_> {
    pub(crate) async fn answer(&self, step: Step) -> Result<Response<Body>, Problem> {
        match step {
            Step::Begin => self.begin().await.or_else(|problem| self.as_text(&problem)),
            Step::Callback => self.callback().await.or_else(|problem| self.as_text(&problem)),
            Step::Browser => {
                let (BrowserRequest { port }, seed) = (self.read()?, new_secret());
                let state = format!("{PORT_STATE}{port}.{}", people::state(&seed));
                json(&BrowserLogin { url: self.issuers.people()?.address(&seed, &state).await?, state, seed })
            }
            Step::Code => json(&self.issuers.people()?.printed_code().await?),
            Step::Certificate => json(&self.certificate().await?),
            Step::Logout => self.logout().await,
        }
    }

    async fn begin(&self) -> Result<Response<Body>, Problem> {
        let secret = SEED.find(&self.head.headers).filter(|known| is_secret(known)).map_or_else(new_secret, str::to_owned);
        let (seed, state) = seed_and_state(&secret, &request_id());
        let address = self.issuers.people()?.address(&seed, &state).await?;
        let asks_again = self.head.uri.query() == Some(ASK_AGAIN);
        let mut response = redirect(&if asks_again { format!("{address}&{ASK_AGAIN}") } else { address })?;
        response.headers_mut().append(SET_COOKIE, SEED.set(&secret));
        Ok(response)
    }

    async fn callback(&self) -> Result<Response<Body>, Problem> {
        let (provider, query) = (self.issuers.people()?, self.head.uri.query().unwrap_or_default());
        let fields: HashMap<String, String> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let field = |name: &str| fields.get(name).map(String::as_str);
        if let Some(port) = field("state").and_then(|state| state.strip_prefix(PORT_STATE)?.split_once('.')?.0.parse::<u16>().ok()) {
            return Ok(redirect(&format!("http://127.0.0.1:{port}/?{query}"))?);
        }
        let begun = SEED.find(&self.head.headers).zip(field("state").and_then(|state| state.split_once('.')));
        let begun = begun.map(|(secret, (id, _))| seed_and_state(secret, id));
        let Some((seed, _)) = begun.filter(|(_, state)| field("state") == Some(state)) else {
            return Err(refused("this browser has not begun this login, or has taken too long".to_owned()).into());
        };
        let code =
            field("code").ok_or_else(|| refused(refusal_of_provider(field("error").unwrap_or("no code"), field("error_description"))))?;
        let caller = provider.by_browser(code, &seed).await?;
        // Once its cookie is replaced, the browser could not sign out of the earlier login.
        if let Some(replaced) = LAST_SESSION.find(&self.head.headers) {
            self.end(replaced).await?;
        }
        let (secret, _) = self.grants.begin(&caller, PERSON_LIFE).await?;
        let mut response = redirect("/")?;
        response.headers_mut().append(SET_COOKIE, SESSION.set(&secret));
        response.headers_mut().append(SET_COOKIE, LAST_SESSION.set(&secret));
        Ok(response)
    }

    async fn certificate(&self) -> Result<Granted, Problem> {
        let CertificateRequest { proof, public_key } = self.read()?;
        let key = SubjectPublicKeyInfo::from_pem(&public_key).map_err(|error| ApiError::invalid("publicKey", error.to_string()))?;
        let (caller, life) = match &proof {
            Proof::Browser { code, seed } => (self.issuers.people()?.by_browser(code, seed).await?, PERSON_LIFE),
            Proof::DeviceCode(code) => (self.issuers.people()?.by_printed_code(code).await?, PERSON_LIFE),
            Proof::Jwt(text) => (self.issuers.program(text).await?.0, PROGRAM_LIFE),
        };
        let replicas = self.grants.replicas;
        let authorities = replicas.authorities().map_err(|error| ApiError::unavailable(error.to_string()))?;
        let servers = if self.issuers.servers.is_empty() { replicas.servers().to_vec() } else { self.issuers.servers.clone() };
        let (secret, login) = self.grants.begin(&caller, life).await?;
        Ok(Granted { certificate: self.grants.certificate(&login, &key)?, authorities, servers, secret })
    }

    async fn logout(&self) -> Result<Response<Body>, Problem> {
        let headers = &self.head.headers;
        let secret = match bearer(headers) {
            Some(secret) => secret,
            None => session_secret(headers, &self.issuers.people()?.registration.origin)?,
        };
        self.end(secret).await?;
        let mut response = respond(StatusCode::OK, JSON, "{}\n");
        response.headers_mut().append(SET_COOKIE, SESSION.remove());
        response.headers_mut().append(SET_COOKIE, LAST_SESSION.remove());
        Ok(response)
    }

    /// Ends the login with this secret. Succeeds also if the login has ended already.
    async fn end(&self, secret: &str) -> Result<(), Problem> {
        let tokens = self.grants.tokens;
        match tokens.find(secret, false).await {
            Ok(login) if login.is_login() => {
                self.grants.end(&login).await?;
                // The next list no longer has the token, so this portal refuses it from the answer on.
                let _refused = tokens.find(secret, true).await;
            }
            Ok(_) => return Err(refused("this token is no login; `roadstead token revoke` ends it".to_owned()).into()),
            Err(End::Invalid) => {}
            Err(end) => return Err(ApiError::from(end).into()),
        }
        Ok(())
    }

    fn read<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let malformed = |error| ApiError::new(Code::InvalidArgument, "MALFORMED_MESSAGE", format!("the body is not valid: {error}"));
        serde_json::from_slice(self.body).map_err(malformed)
    }

    /// A refusal for a person who has followed a link.
    fn as_text(&self, problem: &Problem) -> Result<Response<Body>, Problem> {
        info!(error = problem.message, "a browser's login failed");
        let (why, again) = (&problem.message, format!("{}{LOGIN_PATH}", self.issuers.people()?.registration.origin));
        let text = format!("The login has failed: {why}.\n\nTry again at {again}\nFor another account, open {again}?{ASK_AGAIN}\n");
        Ok(respond(problem.status, TEXT, text))
    }
}

/// All tabs of a browser share the secret in its cookie. Each of their logins has its own id, and so its own seed.
fn seed_and_state(secret: &str, id: &str) -> (String, String) {
    let seed = format!("{secret} {id}");
    let state = format!("{id}.{}", people::state(&seed));
    (seed, state)
}

fn json(answer: &impl Serialize) -> Result<Response<Body>, Problem> {
    Ok(respond(StatusCode::OK, JSON, serde_json::to_vec(answer).map_err(|error| ApiError::internal(error.to_string()))?))
}
