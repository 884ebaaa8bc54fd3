//! Which requests count as a use of a tenant that may sleep, and what the others get while it sleeps.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use hyper::header::{ACCEPT, USER_AGENT};
use hyper::{Method, Request, StatusCode};
use serde::{Deserialize, Serialize};

/// Anyone can ask for this path, and an application that orders a certificate is awake anyway.
const CHALLENGES: &str = "/.well-known/acme-challenge/";

/// What a gate must know about a tenant that may sleep.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sleep {
    /// Whether the tenant sleeps, or has not finished waking.
    pub is_asleep: bool,
    pub ignored: Vec<Ignored>,
    /// Whether browsers get a page that reloads itself, instead of waiting.
    pub has_page: bool,
}

/// Requests that neither wake a tenant nor keep it awake. A request must match both fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ignored {
    /// The whole path, or its beginning and `*`.
    pub path: Option<String>,
    /// A part of the header `User-Agent`, in any case.
    pub user_agent: Option<String>,
    /// The status of the answer while the tenant sleeps.
    pub status: u16,
}

/// What a request means for a tenant's sleep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visit {
    Counts,
    /// It counts, and a person waits for it in a browser.
    WantsPage,
    Ignored(StatusCode),
}

impl Sleep {
    pub(crate) fn visit<B>(&self, request: &Request<B>) -> Visit {
        let (path, header) = (request.uri().path(), |name| request.headers().get(name).map_or(&[][..], |value| value.as_bytes()));
        let matches = |rule: &&Ignored| {
            let has_path = |own: &String| own.strip_suffix('*').map_or(path == own, |start| path.starts_with(start));
            rule.path.as_ref().is_none_or(has_path) && rule.user_agent.as_ref().is_none_or(|part| contains(header(USER_AGENT), part))
        };
        match self.ignored.iter().find(matches) {
            Some(rule) => Visit::Ignored(StatusCode::from_u16(rule.status).unwrap_or(StatusCode::SERVICE_UNAVAILABLE)),
            None if path.starts_with(CHALLENGES) => Visit::Ignored(StatusCode::NOT_FOUND),
            // Programs send `Accept: text/html` too, and would take the page for a failure.
            None if self.has_page
                && request.method() == Method::GET
                && contains(header(ACCEPT), "text/html")
                && contains(header(USER_AGENT), "Mozilla/")
                && request.headers().get("sec-fetch-mode").is_none_or(|mode| mode == "navigate") =>
            {
                Visit::WantsPage
            }
            None => Visit::Counts,
        }
    }
}

fn contains(text: &[u8], part: &str) -> bool {
    part.is_empty() || text.windows(part.len()).any(|window| window.eq_ignore_ascii_case(part.as_bytes()))
}

/// The uses of one gate.
#[derive(Debug, Default)]
pub(crate) struct Uses {
    open: AtomicUsize,
    has_ended: AtomicBool,
}

impl Uses {
    pub(crate) fn begin(self: &Arc<Self>) -> Use {
        self.open.fetch_add(1, Ordering::SeqCst);
        Use(self.clone())
    }

    /// Whether a use is open, or has ended since the last call.
    pub(crate) fn take(&self) -> bool {
        // In this order, a use that ends between the two reads is not missed.
        (self.open.load(Ordering::SeqCst) > 0) | self.has_ended.swap(false, Ordering::SeqCst)
    }
}

/// A request or connection counts as open until this value is dropped.
#[derive(Debug)]
pub(crate) struct Use(Arc<Uses>);

impl Drop for Use {
    fn drop(&mut self) {
        self.0.has_ended.store(true, Ordering::SeqCst);
        self.0.open.fetch_sub(1, Ordering::SeqCst);
    }
}
