//! Judges Jobs and the runs of CronJobs by their pods. Kubernetes calls a Job failed only after minutes, or never if its pod cannot start,
//! and the status of a CronJob shows no failure at all.

use std::collections::BTreeMap;

use roadstead_class::{ObjectId, Rendered};
use roadstead_core::reconcile::Part;

use crate::kube::object::cron::CronTimes;
use crate::kube::object::pods::SlimPod;
use crate::kube::store::{ClusterState, NamespaceState};

fn pods_of<'a>(ns: &'a NamespaceState, job: &'a str) -> impl Iterator<Item = &'a SlimPod> {
    ns.pods.values().filter(move |pod| *pod.owner == *job && !pod.deleting)
}

/// Why a Job, as in `Job/setup`, makes no progress: each of its pods has failed or cannot start.
pub(super) fn failing_job(ns: &NamespaceState, job: &str) -> Option<String> {
    let why = pods_of(ns, job).find_map(|pod| pod.trouble.as_deref())?;
    pods_of(ns, job).all(|pod| pod.cannot_start || pod.ended && !pod.succeeded).then(|| format!("{job}: {why}"))
}

/// The Jobs of a CronJob that have pods, by their scheduled time in Unix seconds. The name of such a Job ends in that time, in minutes.
fn runs<'a>(ns: &'a NamespaceState, cron_job: &ObjectId) -> BTreeMap<i64, &'a str> {
    let prefix = format!("Job/{}-", cron_job.name);
    // A short number is part of another Job's own name.
    let minutes = |job: &str| job.strip_prefix(&prefix).filter(|number| number.len() == 8)?.parse::<i64>().ok();
    ns.pods.values().filter_map(|pod| Some((minutes(&pod.owner)? * 60, &*pod.owner))).collect()
}

/// Why the latest failed run of a CronJob has failed, unless the CronJob was changed or has succeeded since.
pub(super) fn failed_run(ns: &NamespaceState, cron_job: &ObjectId, times: CronTimes) -> Option<String> {
    runs(ns, cron_job).range(times.changed.max(times.succeeded) + 1..).rev().find_map(|(_, job)| failing_job(ns, job))
}

/// The first [`failed_run`] among a tenant's CronJobs whose times pass `counts`.
pub(super) fn first_failed_run(
    cluster: &ClusterState,
    ns: &NamespaceState,
    rendered: &Rendered,
    counts: fn(&CronTimes) -> bool,
) -> Option<String> {
    let mut cron_jobs = rendered.part(Part::Workloads).map(|manifest| &manifest.id).filter(|id| id.kind == "CronJob");
    cron_jobs.find_map(|id| failed_run(ns, id, *cluster.object(ns, id)?.cron.as_deref().filter(|times| counts(times))?))
}

/// The name of a Job from before a CronJob's last change whose pod cannot start. It would keep the CronJob from ever running again.
pub(crate) fn stuck_run<'a>(ns: &'a NamespaceState, cron_job: &ObjectId, times: CronTimes) -> Option<&'a str> {
    let is_stuck = |job: &&str| pods_of(ns, job).any(|pod| pod.cannot_start) && failing_job(ns, job).is_some();
    runs(ns, cron_job).range(..=times.changed).map(|(_, job)| *job).find(is_stuck)?.strip_prefix("Job/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_in_trouble_until_one_of_its_pods_runs() {
        let (mut ns, running) = (NamespaceState::default(), SlimPod { owner: "Job/setup".into(), ..SlimPod::default() });
        assert_eq!(failing_job(&ns, "Job/setup"), None);
        ns.pods.insert("a".into(), SlimPod { ended: true, trouble: Some("pod a has failed".into()), ..running.clone() });
        assert_eq!(failing_job(&ns, "Job/setup").as_deref(), Some("Job/setup: pod a has failed"));
        ns.pods.insert("b".into(), running);
        assert_eq!(failing_job(&ns, "Job/setup"), None);
    }

    #[test]
    fn a_run_that_cannot_start_is_a_trouble_of_its_own_template_and_in_the_way_of_the_next() {
        let id = ObjectId { api_version: "batch/v1".to_owned(), kind: "CronJob".to_owned(), name: "backup".to_owned() };
        let (mut ns, scheduled) = (NamespaceState::default(), 30_000_000 * 60);
        for job in ["Job/backup-30000000", "Job/backup-2"] {
            ns.pods.insert(
                job.into(),
                SlimPod { owner: job.into(), cannot_start: true, trouble: Some("no image".into()), ..SlimPod::default() },
            );
        }
        let judge = |changed, succeeded| {
            let times = CronTimes { changed, succeeded };
            (failed_run(&ns, &id, times).is_some(), stuck_run(&ns, &id, times))
        };
        assert_eq!(judge(scheduled - 1, 0), (true, None));
        assert_eq!(judge(scheduled - 1, scheduled + 70), (false, None));
        assert_eq!(judge(scheduled + 1, 0), (false, Some("backup-30000000")));
    }
}
