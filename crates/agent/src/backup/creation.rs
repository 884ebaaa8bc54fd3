//! Creates repositories. `restic init` writes a key and then a configuration, and never accepts a folder that has only the key. So a
//! creation goes on when its backup is cancelled.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::Semaphore;
use tracing::info;

use super::restic::{Error, Repository};

/// The turn to create the repository at a location. Two creations at the same time would leave two keys that do not fit together.
fn turn_at(location: &str) -> Arc<Semaphore> {
    static TURNS: Mutex<BTreeMap<String, Weak<Semaphore>>> = Mutex::new(BTreeMap::new());
    let mut turns = TURNS.lock().unwrap_or_else(PoisonError::into_inner);
    turns.retain(|_, turn| turn.strong_count() > 0);
    let turn = turns.get(location).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(1)));
    turns.insert(location.to_owned(), Arc::downgrade(&turn));
    turn
}

impl Repository {
    /// Waits for a creation whose backup was cancelled. It deletes a key that restic may be about to read, and writes one that an
    /// erasure would miss.
    pub(super) async fn await_creation(&self) {
        drop(turn_at(&self.location).acquire().await);
    }

    /// Dropping the future does not end restic.
    pub(super) async fn create(&self) -> Result<(), Error> {
        let (repository, turn) = (self.clone(), turn_at(&self.location));
        let creation = async move {
            let (follows_another, _turn) = match turn.try_acquire() {
                Ok(turn) => (false, turn),
                Err(_) => (true, turn.acquire().await?),
            };
            if !follows_another || repository.restic().run(&["snapshots", "--no-lock"], &[]).await.is_err() {
                repository.restic().run(&["init"], &[]).await?;
                if let Err(why) = repository.quicken_key().await {
                    info!(?repository, %why, "a repository keeps the slow key that restic has made");
                }
            }
            Ok::<_, Error>(())
        };
        tokio::spawn(creation).await?
    }
}
