//! Passes one call on to the placement service, and returns its answer as JSON.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use bytes::Bytes;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, Value};
use roadstead_client::{Services, request_id};
use roadstead_wire::errors::{ApiError, RETRY_SOON};
use roadstead_wire::identity::CALLER_ADDRESS;
use roadstead_wire::json::{DynamicCodec, from_json, to_json};
use roadstead_wire::token::new_secret;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status, Streaming};

use crate::errors::Problem;
use crate::mapping;
use crate::methods::Method;
use crate::replicas::{Attempt, Replicas, for_caller};
use crate::session::Session;

/// The time limit of a call, or of the start of a stream. It is longer than the longest wait, so that the service's own limits come first.
const CALL_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// A body up to this size is parsed in about a millisecond.
const LARGE_BODY_BYTES: usize = 32 << 10;

/// How a call's messages are written.
#[derive(Clone, Copy)]
pub(crate) enum Json {
    /// As in [`mapping`], for programs.
    Portal,
    /// The JSON mapping of Protocol Buffers, for the page.
    Standard,
}

impl Json {
    fn read(self, kind: &MessageDescriptor, body: &[u8]) -> Result<DynamicMessage, ApiError> {
        let malformed = |error| ApiError::new(Code::InvalidArgument, "MALFORMED_MESSAGE", format!("the request is not valid: {error}"));
        match self {
            Self::Portal => mapping::read(kind, body),
            Self::Standard => from_json(kind.clone(), body).map_err(malformed),
        }
    }

    fn write(self, answer: &DynamicMessage) -> Result<Vec<u8>, ApiError> {
        match self {
            Self::Portal => mapping::write(answer),
            Self::Standard => to_json(answer).map_err(|error| ApiError::internal(format!("the answer cannot be written as JSON: {error}"))),
        }
    }
}

/// A call of a valid token.
pub(crate) struct Call<'a> {
    pub(crate) replicas: &'a Replicas,
    pub(crate) method: &'a Method,
    pub(crate) session: Arc<Session>,
    /// Counts the call against the token's limit.
    pub(crate) permit: OwnedSemaphorePermit,
    /// The caller's address, for the audit log.
    pub(crate) address: &'a AsciiMetadataValue,
    pub(crate) json: Json,
}

impl Call<'_> {
    /// Returns the answer, or the stream of answers. The call ends when the token is no longer valid.
    pub(crate) async fn answer(self, body: Vec<u8>) -> Result<Body, Problem> {
        let kind = self.method.descriptor.input();
        let mut request = read(self.json, kind.clone(), body).await?;
        let own_id = complete(&mut request);
        let session = Arc::clone(&self.session);
        let answer = tokio::select! {
            biased;
            error = session.ended() => Err(error.into()),
            answer = tokio::time::timeout(CALL_TIMEOUT, self.send(&request)) => answer.unwrap_or_else(|_| {
                let message = "the placement service has not answered in time; retry with the same request id";
                Err(ApiError::new(Code::DeadlineExceeded, "DEADLINE_EXCEEDED", message).retry_after(RETRY_SOON).into())
            }),
        };
        answer.map_err(|status| {
            let mut problem = Problem::of_service(status, &kind);
            // The change may have been made. The caller needs the id to retry safely.
            if let Some(id) = own_id.filter(|_| problem.status.is_server_error()) {
                problem.metadata.insert("request_id".to_owned(), id);
            }
            problem
        })
    }

    async fn send(self, message: &DynamicMessage) -> Result<Body, Status> {
        let (method, address, begun) = (self.method, self.address, Instant::now());
        let prepare = |services: Services| async move {
            let mut request = Request::new(for_attempt(message, begun.elapsed()));
            request.metadata_mut().insert(CALLER_ADDRESS, address.clone());
            let mut client = services.any();
            client.ready().await.map_err(|error| Status::from_error(error.into()))?;
            Ok::<_, Status>((client, request, DynamicCodec { answer: method.descriptor.output() }))
        };
        if method.descriptor.is_server_streaming() {
            let open = |services| async move {
                let (mut client, request, codec) = prepare(services).await?;
                client.server_streaming(request, method.path.clone(), codec).await
            };
            let (answers, attempt) = self.replicas.call(&self.session.links, open).await?;
            let lines = Lines {
                answers: answers.into_inner(),
                request: message.descriptor(),
                session: self.session,
                _held: (attempt, self.permit),
            };
            return Ok(Body::from_stream(futures::stream::unfold(Some(lines), Lines::next)));
        }
        let unary = |services| async move {
            let (mut client, request, codec) = prepare(services).await?;
            client.unary(request, method.path.clone(), codec).await
        };
        let (answer, _) = self.replicas.call(&self.session.links, unary).await?;
        check_secret(message, answer.get_ref())?;
        Ok(self.json.write(answer.get_ref())?.into())
    }
}

/// Parses a body. Large ones take turns on another thread, so that they delay neither other calls nor the reading of the tokens.
async fn read(json: Json, kind: MessageDescriptor, body: Vec<u8>) -> Result<DynamicMessage, Problem> {
    static TURN: Semaphore = Semaphore::const_new(1);
    if body.len() <= LARGE_BODY_BYTES {
        return Ok(json.read(&kind, &body)?);
    }
    let turn = TURN.acquire().await;
    let parsed = tokio::task::spawn_blocking(move || (json.read(&kind, &body), turn).0).await;
    Ok(parsed.map_err(|error| ApiError::internal(error.to_string()))??)
}

/// A retry of `CreateToken` gets no secret that the service has generated. The portal retries by itself, so a caller may never have got it.
fn check_secret(request: &DynamicMessage, answer: &DynamicMessage) -> Result<(), ApiError> {
    if answer.descriptor().name() == "CreateTokenResponse" && !answer.has_field_by_name("secret") && !request.has_field_by_name("dry_run") {
        let message = "an earlier attempt has created this token, and only its answer had the secret: revoke the token, and use a new id";
        return Err(ApiError::new(Code::AlreadyExists, "SECRET_LOST", message));
    }
    Ok(())
}

/// Fills in the portal's defaults. Returns the request id if the portal has created it, which makes the portal's own retries safe.
fn complete(request: &mut DynamicMessage) -> Option<String> {
    let kind = request.descriptor();
    if kind.name() == "CloneTenantRequest" && !request.has_field_by_name("allow_egress") {
        request.set_field_by_name("allow_egress", Value::Bool(false));
    }
    let field = kind.get_field_by_name("request_id").filter(|field| !request.has_field(field))?;
    // Only the first answer contains a secret that the service has generated, and that answer may be lost.
    if kind.name() == "CreateTokenRequest" && !request.has_field_by_name("secret") {
        request.set_field_by_name("secret", Value::String(new_secret()));
    }
    let id = request_id();
    request.set_field(&field, Value::String(id.clone()));
    Some(id)
}

/// The request for an attempt. A wait that continues at another replica lasts only for the rest of its time.
fn for_attempt(request: &DynamicMessage, elapsed: Duration) -> DynamicMessage {
    let mut request = request.clone();
    if request.descriptor().name() == "WaitTenantsRequest"
        && request.has_field_by_name("timeout")
        && let Some(Value::Message(timeout)) = request.get_field_by_name_mut("timeout")
        && let Some(Value::I64(seconds @ 2..)) = timeout.get_field_by_name_mut("seconds")
    {
        *seconds = seconds.saturating_sub_unsigned(elapsed.as_secs()).max(1);
    }
    request
}

/// An open stream of answers.
struct Lines {
    answers: Streaming<DynamicMessage>,
    request: MessageDescriptor,
    session: Arc<Session>,
    _held: (Attempt, OwnedSemaphorePermit),
}

impl Lines {
    /// The next line, and the rest of the stream. An error is the last line.
    async fn next(lines: Option<Self>) -> Option<(Result<Bytes, Infallible>, Option<Self>)> {
        let mut lines = lines?;
        let answer = tokio::select! {
            biased;
            error = lines.session.ended() => Err(error.into()),
            answer = lines.answers.message() => answer.transpose()?.map_err(for_caller),
        };
        Some(match answer.and_then(|answer| Ok(mapping::write(&answer)?)) {
            Ok(line) => (Ok(line.into()), Some(lines)),
            Err(status) => (Ok(Problem::of_service(status, &lines.request).line().into()), None),
        })
    }
}

#[cfg(test)]
mod tests {
    use roadstead_api::v1;
    use roadstead_wire::json::methods;

    use super::*;

    fn request(method: &str, json: &str) -> DynamicMessage {
        mapping::read(&methods().find(|found| found.name() == method).unwrap().input(), json.as_bytes()).unwrap()
    }

    #[test]
    fn a_clone_has_no_egress_unless_the_caller_allows_it() {
        for (json, allowed) in [("{}", false), (r#"{"requestId": "a"}"#, false), (r#"{"allowEgress": true}"#, true)] {
            let mut clone = request("CloneTenant", json);
            complete(&mut clone);
            assert_eq!(clone.transcode_to::<v1::CloneTenantRequest>().unwrap().allow_egress, Some(allowed));
        }
    }

    #[test]
    fn a_request_with_the_callers_id_is_the_same_in_each_retry() {
        let mut own = request("CreateToken", r#"{"requestId": "order-17"}"#);
        assert_eq!(complete(&mut own), None);
        assert_eq!(own, request("CreateToken", r#"{"requestId": "order-17"}"#));
        let mut without = request("CreateToken", "{}");
        let id = complete(&mut without).unwrap();
        let without: v1::CreateTokenRequest = without.transcode_to().unwrap();
        assert!(without.request_id == id && !without.secret.is_empty());
    }

    #[test]
    fn a_repeated_wait_lasts_for_the_rest_of_its_time() {
        let rest = |json, elapsed_s| {
            let wait = for_attempt(&request("WaitTenants", json), Duration::from_secs(elapsed_s));
            wait.transcode_to::<v1::WaitTenantsRequest>().unwrap().timeout.map(|timeout| timeout.seconds)
        };
        assert_eq!([0, 200, 700].map(|elapsed_s| rest(r#"{"timeout": "600s"}"#, elapsed_s)), [Some(600), Some(400), Some(1)]);
        assert_eq!([rest("{}", 9), rest(r#"{"timeout": "0s"}"#, 9)], [None, Some(0)]);
    }
}
