//! Changes a workload from rolling updates to another strategy, and back.
//!
//! The API server has filled in the settings of the rolling update. No manager owns them, so an apply keeps them, and the API server then
//! refuses them together with the new strategy.

use roadstead_class::Manifest;

use super::LiveObject;
use super::rolling_update::{has_other_strategy, other_strategy};

/// The field of the strategy, if a manifest ends the rolling updates of an existing workload.
pub(crate) fn ended_rolling_update(manifest: &Manifest, live: &LiveObject) -> Option<&'static str> {
    let (kind, (field, _)) = (&manifest.id.kind, other_strategy(&manifest.id.kind)?);
    (has_other_strategy(kind, &manifest.body) && !has_other_strategy(kind, &live.managed.to_value())).then_some(field)
}

/// The field of the strategy, if a manifest no longer names the other strategy that the agent has set. The patch that set it owns it too, so
/// an apply without a strategy would keep it.
pub(crate) fn dropped(manifest: &Manifest, live: &LiveObject) -> Option<&'static str> {
    let (kind, (field, _)) = (&manifest.id.kind, other_strategy(&manifest.id.kind).filter(|_| live.has_other_strategy)?);
    (manifest.body["spec"][field]["type"].is_null() && has_other_strategy(kind, &live.managed.to_value())).then_some(field)
}
