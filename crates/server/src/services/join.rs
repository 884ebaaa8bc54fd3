//! `JoinService`: records join tokens, exchanges them for agents' certificates, and renews these certificates.
//!
//! The replicated log ensures that a token is used once ([`Ask::ExchangeToken`]). This replica signs the certificate first, then submits the request,
//! and returns the certificate after the commit. So a failure to sign does not use up the token. A retry with the same key gets a new certificate.

use std::sync::Arc;
use std::time::Duration;

use roadstead_api::v1;
use roadstead_api::v1::join_service_server::JoinService;
use roadstead_core::model::join::{Digest, MAX_TOKEN_LIFE, TokenExchange, TokenUser};
use roadstead_core::model::{Ask, Millis, Name, Principal};
use roadstead_wire::check::{At, Check};
use roadstead_wire::cluster::{MAX_UID_LEN, uid as cluster_uid};
use roadstead_wire::errors::{ApiError, RETRY_SOON};
use roadstead_wire::identity::{Role, token_digest};
use roadstead_wire::values::wire_timestamp;
use tokio::sync::Semaphore;
use tonic::{Code, Request, Response, Status};
use tracing::info;

use super::agent::{check_identity, own_cluster};
use super::context::Context;
use crate::auth::Access;
use crate::issuer::{IssueError, Issued, Issuer, SigningRequest};

/// The default lifetime of a token: long enough to review the agent's manifests before applying them.
const TOKEN_LIFE: Millis = Millis::from_secs(3600);
/// The most certificates that are issued at a time. Signing costs CPU time, and callers need no certificate to exchange a token.
const MAX_ISSUING: usize = 16;
/// How long a call waits for other calls to finish. After this time, the call is refused.
const ISSUE_QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest token in bytes.
const MAX_TOKEN_LEN: usize = 256;

/// `JoinService` on one replica.
#[derive(Debug)]
pub struct Joins {
    context: Arc<Context>,
    issuer: Option<Arc<Issuer>>,
    issuing: Semaphore,
}

impl Joins {
    /// The service of the replica that `context` belongs to. Without an issuer, the service records tokens but issues no certificates.
    #[must_use]
    pub fn new(context: Arc<Context>, issuer: Option<Issuer>) -> Self {
        Self { context, issuer: issuer.map(Arc::new), issuing: Semaphore::new(MAX_ISSUING) }
    }

    fn issuer(&self) -> Result<Arc<Issuer>, ApiError> {
        let missing = || {
            let message = "this replica issues no certificates: it was started without --issuer-cert and --issuer-key; ask another replica";
            ApiError::new(Code::FailedPrecondition, "NO_ISSUER", message)
        };
        self.issuer.clone().ok_or_else(missing)
    }

    async fn issue_permit(&self) -> Result<tokio::sync::SemaphorePermit<'_>, ApiError> {
        let permit = tokio::time::timeout(ISSUE_QUEUE_TIMEOUT, self.issuing.acquire()).await;
        let permit = permit.ok().and_then(Result::ok);
        permit.ok_or_else(|| ApiError::overloaded("this server is issuing too many certificates; try again", RETRY_SOON))
    }

    async fn exchange_token(&self, message: v1::EnrolRequest) -> Result<v1::Issued, ApiError> {
        let _permit = self.issue_permit().await?;
        let issuer = self.issuer()?;
        let (cluster, token, uid, request) = Check::all(|check| {
            let cluster = check.name(At::Top("cluster"), &message.cluster);
            let token = check.nonempty_text(At::Top("token"), &message.token, MAX_TOKEN_LEN);
            let uid = cluster_uid(check, &message.uid);
            let request = signing_request(check, &message.request);
            Some((cluster?, token?, uid?, request?))
        })?;
        let by = TokenUser { uid, key: Digest(request.key_digest()) };
        let exchange = TokenExchange { cluster: cluster.clone(), token: Digest(token_digest(&token)), by };
        // The caller has no certificate yet, so the request is recorded under the principal that its certificate will name.
        let principal = Principal::new(&format!("{}:{cluster}", Role::Agent)).map_err(|error| ApiError::internal(error.to_string()))?;
        let issued = issue(issuer, cluster.clone(), request).await?;
        self.context.submit(&principal, None, Ask::ExchangeToken(Box::new(exchange))).await?;
        info!(%cluster, "issued an agent's first certificate for its token");
        Ok(issued)
    }
}

fn signing_request(check: &mut Check, request: &[u8]) -> Option<SigningRequest> {
    check.accept(At::Top("request"), SigningRequest::parse(request))
}

/// Signs a certificate on a blocking thread, because the issuer reads files.
async fn issue(issuer: Arc<Issuer>, cluster: Name, request: SigningRequest) -> Result<v1::Issued, ApiError> {
    let signed = tokio::task::spawn_blocking(move || Ok::<_, IssueError>((issuer.issue(&cluster, &request)?, issuer.authorities()?))).await;
    let signed = signed.map_err(|error| ApiError::internal(error.to_string()))?;
    let unusable = |error: IssueError| {
        tracing::error!(%error, "failed to issue a certificate");
        ApiError::new(Code::FailedPrecondition, "ISSUER_UNUSABLE", format!("{error}; ask another replica"))
    };
    let (Issued { chain, .. }, authorities) = signed.map_err(unusable)?;
    Ok(v1::Issued { certificate: chain, authorities })
}

#[tonic::async_trait]
impl JoinService for Joins {
    async fn put_token(&self, request: Request<v1::PutTokenRequest>) -> Result<Response<v1::PutTokenResponse>, Status> {
        let access = Access::of_request(&request)?;
        let message = request.get_ref();
        let (cluster, uid, life, digest) = Check::all(|check| {
            let cluster = check.name(At::Top("cluster"), &message.cluster);
            let uid = check.text(At::Top("uid"), &message.uid, MAX_UID_LEN);
            let life = check.optional_duration(At::Top("life"), message.life.as_ref(), MAX_TOKEN_LIFE);
            let digest = match <[u8; 32]>::try_from(&message.token_digest[..]) {
                Ok(digest) => Some(Digest(digest)),
                Err(_) => check.refuse(At::Top("token_digest"), "must have 32 bytes"),
            };
            Some((cluster?, uid?, life?.unwrap_or(TOKEN_LIFE), digest?))
        })?;
        let ask = Ask::PutToken { cluster: cluster.clone(), digest, uid, life };
        self.context.submit(&access.caller().principal, None, ask).await?;
        let state = self.context.state(true).await?;
        let token = state.cluster(cluster.as_str()).and_then(|cluster| state.token_of(cluster.id));
        let token = token.filter(|token| token.digest == digest);
        let replaced = || ApiError::unavailable("another caller has created a newer token for this cluster meanwhile; create a new token");
        let token = token.ok_or_else(replaced)?;
        Ok(Response::new(v1::PutTokenResponse { until: Some(wire_timestamp(token.until)) }))
    }

    async fn enrol(&self, request: Request<v1::EnrolRequest>) -> Result<Response<v1::EnrolResponse>, Status> {
        let issued = self.exchange_token(request.into_inner()).await?;
        Ok(Response::new(v1::EnrolResponse { issued: Some(issued) }))
    }

    async fn renew(&self, request: Request<v1::RenewRequest>) -> Result<Response<v1::RenewResponse>, Status> {
        let cluster = own_cluster(&Access::of_request(&request)?)?;
        let _permit = self.issue_permit().await?;
        let issuer = self.issuer()?;
        let message = request.get_ref();
        let (uid, signing_request) = Check::all(|check| cluster_uid(check, &message.uid).zip(signing_request(check, &message.request)))?;
        let state = self.context.state(true).await?;
        check_identity(&state, &cluster, &uid)?;
        let issued = issue(issuer, cluster.clone(), signing_request).await?;
        info!(%cluster, "renewed an agent's certificate");
        Ok(Response::new(v1::RenewResponse { issued: Some(issued) }))
    }
}
