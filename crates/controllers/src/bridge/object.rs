//! Reads an object of the kind `Tenant`, and prints an existing tenant as such an object.
//!
//! The spec is that of a tenant's document, with the tenant's labels in `spec.labels`: the object's own labels belong to Kubernetes.

use std::fmt::Write;
use std::path::Path;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::DynamicObject;
use roadstead_api::v1;
use roadstead_documents::change::{Change, Difference};
use roadstead_documents::document::{API_VERSION, Document, Kind, Spec};
use roadstead_documents::files::load_text;
use roadstead_documents::object::Object;
use roadstead_documents::tenant::TenantSpec;
use serde_json::{Map, Value, json};

use super::status::Status;

/// The label of a tenant that names the namespace of its object.
pub(super) const MARK: &str = "roadstead.dev/bridge";
/// The label of a tenant whose deletion was called off, with the object's UID. Only the event that setting it causes matters: a restore of
/// the API server can bring the confirmed deletion back, and anyone who changes the tenant may remove the label.
pub(super) const KEPT: &str = "roadstead.dev/kept";
/// The annotation with which an object asks for an existing tenant. Its value is the tenant's UID, or [`FIRST`].
pub(super) const TAKE_OVER: &str = "roadstead.dev/take-over";
/// Asks for any tenant with the object's name, but only while the object has had none. So a leftover annotation takes no later tenant.
const FIRST: &str = "true";
/// The annotation with which an object's deletion also deletes its tenant. Its value is the name, so it cannot be set for many objects at once.
pub(super) const CONFIRM_DELETION: &str = "roadstead.dev/confirm-deletion";
/// Only objects that confirm their deletion have this finalizer. So an outage of the bridge delays no other deletion.
pub(super) const FINALIZER: &str = "roadstead.dev/delete-tenant";
/// The most problems of an object that its status lists.
const MAX_PROBLEMS: usize = 5;

/// Identifies an object. Objects with the same name are neighbours in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Key {
    pub(super) name: String,
    pub(super) namespace: String,
}

/// A valid spec.
#[derive(Debug)]
pub(super) struct Declared {
    pub(super) spec: TenantSpec,
    has_desired: bool,
}

#[derive(Debug)]
pub(super) struct TenantObject {
    pub(super) key: Key,
    pub(super) uid: String,
    pub(super) resource_version: String,
    pub(super) generation: i64,
    pub(super) created: Timestamp,
    /// When the deletion of the object began.
    pub(super) deleted: Option<Timestamp>,
    pub(super) finalizers: Vec<String>,
    pub(super) confirms_deletion: bool,
    /// The value of [`TAKE_OVER`].
    pub(super) take_over: Option<String>,
    /// The spec, or its problems.
    pub(super) declared: Result<Box<Declared>, String>,
    pub(super) status: Status,
}

impl TenantObject {
    pub(super) fn read(mut object: DynamicObject) -> Self {
        let key = Key { name: object.name_any(), namespace: object.namespace().unwrap_or_default() };
        let confirms = match object.annotations().get(CONFIRM_DELETION) {
            Some(other) if *other != key.name => Err(format!("the annotation {CONFIRM_DELETION} must have the value \"{}\"", key.name)),
            found => Ok(found.is_some()),
        };
        let take_over = match object.annotations().get(TAKE_OVER) {
            Some(other) if other != FIRST && u64::from_str_radix(other, 16).is_err() => {
                Err(format!("the annotation {TAKE_OVER} must have the value \"{FIRST}\", or the tenant's UID"))
            }
            found => Ok(found.cloned()),
        };
        let is_unknown = |key: &&String| key.starts_with("roadstead.dev/") && ![CONFIRM_DELETION, TAKE_OVER].contains(&key.as_str());
        let unknown = object.annotations().keys().find(is_unknown);
        let spelling = unknown.map_or(Ok(()), |key| Err(format!("unknown annotation {key}; use {CONFIRM_DELETION} or {TAKE_OVER}")));
        let status = object.data.as_object_mut().and_then(|fields| fields.remove("status")).unwrap_or_default();
        // A newer bridge may have written other conditions.
        let only_uid = || Status { uid: status["uid"].as_str().map(str::to_owned), ..Status::default() };
        let metadata = object.metadata;
        Self {
            uid: metadata.uid.unwrap_or_default(),
            resource_version: metadata.resource_version.unwrap_or_default(),
            generation: metadata.generation.unwrap_or_default(),
            created: metadata.creation_timestamp.map(|time| time.0).unwrap_or_default(),
            deleted: metadata.deletion_timestamp.map(|time| time.0),
            finalizers: metadata.finalizers.unwrap_or_default(),
            confirms_deletion: confirms == Ok(true),
            take_over: take_over.clone().unwrap_or_default(),
            declared: confirms.and(take_over).and(spelling).and_then(|()| Declared::read(&key.name, object.data)).map(Box::new),
            status: serde_json::from_value(status.clone()).unwrap_or_else(|_| only_uid()),
            key,
        }
    }

    pub(super) fn has_finalizer(&self) -> bool {
        self.finalizers.iter().any(|finalizer| finalizer == FINALIZER)
    }

    /// Whether two versions of an object ask for the same.
    pub(super) fn asks_for_same(&self, other: &Self) -> bool {
        let order = |it: &Self| (it.generation, it.deleted.is_some(), it.confirms_deletion);
        self.uid == other.uid && order(self) == order(other) && self.take_over == other.take_over
    }

    /// Whether the object's annotation asks for this tenant.
    pub(super) fn takes_over(&self, tenant: &v1::Tenant) -> bool {
        self.take_over.as_ref().is_some_and(|value| *value == tenant.uid || (value == FIRST && self.status.uid.is_none()))
    }

    /// The owner that a valid object names.
    pub(super) fn owner(&self) -> Option<&str> {
        self.declared.as_ref().ok().map(|declared| declared.spec.owner.0.as_str())
    }

    /// The hostnames that the object asks for. An invalid or deleted object asks for none.
    pub(super) fn hostnames(&self) -> &[String] {
        self.declared.as_ref().ok().filter(|_| self.deleted.is_none()).map_or(&[], |declared| &declared.spec.hostnames)
    }

    /// The tenant's class and version, if the object names another version of this class.
    pub(super) fn replaced_by(&self) -> Option<&str> {
        let (wanted, present) = (self.declared.as_ref().ok()?.spec.class.as_str(), self.status.class.as_deref()?);
        (wanted != present && wanted.split_once('@')?.0 == present.split_once('@')?.0).then_some(present)
    }

    /// Whether a tenant belongs to this object. A restore of the service can remove the label, or bring back an earlier tenant with the name.
    pub(super) fn has(&self, tenant: &v1::Tenant) -> bool {
        let is_same = self.status.uid.as_ref().map(|uid| *uid == tenant.uid);
        // A new customer may get the name of a tenant whose object was deleted.
        let is_named = if self.take_over.is_some() { self.takes_over(tenant) } else { is_same.is_none() };
        let may_get = is_named && self.owner() == owner_of(tenant);
        match mark_of(tenant) {
            Some(namespace) => namespace == self.key.namespace && (is_same == Some(true) || may_get),
            None => is_same == Some(true),
        }
    }
}

impl Declared {
    /// `document` has the fields of the object, without metadata and status.
    fn read(name: &str, mut document: Value) -> Result<Self, String> {
        let spec = document.get_mut("spec").and_then(Value::as_object_mut).ok_or("`spec` is missing")?;
        let (labels, has_desired) = (spec.remove("labels"), spec.contains_key("desired"));
        (document["apiVersion"], document["kind"]) = (json!(API_VERSION), json!(Kind::Tenant.name()));
        document["metadata"] = labels.map_or_else(|| json!({"name": name}), |labels| json!({"name": name, "labels": labels}));
        let mut loaded = load_text("", Path::new(""), as_yaml(&document).as_bytes(), |_| Ok(())).map_err(|bad| {
            let problems = bad.0.iter().take(MAX_PROBLEMS).map(|it| match it.field.replace("metadata.labels", "spec.labels") {
                field if field.is_empty() => it.message.clone(),
                field => format!("{field}: {}", it.message),
            });
            Vec::from_iter(problems).join("; ")
        })?;
        match loaded.pop().map(|item| item.document.spec) {
            Some(Spec::Tenant(spec)) => Ok(Self { spec: *spec, has_desired }),
            _ => Err("the object is not a tenant".to_owned()),
        }
    }

    /// The spec that the tenant should get; `None` if it has this spec. Version, desired state and labels stay if the object omits them.
    pub(super) fn change(&self, key: &Key, current: Option<&v1::Tenant>) -> Option<v1::TenantSpec> {
        let (mut spec, stored) = (self.spec.clone(), current.and_then(|tenant| tenant.spec.as_ref()).map(TenantSpec::from));
        if let Some(stored) = stored {
            spec.desired = if self.has_desired { spec.desired } else { stored.desired };
            spec.labels = spec.labels.or(stored.labels);
            if has_same_entries(&spec.values, &stored.values) {
                spec.values = stored.values;
            }
        }
        spec.labels.get_or_insert_default().insert(MARK.to_owned(), key.namespace.clone());
        let document = Document { name: key.name.clone(), spec: Spec::Tenant(Box::new(spec)) };
        let change = Change::between(&document, current.map(|tenant| Object::Tenant(Box::new(tenant.clone()))));
        match (change.difference(), change.desired) {
            (Difference::Created | Difference::Configured, Object::Tenant(tenant)) => tenant.spec,
            _ => None,
        }
    }
}

/// JSON that is also YAML, which allows some characters only as escapes, and takes others for line breaks.
fn as_yaml(document: &Value) -> String {
    let needs_escape = |letter| matches!(letter, '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    document.to_string().chars().fold(String::new(), |mut text, letter| {
        if needs_escape(letter) {
            write!(text, "\\u{:04x}", u32::from(letter)).expect("a string takes any text");
        } else {
            text.push(letter);
        }
        text
    })
}

/// Whether Kubernetes may have made `declared` of `stored`: it writes 1.0 as 1 and rounds huge integers, and `kubectl apply` drops nulls.
/// A template may render such values differently, so sending them would restart the pods of a tenant that is taken over.
fn is_same_value(declared: &Value, stored: &Value) -> bool {
    match (declared, stored) {
        (Value::Object(declared), Value::Object(stored)) => has_same_entries(declared, stored),
        (Value::Array(declared), Value::Array(stored)) => {
            declared.len() == stored.len() && declared.iter().zip(stored).all(|(declared, stored)| is_same_value(declared, stored))
        }
        (Value::Number(declared), Value::Number(stored)) if !stored.is_i64() => declared.as_f64() == stored.as_f64(),
        _ => declared == stored,
    }
}

fn has_same_entries(declared: &Map<String, Value>, stored: &Map<String, Value>) -> bool {
    declared.keys().all(|key| stored.contains_key(key))
        && stored.iter().all(|(key, stored)| is_same_value(declared.get(key).unwrap_or(&Value::Null), stored))
}

/// The namespace that manages a tenant.
#[must_use]
pub fn mark_of(tenant: &v1::Tenant) -> Option<&str> {
    tenant.spec.as_ref()?.labels.get(MARK).map(String::as_str)
}

pub(super) fn owner_of(tenant: &v1::Tenant) -> Option<&str> {
    tenant.spec.as_ref().map(|spec| spec.owner.as_str())
}

/// A spec without the bridge's labels, for a tenant that no object has created.
#[must_use]
pub fn unmarked(mut spec: v1::TenantSpec) -> v1::TenantSpec {
    spec.labels.retain(|key, _| key != MARK && key != KEPT);
    spec
}

/// An object that takes a tenant over and changes nothing. It leaves the version to roll-outs, and hibernation to operators.
#[must_use]
pub fn exported(tenant: &v1::Tenant, namespace: &str) -> Value {
    let mut stored = unmarked(tenant.spec.clone().unwrap_or_default());
    // A deadline in the past would keep the file from creating the tenant again.
    stored.deadline.take_if(|_| tenant.status.as_ref().is_some_and(|status| status.binding.is_some()));
    let mut spec = json!(TenantSpec { class: stored.class.clone(), namespace: None, ..TenantSpec::from(&stored) });
    if let Some(fields) = spec.as_object_mut() {
        fields.remove("desired");
        fields.extend((!stored.labels.is_empty()).then(|| ("labels".to_owned(), json!(stored.labels))));
    }
    let metadata = json!({"name": tenant.name, "namespace": namespace, "annotations": {TAKE_OVER: tenant.uid}});
    json!({"apiVersion": API_VERSION, "kind": Kind::Tenant.name(), "metadata": metadata, "spec": spec})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(object: Value) -> TenantObject {
        TenantObject::read(serde_json::from_value(object).unwrap())
    }

    #[test]
    fn a_problem_names_its_field() {
        let spec = json!({"owner": "acme", "class": "shop"});
        let with = |field: &str, value: Value| {
            let mut spec = spec.clone();
            spec[field] = value;
            json!({"metadata": {"name": "anvils"}, "spec": spec})
        };
        for (object, expected) in [
            (with("hostname", json!(["a.example"])), "did you mean `hostnames`"),
            (with("constraints", json!({"region": ["eu"]})), "did you mean `regions`"),
            (with("labels", json!({"a b": "c"})), "spec.labels"),
            (json!({"metadata": {"name": "anvils"}, "spec": spec, "hostnames": []}), "unknown field `hostnames`"),
            (json!({"metadata": {"name": "anvils.example"}, "spec": spec}), "metadata.name"),
            (json!({"metadata": {"name": "anvils", "annotations": {CONFIRM_DELETION: "true"}}, "spec": spec}), "the value \"anvils\""),
            (
                json!({"metadata": {"name": "anvils", "annotations": {"roadstead.dev/takeover": "true"}}, "spec": spec}),
                "unknown annotation",
            ),
        ] {
            let object = read(object);
            assert!(object.declared.as_ref().is_err_and(|why| why.contains(expected)) && !object.confirms_deletion, "{object:?}");
        }
    }

    #[test]
    fn only_another_version_of_the_same_class_replaces_that_of_an_object() {
        for (class, expected) in [("shop@1", Some("shop@2")), ("shop@2", None), ("shop", None), ("blog@1", None)] {
            let mut object = read(json!({"metadata": {"name": "anvils"}, "spec": {"owner": "acme", "class": class}}));
            object.status.class = Some("shop@2".to_owned());
            assert_eq!(object.replaced_by(), expected, "{class}");
        }
    }

    #[test]
    fn values_that_only_kubernetes_has_changed_are_not_sent() {
        let values = json!({"ratio": 1.0, "id": u64::MAX, "list": [{"unset": null}], "count": 9_007_199_254_740_993_i64});
        let spec = json!({"owner": "acme", "class": "shop@1", "values": values});
        let mut stored = v1::TenantSpec::from(&serde_json::from_value::<TenantSpec>(spec.clone()).unwrap());
        stored.labels.insert(MARK.to_owned(), "shops".to_owned());
        let tenant = v1::Tenant { name: "anvils".to_owned(), spec: Some(stored), ..Default::default() };
        for (key, value, is_sent) in [
            ("ratio", json!(1), false),
            ("id", json!(1.844_674_407_370_955_2e19), false),
            ("list", json!([{}]), false),
            ("ratio", json!(2), true),
            ("list", json!([]), true),
            ("count", json!(9_007_199_254_740_992_i64), true),
            ("new", json!(null), true),
        ] {
            let mut spec = spec.clone();
            spec["values"][key] = value;
            let object = read(json!({"metadata": {"name": "anvils", "namespace": "shops"}, "spec": spec}));
            assert_eq!(object.declared.unwrap().change(&object.key, Some(&tenant)).is_some(), is_sent, "{spec}");
        }
    }

    #[test]
    fn an_exported_tenant_gets_only_the_mark() {
        let spec: TenantSpec = serde_json::from_value(json!({
            "owner": "acme", "class": "shop@1.0.0", "namespace": "adopted", "desired": "Hibernated", "hostnames": ["a.example"],
            "values": {"text": "yes\n\u{e4}\u{1f600}\u{7f}\u{85}\u{2028}", "number": 1.5, "nothing": null}, "volumes": {"data": "5Gi"}, "priority": 3,
            "deletionProtection": true, "denyEgress": true, "sleep": {"after": "never"}, "constraints": {"regions": ["eu"]},
        }))
        .unwrap();
        let mut stored = v1::TenantSpec { labels: [("plan".to_owned(), "pro".to_owned())].into(), ..v1::TenantSpec::from(&spec) };
        let tenant = v1::Tenant { name: "anvils".to_owned(), uid: "1".to_owned(), spec: Some(stored.clone()), ..Default::default() };
        let object = read(exported(&tenant, "shops"));
        stored.labels.insert(MARK.to_owned(), "shops".to_owned());
        assert_eq!(object.declared.unwrap().change(&object.key, Some(&tenant)), Some(stored));
    }
}
