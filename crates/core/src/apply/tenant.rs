//! Commands about tenants: create, bind, update, release, undelete, adopt.

use super::applier::{Applier, CommandResult};
use crate::ledger::Ledger;
use crate::model::{
    AdoptionControl, Binding, Cluster, ClusterId, Done, EventKind, FeatureLevel, Kind, MAX_REASON_BYTES, Name, Phase, Placement, Rejection,
    Revision, ShardId, Tenant, TenantId, TenantSpec, expect, in_use,
};
use crate::rules::conflict::{Operation, check_free};
use crate::rules::migration::{changes_shape, cluster_without_room};
use crate::rules::{adoption, check_adopt, check_new, check_quota, check_undelete, check_update, find_tenant, hostnames};

impl Applier<'_> {
    pub(super) fn create_tenant(&mut self, spec: &TenantSpec, placement: &Result<Placement, Vec<u8>>) -> CommandResult {
        check_new(self.state, spec)?;
        self.check_hostnames(spec, None)?;
        if !spec.is_spare() {
            check_quota(self.state, &spec.owner, None, placement.is_ok().then_some(spec.requests.total))?;
        }
        let (phase, reason, event) = match placement {
            Ok(placement) => {
                self.check_placement(self.state.ledger(), spec, placement)?;
                self.open_shard(placement.cluster, placement.shard)?;
                let binding = self.bind(placement);
                let event = EventKind::Placed { cluster: binding.cluster, shard: binding.shard };
                (Phase::Bound { binding, running: false }, &placement.reason, event)
            }
            Err(reason) => {
                let max = self.state.policy().spec.max_pending;
                if self.state.pending_count() >= max as usize {
                    return Err(Rejection::PendingFull { max });
                }
                (Phase::Pending { since: self.time() }, reason, EventKind::Pending)
            }
        };
        let tenant = self.new_tenant(spec, phase, bounded(reason));
        Ok(self.keep_and_answer(tenant, event))
    }

    pub(super) fn bind_tenant(&mut self, id: TenantId, placement: &Placement) -> CommandResult {
        let tenant = self.pending_tenant(id)?;
        check_quota(self.state, &tenant.spec.owner, Some(&tenant), Some(tenant.spec.requests.total))?;
        self.check_placement(self.state.ledger(), &tenant.spec, placement)?;
        self.open_shard(placement.cluster, placement.shard)?;
        let binding = self.bind(placement);
        let after = Tenant { phase: Phase::Bound { binding, running: false }, reason: bounded(&placement.reason), ..tenant };
        let done = self.keep_and_answer(after, EventKind::Placed { cluster: binding.cluster, shard: binding.shard });
        self.return_to_version(id);
        self.announce_original(id);
        Ok(done)
    }

    pub(super) fn update_pending_reason(&mut self, id: TenantId, reason: &[u8]) -> CommandResult {
        let tenant = self.pending_tenant(id)?;
        if tenant.reason == reason {
            return Ok(Done::Changed { revision: tenant.changed });
        }
        self.keep_tenant(Tenant { reason: bounded(reason), ..tenant }, None);
        Ok(self.done())
    }

    pub(super) fn update_tenant(&mut self, spec: &TenantSpec, expected: Option<Revision>) -> CommandResult {
        let tenant = find_tenant(self.state, &spec.name)?;
        expect(expected, tenant.changed, Kind::Tenant, spec.name.as_str())?;
        // Forgetting the tenant's cluster removed the deadline. Ignore the deadline if the caller's document still contains it.
        let has_ended = tenant.waits_again() && self.state.level() >= FeatureLevel::DEADLINE_ENDS_WITH_PLACEMENT;
        let (adoption, spare) = (tenant.spec.adoption.clone(), tenant.spec.spare.clone());
        let labels = spec.labels.applied_to(&tenant.spec.labels);
        let spec = &TenantSpec { deadline: spec.deadline.filter(|_| !has_ended), adoption, spare, labels, ..spec.clone() };
        if tenant.spec == *spec {
            return Ok(Done::Changed { revision: tenant.changed });
        }
        check_update(self.state, self.state.ledger(), &tenant, spec)?;
        self.check_hostnames(spec, Some(&tenant.spec))?;
        let mut after = Tenant::clone(&tenant);
        let left = cluster_without_room(self.state, self.state.ledger(), &tenant, spec).and_then(|_| self.leave_source_behind(&mut after));
        after.spec = spec.clone();
        if changes_shape(&tenant.spec, spec) {
            self.adapt_migration(&mut after);
        }
        if (&tenant.spec.class, &tenant.spec.version, &tenant.spec.values) != (&spec.class, &spec.version, &spec.values) {
            self.await_check_of_change(&mut after);
            self.restart_soak_of_edited(&after);
        }
        after.misplaced = self.misplaced(Some(&tenant), &after);
        let event = (after.misplaced != tenant.misplaced).then(|| self.misplaced_event(after.misplaced)).flatten();
        self.keep_tenant(after, [self.update_event(&tenant.spec, spec)].into_iter().chain(left).chain(event));
        Ok(self.done())
    }

    pub(super) fn release_tenant(&mut self, name: &Name, purge: bool, expected: Option<Revision>) -> CommandResult {
        let tenant = find_tenant(self.state, name)?;
        expect(expected, tenant.changed, Kind::Tenant, name.as_str())?;
        // A spare has no data to retain, and must not come back.
        let purge = purge || tenant.spec.is_spare();
        if tenant.phase.is_purged() || (tenant.phase.is_deleted() && !purge) {
            return Ok(Done::Changed { revision: tenant.changed });
        }
        if tenant.spec.deletion_protection {
            return Err(in_use(Kind::Tenant, name.as_str(), "deletion protection is on; switch it off first"));
        }
        check_free(self.state, &tenant, if purge { Operation::Purge } else { Operation::Delete })?;
        let (now, event) = (self.time(), Some(EventKind::Released { purge }));
        let releasing = |binding, since| Tenant { phase: Phase::Releasing { binding, since, purge }, ..tenant.clone() };
        match tenant.phase {
            Phase::Pending { .. } => self.drop_tenant(tenant.id),
            Phase::Bound { binding, .. } => self.keep_tenant(releasing(binding, now), event),
            Phase::Releasing { binding, since, .. } => self.keep_tenant(releasing(binding, since), event),
            Phase::Retained { binding, .. } | Phase::Purging { binding, .. } => self.purge_tenant(tenant, binding),
            Phase::Moving(_) => return self.release_moving(tenant, purge),
        }
        Ok(self.done())
    }

    pub(super) fn undelete_tenant(&mut self, name: &Name) -> CommandResult {
        let tenant = find_tenant(self.state, name)?;
        let binding = check_undelete(self.state, self.state.ledger(), &tenant)?;
        if let Phase::Moving(moving) = tenant.phase
            && moving.deletion.is_some()
        {
            let after = Tenant { phase: Phase::Moving(moving.undeleted(self.revision())), ..self.drop_duplicate_hostnames(tenant) };
            return Ok(self.keep_and_answer(after, EventKind::Undeleted));
        }
        let Some(binding) = binding else {
            return Ok(Done::Changed { revision: tenant.changed });
        };
        self.open_shard(binding.cluster, binding.shard)?;
        let mut after = self.drop_duplicate_hostnames(tenant);
        after.phase = Phase::Bound { binding: Binding { epoch: self.revision(), ..binding }, running: false };
        Ok(self.keep_and_answer(after, EventKind::Undeleted))
    }

    pub(super) fn adopt_tenant(&mut self, spec: &TenantSpec, cluster: ClusterId, shard: ShardId) -> CommandResult {
        check_adopt(self.state, spec, cluster, shard)?;
        self.check_hostnames(spec, None)?;
        while self.state.cluster_by_id(cluster).is_some_and(|cluster| shard.0 >= cluster.shards) {
            let next = self.state.cluster_by_id(cluster).map_or(0, |cluster| cluster.shards);
            self.open_shard(cluster, ShardId(next))?;
        }
        let binding = Binding { cluster, shard, epoch: self.revision() };
        let mut tenant = self.new_tenant(spec, Phase::Bound { binding, running: false }, Vec::new());
        tenant.misplaced = self.misplaced(None, &tenant);
        Ok(self.keep_and_answer(tenant, EventKind::Adopted { cluster, shard }))
    }

    pub(super) fn control_adoption(&mut self, name: &Name, control: AdoptionControl) -> CommandResult {
        let mut tenant = adoption::check_control(self.state, name, control)?;
        match (control, &mut tenant.spec.adoption) {
            (AdoptionControl::GiveBack, _) => self.drop_tenant(tenant.id),
            (AdoptionControl::Confine(wanted), Some(adoption)) if adoption.is_confined != wanted => {
                adoption.is_confined = wanted;
                self.keep_tenant(tenant, Some(EventKind::Updated));
            }
            (AdoptionControl::Confine(_), _) => return Ok(Done::Changed { revision: tenant.changed }),
        }
        Ok(self.done())
    }

    fn pending_tenant(&self, id: TenantId) -> Result<Tenant, Rejection> {
        self.state.tenant_by_id(id).filter(|tenant| matches!(tenant.phase, Phase::Pending { .. })).ok_or(Rejection::Stale)
    }

    /// Stores a tenant. Returns the answer to the caller: where the tenant is placed, or that the tenant is pending.
    fn keep_and_answer(&mut self, tenant: Tenant, event: EventKind) -> Done {
        let (id, binding) = (tenant.id, tenant.phase.binding());
        self.keep_tenant(tenant, Some(event));
        binding.map_or(Done::Pending { id }, |Binding { cluster, shard, epoch }| Done::Placed { id, cluster, shard, epoch })
    }

    /// Repeats the leader's check, which does not include proposals in flight.
    fn check_hostnames(&self, spec: &TenantSpec, stored: Option<&TenantSpec>) -> Result<(), Rejection> {
        if self.state.level() >= FeatureLevel::OWNERS { hostnames::check(self.state, spec, stored) } else { Ok(()) }
    }

    /// Removes the hostnames that another owner uses from a deleted tenant, before it gets routes again. Rejecting the undeletion instead
    /// would lock the data in, because a deleted tenant cannot be changed.
    pub(super) fn drop_duplicate_hostnames(&mut self, tenant: Tenant) -> Tenant {
        let taken: Vec<&String> = hostnames::duplicates(self.state, &tenant.spec).map(|(hostname, _)| hostname).collect();
        if taken.is_empty() || self.state.level() < FeatureLevel::OWNERS {
            return tenant;
        }
        let mut after = tenant.clone();
        after.spec.hostnames.retain(|hostname| !taken.contains(&hostname));
        let event = self.update_event(&tenant.spec, &after.spec);
        self.keep_tenant(after.clone(), Some(event));
        after
    }

    /// Rejects a placement if the policy or the cluster changed since the leader decided, or if there is no room.
    pub(super) fn check_placement(&self, ledger: &Ledger, spec: &TenantSpec, placement: &Placement) -> Result<(), Rejection> {
        let cluster = self.state.cluster_by_id(placement.cluster).ok_or(Rejection::Stale)?;
        #[cfg(feature = "sabotage")]
        if self.state.unchecked {
            return Ok(());
        }
        let is_current = placement.policy == self.state.policy().changed && placement.cluster_changed == cluster.changed;
        if !is_current || ledger.check(self.state, spec, placement.cluster, placement.shard).is_err() {
            return Err(Rejection::Stale);
        }
        Ok(())
    }

    /// Opens a shard, unless the shard is already open. Shards are opened in ascending order.
    pub(super) fn open_shard(&mut self, cluster: ClusterId, shard: ShardId) -> Result<(), Rejection> {
        let cluster = self.state.cluster_by_id(cluster).ok_or(Rejection::Stale)?;
        if shard.0 < cluster.shards {
            return Ok(());
        }
        if shard.0 > cluster.shards {
            return Err(Rejection::Stale);
        }
        let mut after = Cluster::clone(cluster);
        after.shards = shard.0 + 1;
        self.keep_cluster(after);
        Ok(())
    }

    pub(super) fn bind(&self, placement: &Placement) -> Binding {
        Binding { cluster: placement.cluster, shard: placement.shard, epoch: self.revision() }
    }

    fn new_tenant(&mut self, spec: &TenantSpec, phase: Phase, reason: Vec<u8>) -> Tenant {
        let id = TenantId::new(self.state.incarnation(), self.state.next_tenant);
        self.state.next_tenant += 1;
        Tenant {
            id,
            spec: spec.clone(),
            phase,
            reason,
            misplaced: false,
            created: self.revision(),
            created_at: self.time(),
            changed: self.revision(),
            old_copies: Vec::new(),
        }
    }
}

fn bounded(reason: &[u8]) -> Vec<u8> {
    reason[..reason.len().min(MAX_REASON_BYTES)].to_vec()
}
