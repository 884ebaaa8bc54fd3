//! What the leader remembers between two passes.

use std::collections::BTreeMap;

use super::expected::Measured;
use super::give_back::Surpluses;
use super::packing::KnownPods;
use crate::model::capacity::{CapacityCommand, Obstacle};
use crate::model::{Millis, Name, Timestamp};
use crate::state::State;

/// The shortest time between two records of a shortage that differ only in the number of nodes.
const SHORTAGE_UPDATE_EVERY: Millis = Millis::from_secs(60);

/// What the leader remembers between passes. A new leader starts without it, which only delays giving capacity back.
#[derive(Clone, Debug, Default)]
pub(in crate::decide) struct Renting {
    pub(super) next_pass: Timestamp,
    next_shortage_update: Timestamp,
    pub(super) surpluses: Surpluses,
    pub(super) measured: Measured,
    pub(in crate::decide) pods: KnownPods,
}

impl Renting {
    pub(super) fn record_shortages(
        &mut self,
        state: &State,
        missing: &BTreeMap<Name, (Obstacle, u32)>,
        now: Timestamp,
    ) -> Vec<CapacityCommand> {
        let mut commands = Vec::new();
        for (pool, _) in state.clouds() {
            let known = state.account(pool).shortage.map(|shortage| (shortage.obstacle, shortage.nodes));
            let missing = missing.get(pool).copied();
            let has_same_cause = known.map(|(obstacle, _)| obstacle) == missing.map(|(obstacle, _)| obstacle);
            if known != missing && (!has_same_cause || now >= self.next_shortage_update) {
                commands.push(CapacityCommand::PutShortage { pool: pool.clone(), missing });
            }
        }
        if !commands.is_empty() {
            self.next_shortage_update = now.after(SHORTAGE_UPDATE_EVERY);
        }
        commands
    }
}
