//! Watches the API server: each kind is listed in pages and then watched. Only the needed fields are parsed, and one task owns the sums.
//!
//! If a kind cannot be listed, the effect depends on the kind. Earlier reports stay valid in any case.
//! - Namespaces, nodes, volumes and pods: nothing is reported before these kinds are listed.
//! - StorageClasses, CSIStorageCapacities, CSINodes, VolumeAttachments: nothing is reported before these kinds are listed, because storage
//!   and attachments would seem unlimited. If the cluster does not serve a kind, or the agent may not read it, the kind counts as empty.
//!   These kinds are built into Kubernetes, so a broken conversion webhook cannot block their lists.
//! - Karpenter's NodePools and cluster-autoscaler's status: the first report waits for these kinds only for a limited time (see
//!   [`mod@super::reporting`]), because the list of a CRD fails forever if the CRD's conversion webhook no longer exists. Without these
//!   kinds, the reported room is too small, never too large.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::{BoxStream, SelectAll};
use futures::{FutureExt, Stream, StreamExt, future, stream};
use kube::core::DynamicResourceScope;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, Resource};
use roadstead_core::model::{Capacity, ClusterEntry};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};

use super::Totals;
use super::growth::{AutoscalerStatus, NodePool};
use super::reporting::{GrowthWait, ReportTimer, Summary};
use super::slim::{Attachment, Kind, Namespace, Node, NodeDrivers, Pod, Slim, StorageCapacity, StorageClass, Volume};
use super::tally::{Counted, Options, Step, Tally};
use crate::backoff::WatchBackoff;
use crate::interpreter::{ClusterFacts, Failed, Uncounted};
use crate::watch_stream;

/// The number of objects in one page of a list. 500 pods of 6 KiB need 3 MiB of memory, and twice as much while they are parsed.
const PAGE: u32 = 500;
/// The longest pause after a failure. The pause is short, because the API server may be available again at any time.
const LONGEST_PAUSE: Duration = Duration::from_secs(15);
/// The longest pause between attempts to list a missing kind: a kind that is not served, or that the agent may not read. The pause is long,
/// because served kinds and permissions rarely change.
const LONGEST_MISSING_PAUSE: Duration = Duration::from_secs(600);
/// Pause between two requests for the cluster's version.
const VERSION_EVERY: Duration = Duration::from_secs(300);
/// The pause after a failed request for the version.
const VERSION_SOON: Duration = Duration::from_secs(2);
/// Namespace and name of cluster-autoscaler's status.
pub(crate) const AUTOSCALER_STATUS: (&str, &str) = ("kube-system", "cluster-autoscaler-status");

/// Ids of tenants, or names of volumes.
type Names = BTreeSet<Box<str>>;
/// Bytes by the name of a volume.
type Sizes = BTreeMap<Box<str>, u64>;

/// A change of the sums, caused by an event of a watch.
type Change = Box<dyn FnOnce(&mut Tally) + Send>;

/// A running inventory. When the inventory is dropped, its task ends.
#[derive(Debug)]
pub struct Inventory {
    totals: watch::Receiver<Option<Arc<Totals>>>,
    orphans: watch::Sender<Names>,
    detached: watch::Sender<Names>,
    oversized: watch::Sender<Sizes>,
    pod_lists: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl Inventory {
    /// Starts to watch a cluster.
    #[must_use]
    pub fn start(client: Client, options: Options) -> Self {
        let (sender, totals) = watch::channel(None);
        let (orphans, orphan_changes) = watch::channel(BTreeSet::new());
        let (detached, detached_changes) = watch::channel(BTreeSet::new());
        let (oversized, oversized_changes) = watch::channel(Sizes::new());
        let pod_lists = Arc::new(AtomicU64::new(0));
        let task = tokio::spawn(run(client, options, sender, (orphan_changes, detached_changes, oversized_changes), pod_lists.clone()));
        Self { totals, orphans, detached, oversized, pod_lists, task }
    }

    /// The latest totals; `None` until everything was listed once. Frequent changes are combined, see [`mod@super::reporting`].
    #[must_use]
    pub fn totals(&self) -> watch::Receiver<Option<Arc<Totals>>> {
        self.totals.clone()
    }

    /// Returns the latest facts for the placement service.
    ///
    /// # Errors
    /// Not everything was listed yet.
    pub fn facts(&self) -> Result<ClusterFacts, Failed> {
        let totals = self.totals.borrow();
        let why =
            || Failed::Transient { why: "the cluster's nodes, pods and volumes are still being listed".to_owned(), retry_after: None };
        totals.as_ref().map(|totals| totals.facts.clone()).ok_or_else(why)
    }

    /// Counts the resources of these tenants or volumes as used by others. Replaces the tenants or volumes of the previous call.
    pub fn count_as_others(&self, others: Uncounted<'_>) {
        match others {
            Uncounted::Tenants(orphans) => send_if_new(&self.orphans, orphans.iter().map(|id| id.to_string().into_boxed_str()).collect()),
            Uncounted::Volumes(detached) => send_if_new(&self.detached, detached),
            Uncounted::Oversized(sizes) => send_if_new(&self.oversized, sizes),
        }
    }

    /// How often all pods were listed: at the start, and each time the API server could not continue the watch from the last event.
    #[must_use]
    pub fn pod_lists(&self) -> u64 {
        self.pod_lists.load(Ordering::Relaxed)
    }

    /// Waits until the task ends, which only a panic can cause.
    pub async fn ended(&mut self) {
        if let Err(error) = (&mut self.task).await {
            warn!(%error, "the task that counts the cluster's capacity has panicked");
        }
    }
}

impl Drop for Inventory {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn send_if_new<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|known| std::mem::replace(known, value) != *known);
}

async fn run(
    client: Client,
    options: Options,
    sender: watch::Sender<Option<Arc<Totals>>>,
    (mut orphans, mut detached, mut oversized): (watch::Receiver<Names>, watch::Receiver<Names>, watch::Receiver<Sizes>),
    pod_lists: Arc<AtomicU64>,
) {
    let mut tally = Tally::new(options);
    let mut changes = watches(&client, pod_lists);
    let mut versions = versions(client).boxed();
    let (start, mut timer, mut version, mut due) = (Instant::now(), ReportTimer::default(), String::new(), None);
    let (mut growth_wait, mut is_warned) = (GrowthWait::default(), false);
    loop {
        tokio::select! {
            Some(change) = changes.next() => {
                change(&mut tally);
                // Applies all changes that have already arrived, before the totals are calculated.
                for _ in 1..PAGE {
                    let Some(Some(change)) = changes.next().now_or_never() else { break };
                    change(&mut tally);
                }
            }
            Some(newest) = versions.next() => version = newest,
            Ok(()) = orphans.changed() => tally.set_orphans(orphans.borrow_and_update().clone()),
            Ok(()) = detached.changed() => tally.set_detached(detached.borrow_and_update().clone()),
            Ok(()) = oversized.changed() => tally.set_oversized(oversized.borrow_and_update().clone()),
            () = sleep_until(due.unwrap_or(start)), if due.is_some() => {
                due = None;
                warn_of_unlisted(&tally, &mut is_warned);
                timer.reported(summary(&tally, &version), start.elapsed());
                let totals = totals(&tally, &version);
                sender.send_if_modified(|last| {
                    let differs = last.as_deref() != Some(&totals);
                    if differs {
                        *last = Some(Arc::new(totals));
                    }
                    differs
                });
                continue;
            }
        }
        let (knows_all, now) = (tally.complete() && !tally.uid().is_empty() && !version.is_empty(), start.elapsed());
        if let Some(ends) = growth_wait.ends(knows_all, tally.unlisted().is_empty(), now) {
            due = timer.changed(&summary(&tally, &version), now).map(|due| start + due.max(ends));
        }
    }
}

/// Logs once which kinds are missing in the first report.
fn warn_of_unlisted(tally: &Tally, is_warned: &mut bool) {
    let unlisted = tally.unlisted();
    if !unlisted.is_empty() && !std::mem::replace(is_warned, true) {
        warn!(
            kinds = unlisted.join(", "),
            "the capacity is reported without what autoscalers may still add, because these kinds cannot be listed"
        );
    }
}

fn summary(tally: &Tally, version: &str) -> Summary {
    let identity = (tally.uid().to_owned(), version.to_owned());
    Summary { sums: tally.sums(), census: tally.census().clone(), free_volumes: tally.free_static_volumes(), identity }
}

fn totals(tally: &Tally, version: &str) -> Totals {
    let census = tally.census().clone();
    let capacity: Capacity = tally.capacity();
    let (ready_nodes, nodes) = (census.ready, census.nodes);
    let (growth, growth_room) = tally.growth();
    let details = census.details(&growth);
    let (uid, version) = (tally.uid().to_owned(), version.to_owned());
    let (entry, static_volumes) = (ClusterEntry::default(), tally.static_volumes());
    let facts = ClusterFacts { uid, capacity, growth: growth_room, version, ready_nodes, nodes, details, entry, static_volumes };
    Totals { facts, census, storage: tally.storage(), growth }
}

/// Reads the cluster's version regularly, and returns each result.
fn versions(client: Client) -> impl Stream<Item = String> + Send {
    stream::unfold((client, Duration::ZERO), |(client, mut pause)| async move {
        loop {
            sleep(pause).await;
            match client.apiserver_version().await {
                Ok(version) => return Some((version.git_version, (client, VERSION_EVERY))),
                Err(error) => {
                    info!(%error, "the cluster's version cannot be read");
                    pause = VERSION_SOON;
                }
            }
        }
    })
}

fn watches(client: &Client, pod_lists: Arc<AtomicU64>) -> SelectAll<BoxStream<'static, Change>> {
    let status = Api::namespaced_with(client.clone(), AUTOSCALER_STATUS.0, &());
    let only = watcher::Config::default().fields(&format!("metadata.name={}", AUTOSCALER_STATUS.1));
    stream::select_all([
        required::<Namespace>(client),
        required::<Node>(client),
        required::<Volume>(client),
        counted::<Pod>(client, pod_lists),
        optional::<StorageClass>(Api::all(client.clone()), paged()),
        optional::<StorageCapacity>(Api::all(client.clone()), paged()),
        optional::<NodeDrivers>(Api::all(client.clone()), paged()),
        optional::<Attachment>(Api::all(client.clone()), paged()),
        optional::<NodePool>(Api::all(client.clone()), paged()),
        optional::<AutoscalerStatus>(status, only),
    ])
}

fn paged() -> watcher::Config {
    watcher::Config::default().page_size(PAGE)
}

/// Watches a kind that must be listed before anything is reported.
fn required<K: Kind + Counted>(client: &Client) -> BoxStream<'static, Change> {
    steps::<K>(Api::all(client.clone()), paged(), false).filter_map(|step| future::ready(step.ok().map(change))).boxed()
}

/// Like [`required`], but also counts how often the objects are listed.
fn counted<K: Kind + Counted>(client: &Client, lists: Arc<AtomicU64>) -> BoxStream<'static, Change> {
    let steps = steps::<K>(Api::all(client.clone()), paged(), false);
    let count = move |step: Result<Step<K>, watcher::Error>| {
        if matches!(step, Ok(Step::ListDone)) {
            lists.fetch_add(1, Ordering::Relaxed);
        }
        future::ready(step.ok().map(change))
    };
    steps.filter_map(count).boxed()
}

/// Watches a kind that may be missing. A missing kind counts as empty. The pauses between the attempts to list the kind become longer.
fn optional<K: Kind + Counted>(api: Api<Slim<K>>, config: watcher::Config) -> BoxStream<'static, Change> {
    let mut pauses = WatchBackoff::up_to(LONGEST_MISSING_PAUSE);
    let pause = move |step: &Result<Step<K>, watcher::Error>| match step {
        Err(error) if is_missing(error) => pauses.next(),
        Ok(_) | Err(_) => None,
    };
    let change = |step: Result<Step<K>, watcher::Error>| match step {
        Ok(step) => Some(change(step)),
        Err(error) if is_missing(&error) => Some(Box::new(Tally::unavailable::<K>) as Change),
        Err(_) => None,
    };
    with_pauses(steps::<K>(api, config, true), pause).filter_map(move |step| future::ready(change(step))).boxed()
}

/// Whether the cluster does not serve a kind or the agent may not read it.
fn is_missing(error: &watcher::Error) -> bool {
    watch_stream::has_status(error, &[403, 404])
}

/// Inserts a pause after each item of a stream for which `pause` returns a duration.
fn with_pauses<T: Send>(
    items: impl Stream<Item = T> + Send,
    mut pause: impl FnMut(&T) -> Option<Duration> + Send,
) -> impl Stream<Item = T> + Send {
    items.flat_map(move |item| {
        let pause = stream::iter(pause(&item)).then(sleep).filter_map(|()| future::ready(None));
        stream::once(future::ready(item)).chain(pause)
    })
}

fn change<K: Counted + Send + 'static>(step: Step<K>) -> Change {
    Box::new(move |tally| tally.take(step))
}

/// Lists and watches a kind forever.
fn steps<K: Kind + Counted>(
    api: Api<Slim<K>>,
    config: watcher::Config,
    may_be_missing: bool,
) -> impl Stream<Item = Result<Step<K>, watcher::Error>> + Send
where
    Slim<K>: Resource<DynamicType = (), Scope = DynamicResourceScope>,
{
    let events = watch_stream::events(api, config, LONGEST_PAUSE);
    let mut is_logged = false;
    events.map(move |event| match event {
        Ok(Event::Init) => Ok(Step::ListBegan),
        Ok(Event::InitApply(slim) | Event::Apply(slim)) => Ok(Step::Changed(slim.object)),
        Ok(Event::Delete(slim)) => Ok(Step::Deleted(slim.object)),
        Ok(Event::InitDone) => Ok(Step::ListDone),
        Err(error) => {
            if !may_be_missing || !watch_stream::has_status(&error, &[404]) {
                info!(kind = K::NAMES[2], %error, "a watch failed and is tried again");
            } else if !std::mem::replace(&mut is_logged, true) {
                debug!(kind = K::NAMES[2], "the cluster does not serve this kind");
            }
            Err(error)
        }
    })
}

#[cfg(test)]
mod tests;
