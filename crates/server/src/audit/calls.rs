//! Gives calls their lines in the audit log. It watches the messages pass, so it covers every service in the same way.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::Response;
use bytes::{Buf, Bytes, BytesMut};
use http_body::Frame;
use roadstead_wire::identity::{CALLER_ADDRESS, Caller};
use serde::Serialize;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::AuditLog;
use super::fields::{Shape, Shown};
use crate::auth::TABLE;
use crate::identity::ConnectionInfo;
use crate::services::MAX_MESSAGE_BYTES;

/// The plain reads and the reports of agents and of `roadstead spill`, which get a line only if they are refused. A new method gets lines
/// until it is listed here.
const UNRECORDED: &str = "GetTenant ListTenants ExplainTenant SimulatePlacement ListTenantEvents Watch WatchRoutes WaitTenants DiffTenant \
    ListSecrets ListBackupStores ListBackups TryRecovery GetCluster ListClusters ReportCapacity ListPools GetClass ListClasses GetPolicy \
    ListMaintenanceWindows TryChanges GetMigration ListMigrations GetDrain GetPlan ListPlans GetHeadroom GetAddresses WatchIntent Observe \
    AnswerDiff GetStatus GetRollout ListRollouts GetReplacedVersions ListOrders ReportOrder ConfirmOrders ReportPool GetForecast \
    GetFillHistory GetSpend GetUsage ListTokens";
/// The names of gRPC's codes, in the order of their numbers.
const CODES: &str = "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED RESOURCE_EXHAUSTED \
    FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED";
/// The flag and the length before each message of gRPC.
const PREFIX_BYTES: usize = 5;

#[derive(Debug)]
struct Method {
    name: &'static str,
    request: Shape,
    answer: Shape,
    /// Whether each request of the stream is a change with its own answer.
    has_many: bool,
}

/// The recorded methods by their names in [`TABLE`].
static METHODS: LazyLock<HashMap<&'static str, Method>> = LazyLock::new(|| {
    let method = |rpc: &'static str| {
        let (service, name) = rpc.strip_prefix("roadstead.v1.")?.split_once('/')?;
        let found = roadstead_wire::json::method(service, name).filter(|_| UNRECORDED.split(' ').all(|other| other != name))?;
        let (request, answer) = (Shape::of_request(&found.input()), Shape::of_answer(&found.output()));
        Some((rpc, Method { name, request, answer, has_many: found.is_client_streaming() && found.is_server_streaming() }))
    };
    TABLE.iter().filter_map(|(rpc, _)| method(rpc)).collect()
});

/// Whether every call of a method in [`TABLE`] gets lines.
#[must_use]
pub fn is_recorded(rpc: &str) -> bool {
    METHODS.contains_key(rpc)
}

#[derive(Serialize)]
struct Line<'a> {
    time: jiff::Timestamp,
    event: &'static str,
    call: u64,
    caller: Option<&'a str>,
    address: &'a str,
    method: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<&'static str>,
    #[serde(flatten)]
    shown: &'a Shown<'a>,
}

/// The caller of one call.
struct Source {
    log: AuditLog,
    number: u64,
    caller: Option<Arc<Caller>>,
    address: String,
}

impl Source {
    fn new(log: AuditLog, connection: Option<&ConnectionInfo>, headers: &HeaderMap) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let caller = connection.and_then(|it| it.caller.clone().ok());
        let passed = headers.get(CALLER_ADDRESS).filter(|_| caller.as_ref().is_some_and(|it| it.through_portal));
        let own = || connection.map(|it| it.remote).as_ref().map(SocketAddr::to_string).unwrap_or_default();
        let address = passed.and_then(|it| it.to_str().ok()).map_or_else(own, str::to_owned);
        Self { log, number: NEXT.fetch_add(1, Ordering::Relaxed), caller, address }
    }

    fn write(&self, method: &str, result: Option<&'static str>, shown: &Shown<'_>) {
        let (event, caller) = (if result.is_some() { "end" } else { "begin" }, self.caller.as_ref().map(|it| it.principal.as_str()));
        let line = Line { time: jiff::Timestamp::now(), event, call: self.number, caller, address: &self.address, method, result, shown };
        let mut text = Vec::with_capacity(384);
        serde_json::to_writer(&mut text, &line).expect("a line has only texts and numbers");
        text.push(b'\n');
        self.log.write(text);
    }
}

/// A recorded call. Its last line is written when it is dropped, so also if the caller has gone.
struct Call {
    source: Source,
    method: &'static Method,
    end: Mutex<(Option<Code>, Shown<'static>)>,
}

impl Call {
    fn end(&self) -> MutexGuard<'_, (Option<Code>, Shown<'static>)> {
        self.end.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn on_request(&self, message: &[u8]) {
        let shown = self.method.request.pick(message);
        self.source.write(self.method.name, None, &shown);
        if !self.method.has_many {
            self.end().1 = shown;
        }
    }

    fn on_answer(&self, message: &[u8]) {
        let mut shown = self.method.answer.pick(message);
        if self.method.has_many {
            self.source.write(self.method.name, Some(if shown.contains_key("reason") { "REFUSED" } else { "OK" }), &shown);
        } else {
            let mut end = self.end();
            end.0 = Some(Code::Ok);
            end.1.append(&mut shown);
        }
    }

    /// Takes the result from headers or trailers, if they have it.
    fn on_headers(&self, headers: &HeaderMap) {
        if let Some((code, mut shown)) = result_in(headers) {
            let mut end = self.end();
            end.0 = Some(code);
            end.1.append(&mut shown);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let end = self.end();
        self.source.write(self.method.name, Some(end.0.map_or("UNKNOWN", code_name)), &end.1);
    }
}

/// Passes a call on, and writes its lines.
pub(crate) async fn record(State(log): State<AuditLog>, request: Request, next: Next) -> Response {
    let (uri, source) = (request.uri().clone(), Source::new(log, request.extensions().get(), request.headers()));
    let rpc = uri.path().trim_start_matches('/');
    let Some(method) = METHODS.get(rpc) else {
        let response = next.run(request).await;
        if let Some((code @ (Code::PermissionDenied | Code::Unauthenticated), shown)) = result_in(response.headers()) {
            source.write(&roadstead_wire::check::excerpt(rpc.rsplit('/').next().unwrap_or(rpc)), Some(code_name(code)), &shown);
        }
        return response;
    };
    let call = Arc::new(Call { source, method, end: Mutex::default() });
    let response = next.run(request.map(|body| Tap::around(body, &call, Call::on_request))).await;
    call.on_headers(response.headers());
    response.map(|body| Tap::around(body, &call, Call::on_answer))
}

fn result_in(headers: &HeaderMap) -> Option<(Code, Shown<'static>)> {
    match Code::from_bytes(headers.get("grpc-status")?.as_bytes()) {
        Code::Ok => Some((Code::Ok, Shown::new())),
        code => {
            let info = Status::from_header_map(headers).and_then(|status| status.get_details_error_info());
            Some((code, info.map(|info| ("reason", info.reason.into())).into_iter().collect()))
        }
    }
}

fn code_name(code: Code) -> &'static str {
    CODES.split(' ').nth(code as usize).unwrap_or("UNKNOWN")
}

/// A body whose first message a call sees, or each message if the call has many.
struct Tap {
    body: Body,
    call: Arc<Call>,
    /// `None` when no further message is wanted.
    on_message: Option<fn(&Call, &[u8])>,
    incomplete: BytesMut,
}

impl Tap {
    fn around(body: Body, call: &Arc<Call>, on_message: fn(&Call, &[u8])) -> Body {
        Body::new(Self { body, call: Arc::clone(call), on_message: Some(on_message), incomplete: BytesMut::new() })
    }

    fn take(&mut self, data: &[u8]) {
        self.incomplete.extend_from_slice(data);
        while let Some(on_message) = self.on_message
            && let Some(mut length) = self.incomplete.get(1..PREFIX_BYTES)
        {
            let end = PREFIX_BYTES + length.get_u32() as usize;
            // The service refuses a larger request.
            self.on_message.take_if(|_| end > PREFIX_BYTES + MAX_MESSAGE_BYTES);
            let Some(message) = self.incomplete.get(PREFIX_BYTES..end) else { return };
            on_message(&self.call, message);
            self.incomplete.advance(end);
            self.on_message.take_if(|_| !self.call.method.has_many);
        }
    }
}

impl http_body::Body for Tap {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let next = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &next {
            match (frame.data_ref(), frame.trailers_ref()) {
                (Some(data), _) if self.on_message.is_some() => self.take(data),
                (_, Some(trailers)) => self.call.on_headers(trailers),
                _ => {}
            }
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
