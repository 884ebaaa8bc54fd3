//! Queries about tenants that move as a group.

use super::State;
use crate::model::group::MoveGroup;
use crate::model::migration::Stage;
use crate::model::{Phase, Tenant, TenantId};

impl State {
    /// The other members of a tenant's group whose moves are still queued, or have not reached the switch.
    pub fn companions_of(&self, id: TenantId) -> impl Iterator<Item = Tenant> {
        let group = self.records.move_groups.get(&id);
        let members = group.into_iter().flat_map(|MoveGroup::V1 { members }| members.iter().copied());
        members
            .filter(move |other| *other != id && self.records.move_groups.get(other) == group)
            .filter_map(|other| self.tenant_by_id(other))
    }

    /// Whether a tenant's move is queued, or has not reached the switch.
    pub(crate) fn is_before_switch(&self, tenant: &Tenant) -> bool {
        self.queued_move(tenant.id).is_some() || matches!(tenant.phase, Phase::Moving(moving) if moving.stage < Stage::Activate)
    }

    /// Adds a description of each broken invariant of groups to `problems`.
    pub(crate) fn check_groups(&self, problems: &mut Vec<String>) {
        let moves = |id: TenantId| self.tenant_by_id(id).is_some_and(|tenant| self.is_before_switch(&tenant));
        if !self.records.move_groups.iter().all(|(id, _)| moves(*id)) {
            problems.push("a tenant that does not move belongs to a group".to_owned());
        }
    }
}
