//! `get candidates`: clusters of other managers that could join.

use roadstead_client::Client;
use roadstead_controllers::export::candidates::{Candidate, candidates};
use roadstead_controllers::export::profile::REGION;

use super::Query;
use crate::failure::Failure;
use crate::output::listing::{Found, Listing, Row};
use crate::output::{Cells, Format, dash_or, yaml};

impl Row for Candidate {
    const HEADINGS: &'static [&'static str] = &["NAME", "MANAGER", "NAMESPACE", "VERSION", "HEALTHY"];
    const MORE_HEADINGS: &'static [&'static str] = &["REGION", "DISPLAY NAME"];

    fn identity(&self) -> String {
        format!("candidate/{}", self.name)
    }

    fn cells(&self, wide: bool) -> Cells {
        let region = self.properties.get(REGION).map_or("", String::as_str);
        let narrow = [&self.name, dash_or(&self.manager), &self.namespace, dash_or(&self.version), &self.control_plane_healthy];
        let more = [dash_or(region), dash_or(&self.display_name)];
        narrow.into_iter().chain(more.into_iter().filter(|_| wide)).map(str::to_owned).collect()
    }
}

impl Query {
    pub(super) async fn candidates(&self, client: &Client, names: &[String]) -> Result<Listing, Failure> {
        let profiles = roadstead_controllers::export::write::profiles(&self.management.connect().await?, None).await?;
        let found = Found::among(candidates(&profiles, &client.clusters(self.stale).await?), "candidate", names, |it| &it.name);
        let next = found.items.first().map(|Candidate { name, .. }| {
            format!(
                "next: `roadstead apply -f {name}.yaml` (kind: Cluster, metadata: {{name: {name}}}, its provider, region and pool), then\n\
                 next: `roadstead join {name} --from-service --apply --kube-context {name}`"
            )
        });
        let mut listing = found.listing(self.style, |candidates| match self.style.format {
            Format::Yaml => yaml(candidates),
            _ => self.style.rows(candidates, &candidates),
        })?;
        listing.notes.extend(next);
        Ok(listing)
    }
}
