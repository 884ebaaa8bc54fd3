//! The fleet's summary of backups vouches only for what the store has, whatever the clusters' clocks show.

use roadstead_core::model::backup::Consistency;
use roadstead_core::model::{Desired, Tenant, Timestamp};
use roadstead_core::rules::backup::{Coverage, age};
use roadstead_core::state::State;

use crate::backup::Store;

/// `now` is the right date.
pub(super) fn check(state: &State, store: &Store, now: Timestamp) -> Result<(), String> {
    let Coverage { oldest, without_backup: counted, .. } = Coverage::of(state, now);
    let (highest, mut unprotected) = (oldest.map(|(age, _)| age), Vec::new());
    for tenant in state.tenants_after(None).filter(|tenant| needs_backup(state, tenant)) {
        let repository = state.backups_of(tenant.id).and_then(|record| store.get(&record.repository.as_ref()?.name));
        let intact = || repository.into_iter().flatten().filter(|(_, backup)| backup.is_intact);
        let latest = intact().map(|(_, backup)| backup.began).max().filter(|_| state.recovery_point(tenant.id).is_some());
        let Some((latest, shown)) = latest.zip(age(state, &tenant, now)) else {
            unprotected.push(tenant.spec.name);
            continue;
        };
        let (name, real) = (&tenant.spec.name, now.since(latest));
        if highest < Some(shown) {
            return Err(format!("the fleet's oldest backup has the age {highest:?}, but that of tenant {name} has {shown}"));
        }
        let is_stopped = tenant.spec.desired != Desired::Running || state.is_asleep(tenant.id);
        let is_complete = is_stopped && intact().any(|(point, _)| point.consistency == Consistency::Stopped);
        if shown < real && !is_complete {
            return Err(format!("the backup of tenant {name} is shown as {shown} old, but it is {real} old"));
        }
    }
    if counted.count < unprotected.len() as u64 {
        return Err(format!("the tenants {unprotected:?} have no usable backup, but the summary has only {counted:?}"));
    }
    Ok(())
}

fn needs_backup(state: &State, tenant: &Tenant) -> bool {
    let has_volumes = state.class(tenant.spec.class.as_str(), &tenant.spec.version).is_some_and(|class| !class.volumes.is_empty());
    has_volumes && tenant.phase.binding().is_some() && !tenant.phase.is_deleted() && !tenant.spec.is_spare()
}
