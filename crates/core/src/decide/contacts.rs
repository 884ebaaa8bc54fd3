//! When each agent last reported to this leader.

use std::collections::BTreeMap;

use crate::model::{ClusterId, Timestamp};

/// When the leader last received a message from each cluster's agent. Not replicated: every new leader begins with an empty table.
#[derive(Clone, Debug, Default)]
pub struct Contacts {
    /// When the leader's term began. For agents that have sent no message since then, this time counts as the last contact.
    pub term_began: Timestamp,
    /// The last contact in this term, by cluster.
    pub last_contact: BTreeMap<ClusterId, Timestamp>,
}

impl Contacts {
    /// The last contact with a cluster's agent, or the beginning of the term.
    pub(super) fn last(&self, cluster: ClusterId) -> Timestamp {
        self.last_contact.get(&cluster).copied().unwrap_or(self.term_began)
    }
}
