//! `wake`: the time until a sleeping web program with PostgreSQL answers through a real entry. The peer is a shop that never sleeps, whose
//! workloads are scaled up by hand in the same order. Its client asks again every 20 ms.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, Patch, PatchParams};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, ResourceExt};
use roadstead_tests::process::until;
use roadstead_tests::shops::Clusters;
use roadstead_tests::testbed::EntryKind;
use serde_json::json;

use crate::report::{Check, Report, median};

const SLEEPER: &str = "sleeper";
const PEER: &str = "peer";
const ASK_EVERY: Duration = Duration::from_millis(20);

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench wake", disable_help_subcommand = true)]
struct Settings {
    /// How often the shop falls asleep and is woken.
    #[arg(long, default_value_t = 200)]
    cycles: u32,
    /// How often the peer is started.
    #[arg(long, default_value_t = 20)]
    peer_cycles: u32,
    /// Leave `quiesce` out of the class, so that all workloads start at once.
    #[arg(long)]
    unordered: bool,
}

/// Runs the benchmark.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("wake").chain(arguments.iter().map(String::as_str)));
    let clusters = Clusters::start(&[EntryKind::Ingress], false).await?;
    clusters.apply_sleepy("1.0.0", |text| if settings.unordered { text.replace("  quiesce:", "  # quiesce:") } else { text })?;
    // Otherwise the agent would scale the peer up again.
    let ceded = "cede: ['Deployment/web:spec.replicas', 'StatefulSet/db:spec.replicas']\n  sleep: {after: never";
    clusters.apply_sleepy("2.0.0", |text| text.replace("sleep: {after: 1h", ceded))?;
    for (name, version) in [(SLEEPER, "1.0.0"), (PEER, "2.0.0")] {
        clusters.place_sleepy(name, version)?;
        until("the shop has its table", || clusters.ask(0, name, ("POST", "/table"), "")).await?;
    }
    let (mut wakes, mut by_hand, mut failed, mut written) = (Vec::new(), Vec::new(), 0_u32, Vec::new());
    for cycle in 0..settings.cycles {
        clusters.put_to_sleep(&[SLEEPER]).await?;
        let began = Instant::now();
        match clusters.ask(0, SLEEPER, ("POST", "/"), &cycle.to_string()).await {
            Ok(_) => written.push(cycle.to_string()),
            Err(error) => {
                eprintln!("cycle {cycle}: {error:#}");
                failed += 1;
            }
        }
        wakes.push(began.elapsed().as_secs_f64());
        eprintln!("cycle {cycle}: answered after {:.2?}", began.elapsed());
        if cycle * settings.peer_cycles >= u32::try_from(by_hand.len())? * settings.cycles {
            by_hand.push(start_by_hand(&clusters, !settings.unordered).await?.as_secs_f64());
        }
    }
    let all = clusters.ask(0, SLEEPER, ("GET", "/all"), "").await?;
    let wrong = written.iter().filter(|order| all.lines().filter(|line| line == order).count() != 1).count();
    let (ours, peer) = (median(&wakes), median(&by_hand));
    Ok(Report {
        bench: "wake",
        unit: "s",
        value: ours,
        ratio: ours / peer,
        checks: vec![
            Check::at_most("seconds by which the median exceeds that of a start by hand", ours - peer, 0.3),
            Check::at_most("failed requests", failed.into(), 0.0),
            Check::at_most("orders that are lost or doubled", wrong as f64, 0.0),
            Check::at_least("cycles", settings.cycles.into(), if settings.unordered { 10.0 } else { 200.0 }),
        ],
        details: json!({"by_hand_s": peer, "wakes": wakes, "by_hand": by_hand}),
    })
}

/// Stops the peer, and returns the time from its first scaling until its first answer.
async fn start_by_hand(clusters: &Clusters, is_in_order: bool) -> Result<Duration> {
    let client = clusters.whole[0].plane().client().await?;
    let namespace = clusters.kubectl_in(0, PEER, &["get", "service", "web", "--output=jsonpath={.metadata.namespace}"])?;
    let (web, db) = (Api::<Deployment>::namespaced(client.clone(), &namespace), Api::<StatefulSet>::namespaced(client.clone(), &namespace));
    let (params, to) = (PatchParams::default(), |replicas: u32| Patch::Merge(json!({"spec": {"replicas": replicas}})));
    web.patch_scale("web", &params, &to(0)).await?;
    db.patch_scale("db", &params, &to(0)).await?;
    let pods = Api::<Pod>::namespaced(client, &namespace);
    until("the peer has stopped", || async {
        let left: Vec<String> = pods.list(&ListParams::default()).await?.iter().map(ResourceExt::name_any).collect();
        ensure!(left.is_empty(), "{left:?} exist");
        let attached = tokio::task::block_in_place(|| clusters.whole[0].kubectl(&["get", "volumeattachments", "--output=name"]))?;
        ensure!(attached.lines().count() <= 1, "its volume is attached");
        Ok(())
    })
    .await?;
    let began = Instant::now();
    db.patch_scale("db", &params, &to(1)).await?;
    if is_in_order {
        let is_ready = |set: &StatefulSet| set.status.as_ref().is_some_and(|status| status.ready_replicas == Some(1));
        watcher(db, watcher::Config::default())
            .applied_objects()
            .try_filter(|set| std::future::ready(is_ready(set)))
            .boxed()
            .try_next()
            .await?;
    }
    web.patch_scale("web", &params, &to(1)).await?;
    while clusters.ask(0, PEER, ("POST", "/"), "order").await.is_err() {
        ensure!(began.elapsed() < Duration::from_secs(300), "the peer does not start");
        tokio::time::sleep(ASK_EVERY).await;
    }
    Ok(began.elapsed())
}
