//! Judges Jobs and the runs of CronJobs by their pods. Kubernetes calls a Job failed only after minutes, or never if its pod cannot start,
//! and the status of a CronJob shows no failure at all.

use std::ops::Range;

use roadstead_class::{ObjectId, Rendered};
use roadstead_core::reconcile::Part;

use super::failed_pods;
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

/// Why a Job that should run gets no pod.
pub(super) fn refused_job(ns: &NamespaceState, job: &str) -> Option<String> {
    ns.pod_errors.get(job).filter(|_| ns.pods.values().all(|pod| *pod.owner != *job)).map(|why| format!("{job}: {why}"))
}

/// The CronJob of a Job, and the Job's scheduled time in Unix seconds. The name of such a Job ends in that time, in minutes.
pub(super) fn as_run(job: &str) -> Option<(&str, i64)> {
    /// From the year 2019 on. Other numbers, such as a date or Unix seconds, are part of another Job's own name.
    const MINUTES: Range<i64> = 26_000_000..100_000_000;
    let (cron_job, minutes) = job.strip_prefix("Job/")?.rsplit_once('-')?;
    Some((cron_job, minutes.parse::<i64>().ok().filter(|minutes| MINUTES.contains(minutes))? * 60))
}

/// The pods of a CronJob's runs, each with the scheduled time of its run.
fn run_pods<'a>(ns: &'a NamespaceState, cron_job: &str) -> impl Iterator<Item = (i64, &'a SlimPod)> {
    ns.pods.values().filter_map(move |pod| Some((as_run(&pod.owner).filter(|(name, _)| *name == cron_job)?.1, pod)))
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

/// The latest failed run of a CronJob.
pub(super) struct FailedRun {
    pub(super) why: String,
    /// Whether the run has the tenant's present version, and no run has succeeded with that version.
    pub(super) refutes_version: bool,
}

/// Times of a CronJob in Unix seconds.
#[derive(Clone, Copy)]
struct Times {
    changed: i64,
    /// When the last successful run ended.
    succeeded: i64,
    /// When the tenant's version last changed, at the latest. A version can break a CronJob without changing it.
    version: i64,
}

/// `None` if that run is trying again, or the CronJob was changed or has succeeded since.
fn failed_run(ns: &NamespaceState, cron_job: &str, times: Times) -> Option<FailedRun> {
    let (scheduled, why) = ns.failed_runs.get(cron_job)?;
    // A run of the old version may end after the change, so its beginning counts while its pod exists.
    let succeeded = run_pods(ns, cron_job).filter(|(_, pod)| pod.succeeded).map(|(time, _)| time).max().unwrap_or(times.succeeded);
    let is_retried = run_pods(ns, cron_job).any(|(time, pod)| time == *scheduled && pod.has_running_containers());
    let refutes_version = (succeeded..*scheduled).contains(&times.version.max(times.changed));
    (*scheduled > times.changed.max(succeeded) && !is_retried).then(|| FailedRun { why: why.clone(), refutes_version })
}

/// The last run of a CronJob, if it has not succeeded and has no pod that could show why. Kubernetes deletes the pod at a Job's deadline, and
/// creates none that admission refuses.
fn run_without_pod(ns: &NamespaceState, cron_job: &str, (scheduled, is_active): (i64, bool), times: Times, now: i64) -> Option<FailedRun> {
    const SECONDS_TO_GET_POD: i64 = 30;
    let job = format!("Job/{cron_job}-{}", scheduled / 60);
    let is_over = !is_active || now - scheduled > SECONDS_TO_GET_POD;
    let changed = times.version.max(times.changed);
    // A stop of the tenant deletes the active run.
    let has_run_since = ns.pods.values().any(|pod| pod.is_of_scaled_workload() && pod.created_at < scheduled);
    (is_over && has_run_since && scheduled > changed.max(times.succeeded) && pods_of(ns, &job).next().is_none()).then(|| FailedRun {
        why: format!("{job} has not succeeded, and has no pod; its events show why"),
        refutes_version: times.succeeded < changed,
    })
}

/// The [`failed_run`] of each CronJob of a tenant.
pub(super) fn failed_runs<'a>(
    cluster: &'a ClusterState,
    ns: &'a NamespaceState,
    rendered: &'a Rendered,
) -> impl Iterator<Item = FailedRun> {
    rendered.part(Part::Workloads).filter(|manifest| manifest.id.kind == "CronJob").filter_map(move |manifest| {
        // The agent marks each new version in the namespace.
        let (live, version) = (cluster.object(ns, &manifest.id)?, ns.object.as_ref()?.live.changed_at);
        let (name, times) = (&manifest.id.name, Times { changed: live.changed_at, succeeded: live.succeeded_at, version });
        failed_run(ns, name, times).or_else(|| run_without_pod(ns, name, live.last_run?, times, jiff::Timestamp::now().as_second()))
    })
}

/// The name of a Job from before a CronJob's last change whose pod cannot start. It would keep the CronJob from ever running again.
pub(crate) fn stuck_run<'a>(ns: &'a NamespaceState, cron_job: &ObjectId, changed_at: i64) -> Option<&'a str> {
    if cron_job.kind != "CronJob" {
        return None;
    }
    let unstarted = run_pods(ns, &cron_job.name).filter(|(scheduled, pod)| *scheduled <= changed_at && pod.cannot_start && !pod.deleting);
    unstarted.map(|(_, pod)| &*pod.owner).find(|job| failing_job(ns, job).is_some())?.strip_prefix("Job/")
}

/// Names a run from before its CronJob's last change that is still active long after that change. It may hang, or be a long backup.
pub(super) fn long_old_run(cluster: &ClusterState, ns: &NamespaceState, rendered: &Rendered) -> Option<String> {
    rendered.part(Part::Workloads).map(|manifest| &manifest.id).filter(|id| id.kind == "CronJob").find_map(|id| {
        let changed_at = Some(cluster.object(ns, id)?.changed_at).filter(|time| *time <= failed_pods::overdue(rendered))?;
        let job = &run_pods(ns, &id.name).find(|(scheduled, pod)| *scheduled < changed_at && !pod.ended && !pod.deleting)?.1.owner;
        Some(format!("{job} began before the last change of {id}, and keeps later runs from starting; if it hangs, delete it"))
    })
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
    fn a_run_without_a_pod_has_failed_once_it_is_over_or_late() {
        let (mut ns, scheduled) = (NamespaceState::default(), 30_000_000 * 60);
        ns.pods.insert("web".into(), SlimPod { owner: "Deployment/web".into(), ..SlimPod::default() });
        let refutes = |is_active, succeeded: i64, age: i64| {
            let times = Times { changed: scheduled - 100, succeeded: scheduled + succeeded, version: 0 };
            run_without_pod(&ns, "backup", (scheduled, is_active), times, scheduled + age).map(|run| run.refutes_version)
        };
        assert_eq!([refutes(false, -200, 5), refutes(true, -200, 31), refutes(false, -50, 5)], [Some(true), Some(true), Some(false)]);
        assert_eq!([refutes(true, -200, 5), refutes(false, 3, 31)], [None, None]);
    }

    #[test]
    fn a_job_that_was_started_by_hand_is_no_scheduled_run() {
        assert_eq!(as_run("Job/backup-30000000"), Some(("backup", 1_800_000_000)));
        assert_eq!(["Job/backup-1", "Job/backup-20261229", "Job/backup-1800000000"].map(as_run), [None; 3]);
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
        assert_eq!([scheduled - 1, scheduled + 1].map(|changed| stuck_run(&ns, &id, changed)), [None, Some("backup-30000000")]);

        // The failure outlasts its pods. Times are relative to the failed run.
        ns.pods.clear();
        let refutes = |ns: &NamespaceState, changed, succeeded, version| {
            let [changed, succeeded, version] = [changed, succeeded, version].map(|seconds: i64| scheduled + seconds);
            failed_run(ns, "backup", Times { changed, succeeded, version }).map(|run| run.refutes_version)
        };
        assert_eq!([refutes(&ns, 1, -99, 1), refutes(&ns, -50, 70, -50)], [None, None]);
        assert_eq!(refutes(&ns, -999, -99, -50), Some(true), "the version has changed only other objects");
        assert_eq!(refutes(&ns, -999, -99, 10), Some(false), "the version was undone");
        assert_eq!(refutes(&ns, -50, -40, -50), Some(false), "a run has succeeded since the change");
        ns.pods.insert("old".into(), SlimPod { owner: "Job/backup-29999999".into(), succeeded: true, ..SlimPod::default() });
        assert_eq!(refutes(&ns, -50, -40, -50), Some(true), "that run began before the change");
    }
}
