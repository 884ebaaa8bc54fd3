//! The commands that begin, follow and show moves. All steps share one fleet, and each step continues where the previous one ended.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use roadstead_tests::process::{retried, until};
use serde_json::{Value, json};

use crate::moving::world::World;

/// The cluster in which all tenants begin.
const FIRST: &str = "own-fra-1";
const SECOND: &str = "own-fra-2";
/// The tenants that can move.
const MOVABLE: [&str; 3] = ["anvils", "bolts", "cogs"];
/// A tenant whose constraints allow only [`FIRST`].
const PINNED: &str = "pinned";

#[tokio::test]
async fn commands_move_tenants_and_show_their_migrations() -> Result<()> {
    let world = World::start().await?;
    fs::write(world.path("empty.yaml"), "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: empty}\n")?;
    fs::write(world.path("probed.yaml"), include_str!("probed.yaml"))?;
    world.apply(include_str!("commands.yaml"))?;
    world.run(&["cordon", SECOND])?;
    for name in MOVABLE {
        world.run(&["place", name, "--owner", "acme", "--class", "quiet@1.0.0"])?;
    }
    world.run(&["place", PINNED, "--owner", "acme", "--class", "quiet@1.0.0", "--cluster", FIRST])?;
    world.run(&["uncordon", SECOND])?;
    for name in MOVABLE {
        fs::write(until_running(&world, name, FIRST).await?.join("name"), name)?;
    }
    let password = fs::read(secret(&world, "anvils")?)?;

    a_closed_window_holds_the_migration_that_get_and_describe_show(&world).await?;
    a_generated_secret_moves_and_is_stored_only_in_clusters(&world, &password)?;
    several_tenants_move_in_an_open_window(&world).await?;
    rebalance_relieves_a_full_cluster(&world).await?;
    a_drain_moves_what_can_move_and_lists_the_rest(&world).await?;
    // Retry, because on a busy machine the tenant may move back before its process has run in the target.
    retried("the tenant returns", async |attempt| an_unready_tenant_returns_with_its_writes(&world, &format!("picky-{attempt}")).await)
        .await
}

/// Waits until a tenant runs in a cluster. Returns its volume.
async fn until_running(world: &World, name: &str, cluster: &str) -> Result<PathBuf> {
    until(&format!("{name} runs in {cluster}"), async || {
        let status = world.get("tenant", name)?["status"].take();
        ensure!(status["phase"] == "Running" && status["cluster"] == cluster, "{status}");
        world.volume(name)?.context("the tenant has no volume")
    })
    .await
}

/// Waits until no tenant moves, and checks that the tenants run in `cluster` with their files.
async fn until_settled(world: &World, names: &[&str], cluster: &str) -> Result<()> {
    until("all migrations have ended", async || nothing_moves(world)).await?;
    for name in names {
        assert_eq!(fs::read_to_string(until_running(world, name, cluster).await?.join("name"))?, *name);
    }
    Ok(())
}

fn nothing_moves(world: &World) -> Result<()> {
    let migrations = world.run(&["get", "migrations"])?;
    ensure!(migrations == "none\n", "{migrations}");
    Ok(())
}

pub(crate) fn says(output: &str, texts: &[&str]) -> Result<()> {
    for text in texts {
        ensure!(output.contains(text), "the output lacks {text:?}:\n{output}");
    }
    Ok(())
}

/// A time window that begins `from` hours and ends `to` hours after the start of the current hour.
fn window(from: u64, to: u64) -> Result<String> {
    let hour = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() / 3600;
    Ok(format!("{:02}:00-{:02}:00 UTC", (hour + from) % 24, (hour + to) % 24))
}

async fn a_closed_window_holds_the_migration_that_get_and_describe_show(world: &World) -> Result<()> {
    let closed = window(6, 7)?;
    // Wait, because a cluster's support for moves is recorded later than its capacity.
    until("both clusters can move tenants", async || world.run(&["move", "anvils", "--dry-run"])).await?;
    says(
        &world.run(&["move", "anvils", "--window", &closed, "--soak", "1h"])?,
        &[&format!("tenant/anvils moves from {FIRST} to {SECOND}")],
    )?;
    let waits = format!("it is ready and waits for the window {closed}, which opens in ");
    // Retry, because copying continues while the migration waits. The output shows a verified round only after both clusters have reported
    // the latest round.
    until("the migration waits for its window", async || {
        let described = world.run(&["describe", "migration", "anvils"])?;
        let field = |heading: &str| described.lines().find_map(|line| line.strip_prefix(heading)).unwrap_or_default().trim();
        assert_eq!([field("From"), field("To"), field("Window"), field("Soak time")], [FIRST, SECOND, &closed, "1h"], "{described}");
        says(field("Waits for"), &[&waits])?;
        says(field("Stage"), &["PreCopy since 2"])?;
        says(field("Verified"), &["round ", " files, "])?;
        says(field("Predicted stop"), &[" for the last copy"])?;
        let document = world.get("migration", "anvils")?;
        assert_eq!((&document["spec"]["window"], &document["status"]["stage"]), (&json!(closed), &json!("PreCopy")), "{document}");
        ensure!(document["status"]["verified"]["files"].as_u64() > Some(0), "{document}");
        Ok(())
    })
    .await?;
    let table = world.run(&["get", "migrations"])?;
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().take(4).collect()).collect();
    assert_eq!(rows, [["TENANT", "FROM", "TO", "STAGE"], ["anvils", FIRST, SECOND, "PreCopy"]], "{table}");

    let repeat = |to| world.watch(&["move", "anvils", "--to", to, "--wait", "--timeout", "3s"]).err().context("the window is closed");
    until("the repeated command follows the move", async || says(&repeat(SECOND)?.to_string(), &["tenant/anvils still moves"])).await?;
    until("another target is refused", async || says(&repeat(FIRST)?.to_string(), &["it moves already"])).await?;

    world.run(&["migration", "switch", "anvils"])?;
    until("the tenant has moved", async || {
        says(&world.run(&["describe", "migration", "anvils"])?, &["Soak since", "migration back anvils"])
    })
    .await?;
    let refusal = world.run(&["delete", "cluster", FIRST]).err().context("a cluster with old volumes was deleted")?;
    says(&refusal.to_string(), &["with only an old copy: 1"])?;
    world.run(&["migration", "finish", "anvils"])?;
    until_settled(world, &["anvils"], SECOND).await
}

/// The file with a tenant's generated password, in the cluster in which the tenant runs.
fn secret(world: &World, name: &str) -> Result<PathBuf> {
    Ok(world.volume(name)?.context("the tenant has no volume")?.join("../../secrets/db/password"))
}

/// The files below `path` that contain these bytes. Skips the folders of clusters.
pub(crate) fn files_with(path: &Path, bytes: &[u8]) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(_) if path.ends_with("clusters") => Vec::new(),
        Ok(entries) => entries.flatten().flat_map(|entry| files_with(&entry.path(), bytes)).collect(),
        Err(_) => {
            let has_bytes = fs::read(path).is_ok_and(|content| content.windows(bytes.len()).any(|part| part == bytes));
            has_bytes.then(|| path.to_owned()).into_iter().collect()
        }
    }
}

fn a_generated_secret_moves_and_is_stored_only_in_clusters(world: &World, password: &[u8]) -> Result<()> {
    assert_eq!(password.len(), 32);
    assert_eq!(fs::read(secret(world, "anvils")?)?, password);
    ensure!(!files_with(&world.path("fleet/r1"), b"anvils").is_empty(), "the search finds nothing in the replica's data folder");
    assert_eq!(files_with(&world.path(""), password), Vec::<PathBuf>::new());
    Ok(())
}

async fn several_tenants_move_in_an_open_window(world: &World) -> Result<()> {
    let output = world.watch(&["move", "bolts", "cogs", "--to", SECOND, "--window", &window(23, 3)?, "--soak", "1h", "--watch"])?;
    for name in ["bolts", "cogs"] {
        says(&output, &[&format!("tenant/{name} runs in {SECOND}; {FIRST} keeps the old volumes")])?;
        world.run(&["migration", "finish", name])?;
    }
    until_settled(world, &MOVABLE, SECOND).await
}

async fn rebalance_relieves_a_full_cluster(world: &World) -> Result<()> {
    let set_high_water = |tenants: u32| {
        let mut spec = world.get("cluster", SECOND)?["spec"].take();
        spec["highWater"] = json!(tenants);
        world.apply(&json!({"apiVersion": "roadstead.dev/v1", "kind": "Cluster", "metadata": {"name": SECOND}, "spec": spec}).to_string())
    };
    says(&world.run(&["rebalance"])?, &["no tenant would move"])?;
    set_high_water(2)?;
    says(&world.run(&["rebalance", "--dry-run"])?, &["tenant/anvils: ", FIRST, SECOND, "tenants: 1 would move, with at most 1"])?;
    nothing_moves(world)?;
    says(&world.watch(&["rebalance", "--watch"])?, &["tenants: 1 move", &format!("tenant/anvils runs in {FIRST}")])?;
    says(&world.run(&["rebalance"])?, &["no tenant would move"])?;
    world.run(&["migration", "finish", "anvils"])?;
    until_settled(world, &["anvils"], FIRST).await?;
    set_high_water(100)
}

async fn a_drain_moves_what_can_move_and_lists_the_rest(world: &World) -> Result<()> {
    let stuck = format!("  tenant/{PINNED} cannot move: ");
    says(&world.run(&["drain", FIRST, "--dry-run"])?, &["tenants: 1 can move, 1 cannot move", &stuck])?;
    assert_eq!(world.get("cluster", FIRST)?["status"]["state"], "Active");
    let output = world.watch(&["drain", FIRST, "--watch"]).err().context("a drain that leaves a tenant has succeeded")?.to_string();
    let (_, end) = output.split_once("is being drained").with_context(|| format!("the drain has not begun:\n{output}"))?;
    says(end, &["tenants: 1 cannot move, 1 have moved and keep their old volumes here", &stuck, "tenants still run in cluster/"])?;
    world.run(&["migration", "finish", "anvils"])?;
    until_settled(world, &MOVABLE, SECOND).await?;
    until_running(world, PINNED, FIRST).await.map(drop)
}

async fn an_unready_tenant_returns_with_its_writes(world: &World, name: &str) -> Result<()> {
    let program = world.path("fleet/clusters").join(SECOND).join("sleep");
    if !program.exists() {
        std::os::unix::fs::symlink("/bin/sleep", program)?;
    }
    world.run(&["cordon", FIRST])?;
    world.run(&["place", name, "--owner", "acme", "--class", "picky@1.0.0"])?;
    world.run(&["uncordon", FIRST])?;
    let volume = until_running(world, name, SECOND).await?;
    fs::write(volume.join("name"), name)?;
    let failure = world.run(&["move", name, "--to", FIRST, "--wait"]).err().context("a tenant that never became ready has moved")?;
    says(&failure.to_string(), &[&format!("did not move; it returns to {SECOND}"), &format!("migration back {name} --wait")])?;
    until("the tenant has returned", async || {
        let status: Value = world.get("migration", name)?["status"].take();
        ensure!(status["stage"] == "Soak" && status["target"] == SECOND, "{status}");
        Ok(())
    })
    .await?;
    let failure = world.run(&["wait", "migration", name]).err().context("a later wait takes the return for the move")?;
    says(&failure.to_string(), &["did not move; it did not become ready"])?;
    assert_eq!(world.volume(name)?.as_ref(), Some(&volume));
    assert_eq!(fs::read_to_string(volume.join("name"))?, name);
    says(&fs::read_to_string(volume.join("starts"))?, &[&format!("/clusters/{FIRST}/")])?;

    // The same holds if the tenant moves in hibernation, and first starts in its soak time.
    world.run(&["hibernate", name, "--wait"])?;
    world.run(&["move", name, "--to", FIRST, "--wait", "--i-know"])?;
    world.run(&["wake", name])?;
    let failure = world.run(&["move", name, "--to", FIRST, "--wait"]).err().context("a tenant that has returned counts as moved")?;
    says(&failure.to_string(), &["did not move"])?;
    assert_eq!(fs::read_to_string(until_running(world, name, SECOND).await?.join("name"))?, name);
    Ok(())
}
