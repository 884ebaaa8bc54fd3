//! Counts the requests that have reached a backend, and tells them when the backend is about to stop.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::ages::Counted;
use crate::usage::Use;

/// A call of gRPC or an upgraded connection does not show whether it ends by itself. A drain ends it at this age.
const ENDED_AFTER: Duration = Duration::from_secs(10);
/// Before the drain, a stop waits for such a request until it has this age.
const ENDLESS_AFTER: Duration = Duration::from_secs(60);

/// How far the drain of a backend has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Drain {
    #[default]
    NotBegun,
    /// Answers that never end by themselves should end now.
    Begun,
    /// The gate waits no longer.
    Over,
}

/// The requests in flight since the last drain.
#[derive(Debug, Default)]
pub(crate) struct Flights {
    drain: watch::Sender<Drain>,
    /// Has one receiver for each request.
    requests: watch::Sender<()>,
}

impl Flights {
    pub(crate) fn begin(&self) -> Flight {
        Flight { drain: self.drain.subscribe(), _request: Arc::new(self.requests.subscribe()), _counted: None, _use: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_closed()
    }

    pub(crate) fn len(&self) -> usize {
        self.requests.receiver_count()
    }

    /// Whether a later drain should wait for these requests.
    pub(crate) fn need_drain(&self) -> bool {
        !self.is_empty() && *self.drain.borrow() < Drain::Over
    }

    pub(crate) fn announce(&self, drain: Drain) {
        self.drain.send_replace(drain);
    }

    /// Completes when all requests have ended.
    pub(crate) async fn ended(&self) {
        self.requests.closed().await;
    }
}

/// A request is in flight until this value and its clones are dropped.
#[derive(Clone, Debug)]
pub(crate) struct Flight {
    drain: watch::Receiver<Drain>,
    _request: Arc<watch::Receiver<()>>,
    _counted: Option<Counted>,
    _use: Option<Arc<Use>>,
}

impl Flight {
    /// Marks a request that ends by itself, so that a stop waits for it. `None` removes the mark.
    pub(crate) fn counted(self, counted: Option<Counted>) -> Self {
        Self { _counted: counted, ..self }
    }

    /// Keeps a use open for as long as the request, with its answer or its upgraded connection.
    pub(crate) fn using(self, open: Option<Use>) -> Self {
        Self { _use: open.map(Arc::new), ..self }
    }

    /// Completes when a request that may be endless should be ended.
    pub(crate) async fn until_taken_for_endless(self) {
        if timeout(ENDED_AFTER, self.clone().until(Drain::Over)).await.is_err()
            && timeout(ENDLESS_AFTER.saturating_sub(ENDED_AFTER), self.clone().until(Drain::Begun)).await.is_err()
        {
            self.counted(None).until(Drain::Begun).await;
        }
    }

    /// Whether the [`Flights`] that began this one are gone.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.drain.has_changed().is_err()
    }

    /// Completes when the drain has got this far, or the gate is gone.
    pub(crate) async fn until(mut self, drain: Drain) {
        let _gate_is_gone = self.drain.wait_for(|now| *now >= drain).await;
    }
}
