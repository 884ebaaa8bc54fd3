//! Finds out whether the cluster's network lets a gate connect to its application. Network policies and Services take effect some time
//! after they were written, and nothing reports when.

use std::time::Duration;

use tokio::task::JoinSet;

use crate::upstream::{Backend, Upstream};

#[derive(Default)]
pub(crate) struct Reach {
    is_proved: bool,
    attempts: JoinSet<bool>,
}

impl Reach {
    /// Connects to the application's addresses, unless one has accepted before, or an earlier attempt goes on. Open ports count only
    /// without an address for requests, because they often admit all clients, and then prove no policy.
    pub(crate) fn attempt<'a>(&mut self, requests: impl Iterator<Item = &'a String>, open_ports: impl Iterator<Item = &'a String>) {
        while let Some(ended) = self.attempts.try_join_next() {
            self.is_proved |= ended.unwrap_or_default();
        }
        if !self.is_proved && self.attempts.is_empty() {
            let addresses = Some(Vec::from_iter(requests)).filter(|all| !all.is_empty()).unwrap_or_else(|| open_ports.collect());
            for upstream in addresses.into_iter().map(|address| Upstream::new(Backend::Application(address.clone()))) {
                self.attempts.spawn(async move { upstream.answers().await });
            }
            self.is_proved = self.attempts.is_empty();
        }
    }

    /// Waits for the present attempts, but not longer than `limit`.
    pub(crate) async fn settle(&mut self, limit: Duration) {
        let settled = async {
            while !self.is_proved
                && let Some(ended) = self.attempts.join_next().await
            {
                self.is_proved = ended.unwrap_or_default();
            }
        };
        let _settled_or_not = tokio::time::timeout(limit, settled).await;
    }

    pub(crate) fn is_proved(&self) -> bool {
        self.is_proved
    }
}
