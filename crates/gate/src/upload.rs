//! The body of a request. With `Expect: 100-continue`, the backend decides whether the client sends it.
//!
//! hyper answers `100 Continue` as soon as the body is read, so the gate reads it only when the backend has given that answer.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper::header::{EXPECT, HeaderValue, TRANSFER_ENCODING};
use hyper::{Request, StatusCode, Version};
use tokio::sync::Notify;

/// Some backends ignore `Expect`, and wait for the body. curl waits for as long.
const CONTINUE_WITHIN: Duration = Duration::from_secs(1);

pub(crate) struct Upload {
    body: Incoming,
    /// Completes when the body may be read.
    consent: Option<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>,
}

/// Whether a client still waits for `100 Continue`.
pub(crate) struct Waits(Option<Arc<AtomicBool>>);

impl Waits {
    pub(crate) fn get(&self) -> bool {
        self.0.as_ref().is_some_and(|waits| waits.load(Ordering::Relaxed))
    }
}

impl Upload {
    /// Prepares a request without the headers of its previous connection for the backend.
    pub(crate) fn of(request: Request<Incoming>) -> (Request<Self>, Waits) {
        let mut request = request.map(|body| Self { body, consent: None });
        if request.version() == Version::HTTP_2 || request.body().is_end_stream() {
            return (request, Waits(None));
        }
        // Without this header, hyper would send a GET without its body.
        if request.body().size_hint().exact().is_none() {
            request.headers_mut().insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        if !request.headers().get(EXPECT).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
            return (request, Waits(None));
        }
        let (continued, waits) = (Arc::new(Notify::new()), Arc::new(AtomicBool::new(true)));
        let (notify, result) = (continued.clone(), Waits(Some(waits.clone())));
        hyper::ext::on_informational(&mut request, move |answer| {
            if answer.status() == StatusCode::CONTINUE {
                notify.notify_one();
            }
        });
        request.body_mut().consent = Some(Box::pin(async move {
            let _continued_or_silent = tokio::time::timeout(CONTINUE_WITHIN, continued.notified()).await;
            waits.store(false, Ordering::Relaxed);
        }));
        (request, result)
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        if let Some(consent) = &mut self.consent {
            ready!(consent.as_mut().poll(context));
            self.consent = None;
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
