//! Sums up the backups of the whole fleet: their highest age, and the tenants for which that age says too little.

use super::status::age;
use crate::model::backup::Consistency;
use crate::model::{Millis, Name, Tenant, Timestamp};
use crate::rules::migration::has_data;
use crate::state::State;

/// How many tenants a count names.
const NAMED: usize = 3;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Counted {
    pub count: u64,
    /// The first names in alphabetical order.
    pub first: Vec<Name>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The highest [`age`] in the fleet, with the name of its tenant.
    pub oldest: Option<(Millis, Name)>,
    /// Tenants with volumes and no backup, or with no policy that would make another one.
    pub without_backup: Counted,
    /// Tenants whose newest backup was read while its files could change.
    pub with_live_backup: Counted,
}

impl Coverage {
    /// Reads every tenant. `now` is the time of the wall clock.
    #[must_use]
    pub fn of(state: &State, now: Timestamp) -> Self {
        let mut coverage = Self::default();
        state.tenants_by_uid().for_each(|tenant| coverage.add(state, &tenant, now));
        coverage
    }

    /// Adds one tenant, for a caller that reads every tenant anyway.
    pub fn add(&mut self, state: &State, tenant: &Tenant, now: Timestamp) {
        if let Some(age) = age(state, tenant, now).filter(|age| self.oldest.as_ref().is_none_or(|(highest, _)| age >= highest)) {
            self.oldest = Some((age, tenant.spec.name.clone()));
        }
        if tenant.phase.is_deleted() || !tenant.phase.binding().is_some_and(|binding| has_data(state, tenant, binding.cluster)) {
            return;
        }
        match state.recovery_point(tenant.id).filter(|_| state.policy_of(tenant).is_some()) {
            None => self.without_backup.add(&tenant.spec.name),
            Some(point) if point.consistency == Consistency::Live => self.with_live_backup.add(&tenant.spec.name),
            Some(_) => {}
        }
    }
}

impl Counted {
    fn add(&mut self, name: &Name) {
        self.count += 1;
        self.first.insert(self.first.partition_point(|earlier| earlier.as_str() < name.as_str()), name.clone());
        self.first.truncate(NAMED);
    }
}
