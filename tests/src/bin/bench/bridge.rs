//! `bridge`: objects of the kind `Tenant` in a real API server, and a service with three replicas. The benchmark plays the agents.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use kube::api::{Patch, PatchParams};
use roadstead_api::v1;
use roadstead_tests::bridged::{Bridged, SHOPS, object};
use roadstead_tests::fleet::Fleet;
use roadstead_tests::process::{until_none_left, until_within};
use roadstead_tests::testbed::Options;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::durable::audit_lines;
use crate::report::{Check, Report};

const REPLICAS: usize = 3;
/// Longer than the longest pause after which the bridge repeats a call.
const QUIET: Duration = Duration::from_secs(70);

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench bridge", disable_help_subcommand = true)]
struct Settings {
    /// Objects.
    #[arg(long, default_value_t = 10_000)]
    objects: u32,
    /// Objects that are changed, one after the other.
    #[arg(long, default_value_t = 300)]
    changes: u32,
}

fn name(number: u32) -> String {
    format!("shop-{number}")
}

/// Runs the benchmark `bridge`.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("bridge").chain(arguments.iter().map(String::as_str)));
    let fleet = Fleet { clusters: settings.objects / 500 + 1, regions: 1, tenant_cap: 1000 };
    let mut world = Bridged::start(REPLICAS, fleet, Options { controllers: false, ..Options::default() }).await?;
    let objects = || (0..settings.objects).map(|number| object(SHOPS, &name(number), &format!("owner-{}", number % 1000)));
    world.start_bridge().await?;

    // The peer: the same objects in another API server, while no bridge runs.
    let alone_s = {
        let mut peer = Bridged::start(1, Fleet { clusters: 1, ..fleet }, Options { controllers: false, ..Options::default() }).await?;
        peer.start_bridge().await?;
        peer.bridge = None;
        let begun = Instant::now();
        peer.create(SHOPS, objects()).await?;
        begun.elapsed().as_secs_f64()
    };
    let begun = Instant::now();
    world.create(SHOPS, objects()).await?;
    let created_s = begun.elapsed().as_secs_f64();
    until_within("all objects are placed", Duration::from_secs(1800), || async {
        let status = world.group.status(1).await?;
        ensure!(status.tenants - status.pending == u64::from(settings.objects), "{} tenants", status.tenants);
        Ok(())
    })
    .await?;
    let placed_s = begun.elapsed().as_secs_f64();
    eprintln!("created alone in {alone_s:.1} s, beside the bridge in {created_s:.1} s; placed after {placed_s:.1} s");

    world.report_running().await?;
    let api = world.objects(SHOPS).await?;
    until_none_left("all objects are ready", || async {
        sleep(Duration::from_secs(10)).await;
        let all = api.list(&Default::default()).await?;
        Ok(all.into_iter().filter(|it| it.data["status"]["conditions"][0]["status"] != "True").filter_map(|it| it.metadata.name).collect())
    })
    .await?;
    let ready_s = begun.elapsed().as_secs_f64();
    sleep(Duration::from_secs(5)).await;
    let before = calls(&world)?;
    sleep(QUIET).await;
    let idle_calls = Vec::from_iter(std::iter::zip(calls(&world)?, before).map(|(after, before)| after - before));

    let delays_ms = change(&world, settings.changes.min(settings.objects)).await?;
    let [p50, p99] = [50, 99].map(|percent| delays_ms[(delays_ms.len() - 1) * percent / 100]);
    let memory_mib = world.bridge.as_ref().context("no bridge runs")?.memory("VmHWM")? as f64 / f64::from(1 << 20);
    Ok(Report {
        bench: "bridge",
        unit: "s until all objects are placed",
        value: placed_s,
        ratio: placed_s / alone_s,
        checks: vec![
            Check::below("time until all are placed, against creating them without a bridge", placed_s / alone_s, 2.0),
            Check::below("p99 ms from a change of an object to the service", p99, 1000.0),
            Check::at_most("calls while nothing changes", idle_calls.iter().sum(), 0.0),
            Check::below("peak memory of the bridge in MiB", memory_mib, 200.0),
        ],
        details: json!({
            "objects": settings.objects, "created_alone_s": alone_s, "created_s": created_s, "ready_s": ready_s, "p50_ms": p50, "p99_ms": p99,
            "idle_calls": idle_calls,
        }),
    })
}

/// The requests about tenants and events in the API server, without watches; the lines of the audit logs; and the lines of the bridge's log,
/// which has one for each read of verdicts. The leader's metric of requests would also count its own commands.
fn calls(world: &Bridged) -> Result<[f64; 3]> {
    let is_own = |line: &str| ["tenants", "events"].iter().any(|name| line.contains(&format!("resource=\"{name}\"")));
    let of_kube = |line: &str| line.starts_with("apiserver_request_total") && is_own(line) && !line.contains("WATCH");
    let metrics = world.kubectl("get --raw /metrics")?;
    let totals = [
        metrics.lines().filter(|line| of_kube(line)).filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum(),
        audit_lines(&world.group)? as f64,
        std::fs::read_to_string(world.group.folder().join("bridge.log"))?.lines().count() as f64,
    ];
    ensure!(totals.iter().all(|total| *total > 0.0), "a count is missing: {totals:?}");
    Ok(totals)
}

/// The sorted times from the start of a change of an object until a watch of the service reports it.
async fn change(world: &Bridged, count: u32) -> Result<Vec<f64>> {
    let (api, mut delays_ms) = (world.objects(SHOPS).await?, Vec::new());
    let request = v1::WatchRequest { kinds: vec![v1::WatchKind::Tenant.into()], ..Default::default() };
    let mut watch = world.placing()?.watch(request).await?.into_inner();
    watch.message().await?.context("the watch has no bookmark")?;
    for name in (0..count).map(name) {
        let begun = Instant::now();
        api.patch(&name, &PatchParams::default(), &Patch::Merge(json!({"spec": {"values": {"note": "changed"}}}))).await?;
        let is_changed = |event: &v1::WatchEvent| matches!(&event.object, Some(v1::watch_event::Object::Tenant(it)) if it.name == name);
        while !watch.message().await?.context("the watch has ended")?.events.iter().any(is_changed) {}
        delays_ms.push(begun.elapsed().as_secs_f64() * 1e3);
    }
    ensure!(!delays_ms.is_empty(), "no object was changed");
    delays_ms.sort_by(f64::total_cmp);
    Ok(delays_ms)
}
