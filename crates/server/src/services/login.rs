//! Accepts a certificate that a portal has handed out only while the token of its login is valid, so that a logout ends the certificate.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http_body::Frame;
use roadstead_core::model::Name;
use roadstead_wire::backup::wall_time;
use roadstead_wire::errors::ApiError;
use roadstead_wire::identity::{Caller, login_of_creator};
use tonic::{Code, Status};

use super::context::Context;

/// How often an open stream checks its login.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The login of a caller.
pub(super) struct Login {
    context: Arc<Context>,
    token: Name,
    holder: String,
}

impl Login {
    /// `None` if the caller's certificate belongs to no login.
    pub(super) fn of(context: &Arc<Context>, caller: &Caller) -> Option<Self> {
        caller.login.clone().map(|token| Self { context: Arc::clone(context), token, holder: caller.name.clone() })
    }

    /// Runs a call if the login is valid. A stream of answers ends when the login ends.
    pub(super) async fn confine(self, call: impl Future<Output = Response>) -> Result<Response, ApiError> {
        // This replica may not have applied a new login yet.
        if !self.is_valid(false).await? && !self.is_valid(true).await? {
            return Err(ended());
        }
        let end = async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if matches!(self.is_valid(false).await, Ok(false)) {
                    return;
                }
            }
        };
        Ok(call.await.map(|body| Body::new(Answers { body, end: Some(Box::pin(end)) })))
    }

    async fn is_valid(&self, linearizable: bool) -> Result<bool, ApiError> {
        let state = self.context.state(linearizable).await?;
        // Any client can create a token with the name of a revoked token, but not with its creator.
        Ok(state
            .token(&self.token, wall_time())
            .is_some_and(|token| login_of_creator(token.creator.as_str()) == Some(self.holder.as_str())))
    }
}

fn ended() -> ApiError {
    ApiError::new(Code::Unauthenticated, "LOGIN_ENDED", "the login of this certificate has ended")
}

/// The body of a response, which ends with an error when `end` is ready.
struct Answers {
    body: Body,
    /// `None` after the error.
    end: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl http_body::Body for Answers {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut std::task::Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(end) = &mut self.end else { return Poll::Ready(None) };
        if end.as_mut().poll(context).is_pending() {
            return Pin::new(&mut self.body).poll_frame(context);
        }
        self.end = None;
        let mut trailers = axum::http::HeaderMap::new();
        let written = Status::from(ended()).add_header(&mut trailers);
        Poll::Ready(Some(written.map(|()| Frame::trailers(trailers)).map_err(axum::Error::new)))
    }

    fn is_end_stream(&self) -> bool {
        self.end.is_none() || self.body.is_end_stream()
    }
}
