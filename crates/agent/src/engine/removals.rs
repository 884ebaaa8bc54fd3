//! Stores recent removals of tenants in the cluster, with their start times.
//!
//! [`roadstead_core::reconcile`] limits how many tenants are removed within a time window without an operator's approval. The limit applies
//! to the whole cluster: removals by other agents count, and so do removals before a restart of this agent. Therefore each removal is
//! stored before it begins.

use roadstead_core::model::TenantId;
use tracing::warn;

use crate::interpreter::{Interpreter, RecentRemovals};

/// The recent removals that are stored in the cluster, as this agent last read or wrote them.
#[derive(Debug)]
pub(super) struct StoredRemovals(RecentRemovals);

impl StoredRemovals {
    /// `stored` are the removals that were read from the cluster.
    pub(super) fn new(stored: RecentRemovals) -> Self {
        Self(stored)
    }

    pub(super) fn get(&self) -> &RecentRemovals {
        &self.0
    }

    /// Stores the removals that are about to begin. Returns `None` if all removals may begin. Otherwise returns the tenants whose removal
    /// must wait, because storing has failed or another agent has stored removals that this agent had not read.
    pub(super) async fn store<I: Interpreter>(&mut self, interpreter: &I, decided: &RecentRemovals) -> Option<Vec<TenantId>> {
        if self.unstored(decided).is_empty() {
            return None;
        }
        match interpreter.store_removals(decided).await {
            Ok(stored) => self.0 = stored,
            Err(error) => warn!(%error, "removals cannot be stored in the cluster; no new removal begins until they are stored"),
        }
        (self.0 != *decided).then(|| self.unstored(decided))
    }

    fn unstored(&self, decided: &RecentRemovals) -> Vec<TenantId> {
        decided.iter().filter(|(id, begun)| self.0.get(id) != Some(begun)).map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::Timestamp;

    use super::*;
    use crate::engine::tests::cluster::TestCluster;

    #[tokio::test]
    async fn a_removal_that_cannot_be_stored_does_not_begin() {
        let cluster = TestCluster::new(0, false);
        let removals = |ids: &[u64]| ids.iter().map(|id| (TenantId(*id), Timestamp(*id))).collect::<RecentRemovals>();
        let mut stored = StoredRemovals::new(removals(&[1]));
        cluster.log(|log| log.is_read_only = true);
        assert_eq!(stored.store(&cluster, &removals(&[1])).await, None, "nothing is new");
        assert_eq!(stored.store(&cluster, &removals(&[1, 2])).await, Some(vec![TenantId(2)]));
        assert_eq!(stored.get(), &removals(&[1]));
        cluster.log(|log| log.is_read_only = false);
        assert_eq!(stored.store(&cluster, &removals(&[1, 2])).await, None);
        assert_eq!((stored.get(), &cluster.log(|log| log.removals.clone())), (&removals(&[1, 2]), &removals(&[1, 2])));
    }
}
