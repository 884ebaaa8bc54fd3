//! Commands about tenants: create, bind, update, release, undelete, adopt.

use std::cmp::Ordering;

use super::{Applier, CommandResult, expect, in_use, invalid, not_found};
use crate::cluster::Cluster;
use crate::command::{Done, FeatureLevel, Kind, Placement, Rejection};
use crate::history::EventKind;
use crate::hostnames;
use crate::id::{ClusterId, Name, Owner, Revision, ShardId, TenantId};
use crate::ledger::{Ledger, Refusal};
use crate::migration::{Deletion, Moving, changes_shape, cluster_without_room, mounts_lost_volume, update_wait};
use crate::notice::short_volumes;
use crate::occupancy::{Share, places, quota_place};
use crate::resources::Resources;
use crate::schedule::{Cause, Reason, Shortfall};
use crate::state::State;
use crate::tenant::{Binding, MAX_REASON_BYTES, Phase, Tenant, TenantSpec};

impl Applier<'_> {
    pub(super) fn create_tenant(&mut self, spec: &TenantSpec, placement: &Result<Placement, Vec<u8>>) -> CommandResult {
        check_new(self.state, spec)?;
        self.check_hostnames(spec, None)?;
        check_quota(self.state, &spec.owner, None, placement.is_ok().then_some(spec.requests.total))?;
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
        let done = answer_for(&tenant);
        self.keep_tenant(tenant, Some(event));
        Ok(done)
    }

    pub(super) fn bind_tenant(&mut self, id: TenantId, placement: &Placement) -> CommandResult {
        let tenant = self.state.tenant_by_id(id).ok_or(Rejection::Stale)?;
        let Phase::Pending { .. } = tenant.phase else {
            return Err(Rejection::Stale);
        };
        check_quota(self.state, &tenant.spec.owner, Some(&tenant), Some(tenant.spec.requests.total))?;
        self.check_placement(self.state.ledger(), &tenant.spec, placement)?;
        self.open_shard(placement.cluster, placement.shard)?;
        let binding = self.bind(placement);
        let mut after = Tenant::clone(&tenant);
        after.phase = Phase::Bound { binding, running: false };
        after.reason = bounded(&placement.reason);
        let done = answer_for(&after);
        self.keep_tenant(after, Some(EventKind::Placed { cluster: binding.cluster, shard: binding.shard }));
        Ok(done)
    }

    pub(super) fn update_pending_reason(&mut self, id: TenantId, reason: &[u8]) -> CommandResult {
        let tenant = self.state.tenant_by_id(id).ok_or(Rejection::Stale)?;
        let Phase::Pending { .. } = tenant.phase else {
            return Err(Rejection::Stale);
        };
        if tenant.reason == reason {
            return Ok(Done::Changed { revision: tenant.changed });
        }
        let mut after = tenant;
        after.reason = bounded(reason);
        self.keep_tenant(after, None);
        Ok(self.done())
    }

    pub(super) fn update_tenant(&mut self, spec: &TenantSpec, expected: Option<Revision>) -> CommandResult {
        let tenant = find_tenant(self.state, &spec.name)?;
        expect(expected, tenant.changed, Kind::Tenant, spec.name.as_str())?;
        // Forgetting the tenant's cluster removed the deadline. Ignore the deadline if the caller's document still contains it.
        let has_ended = tenant.waits_again() && self.state.level() >= FeatureLevel::DEADLINE_ENDS_WITH_PLACEMENT;
        let spec = &TenantSpec { deadline: spec.deadline.filter(|_| !has_ended), ..spec.clone() };
        if tenant.spec == *spec {
            return Ok(Done::Changed { revision: tenant.changed });
        }
        check_update(self.state, self.state.ledger(), &tenant, spec)?;
        self.check_hostnames(spec, Some(&tenant.spec))?;
        let mut after = Tenant::clone(&tenant);
        let left = cluster_without_room(self.state.ledger(), &tenant, spec).and_then(|_| self.leave_source_behind(&mut after));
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
        let unchanged = Ok(Done::Changed { revision: tenant.changed });
        let phase = match tenant.phase {
            Phase::Pending { .. } => None,
            Phase::Bound { binding, .. } => Some(Phase::Releasing { binding, since: self.time(), purge }),
            Phase::Releasing { purge: already, .. } if already || !purge => return unchanged,
            Phase::Releasing { binding, since, .. } => Some(Phase::Releasing { binding, since, purge }),
            Phase::Retained { .. } if !purge => return unchanged,
            Phase::Purging { .. } => return unchanged,
            Phase::Retained { .. } => None,
            Phase::Moving(moving) if moving.deletion.is_some_and(|deletion| deletion.purge || !purge) => return unchanged,
            Phase::Moving(_) => None,
        };
        if tenant.spec.deletion_protection {
            return Err(in_use(Kind::Tenant, name.as_str(), "deletion protection is on; switch it off first"));
        }
        match (phase, tenant.phase) {
            (None, Phase::Moving(_)) => return self.release_moving(tenant, purge),
            (None, Phase::Retained { binding, .. }) => self.purge_tenant(tenant, binding),
            (None, _) => self.drop_tenant(tenant.id),
            (Some(phase), _) => {
                let after = Tenant { phase, ..Tenant::clone(&tenant) };
                self.keep_tenant(after, Some(EventKind::Released { purge }));
            }
        }
        Ok(self.done())
    }

    pub(super) fn undelete_tenant(&mut self, name: &Name) -> CommandResult {
        let tenant = find_tenant(self.state, name)?;
        let binding = check_undelete(self.state, self.state.ledger(), &tenant)?;
        if let Phase::Moving(moving) = tenant.phase
            && moving.deletion.is_some()
        {
            let tenant = self.drop_duplicate_hostnames(tenant);
            return Ok(answer_for(&self.undelete_moving(tenant, moving)));
        }
        let Some(binding) = binding else {
            return Ok(Done::Changed { revision: tenant.changed });
        };
        self.open_shard(binding.cluster, binding.shard)?;
        let mut after = self.drop_duplicate_hostnames(tenant);
        after.phase = Phase::Bound { binding: Binding { epoch: self.revision(), ..binding }, running: false };
        let done = answer_for(&after);
        self.keep_tenant(after, Some(EventKind::Undeleted));
        Ok(done)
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
        let done = answer_for(&tenant);
        self.keep_tenant(tenant, Some(EventKind::Adopted { cluster, shard }));
        Ok(done)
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
        let mut after = crate::cluster::Cluster::clone(cluster);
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

/// Whether a tenant that already runs in a cluster can be added to the fleet.
pub(crate) fn check_adopt(state: &State, spec: &TenantSpec, cluster: ClusterId, shard: ShardId) -> Result<(), Rejection> {
    check_new(state, spec)?;
    let found = state.cluster_by_id(cluster).ok_or(Rejection::Stale)?;
    let shards = all_shards(found);
    if shard.0 >= shards {
        return Err(invalid("shard", format!("cluster {:?} has shards 0 to {}", found.spec.name.as_str(), shards - 1)));
    }
    Ok(())
}

fn check_new(state: &State, spec: &TenantSpec) -> Result<(), Rejection> {
    if state.has_tenant(spec.name.as_str()) {
        return Err(Rejection::AlreadyExists { kind: Kind::Tenant, name: spec.name.to_string() });
    }
    check_class(state, spec)
}

/// The answer to the caller: where the tenant is placed, or that the tenant is pending.
fn answer_for(tenant: &Tenant) -> Done {
    match tenant.phase.binding() {
        None => Done::Pending { id: tenant.id },
        Some(Binding { cluster, shard, epoch }) => Done::Placed { id: tenant.id, cluster, shard, epoch },
    }
}

pub(crate) fn find_tenant(state: &State, name: &Name) -> Result<Tenant, Rejection> {
    state.tenant(name.as_str()).ok_or_else(|| not_found(Kind::Tenant, name.as_str()))
}

pub(crate) fn check_class(state: &State, spec: &TenantSpec) -> Result<(), Rejection> {
    match state.class(spec.class.as_str(), &spec.version) {
        Some(_) => Ok(()),
        None => Err(not_found(Kind::Class, &format!("{}@{}", spec.class, spec.version))),
    }
}

/// Whether a new spec may replace a tenant's spec while the tenant stays in its place.
pub(crate) fn check_update(state: &State, ledger: &Ledger, tenant: &Tenant, spec: &TenantSpec) -> Result<(), Rejection> {
    if tenant.spec.owner != spec.owner {
        return Err(invalid("spec.owner", format!("is {:?} and cannot be changed", tenant.spec.owner.as_str())));
    }
    check_class(state, spec)?;
    match tenant.phase {
        Phase::Pending { .. } => Ok(()),
        Phase::Bound { binding, .. } => check_update_in(state, ledger, tenant, spec, binding),
        Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => {
            Err(in_use(Kind::Tenant, spec.name.as_str(), "it has been deleted; undelete it first"))
        }
        Phase::Moving(moving) if moving.deletion.is_some() => {
            Err(in_use(Kind::Tenant, spec.name.as_str(), "it has been deleted; undelete it first"))
        }
        Phase::Moving(_) if !changes_shape(&tenant.spec, spec) => Ok(()),
        Phase::Moving(moving) => match update_wait(state, ledger, tenant, spec) {
            Some(wait) => Err(in_use(Kind::Tenant, spec.name.as_str(), wait.to_string())),
            None => check_update_in(state, ledger, tenant, spec, moving.serving()),
        },
    }
}

/// Checks a new spec against the tenant's volumes, its owner's quota, and the limits of the place in which it runs.
fn check_update_in(state: &State, ledger: &Ledger, tenant: &Tenant, spec: &TenantSpec, binding: Binding) -> Result<(), Rejection> {
    check_volumes(state, tenant, spec)?;
    if !tenant.spec.requests.grow_to(&spec.requests) {
        return Ok(());
    }
    check_quota_with(state, ledger.owner_use(&spec.owner), &spec.owner, Some(tenant), Some(spec.requests.total))?;
    check_own_place(ledger, tenant, spec, binding)
}

/// Where a tenant is placed when it is undeleted: always in the cluster that has its volumes. Rejected if that cluster has no room. `None`
/// if the tenant is not deleted, or if it is moving and therefore still has its places.
pub(crate) fn check_undelete(state: &State, ledger: &Ledger, tenant: &Tenant) -> Result<Option<Binding>, Rejection> {
    match tenant.phase {
        Phase::Releasing { purge: true, .. }
        | Phase::Purging { .. }
        | Phase::Moving(Moving { deletion: Some(Deletion { purge: true, .. }), .. }) => {
            Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), "its volumes are being purged; it cannot come back"))
        }
        Phase::Pending { .. } | Phase::Bound { .. } | Phase::Moving(_) => Ok(None),
        Phase::Releasing { binding, .. } => Ok(Some(binding)),
        Phase::Retained { binding, .. } => {
            let owner = &tenant.spec.owner;
            check_quota_with(state, ledger.owner_use(owner), owner, Some(tenant), Some(tenant.spec.requests.total))?;
            let back = Binding { shard: shard_to_return_to(state, ledger, binding), ..binding };
            check_own_place(ledger, tenant, &tenant.spec, back)?;
            Ok(Some(back))
        }
    }
}

/// The tenant's own shard. If this shard is full: the first shard with room, which the caller may have to open.
fn shard_to_return_to(state: &State, ledger: &Ledger, Binding { cluster: id, shard: own, .. }: Binding) -> ShardId {
    let Some(cluster) = state.cluster_by_id(id) else { return own };
    if state.level() < FeatureLevel::UNDELETE_TO_ANY_SHARD || ledger.shard_tenants(id, own) < cluster.spec.shard_cap {
        return own;
    }
    ledger.first_shard_with_room(id, all_shards(cluster)).unwrap_or(own)
}

/// The number of shards that a cluster may have. Shards that are already open remain when `max_shards` is lowered.
pub(super) fn all_shards(cluster: &Cluster) -> u16 {
    cluster.spec.max_shards.max(cluster.shards)
}

/// An existing volume cannot shrink, and grows only if its class allows it. A requested size can be lowered again, down to the size that
/// the volume has reached.
fn check_volumes(state: &State, tenant: &Tenant, after: &TenantSpec) -> Result<(), Rejection> {
    let (before, short) = (&tenant.spec, short_volumes(state, tenant.id));
    let class = |spec: &TenantSpec| state.class(spec.class.as_str(), &spec.version).cloned();
    let (Some(old), Some(new)) = (class(before), class(after)) else { return Ok(()) };
    if let Some(problem) = mounts_lost_volume(state, tenant, &new).filter(|_| old != new) {
        return Err(in_use(Kind::Tenant, after.name.as_str(), problem));
    }
    for volume in &new.volumes {
        let Some(known) = old.volumes.iter().find(|known| known.name == volume.name) else { continue };
        let (is, wanted) = (before.size_of(known), after.size_of(volume));
        let reached = short.iter().find(|(name, _)| *name == volume.name).map_or(is, |(_, bytes)| is.min(*bytes));
        if (reached..=is).contains(&wanted) {
            continue;
        }
        let is = if wanted < is { reached } else { is };
        let problem = match wanted.cmp(&is) {
            Ordering::Less => "a volume that is there cannot shrink",
            Ordering::Greater if !volume.grow => "its class does not let it grow in place",
            Ordering::Equal | Ordering::Greater => continue,
        };
        let name = volume.name.as_str();
        return Err(invalid("spec.volumes", format!("{name:?} has {} bytes and would have {}: {problem}", is.0, wanted.0)));
    }
    Ok(())
}

/// Checks whether a tenant with a new spec fits into a shard of its own cluster. The resources that the tenant uses now are subtracted
/// first.
fn check_own_place(ledger: &Ledger, tenant: &Tenant, spec: &TenantSpec, binding: Binding) -> Result<(), Rejection> {
    let mut without = ledger.clone();
    without.remove_places(&tenant.spec, &places(tenant));
    match without.check_limits(spec, binding.cluster, binding.shard) {
        Ok(()) => Ok(()),
        Err(refusal) => Err(Rejection::Unplaceable { reason: refusal_reason(binding.cluster, &refusal) }),
    }
}

/// The refusal of one cluster, as an encoded reason.
fn refusal_reason(cluster: ClusterId, refusal: &Refusal) -> Vec<u8> {
    let closest = match *refusal {
        Refusal::Resource { resource, wanted, free, limit } => Some(Shortfall { cluster, resource, wanted, free, limit }),
        Refusal::State(_)
        | Refusal::Fenced
        | Refusal::TenantCap { .. }
        | Refusal::Shards { .. }
        | Refusal::Shard { .. }
        | Refusal::LargestPod { .. }
        | Refusal::Constraint { .. } => None,
    };
    Reason::Unplaceable { clusters: 1, causes: vec![(Cause::of(refusal), 1)], closest }.encode()
}

/// Checks that an owner's quota allows a tenant. `wanted` is the resources of the tenant once it is bound, or `None` if the tenant will be
/// pending. `held` is the tenant's present record, or `None` for a new tenant.
pub(crate) fn check_quota(state: &State, owner: &Owner, held: Option<&Tenant>, wanted: Option<Resources>) -> Result<(), Rejection> {
    let used = state.ledger().owner_use(owner);
    check_quota_with(state, used, owner, held, wanted)
}

/// Like [`check_quota`], but the caller passes in the owner's current usage, which may come from any ledger.
pub(crate) fn check_quota_with(
    state: &State,
    (bound, used): (u32, Resources),
    owner: &Owner,
    held: Option<&Tenant>,
    wanted: Option<Resources>,
) -> Result<(), Rejection> {
    let policy = &state.policy().spec;
    let quota = policy.quotas.get(owner).unwrap_or(&policy.default_quota);
    let counts_already = held.is_some_and(|tenant| quota_place(&places(tenant)).is_none_or(|place| place.share == Share::Full));
    let tenants = u64::from(bound) + u64::from(state.tenants.pending_of_owner(owner)) + u64::from(!counts_already);
    let refused = |what: &str, limit: u64, wanted: u64| {
        Err(Rejection::QuotaExceeded { owner: owner.to_string(), what: what.to_owned(), limit, wanted })
    };
    match quota.tenants {
        Some(limit) if !counts_already && tenants > u64::from(limit) => return refused("tenants", limit.into(), tenants),
        _ => {}
    }
    let Some(wanted) = wanted else { return Ok(()) };
    let held = held.map_or_else(Resources::default, held_resources).to_array();
    for (resource, limit) in crate::resources::Resource::ALL.into_iter().zip(quota.resources) {
        let row = resource as usize;
        let after = (used.get(resource).saturating_sub(held[row])).saturating_add(wanted.get(resource));
        match limit {
            Some(limit) if after > limit && wanted.get(resource) > held[row] => return refused(resource.name(), limit, after),
            _ => {}
        }
    }
    Ok(())
}

/// The resources that a tenant now counts against its owner's quota.
fn held_resources(tenant: &Tenant) -> Resources {
    quota_place(&places(tenant)).map_or_else(Resources::default, |place| place.share.of(tenant.spec.requests.total))
}

fn bounded(reason: &[u8]) -> Vec<u8> {
    reason[..reason.len().min(MAX_REASON_BYTES)].to_vec()
}
