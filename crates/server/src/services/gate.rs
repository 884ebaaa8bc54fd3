//! The gate before every call: authorisation, concurrency limits, deadlines and the audit log.
//!
//! The gate reads only paths and headers, so a refused message is never decoded.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::middleware::Next;
use axum::response::Response;
use roadstead_wire::errors::{self, ApiError, RETRY_SOON};
use roadstead_wire::identity::{Caller, IdentityError};
use tonic::{Code, Status};

use super::context::Context;
use super::login::Login;
use super::turns::Turns;
use crate::audit::{self, AuditLog};
use crate::identity::ConnectionInfo;
use crate::{auth, not_grpc};

/// The most unary calls in progress on one server. Each call may hold a message of up to 4 MiB, but few calls do.
pub const MAX_UNARY: usize = 16_384;
/// The most streams in progress on one server. Watches have their own limit and do not count.
pub const MAX_STREAMS: usize = 2048;
/// If a call takes too long, the gate answers with an error shortly before the caller's deadline. The margin is 1/20 of the time limit, and
/// at most [`MAX_MARGIN`].
const MARGIN_PART: u32 = 20;
/// See [`MARGIN_PART`].
const MAX_MARGIN: Duration = Duration::from_millis(50);

/// RPCs with a stream of requests or answers.
const STREAMS: &[&str] = &[
    "roadstead.v1.PlacementService/PlaceTenants",
    "roadstead.v1.AdminService/Backup",
    "roadstead.v1.AdminService/Restore",
    "grpc.health.v1.Health/Watch",
    "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
];
/// The gate does not count these calls, because watchers and waiting callers have their own limits.
const WITH_OWN_LIMIT: [&str; 3] =
    ["roadstead.v1.AgentService/WatchIntent", "roadstead.v1.PlacementService/Watch", "roadstead.v1.PlacementService/WaitTenants"];

/// Counts of the calls in progress.
#[derive(Debug)]
pub struct Gate {
    unary: Arc<AtomicUsize>,
    streams: Arc<AtomicUsize>,
    turns: Turns,
    audit: AuditLog,
    context: Arc<Context>,
}

impl Gate {
    pub(super) fn new(audit: AuditLog, context: Arc<Context>) -> Self {
        Self { unary: Arc::default(), streams: Arc::default(), turns: Turns::new(MAX_UNARY), audit, context }
    }
}

/// One call in progress. The count decreases when this value is dropped.
struct Permit(Arc<AtomicUsize>);

impl Permit {
    fn take(count: &Arc<AtomicUsize>, max: usize, what: &str) -> Result<Self, ApiError> {
        let before = count.fetch_add(1, Ordering::Relaxed);
        let permit = Self(Arc::clone(count));
        if before >= max {
            return Err(ApiError::overloaded(
                format!("this server has {max} {what} in progress, which is its limit; try again, or ask another replica"),
                RETRY_SOON,
            ));
        }
        Ok(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Passes a call on to its service, or refuses it.
pub async fn pass(State(gate): State<Arc<Gate>>, request: Request, next: Next) -> Response {
    // A layer of its own for the audit log would cost each call several allocations.
    audit::record(&gate.audit, request, |request| pass_or_refuse(&gate, request, next)).await
}

async fn pass_or_refuse(gate: &Gate, request: Request, next: Next) -> Response {
    let rpc = request.uri().path().trim_start_matches('/').to_owned();
    if !request.headers().get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
        return not_grpc::refusal();
    }
    if let Err(error) = admit(&request, &rpc) {
        return refuse(error);
    }
    let Some(login) = caller_of(&request).and_then(|caller| Login::of(&gate.context, caller)) else {
        return run(gate, &rpc, request, next).await;
    };
    // Boxed, so that other calls need no room for it.
    Box::pin(login.confine(run(gate, &rpc, request, next))).await.unwrap_or_else(refuse)
}

/// Runs a call within the limits and its deadline.
async fn run(gate: &Gate, rpc: &str, request: Request, next: Next) -> Response {
    if WITH_OWN_LIMIT.contains(&rpc) {
        return with_details(next.run(request).await);
    }
    if STREAMS.contains(&rpc) {
        return match Permit::take(&gate.streams, MAX_STREAMS, "streams") {
            Ok(permit) => with_details(next.run(request).await).map(|body| axum::body::Body::new(CountedBody { body, _permit: permit })),
            Err(error) => refuse(error),
        };
    }
    let Some(limit) = request.headers().get("grpc-timeout").and_then(|value| parse_timeout(value.to_str().ok()?)) else {
        return run_unary(gate, request, next).await.unwrap_or_else(refuse);
    };
    match tokio::time::timeout(limit - (limit / MARGIN_PART).min(MAX_MARGIN), run_unary(gate, request, next)).await {
        Ok(response) => response.unwrap_or_else(refuse),
        Err(_) => refuse(ApiError::new(
            Code::DeadlineExceeded,
            "DEADLINE_EXCEEDED",
            "the caller's deadline has passed, and it is unknown whether the change was made: retry with the same request id",
        )),
    }
}

/// A call that waits for its caller's turn does not count yet, so one caller's queue cannot use the limit up.
async fn run_unary(gate: &Gate, request: Request, next: Next) -> Result<Response, ApiError> {
    // A portal asks for the tokens once a second. That alone must not make its only busy caller take turns.
    let lists_tokens = request.uri().path() == "/roadstead.v1.TokenService/ListTokens";
    let caller = caller_of(&request).filter(|caller| !(caller.through_portal && lists_tokens)).cloned();
    let call = async {
        let _permit = Permit::take(&gate.unary, MAX_UNARY, "calls")?;
        Ok(with_details(next.run(request).await))
    };
    match caller {
        Some(caller) => gate.turns.run(&caller.principal, call).await?,
        None => call.await,
    }
}

fn caller_of(request: &Request) -> Option<&Arc<Caller>> {
    request.extensions().get::<ConnectionInfo>()?.caller.as_ref().ok()
}

fn admit(request: &Request, rpc: &str) -> Result<(), ApiError> {
    let unknown_caller = |why: String| ApiError::new(Code::Unauthenticated, "NO_CALLER", why);
    match request.extensions().get::<ConnectionInfo>() {
        Some(ConnectionInfo { caller: Ok(caller), .. }) => auth::may_call(caller, rpc),
        Some(ConnectionInfo { caller: Err(IdentityError::NoCertificate), .. }) if rpc == auth::WITHOUT_CERTIFICATE => Ok(()),
        Some(ConnectionInfo { caller: Err(error), .. }) => Err(unknown_caller(error.to_string())),
        None => Err(unknown_caller("this connection has no client certificate".to_owned())),
    }
}

/// Adds details to errors that tonic itself returns without details.
fn with_details(response: Response) -> Response {
    match Status::from_header_map(response.headers()) {
        Some(status) if status.code() != Code::Ok && status.details().is_empty() => refuse(errors::transport_error(&status)),
        Some(_) | None => response,
    }
}

fn refuse(error: ApiError) -> Response {
    Status::from(error).into_http()
}

/// Parses the header `grpc-timeout`: at most eight digits and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(count * 3600),
        "M" => Duration::from_secs(count * 60),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    })
}

/// The body of a response. The call counts as in progress until the body is sent or dropped.
struct CountedBody {
    body: axum::body::Body,
    _permit: Permit,
}

impl http_body::Body for CountedBody {
    type Data = bytes::Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<http_body::Frame<bytes::Bytes>, axum::Error>>> {
        std::pin::Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_timeouts_are_parsed() {
        assert_eq!(parse_timeout("250m"), Some(Duration::from_millis(250)));
        assert_eq!(parse_timeout("99999999H"), Some(Duration::from_secs(99_999_999 * 3600)));
        for bad in ["", "m", "250", "123456789S", "-1S", "1é"] {
            assert_eq!(parse_timeout(bad), None, "{bad}");
        }
    }

    #[test]
    fn full_gate_refuses_calls_until_one_ends() {
        let count = Arc::new(AtomicUsize::new(0));
        let held = Permit::take(&count, 1, "calls").unwrap_or_else(|_| panic!("the limit is not reached"));
        let refused = Permit::take(&count, 1, "calls").map(drop).unwrap_err();
        assert_eq!(refused.code(), Code::ResourceExhausted);
        drop(held);
        assert_eq!(count.load(Ordering::Relaxed), 0);
        assert!(Permit::take(&count, 1, "calls").is_ok());
    }
}
