//! Answers one HTTP request: finds its method and its caller.
//!
//! Calls below `/v1/` ignore cookies, so another site cannot make a browser call them. Therefore any `Content-Type` is accepted. The page
//! has a cookie, and calls the paths that it also calls at `roadstead ui`.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use roadstead_wire::check::excerpt;
use roadstead_wire::errors::ApiError;
use roadstead_wire::identity::LOGIN_PREFIX;
use serde_json::json;
use tonic::Code;
use tonic::metadata::AsciiMetadataValue;

use crate::calls::{Call, Json};
use crate::cookies::session_secret;
use crate::errors::{Problem, TOO_LARGE, WRONG_METHOD};
use crate::exchange::{JSON, PAGE_HEADERS, TEXT, Upload, bearer, last_hop, refuse, respond};
use crate::login::grants::Grants;
use crate::login::issuers::{Logins, no_logins};
use crate::login::paths::{LOGIN_PATH, LoginRequest, Step};
use crate::methods::Methods;
use crate::metrics::{Metrics, StatusLabel};
use crate::openapi;
use crate::replicas::Replicas;
use crate::session::Session;
use crate::tokens::Tokens;

/// The largest body of a step of a login in bytes. Callers without any right can send it.
const MAX_LOGIN_BYTES: usize = 32 << 10;
/// The header in which the page gets the address at which a browser logs in.
const LOGIN_HEADER: &str = "roadstead-login";
const IDENTITY_PATH: &str = "/identity";

/// What all requests share.
pub(crate) struct Site {
    pub(crate) replicas: Replicas,
    pub(crate) tokens: Tokens,
    pub(crate) metrics: Metrics,
    pub(crate) logins: Option<Logins>,
    methods: Methods,
    is_behind_entry: bool,
    /// The OpenAPI description, which is written at its first request.
    description: OnceLock<Bytes>,
}

impl Site {
    pub(crate) fn new(replicas: Replicas, tokens: Tokens, logins: Option<Logins>, methods: Methods, is_behind_entry: bool) -> Self {
        Self { replicas, tokens, metrics: Metrics::default(), logins, methods, is_behind_entry, description: OnceLock::new() }
    }

    /// Answers a request at the listener for callers.
    pub(crate) async fn answer(&self, request: Request<Incoming>, peer: SocketAddr) -> Response<Body> {
        let (head, body) = request.into_parts();
        let is_read = head.method == Method::GET || head.method == Method::HEAD;
        match head.uri.path() {
            "/openapi.json" if is_read => {
                let description = self.description.get_or_init(|| format!("{:#}\n", openapi::describe(&self.methods)).into());
                return respond(StatusCode::OK, JSON, description.clone());
            }
            "/healthz" if is_read => return respond(StatusCode::OK, TEXT, "ok\n"),
            "/readyz" if is_read && self.tokens.is_in_touch() => return respond(StatusCode::OK, TEXT, "ready\n"),
            "/readyz" if is_read => return respond(StatusCode::SERVICE_UNAVAILABLE, TEXT, "the placement service does not answer\n"),
            _ => {}
        }
        let (path, step) = (head.uri.path(), Step::of(&head));
        let origin = if path.starts_with("/v1/") { None } else { self.page_origin() };
        let file = self.logins.as_ref().filter(|_| is_read && origin.is_some()).and_then(|logins| (logins.config.page)(path));
        let mut response = if let Some((media_type, content)) = file {
            respond(StatusCode::OK, media_type, content)
        } else {
            let (mut upload, address) = (Upload::new(body), self.address(&head, peer));
            let is_of_page = head.method == Method::POST && (path == IDENTITY_PATH || path.starts_with("/api/"));
            // Boxed, so that calls that wait need no room for the other kinds.
            let answer = match (step, &origin) {
                (Some(step), _) => Box::pin(self.log_in(step, &head, &mut upload, &address)).await,
                (None, Some(origin)) if is_of_page => Box::pin(self.call_of_page(origin, &head, &mut upload, &address)).await,
                (None, _) => self.call(&head, &mut upload, &address).await,
            };
            let response = match answer {
                Ok(response) => response,
                Err(problem) => refuse(&problem, upload.discard().await),
            };
            self.metrics.calls.get_or_create(&StatusLabel { status: response.status().as_u16() }).inc();
            response
        };
        if let Some(origin) = origin {
            let headers = response.headers_mut();
            headers.extend(PAGE_HEADERS.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))));
            headers.extend(HeaderValue::try_from(origin + LOGIN_PATH).ok().map(|value| (HeaderName::from_static(LOGIN_HEADER), value)));
        }
        response
    }

    /// The address of the page; `None` if people cannot log in.
    fn page_origin(&self) -> Option<String> {
        self.logins.as_ref()?.issuers().people.as_ref().map(|people| people.registration.origin.clone())
    }

    /// The caller's address, for the audit log.
    fn address(&self, head: &Parts, peer: SocketAddr) -> AsciiMetadataValue {
        let forwarded = self.is_behind_entry.then(|| last_hop(&head.headers)).flatten();
        let address = forwarded.unwrap_or_else(|| SocketAddr::new(peer.ip().to_canonical(), peer.port()).to_string());
        address.parse().expect("an address is ASCII")
    }

    /// Answers a request at the listener for metrics.
    pub(crate) fn answer_metrics(&self, path: &str) -> Response<Body> {
        if path != "/metrics" {
            return respond(StatusCode::NOT_FOUND, TEXT, "this address serves only /metrics\n");
        }
        let text = self.metrics.encode(self.tokens.is_in_touch(), self.replicas.signer().map_or(0, |signer| signer.not_after_unix_s));
        respond(StatusCode::OK, "application/openmetrics-text; version=1.0.0; charset=utf-8", text)
    }

    async fn call(&self, head: &Parts, upload: &mut Upload, address: &AsciiMetadataValue) -> Result<Response<Body>, Problem> {
        let path = head.uri.path();
        let Some(method) = path.strip_prefix("/v1/").and_then(|name| self.methods.get(name)) else {
            let message = format!("the portal has no method at {:?}; /openapi.json lists all, such as /v1/PlaceTenant", excerpt(path));
            return Err(ApiError::new(Code::NotFound, "UNKNOWN_RPC", message).into());
        };
        if head.method != Method::POST {
            return Err(ApiError::new(Code::InvalidArgument, WRONG_METHOD, "every call is a POST with a JSON body").into());
        }
        // A caller who sends `?dryRun=true` must not get a real change.
        if head.uri.query().is_some_and(|query| !query.is_empty()) {
            return Err(
                ApiError::new(Code::InvalidArgument, "MALFORMED_MESSAGE", "a call has no query: put all fields into the body").into()
            );
        }
        let missing =
            || ApiError::new(Code::Unauthenticated, "NO_TOKEN", "send the header `Authorization: Bearer SECRET` with a token's secret");
        let secret = bearer(&head.headers).ok_or_else(missing)?;
        let session = self.session(secret).await?;
        let mut permit = session.admit()?;
        let body = upload.read(|bytes| session.admit_body(&mut permit, bytes)).await?;
        // The service knows a token by its name. A secret that was just replaced under that name could create tokens for its successor.
        if method.descriptor.parent_service().name() == "TokenService" && !session.is_login() {
            self.tokens.find(secret, true).await.map_err(ApiError::from)?;
        }
        let answer = Call { replicas: &self.replicas, method, session, permit, address, json: Json::Portal }.answer(body).await?;
        if !method.descriptor.is_server_streaming() {
            return Ok(respond(StatusCode::OK, JSON, answer));
        }
        let mut response = respond(StatusCode::OK, "application/x-ndjson", answer);
        // Without this header, nginx holds the lines back.
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
        Ok(response)
    }

    /// The session of a bearer token: a token's secret, or a program's JWT. A secret has no dot.
    async fn session(&self, secret: &str) -> Result<Arc<Session>, ApiError> {
        match &self.logins {
            Some(logins) if secret.contains('.') => Box::pin(logins.issuers().session(secret, self.tokens.rate)).await,
            Some(_) | None => Ok(self.tokens.find(secret, false).await?),
        }
    }

    async fn log_in(&self, step: Step, head: &Parts, upload: &mut Upload, address: &AsciiMetadataValue) -> Result<Response<Body>, Problem> {
        let logins = self.logins.as_ref().ok_or_else(|| no_logins("this portal has no logins: start it with --logins FILE"))?;
        let too_large = || ApiError::new(Code::InvalidArgument, TOO_LARGE, format!("a login may send at most {MAX_LOGIN_BYTES} bytes"));
        let body = upload.read(|bytes| if bytes > MAX_LOGIN_BYTES { Err(too_large()) } else { Ok(()) }).await?;
        // Logins that wait for a provider must not prevent a logout.
        let _permit = (step != Step::Logout).then(|| logins.admit()).transpose()?;
        let (issuers, grants) = (logins.issuers(), Grants { replicas: &self.replicas, tokens: &self.tokens, address });
        LoginRequest { issuers: &issuers, grants, head, body: &body }.answer(step).await
    }

    /// Answers `/identity` and `/api/SERVICE/METHOD`.
    async fn call_of_page(
        &self,
        origin: &str,
        head: &Parts,
        upload: &mut Upload,
        address: &AsciiMetadataValue,
    ) -> Result<Response<Body>, Problem> {
        let session = self.tokens.find(session_secret(&head.headers, origin)?, false).await.map_err(ApiError::from)?;
        let (path, mut permit) = (head.uri.path(), session.admit()?);
        let body = upload.read(|bytes| session.admit_body(&mut permit, bytes)).await?;
        if path == IDENTITY_PATH {
            let caller = &session.links.caller;
            let name = caller.name.strip_prefix(LOGIN_PREFIX).unwrap_or(&caller.name);
            return Ok(respond(StatusCode::OK, JSON, json!({"role": caller.role, "name": name, "servers": []}).to_string()));
        }
        let (service, name) = path.trim_start_matches("/api/").split_once('/').unwrap_or_default();
        let method = self.methods.get(name).filter(|method| method.descriptor.parent_service().name() == service);
        let Some(method) = method.filter(|method| service != "TokenService" && !method.descriptor.is_server_streaming()) else {
            return Err(ApiError::new(Code::NotFound, "UNKNOWN_RPC", format!("the page has no method at {:?}", excerpt(path))).into());
        };
        let answer = Call { replicas: &self.replicas, method, session, permit, address, json: Json::Standard }.answer(body).await?;
        Ok(respond(StatusCode::OK, JSON, answer))
    }
}
