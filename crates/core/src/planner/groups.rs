//! Moves tenants that must stay together out of an emptied cluster.
//!
//! The search moves one tenant at a time, so it leaves such tenants where they are. They get the room and the budget that the other moves
//! have left, and form the last wave.

use std::collections::{BTreeMap, BTreeSet};

use super::layout::Layout;
use super::proposal::StayReason;
use super::sequence::Sequence;
use crate::group::{groups_of, other_names};
use crate::id::{ClusterId, TenantId};
use crate::maintenance::Schedule;
use crate::tenant::Tenant;

/// Adds a move for each member of each group that finds room. No candidate of the layout may have moved. Returns why the other groups stay.
pub(super) fn add_groups(layout: &mut Layout<'_>, sequence: &mut Sequence) -> BTreeMap<TenantId, StayReason> {
    let (task, mut reasons) = (layout.problem.task, BTreeMap::new());
    let Some(cluster) = task.emptied().filter(|_| task.snapshot.moves_groups) else { return reasons };
    let entangled: Vec<usize> = layout.residents(cluster.row()).filter(|tenant| layout.candidate(*tenant).is_entangled).collect();
    let tenants: Vec<Tenant> = entangled.iter().map(|tenant| layout.candidate(*tenant).examined.tenant.clone()).collect();
    let numbers: BTreeMap<TenantId, usize> = tenants.iter().map(|tenant| tenant.id).zip(entangled).collect();
    let mut moved = BTreeSet::new();
    for tenant in &tenants {
        if moved.contains(&tenant.id) || reasons.contains_key(&tenant.id) {
            continue;
        }
        for group in groups_of(tenant, tenants.iter().filter(|other| !moved.contains(&other.id))) {
            let members: Vec<usize> = group.iter().map(|member| numbers[&member.id]).collect();
            let limit = match add_group(layout, sequence, &group, &members) {
                Ok(()) => {
                    moved.extend(group.iter().map(|member| member.id));
                    break;
                }
                Err(why) => why,
            };
            for member in &group {
                let no_room =
                    || StayReason::NoRoom(format!("it must move together with {}, and none takes them all", other_names(&group, member)));
                reasons.insert(member.id, limit.clone().unwrap_or_else(no_room));
            }
        }
    }
    reasons
}

/// Moves a group to the cheapest cluster that takes it. The error is `None` if no cluster takes the group.
fn add_group(layout: &mut Layout<'_>, sequence: &mut Sequence, group: &[Tenant], members: &[usize]) -> Result<(), Option<StayReason>> {
    let cost = |target: usize| members.iter().try_fold(0, |sum: i64, member| Some(sum.saturating_add(layout.entry(*member, target)?)));
    let mut targets: Vec<(i64, usize)> = layout.problem.targets.iter().filter_map(|target| Some((cost(*target)?, *target))).collect();
    targets.sort_unstable();
    let (task, mut limit, mut conflict) = (layout.problem.task, None, None);
    for (_, target) in targets {
        if let Some(closed) = Schedule::of_group(task.state, group, &[ClusterId(target as u32)]).conflict(task.snapshot.now) {
            conflict.get_or_insert(closed);
            continue;
        }
        let mark = layout.mark();
        match sequence.with_group(layout, members, target) {
            Ok(extended) => {
                *sequence = extended;
                return Ok(());
            }
            Err(reached) => limit = limit.or(reached),
        }
        layout.revert(mark);
    }
    Err(limit.map(StayReason::Budget).or_else(|| conflict.map(|closed| StayReason::Obstacle(closed.to_string()))))
}
