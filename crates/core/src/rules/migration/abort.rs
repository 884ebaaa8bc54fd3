//! Why a migration must be aborted, and which obstacles earlier attempts have found.

use super::has_lost_data;
use crate::ledger::{Neighbours, Refusal};
use crate::model::migration::{AbortCause, Migration, Moving, OBSTACLE_LASTS, Side, Stage};
use crate::model::{
    Binding, ClusterId, Desired, EventKind, FeatureLevel, Millis, MovePolicy, SpecChange, Tenant, TenantId, Timestamp, places,
};
use crate::rules::group::left_behind;
use crate::schedule::{Cause, describe_refusal};
use crate::state::State;

impl Migration {
    /// The deadline of a stop, if it has passed before the switch. A return has none, because an abort would start the tenant where it may
    /// fail. Neither has a tenant that should not run.
    pub(crate) fn missed_deadline(&self, moving: &Moving, desired: Desired, policy: &MovePolicy, now: Timestamp) -> Option<Millis> {
        let has_deadline = matches!(moving.stage, Stage::Quiesce | Stage::FinalCopy) && !moving.is_return && desired == Desired::Running;
        let began = self.stop_began.filter(|_| has_deadline)?;
        self.limits(policy).deadline.filter(|deadline| now.since(began) >= *deadline)
    }

    /// Why the leader aborts this migration in a stage. `lasting` describes the migration's lasting trouble, if it has one.
    pub(crate) fn abort_cause(&self, stage: Stage, is_target_silent: bool, lasting: Option<AbortCause>) -> AbortCause {
        if let Some((side, what)) = self.obstacle() {
            AbortCause::Obstacle { side, what: what.to_owned() }
        } else if self.has_lost_copy() {
            AbortCause::CopyLost
        } else if is_target_silent {
            AbortCause::TargetSilent
        } else if let Some(cause) = lasting {
            cause
        } else if stage < Stage::Quiesce && self.has_complete_copy() {
            AbortCause::TooLong
        } else if stage == Stage::Quiesce {
            AbortCause::NotStopped
        } else {
            AbortCause::NotCopied { trouble: self.trouble().unwrap_or_default().to_owned() }
        }
    }
}

/// The obstacles that recently ended migrations of a tenant, oldest first, each with its side and the cluster of that side. A later
/// switch refutes the obstacles of its source, and another version or other values may have removed all.
pub(crate) fn recent_obstacles(state: &State, id: TenantId) -> impl Iterator<Item = (Side, ClusterId, String)> {
    let recent = state.events_of(id).0.into_iter().filter(|event| state.time().since(event.time) < OBSTACLE_LASTS);
    let mut found = Vec::new();
    for event in recent {
        if let EventKind::RolledBack { from, to, cause: AbortCause::Obstacle { side, what } } = event.kind {
            found.push((side, if side == Side::Source { from } else { to }, what));
        } else if let EventKind::Switched { from, .. } = event.kind {
            found.retain(|(side, cluster, _)| (*side, *cluster) != (Side::Source, from));
        } else if let EventKind::SpecChanged(changes) = event.kind
            && changes.iter().any(|change| matches!(change, SpecChange::Class { .. } | SpecChange::Values))
        {
            found.clear();
        }
    }
    found.into_iter()
}

/// Why a tenant's constraints forbid the switch to its target, as a message for people; `None` if they allow it.
///
/// A return is never forbidden, and neither is the move of a tenant that has lost data: an abort would delete what may be the only copy.
pub(crate) fn why_target_is_forbidden(state: &State, tenant: &Tenant, moving: &Moving) -> Option<String> {
    let is_exempt = moving.stage > Stage::FinalCopy || moving.is_return || has_lost_data(state, tenant.id);
    if state.level() < FeatureLevel::CONSTRAINTS_IN_MOVES || is_exempt {
        return None;
    }
    let (spec, Binding { cluster, shard, .. }) = (&tenant.spec, moving.target);
    let site = state.ledger().site(cluster)?;
    if let Some(other) = left_behind(state, tenant, moving.target) {
        return Some(format!("it must stay together with tenant {}, which does not move to {}", other.spec.name, site.spec.name));
    }
    let mut refusals = Vec::new();
    site.refusals(spec, &mut refusals);
    if !spec.constraints.affinity.is_empty() {
        let mut ledger = state.ledger().clone();
        ledger.remove_places(spec, &places(tenant));
        let neighbours = Neighbours::of(&ledger, state, spec);
        neighbours.cluster_refusals(site, cluster, &mut refusals);
        neighbours.shard_refusals(site, cluster, shard, &mut refusals);
    }
    // An owner limit holds only when a place is chosen. The members of a group go on even if one of them is deleted.
    let is_in_group = state.records.move_groups.get(&tenant.id).is_some();
    let forbids = |refusal: &&Refusal| match Cause::of(refusal) {
        Cause::Taint | Cause::OwnerLimit | Cause::SpendingLimit => false,
        Cause::Together => !is_in_group,
        _ => matches!(refusal, Refusal::Constraint { .. }),
    };
    let why = describe_refusal(refusals.iter().find(forbids)?);
    Some(format!("the tenant's constraints no longer allow {}: {why}", site.spec.name))
}
