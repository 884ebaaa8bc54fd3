//! Renders all objects of one tenant in one cluster.
//!
//! Modules in reading order: this module (expressions, volumes), `secrets`, `workloads` (settings that Roadstead adds to a class's objects),
//! `restarts` (after a change of a ConfigMap), `escapes` (values stay text),
//! `bounds` (quota, limits, network policies), `open_ports`, `forwarder` (requests for a tenant that has moved),
//! `certificates`, `route_settings`, `routes` (hostnames).

mod secrets;
mod workloads;
pub(crate) mod restarts;
pub(crate) mod escapes;
mod bounds;
mod open_ports;
pub(crate) mod forwarder;
pub(crate) mod certificates;
mod route_settings;
mod routes;

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::id::{Name, TenantId};
use roadstead_core::intent::{TenantIntent, VolumeIntent};
use roadstead_core::orphans::NAME_IN_NAMESPACE;
use roadstead_core::reconcile::Part;
use roadstead_core::time::Millis;
use serde_json::{Map, Value, json};

use self::escapes::{Insertions, TenantValues};
use crate::budget::{Exceeded, IN_USE_FACTOR, VALUE_BYTES};
use crate::class::{Class, hex};
use crate::expression::{self, Engine, ExpressionError, Failure};
use crate::finding::Finding;
use crate::manifests::{Object, problems};
use crate::rendered::{LocalProcess, Manifest, ObjectId, Rendered, SecretSource};
use crate::site::Site;
use crate::units::bytes_text;
use crate::volumes::VolumeMode;

/// Maximum length of an object's name (RFC 1123 subdomain).
const MAX_OBJECT_NAME: usize = 253;
/// Maximum length of a label's value.
const MAX_LABEL_VALUE: usize = 63;

/// Label with the tenant's UID, on all of its objects.
pub const TENANT_LABEL: &str = "roadstead.dev/tenant";
/// Label with the tenant's name, on its namespace.
pub const NAME_LABEL: &str = "roadstead.dev/name";
/// Label with the tenant's shard, on its namespace.
pub const SHARD_LABEL: &str = "roadstead.dev/shard";
/// Label with the tenant's epoch, on its namespace.
pub const EPOCH_LABEL: &str = "roadstead.dev/epoch";
/// Label with the tenant's owner, on its namespace, if the owner is a valid label value.
pub const OWNER_LABEL: &str = "roadstead.dev/owner";
/// Label with the volume's name, on its claim.
pub const VOLUME_LABEL: &str = "roadstead.dev/volume";

/// Why a tenant cannot be rendered.
///
/// An agent reports this text as the tenant's trouble, and the placement service stores it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenderError {
    /// The class does not accept the tenant's values.
    #[error("{field}: {problem}")]
    Values {
        /// The field, for example `spec.values.web`.
        field: String,
        /// The reason.
        problem: String,
    },
    /// An expression in a manifest cannot be evaluated.
    #[error("{file}: {object}: {path}: {expression}: {problem}")]
    Expression {
        /// The manifest's file.
        file: String,
        /// Kind and name as written in the class.
        object: String,
        /// Path in the object, for example `spec.replicas`.
        path: String,
        /// The expression with its braces.
        expression: String,
        /// The reason.
        problem: String,
    },
    /// An expression of a local process cannot be evaluated.
    #[error("local.{process}: {expression}: {problem}")]
    Local {
        /// The process.
        process: String,
        /// The expression with its braces.
        expression: String,
        /// The reason.
        problem: String,
    },
    /// The class's limit for how long a move may stop the tenant is not a valid duration.
    #[error("quiesce.maxStop: {0}")]
    MaxStop(String),
    /// A setting of the class is not valid for this tenant.
    #[error("{problem}")]
    Setting {
        /// The field of the class, for example `spec.secrets`.
        field: &'static str,
        /// The entry of the field, and its problem.
        problem: String,
    },
    /// An object is not valid after its expressions were evaluated.
    #[error("{file}: {object}: {problem}")]
    Object {
        /// The manifest's file.
        file: String,
        /// Kind and name.
        object: String,
        /// The problem.
        problem: String,
    },
    /// All objects together are too large.
    #[error(
        "the tenant's objects have more than {most} bytes, counting {VALUE_BYTES} for each value in addition to its text: use fewer or smaller objects"
    )]
    TooLarge {
        /// The limit in bytes.
        most: u64,
    },
    /// The expressions together need too much work.
    #[error(
        "{at}: the tenant's expressions up to this one process more than {most} bytes: use fewer or smaller split, sort and join operations"
    )]
    TooMuchWork {
        /// The object's field or local process at which the limit was exceeded.
        at: String,
        /// The limit in bytes.
        most: u64,
    },
    /// The cluster maps no StorageClass to a volume's kind of storage.
    #[error(
        "volume {volume}: cluster {cluster} maps no StorageClass to storage `{kind}`: run `roadstead join {cluster} --apply --storage {kind}=STORAGECLASS`"
    )]
    Storage {
        /// Volume.
        volume: Name,
        /// Kind of storage.
        kind: String,
        /// Cluster.
        cluster: String,
    },
    /// The class allows traffic to addresses that the cluster denies to every tenant.
    #[error("egress to {cidr} is not allowed, because cluster {cluster} denies {denied} to every tenant: remove it from the class")]
    Denied {
        /// The class's block of addresses.
        cidr: String,
        /// The denied block of addresses.
        denied: String,
        /// Cluster.
        cluster: String,
    },
    /// The cluster's settings contain a malformed address.
    #[error("cluster {cluster}: {which} address {address:?}: {problem}")]
    Site {
        /// Cluster.
        cluster: String,
        /// The kind of address, for example `DNS`.
        which: &'static str,
        /// The malformed address.
        address: String,
        /// The reason.
        problem: String,
    },
    /// The manifests lack the Service that the class exposes.
    #[error("network.expose: the manifests contain no Service {service} with port {port} and a selector: add it, or correct the name")]
    Expose {
        /// Service.
        service: String,
        /// Port.
        port: u16,
    },
}

/// Name of a tenant's namespace: the first characters of the tenant's name, and its UID, which makes the name unique.
#[must_use]
pub fn namespace_of(name: &Name, id: TenantId) -> String {
    let head: String = name.as_str().chars().take(NAME_IN_NAMESPACE).collect();
    format!("{head}-{id}")
}

/// Whether a namespace with this name can belong to the tenant with this UID. Labels alone do not prove this: a copy of a namespace has the
/// same labels, but another name.
#[must_use]
pub fn may_be_namespace_of(namespace: &str, uid: &str) -> bool {
    namespace.strip_suffix(uid).is_some_and(|head| head.ends_with('-'))
}

/// Renders all objects of a tenant.
///
/// # Errors
/// See [`RenderError`].
pub fn render(class: &Class, tenant: &TenantIntent, site: &Site) -> Result<Rendered, RenderError> {
    render_with_budget(IN_USE_FACTOR, class, tenant, site)
}

/// Like [`render`], but with lower limits. Used to check a new class. The lower limits leave a margin for the values of real tenants.
///
/// # Errors
/// See [`RenderError`].
pub fn try_render(class: &Class, tenant: &TenantIntent, site: &Site) -> Result<Rendered, RenderError> {
    render_with_budget(1, class, tenant, site)
}

fn render_with_budget(budget_factor: u64, class: &Class, tenant: &TenantIntent, site: &Site) -> Result<Rendered, RenderError> {
    let values = values_of(class, tenant)?;
    let renderer = Renderer { class, tenant, site, namespace: namespace_of(&tenant.name, tenant.id), uid: tenant.id.to_string() };
    let engine = expression::engine(budget_factor);
    let context = renderer.context(&engine, &values, |volume| volume.name.to_string());
    let mut objects = renderer.objects(&engine, &context)?;
    let mut rendered = Rendered {
        digest: String::new(),
        class_digest: class.digest.clone(),
        namespace: renderer.namespace(),
        parts: BTreeMap::new(),
        unescaped: BTreeMap::new(),
        secrets: renderer.secrets(&engine, &context)?,
        certificates: renderer.certificate_secrets(),
        moving_secrets: renderer.moving_secrets(&objects),
        warnings: renderer.ignored_settings(),
        volumes: renderer.volumes()?,
        ceded: renderer.ceded(&objects),
        ready_conditions: class.template.ready_conditions.clone(),
        ready_within: class.template.ready_within,
        stop_steps: class.template.stop_steps.clone(),
        stop_within: class.template.stop_within,
        max_stop: renderer.max_stop(&engine, &values)?,
        local: renderer.local(&engine, &values)?,
    };
    rendered.parts.insert(Part::Bounds, [renderer.bounds(&objects)?, renderer.open_ports(&engine, &context, &objects)?].concat());
    rendered.parts.insert(Part::Routes, renderer.routes(&objects)?);
    let insertions: Vec<Insertions> = objects.iter_mut().map(|object| std::mem::take(&mut object.insertions)).collect();
    let mut workloads = renderer.workloads(objects);
    // The class's objects come first, in their order.
    for (manifest, insertions) in workloads.iter_mut().zip(&insertions).filter(|(_, insertions)| !insertions.is_empty()) {
        let given = TenantValues { own: &tenant.values, filled: &values };
        if let Some(escaped) = escapes::escaped(&manifest.body, insertions, &given) {
            rendered.unescaped.insert(manifest.id.clone(), std::mem::replace(&mut manifest.body, escaped));
        }
    }
    rendered.parts.insert(Part::Workloads, workloads);
    rendered.digest = digest_of(&rendered);
    Ok(rendered)
}

/// The tenant's values with defaults.
fn values_of(class: &Class, tenant: &TenantIntent) -> Result<Value, RenderError> {
    let text = if tenant.values.is_empty() { "{}" } else { &tenant.values };
    let wrong = |Finding { field, problem }| RenderError::Values { field, problem };
    let mut values: Value = serde_json::from_str(text)
        .map_err(|error| wrong(Finding { field: "spec.values".to_owned(), problem: format!("is not JSON: {error}") }))?;
    if let Some(first) = class.schema.violations(&values).into_iter().next() {
        return Err(wrong(first));
    }
    class.schema.fill_defaults(&mut values).map_err(wrong)?;
    Ok(values)
}

/// An object of the class after its expressions were evaluated.
struct RenderedObject {
    id: ObjectId,
    body: Value,
    /// Whether a change of the object's data restarts the pods that use it.
    restarts_pods: bool,
    /// Only for fields that may contain `$`.
    insertions: Insertions,
}

/// The input for rendering one tenant.
struct Renderer<'a> {
    class: &'a Class,
    tenant: &'a TenantIntent,
    site: &'a Site,
    namespace: String,
    uid: String,
}

impl Renderer<'_> {
    fn context(&self, engine: &Engine, values: &Value, volume: impl Fn(&VolumeIntent) -> String) -> minijinja::Value {
        let tenant = self.tenant;
        let volumes: Map<String, Value> = tenant.volumes.iter().map(|claim| (claim.name.to_string(), json!(volume(claim)))).collect();
        let names = [
            ("values", values.clone()),
            (
                "tenant",
                json!({
                    "name": tenant.name.as_str(), "uid": self.uid, "owner": tenant.owner.as_str(), "epoch": tenant.epoch.to_string(),
                }),
            ),
            ("hostnames", json!(tenant.hostnames)),
            ("volumes", Value::Object(volumes)),
            ("cluster", json!(self.site.cluster)),
            ("region", json!(self.site.region)),
            ("namespace", json!(self.namespace)),
        ];
        engine.context(&names.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    fn objects(&self, engine: &Engine, context: &minijinja::Value) -> Result<Vec<RenderedObject>, RenderError> {
        let (mut made, mut seen) = (Vec::with_capacity(self.class.objects.len()), BTreeSet::new());
        for object in &self.class.objects {
            let evaluation = Evaluation { engine, context, object };
            let mut insertions = Insertions::new();
            let body = evaluation.values(&object.body, &mut String::new(), &mut insertions)?;
            let wrong = |object_name: &str, problem: &str| RenderError::Object {
                file: object.file.clone(),
                object: format!("{}/{object_name}", object.kind),
                problem: problem.to_owned(),
            };
            let name = match body.pointer("/metadata/name").and_then(Value::as_str) {
                Some(name) if is_object_name(name) => name.to_owned(),
                other => return Err(wrong(other.unwrap_or("?"), "its name is not valid: use a-z, 0-9, '-' and '.'")),
            };
            // Check again: a tenant's values may have added settings that a class may not contain.
            if let Some(problem) = problems(&object.kind, &body).first() {
                return Err(wrong(&name, problem));
            }
            if object.kind == "StatefulSet" && self.class.volumes_per_replica(&name).next().is_some() && deletes_claims(&body) {
                return Err(wrong(&name, "spec.persistentVolumeClaimRetentionPolicy would delete the volumes of the replicas: remove it"));
            }
            let id = ObjectId { api_version: object.api_version.clone(), kind: object.kind.clone(), name };
            if !seen.insert(id.clone()) {
                return Err(wrong(&id.name, "exists twice"));
            }
            made.push(RenderedObject {
                id,
                body,
                restarts_pods: object.on_change == Some(crate::manifests::OnChange::Restart),
                insertions,
            });
        }
        restarts::add_hashes(&mut made);
        Ok(made)
    }

    fn local(&self, engine: &Engine, values: &Value) -> Result<BTreeMap<String, LocalProcess>, RenderError> {
        let context = self.context(engine, values, |volume| format!("${{volume:{}}}", volume.name));
        let text = |name: &str, text: &str| match expression::evaluate(engine, text, &context) {
            Ok(Value::String(text)) => Ok(text),
            Ok(value @ (Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_))) => Ok(value.to_string()),
            Err(Failure::Expression(ExpressionError { expression, problem })) => {
                Err(RenderError::Local { process: name.to_owned(), expression, problem })
            }
            Err(Failure::Exceeded(exceeded)) => Err(too_much(exceeded, || format!("local.{name}"))),
        };
        let processes = self.class.template.local.iter().map(|(name, process)| {
            let run = process.run.iter().map(|part| text(name, part)).collect::<Result<_, _>>()?;
            let env = process.env.iter().map(|(key, value)| Ok((key.clone(), text(name, value)?))).collect::<Result<_, RenderError>>()?;
            Ok((name.clone(), LocalProcess { run, env }))
        });
        processes.collect()
    }

    fn max_stop(&self, engine: &Engine, values: &Value) -> Result<Option<Millis>, RenderError> {
        let Some(text) = &self.class.template.max_stop else { return Ok(None) };
        match expression::evaluate(engine, text, &self.context(engine, values, |volume| volume.name.to_string())) {
            Ok(value) => {
                let wrong = || RenderError::MaxStop(format!("{value} is not a duration: write a number with a unit, as in 5s"));
                value.as_str().and_then(crate::units::duration).map(Some).ok_or_else(wrong)
            }
            Err(Failure::Expression(ExpressionError { expression, problem })) => {
                Err(RenderError::MaxStop(format!("{expression}: {problem}")))
            }
            Err(Failure::Exceeded(exceeded)) => Err(too_much(exceeded, || "quiesce.maxStop".to_owned())),
        }
    }

    fn namespace(&self) -> Manifest {
        let tenant = self.tenant;
        let level = self.class.template.pod_security.name();
        let mut labels = Map::new();
        let mut label = |name: &str, value: &str| labels.insert(name.to_owned(), Value::String(value.to_owned()));
        label(TENANT_LABEL, &self.uid);
        label(NAME_LABEL, tenant.name.as_str());
        label(SHARD_LABEL, &tenant.shard.0.to_string());
        label(EPOCH_LABEL, &tenant.epoch.to_string());
        if is_label_value(tenant.owner.as_str()) {
            label(OWNER_LABEL, tenant.owner.as_str());
        }
        for mode in ["enforce", "warn", "audit"] {
            label(&format!("pod-security.kubernetes.io/{mode}"), level);
        }
        let id = ObjectId { api_version: "v1".to_owned(), kind: "Namespace".to_owned(), name: self.namespace.clone() };
        let body = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace, "labels": labels}});
        Manifest { id, body }
    }

    /// An object in the tenant's namespace that Roadstead creates itself. `fields` contains all fields except apiVersion, kind and
    /// metadata.
    fn own(&self, api_version: &str, kind: &str, name: &str, fields: Value) -> Manifest {
        let mut body = json!({
            "apiVersion": api_version,
            "kind": kind,
            "metadata": {"name": name, "namespace": self.namespace, "labels": {TENANT_LABEL: self.uid}},
        });
        if let (Some(body), Value::Object(fields)) = (body.as_object_mut(), fields) {
            body.extend(fields);
        }
        Manifest { id: ObjectId { api_version: api_version.to_owned(), kind: kind.to_owned(), name: name.to_owned() }, body }
    }

    fn volumes(&self) -> Result<BTreeMap<Name, Manifest>, RenderError> {
        let claim = |volume: &VolumeIntent| {
            let settings = self.class.volume_settings(&volume.name);
            let mut spec = json!({
                "accessModes": [settings.access_mode.name()],
                "resources": {"requests": {"storage": bytes_text(volume.size.0)}},
            });
            if settings.volume_mode == VolumeMode::Block {
                spec["volumeMode"] = json!(settings.volume_mode.name());
            }
            match self.site.storage.get(&volume.storage).or(self.site.other_storage.as_ref()) {
                Some(storage_class) => spec["storageClassName"] = json!(storage_class),
                // The API server adds the cluster's default StorageClass.
                None if volume.storage.is_empty() => {}
                None => {
                    return Err(RenderError::Storage {
                        volume: volume.name.clone(),
                        kind: volume.storage.clone(),
                        cluster: self.site.cluster.clone(),
                    });
                }
            }
            let mut manifest = self.own("v1", "PersistentVolumeClaim", volume.name.as_str(), json!({"spec": spec}));
            manifest.body["metadata"]["labels"][VOLUME_LABEL] = json!(volume.name.as_str());
            Ok((volume.name.clone(), manifest))
        };
        self.tenant.volumes.iter().map(claim).collect()
    }
}

/// Evaluates the expressions of one object.
struct Evaluation<'a> {
    engine: &'a Engine,
    context: &'a minijinja::Value,
    object: &'a Object,
}

impl Evaluation<'_> {
    /// Evaluates all expressions in a value. Keys of maps are never expressions.
    fn values(&self, value: &Value, path: &mut String, insertions: &mut Insertions) -> Result<Value, RenderError> {
        let length = path.len();
        let room = |text: usize| self.engine.grow(text).map_err(|exceeded| self.failed(path, Failure::Exceeded(exceeded)));
        match value {
            Value::Null | Value::Bool(_) | Value::Number(_) => room(0).map(|()| value.clone()),
            Value::String(text) if self.object.is_verbatim => room(text.len()).map(|()| value.clone()),
            Value::String(text) => {
                let mut inserted = Vec::new();
                let made = expression::evaluate_with_insertions(self.engine, text, self.context, &mut inserted);
                let made = made.map_err(|failure| self.failed(path, failure))?;
                if !inserted.is_empty() && (made.is_array() || made.is_object() || made.as_str().is_some_and(|text| text.contains('$'))) {
                    insertions.insert(path.clone(), inserted);
                }
                Ok(made)
            }
            Value::Array(items) => {
                room(0)?;
                let mut made = Vec::with_capacity(items.len());
                for (index, item) in items.iter().enumerate() {
                    path.push_str(&format!("[{index}]"));
                    made.push(self.values(item, path, insertions)?);
                    path.truncate(length);
                }
                Ok(Value::Array(made))
            }
            Value::Object(fields) => {
                room(fields.keys().map(String::len).sum())?;
                let mut made = Map::new();
                for (name, field) in fields {
                    path.push_str(if length == 0 { "" } else { "." });
                    path.push_str(name);
                    made.insert(name.clone(), self.values(field, path, insertions)?);
                    path.truncate(length);
                }
                Ok(Value::Object(made))
            }
        }
    }

    fn failed(&self, path: &str, failure: Failure) -> RenderError {
        let name = self.object.body.pointer("/metadata/name").and_then(Value::as_str).unwrap_or("?");
        let (file, object) = (self.object.file.clone(), format!("{}/{name}", self.object.kind));
        match failure {
            Failure::Expression(ExpressionError { expression, problem }) => {
                RenderError::Expression { file, object, path: path.to_owned(), expression, problem }
            }
            Failure::Exceeded(exceeded) => too_much(exceeded, || format!("{file}: {object}: {path}")),
        }
    }
}

/// Evaluates a text in a `field` of the class. `at` names the text in messages.
fn setting(engine: &Engine, context: &minijinja::Value, field: &'static str, at: &str, text: &str) -> Result<Value, RenderError> {
    expression::evaluate(engine, text, context).map_err(|failure| match failure {
        Failure::Expression(ExpressionError { expression, problem }) => {
            RenderError::Setting { field, problem: format!("{at}: {expression}: {problem}") }
        }
        Failure::Exceeded(exceeded) => too_much(exceeded, || at.to_owned()),
    })
}

fn too_much(exceeded: Exceeded, at: impl FnOnce() -> String) -> RenderError {
    match exceeded {
        Exceeded::Work(most) => RenderError::TooMuchWork { at: at(), most },
        Exceeded::Size(most) => RenderError::TooLarge { most },
    }
}

/// Whether a StatefulSet deletes the claims of its replicas when it is deleted or scaled down.
fn deletes_claims(stateful_set: &Value) -> bool {
    let policy = stateful_set.pointer("/spec/persistentVolumeClaimRetentionPolicy").and_then(Value::as_object);
    policy.into_iter().flatten().any(|(_, policy)| policy != "Retain")
}

/// Whether a text is a valid label value.
fn is_label_value(text: &str) -> bool {
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    text.len() <= MAX_LABEL_VALUE
        && edge(text.chars().next())
        && edge(text.chars().next_back())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Whether a text is a valid object name (RFC 1123 subdomain).
pub(crate) fn is_object_name(text: &str) -> bool {
    let label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
    };
    text.len() <= MAX_OBJECT_NAME && text.split('.').all(label)
}

fn digest_of(rendered: &Rendered) -> String {
    let mut hasher = blake3::Hasher::new();
    let mut add = |tag: &str, text: &str| {
        for field in [tag, text] {
            hasher.update(&(field.len() as u64).to_le_bytes());
            hasher.update(field.as_bytes());
        }
    };
    // JSON maps are sorted by key, so equal trees have equal texts.
    add("namespace", &rendered.namespace.body.to_string());
    for (part, manifests) in &rendered.parts {
        for manifest in manifests {
            add(&format!("{part:?}"), &manifest.body.to_string());
        }
    }
    for secret in &rendered.secrets {
        add("secret", &secret.manifest.body.to_string());
        match &secret.source {
            SecretSource::Copy { from } => add("copy", from),
            SecretSource::Generate { keys } => add("generate", &json!(keys).to_string()),
            SecretSource::Texts => {}
            SecretSource::Given(given) => add("given", &json!([given.keys, given.is_optional]).to_string()),
        }
        if !secret.texts.is_empty() {
            add("texts", &json!(secret.texts).to_string());
        }
        add("restart", if secret.restart_on_change { "yes" } else { "no" });
    }
    for certificate in &rendered.certificates {
        add("certificate", certificate);
    }
    for warning in &rendered.warnings {
        add("warning", warning);
    }
    for (name, manifest) in &rendered.volumes {
        add(name.as_str(), &manifest.body.to_string());
    }
    for ceded in &rendered.ceded {
        add(&ceded.object, &ceded.path.join("."));
    }
    for condition in &rendered.ready_conditions {
        add(&condition.object, &condition.condition);
    }
    add("stop", &format!("{:?}", rendered.stop_steps));
    for (tag, length) in [("ready", rendered.ready_within), ("stop", rendered.stop_within)] {
        add(tag, &length.map_or_else(String::new, |length| length.0.to_string()));
    }
    for (name, process) in &rendered.local {
        add(name, &json!([process.run, process.env]).to_string());
    }
    hex(&hasher)
}
