//! Holds back the deletion of old volumes until the tenant's cluster has reported again.
//!
//! A cluster that has just failed does not count as silent yet, and a volume that was just lost is not reported yet. In both cases the old
//! volumes are the last copy. So the leader waits for reports that were sent after the deletion became due.

use std::collections::BTreeMap;

use super::Contacts;
use super::soak_reports::{TROUBLE_WITHIN, interval_during_soaks};
use crate::model::migration::{OldCopy, SoakEnd, Stage};
use crate::model::{ClusterId, Millis, Phase, Revision, Tenant, TenantId, Timestamp};
use crate::rules::migration::{needs_old_volumes, old_copy_wait, old_volumes, source_awaits_start};
use crate::state::State;

/// The time that an agent gets to notice a lost volume.
const NOTICE_WITHIN: Millis = Millis::from_secs(1);
/// The time between two reports of an agent while the leader waits for one.
const REPORT_SOON: Millis = Millis(500);

/// The deletions of old volumes that are due.
#[derive(Clone, Debug, Default)]
pub(super) struct DueCleanUps(BTreeMap<TenantId, Due>);

#[derive(Clone, Copy, Debug)]
struct Due {
    /// The migration that left the volumes.
    migration: Revision,
    /// When this leader first found the deletion due.
    since: Timestamp,
    /// The first report since then. It proves too little, because an agent that has just started reports before it has observed its tenants.
    first_report: Option<Timestamp>,
}

impl DueCleanUps {
    /// Records that a deletion is due, and returns whether it may be proposed. `earlier` has the deletions that were due in the last pass.
    pub(super) fn is_confirmed(
        &mut self,
        earlier: &Self,
        state: &State,
        tenant: &Tenant,
        migration: Revision,
        contacts: &Contacts,
        now: Timestamp,
    ) -> bool {
        let Some(serving) = tenant.phase.binding().filter(|_| !tenant.phase.is_purged()) else { return true };
        let known = earlier.0.get(&tenant.id).filter(|due| due.migration == migration).copied();
        let (mut due, last) = (known.unwrap_or(Due { migration, since: now, first_report: None }), contacts.last(serving.cluster));
        due.first_report = due.first_report.or((last >= due.since).then_some(last));
        self.0.insert(tenant.id, due);
        // A deletion that is overdue was probably held back by a trouble, which a new agent does not report at once.
        let was_held =
            |copy: &OldCopy| copy.migration == migration && copy.soak_end != SoakEnd::Early && copy.until.after(NOTICE_WITHIN) < due.since;
        let wait = if old_volumes(state, tenant).iter().any(was_held) { TROUBLE_WITHIN } else { NOTICE_WITHIN };
        due.first_report.is_some_and(|first| last >= first.after(wait))
    }
}

/// The time within which a cluster's agent should report again: `usual`, or less if a deletion of old volumes or a roll-out will wait for
/// that report.
///
/// The state's time lags in an idle fleet. Old volumes then stay for up to two more intervals.
#[must_use]
pub fn report_interval(state: &State, cluster: ClusterId, usual: Millis) -> Millis {
    let horizon = state.time().after(usual);
    let is_soak_over = |tenant: Tenant| match tenant.phase {
        Phase::Moving(moving) if moving.target.cluster == cluster => {
            matches!(moving.stage, Stage::Activate | Stage::Soak)
                && !needs_old_volumes(state, tenant.id, &moving)
                && !source_awaits_start(state, &tenant, horizon)
        }
        _ => false,
    };
    let has_due_copy = |tenant: Tenant| {
        tenant.is_served_by(cluster) && tenant.old_copies.iter().any(|copy| old_copy_wait(state, &tenant, copy, horizon).is_none())
    };
    let ending = state.migrations().filter(|(_, record)| record.stage_since.after(record.soak()) <= horizon);
    let is_awaited =
        ending.filter_map(|(id, _)| state.tenant_by_id(id)).any(is_soak_over) || state.tenants_with_old_copies().any(has_due_copy);
    if is_awaited { usual.min(REPORT_SOON) } else { interval_during_soaks(state, usual) }
}
