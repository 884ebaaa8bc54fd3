//! A stopped tenant is an emergency: once a mover reports an error that will not pass, the stop ends at once, and no stop begins. A stop
//! also ends at its deadline, and with it the hold of the tenant's requests.

use std::collections::BTreeMap;

use roadstead_core::model::migration::{FindingsReport, Moving, Outlook, Side, Stage};
use roadstead_core::model::{Command, Desired, Phase, Revision, Tenant, TenantId, TroubleKind, places};
use roadstead_core::reconcile::{GateJob, gate_job};
use roadstead_core::rules::intent::of_tenant;
use roadstead_core::state::State;

use super::clock::{IdleTime, Stopwatches};
use crate::transition::Step;

/// The time in which the leader must abort.
const DEADLINE_MS: u64 = 2_000;

/// What the check keeps between commands.
#[derive(Debug, Default)]
pub(super) struct Outages {
    /// The movers whose last report in the log has a lasting error, each with its migration and the entry of that report.
    hopeless: BTreeMap<(TenantId, Side), (Revision, Revision)>,
    stopped: Stopwatches<(TenantId, Revision)>,
}

impl Outages {
    pub(super) fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        if let Command::ReportFindings(report) = &step.envelope.command {
            self.record(&step.after, report);
        }
        step.changed_tenants().try_for_each(|(_, tenant)| check_hold(&step.after, tenant))?;
        let Command::StepMigration { id, .. } = step.envelope.command else { return Ok(()) };
        let stage = |state| moving(state, id).map(|moving| moving.stage);
        if (stage(&step.before), stage(&step.after)) == (Some(Stage::PreCopy), Some(Stage::Quiesce)) && self.is_hopeless(&step.before, id) {
            return Err(format!("tenant {id} is stopped for a copy that is known to fail"));
        }
        Ok(())
    }

    fn record(&mut self, state: &State, FindingsReport::V1 { cluster, movers, .. }: &FindingsReport) {
        for seen in movers {
            let Some((moving, migration)) = moving(state, seen.id).zip(state.migration_of(seen.id)) else { continue };
            let side = state.cluster(cluster.as_str()).and_then(|cluster| moving.side_of(cluster.id));
            let Some(side) = side.filter(|side| moving.binding(*side).epoch == seen.epoch) else { continue };
            match seen.findings.trouble {
                Some((_, Outlook::Lasts)) => drop(self.hopeless.insert((seen.id, side), (migration.id, state.revision()))),
                Some((_, Outlook::MayPass | Outlook::NeedsOperator)) | None => drop(self.hopeless.remove(&(seen.id, side))),
            }
        }
    }

    /// Whether `state` contains the report that a tenant's present copy will never succeed.
    pub(super) fn is_hopeless(&self, state: &State, id: TenantId) -> bool {
        let mut reports = [Side::Source, Side::Target].into_iter().filter_map(|side| self.hopeless.get(&(id, side)));
        let is_copying = moving(state, id).is_some_and(|moving| moving.stage <= Stage::FinalCopy);
        is_copying && reports.any(|(migration, at)| *at <= state.revision() && state.migration_of(id).is_some_and(|it| it.id == *migration))
    }

    pub(super) fn check_leader(&mut self, state: &State, idle: IdleTime) -> Result<(), String> {
        let doomed =
            state.migrations().filter(|(id, _)| (self.is_hopeless(state, *id) || is_late(state, *id)) && would_abort_help(state, *id));
        let doomed: Vec<_> = doomed.map(|(id, migration)| (id, migration.id)).collect();
        match self.stopped.overdue(doomed, idle, DEADLINE_MS) {
            Some((id, _)) => {
                Err(format!("tenant {id} stays stopped for more than {DEADLINE_MS} ms after an error that will not pass, or its deadline"))
            }
            None => Ok(()),
        }
    }
}

/// Checks that a gate holds while a move stops its tenant, and at no other time. Every run ends its migrations, and so every hold.
fn check_hold(state: &State, mut tenant: Tenant) -> Result<(), String> {
    // Simulated clusters have no entries, so their tenants have no hostnames.
    tenant.spec.hostnames = vec!["tenant.example".to_owned()];
    let stop = moving(state, tenant.id).filter(|moving| matches!(moving.stage, Stage::Quiesce | Stage::FinalCopy));
    let should_run = tenant.spec.desired == Desired::Running && !tenant.phase.is_deleted();
    for cluster in places(&tenant).into_iter().map(|place| place.binding.cluster) {
        let holds = of_tenant(state, &tenant, cluster).is_some_and(|intent| gate_job(&intent) == Some(GateJob::Hold));
        match (holds, stop.is_some_and(|moving| moving.source.cluster == cluster)) {
            (true, false) => return Err(format!("the requests of tenant {} are held outside of its stop", tenant.id)),
            (false, true) if should_run => return Err(format!("tenant {} is stopped, and no gate holds its requests", tenant.id)),
            _ => {}
        }
    }
    Ok(())
}

fn moving(state: &State, id: TenantId) -> Option<Moving> {
    if let Phase::Moving(moving) = state.tenant_by_id(id)?.phase { Some(moving) } else { None }
}

/// Whether the deadline that a move's request has named has passed.
fn is_late(state: &State, id: TenantId) -> bool {
    let (Some(tenant), Some(migration)) = (state.tenant_by_id(id), state.migration_of(id)) else { return false };
    let is_bound = tenant.spec.desired == Desired::Running && moving(state, id).is_some_and(|moving| !moving.is_return);
    let end = migration.stop_began.zip(migration.options.deadline).map(|(began, deadline)| began.after(deadline));
    is_bound && end.is_some_and(|end| end <= state.time())
}

/// Whether a move has stopped a tenant that could run in its source again. It could not if the source is silent or has lost data, or if
/// the tenant leaves because it never became ready there.
fn would_abort_help(state: &State, id: TenantId) -> bool {
    let Some((moving, migration)) = moving(state, id).zip(state.migration_of(id)) else { return false };
    let trouble = state.trouble_of(id);
    matches!(moving.stage, Stage::Quiesce | Stage::FinalCopy)
        && migration.stop_began.is_some()
        && state.cluster_by_id(moving.source.cluster).is_some_and(|source| !source.silent)
        && trouble.is_none_or(|trouble| trouble.kind != TroubleKind::VolumeLost)
        && state.tenant_by_id(id).is_none_or(|tenant| !roadstead_core::rules::migration::abort_loses_data(state, &tenant))
}
