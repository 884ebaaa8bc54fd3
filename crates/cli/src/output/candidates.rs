//! The table of clusters that could join.

use roadstead_controllers::export::candidates::Candidate;
use roadstead_controllers::export::profile::REGION;

use super::dash_or;
use super::table::Cells;

/// Headings of the table of candidates.
pub const HEADINGS: [&str; 5] = ["NAME", "MANAGER", "NAMESPACE", "VERSION", "HEALTHY"];
/// Additional headings of the wide table.
pub const MORE_HEADINGS: [&str; 2] = ["REGION", "DISPLAY NAME"];

/// Cells of a row.
#[must_use]
pub fn cells(candidate: &Candidate, wide: bool) -> Cells {
    let region = candidate.properties.get(REGION).map_or("", String::as_str);
    let narrow =
        [&candidate.name, dash_or(&candidate.manager), &candidate.namespace, dash_or(&candidate.version), &candidate.control_plane_healthy];
    let more = [dash_or(region), dash_or(&candidate.display_name)];
    narrow.into_iter().chain(more.into_iter().filter(|_| wide)).map(str::to_owned).collect()
}
