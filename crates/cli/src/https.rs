//! Sends single requests over HTTPS through the client for Kubernetes, so that the program needs no second client for HTTPS.

use axum::body::{Body, Bytes, to_bytes};
use axum::http::{Request, Response};
use futures::future::BoxFuture;
use roadstead_agent::proxy::config_for;

/// The largest answer in bytes. Keys, claims and certificates are far smaller.
const MAX_ANSWER_BYTES: usize = 1 << 20;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// See [`roadstead_portal::Fetch`]. It neither repeats a request nor follows a redirection. The caller sets the time limit.
pub(crate) fn fetch(request: Request<Vec<u8>>, authorities: Vec<Vec<u8>>) -> BoxFuture<'static, Result<Response<Bytes>, String>> {
    Box::pin(async move { send(request, authorities).await.map_err(|error| root_cause(&*error)) })
}

async fn send(request: Request<Vec<u8>>, authorities: Vec<Vec<u8>>) -> Result<Response<Bytes>, Error> {
    let mut config = config_for(request.uri())?;
    config.root_cert = Some(authorities).filter(|authorities| !authorities.is_empty());
    config.default_retry = false;
    let client = kube::Client::try_from(config)?;
    let (head, body) = client.send(request.map(kube::client::Body::from)).await?.into_parts();
    Ok(Response::from_parts(head, to_bytes(Body::new(body), MAX_ANSWER_BYTES).await?))
}

/// The outer errors name only the layers of the client.
fn root_cause(mut error: &(dyn std::error::Error + 'static)) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}
