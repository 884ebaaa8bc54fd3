//! Keeps what the watches have reported, and notes which objects these reports concern.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use kube::api::DynamicObject;
use kube::runtime::watcher::Event;
use prost::Message;
use roadstead_api::v1;
use roadstead_api::v1::watch_event::{Object, Type};
use roadstead_client::follow::WatchUpdate;
use tokio::time::Instant;
use tracing::info;

use super::decide::{Results, Service};
use super::object::{Key, TenantObject};
use super::queues::Queue;
use super::watches::Input;

/// An object, and the progress of its present request.
pub(super) struct Entry {
    pub(super) object: Arc<TenantObject>,
    /// Whether the API server no longer has the object. Its deletion came before the bridge could add the finalizer.
    pub(super) is_gone: bool,
    pub(super) results: Results,
    /// When `results` were last forgotten. The result of a call from before that time is outdated.
    pub(super) since: Instant,
    /// When the answer in `results` must be requested again.
    pub(super) answer_ends: Option<Instant>,
    pub(super) paused_until: Option<Instant>,
    pub(super) is_released: bool,
}

impl Entry {
    fn new(object: Arc<TenantObject>) -> Self {
        Self {
            object,
            is_gone: false,
            results: Results::default(),
            since: Instant::now(),
            answer_ends: None,
            paused_until: None,
            is_released: false,
        }
    }

    fn forget_results(&mut self) {
        (self.results, self.since, self.answer_ends) = (Results::default(), Instant::now(), None);
    }
}

pub(super) struct Known {
    pub(super) entries: BTreeMap<Key, Entry>,
    /// During a listing: the objects that it has not contained yet.
    unlisted: Option<HashSet<Key>>,
    pub(super) service: Service,
    /// All tenants of the fleet, encoded to save memory.
    tenants: HashMap<String, Box<[u8]>>,
    pub(super) silent_clusters: HashSet<String>,
    /// The objects that may have a next step.
    pub(super) changed: Queue,
}

impl Known {
    pub(super) fn new() -> Self {
        let (entries, tenants, silent_clusters, changed) = Default::default();
        Self { entries, unlisted: Some(HashSet::new()), service: Service::Connecting, tenants, silent_clusters, changed }
    }

    /// Whether objects may be missing.
    pub(super) fn is_listing(&self) -> bool {
        self.unlisted.is_some()
    }

    pub(super) fn tenant(&self, name: &str) -> Option<v1::Tenant> {
        self.tenants.get(name).map(|bytes| v1::Tenant::decode(&**bytes).expect("the bridge has encoded the tenant"))
    }

    /// Whether the present version of an object asks for the same as an earlier version.
    pub(super) fn still_asks(&self, earlier: &TenantObject) -> bool {
        self.entries.get(&earlier.key).is_some_and(|entry| entry.object.asks_for_same(earlier))
    }

    fn keys_named(&self, name: &str) -> Vec<Key> {
        let from = self.entries.range(Key { name: name.to_owned(), namespace: String::new() }..);
        from.map(|(key, _)| key).take_while(|key| key.name == name).cloned().collect()
    }

    pub(super) fn take(&mut self, input: Input) {
        match input {
            Input::Object(event) => self.take_object_event(*event),
            Input::Connected(_) | Input::Fleet(WatchUpdate::InitialStateRestarted) => self.set_service(Service::Connecting),
            Input::Disconnected(why) => self.set_service(Service::Unavailable(why)),
            Input::Fleet(WatchUpdate::InitialStateComplete(_)) => {
                info!(tenants = self.tenants.len(), "following the placement service");
                self.entries.values_mut().for_each(Entry::forget_results);
                self.set_service(Service::Followed);
            }
            Input::Fleet(WatchUpdate::Event(_, event)) => self.take_fleet_event(event.r#type() != Type::Deleted, event.object),
        }
    }

    fn set_service(&mut self, service: Service) {
        if service != Service::Followed {
            self.tenants.clear();
            self.silent_clusters.clear();
        }
        self.service = service;
        self.look_at_all();
    }

    fn look_at_all(&mut self) {
        self.entries.keys().for_each(|key| self.changed.push(key));
    }

    fn take_fleet_event(&mut self, exists: bool, object: Option<Object>) {
        match object {
            Some(Object::Tenant(tenant)) => {
                for key in self.keys_named(&tenant.name) {
                    self.entries.entry(key.clone()).and_modify(Entry::forget_results);
                    self.changed.push(&key);
                }
                match exists {
                    true => self.tenants.insert(tenant.name.clone(), tenant.encode_to_vec().into()),
                    false => self.tenants.remove(&tenant.name),
                };
            }
            Some(Object::Cluster(cluster)) => {
                let (silent, is_silent) = (&mut self.silent_clusters, exists && cluster.status.is_some_and(|status| status.silent));
                if if is_silent { silent.insert(cluster.name) } else { silent.remove(&cluster.name) } {
                    self.look_at_all();
                }
            }
            Some(Object::Pool(_) | Object::Class(_) | Object::Policy(_)) | None => {}
        }
    }

    fn take_object_event(&mut self, event: Event<DynamicObject>) {
        match event {
            Event::Init => self.unlisted = Some(self.entries.keys().cloned().collect()),
            Event::InitApply(object) | Event::Apply(object) => self.put(TenantObject::read(object)),
            // An object that is missing in a listing deletes no tenant: the API server may have been restored.
            Event::InitDone => {
                self.unlisted.take().into_iter().flatten().for_each(|key| self.remove(&key));
                info!(objects = self.entries.len(), "following the API server");
            }
            Event::Delete(object) => match TenantObject::read(object) {
                object @ TenantObject { confirms_deletion: true, deleted: None, .. } => {
                    let key = object.key.clone();
                    self.put(TenantObject { deleted: Some(k8s_openapi::jiff::Timestamp::now()), ..object });
                    self.entries.entry(key).and_modify(|entry| entry.is_gone = true);
                }
                object => self.remove(&object.key),
            },
        }
    }

    pub(super) fn put(&mut self, object: TenantObject) {
        let (key, object) = (object.key.clone(), Arc::new(object));
        self.unlisted.iter_mut().for_each(|unlisted| _ = unlisted.remove(&key));
        self.changed.push(&key);
        match self.entries.get_mut(&key) {
            Some(entry) if entry.object.asks_for_same(&object) => entry.object = object,
            Some(_) | None => _ = self.entries.insert(key, Entry::new(object)),
        }
    }

    /// An object with the same name in another namespace may now take the tenant over.
    pub(super) fn remove(&mut self, key: &Key) {
        self.entries.remove(key);
        self.keys_named(&key.name).iter().for_each(|other| self.changed.push(other));
    }
}
