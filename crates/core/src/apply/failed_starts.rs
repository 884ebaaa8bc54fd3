//! Records that a moved tenant fails to start, so that its old volumes stay until it has been ready: see [`SoakEnd::AfterStart`].

use super::Applier;
use crate::migration::{Migration, SoakEnd, has_failed_start};
use crate::tenant::{Phase, Tenant};

impl Applier<'_> {
    /// Call this after the tenant's trouble has changed.
    pub(super) fn record_failed_start(&mut self, tenant: &Tenant) {
        if let Some(record) = self.state.migration_of(tenant.id).filter(|_| has_failed_start(self.state, tenant)) {
            self.keep_migration(tenant.id, Migration { soak_end: SoakEnd::AfterStart, ..record.clone() });
        }
    }

    /// Lets all soak times of a running tenant end on time. The caller stores the tenant.
    pub(super) fn forget_failed_start(&mut self, tenant: &mut Tenant) {
        match tenant.phase {
            Phase::Bound { running: true, .. } => {}
            Phase::Moving(moving) if moving.is_running() => {
                if let Some(record) = self.state.migration_of(tenant.id).filter(|record| record.soak_end == SoakEnd::AfterStart) {
                    self.keep_migration(tenant.id, Migration { soak_end: SoakEnd::OnTime, ..record.clone() });
                }
            }
            _ => return,
        }
        tenant.old_copies.iter_mut().filter(|copy| copy.soak_end == SoakEnd::AfterStart).for_each(|copy| copy.soak_end = SoakEnd::OnTime);
    }
}
