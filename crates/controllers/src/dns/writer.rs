//! Follows the routes of the placement service, and writes the changes of [`super::plan`] to the API server.

use std::collections::BTreeMap;

use futures::StreamExt;
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams};
use roadstead_api::v1;
use roadstead_client::{Client, ErrorKind, send};
use serde_json::json;
use tonic::Streaming;

use super::plan::{MANAGED_BY, Plan, Records, Zone, change_line, epoch_of, object_name};
use crate::error::Error;
use crate::kube_api::failed;

/// Objects per page.
const PAGE: u32 = 500;
/// Writes to the API server at a time.
const MAX_WRITES: usize = 8;

/// The routes of one history of the service, and the objects in one namespace. After an error of the service, begin with a new writer.
pub struct Writer {
    api: Api<DynamicObject>,
    zone: Zone,
    stream: Streaming<v1::WatchRoutesResponse>,
    /// The id of the service, and its incarnation.
    history: (String, u64),
    routes: BTreeMap<String, v1::Route>,
    /// The events of a revision that is not complete yet.
    partial: Vec<v1::RouteEvent>,
    existing: BTreeMap<String, Records>,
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
        let (existing, status) = (list(&api).await?, service.status().await?);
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
            let message = writer.next_message().await?;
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

    async fn next_message(&mut self) -> Result<v1::WatchRoutesResponse, Error> {
        let ended = |why: &str| Error::new(ErrorKind::Unavailable, format!("the watch of the routes has ended: {why}"));
        self.stream.message().await.map_err(|status| ended(status.message()))?.ok_or_else(|| ended("the replica has closed it"))
    }

    /// A hostname that passes to another tenant loses and gets a route in one revision. So only whole revisions are taken. Returns whether
    /// routes have changed.
    fn take(&mut self, message: v1::WatchRoutesResponse) -> bool {
        self.partial.extend(message.events);
        let events = if message.partial { Vec::new() } else { std::mem::take(&mut self.partial) };
        let has_changes = !events.is_empty();
        for event in events {
            let (is_deleted, route) = (event.r#type() == v1::route_event::Type::Deleted, event.route.unwrap_or_default());
            // Two tenants of one owner may list the same hostname.
            let other = self.routes.get(&route.hostname).filter(|known| known.tenant != route.tenant);
            match (is_deleted, other) {
                (true, None) => _ = self.routes.remove(&route.hostname),
                (false, other) if other.is_none_or(|other| epoch_of(other) <= epoch_of(&route)) => {
                    self.routes.insert(route.hostname.clone(), route);
                }
                _ => {}
            }
        }
        has_changes
    }

    /// Waits until routes have changed. Cancelling the wait loses no change.
    ///
    /// # Errors
    /// The watch has ended.
    pub async fn next_change(&mut self) -> Result<(), Error> {
        loop {
            let message = self.next_message().await?;
            if self.take(message) {
                return Ok(());
            }
        }
    }

    #[must_use]
    pub fn plan(&self) -> Plan {
        self.zone.plan(&self.routes, &self.existing, &self.history)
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
                self.existing.remove(&name);
                self.existing.extend(records.map(|records| (name, records)));
            }
            results.push(result.map(|()| line));
        }
        results
    }
}

async fn list(api: &Api<DynamicObject>) -> Result<BTreeMap<String, Records>, Error> {
    let (mut all, mut page) = (BTreeMap::new(), ListParams::default().labels(&format!("{}={}", MANAGED_BY.0, MANAGED_BY.1)).limit(PAGE));
    loop {
        let list = api.list(&page).await.map_err(|error| match failed("list DNSEndpoints", &error) {
            error if error.kind == ErrorKind::NotFound => error.hint("install external-dns with its CustomResourceDefinition"),
            error => error,
        })?;
        all.extend(list.items.iter().filter_map(|object| Records::read(&json!(object))));
        match list.metadata.continue_.filter(|next| !next.is_empty()) {
            Some(next) => page = page.continue_token(&next),
            None => return Ok(all),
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
