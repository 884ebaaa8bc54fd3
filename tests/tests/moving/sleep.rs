//! A tenant of `roadstead dev` sleeps. Its program ends at SIGTERM without finishing its requests.

use anyhow::{Context, Result, ensure};
use roadstead_cli::demo::shop::{Customers, order};
use roadstead_tests::process::until;

use crate::moving::gate::{class, url};
use crate::moving::world::World;

#[tokio::test(flavor = "multi_thread")]
async fn a_sleeper_moves_without_waking_and_loses_no_request() -> Result<()> {
    let world = World::start().await?;
    world.apply(&format!("{}  sleep: {{after: 1s}}\n", class("1.0.0")?))?;
    world.run(&["place", "acme", "--owner", "acme", "--class", "web@1.0.0", "--wait"])?;
    let url = url(&world).await?;
    let sleeps = || anyhow::Ok(world.get("tenant", "acme")?["status"]["sleep"]["asleep"] == true);
    until("the idle tenant sleeps", async || sleeps()?.then_some(()).context("it is awake")).await?;

    world.run(&["move", "acme", "--max-stop", "1h", "--wait"])?;
    let volume = world.volume("acme")?.context("the tenant has no volume")?;
    let has_started = volume.join("../../logs/app.log").exists();
    ensure!(sleeps()? && !has_started, "the move has woken the tenant");
    ensure!(order(&url, 0).await?.contains("204"), "the first request has failed");

    let customers = Customers::start(&url);
    let refused = world.run(&["sleep", "acme", "--wait"]).expect_err("a tenant in use stays awake");
    assert!(format!("{refused:#}").contains("awake"), "{refused:#}");
    assert_eq!(customers.check(&volume.join("orders")).await?.contradictions, [""; 0]);

    world.run(&["sleep", "acme", "--wait"])?;
    std::fs::write(volume.join("../../../../broken"), "")?;
    world.run(&["wake", "acme", "--wait", "--timeout", "10s"]).expect_err("a tenant that cannot start is not awake");
    Ok(())
}
