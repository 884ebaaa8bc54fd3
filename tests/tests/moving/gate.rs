//! Requests to a tenant of `roadstead dev` wait while the tenant is stopped. Its program ends at SIGTERM without finishing its requests.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use roadstead_cli::demo::shop::{Customers, order};
use roadstead_tests::group::binary;
use roadstead_tests::process::until;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::moving::world::World;

/// The program ends at once in a cluster whose folder has the file `broken`, and after the time in the file `fragile`.
pub(super) fn class(version: &str) -> Result<String> {
    Ok(format!(
        "apiVersion: roadstead.dev/v1\nkind: Class\nmetadata: {{name: web}}\nspec:\n  version: {version}\n  \
         requests: {{cpu: 10m, memory: 1Mi, pods: 1, largestPod: {{cpu: 10m, memory: 1Mi}}}}\n  volumes: [{{name: data, size: 1Mi}}]\n  \
         local: {{app: {{env: {{VERSION: v{version}}}, run: [sh, -c, 'test ! -e ../../broken && exec timeout $(cat ../../fragile || echo 0) \
         \"$0\" demo-shop \"$1\" \"$2/orders\"', \
         '{}', '{{{{ port }}}}', '{{{{ volumes.data }}}}']}}}}\n",
        binary()?.display()
    ))
}

/// The host and port of the URL that `dev` prints for the tenant.
pub(super) async fn url(world: &World) -> Result<(String, u16)> {
    until("`dev` prints the URL", async || {
        let log = std::fs::read_to_string(world.path("dev.log"))?;
        let port = log.lines().find_map(|line| line.strip_prefix("tenant/acme has the URL http://acme.localhost:")).context("no URL")?;
        Ok(("acme.localhost".to_owned(), port.parse()?))
    })
    .await
}

async fn until_answer(url: &(String, u16), status: &str) -> Result<()> {
    until(&format!("the answer is {status}"), async || {
        let answer = order(url, 0).await?;
        ensure!(answer.contains(status), "{answer}");
        Ok(())
    })
    .await
}

async fn start() -> Result<(World, (String, u16))> {
    let world = World::start().await?;
    world.apply(&class("1.0.0")?)?;
    world.run(&["place", "acme", "--owner", "acme", "--class", "web@1.0.0"])?;
    let url = url(&world).await?;
    until_in(&world, "").await?;
    Ok((world, url))
}

/// Waits until the tenant runs in a cluster other than `left`, and returns the cluster.
async fn until_in(world: &World, left: &str) -> Result<String> {
    until("the tenant runs in another cluster", async || {
        let status = world.get("tenant", "acme")?["status"].take();
        ensure!(status["phase"] == "Running" && status["cluster"] != left, "{status}");
        Ok(status["cluster"].as_str().context("no cluster")?.to_owned())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_fails_or_is_done_twice_in_a_new_version_a_move_and_a_return_from_a_broken_cluster() -> Result<()> {
    let (world, url) = start().await?;
    let (home, customers) = (until_in(&world, "").await?, Customers::start(&url));
    world.apply(&class("1.0.1")?)?;
    world.apply("apiVersion: roadstead.dev/v1\nkind: Tenant\nmetadata: {name: acme}\nspec: {class: web@1.0.1, owner: acme}\n")?;
    let record = world.volume("acme")?.context("no volume")?.join("../../tenant.json");
    until("the new version runs", async || std::fs::read_to_string(&record)?.find("v1.0.1").context("the old one runs")).await?;

    world.run(&["move", "acme", "--max-stop", "1h", "--soak", "1ms", "--wait"])?;
    let away = until_in(&world, &home).await?;
    until("the migration has ended", async || (!world.run(&["migration", "list"])?.contains("acme")).then_some(()).context("it goes on"))
        .await?;
    std::fs::write(world.path("fleet/clusters").join(&home).join("broken"), "")?;
    world.run(&["move", "acme", "--to", &home, "--max-stop", "1h", "--wait"]).expect_err("the tenant cannot start there");
    assert_eq!(until_in(&world, &home).await?, away);

    let check = customers.check(&world.volume("acme")?.context("no volume")?.join("orders")).await?;
    println!("{}", check.claim);
    assert_eq!(check.contradictions, Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn a_tenant_that_is_ready_between_its_crashes_in_the_target_returns() -> Result<()> {
    let (world, _) = start().await?;
    let home = until_in(&world, "").await?;
    for cluster in std::fs::read_dir(world.path("fleet/clusters"))?.flatten().filter(|cluster| cluster.file_name() != *home) {
        std::fs::write(cluster.path().join("fragile"), "11")?;
    }
    world.run(&["move", "acme", "--max-stop", "1h"])?;
    until("the tenant has returned", async || world.run(&["events", "acme"])?.find("keeps crashing").context("it has not")).await?;
    until("the tenant runs at home", async || (until_in(&world, "").await? == home).then_some(()).context("it does not")).await
}

#[tokio::test]
async fn a_url_outlasts_a_hibernation_and_ends_with_its_tenant() -> Result<()> {
    let (world, url) = start().await?;
    for (command, status) in
        [(&["hibernate", "acme"][..], "503"), (&["wake", "acme"], "204"), (&["delete", "tenant", "acme", "--purge"], "404")]
    {
        world.run(command)?;
        until_answer(&url, status).await?;
    }
    Ok(())
}

/// An order that is in flight until [`finish`] sends its body.
async fn begin_upload(url: &(String, u16)) -> Result<BufReader<TcpStream>> {
    let mut upload = BufReader::new(TcpStream::connect(("127.0.0.1", url.1)).await?);
    let head = "POST / HTTP/1.1\r\nhost: acme.localhost\r\nconnection: close\r\nexpect: 100-continue\r\ncontent-length: 1\r\n\r\n";
    upload.write_all(head.as_bytes()).await?;
    upload.read_line(&mut String::new()).await?;
    Ok(upload)
}

async fn finish(mut upload: BufReader<TcpStream>) -> Result<()> {
    let mut answer = String::new();
    upload.write_all(b"1").await?;
    upload.read_to_string(&mut answer).await?;
    ensure!(answer.contains("HTTP/1.1 204"), "{answer}");
    Ok(())
}

#[tokio::test]
async fn an_upload_survives_a_hibernation_that_is_taken_back_during_its_drain() -> Result<()> {
    let (world, url) = start().await?;
    let upload = begin_upload(&url).await?;
    world.run(&["hibernate", "acme"])?;
    while tokio::time::timeout(Duration::from_secs(1), order(&url, 0)).await.is_ok_and(|it| it.is_ok_and(|it| it.contains("204"))) {}
    world.run(&["wake", "acme"])?;
    until_answer(&url, "204").await?;
    finish(upload).await
}

#[tokio::test]
async fn an_update_waits_for_an_upload_while_the_tenant_serves_and_its_agent_answers() -> Result<()> {
    let (world, url) = start().await?;
    world.apply(&class("1.0.1")?)?;
    let upload = begin_upload(&url).await?;
    world.apply("apiVersion: roadstead.dev/v1\nkind: Tenant\nmetadata: {name: acme}\nspec: {class: web@1.0.1, owner: acme}\n")?;
    until("the update waits", async || world.get("tenant", "acme")?.to_string().find("waits for requests").context("it does not")).await?;
    world.run(&["move", "acme", "--dry-run"])?;
    until_answer(&url, "204").await?;
    finish(upload).await
}
