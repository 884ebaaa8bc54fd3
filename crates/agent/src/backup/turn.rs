//! A backup's right to use the cluster's nodes. It gives that right back while it only waits for a cloud.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// A shorter wait keeps the turn.
const SHORT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Works,
    Waits,
    /// It goes on after [`Turn::give`].
    Asks,
}

/// Clones are the same turn. It knows its phase, and for how long it was given back.
#[derive(Clone, Default)]
pub struct Turn(watch::Sender<(Phase, Duration)>);

impl Turn {
    /// Waits for a future, and then for the turn.
    pub(crate) async fn give_back_during<T>(&self, wait: impl Future<Output = T>) -> T {
        let mut wait = std::pin::pin!(wait);
        if let Ok(result) = timeout(SHORT, &mut wait).await {
            return result;
        }
        let began = Instant::now();
        self.0.send_modify(|it| it.0 = Phase::Waits);
        let result = wait.await;
        self.0.send_modify(|it| it.0 = Phase::Asks);
        let _never_closed = self.0.subscribe().wait_for(|it| it.0 == Phase::Works).await.is_ok();
        self.0.send_modify(|it| it.1 += began.elapsed());
        result
    }

    /// Waits with the turn, because a hook may hold the tenant's writes back. Only a long wait in vain counts as one.
    pub(crate) async fn keep_during<E>(&self, wait: impl Future<Output = Result<(), E>>) -> Result<(), E> {
        let (began, result) = (Instant::now(), wait.await);
        if result.is_err() && began.elapsed() >= SHORT {
            self.0.send_modify(|it| it.1 += began.elapsed());
        }
        result
    }

    pub(crate) fn give(&self) {
        self.0.send_modify(|it| it.0 = Phase::Works);
    }

    pub(crate) fn phase(&self) -> Phase {
        self.0.borrow().0
    }

    pub(crate) fn waited(&self) -> Duration {
        self.0.borrow().1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wait_with_the_turn_counts_only_if_it_is_long_and_in_vain() {
        for (took, result, waited) in [(SHORT, Err(()), SHORT), (SHORT, Ok(()), Duration::ZERO), (SHORT / 2, Err(()), Duration::ZERO)] {
            let turn = Turn::default();
            let wait = async {
                tokio::time::sleep(took).await;
                result
            };
            assert_eq!((turn.keep_during(wait).await, turn.waited(), turn.phase()), (result, waited, Phase::Works));
        }
    }
}
