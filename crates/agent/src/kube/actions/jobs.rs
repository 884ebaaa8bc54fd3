//! Keeps Jobs from harming moves and updates: a Job that has completed does not run again in the target, and a run of a CronJob delays
//! neither a stop nor the runs of the next version.

use std::collections::BTreeSet;

use kube::api::DeleteParams;
use roadstead_class::{Manifest, ObjectId};
use roadstead_core::reconcile::Part;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::object::LiveObject;
use crate::kube::observe::jobs::stuck_run;
use crate::kube::record::{job_key, skippable_jobs};
use crate::kube::requests::call_opt;

impl TenantWork<'_> {
    /// The names of the tenant's Jobs that have completed, here or in an earlier cluster.
    pub(super) async fn completed_jobs(&self) -> Result<BTreeSet<String>, Failed> {
        let (record, mut names) = (self.read_record().await?, BTreeSet::new());
        for job in self.rendered()?.part(Part::Workloads).filter(|manifest| manifest.id.kind == "Job") {
            if record.skips(job) || record.completed_hooks.contains(&job.id.name) || self.has_completed_here(job).await? {
                names.insert(job.id.name.clone());
            }
        }
        Ok(names)
    }

    /// A completed Job of an earlier version may have the same name, and does not count.
    async fn has_completed_here(&self, job: &Manifest) -> Result<bool, Failed> {
        let is_complete = self.live(&job.id).is_some_and(|live| live.is_complete());
        Ok(is_complete && !self.is_unchangeable(job).await?)
    }

    /// Records that the Jobs that have completed in another cluster are created without pods. All other Jobs must run, even if they completed
    /// during an earlier stay in this cluster: the copy replaces the data that they have worked on.
    pub(super) async fn skip_jobs(&self, completed: &BTreeSet<String>) -> Result<(), Failed> {
        let known = self.read_record().await?;
        let mut record = known.clone();
        for (id, live) in self.existing(Part::Workloads).iter().filter(|(id, _)| id.kind == "Job" && !completed.contains(&id.name)) {
            self.delete_object(id, live).await?;
        }
        record.completed_hooks.retain(|name| completed.contains(name));
        record.keep_skipping(|name| completed.contains(name));
        for job in skippable_jobs(self.rendered()?).into_iter().filter(|job| completed.contains(&job.id.name) && !known.skips(job)) {
            // A tenant that moves back still has its Jobs here, and their number of completions cannot change.
            if self.has_completed_here(job).await? {
                continue;
            }
            if let Some(live) = self.live(&job.id) {
                self.delete_object(&job.id, &live).await?;
            }
            record.forget_job(&job.id);
            record.skipped_jobs.insert(job_key(job));
        }
        if record == known { Ok(()) } else { self.write_record(&record).await }
    }

    /// Deletes the CronJobs that a tenant left here when it moved away. Resumed, they would catch up on runs that the other cluster has made.
    pub(super) async fn drop_old_cron_jobs(&self) -> Result<(), Failed> {
        for (id, live) in self.existing(Part::Workloads).iter().filter(|(id, live)| id.kind == "CronJob" && live.held_stopped) {
            self.delete_object(id, live).await?;
        }
        Ok(())
    }

    /// Deletes the active Jobs of a suspended CronJob. Their pods get their grace period, like all pods of a tenant that is stopped.
    pub(super) async fn end_runs(&self, cron_job: &ObjectId) -> Result<(), Failed> {
        let Some(object) = self.get(cron_job).await? else { return Ok(()) };
        for name in object.data["status"]["active"].as_array().into_iter().flatten().filter_map(|run| run["name"].as_str()) {
            self.delete_run(name).await?;
        }
        Ok(())
    }

    /// Deletes the [`stuck_run`] of a CronJob. Does nothing for other objects.
    pub(super) async fn end_stuck_run(&self, id: &ObjectId) -> Result<(), Failed> {
        let found = self.read_namespace(|cluster, ns| stuck_run(ns, id, cluster.object(ns, id)?.changed_at).map(str::to_owned));
        if let Some(name) = found
            && self.delete_run(&name).await?
        {
            let what = format!("{id}: the run {name} of an earlier version could not start, and was deleted");
            self.writer.notices.add_repair(&self.desired.intent, &what);
        }
        Ok(())
    }

    /// Returns whether the Job existed.
    async fn delete_run(&self, name: &str) -> Result<bool, Failed> {
        let id = ObjectId { api_version: "batch/v1".to_owned(), kind: "Job".to_owned(), name: name.to_owned() };
        let (_, api) = self.writer.api(&id, &self.namespace)?;
        Ok(call_opt(&id.to_string(), api.delete(name, &DeleteParams::background())).await?.is_some())
    }
}

/// Whether an object is a CronJob that may have an active Job.
pub(super) fn may_have_runs(id: &ObjectId, live: &LiveObject) -> bool {
    id.kind == "CronJob" && !live.stopped
}
