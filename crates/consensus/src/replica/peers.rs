//! Receives messages from peers, and sends messages to peers. Each Raft message is checked before it is passed to raft-rs.

use std::collections::BTreeMap;

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use roadstead_core::model::FeatureLevel;

use super::Replica;
use crate::interface::Output;
use crate::member::MemberId;
use crate::messages::{self, PeerMessage, Receiver};

/// Maximum number of peers whose feature levels are stored. If there are more, peers that are not members are dropped.
const MAX_PEERS: usize = 64;

impl Replica {
    pub(super) fn receive_messages(&mut self, from: MemberId, level: FeatureLevel, messages: Vec<Vec<u8>>) {
        if self.machine.membership.removed.contains(&from) {
            return self.notify_removed(from);
        }
        self.peers.insert(from, (level, self.now));
        if self.peers.len() > MAX_PEERS {
            let membership = &self.machine.membership;
            self.peers.retain(|id, _| membership.info(*id).is_some());
        }
        for bytes in messages {
            if self.stopped {
                return;
            }
            match PeerMessage::decode(bytes, self.group) {
                Ok(PeerMessage::Raft(message)) => self.receive_raft_message(from, *message),
                Ok(PeerMessage::Digest { index, digest }) => self.receive_digest(from, index, digest),
                Ok(PeerMessage::Removed) => self.receive_removal(from),
                Ok(PeerMessage::SnapshotFailed) => self.snapshot_delivery_failed(from),
                Ok(PeerMessage::AskToStop) => {}
                Ok(PeerMessage::FetchingSnapshot) => self.snapshots.peer_is_fetching(from, self.now),
                Err(why) => self.alarm(format!("dropped a message from member {from}: {why}")),
            }
        }
    }

    fn receive_raft_message(&mut self, from: MemberId, message: Message) {
        let raft = &self.raw.raft;
        let leading_term = (raft.state == StateRole::Leader).then_some(raft.term);
        let receiver = Receiver { id: self.id, last_index: raft.raft_log.last_index(), leading_term };
        if let Err(why) = messages::check(&message, from, receiver) {
            self.alarm(format!("dropped a message from member {from}: {why}"));
            return;
        }
        match message.get_msg_type() {
            MessageType::MsgSnapshot => return self.receive_snapshot_offer(from, message),
            // Only a leader confirms reads, and only for members.
            MessageType::MsgReadIndex if self.leadership.is_none() || self.machine.membership.info(from).is_none() => return,
            MessageType::MsgTimeoutNow if !self.may_campaign() => return,
            // This replica asks for votes only after its log is on disk. A response that arrives earlier belongs to an older request, and
            // would make raft-rs panic.
            MessageType::MsgRequestVoteResponse if !self.log_is_on_disk() => return,
            _ => {}
        }
        self.step_raft(message);
    }

    /// Passes a message to raft-rs. Errors are ignored: it is normal that raft-rs refuses outdated messages and unknown senders.
    pub(super) fn step_raft(&mut self, message: Message) {
        let _ = self.raw.step(message);
    }

    /// Informs raft-rs that messages to this peer are lost. A snapshot offer counts as lost, too, unless the peer has already answered it.
    pub(super) fn peer_unreachable(&mut self, peer: MemberId) {
        self.raw.report_unreachable(peer.0);
        if self.snapshots.is_unanswered(peer) {
            self.snapshot_delivery_failed(peer);
        }
    }

    /// Sends Raft messages. All messages to one peer are sent together.
    pub(super) fn send_raft_messages(&mut self, messages: Vec<Message>) {
        let mut by_peer: BTreeMap<MemberId, Vec<Vec<u8>>> = BTreeMap::new();
        for message in messages {
            let to = MemberId(message.to);
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.snapshots.offered(to, self.now);
            }
            by_peer.entry(to).or_default().push(PeerMessage::Raft(Box::new(message)).encode(self.group));
        }
        self.outputs.extend(by_peer.into_iter().map(|(to, messages)| Output::Send { to, messages }));
    }

    pub(super) fn send_message(&mut self, to: MemberId, message: &PeerMessage) {
        self.outputs.push(Output::Send { to, messages: vec![message.encode(self.group)] });
    }
}
