//! Classes: named templates for tenants, with immutable versions.

use std::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::backup::BackupPolicy;
use super::grown::Grown;
use super::spare::Spares;
use super::{Bytes, Millis, Name, Requests, Revision};

/// The maximum length of a version, in bytes.
pub const MAX_VERSION_LEN: usize = 64;
/// The maximum size of a version's template and schema together, in bytes.
pub const MAX_TEMPLATE_BYTES: usize = 1 << 20;

/// A volume that every tenant of the class has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// Name within the tenant.
    pub name: Name,
    /// Size. A tenant may request a larger volume.
    pub size: Bytes,
    /// Kind of storage. Each cluster maps the kind to a StorageClass.
    pub storage: String,
    /// Whether an existing volume can grow.
    pub grow: bool,
}

/// One immutable version of a class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassVersion {
    pub name: Name,
    /// Version, for example `3.2.0`.
    pub version: String,
    /// Resource requests of one tenant, including extra pods during rolling updates. They do not include `volumes`:
    /// [`crate::rules::resolve()`] adds the sizes and the number of volumes.
    pub requests: Requests,
    pub volumes: Vec<VolumeSpec>,
    /// How long the volumes of a deleted tenant are kept.
    pub retain: Millis,
    /// JSON Schema of the tenants' values, as JSON text. If it is empty, tenants may have no values.
    pub values_schema: String,
    /// The rest of the class document, as JSON text: manifests, secrets, network, quiesce, ready. This crate reads only
    /// [`super::sleep::ClassSleep`].
    pub template: String,
    /// The log entry that created the version.
    pub created: Revision,
    /// How the tenants are backed up, unless they have a policy of their own.
    pub backup: Option<BackupPolicy>,
    pub spares: Option<Spares>,
}

impl ClassVersion {
    /// Whether the names of objects or volumes contain the tenant's name, so that no tenant with another name can take them over.
    pub(crate) fn names_objects_after_tenant(&self) -> bool {
        self.template.contains(TENANT_NAME) || self.volumes.iter().any(|volume| volume.name.as_str().contains(TENANT_NAME))
    }
}

/// A class with a policy or spares begins with an empty text, which is no name, and these fields. Other classes have the bytes of earlier formats.
impl Serialize for ClassVersion {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { name, version, requests, volumes, retain, values_schema, template, created, backup, spares } = self;
        let rest = (version, requests, volumes, retain, values_schema, template, created);
        match Grown::of(backup.as_ref(), *spares) {
            Grown::None => (name, rest).serialize(serializer),
            grown => ("", (grown, name), rest).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for ClassVersion {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(3, StoredClass)
    }
}

struct StoredClass;

impl<'de> Visitor<'de> for StoredClass {
    type Value = ClassVersion;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a class version")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<ClassVersion, A::Error> {
        let short = || A::Error::custom("a class version ends early");
        let (grown, name) = match parts.next_element::<&str>()?.ok_or_else(short)? {
            "" => parts.next_element()?.ok_or_else(short)?,
            name => (Grown::None, Name::new(name).map_err(A::Error::custom)?),
        };
        let (backup, spares) = grown.split();
        let (version, requests, volumes, retain, values_schema, template, created) = parts.next_element()?.ok_or_else(short)?;
        Ok(ClassVersion { name, version, requests, volumes, retain, values_schema, template, created, backup, spares })
    }
}

/// The word that stands for the tenant's name in a class. Unlike an expression, it is valid in every name.
pub const TENANT_NAME: &str = "tenant--name";

impl VolumeSpec {
    /// The name of this volume for a tenant. [`TENANT_NAME`] stays if the name would be too long; such a tenant is refused.
    #[must_use]
    pub fn name_for(&self, tenant: &Name) -> Name {
        let own = self.name.as_str().contains(TENANT_NAME).then(|| Name::new(&self.name.as_str().replace(TENANT_NAME, tenant.as_str())));
        own.and_then(Result::ok).unwrap_or_else(|| self.name.clone())
    }
}
