//! Marks the repositories of deleted tenants, and those that a change of the store leaves behind. An `undelete` removes the mark.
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
use crate::backup::{Ending, Repository};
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
    /// The mark for each tenant's repository in use. After a change of the store, the intent has neither its address nor its password.
    in_use: BTreeMap<TenantId, DeletionMark>,
    tasks: JoinSet<()>,
    turns: Arc<Semaphore>,
}

impl DeletionMarks {
    pub(super) fn new() -> Self {
        Self { begun: BTreeMap::new(), in_use: BTreeMap::new(), tasks: JoinSet::new(), turns: Arc::new(Semaphore::new(AT_ONCE)) }
    }

    pub(super) fn follow(&mut self, interpreter: &impl Interpreter, intent: &ReceivedIntent) {
        while self.tasks.try_join_next().is_some() {}
        let Some(key) = intent.key().filter(|_| !intent.is_kept()) else { return };
        let ended = Vec::from_iter(self.begun.extract_if(.., |id, _| !intent.deletion_marks().contains_key(id)));
        // A purged tenant has no intent for backups, and its mark stays.
        for (id, (mark, writing, _)) in ended.into_iter().filter(|(id, _)| intent.backup_of(*id).is_some()) {
            writing.abort();
            self.spawn(interpreter, key, id, mark, None);
        }
        for (id, mark) in intent.deletion_marks() {
            if !self.begun.contains_key(id)
                && let Some(writing) = self.spawn(interpreter, key, *id, mark.clone(), Some(Ending::Deleted))
            {
                self.begun.insert(*id, (mark.clone(), writing, Instant::now()));
            }
        }
        self.follow_stores(interpreter, key, intent);
    }

    /// The service records the repository in a new store together with its first backup.
    fn follow_stores(&mut self, interpreter: &impl Interpreter, key: &ClusterKey, intent: &ReceivedIntent) {
        self.in_use.retain(|id, _| intent.tenants().contains_key(id));
        for (id, backup) in intent.tenants().keys().filter_map(|id| Some((*id, intent.backup_of(*id)?.1))) {
            let (record, store) = (&backup.record, &backup.store);
            let own = record.repository.as_ref().filter(|it| it.store == store.name && record.extras.origin.is_none());
            let Some((repository, newest)) = own.zip(record.newest.as_ref()) else { continue };
            if self.in_use.get(&id).is_some_and(|known| (&known.store, &known.repository) == (store, repository)) {
                continue;
            }
            let (revision, may_create) = (backup.revision, record.inherits(newest));
            let mark = DeletionMark { store: store.clone(), repository: repository.clone(), revision, may_create };
            if let Some(left) = self.in_use.insert(id, mark).filter(|left| left.store.name != store.name) {
                self.spawn(interpreter, key, id, DeletionMark { revision, ..left }, Some(Ending::ContinuedIn(store.name.to_string())));
            }
        }
    }

    /// Whether the end of this tenant's purge should wait. After that, no later agent could write the mark.
    pub(super) fn is_awaited(&self, id: TenantId) -> bool {
        self.begun.get(&id).is_some_and(|(_, writing, began)| !writing.is_finished() && began.elapsed() < AWAITED_FOR)
    }

    /// Without an `ending`, removes the marks. Returns `None` if this cluster lacks the password.
    fn spawn(
        &mut self,
        interpreter: &impl Interpreter,
        key: &ClusterKey,
        id: TenantId,
        mark: DeletionMark,
        ending: Option<Ending>,
    ) -> Option<AbortHandle> {
        let password = open_password(key, id, mark.repository.copy_for(key.public())?)?;
        let (interpreter, turns) = (interpreter.clone(), Arc::clone(&self.turns));
        Some(self.tasks.spawn(async move {
            for _ in 0..ATTEMPTS {
                let turn = turns.acquire().await;
                let Err(error) = write(&interpreter, &mark, password.clone(), ending.as_ref()).await else { return };
                drop(turn);
                warn!(repository = mark.repository.name, ?ending, %error, "the repository cannot record whether its tenant has left it");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }))
    }
}

async fn write(interpreter: &impl Interpreter, mark: &DeletionMark, password: String, ending: Option<&Ending>) -> Result<(), Failed> {
    let credentials = interpreter.store_credentials(&mark.store).await?;
    let repository = Repository { location: mark.store.location_of(&mark.repository.name), password, credentials };
    match ending {
        Some(ending) => repository.mark(ending, mark.revision, mark.may_create).await,
        None => repository.remove_deletion_marks().await,
    }
}
