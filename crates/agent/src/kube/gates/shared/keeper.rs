//! Starts the pods of the shared gate, connects to each of them, and keeps all slices pointing at those that serve.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::watcher::{Config, Event};
use kube::{Api, Resource, ResourceExt};
use roadstead_class::{GATE_LABEL, GATE_NAMESPACE};
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::blocks;
use super::connection::attend;
use super::objects::{MANAGED_BY, SLICE_MANAGER, apply, apply_for_uid, delete, read_slice, slice_body};
use super::state::{Board, GatePod, SliceId, State};
use crate::interpreter::Failed;
use crate::kube::actions::Writer;
use crate::kube::object::pods::SlimPod;
use crate::kube::requests::call;
use crate::watch_stream;

/// A new pod changes the slices of all sleepers.
const WRITES_AT_ONCE: usize = 16;
/// Pods fall silent without an event.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// The pause after a round of writes, so that one round handles many changes.
const PAUSE: Duration = Duration::from_millis(100);
/// The pause after a failure, and how often the gate's objects are applied again while it has no pod.
const RETRY_AFTER: Duration = Duration::from_secs(10);
const WARN_EVERY: Duration = Duration::from_secs(60);
const NEEDS_JOIN: &str = "if the agent lacks a right or a namespace, run `roadstead join --apply` again";

/// Runs until it is aborted.
pub(super) async fn run(writer: Arc<Writer>, board: Arc<Board>) {
    let groups = loop {
        match call("the cluster's API groups", writer.client.list_api_groups()).await {
            Ok(list) => break Vec::from_iter(list.groups.into_iter().map(|group| group.name)),
            Err(error) => board.lock().problem = Some(error.to_string()),
        }
        sleep(CHECK_EVERY).await;
    };
    board.lock().needs_blocks = blocks::are_needed(&groups);
    let pods: Api<Pod> = Api::namespaced(writer.client.clone(), GATE_NAMESPACE);
    let of_agent = format!("{MANAGED_BY}={SLICE_MANAGER}");
    let slices = follow(Api::<EndpointSlice>::all(writer.client.clone()), &of_agent, &board, set_slice);
    let mut known = BTreeMap::new();
    let own_pods = follow(pods.clone(), GATE_LABEL, &board, |state, change| set_pod(state, change, &mut known));
    tokio::join!(slices, own_pods, keep_connections(&pods, &board), keep_workload(&writer, &board), keep_slices(&writer, &board));
}

enum Change<K> {
    All(Vec<K>),
    Put(K),
    Remove(K),
}

async fn follow<K>(api: Api<K>, labels: &str, board: &Board, mut set: impl FnMut(&mut State, Change<K>))
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let (mut events, mut listed) = (watch_stream::events(api, Config::default().labels(labels), RETRY_AFTER).boxed(), Vec::new());
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init) => listed.clear(),
            Ok(Event::InitApply(object)) => listed.push(object),
            Ok(Event::InitDone) => set(&mut board.lock(), Change::All(std::mem::take(&mut listed))),
            Ok(Event::Apply(object)) => set(&mut board.lock(), Change::Put(object)),
            Ok(Event::Delete(object)) => set(&mut board.lock(), Change::Remove(object)),
            Err(error) => board.lock().problem = Some(format!("{error}; {NEEDS_JOIN}")),
        }
        board.objects_changed.notify_one();
    }
}

fn set_slice(state: &mut State, change: Change<EndpointSlice>) {
    let id = |slice: &EndpointSlice| -> SliceId { (slice.namespace().unwrap_or_default(), slice.name_any()) };
    match (change, &mut state.slices) {
        (Change::All(all), _) => state.set_slices(all.iter().filter_map(|slice| Some((id(slice), read_slice(slice)?))).collect()),
        (Change::Put(slice), Some(slices)) if let Some(read) = read_slice(&slice) => drop(slices.insert(id(&slice), read)),
        (Change::Put(slice) | Change::Remove(slice), Some(slices)) => drop(slices.remove(&id(&slice))),
        (Change::Put(_) | Change::Remove(_), None) => {}
    }
}

fn set_pod(state: &mut State, change: Change<Pod>, known: &mut BTreeMap<String, Pod>) {
    match change {
        Change::All(all) => *known = all.into_iter().map(|pod| (pod.name_any(), pod)).collect(),
        Change::Put(pod) => drop(known.insert(pod.name_any(), pod)),
        Change::Remove(pod) => drop(known.remove(&pod.name_any())),
    }
    let mut before = state.pods.take().unwrap_or_default();
    let running = known.iter().map(|(name, pod)| (name, pod, SlimPod::of(pod))).filter(|(.., slim)| !slim.ended);
    let pods = running.map(|(name, pod, slim)| {
        let (usage, heard_at) = before.remove(name).map_or((None, Instant::now()), |pod| (pod.usage, pod.heard_at));
        let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
        let is_ready = conditions.any(|it| it.type_ == "Ready" && it.status == "True");
        let trouble = slim.trouble.filter(|_| slim.cannot_start).map(String::from);
        (name.clone(), GatePod { addresses: slim.addresses.into(), is_ready, is_ending: slim.deleting, trouble, usage, heard_at })
    });
    state.pods = Some(pods.collect());
}

/// A pod gets no sites before all of them are known, because its first update replaces the ones that it has.
async fn keep_connections(pods: &Api<Pod>, board: &Arc<Board>) {
    let mut connections = BTreeMap::new();
    loop {
        let names: Vec<String> = {
            let state = board.lock();
            state.pods.iter().flatten().filter(|(_, pod)| state.is_listed() && !pod.addresses.is_empty()).map(|it| it.0.clone()).collect()
        };
        connections.retain(|name, _| names.contains(name));
        for name in names {
            let start = |name: &String| JoinSet::from_iter([attend(pods.clone(), name.clone(), board.clone())]);
            connections.entry(name).or_insert_with_key(start);
        }
        sleep(PAUSE).await;
    }
}

async fn keep_workload(writer: &Writer, board: &Board) {
    let mut is_applied = false;
    loop {
        let (workload, has_pods) = {
            let state = board.lock();
            // Pods that end serve on for a while, which is enough for their successors to start.
            (state.workload.clone(), state.pods.iter().flatten().any(|(_, pod)| !pod.is_ending))
        };
        let is_kept = is_applied && has_pods;
        if !workload.is_empty() && !is_kept {
            let applied = async {
                writer.copy_pull_secret(GATE_NAMESPACE).await?;
                let mut last_uid = String::new();
                for object in &workload {
                    last_uid = apply_for_uid(&writer.client, object).await?;
                }
                board.lock().uid = last_uid;
                Ok::<_, Failed>(())
            };
            let problem = applied.await.err().map(|error| format!("{error}; {NEEDS_JOIN}"));
            is_applied = problem.is_none();
            board.lock().problem = problem;
        }
        sleep(if workload.is_empty() || is_applied && has_pods { CHECK_EVERY / 4 } else { RETRY_AFTER }).await;
    }
}

async fn keep_slices(writer: &Writer, board: &Board) {
    let mut warned_at = None::<Instant>;
    loop {
        let changes = board.lock().slice_changes();
        let writes = stream::iter(changes).map(|(key, id, slice)| async move {
            let body = slice_body(&key, slice.as_ref());
            let result = if slice.is_some() { apply(&writer.client, &body).await } else { delete(&writer.client, &body).await };
            let failure = result.as_ref().err().map(ToString::to_string);
            board.lock().written(key, id, result.map(|()| slice).map_err(|error| error.to_string()));
            failure
        });
        let failure = writes.buffer_unordered(WRITES_AT_ONCE).fold(None, |first, failure| async { first.or(failure) }).await;
        if let Some(error) = failure.filter(|_| warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY)) {
            warned_at = Some(Instant::now());
            warn!(error, "a Service cannot be led to the pods of the shared gate; trying again");
        }

        sleep(PAUSE).await;
        let _changed_or_due = timeout(CHECK_EVERY, board.objects_changed.notified()).await;
    }
}
