//! Decides about reports that agents send. Most reports change nothing, and are answered without a log entry.

use super::Decision;
use super::working_copy::Decided;
use crate::model::migration::{CopyReport, FindingsReport, ProgressReport};
use crate::model::notice::NoticeReport;
use crate::model::orphans::OrphansReport;
use crate::model::static_volumes::VolumesReport;
use crate::model::{
    Cluster, Command, DetailsReport, Enforced, EntryReport, FeatureLevel, GrowthReport, Observation, ObservedPhase, ObservedTenant, Phase,
    Report, place_in, places,
};
use crate::rules::migration::{check_copies, check_findings, is_new_progress, old_copy_ending, record_after, side_with_news};
use crate::rules::{self, find_cluster, reporting_cluster};
use crate::state::State;

pub(super) fn report(state: &State, report: &Report) -> Decided {
    let cluster = reporting_cluster(state, &report.cluster, &report.uid)?;
    Ok(propose_if(changes_state(state, cluster, report), cluster, || Command::Report(Box::new(report.clone()))))
}

/// Decides an observation. If its facts, troubles and versions change nothing, only its report of capacity and phases is decided. The same
/// applies while the feature level does not support these facts.
pub(super) fn observe(state: &State, observation: &Observation) -> Decided {
    let observation = observation.clone().with_kinds_of(state.level());
    let Observation { report, tenants, info } = &observation;
    let cluster = find_cluster(state, &report.cluster)?;
    let has_news = state.level() >= FeatureLevel::OBSERVED_FACTS && {
        let info = info.as_ref().is_some_and(|info| state.info_of(cluster) != Some(info));
        // The volumes of a claim have a newer epoch than the state knows, so only `apply` can use them.
        let is_awaited = report.complete == Some(state.incarnation()) && state.cluster_by_id(cluster).is_some_and(|known| known.fenced);
        info || (is_awaited && state.level() >= FeatureLevel::CLAIMED_VOLUMES)
            || tenants.iter().any(|seen| rules::facts_after(state, cluster, seen).is_some())
    };
    if !has_news {
        return self::report(state, report);
    }
    reporting_cluster(state, &report.cluster, &report.uid)?;
    rules::check_observation(state, &observation)?;
    Ok(Decision::Propose(Command::Observe(Box::new(observation))))
}

/// While the feature level does not support details, they are dropped. The agent reports them again later.
pub(super) fn report_details(state: &State, report: &DetailsReport) -> Decided {
    let cluster = reporting_cluster(state, &report.cluster, &report.uid)?;
    rules::check_details(&report.details)?;
    let (mut report, known) = (report.clone(), state.details_of(cluster.id));
    // A restarted agent has no result of its probe yet. That must not open a rented cluster that an earlier probe has closed.
    if let Some(known) = known.filter(|_| cluster.rented.is_some()) {
        let (new, old) = (&mut report.details.policies, &known.details.policies);
        for (new, old) in [(&mut new.ingress, old.ingress), (&mut new.egress, old.egress)] {
            if (*new, old) == (Enforced::Unknown, Enforced::No) {
                *new = old;
            }
        }
    }
    let is_known = known.is_some_and(|known| known.details == report.details);
    let is_news = !is_known && state.level() >= FeatureLevel::CLUSTER_DETAILS;
    Ok(propose_if(is_news, cluster, || Command::ReportDetails(Box::new(report))))
}

/// While the feature level does not support growth, the report is dropped. The agent repeats it later.
pub(super) fn report_growth(state: &State, report: &GrowthReport) -> Decided {
    let cluster = reporting_cluster(state, &report.cluster, &report.uid)?;
    rules::check_growth(&report.room)?;
    let is_news = cluster.growth != report.room && state.level() >= FeatureLevel::NODE_GROWTH;
    Ok(propose_if(is_news, cluster, || Command::ReportGrowth(Box::new(report.clone()))))
}

/// Proposes a report of movers only if it changes something, and if every replica understands it.
pub(super) fn report_copies(state: &State, report: &CopyReport) -> Decided {
    let cluster = reporting_cluster(state, &report.cluster, &report.uid)?;
    check_copies(report)?;
    let has_other_support = report.support.as_ref().is_some_and(|support| state.mover_support(cluster.id) != Some(support));
    let is_news = state.level() >= FeatureLevel::MIGRATION
        && (has_other_support || report.movers.iter().any(|seen| record_after(state, cluster, seen).is_some()));
    Ok(propose_if(is_news, cluster, || Command::ReportCopies(Box::new(report.clone()))))
}

/// Proposes a report of findings only if it changes something, and if every replica understands it.
pub(super) fn report_findings(state: &State, report: &FindingsReport) -> Decided {
    let FindingsReport::V1 { cluster, uid, movers } = report;
    let cluster = reporting_cluster(state, cluster, uid)?;
    check_findings(movers)?;
    let is_news =
        state.level() >= FeatureLevel::MOVER_FINDINGS && movers.iter().any(|seen| side_with_news(state, cluster.id, seen).is_some());
    Ok(propose_if(is_news, cluster, || Command::ReportFindings(Box::new(report.clone()))))
}

/// Proposes a report of orphans only if it changes something, and if every replica understands it.
pub(super) fn report_orphans(state: &State, report: &OrphansReport) -> Decided {
    let OrphansReport::V1 { cluster, uid, .. } = report;
    let cluster = reporting_cluster(state, cluster, uid)?;
    let is_known = state.records.orphans.get(&cluster.id) == report.lost_by_restore(state).as_ref();
    let is_news = !is_known && state.level() >= FeatureLevel::NAMED_ORPHANS;
    Ok(propose_if(is_news, cluster, || Command::ReportOrphans(Box::new(report.clone()))))
}

/// While the feature level does not support cluster entries, the report is dropped. The agent repeats the report later.
pub(super) fn report_entry(state: &State, report: &EntryReport) -> Decided {
    let cluster = reporting_cluster(state, &report.cluster, &report.uid)?;
    rules::check_entry(&report.entry)?;
    let is_news = cluster.entry != report.entry && state.level() >= FeatureLevel::MIGRATION;
    Ok(propose_if(is_news, cluster, || Command::ReportEntry(Box::new(report.clone()))))
}

/// While the feature level does not support static volumes, the report is dropped. The agent repeats the report later.
pub(super) fn report_volumes(state: &State, report: &VolumesReport) -> Decided {
    let cluster = reporting_cluster(state, &report.cluster, &report.uid)?;
    rules::check_volumes(&report.volumes)?;
    let wanted = Some(&report.volumes).filter(|volumes| !volumes.free.is_empty());
    let is_news = state.static_volumes(cluster.id) != wanted && state.level() >= FeatureLevel::MIGRATION;
    Ok(propose_if(is_news, cluster, || Command::ReportVolumes(Box::new(report.clone()))))
}

/// Proposes a report of the progress of copies only if it changes something, and if every replica understands it.
pub(super) fn report_progress(state: &State, report: &ProgressReport) -> Decided {
    let cluster = reporting_cluster(state, &report.cluster, &report.uid)?;
    let is_news = state.level() >= FeatureLevel::MIGRATION && report.copies.iter().any(|seen| is_new_progress(state, cluster.id, seen));
    Ok(propose_if(is_news, cluster, || Command::ReportProgress(Box::new(report.clone()))))
}

/// Proposes a report of notices only if it may change something, and if every replica understands it.
pub(super) fn report_notices(state: &State, report: &NoticeReport) -> Decided {
    let cluster = reporting_cluster(state, &report.cluster, &report.uid)?;
    rules::check_notices(report)?;
    let has_sizes = report.short_volumes.iter().any(|entry| rules::changes_short_volumes(state, cluster.id, entry));
    let is_news = state.level() >= FeatureLevel::MIGRATION && (has_sizes || !report.notices.is_empty());
    Ok(propose_if(is_news, cluster, || Command::ReportNotices(Box::new(report.clone()))))
}

/// Proposes the command for a report with news. Answers any other report without a log entry.
fn propose_if(is_news: bool, cluster: &Cluster, command: impl FnOnce() -> Command) -> Decision {
    if is_news { Decision::Propose(command()) } else { Decision::unchanged(cluster.changed) }
}

/// Whether a report changes the replicated state. Other reports only show that the agent is alive.
fn changes_state(state: &State, cluster: &Cluster, report: &Report) -> bool {
    let is_identified = cluster.spec.uid != report.uid && !report.uid.is_empty();
    let has_capacity = report.capacity.as_ref().is_some_and(|capacity| cluster.reported_at.is_none() || *capacity != cluster.capacity);
    let ends_fence = cluster.fenced && report.complete == Some(state.incarnation());
    let is_first_contact = report.by_agent && (cluster.silent || !cluster.has_agent);
    is_identified || has_capacity || is_first_contact || ends_fence || report.tenants.iter().any(|seen| changes_phase(state, cluster, seen))
}

/// Whether [`crate::apply`] will change a tenant because of an observed phase.
fn changes_phase(state: &State, cluster: &Cluster, seen: &ObservedTenant) -> bool {
    let Some(tenant) = state.tenant_by_id(seen.id) else { return false };
    if places(&tenant).is_empty() {
        return seen.phase != ObservedPhase::Absent && rules::may_be_adopted(state, cluster);
    }
    let Some(place) = place_in(&tenant, cluster.id) else { return rules::has_moved(state, cluster, &tenant, seen) };
    if place.is_old_copy() {
        return old_copy_ending(state, cluster.id, seen).is_some();
    }
    if let Phase::Moving(_) = tenant.phase {
        let is_restoring = rules::is_restoring(state, cluster);
        return rules::moving_after(state, &tenant, cluster.id, seen, is_restoring).is_some();
    }
    if rules::has_later_epoch(state, &place, seen) || rules::purges_forgotten_write(state, &place, seen) {
        return true;
    }
    place.binding.epoch == seen.epoch
        && match (tenant.phase, seen.phase) {
            (Phase::Pending { .. } | Phase::Moving(_), _) => false,
            (Phase::Bound { running, .. }, observed) => running != (observed == ObservedPhase::Running),
            (Phase::Releasing { purge, .. }, ObservedPhase::Stopped) => !purge,
            (Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. }, ObservedPhase::Absent) => true,
            (Phase::Releasing { .. }, ObservedPhase::Running | ObservedPhase::Receiving | ObservedPhase::HandedOver) => false,
            (
                Phase::Retained { .. } | Phase::Purging { .. },
                ObservedPhase::Running | ObservedPhase::Stopped | ObservedPhase::Receiving | ObservedPhase::HandedOver,
            ) => false,
        }
}
