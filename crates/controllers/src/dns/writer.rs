//! Follows the routes of the placement service, and writes the changes of [`super::plan`] to the API server.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams};
use kube::runtime::watcher::{self, Event};
use roadstead_agent::watch_stream::{events, has_status};
use roadstead_api::v1;
use roadstead_client::{Client, ErrorKind, send};
use serde_json::json;
use tonic::Streaming;

use super::plan::{MANAGED_BY, Plan, Records, Routes, Zone, change_line, object_name};
use crate::error::Error;
use crate::kube_api::failed;

/// The longest pause before the watch of the objects starts again.
const PAUSE: Duration = Duration::from_secs(2);
/// The status with which the API server ends a watch that has fallen behind.
const GONE: u16 = 410;
/// Writes to the API server at a time.
const MAX_WRITES: usize = 8;

/// The routes of one history of the service, and the objects in one namespace. After an error, begin with a new writer.
pub struct Writer {
    api: Api<DynamicObject>,
    zone: Zone,
    stream: Streaming<v1::WatchRoutesResponse>,
    /// The id of the service, and its incarnation.
    history: (String, u64),
    routes: Routes,
    /// The events of a revision that is not complete yet.
    partial: Vec<v1::RouteEvent>,
    existing: Existing,
}

impl Writer {
    /// Reads all objects and all routes.
    ///
    /// # Errors
    /// A call fails, or the service waits for clusters after a restore. Its routes may then lead to clusters that tenants have left.
    pub async fn begin(service: &Client, kube: kube::Client, namespace: &str, zone: Zone) -> Result<Self, Error> {
        let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("externaldns.k8s.io", "v1alpha1", "DNSEndpoint"));
        let api = Api::namespaced_with(kube, namespace, &kind);
        // The objects come first. Otherwise another writer could add one for a route that is newer than those read here.
        let (existing, status) = (Existing::read(api.clone()).await?, service.status().await?);
        if !status.fenced_clusters.is_empty() || status.awaits_rented_clusters {
            return Err(Error::new(ErrorKind::Unavailable, "the placement service was restored, and waits for its clusters")
                .hint("`roadstead admin status` names them"));
        }
        let request = v1::WatchRoutesRequest { with_initial_state: true, after: None };
        let stream = send!(service, "watch the routes", placement, watch_routes, request)?;
        let incarnation = status.applied.unwrap_or_default().incarnation;
        let history = (status.group_id, incarnation.into());
        let mut writer = Self { api, zone, stream, history, routes: BTreeMap::new(), partial: Vec::new(), existing };
        loop {
            let message = next_message(&mut writer.stream).await?;
            if message.revision.unwrap_or_default().incarnation != incarnation {
                return Err(Error::new(ErrorKind::Unavailable, "the placement service was restored just now"));
            }
            let is_complete = message.initial_state_complete;
            writer.take(message);
            if is_complete {
                return Ok(writer);
            }
        }
    }

    /// A hostname that passes to another tenant loses and gets a route in one revision. So only whole revisions are taken. Returns whether
    /// routes have changed.
    fn take(&mut self, message: v1::WatchRoutesResponse) -> bool {
        self.partial.extend(message.events);
        let events = if message.partial { Vec::new() } else { std::mem::take(&mut self.partial) };
        let has_changes = !events.is_empty();
        for event in events {
            let (is_deleted, route) = (event.r#type() == v1::route_event::Type::Deleted, event.route.unwrap_or_default());
            let key = (route.hostname.clone(), route.tenant.clone());
            _ = if is_deleted { self.routes.remove(&key) } else { self.routes.insert(key, route) };
        }
        has_changes
    }

    /// Waits until routes or objects have changed. Cancelling the wait loses no change.
    ///
    /// # Errors
    /// A watch has ended.
    pub async fn next_change(&mut self) -> Result<(), Error> {
        loop {
            let message = tokio::select! {
                biased;
                message = next_message(&mut self.stream) => message?,
                changed = self.existing.next_change() => return changed,
            };
            if self.take(message) {
                return Ok(());
            }
        }
    }

    #[must_use]
    pub fn plan(&self) -> Plan {
        self.zone.plan(&self.routes, &self.existing.by_name, &self.history)
    }

    /// Makes the changes of a plan, and returns the result for each DNS name. The next plan has the failed changes again.
    pub async fn carry_out(&mut self, changes: Vec<(String, Option<Records>)>) -> Vec<Result<String, Error>> {
        let (api, mut results) = (&self.api, Vec::new());
        let each =
            futures::stream::iter(changes).map(|(name, records)| async move { (write(api, &name, records.as_ref()).await, name, records) });
        let mut written = each.buffered(MAX_WRITES);
        while let Some((result, name, records)) = written.next().await {
            let line = change_line(&name, records.as_ref());
            if result.is_ok() {
                self.existing.by_name.remove(&name);
                self.existing.by_name.extend(records.map(|records| (name, records)));
            }
            results.push(result.map(|()| line));
        }
        results
    }
}

async fn next_message(stream: &mut Streaming<v1::WatchRoutesResponse>) -> Result<v1::WatchRoutesResponse, Error> {
    let ended = |why: &str| Error::new(ErrorKind::Unavailable, format!("the watch of the routes has ended: {why}"));
    stream.message().await.map_err(|status| ended(status.message()))?.ok_or_else(|| ended("the replica has closed it"))
}

/// The objects of the export in the API server.
struct Existing {
    events: BoxStream<'static, Result<Event<DynamicObject>, watcher::Error>>,
    by_name: BTreeMap<String, Records>,
    /// The objects of a listing that is not complete yet.
    listed: BTreeMap<String, Records>,
}

impl Existing {
    async fn read(api: Api<DynamicObject>) -> Result<Self, Error> {
        let config = watcher::Config::default().labels(&format!("{}={}", MANAGED_BY.0, MANAGED_BY.1));
        let mut existing = Self { events: events(api, config, PAUSE).boxed(), by_name: BTreeMap::new(), listed: BTreeMap::new() };
        existing.next_change().await.map(|()| existing)
    }

    /// Waits until a listing is complete, or an object is not as the export has left it. Cancelling the wait loses no change.
    async fn next_change(&mut self) -> Result<(), Error> {
        loop {
            let (object, exists) = match self.events.next().await.expect("the watch never ends") {
                Ok(Event::Apply(object)) => (object, true),
                Ok(Event::Delete(object)) => (object, false),
                Ok(Event::Init) => {
                    self.listed.clear();
                    continue;
                }
                Ok(Event::InitApply(object)) => {
                    self.listed.extend(Records::read(&json!(object)));
                    continue;
                }
                Ok(Event::InitDone) => {
                    self.by_name = std::mem::take(&mut self.listed);
                    return Ok(());
                }
                // The watch lists the objects again.
                Err(error) if has_status(&error, &[GONE]) => continue,
                Err(watcher::Error::InitialListFailed(error) | watcher::Error::WatchStartFailed(error)) => {
                    let error = failed("watch DNSEndpoints", &error);
                    let is_undefined = error.kind == ErrorKind::NotFound;
                    return Err(if is_undefined { error.hint("install external-dns with its CustomResourceDefinition") } else { error });
                }
                Err(error) => return Err(Error::new(ErrorKind::Unavailable, format!("the watch of the DNSEndpoints has ended: {error}"))),
            };
            let has_changed = match Records::read(&json!(object)) {
                Some((name, records)) if exists => self.by_name.insert(name, records.clone()) != Some(records),
                Some((name, _)) => self.by_name.remove(&name).is_some(),
                // The object's DNS name was changed by hand.
                None => self.by_name.extract_if(.., |name, _| object.metadata.name == Some(object_name(name))).count() > 0,
            };
            if has_changed {
                return Ok(());
            }
        }
    }
}

async fn write(api: &Api<DynamicObject>, dns_name: &str, records: Option<&Records>) -> Result<(), Error> {
    let name = object_name(dns_name);
    let result = match records {
        Some(records) => {
            api.patch(&name, &PatchParams::apply(MANAGED_BY.1).force(), &Patch::Apply(records.manifest(dns_name))).await.map(drop)
        }
        None => match api.delete(&name, &DeleteParams::default()).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            result => result.map(drop),
        },
    };
    result.map_err(|error| failed(&format!("write the DNSEndpoint of {dns_name}"), &error))
}
