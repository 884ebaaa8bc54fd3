//! Counts the requests that have reached a backend, and tells them when the backend is about to stop.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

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
        Flight { drain: self.drain.subscribe(), _request: Arc::new(self.requests.subscribe()) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_closed()
    }

    /// Whether a later drain should wait for these requests.
    pub(crate) fn need_drain(&self) -> bool {
        !self.is_empty() && *self.drain.borrow() < Drain::Over
    }

    /// Waits until all requests have ended, but no longer than `within`. Returns how many have not ended.
    pub(crate) async fn drain(&self, within: Duration) -> usize {
        self.drain.send_replace(Drain::Begun);
        let _counted_below = tokio::time::timeout(within, self.requests.closed()).await;
        let left = self.requests.receiver_count();
        self.drain.send_replace(Drain::Over);
        left
    }
}

/// A request is in flight until this value and its clones are dropped.
#[derive(Clone, Debug)]
pub(crate) struct Flight {
    drain: watch::Receiver<Drain>,
    _request: Arc<watch::Receiver<()>>,
}

impl Flight {
    /// Whether the [`Flights`] that began this one are gone.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.drain.has_changed().is_err()
    }

    /// Completes when the drain has got this far, or the gate is gone.
    pub(crate) async fn until(mut self, drain: Drain) {
        let _gate_is_gone = self.drain.wait_for(|now| *now >= drain).await;
    }
}
