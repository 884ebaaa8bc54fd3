//! Tests an agent that keeps running while the etcd of its cluster is restored from a backup.

use std::process::Command;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use roadstead_core::reconcile::{Condition, Part};
use roadstead_tests::testbed::{ControlPlane, Options};
use serde_json::json;

use crate::interpreter::rendered::{Shop, namespace};
use crate::interpreter::world::World;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_that_a_restore_of_etcd_has_undone_are_applied_again() -> Result<()> {
    let mut plane = ControlPlane::start(Options { controllers: false, ..Options::default() }).await?;
    let (world, backup) = (World::in_cluster(&plane).await?, plane.folder().join("backup"));
    let mut job = Shop::default().tenant(1)?;
    world.until_condition(&job, &Condition::Running).await?;
    let copied = plane.restart_etcd(|data| {
        ensure!(Command::new("cp").arg("-a").args([data, &backup]).status()?.success(), "cp has failed");
        Ok(())
    });
    copied.await?;

    // Start a new agent, which opens its watches at once. Then make many changes, so that the agent sees much higher resource versions than
    // the backup contains.
    let world = world.another_agent().await?;
    for number in 0..=100 {
        world.change(&mut job, |rendered| {
            rendered.parts.entry(Part::Workloads).or_default()[0].body["data"]["theme"] = json!(number.to_string());
        });
        world.step(&job).await?;
    }
    world.until_condition(&job, &Condition::Running).await?;
    plane.restart_etcd(|data| Ok(std::fs::remove_dir_all(data).and_then(|()| std::fs::rename(&backup, data))?)).await?;

    let maps: Api<ConfigMap> = Api::namespaced(plane.client().await?, &namespace(1));
    let theme = || async { anyhow::Ok(maps.get("settings").await?.data.unwrap_or_default()["theme"].clone()) };
    assert_eq!(theme().await?, "plain");
    world.step_until("the last change is applied again", &job, || async { Ok(theme().await? == "100") }).await?;
    world.until_condition(&job, &Condition::Running).await
}
