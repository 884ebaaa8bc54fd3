//! What earlier moves have shown about the start of a class: how long it takes, and where it has failed.

use serde::{Deserialize, Serialize};

use super::OBSTACLE_LASTS;
use crate::model::{Millis, Name, Timestamp};

/// Number of restarts that are kept for a class. With five values, up to two moves that a fault has delayed do not distort the median.
const KEPT_RESTARTS: usize = 5;

/// The last tenants of one class that have returned from one cluster, since a move of that class into the cluster last succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FailedStarts {
    V1 { earlier: Option<Name>, last: Name, time: Timestamp },
}

impl FailedStarts {
    /// The record after another tenant has returned.
    pub(crate) fn after(known: Option<&Self>, tenant: &Name, now: Timestamp) -> Self {
        let earlier = known.filter(|known| known.is_recent(now)).and_then(|Self::V1 { earlier, last, .. }| match last == tenant {
            true => earlier.clone(),
            false => Some(last.clone()),
        });
        Self::V1 { earlier, last: tenant.clone(), time: now }
    }

    pub(crate) fn is_recent(&self, now: Timestamp) -> bool {
        let Self::V1 { time, .. } = self;
        now.since(*time) < OBSTACLE_LASTS
    }
}

/// Durations of the restarts in the latest moves of a class's tenants, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Restarts(Vec<Millis>);

impl Restarts {
    /// Returns these restarts with `restart` added.
    pub(crate) fn with(&self, restart: Millis) -> Self {
        let kept = &self.0[self.0.len().saturating_sub(KEPT_RESTARTS - 1)..];
        Self([kept, &[restart]].concat())
    }

    pub(crate) fn median(&self) -> Option<Millis> {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_and_unusual_restarts_do_not_count() {
        let measured = [1, 1, 1, 1, 7, 900, 8, 900, 6].map(Millis);
        let restarts = measured.into_iter().fold(Restarts::default(), |restarts, restart| restarts.with(restart));
        assert_eq!(restarts.median(), Some(Millis(8)));
    }
}
