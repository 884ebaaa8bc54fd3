//! Chooses targets whose windows are ever open together with those of the tenant, of its cluster and of the policy.

use super::WorkingCopy;
use super::group::{Members, schedule_of};
use super::target::Target;
use crate::model::shared_storage::Way;
use crate::model::{ClusterId, Rejection, Tenant, Timestamp};
use crate::rules::maintenance::{Schedule, conflicting_clusters};
use crate::rules::migration::refused;
use crate::state::State;

impl WorkingCopy {
    /// Like [`Self::find_target`], for a move that needs its maintenance windows. Refuses a move that would wait forever.
    pub(super) fn find_timely_target(
        &self,
        state: &State,
        tenant: &Tenant,
        to: Option<ClusterId>,
        way: Option<Way>,
        now: Timestamp,
    ) -> Result<Target, Rejection> {
        let conflict = |(_, route): &Target| Schedule::of(state, Some(tenant), &[route.source, route.target]).conflict(now);
        let best = self.find_target(state, tenant, to, way, &[])?;
        let Some(closed) = conflict(&best) else { return Ok(best) };
        let other = self.find_target(state, tenant, to, way, &conflicting_clusters(state, std::slice::from_ref(tenant), now));
        other.ok().filter(|other| conflict(other).is_none()).ok_or_else(|| refused(tenant, &closed.to_string()))
    }

    /// Keeps the places that were found for the group of `tenant`, or finds other places. Refuses a group that would wait forever.
    pub(super) fn make_timely(
        &self,
        state: &State,
        tenant: &Tenant,
        best: Members,
        to: Option<ClusterId>,
        way: Option<Way>,
        now: Timestamp,
    ) -> Result<Members, Rejection> {
        let Some(closed) = schedule_of(state, &best).conflict(now) else { return Ok(best) };
        let group: Vec<Tenant> = best.into_iter().map(|(member, _)| member).collect();
        let other = self.find_group_target(state, &group, to, way, &conflicting_clusters(state, &group, now));
        other.ok().filter(|other| schedule_of(state, other).conflict(now).is_none()).ok_or_else(|| refused(tenant, &closed.to_string()))
    }
}
