//! Moves tenants that must stay together out of an emptied cluster, or home from rented clusters.
//!
//! The search moves one tenant at a time, so it leaves such tenants where they are. They get the room and the budget that the other moves
//! have left, and form the last wave. So does a tenant that fits only into the room of its own old copy, which the search counts as used.

use std::collections::{BTreeMap, BTreeSet};

use super::layout::Layout;
use super::sequence::Sequence;
use super::{Limit, StayReason};
use crate::model::{ClusterId, Tenant, TenantId, place_in, places};
use crate::rules::group::{groups_of, other_names};
use crate::rules::maintenance::Schedule;

type Reasons = BTreeMap<TenantId, StayReason>;

/// Adds a move for each member of each group that finds room. No candidate of the layout may have moved. Returns why the other groups stay.
pub(super) fn add_groups(layout: &mut Layout<'_>, sequence: &mut Sequence) -> Reasons {
    let task = layout.problem.task;
    match task.emptied() {
        // Without any target, the report has the better reason, such as a version that no cluster has.
        _ if !task.snapshot.moves_groups || layout.problem.targets.is_empty() => Reasons::new(),
        Some(cluster) => {
            let reasons = add_groups_of(layout, sequence, cluster.row(), false);
            for tenant in layout.residents(cluster.row()) {
                if layout.is_home(tenant) && places(&layout.candidate(tenant).examined.tenant).len() > 1 {
                    // The report says why such a tenant stays.
                    _ = add_group(layout, sequence, &[tenant], false);
                }
            }
            reasons
        }
        None if task.homecoming().is_some() => {
            (0..layout.problem.hosts.len()).flat_map(|cluster| bring_home(layout, sequence, cluster)).collect()
        }
        None => Reasons::new(),
    }
}

/// Moves the groups of a rented cluster that pay for their moves. Then moves all other tenants, if emptying the cluster pays for that.
fn bring_home(layout: &mut Layout<'_>, sequence: &mut Sequence, cluster: usize) -> Reasons {
    if !layout.residents(cluster).any(|tenant| layout.candidate(tenant).is_entangled) {
        return Reasons::new();
    }
    let reasons = add_groups_of(layout, sequence, cluster, true);
    let (mark, value, mut emptied) = (layout.mark(), layout.value(), sequence.clone());
    add_groups_of(layout, &mut emptied, cluster, false);
    let is_empty =
        layout.residents(cluster).all(|tenant| !layout.is_home(tenant) || add_group(layout, &mut emptied, &[tenant], false).is_ok());
    if is_empty && layout.load(cluster).tenants() == 0 && layout.value() < value {
        *sequence = emptied;
    } else {
        layout.revert(mark);
    }
    reasons
}

/// Moves the groups that are still in a cluster. With `must_pay`, a group moves only if that lowers the layout's value.
fn add_groups_of(layout: &mut Layout<'_>, sequence: &mut Sequence, cluster: usize, must_pay: bool) -> Reasons {
    let entangled: Vec<usize> =
        layout.residents(cluster).filter(|tenant| layout.candidate(*tenant).is_entangled && layout.is_home(*tenant)).collect();
    let tenants = tenants_of(layout, &entangled);
    let numbers: BTreeMap<TenantId, usize> = tenants.iter().map(|tenant| tenant.id).zip(entangled).collect();
    let (mut moved, mut reasons) = (BTreeSet::new(), Reasons::new());
    for tenant in &tenants {
        if moved.contains(&tenant.id) || reasons.contains_key(&tenant.id) {
            continue;
        }
        for group in groups_of(tenant, tenants.iter().filter(|other| !moved.contains(&other.id))) {
            let members: Vec<usize> = group.iter().map(|member| numbers[&member.id]).collect();
            let limit = match add_group(layout, sequence, &members, must_pay) {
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

fn tenants_of(layout: &Layout<'_>, candidates: &[usize]) -> Vec<Tenant> {
    candidates.iter().map(|tenant| layout.candidate(*tenant).examined.tenant.clone()).collect()
}

/// Like [`Layout::entry`], but leaves it to the ledger whether a tenant fits into a cluster in which it still has a place.
fn entry(layout: &Layout<'_>, tenant: usize, target: usize) -> Option<i64> {
    let candidate = layout.candidate(tenant);
    let goes_back = || place_in(&candidate.examined.tenant, ClusterId(target as u32)).is_some() && layout.problem.allows(candidate, target);
    layout.entry(tenant, target).or_else(|| goes_back().then(|| layout.problem.toll(candidate, target)))
}

/// Moves a group to the cheapest cluster that takes it. The error is `None` if no cluster takes the group.
fn add_group(layout: &mut Layout<'_>, sequence: &mut Sequence, members: &[usize], must_pay: bool) -> Result<(), Option<StayReason>> {
    let cost = |target: usize| members.iter().try_fold(0, |sum: i64, member| Some(sum.saturating_add(entry(layout, *member, target)?)));
    let mut targets: Vec<(i64, usize)> = layout.problem.targets.iter().filter_map(|target| Some((cost(*target)?, *target))).collect();
    targets.sort_unstable();
    let (task, group, mut limit, mut conflict) = (layout.problem.task, tenants_of(layout, members), None, None);
    for (_, target) in targets {
        if let Some(closed) = Schedule::of_group(task.state, &group, &[ClusterId(target as u32)]).conflict(task.snapshot.now) {
            conflict.get_or_insert(closed);
            continue;
        }
        let (mark, value) = (layout.mark(), layout.value());
        match sequence.with_group(layout, members, target) {
            Ok(_) if must_pay && layout.value() >= value => {
                layout.revert(mark);
                return Err(Some(StayReason::NotWorthIt));
            }
            Ok(extended) => {
                *sequence = extended;
                return Ok(());
            }
            Err(reached) => limit = limit.or(reached),
        }
        layout.revert(mark);
        if limit == Some(Limit::Moves) {
            break;
        }
    }
    Err(limit.map(StayReason::Budget).or_else(|| conflict.map(|closed| StayReason::Obstacle(closed.to_string()))))
}
