//! Marks the repositories of deleted tenants, and removes the mark after an `undelete`.
//!
//! A store that cannot be reached must not hold a deletion up for long, so the attempts go on after the tenant has left the intent. If all
//! fail, the recovery of a fleet brings the tenant back. If a removal fails, the tenant's next backup makes the mark void.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roadstead_core::model::TenantId;
use roadstead_seal::ClusterKey;
use roadstead_seal::repository::open_password;
use roadstead_wire::clone::DeletionMark;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tracing::warn;

use super::intent::ReceivedIntent;
use crate::backup::Repository;
use crate::interpreter::{Failed, Interpreter};

/// How many marks are written at a time. Each run of restic keeps a core busy for half a second.
const AT_ONCE: usize = 2;
/// The attempts cover an outage of the store of about an hour.
const ATTEMPTS: usize = 30;
const RETRY_AFTER: Duration = Duration::from_secs(120);
/// For how long the end of a purge waits for its mark.
const AWAITED_FOR: Duration = Duration::from_secs(30);

pub(super) struct DeletionMarks {
    /// The marks of the intent that are written, or being written.
    begun: BTreeMap<TenantId, (DeletionMark, AbortHandle, Instant)>,
    tasks: JoinSet<()>,
    turns: Arc<Semaphore>,
}

impl DeletionMarks {
    pub(super) fn new() -> Self {
        Self { begun: BTreeMap::new(), tasks: JoinSet::new(), turns: Arc::new(Semaphore::new(AT_ONCE)) }
    }

    pub(super) fn follow(&mut self, interpreter: &impl Interpreter, intent: &ReceivedIntent) {
        while self.tasks.try_join_next().is_some() {}
        let Some(key) = intent.key().filter(|_| !intent.is_kept()) else { return };
        let ended = Vec::from_iter(self.begun.extract_if(.., |id, _| !intent.deletion_marks().contains_key(id)));
        // A purged tenant has no intent for backups, and its mark stays.
        for (id, (mark, writing, _)) in ended.into_iter().filter(|(id, _)| intent.backup_of(*id).is_some()) {
            writing.abort();
            self.spawn(interpreter, key, id, mark, false);
        }
        for (id, mark) in intent.deletion_marks() {
            if !self.begun.contains_key(id)
                && let Some(writing) = self.spawn(interpreter, key, *id, mark.clone(), true)
            {
                self.begun.insert(*id, (mark.clone(), writing, Instant::now()));
            }
        }
    }

    /// Whether the end of this tenant's purge should wait. After that, no later agent could write the mark.
    pub(super) fn is_awaited(&self, id: TenantId) -> bool {
        self.begun.get(&id).is_some_and(|(_, writing, began)| !writing.is_finished() && began.elapsed() < AWAITED_FOR)
    }

    /// `None` if this cluster lacks the password.
    fn spawn(
        &mut self,
        interpreter: &impl Interpreter,
        key: &ClusterKey,
        id: TenantId,
        mark: DeletionMark,
        is_deleted: bool,
    ) -> Option<AbortHandle> {
        let password = open_password(key, id, mark.repository.copy_for(key.public())?)?;
        let (interpreter, turns) = (interpreter.clone(), Arc::clone(&self.turns));
        Some(self.tasks.spawn(async move {
            for _ in 0..ATTEMPTS {
                let turn = turns.acquire().await;
                let Err(error) = write(&interpreter, &mark, password.clone(), is_deleted).await else { return };
                drop(turn);
                warn!(repository = mark.repository.name, is_deleted, %error, "the repository cannot record whether its tenant is deleted");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }))
    }
}

async fn write(interpreter: &impl Interpreter, mark: &DeletionMark, password: String, is_deleted: bool) -> Result<(), Failed> {
    let credentials = interpreter.store_credentials(&mark.store).await?;
    let repository = Repository { location: mark.store.location_of(&mark.repository.name), password, credentials };
    if is_deleted { repository.mark_deleted(mark.revision, mark.may_create).await } else { repository.remove_deletion_marks().await }
}
