//! Sleep records, and what is derived from them: the sums of each cluster's sleepers, and its credit in the ledger.

use super::sleeper_sums::{Group, SleeperSums, group_of};
use super::{Packed, State};
use crate::ledger::Ledger;
use crate::model::sleep::{ClassSleep, FULL_SHARE, Sleep, Sleepers, Tally};
use crate::model::spare::spare_owner;
use crate::model::{ClusterId, Desired, FeatureLevel, Name, Phase, Resources, Share, Tenant, TenantId, TenantSpec, places};
use crate::sabotage::{self, Fault};

impl State {
    /// The record of a tenant whose agent has reported that it may sleep. A deleted tenant keeps it until the tenant is reported as stopped.
    #[must_use]
    pub fn sleep_of(&self, id: TenantId) -> Option<&Sleep> {
        self.records.sleep.get(&id)
    }

    #[must_use]
    pub fn is_asleep(&self, id: TenantId) -> bool {
        self.sleep_of(id).is_some_and(|sleep| sleep.is_asleep)
    }

    #[must_use]
    pub fn class_sleep(&self, class: &Name, version: &str) -> ClassSleep {
        self.classes.sleep(class.as_str(), version)
    }

    /// Whether a tenant with this spec has an idle time; `None` if only its agent knows.
    #[must_use]
    pub fn allows_sleep(&self, spec: &TenantSpec) -> Option<bool> {
        spec.sleep_after.map(|after| after.0 > 0).or_else(|| self.class_sleep(&spec.class, &spec.version).is_allowed)
    }

    /// Whether a tenant is neither hibernated nor asleep. Only such a tenant is stopped by a move, and shows that it can start in the target.
    pub(crate) fn is_awake(&self, tenant: &Tenant) -> bool {
        tenant.spec.desired == Desired::Running && !self.is_asleep(tenant.id)
    }

    /// The sleepers that a cluster serves.
    #[must_use]
    pub fn sleepers_in(&self, cluster: ClusterId) -> Sleepers {
        self.sleepers.0.get(&cluster).map(|sums| sums.served).unwrap_or_default()
    }

    #[must_use]
    pub fn sleepers_of_pool(&self, pool: &Name) -> Sleepers {
        let own = self.sleepers.0.iter().filter(|(id, _)| self.cluster_by_id(**id).is_some_and(|cluster| cluster.spec.pool == *pool));
        own.map(|(_, sums)| sums.served).fold(Sleepers::default(), Sleepers::plus)
    }

    /// The sleepers that count in a cluster: also those that move into it, or have left it and may return.
    pub(crate) fn counted_sleepers(&self, cluster: ClusterId) -> Sleepers {
        self.sleepers.0.get(&cluster).map(|sums| sums.served.plus(sums.visiting)).unwrap_or_default()
    }

    /// The share of a cluster's pool, in percent.
    #[must_use]
    pub fn sleep_share(&self, cluster: ClusterId) -> u32 {
        self.cluster_by_id(cluster).and_then(|it| self.pool(it.spec.pool.as_str())).map_or(FULL_SHARE, |pool| pool.spec.sleep_share)
    }

    /// The room that a cluster gains by its pool's share. It is part of the ledger's limit.
    #[must_use]
    pub fn sleep_credit(&self, cluster: ClusterId) -> Resources {
        self.ledger.credit(cluster)
    }

    /// The spares that no caller has taken, including those that are being purged. Sorted by uid.
    pub fn spares(&self) -> impl Iterator<Item = Tenant> {
        self.tenants_of_owner(&spare_owner()).filter(|tenant| tenant.spec.is_spare())
    }

    /// All tenants except spares, in the order of their names.
    pub(crate) fn tenants_without_spares(&self) -> impl Iterator<Item = Tenant> {
        self.tenants_after(None).filter(|tenant| !tenant.spec.is_spare())
    }

    /// Whether a class version is deleted, and only waits for the purge of its spares.
    #[must_use]
    pub fn is_retired(&self, class: &Name, version: &str) -> bool {
        self.records.retired_versions.len() > 0 && self.records.retired_versions.get(&(class.clone(), version.to_owned())).is_some()
    }

    /// Replaces or removes a tenant's record.
    pub(crate) fn put_sleep(&mut self, tenant: &Tenant, record: Option<Sleep>) {
        self.count_sleeper(tenant, Tally::minus);
        let rate = self.usage_rate(tenant);
        self.records.sleep.set(tenant.id, record);
        if !sabotage::has(Fault::ForgetSleepInUsage) {
            self.follow_usage(tenant, rate, Some(tenant));
        }
        self.count_sleeper(tenant, Tally::plus);
        places(tenant).iter().for_each(|place| self.update_credit(place.binding.cluster));
    }

    /// Follows a change of a tenant. Must be called before the records of a dropped tenant are removed.
    pub(super) fn recount_sleeper(&mut self, before: Option<&Tenant>, after: Option<&Tenant>) {
        let was_counted = before.is_some_and(|before| self.count_sleeper(before, Tally::minus));
        if let Some((before, after)) = before.zip(after).filter(|_| was_counted)
            && !self.keeps_sleep(before, after)
        {
            self.records.sleep.remove(&after.id);
        }
        if after.is_some_and(|after| self.count_sleeper(after, Tally::plus)) || was_counted {
            before.into_iter().chain(after).flat_map(places).for_each(|place| self.update_credit(place.binding.cluster));
        }
    }

    /// Like [`keeps_record`]. A tenant that loses its idle time counts in full at once, so that the next change cannot use the same room.
    fn keeps_sleep(&self, before: &Tenant, after: &Tenant) -> bool {
        let forbids = |tenant: &Tenant| self.allows_sleep(&tenant.spec) == Some(false);
        keeps_record(before, after) && !(self.level() >= FeatureLevel::ADMITTED_SHARES && forbids(after) && !forbids(before))
    }

    /// Whether the pool's share applies to a tenant.
    pub(crate) fn has_share(&self, tenant: &Tenant) -> bool {
        group_of(tenant.spec.desired, self.sleep_of(tenant.id)).is_some()
    }

    /// Whether the pool's share still applies to a tenant after a change that is not applied yet.
    pub(crate) fn keeps_share(&self, before: &Tenant, after: &Tenant) -> bool {
        self.group_after(before, after).is_some()
    }

    fn group_after(&self, before: &Tenant, after: &Tenant) -> Option<Group> {
        group_of(after.spec.desired, self.sleep_of(before.id).filter(|_| self.keeps_sleep(before, after)))
    }

    /// Gives a copy of the ledger the credit that a cluster would have after a sleeper's arrival ([`Tally::plus`]) or departure
    /// ([`Tally::minus`]). Does nothing for other tenants.
    pub(crate) fn shift_share(&self, ledger: &mut Ledger, tenant: &Tenant, cluster: ClusterId, change: fn(Tally, Tally) -> Tally) {
        self.shift_group(ledger, group_of(tenant.spec.desired, self.sleep_of(tenant.id)), tenant, cluster, change);
    }

    /// Gives a copy of the ledger the credits that a tenant's clusters would have after a change of the tenant.
    pub(crate) fn recount_share(&self, ledger: &mut Ledger, before: &Tenant, after: &Tenant) {
        self.remove_share(ledger, before);
        counting_clusters(after).for_each(|cluster| self.shift_group(ledger, self.group_after(before, after), after, cluster, Tally::plus));
    }

    /// Takes the credits that a tenant earns out of a copy of the ledger.
    pub(crate) fn remove_share(&self, ledger: &mut Ledger, tenant: &Tenant) {
        counting_clusters(tenant).for_each(|cluster| self.shift_share(ledger, tenant, cluster, Tally::minus));
    }

    /// Like [`Self::shift_share`], for the arrival of a tenant that has lost its cluster. A sleeper starts there, and counts in full.
    pub(crate) fn add_share_after_loss(&self, ledger: &mut Ledger, tenant: &Tenant, cluster: ClusterId) {
        self.shift_group(ledger, group_of(tenant.spec.desired, None), tenant, cluster, Tally::plus);
    }

    /// Like [`Self::shift_share`], for an arrival in a cluster of `pool`. The cluster may exist only in `ledger`.
    pub(crate) fn add_share_in_pool(&self, ledger: &mut Ledger, spec: &TenantSpec, cluster: ClusterId, pool: &Name) {
        let Some(share) = self.pool(pool.as_str()).map(|pool| pool.spec.sleep_share).filter(|share| *share < FULL_SHARE) else { return };
        // An expected tenant or a group is no stored tenant, whatever its name is.
        let stored = self.tenant(spec.name.as_str()).filter(|tenant| tenant.spec == *spec);
        if let Some(group) = stored.and_then(|tenant| group_of(spec.desired, self.sleep_of(tenant.id))) {
            shift(ledger, (group, share), spec, cluster, Tally::plus);
        }
    }

    fn shift_group(&self, ledger: &mut Ledger, group: Option<Group>, tenant: &Tenant, at: ClusterId, change: fn(Tally, Tally) -> Tally) {
        if let Some(counted) = group.map(|group| (group, self.sleep_share(at))).filter(|(_, share)| *share < FULL_SHARE) {
            shift(ledger, counted, &tenant.spec, at, change);
        }
    }

    /// Gives a copy of the ledger the sleepers that count in a cluster now.
    pub(crate) fn copy_sleepers(&self, ledger: &mut Ledger, cluster: ClusterId) {
        if let Some((sleepers, share)) = self.outdated_sleepers(ledger, cluster) {
            ledger.set_sleepers(cluster, sleepers, share);
        }
    }

    /// What a ledger should know of a cluster's sleepers, if it differs. With the full share they earn no credit, and the ledger need not
    /// change with each wake.
    fn outdated_sleepers(&self, ledger: &Ledger, cluster: ClusterId) -> Option<(Sleepers, u32)> {
        let share = self.sleep_share(cluster);
        let sleepers = if share < FULL_SHARE { self.counted_sleepers(cluster) } else { Sleepers::default() };
        (sleepers != ledger.sleepers(cluster) || sleepers.credit(share) != ledger.credit(cluster)).then_some((sleepers, share))
    }

    /// Returns whether the tenant is a sleeper.
    fn count_sleeper(&mut self, tenant: &Tenant, change: fn(Tally, Tally) -> Tally) -> bool {
        let Some(group) = group_of(tenant.spec.desired, self.sleep_of(tenant.id)) else { return false };
        self.sleepers.count(group, &tenant.phase, &places(tenant), tenant.spec.requests.total, change);
        true
    }

    pub(super) fn update_credit(&mut self, cluster: ClusterId) {
        if let Some((sleepers, share)) = self.outdated_sleepers(&self.ledger, cluster) {
            self.ledger_mut().set_sleepers(cluster, sleepers, share);
        }
    }

    /// Completes the sums of a snapshot, which has counted only the hibernated tenants so far.
    pub(super) fn count_sleep_records(&mut self) {
        for id in self.records.sleep.iter().map(|(id, _)| *id).collect::<Vec<_>>() {
            self.tenant_by_id(id).iter().for_each(|tenant| _ = self.count_sleeper(tenant, Tally::plus));
        }
        self.sleepers.0.clone().keys().for_each(|cluster| self.update_credit(*cluster));
    }

    pub(super) fn check_sleep(&self, problems: &mut Vec<String>) {
        let mut fresh = SleeperSums::default();
        for tenant in self.tenants.iter().map(Packed::tenant) {
            let (spec, record) = (&tenant.spec, self.sleep_of(tenant.id));
            if let Some(group) = group_of(spec.desired, record) {
                fresh.count(group, &tenant.phase, &places(&tenant), spec.requests.total, Tally::plus);
            }
            if record.is_some() && (!keeps_record(&tenant, &tenant) || spec.is_spare()) {
                problems.push(format!("tenant {} has a sleep record, but cannot sleep", spec.name));
            }
            let is_in_place = matches!(tenant.phase, Phase::Bound { .. } | Phase::Releasing { purge: true, .. });
            let is_unused = spec.owner == spare_owner() && spec.hostnames.is_empty() && self.backups_of(tenant.id).is_none();
            if spec.is_spare() && !(is_in_place && is_unused) {
                problems.push(format!("spare {} has been used or moved", spec.name));
            }
        }
        if fresh != self.sleepers {
            problems.push("sums of the sleepers".to_owned());
        }
    }
}

fn shift(ledger: &mut Ledger, (group, share): (Group, u32), spec: &TenantSpec, at: ClusterId, change: fn(Tally, Tally) -> Tally) {
    let mut sleepers = ledger.sleepers(at);
    let tally = group(&mut sleepers);
    *tally = change(*tally, Tally::of(spec.requests.total));
    ledger.set_sleepers(at, sleepers, share);
}

/// The clusters that count more of a tenant than its storage.
fn counting_clusters(tenant: &Tenant) -> impl Iterator<Item = ClusterId> {
    places(tenant).into_iter().filter(|place| place.share == Share::Full).map(|place| place.binding.cluster)
}

/// Whether a tenant's sleep record is still valid after a change. A deleted sleeper keeps its record as long as it counts in full: otherwise
/// deleting many sleepers would make their cluster overfull.
fn keeps_record(before: &Tenant, after: &Tenant) -> bool {
    let is_undeleted = before.phase.is_deleted() && !after.phase.is_deleted();
    after.spec.desired == Desired::Running && !is_undeleted && places(after).iter().any(|place| place.share == Share::Full)
}
