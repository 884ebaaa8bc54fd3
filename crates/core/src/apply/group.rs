//! Commands about tenants that move together, and the abort or return of a group after that of one member.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Change;
use super::applier::{Applier, CommandResult};
use crate::model::group::{GroupCommand, GroupMove, MAX_GROUP, MoveGroup};
use crate::model::migration::{AbortCause, Control, Migration, MoveOptions, RequestedMove};
use crate::model::shared_storage::Way;
use crate::model::{ClusterId, FeatureLevel, Phase, Placement, Rejection, Tenant, TenantId};
use crate::rules::group::{Trial, moved_with};
use crate::rules::migration::{check_departure, migration_of};
use crate::state::settled_place;

impl Applier<'_> {
    pub(super) fn group_command(&mut self, GroupCommand::V1(command): &GroupCommand) -> CommandResult {
        match command {
            GroupMove::Queue { members, to, options, way } => self.queue_group(members, *to, options, *way),
            GroupMove::Begin { places, options, way } => {
                let (_, first) = places.first().ok_or(Rejection::Stale)?;
                self.check_still_wanted(places.iter().map(|(id, _)| *id), first.cluster)?;
                self.begin_group(places, options, *way)
            }
            GroupMove::BeginPlanned { plan, places } => self.begin_planned_group(plan, places),
        }
    }

    fn queue_group(&mut self, members: &[TenantId], to: Option<ClusterId>, options: &MoveOptions, way: Option<Way>) -> CommandResult {
        if self.movable_group(members)?.iter().any(|member| self.state.queued_move(member.id).is_some()) {
            return Err(Rejection::Stale);
        }
        let moves: Vec<_> = members.iter().map(|id| RequestedMove { id: *id, to, options: options.clone() }).collect();
        let done = self.queue_moves(&moves, way)?;
        self.keep_group(members);
        Ok(done)
    }

    pub(super) fn begin_group(&mut self, places: &[(TenantId, Placement)], options: &MoveOptions, way: Option<Way>) -> CommandResult {
        let members: Vec<TenantId> = places.iter().map(|(id, _)| *id).collect();
        let group = self.movable_group(&members)?;
        let mut trial = Trial::new(self.state, self.state.ledger().clone(), &*self.state, &group);
        for (position, (member, (_, placement))) in group.iter().zip(places).enumerate() {
            let target =
                self.state.cluster_by_id(placement.cluster).filter(|target| target.id == places[0].1.cluster).ok_or(Rejection::Stale)?;
            let is_current = placement.policy == self.state.policy().changed && placement.cluster_changed == target.changed;
            check_departure(self.state, member, target.id, way)?;
            if !is_current || placement.shard.0 > trial.next_shard(target.id) {
                return Err(Rejection::Stale);
            }
            trial.enter(position, target.id, placement.shard).map_err(|_| Rejection::Stale)?;
        }
        for (member, (_, placement)) in group.into_iter().zip(places) {
            self.begin_migration(member, placement, options, way)?;
        }
        self.keep_group(&members);
        Ok(self.done())
    }

    /// The members of a group, if all of them can begin to move.
    fn movable_group(&self, members: &[TenantId]) -> Result<Vec<Tenant>, Rejection> {
        let is_sound = (1..=MAX_GROUP).contains(&members.len()) && members.iter().collect::<BTreeSet<_>>().len() == members.len();
        let movable = |id: &TenantId| self.state.tenant_by_id(*id).filter(|tenant| settled_place(self.state, tenant).is_some());
        let group: Option<Vec<Tenant>> = members.iter().map(movable).collect();
        group.filter(|_| is_sound && self.state.level() >= FeatureLevel::GROUP_MOVES).ok_or(Rejection::Stale)
    }

    fn keep_group(&mut self, members: &[TenantId]) {
        let group = Arc::new(MoveGroup::V1 { members: members.to_vec() });
        members.iter().for_each(|id| self.state.records.move_groups.insert(*id, Arc::clone(&group)));
    }

    /// Updates the groups of the tenants that a command has changed. `earlier_changes` is the number of changes before that command.
    pub(super) fn follow_groups(&mut self, earlier_changes: usize) {
        if self.state.records.move_groups.len() == 0 {
            return;
        }
        let changed = self.changes[earlier_changes..].iter().filter_map(|change| match change {
            Change::Tenant { before, .. } => before.as_ref().map(|tenant| tenant.id),
            Change::Cluster { .. } | Change::Pool { .. } | Change::Class { .. } | Change::Policy { .. } => None,
        });
        for id in changed.collect::<Vec<_>>() {
            if self.state.records.move_groups.get(&id).is_some() {
                self.follow_member(id);
            }
        }
    }

    /// Takes a member out of its group if its move is no longer before the switch. If the member stays in its source, so do the others.
    fn follow_member(&mut self, id: TenantId) {
        let tenant = self.state.tenant_by_id(id);
        if tenant.as_ref().is_some_and(|tenant| self.state.is_before_switch(tenant)) {
            return;
        }
        let companions: Vec<Tenant> = self.state.companions_of(id).collect();
        self.state.records.move_groups.remove(&id);
        let Some(member) = tenant else { return };
        for other in companions.into_iter().filter(|other| is_left_behind(&member, other)) {
            self.state.records.move_groups.remove(&other.id);
            if self.state.queued_move(other.id).is_some() {
                self.cancel_queued_move(other.id);
            } else if let Some((moving, record)) = migration_of(self.state, &other).filter(|_| self.state.is_before_switch(&other)) {
                self.abort_if_safe(other, moving, record, AbortCause::Companion(member.spec.name.clone()));
            }
        }
    }

    /// Sends the other members of a group back with a tenant that has not become ready in its target. It may need them in its source too.
    pub(super) fn return_companions(&mut self, tenant: &Tenant) {
        for other in moved_with(self.state, tenant) {
            // A member that cannot return stays. The others wait for no window, because the group is apart until they have returned.
            if self.control_migration(&other.spec.name, Control::Back, false).is_ok()
                && let Some(record) = self.state.migration_of(other.id).filter(|_| self.state.level() >= FeatureLevel::LATE_STARTS)
            {
                self.keep_migration(other.id, Migration { is_switch_requested: true, ..record.clone() });
            }
        }
    }

    /// Lets every member move on its own after a restore. A member may have been switched since the backup, so an abort of another
    /// member must not roll it back.
    pub(super) fn dissolve_groups(&mut self) {
        for id in self.state.records.move_groups.iter().map(|(id, _)| *id).collect::<Vec<_>>() {
            self.state.records.move_groups.remove(&id);
        }
    }
}

/// Whether a member that has left its group would be apart from another member if that member's move went on. A deleted member does
/// not count.
fn is_left_behind(member: &Tenant, other: &Tenant) -> bool {
    let home = match member.phase {
        Phase::Bound { binding, .. } => binding,
        Phase::Moving(moving) if moving.deletion.is_none() => moving.serving(),
        Phase::Moving(_) | Phase::Pending { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => {
            return false;
        }
    };
    !matches!(other.phase, Phase::Moving(moving) if moving.target.cluster == home.cluster && !moving.stage.is_switched())
}
