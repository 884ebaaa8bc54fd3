//! One watcher. The watcher receives the full state first if requested, then every change once and in order, and bookmarks while nothing changes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use roadstead_core::model::Revision;
use roadstead_wire::errors::{ApiError, RETRY_SOON};
use tonic::{Code, Status};

use super::event;
use super::history::{Cursor, FollowError, History, Read};
use super::initial::InitialState;
use super::scope::Scope;
use crate::handle::{Handle, READ_TIMEOUT};

/// After this time without an event, a bookmark is sent, so that a watch which resumes later has little to catch up.
pub const BOOKMARK_INTERVAL: Duration = Duration::from_secs(5);

/// The most attempts to begin a watch. An attempt fails if the history is reset at the same time.
const MAX_ATTEMPTS: usize = 3;

/// The position at which a watch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The full state, then all later changes.
    InitialState,
    /// Changes from now on.
    Now,
    /// Changes after a revision. If the ordinal is not 0, also the events of this revision after this ordinal.
    After(Revision, u32),
}

/// One watcher.
#[derive(Debug)]
pub struct Follow {
    cursor: Cursor,
    scope: Scope,
    initial: Option<InitialState>,
    ready: VecDeque<Bytes>,
    /// The last revision that was sent.
    position: Revision,
    /// The ordinal of the last event of `position` that was sent; 0 means that all events were sent.
    ordinal: u32,
    /// Whether a bookmark is due.
    idle: bool,
}

impl Follow {
    /// Begins a watch.
    ///
    /// # Errors
    /// `OUT_OF_RANGE` with the reason `COMPACTED` if changes since the start are not kept, `RESOURCE_EXHAUSTED`, or `UNAVAILABLE`.
    pub async fn begin(handle: &Handle, history: &Arc<History>, scope: Scope, start: Start) -> Result<Self, ApiError> {
        let (position, ordinal) = match start {
            Start::After(revision, ordinal) if revision <= history.head() => (revision, ordinal),
            // This replica has not applied the revision yet. A linearizable read shows whether the revision exists.
            Start::After(revision, ordinal) => {
                let state = read(handle).await?;
                if state.revision() < revision {
                    return Err(compacted(revision, state.revision()));
                }
                let reached = tokio::time::timeout(READ_TIMEOUT, history.reached(revision)).await;
                reached
                    .map_err(|_| ApiError::unavailable("this replica has not applied the requested revision yet; watch another replica"))?;
                (revision, ordinal)
            }
            Start::InitialState | Start::Now => return Self::from_state(handle, history, scope, start).await,
        };
        Self::at(history, scope, position, ordinal)
    }

    async fn from_state(handle: &Handle, history: &Arc<History>, scope: Scope, start: Start) -> Result<Self, ApiError> {
        let mut last = ApiError::unavailable("this replica is starting; watch another replica");
        for _ in 0..MAX_ATTEMPTS {
            let state = read(handle).await?;
            let position = state.revision();
            match Self::at(history, scope.clone(), position, 0) {
                Ok(mut follow) if start == Start::InitialState => {
                    follow.initial = Some(InitialState::new(state, scope));
                    return Ok(follow);
                }
                Ok(mut follow) => {
                    follow.ready.push_back(event::bookmark(position));
                    return Ok(follow);
                }
                // The history was reset after the read.
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    fn at(history: &Arc<History>, scope: Scope, position: Revision, ordinal: u32) -> Result<Self, ApiError> {
        match history.follow(scope.clone(), position, ordinal > 0) {
            Ok(cursor) => Ok(Self { cursor, scope, initial: None, ready: VecDeque::new(), position, ordinal, idle: false }),
            Err(FollowError::Compacted { base }) => Err(compacted(position, base)),
            Err(FollowError::Full) => {
                Err(ApiError::overloaded("this server has reached its limit of watchers; watch another replica", RETRY_SOON))
            }
            Err(FollowError::Ended) => Err(ApiError::unavailable("this replica is starting or stopping; watch another replica")),
        }
    }

    /// The encoded messages.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes, Status>> + Send + 'static {
        futures::stream::try_unfold(self, |mut follow| async move {
            let message = follow.next().await?;
            Ok::<_, Status>(Some((message, follow)))
        })
    }

    async fn next(&mut self) -> Result<Bytes, ApiError> {
        loop {
            if let Some(message) = self.ready.pop_front() {
                return Ok(message);
            }
            if let Some(initial) = &mut self.initial {
                match initial.step() {
                    Some(messages) => self.ready.extend(messages),
                    None => self.initial = None,
                }
                continue;
            }
            match self.cursor.read() {
                Read::Entries(entries) => {
                    for entry in entries {
                        self.add(&entry);
                    }
                }
                Read::UpToDate(head) => {
                    (self.position, self.ordinal) = (self.position.max(head), 0);
                    if std::mem::take(&mut self.idle) {
                        return Ok(event::bookmark(self.position));
                    }
                    self.idle = tokio::time::timeout(BOOKMARK_INTERVAL, self.cursor.changed()).await.is_err();
                }
                Read::Compacted => return Err(compacted(self.position, self.position)),
                Read::Ended => {
                    return Err(ApiError::unavailable("this replica is stopping; continue at another replica, after the last revision"));
                }
            }
        }
    }

    fn add(&mut self, entry: &event::Entry) {
        let after_ordinal = if entry.revision == self.position { self.ordinal } else { 0 };
        let was_sent = entry.revision < self.position || (entry.revision == self.position && self.ordinal == 0);
        if was_sent {
            return;
        }
        self.ready.extend(entry.messages(&self.scope, after_ordinal).iter().cloned());
        (self.position, self.ordinal) = (entry.revision, 0);
    }
}

async fn read(handle: &Handle) -> Result<Arc<roadstead_core::state::State>, ApiError> {
    handle.read(true).await.map_err(|error| ApiError::unavailable(error.to_string()))
}

/// The error for a watch that cannot continue: changes since `wanted` are not kept, or a restore has begun a new incarnation.
fn compacted(wanted: Revision, base: Revision) -> ApiError {
    let message = format!(
        "changes after revision {wanted} are not available, because they are too old or a backup was restored: watch again with the initial state"
    );
    ApiError::new(Code::OutOfRange, "COMPACTED", message).with("wanted_revision", wanted).with("oldest_revision", base)
}
