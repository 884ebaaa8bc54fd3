//! Checks and reads the findings of movers.

use crate::model::migration::{KnownFindings, MAX_DIFFERENCES, ObservedFindings, Side, Stage, StoredFindings};
use crate::model::{ClusterId, MAX_TROUBLE_BYTES, MAX_WHY_BYTES, Phase, Rejection, TenantId, check_bytes, invalid};
use crate::state::State;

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
        check_bytes(format_args!("movers[{index}].trouble"), findings.trouble.as_ref().map_or(0, |(why, _)| why.len()), MAX_TROUBLE_BYTES)?;
        if findings.differences.len() > MAX_DIFFERENCES || findings.differences.iter().any(|text| text.len() > MAX_WHY_BYTES) {
            let problem = format!("may contain {MAX_DIFFERENCES} texts of {MAX_WHY_BYTES} bytes");
            return Err(invalid(&format!("movers[{index}].differences"), problem));
        }
    }
    Ok(())
}

/// The findings of one side of a tenant's present migration; empty if the mover has reported none.
pub(crate) fn known_findings(state: &State, id: TenantId, side: Side) -> KnownFindings {
    let Some(StoredFindings::V1 { migration, source, target }) = state.records.findings.get(&id) else {
        return KnownFindings::default();
    };
    // A return is another migration, whose movers copy in the other direction.
    if state.migration_of(id).is_none_or(|record| record.id != *migration) {
        return KnownFindings::default();
    }
    if side == Side::Source { source.clone() } else { target.clone() }
}

/// How the copy of a moving tenant differs from the original, and what it leaves out. A text that both movers report occurs once.
#[must_use]
pub fn differences(state: &State, id: TenantId) -> Vec<String> {
    let mut all = known_findings(state, id, Side::Source).findings.differences;
    for text in known_findings(state, id, Side::Target).findings.differences {
        if !all.contains(&text) {
            all.push(text);
        }
    }
    all
}
