//! Serves /metrics, /healthz and /readyz over plain HTTP.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tracing::error;

use crate::expiry::Certificates;
use crate::handle::Handle;
use crate::metrics::Metrics;
use crate::watch::history::History;

#[derive(Clone)]
pub(crate) struct Probed {
    pub(crate) handle: Handle,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) history: Arc<History>,
    pub(crate) certificates: Certificates,
}

/// Serves the probes until `stop` is cancelled.
pub(crate) async fn serve(socket: TcpListener, probed: Probed, stop: CancellationToken) -> std::io::Result<()> {
    let router =
        Router::new().route("/metrics", get(show_metrics)).route("/healthz", get(healthy)).route("/readyz", get(ready)).with_state(probed);
    axum::serve(socket, router).with_graceful_shutdown(stop.cancelled_owned()).await
}

async fn show_metrics(State(probed): State<Probed>) -> impl IntoResponse {
    probed.metrics.certificates(&probed.certificates.expiries());
    if let Ok(state) = probed.handle.read(false).await {
        // This reads every tenant. On a thread of the runtime, it would hold up Raft's messages for long enough to cause an election.
        let (metrics, watchers) = (Arc::clone(&probed.metrics), probed.history.watchers());
        if let Err(error) = tokio::task::spawn_blocking(move || metrics.scrape(&state, watchers)).await {
            error!(%error, "the metrics of the fleet cannot be computed");
        }
    }
    ([(header::CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], probed.metrics.encode())
}

/// The replica is healthy while the driver thread answers.
async fn healthy(State(probed): State<Probed>) -> impl IntoResponse {
    match probed.handle.status().await {
        Ok(_) => (StatusCode::OK, "ok\n".to_owned()),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

/// The replica is ready while it knows a leader and is not stopping. Only then can the replica answer every call.
async fn ready(State(probed): State<Probed>) -> impl IntoResponse {
    if probed.handle.stopping().is_cancelled() {
        return (StatusCode::SERVICE_UNAVAILABLE, "stopping\n");
    }
    match probed.handle.raft_status().borrow().leader {
        Some(_) => (StatusCode::OK, "ready\n"),
        None => (StatusCode::SERVICE_UNAVAILABLE, "there is no leader\n"),
    }
}
