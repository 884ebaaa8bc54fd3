//! What a repository contains beside the tenant's files. Every later release must read this, so new fields need defaults.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use prost::Message;
use roadstead_api::v1;
use roadstead_class::namespace_of;
use roadstead_core::model::backup::{Cause, Consistency, Point};
use roadstead_core::model::{Epoch, Incarnation, Name, Revision, Timestamp};
use roadstead_wire::values::tenant_id;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::failed::Failed;

/// The file with the manifest, and restic's host for its snapshot. The host of a volume's snapshot is the volume's name.
pub(super) const MANIFEST: &str = "tenant.json";

/// What an interpreter needs to create a tenant's volumes and secrets again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Contents {
    /// The interpreter's description of each volume, by name.
    pub volumes: BTreeMap<String, Value>,
    /// The generated secrets, and what else moves with a tenant.
    pub secrets: Value,
    /// The claims that the backup lacks, because the class does not declare them.
    pub left_out: Vec<String>,
    /// Whether a volume or a secret was lost. Only replaced data is saved in this state.
    pub is_damaged: bool,
}

/// What the placement service knew of the tenant.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Declared {
    /// The API's messages `Tenant` and `Class`, encoded.
    pub(crate) tenant: ByteString,
    pub(crate) class: ByteString,
    /// The epoch of the place whose data the backup has.
    #[serde(default)]
    pub(crate) epoch: Epoch,
    /// The version and the values of each given secret.
    pub(crate) given: BTreeMap<String, (Revision, BTreeMap<String, ByteString>)>,
    /// The value of `tenant.uid` in the class, if it is not the tenant's own UID.
    #[serde(default)]
    pub(crate) data_uid: Option<String>,
    /// The names of the repositories from before the tenant's returns from the store, the latest first.
    #[serde(default)]
    pub(crate) inherited: Vec<String>,
    /// The API's message `BackupStore`, encoded.
    #[serde(default)]
    pub(crate) store: ByteString,
}

/// The tenant of which a backup was made.
#[derive(Debug)]
pub struct Original {
    pub name: String,
    pub owner: String,
    /// The namespace that the tenant had, unless it was adopted.
    pub namespace: String,
}

impl Declared {
    pub(super) fn original(&self) -> Option<Original> {
        let tenant = v1::Tenant::decode(&*self.tenant.0).ok()?;
        let first_name = tenant.status.and_then(|status| status.spare).map_or_else(|| tenant.name.clone(), |spare| spare.first_name);
        let namespace = namespace_of(&Name::new(&first_name).ok()?, tenant_id(&tenant.uid)?);
        Some(Original { namespace, name: tenant.name, owner: tenant.spec.unwrap_or_default().owner })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) declared: Declared,
    pub(super) contents: Contents,
    pub(super) files: BTreeMap<String, Files>,
    /// Its [`backup_tag`], which earlier agents read.
    #[serde(default)]
    pub(super) tag: String,
}

impl Manifest {
    pub(super) fn intact(self) -> Result<Self, Failed> {
        let why = "this backup lacks a volume or secret that was lost: read its files with restic";
        if self.contents.is_damaged { Err(Failed::Refused(why.to_owned())) } else { Ok(self) }
    }
}

pub(super) fn parsed<T: DeserializeOwned>(answer: Value) -> Result<T, Failed> {
    // The text of the error could quote a secret.
    serde_json::from_value(answer)
        .map_err(|_| Failed::Refused("the backup has a format that this agent does not know: upgrade it".to_owned()))
}

/// The files of one volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Files {
    /// `None` for an empty volume, of which restic makes no snapshot.
    pub(super) snapshot: Option<String>,
    pub(super) bytes: u64,
    /// Owner, group and mode of the top folder, which is no part of the snapshot; `None` if the volume had no storage yet.
    pub(super) top: Option<[u32; 3]>,
}

/// An entry of `restic snapshots`.
#[derive(Debug, Deserialize)]
pub(super) struct Snapshot {
    pub(super) id: String,
    /// The snapshot from which unchanged files were taken.
    pub(super) parent: Option<String>,
    /// When restic began it, in the format of RFC 3339.
    #[serde(default)]
    pub(super) time: String,
    #[serde(default)]
    tags: Vec<String>,
    #[serde(default)]
    summary: Value,
}

/// The tag that all snapshots of a backup have.
pub(super) fn backup_tag(point: &Point) -> String {
    format!("backup={}.{}.{}", point.revision.incarnation.0, point.revision.index, point.time.0)
}

/// The tags of a manifest's snapshot. With them, one command lists all backups.
pub(super) fn manifest_tags(point: &Point) -> String {
    let Point { bytes, consistency, cause, class: (class, version), .. } = point;
    let counter = if point.counter > 0 { format!(",counter={}", point.counter) } else { String::new() };
    format!("{},bytes={bytes},consistency={consistency:?},cause={cause:?},class={class}@{version}{counter}", backup_tag(point))
}

impl Snapshot {
    pub(super) fn tag(&self, name: &str) -> Option<&str> {
        self.tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))
    }

    /// The revision and the time of its backup; `None` if Roadstead has not made this snapshot.
    pub(super) fn backup(&self) -> Option<(Revision, Timestamp)> {
        let [incarnation, index, time] = self.tag("backup")?.split('.').collect::<Vec<_>>()[..] else { return None };
        Some((Revision { incarnation: Incarnation(incarnation.parse().ok()?), index: index.parse().ok()? }, Timestamp(time.parse().ok()?)))
    }

    /// When its last file was read.
    pub(super) fn ended(&self) -> Option<jiff::Timestamp> {
        self.summary["backup_end"].as_str()?.parse().ok()
    }

    /// `None` unless this is a manifest. Words of a later release get the most careful meaning.
    pub(super) fn point(&self) -> Option<Point> {
        let ((revision, time), (class, version)) = (self.backup()?, self.tag("class")?.split_once('@')?);
        Some(Point {
            counter: self.tag("counter").and_then(|it| it.parse().ok()).unwrap_or_default(),
            revision,
            time,
            bytes: self.tag("bytes")?.parse().ok()?,
            consistency: serde_json::from_value(self.tag("consistency").into()).unwrap_or(Consistency::Live),
            cause: serde_json::from_value(self.tag("cause").into()).unwrap_or(Cause::Requested),
            class: (Name::new(class).ok()?, version.to_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn read(tags: &str) -> Option<Point> {
        Snapshot {
            id: String::new(),
            parent: None,
            time: String::new(),
            summary: Value::Null,
            tags: tags.split(',').map(str::to_owned).collect(),
        }
        .point()
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn stored_tags_are_read_and_written_unchanged(
            tags in r"backup=[0-9](\.[1-9][0-9]{0,18}){2},bytes=[1-9],consistency=(Live|Stopped|Snapshot|Hook),cause=(Scheduled|Requested|Replaced),class=shop@[0-9.+_-]{1,9}(,counter=[1-9][0-9]{0,18})?",
        ) {
            let point = read(&tags).unwrap();
            prop_assert_eq!(manifest_tags(&point), tags);
            prop_assert_eq!(read(&backup_tag(&point)), None);
        }
    }
}
