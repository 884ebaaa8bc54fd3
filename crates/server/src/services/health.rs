//! `GetHealth`: reads the objects of the fleet from one state. [`roadstead_wire::health`] counts and judges them.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use roadstead_api::v1;
use roadstead_core::model::{Name, Tenant, TroubleKind};
use roadstead_core::rules::migration::shown_trouble;
use roadstead_core::state::State;
use roadstead_wire::errors::ApiError;
use roadstead_wire::health::{self, Fleet};
use roadstead_wire::tenant::backup_trouble;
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

/// `service` is the status of this replica. Only the summary of backups, and the search for misplaced tenants, read every tenant.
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
    let trouble = |tenant: &Tenant| shown_trouble(state, tenant).or_else(|| backup_trouble(state, tenant)).map(|trouble| trouble.kind);
    let suspects: BTreeSet<_> =
        state.troubled_tenants().map(|(id, _)| id).chain(state.migrations().map(|(id, _)| id)).chain(state.backed_up()).collect();
    let in_trouble = suspects.into_iter().filter_map(|id| state.tenant_by_id(id)).filter(|it| trouble(it).is_some());
    let misplaced = state.tenants_after(None).filter(|it| it.misplaced).take(state.misplaced_count());
    let blocked_spares = state.spares().filter(|it| trouble(it) == Some(TroubleKind::Blocked));
    let draining = state.clusters().filter(|it| it.spec.draining);
    Ok(health::of(&Fleet {
        service,
        clusters: state.clusters().map(|it| wire_with_contact(state, it, contacts)).collect(),
        pending: names(state.pending_tenants().filter(|it| !it.spec.is_spare()).map(|it| Tenant::clone(it))),
        in_trouble: names(in_trouble.filter(|it| !it.spec.is_spare())),
        misplaced: names(misplaced.filter(|it| !it.spec.is_spare())),
        blocked_spares: names(blocked_spares),
        migrations: page(state, None, 0, usize::MAX, now).0,
        drains: draining.map(|it| drain_of(state, &it.spec.name, None, now)).collect::<Result<_, _>>()?,
        plans: state.plans().map(|(stored, run)| plan::wire_summary(state, stored, run)).collect(),
        rollouts: state.rollouts().map(|found| rollout::wire(state, found, now)).collect(),
        backups: stores_and_gaps(state),
        late_service_backup,
    }))
}

fn names(tenants: impl Iterator<Item = Tenant>) -> Vec<String> {
    let mut names = Vec::from_iter(tenants.map(|tenant| tenant.spec.name.to_string()));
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
