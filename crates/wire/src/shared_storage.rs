//! Converts shared storage, and the ways of volumes.

use roadstead_api::v1;
use roadstead_core::model::shared_storage::{Choice, MAX_DRIVER_BYTES, MAX_SHARED_STORAGES, SharedStorage, Way, is_driver_name};

use crate::check::{At, Check};

/// The storages in a cluster's spec. The core checks their names.
pub fn storage(check: &mut Check, at: At<'_>, wire: &v1::SharedStorageList) -> Option<Vec<SharedStorage>> {
    check.list(at.field("items"), &wire.items, MAX_SHARED_STORAGES, |check, at, item| {
        let driver = check.nonempty_text(at.field("driver"), &item.driver, MAX_DRIVER_BYTES);
        let name = check.name(at.field("name"), &item.name);
        Some(SharedStorage { driver: driver?, name: name?.to_string() })
    })
}

/// The storages of a cluster; `None` if it shares none.
#[must_use]
pub fn wire_storage(storage: &[SharedStorage]) -> Option<v1::SharedStorageList> {
    let item = |storage: &SharedStorage| v1::SharedStorage { driver: storage.driver.clone(), name: storage.name.clone() };
    (!storage.is_empty()).then(|| v1::SharedStorageList { items: storage.iter().map(item).collect() })
}

/// The way that a request names; `Some(None)` if it names none.
pub fn way(check: &mut Check, at: At<'_>, number: i32) -> Option<Option<Way>> {
    Some(match check.known::<v1::VolumeWay>(at, number)? {
        v1::VolumeWay::Unspecified => None,
        v1::VolumeWay::Auto => Some(Way::Auto),
        v1::VolumeWay::Copy => Some(Way::Copy),
        v1::VolumeWay::HandOver => Some(Way::Reattach),
    })
}

/// Converts a way to the number of a [`v1::VolumeWay`].
#[must_use]
pub fn wire_way(way: Option<Way>) -> i32 {
    let wire = match way {
        None => v1::VolumeWay::Unspecified,
        Some(Way::Auto) => v1::VolumeWay::Auto,
        Some(Way::Copy) => v1::VolumeWay::Copy,
        Some(Way::Reattach) => v1::VolumeWay::HandOver,
    };
    wire.into()
}

/// The ways of a tenant's volumes.
#[must_use]
pub fn wire_choices(choices: &[Choice]) -> Vec<v1::VolumeChoice> {
    let wire = |choice: &Choice| v1::VolumeChoice {
        name: choice.volume.to_string(),
        way: wire_way(Some(if choice.is_reattached { Way::Reattach } else { Way::Copy })),
        why: choice.why.clone(),
    };
    choices.iter().map(wire).collect()
}

/// The drivers that an agent may reattach. Invalid names are left out, so that they do not make the whole report invalid.
#[must_use]
pub fn drivers(wire: &v1::MoverSupport) -> Vec<String> {
    wire.shared_drivers.iter().filter(|driver| is_driver_name(driver)).take(MAX_SHARED_STORAGES).cloned().collect()
}
