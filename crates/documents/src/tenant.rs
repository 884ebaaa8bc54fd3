//! Documents of tenants, and their conversion to and from the API's messages.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use roadstead_api::v1;
use roadstead_class::Class;
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::sleep::SleepIntent;
use roadstead_core::model::{self, Adoption, Labels, MAX_TENANT_LABELS, MAX_VALUES_BYTES, Name, Owner};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::backup::BackupPolicy;
use crate::constraint::Constraints;
use crate::findings::Findings;
use crate::is_default;
use crate::quantity::{Bytes, Label, OwnerName};
use crate::read::shortened;
use crate::sleep::TenantSleep;

/// An isolated single-tenant instance of an application.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TenantSpec {
    /// Organisation that the tenant belongs to.
    pub owner: OwnerName,
    /// Class and version, as in `shop@3.2.0`. Without a version, a tenant of this class keeps its own, and any other gets the current one.
    pub class: String,
    /// The namespace in which the tenant runs already. Only `adopt` sets it, and it never changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Label>,
    /// Whether the tenant should run.
    #[serde(default)]
    pub desired: Desired,
    /// Values for the class's template. Do not put secrets here.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub values: Map<String, Value>,
    /// Hostnames.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hostnames: Vec<String>,
    /// Volume sizes that differ from the class.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, Bytes>,
    /// Priority among pending tenants. Tenants with greater numbers are placed first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub priority: i32,
    /// Whether the service refuses to delete the tenant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletion_protection: bool,
    /// Whether the `egress` of the class is left out, as for a clone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deny_egress: bool,
    /// Time until which the tenant waits for room (RFC 3339); unlimited if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<String>,
    /// Replaces the `backup` of the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupPolicy>,
    /// Replaces the idle time in the `sleep` of the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sleep: Option<TenantSleep>,
    /// Rules for the placement.
    #[serde(default, skip_serializing_if = "is_default")]
    pub constraints: Constraints,
    /// The labels in the metadata of the document. `None` keeps the present labels.
    #[serde(skip)]
    pub labels: Option<BTreeMap<String, String>>,
}

/// Desired state of a tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Desired {
    /// The tenant runs.
    #[default]
    Running,
    /// The tenant is stopped, and keeps its place and volumes.
    Hibernated,
    /// The same as `Hibernated`.
    Archived,
}

/// A class with its version, as in `shop@3.2.0`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClassRef {
    /// Name of the class.
    pub name: String,
    /// Version of the class.
    pub version: String,
}

impl ClassRef {
    /// Parses `CLASS@VERSION`, or `CLASS` with an empty version, which the service chooses.
    ///
    /// # Errors
    /// The text has neither form.
    pub fn parse_with_optional_version(text: &str) -> Result<Self, String> {
        if checked_name(text).is_ok() { Ok(Self { name: text.to_owned(), version: String::new() }) } else { text.parse() }
    }
}

impl fmt::Display for ClassRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.version.is_empty() { f.write_str(&self.name) } else { write!(f, "{}@{}", self.name, self.version) }
    }
}

impl FromStr for ClassRef {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('@') {
            Some((name, version)) if !name.is_empty() && !version.is_empty() => {
                Ok(Self { name: name.to_owned(), version: version.to_owned() })
            }
            _ => Err(format!("`{}` is not a class with a version: write CLASS@VERSION, as in shop@3.2.0", shortened(text))),
        }
    }
}

impl TenantSpec {
    /// Checks rules that involve several fields.
    pub fn check(&self, findings: &mut Findings) {
        if let Err(message) = ClassRef::parse_with_optional_version(&self.class) {
            findings.add("spec.class", message);
        }
        if let Some(Err(message)) = self.deadline.as_deref().map(timestamp_to_wire) {
            findings.add("spec.deadline", message);
        }
        let values = self.values_text().len();
        if values > MAX_VALUES_BYTES {
            findings.add("spec.values", format!("has {values} bytes as JSON; at most {MAX_VALUES_BYTES} are allowed"));
        }
        if self.labels.as_ref().is_some_and(|labels| labels.len() > MAX_TENANT_LABELS) {
            findings.add("metadata.labels", format!("may have at most {MAX_TENANT_LABELS} entries"));
        }
        for (key, value) in self.labels.iter().flatten() {
            if let Err(rule) = Labels::check(key, value) {
                findings.add("metadata.labels", format!("`{}`: {rule}", shortened(key)));
            }
        }
        self.backup.iter().for_each(|policy| policy.check(findings));
        self.sleep.iter().for_each(|sleep| sleep.check(findings));
        self.constraints.check("spec.constraints", findings);
    }

    /// The intent for this tenant before it is placed.
    ///
    /// # Errors
    /// The name of the wrong field, and its problem.
    pub fn intent(&self, class: &Class, name: &str) -> Result<TenantIntent, (&'static str, String)> {
        let valid = |field, text: &str| Name::new(text).map_err(|error| (field, error.to_string()));
        let plain = class.unplaced_tenant(valid("metadata.name", name)?, |volume| Some(model::Bytes(self.volumes.get(volume)?.0)));
        if let Some(other) = self.volumes.keys().find(|name| plain.is_detached(name)) {
            return Err(("spec.volumes", format!("class {} has no volume `{other}`", self.class)));
        }
        let namespace = self.namespace.as_ref().map(|namespace| valid("spec.namespace", &namespace.0)).transpose()?;
        Ok(TenantIntent {
            owner: Owner::new(&self.owner.0).map_err(|error| ("spec.owner", error.to_string()))?,
            values: Value::Object(self.values.clone()).to_string(),
            hostnames: self.hostnames.clone(),
            adoption: namespace.map(|namespace| Box::new(Adoption { namespace, is_confined: false })),
            sleep: SleepIntent { after: self.sleep.map(|sleep| model::Millis(sleep.after.0.0)), ..plain.sleep },
            ..plain
        })
    }

    /// The values as JSON text; empty without values.
    fn values_text(&self) -> String {
        if self.values.is_empty() { String::new() } else { Value::Object(self.values.clone()).to_string() }
    }
}

/// Converts a time from RFC 3339 to the API's type.
fn timestamp_to_wire(text: &str) -> Result<prost_types::Timestamp, String> {
    let time: jiff::Timestamp =
        text.parse().map_err(|_| format!("`{}` is not a time: write it in RFC 3339, as in 2027-01-31T12:00:00Z", shortened(text)))?;
    // Round down to milliseconds, as the service does. Otherwise the document would always differ from the stored tenant.
    Ok(prost_types::Timestamp { seconds: time.as_second(), nanos: time.subsec_millisecond() * 1_000_000 })
}

/// Converts a time from the API's type to RFC 3339.
#[must_use]
pub fn timestamp_from_wire(time: &prost_types::Timestamp) -> String {
    jiff::Timestamp::new(time.seconds, time.nanos).map_or_else(|_| format!("{}s", time.seconds), |time| time.to_string())
}

impl From<&TenantSpec> for v1::TenantSpec {
    fn from(doc: &TenantSpec) -> Self {
        let class = doc.class.parse().unwrap_or(ClassRef { name: doc.class.clone(), version: String::new() });
        let desired = match doc.desired {
            Desired::Running => v1::Desired::Running,
            Desired::Hibernated => v1::Desired::Hibernated,
            Desired::Archived => v1::Desired::Archived,
        };
        let volumes = doc.volumes.iter().map(|(name, size)| v1::VolumeSize { name: name.clone(), size_bytes: size.0 });
        Self {
            owner: doc.owner.0.clone(),
            class: class.name,
            version: class.version,
            namespace: doc.namespace.clone().unwrap_or_default().0,
            values_json: doc.values_text(),
            hostnames: doc.hostnames.clone(),
            volumes: volumes.collect(),
            desired: desired.into(),
            priority: doc.priority,
            backup: doc.backup.as_ref().map(Into::into),
            sleep_after: doc.sleep.map(Into::into),
            deletion_protection: doc.deletion_protection,
            deny_egress: doc.deny_egress,
            deadline: doc.deadline.as_deref().and_then(|text| timestamp_to_wire(text).ok()),
            constraints: Some((&doc.constraints).into()),
            labels: doc.labels.clone().unwrap_or_default(),
        }
    }
}

impl From<&v1::TenantSpec> for TenantSpec {
    fn from(wire: &v1::TenantSpec) -> Self {
        let desired = match wire.desired() {
            v1::Desired::Unspecified | v1::Desired::Running => Desired::Running,
            v1::Desired::Hibernated => Desired::Hibernated,
            v1::Desired::Archived => Desired::Archived,
        };
        Self {
            owner: OwnerName(wire.owner.clone()),
            class: ClassRef { name: wire.class.clone(), version: wire.version.clone() }.to_string(),
            namespace: (!wire.namespace.is_empty()).then(|| Label(wire.namespace.clone())),
            desired,
            values: serde_json::from_str(&wire.values_json).unwrap_or_default(),
            hostnames: wire.hostnames.clone(),
            volumes: wire.volumes.iter().map(|volume| (volume.name.clone(), Bytes(volume.size_bytes))).collect(),
            priority: wire.priority,
            backup: wire.backup.as_ref().map(Into::into),
            sleep: wire.sleep_after.as_ref().map(Into::into),
            deletion_protection: wire.deletion_protection,
            deny_egress: wire.deny_egress,
            deadline: wire.deadline.as_ref().map(timestamp_from_wire),
            constraints: wire.constraints.as_ref().map(Into::into).unwrap_or_default(),
            labels: (!wire.labels.is_empty()).then(|| wire.labels.clone()),
        }
    }
}

/// Checks the name of an object.
///
/// # Errors
/// The name is not valid. The message says why.
pub fn checked_name(text: &str) -> Result<Label, String> {
    Label::parse(text)
}
