//! The messages that replicas exchange: their size, their sender, and conversions of answers and errors.

use bytes::Bytes;
use roadstead_api::internal as wire;
use roadstead_api::internal::forwarded_answer::Answer as WireAnswer;
use roadstead_consensus::interface::Answer;
use roadstead_consensus::member::{MemberId, MemberInfo};
use roadstead_core::codec;
use roadstead_core::model::{FeatureLevel, Incarnation, Revision};
use tonic::{Code, Status};

use crate::handle::{RETRY_AFTER_MS, SubmitError};

/// The largest message between replicas in bytes: a Raft message contains one batch of entries at most, and an entry a few MiB at most.
pub(super) const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The identity of this replica, which it sends to each peer.
#[derive(Clone, Debug)]
pub(crate) struct LocalMember {
    /// The group's id, formatted by [`crate::group_id::format`].
    pub(crate) group: String,
    pub(crate) id: MemberId,
    /// The peer address.
    pub(crate) address: String,
    /// The highest feature level that this build supports.
    pub(crate) level: FeatureLevel,
}

/// Encodes an answer for the replica that forwarded the request.
pub(super) fn from_answer(ticket: u64, answer: Answer) -> wire::ForwardedAnswer {
    let mut revision = Revision::default();
    let answer = match answer {
        Answer::Outcome { outcome, revision: at } => {
            revision = at;
            WireAnswer::Outcome(Bytes::from(codec::encode_outcome(&outcome)))
        }
        Answer::NotLeader { leader } => WireAnswer::NotLeader(wire::NotLeader { leader: leader.map_or(0, |id| id.0) }),
        Answer::Unknown => WireAnswer::Unknown(wire::Unknown {}),
        Answer::Overloaded { retry_after_ms } => WireAnswer::OverloadedRetryAfterMs(retry_after_ms),
        Answer::Refused { why } => WireAnswer::Refused(why),
        Answer::Completed { .. } => WireAnswer::Refused("bug: a request got the answer to a change of the group".to_owned()),
    };
    let (revision_index, revision_incarnation) = (revision.index, u32::from(revision.incarnation.0));
    wire::ForwardedAnswer { ticket, answer: Some(answer), revision_index, revision_incarnation }
}

/// Decodes an answer of the leader. An answer that cannot be decoded counts as unknown.
pub(super) fn to_answer(forwarded: wire::ForwardedAnswer) -> (u64, Answer) {
    let revision = to_revision(forwarded.revision_index, forwarded.revision_incarnation);
    let answer = match forwarded.answer {
        Some(WireAnswer::Outcome(bytes)) => match codec::decode_outcome(&bytes) {
            Ok(outcome) => Answer::Outcome { outcome, revision },
            Err(error) => {
                tracing::error!(%error, "failed to decode an answer of the leader");
                Answer::Unknown
            }
        },
        Some(WireAnswer::NotLeader(wire::NotLeader { leader })) => Answer::NotLeader { leader: (leader != 0).then_some(MemberId(leader)) },
        Some(WireAnswer::OverloadedRetryAfterMs(retry_after_ms)) => Answer::Overloaded { retry_after_ms },
        Some(WireAnswer::Refused(why)) => Answer::Refused { why },
        Some(WireAnswer::Unknown(_)) | None => Answer::Unknown,
    };
    (forwarded.ticket, answer)
}

pub(super) fn to_revision(index: u64, incarnation: u32) -> Revision {
    Revision { incarnation: Incarnation(u16::try_from(incarnation).unwrap_or(u16::MAX)), index }
}

pub(super) fn member_address(id: MemberId, info: &MemberInfo) -> wire::MemberAddress {
    wire::MemberAddress { id: id.0, peer_address: info.peer_address.clone(), client_address: info.client_address.clone() }
}

/// The code and the message of a status, for logs and errors.
pub(super) fn describe(status: &Status) -> String {
    format!("{}: {}", status.code(), status.message())
}

pub(super) fn to_status(error: &SubmitError) -> Status {
    let text = error.to_string();
    match error {
        SubmitError::Overloaded { .. } => Status::resource_exhausted(text),
        SubmitError::Unknown => Status::unknown(text),
        SubmitError::Unavailable | SubmitError::Stopping => Status::unavailable(text),
        SubmitError::Refused { .. } => Status::failed_precondition(text),
    }
}

pub(super) fn from_status(status: &Status) -> SubmitError {
    match status.code() {
        Code::ResourceExhausted => SubmitError::Overloaded { retry_after_ms: RETRY_AFTER_MS },
        Code::Unavailable => SubmitError::Unavailable,
        Code::FailedPrecondition => SubmitError::Refused { why: status.message().to_owned() },
        _ => SubmitError::Unknown,
    }
}
