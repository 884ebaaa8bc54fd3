//! Restores a backup as a replica does, and plays the agents afterwards.

use roadstead_core::decide::WorkingCopy;
use roadstead_core::model::intent::{ClusterIntent, TenantIntent};
use roadstead_core::model::{Ask, Command, Epoch, Incarnation, ObservedPhase, ObservedTenant, Report, Timestamp};
use roadstead_core::reconcile::{ClusterSeen, Limits, Memory, Step, TenantSeen, reconcile};
use roadstead_core::rules::intent::of_tenant;

use super::plan_fleet::id_of;
use crate::common::*;

/// The fleet after `backup` has replaced the state of `group`.
pub(super) fn restore_into(group: &Fleet, backup: &Fleet) -> Fleet {
    let mut fleet = Fleet { state: copy_of(&backup.state), time: group.time.max(backup.time), ..backup.clone() };
    roadstead_core::apply::take_over(&mut fleet.state, &group.state);
    fleet.working = WorkingCopy::new(&fleet.state);
    fleet.command(Command::Incarnate { incarnation: Incarnation(backup.state.incarnation().0 + 1) });
    fleet
}

/// The fleet after `backup` was restored into a new group.
pub(super) fn restore(backup: &Fleet) -> Fleet {
    restore_into(&Fleet::default(), backup)
}

/// Sends a cluster's complete report, with the epoch and phase of each tenant. The state then passes through a snapshot.
pub(super) fn report_all(fleet: &mut Fleet, cluster: &str, tenants: &[(&str, Epoch, ObservedPhase)]) {
    let tenants = tenants.iter().map(|&(tenant, epoch, phase)| ObservedTenant { id: fleet.tenant(tenant).id, epoch, phase }).collect();
    let complete = Some(fleet.state.incarnation());
    fleet.must(Ask::Report(Box::new(Report { complete, ..report(cluster, None, tenants) })));
    fleet.state = copy_of(&fleet.state);
}

/// All clusters that have not reported yet report that they have no tenants.
pub(super) fn report_rest(fleet: &mut Fleet) {
    let missing: Vec<String> = fleet.state.fenced_clusters().map(|cluster| cluster.spec.name.to_string()).collect();
    missing.iter().for_each(|cluster| report_all(fleet, cluster, &[]));
}

pub(super) fn epoch_of(fleet: &Fleet, tenant: &str) -> Epoch {
    fleet.tenant(tenant).phase.binding().expect("placed").epoch
}

/// What a cluster's intent says about tenant `a`.
pub(super) fn wanted_in(fleet: &Fleet, cluster: &str) -> Option<TenantIntent> {
    of_tenant(&fleet.state, &fleet.tenant("a"), id_of(fleet, cluster))
}

/// What an agent does next for a tenant.
pub(super) fn step_of(wanted: &TenantIntent, seen: &TenantSeen) -> Step {
    let intent = ClusterIntent { tenants: vec![wanted.clone()], ..ClusterIntent::default() };
    let seen = ClusterSeen { tenants: [(wanted.id, seen.clone())].into(), ..ClusterSeen::default() };
    reconcile(&intent, &seen, &Limits::default(), &mut Memory::default(), Timestamp(0)).steps.remove(0).1
}
