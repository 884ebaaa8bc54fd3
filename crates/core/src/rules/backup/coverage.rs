//! Counts the tenants for which the age of the fleet's backups says too little.

use crate::model::Name;
use crate::model::backup::Consistency;
use crate::rules::migration::has_data;
use crate::state::State;

/// How many tenants a count names.
const NAMED: usize = 3;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Counted {
    pub count: u64,
    pub first: Vec<Name>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    /// Tenants with volumes and no backup, or with no policy that would make another one.
    pub without_backup: Counted,
    /// Tenants whose newest backup was read while its files could change.
    pub with_live_backup: Counted,
}

/// Reads every tenant.
#[must_use]
pub fn gaps(state: &State) -> Gaps {
    let mut gaps = Gaps::default();
    for tenant in state.tenants_after(None).filter(|tenant| !tenant.phase.is_deleted()) {
        if !tenant.phase.binding().is_some_and(|binding| has_data(state, &tenant, binding.cluster)) {
            continue;
        }
        let counted = match state.recovery_point(tenant.id).filter(|_| state.backup_policy(&tenant.spec).is_some()) {
            None => &mut gaps.without_backup,
            Some(point) if point.consistency == Consistency::Live => &mut gaps.with_live_backup,
            Some(_) => continue,
        };
        counted.count += 1;
        if counted.first.len() < NAMED {
            counted.first.push(tenant.spec.name);
        }
    }
    gaps
}
