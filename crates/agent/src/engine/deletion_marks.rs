//! Marks the repositories of deleted tenants, and those that a change of the store leaves behind. An `undelete` removes the mark.
//!
//! A store that cannot be reached must not hold a deletion up for long, so the attempts go on after the tenant has left the intent. If all
//! fail, the recovery of a fleet brings the tenant back. If a removal fails, the tenant's next backup makes the mark void.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roadstead_core::model::TenantId;
use roadstead_seal::ClusterKey;
use roadstead_seal::repository::open_password;
use roadstead_wire::clone::DeletionMark;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tracing::warn;

use super::given_credentials::GivenCredentials;
use super::intent::ReceivedIntent;
use crate::backup::{Ending, Repository};
use crate::interpreter::{Failed, Interpreter};

/// How many marks are written at a time, for deletions and for changes of the store. With its own key, restic keeps a core busy for half a second.
const AT_ONCE: [usize; 2] = [2, 1];
/// The attempts cover an outage of the store of about an hour.
const ATTEMPTS: usize = 30;
const RETRY_AFTER: Duration = Duration::from_secs(120);
/// For how long the end of a purge waits for its mark.
const AWAITED_FOR: Duration = Duration::from_secs(30);

/// The task that writes or removes one mark.
struct Writing {
    mark: DeletionMark,
    task: AbortHandle,
    began: Instant,
    /// Whether the last attempt has failed.
    has_failed: Arc<AtomicBool>,
}

impl Writing {
    fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}

pub(super) struct DeletionMarks {
    /// The marks of the intent that are written, or being written.
    begun: BTreeMap<TenantId, Writing>,
    /// Likewise, for the repositories that tenants have left for another store.
    left: BTreeMap<TenantId, Writing>,
    tasks: JoinSet<()>,
    turns: [Arc<Semaphore>; 2],
}

impl DeletionMarks {
    pub(super) fn new() -> Self {
        Self {
            begun: BTreeMap::new(),
            left: BTreeMap::new(),
            tasks: JoinSet::new(),
            turns: AT_ONCE.map(|turns| Arc::new(Semaphore::new(turns))),
        }
    }

    pub(super) fn follow(&mut self, interpreter: &impl Interpreter, intent: &ReceivedIntent) {
        while self.tasks.try_join_next().is_some() {}
        let Some(keys) = intent.key().filter(|_| !intent.is_kept()).zip(Some(&intent.credentials)) else { return };
        let ended = Vec::from_iter(self.begun.extract_if(.., |id, _| !intent.deletion_marks().contains_key(id)));
        // A purged tenant has no intent for backups, and its mark stays.
        for (id, writing) in ended.into_iter().filter(|(id, _)| intent.backup_of(*id).is_some()) {
            writing.task.abort();
            self.spawn(interpreter, keys, id, &writing.mark, None);
        }
        for (id, mark) in intent.deletion_marks() {
            if !self.begun.contains_key(id)
                && let Some(writing) = self.spawn(interpreter, keys, *id, mark, Some(Ending::Deleted))
            {
                self.begun.insert(*id, writing);
            }
        }
        // An outage is a usual reason to change the store, so the attempts begin again for as long as the intent has the mark.
        self.left.retain(|id, writing| {
            let is_wanted = intent.left_repositories().get(id).is_some_and(|mark| mark.repository.name == writing.mark.repository.name);
            is_wanted && !(writing.has_failed() && writing.task.is_finished())
        });
        for (id, mark) in intent.left_repositories() {
            if !self.left.contains_key(id)
                && let Some(store) = &mark.continued_in
                && let Some(writing) = self.spawn(interpreter, keys, *id, mark, Some(Ending::ContinuedIn(store.clone())))
            {
                self.left.insert(*id, writing);
            }
        }
    }

    /// Whether the end of this tenant's purge should wait. After that, no later agent could write the mark.
    pub(super) fn is_awaited(&self, id: TenantId) -> bool {
        self.begun.get(&id).is_some_and(|writing| !writing.task.is_finished() && writing.began.elapsed() < AWAITED_FOR)
    }

    /// The mark of a tenant's earlier repository, if it could not be written.
    pub(super) fn unwritten(&self, id: TenantId) -> Option<&DeletionMark> {
        self.left.get(&id).filter(|writing| writing.has_failed()).map(|writing| &writing.mark)
    }

    /// Without an `ending`, removes the marks. Returns `None` if this cluster lacks the password.
    fn spawn(
        &mut self,
        interpreter: &impl Interpreter,
        (key, given): (&ClusterKey, &GivenCredentials),
        id: TenantId,
        mark: &DeletionMark,
        ending: Option<Ending>,
    ) -> Option<Writing> {
        let password = open_password(key, id, mark.repository.copy_for(key.public())?)?;
        // A lost store has a mark for each of its tenants, which must not take the turns of deletions.
        let turns = Arc::clone(&self.turns[usize::from(mark.continued_in.is_some())]);
        let (interpreter, has_failed) = (interpreter.clone(), Arc::new(AtomicBool::new(false)));
        let (given, wanted, failed) = (given.clone(), mark.clone(), Arc::clone(&has_failed));
        let task = self.tasks.spawn(async move {
            for _ in 0..ATTEMPTS {
                let turn = turns.acquire().await;
                let result = write(&interpreter, &given, &wanted, password.clone(), ending.as_ref()).await;
                failed.store(result.is_err(), Ordering::Relaxed);
                let Err(error) = result else { return };
                drop(turn);
                warn!(repository = wanted.repository.name, ?ending, %error, "the repository cannot record whether its tenant has left it");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        });
        Some(Writing { mark: mark.clone(), task, began: Instant::now(), has_failed })
    }
}

async fn write(
    interpreter: &impl Interpreter,
    given: &GivenCredentials,
    mark: &DeletionMark,
    password: String,
    ending: Option<&Ending>,
) -> Result<(), Failed> {
    let credentials = given.of(&mark.store, interpreter).await?;
    let repository = Repository { location: mark.store.location_of(&mark.repository.name), password, credentials };
    interpreter.mark_repository(repository, mark, ending).await
}
