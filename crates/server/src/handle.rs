//! The services' interface to their replica: a cloneable handle that submits requests, reads the state, subscribes to entries and changes the group.
//!
//! Callers do not need to know which replica leads: the driver thread forwards requests to the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use roadstead_api::v1;
use roadstead_consensus::interface::RaftStatus;
use roadstead_consensus::member::{GroupId, MemberId, MemberInfo};
use roadstead_core::model::{ClusterId, Request, Revision};
use roadstead_core::state::{State, snapshot};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::agent_questions::{AgentQuestions, QuestionError};
pub use crate::driver::answer::{AppliedEntry, LastContacts, MAX_SUBSCRIBER_LAG, ReadError, Status, SubmitError, Submitted, Subscription};
use crate::driver::message::{GroupChange, PendingRead, Reply, Submission, ToDriver};

/// How long a submission may take, unless the caller sets another limit: longer than any election, but short enough for a waiting person.
pub const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a read may take.
pub const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the leader to return the times of agents' last reports. After this time, callers get an answer without these times.
const CONTACTS_TIMEOUT: Duration = Duration::from_millis(500);
/// The most unanswered requests at one replica; further requests are refused. At 100,000 requests per second, a full queue takes 0.2 s.
pub const MAX_WAITING: usize = 20_000;
/// The time after which a caller should retry a refused request, in milliseconds. In this time, about half of a full queue is processed.
pub const RETRY_AFTER_MS: u64 = 100;

/// The interface to a replica.
#[derive(Clone, Debug)]
pub struct Handle {
    pub(crate) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) driver: std::sync::mpsc::Sender<ToDriver>,
    pub(crate) waiting: Arc<AtomicUsize>,
    pub(crate) raft_status: watch::Receiver<RaftStatus>,
    pub(crate) stopping: CancellationToken,
    pub(crate) group: GroupId,
    pub(crate) id: MemberId,
    pub(crate) scratch: std::path::PathBuf,
    pub(crate) questions: AgentQuestions,
}

impl Handle {
    /// Submits a request to the leader, and waits for the outcome. While the outcome is unknown, a request with a request id is submitted again,
    /// within [`SUBMIT_TIMEOUT`].
    ///
    /// # Errors
    /// [`SubmitError`]; after `Unknown` the caller can retry with the same request id.
    pub async fn submit(&self, request: Request) -> Submitted {
        self.submit_within(request, SUBMIT_TIMEOUT).await
    }

    /// Like [`Self::submit`], with another time limit.
    ///
    /// # Errors
    /// As [`Self::submit`].
    pub async fn submit_within(&self, request: Request, limit: Duration) -> Submitted {
        let (reply, answer) = oneshot::channel();
        self.count_waiting(1)?;
        self.send_requests(ToDriver::Request(Submission::new(request, limit, Reply::One(reply))), 1)?;
        answer.await.unwrap_or(Err(SubmitError::Unknown))
    }

    /// Submits many requests with one message to the driver. `done` receives each answer with the key of its request, in any order.
    ///
    /// Streams use this method, because it needs no task or channel for each request. `done` holds at most one answer for each request.
    ///
    /// # Errors
    /// [`SubmitError::Overloaded`] or [`SubmitError::Stopping`]: none of the requests had an effect.
    pub fn submit_batch(
        &self,
        requests: impl IntoIterator<Item = (u64, Request)>,
        done: &mpsc::UnboundedSender<(u64, Submitted)>,
    ) -> Result<(), SubmitError> {
        let submissions: Vec<Submission> = requests
            .into_iter()
            .map(|(key, request)| Submission::new(request, SUBMIT_TIMEOUT, Reply::Many { key, done: done.clone() }))
            .collect();
        let count = submissions.len();
        self.count_waiting(count)?;
        self.send_requests(ToDriver::Requests(submissions), count)
    }

    /// The number of further requests that the replica accepts now. Streams wait for room, so that their requests are not refused.
    #[must_use]
    pub fn room(&self) -> usize {
        MAX_WAITING.saturating_sub(self.inner.waiting.load(Ordering::Relaxed))
    }

    /// A frozen copy of the state. If `linearizable` is true, the copy contains all acknowledged changes; otherwise, the changes that this replica
    /// has applied. Concurrent reads share one copy.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn read(&self, linearizable: bool) -> Result<Arc<State>, ReadError> {
        let message = if linearizable { ToDriver::ReadFresh } else { ToDriver::ReadNewest };
        self.query(|reply| message(PendingRead::new(READ_TIMEOUT, reply))).await?
    }

    /// The current state, and all entries applied after it.
    ///
    /// # Errors
    /// [`ReadError::Stopping`].
    pub async fn subscribe(&self) -> Result<Subscription, ReadError> {
        self.query(ToDriver::Subscribe).await
    }

    /// Receives the leader and the members each time that they change.
    #[must_use]
    pub fn raft_status(&self) -> watch::Receiver<RaftStatus> {
        self.inner.raft_status.clone()
    }

    /// The id of the group.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.inner.group
    }

    /// The member id of this replica.
    #[must_use]
    pub fn id(&self) -> MemberId {
        self.inner.id
    }

    /// The folder for backups that are being sent or received.
    pub(crate) fn scratch_folder(&self) -> &std::path::Path {
        &self.inner.scratch
    }

    /// A token that is cancelled when the replica begins to stop. Endless streams, such as watches, then end with `UNAVAILABLE`.
    #[must_use]
    pub fn stopping(&self) -> CancellationToken {
        self.inner.stopping.clone()
    }

    /// The status of this replica.
    ///
    /// # Errors
    /// [`ReadError::Stopping`].
    pub async fn status(&self) -> Result<Status, ReadError> {
        self.query(ToDriver::Status).await
    }

    /// Adds a member as a learner. The leader makes the learner a voter once the learner's log is up to date.
    ///
    /// # Errors
    /// [`SubmitError`].
    pub async fn add_member(&self, id: MemberId, info: MemberInfo) -> Result<Revision, SubmitError> {
        self.change(GroupChange::Add { id, info }).await
    }

    /// Removes a member. Without `force`, a majority of the remaining voters must be in contact with the leader.
    ///
    /// # Errors
    /// [`SubmitError`].
    pub async fn remove_member(&self, id: MemberId, force: bool) -> Result<Revision, SubmitError> {
        self.change(GroupChange::Remove { id, force }).await
    }

    /// Transfers leadership to a member; if `to` is `None`, to the voter with the most complete log.
    ///
    /// # Errors
    /// [`SubmitError`].
    pub async fn transfer(&self, to: Option<MemberId>) -> Result<Revision, SubmitError> {
        self.change(GroupChange::Transfer { to }).await
    }

    /// Replaces the whole state by the state of a decoded backup, and begins a new incarnation.
    ///
    /// # Errors
    /// [`SubmitError`].
    pub async fn restore(&self, state: Box<State>) -> Result<Revision, SubmitError> {
        let encoded = tokio::task::spawn_blocking(move || {
            let chunks = snapshot(&state).collect();
            GroupChange::Restore { state, chunks }
        });
        self.change(encoded.await.map_err(|_| SubmitError::Stopping)?).await
    }

    /// Records that a cluster's agent has just reported. Only the leader knows these times, because they are not replicated.
    pub fn record_contact(&self, cluster: ClusterId) {
        // The replica may be stopping.
        let _ = self.inner.driver.send(ToDriver::AgentContacts(vec![cluster]));
    }

    /// When agents last reported; `None` if unknown. If another replica leads, the leader is asked only if `ask_leader` is true.
    pub async fn last_contacts(&self, ask_leader: bool) -> Option<LastContacts> {
        let contacts = self.query(|reply| ToDriver::LastContacts { ask_leader, reply });
        tokio::time::timeout(CONTACTS_TIMEOUT, contacts).await.ok()?.ok()?
    }

    /// Questions to the agents that are connected to this replica.
    pub(crate) fn questions(&self) -> &AgentQuestions {
        &self.inner.questions
    }

    /// Asks a cluster's agent a question, through the replica that the agent is connected to.
    ///
    /// # Errors
    /// [`QuestionError`].
    pub async fn ask_agent(&self, cluster: ClusterId, question: v1::DiffQuestion) -> Result<v1::AnswerDiffRequest, QuestionError> {
        match self.inner.questions.ask(cluster, question.clone()).await {
            Err(QuestionError::NotConnected) => {}
            result => return result,
        }
        let answer = self.query(|reply| ToDriver::AskAgent { cluster, question: Box::new(question), reply });
        answer.await.unwrap_or(Err(QuestionError::NotConnected))
    }

    /// Sends a message to the driver, and waits for the reply.
    async fn query<T>(&self, message: impl FnOnce(oneshot::Sender<T>) -> ToDriver) -> Result<T, ReadError> {
        let (reply, answer) = oneshot::channel();
        self.inner.driver.send(message(reply)).map_err(|_| ReadError::Stopping)?;
        answer.await.map_err(|_| ReadError::Stopping)
    }

    async fn change(&self, change: GroupChange) -> Result<Revision, SubmitError> {
        let (reply, done) = oneshot::channel();
        self.inner.driver.send(ToDriver::ChangeGroup(change, reply)).map_err(|_| SubmitError::Stopping)?;
        done.await.unwrap_or(Err(SubmitError::Unknown))
    }

    /// Adds `count` to the number of waiting requests, or refuses all of these requests. The driver subtracts each request when it answers the
    /// request.
    fn count_waiting(&self, count: usize) -> Result<(), SubmitError> {
        if self.inner.stopping.is_cancelled() {
            return Err(SubmitError::Stopping);
        }
        let before = self.inner.waiting.fetch_add(count, Ordering::Relaxed);
        if before + count > MAX_WAITING {
            self.inner.waiting.fetch_sub(count, Ordering::Relaxed);
            return Err(SubmitError::Overloaded { retry_after_ms: RETRY_AFTER_MS });
        }
        Ok(())
    }

    fn send_requests(&self, message: ToDriver, count: usize) -> Result<(), SubmitError> {
        self.inner.driver.send(message).map_err(|_| {
            self.inner.waiting.fetch_sub(count, Ordering::Relaxed);
            SubmitError::Stopping
        })
    }
}
