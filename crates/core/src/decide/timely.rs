//! Chooses targets whose windows are ever open together with those of the tenant, of its cluster and of the policy.

use super::WorkingCopy;
use super::begin::{Target, refused};
use crate::command::Rejection;
use crate::id::ClusterId;
use crate::maintenance::{Schedule, conflicting_clusters};
use crate::shared_storage::Way;
use crate::state::State;
use crate::tenant::Tenant;
use crate::time::Timestamp;

impl WorkingCopy {
    /// Like [`Self::find_target_by`], for a move that needs its maintenance windows. Refuses a move that would wait forever.
    pub(super) fn find_timely_target(
        &self,
        state: &State,
        tenant: &Tenant,
        to: Option<ClusterId>,
        way: Option<Way>,
        now: Timestamp,
    ) -> Result<Target, Rejection> {
        let conflict = |(_, route): &Target| Schedule::of(state, Some(tenant), &[route.source, route.target]).conflict(now);
        let best = self.find_target_by(state, tenant, to, way)?;
        let Some(closed) = conflict(&best) else { return Ok(best) };
        let other = self.find_target_outside(state, tenant, to, way, &conflicting_clusters(state, tenant, now));
        other.ok().filter(|other| conflict(other).is_none()).ok_or_else(|| refused(tenant, &closed.to_string()))
    }
}
