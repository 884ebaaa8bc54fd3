//! Commands that the leader proposes without a request: placements of waiting tenants, expiries, clusters that became silent,
//! steps of migrations, moves that can begin.

use std::collections::BTreeMap;

use super::WorkingCopy;
use crate::command::{Command, Envelope};
use crate::id::{ClusterId, Owner};
use crate::request::Principal;
use crate::state::State;
use crate::time::Timestamp;

/// The maximum number of expired tenants that one log entry handles: some milliseconds of work.
const MAX_EXPIRED_PER_ENTRY: u32 = 1000;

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

/// The principal of commands that the leader proposes without a request.
#[must_use]
pub fn leader_principal() -> Principal {
    Owner::new("replica:leader").expect("a legal name")
}

impl WorkingCopy {
    /// The next commands that the leader proposes without a request: a bounded number of placements of waiting tenants, expiries, silent
    /// clusters, steps of migrations, moves that can begin.
    pub fn advance(&mut self, state: &State, contacts: &Contacts, now: Timestamp) -> Vec<Envelope> {
        let mut commands = self.mark_silent(state, contacts, now);
        if state.fenced_count() == 0 {
            commands.extend(self.expire(state, now));
            commands.extend(self.place_waiting(state, now));
            commands.extend(self.step_rollouts(state, contacts, now));
            commands.extend(self.rent_capacity(state, now));
            commands.extend(self.step_migrations(state, contacts, now));
            commands.extend(self.begin_moves(state, now));
        }
        let principal = leader_principal();
        commands.into_iter().map(|command| Envelope { principal: principal.clone(), retry: None, command }).collect()
    }

    fn mark_silent(&mut self, state: &State, contacts: &Contacts, now: Timestamp) -> Vec<Command> {
        let silent_after = state.policy().spec.silent_after;
        let mut commands = Vec::new();
        for cluster in state.clusters().filter(|cluster| !cluster.silent && cluster.has_agent) {
            if now.since(contacts.last(cluster.id)) > silent_after && self.falling_silent.insert(cluster.id) {
                commands.push(Command::MarkSilent { cluster: cluster.id });
            }
        }
        commands
    }

    fn expire(&mut self, state: &State, now: Timestamp) -> Option<Command> {
        let is_tenant_due = state.tenants.expiries().get_min().is_some_and(|(time, _)| *time <= now);
        let is_approval_due = state.expired_approvals(now).next().is_some();
        if !(is_tenant_due || is_approval_due) || self.expiring {
            return None;
        }
        self.expiring = true;
        Some(Command::Expire { limit: MAX_EXPIRED_PER_ENTRY })
    }
}
