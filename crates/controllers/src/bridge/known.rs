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
use super::hostnames::{Clashes, Index, Lister, hostnames_of};
use super::object::{Key, TenantObject, mark_of, owner_of};
use super::owners::NamespaceOwners;
use super::queues::Queue;
use super::status::{Readiness, Reason, position};
use super::watches::Input;

/// An object, and the progress of its present request.
pub(super) struct Entry {
    pub(super) object: Arc<TenantObject>,
    /// Whether the API server no longer has the object. Its deletion came before the bridge could add the finalizer.
    pub(super) is_gone: bool,
    /// Whether the bridge has found the object's deletion in a listing, and has not seen it begin. It may come from a restore of the API server.
    pub(super) is_deletion_found: bool,
    pub(super) results: Results,
    /// When `results` were last forgotten. The result of a call from before that time is outdated.
    pub(super) since: Instant,
    /// When the answer in `results` must be requested again.
    pub(super) answer_ends: Option<Instant>,
    pub(super) paused_until: Option<Instant>,
    pub(super) is_released: bool,
}

impl Entry {
    fn new(object: Arc<TenantObject>, is_deletion_found: bool) -> Self {
        Self {
            object,
            is_gone: false,
            is_deletion_found,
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
    hostnames: Index,
    pub(super) silent_clusters: HashSet<String>,
    /// The objects that may have a next step.
    pub(super) changed: Queue,
}

impl Known {
    pub(super) fn new() -> Self {
        let (entries, tenants, hostnames, silent_clusters, changed) = Default::default();
        Self { entries, unlisted: Some(HashSet::new()), service: Service::Connecting, tenants, hostnames, silent_clusters, changed }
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

    /// Compares an object's hostnames with those of other tenants and objects. `tenant` is the tenant with the object's name.
    pub(super) fn clashes(&self, object: &TenantObject, tenant: Option<&v1::Tenant>, owners: &[NamespaceOwners]) -> Clashes {
        let epoch_of = |tenant: &v1::Tenant| position(tenant.status.as_ref()?.binding.as_ref()?.epoch);
        let (mut clashes, own_epoch) = (Clashes::default(), tenant.and_then(epoch_of));
        let sibling = |name: &String| self.tenant(name).filter(|other| other.name != object.key.name && owner_of(other) == object.owner());
        for hostname in object.hostnames() {
            let refusal = |who: String| {
                let next = "Remove it from one of the two. A tenant cannot be renamed: a new name is a new, empty tenant";
                Readiness::new(Reason::Refused, format!("{who} the hostname {hostname}. {next}"))
            };
            let mut listers = self.hostnames.listers(hostname);
            if hostnames_of(tenant).contains(hostname) {
                let others = listers.map_while(|lister| if let Lister::Tenant(name) = lister { Some(name) } else { None });
                let is_newer = |other: &v1::Tenant| own_epoch.is_some() && epoch_of(other) >= own_epoch && !self.gives_up(other, hostname);
                let newer = others.filter_map(sibling).find(is_newer).map(|other| other.name);
                let why = newer.map(|other| format!("the hostname {hostname} leads to the tenant {other}: remove it from one of the two"));
                clashes.shadowed = clashes.shadowed.or(why);
                continue;
            }
            let taken = listers.find_map(|lister| match lister {
                Lister::Object(key) => self.contender(object, key, owners).map(refusal),
                Lister::Tenant(name) if !self.gives_up(&sibling(name)?, hostname) => Some(refusal(format!("the tenant {name} has"))),
                // The service may refuse the other object's change. Only existing tenants cannot wait, because they may exchange hostnames.
                Lister::Tenant(name) => tenant
                    .is_none()
                    .then(|| Readiness::new(Reason::InProgress, format!("the tenant {name} has not given up the hostname {hostname} yet"))),
            });
            clashes.taken = clashes.taken.or(taken);
        }
        clashes
    }

    /// Names another object that keeps `object` from getting a hostname that both list. Two objects of one owner refuse each other. So the
    /// order of their arrival does not matter, and neither does a change that the watch has not reported yet.
    fn contender(&self, object: &TenantObject, key: &Key, owners: &[NamespaceOwners]) -> Option<String> {
        let other = &self.entries[key].object;
        let owner = other.owner().filter(|it| key.name != object.key.name && NamespaceOwners::of(&key.namespace, owners).allows(it))?;
        if object.owner() == Some(owner) {
            return Some(format!("the object {}/{} also asks for", key.namespace, key.name));
        }
        // The service does not know the hostnames of a tenant that a restore has made an orphan.
        (other.status.uid.is_some() && !self.tenants.contains_key(&key.name)).then(|| "a missing tenant of another owner has".to_owned())
    }

    /// Whether a tenant's object no longer lists a hostname.
    fn gives_up(&self, tenant: &v1::Tenant, hostname: &String) -> bool {
        let entry = mark_of(tenant).and_then(|it| self.entries.get(&Key { name: tenant.name.clone(), namespace: it.to_owned() }));
        let declared =
            entry.filter(|it| it.object.has(tenant) && it.object.deleted.is_none()).and_then(|it| it.object.declared.as_ref().ok());
        declared.is_some_and(|declared| !declared.spec.hostnames.contains(hostname))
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
            self.hostnames.forget_tenants();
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
                let (lister, before) = (Lister::Tenant(tenant.name.clone()), self.tenant(&tenant.name));
                let (old, new) = (hostnames_of(before.as_ref()), hostnames_of(exists.then_some(&tenant)));
                self.hostnames.replace(&lister, old, new, |key| self.changed.push(key));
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
        let is_listing = self.is_listing();
        match self.entries.get_mut(&key) {
            Some(entry) if entry.object.asks_for_same(&object) => entry.object = object,
            before => {
                let was_found = before.is_some_and(|entry| entry.is_deletion_found && entry.object.uid == object.uid);
                let entry = Entry::new(Arc::clone(&object), object.deleted.is_some() && (is_listing || was_found));
                let before = self.entries.insert(key.clone(), entry);
                self.relist(&key, before, object.hostnames());
            }
        }
    }

    fn relist(&mut self, key: &Key, before: Option<Entry>, new: &[String]) {
        let before = before.map(|entry| entry.object);
        let old = before.as_deref().map(TenantObject::hostnames).unwrap_or_default();
        self.hostnames.replace(&Lister::Object(key.clone()), old, new, |other| self.changed.push(other));
    }

    /// An object with the same name in another namespace may now take the tenant over.
    pub(super) fn remove(&mut self, key: &Key) {
        let before = self.entries.remove(key);
        self.relist(key, before, &[]);
        self.keys_named(&key.name).iter().for_each(|other| self.changed.push(other));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::object::MARK;
    use super::*;

    fn put_object(known: &mut Known, namespace: &str, name: &str, hostname: &str) {
        let metadata = json!({"name": name, "namespace": namespace, "uid": hostname});
        let object = json!({"metadata": metadata, "spec": {"owner": "acme", "class": "shop", "hostnames": [hostname]}});
        known.put(TenantObject::read(serde_json::from_value(object).unwrap()));
    }

    fn put_tenant(known: &mut Known, name: &str, owner: &str, index: u64) {
        let (hostnames, labels) = (vec!["a.example".to_owned()], [(MARK.to_owned(), "team".to_owned())].into());
        let spec = Some(v1::TenantSpec { owner: owner.to_owned(), hostnames, labels, ..Default::default() });
        let binding = Some(v1::Binding { epoch: Some(v1::Revision { incarnation: 1, index }), ..Default::default() });
        let status = Some(v1::TenantStatus { binding, ..Default::default() });
        known.take_fleet_event(true, Some(Object::Tenant(v1::Tenant { name: name.to_owned(), spec, status, ..Default::default() })));
    }

    /// Whether a hostname is taken, and whether one is shadowed.
    fn clashes(known: &Known, name: &str) -> (bool, bool) {
        let object = &known.entries[&Key { name: name.to_owned(), namespace: "team".to_owned() }].object;
        let found = known.clashes(object, known.tenant(name).as_ref(), &["team=acme", "other=globex"].map(|text| text.parse().unwrap()));
        (found.taken.is_some(), found.shadowed.is_some())
    }

    #[test]
    fn objects_that_ask_for_one_hostname_refuse_each_other_until_one_gives_it_up() {
        let mut known = Known::new();
        put_object(&mut known, "team", "first", "a.example");
        put_object(&mut known, "unbound", "stranger", "a.example");
        put_tenant(&mut known, "foreign", "globex", 1);
        assert_eq!(clashes(&known, "first"), (false, false));
        put_object(&mut known, "team", "copy", "a.example");
        assert_eq!([clashes(&known, "first"), clashes(&known, "copy")], [(true, false); 2]);
        while known.changed.pop().is_some() {}
        put_object(&mut known, "team", "copy", "b.example");
        assert_eq!(clashes(&known, "first"), (false, false));
        assert!(std::iter::from_fn(|| known.changed.pop()).any(|key| key.name == "first"));
    }

    #[test]
    fn only_an_existing_tenant_gets_a_hostname_that_another_is_about_to_give_up() {
        let mut known = Known::new();
        put_tenant(&mut known, "old", "acme", 1);
        put_object(&mut known, "team", "copy", "a.example");
        assert_eq!(clashes(&known, "copy"), (true, false));
        put_object(&mut known, "team", "old", "b.example");
        assert_eq!(clashes(&known, "copy"), (true, false), "a new tenant does not wait");
        known.take_fleet_event(true, Some(Object::Tenant(v1::Tenant { name: "copy".to_owned(), ..Default::default() })));
        assert_eq!(clashes(&known, "copy"), (false, false));
    }

    #[test]
    fn the_object_of_a_missing_tenant_keeps_its_hostname_from_other_owners() {
        let mut known = Known::new();
        put_object(&mut known, "team", "new", "a.example");
        for (status, is_taken) in [(json!({}), false), (json!({"uid": "1"}), true)] {
            let spec = json!({"owner": "globex", "class": "shop", "hostnames": ["a.example"]});
            let object = json!({"metadata": {"name": "orphan", "namespace": "other"}, "spec": spec, "status": status});
            known.put(TenantObject::read(serde_json::from_value(object).unwrap()));
            assert_eq!(clashes(&known, "new"), (is_taken, false));
        }
    }

    #[test]
    fn only_a_newer_tenant_shadows_a_hostname() {
        let mut known = Known::new();
        put_object(&mut known, "team", "own", "a.example");
        put_tenant(&mut known, "own", "acme", 2);
        put_tenant(&mut known, "undeleted", "acme", 1);
        assert_eq!(clashes(&known, "own"), (false, false));
        put_tenant(&mut known, "undeleted", "acme", 3);
        assert_eq!(clashes(&known, "own"), (false, true));
    }
}
