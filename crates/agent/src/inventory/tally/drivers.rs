//! The limit of attached volumes on one node. Each storage driver has its own limit, and counts only its own volumes.
//!
//! The placement service knows only one limit. So the node reports the driver with the fewest free attachments among the drivers of
//! tenants' StorageClasses. If the node has none of these drivers, all its drivers count, because a StorageClass may use an old name of its
//! driver.

use std::collections::{BTreeMap, BTreeSet};

use crate::inventory::slim::DriverId;

/// The number of attachments for a node without a limit. The number is larger than the number of pods that a node can have, so attachments
/// never limit a placement.
pub const UNLIMITED_ATTACHMENTS: u64 = 1_000;

/// The drivers of a node.
#[derive(Debug, Default)]
pub(super) struct Drivers {
    /// The limit of each driver; `None` if the driver has no limit.
    pub(super) limits: Vec<(DriverId, Option<u64>)>,
    /// The entries of `limits` that count.
    selected: Vec<(DriverId, Option<u64>)>,
    /// Attachments of volumes that no counted tenant claims.
    others: BTreeMap<DriverId, u64>,
}

impl Drivers {
    /// Selects the drivers that count. Must be called after each change of `limits`, or of the drivers that tenants use.
    pub(super) fn select(&mut self, of_tenants: &BTreeSet<DriverId>) {
        let has_any = self.limits.iter().any(|(driver, _)| of_tenants.contains(driver));
        self.selected = self.limits.iter().filter(|(driver, _)| !has_any || of_tenants.contains(driver)).copied().collect();
    }

    /// Adds or removes the attachment of a volume that no counted tenant claims.
    pub(super) fn count_other(&mut self, driver: DriverId, adds: bool) {
        let count = self.others.entry(driver).or_default();
        *count = if adds { *count + 1 } else { *count - 1 };
    }

    /// Returns the node's limit, and how many attachments in `others` count against this limit. `own` is the limit in the Node object.
    pub(super) fn limit_and_use(&self, own: Option<u64>) -> (u64, u64) {
        let limited = self.selected.iter().filter_map(|(driver, limit)| Some(((*limit)?, self.others.get(driver).copied().unwrap_or(0))));
        let tightest = limited.min_by_key(|(limit, used)| limit.saturating_sub(*used));
        tightest.unwrap_or_else(|| (own.unwrap_or(UNLIMITED_ATTACHMENTS), self.others.values().sum()))
    }
}
