//! Compares the warning of `roadstead move` with the plan of external-dns.

use std::process::Command;

use anyhow::{Result, ensure};
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use roadstead_tests::testbed::programs;

use crate::installed::artefacts::run;
use crate::real_clusters::site::Site;

/// The addresses of a source and of a target, and the type of record that keeps an address of the source.
const MOVES: [(&str, &str, Option<&str>); 5] = [
    ("one.example", "two.example", None),
    ("192.0.2.1", "three.example", Some("A")),
    ("four.example", "192.0.2.2,five.example", Some("CNAME")),
    ("192.0.2.3,2001:db8::1", "192.0.2.4", Some("AAAA")),
    ("192.0.2.5", "192.0.2.6,2001:db8::2", None),
];

/// Each cluster comes with a tenant that runs there. No request is sent to the addresses.
pub(super) async fn a_move_warns_of_the_records_that_stay(group: &Group, mut ends: [(&mut Site, &str); 2]) -> Result<()> {
    for (old, new, expected) in MOVES {
        let mut planner = Command::new(programs().join("testbed-platforms"));
        planner.arg("records");
        for ((site, tenant), addresses) in ends.iter_mut().zip([old, new]) {
            site.set_entry_addresses(addresses);
            site.replace_agent(group, "alone")?;
            planner.arg(published(group, site, tenant, addresses).await?);
        }
        let records = run(&mut planner)?;
        let stays = records.lines().filter_map(|line| line.split_once(' ')).find(|(_, target)| old.contains(target));
        ensure!(!records.is_empty() && stays.map(|(kind, _)| kind) == expected, "from {old} to {new}: {records}");
        let arguments = ["move", ends[0].1, "--to", ends[1].0.name, "--dry-run"];
        let printed = until("the move is possible", || async { cli::run(group, 1, &arguments) }).await?;
        let warned = printed.split_once(" records, and that of").and_then(|(before, _)| before.rsplit(' ').next());
        ensure!(warned == expected, "from {old} to {new}: {printed}");
    }
    Ok(())
}

/// Waits until the service and the tenant's Ingress have the addresses. Returns the annotation that external-dns reads.
async fn published(group: &Group, site: &Site, tenant: &str, addresses: &str) -> Result<String> {
    let (namespace, field) =
        (site.namespace_of(tenant).await?, r"jsonpath={.metadata.annotations.external-dns\.alpha\.kubernetes\.io/target}");
    until(&format!("{} publishes {addresses}", site.name), || async {
        let target = site.cluster.kubectl(&["-n", &namespace, "get", "ingress/tenant", "-o", field])?;
        let routes = cli::run(group, 1, &["get", "routes"])?;
        ensure!(addresses.split(',').all(|address| target.contains(address) && routes.contains(address)), "{target}\n{routes}");
        Ok(target)
    })
    .await
}
