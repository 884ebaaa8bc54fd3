//! Recovery after the loss of a majority: the data of one surviving member becomes a new group with a single member.
//!
//! An operator starts this offline step. The new group has its own id, so members of the old group that come back cannot disturb it.

use roadstead_core::model::{Batch, Command, Envelope, FeatureLevel, Incarnation};

use crate::interface::{HardState, PersistedState};
use crate::member::{GroupId, MemberInfo, Membership};
use crate::startup::decode_entries;
use crate::state_machine::{Content, StateMachine};

/// Makes a member the only voter of a new group. The member keeps all data that it has on disk, and the state begins a new incarnation.
///
/// All entries in the member's log count as committed. So every acknowledged write that has reached this member survives, and some writes
/// that were never acknowledged take effect. The result is a snapshot without a log. Before the replica starts, write and sync the
/// snapshot, empty the log, and store the new group's id.
///
/// # Errors
/// The reason, if the persisted data do not fit together.
pub fn force_new_group(
    persisted: PersistedState,
    group: GroupId,
    info: MemberInfo,
    supported: FeatureLevel,
) -> Result<PersistedState, String> {
    let PersistedState { id, hard_state, snapshot_term, snapshot_index, membership, state, entries, .. } = persisted;
    if snapshot_index == 0 {
        return Err(
            "this replica was never a member of a group, so it has no data to recover; use the data folder of another replica".to_owned()
        );
    }
    let mut machine = StateMachine::new(*state, membership);
    let mut term = hard_state.term.max(snapshot_term);
    let mut last = (snapshot_index, snapshot_term);
    for entry in decode_entries(&entries)? {
        // The snapshot contains these entries. If the log lacks the snapshot's last entry, the log is older than the snapshot and is
        // ignored.
        if entry.index <= snapshot_index {
            if entry.index == snapshot_index && entry.term != snapshot_term {
                break;
            }
            continue;
        }
        if entry.index != last.0 + 1 {
            return Err(format!("log entry {} is missing", last.0 + 1));
        }
        match machine.decode(&entry, supported)? {
            Content::Batch(batch) => drop(machine.apply_batch(entry.index, &batch)),
            content => drop(machine.apply_other(entry.index, content)),
        }
        last = (entry.index, entry.term);
        term = term.max(entry.term);
    }
    let (index, term) = (last.0 + 1, term + 1);
    let incarnation = Incarnation(machine.state.incarnation().0.saturating_add(1));
    let command = Command::Incarnate { incarnation };
    let batch = Batch { commands: vec![Envelope { principal: id.principal(), retry: None, command }], ..machine.empty_batch() };
    machine.apply_batch(index, &batch);
    let mut removed = machine.membership.removed.clone();
    removed.extend(machine.membership.ids());
    removed.remove(&id);
    while removed.len() > crate::member::MAX_REMOVED {
        removed.pop_first();
    }
    let membership = Membership { voters: [(id, info)].into(), learners: Default::default(), removed };
    let hard_state = HardState { term, vote: 0, commit: index };
    Ok(PersistedState {
        group,
        id,
        hard_state,
        snapshot_term: term,
        snapshot_index: index,
        membership,
        state: Box::new(machine.state),
        entries: Vec::new(),
    })
}
