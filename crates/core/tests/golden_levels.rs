//! Logs for the feature levels that change the outcome of existing commands, and add no command to the script of `golden`.
//!
//! `golden/levels/N-NAME.log` is the log of the test NAME in `rules`, with the level N. `golden/levels/digests.txt` has its digest.

use std::fs;
use std::path::Path;

use crate::common::*;
use roadstead_core::apply::apply;
use roadstead_core::model::{Batch, Command, Envelope, FeatureLevel, Outcome, Revision, leader_principal};
use roadstead_core::state::State;

const LEVELS: [u16; 6] = [14, 15, 18, 21, 22, 23];

/// The log with no level above `level`.
fn limited(log: &[(u64, Batch)], level: FeatureLevel) -> Vec<(u64, Batch)> {
    let mut log = log.to_vec();
    for (_, batch) in &mut log {
        batch.level = batch.level.min(level);
        for envelope in &mut batch.commands {
            if let Command::RaiseLevel { level: raised } = &mut envelope.command {
                *raised = level.min(*raised);
            }
        }
    }
    log
}

/// The outcomes of a log and the generations of its intents, and the state after a further entry that raises the level to `level`.
fn replay(log: &[(u64, Batch)], level: FeatureLevel) -> ((Vec<Outcome>, Vec<Revision>), State) {
    let mut state = State::default();
    let outcomes = log.iter().flat_map(|(index, batch)| apply(&mut state, *index, batch).outcomes).collect();
    let generations = state.clusters().map(|cluster| state.generation(cluster.id)).collect();
    let raise = Envelope { principal: leader_principal(), retry: None, command: Command::RaiseLevel { level } };
    let (index, batch) = (state.revision().index + 1, Batch { level: state.level(), time: state.time(), commands: vec![raise] });
    apply(&mut state, index, &batch);
    ((outcomes, generations), state)
}

#[test]
fn logs_that_depend_on_their_level_keep_their_digests() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/levels");
    let mut levels = Vec::new();
    for line in fs::read_to_string(folder.join("digests.txt")).expect("golden digests").lines() {
        let (file, digest) = line.split_once(' ').expect("a file and a digest");
        let level = FeatureLevel(file.split_once('-').and_then(|(level, _)| level.parse().ok()).expect("a level"));
        let log = log_from_bytes(&fs::read(folder.join(file)).expect("a golden log"));
        let (outcomes, state) = replay(&log, level);
        assert_eq!(format!("{:016x}", state.digest()), digest, "{file}");
        assert_eq!(copy_of(&state).digest(), state.digest(), "{file}");
        let (earlier_outcomes, earlier) = replay(&limited(&log, FeatureLevel(level.0 - 1)), level);
        assert!((earlier_outcomes, earlier.digest()) != (outcomes, state.digest()), "{file} does not depend on its level");
        levels.push(level.0);
    }
    levels.dedup();
    assert_eq!(levels, LEVELS);
}
