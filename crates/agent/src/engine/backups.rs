//! Gives tenants their turns for backups and restores, and keeps the results until the intent shows them.
//!
//! The schedule needs no placement service. Only deleting old backups does.

mod pace;
mod task;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::{discriminant, take};
use std::time::Duration;

use prost::Message;
use roadstead_api::v1;
use roadstead_core::model::backup::{BackupIntent, Cause, Consistency, News, Repository, RestoreStage};
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::{Epoch, Revision, Role, TenantId, Timestamp};
use roadstead_core::reconcile::backup::{RESTORES_AT_ONCE, Work, failed_stop, next};
use roadstead_core::reconcile::{Condition, Step, TenantSeen};
use roadstead_seal::ClusterKey;
use roadstead_seal::repository::{create, seal_password};
use roadstead_wire::backup_agents::{MAX_NEWS, wire_news};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::pace::{Pace, UNDER_WAY};
pub(super) use self::task::list;
use self::task::{Task, Update, password};
use super::intent::ReceivedIntent;
use crate::backup::{Phase, Turn};
use crate::interpreter::{DesiredTenant, Interpreter};

/// The pause after a failure, for backups and for restores. A new request ends it.
const RETRY_AFTER: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(10)];
/// The pause after a backup that has held a lock in vain, or waited for a cloud's snapshots. Google allows six of a disk in an hour.
const RETRY_AFTER_WAIT: Duration = Duration::from_secs(600);
/// For how long the schedule waits for a restored tenant to start. A backup would end the holders that keep its disks attached.
const START_WITHIN: Duration = Duration::from_secs(300);
/// A report takes no further news above this size, because the end of a restore carries secrets.
const MAX_REPORT_BYTES: usize = 256 << 10;

pub(super) struct Backups {
    tenants: BTreeMap<TenantId, Known>,
    updates: (mpsc::UnboundedSender<Update>, mpsc::UnboundedReceiver<Update>),
    /// The sleepers that have woken since their last backup. The placement service may not have noticed it.
    woken: BTreeSet<TenantId>,
    pace: Pace,
    has_turn: bool,
    /// Whether [`Self::active`] has changed.
    has_changed: bool,
}

/// What the agent remembers of a tenant within one epoch.
#[derive(Default)]
struct Known {
    epoch: Epoch,
    running: Option<Running>,
    /// The repository in another store. It is reported with its first backup, so a wrong store leaves the old backups in use.
    successor: Option<Repository>,
    /// At most one piece of each kind.
    unconfirmed: Vec<News>,
    /// The work that has failed last, its revision, and when it may be tried again.
    failed: Option<(Work, Revision, Instant)>,
    /// Whether a backup has been overdue since the cluster fell behind its schedules.
    is_late: bool,
    /// Whether the last search has found work, even if that work could not begin.
    is_due: bool,
    /// The restore for which the tenant stops, and when the class expects the end of that stop.
    stop_due: Option<(Revision, Timestamp)>,
    /// When a restore has written the volumes.
    restored: Option<Instant>,
    /// Whether this agent has seen the end of the last backup. An earlier agent or an ended task may have made one without reporting it.
    knows_last: bool,
}

/// Dropping this value ends the work.
struct Running {
    work: Work,
    revision: Revision,
    intent: watch::Sender<BackupIntent>,
    turn: Turn,
    began: Instant,
    handle: JoinHandle<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.handle.abort();
    }
}

/// Restores have turns of their own, because customers wait for them.
fn lane(work: Work) -> usize {
    usize::from(matches!(work, Work::Restore(..)))
}

impl Backups {
    pub(super) fn new() -> Self {
        let (tenants, woken, pace) = Default::default();
        Self { tenants, woken, pace, updates: mpsc::unbounded_channel(), has_turn: false, has_changed: false }
    }

    /// Ends the work that a new intent does not want. Must be called before any action for that intent.
    pub(super) fn follow(&mut self, intent: &ReceivedIntent) {
        self.has_turn = true;
        self.tenants.retain(|id, known| {
            let Some((tenant, backup, _)) = intent.backup_of(*id).filter(|it| it.0.intent.epoch == known.epoch) else { return false };
            known.running.take_if(|running| {
                !running.work.is_wanted(running.revision, &tenant.intent, backup) || running.intent.borrow().store != backup.store
            });
            known.successor.take_if(|new| new.store != backup.store.name || !backup.record.lacks(&News::Repository(new.clone())));
            known.running.iter().for_each(|running| drop(running.intent.send_replace(backup.clone())));
            known.unconfirmed.retain(|news| match news {
                News::Repository(new) if new.store != backup.store.name => false,
                News::Key(_, copy) if !backup.locked_out.contains(&copy.key) => false,
                News::Made(name, _) if known.successor.as_ref().is_some_and(|new| new.name == *name) => true,
                news => backup.record.lacks(news),
            });
            true
        });
    }

    /// Must be called after every decision about sleep.
    pub(super) fn note_wakings(&mut self, tenants: &BTreeMap<TenantId, DesiredTenant>) {
        self.woken.retain(|id| tenants.contains_key(id));
        self.woken.extend(tenants.iter().filter(|(_, tenant)| tenant.intent.wakes()).map(|(id, _)| *id));
    }

    pub(super) fn give_turn(&mut self) {
        self.has_turn = true;
    }

    /// Whether [`Self::begin`] may find something new.
    pub(super) fn take_turn(&mut self) -> bool {
        take(&mut self.has_turn)
    }

    pub(super) fn take_changed(&mut self) -> bool {
        take(&mut self.has_changed)
    }

    /// Begins the work that is due for tenants whose state is known.
    pub(super) fn begin<'a>(
        &mut self,
        interpreter: &impl Interpreter,
        intent: &ReceivedIntent,
        tenants: impl Iterator<Item = (TenantId, &'a TenantSeen, &'a Step)>,
        now: Timestamp,
    ) {
        let (Some(key), mut due) = (intent.key(), Vec::new()) else { return };
        let at_once = [pace::turns(interpreter.ready_nodes()), RESTORES_AT_ONCE];
        let running = intent.tenants().values().filter(|it| it.intent.should_run() && !it.intent.sleeps());
        self.pace.judge(running.filter_map(|it| Some(intent.backup_of(it.intent.id)?.1.policy.as_ref()?.every)), at_once[0]);
        for (id, seen, step) in tenants {
            let Some((tenant, backup, priority)) = intent.backup_of(id) else { continue };
            let known = self.tenants.entry(id).or_insert_with(|| Known { epoch: tenant.intent.epoch, ..Known::default() });
            known.share_password(key, &tenant.intent, backup);
            known.watch_stop(tenant, backup, seen, now);
            let backup = known.updated(backup);
            let newest = backup.record.newest.as_ref();
            let is_overdue = newest.zip(backup.policy.as_ref()).is_some_and(|(last, it)| now.since(last.time).0 > it.every.0 / 4 * 5);
            known.is_late = self.pace.shortfall().is_some() && (known.is_late || is_overdue && tenant.intent.role == Role::Run);
            let work = next(&tenant.intent, &backup, (newest, self.woken.contains(&id)), (seen, step), now);
            known.is_due = work.is_some();
            let Some(work) = work.filter(|work| known.may_begin(*work, key, &backup)) else { continue };
            // Failed work goes last, so that a broken store does not take every turn.
            let (is_scheduled, priority) = (
                matches!(work, Work::BackUp(Cause::Scheduled, _) | Work::Verify(Cause::Scheduled)),
                if lane(work) == 0 { 0 } else { priority },
            );
            let is_starting = matches!(step.condition, Condition::Progressing(_));
            if is_scheduled && is_starting && known.restored.is_some_and(|at| at.elapsed() < START_WITHIN) {
                continue;
            }
            due.push((
                (known.failed.map(|it| it.2), is_scheduled, Reverse(priority), newest.map(|it| it.time)),
                work,
                tenant,
                backup,
                seen,
            ));
        }
        due.sort_by_key(|it| it.0);
        // A quarter of the turns is first offered to new work. Otherwise no snapshot would be ordered while the finished ones are read.
        let (mut free, mut under_way) = self.resume(at_once, at_once[0] - at_once[0] / 4);
        let has_restores = free[1] < at_once[1] || due.iter().any(|it| lane(it.1) == 1);
        for ((_, is_scheduled, ..), work, tenant, backup, seen) in due {
            // Customers wait for restores, so the schedule gets one turn only, and none before the interval has passed.
            let is_early =
                backup.record.newest.as_ref().zip(backup.policy.as_ref()).is_some_and(|(last, it)| now.since(last.time) < it.every);
            if is_scheduled && has_restores && (is_early || free[0] < at_once[0]) {
                continue;
            }
            let has_room = lane(work) == 1 || under_way < if is_scheduled { UNDER_WAY } else { 2 * UNDER_WAY };
            let Some(left) = free[lane(work)].checked_sub(1).filter(|_| has_room) else { continue };
            let backup = backup.into_owned();
            let ((sender, receiver), declared) = (watch::channel(backup.clone()), intent.declared(&tenant.intent));
            let known = self.tenants.entry(tenant.intent.id).or_default();
            let turn = Turn::default();
            let task = Task {
                turn: turn.clone(),
                began: now,
                knows_last: take(&mut known.knows_last),
                tenant: tenant.clone(),
                seen: seen.clone(),
                backup: backup.clone(),
                later: receiver,
                declared,
                key: key.clone(),
                credentials: intent.credentials.clone(),
                updates: self.updates.0.clone(),
            };
            let handle = tokio::spawn(task.run(interpreter.clone(), work));
            known.running = Some(Running { work, revision: backup.revision, intent: sender, turn, began: Instant::now(), handle });
            (free[lane(work)], under_way, self.has_changed) = (left, under_way + 1, true);
        }
        self.resume(at_once, at_once[0]);
    }

    /// Gives free turns to the backups whose wait is over, until `most` of these work. Returns the turns that are left in each lane, and
    /// how much work is under way.
    fn resume(&self, mut free: [usize; 2], mut most: usize) -> ([usize; 2], usize) {
        let mut all: Vec<_> = self.tenants.values().flat_map(|known| &known.running).map(|it| (it.turn.phase(), it)).collect();
        all.sort_by_key(|(phase, running)| (*phase != Phase::Works, running.began));
        for (phase, running) in all.iter().filter(|(phase, _)| *phase != Phase::Waits) {
            let Some(left) = free[lane(running.work)].checked_sub(1).filter(|_| *phase == Phase::Works || most > 0) else { continue };
            free[lane(running.work)] = left;
            if *phase == Phase::Asks {
                running.turn.give();
            }
            most = most.saturating_sub(usize::from(*phase == Phase::Asks || !running.turn.waited().is_zero()));
        }
        (free, all.len())
    }

    /// Waits until a task reports, and takes all reports that have arrived. Each call is followed by a search through all tenants.
    pub(super) async fn changed(&mut self) {
        let mut next = self.updates.1.recv().await;
        while let Some(update) = next {
            self.record(update);
            next = self.updates.1.try_recv().ok();
        }
    }

    fn record(&mut self, (id, task, news): Update) {
        let Some(known) = self.tenants.get_mut(&id) else { return };
        let Some(running) = known.running.as_ref().filter(|running| running.handle.id() == task) else { return };
        if news.is_empty() {
            (known.running, self.has_turn, self.has_changed) = (None, true, true);
            return;
        }
        for news in news {
            let has_failed = matches!(news, News::Failed(..) | News::Stage(.., Err(_)));
            let pause = if running.turn.waited().is_zero() { RETRY_AFTER[lane(running.work)] } else { RETRY_AFTER_WAIT };
            known.failed = has_failed.then(|| (running.work, running.revision, Instant::now() + pause));
            known.restored = matches!(news, News::Stage(_, RestoreStage::Write, Ok(_))).then(Instant::now);
            known.unconfirmed.retain(|old| discriminant(old) != discriminant(&news) && !matches!(old, News::Failed(..)));
            if matches!(news, News::Made(..)) && !known.unconfirmed.iter().any(|old| matches!(old, News::Repository(_))) {
                known.unconfirmed.extend(known.successor.clone().map(News::Repository));
            }
            if let (News::Made(..), Work::BackUp(_, consistency)) = (&news, running.work) {
                known.knows_last = true;
                self.pace.record(running.began.elapsed(), running.turn.waited());
                if consistency == Consistency::Stopped {
                    self.woken.remove(&id);
                }
            }
            known.unconfirmed.push(news);
        }
    }

    /// Why a tenant's backups are late, if the cluster cannot keep its schedules.
    pub(super) fn lateness(&self, id: TenantId) -> Option<&str> {
        self.pace.shortfall().filter(|_| self.tenants.get(&id).is_some_and(|known| known.is_late))
    }

    pub(super) fn is_active(&self, id: TenantId) -> bool {
        self.tenants.get(&id).is_some_and(|known| known.running.is_some())
    }

    /// Whether the tenant has no work and no news.
    pub(super) fn is_idle(&self, id: TenantId) -> bool {
        self.tenants.get(&id).is_none_or(|known| !known.is_due && known.running.is_none() && known.unconfirmed.is_empty())
    }

    /// The tenants whose volumes are in use.
    pub(super) fn active(&self) -> impl Iterator<Item = (TenantId, Revision)> {
        self.tenants.iter().filter_map(|(id, known)| Some((*id, known.running.as_ref()?.revision)))
    }

    pub(super) fn report(&self) -> Vec<v1::BackupNews> {
        let all =
            self.tenants.iter().flat_map(|(id, known)| known.unconfirmed.iter().map(|news| wire_news(*id, known.epoch, news.clone())));
        let mut bytes = 0;
        let fits = |news: &v1::BackupNews| {
            let before = bytes;
            bytes += news.encoded_len();
            before < MAX_REPORT_BYTES
        };
        all.take(MAX_NEWS).take_while(fits).collect()
    }
}

impl Known {
    fn may_begin(&self, work: Work, key: &ClusterKey, backup: &BackupIntent) -> bool {
        let has_password =
            backup.record.repository.as_ref().is_some_and(|it| it.store == backup.store.name && it.copy_for(key.public()).is_some());
        let rests = self.failed.is_some_and(|(what, at, until)| (what, at) == (work, backup.revision) && Instant::now() < until);
        let awaits = |news: &News| matches!(news, News::Stage(..) | News::Erased(_));
        has_password && !rests && self.running.is_none() && !self.unconfirmed.iter().any(awaits)
    }

    fn watch_stop(&mut self, tenant: &DesiredTenant, backup: &BackupIntent, seen: &TenantSeen, now: Timestamp) {
        let Some(restore) = backup.record.restoring().filter(|it| it.stage == RestoreStage::Save) else { return };
        let longest = tenant.rendered.as_ref().ok().and_then(|rendered| rendered.longest_stop()).unwrap_or_default();
        self.stop_due.take_if(|(id, _)| *id != restore.id);
        let (_, due) = *self.stop_due.get_or_insert((restore.id, now.after(longest)));
        if self.running.is_none() && !self.unconfirmed.iter().any(|news| matches!(news, News::Stage(..))) {
            self.unconfirmed.extend(failed_stop(&backup.record, seen, now.since(due)));
        }
    }

    /// The intent with what the placement service has not recorded yet.
    fn updated<'a>(&self, backup: &'a BackupIntent) -> Cow<'a, BackupIntent> {
        let mut backup = Cow::Borrowed(backup);
        if let Some(new) = &self.successor {
            let record = &mut backup.to_mut().record;
            (record.repository, record.newest) = (Some(new.clone()), None);
        }
        for news in &self.unconfirmed {
            match news {
                News::Made(_, point) if backup.record.restoring().is_none() => backup.to_mut().record.newest = Some(point.clone()),
                News::Verified(verified) => backup.to_mut().record.extras.verified = Some(verified.clone()),
                News::Made(..) | News::Repository(_) | News::Key(..) | News::Failed(..) | News::Stage(..) | News::Erased(_) => {}
            }
        }
        backup
    }

    /// Encrypts the password for a cluster to which the tenant moves, or proposes a repository if the tenant needs one.
    fn share_password(&mut self, key: &ClusterKey, tenant: &TenantIntent, backup: &BackupIntent) -> Option<()> {
        if self.unconfirmed.iter().any(|news| matches!(news, News::Repository(_) | News::Key(..))) {
            return None;
        }
        let present = backup.record.repository.as_ref();
        if let Some((present, other)) = present.zip(backup.locked_out.first())
            && let Some(password) = password(key, tenant.id, present)
        {
            self.unconfirmed.push(News::Key(present.name.clone(), seal_password(*other, tenant.id, &password).ok()?));
        } else if self.successor.is_none() && present.is_none_or(|it| it.store != backup.store.name) {
            let (name, password) = create(&tenant.name, backup.store.recovery_key)?;
            let new = Repository {
                store: backup.store.name.clone(),
                name,
                copies: vec![seal_password(key.public(), tenant.id, &password).ok()?],
            };
            match backup.record.newest {
                Some(_) => self.successor = Some(new),
                None => self.unconfirmed.push(News::Repository(new)),
            }
        }
        Some(())
    }
}
