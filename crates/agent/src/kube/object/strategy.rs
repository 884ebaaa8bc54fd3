//! Changes a workload from rolling updates to another strategy.
//!
//! The API server has filled in the settings of the rolling update. No manager owns them, so an apply keeps them, and the API server then
//! refuses them together with the new strategy.

use roadstead_class::Manifest;
use serde_json::Value;

use super::LiveObject;

/// The field of `spec` that has the strategy, if a manifest ends the rolling updates of an existing workload.
pub(crate) fn ended_rolling_update(manifest: &Manifest, live: &LiveObject) -> Option<&'static str> {
    let (field, other) = match manifest.id.kind.as_str() {
        "Deployment" => ("strategy", "Recreate"),
        "StatefulSet" => ("updateStrategy", "OnDelete"),
        _ => return None,
    };
    let has_other = |body: &Value| body["spec"][field]["type"] == other;
    (has_other(&manifest.body) && !has_other(&live.managed.to_value())).then_some(field)
}
