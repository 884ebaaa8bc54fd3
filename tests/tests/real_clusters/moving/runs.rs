//! Records when pods with a given name ran in several clusters. Watches are needed, because events are deleted with their namespace.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Result, ensure};
use futures::StreamExt;
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Api;
use kube::runtime::{WatchStreamExt, watcher};
use tokio::task::JoinSet;

use crate::real_clusters::site::Site;

/// What a cluster has reported about a pod.
#[derive(Clone, Debug, Default)]
struct Run {
    cluster: &'static str,
    /// The time of each event, by its reason.
    events: BTreeMap<String, Time>,
    /// When the container ended. No event reports this time.
    finished: Option<Time>,
}

/// The runs by the UID of their pod.
pub(super) struct Runs {
    runs: Arc<Mutex<BTreeMap<String, Run>>>,
    _watches: JoinSet<()>,
}

impl Runs {
    pub(super) fn watch(sites: [&Site; 2], pod: &str) -> Self {
        let (runs, mut watches) = (Arc::new(Mutex::new(BTreeMap::<String, Run>::new())), JoinSet::new());
        for site in sites {
            let named = |field: &str| watcher::Config::default().fields(&format!("{field}={pod}"));
            let mut events =
                watcher(Api::<Event>::all(site.client.clone()), named("involvedObject.name")).default_backoff().touched_objects().boxed();
            let mut pods =
                watcher(Api::<Pod>::all(site.client.clone()), named("metadata.name")).default_backoff().touched_objects().boxed();
            let (runs, cluster) = (runs.clone(), site.name);
            watches.spawn(async move {
                loop {
                    let reported = tokio::select! {
                        Some(event) = events.next() => event.map(|event| (event.involved_object.uid, event.reason.zip(event.first_timestamp), None)),
                        Some(pod) = pods.next() => pod.map(|pod| (pod.metadata.uid.clone(), None, finished(pod))),
                    };
                    let Ok((Some(uid), event, finished)) = reported else { continue };
                    let mut runs = runs.lock().unwrap_or_else(PoisonError::into_inner);
                    let run = runs.entry(uid).or_insert_with(|| Run { cluster, ..Run::default() });
                    run.events.extend(event);
                    run.finished = finished.or(run.finished.take());
                }
            });
        }
        Self { runs, _watches: watches }
    }

    /// Checks that pods ran in exactly these clusters, that the first pod had an attached volume, and that each pod had ended before the next pod
    /// started.
    pub(super) fn check_one_at_a_time(&self, clusters: &[&str]) -> Result<()> {
        let mut runs: Vec<Run> = self.runs.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
        runs.sort_by_key(|run| run.events.get("Started").cloned());
        ensure!(runs.iter().map(|run| run.cluster).eq(clusters.iter().copied()), "the pods did not run in {clusters:?}: {runs:#?}");
        ensure!(runs[0].events.contains_key("SuccessfulAttachVolume"), "the volume was not attached: {runs:#?}");
        for pair in runs.windows(2) {
            let ends = [pair[0].events.get("Killing"), pair[0].finished.as_ref()];
            ensure!(ends.iter().all(|end| end.is_some() && *end <= pair[1].events.get("Started")), "two pods ran at once: {pair:#?}");
        }
        Ok(())
    }
}

fn finished(pod: Pod) -> Option<Time> {
    pod.status?.container_statuses?.pop()?.state?.terminated?.finished_at
}
