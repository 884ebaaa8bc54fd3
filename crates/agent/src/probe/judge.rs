//! Decides whether NetworkPolicies are enforced, from the ports that could be reached. One attempt is not enough: enforcement begins some
//! time after a pod has started, and networks fail at times.

use roadstead_core::model::{Enforced, NetworkPolicies};

/// A policy counts as enforced after this many consecutive rounds in which the open port was reachable and the denied port was unreachable.
const ENFORCED_AFTER: u32 = 3;
/// A policy counts as not enforced if its denied port is still reachable after this many rounds. A round counts only if the open port was
/// reached.
const COUNTED_ROUNDS: u32 = 20;
/// After this many rounds the test ends, with or without a result.
const MAX_ROUNDS: u32 = 45;

/// The ports that were reached in one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reached {
    /// The port that both policies allow.
    pub(super) open: bool,
    /// The port to which the listener's policy denies ingress.
    pub(super) no_ingress: bool,
    /// The port to which the dialer's policy denies egress.
    pub(super) no_egress: bool,
}

/// The attempts to reach one of the denied ports.
#[derive(Clone, Copy, Debug, Default)]
struct DeniedPort {
    /// The number of rounds since the port was last reached, or since the network last failed.
    denied: u32,
    /// The last counted round in which the port was reached.
    reached_at: Option<u32>,
}

impl DeniedPort {
    fn record(&mut self, reached: bool, counted: u32) {
        if reached {
            *self = Self { denied: 0, reached_at: Some(counted) };
        } else {
            self.denied += 1;
        }
    }

    fn enforced(self, counted: u32) -> Enforced {
        if self.denied >= ENFORCED_AFTER {
            return Enforced::Yes;
        }
        let was_reached = self.reached_at.is_some_and(|at| counted >= COUNTED_ROUNDS && counted - at < ENFORCED_AFTER);
        if was_reached { Enforced::No } else { Enforced::Unknown }
    }
}

/// The results of all rounds so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Judge {
    rounds: u32,
    /// Rounds in which the open port was reached.
    counted: u32,
    ingress: DeniedPort,
    egress: DeniedPort,
}

impl Judge {
    /// Adds a round. Returns the result, or `None` if another round is necessary.
    pub(super) fn round(&mut self, reached: Reached) -> Option<NetworkPolicies> {
        self.rounds += 1;
        if reached.open {
            self.counted += 1;
            self.ingress.record(reached.no_ingress, self.counted);
            self.egress.record(reached.no_egress, self.counted);
        } else {
            // The network itself fails. This failure may also explain why a denied port was not reached in earlier rounds.
            (self.ingress.denied, self.egress.denied) = (0, 0);
        }
        let (ingress, egress) = (self.ingress.enforced(self.counted), self.egress.enforced(self.counted));
        if ingress != Enforced::Unknown && egress != Enforced::Unknown {
            return Some(NetworkPolicies { ingress, egress, why: String::new() });
        }
        (self.rounds >= MAX_ROUNDS).then(|| {
            let why =
                format!("the test pods reached each other in only {} of {} attempts on a port that is allowed", self.counted, self.rounds);
            NetworkPolicies { ingress, egress, why }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the result, and the number of rounds that were necessary.
    fn judged(of: impl Fn(u32) -> Reached) -> (NetworkPolicies, u32) {
        let mut judge = Judge::default();
        (1..).find_map(|round| judge.round(of(round)).map(|found| (found, round))).expect("the test ends")
    }

    fn all(round: u32, from: u32) -> Reached {
        Reached { open: true, no_ingress: round < from, no_egress: round < from }
    }

    #[test]
    fn a_policy_may_be_enforced_at_once_or_after_some_rounds() {
        assert_eq!(judged(|round| all(round, 1)).1, ENFORCED_AFTER);
        let (found, rounds) = judged(|round| all(round, 10));
        assert_eq!((found.ingress, found.egress, rounds), (Enforced::Yes, Enforced::Yes, 9 + ENFORCED_AFTER));
    }

    #[test]
    fn each_direction_is_judged_by_itself() {
        let (found, rounds) = judged(|_| Reached { open: true, no_ingress: true, no_egress: true });
        assert_eq!((found.ingress, found.egress, rounds), (Enforced::No, Enforced::No, COUNTED_ROUNDS));
        let (found, _) = judged(|_| Reached { open: true, no_ingress: false, no_egress: true });
        assert_eq!((found.ingress, found.egress), (Enforced::Yes, Enforced::No));
        let (found, _) = judged(|_| Reached { open: true, no_ingress: true, no_egress: false });
        assert_eq!((found.ingress, found.egress), (Enforced::No, Enforced::Yes));
    }

    #[test]
    fn a_failing_network_gives_no_result() {
        let (found, rounds) = judged(|_| Reached { open: false, no_ingress: false, no_egress: false });
        assert_eq!((found.ingress, found.egress, rounds), (Enforced::Unknown, Enforced::Unknown, MAX_ROUNDS));
        assert!(found.why.contains("0 of 45"), "{}", found.why);
        // The network fails after every second counted round.
        let (found, rounds) = judged(|round| Reached { open: round % 3 != 0, no_ingress: false, no_egress: true });
        assert_eq!((found.ingress, found.egress, rounds), (Enforced::Unknown, Enforced::No, MAX_ROUNDS));
    }

    #[test]
    fn a_policy_is_not_enforced_if_its_denied_port_is_reached_at_times() {
        let (found, _) = judged(|round| Reached { open: true, no_ingress: round % 3 == 0, no_egress: false });
        assert_eq!((found.ingress, found.egress), (Enforced::No, Enforced::Yes));
    }
}
