//! Messages between replicas: messages of raft-rs, and a few additional messages.
//!
//! Layout: kind (1 byte), group id (16 bytes, little endian), body. Every received Raft message is checked here first, because raft-rs
//! panics on messages that a correct peer never sends.

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType, Snapshot};

use crate::member::{GroupId, MemberId, Membership};

const KIND_RAFT: u8 = 0;
const KIND_DIGEST: u8 = 1;
const KIND_REMOVED: u8 = 2;
const KIND_SNAPSHOT_FAILED: u8 = 3;
const KIND_FETCHING_SNAPSHOT: u8 = 4;
const KIND_ASK_TO_STOP: u8 = 5;
const HEADER_BYTES: usize = 17;
/// Maximum for indexes and terms. It is far above the numbers in any real group, and ensures that sums cannot overflow.
const MAX_NUMBER: u64 = 1 << 56;

/// A message between replicas.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PeerMessage {
    /// A message of raft-rs.
    Raft(Box<Message>),
    /// The digest of the leader's state after an entry.
    Digest { index: u64, digest: u64 },
    /// The receiver was removed from the group and may stop: no other member needs its vote any more.
    Removed,
    /// The sender could not fetch, read or install the snapshot that the receiver offered.
    SnapshotFailed,
    /// The sender is still fetching or installing the snapshot that the receiver offered.
    FetchingSnapshot,
    /// The sender has applied its own removal, and asks whether it may stop.
    AskToStop,
}

impl PeerMessage {
    /// Encodes the message for a peer of this group.
    pub(crate) fn encode(&self, group: GroupId) -> Vec<u8> {
        let (kind, body) = match self {
            Self::Raft(_) => (KIND_RAFT, 0),
            Self::Digest { .. } => (KIND_DIGEST, 16),
            Self::Removed => (KIND_REMOVED, 0),
            Self::SnapshotFailed => (KIND_SNAPSHOT_FAILED, 0),
            Self::FetchingSnapshot => (KIND_FETCHING_SNAPSHOT, 0),
            Self::AskToStop => (KIND_ASK_TO_STOP, 0),
        };
        let size = if let Self::Raft(message) = self { message.compute_size() as usize } else { body };
        let mut bytes = Vec::with_capacity(HEADER_BYTES + size);
        bytes.push(kind);
        bytes.extend_from_slice(&group.0.to_le_bytes());
        match self {
            Self::Raft(message) => message.write_to_vec(&mut bytes).expect("a Raft message has no required fields"),
            Self::Digest { index, digest } => {
                bytes.extend_from_slice(&index.to_le_bytes());
                bytes.extend_from_slice(&digest.to_le_bytes());
            }
            Self::Removed | Self::SnapshotFailed | Self::FetchingSnapshot | Self::AskToStop => {}
        }
        bytes
    }

    /// Decodes a message from a peer.
    ///
    /// # Errors
    /// The reason, if the message is malformed or belongs to another group.
    pub(crate) fn decode(bytes: Vec<u8>, group: GroupId) -> Result<Self, String> {
        let bytes = Bytes::from(bytes);
        if bytes.len() < HEADER_BYTES {
            return Err(format!("it has only {} bytes", bytes.len()));
        }
        let named = u128::from_le_bytes(bytes[1..HEADER_BYTES].try_into().expect("16 bytes were counted"));
        if named != group.0 {
            return Err(format!("it belongs to group {named:032x}"));
        }
        let body = bytes.slice(HEADER_BYTES..);
        match bytes[0] {
            KIND_RAFT => Message::parse_from_carllerche_bytes(&body)
                .map(|m| Self::Raft(Box::new(m)))
                .map_err(|e| format!("it is not a valid Raft message: {e}")),
            KIND_DIGEST if body.len() == 16 => {
                let number = |at: usize| u64::from_le_bytes(body[at..at + 8].try_into().expect("16 bytes were counted"));
                Ok(Self::Digest { index: number(0), digest: number(8) })
            }
            KIND_REMOVED if body.is_empty() => Ok(Self::Removed),
            KIND_FETCHING_SNAPSHOT if body.is_empty() => Ok(Self::FetchingSnapshot),
            KIND_ASK_TO_STOP if body.is_empty() => Ok(Self::AskToStop),
            KIND_SNAPSHOT_FAILED if body.is_empty() => Ok(Self::SnapshotFailed),
            kind => Err(format!("its kind {kind} with {} bytes is unknown", body.len())),
        }
    }
}

/// Whether an encoded message is a heartbeat, or the answer to one. A driver may send such a message again to show that its replica is alive.
#[must_use]
pub fn is_heartbeat(encoded: &[u8]) -> bool {
    /// Longer messages have entries, and are not decoded.
    const MAX_BYTES: usize = 192;
    let body = encoded.get(HEADER_BYTES..).filter(|_| encoded.len() <= MAX_BYTES && encoded[0] == KIND_RAFT);
    let message = body.and_then(|body| Message::parse_from_bytes(body).ok());
    message.is_some_and(|message| matches!(message.get_msg_type(), MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse))
}

/// Description of a snapshot on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SnapshotInfo {
    /// Term of the snapshot's last entry.
    pub(crate) term: u64,
    /// Index of the snapshot's last entry.
    pub(crate) index: u64,
    /// Members as of that entry.
    pub(crate) membership: Membership,
}

/// The content of a Raft message that offers a snapshot: only the snapshot's description. The peer fetches the bytes separately.
pub(crate) fn offer(info: &SnapshotInfo) -> Snapshot {
    let mut snapshot = Snapshot::default();
    let metadata = snapshot.mut_metadata();
    metadata.index = info.index;
    metadata.term = info.term;
    metadata.set_conf_state(info.membership.conf_state());
    snapshot.data = postcard::to_vec(&info.membership).expect("maps of strings can always be encoded").into();
    snapshot
}

/// Reads the description in a snapshot offer.
///
/// # Errors
/// The reason, if the description is malformed or contradicts itself.
pub(crate) fn read_snapshot_info(snapshot: &Snapshot) -> Result<SnapshotInfo, String> {
    let metadata = snapshot.get_metadata();
    let membership: Membership =
        postcard::from_bytes(&snapshot.data).map_err(|e| format!("its description of a snapshot is malformed: {e}"))?;
    if *metadata.get_conf_state() != membership.conf_state() || membership.voters.is_empty() || metadata.index == 0 || metadata.term == 0 {
        return Err("its description of a snapshot contradicts itself".to_owned());
    }
    Ok(SnapshotInfo { term: metadata.term, index: metadata.index, membership })
}

/// The replica that has received a message, for [`check`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receiver {
    pub(crate) id: MemberId,
    /// Last index of the replica's log.
    pub(crate) last_index: u64,
    /// The term in which the replica leads; `None` if it is not the leader.
    pub(crate) leading_term: Option<u64>,
}

/// Checks a Raft message from a peer.
///
/// # Errors
/// The reason, if raft-rs would panic on the message, or if only the replica itself may create such a message.
pub(crate) fn check(message: &Message, from: MemberId, receiver: Receiver) -> Result<(), String> {
    if message.from != from.0 || message.to != receiver.id.0 || from == receiver.id {
        return Err(format!("it names {:016x} as its sender and {:016x} as its receiver", message.from, message.to));
    }
    let numbers = [message.term, message.log_term, message.index, message.commit, message.commit_term, message.reject_hint];
    if numbers.iter().any(|number| *number > MAX_NUMBER) || message.request_snapshot != 0 {
        return Err("one of its numbers is out of range".to_owned());
    }
    let kind = message.get_msg_type();
    let forwarded = kind == MessageType::MsgReadIndex;
    if forwarded != (message.term == 0) {
        return Err(format!("it is a {kind:?} with term {}", message.term));
    }
    match kind {
        MessageType::MsgAppend => check_append(message),
        MessageType::MsgHeartbeat if message.commit > receiver.last_index => Err(format!(
            "it claims that this replica has acknowledged entry {}, but the log here ends at {}; check whether storage was lost",
            message.commit, receiver.last_index
        )),
        // Acknowledging an entry beyond the end of the log is an error only while this replica leads in the message's term. Otherwise, the
        // message may be late, and refer to an entry that this replica has lost in a crash.
        MessageType::MsgAppendResponse
            if !message.reject && message.index > receiver.last_index && receiver.leading_term == Some(message.term) =>
        {
            Err(format!("it acknowledges entry {}, but the log here ends at {}", message.index, receiver.last_index))
        }
        MessageType::MsgReadIndex | MessageType::MsgReadIndexResp if message.entries.len() != 1 => {
            Err("it is a read without a context".to_owned())
        }
        MessageType::MsgSnapshot => read_snapshot_info(message.get_snapshot()).map(|_| ()),
        MessageType::MsgHeartbeat
        | MessageType::MsgAppendResponse
        | MessageType::MsgHeartbeatResponse
        | MessageType::MsgReadIndex
        | MessageType::MsgReadIndexResp
        | MessageType::MsgRequestVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestPreVoteResponse
        | MessageType::MsgTimeoutNow => Ok(()),
        MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgPropose
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum
        | MessageType::MsgTransferLeader => Err(format!("a peer must never send {kind:?}")),
    }
}

fn check_append(message: &Message) -> Result<(), String> {
    // raft-rs reports term 0 for every index outside of its log, so a message with term 0 would match any such index.
    if (message.log_term == 0) != (message.index == 0) {
        return Err(format!("the message names an impossible previous entry (index {}, term {})", message.index, message.log_term));
    }
    let mut expected = message.index;
    let mut term = message.log_term;
    for entry in message.get_entries() {
        expected += 1;
        if entry.index != expected || entry.term < term || entry.term > message.term || entry.term == 0 {
            return Err(format!("its entry {} of term {} does not follow entry {} of term {term}", entry.index, entry.term, expected - 1));
        }
        term = entry.term;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::eraftpb::Entry;

    #[test]
    fn only_heartbeats_and_their_answers_may_be_repeated() {
        let of_type = |kind| {
            let mut message = Message { to: u64::MAX, from: u64::MAX, term: MAX_NUMBER, commit: MAX_NUMBER, ..Message::default() };
            message.set_msg_type(kind);
            message.context = vec![7; 32].into();
            is_heartbeat(&PeerMessage::Raft(Box::new(message)).encode(GroupId(1)))
        };
        let kinds = [MessageType::MsgHeartbeat, MessageType::MsgHeartbeatResponse, MessageType::MsgAppend, MessageType::MsgRequestVote];
        assert_eq!(kinds.map(of_type), [true, true, false, false]);
        assert!(!is_heartbeat(&[]) && !is_heartbeat(&PeerMessage::Removed.encode(GroupId(1))));
    }

    const GROUP: GroupId = GroupId(99);
    const RECEIVER: Receiver = Receiver { id: MemberId(1), last_index: 10, leading_term: Some(5) };

    fn message(kind: MessageType) -> Message {
        let mut message = Message::default();
        message.set_msg_type(kind);
        (message.from, message.to, message.term) = (2, 1, 5);
        message
    }

    #[test]
    fn messages_decode_to_what_was_encoded() {
        let mut append = message(MessageType::MsgAppend);
        append.mut_entries().push(Entry::default());
        for message in [
            PeerMessage::Raft(Box::new(append)),
            PeerMessage::Digest { index: 7, digest: 9 },
            PeerMessage::Removed,
            PeerMessage::SnapshotFailed,
            PeerMessage::FetchingSnapshot,
            PeerMessage::AskToStop,
        ] {
            assert_eq!(PeerMessage::decode(message.encode(GROUP), GROUP), Ok(message));
        }
    }

    #[test]
    fn messages_of_another_group_are_refused() {
        assert!(PeerMessage::decode(PeerMessage::Removed.encode(GroupId(98)), GROUP).unwrap_err().contains("belongs to group"));
    }

    #[test]
    fn truncated_and_random_bytes_are_refused_without_a_panic() {
        let bytes = PeerMessage::Raft(Box::new(message(MessageType::MsgHeartbeat))).encode(GROUP);
        for length in 0..bytes.len() {
            if let Ok(PeerMessage::Raft(message)) = PeerMessage::decode(bytes[..length].to_vec(), GROUP) {
                assert!(check(&message, MemberId(2), RECEIVER).is_err(), "cut at {length}");
            }
        }
        assert!(PeerMessage::decode(vec![255; 40], GroupId(u128::MAX)).is_err());
    }

    #[test]
    fn messages_that_would_make_raft_panic_are_refused() {
        let from = MemberId(2);
        let mut beyond = message(MessageType::MsgHeartbeat);
        beyond.commit = 11;
        let mut acknowledges_too_much = message(MessageType::MsgAppendResponse);
        acknowledges_too_much.index = 11;
        let mut gap = message(MessageType::MsgAppend);
        gap.index = 3;
        let mut entry = Entry::default();
        (entry.index, entry.term) = (5, 5);
        gap.mut_entries().push(entry);
        let mut empty_snapshot = message(MessageType::MsgSnapshot);
        empty_snapshot.mut_snapshot().mut_metadata().index = 4;
        let mut without_term = message(MessageType::MsgRequestVote);
        without_term.term = 0;
        let mut huge = message(MessageType::MsgAppend);
        huge.index = u64::MAX;
        for bad in [
            beyond,
            acknowledges_too_much,
            gap,
            empty_snapshot,
            without_term,
            huge,
            message(MessageType::MsgPropose),
            message(MessageType::MsgReadIndexResp),
        ] {
            assert!(check(&bad, from, RECEIVER).is_err(), "{bad:?}");
        }
        assert!(check(&message(MessageType::MsgHeartbeat), MemberId(3), RECEIVER).is_err(), "the connection decides the sender");
        assert_eq!(check(&message(MessageType::MsgHeartbeat), from, RECEIVER), Ok(()));
    }

    #[test]
    fn a_late_acknowledgement_of_an_entry_lost_in_a_crash_is_accepted() {
        let mut late = message(MessageType::MsgAppendResponse);
        late.index = 11;
        for leading_term in [None, Some(6)] {
            assert_eq!(check(&late, MemberId(2), Receiver { leading_term, ..RECEIVER }), Ok(()));
        }
    }
}
