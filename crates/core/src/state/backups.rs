//! Queries about backups.

use super::State;
use crate::model::backup::{
    Abandoned, BackupPolicy, Backups, DataUid, Hold, Keep, Kept, LeftRepository, LostPlace, Origin, Point, Restore, RestoreTarget, Store,
};
use crate::model::{Cluster, Epoch, EventKind, Name, Revision, Tenant, TenantId, TenantSpec, Timestamp};

impl State {
    /// The value of `tenant.uid` in a tenant's class, if the tenant has the data of another tenant.
    #[must_use]
    pub fn data_uid_of(&self, id: TenantId) -> Option<TenantId> {
        self.records.data_uids.get(&id).map(|DataUid::V1(uid)| *uid)
    }

    /// The UID may be from another fleet. No later tenant gets it, because it would share the outside resources that are named by it.
    pub(crate) fn set_data_uid(&mut self, id: TenantId, uid: TenantId) {
        // No fleet counts further, and an invented UID must not use the 48 bits of the counter up.
        let count = uid.0 % (1 << 40);
        self.next_tenant = self.next_tenant.max(count + 1);
        self.records.data_uids.insert(id, DataUid::V1(uid));
    }

    /// Skips the UIDs that a lost fleet may have given out, also to tenants that do not return. No fleet creates 256 tenants a second on
    /// average, so the time since 1970 gives an upper bound, also for a fleet that has made this skip itself.
    pub(crate) fn skip_uids_of_lost_fleets(&mut self, now: Timestamp) {
        self.next_tenant = self.next_tenant.max((now.0 / 1000 % (1 << 32)) << 8);
    }

    #[must_use]
    pub fn backup_store(&self, name: &Name) -> Option<&Store> {
        self.records.backup_stores.get(name)
    }

    pub fn backup_stores(&self) -> impl Iterator<Item = &Store> {
        self.records.backup_stores.values()
    }

    /// The tenant's own policy, or else the one that it has kept through a restore, or else that of its class. A spare has no backups.
    #[must_use]
    pub fn backup_policy<'a>(&'a self, spec: &'a TenantSpec) -> Option<&'a BackupPolicy> {
        self.policy_with(spec, || self.kept_policy(spec))
    }

    /// Like [`Self::backup_policy`], without a search for the tenant's name. For passes over all tenants.
    pub(crate) fn policy_of<'a>(&'a self, tenant: &'a Tenant) -> Option<&'a BackupPolicy> {
        self.policy_with(&tenant.spec, || self.policy_kept_by(tenant.id, &tenant.spec))
    }

    fn policy_with<'a>(&'a self, spec: &'a TenantSpec, kept: impl FnOnce() -> Option<&'a BackupPolicy>) -> Option<&'a BackupPolicy> {
        let of_class = || self.class(spec.class.as_str(), &spec.version)?.backup.as_ref();
        spec.backup.as_deref().or_else(kept).or_else(of_class).filter(|_| !spec.is_spare())
    }

    /// The policy that a tenant had before a restore gave it the class version of this spec.
    #[must_use]
    pub fn kept_policy(&self, spec: &TenantSpec) -> Option<&BackupPolicy> {
        self.policy_kept_by(self.tenants.id_of(spec.name.as_str())?, spec)
    }

    fn policy_kept_by(&self, id: TenantId, spec: &TenantSpec) -> Option<&BackupPolicy> {
        let ((class, version), policy) = self.kept_backups(id)?.policy.as_ref()?;
        ((class, version) == (&spec.class, &spec.version) && self.backup_store(&policy.store).is_some()).then_some(policy)
    }

    #[must_use]
    pub fn kept_backups(&self, id: TenantId) -> Option<&Kept> {
        self.records.kept_backups.get(&id)
    }

    /// The time against which the ages of backups are checked. A replica whose `own` clock is behind uses the leader's at the last entry.
    #[must_use]
    pub fn time_for_ages(&self, own: Timestamp) -> Timestamp {
        own.max(self.wall_clock(self.time()))
    }

    /// The time that a backup's date must not exceed if others expire by it. Both the leader's clock and a replica's `own` must agree.
    #[must_use]
    pub fn time_for_expiry(&self, own: Timestamp) -> Timestamp {
        own.min(self.wall_clock(self.time()))
    }

    /// When the placement service learned of a backup that was dated in the future; `None` for other backups.
    #[must_use]
    pub fn misdated_at(&self, id: TenantId, point: &Point) -> Option<Timestamp> {
        let known = self.records.misdated_backups.get(&id)?;
        (known.dated == point.time && point.is_ahead_of(known.reported)).then_some(known.reported)
    }

    /// Whether a backup is dated in the future of the wall clock `now`, or was so when it was reported.
    #[must_use]
    pub fn is_misdated(&self, id: TenantId, point: &Point, now: Timestamp) -> bool {
        point.is_ahead_of(now) || self.misdated_at(id, point).is_some()
    }

    /// The repository that a tenant has left within the last week. No report confirms its mark, so each new agent writes the mark again.
    #[must_use]
    pub fn left_repository(&self, id: TenantId) -> Option<&LeftRepository> {
        self.records.left_repositories.get(&id).filter(|left| self.time().since(left.time) < Keep::WEEK)
    }

    /// The hold on a tenant's backups, unless it has ended.
    #[must_use]
    pub fn backup_hold(&self, id: TenantId) -> Option<Hold> {
        self.kept_backups(id)?.hold.filter(|hold| hold.until > self.time())
    }

    #[must_use]
    pub fn backups_of(&self, id: TenantId) -> Option<&Backups> {
        self.records.backups.get(&id)
    }

    /// The tenants that have or had a policy.
    pub fn backed_up(&self) -> impl Iterator<Item = TenantId> {
        self.records.backups.iter().map(|(id, _)| *id)
    }

    /// A tenant's restore that has not ended.
    #[must_use]
    pub fn restore_of(&self, id: TenantId) -> Option<&Restore> {
        self.backups_of(id)?.restoring()
    }

    /// The clones that still read a tenant's repository.
    pub fn unfinished_clones(&self, id: TenantId) -> impl Iterator<Item = TenantId> {
        let clones = self.backups_of(id).into_iter().flat_map(|backups| &backups.extras.clones).copied();
        clones.filter(move |clone| self.backups_of(*clone).is_some_and(|it| it.extras.origin == Some(Origin::CloneOf(id))))
    }

    /// The epoch of the last place that a tenant has lost, and the clusters that have lost the tenant.
    pub(crate) fn lost_places(&self, id: TenantId) -> Option<(Epoch, Vec<Name>)> {
        let forgotten = |event: &EventKind| if let EventKind::ClusterForgotten { name, .. } = event { Some(name.clone()) } else { None };
        Some(match self.records.lost_places.get(&id)? {
            LostPlace::V1(epoch) => (*epoch, self.events_of(id).0.iter().rev().filter_map(|event| forgotten(&event.kind)).collect()),
            LostPlace::V2(epoch, clusters) => (*epoch, clusters.clone()),
        })
    }

    /// The clusters that have lost a tenant, and are silent or report orphans. The state does not record whose orphans they are.
    pub fn may_have_orphan_of(&self, id: TenantId) -> impl Iterator<Item = &Cluster> {
        let lost = self.lost_places(id).into_iter().flat_map(|(_, clusters)| clusters);
        lost.filter_map(|name| Some(&**self.cluster(name.as_str())?)).filter(|cluster| cluster.silent || self.orphan_count(cluster.id) > 0)
    }

    /// The cluster that the request for a restore at this revision has named, unless a later request has replaced it.
    #[must_use]
    pub fn restore_target(&self, id: TenantId, revision: Revision) -> Option<&Cluster> {
        let RestoreTarget::V1 { requested, cluster, .. } = self.records.restore_targets.get(&id)?;
        self.cluster_by_id(*cluster).filter(|_| *requested == revision).map(|cluster| &**cluster)
    }

    /// The last deleted tenant with this name that a lost cluster may still have.
    #[must_use]
    pub fn abandoned(&self, name: &Name) -> Option<&Abandoned> {
        self.records.abandoned.get(name)
    }

    /// The backup that a tenant gets if its cluster is lost.
    #[must_use]
    pub fn recovery_point(&self, id: TenantId) -> Option<&Point> {
        self.restore_of(id).map(|restore| &restore.point).or_else(|| self.backups_of(id)?.newest.as_ref())
    }
}
