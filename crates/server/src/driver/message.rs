//! The messages that the driver thread receives.

use std::sync::Arc;
use std::time::{Duration, Instant};

use roadstead_api::v1;
use roadstead_consensus::interface::Answer;
use roadstead_consensus::member::{MemberId, MemberInfo, Membership};
use roadstead_core::model::{ClusterId, FeatureLevel, Request, Revision};
use roadstead_core::state::State;
use tokio::sync::{mpsc, oneshot};

use super::answer::{LastContacts, ReadError, Status, SubmitError, Submitted, Subscription};
use crate::agent_questions::QuestionError;

/// One message to the driver.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most messages are requests, so a box would add an allocation to each")]
pub enum ToDriver {
    /// A request of a caller.
    Request(Submission),
    /// Several requests.
    Requests(Vec<Submission>),
    /// A linearizable read.
    ReadFresh(PendingRead),
    /// A read of the state that this replica has applied.
    ReadNewest(PendingRead),
    /// A subscription to applied entries.
    Subscribe(oneshot::Sender<Subscription>),
    /// A query for the status of the replica.
    Status(oneshot::Sender<Status>),
    /// A change of the group, a transfer of leadership, or a restore.
    ChangeGroup(GroupChange, oneshot::Sender<Result<Revision, SubmitError>>),
    /// Clusters whose agents have just reported.
    AgentContacts(Vec<ClusterId>),
    /// A query for the time at which each agent last reported.
    LastContacts {
        /// Whether to ask the leader if another replica leads.
        ask_leader: bool,
        /// Receives the times; `None` if they are unknown.
        reply: oneshot::Sender<Option<LastContacts>>,
    },
    /// A question for a cluster's agent that is connected to another replica.
    AskAgent {
        cluster: ClusterId,
        question: Box<v1::DiffQuestion>,
        /// Receives the answer.
        reply: oneshot::Sender<Result<v1::AnswerDiffRequest, QuestionError>>,
    },

    /// Raft messages of a peer.
    Messages {
        /// The peer.
        from: MemberId,
        /// The highest feature level that the peer supports.
        level: FeatureLevel,
        /// Encoded messages.
        messages: Vec<Vec<u8>>,
    },
    /// The address of a peer, which the peer has sent. A new learner does not know the other members' addresses yet.
    PeerAddress {
        /// The peer.
        id: MemberId,
        /// The address for other replicas.
        address: String,
    },
    /// The leader's answers to forwarded requests, by ticket.
    Answers(Vec<(u64, Answer)>),
    /// The connection to a peer broke. Requests that were forwarded over this connection get no answer.
    LinkLost(MemberId),
    /// Messages to a peer were dropped, because the queue for this peer was full.
    LinkFull(MemberId),

    /// All log writes up to this number are on disk.
    Persisted(u64),
    /// A snapshot was written to disk.
    SnapshotTaken {
        /// The index of the snapshot.
        index: u64,
        /// The time that writing took.
        took: Duration,
        /// The size of the file.
        bytes: u64,
    },
    /// A snapshot of a peer was fetched, written to disk and decoded.
    SnapshotInstalled {
        /// The term of the snapshot.
        term: u64,
        /// The index of the snapshot.
        index: u64,
        /// The members at that index.
        membership: Membership,
        state: Box<State>,
    },
    /// Fetching a snapshot from a peer failed.
    SnapshotFailed {
        /// The term of the snapshot.
        term: u64,
        /// The index of the snapshot.
        index: u64,
    },
    /// A peer has finished or given up fetching a snapshot from this replica.
    SnapshotDelivered {
        /// The peer.
        to: MemberId,
        /// Whether the peer received the whole snapshot.
        ok: bool,
    },
    /// A thread that the replica needs has failed, for this reason. The driver must stop.
    Failed(String),
    /// The driver must stop.
    Stop,
}

/// A request that waits for its answer.
#[derive(Debug)]
pub struct Submission {
    pub request: Request,
    /// The time at which the caller stops waiting.
    pub deadline: Instant,
    /// Receives the answer.
    pub reply: Reply,
}

impl Submission {
    /// A request that must be answered within `limit`.
    #[must_use]
    pub fn new(request: Request, limit: Duration, reply: Reply) -> Self {
        Self { request, deadline: Instant::now() + limit, reply }
    }
}

/// The receiver of an answer.
#[derive(Debug)]
pub enum Reply {
    /// A caller that submitted one request.
    One(oneshot::Sender<Submitted>),
    /// A stream that submitted many requests.
    Many {
        /// The stream's key for this request.
        key: u64,
        /// Receives the answers to all requests of the stream.
        done: mpsc::UnboundedSender<(u64, Submitted)>,
    },
    /// Another replica that forwarded the request. The other replica gets every answer of this replica's Raft, and retries the request if necessary.
    Peer {
        /// The other replica's ticket for this request.
        ticket: u64,
        /// Receives the answers to all requests of the other replica.
        done: mpsc::UnboundedSender<(u64, Answer)>,
    },
}

/// A read that waits for a state.
#[derive(Debug)]
pub struct PendingRead {
    /// The time at which the caller stops waiting.
    pub deadline: Instant,
    /// Receives the state.
    pub reply: oneshot::Sender<Result<Arc<State>, ReadError>>,
}

impl PendingRead {
    /// A read that must be answered within `limit`.
    #[must_use]
    pub fn new(limit: Duration, reply: oneshot::Sender<Result<Arc<State>, ReadError>>) -> Self {
        Self { deadline: Instant::now() + limit, reply }
    }
}

/// An operation on the group itself, in contrast to a request that changes objects in the state.
#[derive(Clone, Debug)]
pub enum GroupChange {
    /// Adds a learner.
    Add {
        /// The new member.
        id: MemberId,
        /// The addresses of the new member.
        info: MemberInfo,
    },
    /// Removes a member.
    Remove {
        id: MemberId,
        /// Whether to remove the member even if no majority of the remaining voters answers.
        force: bool,
    },
    /// Transfers leadership.
    Transfer {
        /// The new leader; `None` means the voter with the most complete log.
        to: Option<MemberId>,
    },
    /// Replaces the state, and begins a new incarnation.
    Restore {
        /// The new state.
        state: Box<State>,
        /// The encoding of `state`.
        chunks: Vec<Vec<u8>>,
    },
}
