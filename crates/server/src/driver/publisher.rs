//! Gives the applied state to readers as frozen copies, and applied entries to subscribers.

use std::sync::Arc;

use roadstead_core::model::Revision;
use roadstead_core::state::State;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use super::answer::{AppliedEntry, MAX_SUBSCRIBER_LAG, Subscription};

#[derive(Debug, Default)]
pub(super) struct Publisher {
    /// The last frozen copy, and its revision.
    frozen: Option<(Revision, Arc<State>)>,
    subscribers: Vec<mpsc::Sender<Arc<AppliedEntry>>>,
}

impl Publisher {
    /// A frozen copy of `state`. All readers share one copy until another entry is applied.
    pub(super) fn freeze(&mut self, state: &State) -> Arc<State> {
        let revision = state.revision();
        match &self.frozen {
            Some((at, frozen)) if *at == revision => Arc::clone(frozen),
            _ => {
                let frozen = Arc::new(state.clone());
                self.frozen = Some((revision, Arc::clone(&frozen)));
                frozen
            }
        }
    }

    pub(super) fn subscribe(&mut self, state: &State, reply: oneshot::Sender<Subscription>) {
        let (sender, entries) = mpsc::channel(MAX_SUBSCRIBER_LAG);
        if reply.send(Subscription { state: self.freeze(state), entries }).is_ok() {
            self.subscribers.push(sender);
        }
    }

    /// Sends an applied entry to all subscribers, and ends the subscriptions that have fallen [`MAX_SUBSCRIBER_LAG`] entries behind.
    pub(super) fn publish(&mut self, entry: AppliedEntry) {
        // The frozen copy is out of date. Readers that still use the copy keep it in memory.
        self.frozen = None;
        let entry = Arc::new(entry);
        self.subscribers.retain(|subscriber| match subscriber.try_send(Arc::clone(&entry)) {
            Ok(()) => true,
            Err(mpsc::error::TrySendError::Full(_)) => {
                warn!(index = entry.index, lag = MAX_SUBSCRIBER_LAG, "ended a subscription to applied entries that was too far behind");
                false
            }
            Err(mpsc::error::TrySendError::Closed(_)) => false,
        });
    }

    pub(super) fn drop_closed(&mut self) {
        self.subscribers.retain(|subscriber| !subscriber.is_closed());
    }

    pub(super) fn end_subscriptions(&mut self) {
        self.subscribers.clear();
    }
}
