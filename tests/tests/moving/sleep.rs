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

    let moved = world.run(&["move", "acme", "--max-stop", "1h", "--wait"])?;
    ensure!(moved.contains("sleeps in"), "{moved}");
    let volume = world.volume("acme")?.context("the tenant has no volume")?;
    let has_started = volume.join("../../logs/app.log").exists();
    ensure!(sleeps()? && !has_started, "the move has woken the tenant");
    ensure!(order(&url, 0).await?.contains("204"), "the first request has failed");

    let customers = Customers::start(&url);
    let refused = world.run(&["sleep", "acme", "--wait"]).expect_err("a tenant in use stays awake");
    assert!(format!("{refused:#}").contains("awake"), "{refused:#}");
    assert_eq!(customers.check(&volume.join("orders")).await?.contradictions, [""; 0]);

    world.run(&["sleep", "acme", "--wait"])?;
    world.apply(&format!("{}  sleep: {{after: 1s}}\n", class("2.0.0")?))?;
    world.apply("{apiVersion: roadstead.dev/v1, kind: Tenant, metadata: {name: acme}, spec: {owner: acme, class: web@2.0.0}}")?;
    let untried = world.run(&["rollout", "web@2.0.0", "--wait"]).expect_err("no tenant has started with the version");
    assert!(format!("{untried:#}").contains("roadstead wake acme --wait"), "{untried:#}");
    world.run(&["wake", "acme", "--wait"])?;
    until("the version is proved", async || world.run(&["rollout", "web@2.0.0", "--wait"])).await?;

    world.run(&["sleep", "acme", "--wait"])?;
    std::fs::write(volume.join("../../../../broken"), "")?;
    world.run(&["wake", "acme", "--wait", "--timeout", "10s"]).expect_err("a tenant that cannot start is not awake");
    Ok(())
}

const PERSONALISED: &str = r#"apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: site}
spec:
  version: 1.0.0
  requests: {cpu: 10m, memory: 16Mi, pods: 1, largestPod: {cpu: 10m, memory: 16Mi}}
  volumes: [{name: data, size: 1Gi}]
  backup: {store: local, every: 24h}
  spares: 1
  personalise:
  - exec: {in: Deployment/main, run: [sh, -c, 'while [ -e "$DATA/$1" ]; do sleep 0.1; done; test "$1" != broken && echo "$1" >> "$DATA/names"', sh,
      "{{ hostnames[0] | default(tenant.name) }}"]}
  local:
    main: {run: [sleep, "1000000"], env: {DATA: "{{ volumes.data }}"}}
"#;

#[tokio::test]
async fn a_command_personalises_a_spare_and_its_clone_once() -> Result<()> {
    let world = World::start().await?;
    let names = |tenant| anyhow::Ok(std::fs::read_to_string(world.volume(tenant)?.context("no volume")?.join("names"))?);
    let place = |tenant, timeout| world.run(&["place", tenant, "--owner", "acme", "--class", "site@1.0.0", "--wait", "--timeout", timeout]);
    let has_trouble = |tenant, text| {
        let trouble = world.get("tenant", tenant)?["status"]["trouble"].to_string();
        trouble.contains(text).then_some(()).context(trouble)
    };
    until("the store exists", async || world.apply(PERSONALISED)).await?;
    until("a spare runs", async || world.run(&["get", "spares"])?.contains("Running").then_some(()).context("none runs")).await?;
    ensure!(place("acme", "2m")?.contains("took a spare"));
    assert_eq!(names("acme")?, "acme\n");

    world.run(&["move", "acme", "--max-stop", "1h", "--wait"])?;
    world.watch(&["backup", "acme", "--watch"])?;
    world.watch(&["clone", "acme", "twin", "--watch"])?;
    assert_eq!([names("acme")?, names("twin")?], ["acme\n", "acme\ntwin\n"]);
    world.run(&["migration", "finish", "acme", "--wait"])?;
    world.watch(&["restore", "acme", "--accept-loss", "--watch"])?;
    assert_eq!(names("acme")?, "acme\n");

    let slow = world.volume("acme")?.context("no volume")?.join("slow.example");
    std::fs::write(&slow, "")?;
    for hostname in ["slow.example", "quick.example"] {
        let spec = format!("{{owner: acme, class: site@1.0.0, hostnames: [{hostname}]}}");
        world.apply(&format!("{{apiVersion: roadstead.dev/v1, kind: Tenant, metadata: {{name: acme}}, spec: {spec}}}"))?;
        until("the command is awaited", async || has_trouble("acme", hostname)).await?;
    }
    std::fs::remove_file(slow)?;
    let in_order = async || (names("acme")? == "acme\nslow.example\nquick.example\n").then_some(()).context("they have not");
    until("both commands have run in their order", in_order).await?;

    place("broken", "2s").expect_err("a tenant whose command fails is not ready");
    until("the command is named", async || has_trouble("broken", "the command `sh")).await?;
    until("the failure is reported", async || has_trouble("broken", "exit status: 1")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sleeper_that_a_restored_service_has_forgotten_is_served_also_after_a_restart() -> Result<()> {
    let mut world = World::start().await?;
    world.apply(&format!("{}  sleep: {{after: 1h}}\n", class("1.0.0")?))?;
    let backup = world.path("backup").display().to_string();
    world.run(&["admin", "backup", "-o", &backup])?;
    world.run(&["place", "acme", "--owner", "acme", "--class", "web@1.0.0", "--wait"])?;
    let url = url(&world).await?;
    until("the tenant sleeps", async || world.run(&["sleep", "acme", "--wait"])).await?;
    world.run(&["admin", "restore", &backup, "--i-know"])?;
    let is_served = async |url: &(String, u16)| order(url, 0).await?.contains("204").then_some(()).context("it is not served");
    until("the orphan is served", async || is_served(&url).await).await?;
    world.stop().await?;
    world.resume(&[])?;
    // `dev` has a new port, and prints it only for tenants that the service knows.
    until("the restore is over", async || world.run(&["place", "other", "--owner", "acme", "--class", "web@1.0.0"])).await?;
    let port = until("`dev` prints the URL", async || {
        let log = std::fs::read_to_string(world.path("dev.log"))?;
        Ok(log.lines().find_map(|line| line.split_once("other.localhost:")).context("no URL")?.1.parse()?)
    });
    let url = (url.0, port.await?);
    until("the orphan is served again", async || is_served(&url).await).await
}
