//! Sends the requests of a login to a portal.

use std::path::PathBuf;
use std::time::Duration;

use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::{Request, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use x509_parser::pem::Pem;

use crate::failure::{Exit, Failure};
use crate::https;

/// The time limit of a request. The portal makes up to five requests to the provider for it, and one change in the service.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How to reach a portal.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Portal {
    /// Without a path.
    pub(super) url: String,
    /// The file with the authorities of the portal's certificate; those of the system if `None`.
    pub(super) ca: Option<PathBuf>,
}

/// A failed request.
pub(super) struct Refusal {
    /// The portal's reason; empty if the portal has not answered.
    pub(super) reason: String,
    pub(super) failure: Failure,
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self { reason: String::new(), failure }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        refusal.failure
    }
}

impl Portal {
    pub(super) async fn post<T: DeserializeOwned>(&self, path: &str, secret: Option<&str>, body: &impl Serialize) -> Result<T, Refusal> {
        let url = &self.url;
        let mut request = Request::post(format!("{url}{path}")).header(CONTENT_TYPE, "application/json");
        if let Some(secret) = secret {
            request = request.header(AUTHORIZATION, format!("Bearer {secret}"));
        }
        let request = request.body(crate::output::json(body)?.into_bytes()).map_err(|error| Failure::usage(format!("{url}: {error}")))?;
        let answer = tokio::time::timeout(TIMEOUT, https::fetch(request, self.authorities()?)).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("no answer within {} s", TIMEOUT.as_secs()))).map_err(|error| {
            Failure::new(Exit::Unavailable, format!("cannot reach the portal {url}: {error}")).hint(
                "check the address; if the portal's certificate is from your own authority, add --portal-ca FILE to `roadstead login`",
            )
        })?;
        let (status, answer) = (answer.status(), serde_json::from_slice::<Value>(answer.body()).unwrap_or_default());
        let exit = match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Exit::Permission,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE => Exit::Unavailable,
            _ => Exit::Failed,
        };
        let text = |name: &str| answer["error"][name].as_str().map(str::to_owned);
        if let Some((reason, message)) = text("reason").zip(text("message")).filter(|_| status != StatusCode::NOT_FOUND) {
            return Err(Refusal { reason, failure: Failure::new(exit, message) });
        }
        serde_json::from_value(answer).ok().filter(|_| status.is_success()).ok_or_else(|| {
            let failure = Failure::new(exit, format!("{url}{path} has answered with {status}, and not as a portal with logins"));
            failure.hint("check the address, and that the portal is not older than this command").into()
        })
    }

    fn authorities(&self) -> Result<Vec<Vec<u8>>, Failure> {
        let Some(file) = &self.ca else { return Ok(Vec::new()) };
        let text = std::fs::read(file).map_err(|error| Failure::usage(format!("cannot read --portal-ca {}: {error}", file.display())))?;
        let all = Vec::from_iter(Pem::iter_from_buffer(&text).map_while(Result::ok).map(|pem| pem.contents));
        if all.is_empty() { Err(Failure::usage(format!("--portal-ca {} has no certificate (PEM)", file.display()))) } else { Ok(all) }
    }
}
