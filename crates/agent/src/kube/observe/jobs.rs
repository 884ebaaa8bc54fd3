//! Judges Jobs and the runs of CronJobs by their pods. Kubernetes calls a Job failed only after minutes, or never if its pod cannot start,
//! and the status of a CronJob shows no failure at all.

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

/// The CronJob of a Job, and the Job's scheduled time in Unix seconds. The name of such a Job ends in that time, in minutes.
fn as_run(job: &str) -> Option<(&str, i64)> {
    // A short number is part of another Job's own name.
    let (cron_job, minutes) = job.strip_prefix("Job/")?.rsplit_once('-').filter(|(_, number)| number.len() == 8)?;
    Some((cron_job, minutes.parse::<i64>().ok()? * 60))
}

/// Updates [`NamespaceState::failed_runs`] after a change of a pod.
pub(crate) fn follow_run(ns: &mut NamespaceState, pod: &str) {
    let Some(job) = ns.pods.get(pod).filter(|pod| !pod.deleting).map(|pod| &*pod.owner) else { return };
    let Some((cron_job, scheduled)) = as_run(job) else { return };
    let known = ns.failed_runs.get(cron_job).map(|(scheduled, _)| *scheduled);
    match failing_job(ns, job) {
        Some(why) if known <= Some(scheduled) => drop(ns.failed_runs.insert(cron_job.into(), (scheduled, why))),
        // Only a success counts, because a container that keeps failing runs between its failures.
        None if known <= Some(scheduled) && pods_of(ns, job).any(|pod| pod.succeeded) => drop(ns.failed_runs.remove(cron_job)),
        Some(_) | None => {}
    }
}

/// Why the latest failed run of a CronJob has failed, unless that run is trying again, or the CronJob was changed or has succeeded since.
fn failed_run(ns: &NamespaceState, cron_job: &ObjectId, times: CronTimes) -> Option<String> {
    let (scheduled, why) = ns.failed_runs.get(cron_job.name.as_str())?;
    let is_retry = |pod: &SlimPod| pod.has_running_containers() && as_run(&pod.owner) == Some((&cron_job.name, *scheduled));
    (*scheduled > times.changed.max(times.succeeded) && !ns.pods.values().any(is_retry)).then(|| why.clone())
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
    let is_earlier = |job: &&str| as_run(job).is_some_and(|(name, scheduled)| name == cron_job.name && scheduled <= times.changed);
    let unstarted = ns.pods.values().filter(|pod| pod.cannot_start && !pod.deleting).map(|pod| &*pod.owner);
    unstarted.filter(is_earlier).find(|job| failing_job(ns, job).is_some())?.strip_prefix("Job/")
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
            follow_run(&mut ns, job);
        }
        let judge = |changed, succeeded| {
            let times = CronTimes { changed, succeeded };
            (failed_run(&ns, &id, times).is_some(), stuck_run(&ns, &id, times))
        };
        assert_eq!(judge(scheduled - 1, 0), (true, None));
        assert_eq!(judge(scheduled - 1, scheduled + 70), (false, None));
        assert_eq!(judge(scheduled + 1, 0), (false, Some("backup-30000000")));
        ns.pods.clear();
        assert!(failed_run(&ns, &id, CronTimes { changed: 0, succeeded: 0 }).is_some(), "the failure outlasts its pods");
    }
}
