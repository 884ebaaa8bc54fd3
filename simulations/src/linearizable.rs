//! Checks whether the operations on one register are linearizable, with the search by Wing and Gong: each operation must take effect at one
//! moment between its call and its answer, and each read must return the value of the last write before that moment.

use std::collections::BTreeSet;

use crate::network::Micros;

/// The effect of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Wrote a value.
    Write(u64),
    /// Returned a value.
    Read(u64),
}

/// One operation of a client. The register holds 0 before the first write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// When the client sent the operation.
    pub called: Micros,
    /// When the client got the answer. A write without an answer may have taken effect at any time after its call, or never.
    pub answered: Option<Micros>,
    pub effect: Effect,
}

/// Whether a history of at most 128 operations on one register is linearizable.
#[must_use]
pub fn check(history: &[Operation]) -> bool {
    assert!(history.len() <= 128, "`done` has 128 bits");
    let must: u128 = history.iter().enumerate().filter(|(_, op)| op.answered.is_some()).map(|(at, _)| 1 << at).sum();
    let mut seen = BTreeSet::new();
    let mut open = vec![(0_u128, 0_u64)];
    while let Some((done, value)) = open.pop() {
        if done & must == must {
            return true;
        }
        if !seen.insert((done, value)) {
            continue;
        }
        // The next operation must have been called before any remaining operation was answered.
        let first_answer = history.iter().enumerate().filter(|(at, _)| done & (1 << at) == 0).filter_map(|(_, op)| op.answered).min();
        for (at, op) in history.iter().enumerate() {
            let left = done & (1 << at) == 0;
            if !left || first_answer.is_some_and(|first| op.called > first) {
                continue;
            }
            match op.effect {
                Effect::Write(written) => open.push((done | 1 << at, written)),
                Effect::Read(read) if read == value => open.push((done | 1 << at, value)),
                Effect::Read(_) => {}
            }
        }
    }
    false
}
