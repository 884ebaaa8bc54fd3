//! Gives calls their lines in the audit log. It watches the messages pass, so it covers every service in the same way.
//!
//! Every placement passes through here. So each field is formatted once, and other calls format nothing unless they are refused.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::{Buf, Bytes, BytesMut};
use http_body::Frame;
use roadstead_wire::check::excerpt;
use roadstead_wire::errors::code_name;
use roadstead_wire::identity::CALLER_ADDRESS;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::AuditLog;
use super::fields::{Shape, write_field};
use crate::auth::TABLE;
use crate::identity::ConnectionInfo;
use crate::services::MAX_MESSAGE_BYTES;

/// The plain reads and the reports of agents and of `roadstead spill`, which get a line only if they are refused. A new method gets lines
/// until it is listed here.
const UNRECORDED: &str = "GetTenant ListTenants ExplainTenant SimulatePlacement ListTenantEvents Watch WatchRoutes WaitTenants DiffTenant \
    ListSecrets ListBackupStores ListBackups TryRecovery GetCluster ListClusters ReportCapacity ListPools GetClass ListClasses GetPolicy \
    ListMaintenanceWindows TryChanges GetMigration ListMigrations GetDrain GetPlan ListPlans GetHeadroom GetAddresses WatchIntent Observe \
    AnswerDiff GetStatus GetRollout ListRollouts GetReplacedVersions ListOrders ReportOrder ConfirmOrders ReportPool GetForecast \
    GetHealth GetFillHistory GetSpend GetUsage ListTokens ReportServiceBackup";
/// Room for a usual line in bytes, so that it needs one allocation.
const LINE_BYTES: usize = 512;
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

/// The part that all lines of one call have, as JSON: the call's number, its caller and its method.
struct Head(Vec<u8>);

impl Head {
    /// `passed` is the address that the caller has sent.
    fn new(connection: Option<&ConnectionInfo>, passed: Option<&HeaderValue>, method: &str) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let (caller, mut text) = (connection.and_then(|it| it.caller.as_ref().ok()), Vec::with_capacity(LINE_BYTES));
        write_field(&mut text, "call", &NEXT.fetch_add(1, Ordering::Relaxed));
        write_field(&mut text, "caller", &caller.map(|it| it.principal.as_str()));
        match passed.filter(|_| caller.is_some_and(|it| it.through_portal)).and_then(|it| it.to_str().ok()) {
            Some(address) => write_field(&mut text, "address", &address),
            None => write_field(&mut text, "address", &connection.map(|it| it.remote)),
        }
        write_field(&mut text, "method", &method);
        Self(text)
    }

    /// A line with a result is an `end`. `fields` come from [`write_field`].
    fn line(&self, result: Option<&str>, fields: &[u8]) -> Vec<u8> {
        let mut line = Vec::with_capacity(LINE_BYTES);
        line.extend_from_slice(br#"{"time":"#);
        serde_json::to_writer(&mut line, &jiff::Timestamp::now()).expect("a time is a text");
        write_field(&mut line, "event", &if result.is_some() { "end" } else { "begin" });
        line.extend_from_slice(&self.0);
        if let Some(result) = result {
            write_field(&mut line, "result", &result);
        }
        line.extend_from_slice(fields);
        line.extend_from_slice(b"}\n");
        line
    }
}

/// What the last line of a call shows.
struct End {
    code: Code,
    fields: Vec<u8>,
}

impl End {
    fn new() -> Self {
        Self { code: Code::Unknown, fields: Vec::with_capacity(LINE_BYTES) }
    }

    /// Takes the result from headers or trailers, if they have it.
    fn take_result(&mut self, headers: &HeaderMap) {
        let Some(code) = code_in(headers) else { return };
        self.code = code;
        if code != Code::Ok
            && let Some(info) = Status::from_header_map(headers).and_then(|status| status.get_details_error_info())
        {
            write_field(&mut self.fields, "reason", &info.reason);
        }
    }

    fn line(&self, head: &Head) -> Vec<u8> {
        head.line(Some(code_name(self.code)), &self.fields)
    }
}

/// A recorded call. Its last line is written when it is dropped, so also if the caller has gone.
struct Call {
    log: AuditLog,
    head: Head,
    method: &'static Method,
    end: Mutex<End>,
}

impl Call {
    fn end(&self) -> MutexGuard<'_, End> {
        self.end.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn on_request(&self, message: &[u8]) {
        let mut end = self.end();
        let before = end.fields.len();
        self.method.request.pick(message).write(&mut end.fields);
        self.log.write(self.head.line(None, &end.fields[before..]));
        if self.method.has_many {
            end.fields.truncate(before);
        }
    }

    fn on_answer(&self, message: &[u8]) {
        let (shown, mut end) = (self.method.answer.pick(message), self.end());
        let before = end.fields.len();
        shown.write(&mut end.fields);
        if self.method.has_many {
            self.log.write(self.head.line(Some(if shown.has("reason") { "REFUSED" } else { "OK" }), &end.fields[before..]));
            end.fields.truncate(before);
        } else {
            end.code = Code::Ok;
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.log.write(self.end().line(&self.head));
    }
}

/// Passes a call on to `next`, and writes its lines.
pub(crate) async fn record<A: Future<Output = Response>>(log: &AuditLog, request: Request, next: impl FnOnce(Request) -> A) -> Response {
    let (uri, passed) = (request.uri().clone(), request.headers().get(CALLER_ADDRESS).cloned());
    let (rpc, connection) = (uri.path().trim_start_matches('/'), request.extensions().get::<ConnectionInfo>().cloned());
    let head = |method: &str| Head::new(connection.as_ref(), passed.as_ref(), method);
    let call =
        METHODS.get(rpc).map(|method| Arc::new(Call { log: log.clone(), head: head(method.name), method, end: Mutex::new(End::new()) }));
    let request = match &call {
        Some(call) => request.map(|body| Tap::around(body, call, Call::on_request)),
        None => request,
    };
    let response = next(request).await;
    if let Some(call) = call {
        call.end().take_result(response.headers());
        return response.map(|body| Tap::around(body, &call, Call::on_answer));
    }
    if matches!(code_in(response.headers()), Some(Code::PermissionDenied | Code::Unauthenticated)) {
        let mut end = End::new();
        end.take_result(response.headers());
        log.write(end.line(&head(&excerpt(rpc.rsplit('/').next().unwrap_or(rpc)))));
    }
    response
}

fn code_in(headers: &HeaderMap) -> Option<Code> {
    Some(Code::from_bytes(headers.get("grpc-status")?.as_bytes()))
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
                (_, Some(trailers)) => self.call.end().take_result(trailers),
                _ => {}
            }
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
