//! The tenants whose data has one origin: a first tenant, its clones, and the tenants that have returned from their backups.
//!
//! Their custom resources may stand for the same thing outside of the clusters, such as a cloud's database. The first tenant has no record.

use super::State;
use crate::model::TenantId;
use crate::model::backup::Family;

impl State {
    /// The first tenant of a tenant's family, and whether the tenant may have relatives that this fleet does not know.
    fn family_of(&self, id: TenantId) -> (TenantId, bool) {
        self.records.families.get(&id).map_or((id, false), |Family::V1 { first, has_returned }| (*first, *has_returned))
    }

    /// `original` may be gone, or belong to another fleet.
    pub(crate) fn join_family(&mut self, id: TenantId, original: TenantId, is_from_store: bool) {
        let (first, has_returned) = self.family_of(original);
        let family = Family::V1 { first, has_returned: has_returned || is_from_store };
        self.records.families.insert(id, family);
        self.records.family_members.insert((first, id), family);
    }

    pub(super) fn leave_family(&mut self, id: TenantId) {
        if let Some(&Family::V1 { first, .. }) = self.records.families.get(&id) {
            self.records.family_members.remove(&(first, id));
        }
    }

    /// The other members of a tenant's family. The first tenant is listed even if it is gone.
    pub(crate) fn relatives(&self, id: TenantId) -> impl Iterator<Item = TenantId> {
        let (first, _) = self.family_of(id);
        let members = self.records.family_members.between((first, TenantId(0))..=(first, TenantId(u64::MAX)));
        std::iter::once(first).chain(members.map(|((_, member), _)| *member)).filter(move |other| *other != id)
    }

    /// A deleted tenant lives until its purge, because it can be undeleted.
    pub(crate) fn has_living_relative(&self, id: TenantId) -> bool {
        self.relatives(id).filter_map(|other| self.tenant_by_id(other)).any(|other| !other.phase.is_purged())
    }

    /// Whether a tenant has inherited its value of `tenant.uid`, and another living tenant has that value too.
    #[must_use]
    pub fn shares_data_uid(&self, id: TenantId) -> bool {
        let Some(uid) = self.data_uid_of(id) else { return false };
        let same = self.relatives(id).filter(|other| self.data_uid_of(*other).unwrap_or(*other) == uid);
        same.filter_map(|other| self.tenant_by_id(other)).any(|other| !other.phase.is_purged())
    }

    /// Whether a living tenant, in this fleet or another one, may use what a tenant's custom resources stand for.
    pub(crate) fn may_share_outside(&self, id: TenantId) -> bool {
        let (_, has_returned) = self.family_of(id);
        has_returned || self.has_living_relative(id)
    }
}
