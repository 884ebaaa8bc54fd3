//! The notices that the placement service has not accepted yet. They exist only in memory, so each notice is also logged.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use roadstead_api::v1;
use roadstead_api::v1::tenant_notice::Kind;
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::notice::{MAX_NOTICE_BYTES, MAX_NOTICES};
use roadstead_core::model::one_line;
use roadstead_wire::values::wire_revision;
use tracing::{info, warn};

/// At most [`MAX_NOTICES`] notices, so that all of them fit into the next report.
#[derive(Debug, Default)]
pub(crate) struct Notices(Mutex<VecDeque<v1::TenantNotice>>);

impl Notices {
    fn lock(&self) -> MutexGuard<'_, VecDeque<v1::TenantNotice>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add_repair(&self, tenant: &TenantIntent, what: &str) {
        info!(tenant = %tenant.name, what, "tenant repaired");
        self.add(tenant, Kind::Repaired, what);
    }

    pub(crate) fn add_failed_step(&self, tenant: &TenantIntent, why: &str) {
        warn!(tenant = %tenant.name, why, "a step of the class's quiesce has failed");
        self.add(tenant, Kind::QuiesceFailed, why);
    }

    fn add(&self, tenant: &TenantIntent, kind: Kind, message: &str) {
        let (uid, epoch, message) = (tenant.id.to_string(), Some(wire_revision(tenant.epoch)), one_line(message, MAX_NOTICE_BYTES));
        self.extend([v1::TenantNotice { uid, epoch, number: rand::random(), kind: kind.into(), message }]);
    }

    /// Adds notices. If there are too many, the oldest notices of repairs are dropped first. Notices of failed steps matter more, because
    /// they can decide the outcome of a migration.
    pub(crate) fn extend(&self, notices: impl IntoIterator<Item = v1::TenantNotice>) {
        let mut queue = self.lock();
        queue.extend(notices);
        while queue.len() > MAX_NOTICES {
            let oldest = queue.iter().position(|notice| notice.kind() == Kind::Repaired).unwrap_or(0);
            queue.remove(oldest);
        }
    }

    /// Removes and returns all notices, oldest first.
    pub(crate) fn take(&self) -> Vec<v1::TenantNotice> {
        self.lock().drain(..).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_repairs_never_displace_a_failed_step() {
        let notice = |kind: Kind| v1::TenantNotice { kind: kind.into(), ..Default::default() };
        let notices = Notices::default();
        notices.extend([notice(Kind::QuiesceFailed)]);
        notices.extend(vec![notice(Kind::Repaired); 2 * MAX_NOTICES]);
        let kept = notices.take();
        assert_eq!((kept.len(), kept[0].kind()), (MAX_NOTICES, Kind::QuiesceFailed));
    }
}
