//! Stores the findings of movers, and keeps them in the tenant's history when a migration is switched or aborted.

use std::sync::Arc;

use super::{Applier, CommandResult, check_uid, invalid, not_found};
use crate::command::{FeatureLevel, Kind, Rejection};
use crate::history::EventKind;
use crate::id::{ClusterId, TenantId};
use crate::migration::{
    AbortCause, FindingsReport, MAX_DIFFERENCES, Moving, ObservedFindings, Outlook, Side, Stage, StoredFindings, bounded_differences,
    differences, known_findings, troubles,
};
use crate::observed::{MAX_TROUBLE_BYTES, MAX_WHY_BYTES};
use crate::state::State;
use crate::tenant::Phase;

impl Applier<'_> {
    pub(super) fn report_findings(&mut self, report: &FindingsReport) -> CommandResult {
        let FindingsReport::V1 { cluster, uid, movers } = report;
        check_findings(movers)?;
        let cluster = self.state.cluster(cluster.as_str()).ok_or_else(|| not_found(Kind::Cluster, cluster.as_str()))?.clone();
        check_uid(&cluster, uid)?;
        for seen in movers {
            let Some((side, record)) = side_with_news(self.state, cluster.id, seen).zip(self.state.migration_of(seen.id)) else { continue };
            let [mut source, mut target] = [Side::Source, Side::Target].map(|side| known_findings(self.state, seen.id, side));
            let known = if side == Side::Source { &mut source } else { &mut target };
            *known = known.followed_by(&seen.findings, record, self.time());
            let stored = StoredFindings::V1 { migration: record.id, source, target };
            self.state.records.findings.insert(seen.id, Arc::new(stored));
        }
        Ok(self.done())
    }

    /// Adds the differences of a copy to the tenant's history, where they outlast the migration's record.
    pub(super) fn add_differences_event(&mut self, id: TenantId, moving: &Moving) {
        let differences = bounded_differences(&differences(self.state, id));
        if !differences.is_empty() {
            self.add_event(id, EventKind::CopyDiffers { from: moving.source.cluster, to: moving.target.cluster, differences });
        }
    }

    /// The first lasting trouble of a migration, as the cause of its abort. As an obstacle, it keeps automatic moves of the tenant from
    /// choosing the same target again.
    pub(super) fn lasting_cause(&self, id: TenantId, moving: &Moving) -> Option<AbortCause> {
        if self.state.level() < FeatureLevel::MOVER_FINDINGS {
            return None;
        }
        let trouble = troubles(self.state, id, moving).into_iter().find(|trouble| trouble.outlook != Outlook::MayPass)?;
        let cluster = self.state.cluster_by_id(moving.binding(trouble.side).cluster)?;
        Some(AbortCause::Obstacle { side: trouble.side, what: format!("in {}: {}", cluster.spec.name, trouble.why) })
    }
}

/// The side of the reporting cluster in a tenant's migration; `None` if the reported findings are outdated or known.
pub(crate) fn side_with_news(state: &State, cluster: ClusterId, seen: &ObservedFindings) -> Option<Side> {
    let Phase::Moving(moving) = state.tenant_by_id(seen.id)?.phase else { return None };
    let side = moving.side_of(cluster)?;
    let is_current = moving.stage <= Stage::FinalCopy && moving.binding(side).epoch == seen.epoch;
    (is_current && known_findings(state, seen.id, side).findings != seen.findings).then_some(side)
}

/// Rejects findings with lists or texts that are too long.
pub(crate) fn check_findings(movers: &[ObservedFindings]) -> Result<(), Rejection> {
    for (index, ObservedFindings { findings, .. }) in movers.iter().enumerate() {
        if findings.trouble.as_ref().is_some_and(|(why, _)| why.len() > MAX_TROUBLE_BYTES) {
            return Err(invalid(&format!("movers[{index}].trouble"), format!("is longer than {MAX_TROUBLE_BYTES} bytes")));
        }
        if findings.differences.len() > MAX_DIFFERENCES || findings.differences.iter().any(|text| text.len() > MAX_WHY_BYTES) {
            let problem = format!("may contain {MAX_DIFFERENCES} texts of {MAX_WHY_BYTES} bytes");
            return Err(invalid(&format!("movers[{index}].differences"), problem));
        }
    }
    Ok(())
}
