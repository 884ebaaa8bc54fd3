//! Which clusters reach the same storage, and whether their agents may reattach its disks.

use crate::model::shared_storage::{MAX_SHARED_STORAGES, REATTACH_TIME, SharedStorage, is_driver_name};
use crate::model::{ClusterId, FeatureLevel, Name, Rejection};
use crate::state::State;

/// The storages that a cluster's document names.
#[must_use]
pub fn declared_storage(state: &State, cluster: ClusterId) -> &[SharedStorage] {
    state.records.cluster_storage.get(&cluster).map_or(&[], |storage| &storage.declared)
}

/// The drivers whose disks a cluster's agent may reattach.
#[must_use]
pub fn permitted_drivers(state: &State, cluster: ClusterId) -> &[String] {
    state.records.cluster_storage.get(&cluster).map_or(&[], |storage| &storage.drivers)
}

/// The storages that moves from and to a cluster use by default, sorted. Empty if the policy's longest stop is too short for a
/// reattachment.
#[must_use]
pub fn usable_storage(state: &State, cluster: ClusterId) -> &[SharedStorage] {
    let policy = state.move_policy();
    if policy.deadline.into_iter().chain([policy.max_stop]).any(|limit| limit < REATTACH_TIME) {
        &[]
    } else {
        permitted_storage(state, cluster)
    }
}

/// Whether a move between two clusters is expected to copy no data. The choice for each volume is made when the move begins: a volume
/// of another driver, or in a zone in which the target has no node, is still copied.
#[must_use]
pub fn needs_no_copy(state: &State, source: ClusterId, target: ClusterId) -> bool {
    usable_storage(state, source).iter().any(|storage| usable_storage(state, target).contains(storage))
}

fn permitted_storage(state: &State, cluster: ClusterId) -> &[SharedStorage] {
    state.records.cluster_storage.get(&cluster).map_or(&[], |storage| &storage.usable)
}

/// Whether two clusters share a storage whose disks both agents may reattach.
pub(crate) fn can_reattach(state: &State, source: ClusterId, target: ClusterId) -> bool {
    permitted_storage(state, source).iter().any(|storage| permitted_storage(state, target).contains(storage))
}

/// Why no disk can be reattached between two clusters, as a message for people; `None` if some disks can.
#[must_use]
pub fn why_no_reattachment(state: &State, source: ClusterId, target: ClusterId) -> Option<String> {
    if can_reattach(state, source, target) {
        return None;
    }
    match declared_storage(state, source).iter().find(|storage| declared_storage(state, target).contains(storage)) {
        Some(common) => common_storage(state, source, target, &common.driver).err(),
        None => Some(format!("clusters {} and {} name no common `sharedStorage`", state.cluster_name(source), state.cluster_name(target))),
    }
}

/// The storage of a driver that both clusters reach.
///
/// # Errors
/// Why the driver's disks cannot be reattached, as a message for people.
pub(super) fn common_storage<'a>(
    state: &'a State,
    source: ClusterId,
    target: ClusterId,
    driver: &str,
) -> Result<&'a SharedStorage, String> {
    let is_common = |storage: &&SharedStorage| storage.driver == driver && declared_storage(state, target).contains(storage);
    let storage = declared_storage(state, source).iter().find(is_common).ok_or_else(|| {
        format!(
            "clusters {} and {} name no common `sharedStorage` with driver {driver}",
            state.cluster_name(source),
            state.cluster_name(target)
        )
    })?;
    match [source, target].into_iter().find(|cluster| !permitted_storage(state, *cluster).contains(storage)) {
        None => Ok(storage),
        Some(cluster) => {
            let name = state.cluster_name(cluster);
            Err(format!("the agent of {name} may not hand over volumes: run `roadstead join {name} --shared-storage {driver} --apply`"))
        }
    }
}

/// Checks the storages in a cluster's document.
pub(crate) fn check_storage(state: &State, declared: &[SharedStorage]) -> Result<(), Rejection> {
    let invalid = |field: String, problem: &str| Err(Rejection::Invalid { field, problem: problem.to_owned() });
    if state.level() < FeatureLevel::HAND_OVER {
        return invalid("spec.shared_storage".to_owned(), "not every replica can hand over volumes yet; upgrade all replicas first");
    }
    if declared.len() > MAX_SHARED_STORAGES {
        return invalid("spec.shared_storage".to_owned(), &format!("may have at most {MAX_SHARED_STORAGES} items"));
    }
    for (index, SharedStorage { driver, name }) in declared.iter().enumerate() {
        let field = |name: &str| format!("spec.shared_storage[{index}].{name}");
        if !is_driver_name(driver) {
            return invalid(field("driver"), "must be the name of a CSI driver, such as ebs.csi.aws.com");
        }
        // A PersistentVolume names only its driver, so two storages of one driver could not be told apart.
        if declared[..index].iter().any(|earlier| earlier.driver == *driver) {
            return invalid(field("driver"), "occurs twice; a driver can serve only one shared storage in a cluster");
        }
        if Name::new(name).is_err() {
            return invalid(field("name"), "must be a DNS label, such as prod-eu");
        }
    }
    Ok(())
}

/// Checks the drivers that an agent reports.
pub(crate) fn check_drivers(drivers: &[String]) -> Result<(), Rejection> {
    if drivers.len() <= MAX_SHARED_STORAGES && drivers.iter().all(|driver| is_driver_name(driver)) {
        return Ok(());
    }
    let problem = format!("must be at most {MAX_SHARED_STORAGES} names of CSI drivers");
    Err(Rejection::Invalid { field: "mover_support.shared_drivers".to_owned(), problem })
}
