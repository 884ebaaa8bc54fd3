//! The URL, the outputs and the logs of a tenant of `roadstead dev`, for each kind of caller.

use std::fs;
use std::io::Write;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use roadstead_api::v1;
use roadstead_cli::config::Config;
use roadstead_client::{Client, request_id, send};
use roadstead_tests::cli::Finished;
use roadstead_tests::group::binary;
use roadstead_tests::http;
use roadstead_tests::process::{Process, until};
use serde_json::json;

use crate::moving::commands::{files_with, says};
use crate::moving::world::World;

fn class(version: &str, client_logs: bool) -> Result<String> {
    let spec = json!({
        "version": version,
        "requests": {"cpu": "10m", "memory": "1Mi", "pods": 1, "largestPod": {"cpu": "10m", "memory": "1Mi"}},
        "volumes": [{"name": "data", "size": "1Mi"}],
        "backup": {"store": "local", "every": "24h"},
        "secrets": [{"name": "admin", "generate": {"password": 24, "salt": 24}}],
        "outputs": {"password": {"secret": "admin", "key": "password"}},
        "clientLogs": client_logs,
        "local": {
            "app": {"run": [binary()?.display().to_string(), "demo-shop", "{{ port }}", "{{ volumes.data }}/orders"]},
            "counter": {"run": ["sh", "-c", "seq 100000; exec sleep 3600"]},
        },
    });
    Ok(json!({"apiVersion": "roadstead.dev/v1", "kind": "Class", "metadata": {"name": "web"}, "spec": spec}).to_string())
}

/// Runs a command without a kubeconfig. `caller` is the name of a certificate, as in `client-acme`.
fn run_as(world: &World, caller: &str, line: &str) -> Result<Finished> {
    let mut command = world.command(&Vec::from_iter(line.split(' ')))?;
    let file = |ending| world.path(&format!("fleet/pki/{caller}.{ending}"));
    command.env("ROADSTEAD_CERT", file("crt")).env("ROADSTEAD_KEY", file("key")).env("KUBECONFIG", world.path("none"));
    Ok(Finished::new(&command.output()?))
}

/// Only the API can give a clone another owner.
async fn clone_for_bolt(world: &World) -> Result<()> {
    let path = world.path("fleet/config.yaml");
    let context = Config::load(&path).and_then(|config| config.context(None, &path)).map_err(|failure| anyhow!(failure.message))?;
    let client = Client::new(&context, Duration::from_secs(60))?;
    let original = client.tenant("anvils", false).await?;
    let request = v1::CloneTenantRequest {
        request_id: request_id(),
        tenant: "gift".to_owned(),
        original: original.name,
        spec: original.spec.map(|spec| v1::TenantSpec { owner: "bolt".to_owned(), ..spec }),
        backup: original.status.and_then(|status| status.backup?.newest),
        ..Default::default()
    };
    Ok(send!(client, "clone", backup, clone_tenant, request).map(drop)?)
}

#[tokio::test]
async fn the_owner_of_a_tenant_gets_its_url_outputs_and_logs_and_other_callers_do_not() -> Result<()> {
    let world = World::start().await?;
    until("the store exists", async || world.apply(&class("1.0.0", false)?)).await?;
    world.apply(&class("2.0.0", true)?)?;
    let pki = world.path("fleet/pki").display().to_string();
    for owner in ["acme", "bolt"] {
        world.run(&["pki", "issue", "client", owner, "--owner", owner, "--dir", &pki])?;
    }
    world.run(&["pki", "issue", "viewer", "guest", "--dir", &pki])?;
    world.run(&["place", "anvils", "--owner", "acme", "--class", "web@1.0.0"])?;

    // The command waits for the secret.
    let password = run_as(&world, "client-acme", "outputs anvils password")?.text;
    let folder = until("the volume exists", async || world.volume("anvils")?.context("no volume")).await?.join("../..");
    assert_eq!(password.trim_end(), fs::read_to_string(folder.join("secrets/admin/password"))?);
    let all: serde_json::Value = serde_json::from_str(&world.run(&["outputs", "anvils", "-o", "json"])?)?;
    assert_eq!(all, json!({"password": password.trim_end()}));
    ensure!(files_with(&world.path(""), password.trim_end().as_bytes()).is_empty(), "the password is stored outside of its cluster");
    for (caller, line, code) in [
        ("client-acme", "outputs anvils salt", 3),
        ("client-acme", "logs anvils", 6),
        ("client-bolt", "outputs anvils", 3),
        ("client-bolt", "logs anvils", 3),
        ("viewer-guest", "outputs anvils", 6),
        ("viewer-guest", "logs anvils", 6),
    ] {
        let refused = run_as(&world, caller, line)?;
        ensure!(refused.code == code, "{caller}, {line}: {}", refused.text);
    }

    until("an order to the URL arrives", async || {
        let described = run_as(&world, "viewer-guest", "describe tenant anvils")?.text;
        let port = described.lines().find_map(|line| line.strip_prefix("URL: http://anvils.localhost:")).context("no URL")?;
        let address = (Ipv4Addr::LOCALHOST, port.parse::<u16>()?).into();
        let _answered_with_204 = http::send_for("anvils.localhost", address, "POST", "/", "an anvil").await;
        says(&fs::read_to_string(folder.join("volumes/data/orders"))?, &["an anvil"])
    })
    .await?;

    let numbers: String = (1..=100_000).map(|number| format!("{number}\n")).collect();
    until("all lines are logged", async || says(&world.run(&["logs", "anvils", "--tail", "1"])?, &["[counter] 100000\n"])).await?;
    ensure!(world.run(&["logs", "anvils", "-c", "counter"])? == numbers, "a log of several answers has a gap or a duplicate");
    let followed = world.path("followed.log");
    let follower = Process::start("logs", &mut world.command(&["logs", "anvils", "-c", "counter", "-f", "--tail", "2"])?, &followed)?;
    until("the tail is printed", async || says(&fs::read_to_string(&followed)?, &["100000\n"])).await?;
    fs::File::options().append(true).open(folder.join("logs/counter.log"))?.write_all(b"later\n")?;
    until("only the new line follows", async || says(&fs::read_to_string(&followed)?, &["99999\n100000\nlater\n"])).await?;
    drop(follower);
    world.apply("{apiVersion: roadstead.dev/v1, kind: Tenant, metadata: {name: anvils}, spec: {owner: acme, class: web@2.0.0}}")?;
    assert_eq!(run_as(&world, "client-acme", "logs anvils -c counter --tail 1")?.text, "later\n");

    world.watch(&["backup", "anvils", "--watch"])?;
    world.watch(&["clone", "anvils", "twin", "--watch"])?;
    assert_eq!(run_as(&world, "client-acme", "outputs twin password")?.text, password);
    clone_for_bolt(&world).await?;
    let withheld = run_as(&world, "client-bolt", "outputs gift --timeout 2m")?;
    ensure!(withheld.code == 1 && withheld.text.contains("withheld") && !withheld.text.contains(password.trim_end()), "{}", withheld.text);
    Ok(())
}
