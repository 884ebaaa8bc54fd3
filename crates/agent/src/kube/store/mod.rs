//! The state of the cluster as the watches last reported it, in memory. The store keeps only the data of each object that comparisons need.
//!
//! The store is updated by the watches, and by the answers to the agent's own requests. An answer that is older than the watch's last event
//! is dropped, because otherwise a deleted object could appear again. Modules in reading order: `state` (the data), `lookup` (direct reads
//! that confirm the data), `unapplied`, this module (changes of the data, and which tenants these changes affect).

mod lookup;
mod state;
mod unapplied;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use kube::api::DynamicObject;
use roadstead_core::model::TenantId;
use tokio::sync::Notify;

use self::state::{KindState, NamespaceObject};
use super::disks::marks::MarkedDisk;
use super::kind::Kind;
use super::object::managed_fields::FieldNames;
use super::object::{LiveObject, version};
use super::record::{self, Record};
use crate::interpreter::Changes;

pub(crate) use self::lookup::{Confirmed, Lookup, NO_NAMESPACE_VALID, POD, RESULT_VALID};
pub(crate) use self::state::{Attachment, ClusterState, DesiredKey, KindId, NamespaceState, Served};

/// The kind Namespace, which is always added first.
pub(crate) const NAMESPACE: KindId = 0;

/// The state of the cluster, with notifications about changes.
#[derive(Debug, Default)]
pub(crate) struct Store {
    cluster: RwLock<ClusterState>,
    /// Changes that [`Store::changed`] has not returned yet: tenants, and whether the cluster itself may have changed.
    changed: Mutex<(BTreeSet<TenantId>, bool)>,
    wake: Notify,
    pub(crate) names: FieldNames,
}

impl Store {
    /// Creates an empty store. The first kind that is added must be Namespace.
    pub(crate) fn new(template_namespace: &str) -> Self {
        let cluster = ClusterState { template_namespace: template_namespace.to_owned(), ..ClusterState::default() };
        Self { cluster: RwLock::new(cluster), ..Self::default() }
    }

    /// Adds a kind. Returns `None` if the store already contains the kind.
    pub(crate) fn add(&self, kind: Kind) -> Option<KindId> {
        let mut cluster = self.write();
        if cluster.kind_of(&kind.api_version, &kind.kind).is_some() {
            return None;
        }
        cluster.kinds.push(KindState { kind, served: Served::Unknown, resource: None, newest: 0 });
        Some(cluster.kinds.len() - 1)
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, ClusterState> {
        self.cluster.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, ClusterState> {
        self.cluster.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a change that may affect every tenant.
    pub(crate) fn change_shared(&self, change: impl FnOnce(&mut ClusterState)) {
        let mut cluster = self.write();
        change(&mut cluster);
        cluster.shared_changes += 1;
        let all: Vec<TenantId> = cluster.by_tenant.keys().copied().collect();
        drop(cluster);
        self.notify(all, true);
    }

    /// Makes a change that affects the namespaces whose names `change` returns.
    pub(crate) fn change_namespaces(&self, change: impl FnOnce(&mut ClusterState) -> Vec<String>) {
        let names = change(&mut self.write());
        for name in names {
            self.namespace_changed(self.write(), &name);
        }
    }

    /// Stores the PersistentVolume of a shared disk with its tenant, or removes it.
    pub(crate) fn set_disk(&self, name: &str, disk: Option<(TenantId, MarkedDisk)>) {
        let (mut cluster, mut affected) = (self.write(), Vec::new());
        cluster.disks.retain(|tenant, disks| {
            affected.extend(disks.remove(name).map(|_| *tenant));
            !disks.is_empty()
        });
        if let Some((tenant, disk)) = disk {
            cluster.disks.entry(tenant).or_default().insert(name.to_owned(), disk);
            affected.push(tenant);
        }
        drop(cluster);
        self.notify(affected, false);
    }

    /// Stores [`ClusterState::taints`] of a node.
    pub(crate) fn set_taints(&self, node: &str, keys: Vec<String>) {
        if self.read().taints.get(node).map_or(&[][..], Vec::as_slice) == keys {
            return;
        }
        self.change_namespaces(|cluster| {
            drop(if keys.is_empty() { cluster.taints.remove(node) } else { cluster.taints.insert(node.to_owned(), keys) });
            let on_node = cluster.namespaces.iter().filter(|(_, ns)| ns.pods.values().any(|pod| pod.node.as_deref() == Some(node)));
            on_node.map(|(name, _)| name.clone()).collect()
        });
    }

    /// Lets the engine observe a tenant again, although none of its objects has changed.
    pub(crate) fn observe_again(&self, tenant: TenantId) {
        self.notify([tenant], false);
    }

    /// Changes one namespace.
    pub(crate) fn change_namespace(&self, name: &str, change: impl FnOnce(&mut NamespaceState)) {
        let mut cluster = self.write();
        change(cluster.namespaces.entry(name.to_owned()).or_default());
        self.namespace_changed(cluster, name);
    }

    /// Stores the result of a lookup. If the lookup has found an object, adds the object to the store, even if the watch has not reported
    /// the object yet.
    pub(crate) fn looked_up(&self, lookup: &Lookup, kind: KindId, object: Option<DynamicObject>) {
        let version = object.as_ref().map(|object| version(object.metadata.resource_version.as_deref()));
        if let Some(object) = object {
            self.put(kind, object, true);
        }
        let mut cluster = self.write();
        cluster.lookups.insert(lookup, version, if kind == NAMESPACE { NO_NAMESPACE_VALID } else { RESULT_VALID });
        self.namespace_changed(cluster, &lookup.namespace);
        self.notify([lookup.tenant], false);
    }

    /// Returns how often a namespace has changed.
    pub(crate) fn changes(&self, namespace: &str) -> Option<u64> {
        self.read().namespaces.get(namespace).map(|ns| ns.changes)
    }

    /// Stores that a namespace has no pods. Does nothing if the namespace has changed since `before`, because the API server's answer may
    /// be out of date.
    pub(crate) fn has_no_pods(&self, lookup: &Lookup, before: Option<u64>) {
        self.change_namespace(&lookup.namespace, |ns| ns.has_no_pods |= Some(ns.changes) == before);
        self.notify([lookup.tenant], false);
    }

    /// Forgets that the API server has confirmed the absence of a namespace.
    pub(crate) fn forget_namespace(&self, name: &str) {
        self.write().forget_lookup(NAMESPACE, None, name);
    }

    fn namespace_changed(&self, mut cluster: RwLockWriteGuard<'_, ClusterState>, name: &str) {
        let Some(ns) = cluster.namespaces.get_mut(name) else { return };
        ns.changes += 1;
        let is_unseen = ns.object.is_none();
        let tenant = ns.object.as_ref().and_then(|object| object.tenant);
        let is_empty = is_unseen && ns.pods.is_empty() && ns.objects.values().all(BTreeMap::is_empty) && ns.vanished.is_empty();
        if is_empty {
            cluster.namespaces.remove(name);
        }
        if is_unseen {
            cluster.forget_lookup(NAMESPACE, None, name);
        }
        drop(cluster);
        self.notify(tenant, false);
    }

    fn notify(&self, tenants: impl IntoIterator<Item = TenantId>, cluster: bool) {
        let mut changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
        changed.0.extend(tenants);
        changed.1 |= cluster;
        if !changed.0.is_empty() || changed.1 {
            self.wake.notify_one();
        }
    }

    /// Waits for changes. Each change is returned to one caller only.
    pub(crate) async fn changed(&self) -> Changes {
        loop {
            {
                let mut changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
                let (tenants, cluster) = std::mem::take(&mut *changed);
                if !tenants.is_empty() || cluster {
                    return Changes { tenants: tenants.into_iter().collect(), cluster };
                }
            }
            self.wake.notified().await;
        }
    }

    /// Stores an object from its watch, or (`is_answer`) from the answer to a request of the agent.
    pub(crate) fn put(&self, kind: KindId, object: DynamicObject, is_answer: bool) {
        let version = version(object.metadata.resource_version.as_deref());
        self.insert(kind, object, version, is_answer);
        // Only now: a writer whose answer is dropped because of this version must find its write in the store.
        if !is_answer {
            let state = &mut self.write().kinds[kind];
            state.newest = state.newest.max(version);
        }
    }

    fn insert(&self, kind: KindId, object: DynamicObject, version: u64, is_answer: bool) {
        let Some(name) = object.metadata.name.clone() else { return };
        let what = {
            let mut cluster = self.write();
            cluster.forget_lookup(kind, object.metadata.namespace.as_deref(), &name);
            let state = &cluster.kinds[kind];
            if is_answer && version <= state.newest {
                return;
            }
            let what = state.kind.clone();
            // The agent receives the result of each write twice: as the answer to its request, and from the watch.
            if cluster.has_version(kind, &object, version) {
                return;
            }
            what
        };
        // Parsing takes most of the time, so it is done without the lock.
        if kind == NAMESPACE {
            let object = NamespaceObject::of(&what, object, &self.names);
            return self.put_namespace(name, object);
        }
        let Some(namespace) = object.metadata.namespace.clone() else { return };
        let record = (what.kind == "ConfigMap" && name == record::NAME).then(|| Record::of(&object.data)).flatten();
        let live = LiveObject::of(&what, object, &self.names);
        self.change_namespace(&namespace, |ns| {
            let objects = ns.objects.entry(kind).or_default();
            if objects.get(name.as_str()).is_some_and(|known| known.version > live.version) {
                return;
            }
            if record.is_some() {
                (ns.record, ns.is_new) = (record, false);
            }
            ns.has_no_pods &= live.stopped;
            if live.not_ready.is_none() {
                ns.pod_errors.remove(format!("{}/{name}", what.kind).as_str());
            }
            objects.insert(name.into(), live);
        });
    }

    fn put_namespace(&self, name: String, object: NamespaceObject) {
        let mut cluster = self.write();
        let ns = cluster.namespaces.entry(name.clone()).or_default();
        if ns.object.as_ref().is_some_and(|known| known.live.version > object.live.version) {
            return;
        }
        // The namespace may have been deleted and created again with the same name.
        let is_same = ns.object.as_ref().is_some_and(|known| known.live.uid == object.live.uid);
        (ns.is_new, ns.has_no_pods) = (ns.is_new && is_same, ns.has_no_pods && is_same);
        let (tenant, before) = (object.tenant, ns.object.replace(object).and_then(|object| object.tenant));
        self.tenant_changed(cluster, &name, before, tenant);
    }

    fn tenant_changed(&self, mut cluster: RwLockWriteGuard<'_, ClusterState>, name: &str, before: Option<TenantId>, now: Option<TenantId>) {
        if before != now {
            if let Some(tenant) = before
                && let Some(names) = cluster.by_tenant.get_mut(&tenant)
            {
                names.remove(name);
                if names.is_empty() {
                    cluster.by_tenant.remove(&tenant);
                }
            }
            if let Some(tenant) = now {
                cluster.by_tenant.entry(tenant).or_default().insert(name.to_owned());
            }
        }
        self.namespace_changed(cluster, name);
        self.notify(before, false);
    }

    /// Removes an object that its watch reports as deleted, unless a newer object of the same name is known.
    pub(crate) fn remove(&self, kind: KindId, namespace: Option<&str>, name: &str, version: u64) {
        let mut cluster = self.write();
        cluster.forget_lookup(kind, namespace, name);
        let state = &mut cluster.kinds[kind];
        state.newest = state.newest.max(version);
        let is_config_map = state.kind.kind == "ConfigMap";
        let namespace = if kind == NAMESPACE { name } else { namespace.unwrap_or_default() };
        let Some(ns) = cluster.namespaces.get_mut(namespace) else { return };
        let known = match kind {
            NAMESPACE => ns.object.as_ref().map(|object| &object.live),
            _ => ns.objects.get(&kind).and_then(|objects| objects.get(name)),
        };
        if version > 0 && known.is_some_and(|known| known.version > version) {
            return;
        }
        if kind == NAMESPACE {
            let before = ns.object.take().and_then(|object| object.tenant);
            (ns.record, ns.deleted_record) = (None, None);
            ns.is_new = false;
            ns.applied.clear();
            return self.tenant_changed(cluster, name, before, None);
        }
        if let Some(objects) = ns.objects.get_mut(&kind) {
            objects.remove(name);
        }
        if name == record::NAME && is_config_map {
            ns.deleted_record = ns.record.take().map(Box::new).or(ns.deleted_record.take());
        }
        self.namespace_changed(cluster, namespace);
    }

    /// Forgets the versions of a kind's objects, so that the list that begins now replaces every object. After a restore of etcd, the
    /// current objects have lower versions than the known objects.
    pub(crate) fn list_began(&self, kind: KindId) {
        let mut cluster = self.write();
        cluster.kinds[kind].newest = 0;
        for ns in cluster.namespaces.values_mut() {
            let namespace = ns.object.as_mut().filter(|_| kind == NAMESPACE).map(|object| &mut object.live);
            for live in ns.objects.get_mut(&kind).into_iter().flat_map(BTreeMap::values_mut).chain(namespace) {
                live.version = 0;
            }
        }
    }

    /// Handles the end of a list of a kind. Objects that are not in `listed` (namespace and name) no longer exist.
    pub(crate) fn list_done(&self, kind: KindId, listed: &BTreeSet<(String, String)>) {
        let cluster = self.read();
        let mut gone = Vec::new();
        for (namespace, ns) in &cluster.namespaces {
            if kind == NAMESPACE {
                let exists = ns.object.is_none() || listed.contains(&(String::new(), namespace.clone()));
                gone.extend((!exists).then(|| (String::new(), namespace.clone())));
            } else {
                let names = ns.objects.get(&kind).into_iter().flat_map(BTreeMap::keys);
                let places = names.map(|name| (namespace.clone(), name.to_string()));
                gone.extend(places.filter(|place| !listed.contains(place)));
            }
        }
        let before = cluster.kinds[kind].served.clone();
        drop(cluster);
        for (namespace, name) in gone {
            self.remove(kind, Some(&namespace), &name, 0);
        }
        if before != Served::Listed {
            self.set_served(kind, Served::Listed);
        }
    }

    pub(crate) fn set_served(&self, kind: KindId, served: Served) {
        self.change_shared(|cluster| cluster.kinds[kind].served = served);
    }
}
