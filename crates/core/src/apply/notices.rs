//! Records the notices of agents as events, and stores the sizes of volumes that have not grown as requested.

use super::applier::{Applier, CommandResult};
use crate::model::notice::{MAX_NOTICE_BYTES, Notice, NoticeKind, NoticeReport};
use crate::model::{EventKind, FeatureLevel, Millis, Tenant, TenantEvent, one_line, place_in};
use crate::rules::intent::of_superseded;
use crate::rules::{changes_short_volumes, check_notices, reporting_cluster};
use crate::state::State;

/// The same repair is recorded once within this time. Otherwise a script that keeps editing an object would fill the history.
const REPEAT_REPAIR_AFTER: Millis = Millis::from_secs(3600);

impl Applier<'_> {
    pub(super) fn report_notices(&mut self, report: &NoticeReport) -> CommandResult {
        check_notices(report)?;
        let cluster = reporting_cluster(self.state, &report.cluster, &report.uid)?.clone();
        for (id, notice) in &report.notices {
            let Some(tenant) = self.state.tenant_by_id(*id).filter(|tenant| !is_recorded(self.state, tenant, notice)) else { continue };
            if place_in(&tenant, cluster.id).is_some() {
                self.keep_tenant(tenant, Some(EventKind::Notice(notice.clone())));
            } else if self.state.level() >= FeatureLevel::REPORTED_ORPHANS
                && of_superseded(self.state, &tenant, cluster.id, notice.epoch).is_some()
            {
                let message = one_line(&format!("its orphan in {}: {}", cluster.spec.name, notice.message), MAX_NOTICE_BYTES);
                self.keep_tenant(tenant, Some(EventKind::Notice(Notice { message, ..notice.clone() })));
            }
        }
        for entry @ (id, _, volumes) in &report.short_volumes {
            if changes_short_volumes(self.state, cluster.id, entry) {
                self.state.records.short_volumes.set(*id, (!volumes.0.is_empty()).then(|| volumes.clone()));
            }
        }
        Ok(self.done())
    }
}

/// Whether the tenant's history contains this notice, or the same repair a short time ago.
fn is_recorded(state: &State, tenant: &Tenant, notice: &Notice) -> bool {
    let is_same = |event: &TenantEvent| {
        let EventKind::Notice(known) = &event.kind else { return false };
        let is_same_repair = notice.kind == NoticeKind::Repaired && known.message == notice.message;
        known.number == notice.number || (is_same_repair && state.time().since(event.time) < REPEAT_REPAIR_AFTER)
    };
    state.events_of(tenant.id).0.iter().any(is_same)
}
