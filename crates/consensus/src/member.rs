//! The group's members: their ids and addresses, and the changes from one membership to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use raft::eraftpb::{ConfChange, ConfChangeType, ConfState};
use roadstead_core::model::Principal;
use serde::{Deserialize, Serialize};

/// Maximum number of removed members that are stored, so that they can be notified of their removal. A forgotten member cannot disturb the
/// group, because no member grants its pre-vote requests.
pub const MAX_REMOVED: usize = 64;

/// A member's id: the time at which its storage was created, then random bits. Never 0.
///
/// A replica that has lost its storage creates a new id with its new storage, so it is a new member and never votes under its old id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MemberId(pub u64);

impl MemberId {
    /// The principal of commands that this member issues without a request.
    pub(crate) fn principal(self) -> Principal {
        Principal::new(&format!("replica:{self}")).expect("hexadecimal digits are legal in a principal")
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The id of one group of replicas, created by `init` and part of every message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupId(pub u128);

/// A member's addresses; part of the configuration change that adds the member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// Address for other replicas.
    pub peer_address: String,
    pub client_address: String,
}

/// The group's members as of an applied entry. Snapshots contain the membership in addition to the state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// Members with a vote.
    pub voters: BTreeMap<MemberId, MemberInfo>,
    /// Members without a vote; the leader promotes a learner to voter when the learner has caught up with the log.
    pub learners: BTreeMap<MemberId, MemberInfo>,
    /// The last [`MAX_REMOVED`] removed members. Their ids cannot be added again.
    pub removed: BTreeSet<MemberId>,
}

/// One step from a membership to the next. A voter is never demoted to a learner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MemberChange {
    AddLearner {
        id: MemberId,
        info: MemberInfo,
    },
    /// Turns a learner into a voter.
    Promote {
        id: MemberId,
    },
    Remove {
        id: MemberId,
    },
}

impl Membership {
    /// The addresses of a voter or learner.
    #[must_use]
    pub fn info(&self, id: MemberId) -> Option<&MemberInfo> {
        self.voters.get(&id).or_else(|| self.learners.get(&id))
    }

    /// Ids of all voters and learners.
    #[must_use]
    pub fn ids(&self) -> BTreeSet<MemberId> {
        self.voters.keys().chain(self.learners.keys()).copied().collect()
    }

    /// The membership with a change applied.
    ///
    /// # Errors
    /// The reason, if the change is not valid. Every replica gets the same result, so all replicas skip the change.
    pub(crate) fn with(&self, change: &MemberChange) -> Result<Self, String> {
        let mut next = self.clone();
        match change {
            MemberChange::AddLearner { id, .. } if self.removed.contains(id) => {
                return Err(format!(
                    "member {id} was removed, and its id cannot be used again; start the replica with new storage, which gives it a new id"
                ));
            }
            MemberChange::AddLearner { id, .. } if self.info(*id).is_some() => {
                return Err(format!("member {id} is already a member of the group; list the members to see its addresses"));
            }
            MemberChange::AddLearner { id, info } => {
                next.learners.insert(*id, info.clone());
            }
            MemberChange::Promote { id } => {
                let info = next.learners.remove(id).ok_or_else(|| format!("member {id} is not a learner, so it cannot be promoted"))?;
                next.voters.insert(*id, info);
            }
            MemberChange::Remove { id } => {
                if next.voters.remove(id).or_else(|| next.learners.remove(id)).is_none() {
                    return Err(format!("member {id} is not a member of the group; list the members to find its id"));
                }
                if next.voters.is_empty() {
                    return Err(format!("member {id} is the only voter; add another member before you remove this one"));
                }
                next.removed.insert(*id);
                // Ids begin with their creation time, so the lowest ids are the oldest.
                while next.removed.len() > MAX_REMOVED {
                    next.removed.pop_first();
                }
            }
        }
        Ok(next)
    }

    /// The membership in the form that raft-rs uses.
    pub(crate) fn conf_state(&self) -> ConfState {
        let numbers = |members: &BTreeMap<MemberId, MemberInfo>| members.keys().map(|id| id.0).collect::<Vec<_>>();
        ConfState::from((numbers(&self.voters), numbers(&self.learners)))
    }
}

impl MemberChange {
    /// Encodes the change for a log entry.
    pub(crate) fn encode(&self) -> ConfChange {
        let mut change = ConfChange::default();
        let (kind, id) = match self {
            Self::AddLearner { id, info } => {
                let context = postcard::to_vec(info).expect("two strings can always be encoded");
                change.context = context.into();
                (ConfChangeType::AddLearnerNode, id)
            }
            Self::Promote { id } => (ConfChangeType::AddNode, id),
            Self::Remove { id } => (ConfChangeType::RemoveNode, id),
        };
        change.set_change_type(kind);
        change.node_id = id.0;
        change
    }

    /// Decodes a change from a log entry.
    ///
    /// # Errors
    /// The reason, if the addresses of an added member are damaged.
    pub(crate) fn decode(change: &ConfChange) -> Result<Self, String> {
        let id = MemberId(change.node_id);
        Ok(match change.get_change_type() {
            ConfChangeType::AddLearnerNode => {
                let info = postcard::from_bytes(&change.context).map_err(|e| format!("the addresses of member {id} are damaged: {e}"))?;
                Self::AddLearner { id, info }
            }
            ConfChangeType::AddNode => Self::Promote { id },
            ConfChangeType::RemoveNode => Self::Remove { id },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(n: u64) -> MemberInfo {
        MemberInfo { peer_address: format!("10.0.0.{n}:7001"), client_address: format!("10.0.0.{n}:7000") }
    }

    fn one() -> Membership {
        Membership { voters: [(MemberId(1), info(1))].into(), ..Membership::default() }
    }

    #[test]
    fn changes_decode_to_what_was_encoded() {
        let id = MemberId(7);
        for change in [MemberChange::AddLearner { id, info: info(7) }, MemberChange::Promote { id }, MemberChange::Remove { id }] {
            assert_eq!(MemberChange::decode(&change.encode()), Ok(change));
        }
    }

    #[test]
    fn a_removed_id_cannot_be_added_again() {
        let id = MemberId(2);
        let added = one().with(&MemberChange::AddLearner { id, info: info(2) }).unwrap();
        let removed = added.with(&MemberChange::Remove { id }).unwrap();
        assert!(removed.with(&MemberChange::AddLearner { id, info: info(2) }).unwrap_err().contains("was removed"));
    }

    #[test]
    fn the_last_voter_cannot_be_removed() {
        assert!(one().with(&MemberChange::Remove { id: MemberId(1) }).is_err());
    }

    #[test]
    fn only_learners_can_be_promoted() {
        let id = MemberId(2);
        assert!(one().with(&MemberChange::Promote { id }).is_err());
        let added = one().with(&MemberChange::AddLearner { id, info: info(2) }).unwrap();
        let promoted = added.with(&MemberChange::Promote { id }).unwrap();
        assert_eq!(promoted.voters.len(), 2);
        assert!(promoted.learners.is_empty());
    }

    #[test]
    fn only_the_last_removed_members_are_remembered() {
        let mut membership = one();
        for n in 2..200 {
            let id = MemberId(n);
            membership = membership.with(&MemberChange::AddLearner { id, info: info(n) }).unwrap();
            membership = membership.with(&MemberChange::Remove { id }).unwrap();
        }
        assert_eq!(membership.removed.len(), MAX_REMOVED);
        assert!(membership.removed.contains(&MemberId(199)));
    }
}
