//! The tenants whose data has one origin: a first tenant, its clones, and the tenants that have returned from their backups.
//!
//! Their custom resources may stand for the same thing outside of the clusters, such as a cloud's database.

use super::State;
use crate::model::TenantId;
use crate::model::backup::Family;

impl State {
    fn first_of_family(&self, id: TenantId) -> TenantId {
        self.records.families.get(&id).map_or(id, |Family::V1 { first }| *first)
    }

    /// `original` may be gone, or belong to another fleet.
    pub(crate) fn join_family(&mut self, id: TenantId, original: TenantId) {
        let first = self.first_of_family(original);
        for member in self.tenant_by_id(original).map(|_| original).into_iter().chain([id]) {
            self.records.families.insert(member, Family::V1 { first });
            self.records.family_members.insert((first, member), Family::V1 { first });
        }
    }

    pub(super) fn leave_family(&mut self, id: TenantId) {
        if let Some(&Family::V1 { first }) = self.records.families.get(&id) {
            self.records.family_members.remove(&(first, id));
        }
    }

    fn relatives(&self, id: TenantId) -> impl Iterator<Item = TenantId> {
        let first = self.first_of_family(id);
        let members = self.records.family_members.between((first, TenantId(0))..=(first, TenantId(u64::MAX)));
        members.map(|((_, member), _)| *member).filter(move |other| *other != id)
    }

    /// Whether a tenant has inherited its value of `tenant.uid`, and another living tenant has that value too.
    #[must_use]
    pub fn shares_data_uid(&self, id: TenantId) -> bool {
        let Some(uid) = self.data_uid_of(id) else { return false };
        let same = self.relatives(id).filter(|other| self.data_uid_of(*other).unwrap_or(*other) == uid);
        same.filter_map(|other| self.tenant_by_id(other)).any(|other| !other.phase.is_purged())
    }

    /// Whether another tenant may use what a tenant's custom resources stand for. A purged relative may have returned, in any fleet.
    pub(crate) fn may_share_outside(&self, id: TenantId) -> bool {
        self.records.families.get(&id).is_some()
    }
}
