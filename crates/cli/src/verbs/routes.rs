//! `get routes`: which cluster serves each hostname, and where traffic enters that cluster.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_client::Client;
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Format, Table, colour, dash_or, json, out, status, yaml};

/// Words that `get` accepts for routes.
const WORDS: [&str; 2] = ["route", "routes"];

/// Whether the arguments of `get` ask for routes.
#[must_use]
pub fn asked_for(words: &[String]) -> bool {
    matches!(words, [word] if WORDS.contains(&word.to_ascii_lowercase().as_str()))
}

#[derive(Serialize)]
struct Route {
    hostname: String,
    cluster: String,
    addresses: Vec<String>,
    tenant: String,
    epoch: String,
}

/// Prints the routes of the tenants that match a filter.
///
/// # Errors
/// A call fails.
pub async fn get(client: &Client, filter: &str, stale: bool, format: Format, headings: bool) -> Result<(), Failure> {
    let (tenants, clusters) = tokio::try_join!(client.tenants(filter, stale, usize::MAX), client.clusters(stale))?;
    let entry = |cluster: v1::Cluster| Some((cluster.name, cluster.status?.entry?.addresses));
    let addresses: BTreeMap<String, Vec<String>> = clusters.into_iter().filter_map(entry).collect();
    let mut routes: Vec<Route> = tenants.iter().flat_map(|tenant| routes(tenant, &addresses)).collect();
    routes.sort_by(|a, b| (&a.hostname, &a.tenant).cmp(&(&b.hostname, &b.tenant)));
    match format {
        Format::Json => out(&json(&routes)?),
        Format::Yaml => out(&yaml(&[routes])?),
        Format::Name => routes.iter().for_each(|route| out(&format!("route/{}\n", route.hostname))),
        Format::Table | Format::Wide if routes.is_empty() => eprintln!("none"),
        Format::Table | Format::Wide => {
            let mut table = Table::new(&["HOSTNAME", "CLUSTER", "ADDRESS", "TENANT", "EPOCH"]).without_headings(!headings);
            for route in routes {
                let address = dash_or(&route.addresses.join(",")).to_owned();
                table.row(vec![route.hostname, route.cluster, address, route.tenant, route.epoch]);
            }
            out(&table.render(colour()));
        }
    }
    Ok(())
}

/// The routes of a tenant. Only tenants that are placed and not deleted have routes.
fn routes(tenant: &v1::Tenant, addresses: &BTreeMap<String, Vec<String>>) -> Vec<Route> {
    let status = tenant.status.clone().unwrap_or_default();
    let has_route = matches!(status.phase(), v1::Phase::Placed | v1::Phase::Running);
    let Some(binding) = status.binding.filter(|_| has_route) else { return Vec::new() };
    let route = |hostname: &String| Route {
        hostname: hostname.clone(),
        cluster: binding.cluster.clone(),
        addresses: addresses.get(&binding.cluster).cloned().unwrap_or_default(),
        tenant: tenant.name.clone(),
        epoch: status::revision(binding.epoch.as_ref()),
    };
    tenant.spec.iter().flat_map(|spec| &spec.hostnames).map(route).collect()
}
