//! A watch that continues at the next replica when its replica fails. No event is lost or repeated.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use roadstead_api::v1;
use tonic::{Code, Response, Status, Streaming};

use crate::attempts::{Attempts, NOTICE_AFTER};
use crate::error::{Error, reason_of, retry_delay};
use crate::retry::{Client, Notice};

/// Pause before the next replica is tried.
const PAUSE: Duration = Duration::from_millis(100);

/// One update of a watch.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchUpdate {
    /// A change, or an object of the initial state.
    Event(v1::Revision, Box<v1::WatchEvent>),
    /// The initial state is complete as of this revision.
    InitialStateComplete(v1::Revision),
    /// The replica failed while it sent the initial state. Discard the received objects: the next replica sends all objects again.
    InitialStateRestarted,
}

/// A watch that survives failures of replicas.
pub struct Follow {
    client: Client,
    request: v1::WatchRequest,
    /// The call that opens the stream. It is kept here, so that a caller that stops waiting does not start it again.
    opening: Option<BoxFuture<'static, Result<Response<Streaming<v1::WatchResponse>>, Status>>>,
    stream: Option<Streaming<v1::WatchResponse>>,
    updates: VecDeque<WatchUpdate>,
    /// Whether an initial state was requested and is not complete yet.
    initial_pending: bool,
    /// Where to resume the watch: the last received revision, and the ordinal of its last received event. The ordinal is 0 if the revision
    /// is complete.
    position: Option<(v1::Revision, u32)>,
    /// Time of the first failure since the last response; `None` if there was no failure since then.
    unanswered_since: Option<Instant>,
    /// Failed attempts since the last response.
    attempts: Attempts,
    /// Whether these failed attempts were reported.
    is_reported: bool,
}

impl Follow {
    /// Prepares a watch. It starts at the first call of [`Self::next`].
    #[must_use]
    pub fn new(client: Client, request: v1::WatchRequest) -> Self {
        let initial_pending = request.with_initial_state;
        let position = request.after.map(|after| (after, request.after_ordinal));
        Self {
            client,
            request,
            opening: None,
            stream: None,
            updates: VecDeque::new(),
            initial_pending,
            position,
            unanswered_since: None,
            attempts: Attempts::default(),
            is_reported: false,
        }
    }

    /// Waits for the next update. Cancelling the wait loses no update and no progress.
    ///
    /// # Errors
    /// The service refuses the watch, or no longer has the events after its position ([`Error::Compacted`]), or no replica answers within the time
    /// limit of calls.
    pub async fn next(&mut self) -> Result<WatchUpdate, Error> {
        loop {
            if let Some(update) = self.updates.pop_front() {
                return Ok(update);
            }
            let Some(stream) = &mut self.stream else {
                self.begin().await?;
                continue;
            };
            match stream.message().await {
                Ok(Some(response)) => self.take(response),
                Ok(None) => self.stream = None,
                Err(status) => self.lost(status).await?,
            }
        }
    }

    async fn begin(&mut self) -> Result<(), Error> {
        let mut request = self.request.clone();
        request.with_initial_state = self.initial_pending;
        if !self.initial_pending
            && let Some((after, ordinal)) = self.position
        {
            (request.after, request.after_ordinal) = (Some(after), ordinal);
        }
        let mut placement = self.client.services().placement();
        let opened = self.opening.get_or_insert_with(|| Box::pin(async move { placement.watch(request).await })).await;
        self.opening = None;
        match opened {
            Ok(response) => {
                self.stream = Some(response.into_inner());
                Ok(())
            }
            Err(status) => self.lost(status).await,
        }
    }

    fn take(&mut self, response: v1::WatchResponse) {
        (self.unanswered_since, self.is_reported) = (None, false);
        self.attempts = Attempts::default();
        let revision = response.revision.unwrap_or_default();
        let last = response.events.iter().map(|event| event.ordinal).max().unwrap_or(0);
        self.updates.extend(response.events.into_iter().map(|event| WatchUpdate::Event(revision, Box::new(event))));
        if response.initial_state_complete {
            self.initial_pending = false;
            self.updates.push_back(WatchUpdate::InitialStateComplete(revision));
        }
        self.position = Some((revision, if response.partial { last } else { 0 }));
    }

    /// Handles a failed stream: switches to the next replica, or fails if the status is a refusal.
    async fn lost(&mut self, status: Status) -> Result<(), Error> {
        self.stream = None;
        let passing = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled | Code::DeadlineExceeded | Code::Aborted)
            || retry_delay(&status).is_some();
        if !passing {
            return Err(if status.code() == Code::OutOfRange {
                Error::Compacted(Box::new(status))
            } else {
                self.client.error("watch", status)
            });
        }
        if self.initial_pending && self.position.take().is_some() {
            // A partial initial state cannot be resumed.
            self.updates.clear();
            self.updates.push_back(WatchUpdate::InitialStateRestarted);
        }
        let since = *self.unanswered_since.get_or_insert_with(Instant::now);
        let (reason, answered) = reason_of(&status);
        self.attempts.failed(self.client.server(), reason, answered);
        if since.elapsed() > self.client.timeout() {
            return Err(match self.attempts.any_answered() {
                true => self.client.error("watch", status),
                false => self.client.no_replica_answered("watch", status, self.attempts.clone()),
            });
        }
        if since.elapsed() > NOTICE_AFTER && !std::mem::replace(&mut self.is_reported, true) {
            (self.client.inner.notify)(Notice::Delayed {
                attempts: &self.attempts,
                until: since + self.client.timeout(),
                has_answered: self.attempts.any_answered(),
            });
        }
        self.client.advance();
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}
