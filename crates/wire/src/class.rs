//! Converts class versions.

use std::collections::BTreeSet;

use roadstead_api::v1;
use roadstead_class::{Schema, class_digest};
use roadstead_core::model::limits::MAX_LABEL_LEN;
use roadstead_core::model::{Bytes, ClassVersion, MAX_TEMPLATE_BYTES, MAX_VERSION_LEN, Millis, Name, Revision, VolumeSpec};
use roadstead_core::state::State;

use crate::check::{At, Check};
use crate::errors::Unknown;
use crate::values::{requests, requests_unchecked, revision, wire_duration, wire_requests, wire_revision};

/// The most volumes of one tenant or class.
pub const MAX_VOLUMES: usize = 32;
/// The longest retention of the volumes of deleted tenants: ten years.
const MAX_RETAIN: Millis = Millis::from_secs(3660 * 24 * 3600);
/// The largest schema for values, in bytes.
const MAX_SCHEMA_BYTES: usize = 64 << 10;

/// The name of a version: 1 to 64 letters, digits and characters of `. + - _`.
pub fn version(check: &mut Check, at: At<'_>, text: &str) -> Option<String> {
    let text = check.nonempty_text(at, text, MAX_VERSION_LEN)?;
    if let Some(found) = text.chars().find(|c| !(c.is_ascii_alphanumeric() || ".+-_".contains(*c))) {
        return check.refuse(at, format_args!("{found:?} is not allowed in a version: use letters, digits and any of . + - _"));
    }
    Some(text)
}

/// A class version.
pub fn class(check: &mut Check, wire: Option<&v1::Class>) -> Option<ClassVersion> {
    let at = At::Top("class");
    let wire = check.required(at, wire)?;
    let name = check.name(at.field("name"), &wire.name);
    let version = version(check, at.field("version"), &wire.version);
    let requests = requests(check, at.field("requests"), wire.requests.as_ref());
    let volumes = volumes(check, at.field("volumes"), &wire.volumes);
    let retain = check.optional_duration(at.field("retain"), wire.retain.as_ref(), MAX_RETAIN);
    let values_schema = values_schema(check, at.field("values_schema_json"), &wire.values_schema_json);
    let template = template(check, at.field("template_json"), &wire.template_json);
    let backup = check.optional(at.field("backup"), wire.backup.as_ref(), crate::backup::policy);
    let spares = check.optional(at.field("spares"), wire.spares.as_ref(), crate::spares::spares);
    Some(ClassVersion {
        name: name?,
        version: version?,
        requests: requests?,
        volumes: volumes?,
        retain: retain?.unwrap_or_default(),
        values_schema: values_schema?,
        template: template?,
        backup: backup?,
        spares: spares?,
        created: Revision::default(),
    })
}

/// Like [`class`], for a version that the placement service has stored.
///
/// # Errors
/// A name is not valid.
pub fn class_unchecked(wire: &v1::Class) -> Result<ClassVersion, Unknown> {
    let volume = |volume: &v1::VolumeSpec| {
        let name = Name::new(&volume.name).map_err(|_| Unknown("class.volumes.name"))?;
        Ok(VolumeSpec { name, size: Bytes(volume.size_bytes), storage: volume.storage.clone(), grow: volume.grow })
    };
    let retain = wire.retain.as_ref().map_or(0, |retain| u64::try_from(retain.seconds).unwrap_or(0) * 1000);
    Ok(ClassVersion {
        name: Name::new(&wire.name).map_err(|_| Unknown("class.name"))?,
        version: wire.version.clone(),
        requests: requests_unchecked(wire.requests.as_ref()),
        volumes: wire.volumes.iter().map(volume).collect::<Result<_, _>>()?,
        retain: Millis(retain),
        values_schema: wire.values_schema_json.clone(),
        template: wire.template_json.clone(),
        backup: wire.backup.as_ref().and_then(|it| crate::backup::policy(&mut Check::default(), At::Top("backup"), it)),
        spares: wire.spares.as_ref().and_then(crate::spares::spares_unchecked),
        created: wire.revision.as_ref().and_then(revision).unwrap_or_default(),
    })
}

fn volumes(check: &mut Check, at: At<'_>, wire: &[v1::VolumeSpec]) -> Option<Vec<VolumeSpec>> {
    let mut names = BTreeSet::new();
    check.list(at, wire, MAX_VOLUMES, |check, at, volume| {
        let name = check.name(at.field("name"), &volume.name);
        let size = check.quantity(at.field("size_bytes"), volume.size_bytes);
        let storage = check.text(at.field("storage"), &volume.storage, MAX_LABEL_LEN);
        let name = name?;
        if !names.insert(name.clone()) {
            return check.refuse(at.field("name"), format_args!("volume {name} is listed twice"));
        }
        Some(VolumeSpec { name, size: Bytes(size?), storage: storage?, grow: volume.grow })
    })
}

fn values_schema(check: &mut Check, at: At<'_>, text: &str) -> Option<String> {
    check.at_most(at, text.len(), MAX_SCHEMA_BYTES, "bytes")?;
    check.accept(at, Schema::parse(text)).map(|_| text.to_owned())
}

fn template(check: &mut Check, at: At<'_>, text: &str) -> Option<String> {
    check.at_most(at, text.len(), MAX_TEMPLATE_BYTES, "bytes")?;
    if text.is_empty() {
        return Some(String::new());
    }
    match serde_json::from_str::<serde_json::Value>(text) {
        Err(error) => check.refuse(at, format_args!("is not JSON: {error}")),
        Ok(value) if value.is_object() => Some(text.to_owned()),
        Ok(_) => check.refuse(at, "must be a JSON object"),
    }
}

/// A class version. `tenants` is the number of tenants that use this version.
#[must_use]
pub fn wire(class: &ClassVersion, tenants: u32) -> v1::Class {
    v1::Class { template_json: class.template.clone(), ..wire_without_template(class, tenants) }
}

/// Like [`wire`], but without the template, which may be large.
#[must_use]
pub fn wire_without_template(class: &ClassVersion, tenants: u32) -> v1::Class {
    let volume = |volume: &VolumeSpec| v1::VolumeSpec {
        name: volume.name.to_string(),
        size_bytes: volume.size.0,
        storage: volume.storage.clone(),
        grow: volume.grow,
    };
    v1::Class {
        name: class.name.to_string(),
        version: class.version.clone(),
        requests: Some(wire_requests(&class.requests)),
        volumes: class.volumes.iter().map(volume).collect(),
        retain: Some(wire_duration(class.retain)),
        values_schema_json: class.values_schema.clone(),
        template_json: String::new(),
        revision: Some(wire_revision(class.created)),
        tenants,
        digest: class_digest(class),
        backup: class.backup.as_ref().map(crate::backup::wire_policy),
        spares: class.spares.map(crate::spares::wire_spares),
        stocks: Vec::new(),
    }
}

/// The number of tenants that use a class version, without spares.
#[must_use]
pub fn tenants_in(state: &State, class: &ClassVersion) -> u32 {
    let spares = class.spares.iter().flat_map(|_| state.spares());
    let spares = spares.filter(|spare| spare.spec.class == class.name && spare.spec.version == class.version).count();
    state.class_use(class.name.as_str(), &class.version).saturating_sub(u32::try_from(spares).unwrap_or(u32::MAX))
}

/// An open port of a class, without addresses.
#[must_use]
pub fn wire_port(open: &roadstead_class::PublishedPort) -> v1::OpenPort {
    let (service, protocol) = (open.service.clone().unwrap_or_default(), open.protocol.to_owned());
    v1::OpenPort { service, port: open.port.into(), protocol, ..Default::default() }
}
