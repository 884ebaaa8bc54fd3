//! The backup store, and a simulated agent's backups and restores of tenants. [`next`] and [`Work::is_wanted`] decide what the agent does.
//!
//! A job takes several steps, so that faults can interrupt it. Passwords, secrets, verification and erasure are not modelled.
//! Backups have a calendar of their own, in which a simulated second is a day. An expired backup is only marked.

use std::collections::BTreeMap;
use std::mem::discriminant;

use roadstead_core::model::backup::{BackupCommand, BackupIntent, BackupReport, Cause, Consistency, News, Point, Repository, RestoreStage};
use roadstead_core::model::intent::{ClusterIntent, Refill, TenantIntent};
use roadstead_core::model::{Ask, Epoch, Millis, Revision, TenantId, Timestamp};
use roadstead_core::reconcile::backup::{Work, next};
use roadstead_core::reconcile::{NamespaceSeen, Step, TenantSeen};

use crate::cluster::{Cluster, Data, Namespace, RestoreNote};
use crate::planted::PlantedFault;

pub type BackupIntents = BTreeMap<TenantId, BackupIntent>;
/// All complete backups, by the name of their repository.
pub type Store = BTreeMap<String, BTreeMap<Point, Backup>>;

#[derive(Clone, Debug)]
pub struct Backup {
    pub data: Data,
    /// Whether the backup has all volumes, and none of them was receiving data. Agents restore no other backups.
    pub is_intact: bool,
    /// The right [`date`] of its start.
    pub began: Timestamp,
    /// How many backups its repository had before it.
    pub number: usize,
    /// `keep.hourly` of the policy under which it was made.
    pub hourly: u32,
    pub is_expired: bool,
}

/// How many milliseconds of the backups' calendar pass in a simulated one.
pub const CALENDAR_SPEED: u64 = 86_400;
/// The calendar begins after the replicas' wall clock, which would otherwise take every backup for a backdated one. These are 84 years, after
/// which weekdays and leap years repeat.
const CALENDAR_START_MS: u64 = 30_681 * 86_400_000;
/// How far a wrong clock is off: 100 days.
const CLOCK_ERROR: Millis = Millis::from_secs(100 * 86_400);
/// Clocks are wrong in these simulated milliseconds.
const WRONG_CLOCKS: std::ops::Range<u64> = 12_000..15_000;

/// The right date in the backups' calendar.
#[must_use]
pub fn date(now: Timestamp) -> Timestamp {
    Timestamp(CALENDAR_START_MS + now.0 * CALENDAR_SPEED).after(CLOCK_ERROR)
}

/// What an agent's clock shows. It is ahead for some tenants, and behind for others. No rule can notice a clock that is behind from a
/// repository's first backup on.
fn agent_date(id: TenantId, has_backup: bool, now: Timestamp) -> Timestamp {
    match id.0 % 3 {
        0 if WRONG_CLOCKS.contains(&now.0) => date(now).after(CLOCK_ERROR),
        1 if WRONG_CLOCKS.contains(&now.0) && has_backup => Timestamp(date(now).0 - CLOCK_ERROR.0),
        _ => date(now),
    }
}

/// What an agent keeps in memory about backups.
#[derive(Clone, Debug, Default)]
pub struct Backups {
    intents: BackupIntents,
    tenants: BTreeMap<TenantId, Progress>,
}

/// The work on one tenant within one epoch.
#[derive(Clone, Debug, Default)]
struct Progress {
    epoch: Epoch,
    job: Option<Job>,
    /// News that the intent does not show yet; at most one piece of each kind.
    unconfirmed: Vec<News>,
}

/// One backup, or one stage of a restore, with the intents and the observation from its start.
#[derive(Clone, Debug)]
struct Job {
    work: Work,
    tenant: TenantIntent,
    backup: BackupIntent,
    seen: TenantSeen,
    repository: String,
    began: Timestamp,
    /// The start by the agent's clock.
    dated: Timestamp,
    /// Data that the job has read, but not yet committed to the store.
    upload: Option<Backup>,
    write_steps: usize,
}

/// What one step of a job works with.
pub struct Surroundings<'a> {
    pub cluster: &'a mut Cluster,
    pub store: &'a mut Store,
    /// The generation of the agent's intent.
    pub generation: Revision,
    pub store_fails: bool,
    pub planted: Option<PlantedFault>,
}

impl Backups {
    /// Ends the jobs that a new intent does not want, and drops the news that the intent shows.
    pub fn follow(&mut self, intent: &ClusterIntent, backups: BackupIntents) {
        self.tenants.retain(|id, progress| {
            let tenant = intent.tenants.iter().find(|tenant| (tenant.id, tenant.epoch) == (*id, progress.epoch));
            let Some((tenant, backup)) = tenant.zip(backups.get(id)) else { return false };
            progress.job.take_if(|job| !job.work.is_wanted(job.backup.revision, tenant, backup));
            progress.unconfirmed.retain(|news| backup.record.lacks(news));
            true
        });
        self.intents = backups;
    }

    /// Begins the job that is due for a tenant, or proposes a repository.
    pub fn begin(&mut self, tenant: &TenantIntent, seen: &TenantSeen, step: &Step, now: Timestamp) {
        let Some(backup) = self.intents.get(&tenant.id) else { return };
        let progress = self.tenants.entry(tenant.id).or_insert_with(|| Progress { epoch: tenant.epoch, ..Progress::default() });
        if progress.job.is_some() || progress.unconfirmed.iter().any(|news| matches!(news, News::Stage(..) | News::Repository(_))) {
            return;
        }
        let Some(repository) = &backup.record.repository else {
            let name = format!("{}.{}", tenant.name, now.0);
            return progress.unconfirmed.push(News::Repository(Repository { store: backup.store.name.clone(), name, copies: Vec::new() }));
        };
        let made = progress.unconfirmed.iter().find_map(|news| if let News::Made(_, point) = news { Some(point) } else { None });
        let newest = made.or(backup.record.newest.as_ref());
        let dated = agent_date(tenant.id, newest.is_some(), now);
        progress.job = next(tenant, backup, (newest, false), (seen, step), dated).map(|work| {
            let repository = repository.name.clone();
            Job {
                work,
                tenant: tenant.clone(),
                backup: backup.clone(),
                seen: seen.clone(),
                repository,
                began: now,
                dated,
                upload: None,
                write_steps: 0,
            }
        });
    }

    pub fn intents(&self) -> impl Iterator<Item = &BackupIntent> {
        self.intents.values()
    }

    #[must_use]
    pub fn jobs(&self) -> Vec<(TenantId, Work)> {
        self.tenants.iter().filter_map(|(id, progress)| Some((*id, progress.job.as_ref()?.work))).collect()
    }

    /// Carries out one step of a tenant's job. Returns the news if the job has ended.
    pub fn advance(&mut self, id: TenantId, around: &mut Surroundings<'_>) -> Option<News> {
        let progress = self.tenants.get_mut(&id)?;
        let job = progress.job.as_mut()?;
        let news = match (job.advance(around), job.work) {
            (Ok(news), _) => news?,
            (Err(why), Work::Restore(restore, stage)) => News::Stage(restore, stage, Err(why.to_owned())),
            (Err(why), Work::BackUp(..) | Work::Verify(_) | Work::Erase(_)) => News::Failed(job.backup.revision, why.to_owned()),
        };
        progress.job = None;
        progress.unconfirmed.retain(|old| discriminant(old) != discriminant(&news) && !matches!(old, News::Failed(..)));
        progress.unconfirmed.push(news.clone());
        Some(news)
    }

    /// A report of all unconfirmed news, if there is any.
    #[must_use]
    pub fn report(&self, cluster: &Cluster) -> Option<Ask> {
        let news = self.tenants.iter().flat_map(|(id, it)| it.unconfirmed.iter().map(|news| (*id, it.epoch, news.clone()))).collect();
        let report = BackupReport { cluster: cluster.name.clone(), uid: cluster.uid.clone(), news };
        (!report.news.is_empty()).then(|| Ask::Backup(Box::new(BackupCommand::Report(report))))
    }
}

impl Job {
    /// Returns `None` while steps remain.
    fn advance(&mut self, around: &mut Surroundings<'_>) -> Result<Option<News>, &'static str> {
        if around.store_fails {
            return Err("the store does not answer");
        }
        let (restore, stage) = match self.work {
            Work::BackUp(cause, consistency) => return Ok(self.save(cause, consistency, around)?.map(|point| self.announce(point))),
            Work::Restore(restore, stage) => (restore, stage),
            Work::Verify(_) | Work::Erase(_) => return Err("this work is not simulated"),
        };
        let has_ended = match stage {
            RestoreStage::Check => self.chosen(around.store).map(|_| true)?,
            RestoreStage::Save if self.seen.namespace != NamespaceSeen::None && around.planted != Some(PlantedFault::SkipSave) => {
                self.save(Cause::Replaced, Consistency::Stopped, around)?.is_some()
            }
            RestoreStage::Write if self.seen.receiving => {
                let newest = around.store.get(&self.repository).and_then(|all| all.keys().rfind(|point| point.cause != Cause::Replaced));
                // The service may prefer a backup that it has not recorded yet.
                if let Some(unknown) = newest.filter(|_| self.write_steps == 0 && newest > self.backup.record.newest.as_ref()) {
                    return Ok(Some(self.announce(unknown.clone())));
                }
                let found = around.cluster.namespaces.get(&self.tenant.id).filter(|it| it.restore.is_none() && !it.volumes.is_empty());
                let finds_copy = found.is_some() && self.tenant.refill != Some(Refill::Saved) && self.write_steps == 0;
                if finds_copy && self.save(Cause::Replaced, Consistency::Stopped, around)?.is_none() {
                    return Ok(None);
                }
                self.write(restore, around)? || around.planted == Some(PlantedFault::ReportWriteTooEarly)
            }
            RestoreStage::Save | RestoreStage::Write | RestoreStage::Done | RestoreStage::Aborted => true,
        };
        Ok(has_ended.then(|| News::Stage(restore, stage, Ok(Vec::new()))))
    }

    fn announce(&self, point: Point) -> News {
        News::Made(self.repository.clone(), point)
    }

    fn chosen<'a>(&self, store: &'a Store) -> Result<(&'a Point, &'a Backup), &'static str> {
        let found = self.backup.record.restoring().and_then(|restore| store.get(&self.repository)?.get_key_value(&restore.point));
        found.filter(|(_, backup)| backup.is_intact).ok_or("the backup is missing or lacks a volume")
    }

    /// The first step reads the volumes, and the second step commits the backup.
    fn save(&mut self, cause: Cause, consistency: Consistency, around: &mut Surroundings<'_>) -> Result<Option<Point>, &'static str> {
        if let Some(upload) = self.upload.take() {
            let class = (self.tenant.class.clone(), self.tenant.version.clone());
            let mut point = Point { counter: 0, revision: self.backup.revision, time: self.dated, bytes: 1, consistency, cause, class };
            let repository = around.store.entry(self.repository.clone()).or_default();
            point.follow(repository.keys().filter(|_| self.backup.has_counters));
            let number = repository.len();
            repository.insert(point.clone(), Backup { number, ..upload });
            return Ok(Some(point));
        }
        let namespace = around.cluster.namespaces.get(&self.tenant.id);
        let data = namespace.map(Namespace::existing_data).ok_or("it has no data in its cluster")?;
        let is_intact =
            namespace.is_some_and(|it| !it.receiving) && self.tenant.volumes.iter().all(|volume| data.contains_key(&volume.name));
        if !is_intact && cause != Cause::Replaced {
            return Err("a volume is missing or incomplete");
        }
        let hourly = self.backup.policy.as_ref().map_or(0, |policy| policy.keep.hourly);
        self.upload = Some(Backup { data, is_intact, began: date(self.began), number: 0, hourly, is_expired: false });
        Ok(None)
    }

    /// Returns whether all volumes have the backup's data.
    fn write(&mut self, restore: Revision, around: &mut Surroundings<'_>) -> Result<bool, &'static str> {
        let (point, backup) = self.chosen(around.store)?;
        if (&point.class.0, &point.class.1) != (&self.tenant.class, &self.tenant.version) {
            return Err("the backup was made with another class");
        }
        let step = self.write_steps;
        self.write_steps += 1;
        let (id, own) = (self.tenant.id, RestoreNote::Writing(self.began));
        match around.cluster.namespaces.get(&id).and_then(|namespace| namespace.restore) {
            Some(RestoreNote::Written(done)) if done == restore && step == 0 => return Ok(true),
            note if step > 0 && note != Some(own) => return Err("another agent writes the backup"),
            _ => {}
        }
        let is_last = around.cluster.refill(&self.tenant, around.generation, &backup.data, step).ok_or("the volumes receive no data")?;
        around.cluster.namespaces.entry(id).and_modify(|it| it.restore = Some(if is_last { RestoreNote::Written(restore) } else { own }));
        Ok(is_last)
    }
}
