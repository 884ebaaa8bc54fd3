//! A channel that repeats calls like a real client. On a busy machine, a replica may have no leader or no answer for several seconds.

use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::{Channel, Error};
use tonic::{Code, Status};
use tonic_types::StatusExt;
use tower::{Service, ServiceExt};

use crate::harness::TIMEOUT;

/// The error reasons of temporary refusals.
const TEMPORARY: [&str; 3] = ["NO_LEADER", "UNKNOWN_OUTCOME", "UNAVAILABLE"];
/// Methods whose request is a stream. They are never repeated, because the answer may arrive before the stream ends.
const STREAMED: [&str; 3] = ["/PlaceTenants", "/Restore", "/ServerReflectionInfo"];
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(20);

/// Sends the same bytes again after a temporary refusal, so all attempts have the same request id.
#[derive(Clone, Debug)]
pub(crate) struct RetryingChannel(pub(crate) Channel);

impl Service<Request<Body>> for RetryingChannel {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(send(self.0.clone(), request))
    }
}

async fn send(channel: Channel, request: Request<Body>) -> Result<Response<Body>, Error> {
    if STREAMED.iter().any(|method| request.uri().path().ends_with(method)) {
        return channel.oneshot(request).await;
    }
    let (head, body) = request.into_parts();
    let message = axum::body::to_bytes(axum::body::Body::new(body), usize::MAX).await.unwrap();
    let started = Instant::now();
    loop {
        let attempt = Request::from_parts(head.clone(), Body::new(axum::body::Body::from(message.clone())));
        let response = channel.clone().oneshot(attempt).await?;
        if !is_temporary(&response) || started.elapsed() > TIMEOUT {
            return Ok(response);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Whether a response is a temporary refusal. The status of a refusal is in the headers, because a refusal has no body.
fn is_temporary(response: &Response<Body>) -> bool {
    let refusal = Status::from_header_map(response.headers()).filter(|status| status.code() == Code::Unavailable);
    refusal.and_then(|status| status.get_details_error_info()).is_some_and(|info| TEMPORARY.contains(&info.reason.as_str()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_is_repeated_until_the_group_has_a_leader_again() {
    let mut world = crate::api::world::World::with_clusters(2, 1).await;
    world.group.kill(1).await;
    let mut client = world.placement.clone();
    let placing = tokio::spawn(async move { client.place_tenant(crate::api::world::place("anvils", "acme")).await });
    // Wait for the refusal of a second, later request. By then, the first attempt of the placement has been refused too.
    let request = crate::harness::ask(crate::harness::place("bolts"));
    assert!(world.group.replicas[0].server().handle().submit(request).await.is_err());
    world.group.run(1).await;
    assert_eq!(placing.await.unwrap().unwrap().into_inner().tenant.unwrap().name, "anvils");
}
