//! Begins and ends logins. A login is a token of the service, so every portal knows it, and its revocation ends it everywhere.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::SubjectPublicKeyInfo;
use roadstead_api::v1;
use roadstead_client::{Services, request_id};
use roadstead_core::model::Name;
use roadstead_core::model::token::MAX_TOKENS;
use roadstead_wire::errors::{ApiError, RETRY_FULL};
use roadstead_wire::identity::{CALLER_ADDRESS, Caller, Role};
use roadstead_wire::token::new_secret;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status};
use tracing::{info, warn};

use crate::replicas::{Links, Replicas};
use crate::session::Session;
use crate::tokens::Tokens;

/// How long a person stays logged in: a day's shift.
pub(crate) const PERSON_LIFE: Duration = Duration::from_secs(12 * 3600);
/// How long a program stays logged in: a job of a CI system.
pub(crate) const PROGRAM_LIFE: Duration = Duration::from_secs(3600);
/// The most logins with one name. A further login ends the oldest.
pub(crate) const MAX_LOGINS_OF_NAME: usize = 32;
/// The most logins of a fleet. The other half of the tokens is left for programs.
pub(crate) const MAX_LOGINS: usize = MAX_TOKENS / 2;
/// The hexadecimal digits that make the name of a login's token unique.
const NAME_DIGITS: usize = 12;

/// Begins and ends logins for one request.
pub(crate) struct Grants<'a> {
    pub(crate) replicas: &'a Replicas,
    pub(crate) tokens: &'a Tokens,
    /// The caller's address, for the audit log.
    pub(crate) address: &'a AsciiMetadataValue,
}

impl Grants<'_> {
    /// Creates the token of a login. Returns its secret and its session.
    pub(crate) async fn begin(&self, caller: &Caller, life: Duration) -> Result<(String, Arc<Session>), Status> {
        // A token expires with the certificate that has created it, so each login gets a new certificate.
        let links = creator(caller)?;
        let mut logins = self.tokens.logins();
        if logins.len() >= MAX_LOGINS {
            let message = format!("the fleet has {MAX_LOGINS} logins, which is its limit; `roadstead token list` shows them");
            return Err(ApiError::overloaded(message, RETRY_FULL).into());
        }
        logins.retain(|login| login.links.caller.name == caller.name);
        logins.sort_by_key(|login| std::cmp::Reverse(login.expires));
        for oldest in logins.iter().skip(MAX_LOGINS_OF_NAME - 1) {
            self.end(oldest).await?;
        }
        let (secret, unique) = (new_secret(), new_secret());
        let create = &v1::CreateTokenRequest {
            request_id: request_id(),
            name: format!("login-{}", &unique[unique.len() - NAME_DIGITS..]),
            role: caller.role.to_string(),
            owners: caller.owners.iter().map(ToString::to_string).collect(),
            all_owners: caller.role == Role::Client && caller.owners.is_empty(),
            valid_for: life.try_into().ok(),
            secret: secret.clone(),
            dry_run: false,
        };
        let call = |services: Services| async move { services.token().create_token(self.request(create)).await };
        self.replicas.call(&links, call).await.map_err(explained)?;
        let session = self.tokens.find(&secret, false).await.map_err(ApiError::from)?;
        info!(caller = %caller.principal, token = create.name, "login began");
        Ok((secret, session))
    }

    /// Revokes the token of a login.
    pub(crate) async fn end(&self, login: &Session) -> Result<(), Status> {
        let revoke = &v1::RevokeTokenRequest { request_id: request_id(), name: login.token.name.clone(), dry_run: false };
        let call = |services: Services| async move { services.token().revoke_token(self.request(revoke)).await };
        match self.replicas.call(&creator(&login.links.caller)?, call).await {
            Err(status) if status.code() != Code::NotFound => return Err(status),
            Ok(_) | Err(_) => info!(caller = %login.links.caller.principal, token = revoke.name, "login ended"),
        }
        Ok(())
    }

    /// Signs a certificate that the replicas accept while the login lasts.
    pub(crate) fn certificate(&self, login: &Session, key: &SubjectPublicKeyInfo) -> Result<String, ApiError> {
        let token = Name::new(&login.token.name).map_err(|error| ApiError::internal(error.to_string()))?;
        let caller = Caller { login: Some(token), ..login.links.caller.clone() };
        let life = login.expires.duration_since(SystemTime::now()).unwrap_or_default();
        self.replicas.sign(&caller, key, life).map_err(|error| {
            warn!(%error, "failed to sign a certificate for a login");
            ApiError::unavailable("the portal cannot sign a certificate; its log has the cause")
        })
    }

    fn request<T: Clone>(&self, message: &T) -> Request<T> {
        let mut request = Request::new(message.clone());
        request.metadata_mut().insert(CALLER_ADDRESS, self.address.clone());
        request
    }
}

fn creator(caller: &Caller) -> Result<Links, ApiError> {
    caller.login_creator().map(Links::new).map_err(|error| ApiError::internal(error.to_string()))
}

/// Replicas of earlier releases refuse the portal's certificates for logins.
fn explained(status: Status) -> Status {
    if status.code() != Code::Unauthenticated {
        return status;
    }
    ApiError::new(Code::Unimplemented, "UNIMPLEMENTED", format!("upgrade the replicas, which accept no logins: {}", status.message()))
        .into()
}
