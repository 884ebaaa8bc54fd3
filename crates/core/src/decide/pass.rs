//! One pass over the queue, the plans and the drains, and its limit on searches.

use super::move_counts::MoveCounts;
use crate::model::{Command, Timestamp};
use crate::state::State;

/// The maximum number of moves for which one pass searches a place: some milliseconds of work.
pub(super) const MAX_SEARCHES: usize = 16;

/// One search for moves that can begin.
pub(super) struct Pass<'a> {
    pub(super) state: &'a State,
    pub(super) now: Timestamp,
    /// The moves in progress, including the moves that this pass began.
    pub(super) counts: MoveCounts<'a>,
    pub(super) searches: usize,
    pub(super) commands: Vec<Command>,
}

impl Pass<'_> {
    /// Whether no further move may begin in this pass.
    pub(super) fn is_over(&self) -> bool {
        self.is_out_of_searches() || self.counts.check_fleet().is_err()
    }

    pub(super) fn is_out_of_searches(&self) -> bool {
        self.searches >= MAX_SEARCHES
    }
}
