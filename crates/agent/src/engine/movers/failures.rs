//! Decides from a mover's failed rounds whether its trouble will pass.

use std::time::{Duration, Instant};

use roadstead_core::model::migration::Outlook;
use roadstead_mover::Outlook as OfRound;

/// An error that usually passes needs an operator if it occurs again after this time. A stopped tenant waits for this decision.
const PATIENCE: Duration = Duration::from_secs(1);

/// The failures since the last complete round.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// When the first error occurred that passes only once.
    first: Option<Instant>,
}

impl Failures {
    /// Records a failure, and returns the outlook to report.
    pub(super) fn add(&mut self, outlook: OfRound, now: Instant) -> Outlook {
        match outlook {
            OfRound::PassingOnce if now.duration_since(*self.first.get_or_insert(now)) >= PATIENCE => Outlook::NeedsOperator,
            OfRound::Passing | OfRound::PassingOnce => Outlook::MayPass,
            OfRound::NeedsOperator => Outlook::NeedsOperator,
            OfRound::Lasting => Outlook::Lasts,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_error_that_should_have_passed_needs_an_operator_when_it_returns() {
        let (mut failures, start) = (Failures::default(), Instant::now());
        let rounds = [(OfRound::PassingOnce, 0), (OfRound::PassingOnce, 100), (OfRound::Passing, 5_000), (OfRound::PassingOnce, 5_000)];
        let outlooks = rounds.map(|(outlook, ms)| failures.add(outlook, start + Duration::from_millis(ms)));
        assert_eq!(outlooks, [Outlook::MayPass, Outlook::MayPass, Outlook::MayPass, Outlook::NeedsOperator]);
    }
}
