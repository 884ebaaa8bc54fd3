//! Lets Flux's library apply a tenant, and external-dns's planner read the exported records.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::bridged::{Bridged, SHOPS};
use roadstead_tests::process::Process;
use roadstead_tests::testbed::programs;

use crate::bridge::dns::{start_export, until_records};
use crate::bridge::start;
use crate::installed::artefacts::run;

const TENANT: &str = "apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: anvils, namespace: shops}
spec: {owner: acme, class: shop, hostnames: [anvils.example]}
";

fn flux(world: &Bridged, text: &str) -> Result<Command> {
    let mut command = Command::new(programs().join("testbed-platforms"));
    command.args(["flux", &world.write("git.yaml", text)?]).env("KUBECONFIG", world.plane.kubeconfig());
    Ok(command)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flux_waits_for_a_tenant_and_external_dns_follows_it() -> Result<()> {
    let mut world = start(false).await?;
    world.start_bridge().await?;
    let mut waiting = Process::start("Flux", &mut flux(&world, TENANT)?, &world.group.folder().join("flux.log"))?;
    roadstead_tests::process::until("the tenant exists", || world.tenant("anvils")).await.with_context(|| waiting.log_tail())?;
    world.until_reason(SHOPS, "anvils", "InProgress").await?;
    ensure!(waiting.ended()?.is_none(), "Flux has not waited: {}", waiting.log_tail());
    world.report_running().await?;
    ensure!(waiting.wait()?.success(), "{}", waiting.log_tail());
    ensure!(run(&mut flux(&world, TENANT)?)?.contains("Tenant/shops/anvils unchanged"), "Flux sees a difference");
    let failed = run(&mut flux(&world, &TENANT.replace("hostnames", "hostname"))?).err().context("a misspelt field is healthy")?;
    ensure!(format!("{failed:#}").contains("Failed"), "{failed:#}");

    let (_export, mut planner) = (start_export(&world)?, Command::new(programs().join("testbed-platforms")));
    planner.arg("zone");
    for (address, kind) in [("192.0.2.1", "A"), ("lb.example", "CNAME"), ("2001:db8::1", "AAAA")] {
        world.report_entry(0, address).await?;
        world.report_entry(1, address).await?;
        let names = ["anvils.example", "anvils.fleet.example"];
        planner.arg(until_records(&world, &names.map(|name| format!("{name} {address}")).each_ref().map(String::as_str)).await?);
        let zone = run(&mut planner)?;
        ensure!(zone.lines().count() == 2 && names.iter().all(|name| zone.contains(&format!("{name} 60 {kind} {address}"))), "{zone}");
    }
    world.roadstead("delete tenant anvils")?;
    let zone = run(planner.arg(until_records(&world, &[]).await?))?;
    ensure!(zone.trim().is_empty(), "{zone}");
    Ok(())
}
