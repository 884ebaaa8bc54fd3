//! The fields of an object that belong to Roadstead's field manager according to `managedFields`, with their current values.
//!
//! The agent keeps no other contents of an object, because comparisons only need these fields. If a rendered field is not among these
//! fields, another manager has taken it over, or it was never applied. If one of these fields is no longer rendered, Roadstead must release
//! the field.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use serde_json::Value;

/// The field manager for everything that is rendered.
pub(crate) const MANAGER: &str = "roadstead";
/// The field manager for the fields that keep a stopped tenant's workloads at zero replicas. The fields are released when the tenant runs
/// again.
pub(crate) const STOP_MANAGER: &str = "roadstead-rest";
/// Prefix of the field managers that `kubectl` uses, such as `kubectl-edit` and `kubectl-client-side-apply`.
pub(crate) const KUBECTL: &str = "kubectl";

/// Fields that Roadstead manages, as a tree.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ManagedFields {
    /// A value that is managed as a whole; null if the managed value no longer exists.
    Leaf(Value),
    /// Some fields of an object, sorted by name.
    Fields(Box<[(Arc<str>, ManagedFields)]>),
    /// Some items of a list, in the order of the list. Each item has a key.
    Items(Box<[(ItemKey, ManagedFields)]>),
}

/// Identifies an item of a list.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ItemKey {
    /// The values of these fields identify the item.
    Fields(Box<[(Arc<str>, Value)]>),
    /// The item has no key fields, so its whole value identifies the item.
    Whole(Value),
}

/// Stores each field name once, because all objects use the same few hundred names.
#[derive(Clone, Debug, Default)]
pub(crate) struct FieldNames(Arc<Mutex<HashSet<Arc<str>>>>);

impl FieldNames {
    fn get(&self, name: &str) -> Arc<str> {
        let mut known = self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if let Some(name) = known.get(name) {
            return name.clone();
        }
        let name: Arc<str> = name.into();
        known.insert(name.clone());
        name
    }
}

impl ManagedFields {
    /// Whether Roadstead manages no field.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::Fields(fields) if fields.is_empty())
    }

    /// Returns the fields of `live` that Roadstead has applied, according to `entries`.
    pub(crate) fn applied(live: &Value, entries: &[ManagedFieldsEntry], names: &FieldNames) -> Self {
        Self::by(live, entries, "Apply", names)
    }

    /// Returns the fields of `live` that Roadstead has created, according to `entries`.
    pub(crate) fn created(live: &Value, entries: &[ManagedFieldsEntry], names: &FieldNames) -> Self {
        Self::by(live, entries, "Update", names)
    }

    fn by(live: &Value, entries: &[ManagedFieldsEntry], operation: &str, names: &FieldNames) -> Self {
        let ours = |entry: &&ManagedFieldsEntry| {
            let so = entry.operation.as_deref() == Some(operation) && entry.subresource.as_deref().unwrap_or_default().is_empty();
            so && entry.manager.as_deref() == Some(MANAGER)
        };
        match entries.iter().find(ours).and_then(|entry| entry.fields_v1.as_ref()) {
            Some(fields) => Self::project(live, &fields.0, names),
            None => Self::Fields(Box::default()),
        }
    }

    /// Returns the parts of `live` that `fields` names. `fields` has the format of `managedFields`: `f:` is a field, `k:` a list item with
    /// these key fields, `v:` a list item with this value, `.` the object or list itself.
    fn project(live: &Value, fields: &Value, names: &FieldNames) -> Self {
        let Some(fields) = fields.as_object().filter(|fields| !fields.is_empty()) else { return Self::Leaf(live.clone()) };
        let mut some = Vec::new();
        let mut items = Vec::new();
        for (step, below) in fields {
            match step.split_once(':') {
                Some(("f", name)) => {
                    let value = live.get(name).unwrap_or(&Value::Null);
                    some.push((names.get(name), Self::project(value, below, names)));
                }
                Some(("k", key)) => items.extend(Self::item(live, key, false, below, names)),
                Some(("v", key)) => items.extend(Self::item(live, key, true, below, names)),
                // "." stands for the object or list itself and not for a field, so it adds nothing. Items by index ("i:") do not occur in
                // lists that can be applied.
                Some(_) | None => {}
            }
        }
        if items.is_empty() {
            some.sort_by(|a, b| a.0.cmp(&b.0));
            return Self::Fields(some.into());
        }
        items.sort_by_key(|(place, ..)| *place);
        Self::Items(items.into_iter().map(|(_, key, owned)| (key, owned)).collect())
    }

    fn item(live: &Value, key: &str, whole: bool, below: &Value, names: &FieldNames) -> Option<(usize, ItemKey, Self)> {
        let key: Value = serde_json::from_str(key).ok()?;
        let list = live.as_array().map_or(&[][..], Vec::as_slice);
        let place = list.iter().position(|item| match key.as_object() {
            Some(key) if !whole => key.iter().all(|(name, value)| item.get(name) == Some(value)),
            Some(_) | None => *item == key,
        });
        let value = place.map_or(&Value::Null, |place| &list[place]);
        let key = match key {
            Value::Object(key) if !whole => ItemKey::Fields(key.into_iter().map(|(name, value)| (names.get(&name), value)).collect()),
            key => ItemKey::Whole(key),
        };
        let owned = if whole { Self::Leaf(value.clone()) } else { Self::project(value, below, names) };
        Some((place.unwrap_or(usize::MAX), key, owned))
    }

    /// Returns the managed fields with their current values.
    pub(crate) fn to_value(&self) -> Value {
        match self {
            Self::Leaf(value) => value.clone(),
            Self::Fields(fields) => {
                fields.iter().map(|(name, field)| (name.to_string(), field.to_value())).filter(|(_, value)| !value.is_null()).collect()
            }
            Self::Items(items) => items.iter().map(|(_, item)| item.to_value()).collect(),
        }
    }
}

/// Whether a field of `spec` has a manager other than [`STOP_MANAGER`]. A stop takes a field from other managers only if it changes the value.
pub(crate) fn is_kept_by_stop(entries: &[ManagedFieldsEntry], field: &str) -> bool {
    let others = entries.iter().filter(|entry| entry.manager.as_deref() != Some(STOP_MANAGER));
    others.filter_map(|entry| entry.fields_v1.as_ref()).any(|fields| !fields.0["f:spec"][format!("f:{field}")].is_null())
}

/// Whether [`STOP_MANAGER`] manages any field.
pub(crate) fn has_stop_fields(entries: &[ManagedFieldsEntry]) -> bool {
    entries.iter().any(|entry| entry.manager.as_deref() == Some(STOP_MANAGER))
}

/// Whether [`STOP_MANAGER`] and another manager have both set the replicas to zero.
pub(crate) fn shares_stopped_replicas(entries: &[ManagedFieldsEntry]) -> bool {
    let mut owners = entries.iter().filter(|entry| entry.fields_v1.as_ref().is_some_and(|it| it.0["f:spec"].get("f:replicas").is_some()));
    owners.clone().count() > 1 && owners.any(|entry| entry.manager.as_deref() == Some(STOP_MANAGER))
}
