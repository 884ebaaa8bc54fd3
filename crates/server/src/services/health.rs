//! `GetHealth`: reads the objects of the fleet from one state. [`roadstead_wire::health`] counts and judges them.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use roadstead_api::v1;
use roadstead_core::model::{Name, TroubleKind};
use roadstead_core::rules::backup::{self, Coverage};
use roadstead_core::rules::migration::shown_trouble;
use roadstead_core::state::State;
use roadstead_wire::backup::wall_time;
use roadstead_wire::errors::ApiError;
use roadstead_wire::health::{self, Fleet};
use roadstead_wire::{plan, rollout};

use super::backup::stores_and_gaps;
use super::fleet::wire_with_contact;
use super::migration::{drain_of, page};
use crate::handle::LastContacts;

/// A schedule that has not reported for so long after it was due counts as turned off. Its alert still fires.
const SCHEDULE_ENDED_AFTER: Duration = Duration::from_secs(24 * 3600);

/// The store of the service's scheduled backups, and the time from which they are late.
#[derive(Debug, Default)]
pub(super) struct ServiceBackup(Mutex<Option<(Name, Instant)>>);

impl ServiceBackup {
    pub(super) fn report(&self, store: Name, late_from: Instant) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((store, late_from));
    }

    pub(super) fn late_store(&self, now: Instant) -> Option<String> {
        let (store, late_from) = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        (late_from..late_from + SCHEDULE_ENDED_AFTER).contains(&now).then(|| store.to_string())
    }
}

/// `service` is the status of this replica. Reads every tenant, once.
pub(super) fn read(
    state: &State,
    mut service: v1::GetStatusResponse,
    contacts: &LastContacts,
    late_service_backup: Option<String>,
) -> Result<v1::GetHealthResponse, ApiError> {
    let now = contacts.now.max(state.time());
    // Only the leader's status shows which members answer.
    for member in service.members.iter_mut().filter(|it| contacts.inactive_members.iter().any(|id| id.to_string() == it.id)) {
        member.active.get_or_insert(false);
    }
    let (wall_clock, mut coverage) = (state.time_for_ages(wall_time()), Coverage::default());
    let [mut in_trouble, mut misplaced, mut blocked_spares] = [const { Vec::new() }; 3];
    for tenant in state.tenants_by_uid() {
        coverage.add(state, &tenant, wall_clock);
        let trouble = shown_trouble(state, &tenant).or_else(|| backup::trouble(state, &tenant, wall_clock)).map(|trouble| trouble.kind);
        let name_if = |is_found: bool| is_found.then(|| tenant.spec.name.clone());
        if tenant.spec.is_spare() {
            blocked_spares.extend(name_if(trouble == Some(TroubleKind::Blocked)));
        } else {
            in_trouble.extend(name_if(trouble.is_some()));
            misplaced.extend(name_if(tenant.misplaced));
        }
    }
    let draining = state.clusters().filter(|it| it.spec.draining);
    Ok(health::of(&Fleet {
        service,
        clusters: state.clusters().map(|it| wire_with_contact(state, it, contacts)).collect(),
        pending: names(state.pending_tenants().filter(|it| !it.spec.is_spare()).map(|it| it.spec.name.clone())),
        in_trouble: names(in_trouble),
        misplaced: names(misplaced),
        blocked_spares: names(blocked_spares),
        migrations: page(state, None, 0, usize::MAX, now).0,
        drains: draining.map(|it| drain_of(state, &it.spec.name, None, now)).collect::<Result<_, _>>()?,
        plans: state.plans().map(|(stored, run)| plan::wire_summary(state, stored, run)).collect(),
        rollouts: state.rollouts().map(|found| rollout::wire(state, found, now)).collect(),
        backups: stores_and_gaps(state, coverage),
        late_service_backup,
    }))
}

fn names(tenants: impl IntoIterator<Item = Name>) -> Vec<String> {
    let mut names = Vec::from_iter(tenants.into_iter().map(|name| name.to_string()));
    names.sort_unstable();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_schedule_is_late_for_a_day() {
        let (backup, start, hour) = (ServiceBackup::default(), Instant::now(), Duration::from_secs(3600));
        assert_eq!(backup.late_store(start), None);
        backup.report(Name::new("vault").unwrap(), start + 3 * hour);
        assert_eq!([2, 3, 26, 27].map(|hours| backup.late_store(start + hours * hour).is_some()), [false, true, true, false]);
    }
}
