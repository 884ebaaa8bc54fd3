//! Compares an object with its rendering. An object matches its rendering if Roadstead manages exactly the rendered fields, with the
//! rendered values.
//!
//! `resourceVersion` and `generation` do not show whether an object matches its rendering: each status update changes `resourceVersion`,
//! and Secrets have no `generation`. Fields of other managers and defaults of the API server are ignored, except inside a value that can
//! only be managed as a whole.

use roadstead_class::{WrittenQuantity, cede, selects_item};
use serde_json::Value;

use super::managed_fields::{ItemKey, ManagedFields};

/// Fields that contain quantities. The API server may write a quantity in another form: `1000m` becomes `1`.
const QUANTITIES: &[&str] = &[
    "capacity",
    "default",
    "defaultRequest",
    "emptyDir",
    "hard",
    "limits",
    "max",
    "maxLimitRequestRatio",
    "min",
    "overhead",
    "requests",
    "resourceFieldRef",
    "target",
];
/// Lists whose items are managed one by one, so that an empty list has no field manager.
const KEYED_LISTS: &[&str] = &[
    "env",
    "hostAliases",
    "imagePullSecrets",
    "initContainers",
    "ports",
    "topologySpreadConstraints",
    "volumeDevices",
    "volumeMounts",
    "volumes",
];
/// The number of billionths in a whole unit. Quantities have at most nine decimal places.
const NANO: i128 = 1_000_000_000;

/// The path of the first field that differs, innermost name first. Displayed as `spec.replicas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Difference(Vec<String>);

impl Difference {
    fn at(name: &str) -> Self {
        Self(vec![name.to_owned()])
    }

    fn below(mut self, name: &str) -> Self {
        self.0.push(name.to_owned());
        self
    }
}

impl std::fmt::Display for Difference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let path: Vec<&str> = self.0.iter().rev().map(String::as_str).collect();
        f.write_str(&path.join("."))
    }
}

/// Paths of ceded fields, which are not compared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ceded<'a> {
    paths: &'a [&'a [String]],
    depth: usize,
}

impl<'a> Ceded<'a> {
    pub(crate) fn new(paths: &'a [&'a [String]]) -> Self {
        Self { paths, depth: 0 }
    }

    fn is_empty(self) -> bool {
        self.paths.is_empty()
    }
}

/// Compares an object with its rendered body.
///
/// # Errors
/// The first field that differs.
pub(crate) fn matches_rendering(body: &Value, managed: &ManagedFields, ceded: Ceded<'_>) -> Result<(), Difference> {
    let ManagedFields::Fields(fields) = managed else { return Err(Difference::at("metadata")) };
    let Some(object) = body.as_object() else { return Err(Difference::at("kind")) };
    let rendered = object.iter().filter(|(name, _)| !matches!(name.as_str(), "apiVersion" | "kind"));
    match_fields(rendered, fields, ceded, Place::Top)
}

/// Where a value is in its object. The rules for the comparison depend on this place.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Top,
    /// The object's metadata. No field manager owns the name and the namespace.
    Metadata,
    /// Labels, annotations, or a ConfigMap's data. The names in these fields are arbitrary, and the values are texts.
    Texts,
    /// A value in one of the fields [`QUANTITIES`].
    Quantities,
    Elsewhere,
}

impl Place {
    fn below(self, name: &str) -> Self {
        match self {
            Self::Top if name == "metadata" => Self::Metadata,
            Self::Top if matches!(name, "data" | "binaryData" | "stringData") => Self::Texts,
            Self::Metadata | Self::Texts => Self::Texts,
            Self::Quantities => Self::Quantities,
            Self::Top | Self::Elsewhere if QUANTITIES.contains(&name) => Self::Quantities,
            Self::Top | Self::Elsewhere => Self::Elsewhere,
        }
    }
}

fn match_value(rendered: &Value, managed: &ManagedFields, ceded: Ceded<'_>, place: Place) -> Result<(), Difference> {
    match (managed, rendered) {
        (ManagedFields::Leaf(value), _) if contains(rendered, value, place) => Ok(()),
        (ManagedFields::Leaf(value), _) if !ceded.is_empty() => {
            let mut rendered = rendered.clone();
            ceded.paths.iter().for_each(|path| cede(&mut rendered, &path[ceded.depth..], value));
            match_value(&rendered, managed, Ceded::new(&[]), place)
        }
        (ManagedFields::Fields(fields), Value::Object(object)) => match_fields(object.iter(), fields, ceded, place),
        (ManagedFields::Fields(fields), Value::Array(items)) if fields.is_empty() && items.is_empty() => Ok(()),
        (ManagedFields::Items(managed), Value::Array(items)) => match_items(items, managed, ceded),
        (ManagedFields::Leaf(_) | ManagedFields::Fields(_) | ManagedFields::Items(_), _) => Err(Difference(Vec::new())),
    }
}

fn match_fields<'a>(
    rendered: impl Iterator<Item = (&'a String, &'a Value)>,
    managed: &[(std::sync::Arc<str>, ManagedFields)],
    ceded: Ceded<'_>,
    place: Place,
) -> Result<(), Difference> {
    let mut matched = 0;
    for (name, value) in rendered {
        if value.is_null() || is_ceded(ceded, name) || (place == Place::Metadata && matches!(name.as_str(), "name" | "namespace")) {
            continue;
        }
        // Rendered and managed fields are usually in the same order, so the next managed field is checked before the binary search.
        let in_order = managed.get(matched).is_some_and(|(known, _)| **known == *name.as_str());
        let found = if in_order { Ok(matched) } else { managed.binary_search_by(|(known, _)| known.as_ref().cmp(name.as_str())) };
        let at = match found {
            Ok(at) => at,
            Err(_) if value.as_array().is_some_and(Vec::is_empty) && KEYED_LISTS.contains(&name.as_str()) => continue,
            Err(_) => return Err(Difference::at(name)),
        };
        let paths = through(ceded, |step| step == name);
        let below = Ceded { paths: &paths, depth: ceded.depth + 1 };
        match_value(value, &managed[at].1, below, place.below(name)).map_err(|difference| difference.below(name))?;
        matched += 1;
    }
    let left = if ceded.is_empty() { 0 } else { managed.iter().filter(|(name, _)| is_ceded(ceded, name)).count() };
    if matched + left == managed.len() {
        return Ok(());
    }
    Err(Difference::at("(a field that is no longer rendered)"))
}

fn is_ceded(ceded: Ceded<'_>, name: &str) -> bool {
    ceded.paths.iter().any(|path| path.len() == ceded.depth + 1 && path[ceded.depth] == name)
}

/// Returns the ceded paths that continue through one field or item. `leads_there` tests the next step of each path.
fn through(ceded: Ceded<'_>, leads_there: impl Fn(&str) -> bool) -> Vec<&[String]> {
    ceded.paths.iter().copied().filter(|path| path.get(ceded.depth).is_some_and(|step| leads_there(step))).collect()
}

/// Compares items in their order, which matters for init containers and environment variables.
fn match_items(rendered: &[Value], managed: &[(ItemKey, ManagedFields)], ceded: Ceded<'_>) -> Result<(), Difference> {
    if rendered.len() != managed.len() {
        return Err(Difference::at("(number of items)"));
    }
    for (place, (item, (key, managed))) in rendered.iter().zip(managed).enumerate() {
        let name = || item.get("name").and_then(Value::as_str).map_or_else(|| format!("[{place}]"), |name| format!("[{name}]"));
        if !is_item(item, key) {
            return Err(Difference::at(&name()));
        }
        let (paths, depth) = (through(ceded, |step| selects_item(step, item)), ceded.depth + 1);
        if paths.iter().any(|path| path.len() == depth) {
            continue;
        }
        match_value(item, managed, Ceded { paths: &paths, depth }, Place::Elsewhere).map_err(|difference| difference.below(&name()))?;
    }
    Ok(())
}

/// Whether an item has this key. A port may omit its protocol, whose default is `TCP`.
fn is_item(item: &Value, key: &ItemKey) -> bool {
    match key {
        ItemKey::Whole(whole) => item == whole,
        ItemKey::Fields(fields) => fields.iter().all(|(name, value)| match item.get(name.as_ref()) {
            Some(found) => found == value,
            None => name.as_ref() == "protocol" && value == "TCP",
        }),
    }
}

/// Whether the existing value contains everything that is rendered. The API server may have added defaults to the existing value.
fn contains(rendered: &Value, live: &Value, place: Place) -> bool {
    match (rendered, live) {
        (Value::Object(rendered), Value::Object(live)) => rendered.iter().all(|(name, value)| match live.get(name) {
            Some(live) => contains(value, live, place.below(name)),
            None => is_zero(value),
        }),
        (Value::Array(rendered), Value::Array(live)) => {
            rendered.len() == live.len() && rendered.iter().zip(live).all(|(rendered, live)| contains(rendered, live, place))
        }
        // The API server may omit a field with the value zero.
        (rendered, Value::Null) => is_zero(rendered),
        // An expression in a class may render 6.0, which the API server stores as 6.
        (Value::Number(one), Value::Number(other)) if one.is_f64() != other.is_f64() => one.as_f64() == other.as_f64(),
        (rendered, live) => {
            rendered == live || (place == Place::Quantities && nano(rendered).is_some_and(|quantity| Some(quantity) == nano(live)))
        }
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(value) => !value,
        Value::Number(value) => value.as_f64() == Some(0.0),
        Value::String(value) => value.is_empty(),
        Value::Array(value) => value.is_empty(),
        Value::Object(value) => value.values().all(is_zero),
    }
}

/// Parses a Kubernetes quantity into billionths. Returns `None` if the value is not a quantity, is too large, or has more than nine decimal
/// places.
pub(crate) fn nano(value: &Value) -> Option<i128> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => return None,
    };
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let quantity = WrittenQuantity::parse(text.strip_prefix(['-', '+']).unwrap_or(&text), usize::MAX).ok().filter(|it| it.decimals <= 9)?;
    let (times, over) = quantity.factor(u32::MAX)?;
    let amount = i128::try_from(quantity.digits.checked_mul(times)?).ok()?.checked_mul(NANO)?;
    Some(sign * amount / i128::try_from(over).ok()?)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::{FieldsV1, ManagedFieldsEntry};
    use serde_json::json;

    use super::super::managed_fields::{FieldNames, MANAGER};
    use super::*;

    /// A Deployment as the API server returns it, and the fields that Roadstead manages.
    fn live() -> (Value, Value) {
        let live = json!({
            "apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"name": "web", "namespace": "t", "uid": "u", "labels": {"app": "web", "theirs": "x"}},
            "spec": {
                "replicas": 2, "revisionHistoryLimit": 10, "selector": {"matchLabels": {"app": "web"}},
                "template": {"spec": {"restartPolicy": "Always", "containers": [{
                    "name": "web", "image": "shop:1", "imagePullPolicy": "IfNotPresent",
                    "resources": {"requests": {"cpu": "1", "memory": "1Gi"}},
                    "ports": [{"containerPort": 80, "protocol": "TCP"}],
                    "env": [{"name": "A", "value": "1"}, {"name": "B"}],
                }]}},
            },
        });
        let fields = json!({
            "f:metadata": {"f:labels": {"f:app": {}}},
            "f:spec": {
                "f:replicas": {}, "f:selector": {},
                "f:template": {"f:spec": {"f:containers": {"k:{\"name\":\"web\"}": {
                    ".": {}, "f:name": {}, "f:image": {},
                    "f:resources": {"f:requests": {"f:cpu": {}, "f:memory": {}}},
                    "f:ports": {"k:{\"containerPort\":80,\"protocol\":\"TCP\"}": {".": {}, "f:containerPort": {}}},
                    "f:env": {"k:{\"name\":\"A\"}": {".": {}, "f:name": {}, "f:value": {}}, "k:{\"name\":\"B\"}": {".": {}, "f:name": {}, "f:value": {}}},
                }}}},
            },
        });
        (live, fields)
    }

    fn rendered() -> Value {
        json!({
            "apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"name": "web", "namespace": "t", "labels": {"app": "web"}},
            "spec": {
                "replicas": 2, "selector": {"matchLabels": {"app": "web"}},
                "template": {"spec": {"containers": [{
                    "name": "web", "image": "shop:1",
                    "resources": {"requests": {"cpu": "1000m", "memory": "1024Mi"}},
                    "ports": [{"containerPort": 80}],
                    "env": [{"name": "A", "value": "1"}, {"name": "B", "value": ""}],
                }]}},
            },
        })
    }

    fn managed(live: &Value, fields: Value) -> ManagedFields {
        let entry = ManagedFieldsEntry {
            manager: Some(MANAGER.to_owned()),
            operation: Some("Apply".to_owned()),
            fields_v1: Some(FieldsV1(fields)),
            ..Default::default()
        };
        ManagedFields::applied(live, &[entry], &FieldNames::default())
    }

    fn compare(rendered: &Value, live: &Value, fields: Value) -> Result<(), String> {
        matches_rendering(rendered, &managed(live, fields), Ceded::new(&[])).map_err(|difference| difference.to_string())
    }

    #[test]
    fn an_applied_object_matches_although_other_managers_and_defaults_add_fields() {
        let (live, fields) = live();
        assert_eq!(compare(&rendered(), &live, fields), Ok(()));
    }

    #[test]
    fn the_difference_names_the_field_that_was_changed_taken_over_or_dropped() {
        let (mut drifted, fields) = live();
        drifted["spec"]["replicas"] = json!(3);
        assert_eq!(compare(&rendered(), &drifted, fields.clone()), Err("spec.replicas".to_owned()));
        let (live, mut taken) = live();
        taken["f:spec"].as_object_mut().unwrap().remove("f:replicas");
        assert_eq!(compare(&rendered(), &live, taken), Err("spec.replicas".to_owned()));
        let mut fewer = rendered();
        fewer["spec"].as_object_mut().unwrap().remove("replicas");
        assert_eq!(compare(&fewer, &live, fields.clone()), Err("spec.(a field that is no longer rendered)".to_owned()));
        let mut image = rendered();
        image["spec"]["template"]["spec"]["containers"][0]["image"] = json!("shop:2");
        assert_eq!(compare(&image, &live, fields), Err("spec.template.spec.containers.[web].image".to_owned()));
    }

    #[test]
    fn only_fields_for_quantities_are_compared_as_quantities() {
        let (mut live, fields) = live();
        live["spec"]["template"]["spec"]["containers"][0]["env"][0]["value"] = json!("1000m");
        assert_eq!(compare(&rendered(), &live, fields), Err("spec.template.spec.containers.[web].env.[A].value".to_owned()));
        for (one, other) in [("1", "1000m"), ("1Gi", "1024Mi"), ("0.5", "500m"), ("1e3", "1k"), ("1500000000", "1.5G"), ("2", "2.0")] {
            assert_eq!(nano(&json!(one)), nano(&json!(other)), "{one} {other}");
        }
        assert_eq!(["-1.5", "+1500m"].map(|text| nano(&json!(text))), [Some(-1_500_000_000), Some(1_500_000_000)]);
        for wrong in ["", "x", "1x", "--1", "1.0000000001", "Gi"] {
            assert_eq!(nano(&json!(wrong)), None, "{wrong}");
        }
    }

    #[test]
    fn a_whole_number_matches_with_and_without_decimal_places() {
        let (live, fields) = live();
        let mut whole = rendered();
        let replicas = live["spec"]["replicas"].as_f64().unwrap();
        whole["spec"]["replicas"] = json!(replicas);
        assert_eq!(compare(&whole, &live, fields.clone()), Ok(()));
        whole["spec"]["replicas"] = json!(replicas + 0.5);
        assert_eq!(compare(&whole, &live, fields), Err("spec.replicas".to_owned()));
    }

    #[test]
    fn a_label_or_a_key_of_data_may_be_called_name() {
        let live = json!({"metadata": {"name": "settings", "labels": {"name": "shop"}}, "data": {"name": "acme", "namespace": "x"}});
        let fields = json!({"f:metadata": {"f:labels": {"f:name": {}}}, "f:data": {"f:name": {}, "f:namespace": {}}});
        assert_eq!(compare(&live, &live, fields.clone()), Ok(()));
        let mut drifted = live.clone();
        drifted["data"]["name"] = json!("rival");
        assert_eq!(compare(&live, &drifted, fields), Err("data.name".to_owned()));
    }

    #[test]
    fn a_ceded_field_is_not_compared() {
        let (mut live, fields) = live();
        live["spec"]["replicas"] = json!(7);
        let path = ["spec".to_owned(), "replicas".to_owned()];
        assert_eq!(matches_rendering(&rendered(), &managed(&live, fields.clone()), Ceded::new(&[&path])), Ok(()));
        let mut taken = fields;
        taken["f:spec"].as_object_mut().unwrap().remove("f:replicas");
        assert_eq!(matches_rendering(&rendered(), &managed(&live, taken), Ceded::new(&[&path])), Ok(()));
    }

    #[test]
    fn a_ceded_field_of_a_container_is_neither_compared_nor_changed() {
        let (mut live, fields) = live();
        let resources = "/spec/template/spec/containers/0/resources";
        live.pointer_mut(resources).unwrap()["requests"]["cpu"] = json!("2");
        let managed = managed(&live, fields);
        for (item, is_ceded) in [("[web]", true), ("[*]", true), ("[other]", false)] {
            let path = ["spec", "template", "spec", "containers", item, "resources"].map(str::to_owned);
            let mut body = rendered();
            assert_eq!(matches_rendering(&body, &managed, Ceded::new(&[&path])).is_ok(), is_ceded, "{item}");
            body["spec"]["template"]["spec"]["containers"][0]["image"] = json!("shop:2");
            cede(&mut body, &path, &managed.to_value());
            assert_eq!(body.pointer(resources) == live.pointer(resources), is_ceded, "{item}");
            assert!(matches_rendering(&body, &managed, Ceded::new(&[&path])).is_err(), "the image is still compared");
        }
    }

    #[test]
    fn the_order_of_items_matters() {
        let (live, fields) = live();
        let mut other = rendered();
        other["spec"]["template"]["spec"]["containers"][0]["env"].as_array_mut().unwrap().reverse();
        assert_eq!(compare(&other, &live, fields), Err("spec.template.spec.containers.[web].env.[B]".to_owned()));
    }

    #[test]
    fn defaults_inside_a_value_that_is_managed_as_a_whole_are_ignored() {
        let live = json!({"spec": {"ingress": [{"ports": [{"port": 80, "protocol": "TCP"}]}], "podSelector": {}}});
        let fields = json!({"f:spec": {"f:ingress": {}, "f:podSelector": {}}});
        let rendered = json!({"spec": {"ingress": [{"ports": [{"port": 80}]}], "podSelector": {}}});
        assert_eq!(compare(&rendered, &live, fields.clone()), Ok(()));
        let more = json!({"spec": {"ingress": [{"ports": [{"port": 80}, {"port": 81}]}], "podSelector": {}}});
        assert_eq!(compare(&more, &live, fields), Err("spec.ingress".to_owned()));
    }
}
