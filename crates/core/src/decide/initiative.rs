//! Commands that the leader proposes without a request: placements of waiting tenants, expiries, clusters that became silent,
//! steps of migrations, moves that can begin.

use super::{Contacts, WorkingCopy};
use crate::model::migration::Step;
use crate::model::{Command, Envelope, Millis, Timestamp, leader_principal};
use crate::rules::migration::{next_old_copy_step, next_step};
use crate::state::State;

/// The maximum number of expired tenants that one log entry handles: some milliseconds of work.
const MAX_EXPIRED_PER_ENTRY: u32 = 1000;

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
            commands.extend(self.keep_spares(state, now));
        }
        let principal = leader_principal();
        commands.into_iter().map(|command| Envelope { principal: principal.clone(), retry: None, command }).collect()
    }

    fn mark_silent(&mut self, state: &State, contacts: &Contacts, now: Timestamp) -> Vec<Command> {
        let silent_after = state.policy().spec.silent_after;
        let mut commands = Vec::new();
        for cluster in state.clusters().filter(|cluster| !cluster.silent && cluster.has_agent) {
            // A restore resets all contacts. Without this exception, a lost cluster would take tenants as soon as its report is waived.
            let is_unreported = cluster.fenced && !contacts.last_contact.contains_key(&cluster.id);
            let patience = if is_unreported { Millis(0) } else { silent_after };
            if now.since(contacts.last(cluster.id)) > patience && self.falling_silent.insert(cluster.id) {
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

    /// The next step of each migration, if the evidence for that step exists.
    fn step_migrations(&mut self, state: &State, contacts: &Contacts, now: Timestamp) -> Vec<Command> {
        let (earlier, mut commands) = (std::mem::take(&mut self.clean_ups), Vec::new());
        for id in self.moves.steppable(now) {
            let Some(tenant) = state.tenant_by_id(id).filter(|_| !self.stepping.contains(&id)) else { continue };
            let own = state.migration_of(id).and_then(|record| Some((record.id, next_step(state, &tenant, now)?.ok()?)));
            let Some((migration, step)) = own.or_else(|| next_old_copy_step(state, &tenant, now)) else { continue };
            if step != Step::CleanUp || self.clean_ups.is_confirmed(&earlier, state, &tenant, migration, contacts, now) {
                self.stepping.insert(id);
                commands.push(Command::StepMigration { id, migration, step });
            }
        }
        commands
    }
}
