//! Reads the configuration and the keys of a provider (OpenID Connect Discovery), and keeps them through its outages.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use roadstead_wire::errors::ApiError;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Semaphore;
use tonic::Code;
use tracing::warn;

use super::jwt::{Claims, Invalid, Jwt, KeySet, shown};
use super::settings::{Issuer, secure_url};
use crate::config::Fetch;

/// The time limit of one request to a provider.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The age at which keys are read again, so that a key that the provider has withdrawn stops working.
const REFRESH_AFTER: Duration = Duration::from_secs(600);
/// How long keys are used while the provider does not answer.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
/// The shortest time between two reads. It limits what JWTs with unknown keys cost the provider.
const MIN_READ_PAUSE: Duration = Duration::from_secs(5);

/// What a provider publishes about itself.
#[derive(Deserialize)]
pub(crate) struct Discovery {
    issuer: String,
    jwks_uri: String,
    pub(crate) authorization_endpoint: Option<String>,
    pub(crate) token_endpoint: Option<String>,
    pub(crate) device_authorization_endpoint: Option<String>,
    pub(crate) userinfo_endpoint: Option<String>,
    #[serde(default)]
    pub(crate) token_endpoint_auth_methods_supported: Vec<String>,
}

pub(crate) struct Published {
    pub(crate) discovery: Discovery,
    keys: KeySet,
    read: Instant,
}

#[derive(Default)]
struct Cache {
    published: Option<Arc<Published>>,
    /// When the last read ended, and why it failed.
    last_read: Option<(Instant, Option<String>)>,
}

/// The provider of an issuer in the settings.
pub(crate) struct Provider {
    pub(crate) issuer: Issuer,
    fetch: Fetch,
    cache: Mutex<Cache>,
    /// One read at a time.
    turn: Semaphore,
}

impl Provider {
    pub(crate) fn new(issuer: Issuer, fetch: Fetch) -> Self {
        Self { issuer, fetch, cache: Mutex::default(), turn: Semaphore::new(1) }
    }

    /// Takes the keys that an earlier version of the settings has read from the same issuer, who may be down now.
    pub(crate) fn inherit(&self, earlier: &Self) {
        if (&self.issuer.url, &self.issuer.authorities) == (&earlier.issuer.url, &earlier.issuer.authorities)
            && let Some(published) = earlier.younger_than(MAX_AGE)
        {
            self.cache().published = Some(published);
        }
    }

    /// The claims of a JWT that this provider has signed.
    pub(crate) async fn signed<'a>(&self, jwt: &'a Jwt<'_>) -> Result<&'a Claims, ApiError> {
        let claims = match &self.issuer.keys {
            Some(keys) => jwt.signed_by(keys),
            None => match jwt.signed_by(&self.published().await?.keys) {
                Ok(claims) => Ok(claims),
                // The provider may have a new key.
                Err(_) => match (jwt.signed_by(&self.read_again().await?.keys), self.problem()) {
                    (Err(_), Some(problem)) => return Err(self.failure(&problem)),
                    (result, _) => result,
                },
            },
        };
        claims.map_err(|invalid| self.refusal(&invalid))
    }

    /// The provider's configuration and keys.
    pub(crate) async fn published(&self) -> Result<Arc<Published>, ApiError> {
        let is_being_read = self.turn.available_permits() == 0;
        let usable = self.younger_than(if is_being_read { MAX_AGE } else { REFRESH_AFTER });
        match usable {
            Some(published) => Ok(published),
            None => self.read_again().await,
        }
    }

    pub(crate) async fn read_again(&self) -> Result<Arc<Published>, ApiError> {
        let _turn = self.turn.acquire().await;
        let is_due = self.cache().last_read.as_ref().is_none_or(|(ended, _)| ended.elapsed() >= MIN_READ_PAUSE);
        if is_due {
            // The pause also holds if the caller goes away during the read.
            self.cache().last_read = Some((Instant::now(), None));
            let result = self.read().await.map(Arc::new);
            if let Err(error) = &result {
                warn!(setting = self.issuer.mapping.setting, error, "failed to read the keys of a provider of logins");
            }
            let mut cache = self.cache();
            cache.last_read = Some((Instant::now(), result.as_ref().err().cloned()));
            cache.published = result.ok().or(cache.published.take());
        }
        self.younger_than(MAX_AGE).ok_or_else(|| self.failure(self.problem().as_deref().unwrap_or("its keys are not read yet")))
    }

    /// Why the last read has failed.
    fn problem(&self) -> Option<String> {
        self.cache().last_read.clone().and_then(|(_, problem)| problem)
    }

    async fn read(&self) -> Result<Published, String> {
        let (issuer, setting) = (&self.issuer.url, &self.issuer.mapping.setting);
        let address = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let discovery: Discovery = self.get(&address, None).await?;
        if discovery.issuer != *issuer {
            return Err(format!("it calls itself {}; set `{setting}.issuer` to exactly this text", shown(Some(&discovery.issuer.into()))));
        }
        Ok(Published { keys: self.get(&discovery.jwks_uri, None).await?, discovery, read: Instant::now() })
    }

    /// Reads a JSON document.
    pub(crate) async fn get<T: DeserializeOwned>(&self, address: &str, authorization: Option<String>) -> Result<T, String> {
        let (status, answer) = self.send(address, authorization, None).await?;
        if !status.is_success() {
            return Err(format!("{address} answers with {status}"));
        }
        serde_json::from_value(answer).map_err(|error| format!("{address} has not answered as OpenID Connect requires: {error}"))
    }

    /// Sends a GET, or a POST with a form. The answer is `null` if it is not JSON.
    pub(crate) async fn send(
        &self,
        address: &str,
        authorization: Option<String>,
        form: Option<String>,
    ) -> Result<(StatusCode, Value), String> {
        let mut request = Request::builder().uri(secure_url(address)?).header(ACCEPT, "application/json, application/jwk-set+json");
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if form.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let request = request.body(form.unwrap_or_default().into_bytes()).map_err(|error| error.to_string())?;
        let answer = tokio::time::timeout(REQUEST_TIMEOUT, (self.fetch)(request, self.issuer.authorities.clone())).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs())));
        let setting = &self.issuer.mapping.setting;
        let answer = answer.map_err(|error| format!("{address}: {error} (settings: `{setting}.issuer`, `{setting}.ca`)"))?;
        Ok((answer.status(), serde_json::from_slice(answer.body()).unwrap_or_default()))
    }

    /// The error for a provider that does not answer, or answers wrongly.
    pub(crate) fn failure(&self, problem: &str) -> ApiError {
        let message = format!("the provider of `{}.issuer` cannot be used: {problem}", self.issuer.mapping.setting);
        ApiError::new(Code::Unavailable, "PROVIDER_FAILED", message).retry_after(MIN_READ_PAUSE)
    }

    /// The error for a JWT that is not valid.
    pub(crate) fn refusal(&self, invalid: &Invalid) -> ApiError {
        bad_jwt(format_args!("by the settings of `{}`, {invalid}", self.issuer.mapping.setting))
    }

    fn younger_than(&self, age: Duration) -> Option<Arc<Published>> {
        self.cache().published.clone().filter(|published| published.read.elapsed() < age)
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) fn bad_jwt(why: impl std::fmt::Display) -> ApiError {
    ApiError::new(Code::Unauthenticated, "BAD_JWT", format!("the JWT is refused: {why}"))
}

/// The error for a login that the provider or the rules refuse.
pub(crate) fn refused(why: String) -> ApiError {
    ApiError::new(Code::PermissionDenied, "LOGIN_REFUSED", why)
}
