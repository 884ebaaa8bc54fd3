//! Stores the findings of movers, and keeps them in the tenant's history when a migration is switched or aborted.

use super::applier::{Applier, CommandResult};
use crate::model::migration::{AbortCause, FindingsReport, Moving, Outlook, Side, StoredFindings, bounded_differences};
use crate::model::{EventKind, FeatureLevel, TenantId};
use crate::rules::migration::{check_findings, differences, known_findings, side_with_news, troubles};
use crate::rules::reporting_cluster;

impl Applier<'_> {
    pub(super) fn report_findings(&mut self, report: &FindingsReport) -> CommandResult {
        let FindingsReport::V1 { cluster, uid, movers } = report;
        check_findings(movers)?;
        let cluster = reporting_cluster(self.state, cluster, uid)?.clone();
        for seen in movers {
            let Some((side, record)) = side_with_news(self.state, cluster.id, seen).zip(self.state.migration_of(seen.id)) else { continue };
            let [mut source, mut target] = [Side::Source, Side::Target].map(|side| known_findings(self.state, seen.id, side));
            let known = if side == Side::Source { &mut source } else { &mut target };
            *known = known.followed_by(&seen.findings, record, self.time());
            let stored = StoredFindings::V1 { migration: record.id, source, target };
            self.state.records.findings.insert(seen.id, stored);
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
