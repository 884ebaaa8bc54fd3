//! The HTTP server: checks where each request comes from, and sets the headers that confine the page.
//!
//! | request | needs | answer |
//! |---|---|---|
//! | `GET /FILE` | | a file of the page. Files contain no data of the fleet |
//! | `POST /link` | | none; prints a new link in the terminal |
//! | `POST /sign-in` | the token of a link | a session key |
//! | `POST /identity` | a session key | role and name of the certificate |
//! | `POST /api/SERVICE/METHOD` | a session key | the answer of the placement service |

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use roadstead_portal::PAGE_HEADERS;
use serde_json::json;

use super::access::{Keys, LINK_LIFE, is_loopback_host, is_own_origin};
use super::assets;
use super::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::identity::Identity;
use crate::output::print_line;

/// Size limit of requests. The page sends only names and options.
const MAX_REQUEST_BYTES: usize = 64 << 10;

/// What all requests share.
pub(super) struct Site {
    address: SocketAddr,
    identity: Identity,
    gateway: Gateway,
    keys: Mutex<Keys>,
}

impl Site {
    pub(super) fn new(address: SocketAddr, identity: Identity, gateway: Gateway) -> Self {
        Self { address, identity, gateway, keys: Mutex::default() }
    }

    /// Prints a link, unless the last link is still valid. The token follows `#`, so the browser does not send it in a URL.
    pub(super) fn print_link(&self) {
        let token = self.keys().new_token(Instant::now());
        if let Some(token) = token {
            let minutes = LINK_LIFE.as_secs() / 60;
            print_line!("\nOpen this link. It works once, within {minutes} minutes:\n  http://{}/#token={token}", self.address);
        }
    }

    pub(super) fn router(self) -> Router {
        let site = Arc::new(self);
        Router::new()
            .route("/identity", post(identity))
            .route("/api/{*method}", post(call))
            .route_layer(from_fn_with_state(Arc::clone(&site), require_session))
            .route("/link", post(link))
            .route("/sign-in", post(sign_in))
            .fallback(get(file))
            .layer(DefaultBodyLimit::max(MAX_REQUEST_BYTES))
            .layer(from_fn(confine))
            .with_state(site)
    }

    fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Refuses requests of other pages, and adds [`PAGE_HEADERS`] to every answer.
async fn confine(request: Request, next: Next) -> Response {
    let mut response = match check_sender(request.method(), request.headers()) {
        Ok(()) => next.run(request).await,
        Err(why) => problem(StatusCode::FORBIDDEN, why, &[]),
    };
    response.headers_mut().extend(PAGE_HEADERS.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))));
    response
}

fn check_sender(method: &Method, headers: &HeaderMap) -> Result<(), &'static str> {
    let host = header_text(headers, &header::HOST);
    if !is_loopback_host(host) {
        return Err("this page is served only at 127.0.0.1 and localhost");
    }
    if ![Method::GET, Method::HEAD].contains(method) && !is_own_origin(header_text(headers, &header::ORIGIN), host) {
        return Err("the request does not come from this page");
    }
    Ok(())
}

async fn require_session(State(site): State<Arc<Site>>, request: Request, next: Next) -> Response {
    let is_signed_in = site.keys().is_session(bearer(request.headers()));
    if is_signed_in { next.run(request).await } else { problem(StatusCode::UNAUTHORIZED, "this browser is not signed in", &[]) }
}

async fn link(State(site): State<Arc<Site>>) -> Response {
    site.print_link();
    json_answer(StatusCode::OK, "{}")
}

async fn sign_in(State(site): State<Arc<Site>>, headers: HeaderMap) -> Response {
    let key = site.keys().sign_in(bearer(&headers), Instant::now());
    let Some(key) = key else { return problem(StatusCode::UNAUTHORIZED, "the link was used already, or has expired", &[]) };
    print_line!("a browser has signed in; if it was not yours, press Ctrl-C");
    json_answer(StatusCode::OK, json!({"key": key}).to_string())
}

async fn identity(State(site): State<Arc<Site>>) -> Response {
    json_answer(StatusCode::OK, json!(site.identity).to_string())
}

async fn call(State(site): State<Arc<Site>>, Path(method): Path<String>, request: Bytes) -> Response {
    match site.gateway.call(&method, &request).await {
        Ok(answer) => json_answer(StatusCode::OK, answer),
        Err(Failure { exit, message, hints }) => problem(status_of(exit), &message, &hints),
    }
}

async fn file(uri: Uri) -> Response {
    match assets::find(uri.path()) {
        Some((media_type, content)) => ([(header::CONTENT_TYPE, media_type)], content).into_response(),
        None => problem(StatusCode::NOT_FOUND, "there is no such file", &[]),
    }
}

fn status_of(exit: Exit) -> StatusCode {
    match exit {
        Exit::Usage => StatusCode::BAD_REQUEST,
        Exit::Permission => StatusCode::FORBIDDEN,
        Exit::NotFound => StatusCode::NOT_FOUND,
        Exit::Conflict => StatusCode::CONFLICT,
        Exit::Failed => StatusCode::UNPROCESSABLE_ENTITY,
        Exit::Unavailable | Exit::Interrupted => StatusCode::SERVICE_UNAVAILABLE,
    }
}

fn problem(status: StatusCode, message: &str, hints: &[String]) -> Response {
    json_answer(status, json!({"message": message, "hints": hints}).to_string())
}

fn json_answer(status: StatusCode, json: impl IntoResponse) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], json).into_response()
}

/// The token or session key of a request; empty if there is none.
fn bearer(headers: &HeaderMap) -> &str {
    header_text(headers, &header::AUTHORIZATION).strip_prefix("Bearer ").unwrap_or_default()
}

/// A header's value; empty if the header is missing or is not text.
fn header_text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
