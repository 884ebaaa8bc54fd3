//! Carries an author's edits over to the next version of a class, with a three-way merge.
//!
//! The base of the merge is what the last import wrote. A comment at the end of the class has a short hash for each of its fields, so the
//! author needs no second file, and a text that the author removes is really gone.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use roadstead_core::model::TENANT_NAME;
use serde_json::Value;

use super::draft::{Notes, Topic};
use crate::terms::fields::text;
use crate::terms::kinds;

const PREFIX: &str = "#= ";
const PATH_BYTES: usize = 5;
const VALUE_BYTES: usize = 4;
/// Gives lines of 4,096 characters.
const LINE_BYTES: usize = 3072;
/// The most lines of a file that one note quotes.
const MAX_SHOWN_LINES: usize = 8;
pub(super) const MANIFESTS: &str = "spec.manifests.";

/// The hash of each field's value, by the hash of its path.
#[derive(Clone, Debug, Default)]
pub(super) struct Fingerprints(BTreeMap<Vec<u8>, Vec<u8>>);

fn hash(bytes: &[u8], length: usize) -> Vec<u8> {
    blake3::hash(bytes).as_bytes()[..length].to_vec()
}

impl Fingerprints {
    pub(super) fn of(spec: &Value) -> Self {
        let (mut all, mut open) = (Self::default(), vec![("spec".to_owned(), spec)]);
        while let Some((path, value)) = open.pop() {
            all.insert(&path, value);
            open.extend(members(value).into_iter().flatten().map(|(key, member)| (format!("{path}.{key}"), member)));
        }
        all
    }

    pub(super) fn comment(&self) -> Vec<String> {
        let bytes: Vec<u8> = self.0.iter().flat_map(|(path, value)| path.iter().chain(value)).copied().collect();
        let checked = [hash(&bytes, VALUE_BYTES), bytes].concat();
        let lines = checked.chunks(LINE_BYTES).map(|line| format!("{PREFIX}{}", BASE64_STANDARD.encode(line)));
        ["# Keep the next lines: `class import --from` finds your edits with them.".to_owned()].into_iter().chain(lines).collect()
    }

    pub(super) fn read(document: &str) -> Result<Option<Self>, &'static str> {
        let encoded: String = document.lines().filter_map(|line| line.strip_prefix(PREFIX)).map(str::trim).collect();
        if encoded.is_empty() {
            return Ok(None);
        }
        let checked = BASE64_STANDARD.decode(encoded).unwrap_or_default();
        let whole = checked.split_at_checked(VALUE_BYTES).filter(|(sum, bytes)| *sum == hash(bytes, VALUE_BYTES));
        let (_, bytes) = whole.ok_or("its lines that begin with #= are damaged: restore them, or remove them and repeat your edits")?;
        Ok(Some(Self(
            bytes
                .as_chunks::<{ PATH_BYTES + VALUE_BYTES }>()
                .0
                .iter()
                .map(|it| (it[..PATH_BYTES].to_vec(), it[PATH_BYTES..].to_vec()))
                .collect(),
        )))
    }

    /// Records a value that is no field of the class.
    pub(super) fn insert(&mut self, path: &str, value: &Value) {
        self.0.insert(hash(path.as_bytes(), PATH_BYTES), hash(value.to_string().as_bytes(), VALUE_BYTES));
    }

    /// Whether both have the same value at `path`, or both have none.
    pub(super) fn agrees_with(&self, other: &Self, path: &str) -> bool {
        let path = hash(path.as_bytes(), PATH_BYTES);
        self.0.get(&path) == other.0.get(&path)
    }

    pub(super) fn had(&self, path: &str, value: Option<&Value>) -> bool {
        self.0.get(&hash(path.as_bytes(), PATH_BYTES)) == value.map(|it| hash(it.to_string().as_bytes(), VALUE_BYTES)).as_ref()
    }
}

/// The fields of a map, or the items of a list in which each has its own name.
pub(super) fn members(value: &Value) -> Option<Vec<(String, &Value)>> {
    if let Some(fields) = value.as_object() {
        return Some(fields.iter().map(|(key, field)| (key.clone(), field)).collect());
    }
    let name = |item: &Value| match item["metadata"]["name"].as_str() {
        Some(name) => Some(format!("{}/{name}", text(item, "/kind"))),
        None => ["/mountPath", "/name", "/secretRef/name", "/configMapRef/name"]
            .iter()
            .find_map(|it| item.pointer(it)?.as_str())
            .map(str::to_owned),
    };
    let items: Vec<(String, &Value)> = value.as_array()?.iter().map(|item| Some((name(item)?, item))).collect::<Option<_>>()?;
    (items.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len() == items.len()).then_some(items)
}

pub(super) struct Merge<'a> {
    /// `None` for a class that was adopted, written by hand, or has lost its comments.
    pub(super) written: Option<&'a Fingerprints>,
    pub(super) notes: &'a mut Notes,
}

impl Merge<'_> {
    /// `None` stands for a missing field.
    pub(super) fn field(&mut self, path: &str, old: Option<&Value>, new: Option<&Value>) -> Option<Value> {
        let had = |value| self.written.is_some_and(|written| written.had(path, value));
        // The keys of a given secret already include the author's.
        if old == new || had(old) || path.ends_with(".given") && old.and(new).is_some() {
            return new.cloned();
        }
        let place = path.strip_prefix(MANIFESTS).unwrap_or(path);
        let is_of_site =
            self.written.is_none() && old.is_some_and(|it| kinds::replaced_part(text(it, "/apiVersion"), text(it, "/kind")).is_some());
        if let Some(merged) = old.zip(new).filter(|_| !is_of_site).and_then(|(old, new)| self.members(path, old, new)) {
            return Some(merged);
        }
        let (topic, kept, note) = match (self.written, old, new) {
            (Some(written), ..) if written.had(path, new) => (Topic::Changed, old, "keeps your edit"),
            (Some(_), Some(it), None) if path.starts_with(MANIFESTS) && has_identity(it) => {
                (Topic::First, new, "is gone or became a secret, and your edit of it is lost: if it kept tenants apart, repeat it")
            }
            (Some(_), _, None) if path.starts_with(MANIFESTS) => {
                (Topic::First, new, "is gone from the input, and your edit of it too: check that")
            }
            (Some(_), None, Some(it)) if it["apiVersion"].is_string() => (
                Topic::First,
                old,
                "stays left out. If you have renamed it, your copy lacks the input's changes, such as a new image: rename it in the input",
            ),
            (Some(_), Some(Value::String(own)), Some(Value::String(input))) if input.contains('\n') => {
                let own: BTreeSet<&str> = own.lines().collect();
                let lacking: Vec<&str> = input.lines().filter(|line| !own.contains(line)).map(str::trim).collect();
                let first = &lacking[..lacking.len().min(MAX_SHOWN_LINES)];
                let note = format!(
                    "keeps your edit, but the input has changed it too: keep your lines, and add the new ones among its {} others, such as {first:?}",
                    lacking.len()
                );
                self.notes.add(Topic::First, place, note);
                return old.cloned();
            }
            (Some(_), ..) => {
                (Topic::First, old, "keeps your edit, but the input has changed it too: compare with an import without --from")
            }
            (None, None, _) => return new.cloned(),
            (None, ..) if is_of_site || !path.starts_with(MANIFESTS) => (Topic::Changed, old, "stays as it was"),
            (None, Some(it), None) if is_per_tenant(it) => {
                (Topic::First, old, "has a tenant's value, but is gone from the input: move the value")
            }
            (None, Some(it), _) if is_per_tenant(it) => {
                (Topic::ToDo, old, "keeps a tenant's value: check that the input has the same format")
            }
            (None, Some(it), Some(now)) if is_setting(path) && has_identity(it) && !has_identity(now) => {
                (Topic::First, old, "keeps the tenant's name or address, although the input has one text for all tenants: check that")
            }
            (None, ..) if is_setting(path) => {
                (Topic::First, new, "is changed or removed by the input: check that you gave it the tenants' values")
            }
            (None, Some(it), None) if it["apiVersion"].is_string() && it["metadata"].is_object() => {
                (Topic::First, new, "is not in the input, so a roll-out deletes it: copy it into the class if tenants need it")
            }
            (None, ..) => (Topic::Changed, new, "differed, and now follows the input"),
        };
        self.notes.add(topic, place, note);
        kept.cloned()
    }

    /// Items have the order of the input. One that only the old list has stays behind its predecessor, to which a variable may refer.
    fn members(&mut self, path: &str, old: &Value, new: &Value) -> Option<Value> {
        let (mut before, after) = members(old).zip(members(new)).filter(|_| old.is_array() == new.is_array())?;
        if self.written.is_none() && path.ends_with(".containers") {
            follow_rename(&mut before, &after);
        }
        let (mut keys, mut next) = (after.iter().map(|(key, _)| key.clone()).collect::<Vec<_>>(), 0);
        for (key, _) in &before {
            let known = keys.iter().position(|other| other == key);
            if known.is_none() {
                keys.insert(next, key.clone());
            }
            next = known.unwrap_or(next) + 1;
        }
        let (before, after) = (BTreeMap::from_iter(before), BTreeMap::from_iter(after));
        let merged = keys.into_iter().filter_map(|key| {
            self.field(&format!("{path}.{key}"), before.get(&key).copied(), after.get(&key).copied()).map(|value| (key, value))
        });
        Some(if new.is_array() { merged.map(|(_, value)| value).collect() } else { merged.collect() })
    }
}

/// If one item is gone and one is new, gives the old one the new name.
fn follow_rename(before: &mut [(String, &Value)], after: &[(String, &Value)]) {
    let added: Vec<_> = after.iter().filter(|new| before.iter().all(|old| old.0 != new.0)).collect();
    let mut gone: Vec<_> = before.iter_mut().filter(|old| after.iter().all(|new| old.0 != new.0)).collect();
    if let ([old], [new]) = (&mut gone[..], &added[..]) {
        old.0.clone_from(&new.0);
    }
}

/// Whether a field, other than a whole object, depends on a tenant's values or name.
pub(super) fn is_per_tenant(value: &Value) -> bool {
    value["apiVersion"].is_null() && ["{{ values.", "{{ tenant."].iter().any(|it| value.to_string().contains(it))
}

pub(super) fn has_identity(value: &Value) -> bool {
    [TENANT_NAME, "{{ namespace", "{{ hostnames"].iter().any(|it| value.to_string().contains(it))
}

/// Whether a field tells a program what to do, such as where to find its data.
pub(super) fn is_setting(path: &str) -> bool {
    let has_field = |name: &str| path.split('.').any(|step| step == name);
    ["env", "args", "command", "workingDir", "data", "subPath"].into_iter().any(has_field)
        && !["valueFrom", "volumes"].into_iter().any(has_field)
}
