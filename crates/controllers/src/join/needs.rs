//! What classes need in a cluster: rights for kinds of objects and for commands in pods, and storage.
//!
//! The classes come from files or from the service.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_class::Class;
use roadstead_client::Client;
use roadstead_core::model::{Bytes, ClassVersion, Millis, Name, Requests, Revision, VolumeSpec};
use roadstead_documents::class::{ClassSpec, PodSecurity};

use super::names::Kind;
use super::references::StorageKinds;
use crate::error::Error;

/// Whether `join` knows the classes that the agent must support.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KnownClasses {
    /// The flags of `join` name no class.
    #[default]
    Nothing,
    /// The flags name classes, but this version of `roadstead` cannot read at least one of them.
    Some,
    /// `join` has read all named classes, so the agent needs rights for these classes only.
    All,
}

/// What the named classes need.
#[derive(Debug, Default)]
pub struct ClassNeeds {
    /// Kinds of objects in the classes, for [`super::spec::AgentSpec::kinds`].
    pub kinds: BTreeMap<Kind, Option<String>>,
    /// Whether a class runs commands in pods to stop tenants.
    pub runs_commands: bool,
    /// Kinds of storage that the classes use.
    pub storage_kinds: StorageKinds,
    /// Whether all named classes were read.
    pub known: KnownClasses,
    /// Messages about single classes.
    pub notes: Vec<String>,
}

impl ClassNeeds {
    /// Adds the needs of all classes in the service.
    ///
    /// # Errors
    /// A call fails.
    pub async fn add_all_stored(&mut self, service: &Client, privileged: bool) -> Result<(), Error> {
        for listed in service.classes(false).await? {
            self.add_stored(&service.class(&listed.name, &listed.version, false).await?, privileged);
        }
        Ok(())
    }

    /// Adds the needs of a class.
    ///
    /// # Errors
    /// This version of `roadstead` cannot read the class.
    pub fn add(&mut self, class: &v1::Class, privileged: bool) -> Result<(), Error> {
        let parsed = parsed(class)?;
        if !privileged && ClassSpec::from(class).pod_security == Some(PodSecurity::Privileged) {
            self.notes.push(format!(
                "{}@{} has podSecurity: privileged: this cluster refuses its tenants unless you add --allow-privileged",
                class.name, class.version
            ));
        }
        self.kinds.extend(parsed.kinds().into_iter().map(|kind| (kind, None)));
        self.runs_commands |= parsed.runs_commands();
        self.storage_kinds.add(class);
        Ok(())
    }

    /// Adds the needs of a class that the service stores. If this version of `roadstead` cannot read the class, the result is a note and no
    /// error, because a newer version may have created the class.
    pub fn add_stored(&mut self, class: &v1::Class, privileged: bool) {
        if let Err(failure) = self.add(class, privileged) {
            self.notes.push(format!("{}; this version cannot read the class, and adds no rights for it", failure.message));
            self.known = KnownClasses::Some;
        }
    }
}

/// Parses a class in the same way as agents.
///
/// # Errors
/// This version of `roadstead` cannot read the class.
pub fn parsed(class: &v1::Class) -> Result<Class, Error> {
    let failed = |why: String| Error::invalid(format!("class {}@{}: {why}", class.name, class.version));
    let name = |text: &str| Name::new(text).map_err(|error| failed(error.to_string()));
    let volume = |wire: &v1::VolumeSpec| {
        name(&wire.name).map(|name| VolumeSpec { name, size: Bytes(wire.size_bytes), storage: wire.storage.clone(), grow: wire.grow })
    };
    // Requests stay empty, because rights do not depend on them.
    let version = ClassVersion {
        name: name(&class.name)?,
        version: class.version.clone(),
        requests: Requests::default(),
        volumes: class.volumes.iter().map(volume).collect::<Result<_, _>>()?,
        retain: Millis::default(),
        values_schema: class.values_schema_json.clone(),
        backup: None,
        spares: None,
        template: class.template_json.clone(),
        created: Revision::default(),
    };
    Class::parse(&version).map_err(|found| failed(found.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_class_in_the_service_does_not_prevent_joining() {
        let class = |template: &str| v1::Class {
            name: "shop".to_owned(),
            version: "1.0.0".to_owned(),
            template_json: template.to_owned(),
            ..v1::Class::default()
        };
        let mut needed = ClassNeeds { known: KnownClasses::All, ..ClassNeeds::default() };
        needed.add_stored(&class(""), false);
        assert_eq!(needed.known, KnownClasses::All);
        let unknown = class(r#"{"what": "a later version knows"}"#);
        assert!(needed.add(&unknown, false).is_err(), "a class from a file is refused");
        needed.add_stored(&unknown, false);
        assert_eq!(needed.known, KnownClasses::Some);
    }
}
