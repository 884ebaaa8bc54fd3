//! Prevents this agent from acting on an old intent after any agent of the cluster has acted on a newer intent.
//!
//! The cluster stores the newest generation that any agent has acted on. This agent stores the generation of a new intent before its first
//! action for that intent. [`roadstead_core::reconcile`] returns no actions for an intent whose generation is older than the stored
//! generation.

use roadstead_core::model::Revision;

use crate::interpreter::{Failed, Interpreter};

/// The generation that is stored in the cluster, as this agent last read or wrote it.
#[derive(Debug)]
pub(super) struct Fence {
    stored: Revision,
}

impl Fence {
    /// Reads the generation that is stored in the cluster.
    ///
    /// # Errors
    /// The generation cannot be read. The agent must not act.
    pub(super) async fn load<I: Interpreter>(interpreter: &I) -> Result<Self, Failed> {
        Ok(Self { stored: interpreter.load_generation().await? })
    }

    pub(super) fn generation(&self) -> Revision {
        self.stored
    }

    /// Whether this generation or a newer one is stored. Until then, a report about the intent is not reliable, because another agent that
    /// replaces this agent may act on an older intent.
    pub(super) fn covers(&self, generation: Revision) -> bool {
        generation <= self.stored
    }

    /// Stores the generation of an intent in the cluster if this generation is newer than the stored generation.
    ///
    /// # Errors
    /// The generation cannot be stored. The agent must not act on the intent.
    pub(super) async fn raise<I: Interpreter>(&mut self, interpreter: &I, generation: Revision) -> Result<(), Failed> {
        if !self.covers(generation) {
            interpreter.store_generation(generation).await?;
            self.stored = generation;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::cluster::{TestCluster, failure, revision};

    #[tokio::test]
    async fn a_generation_covers_older_intents_once_it_is_stored_in_the_cluster() {
        let cluster = TestCluster::new(7, false);
        let mut fence = Fence::load(&cluster).await.unwrap();
        assert!(fence.covers(revision(7)) && !fence.covers(revision(8)));
        cluster.log(|log| log.is_read_only = true);
        assert_eq!(fence.raise(&cluster, revision(8)).await, Err(failure()));
        assert!(!fence.covers(revision(8)), "the new generation is not stored");
        cluster.log(|log| log.is_read_only = false);
        fence.raise(&cluster, revision(8)).await.unwrap();
        fence.raise(&cluster, revision(6)).await.unwrap();
        assert_eq!(
            (fence.generation(), cluster.log(|log| log.generation)),
            (revision(8), revision(8)),
            "the stored generation never decreases"
        );
    }
}
