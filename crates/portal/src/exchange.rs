//! Reads the headers and the body of a request, and builds responses.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::{ALLOW, AUTHORIZATION, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderValue, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::{HeaderMap, Response, StatusCode};
use roadstead_wire::errors::ApiError;
use tokio::time::{Instant, timeout_at};
use tonic::Code;

use crate::errors::{Problem, TOO_LARGE, TOO_SLOW};

/// The largest body of a request in bytes: enough for the largest class.
pub const MAX_BODY_BYTES: usize = 2 << 20;
/// The time in which a body must arrive, from the end of the headers.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The most bytes of a refused request that are read and dropped. Many clients see an answer only after they have sent their whole body.
const MAX_DISCARDED_BYTES: usize = 16 << 20;

pub(crate) const JSON: &str = "application/json";
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";

/// Headers of every answer to a browser. The page may load only its own files, cannot turn text into markup or code, and cannot be embedded.
pub const PAGE_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
];

/// The body of a request.
pub(crate) struct Upload {
    body: Incoming,
    deadline: Instant,
}

impl Upload {
    pub(crate) fn new(body: Incoming) -> Self {
        Self { body, deadline: Instant::now() + BODY_TIMEOUT }
    }

    /// `admit` gets the size that the body is about to reach.
    pub(crate) async fn read(&mut self, mut admit: impl FnMut(usize) -> Result<(), ApiError>) -> Result<Vec<u8>, ApiError> {
        let mut all = Vec::new();
        while let Some(part) = self.next().await? {
            if all.len() + part.len() > MAX_BODY_BYTES {
                return Err(ApiError::new(Code::InvalidArgument, TOO_LARGE, format!("a body may have at most {MAX_BODY_BYTES} bytes")));
            }
            admit(all.len() + part.len())?;
            all.extend_from_slice(&part);
        }
        Ok(all)
    }

    /// Drops the rest of the body. Returns whether the connection can take another request.
    pub(crate) async fn discard(&mut self) -> bool {
        let mut bytes = 0;
        while bytes <= MAX_DISCARDED_BYTES {
            match self.next().await {
                Ok(Some(part)) => bytes += part.len(),
                Ok(None) => return true,
                Err(_) => break,
            }
        }
        false
    }

    async fn next(&mut self) -> Result<Option<Bytes>, ApiError> {
        let late =
            |_| ApiError::new(Code::DeadlineExceeded, TOO_SLOW, format!("the body has not arrived within {} s", BODY_TIMEOUT.as_secs()));
        let frame = timeout_at(self.deadline, self.body.frame()).await.map_err(late)?.transpose();
        let frame =
            frame.map_err(|error| ApiError::new(Code::InvalidArgument, "MALFORMED_MESSAGE", format!("the body is broken: {error}")))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, secret) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

/// The address that the entry has added to `X-Forwarded-For`. The caller has written all earlier addresses.
pub(crate) fn last_hop(headers: &HeaderMap) -> Option<String> {
    let list = headers.get_all("x-forwarded-for").iter().next_back()?.as_bytes();
    let hop = std::str::from_utf8(list.rsplit(|byte| *byte == b',').next()?).ok()?.trim();
    (hop.parse::<IpAddr>().is_ok() || hop.parse::<SocketAddr>().is_ok()).then(|| hop.to_owned())
}

pub(crate) fn respond(status: StatusCode, media_type: &'static str, body: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

pub(crate) fn redirect(address: &str) -> Result<Response<Body>, ApiError> {
    let mut response = respond(StatusCode::SEE_OTHER, TEXT, "");
    response.headers_mut().insert(LOCATION, HeaderValue::from_str(address).map_err(|error| ApiError::internal(error.to_string()))?);
    Ok(response)
}

pub(crate) fn refuse(problem: &Problem, keeps_connection: bool) -> Response<Body> {
    let mut response = respond(problem.status, JSON, problem.line());
    let headers = response.headers_mut();
    headers.extend(problem.retry_after_s.map(|seconds| (RETRY_AFTER, HeaderValue::from(seconds))));
    headers.extend((problem.status == StatusCode::UNAUTHORIZED).then(|| (WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))));
    headers.extend((problem.status == StatusCode::METHOD_NOT_ALLOWED).then(|| (ALLOW, HeaderValue::from_static("POST"))));
    headers.extend((!keeps_connection).then(|| (CONNECTION, HeaderValue::from_static("close"))));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_forwarded_address_counts() {
        let header = |line: &&str| ("x-forwarded-for".parse().unwrap(), HeaderValue::from_bytes(line.as_bytes()).unwrap());
        let hop = |lines: &[&str]| last_hop(&lines.iter().map(header).collect());
        assert_eq!(hop(&["192.0.2.1", "192.0.2.2, 2001:db8::3"]).as_deref(), Some("2001:db8::3"));
        assert_eq!(hop(&["語, 192.0.2.1:4711"]).as_deref(), Some("192.0.2.1:4711"));
        assert_eq!([hop(&["192.0.2.1, unknown"]), hop(&[])], [None, None]);
    }
}
