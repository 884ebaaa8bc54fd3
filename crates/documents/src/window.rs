//! Documents of maintenance windows, and their conversion to and from the API's messages.

use std::collections::BTreeSet;

use roadstead_api::v1;
use roadstead_wire::maintenance::weekly_time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::findings::Findings;
use crate::quantity::Label;

/// When tenants may move, and which moves must wait for these times.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct WindowSpec {
    /// When the window is open, as in `22:00-04:00 Europe/Berlin` or `Sat,Sun 00:00-00:00 UTC`. Days are those on which it opens.
    pub times: Vec<String>,
    /// Moves from and to these clusters need the window.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub clusters: BTreeSet<Label>,
    /// Moves of tenants of these classes need the window.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub classes: BTreeSet<Label>,
    /// Moves of these tenants need the window, instead of the windows of their classes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub tenants: BTreeSet<Label>,
}

impl WindowSpec {
    /// Checks the times, and that the window applies to something.
    pub fn check(&self, findings: &mut Findings) {
        if self.times.is_empty() {
            findings.add("spec.times", "must not be empty: write times such as \"Sat,Sun 22:00-04:00 Europe/Berlin\"");
        }
        for (index, time) in self.times.iter().enumerate() {
            if let Err(problem) = weekly_time(time) {
                findings.add(format!("spec.times[{index}]"), problem);
            }
        }
        if self.clusters.is_empty() && self.classes.is_empty() && self.tenants.is_empty() {
            findings.add("spec", "names no clusters, classes or tenants; for the whole fleet, set `moves.window` in the policy");
        }
    }
}

impl From<&WindowSpec> for v1::MaintenanceWindowSpec {
    fn from(doc: &WindowSpec) -> Self {
        let names = |labels: &BTreeSet<Label>| labels.iter().map(|label| label.0.clone()).collect();
        Self { times: doc.times.clone(), clusters: names(&doc.clusters), classes: names(&doc.classes), tenants: names(&doc.tenants) }
    }
}

impl From<&v1::MaintenanceWindowSpec> for WindowSpec {
    fn from(wire: &v1::MaintenanceWindowSpec) -> Self {
        let labels = |names: &[String]| names.iter().cloned().map(Label).collect();
        Self { times: wire.times.clone(), clusters: labels(&wire.clusters), classes: labels(&wire.classes), tenants: labels(&wire.tenants) }
    }
}
